//! A caller that goes away gets nothing. If it comes back in time, it gets its old place. If it cancels, its wait
//! ends at once.

mod returning_workers;

use willow_core::{
    CallId, Command, LogVersion, Operation as _, Outcome, Refusal, Reply, WaiterId,
    command::{CallerGone, CancelRequest},
    limiter::{self, CreateRule, Decrement, Increment, Limit, RuleMode},
    limits::{CALLER_AWAY_MS, CALLER_RETURNS_MS},
    locker::{self, Acquire, Acquired, CreateSession, HeartbeatSession, LockRequest, Mode, Release, Session},
    queue::{self, CreateQueue, Enqueue, GetQueue, Settle, SettleReply, Settled, Settlement, Settling},
};
use willow_model::{
    bugs::{self, Bug},
    visits,
};

use crate::support::{
    Logged, check_replay_and_restore, kv, pattern,
    queue::{Bench, config, dequeue, item, of, q},
    request,
};

const WAIT_MS: u64 = 5 * 60 * 1000;
const TTL_MS: u64 = 60 * 60 * 1000;

fn lock(wait_ms: u64) -> Command {
    let locks = vec![LockRequest { key_values: kv("a=1"), mode: Mode::Exclusive }];
    Command::from(Acquire { locks, session: None, ttl_ms: Some(TTL_MS), wait_ms, owner: None, within: Box::default() })
}

fn unlock(acquired: &Acquired) -> Command {
    let release = Release { lock: acquired.locks[0].lock, session: acquired.session, token: None };
    Command::from(release)
}

fn increment(wait_ms: u64) -> Command {
    let increment = Increment {
        key_values: kv("a=1"),
        amount: 1,
        hold_ttl_ms: None,
        wait_ms,
        owner: None,
        within: Box::default(),
        costs: Default::default(),
    };
    Command::from(increment)
}

fn take(wait_ms: u64) -> Command {
    Command::from(dequeue("", 1, wait_ms))
}

/// A call, as known to its node.
#[derive(Clone, Copy)]
struct Call {
    name: &'static str,
    call: CallId,
}

fn call(logged: &mut Logged, name: &'static str, command: Command) -> (Call, Reply) {
    let reply = logged.apply_with(Some(name), command);
    (Call { name, call: logged.last_call() }, reply)
}

fn gone(logged: &mut Logged, of: Call) {
    let gone = CallerGone { request: request(of.name), call: of.call.whole(), for_good: false };
    logged.apply(Command::CallerGone(gone)).expect("always");
}

fn cancel(logged: &mut Logged, name: &str) -> bool {
    match logged.apply(Command::CancelRequest(CancelRequest::of(request(name)))) {
        Ok(Outcome::Cancelled { undone }) => undone,
        other => panic!("{other:?}"),
    }
}

fn waits(reply: &Reply) -> WaiterId {
    match reply {
        Ok(Outcome::Waiting(waiter)) => *waiter,
        other => panic!("{other:?}"),
    }
}

fn acquired(reply: &Reply) -> Acquired {
    match reply {
        Ok(Outcome::Lock(locker::Outcome::Acquired(acquired))) => acquired.clone(),
        other => panic!("{other:?}"),
    }
}

/// The callers that got something since the last call.
fn served(logged: &mut Logged) -> Vec<WaiterId> {
    let resolved = logged.take_resolved().into_iter();
    resolved.filter(|(_, reply)| reply.is_ok()).map(|(waiter, _)| waiter).collect()
}

/// Something that only one caller can have at a time, and a call that waits for it.
struct Scarce {
    logged: Logged,
    wait: fn() -> Command,
    /// Releases what was granted last.
    free: Box<dyn FnMut(&mut Logged)>,
}

/// One for each service: a lock, capacity under a limit, and an item.
fn each() -> Vec<Scarce> {
    each_at(LogVersion::NEWEST)
}

