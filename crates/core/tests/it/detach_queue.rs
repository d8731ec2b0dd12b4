//! A queue leaves its space, and goes on in a space and a machine of its own.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use willow_core::{
    Command, Outcome, Refusal, Reply, SpaceNumber,
    catalogue::{self, AddNode, GroupCommand, GroupError, GroupMembers},
    detach::queue::{DetachQueue, MovedQueue},
    limiter::{CreateOverride, Increment, Limit, QueryCounters, QueryOverrides, QueryRules, Selector},
    locker::{Acquire, LockRequest, Mode, QueryLocks},
    machine,
    queue::{CreateQueue, DeleteQueue, Dequeue, Enqueue, GetQueue, QueryQueues},
    space_list::{self, IsolateQueue, QueueOfSpace, SpaceRecord, SpaceState},
};
use willow_model::{Revision, visits};
use willow_query::Query;

use crate::support;
use crate::support::{
    Logged, check_replay_and_restore,
    isolation::{WAYS, Way, detached_queue},
    node_facts, pattern,
    queue::{Bench, config, data, dequeue, item, q},
};

const NEW: SpaceNumber = SpaceNumber(1);

fn queues(logged: &Logged) -> Vec<(String, Option<SpaceNumber>)> {
    let page = logged.look(&QueryQueues { query: Query::default() });
    let mut queues: Vec<_> = page.items.into_iter().map(|queue| (queue.name.into(), queue.moved_to)).collect();
    queues.sort();
    queues
}

fn named(name: &str) -> Selector {
    Selector::Name(name.into())
}

#[test]
fn only_what_belongs_to_the_queue_goes_with_it() {
    WAYS.into_iter().for_each(only_what_belongs_goes_with_it);
}

/// Nothing that others hold or wait for goes with the queue, and nothing is granted by the move itself.
#[test]
fn a_queue_leaves_a_busy_space() {
    for way in WAYS {
        let mut bench = Bench::new(config());
        bench.rule("all", "a=*", 3);
        for name in ["gone", "large"] {
            bench.apply(CreateQueue { name: name.into(), key_values: None, config: config() }).unwrap();
        }
        let (from, group) = (SpaceNumber::DEFAULT, 9);
        let earlier = DetachQueue { from, queue: "gone".into(), space: SpaceNumber(8), name: "gone".into(), group };
        bench.apply(machine::Command::DetachQueue(earlier)).unwrap();
        bench.logged.machine.take_detached();
        for number in 0..30 {
            let items = (0..50).map(|other| item(&format!("b={number} c={other}"), "x")).collect();
            bench.apply(Enqueue { queue: named("large"), items }).unwrap();
        }
        bench.apply(Enqueue { queue: named("large"), items: vec![item("a=1", "x")] }).unwrap();
        bench.take(Dequeue { queue: named("large"), ..dequeue("a = 1", 1, 0) }).pop().unwrap();
        bench.wait(Dequeue { queue: named("large"), ..dequeue("a = 2", 1, 60_000) });
        let increment = |hold_ttl_ms, wait_ms| {
            let (key_values, within) = (support::kv("a=1"), Box::default());
            Increment { key_values, amount: 1, hold_ttl_ms, wait_ms, owner: None, within, costs: Default::default() }
        };
        for command in [increment(None, 0), increment(Some(60_000), 0), increment(None, 60_000)] {
            bench.apply(command).unwrap();
        }
        for wait_ms in [0, 60_000] {
            let locks = vec![LockRequest { key_values: support::kv("a=1"), mode: Mode::Exclusive }];
            let within = Box::default();
            bench.apply(Acquire { locks, session: None, ttl_ms: Some(1000), wait_ms, owner: None, within }).unwrap();
        }
        bench.enqueue(item("a=1", "blocked"));
        bench.enqueue(item("z=1", "other"));
        bench.wait(dequeue("a = 3", 1, 60_000));
        assert_eq!(bench.take(dequeue("a = 1", 1, 0)), []);

        bench.logged.isolate_by(way, "q");
        assert_eq!(bench.logged.machine.space(NEW).unwrap().waiting(), 1, "only its own consumer");
        bench.logged.finish_jobs();
        assert_eq!(queues(&bench.logged), [("q".into(), None)]);
        assert_eq!((bench.held(), bench.view().counts.waiting), (0, 2));
        assert_eq!(bench.logged.look(&QueryCounters { query: Query::default() }).items, []);
        assert_eq!(data(&bench.take_one("a = 1")), "blocked");
        // No deadline of the old space is left.
        bench.logged.pass(120_000);
        check_replay_and_restore(&mut bench.logged, 2);
    }
}

