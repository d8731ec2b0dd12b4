//! Checks what a hold counts, for callers who may not use everything.

use serde::{Deserialize, Serialize};
use willow_model::Id;
use willow_query::Filter;

use crate::{
    answer::{Answer, Answered, Lookup, Step},
    limiter::Limiter,
};

/// Asks whether the counter of a hold matches a condition. So a client that has lost the right to a counter cannot renew the hold.
/// True if there is no such hold.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CheckHold {
    /// The hold.
    pub hold: Id,
    /// The condition for the key values of the counter.
    pub condition: Filter,
}

declare_read! {
    CheckHold as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Id(it.hold),
}

impl Answer for CheckHold {
    type Input<'a> = &'a Limiter;
    type Reply = bool;
    type Progress = ();

    fn answer(&self, (): &mut (), limiter: &Limiter, _: Lookup<'_>) -> Answered<bool> {
        let counters = &limiter.counters;
        let hold = counters.holds.slot(&self.hold).and_then(|slot| counters.holds.get(slot));
        let counter = hold.and_then(|hold| counters.rows.get(hold.counter));
        let matches = counter.is_none_or(|counter| self.condition.matches(&|key: &str| counter.key_values.get(key)));
        Ok(Step::Done(matches))
    }
}
