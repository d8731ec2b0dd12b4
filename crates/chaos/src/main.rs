//! `cargo xtask chaos` builds and runs this program.

use std::{path::PathBuf, process::ExitCode, time::Duration};

use anyhow::Context;
use clap::{Parser, Subcommand, ValueEnum};

#[derive(Parser)]
#[command(about = "Three real servers under load while they are killed, paused, cut off and replaced")]
struct Args {
    /// The willow program (default: the one next to this program)
    #[arg(long)]
    willow: Option<PathBuf>,
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Run the chaos test: load, faults, and the checkers of the simulation
    Run {
        #[command(flatten)]
        options: Box<willow_chaos::Options>,
        /// Format of the result
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
        /// File for the plot
        #[arg(long, default_value = "target/chaos.svg")]
        plot: PathBuf,
    },
    /// Measure write latency and failover time of three nodes at several round-trip times
    Distance {
        /// The round-trip times between all nodes, in ms
        #[arg(long, value_delimiter = ',', default_value = "0,20,80,150,300")]
        round_trips: Vec<u64>,
        /// How often the leader is killed at each
        #[arg(long, default_value_t = 5)]
        failovers: usize,
    },
    /// Lose each of three zones of six nodes under load, and measure how long tenants wait
    Zones {
        /// Fail if a tenant waits longer
        #[arg(long, default_value = "5s", value_parser = humantime::parse_duration)]
        bound: Duration,
    },
    /// Start a cluster for another program, which gets its addresses with `--server`
    Host {
        /// How often to kill the leader
        #[arg(long, default_value = "5s", value_parser = humantime::parse_duration)]
        kill_leader_every: Duration,
        /// The program and its arguments
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, required = true)]
        command: Vec<String>,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    Table,
    Json,
}

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    let args = Args::parse();
    let willow = match args.willow {
        Some(willow) => willow,
        None => std::env::current_exe()?.with_file_name("willow"),
    };
    match args.task {
        Task::Run { options, output, plot } => {
            let report = willow_chaos::run(&willow, &options).await.context("the run failed")?;
            willow_chaos::draw(&plot, &report)?;
            match output {
                Output::Table => print(&report.tables()),
                Output::Json => print(&serde_json::to_string_pretty(&report)?),
            }
            eprintln!("plot: {}", plot.display());
            Ok(if report.is_clean() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
        }
        Task::Distance { round_trips, failovers } => {
            print(&willow_chaos::distance(&willow, &round_trips, failovers).await?);
            Ok(ExitCode::SUCCESS)
        }
        Task::Zones { bound } => {
            let (table, longest) = willow_chaos::lose_zones(&willow).await?;
            print(&table);
            Ok(if longest <= bound { ExitCode::SUCCESS } else { ExitCode::FAILURE })
        }
        Task::Host { kill_leader_every, command } => {
            let (status, killed) = willow_chaos::host(&willow, kill_leader_every, &command).await?;
            eprintln!("leaders killed meanwhile: {killed}");
            Ok(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
        }
    }
}

/// The result goes to stdout.
#[expect(clippy::print_stdout, reason = "a program's result")]
fn print(text: &str) {
    println!("{text}");
}
