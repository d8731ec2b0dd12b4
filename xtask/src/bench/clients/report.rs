//! The results, as Markdown tables.

use std::collections::BTreeMap;

use super::{cells::Cell, programs::Sample, servers::Backend};

/// One sample per round for each cell that has never failed.
pub(super) type Samples = BTreeMap<Cell, Vec<Sample>>;

const LEGEND: &str =
    "Medians. A ratio above 1 means that Willow is faster. CPU is the client's, per request or per job.\n";
const SYNCED: &str = "Every server syncs each write (Redis with `appendfsync always`):";
const NOT_SYNCED: &str =
    "Willow syncs each write. Redis has its default of no sync, and loses recent writes in a crash:";
const HEADER: &str = "| Workload | Peer | Willow per second | Peer per second | Ratio | Range of rounds \
                      | Willow CPU, ms | Peer CPU, ms |\n|---|---|---:|---:|---:|---:|---:|---:|";

/// In `cells`, each workload starts with Willow.
pub(super) fn tables(cells: &[Cell], samples: &Samples) -> String {
    let (mut synced, mut not_synced) = (String::new(), String::new());
    for (willow, peers) in cells.chunk_by(Cell::has_same_workload).filter_map(<[Cell]>::split_first) {
        if peers.is_empty() {
            synced += &row(willow, None, samples);
        }
        for peer in peers {
            let table = if peer.backend == Backend::DefaultRedis { &mut not_synced } else { &mut synced };
            *table += &row(willow, Some(peer), samples);
        }
    }
    let tables = [(SYNCED, synced), (NOT_SYNCED, not_synced)].into_iter().filter(|(_, rows)| !rows.is_empty());
    tables.fold(LEGEND.to_owned(), |text, (title, rows)| format!("{text}\n{title}\n\n{HEADER}\n{rows}"))
}

fn row(willow: &Cell, peer: Option<&Cell>, samples: &Samples) -> String {
    let rate = |rounds: &[Sample]| median(rounds.iter().map(|sample| sample.per_second));
    let figures = |cell: &Cell| match samples.get(cell) {
        Some(rounds) => (format!("{:.0}", rate(rounds)), format!("{:.3}", median(rounds.iter().map(|it| it.cpu_ms)))),
        None => ("failed".to_owned(), String::new()),
    };
    let compared = samples.get(willow).zip(peer.and_then(|peer| samples.get(peer))).map(|(ours, theirs)| {
        let ratios = sorted(ours.iter().zip(theirs).map(|(ours, theirs)| ours.per_second / theirs.per_second));
        (format!("{:.2}", rate(ours) / rate(theirs)), format!("{:.2}–{:.2}", ratios[0], ratios[ratios.len() - 1]))
    });
    let (ratio, range) = compared.unwrap_or_default();
    let ((our_rate, our_cpu), (their_rate, their_cpu)) = (figures(willow), peer.map(figures).unwrap_or_default());
    let peer = peer.map(|peer| format!("{} ({})", peer.system, peer.backend.label())).unwrap_or_default();
    let workload = format!("{:?}: {}", willow.language, willow.job);
    format!("| {} |\n", [workload, peer, our_rate, their_rate, ratio, range, our_cpu, their_cpu].join(" | "))
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let values = sorted(values);
    values[(values.len() - 1) / 2].midpoint(values[values.len() / 2])
}

fn sorted(values: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values
}

#[cfg(test)]
mod tests {
    use super::{super::cells::select, *};

    #[test]
    fn tables_have_medians_ratios_and_failures() {
        let cells = select(&["lock".into()]).expect("cells");
        let rounds = |rates: [f64; 4]| rates.map(|per_second| Sample { per_second, cpu_ms: per_second / 1e3 }).to_vec();
        let samples = [(cells[0], rounds([900.0, 100.0, 400.0, 200.0])), (cells[1], rounds([100.0; 4]))];
        let text = tables(&cells, &samples.into());
        let (synced, not_synced) = text.split_once(NOT_SYNCED).expect("two tables");
        assert!(synced.contains("redis-py (Redis, synced) | 300 | 100 | 3.00 | 1.00–9.00 | 0.300 | 0.100 |"), "{text}");
        assert!(not_synced.contains("redis-py (Redis, no sync) | 300 | failed |  |  | 0.300 |  |"), "{text}");
    }
}
