//! Disks that take no more writes, and what others notice of it.
//!
//! This does not need root: the system refuses writes of a process beyond a size of its files. With a limit of 0, it can
//! write nothing, as if its disk had become read-only. With a little less than a segment of the log, it can make no further
//! segment, as if its disk were full. Then the log has to be filled.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use anyhow::Context as _;
use tokio::time::{Instant, sleep};
use willow_api::{
    item::{EnqueueBatchRequest, NewItem, RawJson},
    lock::AcquireRequest,
    queue::CreateQueueRequest,
};
use willow_client::Client;
use willow_model::KeyValues;

use crate::{
    cluster::{Cluster, once},
    net::NODES,
    recorder::Recorder,
};

/// How often each node is asked for a lock.
const ROUNDS: u32 = 20;
/// The pause between two rounds.
const PAUSE: Duration = Duration::from_millis(100);
/// A little less than a segment of the log.
const NO_SEGMENT_BYTES: u64 = (64 << 20) - 4096;
/// Fills the rest of a segment, and the next one, which is already there.
const FILL_CALLS: usize = 14;
const FILL_ITEMS: usize = 20;
const FILL_ITEM_BYTES: usize = 500_000;
/// The queue that fills the log.
const QUEUE: &str = "filler";

/// Why a disk takes no writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskFault {
    Full,
    ReadOnly,
}

/// Keeps the disk of a node from taking writes. Each call must still get its response within `bound`, whichever node it
/// is sent to. The caller restarts the node.
pub(crate) async fn stop_writes(
    cluster: &Cluster,
    recorder: &Recorder,
    node: usize,
    fault: DiskFault,
    bound: Duration,
) -> anyhow::Result<()> {
    if fault == DiskFault::Full {
        cluster.limit_file_size(node, Some(NO_SEGMENT_BYTES))?;
        fill(&cluster.retrying_client()?).await.context("fill the log")?;
    } else {
        cluster.limit_file_size(node, Some(0))?;
    }
    for _ in 0..ROUNDS {
        for asked in 0..NODES {
            let client = Client::with_options(&cluster.urls()[asked], once(bound))?;
            let began = Instant::now();
            if let Err(error) = take_lock(&client, bound).await {
                let took = began.elapsed();
                recorder.stuck(format!(
                    "{fault:?} disk of node {node}: node {asked} gives no lock after {took:?}: {error}"
                ));
            }
        }
        sleep(PAUSE).await;
    }
    if fault == DiskFault::Full {
        cluster.retrying_client()?.queue(QUEUE).delete(None).await?;
    }
    Ok(())
}

/// Takes a lock that no other client uses, and releases it.
async fn take_lock(client: &Client, ttl: Duration) -> Result<(), willow_client::Error> {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let key_values = KeyValues::user([("disk", number.to_string())]).expect("a number is a valid value");
    let ttl_ms = u64::try_from(ttl.as_millis()).ok();
    let request = AcquireRequest { key_values: Some(key_values.into()), ttl_ms, ..AcquireRequest::default() };
    let reply = client.locks().acquire(&request).await?;
    client.sessions().end(reply.session).await.map(drop)
}

/// Adds more items than fit into two segments of the log.
async fn fill(client: &Client) -> anyhow::Result<()> {
    client.queues().create(&CreateQueueRequest::new(QUEUE)).await?;
    let mut item = NewItem::new(KeyValues::user([("kind", "filler")])?);
    item.data = Some(RawJson::of(&"x".repeat(FILL_ITEM_BYTES))?);
    for _ in 0..FILL_CALLS {
        let request = EnqueueBatchRequest { items: vec![item.clone(); FILL_ITEMS], request_id: None };
        client.queue(QUEUE).items().enqueue_batch(&request).await?;
    }
    Ok(())
}
