//! What holds a bucket back below its limit: its pace, and what it has learned from signals.
//!
//! ```text
//!  request ──► within the configured limit? ──► allowance > 0? ──► starts
//!                                                 ├─ adaptation: breaker closed, no pause, less than the current limit in use
//!                                                 └─ pace: the last starts have drained at the current rate
//! ```
//! Any request starts while there is some allowance, so that a heavy one never waits for ever under a lowered limit. The configured
//! limit is checked separately, and so is never exceeded. A throttle is a part of [`super::rows::BucketStarts`], and so shares its
//! timer, its transfers and its cleanup.

mod adaptation;
mod pace;

use serde::{Deserialize, Serialize};
use willow_model::Revision;

pub(in crate::limiter) use adaptation::{Adaptation, Load, Mark, scaled};
use pace::{Pace, Rate};

use crate::{
    time_shift::{Shift, TimeShift, shift_fields},
    types::limit::flow::FlowControl,
};

/// The settings of a limit that has flow control.
#[derive(Clone, Copy, Debug)]
pub(in crate::limiter) struct FlowTerms {
    pub(in crate::limiter) flow: FlowControl,
    /// The configured limit.
    pub(in crate::limiter) ceiling: u64,
    /// The window of a rate limit, in ms.
    pub(in crate::limiter) per_ms: Option<u64>,
    /// See [`super::rows::Rule::generation`].
    pub(in crate::limiter) generation: Revision,
}

/// See the module.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(in crate::limiter) struct Throttle {
    /// If its rule has another one, it is void.
    pub(in crate::limiter) generation: Revision,
    pace: Pace,
    adaptation: Option<Box<Adaptation>>,
}

shift_fields!(Throttle { generation, pace, adaptation });

impl Throttle {
    pub(in crate::limiter) fn new(generation: Revision) -> Self {
        Self { generation, ..Self::default() }
    }

    /// Its pace under the heir of its rule, which has another window. What it has learned is about the old one.
    pub(in crate::limiter) fn with_window(&self, [old, new]: [FlowTerms; 2], now_ms: u64) -> Option<Self> {
        let mut heir = Self::new(new.generation);
        heir.pace = self.pace.converted(self.rate(old, now_ms)?, heir.rate(new, now_ms)?);
        Some(heir)
    }

    /// Takes the pace of another predecessor, if that holds work back for longer.
    pub(in crate::limiter) fn keep_slower_pace(&mut self, other: &Self, terms: FlowTerms, now_ms: u64) {
        if self
            .rate(terms, now_ms)
            .is_some_and(|rate| other.pace.level_at(rate, now_ms) > self.pace.level_at(rate, now_ms))
        {
            self.pace = other.pace;
        }
    }

    /// What it has learned, unless that has expired.
    pub(in crate::limiter) fn adaptation(&self, now_ms: u64) -> Option<&Adaptation> {
        self.adaptation.as_deref().filter(|it| now_ms < it.expires_ms())
    }

    /// Whether it takes the memory of an adaptation.
    pub(in crate::limiter) const fn has_adaptation(&self) -> bool {
        self.adaptation.is_some()
    }

    pub(in crate::limiter) fn forget_adaptation(&mut self) {
        self.adaptation = None;
    }

    /// Changes the adaptation, which starts afresh if there is none.
    pub(in crate::limiter) fn adapt<T>(
        &mut self,
        terms: FlowTerms,
        now_ms: u64,
        change: impl FnOnce(&mut Adaptation) -> T,
    ) -> T {
        self.catch_up(terms, now_ms);
        change(self.adaptation.get_or_insert_with(|| Box::new(Adaptation::new(now_ms))))
    }

    /// Lets the pace drain at the rate that it has had until now.
    fn catch_up(&mut self, terms: FlowTerms, now_ms: u64) {
        self.rate(terms, now_ms).into_iter().for_each(|rate| self.pace.drain(rate, now_ms));
        self.adaptation.take_if(|it| now_ms >= it.expires_ms());
    }

    fn limit(&self, terms: FlowTerms, now_ms: u64) -> u64 {
        self.adaptation(now_ms).map_or(terms.ceiling, |it| it.limit(terms.ceiling))
    }

    fn rate(&self, terms: FlowTerms, now_ms: u64) -> Option<Rate> {
        let limit = self.limit(terms, now_ms);
        Some(Rate { limit, per_ms: terms.per_ms?, burst: terms.flow.burst.unwrap_or(1).min(limit) })
    }

    /// How much may start now, while so much is `running`.
    pub(in crate::limiter) fn allowance(&self, terms: FlowTerms, running: u64, now_ms: u64) -> u64 {
        let own = match self.rate(terms, now_ms) {
            Some(rate) => self.pace.allowance(rate, now_ms),
            None => Some(self.limit(terms, now_ms))
                .filter(|it| *it < terms.ceiling)
                .map_or(u64::MAX, |it| it.saturating_sub(running)),
        };
        self.adaptation(now_ms).and_then(|it| it.interruption(running, now_ms)).unwrap_or(own)
    }

    /// When time alone gives it an allowance again. `None` if it does not wait for a time.
    pub(in crate::limiter) fn opens_ms(&self, terms: FlowTerms, now_ms: u64) -> Option<u64> {
        let adaptation = self.adaptation(now_ms);
        let paced = self.rate(terms, now_ms).filter(|_| adaptation.is_none_or(Adaptation::is_closed));
        let opens_ms = paced.map(|rate| self.pace.opens_ms(rate)).max(adaptation.map(Adaptation::paused_until_ms));
        opens_ms.filter(|at_ms| *at_ms > now_ms)
    }

    /// Work starts. A hold or an item `will_report` how it has ended.
    pub(in crate::limiter) fn note_start(&mut self, terms: FlowTerms, amount: u64, will_report: bool, now_ms: u64) {
        self.charge(terms, amount, now_ms);
        self.adaptation.iter_mut().for_each(|it| it.note_start(will_report, now_ms));
    }

    /// So much runs in the bucket now.
    pub(in crate::limiter) fn note_running(&mut self, running: u64) {
        self.adaptation.iter_mut().for_each(|it| it.note_running(running));
    }

    /// Work waits in the bucket, in which so much is `running`.
    pub(in crate::limiter) fn note_backlog(&mut self, terms: FlowTerms, running: u64, now: Mark) {
        if self.allowance(terms, running, now.0) == 0 {
            self.rate(terms, now.0).into_iter().for_each(|rate| self.pace.note_backlog(rate, now.0));
            self.adaptation.iter_mut().for_each(|it| it.note_held_back(now));
        }
    }

    /// Later starts wait for this amount.
    pub(in crate::limiter) fn charge(&mut self, terms: FlowTerms, amount: u64, now_ms: u64) {
        self.catch_up(terms, now_ms);
        self.rate(terms, now_ms).into_iter().for_each(|rate| self.pace.charge(rate, amount));
    }

    pub(in crate::limiter) fn refund(&mut self, amount: u64, per_ms: u64) {
        self.pace.refund(amount, per_ms);
    }

    /// When its adaptation expires. A pace ends within the window of its starts.
    pub(in crate::limiter) fn expires_ms(&self, now_ms: u64) -> Option<u64> {
        self.adaptation(now_ms).map(Adaptation::expires_ms)
    }
}

impl Shift for Mark {
    /// The revisions of two groups cannot be compared, so work of the same millisecond then counts as older.
    fn shift(&mut self, by: TimeShift) {
        *self = Self(by.time(self.0), Revision(u64::MAX));
    }
}
