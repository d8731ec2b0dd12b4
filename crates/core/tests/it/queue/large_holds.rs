//! Holds that are too large for a guarantee, or for the capacity beside the shares, and the requests behind them.

use std::collections::BTreeMap;

use willow_core::{
    Outcome,
    limiter::{Decrement, Increment, Limit},
};
use willow_model::bugs::{self, Bug};

use super::{
    contention::{add_share_of, deliveries_of, limited_to},
    other_contenders::{of_kind, waiting_increment},
};
use crate::support::{
    check_replay_and_restore, kv,
    queue::{Bench, config, data, item, with},
};

/// The items and the number of holds that pass so many waiting holds of this amount. The owner fills its guarantee before or after they come.
fn served_behind_holds((count, amount): (usize, u64), is_owner_first: bool) -> (Vec<String>, usize) {
    let mut bench = limited_to(10);
    add_share_of(&mut bench, "team=owner", 2);
    let start = |bench: &mut Bench, team: &str, kind: &str| {
        bench.enqueue(item(&format!("pool=db team={team} kind={kind}"), kind));
        assert_eq!(bench.take(of_kind(kind)).len(), 1);
    };
    start(&mut bench, "owner", "own");
    (0..2).for_each(|_| start(&mut bench, "other", "long"));
    if is_owner_first {
        start(&mut bench, "owner", "own");
    }
    bench.enqueue(item("pool=db team=other kind=small", "small"));
    let amounts = std::iter::repeat_n(amount, count).chain([1]);
    let mut replies: Vec<_> = amounts.map(|amount| bench.apply(Increment { amount, ..waiting_increment() })).collect();
    replies.push(bench.apply(of_kind("small")));
    if !is_owner_first {
        start(&mut bench, "owner", "own");
    }
    replies.extend(bench.logged.take_resolved().into_iter().map(|(_, reply)| reply));
    check_replay_and_restore(&mut bench.logged, 1);
    let holds = replies.iter().filter(|reply| matches!(reply, Ok(Outcome::Limit(_)))).count();
    let items = replies.into_iter().filter(|reply| matches!(reply, Ok(Outcome::Queue(_)))).flat_map(deliveries_of);
    (items.map(|delivery| data(&delivery).to_owned()).collect(), holds)
}

#[test]
fn failure_234_a_hold_that_does_not_fit_beside_a_busy_share_holds_nobody_back() {
    for (count, is_owner_first) in [(1, true), (1, false), (500, true), (500, false)] {
        assert_eq!(served_behind_holds((count, 9), is_owner_first), (vec!["small".to_owned()], 1));
        assert_eq!(
            served_behind_holds((count, 8), is_owner_first),
            (vec![], 0),
            "it fits beside the share, and keeps its turn"
        );
    }
    bugs::switch(Some(Bug::CrowdedOutHoldBlocks));
    assert_eq!(served_behind_holds((1, 9), true), (vec![], 0));
    bugs::switch(None);
}

/// How many holds get the slot that a borrower releases, if 100 of the owner that exceed its guarantee wait before one that does not.
fn served_within_guarantee() -> usize {
    let mut bench = limited_to(10);
    add_share_of(&mut bench, "team=owner", 2);
    let borrow = |bench: &mut Bench| {
        bench.enqueue(item("pool=db team=other kind=long", "long"));
        bench.take(of_kind("long")).remove(0)
    };
    let borrowed: Vec<_> = (0..10).map(|_| borrow(&mut bench)).collect();
    for amount in std::iter::repeat_n(3, 100).chain([1]) {
        let hold = Increment { key_values: kv("pool=db team=owner"), amount, ..waiting_increment() };
        assert!(matches!(bench.apply(hold), Ok(Outcome::Waiting(_))));
    }
    bench.ack(&borrowed[0]);
    bench.logged.finish_jobs();
    let served = bench.logged.take_resolved().len();
    check_replay_and_restore(&mut bench.logged, 1);
    served
}

#[test]
fn failure_235_a_guarantee_holds_behind_any_number_of_larger_requests_of_its_share() {
    assert_eq!(served_within_guarantee(), 1);
    bugs::switch(Some(Bug::ShareHiddenByLargeWaiters));
    let served = served_within_guarantee();
    bugs::switch(None);
    assert_eq!(served, 0);
}

