//! New requests come while the change of a rule moves so many waiters that it takes several entries.

use willow_core::{
    Command, Outcome, WaiterId,
    limiter::{
        self, Check, CheckEntry, CreateOverride, Decrement, DeleteOverride, DeleteRule, Increment, Limit, Selector,
        WindowBound,
    },
};
use willow_model::bugs::{self, Bug};

use super::{contention::add_share_of, other_contenders::waiting_increment};
use crate::support::{
    check_replay_and_restore, kv, pattern,
    queue::{Bench, config, dequeue, item},
};

const WAITERS: usize = 3_000;
/// How many of them fit after the change.
const FITTING: u64 = 2_500;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Change {
    NewOverride,
    DeletedOverride,
    DeletedRule,
    /// The same, but the rule stays without a limit.
    RaisedRule,
    /// The waiters were too large for the limit of 0.
    OpenedRule,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Newcomer {
    Increment,
    WaitingIncrement,
    Check,
    Poll,
}

fn name(name: &str) -> Selector {
    Selector::Name(name.into())
}

fn override_of(key_values: &str, limit: u64) -> CreateOverride {
    let (rule, key_values, limit) = (name("db"), pattern(key_values), Limit::At(limit));
    CreateOverride { rule, name: "own".into(), key_values, limit, guarantee: None, anchor: None }
}

fn increment(key_values: &str, amount: u64, wait_ms: u64) -> Increment {
    Increment { key_values: kv(key_values), amount, wait_ms, ..waiting_increment() }
}

fn start(bench: &mut Bench, change: impl Into<Command>) {
    bench.apply(change).expect("a valid change");
}

fn wait(bench: &mut Bench, increment: Increment) -> WaiterId {
    match bench.apply(increment) {
        Ok(Outcome::Waiting(waiter)) => waiter,
        other => panic!("{other:?}"),
    }
}

/// Whether it gets capacity at once.
fn request(bench: &mut Bench, newcomer: Newcomer) -> bool {
    let Increment { key_values, costs, .. } = waiting_increment();
    let reply = match newcomer {
        Newcomer::Increment => bench.apply(Increment { wait_ms: 0, ..waiting_increment() }),
        Newcomer::WaitingIncrement => bench.apply(waiting_increment()),
        Newcomer::Poll => return !bench.take(dequeue("", 1, 0)).is_empty(),
        Newcomer::Check => {
            let entries = vec![CheckEntry { key_values, amount: 1, costs, is_used: false }];
            bench.apply(Check { entries, bound: WindowBound { max_bytes: u64::MAX, fails_open: false } })
        }
    };
    match reply {
        Ok(Outcome::Limit(limiter::Outcome::Checked(checked))) => checked.is_allowed(),
        reply => matches!(reply, Ok(Outcome::Limit(_))),
    }
}

/// Whether the oldest waiters get all the capacity.
fn keeps_order(change: Change, newcomer: Newcomer) -> bool {
    let mut bench = Bench::new(config());
    let limit = |most| Limit::new(Some(most), (newcomer == Newcomer::Check).then_some(3_600_000));
    let before = match change {
        Change::NewOverride => 1,
        Change::OpenedRule => 0,
        _ => FITTING + 1,
    };
    bench.rule_with("db", "pool=db", limit(before));
    match change {
        Change::DeletedOverride => start(&mut bench, override_of("pool=db", 1)),
        Change::DeletedRule | Change::RaisedRule => bench.rule_with("stop", "kind=b", limit(1)),
        _ => {}
    }
    assert_eq!(request(&mut bench, Newcomer::Increment), change != Change::OpenedRule);
    let waiters: Vec<_> = (0..WAITERS).map(|_| wait(&mut bench, waiting_increment())).collect();
    bench.try_enqueue((0..20).map(|_| item("pool=db kind=b", "")).collect());
    match change {
        Change::NewOverride => start(&mut bench, override_of("pool=db", FITTING + 1)),
        Change::DeletedOverride => {
            start(&mut bench, DeleteOverride { rule: name("db"), override_: name("own"), if_match: None });
        }
        Change::DeletedRule => {
            start(&mut bench, DeleteRule { rule: name("stop"), if_match: None, successor: None });
        }
        Change::RaisedRule => bench.set_limit_to("stop", Limit::Unlimited),
        Change::OpenedRule => bench.set_limit_to("db", limit(FITTING)),
    }
    let passed = (0..20).filter(|_| request(&mut bench, newcomer)).count();
    bench.logged.finish_jobs();
    passed == 0 && granted(&mut bench) == waiters[..FITTING as usize]
}

fn granted(bench: &mut Bench) -> Vec<WaiterId> {
    let resolved = bench.logged.take_resolved().into_iter();
    let granted = resolved.filter(|(_, reply)| matches!(reply, Ok(Outcome::Limit(limiter::Outcome::Incremented(_)))));
    granted.map(|(waiter, _)| waiter).collect()
}

#[test]
fn failure_259_no_request_passes_waiters_that_a_change_has_yet_to_move() {
    use Change::{DeletedOverride, DeletedRule, NewOverride, OpenedRule, RaisedRule};
    for newcomer in [Newcomer::Increment, Newcomer::WaitingIncrement, Newcomer::Check, Newcomer::Poll] {
        for change in [NewOverride, DeletedOverride, DeletedRule, RaisedRule, OpenedRule] {
            assert!(keeps_order(change, newcomer), "{change:?}, {newcomer:?}");
        }
    }
    bugs::switch(Some(Bug::NewcomersPassRecheck));
    let kept = [NewOverride, DeletedOverride, DeletedRule, OpenedRule].map(|it| keeps_order(it, Newcomer::Increment));
    bugs::switch(None);
    assert_eq!(kept, [false; 4]);
}

/// Whether waiters that the change frees get nothing while their callers are away, and keep their positions.
fn awaits_absent_callers(change: Change, is_limited_after: bool) -> bool {
    let mut bench = Bench::new(config());
    if is_limited_after {
        bench.rule("db", "pool=db", 2);
    }
    match change {
        Change::DeletedOverride => start(&mut bench, override_of("pool=db", 0)),
        _ => bench.rule("stop", "kind=b", 0),
    }
    let send = |bench: &mut Bench, request| bench.logged.apply_with(Some(request), waiting_increment().into());
    let [Ok(Outcome::Waiting(first)), Ok(Outcome::Waiting(_))] = ["first", "second"].map(|it| send(&mut bench, it))
    else {
        panic!("both wait");
    };
    bench.logged.new_leader();
    match change {
        Change::DeletedOverride => {
            start(&mut bench, DeleteOverride { rule: name("db"), override_: name("own"), if_match: None })
        }
        Change::DeletedRule => start(&mut bench, DeleteRule { rule: name("stop"), if_match: None, successor: None }),
        _ => bench.set_limit("stop", 100),
    }
    bench.logged.finish_jobs();
    if !granted(&mut bench).is_empty() || is_limited_after && request(&mut bench, Newcomer::Increment) {
        return false;
    }
    check_replay_and_restore(&mut bench.logged, 1);
    send(&mut bench, "first").expect("it waits again");
    let is_served = granted(&mut bench) == [first];
    // The second one never comes back.
    (0..30).for_each(|_| bench.logged.pass(1_000));
    is_served && granted(&mut bench).is_empty() && request(&mut bench, Newcomer::Increment)
}

#[test]
fn failure_273_a_change_grants_nothing_to_callers_that_are_away() {
    use Change::{DeletedOverride, DeletedRule, RaisedRule};
    for bug in [None, Some(Bug::RecheckServesAbsentCaller)] {
        bugs::switch(bug);
        for (change, is_limited) in [
            (DeletedOverride, true),
            (DeletedRule, true),
            (DeletedRule, false),
            (RaisedRule, true),
            (RaisedRule, false),
        ] {
            assert_eq!(awaits_absent_callers(change, is_limited), bug.is_none(), "{change:?}, {is_limited}");
        }
    }
    bugs::switch(None);
}

#[test]
fn only_the_bucket_with_an_older_waiter_notices_a_long_change() {
    let mut bench = Bench::new(config());
    bench.rule("db", "tenant=*", 4);
    for (tenant, used) in [("tenant=a", 1), ("tenant=b", 4)] {
        bench.apply(increment(tenant, used, 0)).unwrap();
    }
    (0..WAITERS).for_each(|_| drop(bench.apply(increment("tenant=b", 1, 60_000))));
    let older = wait(&mut bench, increment("tenant=a", 4, 60_000));
    assert!(matches!(bench.apply(override_of("tenant=a", 5)), Ok(Outcome::Waiting(_))));
    assert!(bench.apply(increment("tenant=a", 1, 0)).is_err());
    assert!(matches!(bench.apply(increment("tenant=c", 1, 0)), Ok(Outcome::Limit(_))));
    bench.logged.finish_jobs();
    let resolved = bench.logged.take_resolved();
    assert_eq!((resolved.len(), resolved[0].0), (2, older));
    check_replay_and_restore(&mut bench.logged, 1);
}

#[test]
fn an_item_that_was_behind_unchecked_waiters_starts_although_their_bucket_stays_full() {
    let mut bench = Bench::new(config());
    bench.rule("db", "pool=db", 1);
    assert!(request(&mut bench, Newcomer::Increment));
    (0..WAITERS).for_each(|_| drop(bench.apply(waiting_increment())));
    bench.enqueue(item("pool=db kind=own", "own"));
    bench.apply(override_of("pool=db kind=own", 1)).unwrap();
    let worker = bench.wait(dequeue("", 1, 60_000));
    bench.logged.finish_jobs();
    assert!(bench.logged.take_resolved().iter().any(|(waiter, _)| *waiter == worker));
    assert_eq!(bench.view().counts.in_flight, 1);
}

#[test]
fn a_new_share_is_answered_when_its_waiters_go_first() {
    let mut bench = Bench::new(config());
    bench.rule("db", "pool=db", 1);
    assert!(request(&mut bench, Newcomer::Increment));
    (0..WAITERS).for_each(|_| drop(bench.apply(waiting_increment())));
    let owner = wait(&mut bench, increment("pool=db kind=own", 1, 60_000));
    add_share_of(&mut bench, "kind=own", 1);
    wait(&mut bench, increment("pool=db kind=own", 1, 60_000));
    let is_answered = (0..100).any(|_| {
        bench.logged.batch(Vec::new());
        !bench.logged.take_resolved().is_empty()
    });
    assert!(is_answered);
    let Increment { key_values, costs, .. } = waiting_increment();
    bench.apply(Decrement { key_values, amount: 1, costs }).unwrap();
    bench.logged.finish_jobs();
    assert_eq!(bench.logged.take_resolved().into_iter().map(|(waiter, _)| waiter).collect::<Vec<_>>(), [owner]);
}

/// How many of the 10 that the limit allows go to a share of 5, whose waiters are younger than all borrowers.
fn granted_to_share(change: Change, borrowers: usize) -> usize {
    let mut bench = Bench::new(config());
    bench.rule("db", "pool=db", 10);
    add_share_of(&mut bench, "kind=own", 5);
    match change {
        Change::DeletedOverride => {
            start(&mut bench, CreateOverride { name: "stop".into(), ..override_of("pool=db", 0) })
        }
        _ => bench.rule("stop", "step=1", 0),
    }
    (0..borrowers).for_each(|_| drop(bench.apply(increment("pool=db step=1 kind=b", 1, 60_000))));
    let owners: Vec<_> = (0..5).map(|_| wait(&mut bench, increment("pool=db step=1 kind=own", 1, 60_000))).collect();
    match change {
        Change::DeletedOverride => {
            start(&mut bench, DeleteOverride { rule: name("db"), override_: name("stop"), if_match: None })
        }
        Change::DeletedRule => start(&mut bench, DeleteRule { rule: name("stop"), if_match: None, successor: None }),
        _ => bench.set_limit("stop", 100),
    }
    bench.logged.finish_jobs();
    let granted = granted(&mut bench);
    assert_eq!(granted.len(), 10, "{change:?}: all capacity is used");
    granted.iter().filter(|waiter| owners.contains(waiter)).count()
}

#[test]
fn failure_260_a_share_gets_its_guarantee_when_a_change_frees_older_borrowers() {
    for change in [Change::DeletedOverride, Change::DeletedRule, Change::OpenedRule] {
        assert_eq!([12, WAITERS].map(|borrowers| granted_to_share(change, borrowers)), [5, 5], "{change:?}");
    }
    bugs::switch(Some(Bug::RecheckServesBorrowersFirst));
    let granted = granted_to_share(Change::DeletedOverride, 12);
    bugs::switch(None);
    assert_eq!(granted, 0);
}
