//! Workers with different queries compete for the capacity of one limit.

use std::collections::{BTreeMap, BTreeSet};

use willow_core::{
    Outcome, Reply, WaiterId,
    limiter::{CreateOverride, Increment, Limit, Selector},
    queue::{self, CreateQueue, Delivery, Dequeue, Enqueue, Order, PauseKind},
};
use willow_model::{
    Key,
    bugs::{self, Bug},
};

use crate::support::{
    check_replay_and_restore, pattern,
    queue::{Bench, config, data, dequeue, item, of, updatable, with},
};

/// Workers that wait again as soon as they have a reply.
pub(super) struct Workers {
    pub(super) bench: Bench,
    waiting: BTreeMap<WaiterId, Dequeue>,
    waiting_once: BTreeSet<WaiterId>,
    increments: BTreeSet<WaiterId>,
    pub(super) running: Vec<Delivery>,
    pub(super) starts: Vec<String>,
}

impl Workers {
    pub(super) fn new(bench: Bench, requests: impl IntoIterator<Item = Dequeue>) -> Self {
        let (waiting, waiting_once, increments, running, starts) = Default::default();
        let mut workers = Self { bench, waiting, waiting_once, increments, running, starts };
        requests.into_iter().for_each(|request| workers.ask(request));
        workers
    }

    /// Takes items until it has to wait.
    fn ask(&mut self, request: Dequeue) {
        loop {
            match self.bench.apply(request.clone()) {
                Ok(Outcome::Waiting(waiter)) => return drop(self.waiting.insert(waiter, request)),
                reply => self.start(deliveries_of(reply)),
            }
        }
    }

    /// Takes items until a poll gets none, or is left to the queue's job.
    pub(super) fn poll(&mut self, request: &Dequeue) {
        loop {
            let started = self.starts.len();
            if self.take_or_wait(request.clone()) || self.starts.len() == started {
                return;
            }
        }
    }

    /// Asks once. True if it waits.
    pub(super) fn take_or_wait(&mut self, request: Dequeue) -> bool {
        match self.bench.apply(request) {
            Ok(Outcome::Waiting(waiter)) => return self.waiting_once.insert(waiter),
            reply => self.start(deliveries_of(reply)),
        }
        false
    }

    /// Returns its waiter, unless it is granted at once.
    pub(super) fn increment(&mut self, increment: Increment) -> Option<WaiterId> {
        let Outcome::Waiting(waiter) = self.bench.apply(increment).expect("it can wait") else { return None };
        self.increments.insert(waiter);
        Some(waiter)
    }

    pub(super) fn is_waiting(&self, increment: WaiterId) -> bool {
        self.increments.contains(&increment)
    }

    pub(super) fn waiting_increments(&self) -> usize {
        self.increments.len()
    }

    /// Notes what the last command has started.
    pub(super) fn receive(&mut self) {
        let (mut started, mut served) = (Vec::new(), Vec::new());
        for (waiter, reply) in self.bench.logged.take_resolved() {
            self.increments.remove(&waiter);
            if let Some(request) = self.waiting.remove(&waiter) {
                started.extend(deliveries_of(reply));
                served.push(request);
            } else if self.waiting_once.remove(&waiter) {
                started.extend(deliveries_of(reply));
            }
        }
        started.sort_by_key(|delivery| delivery.token.revision);
        self.start(started);
        served.into_iter().for_each(|request| self.ask(request));
    }

    fn start(&mut self, deliveries: Vec<Delivery>) {
        self.starts.extend(deliveries.iter().map(|delivery| data(delivery).to_owned()));
        self.running.extend(deliveries);
    }
}

pub(super) fn deliveries_of(reply: Reply) -> Vec<Delivery> {
    let Ok(Outcome::Queue(queue::Outcome::Dequeued(deliveries))) = reply else { panic!("{reply:?}") };
    deliveries
}

pub(super) fn worker(query: &str, order: Order) -> Dequeue {
    Dequeue { order, ..dequeue(query, 100, 60_000) }
}

pub(super) fn limited_to(limit: u64) -> Bench {
    let mut bench = Bench::new(config());
    bench.rule("db", "pool=db", limit);
    bench
}

