//! What a writer knows to be stored, and which packs it no longer uses.
//!
//! A pack can be deleted only as a whole. So a pack with much garbage is *retired*: new backups do not refer to it, and upload
//! the blobs that they need from it again. It goes with the last backup that has it. Nothing is ever downloaded for this.

use std::collections::{BTreeMap, HashMap};

use roaring::RoaringBitmap;

use crate::{
    Id,
    catalog::{DAY_MS, time_of},
    format::{PackIndex, PackRef},
    pack::PACK_BYTES,
};

/// Packs below this size are merged, when there are more than [`MAX_SMALL_PACKS`] of them.
const SMALL_PACK_BYTES: u64 = PACK_BYTES / 16;
const MAX_SMALL_PACKS: usize = 64;

/// Names a pack within one [`Index`]. It is never given out twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PackNumber(u32);

/// The positions of the blobs that a backup uses, in each pack.
pub(crate) type Usage = BTreeMap<PackNumber, RoaringBitmap>;

#[derive(Default)]
pub(crate) struct Index {
    packs: BTreeMap<PackNumber, Pack>,
    blobs: HashMap<Id, (PackNumber, u32)>,
    next_number: u32,
}

#[derive(Default)]
struct Pack {
    /// `None` until it is uploaded.
    stored: Option<PackRef>,
    /// Of each blob.
    lengths: Vec<u32>,
    is_retired: bool,
}

/// Without the blobs.
impl std::fmt::Debug for Index {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Index({} blobs in {} packs)", self.blobs.len(), self.packs.len())
    }
}

impl Index {
    pub(crate) fn begin_pack(&mut self) -> PackNumber {
        let number = PackNumber(self.next_number);
        self.next_number += 1;
        self.packs.insert(number, Pack::default());
        number
    }

    /// Notes the next blob of a pack.
    pub(crate) fn add(&mut self, number: PackNumber, id: Id, length: u32) {
        let lengths = &mut self.packs.get_mut(&number).expect("an open pack is not forgotten").lengths;
        self.blobs.insert(id, (number, u32::try_from(lengths.len()).expect("packs are small")));
        lengths.push(length);
    }

    pub(crate) fn set_stored(&mut self, number: PackNumber, stored: PackRef) {
        self.packs.get_mut(&number).expect("an open pack is not forgotten").stored = Some(stored);
    }

    /// Adds a pack of an earlier writer.
    pub(crate) fn load(&mut self, stored: PackRef, index: &PackIndex) {
        let number = self.begin_pack();
        for (id, length) in index.frames.iter().flat_map(|frame| &frame.blobs) {
            self.add(number, *id, *length);
        }
        self.set_stored(number, stored);
    }

    /// Adds a blob to `usage`, and returns its length. `None` if it must be uploaded.
    pub(crate) fn mark(&self, id: &Id, usage: &mut Usage) -> Option<u32> {
        let &(number, position) = self.blobs.get(id)?;
        let pack = self.packs.get(&number).filter(|pack| !pack.is_retired)?;
        usage.entry(number).or_default().insert(position);
        Some(pack.lengths[position as usize])
    }

    /// Whether it has this blob, even if only in a retired pack.
    pub(crate) fn has(&self, id: &Id) -> bool {
        self.blobs.contains_key(id)
    }

    pub(crate) fn is_usable(&self, number: PackNumber) -> bool {
        self.packs.get(&number).is_some_and(|pack| !pack.is_retired)
    }

    pub(crate) fn stored(&self, number: PackNumber) -> Option<&PackRef> {
        self.packs.get(&number)?.stored.as_ref()
    }

    /// Forgets packs that are gone, or whose upload has failed.
    pub(crate) fn forget(&mut self, is_gone: impl Fn(PackNumber, Option<&PackRef>) -> bool) {
        let before = self.packs.len();
        self.packs.retain(|number, pack| !is_gone(*number, pack.stored.as_ref()));
        if self.packs.len() < before {
            self.blobs.retain(|_, (number, _)| self.packs.contains_key(number));
        }
    }

    /// Retires packs of which the newest backup uses less than half, and small ones if there are many. After a day, any garbage
    /// retires a pack, so that erased data does not stay for as long as its neighbours do.
    pub(crate) fn retire(&mut self, usage: &Usage, now_ms: u64) {
        let mut small = Vec::new();
        for (number, pack) in &mut self.packs {
            let (Some(used), Some(stored)) = (usage.get(number), &pack.stored) else { continue };
            let all_bytes: u64 = pack.lengths.iter().copied().map(u64::from).sum();
            let used_bytes: u64 = used.iter().map(|position| u64::from(pack.lengths[position as usize])).sum();
            let is_old = time_of(&stored.name).is_none_or(|time_ms| time_ms + DAY_MS <= now_ms);
            if used_bytes * 2 < all_bytes || is_old && used_bytes < all_bytes {
                pack.is_retired = true;
            } else if all_bytes < SMALL_PACK_BYTES {
                small.push(pack);
            }
        }
        if small.len() > MAX_SMALL_PACKS {
            small.into_iter().for_each(|pack| pack.is_retired = true);
        }
    }
}
