//! Urgent items of its own channel do not use up the reservation of a heavy item.

use willow_core::{
    limiter::{CreateRule, Limit, RuleMode},
    queue::{NewItem, Order},
};
use willow_model::bugs::{self, Bug};

use super::{
    contention::{Workers, orders},
    polls::request,
};
use crate::support::{
    check_replay_and_restore, pattern,
    queue::{Bench, config, data, item, with},
};

fn costing(kind: &str, name: &str, cpus: u64) -> NewItem {
    let costs = std::iter::once(("cpus", cpus)).filter(|_| cpus > 0).collect();
    NewItem { costs, ..item(&format!("pool=db kind={kind} tenant={kind}"), name) }
}

/// The starts of heavy and of urgent items, while light ones keep a limit of 3 full, and an urgent one comes for each of them that ends.
fn starts(urgent_cpus: u64, order: &Order) -> [usize; 2] {
    let mut bench = Bench::new(config());
    bench.logged.call(CreateRule {
        name: "cpus".into(),
        key_values: pattern("pool=db"),
        limit: Limit::At(3),
        mode: RuleMode::Enforce,
        zone: None,
        beside: false,
        unit: Some("cpus".into()),
        anchor: None,
        owner: None,
        spans_queues: false,
        flow: Default::default(),
    });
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
