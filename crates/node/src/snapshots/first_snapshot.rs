//! The first snapshot of a group. Every group except the first two begins with one.
//!
//! ```text
//!  no files ──write──► snapshot at FIRST_ENTRY, no vote, empty log ──Group::open──► a follower that can be elected
//! ```
//! Each founding member writes the same snapshot itself, so nothing is copied between nodes. A member that comes later
//! has no snapshot. It cannot be elected, and gets the data from the leader.

use std::path::Path;
use std::sync::Arc;

use willow_core::Machine;
use willow_core::snapshot::{draft::Draft, payloads::named_in};
use willow_storage::log::Log;
use willow_storage::payloads::Hold;
use willow_storage::snapshot::{SnapshotStore, SnapshotWriter};
use willow_storage::vfs::Vfs;

use crate::payloads::{Payloads, id_of};
use crate::record::{self, EntryId, Members, SnapshotHead};
use crate::runtime::tasks::let_others_run;
use crate::snapshots;
use crate::{Config, GroupId, SnapshotError};

/// The entry that the first snapshot stands for. It is the same in every group, and belongs to no log.
pub(crate) const FIRST_ENTRY: EntryId = EntryId { term: 0, node: 0, index: 0 };

/// Whether this node has a replica of the group, or once had one. Then it must not write the first snapshot again: the
/// group has continued, and this node may have voted in it. Blocks the thread.
pub(crate) fn is_known(config: &Config, log: &Log, group: GroupId) -> bool {
    log.groups().contains(&group.0) || has_snapshot(config.vfs.as_ref(), &snapshots::dir(config, group))
}

/// Whether there is a complete snapshot in `dir`. Blocks the thread.
pub(crate) fn has_snapshot(vfs: &dyn Vfs, dir: &Path) -> bool {
    vfs.list(dir).is_ok_and(|names| names.iter().any(|name| name.ends_with(".snap")))
}

/// Writes the first snapshot of `group`, with the state of `machine`. After a crash, it is there completely or not at
/// all. Blocks the thread.
pub(crate) fn write(
    config: &Config,
    group: GroupId,
    members: Members,
    machine: &mut Machine,
    payloads: &Payloads,
) -> Result<(), SnapshotError> {
    let mut writer = create(config, group, members)?;
    machine.end_drafts();
    let mut reader = machine.snapshot_begin();
    while let Some(chunk) = machine.snapshot_next(&mut reader, config.snapshot_chunk_bytes) {
        writer.write_chunk(&chunk)?;
        let_others_run();
    }
    payloads.flush()?;
    writer.finish()?;
    Ok(())
}

fn create(config: &Config, group: GroupId, members: Members) -> Result<SnapshotWriter, SnapshotError> {
    let store = SnapshotStore::open(Arc::clone(&config.vfs), &snapshots::dir(config, group), config.snapshots);
    let head = SnapshotHead { group: group.0, last: Some(FIRST_ENTRY), members_at: Some(FIRST_ENTRY), members };
    Ok(store.map_err(failed)?.create(&record::encode(&head).map_err(failed)?)?)
}

/// The file of a [`Draft`]. Dropping it removes the file, and may take long. All methods block the thread.
#[derive(Debug)]
pub(crate) struct DraftFile {
    pub(crate) draft: Draft,
    pub(crate) members: Members,
    writer: SnapshotWriter,
    /// The file also names the payloads of rows that are gone by now. They are sent with it.
    hold: Hold,
}

impl DraftFile {
    pub(crate) fn create(
        config: &Config,
        group: GroupId,
        members: Members,
        draft: Draft,
        payloads: &Payloads,
    ) -> Result<Self, SnapshotError> {
        let writer = create(config, group, members.clone())?;
        Ok(Self { draft, members, writer, hold: payloads.store.hold() })
    }

    /// No payload may have been freed since the chunks were read.
    pub(crate) fn append(&mut self, chunks: &[Vec<u8>]) -> Result<(), SnapshotError> {
        for chunk in chunks {
            self.hold.add(&named_in(chunk).map_err(failed)?.into_iter().map(id_of).collect::<Vec<_>>());
            self.writer.write_chunk(chunk)?;
        }
        Ok(())
    }

    /// Like [`write`], but only adds what the draft lacks. The hold can be dropped.
    pub(crate) fn finish(
        self,
        config: &Config,
        machine: &mut Machine,
        payloads: &Payloads,
    ) -> Result<Hold, SnapshotError> {
        let Self { draft, mut writer, hold, .. } = self;
        draft.finish(machine, config.snapshot_chunk_bytes, |chunk| writer.write_chunk(chunk))?;
        payloads.flush()?;
        writer.finish()?;
        Ok(hold)
    }
}

fn failed(error: impl std::fmt::Display) -> SnapshotError {
    SnapshotError::Failed(error.to_string())
}

#[cfg(all(test, feature = "sim"))]
mod tests;
