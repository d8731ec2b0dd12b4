//! Borrowers are preempted for just the work of a share that can start then.

use willow_core::{
    Outcome,
    limiter::{self, CreateOverride, HeartbeatHold, Increment, Limit, Selector},
    queue::{self, Delivery, Dequeue, Extend},
};

use willow_model::bugs::{self, Bug};

use super::{
    contention::{Workers, add_share_of, limited_to, orders},
    other_contenders::waiting_increment,
    polls::gets_item,
};
use crate::support::{
    check_replay_and_restore, kv, pattern,
    queue::{Bench, config, dequeue, item, of, q, with},
};

const HOUR_MS: u64 = 3_600_000;
const BORROWER: &str = r#"team = "b""#;
const OWNER: &str = r#"team = "o""#;

fn request(query: &str, max_items: u32, wait_ms: u64) -> Dequeue {
    Dequeue { lease_ms: Some(HOUR_MS), ..dequeue(query, max_items, wait_ms) }
}

/// Fills a limit of 10 with borrowers whose worker has this query. 6 are guaranteed to the owner.
fn lend(bench: &mut Bench, query: &str) -> Vec<Delivery> {
    add_share_of(bench, "team=o", 6);
    bench.try_enqueue(vec![item("pool=db site=a team=b", "borrowed"); 10]);
    bench.take(request(query, 10, 0))
}

fn add_own(bench: &mut Bench, keys: &str, items: usize, channels: usize) {
    let all: Vec<_> = (0..items).map(|n| item(&format!("pool=db team=o {keys} n={}", n % channels), "own")).collect();
    all.chunks(100).for_each(|part| drop(bench.try_enqueue(part.to_vec())));
}

/// Renews all leases, and returns those that have to end.
fn preempted(bench: &mut Bench, running: &[Delivery]) -> Vec<Delivery> {
    let is_wanted_back = |delivery: &&Delivery| {
        let renewed = bench.apply(Extend { queue: q(), delivered: of(delivery), lease_ms: None });
        matches!(renewed, Ok(Outcome::Queue(queue::Outcome::Extended { is_wanted_back: true, .. })))
    };
    running.iter().filter(is_wanted_back).cloned().collect()
}

fn pass_seconds(bench: &mut Bench, seconds: usize) {
    (0..seconds).for_each(|_| bench.logged.pass(1000));
}

#[test]
fn as_many_are_preempted_as_the_workers_and_the_other_limits_of_the_owner_allow() {
    for channels in [1, 9] {
        for (workers, max_items, own_limit, expected) in
            [(1, 1, 9, 1), (3, 1, 9, 3), (1, 4, 9, 4), (8, 1, 9, 6), (6, 1, 2, 2), (6, 1, 0, 0)]
        {
            let mut bench = limited_to(10);
            let running = lend(&mut bench, BORROWER);
            bench.rule("own", "team=o", own_limit);
            add_own(&mut bench, "", 9, channels);
            for _ in 0..workers {
                bench.wait(request(OWNER, max_items, HOUR_MS));
            }
            assert_eq!(
                preempted(&mut bench, &running).len(),
                expected,
                "{channels} channels, {workers} workers, limit {own_limit}"
            );
            check_replay_and_restore(&mut bench.logged, workers);
        }
    }
}

/// Six borrowers, whose worker waits for more, are preempted for one request. Returns them.
fn reclaim_for_one_request(bench: &mut Bench, channels: usize) -> Vec<Delivery> {
    let running = lend(bench, BORROWER);
    bench.try_enqueue(vec![item("pool=db site=a team=b", "later"); 10]);
    add_own(bench, "", 9, channels);
    bench.wait(request(OWNER, 6, HOUR_MS));
    for _ in 0..10 {
        bench.wait(request(BORROWER, 1, HOUR_MS));
    }
    preempted(bench, &running)
}

/// How many items of the owner start if its worker asks again only after `together` borrowers have ended.
fn started_after_reclaim(channels: usize, together: usize, pause_s: usize) -> usize {
    let (mut bench, mut started) = (limited_to(10), 0);
    for ending in reclaim_for_one_request(&mut bench, channels).chunks(together) {
        pass_seconds(&mut bench, pause_s);
        ending.iter().for_each(|delivery| bench.release(delivery));
        started += usize::from(!bench.handed().is_empty());
        check_replay_and_restore(&mut bench.logged, 0);
        started += if started < 6 { bench.take(request(OWNER, 6, 0)).len() } else { 0 };
        bench.wait(request(OWNER, 6, HOUR_MS));
    }
    started
}

