//! Puts the parts of a page together.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
};

use willow_model::{Id, Key};
use willow_query::{Count, OrderBy, Plan, Position, Query};

use super::{Part, PartEnd, PartOf, Placed};
use crate::{Listing, SpaceNumber, limits};

/// A page ends early after this many parts without a match. Each has tested many thousand rows.
const EMPTY_PARTS: usize = 16;

/// How many results each of these spaces is first asked for. Few have more than twice their share, and these are asked again.
#[must_use]
pub fn first_part_limit(limit: usize, spaces: usize) -> usize {
    limit.min(2 * limit / spaces.max(1) + 2)
}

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
    /// Comes after all spaces.
    pub const ANY_SPACE: SpaceNumber = SpaceNumber(u64::MAX);

    /// A position in a set of spaces whose resources all have different ids.
    #[must_use]
    pub const fn in_any_space(position: Position) -> Self {
        Self { position, space: Self::ANY_SPACE }
    }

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

/// A page over several spaces that is being put together. It never has more resources than fit on the page, however many
/// spaces there are.
#[derive(Debug)]
pub struct Merge<V> {
    query: Query,
    after: Option<Place>,
    spaces: usize,
    /// In order.
    rows: Vec<Row<V>>,
    /// Where the parts end whose spaces may have more for this page.
    ends: BTreeMap<SpaceNumber, Place>,
    /// Whether some space has matches after the last row of a full page.
    has_more: bool,
    /// Parts that ended early without a match.
    empty_parts: usize,
    totals: Totals,
}

#[derive(Debug)]
struct Row<V> {
    place: Place,
    view: V,
    bytes: usize,
}

/// What the parts say about all matches in their spaces.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Totals {
    /// Spaces that are missing from the result.
    pub unreachable: u64,
    count: Option<Count>,
    plan: Option<Plan>,
    unknown_keys: Option<BTreeSet<Key>>,
}

impl<V> Merge<V> {
    /// The page of a query after a position, over this many spaces.
    #[must_use]
    pub fn new(query: Query, after: Option<Place>, spaces: usize) -> Self {
        let (query, totals) = (Query { page_token: None, ..query }, Totals::default());
        Self { query, after, spaces, rows: Vec::new(), ends: BTreeMap::new(), has_more: false, empty_parts: 0, totals }
    }

    /// The read for a space's first part. The more parts were added before, the less this read needs to find.
    #[must_use]
    pub fn first_part(&self, space: SpaceNumber) -> PartOf<Query> {
        let mut query = self.query.clone();
        query.set_limit(first_part_limit(query.page_limit(), self.spaces) as u32);
        let [after, until] = [self.after.as_ref(), self.until()].map(|place| place.map(|place| place.in_space(space)));
        PartOf { query, after, until }
    }

    /// The most urgent reads that the page needs after all earlier ones were added. It is finished if there are none.
    #[must_use]
    pub fn further_parts(&self, most: usize) -> Vec<(SpaceNumber, PartOf<Query>)> {
        let mut ends: Vec<&Place> = self.ends.values().filter(|_| self.empty_parts < EMPTY_PARTS).collect();
        ends.sort_by(|one, other| one.compare(other, &self.query.order_by));
        let part = |end: &Place| {
            let mut query = Query { count: false, explain: false, ..self.query.clone() };
            query.set_limit((query.page_limit() - self.rows_up_to(end)) as u32);
            let until = self.until().map(|until| until.in_space(end.space));
            (end.space, PartOf { query, after: Some(end.position.clone()), until })
        };
        ends.into_iter().take(most).map(part).collect()
    }

    /// Adds a space's part.
    pub fn add(&mut self, space: SpaceNumber, mut part: Part<V>) {
        self.totals.add(&mut part);
        self.ends.remove(&space);
        match part.end {
            PartEnd::NoMore => {}
            // The part has at least as much as the page needs now, because this can only become less.
            PartEnd::Until => self.has_more = true,
            PartEnd::At(position) => {
                self.empty_parts += usize::from(part.items.is_empty());
                self.ends.insert(space, Place { position, space });
            }
        }
        let row = |Placed { position, view, bytes }| Row { place: Place { position, space }, view, bytes };
        self.rows.extend(part.items.into_iter().map(row));
        // The old and the new ones are already sorted, so this only merges them. It keeps the order of the items in a channel,
        // whose positions compare as equal.
        let order_by = &self.query.order_by;
        self.rows.sort_by(|one, other| one.place.compare(&other.place, order_by));
        let (capacity, ends) = (self.capacity(), self.ends.len());
        self.has_more |= capacity < self.rows.len();
        self.rows.truncate(capacity);
        if let Some(until) = self.until().cloned() {
            self.ends.retain(|_, end| end.compare(&until, &self.query.order_by).is_lt());
            self.has_more |= self.ends.len() < ends;
        }
    }

    /// Notes that a space was deleted, or is unreachable.
    pub fn skip(&mut self, space: SpaceNumber, is_unreachable: bool) {
        self.ends.remove(&space);
        self.totals.unreachable += u64::from(is_unreachable);
    }

    /// How many of the rows fit on the page.
    fn capacity(&self) -> usize {
        let mut bytes = 0;
        let fits = |row: &&Row<V>| {
            let has_capacity = bytes < limits::PAGE_BYTES;
            bytes += row.bytes;
            has_capacity
        };
        self.rows.iter().take(self.query.page_limit()).take_while(fits).count()
    }

    fn rows_up_to(&self, end: &Place) -> usize {
        self.rows.partition_point(|row| row.place.compare(end, &self.query.order_by).is_le())
    }

    /// The last row, if the page is full. Nothing after it can be on the page.
    fn until(&self) -> Option<&Place> {
        let bytes: usize = self.rows.iter().map(|row| row.bytes).sum();
        let is_full = self.rows.len() >= self.query.page_limit() || bytes >= limits::PAGE_BYTES;
        self.rows.last().filter(|_| is_full).map(|row| &row.place)
    }

    /// The page, and the position where the next one starts. It has no page token yet.
    #[must_use]
    pub fn finish(mut self) -> (Listing<(SpaceNumber, Placed<V>)>, Option<Place>) {
        let gap = self.ends.values().min_by(|one, other| one.compare(other, &self.query.order_by)).cloned();
        if let Some(gap) = &gap {
            self.rows.truncate(self.rows_up_to(gap));
        }
        let end = gap.or_else(|| self.until().filter(|_| self.has_more).cloned());
        let item = |Row { place: Place { position, space }, view, bytes }| (space, Placed { position, view, bytes });
        (self.totals.listing(self.rows.into_iter().map(item).collect()), end)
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
    pub fn listing<V>(self, items: Vec<(SpaceNumber, Placed<V>)>) -> Listing<(SpaceNumber, Placed<V>)> {
        let found = items.len() as u64;
        Listing {
            bytes: items.iter().map(|(_, item)| item.bytes).sum(),
            items,
            next_page_token: None,
            count: self.count,
            plan: self.plan.map(|plan| Plan { found, ..plan }),
            unknown_keys: self.unknown_keys.into_iter().flatten().collect(),
            missing_queues: self.unreachable,
        }
    }
}
