//! Dequeues that are fair by a key: each value has its turn, whatever it has queued, and however much is in the way.

use std::collections::BTreeSet;

use willow_core::{
    Outcome, limits,
    queue::{self, Dequeue, NewItem, Order},
};
use willow_model::{Key, visits};

use crate::support::{
    check_replay_and_restore,
    queue::{Bench, config, data, dequeue, item, of, q},
};

fn fair_by(key: &str, query: &str, max_items: u32) -> Dequeue {
    let order = Order::fair(Key::new(key).expect("a short key"), vec![]);
    Dequeue { order, ..dequeue(query, max_items, 0) }
}

/// A queue in which each item has a channel of its own. Its data is the namespace.
fn bench(items: impl Iterator<Item = (String, String)>) -> Bench {
    let mut bench = Bench::new(config());
    enqueue(&mut bench, items);
    bench.logged.log.clear();
    bench
}

fn enqueue(bench: &mut Bench, items: impl Iterator<Item = (String, String)>) {
    let items: Vec<NewItem> = items
        .enumerate()
        .map(|(at, (namespace, more))| item(&format!("namespace={namespace} object={at} {more}"), &namespace))
        .collect();
    for some in items.chunks(1000) {
        assert!(bench.try_enqueue(some.to_vec()).iter().all(Result::is_ok));
    }
}

fn of_namespace(namespace: impl Into<String>, items: usize) -> impl Iterator<Item = (String, String)> {
    std::iter::repeat_n((namespace.into(), String::new()), items)
}

/// The namespaces of the next items, one dequeue for each.
fn turns(bench: &mut Bench, dequeue: &Dequeue, count: usize) -> Vec<String> {
    let mut turns = Vec::new();
    for _ in 0..count {
        let taken = bench.take(dequeue.clone());
        assert_eq!(taken.len(), 1, "after {turns:?}");
        turns.push(data(&taken[0]).to_owned());
    }
    turns
}

fn small(at: usize) -> String {
    format!("small-{at}")
}

/// How many of the ten small namespaces are among these.
fn small_ones(turns: &[String]) -> usize {
    turns.iter().filter(|namespace| namespace.starts_with("small")).collect::<BTreeSet<_>>().len()
}

#[test]
fn ten_with_one_item_each_do_not_wait_for_one_with_ten_thousand() {
    let mut bench = Bench::new(config());
    enqueue(&mut bench, of_namespace("large", 10_000));
    enqueue(&mut bench, (0..10).flat_map(|at| of_namespace(small(at), 1)));
    let fair = fair_by("namespace", "", 1);
    assert_eq!(small_ones(&turns(&mut bench, &fair, 20)), 10);
    // The same with many items in one call.
    enqueue(&mut bench, (0..10).flat_map(|at| of_namespace(small(at), 1)));
    let together = bench.take(fair_by("namespace", "", 20));
    assert_eq!(small_ones(&together.iter().map(|delivery| data(delivery).to_owned()).collect::<Vec<_>>()), 10);
    // And after the queue has moved to another group. The turns go on where they were.
    let three = (0..3).flat_map(|at| of_namespace(small(at), 2));
    enqueue(&mut bench, three);
    let before = turns(&mut bench, &fair, 2);
    bench.logged.isolate("q");
    let after = turns(&mut bench, &fair, 6);
    let round: BTreeSet<&String> = before.iter().chain(&after[..2]).collect();
    assert_eq!(round.len(), 4, "one round: {before:?}, {after:?}");
    assert_eq!([&before[..], &after[..2]].concat(), [&after[2..]].concat(), "the next round");
    check_replay_and_restore(&mut bench.logged, 41);
}

/// Rows that each of these dequeues looks at, at most.
fn most_rows(bench: &mut Bench, dequeue: &Dequeue, count: usize) -> u64 {
    let rows = (0..count).map(|_| {
        let _before = visits::take();
        assert_eq!(bench.take(dequeue.clone()).len(), 1);
        visits::take()
    });
    rows.max().unwrap_or(0)
}

/// The rows that each step looks at until all jobs are done.
fn finish_jobs(bench: &mut Bench) -> Vec<u64> {
    let mut steps = Vec::new();
    while bench.logged.machine.has_jobs() {
        let _before = visits::take();
        bench.logged.pass(2);
        steps.push(visits::take());
    }
    steps
}