/// Guarantees one slot to these key values.
pub(super) fn add_share(bench: &mut Bench, key_values: &str) {
    add_share_of(bench, key_values, 1);
}

pub(super) fn add_share_of(bench: &mut Bench, key_values: &str, guarantee: u64) {
    let (rule, key_values) = (Selector::Name("db".into()), pattern(key_values));
    let share = CreateOverride {
        rule,
        name: "own".into(),
        key_values,
        limit: Limit::Unlimited,
        guarantee: Some(guarantee),
        anchor: None,
    };
    bench.apply(share).expect("a new share");
}

/// Draws a number below its argument.
pub(super) fn dice(mut state: u64) -> impl FnMut(u64) -> u64 {
    move |below| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % below
    }
}

/// The items that start in a random run, in which the workers with these queries divide the shards 0 to 2. Nobody wants shard 3.
fn starts(seed: u64, queries: &[&str]) -> Vec<String> {
    let mut draw = dice(seed);
    let mut bench = limited_to(1);
    bench.rule("tenants", "tenant=*", 1 + draw(2));
    let mut workers = Workers::new(bench, queries.iter().map(|query| worker(query, Order::Priority)));
    let (channels, mut is_paused) = (1 + draw(4), false);
    for step in 0..80 {
        match draw(12) {
            0..4 => {
                let items = (0..=draw(3)).map(|number| {
                    let keys = format!("pool=db tenant={} shard={} n={}", draw(3), draw(4), draw(channels));
                    let (kind, priority) = (draw(3), Some(i32::from(draw(4) == 0)));
                    with(item(&keys, &format!("{step}.{number}")), |options| {
                        (options.updatable, options.in_order) = (Some(kind == 0), Some(kind == 1));
                        options.priority = priority;
                    })
                });
                workers.bench.try_enqueue(items.collect());
            }
            4 => workers.bench.set_limit("db", draw(5)),
            5 if std::mem::take(&mut is_paused) => workers.bench.resume(None),
            5 if draw(2) == 0 => {
                is_paused = true;
                workers.bench.pause(None, PauseKind::Dequeue);
            }
            _ if !workers.running.is_empty() => {
                let done = workers.running.remove(draw(workers.running.len() as u64) as usize);
                workers.bench.ack(&done);
            }
            _ => {}
        }
        workers.receive();
    }
    if seed.is_multiple_of(20) {
        check_replay_and_restore(&mut workers.bench.logged, seed);
    }
    workers.starts
}

const ONE: [&str; 1] = ["shard < 3"];
const THREE: [&str; 3] = ["shard = 0", "shard = 1", "shard = 2"];

#[test]
fn items_start_in_the_same_order_however_workers_divide_them() {
    for seed in 0..200 {
        assert_eq!(starts(seed, &THREE), starts(seed, &ONE), "seed {seed}");
    }
}

#[test]
fn failure_167_the_comparison_catches_capacity_that_goes_to_the_oldest_worker() {
    bugs::switch(Some(Bug::OldestWorkerTakesCapacity));
    let is_caught = (0..200).any(|seed| starts(seed, &THREE) != starts(seed, &ONE));
    bugs::switch(None);
    assert!(is_caught);
}

fn fair() -> Order {
    Order::fair(Key::new("tenant").expect("a key"), vec![])
}

#[test]
fn an_item_that_is_updated_again_and_again_starves_no_other_worker() {
    for (order, others) in [(Order::Priority, 1), (Order::Priority, 9), (fair(), 1), (fair(), 9)] {
        let requests = ["kind = \"a\"", "kind = \"b\""].map(|query| worker(query, order.clone()));
        let mut workers = Workers::new(limited_to(1), requests);
        workers.bench.enqueue(updatable("pool=db kind=a", "a"));
        workers.receive();
        workers.bench.try_enqueue((0..others).map(|n| item(&format!("pool=db kind=b n={n}"), "b")).collect());
        workers.bench.enqueue(updatable("pool=db kind=a", "a"));
        workers.bench.ack(&workers.running[0].clone());
        workers.receive();
        assert_eq!(workers.starts, ["a", "b"], "{order:?} with {others} others");
    }
}

