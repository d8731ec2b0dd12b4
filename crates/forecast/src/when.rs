//! Estimates when the currently waiting items will start.
//!
//! This is a Monte Carlo simulation. Each run samples new durations, and new work that arrives meanwhile and may overtake. The
//! estimate of an item is the median of its start times, and its range is the shortest one that contains most of them.

use std::collections::{BTreeMap, BTreeSet};

use willow_core::queue::{ItemState, ItemView, Order};
use willow_model::{Id, KeyValues};
use willow_query::eval::pattern_matches;

use crate::{
    dependencies::Dependencies,
    durations::{Durations, Kind},
    player::{self, ItemDetails, LONGEST_MS, Script, Task},
    random::Random,
    workers::{Pool, Workers},
    workload::{Attempt, QueueCopy, Workload, awaited_groups},
};

/// Entries of each history that an estimate needs.
pub const HISTORY_ENTRIES: usize = 1000;
/// Runs of a short queue. Longer ones get fewer, down to [`RUNS_MIN`]. Their waits are sums of many durations, which vary less.
const RUNS_MAX: usize = 39;
const RUNS_MIN: usize = 3;
/// The work budget of all runs together, unless the minimum number of runs needs more. An optimized build uses it up in a fifth
/// of a second.
const WORK: usize = 45_000;
/// The work budget of one run. It is enough for all waiting items, and all that arrive meanwhile.
const WORK_OF_RUN: usize = 20_000;
/// Items that arrive in a run: this many, plus twice the number of waiting items.
const ARRIVALS: usize = 100;
/// The fewest past arrivals from which a run takes its rate, and their shortest span.
const ARRIVALS_SEEN: usize = 20;
const SPAN_MIN_MS: u64 = 1000;
/// The parts of the past whose rates of arrivals are compared, and the most by which the logarithm of a future rate deviates.
const PERIODS: usize = 8;
const UNSTEADY_MAX: f64 = 0.7;
/// The fraction of the runs that a range contains. It is more than 80%, because the future is not quite like the past.
const HELD: f64 = 0.87;

/// The estimated start times of the items of a queue.
#[derive(Clone, Debug, Default)]
pub struct Forecast {
    /// When the copy was made, in ms since the Unix epoch.
    pub made_ms: u64,
    /// The items that wait or are delayed.
    pub items: BTreeMap<Id, Start>,
    /// Whether the queue has further ones, which were too many to copy.
    pub lacks_items: bool,
    /// What it took to make, in entries and items of the machines.
    pub work: usize,
}

/// The estimated start time of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Start {
    /// The times, or why they are not known.
    pub times: Result<Times, Unknown>,
    /// How many of the currently waiting items start before it, and could go to the same workers. If its time is unknown, this is
    /// the number of items ahead of it in the dequeue order.
    pub ahead: u64,
}

/// Times in ms since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Times {
    /// It rarely starts before this.
    pub earliest_ms: u64,
    /// The median start time.
    pub likely_ms: u64,
    /// It rarely starts after this.
    pub latest_ms: u64,
}

/// Why the start time of an item cannot be estimated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unknown {
    /// No work has finished yet, so no durations are known.
    NoHistory,
    /// Its channel is paused indefinitely.
    Paused,
    /// No active worker would take it.
    NoWorker,
    /// It has dependencies whose completion time is unknown.
    AfterOthers,
    /// A limit or a taint blocks it for an unknown time.
    HeldBack,
    /// Too many items are ahead of it.
    TooFar,
}

