//! The catalogue: the nodes of the cluster, and its Raft groups. It is stored in the machine of group 0, and is empty in
//! all other groups.
//!
//! ```text
//!  add ──► Active ──remove──► Leaving ──forget──► Removed      a node id is never given out twice, so a
//!             ▲ announce (addresses, version)                  removed node stays as its tombstone
//! ```
//! The catalogue contains the wanted state. The leader of each group changes the group's members accordingly. A leaving
//! node is marked as removed only when no group has it any more.

mod groups;
pub mod zones;

use serde::{Deserialize, Serialize};
pub use willow_model::words::NodeState;

use crate::{
    LogVersion,
    table::{Row, Table},
};

pub use groups::{
    CreateGroup, FIRST_GROUP, GROUP_NODES, GROUPS, GroupCommand, GroupError, GroupMembers, GroupOrigin, GroupRecord,
    GroupState,
};

/// Most nodes in a catalogue, including removed ones. Far more than a cluster ever needs.
pub const NODES: usize = 10_000;
/// Most bytes in an address, a URL, a version or a zone.
pub const TEXT_BYTES: usize = 512;

/// A change of the catalogue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Adds a node. If the identity is known already, it is the same node, whose first answer was lost.
    Add(AddNode),
    /// A member reports its addresses and its version.
    Announce {
        /// The id of the node.
        node: u64,
        /// The current values.
        facts: NodeFacts,
    },
    /// Marks a node as leaving. Every group then removes it.
    Remove {
        /// The id of the node.
        node: u64,
    },
    /// Marks a leaving node as removed, after all groups have removed it.
    Forget {
        /// The id of the node.
        node: u64,
    },
    /// Sets [`NodeRecord::is_away`].
    SetAway {
        /// The id of the node.
        node: u64,
        /// The new value.
        is_away: bool,
    },
}

declare! {
    Command as it;
    since: match it {
        Self::Add(_) | Self::Announce { .. } | Self::Remove { .. } | Self::Forget { .. } => LogVersion::FIRST,
        Self::SetAway { .. } => Feature::Zones.since(),
    },
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Nothing,
    if_match: None,
    journal: None,
}

/// Adds a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddNode {
    /// A random number that the node chose before its first request. It identifies the node until it has an id.
    pub identity: u128,
    /// What the node reports about itself.
    pub facts: NodeFacts,
    /// Whether this node created the cluster. It must be added first, because the first id belongs to it.
    pub is_founder: bool,
}

/// What a node reports about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeFacts {
    /// The address for other nodes: `host:port`.
    pub peer_addr: Box<str>,
    /// The URL for clients.
    pub client_url: Box<str>,
    /// Version of its software.
    pub version: Box<str>,
    /// The newest version of the log that it can follow.
    pub log_version: LogVersion,
    /// Its failure domain: see [`zones`]. Empty if it has none.
    #[serde(rename = "+18 zone")]
    pub zone: Box<str>,
    /// The zone in which it wants leaders to be. Empty for any.
    #[serde(rename = "+18 leader_zone")]
    pub leader_zone: Box<str>,
}

/// A node in the catalogue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    /// The node's id. Ids start at 1 and are never reused.
    pub node: u64,
    /// See [`AddNode::identity`].
    pub identity: u128,
    /// The last values that the node reported.
    pub facts: NodeFacts,
    /// Whether the node should stay.
    pub state: NodeState,
    /// It has not answered for so long that its replicas are rebuilt on other nodes.
    #[serde(rename = "+18 is_away")]
    pub is_away: bool,
}

impl Row for NodeRecord {
    type Key = u64;
    fn key(&self) -> u64 {
        self.node
    }
}

impl NodeRecord {
    /// Whether the node can follow this version of the log. Removed nodes do not count.
    #[must_use]
    pub fn can_follow(&self, version: LogVersion) -> bool {
        self.state == NodeState::Removed || self.facts.log_version >= version
    }
}

/// The result of a change: the node's new record.
pub type Outcome = NodeRecord;

