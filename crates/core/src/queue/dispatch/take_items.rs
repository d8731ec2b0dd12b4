//! Takes items for a consumer.
//!
//! It picks the best channel in the consumer's order and claims capacity under its limits. If a limit or a pause blocks the
//! channel, it picks the next one. So it ends with items, or when no available channel matches. Each blocked channel
//! leaves the ready ones, or closes its set. So it is not tried again until something has changed. Work that a limit guarantees
//! capacity to may go first (`owners.rs`), and so may a channel whose turn it is under one of the limits (`overtaking.rs`).

use willow_model::{Id, KeyValues};

use super::{
    asked_channels::mark_asked,
    blocked_lists::awaited_by,
    crash_suspects::delay_suspect,
    denials::{Found, hold_back},
    denied_polls::{note_denied, note_waiting_claims, reserve_for_poll},
    fair_keys::use_fair_key,
    heavy_items::reserve_for_heavier,
    lapsed_claims::withdraw_polled_owners,
    limit_turns::{cursor_names, note_turn, rival_before},
    next_turn::{Asker, Entrant},
    oversized_items::restore_oversized_item,
    overtaking::{Verdict, compare},
    owners::{owner_before, request_for_lease, want_back_if_wanted},
    owners_first::put_owner_ahead_of,
    pick_channel::pick_channel,
    picker::{Pick, Picker},
    polls::kept_channel,
    sides::{Candidate, is_served},
    waiting_claims::{claim_of, note_denial, renew_claim, unused_claim},
};
use crate::{
    Context, Feature,
    declaration::ApplyCost,
    limiter::Limiter,
    limits,
    paging::draw::mix,
    queue::{
        Queues,
        state::{
            pauses::pause_of,
            rows::{BlockedBy, Channel, ChannelScan, Item, LimitHistory, QueueRow, State},
        },
    },
    table::{Slot, Table},
    types::{
        dequeue::{Dequeue, Order},
        queue_outcome::Delivery,
    },
};

/// After this many bytes of data, a dequeue takes no more items. The whole answer is in memory, and 1000 items of 1 MiB
/// would need a gigabyte.
pub(super) const DEQUEUE_BYTES: usize = 16 * 1024 * 1024;
/// The cost of delivering an item, in rows: some 5 µs. So one call gets 400 items at most.
const DELIVERED: usize = 40;
/// Rows that are read to find the channel of one item, if the first channels match.
const FOUND: usize = 8;

/// Who wants items, and from which channels.
#[derive(Debug)]
pub(in crate::queue) struct TakeRequest<'a> {
    pub(in crate::queue) dequeue: &'a Dequeue,
    /// Random bits of the consumer.
    pub(in crate::queue) seed: u64,
    pub(in crate::queue) scope: Scope,
    /// Where an earlier search stopped.
    pub(in crate::queue) scan: Option<Box<ChannelScan>>,
    pub(in crate::queue) asker: Asker,
}

impl<'a> TakeRequest<'a> {
    pub(in crate::queue) const fn of_newcomer(dequeue: &'a Dequeue, seed: u64) -> Self {
        Self { dequeue, seed, scope: Scope::All, scan: None, asker: Asker::Newcomer }
    }
}

/// The channels that a request tries.
#[derive(Clone, Copy, Debug)]
pub(in crate::queue) enum Scope {
    /// All that match, in the consumer's order.
    All,
    /// Like `All`. This channel matches, and is taken if nothing better is found soon.
    Offered(Slot<Channel>),
    /// Like `Offered`, but it stops after one try.
    Best(Slot<Channel>),
    /// This channel, and no other.
    Only(Slot<Channel>),
    /// Like `Only`, for the work of a share, which uses up no turn.
    Owner(Slot<Channel>),
}

impl Scope {
    fn pick(self, queues: &mut Queues, picker: &mut Picker<'_>, has_tried: bool, cx: &mut Context) -> Pick {
        match self {
            Self::Only(_) | Self::Owner(_) if has_tried => Pick::Nothing,
            Self::Only(channel) | Self::Owner(channel) => Pick::Channel(channel),
            Self::Best(_) if has_tried => Pick::Later,
            _ if has_tried && cx.work.is_spent() => Pick::Later,
            _ => pick_channel(queues, picker, cx),
        }
    }