#[test]
fn an_urgent_item_goes_first_behind_thousands_that_nobody_wants() {
    let mut workers = Workers::new(limited_to(0), THREE.map(|query| worker(query, Order::Priority)));
    let urgent = |keys: &str, data: &str| with(item(keys, data), |options| options.priority = Some(1));
    for batch in 0..5 {
        workers.bench.try_enqueue((0..1000).map(|n| urgent(&format!("pool=db shard=3 n={batch}{n:03}"), "")).collect());
    }
    workers.bench.try_enqueue((0..9).map(|n| item(&format!("pool=db shard={} n={n}", n % 3), "late")).collect());
    workers.bench.enqueue(urgent("pool=db shard=2", "urgent"));
    workers.bench.set_limit("db", 1);
    workers.receive();
    assert_eq!(workers.starts, ["urgent"]);
}

/// The first six items that start under a limit of 1. Each of two workers has a backlog, and that of `a` is older and more urgent.
fn starts_of_two(channels: u32, orders: [Order; 2], second_queue: &str) -> String {
    let mut bench = limited_to(0);
    bench.logged.call(CreateQueue { name: "other".into(), key_values: None, config: config() });
    let queue_of = |kind: &str| Selector::Name(if kind == "a" { "q" } else { second_queue }.into());
    let request = |(kind, order)| Dequeue { queue: queue_of(kind), ..worker(&format!("kind = {kind:?}"), order) };
    let mut workers = Workers::new(bench, ["a", "b"].into_iter().zip(orders).map(request));
    for kind in ["a", "b"] {
        let new = |n| item(&format!("pool=db kind={kind} n={}", n % channels), kind);
        let items = (0..9).map(|n| with(new(n), |options| options.priority = Some((kind == "a").into()))).collect();
        workers.bench.logged.call(Enqueue { queue: queue_of(kind), items });
    }
    workers.bench.set_limit("db", 1);
    for _ in 0..6 {
        workers.receive();
        let done = workers.running.pop().expect("the slot is in use");
        workers.bench.logged.call(queue::Ack { queue: queue_of(data(&done)), items: vec![of(&done)] });
    }
    workers.starts.concat()
}

pub(super) fn orders() -> [Order; 6] {
    [
        Order::Priority,
        Order::Oldest,
        fair(),
        Order::RoundRobin { cursor: "c".into() },
        Order::Random,
        Order::LongestIdle,
    ]
}

#[test]
fn only_workers_of_one_queue_that_go_by_priority_take_no_turns() {
    for channels in [1, 9] {
        for ((first, a), (second, b)) in
            orders().into_iter().enumerate().flat_map(|a| orders().into_iter().enumerate().map(move |b| (a.clone(), b)))
        {
            let orders = [a, b];
            let expected = if first + second == 0 { "aaaaaa" } else { "ababab" };
            assert_eq!(starts_of_two(channels, orders.clone(), "q"), expected, "{orders:?}, {channels} channels");
            assert_eq!(starts_of_two(channels, orders.clone(), "other"), "ababab", "{orders:?}, {channels} channels");
        }
    }
}

#[test]
fn a_share_goes_before_the_urgent_items_of_another_worker() {
    for (channels, order) in [1, 9].into_iter().flat_map(|channels| orders().map(|order| (channels, order))) {
        let mut bench = limited_to(2);
        add_share(&mut bench, "kind=own");
        let requests = ["other", "own"].map(|kind| worker(&format!("kind = {kind:?}"), order.clone()));
        let mut workers = Workers::new(bench, requests);
        workers.bench.pause(None, PauseKind::Dequeue);
        for kind in ["other", "own"] {
            let new = |n| item(&format!("pool=db kind={kind} n={}", n % channels), kind);
            let items = (0..20).map(|n| with(new(n), |options| options.priority = Some((kind == "other").into())));
            workers.bench.try_enqueue(items.collect());
        }
        workers.bench.resume(None);
        for step in 0..12 {
            workers.receive();
            assert!(
                workers.running.iter().any(|it| data(it) == "own"),
                "{order:?}, {channels} channels: {:?}",
                workers.starts
            );
            let done = workers.running.remove(step % 3 % 2);
            workers.bench.ack(&done);
        }
    }
}

