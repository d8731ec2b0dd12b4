//! Which runs a recording has.

use std::path::Path;

use willow_core::{Batch, Command, LogVersion, machine};

use super::run::{Bounds, Run};
use crate::support::recording::{STEPS, Versions, generate};
use crate::{chains_model, locker_model, queue, script};

/// Writes a log from a seed.
type Generator = fn(u64) -> Vec<Batch>;

/// The name of a random model, its generator, its number of runs in a round, and the divisors of its budgets.
type Model = (&'static str, Generator, usize, &'static [usize]);

const MODELS: &[Model] = &[
    ("locker", locker_model::random_log, 1, &[1, 400, 16_000]),
    ("chains", chains_model::random_log, 1, &[1]),
    ("dependencies", queue::dependencies::random_log, 1, &[1]),
    ("in-steps", queue::in_steps::random_log, 1, &[20, 200, 1000]),
    ("invariants", queue::invariants_model::random_log, 5, &[1, 1, 200]),
    ("queue", queue::random_model::random_log, 1, &[1]),
    ("shares", queue::shares::random_log, 1, &[1]),
    ("starvation", queue::starvation::random_log, 1, &[1]),
];

/// The name of the run with a partitioned space, without its version.
const PARTITIONS: &str = "server/partitions";

/// A longer log is cut off.
const MAX_ENTRIES: usize = 600;

/// Records the runs of [`LogVersion::NEWEST`]. `previous` is the recording of the version before it.
pub(super) fn record_newest(previous: &[Run]) -> Vec<Run> {
    let newest = LogVersion::NEWEST.0;
    let mut runs = model_runs(&steady(newest), 2);
    runs.extend(model_runs(&upgrade(newest - 1, newest), 1));
    runs.extend(model_runs(&all_versions(), 1));
    runs.extend(script_runs(&steady(newest)));
    let name = format!("{PARTITIONS} v{}", newest - 1);
    runs.push(partition_run(previous.iter().find(|run| run.name == name).expect("each recording has one")));
    // Similar logs compress better side by side.
    runs.sort_by(|a, b| a.name.cmp(&b.name));
    runs
}

/// No model of this crate partitions a space, so each recording repeats the log that a server once wrote.
fn partition_run(previous: &Run) -> Run {
    let mut log = previous.log();
    for envelope in log.iter_mut().flat_map(|batch| &mut batch.envelopes) {
        if let Command::Machine(machine::Command::RaiseVersion { to }) = &mut envelope.command {
            *to = LogVersion::NEWEST;
        }
    }
    Run::record(format!("{PARTITIONS} v{}", LogVersion::NEWEST), previous.bounds, &log)
}

/// A log that stays at one version.
fn steady(version: u32) -> Vec<(usize, LogVersion)> {
    vec![(0, LogVersion(version))]
}

/// A log whose version rises once, when it has some state.
fn upgrade(from: u32, to: u32) -> Vec<(usize, LogVersion)> {
    vec![(0, LogVersion(from)), (60, LogVersion(to))]
}

/// A log that passes through all versions.
fn all_versions() -> Vec<(usize, LogVersion)> {
    (0..)
        .step_by(STEPS.div_ceil(LogVersion::NEWEST.0 as usize))
        .zip((1..=LogVersion::NEWEST.0).map(LogVersion))
        .collect()
}

/// Runs of all random models.
fn model_runs(versions: &Versions, rounds: usize) -> Vec<Run> {
    let mut runs = Vec::new();
    for (model, generator, count, divisors) in MODELS {
        for number in 0..count * rounds {
            let name = format!("{model}/{number} {}", label(versions));
            let pick = seed_of(&name) as usize;
            let bounds = Bounds { are_small: !pick.is_multiple_of(4), budget_divisor: divisors[pick % divisors.len()] };
            runs.extend(record(name, versions, bounds, generator));
        }
    }
    runs
}

/// A run of each script.
fn script_runs(versions: &Versions) -> Vec<Run> {
    let mut runs = Vec::new();
    let mut add = |folder: &str, generator: fn(&Path, u64) -> Vec<Batch>| {
        for file in script::files(folder) {
            let script = file.file_stem().unwrap_or_default().to_string_lossy();
            let name = format!("scripts/{folder}/{script} {}", label(versions));
            let bounds = Bounds { are_small: false, budget_divisor: 1 };
            runs.extend(record(name, versions, bounds, |seed| generator(&file, seed)));
        }
    };
    add("limiter", script::random_log::<script::limiter::Vocabulary>);
    add("locker", script::random_log::<script::locker::Vocabulary>);
    add("queue", script::random_log::<script::queue::Vocabulary>);
    runs
}

fn record(name: String, versions: &Versions, bounds: Bounds, generator: impl Fn(u64) -> Vec<Batch>) -> Option<Run> {
    bounds.install();
    let mut log = generate(versions, || generator(seed_of(&name)))?;
    log.truncate(MAX_ENTRIES);
    Some(Run::record(name, bounds, &log))
}

/// Such as `v7`, or `v7-17`.
fn label(versions: &Versions) -> String {
    match versions {
        [(_, first), .., (_, last)] => format!("v{first}-{last}"),
        _ => format!("v{}", versions[0].1),
    }
}

/// Each run of each recording has a seed of its own.
fn seed_of(name: &str) -> u64 {
    let hash = blake3::hash(format!("{} {name}", LogVersion::NEWEST).as_bytes());
    u32::from_le_bytes(*hash.as_bytes().first_chunk().expect("a hash is longer")).into()
}
