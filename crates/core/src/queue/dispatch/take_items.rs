//! Takes items for a consumer.
//!
//! It picks the best channel in the consumer's order and claims capacity under its limits. If a limit or a pause blocks the
//! channel, it picks the next one. So it ends with items, or when no available channel matches. Each blocked channel
//! leaves the ready ones, or closes its set. So it is not tried again until something has changed. Work that a limit guarantees
//! capacity to may go first (`owners.rs`), and so may a heavier item (`heavy_items.rs`).

use willow_model::{Id, KeyValues};

use super::{
    fair_search,
    owners::request_for_lease,
    picker::{Pick, Picker},
};
use crate::{
    Context,
    cursor::CursorName,
    declaration::ApplyCost,
    limiter::{Denied, Limiter},
    limits,
    paging::draw::mix,
    queue::{
        PauseKind, Queues,
        state::{
            pauses::pause_of,
            rows::{BlockedBy, Channel, ChannelScan, Item, QueueRow, State},
        },
    },
    table::Slot,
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
/// The cost of a denied claim, in rows: the channel moves to another pool.
const DENIED: usize = 32;

/// Who wants items, and from which channels.
#[derive(Debug)]
pub(in crate::queue) struct TakeRequest<'a> {
    pub(in crate::queue) dequeue: &'a Dequeue,
    /// Random bits of the consumer.
    pub(in crate::queue) seed: u64,
    /// A channel that matches. It is taken if nothing better is found soon.
    pub(in crate::queue) offered: Option<Slot<Channel>>,
    /// Take from this channel, and from no other.
    pub(in crate::queue) only: Option<Slot<Channel>>,
    /// Where an earlier search stopped.
    pub(in crate::queue) scan: Option<Box<ChannelScan>>,
}

/// The result of taking items.
#[derive(Debug, Default)]
pub(in crate::queue) struct Taken {
    pub(in crate::queue) items: Vec<Delivery>,
    /// Whether the search is complete: nothing more is available, or enough was taken.
    pub(in crate::queue) is_done: bool,
    /// Where to continue, if not.
    pub(in crate::queue) scan: Option<Box<ChannelScan>>,
}

/// What has come of a picked channel.
enum Claim {
    /// Its next item counts under this counter, and in these windows of rate limits.
    Granted(KeyValues, Box<[Id]>),
    /// The channel is blocked, or has another next item now.
    PickAgain,
    /// Its next item must not be prefetched. No later item is either, or it might never get a free slot.
    NeedsFreeSlot,
}

impl Dequeue {
    /// Its rows are enough to deliver `max_items` items which are easy to find.
    pub(in crate::queue) fn apply_cost(&self) -> ApplyCost {
        let rows = usize::try_from(self.max_items).unwrap_or(usize::MAX).saturating_mul(DELIVERED + FOUND);
        // To deliver an item takes longer than to add it.
        ApplyCost { units: 3 * self.max_items as usize, reserved_rows: rows.min(limits::COMMAND_ROWS) }
    }
}

impl Queues {
    /// Takes up to `max_items` items. It takes fewer if nothing more is available, if the answer is large already, or
    /// if the entry has no time left.
    pub(in crate::queue) fn take_items(
        &mut self,
        queue: Slot<QueueRow>,
        request: TakeRequest<'_>,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> Taken {
        let TakeRequest { dequeue, seed, offered, only, scan } = request;
        let mut taken = Taken { is_done: true, ..Taken::default() };
        let row = self.queue_row(queue);
        if row.deleting || row.paused_whole(PauseKind::Dequeue) {
            return taken;
        }
        if let Order::Fair(fair) = &dequeue.order {
            self.use_fair_key(queue, &fair.key, cx);
        }
        let mut picker = Picker::new(queue, dequeue, self.state(queue), &mut cx.work);
        (picker.seed, picker.entropy) = (seed, mix(cx.entropy, seed));
        let cursors = self.cursor_names(queue, dequeue, cx);
        picker.cursor = cursors.iter().find_map(|name| self.cursors.last(name));
        picker.own_cursor = cursors.first().filter(|_| cx.has(crate::Feature::TurnsUnderLimits)).cloned();
        picker.offered = offered;
        picker.scan = scan.map(|scan| *scan);
        let (mut bytes, mut tries) = (0, 0);
        let request = request_for_lease(dequeue, limiter, cx);
        while taken.items.len() < dequeue.items_at_once() && bytes < DEQUEUE_BYTES {
            let pick = match only {
                Some(_) if tries > 0 => Pick::Nothing,
                Some(channel) => Pick::Channel(channel),
                None if tries > 0 && cx.work.is_spent() => Pick::Later,
                None => self.pick(&mut picker, cx),
            };
            let channel = match pick {
                Pick::Channel(channel) => channel,
                Pick::Nothing => break,
                Pick::Later => {
                    taken.is_done = false;
                    break;
                }
            };
            tries += 1;
            let picked = channel;
            let (channel, takes_turn) =
                if only.is_some() { (picked, true) } else { self.instead_of(picked, &picker, limiter, cx) };
            let (counter, windows) = match self.try_channel(channel, dequeue, &mut picker, limiter, cx) {
                Claim::Granted(counter, windows) => (counter, windows),
                Claim::PickAgain => continue,
                Claim::NeedsFreeSlot => break,
            };
            cx.work.spend(DELIVERED);
            self.waiting_claims.forget_limits(&mut self.channels, channel);
            self.channel_mut(channel).state.counter = Some(counter);
            let stop = takes_turn.then(|| picker.stop_from(picker.cursor, self.channel_row(picked)));
            let nonce = mix(u128::from(picker.entropy), tries);
            let Some(item) = self.deliver_next_item(channel, dequeue, (request.clone(), windows), nonce, cx) else {
                debug_assert!(false, "a channel in a pool has an item to deliver");
                break;
            };
            self.update_channel(channel, limiter, cx);
            self.want_back_if_wanted(channel, limiter, cx);
            picker.took(channel, self.channels.get(channel), stop);
            if channel != picked {
                picker.forget_found();
            }
            taken.items.extend(self.delivery_view(item, cx));
            bytes += taken.items.last().map_or(0, Delivery::bytes);
        }
        if let Some(last) = picker.cursor.filter(|_| !taken.items.is_empty()) {
            cursors.into_iter().for_each(|name| self.cursors.advance(name, last, cx));
        }
        taken.scan = picker.scan.map(Box::new);
        taken
    }

