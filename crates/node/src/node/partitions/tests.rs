//! Partitioned spaces in simulated clusters. The server's tests compare their answers with those of unpartitioned ones.

mod aborts;
mod backups;
mod changed_grants;
mod checks;
mod deletion;
mod erasure;
mod home_outage;
mod loans;
mod moves;
mod positions;
mod preemption;
mod records;
mod restores;
mod salvage;
mod scenarios;
mod sessions;
mod shop;
mod starvation;
mod times;
mod twins;
mod utilization;
mod waiting_workers;
