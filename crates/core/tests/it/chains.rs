//! Who waits for whom, across locks, limits and the queue. `chains_model.rs` tries the same with random programs.
#![expect(clippy::unwrap_used, reason = "tests")]

use willow_core::{
    Command, LogVersion, Outcome, Refusal, Reply, Request, WaiterId,
    chain::{Awaited, Chain, Denial, End, FindDeadlocks, GetItemChain, GetLockChain, Holding, PartyKind},
    limiter::{self, Increment},
    locker::{self, Acquire, LockRequest, Mode},
    queue::{AwaitResult, Dequeue},
};

use crate::support;
use crate::support::{
    check_replay_and_restore, kv,
    queue::{Bench, config, dequeue, item, q},
};

const WAIT_MS: u64 = 500;

fn lock_in(mode: Mode, name: &str, owner: &str, within: &[Holding]) -> Acquire {
    let (locks, owner) = (vec![LockRequest { key_values: kv(name), mode }], (!owner.is_empty()).then(|| owner.into()));
    Acquire { locks, session: None, ttl_ms: Some(60_000), wait_ms: WAIT_MS, owner, within: within.into() }
}

fn lock(name: &str, owner: &str, within: &[Holding]) -> Acquire {
    lock_in(Mode::Exclusive, name, owner, within)
}

fn hold(key_values: &str, owner: &str, within: &[Holding]) -> Increment {
    let (key_values, owner) = (kv(key_values), Some(owner.into()));
    Increment {
        key_values,
        amount: 1,
        hold_ttl_ms: Some(60_000),
        wait_ms: WAIT_MS,
        owner,
        within: within.into(),
        costs: Default::default(),
    }
}

fn granted(reply: Reply) -> Holding {
    match reply.unwrap() {
        Outcome::Lock(locker::Outcome::Acquired(got)) => {
            Holding::of_grant(got.locks[0].lock, got.locks[0].token, got.session.0)
        }
        Outcome::Limit(limiter::Outcome::Incremented(got)) => Holding::Hold(got.hold.unwrap().id),
        other => panic!("not granted: {other:?}"),
    }
}

/// Lets a call wait. Returns its circle, if it is refused at once.
fn wait(bench: &mut Bench, command: impl Into<Command>) -> Option<String> {
    let Ok(Outcome::Waiting(waiter)) = bench.apply(command) else { panic!("it does not wait") };
    refused(bench, waiter)
}

fn refused(bench: &mut Bench, waiter: WaiterId) -> Option<String> {
    match bench.logged.take_resolved().into_iter().find(|(other, _)| *other == waiter)? {
        (_, Err(Refusal::Circle(circle))) => {
            use {limiter::Error::LimitReached, locker::Error::Held};
            assert!(matches!(circle.denial, Denial::Lock(Held { .. }) | Denial::Limit(LimitReached { .. })));
            Some(text(&circle.chain))
        }
        other => panic!("{other:?}"),
    }
}

fn text(chain: &Chain) -> String {
    let links = chain.links.iter().map(|link| {
        let awaited = match &link.awaited {
            Awaited::Limit { rule_name, used, limit, .. } => format!("{rule_name} {used}/{limit}"),
            Awaited::Lock { key_values, .. } => key_values.to_string(),
            Awaited::Item(_) => "its end".to_owned(),
        };
        let result = link.result_of.as_ref().map(|of| format!("result of {}: ", of.key_values)).unwrap_or_default();
        let party = link.party.as_ref().map_or_else(
            || "nobody".to_owned(),
            |party| {
                let line = if party.kind == PartyKind::FirstInLine { " in line" } else { "" };
                format!("{}{line}", party.name.as_deref().unwrap_or("?"))
            },
        );
        let others = if link.others_stuck > 0 { format!(" +{}", link.others_stuck) } else { String::new() };
        format!("{result}{awaited} ← {party}{others}, ")
    });
    format!("{}{:?}", links.collect::<String>(), chain.end)
}

fn work(bench: &mut Bench, key_values: &str, worker: &str) -> Holding {
    bench.enqueue(item(key_values, "data"));
    Holding::Item(bench.take(Dequeue { consumer: Some(worker.into()), ..dequeue("", 1, 0) })[0].item)
}

fn why(bench: &Bench, item: willow_model::Id) -> String {
    text(&bench.logged.look(&GetItemChain { queue: q(), item }))
}

fn deadlocks(bench: &mut Bench) -> Vec<String> {
    let found = bench.logged.read(FindDeadlocks);
    assert!(!found.is_cut_short);
    found.circles.iter().map(text).collect()
}

