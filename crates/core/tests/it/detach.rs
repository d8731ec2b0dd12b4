//! A space leaves the machine and goes on in one of its own.

use willow_core::{
    Batch, Command, Envelope, LogVersion, Machine, Outcome, Refusal, Reply, SpaceNumber,
    catalogue::{AddNode, GroupCommand, GroupError, GroupMembers, GroupState},
    detach::Detached,
    locker::{self, Acquire, LockRequest, Mode},
    machine::{self, AddSpace},
    snapshot::Restore,
    space_list::{self, SpaceRecord},
};
use willow_model::Revision;

use crate::support::{EPOCH_MS, Logged, check_replay_and_restore, kv, node_facts};

const TTL_MS: u64 = 1000;
const SPACE: SpaceNumber = SpaceNumber(1);
const GROUP: u32 = 2;

fn add() -> Command {
    machine::Command::AddSpace(AddSpace { space: SPACE, name: "builds".into(), after: Revision(0) }).into()
}

fn detach(group: u32) -> Command {
    machine::Command::DetachSpace { space: SPACE, group }.into()
}

fn lock(key_values: &str, wait_ms: u64) -> Command {
    let locks = vec![LockRequest { key_values: kv(key_values), mode: Mode::Exclusive }];
    Acquire { locks, session: None, ttl_ms: Some(TTL_MS), wait_ms, owner: None, within: Box::default() }.into()
}

fn in_space(command: Command) -> Envelope {
    Envelope { space: SPACE, request_id: None, entropy: 7, command }
}

fn apply_in(machine: &mut Logged, command: Command) -> Reply {
    machine.batch(vec![in_space(command)]).replies.pop().expect("one reply per envelope")
}

fn token(reply: &Reply) -> u64 {
    match reply {
        Ok(Outcome::Lock(locker::Outcome::Acquired(acquired))) => acquired.locks[0].token.0,
        other => panic!("{other:?}"),
    }
}

/// The machine of the new group.
fn taken(machine: &mut Machine) -> Box<Machine> {
    let mut detached = machine.take_detached();
    assert_eq!(detached.len(), 1);
    let Some(Detached::Space(space)) = detached.pop() else { panic!("there is one") };
    space.into_machine()
}

fn restored(machine: &mut Machine) -> Machine {
    let (mut reader, mut restore) = (machine.snapshot_begin(), Restore::default());
    while let Some(chunk) = machine.snapshot_next(&mut reader, 100) {
        restore.push(&chunk).expect("it is the next chunk");
    }
    restore.finish().expect("it is complete")
}

#[test]
fn a_detached_space_goes_on_where_it_was() {
    let mut logged = Logged::default();
    logged.apply(add()).unwrap();
    let held = token(&apply_in(&mut logged, lock("a=1", 0)));
    let Ok(Outcome::Waiting(waiter)) = apply_in(&mut logged, lock("a=1", 60_000)) else { panic!("it is held") };
    logged.apply(detach(GROUP)).unwrap();

    assert_eq!(apply_in(&mut logged, lock("b=1", 0)), Err(Refusal::SpaceMoved { group: GROUP }));
    assert_eq!(logged.apply(detach(GROUP)), Ok(Outcome::Done), "a repeated request changes nothing");
    assert_eq!(logged.apply(detach(9)), Err(Refusal::SpaceMoved { group: GROUP }));
    let remove = machine::Command::RemoveSpace { space: SPACE };
    assert_eq!(logged.apply(remove), Err(Refusal::SpaceMoved { group: GROUP }));
    logged.apply(add()).unwrap();
    assert!(logged.machine.space(SPACE).is_none(), "a late message does not bring it back");

    let mut machine = taken(&mut logged.machine);
    // The other members write the same first snapshot.
    assert_eq!(restored(&mut machine).digest(), machine.digest());
    let mut other = Machine::new(LogVersion::FIRST);
    logged.log.iter().for_each(|batch| drop(other.apply(batch.clone())));
    assert_eq!(taken(&mut other).digest(), machine.digest());

    assert_eq!(machine.now_ms(), EPOCH_MS);
    assert_eq!(machine.next_deadline_ms(), Some(EPOCH_MS + TTL_MS));
    let batch =
        Batch { time_ms: EPOCH_MS + TTL_MS, envelopes: vec![in_space(lock("b=1", 0)), in_space(lock("b=1", 9))] };
    let applied = machine.apply(batch);
    assert!(matches!(&*applied.effects, [willow_core::Effect::Resolve { waiter: first, .. }] if *first == waiter));
    assert!(token(&applied.replies[0]) > held);
    let Ok(Outcome::Waiting(next)) = applied.replies[1] else { panic!("it is held") };
    assert_eq!(next.0 >> 48, u64::from(GROUP), "no other group gives out this id");

    let seed = logged.log.len() as u64;
    check_replay_and_restore(&mut logged, seed);
}

