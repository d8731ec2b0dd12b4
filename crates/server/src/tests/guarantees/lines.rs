//! The lines of the guarantees page, by their first words.

use std::collections::BTreeSet;

pub(super) const RETRY: &str = "A request with a `request_id`";
pub(super) const GRANTS: &str = "Nothing outside a caller's";
pub(super) const DELIVERED: &str = "Items are delivered at least once";
pub(super) const ONE_RECORD: &str = "An item that ends leaves exactly one record";
pub(super) const HANDLER: &str = "A [failure handler]";
pub(super) const FIELDS: &str = "A registered worker never drops a field";
pub(super) const ONCE_IN_FLIGHT: &str = "An item is never in flight twice";
pub(super) const NEWEST: &str = "A retry or redrive never runs an old version";
pub(super) const RUNTIME: &str = "No lease outlasts";
pub(super) const NO_LEAK: &str = "Capacity never leaks";
pub(super) const CANCELLED: &str = "A cancelled item is never redelivered";
pub(super) const ORDER: &str = "No item overtakes another";
pub(super) const DEPENDENCIES: &str = "An item never starts before its dependencies";
pub(super) const GROUP: &str = "An item group is done only";
pub(super) const SCHEDULE: &str = "Each due time";
pub(super) const SUSPECTS: &str = "An item that keeps crashing its worker";
pub(super) const WAITING_WORKER: &str = "A waiting worker receives an item";
pub(super) const CONCURRENCY: &str = "A concurrency limit is never exceeded";
pub(super) const RATE: &str = "A rate limit is never exceeded";
pub(super) const DECLARED: &str = "A limit that two declarations share";
pub(super) const HOLD: &str = "A hold returns its amount exactly once";
pub(super) const BUCKET_ORDER: &str = "Requests for a bucket are served in FIFO order";
pub(super) const EXCLUSION: &str = "Mutual exclusion";
pub(super) const TOKENS: &str = "Fencing tokens always increase";
pub(super) const VALIDATION: &str = "A lease alone";
pub(super) const LEASES: &str = "Leases last as long as requested";

/// These need faults of nodes. Each run of the simulator checks them.
const SIMULATED: [&str; 5] = [
    "An acknowledged change is on disk",
    "Disk corruption",
    "A cluster is available",
    "Any node accepts",
    "A [failover]",
];

/// The lines that a run has checked.
#[derive(Default)]
pub(super) struct Checks(BTreeSet<&'static str>);

impl Checks {
    #[track_caller]
    pub(super) fn ensure(&mut self, line: &'static str, holds: bool, evidence: &dyn std::fmt::Display) {
        assert!(holds, "{line}: {evidence}");
        self.0.insert(line);
    }

    pub(super) fn assert_complete(&self) {
        let page = include_str!("../../../../../docs/concepts/guarantees.md");
        let lines = || page.lines().filter_map(|line| line.strip_prefix("- **"));
        for line in lines() {
            assert!(
                self.0.iter().chain(&SIMULATED).any(|start| line.starts_with(start)),
                "nothing has checked: {line}"
            );
        }
        assert_eq!(lines().count(), self.0.len() + SIMULATED.len(), "a line has left the page");
    }
}
