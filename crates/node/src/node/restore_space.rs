//! Brings a space of a backup back into the cluster that runs.
//!
//! ```text
//!  catalogue     a new group, only on this node ─► the space, which is not usable yet ──────────────────► it can be used
//!  this node     checks the backup                  reads it ─► first snapshot of the group ─► leads it
//!  other nodes                                                        get the group from this one ─► vote ─┘
//! ```
//! The space has a group of its own. So its size delays no other space, neither while it is read nor while it is copied.
//!
//! Before the last step, nothing can be seen of it. If this node stops before that, it removes what is there when it is back.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use willow_core::Machine;
use willow_core::catalogue::{CreateGroup, GroupCommand, GroupOrigin, GroupRecord, GroupState, NodeState, zones};
use willow_core::space_list::{self, SpaceRecord};
use willow_model::Revision;
use willow_storage::log::Capacity;

use super::isolate::FoundingGroup;
use super::{Inner, Node};
use crate::backup::{ChosenSpace, first_revision};
use crate::payloads::stream::PayloadReceiver;
use crate::record::Members;
use crate::runtime::tasks::blocking;
use crate::write::caller::Caller;
use crate::{GroupId, NodeId, ProposeError, RestoreSpaceError};

/// The pause between two looks at the new group.
const PAUSE: Duration = Duration::from_millis(50);
/// How long the other nodes may take to get the data of the space, in ms. With many gigabytes, this takes minutes.
const PATIENCE_MS: u64 = 30 * 60 * 1000;

/// Removes the mark of a restore that has ended in any way.
struct Mark<'a> {
    inner: &'a Inner,
    key: u128,
}

impl Drop for Mark<'_> {
    fn drop(&mut self) {
        self.inner.restoring.lock().remove(&self.key);
    }
}

impl Node {
    /// Brings the space `from` of a backup back, as a space with the name `name`, which must be free. This returns when
    /// clients can use it. It has a Raft group of its own.
    ///
    /// Its fencing tokens are greater than all that were ever given out in a space of this cluster or of the backup. Leases
    /// of the backup go on until they end.
    ///
    /// # Errors
    /// See [`RestoreSpaceError`].
    pub fn restore_space(
        &self,
        backup: PathBuf,
        from: String,
        name: String,
    ) -> BoxFuture<'_, Result<SpaceRecord, RestoreSpaceError>> {
        Box::pin(async move {
            let inner = &self.inner;
            if self.find_space(&name, None).await?.is_some() {
                let error = space_list::Error::AlreadyExists { name: name.into() };
                return Err(ProposeError::Refused(error.into()).into());
            }
            let finding = blocking(inner.tasks.as_ref(), move || ChosenSpace::find(backup, from)).await;
            let chosen = finding.ok_or(RestoreSpaceError::Slow)??;
            // The catalogue of a new cluster may not have its first node yet.
            inner.announce().await;
            let key = inner.config.entropy.draw() << 64 | u128::from(inner.id.0);
            inner.restoring.lock().insert(key);
            let mark = Mark { inner, key };
            let restored = inner.restore_space(key, chosen, &name).await;
            if restored.is_err() {
                drop(mark);
                inner.remove_unfinished_restores().await;
            }
            restored
        })
    }
}

impl Node {
    /// What keeps the restore of the space `name` from going on, such as a full disk. It goes on by itself when this has ended.
    /// `None` if nothing does.
    #[must_use]
    pub fn restore_waits_for(&self, name: &str) -> Option<String> {
        let inner = &self.inner;
        let group = inner.catalogue.replica.blocking_read(|state| {
            let space = state.machine.space_list().find(name).filter(|space| space.is_being_restored());
            space.map(|space| GroupId(space.group))
        })?;
        if let Some(trouble) = inner.listed.troubles.lock().get(&group) {
            return Some(format!("node {} cannot write the space to its disk: {trouble}", inner.id));
        }
        let voters = inner.listed.get(group)?.consensus.membership().voters;
        let now_ms = inner.catalogue.clock.monotonic_ms();
        let nodes = inner.group_record(group)?.nodes.into_iter().map(NodeId);
        let late =
            nodes.filter(|node| !voters.contains(node)).map(|node| match inner.peers.disks.of(node, now_ms).capacity {
                Capacity::Enough => format!("node {node} does not have all data of the space yet"),
                _ => format!("node {node} does not have enough free disk for the space"),
            });
        Some(late.collect::<Vec<_>>().join("; ")).filter(|late| !late.is_empty())
    }
}

impl Inner {
    async fn restore_space(
        self: &Arc<Self>,
        key: u128,
        chosen: ChosenSpace,
        name: &str,
    ) -> Result<SpaceRecord, RestoreSpaceError> {
        let create = CreateGroup { key, nodes: vec![self.id.0], origin: GroupOrigin::Empty, pin: true };
        let group = GroupId(self.change_group(GroupCommand::Create(create)).await?.group);
        let create = space_list::Command::Create { name: name.into(), group: group.0 };
        let record = self.change_spaces(create, None).await?;
        let (machine, payloads) = self.read_space(chosen, &record).await?;
        let members = Members::founders([self.id.0].into());
        self.listed.founding.lock().push(FoundingGroup::new(group, members, machine));
        self.groups_changed.notify_one();
        self.until(group, || self.group_record(group).is_some_and(|record| record.state == GroupState::Active)).await?;
        // The first snapshot holds them now.
        drop(self.tasks.block(Box::new(move || drop(payloads))));

        let nodes = self.nodes_that_answer().await;
        let place =
            GroupCommand::Place { group: group.0, nodes: nodes.iter().map(|node| node.0).collect(), pin: false };
        self.change_group(place).await?;
        let have_it = || match self.listed.get(group).map(|group| group.consensus.membership().voters) {
            Some(voters) => nodes.iter().all(|node| voters.contains(node)),
            // The zones had no place for this node. It leaves the group only when the others vote.
            None => !nodes.contains(&self.id),
        };
        self.until(group, have_it).await?;

        let activate = space_list::Command::Activate { space: record.space };
        self.catalogue.propose(activate.into(), None, Caller::default()).await?.outcome().await?;
        // This node must know it before it looks for unfinished restores again.
        let active = self.catalogue.read(|machine| machine.space_list().get(record.space).cloned()).await?;
        active.ok_or(RestoreSpaceError::Slow)
    }