#[test]
fn failure_59_a_circle_through_an_item_a_lock_and_a_limit_is_refused() {
    let mut bench = Bench::new(config());
    bench.rule("gpu", "pool=*", 1);
    let running = work(&mut bench, "pool=a job=1", "worker-3");
    let next = bench.enqueue(item("pool=a job=2", "data")).item;
    assert_eq!(why(&bench, next), "gpu 1/1 ← worker-3, Works");
    let deploy = granted(bench.apply(lock("deploy=prod", "ci-7", &[])));
    assert_eq!(wait(&mut bench, lock("deploy=prod", "worker-3", &[running])), None);
    assert_eq!(why(&bench, next), "gpu 1/1 ← worker-3, deploy=prod ← ci-7, Works");

    let circle = wait(&mut bench, hold("pool=a", "ci-7", &[deploy]));
    assert_eq!(circle.unwrap(), "gpu 1/1 ← worker-3, deploy=prod ← ci-7, Circle(0)");
    assert_eq!(bench.logged.machine.default_space().waiting(), 1, "the other one goes on waiting");
    assert_eq!(deadlocks(&mut bench), [""; 0]);
    check_replay_and_restore(&mut bench.logged, 1);
}

#[test]
fn a_circle_that_a_lower_limit_makes_is_listed_and_shown() {
    let mut bench = Bench::new(config());
    bench.rule("gpu", "pool=*", 2);
    let running = work(&mut bench, "pool=a job=1", "worker-3");
    granted(bench.apply(hold("pool=a", "busy", &[])));
    let next = bench.enqueue(item("pool=a job=2", "data")).item;
    let deploy = granted(bench.apply(lock("deploy=prod", "ci-7", &[])));
    assert_eq!(wait(&mut bench, lock("deploy=prod", "worker-3", &[running])), None);
    let increment = hold("pool=a", "ci-7", &[deploy]);
    let Ok(Outcome::Waiting(waiter)) = bench.logged.apply_with(Some("again"), increment.clone().into()) else {
        panic!()
    };
    assert_eq!(refused(&mut bench, waiter), None, "somebody else can free capacity");
    assert_eq!(why(&bench, next), "gpu 2/2 ← busy, Works");
    assert_eq!(deadlocks(&mut bench), [""; 0]);

    bench.set_limit("gpu", 1);
    assert_eq!(deadlocks(&mut bench), ["deploy=prod ← ci-7, gpu 2/1 ← worker-3, Circle(0)"]);
    assert_eq!(why(&bench, next), "gpu 2/1 ← worker-3, deploy=prod ← ci-7, Circle(0)");
    let Holding::Item(id) = running else { unreachable!() };
    assert_eq!(why(&bench, id), "deploy=prod ← ci-7, gpu 2/1 ← worker-3, Circle(0)");
    check_replay_and_restore(&mut bench.logged, 1);

    // Clients repeat a long wait now and then. So the circle ends by itself.
    assert_eq!(bench.logged.apply_with(Some("again"), increment.into()), Ok(Outcome::Waiting(waiter)));
    assert_eq!(refused(&mut bench, waiter).unwrap(), "gpu 2/1 ← worker-3, deploy=prod ← ci-7, Circle(0)");
}

#[test]
fn only_the_last_of_many_who_want_a_second_place_is_refused() {
    let mut bench = Bench::new(config());
    bench.rule("gpu", "pool=*", 150);
    let holds: Vec<_> = (0..150).map(|_| granted(bench.apply(hold("pool=a", "one", &[])))).collect();
    let circles: Vec<_> = holds.iter().map(|own| wait(&mut bench, hold("pool=a", "one", &[*own]))).collect();
    assert_eq!(circles.iter().position(Option::is_some), Some(149));
    assert_eq!(circles[149].as_deref(), Some("gpu 150/150 ← one +149, Circle(0)"));
}

#[test]
fn a_reader_behind_a_writer_waits_for_itself() {
    let mut bench = Bench::new(config());
    let read = granted(bench.apply(lock_in(Mode::Shared, "file=a", "reader", &[])));
    assert_eq!(wait(&mut bench, lock("file=a", "writer", &[])), None);
    let circle = wait(&mut bench, lock_in(Mode::Shared, "file=a", "reader", &[read]));
    assert_eq!(circle.unwrap(), "file=a ← writer in line, file=a ← reader, Circle(0)");
}

#[test]
fn the_first_in_line_is_overtaken_once_it_waits_for_another_limit() {
    let mut bench = Bench::new(config());
    bench.rule("all", "pool=*", 3);
    bench.rule("team", "team=*", 2);
    let own = granted(bench.apply(hold("pool=a team=1", "small", &[])));
    granted(bench.apply(Increment { amount: 2, ..hold("pool=a team=2", "busy", &[]) }));
    assert_eq!(wait(&mut bench, Increment { amount: 2, ..hold("pool=a team=1", "large", &[]) }), None);
    assert_eq!(wait(&mut bench, hold("pool=a team=3", "small", &[own])), None);
}

