//! Hands over the groups for which this node is not a suitable leader: see [`crate::membership::leader_choice`].

use std::collections::BTreeMap;

use futures_util::future::join_all;
use parking_lot::Mutex;
use willow_core::catalogue::NodeState;

use super::Inner;
use crate::group::Group;
use crate::membership::leader_choice::LeaderChoice;
use crate::{GroupId, NodeId};

/// How often a node checks the groups that it leads, in ms.
pub(super) const LEADERS_MS: u64 = 1_000;
/// A leader hands over when others have been more suitable for this many checks in a row. So a node that has just started, or a
/// link that was slow for a moment, moves nothing.
const CHECKS: u32 = 5;

/// For how many checks each group has had a more suitable leader than this node.
#[derive(Debug, Default)]
pub(super) struct MisplacedLeaders(Mutex<BTreeMap<GroupId, u32>>);

impl Inner {
    /// See the module.
    pub(super) async fn move_misplaced_leaders(&self) {
        let (choice, before) = (self.leader_choice(), std::mem::take(&mut *self.misplaced_leaders.0.lock()));
        // A node with a bad disk hands over by other rules.
        if choice.is_indifferent() || !choice.candidates.contains_key(&self.id) {
            return;
        }
        let led = self.groups().into_iter().filter(|group| group.leader.is_this_node());
        let moves = led.filter_map(|group| {
            let members = group.consensus.membership();
            let suitable = choice.suitable(&members.voters.into_iter().collect::<Vec<_>>());
            if members.is_joint || suitable.is_empty() || suitable.contains(&self.id) {
                return None;
            }
            let checks = before.get(&group.id).map_or(1, |checks| checks + 1);
            let to = (checks >= CHECKS).then(|| self.successor(&group, &suitable)).flatten();
            if to.is_none() {
                self.misplaced_leaders.0.lock().insert(group.id, checks);
            }
            Some((to?, group))
        });
        let handovers = moves.map(|(to, group)| async move {
            tracing::info!(group = %group.id, %to, "handing over the leadership to a nearer node, or to the preferred zone");
            let _stopped = group.consensus.transfer(to).await;
        });
        join_all(handovers).await;
    }

    /// One of the suitable voters that has caught up. Groups choose different ones.
    fn successor(&self, group: &Group, suitable: &[NodeId]) -> Option<NodeId> {
        let placed_on = self.group_record(group.id).map(|record| record.nodes);
        let stays = |node: &&NodeId| placed_on.as_ref().is_none_or(|nodes| nodes.contains(&node.0));
        let ready: Vec<_> = suitable.iter().filter(stays).filter(|node| group.has_caught_up(**node)).collect();
        ready.get((group.id.0 as usize).checked_rem(ready.len())?).map(|node| **node)
    }

    /// What this node knows of all that could lead.
    pub(super) fn leader_choice(&self) -> LeaderChoice {
        let (mut pongs, mut choice) = (self.peers.links.pongs(), LeaderChoice::default());
        pongs.insert(self.id, Some(self.pong()));
        for record in self.records().into_iter().filter(|record| record.state == NodeState::Active) {
            let node = NodeId(record.node);
            if let Some(pong) = pongs.remove(&node).filter(|pong| pong.as_ref().is_none_or(|pong| pong.may_lead)) {
                choice.candidates.insert(node, pong.map(|pong| pong.distances));
                choice.preferred.extend(record.is_preferred_leader().then_some(node));
            }
        }
        choice
    }
}
