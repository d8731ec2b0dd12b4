//! What is measured, and in which order.

use std::{collections::BTreeSet, fmt};

use anyhow::ensure;

use super::{
    programs::Language::{self, Go, Python, TypeScript},
    servers::Backend,
};

/// Systems, each with the number of jobs in a measurement.
type Counts = &'static [(&'static str, u32)];

/// A much slower system gets fewer jobs, so that it does not take most of the run.
const WORKLOADS: [(Language, &str, Counts); 9] = [
    (Python, "enqueue", &[("willow", 2000), ("dramatiq", 2000), ("celery", 1000)]),
    (Python, "worker", &[("willow", 6000), ("dramatiq", 2000), ("celery", 800)]),
    (Python, "lock", &[("willow", 1200), ("redis-py", 1200)]),
    (TypeScript, "enqueue", &[("willow", 3000), ("bullmq", 3000)]),
    (TypeScript, "enqueue-32", &[("willow", 15_000), ("bullmq", 15_000)]),
    (TypeScript, "worker", &[("willow", 15_000), ("bullmq", 10_000)]),
    (Go, "enqueue", &[("willow", 3000), ("asynq", 3000), ("river", 1500)]),
    (Go, "enqueue-32", &[("willow", 20_000), ("asynq", 20_000), ("river", 4000)]),
    (Go, "worker", &[("willow", 20_000), ("asynq", 3000), ("river", 10_000)]),
];

/// One library that does one job with one kind of server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Cell {
    pub(super) language: Language,
    pub(super) job: &'static str,
    pub(super) system: &'static str,
    pub(super) backend: Backend,
    pub(super) count: u32,
}

impl Cell {
    pub(super) fn has_same_workload(&self, other: &Self) -> bool {
        (self.language, self.job) == (other.language, other.job)
    }

    fn names(&self) -> [&'static str; 3] {
        [self.language.name(), self.job, self.system]
    }
}

impl fmt::Display for Cell {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} ({})", self.names().join(" "), self.backend.label())
    }
}

fn all() -> Vec<Cell> {
    let mut cells = Vec::new();
    for (language, job, counts) in WORKLOADS {
        for &(system, count) in counts {
            cells.extend(Backend::of(system).iter().map(|&backend| Cell { language, job, system, backend, count }));
        }
    }
    cells
}

/// The cells that `--only` names, and Willow's for comparison. Names of the same kind are alternatives.
pub(super) fn select(only: &[String]) -> anyhow::Result<Vec<Cell>> {
    let all = all();
    let only: BTreeSet<&str> = only.iter().map(String::as_str).collect();
    let kinds = [0, 1, 2].map(|kind| all.iter().map(|cell| cell.names()[kind]).collect::<BTreeSet<_>>());
    let known: Vec<&str> = kinds.iter().flatten().copied().collect();
    for name in &only {
        ensure!(known.contains(name), "--only: `{name}` is unknown; choose from {}", known.join(", "));
    }
    let is_named =
        |cell: &Cell| kinds.iter().zip(cell.names()).all(|(kind, name)| only.contains(name) || kind.is_disjoint(&only));
    let is_baseline = |cell: &Cell| {
        cell.backend == Backend::Willow && all.iter().any(|peer| is_named(peer) && peer.has_same_workload(cell))
    };
    let cells: Vec<Cell> = all.iter().copied().filter(|cell| is_named(cell) || is_baseline(cell)).collect();
    ensure!(!cells.is_empty(), "--only: no benchmark has this combination; bench/clients/README.md lists them");
    Ok(cells)
}

/// The systems of a workload run back to back, so that they meet the same noise. Each round starts with the next one.
pub(super) fn interleave(cells: &[Cell], rounds: usize) -> Vec<Cell> {
    let mut order = Vec::new();
    for round in 0..rounds {
        for workload in cells.chunk_by(Cell::has_same_workload) {
            order.extend(workload.iter().cycle().skip(round).take(workload.len()));
        }
    }
    order
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(only: &str, rounds: usize) -> anyhow::Result<String> {
        let cells = select(&only.split(',').map(str::to_owned).collect::<Vec<_>>())?;
        Ok(interleave(&cells, rounds).iter().map(|cell| cell.names()[1..].join(" ")).collect::<Vec<_>>().join(", "))
    }

    #[test]
    fn a_peer_takes_turns_with_willow() {
        assert_eq!(
            order("river,enqueue,worker", 2).expect("cells"),
            "enqueue willow, enqueue river, worker willow, worker river, \
             enqueue river, enqueue willow, worker river, worker willow"
        );
    }

    #[test]
    fn unknown_names_and_empty_selections_are_refused() {
        assert!(order("go,wroker", 1).is_err_and(|error| error.to_string().contains("`wroker` is unknown")));
        assert!(order("go,celery", 1).is_err_and(|error| error.to_string().contains("combination")));
    }
}
