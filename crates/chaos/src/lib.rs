//! Chaos test: runs three real `willow server` processes under load, and kills, pauses, isolates, damages and replaces them.
//!
//! ```text
//!   scripts (locks, limits, queue, reads, floods) ─► Caller ─► willow-client ─► three processes
//!                                                      │                          ▲       ▲
//!                                                      ▼             kill, pause, │       │ TCP proxies: cut,
//!                                              Recorder: history     wipe, fill,  └faults─┘ slow, one-way
//!                                                      │
//!      a round: load and faults ─► heal ─► what must be possible now ─► census ─► the checkers of willow-sim
//! ```
//! A run consists of rounds on the same cluster. Every round has its own resources, and ends when everything is quiet.
//! So every checker can check its complete history, without sampling.

mod caller;
mod census;
mod cluster;
mod disks;
mod distance;
mod failover;
mod faults;
mod host;
mod moves;
mod names;
mod net;
mod os;
mod partitions;
mod per_tenant;
mod plot;
mod recorder;
mod report;
mod round;
mod scripts;
mod wire;
mod zones;

use std::{
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant},
};

use clap::ValueEnum as _;
use indicatif::ProgressBar;
use tokio::task::JoinHandle;
use willow_sim::{
    check::{self, Findings, Violation},
    history::History,
};

pub use distance::distance;
pub use failover::FailOver;
pub use faults::{Fault, Kind};
pub use host::host;
pub use partitions::Change;
pub use plot::draw;
pub use recorder::Tally;
pub use report::{Delay, Report};
pub use scripts::LoadOptions;
pub use zones::lose_zones;

use cluster::Cluster;
use faults::Done;
use recorder::{Figures, Recorder};

/// Number of failed histories to keep. One has about a hundred MB.
const MOST_KEPT: u64 = 5;

/// Settings of a run. It continues, round by round, until all minimum values are reached.
#[derive(Clone, Debug, clap::Args)]
pub struct Options {
    /// The seed for clients and faults
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Minimum time of load, in seconds
    #[arg(long, default_value_t = 75)]
    pub seconds: u64,
    /// Minimum number of faults
    #[arg(long, default_value_t = 0)]
    pub faults: u64,
    /// Minimum number of granted locks
    #[arg(long, default_value_t = 0)]
    pub acquisitions: u64,
    /// Minimum number of added items
    #[arg(long, default_value_t = 0)]
    pub items: u64,
    /// Start no more rounds after this many seconds
    #[arg(long, default_value_t = 3600)]
    pub most_seconds: u64,
    /// Let all clients use a space that moves between the nodes, at least until spaces have moved this often. Nodes are not
    /// replaced or damaged then, because some groups have only one
    #[arg(long, default_value_t = 0)]
    pub moves: u64,
    /// Let all clients use a partitioned space with a global limit, at least until its partitions have changed this often: their
    /// number is raised, and tenants are isolated and rejoin
    #[arg(long, default_value_t = 0, conflicts_with = "moves")]
    pub partition_changes: u64,
    /// Duration of the faults in each round, in seconds
    #[arg(long, default_value_t = 40)]
    pub round_seconds: u64,
    /// Make only these faults, one after the other, instead of random ones
    #[arg(long, value_enum, value_delimiter = ',', value_name = "FAULT")]
    pub only: Vec<Kind>,
    /// Longest time for anything after all faults have ended, in seconds
    #[arg(long, default_value_t = 10)]
    pub bound_seconds: u64,
    /// Longest time for a call while the disk of one node takes no writes, in seconds
    #[arg(long, default_value_t = 2)]
    pub disk_bound_seconds: u64,
    /// The clients
    #[command(flatten)]
    pub load: LoadOptions,
    /// Folder for the histories of failed rounds
    #[arg(long, default_value = "target/chaos")]
    pub folder: PathBuf,
}

