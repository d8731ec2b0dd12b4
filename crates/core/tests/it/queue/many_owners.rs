//! Borrowers compete with a share whose items go to so many waiting workers that it takes several entries.

use willow_core::{
    Outcome,
    limiter::{Check, CheckEntry, Decrement, Increment, Limit, Selector, WindowBound},
    queue::{CreateQueue, Dequeue, Enqueue},
};
use willow_model::bugs::{self, Bug};

use super::{
    contention::{add_share_of, deliveries_of},
    other_contenders::waiting_increment,
};
use crate::support::{
    check_replay_and_restore,
    queue::{Bench, config, data, dequeue, item},
};

/// What the limit allows beside the guarantee.
const SPARE: u64 = 3;
/// More requests than the spare capacity is enough for.
const BORROWERS: usize = 20;

/// What makes the items of the share available.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Cause {
    Release,
    NewWindow,
    Enqueue,
    RaisedLimit,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Borrower {
    Increment,
    Check,
    Poll,
    /// These two wait before the items are available, so they need a limit that is full.
    WaitingIncrement,
    WaitingWorker,
}

fn request(bench: &mut Bench, borrower: Borrower) {
    let increment = waiting_increment();
    let take = |wait_ms| dequeue("", 1, wait_ms);
    let _ = match borrower {
        Borrower::Increment => bench.apply(Increment { wait_ms: 0, ..increment }),
        Borrower::WaitingIncrement => bench.apply(increment),
        Borrower::Poll => bench.apply(take(0)),
        Borrower::WaitingWorker => bench.apply(take(60_000)),
        Borrower::Check => {
            let entry =
                CheckEntry { key_values: increment.key_values, amount: 1, costs: increment.costs, is_used: false };
            bench.apply(Check { entries: vec![entry], bound: WindowBound { max_bytes: u64::MAX, fails_open: false } })
        }
    };
}

/// How the items of the share, and their workers, are divided.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Layout {
    OneChannel,
    Channels,
    /// Each also counts under a limit that is never reached.
    TwoLimits,
    /// Each worker asks for its own channel.
    Queries,
    /// Ten items in each.
    Queues,
}

impl Layout {
    fn queues(self, items: u64) -> u64 {
        if self == Self::Queues { items.div_ceil(10) } else { 1 }
    }

    fn queue(self, n: u64) -> Selector {
        Selector::Name(format!("own-{}", if self == Self::Queues { n / 10 } else { 0 }).into())
    }
}

/// How many of the items that the share is guaranteed do not start.
fn lost(guarantee: u64, cause: Cause, borrower: Borrower, layout: Layout) -> usize {
    let mut bench = Bench::new(config());
    if layout == Layout::TwoLimits {
        bench.rule("a", "kind=own", 10 * guarantee);
    }
    let has_window = cause == Cause::NewWindow || borrower == Borrower::Check;
    bench.rule_with("db", "pool=db", Limit::new(Some(guarantee + SPARE), has_window.then_some(1000)));
    add_share_of(&mut bench, "kind=own", guarantee);
    for name in (0..layout.queues(guarantee)).map(|n| format!("own-{n}")) {
        bench.logged.call(CreateQueue { name: name.into(), key_values: None, config: config() });
    }
    bench.try_enqueue((0..BORROWERS).map(|n| item(&format!("pool=db kind=b n={n}"), "")).collect());
    let add = |bench: &mut Bench| {
        for ns in Vec::from_iter(0..guarantee).chunk_by(|a, b| layout.queue(*a) == layout.queue(*b)) {
            let channel = |n: &u64| if layout == Layout::OneChannel { 0 } else { *n };
            let items = ns.iter().map(|n| item(&format!("pool=db kind=own n={}", channel(n)), "own")).collect();
            bench.logged.call(Enqueue { queue: layout.queue(ns[0]), items });
        }
    };
    let all = Increment { amount: guarantee + SPARE, ..waiting_increment() };
    match cause {
        Cause::Release | Cause::NewWindow => drop(bench.apply(all.clone()).expect("the limit is free")),
        Cause::RaisedLimit => bench.rule("stop", "kind=own pool=db", 0),
        Cause::Enqueue => {}
    }
    let waits = matches!(borrower, Borrower::WaitingIncrement | Borrower::WaitingWorker);
    (0..BORROWERS).filter(|_| waits).for_each(|_| request(&mut bench, borrower));
    if cause != Cause::Enqueue {
        add(&mut bench);
    }
    for n in 0..guarantee {
        let query = if layout == Layout::Queries { format!("n = {n}") } else { String::new() };
        bench.wait(Dequeue { queue: layout.queue(n), ..dequeue(&query, 1, 60_000) });
    }
    bench.logged.finish_jobs();
    match cause {
        Cause::Release => {
            drop(bench.apply(Decrement { key_values: all.key_values, amount: all.amount, costs: all.costs }))
        }
        Cause::NewWindow => bench.logged.pass(1100),
        Cause::Enqueue => add(&mut bench),
        Cause::RaisedLimit => bench.set_limit("stop", guarantee),
    }
    (0..BORROWERS).filter(|_| !waits).for_each(|_| request(&mut bench, borrower));
    bench.logged.finish_jobs();
    if layout == Layout::Channels {
        check_replay_and_restore(&mut bench.logged, guarantee);
    }
    let replies = bench.logged.take_resolved().into_iter().map(|(_, reply)| reply);
    let (dequeues, increments): (Vec<_>, Vec<_>) = replies.partition(|it| matches!(it, Ok(Outcome::Queue(_))));
    let items = dequeues.into_iter().flat_map(deliveries_of);
    let lost = guarantee as usize - items.filter(|it| data(it) == "own").count();
    if waits && lost == 0 {
        assert_eq!(bench.view().counts.in_flight + increments.len() as u64, SPARE, "borrowers get the rest");
    }
    lost
}