fn each_at(version: LogVersion) -> Vec<Scarce> {
    let mut logged = Logged::with_version(version);
    let held = acquired(&logged.apply(lock(0)));
    let free = Box::new(move |logged: &mut Logged| drop(logged.apply(unlock(&held)).expect("it is held")));
    let locks = Scarce { logged, wait: || lock(WAIT_MS), free };

    let mut logged = Logged::with_version(version);
    let rule = CreateRule {
        name: "one".into(),
        key_values: pattern("a=*"),
        limit: Limit::At(1),
        mode: RuleMode::Enforce,
        beside: false,
        zone: None,
        anchor: None,
        unit: None,
        owner: None,
        spans_queues: false,
        flow: Default::default(),
    };
    logged.apply(rule).expect("a new rule");
    logged.apply(increment(0)).expect("there is capacity");
    let free = Box::new(|logged: &mut Logged| {
        let decrement = Decrement { key_values: kv("a=1"), amount: 1, costs: Default::default() };
        logged.apply(decrement).expect("it counts one");
    });
    let limits = Scarce { logged, wait: || increment(WAIT_MS), free };

    let logged = Bench::with_version(version, config()).logged;
    let free = Box::new(|logged: &mut Logged| {
        let enqueue = Enqueue { queue: q(), items: vec![item("job=a", "1")] };
        logged.apply(enqueue).expect("it is taken in");
    });
    let queue = Scarce { logged, wait: || take(WAIT_MS), free };
    vec![locks, limits, queue]
}

#[test]
fn failure_15_a_wait_whose_caller_is_away_is_passed_over() {
    for version in [LogVersion::FIRST, LogVersion::NEWEST] {
        for (seed, mut of) in (3..).zip(each_at(version)) {
            let logged = &mut of.logged;
            let (first, reply) = call(logged, "first", (of.wait)());
            let away = waits(&reply);
            let there = waits(&call(logged, "second", (of.wait)()).1);
            gone(logged, first);
            if version == LogVersion::NEWEST {
                logged.pass(CALLER_RETURNS_MS);
            }
            (of.free)(logged);
            assert_eq!(served(logged), [there]);
            assert_eq!(waits(&call(logged, "first", (of.wait)()).1), away, "its wait goes on");
            check_replay_and_restore(logged, seed);
        }
    }
}

/// A proxy may end the connection of a waiting caller at any time.
#[test]
fn who_comes_back_within_a_moment_was_not_overtaken() {
    for (seed, mut of) in (50..).zip(each().into_iter().take(2)) {
        let logged = &mut of.logged;
        let (first, reply) = call(logged, "first", (of.wait)());
        call(logged, "second", (of.wait)()).1.expect("it waits");
        gone(logged, first);
        (of.free)(logged);
        logged.pass(CALLER_RETURNS_MS - 1);
        assert_eq!(served(logged), []);
        call(logged, "first", (of.wait)()).1.expect("it waits, or did");
        assert_eq!(served(logged), [waits(&reply)]);
        check_replay_and_restore(logged, seed);
    }
}

#[test]
fn a_caller_that_is_back_in_time_has_its_old_place() {
    for (seed, mut of) in (4..).zip(each()) {
        let logged = &mut of.logged;
        let (first, reply) = call(logged, "first", (of.wait)());
        let away = waits(&reply);
        call(logged, "second", (of.wait)()).1.expect("it waits");
        gone(logged, first);
        logged.pass(CALLER_AWAY_MS - 1);
        call(logged, "first", (of.wait)()).1.expect("it waits");
        // The caller is there permanently again.
        logged.pass(CALLER_AWAY_MS);
        (of.free)(logged);
        assert_eq!(served(logged), [away]);
        check_replay_and_restore(logged, seed);
    }
}

#[test]
fn a_caller_that_is_back_gets_everything_that_it_missed() {
    for (seed, mut of) in (5..).zip(each()) {
        let logged = &mut of.logged;
        let (first, reply) = call(logged, "first", (of.wait)());
        gone(logged, first);
        (of.free)(logged);
        assert_eq!(served(logged), []);
        call(logged, "first", (of.wait)()).1.expect("it waits, or did");
        assert_eq!(served(logged), [waits(&reply)], "in the very entry in which it is back");
        assert!(!matches!(call(logged, "first", (of.wait)()).1, Ok(Outcome::Waiting(_)) | Err(_)));
        check_replay_and_restore(logged, seed);
    }
}

