//! Which blocked channel an item would overtake under a limit. [`super::heavy_items`] reserves capacity for that one.
//!
//! ```text
//!  has another side waited longer for a turn under this bucket? ── yes ─► its next blocked channel, in its own order
//!                          └─ no ─► the next blocked channel of this side, if its order puts that before the item
//! ```
//! A [side](super::sides) has had a turn when it has got capacity or a reservation.

use std::sync::Arc;

use willow_model::Id;

use super::{
    channel_order::{ChannelOrder, Rank},
    limit_turns::{cursor_of_side, next_blocked, stop_under_limit, turn_after},
    pick_channel::pick_channel,
    picker::{Pick, Picker, wants},
    sides::{Blocked, Side, blocked_channels, lacks_capacity, sides_of},
    waiting_claims::is_crowded_out,
};
use crate::{
    Context,
    cursor::Stop,
    limiter::Limiter,
    queue::{
        Queues,
        state::rows::{BlockedBy, Channel},
    },
    table::Slot,
    types::dequeue::{Dequeue, Order},
};

/// A channel that goes first, and the request that it is for, if that is of another side.
pub(super) type Overtaken = (Slot<Channel>, Option<Arc<Dequeue>>);

/// The channel that needs more than `amount` of the bucket, and goes before `slot`.
pub(super) fn overtaken_by(
    queues: &mut Queues,
    slot: Slot<Channel>,
    (bucket, amount): (Id, u64),
    picker: &Picker<'_>,
    limiter: &Limiter,
    cx: &mut Context,
) -> Option<Overtaken> {
    let mut blocked = blocked_channels(queues, (bucket, amount), cx);
    blocked.retain(|it| !is_crowded_out(queues, it.channel, limiter, cx));
    let first_of = |queues: &Queues, picker: &Picker<'_>, cx: &mut Context| {
        let wanted = wanted_by_side(queues, &blocked, (bucket, amount), picker, cx);
        wanted.into_iter().find(|channel| !is_crowded_out(queues, *channel, limiter, cx))
    };
    if let Some(Side { queue, request, .. }) = side_before(queues, &blocked, bucket, picker, cx) {
        let mut other = Picker::with_cursor(queues, queue, &request, cx);
        if let Some(next) = first_of(queues, &other, cx) {
            let is_next = match pick_channel(queues, &mut other, cx) {
                Pick::Channel(available) => goes_before(queues, next, available, bucket, &other),
                Pick::Nothing | Pick::Later => true,
            };
            if is_next {
                return Some((next, Some(request)));
            }
        }
    }
    let own = first_of(queues, picker, cx);
    let own = own.filter(|next| goes_before(queues, *next, slot, bucket, picker));
    own.or_else(|| older_for_pollers(queues, &blocked, slot, picker)).map(|next| (next, None))
}

/// The request of the side whose turn under the bucket is next, and its blocked channels that need at most so much, in its order.
pub(super) fn next_in_turn(
    queues: &Queues,
    (bucket, most): (Id, u64),
    cx: &mut Context,
) -> Option<(Arc<Dequeue>, Vec<Slot<Channel>>)> {
    let fits =
        |slot| matches!(queues.channel_row(slot).blocked_by, Some(BlockedBy::Limit { weight, .. }) if weight <= most);
    let mut blocked = blocked_channels(queues, (bucket, 0), cx);
    blocked.retain(|it| fits(it.channel));
    let side =
        sides_of(queues, &blocked, bucket, cx).into_iter().min_by_key(|side| queues.cursors.used(&side.cursor))?;
    let picker = Picker::with_cursor(queues, side.queue, &side.request, cx);
    let mut next = wanted_by_side(queues, &blocked, (bucket, 0), &picker, cx);
    next.retain(|slot| fits(*slot));
    next.dedup();
    Some((Arc::clone(&side.request), next))
}

