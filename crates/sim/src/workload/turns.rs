//! Producers and workers of queues with a special order: fair queuing by namespace, or strict FIFO.

use rand::RngExt;

use super::Caller;
use super::names::{NAMESPACES, ORDERED, PARTS, STEPS, channel_of};
use crate::history::{Action, Answer};
use crate::scripts::{Actor, ok};

/// Enqueues until the time is up, faster than workers take the items. One namespace has most of the items.
pub(super) async fn produce(mut caller: Caller, queue: &str) {
    while caller.goes_on() {
        caller.think().await;
        let channel = if queue == ORDERED {
            STEPS[usize::from(caller.chance(50))].to_owned()
        } else {
            let namespace = if caller.chance(70) { 0 } else { caller.rng().random_range(1..NAMESPACES) };
            channel_of(namespace, caller.rng().random_range(0..PARTS))
        };
        let action = Action::Enqueue { queue: queue.to_owned(), channel, data: caller.label(), updatable: false };
        let call = caller.usual();
        caller.call(action, call).await;
    }
}

/// Dequeues until the time is up, and acknowledges most of the items.
pub(super) async fn consume(mut caller: Caller, queue: &str) {
    while caller.goes_on() {
        let us = caller.rng().random_range(100_000..700_000);
        caller.pause_us(us).await;
        let (max_items, wait_ms) = (caller.rng().random_range(1..=2), caller.rng().random_range(0..500));
        let action = Action::Dequeue { queue: queue.to_owned(), max_items, lease_ms: 1000, wait_ms };
        let call = caller.usual();
        let Some(Answer::Delivered(deliveries)) = ok(caller.call(action, call).await) else { continue };
        for delivery in deliveries {
            if caller.chance(90) {
                let ack = Action::Ack { queue: queue.to_owned(), item: delivery.item, token: delivery.token };
                let call = caller.usual();
                caller.call(ack, call).await;
            }
        }
    }
}