#[test]
fn a_mirror_that_falls_too_far_behind_is_given_up() {
    let mut bench = Bench::new(config());
    let mirror = bench.logged.machine.begin_mirror(SpaceNumber::DEFAULT, 2).unwrap();
    let large = "x".repeat(500_000);
    for _ in 0..=willow_core::limits::TAPE_BYTES / large.len() {
        bench.apply(Enqueue { queue: named("none"), items: vec![item("a=1", &large)] }).unwrap_err();
        bench.logged.log.pop();
    }
    bench.enqueue(item("a=1", "kept"));
    assert!(bench.logged.machine.take_turns(2).is_none());
    let fork = DetachQueue { from: SpaceNumber::DEFAULT, queue: "q".into(), space: NEW, name: "new".into(), group: 2 };
    bench.apply(machine::Command::ForkQueue(fork)).unwrap();
    let mut detached = detached_queue(&mut bench.logged.machine);
    assert!(detached.use_mirror(mirror).is_some(), "it reads the space itself");
    while let Some(rows) = detached.read(&mut bench.logged.machine, 300).unwrap() {
        detached.add(rows).unwrap();
    }
    let queue = detached.into_machine().space(NEW).unwrap().read(&GetQueue { queue: q() }).unwrap();
    assert_eq!(queue.counts.waiting, 1);
}

fn only_what_belongs_goes_with_it(way: Way) {
    let mut bench = Bench::new(config());
    bench.apply(CreateQueue { name: "other".into(), key_values: None, config: config() }).unwrap();
    bench.apply(Enqueue { queue: named("other"), items: vec![item("a=1", "stays")] }).unwrap();
    let locks = vec![LockRequest { key_values: support::kv("a=1"), mode: Mode::Exclusive }];
    bench
        .apply(Acquire { locks, session: None, ttl_ms: Some(1000), wait_ms: 0, owner: None, within: Box::default() })
        .unwrap();
    for (name, key_values) in [("a", "a=*"), ("q", "_willow_queue_name=q"), ("other", "_willow_queue_name=other")] {
        bench.rule(name, key_values, 5);
    }
    for rule in ["a", "other"] {
        let key_values = pattern(if rule == "a" { "a=1" } else { "_willow_queue_name=other a=1" });
        let of_rule = CreateOverride {
            rule: named(rule),
            name: "one".into(),
            key_values,
            limit: Limit::At(1),
            guarantee: None,
            anchor: None,
        };
        bench.apply(of_rule).unwrap();
    }
    bench.enqueue(item("a=1", "first"));
    bench.enqueue(item("a=1", "second"));
    let taken = bench.take_one("");
    let repeated = Enqueue { queue: q(), items: vec![item("b=1", "once")] };
    let enqueued = bench.logged.apply_with(Some("r"), repeated.clone().into());

    let mut old = bench.logged.isolate_by(way, "q");
    assert_eq!(queues(&bench.logged), [("q".into(), None)]);
    let names = |logged: &Logged| -> Vec<String> {
        let page = logged.look(&QueryRules { query: Query::default() });
        page.items.into_iter().map(|rule| rule.name.into()).collect()
    };
    let mut rules = names(&bench.logged);
    rules.sort();
    assert_eq!(rules, ["a", "q"], "rules that can count the items of the queue");
    let overrides = QueryOverrides { rule: named("a"), query: Query::default() };
    assert_eq!(bench.logged.look(&overrides).items.len(), 1);
    assert_eq!(bench.logged.look(&QueryLocks { query: Query::default() }).items.len(), 0);
    assert_eq!(bench.logged.look(&QueryCounters { query: Query::default() }).items.len(), 1, "the item in flight");

    // Callers notice nothing.
    assert_eq!(bench.logged.apply_with(Some("r"), repeated.into()), enqueued, "it is the same request");
    assert_eq!(bench.take(dequeue("a = 1", 1, 0)), [], "the limit of 1 still counts the first item");
    bench.ack(&taken);
    assert_eq!(data(&bench.take_one("a = 1")), "second");
    check_replay_and_restore(&mut bench.logged, 3);

    // In the old machine, the limits count nothing of the queue any more.
    assert_eq!(old.read(&QueryCounters { query: Query::default() }).unwrap().items.len(), 0);
    assert_eq!(old.read(&QueryLocks { query: Query::default() }).unwrap().items.len(), 1);
    assert_eq!(old.read(&GetQueue { queue: named("other") }).unwrap().counts.waiting, 1);
    assert_eq!(old.read(&GetQueue { queue: q() }), Err(Refusal::QueueMoved { space: NEW }));
    assert_ne!(old.digest(), bench.logged.machine.digest());
}

