//! Which of the waiting callers are still there.
//!
//! ```text
//!  waits ──► here ── its caller has gone, ──► away, still queued ─ CALLER_RETURNS_MS ──► away ── CALLER_AWAY_MS ──► ended
//!             ▲      or a new leader starts           │                                   │
//!             └───────────────────── the same request again ◄─────────────────────────────┘
//! ```
//! Nothing is granted to a caller that is not there. But most callers come back within a moment: a proxy has ended their connection,
//! or a server was restarted. Until then, they keep their positions in the wait queues for locks and limits, and any request
//! behind them has to wait. After that, the wait leaves its wait queues. It keeps its row, its age and its deadline, and so its
//! old position if its caller still comes.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::timer::{Timer, Timers};
use crate::{
    WaiterId, limits,
    table::{Row, Table, tag::tagged},
};

/// Stands for the end of a wait that a new leader has set aside. The time of the machine may have stood still for long, so the first
/// entry with a time says when the wait really ends.
pub(crate) const NOT_DATED_MS: u64 = 0;

/// A wait whose caller is away.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Away {
    pub(crate) waiter: WaiterId,
    /// When this state ends, or [`NOT_DATED_MS`].
    pub(crate) until_ms: u64,
    /// Whether it still stands in its wait queues.
    #[serde(rename = "+4 is_in_line")]
    pub(crate) is_in_line: bool,
}

tagged!(Away: Away);

impl Row for Away {
    type Key = WaiterId;
    fn key(&self) -> WaiterId {
        self.waiter
    }
}

/// All waits, and whether their callers are there.
#[derive(Debug, Default)]
pub(crate) struct Callers {
    pub(crate) away: Table<Away>,
    /// Derived, as are all fields below: the waits whose callers are there, by age.
    here: BTreeSet<WaiterId>,
    /// The waits whose callers are away. Those that end first come first.
    by_end: BTreeSet<(u64, WaiterId)>,
    /// A new leader has started, but not all earlier waits are set aside yet. Replicated.
    pub(crate) is_changing: bool,
}

impl Callers {
    /// Whether the caller is there, and can be granted something.
    #[must_use]
    pub(crate) fn is_here(&self, waiter: WaiterId) -> bool {
        !self.is_changing && !self.is_away(waiter)
    }

    /// Whether the caller is away, as far as is known.
    #[must_use]
    pub(crate) fn is_away(&self, waiter: WaiterId) -> bool {
        !self.away.is_empty() && self.away.slot(&waiter).is_some()
    }

    /// Whether the wait stands in the wait queues for locks and limits.
    #[must_use]
    pub(crate) fn is_in_line(&self, waiter: WaiterId) -> bool {
        self.away.is_empty() || self.away.by_key(&waiter).is_none_or(|away| away.is_in_line)
    }

    /// Number of open waits.
    #[must_use]
    pub(crate) fn len(&self) -> usize {
        self.here.len() + self.away.len()
    }

    /// Adds a wait that starts or is restored.
    pub(crate) fn add(&mut self, waiter: WaiterId) {
        if !self.is_away(waiter) {
            self.here.insert(waiter);
        }
    }

    /// Removes a wait that has ended.
    pub(crate) fn remove(&mut self, waiter: WaiterId, timers: &mut Timers) {
        self.comes_back(waiter, timers);
        let was_open = self.here.remove(&waiter);
        debug_assert!(was_open, "a wait ended twice");
    }

    /// The waits whose callers are there, by age.
    pub(crate) fn here(&self) -> impl Iterator<Item = WaiterId> {
        self.here.iter().copied()
    }

    /// The oldest wait whose caller is there.
    pub(crate) fn first_here(&self) -> Option<WaiterId> {
        self.here.first().copied()
    }

    /// The wait whose caller has been away longest.
    pub(crate) fn longest_away(&self) -> Option<WaiterId> {
        self.by_end.first().map(|(_, waiter)| *waiter)
    }

    /// A wait whose time to come back started under an earlier leader.
    pub(crate) fn dated(&self) -> Option<WaiterId> {
        self.by_end.last().filter(|(until_ms, _)| *until_ms != NOT_DATED_MS).map(|(_, waiter)| *waiter)
    }

    /// Notes that a caller has left. Returns false if it had left before, or if there is no such wait.
    pub(crate) fn leaves(&mut self, waiter: WaiterId, until_ms: u64, is_in_line: bool, timers: &mut Timers) -> bool {
        if !self.here.remove(&waiter) {
            return false;
        }
        let slot = self.away.insert(Away { waiter, until_ms, is_in_line });
        self.by_end.insert((until_ms, waiter));
        timers.set(until_ms, Timer::CallerAway(slot.tag()));
        true
    }

    /// Notes that a caller is back. Returns false if it had not left.
    pub(crate) fn comes_back(&mut self, waiter: WaiterId, timers: &mut Timers) -> bool {
        let Some(slot) = self.away.slot(&waiter) else { return false };
        let Some(Away { until_ms, .. }) = self.away.remove(slot) else { return false };
        self.by_end.remove(&(until_ms, waiter));
        if timers.is_set(until_ms, Timer::CallerAway(slot.tag())) {
            timers.clear(until_ms, Timer::CallerAway(slot.tag()));
        }
        self.here.insert(waiter);
        true
    }

    /// Changes when the state of an absent caller ends, and whether its wait still stands in its wait queues.
    pub(crate) fn stays_away(&mut self, waiter: WaiterId, until_ms: u64, is_in_line: bool, timers: &mut Timers) {
        let Some(slot) = self.away.slot(&waiter) else { return };
        let Some(away) = self.away.get_mut(slot) else { return };
        let before_ms = std::mem::replace(&mut away.until_ms, until_ms);
        away.is_in_line = is_in_line;
        self.by_end.remove(&(before_ms, waiter));
        self.by_end.insert((until_ms, waiter));
        // While this very time is being handled, it is not set.
        if timers.is_set(before_ms, Timer::CallerAway(slot.tag())) {
            timers.clear(before_ms, Timer::CallerAway(slot.tag()));
        }
        timers.set(until_ms, Timer::CallerAway(slot.tag()));
    }

    /// Whether no further wait is possible.
    pub(crate) fn is_full(&self) -> bool {
        self.len() >= limits::WAITERS
    }

    /// Forgets the callers that are away, except those of these waits. Must be called before [`Callers::rebuild`].
    pub(crate) fn keep_away(&mut self, is_kept: impl Fn(WaiterId) -> bool) {
        self.away.retain(|away| is_kept(away.waiter));
    }

    /// Rebuilds the derived data of the callers that are away.
    pub(crate) fn rebuild(&mut self, timers: &mut Timers) {
        for (slot, away) in self.away.iter() {
            self.by_end.insert((away.until_ms, away.waiter));
            timers.set(away.until_ms, Timer::CallerAway(slot.tag()));
        }
    }
}
