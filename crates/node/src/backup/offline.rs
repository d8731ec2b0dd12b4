//! A backup out of the data directory of a stopped node, for a cluster that has lost its majority.
//!
//! ```text
//!  newest snapshot of each group ─► machine ─► all entries in the log ─► backup
//!                                              also those that may never have been committed
//! ```
//! Only a majority knows what was acknowledged. So this takes everything that the node has, and marks the backup.
//!
//! Nothing changes in the directory, so this also works on a disk that takes no writes any more.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use willow_core::catalogue::NodeRecord;
use willow_core::detach::Detached;
use willow_core::snapshot::Restore;
use willow_core::space_list::PartitionRole;
use willow_core::space_list::{SpaceRecord, SpaceState};
use willow_core::{Applied, Batch, Command, Effect, Envelope, LogVersion, Machine, SpaceNumber};
use willow_model::Revision;
use willow_storage::OpenError;
use willow_storage::log::Log;
use willow_storage::payloads::Hold;
use willow_storage::snapshot::SnapshotReader;

use super::read_only::ReadOnly;
use super::{Backup, BackupError, ChosenSpaces, MadeOffline, Part};
use crate::cluster::all_spaces;
use crate::disk::identity::Identity;
use crate::group::backup_part::SnapshotPart;
use crate::group::check_no_gap;
use crate::payloads::{Payloads, id_of};
use crate::record::{self, EntryBody, EntryId, SnapshotHead};
use crate::runtime::tasks::blocking;
use crate::snapshots::newest_snapshot;
use crate::{Config, GroupId, StartError, repair};

/// This many bytes of the log are read at once.
const READ_BYTES: u64 = 4 * 1024 * 1024;

/// Why there is no backup of a data directory.
#[derive(Debug, thiserror::Error)]
pub enum OfflineBackupError {
    /// A server uses the directory.
    #[error(
        "a server is running with this data directory. Make a backup through the server, without --data-dir. If the cluster \
         has no leader, stop the server first"
    )]
    InUse,
    /// There is no data of a node.
    #[error("this is not the data directory of a node")]
    NoNode,
    /// The log is damaged.
    #[error(
        "the log is damaged: {0}. Use the data directory of another node. Or start this node once, so that it salvages what is \
         left; a single node needs --accept-data-loss for that"
    )]
    Damaged(String),
    /// The directory cannot be read.
    #[error(transparent)]
    Open(#[from] StartError),
    /// This node does not have these spaces.
    #[error(
        "only other nodes have the data of {0}. Use the data directory of one of them, or back up several nodes without \
         --space, and combine their backups"
    )]
    Elsewhere(String),
    /// A chosen space does not exist, or its data cannot be read.
    #[error(transparent)]
    Backup(#[from] BackupError),
}

/// What is in a data directory.
struct StoredData {
    identity: Identity,
    catalogue: Box<Machine>,
    groups: BTreeMap<GroupId, Replayed>,
    payloads: Arc<Payloads>,
}

/// The state of a replica after all entries in its log.
pub(crate) struct Replayed {
    pub(crate) machine: Box<Machine>,
    /// `None` if the group has not begun.
    pub(crate) last: Option<EntryId>,
    /// The payloads that are only in the log.
    pub(crate) hold: Option<Hold>,
}

/// Makes a backup of these spaces, or of all if there are none, out of the data directory of a stopped node. It is marked
/// with [`MadeOffline`].
///
/// # Errors
/// See [`OfflineBackupError`].
pub async fn offline_backup(config: Config, only: &[String]) -> Result<Backup, OfflineBackupError> {
    let found = read(config).await?;
    let spaces = ChosenSpaces::new(all_spaces(&found.catalogue), only)?.spaces;
    back_up(found, spaces, only).await
}