/// The side whose last turn under the bucket is longest ago, unless that is the side of this picker.
fn side_before(
    queues: &Queues,
    blocked: &[Blocked],
    bucket: Id,
    picker: &Picker<'_>,
    cx: &mut Context,
) -> Option<Side> {
    let sides = Some(sides_of(queues, blocked, bucket, cx)).filter(|sides| !sides.is_empty())?;
    let own = cursor_of_side(queues, (picker.queue, picker.dequeue), bucket, cx);
    let first =
        sides.into_iter().filter(|side| side.cursor != own).min_by_key(|side| queues.cursors.used(&side.cursor))?;
    (queues.cursors.used(&first.cursor) <= queues.cursors.used(&own)).then_some(first)
}

/// The blocked channels that the side of this picker wants, in its order.
fn wanted_by_side(
    queues: &Queues,
    blocked: &[Blocked],
    (bucket, amount): (Id, u64),
    picker: &Picker<'_>,
    cx: &mut Context,
) -> Vec<Slot<Channel>> {
    let (state, stop) = (queues.state(picker.queue), stop_under_limit(&queues.cursors, picker, bucket));
    let is_wanted = |Blocked { channel, takers }: &&Blocked| {
        let is_ranked = picker.dequeue.is_ranked() && takers.iter().any(|(_, request)| request.is_ranked());
        queues.channel_row(*channel).queue == picker.queue
            && (is_ranked || wants(&queues.channels, state, picker, *channel))
    };
    cx.work.spend(blocked.len() * picker.row_cost);
    let nearest = next_blocked(state, picker, (bucket, amount), stop, |channel| {
        cx.work.spend(picker.row_cost);
        wants(&queues.channels, state, picker, channel) && lacks_capacity(queues, channel, amount, cx)
    });
    let mut wanted: Vec<_> = blocked.iter().filter(is_wanted).map(|it| it.channel).chain(nearest).collect();
    wanted.sort_by_cached_key(|channel| place(queues, *channel, stop, picker));
    wanted
}

/// Whether the first channel is before the second one, for this picker under this bucket.
fn goes_before(queues: &Queues, first: Slot<Channel>, second: Slot<Channel>, bucket: Id, picker: &Picker<'_>) -> bool {
    let stop = stop_under_limit(&queues.cursors, picker, bucket);
    place(queues, first, stop, picker) < place(queues, second, stop, picker)
}

/// Where a channel stands in the order of a picker. An order by keys goes by age, and a random one by how long a channel has waited.
fn place(queues: &Queues, slot: Slot<Channel>, stop: Option<Stop>, picker: &Picker<'_>) -> Option<(u128, Rank)> {
    let entry = queues.channel_row(slot).state.pool_entry?;
    match picker.dequeue.order {
        Order::Priority => Some((0, ChannelOrder::Priority.rank(&entry, slot))),
        Order::Oldest | Order::By(_) => Some((0, ChannelOrder::Oldest.rank(&entry, slot))),
        Order::Random => Some((entry.delivered.0.max(entry.place.0).into(), ChannelOrder::Oldest.rank(&entry, slot))),
        Order::LongestIdle | Order::Fair(_) | Order::RoundRobin { .. } => {
            turn_after(&queues.channels, picker, stop, slot)
        }
    }
}

/// Workers that poll never wait, so nothing shows who wants a channel. Its age stands in for the turn.
fn older_for_pollers(
    queues: &Queues,
    blocked: &[Blocked],
    slot: Slot<Channel>,
    picker: &Picker<'_>,
) -> Option<Slot<Channel>> {
    if picker.dequeue.wait_ms > 0 {
        return None;
    }
    let age = |slot| queues.channel_row(slot).state.pool_entry.map(|entry| ChannelOrder::Oldest.rank(&entry, slot));
    let unseen = blocked.iter().filter(|it| it.takers.is_empty()).map(|it| it.channel);
    let others = unseen.filter(|other| !wants(&queues.channels, queues.state(picker.queue), picker, *other));
    others.min_by_key(|other| age(*other)).filter(|other| age(*other) < age(slot))
}
