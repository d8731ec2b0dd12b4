//! Several spaces in one machine: each is a world of its own, and nothing that is stored makes an entry long.

use willow_core::{
    Batch, Command, Effect, Envelope, LogVersion, Machine, Outcome, Refusal, Reply, SpaceNumber,
    catalogue::{self, AddNode, NodeFacts},
    limits,
    locker::{self, Acquire, LockRequest, Mode},
    machine::{self, AddSpace},
    snapshot::Restore,
};
use willow_model::Revision;

use crate::support::{EPOCH_MS, Logged, check_replay_and_restore, kv};

const TTL_MS: u64 = 1000;

fn add(number: u64, after: u64) -> Command {
    machine::Command::AddSpace(AddSpace {
        space: SpaceNumber(number),
        name: format!("space-{number}").into(),
        after: Revision(after),
    })
    .into()
}

fn remove(number: u64) -> Command {
    machine::Command::RemoveSpace { space: SpaceNumber(number) }.into()
}

fn lock(key_values: &str, wait_ms: u64) -> Command {
    let locks = vec![LockRequest { key_values: kv(key_values), mode: Mode::Exclusive }];
    Acquire { locks, session: None, ttl_ms: Some(TTL_MS), wait_ms, owner: None, within: Box::default() }.into()
}

fn envelope(space: u64, command: Command) -> Envelope {
    Envelope { space: SpaceNumber(space), request_id: None, entropy: 7, command }
}

/// Applies one command in a space.
fn apply_in(logged: &mut Logged, space: u64, command: Command) -> Reply {
    logged.batch(vec![envelope(space, command)]).replies.pop().expect("one reply per envelope")
}

fn token(reply: &Reply) -> u64 {
    match reply {
        Ok(Outcome::Lock(locker::Outcome::Acquired(acquired))) => acquired.locks[0].token.0,
        other => panic!("{other:?}"),
    }
}

fn locks_in(machine: &Machine, space: u64) -> usize {
    machine.space(SpaceNumber(space)).expect("it is there").locker().len()
}

#[test]
fn the_same_lock_can_be_held_once_in_each_space() {
    let mut logged = Logged::default();
    for space in [3, 5] {
        assert_eq!(logged.apply(add(space, 0)), Ok(Outcome::Done));
    }
    for space in [0, 3, 5] {
        assert!(apply_in(&mut logged, space, lock("a=1", 0)).is_ok());
        assert!(matches!(apply_in(&mut logged, space, lock("a=1", 0)), Err(Refusal::Lock(locker::Error::Held { .. }))));
    }
    assert_eq!(apply_in(&mut logged, 4, lock("a=1", 0)), Err(Refusal::NoSuchSpace));
    logged.pass(TTL_MS);
    assert!([0, 3, 5].iter().all(|space| locks_in(&logged.machine, *space) == 0), "every lease has ended");
    for seed in 0..12 {
        check_replay_and_restore(&mut logged, seed);
    }
}

#[test]
fn waits_of_different_spaces_are_told_apart() {
    let mut logged = Logged::default();
    logged.apply(add(1, 0)).unwrap();
    let mut waiters = Vec::new();
    for space in [0, 1] {
        apply_in(&mut logged, space, lock("a=1", 0)).unwrap();
        let Ok(Outcome::Waiting(waiter)) = apply_in(&mut logged, space, lock("a=1", 60_000)) else { panic!("held") };
        waiters.push(waiter);
    }
    assert_ne!(waiters[0], waiters[1]);
    logged.pass(TTL_MS);
    let mut resolved: Vec<_> = logged.take_resolved().into_iter().map(|(waiter, _)| waiter).collect();
    resolved.sort_unstable();
    assert_eq!(resolved, waiters);
    check_replay_and_restore(&mut logged, 4);
}

#[test]
fn an_entry_touches_only_the_spaces_that_it_is_about() {
    let mut machine = Machine::new(LogVersion::NEWEST);
    machine.apply(Batch { time_ms: EPOCH_MS, envelopes: vec![envelope(0, add(1, 0)), envelope(0, add(2, 0))] });
    machine.apply(Batch { time_ms: EPOCH_MS + 50, envelopes: vec![envelope(2, lock("a=1", 0))] });
    let now_ms = |number| machine.space(SpaceNumber(number)).unwrap().now_ms();
    assert_eq!([now_ms(1), now_ms(2)], [EPOCH_MS, EPOCH_MS + 50]);
    assert_eq!(machine.next_deadline_ms(), Some(EPOCH_MS + 50 + TTL_MS));
}

