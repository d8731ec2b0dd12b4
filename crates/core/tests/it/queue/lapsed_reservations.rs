//! Capacity is reserved for an item only as long as workers ask for it, and no other limit holds it back for long.

use willow_core::{
    LogVersion,
    limiter::{Increment, Limit},
    queue::{Delivery, Dequeue, Order},
};

use super::contention::{Workers, orders};
use crate::support::{
    check_replay_and_restore, kv,
    queue::{Bench, config, data, dequeue, item, with},
};
use willow_model::bugs::{self, Bug};

/// No reservation outlasts its worker by more.
const GRACE_MS: u64 = 21_000;
const WAIT_MS: u64 = 600_000;

fn request(kind: &str, order: &Order, wait_ms: u64) -> Dequeue {
    Dequeue { order: order.clone(), lease_ms: Some(3_600_000), ..dequeue(kind, 1, wait_ms) }
}

/// Half of a limit of 20 is in use. Heavy items need more than the rest, and a light one comes after them.
fn with_heavy_items(version: LogVersion, weights: impl IntoIterator<Item = u32>) -> (Bench, Delivery) {
    let mut bench = Bench::with_version(version, config());
    bench.rule("db", "pool=db", 20);
    bench.enqueue(with(item("pool=db kind=long tenant=r", "long"), |it| it.weight = Some(10)));
    let running = bench.take(request("", &Order::Oldest, 0)).remove(0);
    for (number, weight) in weights.into_iter().enumerate() {
        let heavy = item(&format!("pool=db kind=heavy tenant=h n={number}"), "heavy");
        bench.enqueue(with(heavy, |it| it.weight = Some(weight)));
    }
    bench.enqueue(item("pool=db kind=light tenant=l", "light"));
    (bench, running)
}

