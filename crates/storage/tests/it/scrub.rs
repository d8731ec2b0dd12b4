//! After a scrub, no file has the bytes of a removed entry or of a freed payload, and everything else is whole.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use willow_storage::ScrubError;
use willow_storage::log::{Log, Options, Record, Threading};
use willow_storage::payloads::{Hold, PayloadId, PayloadOptions, PayloadStore};
use willow_storage::vfs::{CrashMode, FaultVfs, Op};

use crate::common::{DIR, Model, open, options, try_open};

const MARKER: &[u8] = b"<secret>";

/// The files with the marker. It looks again if a thread of the log has renamed or deleted one meanwhile.
fn marked(vfs: &FaultVfs) -> Vec<PathBuf> {
    let read_all = || vfs.paths().into_iter().map(|path| Some((vfs.contents(&path)?, path))).collect();
    let files: Vec<(Vec<u8>, PathBuf)> = std::iter::repeat_with(read_all).find_map(|all: Option<_>| all).unwrap();
    let has_marker = |bytes: &[u8]| bytes.windows(MARKER.len()).any(|it| it == MARKER);
    files.into_iter().filter(|(bytes, _)| has_marker(bytes)).map(|(_, path)| path).collect()
}

fn entry(group: u32, index: u64, text: &[u8]) -> Record {
    Record::Entry { group, index, term: 1, payload: text.repeat(1000 / text.len()).into() }
}

/// Group 1 has had the marker, and is purged. So the marker is in segments in use, in the standby segment and in spare files.
fn fill(log: &Log) {
    for index in 0..150 {
        log.append(vec![entry(1, index, MARKER)]).unwrap();
    }
    log.append(vec![Record::Purge { group: 1, up_to: 149 }]).unwrap();
    for index in 150..170 {
        log.append(vec![entry(1, index, MARKER), entry(2, index, b"<kept>")]).unwrap();
    }
    log.append(vec![Record::Purge { group: 1, up_to: 169 }]).unwrap();
    log.save_state(2, 1, "vote".into()).unwrap();
}

fn scrub(log: &Log) -> Result<(), ScrubError> {
    let (scrub, deadline) = (log.begin_scrub(), Instant::now() + Duration::from_secs(60));
    while !log.continue_scrub(scrub)? {
        assert!(Instant::now() < deadline, "the scrub does not end");
        std::thread::yield_now();
    }
    Ok(())
}

#[test]
fn a_log_loses_its_removed_entries_and_keeps_the_others() {
    for threading in [Threading::Inline, Threading::Threads] {
        let vfs = FaultVfs::new(1);
        let (log, _) = try_open(&vfs.for_process(), Options { threading, ..options() }).unwrap();
        fill(&log);
        let before = Model::of(&log);
        assert!(marked(&vfs).len() > 1);
        scrub(&log).unwrap();
        vfs.crash(CrashMode::LoseUnsynced);
        assert_eq!(marked(&vfs), [] as [PathBuf; 0]);
        assert_eq!(Model::of(&open(&vfs)), before);
    }
}

#[test]
fn a_log_recycles_segments_again_after_a_scrub() {
    let vfs = FaultVfs::new(1);
    let log = open(&vfs);
    scrub(&log).unwrap();
    (0..100).for_each(|index| log.append(vec![entry(1, index, b"<new>")]).unwrap());
    log.append(vec![Record::Purge { group: 1, up_to: 99 }]).unwrap();
    assert!(vfs.paths().iter().any(|path| path.extension().is_some_and(|it| it == "spare")));
}

#[test]
fn an_empty_log_can_be_scrubbed() {
    let vfs = FaultVfs::new(1);
    let log = open(&vfs);
    scrub(&log).unwrap();
    log.append(vec![entry(1, 0, b"<kept>")]).unwrap();
    let before = Model::of(&log);
    drop(log);
    assert_eq!(Model::of(&open(&vfs)), before);
}

#[test]
fn a_scrub_of_the_log_can_crash_at_any_step() {
    let filled = FaultVfs::new(1);
    let log = open(&filled);
    fill(&log);
    let before = Model::of(&log);
    drop(log);
    for mode in [CrashMode::LoseUnsynced, CrashMode::KeepAll, CrashMode::Torn] {
        for step in 1.. {
            let vfs = filled.image();
            let log = open(&vfs.for_process());
            vfs.crash_after(step);
            let begun = log.begin_scrub();
            let is_done = (0..10).any(|_| log.continue_scrub(begun).unwrap_or(false));
            if !vfs.has_crashed() {
                assert!(is_done && step > 10);
                break;
            }
            vfs.crash(mode);
            let log = open(&vfs.for_process());
            assert_eq!(Model::of(&log), before, "step {step}");
            scrub(&log).unwrap();
            assert_eq!((marked(&vfs), Model::of(&log)), (vec![], before.clone()), "step {step}");
        }
    }
}

