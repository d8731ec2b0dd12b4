//! Many busy spaces on a growing number of nodes.

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::Context as _;
use comfy_table::Table;
use willow_client::Client;
use willow_harness::{Cluster, ClusterOptions};

use super::{
    client,
    cpu::Limited,
    create, isolate, partitions,
    plot::{Sample, draw},
};
use crate::{calls::increment, willow};

/// The length of one throughput sample.
const SAMPLE: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    variant: Option<Variant>,
    /// Numbers of nodes. The nodes are added to the same cluster, and nothing else is done
    #[arg(long, value_delimiter = ',', default_values_t = [3, 6, 9])]
    nodes: Vec<usize>,
    /// Number of busy spaces
    #[arg(long, default_value_t = 24)]
    spaces: usize,
    /// Concurrent calls in each space
    #[arg(long, default_value_t = 16)]
    calls: usize,
    /// The share of a core that each node gets, in percent
    #[arg(long, default_value_t = 10)]
    percent: u64,
    /// Time for the load to spread over the nodes, in seconds. The rate is measured in the second half
    #[arg(long, default_value_t = 150)]
    seconds: u64,
    /// Draw the rate over time into this SVG file
    #[arg(long)]
    plot: Option<PathBuf>,
}

#[derive(Debug, clap::Subcommand)]
enum Variant {
    /// Measure one partitioned space instead of many spaces
    Partitions(partitions::Arguments),
}

pub(crate) async fn run(program: &str, arguments: &Arguments) -> anyhow::Result<()> {
    let Arguments { variant, nodes, spaces, calls, percent, seconds, plot } = arguments;
    if let Some(Variant::Partitions(arguments)) = variant {
        return partitions::run(program, arguments).await;
    }
    let mut table = Table::new();
    table.set_header(["nodes", "calls a second", "compared with the first"]);
    let mut limited = Vec::new();
    let first = *nodes.first().context("--nodes")?;
    let mut cluster = Cluster::with(program, ClusterOptions { nodes: first, ..ClusterOptions::default() })?;
    let admin = client(&cluster.urls(), "default")?;
    for number in 0..*spaces {
        create(&admin, &format!("space-{number}")).await?;
        isolate(&admin, &format!("space-{number}"), vec![]).await?;
    }
    let (mut samples, mut first) = (Vec::new(), None);
    for count in nodes {
        while cluster.len() < *count {
            cluster.add()?;
        }
        for index in limited.len()..cluster.len() {
            limited.push(Limited::new(cluster.node(index).id(), *percent)?);
        }
        let rates = rates(&cluster, *spaces, *calls, *seconds).await?;
        // Until then, the load spreads over the nodes.
        let settled = &rates[rates.len() / 2..];
        let rate = settled.iter().sum::<f64>() / settled.len() as f64;
        let first = *first.get_or_insert(rate);
        table.add_row([count.to_string(), format!("{rate:.0}"), format!("{:.2}", rate / first)]);
        samples.extend(rates.into_iter().map(|rate| Sample { nodes: *count, rate }));
    }
    drop(cluster);
    if let Some(plot) = plot {
        draw(plot, *spaces, &samples, SAMPLE.as_secs_f64())?;
    }
    crate::print(&table);
    Ok(())
}

/// Calls per second in each period of this time.
async fn rates(cluster: &Cluster, spaces: usize, calls: usize, seconds: u64) -> anyhow::Result<Vec<f64>> {
    let done = Arc::new(AtomicU64::new(0));
    let mut callers = tokio::task::JoinSet::new();
    for number in 0..spaces * calls {
        // Each client starts with a different node.
        let urls: Vec<String> = (0..cluster.len()).map(|index| cluster.url((index + number) % cluster.len())).collect();
        let client = client(&urls.join(","), &format!("space-{}", number % spaces))?;
        callers.spawn(call(client, Arc::clone(&done)));
    }
    let mut rates = Vec::new();
    for _ in 0..(seconds / SAMPLE.as_secs()).max(1) {
        tokio::time::sleep(SAMPLE).await;
        let rate = done.swap(0, Ordering::Relaxed) as f64 / SAMPLE.as_secs_f64();
        eprintln!("{} nodes: {rate:.0} calls a second", cluster.len());
        rates.push(rate);
    }
    if let Some(ended) = callers.try_join_next() {
        ended??;
    }
    Ok(rates)
}

async fn call(client: Client, done: Arc<AtomicU64>) -> anyhow::Result<()> {
    let key_values = willow::key_values("bench=1")?;
    loop {
        // During a leader change, a request may have to be retried.
        match client.counters().increment(&increment(&key_values)).await {
            Ok(_) => drop(done.fetch_add(1, Ordering::Relaxed)),
            Err(error) if error.retryable() => tokio::time::sleep(Duration::from_millis(50)).await,
            Err(error) => return Err(error.into()),
        }
    }
}
