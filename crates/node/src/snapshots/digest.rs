//! Computes the digest of a replica at one entry, in steps between applies. It reads the machine like a snapshot.

use std::ops::ControlFlow;
use std::sync::Arc;

use willow_core::snapshot::digest::Digest;

use super::Snapshots;
use crate::net::wire::DigestResult;
use crate::replica::Replica;
use crate::runtime::tasks::{Tasks, let_others_run, stepping};
use crate::status::stats::load;

/// The last entry that has asked for a digest.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastDigest {
    pub(crate) index: u64,
    pub(crate) result: DigestResult,
}

impl Snapshots {
    /// Begins a digest of the state after entry `index`, which must be the last one that was applied. It is skipped if a snapshot
    /// is reading the machine.
    pub(crate) fn begin_digest(self: &Arc<Self>, index: u64, replica: &Arc<Replica>, tasks: &Arc<dyn Tasks>) {
        let begun = Arc::clone(&self.busy).try_lock_owned().ok().and_then(|busy| {
            // A queue that is leaving the group is read in the same way.
            let digest =
                replica.blocking_write(|state| state.founding.is_empty().then(|| Digest::begin(&mut state.machine)));
            Some((busy, digest?))
        });
        let result = if begun.is_some() { DigestResult::Pending } else { DigestResult::Skipped };
        *self.digest.lock() = Some(LastDigest { index, result });
        let Some((busy, mut digest)) = begun else { return };
        let (snapshots, replica, on) = (Arc::clone(self), Arc::clone(replica), Arc::clone(tasks));
        let step = move || {
            let _busy = &busy;
            let_others_run();
            if snapshots.is_stopped() {
                return ControlFlow::Break(());
            }
            let step = replica.blocking_write(|state| digest.step(&mut state.machine, snapshots.chunk_bytes));
            let ControlFlow::Break(digest) = step else { return ControlFlow::Continue(()) };
            if let Some(last) = snapshots.digest.lock().as_mut().filter(|last| last.index == index) {
                last.result = digest.map_or(DigestResult::Skipped, DigestResult::Done);
            }
            // The digest may have been the last reader of removed spaces.
            replica.drop_spaces(replica.blocking_write(|state| state.machine.take_removed()));
            ControlFlow::Break(())
        };
        drop(tasks.spawn(Box::pin(async move {
            stepping(on.as_ref(), step).await;
        })));
    }

    pub(crate) fn last_digest(&self) -> Option<LastDigest> {
        *self.digest.lock()
    }

    /// What this replica knows of the digest after entry `index`.
    pub(crate) fn digest_at(&self, index: u64, replica: &Replica) -> DigestResult {
        let has_passed = load(&replica.stats.applied_index) > index;
        match self.last_digest() {
            Some(last) if last.index == index => last.result,
            _ if has_passed => DigestResult::Skipped,
            _ => DigestResult::Pending,
        }
    }
}