/// A poll for the heavy items is denied before and after a light one has passed them, so it reserves.
fn reserve_by_polls(bench: &mut Bench, order: &Order) {
    let (heavy, light) = (request(r#"kind = "heavy""#, order, 0), request(r#"kind = "light""#, order, 0));
    assert!(bench.take(heavy.clone()).is_empty());
    let passing = bench.take(light.clone());
    assert_eq!(passing.len(), 1, "{order:?}: a single poll reserves nothing");
    bench.ack(&passing[0]);
    bench.enqueue(item("pool=db kind=light tenant=l", "light"));
    assert!(bench.take(heavy).is_empty() && bench.take(light).is_empty(), "{order:?}");
}

/// Handles each deadline at its time, as a node does.
fn pass(bench: &mut Bench, ms: u64) {
    (0..ms / 1000).for_each(|_| bench.logged.pass(1000));
}

fn started(bench: &mut Bench) -> Vec<String> {
    bench.handed().into_iter().flat_map(|(_, items)| items).collect()
}

#[test]
fn lighter_work_starts_after_the_worker_of_a_heavy_item_has_gone() {
    for (order, how) in
        orders().into_iter().flat_map(|order| ["leaves", "is busy", "is barred"].map(|how| (order.clone(), how)))
    {
        let (mut bench, _) = with_heavy_items(LogVersion::NEWEST, [20]);
        bench.wait(request(r#"kind in ["heavy", "free"]"#, &order, WAIT_MS));
        let heavy = bench.logged.last_request.expect("a dequeue");
        bench.wait(request(r#"kind = "light""#, &order, WAIT_MS));
        pass(&mut bench, 10 * GRACE_MS);
        assert_eq!(started(&mut bench), [""; 0], "{order:?}: the reservation lasts while its worker waits");
        match how {
            "leaves" => assert!(bench.logged.cancel(heavy)),
            "is busy" => drop(bench.enqueue(item("kind=free tenant=f", "free"))),
            _ => drop(bench.patch("pool=db kind=heavy tenant=h n=0", &[], Some(&["gpu"])).expect("a channel")),
        }
        bench.logged.take_resolved();
        pass(&mut bench, 9000);
        assert_eq!(started(&mut bench), [""; 0], "{order:?}, {how}: it may be back in a moment");
        pass(&mut bench, GRACE_MS - 9000);
        assert_eq!(started(&mut bench), ["light"], "{order:?}, {how}");
        check_replay_and_restore(&mut bench.logged, 1);
    }
}

#[test]
fn a_backlog_without_a_worker_delays_a_polling_worker_only_once() {
    for order in orders() {
        let (mut bench, _) = with_heavy_items(LogVersion::NEWEST, (0..60).map(|number| 11 + number % 10));
        let (heavy, light) = (request(r#"kind = "heavy""#, &order, 0), request(r#"kind = "light""#, &order, 0));
        assert!(bench.take(heavy).is_empty() && bench.take(light.clone()).is_empty());
        pass(&mut bench, GRACE_MS);
        assert_eq!(bench.take(light).len(), 1, "{order:?}");
        check_replay_and_restore(&mut bench.logged, 2);
    }
}

#[test]
fn polls_keep_a_reservation_and_renew_one_that_has_lapsed() {
    for (order, every_ms) in orders().into_iter().flat_map(|order| [9000, 60_000].map(|ms| (order.clone(), ms))) {
        let (mut bench, running) = with_heavy_items(LogVersion::NEWEST, [20]);
        let (all, light) = (request("", &order, 0), request(r#"kind = "light""#, &order, 0));
        reserve_by_polls(&mut bench, &order);
        for _ in 0..10 {
            pass(&mut bench, every_ms);
            assert!(every_ms > GRACE_MS || bench.take(light.clone()).is_empty(), "{order:?}: it has lapsed");
            assert!(bench.take(all.clone()).is_empty(), "{order:?}, {every_ms}: it is overtaken");
        }
        bench.ack(&running);
        assert_eq!(bench.take(all).iter().map(data).collect::<Vec<_>>(), ["heavy"], "{order:?}, {every_ms}");
        check_replay_and_restore(&mut bench.logged, 3);
    }
}

#[test]
fn a_reservation_of_an_older_log_lapses_after_the_upgrade() {
    let (mut bench, _) = with_heavy_items(LogVersion(22), [20]);
    assert!(bench.take(request(r#"kind = "heavy""#, &Order::Oldest, 0)).is_empty());
    let light = request(r#"kind = "light""#, &Order::Oldest, 0);
    for _ in 0..3 {
        assert!(bench.take(light.clone()).is_empty(), "it never lapses there");
        pass(&mut bench, GRACE_MS);
    }
    bench.apply(willow_core::machine::Command::RaiseVersion { to: LogVersion::NEWEST }).expect("a newer version");
    assert!(bench.take(light.clone()).is_empty());
    pass(&mut bench, GRACE_MS);
    assert_eq!(bench.take(light).len(), 1);
    check_replay_and_restore(&mut bench.logged, 4);
}

fn increment(key_values: &str, amount: u64, wait_ms: u64) -> Increment {
    let (owner, within, costs) = Default::default();
    Increment { key_values: kv(key_values), amount, hold_ttl_ms: Some(WAIT_MS), wait_ms, owner, within, costs }
}

#[test]
fn a_reservation_ends_when_another_limit_begins_to_block_its_item() {
    for per_ms in [None, Some(WAIT_MS)] {
        let (mut bench, _) = with_heavy_items(LogVersion::NEWEST, [20]);
        bench.rule_with("tenants", "tenant=h", Limit::new(Some(20), per_ms));
        bench.wait(request(r#"kind = "heavy""#, &Order::Priority, WAIT_MS));
        bench.wait(request(r#"kind = "light""#, &Order::Priority, WAIT_MS));
        pass(&mut bench, GRACE_MS);
        assert_eq!(started(&mut bench), [""; 0]);
        bench.apply(increment("tenant=h", 1, 0)).expect("one may overtake");
        pass(&mut bench, 11_000);
        assert_eq!(started(&mut bench), ["light"], "{per_ms:?}");
        check_replay_and_restore(&mut bench.logged, 5);
    }
}

#[test]
fn a_waiter_whose_quota_is_spent_keeps_no_capacity_under_a_faster_limit() {
    let starts = |version| {
        let mut bench = Bench::with_version(version, config());
        bench.rule("db", "pool=db", 1);
        bench.rule_with("quota", "tenant=h", Limit::new(Some(1), Some(WAIT_MS)));
        bench.apply(increment("tenant=h", 1, 0)).expect("it spends the quota");
        bench.apply(increment("pool=db tenant=h", 1, 60_000)).expect("it waits");
        bench.try_enqueue(vec![item("pool=db tenant=l", "light"); 150]);
        let starts = (0..150).take_while(|_| bench.take(dequeue("", 1, 0)).pop().inspect(|it| bench.ack(it)).is_some());
        starts.count()
    };
    assert_eq!([LogVersion::NEWEST, LogVersion(22)].map(starts), [150, 100]);
}

/// The starts under two busy limits in the last hundred of 600 rounds, beside items that also need a third limit, which is always full.
fn late_starts_beside_blocked(names: [&str; 3], wait_ms: u64) -> usize {
    let mut bench = Bench::new(config());
    for name in names {
        bench.rule(name, &format!("{name}=*"), if name == "c" { 1 } else { 4 });
    }
    for tenant in 0..4 {
        bench.apply(increment(&format!("c={tenant}"), 1, 0)).expect("it has capacity");
    }
    let asks = |kind, wait_ms| request(&format!("kind = \"{kind}\""), &Order::Priority, wait_ms);
    bench.try_enqueue(["a", "b"].iter().flat_map(|key| vec![item(&format!("{key}=1 kind={key}"), key); 5]).collect());
    let waiting = ["a", "b", "blocked"].map(|kind| asks(kind, 3_600_000));
    let mut workers = Workers::new(bench, waiting.into_iter().take(if wait_ms > 0 { 3 } else { 2 }));
    workers
        .bench
        .try_enqueue((0..4).map(|tenant| item(&format!("a=1 b=1 c={tenant} kind=blocked"), "blocked")).collect());
    for round in 0..600 {
        if round == 500 {
            workers.starts.clear();
        }
        if !workers.running.is_empty() {
            let done = workers.running.remove(0);
            workers.bench.enqueue(item(&format!("{0}=1 kind={0}", data(&done)), data(&done)));
            workers.bench.ack(&done);
        }
        if wait_ms == 0 {
            workers.poll(&asks("blocked", 0));
        }
        workers.bench.logged.pass(20);
        workers.receive();
    }
    workers.starts.len()
}

#[test]
fn failure_181_items_that_a_third_limit_blocks_reserve_neither_of_two_busy_ones() {
    let orders = [["a", "b", "c"], ["a", "c", "b"], ["c", "a", "b"]];
    let starts = || orders.map(|names| [3_600_000, 0].map(|wait_ms| late_starts_beside_blocked(names, wait_ms)));
    assert_eq!(starts(), [[100; 2]; 3]);
    bugs::switch(Some(Bug::ReservesWhileBlocked));
    let starts = starts();
    bugs::switch(None);
    assert!(starts.as_flattened().contains(&0), "{starts:?}");
}
