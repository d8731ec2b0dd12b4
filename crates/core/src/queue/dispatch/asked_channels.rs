//! Work that passes the list of a bucket shows its oldest channel to [polls](super::polls). That alone would hide all later channels
//! until the backlog of the oldest is done. So a request also marks the oldest channel that it wants, and those are shown, too.
//! A worker thus counts its lost turns however many channels it has, and however many others have.

use willow_model::{
    Id,
    bugs::{self, Bug},
};

use super::{
    channel_order::ChannelOrder,
    picker::{Pick, Picker},
    pool_search::first_in_order,
    sides::COMPARISON_ROWS,
    waiting_claims::claim_of,
};
use crate::{
    Context,
    limiter::Limiter,
    paging::draw::mix,
    queue::{
        Queues,
        state::rows::{BlockedBy, Channel},
    },
    table::Slot,
};

/// The sets of a queue among whose buckets a request draws one.
const DRAWN_FROM: usize = 16;
/// One in so many marks a channel, of the requests that get other items or go on to wait.
const BUSY_REQUESTS: u64 = 8;

/// Marks a channel for a request that has just come. It always does if it `is_denied`: a poll got nothing, or has tried a shown channel.
pub(super) fn mark_asked(
    queues: &mut Queues,
    is_denied: bool,
    picker: &mut Picker<'_>,
    limiter: &Limiter,
    cx: &mut Context,
) {
    let draw = mix(picker.entropy.into(), cx.revision().0);
    if !is_denied && !draw.is_multiple_of(BUSY_REQUESTS) || bugs::is_on(Bug::OldestPollHidesOthers) {
        return;
    }
    let from = Id::from_u128(u128::from(draw) << 64);
    let parts: Vec<_> = queues.state(picker.queue).pools.blocking_buckets(from).take(DRAWN_FROM).collect();
    let Some(at) = (draw / BUSY_REQUESTS).checked_rem(parts.len() as u64) else { return };
    let Some(bucket) = limiter.whole_bucket_around(parts[at as usize], 0, cx) else { return };
    let outer = cx.work.start_own(COMPARISON_ROWS);
    let most = cx.work.left() / picker.row_cost;
    let oldest = picker.in_list(&bucket, None, |picker| first_in_order(queues, picker, ChannelOrder::Oldest, most, cx));
    cx.work.end_own(outer);
    if let Some(Pick::Channel(slot)) = oldest
        && let Some(BlockedBy::Limit { bucket, .. }) = queues.channel_row(slot).blocked_by
        && claim_of(queues, slot).is_none()
    {
        queues.waiting_claims.change_limit_history(&mut queues.channels, slot, bucket, |it| it.is_asked = true);
    }
}

/// The marked channels that these buckets block, each with at most this amount. They begin at a drawn one.
pub(super) fn asked_under<'a>(
    queues: &'a Queues,
    parts: &'a [(Id, u64)],
    draw: u64,
) -> impl Iterator<Item = Slot<Channel>> {
    parts.iter().flat_map(move |&(part, most)| {
        let marked = queues.waiting_claims.polled_channels().asked(part, draw).take(DRAWN_FROM);
        marked.filter(move |slot| {
            matches!(queues.channel_row(*slot).blocked_by, Some(BlockedBy::Limit { bucket, weight }) if bucket == part && weight <= most)
        })
    })
}
