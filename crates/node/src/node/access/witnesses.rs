//! Finds out from the other nodes whether this one has missed a change of identities, while the leader of the catalogue cannot tell it.
//!
//! A change returns only when a majority of the catalogue's voters has it. So if a majority has no more changes than this node, this node
//! has all that were acknowledged before it asked. That holds during an election, and if only the link to the leader is down.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use willow_core::Feature;
use willow_core::catalogue::GroupState;
use willow_model::bugs::{self, Bug};

use super::{CATCH_UP_MS, PAUSE_MS};
use crate::group::{Group, leader::Leader};
use crate::net::links::{KnownAccess, Pong};
use crate::net::peers::CallError;
use crate::net::transport::Lane;
use crate::net::wire::{Answer, Call, Refused};
use crate::node::Inner;
use crate::runtime::tasks::timeout;
use crate::{GroupId, NodeId, ReadError};

/// The pause before the other nodes are asked again, in ms.
const ASK_AGAIN_MS: u64 = 50;
/// How long a node without any majority keeps its waits, in ms. Their callers must reach another node before they lose their positions.
const KEEP_WAITS_MS: u64 = 4_000;
/// How often a change looks whether another node has it, in ms.
const POLL_MS: u64 = 5;

/// What the other nodes say about the directory of this one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Verdict {
    /// A majority of the catalogue has no further change.
    Current,
    /// A node has a further change.
    Outdated,
    /// A majority of the catalogue has answered, but cannot tell what it has: nodes have restarted, or an upgrade is not complete.
    Pending,
    /// A majority of another group has answered, and knows of no further change. That group can serve requests without the catalogue.
    Uncontested,
    /// Too few nodes have answered to serve anything but a stale read.
    #[default]
    Unknown,
}

/// When the leader or the other nodes have confirmed the directory. Requests that come during one round of questions share the next one.
#[derive(Debug, Default)]
pub(in crate::node) struct Confirmations {
    /// The last [contact](Group::contacts) with the catalogue in which it was confirmed. 0 if it is still the stored one.
    pub(super) contact: AtomicU64,
    /// When it was last confirmed, by the monotonic clock.
    pub(super) last_ms: AtomicU64,
    /// The same without confirmations by the majority of another group than the catalogue.
    pub(super) by_catalogue_ms: AtomicU64,
    /// The most changes that another node has reported since the leader last confirmed it. That node may be out of reach by now.
    pub(super) heard: AtomicU64,
    /// Until when its links may still be those from before a pause, by the monotonic clock.
    pub(super) reconnects_until_ms: AtomicU64,
    rounds_begun: AtomicU64,
    /// The number and the result of the last complete round. Locked during a round.
    last_round: tokio::sync::Mutex<(u64, Verdict)>,
}

impl Inner {
    /// What this node tells the others. `None` if the log does not count changes yet.
    pub(in crate::node) fn known_access(&self) -> Option<KnownAccess> {
        self.catalogue.has_version(Feature::AddedGrants.since()).then(|| KnownAccess {
            changes: self.directory.read().changes,
            is_witness: self.has_caught_up_once() && self.peers.outage.get().is_none(),
            has_contact: self.catalogue.has_contact(),
        })
    }

    /// Notes the answer to a regular ping. Heartbeats alone prove nothing if their leader has lost its majority.
    pub(in crate::node) fn note_known_access(&self, node: NodeId, pong: &Pong) {
        let is_deposed =
            |known: KnownAccess| !known.has_contact && self.catalogue.leader.get() == Leader::OtherNode(node);
        let Some(known) = pong.access else { return };
        self.confirmations.heard.fetch_max(known.changes, Ordering::SeqCst);
        if self.has_heard_of_change() || is_deposed(known) {
            self.catalogue.begin_contact();
        }
        self.abort_waits_if_needed();
    }

    pub(super) fn abort_waits_if_needed(&self) {
        if self.must_abort_waits() {
            self.directory_changed.notify_waiters();
        }
    }