impl Options {
    /// A short run with few clients for tests. Its time limits are generous, and a busy machine gets more rounds if
    /// the first one has done too little.
    #[must_use]
    pub fn brief(seed: u64, seconds: u64) -> Self {
        let load = LoadOptions {
            lockers: 4,
            counters: 2,
            producers: 2,
            readers: 2,
            flood_lockers: 2,
            flood_producers: 1,
            batch: 10,
        };
        Self {
            seed,
            seconds,
            faults: 1,
            acquisitions: 20,
            items: 20,
            most_seconds: 180,
            moves: 0,
            partition_changes: 0,
            round_seconds: seconds,
            only: Vec::new(),
            bound_seconds: 120,
            disk_bound_seconds: 30,
            load,
            folder: std::env::temp_dir().join(format!("willow-chaos-{}-{seed}", std::process::id())),
        }
    }

    fn is_partitioned(&self) -> bool {
        self.partition_changes > 0
    }

    /// The faults that happen in turn. Empty for random ones.
    fn fault_sequence(&self) -> Vec<Kind> {
        match &*self.only {
            [] if self.moves > 0 => Kind::value_variants()
                .iter()
                .filter(|kind| ![Kind::Replace, Kind::Damage].contains(kind))
                .copied()
                .collect(),
            only => only.to_vec(),
        }
    }

    fn plan<'a>(
        &self,
        number: u32,
        length: Duration,
        only: &'a [Kind],
        moves: &'a AtomicU64,
        changes: &'a partitions::Changes,
    ) -> round::Plan<'a> {
        round::Plan {
            number,
            seed: self.seed,
            length,
            bound: Duration::from_secs(self.bound_seconds),
            disk_bound: Duration::from_secs(self.disk_bound_seconds),
            load: self.load,
            only,
            moves: (self.moves > 0).then_some(moves),
            partition_changes: self.is_partitioned().then_some(changes),
        }
    }
}

/// Starts three servers, disturbs them, and checks what their clients saw.
///
/// # Errors
/// If the cluster cannot be started, or if a history cannot be written. If a run cannot continue, the report contains
/// the results so far and the reason.
pub async fn run(willow: &Path, options: &Options) -> anyhow::Result<Report> {
    let space = (options.moves > 0 || options.is_partitioned()).then_some(moves::SPACE);
    let cluster = Cluster::start(willow, space).await?;
    if space.is_some() {
        moves::prepare(&cluster).await?;
    }
    if options.is_partitioned() {
        partitions::prepare(&cluster).await?;
    }
    names::prepare(&cluster.retrying_client()?, options.is_partitioned()).await?;
    let recorder = Recorder::new();
    let progress = ProgressBar::new_spinner();
    let shown = tokio::spawn(show(progress.clone(), recorder.clone()));
    let report = rounds(&cluster, &recorder, options, &progress).await;
    shown.abort();
    progress.finish_and_clear();
    let mut report = report?;
    report.add_figures(recorder.figures(), recorder.now_us() as f64 / 1e6);
    Ok(report)
}

