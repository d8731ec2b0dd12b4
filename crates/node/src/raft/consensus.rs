//! The interface between consensus and the rest of this crate. It uses only our own types.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use crate::cluster::Role;
use crate::disk::group_log::GroupLog;
use crate::net::peers::Peers;
use crate::net::wire::{Answer, Append, Refused, SnapshotBegin, SnapshotChunks, SnapshotEnd, Transfer, Vote};
use crate::record::EntryId;
use crate::replica::Replica;
use crate::runtime::clock::{Clock, Entropy};
use crate::runtime::tasks::Tasks;
use crate::snapshots::Snapshots;
use crate::write::pending_batch::Proposal;
use crate::{GroupId, NodeId, ReadError, StartError};

/// The result of a proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ProposalResult {
    /// It was applied, and its callers have their answers.
    Applied,
    /// It was not added to the log, because another node leads.
    NotLeader { leader: Option<NodeId> },
    /// It may still be applied, or may have been.
    Unknown { reason: String },
}

/// Called once with the result of a proposal.
pub(crate) type OnProposalEnd = Box<dyn FnOnce(ProposalResult) + Send>;

/// Calls the callback exactly once, even if the proposal is dropped.
pub(super) struct NotifyOnce(Option<OnProposalEnd>);

impl NotifyOnce {
    pub(super) fn new(on_end: OnProposalEnd) -> Self {
        Self(Some(on_end))
    }

    pub(super) fn end(&mut self, result: ProposalResult) {
        if let Some(on_end) = self.0.take() {
            on_end(result);
        }
    }
}

impl Drop for NotifyOnce {
    fn drop(&mut self) {
        self.end(ProposalResult::Unknown { reason: "consensus stopped".to_owned() });
    }
}

/// How long a stop may take. After that, nothing is lost, because durable data stays.
pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Consensus has stopped for this reason.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct ConsensusStopped(pub(crate) String);

/// The leader that this node knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leadership {
    pub(crate) term: u64,
    pub(crate) leader: Option<NodeId>,
    pub(crate) role: Role,
    /// This node is the only voter.
    pub(crate) is_only_voter: bool,
}

/// The state of this node in the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) leadership: Leadership,
    pub(crate) last_index: u64,
    /// The entry that set the newest members that this node knows.
    pub(crate) members_index: u64,
    pub(crate) committed_index: u64,
    pub(crate) snapshot_index: u64,
}

/// The members of the group that this node knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Membership {
    pub(crate) voters: BTreeSet<NodeId>,
    pub(crate) learners: BTreeSet<NodeId>,
    /// There are two sets of voters, because a change is not finished. A majority of both is needed.
    pub(crate) is_joint: bool,
    /// The voters that are only in one of the two sets.
    pub(crate) changing: BTreeSet<NodeId>,
}

impl Membership {
    /// `sets` has two sets of voters while a change is not finished, and one otherwise.
    pub(super) fn new(sets: &[BTreeSet<u64>], learners: impl Iterator<Item = u64>) -> Self {
        let voters: BTreeSet<NodeId> = sets.iter().flatten().copied().map(NodeId).collect();
        let is_changing = |node: &&NodeId| sets.iter().any(|set| !set.contains(&node.0));
        let changing = voters.iter().filter(is_changing).copied().collect();
        Self { voters, learners: learners.map(NodeId).collect(), is_joint: sets.len() > 1, changing }
    }
}

/// A change of the members. Each one is safe at any time, and can be retried.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MemberChange {
    AddLearner(NodeId, String),
    Promote(NodeId),
    /// Makes a voter a learner.
    Demote(NodeId),
    Remove(NodeId),
    /// Finishes a change that the last leader has started.
    CompleteJoint,
}

impl std::fmt::Display for MemberChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::AddLearner(node, addr) => write!(f, "add node {node} at {addr} as a learner"),
            Self::Promote(node) => write!(f, "make node {node} a voter"),
            Self::Demote(node) => write!(f, "make node {node} a learner"),
            Self::Remove(node) => write!(f, "remove node {node}"),
            Self::CompleteJoint => write!(f, "finish the last change"),
        }
    }
}

/// How far this member is with its repair: see [`crate::repair`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Repair {
    /// It has lost nothing, or has got it back.
    Done,
    /// It waits for a barrier.
    Suspect,
    /// It has not applied the barrier yet.
    CatchingUp,
}

/// The parts that consensus needs.
pub(crate) struct MemberParts {
    pub(crate) node: NodeId,
    pub(crate) group: GroupId,
    pub(crate) peers: Arc<Peers>,
    pub(crate) log: Arc<GroupLog>,
    pub(crate) replica: Arc<Replica>,
    pub(crate) snapshots: Arc<Snapshots>,
    pub(crate) tasks: Arc<dyn Tasks>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) election_timeout_ms: u64,
}

/// The membership of this node in one group.
pub(crate) trait Consensus: Debug + Send + Sync {
    /// Starts to take part in the group. If the log is empty and `first_member` is given, this creates the group, with
    /// this node at that address as its only member.
    fn run<'a>(&'a self, first_member: Option<&'a str>) -> BoxFuture<'a, Result<(), StartError>>;

    /// Waits until this node knows a leader and has applied everything that was in its log at the start. This does not
    /// end while the log cannot be written.
    fn recovered(&self) -> BoxFuture<'_, Result<(), StartError>>;

    /// Calls `on_change` now, and after each change of the leadership.
    fn on_leadership_change(&self, on_change: Box<dyn FnMut(Leadership) + Send>);

