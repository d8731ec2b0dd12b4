//! An ordered set of `u32` items in a counted B+tree.
//!
//! The tree does not know how to order its items. It stores a 64-bit word for each item, which decides most
//! comparisons. If two words are equal, it asks a [`Probe`]. So one structure serves both orders of the index: the
//! values of a key (word: the first bytes of the encoding), and the documents of a value (word: the first half of the
//! id).
//!
//! Every inner node counts the items below it. So `rank` and `select` need only one descent. Range estimates and
//! sampling depend on them. Separators are always existing items: the owner may reuse an item after its removal, and a
//! comparison with an old separator would then read other data.

mod cursor;
mod descents;
mod search;

use std::cmp::Ordering;

use arrayvec::ArrayVec;
pub(crate) use cursor::Cursor;
pub(crate) use descents::{DESCENTS_MAX, Descents};
use search::Span;
pub(crate) use search::lower_bound;

/// Most entries in a leaf. This is 1.5 KiB, and an insertion moves half of it.
const LEAF_MAX: usize = 128;
/// Most children of an inner node.
const FAN_MAX: usize = 64;
/// Small leaves grow by this many entries at a time, so that many small sets waste little memory. Larger ones allocate
/// all their space at once, which avoids copies.
const LEAF_STEP: usize = 8;

/// An item with the first 64 bits of its order. Storing them as two halves keeps the entry at 12 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    high: u32,
    low: u32,
    /// The document or the term.
    pub(crate) item: u32,
}

impl Entry {
    pub(crate) const fn new(word: u64, item: u32) -> Self {
        Self { high: (word >> 32) as u32, low: word as u32, item }
    }

    #[inline]
    pub(crate) const fn word(&self) -> u64 {
        (self.high as u64) << 32 | self.low as u64
    }
}

/// A position to find in a tree.
pub(crate) trait Probe {
    /// Whether words are evenly distributed, like hashes. Then a search starts near the expected position, which is
    /// usually only a few entries away. This avoids the cache misses of a binary search.
    const EVEN: bool;

    /// The first 64 bits of the position.
    fn word(&self) -> u64;
    /// Compares the position with `item`, whose word is equal.
    fn tie(&self, item: u32) -> Ordering;

    #[inline]
    fn compare(&self, entry: &Entry) -> Ordering {
        self.word().cmp(&entry.word()).then_with(|| self.tie(entry.item))
    }
}

#[derive(Debug)]
enum Node {
    Leaf(Vec<Entry>),
    Inner(Box<Inner>),
}

/// The node is a single allocation, because cache and TLB misses dominate the cost of a descent.
#[derive(Debug, Default)]
struct Inner {
    /// The smallest entry of each child except the first.
    separators: ArrayVec<Entry, FAN_MAX>,
    counts: ArrayVec<u32, { FAN_MAX + 1 }>,
    children: ArrayVec<Node, { FAN_MAX + 1 }>,
}

/// A counted B+tree; see the module.
#[derive(Debug)]
pub(crate) struct Tree {
    root: Node,
    len: u32,
    size: Size,
}

/// Allocated memory of the tree.
#[derive(Debug, Default, Clone, Copy)]
struct Size {
    leaf_entries: usize,
    leaves: usize,
}

struct Inserted {
    added: bool,
    split: Option<(Entry, Node)>,
}

struct Removed {
    removed: bool,
    /// The smallest entry of the node, if it changed and the node is not empty.
    least: Option<Entry>,
}

impl Default for Tree {
    fn default() -> Self {
        Self::new()
    }
}

impl Tree {
    pub(crate) const fn new() -> Self {
        Self { root: Node::Leaf(Vec::new()), len: 0, size: Size { leaf_entries: 0, leaves: 1 } }
    }

