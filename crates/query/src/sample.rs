//! Uniform random picks. The same seed and documents give the same result on every node, whatever was inserted and
//! removed before.

use roaring::RoaringBitmap;

use crate::index::Index;
use crate::plan::Bound;
use crate::rng::Rng;
use crate::scan::Candidates;
use crate::threshold::in_tests;

/// After this many draws per wanted document, all candidates are enumerated instead.
const DRAWS_PER_PICK: usize = in_tests(2, 64);
/// Minimum number of draws. This is less work than enumerating.
const DRAWS_MIN: usize = in_tests(4, 256);
/// So many numbers are compared faster than a bitmap is filled.
const FEW: usize = in_tests(3, 128);

/// A set of documents to draw from. All have the same chance.
pub(crate) enum Pool<'a> {
    Everything,
    /// Terms in the order of their values, because their numbers depend on earlier changes.
    Terms(Vec<u32>),
    Docs(&'a RoaringBitmap),
}

impl Pool<'_> {
    /// Whether all documents in the pool match. Then they need not be tested, which saves a cache miss for each.
    const fn is_whole(&self, bound: &Bound<'_>) -> bool {
        match self {
            Self::Everything => matches!(bound, Bound::Const(true)),
            Self::Terms(_) => matches!(bound, Bound::Terms { .. }),
            // The caller's set may contain documents that are not in the index.
            Self::Docs(_) => false,
        }
    }
}

/// An unfinished random pick. The index may change between steps.
///
/// It first draws from the smallest set of known size that contains all matches, and rejects documents that do not
/// match. If matches turn out to be rare, it enumerates all of them and keeps each with the same chance (reservoir
/// sampling; Vitter 1985, algorithm R). The result depends only on exact counts, never on estimates.
#[derive(Debug, Clone)]
pub(crate) struct Sampling {
    rng: Rng,
    want: usize,
    draws: usize,
    picked: Vec<u32>,
    /// How many of the first picks were drawn. These are final.
    drawn: usize,
    /// The drawn ones again, if they are more than a [`FEW`].
    many_drawn: RoaringBitmap,
    rest: Option<Rest>,
    is_done: bool,
}

/// The matches that were enumerated.
#[derive(Debug, Clone)]
struct Rest {
    candidates: Candidates,
    matches: u64,
}

impl Sampling {
    pub(crate) fn new(want: usize, seed: u64) -> Self {
        let (picked, many_drawn) = (Vec::new(), RoaringBitmap::new());
        Self { rng: Rng::new(seed), want, draws: 0, picked, drawn: 0, many_drawn, rest: None, is_done: false }
    }

    /// Whether no step has looked at a document yet.
    pub(crate) const fn is_new(&self) -> bool {
        self.draws == 0 && self.rest.is_none()
    }

    fn is_drawn(&self, doc: u32) -> bool {
        if self.drawn > FEW { self.many_drawn.contains(doc) } else { self.picked[..self.drawn].contains(&doc) }
    }

    /// Adds a match that was drawn. All draws come before the first offer.
    fn add_drawn(&mut self, doc: u32) {
        self.picked.push(doc);
        self.drawn += 1;
        if self.drawn == FEW + 1 {
            self.many_drawn.extend(&self.picked);
        } else if self.drawn > FEW {
            self.many_drawn.insert(doc);
        }
    }

    /// The picked documents in random order, if the pick is complete.
    pub(crate) fn picked(&self) -> Option<&[u32]> {
        self.is_done.then_some(&self.picked)
    }

    /// Adds a match that was not drawn.
    fn offer(&mut self, doc: u32, matches: u64) {
        if self.picked.len() < self.want {
            self.picked.push(doc);
            return;
        }
        let place = self.rng.below(matches) as usize;
        if let Some(kept) = self.picked[self.drawn..].get_mut(place) {
            *kept = doc;
        }
    }

    /// Shuffles the result, because enumerated documents are still roughly in the order of their slots.
    fn shuffle(&mut self) {
        let rest = &mut self.picked[self.drawn..];
        for at in (1..rest.len()).rev() {
            rest.swap(at, self.rng.below(at as u64 + 1) as usize);
        }
    }
}

impl Index {
    /// Continues a random pick. Returns how many documents were tested, at most about `rows`.
    pub(crate) fn sample_on(&self, bound: &Bound<'_>, sampling: &mut Sampling, rows: usize) -> usize {
        if let Some(rest) = &mut sampling.rest {
            let (matches, looked_at) = self.next_matches(bound, &mut rest.candidates, rows);
            let (mut count, is_done) = (rest.matches, rest.candidates.is_done());
            for doc in matches {
                if !sampling.is_drawn(doc) {
                    count += 1;
                    sampling.offer(doc, count);
                }
            }
            if let Some(rest) = &mut sampling.rest {
                rest.matches = count;
            }
            if is_done {
                sampling.shuffle();
                sampling.is_done = true;
            }
            return looked_at;
        }
        let (pool, size) = self.pool(bound);
        let want = sampling.want;
        // If most of the pool is wanted, draws would mostly repeat documents.
        let most = if want * 4 > size { 0 } else { (DRAWS_MIN + want * DRAWS_PER_PICK).min(size) };
        let (whole, mut looked_at) = (pool.is_whole(bound), 0);
        while sampling.draws < most && sampling.picked.len() < want && looked_at < rows {
            sampling.draws += 1;
            looked_at += 1;
            let doc = self.draw(&pool, sampling.rng.below(size as u64) as usize);
            if let Some(doc) = doc
                && !sampling.is_drawn(doc)
                && (whole || (self.contains(doc) && self.holds(bound, doc)))
            {
                sampling.add_drawn(doc);
            }
        }
        if sampling.picked.len() == want || size == 0 {
            sampling.is_done = true;
        } else if sampling.draws >= most {
            sampling.rest = Some(Rest { candidates: self.candidates(bound), matches: 0 });
        }
        looked_at
    }

    /// The smallest set with a known size that contains all matches.
    pub(crate) fn pool<'a>(&self, bound: &'a Bound<'_>) -> (Pool<'a>, usize) {
        enum Set<'a> {
            Everything,
            Terms(&'a [u32]),
            Docs(&'a RoaringBitmap),
        }
        let sets = bound.conjuncts().iter().filter_map(|part| match part {
            Bound::Const(false) => Some((Set::Terms(&[]), 0)),
            Bound::Terms { terms, rows, .. } => Some((Set::Terms(terms), *rows)),
            Bound::Docs(docs, _) => Some((Set::Docs(docs), docs.len() as usize)),
            _ => None,
        });
        let sets = sets.chain([(Set::Everything, self.len())]);
        let (set, size) = sets.min_by_key(|(_, size)| *size).unwrap_or((Set::Everything, 0));
        let pool = match set {
            Set::Everything => Pool::Everything,
            Set::Docs(docs) => Pool::Docs(docs),
            Set::Terms(terms) => {
                let mut terms = terms.to_vec();
                terms.sort_unstable_by_key(|&term| self.names.terms[term].value.as_slice());
                Pool::Terms(terms)
            }
        };
        (pool, size)
    }

    pub(crate) fn draw(&self, pool: &Pool<'_>, rank: usize) -> Option<u32> {
        match pool {
            Pool::Everything => self.by_id.select(rank),
            Pool::Docs(docs) => docs.select(rank as u32),
            Pool::Terms(terms) => {
                let mut rank = rank;
                for &term in terms {
                    let posting = &self.names.terms[term].payload;
                    if rank < posting.len() {
                        return posting.select(rank);
                    }
                    rank -= posting.len();
                }
                None
            }
        }
    }
}