/// If leases end in more spaces than one entry handles, the others follow in the next entries.
#[test]
fn deadlines_of_many_spaces_take_several_entries() {
    let mut machine = Machine::new(LogVersion::NEWEST);
    let spaces = 1..=2 * limits::SPACES_DUE as u64;
    let begin = spaces.clone().flat_map(|space| [envelope(0, add(space, 0)), envelope(space, lock("a=1", 0))]);
    machine.apply(Batch { time_ms: EPOCH_MS, envelopes: begin.collect() });
    let held = |machine: &Machine| spaces.clone().map(|space| locks_in(machine, space)).sum::<usize>();
    let mut seen = vec![held(&machine)];
    while machine.next_deadline_ms().is_some_and(|at_ms| at_ms <= EPOCH_MS + TTL_MS) {
        machine.apply(Batch { time_ms: EPOCH_MS + TTL_MS, envelopes: vec![] });
        seen.push(held(&machine));
    }
    assert_eq!(seen, [2 * limits::SPACES_DUE, limits::SPACES_DUE, 0]);
}

#[test]
fn a_new_space_goes_on_after_the_tokens_of_deleted_ones() {
    let mut logged = Logged::default();
    logged.apply(add(1, 0)).unwrap();
    let old = token(&apply_in(&mut logged, 1, lock("a=1", 0)));
    let Ok(Outcome::SpaceRemoved { revision }) = logged.apply(remove(1)) else { panic!("it was there") };
    assert!(revision.0 >= old);
    assert_eq!(logged.apply(remove(1)), Ok(Outcome::SpaceRemoved { revision }), "a repeat gets the same answer");
    assert_eq!(apply_in(&mut logged, 1, lock("a=1", 0)), Err(Refusal::NoSuchSpace));
    logged.apply(add(2, revision.0)).unwrap();
    assert!(token(&apply_in(&mut logged, 2, lock("a=1", 0))) > old);
    for seed in 0..8 {
        check_replay_and_restore(&mut logged, seed);
    }
}

/// The node sends the waiting callers of a removed space away, and drops it.
/// The leader may repeat a command that it could not confirm.
#[test]
fn a_late_repeat_that_adds_a_space_again_brings_no_token_back() {
    let mut logged = Logged::default();
    apply_in(&mut logged, 0, add(3, 0)).unwrap();
    let before = token(&apply_in(&mut logged, 3, lock("a=1", 0)));
    apply_in(&mut logged, 0, remove(3)).unwrap();
    apply_in(&mut logged, 0, add(3, 0)).unwrap();
    assert!(token(&apply_in(&mut logged, 3, lock("a=1", 0))) > before);
}

#[test]
fn a_removed_space_is_given_to_the_node_with_its_waits() {
    let mut logged = Logged::default();
    logged.apply(add(1, 0)).unwrap();
    apply_in(&mut logged, 1, lock("a=1", 0)).unwrap();
    let Ok(Outcome::Waiting(waiter)) = apply_in(&mut logged, 1, lock("a=1", 60_000)) else { panic!("held") };
    logged.apply(remove(1)).unwrap();
    let removed = logged.machine.take_removed();
    assert_eq!(removed.iter().flat_map(|other| other.space().waiters()).collect::<Vec<_>>(), [waiter]);
    assert_eq!(logged.machine.next_deadline_ms(), None);
}

