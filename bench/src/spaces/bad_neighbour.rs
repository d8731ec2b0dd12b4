//! One queue saturates its nodes. How does this affect clients in `default` before, during and after `willow queue isolate`?

use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use comfy_table::Table;
use tokio::task::JoinSet;
use willow_api::{
    item::{DequeueRequest, LeaseRequest, NewItem},
    queue::CreateQueueRequest,
    space::IsolateQueueRequest,
};
use willow_client::Client;
use willow_harness::{Cluster, ClusterOptions};

use super::{client, cpu::Limited, ms};
use crate::{
    calls::{Call, Caller, percentile},
    willow,
};

/// Three shared nodes, and three for the queue.
const NODES: usize = 6;
/// Clients that increment a counter in `default`, with a pause between two requests.
const OTHERS: usize = 4;
const PAUSE: Duration = Duration::from_millis(10);

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Number of workers that use the queue without a pause
    #[arg(long, default_value_t = 32)]
    workers: usize,
    /// The share of a core that each node gets, in percent
    #[arg(long, default_value_t = 20)]
    percent: u64,
    /// Duration of each phase, in seconds
    #[arg(long, default_value_t = 20)]
    seconds: u64,
}

pub(crate) async fn run(program: &str, Arguments { workers, percent, seconds }: &Arguments) -> anyhow::Result<()> {
    let mut cluster = Cluster::with(program, ClusterOptions { nodes: NODES, ..ClusterOptions::default() })?;
    let limited: Vec<Limited> =
        (0..NODES).map(|node| Limited::new(cluster.node(node).id(), *percent)).collect::<anyhow::Result<_>>()?;
    let urls = |nodes: Range<usize>| nodes.map(|node| cluster.url(node)).collect::<Vec<_>>().join(",");
    let (shared, own) = (client(&urls(0..NODES / 2), "default")?, urls(NODES / 2..NODES));
    shared.queues().create(&CreateQueueRequest::new(willow::QUEUE)).await?;
    let phase = Duration::from_secs(*seconds);
    let others: Vec<Caller> = (0..OTHERS).map(|_| Caller::start(shared.clone(), PAUSE)).collect();

    let began = Instant::now();
    tokio::time::sleep(phase).await;
    let done = Arc::new(AtomicU64::new(0));
    let mut noise = JoinSet::new();
    for worker in 0..*workers {
        noise.spawn(work(client(&own, "default")?, worker, Arc::clone(&done)));
    }
    let loaded = Instant::now();
    tokio::time::sleep(phase).await;
    let (moves, done_before) = (Instant::now(), done.load(Ordering::Relaxed));
    let nodes = (NODES / 2..NODES).map(|node| cluster.id(node)).collect::<anyhow::Result<_>>()?;
    let request = IsolateQueueRequest { nodes, ..IsolateQueueRequest::default() };
    let mut space = shared.queue(willow::QUEUE).isolate(&request).await?;
    while space.moving_to.is_some() {
        tokio::time::sleep(Duration::from_millis(5)).await;
        space = shared.space(&space.name).await?;
    }
    eprintln!("the queue has moved in {} ms", ms(moves.elapsed()));
    // Its group still has to change its members.
    tokio::time::sleep(phase).await;
    let (moved, done_then) = (Instant::now(), done.load(Ordering::Relaxed));
    tokio::time::sleep(phase).await;
    let ended = Instant::now();
    let done_after = done.load(Ordering::Relaxed) - done_then;
    if let Some(ended) = noise.try_join_next() {
        ended??;
    }
    let mut calls: Vec<Call> = Vec::new();
    for other in others {
        calls.extend(other.end().await?);
    }

    let mut table = Table::new();
    table.set_header(["phase", "others: calls/s", "p50 ms", "p99 ms", "items/s of the queue"]);
    for (name, from, until, items) in [
        ("without load", began, loaded, None),
        ("before the move", loaded, moves, Some(done_before)),
        ("during the move", moves, moved, None),
        ("after the move", moved, ended, Some(done_after)),
    ] {
        let within = calls.iter().filter(|(at, _)| (from..until).contains(at));
        let mut times: Vec<Duration> = within.map(|(_, took)| *took).collect();
        let length = until.duration_since(from).as_secs_f64();
        table.add_row([
            name.to_owned(),
            format!("{:.0}", times.len() as f64 / length),
            ms(percentile(&mut times, 0.5)),
            ms(percentile(&mut times, 0.99)),
            items.map_or_else(String::new, |items| format!("{:.0}", items as f64 / length)),
        ]);
    }
    drop(cluster);
    drop(limited);
    crate::print(&table);
    Ok(())
}

/// Enqueues, dequeues and acknowledges an item, without a pause.
async fn work(client: Client, worker: usize, done: Arc<AtomicU64>) -> anyhow::Result<()> {
    let items = client.queue(willow::QUEUE).items();
    let new = NewItem::new(willow::key_values(&format!("worker={worker}"))?).into_request(None);
    loop {
        // A request may fail during a leader change. The loop continues with the next one.
        let turn = async {
            items.enqueue(&new).await?;
            for item in items.dequeue(&DequeueRequest::default()).await?.items {
                items.ack(item.item, &LeaseRequest { lease_token: item.lease_token, request_id: None }).await?;
                done.fetch_add(1, Ordering::Relaxed);
            }
            Ok::<(), willow_client::Error>(())
        };
        if turn.await.is_err() {
            tokio::time::sleep(PAUSE).await;
        }
    }
}
