//! Users set reserved keys, from version 2 of the log on.

use willow_core::{
    Command, LogVersion, Refusal,
    limiter::{self, Decrement, Increment, QueryCounters, ReleaseHold},
    locker::{self, Acquire, LockRequest, Mode},
    machine,
    queue::{self, CreateQueue, Enqueue},
};
use willow_model::{KeyValues, Origin};
use willow_query::Query;

use crate::support;
use crate::support::{
    Logged, check_replay_and_restore, kv,
    queue::{Bench, config, data, dequeue, item, q},
};

/// The version of the log in which users can set reserved keys.
const VERSION: LogVersion = LogVersion(2);

fn lock(key_values: &str) -> Acquire {
    let locks = vec![LockRequest { key_values: kv(key_values), mode: Mode::Exclusive }];
    Acquire { locks, session: None, ttl_ms: Some(1000), wait_ms: 0, owner: None, within: Box::default() }
}

/// Takes a slot of the queue `q` from outside of the queue.
fn outside(hold_ttl_ms: Option<u64>) -> Increment {
    let key_values = KeyValues::parse(Origin::Counter, "_willow_queue_name=q").expect("a counter can have it");
    Increment {
        key_values,
        amount: 1,
        hold_ttl_ms,
        wait_ms: 0,
        owner: None,
        within: Box::default(),
        costs: Default::default(),
    }
}

#[test]
fn a_lock_can_have_them_from_version_2_on() {
    let mut logged = Logged::with_version(LogVersion::FIRST);
    let refused = logged.apply(lock("a=1 _ci_run=5"));
    assert!(matches!(refused, Err(Refusal::Lock(locker::Error::OutOfBounds { .. }))), "{refused:?}");
    logged.apply(machine::Command::RaiseVersion { to: VERSION }).expect("this build can follow");
    logged.call(lock("a=1 _ci_run=5"));
    logged.call(lock("a=1 _ci_run=6"));
    let held = logged.apply(lock("a=1 _ci_run=5"));
    assert!(matches!(held, Err(Refusal::Lock(locker::Error::Held { .. }))), "{held:?}");
    check_replay_and_restore(&mut logged, 2);
}

/// Old builds would not do the same with such commands. So these are proposed only when all nodes can follow.
#[test]
fn commands_with_them_need_version_2() {
    let rule = |key_values: &str| limiter::CreateRule {
        name: "r".into(),
        key_values: support::pattern(key_values),
        limit: limiter::Limit::At(1),
        mode: limiter::RuleMode::Enforce,
        beside: false,
        zone: None,
        anchor: None,
        unit: None,
        owner: None,
        spans_queues: false,
        flow: Default::default(),
    };
    let enqueue = |key_values: &str| Enqueue { queue: q(), items: vec![item("a=1", ""), item(key_values, "")] };
    let create = |labels: &str| CreateQueue { name: "a".into(), key_values: Some(kv(labels)), config: config() };
    let retry = |query: &str| queue::Redrive::new(q(), query.parse().ok(), 1);
    let new: [Command; 8] = [
        retry("@reason exists").into(),
        lock("Z=1 _x=1 a=1").into(),
        outside(None).into(),
        enqueue("_x=1").into(),
        create("_x=1").into(),
        rule("_x=*").into(),
        dequeue("matching {_x = 1}", 1, 0).into(),
        queue::Purge {
            queue: q(),
            query: Some("matching {_x = 1}".parse().expect("a query")),
            operation: None,
            within: None,
        }
        .into(),
    ];
    for command in new {
        assert_eq!(command.since(), VERSION, "{command:?}");
    }
    let old: [Command; 6] = [
        retry("a = 1").into(),
        lock("Z=1 a=1").into(),
        enqueue("a=1").into(),
        create("a=1").into(),
        rule("_willow_queue_name=*").into(),
        dequeue("_x = 1 matching {_willow_queue_name = \"q\"}", 1, 0).into(),
    ];
    for command in old {
        assert_eq!(command.since(), LogVersion::FIRST, "{command:?}");
    }
}

#[test]
fn items_can_have_them_and_limits_see_them() {
    let mut bench = Bench::new(config());
    bench.rule("one for each run", "_ci_run=*", 1);
    let full = "_a=1 _b=1 _c=1 _d=1 _e=1 _ci_run=1";
    for (key_values, text) in [(full, "first"), ("a=1 _ci_run=1", "same run"), ("a=1 _ci_run=2", "other run")] {
        bench.enqueue(item(key_values, text));
    }
    assert_eq!(bench.take(dequeue("", 9, 0)).iter().map(data).collect::<Vec<_>>(), ["first", "other run"]);
    // The counter of an item in flight has the name of the queue, too.
    let too_many = KeyValues::parse(Origin::Counter, &format!("{full} _g=1")).expect("a counter has one more");
    let answers = bench.try_enqueue(vec![queue::NewItem::new(too_many, queue::Data::default(), "")]);
    assert!(matches!(&answers[..], [Err(queue::Error::OutOfBounds { .. })]), "{answers:?}");
    check_replay_and_restore(&mut bench.logged, 4);
}

#[test]
fn somebody_outside_of_a_queue_uses_its_limit() {
    let mut bench = Bench::new(config());
    bench.rule("two", "_willow_queue_name=q", 2);
    bench.logged.call(outside(None));
    for text in ["first", "second"] {
        bench.enqueue(item("a=1", text));
    }
    assert_eq!(bench.take(dequeue("", 9, 0)).len(), 1, "one slot is taken");
    let refused = bench.apply(outside(None));
    assert!(matches!(refused, Err(Refusal::Limit(limiter::Error::LimitReached { .. }))), "{refused:?}");
    let Increment { key_values, amount, .. } = outside(None);
    bench.logged.call(Decrement { key_values, amount, costs: Default::default() });
    assert_eq!(data(&bench.take_one("")), "second");
    let key_values = kv("a=1").with_reserved("_willow_queue_name", "q").expect("it is a counter of the queue");
    let refused = bench.apply(Decrement { key_values, amount, costs: Default::default() });
    assert_eq!(refused, Err(limiter::Error::Underflow { available: 0 }.into()), "items keep their slots");
}

/// Nobody could ever give these slots back in the new space.
#[test]
fn slots_taken_from_outside_stay_when_the_queue_gets_a_space() {
    let mut bench = Bench::new(config());
    bench.rule("four", "_willow_queue_name=q", 4);
    bench.enqueue(item("a=1", "in flight"));
    bench.take_one("");
    bench.logged.call(outside(None));
    let hold = bench.logged.call(outside(Some(60_000))).hold.expect("it has a lease");
    // The same counter as that of the item.
    let same = KeyValues::parse(Origin::Counter, "_willow_queue_name=q a=1").expect("a counter can have it");
    bench.logged.call(Increment { key_values: same, ..outside(Some(60_000)) });
    let counted = |logged: &Logged| -> Vec<u64> {
        let page = logged.look(&QueryCounters { query: Query::default() });
        page.items.iter().map(|counter| counter.amount).collect()
    };
    let mut old = Logged::of(bench.logged.isolate("q"));
    assert_eq!(counted(&bench.logged), [1], "the item in flight");
    assert_eq!(counted(&old).iter().sum::<u64>(), 3);
    old.call(ReleaseHold { hold: hold.id, used: Default::default(), feedback: None });
    assert_eq!(counted(&old).iter().sum::<u64>(), 2);
}
