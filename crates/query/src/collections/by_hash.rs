//! Hash tables of numbers that stand for other data.
//!
//! A hash table that grows moves all its entries. With a million entries, a single insertion would take long. So a
//! large table is divided into parts that grow one by one.

use hashbrown::HashTable;

use crate::threshold::in_tests;

/// Up to this many entries are in a single part, because most tables are small.
const ONE_PART_MAX: usize = in_tests(20, 1 << 12);
/// Number of parts of a larger table. The first bits of the hash select the part.
const PARTS: usize = 1 << PART_BITS;
const PART_BITS: u32 = 8;

/// A hash table of numbers. The caller keeps the data that the numbers stand for.
#[derive(Debug, Default)]
pub struct NumbersByHash {
    /// Each entry includes its hash. So most searches and all growth do not need the data behind the number.
    parts: Vec<HashTable<(u32, u32)>>,
    len: usize,
}

impl NumbersByHash {
    /// The number of entries.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Whether the table is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Allocated bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let entries = self.parts.iter().map(HashTable::capacity).sum::<usize>();
        self.parts.len() * size_of::<HashTable<(u32, u32)>>() + entries * 10
    }

    /// The number that has this hash and for which `is` returns true.
    #[inline]
    #[must_use]
    pub fn find(&self, hash: u32, mut is: impl FnMut(u32) -> bool) -> Option<u32> {
        let part = self.parts.get(self.part(hash))?;
        part.find(spread(hash), |&(other, number)| other == hash && is(number)).map(|&(_, number)| number)
    }

    /// Adds a number, which must not be in the table yet.
    pub fn insert(&mut self, hash: u32, number: u32) {
        match self.parts.len() {
            0 => self.parts = vec![HashTable::new()],
            1 if self.len >= ONE_PART_MAX => self.divide_into(PARTS),
            _ => {}
        }
        self.put(hash, number);
        self.len += 1;
    }

    /// Removes a number. Frees memory when most of it is unused.
    pub fn remove(&mut self, hash: u32, number: u32) {
        let part = self.part(hash);
        let Some(part) = self.parts.get_mut(part) else { return };
        let Ok(entry) = part.find_entry(spread(hash), |&(_, other)| other == number) else { return };
        entry.remove();
        if part.capacity() > 64 && part.len() * 4 < part.capacity() {
            part.shrink_to(part.len() * 2, |&(hash, _)| spread(hash));
        }
        self.len -= 1;
        if self.parts.len() > 1 && self.len < ONE_PART_MAX / 4 {
            self.divide_into(1);
        }
    }

    fn part(&self, hash: u32) -> usize {
        if self.parts.len() > 1 { (hash >> (u32::BITS - PART_BITS)) as usize } else { 0 }
    }

    fn put(&mut self, hash: u32, number: u32) {
        let part = self.part(hash);
        self.parts[part].insert_unique(spread(hash), (hash, number), |&(hash, _)| spread(hash));
    }

    fn divide_into(&mut self, parts: usize) {
        let capacity = 2 * self.len / parts;
        let new = std::iter::repeat_with(|| HashTable::with_capacity(capacity)).take(parts).collect();
        for part in std::mem::replace(&mut self.parts, new) {
            part.into_iter().for_each(|(hash, number)| self.put(hash, number));
        }
    }
}

/// The table uses the top bits of a 64-bit hash, so this spreads 32 bits over them.
const fn spread(hash: u32) -> u64 {
    (hash as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Many numbers share a hash, and the table grows beyond one part and shrinks again. It must always agree with a
    /// map.
    #[test]
    fn agrees_with_a_map_while_it_grows_and_shrinks() {
        let (mut numbers, mut map) = (NumbersByHash::default(), BTreeMap::new());
        let hash = |number: u32| (number / 2).wrapping_mul(0x9E37_79B1);
        let mut parts = Vec::new();
        for round in 0..4_000_u32 {
            let number = round * 7 % 300;
            let grows = (round / 1_000).is_multiple_of(2);
            if grows && map.insert(number, ()).is_none() {
                numbers.insert(hash(number), number);
            } else if !grows && map.remove(&number).is_some() {
                numbers.remove(hash(number), number);
            }
            let found = (0..300).filter(|&number| numbers.find(hash(number), |other| other == number).is_some());
            assert!(found.eq(map.keys().copied()), "round {round}");
            assert_eq!(numbers.len(), map.len());
            parts.push(numbers.parts.len());
        }
        parts.dedup();
        assert_eq!(parts, [1, PARTS, 1, PARTS, 1]);
    }
}
