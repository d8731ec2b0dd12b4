//! The regular work for [`crate::repair`]: keeps this node out of service while its state cannot be trusted, and repairs the
//! members of the groups that it leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use willow_core::catalogue::{GroupRecord, GroupState};
use willow_model::bugs::{self, Bug};
use willow_storage::log::Log;

use super::Inner;
use crate::group::Group;
use crate::net::transport::Lane;
use crate::net::wire::{Call, Refused};
use crate::raft::Repair;
use crate::runtime::tasks::blocking;
use crate::status::stats::{count, load};
use crate::{GroupId, Health, NodeId, ReadError, StartError, Unavailable, left_group, repair};

/// How often a node looks at repairs, in ms.
pub(super) const REPAIR_MS: u64 = 100;
/// A group that has been suspect for this long needs a person, in ms. A working majority takes less than a second.
const STUCK_MS: u64 = 10_000;
/// How long another node may take to wake a group.
const WAKE_TIMEOUT: Duration = Duration::from_millis(500);

/// What a node has seen of its own repair.
#[derive(Debug, Default)]
pub(super) struct RepairWatch {
    /// The number of groups that are not repaired.
    groups: AtomicU64,
    /// The number of repairs that have begun.
    repairs: AtomicU64,
    /// Since when groups wait for a barrier, in monotonic ms.
    suspect_since_ms: Mutex<BTreeMap<GroupId, u64>>,
    /// Nothing of a repair is left to do or to remove.
    is_tidy: AtomicBool,
    /// This node has lost data, and has not recovered all its groups. An operator must not take down the next node yet.
    is_unfinished: AtomicBool,
}

impl RepairWatch {
    pub(super) fn groups(&self) -> u64 {
        load(&self.groups)
    }

    pub(super) fn repairs(&self) -> u64 {
        load(&self.repairs)
    }

    /// The groups that have waited too long for a barrier.
    pub(super) fn stuck(&self, now_ms: u64) -> Vec<GroupId> {
        let since = self.suspect_since_ms.lock();
        since.iter().filter(|(_, since_ms)| now_ms.saturating_sub(**since_ms) >= STUCK_MS).map(|(id, _)| *id).collect()
    }

    fn update(&self, repairs: &[(Arc<Group>, Repair)], now_ms: u64) {
        if self.groups.swap(count(repairs.len()), Ordering::Relaxed) == 0 && !repairs.is_empty() {
            self.repairs.fetch_add(1, Ordering::Relaxed);
        }
        let mut since = self.suspect_since_ms.lock();
        let suspect = repairs.iter().filter(|(_, repair)| *repair == Repair::Suspect);
        *since = suspect.map(|(group, _)| (group.id, since.get(&group.id).copied().unwrap_or(now_ms))).collect();
    }
}

impl Inner {
    /// What the node can do now. Of the listed groups, only its own repairs count: if it depended on their availability, one
    /// lost partition would take all nodes out of their load balancer.
    pub(super) fn health(&self) -> Health {
        let outage = self.peers.outage.get();
        let is_in_repair =
            self.repair_watch.is_unfinished.load(Ordering::Acquire) && !bugs::is_on(Bug::ReadyDuringRepair);
        match (self.data.health.get(), outage) {
            (_, Some(diverged @ Unavailable::Diverged(_))) => Health::ReadOnly(diverged),
            (Health::Ready | Health::Slow, None) if self.is_data_stalled() || self.is_directory_outdated() => {
                Health::ReadOnly(Unavailable::NoLeader)
            }
            (Health::Ready | Health::Slow, None) if is_in_repair => Health::ReadOnly(Unavailable::Repairing),
            (health @ (Health::Stopping | Health::ReadOnly(Unavailable::Removed)), _) | (health, None) => health,
            (_, Some(outage)) => Health::ReadOnly(outage),
        }
    }

    pub(super) fn check_in_service(&self) -> Result<(), ReadError> {
        self.peers.outage.get().map_or(Ok(()), |outage| Err(ReadError::Outage(outage)))
    }

    pub(super) fn has_diverged(&self) -> bool {
        self.peers.outage.divergence().is_some()
    }

    /// Begins or ends an outage. Without the catalogue, the node does not know who may do what, and where the spaces are.
    pub(super) fn update_outage(&self) {
        let is_repairing = self.catalogue.is_in_repair() || self.data.is_in_repair();
        // This comes before the end of the outage, so that the node is not ready in between.
        self.repair_watch.is_unfinished.store(is_repairing || self.has_listed_group_to_repair(), Ordering::Release);
        if !is_repairing && self.peers.outage.get() == Some(Unavailable::Repairing) {
            self.update_space_groups();
            self.update_directory();
        }
        let other_cluster = self.seen.other_cluster(self.catalogue.clock.monotonic_ms());
        self.peers.outage.set(if is_repairing {
            Some(Unavailable::Repairing)
        } else {
            other_cluster.map(Unavailable::SecondCluster)
        });
    }