#[test]
fn a_value_that_is_blocked_takes_no_time_from_others() {
    let mut bench = bench(of_namespace("large", 10_000).chain(of_namespace("other", 100)));
    bench.rule("none", "namespace=large", 0);
    let fair = fair_by("namespace", "", 1);
    most_rows(&mut bench, &fair, 1);
    finish_jobs(&mut bench);
    // Each of the ten thousand has to be tried once, but not all in one turn.
    let most = most_rows(&mut bench, &fair, 50);
    assert!(most < 2000, "{most} rows for one item");
    bench.set_limit("none", 10);
    assert_eq!(turns(&mut bench, &fair, 20).iter().filter(|namespace| *namespace == "large").count(), 10);
}

/// A worker for mac, and thousands of jobs for linux in each namespace.
#[test]
fn what_a_consumer_does_not_want_is_passed_over_once() {
    let linux = |namespace: &str, items| {
        std::iter::repeat_n((namespace.to_owned(), "os=linux".to_owned()), items).collect::<Vec<_>>()
    };
    let mac = std::iter::repeat_n(("b".to_owned(), "os=mac".to_owned()), 5000);
    let mut bench = bench(linux("a", 5000).into_iter().chain(mac));
    let fair = fair_by("namespace", "os = \"mac\"", 1);
    most_rows(&mut bench, &fair, 1);
    finish_jobs(&mut bench);
    let first = most_rows(&mut bench, &fair, 2);
    let later = most_rows(&mut bench, &fair, 30);
    assert!(later < 500 && later < first / 10, "{first} rows at first, then {later}");
    // What comes later is not missed.
    let id = bench.enqueue(item("namespace=a os=mac late=1", "a")).item;
    let next = [bench.take(fair.clone()), bench.take(fair)].concat();
    assert!(next.iter().any(|delivery| delivery.item == id));
}

#[test]
fn a_queue_sorts_its_channels_in_steps_and_forgets_the_order_when_nobody_uses_it() {
    let mut bench = bench(of_namespace("large", 30_000).chain((0..10).flat_map(|at| of_namespace(small(at), 1))));
    let fair = fair_by("namespace", "", 1);
    let budget = 4 * (limits::COMMAND_ROWS + limits::JOB_ROWS) as u64;
    // It delivers while it still sorts.
    assert!(most_rows(&mut bench, &fair, 1) < budget);
    assert!(bench.logged.machine.has_jobs());
    let steps = finish_jobs(&mut bench);
    assert!(steps.len() > 10 && steps.iter().all(|rows| *rows < budget), "{steps:?}");
    assert_eq!(small_ones(&turns(&mut bench, &fair, 20)), 10);
    let taken = bench.take(fair.clone());
    bench.release(&taken[0]);
    // The checks of the order end when nobody uses it. Then only the records of the finished items have a deadline.
    (0..3).for_each(|_| bench.logged.pass(limits::FAIR_KEY_UNUSED_MS));
    let next_ms = bench.logged.machine.next_deadline_ms().expect("the records expire");
    assert!(next_ms > bench.logged.now_ms + limits::FAIR_KEY_UNUSED_MS);
    assert_eq!(turns(&mut bench, &fair, 1), ["large"]);
    assert!(bench.logged.machine.has_jobs(), "it sorts them again");
}

#[test]
fn by_more_keys_than_a_queue_can_sort() {
    let mut bench = bench((0..10).flat_map(|at| of_namespace(small(at), 3)));
    for key in ["misspelled", "object", "other", "one more"] {
        let taken = bench.take(fair_by(key, "", 1));
        bench.release(&taken[0]);
    }
    let fair = fair_by("namespace", "", 10);
    for round in 0..3 {
        let taken = bench.take(fair.clone());
        let namespaces: Vec<String> = taken.iter().map(|delivery| data(delivery).to_owned()).collect();
        assert_eq!(small_ones(&namespaces), 10, "round {round}");
        let acks = queue::Ack { queue: q(), items: taken.iter().map(of).collect() };
        assert!(matches!(bench.apply(acks), Ok(Outcome::Queue(queue::Outcome::Acked(_)))));
    }
    assert!(bench.take(fair).is_empty());
}
