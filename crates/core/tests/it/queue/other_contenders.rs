//! Workers compete for a limit with the shares of other queues, and with increments that wait.

use std::collections::BTreeMap;

use willow_core::{
    Outcome,
    limiter::{Increment, Limit, Selector},
    queue::{self, CreateQueue, Dequeue, Enqueue, Order},
};
use willow_model::bugs::{self, Bug};

use super::contention::{Workers, add_share_of, deliveries_of, limited_to, orders, worker};
use crate::support::{
    check_replay_and_restore, kv,
    queue::{Bench, config, data, item, of, with},
};

/// Two queues, of which `q` has the items of `kind=own`, and `other` those of a borrower.
fn with_owner_and_borrower(limit: Limit, guarantee: Option<u64>, channels: u64) -> Bench {
    let mut bench = Bench::new(config());
    bench.rule_with("db", "pool=db", limit);
    guarantee.into_iter().for_each(|guarantee| add_share_of(&mut bench, "kind=own", guarantee));
    bench.logged.call(CreateQueue { name: "other".into(), key_values: None, config: config() });
    for kind in ["b", "own"] {
        let items = (0..100).map(|n| item(&format!("pool=db kind={kind} n={}", n % channels), kind)).collect();
        bench.logged.call(Enqueue { queue: queue_of(kind), items });
    }
    bench
}

fn queue_of(kind: &str) -> Selector {
    Selector::Name(if kind == "own" { "q" } else { "other" }.into())
}

fn worker_of(kind: &str, order: &Order) -> Dequeue {
    Dequeue {
        queue: queue_of(kind),
        max_items: 1,
        lease_ms: Some(3_600_000),
        wait_ms: 3_600_000,
        ..worker("", order.clone())
    }
}

#[test]
fn a_share_keeps_its_guarantee_against_another_queue() {
    for (channels, order) in [1, 100].into_iter().flat_map(|channels| orders().map(|order| (channels, order))) {
        let mut bench = with_owner_and_borrower(Limit::At(10), Some(8), channels);
        let borrowed = bench.take(Dequeue { max_items: 10, ..worker_of("b", &order) });
        let mut workers = Workers::new(bench, ["b", "own"].map(|kind| worker_of(kind, &order)));
        workers.running = borrowed;
        for step in 1..60 {
            let done = workers.running.remove(0);
            workers.bench.logged.call(queue::Ack { queue: queue_of(data(&done)), items: vec![of(&done)] });
            workers.receive();
            let own = workers.running.iter().filter(|it| data(it) == "own").count();
            assert!(own >= step.min(8), "{order:?}, {channels} channels: {:?}", workers.starts);
        }
        check_replay_and_restore(&mut workers.bench.logged, channels);
    }
}

#[test]
fn a_share_of_a_rate_limit_gets_its_part_of_each_window() {
    for (channels, order, has_increments) in [(1, false), (100, false), (1, true), (100, true)]
        .into_iter()
        .flat_map(|(a, b)| orders().map(|order| (a, order, b)))
    {
        let mut bench = with_owner_and_borrower(Limit::new(Some(10), Some(1000)), Some(8), channels);
        for _ in 0..10 {
            bench.logged.pass(100);
            assert_eq!(bench.take(worker_of("b", &order)).len(), 1);
        }
        for _ in 0..if has_increments { 100 } else { 0 } {
            bench.apply(waiting_increment()).expect("it waits");
        }
        let mut workers = Workers::new(bench, ["b", "own"].map(|kind| worker_of(kind, &order)));
        for _ in 0..500 {
            workers.bench.logged.pass(10);
            workers.receive();
        }
        let own = workers.starts.iter().filter(|kind| *kind == "own").count();
        assert!(own >= 40, "{order:?}, {channels} channels, {has_increments}: {own} in {:?}", workers.starts);
        check_replay_and_restore(&mut workers.bench.logged, channels);
    }
}

