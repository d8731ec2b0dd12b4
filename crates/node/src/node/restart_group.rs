//! Restarts a group that has lost its majority, from one intact replica.
//!
//! ```text
//!  any node     asks all members for their last entry, and chooses the newest
//!  that node    replays its whole log ─► first snapshot of a new group, with revisions far ahead ─► leads it alone
//!  catalogue    one entry gives the spaces to the new group, places it, and removes the old one
//! ```
//! The group gets a new number, so the old members cannot outvote it or overwrite it: they delete their replicas when they hear of
//! the removal. Until that entry, nothing has changed, and a new group without spaces is removed like an unfinished restore.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use tokio::sync::oneshot;
use willow_core::catalogue::{CreateGroup, GroupCommand, GroupOrigin, GroupRecord, GroupState, zones};
use willow_core::space_list::SpaceRecord;
use willow_core::{Feature, Machine};
use willow_model::Revision;
use willow_storage::snapshot::SnapshotStore;

use super::isolate::FoundingGroup;
use super::{Inner, Node, REPORT_TIMEOUT};
use crate::backup::{Replayed, first_revision, replay_replica};
use crate::cluster::RestartError::{self, Pending, Refused};
use crate::group::Group;
use crate::net::transport::Lane;
use crate::net::wire::{Answer, Call};
use crate::record::{self, EntryId, Members};
use crate::runtime::tasks::blocking;
use crate::{GroupId, NodeId, ProposeError, snapshots};

/// How long a node may take to copy its replica. With many gigabytes, this takes minutes.
const PATIENCE: Duration = Duration::from_secs(30 * 60);
const PAUSE: Duration = Duration::from_millis(50);

/// A group that has taken the place of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restarted {
    /// The new group.
    pub group: GroupId,
    /// The node whose replica it has begun with.
    pub node: NodeId,
}

impl Node {
    /// Restarts a group that has lost its majority from its newest intact replica, as a new group. Changes that this replica lacks
    /// are lost, even if they were acknowledged. Fencing tokens continue above all that the old group can have granted.
    ///
    /// If the other members work, and only cannot be reached, they may serve their callers until they hear of this.
    ///
    /// # Errors
    /// See [`RestartError`].
    pub fn restart_group(&self, group: GroupId) -> BoxFuture<'_, Result<Restarted, RestartError>> {
        Box::pin(async move {
            let inner = &self.inner;
            let members = self.members_without_majority(group).await?;
            let asked: Vec<_> = members.iter().map(|node| inner.last_entry_on(*node, group)).collect();
            let newest = join_all(asked).await.into_iter().zip(members).filter(|(last, _)| last.is_some()).max();
            let (_, node) = newest.ok_or_else(|| {
                Refused(format!(
                    "no node that answers has an intact replica of group {group}. Bring one back, or restore a backup; \
                     `willow cluster backup --data-dir` also reads a replica that is in repair"
                ))
            })?;
            let restarted = match node == inner.id {
                true => inner.restart_here(group).await,
                false => match inner.peers.call_within(PATIENCE, node, group, Lane::Client, Call::RestartGroup).await {
                    Ok(Answer::Restarted(restarted)) => restarted,
                    Ok(_) => Err(Pending(format!("node {node} sent an unexpected answer"))),
                    Err(error) => Err(Pending(format!("node {node} did not answer: {error}"))),
                },
            };
            // The next request to this node must find the new group.
            let _in_vain = inner.catalogue.confirm_read().await;
            inner.update_space_groups();
            restarted.map(|group| Restarted { group, node })
        })
    }

    async fn members_without_majority(&self, group: GroupId) -> Result<Vec<NodeId>, RestartError> {
        if group <= GroupId::DATA {
            return Err(Refused(format!(
                "all nodes share group {group}, so it cannot be restarted by itself. Stop the nodes, back up each with \
                 `willow cluster backup --data-dir`, and restore these backups together"
            )));
        }
        self.inner.catalogue.confirm_read().await.map_err(|error| {
            Pending(format!(
                "group 0 must work for this: {error}. If it has lost its majority for good, no retry helps: back up each disk \
                 with `willow cluster backup --data-dir`, and restore these backups together"
            ))
        })?;
        if !self.inner.catalogue.has_version(Feature::RestartedGroups.since()) {
            return Err(Refused("some nodes are too old for this; upgrade all nodes, or restore a backup".to_owned()));
        }
        let record = self.inner.active_record(group)?;
        let status = self.status().await.map_err(|error| Pending(error.to_string()))?;
        let health = status.groups.iter().find(|health| health.group == group);
        if health.is_some_and(|health| health.live_replicas * 2 > health.voters.len()) {
            return Err(has_majority(group));
        }
        Ok(record.members.nodes.into_iter().map(NodeId).collect())
    }
}

