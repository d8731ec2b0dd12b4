//! Three nodes of Willow compared with three members of etcd, all on this machine: lock and unlock, in turns.
//!
//! Both clusters run the whole time, and their rounds alternate. The cluster that is not measured has no load except
//! its heartbeats.

use anyhow::{Context, ensure};
use comfy_table::{CellAlignment, Table};
use willow_harness::{Cluster, ClusterOptions, Server};
use willow_load::{Report, Span};

use super::etcd;
use crate::jobs::willow;

const NODES: usize = 3;

/// Settings of the measurement.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Duration of each round in seconds
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// Number of rounds. Each server is measured once in each round
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Numbers of concurrent clients, one after the other
    #[arg(long, value_delimiter = ',', default_values_t = [1, 32, 256])]
    clients: Vec<usize>,
    /// The nodes that the clients use, one setting after the other
    #[arg(long, value_delimiter = ',', default_values = ["all", "leader"])]
    at: Vec<At>,
    /// Use TLS between the nodes in both clusters
    #[arg(long)]
    tls: bool,
}

/// The nodes that the clients use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum At {
    /// The same number of clients on each node.
    All,
    /// All clients on the leader.
    Leader,
}

struct Clusters {
    etcd: Vec<Server>,
    willow: Cluster,
}

/// All rounds of one server with one number of clients.
struct Row {
    at: At,
    server: &'static str,
    reports: Vec<Report>,
}

/// Runs all measurements.
pub(crate) async fn run(program: &str, arguments: &Arguments) -> anyhow::Result<()> {
    let &Arguments { seconds, rounds, ref clients, ref at, tls } = arguments;
    ensure!(rounds > 0, "--rounds must be at least 1");
    let etcd = etcd::start_cluster(NODES, tls)?;
    let willow = Cluster::with(program, ClusterOptions { nodes: NODES, tls, ..ClusterOptions::default() })?;
    let clusters = Clusters { etcd, willow };
    let span =
        Span { warm_up: std::time::Duration::from_millis(500), measured: std::time::Duration::from_secs(seconds) };
    let mut rows = Vec::new();
    for &count in clients {
        for &at in at {
            let (mut theirs, mut ours) = (Vec::new(), Vec::new());
            for _ in 0..rounds {
                theirs.push(etcd_round(&clusters, at, count, span).await?);
                ours.push(willow_round(&clusters, at, count, span).await?);
            }
            rows.push(Row { at, server: "etcd", reports: theirs });
            rows.push(Row { at, server: "willow", reports: ours });
        }
    }
    crate::print(&table(&rows)?);
    Ok(())
}

async fn etcd_round(clusters: &Clusters, at: At, count: usize, span: Span) -> anyhow::Result<Report> {
    let leader = etcd::leader(&clusters.etcd).await?;
    let mut clients = Vec::with_capacity(count);
    for index in 0..count {
        let address = clusters.etcd[at.node(leader, index)].address();
        clients.push(etcd::Locks::connect(address, index).await?);
    }
    willow_load::run("etcd", clients, span).await
}

async fn willow_round(clusters: &Clusters, at: At, count: usize, span: Span) -> anyhow::Result<Report> {
    let leader = clusters.willow.leader()?;
    let mut clients = Vec::with_capacity(count);
    for index in 0..count {
        let address = clusters.willow.address(at.node(leader, index));
        clients.push(willow::Locks::connect(address, index).await?);
    }
    willow_load::run("willow", clients, span).await
}

impl At {
    fn node(self, leader: usize, client: usize) -> usize {
        match self {
            Self::All => client % NODES,
            Self::Leader => leader,
        }
    }
}

/// A table of the medians over all rounds. The rows are in pairs, with Willow second.
fn table(rows: &[Row]) -> anyhow::Result<Table> {
    let mut table = Table::new();
    table.load_style(comfy_table::presets::ASCII_MARKDOWN);
    table.set_header(["clients", "at", "server", "per second", "least–most", "p50 ms", "p99 ms", "willow is"]);
    for pair in rows.chunks(2) {
        let rate = |row: &Row| median(row, |report| report.per_second);
        let willow = rate(pair.last().context("a pair")?);
        for row in pair {
            let clients = row.reports.first().context("a round")?.clients;
            let rates = row.reports.iter().map(|report| report.per_second);
            let (least, most) = (rates.clone().fold(f64::INFINITY, f64::min), rates.fold(0.0, f64::max));
            table.add_row([
                clients.to_string(),
                if row.at == At::All { "all nodes" } else { "the leader" }.to_owned(),
                row.server.to_owned(),
                format!("{:.0}", rate(row)),
                format!("{least:.0}–{most:.0}"),
                format!("{:.2}", median(row, |report| report.p50_us as f64) / 1000.0),
                format!("{:.2}", median(row, |report| report.p99_us as f64) / 1000.0),
                format!("{:.2}x", willow / rate(row)),
            ]);
        }
    }
    for column in [0, 3, 4, 5, 6, 7] {
        if let Some(column) = table.column_mut(column) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    Ok(table)
}

fn median(row: &Row, of: impl Fn(&Report) -> f64) -> f64 {
    crate::median(row.reports.iter().map(of), |value| *value)
}
