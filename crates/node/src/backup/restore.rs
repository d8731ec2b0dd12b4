//! Creates a new cluster from a backup.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use willow_core::access::AccessControl;
use willow_core::command::Initialize;
use willow_core::snapshot::backup::{NewCluster, RestoringSpace, check, space_start};
use willow_core::space_list::PartitionRole;
use willow_core::space_list::RestoredSpace;
use willow_core::{LogVersion, Machine, SpaceNumber};
use willow_model::Revision;
use willow_storage::log::{Log, Record};
use willow_storage::payloads::PayloadStore;
use willow_storage::snapshot::{SnapshotStore, SnapshotWriter};
use willow_storage::vfs::{OpenMode, Vfs};

use super::file::{Next, Reader};
use super::restore_error::{RestoreError, bad, write};
use super::{BackupContents, BackupSpace};
use crate::disk::group_log::key;
use crate::disk::identity::{Identity, RESTORING, is_half_restored};
use crate::payloads::Payloads;
use crate::payloads::stream::PayloadReceiver;
use crate::record::{self, EntryId, Members, SnapshotHead};
use crate::runtime::clock::secret;
use crate::runtime::tasks::let_others_run;
use crate::{Config, GroupId, ProposeError, ReadError, small_file, snapshots};

/// How much greater than the last known revision new ones must be, if there may have been others since. No cluster has made four
/// billion changes.
const UNKNOWN_REVISIONS: u64 = 1 << 32;
/// The last entry before the log of a restored group begins.
const FIRST: EntryId = EntryId { term: 1, node: 1, index: 1 };

/// Creates a new cluster with one node from a backup, in an empty data directory. Afterwards, start the node with this
/// directory. Blocks the thread. Returns what was restored.
///
/// `peer_addr` is the address at which other nodes will reach it, if any. If `only` is empty, all spaces of the backup are
/// restored. The space `default` is empty if it is not among them.
///
/// If a restore is interrupted, no node starts with the directory, but the next restore begins again.
///
/// # Errors
/// See [`RestoreError`].
pub fn restore(
    config: &Config,
    backup: &Path,
    peer_addr: &str,
    only: &[String],
) -> Result<BackupContents, RestoreError> {
    let (vfs, dir) = (config.vfs.as_ref(), config.data_dir.as_path());
    let interrupted = is_interrupted(vfs, dir)?;
    // The backup is read twice. First, this checks that it is complete and valid. Then it is written.
    let contents = choose(read_all(backup)?, only)?;
    let mut identity = Identity::new(config.entropy.draw().max(1));
    (identity.cluster, identity.node) = (config.entropy.draw().max(1), FIRST.node);
    let to = Initialize { cluster: identity.cluster, secret: secret(config.entropy.as_ref()) };
    let revision = first_revision(contents.revision, config.clock.now_ms());
    let revision = revision.ok_or_else(|| bad("its revisions are used up"))?;
    let log_version = LogVersion(contents.log_version);
    let new = NewCluster::new(&to, log_version, contents.last_waiter, Revision(revision)).map_err(bad)?;
    if interrupted {
        remove_parts(config).map_err(write)?;
    } else {
        let mark = || -> io::Result<()> {
            vfs.open(&dir.join(RESTORING), OpenMode::CreateNew)?.sync_data()?;
            vfs.sync_dir(dir)
        };
        mark().map_err(write)?;
    }
    write_data(config, backup, peer_addr, &new, &contents)?;
    write_catalogue(config, peer_addr, &new, &contents)?;
    write_log(config)?;
    // This makes the directory that of a member. Then the mark has no meaning any more.
    identity.write(vfs, dir).map_err(write)?;
    vfs.remove(&dir.join(RESTORING)).map_err(write)?;
    Ok(contents)
}

/// The first revision after `last`, if later ones may have been lost: for a restore, or when the nodes of a space are gone.
///
/// Other clusters may have been restored since, even from the same backup. Only the clock orders them: no cluster makes a thousand
/// changes in each millisecond, so its revisions stay behind the time in µs. If the clock is too far behind, `last` is all that is known.
pub(crate) fn first_revision(last: u64, now_ms: u64) -> Option<u64> {
    let by_clock = now_ms.saturating_mul(1000);
    if by_clock > last.max(UNKNOWN_REVISIONS * 2) { Some(by_clock) } else { last.checked_add(UNKNOWN_REVISIONS) }
}

/// Like [`restore`], but replaces the data of a stopped node.
pub(crate) fn restore_in_place(
    config: &Config,
    backup: &Path,
    peer_addr: &str,
) -> Result<BackupContents, RestoreError> {
    let (vfs, dir) = (config.vfs.as_ref(), config.data_dir.as_path());
    read_all(backup)?;
    small_file::replace(vfs, dir, RESTORING, &[]).and_then(|()| Identity::remove(vfs, dir)).map_err(write)?;
    restore(config, backup, peer_addr, &[])
}

