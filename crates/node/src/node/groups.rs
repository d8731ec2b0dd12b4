//! Opens and stops groups while the node runs, as the catalogue says.
//!
//! ```text
//!  in the catalogue                 on this node
//!  ────────────────────────────     ───────────────────────────────────────────────────────────
//!  founding, without data, here     writes the first snapshot, unless it knows the group already
//!  active, here                     opens the group. If it is empty, the leader sends the data
//!  active, elsewhere                stops the group when its leader has removed this node. Until then, opens it
//!  removed                          stops the group, and deletes its data
//! ```
//! At its start, a node opens the groups that are on its disk. Its catalogue may be old.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::{Mutex, RwLock};
use willow_core::catalogue::{
    CreateGroup, FIRST_GROUP, GroupCommand, GroupError, GroupOrigin, GroupRecord, GroupState,
};
use willow_core::partition::Expectation;
use willow_core::{Command, LogVersion, Machine, Outcome, Read, ReadReply, Refusal, RequestId, SpaceNumber};
use willow_model::bugs::{self, Bug};
use willow_storage::log::Log;

use super::background::RECONCILE_MS;
use super::isolate::FoundingGroup;
use super::isolate::prepare::Preparations;
use super::{Inner, Node, Proposed};
use crate::group::Group;
use crate::group::destination::{Destination, FindGroup, RemoteGroup, RemoteReporter};
use crate::left_group::has_replica;
use crate::net::wire::SpaceRead;
use crate::record::Members;
use crate::runtime::tasks::{blocking, timeout};
use crate::write::caller::Caller;
use crate::write::receipt::GoneCaller;
use crate::{
    Config, GroupId, NodeId, ProposeError, ReadError, SnapshotError, StartError, Unavailable, left_group,
    snapshots::{self, first_snapshot},
};

/// How long a node may take to open a group that the catalogue gives it, in ms.
const OPENING_MS: u64 = 3_000;
/// How often a call looks whether the group is open, in ms.
const OPENING_PAUSE_MS: u64 = 10;

/// The groups that the catalogue lists, as far as this node has them. The catalogue itself and the first group with data
/// are not here.
#[derive(Debug, Default)]
pub(super) struct ListedGroups {
    here: RwLock<BTreeMap<GroupId, Arc<Group>>>,
    /// Groups that only other nodes have, and to which this node has sent calls.
    elsewhere: Mutex<BTreeMap<GroupId, Arc<RemoteGroup>>>,
    /// Groups that begin with a space, and could not be opened yet.
    pub(super) founding: Mutex<Vec<FoundingGroup>>,
    /// Why.
    pub(super) troubles: Mutex<BTreeMap<GroupId, String>>,
    pub(super) preparations: Preparations,
}

impl ListedGroups {
    /// Opens the groups that are on the disk. They do not take part yet.
    pub(super) async fn open(config: &Config, log: &Log, catalogue: &Group) -> Result<Self, StartError> {
        let finding = {
            let (config, log) = (config.clone(), log.clone());
            move || groups_on_disk(&config, &log)
        };
        let found = blocking(config.runtime.tasks().as_ref(), finding).await;
        let mut groups = BTreeMap::new();
        for id in found.ok_or_else(|| StartError::Storage("the groups could not be listed".to_owned()))?? {
            let (peers, finder) = (Arc::clone(&catalogue.peers), Arc::clone(&catalogue.finder));
            let payloads = Arc::clone(&catalogue.replica.payloads);
            groups.insert(id, Group::open(id, config, log.clone(), peers, finder, payloads).await?);
        }
        Ok(Self { here: RwLock::new(groups), ..Self::default() })
    }

    pub(super) fn get(&self, id: GroupId) -> Option<Arc<Group>> {
        self.here.read().get(&id).cloned()
    }

    pub(super) fn all(&self) -> Vec<Arc<Group>> {
        self.here.read().values().cloned().collect()
    }

