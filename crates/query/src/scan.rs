//! Enumerates all matches of a query in steps, in no particular order.
//!
//! The index may change between steps. A [`Scan`] contains no references to the index, only the slots that are still to
//! be tested. A resource that exists and matches during the whole scan keeps its slot, so it is returned exactly once.

use roaring::RoaringBitmap;
use willow_model::visits;

use crate::ast::Query;
use crate::index::Index;
use crate::plan::{Bound, Test};
use crate::threshold::in_tests;

/// Documents that are collected at once, value by value, if there is no bitmap.
const GATHERED_AT_ONCE: usize = in_tests(2, 4_000);

/// A scan over all matches of a query, and its progress.
#[derive(Debug, Clone)]
pub struct Scan {
    query: Query,
    candidates: Candidates,
}

/// Slots that include all matches, and maybe other documents.
#[derive(Debug, Clone, Default)]
pub(crate) struct Candidates {
    docs: RoaringBitmap,
    /// Values whose documents are not added yet.
    values: Vec<Values>,
    /// The next slot to test.
    next: u32,
    is_done: bool,
}

/// The values of a key, from a certain one on.
#[derive(Debug, Clone)]
struct Values {
    key: Box<str>,
    test: Test,
    from: Vec<u8>,
}

impl Scan {
    /// Whether everything was tested.
    #[must_use]
    pub const fn is_done(&self) -> bool {
        self.candidates.is_done
    }
}

impl Candidates {
    pub(crate) const fn is_done(&self) -> bool {
        self.is_done
    }
}

impl Index {
    /// Starts a scan of the matches of `query`. Ignores its order, limit and page.
    #[must_use]
    pub fn scan(&self, query: &Query) -> Scan {
        let candidates = self.candidates(&self.bind(&self.compile(query), None));
        Scan { query: query.clone(), candidates }
    }

    /// Tests about `rows` more documents. Returns the matches, and how many were tested.
    pub fn scan_on(&self, scan: &mut Scan, rows: usize) -> (Vec<u32>, usize) {
        let compiled = self.compile(&scan.query);
        self.next_matches(&self.bind(&compiled, None), &mut scan.candidates, rows)
    }

    /// A small set that includes all matches.
    pub(crate) fn candidates(&self, bound: &Bound<'_>) -> Candidates {
        let mut candidates = Candidates::default();
        self.add_candidates(bound, &mut candidates);
        candidates
    }

    /// Tests about `rows` more candidates. Returns the matches, and how many were tested.
    pub(crate) fn next_matches(&self, bound: &Bound<'_>, of: &mut Candidates, rows: usize) -> (Vec<u32>, usize) {
        let mut looked_at = 0;
        while let Some(values) = of.values.last_mut() {
            if looked_at >= rows {
                return (Vec::new(), looked_at);
            }
            if self.gather(values, &mut of.docs, rows, &mut looked_at) {
                of.values.pop();
            }
        }
        let wanted = rows.saturating_sub(looked_at).max(1);
        let mut docs: Vec<u32> = of.docs.range(of.next..).take(wanted).collect();
        of.is_done = docs.len() < wanted;
        of.next = docs.last().map_or(of.next, |last| last.saturating_add(1));
        looked_at += docs.len();
        docs.retain(|&doc| self.contains(doc) && self.holds(bound, doc));
        (docs, looked_at)
    }

    /// Adds the documents of the values. Returns false if `rows` was too small.
    fn gather(&self, values: &mut Values, docs: &mut RoaringBitmap, rows: usize, looked_at: &mut usize) -> bool {
        let Some(key) = self.names.key(&values.key) else { return true };
        let (of_key, before) = (&self.names.keys[key].payload.values, *looked_at);
        for range in &values.test.ranges {
            let mut cursor = of_key.seek(range.start.as_slice().max(&values.from), &self.names.terms);
            while let Some(entry) = cursor.next() {
                let term = &self.names.terms[entry.item];
                let value = term.value.as_slice();
                if value >= range.end.as_slice() {
                    break;
                }
                if *looked_at >= rows {
                    values.from = value.to_vec();
                    visits::note(*looked_at - before);
                    return false;
                }
                *looked_at += 1;
                if !values.test.passes_type(value) {
                    continue;
                }
                if let Some(bits) = term.payload.bits() {
                    *docs |= bits;
                } else {
                    *looked_at += term.payload.len().saturating_sub(1);
                    term.payload.each(|doc| {
                        docs.insert(doc);
                    });
                }
            }
        }
        visits::note(*looked_at - before);
        true
    }

    fn add_candidates(&self, bound: &Bound<'_>, to: &mut Candidates) {
        if self.is_quick(bound)
            && let Some(docs) = self.bitmap(bound)
        {
            to.docs |= &*docs;
            return;
        }
        match bound {
            Bound::Terms { key, test, .. } | Bound::Range { key, test, .. } => {
                let (key, test) = (self.names.keys[*key].name.clone(), (*test).clone());
                to.values.push(Values { key, test, from: Vec::new() });
            }
            Bound::Any(parts) => parts.iter().for_each(|part| self.add_candidates(part, to)),
            Bound::All(parts) => {
                let (quick, slow): (Vec<_>, Vec<_>) = parts.iter().partition(|part| self.is_quick(part));
                let quick = self.intersect(&quick).unwrap_or_else(|| self.all.clone());
                let by_value =
                    slow.into_iter().filter(|part| matches!(part, Bound::Terms { .. } | Bound::Range { .. }));
                let least = by_value.map(|part| (self.driver(part).rows, part)).min_by_key(|(rows, _)| *rows);
                match least {
                    // Collecting a document costs about as much as testing it.
                    Some((rows, part)) if rows * 2 < quick.len() as usize => self.add_candidates(part, to),
                    _ => to.docs |= quick,
                }
            }
            _ => to.docs |= &self.all,
        }
    }

    /// Whether the documents of a condition can be found quickly, mostly from existing bitmaps.
    pub(crate) fn is_quick(&self, bound: &Bound<'_>) -> bool {
        match bound {
            Bound::Const(_) | Bound::Absent { .. } | Bound::KeyCount(_) | Bound::Docs(..) => true,
            Bound::Range { test, .. } => test.is_any(),
            Bound::Terms { terms, .. } => {
                let postings = terms.iter().map(|&term| &self.names.terms[term].payload);
                let loose = postings.filter(|posting| posting.bits().is_none());
                loose.map(|posting| posting.len()).sum::<usize>() <= GATHERED_AT_ONCE
            }
            Bound::Not(part) => self.is_quick(part),
            Bound::All(parts) | Bound::Any(parts) => parts.iter().all(|part| self.is_quick(part)),
            Bound::Matching(_) => false,
        }
    }
}
