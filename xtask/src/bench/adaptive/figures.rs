//! Computes the figures and the goals from the logs of nginx.

use crate::bench::rig::{CALL_SECONDS, Request};

/// The share of the best fixed limit's throughput, of the capacity after a change, and of the second host's throughput.
const NEARLY_ALL: f64 = 0.9;
const MAX_REFUSED: f64 = 0.03;
const MAX_SECONDS_TO_ADAPT: f64 = 10.0;
/// A second with a larger share of refusals does not count as adapted, whatever its throughput.
const MAX_REFUSED_WHEN_ADAPTED: f64 = 0.1;

/// What begins a phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    Start,
    Halved,
    Doubled,
    Gone,
    Back,
    LeaderKilled,
}

impl Event {
    pub(super) const ALL: [Self; 6] =
        [Self::Start, Self::Halved, Self::Doubled, Self::Gone, Self::Back, Self::LeaderKilled];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Halved => "halved",
            Self::Doubled => "doubled",
            Self::Gone => "gone",
            Self::Back => "back",
            Self::LeaderKilled => "leader killed",
        }
    }
}

/// In seconds since 1970.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) start: f64,
    pub(super) end: f64,
}

impl Span {
    /// Its windows of one second, with this many in each second.
    fn windows(self, per_second: u32) -> impl Iterator<Item = Self> {
        let starts = (0_u32..).map(move |number| self.start + f64::from(number) / f64::from(per_second));
        starts.map(|start| Self { start, end: start + 1.0 }).take_while(move |window| window.end <= self.end)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Phase {
    pub(super) event: Event,
    /// Calls in [`CALL_SECONDS`].
    pub(super) capacity: u32,
    pub(super) span: Span,
}

impl Phase {
    pub(super) fn capacity_per_second(&self) -> f64 {
        f64::from(self.capacity) / CALL_SECONDS
    }

    /// The time until the end of the first second with nearly the whole capacity and few refusals. Infinite if there is none.
    fn seconds_to_adapt(&self, requests: &[Request]) -> f64 {
        let is_adapted = |window: &Span| {
            let traffic = Traffic::of(requests, *window);
            traffic.served >= NEARLY_ALL * self.capacity_per_second()
                && traffic.refused_share() <= MAX_REFUSED_WHEN_ADAPTED
        };
        // What was open when the phase began still ends in it, and says nothing about it.
        let own = Span { start: self.span.start + CALL_SECONDS, end: self.span.end };
        own.windows(10).find(is_adapted).map_or(f64::INFINITY, |window| window.end - self.span.start)
    }
}

/// Requests per second.
#[derive(Clone, Copy, Debug)]
pub(super) struct Traffic {
    pub(super) served: f64,
    pub(super) refused: f64,
}

impl Traffic {
    /// Of the requests that ended in the span.
    pub(super) fn of(requests: &[Request], span: Span) -> Self {
        let ended = || requests.iter().filter(|it| (span.start..span.end).contains(&(it.end_ms as f64 / 1000.0)));
        let per_second = |count: usize| count as f64 / (span.end - span.start);
        Self {
            served: per_second(ended().filter(|request| request.is_served()).count()),
            refused: per_second(ended().filter(|request| request.status == 429).count()),
        }
    }

    fn refused_share(self) -> f64 {
        if self.refused > 0.0 { self.refused / (self.served + self.refused) } else { 0.0 }
    }
}

/// A fixed limit that was tried.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    pub(super) capacity: u32,
    pub(super) limit: u32,
    pub(super) traffic: Traffic,
}

/// The candidate with the highest throughput, however many of its requests were refused.
pub(super) fn best(candidates: &[Candidate], capacity: u32) -> Option<Candidate> {
    let tried = candidates.iter().filter(|candidate| candidate.capacity == capacity);
    tried.max_by(|one, other| one.traffic.served.total_cmp(&other.traffic.served)).copied()
}

pub(super) struct Goal {
    name: &'static str,
    figure: String,
    pub(super) is_met: bool,
}

/// What happened with one kind of limit.
pub(super) struct Run {
    pub(super) name: &'static str,
    pub(super) phases: Vec<Phase>,
    /// The requests of each host.
    pub(super) first: Vec<Request>,
    pub(super) second: Vec<Request>,
    pub(super) third: Vec<Request>,
    pub(super) candidates: Vec<Candidate>,
    /// The time, and the first host's current limit in calls per second.
    pub(super) limits: Vec<(f64, f64)>,
    pub(super) was_second_lowered: bool,
    pub(super) dead_letters: u64,
}

impl Run {
    pub(super) fn span(&self) -> Span {
        Span { start: self.phases[0].span.start, end: self.phases[self.phases.len() - 1].span.end }
    }

