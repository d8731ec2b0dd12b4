//! The way of a command on its leader, from its caller into a log entry, and back with its outcome.

pub(crate) mod batcher;
pub(crate) mod caller;
pub(crate) mod command_answer;
mod deferral;
pub(crate) mod encoded_command;
pub(crate) mod fair_queue;
pub(crate) mod pending_batch;
pub(crate) mod pending_outcome;
pub(crate) mod proposer;
pub(crate) mod receipt;
pub(crate) mod timer;
pub(crate) mod waiting_callers;
