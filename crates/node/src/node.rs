//! A node. It starts, uses and stops the groups in one data directory, and answers other nodes.

mod access;
mod addresses;
mod background;
mod backups;
mod balancing;
mod broadcast;
mod cancel;
mod checks;
#[cfg(all(test, feature = "sim"))]
mod clock_tests;
mod digests;
mod disk;
mod disk_reserve;
#[cfg(all(test, feature = "sim"))]
mod distance_tests;
mod erase;
mod fencing;
mod groups;
mod inspect;
mod isolate;
mod leaders;
mod log_version;
#[cfg(all(test, feature = "sim"))]
mod membership_tests;
mod memory;
mod partitions;
mod payload_upkeep;
mod peer_calls;
mod pings;
mod placement;
mod problems;
mod records;
mod repair;
mod responses;
mod restart_group;
mod restore_space;
mod schedules;
mod scrub;
mod sleeping;
#[cfg(all(test, feature = "sim"))]
mod snapshot_tests;
mod spaces;
mod start;
mod stats;
mod survey;
mod transfer_leader;
#[cfg(all(test, feature = "sim"))]
mod zone_tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;
use willow_core::access::Directory;
use willow_core::catalogue::{self, NodeFacts, NodeRecord, NodeState};

use willow_core::space_list::{QueueOfSpace, SpaceRecord};
use willow_core::{Command, Machine, Outcome, ReadReply, Refusal, RequestId, Space, SpaceNumber};
use willow_model::Id;
use willow_storage::log::Log;

use crate::cluster::{ClusterError, NodeReport};
use crate::disk::identity::Identity;
use crate::group::Group;
use crate::group::destination::{Destination, RemoteGroup};
use crate::net::peers::Peers;
use crate::net::transport::Lane;
use crate::net::wire::{Answer, Call, SpaceRead};
use crate::node::payload_upkeep::PayloadUpkeep;
use crate::payloads::Payloads;
use crate::runtime::clock::offsets::Offsets;
use crate::runtime::tasks::{OwnedTasks, Tasks, blocking};
use crate::status::health::Health;
use crate::write::caller::Caller;
use crate::write::pending_outcome::Proposed;
use crate::{Config, GroupId, NodeId, ProposeError, ReadError, StartError, Unavailable};

pub use self::access::AccessChanged;
use self::addresses::Announcement;
use self::balancing::LoadSamples;
use self::digests::DigestChecks;
use self::disk::DiskWatch;
pub use self::erase::{EraseError, EraseProgress, EraseRequest, EraseState, Erased};
use self::groups::ListedGroups;
pub use self::partitions::{PartitionPlace, Partitions};
use self::problems::Seen;
use self::repair::RepairWatch;
pub use self::restart_group::Restarted;
pub use self::restore_space::Restored;
pub use self::scrub::{NodeScrub, ScrubStatus};
use self::sleeping::IdleGroups;
use self::survey::Surveys;

/// How often a node checks the contact to its leader or its majority, in ms.
const CONTACT_MS: u64 = 250;

/// How long a node may take to send its report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a leader may take to hand over the leadership, in ms.
const TRANSFER_MS: u64 = 5_000;

/// A running node. All clones are the same node.
///
/// Methods that do not name a group use the first group with data.
#[derive(Clone, Debug)]
pub struct Node {
    inner: Arc<Inner>,
}

