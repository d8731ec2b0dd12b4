//! Watches the disk of this node. If it is full, broken or slow, others lead, if they can.
//!
//! ```text
//!  every 100 ms: what does the log have capacity for, and is the disk working on the same write for long?
//!        │ not good
//!        ├──► all other nodes hear it
//!        ├──► this node does not stand for election, unless most disks are as bad
//!        └──► groups that this node leads get another leader: the best of the voters whose disks are better
//! ```
//! A node that follows with such a disk sends reads to the leader: see [`Group::lags`].

use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use willow_model::bugs::{self, Bug};
use willow_storage::log::Capacity;

use super::Inner;
use crate::NodeId;
use crate::disk::group_log::SMALL_ENTRY;
use crate::group::Group;
use crate::group::leader::Leader;
use crate::net::wire::Call;
use crate::runtime::tasks::timeout;
use crate::status::disks::DiskState;

/// How often a node looks at its disk, in ms.
pub(super) const DISK_CHECK_MS: u64 = 100;
/// While there is no disk space for a further segment, the node checks this often, in ms.
const QUICK_CHECK_MS: u64 = 10;
/// The number of these looks, one after the other.
const QUICK_CHECKS: u64 = 100;
/// A disk that works on the same write for this time is slow, in ms.
const SLOW_MS: u64 = 1_000;
/// A disk that was slow counts as fast again after this time without a slow write, in ms.
const FAST_AGAIN_MS: u64 = 10_000;
/// How often a node reports again that its disk is not good, in ms.
const REPEAT_MS: u64 = 1_000;
/// How long others believe it without a repetition, in ms.
const VALID_MS: u64 = 5_000;
/// The next leader may lack so many entries. It gets them before it leads, and meanwhile, the group has no leader.
const CLOSE: u64 = 1_000;
/// How long another node may take to become the leader.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(1);

/// What a node has seen of its disk.
#[derive(Debug)]
pub(super) struct DiskWatch(Mutex<Watched>);

#[derive(Clone, Copy, Debug)]
struct Watched {
    /// The batch that waits for the disk, and since when.
    unfinished: Option<(u64, u64)>,
    /// Until when the disk counts as slow.
    slow_until_ms: u64,
    /// What the other nodes know, and since when.
    told: (DiskState, u64),
    /// The groups have adapted to a disk that was not good.
    is_adapted: bool,
}

impl Default for DiskWatch {
    fn default() -> Self {
        Self(Mutex::new(Watched { unfinished: None, slow_until_ms: 0, told: (DiskState::GOOD, 0), is_adapted: false }))
    }
}

impl Watched {
    /// Notes the batch that waits for the disk now. Returns whether it waits for long.
    fn is_hanging(&mut self, batch: Option<u64>, now_ms: u64) -> bool {
        self.unfinished = batch.map(|batch| match self.unfinished {
            Some((same, since_ms)) if same == batch => (same, since_ms),
            _ => (batch, now_ms),
        });
        let is_hanging = self.unfinished.is_some_and(|(_, since_ms)| now_ms.saturating_sub(since_ms) >= SLOW_MS);
        if is_hanging {
            self.slow_until_ms = now_ms.saturating_add(FAST_AGAIN_MS);
        }
        is_hanging
    }
}

impl Inner {
    /// See the module.
    pub(super) async fn watch_disk(&self) {
        for look in 0..QUICK_CHECKS {
            let (state, is_hanging) = self.check_disk();
            if look.is_multiple_of(DISK_CHECK_MS / QUICK_CHECK_MS) {
                self.adapt_groups(state, is_hanging).await;
            }
            if state.capacity == Capacity::Enough || self.data.is_stopping() {
                return;
            }
            // A busy leader fills the last segments of all others in a moment. It must hear in time how much disk space they have left.
            self.tasks.sleep(Duration::from_millis(QUICK_CHECK_MS)).await;
        }
    }

