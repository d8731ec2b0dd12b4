//! The queue `builds` in the space `default`.

use willow_core::limiter::Selector;
use willow_core::queue::{
    self, Backoff, CreateQueue, Delivered, Delivery, Dequeue, Enqueue, GetQueue, ItemOptions, NewItem, Order, Position,
    QueueConfig,
};
use willow_core::space_list::QueueOfSpace;
use willow_core::{Command, Outcome, ReadReply, SpaceNumber};
use willow_model::{KeyValues, Origin};
use willow_query::Query;

use crate::{Caller, Node, SpaceRead};

pub(crate) fn builds() -> QueueOfSpace {
    QueueOfSpace { space: SpaceNumber::DEFAULT, queue: "builds".into() }
}

pub(crate) fn create() -> CreateQueue {
    let defaults = ItemOptions {
        updatable: false,
        max_attempts: None,
        backoff: Backoff { initial_ms: 0, factor_milli: 1000, max_ms: 0, jitter_milli: 0 },
        retry_position: Position::Back,
        lease_ms: 60_000,
        priority: 0,
        weight: 1,
        in_order: false,
        costs: Default::default(),
        max_runtime_ms: None,
        inherited: Default::default(),
        job: None,
    };
    let config = QueueConfig {
        max_bytes: None,
        max_items: None,
        max_dead_letters: 10,
        defaults,
        keep_results_ms: None,
        keep_records_ms: None,
        max_record_bytes: None,
        metric_keys: None,
        on_failure: None,
    };
    CreateQueue { name: "builds".into(), key_values: None, config }
}

pub(crate) async fn propose(node: &Node, command: impl Into<Command>) -> Outcome {
    let proposed = node.propose_in(SpaceNumber::DEFAULT, command.into(), None, Caller::default()).await;
    proposed.expect("there is a leader").outcome().await.expect("it is not refused")
}

pub(crate) fn queue() -> Selector {
    Selector::Name("builds".into())
}

pub(crate) fn enqueue(data: u32) -> Enqueue {
    let key_values = KeyValues::parse(Origin::User, "branch=main").expect("well-formed");
    Enqueue { queue: queue(), items: vec![NewItem::new(key_values, data.to_be_bytes().into(), "text/plain")] }
}

pub(crate) fn dequeue(wait_ms: u64) -> Dequeue {
    Dequeue {
        queue: queue(),
        query: Query::default(),
        order: Order::Oldest,
        tolerations: vec![],
        max_items: 1,
        lease_ms: None,
        wait_ms,
        consumer: None,
        is_prefetch: false,
        batch: None,
        version: None,
    }
}

pub(crate) fn delivered(outcome: &Outcome) -> Vec<(u32, Delivered)> {
    let Outcome::Queue(queue::Outcome::Dequeued(deliveries)) = outcome else { panic!("{outcome:?}") };
    let number = |delivery: &Delivery| u32::from_be_bytes((*delivery.data).try_into().expect("four bytes"));
    let lease = |delivery: &Delivery| Delivered { item: delivery.item, token: delivery.token };
    deliveries.iter().map(|delivery| (number(delivery), lease(delivery))).collect()
}

/// How many items wait in the queue. From the space that has it.
pub(crate) async fn waiting_items(node: &Node) -> u64 {
    read_waiting_items(node, false).await
}

/// Like [`waiting_items`]. With `is_stale`, this may be out of date.
pub(crate) async fn read_waiting_items(node: &Node, is_stale: bool) -> u64 {
    let read = GetQueue { queue: queue() }.into();
    let read = SpaceRead { space: SpaceNumber::DEFAULT, read, seed: 0, is_stale };
    match node.read_in(read).await {
        Ok(Ok(ReadReply::GetQueue(queue))) => queue.counts.waiting,
        other => panic!("{other:?}"),
    }
}