struct Inner {
    id: NodeId,
    identity: Identity,
    facts: NodeFacts,
    config: Config,
    catalogue: Arc<Group>,
    /// The group that every node has, with all spaces that are not isolated in another one.
    data: Arc<Group>,
    /// All other groups.
    listed: ListedGroups,
    idle: IdleGroups,
    peers: Arc<Peers>,
    tasks: Arc<dyn Tasks>,
    log: Log,
    payloads: Arc<Payloads>,
    payload_upkeep: PayloadUpkeep,
    scrubber: scrub::Scrubber,
    /// The group of each space that is in none of the first groups. From the catalogue.
    space_groups: RwLock<BTreeMap<SpaceNumber, GroupId>>,
    /// Who may do what. From the catalogue.
    directory: RwLock<Arc<Directory>>,
    /// When the tasks of this node last ran, by the monotonic clock.
    awake_ms: std::sync::atomic::AtomicU64,
    /// Notifies all its waiters when the directory is replaced.
    directory_changed: Notify,
    /// How far the directory is known to be current.
    confirmations: access::Confirmations,
    /// The new space of each queue that has moved, by its old space and its id. From the catalogue.
    moved_queues: RwLock<BTreeMap<(SpaceNumber, Id), SpaceNumber>>,
    /// Notified when a space has to move.
    moves_wanted: Arc<Notify>,
    /// Notified when the list of groups may have changed.
    groups_changed: Arc<Notify>,
    loads: LoadSamples,
    misplaced_leaders: leaders::MisplacedLeaders,
    partitioned: partitions::PartitionedSpaces,
    disk_watch: DiskWatch,
    repair_watch: RepairWatch,
    digest_checks: DigestChecks,
    /// This process has created the cluster.
    has_founded: bool,
    /// As they are on disk.
    clock_offsets: Mutex<Offsets>,
    /// The keys of the groups into which this node is just restoring a space.
    restoring: Mutex<BTreeSet<u128>>,
    /// What this node says about its address.
    announcement: Mutex<Announcement>,
    /// What this node has seen of others that need help.
    seen: Seen,
    surveys: Surveys,
    backups: backups::Backups,
    running: OwnedTasks,
    /// Logs only once that other nodes expect another node here.
    wrong_node_logged: std::sync::Once,
}

/// Not derived, because that would compile `Debug` for the whole state machine into the program.
impl std::fmt::Debug for Inner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Inner").field("id", &self.id).finish_non_exhaustive()
    }
}