/// A backup of everything in a data directory whose log was rebuilt. The catalogue may have lost
/// more than other groups, so this includes the spaces that it does not know of.
pub(crate) async fn salvaged_backup(config: Config) -> Result<Backup, OfflineBackupError> {
    let found = read(config).await?;
    let mut spaces = ChosenSpaces::new(all_spaces(&found.catalogue), &[])?.spaces;
    let mut last = found.catalogue.space_list().last_number();
    let stored = found.groups.values().flat_map(|replica| replica.machine.other_spaces());
    let unlisted: BTreeMap<SpaceNumber, &str> =
        stored.filter(|(number, _)| *number > last).map(|(number, space)| (number, space.name())).collect();
    for (space, name) in unlisted {
        // An older space of this name was deleted.
        spaces.retain(|older| *older.name != *name);
        let (group, state, after) = (GroupId::DATA.0, SpaceState::Active, Revision(0));
        let role = name.split_once('/').and_then(|(home, index)| {
            let home = spaces.iter_mut().find(|space| *space.name == *home)?;
            home.role = Some(PartitionRole::Home);
            Some(PartitionRole::Partition { home: home.space, index: index.parse().ok()? })
        });
        spaces.push(SpaceRecord {
            name: name.into(),
            space,
            group,
            moving_to: None,
            state,
            after,
            made_for: None,
            role,
            planned: None,
        });
        last = space;
    }
    let mut backup = back_up(found, spaces, &[]).await?;
    backup.contents.last_space = last.0;
    Ok(backup)
}

async fn read(mut config: Config) -> Result<StoredData, OfflineBackupError> {
    config.vfs = Arc::new(ReadOnly(config.vfs));
    let tasks = config.runtime.tasks();
    blocking(tasks.as_ref(), move || read_all(&config)).await.ok_or_else(|| failed("the data could not be read"))?
}

async fn back_up(found: StoredData, spaces: Vec<SpaceRecord>, only: &[String]) -> Result<Backup, OfflineBackupError> {
    let StoredData { identity, catalogue, groups, payloads } = found;
    let access = catalogue.access();
    let access = if only.is_empty() && access.is_on() { access.save() } else { Vec::new() };
    let mut backup = Backup::new(identity.cluster, catalogue.space_list(), &spaces, access);
    let (chosen, missing) = find(&groups, &spaces);
    if !only.is_empty() && !missing.is_empty() {
        return Err(OfflineBackupError::Elsewhere(missing.join(", ")));
    }
    backup.describe(catalogue.catalogue(), &spaces, !only.is_empty());
    for (group, Replayed { machine, last, .. }) in groups {
        let Some(chosen) = chosen.get(&group) else { continue };
        let (term, index) = last.map_or((0, 0), |last| (last.term, last.index));
        backup.positions.extend(chosen.iter().map(|space| (*space, (group.0, term, index))));
        let (head, part) = SnapshotPart::of_machine(machine, Arc::clone(&payloads), chosen.clone()).await?;
        backup.add(&head, Part::Here(part));
    }
    backup.contents.offline = Some(MadeOffline { node: identity.node, missing });
    Ok(backup)
}

/// Finds the group of each space. Returns also the names of those that are in none.
fn find(
    groups: &BTreeMap<GroupId, Replayed>,
    spaces: &[SpaceRecord],
) -> (BTreeMap<GroupId, BTreeSet<SpaceNumber>>, Vec<String>) {
    let (mut chosen, mut missing) = (BTreeMap::<_, BTreeSet<_>>::new(), Vec::new());
    for space in spaces {
        // A space only ever moves to a group with a greater number. Every group has a space `default` of its own.
        let found = groups.iter().rfind(|(group, Replayed { machine, .. })| {
            let is_other_default = space.space == SpaceNumber::DEFAULT && **group != GroupId::DATA;
            !is_other_default && machine.space(space.space).is_some()
        });
        match found {
            Some((group, _)) => {
                chosen.entry(*group).or_default().insert(space.space);
            }
            None => missing.push(space.name.to_string()),
        }
    }
    (chosen, missing)
}

