//! Throughput and latency of checks. All servers run the whole time, and their rounds alternate.
//!
//! No two callers share a tenant that passes, so each knows the exact answer that it must get.

use std::{
    net::SocketAddr,
    num::NonZero,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::{Context as _, ensure};
use comfy_table::Table;
use willow_bench::usage::processor_seconds;
use willow_client::Client;
use willow_harness::{Cluster, ClusterOptions, Server};
use willow_load::{Report, Span};

use super::{Decision, Rule, envoy::Channel, protocols::Checker, table};
use crate::jobs::{connect_all, socket::Connection, start_redis};

/// Nothing leaves the window during a run.
const WINDOW: Duration = Duration::from_secs(24 * 3600);
const PASSING: Rule = Rule { key: "tenant", limit: 1_000_000_000, window: WINDOW };
const FLOODED: Rule = Rule { key: "flooder", limit: 100, window: WINDOW };
const FLOODER: &str = "f1";
const WARM_UP: Duration = Duration::from_millis(250);
/// Envoy opens a connection to each node from each of its worker threads.
const ENVOY_WORKERS: usize = 2;
/// The Raft group of the space `default`.
const DATA_GROUP: u32 = 1;
/// The targets for throughput and latency apply to this many callers.
const TARGET_CALLERS: usize = 64;
/// Envoy's default timeout.
const TARGET_P99_MS: f64 = 20.0;

#[derive(Debug, clap::Args)]
pub(super) struct SpeedOptions {
    /// Duration of each round in seconds
    #[arg(long, default_value = "1")]
    seconds: NonZero<u64>,
    /// Number of rounds. The table has the medians
    #[arg(long, default_value = "3")]
    rounds: NonZero<usize>,
    /// Numbers of concurrent callers, one after the other
    #[arg(long, value_delimiter = ',', default_value = "64,1")]
    callers: Vec<NonZero<usize>>,
    /// Cluster sizes
    #[arg(long, value_delimiter = ',', default_value = "1,3")]
    nodes: Vec<NonZero<usize>>,
    /// How the checks reach Willow
    #[arg(long, value_enum, value_delimiter = ',', default_value = "client,forward-auth,envoy")]
    via: Vec<Via>,
    /// The kinds of checks. A flood after checks that pass also counts the log entries that expire their request ids
    #[arg(long, value_enum, value_delimiter = ',', default_value = "flood,pass")]
    workloads: Vec<Workload>,
    /// Number of tenants whose checks pass
    #[arg(long, default_value_t = 10_000)]
    tenants: usize,
    /// Connect only to the leader, instead of to all nodes
    #[arg(long)]
    at_leader: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Via {
    #[value(skip)]
    Script,
    Client,
    ForwardAuth,
    Envoy,
}

impl Via {
    const fn name(self) -> &'static str {
        match self {
            Self::Script => "Lua script",
            Self::Client => "Rust client",
            Self::ForwardAuth => "forward-auth",
            Self::Envoy => "ShouldRateLimit",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Workload {
    Flood,
    Pass,
}

impl Workload {
    const fn name(self) -> &'static str {
        match self {
            Self::Flood => "refused",
            Self::Pass => "allowed",
        }
    }
}

pub(super) async fn run(program: &str, options: &SpeedOptions) -> anyhow::Result<()> {
    let has_tenants = options.callers.iter().all(|callers| callers.get() <= options.tenants);
    ensure!(has_tenants, "each caller needs a tenant of its own: raise --tenants, or lower --callers");
    let redis = start_redis().context("this benchmark needs redis-server on the PATH")?;
    let redis = System::prepare(Servers::Redis(redis), options).await?;
    let mut willows = Vec::new();
    for nodes in &options.nodes {
        let servers = match nodes.get() {
            1 => Servers::Single(Server::willow(program)?),
            nodes => Servers::Cluster(Cluster::with(program, ClusterOptions { nodes, ..ClusterOptions::default() })?),
        };
        willows.push(System::prepare(servers, options).await?);
    }
    let mut subjects = vec![(&redis, Via::Script)];
    subjects.extend(willows.iter().flat_map(|system| options.via.iter().map(move |via| (system, *via))));
    let header = [
        "checks",
        "server",
        "via",
        "callers",
        "per second",
        "p50 ms",
        "p99 ms",
        "CPU µs",
        "log entries",
        "ratio to Redis (range)",
        "targets",
    ];
    let mut table = table(header, 3);
    for &workload in &options.workloads {
        for callers in options.callers.iter().map(|callers| callers.get()) {
            let row = |&(system, via)| Row { system, via, workload, callers, rounds: Vec::new() };
            let mut rows: Vec<_> = subjects.iter().map(row).collect();
            for _ in 0..options.rounds.get() {
                for row in &mut rows {
                    row.measure(options).await?;
                }
            }
            rows.iter().for_each(|row| row.add_to(&mut table, &rows[0]));
        }
    }
    crate::print(&table);
    eprintln!(
        "Targets: with {TARGET_CALLERS} callers, a higher rate of allowed checks than Redis, and a p99 below {TARGET_P99_MS} ms. \
         No log entries for refused checks."
    );
    Ok(())
}

enum Servers {
    Redis(Server),
    Single(Server),
    Cluster(Cluster),
}

/// Servers, and what they must have counted.
struct System {
    name: String,
    servers: Servers,
    pids: Vec<u32>,
    counts: Arc<Counts>,
}

struct Counts {
    checks: AtomicU64,
    allowed_by_tenant: Vec<AtomicU64>,
}

impl System {
    /// Creates the rules, and uses up the quota of the flooder.
    async fn prepare(mut servers: Servers, options: &SpeedOptions) -> anyhow::Result<Self> {
        let (name, via, pids) = match &mut servers {
            Servers::Redis(server) => ("Redis".to_owned(), Via::Script, vec![server.id()]),
            Servers::Single(server) => ("Willow, 1 node".to_owned(), Via::Client, vec![server.id()]),
            Servers::Cluster(cluster) => {
                let pids = (0..cluster.len()).map(|node| cluster.node(node).id()).collect();
                (format!("Willow, {} nodes", cluster.len()), Via::Client, pids)
            }
        };
        let allowed_by_tenant = (0..options.tenants).map(|_| AtomicU64::new(0)).collect();
        let counts = Arc::new(Counts { checks: AtomicU64::new(0), allowed_by_tenant });
        let system = Self { name, servers, pids, counts };
        let mut checker = connect(&system.addresses(true)?, via, 1).await?.remove(0);
        if let Checker::Client(client) = &checker {
            PASSING.create(client).await?;
            FLOODED.create(client).await?;
        }
        for remaining in (0..FLOODED.limit).rev() {
            verify(&mut checker, FLOODED, FLOODER, Decision { allowed: true, remaining }).await?;
        }
        Ok(system)
    }

    /// The leader comes first, so that a single caller has the same path in every run.
    fn addresses(&self, only_leader: bool) -> anyhow::Result<Vec<SocketAddr>> {
        match &self.servers {
            Servers::Redis(server) | Servers::Single(server) => Ok(vec![server.address()]),
            Servers::Cluster(cluster) => {
                let (leader, count) = (cluster.leader()?, if only_leader { 1 } else { cluster.len() });
                Ok((leader..leader + count).map(|node| cluster.address(node % cluster.len())).collect())
            }
        }
    }

    async fn totals(&self) -> anyhow::Result<Totals> {
        let mut log_entries = 0;
        if !matches!(self.servers, Servers::Redis(_)) {
            let groups = client(&self.addresses(true)?)?.cluster().await?.groups;
            log_entries = groups.iter().find(|group| group.id == DATA_GROUP).context("no data group")?.committed_index;
        }
        let cpu_seconds = self.pids.iter().map(|pid| processor_seconds(*pid)).sum::<anyhow::Result<_>>()?;
        Ok(Totals { checks: self.counts.checks.load(Relaxed), cpu_seconds, log_entries })
    }
}

/// Since the start of a system.
struct Totals {
    checks: u64,
    cpu_seconds: f64,
    log_entries: u64,
}

/// Without request ids, because the script has none either.
fn client(addresses: &[SocketAddr]) -> anyhow::Result<Client> {
    let urls: Vec<_> = addresses.iter().map(|address| format!("http://{address}")).collect();
    crate::willow::client_of(&urls.join(","))
}

async fn connect(addresses: &[SocketAddr], via: Via, callers: usize) -> anyhow::Result<Vec<Checker>> {
    let address = |index: usize| addresses[index % addresses.len()];
    match via {
        Via::Script => connect_all(callers, async |index| Checker::redis(address(index)).await).await,
        Via::Client => Ok(std::iter::repeat_n(client(addresses)?, callers).map(Checker::Client).collect()),
        Via::ForwardAuth => {
            connect_all(callers, async |index| Connection::open(address(index)).await.map(Checker::ForwardAuth)).await
        }
        Via::Envoy => {
            let count = callers.min(ENVOY_WORKERS * addresses.len());
            let channels = connect_all(count, async |index| Channel::open(address(index)).await).await?;
            Ok(channels.into_iter().cycle().take(callers).map(Checker::Envoy).collect())
        }
    }
}

async fn verify(checker: &mut Checker, rule: Rule, value: &str, expected: Decision) -> anyhow::Result<()> {
    let decision = checker.check(rule, value).await?;
    ensure!(decision == expected, "wrong answer for {}={value}: {decision:?} instead of {expected:?}", rule.key);
    Ok(())
}

/// Cycles through every `stride`th tenant.
struct Caller {
    checker: Checker,
    workload: Workload,
    counts: Arc<Counts>,
    tenant: usize,
    stride: usize,
}

impl willow_load::Client for Caller {
    async fn cycle(&mut self) -> anyhow::Result<()> {
        let Self { checker, workload, counts, tenant, stride } = self;
        counts.checks.fetch_add(1, Relaxed);
        if *workload == Workload::Flood {
            return verify(checker, FLOODED, FLOODER, Decision { allowed: false, remaining: 0 }).await;
        }
        *tenant += *stride;
        if *tenant >= counts.allowed_by_tenant.len() {
            *tenant %= *stride;
        }
        let remaining = PASSING.limit - 1 - counts.allowed_by_tenant[*tenant].fetch_add(1, Relaxed);
        verify(checker, PASSING, &format!("t{tenant}"), Decision { allowed: true, remaining }).await
    }
}

struct Row<'a> {
    system: &'a System,
    via: Via,
    workload: Workload,
    callers: usize,
    rounds: Vec<Round>,
}

struct Round {
    report: Report,
    /// Per check, of all servers together.
    cpu_us: f64,
    log_entries: u64,
}

impl Row<'_> {
    /// Adds a round.
    async fn measure(&mut self, options: &SpeedOptions) -> anyhow::Result<()> {
        let Self { system, via, workload, callers, .. } = *self;
        let checkers = connect(&system.addresses(options.at_leader)?, via, callers).await?;
        let caller = |(tenant, checker)| Caller {
            checker,
            workload,
            counts: Arc::clone(&system.counts),
            tenant,
            stride: callers,
        };
        let (round, rounds) = (self.rounds.len() + 1, options.rounds);
        let label = format!("{}, round {round} of {rounds}, {}, {}", workload.name(), system.name, via.name());
        let span = Span { warm_up: WARM_UP, measured: Duration::from_secs(options.seconds.get()) };
        let before = system.totals().await?;
        let report = willow_load::run(&label, checkers.into_iter().enumerate().map(caller).collect(), span).await?;
        let after = system.totals().await?;
        self.rounds.push(Round {
            report,
            cpu_us: (after.cpu_seconds - before.cpu_seconds) * 1e6 / (after.checks - before.checks) as f64,
            log_entries: after.log_entries.saturating_sub(before.log_entries),
        });
        Ok(())
    }

    fn median(&self, figure: impl Fn(&Round) -> f64) -> f64 {
        crate::median(self.rounds.iter().map(figure), |value| *value)
    }

    fn add_to(&self, table: &mut Table, redis: &Self) {
        let rate = |round: &Round| round.report.per_second;
        let p99_ms = self.median(|round| round.report.p99_us as f64 / 1000.0);
        let mut cells = vec![
            self.workload.name().to_owned(),
            self.system.name.clone(),
            self.via.name().to_owned(),
            self.callers.to_string(),
            format!("{:.0}", self.median(rate)),
            format!("{:.2}", self.median(|round| round.report.p50_us as f64 / 1000.0)),
            format!("{p99_ms:.2}"),
            format!("{:.0}", self.median(|round| round.cpu_us)),
        ];
        if self.via != Via::Script {
            let ratio = self.median(rate) / redis.median(rate);
            let ratios = self.rounds.iter().zip(&redis.rounds).map(|(ours, theirs)| rate(ours) / rate(theirs));
            let (least, most) = (ratios.clone().fold(f64::INFINITY, f64::min), ratios.fold(0.0, f64::max));
            let log_entries = self.median(|round| round.log_entries as f64);
            let (is_flood, has_target_load) = (self.workload == Workload::Flood, self.callers == TARGET_CALLERS);
            let targets = [
                ("rate", has_target_load && !is_flood, ratio > 1.0),
                ("p99", has_target_load, ratio > 0.0 && p99_ms < TARGET_P99_MS),
                ("log", is_flood, log_entries == 0.0),
            ];
            let targets = targets.iter().filter(|(_, applies, _)| *applies);
            let targets: Vec<_> =
                targets.map(|(name, _, is_met)| format!("{name} {}", if *is_met { "met" } else { "MISSED" })).collect();
            cells.extend([log_entries.to_string(), format!("{ratio:.2}× ({least:.2}–{most:.2})"), targets.join(", ")]);
        }
        table.add_row(cells);
    }
}
