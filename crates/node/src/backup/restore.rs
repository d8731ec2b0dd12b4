//! Creates a new cluster from a backup.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use willow_core::access::AccessControl;
use willow_core::command::Initialize;
use willow_core::snapshot::backup::{NewCluster, check, space_start};
use willow_core::space_list::PartitionRole;
use willow_core::space_list::RestoredSpace;
use willow_core::{Feature, LogVersion, Machine, SpaceNumber};
use willow_model::Revision;
use willow_storage::log::{Log, Record};
use willow_storage::payloads::PayloadStore;
use willow_storage::snapshot::{SnapshotStore, SnapshotWriter};
use willow_storage::vfs::{OpenMode, Vfs};

use super::file::{Next, Reader};
use super::placement::{BackupPlacement, list};
use super::restore_error::{RestoreError, bad, write};
use super::{BackupContents, BackupSpace};
use crate::disk::group_log::key;
use crate::disk::identity::{Identity, RESTORING, is_half_restored};
use crate::payloads::Payloads;
use crate::payloads::stream::PayloadReceiver;
use crate::record::{self, EntryId, Members, SnapshotHead};
use crate::runtime::clock::secret;
use crate::{Config, GroupId, lineage, small_file, snapshots};

/// How much greater than the last known revision new ones must be, if there may have been others since. No cluster has made four
/// billion changes.
const UNKNOWN_REVISIONS: u64 = 1 << 32;
/// Temporary files and folders of restores have this prefix. They do not count as data in the data directory.
pub const RESTORE_PREFIX: &str = "restore-";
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
    let contents = choose(read_all(backup)?.0, only)?;
    let predecessor = u128::from_str_radix(&contents.cluster, 16).map_err(|_| bad("its cluster id is not valid"))?;
    let replaced = config.earlier_clusters.clone().into_iter().chain(config.unfence.map(|id| (id, 0)));
    let last = contents.revision.max(lineage::revision_to_exceed(predecessor, replaced));
    let revision = first_revision(last, config.clock.now_ms()).ok_or_else(|| bad("its revisions are used up"))?;
    let mut identity = Identity::new(config.entropy.draw().max(1));
    identity.cluster = lineage::successor(predecessor, revision, config.entropy.draw());
    identity.node = FIRST.node;
    let to = Initialize { cluster: identity.cluster, secret: secret(config.entropy.as_ref()) };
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
/// Unknown clusters may have been restored since, even from the same backup. Only the clock orders those: no cluster makes a thousand
/// changes in each millisecond, so its revisions stay behind the time in µs. If the clock is behind `last`, the result keeps its low
/// bits, so that two such restores are still far apart, and the one that prevails has the greater fencing tokens.
pub(crate) fn first_revision(last: u64, now_ms: u64) -> Option<u64> {
    let by_clock = now_ms.saturating_mul(1000);
    if by_clock > last.max(UNKNOWN_REVISIONS * 2) {
        return Some(by_clock);
    }
    let least = last.checked_add(UNKNOWN_REVISIONS)?;
    least.checked_add(by_clock.wrapping_sub(least) % UNKNOWN_REVISIONS)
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
    let mut names = vfs.list(dir).map_err(write)?;
    names.retain(|name| !name.starts_with(RESTORE_PREFIX));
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

/// Checks the whole backup. Also returns its spaces in the order of the file.
pub(super) fn read_all(backup: &Path) -> Result<(BackupContents, Vec<SpaceNumber>), RestoreError> {
    let (mut reader, mut order) = (Reader::open(backup)?, Vec::new());
    loop {
        match reader.next()? {
            Next::Chunk(chunk) => {
                check(&chunk).map_err(bad)?;
                order.extend(space_start(&chunk).map_err(bad)?.map(|start| start.space));
            }
            Next::End(contents) => return Ok((contents, order)),
        }
    }
}

/// Leaves only the chosen spaces in the contents.
pub(super) fn choose(mut contents: BackupContents, only: &[String]) -> Result<BackupContents, RestoreError> {
    for name in only {
        match contents.spaces.iter().find(|space| space.name == *name) {
            Some(space) if is_partition(space) => return Err(RestoreError::IsPartition(name.clone())),
            Some(_) => {}
            None if contents.all_missing().contains(name) => return Err(RestoreError::WasUnavailable(name.clone())),
            None => {
                let spaces = contents.spaces.into_iter().filter(|space| !is_partition(space));
                let spaces = spaces.map(|space| space.name).collect();
                return Err(RestoreError::NoSuchSpace { name: name.clone(), spaces });
            }
        }
    }
    let is_chosen = |space: &BackupSpace| only.is_empty() || only.contains(&space.name);
    let chosen: BTreeSet<u64> = contents.spaces.iter().filter(|it| is_chosen(it)).map(|space| space.number).collect();
    // Isolated queues belong to the space that they come from.
    let has_queue_of = |space: &BackupSpace| space.made_for.as_ref().is_some_and(|of| chosen.contains(&of.space.0));
    let has_home = |space: &BackupSpace| matches!(space.role, Some(PartitionRole::Partition { home, .. }) if chosen.contains(&home.0));
    contents.spaces.retain(|space| is_chosen(space) || has_queue_of(space) || has_home(space));
    if !only.is_empty() {
        contents.access.clear();
    }
    Ok(contents)
}

fn is_partition(space: &BackupSpace) -> bool {
    matches!(space.role, Some(PartitionRole::Partition { .. }))
}

impl BackupContents {
    /// The group that a space gets back in a new cluster. Partitions follow the plan of their home instead.
    fn placement_to_restore<'a>(&self, space: &'a BackupSpace) -> Option<&'a BackupPlacement> {
        let can_store_it = LogVersion(self.log_version).has(Feature::RestoredPlacement);
        space.placement.as_ref().filter(|_| can_store_it && !is_partition(space))
    }

    /// What an operator must know of the spaces that had nodes of their own, after a new cluster was created from this backup.
    #[must_use]
    pub fn placement_notes(&self) -> Vec<String> {
        let note = |space: &BackupSpace| {
            let (name, old) = (&space.name, space.placement.as_ref()?);
            let (nodes, cure) = (old.describe(), format!("`willow space isolate {name} --nodes IDS`"));
            Some(match (self.placement_to_restore(space), old.is_pinned) {
                (None, false) if is_partition(space) => return None,
                (None, true) if is_partition(space) => format!(
                    "the partition {name} was pinned to {nodes}; it moves to the nodes that get the ids {}, which may be others. \
                     `willow space isolate --where` chooses them again",
                    list(&old.nodes.keys().copied().collect::<Vec<_>>())
                ),
                (None, _) => {
                    format!("the space {name} was on {nodes}, and is in the shared group now; {cure} moves it")
                }
                (Some(_), true) => format!(
                    "the space {name} is in the shared group until nodes have joined at {nodes}, to which it was pinned; {cure} \
                     chooses others"
                ),
                (Some(_), false) => format!(
                    "the space {name} is in the shared group until the cluster has {} nodes; then it gets its own group back",
                    old.nodes.len()
                ),
            })
        };
        self.spaces.iter().filter_map(note).collect()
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
        planned: contents.placement_to_restore(space).map(BackupPlacement::plan),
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
        for (last, now_ms) in [(400, 5), (NOW_MS * 1000, NOW_MS - 5000)] {
            let [first, sibling] = [now_ms, now_ms + 1000].map(|now_ms| first_revision(last, now_ms).unwrap());
            assert!((UNKNOWN_REVISIONS..2 * UNKNOWN_REVISIONS).contains(&(first - last)));
            assert_eq!(sibling - first, 1_000_000);
        }
    }
}
