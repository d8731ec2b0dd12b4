//! Noisy neighbours: one client locks and unlocks, while others send valid requests that are expensive for the server.
//!
//! ```text
//!  fill a server ─► backup ─► for each kind of neighbour, a new server from the backup
//!                                 ├─ the light client: lock, unlock, a call every 5 ms ─► p50, p99, longest
//!                                 └─ 64 neighbours: one costly call at a time each     ─► calls, refusals
//!                             first and last: the light client alone
//! ```
//! The threads of the neighbours have a lower priority than the server and the light client. In reality, they would run
//! on other machines, and take no CPU time from them.

mod caller;
mod groups;
mod light;
mod limits;
mod locks;
mod queues;
mod reads;
mod stage;

use std::{
    fmt,
    net::SocketAddr,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};

use anyhow::anyhow;
use comfy_table::{CellAlignment, Table};
use willow_harness::Server;

use caller::{Caller, PATIENCE};
use light::{Light, Times};
use stage::Stage;

/// Longest 99th percentile of lock calls that is acceptable.
const GOAL_P99: Duration = Duration::from_millis(50);
const GOAL_LONGEST: Duration = Duration::from_millis(250);

/// Number of resources and neighbours, and duration.
#[derive(Clone, Debug, clap::Args)]
pub struct Options {
    /// Total number of stored resources: channels with one item each, counters and locks
    #[arg(long, default_value_t = 1_000_000)]
    pub resources: u64,
    /// Number of simultaneous neighbours. Each has its own connection
    #[arg(long, default_value_t = 64)]
    pub connections: u64,
    /// Duration for each kind of neighbour, in seconds
    #[arg(long, default_value_t = 5.0)]
    pub seconds: f64,
    /// Run only neighbours whose name contains this text
    #[arg(long)]
    pub only: Option<String>,
    /// Use one server for all neighbours. This is faster with few resources, but each neighbour finds the data of
    /// earlier ones
    #[arg(long)]
    pub one_server: bool,
}

/// A kind of valid request that is expensive for the server.
struct Neighbour {
    name: &'static str,
    /// Stores additional data that the call needs.
    prepare: fn(&mut Stage) -> anyhow::Result<()>,
    /// One round of calls. Each neighbour repeats it.
    call: fn(&mut Caller, &Stage) -> anyhow::Result<()>,
    /// The maximum number of rounds per neighbour, for requests that would fill the disk.
    most_rounds: u64,
}

impl Neighbour {
    const fn new(name: &'static str, call: fn(&mut Caller, &Stage) -> anyhow::Result<()>) -> Self {
        Self { name, prepare: |_| Ok(()), call, most_rounds: u64::MAX }
    }

    const fn after(self, prepare: fn(&mut Stage) -> anyhow::Result<()>) -> Self {
        Self { prepare, ..self }
    }

    const fn at_most(self, most_rounds: u64) -> Self {
        Self { most_rounds, ..self }
    }
}

/// The results of the light client with one kind of neighbour.
#[derive(Clone, Debug)]
pub struct Row {
    /// The neighbours' call.
    pub neighbour: &'static str,
    /// Number of the neighbours' requests that got a response.
    pub calls: u64,
    /// Number of rejected requests. A conflict (409) counts as a normal response.
    pub refused: u64,
    /// The reason for the first rejection.
    pub refusal: Option<String>,
    /// Number of lock requests that got a response.
    pub lock_calls: u64,
    /// The median duration of a lock call.
    pub p50: Duration,
    /// The 99th percentile.
    pub p99: Duration,
    /// The longest lock call.
    pub longest: Duration,
}

/// The progress of a run.
#[derive(Default)]
struct Progress {
    /// Whether any neighbour has completed a round. Before that, the results mean little.
    has_round: AtomicBool,
    is_over: AtomicBool,
}

/// The results of the neighbours.
#[derive(Default)]
struct Tally {
    calls: u64,
    refused: u64,
    refusal: Option<String>,
}

impl Tally {
    fn add(&mut self, other: Self) {
        self.calls += other.calls;
        self.refused += other.refused;
        self.refusal = self.refusal.take().or(other.refusal);
    }
}

impl Row {
    fn meets_goal(&self) -> bool {
        self.p99 <= GOAL_P99 && self.longest <= GOAL_LONGEST
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { neighbour, calls, refused, p50, p99, longest, .. } = self;
        write!(f, "{neighbour}: {calls} calls, {refused} refused; a lock call: ")?;
        write!(f, "p50 {} ms, p99 {} ms, longest {} ms", ms(*p50), ms(*p99), longest_ms(*longest))?;
        match &self.refusal {
            Some(refusal) => write!(f, "; first refusal: {refusal}"),
            None => Ok(()),
        }
    }
}

