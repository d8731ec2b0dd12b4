//! Creates, finds and deletes spaces.
//!
//! ```text
//!  create ─► catalogue: Creating ─► group: AddSpace    ─► catalogue: Active
//!  delete ─► catalogue: Deleting ─► group: RemoveSpace ─► catalogue: gone, with its group if that has no other space
//! ```
//! A space keeps its name until its partitions and the spaces of its isolated queues are gone. The node that has the call takes all steps. If it fails in between, the leader of the first group with
//! data takes the rest. [`super::isolate`] moves spaces to other groups.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use willow_core::detach::queue::MovedQueue;
use willow_core::machine::{self, AddSpace};
use willow_core::partition::PartitionError;
use willow_core::space_list::{self, DEFAULT_NAME, SpaceRecord, SpaceState};
use willow_core::{Command, Machine, Outcome, Refusal, RequestId, SpaceNumber};
use willow_model::Revision;
use willow_model::bugs::{self, Bug};

use super::{Inner, Node};
use crate::backup::first_revision;
use crate::cluster::all_spaces;
use crate::group::Group;
use crate::group::leader::LEADER_TIMEOUT_MS;
use crate::runtime::tasks::timeout;
use crate::write::caller::Caller;
use crate::{GroupId, ProposeError, ReadError, Unavailable};

/// How long the group of an unused partition may take to remove it, in ms. Then the group is removed without that.
const PARTITION_REMOVAL_MS: u64 = 2_000;

impl Node {
    /// The number of the space with this name, or `None` if there is no such space.
    ///
    /// Normally, this uses what this node knows, which may be a few ms old. If a call has shown that a number is `outdated`,
    /// this asks the leader of the catalogue.
    pub fn find_space<'a>(
        &'a self,
        name: &'a str,
        outdated: Option<SpaceNumber>,
    ) -> BoxFuture<'a, Result<Option<SpaceNumber>, ReadError>> {
        let find = move |machine: &Machine| {
            let is_there = |record: &&SpaceRecord| {
                record.state != SpaceState::Deleting && !record.is_being_restored() && record.partition_of().is_none()
            };
            let record = machine.space_list().find(name).filter(is_there);
            record.map(|record| record.space)
        };
        Box::pin(async move {
            if name == DEFAULT_NAME {
                return Ok(Some(SpaceNumber::DEFAULT));
            }
            let known = self.inner.catalogue.read_stale(find).await;
            if known.is_some() && known != outdated {
                return Ok(known);
            }
            self.inner.catalogue.read(find).await
        })
    }

    /// All spaces by name. `default` is one of them.
    pub fn spaces(&self) -> BoxFuture<'_, Result<Vec<SpaceRecord>, ReadError>> {
        Box::pin(async move { self.inner.catalogue.read(all_spaces).await })
    }

    /// Like [`Node::spaces`], but with what this node knows, which may be out of date.
    pub fn spaces_stale(&self) -> BoxFuture<'_, Vec<SpaceRecord>> {
        Box::pin(self.inner.catalogue.read_stale(all_spaces))
    }

    /// Creates a space. When this returns, every node can use it.
    ///
    /// # Errors
    /// [`willow_core::Refusal::SpaceList`] if the name is taken or not allowed.
    pub fn create_space(
        &self,
        name: &str,
        request_id: Option<RequestId>,
    ) -> BoxFuture<'_, Result<SpaceRecord, ProposeError>> {
        let create = space_list::Command::Create { name: name.into(), group: self.inner.data.id.0 };
        Box::pin(async move {
            let record = self.inner.change_spaces(create, request_id).await?;
            self.inner.add_space(&record).await?;
            Ok(SpaceRecord { state: SpaceState::Active, ..record })
        })
    }

    /// Deletes a space and everything in it. When this returns, the deletion is certain. Normally, it is also done.
    ///
    /// # Errors
    /// [`willow_core::Refusal::SpaceList`] if there is no such space.
    pub fn delete_space(
        &self,
        name: &str,
        request_id: Option<RequestId>,
    ) -> BoxFuture<'_, Result<SpaceRecord, ProposeError>> {
        let name = Box::<str>::from(name);
        Box::pin(async move {
            if self.inner.find_partition(&name).await?.is_some() {
                let why = format!("{name} is a partition; if its nodes are lost, give it up with `--force`");
                return Err(PartitionError::Unsupported(why.into()).into());
            }
            let record = self.inner.change_spaces(space_list::Command::Delete { name }, request_id).await?;
            if let Err(error) = self.inner.remove_with_children(&record).await {
                tracing::debug!(%error, space = &*record.name, "the leader will finish the deletion of the space");
            }
            Ok(record)
        })
    }

    /// Like [`Node::delete_space`], but also works if nodes of the space, its partitions or its isolated queues are lost, so that it
    /// cannot be removed there. If one of them comes back, it deletes what it has. With the name of a partition, such as `shop/3`,
    /// this gives up only that partition, and its values start again empty.
    ///
    /// If these nodes work, and only cannot be reached, they may serve callers of the deleted space until they hear of this.
    ///
    /// # Errors
    /// [`willow_core::Refusal::SpaceList`] if there is no such space. [`willow_core::Refusal::Partition`] if the partition is not lost.
    pub fn delete_lost_space(
        &self,
        name: &str,
        request_id: Option<RequestId>,
    ) -> BoxFuture<'_, Result<SpaceRecord, ProposeError>> {
        let (inner, name) = (&self.inner, Box::<str>::from(name));
        Box::pin(async move {
            if let Some(partition) = inner.find_partition(&name).await?.filter(|it| it.state != SpaceState::Deleting) {
                self.give_up_partition(&partition).await?;
                return Ok(SpaceRecord { state: SpaceState::Deleting, ..partition });
            }
            let record = inner.change_spaces(space_list::Command::Delete { name }, request_id).await?;
            let limit = Duration::from_millis(LEADER_TIMEOUT_MS);
            let _in_part = timeout(inner.tasks.as_ref(), limit, inner.remove_with_children(&record)).await;
            inner.abandon_with_children(&record).await?;
            Ok(record)
        })
    }
}

