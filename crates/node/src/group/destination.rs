//! Where a command is sent: to a group that this node has, or to one that only other nodes have.
//!
//! The catalogue lists the members of each group, and each member knows the leader. So the first call to a group may take
//! a detour. The following ones go directly to its leader.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use willow_core::catalogue::{GroupOrigin, GroupState, NodeState};
use willow_core::partition::Expectation;
use willow_core::{Command, LogVersion, Outcome, ReadReply, Refusal, SpaceNumber};

use super::leader::{LEADER_TIMEOUT_MS, Leader};
use crate::group::Group;
use crate::net::peers::Peers;
use crate::net::transport::Lane;
use crate::net::wire::{Answer, Call, SpaceRead};
use crate::replica::State;
use crate::runtime::clock::{Entropy, LogClock};
use crate::runtime::tasks::Tasks;
use crate::write::caller::Caller;
use crate::write::encoded_command::EncodedCommand;
use crate::write::receipt::{CallerGoneReporter, GoneCaller};
use crate::{GroupId, NodeId, ProposeError, ReadError};

/// The pause before another member is asked, in ms.
const NEXT_MEMBER_MS: u64 = 50;
/// How long a member may take to answer a read. It may have to wait for a new leader itself.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Finds groups: see [`Destination::find`].
pub(crate) trait FindGroup: std::fmt::Debug + Send + Sync {
    /// The group of a space, here or on other nodes. If this node is about to open it, this waits.
    fn find_group(&self, id: GroupId) -> BoxFuture<'_, Result<Destination, ProposeError>>;

    /// The group that has the space, or the one that told of it, if this node has not heard of it yet.
    fn group_of_new_space(&self, space: SpaceNumber, told_by: GroupId) -> GroupId;

    /// See [`crate::Node::log_time_ms`].
    fn log_time_ms(&self) -> u64;

    /// Reports a caller whose command was routed to a partition. Returns false if this node stops.
    fn report_to_partitions(self: Arc<Self>, gone: GoneCaller, expects: Expectation) -> bool;
}

/// Shared by all groups of a node. Set once, when the node has started.
pub(crate) type GroupFinder = Arc<std::sync::OnceLock<Weak<dyn FindGroup>>>;

/// A group, seen from this node.
#[derive(Clone)]
pub(crate) enum Destination {
    /// This node is a member.
    Here(Arc<Group>),
    /// Only other nodes are members.
    Elsewhere(Arc<RemoteGroup>),
}

impl Destination {
    pub(crate) fn id(&self) -> GroupId {
        match self {
            Self::Here(group) => group.id,
            Self::Elsewhere(group) => group.id,
        }
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.local().peers
    }

    pub(crate) fn tasks(&self) -> Arc<dyn Tasks> {
        Arc::clone(&self.local().tasks)
    }

    pub(crate) fn entropy(&self) -> &dyn Entropy {
        self.local().entropy.as_ref()
    }

    pub(crate) fn clock(&self) -> &LogClock {
        &self.local().clock
    }

    /// Whether this node stops.
    pub(crate) fn is_stopping(&self) -> bool {
        match self {
            // If it has only left the group, the command goes on elsewhere.
            Self::Here(group) => group.is_stopping() && group.elsewhere.get().is_none(),
            Self::Elsewhere(group) => group.catalogue.is_stopping(),
        }
    }

    /// The group to ask about a space of which this one has told.
    pub(crate) fn group_of_new_space(&self, space: SpaceNumber) -> GroupId {
        let node = self.local().finder.get().and_then(Weak::upgrade);
        node.map_or_else(|| self.id(), |node| node.group_of_new_space(space, self.id()))
    }

    /// Another group of the cluster. If there is none, the space that should be there was deleted.
    pub(crate) async fn find(&self, id: GroupId) -> Result<Self, ProposeError> {
        // Otherwise, the node has stopped.
        let node = self.local().finder.get().and_then(Weak::upgrade).ok_or(ProposeError::ShuttingDown)?;
        node.find_group(id).await
    }

    /// Reads a space of the group. The inner result is the answer of the machine.
    pub(crate) async fn read(self, read: SpaceRead) -> Result<Result<ReadReply, Refusal>, ReadError> {
        let group = match self {
            Self::Here(group) => {
                let answer = group.read_here_or_at_leader(read.clone()).await;
                match group.elsewhere.get().filter(|_| answer.is_err()) {
                    // This node has left the group meanwhile.
                    Some(elsewhere) => Arc::clone(elsewhere),
                    None => return answer,
                }
            }
            Self::Elsewhere(group) => group,
        };
        if let Err(refusal) = group.catalogue.check_others_can_read(&read) {
            return Ok(Err(refusal));
        }
        // The next answer may come from another member, and must not show an older state. So each is the newest one.
        let read = SpaceRead { is_stale: false, ..read };
        let Group { clock, peers, .. } = &*group.catalogue;
        let deadline_ms = clock.monotonic_ms().saturating_add(LEADER_TIMEOUT_MS);
        loop {
            if group.is_removed() {
                let moved = |GroupId(group)| Refusal::SpaceMoved { group };
                return Ok(Err(group.successor_for(read.space).map_or(Refusal::NoSuchSpace, moved)));
            }
            let mut error = ReadError::NoLeader;
            if let Some(node) = group.next_node() {
                let call = Call::Read(Box::new(read.clone()));
                match peers.call_within(READ_TIMEOUT, node, group.id, Lane::Client, call).await {
                    Ok(Answer::Read(Ok(answer))) => return Ok(answer.map(|reply| *reply)),
                    Ok(Answer::Read(Err(reason))) => error = reason,
                    _ => {}
                }
                group.is_not_led_by(node, None);
            }
            if clock.monotonic_ms() >= deadline_ms || group.catalogue.is_stopping() {
                return Err(error);
            }
            group.pause().await;
        }
    }