impl Inner {
    /// The last entry of this node's replica. `None` unless it is intact.
    pub(super) async fn last_entry(&self, id: GroupId) -> Option<EntryId> {
        let group = self.listed.get(id).filter(|group| !group.is_in_repair() && !group.replica.is_lost())?;
        let (applied, log) = (group.snapshots.latest_head()?.last, self.log.clone());
        let reading = move || {
            let bounds = log.bounds(id.0);
            let last = if bounds.is_empty() {
                Vec::new()
            } else {
                log.read(id.0, bounds.next - 1..bounds.next, u64::MAX).ok()?
            };
            let last = last.last().map(|entry| record::decode_entry(&entry.payload)).transpose().ok()?;
            last.map(|(id, _)| id).max(applied)
        };
        blocking(self.tasks.as_ref(), reading).await?
    }

    async fn last_entry_on(&self, node: NodeId, group: GroupId) -> Option<EntryId> {
        if node == self.id {
            return self.last_entry(group).await;
        }
        match self.peers.call_within(REPORT_TIMEOUT, node, group, Lane::Client, Call::LastEntry).await {
            Ok(Answer::LastEntry(last)) => last,
            _ => None,
        }
    }

    /// Restarts a group from this node's replica, and returns the new one. It goes on if the caller is gone.
    pub(super) async fn restart_here(self: &Arc<Self>, old: GroupId) -> Result<GroupId, RestartError> {
        // The key of a group that this node begins by itself ends with the id of the node.
        let (random, of_old) = (self.config.entropy.draw() << 96, u128::from(old.0) << 64 | u128::from(self.id.0));
        let key = random | of_old;
        {
            let mut begun = self.restoring.lock();
            if begun.iter().any(|other| other << 32 >> 32 == of_old) {
                return Err(Pending(format!("node {} is already restarting group {old}", self.id)));
            }
            begun.insert(key);
        }
        let (node, (sender, done)) = (Arc::clone(self), oneshot::channel());
        self.running.push(self.tasks.spawn(Box::pin(async move {
            let restarted = node.restart(old, key).await;
            node.restoring.lock().remove(&key);
            let _gone = sender.send(restarted);
        })));
        done.await.unwrap_or_else(|_| Err(Pending(format!("node {} has stopped", self.id))))
    }

    async fn restart(self: &Arc<Self>, id: GroupId, key: u128) -> Result<GroupId, RestartError> {
        let old = self.listed.get(id).ok_or(RestartError::NoSuchGroup(id))?;
        // This waits as long as any request would.
        if old.confirm_read().await.is_ok() {
            return Err(has_majority(id));
        }
        tracing::warn!(group = %id, "restarting the group from the replica of this node");
        let Replayed { mut machine, last, hold } = self.replay(&old).await?;
        let spaces = self.spaces_in(id);
        for space in &spaces {
            self.check_replica(&machine, space).await?;
        }
        let create = CreateGroup { key, nodes: vec![self.id.0], origin: GroupOrigin::Empty, pin: true };
        let new = GroupId(self.change_group(GroupCommand::Create(create)).await.map_err(pending)?.group);
        let known = spaces.iter().map(|space| space.after).fold(machine.highest_revision(), Revision::max);
        let revision = Revision(first_revision(known.0, self.config.clock.now_ms()).unwrap_or(u64::MAX));
        machine.restart_as(new.0, revision);
        self.listed.founding.lock().push(FoundingGroup::new(new, Members::founders([self.id.0].into()), machine));
        self.groups_changed.notify_one();
        self.until_active(new).await?;
        // The first snapshot holds them now.
        drop(self.tasks.block(Box::new(move || drop(hold))));

        let (nodes, pin) = self.place_like(&self.active_record(id)?).await;
        if old.replica.blocking_read(|state| state.applied) > last {
            return Err(Refused(format!("group {id} has found a leader meanwhile, so it was not restarted")));
        }
        for space in spaces.iter().filter(|_| !pin) {
            Node { inner: Arc::clone(self) }.unpin_partition(space).await.map_err(pending)?;
        }
        let replaced = self.change_group(GroupCommand::Replace { group: id.0, by: new.0, nodes, pin }).await;
        // The answer may be lost, and a repeated command is refused.
        if let Err(error) = replaced
            && (self.catalogue.confirm_read().await.is_err() || self.spaces_in(new).is_empty())
        {
            return Err(pending(error));
        }
        tracing::warn!(group = %id, %new, revision = revision.0, "the group was restarted; changes that this node lacked are lost");
        self.data.replica.stats.groups_restarted.fetch_add(1, Ordering::Relaxed);
        Ok(new)
    }

