//! Tests of the log, the payload store and the snapshot store. They are one binary, which links once.

mod common;
mod log_behaviour;
mod log_crash;
mod log_disk;
mod log_faults;
mod log_fuzz;
mod payloads;
mod scrub;
mod snapshot;
mod snapshot_faults;
