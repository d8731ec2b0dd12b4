//! The results of a run.

use std::collections::BTreeMap;

use comfy_table::{Table, presets};
use serde::Serialize;
use willow_harness::Damage;
use willow_sim::check::{CHECKERS, Violation};

use crate::{
    failover::FailOver,
    faults::{Fault, Recovery},
    partitions::Change,
    recorder::{Figures, STEP_US, Tally},
};

/// The results of a run.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// The seed. It repeats the random choices of clients and faults, but not the behaviour of the servers.
    pub seed: u64,
    /// Number of completed rounds.
    pub rounds: u32,
    /// Duration of the run.
    pub seconds: f64,
    /// Number of granted locks.
    pub acquisitions: u64,
    /// Number of added items.
    pub items: u64,
    /// Outcomes of calls by kind.
    pub calls: BTreeMap<&'static str, Tally>,
    /// Number of moves of spaces.
    pub moves: u64,
    /// Number of completed changes of partitions by kind.
    pub partition_changes: BTreeMap<Change, u64>,
    /// Number of faults by kind.
    pub faults_by_kind: BTreeMap<String, u64>,
    /// Times from the death of a leader to the next grant.
    pub fail_over: Vec<Delay>,
    /// Times from the restart with a damaged data directory until all nodes are ready and vote.
    pub repair: Vec<Delay>,
    /// Number of violations for each checker.
    pub checkers: BTreeMap<&'static str, u64>,
    /// Number of acknowledged operations that were lost.
    pub lost: u64,
    /// Number of objects whose linearizability was not decided, and of all objects.
    pub undecided: (u64, u64),
    /// Number of rounds with violations.
    pub failed_rounds: u64,
    /// Most memory that the three servers used together at the end of a round.
    pub memory_bytes: u64,
    /// Most disk space that they used together, including logs.
    pub disk_bytes: u64,
    /// Descriptions of the first violations.
    pub violations: Vec<String>,
    /// Answers that no server should give.
    pub odd_answers: Vec<String>,
    /// The faults in the order of time.
    pub faults: Vec<Fault>,
    /// Successful operations in each half second.
    pub series: Vec<u64>,
}

/// A distribution of delays, in ms.
#[derive(Clone, Debug, Serialize)]
pub struct Delay {
    /// Where the delays were measured.
    pub seen: &'static str,
    /// Number of measurements.
    pub count: usize,
    /// The median.
    pub p50_ms: f64,
    /// The 90th percentile.
    pub p90_ms: f64,
    /// The 99th percentile.
    pub p99_ms: f64,
    /// The longest delay.
    pub max_ms: f64,
}

/// The checkers whose violations mean lost data.
const LOSSES: [&str; 2] = ["nothing lost", "in flight is leased"];
/// Number of violations that are described.
const SHOWN: usize = 40;

impl Report {
    /// Adds the results of a round.
    pub(crate) fn add_verdict(&mut self, round: u32, violations: &[Violation], undecided: (u64, u64)) {
        self.rounds += 1;
        self.failed_rounds += u64::from(!violations.is_empty());
        for checker in CHECKERS {
            let found = violations.iter().filter(|violation| violation.checker == checker.name).count() as u64;
            *self.checkers.entry(checker.name).or_default() += found;
            if LOSSES.contains(&checker.name) {
                self.lost += found;
            }
        }
        let remaining = SHOWN.saturating_sub(self.violations.len());
        self.violations
            .extend(violations.iter().take(remaining).map(|violation| format!("round {round}: {violation}")));
        self.undecided.0 += undecided.0;
        self.undecided.1 += undecided.1;
    }

    /// Adds the reason why the run ended early.
    pub(crate) fn add_failure(&mut self, why: String) {
        self.failed_rounds += 1;
        self.violations.push(why);
    }

    /// Adds the resources that the servers used at the end of a round.
    pub(crate) fn add_use(&mut self, memory_bytes: u64, disk_bytes: u64) {
        self.memory_bytes = self.memory_bytes.max(memory_bytes);
        self.disk_bytes = self.disk_bytes.max(disk_bytes);
    }

    /// Adds the totals of the recorder.
    pub(crate) fn add_figures(&mut self, figures: Figures, seconds: f64) {
        let Figures { calls, acquisitions, items, series, odd } = figures;
        (self.calls, self.acquisitions, self.items, self.series) = (calls, acquisitions, items, series);
        (self.odd_answers, self.seconds) = (odd, seconds);
    }

    pub(crate) fn add_faults(&mut self, faults: Vec<Fault>, fail_overs: &[FailOver]) {
        for fault in &faults {
            *self.faults_by_kind.entry(word(fault)).or_default() += 1;
        }
        self.faults = faults;
        let (whole, broken): (Vec<&FailOver>, Vec<&FailOver>) =
            fail_overs.iter().partition(|fail_over| fail_over.from_whole);
        let survivors = |those: &[&FailOver]| {
            those.iter().flat_map(|fail_over| fail_over.through_survivors_ms.iter().copied()).collect()
        };
        let reconnecting =
            |those: &[&FailOver]| those.iter().filter_map(|fail_over| fail_over.reconnecting_ms).collect();
        self.fail_over = vec![
            Delay::new("through a surviving node", survivors(&whole)),
            Delay::new("by a client of the dead node", reconnecting(&whole)),
            Delay::new("through a surviving node, while another was still coming back", survivors(&broken)),
            Delay::new("by a client of the dead node, while another was still coming back", reconnecting(&broken)),
        ];
    }