/// Whether an earlier restore into this directory was interrupted. Otherwise, it must be empty.
fn is_interrupted(vfs: &dyn Vfs, dir: &Path) -> Result<bool, RestoreError> {
    vfs.create_dir_all(dir).map_err(write)?;
    let names = vfs.list(dir).map_err(write)?;
    let is_interrupted = is_half_restored(&names);
    if is_interrupted || names.is_empty() { Ok(is_interrupted) } else { Err(RestoreError::NotEmpty) }
}

/// Removes the log, the snapshots and the payloads.
fn remove_parts(config: &Config) -> io::Result<()> {
    for group in snapshots::groups(config).into_iter().chain([GroupId::CATALOGUE, GroupId::DATA]) {
        let dir = snapshots::dir(config, group);
        config.vfs.create_dir_all(&dir)?;
        for name in config.vfs.list(&dir)? {
            config.vfs.remove(&dir.join(name))?;
        }
        config.vfs.sync_dir(&dir)?;
    }
    PayloadStore::remove(config.vfs.as_ref(), &config.payload_dir()).map_err(io::Error::other)?;
    Log::remove(config.vfs.as_ref(), &config.log_dir()).map_err(io::Error::other)
}

/// Checks the whole backup.
fn read_all(backup: &Path) -> Result<BackupContents, RestoreError> {
    let mut reader = Reader::open(backup)?;
    loop {
        match reader.next()? {
            Next::Chunk(chunk) => check(&chunk).map_err(bad)?,
            Next::End(contents) => return Ok(contents),
        }
    }
}

/// Leaves only the chosen spaces in the contents.
fn choose(mut contents: BackupContents, only: &[String]) -> Result<BackupContents, RestoreError> {
    let has = |name: &&String| contents.spaces.iter().any(|space| space.name == **name);
    if let Some(name) = only.iter().find(|name| !has(name)) {
        let spaces = contents.spaces.into_iter().map(|space| space.name).collect();
        return Err(RestoreError::NoSuchSpace { name: name.clone(), spaces });
    }
    let is_chosen = |space: &BackupSpace| only.is_empty() || only.contains(&space.name);
    let chosen: BTreeSet<u64> = contents.spaces.iter().filter(|it| is_chosen(it)).map(|space| space.number).collect();
    // Isolated queues belong to the space that they come from.
    let has_queue_of = |space: &BackupSpace| space.made_for.as_ref().is_some_and(|of| chosen.contains(&of.space.0));
    let is_partition = |space: &BackupSpace| matches!(space.role, Some(PartitionRole::Partition { home, .. }) if chosen.contains(&home.0));
    contents.spaces.retain(|space| is_chosen(space) || has_queue_of(space) || is_partition(space));
    if !only.is_empty() {
        contents.access.clear();
    }
    Ok(contents)
}

/// A space of a backup that was checked.
pub(crate) struct ChosenSpace {
    file: PathBuf,
    number: SpaceNumber,
    pub(crate) contents: BackupContents,
}

impl ChosenSpace {
    /// Checks the whole backup, and finds the space `name` in it. Blocks the thread.
    pub(crate) fn find(file: PathBuf, name: String) -> Result<Self, RestoreSpaceError> {
        let contents = choose(read_all(&file)?, std::slice::from_ref(&name))?;
        match contents.spaces.as_slice() {
            spaces if spaces.iter().any(|space| matches!(space.role, Some(PartitionRole::Partition { .. }))) => {
                Err(RestoreSpaceError::IsPartitioned(name))
            }
            [BackupSpace { number, made_for: None, .. }] => Ok(Self { file, number: SpaceNumber(*number), contents }),
            _ => Err(RestoreSpaceError::HasIsolatedQueues(name)),
        }
    }

    /// Reads the space. Blocks the thread.
    pub(crate) fn read_into(
        self,
        mut new: RestoringSpace,
        payloads: &mut PayloadReceiver,
    ) -> Result<Box<Machine>, RestoreError> {
        let (mut reader, mut is_chosen) = (Reader::open(&self.file)?, false);
        while let Next::Chunk(chunk) = reader.next()? {
            if let Some(start) = space_start(&chunk).map_err(bad)? {
                is_chosen = start.space == self.number;
            }
            if is_chosen && !payloads.take(&chunk).map_err(write)? {
                new.push(chunk).map_err(bad)?;
                let_others_run();
            }
        }
        new.finish().map_err(bad)
    }
}

/// Begins the snapshot with which a group of the new cluster starts.
fn first_snapshot(config: &Config, group: GroupId, peer_addr: &str) -> Result<SnapshotWriter, RestoreError> {
    let nodes = [(FIRST.node, peer_addr.to_owned())].into();
    let members = Members { configs: vec![[FIRST.node].into()], nodes };
    let head = SnapshotHead { group: group.0, last: Some(FIRST), members_at: Some(FIRST), members };
    let dir = snapshots::dir(config, group);
    let store = SnapshotStore::open(Arc::clone(&config.vfs), &dir, config.snapshots).map_err(write)?;
    store.create(&record::encode(&head).map_err(write)?).map_err(write)
}

