//! Gives a space a Raft group of its own, on nodes of its own, while it is used.
//!
//! ```text
//!  catalogue        the space moves to a new group, which is founding
//!  group 1          its leader puts DetachSpace into the log. At this entry, every voter takes the space out of its
//!                   machine, writes it as the first snapshot of the new group, and opens the group
//!  new group        the node that leads group 1 asks for the votes, and reports to the catalogue
//!  catalogue        the group has the space. It moves to other nodes like every group
//! ```
//! A queue gets a new space, and leaves its old one in the same way. For large ones, the voters [`prepare`] the copy before the entry.
//!
//! A crash interrupts nothing: until the new group has a leader, no snapshot of group 1 goes beyond the entry, so a
//! restart applies it again. See docs/internals/groups.md.

mod preparation;
pub(super) mod prepare;

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use willow_core::catalogue::GroupState;
use willow_core::detach::Detached;
use willow_core::detach::mirror::TooLate;
use willow_core::detach::queue::{DetachQueue, DetachedQueue};
use willow_core::machine;
use willow_core::space_list::{self, IsolateQueue, QueueOfSpace, SpaceRecord};
use willow_core::{Machine, RequestId};

use self::prepare::Readiness;
use super::{Inner, Node};
use crate::group::Group;
use crate::group::leader::Leader;
use crate::record::Members;
use crate::replica::NewGroup;
use crate::runtime::tasks::{blocking, stepping, timeout};
use crate::snapshots::first_snapshot::DraftFile;
use crate::write::caller::Caller;
use crate::{GroupId, NodeId, ProposeError, SnapshotError, StartError, snapshots::first_snapshot};

/// How often a node asks for votes in a new group, in ms. The others may not have opened it yet.
const ELECT_MS: u64 = 20;
/// How long a leader waits until it has applied its log, in ms. Then it tries again later.
const APPLY_LIMIT_MS: u64 = 1_000;
/// After this time, the usual elections of the group go on alone, in ms.
const ELECT_LIMIT_MS: u64 = 1_000;

/// A group that has to begin with this machine.
#[derive(Debug)]
pub(super) struct FoundingGroup {
    pub(super) id: GroupId,
    members: Members,
    /// `None` if it is in the first snapshot, but the group could not be opened yet.
    machine: Option<Box<Machine>>,
    draft: Option<Box<DraftFile>>,
}

impl FoundingGroup {
    pub(super) fn new(id: GroupId, members: Members, machine: Box<Machine>) -> Self {
        Self { id, members, machine: Some(machine), draft: None }
    }
}

impl Node {
    /// Gives a space a Raft group of its own on `nodes`. If it has one, the group moves to these nodes. Without nodes, the
    /// catalogue chooses them. The space can be used all the time.
    ///
    /// This returns when the catalogue has the change. The space has arrived when its record names the new group.
    ///
    /// # Errors
    /// If there is no such space, or a node is not active.
    pub fn isolate_space(
        &self,
        name: &str,
        nodes: &[NodeId],
        request_id: Option<RequestId>,
    ) -> BoxFuture<'_, Result<SpaceRecord, ProposeError>> {
        let nodes = nodes.iter().map(|node| node.0).collect();
        let isolate = space_list::Command::Isolate { name: name.into(), nodes };
        Box::pin(self.inner.isolate(isolate, request_id))
    }

    /// Gives a queue a space and a Raft group of its own. See [`Node::isolate_space`]. `name` is that of the new space. The
    /// queue can still be used from its old space. If it is isolated already, only its group moves.
    ///
    /// # Errors
    /// If the name of the space is taken or not allowed, or a node is not active.
    pub fn isolate_queue(
        &self,
        queue: QueueOfSpace,
        name: &str,
        nodes: &[NodeId],
        request_id: Option<RequestId>,
    ) -> BoxFuture<'_, Result<SpaceRecord, ProposeError>> {
        let nodes = nodes.iter().map(|node| node.0).collect();
        let isolate = space_list::Command::IsolateQueue(IsolateQueue { queue, name: name.into(), nodes });
        Box::pin(self.inner.isolate(isolate, request_id))
    }
}

