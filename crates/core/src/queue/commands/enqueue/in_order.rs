//! Adds the items of one call, so that none overtakes a refused one that it must follow.

use std::collections::BTreeMap;

use willow_model::KeyValues;

use super::enqueue_one;
use crate::{
    Context, Feature,
    limiter::Limiter,
    queue::{
        Error, Queues,
        state::{
            receipts::{self, Receipts},
            rows::QueueRow,
            sources::{last_position, receipts_mut},
        },
    },
    table::Slot,
    types::{
        item::{Behind, ItemSource, NewItem, Other},
        queue_outcome::{Enqueued, SourceStatus},
    },
};

/// Which later items of its channel a refused item holds back. A greater value includes the smaller ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum HeldBack {
    None,
    InStrictOrder,
    All,
}

/// What the refused items of a call hold back.
#[derive(Default)]
struct Stopped {
    is_all: bool,
    /// The channels with a refused item, by their encoded key values.
    channels: BTreeMap<Box<[u8]>, HeldBack>,
}

impl Stopped {
    /// Whether the item would overtake a refused one, or miss one that it must wait for.
    fn holds_back(&self, item: &NewItem, is_strict: bool, cx: &Context) -> bool {
        let is_complete = cx.has(Feature::RefusedItemsHoldBack);
        let reaches = |channel: &KeyValues, least| self.channels.get(channel.as_bytes()) >= Some(&least);
        let keeps_order = is_strict && (is_complete || item.source.is_none());
        let own = if keeps_order { HeldBack::InStrictOrder } else { HeldBack::All };
        let awaited = if is_complete { HeldBack::None } else { HeldBack::All };
        let mut after = item.dependencies().iter();
        self.is_all
            || reaches(&item.key_values, own)
            || after.any(|other| match other {
                Other::Channel(channel) | Other::ChannelIn(_, channel) => reaches(channel, awaited),
                _ => false,
            })
    }

    fn add(&mut self, channel: &KeyValues, held_back: HeldBack) {
        let known = self.channels.entry(channel.as_bytes().into()).or_insert(held_back);
        *known = held_back.max(*known);
    }
}

/// The refused items of a batch that takes several log entries. They hold back those of later entries as they do within one.
#[derive(Debug, Default)]
pub struct RefusedItems(BTreeMap<Box<[u8]>, Behind>);

impl RefusedItems {
    /// Adds an item of this channel, with its option `in_order`.
    pub fn add(&mut self, channel: &KeyValues, in_order: Option<bool>) {
        let behind = match in_order {
            Some(true) => Behind::StrictOrder,
            Some(false) => Behind::Nothing,
            None => Behind::DefaultOrder,
        };
        let known = self.0.entry(channel.as_bytes().into()).or_default();
        *known = behind.max(*known);
    }

    /// Tells a later item what it must not overtake.
    pub fn mark(&self, item: &mut NewItem) {
        let of = |channel: &KeyValues| self.0.get(channel.as_bytes()).copied();
        let is_refused =
            |other: &Other| matches!(other, Other::Channel(it) | Other::ChannelIn(_, it) if of(it).is_some());
        item.behind = match item.dependencies().iter().any(is_refused) {
            true => Behind::Dependency,
            false => of(&item.key_values).unwrap_or_default(),
        };
    }
}

/// Adds the items of one call. If one that has a source is refused, those after it are not tried, because the last position
/// would pass it. If it has an id, its producer can deal with that, so only its channel is held back. Nor may an item get
/// ahead of a refused one if both are in strict order, or if it waits for the channel of that one.
pub(super) fn enqueue_in_order(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    items: Vec<NewItem>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Vec<Result<Enqueued, Error>> {
    let has_source = items.iter().any(|item| item.source.is_some());
    let mut stopped = Stopped::default();
    let is_strict_by_default = queues.queue_row(queue).config.defaults.in_order;
    let last = items.len().saturating_sub(1);
    let add = |(at, item): (usize, NewItem)| {
        let is_strict = item.options.in_order.unwrap_or(is_strict_by_default) && cx.has(Feature::StrictBatches);
        let (source, channel) = (item.source.as_deref().cloned(), (at < last).then(|| item.key_values.clone()));
        let has_id = source.as_ref().map(|source| source.id.is_some());
        let is_behind = match item.behind {
            Behind::Nothing => false,
            Behind::DefaultOrder => is_strict && is_strict_by_default,
            Behind::StrictOrder => is_strict,
            Behind::Dependency => true,
        };
        let is_held_back = is_behind || stopped.holds_back(&item, is_strict, cx);
        let answer = match source {
            _ if is_held_back => Err(Error::EarlierItemRefused),
            Some(source) => enqueue_from(queues, queue, source, item, limiter, cx),
            None => enqueue_one(queues, queue, item, limiter, cx),
        };
        let is_refused = !matches!(answer, Ok(_) | Err(Error::AlreadyAdded { .. }));
        if let Some(channel) = channel.filter(|_| is_refused) {
            let breaks_order = is_strict && (!is_held_back || cx.has(Feature::RefusedItemsHoldBack));
            match has_id {
                Some(false) => stopped.is_all = true,
                Some(true) => stopped.add(&channel, HeldBack::All),
                None => stopped.add(&channel, if breaks_order { HeldBack::InStrictOrder } else { HeldBack::None }),
            }
        }
        answer
    };
    let answers = items.into_iter().enumerate().map(add).collect();
    if has_source && cx.has(Feature::SourceReceipts) {
        receipts::evict(&mut queues.queue_mut(queue).receipts);
    }
    answers
}

/// Adds an item if its source has not reached its position yet.
fn enqueue_from(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    source: ItemSource,
    item: NewItem,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Result<Enqueued, Error> {
    source.validate(cx)?;
    let ItemSource { name, position, id, .. } = source;
    if let Some(last) = last_position(queues.queue_row(queue), &name)?.filter(|last| position <= *last) {
        let before = Receipts::new(Some(last));
        let receipts = queues.queue_row(queue).receipts.get(&name).unwrap_or(&before);
        let needs_receipt = id.is_some() || receipts.is_exact;
        let is_added = !needs_receipt || receipts.status(position, id) == SourceStatus::Added;
        return Err(if is_added { Error::AlreadyAdded { last } } else { Error::PositionPassed { last } });
    }
    let enqueued = enqueue_one(queues, queue, item, limiter, cx)?;
    if cx.has(Feature::SourceReceipts) {
        let receipts = receipts_mut(&mut queues.queues, queue, &name);
        receipts.record(position, id);
        receipts.is_exact |= id.is_some();
    }
    queues.queue_mut(queue).sources.insert(name, position);
    Ok(enqueued)
}