#[test]
fn a_caller_that_stays_away_is_forgotten() {
    for (seed, mut of) in (6..).zip(each()) {
        let logged = &mut of.logged;
        let (first, reply) = call(logged, "first", (of.wait)());
        gone(logged, first);
        logged.pass(CALLER_RETURNS_MS);
        logged.pass(CALLER_AWAY_MS - 1);
        assert_eq!(logged.take_resolved(), []);
        logged.pass(1);
        assert_eq!(logged.take_resolved(), [(waits(&reply), Err(Refusal::WaitCancelled))]);
        assert_eq!(logged.machine.waiting(), 0);
        let anew = waits(&call(logged, "first", (of.wait)()).1);
        assert_ne!(anew, waits(&reply), "a repeat is another wait");
        (of.free)(logged);
        assert_eq!(served(logged), [anew]);
        check_replay_and_restore(logged, seed);
    }
}

/// Everybody has a moment to come back to a new leader. Whoever is back first does not overtake the others. In the log of
/// version 3, it did.
#[test]
fn failure_56_the_first_in_line_has_a_moment_to_come_back_to_a_new_leader() {
    for (version, is_overtaken) in [(LogVersion(3), true), (LogVersion::NEWEST, false)] {
        for (seed, mut of) in (20..).zip(each_at(version).into_iter().take(2)) {
            let logged = &mut of.logged;
            let first = waits(&call(logged, "first", (of.wait)()).1);
            let second = waits(&call(logged, "second", (of.wait)()).1);
            logged.new_leader();
            logged.pass(WAIT_MS / 4);
            assert_eq!(waits(&call(logged, "second", (of.wait)()).1), second);
            (of.free)(logged);
            if is_overtaken {
                assert_eq!(served(logged), [second]);
                continue;
            }
            let newcomer = waits(&call(logged, "newcomer", (of.wait)()).1);
            logged.pass(CALLER_RETURNS_MS - 1);
            assert_eq!(served(logged), []);
            call(logged, "first", (of.wait)()).1.expect("it waits, or did");
            assert_eq!(served(logged), [first]);
            assert_ne!(newcomer, first);
            check_replay_and_restore(logged, seed);
        }
    }
}

/// If the first in line is not back after a moment, the others go on. It keeps its place for longer.
#[test]
fn who_does_not_come_back_to_a_new_leader_holds_up_the_others_only_for_a_moment() {
    for (seed, mut of) in (30..).zip(each().into_iter().take(2)) {
        let logged = &mut of.logged;
        let first = waits(&call(logged, "first", (of.wait)()).1);
        let second = waits(&call(logged, "second", (of.wait)()).1);
        // A server that crashes again takes nobody's chance to come back.
        for _ in 0..3 {
            logged.new_leader();
            logged.pass(WAIT_MS / 10);
            logged.pass(CALLER_RETURNS_MS - 1);
        }
        assert_eq!(waits(&call(logged, "second", (of.wait)()).1), second);
        (of.free)(logged);
        assert_eq!(served(logged), []);
        logged.pass(1);
        assert_eq!(served(logged), [second]);
        logged.pass(CALLER_AWAY_MS - 1);
        assert_eq!(waits(&call(logged, "first", (of.wait)()).1), first);
        check_replay_and_restore(logged, seed);
    }
}

/// A new leader does not know which earlier callers are still there. Nobody gets anything before repeating the request.
#[test]
fn under_a_new_leader_only_callers_that_come_back_are_served() {
    for (seed, mut of) in (7..).zip(each()) {
        let logged = &mut of.logged;
        let (first, reply) = call(logged, "first", (of.wait)());
        let second = waits(&call(logged, "second", (of.wait)()).1);
        logged.new_leader();
        // Reports about the call under the previous leader no longer count.
        let back = waits(&call(logged, "second", (of.wait)()).1);
        gone(logged, first);
        logged.pass(CALLER_RETURNS_MS);
        (of.free)(logged);
        assert_eq!((served(logged), back), (vec![second], second), "passed over the older one");
        logged.pass(CALLER_AWAY_MS);
        assert_eq!(logged.take_resolved(), [(waits(&reply), Err(Refusal::WaitCancelled))]);
        check_replay_and_restore(logged, seed);
    }
}

