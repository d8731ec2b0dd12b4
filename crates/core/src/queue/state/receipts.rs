//! Which positions of a source were added. The last position alone cannot tell: it also passes those that were never sent.
//!
//! ```text
//!  positions:  1  2 │ 3  4  5  6  7 │ 8
//!  receipts:        │ a     b  c    │         4 and 7 were not added, and never will be
//!      forgotten ◄──┘               └──► open
//!            complete_from         last position
//! ```

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use crate::{limits, types::queue_outcome::SourceStatus};

/// The latest items that a queue has added from one source.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::queue) struct Receipts {
    /// Every item that was added at this position or later has a receipt.
    complete_from: u64,
    /// In ascending order of position.
    added: VecDeque<Receipt>,
    /// Whether the producer has used ids. It may then have skipped positions, so the last position proves nothing.
    pub(in crate::queue) is_exact: bool,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Receipt {
    position: u64,
    id: Option<u64>,
}

impl Receipts {
    /// The receipts of a source that has none yet. It has a last position if it was used before version 8 of the log.
    pub(in crate::queue) fn new(last: Option<u64>) -> Self {
        let added = last.map(|position| Receipt { position, id: None }).into_iter().collect();
        Self { complete_from: last.unwrap_or(0), added, is_exact: false }
    }

    /// Records an item. Its position is higher than all earlier ones.
    pub(in crate::queue) fn record(&mut self, position: u64, id: Option<u64>) {
        self.keep(limits::RECEIPTS_PER_SOURCE - 1);
        self.added.push_back(Receipt { position, id });
    }

    /// Ids are compared only if the item had one both times.
    pub(in crate::queue) fn status(&self, position: u64, id: Option<u64>) -> SourceStatus {
        let found = self.added.binary_search_by_key(&position, |receipt| receipt.position);
        match found.map(|at| self.added[at].id.zip(id)) {
            Ok(Some((recorded, asked))) if recorded != asked => SourceStatus::NotAdded,
            Ok(_) => SourceStatus::Added,
            Err(_) if position < self.complete_from => SourceStatus::Forgotten,
            Err(_) => SourceStatus::NotAdded,
        }
    }

    /// Evicts all but the latest `count` receipts.
    fn keep(&mut self, count: usize) {
        let excess = self.added.len().saturating_sub(count);
        if let Some(evicted) = self.added.drain(..excess).next_back() {
            self.complete_from = evicted.position + 1;
        }
    }
}

/// Keeps the receipts of a queue within their bound. The source that has the most loses its older half.
pub(in crate::queue) fn evict(sources: &mut BTreeMap<Box<str>, Receipts>) {
    while sources.values().map(|receipts| receipts.added.len()).sum::<usize>() > limits::RECEIPTS_PER_QUEUE
        && let Some(largest) = sources.values_mut().max_by_key(|receipts| receipts.added.len())
    {
        largest.keep(largest.added.len() / 2);
        largest.added.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use super::{SourceStatus::*, *};

    fn filled(count: usize) -> Receipts {
        let mut receipts = Receipts::new(None);
        (1..=count as u64).for_each(|number| receipts.record(number * 2, Some(number)));
        receipts
    }

    #[test]
    fn an_evicted_receipt_is_forgotten() {
        let receipts = filled(limits::RECEIPTS_PER_SOURCE + 1);
        assert_eq!(
            [1, 2, 3, 4, 5].map(|at| receipts.status(at, None)),
            [Forgotten, Forgotten, NotAdded, Added, NotAdded]
        );
    }

    #[test]
    fn of_an_older_log_only_the_last_position_is_known() {
        let receipts = Receipts::new(Some(7));
        assert_eq!([6, 7, 8].map(|at| receipts.status(at, Some(1))), [Forgotten, Added, NotAdded]);
    }

    #[test]
    fn busy_sources_do_not_evict_the_receipts_of_a_quiet_one() {
        let mut sources = BTreeMap::from([("quiet".into(), filled(10))]);
        for number in 0..100 {
            sources.insert(number.to_string().into(), filled(limits::RECEIPTS_PER_SOURCE));
            evict(&mut sources);
        }
        assert!(sources.values().map(|receipts| receipts.added.len()).sum::<usize>() <= limits::RECEIPTS_PER_QUEUE);
        assert_eq!(sources["quiet"].status(2, Some(1)), Added);
        assert_eq!(sources["0"].status(2, Some(1)), Forgotten);
    }
}
