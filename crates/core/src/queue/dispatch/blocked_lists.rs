//! The *list* of a bucket: all channels that wait for it, whatever their weights, shares and queues.
//!
//! ```text
//!  closed sets │ open sets │ released: ready because their set was emptied or their item has started, and not tried since
//! ```
//! It is no structure of its own, so that the searches of all orders, and their caches, also find the first channel of a list.

use willow_model::Id;

use super::{
    channel_order::ChannelOrder,
    limit_turns::stop_under_limit,
    pick_channel::{first_of, pick_channel},
    picker::{Pick, Picker, wants},
    pool_search::first_in_order,
};
use crate::{
    Context,
    limiter::WholeBucket,
    queue::{
        Queues,
        state::rows::{BlockedBy, Channel, QueueRow},
    },
    table::Slot,
};

/// The most released channels of a queue and a share that are looked at. Mostly, only small sets are emptied.
const RELEASED_MAX: usize = 8;

/// Whether no channel waits for any bucket.
pub(super) fn are_all_empty(queues: &Queues) -> bool {
    queues.blocked_sets.is_empty() && !queues.waiting_claims.has_released()
}

/// The first queue from `from` on that has a channel in the list.
pub(super) fn next_queue(queues: &Queues, bucket: &WholeBucket, from: Slot<QueueRow>) -> Option<Slot<QueueRow>> {
    let firsts = |(part, _): &(Id, u64)| {
        let released = queues.waiting_claims.released(*part, from).next().map(|(queue, _)| queue);
        [queues.blocked_sets.next_queue(*part, from), released]
    };
    bucket.parts.iter().flat_map(firsts).flatten().min()
}

/// The channels of a queue in the list.
pub(super) fn members<'a>(
    queues: &'a Queues,
    queue: Slot<QueueRow>,
    bucket: &'a WholeBucket,
) -> impl Iterator<Item = Slot<Channel>> {
    let pools = queues.state(queue).pools.searched_in(Some(&bucket.parts), true);
    pools.flat_map(|(_, pool)| pool.channels.iter().map(Slot::of_doc)).chain(released(queues, queue, bucket))
}

pub(super) fn released<'a>(
    queues: &'a Queues,
    queue: Slot<QueueRow>,
    bucket: &'a WholeBucket,
) -> impl Iterator<Item = Slot<Channel>> {
    bucket.parts.iter().flat_map(move |(part, _)| {
        let released = queues.waiting_claims.released(*part, queue).take_while(move |(of, _)| *of == queue);
        released.map(|(_, slot)| slot).take(RELEASED_MAX)
    })
}

/// Whether the list has a channel of another queue than this one.
pub(super) fn has_other_queues(queues: &Queues, queue: Slot<QueueRow>, bucket: &WholeBucket) -> bool {
    next_queue(queues, bucket, Slot::MIN).is_some_and(|first| first != queue)
        || next_queue(queues, bucket, queue.next()).is_some()
}

/// Whether the list has any other channel than this one.
pub(super) fn has_others(queues: &Queues, slot: Slot<Channel>, bucket: &WholeBucket) -> bool {
    let queue = queues.channel_row(slot).queue;
    members(queues, queue, bucket).any(|other| other != slot) || has_other_queues(queues, queue, bucket)
}

pub(super) fn has_closed_sets(queues: &Queues, bucket: &WholeBucket) -> bool {
    bucket.parts.iter().any(|(part, _)| queues.blocked_sets.closed_by(*part, 0).next().is_some())
}

/// The bucket that a channel waits for.
pub(super) fn awaited_by(channel: &Channel) -> Option<Id> {
    match channel.blocked_by {
        Some(BlockedBy::Limit { bucket, .. }) => Some(bucket),
        _ => channel.limit_history.as_ref().map(|history| history.bucket),
    }
}

/// The first channel that a consumer wants, in its order under this bucket: one of the list, or the one `beside` it.
pub(super) fn first_wanted(
    queues: &mut Queues,
    picker: &mut Picker<'_>,
    bucket: &WholeBucket,
    beside: Option<Slot<Channel>>,
    cx: &mut Context,
) -> Option<Slot<Channel>> {
    let stop = stop_under_limit(&queues.cursors, picker, bucket.id);
    picker.in_list(bucket, stop, |picker| {
        let mut found: Vec<_> = released(queues, picker.queue, bucket).chain(beside).collect();
        cx.work.spend(found.len() * picker.row_cost);
        found.retain(|slot| wants(&queues.channels, queues.state(picker.queue), picker, *slot));
        found.extend(first_blocked(queues, picker, cx));
        first_of(queues, picker, found)
    })
}

/// Some orders would scan the same channels each time. Then the oldest stands in, because the match cache continues that search.
fn first_blocked(queues: &mut Queues, picker: &mut Picker<'_>, cx: &mut Context) -> Option<Slot<Channel>> {
    let aside = cx.work.set_aside_but(cx.work.left() / 2);
    let mut pick = pick_channel(queues, picker, cx);
    cx.work.give_back(aside);
    if pick == Pick::Later {
        let order = picker.pool_order().unwrap_or(ChannelOrder::Oldest);
        pick = first_in_order(queues, picker, order, cx.work.left() / picker.row_cost / 2, cx)?;
    }
    if let Pick::Channel(channel) = pick { Some(channel) } else { None }
}