/// A snapshot shows the state at its beginning: with spaces that were removed since, and without new ones.
#[test]
fn a_snapshot_keeps_a_removed_space_until_it_has_read_it() {
    let mut logged = Logged::default();
    for space in 1..=3 {
        logged.apply(add(space, 0)).unwrap();
        apply_in(&mut logged, space, lock("a=1", 0)).unwrap();
    }
    let before = logged.machine.digest();
    let mut reader = logged.machine.snapshot_begin();
    apply_in(&mut logged, 2, lock("b=2", 0)).unwrap();
    logged.apply(remove(2)).unwrap();
    logged.apply(remove(3)).unwrap();
    logged.apply(add(4, 0)).unwrap();
    assert!(logged.machine.take_removed().is_empty(), "the snapshot still needs them");
    let mut restore = Restore::default();
    while let Some(chunk) = logged.machine.snapshot_next(&mut reader, 100) {
        restore.push(&chunk).unwrap();
    }
    assert_eq!(restore.finish().unwrap().digest(), before);
    assert_eq!(logged.machine.take_removed().len(), 2);

    // One that is given up also lets them go.
    let reader = logged.machine.snapshot_begin();
    logged.apply(remove(1)).unwrap();
    logged.machine.snapshot_abort(reader);
    assert_eq!(logged.machine.take_removed().len(), 1);
}

/// A new leader does not know any caller, in whichever space it waits.
#[test]
fn a_new_leader_sets_the_waits_of_all_spaces_aside() {
    let mut logged = Logged::default();
    for space in [0, 1, 2] {
        if space > 0 {
            logged.apply(add(space, 0)).unwrap();
        }
        apply_in(&mut logged, space, lock("a=1", 0)).unwrap();
        assert!(matches!(apply_in(&mut logged, space, lock("a=1", 60_000)), Ok(Outcome::Waiting(_))));
    }
    logged.new_leader();
    logged.pass(TTL_MS);
    assert!([0, 1, 2].iter().all(|space| logged.machine.space(SpaceNumber(*space)).unwrap().waiting() == 1));
    assert_eq!(logged.take_resolved(), [], "nobody gets a lock while its caller is away");
    logged.pass(limits::CALLER_RETURNS_MS);
    logged.pass(limits::CALLER_AWAY_MS);
    assert_eq!(logged.take_resolved().len(), 3);
    check_replay_and_restore(&mut logged, 9);
}

fn add_node(identity: u128, log_version: u32) -> Command {
    let facts = NodeFacts { log_version: LogVersion(log_version), ..NodeFacts::default() };
    Command::Catalogue(catalogue::Command::Add(AddNode { identity, facts, is_founder: identity == 1 }))
}

#[test]
fn the_version_of_the_log_rises_when_every_node_can_follow() {
    let raise = |to| Command::from(machine::Command::RaiseVersion { to: LogVersion(to) });
    let mut logged = Logged::with_version(LogVersion::FIRST);
    assert!(logged.apply(add_node(1, 3)).is_ok() && logged.apply(add_node(2, 2)).is_ok());
    assert_eq!(logged.apply(raise(3)), Err(Refusal::NodeTooOld { version: LogVersion(3) }));
    assert_eq!(logged.machine.version(), LogVersion::FIRST);
    assert_eq!(logged.apply(raise(2)), Ok(Outcome::Done));
    assert_eq!(logged.apply(raise(1)), Ok(Outcome::Done));
    assert_eq!(logged.machine.version(), LogVersion(2), "it never goes back");
    let refused = logged.apply(add_node(3, 1));
    assert_eq!(refused, Err(Refusal::Catalogue(catalogue::Error::TooOld { version: LogVersion(2) })));

    // A build that knows only the first version refuses both the log and the snapshot.
    let raising = logged.log.iter().filter(|batch| LogVersion::FIRST.check(batch).is_err());
    assert_eq!(raising.count(), 2);
    let mut reader = logged.machine.snapshot_begin();
    let first = logged.machine.snapshot_next(&mut reader, 1000).unwrap();
    let error = Restore::new(LogVersion::FIRST).push(&first).unwrap_err();
    assert!(error.to_string().contains("start a newer version"), "{error}");
    assert!(Restore::new(LogVersion(2)).push(&first).is_ok());
}

#[test]
fn effects_of_other_spaces_reach_the_node() {
    let mut logged = Logged::default();
    logged.apply(add(1, 0)).unwrap();
    apply_in(&mut logged, 1, lock("a=1", 0)).unwrap();
    apply_in(&mut logged, 1, lock("a=1", 60_000)).unwrap();
    logged.now_ms += TTL_MS;
    let applied = logged.batch(vec![envelope(0, lock("b=1", 0))]);
    assert!(matches!(&*applied.effects, [Effect::Resolve { reply: Ok(_), .. }]), "{:?}", applied.effects);
}
