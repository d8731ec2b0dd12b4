//! Crashes at every operation: afterwards, the log contains exactly the acknowledged data.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::path::Path;

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use willow_storage::vfs::{CrashMode, FaultVfs, OpenMode, Vfs as _};

use crate::common;
use crate::common::{Model, Work, check, open, options, run, try_open, work};

const MODES: [CrashMode; 3] = [CrashMode::KeepAll, CrashMode::LoseUnsynced, CrashMode::Torn];

/// The same seed gives the same work.
fn fixed_work(seed: u8, len: usize) -> Vec<Work> {
    let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]);
    let mut runner = TestRunner::new_with_rng(Config::default(), rng);
    let tree = proptest::collection::vec(work(), len).new_tree(&mut runner);
    tree.unwrap().current()
}

/// Crashes a run at the `at`th operation, and checks the log afterwards, twice. Returns false if the run ended earlier.
fn crash_at(at: u64, work: &[Work], mode: CrashMode, seed: u64) -> bool {
    let what = format!("crash at operation {at}, {mode:?}");
    let vfs = FaultVfs::new(seed ^ at);
    vfs.crash_after(at);
    let mut salt = 0;
    let outcome = match try_open(&vfs, options()) {
        Ok((log, _)) => run(&vfs, &log, Model::default(), work, &mut salt),
        Err(_) => common::Run { acked: Model::default(), maybe: None },
    };
    if !vfs.has_crashed() {
        return false;
    }
    vfs.crash(mode);
    let log = open(&vfs);
    let found = check(&log, &outcome, &what);
    // The recovered data must survive later crashes, because clients may have seen it.
    let again = run(&vfs, &log, found, &work[..work.len().min(4)], &mut salt);
    drop(log);
    vfs.crash(CrashMode::LoseUnsynced);
    check(&open(&vfs), &again, &what);
    true
}

#[test]
fn failure_07_a_crash_at_any_operation_loses_nothing_acknowledged() {
    for (seed, mode) in MODES.into_iter().enumerate() {
        let work = fixed_work(seed as u8, 45);
        let mut at = 1;
        while crash_at(at, &work, mode, seed as u64) {
            at += 1;
        }
        assert!(at > 100, "only {at} operations");
    }
}

/// Random faults of a whole cluster rarely tear a write of several blocks. This test tears each one.
#[cfg(feature = "bugs")]
#[test]
fn the_known_bug_of_accepting_a_torn_write_is_caught() {
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use willow_storage::bugs::{self, Bug};
    let is_caught = |seed: u8| {
        let work = fixed_work(seed, 45);
        let crash_everywhere = || (1..).take_while(|at| crash_at(*at, &work, CrashMode::Torn, seed.into())).count();
        bugs::switch(Some(Bug::TornTailAccepted));
        let with_bug = catch_unwind(AssertUnwindSafe(crash_everywhere));
        bugs::switch(None);
        crash_everywhere();
        with_bug.is_err()
    };
    assert!((0..5).any(is_caught));
}

#[test]
fn a_crash_during_recovery_loses_nothing_either() {
    let work = fixed_work(9, 40);
    for at in 1..=12 {
        for mode in MODES {
            let vfs = FaultVfs::new(at);
            let mut salt = 0;
            let log = open(&vfs);
            vfs.crash_after(60);
            let outcome = run(&vfs, &log, Model::default(), &work, &mut salt);
            assert!(vfs.has_crashed());
            vfs.crash(CrashMode::Torn);
            vfs.crash_after(at);
            drop(try_open(&vfs, options()));
            vfs.crash(mode);
            check(&open(&vfs), &outcome, &format!("{at} {mode:?}"));
        }
    }
}

fn mode() -> impl Strategy<Value = CrashMode> {
    prop_oneof![Just(CrashMode::KeepAll), Just(CrashMode::LoseUnsynced), Just(CrashMode::Torn)]
}

proptest! {
    #![proptest_config(Config { cases: 64, ..Config::default() })]

    /// Several runs in a row, each with its own work and crash.
    #[test]
    fn any_life_continues_the_one_before(
        seed in any::<u64>(),
        lives in proptest::collection::vec(
            (proptest::collection::vec(work(), 1..40), 1..120u64, mode()),
            1..6,
        ),
    ) {
        let vfs = FaultVfs::new(seed);
        let mut salt = 0;
        let mut model = Model::default();
        for (work, at, mode) in lives {
            let log = open(&vfs);
            prop_assert_eq!(&Model::of(&log), &model);
            vfs.crash_after(at);
            let outcome = run(&vfs, &log, model, &work, &mut salt);
            drop(log);
            vfs.crash(mode);
            model = check(&open(&vfs), &outcome, "next life");
        }
    }
}

#[test]
fn what_is_left_of_a_killed_process_cannot_touch_the_disk() {
    let disk = FaultVfs::new(1);
    let (dir, path) = (Path::new("/data"), Path::new("/data/file"));
    let killed = disk.for_process();
    drop(killed.open(path, OpenMode::CreateNew).unwrap());
    drop(killed.lock_dir(dir).unwrap());
    disk.crash(CrashMode::KeepAll);
    killed.remove(path).unwrap_err();
    killed.rename(path, Path::new("/data/other")).unwrap_err();
    killed.open(path, OpenMode::ReadWrite).unwrap_err();
    killed.lock_dir(dir).unwrap_err();
    let next = disk.for_process();
    assert_eq!(next.list(dir).unwrap(), ["file"]);
    next.lock_dir(dir).unwrap();
}
