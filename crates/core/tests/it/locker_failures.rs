//! Known failures of systems with locks. The numbers are those in docs/internals/known-failures.md.

use willow_core::{
    Command, Outcome, Refusal, Reply, WaiterId, limits,
    locker::{
        self, Acquire, Acquired, CreateSession, EndSession, Error, ForceRelease, GetLock, Grant, HeartbeatSession,
        LockRequest, Mode, QueryLocks, Release, SessionId, ValidateLock,
    },
    snapshot::Restore,
};
use willow_model::{Id, KeyValues, Revision};
use willow_query::Query;

use crate::support::{EPOCH_MS, Logged, check_replay_and_restore, kv, pattern};

const TTL_MS: u64 = 1000;

fn apply(logged: &mut Logged, command: locker::Command) -> Reply {
    logged.apply(Command::Lock(command))
}

fn request(key_values: &str) -> LockRequest {
    LockRequest { key_values: kv(key_values), mode: Mode::Exclusive }
}

fn acquire(locks: &[&str], session: Option<SessionId>, wait_ms: u64) -> Acquire {
    let ttl_ms = session.is_none().then_some(TTL_MS);
    Acquire {
        locks: locks.iter().map(|lock| request(lock)).collect(),
        session,
        ttl_ms,
        wait_ms,
        owner: None,
        within: Box::default(),
    }
}

fn lock(logged: &mut Logged, locks: &[&str], session: Option<SessionId>) -> Acquired {
    acquired(&apply(logged, locker::Command::Acquire(acquire(locks, session, 0))))
}

fn wait(logged: &mut Logged, locks: &[&str], session: Option<SessionId>, wait_ms: u64) -> WaiterId {
    match apply(logged, locker::Command::Acquire(acquire(locks, session, wait_ms))) {
        Ok(Outcome::Waiting(waiter)) => waiter,
        other => panic!("{other:?}"),
    }
}

fn acquired(reply: &Reply) -> Acquired {
    match reply {
        Ok(Outcome::Lock(locker::Outcome::Acquired(acquired))) => acquired.clone(),
        other => panic!("{other:?}"),
    }
}

fn session(logged: &mut Logged, ttl_ms: u64) -> SessionId {
    match apply(logged, locker::Command::CreateSession(CreateSession { ttl_ms, owner: None })) {
        Ok(Outcome::Lock(locker::Outcome::Session(session))) => session.session,
        other => panic!("{other:?}"),
    }
}

fn release(logged: &mut Logged, key_values: &str, session: SessionId) -> Reply {
    apply(logged, locker::Command::Release(Release { lock: locker::id(&kv(key_values)), session, token: None }))
}

fn restored(logged: &mut Logged) -> willow_core::Machine {
    let mut reader = logged.machine.snapshot_begin();
    let mut restore = Restore::default();
    while let Some(chunk) = logged.machine.snapshot_next(&mut reader, 64) {
        restore.push(&chunk).expect("a chunk just read restores");
    }
    restore.finish().expect("a whole snapshot restores")
}

/// Failure 6. The holder and the first waiter die in the same millisecond. The second waiter gets the lock.
#[test]
fn failure_06_no_grant_to_a_waiter_whose_session_has_died() {
    let mut logged = Logged::default();
    let sessions: Vec<SessionId> = (0..3).map(|_| session(&mut logged, TTL_MS)).collect();
    lock(&mut logged, &["a=1"], Some(sessions[0]));
    let dying =
        [wait(&mut logged, &["a=1"], Some(sessions[1]), 5000), wait(&mut logged, &["a=1"], Some(sessions[2]), 5000)];
    let living = wait(&mut logged, &["a=1"], None, 5000);
    logged.pass(TTL_MS);
    let resolved = logged.take_resolved();
    for waiter in dying {
        assert!(resolved.contains(&(waiter, Err(Error::SessionExpired.into()))));
    }
    let granted = resolved.iter().find(|(waiter, _)| *waiter == living).expect("the living one is next");
    assert_eq!(acquired(&granted.1).expires_in_ms, TTL_MS);
    check_replay_and_restore(&mut logged, 5);
}