impl Inner {
    pub(super) async fn isolate(
        &self,
        isolate: space_list::Command,
        request_id: Option<RequestId>,
    ) -> Result<SpaceRecord, ProposeError> {
        // The catalogue of a new cluster may not have its first node yet.
        self.announce().await;
        let record = self.change_spaces(isolate, request_id).await?;
        if let Some(group) = record.moving_to {
            self.avoid_silent_nodes(GroupId(group)).await;
        }
        self.moves_wanted.notify_one();
        Ok(record)
    }

    /// If this node leads the first group with data, takes the spaces and the queues out that have to move.
    pub(super) async fn detach_spaces(&self) {
        if !self.data.leader.is_this_node() {
            return;
        }
        let moving = self.moving_spaces();
        if moving.is_empty() {
            return;
        }
        // An earlier leader may have detached something, or a proposal without an answer. This must be known before anything else
        // is detached.
        let applied = self.data.replica.wait_applied(self.data.consensus.progress().last_index);
        let limit = Duration::from_millis(APPLY_LIMIT_MS);
        if timeout(self.tasks.as_ref(), limit, applied).await.is_none() || !self.data.leader.is_this_node() {
            return;
        }
        let (leaving, staying): (Vec<_>, Vec<_>) = self.data.replica.blocking_read(|state| {
            moving.into_iter().partition(|record| state.machine.moved_to(record.space).is_some())
        });
        let is_queue = |record: &SpaceRecord| record.made_for.is_some();
        let (mut is_any_leaving, mut is_queue_leaving) = (!leaving.is_empty(), leaving.iter().any(is_queue));
        for record in staying {
            // The rows of a queue are still read after the entry. If anything else was detached meanwhile, a member that is
            // slow could not read on. So the others have to wait until a majority has the queue.
            if is_queue_leaving || is_any_leaving && is_queue(&record) {
                continue;
            }
            let Readiness::Ready { has_mirror } = self.readiness(&record) else { continue };
            (is_any_leaving, is_queue_leaving) = (true, is_queue(&record));
            let SpaceRecord { space, name, moving_to: Some(group), made_for, .. } = record else { continue };
            let detach = match made_for.map(|queue| *queue) {
                None => machine::Command::DetachSpace { space, group },
                Some(QueueOfSpace { space: from, queue }) => {
                    let command = if has_mirror { machine::Command::ForkQueue } else { machine::Command::DetachQueue };
                    command(DetachQueue { from, queue, space, name, group })
                }
            };
            match self.data.propose(detach.into(), None, Caller::default()).await {
                Ok(_) => tracing::info!(space = space.0, group, "the space moves to a group of its own"),
                Err(error) => tracing::debug!(space = space.0, %error, "could not detach the space yet"),
            }
        }
    }

    /// The spaces that move to a group of their own, which has no leader yet.
    fn moving_spaces(&self) -> Vec<SpaceRecord> {
        let is_moving = |record: &&SpaceRecord| record.moving_to.is_some();
        let mut moving: Vec<SpaceRecord> = self
            .catalogue
            .replica
            .blocking_read(|state| state.machine.space_list().iter().filter(is_moving).cloned().collect());
        // In a restored cluster, the space of an isolated queue exists already. It moves as a whole, like any other.
        for record in &mut moving {
            let exists = || self.data.replica.blocking_read(|state| state.machine.space(record.space).is_some());
            record.made_for.take_if(|_| exists());
        }
        moving
    }

    /// Whether the voters of the group must stay, because a space is just leaving it: they are also the first members
    /// of the new group.
    pub(super) fn is_losing_a_space(&self, group: &Group) -> bool {
        let is_leaving = || group.replica.blocking_read(|state| !state.founding.is_empty());
        group.id == self.data.id && (is_leaving() || !self.moving_spaces().is_empty())
    }

