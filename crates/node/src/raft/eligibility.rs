//! Decides whether a member may follow, vote and stand for election. Raft assumes that a node never forgets what it has
//! acknowledged. A node that has left the group ([`crate::left_group`]) or lost data ([`crate::repair`]) has.

use parking_lot::Mutex;

use super::consensus::Repair;
use super::log_store::LogStore;
use crate::StartError;
use crate::disk::group_log::key;
use crate::net::wire::Refused;
use crate::record::{EntryId, VoteRecord};
use crate::repair::RepairRecord;

/// See the module.
#[derive(Debug)]
pub(super) struct Eligibility {
    /// The last entry that the member had when it left the group. It votes for no candidate that has less.
    pub(super) last_at_leave: Option<EntryId>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// The nonce of a suspect member. A barrier counts only if it was committed after the leader had seen it.
    nonce: Option<u64>,
    /// The barrier, until it is applied.
    barrier: Option<EntryId>,
    /// The log does not reach the barrier yet.
    is_behind_barrier: bool,
    /// The log does not reach `last_at_leave` yet. The member then knows only old members. Among these, it might have been the only
    /// voter, and would elect itself.
    is_behind_leave: bool,
    /// See [`super::Consensus::allow_elections`].
    may_lead: bool,
}

impl Eligibility {
    /// `nonce` is used if the member is suspect. Call [`Eligibility::advance`] next.
    pub(super) fn load(log: &LogStore, nonce: impl FnOnce() -> u64) -> Result<Self, StartError> {
        let last_at_leave: Option<EntryId> = log.state(key::LEFT)?;
        let (shared_log, group) = log.group_log().in_shared_log();
        let (nonce, barrier) = match RepairRecord::read(shared_log, group)? {
            None => (None, None),
            Some(RepairRecord::Suspect) => (Some(nonce()), None),
            Some(RepairRecord::Barrier(barrier)) => (None, Some(barrier)),
        };
        let (is_behind_barrier, is_behind_leave) = (barrier.is_some(), last_at_leave.is_some());
        let state = State { nonce, barrier, is_behind_barrier, is_behind_leave, may_lead: true };
        Ok(Self { last_at_leave, state: Mutex::new(state) })
    }

    /// Whether the member waits for entries.
    pub(super) fn is_behind(&self) -> bool {
        let state = self.state.lock();
        state.barrier.is_some() || state.is_behind_leave
    }

    /// Notes the last entry in the log, and the last one that was applied.
    pub(super) fn advance(&self, last: Option<EntryId>, applied: Option<EntryId>) {
        let (mut state, last) = (self.state.lock(), last.max(applied));
        state.is_behind_leave &= last < self.last_at_leave;
        state.is_behind_barrier &= last < state.barrier;
        state.barrier.take_if(|barrier| applied >= Some(*barrier));
    }

    pub(super) fn repair(&self) -> Repair {
        match *self.state.lock() {
            State { nonce: Some(_), .. } => Repair::Suspect,
            State { barrier: Some(_), .. } => Repair::CatchingUp,
            _ => Repair::Done,
        }
    }

    /// Returns false if the member is suspect already.
    pub(super) fn suspect(&self, nonce: u64) -> bool {
        let mut state = self.state.lock();
        let is_new = state.nonce.is_none();
        state.nonce.get_or_insert(nonce);
        is_new
    }

    pub(super) fn has_nonce(&self, nonce: u64) -> bool {
        self.state.lock().nonce == Some(nonce)
    }

    /// Ends the suspicion with this nonce. The barrier must be durable.
    pub(super) fn set_barrier(&self, nonce: u64, barrier: EntryId) {
        let mut state = self.state.lock();
        if state.nonce.take_if(|own| *own == nonce).is_some() {
            (state.barrier, state.is_behind_barrier) = (Some(barrier), true);
        }
    }

    pub(super) fn allow_elections(&self, is_allowed: bool) {
        self.state.lock().may_lead = is_allowed;
    }

    /// Refuses the message of a leader with this vote, unless the member may follow it.
    pub(super) fn check_leader(&self, by: VoteRecord) -> Result<(), Refused> {
        match *self.state.lock() {
            State { nonce: Some(nonce), .. } => Err(Refused::Suspect { nonce }),
            // The member may have promised before never to follow this leader.
            State { barrier: Some(barrier), .. } if (by.term, by.node) < (barrier.term, barrier.node) => {
                Err(Refused::Failed("it is being repaired by a later leader".to_owned()))
            }
            _ => Ok(()),
        }
    }

    /// Whether the member has everything that it may have acknowledged before it lost data.
    pub(super) fn may_vote(&self) -> bool {
        let state = self.state.lock();
        state.nonce.is_none() && !state.is_behind_barrier
    }

    /// Whether the member may stand for election.
    pub(super) fn may_stand(&self) -> bool {
        let state = self.state.lock();
        state.nonce.is_none() && !state.is_behind_barrier && !state.is_behind_leave && state.may_lead
    }
}
