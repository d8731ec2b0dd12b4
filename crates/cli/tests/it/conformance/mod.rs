//! Runs the scenarios in `clients/conformance` with the Rust client and real servers. The README there describes them.

mod driver;
mod proxy;
mod seen;

use std::{path::PathBuf, sync::Arc, time::Duration};

use serde::Deserialize;
use willow_api::space::CreateSpaceRequest;
use willow_client::{Client, Options};
use willow_harness::{Cluster, Server};

use crate::support;
use driver::{Driver, Step};
use proxy::Proxy;

/// A file with a scenario.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Scenario {
    about: String,
    #[serde(default = "one")]
    nodes: usize,
    config: Option<String>,
    attempt_timeout_ms: Option<u64>,
    wait_part_s: Option<u64>,
    steps: Vec<Step>,
}

fn one() -> usize {
    1
}

/// All scenarios for this number of servers, by the names of their files.
fn scenarios(nodes: usize) -> Vec<(String, Scenario)> {
    let folder = PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/../../clients/conformance/scenarios"));
    let files = std::fs::read_dir(folder).expect("the folder of the scenarios");
    let read = |path: PathBuf| {
        let text = std::fs::read_to_string(&path).expect("a file");
        let name = path.file_stem().expect("a name").to_string_lossy().into_owned();
        (name, serde_json::from_str::<Scenario>(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display())))
    };
    let all = files.map(|file| read(file.expect("a file").path()));
    let found: Vec<_> = all.filter(|(_, scenario)| scenario.nodes == nodes).collect();
    assert!(!found.is_empty());
    found
}

async fn run(name: &str, scenario: Scenario, urls: Vec<String>, cluster: Option<Cluster>) {
    let mut proxies = Vec::new();
    for url in &urls {
        proxies.push(Proxy::start(url.trim_start_matches("http://")).await);
    }
    let proxied: Vec<String> = proxies.iter().map(Proxy::url).collect();
    let mut options = Options { space: Some(name.to_owned()), ..support::cluster_options() };
    if let Some(limit) = scenario.attempt_timeout_ms {
        options.attempt_timeout = Duration::from_millis(limit);
    }
    if let Some(part) = scenario.wait_part_s {
        options.wait_part = Duration::from_secs(part);
    }
    let admin = support::client(&urls.join(","));
    let space = CreateSpaceRequest { name: name.to_owned(), request_id: None };
    admin.create_space(&space).await.expect("a space for the scenario");
    let client = Client::with_options(&proxied.join(","), options).expect("URLs");
    let driver = Arc::new(Driver::new(client, proxies, cluster));
    for (index, step) in scenario.steps.into_iter().enumerate() {
        if let Err(fault) = driver.step(&step).await {
            panic!("{name} ({}), step {}, {} {}: {fault}", scenario.about, index + 1, step.action, step.name);
        }
    }
}

/// Each scenario has a space of its own.
#[tokio::test(flavor = "multi_thread")]
async fn with_one_server() {
    let server = Server::willow(env!("CARGO_BIN_EXE_willow")).expect("the server starts");
    for (name, scenario) in scenarios(1) {
        let own = scenario.config.as_deref().map(configured_server);
        run(&name, scenario, vec![own.as_ref().unwrap_or(&server).url()], None).await;
    }
}

/// Starts a server with a configuration file from `clients/conformance`.
fn configured_server(file: &str) -> Server {
    let config = format!("{}/../../clients/conformance/{file}", env!("CARGO_MANIFEST_DIR"));
    let started = Server::start_willow(env!("CARGO_BIN_EXE_willow"), |dir, address| {
        let (data, address) = (dir.join("data").display().to_string(), address.to_string());
        Ok(vec!["server".into(), "--data-dir".into(), data, "--listen".into(), address, "--config".into(), config])
    });
    started.expect("the server starts")
}

#[tokio::test(flavor = "multi_thread")]
async fn with_three_servers() {
    for (name, scenario) in scenarios(3) {
        let start = || Cluster::start(env!("CARGO_BIN_EXE_willow")).expect("the servers start");
        let cluster = tokio::task::block_in_place(start);
        let urls = (0..cluster.len()).map(|index| cluster.url(index)).collect();
        run(&name, scenario, urls, Some(cluster)).await;
    }
}