/// The snapshot cannot get the space any more. The next one can be written at once.
#[test]
fn a_snapshot_that_is_being_read_is_cancelled() {
    let mut logged = Logged::default();
    logged.apply(add()).unwrap();
    apply_in(&mut logged, lock("a=1", 0)).unwrap();
    let mut reader = logged.machine.snapshot_begin();
    logged.machine.snapshot_next(&mut reader, 100).unwrap();
    apply_in(&mut logged, lock("b=1", 0)).unwrap();
    assert!(!logged.machine.is_snapshot_cancelled(&reader));
    logged.apply(detach(GROUP)).unwrap();
    assert!(logged.machine.is_snapshot_cancelled(&reader));
    assert_eq!(logged.machine.snapshot_next(&mut reader, 100), None);
    let digest = logged.machine.digest();
    assert_eq!(restored(&mut logged.machine).digest(), digest);
    logged.machine.snapshot_abort(reader);
    let mut machine = taken(&mut logged.machine);
    assert_eq!(machine.space(SPACE).unwrap().locker().len(), 2);
    assert_eq!(restored(&mut machine).digest(), machine.digest());
}

fn record(reply: Reply) -> SpaceRecord {
    match reply {
        Ok(Outcome::Space(record)) => record,
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_catalogue_knows_where_a_space_is() {
    let mut logged = Logged::default();
    for identity in 1..=4 {
        let add = AddNode { identity, facts: node_facts(), is_founder: identity == 1 };
        logged.apply(Command::Catalogue(willow_core::catalogue::Command::Add(add))).unwrap();
    }
    let isolate = |name: &str, nodes: &[u64]| -> Command {
        space_list::Command::Isolate { name: name.into(), nodes: nodes.to_vec() }.into()
    };
    let report = |nodes: &[u64]| {
        let members = GroupMembers { index: 1, nodes: nodes.to_vec() };
        Command::Group(GroupCommand::Report { group: GROUP, members })
    };
    let create: Command = space_list::Command::Create { name: "builds".into(), group: 1 }.into();
    assert_eq!(
        logged.apply(isolate("builds", &[])),
        Err(space_list::Error::NoSuchSpace { name: "builds".into() }.into())
    );
    assert_eq!(logged.apply(isolate("default", &[])), Err(space_list::Error::DefaultStays.into()));
    logged.apply(create.clone()).unwrap();
    assert_eq!(logged.apply(isolate("builds", &[])), Err(space_list::Error::Creating { name: "builds".into() }.into()));
    logged.apply(space_list::Command::Activate { space: SPACE }).unwrap();
    assert_eq!(logged.apply(isolate("builds", &[7])), Err(GroupError::BadNodes.into()));

    let moving = record(logged.apply(isolate("builds", &[])));
    assert_eq!((moving.group, moving.moving_to), (1, Some(GROUP)));
    assert_eq!(record(logged.apply(isolate("builds", &[2, 4]))), moving, "it is the same move");
    let nodes = |logged: &Logged| logged.machine.catalogue().group(GROUP).unwrap().nodes.clone();
    assert_eq!(nodes(&logged), [2, 4]);
    logged.apply(report(&[1, 2, 3])).unwrap();
    let arrived = logged.machine.space_list().get(SPACE).cloned().unwrap();
    assert_eq!((arrived.group, arrived.moving_to), (GROUP, None));
    assert_eq!(record(logged.apply(isolate("builds", &[1]))), arrived, "only its group moves");
    assert_eq!(nodes(&logged), [1]);

    // Its group goes with it.
    logged.apply(space_list::Command::Delete { name: "builds".into() }).unwrap();
    logged.apply(space_list::Command::Forget { space: SPACE, revision: Revision(5) }).unwrap();
    assert_eq!(logged.machine.catalogue().group(GROUP).unwrap().state, GroupState::Removed);
    let next = record(logged.apply(create));
    assert_eq!((next.space, next.group, next.after), (SpaceNumber(2), 1, Revision(5)));
    check_replay_and_restore(&mut logged, 7);
}
