//! The only code that uses the consensus library.

mod consensus;
mod contradiction;
mod disk_probe;
mod eligibility;
mod log_store;
mod lone_member;
mod member;
mod network;
mod open;
mod sleep;
mod stall;
mod state_machine;
mod timers;
mod timing;
mod types;

pub(crate) use consensus::{
    Consensus, ConsensusStopped, Leadership, MemberChange, MemberParts, Membership, Progress, ProposalResult, Repair,
};
pub(crate) use open::open;

#[cfg(test)]
mod tests;
