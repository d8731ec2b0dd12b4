//! Urgent items of its own channel do not use up the reservation of a heavy item, and checks that declare no cost do not avoid it.

use willow_core::{
    Outcome,
    limiter::{self, Check, CheckEntry, CreateRule, Limit, RuleMode, WindowBound},
    queue::{NewItem, Order},
};
use willow_model::bugs::{self, Bug};

use super::{
    contention::{Workers, orders},
    polls::request,
};
use crate::support::{
    check_replay_and_restore, kv, pattern,
    queue::{Bench, config, data, item, with},
};

fn costing(kind: &str, name: &str, cpus: u64) -> NewItem {
    let costs = std::iter::once(("cpus", cpus)).filter(|_| cpus > 0).collect();
    NewItem { costs, ..item(&format!("pool=db kind={kind} tenant={kind}"), name) }
}

fn with_cpus(limit: Limit) -> Bench {
    let mut bench = Bench::new(config());
    bench.logged.call(CreateRule {
        name: "cpus".into(),
        key_values: pattern("pool=db"),
        limit,
        mode: RuleMode::Enforce,
        zone: None,
        beside: false,
        unit: Some("cpus".into()),
        anchor: None,
        owner: None,
        spans_queues: false,
        flow: Default::default(),
    });
    bench
}

/// The starts of heavy and of urgent items, while light ones keep a limit of 3 full, and an urgent one comes for each of them that ends.
fn starts(urgent_cpus: u64, order: &Order) -> [usize; 2] {
    let mut bench = with_cpus(Limit::At(3));
    bench.try_enqueue(vec![costing("light", "light", 1); 3]);
    let mut workers = Workers::new(bench, ["light", "heavy"].map(|kind| request(kind, order, 3_600_000)));
    workers.bench.try_enqueue(vec![costing("heavy", "heavy", 3); 2]);
    workers.bench.try_enqueue(vec![costing("light", "light", 1); 100]);
    for _ in 0..30 {
        let done = workers.running.remove(0);
        workers.bench.ack(&done);
        workers.receive();
        workers.bench.enqueue(with(costing("heavy", "urgent", urgent_cpus), |it| it.priority = Some(1)));
        workers.receive();
        while let Some(at) = workers.running.iter().position(|it| data(it) == "urgent") {
            let done = workers.running.remove(at);
            workers.bench.ack(&done);
            workers.receive();
        }
    }
    check_replay_and_restore(&mut workers.bench.logged, urgent_cpus);
    ["heavy", "urgent"].map(|name| workers.starts.iter().filter(|it| *it == name).count())
}

#[test]
fn failure_175_a_heavy_item_keeps_its_reservation_if_an_urgent_one_joins_its_channel() {
    for (order, cpus) in orders().into_iter().flat_map(|order| [0, 1].map(|cpus| (order.clone(), cpus))) {
        let [heavy, urgent] = starts(cpus, &order);
        // In the other orders, an urgent item is next in each later turn of the channel, so the second heavy item never reserves.
        let least = if order == Order::Priority { 2 } else { 1 };
        assert!(heavy >= least && urgent >= 28, "{order:?}, {cpus}: {heavy}, {urgent}");
    }
    bugs::switch(Some(Bug::UrgentItemUsesReservation));
    let heavy = [0, 1].map(|cpus| starts(cpus, &Order::Priority)[0]);
    bugs::switch(None);
    assert_eq!(heavy, [0, 0]);
}

/// The checks that pass before an item of half the limit starts, at most 200. Each declares no cost, and reports it afterwards.
fn checks_before_item(wait_ms: u64) -> usize {
    let passes = |bench: &mut Bench, cpus, is_used| {
        let entry = CheckEntry {
            key_values: kv("pool=db"),
            amount: 0,
            costs: std::iter::once(("cpus", cpus)).collect(),
            is_used,
        };
        let check = Check { entries: vec![entry], bound: WindowBound { max_bytes: u64::MAX, fails_open: false } };
        let Ok(Outcome::Limit(limiter::Outcome::Checked(checked))) = bench.apply(check) else { panic!("no answer") };
        checked.is_allowed()
    };
    let mut bench = with_cpus(Limit::new(Some(100), Some(2000)));
    for _ in 0..10 {
        passes(&mut bench, 10, true);
        bench.logged.pass(190);
    }
    bench.enqueue(costing("heavy", "heavy", 50));
    let asks = request("heavy", &Order::Priority, wait_ms);
    let (mut workers, mut passed) = (Workers::new(bench, (wait_ms > 0).then(|| asks.clone())), 0);
    while workers.starts.is_empty() && passed < 200 {
        workers.bench.logged.pass(100);
        if passes(&mut workers.bench, 0, false) {
            passes(&mut workers.bench, 10, true);
            passed += 1;
        }
        if wait_ms == 0 {
            workers.poll(&asks);
        }
        workers.receive();
    }
    passed
}

#[test]
fn failure_179_checks_that_report_their_cost_afterwards_do_not_starve_a_heavy_item() {
    let passed = [3_600_000, 0].map(checks_before_item);
    assert!(passed.iter().all(|passed| *passed <= 3), "{passed:?}");
    bugs::switch(Some(Bug::ReportedUsageOvertakes));
    let passed = [3_600_000, 0].map(checks_before_item);
    bugs::switch(None);
    assert_eq!(passed, [200, 200]);
}
