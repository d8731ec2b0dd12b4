//! The regular work of a node: its groups follow the catalogue, the catalogue gets its address, and it notices when the
//! leader or the majority cannot be reached.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use willow_core::catalogue::{self, AddNode, GroupCommand, GroupMembers, GroupState, NodeFacts, NodeRecord, NodeState};
use willow_core::version::Feature;
use willow_model::bugs::{self, Bug};

use super::access::NOTE_USES_MS;
use super::addresses::EXCHANGE_MS;
use super::balancing::BALANCE_MS;
use super::digests::DIGEST_CHECK_MS;
use super::disk::DISK_CHECK_MS;
use super::leaders::LEADERS_MS;
use super::payload_upkeep;
use super::pings::PING_MS;
use super::repair::REPAIR_MS;
use super::schedules::CHECK_MS;
use super::sleeping::WATCH_MS;
use super::{FIRST_NODE, Inner, TRANSFER_MS};
use crate::group::Group;
use crate::group::leader::Leader;
use crate::membership::reconcile::{LeaderView, Step};
use crate::raft::MemberChange;
use crate::runtime::tasks::{blocking, timeout};
use crate::{GroupId, NodeId, ProposeError};

/// How often a node looks whether its wall clock was corrected, in ms.
const NOTE_CLOCKS_MS: u64 = 1000;
/// How often a leader compares the members of its group with the catalogue, in ms.
pub(super) const RECONCILE_MS: u64 = 300;
/// How often a node looks for directories of removed groups, in ms.
const DIRECTORIES_MS: u64 = 60_000;
/// How often a stopping node checks whether the members still change.
const SETTLE_PAUSE: Duration = Duration::from_millis(20);

impl Inner {
    pub(super) fn spawn_tasks(self: &Arc<Self>) {
        let (weak, tasks) = (Arc::downgrade(self), &self.tasks);
        for group in [&self.catalogue, &self.data] {
            group.add_task(tasks.spawn(Box::pin(group.forward_gone_callers())));
        }
        let catalogue = Arc::clone(&self.catalogue.replica);
        self.running.push(tasks.spawn(Box::pin(async move {
            loop {
                catalogue.changed.notified().await;
                let Some(node) = weak.upgrade() else { return };
                node.peers.can_follow(node.catalogue.version());
                node.update_addresses();
                node.update_space_groups();
                node.update_directory();
                node.groups_changed.notify_one();
            }
        })));
        let (weak, peers) = (Arc::downgrade(self), Arc::clone(&self.peers));
        self.running.push(tasks.spawn(Box::pin(async move {
            let evidence = peers.outage.diverged().await;
            if let Some(node) = weak.upgrade() {
                node.halt(evidence).await;
            }
        })));
        self.every(super::CONTACT_MS, |node| Box::pin(async move { node.check_contact() }));
        self.every(REPAIR_MS, |node| Box::pin(async move { node.follow_own_repair().await }));
        self.every(REPAIR_MS, |node| Box::pin(async move { node.repair_members().await }));
        self.every(DIGEST_CHECK_MS, |node| Box::pin(async move { node.compare_digests().await }));
        self.every(DISK_CHECK_MS, |node| Box::pin(async move { node.watch_disk().await }));
        self.every(super::memory::REPEAT_MS, |node| Box::pin(async move { node.repeat_memory_report() }));
        self.every(super::disk_reserve::CHECK_MS, |node| Box::pin(async move { node.watch_disk_for_items().await }));
        if self.config.log.min_free_bytes > 0 {
            self.every(super::disk_reserve::BALLAST_MS, |node| Box::pin(async move { node.keep_ballast().await }));
        }
        self.every(payload_upkeep::SWEEP_MS, |node| Box::pin(async move { node.sweep_payloads().await }));
        self.every(payload_upkeep::SWEEP_MS, |node| Box::pin(async move { node.repair_payloads().await }));
        self.every(EXCHANGE_MS, |node| Box::pin(async move { node.exchange_addresses().await }));
        self.every(RECONCILE_MS, |node| Box::pin(async move { node.reconcile(&node.catalogue).await }));
        self.spawn_group_tasks();
        self.every(BALANCE_MS, |node| Box::pin(async move { node.balance().await }));
        self.every(BALANCE_MS, |node| Box::pin(async move { node.keep_placement().await }));
        self.every(BALANCE_MS, |node| Box::pin(async move { node.restore_planned_groups().await }));
        self.every(PING_MS, |node| Box::pin(async move { node.ping_nodes() }));
        self.every(LEADERS_MS, |node| Box::pin(async move { node.move_misplaced_leaders().await }));
        self.every(WATCH_MS, |node| Box::pin(async move { node.watch_sleeping_groups().await }));
        self.every(RECONCILE_MS, |node| {
            Box::pin(async move {
                node.announce().await;
                node.remove_left_nodes().await;
                node.raise_log_versions().await;
                node.fence(&node.data).await;
                node.free_queue_names(&node.data).await;
            })
        });
        self.every(RECONCILE_MS, |node| {
            Box::pin(async move {
                node.start_partition_upkeep();
                node.settle_spaces().await
            })
        });
        self.every(RECONCILE_MS, |node| Box::pin(async move { node.remove_unfinished_restores().await }));
        self.every(CHECK_MS, |node| Box::pin(async move { node.add_due_items().await }));
        self.every(CHECK_MS, |node| Box::pin(async move { node.release_due_items().await }));
        self.every(CHECK_MS, |node| Box::pin(async move { node.supply_segments().await }));
        self.every(payload_upkeep::SWEEP_MS, |node| Box::pin(async move { node.shed_records().await }));
        self.every(NOTE_CLOCKS_MS, |node| Box::pin(async move { node.note_clock_offsets(false).await }));
        self.every(RECONCILE_MS, |node| Box::pin(async move { node.keep_directory_current().await }));
        self.every(NOTE_USES_MS, |node| Box::pin(async move { node.note_uses().await }));
        self.every(super::scrub::STEP_MS, |node| Box::pin(async move { node.scrub().await }));
    }

