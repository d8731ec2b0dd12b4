//! The marks that make nodes remove deleted data from their disks. They belong to the catalogue, because nodes that have left a group
//! have to see them, too.
//!
//! Scrubs are numbered, and each includes all earlier ones. So a node only remembers the last one that it has finished.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{SpaceNumber, table::Row};

/// A scrub that is not urgent is due after at most this time, in ms. All scrubs that are requested meanwhile share the work.
pub const SCRUB_DELAY_MS: u64 = 10 * 60_000;

/// The scrubs that were requested. There is one row at most.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scrubs {
    last: u64,
    /// When the last scrub is due, in ms since the Unix epoch.
    last_due_ms: u64,
    /// The scrubs up to this one are due already.
    due: u64,
    /// The last scrub that was requested for each space. Every scrub covers groups 0 and 1.
    spaces: BTreeMap<SpaceNumber, u64>,
}

impl Row for Scrubs {
    type Key = ();
    fn key(&self) {}
}

impl Scrubs {
    /// The number of the last scrub. 0 if none was requested.
    #[must_use]
    pub const fn last(&self) -> u64 {
        self.last
    }

    /// The number of the last scrub that is due.
    #[must_use]
    pub const fn due(&self, now_ms: u64) -> u64 {
        if now_ms >= self.last_due_ms { self.last } else { self.due }
    }

    /// The time until the last scrub is due, in ms. `None` if it is due.
    #[must_use]
    pub fn due_in_ms(&self, now_ms: u64) -> Option<u64> {
        (self.due(now_ms) < self.last).then(|| self.last_due_ms - now_ms)
    }

    /// The last scrub that was requested for a space. 0 if there is none.
    #[must_use]
    pub fn of_space(&self, space: SpaceNumber) -> u64 {
        self.spaces.get(&space).copied().unwrap_or(0)
    }

    pub(crate) fn request(&mut self, spaces: impl IntoIterator<Item = SpaceNumber>, is_urgent: bool, now_ms: u64) {
        self.due = self.due(now_ms);
        if self.due == self.last {
            self.last_due_ms = now_ms.saturating_add(SCRUB_DELAY_MS);
        }
        self.last += 1;
        if is_urgent {
            self.due = self.last;
        }
        self.spaces.extend(spaces.into_iter().map(|space| (space, self.last)));
    }

    /// The space is gone. Its data was in group 1, or in a group that is removed.
    pub(crate) fn request_for_deleted(&mut self, space: SpaceNumber, now_ms: u64) {
        self.spaces.remove(&space);
        self.request([], false, now_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_request_shares_the_deadline_and_never_postpones_one() {
        let mut scrubs = Scrubs::default();
        scrubs.request([SpaceNumber(3)], false, 1000);
        scrubs.request([SpaceNumber(4)], false, 9000);
        let deadline = 1000 + SCRUB_DELAY_MS;
        assert_eq!((scrubs.due(deadline - 1), scrubs.due_in_ms(deadline - 1)), (0, Some(1)));
        assert_eq!((scrubs.due(deadline), scrubs.due_in_ms(deadline)), (2, None));

        scrubs.request_for_deleted(SpaceNumber(3), deadline);
        assert_eq!((scrubs.due(deadline), scrubs.due_in_ms(deadline)), (2, Some(SCRUB_DELAY_MS)));
        assert_eq!([3, 4].map(|space| scrubs.of_space(SpaceNumber(space))), [0, 2]);

        scrubs.request([], true, deadline + 5);
        assert_eq!((scrubs.due(0), scrubs.due_in_ms(0)), (4, None), "an urgent one does not depend on a clock");
        scrubs.request([], false, deadline + 6);
        assert_eq!((scrubs.due(deadline + 6), scrubs.due_in_ms(deadline + 6)), (4, Some(SCRUB_DELAY_MS)));
    }
}