    /// Tries to become the leader, unless there is one.
    fn elect(&self);

    /// Whether this node may stand for election. Usually, it may.
    fn allow_elections(&self, is_allowed: bool);

    /// The state of this node in the group.
    fn progress(&self) -> Progress;

    /// The time since the last contact of this leader to a majority. `None` if this node does not lead, or has had no
    /// contact yet.
    fn since_quorum_contact(&self) -> Option<Duration>;

    /// The round-trip time to the most distant voter, in ms.
    fn round_trip_ms(&self) -> u64;

    /// Adds a batch to the log. If this returns `Ok`, `on_end` is called exactly once.
    fn propose(&self, proposal: Proposal, on_end: OnProposalEnd) -> BoxFuture<'_, Result<(), ConsensusStopped>>;

    /// Returns up to which entry a node must have applied the log to see everything that was answered before this call.
    /// `None` if there is no such entry. Only the leader can answer, after a majority has confirmed that it still
    /// leads.
    fn read_index(&self) -> BoxFuture<'_, Result<Option<u64>, ReadError>>;

    /// Tells the library that there is a newer snapshot, so that it removes the log before it.
    fn snapshot_written(&self) -> BoxFuture<'_, Result<(), ConsensusStopped>>;

    /// The members of the group.
    fn membership(&self) -> Membership;

    /// Up to which entry a member has the log of this leader. `None` if this node does not lead, or does not know.
    fn matched_index(&self, node: NodeId) -> Option<u64>;

    /// The members that have not answered this leader lately. This knows nothing of a group that sleeps.
    fn silent_members(&self) -> BTreeSet<NodeId>;

    /// Whether a member lacks entries that it has acknowledged to this leader.
    fn has_lost_entries(&self, node: NodeId) -> bool;

    /// How far this member is with its repair.
    fn repair(&self) -> Repair;

    /// Makes this member suspect, and waits until this is durable.
    fn suspect(&self) -> BoxFuture<'_, Result<(), Refused>>;

    /// Takes the barrier of a leader, if this member is suspect and has this nonce.
    fn take_barrier(&self, nonce: u64, barrier: EntryId) -> BoxFuture<'_, Result<(), Refused>>;

    /// The members that have told this leader that they are suspect, each with its nonce.
    fn suspect_members(&self) -> Vec<(NodeId, u64)>;

    /// Forgets what a suspect member has acknowledged, so that it gets the entries again.
    fn forget_progress(&self, node: NodeId) -> BoxFuture<'_, ()>;

    /// Writes down which entry is committed, if nothing was appended since the last call. So after a restart, this node still
    /// knows what it has applied, and lets no leader overwrite it.
    fn save_committed_if_idle(&self);

    /// An entry that this leader has to send, but cannot read from its disk.
    fn unreadable_entry(&self) -> Option<u64>;

    /// Removes the log up to the newest snapshot, which includes the unreadable entry. Members that lack it get the snapshot.
    fn skip_unreadable_entry(&self) -> BoxFuture<'_, ()>;

    /// Whether the log still has many entries that the newest snapshot includes.
    fn is_log_retained(&self) -> bool;

    /// Stops keeping the log for members that cannot be reached and lack entries from before the newest snapshot. When
    /// they are back, they get the snapshot.
    fn release_log(&self) -> BoxFuture<'_, ()>;

    /// Starts to remove the log up to this entry, which the snapshots include. If `releases_members`, it is not kept for members that
    /// cannot be reached and lack a part of it.
    fn purge_log(&self, index: u64, releases_members: bool) -> BoxFuture<'_, ()>;

    /// Changes the members. Only the leader can do this.
    fn change(&self, change: MemberChange) -> BoxFuture<'_, Result<(), String>>;

    /// Hands over the leadership to `to`, if its log is complete.
    fn transfer(&self, to: NodeId) -> BoxFuture<'_, Result<(), ConsensusStopped>>;

    /// A number that changes with everything that happens in the group on this node, except heartbeats.
    fn activity(&self) -> u64;

    /// Sends no heartbeats and starts no elections until something happens. Does nothing if something has happened since
    /// `activity`. Returns whether the member sleeps.
    fn sleep(&self, activity: u64) -> bool;

    /// Whether this member leads, but no majority has answered it lately. This is also so just after a sleep.
    fn has_lost_majority(&self) -> bool;

    /// Ends the sleep.
    fn wake(&self);

    /// Whether the member sleeps.
    fn is_asleep(&self) -> bool;

    /// Answers another node.
    fn append(&self, append: Append) -> BoxFuture<'_, Result<Answer, Refused>>;
    /// Answers another node.
    fn vote(&self, vote: Vote, is_pre_vote: bool) -> BoxFuture<'_, Result<Answer, Refused>>;
    /// Answers another node.
    fn take_leadership(&self, transfer: Transfer) -> BoxFuture<'_, Result<Answer, Refused>>;
    /// Answers another node.
    fn snapshot_begin(&self, begin: SnapshotBegin) -> BoxFuture<'_, Result<Answer, Refused>>;
    /// Answers another node.
    fn snapshot_chunks(&self, chunks: SnapshotChunks) -> BoxFuture<'_, Result<Answer, Refused>>;
    /// Answers another node.
    fn snapshot_end(&self, end: SnapshotEnd) -> BoxFuture<'_, Result<Answer, Refused>>;

    /// Stops consensus. Waits until no task of the library runs, or until a write that cannot be made has taken too
    /// long.
    fn stop(&self) -> BoxFuture<'_, ()>;
}