/// Estimates when the items of the first queue start.
#[must_use]
pub fn estimate(workload: &Workload) -> Forecast {
    let Some(queue) = workload.queues.first() else { return Forecast::default() };
    let mut forecast = Forecast { made_ms: workload.now_ms, lacks_items: queue.lacks_waiting, ..Forecast::default() };
    if queue.waiting.is_empty() {
        return forecast;
    }
    let attempts: Vec<Vec<Attempt<'_>>> = workload.queues.iter().map(QueueCopy::attempts).collect();
    let future = Future::new(workload, &attempts);
    let Runs { starts, is_cut_short, work } = future.play_all();
    forecast.work = work;
    let (mut times, reserved) = (BTreeMap::new(), future.reserved_for_unknown_work(&starts));
    let is_reserved =
        |item: &ItemView| reserved.iter().any(|bucket| pattern_matches(bucket, &queue.counter_of(&item.key_values)));
    for (number, item) in future.items.iter().enumerate() {
        let task = &future.tasks[number];
        if task.queue == 0 && task.pool.is_none() {
            let found = match future.obstacle(item) {
                Some(unknown) => Err(unknown),
                None if is_reserved(item) => Err(Unknown::HeldBack),
                None => range(&starts[number], workload.now_ms + item.due_in_ms.unwrap_or_default())
                    .ok_or_else(|| future.why_not(item, &starts[number], is_cut_short)),
            };
            times.insert(item.id, found);
        }
    }
    forecast.items = with_places_in_line(queue, &future.pools[0], &times);
    forecast
}

/// What all runs have in common.
struct Future<'a> {
    workload: &'a Workload,
    attempts: &'a [Vec<Attempt<'a>>],
    durations: Vec<Durations<'a>>,
    dependencies: Dependencies<'a>,
    pools: Vec<Vec<Pool>>,
    /// The items that are there now, and a task for each.
    items: Vec<&'a ItemView>,
    tasks: Vec<Task<'a>>,
}

/// How the runs went.
struct Runs {
    /// The starts of each task, the earliest first. `u64::MAX` stands for none.
    starts: Vec<Vec<u64>>,
    /// Whether a run had too much work.
    is_cut_short: bool,
    work: usize,
}

impl<'a> Future<'a> {
    fn new(workload: &'a Workload, attempts: &'a [Vec<Attempt<'a>>]) -> Self {
        let learn = |(queue, attempts): (&QueueCopy, &Vec<Attempt<'a>>)| {
            Durations::new(attempts, queue.known_since_ms(), workload.now_ms)
        };
        let durations = workload.queues.iter().zip(attempts).map(learn).collect();
        let mut this = Self {
            workload,
            attempts,
            durations,
            dependencies: Dependencies::new(workload),
            pools: Vec::new(),
            items: Vec::new(),
            tasks: Vec::new(),
        };
        let mut live: Vec<(usize, &ItemView, Option<usize>)> = Vec::new();
        for (number, (queue, attempts)) in workload.queues.iter().zip(attempts).enumerate() {
            let workers = Workers::new(queue, attempts);
            let ended = attempts.iter().filter(|attempt| attempt.ended_ms.is_some()).count();
            live.extend(
                queue.in_flight.iter().zip(&workers.pool_of[ended..]).map(|(item, pool)| (number, item, *pool)),
            );
            live.extend(queue.waiting.iter().map(|item| (number, item, None)));
            this.pools.push(workers.pools);
        }
        live.sort_by_key(|(_, item, pool)| (pool.is_none(), item.turn.1));
        let mut numbers: BTreeMap<Id, usize> = BTreeMap::new();
        for (queue, item, pool) in live {
            let used = item.attempts.saturating_sub(u32::from(pool.is_some()));
            let is_stuck = this.dependencies.are_unknown(item);
            let details = ItemDetails {
                options: &item.options,
                attempts_left: item.options.max_attempts.map(|most| most.saturating_sub(used).max(1)),
                delay_ms: if is_stuck { LONGEST_MS + 1 } else { item.due_in_ms.unwrap_or_default() },
                expires_in_ms: item.expires_in_ms.filter(|_| pool.is_none()).map(|ms| ms.max(1)),
                after: item.after.iter().filter_map(|other| numbers.get(other).copied()).collect(),
                after_groups: if is_stuck { &[] } else { awaited_groups(item) },
                group: this.dependencies.awaited_group_of(item),
                ignores_failures: item.ignores_failures,
            };
            let attempt = workload.queues[queue].attempt_of(item);
            let is_wanted = queue == 0 && pool.is_none() && this.obstacle(item).is_none();
            numbers.insert(item.id, this.tasks.len());
            this.tasks.push(Task { queue, attempt, at_ms: workload.now_ms, pool, is_wanted, item: Some(details) });
            this.items.push(item);
        }
        this
    }

    /// What prevents an item of the first queue from starting, regardless of other work.
    fn obstacle(&self, item: &ItemView) -> Option<Unknown> {
        let queue = &self.workload.queues[0];
        if queue.paused_until_ms(item) > Some(self.workload.now_ms + LONGEST_MS) {
            Some(Unknown::Paused)
        } else if queue.lacks_in_flight || self.workload.lacks_rules {
            Some(Unknown::TooFar)
        } else if !self.pools[0].iter().any(|pool| pool.places_now > 0 && pool.may_take(&item.key_values)) {
            Some(Unknown::NoWorker)
        } else if self.dependencies.are_unknown(item) || (queue.lacks_waiting && !item.after.is_empty()) {
            Some(Unknown::AfterOthers)
        } else {
            None
        }
    }

    /// The buckets in which the runs have started at once what waits behind a reservation.
    fn reserved_for_unknown_work(&self, starts: &[Vec<u64>]) -> BTreeSet<&'a KeyValues> {
        let started = self.items.iter().zip(&self.tasks).zip(starts).filter(|((_, task), starts)| {
            task.is_wanted && starts.get(starts.len() / 2).is_some_and(|ms| *ms <= self.workload.now_ms)
        });
        let started: BTreeSet<Id> = started.map(|((item, _), _)| item.channel).collect();
        let behind = self.workload.behind_reservations.iter();
        behind.filter(|it| started.contains(&it.channel)).map(|it| &it.bucket).collect()
    }

