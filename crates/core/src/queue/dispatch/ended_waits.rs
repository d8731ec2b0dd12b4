//! A worker that pauses between its waits counts as one that [polls regularly](super::regular_polls), however long the waits are.

use super::{
    picker::{Picker, wants},
    polls::{has_waiting_worker, is_ignored},
    regular_polls::{GAP_MAX_MS, in_time, polls_for},
    sides::COMPARED_MAX,
};
use crate::{
    Context,
    queue::{
        Queues,
        state::rows::{Consumer, Polls},
    },
};

/// A shorter wait fits into the time that [`GAP_MAX_MS`] has for delays.
const WAIT_MIN_MS: u64 = 3000;
/// A wait that ends so close to its deadline has timed out, perhaps in another partition.
const DEADLINE_SLACK_MS: u64 = 1000;

/// A consumer has been removed. Its worker was not away while it waited. If it has got nothing, it probably pauses, and polls again.
pub(super) fn note_end_of_wait(queues: &mut Queues, consumer: &Consumer, cx: &mut Context) {
    let (queue, since_ms) = (consumer.queue, consumer.deadline_ms.saturating_sub(consumer.dequeue.wait_ms));
    if cx.now_ms.saturating_sub(since_ms) < WAIT_MIN_MS || cx.callers.is_away(consumer.waiter) {
        return;
    }
    let has_timed_out = consumer.deadline_ms <= cx.after(DEADLINE_SLACK_MS);
    let unproven =
        queues.waiting_claims.polled_channels().last_polled(queue, since_ms.saturating_sub(GAP_MAX_MS)..=u64::MAX);
    let claims = queues.waiting_claims.unpolled(queue).take(if has_timed_out { COMPARED_MAX } else { 0 });
    let regular = claims.filter(|slot| polls_for(queues.channel_row(*slot)).are_regular());
    let channels: Vec<_> = unproven.chain(regular).collect();
    if channels.is_empty() {
        return;
    }
    let picker = Picker::new(queue, &consumer.dequeue, queues.state(queue), &mut cx.work);
    for slot in channels {
        if cx.work.is_spent() {
            return;
        }
        cx.work.spend(picker.row_cost);
        if !wants(&queues.channels, queues.state(queue), &picker, slot) {
            continue;
        }
        if let Polls::Since { first_ms, .. } = polls_for(queues.channel_row(slot)) {
            let last_ms = *in_time(cx.now_ms).end();
            queues
                .waiting_claims
                .update(&mut queues.channels, slot, |history| history.polls = Polls::Since { first_ms, last_ms });
        } else if !is_ignored(queues, slot) && !has_waiting_worker(queues, slot, cx) {
            queues.waiting_claims.update(&mut queues.channels, slot, |history| history.is_polled = true);
        }
    }
}
