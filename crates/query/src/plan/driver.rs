//! Finds the source of candidates: the cheapest set of documents that contains every match.

use std::borrow::Cow;

use roaring::RoaringBitmap;
use willow_model::visits;

use super::bind::Bound;
use super::compile::Test;
use crate::ast::KeyCount;
use crate::index::Index;
use crate::threshold::in_tests;

/// A bitmap operation on this many documents costs as much as reading one document. Measured: intersecting two sets of
/// a million among ten million takes 4.8 ms, and reading a document takes 60–100 ns.
const BITMAP_DOCS_PER_ROW: usize = in_tests(2, 32);
/// With fewer candidates, it is not worth intersecting bitmaps.
const INTERSECT_MIN: usize = in_tests(2, 4_000);

/// A set of documents to enumerate, and its cost in rows.
#[derive(Debug)]
pub(crate) struct Driver<'b> {
    pub(crate) set: Set<'b>,
    /// The number of documents, or the equivalent amount of work.
    pub(crate) rows: usize,
    /// Whether every document in the set matches the whole condition.
    pub(crate) exact: bool,
}

#[derive(Debug)]
pub(crate) enum Set<'b> {
    Nothing,
    Everything,
    Term(u32),
    Terms(&'b [u32]),
    Range {
        key: u32,
        test: &'b Test,
    },
    Absent(u32),
    KeyCount(KeyCount),
    Docs(&'b RoaringBitmap, &'static str),
    Union(Vec<Driver<'b>>),
    /// All documents, except those of a condition.
    Except(&'b Bound<'b>),
    /// The documents in all of these bitmaps.
    Intersection(Vec<&'b Bound<'b>>),
}

impl Index {
    /// The cheapest way to enumerate a set that contains all matches of a condition.
    pub(crate) fn driver<'b>(&self, bound: &'b Bound<'b>) -> Driver<'b> {
        let all = self.len();
        let exact = |set, rows| Driver { set, rows, exact: true };
        match bound {
            Bound::Const(false) => exact(Set::Nothing, 0),
            Bound::Const(true) => exact(Set::Everything, all),
            Bound::Terms { terms, rows, .. } => exact(Set::Terms(terms), *rows),
            Bound::Range { key, test, rows } => exact(Set::Range { key: *key, test }, *rows),
            Bound::Absent { key } => {
                let rows = all - self.names.keys[*key].payload.len as usize;
                exact(Set::Absent(*key), rows + all / 512)
            }
            Bound::KeyCount(count) => exact(Set::KeyCount(*count), self.key_count_rows(*count)),
            Bound::Docs(docs, name) => exact(Set::Docs(docs, name), docs.len() as usize),
            Bound::Matching(_) => Driver { set: Set::Everything, rows: all, exact: false },
            Bound::Not(part) => self.except(part),
            Bound::Any(parts) => {
                let parts: Vec<_> = parts.iter().map(|part| self.driver(part)).collect();
                let rows = parts.iter().map(|part| part.rows).sum::<usize>();
                let exact = parts.iter().all(|part| part.exact);
                if rows >= all {
                    Driver { set: Set::Everything, rows: all, exact: false }
                } else {
                    Driver { set: Set::Union(parts), rows, exact }
                }
            }
            Bound::All(parts) => self.intersection(parts),
        }
    }

    fn except<'b>(&self, part: &'b Bound<'b>) -> Driver<'b> {
        let all = self.len();
        let matching = ((1.0 - self.share(part)) * all as f64) as usize;
        match self.bitmap_rows(part) {
            Some(rows) if rows + matching < all => {
                Driver { set: Set::Except(part), rows: rows + matching + all / 512, exact: true }
            }
            _ => Driver { set: Set::Everything, rows: all, exact: false },
        }
    }

    /// The smallest part, or the intersection of the parts with cheap bitmaps.
    fn intersection<'b>(&self, parts: &'b [Bound<'b>]) -> Driver<'b> {
        let drivers = parts.iter().map(|part| self.driver(part));
        let best = drivers.min_by_key(|driver| driver.rows);
        let Some(best) = best else {
            return Driver { set: Set::Everything, rows: self.len(), exact: true };
        };
        let best = Driver { exact: false, ..best };
        if best.rows < INTERSECT_MIN {
            return best;
        }
        let mut cheap: Vec<(usize, &Bound<'_>)> = parts
            .iter()
            .filter_map(|part| Some((self.bitmap_rows(part)?, part)))
            .filter(|(rows, _)| *rows < best.rows)
            .collect();
        cheap.sort_by_key(|(rows, _)| *rows);
        let left = cheap.iter().map(|(_, part)| self.share(part)).product::<f64>() * self.len() as f64;
        let rows = cheap.iter().map(|(rows, _)| rows).sum::<usize>() + left as usize;
        if cheap.len() < 2 || rows >= best.rows {
            return best;
        }
        let exact = cheap.len() == parts.len();
        Driver { set: Set::Intersection(cheap.into_iter().map(|(_, part)| part).collect()), rows, exact }
    }

    /// The cost of making a bitmap for a condition, in rows. `None` if the indexes alone are not enough.
    pub(crate) fn bitmap_rows(&self, bound: &Bound<'_>) -> Option<usize> {
        Some(match bound {
            Bound::Const(_) => 0,
            Bound::Terms { terms, .. } => terms
                .iter()
                .map(|&term| {
                    let posting = &self.names.terms[term].payload;
                    posting.len() / if posting.bits().is_some() { BITMAP_DOCS_PER_ROW } else { 1 }
                })
                .sum(),
            Bound::Range { key, test, rows } if test.is_any() => {
                let _ = key;
                rows / BITMAP_DOCS_PER_ROW
            }
            Bound::Range { rows, .. } => *rows,
            Bound::Absent { .. } => self.len() / BITMAP_DOCS_PER_ROW,
            Bound::KeyCount(count) => self.key_count_rows(*count) / BITMAP_DOCS_PER_ROW,
            Bound::Docs(docs, _) => docs.len() as usize / BITMAP_DOCS_PER_ROW,
            Bound::Not(part) => self.bitmap_rows(part)? + self.len() / BITMAP_DOCS_PER_ROW,
            Bound::All(parts) | Bound::Any(parts) => {
                parts.iter().map(|part| self.bitmap_rows(part)).sum::<Option<usize>>()?
            }
            Bound::Matching(_) => return None,
        })
    }

    /// The exact set of documents for a condition. `None` if [`Self::bitmap_rows`] is `None`.
    pub(crate) fn bitmap<'b>(&'b self, bound: &'b Bound<'b>) -> Option<Cow<'b, RoaringBitmap>> {
        Some(match bound {
            Bound::Const(false) => Cow::Owned(RoaringBitmap::new()),
            Bound::Const(true) => Cow::Borrowed(&self.all),
            Bound::Terms { terms, .. } => match terms[..] {
                [term] => match self.names.terms[term].payload.bits() {
                    Some(bits) => Cow::Borrowed(bits),
                    None => Cow::Owned(self.term_bitmap(terms)),
                },
                _ => Cow::Owned(self.term_bitmap(terms)),
            },
            Bound::Range { key, test, .. } if test.is_any() => Cow::Borrowed(&self.names.keys[*key].payload.documents),
            Bound::Range { key, test, .. } => {
                let mut terms = Vec::new();
                self.each_term(*key, test, |term| terms.push(term));
                Cow::Owned(self.term_bitmap(&terms))
            }
            Bound::Absent { key } => Cow::Owned(&self.all - &self.names.keys[*key].payload.documents),
            Bound::KeyCount(count) => {
                Cow::Owned(self.key_count_sets(*count).fold(RoaringBitmap::new(), |all, docs| all | docs))
            }
            Bound::Docs(docs, _) => Cow::Owned(&**docs & &self.all),
            Bound::Not(part) => Cow::Owned(&self.all - &*self.bitmap(part)?),
            Bound::Any(parts) => {
                let mut all = RoaringBitmap::new();
                for part in parts {
                    all |= &*self.bitmap(part)?;
                }
                Cow::Owned(all)
            }
            Bound::All(parts) => Cow::Owned(self.intersect(&parts.iter().collect::<Vec<_>>())?),
            Bound::Matching(_) => return None,
        })
    }

    /// The documents that are in all parts. Starts with the smallest.
    pub(crate) fn intersect(&self, parts: &[&Bound<'_>]) -> Option<RoaringBitmap> {
        let mut sets = parts.iter().map(|part| self.bitmap(part)).collect::<Option<Vec<_>>>()?;
        sets.sort_by_key(|set| set.len());
        let mut sets = sets.into_iter();
        let first = sets.next()?;
        let Some(second) = sets.next() else {
            return Some(first.into_owned());
        };
        // With two borrowed sets, only the intersection is allocated.
        Some(sets.fold(&*first & &*second, |all, set| all & &*set))
    }

    fn term_bitmap(&self, terms: &[u32]) -> RoaringBitmap {
        let (mut bitmap, mut docs) = (RoaringBitmap::new(), Vec::new());
        for &term in terms {
            let posting = &self.names.terms[term].payload;
            match posting.bits() {
                Some(bits) => bitmap |= bits,
                None => posting.each(|doc| docs.push(doc)),
            }
        }
        docs.sort_unstable();
        if bitmap.is_empty() {
            return docs.into_iter().collect();
        }
        bitmap.extend(docs);
        bitmap
    }

    /// All documents of a driver, each once, in no particular order.
    pub(crate) fn collect(&self, driver: &Driver<'_>) -> Vec<u32> {
        let mut docs = Vec::with_capacity(driver.rows.min(1 << 20));
        self.collect_into(driver, &mut docs);
        visits::note(docs.len());
        if matches!(driver.set, Set::Union(_)) {
            docs.sort_unstable();
            docs.dedup();
        }
        docs
    }

    fn collect_into(&self, driver: &Driver<'_>, docs: &mut Vec<u32>) {
        match &driver.set {
            Set::Nothing => {}
            Set::Everything => docs.extend(&self.all),
            Set::Term(term) => self.names.terms[*term].payload.each(|doc| docs.push(doc)),
            Set::Terms(terms) => {
                for &term in *terms {
                    self.names.terms[term].payload.each(|doc| docs.push(doc));
                }
            }
            Set::Range { key, test } if test.is_any() => {
                docs.extend(&self.names.keys[*key].payload.documents);
            }
            Set::Range { key, test } => self.each_term(*key, test, |term| {
                self.names.terms[term].payload.each(|doc| docs.push(doc));
            }),
            Set::Absent(key) => docs.extend(&self.all - &self.names.keys[*key].payload.documents),
            Set::KeyCount(count) => self.key_count_sets(*count).for_each(|set| docs.extend(set)),
            // A restriction may contain documents that are not in the index.
            Set::Docs(set, _) => docs.extend(set.iter().filter(|&doc| self.contains(doc))),
            Set::Union(parts) => parts.iter().for_each(|part| self.collect_into(part, docs)),
            Set::Except(part) => match self.bitmap(part) {
                Some(bitmap) => docs.extend(&self.all - &*bitmap),
                None => docs.extend(&self.all),
            },
            Set::Intersection(parts) => match self.intersect(parts) {
                Some(bitmap) => docs.extend(&bitmap),
                None => docs.extend(&self.all),
            },
        }
    }
}
