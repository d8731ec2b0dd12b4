//! Random runs that earlier builds have recorded for each version of the log. This build must give the same replies and states.
//!
//! `RECORD=1 cargo test -p willow-core --test it recorded_runs::` records [`LogVersion::NEWEST`], unless it has a recording. Do this
//! before the next version begins, and never change a recording. `tests/recorded/runs/README.md` describes them.
#![expect(clippy::disallowed_methods, reason = "recordings are read and written")]

mod generators;
mod run;

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use miniz_oxide::{deflate::compress_to_vec_zlib, inflate::decompress_to_vec_zlib};
use willow_core::{Command, Feature, LogVersion, queue};
use willow_encoding::{Layout, from_bytes, to_vec};

use run::Run;

/// A failure describes this many of the runs that differ.
const DIFFERENCES_SHOWN: usize = 20;

/// The recording by the build whose newest version this was.
fn path_of(version: u32) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/recorded/runs/log-version-{version}"))
}

fn read(path: &Path) -> Vec<Run> {
    let bytes = decompress_to_vec_zlib(&fs::read(path).expect("there is a recording")).expect("it is intact");
    from_bytes(Layout::Fixed, &bytes).expect("this build reads it")
}

/// Earlier builds disagree on a fair dequeue in a log of version 2 or 3, so no build can match all of them. The name of its cursor
/// is a hash of its query. Builds before version 4 hashed the fixed layout, as this one does. The later recorded builds
/// hashed the growing one.
fn is_known_difference(build: u32, command: &Command, version: LogVersion) -> bool {
    let dequeue = match command.itself() {
        Command::Queue(queue::Command::Dequeue(dequeue)) => Some(dequeue),
        Command::Queue(queue::Command::Settle(settle)) => settle.next.as_deref(),
        _ => None,
    };
    let is_fair = dequeue.is_some_and(|dequeue| matches!(dequeue.order, queue::Order::Fair(_)));
    is_fair && !version.has(Feature::GrowingStructs) && LogVersion(build).has(Feature::GrowingStructs)
}

#[test]
fn failure_28_recorded_runs_of_all_log_versions_give_the_same_results() {
    let newest = LogVersion::NEWEST.0;
    if std::env::var_os("RECORD").is_some() && !path_of(newest).exists() {
        let runs = generators::record_newest(&read(&path_of(newest - 1)));
        fs::write(path_of(newest), compress_to_vec_zlib(&to_vec(Layout::Fixed, &runs), 9)).expect("it is written");
    }
    let (mut recorded, mut differences) = (BTreeSet::new(), Vec::new());
    for build in (2..=newest).filter(|version| path_of(*version).exists()) {
        let runs = read(&path_of(build));
        println!("log-version-{build}: {} runs, {} entries", runs.len(), runs.iter().map(Run::entries).sum::<usize>());
        for run in runs {
            match run.check(|command, version| is_known_difference(build, command, version)) {
                Ok(version) => recorded.extend([version]),
                Err(difference) => differences.push(format!("log-version-{build}, {}: {difference}", run.name)),
            }
        }
    }
    let shown = differences[..differences.len().min(DIFFERENCES_SHOWN)].join("\n");
    assert!(
        differences.is_empty(),
        "{} runs differ; a change of `apply` needs a `Feature`\n{shown}",
        differences.len()
    );
    // `recorded.rs` has version 1.
    let missing: Vec<_> = (2..newest).filter(|version| !recorded.contains(&LogVersion(*version))).collect();
    assert!(missing.is_empty(), "record versions {missing:?}, each with the last commit in which it was the newest");
}
