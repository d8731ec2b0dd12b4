//! Reads queues, channels, items and dead letters.

use serde::{Deserialize, Serialize};
use willow_model::{Id, Key};
use willow_query::Query;

use super::{
    fields::{field_of_channel, field_of_queue, of_dead_letter},
    view::{channel_view, dead_letter_view, item_view, queue_view},
};
use crate::{
    answer::{Answer, Answered, Lookup, Step},
    limiter::Selector,
    paging::{Listing, PageRead, indexed::Indexed, scope, with_fields::WithFields},
    queue::{Error, ItemView, OLDEST_LOOKED_AT, Queues, state::rows::Channel},
    table::{Slot, Table},
    types::queue::{ChannelView, QueueView},
};

/// Reads a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetQueue {
    /// The queue.
    pub queue: Selector,
}

declare_read! {
    GetQueue as it;
    since: LogVersion::FIRST,
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Home,
}

impl Answer for GetQueue {
    type Input<'a> = &'a Queues;
    type Reply = QueueView;
    type Progress = ();

    fn answer(&self, (): &mut (), queues: &Queues, _: Lookup<'_>) -> Answered<QueueView> {
        let queue = queues.queue_to_read(&self.queue)?;
        Ok(Step::Done(queue_view(queues, queue)))
    }
}

/// Reads a page of queues.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryQueues {
    /// The query.
    pub query: Query,
}

declare_read! {
    QueryQueues as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

impl Answer for QueryQueues {
    type Input<'a> = &'a Queues;
    type Reply = Listing<QueueView>;
    type Progress = PageRead<QueueView>;

    fn answer(&self, page: &mut PageRead<QueueView>, queues: &Queues, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        // A queue that has moved is listed here, too, because it can be used from here.
        let rows = Indexed { within: None, ..collection(queues) };
        let field = |doc, field: &str, _| {
            field_of_queue(queues.queue_row(Slot::of_doc(doc)), queues.state(Slot::of_doc(doc)), field)
        };
        page.step(&self.query, &WithFields::new(rows, field, |_| 0), lookup)
    }
}

/// Reads a channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetChannel {
    /// The queue.
    pub queue: Selector,
    /// The id of the channel.
    pub channel: Id,
}

declare_read! {
    GetChannel as it;
    since: LogVersion::FIRST,
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Id(it.channel),
}

impl Answer for GetChannel {
    type Input<'a> = &'a Queues;
    type Reply = ChannelView;
    type Progress = ();

    fn answer(&self, (): &mut (), queues: &Queues, lookup: Lookup<'_>) -> Answered<ChannelView> {
        let queue = queues.queue_to_read(&self.queue)?;
        let slot = queues.channel_of(queue, self.channel).ok_or(Error::NoSuchChannel)?;
        Ok(Step::Done(channel_view(queues.channel_row(slot), &queues.items, lookup.now_ms)))
    }
}

/// Reads a page of a queue's channels.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryChannels {
    /// The queue.
    pub queue: Selector,
    /// The query.
    pub query: Query,
}

declare_read! {
    QueryChannels as it;
    since: LogVersion::FIRST,
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Page,
}

impl Answer for QueryChannels {
    type Input<'a> = &'a Queues;
    type Reply = Listing<ChannelView>;
    type Progress = PageRead<ChannelView>;

    fn answer(&self, page: &mut PageRead<ChannelView>, queues: &Queues, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let queue = queues.queue_to_read(&self.queue)?;
        let channels = Indexed {
            scope: &scope(b"channels", queues.queue_row(queue).id),
            index: &queues.state(queue).index,
            within: None,
            view: |doc| channel_view(queues.channel_row(Slot::of_doc(doc)), &queues.items, lookup.now_ms),
        };
        let field = |doc, field: &str, at_ms| {
            field_of_channel(queues.channel_row(Slot::of_doc(doc)), &queues.items, field, at_ms)
        };
        let looks_at_items = self.query.fields().any(|field| field == "oldest_waiting_ms");
        let cost = |doc| if looks_at_items { rows_of_oldest(&queues.channels, Slot::of_doc(doc)) } else { 0 };
        page.step(&self.query, &WithFields::new(channels, field, cost), lookup)
    }
}

