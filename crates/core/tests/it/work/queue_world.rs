//! Queues with many channels, taints, pauses and waiting consumers; long channels; dead letters.

use willow_core::{
    Command, LogVersion, Outcome, Reply,
    limiter::Selector,
    limits,
    queue::{
        self, Ack, CreateQueue, DeleteChannel, DeleteQueue, Delivered, Dequeue, Enqueue, Nack, NewItem, Order,
        PatchMetadata, Pause, PauseKind, Purge, PurgeDeadLetters, QueueConfig, Redrive, Resume, Taint, TaintEffect,
        Toleration, TolerationOperator,
    },
};
use willow_model::{Id, Kind};
use willow_query::Query;

use crate::{
    support::{
        kv,
        queue::{config, dequeue, of, options, q, with},
    },
    work::World,
};

const CHANNELS: usize = 60_000;
/// Number of channels that each have their own taint.
const TAINTED: usize = 2_000;

fn to_queue(command: queue::Command) -> Command {
    Command::Queue(command)
}

fn query(text: &str) -> Option<Query> {
    Some(text.parse().expect("a well-formed query"))
}

fn enqueue(items: impl IntoIterator<Item = NewItem>) -> Vec<Command> {
    let items: Vec<NewItem> = items.into_iter().collect();
    let batches = items.chunks(100).map(|items| Enqueue { queue: q(), items: items.to_vec() });
    batches.map(|batch| to_queue(queue::Command::Enqueue(batch))).collect()
}

fn item(key_values: &str) -> NewItem {
    NewItem::new(kv(key_values), queue::Data::default(), "")
}

fn take(text: &str, order: Order, max_items: u32) -> Command {
    to_queue(queue::Command::Dequeue(Dequeue { order, ..dequeue(text, max_items, 0) }))
}

fn delivered(replies: &[Reply]) -> Vec<Delivered> {
    let of_reply = |reply: &Reply| match reply {
        Ok(Outcome::Queue(queue::Outcome::Dequeued(deliveries))) => deliveries.iter().map(of).collect(),
        _ => Vec::new(),
    };
    replies.iter().flat_map(of_reply).collect()
}

fn with_queue(config: QueueConfig) -> World {
    let mut world = World::new();
    let create = CreateQueue { name: "q".into(), key_values: None, config };
    world.fill([to_queue(queue::Command::CreateQueue(create))]);
    world
}

fn channel(key_values: &str) -> Id {
    Id::derive(Kind::Channel, Some(Id::derive(Kind::Queue, None, b"q")), kv(key_values).as_bytes())
}

#[test]
fn searches_over_many_channels() {
    let mut world = with_queue(config());
    world.fill(enqueue((0..CHANNELS).map(|number| item(&format!("n={number} m={}", CHANNELS - 1 - number)))));
    let rare = "not (n < 59990)";
    let orders = [
        ("dequeue what is rare, oldest first", Order::Oldest),
        ("dequeue what is rare, by priority", Order::Priority),
        ("dequeue what is rare, longest idle first", Order::LongestIdle),
        ("dequeue what is rare, at random", Order::Random),
        ("dequeue what is rare, round robin", Order::RoundRobin { cursor: "c".into() }),
        ("dequeue what is rare, by a key", Order::By(query("order by n desc").expect("given").order_by)),
    ];
    for (name, order) in orders {
        assert_eq!(delivered(&world.call(name, vec![take(rare, order, 1)])).len(), 1, "{name}");
    }
    world.call(
        "dequeue what is not there, 64 callers at once",
        vec![take("n < 30000 and m < 30000", Order::Oldest, 1); 64],
    );
    let taken = delivered(&world.call("dequeue 1,000 items", vec![take("", Order::Oldest, 1_000)]));
    assert!(!taken.is_empty());
    world.call("acknowledge 1,000 items", vec![to_queue(queue::Command::Ack(Ack { queue: q(), items: taken }))]);
    let calls: [&dyn Fn(u64) -> Command; 4] = [
        &|number| take(&format!("not (n < {})", 59_000 + number % 1_000), Order::Oldest, 1),
        &|number| take(&format!("n >= {}", number % 60_000), Order::Random, 1 + number as u32 % 9),
        &|number| take(&format!("not (n < {})", number % 60_000), Order::LongestIdle, 1),
        &|number| take(&format!("n = {}", number % 60_000), Order::Priority, 1),
    ];
    world.mix("dequeues of 64 callers at once", 2, &calls);
    let purge = |text| {
        vec![to_queue(queue::Command::Purge(Purge { queue: q(), query: query(text), operation: None, within: None }))]
    };
    world.call("purge what is not there", purge("n < 30000 and m < 30000"));
    world.call("purge every channel", purge("n >= 0"));
    world.check();
}

