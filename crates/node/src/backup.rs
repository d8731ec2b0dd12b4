//! Backup and restore. A backup is one file with all spaces, or with chosen ones. A restore creates a new cluster from it.
//!
//! ```text
//!  WLWBKP02 │ chunks: each space, then its rows and payloads │ no length │ contents, as JSON │ checksum
//!                  ▲ `default` is the first one
//!                  ├── snapshot of group 1, on this node
//!                  └── snapshot of group 5, from one of its members
//! ```
//! Before each chunk, and before the contents, stands the length. The checksum is the BLAKE3 hash of everything before it.
//!
//! The restored cluster has a new id and one node. Its revisions begin far above those of the backup, so its fencing tokens are
//! greater than all that the old cluster gave out after the backup.

pub(crate) mod accept_loss;
pub(crate) mod chosen_space;
mod combine;
mod file;
mod offline;
mod part;
pub(crate) mod parts;
pub(crate) mod placement;
mod read_only;
mod restore;
mod restore_error;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Display;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use willow_core::catalogue::Catalogue;
use willow_core::snapshot::backup::space_start;
use willow_core::space_list::PartitionRole;
use willow_core::space_list::{QueueOfSpace, SpaceList, SpaceRecord, SpaceState};
use willow_core::{LogVersion, SpaceNumber};

use crate::net::wire::{PartChunks, PartHead};
use crate::payloads::stream::is_lost_payload;
use crate::{BackupError, SnapshotError};

pub use combine::{Combined, combine, restore_combined};
pub use file::Writer as BackupWriter;
pub(crate) use offline::Replayed;
pub use offline::{OfflineBackupError, offline_backup};
pub(crate) use offline::{check_snapshots, replay_replica, salvaged_backup, stored_nodes};
pub(crate) use part::Part;
pub use placement::BackupPlacement;
pub use restore::{RESTORE_PREFIX, restore};
pub(crate) use restore::{first_revision, restore_in_place};
pub use restore_error::{RestoreError, RestoreSpaceError};

/// What a backup contains.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupContents {
    /// The version of the software that wrote it.
    pub willow: String,
    /// The id of the cluster, in hexadecimal.
    pub cluster: String,
    /// The highest revision of all spaces in the groups of the backup, also of those that are not in the backup, and of
    /// all deleted spaces.
    pub revision: u64,
    /// The newest version of a log.
    pub log_version: u32,
    /// The greatest id of a wait.
    pub last_waiter: u64,
    /// The highest number that the cluster gave to a space.
    pub last_space: u64,
    /// The spaces by name.
    pub spaces: Vec<BackupSpace>,
    /// Who may do what, encoded. Only in a backup of all spaces.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub access: Vec<u8>,
    /// Set if the backup was made out of the data directory of one node, without its cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offline: Option<MadeOffline>,
    /// The number of items and results whose data is not in the backup, because it was damaged on all nodes.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub lost_payloads: u64,
    /// The spaces and partitions that were unavailable, and are not in the backup.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<String>,
    /// Whether it was made of chosen spaces only.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_selection: bool,
    /// Whether it was combined from other backups.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_combined: bool,
}

impl BackupContents {
    /// The names of the spaces and partitions that the backup lacks, whether it was made online or offline.
    #[must_use]
    pub fn all_missing(&self) -> Vec<String> {
        self.missing.iter().chain(self.offline.iter().flat_map(|offline| &offline.missing)).cloned().collect()
    }

    /// What a user must know if [`BackupContents::lost_payloads`] is not zero.
    #[must_use]
    pub fn loss_warning(&self) -> Option<String> {
        let lost = self.lost_payloads;
        (lost > 0)
            .then(|| format!("the backup lacks the data of items or results ({lost}), because it was damaged on disk"))
    }
}

/// Marks a backup that was made without a majority of the nodes. It is unknown what the cluster had acknowledged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MadeOffline {
    /// The node whose data it has.
    pub node: u64,
    /// Spaces that are not in the backup, because only other nodes have them.
    pub missing: Vec<String>,
}

impl Display for MadeOffline {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "this backup has what node {} had on its disk. It may lack the newest changes, and may have some that were never \
             acknowledged",
            self.node
        )?;
        if !self.missing.is_empty() {
            write!(f, ". Only other nodes have these spaces: {}", self.missing.join(", "))?;
        }
        Ok(())
    }
}

/// A space in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSpace {
    /// Its name.
    pub name: String,
    /// Its number.
    pub number: u64,
    /// Its latest revision.
    pub revision: u64,
    /// The moment that the backup shows, in ms since the Unix epoch. Spaces of one Raft group have the same.
    pub time_ms: u64,
    /// The queue for which it was made, if it was made for one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub made_for: Option<QueueOfSpace>,
    /// Its part in a partitioned space.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<PartitionRole>,
    /// Where it was stored, if it had a Raft group of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement: Option<BackupPlacement>,
    /// Its group, and the term and index of that group's last entry. Only in an offline backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<(u32, u64, u64)>,
}

/// The spaces of a backup.
pub(crate) struct ChosenSpaces {
    /// Those that were chosen by name.
    named: BTreeSet<SpaceNumber>,
    /// These, and those of the queues that were isolated from them.
    pub(crate) spaces: Vec<SpaceRecord>,
}