    /// The middle of each second, and the traffic of a host in it.
    pub(super) fn series<'a>(&self, requests: &'a [Request]) -> impl Iterator<Item = (f64, Traffic)> + use<'a> {
        self.span().windows(1).map(|window| (window.start + 0.5, Traffic::of(requests, window)))
    }

    pub(super) fn goals(&self) -> [Goal; 5] {
        let total = |rate: &dyn Fn(&Phase) -> f64| {
            self.phases.iter().map(|phase| rate(phase) * (phase.span.end - phase.span.start)).sum::<f64>()
        };
        let fixed = total(&|phase| self.fixed(phase).map_or(0.0, |fixed| fixed.traffic.served));
        let ratio = total(&|phase| Traffic::of(&self.first, phase.span).served) / fixed;
        let refused = Traffic::of(&self.first, self.span()).refused_share();
        let changes = self.phases.iter().filter(|it| matches!(it.event, Event::Halved | Event::Doubled | Event::Back));
        let seconds: Vec<f64> = changes.map(|phase| phase.seconds_to_adapt(&self.first)).collect();
        let second = self.second_host_share();
        let lowered = if self.was_second_lowered { "lowered" } else { "never lowered" };
        [
            Goal {
                name: "at least 90% of the best fixed limit's throughput",
                figure: percent(ratio),
                is_met: fixed > 0.0 && ratio >= NEARLY_ALL,
            },
            Goal { name: "at most 3% of requests refused", figure: percent(refused), is_met: refused <= MAX_REFUSED },
            Goal {
                name: "90% of the new capacity within 10 s: halved, doubled, back",
                figure: seconds.iter().copied().map(duration).collect::<Vec<_>>().join(", "),
                is_met: seconds.iter().all(|seconds| *seconds <= MAX_SECONDS_TO_ADAPT),
            },
            Goal { name: "no dead letter", figure: self.dead_letters.to_string(), is_met: self.dead_letters == 0 },
            Goal {
                name: "the second host keeps 90% of its throughput, and its limit",
                figure: format!("{}, {lowered}", percent(second)),
                is_met: second >= NEARLY_ALL && !self.was_second_lowered,
            },
        ]
    }

    /// The second host's throughput in its worst phase, as a share of that in its best one. The election affects all hosts.
    fn second_host_share(&self) -> f64 {
        let phases = self.phases.iter().filter(|phase| phase.event != Event::LeaderKilled);
        let served = phases.map(|phase| Traffic::of(&self.second, phase.span).served);
        served.clone().fold(f64::INFINITY, f64::min) / served.fold(0.0, f64::max)
    }

    /// The best fixed limit of a phase.
    fn fixed(&self, phase: &Phase) -> Option<Candidate> {
        let mut best = best(&self.candidates, phase.capacity)?;
        if phase.event == Event::LeaderKilled {
            best.traffic = Traffic::of(&self.third, phase.span);
        }
        Some(best)
    }

    fn phase_row(&self, phase: &Phase) -> Option<String> {
        let (own, fixed) = (Traffic::of(&self.first, phase.span), self.fixed(phase)?);
        let cells = [
            format!("{:.0}", phase.capacity_per_second()),
            format!("{:.1}", own.served),
            percent(own.refused_share()),
            duration(phase.seconds_to_adapt(&self.first)),
            fixed.limit.to_string(),
            format!("{:.1}", fixed.traffic.served),
            percent(fixed.traffic.refused_share()),
            percent(own.served / fixed.traffic.served),
        ];
        Some(format!("| `{}` | {} | {} |", self.name, phase.event.name(), cells.join(" | ")))
    }
}