#[test]
fn a_borrower_is_preempted_for_the_first_worker_of_another_queue() {
    for wait_ms in [0, 60_000] {
        let mut bench = with_owner_and_borrower(Limit::At(2), Some(1), 1);
        let borrowed = bench.take(Dequeue { max_items: 2, ..worker_of("b", &Order::Priority) });
        bench.apply(Dequeue { wait_ms, ..worker_of("own", &Order::Priority) }).expect("a queue");
        let extend = queue::Extend { queue: queue_of("b"), delivered: of(&borrowed[0]), lease_ms: None };
        let renewed = bench.apply(extend);
        assert!(
            matches!(renewed, Ok(Outcome::Queue(queue::Outcome::Extended { is_wanted_back: true, .. }))),
            "{renewed:?}"
        );
    }
}

#[test]
fn items_take_turns_with_holds_that_keep_waiting() {
    for (channels, order, holders) in
        [(1, 1), (100, 1), (100, 3)].into_iter().flat_map(|(a, b)| orders().map(|order| (a, order, b)))
    {
        let mut bench = with_owner_and_borrower(Limit::At(0), None, channels);
        let requests = ["b", "own"].map(|kind| worker_of(kind, &order));
        let mut waiting: BTreeMap<_, _> =
            requests.into_iter().map(|request| (bench.wait(request.clone()), request)).collect();
        let hold = Increment { hold_ttl_ms: Some(60_000), ..waiting_increment() };
        (0..holders).for_each(|_| drop(bench.apply(hold.clone()).expect("it waits")));
        bench.set_limit("db", 1);
        let mut starts = Vec::new();
        for _ in 0..40 {
            let (waiter, reply) = bench.logged.take_resolved().remove(0);
            if let Some(request) = waiting.remove(&waiter) {
                let done = deliveries_of(reply).remove(0);
                starts.push(data(&done).to_owned());
                waiting.insert(bench.wait(request.clone()), request);
                bench.logged.call(queue::Ack { queue: queue_of(data(&done)), items: vec![of(&done)] });
            } else {
                starts.push("hold".to_owned());
                bench.apply(hold.clone()).expect("it waits");
                bench.logged.pass(60_001);
            }
        }
        let count = |kind: &str| starts.iter().filter(|start| *start == kind).count();
        let is_fair = count("b").abs_diff(count("own")) <= 1
            && count("b") + count("own") >= 40 / (holders + 2)
            && count("hold") >= 20;
        assert!(starts[0] != "hold" && is_fair, "{order:?}, {channels} channels: {starts:?}");
        check_replay_and_restore(&mut bench.logged, channels);
    }
}

pub(super) fn waiting_increment() -> Increment {
    let (key_values, costs, within) = (kv("pool=db kind=b"), Default::default(), Default::default());
    Increment { key_values, amount: 1, hold_ttl_ms: None, wait_ms: 3_600_000, owner: None, within, costs }
}

#[test]
fn items_that_another_limit_blocks_keep_no_position_among_holds() {
    let mut bench = limited_to(0);
    bench.rule("tenants", "tenant=big", 1);
    bench.try_enqueue((0..100).map(|n| item(&format!("pool=db tenant=big n={n}"), "big")).collect());
    bench.enqueue(item("pool=db tenant=small", "small"));
    let worker = bench.wait(worker_of("own", &Order::Priority));
    bench.apply(Increment { key_values: kv("tenant=big"), ..waiting_increment() }).expect("it has capacity");
    let hold = Increment { hold_ttl_ms: Some(1000), ..waiting_increment() };
    (0..2).for_each(|_| drop(bench.apply(hold.clone()).expect("it waits")));
    bench.set_limit("db", 1);
    let mut served = Vec::new();
    for _ in 0..12 {
        bench.apply(hold.clone()).expect("it waits");
        bench.logged.pass(1001);
        served.extend(bench.logged.take_resolved().into_iter().filter(|(waiter, _)| *waiter == worker));
    }
    let served: Vec<_> = served.into_iter().flat_map(|(_, reply)| deliveries_of(reply)).collect();
    assert_eq!(served.iter().map(data).collect::<Vec<_>>(), ["small"]);
    check_replay_and_restore(&mut bench.logged, 1);
}