    /// Reads the space into the machine of its new group.
    async fn read_space(
        &self,
        chosen: ChosenSpace,
        record: &SpaceRecord,
    ) -> Result<(Box<Machine>, PayloadReceiver), RestoreSpaceError> {
        if let Some(warning) = chosen.contents.loss_warning() {
            tracing::warn!("{warning}");
        }
        let deleted = self.catalogue.replica.blocking_read(|state| state.machine.space_list().deleted_revision());
        let newest = chosen.contents.revision.max(deleted.0).max(record.after.0);
        let after = Revision(first_revision(newest, self.config.clock.now_ms()).unwrap_or(u64::MAX));
        let (space, name, group) = (record.space, record.name.clone(), record.group);
        let (log_version, new) = self.data.replica.blocking_read(|state| {
            (state.machine.version(), Box::new(state.machine.begin_restore(group, space, name, after)))
        });
        if chosen.contents.log_version > log_version.0 {
            return Err(RestoreSpaceError::OtherCluster("has a newer version of the log"));
        }
        if !new.can_have_waits_up_to(chosen.contents.last_waiter) {
            return Err(RestoreSpaceError::OtherCluster("has had more groups than this one"));
        }
        let mut payloads = PayloadReceiver::new(Arc::clone(&self.payloads));
        let reading = move || chosen.read_into(*new, &mut payloads).map(|machine| (machine, payloads));
        let read = blocking(self.tasks.as_ref(), reading).await;
        let (mut machine, payloads) = read.ok_or(RestoreSpaceError::Slow)??;
        // The last batch of that group may be days old.
        machine.start_at(self.data.clock.now_ms());
        Ok((machine, payloads))
    }

    /// This node, and others that work.
    async fn nodes_that_answer(&self) -> Vec<NodeId> {
        let mut active: Vec<_> =
            self.records().into_iter().filter(|record| record.state == NodeState::Active).collect();
        active.sort_by_key(|record| record.node != self.id.0);
        let asked = active
            .iter()
            .map(|record| async move { self.report_of(NodeId(record.node)).await.ok().map(|_report| record) });
        let answering: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
        zones::choose(&answering, zones::REPLICAS).into_iter().map(NodeId).collect()
    }

    /// Waits until the group has got this far.
    async fn until(&self, group: GroupId, is_so: impl Fn() -> bool) -> Result<(), RestoreSpaceError> {
        let deadline_ms = self.catalogue.clock.monotonic_ms().saturating_add(PATIENCE_MS);
        while !is_so() {
            if self.group_record(group).is_some_and(|record| record.state == GroupState::Removed) {
                return Err(RestoreSpaceError::Deleted);
            }
            if self.catalogue.clock.monotonic_ms() >= deadline_ms || self.catalogue.is_stopping() {
                return Err(RestoreSpaceError::Slow);
            }
            self.tasks.sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Whether this node is just restoring a space into this group.
    pub(super) fn is_restoring(&self, group: &GroupRecord) -> bool {
        self.restoring.lock().contains(&group.key)
    }

    /// Removes what is left of restores that this node has begun and not finished.
    pub(super) async fn remove_unfinished_restores(&self) {
        let unfinished = |machine: &Machine| -> Vec<(u32, Option<SpaceRecord>)> {
            let is_ours = |group: &&GroupRecord| {
                let is_of_restore =
                    group.origin == GroupOrigin::Empty && group.key & u128::from(u64::MAX) == u128::from(self.id.0);
                is_of_restore && group.state != GroupState::Removed && !self.is_restoring(group)
            };
            let mut ours: BTreeMap<u32, Option<&SpaceRecord>> =
                machine.catalogue().groups().filter(is_ours).map(|group| (group.group, None)).collect();
            // Usually, there are none, and many spaces.
            if !ours.is_empty() {
                for record in machine.space_list().iter() {
                    if let Some(space) = ours.get_mut(&record.group) {
                        space.get_or_insert(record);
                    }
                }
            }
            let unfinished = ours.into_iter().filter(|(_, space)| space.is_none_or(SpaceRecord::is_being_restored));
            unfinished.map(|(group, space)| (group, space.cloned())).collect()
        };
        if self.catalogue.replica.blocking_read(|state| unfinished(&state.machine).is_empty()) {
            return;
        }
        // What this node knows may be old, and the space may be in use by now.
        let Ok(unfinished) = self.catalogue.read(unfinished).await else { return };
        for (group, space) in unfinished {
            tracing::info!(group, "removing what is left of a space that was not restored completely");
            let removed = match space {
                Some(space) => {
                    let delete = space_list::Command::Delete { name: space.name };
                    self.change_spaces(delete, None).await.map(drop)
                }
                None => self.change_group(GroupCommand::Remove { group }).await.map(drop),
            };
            if let Err(error) = removed {
                tracing::debug!(%error, "could not remove it yet");
            }
        }
    }
}
