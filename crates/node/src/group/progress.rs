//! Watches whether a leader makes progress, and with which members. It only looks: it writes nothing, and wakes no group.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Group;
use crate::NodeId;

/// After this many checks without progress, a leader is stalled, or a member is behind. A node checks four times per second.
/// Checks are counted instead of time, so that a pause of this process does not look like a fault of the others.
const PATIENCE: u32 = 20;
/// A leader that has not heard from a majority for this time is waiting for it.
const QUORUM_SILENCE: Duration = Duration::from_secs(1);

/// What this node has seen since it leads the group.
#[derive(Debug, Default)]
pub(crate) struct ProgressWatch {
    commits: Watched,
    members: BTreeMap<NodeId, Watched>,
}

/// A position in the log.
#[derive(Clone, Copy, Debug, Default)]
struct Watched {
    index: u64,
    /// The consecutive checks in which it should have advanced, but has not.
    idle_checks: u32,
}

impl Watched {
    fn next(self, index: u64, is_awaited: bool) -> Self {
        let is_idle = is_awaited && index <= self.index;
        Self { index, idle_checks: if is_idle { self.idle_checks.saturating_add(1) } else { 0 } }
    }

    fn is_stuck(self) -> bool {
        self.idle_checks >= PATIENCE
    }
}

impl ProgressWatch {
    /// Whether this leader has committed nothing for some seconds, although entries wait or the majority is silent.
    pub(crate) fn is_stalled(&self) -> bool {
        self.commits.is_stuck()
    }

    /// The members that have acknowledged nothing for some seconds, although they lack entries or are silent.
    pub(crate) fn stuck_members(&self) -> Vec<NodeId> {
        self.members.iter().filter(|(_, watched)| watched.is_stuck()).map(|(node, _)| *node).collect()
    }
}

impl Group {
    /// One check.
    pub(crate) fn check_progress(&self) {
        // A group falls asleep only when all members have all entries.
        if !self.leader.is_this_node() || self.consensus.is_asleep() {
            *self.progress_watch.lock() = ProgressWatch::default();
            return;
        }
        let (progress, silent) = (self.consensus.progress(), self.consensus.silent_members());
        let mut others = self.consensus.membership().voters;
        others.remove(&self.peers.me());
        let lacks_quorum =
            !others.is_empty() && self.consensus.since_quorum_contact().is_none_or(|since| since > QUORUM_SILENCE);
        let matched: Vec<(NodeId, u64)> =
            others.into_iter().map(|node| (node, self.consensus.matched_index(node).unwrap_or(0))).collect();
        let mut watch = self.progress_watch.lock();
        let has_uncommitted = progress.committed_index < progress.last_index;
        watch.commits = watch.commits.next(progress.committed_index, has_uncommitted || lacks_quorum);
        let members = matched.into_iter().map(|(node, index)| {
            let before = watch.members.get(&node).copied().unwrap_or_default();
            (node, before.next(index, index < progress.last_index || silent.contains(&node)))
        });
        watch.members = members.collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_stuck_only_if_it_is_awaited_and_stands_still() {
        let after = |index: fn(u64) -> u64, is_awaited| {
            (0..=u64::from(PATIENCE)).fold(Watched::default(), |watched, check| watched.next(index(check), is_awaited))
        };
        assert!(!after(|_| 7, false).is_stuck(), "idle");
        assert!(!after(|check| check / 10, true).is_stuck(), "slow");
        assert!(after(|_| 7, true).is_stuck());
        assert!(!after(|_| 7, true).next(8, true).is_stuck());
    }
}
