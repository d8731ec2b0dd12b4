//! Random work through the API, with real tokens, in every placement. Each run checks each line of the guarantees page that one node can
//! break, and judges only by what its clients have asked for and seen. The simulator checks the other lines.
//!
//! `WILLOW_SEEDS=0..1000` chooses the seeds. A seed fixes the choices of the clients, but not the timing of the server.

mod changing_grants;
mod deployments;
mod jobs;
mod known_bugs;
mod ledger;
mod lines;
mod locks_and_limits;
mod operators;
mod outsiders;
mod probes;
mod run;

use std::{collections::BTreeSet, ops::Range, panic::catch_unwind};

use futures_util::future::LocalBoxFuture;
use rand::seq::SliceRandom;

use self::run::{PLACEMENTS, Run};
use crate::routes::table;

type Operation = for<'a> fn(&'a mut Run) -> LocalBoxFuture<'a, ()>;

macro_rules! workload {
    ($($name:ident: $times:literal),+ $(,)?) => { &[$((|run| Box::pin(run.$name()), $times)),+] };
}

/// How often a run does what, in random order.
const WORKLOAD: &[(Operation, usize)] = workload![
    produce: 8, work: 12, crash: 1, rerun: 2, remove: 2, redrive: 4, hurry: 2, use_group: 2, check_records: 1,
    deploy: 3, change_placement: 2, intrude: 1, operate: 3, use_lock: 6, use_limit: 6,
    probe_retry: 1, probe_waiting_workers: 1, probe_suspects: 1, probe_lock_waiter: 1, probe_lease: 1, probe_bucket_waiter: 1,
    probe_handler: 1, probe_replaced_rule: 1, probe_old_version: 1,
];

/// The endpoints that change something and are not in the workload, by the start of their paths.
const LEFT_OUT: [(&str, &str); 5] = [
    ("/v1/access", "identities belong to no space"),
    ("/v1/cluster", "they need several nodes or a backup storage"),
    ("/envoy.", "it sends the command of `POST /v1/limiter/check`"),
    ("GET /v1/limiter/check", "likewise"),
    ("DELETE /v1/spaces/{space}", "it ends all guarantees; the simulator checks the fencing tokens of the next space"),
];

/// Returns the endpoints that have succeeded, or what is wrong.
fn run(seed: u64) -> Result<BTreeSet<usize>, String> {
    let play = async || {
        let mut run = Box::pin(Run::start(seed)).await;
        let mut operations: Vec<_> = WORKLOAD.iter().flat_map(|(operation, times)| vec![operation; *times]).collect();
        operations.shuffle(&mut run.rng);
        for operation in operations {
            operation(&mut run).await;
        }
        Box::pin(run.finish()).await
    };
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    catch_unwind(|| runtime().block_on(play())).map_err(|panic| panic.downcast().map(|text| *text).unwrap_or_default())
}

fn chosen_seeds() -> Option<Range<u64>> {
    let seeds = std::env::var("WILLOW_SEEDS").ok()?;
    let (first, end) = seeds.split_once("..").expect("WILLOW_SEEDS is a range such as 0..1000");
    Some(first.parse().unwrap()..end.parse().unwrap())
}

#[test]
fn every_guarantee_holds_through_every_endpoint() {
    let (mut called, mut faults) = (BTreeSet::new(), Vec::new());
    let mut missing: Vec<_> = table::all().filter(|endpoint| !endpoint.effect.is_read()).collect();
    missing.retain(|it| {
        let name = format!("{} {}", it.method, it.path);
        LEFT_OUT.iter().all(|(start, _)| !name.starts_with(start) && !it.path.starts_with(start))
    });
    for seed in chosen_seeds().unwrap_or(0..100) {
        match run(seed) {
            Ok(endpoints) => called.extend(endpoints),
            Err(fault) => faults.push(format!("seed {seed}: {fault}")),
        }
        missing.retain(|endpoint| !called.contains(&endpoint.number()));
        let first = Vec::from_iter(missing.iter().take(3).map(|it| it.path));
        println!("seed {seed} has run, and {} have failed; not called yet: {} {first:?}", faults.len(), missing.len());
        if chosen_seeds().is_none() && seed >= PLACEMENTS.len() as u64 && (missing.is_empty() || !faults.is_empty()) {
            break;
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    let missing: Vec<_> = missing.iter().map(|it| (&it.method, it.path)).collect();
    assert!(missing.is_empty() || chosen_seeds().is_some(), "add these to the workload, or to LEFT_OUT: {missing:?}");
}
