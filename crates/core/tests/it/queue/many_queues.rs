//! Hundreds of queues wait for one limit, and a release has time only for a few.

use willow_core::{
    limiter::{Limit, Selector},
    queue::{Ack, CreateQueue, Dequeue, Enqueue, NewItem, Order},
};

use super::contention::{Workers, add_share, limited_to, worker};
use crate::support::{
    check_replay_and_restore,
    queue::{Bench, config, data, item, of, with},
};

fn named(queue: &str) -> Selector {
    Selector::Name(queue.into())
}

/// The data of an item begins with the name of its queue.
fn add_queue(bench: &mut Bench, name: &str, items: Vec<NewItem>) -> Dequeue {
    bench.logged.call(CreateQueue { name: name.into(), key_values: None, config: config() });
    bench.logged.call(Enqueue { queue: named(name), items });
    Dequeue { queue: named(name), ..worker("", Order::Priority) }
}

fn add_queues(bench: &mut Bench, count: u32, items: usize, weight_of: impl Fn(u32) -> u32) -> Vec<Dequeue> {
    let add = |number| {
        let name = format!("q{number}");
        let new = with(item("pool=db", &name), |it| it.weight = Some(weight_of(number)));
        add_queue(bench, &name, vec![new; items])
    };
    (0..count).map(add).collect()
}

/// Ends the item that has started first, and returns its data.
fn end_one(workers: &mut Workers) -> String {
    workers.bench.logged.finish_jobs();
    workers.receive();
    let done = workers.running.remove(0);
    let queue = named(data(&done).split(' ').next().expect("a name"));
    workers.bench.logged.call(Ack { queue, items: vec![of(&done)] });
    data(&done).to_owned()
}

#[test]
fn many_queues_get_equal_turns() {
    // With a unit of 1,000, each queue has another weight.
    for (queues, rounds, slots, unit) in
        [(40, 10, 1, 1), (120, 3, 1, 1), (300, 2, 1, 1), (300, 2, 5, 1), (150, 2, 1, 1000)]
    {
        let mut bench = limited_to(0);
        let requests = add_queues(&mut bench, queues, 20, |number| unit - number % unit);
        let mut workers = Workers::new(bench, requests);
        workers.bench.set_limit("db", slots * u64::from(unit));
        // Until each queue was tried, some are in no list.
        (0..queues).for_each(|_| drop(end_one(&mut workers)));
        let ended: Vec<_> = (0..queues * rounds).map(|_| end_one(&mut workers)).collect();
        let turns_of = |number| ended.iter().filter(|name| **name == format!("q{number}")).count();
        let turns: Vec<_> = (0..queues).map(turns_of).collect();
        assert!(turns.iter().all(|turns| *turns == rounds as usize), "{slots} slots of {unit}: {turns:?}");
    }
}

#[test]
fn a_share_goes_first_beside_many_queues() {
    let mut bench = limited_to(1);
    add_share(&mut bench, "own=true");
    let mut requests = add_queues(&mut bench, 200, 3, |_| 1);
    requests.push(add_queue(&mut bench, "own", vec![item("pool=db own=true", "own"); 30]));
    let mut workers = Workers::new(bench, requests);
    let ended: Vec<_> = (0..31).map(|_| end_one(&mut workers)).collect();
    assert_eq!(ended[1..], ["own"; 30]);
    check_replay_and_restore(&mut workers.bench.logged, 1);
}

#[test]
fn priorities_hold_beside_many_queues() {
    let mut bench = limited_to(1);
    let mut requests = add_queues(&mut bench, 150, 10, |_| 1);
    let of_kind =
        |kind: i32| with(item(&format!("pool=db kind={kind}"), &format!("both {kind}")), |it| it.priority = Some(kind));
    add_queue(&mut bench, "both", [0, 0, 0, 1, 1, 1].map(of_kind).into());
    requests.extend(
        [0, 1].map(|kind| Dequeue { queue: named("both"), ..worker(&format!("kind = {kind}"), Order::Priority) }),
    );
    let mut workers = Workers::new(bench, requests);
    let ended: Vec<_> = (0..151 * 4 + 1).map(|_| end_one(&mut workers)).filter(|it| it.starts_with("both")).collect();
    assert_eq!(ended, ["both 1", "both 1", "both 1", "both 0"]);
}

#[test]
fn capacity_reaches_the_only_queue_with_a_worker() {
    let mut bench = limited_to(0);
    let requests = add_queues(&mut bench, 1500, 1, |_| 1);
    requests.iter().for_each(|request| assert!(bench.take(Dequeue { wait_ms: 0, ..request.clone() }).is_empty()));
    let mut workers = Workers::new(bench, requests.last().cloned());
    workers.bench.set_limit("db", 1);
    assert_eq!(end_one(&mut workers), "q1499");
    workers.bench.logged.finish_jobs();
    assert_eq!(workers.bench.take(Dequeue { wait_ms: 0, ..requests[700].clone() }).len(), 1);
}

/// Each window is used up without a denial, so nothing but the closed sets asks for the next one.
#[test]
fn a_rate_limit_serves_all_queues() {
    let mut bench = Bench::new(config());
    bench.rule_with("db", "pool=db", Limit::new(Some(1), Some(100)));
    let requests = add_queues(&mut bench, 60, 1, |_| 1);
    let mut workers = Workers::new(bench, requests);
    for started in 1..=60 {
        assert_eq!(workers.starts.len(), started);
        workers.bench.logged.pass(120);
        workers.receive();
    }
    check_replay_and_restore(&mut workers.bench.logged, 2);
}