impl Inner {
    /// The newest records that pass a test.
    async fn spaces_where(&self, test: impl Fn(&SpaceRecord) -> bool + Send) -> Result<Vec<SpaceRecord>, ProposeError> {
        let find = move |machine: &Machine| machine.space_list().iter().filter(|it| test(it)).cloned().collect();
        self.catalogue.read(find).await.map_err(|_| ProposeError::Unavailable(Unavailable::NoLeader))
    }

    /// The hidden space with this name. Only their names have a slash.
    async fn find_partition(&self, name: &str) -> Result<Option<SpaceRecord>, ProposeError> {
        if !name.contains('/') {
            return Ok(None);
        }
        let found = self.spaces_where(|record| *record.name == *name).await?.pop();
        found.map(Some).ok_or_else(|| Refusal::from(space_list::Error::NoSuchSpace { name: name.into() }).into())
    }

    /// The partitions of a space, and the spaces of its isolated queues.
    async fn children_of(&self, space: SpaceNumber) -> Result<Vec<SpaceRecord>, ProposeError> {
        if bugs::is_on(Bug::TokensReusedAfterDelete) {
            return Ok(Vec::new());
        }
        self.spaces_where(|record| record.parent() == Some(space)).await
    }

    async fn remove_with_children(&self, record: &SpaceRecord) -> Result<(), ProposeError> {
        let children = self.children_of(record.space).await?;
        let removed = join_all(children.iter().map(|child| self.remove_space(child))).await;
        self.remove_space(record).await.and_then(|()| removed.into_iter().collect())
    }

