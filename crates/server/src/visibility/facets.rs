//! Keeps queries for queues, and counts of keys and values, to what the caller may see.

use willow_core::{
    facets::{FacetsOf, FindFacets},
    queue::QueryQueues,
};
use willow_query::Query;

use super::{Restrict, Visibility};
use crate::reply::Failure;

impl Visibility<'_> {
    /// Only queues of which the caller may see everything.
    fn queues(&self, query: &mut Query) -> Result<(), Failure> {
        let Some(whole) = self.scope.whole_queues() else { return Ok(()) };
        let ids = match query.ids.take() {
            Some(ids) => ids.into_iter().filter(|id| whole.contains(id)).collect(),
            None => whole,
        };
        query.ids = Some(ids);
        self.query(query)
    }
}

impl Restrict for QueryQueues {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        visibility.queues(&mut self.query)
    }
}

/// Keys and values that only hidden resources have are not shown, and hidden resources are not counted.
impl Restrict for FindFacets {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        let Self { of, query, .. } = self;
        match of {
            FacetsOf::Locks | FacetsOf::Rules | FacetsOf::Counters => visibility.query(query),
            FacetsOf::Queues => visibility.queues(query),
            FacetsOf::Channels(queue) | FacetsOf::Items(queue) | FacetsOf::DeadLetters(queue) => {
                visibility.in_queue(queue, |visibility| visibility.query(query))
            }
        }
    }
}
