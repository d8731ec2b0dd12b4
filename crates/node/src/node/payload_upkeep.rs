//! Keeps the payload store in order: frees what nothing names any more, and repairs damage.

use std::ops::ControlFlow;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use willow_core::payload::PayloadRef;
use willow_core::queue::Data;

use super::{Inner, Node};
use crate::cluster::Problem;
use crate::group::Group;
use crate::payloads::id_of;
use crate::runtime::tasks::{blocking, stepping};
use crate::snapshots::payload_holds::PayloadHolds;
use crate::{PayloadError, SnapshotError};

/// The pause between two sweeps, in ms.
pub(super) const SWEEP_MS: u64 = 2_000;
/// After so many sweeps without new payloads, the store is idle.
const IDLE_SWEEPS: u32 = 5;
/// So many missing payloads are fetched at once.
const REPAIRS_AT_ONCE: usize = 16;

#[derive(Debug, Default)]
pub(super) struct PayloadUpkeep {
    /// Locked only on threads that may block.
    holds: Arc<Mutex<PayloadHolds>>,
    /// Why the last sweep has failed.
    failure: Mutex<Option<String>>,
    /// The number of missing payloads that the last repair has found on no node.
    lost: Mutex<usize>,
    /// The size of the store at the last sweep, and how many sweeps in a row have seen it grow no further.
    growth: Mutex<(u64, u32)>,
    /// The disk will soon be too full for new items.
    is_disk_tight: Mutex<bool>,
}

impl PayloadUpkeep {
    pub(super) fn note_tight_disk(&self, is_tight: bool) {
        *self.is_disk_tight.lock() = is_tight;
    }

    pub(super) fn is_disk_tight(&self) -> bool {
        *self.is_disk_tight.lock()
    }

    /// Records the size of the store at this sweep. Returns whether the store is idle.
    fn note_size(&self, file_bytes: u64) -> bool {
        let mut growth = self.growth.lock();
        *growth = (file_bytes, if file_bytes > growth.0 { 0 } else { growth.1.saturating_add(1) });
        growth.1 >= IDLE_SWEEPS
    }
}

impl Node {
    /// Loads the data that a reply refers to: from the cache, from the disk, or from another node.
    pub fn load_payloads(&self, payloads: &[PayloadRef]) -> BoxFuture<'_, Vec<Result<Data, PayloadError>>> {
        let ids: Vec<_> = payloads.iter().copied().map(id_of).collect();
        Box::pin(async move { self.inner.payloads.load(&ids).await })
    }
}

impl Inner {
    /// Frees payloads, returns their disk space, and asks for snapshots where these would free many more.
    pub(super) async fn sweep_payloads(&self) {
        let stats = self.payloads.store.stats();
        if stats.payloads == 0 && stats.file_bytes == 0 && !self.payloads.take_has_new_references() {
            return;
        }
        let (holds, payloads) = (Arc::clone(&self.payload_upkeep.holds), Arc::clone(&self.payloads));
        let config = self.config.clone();
        let sweeping = move || {
            let mut holds = holds.lock();
            let swept = holds.sweep(&config, &payloads.store);
            (swept, holds.largest(), holds.unreadable.clone())
        };
        let Some((swept, named, unreadable)) = blocking(self.tasks.as_ref(), sweeping).await else { return };
        let failure = swept.err().map(|error| error.to_string());
        // Once may be a snapshot that was just being replaced.
        let is_repeated = std::mem::replace(&mut *self.payload_upkeep.failure.lock(), failure.clone()) == failure;
        if let Some(error) = failure.filter(|_| is_repeated) {
            tracing::warn!(%error, "no payload is freed until this snapshot can be read or is replaced");
        }
        self.reclaim_payloads().await;
        let is_idle = self.payload_upkeep.note_size(stats.file_bytes);
        for group in self.groups() {
            let named = named.get(&group.id).copied().unwrap_or(0);
            let frees_enough = self.snapshot_frees_enough(&group, named, is_idle).await;
            if (frees_enough || (is_repeated && unreadable.contains(&group.id))) && !group.snapshots.is_busy() {
                self.free_space_for_snapshot().await;
                group.snapshots.write_even_if_unchanged();
                group.replica.request_snapshot();
            }
        }
    }