    /// A tree of entries that are already in order.
    pub(crate) fn from_sorted(entries: &[Entry]) -> Self {
        let mut nodes: Vec<(Entry, u32, Node)> = entries
            .chunks(LEAF_MAX * 3 / 4)
            .map(|chunk| (chunk[0], chunk.len() as u32, Node::Leaf(chunk.to_vec())))
            .collect();
        let size = Size { leaf_entries: entries.len(), leaves: nodes.len().max(1) };
        while nodes.len() > 1 {
            let mut parents = Vec::new();
            let mut rest = nodes.into_iter().peekable();
            while let Some(&(least, ..)) = rest.peek() {
                let mut inner = Inner::default();
                let mut total = 0;
                for (first, count, node) in rest.by_ref().take(FAN_MAX * 3 / 4) {
                    if !inner.children.is_empty() {
                        inner.separators.push(first);
                    }
                    inner.counts.push(count);
                    inner.children.push(node);
                    total += count;
                }
                parents.push((least, total, Node::Inner(Box::new(inner))));
            }
            nodes = parents;
        }
        let root = nodes.pop().map_or_else(|| Node::Leaf(Vec::new()), |(_, _, node)| node);
        Self { root, len: entries.len() as u32, size }
    }

    pub(crate) const fn len(&self) -> usize {
        self.len as usize
    }

    /// Approximate number of allocated bytes: exact for leaves, estimated for inner nodes.
    pub(crate) const fn memory_bytes(&self) -> usize {
        self.size.leaf_entries * size_of::<Entry>() + self.size.leaves * 64
    }

    /// Adds `item` at the probe's position. Returns false if there is an equal item.
    pub(crate) fn insert(&mut self, probe: &impl Probe, item: u32) -> bool {
        let inserted = self.root.insert(probe, item, Span::FULL, &mut self.size);
        if let Some((separator, right)) = inserted.split {
            let left = std::mem::replace(&mut self.root, Node::Leaf(Vec::new()));
            self.root = Node::Inner(Box::new(Inner {
                separators: [separator].into_iter().collect(),
                counts: [left.count(), right.count()].into_iter().collect(),
                children: [left, right].into_iter().collect(),
            }));
        }
        self.len += u32::from(inserted.added);
        inserted.added
    }

    /// Removes the item that is equal to the probe. Returns false if there is none.
    pub(crate) fn remove(&mut self, probe: &impl Probe) -> bool {
        let removed = self.root.remove(probe, Span::FULL, &mut self.size).removed;
        self.len -= u32::from(removed);
        while let Node::Inner(inner) = &mut self.root
            && inner.children.len() == 1
            && let Some(only) = inner.children.pop()
        {
            self.root = only;
        }
        removed
    }

    /// Number of items less than the probe.
    pub(crate) fn rank(&self, probe: &impl Probe) -> usize {
        let (mut node, mut before, mut span) = (&self.root, 0, Span::FULL);
        loop {
            match node {
                Node::Leaf(entries) => return before + span.lower_bound(entries, probe),
                Node::Inner(inner) => {
                    let at = span.child(&inner.separators, probe);
                    before += inner.counts[..at].iter().map(|&count| count as usize).sum::<usize>();
                    node = &inner.children[at];
                }
            }
        }
    }

    /// The item that has `rank` items before it.
    pub(crate) fn select(&self, rank: usize) -> Option<u32> {
        let (mut node, mut rank) = (&self.root, rank);
        loop {
            match node {
                Node::Leaf(entries) => return entries.get(rank).map(|entry| entry.item),
                Node::Inner(inner) => {
                    let at = inner.counts.iter().position(|&count| {
                        let inside = rank < count as usize;
                        rank -= if inside { 0 } else { count as usize };
                        inside
                    })?;
                    node = &inner.children[at];
                }
            }
        }
    }

