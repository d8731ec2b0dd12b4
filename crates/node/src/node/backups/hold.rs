//! Keeps new transfers between partitions from starting while a backup opens its snapshots. A running transfer is never held,
//! because its partitions are paused.
//!
//! A hold only helps a backup to succeed. The backup checks by itself that its snapshots fit together, so a message may be lost.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use willow_core::Feature;
use willow_core::space_list::PartitionRole;

use crate::net::wire::{Answer, Call};
use crate::node::Inner;
use crate::runtime::clock::unique_number;

/// A hold ends after this time, unless it is renewed, in ms.
const HOLD_MS: u64 = 2_000;
const RENEWAL: Duration = Duration::from_millis(HOLD_MS / 4);

/// The end of each backup's hold, in monotonic time.
#[derive(Debug, Default)]
pub(super) struct MoveHolds(Mutex<BTreeMap<u64, u64>>);

impl Inner {
    /// Holds moves on all nodes until `work` ends, because the leadership of group 1 may change meanwhile.
    pub(in crate::node) async fn holding_moves<T>(&self, work: impl Future<Output = T>) -> T {
        let backup = unique_number(self.config.entropy.as_ref());
        let mut work = std::pin::pin!(work);
        loop {
            self.announce_hold(backup, true);
            tokio::select! {
                biased;
                done = &mut work => {
                    self.announce_hold(backup, false);
                    return done;
                }
                () = self.tasks.sleep(RENEWAL) => {}
            }
        }
    }

    fn announce_hold(&self, backup: u64, is_held: bool) {
        self.note_hold(backup, is_held);
        let has_partitions = self.catalogue.replica.blocking_read(|state| {
            state.machine.space_list().iter().any(|space| space.role == Some(PartitionRole::Home))
        });
        if has_partitions && self.data.has_version(Feature::ContinuousBackups.since()) {
            self.broadcast(&Call::HoldMoves { backup, is_held });
        }
    }

    /// Answers [`Call::HoldMoves`].
    pub(in crate::node) fn note_hold(&self, backup: u64, is_held: bool) -> Answer {
        let (now_ms, mut holds) = (self.catalogue.clock.monotonic_ms(), self.backups.holds.0.lock());
        holds.retain(|other, until_ms| *other != backup && now_ms < *until_ms);
        if is_held {
            holds.insert(backup, now_ms.saturating_add(HOLD_MS));
        }
        Answer::Noted
    }

    /// Whether a backup is opening its snapshots.
    pub(in crate::node) fn are_moves_held(&self) -> bool {
        let now_ms = self.catalogue.clock.monotonic_ms();
        self.backups.holds.0.lock().values().any(|until_ms| now_ms < *until_ms)
    }
}