    /// Frees all payloads that no snapshot file names and nothing else holds. Returns false if a pause has prevented it.
    pub(super) async fn free_payloads(&self) -> Result<bool, SnapshotError> {
        let (holds, store) = (Arc::clone(&self.payload_upkeep.holds), self.payloads.store.clone());
        let config = self.config.clone();
        // A payload survives the sweep in which its last hold is dropped.
        let sweeping = move || {
            let mut holds = holds.lock();
            holds.sweep(&config, &store).and_then(|_| holds.sweep(&config, &store))
        };
        blocking(self.tasks.as_ref(), sweeping).await.unwrap_or(Ok(false))
    }

    /// `named` is the bytes of the payloads in the largest snapshot of the group.
    async fn snapshot_frees_enough(&self, group: &Group, named: u64, is_idle: bool) -> bool {
        let (replica, recent) = (&group.replica, group.replica.recent_payloads.bytes());
        if named + recent == 0 {
            return false;
        }
        let estimate = replica.read(|state| state.machine.size_estimate()).await;
        // While items are refused, the log does not grow, so it causes no snapshot.
        replica.policy.frees_many_payloads(named, estimate)
            || is_idle && replica.policy.frees_idle_payloads(named.max(recent), estimate)
            || (self.is_disk_low() || self.payload_upkeep.is_disk_tight())
                && replica.policy.frees_some_payloads(named + recent, estimate, group.snapshots.kept())
    }

    async fn reclaim_payloads(&self) {
        let payloads = Arc::clone(&self.payloads);
        let step = move || match payloads.store.reclaim() {
            Ok(true) => ControlFlow::Continue(()),
            reclaimed => {
                if let Err(error) = reclaimed {
                    tracing::warn!(%error, "the disk space of freed payloads cannot be reclaimed yet");
                }
                // This retries failed writes, and writes what a repair has fetched. It reports its own errors.
                let _failed = payloads.flush();
                ControlFlow::Break(())
            }
        };
        stepping(self.tasks.as_ref(), step).await;
    }

    /// Fetches the payloads that are damaged or missing on this node.
    pub(super) async fn repair_payloads(&self) {
        let (store, mut after, mut lost) = (&self.payloads.store, None, 0);
        loop {
            // They would pile up in memory. Until the disk takes them, reads fetch them from other nodes.
            if self.payloads.is_failing() {
                return;
            }
            let ids = store.missing(after, REPAIRS_AT_ONCE);
            let Some(last) = ids.last() else { break };
            after = Some(*last);
            for (id, loaded) in ids.iter().zip(self.payloads.load(&ids).await) {
                match loaded {
                    Ok(data) => store.repair(*id, &data.into_shared()),
                    Err(PayloadError::Lost) => lost += 1,
                    Err(PayloadError::Unavailable(_)) => {}
                }
            }
            self.payloads.flush_soon();
            self.payloads.wait_for_capacity().await;
        }
        if std::mem::replace(&mut *self.payload_upkeep.lost.lock(), lost) < lost {
            tracing::error!(payloads = lost, "payloads are damaged or missing, and no other node has them");
        }
    }

    pub(super) fn payload_problem(&self) -> Option<Problem> {
        let (me, lost) = (self.id, *self.payload_upkeep.lost.lock());
        let text = format!(
            "node {me} has lost the data of items or results on its disk ({lost}), and no other node has it. These items become \
             dead letters when they are due. Check the disk, and see the runbook WillowPayloadsMissing"
        );
        (lost > 0).then(|| Problem { about: format!("payloads of {me}"), text })
    }
}
