//! Keeps the guarantee of a share from borrowers while its items go to waiting consumers over several entries.
//!
//! ```text
//!  a borrower needs guaranteed capacity ──► does a job have an item of the owner for a waiting consumer? ──► no: the borrower gets it
//!                                               └──► yes: the claim of that item joins the wait queue ahead of the borrower
//! ```
//! The claim is ready at once, and is served after the command. So nothing is stored, and the next borrower searches again.

use willow_model::KeyValues;

use super::{
    background_search::is_serving,
    blocked_sets::open_blocked_set,
    consumer_groups::Taker,
    overtaking::move_if_blocked_beside,
    owners::{anything, awaited_owner, owner_among},
    sides::{COMPARED_MAX, COMPARISON_ROWS, find_taker, is_served},
    waiting_claims::{claim_of, join_wait_queue},
};
use crate::{
    Context, WaiterId,
    ids::Selector,
    limiter::Limiter,
    queue::{
        Queues,
        state::rows::{BlockedBy, Channel, QueueRow},
    },
    table::Slot,
};

/// A borrower is about to get capacity that is guaranteed to these owners. If a job has yet to give one of their items to a waiting
/// consumer, the claim of that item goes ahead of the borrower, as if the limit had denied it. False if there is no such item.
pub(in crate::queue) fn put_owner_ahead(
    queues: &mut Queues,
    owners: &[KeyValues],
    limiter: &mut Limiter,
    cx: &mut Context,
) -> bool {
    if owners.is_empty() {
        return false;
    }
    let (outer, mut is_ahead) = (cx.work.start_own(COMPARISON_ROWS), false);
    let jobs = cx.jobs.queues().map(Slot::row).take(COMPARED_MAX);
    let mut serving: Vec<_> = jobs.inspect(|_| cx.work.spend(1)).filter(|queue| is_serving(queues, *queue)).collect();
    for (bucket, weight) in limiter.unreported_watches(cx) {
        if let Some(queue) = queues.blocked_sets.next_watcher((bucket, weight), Slot::MIN) {
            open_blocked_set(queues, queue, BlockedBy::Limit { bucket, weight }, limiter, cx);
            serving.push(queue);
        }
    }
    while !is_ahead
        && !cx.work.is_spent()
        && let Some(owner) = next_owner(queues, owners, &serving, limiter, cx)
    {
        is_ahead = claim_of(queues, owner).is_some() || reserve_unless_blocked(queues, owner, limiter, cx);
    }
    cx.work.end_own(outer);
    is_ahead
}

/// Work of these owners that a waiting consumer wants. Mostly that is their best, which is quicker to find than a search for each consumer.
fn next_owner(
    queues: &mut Queues,
    owners: &[KeyValues],
    among: &[Slot<QueueRow>],
    limiter: &Limiter,
    cx: &mut Context,
) -> Option<Slot<Channel>> {
    let best = among.iter().find_map(|queue| {
        let is_searched = is_served(queues, *queue) && !cx.work.is_spent();
        let dequeue = is_searched.then(|| anything(Selector::Name(queues.queue_row(*queue).name.clone())))?;
        owner_among(queues, *queue, owners, &dequeue, limiter, cx)
    });
    best.filter(|best| find_taker(queues, *best, false, WaiterId(0), cx) != Taker::Nobody)
        .or_else(|| awaited_owner(queues, owners, among, limiter, cx).map(|(owner, _)| owner))
}

/// Puts the claim of a channel into the wait queues. If a limit blocks it, it is held back instead.
fn reserve_unless_blocked(queues: &mut Queues, slot: Slot<Channel>, limiter: &mut Limiter, cx: &mut Context) -> bool {
    if move_if_blocked_beside(queues, slot, &[], None, limiter, cx) {
        return false;
    }
    let bucket = limiter.guaranteed_in(&queues.counter_of(slot), &queues.demand_of(slot), cx.now_ms);
    bucket.map(|bucket| join_wait_queue(queues, slot, bucket, limiter, cx)).is_some()
}

/// [`put_owner_ahead`] of the next item of a channel.
pub(super) fn put_owner_ahead_of(queues: &mut Queues, slot: Slot<Channel>, limiter: &mut Limiter, cx: &mut Context) {
    if limiter.has_shares() && !cx.jobs.is_empty() {
        let owners =
            limiter.owners_passed_by((&queues.counter_of(slot), &queues.demand_of(slot), claim_of(queues, slot)), cx);
        put_owner_ahead(queues, &owners, limiter, cx);
    }
}
