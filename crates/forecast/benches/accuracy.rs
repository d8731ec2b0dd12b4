//! How good are the estimates? Plays work in virtual time, asks with only what is known then, and compares with what follows.
//!
//! `cargo xtask bench forecast [PODS.csv]`. The file has the pods of the Alibaba cluster trace gpu-v2023.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a benchmark prints its table, and fails by panicking")]
#![allow(clippy::disallowed_types, reason = "it measures the time of a forecast")]

#[path = "../tests/forecast/score.rs"]
mod score;
#[path = "../tests/forecast/world.rs"]
mod world;

use std::{path::PathBuf, process::Command, time::Instant};

use anyhow::{Context, ensure};
use clap::Parser;
use score::{Asked, Score};
use serde::Deserialize;
use willow_core::limiter::Limit;
use world::{Job, MINUTE, SECOND, World};

/// Pods that run longer end then, because a lease does.
const LONGEST_MS: u64 = 29 * 24 * 60 * MINUTE;
/// Commits that the CI example builds.
const COMMITS: usize = 200;

#[derive(Parser)]
struct Args {
    /// Pods, as in the Alibaba trace gpu-v2023. Without them, only the CI example is played
    pods: Option<PathBuf>,
    /// The git repository whose history the CI builds
    #[arg(long, default_value = ".")]
    repo: PathBuf,
    /// Questions in each play of the trace
    #[arg(long, default_value_t = 60)]
    questions: usize,
    /// Use the first half of the trace, and other seeds for the CI. Do this while you change how estimates are made
    #[arg(long)]
    tuning: bool,
    /// Only plays whose names contain this
    #[arg(long, default_value = "")]
    only: String,
    /// Cargo passes this
    #[arg(long, hide = true)]
    bench: bool,
}

#[derive(Deserialize)]
struct Pod {
    cpu_milli: u64,
    memory_mib: u64,
    num_gpu: u32,
    gpu_milli: u64,
    gpu_spec: String,
    qos: String,
    creation_time: u64,
    deletion_time: Option<u64>,
    scheduled_time: Option<u64>,
}

fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let branches = branches(&args.repo)?;
    let jobs = args.pods.as_ref().map(jobs).transpose()?;
    println!(
        "| work | asked | unknown | early | within | late | width ÷ wait | ms each | average wait | played again |"
    );
    println!("|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|");
    for (name, spread, seeds) in [("CI, equal builds", 0.0, 1), ("CI, varying builds", 0.4, 3)] {
        if name.contains(&args.only) {
            ci(name, &branches, spread, (0..seeds).map(|seed| seed + if args.tuning { 100 } else { 1 }));
        }
    }
    let Some(jobs) = jobs else { return Ok(()) };
    for percent in [80, 50] {
        let limit = in_use(&jobs, percent);
        let name = format!("trace, {limit} GPUs");
        if name.contains(&args.only) {
            trace(&name, &jobs, limit, &args);
        }
    }
    Ok(())
}

/// Plays the CI once for each seed, one after the other, and asks for all waiting builds five times in each.
fn ci(name: &str, branches: &[String], spread: f64, seeds: impl Iterator<Item = u64>) {
    let (mut all, mut asked, mut last) = (World::default(), Vec::new(), World::default());
    let (begun, mut forecasts) = (Instant::now(), 0);
    for seed in seeds {
        let mut world = score::ci(branches, 8, 5 * MINUTE, spread, seed);
        // Each world has the same ids.
        let own = |item: willow_model::Id| willow_model::Id::from_u128(item.to_u128() ^ u128::from(seed));
        let questions = score::ask_for_all(&mut world, 61 * MINUTE, 5);
        asked.extend(questions.into_iter().map(|(at_ms, item, start)| (at_ms, own(item), start)));
        all.started_ms.extend(world.started_ms.iter().map(|(item, at_ms)| (own(*item), *at_ms)));
        (last, forecasts) = (world, forecasts + 5);
    }
    print(name, &Score::new(&all, &asked), begun.elapsed().as_millis() / forecasts, &last);
}

/// Plays the trace with a limit of GPUs, and asks for pods that have to wait, when they come.
fn trace(name: &str, jobs: &[Job], limit: u64, args: &Args) {
    let new_world = || {
        let mut world = World::new();
        world.rule("gpus", "needs_gpu=true", Limit::At(limit));
        world.workers(200, "node", "");
        world.plan(jobs.to_vec());
        world
    };
    let mut first = new_world();
    first.finish();
    let half = if args.tuning { 0..jobs.len() / 2 } else { jobs.len() / 2..jobs.len() };
    let waits = |job: &usize| first.started_ms.get(&first.items[*job]) != Some(&jobs[*job].at_ms);
    let waiting: Vec<usize> = half.filter(waits).collect();
    let (mut world, mut asked, mut ms): (World, Vec<Asked>, u128) = (new_world(), Vec::new(), 0);
    for job in waiting.iter().step_by(waiting.len().div_ceil(args.questions).max(1)) {
        world.run_until(jobs[*job].at_ms);
        let (begun, item) = (Instant::now(), world.items[*job]);
        asked.push((world.now_ms, item, world.forecast().items.get(&item).copied()));
        ms += begun.elapsed().as_millis();
    }
    world.finish();
    eprintln!("{name}: {} of {} pods wait", waiting.len(), jobs.len() / 2);
    print(name, &Score::new(&world, &asked), ms / asked.len().max(1) as u128, &world);
}