    /// See [`crate::Node::must_abort_waits`].
    pub(super) fn must_abort_waits(&self) -> bool {
        let unconfirmed_ms =
            || self.catalogue.clock.monotonic_ms().saturating_sub(self.confirmations.last_ms.load(Ordering::SeqCst));
        let has_no_majority = || {
            // A single ping also fails if this node was paused.
            let answers = |node: &NodeId| self.peers.links.silent_ms(*node).is_none_or(|ms| ms == 0);
            let nodes = self.other_nodes().filter(answers).chain([self.id]).collect();
            !is_majority(&nodes, self.catalogue.consensus.membership().voters) && !self.has_other_majority(&nodes)
        };
        !self.catalogue.has_contact()
            && (self.has_heard_of_change()
                || unconfirmed_ms() > KEEP_WAITS_MS && has_no_majority() && !bugs::is_on(Bug::CutOffNodeKeepsWaits))
    }

    /// Whether another node leads the group, and lacks a change that this one has.
    pub(super) fn has_uninformed_leader(&self, group: &Group) -> bool {
        let known =
            group.leader.get().other_node().and_then(|leader| self.peers.links.pongs().remove(&leader)??.access);
        known.is_some_and(|known| known.changes < self.directory.read().changes) && !bugs::is_on(Bug::OnlyLeaderFences)
    }

    /// Whether another node has reported a change that this one lacks.
    pub(super) fn has_heard_of_change(&self) -> bool {
        self.confirmations.heard.load(Ordering::SeqCst) > self.directory.read().changes
    }

    /// See [`crate::Node::is_directory_outdated`].
    pub(in crate::node) fn is_directory_outdated(&self) -> bool {
        !self.catalogue.has_contact() && self.has_heard_of_change()
    }

    /// Waits until each other node has the changes of this one, is down, or has been behind for so long that it does not trust its directory.
    pub(super) async fn spread_changes(&self) {
        let changes = self.directory.read().changes;
        let is_behind = |known: KnownAccess| known.changes < changes;
        let wait_for = async |node| {
            while self.ask_access(node).await.flatten().is_some_and(is_behind) {
                self.catalogue.clock.sleep(POLL_MS).await;
            }
        };
        timeout(self.tasks.as_ref(), Duration::from_millis(PAUSE_MS), join_all(self.other_nodes().map(wait_for))).await;
    }

    /// Asks the other nodes until their answers allow a request.
    ///
    /// # Errors
    /// If this node has missed a change, and no leader can send it.
    pub(super) async fn confirm_by_witnesses(&self, is_stale_read: bool) -> Result<(), ReadError> {
        let (clock, contact) = (&self.catalogue.clock, self.catalogue.contacts());
        let late_ms = clock.monotonic_ms().saturating_add(CATCH_UP_MS);
        loop {
            let was_reconnecting = self.is_reconnecting();
            let verdict = self.shared_round().await;
            let (is_late, is_alone) = (clock.monotonic_ms() >= late_ms, !self.catalogue.has_contact());
            // The leader gets its chance first, above all if a majority is there to elect one.
            let goes_on = if verdict == Verdict::Pending { is_alone && is_late } else { is_alone || is_late };
            let goes_on = goes_on && !was_reconnecting && !self.is_reconnecting();
            let trusts_anyway = bugs::is_on(Bug::StoredRightsAfterTimeout) || bugs::is_on(Bug::CutOffNodeTrustsRights);
            match verdict {
                _ if is_late && trusts_anyway => return Ok(()),
                Verdict::Current => {
                    self.confirmations.contact.fetch_max(contact, Ordering::SeqCst);
                    break;
                }
                Verdict::Outdated if is_late && is_alone => return Err(ReadError::NoLeader),
                Verdict::Uncontested
                    if goes_on && self.has_caught_up_once() && !bugs::is_on(Bug::AnyMajorityConfirmsRights) =>
                {
                    self.confirmations.last_ms.store(clock.monotonic_ms(), Ordering::SeqCst);
                    return Ok(());
                }
                Verdict::Pending | Verdict::Uncontested if goes_on && self.has_caught_up_once() => break,
                Verdict::Outdated => {}
                _ if goes_on && is_stale_read && !self.lacks_directory() => return Ok(()),
                _ => {}
            }
            clock.sleep(ASK_AGAIN_MS).await;
        }
        self.note_confirmation();
        Ok(())
    }

