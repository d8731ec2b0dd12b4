//! Adds items, or updates waiting ones.

mod in_order;

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues, Kind, limits::WEIGHT_UNIT};

use crate::{
    Context, Feature, LogVersion, Reply,
    ids::Selector,
    limiter::{Costs, Limiter},
    queue::{
        Error, PauseKind, Position, QueueState, Queues,
        dispatch::{oversized_items::set_aside_if_oversized, owners::want_back_if_wanted},
        item_groups::members::{check_duplicate_is_member, member_added, notes_for, same_member},
        item_groups::merges::same_merge,
        state::{
            byte_limit::check_bytes,
            dependencies::{check_deadlock_in_order, ended::unknown_channels, held_state, hold_for},
            group_cycles::check_group_cycle,
            history::add,
            idempotency_keys::{self, fingerprint},
            items::{due, earlier, is_due, raise_priority},
            pauses,
            positions::position_at,
            rows::{Channel, ContentType, Held, Item, ItemNotes, QueueRow, Rare, RareFields, State},
            strict_order::note_strict_order,
            waiting_items::check_waiting_items,
        },
        validate,
    },
    table::{Slot, Table},
    types::{
        item::{Behind, Data, ItemOptions, NewItem, Period, SomeItemOptions},
        queue_outcome::{Enqueued, How, Outcome},
    },
};
pub use in_order::RefusedItems;
use in_order::enqueue_in_order;

/// Adds items. Each has its own result. If one is refused, the others are still added, unless it has a source.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Enqueue {
    /// The queue.
    pub queue: Selector,
    /// 1 to [`crate::limits::BATCH_ITEMS`] items.
    pub items: Vec<NewItem>,
}

declare! {
    Enqueue as it;
    since: it.items.iter().map(NewItem::since).fold(Feature::OncePerPeriod.since_if(it.has_period()), Ord::max),
    cost: ApplyCost::units(it.items.len()),
    new_keys: it.items.iter().map(|item| &item.key_values),
    growth: Growth::Grows,
    payloads: Payloads::Items,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Custom(it.items.first().map(|item| ("item", &item.key_values))),
    if_match: None,
    journal: None,
}

impl Enqueue {
    /// Whether one of the items is added once in a period.
    pub(crate) fn has_period(&self) -> bool {
        self.items.iter().any(NewItem::has_period)
    }

    /// The same request without the times of its periods. A client may retry it after midnight.
    pub(crate) fn without_times(mut self) -> Self {
        self.items.iter_mut().for_each(NewItem::forget_period);
        self
    }

    pub(in crate::queue) fn apply(self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        validate::batch("items", self.items.len())?;
        let answers = enqueue_in_order(queues, queue, self.items, limiter, cx);
        if queues.queue_row(queue).config.max_bytes.or(queues.max_bytes).is_some() {
            queues.trim_finished(queue, cx);
            queues.trim_records(queue, cx);
        }
        Ok(Outcome::Enqueued(answers).into())
    }
}

impl NewItem {
    /// An item with the queue's defaults. It is available at once and does not expire.
    #[must_use]
    pub fn new(key_values: KeyValues, data: Data, content_type: &str) -> Self {
        Self {
            key_values,
            data,
            content_type: content_type.into(),
            options: SomeItemOptions::default(),
            delay_ms: 0,
            expires_in_ms: None,
            idempotency_key: None,
            trace: None,
            timing: None,
            source: None,
            costs: Costs::NONE,
            member: None,
            declared: None,
            on_failure: None,
            copy_of: None,
            behind: Behind::Nothing,
            read_from: None,
        }
    }

    fn postpone_max_ms(&self) -> Option<u64> {
        self.timing.as_ref().and_then(|timing| timing.postpone_max_ms)
    }

    /// Its `due_at`, unless a delay holds it back, too.
    fn due_at_ms(&self) -> Option<u64> {
        self.timing.as_ref()?.due_ms.filter(|_| self.delay_ms == 0)
    }

    /// The state of the item if it is added now.
    fn state(&self, cx: &Context) -> State {
        let due_ms = self.timing.as_ref().and_then(|timing| timing.due_ms);
        match due_ms.filter(|due_ms| *due_ms > cx.after(self.delay_ms)) {
            Some(due_ms) => State::Delayed { due_ms },
            None => due(self.delay_ms, cx),
        }
    }