    /// The channel that is known to match.
    pub(super) const fn channel(self) -> Option<Slot<Channel>> {
        match self {
            Self::All => None,
            Self::Offered(channel) | Self::Best(channel) | Self::Only(channel) | Self::Owner(channel) => Some(channel),
        }
    }
}

/// The result of taking items.
#[derive(Debug, Default)]
pub(in crate::queue) struct Taken {
    pub(in crate::queue) items: Vec<Delivery>,
    /// Whether the search is complete: nothing more is available, or enough was taken.
    pub(in crate::queue) is_done: bool,
    /// Where to continue, if not.
    pub(in crate::queue) scan: Option<Box<ChannelScan>>,
    /// Who goes before the next item of an [`Asker::Contender`].
    pub(in crate::queue) yields_to: Option<Candidate>,
}

/// What has come of a picked channel.
enum Claim {
    /// Its next item counts under this counter, and in these windows of rate limits. The channel stays in the list of this bucket.
    Granted(KeyValues, Box<[Id]>, Option<Id>),
    /// The channel is blocked, or has another next item now.
    PickAgain,
    /// Its next item must not be prefetched. No later item is either, or it might never get a free slot.
    NeedsFreeSlot,
    /// It is the turn of this channel.
    Instead(Slot<Channel>),
    /// It is the turn of another consumer.
    Yield(Candidate),
}

impl Dequeue {
    /// Its rows are enough to deliver `max_items` items which are easy to find.
    pub(in crate::queue) fn apply_cost(&self) -> ApplyCost {
        let rows = usize::try_from(self.max_items).unwrap_or(usize::MAX).saturating_mul(DELIVERED + FOUND);
        // To deliver an item takes longer than to add it.
        ApplyCost { units: 3 * self.max_items as usize, reserved_rows: rows.min(limits::COMMAND_ROWS) }
    }
}

/// Takes up to `max_items` items. It takes fewer if nothing more is available, if the answer is large already, or
/// if the entry has no time left.
pub(in crate::queue) fn take_items(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    request: TakeRequest<'_>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Taken {
    let TakeRequest { dequeue, seed, scope, scan, asker } = request;
    let mut taken = Taken { is_done: true, ..Taken::default() };
    if !is_served(queues, queue) {
        return taken;
    }
    if let Order::Fair(fair) = &dequeue.order {
        use_fair_key(queues, queue, &fair.key, cx);
    }
    let mut picker = Picker::new(queue, dequeue, queues.state(queue), &mut cx.work);
    (picker.seed, picker.entropy) = (seed, mix(cx.entropy, seed));
    let cursors = cursor_names(&queues.queues, queue, dequeue, cx);
    picker.start_at(&cursors, &queues.cursors, cx);
    picker.offered = scope.channel();
    picker.scan = scan.map(|scan| *scan);
    let (mut bytes, mut tries, mut has_claimed) = (0, 0, false);
    let request = request_for_lease(dequeue, limiter, cx);
    while taken.items.len() < dequeue.items_at_once() && bytes < DEQUEUE_BYTES {
        let picked = match scope.pick(queues, &mut picker, tries > 0, cx) {
            Pick::Channel(channel) => channel,
            Pick::Nothing => break,
            Pick::Later => {
                taken.is_done = false;
                break;
            }
        };
        tries += 1;
        // A batch fills before others are served.
        let asker = if dequeue.batch.is_some() && !taken.items.is_empty() { Asker::Newcomer } else { asker };
        let (channel, takes_turn, claim) = try_picked(queues, (picked, scope, asker), &mut picker, limiter, cx);
        let (counter, windows, list) = match claim {
            Claim::Granted(counter, windows, list) => (counter, windows, list),
            Claim::PickAgain | Claim::Instead(_) => continue,
            Claim::NeedsFreeSlot => break,
            Claim::Yield(other) => {
                (taken.yields_to, taken.is_done) = (Some(other), false);
                break;
            }
        };
        cx.work.spend(DELIVERED);
        let unused = unused_claim(queues, channel, cx);
        has_claimed |= queues.waiting_claims.forget_limits(&mut queues.channels, channel).is_some();
        queues.channel_mut(channel).state.counter = Some(counter);
        let stop = takes_turn.then(|| picker.stop_from(picker.cursor, queues.channel_row(picked)));
        let nonce = mix(u128::from(picker.entropy), tries);
        let Some(item) = queues.deliver_next_item(channel, dequeue, (request.clone(), windows), nonce, cx) else {
            debug_assert!(false, "a channel in a pool has an item to deliver");
            break;
        };
        place_after_start(queues, channel, (unused, list), limiter, cx);
        picker.took(channel, queues.channels.get(channel), stop);
        if channel != picked {
            picker.forget_found();
        }
        taken.items.extend(delivery_view(queues, item, cx));
        bytes += taken.items.last().map_or(0, Delivery::bytes);
    }
    if let Some(last) = picker.cursor.filter(|_| !taken.items.is_empty()) {
        cursors.into_iter().for_each(|name| queues.cursors.advance(name, last, cx));
    }
    taken.scan = picker.scan.take().map(Box::new);
    count_as_poll(queues, (asker, taken.items.len()), &mut picker, limiter, cx);
    if has_claimed && limiter.has_shares() && taken.items.len() == dequeue.items_at_once() {
        withdraw_polled_owners(queues, queue, dequeue, limiter, cx);
    }
    taken
}

