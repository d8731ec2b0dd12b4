//! The item of a worker that reconnects keeps its turn under a limit.

use super::*;
use crate::support::queue::with;

const STEP_MS: u64 = 501;
/// A worker that is away for so many steps is no longer expected.
const LONG: usize = 8;

fn hold() -> Command {
    let (key_values, (owner, within, costs)) = (kv("a=1"), Default::default());
    Increment { key_values, amount: 1, hold_ttl_ms: Some(500), wait_ms: WAIT_MS, owner, within, costs }.into()
}

/// How many of eight holds get a limit of 1 before the item of a worker that has waited longer, and is away for some steps.
fn holds_before_item(is_failover: bool, holds_come_first: bool, steps: usize) -> usize {
    const HOLDS: [&str; 8] = ["0", "1", "2", "3", "4", "5", "6", "7"];
    let send_holds = |logged: &mut Logged| HOLDS.map(|name| waits(&call(logged, name, hold()).1));
    let mut bench = Bench::new(config());
    bench.rule("one", "a=1", 1);
    bench.logged.apply(hold()).expect("it has capacity");
    bench.enqueue(item("a=1", "first"));
    let logged = &mut bench.logged;
    let (first, reply) = call(logged, "worker", take(WAIT_MS));
    if holds_come_first {
        send_holds(logged);
    }
    if is_failover {
        logged.new_leader()
    } else {
        gone(logged, first)
    }
    let holds = send_holds(logged);
    (0..steps).for_each(|_| logged.pass(STEP_MS));
    call(logged, "worker", take(WAIT_MS)).1.expect("it waits, or has the item");
    (0..10).for_each(|_| logged.pass(STEP_MS));
    let served = served(logged);
    if !bugs::is_on(Bug::ItemLosesPosition) && !bugs::is_on(Bug::AbsentWorkerLosesTurn) {
        check_replay_and_restore(logged, 5);
    }
    assert!(served.contains(&waits(&reply)));
    served.iter().take_while(|waiter| **waiter != waits(&reply)).filter(|waiter| holds.contains(waiter)).count()
}

fn in_all_cases(steps: usize) -> [usize; 4] {
    [(true, true), (true, false), (false, true), (false, false)]
        .map(|(is_failover, holds_come_first)| holds_before_item(is_failover, holds_come_first, steps))
}

#[test]
fn failure_178_an_item_regains_its_position_among_holds_when_its_worker_is_back() {
    let passed = in_all_cases(LONG);
    assert!(passed.iter().all(|holds| (1..=3).contains(holds)), "{passed:?}");
    bugs::switch(Some(Bug::ItemLosesPosition));
    let before = holds_before_item(true, true, LONG);
    bugs::switch(None);
    assert_eq!(before, 8);
}

#[test]
fn failure_182_no_hold_passes_an_item_while_its_worker_reconnects() {
    assert_eq!(in_all_cases(4), [0; 4]);
    bugs::switch(Some(Bug::AbsentWorkerLosesTurn));
    let before = in_all_cases(4);
    bugs::switch(None);
    assert_eq!(before, [4; 4]);
}

#[test]
fn capacity_that_has_added_up_for_a_heavy_item_is_kept_only_while_its_worker_is_expected() {
    for is_back in [true, false] {
        let mut bench = Bench::new(config());
        bench.rule("two", "a=1", 2);
        bench.logged.apply(hold()).expect("it has capacity");
        bench.enqueue(with(item("a=1 kind=heavy", "heavy"), |it| it.weight = Some(2)));
        let take = |kind| {
            let request = dequeue(&format!("kind = \"{kind}\""), 1, WAIT_MS);
            Command::from(queue::Dequeue { lease_ms: Some(TTL_MS), ..request })
        };
        let heavy = waits(&call(&mut bench.logged, "heavy", take("heavy")).1);
        bench.enqueue(item("a=1 kind=light", "light"));
        let logged = &mut bench.logged;
        let light = waits(&call(logged, "light", take("light")).1);
        logged.new_leader();
        call(logged, "light", take("light")).1.expect("it waits");
        (0..4).for_each(|_| logged.pass(STEP_MS));
        assert_eq!(served(logged), []);
        if is_back {
            call(logged, "heavy", take("heavy")).1.expect("it has the item");
        }
        (0..6).for_each(|_| logged.pass(STEP_MS));
        assert_eq!(served(logged), [if is_back { heavy } else { light }]);
        check_replay_and_restore(logged, 3);
    }
}