#[test]
fn heavy_and_light_items_of_two_queues_both_start() {
    for (urgent, at_once) in [("light", 1), ("light", 100), ("heavy", 1), ("heavy", 100)] {
        let mut bench = limited_to(0);
        bench.logged.call(CreateQueue { name: "other".into(), key_values: None, config: config() });
        let queue_of = |kind: &str| Selector::Name(if kind == "light" { "q" } else { "other" }.into());
        let request = |kind| Dequeue { queue: queue_of(kind), max_items: at_once, ..worker("", Order::Priority) };
        let mut workers = Workers::new(bench, ["light", "heavy"].map(request));
        for (kind, weight) in [("light", 1), ("heavy", 3)] {
            let new = |n| item(&format!("pool=db n={n}"), kind);
            let change = |it: &mut queue::SomeItemOptions| {
                (it.priority, it.weight) = (Some((kind == urgent).into()), Some(weight))
            };
            workers
                .bench
                .logged
                .call(Enqueue { queue: queue_of(kind), items: (0..50).map(|n| with(new(n), change)).collect() });
        }
        workers.bench.set_limit("db", 3);
        for _ in 0..40 {
            workers.receive();
            let done = workers.running.remove(0);
            workers.bench.logged.call(queue::Ack { queue: queue_of(data(&done)), items: vec![of(&done)] });
        }
        let heavy = workers.starts.iter().filter(|kind| *kind == "heavy").count();
        assert!((8..=32).contains(&heavy), "{urgent} is urgent, {at_once} at once: {:?}", workers.starts);
    }
}

#[test]
fn a_heavy_item_starts_whatever_the_order_of_its_worker_and_the_share_of_its_tenant() {
    for (order, share) in orders()
        .into_iter()
        .flat_map(|order| [None, Some("kind=heavy"), Some("kind=light")].map(|it| (order.clone(), it)))
    {
        let mut bench = limited_to(3);
        share.into_iter().for_each(|key_values| add_share(&mut bench, key_values));
        // A higher priority goes first among workers that all go by it.
        let priority = Some((order != Order::Priority).into());
        let light =
            |n: u32| with(item(&format!("pool=db kind=light n={n}"), "light"), |options| options.priority = priority);
        let mut workers = Workers::new(
            bench,
            [worker("kind = \"light\"", Order::Priority), worker("kind = \"heavy\"", order.clone())],
        );
        workers.bench.try_enqueue((0..5).map(light).collect());
        workers.receive();
        workers.bench.enqueue(with(item("pool=db kind=heavy", "heavy"), |options| options.weight = Some(2)));
        for n in 5..15 {
            workers.bench.enqueue(light(n));
            workers.receive();
            let done = workers.running.remove(0);
            workers.bench.ack(&done);
            workers.receive();
        }
        assert!(workers.starts.contains(&"heavy".to_owned()), "{order:?}, with the share {share:?}");
    }
}

/// A queue, key values, a weight and a priority. Each has a worker of its own.
type Stream = (&'static str, &'static str, u32, i32);

/// Whether a single item starts beside streams that never end, whose workers have this order. All are under a limit of 4, and some under one more.
fn starts_beside(streams: &[Stream], order: &Order, single: Stream, second_limit: u64) -> bool {
    let mut bench = limited_to(4);
    bench.rule("api", "api=x", second_limit);
    bench.logged.call(CreateQueue { name: "other".into(), key_values: None, config: config() });
    let all: Vec<Stream> = streams.iter().copied().chain([single]).collect();
    let queue_of = |at: usize| Selector::Name(all[at].0.into());
    let order_of = |at| if at < streams.len() { order.clone() } else { Order::Priority };
    let request = |at| Dequeue { queue: queue_of(at), ..worker(&format!("stream = {at}"), order_of(at)) };
    let mut workers = Workers::new(bench, (0..all.len()).map(request));
    let add = |workers: &mut Workers, at: usize, n: usize| {
        let (_, keys, weight, priority) = all[at];
        let new = item(&format!("pool=db stream={at} n={n} {keys}"), &at.to_string());
        let items = vec![with(new, |it| (it.weight, it.priority) = (Some(weight), Some(priority)))];
        workers.bench.logged.call(Enqueue { queue: queue_of(at), items });
        workers.receive();
    };
    (0..5 * streams.len()).for_each(|n| add(&mut workers, n % streams.len(), n));
    for step in 0..60 {
        if step == 5 {
            add(&mut workers, streams.len(), 0);
        }
        let done = workers.running.remove(0);
        let at = data(&done).parse().expect("a stream");
        if at == streams.len() {
            return true;
        }
        workers.bench.logged.call(queue::Ack { queue: queue_of(at), items: vec![of(&done)] });
        add(&mut workers, at, 100 + step);
    }
    false
}