/// The only server was down for an hour, and its time has not stood still. Everybody can come back all the same.
#[test]
fn the_time_for_absent_callers_begins_with_the_new_leader() {
    for (seed, mut of) in (8..).zip(each()) {
        let logged = &mut of.logged;
        let first = waits(&call(logged, "first", (of.wait)()).1);
        let second = waits(&call(logged, "second", (of.wait)()).1);
        logged.new_leader();
        logged.pass(WAIT_MS / 2);
        logged.pass(CALLER_AWAY_MS - 1);
        assert_eq!(logged.take_resolved(), []);
        assert_eq!(waits(&call(logged, "second", (of.wait)()).1), second);
        assert_eq!(waits(&call(logged, "first", (of.wait)()).1), first);
        (of.free)(logged);
        assert_eq!(served(logged), [first]);
        logged.new_leader();
        logged.pass(WAIT_MS / 4);
        logged.pass(CALLER_RETURNS_MS);
        logged.pass(CALLER_AWAY_MS);
        assert_eq!(logged.take_resolved(), [(second, Err(Refusal::WaitCancelled))]);
        check_replay_and_restore(logged, seed);
    }
}

/// If a deadline passed while there was no leader, nothing may be granted to those who waited then.
#[test]
fn a_new_leader_begins_before_time_goes_on() {
    let mut logged = Logged::default();
    let create = CreateSession { ttl_ms: 1000, owner: None };
    let session = match logged.apply(create) {
        Ok(Outcome::Lock(locker::Outcome::Session(Session { session, .. }))) => session,
        other => panic!("{other:?}"),
    };
    let locks = vec![LockRequest { key_values: kv("a=1"), mode: Mode::Exclusive }];
    let held = Acquire { locks, session: Some(session), ttl_ms: None, wait_ms: 0, owner: None, within: Box::default() };
    logged.apply(held).expect("it is free");
    waits(&call(&mut logged, "first", lock(WAIT_MS)).1);
    logged.now_ms += 1000;
    logged.new_leader();
    logged.pass(0);
    logged.pass(CALLER_RETURNS_MS);
    assert_eq!(served(&mut logged), []);
    acquired(&logged.apply(lock(0)));
    check_replay_and_restore(&mut logged, 3);
}

/// However many callers wait, each step of the change is short. An entry that comes too early still finds it complete.
#[test]
fn a_new_leader_sets_many_waits_aside_in_short_steps() {
    const WAITS: usize = 3000;
    let mut bench = Bench::new(config());
    for number in 0..WAITS {
        let query = if number % 2 == 0 { "" } else { "job = \"a\"" };
        bench.wait(dequeue(query, 1, WAIT_MS));
    }
    let _before = visits::take();
    for _ in 0..3 {
        bench.logged.apply(Command::NewLeader).expect("always");
        let visited = visits::take();
        assert!(visited < 20_000, "a step looked at {visited} rows");
        assert!(bench.logged.machine.is_changing_leader());
    }
    bench.enqueue(item("job=a", "1"));
    assert!(!bench.logged.machine.is_changing_leader());
    assert_eq!((served(&mut bench.logged), bench.logged.machine.waiting()), (vec![], WAITS));
    bench.take_one("");
    // The snapshot is taken in the middle of the change.
    let cut = bench.logged.log.len() - 4;
    check_replay_and_restore(&mut bench.logged, cut as u64);
}

