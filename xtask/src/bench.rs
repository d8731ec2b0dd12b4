//! Benchmarks. Each prints a table. Record the table in docs/operating/benchmarks.md, with the machine and the command.

mod adaptive;
mod clients;
mod push;
mod rig;

use clap::Subcommand;
use xshell::{Shell, cmd};

pub(crate) use clients::train as train_with_clients;

use crate::{console, demo::target, instructions, setup};

/// The others, which only pass their arguments on.
const OTHERS: &str = "Of a whole server: access, backlog, backlog-cluster, bad-neighbour, history, idle, memory, moves, neighbours, \
    restart, scale, versions. `cargo xtask bench help-all` describes them";

#[derive(Subcommand)]
#[command(after_help = OTHERS)]
pub(crate) enum Bench {
    /// Compare the client libraries with Dramatiq, Celery, BullMQ, asynq and River. Installs them, Redis and PostgreSQL
    Clients(clients::Arguments),
    /// Adaptive limits in front of an nginx whose capacity changes, compared with the best fixed limit. Gets nginx from Debian
    Adaptive(adaptive::Arguments),
    /// Push delivery to nginx: its throughput, and losses when a worker and the leader are killed. Gets nginx from Debian
    Push(push::Arguments),
    /// Compare with etcd, Redis and beanstalkd. Installs them from Debian's packages
    Peers {
        /// Passed on: --seconds, --rounds, --clients, --only
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Compare three nodes with a three-node etcd. Installs etcd from Debian's packages
    Cluster {
        /// Passed on: --seconds, --rounds, --clients, --at, --tls
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Rate limit checks: their speed compared with Redis, and their memory. Installs Redis from Debian's packages
    Checks {
        /// Passed on: speed or memory, and their options. `cargo xtask bench checks speed --help` lists them
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// The console in a browser, with a million items. Installs Chromium from Debian's packages
    Console,
    /// How often items begin within their estimated range, in virtual time
    Forecast {
        /// Passed on: the file with the pods of a cluster trace, --questions, --tuning, --only
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Time of `apply` for one command, in process
    Apply,
    /// The query engine in process, compared with PostgreSQL. Installs PostgreSQL from Debian's packages
    Query {
        /// Passed on: --resources, --patterns, --peer-resources, --peer-patterns, --seconds, --plot
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// The records of 10 million finished jobs, compared with PostgreSQL. Installs PostgreSQL from Debian's packages
    Records {
        /// Passed on: --jobs, --willow, --baseline, --rounds, --seconds
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Indexes, planner and reverse matching, in process
    Engine,
    /// Instructions in the query engine's hot paths, counted by callgrind and compared with the recorded ones
    Instructions {
        /// Record the new counts
        #[arg(long)]
        record: bool,
    },
    /// Group commit of the log, in process
    Log,
    /// Proposals through Raft and the log, in process
    Node,
    /// Proposals through three nodes in one process, over loopback
    Replication {
        /// Passed on: --seconds, --callers, --via, --tls, --dir
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// As `replication`, for several groups that share one log
    Groups {
        /// Passed on: --seconds, --groups, --callers, --dir
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    #[command(external_subcommand)]
    Other(Vec<String>),
}

pub(crate) fn run(sh: &Shell, bench: Bench) -> anyhow::Result<()> {
    match bench {
        Bench::Clients(arguments) => clients::run(sh, &arguments),
        Bench::Adaptive(arguments) => adaptive::run(sh, &arguments),
        Bench::Push(arguments) => push::run(sh, &arguments),
        Bench::Peers { arguments } => {
            setup::peers(sh)?;
            whole_server(sh, &["--features", "willow-bench/peers"], "peers", &arguments)
        }
        Bench::Cluster { arguments } => {
            setup::peers(sh)?;
            whole_server(sh, &["--features", "willow-bench/peers"], "cluster", &arguments)
        }
        Bench::Checks { arguments } => {
            setup::redis(sh)?;
            whole_server(sh, &[], "checks", &arguments)
        }
        Bench::Console => console::bench(sh),
        Bench::Other(task) if task == ["help-all"] => {
            Ok(cmd!(sh, "cargo run --quiet --package willow-bench -- --help").run()?)
        }
        Bench::Other(task) => whole_server(sh, &[], &task[0], &task[1..]),
        Bench::Apply => Ok(cmd!(sh, "cargo bench --package willow-core").run()?),
        Bench::Forecast { arguments } => {
            // `cargo bench` runs in the folder of the crate.
            let absolute =
                |word: &String| std::fs::canonicalize(word).map_or_else(|_| word.into(), std::ffi::OsString::from);
            let arguments = arguments.iter().map(absolute);
            Ok(cmd!(sh, "cargo bench --package willow-forecast --bench accuracy -- {arguments...}").run()?)
        }
        Bench::Query { arguments } => {
            setup::postgres(sh)?;
            cmd!(sh, "cargo build --release --package willow-bench --features willow-bench/postgres").run()?;
            let bench = format!("{}/release/willow-bench", target(sh));
            Ok(cmd!(sh, "{bench} query {arguments...}").run()?)
        }
        Bench::Records { arguments } => {
            setup::postgres(sh)?;
            whole_server(sh, &["--features", "willow-bench/postgres"], "records", &arguments)
        }
        Bench::Engine => Ok(cmd!(sh, "cargo bench --package willow-query --bench engine").run()?),
        Bench::Instructions { record } => instructions::run(sh, record),
        Bench::Log => Ok(cmd!(sh, "cargo bench --package willow-storage").run()?),
        Bench::Node => Ok(cmd!(sh, "cargo run --release --package willow-node --example propose").run()?),
        Bench::Replication { arguments } => {
            Ok(cmd!(sh, "cargo run --release --package willow-peer --example cluster -- {arguments...}").run()?)
        }
        Bench::Groups { arguments } => {
            Ok(cmd!(sh, "cargo run --release --package willow-peer --example groups -- {arguments...}").run()?)
        }
    }
}

fn whole_server(sh: &Shell, features: &[&str], task: &str, arguments: &[String]) -> anyhow::Result<()> {
    let target = target(sh);
    let (bench, willow) = (format!("{target}/release/willow-bench"), format!("{target}/release/willow"));
    let is_given = arguments.iter().any(|word| word.split('=').next() == Some("--willow"));
    let (package, option): (&[&str], &[&str]) =
        if is_given { (&[], &[]) } else { (&["--package", "willow"], &["--willow", &willow]) };
    cmd!(sh, "cargo build --release {package...} --package willow-bench {features...}").run()?;
    Ok(cmd!(sh, "{bench} {option...} {task} {arguments...}").run()?)
}