    fn elsewhere(&self, id: GroupId, catalogue: &Arc<Group>) -> Arc<RemoteGroup> {
        let new = || Arc::new(RemoteGroup::new(id, Arc::clone(catalogue)));
        Arc::clone(self.elsewhere.lock().entry(id).or_insert_with(new))
    }
}

/// The listed groups of which this node has a replica. If a node crashes after the first snapshot of a group, and before
/// there is anything in its log, the catalogue still says that the group is founding. So it is opened then. Blocks the
/// thread.
fn groups_on_disk(config: &Config, log: &Log) -> Result<Vec<GroupId>, StartError> {
    let mut groups = Vec::new();
    for group in log.groups().into_iter().filter(|group| *group >= FIRST_GROUP).map(GroupId) {
        left_group::finish_leaving(config, log, group)?;
        if has_replica(log, group) {
            groups.push(group);
        }
    }
    Ok(groups)
}

impl Inner {
    /// Opens and stops groups until they match the catalogue. What fails is tried again with the next call. There must be
    /// only one call at a time.
    pub(super) async fn follow_listed_groups(self: &Arc<Self>) {
        for open in self.listed.all().into_iter().filter(|open| self.is_group_removed(open.id)) {
            if let Err(error) = self.leave(&open).await {
                tracing::warn!(group = %open.id, %error, "this node cannot delete the data of a removed group yet");
            }
        }
        let records: Vec<GroupRecord> =
            self.catalogue.replica.blocking_read(|state| state.machine.catalogue().groups().cloned().collect());
        for record in records {
            let group = GroupId(record.group);
            let is_here = record.nodes.contains(&self.id.0);
            // A node that was down when the group began may be a member that never had the group. Even if it is to leave, the
            // others may need its vote to remove it.
            let is_member = record.members.nodes.contains(&self.id.0);
            let changed = match (self.listed.get(group), record.state) {
                (Some(open), GroupState::Active) if !is_here && has_removed(&open, &record) => self.leave(&open).await,
                // This node begins it with a space of a backup.
                (None, GroupState::Founding) if self.is_restoring(&record) => Ok(()),
                (None, GroupState::Founding) if is_here && record.origin == GroupOrigin::Empty => {
                    self.found(group, &record.nodes).await
                }
                (None, GroupState::Active) if is_here && bugs::is_on(Bug::MemberBegunEmpty) => {
                    self.found(group, &record.nodes).await
                }
                (None, GroupState::Active) if is_here || is_member => self.open_listed(group).await,
                // It was stopped, but its data could not be deleted.
                (None, GroupState::Active | GroupState::Removed) if !self.log.bounds(group.0).is_empty() => {
                    self.delete(group).await
                }
                _ => Ok(()),
            };
            if let Err(error) = changed {
                tracing::warn!(%group, %error, "this node cannot change its groups as the catalogue says; retrying");
            }
        }
    }

    /// Removes the directories of removed groups that this node has never opened, and so never left: it may have written a draft, or
    /// the first snapshot.
    pub(super) async fn remove_unused_directories(&self) {
        let config = self.config.clone();
        let found = blocking(self.tasks.as_ref(), move || snapshots::groups(&config)).await;
        for group in found.into_iter().flatten() {
            if self.listed.get(group).is_none() && self.is_group_removed(group) && !has_replica(&self.log, group) {
                let config = self.config.clone();
                blocking(self.tasks.as_ref(), move || left_group::remove_dir(&config, group)).await;
            }
        }
    }

    /// Creates a group without data, together with the other nodes in the catalogue.
    async fn found(self: &Arc<Self>, group: GroupId, nodes: &[u64]) -> Result<(), StartError> {
        let members = Members::founders(nodes.iter().copied().collect());
        self.write_first_snapshot(group, members, Box::new(Machine::new(LogVersion::FIRST))).await?;
        self.open_listed(group).await
    }

