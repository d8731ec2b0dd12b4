//! Lets an idle member sleep: it sends no heartbeats and starts no elections, until something happens.
//!
//! With many groups, their heartbeats cost more than their work. No promise of Raft depends on them. They only decide when a
//! leader counts as failed. While a group sleeps,
//! [`crate::node`] finds this out for all groups of the same leader at once.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The state of one member.
#[derive(Debug, Default)]
pub(super) struct Sleep {
    /// Counts everything that wakes the member.
    activity: AtomicU64,
    is_asleep: AtomicBool,
}

impl Sleep {
    pub(super) fn activity(&self) -> u64 {
        self.activity.load(Ordering::SeqCst)
    }

    pub(super) fn is_asleep(&self) -> bool {
        self.is_asleep.load(Ordering::SeqCst)
    }

    /// Something happens. Returns whether the member was asleep.
    pub(super) fn wake(&self) -> bool {
        // This needs sequential consistency. So either this sees that the member has fallen asleep, or `fall_asleep` sees
        // that something has happened.
        self.activity.fetch_add(1, Ordering::SeqCst);
        self.is_asleep() && self.is_asleep.swap(false, Ordering::SeqCst)
    }

    /// Falls asleep, unless something has happened since `activity`. Returns whether it did.
    pub(super) fn fall_asleep(&self, activity: u64) -> bool {
        self.is_asleep.store(true, Ordering::SeqCst);
        let stays_asleep = self.activity() == activity;
        if !stays_asleep {
            self.is_asleep.store(false, Ordering::SeqCst);
        }
        stays_asleep
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_that_happens_is_slept_through() {
        let sleep = Sleep::default();
        let before = sleep.activity();
        assert!(!sleep.wake());
        assert!(!sleep.fall_asleep(before), "something has happened meanwhile");
        assert!(!sleep.is_asleep());
        assert!(sleep.fall_asleep(sleep.activity()));
        assert!(sleep.is_asleep());
        assert!(sleep.wake());
        assert!(!sleep.is_asleep());
    }
}