    /// Some changes of groups cannot wait for the next regular check of the catalogue, because callers wait for them.
    fn spawn_group_tasks(self: &Arc<Self>) {
        self.every(RECONCILE_MS, |node| Box::pin(async move { node.prepare_move().await }));
        self.every(DIRECTORIES_MS, |node| Box::pin(async move { node.remove_unused_directories().await }));
        let (weak, clock) = (Arc::downgrade(self), Arc::clone(&self.catalogue.clock));
        let moves_wanted = Arc::clone(&self.moves_wanted);
        self.running.push(self.tasks.spawn(Box::pin(async move {
            while let Some(node) = weak.upgrade().filter(|node| !node.has_diverged()) {
                node.detach_spaces().await;
                node.reconcile(&node.data).await;
                drop(node);
                tokio::select! {
                    biased;
                    () = clock.sleep(RECONCILE_MS) => {}
                    () = moves_wanted.notified() => {}
                }
            }
        })));
        let (weak, clock) = (Arc::downgrade(self), Arc::clone(&self.catalogue.clock));
        let (data, groups_changed) = (Arc::clone(&self.data.replica), Arc::clone(&self.groups_changed));
        self.running.push(self.tasks.spawn(Box::pin(async move {
            while let Some(node) = weak.upgrade().filter(|node| !node.has_diverged()) {
                node.begin_new_groups().await;
                node.follow_listed_groups().await;
                drop(node);
                tokio::select! {
                    biased;
                    () = clock.sleep(RECONCILE_MS) => {}
                    () = data.has_new_groups.notified() => {}
                    () = groups_changed.notified() => {}
                }
            }
        })));
    }

    /// Repeats `work` as long as the node exists and has not diverged, with pauses of `pause_ms`.
    fn every(self: &Arc<Self>, pause_ms: u64, work: fn(Arc<Self>) -> BoxFuture<'static, ()>) {
        let (weak, clock) = (Arc::downgrade(self), Arc::clone(&self.catalogue.clock));
        self.running.push(self.tasks.spawn(Box::pin(async move {
            loop {
                clock.sleep(pause_ms).await;
                let Some(node) = weak.upgrade().filter(|node| !node.has_diverged()) else { return };
                work(node).await;
            }
        })));
    }

    /// Writes down how the time of the logs compares with the clocks, for the next restart.
    pub(super) async fn note_clock_offsets(&self, is_stopping: bool) {
        let mut offsets = self.clock_offsets.lock().clone();
        let now = self.groups().into_iter().map(|group| (group.id.0, group.clock.offset(group.last_applied())));
        if !offsets.update(now, is_stopping && self.peers.has_peers()) {
            return;
        }
        let (vfs, dir, new) = (Arc::clone(&self.config.vfs), self.config.data_dir.clone(), offsets.clone());
        match blocking(self.tasks.as_ref(), move || new.write(vfs.as_ref(), &dir)).await {
            Some(Ok(())) => *self.clock_offsets.lock() = offsets,
            // The next check retries it.
            Some(Err(error)) => tracing::debug!(%error, "could not persist the offsets of the clocks"),
            None => {}
        }
    }

