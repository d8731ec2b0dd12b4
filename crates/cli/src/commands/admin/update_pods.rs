//! `willow cluster update-pods`, which the Helm chart runs in Kubernetes.
//!
//! During an update, the StatefulSet controller of Kubernetes stops the next pod even if another one is down, and so could stop
//! the whole cluster. In the chart, it stops none. This command does, when the cluster can go on without the pod.
//!
//! ```text
//!  StatefulSet, pods ─► next_step ─► wait
//!                                    delete a pod whose program cannot start
//!                                    ask Willow, and evict a pod that works
//! ```

pub(super) mod kubernetes;
mod step;

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use anyhow::Context as _;
use tokio::{net::TcpListener, task::JoinHandle};
use willow_client::Client;

use crate::{args, output::failure::Failure};
use kubernetes::Kubernetes;
use step::{Step, next_step, too_few_nodes};

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// StatefulSet that runs the nodes
    stateful_set: String,
    /// Readiness probe address: accepts connections while all pods are ready and up to date
    #[arg(long, value_name = "ADDRESS")]
    listen_when_done: Option<SocketAddr>,
    /// Polling interval for the pods
    #[arg(long, value_parser = args::duration, default_value = "5s")]
    every: Duration,
    /// Directory with the service account token and CA that Kubernetes mounts in each pod
    #[arg(long, value_name = "FOLDER", default_value = "/var/run/secrets/kubernetes.io/serviceaccount")]
    service_account: PathBuf,
}

/// Never ends.
pub(crate) async fn run(client: &Client, arguments: &Arguments) -> Result<(), Failure> {
    let mut last_news = String::new();
    let mut listener: Option<JoinHandle<()>> = None;
    loop {
        let (is_done, news) =
            update(client, arguments).await.unwrap_or_else(|error| (false, format!("retrying: {error:#}")));
        if news != last_news {
            eprintln!("{news}");
            last_news = news;
        }
        match arguments.listen_when_done.filter(|_| is_done) {
            None => listener.take().iter().for_each(JoinHandle::abort),
            Some(_) if listener.is_some() => {}
            Some(address) => listener = Some(accept_all(address).await?),
        }
        tokio::time::sleep(arguments.every).await;
    }
}

/// Does the next step of an update. Returns whether there is nothing left to do, and what happens.
async fn update(client: &Client, arguments: &Arguments) -> anyhow::Result<(bool, String)> {
    let kubernetes = Kubernetes::connect(&arguments.service_account)?;
    let pods = tokio::task::block_in_place(|| kubernetes.pods(&arguments.stateful_set))?;
    let news = match next_step(&pods) {
        Step::Finish => return Ok((true, "all pods are ready and have the newest version".to_owned())),
        Step::WaitFor(pod) => format!("waiting for {}: {}", pod.name, pod.state),
        Step::Delete(pod) => {
            tokio::task::block_in_place(|| kubernetes.delete(pod))?;
            format!("replacing {}: {}", pod.name, pod.state)
        }
        Step::Evict(pod) => {
            let cluster = client.cluster().await;
            let cluster =
                cluster.with_context(|| format!("ask Willow whether it can continue without {}", pod.name))?;
            match too_few_nodes(&cluster, pod) {
                Some(reason) => format!("{} has to stay: {reason}", pod.name),
                None => {
                    tokio::task::block_in_place(|| kubernetes.evict(pod))?;
                    format!("replacing {}: it has an older version", pod.name)
                }
            }
        }
    };
    Ok((false, news))
}

/// Accepts connections, and closes them at once.
async fn accept_all(address: SocketAddr) -> anyhow::Result<JoinHandle<()>> {
    let listener = TcpListener::bind(address).await.with_context(|| format!("listen at {address}"))?;
    Ok(tokio::spawn(async move {
        loop {
            let _closed = listener.accept().await;
        }
    }))
}