    /// Makes its delay and its expiry count from its creation in its source.
    fn subtract_age(&mut self, cx: &Context) {
        let Some(created_ms) = self.source.as_ref().and_then(|source| source.created_ms) else { return };
        let age_ms = cx.after(0).saturating_sub(created_ms);
        self.delay_ms = self.delay_ms.saturating_sub(age_ms);
        self.expires_in_ms = self.expires_in_ms.map(|ms| ms.saturating_sub(age_ms));
        if self.expires_in_ms == Some(0) {
            // Its timer makes it a dead letter. Until then, no consumer may get it.
            self.delay_ms = 1;
        }
    }

    pub(super) fn forget_period(&mut self) {
        if self.has_period() {
            self.idempotency_key = Some("".into());
        }
    }

    /// Whether it is added once in a period.
    fn has_period(&self) -> bool {
        self.idempotency_key.as_deref().and_then(Period::of_key).is_some()
    }
}

pub(super) fn enqueue_one(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    mut new: NewItem,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Result<Enqueued, Error> {
    validate::item(&new, cx)?;
    new.subtract_age(cx);
    if cx.has(Feature::ReservedKeys) {
        validate::key_values(&new.key_values)?;
    }
    queues.check_handler(&queues.queue_row(queue).name, new.on_failure.as_deref())?;
    let options = options_of(&queues.queues[queue], &mut queues.queue_states[queue], &new, cx.version)?;
    if new.postpone_max_ms().is_some() && !options.updatable {
        return Err(validate::out_of_bounds("updatable", "true, because `postpone_max_ms` is given"));
    }
    let id = Id::derive(Kind::Channel, Some(queues.queue_row(queue).id), new.key_values.as_bytes());
    // In the first version of the log, callers could choose such a key themselves.
    let period = new.idempotency_key.as_deref().filter(|_| cx.has(Feature::OncePerPeriod)).and_then(Period::of_key);
    let key = match period {
        Some(period) => Some((period.key_of(id, cx.clock_ms)?, [None; 2])),
        None => new.idempotency_key.clone().map(|key| {
            (
                key,
                new.forms()
                    .map(|data| Some(fingerprint(id, data?)).filter(|_| cx.has(Feature::IdempotencyFingerprints))),
            )
        }),
    };
    if let Some(key) = &key
        && let Some(known) = first_reply(queues, queue, key, &new, cx)?
    {
        check_duplicate_is_member(queues, &new, known.item)?;
        return Ok(Enqueued { how: How::Duplicate, ..known.clone() });
    }
    if let Some(known) = same_member(queues, queue, id, &new)?.or_else(|| same_merge(queues, id, &new, cx)) {
        return Ok(known);
    }
    if period.is_some() {
        queues.idempotency_keys.check_capacity_for_period(queues.queue_row(queue).created)?;
    }
    let enqueued = add_or_update(queues, queue, id, new, options, limiter, cx)?;
    if let Some(key) = key {
        queues.idempotency_keys.forget_old(cx.now_ms);
        queues.idempotency_keys.remember(queues.queue_row(queue).created, key, enqueued.clone(), cx);
    }
    Ok(enqueued)
}

/// The reply to the first use of an idempotency key, also if a deployment has renamed or moved the task since.
fn first_reply<'a>(
    queues: &'a Queues,
    queue: Slot<QueueRow>,
    key: &idempotency_keys::Key,
    new: &NewItem,
    cx: &Context,
) -> Result<Option<&'a Enqueued>, Error> {
    let own = queues.idempotency_keys.first_reply(queues.queue_row(queue).created, key, cx);
    if matches!(own, Ok(Some(_))) || new.has_period() {
        return own;
    }
    let other = queues.other_channels(queue, &new.key_values).find_map(|(queue, keys)| {
        let row = queues.queue_row(queue);
        let channel = Id::derive(Kind::Channel, Some(row.id), keys.as_bytes());
        queues.idempotency_keys.first_reply_in((row.created, channel), new, cx)
    });
    other.map_or(own, |known| Ok(Some(known)))
}