    fn check_contact(&self) {
        self.note_awake();
        for group in self.groups() {
            group.check_contact();
            group.check_progress();
            group.consensus.save_committed_if_idle();
            if self.peers.is_removed() {
                group.mark_removed();
            }
        }
        self.report_stall();
    }

    /// If this node leads the group, makes its members match the catalogue: see [`crate::membership::reconcile`].
    pub(super) async fn reconcile(&self, group: &Arc<Group>) {
        if !group.leader.is_this_node() {
            return;
        }
        if group.is_new() {
            drop(self.initialize(group).await);
            return;
        }
        if group.log.is_limited() {
            // The others can continue: see `disk.rs`.
            return;
        }
        if group.consensus.is_log_retained() {
            group.consensus.release_log().await;
        }
        loop {
            // The catalogue must know each change before the next one. A node opens and leaves the group accordingly, and a
            // majority may soon need it.
            let Ok(placed_on) = self.report_members(group).await else { return };
            let (membership, nodes) = (group.consensus.membership(), self.records());
            let last_index = group.consensus.progress().last_index;
            let (placed_on, is_asleep) = (placed_on.as_deref(), group.consensus.is_asleep());
            let silent = match is_asleep {
                true => BTreeSet::new(),
                false => &group.consensus.silent_members() | &group.lagging_members(),
            };
            let needs_catalogue = |record: &&NodeRecord| {
                record.state == NodeState::Leaving
                    && group.id == GroupId::CATALOGUE
                    && self.is_in_data_group(record.node)
            };
            let still_following = nodes.iter().filter(needs_catalogue).map(|record| NodeId(record.node));
            let still_following = still_following.filter(|_| !bugs::is_on(Bug::LeavesCatalogueFirst)).collect();
            let view = LeaderView {
                me: self.id,
                membership: &membership,
                nodes: &nodes,
                placed_on,
                last_index,
                silent: &silent,
                still_following: &still_following,
            };
            let step = match self.is_losing_a_space(group) {
                true => view.next_without_voters(),
                false => view.next(|node| group.consensus.matched_index(node)),
            };
            match step {
                // While a group sleeps, it is unknown which of its members work.
                Some(_) if is_asleep => return group.consensus.wake(),
                Some(Step::Change(change)) => {
                    if !self.change_members(group, change).await {
                        return;
                    }
                }
                Some(Step::TransferLeadership(to)) => {
                    tracing::info!(group = %group.id, %to, "handing over the leadership, because this node leaves the voters");
                    drop(group.consensus.transfer(to).await);
                    return;
                }
                None => return,
            }
        }
    }

    /// If the catalogue lists the group, this tells it the members, and returns the nodes that the group should have.
    /// Until the catalogue knows that the group has a leader, the members must not change.
    async fn report_members(&self, group: &Group) -> Result<Option<Vec<u64>>, ProposeError> {
        let Some(record) = self.group_record(group.id) else { return Ok(None) };
        // Only members that were committed count. A node that is not one of them deletes its data.
        let members = group.replica.blocking_read(|state| GroupMembers {
            index: state.members_at.map_or(0, |entry| entry.index),
            nodes: state.members.nodes.keys().copied().collect(),
        });
        if record.state == GroupState::Active && record.members == members {
            return Ok(Some(record.nodes));
        }
        let report = GroupCommand::Report { group: group.id.0, members };
        Ok(Some(self.change_group(report).await?.nodes))
    }

    /// Returns whether the members were changed.
    async fn change_members(&self, group: &Group, change: MemberChange) -> bool {
        // The change is retried until it succeeds, but logged only once.
        let is_new = group.pending_change.lock().replace(change.clone()).as_ref() != Some(&change);
        if is_new {
            tracing::info!(group = %group.id, %change, "changing the members of the group");
        }
        // Without a majority, this would not end. It is tried again later, or by the next leader.
        let limit = Duration::from_millis(TRANSFER_MS);
        let changed = timeout(self.tasks.as_ref(), limit, group.consensus.change(change)).await;
        match &changed {
            Some(Ok(())) => *group.pending_change.lock() = None,
            Some(Err(reason)) if is_new => {
                tracing::warn!(group = %group.id, reason, "could not change the members yet")
            }
            Some(Err(reason)) => tracing::debug!(group = %group.id, reason, "could not change the members yet"),
            None => tracing::warn!(group = %group.id, "could not change the members in time"),
        }
        matches!(changed, Some(Ok(())))
    }

