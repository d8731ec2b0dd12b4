//! Holds the payloads that the snapshot files of all groups name, and lets the store free the others.
//!
//! This looks at the disk, not at the running groups. So no way of adding or removing a snapshot or a group can forget a hold.

use std::collections::BTreeMap;

use willow_core::snapshot::payloads::named_in;
use willow_model::bugs::{self, Bug};
use willow_storage::payloads::{Hold, PayloadStore};
use willow_storage::snapshot::{SnapshotReader, SnapshotStore};

use super::directories;
use crate::payloads::id_of;
use crate::runtime::tasks::let_others_run;
use crate::{Config, GroupId, SnapshotError};

/// The payloads that a snapshot names.
#[derive(Debug)]
pub(crate) struct SnapshotHold {
    hold: Hold,
    bytes: u64,
}

impl SnapshotHold {
    /// Reads the whole snapshot. Blocks the thread.
    pub(crate) fn of(reader: &mut SnapshotReader, store: &PayloadStore) -> Result<Self, SnapshotError> {
        Self::reusing(reader, store.hold())
    }

    fn reusing(reader: &mut SnapshotReader, mut hold: Hold) -> Result<Self, SnapshotError> {
        let (mut ids, mut bytes) = (Vec::new(), 0);
        while let Some(chunk) = reader.next_chunk()? {
            let named = named_in(&chunk).map_err(|error| SnapshotError::Failed(error.to_string()))?;
            bytes += named.iter().map(|payload| u64::from(payload.len)).sum::<u64>();
            ids.extend(named.into_iter().map(id_of));
            let_others_run();
        }
        hold.replace(ids);
        Ok(Self { hold, bytes })
    }
}

/// A snapshot file. Its number alone is not enough, because a group that comes back to this node starts at 1 again.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct File {
    group: GroupId,
    id: u64,
    head: Vec<u8>,
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct PayloadHolds {
    files: BTreeMap<File, SnapshotHold>,
    /// The groups with a snapshot that could not be read at the last sweep.
    pub(crate) unreadable: Vec<GroupId>,
}

impl PayloadHolds {
    /// Frees the payloads that nothing names any more. If a snapshot cannot be read, it frees none. Returns false if a pause has
    /// kept some. Blocks the thread.
    pub(crate) fn sweep(&mut self, config: &Config, store: &PayloadStore) -> Result<bool, SnapshotError> {
        let sweep = store.begin_sweep();
        let (mut before, mut result) = (std::mem::take(&mut self.files), Ok(()));
        self.unreadable.clear();
        for group in directories::try_groups(config).map_err(|error| SnapshotError::Failed(error.to_string()))? {
            if let Err(error) = self.hold_group(config, group, store, &mut before) {
                self.unreadable.push(group);
                result = Err(error);
            }
        }
        if result.is_err() || bugs::is_on(Bug::PayloadNeverFreed) {
            self.files.append(&mut before);
        }
        result.map(|()| sweep.free_unheld())
    }

    fn hold_group(
        &mut self,
        config: &Config,
        group: GroupId,
        store: &PayloadStore,
        before: &mut BTreeMap<File, SnapshotHold>,
    ) -> Result<(), SnapshotError> {
        let mut unread = Vec::new();
        for reader in SnapshotStore::peek(config.vfs.as_ref(), &directories::dir(config, group))? {
            let file = File { group, id: reader.id(), head: reader.meta().to_vec() };
            match before.remove_entry(&file) {
                Some(known) => self.files.extend([known]),
                None => unread.push((file, reader)),
            }
        }
        for (file, mut reader) in unread {
            // A snapshot that is gone has named mostly the same payloads.
            let gone =
                before.extract_if(.., |gone, _| gone.group == group && !bugs::is_on(Bug::PayloadNeverFreed)).next();
            let hold = gone.map_or_else(|| store.lasting_hold(), |(_, gone)| gone.hold);
            self.files.insert(file, SnapshotHold::reusing(&mut reader, hold)?);
        }
        Ok(())
    }

    /// For each group, the bytes of the payloads of the snapshot that has the most.
    pub(crate) fn largest(&self) -> BTreeMap<GroupId, u64> {
        let mut largest = BTreeMap::<GroupId, u64>::new();
        for (file, hold) in &self.files {
            largest.entry(file.group).and_modify(|bytes| *bytes = hold.bytes.max(*bytes)).or_insert(hold.bytes);
        }
        largest
    }
}
