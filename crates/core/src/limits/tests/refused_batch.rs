//! All items of a large batch are refused, because too many wait.

use super::*;

/// The refusals cost more than the entry has time for.
#[test]
fn every_item_is_refused_and_the_last_ones_name_one_limit() {
    let mut world = World::default();
    world.queue();
    for (name, key) in [("a", "a"), ("b", "b"), ("c", "c")] {
        world.apply(rule(name, &format!("_willow_queue_waiting=true {key}=*"), 0)).unwrap();
    }
    let item = NewItem::new(kv("a=1 b=1 c=1"), queue::Data::default(), "");
    let batch = Enqueue { queue: named("q"), items: vec![item; 1000] };
    let answers = match world.apply(batch.into()) {
        Ok(Outcome::Queue(queue::Outcome::Enqueued(answers))) => answers,
        other => panic!("{other:?}"),
    };
    let limits = answers.iter().map(|answer| match answer {
        Err(queue::Error::BacklogFull { denied_by }) => denied_by.len(),
        other => panic!("{other:?}"),
    });
    let limits: Vec<usize> = limits.collect();
    assert_eq!((limits.len(), limits[0], limits[999]), (1000, 3, 1));
}
