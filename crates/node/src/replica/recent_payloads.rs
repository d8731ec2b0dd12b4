//! Holds the payloads that a replica has stored since its newest snapshot began. The snapshot file holds all its other ones.

use parking_lot::Mutex;
use willow_core::Effect;
use willow_storage::payloads::{Hold, PayloadStore};

use crate::payloads::id_of;

#[derive(Debug)]
struct Generation {
    hold: Hold,
    bytes: u64,
}

impl Generation {
    fn new(store: &PayloadStore) -> Self {
        Self { hold: store.lasting_hold(), bytes: 0 }
    }
}

#[derive(Debug)]
pub(crate) struct RecentPayloads {
    store: PayloadStore,
    /// Those since the last snapshot began, whether it was finished or not.
    newest: Mutex<Generation>,
    /// The others.
    earlier: Mutex<Vec<Generation>>,
}

impl RecentPayloads {
    pub(super) fn new(store: PayloadStore) -> Self {
        Self { newest: Mutex::new(Generation::new(&store)), earlier: Mutex::default(), store }
    }

    /// Stores the payloads of an entry, without IO. Returns whether there were any. The caller has the lock of the machine, so
    /// that no read finds a reference before its payload.
    pub(super) fn put(&self, effects: &[Effect]) -> bool {
        let payloads = effects.iter().filter_map(|effect| match effect {
            Effect::StorePayload(payload, data) => Some((*payload, data)),
            _ => None,
        });
        if payloads.clone().next().is_none() {
            return false;
        }
        let mut newest = self.newest.lock();
        newest.bytes += payloads.clone().map(|(payload, _)| u64::from(payload.len)).sum::<u64>();
        let payloads = payloads.map(|(payload, data)| (id_of(payload), data.clone().into_shared()));
        self.store.put_all(payloads, &mut newest.hold);
        true
    }

    /// The bytes of all these payloads.
    pub(crate) fn bytes(&self) -> u64 {
        let newest = self.newest.lock().bytes;
        newest + self.earlier.lock().iter().map(|generation| generation.bytes).sum::<u64>()
    }

    /// A snapshot shows the machine as it is now. The caller has the lock of the machine.
    pub(crate) fn begin_snapshot(&self) {
        let before = std::mem::replace(&mut *self.newest.lock(), Generation::new(&self.store));
        self.earlier.lock().push(before);
    }

    /// This node has left the group. Callers may keep its replica for long, but not these payloads.
    pub(crate) fn release(&self) {
        self.begin_snapshot();
        self.snapshot_written();
    }

    /// The snapshot that began last is on disk. Blocks the thread.
    pub(crate) fn snapshot_written(&self) {
        let released = std::mem::take(&mut *self.earlier.lock());
        drop(released);
    }
}