    /// After a pause, a connection may have broken unnoticed. So a node that does not answer is not yet unreachable.
    fn is_reconnecting(&self) -> bool {
        let until_ms = self.confirmations.reconnects_until_ms.load(Ordering::SeqCst);
        (self.was_paused() || self.catalogue.clock.monotonic_ms() < until_ms)
            && !bugs::is_on(Bug::WokenNodeGivesUpAtOnce)
    }

    /// The result of a round that has begun after this call.
    async fn shared_round(&self) -> Verdict {
        let before = self.confirmations.rounds_begun.load(Ordering::SeqCst);
        let mut last = self.confirmations.last_round.lock().await;
        if last.0 <= before {
            let number = self.confirmations.rounds_begun.fetch_add(1, Ordering::SeqCst) + 1;
            *last = (number, self.round().await);
        }
        last.1
    }

    async fn round(&self) -> Verdict {
        self.update_directory();
        let own = self.known_access().filter(|_| !self.lacks_directory());
        let voters = self.catalogue.consensus.membership().voters;
        let mut witnesses: BTreeSet<NodeId> = own.filter(|it| it.is_witness).map(|_| self.id).into_iter().collect();
        let (mut answered, mut asked) = (BTreeSet::from([self.id]), self.other_nodes().collect::<BTreeSet<_>>());
        let ask = async |node| (node, self.ask_access(node).await);
        let mut answers: FuturesUnordered<_> = asked.iter().copied().map(ask).collect();
        loop {
            if self.has_heard_of_change() {
                return Verdict::Outdated;
            }
            if own.is_some() && is_majority(&witnesses, voters.iter().copied()) {
                return Verdict::Current;
            }
            let so_far = match is_majority(&answered, voters.iter().copied()) {
                true => Verdict::Pending,
                false if self.has_other_majority(&answered) => Verdict::Uncontested,
                false => Verdict::Unknown,
            };
            // A node that has been silent is worth the wait only if it may be the one that sends data again.
            let are_silent = asked.iter().all(|node| self.peers.links.silent_ms(*node).is_some());
            if are_silent && !self.is_reconnecting() && (so_far != Verdict::Unknown || !self.data.has_contact()) {
                return so_far;
            }
            let Some((node, answer)) = answers.next().await else { return so_far };
            asked.remove(&node);
            let Some(known) = answer else { continue };
            self.confirmations.heard.fetch_max(known.map_or(0, |known| known.changes), Ordering::SeqCst);
            answered.insert(node);
            witnesses.extend(known.filter(|it| it.is_witness).map(|_| node));
        }
    }

    /// `None` if the node does not answer, and `Some(None)` if it cannot tell.
    async fn ask_access(&self, node: NodeId) -> Option<Option<KnownAccess>> {
        let limit = Duration::from_millis(PAUSE_MS);
        match self.peers.call_within(limit, node, GroupId::CATALOGUE, Lane::Urgent, Call::Ping).await {
            Ok(Answer::Pong(pong)) => Some(pong.access),
            // An older version does not know this call.
            Err(CallError::Refused(Refused::Malformed(_))) => Some(None),
            _ => None,
        }
    }

    fn has_other_majority(&self, nodes: &BTreeSet<NodeId>) -> bool {
        is_majority(nodes, self.data.consensus.membership().voters)
            || self.catalogue.replica.blocking_read(|state| {
                let mut groups = state.machine.catalogue().groups().filter(|group| group.state != GroupState::Removed);
                groups.any(|group| {
                    [&group.members.nodes, &group.nodes]
                        .iter()
                        .any(|it| is_majority(nodes, it.iter().copied().map(NodeId)))
                })
            })
    }
}

fn is_majority(nodes: &BTreeSet<NodeId>, of: impl IntoIterator<Item = NodeId>) -> bool {
    let (inside, outside): (Vec<_>, Vec<_>) = of.into_iter().partition(|node| nodes.contains(node));
    inside.len() > outside.len()
}