    /// Forgets what is left of a deleted space in groups of its own. The last revisions there are unknown, so those of new spaces
    /// start far above.
    async fn abandon_with_children(&self, record: &SpaceRecord) -> Result<(), ProposeError> {
        let is_child =
            |other: &SpaceRecord| other.parent() == Some(record.space) && !bugs::is_on(Bug::ForceMissesPartitions);
        let mut lost = self.spaces_where(|other| other.space == record.space || is_child(other)).await?;
        lost.retain(has_own_group);
        // The name goes last, so that the call can be repeated.
        lost.sort_by_key(|other| other.space == record.space);
        let revision = self.revision_after_loss(record);
        for SpaceRecord { name, space, group, .. } in &lost {
            tracing::warn!(space = &**name, group, "a space is abandoned, because its nodes do not answer");
            self.forget_space(*space, revision).await?;
        }
        if lost.last().is_some_and(|last| last.space != record.space) {
            self.remove_space(record).await?;
        }
        Ok(())
    }

    /// A revision above all that a lost space can have had.
    pub(super) fn revision_after_loss(&self, record: &SpaceRecord) -> Revision {
        let deleted = self.catalogue.replica.blocking_read(|state| state.machine.space_list().deleted_revision());
        Revision(first_revision(record.after.max(deleted).0, self.config.clock.now_ms()).unwrap_or(u64::MAX))
    }

    /// Deletes a partition that no longer serves, even if its nodes do not answer. No token that only it knows of is above `revision`.
    pub(super) async fn delete_partition(&self, record: SpaceRecord, revision: Revision) -> Result<(), ProposeError> {
        let record = self.change_spaces(space_list::Command::Delete { name: record.name }, None).await?;
        let limit = Duration::from_millis(PARTITION_REMOVAL_MS);
        match timeout(self.tasks.as_ref(), limit, self.remove_space(&record)).await {
            Some(Ok(())) => Ok(()),
            _ if has_own_group(&record) => self.forget_space(record.space, revision).await,
            // The leader of the first group finishes it.
            _ => Ok(()),
        }
    }

    async fn forget_space(&self, space: SpaceNumber, revision: Revision) -> Result<(), ProposeError> {
        let forget = space_list::Command::Forget { space, revision };
        self.catalogue.propose(forget.into(), None, Caller::default()).await?.outcome().await.map(drop)
    }

    pub(super) async fn change_spaces(
        &self,
        command: space_list::Command,
        request_id: Option<RequestId>,
    ) -> Result<SpaceRecord, ProposeError> {
        match self.catalogue.propose(command.into(), request_id, Caller::default()).await?.outcome().await? {
            Outcome::Space(record) => Ok(record),
            _ => Err(ProposeError::OutcomeUnknown { reason: "the catalogue sent an unexpected answer".to_owned() }),
        }
    }

    pub(super) async fn add_space(&self, record: &SpaceRecord) -> Result<(), ProposeError> {
        let SpaceRecord { name, space, after, .. } = record.clone();
        let add = machine::Command::AddSpace(AddSpace { space, name, after });
        self.data.propose(add.into(), None, Caller::default()).await?.outcome().await?;
        let activate = space_list::Command::Activate { space };
        self.catalogue.propose(activate.into(), None, Caller::default()).await?.outcome().await?;
        Ok(())
    }

    async fn remove_space(&self, record: &SpaceRecord) -> Result<(), ProposeError> {
        // While it moves, no group may have it. It is removed after that.
        match record.moving_to {
            Some(_) => Ok(()),
            None => {
                let after = self.remove_space_from(GroupId(record.group), record.space).await?;
                let Some(from) = &record.made_for else { return Ok(()) };
                let (space, queue, moved_to) = (from.space, from.id(), record.space);
                let free = machine::Command::FreeQueueName { space, queue, moved_to, after };
                let group = self.destination(self.group_of(space)).await?;
                group.propose_in(SpaceNumber::DEFAULT, free.into(), None, Caller::default()).await?.outcome().await?;
                Ok(())
            }
        }
    }

