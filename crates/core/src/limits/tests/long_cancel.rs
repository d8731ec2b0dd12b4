//! A command cancels more items than one entry of the log can remove.

use super::*;
use crate::{
    queue::{Cancel, Nack},
    types::queue_outcome::{Delivered, Nacked},
};

/// The work came back into the list of delayed items, which the command had finished already.
#[test]
fn work_that_ends_meanwhile_does_not_come_back() {
    let mut world = World::default();
    world.queue();
    world.apply(enqueue("job=a", None)).unwrap();
    let taken = match world.apply(dequeue(Order::Oldest, 0)) {
        Ok(Outcome::Queue(queue::Outcome::Dequeued(mut taken))) => taken.remove(0),
        other => panic!("{other:?}"),
    };
    let item = NewItem::new(kv("job=a"), queue::Data::default(), "");
    for _ in 0..5 {
        let more = Enqueue { queue: named("q"), items: vec![item.clone(); 1000] };
        world.apply(more.into()).unwrap();
    }
    let cancelled = world.apply(Cancel { queue: named("q"), query: None, operation: None, within: None }.into());
    let Ok(Outcome::Queue(queue::Outcome::Removed(removed))) = cancelled else { panic!("{cancelled:?}") };
    assert!(removed.continuing, "{removed:?}");
    let delivered = Delivered { item: taken.item, token: taken.token };
    let nack = Nack { queue: named("q"), delivered, delay_ms: Some(10_000), position: None, reason: None };
    let nacked = world.apply(nack.into());
    assert!(matches!(nacked, Ok(Outcome::Queue(queue::Outcome::Nacked(Nacked::Cancelled)))), "{nacked:?}");
    let counts = |world: &World| world.machine.read(&queue::GetQueue { queue: named("q") }).unwrap().counts;
    for _ in 0..100 {
        world.machine.apply(Batch { time_ms: world.now_ms, envelopes: Vec::new() });
    }
    let left = counts(&world);
    assert_eq!((left.waiting, left.delayed, left.in_flight), (0, 0, 0));
}