/// Futures are boxed. So their code is compiled once here, and not again in each crate that uses them.
impl Node {
    /// Opens the data directory, restores the state and starts to serve. With an empty directory, the node creates a
    /// cluster or joins one: see [`crate::Peering`].
    ///
    /// If the directory cannot be used, lacks something, or contains something that this build cannot read.
    pub fn start(config: Config) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async move {
            let node = Self::open(config).await?;
            if let Err(error) = node.ready().await {
                node.shutdown().await;
                return Err(error);
            }
            Ok(node)
        })
    }

    /// Like [`Node::start`], but does not wait until the node can serve. It can as soon as it knows a leader. A node
    /// that joins a cluster is open when the cluster has added it.
    ///
    /// See [`Node::start`].
    pub fn open(config: Config) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(start::open(config))
    }

    /// Waits until this node can serve requests. If the disk is full, it can serve only reads.
    ///
    /// If it never will.
    pub fn ready(&self) -> BoxFuture<'_, Result<(), StartError>> {
        let Inner { id, catalogue, data, .. } = &*self.inner;
        Box::pin(async move {
            for group in [catalogue, data] {
                group.ready().await?;
                if *id == FIRST_NODE && group.is_new() && !group.log.is_limited() {
                    self.inner.initialize(group).await.map_err(StartError::Initialize)?;
                }
            }
            self.inner.raise_log_versions_of_single_node().await;
            Ok(())
        })
    }

    /// The id of this node.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.inner.id
    }

    /// Whether this node has created its cluster.
    #[must_use]
    pub fn is_first(&self) -> bool {
        self.id() == FIRST_NODE
    }

    /// Executes `command` in the space `default` through the log, and returns its outcome. If the command waits, this
    /// waits, too. If the future is dropped, the caller is gone: see [`Receipt`].
    ///
    /// An outcome is durable: a majority of the nodes has synced the log entry to disk.
    ///
    /// See [`ProposeError`]. Each variant says whether anything was done.
    pub async fn propose(&self, command: Command, request_id: Option<RequestId>) -> Result<Outcome, ProposeError> {
        self.propose_waiting(command, request_id, Caller::default()).await?.outcome().await
    }

    /// Like [`Node::propose`], but returns as soon as the command waits.
    ///
    /// # Errors
    /// See [`ProposeError`].
    pub fn propose_waiting(
        &self,
        command: Command,
        request_id: Option<RequestId>,
        caller: Caller,
    ) -> BoxFuture<'_, Result<Proposed, ProposeError>> {
        self.propose_in(SpaceNumber::DEFAULT, command, request_id, caller)
    }

    /// Like [`Node::propose_waiting`], but in any space. [`Refusal::NoSuchSpace`] if it does not exist.
    ///
    /// # Errors
    /// See [`ProposeError`].
    pub fn propose_in(
        &self,
        space: SpaceNumber,
        command: Command,
        request_id: Option<RequestId>,
        caller: Caller,
    ) -> BoxFuture<'_, Result<Proposed, ProposeError>> {
        let inner = &self.inner;
        if let Some(outage) = inner.peers.outage.get() {
            return Box::pin(std::future::ready(Err(ProposeError::Unavailable(outage))));
        }
        if let Command::Limit(willow_core::limiter::Command::Check(check)) = command.itself() {
            return Box::pin(self.check(space, check.clone(), command, request_id, caller));
        }
        if self.is_partitioned(space) {
            return self.propose_partitioned(space, command, request_id, caller);
        }
        let since = command.complete_since();
        if !inner.data.has_version(since) {
            return Box::pin(async move {
                inner.wait_for_version(since).await;
                self.route(space, command, request_id, caller).await
            });
        }
        self.route(space, command, request_id, caller)
    }

    /// Whether [`Node::propose_in`] queues this command when its future is first polled, and answers it without a wait. Then
    /// later commands of the same caller are applied after it. A cluster cannot promise this: a command may have to find a new leader.
    /// And only small commands keep their order, so the encoding of this one must have less than 8 KiB.
    #[must_use]
    pub fn keeps_order(&self, space: SpaceNumber, command: &Command) -> bool {
        const ORDERED_BYTES: usize = 8 * 1024;
        let (inner, data) = (&self.inner, &self.inner.data);
        let space = match command.itself() {
            Command::CancelRequest(_) | Command::Limit(willow_core::limiter::Command::Check(_)) => return false,
            command => inner.space_of_queue(space, || command.queue()),
        };
        if !crate::write::fair_queue::is_small(
            command.weight() + crate::write::encoded_command::work_of_bytes(ORDERED_BYTES - 1),
        ) {
            return false;
        }
        let leads_alone = data.peers.is_single_node() && data.leader.is_this_node();
        leads_alone
            && !self.is_partitioned(space)
            && inner.group_of(space) == GroupId::DATA
            && data.has_version(command.complete_since())
            && !command.may_wait()
    }

    fn route(
        &self,
        space: SpaceNumber,
        command: Command,
        request_id: Option<RequestId>,
        caller: Caller,
    ) -> BoxFuture<'_, Result<Proposed, ProposeError>> {
        let inner = &self.inner;
        let space = match command.itself() {
            Command::CancelRequest(_) => return Box::pin(inner.cancel_everywhere(space, command, caller)),
            command => inner.space_of_queue(space, || command.queue()),
        };
        self.propose_at(space, command, request_id, caller)
    }

    /// Proposes in the group that has exactly this space.
    fn propose_at(
        &self,
        space: SpaceNumber,
        command: Command,
        request_id: Option<RequestId>,
        caller: Caller,
    ) -> BoxFuture<'_, Result<Proposed, ProposeError>> {
        let inner = &self.inner;
        match inner.group_of(space) {
            GroupId::DATA => inner.data.propose_in(space, command, request_id, caller),
            group => Box::pin(async move {
                inner.space_destination(group).await?.propose_in(space, command, request_id, caller).await
            }),
        }
    }

    /// Reads a space, wherever it is.
    ///
    /// # Errors
    /// If no member of its group can be sure that it has the newest state. The inner result is the answer of the machine,
    /// and [`Refusal::NoSuchSpace`] if the space does not exist.
    pub fn read_in(&self, read: SpaceRead) -> BoxFuture<'_, Result<Result<ReadReply, Refusal>, ReadError>> {
        if self.is_partitioned(read.space) { self.read_partitioned(read) } else { self.read_at(read) }
    }

    /// The log time of the first data group. Ages in a query over several groups refer to it.
    #[must_use]
    pub fn log_time_ms(&self) -> u64 {
        self.inner.data.clock.now_ms()
    }

    /// Reads a space without regard to its partitions.
    fn read_at(&self, mut read: SpaceRead) -> BoxFuture<'_, Result<Result<ReadReply, Refusal>, ReadError>> {
        let inner = &self.inner;
        Box::pin(async move {
            inner.check_in_service()?;
            read.space = inner.space_of_queue(read.space, || read.read.queue());
            let mut group = inner.group_of(read.space);
            loop {
                let destination = match inner.space_destination(group).await {
                    Ok(destination) => destination,
                    Err(error) => return groups::not_found(error),
                };
                match destination.read(read.clone()).await {
                    Ok(Err(Refusal::SpaceMoved { group: moved_to })) => group = GroupId(moved_to),
                    Ok(Err(Refusal::QueueMoved { space })) => {
                        (read.space, group) = (space, inner.group_of_new(space, group));
                    }
                    answer => return answer,
                }
            }
        })
    }

    /// The space that has a queue, as far as this node knows. See [`Node::isolate_queue`].
    #[must_use]
    pub fn space_of_queue(&self, queue: &QueueOfSpace) -> SpaceNumber {
        self.inner.space_of_queue(queue.space, || Some(queue.id()))
    }

    /// Reads the machine. The closure sees everything that was answered on any node before this call. The next apply
    /// waits for it. So if a read takes longer than a millisecond, split it into several calls.
    ///
    /// If this node cannot be sure that it has the newest state.
    pub async fn read<T>(&self, read: impl FnOnce(&Machine) -> T) -> Result<T, ReadError> {
        self.inner.check_in_service()?;
        self.inner.data.read(read).await
    }

    /// Reads the machine of this node, even if its state is old.
    pub async fn read_stale<T>(&self, read: impl FnOnce(&Machine) -> T) -> T {
        self.inner.data.read_stale(read).await
    }

    /// Reads a space on this node. `None` if this node does not have it. See [`Node::read_in`] for reads that find it.
    ///
    /// # Errors
    /// If this node cannot be sure that it has the newest state, unless `is_stale`.
    pub async fn read_space<T>(
        &self,
        space: SpaceNumber,
        is_stale: bool,
        read: impl FnOnce(&Space) -> T,
    ) -> Result<Option<T>, ReadError> {
        self.inner.check_in_service()?;
        let Some(group) = self.inner.group(self.inner.group_of(space)) else { return Ok(None) };
        group.allow_read(is_stale).await?;
        Ok(group.read_stale(|machine| machine.space(space).map(read)).await)
    }

    /// The current time of the log of a space, if this node has it. The time of the machine is that of the last entry. Each
    /// group has its own time, which stands still while it has no leader.
    #[must_use]
    pub fn now_ms_in(&self, space: SpaceNumber) -> Option<u64> {
        Some(self.inner.group(self.inner.group_of(space))?.clock.now_ms())
    }

    /// What the node can do now.
    #[must_use]
    pub fn health(&self) -> Health {
        self.inner.health()
    }

    /// Why this node serves no requests, if it does not: see [`Unavailable::is_outage`].
    #[must_use]
    pub fn outage(&self) -> Option<Unavailable> {
        self.inner.peers.outage.get()
    }

    /// The report of this node.
    #[must_use]
    pub fn report(&self) -> NodeReport {
        self.inner.report()
    }

    /// Removes `node` from the cluster for good. This returns the new state of the node when the catalogue has the
    /// change. The groups follow later.
    ///
    /// If there is no such node, or if it is the last one.
    pub fn remove_node(&self, node: NodeId) -> BoxFuture<'_, Result<NodeState, ClusterError>> {
        Box::pin(async move {
            match self.inner.change_catalogue(catalogue::Command::Remove { node: node.0 }).await {
                Ok(record) => Ok(record.state),
                Err(ProposeError::Refused(Refusal::Catalogue(catalogue::Error::NoSuchNode { .. }))) => {
                    Err(ClusterError::NoSuchNode(node))
                }
                Err(ProposeError::Refused(Refusal::Catalogue(catalogue::Error::LastNode { .. }))) => {
                    Err(ClusterError::LastNode(node))
                }
                Err(error) => Err(error.into()),
            }
        })
    }

    /// Stops the node. It refuses new commands, answers waiting callers with [`ProposeError::ShuttingDown`], and
    /// finishes the commands in the queue. If it is a leader, it first hands over the leadership. A second call does
    /// nothing.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let inner = &self.inner;
            let listed = inner.listed.all();
            join_all(listed.iter().map(|group| inner.hand_over(group))).await;
            inner.hand_over(&inner.data).await;
            inner.hand_over(&inner.catalogue).await;
            inner.running.end().await;
            inner.note_clock_offsets(true).await;
            join_all(listed.iter().map(|group| group.shutdown())).await;
            inner.data.shutdown().await;
            inner.catalogue.shutdown().await;
            // This waits for the writer's thread, which may be in a last sync.
            let (log, store) = (inner.log.clone(), inner.payloads.store.clone());
            let _closed = blocking(inner.tasks.as_ref(), move || (store.close(), log.close())).await;
        })
    }
}

