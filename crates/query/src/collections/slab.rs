//! Slots with numbers of type `u32`, in chunks that are freed when they are empty.
//!
//! Unlike a `Vec`, it never moves all its items, so growing neither takes long nor doubles the memory. A chunk with few
//! items stores only these items. So an index stays small even if its documents are scattered over the caller's table,
//! such as the channels of one queue among all channels. New items get the lowest free slot, so that high chunks become
//! empty.

use roaring::RoaringBitmap;

use crate::collections::cache_line::{LINE, prefetch, prefetch_all};

/// Slots per chunk.
const CHUNK: usize = 1024;
const WORDS: usize = CHUNK / 64;
/// Up to this many items of a chunk are in a sorted list. A larger chunk becomes a list again at a third of this.
const FEW_MAX: usize = 64;

/// Numbered slots; see the module. A free slot contains `T::default()`.
#[derive(Debug)]
pub(crate) struct Slab<T> {
    chunks: Vec<Chunk<T>>,
    /// Chunks with a free slot.
    open: RoaringBitmap,
    len: usize,
    full_chunks: usize,
    few_items: usize,
}

#[derive(Debug)]
enum Chunk<T> {
    Few(Option<Box<Few<T>>>),
    Full { items: Box<[T]>, used: Box<Used> },
}

/// The items of a chunk, ordered by their position in it.
#[derive(Debug)]
struct Few<T> {
    places: Vec<u16>,
    items: Vec<T>,
}

#[derive(Debug)]
struct Used {
    bits: [u64; WORDS],
    len: usize,
}

impl<T> Default for Slab<T> {
    fn default() -> Self {
        Self { chunks: Vec::new(), open: RoaringBitmap::new(), len: 0, full_chunks: 0, few_items: 0 }
    }
}

const fn split(slot: u32) -> (usize, usize) {
    (slot as usize / CHUNK, slot as usize % CHUNK)
}

impl<T: Default> Slab<T> {
    /// Number of used slots.
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// Bytes of the chunks, without memory that the items own.
    pub(crate) const fn memory_bytes(&self) -> usize {
        let full = self.full_chunks * (CHUNK * size_of::<T>() + size_of::<Used>() + 32);
        // A list has about a third more space than it needs.
        full + self.few_items * (size_of::<T>() + 2) * 4 / 3 + self.chunks.len() * size_of::<Chunk<T>>()
    }

    /// Puts `item` into the lowest free slot.
    pub(crate) fn add(&mut self, item: T) -> u32 {
        let chunk = self.open.min().unwrap_or(self.chunks.len() as u32) as usize;
        let offset = self.chunks.get(chunk).map_or(0, Chunk::vacant);
        let slot = (chunk * CHUNK + offset) as u32;
        self.put(slot, item);
        slot
    }

    /// Puts `item` into `slot`. If the slot is in use, returns false and changes nothing.
    pub(crate) fn put(&mut self, slot: u32, item: T) -> bool {
        let (chunk, offset) = split(slot);
        while self.chunks.len() <= chunk {
            self.open.insert(self.chunks.len() as u32);
            self.chunks.push(Chunk::Few(None));
        }
        let into = &mut self.chunks[chunk];
        match into {
            Chunk::Few(few) => {
                let few = few.get_or_insert_with(|| Box::new(Few { places: Vec::new(), items: Vec::new() }));
                let Err(at) = few.places.binary_search(&(offset as u16)) else {
                    return false;
                };
                few.places.insert(at, offset as u16);
                few.items.insert(at, item);
                self.few_items += 1;
                if few.places.len() > FEW_MAX {
                    self.few_items -= few.places.len();
                    self.full_chunks += 1;
                    into.fill();
                }
            }
            Chunk::Full { items, used } => {
                if !used.set(offset) {
                    return false;
                }
                items[offset] = item;
                if used.len == CHUNK {
                    self.open.remove(chunk as u32);
                }
            }
        }
        self.len += 1;
        true
    }

