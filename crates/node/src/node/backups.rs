//! Begins a backup: finds the groups with the chosen spaces, and opens a snapshot of each.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::BoxFuture;
use willow_core::SpaceNumber;
use willow_core::catalogue::GroupState;
use willow_core::space_list::{SpaceRecord, SpaceState};

use super::{Inner, Node};
use crate::BackupError;
use crate::backup::Part;
use crate::backup::{Backup, ChosenSpaces};
use crate::group::leader::LEADER_TIMEOUT_MS;
use crate::group::remote_backup::{Member, RemotePart};
use crate::net::wire::PartHead;
use crate::{GroupId, NodeId, SnapshotError};

/// How often a backup begins again because a space has moved to another group.
const TRIES: usize = 50;
/// The pause before another try, or before another member is asked.
const PAUSE: Duration = Duration::from_millis(100);

impl Node {
    /// Makes a backup of these spaces, or of all if there are none. It includes everything that was answered on any node
    /// before this call. It is read from disk while the caller takes it.
    ///
    /// # Errors
    /// See [`BackupError`].
    pub fn backup(&self, only: Vec<String>) -> BoxFuture<'_, Result<Backup, BackupError>> {
        Box::pin(async move {
            for _try in 0..TRIES {
                if let Some(backup) = self.begin_backup(&only).await? {
                    return Ok(backup);
                }
                self.inner.tasks.sleep(PAUSE).await;
            }
            Err(BackupError::Moving)
        })
    }

    /// Returns `None` if a group does not have a space that the catalogue lists there.
    async fn begin_backup(&self, only: &[String]) -> Result<Option<Backup>, BackupError> {
        let chosen = ChosenSpaces::new(self.spaces().await?, only)?;
        let spaces = &chosen.spaces;
        let Some(versions) = self.partition_versions(spaces).await else { return Ok(None) };
        let inner = &self.inner;
        let cluster = inner.peers.cluster();
        let mut backup = inner
            .catalogue
            .read_stale(|machine| {
                let access = machine.access();
                let access = if only.is_empty() && access.is_on() { access.save() } else { Vec::new() };
                Backup::new(cluster, machine.space_list(), spaces, access)
            })
            .await;
        let last = backup.last_space();
        let mut groups: BTreeMap<GroupId, BTreeSet<SpaceNumber>> = BTreeMap::new();
        for space in spaces {
            groups.entry(GroupId(space.group)).or_default().insert(space.space);
        }
        for (group, of_group) in groups {
            let (head, part) = inner.open_part(group, of_group).await?;
            // No client was told yet that a space exists which is still being created.
            let is_needed =
                |space: &SpaceRecord| !only.is_empty() || space.state == SpaceState::Active || space.made_for.is_some();
            if spaces.iter().any(|space| head.missing.contains(&space.space) && is_needed(space)) {
                return Ok(None);
            }
            backup.add(&head, part);
        }
        // A queue may have left its space after the list was read, and before its old group was opened.
        let is_new = |space: &SpaceRecord| chosen.has_parent_of(space) && space.space > last;
        if self.spaces().await?.iter().any(is_new) || self.partition_versions(spaces).await != Some(versions) {
            return Ok(None);
        }
        Ok(Some(backup))
    }
}

impl Inner {
    /// Opens the part of a group, on this node if possible. Otherwise, asks one member after the other.
    async fn open_part(&self, id: GroupId, chosen: BTreeSet<SpaceNumber>) -> Result<(PartHead, Part), BackupError> {
        let clock = &self.catalogue.clock;
        let deadline_ms = clock.monotonic_ms().saturating_add(LEADER_TIMEOUT_MS);
        let mut reason = "the catalogue does not list it".to_owned();
        loop {
            let mut own_disk = None;
            for node in self.members_of(id) {
                let chosen = chosen.clone();
                if node != self.id {
                    let member = Member { peers: self.peers.clone(), group: id, node };
                    match RemotePart::open(member, &self.tasks, chosen).await {
                        Ok((head, part)) => return Ok((head, Part::Elsewhere(part))),
                        Err(error) => reason = error,
                    }
                } else if let Some(group) = self.group(id) {
                    match group.open_part(chosen).await {
                        Ok((head, part)) => return Ok((head, Part::Here(part))),
                        // Each member writes a snapshot of its own, and another disk may have free space.
                        Err(error @ BackupError::Snapshot(SnapshotError::DiskFull(_))) => own_disk = Some(error),
                        Err(error) if group.lags() => own_disk = Some(error),
                        // Every node has this group.
                        Err(error) if id == GroupId::DATA => return Err(error),
                        Err(error) => reason = error.to_string(),
                    }
                }
            }
            if let Some(error) = own_disk {
                return Err(error);
            }
            if clock.monotonic_ms() >= deadline_ms || self.catalogue.is_stopping() {
                return Err(BackupError::Group { group: id, reason });
            }
            self.tasks.sleep(PAUSE).await;
        }
    }

    /// The members of a group, this node first.
    fn members_of(&self, group: GroupId) -> Vec<NodeId> {
        let record = self.group_record(group).filter(|record| record.state != GroupState::Removed);
        let mut nodes: Vec<NodeId> = record.map_or_else(Vec::new, |record| {
            let members = if record.members.nodes.is_empty() { record.nodes } else { record.members.nodes };
            members.into_iter().map(NodeId).collect()
        });
        if let Some(group) = self.group(group) {
            if nodes.is_empty() {
                // The catalogue does not list the group that every node has.
                nodes.extend(group.consensus.membership().voters);
            }
            nodes.retain(|node| *node != self.id);
            nodes.insert(0, self.id);
        }
        nodes
    }
}

#[cfg(all(test, feature = "sim"))]
mod tests;