    /// Notes how well this node can write, and tells the others. Also returns whether a write hangs.
    fn check_disk(&self) -> (DiskState, bool) {
        let now_ms = self.catalogue.clock.monotonic_ms();
        let ((capacity, _), batch) = (self.log.capacity(SMALL_ENTRY), self.log.unfinished_batch());
        let (state, is_hanging) = {
            let mut watched = self.disk_watch.0.lock();
            let is_hanging = watched.is_hanging(batch, now_ms);
            (DiskState { capacity, is_fast: now_ms >= watched.slow_until_ms }, is_hanging)
        };
        self.peers.disks.set(self.id, state, u64::MAX);
        self.report_disk(state, now_ms);
        (state, is_hanging)
    }

    /// Lets each group follow what the disks can do. There can be thousands.
    async fn adapt_groups(&self, state: DiskState, is_hanging: bool) {
        let (now_ms, groups) = (self.catalogue.clock.monotonic_ms(), self.groups());
        let is_good = self.peers.disks.are_good(now_ms) && !groups.iter().any(|group| group.log.is_limited());
        let was_adapted = std::mem::replace(&mut self.disk_watch.0.lock().is_adapted, !is_good);
        if is_good && !was_adapted {
            return;
        }
        let leaving = groups.into_iter().map(|group| async move {
            if let Some(own) = group.follow_disks(state, is_hanging) {
                self.leave_to_better_disk(&group, own).await;
            }
        });
        join_all(leaving).await;
    }

    /// Tells the other nodes how well this one can write, if they do not know it.
    fn report_disk(&self, state: DiskState, now_ms: u64) {
        {
            let mut watched = self.disk_watch.0.lock();
            let (told, at_ms) = watched.told;
            if state == told && (state == DiskState::GOOD || now_ms.saturating_sub(at_ms) < REPEAT_MS) {
                return;
            }
            watched.told = (state, now_ms);
        }
        self.broadcast(&Call::Disk { capacity: state.capacity as u8, is_fast: state.is_fast });
    }

    /// Another node has told how well it can write.
    pub(super) fn note_disk(&self, node: NodeId, capacity: u8, is_fast: bool) {
        let capacities = [Capacity::Nothing, Capacity::Freeing, Capacity::Upkeep, Capacity::LastSegment];
        let capacity = capacities.into_iter().find(|known| *known as u8 == capacity).unwrap_or(Capacity::Enough);
        let until_ms = self.catalogue.clock.monotonic_ms().saturating_add(VALID_MS);
        self.peers.disks.set(node, DiskState { capacity, is_fast }, until_ms);
    }

    /// Hands over the leadership to the voter that can write best, if it can write better than this node.
    async fn leave_to_better_disk(&self, group: &Group, own: DiskState) {
        let now_ms = self.catalogue.clock.monotonic_ms();
        let (voters, silent) = (group.consensus.membership().voters, group.consensus.silent_members());
        let disk = |node: &NodeId| self.peers.disks.of(*node, now_ms);
        let last_index = group.consensus.progress().last_index;
        let is_close = |node: &NodeId| {
            let matched = group.consensus.matched_index(*node);
            matched.is_some_and(|matched| last_index.saturating_sub(matched) <= CLOSE)
        };
        // If only the log of this group is stuck, this node as a whole looks better than `own`.
        let others = voters.into_iter().filter(|node| *node != self.id || bugs::is_on(Bug::LeaderFollowsItself));
        let better = others.filter(|node| !silent.contains(node) && disk(node) > own && is_close(node));
        let Some(to) = better.max_by_key(|node| (disk(node), group.consensus.matched_index(*node))) else { return };
        tracing::warn!(group = %group.id, %to, "handing over the leadership, because this node cannot write well");
        if group.consensus.transfer(to).await.is_ok() {
            let moved = timeout(self.tasks.as_ref(), HANDOVER_TIMEOUT, group.leader.changed_from(Leader::ThisNode));
            let _moved = moved.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_slow_if_it_works_on_the_same_batch_for_long() {
        let mut watched = *DiskWatch::default().0.lock();
        for (now_ms, batch) in [(0, 7), (900, 7), (950, 8), (1_900, 8)] {
            assert!(!watched.is_hanging(Some(batch), now_ms), "{now_ms}");
        }
        assert_eq!(watched.slow_until_ms, 0);
        assert!(watched.is_hanging(Some(8), 1_950));
        assert!(!watched.is_hanging(None, 2_000));
        assert_eq!(watched.slow_until_ms, 11_950);
    }
}
