//! Lets idle groups sleep, and watches their leaders meanwhile. So many groups with little to do cost hardly more than
//! one.
//!
//! ```text
//!  leader                                        each other member
//!  nothing happened for some seconds ── Sleep ──► sleeps, if it has the same log
//!  all of them sleep: sleeps, too ◄──────────────┘
//!                          ◄── StillLeads ─────── asks twice a second, once for all groups of the same leader
//!                          ── no, or no answer ─► wakes, and elects another leader unless it hears from this one
//! ```
//! Every command and every change of members wakes the group: see [`crate::raft`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;

use super::Inner;
use crate::cluster::Role;
use crate::group::Group;
use crate::group::leader::Leader;
use crate::net::transport::Lane;
use crate::net::wire::{Answer, Call, LedGroup};
use crate::{GroupId, NodeId};

/// How often leaders are watched and idle groups are looked for, in ms.
pub(super) const WATCH_MS: u64 = 500;
/// A group sleeps after this time without work, in ms. To wake and fall asleep again costs a few messages.
const IDLE_MS: u64 = 3_000;
/// How long another node may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(WATCH_MS);

/// Since when the groups that this node leads have been idle.
#[derive(Debug, Default)]
pub(super) struct IdleGroups(Mutex<BTreeMap<GroupId, IdleSince>>);

#[derive(Clone, Copy, Debug)]
struct IdleSince {
    /// See [`crate::raft::Consensus::activity`].
    activity: u64,
    at_ms: u64,
}

impl IdleGroups {
    /// Returns the activity of the group if it has been idle long enough.
    fn check(&self, group: &Group) -> Option<u64> {
        let now = IdleSince { activity: group.consensus.activity(), at_ms: group.clock.monotonic_ms() };
        let mut idle = self.0.lock();
        let since = idle.entry(group.id).or_insert(now);
        if since.activity != now.activity {
            *since = now;
        }
        (now.at_ms.saturating_sub(since.at_ms) >= IDLE_MS).then_some(since.activity)
    }
}

impl Inner {
    /// Wakes the groups whose leaders do not answer, and lets idle ones sleep.
    pub(super) async fn watch_sleeping_groups(&self) {
        let (asleep, awake): (Vec<_>, Vec<_>) =
            self.listed.all().into_iter().partition(|group| group.consensus.is_asleep());
        self.watch_leaders(asleep).await;
        self.let_sleep(awake.into_iter().filter(|group| group.leader.is_this_node()).collect()).await;
    }

    async fn watch_leaders(&self, asleep: Vec<Arc<Group>>) {
        let mut by_leader: BTreeMap<NodeId, Vec<Arc<Group>>> = BTreeMap::new();
        for group in asleep {
            match group.leader.get() {
                Leader::ThisNode => {}
                Leader::OtherNode(leader) => by_leader.entry(leader).or_default().push(group),
                Leader::Unknown => group.consensus.wake(),
            }
        }
        let watching = by_leader.into_iter().map(|(leader, groups)| async move {
            let led = groups.iter().map(|group| led_group(group)).collect();
            let confirmed = self.ask_about_groups(leader, Call::StillLeads(led)).await;
            for group in groups {
                if confirmed.contains(&group.id.0) {
                    group.note_leader_contact();
                } else {
                    group.consensus.wake();
                }
            }
        });
        join_all(watching).await;
    }

    /// Lets the groups sleep that are idle. This node leads all of `groups`.
    async fn let_sleep(&self, groups: Vec<Arc<Group>>) {
        let mut idle = Vec::new();
        let mut by_member: BTreeMap<NodeId, Vec<LedGroup>> = BTreeMap::new();
        for group in groups {
            let Some(activity) = self.idle.check(&group) else { continue };
            let (members, led) = (group.consensus.membership(), led_group(&group));
            let others: Vec<NodeId> =
                members.voters.union(&members.learners).copied().filter(|node| *node != self.id).collect();
            // A member that lacks something must go on to get entries.
            let has_all = |node: &NodeId| group.consensus.matched_index(*node) == Some(led.last_index);
            if !members.is_joint && others.iter().all(has_all) {
                others.iter().for_each(|node| by_member.entry(*node).or_default().push(led));
                idle.push((group, activity, others));
            }
        }
        let asking = by_member
            .into_iter()
            .map(|(node, led)| async move { (node, self.ask_about_groups(node, Call::Sleep(led)).await) });
        let asleep: BTreeMap<NodeId, Vec<u32>> = join_all(asking).await.into_iter().collect();
        for (group, activity, others) in idle {
            let sleeps = |node: &NodeId| asleep.get(node).is_some_and(|groups| groups.contains(&group.id.0));
            if others.iter().all(sleeps) {
                group.consensus.sleep(activity);
            }
        }
    }

    /// Returns the groups for which the other node says yes.
    async fn ask_about_groups(&self, node: NodeId, call: Call) -> Vec<u32> {
        match self.peers.call_within(ANSWER_TIMEOUT, node, GroupId::CATALOGUE, Lane::Urgent, call).await {
            Ok(Answer::Groups(groups)) => groups,
            _ => Vec::new(),
        }
    }

    /// Answers [`Call::StillLeads`].
    pub(super) fn still_leads(&self, groups: &[LedGroup]) -> Vec<u32> {
        let leads = |led: &&LedGroup| {
            let group = self.listed.get(GroupId(led.group));
            group.is_some_and(|group| group.leader.is_this_node() && led_group(&group).term == led.term)
        };
        groups.iter().filter(leads).map(|led| led.group).collect()
    }

    /// Answers [`Call::Sleep`] of node `leader`.
    pub(super) fn sleep(&self, leader: u64, groups: &[LedGroup]) -> Vec<u32> {
        let sleeps = |led: &&LedGroup| {
            let Some(group) = self.listed.get(GroupId(led.group)) else { return false };
            let activity = group.consensus.activity();
            let progress = group.consensus.progress();
            let follows =
                progress.leadership.role != Role::Leader && progress.leadership.leader == Some(NodeId(leader));
            let is_same = led_group(&group) == **led && progress.committed_index == led.last_index;
            follows && is_same && (group.consensus.is_asleep() || group.consensus.sleep(activity))
        };
        groups.iter().filter(sleeps).map(|led| led.group).collect()
    }
}

/// The group as this node knows it.
fn led_group(group: &Group) -> LedGroup {
    let progress = group.consensus.progress();
    LedGroup { group: group.id.0, term: progress.leadership.term, last_index: progress.last_index }
}
