//! Queues, channels and items as readers see them, without lease tokens.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues, Revision};

use crate::{
    paging::Shown,
    queue::{
        Queues,
        state::{
            item_fields::due_ms_of,
            rows::{Channel, DeadLetter, Item, QueueRow, State},
        },
    },
    table::{Slot, Table},
    types::{
        attempt::ItemDetails,
        item::{Data, ItemOptions},
        payload::{HasPayload, PayloadRef},
        queue::{ChannelView, Counts, QueueView},
    },
};

pub use willow_model::words::Death;

/// An item, without its lease token.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ItemView {
    /// Its id.
    pub id: Id,
    /// The id of its channel.
    pub channel: Id,
    /// The channel's key values.
    pub key_values: KeyValues,
    /// Its state.
    pub state: ItemState,
    /// Its data, if requested.
    pub data: Option<Data>,
    /// The length of its data.
    pub data_bytes: u64,
    /// The content type of its data.
    pub content_type: Box<str>,
    /// The revision of its data.
    pub revision: Revision,
    /// Number of deliveries so far.
    pub attempts: u32,
    /// Its options.
    pub options: ItemOptions,
    /// Time since it was enqueued, in ms.
    pub age_ms: u64,
    /// Time until it is due, in ms.
    pub due_in_ms: Option<u64>,
    /// Time until it expires, in ms.
    pub expires_in_ms: Option<u64>,
    /// Remaining lease, in ms.
    pub lease_expires_in_ms: Option<u64>,
    /// The name of the consumer that has it.
    pub consumer: Option<Box<str>>,
    /// The reason for its last failure.
    pub reason: Option<Box<str>>,
    /// Why it is a dead letter.
    pub death: Option<Death>,
    /// The trace to which it belongs.
    #[serde(rename = "+4 trace")]
    pub trace: Option<Arc<str>>,
    /// How far the work is, as its consumer has said.
    #[serde(rename = "+5 progress")]
    pub progress: Option<Box<str>>,
    /// The items that must end before it is due.
    #[serde(rename = "+5 after")]
    pub after: Vec<Id>,
    /// Whether it is delivered even if one of them fails.
    #[serde(rename = "+6 ignores_failures")]
    pub ignores_failures: bool,
    /// How long it has waited since it was due, in ms. If a consumer has it, this is how long it had waited before.
    #[serde(rename = "+7 waited_ms")]
    pub waited_ms: Option<u64>,
    /// How long its consumer has had it, in ms.
    #[serde(rename = "+7 worked_ms")]
    pub worked_ms: Option<u64>,
    /// Its position if the most urgent items come first, and then the oldest. The first number is 0 if it goes before all
    /// priorities.
    #[serde(rename = "+7 turn")]
    pub turn: (u64, u64),
    /// Whether it waits at the front of its queue.
    #[serde(rename = "+12 is_in_front")]
    pub is_in_front: bool,
    /// Its data, if requested and in the payload store. Then `data` is `None`.
    #[serde(rename = "+13 payload")]
    pub payload: Option<PayloadRef>,
    /// Its groups and its earlier attempts. Checkpoint and traceback count as data.
    #[serde(rename = "+14 details")]
    pub details: Option<Box<ItemDetails>>,
    /// The version of the worker that has it.
    #[serde(rename = "+21 version")]
    pub version: Option<Arc<str>>,
}

impl HasPayload for ItemView {
    fn payload(&self) -> Option<PayloadRef> {
        self.payload
    }

    fn set_loaded(&mut self, data: Data) {
        (self.data, self.payload) = (Some(data), None);
    }
}

/// The state of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ItemState {
    /// Due, and not delivered yet.
    Waiting,
    /// Not due yet.
    Delayed,
    /// Delivered; its lease is running.
    InFlight,
    /// A dead letter.
    Dead,
    /// Delivered, but cancelled since. Its consumer is told with its next call. Lists find it among the items in flight.
    Cancelled,
}

impl ItemView {
    /// The same item, with its data only if requested.
    pub(in crate::queue) fn only_with(mut self, data: bool) -> Self {
        if let Some(details) = self.details.as_mut().filter(|_| !data) {
            details.past.checkpoint = None;
            details.past.drop_tracebacks();
        }
        Self { data: self.data.filter(|_| data), payload: self.payload.filter(|_| data), ..self }
    }
}

