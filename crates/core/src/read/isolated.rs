//! Parts of the pages that span a space and its isolated queues. The server merges them like those of [`super::all_spaces`].

use serde::{Deserialize, Serialize};
use willow_query::{Filter, Position};

use super::all_spaces::{Part, PartOf, Placed};
use crate::{
    Space,
    answer::{Answer, Answered, Lookup, Step},
    limiter::{BucketView, QueryBuckets, QueryCounters},
    paging::{Listing, PageRead, Positions, Shown},
    types::limit::CounterView,
};

/// Reads one space's part of a page of buckets.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BucketsAfter {
    /// The query, without a page token.
    pub read: QueryBuckets,
    /// The part starts after this position.
    pub after: Option<Position>,
    /// A further condition for the buckets of rate limits. Isolation copies their usage, so two spaces can have the same one.
    pub rate_limits: Filter,
}

declare_read! {
    BucketsAfter as it;
    since: Feature::IsolatedReads.since(),
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

/// Reads one space's part of a page of counters. Unlike [`PartOf`], it supports fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountersAfter {
    /// The query, without a page token.
    pub read: QueryCounters,
    /// The part starts after this position.
    pub after: Option<Position>,
}

declare_read! {
    CountersAfter as it;
    since: Feature::IsolatedReads.since(),
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

impl Answer for BucketsAfter {
    type Input<'a> = &'a Space;
    type Reply = Part<BucketView>;
    type Progress = PageRead<BucketView>;

    fn answer(&self, page: &mut Self::Progress, space: &Space, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        as_part(page, self.after.as_ref(), |page| {
            self.read.read(page, (&space.limiter, &space.queues), &self.rate_limits, lookup)
        })
    }
}

impl Answer for CountersAfter {
    type Input<'a> = &'a Space;
    type Reply = Part<CounterView>;
    /// For a query with fields, and for one without.
    type Progress = (PageRead<CounterView>, PageRead<Placed<CounterView>>);

    fn answer(&self, pages: &mut Self::Progress, space: &Space, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        if self.read.query.fields().next().is_some() {
            return as_part(&mut pages.0, self.after.as_ref(), |page| self.read.answer(page, &space.limiter, lookup));
        }
        PartOf { query: self.read.clone(), after: self.after.clone(), until: None }.answer(&mut pages.1, space, lookup)
    }
}

/// Continues with a page, and returns it with the positions of its resources.
fn as_part<V: Shown>(
    page: &mut PageRead<V>,
    after: Option<&Position>,
    read: impl FnOnce(&mut PageRead<V>) -> Answered<Listing<V>>,
) -> Answered<Part<V>> {
    page.positions.get_or_insert_with(|| Box::new(Positions { after: after.cloned(), ..Positions::default() }));
    let Step::Done(listing) = read(page)? else { return Ok(Step::Continue) };
    let Positions { shown, last, .. } = *page.positions.take().unwrap_or_default();
    let mut part = Part::of_listing(listing, shown, last);
    // A space without any such resource reports no unknown keys, although it knows none.
    part.unknown_keys.take_if(|keys| keys.is_empty() && part.items.is_empty());
    Ok(Step::Done(part))
}