/// The id of the node that creates the cluster.
const FIRST_NODE: NodeId = NodeId(1);

impl Inner {
    /// A group, if this node has it.
    fn group(&self, id: GroupId) -> Option<Arc<Group>> {
        match id {
            GroupId::CATALOGUE => Some(Arc::clone(&self.catalogue)),
            GroupId::DATA => Some(Arc::clone(&self.data)),
            id => self.listed.get(id),
        }
    }

    /// All groups that this node has.
    fn groups(&self) -> Vec<Arc<Group>> {
        let mut groups = vec![Arc::clone(&self.catalogue), Arc::clone(&self.data)];
        groups.extend(self.listed.all());
        groups
    }

    /// The nodes in the catalogue of this node.
    fn records(&self) -> Vec<NodeRecord> {
        self.catalogue.replica.blocking_read(|state| state.machine.catalogue().nodes().cloned().collect())
    }

    /// The group that has the space, as far as this node knows. If it has moved, that group says where it is.
    fn group_of(&self, space: SpaceNumber) -> GroupId {
        self.group_of_new(space, GroupId::DATA)
    }

    /// The group that has a new space. If this node has not heard of it yet, this is the group that told of it, which says where it is.
    fn group_of_new(&self, space: SpaceNumber, told_by: GroupId) -> GroupId {
        if space == SpaceNumber::DEFAULT {
            return GroupId::DATA;
        }
        self.space_groups.read().get(&space).copied().unwrap_or(told_by)
    }

