//! What becomes of items after their end.

use willow_core::queue::{
    After, ChangeItemGroup, CreateItemGroup, CreateQueue, GroupChange, Member, NewItem, OnFailure, Other, QueueConfig,
    Redrive, Settle, Settlement, Settling, Timing,
};

use crate::support::{
    Logged, kv,
    queue::{Bench, config, data, item, of, q},
};

fn bench() -> Bench {
    let mut logged = Logged::default();
    logged.call(CreateQueue {
        name: "q".into(),
        key_values: None,
        config: QueueConfig { max_bytes: Some(100), ..config() },
    });
    Bench { logged }
}

fn complete_next(bench: &mut Bench, output_bytes: usize) {
    let how = Settling::Ack { again_in_ms: None, output: Some(vec![b'1'; output_bytes].into()) };
    let settlements = vec![Settlement { delivered: of(&bench.take_one("")), how, report: None }];
    bench.logged.call(Settle { queue: q(), settlements, next: None });
}

#[test]
fn a_result_that_cannot_fit_evicts_no_others() {
    let mut bench = bench();
    for bytes in [20, 20, 20, 200] {
        bench.enqueue(item("a=1", "x"));
        complete_next(&mut bench, bytes);
    }
    assert_eq!((bench.view().finished.items, bench.view().finished.evicted), (3, 1));
}

#[test]
fn a_retry_redrives_the_dependents_of_a_group_that_was_repaired() {
    let (mut bench, change) = (bench(), |change| ChangeItemGroup { key_values: kv("g=1"), change });
    bench.logged.call(CreateItemGroup { key_values: kv("g=1"), on_failure: OnFailure::Fail, keep_ms: 60_000 });
    let member = Some(Member { group: kv("g=1"), index: None }.into());
    bench.enqueue(NewItem { member, expires_in_ms: Some(500), ..item("a=1", "member") });
    let after =
        Some(After { others: vec![Other::Group(kv("g=1"))], ignores_failures: false, ended: Vec::new(), within: None });
    bench.enqueue(NewItem { timing: Some(Timing { after, ..Timing::default() }.into()), ..item("a=2", "dependent") });
    bench.logged.call(change(GroupChange::Seal { total: None }));
    bench.logged.pass(500);
    bench.logged.call(Redrive::new(q(), "a = 1".parse().ok(), 1));
    complete_next(&mut bench, 1);
    assert_eq!(bench.dead(), ["dependent"]);
    bench.logged.call(change(GroupChange::Retry));
    assert_eq!(data(&bench.take_one("")), "dependent");
}