/// A request has got so many items. It may reserve capacity for those that limits have denied to it.
fn count_as_poll(
    queues: &mut Queues,
    (asker, taken): (Asker, usize),
    picker: &mut Picker<'_>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let has_just_come = asker == Asker::Newcomer && cx.has(Feature::BestItemFirst);
    if has_just_come && taken == 0 {
        note_waiting_claims(queues, picker, cx);
    }
    let is_denied = taken == 0 && picker.dequeue.wait_ms == 0 || picker.denied.iter().any(|it| it.passed_by.is_some());
    reserve_for_poll(queues, taken, picker, limiter, cx);
    if has_just_come && !queues.blocked_sets.is_empty() {
        mark_asked(queues, is_denied, picker, limiter, cx);
    }
}

/// An item has started. The rest of its channel keeps a claim that it has not used, and stays in the list of a bucket.
fn place_after_start(
    queues: &mut Queues,
    channel: Slot<Channel>,
    (unused, list): (Option<LimitHistory>, Option<Id>),
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    queues.update_channel(channel, limiter, cx);
    unused.into_iter().for_each(|history| renew_claim(queues, channel, history, limiter, cx));
    if let Some(bucket) = list.filter(|_| queues.channel_row(channel).items() > 1) {
        queues.waiting_claims.keep_listed(&mut queues.channels, channel, bucket);
    }
    want_back_if_wanted(queues, channel, limiter, cx);
}

/// Tries the picked channel, or one that goes before it. Returns which, and whether this uses up the turn of the picked one.
fn try_picked(
    queues: &mut Queues,
    (picked, scope, asker): (Slot<Channel>, Scope, Asker),
    picker: &mut Picker<'_>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> (Slot<Channel>, bool, Claim) {
    let (channel, takes_turn) = match scope {
        Scope::Only(_) => (picked, true),
        Scope::Owner(_) => (picked, false),
        _ => instead_of(queues, picked, picker, limiter, cx),
    };
    let is_picked = takes_turn && !matches!(scope, Scope::Only(_));
    match try_channel(queues, Entrant { channel, asker, is_picked }, picker, limiter, cx) {
        Claim::Instead(channel) => {
            (channel, true, try_channel(queues, Entrant { channel, asker, is_picked: false }, picker, limiter, cx))
        }
        claim => (channel, takes_turn, claim),
    }
}

/// The channel to take from, and whether this uses up the turn of the picked one.
fn instead_of(
    queues: &mut Queues,
    picked: Slot<Channel>,
    picker: &Picker<'_>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> (Slot<Channel>, bool) {
    let owner = owner_before(queues, picker.queue, picked, picker.dequeue, limiter, cx);
    if let Some(owner) = owner {
        return (owner, false);
    }
    put_owner_ahead_of(queues, picked, limiter, cx);
    if let Some(kept) = kept_channel(queues, picker, limiter, cx) {
        return (kept, kept == picked);
    }
    match queues.waiting_claims.owed_channel(&queues.channels, &queues.queue_states, picker, cx) {
        Some(owed) if owed != picked => (owed, false),
        _ if cx.has(Feature::BestItemFirst) => (picked, true),
        _ => (rival_before(queues, picked, picker, cx).unwrap_or(picked), true),
    }
}

