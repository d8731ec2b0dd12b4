//! Keeps an item that crashes its worker from turning its neighbours into dead letters.
//!
//! If a worker dies, the leases of all its items expire together, and nothing says which of them was the cause. These
//! *suspects* would return together, and crash together, until none has an attempt left. So a suspect is *quarantined* for its
//! last attempt, and after two expired leases in a row: it then shares its worker with no other suspect. The name of the
//! consumer identifies a worker.
//!
//! A suspect that must not join a worker goes to another waiting worker. If there is none, it is delayed for a moment.

use std::collections::BTreeSet;

use crate::{
    Context, WaiterId,
    limiter::Limiter,
    queue::{
        Queues, ROW_CHANGED,
        state::{
            items::due,
            rows::{Channel, Item, State},
        },
    },
    table::{Slot, Table},
    types::dequeue::Dequeue,
};

/// How long a suspect is delayed if its worker has another one, in ms.
const DELAY_MS: u64 = 1000;
/// After this many expired leases in a row, an item is quarantined even if it has more attempts.
const EXPIRIES_MAX: u8 = 2;
/// How many waiting consumers are asked whether they can take a suspect.
const ASKED_MAX: usize = 256;

/// The suspects in flight: the name of the worker, whether the item is quarantined, and the item. Derived.
#[derive(Debug, Default)]
pub(in crate::queue) struct CrashSuspects(BTreeSet<(Box<str>, bool, Slot<Item>)>);

impl CrashSuspects {
    pub(in crate::queue) fn insert(&mut self, slot: Slot<Item>, item: &Item) {
        if let Some(worker) = worker_of_suspect(item) {
            self.0.insert((worker.into(), is_quarantined(item, item.attempts), slot));
        }
    }

    pub(in crate::queue) fn remove(&mut self, slot: Slot<Item>, item: &Item) {
        if let Some(worker) = worker_of_suspect(item) {
            self.0.remove(&(worker.into(), is_quarantined(item, item.attempts), slot));
        }
    }

    /// Whether a waiting item must not join the items of this consumer.
    fn excludes(&self, item: &Item, dequeue: &Dequeue) -> bool {
        let Some(worker) = dequeue.consumer.as_ref().filter(|_| item.expired_leases > 0) else { return false };
        // Quarantined items sort last, and only they exclude a suspect that is not quarantined.
        let only_quarantined = !is_quarantined(item, item.attempts.saturating_add(1));
        let first = self.0.range((worker.clone(), only_quarantined, Slot::MIN)..).next();
        first.is_some_and(|(name, ..)| name == worker)
    }

    fn excluded_next_item(
        &self,
        channels: &Table<Channel>,
        items: &Table<Item>,
        channel: Slot<Channel>,
        dequeue: &Dequeue,
    ) -> Option<Slot<Item>> {
        if self.0.is_empty() {
            return None;
        }
        let next = channels[channel].next_item(items)?;
        self.excludes(&items[next], dequeue).then_some(next)
    }
}

fn worker_of_suspect(item: &Item) -> Option<&str> {
    match &item.state {
        State::InFlight(lease) if item.expired_leases > 0 => lease.consumer.as_deref(),
        _ => None,
    }
}

fn is_quarantined(suspect: &Item, attempt: u32) -> bool {
    suspect.expired_leases >= EXPIRIES_MAX || suspect.is_last_attempt(attempt)
}

/// Delays the next item of a channel if it must not join the items of this consumer. Returns whether it did.
pub(super) fn delay_suspect(
    queues: &mut Queues,
    channel: Slot<Channel>,
    dequeue: &Dequeue,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> bool {
    let Some(slot) = queues.crash_suspects.excluded_next_item(&queues.channels, &queues.items, channel, dequeue) else {
        return false;
    };
    cx.work.spend(2 * ROW_CHANGED);
    queues.unlink_item(slot, cx);
    queues.item_mut(slot).state = due(DELAY_MS, cx);
    queues.link_item(slot, cx);
    queues.waiting_claims.cancel(&mut queues.channels, channel);
    queues.update_channel(channel, limiter, cx);
    true
}

/// The consumer to which a channel is offered: `oldest`, or one that wants the same and can take a suspect that `oldest` cannot.
pub(super) fn consumer_for(queues: &Queues, channel: Slot<Channel>, oldest: WaiterId, cx: &mut Context) -> WaiterId {
    if queues.crash_suspects.0.is_empty() {
        return oldest;
    }
    let can_take = |dequeue: &Dequeue| {
        queues.crash_suspects.excluded_next_item(&queues.channels, &queues.items, channel, dequeue).is_none()
    };
    let Some(first) = queues.consumers.by_key(&oldest).filter(|first| !can_take(&first.dequeue)) else {
        return oldest;
    };
    let mut others = queues.state(first.queue).groups.all_like(&first.dequeue).take(ASKED_MAX);
    let other = others.find(|other| {
        cx.work.spend(1);
        queues.consumers.by_key(other).is_some_and(|other| can_take(&other.dequeue))
    });
    other.unwrap_or(oldest)
}
