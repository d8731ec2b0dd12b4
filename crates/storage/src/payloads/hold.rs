//! Guards that keep payloads from being freed. They exist only in memory: after a start, the caller holds again what it needs.

use std::collections::btree_map::Entry;

use super::{PayloadId, PayloadStore};

/// So many payloads are changed with one lock of the index, so that a large hold delays no other caller.
pub(super) const AT_ONCE: usize = 32;

/// Keeps its payloads in the store until it is dropped.
pub struct Hold {
    store: PayloadStore,
    ids: Vec<PayloadId>,
    /// `None` for a lasting hold.
    epoch: Option<u64>,
}

/// Stands for the temporary holds that existed at one moment.
#[derive(Clone, Copy, Debug)]
pub struct HoldEpoch(u64);

/// No payload is freed until this is dropped. For the short time in which the caller does not know yet what to hold.
#[derive(Debug)]
pub struct Pause(PayloadStore);

impl PayloadStore {
    /// A temporary hold without payloads, for work such as a transfer.
    #[must_use]
    pub fn hold(&self) -> Hold {
        let mut index = self.index();
        let epoch = index.epoch;
        *index.temporary_holds.entry(epoch).or_default() += 1;
        Hold { store: self.clone(), ids: Vec::new(), epoch: Some(epoch) }
    }

    /// A hold without payloads that may never be dropped. It belongs to no [`HoldEpoch`].
    #[must_use]
    pub fn lasting_hold(&self) -> Hold {
        Hold { store: self.clone(), ids: Vec::new(), epoch: None }
    }

    /// The temporary holds that exist now. `None` during a [`Pause`], because its hold is yet to come.
    #[must_use]
    pub fn end_hold_epoch(&self) -> Option<HoldEpoch> {
        let mut index = self.index();
        index.epoch += 1;
        (index.pauses == 0).then(|| HoldEpoch(index.epoch - 1))
    }

    /// Whether all these holds have been dropped.
    #[must_use]
    pub fn is_released(&self, epoch: HoldEpoch) -> bool {
        self.index().temporary_holds.range(..=epoch.0).next().is_none()
    }

    /// See [`Pause`].
    #[must_use]
    pub fn pause(&self) -> Pause {
        self.index().pauses += 1;
        Pause(self.clone())
    }
}

impl Hold {
    /// Holds these payloads, too. Those that the store does not have count as missing.
    pub fn add(&mut self, ids: &[PayloadId]) {
        for some in ids.chunks(AT_ONCE) {
            self.store.step(|index| some.iter().for_each(|id| index.hold(*id)));
        }
        self.ids.extend_from_slice(ids);
    }

    /// Holds exactly these payloads from now on. Only the difference touches the index, which the machine needs, too.
    pub fn replace(&mut self, mut ids: Vec<PayloadId>) {
        ids.sort_unstable();
        ids.dedup();
        self.ids.sort_unstable();
        let mut old = std::mem::take(&mut self.ids).into_iter().peekable();
        let (mut added, mut released) = (Vec::new(), self.store.lasting_hold());
        for id in &ids {
            released.ids.extend(std::iter::from_fn(|| old.next_if(|old| old < id)));
            if old.next_if_eq(id).is_none() {
                added.push(*id);
            }
        }
        released.ids.extend(old);
        self.add(&added);
        self.ids = ids;
    }

    /// The index has counted this hold already.
    pub(super) fn note(&mut self, id: PayloadId) {
        self.ids.push(id);
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        // In the order of the index, most steps find their entries in the CPU's cache.
        self.ids.sort_unstable();
        for some in self.ids.chunks(AT_ONCE) {
            self.store.step(|index| some.iter().for_each(|id| index.release(*id)));
            std::thread::yield_now();
        }
        if let Some(epoch) = self.epoch
            && let Entry::Occupied(mut holds) = self.store.index().temporary_holds.entry(epoch)
        {
            *holds.get_mut() -= 1;
            if *holds.get() == 0 {
                holds.remove();
            }
        }
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        self.0.index().pauses -= 1;
    }
}

/// Without the ids.
impl std::fmt::Debug for Hold {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hold").field("payloads", &self.ids.len()).finish_non_exhaustive()
    }
}