/// Failure 6. The lock disappears and comes back, and the machine restarts in between. The token continues to grow.
#[test]
fn failure_06_tokens_never_restart() {
    let mut logged = Logged::default();
    let mut newest = Revision(0);
    for round in 0..6 {
        let held = lock(&mut logged, &["a=1"], None);
        assert!(held.locks[0].token > newest, "round {round}");
        newest = held.locks[0].token;
        release(&mut logged, "a=1", held.session).unwrap();
        assert!(logged.machine.locker().is_empty(), "nothing held, nobody waiting: gone");
        if round % 2 == 1 {
            logged.machine = restored(&mut logged);
        }
    }
}

/// Failure 6. A restart does not shorten a lease, not even by a millisecond.
#[test]
fn failure_06_a_restart_does_not_shorten_a_lease() {
    let mut logged = Logged::default();
    let held = lock(&mut logged, &["a=1"], None);
    logged.pass(400);
    logged.machine = restored(&mut logged);
    assert_eq!(logged.machine.next_deadline_ms(), Some(EPOCH_MS + TTL_MS));
    logged.pass(599);
    let validate = ValidateLock { lock: held.locks[0].lock, token: held.locks[0].token };
    let validity = logged.machine.read(&validate).unwrap();
    assert_eq!((validity.valid, validity.expires_in_ms), (true, Some(1)));
    logged.pass(1);
    assert!(!logged.machine.read(&validate).unwrap().valid);
}

/// Failure 4. A release wakes only one waiter, and nobody who waits for another lock.
#[test]
fn no_thundering_herd() {
    let mut logged = Logged::default();
    let mut holder = lock(&mut logged, &["a=1"], None).session;
    let other = lock(&mut logged, &["b=1"], None).session;
    let line: Vec<WaiterId> = (0..500).map(|_| wait(&mut logged, &["a=1"], None, 5000)).collect();
    let elsewhere = wait(&mut logged, &["b=1"], None, 5000);
    for next in line {
        release(&mut logged, "a=1", holder).unwrap();
        let resolved = logged.take_resolved();
        assert_eq!(resolved.len(), 1, "one release, one grant");
        assert_eq!(resolved[0].0, next, "in order of arrival");
        holder = acquired(&resolved[0].1).session;
    }
    release(&mut logged, "b=1", other).unwrap();
    assert_eq!(logged.take_resolved()[0].0, elsewhere);
}

/// Failure 4. If a waiter is in several lines and its wait ends for any reason, those behind it continue in the same
/// entry.
#[test]
fn no_wake_up_is_lost_when_a_waiter_leaves_several_lines() {
    for end in ["timeout", "session", "force"] {
        let mut logged = Logged::default();
        let holder = session(&mut logged, 60_000);
        lock(&mut logged, &["b=1"], Some(holder));
        let waiting = session(&mut logged, 60_000);
        wait(&mut logged, &["a=1", "b=1", "c=1"], Some(waiting), 100);
        let behind = [wait(&mut logged, &["a=1"], None, 5000), wait(&mut logged, &["c=1"], None, 5000)];
        match end {
            "timeout" => logged.pass(100),
            "session" => drop(apply(&mut logged, locker::Command::EndSession(EndSession { session: waiting }))),
            _ => {
                let force = ForceRelease { lock: locker::id(&kv("b=1")), by: None, reason: None };
                apply(&mut logged, locker::Command::ForceRelease(force)).unwrap();
                // The waiter now holds all three locks.
                apply(&mut logged, locker::Command::EndSession(EndSession { session: waiting })).unwrap();
            }
        }
        let resolved = logged.take_resolved();
        for waiter in behind {
            assert!(resolved.iter().any(|(other, reply)| *other == waiter && reply.is_ok()), "{end}: {resolved:?}");
        }
        check_replay_and_restore(&mut logged, 4);
    }
}