/// The goals, the phases and the candidates, in Markdown.
pub(super) fn tables(runs: &[Run]) -> String {
    let names: Vec<_> = runs.iter().map(|run| format!("`{}`", run.name)).collect();
    let mut lines = vec![format!("| goal | {} |\n|---|{}", names.join(" | "), "---:|".repeat(runs.len()))];
    let goals: Vec<_> = runs.iter().map(Run::goals).collect();
    for (row, goal) in goals[0].iter().enumerate() {
        let cell = |goal: &Goal| if goal.is_met { goal.figure.clone() } else { format!("**missed:** {}", goal.figure) };
        let cells: Vec<_> = goals.iter().map(|goals| cell(&goals[row])).collect();
        lines.push(format!("| {} | {} |", goal.name, cells.join(" | ")));
    }
    lines.push(
        "\n| nginx | phase | capacity per second | adaptive: served | refused | adapted after | best fixed limit | served \
         | refused | adaptive / fixed |\n|---|---|---:|---:|---:|---:|---:|---:|---:|---:|"
            .into(),
    );
    lines.extend(runs.iter().flat_map(|run| run.phases.iter().filter_map(|phase| run.phase_row(phase))));
    lines.push("\n| nginx | capacity per second | fixed limit | served | refused |\n|---|---:|---:|---:|---:|".into());
    for run in runs {
        lines.extend(run.candidates.iter().map(|Candidate { capacity, limit, traffic }| {
            let (capacity, refused) = (f64::from(*capacity) / CALL_SECONDS, percent(traffic.refused_share()));
            format!("| `{}` | {capacity:.0} | {limit} | {:.1} | {refused} |", run.name, traffic.served)
        }));
    }
    lines.join("\n") + "\n"
}

/// One row for each sample of the limit, with the traffic of the second before it.
pub(super) fn csv(runs: &[Run]) -> String {
    let mut lines = vec!["nginx,seconds,capacity,limit,served,refused,second_host_served".to_owned()];
    for run in runs {
        for &(time, limit) in &run.limits {
            let Some(phase) = run.phases.iter().rfind(|phase| phase.span.start <= time) else { continue };
            let window = Span { start: time - 1.0, end: time };
            let [first, second] = [&run.first, &run.second].map(|requests| Traffic::of(requests, window));
            let figures = [phase.capacity_per_second(), limit, first.served, first.refused, second.served];
            let figures = figures.map(|figure| format!("{figure:.0}")).join(",");
            lines.push(format!("{},{:.1},{figures}", run.name, time - run.span().start));
        }
    }
    lines.join("\n") + "\n"
}

fn percent(share: f64) -> String {
    format!("{:.1}%", share * 100.0)
}

fn duration(seconds: f64) -> String {
    if seconds.is_finite() { format!("{seconds:.1} s") } else { "never".into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 40 requests per second.
    fn requests(seconds: std::ops::Range<u64>, status: u16) -> impl Iterator<Item = Request> {
        let ends = (seconds.start * 1000..seconds.end * 1000).step_by(25);
        ends.map(move |end_ms| Request { start_ms: end_ms, end_ms, status, item: String::new() })
    }

    #[test]
    fn a_limit_has_adapted_when_the_capacity_is_used_and_little_is_refused() {
        let phase = Phase { event: Event::Halved, capacity: 10, span: Span { start: 0.0, end: 20.0 } };
        let seconds = |requests: Vec<Request>| duration(phase.seconds_to_adapt(&requests).round());
        assert_eq!(seconds(requests(5..20, 200).collect()), "6.0 s");
        assert_eq!(seconds(requests(0..20, 200).chain(requests(0..12, 429)).collect()), "13.0 s");
        assert_eq!(seconds(requests(0..20, 200).step_by(2).collect()), "never");
    }

    #[test]
    fn the_best_candidate_has_the_highest_throughput_at_that_capacity() {
        let candidate =
            |(capacity, limit, served, refused)| Candidate { capacity, limit, traffic: Traffic { served, refused } };
        let candidates = [(10, 10, 38.0, 0.0), (10, 15, 40.0, 90.0), (20, 20, 78.0, 0.0)].map(candidate);
        assert_eq!([10, 0].map(|capacity| best(&candidates, capacity).map(|best| best.limit)), [Some(15), None]);
    }
}
