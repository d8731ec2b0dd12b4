//! The dependents of groups: none waits for a group that waits for it, and a retry brings all of them back.

use willow_core::queue::{
    After, ChangeItemGroup, CreateItemGroup, GroupChange, Member, NewItem, OnFailure, Other, QueueConfig, Redrive,
    Settle, Settlement, Settling, Timing,
};

use crate::support::{
    check_replay_and_restore, kv,
    queue::{Bench, config, data, item, of, q, with},
};

fn bench() -> Bench {
    let mut bench = Bench::new(QueueConfig { max_dead_letters: 2000, ..config() });
    for group in ["g=1", "g=2"] {
        bench.logged.call(CreateItemGroup { key_values: kv(group), on_failure: OnFailure::Continue, keep_ms: 60_000 });
    }
    bench
}

fn member(group: &str, item: NewItem) -> NewItem {
    NewItem { member: Some(Member { group: kv(group), index: None }.into()), ..item }
}

fn after(group: &str, item: NewItem) -> NewItem {
    let after =
        Some(After { others: vec![Other::Group(kv(group))], ignores_failures: false, ended: Vec::new(), within: None });
    NewItem { timing: Some(Timing { after, ..Timing::default() }.into()), ..item }
}

fn strict(data: &str) -> NewItem {
    with(item("a=1", data), |options| options.in_order = Some(true))
}

#[test]
fn failure_83_a_cycle_is_refused_at_an_enqueue_and_broken_at_a_redrive() {
    for (first, second) in [
        (strict("first"), strict("second")),
        (member("g=2", item("a=1", "first")), after("g=2", item("a=2", "second"))),
    ] {
        let (mut bench, second) = (bench(), member("g=1", second));
        bench.enqueue(NewItem { expires_in_ms: Some(500), ..after("g=1", first) });
        assert!(bench.try_enqueue(vec![second.clone()])[0].is_err());
        bench.logged.pass(500);
        bench.enqueue(second);
        bench.logged.call(Redrive::new(q(), None, 10));
        bench.logged.pass(0);
        assert_eq!(bench.dead(), ["first"]);
        check_replay_and_restore(&mut bench.logged, 9);
    }
}

#[test]
fn failure_83_a_member_that_repeats_is_not_stuck_behind_a_dependent_of_its_group() {
    let mut bench = bench();
    bench.enqueue(member("g=1", strict("member")));
    bench.enqueue(after("g=1", strict("dependent")));
    let (delivered, how) = (of(&bench.take_one("")), Settling::Ack { again_in_ms: Some(0), output: None });
    bench.logged.call(Settle {
        queue: q(),
        settlements: vec![Settlement { delivered, how, report: None }],
        next: None,
    });
    bench.logged.pass(0);
    assert_eq!(bench.dead(), ["dependent"]);
    assert_eq!(data(&bench.take_one("")), "member");
}

#[test]
fn the_retry_of_a_group_redrives_more_dependents_than_one_step_can() {
    let mut bench = bench();
    bench.enqueue(member("g=1", item("a=1", "page")));
    bench.try_enqueue(vec![after("g=1", item("a=2", "direct")); 700]);
    let last = bench.enqueue(after("g=1", item("a=2", "direct"))).item;
    let after =
        Some(After { others: vec![Other::Item(last)], ignores_failures: false, ended: Vec::new(), within: None });
    bench.try_enqueue(vec![
        NewItem {
            timing: Some(Timing { after, ..Timing::default() }.into()),
            ..item("a=3", "indirect")
        };
        700
    ]);
    for (change, delayed) in [(GroupChange::Cancel, 0), (GroupChange::Retry, 1401)] {
        bench.logged.call(ChangeItemGroup { key_values: kv("g=1"), change });
        (0..200).for_each(|_| bench.logged.pass(1));
        assert_eq!(bench.view().counts.delayed, delayed);
    }
    assert_eq!(data(&bench.take_one("")), "page");
    check_replay_and_restore(&mut bench.logged, 9);
}