/// The last two columns compare the real waits with those of a what-if without changes.
fn print(name: &str, score: &Score, ms: u128, world: &World) {
    let total = world.what_if("q", None, Vec::new()).total;
    let [unknown, early, within, late] =
        [score.unknown, score.early, score.within, score.late].map(|part| 100.0 * part);
    let [real, played] = [total.real, total.unchanged].map(|waits| waits.mean_ms / SECOND);
    let Score { asked, width, .. } = score;
    println!(
        "| {name} | {asked} | {unknown:.0}% | {early:.0}% | {within:.0}% | {late:.0}% | {width:.2} | {ms} | {real} s | {played} s |"
    );
}

/// Each pod comes when it did, and runs as long as it did. Latency-sensitive ones go first.
fn jobs(file: &PathBuf) -> anyhow::Result<Vec<Job>> {
    let read = || csv::Reader::from_path(file)?.deserialize().collect::<Result<Vec<Pod>, _>>();
    let mut pods = read().with_context(|| format!("{} is no list of pods", file.display()))?;
    ensure!(pods.iter().any(|pod| pod.num_gpu > 0), "{} has no pod that needs a GPU", file.display());
    pods.sort_by_key(|pod| pod.creation_time);
    let job = |pod: &Pod| {
        let Pod { cpu_milli, memory_mib, num_gpu, gpu_milli, gpu_spec, qos, .. } = pod;
        let key_values = format!(
            "needs_gpu={} qos={qos:?} num_gpu={num_gpu} gpu_milli={gpu_milli} gpu_spec={gpu_spec:?} cpu_milli={cpu_milli} \
             memory_mib={memory_mib}",
            *num_gpu > 0
        );
        let started = pod.scheduled_time.unwrap_or(pod.creation_time);
        let work_ms = pod.deletion_time.unwrap_or(started).saturating_sub(started) * SECOND;
        let mut job = Job::new(pod.creation_time * SECOND, &key_values, work_ms.clamp(1, LONGEST_MS));
        (job.item.options.weight, job.item.options.priority) = (Some(*num_gpu.max(&1)), Some(i32::from(qos == "LS")));
        job
    };
    Ok(pods.iter().map(job).collect())
}

/// The cluster of the trace is so large that no pod would wait. So it gets a limit: as many GPUs as are enough for this part of
/// the pods when they come.
fn in_use(jobs: &[Job], percent: usize) -> u64 {
    let with_gpus =
        jobs.iter().filter(|job| job.item.key_values.get("needs_gpu") == Some(willow_model::ValueRef::Bool(true)));
    let change = |job: &Job| {
        let gpus = i64::from(job.item.options.weight.unwrap());
        [(job.at_ms, gpus), (job.at_ms + job.work_ms, -gpus)]
    };
    let mut changes: Vec<(u64, i64)> = with_gpus.flat_map(change).collect();
    changes.sort_unstable();
    let (mut used, mut at_arrivals) = (0, Vec::new());
    for (_, gpus) in changes {
        used += gpus;
        at_arrivals.extend((gpus > 0).then_some(used.unsigned_abs()));
    }
    at_arrivals.sort_unstable();
    at_arrivals[at_arrivals.len() * percent / 100]
}

/// As in the example, each commit is built on `main`, and on a branch that is named after its folder.
fn branches(repo: &PathBuf) -> anyhow::Result<Vec<String>> {
    let count = format!("-n{COMMITS}");
    let log = Command::new("git").arg("-C").arg(repo).args(["log", &count, "--name-only", "--format=%x01"]).output()?;
    ensure!(log.status.success(), "{} is no git repository; name one with --repo", repo.display());
    let topic = |entry: &str| {
        let path = entry.lines().find(|line| !line.is_empty()).unwrap_or_default();
        let folder: Vec<&str> = path.split('/').rev().skip(1).collect();
        format!("topic/{}", folder.into_iter().rev().take(2).collect::<Vec<_>>().join("/"))
    };
    let mut topics: Vec<String> = String::from_utf8_lossy(&log.stdout).split('\u{1}').skip(1).map(topic).collect();
    topics.reverse();
    let main = vec!["main".to_owned(); topics.len()];
    Ok([topics, main].concat())
}