#[test]
fn taints_and_pauses_of_many_channels() {
    let mut world = with_queue(config());
    world.fill(enqueue((0..TAINTED).map(|number| item(&format!("n={number}")))));
    let taint = |number: usize| {
        let taint = Taint { key: number.to_string().into(), value: "".into(), effect: TaintEffect::NoSchedule };
        let (set, taints) = (Vec::new(), Some(vec![taint]));
        let channel = channel(&format!("n={number}"));
        to_queue(queue::Command::PatchMetadata(PatchMetadata {
            queue: q(),
            channel,
            set,
            taints,
            if_match: None,
            only_removes: None,
        }))
    };
    world.fill((0..TAINTED).map(taint));
    let all = Toleration { key: None, operator: TolerationOperator::Exists, effect: None };
    let random = Dequeue { order: Order::Random, tolerations: vec![all], ..dequeue("", 100, 0) };
    let replies = world.call("dequeue 100 at random, 2,000 taints", vec![to_queue(queue::Command::Dequeue(random))]);
    assert_eq!(delivered(&replies).len(), 100);

    let pause = Pause { queue: q(), query: query("m >= 0"), kind: PauseKind::Dequeue, for_ms: None };
    world.fill([to_queue(queue::Command::Pause(pause))]);
    world.fill(enqueue((0..5_000).map(|number| item(&format!("m={number}")))));
    world.call("dequeue from 5,000 paused channels", vec![take("m >= 0", Order::Oldest, 1)]);
    let waits = |number: usize| dequeue(&format!("m > {}", 5_000 + number), 1, limits::wait_max_ms(LogVersion::FIRST));
    world.fill((0..2_000).map(|number| to_queue(queue::Command::Dequeue(waits(number)))));
    let resume = Resume { queue: q(), query: query("m >= 0") };
    world.call("resume 5,000 channels, 2,000 queries wait", vec![to_queue(queue::Command::Resume(resume))]);
    world
        .call("enqueue 100 items, 2,000 queries wait", enqueue((0..100).map(|number| item(&format!("m=0.{number}1")))));
    world.check();
}

#[test]
fn long_channels_and_dead_letters() {
    let defaults = queue::ItemOptions { max_attempts: Some(1), ..options() };
    let mut world = with_queue(QueueConfig { max_dead_letters: 100_000, defaults, ..config() });
    let updatable = |number: usize| with(item(&format!("job={number}")), |options| options.updatable = Some(true));
    world.fill(enqueue((0..2_000).map(updatable)));
    for _ in 0..2 {
        let taken = delivered(&world.call("dequeue 1,000 items", vec![take("", Order::Oldest, 1_000)]));
        let nack = |delivered| Nack { queue: q(), delivered, delay_ms: None, position: None, reason: None };
        world.fill(taken.into_iter().map(|taken| to_queue(queue::Command::Nack(nack(taken)))));
    }
    world.fill(enqueue((0..CHANNELS).map(|_| item("job=7"))));
    let redrive = Redrive::new(q(), None, 1_000);
    world.call("redrive 1,000, one into a channel with 60,000 items", vec![to_queue(queue::Command::Redrive(redrive))]);
    let purge = PurgeDeadLetters { queue: q(), query: query("job > 5000"), max_items: 1_000, operation: None };
    world.call("purge dead letters that are not there", vec![to_queue(queue::Command::PurgeDeadLetters(purge))]);
    world.fill(enqueue((0..20_000).map(|_| NewItem { expires_in_ms: Some(60_000), ..item("job=8") })));
    world.pass("20,000 items expire", 60_000);
    let delete = DeleteChannel { queue: q(), channel: channel("job=7"), within: None };
    world.call("delete a channel with 60,000 items", vec![to_queue(queue::Command::DeleteChannel(delete))]);
    let delete = DeleteQueue { queue: Selector::Name("q".into()), if_match: None };
    world.call("delete a queue", vec![to_queue(queue::Command::DeleteQueue(delete))]);
    world.check();
}
