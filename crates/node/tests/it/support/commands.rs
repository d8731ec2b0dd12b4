//! Simple commands of the Locker.

use willow_core::locker::{self, Acquire, HeartbeatSession, LockRequest, Mode, Release, ValidateLock};
use willow_core::{Command, Machine, Outcome};
use willow_model::{Id, KeyValues, Revision};

/// This is so long that no test reaches the end.
const TTL_MS: u64 = 3_600_000;

fn acquire(name: &str, wait_ms: u64) -> Command {
    let key_values = KeyValues::user([("name", name)]).expect("valid key values");
    let lock = LockRequest { key_values, mode: Mode::Exclusive };
    let acquire = Acquire {
        locks: vec![lock],
        session: None,
        ttl_ms: Some(TTL_MS),
        wait_ms,
        owner: None,
        within: Box::default(),
    };
    Command::from(acquire)
}

/// Takes the lock `name`.
pub(crate) fn take_lock(name: &str) -> Command {
    acquire(name, 0)
}

/// Waits for the lock `name`.
pub(crate) fn wait_for(name: &str, wait_ms: u64) -> Command {
    acquire(name, wait_ms)
}

fn acquired(outcome: &Outcome) -> &locker::Acquired {
    match outcome {
        Outcome::Lock(locker::Outcome::Acquired(acquired)) => acquired,
        other => panic!("not a grant: {other:?}"),
    }
}

/// Releases the lock that `take_lock` has taken.
pub(crate) fn release(outcome: &Outcome) -> Command {
    let acquired = acquired(outcome);
    let release = Release { lock: acquired.locks[0].lock, session: acquired.session, token: None };
    Command::from(release)
}

/// Renews the lease of the lock that `take_lock` has taken.
pub(crate) fn renew(outcome: &Outcome) -> Command {
    Command::from(HeartbeatSession { session: acquired(outcome).session })
}

/// The lock that `take_lock` has taken, and its token.
pub(crate) fn grant(outcome: &Outcome) -> (Id, Revision) {
    let grant = &acquired(outcome).locks[0];
    (grant.lock, grant.token)
}

/// Whether the lock that `take_lock` has taken is still held.
pub(crate) fn holds(machine: &Machine, outcome: &Outcome) -> bool {
    let (lock, token) = grant(outcome);
    machine.read(&ValidateLock { lock, token }).is_ok_and(|validity| validity.valid)
}

/// Whether the wait has ended with a lock.
pub(crate) fn is_grant(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Lock(locker::Outcome::Acquired(_)))
}
