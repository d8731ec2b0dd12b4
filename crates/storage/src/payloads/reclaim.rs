//! Frees the payloads that nobody holds, and returns their disk space.

use std::ops::ControlFlow;

use super::hold::AT_ONCE;
use super::index::{File, FileState, Index, Place};
use super::{PayloadId, PayloadStore, is_damage};
use crate::error::{IoError, PayloadError};

/// A sweep that has begun. Before it ends, the caller holds the payloads that its own files name. A payload whose hold is dropped
/// meanwhile survives, because a file that the caller has not seen may name it.
#[derive(Debug)]
pub struct Sweep {
    store: PayloadStore,
    number: u64,
}

impl Sweep {
    /// Frees the payloads that had no hold since the sweep began. Returns false if it has stopped early at a [`super::Pause`].
    pub fn free_unheld(self) -> bool {
        let mut from = PayloadId::default();
        loop {
            match self.store.step(|index| self.free_some(index, from)) {
                ControlFlow::Continue(next) => from = next,
                ControlFlow::Break(is_complete) => return is_complete,
            }
            std::thread::yield_now();
        }
    }

    fn free_some(&self, index: &mut Index, from: PayloadId) -> ControlFlow<bool, PayloadId> {
        if index.pauses > 0 {
            return ControlFlow::Break(false);
        }
        let some: Vec<_> = index.unheld.range(from..).take(AT_ONCE).map(|(id, after)| (*id, *after)).collect();
        some.iter().filter(|(_, after)| *after < self.number).for_each(|(id, _)| index.free(*id));
        some.get(AT_ONCE - 1).map_or(ControlFlow::Break(true), |(last, _)| ControlFlow::Continue(*last))
    }
}

impl PayloadStore {
    /// See [`Sweep`].
    #[must_use]
    pub fn begin_sweep(&self) -> Sweep {
        let mut index = self.index();
        index.sweeps += 1;
        Sweep { store: self.clone(), number: index.sweeps }
    }

    /// Removes one file without payloads in use, or else compacts one that is less than half in use or is scrubbed. Returns false
    /// if there is none. Blocks the thread.
    pub fn reclaim(&self) -> Result<bool, IoError> {
        let mut writer = self.writer();
        if writer.is_closed {
            return Ok(false);
        }
        let find = |is_due: fn(&File) -> bool| self.index().files.iter().find(|(_, file)| is_due(file)).map(|it| *it.0);
        if let Some(file) = find(|file| file.live_bytes == 0 && file.state != FileState::Unreadable) {
            writer.abandon(file);
            return self.remove_file(file).map(|()| true);
        }
        let is_sparse: fn(&File) -> bool = |file| file.state == FileState::Sealed && 2 * file.live_bytes < file.bytes;
        let is_scrubbed: fn(&File) -> bool = |file| file.state == FileState::Sealed && file.is_scrubbed;
        let is_unsealed: fn(&File) -> bool = |file| file.state == FileState::Unsealed;
        let Some(file) = [is_unsealed, is_sparse, is_scrubbed].into_iter().find_map(find) else {
            return Ok(false);
        };
        let payloads = match self.list(file) {
            Err(error) if is_damage(&error) => Vec::new(),
            listing => listing?.payloads,
        };
        // Other unwritten payloads are left alone, because a full disk may have space only for these.
        let (mut copied, mut copied_bytes) = (Vec::new(), 0);
        for (id, place) in payloads.into_iter().map(|listed| (listed.id, Place::of(file, listed))) {
            if self.index().place(id) != Some(place) {
                continue;
            }
            match self.read_at(id, place) {
                Ok(bytes) => self.index().copy(id, place, bytes),
                Err(PayloadError::Io(error)) => return Err(error),
                Err(PayloadError::Absent | PayloadError::Damaged { .. }) => drop(self.index().note_damage(id, place)),
            }
            copied.push(id);
            copied_bytes += u64::from(place.len);
            if copied_bytes >= self.0.options.batch_bytes {
                self.flush_only_with(&mut writer, &std::mem::take(&mut copied))?;
                copied_bytes = 0;
            }
        }
        self.flush_only_with(&mut writer, &copied)?;
        self.index().set_state(file, FileState::Compacted);
        Ok(true)
    }
}