impl ChosenSpaces {
    /// Chooses the spaces with the names in `only`, or all if there are none. `all` includes `default`.
    pub(crate) fn new(mut all: Vec<SpaceRecord>, only: &[String]) -> Result<Self, BackupError> {
        all.retain(|space| space.state != SpaceState::Deleting);
        let is_listed =
            |name: &&String| all.iter().any(|space| *space.name == ***name && space.partition_of().is_none());
        if let Some(unknown) = only.iter().find(|name| !is_listed(name)) {
            return Err(BackupError::NoSuchSpace(unknown.clone()));
        }
        let is_named = |space: &SpaceRecord| only.is_empty() || only.iter().any(|name| **name == *space.name);
        let named = all.iter().filter(|space| is_named(space)).map(|space| space.space).collect();
        let mut chosen = Self { named, spaces: Vec::new() };
        all.retain(|space| is_named(space) || chosen.has_parent_of(space));
        chosen.spaces = all;
        Ok(chosen)
    }

    /// Isolated queues belong to the space that they come from.
    fn has_parent_of(&self, space: &SpaceRecord) -> bool {
        space.parent().is_some_and(|from| self.named.contains(&from))
    }
}

/// A backup that is being read.
#[derive(Debug)]
pub struct Backup {
    /// The parts that are left, each with the moment that it shows.
    parts: VecDeque<(u64, Part)>,
    contents: BackupContents,
    /// The queues for which some spaces were made.
    made_for: BTreeMap<SpaceNumber, QueueOfSpace>,
    roles: BTreeMap<SpaceNumber, PartitionRole>,
    placements: BTreeMap<SpaceNumber, BackupPlacement>,
    positions: BTreeMap<SpaceNumber, (u32, u64, u64)>,
    writer: Option<file::Writer>,
}

impl Backup {
    /// Begins a backup of these spaces. `list` is that of the catalogue, and `access` is empty if some spaces are left out.
    pub(crate) fn new(cluster: u128, list: &SpaceList, spaces: &[SpaceRecord], access: Vec<u8>) -> Self {
        let contents = BackupContents {
            willow: env!("CARGO_PKG_VERSION").to_owned(),
            cluster: format!("{cluster:032x}"),
            revision: list.deleted_revision().0,
            log_version: LogVersion::FIRST.0,
            last_waiter: 0,
            last_space: list.last_number().0,
            spaces: Vec::new(),
            access,
            offline: None,
            lost_payloads: 0,
            missing: Vec::new(),
            is_selection: false,
            is_combined: false,
        };
        let made_for =
            spaces.iter().filter_map(|space| Some((space.space, space.made_for.as_deref()?.clone()))).collect();
        let roles = spaces.iter().filter_map(|space| Some((space.space, space.role?))).collect();
        let (parts, placements, positions) = Default::default();
        Self { parts, contents, made_for, roles, placements, positions, writer: Some(file::Writer::default()) }
    }

    /// Notes where the spaces are stored, and whether they were chosen by name.
    pub(crate) fn describe(&mut self, catalogue: &Catalogue, spaces: &[SpaceRecord], is_selection: bool) {
        let placement = |space: &SpaceRecord| Some((space.space, BackupPlacement::of(catalogue, space)?));
        self.placements = spaces.iter().filter_map(placement).collect();
        self.contents.is_selection = is_selection;
    }

    /// What the backup contains. This is complete at the end of the file.
    #[must_use]
    pub fn contents(&self) -> &BackupContents {
        &self.contents
    }

    /// Adds the next group. That of the space `default` comes first.
    pub(crate) fn add(&mut self, head: &PartHead, part: Part) {
        self.note_head(head);
        self.parts.push_back((head.facts.time_ms, part));
    }

    fn note_head(&mut self, head: &PartHead) {
        let contents = &mut self.contents;
        contents.revision = contents.revision.max(head.revision.0);
        contents.log_version = contents.log_version.max(head.facts.log_version.0);
        contents.last_waiter = contents.last_waiter.max(head.facts.last_waiter);
    }

    /// Returns the next bytes of the file, or `None` at its end.
    ///
    /// # Errors
    /// If a group cannot be read any more. Then the file is not complete, and this returns nothing else.
    pub async fn next(&mut self) -> Result<Option<Bytes>, SnapshotError> {
        // If this fails, there is no writer any more.
        let Some(mut writer) = self.writer.take() else { return Ok(None) };
        while let Some((time_ms, part)) = self.parts.pop_front() {
            let (part, PartChunks { chunks, is_last }) = part.next().await.map_err(SnapshotError::Failed)?;
            for chunk in &chunks {
                self.note(chunk, time_ms)?;
                writer.chunk(chunk);
            }
            if !is_last {
                self.parts.push_front((time_ms, part));
            }
            if !chunks.is_empty() {
                let bytes = writer.take();
                self.writer = Some(writer);
                return Ok(Some(bytes));
            }
        }
        self.complete_contents();
        Ok(Some(writer.finish(&serde_json::to_vec(&self.contents).map_err(failed)?)))
    }

    fn complete_contents(&mut self) {
        if let Some(warning) = self.contents.loss_warning() {
            tracing::error!("{warning}");
        }
        self.contents.spaces.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    }

    /// Adds what this chunk means for the contents.
    fn note(&mut self, chunk: &[u8], time_ms: u64) -> Result<(), SnapshotError> {
        self.contents.lost_payloads += u64::from(is_lost_payload(chunk));
        if let Some(start) = space_start(chunk).map_err(failed)? {
            let (name, number, revision) = (start.name.into(), start.space.0, start.revision.0);
            let made_for = self.made_for.remove(&start.space);
            self.contents.spaces.push(BackupSpace {
                name,
                number,
                revision,
                time_ms,
                made_for,
                role: self.roles.remove(&start.space),
                placement: self.placements.remove(&start.space),
                position: self.positions.remove(&start.space),
            });
        }
        Ok(())
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
const fn is_zero(count: &u64) -> bool {
    *count == 0
}

fn failed(error: impl Display) -> SnapshotError {
    SnapshotError::Failed(error.to_string())
}
