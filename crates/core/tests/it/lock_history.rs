//! Locks remember their last holders, in bounded memory.
#![expect(clippy::unwrap_used, reason = "tests")]

use willow_core::{
    LogVersion, limits,
    locker::{
        self, Acquire, Acquired, EndSession, ForceRelease, GrantEnd, LockRequest, Mode, QueryLockHistory, Release,
    },
};

use crate::support::{Logged, check_replay_and_restore, kv};

fn take(logged: &mut Logged, name: &str, owner: &str, ttl_ms: u64) -> Acquired {
    let (locks, owner) = (vec![LockRequest { key_values: kv(name), mode: Mode::Exclusive }], Some(owner.into()));
    logged.call(Acquire { locks, session: None, ttl_ms: Some(ttl_ms), wait_ms: 0, owner, within: Box::default() })
}

fn have(logged: &mut Logged, name: &str, owner: &str, ms: u64) {
    let session = take(logged, name, owner, ms + 1000).session;
    logged.pass(ms);
    logged.call(EndSession { session });
}

fn history(logged: &mut Logged, query: &str) -> Vec<(String, u64, GrantEnd)> {
    let found = logged.read(QueryLockHistory { query: query.parse().unwrap() }).items;
    found.into_iter().map(|past| (past.owner.unwrap().into(), past.held_for_ms, past.end)).collect()
}

#[test]
fn it_is_known_who_had_a_lock_and_how_this_ended() {
    let mut logged = Logged::default();
    let lock = locker::id(&kv("deploy=prod"));
    let session = take(&mut logged, "deploy=prod", "anna", 9000).session;
    logged.pass(1000);
    logged.call(Release { lock, session, token: None });
    take(&mut logged, "deploy=prod", "ben", 2000);
    logged.pass(2500);
    take(&mut logged, "deploy=prod", "cleo", 9000);
    logged.pass(3000);
    logged.call(ForceRelease { lock, by: None, reason: None });
    take(&mut logged, "deploy=prod", "dirk", 9000);
    have(&mut logged, "deploy=test", "other", 400);

    let all = [
        ("dirk", 400, GrantEnd::Held),
        ("cleo", 3000, GrantEnd::Forced),
        ("ben", 2000, GrantEnd::Expired),
        ("anna", 1000, GrantEnd::Released),
    ];
    let all = all.map(|(owner, ms, end)| (owner.to_owned(), ms, end));
    assert_eq!(history(&mut logged, "deploy = \"prod\""), all);
    assert_eq!(history(&mut logged, &format!("@lock = \"{lock}\"")), all);
    assert_eq!(history(&mut logged, "@began_ago_ms >= 4500 and @ended_ago_ms <= 4500"), all[2..3]);
    assert_eq!(history(&mut logged, "@began_ago_ms >= 3600 and @ended_ago_ms <= 3600"), []);
    check_replay_and_restore(&mut logged, 1);
}

#[test]
fn busy_locks_do_not_push_out_one_that_was_held_for_long() {
    let mut logged = Logged::default();
    have(&mut logged, "deploy=prod", "anna", 60_000);
    for _ in 0..limits::PAST_HOLDERS + 5 {
        have(&mut logged, "busy=1", "program", 1);
    }
    assert_eq!(history(&mut logged, "busy = 1 limit 1000").len(), limits::PAST_HOLDERS);
    let long = "x".repeat(1000);
    let orders = limits::LOCK_HISTORY_BYTES / long.len() + 10;
    for order in 0..orders {
        have(&mut logged, &format!("number={order} note={long}"), "program", 1);
    }
    assert_eq!(history(&mut logged, "number = 0"), []);
    assert_eq!(history(&mut logged, &format!("number = {}", orders - 1)).len(), 1);
    assert_eq!(history(&mut logged, "deploy = \"prod\"").len(), 1);
}

#[test]
fn an_older_log_remembers_nobody() {
    let mut logged = Logged::with_version(LogVersion(6));
    have(&mut logged, "deploy=prod", "anna", 1000);
    assert_eq!(history(&mut logged, ""), []);
}
