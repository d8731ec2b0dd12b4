//! Notices that a leader cannot commit, and lets its followers replace it.
//!
//! Such a leader may still reach its followers, and each message that arrives keeps them from electing another one. It cannot
//! count on a transfer of the leadership either, which needs a follower with its whole log. So it sends nothing for as long as a
//! failover takes. If it still leads then, it tries again for as long, because the others may have been at fault.

use willow_model::bugs::{self, Bug};

use super::timing::Timing;

/// What a leader sees at one heartbeat.
#[derive(Clone, Copy, Debug)]
pub(super) struct Observation {
    /// The time since it sent the last message that a majority has answered, in ms.
    pub(super) unanswered_ms: u64,
    /// A number that grows whenever a follower stores entries. `None` if all entries are committed.
    pub(super) replicated: Option<u64>,
}

/// Exists while a node leads a group that is awake.
#[derive(Debug)]
pub(super) struct StallWatch {
    started_ms: u64,
    /// The last value of [`Observation::replicated`], and since when it has been the same.
    replicated: (Option<u64>, u64),
    stalled_since_ms: Option<u64>,
}

impl StallWatch {
    pub(super) fn new(now_ms: u64) -> Self {
        Self { started_ms: now_ms, replicated: (None, now_ms), stalled_since_ms: None }
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.stalled_since_ms.is_some()
    }

    /// Returns whether the leader must be silent now.
    pub(super) fn observe(&mut self, now_ms: u64, seen: Observation, timing: Timing) -> bool {
        if seen.replicated.is_none() || seen.replicated != self.replicated.0 {
            self.replicated = (seen.replicated, now_ms);
        }
        let unanswered_ms = seen.unanswered_ms.min(now_ms.saturating_sub(self.started_ms));
        let is_stuck = now_ms.saturating_sub(self.replicated.1) > timing.no_progress_ms();
        if unanswered_ms <= 2 * timing.failover_ms() && !is_stuck || bugs::is_on(Bug::StalledLeaderStays) {
            self.stalled_since_ms = None;
            return false;
        }
        let stalled_ms = now_ms.saturating_sub(*self.stalled_since_ms.get_or_insert(now_ms));
        (stalled_ms / timing.failover_ms()).is_multiple_of(2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For each half second, whether the leader is silent.
    fn silences(seen: impl Fn(u64) -> Observation) -> String {
        let (mut watch, timing) = (StallWatch::new(0), Timing::new(550, 0));
        (0..16).map(|step| if watch.observe(step * 500, seen(step * 500), timing) { '#' } else { '.' }).collect()
    }

    #[test]
    fn a_leader_that_cannot_commit_is_silent_half_of_the_time() {
        let answered = |replicated| Observation { unanswered_ms: 100, replicated };
        assert_eq!(silences(|_| answered(None)), "................");
        assert_eq!(silences(|now_ms| answered(Some(now_ms / 4_000))), "................", "slow, but it goes on");
        assert_eq!(silences(|_| answered(Some(7))), "...........##..#");
        let unanswered = |now_ms| Observation { unanswered_ms: 60_000 + now_ms, replicated: None };
        assert_eq!(silences(unanswered), "....##..##..#..#", "the time in which it slept does not count");
    }
}