#[test]
fn the_name_stays_until_the_new_space_is_gone() {
    let mut logged = Logged::default();
    for name in ["a", "b"] {
        logged.apply(CreateQueue { name: name.into(), key_values: None, config: config() }).unwrap();
    }
    let queue = logged.look(&GetQueue { queue: named("a") }).id;
    let mut logged = Logged::of(logged.isolate("a"));
    assert_eq!(queues(&logged), [("a".into(), Some(NEW)), ("b".into(), None)]);
    let create = CreateQueue { name: "a".into(), key_values: None, config: config() };
    let moved: Reply = Err(Refusal::QueueMoved { space: NEW });
    assert_eq!(logged.apply(create.clone()), moved);
    assert_eq!(logged.apply(DeleteQueue { queue: Selector::Id(queue), if_match: None }), moved);

    let free = |moved_to| {
        let (space, after) = (SpaceNumber::DEFAULT, Revision(900));
        machine::Command::FreeQueueName { space, queue, moved_to, after }
    };
    logged.apply(free(SpaceNumber(7))).unwrap();
    assert_eq!(logged.apply(create.clone()), moved, "it is in another space");
    logged.apply(free(NEW)).unwrap();
    assert_eq!(queues(&logged), [("b".into(), None)]);
    logged.apply(create).unwrap();
    assert!(logged.look(&GetQueue { queue: named("a") }).revision > Revision(900), "old tokens never return");
}

/// Leaders look for them several times a second, while entries wait.
#[test]
fn moved_queues_are_found_without_a_look_at_the_others() {
    let mut logged = Logged::default();
    for number in 0..100 {
        let name = format!("q{number}").into();
        logged.apply(CreateQueue { name, key_values: None, config: config() }).unwrap();
    }
    let queue = logged.look(&GetQueue { queue: named("q7") }).id;
    let old = logged.isolate("q7");
    let _before = visits::take();
    assert_eq!(old.moved_queues(), [MovedQueue { space: SpaceNumber::DEFAULT, queue, to: NEW }]);
    assert!(visits::take() <= 1);
}

#[test]
fn a_group_begins_even_if_the_queue_is_gone() {
    let mut logged = Logged::default();
    let old = logged.isolate("q");
    assert_eq!(queues(&logged), []);
    assert_eq!(old.read(&GetQueue { queue: q() }), Err(willow_core::queue::Error::NoSuchQueue.into()));
    let create = CreateQueue { name: "q".into(), key_values: None, config: config() };
    logged.apply(create).unwrap();
    check_replay_and_restore(&mut logged, 1);
}