    /// Prepares the end of this node.
    pub(super) async fn hand_over(&self, group: &Arc<Group>) {
        group.refuse_commands();
        if self.has_diverged() {
            return;
        }
        self.wait_until_not_needed(group).await;
        self.transfer_leadership(group).await;
    }

    /// Waits until the others can continue without this node. They cannot while the members change, because this needs
    /// a majority of the old members and one of the new members. They also cannot if this node is one of two voters and
    /// the third node is still joining.
    async fn wait_until_not_needed(&self, group: &Arc<Group>) {
        let settled = async {
            while self.is_needed(group) {
                // This fails if the same change is already running.
                self.reconcile(group).await;
                self.tasks.sleep(SETTLE_PAUSE).await;
            }
        };
        if timeout(self.tasks.as_ref(), Duration::from_millis(TRANSFER_MS), settled).await.is_none() {
            tracing::warn!(group = %group.id, "this node stops while the members of the group change; the others may have \
                                               to wait for it");
        }
    }

    fn is_needed(&self, group: &Group) -> bool {
        let members = group.consensus.membership();
        let placed_on = self.group_record(group.id).map(|record| record.nodes);
        let is_joining = |node: &NodeRecord| {
            let is_wanted = placed_on.as_ref().is_none_or(|nodes| nodes.contains(&node.node));
            is_wanted && node.state == NodeState::Active && !members.voters.contains(&NodeId(node.node))
        };
        members.is_joint || members.voters.len() <= 2 && self.records().iter().any(is_joining)
    }

    /// Hands over the leadership to the best of the other voters, if there is one.
    pub(super) async fn transfer_leadership(&self, group: &Group) {
        if !group.leader.is_this_node() {
            return;
        }
        let voters = group.consensus.membership().voters;
        let others: Vec<NodeId> = voters.into_iter().filter(|node| *node != self.id).collect();
        let silent = group.consensus.silent_members();
        let disk = |node: &NodeId| self.peers.disks.of(*node, group.clock.monotonic_ms());
        let suitable = self.leader_choice().suitable(&others);
        let best = others.into_iter().max_by_key(|node| {
            (!silent.contains(node), disk(node), suitable.contains(node), group.consensus.matched_index(*node))
        });
        let Some(to) = best else { return };
        if group.consensus.transfer(to).await.is_ok() {
            let limit = Duration::from_secs(1);
            let _moved = timeout(self.tasks.as_ref(), limit, group.leader.changed_from(Leader::ThisNode)).await;
        }
    }

    /// Updates the address and version of this node in the catalogue.
    pub(super) async fn announce(&self) {
        if self.catalogue.is_new() || !self.data.health.get().is_ready() {
            return;
        }
        let known = self.records().into_iter().find(|record| record.node == self.id.0);
        let facts = self.storable(self.facts.clone());
        let command = match known {
            Some(record) if record.facts == facts || record.state == NodeState::Removed => return,
            Some(_) => catalogue::Command::Announce { node: self.id.0, facts },
            // Only the first node adds itself. All others were added before they got their id.
            None if self.id == FIRST_NODE => {
                catalogue::Command::Add(AddNode { identity: self.identity.identity, facts, is_founder: true })
            }
            None => return,
        };
        if let Err(error) = self.change_catalogue(command).await {
            tracing::debug!(%error, "could not update the address of this node in the catalogue yet");
        }
    }

    /// The facts of a node without those that the log is too old for. The node announces the rest when the version has risen.
    pub(super) fn storable(&self, facts: NodeFacts) -> NodeFacts {
        match self.catalogue.version().has(Feature::Zones) {
            true => facts,
            false => NodeFacts { zone: Box::default(), leader_zone: Box::default(), ..facts },
        }
    }

    /// Whether any group besides the catalogue still has this node as a member, or should have it.
    fn is_in_data_group(&self, node: u64) -> bool {
        has_member(&self.data, node) || self.is_in_listed_group(node)
    }

    /// Removes leaving nodes from the catalogue when no group has them as a member any more.
    async fn remove_left_nodes(&self) {
        if !self.catalogue.leader.is_this_node() {
            return;
        }
        for record in self.records().into_iter().filter(|record| record.state == NodeState::Leaving) {
            if has_member(&self.catalogue, record.node) || self.is_in_data_group(record.node) {
                continue;
            }
            if let Err(error) = self.change_catalogue(catalogue::Command::Forget { node: record.node }).await {
                tracing::debug!(%error, node = record.node, "could not remove the node from the catalogue yet");
            }
        }
    }
}

fn has_member(group: &Group, node: u64) -> bool {
    let members = group.consensus.membership();
    members.voters.contains(&NodeId(node)) || members.learners.contains(&NodeId(node))
}