#[test]
fn an_item_that_never_fits_beside_a_busy_share_holds_no_other_back() {
    for is_owner_first in [true, false] {
        let mut bench = limited_to(10);
        add_share_of(&mut bench, "kind=own", 2);
        let of_kind = |kind: &str| Dequeue {
            query: worker(&format!("kind = {kind:?}"), Order::Priority).query,
            ..worker_of("own", &Order::Priority)
        };
        let add = |bench: &mut Bench, kind: &str, weight| {
            bench.enqueue(with(item(&format!("pool=db kind={kind}"), kind), |it| it.weight = Some(weight)))
        };
        let first = if is_owner_first { "own" } else { "long" };
        add(&mut bench, first, 1);
        assert_eq!(bench.take(of_kind(first)).len(), 1);
        let mut workers = Workers::new(bench, ["big", "small", "own"].map(of_kind));
        for (kind, weight) in [("big", 10), ("small", 1), ("own", 1)] {
            add(&mut workers.bench, kind, weight);
            workers.receive();
        }
        if !is_owner_first {
            assert_eq!(workers.starts, ["own"], "the heavy item has a reservation");
            workers.bench.logged.pass(11_000);
            workers.receive();
        }
        assert!(workers.starts.contains(&"small".to_owned()), "{is_owner_first}: {:?}", workers.starts);
        check_replay_and_restore(&mut workers.bench.logged, 1);
    }
}

pub(super) fn of_kind(kind: &str) -> Dequeue {
    let query = worker(&format!("kind = {kind:?}"), Order::Priority).query;
    Dequeue { query, ..worker_of("own", &Order::Priority) }
}

/// What starts under a limit of 10 after an owner, which uses 1 of its guarantee of 2, has added an item of this weight.
fn starts_beside_item_of_owner(weight: u32) -> Vec<String> {
    let mut bench = limited_to(10);
    add_share_of(&mut bench, "team=owner", 2);
    let add = |bench: &mut Bench, team: &str, kind: &str, weight| {
        bench.enqueue(with(item(&format!("pool=db team={team} kind={kind}"), kind), |it| it.weight = Some(weight)))
    };
    for (team, kind) in [("owner", "own"), ("other", "long")] {
        add(&mut bench, team, kind, 1);
        assert_eq!(bench.take(of_kind(kind)).len(), 1);
    }
    let mut workers = Workers::new(bench, ["big", "small"].map(of_kind));
    for (team, kind, weight) in [("owner", "big", weight), ("other", "small", 1)] {
        add(&mut workers.bench, team, kind, weight);
        workers.receive();
    }
    check_replay_and_restore(&mut workers.bench.logged, 1);
    workers.starts
}

#[test]
fn failure_188_an_item_that_never_fits_beside_its_own_share_holds_no_borrower_back() {
    assert_eq!(starts_beside_item_of_owner(10), ["small"]);
    assert_eq!(starts_beside_item_of_owner(9), [""; 0], "it fits beside its share, and reserves");
    bugs::switch(Some(Bug::OwnShareBlocksReservation));
    let starts = starts_beside_item_of_owner(10);
    bugs::switch(None);
    assert_eq!(starts, [""; 0]);
}

#[test]
fn a_share_uses_up_no_turn_of_another_queue() {
    let mut bench = with_owner_and_borrower(Limit::At(2), Some(1), 1);
    bench.logged.call(CreateQueue { name: "third".into(), key_values: None, config: config() });
    let queue = |kind: &str| if kind == "c" { Selector::Name("third".into()) } else { queue_of(kind) };
    bench.logged.call(Enqueue { queue: queue("c"), items: vec![item("pool=db kind=c", "c"); 100] });
    let request = |kind| Dequeue { queue: queue(kind), ..worker_of(kind, &Order::Priority) };
    let running = ["own", "b"].into_iter().flat_map(|kind| bench.take(request(kind))).collect();
    let mut workers = Workers::new(bench, ["own", "b", "c"].map(request));
    workers.running = running;
    for _ in 0..60 {
        let done = workers.running.remove(0);
        workers.bench.logged.call(queue::Ack { queue: queue(data(&done)), items: vec![of(&done)] });
        workers.receive();
    }
    let count = |kind: &str| workers.starts.iter().filter(|start| *start == kind).count();
    assert!(count("own") >= 30 && count("b").min(count("c")) >= 8, "{:?}", workers.starts);
}