    /// A cursor before the first item that is not less than the probe.
    pub(crate) fn seek(&self, probe: &impl Probe) -> Cursor<'_> {
        let mut span = Span::FULL;
        let mut path = Vec::new();
        let mut node = &self.root;
        while let Node::Inner(inner) = node {
            let at = span.child(&inner.separators, probe);
            path.push((&**inner, at));
            node = &inner.children[at];
        }
        let leaf = node.entries();
        Cursor { path, leaf, at: span.lower_bound(leaf, probe) }
    }

    /// A cursor before the first item.
    pub(crate) fn first(&self) -> Cursor<'_> {
        let mut path = Vec::new();
        let mut node = &self.root;
        while let Node::Inner(inner) = node {
            path.push((&**inner, 0));
            node = &inner.children[0];
        }
        Cursor { path, leaf: node.entries(), at: 0 }
    }
}

impl Node {
    /// The entries of a leaf. Cursors call this only at the end of a path.
    const fn entries(&self) -> &[Entry] {
        match self {
            Self::Leaf(entries) => entries.as_slice(),
            Self::Inner(_) => &[],
        }
    }

    fn count(&self) -> u32 {
        match self {
            Self::Leaf(entries) => entries.len() as u32,
            Self::Inner(inner) => inner.counts.iter().sum(),
        }
    }

    /// Number of used slots; [`Node::max_len`] is the maximum.
    const fn slots(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.len(),
            Self::Inner(inner) => inner.children.len(),
        }
    }

    const fn max_len(&self) -> usize {
        match self {
            Self::Leaf(_) => LEAF_MAX,
            Self::Inner(_) => FAN_MAX,
        }
    }

    fn insert(&mut self, probe: &impl Probe, item: u32, span: Span, size: &mut Size) -> Inserted {
        match self {
            Self::Leaf(entries) => {
                let at = span.lower_bound(entries, probe);
                if entries.get(at).is_some_and(|entry| probe.compare(entry) == Ordering::Equal) {
                    return Inserted { added: false, split: None };
                }
                let before = entries.capacity();
                let split = insert_in_leaf(entries, at, Entry::new(probe.word(), item));
                size.leaf_entries += entries.capacity();
                if let Some(right) = &split {
                    size.leaf_entries += right.capacity();
                    size.leaves += 1;
                }
                size.leaf_entries -= before;
                Inserted { added: true, split: split.map(|right| (right[0], Self::Leaf(right))) }
            }
            Self::Inner(inner) => inner.insert(probe, item, span, size),
        }
    }

    fn remove(&mut self, probe: &impl Probe, span: Span, size: &mut Size) -> Removed {
        match self {
            Self::Leaf(entries) => {
                let at = span.lower_bound(entries, probe);
                if entries.get(at).is_none_or(|entry| probe.compare(entry) != Ordering::Equal) {
                    return Removed { removed: false, least: None };
                }
                let before = entries.capacity();
                entries.remove(at);
                if entries.capacity() > 3 * entries.len() + LEAF_STEP {
                    entries.shrink_to(entries.len() + LEAF_STEP);
                }
                size.leaf_entries -= before - entries.capacity();
                Removed { removed: true, least: if at == 0 { entries.first().copied() } else { None } }
            }
            Self::Inner(inner) => inner.remove(probe, span, size),
        }
    }

    /// Adds the entries of the right neighbour, whose smallest entry is `separator`.
    fn absorb(&mut self, separator: Entry, right: Self, size: &mut Size) {
        match (self, right) {
            (Self::Leaf(left), Self::Leaf(right)) => {
                let before = left.capacity() + right.capacity();
                left.reserve_exact(right.len());
                left.extend_from_slice(&right);
                size.leaf_entries = size.leaf_entries + left.capacity() - before;
                size.leaves -= 1;
            }
            (Self::Inner(left), Self::Inner(right)) => {
                left.separators.push(separator);
                left.separators.extend(right.separators);
                left.counts.extend(right.counts);
                left.children.extend(right.children);
            }
            _ => unreachable!("siblings have the same height"),
        }
    }
}

