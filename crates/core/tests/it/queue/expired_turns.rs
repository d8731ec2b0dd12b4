//! A backlog makes progress under contended limits, although each of its items expires before it has lost enough turns.

use willow_core::queue::{NewItem, Order};
use willow_model::bugs::{self, Bug};

use super::{
    contention::{Workers, limited_to, orders},
    polls::{Others, Polled, ended_until, request},
};
use crate::support::{
    check_replay_and_restore,
    queue::{item, with},
};

/// How long an item lives, and its weight.
const SHAPES: [(u64, u32); 4] = [(1200, 1), (3000, 1), (1200, 3), (3000, 3)];

/// An urgent item under two limits, in a channel of its own.
fn brief(number: usize, (ttl_ms, weight): (u64, u32)) -> NewItem {
    let new = item(&format!("pool=db api=true kind=polled tenant=p n={number}"), "brief");
    NewItem { expires_in_ms: Some(ttl_ms), ..with(new, |it| (it.weight, it.priority) = (Some(weight), Some(1))) }
}

/// The number of other items that end before one starts for a worker that polls, at most 100.
fn ended_before_poll(shape: (u64, u32), others: Others, order: &Order) -> usize {
    let mut number = 0;
    ended_until(Polled::Expiring, others, order, |bench| {
        for _ in 0..2 {
            number += 1;
            bench.enqueue(brief(number, shape));
            bench.logged.pass(10);
        }
        !bench.take(request("polled", order, 0)).is_empty()
    })
}

/// The same for one that waits, at most 290. The two limits have capacity in turn, but never at once.
fn ended_before_wait(shape: (u64, u32), order: &Order) -> Option<usize> {
    let mut bench = limited_to(3);
    bench.rule("api", "api=true", 3);
    bench.try_enqueue(vec![item("pool=db kind=db tenant=d", "db"); 300]);
    bench.try_enqueue(vec![item("api=true kind=api tenant=a", "api"); 300]);
    let mut workers = Workers::new(bench, ["db", "api", "polled"].map(|kind| request(kind, order, 3_600_000)));
    workers.running.swap(1, 4);
    let ended = (0..290).find(|number| {
        workers.bench.enqueue(brief(*number, shape));
        workers.bench.logged.pass(500);
        workers.receive();
        let done = workers.running.remove(0);
        workers.bench.ack(&done);
        workers.receive();
        workers.starts.iter().any(|it| it == "brief")
    });
    check_replay_and_restore(&mut workers.bench.logged, shape.0);
    ended
}

#[test]
fn a_worker_that_polls_gets_an_item() {
    for (order, others) in
        orders().into_iter().flat_map(|order| [Others::Wait, Others::Poll].map(|it| (order.clone(), it)))
    {
        for shape in SHAPES {
            let ended = ended_before_poll(shape, others, &order);
            assert!(ended <= 20, "{order:?}, {others:?}, {shape:?}: {ended}");
        }
    }
}

#[test]
fn it_does_so_even_if_no_item_lives_from_one_poll_to_the_next() {
    for (order, weight) in orders().into_iter().flat_map(|order| [1, 3].map(|it| (order.clone(), it))) {
        let mut number = 0;
        let ended = ended_until(Polled::Expiring, Others::Wait, &order, |bench| {
            number += 1;
            bench.enqueue(brief(number, (1200, weight)));
            number % 3 == 0 && !bench.take(request("polled", &order, 0)).is_empty()
        });
        assert!(ended <= 14 * 3, "{order:?}, {weight}: {ended}");
    }
}

#[test]
fn a_worker_that_waits_gets_one_after_100_have_overtaken_under_each_limit() {
    for (order, shape) in orders().into_iter().flat_map(|order| SHAPES.map(|it| (order.clone(), it))) {
        let ended = ended_before_wait(shape, &order);
        assert!(ended.is_some_and(|ended| ended <= 220), "{order:?}, {shape:?}: {ended:?}");
    }
}

#[test]
fn light_items_that_expire_do_not_use_up_the_turns_of_heavy_ones() {
    for order in orders() {
        let mut workers = Workers::new(limited_to(3), vec![request("polled", &order, 3_600_000); 2]);
        for number in 0..200 {
            for (name, weight) in [("light", 1), ("heavy", 3)].into_iter().take(if number < 5 { 1 } else { 2 }) {
                let new = item(&format!("pool=db kind=polled tenant=p n={}", 2 * number + weight / 2), name);
                workers
                    .bench
                    .enqueue(NewItem { expires_in_ms: Some(1400), ..with(new, |it| it.weight = Some(weight)) });
                workers.bench.logged.pass(250);
                workers.receive();
            }
            if number % 3 == 2 {
                let done = workers.running.remove(0);
                workers.bench.ack(&done);
                workers.receive();
            }
        }
        let starts = ["light", "heavy"].map(|name| workers.starts.iter().filter(|it| *it == name).count());
        assert!(starts.iter().all(|starts| *starts >= 5), "{order:?}: {starts:?}");
    }
}

#[test]
fn failure_171_the_scenarios_catch_turns_that_expire_with_their_item() {
    bugs::switch(Some(Bug::TurnsExpire));
    let polled = ended_before_poll(SHAPES[1], Others::Wait, &Order::Priority);
    let waited = ended_before_wait(SHAPES[1], &Order::Priority);
    bugs::switch(None);
    assert_eq!((polled, waited), (100, None));
}