#[test]
fn a_grant_whose_answer_was_lost_is_taken_back() {
    let mut logged = Logged::default();
    let (first, reply) = call(&mut logged, "first", lock(0));
    let before = acquired(&reply);
    gone(&mut logged, first);
    let after = acquired(&call(&mut logged, "first", lock(0)).1);
    assert!(after.locks[0].token > before.locks[0].token, "done afresh");
    let renew = Command::from(HeartbeatSession { session: before.session });
    assert_eq!(logged.apply(renew), Err(Refusal::Lock(locker::Error::SessionExpired)));

    let create = || Command::from(CreateSession { ttl_ms: TTL_MS, owner: None });
    let (session, _) = call(&mut logged, "session", create());
    assert_eq!(logged.machine.locker().sessions(), 2);
    gone(&mut logged, session);
    assert_eq!(logged.machine.locker().sessions(), 1);

    let amount = |reply: &Reply| match reply {
        Ok(Outcome::Limit(limiter::Outcome::Incremented(incremented))) => incremented.counter.amount,
        other => panic!("{other:?}"),
    };
    let (second, _) = call(&mut logged, "second", increment(0));
    gone(&mut logged, second);
    gone(&mut logged, second);
    assert_eq!(amount(&logged.apply(increment(0))), 1, "given back, and only once");
    check_replay_and_restore(&mut logged, 2);
}

#[test]
fn a_delivery_whose_answer_was_lost_costs_no_attempt() {
    let mut bench = Bench::new(config());
    bench.enqueue(item("job=a", "1"));
    let (first, _) = call(&mut bench.logged, "first", take(0));
    gone(&mut bench.logged, first);
    let delivery = bench.take_one("");
    assert_eq!(delivery.attempt, 1);
    // Changes that are not grants stay.
    let ack = Command::from(queue::Ack { queue: q(), items: vec![of(&delivery)] });
    let (acked, _) = call(&mut bench.logged, "ack", ack.clone());
    gone(&mut bench.logged, acked);
    assert_eq!(bench.view().counts, queue::Counts::default());
    let again = call(&mut bench.logged, "ack", ack).1;
    assert_eq!(again, Ok(Outcome::Queue(queue::Outcome::Acked(vec![Ok(())]))), "and is repeated from the record");
    check_replay_and_restore(&mut bench.logged, 2);
}

/// The repeat was answered before the first call was reported as gone. So its caller holds the lock.
#[test]
fn a_grant_stays_if_a_repeat_got_the_answer() {
    let mut logged = Logged::default();
    let (first, reply) = call(&mut logged, "first", lock(0));
    let (again, repeated) = call(&mut logged, "first", lock(0));
    assert_eq!(acquired(&reply), acquired(&repeated));
    gone(&mut logged, first);
    logged.apply(lock(0)).expect_err("it is held");
    gone(&mut logged, again);
    logged.apply(lock(0)).expect("nobody is left who heard of it");
    check_replay_and_restore(&mut logged, 3);
}

#[test]
fn cancelling_a_request_ends_its_wait_or_its_grant() {
    for (seed, mut of) in (8..).zip(each()) {
        let logged = &mut of.logged;
        waits(&call(logged, "waits", (of.wait)()).1);
        assert!(cancel(logged, "waits"));
        assert_eq!(logged.machine.waiting(), 0);
        (of.free)(logged);
        // Nobody was in line, so it is granted at once.
        assert!(!matches!(call(logged, "granted", (of.wait)()).1, Ok(Outcome::Waiting(_)) | Err(_)));
        assert!(cancel(logged, "granted"));
        assert!(!matches!(call(logged, "next", (of.wait)()).1, Ok(Outcome::Waiting(_)) | Err(_)), "it was given back");
        // The request may arrive only after it was cancelled.
        assert!(!cancel(logged, "late"));
        for name in ["waits", "granted", "late"] {
            assert_eq!(call(logged, name, (of.wait)()).1, Err(Refusal::WaitCancelled), "{name}");
        }
        check_replay_and_restore(logged, seed);
    }
}

#[test]
fn failure_257_a_cancellation_takes_nothing_from_a_counter_that_was_empty_since() {
    let mut logged = Logged::default();
    let granted = |logged: &mut Logged, name| drop(call(logged, name, increment(0)).1.expect("there is no limit"));
    granted(&mut logged, "given back");
    logged.call(Decrement { key_values: kv("a=1"), amount: 1, costs: Default::default() });
    for name in ["first", "second"] {
        granted(&mut logged, name);
    }
    check_replay_and_restore(&mut logged, 1);
    assert_eq!(["given back", "first", "second"].map(|name| cancel(&mut logged, name)), [false, true, true]);
}