    /// Empties a slot, and returns its item.
    pub(crate) fn take(&mut self, slot: u32) -> Option<T> {
        let (chunk, offset) = split(slot);
        let from = self.chunks.get_mut(chunk)?;
        let item = match from {
            Chunk::Few(few) => {
                let list = few.as_deref_mut()?;
                let at = list.places.binary_search(&(offset as u16)).ok()?;
                list.places.remove(at);
                let item = list.items.remove(at);
                self.few_items -= 1;
                if list.places.is_empty() {
                    *few = None;
                    self.trim();
                }
                item
            }
            Chunk::Full { items, used } => {
                if !used.clear(offset) {
                    return None;
                }
                let item = std::mem::take(&mut items[offset]);
                if used.len + 1 == CHUNK {
                    self.open.insert(chunk as u32);
                }
                if used.len < FEW_MAX / 3 {
                    self.full_chunks -= 1;
                    self.few_items += used.len;
                    from.thin();
                }
                item
            }
        };
        self.len -= 1;
        Some(item)
    }

    /// Removes empty chunks at the end.
    fn trim(&mut self) {
        while matches!(self.chunks.last(), Some(Chunk::Few(None))) {
            self.chunks.pop();
            self.open.remove(self.chunks.len() as u32);
        }
    }

    /// Asks for the memory of a slot, which may be free.
    #[inline]
    pub(crate) fn prefetch(&self, slot: u32) {
        let (chunk, offset) = split(slot);
        if let Some(Chunk::Full { items, .. }) = self.chunks.get(chunk) {
            // An item that is not aligned may lie across two lines.
            if align_of::<T>() == LINE { prefetch(&items[offset]) } else { prefetch_all(&items[offset..=offset]) }
        }
    }

    /// The item in a slot. `None` if the slot is free.
    #[inline]
    pub(crate) fn get(&self, slot: u32) -> Option<&T> {
        let (chunk, offset) = split(slot);
        match self.chunks.get(chunk)? {
            Chunk::Full { items, used } => used.has(offset).then(|| &items[offset]),
            Chunk::Few(few) => few.as_ref()?.get(offset),
        }
    }
}

impl<T: Default> Chunk<T> {
    /// The lowest free position. 0 if there is none.
    fn vacant(&self) -> usize {
        match self {
            Self::Few(None) => 0,
            Self::Few(Some(few)) => {
                let gap = few.places.iter().enumerate().position(|(at, &offset)| at != usize::from(offset));
                gap.unwrap_or(few.places.len())
            }
            Self::Full { used, .. } => {
                let word = used.bits.iter().position(|&word| word != u64::MAX);
                word.map_or(0, |word| word * 64 + used.bits[word].trailing_ones() as usize)
            }
        }
    }

    /// Converts a list to an array.
    fn fill(&mut self) {
        let Self::Few(Some(few)) = self else { return };
        let mut items: Box<[T]> = std::iter::repeat_with(T::default).take(CHUNK).collect();
        let mut used = Box::new(Used { bits: [0; WORDS], len: 0 });
        for (offset, item) in few.places.drain(..).zip(few.items.drain(..)) {
            used.set(usize::from(offset));
            items[usize::from(offset)] = item;
        }
        *self = Self::Full { items, used };
    }

    /// Converts an array to a list.
    fn thin(&mut self) {
        let Self::Full { items, used } = self else {
            return;
        };
        let places: Vec<u16> = (0..CHUNK).filter(|&offset| used.has(offset)).map(|offset| offset as u16).collect();
        let items = places.iter().map(|&offset| std::mem::take(&mut items[usize::from(offset)])).collect();
        *self = Self::Few(Some(Box::new(Few { places, items })));
    }
}

impl<T> Few<T> {
    fn get(&self, offset: usize) -> Option<&T> {
        let at = self.places.binary_search(&(offset as u16)).ok()?;
        self.items.get(at)
    }
}

impl Used {
    #[inline]
    const fn has(&self, offset: usize) -> bool {
        self.bits[offset / 64] & (1 << (offset % 64)) != 0
    }

    const fn set(&mut self, offset: usize) -> bool {
        let vacant = !self.has(offset);
        self.bits[offset / 64] |= 1 << (offset % 64);
        self.len += vacant as usize;
        vacant
    }

