//! Brings a space of a backup back into the cluster that runs, with its partitions and isolated queues.
//!
//! ```text
//!  catalogue     for each of them, a group on this node and an unusable space ─────────────────► all can be used
//!  this node     checks the backup     reads one ─► first snapshot of its group ─► the next …           ▲
//!  other nodes                                          get the group from this one ─► vote ────────────┘
//! ```
//! Each has a group of its own. So its size delays no other space, neither while it is read nor while it is copied.
//!
//! Before the last step, nothing can be seen of them. If this node stops before that, it removes what is there when it is back.

mod plan;
mod planned_groups;

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use willow_core::Machine;
use willow_core::catalogue::{CreateGroup, GroupCommand, GroupOrigin, GroupRecord, GroupState};
use willow_core::snapshot::backup::{Gaps, Renumbering, RestoringSpace};
use willow_core::space_list::{self, SpaceRecord, SpaceState};
use willow_model::Revision;
use willow_storage::log::Capacity;

use super::isolate::FoundingGroup;
use super::{Inner, Node};
use crate::backup::chosen_space::{ChosenSpace, SpaceReader};
use crate::backup::first_revision;
use crate::backup::placement::Place;
use crate::payloads::stream::PayloadReceiver;
use crate::record::Members;
use crate::runtime::tasks::blocking;
use crate::write::caller::Caller;
use crate::{GroupId, NodeId, ProposeError, RestoreSpaceError};
use plan::Plan;

/// So many groups are on their way to other nodes at once. This node has them all in memory.
const MOVING_AT_ONCE: usize = 4;
/// The most group numbers that a restore skips, because the cluster of the backup has used them. Each takes two entries.
const SKIPPED_GROUPS_MAX: u32 = 2_000;
/// The pause between two looks at the new group.
const PAUSE: Duration = Duration::from_millis(50);
/// How long the other nodes may take to get the data of the space, in ms. With many gigabytes, this takes minutes.
const PATIENCE_MS: u64 = 30 * 60 * 1000;

/// A space that was restored.
#[derive(Clone, Debug)]
pub struct Restored {
    /// The new space.
    pub record: SpaceRecord,
    /// Everything that the backup had has a lower revision, and every later change a higher one.
    pub revision: Revision,
    /// The time of the oldest part of it in the backup, in ms since the Unix epoch.
    pub time_ms: u64,
    /// How it differs from the space in the backup: its nodes, its names, and missing data.
    pub notes: Vec<String>,
}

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
    /// clients can use it. It has a Raft group of its own, and so has each of its partitions and isolated queues.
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
    ) -> BoxFuture<'_, Result<Restored, RestoreSpaceError>> {
        Box::pin(async move {
            let inner = &self.inner;
            self.check_free_name(&name).await?;
            let finding = blocking(inner.tasks.as_ref(), move || ChosenSpace::find(&backup, &from)).await;
            let chosen = finding.ok_or(RestoreSpaceError::Slow)??;
            // The catalogue of a new cluster may not have its first node yet.
            inner.announce().await;
            let restored = inner.restore_space(Arc::new(chosen), &name).await;
            if restored.is_ok() {
                inner.data.replica.stats.spaces_restored.fetch_add(1, Ordering::Relaxed);
            } else {
                inner.remove_unfinished_restores().await;
            }
            restored
        })
    }

    /// Checks that a restored space can get this name.
    ///
    /// # Errors
    /// If the name is taken or not allowed, or there is no leader.
    pub async fn check_free_name(&self, name: &str) -> Result<(), RestoreSpaceError> {
        let checked = self.inner.catalogue.read(|machine| machine.space_list().check_new_name(name)).await?;
        checked.map_err(|error| ProposeError::Refused(error.into()).into())
    }

    /// What keeps the restore of the space `name` from going on, such as a full disk. It goes on by itself when this has ended.
    /// `None` if nothing does.
    #[must_use]
    pub fn restore_waits_for(&self, name: &str) -> Option<String> {
        let inner = &self.inner;
        let waiting = inner.catalogue.replica.blocking_read(|state| {
            let list = state.machine.space_list();
            let parent = list.find(name).filter(|space| space.is_being_restored())?.space;
            let parts = list.iter().filter(|space| space.space == parent || space.parent() == Some(parent));
            Some(parts.map(|space| (space.name.clone(), GroupId(space.group))).collect::<Vec<_>>())
        })?;
        waiting.into_iter().find_map(|(name, group)| inner.group_waits_for(&name, group))
    }
}

impl Inner {
    fn group_waits_for(&self, name: &str, group: GroupId) -> Option<String> {
        if let Some(trouble) = self.listed.troubles.lock().get(&group) {
            return Some(format!("node {} cannot write the space to its disk: {trouble}", self.id));
        }
        let voters = self.listed.get(group)?.consensus.membership().voters;
        let now_ms = self.catalogue.clock.monotonic_ms();
        let nodes = self.group_record(group)?.nodes.into_iter().map(NodeId);
        let late =
            nodes.filter(|node| !voters.contains(node)).map(|node| match self.peers.disks.of(node, now_ms).capacity {
                Capacity::Enough => format!("node {node} does not have all data of {name} yet"),
                _ => format!("node {node} does not have enough free disk for {name}"),
            });
        Some(late.collect::<Vec<_>>().join("; ")).filter(|late| !late.is_empty())
    }