/// All spaces go into the first group.
fn write_data(
    config: &Config,
    backup: &Path,
    peer_addr: &str,
    new: &NewCluster,
    contents: &BackupContents,
) -> Result<(), RestoreError> {
    let chosen: BTreeSet<SpaceNumber> = contents.spaces.iter().map(|space| SpaceNumber(space.number)).collect();
    let mut writer = first_snapshot(config, GroupId::DATA, peer_addr)?;
    if !chosen.contains(&SpaceNumber::DEFAULT) {
        let time_ms = contents.spaces.iter().map(|space| space.time_ms).max().unwrap_or(0);
        writer.write_chunk(&new.empty_default(time_ms)).map_err(write)?;
    }
    let store = Payloads::open(config, None).map_err(write)?;
    let mut payloads = PayloadReceiver::new(Arc::clone(&store));
    let (mut reader, mut is_chosen) = (Reader::open(backup)?, false);
    while let Next::Chunk(chunk) = reader.next()? {
        if let Some(start) = space_start(&chunk).map_err(bad)? {
            is_chosen = chosen.contains(&start.space);
        }
        if is_chosen && !payloads.take(&chunk).map_err(write)? {
            writer.write_chunk(&new.convert(chunk).map_err(bad)?).map_err(write)?;
        }
    }
    payloads.flush().map_err(write)?;
    store.store.close();
    writer.finish().map(drop).map_err(write)
}

/// The catalogue of the new cluster lists the spaces.
fn write_catalogue(
    config: &Config,
    peer_addr: &str,
    new: &NewCluster,
    contents: &BackupContents,
) -> Result<(), RestoreError> {
    let spaces = contents.spaces.iter().map(|space| RestoredSpace {
        space: SpaceNumber(space.number),
        name: space.name.as_str().into(),
        made_for: space.made_for.clone(),
        role: space.role,
    });
    let access = match &*contents.access {
        [] => AccessControl::default(),
        saved => AccessControl::restore(saved).map_err(bad)?,
    };
    let last = SpaceNumber(contents.last_space);
    let mut catalogue: Machine = new.catalogue(spaces, GroupId::DATA.0, last, access);
    let mut writer = first_snapshot(config, GroupId::CATALOGUE, peer_addr)?;
    let mut reader = catalogue.snapshot_begin();
    while let Some(chunk) = catalogue.snapshot_next(&mut reader, config.snapshot_chunk_bytes) {
        writer.write_chunk(&chunk).map_err(write)?;
    }
    writer.finish().map(drop).map_err(write)
}

/// Writes a log that continues after the snapshots.
fn write_log(config: &Config) -> Result<(), RestoreError> {
    let mut records = Vec::new();
    for group in [GroupId::CATALOGUE, GroupId::DATA] {
        records.push(record::state(group, key::VOTE, &FIRST.leader()).map_err(write)?);
        records.push(record::state(group, key::PURGED, &FIRST).map_err(write)?);
        records.push(Record::Purge { group: group.0, up_to: FIRST.index });
    }
    let opened = Log::open(Arc::clone(&config.vfs), &config.log_dir(), config.log.clone());
    let (log, _recovered) = opened.map_err(write)?;
    let written = log.append(records);
    log.close();
    written.map_err(write)
}

/// Why a space was not restored. Then nothing of it is there.
#[derive(Debug, thiserror::Error)]
pub enum RestoreSpaceError {
    /// The backup cannot be used, or does not have the space.
    #[error(transparent)]
    Backup(#[from] RestoreError),
    /// A part of the space has nodes of its own.
    #[error(
        "queues of the space {0} were isolated, so they are spaces of their own. Create a new cluster from the backup, with \
         `willow server --restore`"
    )]
    HasIsolatedQueues(String),
    /// The space consists of several.
    #[error("the space {0} is partitioned. Create a new cluster from the backup, with `willow server --restore`")]
    IsPartitioned(String),
    /// The backup does not fit this cluster.
    #[error("the backup comes from a cluster that {0}. Create a new cluster from it, with `willow server --restore`")]
    OtherCluster(&'static str),
    /// The catalogue did not accept a change. For example, there is already a space with this name.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// There is no leader.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A client has deleted the space before it was complete.
    #[error("the space was deleted before it was complete")]
    Deleted,
    /// The other nodes did not get the data in time, or this node stops.
    #[error("the nodes did not get the space in time; check `willow cluster status`, and try again")]
    Slow,
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;

    #[test]
    fn each_restore_begins_above_all_earlier_ones() {
        let first = first_revision(400, NOW_MS).unwrap();
        // A second later, the new cluster has made 100,000 changes, and has a backup of its own.
        let second = first_revision(first + 50_000, NOW_MS + 1000).unwrap();
        let old_backup_again = first_revision(400, NOW_MS + 2000).unwrap();
        assert!(first > 400 + UNKNOWN_REVISIONS && second > first + 100_000 && old_backup_again > second + 100_000);
        assert!(old_backup_again < 1 << 53, "JavaScript can read it");
    }

    #[test]
    fn a_clock_that_is_behind_does_not_lower_revisions() {
        assert_eq!(first_revision(400, 5), Some(400 + UNKNOWN_REVISIONS));
        assert_eq!(first_revision(NOW_MS * 1000, NOW_MS - 1), Some(NOW_MS * 1000 + UNKNOWN_REVISIONS));
    }
}
