//! What the simulator replaces: the clock, random numbers, and the tasks on which everything runs.

pub(crate) mod clock;
pub(crate) mod raft_runtime;
pub(crate) mod shared_state;
#[cfg(feature = "sim")]
pub(crate) mod sim;
pub(crate) mod tasks;
