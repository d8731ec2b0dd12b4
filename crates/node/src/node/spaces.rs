//! Creates, finds and deletes spaces.
//!
//! ```text
//!  create ─► catalogue: Creating ─► group: AddSpace    ─► catalogue: Active
//!  delete ─► catalogue: Deleting ─► group: RemoveSpace ─► catalogue: gone, with its group if that has no other space
//! ```
//! The node that has the call takes all steps. If it fails in between, the leader of the first group with
//! data takes the rest. [`super::isolate`] moves spaces to other groups.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use willow_core::detach::queue::MovedQueue;
use willow_core::machine::{self, AddSpace};
use willow_core::space_list::{self, DEFAULT_NAME, SpaceRecord, SpaceState};
use willow_core::{Command, Machine, Outcome, RequestId, SpaceNumber};
use willow_model::Revision;

use super::{Inner, Node};
use crate::backup::first_revision;
use crate::cluster::all_spaces;
use crate::group::Group;
use crate::group::leader::LEADER_TIMEOUT_MS;
use crate::runtime::tasks::timeout;
use crate::write::caller::Caller;
use crate::{GroupId, ProposeError, ReadError};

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
        let delete = space_list::Command::Delete { name: name.into() };
        Box::pin(async move {
            let record = self.inner.change_spaces(delete, request_id).await?;
            if let Err(error) = self.inner.remove_space(&record).await {
                tracing::debug!(%error, space = &*record.name, "the leader will finish the deletion of the space");
            }
            Ok(record)
        })
    }

    /// Like [`Node::delete_space`], but also works if the nodes of the space are lost, so that it cannot be removed there. If
    /// one of them comes back, it deletes what it has.
    ///
    /// If these nodes work, and only cannot be reached, they may serve callers of the deleted space until they hear of this.
    ///
    /// # Errors
    /// [`willow_core::Refusal::SpaceList`] if there is no such space.
    pub fn delete_lost_space(
        &self,
        name: &str,
        request_id: Option<RequestId>,
    ) -> BoxFuture<'_, Result<SpaceRecord, ProposeError>> {
        let delete = space_list::Command::Delete { name: name.into() };
        Box::pin(async move {
            let record = self.inner.change_spaces(delete, request_id).await?;
            let limit = Duration::from_millis(LEADER_TIMEOUT_MS);
            let removed = timeout(self.inner.tasks.as_ref(), limit, self.inner.remove_space(&record)).await;
            // While the space is in the first group or on its way out, a majority of all nodes has it.
            if !matches!(removed, Some(Ok(()))) && record.moving_to.is_none() && record.group != self.inner.data.id.0 {
                self.inner.forget_lost_space(&record).await?;
            }
            Ok(record)
        })
    }
}

impl Inner {
    /// The last revision of the space is unknown. So those of new spaces start far above.
    async fn forget_lost_space(&self, record: &SpaceRecord) -> Result<(), ProposeError> {
        tracing::warn!(
            space = &*record.name,
            group = record.group,
            "a space is abandoned, because its nodes do not answer"
        );
        let deleted = self.catalogue.replica.blocking_read(|state| state.machine.space_list().deleted_revision());
        let revision = first_revision(record.after.max(deleted).0, self.config.clock.now_ms());
        let revision = Revision(revision.unwrap_or(u64::MAX));
        let forget = space_list::Command::Forget { space: record.space, revision };
        self.catalogue.propose(forget.into(), None, Caller::default()).await?.outcome().await?;
        Ok(())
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
        let forget = space_list::Command::Forget { space, revision };
        self.catalogue.propose(forget.into(), None, Caller::default()).await?.outcome().await?;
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
