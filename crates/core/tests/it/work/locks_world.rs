//! Locks with many callers, sessions with many locks, and leases that end at the same time.

use willow_core::{
    Command, LogVersion, Outcome, Reply, limits,
    locker::{self, Acquire, Downgrade, EndSession, ForceRelease, LockRequest, Mode, Release, SessionId},
};

use crate::{support::kv, work::World};

/// Longer than the test takes.
const TTL_MS: u64 = limits::lease_max_ms(LogVersion::FIRST);
const CROWD: usize = limits::HOLDERS_PER_LOCK;

fn acquire(locks: &[&str], mode: Mode, session: Option<SessionId>, wait_ms: u64) -> Acquire {
    let locks = locks.iter().map(|lock| LockRequest { key_values: kv(lock), mode }).collect();
    Acquire {
        locks,
        session,
        ttl_ms: session.is_none().then_some(TTL_MS),
        wait_ms,
        owner: None,
        within: Box::default(),
    }
}

fn take(lock: &str, mode: Mode, wait_ms: u64) -> Command {
    Command::from(acquire(&[lock], mode, None, wait_ms))
}

fn release(lock: &str, session: SessionId) -> Command {
    Command::from(Release { lock: locker::id(&kv(lock)), session, token: None })
}

fn session(reply: &Reply) -> SessionId {
    match reply {
        Ok(Outcome::Lock(locker::Outcome::Acquired(acquired))) => acquired.session,
        other => panic!("{other:?}"),
    }
}

fn granted(replies: &[Reply]) -> usize {
    replies.iter().filter(|reply| matches!(reply, Ok(Outcome::Lock(locker::Outcome::Acquired(_))))).count()
}

/// A session that holds as many locks as possible. Their key values start with `prefix`.
fn rich(world: &mut World, prefix: &str) -> SessionId {
    let first = session(&world.fill([take(&format!("{prefix}=0"), Mode::Exclusive, 0)])[0]);
    let names: Vec<String> = (1..limits::LOCKS_PER_SESSION).map(|number| format!("{prefix}={number}")).collect();
    let acquires = names.chunks(limits::LOCKS_PER_ACQUIRE).map(|names| {
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        Command::from(acquire(&names, Mode::Exclusive, Some(first), 0))
    });
    world.fill(acquires.collect::<Vec<_>>());
    first
}

#[test]
fn crowds_at_locks() {
    let mut world = World::new();
    let holder = session(&world.fill([take("one=1", Mode::Exclusive, 0)])[0]);
    let many = |lock: &'static str, mode, wait_ms| (0..CROWD).map(move |_| take(lock, mode, wait_ms));
    world.fill(many("one=1", Mode::Shared, limits::wait_max_ms(LogVersion::FIRST)));
    world.fill(many("shared=1", Mode::Shared, 0));
    let late = |count, mode| vec![take("one=1", mode, 0); count];

    world.call("refuse a lock with 10,000 in line", late(500, Mode::Exclusive));
    world.call("refuse a lock with 10,000 holders", vec![take("shared=1", Mode::Exclusive, 0); 500]);
    let downgrade = Downgrade { lock: locker::id(&kv("one=1")), session: holder, token: None };
    // One place is taken by the session that lets the others in.
    let replies = world.call("let 10,000 share a lock", vec![Command::from(downgrade)]);
    assert_eq!(granted(&replies), CROWD - 1);
    let replies = world.call("release a lock with 10,000 holders", vec![release("one=1", holder)]);
    assert_eq!(granted(&replies), 1);
    let force = ForceRelease { lock: locker::id(&kv("shared=1")), by: None, reason: None };
    world.call("force 10,000 holders to release", vec![Command::from(force)]);

    world.fill(many("shared=1", Mode::Shared, 0));
    let name = |number: u64| ["one=1", "shared=1", "other=1"][number as usize % 3];
    let calls: [&dyn Fn(u64) -> Command; 5] = [
        &|number| take(name(number), Mode::Exclusive, 0),
        &|number| take(name(number), Mode::Exclusive, 60_000),
        &|number| take(name(number), Mode::Shared, 60_000),
        &|number| take(&format!("n={number}"), Mode::Semaphore { permits: 1, max_permits: 2 }, 0),
        &|number| take(&format!("n={}", number % 9), Mode::Semaphore { permits: 2, max_permits: 2 }, 60_000),
    ];
    world.mix("lock calls of 64 callers at once", 20, &calls);
    world.check();
}

#[test]
fn sessions_with_many_locks() {
    let mut world = World::new();
    let (wanted, other) = (rich(&mut world, "a"), rich(&mut world, "b"));
    world.fill((0..limits::LOCKS_PER_SESSION).map(|number| take(&format!("a={number}"), Mode::Exclusive, 60_000)));
    let end = |session| vec![Command::from(EndSession { session })];
    let replies = world.call("end a session with 10,000 locks that others wait for", end(wanted));
    assert_eq!(granted(&replies), limits::LOCKS_PER_SESSION);

    world.call("end a session with 10,000 locks that nobody waits for", end(other));

    // The session waits 5,000 times for a lock, and gets it all these times at once.
    let holder = session(&world.fill([take("mine=1", Mode::Exclusive, 0)])[0]);
    let again = session(&world.fill([take("other=1", Mode::Exclusive, 0)])[0]);
    let wait = Command::from(acquire(&["mine=1"], Mode::Exclusive, Some(again), 60_000));
    world.fill(vec![wait; 5_000]);
    let replies = world.call("give a session a lock that it waits for 5,000 times", vec![release("mine=1", holder)]);
    assert_eq!(granted(&replies), 5_000);

    let names: Vec<String> = (0..limits::LOCKS_PER_ACQUIRE).map(|number| format!("x={number}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let all = || Command::from(acquire(&names, Mode::Exclusive, None, 60_000));
    let first = session(&world.call("acquire 64 locks", vec![all()])[0]);
    world.call("wait for 64 locks, 15 times in one entry", vec![all(); 15]);
    world.call("end a session that 15 wait for with 64 locks each", end(first));
    world.check();
}

#[test]
fn leases_and_waits_that_end_together() {
    let mut world = World::new();
    let short = |number: usize| {
        let acquire = Acquire { ttl_ms: Some(60_000), ..acquire(&[&format!("n={number}")], Mode::Exclusive, None, 0) };
        Command::from(acquire)
    };
    world.fill((0..20_000).map(short));
    world.fill([take("busy=1", Mode::Exclusive, 0)]);
    world.fill((0..20_000).map(|_| take("busy=1", Mode::Exclusive, 120_000)));
    world.pass("20,000 leases end", 60_000);
    assert_eq!(world.machine.locker().len(), 1);
    world.pass("20,000 waits end", 60_000);
    assert_eq!((world.machine.locker().waiting(), world.machine.locker().sessions()), (0, 1));
    world.check();
}