    /// Does nothing if this node knows the group already.
    async fn write_first_snapshot(
        &self,
        group: GroupId,
        members: Members,
        mut machine: Box<Machine>,
    ) -> Result<(), SnapshotError> {
        let (config, log, payloads) = (self.config.clone(), self.log.clone(), Arc::clone(&self.payloads));
        let writing = move || match first_snapshot::is_known(&config, &log, group) {
            true => Ok(()),
            false => first_snapshot::write(&config, group, members, &mut machine, &payloads),
        };
        let written = blocking(self.tasks.as_ref(), writing).await;
        written.unwrap_or_else(|| Err(SnapshotError::Failed("the writer failed".to_owned())))
    }

    /// Opens a group, and takes part in it.
    async fn open_listed(self: &Arc<Self>, id: GroupId) -> Result<(), StartError> {
        self.open_listed_with(id, None).await
    }

    /// Like [`Inner::open_listed`]. If `machine` is given, it has the state of the first snapshot.
    pub(super) async fn open_listed_with(
        self: &Arc<Self>,
        id: GroupId,
        machine: Option<Box<Machine>>,
    ) -> Result<(), StartError> {
        left_group::enter(&self.config, &self.log, id, self.tasks.as_ref()).await?;
        let (log, peers) = (self.log.clone(), Arc::clone(&self.peers));
        let (finder, payloads) = (Arc::clone(&self.catalogue.finder), Arc::clone(&self.payloads));
        let group = Group::open_with(id, &self.config, log, peers, finder, payloads, machine).await?;
        group.may_be_behind.store(true, Ordering::Relaxed);
        self.run_listed(&group).await?;
        self.listed.here.write().insert(id, group);
        Ok(())
    }

    /// Starts to take part in a group that was opened.
    pub(super) async fn run_listed(self: &Arc<Self>, group: &Arc<Group>) -> Result<(), StartError> {
        group.run(None).await?;
        group.add_task(self.tasks.spawn(Box::pin(group.forward_gone_callers())));
        let (node, weak, clock) = (Arc::downgrade(self), Arc::downgrade(group), Arc::clone(&group.clock));
        group.add_task(self.tasks.spawn(Box::pin(async move {
            if let Some(group) = weak.upgrade()
                && let Err(error) = group.ready().await
            {
                tracing::error!(group = %group.id, %error, "this node cannot take part in the group");
            }
            while let (Some(node), Some(group)) = (node.upgrade(), weak.upgrade()) {
                node.reconcile(&group).await;
                node.raise_log_version_of(&group).await;
                node.fence(&group).await;
                node.free_queue_names(&group).await;
                // The first stale read may come only when there is no leader to ask.
                if group.may_be_behind.load(Ordering::Relaxed) && group.has_contact() && node.group(group.id).is_some()
                {
                    timeout(node.tasks.as_ref(), Duration::from_millis(RECONCILE_MS), group.allow_read(true)).await;
                }
                drop((node, group));
                clock.sleep(RECONCILE_MS).await;
            }
        })));
        Ok(())
    }

    /// Stops a group, and deletes its data. This node remembers how it has voted: see [`left_group`].
    async fn leave(&self, group: &Arc<Group>) -> Result<(), StartError> {
        tracing::info!(group = %group.id, "this node leaves the group, and deletes its data");
        self.listed.here.write().remove(&group.id);
        // Callers that wait for an answer of another member are served on.
        let elsewhere = self.listed.elsewhere(group.id, &self.catalogue);
        let _first = group.elsewhere.set(Arc::clone(&elsewhere));
        group.leave().await;
        group.proposer.has_left(Arc::new(RemoteReporter(elsewhere)));
        self.delete(group.id).await
    }

    async fn delete(&self, id: GroupId) -> Result<(), StartError> {
        left_group::leave(&self.config, &self.log, id, self.tasks.as_ref()).await
    }
}

