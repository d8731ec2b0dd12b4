//! Runs each workload on two versions of Willow alternately, so that noise on the machine affects both equally.

use std::time::Duration;

use comfy_table::Table;
use willow_bench::usage::processor_seconds;
use willow_harness::Server;
use willow_load::Span;

use crate::{
    jobs::{BATCHES, COUNTER, LIMIT, LOCK, PAYLOAD, QUEUE, WORKER, measure, willow},
    willow::create_queue,
};

const JOBS: [&str; 7] = [LOCK, LIBRARY_LOCK, QUEUE, WORKER, COUNTER, LIMIT, BATCHES];
/// All callers share one client with the default options.
const LIBRARY_LOCK: &str = "lock, unlock through the Rust client";

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// The program to compare with
    old: String,
    /// Number of measurements of each program
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Duration of each measurement in seconds
    #[arg(long, default_value_t = 2)]
    seconds: u64,
    /// Numbers of concurrent clients, one after the other
    #[arg(long, value_delimiter = ',', default_values_t = [1, 32])]
    clients: Vec<usize>,
    /// Run only the jobs whose name contains this text
    #[arg(long, default_value = "")]
    only: String,
}

/// Prints for each job how fast the new program is, and what it costs, compared with the old one.
pub(crate) async fn run(new: &str, arguments: &Arguments) -> anyhow::Result<()> {
    let mut table = Table::new();
    table.load_style(comfy_table::presets::ASCII_MARKDOWN);
    table.set_header([
        "job",
        "clients",
        "old, per second",
        "new, per second",
        "new / old",
        "processor time, new / old",
    ]);
    for &clients in &arguments.clients {
        for job in JOBS.into_iter().filter(|job| job.contains(&arguments.only)) {
            let rounds = paired([&arguments.old, new], job, clients, arguments.rounds, arguments.seconds).await?;
            let middle = |of: &dyn Fn(&(Cost, Cost)) -> f64| crate::median(rounds.iter().map(of), |value| *value);
            table.add_row([
                job.to_owned(),
                clients.to_string(),
                format!("{:.0}", middle(&|(old, _)| old.per_second)),
                format!("{:.0}", middle(&|(_, new)| new.per_second)),
                format!("{:.2}x", middle(&|(old, new)| new.per_second / old.per_second)),
                format!("{:.2}x", middle(&|(old, new)| new.processor_seconds / old.processor_seconds)),
            ]);
        }
    }
    crate::print(&table);
    Ok(())
}

/// Measures the old and the new program in each round, in alternating order. Returns the costs of the old and the new one.
pub(crate) async fn paired(
    [old, new]: [&str; 2],
    job: &str,
    clients: usize,
    rounds: usize,
    seconds: u64,
) -> anyhow::Result<Vec<(Cost, Cost)>> {
    let measure = async |program| measure_on(program, job, clients, seconds).await;
    let mut pairs = Vec::new();
    for round in 0..rounds {
        pairs.push(if round % 2 == 1 {
            let first = measure(new).await?;
            (measure(old).await?, first)
        } else {
            (measure(old).await?, measure(new).await?)
        });
    }
    Ok(pairs)
}

#[derive(Clone, Copy)]
pub(crate) struct Cost {
    pub(crate) per_second: f64,
    /// The server's CPU time per cycle. It depends less on other load on the machine.
    processor_seconds: f64,
}

/// Does a job on a new server.
async fn measure_on(program: &str, job: &str, count: usize, seconds: u64) -> anyhow::Result<Cost> {
    // All cycles are counted, because the processor time is that of all.
    let span = Span { warm_up: Duration::ZERO, measured: Duration::from_secs(seconds) };
    let server = Server::willow(program)?;
    create_queue(&server).await?;
    if job == LIMIT {
        willow::create_rules(&server, 100, 10).await?;
    }
    let before = processor_seconds(server.id())?;
    let queue = async |index| willow::Queue::connect(&server, index, PAYLOAD).await;
    let report = match job {
        LOCK => {
            let connect = async |index| willow::Locks::connect(server.address(), index).await;
            measure(job, program, count, span, connect).await?
        }
        LIBRARY_LOCK => {
            let client = willow_client::Client::new(&server.url())?;
            let connect = async |index| willow::LibraryLocks::new(client.clone(), index).await;
            measure(job, program, count, span, connect).await?
        }
        QUEUE => measure(job, program, count, span, queue).await?,
        WORKER => {
            let connect = async |index| queue(index).await.map(willow::Worker::new);
            measure(job, program, count, span, connect).await?
        }
        BATCHES => {
            let connect = async |index| willow::Batches::connect(&server, index, PAYLOAD).await;
            measure(job, program, count.min(4), span, connect).await?
        }
        COUNTER => {
            let connect = async |index| willow::Counters::small(&server, index).await;
            measure(job, program, count, span, connect).await?
        }
        _ => {
            let connect = async |index| willow::Counters::connect(&server, index).await;
            measure(job, program, count, span, connect).await?
        }
    };
    let used = processor_seconds(server.id())? - before;
    Ok(Cost { per_second: report.per_second, processor_seconds: used / (report.per_second * seconds as f64) })
}
