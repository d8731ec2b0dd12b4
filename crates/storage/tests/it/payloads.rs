//! The payload store, also on a disk that crashes, fails or is damaged.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use willow_storage::payloads::{Hold, PayloadId, PayloadOptions, PayloadStore};
use willow_storage::vfs::{CrashMode, FaultVfs, Op};
use willow_storage::{IoError, PayloadError};

fn open(vfs: &FaultVfs) -> PayloadStore {
    PayloadStore::open(Arc::new(vfs.for_process()), Path::new("/data/payloads"), PayloadOptions::small()).unwrap()
}

/// Nine of these fill a file.
fn payload(number: u8) -> Arc<[u8]> {
    vec![number; 1100].into()
}

fn id(number: u8) -> PayloadId {
    PayloadId::of(&payload(number))
}

fn put(store: &PayloadStore, numbers: Range<u8>) -> Hold {
    let mut hold = store.hold();
    numbers.for_each(|number| store.put(id(number), payload(number), &mut hold));
    hold
}

fn hold(store: &PayloadStore, numbers: impl Iterator<Item = u8>) -> Hold {
    let mut hold = store.hold();
    hold.add(&numbers.map(id).collect::<Vec<_>>());
    hold
}

fn collect(store: &PayloadStore) -> Result<(), IoError> {
    store.begin_sweep().free_unheld();
    while store.reclaim()? {}
    Ok(())
}

/// Those that cannot be read.
fn unreadable(store: &PayloadStore, numbers: impl Iterator<Item = u8>) -> Vec<u8> {
    numbers.filter(|number| store.read(id(*number)).map(|bytes| assert_eq!(bytes, payload(*number))).is_err()).collect()
}

fn files(vfs: &FaultVfs, extension: &str) -> Vec<PathBuf> {
    vfs.paths().into_iter().filter(|path| path.extension().is_some_and(|found| found == extension)).collect()
}

/// A disk with the payloads 0 to 35, in four sealed files.
fn filled() -> FaultVfs {
    let vfs = FaultVfs::new(1);
    let store = open(&vfs);
    let _held = put(&store, 0..36);
    store.flush().unwrap();
    assert_eq!((files(&vfs, "pay").len(), files(&vfs, "idx").len()), (4, 4));
    vfs
}

#[test]
fn a_crash_at_any_operation_loses_no_flushed_payload() {
    for mode in [CrashMode::KeepAll, CrashMode::LoseUnsynced, CrashMode::Torn] {
        for at in 1.. {
            let (vfs, mut durable) = (FaultVfs::new(at), 0);
            let store = open(&vfs);
            vfs.crash_after(at);
            let mut work = || {
                let mut kept = store.hold();
                for start in [0, 10, 20, 30] {
                    let all = put(&store, start..start + 10);
                    store.flush()?;
                    durable = start + 10;
                    kept.add(&(start..durable).step_by(5).map(id).collect::<Vec<_>>());
                    drop(all);
                    collect(&store)?;
                }
                Ok::<_, IoError>(())
            };
            let is_complete = work().is_ok() && !vfs.has_crashed();
            vfs.crash(mode);
            // The second crash comes after the files of the first one were tidied up.
            for _ in 0..2 {
                let store = open(&vfs);
                let _kept = hold(&store, (0..durable).step_by(5));
                assert_eq!(unreadable(&store, (0..durable).step_by(5)), [], "{mode:?} at operation {at}");
                collect(&store).unwrap();
                vfs.crash(CrashMode::LoseUnsynced);
            }
            if is_complete {
                assert!(at > 50, "only {at} operations were tried");
                break;
            }
        }
    }
}

#[test]
fn after_a_failed_write_or_sync_payloads_stay_in_memory_and_are_written_again() {
    for op in [Op::Create, Op::SyncDir, Op::Write, Op::Sync] {
        for after in 0..3 {
            let vfs = FaultVfs::new(after);
            let store = open(&vfs);
            let _held = put(&store, 0..30);
            vfs.fail(op, ErrorKind::StorageFull, after, 2);
            assert!(store.flush().is_err_and(|error| error.is_disk_full()), "{op:?} {after}");
            assert_eq!(unreadable(&store, 0..30), []);
            vfs.heal();
            store.flush().unwrap();
            assert_eq!(store.stats().unwritten_bytes, 0);
            vfs.crash(CrashMode::LoseUnsynced);
            assert_eq!(unreadable(&open(&vfs), 0..30), [], "{op:?} {after}");
        }
    }
}

