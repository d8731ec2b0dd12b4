//! All deadlines of the machine, in one table with one enum.

use std::collections::BTreeSet;

use crate::{
    limits,
    table::{Slot, tag},
};

/// A kind of deadline, with its row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// A session's lease ends.
    Session(Slot<tag::Session>),
    /// A waiter for a lock has waited as long as it wanted.
    LockWait(Slot<tag::LockWaiter>),
    /// A hold's lease ends.
    Hold(Slot<tag::Hold>),
    /// A waiting increment has waited as long as it wanted.
    IncrementWait(Slot<tag::IncrementWaiter>),
    /// A delivered item's lease ends.
    ItemLease(Slot<tag::Item>),
    /// A delayed item becomes due.
    ItemDue(Slot<tag::Item>),
    /// An item expires.
    ItemExpiry(Slot<tag::Item>),
    /// A waiting consumer has waited as long as it wanted.
    ConsumerWait(Slot<tag::Consumer>),
    /// A caller that left has not come back in time.
    CallerAway(Slot<tag::Away>),
    /// Something has left the window of a rule.
    Starts(Slot<tag::BucketStarts>),
    /// A queue checks whether consumers still want the values of a key to take turns.
    FairKey(Slot<tag::FairKey>),
    /// A client has waited for the result of an item as long as it wanted.
    ResultWait(Slot<tag::ResultWait>),
    /// A timed pause of a queue ends.
    PauseEnd(Slot<tag::Queue>),
    /// Finished items of a queue may have expired.
    FinishedItems(Slot<tag::Queue>),
    /// An item group may have expired.
    ItemGroup(Slot<tag::ItemGroup>),
    /// Records of a queue may have to be sealed, or may have expired.
    Records(Slot<tag::Queue>),
    /// The lease of a worker ends.
    Worker(Slot<tag::Worker>),
    /// What apps declare is compared with what exists.
    Apps,
    /// The reservations of channels are checked for workers.
    Claims,
    /// The owners of shares have not come for the capacity that borrowers have given back.
    Reclaimed(Slot<tag::LimitLine>),
    /// What a waiter has reserved under its other limits times out.
    Keeping(Slot<tag::IncrementWaiter>),
}

impl Timer {
    /// What it costs to handle the deadline, besides the rows that it reads.
    pub(crate) const fn cost(self) -> usize {
        if let Self::Starts(_) = self { limits::STARTS_COST } else { limits::DEADLINE_COST }
    }
}

/// All deadlines, in order. Each row stores its own deadline, so this table is rebuilt after a restore.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    due: BTreeSet<(u64, Timer)>,
}

impl Timers {
    /// Adds a deadline, ms since the Unix epoch.
    pub(crate) fn set(&mut self, at_ms: u64, timer: Timer) {
        self.due.insert((at_ms, timer));
    }

    /// Removes a deadline. `at_ms` must be the time that was set.
    pub(crate) fn clear(&mut self, at_ms: u64, timer: Timer) {
        let was_set = self.due.remove(&(at_ms, timer));
        debug_assert!(was_set, "cleared a timer that was not set: {timer:?} at {at_ms}");
    }

    /// Moves a deadline, which may have fired. `None` is no deadline.
    pub(crate) fn reset(&mut self, timer: Timer, from_ms: Option<u64>, to_ms: Option<u64>) {
        if let Some(from_ms) = from_ms {
            self.due.remove(&(from_ms, timer));
        }
        self.due.extend(to_ms.map(|to_ms| (to_ms, timer)));
    }

    /// Whether this deadline is set. While a deadline is being handled, it is not set.
    #[must_use]
    pub(crate) fn is_set(&self, at_ms: u64, timer: Timer) -> bool {
        self.due.contains(&(at_ms, timer))
    }

    /// The earliest deadline.
    #[must_use]
    pub(crate) fn next_ms(&self) -> Option<u64> {
        self.due.first().map(|(at_ms, _)| *at_ms)
    }

    /// Removes and returns the earliest deadline at or before `now_ms`.
    pub(crate) fn pop_due(&mut self, now_ms: u64) -> Option<(u64, Timer)> {
        if self.next_ms()? > now_ms {
            return None;
        }
        self.due.pop_first()
    }

    /// The same, but only if that is the due time of an item.
    pub(crate) fn pop_item_due(&mut self, now_ms: u64) -> Option<Timer> {
        self.due.first().filter(|(_, timer)| matches!(timer, Timer::ItemDue(_)))?;
        self.pop_due(now_ms).map(|(_, timer)| timer)
    }
}