impl Node {
    /// Creates a group without data on `nodes`, and returns it when its nodes know of it. It serves when they have
    /// elected a leader.
    ///
    /// # Errors
    /// If a node is not active, or there are too many.
    pub fn create_group(&self, nodes: &[NodeId]) -> BoxFuture<'_, Result<GroupId, ProposeError>> {
        let (key, nodes) = (self.inner.config.entropy.draw(), nodes.iter().map(|node| node.0).collect());
        let create = GroupCommand::Create(CreateGroup { key, nodes, origin: GroupOrigin::Empty, pin: true });
        Box::pin(async move { Ok(GroupId(self.inner.change_group(create).await?.group)) })
    }

    /// Moves a group to `nodes`, while it serves. This returns when the catalogue has the change. The members follow one
    /// after the other.
    ///
    /// # Errors
    /// If there is no such group, or a node is not active.
    pub fn place_group(&self, group: GroupId, nodes: &[NodeId]) -> BoxFuture<'_, Result<(), ProposeError>> {
        let nodes = nodes.iter().map(|node| node.0).collect();
        let place = GroupCommand::Place { group: group.0, nodes, pin: true };
        Box::pin(async move { self.inner.change_group(place).await.map(|_record| ()) })
    }

    /// Deletes a group with all its data.
    ///
    /// # Errors
    /// If there is no such group.
    pub fn remove_group(&self, group: GroupId) -> BoxFuture<'_, Result<(), ProposeError>> {
        let remove = GroupCommand::Remove { group: group.0 };
        Box::pin(async move { self.inner.change_group(remove).await.map(|_record| ()) })
    }

    /// Like [`Node::propose_waiting`], but for any group, wherever it is.
    ///
    /// # Errors
    /// See [`ProposeError`]. It is refused if there is no such group.
    pub fn propose_in_group(
        &self,
        group: GroupId,
        command: Command,
        request_id: Option<RequestId>,
        caller: Caller,
    ) -> BoxFuture<'_, Result<Proposed, ProposeError>> {
        Box::pin(async move {
            let destination = self.inner.destination(group).await?;
            destination.propose_in(SpaceNumber::DEFAULT, command, request_id, caller).await
        })
    }

    /// Reads the newest state of the space `default` in any group, wherever it is. `seed` is for reads with random choices.
    ///
    /// # Errors
    /// If no member can be sure that it has the newest state. The inner result is the answer of the machine.
    pub fn read_in_group(
        &self,
        group: GroupId,
        read: Read,
        seed: u64,
    ) -> BoxFuture<'_, Result<Result<ReadReply, Refusal>, ReadError>> {
        Box::pin(async move {
            let read = SpaceRead { space: SpaceNumber::DEFAULT, read, seed, is_stale: false };
            match self.inner.destination(group).await {
                Ok(destination) => destination.read(read).await,
                Err(error) => not_found(error),
            }
        })
    }
}

/// The answer to a read in a group that was not found.
pub(super) fn not_found(error: ProposeError) -> Result<Result<ReadReply, Refusal>, ReadError> {
    match error {
        ProposeError::Refused(refusal) => Ok(Err(refusal)),
        _unavailable => Err(ReadError::NoLeader),
    }
}

impl Inner {
    /// Finds a group, here or on other nodes.
    ///
    /// # Errors
    /// [`GroupError::NoSuchGroup`] if there is none. [`Unavailable::NoLeader`] if this node cannot know, because its catalogue is
    /// old: its disk may be broken.
    pub(super) async fn destination(&self, id: GroupId) -> Result<Destination, ProposeError> {
        if let Some(group) = self.group(id) {
            return Ok(self.here_or_elsewhere(group));
        }
        let mut record = self.group_record(id);
        if record.is_none() {
            // The catalogue of this node may be a little old.
            let is_newest = self.catalogue.confirm_read().await.is_ok();
            record = self.group_record(id);
            if record.is_none() && !is_newest {
                return Err(ProposeError::Unavailable(Unavailable::NoLeader));
            }
        }
        let record = record.filter(|record| record.state != GroupState::Removed);
        let record = record.ok_or_else(|| Refusal::from(GroupError::NoSuchGroup { group: id.0 }))?;
        let is_voter = || self.data.consensus.membership().voters.contains(&self.id);
        let begins_here = record.state == GroupState::Founding && record.origin != GroupOrigin::Empty && is_voter();
        if begins_here || record.nodes.contains(&self.id.0) {
            // This node is about to open it.
            for _ in 0..OPENING_MS / OPENING_PAUSE_MS {
                self.tasks.sleep(Duration::from_millis(OPENING_PAUSE_MS)).await;
                if let Some(group) = self.group(id) {
                    return Ok(self.here_or_elsewhere(group));
                }
            }
        }
        Ok(Destination::Elsewhere(self.listed.elsewhere(id, &self.catalogue)))
    }

