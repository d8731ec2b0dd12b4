//! Finds the schedules that are due, in all spaces.

use crate::{Machine, SpaceNumber, queue::state::schedules::DueSchedule};

impl Machine {
    /// Some schedules that are due at this time, at most `most`. There may be thousands of spaces, so this looks only at the
    /// next ones from `first` on. Also returns the space to continue with.
    #[must_use]
    pub fn due_schedules(
        &self,
        now_ms: u64,
        first: SpaceNumber,
        most: usize,
    ) -> (Vec<DueSchedule>, Option<SpaceNumber>) {
        let default = (first == SpaceNumber::DEFAULT).then(|| (first, self.default_space()));
        let others = self.others.range(first..).map(|(number, other)| (*number, &other.space));
        let mut spaces = default.into_iter().chain(others);
        let some = spaces.by_ref().take(SPACES_AT_ONCE);
        let due = some.flat_map(|(number, space)| space.queues.due(number, now_ms)).take(most).collect();
        (due, spaces.next().map(|(number, _)| number))
    }
}

/// Spaces in which one step looks for due items.
const SPACES_AT_ONCE: usize = if cfg!(test) { 2 } else { 256 };