/// Failure 9. If the server lets a malformed command through, it is refused and changes nothing.
#[test]
fn hostile_fields_are_refused_and_change_nothing() {
    let mut logged = Logged::default();
    lock(&mut logged, &["held=1"], None);
    let before = logged.machine.digest();
    let good = || acquire(&["a=1"], None, 0);
    let with = |key_values: KeyValues, mode| Acquire { locks: vec![LockRequest { key_values, mode }], ..good() };
    let semaphore = |permits, max_permits| with(kv("a=1"), Mode::Semaphore { permits, max_permits });
    let long: Box<str> = "x".repeat(limits::LABEL_BYTES + 1).into();
    let many: Vec<LockRequest> =
        (0..=limits::LOCKS_PER_ACQUIRE).map(|number| request(&format!("n={number}"))).collect();
    let hostile = [
        Acquire { locks: vec![], ..good() },
        Acquire { locks: many, ..good() },
        Acquire { locks: vec![request("a=1"), request("a=1")], ..good() },
        Acquire { ttl_ms: Some(0), ..good() },
        Acquire { ttl_ms: Some(u64::MAX), ..good() },
        Acquire { wait_ms: u64::MAX, ..good() },
        Acquire { owner: Some(long.clone()), ..good() },
        Acquire { session: Some(SessionId(0)), ..good() },
        with(pattern("a=*"), Mode::Exclusive),
        semaphore(0, 1),
        semaphore(2, 1),
        semaphore(1, u32::MAX),
    ];
    for command in hostile {
        let reply = apply(&mut logged, locker::Command::Acquire(command.clone()));
        assert!(reply.is_err(), "{command:?}");
        assert_eq!(logged.machine.digest(), before, "{command:?}");
    }
    let held = locker::id(&kv("held=1"));
    for command in [
        locker::Command::CreateSession(CreateSession { ttl_ms: 0, owner: None }),
        locker::Command::CreateSession(CreateSession { ttl_ms: TTL_MS, owner: Some(long.clone()) }),
        locker::Command::ForceRelease(ForceRelease { lock: held, by: Some(long.clone()), reason: None }),
        locker::Command::ForceRelease(ForceRelease { lock: held, by: None, reason: Some(long) }),
        locker::Command::ForceRelease(ForceRelease { lock: Id::from_u128(0), by: None, reason: None }),
        locker::Command::EndSession(EndSession { session: SessionId(0) }),
        locker::Command::HeartbeatSession(HeartbeatSession { session: SessionId(0) }),
        locker::Command::Release(Release { lock: held, session: SessionId(0), token: None }),
    ] {
        assert!(apply(&mut logged, command.clone()).is_err(), "{command:?}");
        assert_eq!(logged.machine.digest(), before, "{command:?}");
    }
}

/// Failure 10. Nothing that others can see contains the secret of a session.
#[test]
fn failure_10_no_session_secret_in_listings_and_refusals() {
    let mut logged = Logged::default();
    let held = lock(&mut logged, &["a=1"], None);
    wait(&mut logged, &["a=1"], None, 5000);
    let refusal = apply(&mut logged, locker::Command::Acquire(acquire(&["a=1"], None, 0))).unwrap_err();
    let Grant { lock, token, .. } = held.locks[0];
    let shown = [
        format!("{:?}", logged.machine.read(&QueryLocks { query: Query::default() }).unwrap()),
        format!("{:?}", logged.machine.read(&GetLock { lock }).unwrap()),
        format!("{:?}", logged.machine.read(&ValidateLock { lock, token }).unwrap()),
        format!("{refusal:?} {refusal}"),
        format!("{held:?}"),
    ];
    let secret = held.session.0;
    for text in shown {
        let hidden = [format!("{secret}"), format!("{secret:x}"), Id::from_u128(secret).to_string()];
        assert!(hidden.iter().all(|secret| !text.contains(secret)), "{text}");
    }
}

