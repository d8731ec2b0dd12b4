//! Records that a client waits for the result of an item, so that wait chains can go through this wait.
//!
//! The result itself comes from a read. This command only waits beside it, and ends when its caller goes away or its time is over.

use serde::{Deserialize, Serialize};
use willow_model::{Holding, Id};

use crate::{
    Context, Refusal, Reply, WaiterId,
    context::timer::Timer,
    ids::Selector,
    limits,
    queue::{Error, Queues, state::rows::ResultWait, validate},
    table::{Slot, Table},
    types::queue_outcome::Outcome,
};

/// Waits beside a read of an item's result. It is never refused as a deadlock, because the read goes on anyway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AwaitResult {
    /// The queue.
    pub queue: Selector,
    /// The item.
    pub item: Id,
    /// How long to wait, in ms.
    pub wait_ms: u64,
    /// What the caller does not release while it waits.
    pub within: Box<[Holding]>,
}

declare! {
    AwaitResult as it;
    since: Feature::ResultWaits.since(),
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: it.wait_ms > 0,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Id(it.item),
    if_match: None,
    journal: None,
}

impl AwaitResult {
    pub(in crate::queue) fn apply(self, queues: &mut Queues, cx: &mut Context) -> Reply {
        let Self { queue, item, wait_ms, within } = self;
        validate::range("wait_ms", wait_ms, 1, limits::wait_max_ms(cx.version))?;
        validate::length("within", within.len(), Holding::MOST)?;
        queues.item_slot(queues.active_queue(&queue)?, item).ok_or(Error::NoSuchItem)?;
        let waiter = cx.new_waiter().ok_or(Refusal::TooManyWaiters)?;
        let slot = queues.result_waits.insert(ResultWait { waiter, item, deadline_ms: cx.after(wait_ms), within });
        link_result_wait(&queues.result_waits, slot, cx);
        Ok(crate::Outcome::Waiting(waiter))
    }
}

/// Sets up what is derived from a wait.
pub(in crate::queue) fn link_result_wait(result_waits: &Table<ResultWait>, slot: Slot<ResultWait>, cx: &mut Context) {
    let wait = result_waits.get(slot).expect("the caller's wait is stored");
    cx.callers.add(wait.waiter);
    cx.links.add(wait.waiter, &wait.within);
    cx.timers.set(wait.deadline_ms, Timer::ResultWait(slot.tag()));
}

/// Does nothing if this is not a wait for a result.
pub(in crate::queue) fn cancel_result_wait(
    result_waits: &mut Table<ResultWait>,
    waiter: WaiterId,
    why: &Refusal,
    cx: &mut Context,
) {
    let Some(slot) = result_waits.slot(&waiter) else { return };
    if let Some(wait) = result_waits.remove(slot) {
        cx.timers.clear(wait.deadline_ms, Timer::ResultWait(slot.tag()));
        cx.resolve(waiter, Err(why.clone()));
    }
}

pub(in crate::queue) fn result_wait_expired(
    result_waits: &mut Table<ResultWait>,
    slot: Slot<ResultWait>,
    cx: &mut Context,
) {
    if let Some(wait) = result_waits.remove(slot) {
        cx.resolve(wait.waiter, Ok(Outcome::Awaited.into()));
    }
}