/// Items that are read to find the age of the oldest one. In longer channels, the first ones are nearly always the
/// oldest.
pub(crate) const OLDEST_LOOKED_AT: usize = 1000;
/// Dependents that the view of a group names.
const DEPENDENTS_NAMED: usize = 10;

pub(in crate::queue) fn queue_view(queues: &Queues, slot: Slot<QueueRow>) -> QueueView {
    let (row, state) = (queues.queue_row(slot), queues.state(slot));
    QueueView {
        id: row.id,
        name: row.name.clone(),
        key_values: row.key_values.clone(),
        config: row.config.clone(),
        revision: row.revision,
        deleting: row.deleting && row.moved_to.is_none(),
        moved_to: row.moved_to,
        pauses: row.pauses.iter().map(|pause| (pause.kind, pause.query.clone())).collect(),
        counts: state.counts,
        channels: state.index.len() as u64,
        dead_letters: state.dead_letters_by_age.len() as u64,
        consumers_waiting: state.consumers_waiting(),
        data_bytes: state.data_bytes,
        pause_ends_ms: row.pauses.iter().map(|pause| pause.until_ms).collect(),
        finished: queues.records.add_finished(slot, queues.finished.counts(&queues.queues, slot)),
        records: queues.records.counts(slot),
        ties: queues.ties.of_queue(row.id) + queues.finished.members(slot),
    }
}

pub(in crate::queue) fn channel_view(channel: &Channel, items: &Table<Item>, now_ms: u64) -> ChannelView {
    let state = &channel.state;
    ChannelView {
        id: channel.id,
        key_values: channel.key_values.clone(),
        metadata: channel.metadata(),
        taints: channel.taints().to_vec(),
        revision: channel.revision,
        counts: Counts {
            waiting: state.waiting.len() as u64,
            delayed: state.delayed.len() as u64,
            in_flight: state.in_flight.len() as u64,
        },
        oldest_waiting_ms: oldest_waiting(items, channel).map(|at_ms| now_ms.saturating_sub(at_ms)),
        idle_ms: channel.last_delivery().map(|at_ms| now_ms.saturating_sub(at_ms)),
    }
}

/// When the oldest waiting item of a channel was enqueued.
pub(super) fn oldest_waiting(items: &Table<Item>, channel: &Channel) -> Option<u64> {
    let waiting = channel.state.waiting.iter().take(OLDEST_LOOKED_AT);
    waiting.map(|entry| items[entry.item].enqueued_ms).min()
}

pub(super) fn item_view(queues: &Queues, slot: Slot<Item>, now_ms: u64) -> ItemView {
    let item = queues.item_row(slot);
    let channel @ Channel { id, key_values, .. } = queues.channel_row(item.channel);
    let view = ItemView { turn: item.turn(Some(channel)), ..show(queues, item, now_ms) };
    let state = if queues.extra(slot).is_cancelled { ItemState::Cancelled } else { view.state };
    let started_ms = queues.started_ms(slot);
    let is_due = !matches!(item.state, State::Delayed { .. });
    let waited_ms = is_due.then(|| started_ms.unwrap_or(now_ms).saturating_sub(queues.due_since_ms(slot)));
    let worked_ms = started_ms.map(|started_ms| now_ms.saturating_sub(started_ms));
    let is_in_front = item.is_in_front() && !matches!(item.state, State::InFlight(_));
    let newer_options = started_ms.is_none().then(|| queues.newer_options(item)).flatten();
    let (options, progress) =
        (newer_options.unwrap_or(view.options), view.progress.or_else(|| queues.item_groups.progress_of_map(item)));
    ItemView {
        channel: *id,
        key_values: key_values.clone(),
        state,
        waited_ms,
        worked_ms,
        is_in_front,
        options,
        progress,
        ..view
    }
}

pub(super) fn dead_letter_view(queues: &Queues, slot: Slot<DeadLetter>, now_ms: u64) -> ItemView {
    let letter = queues.dead_letter(slot);
    let view = ItemView {
        after: without_groups(&letter.item, letter.item.dependencies()),
        ..show(queues, &letter.item, now_ms)
    };
    let (channel, key_values) = (letter.channel, letter.key_values.clone());
    let due_in_ms = letter.item.due_ms_after_redrive(now_ms).map(|due_ms| due_ms - now_ms);
    let (state, death) = (ItemState::Dead, Some(letter.death));
    // The expiry has passed or no longer matters.
    ItemView { channel, key_values, state, death, due_in_ms, expires_in_ms: None, ..view }
}