#[test]
fn a_scrub_of_the_log_waits_for_disk_space_and_for_damaged_segments() {
    let vfs = FaultVfs::new(1);
    let log = open(&vfs);
    fill(&log);
    vfs.fail(Op::Create, ErrorKind::StorageFull, 0, u64::MAX);
    let begun = log.begin_scrub();
    assert!(log.continue_scrub(begun).unwrap_err().to_string().contains("cannot create"));
    log.append(vec![entry(2, 170, b"<kept>")]).unwrap();
    vfs.heal();
    assert!(log.continue_scrub(begun).unwrap());
    assert_eq!(marked(&vfs), [] as [PathBuf; 0]);

    drop(log);
    Log::set_aside(&vfs, Path::new(DIR)).unwrap();
    let log = open(&vfs);
    assert!(scrub(&log).unwrap_err().to_string().contains(".seg.damaged is damaged"));
    Log::remove_set_aside(&vfs, Path::new(DIR)).unwrap();
    scrub(&log).unwrap();
}

fn open_store(vfs: &FaultVfs) -> PayloadStore {
    PayloadStore::open(Arc::new(vfs.for_process()), Path::new("/data/payloads"), PayloadOptions::small()).unwrap()
}

/// Nine of these fill a file. Only two have the marker.
fn payload(number: u8) -> Arc<[u8]> {
    let text = if is_kept(number) { b"< kept >" } else { MARKER };
    [text.repeat(137), vec![number]].concat().into()
}

fn is_kept(number: u8) -> bool {
    ![3, 20].contains(&number)
}

fn kept() -> impl Iterator<Item = PayloadId> {
    (0..22).filter(|number| is_kept(*number)).map(|number| PayloadId::of(&payload(number)))
}

fn keep_and_sweep(store: &PayloadStore) -> Hold {
    let mut hold = store.lasting_hold();
    hold.add(&kept().collect::<Vec<_>>());
    assert!(store.begin_sweep().free_unheld());
    hold
}

/// A store with two sealed files and an open one. The first and the last have the marker.
fn filled_store(vfs: &FaultVfs) -> PayloadStore {
    let store = open_store(vfs);
    let mut hold = store.hold();
    (0..22).for_each(|number| store.put(PayloadId::of(&payload(number)), payload(number), &mut hold));
    store.flush().unwrap();
    store
}

fn scrub_store(store: &PayloadStore) -> Result<(), ScrubError> {
    store.begin_scrub();
    while !store.continue_scrub()? {}
    Ok(())
}

#[test]
fn only_files_with_freed_payloads_are_compacted() {
    let vfs = FaultVfs::new(1);
    let store = filled_store(&vfs);
    let _held = keep_and_sweep(&store);
    assert!(!store.reclaim().unwrap() && marked(&vfs).len() == 2, "both files are more than half in use");
    scrub_store(&store).unwrap();
    vfs.crash(CrashMode::LoseUnsynced);
    assert_eq!(marked(&vfs), [] as [PathBuf; 0]);
    assert!(vfs.paths().iter().any(|path| path.ends_with("0000000000000002.pay")));
    let store = open_store(&vfs);
    assert!(kept().all(|id| store.read(id).is_ok()));
}

#[test]
fn a_scrub_of_payloads_can_crash_at_any_step() {
    for step in 1.. {
        let vfs = FaultVfs::new(step);
        let store = filled_store(&vfs);
        let _held = keep_and_sweep(&store);
        vfs.crash_after(step);
        if scrub_store(&store).is_ok() {
            assert!(step > 10);
            break;
        }
        vfs.crash(CrashMode::Torn);
        let store = open_store(&vfs);
        let _held = keep_and_sweep(&store);
        scrub_store(&store).unwrap();
        assert!(marked(&vfs).is_empty() && kept().all(|id| store.read(id).is_ok()), "step {step}");
    }
}

#[test]
fn what_a_failed_write_has_left_is_scrubbed() {
    let vfs = FaultVfs::new(1);
    let store = open_store(&vfs);
    let put = |number, hold: &mut Hold| store.put(PayloadId::of(&payload(number)), payload(number), hold);
    let mut held = store.hold();
    put(0, &mut held);
    store.flush().unwrap();
    put(3, &mut store.hold());
    vfs.fail(Op::Sync, ErrorKind::StorageFull, 0, 1);
    assert!(store.flush().is_err() && store.begin_sweep().free_unheld());
    assert_eq!(marked(&vfs).len(), 1);
    scrub_store(&store).unwrap();
    assert!(marked(&vfs).is_empty() && store.read(PayloadId::of(&payload(0))).is_ok());
}

#[test]
fn a_file_with_a_damaged_payload_stays_until_that_is_repaired() {
    let vfs = FaultVfs::new(1);
    let store = filled_store(&vfs);
    let _held = keep_and_sweep(&store);
    vfs.flip_bit(Path::new("/data/payloads/0000000000000001.pay"), 800);
    assert!(scrub_store(&store).unwrap_err().to_string().contains("0000000000000001.pay is damaged"));
    store.repair(PayloadId::of(&payload(0)), &payload(0));
    store.flush().unwrap();
    while !store.continue_scrub().unwrap() {}
    assert!(marked(&vfs).is_empty() && kept().all(|id| store.read(id).is_ok()));
}

#[test]
fn an_epoch_has_only_the_temporary_holds_from_before_its_end() {
    let store = open_store(&FaultVfs::new(1));
    let (pause, _lasting, earlier) = (store.pause(), store.lasting_hold(), store.hold());
    assert!(store.end_hold_epoch().is_none() && !store.begin_sweep().free_unheld());
    drop(pause);
    let (epoch, _later) = (store.end_hold_epoch().unwrap(), store.hold());
    assert!(!store.is_released(epoch));
    drop(earlier);
    assert!(store.is_released(epoch));
}