    /// Begins the groups of the spaces and queues that the log has detached. What fails is tried again with the next call.
    /// There must be only one call at a time.
    pub(super) async fn begin_new_groups(self: &Arc<Self>) {
        let new = self.data.replica.take_new_groups();
        let mut founding = std::mem::take(&mut *self.listed.founding.lock());
        for NewGroup { data, members } in new {
            let id = GroupId(data.group());
            let (mut mirror, mut draft) = self.take_prepared(id).await;
            let machine = match data {
                Detached::Space(space) => blocking(self.tasks.as_ref(), move || space.into_machine()).await,
                Detached::Queue(mut queue) => {
                    let was_prepared = mirror.is_some();
                    mirror = mirror.and_then(|mirror| queue.use_mirror(mirror));
                    if was_prepared && mirror.is_none() {
                        blocking(self.tasks.as_ref(), move || queue.into_machine()).await
                    } else {
                        self.read_queue(*queue).await
                    }
                }
            };
            // It locks the directory, so it must be gone before anything else is written there.
            if let Some(useless) = draft.take_if(|draft| machine.is_none() || draft.members != members) {
                blocking(self.tasks.as_ref(), move || drop(useless)).await;
            }
            if let Some(unused) = mirror {
                drop(self.tasks.block(Box::new(move || drop(unused))));
            }
            founding.extend(machine.map(|machine| FoundingGroup { draft, ..FoundingGroup::new(id, members, machine) }));
        }
        for group in founding {
            let id = group.id;
            let begun = self.begin_group(group).await;
            self.listed.troubles.lock().remove(&id);
            if let Err((group, error)) = begun {
                tracing::warn!(group = %id, %error, "this node cannot start the group yet; retrying");
                self.listed.troubles.lock().insert(id, error.to_string());
                self.listed.founding.lock().extend(group);
            }
        }
        self.forget_founded_groups();
    }

    /// Reads a queue out of the machine that it leaves, while others use the machine. `None` if that is not possible any
    /// more. Then this node gets the queue from the leader of the new group.
    async fn read_queue(&self, queue: DetachedQueue) -> Option<Box<Machine>> {
        // Until this is done, no other snapshot is read or installed.
        let busy = self.data.snapshots.lock().await;
        let (replica, bytes) = (Arc::clone(&self.data.replica), self.config.snapshot_chunk_bytes);
        let group = GroupId(queue.group);
        let mut queue = Some(queue);
        let reading = move || {
            let _busy = &busy;
            let Some(reading) = &mut queue else { return ControlFlow::Break(None) };
            let rows = replica.blocking_write(|state| match state.founding.contains(&group) {
                true => reading.read(&mut state.machine, bytes),
                // A snapshot from the leader has replaced the machine.
                false => Err(TooLate),
            });
            match rows {
                Ok(Some(rows)) => match reading.add(rows) {
                    Ok(()) => return ControlFlow::Continue(()),
                    Err(error) => tracing::error!(%group, %error, "the rows of the queue could not be copied"),
                },
                Ok(None) => {
                    let removed = replica.blocking_write(|state| state.machine.take_removed());
                    replica.drop_spaces(removed);
                    return ControlFlow::Break(queue.take().map(DetachedQueue::into_machine));
                }
                Err(TooLate) => tracing::info!(%group, "this node gets the queue from another one"),
            }
            ControlFlow::Break(None)
        };
        stepping(self.tasks.as_ref(), reading).await.flatten()
    }