/// The contents of a large queue are removed in steps, also if its name is free before.
#[test]
fn the_old_rows_are_removed_in_steps() {
    let mut bench = Bench::new(config());
    for number in 0..40 {
        let items = (0..50).map(|item_number| item(&format!("a={number} b={item_number}"), "x")).collect();
        assert!(bench.try_enqueue(items).iter().all(Result::is_ok));
    }
    bench.take_one("");
    let queue = bench.view().id;
    let detach = machine::Command::DetachQueue(DetachQueue {
        from: SpaceNumber::DEFAULT,
        queue: "q".into(),
        space: NEW,
        name: "new".into(),
        group: 2,
    });
    bench.apply(detach.clone()).unwrap();
    assert_eq!(bench.apply(detach), Ok(Outcome::Done), "a repeated request changes nothing");
    assert!(bench.logged.machine.has_jobs());
    let free =
        machine::Command::FreeQueueName { space: SpaceNumber::DEFAULT, queue, moved_to: NEW, after: Revision(0) };
    bench.apply(free).unwrap();
    let create = CreateQueue { name: "q".into(), key_values: None, config: config() };
    assert_eq!(Bench::error(bench.apply(create.clone())), willow_core::queue::Error::QueueDeleting);
    bench.logged.finish_jobs();
    bench.apply(create).unwrap();
    assert_eq!(bench.held(), 0);
    let end = bench.logged.log.len() as u64;
    check_replay_and_restore(&mut bench.logged, end);
}

fn record(reply: Reply) -> SpaceRecord {
    match reply {
        Ok(Outcome::Space(record)) => record,
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_catalogue_gives_a_queue_a_space_and_a_group() {
    let mut logged = Logged::default();
    for identity in 1..=3 {
        let add = AddNode { identity, facts: node_facts(), is_founder: identity == 1 };
        logged.apply(Command::Catalogue(catalogue::Command::Add(add))).unwrap();
    }
    let isolate = |space, name: &str, nodes: &[u64]| -> Command {
        let queue = QueueOfSpace { space, queue: "q".into() };
        space_list::Command::IsolateQueue(IsolateQueue { queue, name: name.into(), nodes: nodes.to_vec() }).into()
    };
    let from = SpaceNumber::DEFAULT;
    assert_eq!(logged.apply(isolate(from, "a/b", &[])), Err(space_list::Error::BadName.into()));
    assert_eq!(logged.apply(isolate(from, "q", &[9])), Err(GroupError::BadNodes.into()));
    assert!(logged.machine.space_list().is_empty(), "a refused request leaves nothing behind");

    let moving = record(logged.apply(isolate(from, "q", &[1])));
    assert_eq!((moving.state, moving.moving_to), (SpaceState::Creating, Some(2)));
    assert_eq!(record(logged.apply(isolate(from, "other", &[2]))).name, moving.name, "it is the same queue");
    assert!(logged.machine.space_list().moved_queues().is_empty());
    let members = GroupMembers { index: 1, nodes: vec![1, 2, 3] };
    logged.apply(Command::Group(GroupCommand::Report { group: 2, members })).unwrap();
    let arrived = logged.machine.space_list().find("q").cloned().unwrap();
    assert_eq!((arrived.state, arrived.group, arrived.moving_to), (SpaceState::Active, 2, None));
    assert_eq!(logged.machine.space_list().moved_queues().into_values().collect::<Vec<_>>(), [moving.space]);
    let isolated = space_list::Error::IsIsolated { name: "q".into() };
    assert_eq!(logged.apply(isolate(moving.space, "more", &[])), Err(isolated.into()));

    // A space cannot leave while one of its queues does.
    let create = space_list::Command::Create { name: "ci".into(), group: 1 };
    let space = record(logged.apply(create)).space;
    logged.apply(space_list::Command::Activate { space }).unwrap();
    logged.apply(isolate(space, "ci-q", &[])).unwrap();
    let whole = space_list::Command::Isolate { name: "ci".into(), nodes: vec![] };
    assert_eq!(logged.apply(whole), Err(space_list::Error::LosesQueue { name: "ci".into() }.into()));
    check_replay_and_restore(&mut logged, 5);
}