#[test]
fn failure_173_what_was_reclaimed_for_one_request_is_kept_for_the_next() {
    for channels in [1, 9] {
        for (together, pause_s) in [(6, 0), (6, 29), (3, 12), (2, 1)] {
            assert_eq!(started_after_reclaim(channels, together, pause_s), 6, "{channels}, {together}, {pause_s}");
        }
    }
    bugs::switch(Some(Bug::ReclaimedIsLentAgain));
    let started = started_after_reclaim(1, 6, 0);
    bugs::switch(None);
    assert_eq!(started, 1);
}

#[test]
fn what_was_reclaimed_is_lent_again_if_its_owner_does_not_come_back() {
    let mut bench = limited_to(10);
    reclaim_for_one_request(&mut bench, 1).iter().for_each(|delivery| bench.release(delivery));
    pass_seconds(&mut bench, 9);
    assert_eq!(bench.handed().len(), 1);
    pass_seconds(&mut bench, 2);
    assert_eq!(bench.handed().len(), 5);
    check_replay_and_restore(&mut bench.logged, 0);
}

#[test]
fn a_rule_can_be_deleted_while_it_keeps_what_was_reclaimed() {
    let mut bench = limited_to(10);
    reclaim_for_one_request(&mut bench, 1).iter().for_each(|delivery| bench.release(delivery));
    bench.delete_rule("db");
    pass_seconds(&mut bench, 1);
    assert_eq!(bench.handed().len(), 11);
    check_replay_and_restore(&mut bench.logged, 0);
    pass_seconds(&mut bench, 11);
}

#[test]
fn holds_are_preempted_alike() {
    for channels in [1, 9] {
        let mut bench = limited_to(10);
        add_share_of(&mut bench, "team=o", 6);
        let (owner, within, costs) = Default::default();
        let hold = Increment {
            key_values: kv("pool=db"),
            amount: 1,
            hold_ttl_ms: Some(HOUR_MS),
            wait_ms: 0,
            owner,
            within,
            costs,
        };
        let holds: Vec<_> = (0..10).map(|_| bench.logged.call(hold.clone()).hold.expect("a hold").id).collect();
        add_own(&mut bench, "", 9, channels);
        bench.wait(request(OWNER, 2, HOUR_MS));
        let renewals = holds.into_iter().map(|hold| bench.apply(HeartbeatHold { hold, ttl_ms: None }));
        let asked = renewals
            .filter(|it| matches!(it, Ok(Outcome::Limit(limiter::Outcome::Renewed { is_wanted_back: true, .. }))));
        assert_eq!(asked.count(), 2);
    }
}

#[test]
fn one_is_preempted_for_each_item_that_a_worker_polls_for() {
    let mut bench = limited_to(10);
    let running = lend(&mut bench, BORROWER);
    add_own(&mut bench, "", 9, 9);
    for _ in 0..6 {
        assert!(bench.take(request(OWNER, 1, 0)).is_empty());
        let [one] = &preempted(&mut bench, &running)[..] else { panic!("not one") };
        bench.release(one);
        assert_eq!(bench.take(request(OWNER, 1, 0)).len(), 1);
        assert!(preempted(&mut bench, &running).is_empty());
    }
}

#[test]
fn a_worker_that_polls_gets_the_whole_guarantee_in_any_order() {
    for (order, channels) in orders().into_iter().flat_map(|order| [9, 200].map(|it| (order.clone(), it))) {
        let mut bench = limited_to(10);
        let mut running = lend(&mut bench, BORROWER);
        add_own(&mut bench, "", channels, channels);
        let mut started = 0;
        for _ in 0..14 {
            started += usize::from(gets_item(&mut bench, &Dequeue { order: order.clone(), ..request(OWNER, 1, 0) }));
            for delivery in preempted(&mut bench, &running) {
                bench.release(&delivery);
                running.retain(|it| it.item != delivery.item);
            }
        }
        assert_eq!((started, running.len()), (6, 4), "{order:?}, {channels} channels");
    }
}

#[test]
fn a_poll_takes_over_the_claims_of_a_worker_that_has_left() {
    a_poll_takes_over(limited_to(10));
}

fn a_poll_takes_over(mut bench: Bench) {
    let running = lend(&mut bench, BORROWER);
    add_own(&mut bench, "", 9, 9);
    bench.wait(request(OWNER, 1, 12_000));
    pass_seconds(&mut bench, 13);
    assert!(preempted(&mut bench, &running).is_empty());
    assert!(bench.take(request(OWNER, 1, 0)).is_empty());
    assert_eq!(preempted(&mut bench, &running).len(), 1);
}

