//! Puts the parts of a page together.

use std::{cmp::Ordering, collections::BTreeSet};

use willow_model::{Id, Key};
use willow_query::{Count, OrderBy, Plan, Position, Query};

use super::{Part, PartEnd, PartOf, Placed};
use crate::{Listing, SpaceNumber, limits, read::collections::Collection};

/// A position in the order over all spaces. Resources in different spaces can have the same values and the same id. Then the
/// number of the space decides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The position in the space.
    pub position: Position,
    /// The space.
    pub space: SpaceNumber,
}

impl Place {
    fn compare(&self, other: &Self, order_by: &[OrderBy]) -> Ordering {
        self.position.compare(&other.position, order_by).then(self.space.cmp(&other.space))
    }

    /// The last position in a space that does not come after this position in the order over all spaces.
    fn in_space(&self, space: SpaceNumber) -> Position {
        let Position { values, id } = self.position.clone();
        if space <= self.space {
            return Position { values, id };
        }
        // A resource with this id comes after this position. No resource has the id 0, because ids are hashes.
        Position { values, id: Id::from_u128(id.to_u128().saturating_sub(1)) }
    }
}

/// A page over all spaces that is being put together. It never has more resources than fit on the page, however many
/// spaces there are.
#[derive(Debug)]
pub struct Merge<V> {
    query: Query,
    after: Option<Place>,
    /// In order, and none of them after `end`.
    found: Vec<Found<V>>,
    /// The parts so far have everything up to this position. `None` if they have all matches.
    end: Option<Place>,
    totals: Totals,
}

#[derive(Debug)]
struct Found<V> {
    place: Place,
    view: V,
    bytes: usize,
}

/// What the parts say about all matches in their spaces.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Totals {
    count: Option<Count>,
    plan: Option<Plan>,
    unknown_keys: Option<BTreeSet<Key>>,
}

impl<V> Merge<V> {
    /// The page of a query after a position.
    #[must_use]
    pub fn new(query: Query, after: Option<Place>) -> Self {
        Self { query, after, found: Vec::new(), end: None, totals: Totals::default() }
    }

    /// The read for a space's part. The more parts were added before, the less this read needs to find.
    #[must_use]
    pub fn part<Q: Collection<View = V>>(&self, space: SpaceNumber) -> PartOf<Q> {
        PartOf {
            query: Q::new(Query { page_token: None, ..self.query.clone() }),
            after: self.after(space),
            until: self.until().map(|until| until.in_space(space)),
        }
    }

    /// The position after which a space's part starts.
    #[must_use]
    pub fn after(&self, space: SpaceNumber) -> Option<Position> {
        self.after.as_ref().map(|after| after.in_space(space))
    }

    /// Adds a space's part.
    pub fn add(&mut self, space: SpaceNumber, mut part: Part<V>) {
        self.totals.add(&mut part);
        let end = match part.end {
            PartEnd::NoMore => None,
            // The part has at least as much as the page needs now, because this can only become less.
            PartEnd::Until => self.until(),
            PartEnd::At(position) => Some(Place { position, space }),
        };
        let order_by = &self.query.order_by;
        self.end = match (self.end.take(), end) {
            (Some(one), Some(other)) => Some(if one.compare(&other, order_by).is_le() { one } else { other }),
            (one, other) => one.or(other),
        };
        let place = |Placed { position, view, bytes }| Found { place: Place { position, space }, view, bytes };
        self.found.extend(part.items.into_iter().map(place));
        // The old and the new ones are already sorted, so this only merges them.
        self.found.sort_by(|one, other| one.place.compare(&other.place, order_by));
        if let Some(end) = &self.end {
            self.found.truncate(self.found.partition_point(|found| found.place.compare(end, order_by).is_le()));
        }
        let room = self.room();
        if room < self.found.len() {
            self.found.truncate(room);
            self.end = self.last();
        }
    }

    /// How many of the resources fit on the page.
    fn room(&self) -> usize {
        let mut bytes = 0;
        let fits = |found: &&Found<V>| {
            let has_capacity = bytes < limits::PAGE_BYTES;
            bytes += found.bytes;
            has_capacity
        };
        self.found.iter().take(self.query.page_limit()).take_while(fits).count()
    }

    /// Nothing after this position can be on the page.
    fn until(&self) -> Option<Place> {
        let bytes: usize = self.found.iter().map(|found| found.bytes).sum();
        let is_full = self.found.len() >= self.query.page_limit() || bytes >= limits::PAGE_BYTES;
        if is_full { self.last() } else { self.end.clone() }
    }

    fn last(&self) -> Option<Place> {
        self.found.last().map(|found| found.place.clone())
    }

    /// The page, after all parts were added, and the position where the next page starts. It has no page token yet.
    #[must_use]
    pub fn finish(self) -> (Listing<(SpaceNumber, V)>, Option<Place>) {
        let item = |Found { place: Place { position, space }, view, bytes }| (space, Placed { position, view, bytes });
        (self.totals.listing(self.found.into_iter().map(item).collect()), self.end)
    }
}

impl Totals {
    /// Adds what a part says about all matches in its space.
    pub fn add<V>(&mut self, part: &mut Part<V>) {
        if let Some(count) = part.count {
            let before = self.count.unwrap_or(Count { value: 0, exact: true });
            self.count = Some(Count { value: before.value + count.value, exact: before.exact && count.exact });
        }
        match (&mut self.plan, part.plan.take()) {
            (Some(before), Some(plan)) => before.add(plan),
            (before, plan) => *before = before.take().or(plan),
        }
        // A space without such resources says nothing about the keys.
        if let Some(keys) = part.unknown_keys.take() {
            let is_unknown = |key: &Key| self.unknown_keys.as_ref().is_none_or(|before| before.contains(key));
            self.unknown_keys = Some(keys.into_iter().filter(is_unknown).collect());
        }
    }

    /// A page with these resources.
    #[must_use]
    pub fn listing<V>(self, items: Vec<(SpaceNumber, Placed<V>)>) -> Listing<(SpaceNumber, V)> {
        let found = items.len() as u64;
        Listing {
            bytes: items.iter().map(|(_, item)| item.bytes).sum(),
            items: items.into_iter().map(|(space, item)| (space, item.view)).collect(),
            next_page_token: None,
            count: self.count,
            plan: self.plan.map(|plan| Plan { found, ..plan }),
            unknown_keys: self.unknown_keys.into_iter().flatten().collect(),
            missing_queues: 0,
        }
    }
}
