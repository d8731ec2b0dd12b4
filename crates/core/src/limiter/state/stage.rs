//! The life of a rule or an override. Counters are counted in steps, so that no other call has to wait for all of them.
//! What a stage means to others changes in one entry.
//!
//! ```text
//!  rule      Counting ───────────────────► Active ────────────────► Removing ──► gone
//!  override  Counting ──► TakingOver ──► Active ──► HandingBack ──► Removing ──► gone
//!            not in force │ in force                               │ not in force
//! ```
//! In every stage but `Active`, a *scan* goes through the counters that match. An override replaces the limit of its
//! rule. While it is `TakingOver`, its counters leave the rule's own buckets. While it is `HandingBack`, they come back
//! there before the rule governs them again. So a bucket may count too much for a moment, but never too little.
//!
//! **Invariant.** The row of a counter, the stages, and how far the scans are tell in which buckets the counter is
//! counted ([`Stage::counts`], [`Stage::replaces`]). So a replica that is restored in between has the same buckets. A
//! counter that changes is counted as if all scans had passed it.

use willow_model::Revision;

use super::rows::{CounterScan, Stage};
use crate::{Context, limiter::state::rows::Counter, table::Slot, types::limit::State};

/// What a scan knows of a counter.
#[derive(Clone, Copy, Debug)]
pub(in crate::limiter) struct CounterVersion {
    pub(in crate::limiter) slot: Slot<Counter>,
    pub(in crate::limiter) revision: Revision,
}

impl CounterVersion {
    /// A counter that is about to be stored.
    pub(in crate::limiter) const NEW: Self = Self { slot: Slot::MIN, revision: Revision(u64::MAX) };
}

impl CounterScan {
    /// A scan that is complete.
    pub(in crate::limiter) const DONE: Self = Self { next: Slot::MAX, since: Revision(0) };

    /// A scan that starts now.
    pub(in crate::limiter) fn start(cx: &Context) -> Self {
        Self { next: Slot::MIN, since: Revision(cx.revision().0 + 1) }
    }

    fn has_passed(self, counter: CounterVersion) -> bool {
        counter.slot < self.next || counter.revision >= self.since
    }
}

impl Stage {
    /// Whether the counter is counted in the buckets of this limit.
    pub(in crate::limiter) fn counts(self, counter: CounterVersion) -> bool {
        match self {
            Self::Counting(scan) => scan.has_passed(counter),
            Self::TakingOver(_) | Self::Active | Self::HandingBack { .. } => true,
            Self::Removing { counted, scan } => counted.has_passed(counter) && !scan.has_passed(counter),
        }
    }

    /// Whether an override in this stage keeps the counter out of the rule's own buckets.
    pub(in crate::limiter) fn replaces(self, counter: CounterVersion) -> bool {
        match self {
            Self::Counting(_) | Self::Removing { .. } => false,
            Self::TakingOver(scan) => scan.has_passed(counter),
            Self::Active => true,
            Self::HandingBack { taken_over, scan } => taken_over.has_passed(counter) && !scan.has_passed(counter),
        }
    }

    /// Whether it limits anything.
    pub(in crate::limiter) fn is_in_force(self) -> bool {
        !matches!(self, Self::Counting(_) | Self::Removing { .. })
    }

    /// The scan that is under way.
    pub(in crate::limiter) fn scan(&mut self) -> Option<&mut CounterScan> {
        match self {
            Self::Counting(scan) | Self::TakingOver(scan) => Some(scan),
            Self::HandingBack { scan, .. } | Self::Removing { scan, .. } => Some(scan),
            Self::Active => None,
        }
    }

    /// The stage as readers see it.
    pub(in crate::limiter) fn state(self) -> State {
        match self {
            Self::Counting(_) => State::Counting,
            Self::TakingOver(_) | Self::Active => State::Active,
            Self::HandingBack { .. } | Self::Removing { .. } => State::Deleting,
        }
    }
}
