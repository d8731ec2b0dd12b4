//! Runs real proxies in front of Willow, with the configurations of `docs/operating/proxies.md`, and checks that they are
//! transparent to clients.
//!
//! ```text
//!  curl, willow ─► HAProxy · nginx · Apache · Caddy ─► one node, which ends and comes back
//!                  as on the page · by default · …  ─► three nodes, two of which end, and one freezes
//! ```
//! [`gateways`] tests the other role of a proxy: it protects an application, and checks each request with Willow.
//! Everything is on loopback, in folders of its own, and ends with this task.

mod caller;
mod failures;
mod gateways;
mod outcome;
pub(crate) mod programs;
mod proxy;
mod settings;
mod situations;
mod things;

use std::{
    fs,
    io::Write as _,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
    thread::{scope, sleep},
    time::Duration,
};

use anyhow::{Context, ensure};
use willow_harness::{Cluster, ClusterOptions, Server};
use xshell::{Shell, TempDir};

use crate::demo;
use caller::{Entrance, HOST};
use failures::joined;
use outcome::{Outcome, Seen, table};
use programs::Programs;
use proxy::{Place, ProxyKind, TIMEOUT_S};
use settings::{PAGE, Settings};
use situations::{LONG, NODE_AWAY, ONE_OF_THREE, Row, SHORT, Situation, Stage, THREE_NODES};

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Only these reverse proxies of docs/operating/proxies.md
    #[arg(value_enum)]
    proxies: Vec<ProxyKind>,
    /// Another program than the one that `cargo build` makes
    #[arg(long, visible_alias = "program", value_name = "PATH")]
    willow: Option<PathBuf>,
    /// Keep the time-outs of the page, which takes some minutes more
    #[arg(long)]
    long: bool,
    #[command(flatten)]
    gateway_options: gateways::Options,
}

/// A timeout that is longer than the 5 s keep-alive interval of an event stream, even on a busy machine.
const SHORT_TIMEOUT_S: u64 = 15;
/// After this time, Willow's clients expect a "still waiting" response.
const WAIT_S: u64 = 25;
/// How long a node is down.
const AWAY: Duration = Duration::from_secs(5);
/// How long a node is frozen. Short timeouts expire earlier.
const FROZEN: Duration = Duration::from_secs(20);
/// With each fault come the last lines of the proxy's log.
const LOG_LINES: usize = 5;

pub(crate) fn run(sh: &Shell, arguments: &Arguments) -> anyhow::Result<()> {
    let willow = arguments.willow.clone().map_or_else(|| demo::willow(sh), Ok)?;
    if arguments.proxies.is_empty() {
        gateways::run(sh, &willow, &arguments.gateway_options)?;
    }
    if arguments.gateway_options.gateways.is_none() {
        reverse_proxies(sh, &willow, arguments)?;
    }
    Ok(())
}

/// The lane `proxies`: only the gateways, with fewer requests.
pub(crate) fn test(sh: &Shell) -> anyhow::Result<()> {
    gateways::run(sh, &demo::willow(sh)?, &gateways::Options::LANE)
}

fn reverse_proxies(sh: &Shell, willow: &Path, arguments: &Arguments) -> anyhow::Result<()> {
    let programs = Programs::get(sh)?;
    let test = Test {
        willow: programs.starter(willow)?,
        certificate: certificate(sh, willow)?,
        programs,
        page: sh.read_file(PAGE)?,
        proxies: if arguments.proxies.is_empty() { ProxyKind::ALL.to_vec() } else { arguments.proxies.clone() },
        timeout_s: if arguments.long { TIMEOUT_S } else { SHORT_TIMEOUT_S },
        wait_s: if arguments.long { WAIT_S } else { 1 },
    };
    let mut outcomes = test.one_node()?;
    outcomes.extend(test.three_nodes()?);
    std::io::stdout().write_all(table(&test.proxies, &outcomes).as_bytes())?;
    let faults = outcomes.iter().filter(|outcome| outcome.seen == Seen::Fault).count();
    ensure!(faults == 0, "{faults} of {} results are faults; the reasons are above the table", outcomes.len());
    Ok(())
}

/// Makes a certificate for the proxies, in a folder as on the page: the certificate, its key, and both in one file.
fn certificate(sh: &Shell, willow: &Path) -> anyhow::Result<TempDir> {
    let folder = sh.create_temp_dir()?;
    let mut command = Command::new(willow);
    command.args(["tls", "server"]).arg(folder.path()).args(["--host", HOST, "--host", "localhost"]);
    let made = command.output().with_context(|| format!("start {}", willow.display()))?;
    ensure!(made.status.success(), "willow tls server: {}", String::from_utf8_lossy(&made.stderr));
    let read = |name| fs::read_to_string(folder.path().join("server").join(name));
    let (chain, key) = (read("server.pem")?, read("server.key")?);
    for (name, text) in [("willow.pem", format!("{chain}{key}")), ("fullchain.pem", chain), ("privkey.pem", key)] {
        fs::write(folder.path().join(name), text)?;
    }
    Ok(folder)
}

/// What all proxies and nodes of a test have in common.
struct Test {
    willow: PathBuf,
    programs: Programs,
    page: String,
    certificate: TempDir,
    proxies: Vec<ProxyKind>,
    timeout_s: u64,
    wait_s: u64,
}

