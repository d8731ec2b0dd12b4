//! Measures the time from the death of a leader to the next lock that is granted, for two kinds of clients:
//!
//! - Through a surviving node: a lock is requested every few ms, each time on a new connection. So a request that hangs
//!   cannot hide a grant. The first grant ends the measurement. The longer it takes, the rarer the requests are, because
//!   they would otherwise pile up and keep a slow machine from electing a leader.
//! - As a client of the dead node: an ordinary `willow-client`, which knows all three addresses, acquires and releases
//!   a lock all the time. It must find another node when its connection breaks.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use serde::Serialize;
use tokio::{
    task::{JoinHandle, JoinSet},
    time::{Instant, sleep, sleep_until, timeout},
};
use willow_api::lock::{AcquireReply, AcquireRequest};
use willow_client::{Client, Error};
use willow_model::KeyValues;

use crate::{
    cluster::{Cluster, once},
    net::NODES,
};

/// Shortest pause between two requests through a surviving node.
const EVERY: Duration = Duration::from_millis(10);
/// The pause is also at least the time since the death, divided by this. So the result is accurate to 2 %.
const ACCURACY: u32 = 50;
/// Longest time of a fail-over.
const GIVE_UP: Duration = Duration::from_secs(30);
/// How long the client has acquired locks before the leader dies.
const WARM_UP: Duration = Duration::from_millis(150);
/// Lease of the locks.
const TTL_MS: u64 = 2000;
/// If a grant comes this soon after the death, it was already on its way. No election is so fast.
const ON_ITS_WAY: Duration = Duration::from_millis(20);

/// The number of the next lock, so that each lock is used only once.
static NEXT: AtomicU64 = AtomicU64::new(0);

/// The times from the death of a leader to the next grant, in ms.
#[derive(Clone, Debug, Default, Serialize)]
pub struct FailOver {
    /// Through each surviving node.
    pub through_survivors_ms: Vec<f64>,
    /// For a client of the dead node.
    pub reconnecting_ms: Option<f64>,
    /// Whether all nodes were running when the leader died. If one was still recovering from an earlier fault, there is
    /// no majority until it has recovered. The time then shows how long a start takes, not an election.
    pub from_whole: bool,
}

/// A client of the node that will die. It also knows the other nodes.
pub(crate) struct Victim {
    grants: tokio::sync::mpsc::UnboundedReceiver<Instant>,
    task: JoinHandle<()>,
}

impl Victim {
    /// Starts to acquire locks through `leader`.
    pub(crate) async fn start(cluster: &Cluster, leader: usize) -> anyhow::Result<Self> {
        let mut urls = cluster.urls();
        urls.rotate_left(leader);
        let client = Client::new(&urls.join(","))?;
        let (send, grants) = tokio::sync::mpsc::unbounded_channel();
        let task = tokio::spawn(async move {
            while !send.is_closed() {
                let Ok(reply) = client.locks().acquire(&request()).await else { continue };
                // This fails when the receiver is gone.
                let _sent = send.send(Instant::now());
                let _ended = client.sessions().end(reply.session).await;
            }
        });
        sleep(WARM_UP).await;
        Ok(Self { grants, task })
    }

    /// Time from the death of the leader to the first grant after it.
    async fn first_grant(mut self, died: Instant) -> Option<Duration> {
        let first = timeout(GIVE_UP, async {
            loop {
                match self.grants.recv().await {
                    Some(at) if at > died + ON_ITS_WAY => return Some(at - died),
                    Some(_) => {}
                    None => return None,
                }
            }
        });
        let first = first.await.ok().flatten();
        self.task.abort();
        first
    }
}

/// Waits until locks are granted again after the death of `leader`.
pub(crate) async fn measure(cluster: &Cluster, victim: Victim, leader: usize, died: Instant) -> FailOver {
    let mut survivors = JoinSet::new();
    for node in (0..NODES).filter(|node| *node != leader) {
        let cluster = cluster.clone();
        survivors.spawn(async move { first_grant(&cluster, node, died).await });
    }
    let reconnecting = victim.first_grant(died).await;
    let mut fail_over = FailOver { reconnecting_ms: reconnecting.map(millis), ..FailOver::default() };
    while let Some(survivor) = survivors.join_next().await {
        fail_over.through_survivors_ms.extend(survivor.ok().flatten().map(millis));
    }
    fail_over
}

async fn first_grant(cluster: &Cluster, node: usize, died: Instant) -> Option<Duration> {
    let client = Client::with_options(&cluster.urls()[node], once(GIVE_UP)).ok()?;
    let mut tries: JoinSet<Result<Instant, Error>> = JoinSet::new();
    let mut next = Instant::now();
    let give_up = died + GIVE_UP;
    while Instant::now() < give_up {
        tokio::select! {
            () = sleep_until(next) => {
                next = Instant::now() + EVERY.max(died.elapsed() / ACCURACY);
                let client = client.clone();
                tries.spawn(async move {
                    let reply: AcquireReply = client.locks().acquire(&request()).await?;
                    let granted = Instant::now();
                    // This only cleans up, because the lease is short.
                    let _ended = client.sessions().end(reply.session).await;
                    Ok(granted)
                });
            }
            Some(Ok(Ok(granted))) = tries.join_next() => {
                return Some(granted.saturating_duration_since(died));
            }
        }
    }
    None
}

pub(crate) fn request() -> AcquireRequest {
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let key_values = KeyValues::user([("probe", number.to_string())]).expect("a number is a valid value");
    AcquireRequest { key_values: Some(key_values.into()), ttl_ms: Some(TTL_MS), ..AcquireRequest::default() }
}

pub(crate) fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}
