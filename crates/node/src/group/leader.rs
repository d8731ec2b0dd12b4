//! Knows which node leads a group.

use parking_lot::Mutex;
use tokio::sync::Notify;
use willow_model::bugs::{self, Bug};

use crate::NodeId;
use crate::cluster::Role;
use crate::raft::Leadership;
use crate::record::VoteRecord;

/// How long a call waits for a leader that can serve it, in ms. An election takes about a second.
pub(crate) const LEADER_TIMEOUT_MS: u64 = 8_000;

/// The node that takes commands and reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leader {
    ThisNode,
    OtherNode(NodeId),
    /// No leader is known, or this node was elected but cannot serve yet.
    Unknown,
}

impl Leader {
    /// The leader, if it is another node.
    pub(crate) fn other_node(self) -> Option<NodeId> {
        if let Self::OtherNode(node) = self { Some(node) } else { None }
    }
}

/// Hears when this node starts and stops to lead. No other task sees the change before these calls return.
pub(crate) trait LeaderEvents: Send + Sync {
    /// This node leads now, and has applied all earlier entries.
    fn started_leading(&self);
    /// This node does not lead any more.
    fn stopped_leading(&self);
}

#[derive(Debug)]
struct State {
    leadership: Leadership,
    /// The newest term that this node has started as leader and whose first entry it has applied. So it has applied all
    /// earlier entries, too.
    ready_term: u64,
    /// The newest leader whose message came. Consensus follows it only when the new term is on disk. This may take long, or
    /// be impossible.
    heard: Option<(u64, NodeId)>,
}

impl State {
    /// What is known of the leadership, if consensus knows `known`.
    fn newest(&self, known: Leadership) -> Leadership {
        match self.heard {
            Some((term, leader)) if (term, Some(leader)) > (known.term, known.leader) => {
                let role = if known.role == Role::Learner { Role::Learner } else { Role::Follower };
                Leadership { term, leader: Some(leader), role, is_only_voter: false }
            }
            _ => known,
        }
    }

    fn leader(&self) -> Leader {
        match self.newest(self.leadership) {
            Leadership { role: Role::Leader, term, .. } if term == self.ready_term => Leader::ThisNode,
            Leadership { role: Role::Leader, .. } => Leader::Unknown,
            Leadership { leader: Some(node), .. } => Leader::OtherNode(node),
            Leadership { leader: None, .. } => Leader::Unknown,
        }
    }
}

/// The current leader of a group.
pub(crate) struct LeaderCell {
    this_node: NodeId,
    state: Mutex<State>,
    events: Box<dyn LeaderEvents>,
    changed: Notify,
}

impl LeaderCell {
    pub(crate) fn new(this_node: NodeId, events: Box<dyn LeaderEvents>) -> Self {
        let leadership = Leadership { term: 0, leader: None, role: Role::Learner, is_only_voter: false };
        let state = Mutex::new(State { leadership, ready_term: 0, heard: None });
        Self { this_node, state, events, changed: Notify::new() }
    }

    pub(crate) fn get(&self) -> Leader {
        self.state.lock().leader()
    }

    pub(crate) fn is_this_node(&self) -> bool {
        self.get() == Leader::ThisNode
    }

    /// Whether this node leads, and no other node could.
    pub(crate) fn is_this_node_alone(&self) -> bool {
        let state = self.state.lock();
        state.leadership.is_only_voter && state.leader() == Leader::ThisNode
    }

    /// The leadership that consensus knows, unless this node has heard of a newer leader.
    pub(crate) fn newest(&self, known: Leadership) -> Leadership {
        self.state.lock().newest(known)
    }

    /// A message of a leader has come. Returns whether none has come from a newer one.
    pub(crate) fn heard_of(&self, by: VoteRecord) -> bool {
        let (heard, newest) = (Some((by.term, NodeId(by.node))), self.state.lock().heard);
        if by.committed && heard > newest && !bugs::is_on(Bug::OldLeaderGoesOn) {
            self.change(|state| state.heard = state.heard.max(heard));
        }
        heard >= newest
    }

    /// Consensus has reported a change.
    pub(crate) fn set_leadership(&self, leadership: Leadership) {
        self.change(|state| state.leadership = leadership);
    }

    /// This node has applied the first entry of `term`, which `leader` has written.
    pub(crate) fn term_started(&self, term: u64, leader: u64) {
        if leader == self.this_node.0 {
            self.change(|state| state.ready_term = term);
        }
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        {
            let mut state = self.state.lock();
            let was_this_node = state.leader() == Leader::ThisNode;
            change(&mut state);
            let is_this_node = state.leader() == Leader::ThisNode;
            // The state stays locked, so that no other task sees the change earlier.
            match (was_this_node, is_this_node) {
                (false, true) => self.events.started_leading(),
                (true, false) => self.events.stopped_leading(),
                _ => {}
            }
        }
        self.changed.notify_waiters();
    }

    /// Waits until the leader is not `last` any more, and returns the new one.
    pub(crate) async fn changed_from(&self, last: Leader) -> Leader {
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            // This comes before the look at the leader, so that no change is missed.
            changed.as_mut().enable();
            let leader = self.get();
            if leader != last {
                return leader;
            }
            changed.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[derive(Default)]
    struct Events(Arc<Mutex<Vec<&'static str>>>);

    impl LeaderEvents for Events {
        fn started_leading(&self) {
            self.0.lock().push("started");
        }

        fn stopped_leading(&self) {
            self.0.lock().push("stopped");
        }
    }

    fn leads(term: u64, node: u64) -> Leadership {
        let role = if node == 1 { Role::Leader } else { Role::Follower };
        Leadership { term, leader: Some(NodeId(node)), role, is_only_voter: false }
    }

    /// A node with a full disk cannot save the new term. So consensus never tells it that another node leads.
    #[test]
    fn a_leader_stops_when_it_hears_of_a_newer_one() {
        let events = Events::default();
        let seen = Arc::clone(&events.0);
        let cell = LeaderCell::new(NodeId(1), Box::new(events));
        cell.set_leadership(leads(4, 1));
        cell.term_started(4, 1);
        let vote = |term, node, committed| VoteRecord { term, node, committed };
        for old in [vote(3, 2, true), vote(4, 1, true), vote(5, 2, false)] {
            cell.heard_of(old);
            assert_eq!(cell.get(), Leader::ThisNode, "{old:?}");
        }
        assert!(cell.heard_of(vote(5, 2, true)) && !cell.heard_of(vote(4, 3, true)));
        assert_eq!((cell.get(), &**seen.lock()), (Leader::OtherNode(NodeId(2)), &["started", "stopped"][..]));
        assert_eq!((cell.newest(leads(4, 1)).role, cell.newest(leads(6, 3))), (Role::Follower, leads(6, 3)));
        // It has saved the term, and was elected again.
        cell.set_leadership(leads(6, 1));
        cell.term_started(6, 1);
        assert_eq!(cell.get(), Leader::ThisNode);
    }
}
