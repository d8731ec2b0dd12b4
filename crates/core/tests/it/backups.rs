//! A new cluster that begins with spaces of several groups.

use willow_core::access::AccessControl;
use willow_core::{
    Command, Envelope, LogVersion, Machine, Outcome, SpaceNumber,
    catalogue::{self, AddNode, CreateGroup, GroupCommand, GroupOrigin},
    command::Initialize,
    detach::Detached,
    locker::{self, Acquire, LockRequest, Mode},
    machine::{self, AddSpace},
    snapshot::{
        Restore,
        backup::{self, GroupFacts, NewCluster},
    },
    space_list::RestoredSpace,
};
use willow_model::Revision;

use crate::support::{EPOCH_MS, Logged, kv, node_facts};

fn add(number: u64, after: u64) -> Command {
    let (space, name) = (SpaceNumber(number), format!("space-{number}").into());
    machine::Command::AddSpace(AddSpace { space, name, after: Revision(after) }).into()
}

/// Takes a lock. Returns its token.
fn lock(logged: &mut Logged, space: u64, name: &str) -> u64 {
    let locks = vec![LockRequest { key_values: kv(name), mode: Mode::Exclusive }];
    let command =
        Acquire { locks, session: None, ttl_ms: None, wait_ms: 0, owner: None, within: Box::default() }.into();
    let envelope = Envelope { space: SpaceNumber(space), request_id: None, entropy: 7, command };
    match logged.batch(vec![envelope]).replies.pop() {
        Some(Ok(Outcome::Lock(locker::Outcome::Acquired(acquired)))) => acquired.locks[0].token.0,
        other => panic!("{other:?}"),
    }
}

/// The snapshot of a group as it stands in a backup.
fn back_up(machine: &mut Machine) -> (GroupFacts, Vec<Vec<u8>>) {
    let mut reader = machine.snapshot_begin();
    let mut chunks: Vec<_> = std::iter::from_fn(|| machine.snapshot_next(&mut reader, 100)).collect();
    let (facts, default) = backup::split_first(&chunks[0]).expect("a first chunk");
    chunks[0] = default;
    chunks.retain(|chunk| !backup::is_of_group(chunk));
    (facts, chunks)
}

fn restore(chunks: impl IntoIterator<Item = Vec<u8>>) -> Machine {
    let mut restore = Restore::default();
    chunks.into_iter().for_each(|chunk| restore.push(&chunk).expect("the next chunk"));
    restore.finish().expect("a machine")
}

#[test]
fn spaces_of_several_groups_continue_in_one_machine() {
    let (mut one, mut five) = (Logged::default(), Logged::default());
    one.apply(add(3, 0)).unwrap();
    one.apply(add(2, 1000)).unwrap();
    let detach = machine::Command::DetachSpace { space: SpaceNumber(2), group: 5 };
    one.apply(Command::from(detach)).unwrap();
    let Some(Detached::Space(detached)) = one.machine.take_detached().pop() else { panic!("it leaves") };
    five.machine = *detached.into_machine();
    lock(&mut one, 0, "a=1");
    lock(&mut one, 3, "a=1");
    let newest = lock(&mut five, 2, "a=1");
    assert!(newest > 1000);
    assert_eq!(five.machine.highest_revision(), Revision(newest));

    let (facts, mut chunks) = back_up(&mut one.machine);
    let (facts_of_five, of_five) = back_up(&mut five.machine);
    assert_eq!(facts, GroupFacts { time_ms: EPOCH_MS, log_version: LogVersion::NEWEST, last_waiter: 0 });
    assert_eq!(facts_of_five, GroupFacts { last_waiter: 5 << 48, ..facts });
    // Group 5 has nothing in its space `default`, so its only chunk is left out.
    chunks.extend(of_five.into_iter().skip(1));
    let starts: Vec<_> = chunks.iter().filter_map(|chunk| backup::space_start(chunk).unwrap()).collect();
    let found: Vec<_> = starts.iter().map(|start| (start.space.0, &*start.name, start.revision.0)).collect();
    let revision = |logged: &Logged, space| logged.machine.space(SpaceNumber(space)).unwrap().revision().0;
    let expected =
        [(0, "default", revision(&one, 0)), (3, "space-3", revision(&one, 3)), (2, "space-2", revision(&five, 2))];
    assert_eq!(found, expected);

    let to = Initialize { cluster: 9, secret: [3; 32] };
    let new = NewCluster::new(&to, LogVersion::NEWEST, facts_of_five.last_waiter, Revision(5000)).unwrap();
    chunks.iter().for_each(|chunk| backup::check(chunk).unwrap());
    let mut restored = Logged::default();
    restored.machine = restore(chunks.into_iter().map(|chunk| new.convert(chunk).unwrap()));
    assert_eq!(restored.machine.cluster_id(), 9);
    for space in [0, 2, 3] {
        assert_eq!(restored.machine.space(SpaceNumber(space)).unwrap().locker().len(), 1);
        assert!(lock(&mut restored, space, "b=1") > 5000);
    }
    // The machine does not know that this space was in another group. So it can be removed here.
    let remove = machine::Command::RemoveSpace { space: SpaceNumber(2) };
    let removed = restored.apply(Command::from(remove));
    assert!(matches!(removed, Ok(Outcome::SpaceRemoved { .. })), "{removed:?}");
    restored.apply(add(4, 0)).unwrap();
    assert!(lock(&mut restored, 4, "a=1") > 5000, "as if it was deleted in the old cluster");
}

