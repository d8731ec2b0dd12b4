//! What a store knows in memory: where each payload is, who holds it, and how much of each file is in use.
//!
//! All maps are trees, because a hash table with millions of entries would pause its callers when it grows.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::PayloadStats;
use super::format::{HEADER, Listed, PayloadId};

/// Where the bytes of a payload are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) file: u32,
    pub(super) offset: u32,
    pub(super) len: u32,
}

impl Place {
    pub(super) const fn of(file: u32, listed: Listed) -> Self {
        Self { file, offset: listed.offset, len: listed.len }
    }

    fn file_bytes(self) -> u64 {
        HEADER as u64 + u64::from(self.len)
    }
}

#[derive(Debug, Default)]
struct Entry {
    place: Option<Place>,
    holds: u32,
}

/// What may happen to a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileState {
    /// The writer appends to it.
    Open,
    /// It has an index.
    Sealed,
    /// A crash or a failed write has left it without an index. Its sync may have failed, so its payloads are copied.
    Unsealed,
    /// What could be read of it was copied. It stays until the rest is repaired or freed.
    Compacted,
    /// It could not be read completely at the start. It stays, because the next start may find more in it.
    Unreadable,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct File {
    pub(super) state: FileState,
    pub(super) bytes: u64,
    pub(super) live_bytes: u64,
    /// A failed write may have left data after `bytes`.
    pub(super) has_torn_tail: bool,
    /// It is compacted however little of it is unused: see [`super::scrub`].
    pub(super) is_scrubbed: bool,
}

impl File {
    pub(super) const fn new(state: FileState, bytes: u64) -> Self {
        Self { state, bytes, live_bytes: 0, has_torn_tail: false, is_scrubbed: false }
    }
}

pub(super) enum Lookup {
    InMemory(Arc<[u8]>),
    OnDisk(Place),
    Absent,
}

/// Payloads that are written together.
pub(super) type Batch = Vec<(PayloadId, Arc<[u8]>)>;

/// Payloads in memory, oldest first.
#[derive(Debug, Default)]
pub(super) struct InMemory {
    by_id: BTreeMap<PayloadId, Arc<[u8]>>,
    /// May also have ids that were removed.
    order: VecDeque<PayloadId>,
    bytes: u64,
}

impl InMemory {
    fn push(&mut self, id: PayloadId, bytes: Arc<[u8]>) {
        if !self.by_id.contains_key(&id) {
            self.bytes += bytes.len() as u64;
            self.by_id.insert(id, bytes);
            self.order.push_back(id);
        }
    }

    pub(super) fn get(&self, id: PayloadId) -> Option<Arc<[u8]>> {
        self.by_id.get(&id).cloned()
    }

    fn remove(&mut self, id: PayloadId) -> Option<Arc<[u8]>> {
        let removed = self.by_id.remove(&id)?;
        self.bytes -= removed.len() as u64;
        Some(removed)
    }

    fn shrink_to(&mut self, bytes: u64) {
        while self.bytes > bytes
            && let Some(oldest) = self.order.pop_front()
        {
            self.remove(oldest);
        }
    }

    /// The number of positions in the order.
    pub(super) fn positions(&self) -> usize {
        self.order.len()
    }

    /// The oldest payloads, about `bytes` in total, and the number of their positions.
    pub(super) fn oldest(&self, bytes: u64) -> (Batch, usize) {
        let (mut batch, mut size, mut positions) = (Vec::new(), 0, 0);
        for id in &self.order {
            positions += 1;
            let Some(payload) = self.by_id.get(id) else { continue };
            batch.push((*id, Arc::clone(payload)));
            size += payload.len() as u64;
            if size >= bytes {
                break;
            }
        }
        (batch, positions)
    }

    pub(super) fn forget_positions(&mut self, positions: usize) {
        self.order.drain(..positions);
    }
}

#[derive(Debug, Default)]
pub(super) struct Index {
    entries: BTreeMap<PayloadId, Entry>,
    pub(super) files: BTreeMap<u32, File>,
    pub(super) unwritten: InMemory,
    /// The unwritten payloads that also have a copy on disk. They are written only if that is damaged.
    duplicates: BTreeSet<PayloadId>,
    cache: InMemory,
    /// The payloads without a hold, each with the number of the last sweep that began before its release.
    pub(super) unheld: BTreeMap<PayloadId, u64>,
    /// The payloads that are held, but have no intact copy.
    pub(super) missing: BTreeSet<PayloadId>,
    pub(super) sweeps: u64,
    pub(super) pauses: usize,
    /// The epoch of new holds.
    pub(super) epoch: u64,
    /// The number of holds of each epoch, without the lasting ones.
    pub(super) temporary_holds: BTreeMap<u64, usize>,
}

