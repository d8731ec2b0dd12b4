//! Counts the matches of a query.

use serde::{Deserialize, Serialize};

use super::bind::Bound;
use crate::ast::Query;
use crate::index::Index;
use crate::rng::Rng;

/// Number of documents that are tested to estimate a count, if counting would cost too much.
const SAMPLE: usize = 4_096;

/// The number of matches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count {
    /// The number, which may be an estimate.
    pub value: u64,
    /// Whether the number is exact.
    pub exact: bool,
}

impl Index {
    /// Counts the matches from the sizes of indexes or from bitmaps. If more than `budget` documents would have to be
    /// tested, returns an estimate. Returns `None` if the documents must be tested.
    pub(crate) fn count_at_once(&self, bound: &Bound<'_>, budget: usize) -> Option<Count> {
        if let Some(value) = self.known_count(bound) {
            return Some(Count { value: value as u64, exact: true });
        }
        if self.is_quick(bound) {
            return self.bitmap_count(bound).map(|value| Count { value, exact: true });
        }
        (self.driver(bound).rows > budget).then(|| self.sample_count(bound))
    }

    /// Estimates the number of matches without testing many documents.
    #[must_use]
    pub fn estimate(&self, query: &Query) -> u64 {
        let compiled = self.compile(query);
        self.count_at_once(&self.bind(&compiled, None), 0).map_or(0, |count| count.value)
    }

    /// The count, if an index has it.
    fn known_count(&self, bound: &Bound<'_>) -> Option<usize> {
        Some(match bound {
            Bound::Const(true) => self.len(),
            Bound::Const(false) => 0,
            Bound::Terms { rows, .. } => *rows,
            Bound::Range { rows, test, .. } if test.is_any() => *rows,
            Bound::Absent { key } => self.len() - self.names.keys[*key].payload.len as usize,
            Bound::KeyCount(count) => self.key_count_rows(*count),
            Bound::Not(part) => self.len() - self.known_count(part)?,
            Bound::All(_) | Bound::Any(_) | Bound::Range { .. } | Bound::Docs(..) | Bound::Matching(_) => return None,
        })
    }

    fn bitmap_count(&self, bound: &Bound<'_>) -> Option<u64> {
        if let Bound::All(parts) = bound
            && let [a, b] = &parts[..]
        {
            return Some(self.bitmap(a)?.intersection_len(&*self.bitmap(b)?));
        }
        Some(self.bitmap(bound)?.len())
    }

    /// Estimates the share of matches from a sample of the smallest set with a known size.
    fn sample_count(&self, bound: &Bound<'_>) -> Count {
        let (pool, size) = self.pool(bound);
        let mut rng = Rng::new(size as u64);
        let mut hits = 0;
        let sample = SAMPLE / bound.cost();
        for _ in 0..sample {
            let doc = self.draw(&pool, rng.below(size.max(1) as u64) as usize);
            hits += u64::from(doc.is_some_and(|doc| self.contains(doc) && self.holds(bound, doc)));
        }
        Count { value: (size as u128 * u128::from(hits) / sample as u128) as u64, exact: false }
    }
}