#[test]
fn the_catalogue_lists_the_spaces_and_gives_new_groups_new_numbers() {
    let to = Initialize { cluster: 9, secret: [3; 32] };
    let space = |(number, name): (u64, &str)| RestoredSpace {
        space: SpaceNumber(number),
        name: name.into(),
        made_for: None,
        role: None,
        planned: None,
    };
    let spaces = || [(0, "default"), (4, "a")].into_iter().map(space);
    for (last_waiter, next_group) in [(7, 2), ((5 << 48) + 7, 6)] {
        let new = NewCluster::new(&to, LogVersion::NEWEST, last_waiter, Revision(70)).unwrap();
        let mut catalogue = Logged::default();
        catalogue.machine = new.catalogue(spaces(), 1, SpaceNumber(6), AccessControl::default());
        let list = catalogue.machine.space_list();
        let listed: Vec<_> = list.iter().map(|record| (&*record.name, record.space.0, record.group)).collect();
        assert_eq!(listed, [("a", 4, 1)]);
        assert_eq!(list.deleted_revision(), Revision(70));
        assert_eq!(list.last_number(), SpaceNumber(6), "rows may still name a space that was not restored");
        let node = AddNode { identity: 1, facts: node_facts(), is_founder: true };
        catalogue.apply(Command::Catalogue(catalogue::Command::Add(node))).unwrap();
        let create = CreateGroup { key: 1, nodes: vec![1], origin: GroupOrigin::Empty, pin: true };
        let created = catalogue.apply(Command::Group(GroupCommand::Create(create)));
        assert!(matches!(&created, Ok(Outcome::Group(group)) if group.group == next_group), "{created:?}");
    }
}

#[test]
fn a_backup_without_the_space_default_begins_with_an_empty_one() {
    let mut logged = Logged::default();
    logged.apply(add(1, 0)).unwrap();
    lock(&mut logged, 0, "a=1");
    lock(&mut logged, 1, "a=1");
    let to = Initialize { cluster: 9, secret: [3; 32] };
    let new = NewCluster::new(&to, LogVersion::NEWEST, 0, Revision(70)).unwrap();
    let (facts, chunks) = back_up(&mut logged.machine);
    let is_other = |chunk: &&Vec<u8>| backup::space_start(chunk).unwrap().is_none_or(|start| start.space.0 != 1);
    let others = chunks.iter().skip_while(is_other).map(|chunk| new.convert(chunk.clone()).unwrap());
    let machine = restore(std::iter::once(new.empty_default(facts.time_ms)).chain(others));
    assert_eq!((machine.locker().len(), machine.now_ms()), (0, facts.time_ms));
    assert_eq!(machine.space(SpaceNumber(1)).unwrap().locker().len(), 1);
    assert_eq!(machine.revision(), Revision(70));
}

#[test]
fn damaged_chunks_and_newer_logs_are_refused() {
    let mut logged = Logged::default();
    lock(&mut logged, 0, "a=1");
    let mut reader = logged.machine.snapshot_begin();
    let first = logged.machine.snapshot_next(&mut reader, 100).unwrap();
    assert!(backup::check(&first).is_err(), "the first chunk of a snapshot does not belong into a backup");
    let mut rows = logged.machine.snapshot_next(&mut reader, 100).unwrap();
    assert!(backup::split_first(&rows).is_err());
    backup::check(&rows).unwrap();
    rows.pop();
    assert!(backup::check(&rows).is_err());
    let to = Initialize { cluster: 9, secret: [3; 32] };
    let newer = LogVersion(LogVersion::NEWEST.0 + 1);
    let error = NewCluster::new(&to, newer, 0, Revision(0)).unwrap_err().to_string();
    assert!(error.contains("start a newer version"), "{error}");
}