    /// The space that has a queue. `space` is the one that the caller named.
    fn space_of_queue(&self, space: SpaceNumber, queue: impl FnOnce() -> Option<Id>) -> SpaceNumber {
        let moved = self.moved_queues.read();
        if moved.is_empty() {
            return space;
        }
        queue().and_then(|queue| moved.get(&(space, queue)).copied()).unwrap_or(space)
    }

    /// Like [`Inner::destination`], also for a removed group. A call to that one finds out whether its space was deleted, or is in a
    /// restarted group.
    async fn space_destination(&self, group: GroupId) -> Result<Destination, ProposeError> {
        match self.destination(group).await {
            Err(ProposeError::Refused(_)) if self.is_group_removed(group) => {
                Ok(Destination::Elsewhere(Arc::new(RemoteGroup::new(group, Arc::clone(&self.catalogue)))))
            }
            Err(ProposeError::Refused(_no_such_group)) => Err(Refusal::NoSuchSpace.into()),
            found => found,
        }
    }

    fn update_space_groups(&self) {
        let (groups, moved_queues) = self.catalogue.replica.blocking_read(|state| {
            let list = state.machine.space_list();
            self.partitioned.follow(list);
            let isolated = list.iter().filter(is_isolated);
            (isolated.map(|record| (record.space, GroupId(record.group))).collect(), list.moved_queues())
        });
        *self.space_groups.write() = groups;
        *self.moved_queues.write() = moved_queues;
    }

    async fn change_catalogue(&self, command: catalogue::Command) -> Result<NodeRecord, ProposeError> {
        let command = Command::Catalogue(command);
        match self.catalogue.propose(command, None, Caller::default()).await?.outcome().await? {
            Outcome::Catalogue(record) => Ok(record),
            _ => Err(ProposeError::OutcomeUnknown { reason: "the catalogue sent an unexpected answer".to_owned() }),
        }
    }

    /// The report of `node`, or why there is none.
    async fn report_of(&self, node: NodeId) -> Result<NodeReport, String> {
        if node == self.id {
            return Ok(self.report());
        }
        match self.peers.call_within(REPORT_TIMEOUT, node, GroupId::DATA, Lane::Client, Call::Report).await {
            Ok(Answer::Report(report)) => Ok(report),
            Ok(_) => Err("it sent the answer to another call".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }

    fn report(&self) -> NodeReport {
        NodeReport {
            version: self.facts.version.to_string(),
            health: self.health(),
            log_bytes: self.log.stats().segment_bytes,
            snapshot_bytes: self.data.stats().snapshot_bytes,
            free_bytes: self.config.vfs.free_bytes(&self.config.data_dir).ok(),
            groups: self.groups().iter().map(|group| group.report()).collect(),
            payload_bytes: self.payloads.store.stats().file_bytes,
        }
    }
}

/// Whether the space has a group of its own.
fn is_isolated(record: &&SpaceRecord) -> bool {
    record.group != GroupId::DATA.0
}