/// Blocks the thread.
fn read_all(config: &Config) -> Result<StoredData, OfflineBackupError> {
    let (vfs, dir) = (config.vfs.as_ref(), config.data_dir.as_path());
    // Reading the identity would create the directory.
    if vfs.list(dir).map_err(failed)?.is_empty() {
        return Err(OfflineBackupError::NoNode);
    }
    let identity = Identity::read(vfs, dir)?.filter(Identity::is_member).ok_or(OfflineBackupError::NoNode)?;
    if !Log::exists(vfs, &config.log_dir()).map_err(failed)? {
        return Err(OfflineBackupError::Damaged("it is missing".to_owned()));
    }
    if repair::is_half_rebuilt(config)? {
        return Err(OfflineBackupError::Damaged("its repair was interrupted".to_owned()));
    }
    let (log, _recovered) = match Log::open(Arc::clone(&config.vfs), &config.log_dir(), config.log.clone()) {
        Err(OpenError::Locked { .. }) => return Err(OfflineBackupError::InUse),
        Err(error @ OpenError::Corrupt { .. }) => return Err(OfflineBackupError::Damaged(error.to_string())),
        opened => opened.map_err(failed)?,
    };
    let read = Payloads::open(config, None).and_then(|payloads| Ok((read_groups(config, &log, &payloads)?, payloads)));
    log.close();
    let (mut groups, payloads) = read?;
    let catalogue = groups.remove(&GroupId::CATALOGUE).map(|replica| replica.machine);
    let catalogue = catalogue.unwrap_or_else(|| Box::new(Machine::new(LogVersion::FIRST)));
    Ok(StoredData { identity, catalogue, groups, payloads })
}

/// The nodes in the catalogue on this disk, also those of entries that may not be committed. Blocks the thread.
pub(crate) fn stored_nodes(config: &Config, log: &Log) -> Result<Vec<NodeRecord>, StartError> {
    let group = GroupId::CATALOGUE;
    let replay = Replay::of(config, log, group, newest_snapshot(config, group)?, None)?;
    Ok(replay.machine.catalogue().nodes().cloned().collect())
}

/// Applies all entries of a group to `snapshot`, also those that may not be committed. Blocks the thread.
pub(crate) fn replay_replica(
    config: &Config,
    log: &Log,
    group: GroupId,
    snapshot: SnapshotReader,
    payloads: &Payloads,
) -> Result<Replayed, StartError> {
    let Replay { machine, last, payloads, .. } = Replay::of(config, log, group, Some(snapshot), Some(payloads))?;
    Ok(Replayed { machine, last, hold: payloads.map(|(_, hold)| hold) })
}

/// Checks that each group has a snapshot that its log follows. Blocks the thread.
pub(crate) fn check_snapshots(config: &Config, log: &Log) -> Result<(), StartError> {
    log.groups().into_iter().map(GroupId).try_for_each(|group| {
        let head = newest_snapshot(config, group)?.map(|reader| record::decode(reader.meta())).transpose()?;
        check_no_gap(group, log, head.as_ref())
    })
}

fn read_groups(config: &Config, log: &Log, payloads: &Payloads) -> Result<BTreeMap<GroupId, Replayed>, StartError> {
    let mut groups = BTreeMap::new();
    let has_data = |group: &GroupId| {
        let bounds = log.bounds(group.0);
        !bounds.is_empty() || bounds.purged.is_some()
    };
    let listed = log.groups().into_iter().map(GroupId).filter(has_data);
    let on_disk: BTreeSet<GroupId> = listed.chain([GroupId::CATALOGUE, GroupId::DATA]).collect();
    for group in on_disk {
        let replay = Replay::of(config, log, group, newest_snapshot(config, group)?, Some(payloads))?;
        let Replay { machine, last, detached, .. } = replay;
        // This store is never swept.
        groups.insert(group, Replayed { machine, last, hold: None });
        // This node may have stopped before it had these groups on its own disk. But if it has left one since, what it knows
        // of the group is old.
        for (group, machine) in detached.into_iter().filter(|(group, _)| !log.groups().contains(&group.0)) {
            groups.insert(group, Replayed { machine, last: None, hold: None });
        }
    }
    Ok(groups)
}

/// Applies the log of a group to a snapshot.
struct Replay<'a> {
    config: &'a Config,
    group: GroupId,
    /// Gets the payloads that are only in the log. The catalogue has none.
    payloads: Option<(&'a Payloads, Hold)>,
    machine: Box<Machine>,
    last: Option<EntryId>,
    /// What the groups begin with that have left this one.
    detached: Vec<(GroupId, Box<Machine>)>,
}