    /// The nodes to ask with [`Destination::read_replica`].
    pub(crate) fn replicas(&self, this_node: NodeId) -> Vec<NodeId> {
        let Self::Elsewhere(group) = self else { return vec![this_node] };
        group.catalogue.replica.blocking_read(|state| {
            let record = state.machine.catalogue().group(group.id.0);
            record.iter().flat_map(|it| &it.members.nodes).copied().map(NodeId).collect()
        })
    }

    /// Reads the state of one member. `None` if it does not answer, or refuses.
    pub(crate) async fn read_replica(&self, node: NodeId, read: SpaceRead) -> Option<ReadReply> {
        match self {
            Self::Here(group) => group.answer_read(read).await.ok()?.ok(),
            Self::Elsewhere(group) => {
                let call = Call::Read(Box::new(read));
                match group.catalogue.peers.call_within(READ_TIMEOUT, node, group.id, Lane::Client, call).await {
                    Ok(Answer::Read(Ok(Ok(reply)))) => Some(*reply),
                    _ => None,
                }
            }
        }
    }

    /// Reports callers that are gone to the leader of this group.
    pub(crate) fn reporter(&self) -> Arc<dyn CallerGoneReporter> {
        match self {
            Self::Here(group) => Arc::clone(&group.proposer) as _,
            Self::Elsewhere(group) => Arc::new(RemoteReporter(Arc::clone(group))),
        }
    }

    /// The same for the caller of this command.
    pub(crate) fn reporter_of(&self, command: &EncodedCommand) -> Arc<dyn CallerGoneReporter> {
        match &command.envelope.command {
            Command::Routed(routed) => Arc::new(PartitionReporter {
                node: Arc::clone(&self.local().finder),
                expects: routed.route.expects,
                of_group: self.reporter(),
            }),
            _ => self.reporter(),
        }
    }

    async fn report_gone_caller(self, GoneCaller { space, gone, .. }: GoneCaller) {
        let report = self.propose_in(space, Command::CallerGone(gone), None, Caller::default());
        if let Err(error) = report.await {
            // This is normal while there is no leader. What the caller left behind ends at its own deadline.
            tracing::debug!(%error, "could not report to the leader that a caller is gone");
        }
    }

    /// A group of this node, for what all groups share.
    fn local(&self) -> &Arc<Group> {
        match self {
            Self::Here(group) => group,
            Self::Elsewhere(group) => &group.catalogue,
        }
    }

    /// Whether most disks are full, so that another leader would not help.
    pub(crate) fn is_full(&self) -> bool {
        matches!(self, Self::Here(group) if group.is_cluster_full())
    }

    /// Whether the group was removed. Then no member will ever respond.
    pub(crate) fn is_removed(&self) -> bool {
        matches!(self, Self::Elsewhere(group) if group.is_removed())
    }

    /// The group that has taken over the space of this command from a removed one. `None` if the space is gone, too.
    pub(crate) fn successor_for(&self, envelope: &Bytes) -> Option<GroupId> {
        let Self::Elsewhere(group) = self else { return None };
        group.successor_for(EncodedCommand::from_bytes(envelope.clone()).ok()?.envelope.space)
    }

    /// The node to ask.
    pub(crate) fn leader(&self) -> Leader {
        match self {
            Self::Here(group) => group.leader.get(),
            Self::Elsewhere(group) => group.next_node().map_or(Leader::Unknown, Leader::OtherNode),
        }
    }

    /// Proposes the command on this node, which was the leader just now.
    pub(crate) async fn propose_here(&self, command: EncodedCommand, caller: Caller) -> Result<Outcome, ProposeError> {
        match self {
            Self::Here(group) => group.propose_here_and_wait(command, caller).await,
            Self::Elsewhere(_) => Err(ProposeError::NotLeader { leader: None }),
        }
    }

    /// Waits until another node can be asked. `asked` is the last one, and `error` its answer.
    pub(crate) async fn pause_before_retry(&mut self, asked: Leader, error: &ProposeError) {
        // This node may have left the group meanwhile.
        if let Self::Here(group) = self
            && let Some(elsewhere) = group.elsewhere.get()
        {
            *self = Self::Elsewhere(Arc::clone(elsewhere));
        }
        match self {
            Self::Here(group) => group.pause_before_retry(asked).await,
            Self::Elsewhere(group) => group.pause_before_retry(asked, error).await,
        }
    }
}

