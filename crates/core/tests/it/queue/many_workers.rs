//! A request comes while items go to so many waiting workers that it takes several entries.

use willow_core::{
    Outcome,
    limiter::{Decrement, Increment},
};
use willow_model::bugs::{self, Bug};

use super::{
    contention::{deliveries_of, limited_to},
    other_contenders::waiting_increment,
};
use crate::support::queue::{Bench, config, dequeue, item};

const WORKERS: usize = 600;

fn wait(bench: &mut Bench) {
    for _ in 0..WORKERS {
        bench.wait(dequeue("", 1, 60_000));
    }
}

fn add(bench: &mut Bench, items: usize) {
    bench.try_enqueue((0..items).map(|n| item(&format!("pool=db n={n}"), "")).collect());
}

/// What a request gets that does not wait. It must be answered without time passing.
fn polled(bench: &mut Bench, query: &str) -> usize {
    let mut reply = bench.apply(dequeue(query, 100, 0));
    if let Ok(Outcome::Waiting(poll)) = reply {
        bench.logged.finish_jobs();
        reply = bench.logged.take_resolved().into_iter().find(|(waiter, _)| *waiter == poll).expect("an answer").1;
    }
    deliveries_of(reply).len()
}

#[test]
fn failure_248_a_newcomer_gets_only_what_the_waiting_workers_leave() {
    let left = |items, query| {
        let mut bench = Bench::new(config());
        wait(&mut bench);
        add(&mut bench, items);
        polled(&mut bench, query)
    };
    for query in ["", "n >= 0"] {
        assert_eq!([left(WORKERS, query), left(WORKERS + 3, query)], [0, 3], "{query}");
    }
    bugs::switch(Some(Bug::NewcomerTakesOffers));
    let taken = left(WORKERS, "");
    bugs::switch(None);
    assert!(taken > 0);
}

#[test]
fn a_poll_is_answered_when_freed_capacity_has_gone_to_the_waiting_workers() {
    let mut bench = limited_to(WORKERS as u64);
    let all = Increment { amount: WORKERS as u64, ..waiting_increment() };
    bench.apply(all.clone()).expect("the limit is free");
    add(&mut bench, WORKERS);
    wait(&mut bench);
    bench.logged.finish_jobs();
    bench
        .apply(Decrement { key_values: all.key_values, amount: all.amount, costs: Default::default() })
        .expect("it was counted");
    assert_eq!(polled(&mut bench, ""), 0);
}
