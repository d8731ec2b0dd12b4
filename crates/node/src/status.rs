//! What a node knows of its own condition: health, outages, disks, memory, and the counters for metrics.

pub(crate) mod disks;
pub(crate) mod health;
pub(crate) mod memory;
pub(crate) mod outage;
pub(crate) mod stats;
pub(crate) mod zone_risks;
