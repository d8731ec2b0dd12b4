//! Faults and their times, planned from the seed before the run starts.

mod plan;

pub use plan::{Crash, Damage, DiskTrouble, Fault, Kind, Latency, Plan, Rest, Shape, ZONES, plan};
