//! Runs simulations in parallel. Lists the seeds that fail, with a command to reproduce each.

use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use clap::Parser;
use willow_model::bugs::Bug;
use willow_sim::cluster::{self, Damages, Options, Report};
use willow_sim::history::History;
use willow_sim::{bugs, check};

/// Simulations allocate a lot: a tenth of their time is spent on it.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The linearizability search may give up on at most this percentage of the objects. More would prove too little.
const UNDECIDED_PERCENT: u64 = 1;
/// A run takes seconds. But simulated time stands still while any task is runnable, so a task that never waits runs forever.
const ENDLESS: Duration = Duration::from_secs(600);
/// These seeds run twice. Two have three nodes, and one has five.
const REPEATED: [u64; 3] = [0, 4, 13];

/// Simulates whole clusters, each from one seed.
#[derive(Parser)]
struct Arguments {
    /// Number of seeds
    #[arg(long, default_value_t = 500)]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Run only this seed
    #[arg(long)]
    seed: Option<u64>,
    /// Switch on this known bug
    #[arg(long)]
    bug: Option<String>,
    /// Check the history in this file instead of running anything
    #[arg(long)]
    check: Option<std::path::PathBuf>,
    /// Search for every known bug, or the one given by --bug, and print which checkers find it
    #[arg(long)]
    bugs: bool,
    /// Print problems when they happen, and write the history of a failed run to this file
    #[arg(long)]
    trace: Option<std::path::PathBuf>,
    /// Continue after the first seed that fails
    #[arg(long)]
    keep_going: bool,
    /// Number of faults in each run
    #[arg(long, default_value_t = 8)]
    faults: usize,
    /// Virtual time over which the faults are spread
    #[arg(long, default_value_t = 14)]
    seconds: u64,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Some(path) = &arguments.check {
        return check_file(path);
    }
    let bug = match arguments.bug.as_deref().map(|name| Bug::named(name).ok_or(name)) {
        None => None,
        Some(Ok(bug)) => Some(bug),
        Some(Err(name)) => {
            eprintln!("there is no bug {name}; choose one of {:?}", Bug::ALL);
            return ExitCode::FAILURE;
        }
    };
    let length_us = arguments.seconds.saturating_mul(1_000_000);
    let options = Options { verbose: arguments.trace.is_some(), faults: arguments.faults, length_us };
    let (from, seeds) = match arguments.seed {
        Some(seed) => (seed, 1),
        None => (arguments.from, arguments.seeds),
    };
    if arguments.bugs {
        let bugs = bug.as_ref().map_or(Bug::ALL, std::slice::from_ref);
        return if find_bugs(bugs, &options, arguments.seeds) { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    if all(from, seeds, bug, &options, &arguments) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Simulates one cluster. If that does not end, this ends the program and names the seed.
fn run(seed: u64, options: &Options) -> Report {
    let (running, ended) = mpsc::channel::<()>();
    std::thread::spawn(move || {
        if ended.recv_timeout(ENDLESS) == Err(RecvTimeoutError::Timeout) {
            eprintln!("seed {seed} does not end: look at its threads with a debugger");
            std::process::exit(1);
        }
    });
    let report = cluster::run(seed, options);
    drop(running);
    report
}

/// Checks that the same seed gives the same run. Otherwise failures could not be reproduced.
fn check_repeatable(report: &mut Report, options: &Options) {
    if run(report.seed, &Options { verbose: false, ..options.clone() }).trace != report.trace {
        let what = "the same seed gave two different runs".to_owned();
        report.violations.push(check::Violation { checker: "repeatable", what, operations: vec![] });
    }
}

/// Calls `work` for each element, on as many threads as there are processors. The results are in the order of `all`.
fn side_by_side<T: Sync, R: Send>(all: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let (next, done) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
    std::thread::scope(|scope| {
        for _ in 0..threads.min(all.len()) {
            scope.spawn(|| {
                loop {
                    let place = next.fetch_add(1, Ordering::Relaxed);
                    let Some(one) = all.get(place) else { return };
                    let result = work(one);
                    done.lock().unwrap_or_else(PoisonError::into_inner).push((place, result));
                }
            });
        }
    });
    let mut done = done.into_inner().unwrap_or_else(PoisonError::into_inner);
    done.sort_by_key(|(place, _)| *place);
    done.into_iter().map(|(_, result)| result).collect()
}

/// Prints what is wrong with a recorded history, from a simulation or from real processes.
fn check_file(path: &std::path::Path) -> ExitCode {
    let history = std::fs::read_to_string(path).map_err(|error| error.to_string());
    let history = history.and_then(|text| History::from_json(&text).map_err(|error| error.to_string()));
    match history.map(|history| check::all(&history)) {
        Ok(violations) if violations.is_empty() => ExitCode::SUCCESS,
        Ok(violations) => {
            violations.iter().for_each(|violation| eprintln!("{violation}"));
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("{}: {error}", path.display());
            ExitCode::FAILURE
        }
    }
}

/// The result of the search for a bug.
struct Row {
    /// The first seed in which anything was wrong.
    first: u64,
    /// The first seed in which one of the right checkers found the bug.
    seed: Option<u64>,
    /// These checkers.
    finders: Vec<&'static str>,
    /// Other checkers that complained.
    others: Vec<&'static str>,
}

/// Switches on one bug after the other, and runs seeds until one of the right checkers finds it. Returns true if all
/// were found.
fn find_bugs(bugs: &[Bug], options: &Options, seeds: u64) -> bool {
    let rows = side_by_side(bugs, |bug| {
        let row = find_bug(*bug, options, seeds);
        eprintln!("{bug:?}: {}", row.as_ref().map_or_else(|| "not found".to_owned(), Row::line));
        row
    });
    for (bug, row) in bugs.iter().zip(&rows) {
        let row = row.as_ref().map_or_else(|| "none | none | not found |".to_owned(), Row::line);
        let row = format!("| `{bug:?}` | {row}\n");
        let _unread = std::io::Write::write_all(&mut std::io::stdout(), row.as_bytes());
    }
    rows.iter().all(|row| row.as_ref().is_some_and(|row| row.seed.is_some()))
}

impl Row {
    fn line(&self) -> String {
        let Self { first, seed, finders, others } = self;
        let seed = seed.map_or_else(|| "none".to_owned(), |seed| seed.to_string());
        let others = if others.is_empty() { String::new() } else { format!(" ({})", others.join(", ")) };
        format!("{first} | {seed} | {}{others} |", finders.join(", "))
    }
}

/// Runs seeds with a bug until one of the right checkers finds it.
fn find_bug(bug: Bug, options: &Options, seeds: u64) -> Option<Row> {
    bugs::switch(Some(bug));
    let mut row: Option<Row> = None;
    for seed in (0..seeds).filter(|seed| cluster::can_show(*seed, bug)) {
        let report = run(seed, options);
        if report.is_good() {
            continue;
        }
        let mut checkers: Vec<&str> = report.violations.iter().map(|violation| violation.checker).collect();
        checkers.sort_unstable();
        checkers.dedup();
        let (finders, others): (Vec<_>, Vec<_>) =
            checkers.into_iter().partition(|checker| bugs::finders(bug).contains(checker));
        let first = row.map_or(seed, |row| row.first);
        let is_found = !finders.is_empty();
        row = Some(Row { first, seed: is_found.then_some(seed), finders, others });
        if is_found {
            break;
        }
    }
    bugs::switch(None);
    row
}

/// Totals over all runs.
#[derive(Default)]
struct Sum {
    done: u64,
    failed: u64,
    calls: u64,
    virtual_us: u64,
    objects: u64,
    undecided: u64,
    damaged: u64,
    repaired: u64,
}

impl Sum {
    fn add(&mut self, report: &Report) {
        let Damages { damaged, repaired } = report.damages;
        self.done += 1;
        self.failed += u64::from(!report.is_good());
        self.calls += report.done as u64;
        self.virtual_us += report.virtual_us;
        self.objects += report.objects;
        self.undecided += report.undecided;
        self.damaged += damaged;
        self.repaired += repaired;
    }

    /// Whether too many objects are undecided.
    fn is_void(&self) -> bool {
        self.undecided * 100 > self.objects * UNDECIDED_PERCENT
    }
}

/// Runs the seeds. Returns true if everything is fine.
fn all(from: u64, seeds: u64, bug: Option<Bug>, options: &Options, arguments: &Arguments) -> bool {
    let (sum, stop, begun) = (Mutex::new(Sum::default()), AtomicBool::new(false), Instant::now());
    let numbers: Vec<u64> = (from..from.saturating_add(seeds)).collect();
    side_by_side(&numbers, |seed| {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        bugs::switch(bug);
        let mut report = run(*seed, options);
        if arguments.seed.is_none() && REPEATED.contains(seed) {
            check_repeatable(&mut report, options);
        }
        let done = {
            let mut sum = sum.lock().unwrap_or_else(PoisonError::into_inner);
            sum.add(&report);
            sum.done
        };
        if !report.is_good() {
            stop.store(!arguments.keep_going, Ordering::Relaxed);
            tell(&report, arguments);
        }
        if done % 50 == 0 {
            eprintln!("{done} of {seeds} seeds, {:.0} s", begun.elapsed().as_secs_f64());
        }
    });
    let sum = sum.into_inner().unwrap_or_else(PoisonError::into_inner);
    let Sum { done, failed, calls, virtual_us, objects, undecided, damaged, repaired } = &sum;
    eprintln!(
        "{done} seeds, {failed} failed; {calls} calls answered in {} s of virtual time; linearizability undecided for \
         {undecided} of {objects} objects; {damaged} damaged disks, of which {repaired} needed a repair; {:.1} s",
        virtual_us / 1_000_000,
        begun.elapsed().as_secs_f64()
    );
    if sum.is_void() {
        eprintln!("failed: more than {UNDECIDED_PERCENT}% of the objects are undecided");
    }
    *failed == 0 && !sum.is_void()
}

fn tell(report: &Report, arguments: &Arguments) {
    let Report { seed, violations, calls, done, .. } = report;
    if report.is_void() {
        eprintln!("seed {seed} proves nothing: only {done} of {calls} calls were answered");
    }
    for violation in violations.iter().take(10) {
        eprintln!("seed {seed}: {violation}");
    }
    let bug = arguments.bug.as_ref().map_or_else(String::new, |bug| format!(" --bug {bug}"));
    eprintln!(
        "to repeat it: cargo xtask simulate --seed {seed} --faults {} --seconds {}{bug} --trace history.jsonl",
        arguments.faults, arguments.seconds
    );
    if let Some(path) = &arguments.trace
        && let Err(error) = std::fs::write(path, report.history.to_json())
    {
        eprintln!("{}: {error}", path.display());
    }
}
