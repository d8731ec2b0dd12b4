//! Begins a backup: finds the groups with the chosen spaces, and opens a snapshot of each.

mod cut;
mod hold;

use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use willow_core::Feature;
use willow_core::catalogue::GroupState;

use self::cut::Cut;
use self::hold::MoveHolds;
use super::{Inner, Node};
use crate::backup::parts::{BackupParts, PartSummary};
use crate::backup::{Backup, Part};
use crate::cluster::Problem;
use crate::group::backup_part::Selection;
use crate::group::leader::LEADER_TIMEOUT_MS;
use crate::group::remote_backup::{Member, RemotePart};
use crate::net::wire::PartHead;
use crate::runtime::tasks::timeout;
use crate::{BackupError, GroupId, NodeId, SnapshotError};

/// The pause before another try, or before another member is asked.
const PAUSE: Duration = Duration::from_millis(100);
/// How long a backup may take to open its snapshots. Moves between partitions wait meanwhile.
const OPEN_LIMIT: Duration = Duration::from_secs(600);

/// What a node knows of the backups that are running.
#[derive(Debug, Default)]
pub(super) struct Backups {
    holds: MoveHolds,
    problem: Mutex<Option<Problem>>,
}

/// What a backup is to contain.
#[derive(Debug, Default)]
struct Request {
    /// The names of the spaces. Empty for all.
    only: Vec<String>,
    /// Whether spaces that cannot be read are left out.
    allows_gaps: bool,
    omits_payloads: bool,
    /// The parts of an earlier backup that the caller still has.
    known: Vec<PartSummary>,
}

impl Node {
    /// Makes a backup of these spaces, or of all if there are none. It includes everything that was answered on any node
    /// before this call. It is read from disk while the caller takes it.
    ///
    /// # Errors
    /// See [`BackupError`].
    pub fn backup(&self, only: Vec<String>) -> BoxFuture<'_, Result<Backup, BackupError>> {
        Box::pin(async move { Ok(self.open_backup(Request { only, ..Request::default() }).await?.into_file()) })
    }

    /// Like [`Node::backup`], but lists unavailable spaces in [`crate::BackupContents::missing`].
    ///
    /// # Errors
    /// If the catalogue or the first group with data is unavailable.
    pub fn backup_available(&self, only: Vec<String>) -> BoxFuture<'_, Result<Backup, BackupError>> {
        let request = Request { only, allows_gaps: true, ..Request::default() };
        Box::pin(async move { Ok(self.open_backup(request).await?.into_file()) })
    }

    /// Like [`Node::backup_available`] for all spaces, but reads only what has changed since the `known` parts.
    ///
    /// # Errors
    /// See [`Node::backup_available`].
    pub fn backup_changes(&self, known: Vec<PartSummary>) -> BoxFuture<'_, Result<BackupParts, BackupError>> {
        self.open_backup(Request { only: Vec::new(), allows_gaps: true, omits_payloads: true, known })
    }

    fn open_backup(&self, request: Request) -> BoxFuture<'_, Result<BackupParts, BackupError>> {
        Box::pin(async move {
            let opened = timeout(self.inner.tasks.as_ref(), OPEN_LIMIT, Cut::find(self, &request)).await;
            let minutes = OPEN_LIMIT.as_secs() / 60;
            let reason = || format!("it took more than {minutes} minutes; check `willow cluster status`");
            opened.unwrap_or_else(|| Err(SnapshotError::Failed(reason()).into()))
        })
    }

    /// Whether this node makes the continuous backups: it leads the catalogue, and is in service.
    #[must_use]
    pub fn is_in_charge_of_backups(&self) -> bool {
        self.inner.catalogue.leader.is_this_node() && self.outage().is_none() && self.inner.peers.cluster() != 0
    }

    /// The id of the cluster, as in [`crate::BackupContents::cluster`].
    #[must_use]
    pub fn cluster_in_backups(&self) -> String {
        format!("{:032x}", self.inner.peers.cluster())
    }

    /// The free space in the file system of the data directory, if it is known.
    #[must_use]
    pub fn free_disk_bytes(&self) -> Option<u64> {
        self.inner.config.vfs.free_bytes(&self.inner.config.data_dir).ok()
    }

    /// Sets what the status of the cluster says about continuous backups. It shows one problem of the node in charge, and one of
    /// all others.
    pub fn report_backup_problem(&self, text: Option<String>) {
        let about = if self.is_in_charge_of_backups() { "backups" } else { "backup storage" };
        *self.inner.backups.problem.lock() = text.map(|text| Problem { about: about.to_owned(), text });
    }
}

impl Inner {
    /// See [`Node::report_backup_problem`].
    pub(super) fn backup_problem(&self) -> Option<Problem> {
        self.backups.problem.lock().clone()
    }

    /// Opens the part of a group, on this node if possible. Otherwise, asks one member after the other.
    async fn open_part(&self, id: GroupId, chosen: &Selection) -> Result<(PartHead, Part), BackupError> {
        let clock = &self.catalogue.clock;
        let deadline_ms = clock.monotonic_ms().saturating_add(LEADER_TIMEOUT_MS);
        let mut reason = "the catalogue does not list it".to_owned();
        loop {
            let mut own_disk = None;
            for node in self.members_of(id) {
                let mut chosen = chosen.clone();
                if node != self.id {
                    chosen.omits_payloads &= self.data.has_version(Feature::ContinuousBackups.since());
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

    /// The members of a group, this node first, and silent ones last.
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
        // Each call to a silent node takes a timeout.
        nodes.sort_by_key(|node| *node != self.id && !self.peers.links.answers(*node));
        nodes
    }
}

#[cfg(all(test, feature = "sim"))]
mod tests;