/// Why the catalogue was not changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Error {
    /// No node has this id.
    #[error("there is no node {node}")]
    NoSuchNode {
        /// The id.
        node: u64,
    },
    /// A removed node cannot come back. Its machine can join as a new node.
    #[error("node {node} was removed; empty its data directory and start it again to join as a new node")]
    Removed {
        /// The id.
        node: u64,
    },
    /// A cluster needs at least one node.
    #[error("node {node} is the last node of the cluster; let another one join first")]
    LastNode {
        /// The id.
        node: u64,
    },
    /// Only a leaving node can be forgotten.
    #[error("node {node} is not leaving; remove it first")]
    NotLeaving {
        /// The id.
        node: u64,
    },
    /// The node that created the cluster is not in the catalogue yet.
    #[error("the cluster has just been created; try again")]
    NoFounder,
    /// The log has a newer version than this node can follow.
    #[error("the cluster uses version {version} of the log; start a newer version of willow on this node")]
    TooOld {
        /// The version of the log.
        version: LogVersion,
    },
    /// An address, URL or version is too long.
    #[error("an address, URL or version is too long; use at most {TEXT_BYTES} bytes")]
    TooLong,
    /// The limit is [`NODES`].
    #[error("the cluster has had {NODES} nodes and accepts no more; restore a backup into a new cluster")]
    TooMany,
}

/// All current and former nodes and groups.
#[derive(Debug, Default)]
pub struct Catalogue {
    pub(crate) nodes: Table<NodeRecord>,
    pub(crate) groups: Table<GroupRecord>,
}

impl Catalogue {
    /// All nodes by id, including removed ones.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeRecord> {
        // Rows are never removed, so slots are in the order of ids.
        self.nodes.iter().map(|(_, record)| record)
    }

    /// One node.
    #[must_use]
    pub fn node(&self, node: u64) -> Option<&NodeRecord> {
        self.nodes.by_key(&node)
    }

    pub(crate) fn apply(&mut self, command: Command) -> Result<Outcome, Error> {
        match command {
            Command::Add(add) => self.add(add),
            Command::Announce { node, facts } => {
                facts.check()?;
                self.change(node, |record| {
                    if record.state == NodeState::Removed {
                        return Err(Error::Removed { node });
                    }
                    record.facts = facts;
                    Ok(())
                })
            }
            Command::SetAway { node, is_away } => self.change(node, |record| {
                record.is_away = is_away;
                Ok(())
            }),
            Command::Remove { node } => self.remove(node),
            Command::Forget { node } => self.change(node, |record| match record.state {
                NodeState::Active => Err(Error::NotLeaving { node }),
                NodeState::Leaving | NodeState::Removed => {
                    record.state = NodeState::Removed;
                    Ok(())
                }
            }),
        }
    }

    fn add(&mut self, add: AddNode) -> Result<NodeRecord, Error> {
        let AddNode { identity, facts, is_founder } = add;
        facts.check()?;
        let known = self.nodes().find(|record| record.identity == identity).map(|record| record.node);
        if let Some(known) = known {
            return self.apply(Command::Announce { node: known, facts });
        }
        if self.nodes.is_empty() && !is_founder {
            return Err(Error::NoFounder);
        }
        if self.nodes.len() >= NODES {
            return Err(Error::TooMany);
        }
        // Rows are never removed, so the next slot is the number of nodes so far.
        let node = u64::from(self.nodes.vacant().doc()) + 1;
        let record = NodeRecord { node, identity, facts, state: NodeState::Active, is_away: false };
        self.nodes.insert(record.clone());
        Ok(record)
    }

    fn remove(&mut self, node: u64) -> Result<NodeRecord, Error> {
        let stay = self.nodes().filter(|record| record.state == NodeState::Active && record.node != node).count();
        let record = self.change(node, |record| match record.state {
            NodeState::Active if stay == 0 => Err(Error::LastNode { node }),
            NodeState::Active => {
                record.state = NodeState::Leaving;
                Ok(())
            }
            // The request was retried.
            NodeState::Leaving | NodeState::Removed => Ok(()),
        })?;
        self.replace_in_groups(node);
        Ok(record)
    }

    fn change(
        &mut self,
        node: u64,
        change: impl FnOnce(&mut NodeRecord) -> Result<(), Error>,
    ) -> Result<NodeRecord, Error> {
        let slot = self.nodes.slot(&node).ok_or(Error::NoSuchNode { node })?;
        let record = self.nodes.get_mut(slot).ok_or(Error::NoSuchNode { node })?;
        change(record)?;
        Ok(record.clone())
    }
}