    const fn clear(&mut self, offset: usize) -> bool {
        let taken = self.has(offset);
        self.bits[offset / 64] &= !(1 << (offset % 64));
        self.len -= taken as usize;
        taken
    }
}

/// For slots that are in use. The index only stores such numbers.
impl<T> std::ops::Index<u32> for Slab<T> {
    type Output = T;

    #[inline]
    fn index(&self, slot: u32) -> &T {
        let (chunk, offset) = split(slot);
        match &self.chunks[chunk] {
            Chunk::Full { items, .. } => &items[offset],
            Chunk::Few(few) => few.as_ref().and_then(|few| few.get(offset)).expect("only numbers in use are kept"),
        }
    }
}

impl<T> std::ops::IndexMut<u32> for Slab<T> {
    #[inline]
    fn index_mut(&mut self, slot: u32) -> &mut T {
        let (chunk, offset) = split(slot);
        match &mut self.chunks[chunk] {
            Chunk::Full { items, .. } => &mut items[offset],
            Chunk::Few(few) => {
                let few = few.as_mut().expect("only numbers in use are kept");
                let at = few.places.binary_search(&(offset as u16));
                &mut few.items[at.expect("only numbers in use are kept")]
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::{CHUNK, Slab};

    #[test]
    fn takes_the_lowest_free_slot_and_frees_chunks() {
        let mut slab = Slab::default();
        let count = 4 * CHUNK as u32;
        for item in 0..count {
            assert_eq!(slab.add(item), item);
        }
        assert_eq!(slab.take(700), Some(700));
        assert_eq!(slab.take(700), None);
        assert_eq!(slab.take(3), Some(3));
        assert_eq!((slab.add(1), slab.add(2), slab.add(3)), (3, 700, count));
        for slot in 10..=count {
            slab.take(slot);
        }
        assert_eq!((slab.len(), slab.chunks.len()), (10, 1));
        assert!(slab.memory_bytes() < 200, "{} bytes", slab.memory_bytes());
        assert_eq!((slab.get(3), slab.get(10), slab.get(u32::MAX)), (Some(&1), None, None));
    }

    #[test]
    fn a_slot_can_be_chosen() {
        let mut slab = Slab::default();
        assert!(slab.put(5_000, 'a'));
        assert!(!slab.put(5_000, 'b'));
        assert_eq!((slab.add('c'), slab[5_000], slab.len()), (0, 'a', 2));
        assert_eq!(slab.take(5_000), Some('a'));
        assert_eq!(slab.chunks.len(), 1);
    }

    #[test]
    fn scattered_items_take_little() {
        let mut slab = Slab::default();
        for slot in (0..1_000_000).step_by(1_000) {
            slab.put(slot, [1_u64; 8]);
        }
        assert!(slab.memory_bytes() < 1_000 * 64 * 2, "{} bytes", slab.memory_bytes());
    }

    #[test]
    fn agrees_with_a_map() {
        let (mut slab, mut map) = (Slab::default(), BTreeMap::new());
        let mut state = 1_u64;
        for round in 0..60_000_u32 {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            let slot = (state >> 40) as u32 % 3_000;
            let grow = (round / 15_000) % 2 == 0;
            match (state >> 33) % 4 {
                0 if grow => {
                    let lowest = (0..).find(|slot| !map.contains_key(slot)).expect("one is free");
                    assert_eq!(slab.add(round), lowest);
                    map.insert(lowest, round);
                }
                1 if grow => {
                    assert_eq!(slab.put(slot, round), !map.contains_key(&slot));
                    map.entry(slot).or_insert(round);
                }
                2 => {
                    if let Some(item) = map.get_mut(&slot) {
                        slab[slot] = round;
                        *item = round;
                    }
                    assert_eq!(slab.get(slot), map.get(&slot));
                }
                _ => assert_eq!(slab.take(slot), map.remove(&slot)),
            }
            assert_eq!(slab.len(), map.len());
        }
        for (slot, item) in map {
            assert_eq!(slab[slot], item);
            assert_eq!(slab.take(slot), Some(item));
        }
        assert!(slab.chunks.is_empty() && slab.memory_bytes() == 0);
    }
}
