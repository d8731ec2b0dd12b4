//! When a snapshot is due.

/// The log grows to so many times the last snapshot. A long log mostly consists of payloads. At a restart, so much of it takes about as
/// long as the snapshot.
const LOG_PER_SNAPSHOT: u64 = 4;

/// See [`crate::Config::snapshot_log_bytes`] and [`crate::Config::snapshot_commands`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct SnapshotPolicy {
    pub(crate) log_bytes: u64,
    pub(crate) commands: u64,
}

/// The snapshots of a group that are on disk.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Kept {
    pub(crate) newest_bytes: u64,
    pub(crate) older_bytes: u64,
    /// The machine's estimate of its size, at the newest snapshot.
    pub(crate) newest_estimate: u64,
}

impl SnapshotPolicy {
    /// A snapshot of this size costs about as much as the log between two snapshots.
    pub(crate) const fn large_bytes(self) -> u64 {
        self.log_bytes.div_ceil(2)
    }

    /// Whether so much log is worth another snapshot. Both thresholds grow with the size of the last one.
    pub(crate) fn is_due_after(self, log_bytes: u64, commands: u64, snapshot_bytes: u64) -> bool {
        let scale = (snapshot_bytes / self.large_bytes().max(1)).max(1);
        let enough_log = self.log_bytes.max(snapshot_bytes.saturating_mul(LOG_PER_SNAPSHOT));
        log_bytes >= enough_log || commands >= self.commands.saturating_mul(scale)
    }

    /// Whether smaller snapshots could free much disk space.
    pub(crate) fn is_large(self, kept: Kept) -> bool {
        kept.newest_bytes.max(kept.older_bytes) >= self.large_bytes()
    }

    /// Whether snapshots should be replaced because one names `named` bytes of payloads, and the whole state is much smaller by now.
    pub(crate) fn frees_many_payloads(self, named: u64, estimate: u64) -> bool {
        named >= self.large_bytes() && estimate <= named / 2
    }

    /// The same for a node that stores no new payloads. A smaller gain is enough, because no later snapshot would bring it.
    pub(crate) fn frees_idle_payloads(self, held: u64, estimate: u64) -> bool {
        held >= self.large_bytes().div_ceil(8) && estimate <= held / 2
    }

    /// The same for a disk that is nearly full. A snapshot only has to free more than it costs.
    pub(crate) fn frees_some_payloads(self, held: u64, estimate: u64, kept: Kept) -> bool {
        held.saturating_sub(estimate) > kept.newest_bytes.max(self.large_bytes() / 64)
    }

    /// Whether most data is gone. This holds until two new snapshots have replaced both, so that there always is one to fall back on.
    pub(crate) fn has_shrunk(self, kept: Kept, estimate: u64) -> bool {
        let expected =
            u128::from(kept.newest_bytes) * u128::from(estimate.max(1)) / u128::from(kept.newest_estimate.max(1));
        self.is_large(kept) && 4 * expected <= u128::from(kept.newest_bytes.max(kept.older_bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1_000_000;
    const POLICY: SnapshotPolicy = SnapshotPolicy { log_bytes: 128 * MB, commands: 1_000_000 };

    #[test]
    fn small_commands_do_not_rewrite_a_large_backlog() {
        assert!(POLICY.is_due_after(70 * MB, 1_000_000, 10 * MB));
        assert!(!POLICY.is_due_after(70 * MB, 1_000_000, 320 * MB));
        assert!(POLICY.is_due_after(MB, 5_000_000, 320 * MB), "the work of jobs counts, although it needs no log");
        assert!(!POLICY.is_due_after(1279 * MB, 10, 320 * MB));
        assert!(POLICY.is_due_after(1280 * MB, 10, 320 * MB));
    }

    #[test]
    fn only_a_large_state_that_has_lost_most_data_is_written_again() {
        let kept = |newest_bytes, older_bytes| Kept { newest_bytes, older_bytes, newest_estimate: 1000 };
        assert!(POLICY.has_shrunk(kept(800 * MB, 400 * MB), 250));
        assert!(!POLICY.has_shrunk(kept(800 * MB, 400 * MB), 251));
        assert!(POLICY.has_shrunk(kept(200 * MB, 800 * MB), 1000));
        assert!(!POLICY.has_shrunk(kept(200 * MB, 200 * MB), 1000));
        assert!(!POLICY.has_shrunk(kept(60 * MB, 60 * MB), 0));
        assert!(!POLICY.has_shrunk(Kept { newest_estimate: 0, ..kept(200 * MB, 200 * MB) }, 0), "nothing has changed");
    }
}
