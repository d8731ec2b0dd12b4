//! Moves spaces between the nodes while there are faults.
//!
//! All clients use one space, which moves to other nodes again and again. Besides, short-lived spaces get groups of their
//! own, and must bring their locks with them.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use anyhow::Context as _;
use rand::{RngExt, rngs::StdRng, seq::SliceRandom};
use tokio::time::{Instant, sleep};
use willow_client::{
    Client,
    api::{
        lock::{AcquireRequest, ValidateRequest},
        space::{CreateSpaceRequest, IsolateSpaceRequest},
    },
};
use willow_model::KeyValues;

use crate::{cluster::Cluster, recorder::Recorder};

/// The space of the clients.
pub(crate) const SPACE: &str = "clients";
/// Longest pause between two moves.
const PAUSE_MS: u64 = 600;
/// Longest time for a space to arrive. Its nodes may be down for a while.
const ARRIVAL: Duration = Duration::from_secs(60);
/// Pause between two looks at a space that moves.
const LOOK: Duration = Duration::from_millis(20);

/// Creates the space of the clients.
pub(crate) async fn prepare(cluster: &Cluster) -> anyhow::Result<()> {
    let space = CreateSpaceRequest { name: SPACE.to_owned(), request_id: None };
    cluster.retrying_client_in(None)?.create_space(&space).await?;
    Ok(())
}

/// Moves spaces until this time. Counts the moves.
pub(crate) async fn run(
    cluster: &Cluster,
    recorder: &Recorder,
    round: u32,
    mut rng: StdRng,
    until: Instant,
    moves: &AtomicU64,
) -> anyhow::Result<()> {
    let admin = cluster.retrying_client_in(None)?;
    let mut number = 0;
    while Instant::now() < until {
        sleep(Duration::from_millis(rng.random_range(0..PAUSE_MS))).await;
        if rng.random_bool(0.5) {
            isolate(&admin, SPACE, some_nodes(&admin, &mut rng).await?).await?;
        } else {
            number += 1;
            let name = format!("short-{round}-{number}");
            let nodes = some_nodes(&admin, &mut rng).await?;
            if let Err(error) = short_lived(cluster, &admin, &name, nodes).await {
                recorder.stuck(format!("the space {name}: {error:#}"));
            }
        }
        moves.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}

/// One to three nodes.
async fn some_nodes(admin: &Client, rng: &mut StdRng) -> anyhow::Result<Vec<u64>> {
    let mut nodes: Vec<u64> = admin.cluster().await?.nodes.iter().map(|node| node.id).collect();
    nodes.shuffle(rng);
    nodes.truncate(rng.random_range(1..=nodes.len().max(1)));
    Ok(nodes)
}

async fn isolate(admin: &Client, name: &str, nodes: Vec<u64>) -> anyhow::Result<()> {
    admin.isolate_space(name, &IsolateSpaceRequest { nodes, request_id: None }).await?;
    let until = Instant::now() + ARRIVAL;
    while admin.space(name).await?.moving_to.is_some() {
        anyhow::ensure!(Instant::now() < until, "it has not arrived within {ARRIVAL:?}");
        sleep(LOOK).await;
    }
    Ok(())
}

/// Takes a lock in a new space, moves the space, and checks that the lock is still held. The next token must be greater.
async fn short_lived(cluster: &Cluster, admin: &Client, name: &str, nodes: Vec<u64>) -> anyhow::Result<()> {
    admin.create_space(&CreateSpaceRequest { name: name.to_owned(), request_id: None }).await?;
    let client = cluster.retrying_client_in(Some(name))?;
    let take = async |name: &str| {
        let key_values = Some(KeyValues::user([("name", name)])?.into());
        let request = AcquireRequest { key_values, ttl_ms: Some(300_000), ..AcquireRequest::default() };
        let grant = client.locks().acquire(&request).await?.locks.into_iter().next().context("a lock")?;
        anyhow::Ok(grant)
    };
    let before = take("first").await?;
    isolate(admin, name, nodes).await?;
    let held = client.locks().validate(before.lock, &ValidateRequest { token: before.token }).await?;
    anyhow::ensure!(held.valid, "the lock is gone");
    let after = take("second").await?;
    anyhow::ensure!(after.token > before.token, "token {:?} after {:?}", after.token, before.token);
    admin.delete_space(name).await?;
    Ok(())
}
