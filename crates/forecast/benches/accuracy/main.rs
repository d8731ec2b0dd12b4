//! Measures the accuracy of estimates. Runs a workload in virtual time, requests estimates that use only what is known at that
//! moment, and compares them with the actual start times.
//!
//! `cargo xtask bench forecast [PODS.csv]`. The file has the pods of the Alibaba cluster trace gpu-v2023.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a benchmark prints its table, and fails by panicking")]
#![allow(clippy::disallowed_types, reason = "it measures the time of a forecast")]

mod cost;
mod ideal;
#[path = "../../tests/it/score.rs"]
mod score;
mod trace;
#[allow(dead_code, reason = "only tests need some of it")]
#[path = "../../tests/it/world.rs"]
mod world;

use std::{path::PathBuf, process::Command, time::Instant};

use anyhow::ensure;
use clap::Parser;
use ideal::Ideal;
use score::{Asked, Score};
use trace::{LOADS, Load, Pod, Trace};
use world::{MINUTE, SECOND, World};

/// Commits that the CI example builds.
const COMMITS: usize = 200;

#[derive(Parser)]
struct Args {
    /// Pods, as in the Alibaba trace gpu-v2023. Without them, only the CI example is played
    pods: Option<PathBuf>,
    /// The git repository whose history the CI builds
    #[arg(long, default_value = ".")]
    repo: PathBuf,
    /// The most questions in each play of the trace
    #[arg(long, default_value_t = 300)]
    questions: usize,
    /// Use the first half of the trace, and other seeds for the CI. Do this while you change how estimates are made
    #[arg(long)]
    tuning: bool,
    /// Only plays whose names contain this. `cost` is the time of an estimate for long queues
    #[arg(long, default_value = "")]
    only: String,
    /// Cargo passes this
    #[arg(long, hide = true)]
    bench: bool,
}

fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let branches = branches(&args.repo)?;
    let pods = args.pods.as_deref().map(trace::read).transpose()?;
    println!(
        "| work | asked | unknown | early | within | late | width ÷ wait | ideal: within | width ÷ wait | ms each | average wait \
         | played again |\n|---|{}",
        "--:|".repeat(11)
    );
    for (name, spread, seeds) in [("CI, equal builds", 0.0, 1), ("CI, varying builds", 0.4, 3)] {
        if name.contains(&args.only) {
            ci(name, &branches, spread, (0..seeds).map(|seed| seed + if args.tuning { 100 } else { 1 }));
        }
    }
    if let Some(pods) = pods {
        LOADS.iter().filter(|load| load.name.contains(&args.only)).for_each(|load| trace(load, &pods, &args));
    }
    if "cost".contains(&args.only) {
        println!();
        cost::print();
    }
    Ok(())
}

/// Runs the CI workload once per seed, and requests estimates for all waiting builds five times in each run.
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
    print(name, &Score::new(&all, &asked), None, begun.elapsed().as_millis() / forecasts, &last);
}

/// Replays the trace, and requests an estimate for each pod that has to wait, when it arrives.
fn trace(load: &Load, pods: &[Pod], args: &Args) {
    let trace = Trace::new(pods, load);
    let (jobs, mut first) = (&trace.jobs, trace.world());
    first.finish();
    let started_ms: Vec<u64> = first.items.iter().map(|item| first.started_ms[item]).collect();
    let half = if args.tuning { 0..jobs.len() / 2 } else { jobs.len() / 2..jobs.len() };
    let waiting: Vec<usize> = half.filter(|job| started_ms[*job] > jobs[*job].at_ms).collect();
    let (ideal, count) = (Ideal::new(pods, &trace, &started_ms), args.questions.min(waiting.len()));
    let (mut world, mut ms, mut exact) = (trace.world(), 0, 0);
    let (mut asked, mut ideally): (Vec<Asked>, Vec<Asked>) = (Vec::new(), Vec::new());
    for job in (0..count).map(|number| waiting[number * waiting.len() / count]) {
        world.run_until(jobs[job].at_ms);
        let (begun, item) = (Instant::now(), world.items[job]);
        asked.push((world.now_ms, item, world.forecast().items.get(&item).copied()));
        ms += begun.elapsed().as_millis();
        let (start, is_exact) = ideal.estimate(job);
        ideally.push((world.now_ms, item, Some(start)));
        exact += usize::from(is_exact);
    }
    world.finish();
    let limits: Vec<&u64> = trace.limits.values().collect();
    eprintln!(
        "{}: limits {limits:?}; {} of {} pods wait; the ideal scheduler has {exact} of {count} starts exactly",
        load.name,
        waiting.len(),
        jobs.len() / 2
    );
    let [score, ideal] = [asked, ideally].map(|asked| Score::new(&world, &asked));
    print(load.name, &score, Some(&ideal), ms / count.max(1) as u128, &world);
}

/// The last two columns compare the real waits with those of a what-if without changes.
fn print(name: &str, score: &Score, ideal: Option<&Score>, ms: u128, world: &World) {
    let total = world.what_if("q", None, Vec::new()).total;
    let [unknown, early, within, late] =
        [score.unknown, score.early, score.within, score.late].map(|part| 100.0 * part);
    let [real, played] = [total.real, total.unchanged].map(|waits| waits.mean_ms / SECOND);
    let Score { asked, width, .. } = score;
    let ideal =
        ideal.map_or_else(|| "|".to_owned(), |ideal| format!("{:.0}% | {:.2}", 100.0 * ideal.within, ideal.width));
    println!(
        "| {name} | {asked} | {unknown:.1}% | {early:.0}% | {within:.1}% | {late:.0}% | {width:.2} | {ideal} | {ms} | {real} s \
         | {played} s |"
    );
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