/// A group that only other nodes have.
#[derive(Debug)]
pub(crate) struct RemoteGroup {
    id: GroupId,
    catalogue: Arc<Group>,
    known: Mutex<KnownLeader>,
}

#[derive(Clone, Copy, Debug, Default)]
struct KnownLeader {
    leader: Option<NodeId>,
    /// Counts the members that were asked in vain.
    tries: usize,
}

impl RemoteGroup {
    pub(crate) fn new(id: GroupId, catalogue: Arc<Group>) -> Self {
        Self { id, catalogue, known: Mutex::default() }
    }

    /// See [`Group::readable`]. The version of the catalogue is one that all nodes can follow.
    pub(crate) fn readable(&self, command: Command) -> Result<Command, ProposeError> {
        self.catalogue.readable(command)
    }

    /// The version of its log. It is at least that of the catalogue, or its leader raises it when a command needs that.
    pub(crate) fn version(&self) -> LogVersion {
        self.catalogue.version()
    }

    /// The leader, if it is known. Otherwise, one member after the other.
    pub(crate) fn next_node(&self) -> Option<NodeId> {
        let KnownLeader { leader, tries } = *self.known.lock();
        // A call to a node that is cut off would take seconds to fail.
        let is_silent = |node: &NodeId| self.catalogue.peers.links.silent_ms(*node).is_some();
        let one_of = |members: &[u64]| {
            let in_turn =
                || members.iter().cycle().skip(tries % members.len().max(1)).take(members.len()).copied().map(NodeId);
            in_turn().find(|node| !is_silent(node)).or_else(|| in_turn().next())
        };
        let ask_catalogue = |state: &State| {
            let catalogue = state.machine.catalogue();
            let record = catalogue.group(self.id.0)?;
            match (record.state, record.origin) {
                (GroupState::Removed, _) => None,
                (GroupState::Active, _) => one_of(&record.members.nodes),
                (GroupState::Founding, GroupOrigin::Empty) => one_of(&record.nodes),
                // It begins on the voters of group 1, and moves to its nodes afterwards.
                (GroupState::Founding, GroupOrigin::Space(_)) => {
                    let active = catalogue.nodes().filter(|node| node.state == NodeState::Active);
                    one_of(&active.map(|node| node.node).collect::<Vec<_>>())
                }
            }
        };
        leader.or_else(|| self.catalogue.replica.blocking_read(ask_catalogue))
    }

    fn is_removed(&self) -> bool {
        self.catalogue.replica.blocking_read(|state| state.machine.catalogue().is_group_removed(self.id.0))
    }

    /// The group that has a space now, if it was restarted. That one always has a greater number.
    fn successor_for(&self, space: SpaceNumber) -> Option<GroupId> {
        let now =
            self.catalogue.replica.blocking_read(|state| state.machine.space_list().get(space).map(|it| it.group));
        now.map(GroupId).filter(|now| *now > self.id)
    }

    /// Takes note of the answer of a node that does not lead.
    pub(crate) fn is_not_led_by(&self, asked: NodeId, leader: Option<NodeId>) {
        let mut known = self.known.lock();
        if known.leader.is_none_or(|leader| leader == asked) {
            known.leader = leader.filter(|leader| *leader != asked);
            known.tries = known.tries.wrapping_add(1);
        }
    }

    async fn pause_before_retry(&self, asked: Leader, error: &ProposeError) {
        if let Leader::OtherNode(asked) = asked {
            let leader = if let ProposeError::NotLeader { leader } = error { *leader } else { None };
            self.is_not_led_by(asked, leader);
            if leader.is_some_and(|leader| leader != asked) {
                return;
            }
        }
        self.pause().await;
    }

    pub(crate) async fn pause(&self) {
        self.catalogue.tasks.sleep(Duration::from_millis(NEXT_MEMBER_MS)).await;
    }
}

/// Reports a caller that is gone to the leader of another group.
#[derive(Debug)]
pub(crate) struct RemoteReporter(pub(crate) Arc<RemoteGroup>);

impl CallerGoneReporter for RemoteReporter {
    fn report(&self, gone: GoneCaller) {
        let to = Destination::Elsewhere(Arc::clone(&self.0));
        drop(self.0.catalogue.tasks.spawn(Box::pin(async move { to.report_gone_caller(gone).await })));
    }
}

/// Reports a caller that is gone to the partitions that have its request by then.
#[derive(Debug)]
struct PartitionReporter {
    node: GroupFinder,
    expects: Expectation,
    of_group: Arc<dyn CallerGoneReporter>,
}

impl CallerGoneReporter for PartitionReporter {
    fn report(&self, gone: GoneCaller) {
        if !self.node.get().and_then(Weak::upgrade).is_some_and(|node| node.report_to_partitions(gone, self.expects)) {
            self.of_group.report(gone);
        }
    }

    fn follows_moves(&self) -> bool {
        true
    }
}
