//! Measures write latency and failover time of three nodes whose links all have the same delay.

use std::{path::Path, time::Duration};

use anyhow::{bail, ensure};
use tokio::time::{Instant, sleep};
use willow_client::Client;

use crate::{
    cluster::{Cluster, once},
    failover::{self, Victim, millis, request},
    net::{Link, NODES},
    report::table,
};

/// Writes for each median.
const WRITES: usize = 21;
/// The nodes have measured a new round-trip time after this.
const ADAPTING: Duration = Duration::from_secs(3);
/// How often a settled leader is looked for.
const LOOKS: usize = 5;
/// Longest wait for anything.
const PATIENCE: Duration = Duration::from_secs(60);

/// Returns a table with a row for each round-trip time, in ms. The leader is killed `failovers` times at each.
///
/// # Errors
/// If the cluster does not start, refuses a write, or does not recover.
pub async fn distance(willow: &Path, round_trips_ms: &[u64], failovers: usize) -> anyhow::Result<String> {
    let mut rows = table(["round trip, ms", "write at the leader", "at a follower", "failover, median", "longest"]);
    for round_trip_ms in round_trips_ms {
        eprintln!("round trip of {round_trip_ms} ms");
        // After a series of restarts, some nodes know their distances and others do not, so a leader could hand over between two writes.
        let cluster = Cluster::start(willow, None).await?;
        let link = if *round_trip_ms == 0 { Link::Open } else { Link::Slow(Duration::from_millis(*round_trip_ms) / 2) };
        (0..NODES).for_each(|from| (0..NODES).for_each(|to| cluster.net().set(from, to, link)));
        let leader = settled_leader(&cluster).await?;
        let writes = [write_ms(&cluster, leader).await?, write_ms(&cluster, (leader + 1) % NODES).await?];
        let mut times_ms = Vec::new();
        for _ in 0..failovers {
            times_ms.push(failover_ms(&cluster).await?);
        }
        let longest = times_ms.iter().copied().fold(0.0, f64::max);
        let [at_leader, at_follower] = writes.map(|ms| format!("{ms:.1}"));
        let [middle, longest] = [median(times_ms), longest].map(|ms| format!("{ms:.0}"));
        rows.add_row([round_trip_ms.to_string(), at_leader, at_follower, middle, longest]);
    }
    Ok(rows.to_string())
}

async fn settled_leader(cluster: &Cluster) -> anyhow::Result<usize> {
    // A leader may be handing over just now.
    for _ in 0..LOOKS {
        cluster.await_whole(PATIENCE).await?;
        sleep(ADAPTING).await;
        if let Some(leader) = cluster.leader().await {
            return Ok(leader);
        }
    }
    bail!("the cluster has no leader")
}

/// The median time for a lock, one at a time and without retries.
async fn write_ms(cluster: &Cluster, node: usize) -> anyhow::Result<f64> {
    let client = Client::with_options(&cluster.urls()[node], once(PATIENCE))?;
    let mut times_ms = Vec::new();
    for _ in 0..WRITES {
        let started = Instant::now();
        let granted = client.locks().acquire(&request()).await?;
        times_ms.push(millis(started.elapsed()));
        // This only cleans up, because the lease is short.
        let _ended = client.sessions().end(granted.session).await;
    }
    Ok(median(times_ms))
}

/// The time from the death of the leader until both other nodes have granted a lock.
async fn failover_ms(cluster: &Cluster) -> anyhow::Result<f64> {
    let leader = settled_leader(cluster).await?;
    let (victim, died) = (Victim::start(cluster, leader).await?, Instant::now());
    cluster.kill(leader)?;
    let survivors_ms = failover::measure(cluster, victim, leader, died).await.through_survivors_ms;
    ensure!(survivors_ms.len() + 1 == NODES, "no lock was granted after the death of the leader");
    cluster.relaunch(leader)?;
    Ok(survivors_ms.into_iter().fold(0.0, f64::max))
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}
