//! The cluster as a node sees it: its members and their state.

pub(crate) mod availability;
mod restart_error;

use serde::{Deserialize, Serialize};
use willow_core::catalogue::NodeState;
use willow_core::space_list::{DEFAULT_NAME, SpaceRecord, SpaceState};
use willow_core::{Machine, SpaceNumber};
use willow_model::Revision;
pub use willow_model::words::Role;

pub use self::availability::{Availability, GroupHealth};
pub use self::restart_error::RestartError;
use crate::{GroupId, Health, NodeId, ProposeError};

/// The cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterStatus {
    /// Its random id.
    pub cluster: u128,
    /// The node that has answered.
    pub answered_by: NodeId,
    /// Its nodes, by id.
    pub nodes: Vec<NodeStatus>,
    /// Its groups, by id.
    pub groups: Vec<GroupHealth>,
    /// Problems that only a person can solve, each with its cause and what to do.
    pub problems: Vec<String>,
    /// Risks that stop nothing yet, such as a zone whose loss would, each with its cause and what to do.
    pub warnings: Vec<String>,
}

/// The nodes and groups of the cluster, as one node sees them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survey {
    /// The nodes, by id.
    pub nodes: Vec<NodeStatus>,
    /// The groups, by id.
    pub groups: Vec<GroupHealth>,
}

impl Survey {
    /// One group. `None` if it was removed, or is newer than the survey.
    #[must_use]
    pub fn group(&self, id: GroupId) -> Option<&GroupHealth> {
        self.groups.get(self.groups.binary_search_by_key(&id, |group| group.group).ok()?)
    }

    /// The groups of a space: its own, and those of its partitions. A space that moves counts in the group that it leaves.
    pub fn groups_of<'a>(&'a self, space: &'a SpaceRecord) -> impl Iterator<Item = &'a GroupHealth> {
        let is_partition =
            |group: &&GroupHealth| group.space.as_ref().is_some_and(|own| own.partition_of() == Some(space.space));
        let candidates = if space.role.is_some() { &self.groups[..] } else { &[] };
        self.group(GroupId(space.group)).into_iter().chain(candidates.iter().filter(is_partition))
    }
}

/// One node: its entry in the catalogue, and its own report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// Its id.
    pub id: NodeId,
    /// Where other nodes reach it.
    pub peer_addr: String,
    /// The URL at which clients reach it.
    pub client_url: String,
    /// Whether it is active, leaving or removed.
    pub state: NodeState,
    /// Its failure domain, if it has one.
    pub zone: Option<String>,
    /// The round-trip time from the node that has answered, in ms. `None` for that node, and for those that it does not reach.
    pub round_trip_ms: Option<u64>,
    /// Its report, or why there is none.
    pub report: Result<NodeReport, String>,
}

/// The report of a node about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// The version of its software.
    pub version: String,
    /// What it can do.
    pub health: Health,
    /// The size of its log on disk.
    pub log_bytes: u64,
    /// The size of its newest snapshot of the data.
    pub snapshot_bytes: u64,
    /// The free bytes on its disk, if known.
    pub free_bytes: Option<u64>,
    /// Its state in each group.
    pub groups: Vec<GroupReport>,
    /// The size of its payload store.
    #[serde(rename = "+13 payload_bytes")]
    pub payload_bytes: u64,
}

/// The state of a node in a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupReport {
    /// The group.
    pub group: GroupId,
    /// Its role in the group.
    pub role: Role,
    /// The term that it knows.
    pub term: u64,
    /// The leader that it knows.
    pub leader: Option<NodeId>,
    /// The last entry in its log.
    pub last_index: u64,
    /// The last entry that it knows to be committed. The difference to `applied_index` is its lag.
    pub committed_index: u64,
    /// The last entry that it has applied.
    pub applied_index: u64,
    /// The last entry in its newest snapshot.
    pub snapshot_index: u64,
    /// The last entry that was removed from its log.
    pub purged_index: u64,
    /// The voters that it knows. While members change, these are only the nodes that vote before and after the change. If
    /// another one fails meanwhile, there may be no majority.
    pub voters: Vec<NodeId>,
    /// The other members that it knows.
    pub learners: Vec<NodeId>,
    /// Commands that this node has applied since it has the group.
    pub commands: u64,
    /// Whether it may have lost data of the group, and has not recovered it yet.
    #[serde(rename = "+18 is_in_repair")]
    pub is_in_repair: bool,
    /// Whether its log refuses new data, because the disk is full or broken.
    #[serde(rename = "+18 cannot_write")]
    pub cannot_write: bool,
    /// Whether it leads, and has been unable to commit for some seconds.
    #[serde(rename = "+18 is_stalled")]
    pub is_stalled: bool,
    /// If it leads: the voters that have acknowledged nothing for some seconds, although they should have.
    #[serde(rename = "+18 stuck_members")]
    pub stuck_members: Vec<NodeId>,
}

/// Why the cluster was not changed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum ClusterError {
    /// There is no such node.
    #[error("the cluster has no node {0}; `willow cluster status` lists them")]
    NoSuchNode(NodeId),
    /// The node cannot lead, because it does not vote in the group, is leaving, or has a full, broken or slow disk.
    #[error("node {0} cannot lead: it is not a voter, is leaving, or cannot write well; see `willow cluster status`")]
    CannotLead(NodeId),
    /// The node does not answer.
    #[error("node {0} does not answer: {1}")]
    NoAnswer(NodeId, String),
    /// The last node cannot be removed.
    #[error("node {0} is the last one; a cluster needs at least one node")]
    LastNode(NodeId),
    /// The catalogue did not accept the change.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// The change was requested, but has not happened in time. It may still happen.
    #[error("not done within {0} ms; check the status of the cluster")]
    Slow(u64),
}

/// A problem that only an operator can solve, with its cause and its cure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Problem {
    /// This is the same on all nodes that see the same problem.
    pub(crate) about: String,
    pub(crate) text: String,
}

/// All spaces by name. `default` is one of them, although it is not in the list of the catalogue.
pub(crate) fn all_spaces(catalogue: &Machine) -> Vec<SpaceRecord> {
    let listed = catalogue.space_list().iter().filter(|record| !record.is_being_restored());
    let mut spaces: Vec<SpaceRecord> = listed.cloned().collect();
    spaces.push(SpaceRecord {
        name: DEFAULT_NAME.into(),
        space: SpaceNumber::DEFAULT,
        group: GroupId::DATA.0,
        moving_to: None,
        state: SpaceState::Active,
        after: Revision(0),
        made_for: None,
        role: None,
        planned: None,
    });
    spaces.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    spaces
}