/// Runs the light client with each kind of neighbour. Each kind gets its own server.
///
/// # Errors
/// If a server does not start, or rejects the first calls.
pub fn run(program: &Path, options: &Options) -> anyhow::Result<Vec<Row>> {
    allow_many_files()?;
    let backup = stage::fill(program, options.resources)?;
    let wanted = |neighbour: &&Neighbour| options.only.as_ref().is_none_or(|only| neighbour.name.contains(only));
    let neighbours = [queues::NEIGHBOURS, groups::NEIGHBOURS, reads::NEIGHBOURS, limits::NEIGHBOURS, locks::NEIGHBOURS]
        .into_iter()
        .flatten();
    let alone = |name| Neighbour::new(name, |_, _| Ok(())).at_most(0);
    let (first, last) = (alone("nobody"), alone("nobody, again"));
    let mut rows = Vec::new();
    let mut server = start(program, backup.path())?;
    for neighbour in [&first].into_iter().chain(neighbours.filter(wanted)).chain([&last]) {
        if !server.is_running()? {
            server = start(program, backup.path())?;
        }
        let row = beside(&mut server, neighbour, options)?;
        eprintln!("{row}");
        rows.push(row);
    }
    Ok(rows)
}

/// The results as a table.
#[must_use]
pub fn table(rows: &[Row]) -> Table {
    let mut table = Table::new();
    table.load_style(comfy_table::presets::ASCII_MARKDOWN);
    table.set_header(["beside the lock calls", "calls", "refused", "p50 ms", "p99 ms", "longest ms", "goal"]);
    for row in rows {
        let Row { neighbour, calls, refused, .. } = row;
        let goal = if row.meets_goal() { "met" } else { "missed" };
        let longest = longest_ms(row.longest);
        let cells = [calls.to_string(), refused.to_string(), ms(row.p50), ms(row.p99), longest, goal.to_owned()];
        table.add_row([(*neighbour).to_owned()].into_iter().chain(cells));
    }
    for column in table.column_iter_mut().skip(1) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    table
}

fn ms(time: Duration) -> String {
    format!("{:.1}", time.as_secs_f64() * 1000.0)
}

fn longest_ms(time: Duration) -> String {
    if time < PATIENCE { ms(time) } else { format!("over {}", PATIENCE.as_millis()) }
}

fn start(program: &Path, backup: &Path) -> anyhow::Result<Server> {
    Server::start(program, |dir, address| {
        let data = dir.join("data").display().to_string();
        let restore = backup.display().to_string();
        let arguments = ["server", "--data-dir", &data, "--listen", &address.to_string(), "--restore", &restore];
        Ok(arguments.map(str::to_owned).to_vec())
    })
}

/// Measures one kind of neighbour. Kills the server afterwards, unless all kinds share it.
fn beside(server: &mut Server, neighbour: &Neighbour, options: &Options) -> anyhow::Result<Row> {
    let address = server.address();
    let mut light = Light::open(address)?;
    let mut stage = Stage::new(address, options.resources);
    let mut tally = Tally::default();
    // If the server cannot handle the preparation, this is also a result.
    if let Err(error) = (neighbour.prepare)(&mut stage) {
        tally.add(Tally { calls: 0, refused: 1, refusal: Some(format!("before the first call: {error:#}")) });
    }
    let (stage, progress) = (&stage, &Progress::default());
    let times = thread::scope(|scope| {
        let neighbours: Vec<_> = (0..options.connections)
            .map(|number| scope.spawn(move || call_over_and_over(neighbour, number, address, stage, progress)))
            .collect();
        let times = light.run(Duration::from_secs_f64(options.seconds), &progress.has_round);
        progress.is_over.store(true, Ordering::Relaxed);
        // This ends the running calls. Some would take minutes.
        let killed = if options.one_server { Ok(()) } else { server.kill() };
        for neighbour in neighbours {
            tally.add(neighbour.join().map_err(|_| anyhow!("a neighbour panicked"))?);
        }
        killed?;
        times
    })?;
    let Tally { calls, refused, refusal } = tally;
    let Times { lock_calls, p50, p99, longest } = times;
    Ok(Row { neighbour: neighbour.name, calls, refused, refusal, lock_calls, p50, p99, longest })
}

/// Repeats the neighbour's calls, one at a time, until the run is over.
fn call_over_and_over(
    neighbour: &Neighbour,
    number: u64,
    address: SocketAddr,
    stage: &Stage,
    progress: &Progress,
) -> Tally {
    // At the lowest priority, 64 threads together weigh as much as one thread of the server.
    // If this fails, the benchmark is only slightly harder for the server.
    let _priority = rustix::process::nice(19);
    let mut caller = Caller::new(address, number);
    let mut tally = Tally::default();
    while caller.round < neighbour.most_rounds {
        let result = (neighbour.call)(&mut caller, stage);
        if progress.is_over.load(Ordering::Relaxed) {
            break;
        }
        progress.has_round.store(true, Ordering::Relaxed);
        if let Err(error) = result {
            tally.refused += 1;
            tally.refusal.get_or_insert_with(|| format!("{error:#}"));
        }
        caller.round += 1;
    }
    // Set this even if the neighbour made no calls.
    progress.has_round.store(true, Ordering::Relaxed);
    tally.calls = caller.calls;
    tally
}

/// Allows many open files, because thousands of calls wait at the same time, each on its own connection. The server
/// inherits the limit.
fn allow_many_files() -> anyhow::Result<()> {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    Ok(setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?)
}