    async fn begin_group(self: &Arc<Self>, group: FoundingGroup) -> Result<(), (Option<FoundingGroup>, StartError)> {
        let id = group.id;
        let is_member = group.members.nodes.contains_key(&self.id.0);
        // If this node was slow, the others may have removed it already, or have sent it the data.
        let was_removed = self.group_record(id).is_some_and(|record| {
            let members = &record.members.nodes;
            !members.is_empty() && !members.contains(&self.id.0)
        });
        if !is_member || was_removed || self.is_group_removed(id) || self.listed.get(id).is_some() {
            drop(self.tasks.block(Box::new(move || drop(group))));
            return Ok(());
        }
        let FoundingGroup { members, machine, draft, .. } = group;
        let machine = match machine {
            Some(machine) => match self.write_detached(id, members.clone(), machine, draft).await {
                Ok(Some(machine)) => Some(machine),
                Ok(None) => return Ok(()),
                Err((machine, error)) => {
                    return Err((machine.map(|machine| FoundingGroup::new(id, members, machine)), error.into()));
                }
            },
            None => None,
        };
        if let Err(error) = self.open_listed_with(id, machine).await {
            return Err((Some(FoundingGroup { id, members, machine: None, draft: None }), error));
        }
        if self.data.leader.is_this_node()
            && let Some(group) = self.listed.get(id)
        {
            group.add_task(self.tasks.spawn(Box::pin(win_election(Arc::clone(&group)))));
        }
        Ok(())
    }

    /// Writes the first snapshot of a group, and returns its machine. `None` if this node had the group before it restarted.
    async fn write_detached(
        &self,
        id: GroupId,
        members: Members,
        mut machine: Box<Machine>,
        draft: Option<Box<DraftFile>>,
    ) -> Result<Option<Box<Machine>>, (Option<Box<Machine>>, SnapshotError)> {
        let (config, log) = (self.config.clone(), self.log.clone());
        let payloads = Arc::clone(&self.payloads);
        let writing = move || {
            // This node has opened the group again, or has left it since. If it began the group again, this would do no harm
            // after it has left: `left_group::enter` deletes the snapshot, and an empty member cannot be elected. But it
            // would write all data for nothing.
            if log.groups().contains(&id.0) {
                return Ok(None);
            }
            let written = match draft {
                _ if first_snapshot::has_snapshot(config.vfs.as_ref(), &crate::snapshots::dir(&config, id)) => Ok(None),
                Some(draft) => draft.finish(&config, &mut machine, &payloads).map(Some),
                None => first_snapshot::write(&config, id, members, &mut machine, &payloads).map(|()| None),
            };
            match written {
                Ok(hold) => Ok(Some((machine, hold))),
                Err(error) => Err((Some(machine), error)),
            }
        };
        let written = blocking(self.tasks.as_ref(), writing).await;
        let written = written.unwrap_or_else(|| Err((None, SnapshotError::Failed("the writer failed".to_owned()))))?;
        let Some((machine, hold)) = written else { return Ok(None) };
        if let Some(hold) = hold {
            drop(self.tasks.block(Box::new(move || drop(hold))));
        }
        Ok(Some(machine))
    }

    /// Snapshots of the first group can be written again when the catalogue knows that the new groups have leaders. Then a
    /// majority of their members has the data on disk.
    fn forget_founded_groups(&self) {
        let founding = self.data.replica.blocking_read(|state| state.founding.clone());
        if founding.is_empty() {
            return;
        }
        let has_leader = |group: GroupId| {
            self.is_group_removed(group)
                || self.group_record(group).is_some_and(|record| record.state != GroupState::Founding)
        };
        let founded: Vec<GroupId> = founding.into_iter().filter(|group| has_leader(*group)).collect();
        self.data.replica.blocking_write(|state| state.founding.retain(|group| !founded.contains(group)));
    }
}

/// The node that led the space until now asks for the votes of the others, so that the election does not wait for a timeout.
async fn win_election(group: Arc<Group>) {
    let asking = async {
        while group.leader.get() == Leader::Unknown {
            group.consensus.elect();
            group.tasks.sleep(Duration::from_millis(ELECT_MS)).await;
        }
    };
    let limit = Duration::from_millis(ELECT_LIMIT_MS);
    let _elected = timeout(group.tasks.as_ref(), limit, asking).await;
}

#[cfg(all(test, feature = "sim"))]
mod tests;