    /// Whether a listed group is in repair, or was lost with the log and is not even open. A group that moves here after the
    /// repair also waits for a barrier, but no majority has counted on this node there.
    fn has_listed_group_to_repair(&self) -> bool {
        if self.repair_watch.is_tidy.load(Ordering::Relaxed) {
            return false;
        }
        let open = self.listed.all();
        if open.iter().any(|group| group.is_in_repair()) {
            return true;
        }
        let Ok(Some(last_suspect)) = repair::last_suspect_group(&self.log) else { return false };
        let is_lost = |record: &GroupRecord| {
            let is_member = record.state == GroupState::Active && record.members.nodes.contains(&self.id.0);
            let is_open = open.binary_search_by_key(&record.group, |group| group.id.0).is_ok();
            is_member && record.group <= last_suspect.0 && !is_open
        };
        self.catalogue.replica.blocking_read(|state| state.machine.catalogue().groups().any(is_lost))
    }

    /// One look at the groups in which this node may have lost data.
    pub(super) async fn follow_own_repair(&self) {
        if self.peers.is_single_node() {
            return;
        }
        let unfinished =
            |group: Arc<Group>| Some(group.consensus.repair()).filter(|it| *it != Repair::Done).map(|it| (group, it));
        let repairs: Vec<_> = self.groups().into_iter().filter_map(unfinished).collect();
        self.repair_watch.update(&repairs, self.catalogue.clock.monotonic_ms());
        self.update_outage();
        if !self.repair_watch.is_tidy.load(Ordering::Relaxed) && !self.catalogue.is_in_repair() {
            let is_all_done = || !self.repair_watch.is_unfinished.load(Ordering::Acquire);
            let was_all_done = is_all_done();
            match self.finish_repair(was_all_done).await {
                Ok(()) => self.repair_watch.is_tidy.store(was_all_done && is_all_done(), Ordering::Relaxed),
                Err(error) => tracing::debug!(%error, "could not finish the repair yet"),
            }
        }
        let suspect = repairs.iter().filter(|(_, repair)| *repair == Repair::Suspect);
        join_all(suspect.map(|(group, _)| self.ask_for_barrier(group))).await;
    }

    /// Notes which groups existed when this node lost data, and removes the damaged log if all groups are repaired.
    async fn finish_repair(&self, is_all_done: bool) -> Result<(), StartError> {
        let Some(last_suspect) = repair::last_suspect_group(&self.log)? else { return Ok(()) };
        if last_suspect == repair::ALL_GROUPS {
            let groups = |machine: &willow_core::Machine| machine.catalogue().groups().map(|record| record.group).max();
            let last = self.catalogue.read_stale(groups).await.map_or(GroupId::DATA, GroupId);
            left_group::write(&self.log, vec![repair::suspect_groups_up_to(last)?]).await?;
        }
        if is_all_done {
            let config = self.config.clone();
            let removing = move || Log::remove_set_aside(config.vfs.as_ref(), &config.log_dir());
            if let Some(Err(error)) = blocking(self.tasks.as_ref(), removing).await {
                return Err(StartError::Storage(error.to_string()));
            }
        }
        Ok(())
    }

    /// Makes sure that the group has a leader that sends this node something, and so hears that it is suspect.
    async fn ask_for_barrier(&self, group: &Group) {
        // It may have been elected just before it was told that it has lost entries.
        self.transfer_leadership(group).await;
        let members = self.group_record(group.id).map(|record| record.members.nodes).unwrap_or_default();
        let others = members.into_iter().map(NodeId).filter(|node| *node != self.id);
        join_all(others.map(|node| self.peers.call_within(WAKE_TIMEOUT, node, group.id, Lane::Client, Call::Wake)))
            .await;
    }

    /// A leader has found that this node lacks acknowledged entries of a group.
    pub(super) async fn has_lost_entries(&self, group: Arc<Group>) -> Result<(), Refused> {
        tracing::error!(group = %group.id, "this node lacks entries that it has acknowledged, and does not vote until it has them");
        // A node may delete the data of a listed group, but never of the first two. So the log of all groups has gone back.
        let mut groups = if group.id <= GroupId::DATA { self.groups() } else { Vec::new() };
        groups.retain(|other| other.id != group.id && other.can_repair(self.id) && !other.leader.is_this_node());
        groups.push(group);
        let suspected = join_all(groups.iter().map(|group| group.consensus.suspect())).await;
        self.repair_watch.is_tidy.store(false, Ordering::Relaxed);
        self.update_outage();
        suspected.into_iter().collect()
    }

    /// Repairs the members of the groups that this node leads.
    pub(super) async fn repair_members(&self) {
        let led = self.groups().into_iter().filter(|group| group.leader.is_this_node());
        join_all(led.map(|group| async move {
            group.replace_unreadable_data().await;
            group.repair_members().await;
        }))
        .await;
    }

    /// Stops all groups of a node that has diverged. Their logs and snapshots stay as they are.
    pub(super) async fn halt(&self, evidence: String) {
        let (config, groups) = (self.config.clone(), self.groups());
        let marking = blocking(self.tasks.as_ref(), move || repair::mark_diverged(&config, &evidence));
        let (marked, _stopped) = futures_util::join!(marking, join_all(groups.iter().map(|group| group.leave())));
        if let Some(Err(error)) = marked {
            tracing::error!(%error, "could not persist that this node has diverged; do not start it again with its data");
        }
    }
}
