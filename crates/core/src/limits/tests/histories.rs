//! The histories of many queues share the memory of the machine.

use super::*;
use crate::{LogVersion, machine, queue::Ack};

fn history_bytes(machine: &Machine) -> usize {
    machine.shared.history_bytes
}

/// Does `items` items of a queue, one after the other.
fn work(world: &mut World, name: &str, space: SpaceNumber, items: usize) {
    let mut apply = |command: queue::Command| {
        world.entropy += 1;
        world.now_ms += 1;
        let envelope = Envelope { space, request_id: None, entropy: world.entropy << 64, command: command.into() };
        let applied = world.machine.apply(Batch { time_ms: world.now_ms, envelopes: vec![envelope] });
        assert!(history_bytes(&world.machine) <= HISTORY_BYTES);
        applied.replies.into_iter().next().unwrap().unwrap()
    };
    for _ in 0..items {
        let item = NewItem::new(kv("job=a"), queue::Data::default(), "");
        apply(queue::Command::Enqueue(Enqueue { queue: named(name), items: vec![item] }));
        let Command::Queue(queue::Command::Dequeue(dequeue)) = dequeue(Order::Oldest, 0) else { unreachable!() };
        let taken = apply(queue::Command::Dequeue(Dequeue { queue: named(name), ..dequeue }));
        let Outcome::Queue(queue::Outcome::Dequeued(taken)) = taken else { panic!("{taken:?}") };
        let items = taken.iter().map(|taken| queue::Delivered { item: taken.item, token: taken.token }).collect();
        apply(queue::Command::Ack(Ack { queue: named(name), items }));
    }
}

fn entries(machine: &Machine, name: &str, space: SpaceNumber) -> u64 {
    let query = Query { count: true, ..Query::default() };
    let read = queue::QueryHistory { queue: named(name), query };
    machine.space(space).unwrap().read(&read).unwrap().count.unwrap().value
}

#[test]
fn a_busy_queue_does_not_push_out_the_histories_of_others() {
    // With records, a read would also find the entries that have left the memory.
    let mut world = World::with_version(LogVersion(19));
    let (default, other) = (SpaceNumber::DEFAULT, SpaceNumber(1));
    let add = machine::AddSpace { space: other, name: "other".into(), after: willow_model::Revision(0) };
    world.apply(machine::Command::AddSpace(add).into()).unwrap();
    for name in ["quiet", "busy"] {
        world.create_queue(name).unwrap();
    }
    let Command::Queue(create) = queue_in_space() else { unreachable!() };
    let envelope = Envelope { space: other, request_id: None, entropy: 1, command: create.into() };
    world.machine.apply(Batch { time_ms: world.now_ms, envelopes: vec![envelope] });

    work(&mut world, "quiet", default, 5);
    work(&mut world, "q", other, 5);
    work(&mut world, "busy", default, 1000);
    let left = entries(&world.machine, "busy", default);
    assert!((100..1000).contains(&left), "{left}");
    assert_eq!([entries(&world.machine, "quiet", default), entries(&world.machine, "q", other)], [5, 5]);
    // The other space takes its share.
    work(&mut world, "q", other, 1000);
    let shares = [entries(&world.machine, "busy", default), entries(&world.machine, "q", other)];
    assert!(shares.iter().all(|share| *share > 200), "{shares:?}");
    assert_eq!(entries(&world.machine, "quiet", default), 5);
    assert_eq!(history_bytes(&world.restored()), history_bytes(&world.machine));
    // A space that is gone needs nothing.
    world.apply(machine::Command::RemoveSpace { space: other }.into()).unwrap();
    let rest = world.machine.default.queues.history_bytes();
    assert_eq!(history_bytes(&world.machine), rest);
}

fn queue_in_space() -> Command {
    let mut world = World::default();
    world.queue();
    let config = world.machine.read(&queue::GetQueue { queue: named("q") }).unwrap().config;
    Command::from(CreateQueue { name: "q".into(), key_values: None, config })
}
