//! `willow cluster pod-zone`, which the Helm chart runs before each node starts.
//!
//! Before Kubernetes 1.35, a pod cannot see the labels of its host, and reading a Node takes a ClusterRole. But Kubernetes copies the
//! zone of the host into the EndpointSlices of each Service, which a Role in the pod's own namespace may list.

use std::{
    fs,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use serde::Deserialize;

use super::update_pods::kubernetes::Kubernetes;
use crate::{args, output::failure::Failure};

const PAUSE: Duration = Duration::from_millis(500);

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Service that selects the pod, and publishes addresses that are not ready
    service: String,
    /// UID of the pod
    #[arg(long, value_name = "UID")]
    pod: String,
    /// Configuration file to create for `willow server --config`; an existing one is kept
    #[arg(long, value_name = "FILE")]
    file: PathBuf,
    /// How long to wait until the Service lists the pod
    #[arg(long, value_parser = args::duration, default_value = "2m")]
    wait: Duration,
    /// Directory with the token and the CA of a service account
    #[arg(long, value_name = "FOLDER", default_value = "/var/run/secrets/kubernetes.io/serviceaccount")]
    service_account: PathBuf,
}

#[derive(Deserialize)]
struct Slices {
    items: Vec<Slice>,
}

#[derive(Deserialize)]
struct Slice {
    /// `null` for a Service without pods.
    endpoints: Option<Vec<Endpoint>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Endpoint {
    target_ref: Option<Target>,
    zone: Option<String>,
}

#[derive(Deserialize)]
struct Target {
    uid: Option<String>,
}

/// Blocks the thread.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    // A pod never changes its host. So after a reboot, it starts without asking.
    if arguments.file.exists() {
        return Ok(());
    }
    let zone = wait_for_zone(arguments)?;
    match &zone {
        Some(zone) => eprintln!("this pod is in the zone {zone}"),
        None => eprintln!("this pod has no zone, because its host has no label topology.kubernetes.io/zone"),
    }
    // A JSON string is a TOML string, too.
    let text = zone.map_or_else(String::new, |zone| format!("zone = {}\n", serde_json::Value::from(zone)));
    let partial = arguments.file.with_extension("partial");
    let written = fs::write(&partial, text).and_then(|()| fs::File::open(&partial)?.sync_all());
    let written = written.and_then(|()| fs::rename(&partial, &arguments.file));
    Ok(written.with_context(|| format!("write {}", arguments.file.display()))?)
}

fn wait_for_zone(arguments: &Arguments) -> anyhow::Result<Option<String>> {
    let Arguments { service, pod, wait, service_account, .. } = arguments;
    let (kubernetes, started) = (Kubernetes::connect(service_account)?, Instant::now());
    let path = format!(
        "/apis/discovery.k8s.io/v1/namespaces/{}/endpointslices?labelSelector=kubernetes.io%2Fservice-name%3D{service}",
        kubernetes.namespace
    );
    loop {
        // In a new release, the RoleBinding may be younger than the pod. So a refusal is retried, too.
        let found = kubernetes.get::<Slices>(&path).and_then(|slices| {
            let endpoint = slices.and_then(|slices| slices.endpoint_of(pod));
            endpoint.with_context(|| format!("the Service {service} does not list this pod"))
        });
        match found {
            Ok(endpoint) => return Ok(endpoint.zone.filter(|zone| !zone.is_empty())),
            Err(_) if started.elapsed() < *wait => std::thread::sleep(PAUSE),
            Err(error) => anyhow::bail!(
                "cannot find the zone of this pod: {error:#}. Let the pod reach the Kubernetes API, or set the chart's value \
                 `zones.from` to `podLabel` or `none`"
            ),
        }
    }
}

impl Slices {
    /// Not by name: the predecessor of the pod has the same one, and may have been on another host.
    fn endpoint_of(self, uid: &str) -> Option<Endpoint> {
        let mut endpoints = self.items.into_iter().flat_map(|slice| slice.endpoints.unwrap_or_default());
        endpoints.find(|endpoint| endpoint.target_ref.as_ref().is_some_and(|target| target.uid.as_deref() == Some(uid)))
    }
}
