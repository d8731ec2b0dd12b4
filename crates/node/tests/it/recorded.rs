//! Data directories of earlier releases. A newer build must always be able to open them.
//!
//! Before a release, `RECORD=1 cargo test -p willow-node --test it recorded::` records one of the current version, unless it is there.
//! Never change the directory of a version that was released.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use willow_core::SpaceNumber;
use willow_core::locker::GetLock;
use willow_model::KeyValues;
use willow_node::{Caller, Config, Node, SpaceRead};
use willow_storage::vfs::StdVfs;

use crate::support::*;

/// The locks in each space. The first ones are in a snapshot, and the others only in the log.
const LOCKS: [&str; 4] = ["a", "b", "c", "d"];

fn config(world: &World, dir: &Path) -> Config {
    Config { data_dir: dir.into(), vfs: Arc::new(StdVfs), ..world.config() }
}

async fn lock(node: &Node, space: SpaceNumber, name: &str) {
    let proposed = node.propose_in(space, take_lock(name), None, Caller::default()).await;
    proposed.expect("there is a leader").outcome().await.expect("nobody has the lock");
}

async fn holds(node: &Node, space: SpaceNumber, name: &str) -> bool {
    let lock = willow_core::locker::id(&KeyValues::user([("name", name)]).expect("a valid name"));
    let read = SpaceRead { space, read: GetLock { lock }.into(), seed: 0, is_stale: false };
    node.read_in(read).await.expect("there is a leader").is_ok()
}

/// The space that has a Raft group of its own.
async fn isolated(node: &Node) -> Option<SpaceNumber> {
    let spaces = node.spaces().await.expect("there is a leader");
    spaces.iter().find(|space| &*space.name == "isolated" && space.group > 1).map(|space| space.space)
}

async fn record(world: &World, dir: &Path) {
    let node = Node::start(config(world, dir)).await.expect("it starts");
    let spaces = [SpaceNumber::DEFAULT, node.create_space("isolated", None).await.expect("the name is free").space];
    for name in &LOCKS[..2] {
        for space in spaces {
            lock(&node, space, name).await;
        }
    }
    node.isolate_space("isolated", &[], None).await.expect("it moves");
    while isolated(&node).await.is_none() {
        world.clock.advance(50);
        tokio::task::yield_now().await;
    }
    node.snapshot().await.expect("it is written");
    for name in &LOCKS[2..] {
        for space in spaces {
            lock(&node, space, name).await;
        }
    }
    node.shutdown().await;
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a folder");
    for entry in fs::read_dir(from).expect("it can be read") {
        let (path, to) = entry.map(|entry| (entry.path(), to.join(entry.file_name()))).expect("it can be read");
        if path.is_dir() {
            copy(&path, &to);
        } else {
            fs::copy(&path, &to).expect("it can be copied");
        }
    }
}

#[tokio::test]
async fn a_node_goes_on_with_the_data_of_each_release() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recorded");
    let current = folder.join(env!("CARGO_PKG_VERSION"));
    if std::env::var_os("RECORD").is_some() && !current.exists() {
        record(&World::new(1), &current).await;
    }
    assert!(current.exists(), "record this version: see above");
    for release in fs::read_dir(&folder).expect("there are recordings") {
        let release = release.expect("it can be read").path();
        let dir = tempfile::tempdir().expect("a folder");
        copy(&release, dir.path());
        let node = Node::start(config(&World::new(2), dir.path())).await.expect("it starts");
        let isolated = isolated(&node).await.expect("it has its own group");
        for name in LOCKS {
            for space in [SpaceNumber::DEFAULT, isolated] {
                assert!(holds(&node, space, name).await, "{}: {name} in {space:?}", release.display());
            }
        }
        lock(&node, isolated, "new").await;
        node.shutdown().await;
    }
}