/// The keys of a query that no channel of the queue has. They may be misspelt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindUnknownKeys {
    /// The queue.
    pub queue: Selector,
    /// The query.
    pub query: Query,
}

declare_read! {
    FindUnknownKeys as it;
    since: LogVersion::FIRST,
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Custom,
}

impl Answer for FindUnknownKeys {
    type Input<'a> = &'a Queues;
    type Reply = Vec<Key>;
    type Progress = ();

    fn answer(&self, (): &mut (), queues: &Queues, _: Lookup<'_>) -> Answered<Vec<Key>> {
        let queue = queues.queue_to_read(&self.queue)?;
        Ok(Step::Done(queues.state(queue).index.unknown_keys(&self.query, None)))
    }
}

/// Reads an item with its data. It may be a dead letter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetItem {
    /// The queue.
    pub queue: Selector,
    /// The id of the item.
    pub item: Id,
}

declare_read! {
    GetItem as it;
    since: LogVersion::FIRST,
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Id(it.item),
}

impl Answer for GetItem {
    type Input<'a> = &'a Queues;
    type Reply = ItemView;
    type Progress = ();

    fn answer(&self, (): &mut (), queues: &Queues, lookup: Lookup<'_>) -> Answered<ItemView> {
        let queue = queues.queue_to_read(&self.queue)?;
        if let Some(slot) = queues.item_slot(queue, self.item) {
            return Ok(Step::Done(item_view(queues, slot, lookup.now_ms)));
        }
        let slot = queues.dead_letters.slot(&self.item).filter(|slot| queues.dead_letter(*slot).queue == queue);
        Ok(Step::Done(dead_letter_view(queues, slot.ok_or(Error::NoSuchItem)?, lookup.now_ms)))
    }
}

/// Reads a page of a queue's dead letters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryDeadLetters {
    /// The queue.
    pub queue: Selector,
    /// The query.
    pub query: Query,
    /// Whether to include their data.
    pub with_data: bool,
}

declare_read! {
    QueryDeadLetters as it;
    since: LogVersion::FIRST,
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Page,
}

impl Answer for QueryDeadLetters {
    type Input<'a> = &'a Queues;
    type Reply = Listing<ItemView>;
    type Progress = PageRead<ItemView>;

    fn answer(&self, page: &mut PageRead<ItemView>, queues: &Queues, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let queue = queues.queue_to_read(&self.queue)?;
        let dead_letters = Indexed {
            scope: &scope(b"dead letters", queues.queue_row(queue).id),
            index: &queues.state(queue).dead_letter_index,
            within: None,
            view: |doc| dead_letter_view(queues, Slot::of_doc(doc), lookup.now_ms).only_with(self.with_data),
        };
        let field = |doc, field: &str, at_ms| of_dead_letter(queues.dead_letter(Slot::of_doc(doc)), field, at_ms);
        page.step(&self.query, &WithFields::new(dead_letters, field, |_| 0), lookup)
    }
}

/// Items that are read to find the oldest waiting one. The channel may be gone.
pub(super) fn rows_of_oldest(channels: &Table<Channel>, channel: Slot<Channel>) -> usize {
    channels.get(channel).map_or(0, |channel| channel.state.waiting.len().min(OLDEST_LOOKED_AT))
}

impl QueryQueues {
    /// Page tokens and cursors belong to this name.
    pub(crate) const SCOPE: &[u8] = b"queues";
}

/// The queues, as a source of pages.
pub(in crate::queue) fn collection(queues: &Queues) -> Indexed<'_, impl Fn(u32) -> QueueView> {
    let view = |doc| queue_view(queues, Slot::of_doc(doc));
    Indexed { scope: QueryQueues::SCOPE, index: queues.directory.index(), within: queues.directory.only_here(), view }
}
