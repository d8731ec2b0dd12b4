//! Logs and snapshots of earlier releases. A newer build must get the same state from them, for ever.
//!
//! Before a release, `RECORD=1 cargo test -p willow-core --test it recorded::` records those of the current version, unless they are
//! there. Never change the file of a version that was released.
#![expect(clippy::disallowed_methods, reason = "recordings are read and written")]

use std::{fs, path::Path};

use serde::{Deserialize, Serialize};
use willow_core::{
    Batch, Command, LogVersion, Machine, SpaceNumber,
    catalogue::{self, AddNode, GroupCommand, GroupMembers},
    locker::{Acquire, LockRequest, Mode},
    machine::{self, AddSpace},
    queue::CreateQueue,
    snapshot::Restore,
    space_list::{self, IsolateQueue, QueueOfSpace},
};
use willow_encoding::{Layout, from_marked_bytes, write_marked};
use willow_model::{Revision, visits};

use crate::script;
use crate::support::{Logged, kv, node_facts, queue::config};

/// A log, and the state after it.
#[derive(Serialize, Deserialize)]
struct Recorded {
    name: String,
    log: Vec<Batch>,
    snapshot: Vec<Vec<u8>>,
    digest: [u8; 32],
}

impl Recorded {
    fn new((name, log): (String, Vec<Batch>)) -> Self {
        visits::use_small_bounds(true);
        let mut machine = Machine::new(LogVersion::FIRST);
        log.iter().for_each(|batch| drop(machine.apply(batch.clone())));
        let mut snapshot = Vec::new();
        let mut reader = machine.snapshot_begin();
        while let Some(chunk) = machine.snapshot_next(&mut reader, 4_000) {
            snapshot.push(chunk);
        }
        Self { name, log, snapshot, digest: machine.digest() }
    }

    fn check(self) {
        // They were recorded with these bounds.
        visits::use_small_bounds(true);
        let Self { name, log, snapshot, digest } = self;
        let mut machine = Machine::new(LogVersion::FIRST);
        log.into_iter().for_each(|batch| drop(machine.apply(batch)));
        assert_eq!(machine.digest(), digest, "{name}: the log gives another state");
        let mut restore = Restore::default();
        snapshot.iter().for_each(|chunk| restore.push(chunk).expect("this build reads it"));
        let mut machine = restore.finish().expect("it is complete");
        assert_eq!(machine.digest(), digest, "{name}: the snapshot gives another state");
    }
}

/// Commands for the catalogue and for spaces, which no script has.
fn spaces() -> (String, Vec<Batch>) {
    let mut logged = Logged::default();
    let mut apply = |command: Command| drop(logged.apply(command));
    for identity in 1..=3 {
        let add = AddNode { identity, facts: node_facts(), is_founder: identity == 1 };
        apply(Command::Catalogue(catalogue::Command::Add(add)));
    }
    for name in ["a", "b"] {
        apply(space_list::Command::Create { name: name.into(), group: 1 }.into());
    }
    apply(space_list::Command::Activate { space: SpaceNumber(1) }.into());
    apply(space_list::Command::Isolate { name: "a".into(), nodes: vec![1, 2] }.into());
    let queue = QueueOfSpace { space: SpaceNumber::DEFAULT, queue: "builds".into() };
    apply(space_list::Command::IsolateQueue(IsolateQueue { queue, name: "q".into(), nodes: vec![] }).into());
    let members = GroupMembers { index: 3, nodes: vec![1, 2, 3] };
    apply(Command::Group(GroupCommand::Report { group: 2, members }));
    apply(space_list::Command::Delete { name: "b".into() }.into());
    apply(space_list::Command::Forget { space: SpaceNumber(2), revision: Revision(70) }.into());
    apply(Command::Catalogue(catalogue::Command::Remove { node: 3 }));

    for space in [5, 6] {
        let (space, after) = (SpaceNumber(space), Revision(space));
        apply(machine::Command::AddSpace(AddSpace { space, name: "x".into(), after }).into());
    }
    apply(CreateQueue { name: "builds".into(), key_values: Some(kv("a=1")), config: config() }.into());
    let locks = vec![LockRequest { key_values: kv("a=1 b=2"), mode: Mode::Shared }];
    apply(
        Acquire {
            locks,
            session: None,
            ttl_ms: Some(5_000),
            wait_ms: 0,
            owner: Some("me".into()),
            within: Box::default(),
        }
        .into(),
    );
    apply(machine::Command::DetachSpace { space: SpaceNumber(5), group: 9 }.into());
    apply(machine::Command::RemoveSpace { space: SpaceNumber(6) }.into());
    ("spaces".to_owned(), logged.log)
}

#[test]
fn failure_28_recordings_of_all_releases_give_the_same_state() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recorded");
    let current = folder.join(env!("CARGO_PKG_VERSION"));
    if std::env::var_os("RECORD").is_some() && !current.exists() {
        let logs = [
            script::logs("limiter", &mut script::limiter::Vocabulary::default),
            script::logs("locker", &mut script::locker::Vocabulary::default),
            script::logs("queue", &mut script::queue::Vocabulary::default),
            vec![spaces()],
        ];
        let recorded: Vec<Recorded> = logs.into_iter().flatten().map(Recorded::new).collect();
        let bytes = write_marked(Layout::Growing, Vec::new(), &recorded).expect("it can be encoded").bytes;
        fs::create_dir_all(&folder).expect("a folder");
        fs::write(&current, bytes).expect("it is written");
    }
    let files = fs::read_dir(&folder).expect("there are recordings");
    let paths = files.map(|file| file.expect("it can be read").path());
    let mut versions: Vec<_> = paths.filter(|path| path.is_file()).collect();
    versions.sort();
    for version in &versions {
        let bytes = fs::read(version).expect("it can be read");
        let recorded: Vec<Recorded> = from_marked_bytes(&bytes).expect("this build reads it");
        recorded.into_iter().for_each(Recorded::check);
    }
    assert!(versions.contains(&current), "record this version: see above");
}
