//! Which [blocked sets](super::blocked_sets) open when a bucket gets capacity.
//!
//! ```text
//!  closed sets, by queue:  a  b  c │ d  e  f │ g  h …      the turn is at d
//!                                    └ open ┘ └─ these open only if capacity is left
//! ```
//! If all opened, each release would cost a try in every queue, and leave the entry no time to put the deliveries in order.

use willow_model::{Id, visits};

use super::{blocked_sets::open_blocked_set, next_turn::queue_in_turn};
use crate::{
    Context, Feature,
    limiter::Limiter,
    queue::{
        Queues, ROW_CHANGED,
        state::{
            queues::add_job,
            rows::{BlockedBy, QueueRow},
        },
    },
    table::Slot,
};

/// A bucket, and the weight that a set waits for.
type Watch = (Id, u64);

/// Opens the sets that wait for these weights of one bucket. Returns the bucket if it leaves some closed. The Limiter must then report it
/// again, after the open ones were served.
pub(super) fn open_sets(queues: &mut Queues, watches: &[Watch], limiter: &mut Limiter, cx: &mut Context) -> Option<Id> {
    let Some(next) = next_of_many(queues, watches, limiter, cx) else {
        watches.iter().for_each(|watch| open_sets_of_bucket(queues, *watch, Slot::MIN, limiter, cx));
        return None;
    };
    for (queue, (bucket, weight)) in next {
        cx.work.spend(ROW_CHANGED);
        open_blocked_set(queues, queue, BlockedBy::Limit { bucket, weight }, limiter, cx);
        if cx.work.is_spent() {
            break;
        }
    }
    watches.first().map(|(bucket, _)| *bucket)
}

/// The sets whose turn is next, if there are many more than the capacity is enough for. `None` also if the sets open for another reason
/// than capacity, such as a changed limit.
fn next_of_many(
    queues: &Queues,
    watches: &[Watch],
    limiter: &Limiter,
    cx: &mut Context,
) -> Option<Vec<(Slot<QueueRow>, Watch)>> {
    let (bucket, spare) = (watches.first()?.0, visits::bound(1, 16));
    let sets: usize = watches.iter().map(|watch| queues.blocked_sets.watcher_count(*watch)).sum();
    if sets <= spare || !cx.has(Feature::BestItemFirst) {
        return None;
    }
    let weights = || watches.iter().map(|(_, weight)| *weight);
    let capacity = limiter.capacity_of(bucket, cx.now_ms).filter(|capacity| weights().all(|it| it <= *capacity))?;
    let starts = usize::try_from(capacity / weights().min()?.max(1)).ok()?;
    let most = starts.checked_add(spare).filter(|most| *most < sets)?;
    let from = queue_in_turn(queues, &limiter.whole_bucket_around(bucket, 0, cx)?);
    let of_watch = |watch: &Watch| {
        let watch = *watch;
        queues.blocked_sets.watchers_from(watch, from).take(most).map(move |queue| (queue, watch))
    };
    let mut next: Vec<_> = watches.iter().flat_map(of_watch).collect();
    cx.work.spend(next.len());
    next.sort_by_key(|(queue, _)| (*queue < from, *queue));
    // The best item of a queue may be in any of its sets.
    let last = next.get(most - 1)?.0;
    next.truncate(most + next[most..].iter().take_while(|(queue, _)| *queue == last).count());
    Some(next)
}

/// Opens the sets that wait for this weight of a bucket, in all queues from `from` on. If the entry has no time left,
/// the job of the next queue continues.
fn open_sets_of_bucket(
    queues: &mut Queues,
    (bucket, weight): Watch,
    from: Slot<QueueRow>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let mut is_first = true;
    loop {
        let Some(queue) = queues.blocked_sets.next_watcher((bucket, weight), from) else { return };
        if !std::mem::take(&mut is_first) && cx.work.is_spent() {
            queues.queue_mut(queue).buckets_with_capacity.push((bucket, weight));
            return add_job(&mut queues.queues, queue, cx);
        }
        cx.work.spend(ROW_CHANGED);
        open_blocked_set(queues, queue, BlockedBy::Limit { bucket, weight }, limiter, cx);
    }
}

/// Continues to open the sets of buckets that have capacity.
pub(in crate::queue) fn continue_opening(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    if queues.queue_row(queue).buckets_with_capacity.is_empty() {
        return;
    }
    for bucket in std::mem::take(&mut queues.queue_mut(queue).buckets_with_capacity) {
        open_sets_of_bucket(queues, bucket, queue, limiter, cx);
    }
}
