//! Collects the metrics of a node from its parts.

use super::Node;
use crate::status::stats::{Stats, count, load};

impl Node {
    /// The metrics of this node.
    #[must_use]
    pub fn stats(&self) -> Stats {
        let (digest_checks, digest_mismatches) = self.inner.digest_checks.counts();
        let (groups_in_repair, repairs) = (self.inner.repair_watch.groups(), self.inner.repair_watch.repairs());
        let payloads = self.inner.payloads.store.stats();
        let (peers, risks) = (&self.inner.peers, self.inner.zone_risks());
        Stats {
            digest_checks,
            digest_mismatches,
            groups_in_repair,
            repairs,
            payloads,
            round_trip_ms: peers.links.round_trips().into_iter().map(|(_, ms)| ms).max().unwrap_or(0),
            leader_stalls: load(&peers.leader_stalls),
            groups_at_risk: count(risks.groups_at_risk()),
            log_time_lag_ms: self.inner.log_time_lag_ms(),
            scrub_overdue_ms: self.inner.scrub_overdue_ms(),
            nodes_away: count(risks.nodes.iter().filter(|node| node.is_away).count()),
            ..self.inner.data.stats()
        }
    }
}