/// Claims capacity for the next item of a picked channel.
fn try_channel(
    queues: &mut Queues,
    entrant: Entrant,
    picker: &mut Picker<'_>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Claim {
    let (channel, dequeue) = (entrant.channel, picker.dequeue);
    if queues.update_next_item(channel, limiter, cx)
        || dequeue.version.is_none() && queues.withhold_newer_job(channel, limiter, cx)
        || restore_oversized_item(queues, channel, limiter, cx)
        || delay_suspect(queues, channel, dequeue, limiter, cx)
    {
        picker.forget_found();
        return Claim::PickAgain;
    }
    if dequeue.is_prefetch && must_start_at_once(queues.channel_row(channel), &queues.items) {
        return Claim::NeedsFreeSlot;
    }
    let mut list = None;
    let claimed = if cx.has(Feature::BestItemFirst) {
        match compare(queues, entrant, picker, limiter, cx) {
            Verdict::Claim(start) => {
                list = awaited_by(queues.channel_row(channel)).filter(|_| start.stays_listed);
                claim_capacity(queues, channel, limiter, cx).inspect(|_| start.note(queues, limiter, cx))
            }
            Verdict::Instead(other) => return Claim::Instead(other),
            Verdict::Yield(other) => return Claim::Yield(other),
        }
    } else {
        let contested = reserve_for_heavier(queues, channel, picker, limiter, cx);
        claim_capacity(queues, channel, limiter, cx).inspect(|_| note_turn(queues, channel, contested, picker, cx))
    };
    if let Err(BlockedBy::Limit { bucket, weight }) = claimed
        && entrant.asker == Asker::Newcomer
        && cx.has(Feature::BestItemFirst)
    {
        note_denied(queues, channel, (bucket, weight), picker);
    }
    match claimed {
        Ok((counter, windows)) => return Claim::Granted(counter, windows, list),
        Err(blocked_by) if hold_back(queues, channel, blocked_by, Found::Tried(picker), limiter, cx) => {
            picker.blocked(queues.channel_row(channel));
        }
        Err(_) => picker.forget_found(),
    }
    Claim::PickAgain
}

/// Whether the next item of a channel has only one attempt left, or a maximum runtime that would pass while it is prefetched.
fn must_start_at_once(channel: &Channel, items: &Table<Item>) -> bool {
    let next = channel.next_item(items).map(|next| &items[next]);
    next.is_some_and(|item| {
        item.is_last_attempt(item.attempts.saturating_add(1)) || item.options.max_runtime_ms.is_some()
    })
}

/// Claims capacity for the next item of a channel, or returns what blocks it.
fn claim_capacity(
    queues: &mut Queues,
    slot: Slot<Channel>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Result<(KeyValues, Box<[Id]>), BlockedBy> {
    let channel = queues.channel_row(slot);
    if let Some(pause) = pause_of(&queues.channels, &queues.queue_states, slot, cx) {
        return Err(BlockedBy::Pause(pause));
    }
    let counter = channel.state.counter.clone().unwrap_or_else(|| queues.counter_of(slot));
    let demand = queues.demand_of(slot);
    match limiter.claim(&counter, &demand, claim_of(queues, slot), cx) {
        Ok(windows) => Ok((counter, windows)),
        Err(denied) => Err(note_denial(queues, slot, &demand, denied)),
    }
}

/// An item in flight, as shown to its consumer.
pub(in crate::queue) fn delivery_view(queues: &Queues, slot: Slot<Item>, cx: &Context) -> Option<Delivery> {
    let item @ Item { state: State::InFlight(lease), .. } = queues.item_row(slot) else { return None };
    let channel = queues.channel_row(item.channel);
    let (content_type, trace) = item.content_type_and_trace();
    let mut details = queues.details_of(item);
    details.iter_mut().for_each(|details| details.past.failures.clear());
    Some(Delivery {
        item: item.id,
        channel: channel.id,
        key_values: channel.key_values.clone(),
        data: item.data.clone(),
        content_type,
        attempt: item.attempts,
        revision: item.revision,
        token: lease.token,
        expires_in_ms: lease.expires_ms.saturating_sub(cx.clock_ms),
        priority: item.options.priority,
        age_ms: cx.now_ms.saturating_sub(item.enqueued_ms),
        trace,
        payload: item.payload.as_deref().copied(),
        costs: item.options.stated_costs(),
        timeout_in_ms: lease.timeout_ms.map(|at_ms| at_ms.saturating_sub(cx.clock_ms)),
        details,
        is_last_attempt: item.is_last_attempt(item.attempts),
        job: item.options.job.clone(),
        is_versioned: item.is_versioned() && cx.has(Feature::CurrentJobs),
    })
}
