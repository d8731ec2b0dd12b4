//! The amounts of waiters, indexed so that the oldest one up to any amount is found without a scan.
//!
//! It is a crit-bit tree of ids, in which each branch knows the least amount below it. So no operation takes more than 64 steps, and the
//! shape depends only on the contents.

use crate::WaiterId;

/// Waiters, each with an amount.
#[derive(Debug, Default)]
pub(in crate::limiter) struct AmountsByAge(Option<Node>);

#[derive(Debug)]
struct Node {
    /// The oldest waiter here.
    first: u64,
    /// The least amount here.
    least: u64,
    /// The older and the younger waiters, unless this is a single one.
    halves: Option<Box<[Self; 2]>>,
}

impl AmountsByAge {
    pub(in crate::limiter) fn insert(&mut self, WaiterId(id): WaiterId, amount: u64) {
        match &mut self.0 {
            Some(root) => root.insert(id, amount),
            None => self.0 = Some(Node::leaf(id, amount)),
        }
    }

    pub(in crate::limiter) fn remove(&mut self, WaiterId(id): WaiterId) {
        match &mut self.0 {
            Some(root) if root.is_leaf_of(id) => self.0 = None,
            Some(root) => root.remove(id),
            None => {}
        }
    }

    pub(in crate::limiter) const fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// The oldest waiter whose amount is at most `most`.
    pub(in crate::limiter) fn first_up_to(&self, most: u64) -> Option<WaiterId> {
        let mut node = self.0.as_ref().filter(|root| root.least <= most)?;
        while let Some([older, younger]) = node.halves.as_deref() {
            node = if older.least <= most { older } else { younger };
        }
        Some(WaiterId(node.first))
    }
}

impl Node {
    const fn leaf(id: u64, amount: u64) -> Self {
        Self { first: id, least: amount, halves: None }
    }

    const fn is_leaf_of(&self, id: u64) -> bool {
        self.halves.is_none() && self.first == id
    }

    /// The half that covers an id, if this is a branch and the id has its prefix.
    fn half_of(&self, id: u64) -> Option<usize> {
        let [older, younger] = self.halves.as_deref()?;
        let from_crit_bit = (id ^ older.first) >> (older.first ^ younger.first).ilog2();
        usize::try_from(from_crit_bit).ok().filter(|half| *half < 2)
    }

    fn insert(&mut self, id: u64, amount: u64) {
        if let Some((half, halves)) = self.half_of(id).zip(self.halves.as_mut()) {
            halves[half].insert(id, amount);
        } else {
            let old = std::mem::replace(self, Self::leaf(id, amount));
            if !old.is_leaf_of(id) {
                let new = Self::leaf(id, amount);
                self.halves = Some(Box::new(if old.first < id { [old, new] } else { [new, old] }));
            }
        }
        self.summarize();
    }

    fn remove(&mut self, id: u64) {
        let Some((half, halves)) = self.half_of(id).zip(self.halves.as_mut()) else { return };
        if halves[half].is_leaf_of(id) {
            *self = std::mem::replace(&mut halves[1 - half], Self::leaf(0, 0));
        } else {
            halves[half].remove(id);
            self.summarize();
        }
    }

    fn summarize(&mut self) {
        if let Some([older, younger]) = self.halves.as_deref() {
            (self.first, self.least) = (older.first, older.least.min(younger.least));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_finds_what_a_scan_finds(steps in prop::collection::vec((0u64..24, 0u32..3, prop::option::of(0u64..8)), 0..100)) {
            let (mut tree, mut naive) = (AmountsByAge::default(), BTreeMap::new());
            for (number, turns, amount) in steps {
                let id = WaiterId(number.rotate_left(30 * turns));
                if let Some(amount) = amount {
                    tree.insert(id, amount);
                    naive.insert(id, amount);
                } else {
                    tree.remove(id);
                    naive.remove(&id);
                }
                prop_assert_eq!(tree.is_empty(), naive.is_empty());
                for most in 0..8 {
                    prop_assert_eq!(tree.first_up_to(most), naive.iter().find(|(_, it)| **it <= most).map(|(id, _)| *id));
                }
            }
        }
    }
}