#[test]
fn failure_250_an_increment_that_is_too_large_for_a_new_limit_holds_nobody_back() {
    let is_passed = |was_unlimited: bool| {
        let mut bench = limited_to(10);
        if was_unlimited {
            bench.rule_with("team", "team=x", Limit::Unlimited);
        }
        bench.apply(Increment { amount: 5, ..waiting_increment() }).expect("it fits");
        let large = bench.apply(Increment { key_values: kv("pool=db team=x"), amount: 7, ..waiting_increment() });
        let replies = [large, bench.apply(waiting_increment())];
        let [Ok(Outcome::Waiting(_)), Ok(Outcome::Waiting(small))] = replies else { panic!("{replies:?}") };
        if was_unlimited {
            bench.set_limit("team", 2)
        } else {
            bench.rule("team", "team=x", 2)
        }
        check_replay_and_restore(&mut bench.logged, 1);
        bench.logged.take_resolved().iter().any(|(waiter, reply)| *waiter == small && reply.is_ok())
    };
    assert!(is_passed(false) && is_passed(true));
    bugs::switch(Some(Bug::NewRuleIgnoresWaiters));
    let passed = is_passed(false);
    bugs::switch(None);
    assert!(!passed);
}

/// A share uses its guarantee of 8 out of 10, and waits for 3 more, and then for 1. Returns what starts before and after its usage ends.
fn starts_beside_stalled_share(has_window: bool, are_items: [bool; 2]) -> [Vec<&'static str>; 2] {
    let mut bench = Bench::new(config());
    bench.rule_with("db", "pool=db", Limit::new(Some(10), has_window.then_some(1000)));
    add_share_of(&mut bench, "team=owner", 8);
    let own = Increment { key_values: kv("pool=db team=owner"), amount: 8, ..waiting_increment() };
    bench.apply(own.clone()).expect("it fits");
    let (mut waiting, mut before) = (BTreeMap::new(), Vec::new());
    for (kind, team, amount) in [("large", "owner", 3), ("small", "owner", 1), ("other", "other", 1)] {
        let key_values = format!("pool=db team={team} kind={kind}");
        let reply = if are_items[usize::from(kind != "large")] {
            bench.enqueue(with(item(&key_values, kind), |it| it.weight = Some(amount)));
            bench.apply(of_kind(kind))
        } else {
            bench.apply(Increment { key_values: kv(&key_values), amount: amount.into(), ..waiting_increment() })
        };
        match reply.expect("it can wait") {
            Outcome::Waiting(waiter) => drop(waiting.insert(waiter, kind)),
            _ => before.push(kind),
        }
    }
    let started = |bench: &mut Bench| -> Vec<_> {
        bench.logged.finish_jobs();
        bench.logged.take_resolved().iter().map(|(waiter, _)| waiting[waiter]).collect()
    };
    before.extend(started(&mut bench));
    if has_window {
        bench.logged.pass(1100);
    } else {
        bench.apply(Decrement { key_values: own.key_values, amount: 8, costs: own.costs }).expect("it was counted");
    }
    let after = started(&mut bench);
    check_replay_and_restore(&mut bench.logged, 1);
    [before, after]
}

#[test]
fn failure_253_a_request_that_waits_for_its_own_share_holds_back_only_that_share() {
    for (has_window, is_item) in [(false, false), (false, true), (true, false), (true, true)] {
        let starts = starts_beside_stalled_share(has_window, [false, is_item]);
        assert_eq!(starts, [vec!["other"], vec!["large", "small"]], "{has_window} {is_item}");
        let starts = starts_beside_stalled_share(has_window, [true, is_item]);
        // An item reserves only after an increment has passed it.
        let expected =
            if is_item { [vec!["other"], vec!["large", "small"]] } else { [vec!["small", "other"], vec!["large"]] };
        assert_eq!(starts, expected, "{has_window} {is_item}");
    }
    bugs::switch(Some(Bug::StalledShareBlocksOthers));
    let [before, _] = starts_beside_stalled_share(false, [false, false]);
    bugs::switch(None);
    assert_eq!(before, [""; 0]);
}