impl NodeFacts {
    fn check(&self) -> Result<(), Error> {
        let texts = [&self.peer_addr, &self.client_url, &self.version, &self.zone, &self.leader_zone];
        let fits = texts.into_iter().all(|text| text.len() <= TEXT_BYTES);
        if fits { Ok(()) } else { Err(Error::TooLong) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts(addr: &str) -> NodeFacts {
        NodeFacts { peer_addr: addr.into(), client_url: "".into(), version: "1".into(), ..NodeFacts::default() }
    }

    fn add(catalogue: &mut Catalogue, identity: u128) -> Result<NodeRecord, Error> {
        catalogue.apply(Command::Add(AddNode { identity, facts: facts("a:1"), is_founder: identity == 7 }))
    }

    #[test]
    fn an_id_is_given_once_and_a_repeated_join_gets_the_same() {
        let mut catalogue = Catalogue::default();
        assert_eq!(add(&mut catalogue, 8), Err(Error::NoFounder), "the first id is the founder's");
        assert_eq!(add(&mut catalogue, 7).unwrap().node, 1);
        assert_eq!(add(&mut catalogue, 8).unwrap().node, 2);
        assert_eq!(add(&mut catalogue, 7).unwrap().node, 1);
        catalogue.apply(Command::Remove { node: 2 }).unwrap();
        catalogue.apply(Command::Forget { node: 2 }).unwrap();
        assert_eq!(add(&mut catalogue, 9).unwrap().node, 3, "a removed node's id is not free");
        assert_eq!(add(&mut catalogue, 8), Err(Error::Removed { node: 2 }));
        assert_eq!(catalogue.nodes().map(|record| record.node).collect::<Vec<_>>(), [1, 2, 3]);
    }

    #[test]
    fn the_last_node_stays_and_only_a_leaving_one_is_forgotten() {
        let mut catalogue = Catalogue::default();
        add(&mut catalogue, 7).unwrap();
        assert_eq!(catalogue.apply(Command::Remove { node: 1 }), Err(Error::LastNode { node: 1 }));
        add(&mut catalogue, 8).unwrap();
        assert_eq!(catalogue.apply(Command::Forget { node: 1 }), Err(Error::NotLeaving { node: 1 }));
        assert_eq!(catalogue.apply(Command::Remove { node: 1 }).unwrap().state, NodeState::Leaving);
        assert_eq!(catalogue.apply(Command::Remove { node: 1 }).unwrap().state, NodeState::Leaving);
        assert_eq!(catalogue.apply(Command::Remove { node: 2 }), Err(Error::LastNode { node: 2 }));
        assert_eq!(catalogue.apply(Command::Forget { node: 1 }).unwrap().state, NodeState::Removed);
        assert_eq!(catalogue.apply(Command::Remove { node: 5 }), Err(Error::NoSuchNode { node: 5 }));
    }

    #[test]
    fn a_member_moves_and_long_texts_are_refused() {
        let mut catalogue = Catalogue::default();
        add(&mut catalogue, 7).unwrap();
        let moved = catalogue.apply(Command::Announce { node: 1, facts: facts("b:2") }).unwrap();
        assert_eq!(&*moved.facts.peer_addr, "b:2");
        let long = facts(&"x".repeat(TEXT_BYTES + 1));
        assert_eq!(catalogue.apply(Command::Announce { node: 1, facts: long }), Err(Error::TooLong));
    }
}
