//! The only code that uses the consensus library.

mod consensus;
mod contradiction;
mod disk_probe;
mod eligibility;
mod log_store;
mod lone_member;
mod member;
mod network;
mod runtime;
mod sleep;
mod state_machine;
mod types;

pub(crate) use consensus::{
    Consensus, ConsensusStopped, Leadership, MemberChange, MemberParts, Membership, ProposalResult, Repair, open,
};
pub(crate) use runtime::Runtime;

#[cfg(test)]
mod tests;
