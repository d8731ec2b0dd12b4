//! What a group does if disks are full, broken or slow.

use std::sync::Arc;
use std::time::Duration;

use willow_core::{ReadReply, Refusal};
use willow_storage::log::Capacity;

use super::Group;
use super::leader::LEADER_TIMEOUT_MS;
use super::leader::Leader;
use crate::ReadError;
use crate::net::transport::Lane;
use crate::net::wire::{Answer, Call, SpaceRead};
use crate::status::disks::DiskState;

/// How long the leader may take to answer a read.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

impl Group {
    /// Adapts to the disks of all voters. `own` is that of this node. If another node should lead instead of this one, this
    /// returns how well this node can write for the group.
    pub(crate) fn follow_disks(&self, own: DiskState, is_hanging: bool) -> Option<DiskState> {
        // If there is little free space, the callers hear it, also at a follower.
        self.log.capacity(0);
        self.log.set_hanging(is_hanging);
        self.health.set_slow(!own.is_fast);
        let own = if self.log.is_stuck() { DiskState { capacity: Capacity::Nothing, ..own } } else { own };
        let now_ms = self.clock.monotonic_ms();
        let (disks, voters) = (&self.peers.disks, self.consensus.membership().voters);
        let (of_most, capacity) = (disks.of_most(&voters, now_ms), disks.capacity_of_most(&voters, now_ms));
        self.proposer.limit_cluster(if capacity < own.capacity { capacity } else { Capacity::Enough });
        // If no other node can be elected, this node may be the only one that has all entries.
        self.consensus.allow_elections(own >= of_most || self.has_no_leader());
        (own < of_most && self.leader.is_this_node()).then_some(own)
    }

    /// Whether most disks are so full that no node could take new data.
    pub(crate) fn is_cluster_full(&self) -> bool {
        let now_ms = self.clock.monotonic_ms();
        if self.peers.disks.are_good(now_ms) {
            return false;
        }
        self.peers.disks.capacity_of_most(&self.consensus.membership().voters, now_ms) < Capacity::LastSegment
    }

    /// Whether this node cannot follow the leader in time, because of its disk.
    pub(crate) fn lags(&self) -> bool {
        let own = || self.peers.disks.of(self.peers.me(), self.clock.monotonic_ms());
        !self.peers.is_single_node() && (self.log.is_stuck() || !own().is_fast || self.is_in_repair())
    }

    /// Refuses to send a read to another node if, during an upgrade, that node might not understand it.
    pub(crate) fn check_others_can_read(&self, read: &SpaceRead) -> Result<(), Refusal> {
        let version = read.read.since();
        if self.has_version(version) { Ok(()) } else { Err(Refusal::NodeTooOld { version }) }
    }

    /// Reads a space. If this node cannot follow, the leader reads. But a stale read is answered here, because it must work
    /// without the others, even if they have answered reads of this node before.
    pub(crate) async fn read_here_or_at_leader(
        self: &Arc<Self>,
        read: SpaceRead,
    ) -> Result<Result<ReadReply, Refusal>, ReadError> {
        let deadline_ms = self.clock.monotonic_ms().saturating_add(LEADER_TIMEOUT_MS);
        if !self.lags() || read.is_stale {
            let answer = self.answer_read(read.clone()).await;
            // The disk may have failed meanwhile, or stood still for a moment.
            let is_for_leader = matches!(answer, Err(ReadError::NotLeader { leader: Some(_) }));
            let is_late = self.clock.monotonic_ms() >= deadline_ms;
            if answer.is_ok() || is_late || !(is_for_leader || self.lags()) {
                return answer;
            }
        }
        if let Err(refusal) = self.check_others_can_read(&read) {
            return Ok(Err(refusal));
        }
        let read = SpaceRead { is_stale: false, ..read };
        loop {
            let leader = self.leader.get();
            let error = match leader {
                Leader::ThisNode => match self.answer_read(read.clone()).await {
                    Err(error @ ReadError::NotLeader { .. }) => error,
                    answer => return answer,
                },
                Leader::OtherNode(node) => {
                    let call = Call::Read(Box::new(read.clone()));
                    match self.peers.call_within(READ_TIMEOUT, node, self.id, Lane::Client, call).await {
                        Ok(Answer::Read(Ok(answer))) => return Ok(answer.map(|reply| *reply)),
                        Ok(Answer::Read(Err(error))) => error,
                        _ => ReadError::NoLeader,
                    }
                }
                Leader::Unknown => ReadError::NoLeader,
            };
            if self.clock.monotonic_ms() >= deadline_ms || self.is_stopping() {
                return Err(error);
            }
            self.pause_before_retry(leader).await;
        }
    }
}

#[cfg(all(test, feature = "sim"))]
mod tests;