impl Test {
    fn one_node(&self) -> anyhow::Result<Vec<Outcome>> {
        let mut node = Server::start(&self.willow, |folder, address| {
            let (data, address) = (folder.join("data").display().to_string(), address.to_string());
            let options = ["server", "--data-dir", &data, "--listen", &address, "--tls-at-proxy", "--allow-host", HOST];
            Ok(options.map(str::to_owned).to_vec())
        })?;
        let token = fs::read_to_string(node.dir().join("data/admin-token")).context("the administrator's token")?;
        let settings = [Settings::Page, Settings::Http2, Settings::Bare];
        let proxies = self.start(&settings, &[node.address()], Some(token.trim()))?;
        eprintln!("one node behind {} proxies", proxies.len());
        let mut outcomes = run_all(&proxies, SHORT, LONG)?;
        // The slow scenarios do not depend on the path.
        outcomes.extend(run_all(
            &self.start(&[Settings::UnderPath], &[node.address()], Some(token.trim()))?,
            SHORT,
            &[],
        )?);
        eprintln!("the node ends, and comes back");
        outcomes.extend(go_on(&proxies, &NODE_AWAY, || {
            node.kill()?;
            sleep(AWAY);
            node.restart().map(drop)
        })?);
        Ok(outcomes)
    }

    fn three_nodes(&self) -> anyhow::Result<Vec<Outcome>> {
        let arguments = vec!["--allow-host".to_owned(), HOST.to_owned()];
        let mut cluster = Cluster::with(&self.willow, ClusterOptions { arguments, ..Default::default() })?;
        let nodes: Vec<_> = (0..cluster.len()).map(|index| cluster.address(index)).collect();
        let proxies = self.start(&[Settings::Page, Settings::Repeats], &nodes, None)?;
        eprintln!("three nodes behind {} proxies", proxies.len());
        let mut outcomes = run_all(&proxies, &[], THREE_NODES)?;
        eprintln!("two nodes end and come back, one after the other, and one freezes");
        outcomes.extend(go_on(&proxies, &ONE_OF_THREE, || {
            let leader = cluster.leader()?;
            let next = (leader + 1) % cluster.len();
            for index in [leader, next] {
                cluster.node(index).kill()?;
                sleep(AWAY);
                cluster.node(index).restart()?;
                cluster.wait_until_complete()?;
            }
            // Its connections stay open, but it does not respond.
            cluster.node(next).pause()?;
            sleep(FROZEN);
            cluster.node(next).resume()?;
            cluster.wait_until_complete()
        })?);
        Ok(outcomes)
    }

    /// Starts the proxies in front of these nodes, once with each of the settings.
    fn start(&self, all: &[Settings], nodes: &[SocketAddr], token: Option<&str>) -> anyhow::Result<Vec<Proxy>> {
        let place = Place { certificate: self.certificate.path(), nodes, timeout_s: self.timeout_s };
        let mut started = Vec::new();
        for settings in all {
            for kind in &self.proxies {
                let Some(text) = settings.text(&self.page, *kind)? else { continue };
                let server = place.start(&self.programs, *kind, &text)?;
                let entrance = Entrance {
                    port: server.address().port(),
                    path: settings.path(),
                    ca: self.certificate.path().join("server/tls-ca.pem"),
                    token: token.map(str::to_owned),
                    has_http2: false,
                };
                let stage = Stage {
                    name: format!("{kind:?}-{settings:?}").to_lowercase(),
                    entrance,
                    willow: self.willow.clone(),
                    has_http2: kind.has_http2(),
                    timeout: Duration::from_secs(self.timeout_s),
                    wait_s: self.wait_s,
                };
                started.push(Proxy { kind: *kind, settings: *settings, stage, server });
            }
        }
        Ok(started)
    }
}

/// A running proxy.
struct Proxy {
    kind: ProxyKind,
    settings: Settings,
    stage: Stage,
    server: Server,
}

impl Proxy {
    /// Runs short situations one after the other, and then long ones side by side.
    fn run(&self, short: &'static [(Row, Situation)], long: &'static [(Row, Situation)]) -> Vec<Outcome> {
        let mut outcomes: Vec<_> = short.iter().map(|(row, run)| self.outcome(row, &run(&self.stage))).collect();
        scope(|scope| {
            let long: Vec<_> = long.iter().map(|(row, run)| (row, scope.spawn(|| run(&self.stage)))).collect();
            outcomes.extend(long.into_iter().map(|(row, thread)| self.outcome(row, &joined(thread))));
        });
        outcomes
    }

    fn outcome(&self, row: &'static Row, result: &anyhow::Result<()>) -> Outcome {
        let seen = match result {
            Ok(()) => Seen::Good,
            Err(_) if row.fails.contains(&(self.kind, self.settings)) => Seen::Known,
            Err(error) => {
                eprintln!("\n{} {}: {}: {error:#}", self.kind.name(), self.settings.title(), row.title);
                let log = self.server.log();
                let lines: Vec<_> = log.lines().collect();
                lines[lines.len().saturating_sub(LOG_LINES)..].iter().for_each(|line| eprintln!("    {line}"));
                Seen::Fault
            }
        };
        Outcome { proxy: self.kind, settings: self.settings, row, seen }
    }
}

/// Runs these situations behind all proxies.
fn run_all(
    proxies: &[Proxy],
    short: &'static [(Row, Situation)],
    long: &'static [(Row, Situation)],
) -> anyhow::Result<Vec<Outcome>> {
    scope(|scope| {
        let all: Vec<_> = proxies.iter().map(|proxy| scope.spawn(|| Ok(proxy.run(short, long)))).collect();
        Ok(all.into_iter().map(joined).collect::<anyhow::Result<Vec<_>>>()?.concat())
    })
}

/// Keeps the callers of all proxies running while nodes fail.
fn go_on(
    proxies: &[Proxy],
    row: &'static Row,
    fail: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<Vec<Outcome>> {
    let stages: Vec<_> = proxies.iter().map(|proxy| proxy.stage.clone()).collect();
    let results = failures::go_on(&stages, fail)?;
    Ok(proxies.iter().zip(&results).map(|(proxy, result)| proxy.outcome(row, result)).collect())
}
