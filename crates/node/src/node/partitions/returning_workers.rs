//! Notices the workers that come back to a partitioned space, so that they find capacity that a partition keeps for them.
//!
//! A busy worker is served by a random partition, so it might not reach that one in time. Asking all partitions first costs a read
//! in each, and is therefore done at most once a second for each query.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use willow_core::queue::Dequeue;

const ASK_EVERY_MS: u64 = 1000;
/// No reservation outlasts this without a request.
const FORGOTTEN_MS: u64 = 30_000;
const QUERIES_MAX: usize = 1024;

/// When each recent query was first seen, or has last asked all partitions.
#[derive(Debug, Default)]
pub(super) struct ReturningWorkers(Mutex<BTreeMap<[u8; 32], u64>>);

impl ReturningWorkers {
    /// Notes a dequeue, and returns whether it asks all partitions first.
    pub(super) fn is_due(&self, dequeue: &Dequeue, now_ms: u64) -> bool {
        let wanted = format!("{:?}", (&dequeue.queue, &dequeue.query.filter, &dequeue.tolerations));
        let key = *blake3::hash(wanted.as_bytes()).as_bytes();
        let mut queries = self.0.lock();
        if let Some(asked_ms) = queries.get_mut(&key) {
            let is_due = now_ms >= *asked_ms + ASK_EVERY_MS;
            *asked_ms = if is_due { now_ms } else { *asked_ms };
            return is_due;
        }
        if queries.len() >= QUERIES_MAX {
            queries.retain(|_, asked_ms| now_ms < *asked_ms + FORGOTTEN_MS);
        }
        if queries.len() >= QUERIES_MAX {
            // The new key is as good as random.
            let other = queries.range(key..).chain(&*queries).next().map(|(other, _)| *other);
            other.and_then(|other| queries.remove(&other));
        }
        queries.insert(key, now_ms);
        false
    }
}
