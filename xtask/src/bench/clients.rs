//! Compares Willow's client libraries with those of other job queues. bench/clients/README.md describes the method.

mod cells;
mod programs;
mod report;
mod servers;

use std::{
    path::{Path, PathBuf},
    time::Instant,
};

use anyhow::ensure;
use xshell::Shell;

use crate::demo;
use cells::Cell;
use programs::{Language, Sample};
use report::Samples;

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Only these languages, jobs or systems, such as `python,worker` or `bullmq`. Willow is always measured
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// How often to measure each system. The tables show medians
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// Jobs or lock cycles in each measurement [default: about a second's worth on two cores]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    count: Option<u32>,
    /// Use this `willow` program instead of building one
    #[arg(long, value_name = "PROGRAM")]
    willow: Option<PathBuf>,
}

#[expect(clippy::print_stdout, reason = "the tables are the result")]
pub(super) fn run(sh: &Shell, arguments: &Arguments) -> anyhow::Result<()> {
    let cells = cells::select(&arguments.only)?;
    let willow = demo::release_willow(sh, arguments.willow.as_deref())?;
    for cell in &cells {
        cell.backend.install(sh)?;
    }
    for language in Language::ALL.into_iter().filter(|language| cells.iter().any(|cell| cell.language == *language)) {
        language.install(sh)?;
    }
    let (order, start) = (cells::interleave(&cells, arguments.rounds.into()), Instant::now());
    let (mut samples, mut failed) = (Samples::new(), Vec::new());
    for (done, cell) in order.iter().enumerate() {
        if failed.contains(&cell.to_string()) {
            continue;
        }
        eprint!("[{}/{}, {} s] {cell}: ", done + 1, order.len(), start.elapsed().as_secs());
        match measure(sh, &willow, cell, arguments.count.unwrap_or(cell.count)) {
            Ok(sample) => {
                eprintln!("{:.0} per second, {:.3} ms of CPU each", sample.per_second, sample.cpu_ms);
                samples.entry(*cell).or_default().push(sample);
            }
            // The other figures are still worth the minutes that they took.
            Err(error) => {
                eprintln!("FAILED: {error:#}");
                samples.remove(cell);
                failed.push(cell.to_string());
            }
        }
    }
    let cores = std::thread::available_parallelism()?;
    println!("\nRounds: {}. Cores, shared by client and server: {cores}.", arguments.rounds);
    print!("{}", report::tables(&cells, &samples));
    ensure!(failed.is_empty(), "these measurements failed, with the errors above:\n{}", failed.join("\n"));
    Ok(())
}

/// Runs each workload of Willow's clients once, for the counts of `cargo xtask dist`.
pub(crate) fn train(sh: &Shell, willow: &Path, count: u32) -> anyhow::Result<()> {
    Language::ALL.into_iter().try_for_each(|language| language.install(sh))?;
    cells::select(&["willow".to_owned()])?.iter().try_for_each(|cell| {
        eprintln!("{cell}");
        measure(sh, willow, cell, count).map(drop)
    })
}

/// Uses a new server, so that no measurement pays for the snapshot, log rewrite or vacuum of an earlier one.
fn measure(sh: &Shell, willow: &Path, cell: &Cell, count: u32) -> anyhow::Result<Sample> {
    cell.backend.with_server(sh, willow, |url| cell.language.measure(sh, cell.system, cell.job, url, count))
}