    /// The channel to take from, and whether this uses up the turn of the picked one.
    fn instead_of(
        &mut self,
        picked: Slot<Channel>,
        picker: &Picker<'_>,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> (Slot<Channel>, bool) {
        let owner = self.owner_before(picker.queue, picked, picker.dequeue, limiter, cx);
        match owner.or_else(|| self.owed_channel(picker, cx).filter(|owed| *owed != picked)) {
            Some(out_of_turn) => (out_of_turn, false),
            None => (self.rival_before(picked, picker, cx).unwrap_or(picked), true),
        }
    }

    /// Claims capacity for the next item of a picked channel.
    fn try_channel(
        &mut self,
        channel: Slot<Channel>,
        dequeue: &Dequeue,
        picker: &mut Picker<'_>,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> Claim {
        if self.restore_oversized_item(channel, limiter, cx) || self.delay_suspect(channel, dequeue, limiter, cx) {
            picker.forget_found();
            return Claim::PickAgain;
        }
        if dequeue.is_prefetch && self.must_start_at_once(channel) {
            return Claim::NeedsFreeSlot;
        }
        let contested = self.reserve_for_heavier(channel, picker, limiter, cx);
        let blocked_by = match self.claim(channel, limiter, cx) {
            Ok((counter, windows)) => {
                self.note_turn(channel, contested, picker, cx);
                return Claim::Granted(counter, windows);
            }
            Err(blocked_by) => blocked_by,
        };
        cx.work.spend(DENIED);
        if let BlockedBy::Limit { bucket, weight } = blocked_by {
            if self.set_aside_next_item(channel, limiter, cx) {
                picker.forget_found();
                return Claim::PickAgain;
            }
            self.note_blocked(bucket, weight, picker, cx);
            self.wait_if_limits_alternate(channel, bucket, limiter, cx);
            self.want_back(channel, limiter, cx);
        }
        self.block_channel(channel, blocked_by, limiter);
        picker.blocked(self.channel_row(channel));
        Claim::PickAgain
    }

    /// Whether the next item of a channel has only one attempt left, or a maximum runtime that would pass while it is prefetched.
    fn must_start_at_once(&self, channel: Slot<Channel>) -> bool {
        let next = self.channel_row(channel).next_item(&self.items).map(|next| self.item_row(next));
        next.is_some_and(|item| {
            item.is_last_attempt(item.attempts.saturating_add(1)) || item.options.max_runtime_ms.is_some()
        })
    }

    /// Claims capacity for the next item of a channel, or returns what blocks it.
    fn claim(
        &mut self,
        slot: Slot<Channel>,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> Result<(KeyValues, Box<[Id]>), BlockedBy> {
        let channel = self.channel_row(slot);
        if let Some(pause) = pause_of(&self.channels, &self.queue_states, slot, cx) {
            return Err(BlockedBy::Pause(pause));
        }
        let counter = channel.state.counter.clone().unwrap_or_else(|| self.counter_of(slot));

        let waiter = channel.limit_history.as_ref().and_then(|history| history.waiter);
        match limiter.claim(&counter, &self.demand_of(slot), waiter, cx) {
            Ok(windows) => Ok((counter, windows)),
            Err(Denied { bucket, amount, unit }) => {
                self.channel_mut(slot).blocking_unit = unit;
                Err(BlockedBy::Limit { bucket, weight: amount })
            }
        }
    }

    /// The cursors that the order moves. The first one that is known says where to start.
    fn cursor_names(&self, queue: Slot<QueueRow>, dequeue: &Dequeue, cx: &Context) -> Vec<CursorName> {
        // A new queue with the same name has its own cursors.
        let queue = self.queue_row(queue).created.0.to_be_bytes();
        match &dequeue.order {
            Order::RoundRobin { cursor } if cx.has(crate::Feature::CursorsByQuery) => {
                let wanted = blake3::hash(&super::consumer_groups::key(dequeue));
                let shared = CursorName::new(&queue, cursor);
                vec![shared.for_conditions(&wanted.as_bytes()[..16]), shared]
            }
            Order::RoundRobin { cursor } => vec![CursorName::new(&queue, cursor)],
            Order::Fair(fair) => fair_search::cursor_names(queue, &fair.key, dequeue).into(),
            Order::Oldest | Order::Priority | Order::Random | Order::LongestIdle | Order::By(_) => vec![],
        }
    }

    /// An item in flight, as shown to its consumer.
    pub(in crate::queue) fn delivery_view(&self, slot: Slot<Item>, cx: &Context) -> Option<Delivery> {
        let item @ Item { state: State::InFlight(lease), .. } = self.item_row(slot) else { return None };
        let channel = self.channel_row(item.channel);
        let (content_type, trace) = item.content_type_and_trace();
        let mut details = self.details_of(item);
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
            costs: item.options.costs.clone(),
            timeout_in_ms: lease.timeout_ms.map(|at_ms| at_ms.saturating_sub(cx.clock_ms)),
            details,
        })
    }
}