#[test]
fn reservations_for_a_stream_of_heavy_items_starve_no_other_worker() {
    for order in orders() {
        assert!(
            starts_beside(&[("other", "api=x", 2, 1), ("q", "api=none", 1, 0)], &order, ("q", "api=x", 2, 2), 2),
            "{order:?}"
        );
        assert!(starts_beside(&[("q", "api=x", 2, 0)], &order, ("other", "api=x", 1, -1), 3), "{order:?}");
    }
    for order in &orders()[1..] {
        assert!(
            starts_beside(
                &[("q", "api=x tenant=a", 1, 1), ("q", "api=x tenant=c", 2, 0)],
                order,
                ("q", "api=x tenant=b", 3, 1),
                3
            ),
            "{order:?}"
        );
    }
}

#[test]
fn light_and_heavy_items_take_turns_if_each_has_several_workers() {
    for (light, heavy) in orders()[1..].iter().flat_map(|light| orders().map(|heavy| (light.clone(), heavy))) {
        let request = |kind: &str, order: &Order| Dequeue {
            max_items: 1,
            ..worker(&format!("tenant = {kind:?}"), order.clone())
        };
        let mut bench = limited_to(3);
        bench.try_enqueue(vec![item("pool=db tenant=a", "a"); 50]);
        bench.try_enqueue(vec![with(item("pool=db tenant=H", "H"), |options| options.weight = Some(3)); 50]);
        let first = bench.take(request("H", &heavy));
        let mut workers = Workers::new(
            bench,
            [request("a", &light), request("a", &light), request("H", &heavy), request("H", &heavy)],
        );
        workers.start(first);
        for _ in 0..30 {
            let done = workers.running.remove(0);
            workers.bench.ack(&done);
            workers.receive();
        }
        let starts = workers.starts.concat();
        assert!(["a", "H"].iter().all(|kind| starts.matches(kind).count() >= 7), "{light:?}, {heavy:?}: {starts}");
    }
}

#[test]
fn urgent_items_go_first_behind_thousands_that_another_limit_blocks() {
    for (second_queue, order) in [("q", Order::Priority), ("other", Order::Priority), ("q", fair())] {
        let mut bench = limited_to(0);
        bench.logged.call(CreateQueue { name: "other".into(), key_values: None, config: config() });
        bench.rule("tenants", "tenant=big", 1);
        let urgent = |keys: String, data| with(item(&keys, data), |options| options.priority = Some(1));
        for batch in 0..10 {
            bench.try_enqueue(
                (0..1000).map(|n| urgent(format!("pool=db kind=a tenant=big n={batch}{n:03}"), "B")).collect(),
            );
        }
        bench.try_enqueue((0..9).map(|n| urgent(format!("pool=db kind=a tenant=u n={n}"), "U")).collect());
        let bulk = Selector::Name(second_queue.into());
        let items = (0..9).map(|n| item(&format!("pool=db kind=b n={n}"), "l")).collect();
        bench.logged.call(Enqueue { queue: bulk.clone(), items });
        let requests = [
            Dequeue { queue: bulk.clone(), ..worker("kind = \"b\"", Order::Priority) },
            worker("kind = \"a\"", order.clone()),
        ];
        let mut workers = Workers::new(bench, requests.map(|request| Dequeue { max_items: 1, ..request }));
        let settle = |workers: &mut Workers| {
            for _ in 0..3 {
                workers.bench.logged.finish_jobs();
                workers.receive();
            }
        };
        settle(&mut workers);
        workers.bench.set_limit("db", 1);
        settle(&mut workers);
        workers.bench.set_limit("db", 2);
        for _ in 0..6 {
            settle(&mut workers);
            let done =
                workers.running.remove(workers.running.iter().position(|it| data(it) != "B").expect("two slots"));
            let queue = if data(&done) == "l" { bulk.clone() } else { Selector::Name("q".into()) };
            workers.bench.logged.call(queue::Ack { queue, items: vec![of(&done)] });
        }
        let starts = workers.starts.concat();
        if (second_queue, &order) == ("q", &Order::Priority) {
            assert_eq!(starts, "BUUUUUU");
        } else {
            assert!(starts.contains('l') && !starts.contains("ll"), "{second_queue}, {order:?}: {starts}");
        }
    }
}