    /// Why an item did not start in too many of the runs.
    fn why_not(&self, item: &'a ItemView, starts: &[u64], is_cut_short: bool) -> Unknown {
        let has_no_history = |(queue, durations): (&QueueCopy, &Durations<'a>)| {
            queue.in_flight.iter().chain(&queue.waiting).next().is_some() && durations.of(&item.key_values).is_none()
        };
        if !item.after.is_empty() || !awaited_groups(item).is_empty() {
            Unknown::AfterOthers
        } else if self.workload.queues.iter().zip(&self.durations).any(has_no_history) && self.tasks.len() > 1 {
            Unknown::NoHistory
        } else if is_cut_short || starts.iter().any(|ms| *ms < u64::MAX) || item.due_in_ms > Some(LONGEST_MS) {
            Unknown::TooFar
        } else {
            Unknown::HeldBack
        }
    }

    fn play_all(&self) -> Runs {
        let now_ms = self.workload.now_ms;
        let begun = player::begun(self.workload, self.attempts, now_ms + 1);
        let (mut starts, mut is_cut_short, mut work) = (vec![Vec::new(); self.tasks.len()], false, 0);
        let (past, mut largest) = (self.past_arrivals(), 0);
        for run in 0..RUNS_MAX as u64 {
            // A run that the total budget cuts short would look like one in which nothing starts, so each gets its full budget.
            let is_enough = run >= RUNS_MIN as u64 && work + largest > WORK;
            if is_enough || !self.tasks.iter().any(|task| task.is_wanted) {
                break;
            }
            let tasks: Vec<Task<'_>> = self.tasks.iter().cloned().chain(self.arrivals(&past, run)).collect();
            let script = Script {
                workload: self.workload,
                rules: &self.workload.rules,
                pools: &self.pools,
                tasks: &tasks,
                begun: &begun,
                from_ms: now_ms,
                until_ms: now_ms + LONGEST_MS,
                is_future: true,
                budget: WORK_OF_RUN,
            };
            let mut lacks_duration = false;
            let played = player::play(script, |number, attempt| {
                let task = &tasks[number];
                let kind: Option<&Kind> = self.durations[task.queue].of(task.attempt.key_values);
                lacks_duration |= kind.is_none();
                let kind = kind?;
                let started_ms = task.attempt.started_ms.filter(|_| attempt == 1 && task.pool.is_some());
                let seed = self.items.get(number).map_or(number as u64, |item| item.id.to_u128() as u64);
                let mut random = Random::new(run, seed.wrapping_add(attempt.into()));
                Some(kind.draw(started_ms.map_or(0, |at_ms| now_ms.saturating_sub(at_ms)), run, &mut random))
            });
            for ((starts, started_ms), item) in starts.iter_mut().zip(played.started_ms).zip(&self.items) {
                // Work of unknown duration runs for as long as it can. What starts only after that has no estimate.
                let doubtful_from_ms = now_ms + item.due_in_ms.unwrap_or_default().max(LONGEST_MS / 2) + 1;
                starts.push(started_ms.filter(|ms| !lacks_duration || *ms < doubtful_from_ms).unwrap_or(u64::MAX));
            }
            (is_cut_short, work) = (is_cut_short || played.is_cut_short, work + played.work);
            largest = played.work.max(largest);
        }
        starts.iter_mut().for_each(|starts| starts.sort_unstable());
        Runs { starts, is_cut_short, work }
    }

