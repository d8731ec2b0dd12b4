//! Ends pauses.

use serde::{Deserialize, Serialize};
use willow_query::Query;

use crate::{
    Context, Reply,
    context::timer::Timer,
    ids::Selector,
    limiter::Limiter,
    queue::{
        Error, PauseKind, Queues,
        dispatch::blocked_sets::open_blocked_set,
        state::{
            pauses::selection,
            rows::{BlockedBy, PauseRow, QueueRow},
        },
    },
    table::Slot,
    types::queue_outcome::Outcome,
};

/// Ends all pauses and drains that have exactly this query, or those of the whole queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Resume {
    /// The queue.
    pub queue: Selector,
    /// The query of the pause.
    pub query: Option<Query>,
}

declare! {
    Resume as it;
    since: since_query(it.query.as_ref()),
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Definition,
    if_match: None,
    journal: Some(Change::of_query(Action::Resumed, &it.queue, it.query.as_ref())),
}

impl Resume {
    pub(in crate::queue) fn apply(&self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let slot = queues.active_queue(&self.queue)?;
        let query = self.query.clone().map(selection);
        if !queues.queue_row(slot).pauses.iter().any(|pause| pause.query == query) {
            return Err(Error::NoSuchPause.into());
        }
        end_pauses(queues, slot, |pause| pause.query == query, limiter, cx);
        Ok(Outcome::Paused.into())
    }
}

/// Ends one timed pause. If more are due, the timer fires again.
pub(in crate::queue) fn end_due_pause(
    queues: &mut Queues,
    slot: Slot<QueueRow>,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let pauses = &queues.queue_row(slot).pauses;
    cx.work.spend(pauses.len() / 8);
    if let Some((_, id)) = pauses.iter().filter_map(|pause| Some((pause.until_ms?, pause.id))).min() {
        end_pauses(queues, slot, |pause| pause.id == id, limiter, cx);
    }
}

pub(in crate::queue) fn end_pauses(
    queues: &mut Queues,
    slot: Slot<QueueRow>,
    ends: impl Fn(&PauseRow) -> bool,
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let row = queues.queue_mut(slot);
    let due_ms = row.next_pause_end_ms();
    let ended: Vec<PauseRow> = row.pauses.extract_if(.., |pause| ends(pause)).collect();
    cx.timers.reset(Timer::PauseEnd(slot.tag()), due_ms, row.next_pause_end_ms());
    ended.iter().for_each(|pause| queues.state_mut(slot).pauses.remove(pause));
    cx.next_revision();
    for pause in ended.iter().filter(|pause| pause.kind == PauseKind::Dequeue) {
        queues.histories.remember_pause(slot, pause, cx.now_ms);
        if pause.query.is_none() {
            queues.offers.add_queue(slot);
        } else {
            open_blocked_set(queues, slot, BlockedBy::Pause(pause.id), limiter, cx);
        }
    }
}