#[test]
fn the_claims_of_other_workers_do_not_hide_those_that_a_poll_takes_over() {
    let mut bench = limited_to(10);
    bench.rule("disk", "pool=disk", 40);
    bench
        .apply(CreateOverride {
            rule: Selector::Name("disk".into()),
            name: "other".into(),
            key_values: pattern("team=x"),
            limit: Limit::Unlimited,
            guarantee: Some(40),
            anchor: None,
        })
        .expect("a new share");
    bench.try_enqueue(vec![item("pool=disk team=y", "borrowed"); 40]);
    assert_eq!(bench.take(request(r#"team = "y""#, 40, 0)).len(), 40);
    bench.try_enqueue((0..40).map(|n| item(&format!("pool=disk team=x n={n}"), "other")).collect());
    bench.wait(request(r#"team = "x""#, 40, HOUR_MS));
    a_poll_takes_over(bench);
}

#[test]
fn a_worker_that_has_left_preempts_nobody_and_hides_no_other() {
    let mut bench = limited_to(10);
    let running = lend(&mut bench, BORROWER);
    add_own(&mut bench, "", 20, 20);
    bench.wait(request(OWNER, 1, 11_000));
    pass_seconds(&mut bench, 12);
    assert!(preempted(&mut bench, &running).is_empty());
    bench.wait(request("n = 19", 1, HOUR_MS));
    pass_seconds(&mut bench, 22);
    assert_eq!(preempted(&mut bench, &running).len(), 1);
}

#[test]
fn channels_that_another_limit_blocks_do_not_hide_the_item_of_an_owner() {
    for (query, used) in [(BORROWER, 0), (BORROWER, 1), ("", 0), ("", 1)] {
        let mut bench = limited_to(10);
        bench.rule("customer", "customer=full", used);
        bench.enqueue(item("customer=full", "other"));
        bench.take(request("", 1, 0));
        let running = lend(&mut bench, query);
        add_own(&mut bench, "customer=full", 2000, 2000);
        if query == BORROWER {
            bench.wait(request(OWNER, 1, HOUR_MS));
        }
        assert!(preempted(&mut bench, &running).is_empty());
        add_own(&mut bench, "customer=other", 1, 1);
        pass_seconds(&mut bench, 20);
        assert_eq!(preempted(&mut bench, &running).len(), 1, "{query}, {used}");
    }
}

#[test]
fn a_limit_that_the_same_borrowers_fill_does_not_prevent_preemption() {
    for rules in [[("db", "pool=db"), ("site", "site=a")], [("site", "site=a"), ("db", "pool=db")]] {
        let mut bench = Bench::new(config());
        rules.iter().for_each(|(name, keys)| bench.rule(name, keys, 10));
        let running = lend(&mut bench, BORROWER);
        add_own(&mut bench, "site=a", 3, 3);
        for _ in 0..3 {
            bench.wait(request(OWNER, 1, HOUR_MS));
            pass_seconds(&mut bench, 30);
            let [one] = &preempted(&mut bench, &running)[..] else { panic!("not one: {rules:?}") };
            bench.release(one);
            assert_eq!(bench.handed().len(), 1);
        }
    }
}

/// The number of newer items that end under the second limit of an owner before it starts, at most 300.
fn ended_before_owner() -> usize {
    let mut bench = limited_to(10);
    bench.rule("api", "api=true", 3);
    let mut borrowers = lend(&mut bench, BORROWER);
    bench.try_enqueue(vec![item("api=true team=n", "newer"); 3]);
    let mut workers = Workers::new(bench, [r#"team = "n""#, OWNER].map(|query| request(query, 1, HOUR_MS)));
    workers.bench.enqueue(with(item("pool=db api=true team=o", "own"), |it| it.priority = Some(1)));
    workers.bench.try_enqueue(vec![item("api=true team=n", "newer"); 310]);
    let has_started = |_: &usize| {
        let done = workers.running.remove(0);
        workers.bench.ack(&done);
        workers.receive();
        workers.bench.logged.pass(300);
        for borrower in preempted(&mut workers.bench, &borrowers) {
            borrowers.retain(|other| other.item != borrower.item);
            workers.bench.release(&borrower);
            workers.receive();
        }
        workers.starts.iter().any(|it| it == "own")
    };
    (0..300).find(has_started).unwrap_or(300)
}

#[test]
fn failure_176_an_owner_gets_its_share_although_its_second_limit_stays_full() {
    let ended = ended_before_owner();
    assert!(ended <= 110, "{ended}");
    bugs::switch(Some(Bug::OwnerWaitsForOneLimit));
    let ended = ended_before_owner();
    bugs::switch(None);
    assert_eq!(ended, 300);
}

#[test]
fn an_item_that_borrows_only_in_part_is_preempted_last() {
    for (needed, expected) in [(1, 1), (2, 0)] {
        let mut bench = limited_to(10);
        add_share_of(&mut bench, "team=o", 9);
        let (rule, key_values) = (Selector::Name("db".into()), pattern("team=b"));
        bench.logged.call(CreateOverride {
            rule,
            name: "b".into(),
            key_values,
            limit: Limit::Unlimited,
            guarantee: Some(1),
            anchor: None,
        });
        bench.enqueue(with(item("pool=db team=b", "large"), |it| it.weight = Some(9)));
        bench.enqueue(item("pool=db team=c", "small"));
        let running = bench.take(request(r#"team != "o""#, 2, 0));
        bench.enqueue(with(item("pool=db team=o", "own"), |it| it.weight = Some(needed)));
        bench.wait(request(OWNER, 1, HOUR_MS));
        // Once the large one stops, the small one can go on.
        assert_eq!(preempted(&mut bench, &running), [running[expected].clone()]);
    }
}

#[test]
fn the_usage_above_a_lowered_limit_is_preempted_at_once_too() {
    let mut bench = limited_to(10);
    let running = lend(&mut bench, BORROWER);
    bench.set_limit("db", 7);
    add_own(&mut bench, "", 1, 1);
    bench.wait(request(OWNER, 1, HOUR_MS));
    assert_eq!(preempted(&mut bench, &running).len(), 4);
}

/// How many borrowers are preempted for waiting increments of these amounts, if their owner uses 1 of its 6.
fn preempted_for_increments(amounts: &[u64]) -> usize {
    let mut bench = limited_to(10);
    let mut running = lend(&mut bench, BORROWER);
    bench.ack(&running.remove(0));
    for &amount in [1].iter().chain(amounts) {
        bench
            .apply(Increment { key_values: kv("pool=db team=o"), amount, ..waiting_increment() })
            .expect("it may wait");
    }
    preempted(&mut bench, &running).len()
}

#[test]
fn failure_243_nobody_is_preempted_for_a_request_that_waits_behind_a_larger_one_of_its_share() {
    for (amounts, expected) in [(&[6, 1][..], 0), (&[1, 6, 1], 1), (&[3, 3, 1], 3), (&[7, 1], 1)] {
        assert_eq!(preempted_for_increments(amounts), expected, "{amounts:?}");
    }
    bugs::switch(Some(Bug::PreemptsBehindLargerRequest));
    let in_vain = preempted_for_increments(&[6, 1]);
    bugs::switch(None);
    assert_eq!(in_vain, 1);
}

/// How many borrowers are preempted in each round, for an owner with one item in each of 600 channels, and one worker for all of them.
fn rounds_of_reclaiming() -> Vec<usize> {
    let mut bench = limited_to(650);
    add_share_of(&mut bench, "team=o", 600);
    let mut running = Vec::new();
    for _ in 0..13 {
        bench.try_enqueue(vec![item("pool=db site=a team=b", "borrowed"); 50]);
        running.extend(bench.take(request(BORROWER, 50, 0)));
    }
    add_own(&mut bench, "", 600, 600);
    let (mut rounds, mut is_waiting) = (Vec::new(), false);
    while rounds.len() < 20 && running.len() > 50 {
        while !is_waiting {
            is_waiting = matches!(bench.apply(request(OWNER, 1000, HOUR_MS)), Ok(Outcome::Waiting(_)));
            bench.logged.finish_jobs();
            is_waiting &= bench.logged.take_resolved().is_empty();
        }
        bench.logged.pass(2500);
        let ending = preempted(&mut bench, &running);
        running.retain(|it| !ending.contains(it));
        rounds.push(ending.len());
        bench.logged.call(queue::Ack { queue: q(), items: ending.iter().map(of).collect() });
        bench.logged.finish_jobs();
        is_waiting &= bench.logged.take_resolved().is_empty();
    }
    rounds
}

#[test]
fn failure_244_a_share_with_many_channels_reclaims_its_guarantee_at_an_even_pace() {
    let rounds = rounds_of_reclaiming();
    assert!(rounds.iter().sum::<usize>() == 600 && rounds.len() <= 10, "{rounds:?}");
    bugs::switch(Some(Bug::ClosedSetHidesOwners));
    let rounds = rounds_of_reclaiming();
    bugs::switch(None);
    assert_eq!(rounds.last(), Some(&1), "{rounds:?}");
}

#[test]
fn failure_243_nobody_is_preempted_while_another_limit_of_the_owner_serves_an_earlier_waiter() {
    for (amounts, expected) in [(&[1][..], 1), (&[1, 2], 0)] {
        let mut bench = limited_to(10);
        let running = lend(&mut bench, BORROWER);
        bench.rule("site", "site=x", 2);
        for &amount in amounts {
            bench.apply(Increment { key_values: kv("site=x"), amount, ..waiting_increment() }).expect("it may wait");
        }
        bench.apply(Increment { key_values: kv("pool=db team=o site=x"), ..waiting_increment() }).expect("it waits");
        assert_eq!(preempted(&mut bench, &running).len(), expected, "{amounts:?}");
    }
}
