//! The commands of the Limiter, one per file: its request, its reply, and the function that applies it.

pub(super) mod check;
pub(super) mod create_override;
pub(crate) mod create_rule;
pub(super) mod decrement;
pub(super) mod delete_override;
pub(super) mod delete_rule;
pub(super) mod heartbeat_hold;
pub(super) mod increment;
mod inheritance;
pub(super) mod release_hold;
pub(super) mod reset_rule;
pub(super) mod retire_rule;
pub(super) mod set_counter;
pub(super) mod update_override;
pub(super) mod update_rule;