    /// Sends calls to the other members while this node's replica of a listed group is of no use: it is being repaired, or it has
    /// just joined, and does not even know the version of the log.
    fn here_or_elsewhere(&self, group: Arc<Group>) -> Destination {
        let is_joining = !group.has_version(self.catalogue.version())
            && !group.leader.is_this_node()
            && !bugs::is_on(Bug::EmptyReplicaRefuses);
        if group.id.0 >= FIRST_GROUP && !self.peers.is_single_node() && (is_joining || group.is_in_repair()) {
            return Destination::Elsewhere(self.listed.elsewhere(group.id, &self.catalogue));
        }
        Destination::Here(group)
    }

    /// The group in this node's catalogue. `None` for the first two groups.
    pub(super) fn group_record(&self, group: GroupId) -> Option<GroupRecord> {
        self.catalogue.replica.blocking_read(|state| state.machine.catalogue().group(group.0).cloned())
    }

    pub(super) fn is_group_removed(&self, group: GroupId) -> bool {
        self.catalogue.replica.blocking_read(|state| state.machine.catalogue().is_group_removed(group.0))
    }

    /// Whether a group still has this node as a member, or should have it.
    pub(super) fn is_in_listed_group(&self, node: u64) -> bool {
        let has = |record: &GroupRecord| record.nodes.contains(&node) || record.members.nodes.contains(&node);
        self.catalogue.replica.blocking_read(|state| {
            let mut groups = state.machine.catalogue().groups();
            groups.any(|record| record.state != GroupState::Removed && has(record))
        })
    }

    /// Changes the list of groups, and returns the new record of the group.
    pub(super) async fn change_group(&self, command: GroupCommand) -> Result<GroupRecord, ProposeError> {
        match self.catalogue.propose(Command::Group(command), None, Caller::default()).await?.outcome().await? {
            Outcome::Group(record) => Ok(record),
            _ => Err(ProposeError::OutcomeUnknown { reason: "the catalogue sent an unexpected answer".to_owned() }),
        }
    }
}

impl FindGroup for Inner {
    fn log_time_ms(&self) -> u64 {
        self.data.clock.now_ms()
    }

    fn group_of_new_space(&self, space: SpaceNumber, told_by: GroupId) -> GroupId {
        self.group_of_new(space, told_by)
    }

    fn find_group(&self, id: GroupId) -> BoxFuture<'_, Result<Destination, ProposeError>> {
        Box::pin(self.space_destination(id))
    }

    fn report_to_partitions(self: Arc<Self>, gone: GoneCaller, expects: Expectation) -> bool {
        let is_running = !self.catalogue.is_stopping();
        if is_running {
            Node { inner: self }.report_to_partitions(gone, expects);
        }
        is_running
    }
}

/// Whether the leader of the group has removed this node, and has not added it again since.
fn has_removed(group: &Group, record: &GroupRecord) -> bool {
    let is_newer = record.members.index >= group.consensus.progress().members_index;
    is_newer && !record.members.nodes.contains(&group.peers.me().0)
}

#[cfg(all(test, feature = "sim"))]
mod tests;