    /// Returns the last revision that the space had.
    async fn remove_space_from(&self, group: GroupId, space: SpaceNumber) -> Result<Revision, ProposeError> {
        let remove = Command::from(machine::Command::RemoveSpace { space });
        let group = self.destination(group).await?;
        let proposed = group.propose_in(SpaceNumber::DEFAULT, remove, None, Caller::default()).await?;
        let Outcome::SpaceRemoved { revision } = proposed.outcome().await? else { return Ok(Revision(0)) };
        // A new space with this name must start above the revisions of its children, too. It can get no more of them.
        if self.children_of(space).await?.is_empty() {
            self.forget_space(space, revision).await?;
        }
        Ok(revision)
    }

    /// If this node leads the group of the data, finishes what others have begun.
    pub(super) async fn settle_spaces(&self) {
        if !self.data.leader.is_this_node() || self.catalogue.is_new() {
            return;
        }
        let (unfinished, listed) = self.catalogue.replica.blocking_read(|state| {
            let list = state.machine.space_list();
            let unfinished = list.iter().filter(|record| record.state != SpaceState::Active);
            let is_in_data = |record: &&SpaceRecord| record.group == self.data.id.0;
            (unfinished.cloned().collect::<Vec<_>>(), list.iter().filter(is_in_data).count())
        });
        // A group without a majority does not answer for a long time. The spaces of the others must not wait for it.
        join_all(unfinished.iter().map(async |record| {
            let settled = match record.state {
                SpaceState::Deleting => self.remove_space(record).await,
                // It is there as soon as its new group is.
                _ if record.made_for.is_some() || record.is_being_restored() => Ok(()),
                _ => self.add_space(record).await,
            };
            if let Err(error) = settled {
                tracing::debug!(%error, space = &*record.name, "could not finish the change of the space yet");
            }
        }))
        .await;
        for space in self.forgotten_spaces(listed) {
            if let Err(error) = self.remove_space_from(self.data.id, space).await {
                tracing::debug!(%error, "could not remove a deleted space yet");
            }
        }
    }

    /// If this node leads the group: frees the names of queues that had moved to spaces which are gone. Normally, the node
    /// that has removed the space has done this.
    pub(super) async fn free_queue_names(&self, group: &Arc<Group>) {
        if !group.leader.is_this_node() || group.is_new() {
            return;
        }
        let moved = group.replica.blocking_read(|state| state.machine.moved_queues());
        if moved.is_empty() {
            return;
        }
        let (deleted, after) = self.catalogue.replica.blocking_read(|state| {
            let list = state.machine.space_list();
            (list.deleted_of(moved.iter().map(|queue| queue.to).collect()), list.deleted_revision())
        });
        for MovedQueue { space, queue, to: moved_to } in moved.into_iter().filter(|queue| deleted.contains(&queue.to)) {
            let free = machine::Command::FreeQueueName { space, queue, moved_to, after };
            if let Err(error) = group.propose(free.into(), None, Caller::default()).await {
                tracing::debug!(%error, "could not free the name of a deleted queue yet");
            }
        }
    }

    /// Spaces that the data still has, although they were deleted. A late retry of `AddSpace` can bring one back. `listed`
    /// is the number of spaces that it should have.
    fn forgotten_spaces(&self, listed: usize) -> Vec<SpaceNumber> {
        let spaces: BTreeSet<SpaceNumber> = self.data.replica.blocking_read(|state| {
            let has_more = state.machine.spaces() > listed;
            state.machine.other_spaces().take_while(|_| has_more).map(|(space, _)| space).collect()
        });
        if spaces.is_empty() {
            return Vec::new();
        }
        self.catalogue.replica.blocking_read(|state| state.machine.space_list().deleted_of(spaces))
    }
}

/// Whether the space can be lost by itself. While it is in the first group or on its way out, a majority of all nodes has it.
fn has_own_group(record: &SpaceRecord) -> bool {
    record.moving_to.is_none() && record.group != GroupId::DATA.0
}