/// Inserts an entry, and splits off the right part of a full leaf. If the new entry comes last, the old leaf stays
/// full, which suits values that only grow.
fn insert_in_leaf(entries: &mut Vec<Entry>, at: usize, entry: Entry) -> Option<Vec<Entry>> {
    if entries.len() < LEAF_MAX {
        if entries.len() == entries.capacity() {
            entries.reserve_exact(if entries.len() < 4 * LEAF_STEP { LEAF_STEP } else { LEAF_MAX - entries.len() });
        }
        entries.insert(at, entry);
        return None;
    }
    if at == entries.len() {
        let mut right = Vec::with_capacity(LEAF_STEP);
        right.push(entry);
        return Some(right);
    }
    let half = LEAF_MAX / 2;
    let mut right = Vec::with_capacity(LEAF_MAX);
    right.extend_from_slice(&entries[half..]);
    entries.truncate(half);
    if at <= half {
        entries.insert(at, entry);
    } else {
        right.insert(at - half, entry);
    }
    Some(right)
}

impl Inner {
    fn insert(&mut self, probe: &impl Probe, item: u32, mut span: Span, size: &mut Size) -> Inserted {
        let at = span.child(&self.separators, probe);
        let below = self.children[at].insert(probe, item, span, size);
        self.counts[at] += u32::from(below.added);
        let Some((separator, right)) = below.split else {
            return Inserted { added: below.added, split: None };
        };
        let count = right.count();
        self.counts[at] -= count;
        self.separators.insert(at, separator);
        self.counts.insert(at + 1, count);
        self.children.insert(at + 1, right);
        let split = (self.children.len() > FAN_MAX).then(|| self.split(at + 2));
        Inserted { added: true, split }
    }

    /// Splits the node in half, or near the end if values only grow.
    fn split(&mut self, grown: usize) -> (Entry, Node) {
        let half = if grown == self.children.len() { grown - 1 } else { self.children.len() / 2 };
        let right = Self {
            separators: self.separators.drain(half..).collect(),
            counts: self.counts.drain(half..).collect(),
            children: self.children.drain(half..).collect(),
        };
        let separator = self.separators.pop().expect("both halves have a child");
        (separator, Node::Inner(Box::new(right)))
    }

    fn remove(&mut self, probe: &impl Probe, mut span: Span, size: &mut Size) -> Removed {
        let at = span.child(&self.separators, probe);
        let below = self.children[at].remove(probe, span, size);
        if !below.removed {
            return below;
        }
        self.counts[at] -= 1;
        if self.counts[at] == 0 {
            return Removed { removed: true, least: self.drop_child(at, size) };
        }
        let least = match below.least {
            Some(entry) if at > 0 => {
                self.separators[at - 1] = entry;
                None
            }
            least => least,
        };
        if self.children[at].slots() < self.children[at].max_len() / 4 {
            self.merge(at, size);
        }
        Removed { removed: true, least }
    }

    /// Removes an empty child. Returns the new smallest entry if it was the first child.
    fn drop_child(&mut self, at: usize, size: &mut Size) -> Option<Entry> {
        if let Node::Leaf(entries) = self.children.remove(at) {
            size.leaf_entries -= entries.capacity();
            size.leaves -= 1;
        }
        self.counts.remove(at);
        if self.separators.is_empty() {
            return None;
        }
        let separator = self.separators.remove(at.saturating_sub(1));
        (at == 0).then_some(separator)
    }

    /// Merges a small child with a neighbour, if there is then still space to grow.
    fn merge(&mut self, at: usize, size: &mut Size) {
        let left = if at + 1 < self.children.len() { at } else { at.saturating_sub(1) };
        let Some(right) = self.children.get(left + 1) else {
            return;
        };
        if self.children[left].slots() + right.slots() > right.max_len() * 3 / 4 {
            return;
        }
        let right = self.children.remove(left + 1);
        let separator = self.separators.remove(left);
        self.counts[left] += self.counts.remove(left + 1);
        self.children[left].absorb(separator, right, size);
    }
}

#[cfg(test)]
mod tests;