/// Some of the items that wait for a group, each with the name of its queue.
pub(in crate::queue) fn named_dependents(queues: &Queues, group: Id) -> Vec<(Box<str>, Id)> {
    let with_queue = |item| Some((queues.queue_row(queues.find_anywhere(item)?.0).name.clone(), item));
    queues.ties.readers_of(group).take(DEPENDENTS_NAMED).filter_map(with_queue).collect()
}

pub(in crate::queue) fn state_of(item: &Item) -> ItemState {
    match item.state {
        State::Waiting => ItemState::Waiting,
        State::Delayed { .. } => ItemState::Delayed,
        State::InFlight(_) => ItemState::InFlight,
    }
}

fn without_groups(item: &Item, dependencies: &[Id]) -> Vec<Id> {
    let is_group =
        |id: &Id| item.rare.notes.iter().flat_map(|notes| &notes.awaited_groups).any(|(group, _)| group == id);
    dependencies.iter().copied().filter(|id| !is_group(id)).collect()
}

/// Everything except the data from its channel.
pub(super) fn show(queues: &Queues, item: &Item, now_ms: u64) -> ItemView {
    let lease = if let State::InFlight(lease) = &item.state { Some(lease) } else { None };
    let left = |at_ms: u64| at_ms.saturating_sub(now_ms);
    let (content_type, trace) = item.content_type_and_trace();
    ItemView {
        id: item.id,
        channel: item.id,
        key_values: KeyValues::none(),
        state: state_of(item),
        data: item.payload.is_none().then(|| item.data.clone()),
        payload: item.payload.as_deref().copied(),
        data_bytes: item.data_bytes(),
        content_type,
        revision: item.revision,
        attempts: item.attempts,
        options: (*item.options).clone(),
        age_ms: now_ms.saturating_sub(item.enqueued_ms),
        due_in_ms: due_ms_of(item, now_ms).map(left),
        expires_in_ms: item.rare.expires_ms.map(left),
        lease_expires_in_ms: lease.map(|lease| left(lease.expires_ms)),
        consumer: lease.and_then(|lease| lease.consumer.clone()),
        progress: lease.and_then(|lease| lease.progress.clone()),
        reason: item.rare.reason.clone(),
        death: None,
        trace,
        after: without_groups(item, item.waits_for()),
        ignores_failures: item.ignores_failures(),
        waited_ms: None,
        worked_ms: None,
        turn: item.turn(None),
        is_in_front: false,
        details: queues.details_of(item),
        version: lease.and_then(|lease| lease.version.clone()),
    }
}

impl Shown for QueueView {
    fn bytes(&self) -> usize {
        let queries = self.pauses.iter().filter_map(|(_, query)| query.as_ref());
        let labels = self.key_values.as_ref().map_or(0, |key_values| key_values.as_bytes().len());
        labels + queries.map(|query| query.to_json().len()).sum::<usize>()
    }
}

impl Shown for ChannelView {
    fn bytes(&self) -> usize {
        let metadata = self.metadata.as_ref().map_or(0, |metadata| metadata.as_bytes().len());
        let taints = self.taints.iter().map(|taint| taint.key.len() + taint.value.len());
        self.key_values.as_bytes().len() + metadata + taints.sum::<usize>()
    }

    fn rows(&self) -> usize {
        // To find the age of the oldest item.
        usize::try_from(self.counts.waiting).unwrap_or(usize::MAX).min(OLDEST_LOOKED_AT)
    }
}

impl Shown for ItemView {
    fn bytes(&self) -> usize {
        let data = crate::payload::length(self.data.as_deref().unwrap_or_default(), self.payload.as_ref());
        let defaults =
            self.data.as_ref().and_then(|_| self.options.job.as_ref()?.defaults.as_deref()).map_or(0, str::len);
        self.key_values.as_bytes().len()
            + data
            + defaults
            + self.details.as_ref().map_or(0, |details| details.past.bytes())
    }
}