    pub(crate) fn add_recoveries(&mut self, recoveries: &[Recovery]) {
        let delay = |seen, is_one: &dyn Fn(&&Recovery) -> bool| {
            Delay::new(seen, recoveries.iter().filter(is_one).map(|recovery| recovery.ms).collect())
        };
        let name = |damage| match damage {
            Damage::LostTail => "lost tail",
            Damage::LostSegment => "lost segment",
            Damage::LostLog => "lost log",
            Damage::LogBit => "flipped bit in the log",
            Damage::SnapshotBit => "flipped bit in the newest snapshot",
            Damage::AllSnapshots => "flipped bits in all snapshots",
        };
        self.repair = Damage::ALL.map(|damage| delay(name(damage), &|it| it.damage == damage)).into();
        self.repair.push(delay("all that the others repaired", &|it| it.was_repaired));
        self.repair.push(delay("all that needed no repair", &|it| !it.was_repaired));
        self.repair.retain(|delay| delay.count > 0);
    }

    /// Number of faults.
    #[must_use]
    pub fn fault_count(&self) -> u64 {
        self.faults_by_kind.values().sum()
    }

    /// Whether there are no violations.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.violations.is_empty() && self.odd_answers.is_empty() && self.lost == 0
    }

    /// The results as tables for people.
    #[must_use]
    pub fn tables(&self) -> String {
        let mut calls = table(["calls", "done", "refused", "not done", "unknown"]);
        for (kind, Tally { done, refused, not_done, unknown }) in &self.calls {
            calls.add_row([(*kind).to_owned(), count(*done), count(*refused), count(*not_done), count(*unknown)]);
        }
        let mut faults = table(["fault", "how often"]);
        for (kind, often) in &self.faults_by_kind {
            faults.add_row([kind.clone(), count(*often)]);
        }
        for (change, often) in &self.partition_changes {
            faults.add_row([format!("partitions: {change:?}").to_lowercase(), count(*often)]);
        }
        let delays = delay_table("leader's death to next grant, ms", &self.fail_over)
            + &delay_table("restart with damage to voting again, ms", &self.repair);
        let mut checkers = table(["checker", "violations"]);
        for (checker, found) in &self.checkers {
            checkers.add_row([(*checker).to_owned(), count(*found)]);
        }
        let mut text = format!("{calls}\n{faults}\n{delays}{checkers}\n");
        for line in self.violations.iter().chain(&self.odd_answers) {
            text.push_str(line);
            text.push('\n');
        }
        text.push_str(&format!(
            "{} acquisitions, {} items, {} moves of spaces, {} faults, {} rounds ({} failed), {:.0} s; lost: {}; linearizability undecided \
             for {} of {} objects; the servers had at most {} MB in memory and {} MB on disk",
            count(self.acquisitions),
            count(self.items),
            self.moves,
            self.fault_count(),
            self.rounds,
            self.failed_rounds,
            self.seconds,
            self.lost,
            self.undecided.0,
            self.undecided.1,
            self.memory_bytes >> 20,
            self.disk_bytes >> 20
        ));
        text
    }

    /// Operations per second, with the time of each value.
    pub(crate) fn rates(&self) -> impl Iterator<Item = (f64, f64)> + '_ {
        let step = STEP_US as f64 / 1e6;
        self.series.iter().enumerate().map(move |(at, done)| (at as f64 * step, *done as f64 / step))
    }
}

impl Delay {
    fn new(seen: &'static str, mut ms: Vec<f64>) -> Self {
        ms.sort_by(f64::total_cmp);
        // The smallest value that is at least as large as this percentage of all values.
        let at = |percent: usize| {
            let rank = (ms.len() * percent).div_ceil(100).max(1) - 1;
            ms.get(rank).copied().unwrap_or(0.0)
        };
        Self { seen, count: ms.len(), p50_ms: at(50), p90_ms: at(90), p99_ms: at(99), max_ms: at(100) }
    }
}

/// The name of a fault, as in JSON.
pub(crate) fn word(fault: &Fault) -> String {
    serde_json::to_value(fault.kind).ok().and_then(|value| value.as_str().map(str::to_owned)).unwrap_or_default()
}

/// Empty if nothing was measured.
fn delay_table(title: &str, delays: &[Delay]) -> String {
    let mut rows = table([title, "samples", "p50", "p90", "p99", "max"]);
    for Delay { seen, count, p50_ms, p90_ms, p99_ms, max_ms } in delays {
        let ms = |ms: &f64| format!("{ms:.0}");
        rows.add_row([(*seen).to_owned(), count.to_string(), ms(p50_ms), ms(p90_ms), ms(p99_ms), ms(max_ms)]);
    }
    if delays.iter().any(|delay| delay.count > 0) { format!("{rows}\n") } else { String::new() }
}

pub(crate) fn table<const N: usize>(header: [&str; N]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::UTF8_FULL_CONDENSED).set_header(header);
    table
}

/// A number with thousands separators.
fn count(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_values_that_were_seen() {
        let delay = Delay::new("", (1..=100).rev().map(f64::from).collect());
        assert_eq!((delay.p50_ms, delay.p90_ms, delay.p99_ms, delay.max_ms), (50.0, 90.0, 99.0, 100.0));
        let none = Delay::new("", vec![]);
        assert_eq!((none.count, none.max_ms), (0, 0.0));
    }

    #[test]
    fn thousands_are_set_apart() {
        assert_eq!([0, 999, 1000, 1_234_567].map(count), ["0", "999", "1,000", "1,234,567"]);
    }
}
