//! Workers that poll never wait, so nothing shows that they want a channel, and capacity is gone again when they come back. A dequeue that
//! may wait is a poll, too, and so is [its end](super::ended_waits): it may get other work, or time out, and its worker is then away.
//!
//! ```text
//!  work passes a blocked channel for which no worker waits         ──► it becomes ready, so that a poll tries it
//!  polls are denied it ten times, or once if that work was lighter ──► its claim joins the wait queue
//!  the claim of a polled channel is ready                          ──► the Limiter keeps its capacity for the next poll
//! ```
//! Under a window of more than a minute, it is enough that any work has passed it once. Within the guarantee of a share, none has to.
//! If no poll comes in time, the claim [lapses](super::lapsed_claims), and at least the next ten are ignored.
//! Otherwise, a slow worker would keep the capacity idle after each of its polls, and never get it. [`super::regular_polls`] does the same for many slow workers.

use std::cell::{Cell, LazyCell};

use willow_model::{
    Id,
    bugs::{self, Bug},
};

use super::{
    asked_channels::asked_under,
    blocked_lists::{are_all_empty, awaited_by},
    channel_order::{ChannelOrder, Rank},
    picker::{Picker, may_take, wants},
    regular_polls::{is_trusted, polls_for},
    sides::{COMPARED_MAX, is_served, rank_of, takers_of},
    waiting_claims::{claim_of, entry_without_claim},
};
use crate::{
    Context, WaiterId,
    context::work::Work,
    limiter::{Limiter, WholeBucket},
    paging::draw::mix,
    queue::{
        Queues,
        state::{
            pauses::pause_of,
            rows::{BlockedBy, Channel, Polls, QueueRow},
        },
    },
    table::Slot,
    types::dequeue::{AwaitedPoll, Dequeue},
};

/// The most sets of a bucket that are looked at, and the most channels of each.
const LOOKED_AT: usize = 16;
/// The first channels of a set, among which those are drawn.
const DRAWN_FROM: usize = 512;

pub(super) fn has_waiting_worker(queues: &Queues, slot: Slot<Channel>, cx: &mut Context) -> bool {
    !takers_of(queues, slot, COMPARED_MAX, cx).is_empty()
}