impl<'a> Replay<'a> {
    fn of(
        config: &'a Config,
        log: &Log,
        group: GroupId,
        snapshot: Option<SnapshotReader>,
        payloads: Option<&'a Payloads>,
    ) -> Result<Self, StartError> {
        let (machine, head) = read_snapshot(config, snapshot)?;
        check_no_gap(group, log, head.as_ref())?;
        let (last, payloads) = (head.and_then(|head| head.last), payloads.map(|it| (it, it.store.hold())));
        let mut replay = Self { config, group, payloads, machine: Box::new(machine), last, detached: Vec::new() };
        let (mut next, end) =
            (last.map_or(0, |last| last.index + 1).max(log.bounds(group.0).first), log.bounds(group.0).next);
        while next < end {
            let entries = log.read(group.0, next..end, READ_BYTES).map_err(failed)?;
            let Some(last) = entries.last() else { break };
            next = last.index + 1;
            for entry in &entries {
                replay.apply(entry.index, &entry.payload)?;
            }
        }
        Ok(replay)
    }

    fn apply(&mut self, index: u64, payload: &[u8]) -> Result<(), StartError> {
        let (id, body) = record::decode_entry(payload)?;
        self.last = Some(id);
        match body {
            EntryBody::Members(_) => return Ok(()),
            EntryBody::Blank => loop {
                let (space, command) = (SpaceNumber::DEFAULT, Command::NewLeader);
                let envelope = Envelope { space, request_id: None, entropy: 0, command };
                self.machine.begin_entry(self.group.0, index);
                let applied = self.machine.apply(Batch { time_ms: 0, envelopes: vec![envelope] });
                self.keep_payloads(applied);
                if !self.machine.is_changing_leader() {
                    break;
                }
            },
            EntryBody::Batch(batch) => {
                let batch = record::decode_batch(batch)?;
                self.config.log_version.check(&batch).map_err(record::RecordError::from)?;
                self.machine.begin_entry(self.group.0, index);
                let applied = self.machine.apply(batch);
                self.keep_payloads(applied);
            }
        }
        self.take_detached()?;
        drop(self.machine.take_removed());
        Ok(())
    }

    fn keep_payloads(&mut self, applied: Applied) {
        let Some((Payloads { store, .. }, hold)) = &mut self.payloads else { return };
        for effect in applied.effects {
            if let Effect::StorePayload(payload, data) = effect {
                store.put(id_of(payload), data.into_shared(), hold);
            }
        }
    }

    /// The rows of a queue must be read before the next entry.
    fn take_detached(&mut self) -> Result<(), StartError> {
        for detached in self.machine.take_detached() {
            let group = GroupId(detached.group());
            let machine = match detached {
                Detached::Space(space) => space.into_machine(),
                Detached::Queue(mut queue) => {
                    let bytes = self.config.snapshot_chunk_bytes;
                    let too_late = |_| failed("a queue that has left its space cannot be read");
                    while let Some(rows) = queue.read(&mut self.machine, bytes).map_err(too_late)? {
                        queue.add(rows).map_err(failed)?;
                    }
                    queue.into_machine()
                }
            };
            self.detached.push((group, machine));
        }
        Ok(())
    }
}

fn read_snapshot(
    config: &Config,
    snapshot: Option<SnapshotReader>,
) -> Result<(Machine, Option<SnapshotHead>), StartError> {
    let Some(mut reader) = snapshot else { return Ok((Machine::new(LogVersion::FIRST), None)) };
    let head = record::decode(reader.meta())?;
    let mut restore = Restore::new(config.log_version);
    while let Some(chunk) = reader.next_chunk().map_err(failed)? {
        restore.push(&chunk).map_err(failed)?;
    }
    Ok((restore.finish().map_err(failed)?, Some(head)))
}

fn failed(error: impl std::fmt::Display) -> StartError {
    StartError::Storage(error.to_string())
}
