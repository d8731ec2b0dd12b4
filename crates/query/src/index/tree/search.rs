//! Searches the entries of one node.

use std::cmp::Ordering;

use super::{Entry, Probe};

/// Number of entries in a sorted slice that are less than the probe.
#[inline]
pub(crate) fn lower_bound<P: Probe>(entries: &[Entry], probe: &P) -> usize {
    Span::FULL.lower_bound(entries, probe)
}

/// The range of words in a node, as known from the nodes above.
#[derive(Debug, Clone, Copy)]
pub(super) struct Span {
    low: u64,
    high: u64,
}

impl Span {
    pub(super) const FULL: Self = Self { low: 0, high: u64::MAX };
    /// Entries to check one by one before switching to binary search.
    const STEPS: usize = 12;

    #[inline]
    pub(super) fn lower_bound<P: Probe>(self, entries: &[Entry], probe: &P) -> usize {
        self.partition(entries, probe, |entry| probe.compare(entry) == Ordering::Greater)
    }

    /// The child that contains the probe. `separators` are the smallest entries of all children except the first. The
    /// span becomes that of the child.
    #[inline]
    pub(super) fn child<P: Probe>(&mut self, separators: &[Entry], probe: &P) -> usize {
        let at = self.partition(separators, probe, |entry| probe.compare(entry) != Ordering::Less);
        if P::EVEN {
            self.low = at.checked_sub(1).map_or(self.low, |before| separators[before].word());
            self.high = separators.get(at).map_or(self.high, Entry::word);
        }
        at
    }

    /// The position of a word among `len` evenly distributed ones.
    #[inline]
    pub(super) fn guess(self, word: u64, len: usize) -> usize {
        let part = word.saturating_sub(self.low) as f64 / (self.high - self.low).max(1) as f64;
        ((part * len as f64) as usize).min(len.saturating_sub(1))
    }

    /// Number of entries at the start for which `before` is true.
    #[inline]
    fn partition<P: Probe>(self, entries: &[Entry], probe: &P, before: impl Fn(&Entry) -> bool) -> usize {
        if !P::EVEN || entries.len() < Self::STEPS {
            return entries.partition_point(before);
        }
        let guess = self.guess(probe.word(), entries.len());
        let (left, right) = entries.split_at(guess);
        if right.first().is_some_and(&before) {
            let steps = right.iter().take(Self::STEPS).take_while(|entry| before(entry)).count();
            let known = guess + steps;
            return if steps < Self::STEPS { known } else { known + entries[known..].partition_point(before) };
        }
        let steps = left.iter().rev().take(Self::STEPS).take_while(|entry| !before(entry)).count();
        let known = guess - steps;
        if steps < Self::STEPS { known } else { entries[..known].partition_point(before) }
    }
}