/// Failure 12. The number of locks that a session holds or waits for is limited. The session ends at once, and releases
/// its locks in steps.
#[test]
fn the_locks_of_a_session_are_limited_and_released_when_it_ends() {
    let mut logged = Logged::default();
    let other = session(&mut logged, 60_000);
    lock(&mut logged, &["last=1"], Some(other));
    let session = session(&mut logged, 60_000);
    wait(&mut logged, &["last=1"], Some(session), 5000);
    let names: Vec<String> = (1..limits::LOCKS_PER_SESSION).map(|number| format!("n={number}")).collect();
    for names in names.chunks(limits::LOCKS_PER_ACQUIRE) {
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        lock(&mut logged, &names, Some(session));
    }
    let more = apply(&mut logged, locker::Command::Acquire(acquire(&["more=1"], Some(session), 0)));
    assert_eq!(more, Err(Refusal::Lock(Error::TooManyLocks)));
    let ended = apply(&mut logged, locker::Command::EndSession(EndSession { session }));
    let released = u32::try_from(limits::LOCKS_PER_SESSION - 1).unwrap();
    assert_eq!(ended, Ok(Outcome::Lock(locker::Outcome::Ended { released })));
    assert!(logged.machine.locker().len() > limits::LOCKS_PER_SESSION / 2, "not in one entry");
    let heartbeat = apply(&mut logged, locker::Command::HeartbeatSession(HeartbeatSession { session }));
    assert_eq!(heartbeat, Err(Refusal::Lock(Error::SessionExpired)), "over at once");
    logged.finish_jobs();
    assert_eq!(logged.machine.locker().len(), 1);
    let cut = u64::try_from(logged.log.len() - 9).unwrap();
    check_replay_and_restore(&mut logged, cut);
}

/// Failure 12. The number of holders of a lock is limited. The next one waits in line, even if its mode is allowed.
#[test]
fn the_holders_of_a_lock_are_limited_and_only_some_are_listed() {
    let mut logged = Logged::default();
    let shared = |wait_ms| Acquire {
        locks: vec![LockRequest { mode: Mode::Shared, ..request("a=1") }],
        ..acquire(&[], None, wait_ms)
    };
    let first = acquired(&apply(&mut logged, locker::Command::Acquire(shared(0))));
    for _ in 1..limits::HOLDERS_PER_LOCK {
        acquired(&apply(&mut logged, locker::Command::Acquire(shared(0))));
    }
    assert!(matches!(apply(&mut logged, locker::Command::Acquire(shared(5))), Ok(Outcome::Waiting(_))));
    let view = logged.machine.read(&GetLock { lock: first.locks[0].lock }).unwrap();
    assert_eq!((view.holders.len(), view.holding as usize), (locker::HOLDERS_SHOWN, limits::HOLDERS_PER_LOCK));
    release(&mut logged, "a=1", first.session).unwrap();
    assert_eq!(logged.take_resolved().len(), 1);
}

/// An acquire whose reply was lost is repeated. There must be one session, one grant and one place in line.
#[test]
fn a_repeated_acquire_is_not_done_twice() {
    let mut logged = Logged::default();
    let command = |lock, wait_ms| Command::from(acquire(&[lock], None, wait_ms));
    let first = acquired(&logged.apply_with(Some("r1"), command("a=1", 0)));
    logged.pass(300);
    let again = acquired(&logged.apply_with(Some("r1"), command("a=1", 0)));
    assert_eq!((again.session, &again.locks), (first.session, &first.locks));
    assert_eq!(again.expires_in_ms, TTL_MS - 300, "what is left now, not what was left then");
    let waiting = logged.apply_with(Some("r2"), command("a=1", 5000));
    assert_eq!(logged.apply_with(Some("r2"), command("a=1", 5000)), waiting);
    assert_eq!((logged.machine.locker().sessions(), logged.machine.locker().waiting()), (2, 1));
    check_replay_and_restore(&mut logged, 2);
}
