//! Tells the other nodes where this node is, and learns where they are: see [`crate::net::addresses`].
//!
//! A node asks all peers when it starts, and as long as it has no leader. Once it has one, it only goes on to tell those who
//! have not heard of its address yet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use willow_core::catalogue::NodeState;
use willow_model::bugs::{self, Bug};

use super::Inner;
use crate::group::Group;
use crate::group::leader::Leader;
use crate::net::addresses::{AddressClaim, OwnAddress};
use crate::net::peers::CallError;
use crate::net::wire::{Answer, Call, Refused};
use crate::runtime::tasks::blocking;
use crate::{Health, NodeId, Unavailable};

/// The pause between two rounds, in ms.
pub(super) const EXCHANGE_MS: u64 = 500;
/// With a leader, there is a round only after this many pauses, and only for those who have not heard of this node.
const ROUNDS_WITH_LEADER: u64 = 10;
/// Without a leader, the answers are logged once in this many rounds.
const ROUNDS_QUIET: u64 = 30;
/// How long another node may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// What this node says about its address, and who has heard it.
#[derive(Debug)]
pub(super) struct Announcement {
    own: OwnAddress,
    /// What is on disk.
    written: OwnAddress,
    heard_by: BTreeSet<NodeId>,
    round: u64,
}

impl Announcement {
    /// `last` is from the last start.
    pub(super) fn new(last: &OwnAddress, addr: &str) -> Self {
        Self { own: last.moved_to(addr), written: last.clone(), heard_by: BTreeSet::new(), round: 0 }
    }
}

impl Inner {
    /// Takes over the nodes and their addresses from the catalogue.
    pub(super) fn update_addresses(&self) {
        let mut members = Vec::new();
        for record in self.records() {
            self.peers.set_address(NodeId(record.node), &record.facts.peer_addr);
            if record.state == NodeState::Removed {
                self.peers.forget_address(NodeId(record.node));
            } else {
                members.push(NodeId(record.node));
            }
        }
        self.payloads.set_members(&members);
    }

    /// Takes what nodes have said about their addresses. This never changes who is a member.
    pub(super) fn learn_addresses(&self, claims: Vec<AddressClaim>) {
        let removed: BTreeSet<u64> = self.catalogue.replica.blocking_read(|state| {
            let nodes = state.machine.catalogue().nodes();
            nodes.filter(|record| record.state == NodeState::Removed).map(|record| record.node).collect()
        });
        for claim in claims {
            if claim.node == self.id.0 {
                let mut announcement = self.announcement.lock();
                if announcement.own.contradict(&claim) {
                    announcement.heard_by.clear();
                    tracing::warn!(
                        addr = claim.addr,
                        "others have heard that this node is at another address. If this message repeats, two nodes \
                         use copies of the same data directory"
                    );
                }
            } else if !removed.contains(&claim.node) {
                self.peers.learn_address(claim);
            }
        }
    }

    /// One round of telling and asking.
    pub(super) async fn exchange_addresses(&self) {
        if self.peers.is_single_node() {
            return;
        }
        self.write_own_address().await;
        let has_leader = [&self.catalogue, &self.data].into_iter().all(has_leader);
        let (claim, round) = {
            let mut announcement = self.announcement.lock();
            announcement.round += 1;
            let OwnAddress { number, addr } = announcement.own.clone();
            (AddressClaim { node: self.id.0, number, addr }, announcement.round - 1)
        };
        if (has_leader && !round.is_multiple_of(ROUNDS_WITH_LEADER))
            || (!has_leader && bugs::is_on(Bug::MovedNodeSilent))
        {
            return;
        }
        let number = claim.number;
        self.peers.learn_address(claim);
        let claims = self.peers.address_claims();
        let exchanges = self.places(has_leader).into_iter().map(|(addr, expected)| {
            let claims = claims.clone();
            async move {
                let why = self.exchange_with(&addr, expected, number, claims).await.err()?.to_string();
                Some(if why.contains(&addr) { why } else { format!("{addr}: {why}") })
            }
        });
        let problems: Vec<String> = join_all(exchanges).await.into_iter().flatten().collect();
        if !has_leader && round % ROUNDS_QUIET == ROUNDS_QUIET - 1 && !problems.is_empty() {
            tracing::warn!(
                "this node has no leader, and looks for the other nodes. If they have new addresses, start it with these in \
                 `join`: {}",
                problems.join("; ")
            );
        }
    }

    /// The addresses of the members that have to hear from this node, each with the node that should be there. Without a
    /// leader, also the addresses from the settings.
    fn places(&self, has_leader: bool) -> BTreeMap<String, Option<NodeId>> {
        let mut places = BTreeMap::new();
        if let Some(peering) = self.config.peering.as_ref().filter(|_| !has_leader) {
            places.extend(peering.start.addresses().iter().map(|addr| (addr.clone(), None)));
        }
        let heard_by = if has_leader { self.announcement.lock().heard_by.clone() } else { BTreeSet::new() };
        let members = self.records().into_iter().filter(|record| record.state != NodeState::Removed);
        let others =
            members.map(|record| NodeId(record.node)).filter(|node| *node != self.id && !heard_by.contains(node));
        places.extend(others.filter_map(|node| Some((self.peers.address(node)?, Some(node)))));
        places.remove(&*self.facts.peer_addr);
        places
    }

    /// Tells the node at this address, and learns from the answer. If nodes have moved, it may be another one than expected.
    async fn exchange_with(
        &self,
        addr: &str,
        expected: Option<NodeId>,
        number: u64,
        claims: Vec<AddressClaim>,
    ) -> Result<(), CallError> {
        let called = self.peers.call_member_at(ANSWER_TIMEOUT, addr, Call::Addresses(claims)).await;
        let found = match &called {
            Ok(Answer::Addresses { node, .. }) => Some(NodeId(*node)),
            // An older version does not know this call. It learns the address from the catalogue.
            Ok(_) | Err(CallError::Refused(Refused::Malformed(_))) => expected,
            Err(_) => None,
        };
        if let Some(expected) = expected.filter(|expected| found != Some(*expected)) {
            self.peers.is_not_at(expected, addr);
        }
        match called {
            Ok(Answer::Addresses { claims, .. }) => self.learn_addresses(claims),
            Err(error) if found.is_none() => return Err(error),
            _ => {}
        }
        let mut announcement = self.announcement.lock();
        if announcement.own.number == number {
            announcement.heard_by.extend(found);
        }
        Ok(())
    }

    /// Writes the address of this node down, if it is new. If this fails, for example because the disk is full, the others
    /// hear of it all the same.
    async fn write_own_address(&self) {
        let own = {
            let announcement = self.announcement.lock();
            if announcement.own == announcement.written {
                return;
            }
            announcement.own.clone()
        };
        let (vfs, dir, new) = (Arc::clone(&self.config.vfs), self.config.data_dir.clone(), own.clone());
        match blocking(self.tasks.as_ref(), move || new.write(vfs.as_ref(), &dir)).await {
            Some(Ok(())) => self.announcement.lock().written = own,
            Some(Err(error)) => tracing::debug!(%error, "could not persist the address of this node yet"),
            None => {}
        }
    }
}

/// Whether this node knows a leader, and has heard of it lately.
fn has_leader(group: &Arc<Group>) -> bool {
    let is_lost = matches!(group.health.get(), Health::Starting | Health::ReadOnly(Unavailable::NoLeader));
    !is_lost && group.leader.get() != Leader::Unknown
}

#[cfg(all(test, feature = "sim"))]
mod tests;