    /// The items that arrived in the period that the history covers, oldest first. None if newer work cannot delay the waiting
    /// items.
    fn past_arrivals(&self) -> Vec<(usize, Attempt<'a>)> {
        let waiting = || self.tasks.iter().filter(|task| task.is_wanted);
        let lowest = waiting().map(|task| task.attempt.priority).min().unwrap_or_default();
        let is_in_order = |pool: &Pool| matches!(pool.request.order, Order::Priority | Order::Oldest);
        let is_plain = self.workload.rules.is_empty()
            && self.workload.groups.is_empty()
            && self.pools.iter().flatten().all(is_in_order)
            && waiting().all(|task| task.item.as_ref().is_some_and(|item| item.after.is_empty() && item.delay_ms == 0));
        let mut past = Vec::new();
        for (queue, attempts) in self.attempts.iter().enumerate() {
            // Of earlier arrivals, only the slow ones are still visible.
            let since_ms = attempts.iter().filter_map(|attempt| attempt.ended_ms).min().unwrap_or(u64::MAX);
            let matters =
                |one: &&Attempt<'_>| !one.is_retry && one.due_ms >= since_ms && (!is_plain || one.priority > lowest);
            past.extend(attempts.iter().filter(matters).map(|attempt| (queue, *attempt)));
        }
        past.sort_by_key(|(_, attempt)| (attempt.due_ms, attempt.revision));
        past
    }