#[test]
fn the_same_lock_and_token_in_another_space_is_somebody_else() {
    let mut bench = Bench::new(config());
    let here = granted(bench.apply(lock("deploy=prod", "anna", &[])));
    let Holding::Lock { lock: id, token, session_end } = here else { panic!() };
    let elsewhere = Holding::Lock { lock: id, token, session_end: !session_end };
    assert_eq!(wait(&mut bench, lock("deploy=prod", "ben", &[elsewhere])), None);
    assert!(wait(&mut bench, lock("deploy=prod", "anna", &[here])).is_some());
}

#[test]
fn locks_are_found_by_their_holders_and_waiters() {
    let mut bench = Bench::new(config());
    for (name, owner) in [("db=1", "anna"), ("db=2", "ben"), ("db=3", "anna")] {
        granted(bench.apply(lock(name, owner, &[])));
        bench.logged.pass(10);
    }
    for name in ["db=2", "db=3", "db=3"] {
        assert_eq!(wait(&mut bench, lock(name, "cleo", &[])), None);
    }
    let mut found = |query: &str| {
        let locks = bench.logged.read(locker::QueryLocks { query: query.parse().unwrap() }).items;
        locks.iter().map(|lock| lock.key_values.to_string()).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(found("@waiting > 0 order by @waiting desc"), "db=3 db=2");
    assert_eq!(found("@owner = \"anna\" and @holding = 1 order by @held_for_ms desc"), "db=1 db=3");
}

#[test]
fn a_search_pays_for_each_limit_of_a_wait() {
    let circle_of = |programs: u64, rules: u64| {
        let mut bench = Bench::new(config());
        bench.rule("turn", "turn=*", 1);
        (0..rules).for_each(|rule| bench.rule(&format!("wide-{rule}"), &format!("k{rule}=*"), 1000));
        let wide: String = (0..rules).map(|rule| format!(" k{rule}=1")).collect();
        let own: Vec<_> = (0..programs).map(|at| granted(bench.apply(hold(&format!("turn={at}"), "p", &[])))).collect();
        let next = |at: u64| hold(&format!("turn={}{wide}", (at + 1) % programs), "p", &own[at as usize..][..1]);
        (0..programs).map(|at| wait(&mut bench, next(at))).last().unwrap().is_some()
    };
    assert!(circle_of(250, 0));
    assert!(circle_of(20, 30));
    assert!(!circle_of(250, 30), "it gives up, instead of keeping others waiting");
}

#[test]
fn tasks_of_one_item_take_turns_at_a_lock() {
    let mut bench = Bench::new(config());
    let running = work(&mut bench, "job=1", "worker");
    granted(bench.apply(lock("file=a", "worker", &[running])));
    assert_eq!(wait(&mut bench, lock("file=a", "worker", &[running])), None);
}

#[test]
fn whoever_waits_for_a_circle_is_no_part_of_it() {
    let mut bench = Bench::new(config());
    bench.rule("gpu", "pool=*", 2);
    let own = granted(bench.apply(hold("pool=a", "stuck", &[])));
    granted(bench.apply(hold("pool=a", "busy", &[])));
    assert_eq!(wait(&mut bench, hold("pool=a", "stuck", &[own])), None);
    bench.set_limit("gpu", 1);
    let other = granted(bench.apply(lock("x=1", "other", &[])));
    assert_eq!(wait(&mut bench, lock("x=1", "third", &[])), None);
    assert_eq!(wait(&mut bench, hold("pool=a", "other", &[other])), None);
    let chain = bench.logged.look(&GetLockChain { lock: locker::id(&kv("x=1")) });
    assert_eq!(text(&chain), "x=1 ← other, gpu 2/1 ← stuck, Circle(1)");
}

#[test]
fn time_frees_capacity_under_a_window() {
    let mut bench = Bench::new(config());
    let limit = limiter::Limit::new(Some(1), Some(200));
    bench.rule_with("mails", "to=*", limit);
    let first = granted(bench.apply(hold("to=a", "sender", &[])));
    assert_eq!(wait(&mut bench, hold("to=a", "sender", &[first])), None);
    let next = bench.enqueue(item("to=a", "data")).item;
    assert_eq!(why(&bench, next), "mails 1/1 ← nobody, Nobody");
}

#[test]
fn a_chain_says_why_it_ends() {
    let mut bench = Bench::new(config());
    let of_lock = |bench: &Bench, name| bench.logged.look(&GetLockChain { lock: locker::id(&kv(name)) }).end;
    granted(bench.apply(lock("a=1", "", &[])));
    assert_eq!(of_lock(&bench, "a=1"), End::Unnamed);
    granted(bench.apply(lock("b=1", "anna", &[])));
    assert_eq!(of_lock(&bench, "b=1"), End::Works);
    assert_eq!(wait(&mut bench, lock("a=1", "anna", &[])), None);
    assert_eq!(of_lock(&bench, "b=1"), End::Unlinked);

    bench.rule("gpu", "pool=*", 1);
    bench.apply(Increment { hold_ttl_ms: None, ..hold("pool=a", "anna", &[]) }).unwrap();
    let next = bench.enqueue(item("pool=a", "data")).item;
    assert_eq!(why(&bench, next), "gpu 1/1 ← ?, Unnamed");
    let free = bench.enqueue(item("pool=b", "data")).item;
    assert_eq!(why(&bench, free), "Works");
}

#[test]
fn an_older_log_keeps_the_owner_and_a_repeat_is_the_same_request() {
    let within = [Holding::Item(willow_model::Id::from_u128(1))];
    let (plain, linked) = (Command::from(hold("a=1", "anna", &[])), Command::from(hold("a=1", "anna", &within)));
    assert_eq!(linked.complete_since(), LogVersion(7));
    assert_eq!(linked.clone().without_extras(LogVersion(6)), plain);
    let request = |command| Request::new(support::request("id"), command, willow_core::CallId::first(1));
    assert_eq!(request(&linked), request(&plain));
}

fn result_of(item: willow_model::Id, within: Holding) -> AwaitResult {
    AwaitResult { queue: q(), item, wait_ms: WAIT_MS, within: [within].into() }
}

#[test]
fn parents_that_fill_a_limit_and_wait_for_their_children_are_a_deadlock() {
    let mut bench = Bench::new(config());
    bench.rule("pool", "pool=*", 2);
    let parents = ["1", "2"].map(|n| work(&mut bench, &format!("pool=a parent={n}"), &format!("worker-{n}")));
    let children = ["1", "2"].map(|n| bench.enqueue(item(&format!("pool=a child={n}"), "data")).item);
    assert_eq!(wait(&mut bench, result_of(children[0], parents[0])), None);
    assert_eq!(why(&bench, children[0]), "pool 2/2 ← worker-2, Works");
    assert_eq!(deadlocks(&mut bench), [""; 0], "the other parent can still finish");

    let last = result_of(children[1], parents[1]);
    assert!(matches!(bench.logged.apply_with(Some("last"), last.into()), Ok(Outcome::Waiting(_))));
    assert!(bench.logged.take_resolved().is_empty(), "a wait for a result is never refused");
    let circle = "result of child=1 pool=a: pool 2/2 ← worker-1 +1, Circle(0)";
    assert_eq!(deadlocks(&mut bench), [circle]);
    let Holding::Item(parent) = parents[0] else { panic!() };
    assert_eq!(why(&bench, parent), circle);
    assert!(why(&bench, children[1]).ends_with("Circle(1)"));
    check_replay_and_restore(&mut bench.logged, 1);

    let request = willow_core::RequestId::new("last").unwrap();
    bench.apply(willow_core::command::CancelRequest::of(request)).unwrap();
    assert_eq!(deadlocks(&mut bench), [""; 0]);
    bench.logged.pass(WAIT_MS);
    assert_eq!(bench.logged.machine.default_space().waiting(), 0);
}

#[test]
fn a_chain_goes_from_a_result_to_the_worker_of_its_item() {
    let mut bench = Bench::new(config());
    let deploy = granted(bench.apply(lock("deploy=prod", "ci-7", &[])));
    let of_lock = |bench: &Bench| text(&bench.logged.look(&GetLockChain { lock: locker::id(&kv("deploy=prod")) }));
    let child = bench.enqueue(item("job=1", "data")).item;
    assert_eq!(wait(&mut bench, result_of(child, deploy)), None);
    assert_eq!(of_lock(&bench), "deploy=prod ← ci-7, result of job=1: its end ← nobody, Works");
    let running = bench.take(Dequeue { consumer: Some("worker-3".into()), ..dequeue("", 1, 0) }).remove(0);
    assert_eq!(of_lock(&bench), "deploy=prod ← ci-7, result of job=1: its end ← worker-3, Works");

    let circle = wait(&mut bench, lock("deploy=prod", "worker-3", &[Holding::Item(child)]));
    assert_eq!(circle.unwrap(), "deploy=prod ← ci-7, result of job=1: its end ← worker-3, Circle(0)");
    bench.ack(&running);
    assert_eq!(of_lock(&bench), "deploy=prod ← ci-7, Works");
    check_replay_and_restore(&mut bench.logged, 1);
}
