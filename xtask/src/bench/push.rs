//! `willow item work --url` in front of nginx: the throughput of one process, and what SIGKILL does to deliveries and limits.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Instant,
};

use anyhow::ensure;
use serde_json::json;
use xshell::Shell;

use super::rig::{Admission, Request, Tools, wait_until};

/// Items per second.
const GOAL: f64 = 5000.0;
/// One worker cannot fill the limit and two can exceed it, so both have open requests at all times.
const LIMIT: usize = 10;
const SLOTS: usize = 8;
/// Requests between two faults.
const BETWEEN_FAULTS: usize = 100;

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Items in the measurement of throughput
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1..))]
    items: u32,
    /// Concurrent requests in the measurement of throughput
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(1..=900))]
    concurrency: u16,
    /// Use this `willow` program instead of building one
    #[arg(long, value_name = "PROGRAM")]
    willow: Option<PathBuf>,
}

pub(super) fn run(sh: &Shell, arguments: &Arguments) -> anyhow::Result<()> {
    let tools = Tools::get(sh, "push", arguments.willow.as_deref())?;
    throughput(&tools, arguments)?;
    faults(&tools)
}

/// Measures from the start of the worker until it has settled the last item and exits.
#[expect(clippy::print_stdout, reason = "the table is the result")]
fn throughput(tools: &Tools, Arguments { items, concurrency, .. }: &Arguments) -> anyhow::Result<()> {
    let (nodes, nginx) = (tools.nodes(1)?, tools.nginx(Admission::Immediate)?);
    nodes.command("queue create jobs")?;
    let ids = nodes.enqueue("jobs", &json!({"host": "first"}), usize::try_from(*items)?)?;
    let start = Instant::now();
    let mut worker = nodes.worker(&format!("jobs --concurrency {concurrency} --until-empty"), &nginx)?;
    ensure!(worker.process.wait_until_it_ends()?, "the worker has failed:\n{}", worker.process.log());
    let per_second = f64::from(*items) / start.elapsed().as_secs_f64();
    let (lost, counts) = (undelivered(&ids, &nginx.requests()?), nodes.counts("jobs")?);
    let left = counts.unfinished + counts.dead_letters;
    ensure!(lost == 0 && left == 0, "nginx lacks {lost} items, and {left} are left:\n{}", worker.process.log());
    println!("| items | concurrency | items per second | of the goal of {GOAL} |\n|---:|---:|---:|---:|");
    println!("| {items} | {concurrency} | {per_second:.0} | {:.0}% |\n", per_second / GOAL * 100.0);
    Ok(())
}

/// Kills a worker, then the leader, then both at once.
#[expect(clippy::print_stdout, reason = "the table is the result")]
fn faults(tools: &Tools) -> anyhow::Result<()> {
    let (mut nodes, nginx) = (tools.nodes(3)?, tools.nginx(Admission::All)?);
    nodes.command("queue create jobs")?;
    nodes.command(&format!("rule create partner host=* --limit {LIMIT}"))?;
    let arguments = format!("jobs --concurrency {SLOTS} --lease 5s");
    let mut workers = [nodes.worker(&arguments, &nginx)?, nodes.worker(&arguments, &nginx)?];
    let mut ids = Vec::new();
    for (worker, kills_leader) in [(Some(0), false), (None, true), (Some(1), true)] {
        let before = nginx.requests()?.len();
        ids.extend(nodes.enqueue("jobs", &json!({"host": "first"}), 2 * BETWEEN_FAULTS)?);
        wait_until("nginx gets requests", || {
            workers.iter_mut().try_for_each(|worker| worker.ensure_it_runs())?;
            Ok(nginx.requests()?.len() >= before + BETWEEN_FAULTS)
        })?;
        let dead = kills_leader.then(|| nodes.kill_leader()).transpose()?;
        // SIGKILL, and a new process, as a supervisor would start it.
        worker.map(|index: usize| workers[index].process.relaunch()).transpose()?;
        // A call can fail while the nodes elect a leader.
        wait_until("the queue is empty", || Ok(nodes.counts("jobs").is_ok_and(|counts| counts.unfinished == 0)))?;
        dead.map(|index| nodes.restart(index)).transpose()?;
    }
    let (requests, dead_letters) = (nginx.requests()?, nodes.counts("jobs")?.dead_letters);
    let mut by_item: BTreeMap<&str, Vec<&Request>> = BTreeMap::new();
    for request in &requests {
        by_item.entry(&request.item).or_default().push(request);
    }
    let (lost, repeated) = (undelivered(&ids, &requests), requests.len() - by_item.len());
    let overlaps = by_item.into_values().filter(|requests| most_at_once(requests.iter().copied()) > 1).count();
    let peak = most_at_once(&requests);
    println!("| items | lost | dead letters | repeated requests | items open twice at once | most open requests |");
    println!("|---:|---:|---:|---:|---:|---:|");
    println!("| {} | {lost} | {dead_letters} | {repeated} | {overlaps} | {peak} of {LIMIT} |", ids.len());
    ensure!(lost == 0 && dead_letters == 0, "items were lost");
    ensure!(peak <= LIMIT && overlaps == 0, "the limit or a lease was violated");
    ensure!(
        peak == LIMIT && repeated > 0,
        "the run proves nothing: the limit was not reached, or no request was broken"
    );
    Ok(())
}

fn undelivered(ids: &[String], requests: &[Request]) -> usize {
    let served: BTreeSet<_> = requests.iter().filter(|request| request.is_served()).map(|it| &it.item).collect();
    ids.iter().filter(|id| !served.contains(id)).count()
}

/// A request that starts in the millisecond in which another one ends does not overlap it.
fn most_at_once<'a>(requests: impl IntoIterator<Item = &'a Request>) -> usize {
    let mut changes: Vec<(u64, isize)> =
        requests.into_iter().flat_map(|request| [(request.start_ms, 1), (request.end_ms, -1)]).collect();
    changes.sort_unstable();
    let (mut open, mut most) = (0, 0);
    for (_, change) in changes {
        open += change;
        most = most.max(open);
    }
    most.unsigned_abs()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(item: &str, start_ms: u64, status: u16) -> Request {
        Request { start_ms, end_ms: start_ms + 10, status, item: item.into() }
    }

    #[test]
    fn requests_that_only_touch_do_not_overlap() {
        assert_eq!(most_at_once(&[request("a", 0, 200), request("b", 10, 200)]), 1);
        assert_eq!(most_at_once(&[request("a", 0, 200), request("b", 9, 200), request("c", 15, 200)]), 2);
    }

    #[test]
    fn a_refused_item_is_not_delivered() {
        let ids = ["a", "b", "c"].map(str::to_owned);
        assert_eq!(undelivered(&ids, &[request("a", 0, 200), request("b", 0, 429)]), 2);
    }
}