#[test]
fn the_slot_that_a_share_releases_goes_to_its_next_item_and_not_to_a_waiting_hold() {
    let mut bench = with_owner_and_borrower(Limit::At(1), Some(1), 1);
    let mut running = bench.take(worker_of("own", &Order::Priority));
    bench.apply(Increment { hold_ttl_ms: Some(60_000), ..waiting_increment() }).expect("it waits");
    for _ in 0..5 {
        let worker = bench.wait(worker_of("own", &Order::Priority));
        bench.ack(&running[0]);
        bench.logged.finish_jobs();
        let [(waiter, reply)] = <[_; 1]>::try_from(bench.logged.take_resolved()).expect("one slot");
        assert_eq!(waiter, worker);
        running = deliveries_of(reply);
    }
    bench.ack(&running[0]);
    bench.logged.finish_jobs();
    assert_eq!(bench.logged.take_resolved().len(), 1, "without a worker for the share, the hold gets it");
    check_replay_and_restore(&mut bench.logged, 1);
}

#[test]
fn a_heavy_item_goes_ahead_of_waiting_holds_unless_a_running_item_may_need_them() {
    let mut bench = limited_to(3);
    let hold = Increment { hold_ttl_ms: Some(1000), ..waiting_increment() };
    (0..5).for_each(|_| drop(bench.apply(hold.clone()).expect("it may wait")));
    bench.try_enqueue(vec![with(item("pool=db", "heavy"), |it| it.weight = Some(2)); 2]);
    let mut workers = Workers::new(bench, [worker_of("own", &Order::Priority)]);
    for _ in 0..10 {
        while workers.waiting_increments() < 3 {
            workers.increment(hold.clone());
        }
        let waiting = workers.waiting_increments();
        workers.bench.logged.pass(1001);
        workers.receive();
        assert!(workers.running.is_empty() || workers.starts.len() == 1, "the first one keeps running");
        if workers.starts.len() == 1 && workers.waiting_increments() == waiting {
            workers.bench.logged.pass(1001);
            workers.receive();
            assert!(workers.waiting_increments() < waiting, "the second one keeps no capacity from holds");
        }
    }
    assert_eq!(workers.starts, ["heavy"]);
    check_replay_and_restore(&mut workers.bench.logged, 1);
}

#[test]
fn reservations_for_other_queues_starve_no_urgent_light_item() {
    let mut bench = limited_to(0);
    let streams = [("q", "H", 4, 0), ("q", "u", 1, 100), ("b", "b", 3, 0), ("c", "c", 4, 0), ("d", "d", 3, 0)];
    for (queue, kind, weight, priority) in streams {
        if queue != "q" {
            bench.logged.call(CreateQueue { name: queue.into(), key_values: None, config: config() });
        }
        let new = |n| item(&format!("pool=db kind={kind} n={n}"), kind);
        let items = (0..20).map(|n| with(new(n), |it| (it.weight, it.priority) = (Some(weight), Some(priority))));
        bench.logged.call(Enqueue { queue: Selector::Name(queue.into()), items: items.collect() });
    }
    let queue_of = |kind: &str| Selector::Name(streams.iter().find(|it| it.1 == kind).expect("a kind").0.into());
    let request = |kind| Dequeue { queue: queue_of(kind), ..worker(&format!("kind = {kind:?}"), Order::Priority) };
    let mut workers = Workers::new(bench, streams.map(|it| request(it.1)));
    workers.bench.set_limit("db", 6);
    for _ in 0..40 {
        workers.receive();
        let done = workers.running.remove(0);
        workers.bench.logged.call(queue::Ack { queue: queue_of(data(&done)), items: vec![of(&done)] });
    }
    let starts = workers.starts.concat();
    assert!(starts.matches('u').count() >= 9 && !starts.contains('H'), "{starts}");
}

#[test]
fn items_that_become_due_together_start_by_priority() {
    let mut workers = Workers::new(limited_to(1), [worker("", Order::Priority)]);
    let new = |priority: i32| {
        let new =
            with(item(&format!("pool=db n={priority}"), &priority.to_string()), |it| it.priority = Some(priority));
        queue::NewItem { delay_ms: 100, ..new }
    };
    workers.bench.try_enqueue([1, 3, 9, 2].map(new).into());
    workers.bench.logged.pass(101);
    workers.receive();
    assert_eq!(workers.starts, ["9"]);
}

