//! A backup is complete or refused. A restore creates a new cluster from it.

use std::path::{Path, PathBuf};

use willow_node::{Config, Node, RestoreError, is_member, restore};
use willow_storage::vfs::CrashMode;

use crate::support::*;

/// Writes a backup of `node` to a file.
async fn back_up(node: &Node, folder: &Path) -> PathBuf {
    let mut backup = node.backup(vec![]).await.expect("a backup");
    let mut bytes = Vec::new();
    while let Some(part) = backup.next().await.expect("it is read") {
        bytes.extend_from_slice(&part);
    }
    let file = folder.join("backup");
    std::fs::write(&file, bytes).expect("it is written");
    file
}

/// A configuration with small snapshot chunks, so that there are many.
fn config(world: &World) -> Config {
    Config { snapshot_chunk_bytes: 64, ..world.config() }
}

#[tokio::test]
async fn a_restored_cluster_has_all_data_and_gives_out_greater_tokens() {
    let folder = tempfile::tempdir().expect("a folder");
    let old = World::new(1);
    let node = Node::start(config(&old)).await.expect("it starts");
    let locks = take_locks(&node, 0, 50).await;
    let file = back_up(&node, folder.path()).await;
    // These locks are not in the backup, but clients have got their tokens.
    take_locks(&node, 50, 60).await;
    let (revision, cluster) = node.peek(|machine| (machine.revision(), machine.cluster_id()));
    node.shutdown().await;

    let new = World::new(2);
    // Otherwise, both clusters would use the same random numbers.
    let config = Config { entropy: std::sync::Arc::new(Counted::from(1 << 40)), ..config(&new) };
    let restored = restore(&config, &file, "n1:7171", &[]).expect("it is restored");
    assert_eq!(restored.cluster, format!("{cluster:032x}"));
    for _life in 0..3 {
        let node = Node::start(config.clone()).await.expect("it starts");
        assert!(holds_all(&node, &locks));
        assert_ne!(node.peek(willow_core::Machine::cluster_id), cluster);
        let before = node.peek(willow_core::Machine::revision);
        assert!(before.0 > revision.0, "{before:?} after {revision:?}");
        take_lock_number(&node, 1000 + usize::try_from(before.0).expect("64 bits")).await.expect("it takes writes");
        assert!(node.peek(willow_core::Machine::revision) > before);
        new.crash(node, CrashMode::LoseUnsynced);
    }
}

#[tokio::test]
async fn a_damaged_backup_is_refused_before_anything_is_written() {
    let folder = tempfile::tempdir().expect("a folder");
    let old = World::new(1);
    let node = Node::start(config(&old)).await.expect("it starts");
    take_locks(&node, 0, 5).await;
    let file = back_up(&node, folder.path()).await;
    node.shutdown().await;
    let whole = std::fs::read(&file).expect("it is there");
    let damaged = folder.path().join("damaged");
    let new = World::new(2);
    let refused = |bytes: &[u8]| {
        std::fs::write(&damaged, bytes).expect("it is written");
        let error = restore(&config(&new), &damaged, "", &[]).expect_err("it is refused");
        assert!(matches!(error, RestoreError::Backup(_)), "{error}");
    };
    for length in (0..whole.len()).step_by(7) {
        refused(&whole[..length]);
    }
    for at in (0..whole.len()).step_by(11) {
        let mut flipped = whole.clone();
        flipped[at] ^= 0x10;
        refused(&flipped);
    }
    refused(&[&whole[..], &b"x"[..]].concat());
    let older = [b"WLWBKP01", &whole[8..]].concat();
    std::fs::write(&damaged, older).expect("it is written");
    let error = restore(&config(&new), &damaged, "", &[]).expect_err("it is refused").to_string();
    assert!(
        error.contains("it has version 01 of the format, and this build of willow reads only version 02"),
        "{error}"
    );
    restore(&config(&new), &file, "", &[]).expect("the directory is still empty");
    let again = restore(&config(&new), &file, "", &[]).expect_err("now it is not");
    assert!(matches!(again, RestoreError::NotEmpty), "{again}");
}

/// Whenever the computer crashes, the same command can be retried.
#[tokio::test]
async fn an_interrupted_restore_begins_again() {
    let folder = tempfile::tempdir().expect("a folder");
    let old = World::new(1);
    let node = Node::start(config(&old)).await.expect("it starts");
    let locks = take_locks(&node, 0, 20).await;
    let file = back_up(&node, folder.path()).await;
    node.shutdown().await;
    for mode in [CrashMode::KeepAll, CrashMode::LoseUnsynced, CrashMode::Torn] {
        for at in (1..).step_by(3) {
            let new = World::new(at);
            new.vfs.crash_after(at);
            let is_done = restore(&config(&new), &file, "", &[]).is_ok();
            new.vfs.crash(mode);
            if !is_member(&new.vfs, Path::new("data")).expect("the disk works") {
                restore(&config(&new), &file, "", &[]).unwrap_or_else(|error| panic!("{mode:?} after {at}: {error}"));
            }
            let node = Node::start(config(&new)).await.unwrap_or_else(|error| panic!("{mode:?} after {at}: {error}"));
            assert!(holds_all(&node, &locks), "{mode:?} after {at}");
            if is_done {
                break;
            }
        }
    }
}