#[test]
fn a_queue_whose_only_channel_is_in_strict_order_gets_its_turns() {
    let mut bench = limited_to(0);
    bench.logged.call(CreateQueue { name: "b".into(), key_values: None, config: config() });
    bench.try_enqueue(vec![with(item("pool=db", "q"), |it| it.in_order = Some(true)); 20]);
    bench.logged.call(Enqueue { queue: Selector::Name("b".into()), items: vec![item("pool=db", "b"); 20] });
    let request = |name: &str| Dequeue { queue: Selector::Name(name.into()), ..worker("", Order::Priority) };
    let mut workers = Workers::new(bench, ["q", "b"].map(request));
    workers.bench.set_limit("db", 1);
    for _ in 0..12 {
        workers.receive();
        let done = workers.running.remove(0);
        workers.bench.logged.call(queue::Ack { queue: Selector::Name(data(&done).into()), items: vec![of(&done)] });
    }
    assert_eq!(workers.starts.concat(), "qb".repeat(6));
    check_replay_and_restore(&mut workers.bench.logged, 1);
}

#[test]
fn a_worker_with_another_order_hides_no_urgent_item_from_those_that_go_by_priority() {
    let oldest = vec![worker("kind in [\"bulk\", \"urgent\"]", Order::Oldest); 8];
    let ranked = ["low", "urgent"].map(|kind| worker(&format!("kind = {kind:?}"), Order::Priority));
    let mut workers = Workers::new(limited_to(0), oldest.into_iter().chain(ranked));
    for kind in ["bulk", "low"] {
        workers.bench.try_enqueue(vec![item(&format!("pool=db kind={kind}"), kind); 20]);
    }
    workers.bench.enqueue(with(item("pool=db kind=urgent", "urgent"), |options| options.priority = Some(1)));
    workers.bench.set_limit("db", 1);
    for _ in 0..16 {
        workers.receive();
        let done = workers.running.remove(0);
        workers.bench.ack(&done);
    }
    let others: Vec<_> = workers.starts.iter().filter(|kind| *kind != "bulk").take(2).collect();
    assert_eq!(others, ["urgent", "low"], "{:?}", workers.starts);
}

#[test]
fn a_worker_whose_query_keeps_changing_gets_at_most_about_two_turns_in_a_round() {
    let mut bench = limited_to(0);
    for kind in ["fixed", "moving"] {
        bench.try_enqueue(vec![item(&format!("pool=db kind={kind} at=0"), kind); 30]);
    }
    let request = |kind: &str, at: u32| worker(&format!("kind = {kind:?} and at <= {at}"), Order::Oldest);
    bench.wait(request("moving", 0));
    bench.wait(request("fixed", 0));
    bench.set_limit("db", 1);
    let mut starts = Vec::new();
    for step in 1..=20 {
        let done = deliveries_of(bench.logged.take_resolved().remove(0).1).remove(0);
        bench.wait(request(data(&done), if data(&done) == "moving" { step } else { 0 }));
        bench.ack(&done);
        starts.push(data(&done).to_owned());
    }
    assert!((6..=11).contains(&starts.iter().filter(|kind| *kind == "fixed").count()), "{starts:?}");
}