#[test]
fn no_borrower_takes_the_slot_that_brings_a_heavy_item_within_its_guarantee() {
    let mut bench = limited_to(2);
    add_share_of(&mut bench, "kind=own", 2);
    bench.try_enqueue(vec![item("pool=db kind=own n=0", "own"), item("pool=db kind=b", "b")]);
    let running = bench.take(Dequeue { max_items: 2, ..worker_of("own", &Order::Priority) });
    bench.enqueue(item("pool=db kind=b", "b"));
    bench.enqueue(with(item("pool=db kind=own n=1", "heavy"), |it| it.weight = Some(2)));
    let mut workers = Workers::new(bench, [worker_of("own", &Order::Priority)]);
    for done in &running {
        workers.bench.ack(done);
        workers.receive();
    }
    assert_eq!(workers.starts, ["heavy"]);
}

#[test]
fn the_work_of_a_share_takes_turns_within_its_guarantee() {
    for (weight, guarantee) in [(1, 1), (1, 2), (2, 2)] {
        let mut bench = with_owner_and_borrower(Limit::At(guarantee), Some(guarantee), 1);
        bench.logged.call(CreateQueue { name: "third".into(), key_values: None, config: config() });
        let queue = |kind: &str| if kind == "T" { Selector::Name("third".into()) } else { queue_of(kind) };
        let items = vec![with(item("pool=db kind=own", "T"), |it| it.weight = Some(weight)); 50];
        bench.logged.call(Enqueue { queue: queue("T"), items });
        let request = |kind| Dequeue { queue: queue(kind), ..worker_of(kind, &Order::Priority) };
        let mut workers = Workers::new(bench, ["b", "own", "T"].map(request));
        for _ in 0..40 {
            let done = workers.running.remove(0);
            workers.bench.logged.call(queue::Ack { queue: queue(data(&done)), items: vec![of(&done)] });
            workers.receive();
        }
        let count = |kind: &str| workers.starts.iter().filter(|start| *start == kind).count();
        assert!(count("own").min(count("T")) >= 12, "weight {weight} of {guarantee}: {:?}", workers.starts);
    }
}

#[test]
fn the_items_of_a_share_keep_a_position_among_its_holds() {
    let mut bench = with_owner_and_borrower(Limit::At(1), Some(1), 1);
    let hold = Increment { key_values: kv("pool=db kind=own"), hold_ttl_ms: Some(1000), ..waiting_increment() };
    bench.apply(hold.clone()).expect("it has capacity");
    bench.apply(hold.clone()).expect("it waits");
    let mut workers = Workers::new(bench, ["b", "own"].map(|kind| worker_of(kind, &Order::Priority)));
    for _ in 0..30 {
        while workers.waiting_increments() < 2 {
            workers.increment(hold.clone());
        }
        for done in std::mem::take(&mut workers.running) {
            workers.bench.logged.call(queue::Ack { queue: queue_of(data(&done)), items: vec![of(&done)] });
        }
        workers.bench.logged.pass(1001);
        workers.bench.logged.finish_jobs();
        workers.receive();
    }
    assert!(workers.starts.iter().filter(|start| *start == "own").count() >= 7, "{:?}", workers.starts);
}

#[test]
fn priorities_hold_within_a_share_behind_more_urgent_borrowed_work() {
    let mut bench = limited_to(2);
    add_share_of(&mut bench, "kind=own", 1);
    let streams = [("b", 50), ("own", 1), ("own", 5), ("own", 9)];
    for (kind, priority) in streams {
        let new = item(&format!("pool=db kind={kind} p={priority}"), &priority.to_string());
        bench.try_enqueue(vec![with(new, |it| it.priority = Some(priority)); 50]);
    }
    let borrowed = bench.take(worker("p = 50", Order::Priority));
    let request = |(_, priority)| Dequeue { max_items: 1, ..worker(&format!("p = {priority}"), Order::Priority) };
    let mut workers = Workers::new(bench, streams.into_iter().flat_map(|stream| vec![request(stream); 3]));
    workers.running.extend(borrowed);
    for _ in 0..30 {
        let done = workers.running.remove(0);
        workers.bench.logged.call(queue::Ack { queue: queue_of("own"), items: vec![of(&done)] });
        workers.receive();
    }
    let own: Vec<_> = workers.starts.iter().filter(|start| *start != "50").collect();
    assert!(own.len() >= 10 && own[1..].iter().all(|start| *start == "9"), "{:?}", workers.starts);
}

