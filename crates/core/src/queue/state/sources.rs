//! Where items come from: another system that numbers them, such as a table or a log.
//!
//! ```text
//!  the source "orders":  1  2  3  4 │ 5  6          the queue remembers: orders ► 4
//!                                   └ the next ones that are added; 1 to 4 are not added again
//! ```
//! This lasts as long as the queue. So the producer can stop at any moment, come back after days, and start with the last
//! items that it is not sure about.
//!
//! A producer that never skips an item needs no more than that. One that does, because a channel is full or an item is bad, gives
//! its items ids. It is then told that an item was added only if there is a [receipt](super::receipts) for it.

use std::collections::BTreeSet;

use willow_model::limits::{SOURCE_NAME_BYTES, SOURCE_POSITION_MAX};

use super::{
    receipts::{self, Receipts},
    rows::QueueRow,
};
use crate::{
    Context, Feature,
    limiter::Limiter,
    limits,
    queue::{Error, Queues, validate},
    table::Slot,
    types::{
        item::{ItemSource, NewItem, Other},
        queue_outcome::{Enqueued, SourceStatus},
    },
};

impl ItemSource {
    /// A position without an id and a time.
    #[must_use]
    pub fn new(name: &str, position: u64) -> Self {
        Self { name: name.into(), position, id: None, created_ms: None }
    }

    /// The 64 bits that a receipt keeps of a producer's id.
    #[must_use]
    pub fn hash_id(id: &str) -> u64 {
        let mut bytes = [0; 8];
        blake3::Hasher::new().update(id.as_bytes()).finalize_xof().fill(&mut bytes);
        u64::from_le_bytes(bytes)
    }

    pub(in crate::queue) fn validate(&self, cx: &Context) -> Result<(), Error> {
        validate::chosen_name("source.name", &self.name, SOURCE_NAME_BYTES, cx.version)?;
        validate::range("source.position", self.position, 0, SOURCE_POSITION_MAX)
    }
}

/// What the refused items of a call hold back.
#[derive(Default)]
struct Stopped {
    is_all: bool,
    /// The encoded key values of channels.
    channels: BTreeSet<Box<[u8]>>,
}

impl Stopped {
    /// Whether the item would overtake a refused one, or miss one that it must wait for.
    fn holds_back(&self, item: &NewItem) -> bool {
        let after = item.timing.iter().filter_map(|timing| timing.after.as_ref()).flat_map(|after| &after.others);
        let awaited = after.filter_map(|other| if let Other::Channel(channel) = other { Some(channel) } else { None });
        self.is_all || awaited.chain([&item.key_values]).any(|channel| self.channels.contains(channel.as_bytes()))
    }
}

impl Queues {
    /// Adds the items of one call. If one that has a source is refused, those after it are not tried, because the last position
    /// would pass it. If it has an id, its producer can deal with that, so only its channel is held back. Nor may
    /// an item in strict order get ahead of one that was refused.
    pub(in crate::queue) fn enqueue_in_order(
        &mut self,
        queue: Slot<QueueRow>,
        items: Vec<NewItem>,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> Vec<Result<Enqueued, Error>> {
        let has_source = items.iter().any(|item| item.source.is_some());
        let mut stopped = Stopped::default();
        let is_strict_by_default = self.queue_row(queue).config.defaults.in_order;
        // The channels in which an item in strict order was refused.
        let mut broken = BTreeSet::<Box<[u8]>>::new();
        let add = |item: NewItem| {
            let Some(source) = item.source.as_deref().cloned() else {
                let is_strict = item.options.in_order.unwrap_or(is_strict_by_default) && cx.has(Feature::StrictBatches);
                let channel = is_strict.then(|| item.key_values.clone());
                if stopped.holds_back(&item) || channel.as_ref().is_some_and(|of| broken.contains(of.as_bytes())) {
                    return Err(Error::EarlierItemRefused);
                }
                let answer = self.enqueue_one(queue, item, limiter, cx);
                broken.extend(channel.filter(|_| answer.is_err()).map(|of| of.as_bytes().into()));
                return answer;
            };
            let channel = source.id.map(|_| item.key_values.as_bytes().into());
            let answer = if stopped.holds_back(&item) {
                Err(Error::EarlierItemRefused)
            } else {
                self.enqueue_from(queue, source, item, limiter, cx)
            };
            match (&answer, channel) {
                (Ok(_) | Err(Error::AlreadyAdded { .. }), _) => {}
                (Err(_), Some(channel)) => drop(stopped.channels.insert(channel)),
                (Err(_), None) => stopped.is_all = true,
            }
            answer
        };
        let answers = items.into_iter().map(add).collect();
        if has_source && cx.has(Feature::SourceReceipts) {
            receipts::evict(&mut self.queue_mut(queue).receipts);
        }
        answers
    }

    /// Adds an item if its source has not reached its position yet.
    fn enqueue_from(
        &mut self,
        queue: Slot<QueueRow>,
        source: ItemSource,
        item: NewItem,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> Result<Enqueued, Error> {
        source.validate(cx)?;
        let ItemSource { name, position, id, .. } = source;
        if let Some(last) = self.last_position(queue, &name)?.filter(|last| position <= *last) {
            let before = Receipts::new(Some(last));
            let receipts = self.queue_row(queue).receipts.get(&name).unwrap_or(&before);
            let needs_receipt = id.is_some() || receipts.is_exact;
            let is_added = !needs_receipt || receipts.status(position, id) == SourceStatus::Added;
            return Err(if is_added { Error::AlreadyAdded { last } } else { Error::PositionPassed { last } });
        }
        let enqueued = self.enqueue_one(queue, item, limiter, cx)?;
        if cx.has(Feature::SourceReceipts) {
            let receipts = self.receipts_mut(queue, &name);
            receipts.record(position, id);
            receipts.is_exact |= id.is_some();
        }
        self.queue_mut(queue).sources.insert(name, position);
        Ok(enqueued)
    }

    /// `None` for a new source, if the queue has capacity for one.
    pub(in crate::queue) fn last_position(&self, queue: Slot<QueueRow>, name: &str) -> Result<Option<u64>, Error> {
        let sources = &self.queue_row(queue).sources;
        match sources.get(name) {
            None if sources.len() >= limits::SOURCES_PER_QUEUE => Err(Error::TooManySources),
            last => Ok(last.copied()),
        }
    }

    /// The receipts of a source. Call this before its last position changes.
    pub(in crate::queue) fn receipts_mut(&mut self, queue: Slot<QueueRow>, name: &str) -> &mut Receipts {
        let QueueRow { sources, receipts, .. } = self.queue_mut(queue);
        receipts.entry(name.into()).or_insert_with(|| Receipts::new(sources.get(name).copied()))
    }
}