/// The channels of a bucket's list that an increment passes, or else the item that a consumer is about to take.
pub(super) fn passed_under(
    queues: &Queues,
    bucket: &WholeBucket,
    item: Option<(Slot<Channel>, &Picker<'_>)>,
    cx: &mut Context,
) -> Vec<Slot<Channel>> {
    let mut passed = passed_channels(queues, &bucket.parts, item, cx);
    passed.extend(passed_released(queues, bucket, item, cx));
    passed
}

/// The oldest blocked channel for which no worker waits, and that an increment passes, or else the item that a consumer is about to take. It might be
/// its turn, unless that consumer wants it too, or priorities decide.
///
/// If its polls may reserve nothing, it is soon blocked again, and would hide the others for good. Then some that are drawn follow it.
/// So do those that requests have [marked](super::asked_channels).
pub(super) fn passed_channels(
    queues: &Queues,
    parts: &[(Id, u64)],
    item: Option<(Slot<Channel>, &Picker<'_>)>,
    cx: &mut Context,
) -> Vec<Slot<Channel>> {
    let mut passed = passed_from(queues, parts, item, false, cx);
    let may_be_slow = |slot: &Slot<Channel>| {
        is_ignored(queues, *slot) || matches!(polls_for(queues.channel_row(*slot)), Polls::Since { .. })
    };
    if passed.first().is_some_and(may_be_slow) && queues.waiting_claims.polled_channels().has_any_slow(parts, cx.now_ms)
    {
        passed.extend(passed_from(queues, parts, item, true, cx));
    }
    let is_ahead = |other: &Slot<Channel>| {
        let before = item.and_then(|item| rank_to_beat(queues, queues.channel_row(*other).queue, item));
        !passed.contains(other) && before.is_none_or(|rank| rank_of(queues, *other) < Some(rank))
    };
    let asked = asked_under(queues, parts, mix(cx.entropy, cx.revision().0)).take(LOOKED_AT);
    let asked = asked.filter(is_ahead).map(|other| (0, other)).collect();
    passed.extend(oldest_unwanted(queues, asked, item, LOOKED_AT, cx));
    passed
}

/// The first such channel, or several from a drawn position on.
fn passed_from(
    queues: &Queues,
    parts: &[(Id, u64)],
    item: Option<(Slot<Channel>, &Picker<'_>)>,
    is_drawn: bool,
    cx: &mut Context,
) -> Vec<Slot<Channel>> {
    let draw = mix(cx.entropy, cx.revision().0);
    let of_part = |(bucket, most): &(Id, u64)| {
        let (bucket, most, sets) = (*bucket, *most, queues.blocked_sets.sets_under(*bucket, draw).take(LOOKED_AT));
        sets.filter(move |(_, weight)| *weight <= most)
            .map(move |(queue, weight)| (queue, BlockedBy::Limit { bucket, weight }))
    };
    let skipped = Cell::new(0);
    let ahead = |(queue, set)| {
        let before = item.and_then(|item| rank_to_beat(queues, queue, item));
        let order = if before.is_some() { ChannelOrder::Priority } else { ChannelOrder::Oldest };
        let set = queues.state(queue).pools.blocked_set(set)?;
        let count = if is_drawn { set.in_order(order).take(DRAWN_FROM).count() } else { 0 };
        skipped.set(skipped.get() + count);
        let first = (draw as usize % count.max(1) / LOOKED_AT) * LOOKED_AT;
        let channels = set.in_order(order).skip(first).take(LOOKED_AT);
        Some(channels.take_while(move |other| before.is_none() || rank_of(queues, *other) < before).enumerate())
    };
    let others: Vec<_> = parts.iter().flat_map(of_part).take(LOOKED_AT).filter_map(ahead).flatten().collect();
    cx.work.spend(skipped.get() / LOOKED_AT);
    oldest_unwanted(queues, others, item, if is_drawn { LOOKED_AT } else { 1 }, cx)
}

/// The same of the released channels, if being passed lets them reserve at once. Capacity that returns all at once may be gone before a
/// poll has tried them, and then nothing passes them until it returns again.
fn passed_released(
    queues: &Queues,
    bucket: &WholeBucket,
    item: Option<(Slot<Channel>, &Picker<'_>)>,
    cx: &mut Context,
) -> Vec<Slot<Channel>> {
    let is_long = bucket.limit.has_long_window();
    let released = bucket.parts.iter().flat_map(|(part, _)| queues.waiting_claims.released(*part, Slot::MIN));
    let is_heavier = |other| {
        queues.demand_of(other).of(queues.channel_row(other).blocking_unit.as_deref()) > bucket.amount
            && !bugs::is_on(Bug::WholeWindowsLost)
    };
    let released = released.take(if is_long { COMPARED_MAX } else { LOOKED_AT });
    let ahead = released.filter(|(_, other)| is_long || is_heavier(*other)).filter(|(queue, other)| {
        item.and_then(|item| rank_to_beat(queues, *queue, item)).is_none_or(|rank| rank_of(queues, *other) < Some(rank))
    });
    oldest_unwanted(queues, ahead.map(|(_, other)| (0, other)).collect(), item, 1, cx)
}

/// Increments, checks or other partitions have got capacity of a long window. The next polls try the channels that they have passed.
pub(super) fn show_passed_in_window(
    queues: &mut Queues,
    bucket: &WholeBucket,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    if !are_all_empty(queues) && !cx.work.is_spent() {
        for passed in passed_under(queues, bucket, None, cx) {
            show_to_polls(queues, passed, bucket.amount, limiter);
        }
    }
}

/// The rank of an item that is about to start, if priorities decide between it and the channels of this queue.
fn rank_to_beat(queues: &Queues, queue: Slot<QueueRow>, (slot, picker): (Slot<Channel>, &Picker<'_>)) -> Option<Rank> {
    rank_of(queues, slot).filter(|_| queue == picker.queue && picker.dequeue.is_ranked())
}

/// The first of these channels, by their position in a set and their age, that neither a waiting worker wants nor the consumer of `item`.
fn oldest_unwanted(
    queues: &Queues,
    mut others: Vec<(usize, Slot<Channel>)>,
    item: Option<(Slot<Channel>, &Picker<'_>)>,
    most: usize,
    cx: &mut Context,
) -> Vec<Slot<Channel>> {
    cx.work.spend(others.len());
    others.retain(|(_, other)| {
        item.is_none_or(|(_, picker)| !wants(&queues.channels, queues.state(picker.queue), picker, *other))
    });
    let age = |slot| queues.channel_row(slot).state.pool_entry.map(|entry| ChannelOrder::Oldest.rank(&entry, slot));
    others.sort_by_cached_key(|(position, other)| (*position, age(*other)));
    let others = others.into_iter().map(|(_, other)| other).take(LOOKED_AT);
    let others = others
        .filter(|other| entry_without_claim(queues, *other, cx).is_some() && !has_waiting_worker(queues, *other, cx));
    others.take(most).collect()
}

/// Lets the next poll that wants a channel try it, because work of this amount has passed it.
pub(super) fn show_to_polls(queues: &mut Queues, slot: Slot<Channel>, amount: u64, limiter: &mut Limiter) {
    if let Some(bucket) = awaited_by(queues.channel_row(slot)) {
        queues.waiting_claims.update(&mut queues.channels, slot, |it| {
            (it.bucket, it.passed_by, it.is_asked) = (bucket, Some(amount), false)
        });
        queues.unblock_channel(slot, limiter);
    }
}

/// Whether the polls for a channel have missed the capacity that was kept for it not long ago.
pub(super) fn is_ignored(queues: &Queues, slot: Slot<Channel>) -> bool {
    queues.channel_row(slot).limit_history.as_ref().is_some_and(|history| history.ignored_polls > 0)
}

/// Whether the claim of a channel waits for a worker that polls.
pub(in crate::queue) fn is_polled(queues: &Queues, slot: Slot<Channel>) -> bool {
    queues.channel_row(slot).limit_history.as_ref().is_some_and(|history| history.is_polled)
        && !bugs::is_on(Bug::NothingKeptForPolls)
}

/// No worker waits for a claim that is ready. True if its capacity is kept for a poll.
pub(super) fn keep_for_poll(
    queues: &mut Queues,
    (slot, claim): (Slot<Channel>, WaiterId),
    limiter: &mut Limiter,
    cx: &mut Context,
) -> bool {
    let is_expected = queues.channel_row(slot).limit_history.as_ref().is_some_and(|history| history.is_expected);
    let is_kept = (is_polled(queues, slot) || is_expected && !bugs::is_on(Bug::NothingKeptForPolls))
        && is_trusted(queues, slot, limiter, cx.now_ms)
        && keep_capacity(queues, (slot, claim), limiter, cx);
    if is_kept {
        queues.waiting_claims.update(&mut queues.channels, slot, |history| history.is_polled = true);
    }
    is_kept
}

/// Keeps the capacity of a ready claim, and lets dequeues find its channel. False if the item could not start.
pub(super) fn keep_capacity(
    queues: &mut Queues,
    (slot, claim): (Slot<Channel>, WaiterId),
    limiter: &mut Limiter,
    cx: &mut Context,
) -> bool {
    let is_kept = is_served(queues, queues.channel_row(slot).queue)
        && pause_of(&queues.channels, &queues.queue_states, slot, cx).is_none()
        && limiter.keep_claim(claim, cx);
    if is_kept {
        queues.unblock_channel(slot, limiter);
    }
    is_kept
}

/// A channel that this consumer can take, and whose capacity would otherwise stay idle.
pub(super) fn kept_channel(
    queues: &Queues,
    picker: &Picker<'_>,
    limiter: &Limiter,
    cx: &mut Context,
) -> Option<Slot<Channel>> {
    let polled = queues.waiting_claims.polled(picker.queue).take(LOOKED_AT).inspect(|_| cx.work.spend(picker.row_cost));
    polled
        .filter(|slot| is_kept(queues, *slot, limiter))
        .find(|slot| may_take(&queues.channels, queues.state(picker.queue), picker, *slot))
}

/// What a poll would be good for here, even if it gets nothing.
pub(in crate::queue) fn awaits_poll(
    queues: &Queues,
    (queue, poll): (Slot<QueueRow>, &Dequeue),
    limiter: &Limiter,
    now_ms: u64,
) -> Option<AwaitedPoll> {
    let is_unwanted = |slot| queues.channel_row(slot).limit_history.as_ref().is_some_and(|history| history.is_unwanted);
    let state = queues.state(queue);
    let picker = LazyCell::new(|| Picker::new(queue, poll, state, &mut Work::default()));
    let is_wanted = |slot| wants(&queues.channels, state, &picker, slot);
    let polled = queues.waiting_claims.polled(queue).take(LOOKED_AT);
    if polled.filter(|slot| is_kept(queues, *slot, limiter) || is_unwanted(*slot)).any(is_wanted) {
        return Some(AwaitedPoll::ForReservation);
    }
    let awaited = queues.waiting_claims.polled_channels().awaited(queue, now_ms).filter(|slot| is_wanted(*slot));
    let lasted_ms = awaited.filter_map(|slot| polls_for(queues.channel_row(slot)).lasted_ms(now_ms)).max()?;
    Some(AwaitedPoll::InSeries { lasted_ms })
}

/// Whether the Limiter keeps capacity for the next item of a channel.
pub(super) fn is_kept(queues: &Queues, slot: Slot<Channel>, limiter: &Limiter) -> bool {
    claim_of(queues, slot).is_some_and(|claim| limiter.is_kept(claim))
}

/// Those of the channels that a worker wants, and whose capacity is not kept yet, as far as the entry has time.
pub(super) fn wanted_of(
    queues: &Queues,
    mut channels: Vec<Slot<Channel>>,
    (queue, dequeue): (Slot<QueueRow>, &Dequeue),
    limiter: &Limiter,
    cx: &mut Context,
) -> Vec<Slot<Channel>> {
    if channels.is_empty() {
        return channels;
    }
    let picker = Picker::new(queue, dequeue, queues.state(queue), &mut cx.work);
    channels.truncate((cx.work.left() / picker.row_cost).max(1));
    cx.work.spend(channels.len() * picker.row_cost);
    channels.retain(|slot| {
        wants(&queues.channels, queues.state(queue), &picker, *slot) && !is_kept(queues, *slot, limiter)
    });
    channels
}