#[test]
fn a_heavy_item_reserves_among_holds_that_never_had_to_wait() {
    let mut bench = limited_to(3);
    let hold = Increment { hold_ttl_ms: Some(1000), ..waiting_increment() };
    bench.apply(hold.clone()).expect("it has capacity");
    bench.try_enqueue(vec![with(item("pool=db", "heavy"), |it| it.weight = Some(3))]);
    let mut workers = Workers::new(bench, [worker_of("own", &Order::Priority)]);
    for _ in 0..4 {
        workers.bench.logged.pass(600);
        workers.receive();
        workers.increment(hold.clone());
    }
    assert_eq!(workers.starts, ["heavy"]);
    check_replay_and_restore(&mut workers.bench.logged, 1);
}

#[test]
fn holds_pass_a_reservation_that_waits_for_an_item_in_flight() {
    let mut bench = limited_to(3);
    bench.try_enqueue(vec![item("pool=db kind=job", "job")]);
    let job = bench.take(worker_of("own", &Order::Priority));
    bench.try_enqueue(vec![with(item("pool=db kind=heavy", "heavy"), |it| it.weight = Some(3))]);
    let mut workers = Workers::new(bench, [worker_of("own", &Order::Priority)]);
    workers.bench.try_enqueue(vec![item("pool=db kind=light", "light")]);
    let hold = Increment { hold_ttl_ms: Some(1000), ..waiting_increment() };
    for _ in 0..3 {
        workers.increment(hold.clone());
    }
    assert_eq!(workers.waiting_increments(), 1, "two fit beside the job");
    workers.bench.logged.pass(1001);
    workers.receive();
    assert_eq!((workers.waiting_increments(), workers.starts.len()), (0, 0), "also one that has waited");
    workers.bench.logged.call(queue::Ack { queue: queue_of("own"), items: vec![of(&job[0])] });
    workers.increment(hold);
    assert_eq!(workers.waiting_increments(), 1, "now the reservation waits only for holds");
    workers.bench.logged.pass(1001);
    workers.receive();
    assert_eq!(workers.starts, ["heavy"]);
    check_replay_and_restore(&mut workers.bench.logged, 1);
}

#[test]
fn holds_pass_a_reservation_whose_other_limit_waits_for_an_item_in_flight() {
    let mut bench = limited_to(1);
    bench.rule("api", "api=true", 1);
    let mut workers = Workers::new(bench, [worker_of("own", &Order::Priority)]);
    for kind in ["api=true kind=api", "pool=db api=true kind=both"] {
        workers.bench.try_enqueue(vec![item(kind, kind)]);
    }
    let hold = Increment { key_values: kv("pool=db"), hold_ttl_ms: Some(100), ..waiting_increment() };
    // The two limits are in use by turns, until the item under both keeps one while it waits for the other.
    for kind in ["pool=db kind=db", "api=true kind=api"].into_iter().cycle().take(14) {
        workers.bench.try_enqueue(vec![with(item(kind, kind), |it| it.priority = Some(1))]);
        workers.receive();
        let done = workers.running.remove(0);
        workers.bench.ack(&done);
        workers.receive();
    }
    assert_eq!(workers.running.iter().map(data).collect::<Vec<_>>(), ["api=true kind=api"]);
    for number in 0..6 {
        if number == 3 {
            // The reservation blocks this item, whose own claim then stands ahead of the holds.
            workers.bench.try_enqueue(vec![item("pool=db kind=db", "behind")]);
            workers.increment(hold.clone());
            workers.increment(hold.clone());
            (0..2).for_each(|_| workers.bench.logged.pass(101));
            workers.receive();
        }
        workers.increment(hold.clone());
        assert_eq!(workers.waiting_increments(), 0, "hold {number}");
        workers.bench.logged.pass(101);
    }
    let done = workers.running.remove(0);
    workers.bench.ack(&done);
    workers.receive();
    assert_eq!(workers.starts.last().expect("a start"), "pool=db api=true kind=both");
    check_replay_and_restore(&mut workers.bench.logged, 1);
}

