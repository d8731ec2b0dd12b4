//! Loses each of three zones in turn, and measures how long the tenants of a partitioned space wait.
//!
//! Each zone is lost in two ways: its processes are killed, so that connections are refused at once, and they are frozen, so that
//! all messages vanish as behind a failed router. The tenants use the nodes of the other zones.

use std::{path::Path, time::Duration};

use anyhow::ensure;
use serde_json::{Value, json};
use tokio::{
    task::{JoinSet, block_in_place},
    time::{Instant, sleep},
};
use willow_client::{Client, Options};
use willow_harness::{Cluster, ClusterOptions, Server};

use crate::{failover::millis, report::table};

const ZONES: [&str; 3] = ["a", "b", "c"];
const NODES: usize = 6;
const PARTITIONS: usize = 12;
/// So many that nearly every partition has one.
const TENANTS: usize = 48;
const SPACE: &str = "shop";
/// How long the load runs before a zone is lost, and afterwards.
const BEFORE: Duration = Duration::from_secs(2);
const OUTAGE: Duration = Duration::from_secs(10);
/// The pause of a tenant between two jobs.
const PAUSE: Duration = Duration::from_millis(100);
/// Longest wait for the cluster to settle.
const PATIENCE: Duration = Duration::from_secs(180);

/// What happens to a process.
type Action = fn(&mut Server) -> anyhow::Result<()>;

/// Returns a table with a row for each loss, and the longest time for which any tenant completed no job.
///
/// # Errors
/// If the cluster does not start or recover.
pub async fn lose_zones(willow: &Path) -> anyhow::Result<(String, Duration)> {
    let zones = (0..NODES).map(|node| zone_of(node).to_owned()).collect();
    let options = ClusterOptions { nodes: NODES, zones, ..ClusterOptions::default() };
    let mut cluster = block_in_place(|| Cluster::with(willow, options))?;
    prepare(&cluster).await?;
    let kinds: [(&str, Action, Action); 2] =
        [("killed", Server::kill, Server::relaunch), ("frozen", |node| node.pause(), |node| node.resume())];
    let (mut rows, mut longest) =
        (table(["zone", "its nodes are", "jobs", "median wait, ms", "longest"]), Duration::ZERO);
    for ((kind, lose, recover), zone) in kinds.into_iter().flat_map(|kind| ZONES.map(|zone| (kind, zone))) {
        settle(&cluster).await?;
        eprintln!("zone {zone} is {kind}");
        let (lost, left): (Vec<usize>, Vec<usize>) = (0..NODES).partition(|node| zone_of(*node) == zone);
        let (mut tenants, end) = (JoinSet::new(), Instant::now() + BEFORE + OUTAGE);
        for tenant in 0..TENANTS {
            tenants.spawn(work(client(&cluster.url(left[tenant % left.len()]))?, tenant, end));
        }
        sleep(BEFORE).await;
        lost.iter().try_for_each(|node| lose(cluster.node(*node)))?;
        let (jobs, mut waits): (Vec<u64>, Vec<Duration>) = tenants.join_all().await.into_iter().unzip();
        lost.iter().try_for_each(|node| recover(cluster.node(*node)))?;
        waits.sort();
        longest = longest.max(waits[TENANTS - 1]);
        let [middle, last] = [TENANTS / 2, TENANTS - 1].map(|at| format!("{:.0}", millis(waits[at])));
        rows.add_row([zone.to_owned(), kind.to_owned(), jobs.iter().sum::<u64>().to_string(), middle, last]);
    }
    Ok((rows.to_string(), longest))
}

fn zone_of(node: usize) -> &'static str {
    ZONES[node * ZONES.len() / NODES]
}

fn client(url: &str) -> anyhow::Result<Client> {
    Ok(Client::with_options(url, Options { space: Some(SPACE.to_owned()), ..Options::default() })?)
}

/// Retries with one request id, as the clients do.
async fn post(client: &Client, path: &str, mut body: Value) -> anyhow::Result<Value> {
    body["request_id"] = json!(format!("{:032x}", rand::random::<u128>()));
    let deadline = Instant::now() + 2 * OUTAGE;
    loop {
        match client.call("POST", path, Some(&body)).await.map_err(crate::wire::failure) {
            Ok(answer) => return Ok(answer),
            Err(error) => ensure!(error.is_transient() && Instant::now() < deadline, "{path}: {error:?}"),
        }
        sleep(PAUSE).await;
    }
}

/// A partitioned space with a queue, and a global limit on its items.
async fn prepare(cluster: &Cluster) -> anyhow::Result<()> {
    post(&Client::new(&cluster.url(0))?, "/v1/spaces", json!({"name": SPACE})).await?;
    let client = client(&cluster.url(0))?;
    post(&client, "/v1/queues", json!({"name": "jobs"})).await?;
    post(&client, "/v1/limiter/rules", json!({"name": "all", "key_values": {"pool": "all"}, "limit": 1000})).await?;
    let _: Value =
        client.call("PUT", "/v1/partitions", Some(&json!({"key": "tenant", "partitions": PARTITIONS}))).await?;
    Ok(())
}

/// Waits until all nodes are ready, the partitions are in their groups, and no zone holds a majority.
async fn settle(cluster: &Cluster) -> anyhow::Result<()> {
    let (client, deadline) = (client(&cluster.urls())?, Instant::now() + PATIENCE);
    loop {
        sleep(BEFORE).await;
        let status: Value = client.call::<(), _>("GET", "/v1/cluster", None).await?;
        let map: Value = client.call::<(), _>("GET", "/v1/partitions", None).await.unwrap_or_default();
        let all = |name: &str| status[name].as_array().cloned().unwrap_or_default();
        let is_placed = |group: &Value| group["voters"].as_array().is_some_and(|voters| voters.len() == 3);
        let is_settled = all("nodes").iter().all(|node| node["health"] == "ready")
            && all("groups").iter().filter(|group| is_placed(group)).count() == PARTITIONS
            && all("warnings").is_empty()
            && map.is_object()
            && map["scaling"].is_null();
        if is_settled {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "the cluster has not settled: {status} {map}");
    }
}

/// Runs one job after the other. Returns their number, and the longest time without one.
async fn work(client: Client, tenant: usize, end: Instant) -> (u64, Duration) {
    let (mut jobs, mut last, mut longest) = (0, Instant::now(), Duration::ZERO);
    while Instant::now() < end {
        let done = job(&client, &format!("t{tenant}")).await;
        longest = longest.max(last.elapsed());
        match done {
            Ok(()) => (jobs, last) = (jobs + 1, Instant::now()),
            Err(error) => eprintln!("tenant {tenant}: {error:#}"),
        }
        sleep(PAUSE).await;
    }
    (jobs, longest)
}

async fn job(client: &Client, tenant: &str) -> anyhow::Result<()> {
    post(client, "/v1/queues/jobs/items", json!({"key_values": {"tenant": tenant, "pool": "all"}, "data": 1})).await?;
    let dequeue = json!({"query": {"where": {"tenant": {"eq": tenant}}}, "wait_ms": OUTAGE.as_millis()});
    let taken = post(client, "/v1/queues/jobs/dequeue", dequeue).await?;
    let item = &taken["items"][0];
    ensure!(item.is_object(), "the item was not delivered");
    post(
        client,
        "/v1/queues/jobs/items/ack",
        json!({"items": [{"item": item["item"], "lease_token": item["lease_token"]}]}),
    )
    .await
    .map(drop)
}
