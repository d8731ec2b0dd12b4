//! Finds the consumers that wait for items of a queue.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues, ValueRef, fields};
use willow_query::Query;

use crate::{
    answer::{Answer, Answered, Lookup},
    ids::Selector,
    paging::{
        Listing, PageRead, Shown,
        scanned_rows::{ScannedRow, ScannedRows},
        scope,
    },
    queue::{
        Queues,
        dispatch::{background_search::SEARCH_MS, consumer_groups::channel_query},
        state::rows::Consumer,
    },
    table::Slot,
};

/// Reads a page of the consumers that wait. They have no key values, only fields. Without another order, the one that has waited
/// longest comes first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryConsumers {
    /// The queue.
    pub queue: Selector,
    /// The query.
    pub query: Query,
}

declare_read! {
    QueryConsumers as it;
    since: LogVersion::FIRST,
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Page,
}

/// A consumer that waits for items.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WaitingConsumer {
    /// Its name.
    pub consumer: Option<Box<str>>,
    /// The channels that it wants items of.
    pub query: Query,
    /// How many items it takes at most.
    pub max_items: u32,
    /// How long it has waited, in ms.
    pub waits_ms: u64,
    /// When it stops waiting, in ms from now.
    pub ends_in_ms: u64,
}

impl Shown for WaitingConsumer {
    fn bytes(&self) -> usize {
        self.query.to_json().len()
    }
}

struct ConsumerRow<'a> {
    consumer: &'a Consumer,
    now_ms: u64,
}

impl Answer for QueryConsumers {
    type Input<'a> = &'a Queues;
    type Reply = Listing<WaitingConsumer>;
    type Progress = PageRead<WaitingConsumer>;

    fn answer(
        &self,
        page: &mut PageRead<WaitingConsumer>,
        queues: &Queues,
        lookup: Lookup<'_>,
    ) -> Answered<Self::Reply> {
        let queue = queues.queue_to_read(&self.queue)?;
        let away = &queues.state(queue).groups.away;
        let row = |number, now_ms| {
            let consumer = queues.consumers.get(Slot::at(number)).filter(|consumer| consumer.queue == queue)?;
            (!away.contains(&consumer.waiter) && !consumer.is_copy).then_some(ConsumerRow { consumer, now_ms })
        };
        let consumers = ScannedRows {
            scope: &scope(b"consumers", queues.queue_row(queue).id),
            end: queues.consumers.end().index(),
            rows: row,
            cost: |_| 1,
        };
        consumers.read(&self.query, page, lookup)
    }
}

impl ConsumerRow<'_> {
    fn waits_ms(&self) -> u64 {
        let Consumer { dequeue, deadline_ms, .. } = self.consumer;
        let since_ms = deadline_ms.saturating_sub(if dequeue.wait_ms == 0 { SEARCH_MS } else { dequeue.wait_ms });
        self.now_ms.saturating_sub(since_ms)
    }

    fn ends_in_ms(&self) -> u64 {
        self.consumer.deadline_ms.saturating_sub(self.now_ms)
    }
}

impl ScannedRow for ConsumerRow<'_> {
    type View = WaitingConsumer;

    fn id(&self) -> Id {
        Id::from_u128(self.consumer.waiter.0.into())
    }

    fn key_values(&self) -> Cow<'_, KeyValues> {
        Cow::Owned(KeyValues::none())
    }

    fn value(&self, key: &str) -> Option<ValueRef<'_>> {
        Some(match fields::field(key)? {
            "consumer" => ValueRef::String(self.consumer.dequeue.consumer.as_deref()?),
            "max_items" => ValueRef::U32(self.consumer.dequeue.max_items),
            "waits_ms" => ValueRef::U64(self.waits_ms()),
            "ends_in_ms" => ValueRef::U64(self.ends_in_ms()),
            _ => return None,
        })
    }

    fn view(&self) -> WaitingConsumer {
        let dequeue = &self.consumer.dequeue;
        WaitingConsumer {
            consumer: dequeue.consumer.clone(),
            query: Query { limit: Query::default().limit, ..channel_query(dequeue) },
            max_items: dequeue.max_items,
            waits_ms: self.waits_ms(),
            ends_in_ms: self.ends_in_ms(),
        }
    }
}