/// `id` is that of the item's channel.
fn add_or_update(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    id: Id,
    new: NewItem,
    options: Arc<ItemOptions>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Result<Enqueued, Error> {
    let channel = queues.channels.slot(&id);
    if is_draining(queues.queue_row(queue), &queues.channels, id, channel, &new) {
        return Err(Error::Draining);
    }
    if let Some(known) = new.timing.as_ref().and_then(|timing| timing.newest_known) {
        let ended = queues.histories.last_of_channel(queue, &new.key_values).map(|last| last.revision);
        let newest = channel.and_then(|channel| queues.channel_row(channel).newest()).max(ended);
        newest.filter(|newest| *newest > known).map_or(Ok(()), |current| Err(Error::RevisionMismatch { current }))?;
    }
    let updated = channel.and_then(|channel| queues.channel_row(channel).state.updatable);
    let updated = updated.filter(|_| new.copy_of.is_none() || options.updatable);
    if let Some(newer) = updated.filter(|_| new.copy_of.is_some()).map(|slot| queues.item_row(slot)) {
        return Ok(Enqueued::new(newer.id, id, newer.revision, How::Duplicate));
    }
    let after = new.timing.as_ref().and_then(|timing| timing.after.as_ref());
    let held = hold_for(queues, queue, after, updated, cx)?;
    if let Some(updated) = updated.filter(|_| options.in_order && cx.has(Feature::UnbrokenOrder)) {
        check_deadlock_in_order(&queues.channels, &queues.items, updated, held.as_deref(), cx)?;
    }
    let notes = notes_for(queues, queue, &new, held.as_deref())?;
    let membership = notes.as_ref().and_then(|notes| notes.membership);
    check_group_cycle(queues, membership, updated, held.as_deref(), channel.filter(|_| options.in_order), cx)?;
    let replaced = updated.map_or(0, |updated| queues.item_row(updated).data_bytes());
    check_bytes(queues, queue, new.data.len() as u64, replaced)?;
    let has_count = after.is_some() && cx.has(Feature::VerifiedDependencies);
    let unknown_after = after.and_then(|after| unknown_channels(queues, queue, &after.others, cx));
    let due_at_ms = new.due_at_ms();
    let mut enqueued = match updated {
        Some(slot) => update_item(queues, slot, new, options, (held, notes), cx),
        None => {
            check_waiting_items(&queues.queues, queue, &new.key_values, limiter, cx)?;
            add_item(queues, queue, (id, channel), new, options, (held, notes), cx)?
        }
    };
    if let Some(slot) = queues.items.slot(&enqueued.item) {
        let channel = queues.item_row(slot).channel;
        enqueued.waits_for = has_count.then(|| queues.item_row(slot).waits_for().len() as u32);
        enqueued.unknown_after = unknown_after;
        queues.note_due_at(slot, due_at_ms, cx);
        if let Some(exceeded) = set_aside_if_oversized(queues, slot, limiter, cx) {
            enqueued.max_weight = exceeded.get(WEIGHT_UNIT);
            enqueued.is_too_costly = exceeded.iter().any(|(unit, _)| unit != WEIGHT_UNIT);
        }
        if let Some(membership) = membership {
            member_added(queues, slot, membership, cx);
        }
        queues.update_channel(channel, limiter, cx);
        want_back_if_wanted(queues, channel, limiter, cx);
    }
    Ok(enqueued)
}

/// Replaces the data and options of a waiting updatable item. The item keeps its id, its position and its age. It is postponed
/// only if the new one wants this, and keeps its priority if that is higher.
fn update_item(
    queues: &mut Queues,
    slot: Slot<Item>,
    new: NewItem,
    options: Arc<ItemOptions>,
    (held, notes): (Option<Box<Held>>, Option<Box<ItemNotes>>),
    cx: &mut Context,
) -> Enqueued {
    let channel = queues.item_row(slot).channel;
    let queue = queues.channel_row(channel).queue;
    let content_type = ContentType(queues.state_mut(queue).content_types.share(new.content_type.clone()));
    queues.unlink_item(slot, cx);
    let revision = cx.next_revision();
    let item = queues.item_mut(slot);
    let (expired_before, failures) = (item.rare.expires_ms, item.attempts);
    let is_first_version = !cx.has(Feature::UpdateKeepsUrgency);
    let latest_ms = new.postpone_max_ms().map(|ms| item.enqueued_ms.saturating_add(ms));
    let state = match (&item.state, new.state(cx), latest_ms) {
        (_, new_state, _) if is_first_version => new_state,
        (State::Delayed { .. }, State::Delayed { due_ms }, Some(latest_ms)) if latest_ms > cx.now_ms => {
            State::Delayed { due_ms: due_ms.min(latest_ms) }
        }
        (old_state, new_state, _) => earlier(old_state, new_state),
    };
    let state = held_state(state, held.is_some(), cx);
    let is_due_now = is_due(&state) && !is_due(&item.state);
    (item.state, item.rare) = (state, rare_fields(&new, (held, notes), cx));
    let priority = item.options.priority;
    item.revision = revision;
    (item.attempts, item.expired_leases) = (0, 0);
    (item.data, item.payload) = cx.store(new.data);
    item.content_type = content_type;
    if options.in_order && !item.options.in_order && cx.has(Feature::UnbrokenOrder) {
        // It joins the strict order now, so it must not pass those that are in it.
        item.position = position_at(Position::Back, revision);
    }
    (item.options, item.is_oversized) = (options, false);
    if !is_first_version {
        raise_priority(&mut item.options, priority);
    }
    let (id, expires_ms) = (item.id, item.rare.expires_ms);
    let timer = crate::context::timer::Timer::ItemExpiry(slot.tag());
    if let Some(at_ms) = expired_before {
        cx.timers.clear(at_ms, timer);
    }
    if let Some(at_ms) = expires_ms {
        cx.timers.set(at_ms, timer);
    }
    queues.link_item(slot, cx);
    note_strict_order(&mut queues.channels, &queues.items[slot], cx);
    if !is_first_version {
        queues.change_extra(slot, |extra| {
            extra.earlier_failures = extra.earlier_failures.saturating_add(failures);
            extra.added_by = cx.identity;
        });
    }
    if is_due_now {
        queues.note_due(slot, cx);
    }
    Enqueued::new(id, queues.channel_row(channel).id, revision, How::Updated)
}

fn add_item(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    (id, channel): (Id, Option<Slot<Channel>>),
    new: NewItem,
    options: Arc<ItemOptions>,
    (held, notes): (Option<Box<Held>>, Option<Box<ItemNotes>>),
    cx: &mut Context,
) -> Result<Enqueued, Error> {
    let counts = queues.state(queue).counts;
    if let Some(max_items) = queues.queue_row(queue).config.max_items
        && counts.waiting + counts.delayed + counts.in_flight >= max_items
    {
        return Err(Error::QueueFull { max_items });
    }
    let state = held_state(new.state(cx), held.is_some(), cx);
    let rare = rare_fields(&new, (held, notes), cx);
    let channel = match channel {
        Some(channel) => channel,
        None => queues.create_channel(queue, id, new.key_values, cx),
    };
    let revision = cx.next_revision();
    let item_id = crate::queue::item_id(id, revision, cx.value_hash, cx.id_salt);
    let content_type = ContentType(queues.queue_states[queue].content_types.share(new.content_type));
    let (data, payload) = cx.store(new.data);
    let slot = queues.insert_item(
        Item {
            id: item_id,
            channel,
            attempts: 0,
            sequence: revision,
            position: position_at(Position::Back, revision),
            revision,
            enqueued_ms: cx.now_ms,
            expired: false,
            state,
            data,
            content_type,
            options,
            is_oversized: false,
            expired_leases: 0,
            payload,
            rare,
        },
        cx,
    );
    if cx.identity.is_some() {
        queues.change_extra(slot, |extra| extra.added_by = cx.identity);
    }
    queues.histories.count(queue, cx, |minute| add(&mut minute.enqueued));
    Ok(Enqueued::new(item_id, id, revision, How::Created))
}

fn rare_fields(new: &NewItem, (after, notes): (Option<Box<Held>>, Option<Box<ItemNotes>>), cx: &Context) -> Rare {
    // In an older log, snapshots have no field for it.
    let trace = new.trace.clone().filter(|_| cx.has(Feature::ItemTraces));
    RareFields { expires_ms: new.expires_in_ms.map(|ms| cx.after(ms)), reason: None, trace, after, notes }.into()
}

fn is_draining(
    row: &QueueRow,
    channels: &Table<Channel>,
    id: Id,
    channel: Option<Slot<Channel>>,
    new: &NewItem,
) -> bool {
    let mut pauses = row.pauses.iter().filter(|pause| pause.kind == PauseKind::Enqueue);
    let channel = channel.map(|slot| &channels[slot]);
    pauses.any(|pause| pause.query.as_ref().is_none_or(|query| pauses::holds(query, id, &new.key_values, channel)))
}

/// The item's options. Those that it does not set come from the queue's defaults.
fn options_of(
    row: &QueueRow,
    state: &mut QueueState,
    new: &NewItem,
    version: LogVersion,
) -> Result<Arc<ItemOptions>, Error> {
    let mut options = row.config.defaults.with(&new.options);
    options.costs = new.costs.clone();
    options.max_runtime_ms.take_if(|ms| *ms == 0);
    // Each member of a group must run, whatever the default of the queue is.
    options.updatable &= new.member.is_none();
    if version.has(Feature::Declarations) {
        new.declared.iter().try_for_each(|declared| validate::check_job_declaration(declared, &row.config.defaults))?;
        options.make_job(new, row);
    }
    validate::options(&options, version)?;
    Ok(state.options.share(options))
}
