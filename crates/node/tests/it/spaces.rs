//! Spaces on a node: they are created, used and deleted, and survive a restart and a backup.

use willow_core::locker::{self, GetLock};
use willow_core::space_list::{Error, SpaceState};
use willow_core::{Command, LogVersion, Outcome, Refusal, SpaceNumber};
use willow_model::KeyValues;
use willow_node::{Caller, Config, Node, ProposeError, restore};
use willow_storage::vfs::CrashMode;

use crate::support::*;

/// Longer than any test.
const WAIT_MS: u64 = 250_000;

async fn propose_in(node: &Node, space: SpaceNumber, command: Command) -> Result<Outcome, ProposeError> {
    node.propose_in(space, command, None, Caller::default()).await?.outcome().await
}

fn token(outcome: &Outcome) -> u64 {
    match outcome {
        Outcome::Lock(locker::Outcome::Acquired(acquired)) => acquired.locks[0].token.0,
        other => panic!("{other:?}"),
    }
}

fn holds(node: &Node, space: SpaceNumber, name: &str) -> bool {
    let lock = locker::id(&KeyValues::user([("name", name)]).expect("a valid name"));
    node.peek(|machine| machine.space(space).is_some_and(|space| space.read(&GetLock { lock }).is_ok()))
}

#[tokio::test]
async fn a_space_is_created_used_and_deleted_and_its_tokens_never_return() {
    let world = World::new(1);
    let node = Node::start(world.config()).await.unwrap();
    let team = node.create_space("team", None).await.unwrap();
    assert_eq!(team.state, SpaceState::Active);
    let taken = ProposeError::Refused(Refusal::SpaceList(Error::AlreadyExists { name: "team".into() }));
    assert_eq!(node.create_space("team", None).await, Err(taken));
    assert_eq!(node.find_space("team", None).await, Ok(Some(team.space)));
    assert_eq!(node.find_space("default", None).await, Ok(Some(SpaceNumber::DEFAULT)));
    assert_eq!(node.find_space("other", None).await, Ok(None));

    let old = token(&propose_in(&node, team.space, take_lock("a")).await.unwrap());
    propose_in(&node, SpaceNumber::DEFAULT, take_lock("a")).await.expect("another space has its own locks");
    let waiting = {
        let node = node.clone();
        tokio::spawn(async move { propose_in(&node, team.space, wait_for("a", WAIT_MS)).await })
    };
    world.pass_until(|| node.peek(|machine| machine.space(team.space).is_some_and(|space| space.waiting() == 1))).await;

    node.delete_space("team", None).await.unwrap();
    assert_eq!(node.find_space("team", None).await, Ok(None));
    let gone = Err(ProposeError::Refused(Refusal::NoSuchSpace));
    assert_eq!(waiting.await.unwrap(), gone, "its waiting callers are sent away");
    assert_eq!(propose_in(&node, team.space, take_lock("b")).await, gone);

    let again = node.create_space("team", None).await.unwrap();
    assert_ne!(again.space, team.space);
    assert!(token(&propose_in(&node, again.space, take_lock("a")).await.unwrap()) > old);
    let names: Vec<_> = node.spaces().await.unwrap().into_iter().map(|space| space.name).collect();
    assert_eq!(names, ["default".into(), "team".into()]);
    node.shutdown().await;
}

#[tokio::test]
async fn spaces_survive_a_crash_and_a_backup_has_them_all() {
    let folder = tempfile::tempdir().unwrap();
    let old = World::new(1);
    let config = Config { snapshot_chunk_bytes: 64, ..old.config() };
    let mut node = Node::start(config.clone()).await.unwrap();
    let (a, b) = (node.create_space("a", None).await.unwrap().space, node.create_space("b", None).await.unwrap().space);
    let before = token(&propose_in(&node, a, take_lock("x")).await.unwrap());
    for _life in 0..2 {
        old.crash(node, CrashMode::LoseUnsynced);
        node = Node::start(config.clone()).await.unwrap();
        assert!(holds(&node, a, "x") && !holds(&node, b, "x") && !holds(&node, SpaceNumber::DEFAULT, "x"));
        // The second life begins from a snapshot.
        node.snapshot().await.unwrap();
    }
    let mut backup = node.backup(vec![]).await.unwrap();
    let mut bytes = Vec::new();
    while let Some(part) = backup.next().await.unwrap() {
        bytes.extend_from_slice(&part);
    }
    let file = folder.path().join("backup");
    std::fs::write(&file, bytes).unwrap();
    node.shutdown().await;

    let new = World::new(2);
    let config = Config { entropy: std::sync::Arc::new(Counted::from(1 << 40)), ..new.config() };
    restore(&config, &file, "n1:7171", &[]).unwrap();
    for life in ["y", "z"] {
        let node = Node::start(config.clone()).await.unwrap();
        assert_eq!(node.find_space("a", None).await, Ok(Some(a)));
        assert_eq!(node.find_space("b", None).await, Ok(Some(b)));
        assert!(holds(&node, a, "x"));
        assert!(token(&propose_in(&node, b, take_lock(life)).await.unwrap()) > before);
        node.shutdown().await;
    }
}

#[tokio::test]
async fn a_newer_build_raises_the_version_of_the_log_and_an_older_one_then_refuses_it() {
    let world = World::new(1);
    let newer = Config { log_version: LogVersion(LogVersion::NEWEST.0 + 1), ..world.config() };
    let version = |node: &Node| node.peek(willow_core::Machine::version);
    let node = Node::start(world.config()).await.unwrap();
    world.pass_until(|| version(&node) == LogVersion::NEWEST).await;
    node.shutdown().await;
    drop(node);
    let node = Node::start(newer.clone()).await.unwrap();
    world.pass_until(|| version(&node) == newer.log_version).await;
    node.shutdown().await;
    drop(node);

    let error = Node::start(world.config()).await.expect_err("an older build does not understand this log").to_string();
    assert!(error.contains("start a newer version"), "{error}");
}
