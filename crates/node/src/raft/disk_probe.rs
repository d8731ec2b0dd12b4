//! Finds out whether this node can write, before it stands for election.
//!
//! An idle node does not know that its disk is broken. If it stood for election, it could not save its own vote, and would
//! keep the others from electing another node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;
use willow_storage::log::Record;

use crate::disk::group_log::{GroupLog, key};
use crate::runtime::clock::Clock;
use crate::runtime::tasks::{Tasks, timeout};

/// How long a node waits for its disk. The others elect another node meanwhile.
const DISK_TIMEOUT: Duration = Duration::from_secs(1);
/// For this time after a write, the disk counts as good, in ms. So a slow disk delays an election only once.
const VALID_MS: u64 = 5_000;

/// See the module.
#[derive(Debug)]
pub(super) struct DiskProbe {
    log: Arc<GroupLog>,
    tasks: Arc<dyn Tasks>,
    clock: Arc<dyn Clock>,
    good_until_ms: AtomicU64,
}

impl DiskProbe {
    pub(super) fn new(log: Arc<GroupLog>, tasks: Arc<dyn Tasks>, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self { log, tasks, clock, good_until_ms: AtomicU64::new(0) })
    }

    /// Whether a small write has become durable, now or a moment ago.
    pub(super) async fn can_write(&self) -> bool {
        if self.log.is_stuck() {
            return false;
        }
        if self.clock.monotonic_ms() < self.good_until_ms.load(Ordering::Relaxed) {
            return true;
        }
        let (sender, durable) = oneshot::channel();
        let record = Record::State { group: self.log.group(), key: key::PROBE, value: Bytes::new() };
        let on_durable = move || {
            let _gone = sender.send(());
        };
        self.log.write(vec![record], false, Box::new(on_durable));
        let is_durable = matches!(timeout(self.tasks.as_ref(), DISK_TIMEOUT, durable).await, Some(Ok(())));
        if is_durable {
            self.good_until_ms.store(self.clock.monotonic_ms().saturating_add(VALID_MS), Ordering::Relaxed);
        }
        is_durable
    }
}
