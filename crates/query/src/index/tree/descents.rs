//! Descends several trees together, only to bring the nodes on the way into the cache.

use std::{cmp::Ordering, ops::Range};

use arrayvec::ArrayVec;

use super::{Entry, Inner, Node, Probe, Span, Tree};
use crate::collections::cache_line::{prefetch, prefetch_all};

/// Ways through trees that are followed level by level.
///
/// Each node is in another page of memory, and finding a page takes longer than reading from it. A processor looks for
/// several pages at once only if few instructions are between the accesses. That is why there are many short loops.
///
/// Only words are compared. If many are equal, a descent may reach the wrong leaf, which costs only time.
#[derive(Debug, Default)]
pub(crate) struct Descents<'a> {
    inners: ArrayVec<(&'a Inner, Target), DESCENTS_MAX>,
    /// The entries that a change will search or move.
    leaves: ArrayVec<&'a [Entry], DESCENTS_MAX>,
}

/// Most trees and slices that can be added before [`Descents::finish`].
pub(crate) const DESCENTS_MAX: usize = 16;

/// The position after all items with a word.
#[derive(Debug, Clone, Copy)]
struct Target {
    word: u64,
    /// [`Probe::EVEN`].
    even: bool,
    span: Span,
}

impl<'a> Descents<'a> {
    /// Adds the way to the probe's position in a tree.
    #[inline]
    pub(crate) fn add<P: Probe>(&mut self, tree: &'a Tree, probe: &P) {
        self.enter(&tree.root, Target { word: probe.word(), even: P::EVEN, span: Span::FULL });
    }

    /// Adds a set that is too small for a tree.
    #[inline]
    pub(crate) fn add_slice(&mut self, entries: &'a [Entry]) {
        self.leaves.push(entries);
    }

    /// Follows all ways to their ends, and forgets them. The leaves may still be on their way to the cache.
    pub(crate) fn finish(&mut self) {
        while !self.inners.is_empty() {
            self.descend();
        }
        self.leaves.iter().filter_map(|entries| entries.first()).for_each(prefetch);
        self.leaves.iter().filter_map(|entries| entries.last()).for_each(prefetch);
        self.leaves.drain(..).for_each(prefetch_all);
    }

    /// Goes down one level in each tree.
    fn descend(&mut self) {
        for (inner, _) in &self.inners {
            // An `ArrayVec` begins with its length.
            prefetch(&inner.separators);
            prefetch(&inner.counts);
            prefetch(&inner.children);
        }
        for (inner, target) in &self.inners {
            let likely = target.likely(inner.separators.len(), 3);
            prefetch_all(&inner.separators[likely.clone()]);
            if target.even {
                prefetch_all(&inner.children[likely]);
            }
        }
        for at in (0..self.inners.len()).rev() {
            let (inner, mut target) = self.inners.swap_remove(at);
            let child = target.child(&inner.separators);
            prefetch(&inner.counts[child]);
            // Values that only grow, such as times, always take the last child. It is still in the cache.
            if target.even || child < inner.separators.len() {
                self.enter(&inner.children[child], target);
            }
        }
    }

    #[inline]
    fn enter(&mut self, node: &'a Node, target: Target) {
        match node {
            Node::Leaf(entries) => self.leaves.push(&entries[target.likely(entries.len(), 8).start..]),
            Node::Inner(inner) => self.inners.push((inner, target)),
        }
    }
}

impl Target {
    /// The positions among `len` where the word probably is.
    #[inline]
    fn likely(&self, len: usize, margin: usize) -> Range<usize> {
        if !self.even {
            return 0..len;
        }
        let guess = self.span.guess(self.word, len);
        guess.saturating_sub(margin)..len.min(guess + margin)
    }

    /// The child that contains the word. The span becomes that of the child.
    #[inline]
    fn child(&mut self, separators: &[Entry]) -> usize {
        if self.even {
            self.span.child(separators, &EvenWord(self.word))
        } else {
            separators.partition_point(|entry| entry.word() <= self.word)
        }
    }
}

struct EvenWord(u64);

impl Probe for EvenWord {
    const EVEN: bool = true;

    #[inline]
    fn word(&self) -> u64 {
        self.0
    }
    #[inline]
    fn tie(&self, _: u32) -> Ordering {
        Ordering::Greater
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Results do not show whether the right memory is prefetched, so this looks at where the descents end.
    #[test]
    fn descents_of_different_depths_end_at_their_entries() {
        let word = |item: u32| u64::from(item).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let trees = [5, 1_000, 30_000].map(|len| {
            let mut tree = Tree::new();
            for item in 0..len {
                tree.insert(&EvenWord(word(item)), item);
            }
            tree
        });
        for round in 0..500 {
            let items = [round % 5, 5 + round, 1_000 + round * 50];
            let mut descents = Descents::default();
            for (tree, item) in trees.iter().zip(items) {
                descents.add(tree, &EvenWord(word(item)));
            }
            while !descents.inners.is_empty() {
                descents.descend();
            }
            let reached = |item| descents.leaves.iter().copied().flatten().any(|entry| entry.item == item);
            assert!(items.into_iter().all(reached), "{items:?}");
            descents.finish();
            assert!(descents.leaves.is_empty());
        }
    }
}
