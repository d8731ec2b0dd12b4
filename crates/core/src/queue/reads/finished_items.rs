//! Reads finished items.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use willow_model::{Id, Key, KeyValues, ValueRef, fields};
use willow_query::{Direction, Filter, Missing, OrderBy, Query};

use super::view::{ItemView, show};
use crate::{
    answer::{Answer, Answered, Lookup, Step},
    limiter::Selector,
    paging::{
        Listing, PageRead, Shown,
        scanned_rows::{ScannedRow, ScannedRows},
        scope,
    },
    payload::Blob,
    queue::{
        Error, Queues,
        state::finished_items::{Ending, FinishedItem},
    },
    table::Slot,
};

/// Reads a finished item, with its data and its result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetFinishedItem {
    /// The queue.
    pub queue: Selector,
    /// The item.
    pub item: Id,
    /// Only if its key values pass this.
    pub within: Filter,
}

declare_read! {
    GetFinishedItem as it;
    since: Feature::KeptResults.since(),
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Id(it.item),
}

/// Reads a page of a queue's finished items. Without another order, the latest come first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryFinishedItems {
    /// The queue.
    pub queue: Selector,
    /// The query.
    pub query: Query,
    /// Whether to include data, results and tracebacks.
    pub with_data: bool,
}

declare_read! {
    QueryFinishedItems as it;
    since: Feature::KeptResults.since(),
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Page,
}

/// A finished item.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FinishedView {
    /// The item as it was at its end.
    pub item: ItemView,
    /// How it ended. The output counts as data.
    pub ending: Ending,
    /// The length of its output.
    pub output_bytes: u64,
    /// Time since its end, in ms.
    pub ended_ago_ms: u64,
}

impl Shown for FinishedView {
    fn bytes(&self) -> usize {
        self.item.bytes() + self.ending.output.as_ref().map_or(0, Blob::size)
    }
}

impl Answer for GetFinishedItem {
    type Input<'a> = &'a Queues;
    type Reply = FinishedView;
    type Progress = ();

    fn answer(&self, (): &mut (), queues: &Queues, lookup: Lookup<'_>) -> Answered<FinishedView> {
        let queue = queues.queue_to_read(&self.queue)?;
        let is_visible =
            |row: &&FinishedItem| row.queue == queue && self.within.matches(&|key: &str| row.key_values.get(key));
        let row = queues.finished.rows().by_key(&self.item).filter(is_visible).ok_or(Error::NoSuchItem)?;
        Ok(Step::Done(Listed { queues, row, now_ms: lookup.now_ms, with_data: true }.view()))
    }
}

impl QueryFinishedItems {
    /// The query, with the default order if it has none.
    #[must_use]
    pub fn ordered(&self) -> Cow<'_, Query> {
        or_ordered_by(&self.query, "ended_ago_ms")
    }
}

impl Answer for QueryFinishedItems {
    type Input<'a> = &'a Queues;
    type Reply = Listing<FinishedView>;
    type Progress = PageRead<FinishedView>;

    fn answer(&self, page: &mut Self::Progress, queues: &Queues, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let (queue, table) = (queues.queue_to_read(&self.queue)?, queues.finished.rows());
        let rows = |number, now_ms| {
            let row = table.get(Slot::at(number)).filter(|row| row.queue == queue)?;
            Some(Listed { queues, row, now_ms, with_data: self.with_data })
        };
        let scope = &scope(b"finished items", queues.queue_row(queue).id);
        ScannedRows { scope, end: table.end().index(), rows, cost: |_| 1 }.read(&self.ordered(), page, lookup)
    }
}

/// The query, in the ascending order of a field unless it has an order of its own.
pub(in crate::queue) fn or_ordered_by<'a>(query: &'a Query, field: &str) -> Cow<'a, Query> {
    if !query.order_by.is_empty() || query.pick.is_some() {
        return Cow::Borrowed(query);
    }
    let key = Key::new(fields::key_of(field)).expect("the name of a field is a key");
    Cow::Owned(Query {
        order_by: vec![OrderBy { key, direction: Direction::Asc, missing: Missing::Last }],
        ..query.clone()
    })
}

struct Listed<'a> {
    queues: &'a Queues,
    row: &'a FinishedItem,
    now_ms: u64,
    with_data: bool,
}

impl Listed<'_> {
    fn output_bytes(&self) -> u64 {
        self.row.ending.output.as_ref().map_or(0, Blob::size) as u64
    }

    const fn ended_ago_ms(&self) -> u64 {
        self.now_ms.saturating_sub(self.row.ending.ended_ms)
    }
}

impl ScannedRow for Listed<'_> {
    type View = FinishedView;

    fn id(&self) -> Id {
        self.row.item.id
    }

    fn key_values(&self) -> Cow<'_, KeyValues> {
        Cow::Borrowed(&self.row.key_values)
    }

    fn value(&self, key: &str) -> Option<ValueRef<'_>> {
        match fields::field(key) {
            None => self.row.key_values.get(key),
            Some("result") => Some(ValueRef::String(self.row.ending.result.as_str())),
            Some("attempts") => Some(ValueRef::U32(self.row.item.attempts)),
            Some("output_bytes") => Some(ValueRef::U64(self.output_bytes())),
            Some("ended_ago_ms") => Some(ValueRef::U64(self.ended_ago_ms())),
            Some(_) => None,
        }
    }

    fn view(&self) -> FinishedView {
        let FinishedItem { channel, key_values, item, ending, .. } = self.row;
        let item =
            ItemView { channel: *channel, key_values: key_values.clone(), ..show(self.queues, item, ending.ended_ms) };
        FinishedView {
            item: item.only_with(self.with_data),
            ending: Ending { output: ending.output.clone().filter(|_| self.with_data), ..ending.clone() },
            output_bytes: self.output_bytes(),
            ended_ago_ms: self.ended_ago_ms(),
        }
    }
}
