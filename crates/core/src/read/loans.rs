//! The reads with which a node lends the capacity of global limits.

use serde::{Deserialize, Serialize};

use super::{Answer, Answered, Lookup, Step};
use crate::{
    Feature, Space,
    limiter::{GetLoans, LoanReport},
    partition_map::MappedPartition,
    types::partition::Ceilings,
};

impl Answer for GetLoans {
    type Input<'a> = &'a Space;
    type Reply = LoanReport;
    type Progress = ();

    fn answer(&self, (): &mut (), space: &Space, lookup: Lookup<'_>) -> Answered<LoanReport> {
        let mut demand = space.queues.worker_demand(&space.limiter, &space.cx, lookup.now_ms);
        let report = space.limiter.report_loans(self, lookup, &mut |items| demand.has_worker(items));
        let is_idle = report.short.is_empty() && report.next.is_none() && self.after.is_none();
        if is_idle && self.wait_ms > 0 && !lookup.waits_no_longer {
            return Ok(Step::Wait { ms: self.wait_ms });
        }
        let has_backlog = lookup.version.has(Feature::LoanCeilings) && space.queues.has_backlog();
        Ok(Step::Done(LoanReport { has_backlog, ..report }))
    }
}

/// Reads the ceilings of a partition in the home. There are none if it has changed since they were stored.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct GetCeilings(pub MappedPartition);

declare_read! {
    GetCeilings as it;
    since: Feature::LoanCeilings.since(),
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

impl Answer for GetCeilings {
    type Input<'a> = &'a Space;
    type Reply = Option<Ceilings>;
    type Progress = ();

    fn answer(&self, (): &mut (), space: &Space, _: Lookup<'_>) -> Answered<Self::Reply> {
        let stored = space.home.ceilings.by_key(&self.0.space).and_then(|row| row.ceilings.as_ref());
        Ok(Step::Done(stored.filter(|ceilings| ceilings.epoch == self.0.epoch).cloned()))
    }
}
