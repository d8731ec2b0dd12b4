//! The end of a wait counts as a [poll](super::polls), whether it has timed out, has got another item or was cut off. So the worker has the
//! same time to ask again, however long it has waited. But nobody is preempted for it until it does.

use willow_model::bugs::{self, Bug};

use super::{
    picker::{Picker, wants},
    polls::{has_waiting_worker, is_ignored},
    regular_polls::{GAP_MAX_MS, in_time, polls_for},
    sides::COMPARED_MAX,
    waiting_claims::claim_of,
};
use crate::{
    Context, Feature,
    queue::{
        Queues,
        state::rows::{Polls, QueueRow},
    },
    table::Slot,
    types::dequeue::Dequeue,
};

/// A shorter wait fits into the time that [`GAP_MAX_MS`] has for delays.
const WAIT_MIN_MS: u64 = 3000;

/// A consumer no longer waits. Its worker was not away until now.
pub(super) fn note_end_of_wait(
    queues: &mut Queues,
    (queue, dequeue): (Slot<QueueRow>, &Dequeue),
    deadline_ms: u64,
    cx: &mut Context,
) {
    let since_ms = deadline_ms.saturating_sub(dequeue.wait_ms);
    let counts = cx.has(Feature::BestItemFirst) && !bugs::is_on(Bug::AnsweredWorkerLosesTurn);
    if cx.now_ms.saturating_sub(since_ms) < WAIT_MIN_MS || !counts {
        return;
    }
    queues.ended_waits.note(queues.queue_row(queue).created, dequeue, cx.now_ms);
    let series_ms = since_ms.saturating_sub(GAP_MAX_MS);
    let unproven = queues.waiting_claims.polled_channels().last_polled(queue, series_ms..=u64::MAX);
    let channels: Vec<_> = unproven.chain(queues.waiting_claims.unpolled(queue).take(COMPARED_MAX)).collect();
    if channels.is_empty() {
        return;
    }
    let picker = Picker::new(queue, dequeue, queues.state(queue), &mut cx.work);
    let last_ms = *in_time(cx.now_ms).end();
    for slot in channels {
        if cx.work.is_spent() {
            return;
        }
        cx.work.spend(picker.row_cost);
        if !wants(&queues.channels, queues.state(queue), &picker, slot) {
            continue;
        }
        let is_expected =
            claim_of(queues, slot).is_some() && !is_ignored(queues, slot) && !has_waiting_worker(queues, slot, cx);
        let polls = match polls_for(queues.channel_row(slot)) {
            Polls::Since { first_ms, last_ms: before_ms } if before_ms >= series_ms => {
                Polls::Since { first_ms, last_ms }
            }
            Polls::Since { .. } | Polls::Unknown if is_expected => Polls::Since { first_ms: last_ms, last_ms },
            polls => polls,
        };
        queues.waiting_claims.update(&mut queues.channels, slot, |history| {
            (history.polls, history.is_expected) = (polls, history.is_expected || is_expected);
        });
    }
}