impl Index {
    pub(super) fn look_up(&self, id: PayloadId) -> Lookup {
        let Some(entry) = self.entries.get(&id) else { return Lookup::Absent };
        match self.unwritten.by_id.get(&id).or_else(|| self.cache.by_id.get(&id)) {
            Some(bytes) => Lookup::InMemory(Arc::clone(bytes)),
            None => entry.place.map_or(Lookup::Absent, Lookup::OnDisk),
        }
    }

    pub(super) fn place(&self, id: PayloadId) -> Option<Place> {
        self.entries.get(&id)?.place
    }

    pub(super) fn hold(&mut self, id: PayloadId) {
        let entry = self.entries.entry(id).or_insert_with(|| {
            self.missing.insert(id);
            Entry::default()
        });
        entry.holds += 1;
        if entry.holds == 1 {
            self.unheld.remove(&id);
        }
    }

    pub(super) fn release(&mut self, id: PayloadId) {
        let Some(entry) = self.entries.get_mut(&id) else { return };
        entry.holds -= 1;
        if entry.holds == 0 {
            self.unheld.insert(id, self.sweeps);
        }
    }

    /// Lets a known payload be written, unless it turns out to have an intact copy on disk.
    pub(super) fn put(&mut self, id: PayloadId, bytes: Arc<[u8]>) {
        let state = self.place(id).and_then(|place| self.files.get(&place.file)).map(|file| file.state);
        let has_copy = !self.missing.remove(&id) && matches!(state, Some(FileState::Open | FileState::Sealed));
        if has_copy && !self.unwritten.by_id.contains_key(&id) {
            self.duplicates.insert(id);
        }
        self.unwritten.push(id, bytes);
    }

    /// Where this unwritten payload has a copy that would be enough.
    pub(super) fn duplicate_of(&self, id: PayloadId) -> Option<Place> {
        self.duplicates.get(&id).and_then(|id| self.place(*id))
    }

    /// Lets a payload be written again, if it still is at this place.
    pub(super) fn copy(&mut self, id: PayloadId, from: Place, bytes: Arc<[u8]>) {
        if self.place(id) == Some(from) {
            self.missing.remove(&id);
            self.duplicates.remove(&id);
            self.unwritten.push(id, bytes);
        }
    }

    /// A read at this place has failed. Returns false if the payload is somewhere else by now.
    pub(super) fn note_damage(&mut self, id: PayloadId, place: Place) -> bool {
        let is_there = self.place(id) == Some(place) && !self.unwritten.by_id.contains_key(&id);
        if is_there {
            self.missing.insert(id);
        }
        is_there
    }

    /// Adds a payload that was found at the start. It replaces a copy in an older file.
    pub(super) fn found(&mut self, id: PayloadId, place: Place) {
        self.entries.entry(id).or_default();
        self.unheld.insert(id, self.sweeps);
        self.move_to(id, Some(place));
    }

    /// A payload is durable at this place.
    pub(super) fn written(&mut self, id: PayloadId, place: Place, cache_bytes: u64) {
        let Some(bytes) = self.unwritten.remove(id) else { return };
        self.duplicates.remove(&id);
        self.move_to(id, Some(place));
        self.cache.push(id, bytes);
        self.cache.shrink_to(cache_bytes);
    }

    pub(super) fn free(&mut self, id: PayloadId) {
        self.move_to(id, None);
        self.entries.remove(&id);
        self.unheld.remove(&id);
        self.missing.remove(&id);
        self.duplicates.remove(&id);
        self.unwritten.remove(id);
    }

    fn move_to(&mut self, id: PayloadId, place: Option<Place>) {
        let Some(entry) = self.entries.get_mut(&id) else { return };
        if let Some(old) = std::mem::replace(&mut entry.place, place) {
            self.files.entry(old.file).and_modify(|file| file.live_bytes -= old.file_bytes());
        }
        if let Some(new) = place {
            self.files.entry(new.file).and_modify(|file| file.live_bytes += new.file_bytes());
        }
    }

    pub(super) fn set_state(&mut self, file: u32, state: FileState) {
        self.files.entry(file).and_modify(|file| file.state = state);
    }

    pub(super) const fn unwritten_bytes(&self) -> u64 {
        self.unwritten.bytes
    }

    pub(super) fn stats(&self) -> PayloadStats {
        PayloadStats {
            payloads: self.entries.len() as u64,
            file_bytes: self.files.values().map(|file| file.bytes).sum(),
            unwritten_bytes: self.unwritten.bytes,
            missing: self.missing.len() as u64,
        }
    }
}
