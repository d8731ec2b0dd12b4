//! Changes the partitions of the clients' space while there are faults: raises their number, isolates tenants, and lets them rejoin.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context as _, ensure};
use parking_lot::Mutex;
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use willow_api::{partition::Partitions, space::IsolateSpaceRequest};
use willow_client::Client;

use crate::{
    cluster::Cluster,
    moves::SPACE,
    names::{PARTITION_KEY, TENANTS},
};

const PATH: &str = "/v1/partitions";
/// Longest pause between two changes.
const PAUSE_MS: u64 = 1500;
/// Longest time for a change. The nodes may be down for a while.
const SCALING: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(100);
/// A long run stops raising the number of partitions here.
const MAX_PARTITIONS: u32 = 16;
/// The partitions share a Raft group for this many changes.
const SPREAD_AFTER: u64 = 5;

/// A change of the partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// The space gets one more partition.
    Raise,
    /// A tenant gets its own partition and Raft group.
    Isolate,
    /// An isolated tenant returns to its hash partition.
    Rejoin,
    /// Every partition gets its own Raft group, as in a larger cluster.
    Spread,
}

/// The number of completed changes by kind.
pub(crate) type Changes = Mutex<BTreeMap<Change, u64>>;

/// Partitions the space of the clients.
pub(crate) async fn prepare(cluster: &Cluster) -> anyhow::Result<()> {
    let client = cluster.retrying_client()?;
    call(&client, "PUT", PATH, Some(json!({"key": PARTITION_KEY, "partitions": 2}))).await?;
    settled_map(&client).await.map(drop)
}

/// Makes one change after the other until this time.
pub(crate) async fn run(cluster: &Cluster, mut rng: StdRng, until: Instant, changes: &Changes) -> anyhow::Result<()> {
    let client = cluster.retrying_client()?;
    let mut map = settled_map(&client).await?;
    while Instant::now() < until {
        sleep(Duration::from_millis(rng.random_range(0..PAUSE_MS))).await;
        let (isolated, hashed): (Vec<&str>, Vec<&str>) = TENANTS.iter().partition(|tenant| is_isolated(&map, tenant));
        let done: u64 = changes.lock().values().sum();
        let change = match done % 3 {
            _ if done == SPREAD_AFTER => Change::Spread,
            1 if map.hash_partitions < MAX_PARTITIONS => Change::Raise,
            _ if isolated.len() > usize::from(done > SPREAD_AFTER) => Change::Rejoin,
            _ => Change::Isolate,
        };
        let mut one_of = |tenants: &[&str]| Some(json!({"key_values": {PARTITION_KEY: tenants.choose(&mut rng)}}));
        match change {
            Change::Raise => call(&client, "PUT", PATH, Some(json!({"partitions": map.hash_partitions + 1}))).await?,
            Change::Isolate => call(&client, "POST", "/v1/partitions/isolate", one_of(&hashed)).await?,
            Change::Rejoin => call(&client, "POST", "/v1/partitions/rejoin", one_of(&isolated)).await?,
            Change::Spread => {
                let request = IsolateSpaceRequest { nodes: Vec::new(), request_id: None };
                cluster.retrying_client_in(None)?.isolate_space(SPACE, &request).await?;
                call(&client, "GET", PATH, None).await?
            }
        };
        let epoch = map.epoch;
        map = settled_map(&client).await.with_context(|| format!("{change:?}"))?;
        ensure!(change == Change::Spread || map.epoch > epoch, "{change:?} has moved nothing: {map:?}");
        *changes.lock().entry(change).or_default() += 1;
    }
    Ok(())
}

fn is_isolated(map: &Partitions, tenant: &str) -> bool {
    let mut values = map.partitions.iter().filter_map(|partition| partition.isolated.as_ref()?.get(PARTITION_KEY));
    values.any(|value| value.as_str() == Some(tenant))
}

/// Waits until the space has finished scaling.
async fn settled_map(client: &Client) -> anyhow::Result<Partitions> {
    let until = Instant::now() + SCALING;
    loop {
        let map = call(client, "GET", PATH, None).await?;
        if map.scaling.is_none() {
            return Ok(map);
        }
        ensure!(Instant::now() < until, "the space is still scaling after {SCALING:?}: {map:?}");
        sleep(POLL).await;
    }
}

/// Retries even if the outcome is unknown, because a repeated change does nothing.
async fn call(client: &Client, method: &str, path: &str, body: Option<Value>) -> anyhow::Result<Partitions> {
    let until = Instant::now() + SCALING;
    loop {
        match client.call(method, path, body.as_ref()).await.map_err(crate::wire::failure) {
            Ok(map) => return Ok(map),
            Err(error) => ensure!(error.is_transient() && Instant::now() < until, "{method} {path}: {error:?}"),
        }
        sleep(POLL).await;
    }
}
