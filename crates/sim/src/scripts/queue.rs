//! Producers and workers.

use rand::RngExt;

use super::actor::{Actor, Call, is_gone, ok};
use crate::history::{Action, Answer, Delivery, How, Outcome};

/// The number of channels in the queue from which no worker takes items.
pub const SHELF_CHANNELS: i32 = 8;

/// Enqueues until the time is up.
pub async fn produce(mut caller: impl Actor) {
    let (stage, work, shelf) = (caller.stage(), caller.work(), caller.shelf());
    while caller.goes_on() {
        caller.think().await;
        if caller.chance(4) {
            cancel(&mut caller, &work).await;
            continue;
        }
        let data = caller.label();
        let (queue, channel, updatable) = match (caller.rng().random_range(0..100), &shelf) {
            (55..80, _) => (&work, caller.pick(stage.updated), true),
            (80.., Some(shelf)) => (shelf, format!("s{}", caller.rng().random_range(0..SHELF_CHANNELS)), false),
            _ => (&work, caller.pick(stage.channels), false),
        };
        let action = Action::Enqueue { queue: queue.clone(), channel, data, updatable };
        let call = caller.usual();
        let enqueued = ok(caller.call(action, call).await);
        if let Some(Answer::Enqueued { item, how: How::Created, .. }) = enqueued {
            caller.noted(queue, &item);
        }
    }
}

/// Cancels an item. A worker may be working on it.
async fn cancel(caller: &mut impl Actor, work: &str) {
    let dice = caller.rng().random_range(0..1000);
    let Some((queue, item)) = caller.recent(dice).filter(|(queue, _)| queue == work) else { return };
    let call = caller.usual();
    caller.call(Action::Cancel { queue, item }, call).await;
}

/// Dequeues until the time is up, and handles each delivery like a real worker.
pub async fn consume(mut caller: impl Actor) {
    let queue = caller.work();
    let mut deliveries = Vec::new();
    while caller.goes_on() || !deliveries.is_empty() {
        if let Some((delivery, lease_ms)) = deliveries.pop() {
            deliveries.extend(work(&mut caller, &queue, delivery, lease_ms).await);
            continue;
        }
        caller.think().await;
        let max_items = caller.rng().random_range(1..=3);
        let lease_ms = caller.rng().random_range(500..2000);
        let wait_ms = if caller.chance(30) { 0 } else { caller.rng().random_range(300..2000) };
        let abandon_us = caller.chance(6).then_some(500_000);
        let call = Call { abandon_us, ..caller.usual() };
        let action = Action::Dequeue { queue: queue.clone(), max_items, lease_ms, wait_ms };
        deliveries.extend(delivered(caller.call(action, call).await, lease_ms));
    }
}

/// The deliveries, the first one last, with the length of their leases.
fn delivered(outcome: Outcome, lease_ms: u64) -> Vec<(Delivery, u64)> {
    let Some(Answer::Delivered(deliveries)) = ok(outcome) else { return Vec::new() };
    deliveries.into_iter().rev().map(|delivery| (delivery, lease_ms)).collect()
}

/// Works on an item. Returns the next ones, if it has taken some in the same call.
async fn work(caller: &mut impl Actor, queue: &str, delivery: Delivery, lease_ms: u64) -> Vec<(Delivery, u64)> {
    let Delivery { item, token, .. } = delivery;
    let queue = queue.to_owned();
    let extend = caller.chance(15);
    if extend {
        caller.pause_us(lease_ms * 500).await;
        let action = Action::Extend { queue: queue.clone(), item: item.clone(), token: token.clone() };
        if is_gone(&caller.call(action, Call::default()).await) {
            return Vec::new();
        }
    }
    let us = caller.rng().random_range(0..lease_ms * 300);
    caller.pause_us(us).await;
    let call = caller.usual();
    let takes_next = caller.goes_on() && caller.chance(40);
    let next = Action::Dequeue { queue: queue.clone(), max_items: 1, lease_ms, wait_ms: 0 };
    let action = match caller.rng().random_range(0..100) {
        0..60 => Action::Ack { queue, item, token },
        60..76 => Action::Nack { queue, item, token },
        76..84 => Action::Return { queue, item, token },
        84..92 => {
            // The worker is paused for longer than its lease.
            caller.pause_us(lease_ms * 1100).await;
            Action::Ack { queue, item, token }
        }
        _ => return Vec::new(),
    };
    if takes_next {
        let [_settled, next] = caller.settle(action, next, call).await;
        return delivered(next, lease_ms);
    }
    caller.call(action, call).await;
    Vec::new()
}