/// The cases in which borrowers get a part of the guarantee.
fn losses(guarantee: u64, layout: Layout) -> Vec<(Cause, Borrower, usize)> {
    let mut losses = Vec::new();
    for cause in [Cause::Release, Cause::NewWindow, Cause::Enqueue, Cause::RaisedLimit] {
        let mut borrowers = vec![Borrower::Increment, Borrower::Poll];
        if cause != Cause::Release {
            borrowers.push(Borrower::Check);
        }
        if matches!(cause, Cause::Release | Cause::NewWindow) {
            borrowers.extend([Borrower::WaitingIncrement, Borrower::WaitingWorker]);
        }
        losses.extend(borrowers.into_iter().map(|it| (cause, it, lost(guarantee, cause, it, layout))));
    }
    losses.retain(|(.., lost)| *lost > 0);
    losses
}

#[test]
fn failure_249_a_share_gets_its_guarantee_however_many_entries_that_takes() {
    for guarantee in [2, 600] {
        assert_eq!(losses(guarantee, Layout::Channels), [], "{guarantee}");
    }
    bugs::switch(Some(Bug::BorrowersPassHandOut));
    let lost = [Borrower::Increment, Borrower::Check, Borrower::Poll, Borrower::WaitingIncrement]
        .map(|borrower| lost(600, Cause::NewWindow, borrower, Layout::Channels));
    bugs::switch(None);
    assert!(!lost.contains(&0), "{lost:?}");
}

#[test]
fn a_share_gets_its_guarantee_however_its_items_and_workers_are_divided() {
    for layout in [Layout::OneChannel, Layout::TwoLimits, Layout::Queries, Layout::Queues] {
        assert_eq!(losses(600, layout), [], "{layout:?}");
    }
}

/// The items of the share that start if the rule that has stopped the borrowers is raised just after their enqueue.
fn started_after_rule_is_raised(guarantee: u64) -> usize {
    let mut bench = Bench::new(config());
    bench.rule("db", "pool=db", guarantee + SPARE);
    bench.rule("stop", "kind=b", 0);
    add_share_of(&mut bench, "kind=own", guarantee);
    for _ in 0..guarantee {
        bench.wait(dequeue("", 1, 60_000));
    }
    (0..BORROWERS).for_each(|_| request(&mut bench, Borrower::WaitingIncrement));
    bench.try_enqueue((0..guarantee).map(|n| item(&format!("pool=db kind=own n={n}"), "own")).collect());
    bench.set_limit("stop", guarantee);
    bench.logged.finish_jobs();
    assert_eq!(bench.logged.take_resolved().len() as u64, guarantee + SPARE, "all capacity is used");
    bench.view().counts.in_flight as usize
}

#[test]
fn failure_256_a_share_gets_its_guarantee_when_the_rule_of_waiting_borrowers_is_raised() {
    assert_eq!(started_after_rule_is_raised(600), 600);
    bugs::switch(Some(Bug::RejoiningWaitersPassHandOut));
    let started = started_after_rule_is_raised(600);
    bugs::switch(None);
    assert!(started < 600);
}