#[test]
fn disk_space_comes_back_when_payloads_are_released() {
    let vfs = filled();
    let store = open(&vfs);
    let (few, full) = (hold(&store, (0..36).step_by(9)), vfs.used_bytes());
    collect(&store).unwrap();
    assert!(vfs.used_bytes() < full / 8, "{} of {full}", vfs.used_bytes());
    assert_eq!(unreadable(&store, 0..36).len(), 32);
    drop(few);
    collect(&store).unwrap();
    assert_eq!((vfs.paths(), store.stats()), (vec![], Default::default()));
}

#[test]
fn a_sweep_spares_what_was_held_after_its_start_and_stops_at_a_pause() {
    let store = open(&FaultVfs::new(1));
    let held = put(&store, 0..1);
    let sweep = store.begin_sweep();
    drop(held);
    sweep.free_unheld();
    let pause = store.pause();
    collect(&store).unwrap();
    assert_eq!(unreadable(&store, 0..1), []);
    drop(pause);
    collect(&store).unwrap();
    assert!(matches!(store.read(id(0)), Err(PayloadError::Absent)));
}

#[test]
fn a_start_reads_only_the_indexes_and_a_replay_writes_nothing() {
    let (vfs, reads) = (filled(), Arc::new(AtomicU64::new(0)));
    let (counted, before) = (Arc::clone(&reads), vfs.ops());
    vfs.set_hook(move |op, path| {
        counted.fetch_add((op == Op::Read && path.extension().unwrap() == "pay").into(), Ordering::Relaxed);
    });
    let store = open(&vfs);
    assert_eq!(reads.load(Ordering::Relaxed), 0);
    let _held = put(&store, 0..36);
    store.flush().unwrap();
    assert_eq!((vfs.ops(), store.stats().unwritten_bytes), (before, 0));
}

#[test]
fn a_payload_that_is_put_again_replaces_a_copy_with_undetected_damage() {
    let vfs = filled();
    vfs.flip_bit(&files(&vfs, "pay")[0], 8 * 1500);
    let store = open(&vfs);
    let _held = put(&store, 0..3);
    assert_eq!(unreadable(&store, 0..3), []);
    store.flush().unwrap();
    vfs.crash(CrashMode::LoseUnsynced);
    assert_eq!(unreadable(&open(&vfs), 0..36), []);
}

#[test]
fn nothing_is_appended_to_a_file_that_was_removed() {
    let vfs = FaultVfs::new(1);
    let store = open(&vfs);
    let _old = put(&store, 0..2);
    store.flush().unwrap();
    vfs.lose(&files(&vfs, "pay")[0]);
    let _new = put(&store, 2..4);
    store.flush().unwrap();
    assert_eq!(store.stats().missing, 2);
    vfs.crash(CrashMode::LoseUnsynced);
    assert_eq!(unreadable(&open(&vfs), 0..4), [0, 1]);
}

#[test]
fn damage_costs_only_the_payload_that_it_hits_and_can_be_repaired() {
    for has_index in [true, false] {
        let vfs = filled();
        vfs.flip_bit(&files(&vfs, "pay")[0], 8 * 1500);
        if !has_index {
            vfs.flip_bit(&files(&vfs, "idx")[0], 100);
        }
        let store = open(&vfs);
        let _held = hold(&store, 0..36);
        collect(&store).unwrap();
        assert_eq!((unreadable(&store, 0..36), store.missing(None, 10)), (vec![1], vec![id(1)]));
        store.repair(id(1), &payload(1));
        store.flush().unwrap();
        assert_eq!(store.stats().missing, 0);
        vfs.crash(CrashMode::LoseUnsynced);
        assert_eq!(unreadable(&open(&vfs), 0..36), []);
    }
}

#[test]
fn a_read_that_fails_for_another_reason_is_no_damage() {
    let vfs = filled();
    let store = open(&vfs);
    vfs.fail(Op::Open, ErrorKind::PermissionDenied, 0, 1);
    assert!(matches!(store.read(id(0)), Err(PayloadError::Io(_))));
    assert_eq!((store.stats().missing, unreadable(&store, 0..36)), (0, vec![]));
}

#[test]
fn a_replaced_hold_keeps_exactly_its_new_payloads() {
    let store = open(&FaultVfs::new(1));
    let (mut first, second) = (put(&store, 0..20), put(&store, 20..30));
    first.add(&[id(3), id(15)]);
    first.replace((10..25).chain([12, 22]).map(id).collect());
    drop(second);
    collect(&store).unwrap();
    assert_eq!(unreadable(&store, 0..30), (0..10).chain(25..30).collect::<Vec<_>>());
    drop(first);
    collect(&store).unwrap();
    assert_eq!(store.stats().payloads, 0);
}