/// Runs and checks rounds. Each is checked while the next one is running.
async fn rounds(
    cluster: &Cluster,
    recorder: &Recorder,
    options: &Options,
    progress: &ProgressBar,
) -> anyhow::Result<Report> {
    let mut report = Report { seed: options.seed, ..Report::default() };
    let mut all = Done::default();
    let mut load = Duration::ZERO;
    let began = Instant::now();
    let (moves, changes) = (AtomicU64::new(0), partitions::Changes::default());
    let find = if options.is_partitioned() { per_tenant::find_all } else { check::find_all };
    let only = options.fault_sequence();
    let mut checking: Option<JoinHandle<anyhow::Result<Verdict>>> = None;
    for number in 1.. {
        let left = Duration::from_secs(options.seconds).saturating_sub(load);
        let length = Duration::from_secs(options.round_seconds);
        // The last round only takes the remaining time, unless another minimum is not reached.
        let length = if left.is_zero() { length } else { length.min(left) };

        let plan = options.plan(number, length, &only, &moves, &changes);
        let played = round::play(plan, cluster, recorder, &mut all).await;
        let history = recorder.take();
        load += length;
        if let Some(checking) = checking.take() {
            checking.await??.add_to(&mut report);
        }
        if let Err(error) = played {
            // An incomplete round breaks promises that it would have kept at the end, so its history is only for
            // people.
            let file = keep(&options.folder, number, &history)?;
            let logs = (0..net::NODES).map(|node| format!("node {node}:\n{}\n", cluster.log(node, 12)));
            let logs = logs.collect::<String>();
            report.add_failure(format!("round {number} could not go on ({}): {error:#}\n{logs}", file.display()));
            break;
        }
        let is_stuck = !history.facts.stuck.is_empty();
        let keeps = report.failed_rounds < MOST_KEPT;
        let folder = options.folder.clone();
        checking = Some(tokio::task::spawn_blocking(move || Verdict::new(number, history, find, keeps, &folder)));
        report.add_use(cluster.memory_bytes(), cluster.disk_bytes());
        let Figures { acquisitions, items, .. } = recorder.figures();
        let line = format!(
            "round {number}: {:.0} s, {acquisitions} acquisitions, {items} items, {} faults, {} violations before it; \
             servers: {} MB memory, {} MB disk",
            began.elapsed().as_secs_f64(),
            all.faults.len(),
            report.checkers.values().sum::<u64>(),
            report.memory_bytes >> 20,
            report.disk_bytes >> 20,
        );
        progress.suspend(|| eprintln!("{line}"));
        let reached = load >= Duration::from_secs(options.seconds)
            && all.faults.len() as u64 >= options.faults
            && acquisitions >= options.acquisitions
            && items >= options.items
            && moves.load(Ordering::Relaxed) >= options.moves
            && changes.lock().values().sum::<u64>() >= options.partition_changes;
        // If the cluster is stuck, another round would not help.
        if reached || is_stuck || began.elapsed() >= Duration::from_secs(options.most_seconds) {
            break;
        }
    }
    if let Some(checking) = checking {
        checking.await??.add_to(&mut report);
    }
    report.moves = moves.load(Ordering::Relaxed);
    report.partition_changes = changes.into_inner();
    report.add_recoveries(&all.recoveries);
    report.add_faults(all.faults, &all.fail_overs);
    Ok(report)
}

/// The results of the checkers for a round.
struct Verdict {
    round: u32,
    violations: Vec<Violation>,
    /// Number of objects whose linearizability was not decided, and of all objects.
    undecided: (u64, u64),
}

impl Verdict {
    /// Checks a history, and may write it to a file if something is wrong.
    fn new(
        round: u32,
        history: History,
        find: fn(&History) -> Findings,
        keeps: bool,
        folder: &Path,
    ) -> anyhow::Result<Self> {
        let Findings { violations, objects, undecided } = find(&history);
        if keeps && !violations.is_empty() {
            keep(folder, round, &history)?;
        }
        Ok(Self { round, violations, undecided: (undecided, objects) })
    }

    fn add_to(self, report: &mut Report) {
        report.add_verdict(self.round, &self.violations, self.undecided);
    }
}

/// Writes a history to a file.
fn keep(folder: &Path, round: u32, history: &History) -> anyhow::Result<PathBuf> {
    std::fs::create_dir_all(folder)?;
    let file = folder.join(format!("round-{round}.jsonl"));
    std::fs::write(&file, history.to_json())?;
    Ok(file)
}

/// Updates the progress line twice a second.
async fn show(progress: ProgressBar, recorder: Recorder) {
    let mut before = 0;
    loop {
        tokio::time::sleep(Duration::from_millis(500)).await;
        let Figures { acquisitions, items, series, .. } = recorder.figures();
        let done: u64 = series.iter().sum();
        progress.set_message(format!(
            "{:.0} s: {acquisitions} acquisitions, {items} items, {}/s",
            recorder.now_us() as f64 / 1e6,
            (done - before) * 2
        ));
        progress.tick();
        before = done;
    }
}