    /// The log of a follower may have acknowledged entries that it has not applied.
    async fn replay(&self, group: &Group) -> Result<Replayed, RestartError> {
        // Meanwhile, no snapshot replaces the newest one, and so the log after it stays.
        let busy = group.snapshots.lock().await;
        let (id, newest) = (group.id, group.snapshots.latest().map(|newest| newest.id));
        let (config, log, payloads) = (self.config.clone(), self.log.clone(), Arc::clone(&self.payloads));
        let replaying = move || {
            let all = SnapshotStore::peek(config.vfs.as_ref(), &snapshots::dir(&config, id));
            let snapshot = all.map_err(|error| error.to_string())?.into_iter().find(|it| Some(it.id()) == newest);
            let replayed = replay_replica(&config, &log, id, snapshot.ok_or("it has no snapshot")?, &payloads);
            drop(busy);
            replayed.map_err(|error| error.to_string())
        };
        let replayed =
            blocking(self.tasks.as_ref(), replaying).await.unwrap_or_else(|| Err("it has failed".to_owned()));
        replayed.map_err(|why| Refused(format!("node {} cannot read its replica of group {id}: {why}", self.id)))
    }

    async fn check_replica(self: &Arc<Self>, machine: &Machine, record: &SpaceRecord) -> Result<(), RestartError> {
        let lacks =
            || Refused(format!("the replica on node {} lacks the space {}; restore a backup", self.id, record.name));
        let rows = machine.space(record.space).ok_or_else(lacks)?.partition_rows();
        Node { inner: Arc::clone(self) }.check_can_continue(record, &rows).await
    }

    async fn until_active(&self, group: GroupId) -> Result<(), RestartError> {
        for _ in 0..PATIENCE.as_millis() / PAUSE.as_millis() {
            if let Some(trouble) = self.listed.troubles.lock().get(&group) {
                return Err(Pending(format!("node {} cannot write the new group to its disk: {trouble}", self.id)));
            }
            if self.active_record(group).is_ok() {
                return Ok(());
            }
            self.tasks.sleep(PAUSE).await;
        }
        Err(Pending(format!("node {} has not started the new group in time", self.id)))
    }

    /// As many nodes as the old group should have, and the same ones as far as they answer. It stays pinned only if all do.
    async fn place_like(&self, old: &GroupRecord) -> (Vec<u64>, bool) {
        let by_load = |machine: &Machine| machine.catalogue().nodes_by_load().into_iter().cloned().collect::<Vec<_>>();
        let mut active = self.catalogue.read_stale(by_load).await;
        active.sort_by_key(|record| !old.nodes.contains(&record.node));
        let asked: Vec<_> = active.iter().map(|record| self.report_of(NodeId(record.node))).collect();
        let reports = join_all(asked).await;
        let answering: Vec<_> = active.iter().zip(reports).filter_map(|(record, it)| it.ok().map(|_| record)).collect();
        if old.nodes.iter().all(|node| answering.iter().any(|record| record.node == *node)) {
            return (old.nodes.clone(), old.is_pinned);
        }
        (zones::choose(&answering, old.nodes.len()), false)
    }

    fn active_record(&self, group: GroupId) -> Result<GroupRecord, RestartError> {
        let record = self.group_record(group).filter(|record| record.state != GroupState::Removed);
        match record.ok_or(RestartError::NoSuchGroup(group))? {
            record if record.state == GroupState::Active => Ok(record),
            _ => Err(Refused(format!("group {group} has never had a leader; it starts when most of its nodes run"))),
        }
    }

    fn spaces_in(&self, group: GroupId) -> Vec<SpaceRecord> {
        self.catalogue.replica.blocking_read(|state| {
            state.machine.space_list().iter().filter(|record| record.group == group.0).cloned().collect()
        })
    }
}

fn has_majority(group: GroupId) -> RestartError {
    Refused(format!(
        "most replicas of group {group} work, so it needs no restart; `willow cluster status` shows what else is wrong"
    ))
}

fn pending(error: ProposeError) -> RestartError {
    Pending(error.to_string())
}