fn short_hold(key_values: &str) -> Increment {
    Increment { key_values: kv(key_values), hold_ttl_ms: Some(100), ..waiting_increment() }
}

/// The limits `db` and `api` have one slot each, and that of `db` is guaranteed to `kind=own`.
fn with_two_limits_and_a_share() -> Workers {
    let mut bench = limited_to(1);
    bench.rule("api", "api=true", 1);
    add_share_of(&mut bench, "kind=own", 1);
    Workers::new(bench, [worker_of("own", &Order::Priority)])
}

#[test]
fn a_share_passes_what_is_reserved_for_a_borrower_that_waits_for_another_limit() {
    let mut workers = with_two_limits_and_a_share();
    workers.increment(short_hold("api=true"));
    workers.increment(short_hold("pool=db api=true"));
    // The borrower gets each limit twice while the other is in use.
    for (keys, ttl_ms) in [("pool=db", 100), ("api=true", 100), ("pool=db", 100), ("api=true", 600_000)] {
        workers.bench.logged.pass(51);
        assert_eq!(workers.increment(Increment { hold_ttl_ms: Some(ttl_ms), ..short_hold(keys) }), None);
    }
    workers.bench.logged.pass(51);
    workers.bench.apply(Increment { wait_ms: 0, ..short_hold("pool=db") }).expect_err("it is reserved");
    assert_eq!(workers.increment(short_hold("pool=db kind=own")), None);
    workers.bench.enqueue(item("pool=db kind=own", "own"));
    workers.bench.logged.pass(101);
    workers.receive();
    assert_eq!(workers.starts, ["own"]);
    check_replay_and_restore(&mut workers.bench.logged, 1);
}

#[test]
fn a_share_and_two_reservations_do_not_wait_for_each_other() {
    let mut workers = with_two_limits_and_a_share();
    workers.increment(short_hold("pool=db kind=own"));
    workers.increment(short_hold("pool=db api=true"));
    for round in 0..250 {
        if round == 110 {
            // It waits behind the reservation of the borrower under `api`, and gets one of its own under `db`.
            workers.increment(short_hold("pool=db api=true kind=own"));
        }
        workers.increment(short_hold("pool=db kind=own"));
        let _may_be_reserved = workers.bench.apply(Increment { wait_ms: 0, ..short_hold("api=true") });
        workers.bench.logged.pass(101);
    }
    (0..5).for_each(|_| workers.bench.logged.pass(101));
    workers.receive();
    assert_eq!(workers.waiting_increments(), 0);
    check_replay_and_restore(&mut workers.bench.logged, 2);
}

#[test]
fn holds_pass_a_heavy_item_of_a_share_that_waits_for_running_borrowers() {
    let mut bench = limited_to(4);
    add_share_of(&mut bench, "kind=own", 3);
    bench.try_enqueue(vec![item("pool=db kind=job", "job"); 3]);
    let jobs = bench.take(Dequeue { max_items: 3, ..worker_of("own", &Order::Priority) });
    bench.enqueue(with(item("pool=db kind=own", "heavy"), |it| it.weight = Some(3)));
    let mut workers = Workers::new(bench, [worker_of("own", &Order::Priority)]);
    workers.bench.enqueue(item("pool=db kind=light", "light"));
    assert_eq!(workers.increment(short_hold("pool=db")), None);
    assert!(workers.increment(short_hold("pool=db")).is_some());
    workers.bench.logged.pass(101);
    workers.receive();
    assert_eq!((workers.waiting_increments(), workers.starts.len()), (0, 0));
    jobs[..2].iter().for_each(|job| workers.bench.ack(job));
    assert!(workers.increment(short_hold("pool=db")).is_some(), "now the item waits only for a hold");
    workers.bench.logged.pass(101);
    workers.receive();
    assert_eq!(workers.starts, ["heavy"]);
    check_replay_and_restore(&mut workers.bench.logged, 3);
}