    /// The arrivals of a run: those of a recent period, repeated. Each run has a different period and a different rate.
    fn arrivals(&self, past: &[(usize, Attempt<'a>)], run: u64) -> Vec<Task<'a>> {
        let now_ms = self.workload.now_ms;
        let ends = self.attempts.iter().flatten().filter_map(|attempt| attempt.ended_ms);
        let known_ms = now_ms.saturating_sub(ends.min().unwrap_or(now_ms));
        let count = ARRIVALS_SEEN + (past.len() as f64 * Random::even(run, u64::MAX)) as usize;
        let (older, recent) = past.split_at(past.len().saturating_sub(count));
        let span_ms =
            older.last().map_or(known_ms, |(_, attempt)| now_ms.saturating_sub(attempt.due_ms)).max(SPAN_MIN_MS);
        let skipped_ms = (span_ms as f64 * Random::new(run, u64::MAX).unit()) as u64;
        let slower = (unsteadiness(past) * Random::even_normal(run, u64::MAX - 1)).exp();
        let again = (1..).take_while(|_| !recent.is_empty()).flat_map(|round: u64| {
            recent.iter().map(move |(queue, attempt)| {
                let in_ms = (attempt.due_ms + round * span_ms).saturating_sub(now_ms + skipped_ms);
                let at_ms = now_ms + (in_ms as f64 * slower) as u64;
                Task { queue: *queue, attempt: *attempt, at_ms, pool: None, is_wanted: false, item: None }
            })
        });
        let most = ARRIVALS + 2 * self.tasks.iter().filter(|task| task.is_wanted).count();
        again.filter(|task| task.at_ms > now_ms).take(most).collect()
    }
}

/// How much the rate of arrivals has changed from period to period: the standard deviation of its logarithm.
fn unsteadiness(past: &[(usize, Attempt<'_>)]) -> f64 {
    let periods = past.chunks_exact((past.len() / PERIODS).max(ARRIVALS_SEEN));
    let length = |period: &[(usize, Attempt<'_>)]| period[period.len() - 1].1.due_ms - period[0].1.due_ms;
    let lengths: Vec<f64> = periods.map(|period| (length(period).max(SPAN_MIN_MS) as f64).ln()).collect();
    let count = lengths.len().max(1) as f64;
    let mean = lengths.iter().sum::<f64>() / count;
    (lengths.iter().map(|length| (length - mean).powi(2)).sum::<f64>() / count).sqrt().min(UNSTEADY_MAX)
}

/// The shortest range that holds enough of these sorted starts. `None` if the item did not start in too many runs.
///
/// A new start is equally likely to fall into each gap between them, before the first, and after the last. These two outer gaps
/// get an end, too, so that a few runs give a range that is wider than they are apart.
fn range(starts: &[u64], due_ms: u64) -> Option<Times> {
    let (count, first_ms, last_ms) = (starts.len(), *starts.first()?, *starts.last()?);
    let middle_half_ms = starts[count - 1 - count / 4] - starts[count / 4];
    let outer_ms = (middle_half_ms / count as u64).saturating_mul(3);
    let before_ms = first_ms.saturating_sub(outer_ms).max(due_ms.min(first_ms));
    let ends = [&[before_ms], starts, &[last_ms.saturating_add(outer_ms)]].concat();
    let gaps = ((count + 1) as f64 * HELD).ceil() as usize;
    let ranges = ends.iter().zip(&ends[gaps..]).filter(|(_, latest_ms)| **latest_ms < u64::MAX);
    let (earliest_ms, latest_ms) = ranges.min_by_key(|(earliest_ms, latest_ms)| *latest_ms - *earliest_ms)?;
    Some(Times { earliest_ms: *earliest_ms, likely_ms: starts[count / 2], latest_ms: *latest_ms })
}

/// Counts the items ahead of each item.
fn with_places_in_line(
    queue: &QueueCopy,
    pools: &[Pool],
    times: &BTreeMap<Id, Result<Times, Unknown>>,
) -> BTreeMap<Id, Start> {
    let takers = |key_values: &KeyValues| {
        let bit = |(number, pool): (usize, &Pool)| u128::from(pool.may_take(key_values)) << number;
        pools.iter().enumerate().map(bit).sum::<u128>()
    };
    let mut line: Vec<(&ItemView, Result<Times, Unknown>, u128)> =
        queue.waiting.iter().filter_map(|item| Some((item, *times.get(&item.id)?, takers(&item.key_values)))).collect();
    let mut starts = BTreeMap::new();
    for by_time in [false, true] {
        line.retain(|(_, times, _)| !by_time || times.is_ok());
        line.sort_by_key(|(item, times, _)| {
            let is_delayed = item.state == ItemState::Delayed;
            (times.ok().filter(|_| by_time).map(|times| times.likely_ms), is_delayed, item.turn)
        });
        let mut before: BTreeMap<u128, u64> = BTreeMap::new();
        for (item, times, takers) in &line {
            let rivals = before.iter().filter(|(others, _)| **others == *takers || **others & takers != 0);
            starts.insert(item.id, Start { times: *times, ahead: rivals.map(|(_, count)| count).sum() });
            *before.entry(*takers).or_default() += u64::from(*times != Err(Unknown::Paused));
        }
    }
    starts
}
