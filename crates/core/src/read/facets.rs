//! Which keys the matches of a query have, and the most frequent values of each key.
//!
//! [`willow_query::Index::facets`] counts them. It sees documents, and this says which resources they stand for: the index of
//! items has one document for each channel, and no index has fields.

mod sum;

use willow_query::Facets;

use super::collections::Collection;
use crate::{
    Space,
    answer::{Answer, Answered, Lookup, Step},
    limiter::{QueryCounters, QueryRules},
    locker::QueryLocks,
};

pub use crate::paging::facets::{FacetRead, FacetsOf, FindFacets};
pub use sum::sum;

impl Answer for FindFacets {
    type Input<'a> = &'a Space;
    type Reply = Facets;
    type Progress = FacetRead;

    fn answer(&self, read: &mut FacetRead, space: &Space, lookup: Lookup<'_>) -> Answered<Facets> {
        let at_ms = *read.at_ms.get_or_insert(lookup.now_ms);
        let facets = match &self.of {
            FacetsOf::Locks => {
                let field = |doc: u32, field: &str| space.locker.field_of_lock(doc, field, at_ms);
                self.count(read, QueryLocks::of(space, at_ms).index, field, |_| 1, lookup.rows)
            }
            FacetsOf::Rules => {
                let field = |doc: u32, field: &str| space.limiter.field_of_rule(doc, field);
                self.count(read, QueryRules::of(space, at_ms).index, field, |_| 0, lookup.rows)
            }
            FacetsOf::Counters => {
                let field = |doc: u32, field: &str| space.limiter.field_of_counter(doc, field);
                self.count(read, QueryCounters::of(space, at_ms).index, field, |_| 0, lookup.rows)
            }
            FacetsOf::Queues => space.queues.facets_of_queues(self, read, lookup),
            FacetsOf::Channels(queue) => space.queues.facets_of_channels(self, queue, read, lookup)?,
            FacetsOf::Items(queue) => space.queues.facets_of_items(self, queue, read, lookup)?,
            FacetsOf::DeadLetters(queue) => space.queues.facets_of_dead_letters(self, queue, read, lookup)?,
        };
        Ok(facets.map_or(Step::Continue, |facets| {
            let is_estimate = facets.is_estimate || read.is_estimate;
            Step::Done(Facets { is_estimate, ..facets })
        }))
    }
}
