//! The values of one key, in order.

use std::cmp::Ordering;

use super::tree::{Cursor, Descents, Entry, Probe, Tree};
use crate::collections::interner::Term;
use crate::collections::slab::Slab;
use crate::threshold::in_tests;

/// Number of values at which their common prefix is first checked again.
const REVIEW_FIRST: usize = in_tests(4, 64);
const REVIEW_FACTOR: usize = 8;
/// The prefix is not checked again beyond this size, because that would take more than some milliseconds.
const REVIEW_LAST: usize = 1 << 15;

/// The terms of a key, ordered by encoded value.
///
/// The values of a key often have a common prefix (`build-`, `https://`), so their first eight bytes are equal. The
/// tree therefore uses the bytes after the prefix that most values share. A value without this prefix is ordered by its
/// own first bytes, before or after the others.
#[derive(Debug)]
pub(crate) struct Values {
    tree: Tree,
    shared: Box<[u8]>,
    review_at: usize,
}

impl Default for Values {
    fn default() -> Self {
        Self { tree: Tree::new(), shared: Box::default(), review_at: REVIEW_FIRST }
    }
}

impl Values {
    pub(crate) const fn len(&self) -> usize {
        self.tree.len()
    }

    pub(crate) const fn memory_bytes(&self) -> usize {
        self.tree.memory_bytes() + self.shared.len()
    }

    /// Adds a term. Its value must be new.
    pub(crate) fn insert<P>(&mut self, value: &[u8], term: u32, terms: &Slab<Term<P>>) {
        self.tree.insert(&self.probe(value, terms), term);
        if self.tree.len() == self.review_at {
            self.review(terms);
        }
    }

    /// Removes the term of a value.
    pub(crate) fn remove<P>(&mut self, value: &[u8], terms: &Slab<Term<P>>) {
        self.tree.remove(&self.probe(value, terms));
    }

    /// Number of values less than `value`.
    pub(crate) fn rank<P>(&self, value: &[u8], terms: &Slab<Term<P>>) -> usize {
        self.tree.rank(&self.probe(value, terms))
    }

    /// The term whose value has `rank` values before it.
    pub(crate) fn select(&self, rank: usize) -> Option<u32> {
        self.tree.select(rank)
    }

    /// A cursor before the first value that is not less than `value`.
    pub(crate) fn seek<P>(&self, value: &[u8], terms: &Slab<Term<P>>) -> Cursor<'_> {
        self.tree.seek(&self.probe(value, terms))
    }

    /// Adds the way to the position of a value.
    pub(crate) fn add_descent<'a, P>(&'a self, value: &[u8], terms: &Slab<Term<P>>, descents: &mut Descents<'a>) {
        descents.add(&self.tree, &self.probe(value, terms));
    }

    /// A number that decides the order of most values of this key.
    #[inline]
    pub(crate) fn word(&self, value: &[u8]) -> u64 {
        let shared = &*self.shared;
        if shared.is_empty() {
            return word(value);
        }
        let start = &value[..value.len().min(shared.len())];
        match start.cmp(shared) {
            Ordering::Less => word(value) >> 2,
            Ordering::Equal => (1 << 62) + (word(&value[shared.len()..]) >> 1),
            Ordering::Greater => 3 << 62 | word(value) >> 2,
        }
    }

    fn probe<'a, P>(&self, value: &'a [u8], terms: &'a Slab<Term<P>>) -> ValueProbe<'a, P> {
        ValueProbe { word: self.word(value), value, terms }
    }

    /// Updates the common prefix if it has changed.
    fn review<P>(&mut self, terms: &Slab<Term<P>>) {
        let next = self.review_at * REVIEW_FACTOR;
        self.review_at = if next > REVIEW_LAST { usize::MAX } else { next };
        let mut items = Vec::with_capacity(self.tree.len());
        let mut cursor = self.tree.first();
        while let Some(entry) = cursor.next() {
            items.push(entry.item);
        }
        let value = |item: &u32| terms[*item].value.as_slice();
        let ends = items.first().map(value).zip(items.last().map(value));
        let Some((first, last)) = ends else { return };
        let shared = first.iter().zip(last).take_while(|(a, b)| a == b).count();
        if first[..shared] == *self.shared {
            return;
        }
        self.shared = first[..shared].into();
        let entries: Vec<Entry> = items.iter().map(|item| Entry::new(self.word(value(item)), *item)).collect();
        self.tree = Tree::from_sorted(&entries);
    }
}

struct ValueProbe<'a, P> {
    word: u64,
    value: &'a [u8],
    terms: &'a Slab<Term<P>>,
}

impl<P> Probe for ValueProbe<'_, P> {
    const EVEN: bool = false;

    #[inline]
    fn word(&self) -> u64 {
        self.word
    }
    #[inline]
    fn tie(&self, item: u32) -> Ordering {
        self.value.cmp(self.terms[item].value.as_slice())
    }
}

/// The first eight bytes as a number with the same order.
#[inline]
fn word(bytes: &[u8]) -> u64 {
    if let Some(start) = bytes.first_chunk() {
        return u64::from_be_bytes(*start);
    }
    bytes.iter().rev().fold(0, |word, &byte| word >> 8 | u64::from(byte) << 56)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collections::interner::Bytes;

    /// Some values have a common prefix and others do not. They must stay in order and be found.
    #[test]
    fn keeps_order_whatever_starts_the_values_share() {
        let mut texts: Vec<String> = (0..40).map(|number| format!("build-{number:02}")).collect();
        texts.extend(["", "a", "build", "build-", "build-1x", "builds", "z"].map(String::from));
        texts.extend((0..300).map(|number| format!("c{number}")));
        let (mut terms, mut values) = (Slab::default(), Values::default());
        let mut sorted: Vec<&str> = Vec::new();
        for text in &texts {
            let term = terms.add(Term { value: Bytes::new(text.as_bytes()), ..Term::<()>::default() });
            values.insert(text.as_bytes(), term, &terms);
            sorted.push(text);
            sorted.sort_unstable();
            for (rank, text) in sorted.iter().enumerate() {
                assert_eq!(values.rank(text.as_bytes(), &terms), rank);
            }
        }
        let mut cursor = values.seek(b"", &terms);
        for text in &sorted {
            let entry = cursor.next().expect("as many as were added");
            assert_eq!(terms[entry.item].value.as_slice(), text.as_bytes());
        }
        for text in &texts {
            values.remove(text.as_bytes(), &terms);
        }
        assert_eq!(values.len(), 0);
    }
}
