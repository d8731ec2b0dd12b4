//! Lets commands that matter only to later commands go into the log with those.
//!
//! A worker without a filter waits in all partitions. So each job begins and ends a wait in every Raft group of the space. If each of these
//! had an entry of its own, all groups would always be writing, and every acknowledgement would wait for the entry before it.
//!
//! Nothing is deferred behind a batch with other commands: it may have added work for a new wait, or served one that has ended.

/// What a batcher knows of its deferrable commands.
#[derive(Debug, Default)]
pub(super) struct Deferral {
    /// This many of the waiting commands start no batch.
    deferred: usize,
    /// The work of the deferrable commands that have come since the last batch. It starts no batch beside another one.
    work: usize,
    /// Whether a command that is not deferrable has come since the last batch.
    has_urgent: bool,
    /// Whether the last batch had only deferrable commands.
    is_active: bool,
}

impl Deferral {
    pub(super) const fn deferred(&self) -> usize {
        self.deferred
    }

    pub(super) const fn work(&self) -> usize {
        self.work
    }

    pub(super) fn add(&mut self, is_deferrable: bool, work: usize) {
        self.work += if is_deferrable { work } else { 0 };
        self.has_urgent |= !is_deferrable;
        self.deferred += usize::from(is_deferrable && self.is_active);
    }

    /// The waiting commands have waited long enough, or some of them were removed.
    pub(super) const fn end(&mut self) {
        self.deferred = 0;
    }

    pub(super) fn start_batch(&mut self, is_tick: bool) {
        *self = Self { is_active: !self.has_urgent && !is_tick, ..Self::default() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_deferred_only_behind_a_batch_of_their_own_kind() {
        let mut deferral = Deferral::default();
        let deferred = [true, true, false, true, true].map(|is_deferrable| {
            deferral.add(is_deferrable, 1);
            let deferred = deferral.deferred();
            deferral.start_batch(false);
            deferred
        });
        assert_eq!(deferred, [0, 1, 0, 0, 1]);
    }
}