    async fn restore_space(
        self: &Arc<Self>,
        chosen: Arc<ChosenSpace>,
        name: &str,
    ) -> Result<Restored, RestoreSpaceError> {
        let contents = &chosen.contents;
        if contents.log_version > self.data.version().0 {
            return Err(RestoreSpaceError::OtherCluster("has a newer version of the log"));
        }
        let mut marks = Vec::new();
        let Plan { parent, parts, numbers, mut notes } = self.plan_restore(&chosen, name, &mut marks).await?;
        let deleted = self.catalogue.replica.blocking_read(|state| state.machine.space_list().deleted_revision());
        let newest = contents.revision.max(deleted.0).max(parent.after.0);
        let revision = Revision(first_revision(newest, self.config.clock.now_ms()).unwrap_or(u64::MAX));

        let (opened, numbers) = (Arc::clone(&chosen), Arc::new(numbers));
        let mut reader =
            blocking(self.tasks.as_ref(), move || opened.open()).await.ok_or(RestoreSpaceError::Slow)??;
        let mut moving = VecDeque::new();
        for (record, place) in parts {
            let gaps;
            (reader, gaps) = self.found_group(reader, &record, revision, &numbers).await?;
            if !gaps.partitions.is_empty() {
                let name = |index: &u32| format!("{}/{index}", chosen.parent.name);
                return Err(RestoreSpaceError::MissingPartitions(gaps.partitions.iter().map(name).collect()));
            }
            let lacks = |queue| format!("the backup lacks the isolated queue {queue}, so the space does not have it");
            notes.extend(gaps.queues.iter().map(lacks));
            let Place { nodes, is_pinned } = place;
            self.change_group(GroupCommand::Place { group: record.group, nodes, pin: is_pinned }).await?;
            // This node must know the new nodes before it waits for them.
            self.catalogue.confirm_read().await?;
            moving.push_back(GroupId(record.group));
            if moving.len() == MOVING_AT_ONCE
                && let Some(oldest) = moving.pop_front()
            {
                self.until(oldest, || self.has_arrived(oldest)).await?;
            }
        }
        for group in moving {
            self.until(group, || self.has_arrived(group)).await?;
        }

        let activate = space_list::Command::Activate { space: parent.space };
        self.catalogue.propose(activate.into(), None, Caller::default()).await?.outcome().await?;
        // This node must know it before it looks for unfinished restores again.
        let record = self.catalogue.read(|machine| machine.space_list().get(parent.space).cloned()).await?;
        let record = record.filter(|record| record.state == SpaceState::Active).ok_or(RestoreSpaceError::Deleted)?;
        let time_ms = contents.spaces.iter().map(|space| space.time_ms).min().unwrap_or_default();
        Ok(Restored { record, revision, time_ms, notes })
    }

    /// Adds a group that this node will begin with a space of a backup, whose waits have ids up to `last_waiter`.
    async fn add_marked_group(&self, last_waiter: u64) -> Result<(u32, Mark<'_>), RestoreSpaceError> {
        let first = RestoringSpace::first_group_after(last_waiter);
        loop {
            let key = self.config.entropy.draw() << 64 | u128::from(self.id.0);
            self.restoring.lock().insert(key);
            let mark = Mark { inner: self, key };
            let create = CreateGroup { key, nodes: vec![self.id.0], origin: GroupOrigin::Empty, pin: true };
            let group = self.change_group(GroupCommand::Create(create)).await?.group;
            if group >= first {
                return Ok((group, mark));
            }
            self.change_group(GroupCommand::Remove { group }).await?;
            // Otherwise, this node could still begin the group, when its mark is gone.
            self.catalogue.confirm_read().await?;
            if first - group > SKIPPED_GROUPS_MAX {
                return Err(RestoreSpaceError::OtherCluster("has had thousands of groups more than this one"));
            }
        }
    }

    /// Reads the next space into the machine of its new group, and waits until that group serves on this node.
    async fn found_group(
        &self,
        mut reader: SpaceReader,
        record: &SpaceRecord,
        after: Revision,
        numbers: &Arc<Renumbering>,
    ) -> Result<(SpaceReader, Gaps), RestoreSpaceError> {
        let (space, name, group) = (record.space, record.name.clone(), GroupId(record.group));
        let new =
            self.data.replica.blocking_read(|state| Box::new(state.machine.begin_restore(group.0, space, name, after)));
        let (mut payloads, numbers) = (PayloadReceiver::new(Arc::clone(&self.payloads)), Arc::clone(numbers));
        let reading = move || reader.read_into(*new, &numbers, &mut payloads).map(|read| (reader, read, payloads));
        let read = blocking(self.tasks.as_ref(), reading).await;
        let (reader, (mut machine, gaps), payloads) = read.ok_or(RestoreSpaceError::Slow)??;
        // The last batch of that group may be days old.
        machine.start_at(self.data.clock.now_ms());
        let members = Members::founders([self.id.0].into());
        self.listed.founding.lock().push(FoundingGroup::new(group, members, machine));
        self.groups_changed.notify_one();
        self.until(group, || self.group_record(group).is_some_and(|record| record.state == GroupState::Active)).await?;
        // The first snapshot holds them now.
        drop(self.tasks.block(Box::new(move || drop(payloads))));
        Ok((reader, gaps))
    }

    /// Whether all nodes of the group vote. If this node is not one of them, it leaves the group only then.
    fn has_arrived(&self, group: GroupId) -> bool {
        let Some(record) = self.group_record(group) else { return false };
        match self.listed.get(group).map(|group| group.consensus.membership().voters) {
            Some(voters) => record.nodes.iter().all(|node| voters.contains(&NodeId(*node))),
            None => record.state == GroupState::Active && !record.nodes.contains(&self.id.0),
        }
    }

    /// Waits until the group has got this far.
    async fn until(&self, group: GroupId, is_so: impl Fn() -> bool) -> Result<(), RestoreSpaceError> {
        let deadline_ms = self.catalogue.clock.monotonic_ms().saturating_add(PATIENCE_MS);
        while !is_so() {
            if self.is_group_removed(group) {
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