/// While its caller was away, the lock was used in another mode, or another session waits for the same upgrade.
#[test]
fn a_wait_that_became_impossible_ends_when_its_caller_is_back() {
    let semaphore = |wait_ms| {
        let mode = Mode::Semaphore { permits: 1, max_permits: 1 };
        let locks = vec![LockRequest { key_values: kv("a=1"), mode }];
        let acquire =
            Acquire { locks, session: None, ttl_ms: Some(TTL_MS), wait_ms, owner: None, within: Box::default() };
        Command::from(acquire)
    };
    let mut logged = Logged::default();
    let held = acquired(&logged.apply(semaphore(0)));
    let (first, reply) = call(&mut logged, "first", semaphore(WAIT_MS));
    gone(&mut logged, first);
    logged.pass(CALLER_RETURNS_MS);
    logged.apply(unlock(&held)).expect("it is held");
    let exclusive = acquired(&logged.apply(lock(0)));
    call(&mut logged, "first", semaphore(WAIT_MS)).1.expect("it waited");
    let lock_id = exclusive.locks[0].lock;
    let mismatch = Err(Refusal::Lock(locker::Error::ModeMismatch { lock: lock_id }));
    assert_eq!(logged.take_resolved(), [(waits(&reply), mismatch)]);
    logged.apply(unlock(&exclusive)).expect("it is held");
    assert!(logged.machine.locker().is_empty());
    check_replay_and_restore(&mut logged, 4);
}

/// Many callers that take hundreds of items each and then hang up would otherwise block all others for seconds.
#[test]
fn failure_16_items_whose_answer_was_lost_go_back_in_steps() {
    let mut bench = Bench::new(config());
    bench.try_enqueue((0..300).map(|at| item(&format!("job={at}"), "x")).collect());
    let (lost, reply) = call(&mut bench.logged, "lost", Command::from(dequeue("", 300, 0)));
    assert!(matches!(reply, Ok(Outcome::Queue(queue::Outcome::Dequeued(items))) if items.len() == 300));
    gone(&mut bench.logged, lost);
    let left = bench.view().counts.in_flight;
    assert!((1..300).contains(&left), "{left} are still to go back");
    check_replay_and_restore(&mut bench.logged, 5);
    bench.logged.finish_jobs();
    assert_eq!(bench.view().counts.in_flight, 0);
    assert_eq!(bench.take_one("").key_values, kv("job=0"), "they stand as they stood");
    check_replay_and_restore(&mut bench.logged, 6);
}

#[test]
fn a_lost_answer_returns_the_next_items_but_what_was_settled_stays() {
    let mut logged = Logged::default();
    logged.call(CreateQueue { name: "q".into(), key_values: None, config: config() });
    logged.call(Enqueue { queue: q(), items: vec![item("a=1", "one"), item("a=2", "two")] });
    let first = logged.call(dequeue("", 1, 0)).pop().expect("an item");
    let delivered = of(&first);
    let settle = Settle {
        queue: q(),
        settlements: vec![Settlement {
            delivered,
            how: Settling::Ack { again_in_ms: None, output: None },
            report: None,
        }],
        next: Some(Box::new(dequeue("", 1, 0))),
    };
    let (lost, reply) = call(&mut logged, "settle", settle.clone().into());
    let settled = |reply| Settle::reply(reply).expect("it is settled");
    assert_eq!(settled(reply.unwrap()).next.len(), 1);
    gone(&mut logged, lost);
    let counts = logged.look(&GetQueue { queue: q() }).counts;
    assert_eq!((counts.waiting, counts.in_flight), (1, 0));
    let (_, reply) = call(&mut logged, "settle", settle.into());
    assert_eq!(settled(reply.unwrap()), SettleReply { results: vec![Ok(Settled::Done)], next: vec![] });
    check_replay_and_restore(&mut logged, 4);
}
