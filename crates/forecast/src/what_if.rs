//! What-if analysis: replays the past with other limits, shares or workers.
//!
//! Each attempt in the history has its actual duration, and its actual due time unless a group decides that.
//! The past is simulated twice: as it was, and with the
//! changes. The first simulation, the baseline, shows how well the machine reproduces what actually happened.
//!
//! Workers have as many slots as they show now, or as they ever used. But under a limit of 1, a worker with four slots uses one.
//! If it has exited, nothing shows that it had no more, so it gets as many as the work needs.

use std::collections::{BTreeMap, BTreeSet};

use willow_core::{
    Refusal,
    limiter::{Limit, OverrideView, State},
};
use willow_model::{Id, KeyValues, Revision, Value, ValueRef, reserved::QUEUE_NAME};
use willow_query::eval::pattern_matches;

use crate::{
    durations::{Durations, Work},
    fan_in::GroupEnds,
    player::{self, Script, Task},
    random::Random,
    stage::Stage,
    workers::{Pool, Workers},
    workload::{Attempt, QueueCopy, RuleCopy, Workload, was_worked_on},
};

/// The maximum number of entries that are replayed, over all histories.
pub const HISTORY_ENTRIES: usize = 20_000;
/// The work budget of the machine in one simulation.
const WORK: usize = 400_000;
/// Pools for which an additional simulation determines whether their slots ever delayed work. Others keep the slots that they
/// used.
const POOLS_TRIED: usize = 3;
/// Work was delayed if it could have started this much earlier. A smaller gap may be the time between two requests.
const HELD_UP_MS: u64 = 250;
/// Groups in a result.
pub const GROUPS_MAX: usize = 100;
/// Keys of the groups.
pub const GROUP_KEYS_MAX: usize = 4;
/// A key with more values, such as the number of a build, forms no groups unless the client requests them.
const FEW_VALUES: usize = 10;

/// What would have been different.
#[derive(Clone, Debug, Default)]
pub struct Question {
    /// From when, in ms before now. `None` is as far as the histories reach.
    pub since_ms: Option<u64>,
    /// The changes, in order.
    pub changes: Vec<Change>,
    /// The keys whose values form the groups. `None` takes those that the changes are about.
    pub group_by: Option<Vec<String>>,
}

/// One difference.
#[derive(Clone, Debug)]
pub enum Change {
    /// A rule or one of its overrides has another limit. `None` is unlimited.
    Limit {
        /// The rule.
        rule: Id,
        /// The override.
        override_: Option<Id>,
        /// The limit.
        limit: Option<u64>,
    },
    /// A share is new, or guarantees another amount. 0 removes it.
    Share {
        /// The rule.
        rule: Id,
        /// Whose it is. The keys of the rule can be left out.
        key_values: KeyValues,
        /// The amount.
        guarantee: u64,
    },
    /// The workers of the first queue have a different number of slots.
    Workers {
        /// Only those that request the same work as this worker.
        like: Option<Box<str>>,
        /// How many.
        places: Places,
    },
}

/// A number of worker slots.
#[derive(Clone, Copy, Debug)]
pub enum Places {
    /// This many in total.
    Exactly(u32),
    /// This many more, or fewer.
    More(i32),
}

/// Why an analysis is not possible.
#[derive(Debug)]
pub enum Error {
    /// The queue has had no worker with this name recently.
    NoSuchConsumer(Box<str>),
    /// The server would reject the changed rules.
    Refused(Refusal),
}

/// The actual and the simulated wait times.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Answer {
    /// How far the simulation reaches back, in ms.
    pub since_ms: u64,
    /// The keys of the groups.
    pub group_by: Vec<String>,
    /// All work.
    pub total: Group,
    /// The groups that change the most come first.
    pub groups: Vec<Group>,
    /// The slots of the workers of each queue, before and after the change.
    pub places: Vec<(u32, u32)>,
    /// The gaps in the input.
    pub gaps: BTreeSet<Gap>,
}

/// Work with the same values.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Group {
    /// The value of each key.
    pub values: Vec<Option<Value>>,
    /// The number of attempts.
    pub count: u64,
    /// What really happened.
    pub real: Waits,
    /// The baseline: the simulation without changes.
    pub unchanged: Waits,
    /// The simulation with the changes.
    pub changed: Waits,
}

/// Wait times, in ms. Work that has not started counts with its wait so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Waits {
    /// The average.
    pub mean_ms: u64,
    /// The median.
    pub median_ms: u64,
    /// The 90th percentile.
    pub p90_ms: u64,
    /// The longest wait.
    pub max_ms: u64,
    /// How many have not started yet.
    pub still_waiting: u64,
}

/// A gap in the input of an analysis.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Gap {
    /// The histories do not reach back as far as was asked.
    ShortHistory,
    /// The baseline differs significantly from what happened.
    PoorFit,
    /// A changed rule rejects nothing, or applies to none of the work.
    RuleUnused,
    /// There was too much to copy or to simulate.
    TooMuch,
    /// Holds, counters or further queues use the same limits now. Their past is not known.
    OtherUsers,
    /// With the change, all workers were busy at times. They may have had more slots than they ever used.
    Places,
    /// With the change, some workers exceed their past peak concurrency. Whether they have that many slots is unknown.
    AssumedPlaces,
    /// Some workers have sent no request since the node started, so their queries are unknown.
    Queries,
    /// Some entries are too old to have a priority and a weight.
    Options,
    /// Some work has not ended, so its duration is estimated.
    Durations,
    /// Some items were cancelled or expired while they waited. They are left out.
    Cancelled,
    /// The history does not record locks, holds and earlier settings. This gap is always present.
    NotInHistory,
}

/// Runs a what-if analysis.
///
/// # Errors
/// If the changes are not possible.
pub fn answer(workload: &Workload, question: &Question) -> Result<Answer, Error> {
    let attempts: Vec<Vec<Attempt<'_>>> = workload.queues.iter().map(QueueCopy::attempts).collect();
    let mut gaps = gaps_of(workload);
    let from_ms = beginning(workload, &attempts, question.since_ms, &mut gaps);
    let past = Past::new(workload, &attempts, from_ms);
    let (mut rules, mut pools) = (workload.rules.clone(), past.pools.clone());
    for change in &question.changes {
        if !apply(change, workload, &mut rules, &mut pools)? {
            gaps.insert(Gap::RuleUnused);
        }
    }
    let mut trial = Stage::new(from_ms);
    rules.iter().try_for_each(|rule| trial.add_rule(rule)).map_err(Error::Refused)?;
    let unchanged = past.play(&workload.rules, &past.pools);
    let changes_places = question.changes.iter().any(|change| matches!(change, Change::Workers { .. }));
    // A change to the workers of the first queue specifies their number of slots.
    let mut open = if question.changes.is_empty() { Vec::new() } else { past.pools_never_full(&unchanged) };
    open.retain(|(queue, _)| *queue > 0 || !changes_places);
    let changed = past.play(&rules, &without_bounds(&pools, &open));
    for (queue, pool) in open {
        let (places, used) = (&mut pools[queue][pool].places_now, changed.peaks[queue][pool]);
        gaps.extend((used > *places).then_some(Gap::AssumedPlaces));
        *places = used.max(*places);
    }
    let real: Vec<Option<u64>> = past.tasks.iter().map(|task| task.attempt.started_ms).collect();
    let due: Vec<Option<u64>> = past.tasks.iter().map(|task| Some(task.attempt.due_ms)).collect();
    let starts: [Starts<'_>; 3] =
        [(&due, &real), (&unchanged.due_ms, &unchanged.started_ms), (&changed.due_ms, &changed.started_ms)];
    let group_by = question.group_by.clone().unwrap_or_else(|| keys_of(&question.changes, workload, &past.tasks));
    let total = past.group(Vec::new(), &past.scored().collect::<Vec<_>>(), starts);
    let off_ms = total.real.mean_ms.abs_diff(total.unchanged.mean_ms);
    let found = [
        (Gap::PoorFit, off_ms > total.real.mean_ms / 5 + 1000),
        (Gap::TooMuch, unchanged.is_cut_short || changed.is_cut_short),
        (Gap::Places, !changes_places && changed.were_all_busy && !gaps.contains(&Gap::AssumedPlaces)),
        (Gap::Queries, past.pools.iter().flatten().any(|pool| pool.is_assumed && pool.peak > 0)),
    ];
    gaps.extend(found.into_iter().filter_map(|(gap, is_there)| is_there.then_some(gap)));
    let sum = |pools: &Vec<Pool>| pools.iter().map(|pool| pool.places_now).sum();
    let places = past.pools.iter().map(sum).zip(pools.iter().map(sum)).collect();
    let groups = past.groups(&group_by, starts);
    Ok(Answer { since_ms: workload.now_ms - from_ms, group_by, total, groups, places, gaps })
}

fn gaps_of(workload: &Workload) -> BTreeSet<Gap> {
    let queues = || workload.queues.iter();
    let entries = || queues().flat_map(|queue| &queue.history);
    let found = [
        (Gap::NotInHistory, true),
        (Gap::OtherUsers, !workload.others.is_empty()),
        (Gap::TooMuch, workload.lacks_rules || queues().any(|queue| queue.lacks_waiting || queue.lacks_in_flight)),
        (Gap::Options, entries().any(|entry| entry.weight == 0)),
        (Gap::Cancelled, entries().any(|entry| !was_worked_on(entry))),
        (Gap::Durations, queues().any(|queue| queue.view.counts.waiting + queue.view.counts.in_flight > 0)),
    ];
    found.into_iter().filter_map(|(gap, is_there)| is_there.then_some(gap)).collect()
}

/// The time from which all work is known. A history that has evicted entries has everything that finished since its oldest one.
fn beginning(
    workload: &Workload,
    attempts: &[Vec<Attempt<'_>>],
    since_ms: Option<u64>,
    gaps: &mut BTreeSet<Gap>,
) -> u64 {
    let asked_ms = workload.now_ms.saturating_sub(since_ms.unwrap_or(u64::MAX));
    let known_ms = workload.queues.iter().map(QueueCopy::known_since_ms).max().unwrap_or_default();
    let is_empty = workload.queues.iter().all(|queue| queue.history.is_empty());
    if is_empty || (since_ms.is_some() && known_ms > asked_ms) {
        gaps.insert(Gap::ShortHistory);
    }
    let first_ms = attempts.iter().flatten().map(|attempt| attempt.due_ms).min().unwrap_or(workload.now_ms);
    asked_ms.max(known_ms).max(first_ms).min(workload.now_ms)
}

/// When each task became due, and when it started.
type Starts<'a> = (&'a [Option<u64>], &'a [Option<u64>]);

/// What both simulations have in common.
struct Past<'a> {
    workload: &'a Workload,
    from_ms: u64,
    pools: Vec<Vec<Pool>>,
    tasks: Vec<Task<'a>>,
    work: Vec<Option<Work>>,
    begun: Vec<player::PastStart>,
}

impl<'a> Past<'a> {
    fn new(workload: &'a Workload, attempts: &[Vec<Attempt<'a>>], from_ms: u64) -> Self {
        let (mut pools, mut tasks) = (Vec::new(), Vec::new());
        for (queue, (copy, attempts)) in workload.queues.iter().zip(attempts).enumerate() {
            let attempts: Vec<Attempt<'a>> = attempts
                .iter()
                .filter(|one| one.ended_ms.is_none_or(|ended_ms| ended_ms >= from_ms))
                .copied()
                .collect();
            let mut workers = Workers::new(copy, &attempts);
            let durations = Durations::new(&attempts, from_ms, workload.now_ms);
            for (attempt, pool) in attempts.into_iter().zip(workers.pool_of) {
                let pool = pool.filter(|_| attempt.started_ms < Some(from_ms));
                let task = Task { queue, attempt, at_ms: attempt.due_ms, pool, is_wanted: pool.is_none(), item: None };
                tasks.push((task, work_of(&attempt, &durations, workload.now_ms)));
            }
            workers.pools.iter_mut().for_each(|pool| pool.places_now = pool.places_now.max(pool.peak));
            pools.push(workers.pools);
        }
        let ends = GroupEnds::new(tasks.iter().map(|(task, _)| task.attempt));
        tasks.iter_mut().for_each(|(task, _)| task.at_ms = ends.earliest_ms(&task.attempt));
        tasks.sort_by_key(|(task, _)| (task.at_ms.max(from_ms), task.attempt.revision, task.at_ms));
        let (tasks, work) = tasks.into_iter().unzip();
        Self { workload, from_ms, pools, tasks, work, begun: player::begun(workload, attempts, from_ms) }
    }

    fn play(&self, rules: &[RuleCopy], pools: &[Vec<Pool>]) -> player::Played {
        let Self { workload, from_ms, tasks, begun, .. } = self;
        let (from_ms, until_ms) = (*from_ms, workload.now_ms);
        let script = Script { workload, rules, pools, tasks, begun, from_ms, until_ms, is_future: false, budget: WORK };
        player::play(script, |task, _| self.work[task])
    }

    /// The pools whose number of slots is unknown, each with its queue: they do not reveal it, and were never full while work was
    /// ready to run.
    fn pools_never_full(&self, unchanged: &player::Played) -> Vec<(usize, usize)> {
        let of_queue = |queue: usize| (0..self.pools[queue].len()).map(move |pool| (queue, pool));
        let hiding = (0..self.pools.len()).flat_map(of_queue).filter(|at| self.pools[at.0][at.1].hides_places);
        let was_never_full = |pool: &(usize, usize)| {
            let roomy = self.play(&self.workload.rules, &without_bounds(&self.pools, &[*pool]));
            !self.scored().any(|task| {
                let starts = [self.tasks[task].attempt.started_ms, unchanged.started_ms[task]];
                let is_later = |at_ms: u64| starts.iter().all(|ms| ms.unwrap_or(self.workload.now_ms) > at_ms);
                roomy.started_ms[task].is_some_and(|at_ms| is_later(at_ms + HELD_UP_MS))
            })
        };
        hiding.take(POOLS_TRIED).filter(was_never_full).collect()
    }

    /// The tasks that had not started when the simulation starts.
    fn scored(&self) -> impl Iterator<Item = usize> {
        (0..self.tasks.len()).filter(|task| self.tasks[*task].is_wanted)
    }

    fn groups(&self, keys: &[String], starts: [Starts<'_>; 3]) -> Vec<Group> {
        let mut members: BTreeMap<Vec<Option<ValueRef<'_>>>, Vec<usize>> = BTreeMap::new();
        for number in self.scored().filter(|_| !keys.is_empty()) {
            let Task { queue, attempt, .. } = &self.tasks[number];
            let name = ValueRef::String(&self.workload.queues[*queue].view.name);
            let value = |key: &String| if key == QUEUE_NAME { Some(name) } else { attempt.key_values.get(key) };
            members.entry(keys.iter().map(value).collect()).or_default().push(number);
        }
        let owned =
            |values: Vec<Option<ValueRef<'_>>>| values.into_iter().map(|value| value.map(ValueRef::to_value)).collect();
        let mut groups: Vec<Group> =
            members.into_iter().map(|(values, tasks)| self.group(owned(values), &tasks, starts)).collect();
        let weight =
            |group: &Group| (group.changed.mean_ms.abs_diff(group.unchanged.mean_ms) * group.count, group.count);
        groups.sort_by_key(|group| std::cmp::Reverse(weight(group)));
        groups.truncate(GROUPS_MAX);
        groups
    }

    fn group(&self, values: Vec<Option<Value>>, tasks: &[usize], starts: [Starts<'_>; 3]) -> Group {
        let [real, unchanged, changed] = starts.map(|(due, starts)| {
            let wait = |task: &usize| {
                starts[*task].unwrap_or(self.workload.now_ms).saturating_sub(due[*task].unwrap_or(u64::MAX))
            };
            let mut waits: Vec<u64> = tasks.iter().map(wait).collect();
            waits.sort_unstable();
            let at = |percent: usize| {
                waits.get((waits.len() * percent).div_ceil(100).saturating_sub(1)).copied().unwrap_or(0)
            };
            Waits {
                mean_ms: waits.iter().sum::<u64>() / waits.len().max(1) as u64,
                median_ms: at(50),
                p90_ms: at(90),
                max_ms: at(100),
                still_waiting: tasks.iter().filter(|task| starts[**task].is_none()).count() as u64,
            }
        });
        Group { values, count: tasks.len() as u64, real, unchanged, changed }
    }
}

/// The same pools, but the chosen ones have a slot for every item.
fn without_bounds(pools: &[Vec<Pool>], chosen: &[(usize, usize)]) -> Vec<Vec<Pool>> {
    let mut pools = pools.to_vec();
    chosen.iter().for_each(|(queue, pool)| pools[*queue][*pool].places_now = u32::MAX);
    pools
}

/// The actual or the probable outcome of an attempt. Its retries are separate attempts, so it never fails.
fn work_of<'a>(attempt: &Attempt<'a>, durations: &Durations<'a>, now_ms: u64) -> Option<Work> {
    let worked_ms = attempt.started_ms.map_or(0, |at_ms| attempt.ended_ms.unwrap_or(now_ms).saturating_sub(at_ms));
    if attempt.ended_ms.is_some() {
        return Some(Work { ms: worked_ms, fails: false });
    }
    let drawn =
        durations.of(attempt.key_values)?.draw(worked_ms, attempt.revision, &mut Random::new(0, attempt.revision));
    Some(Work { ms: drawn.ms.max(worked_ms + 1), fails: false })
}

/// Makes a change. Returns false if it is about a rule that none of the work falls under.
fn apply(change: &Change, workload: &Workload, rules: &mut [RuleCopy], pools: &mut [Vec<Pool>]) -> Result<bool, Error> {
    let (Change::Limit { rule, .. } | Change::Share { rule, .. }) = change else {
        if let (Change::Workers { like, places }, Some(pools)) = (change, pools.first_mut()) {
            change_places(&workload.queues[0], pools, like.as_deref(), *places)?;
        }
        return Ok(true);
    };
    let Some(rule) = rules.iter_mut().find(|one| one.view.id == *rule) else { return Ok(false) };
    match change {
        Change::Limit { override_: None, limit, .. } => {
            rule.view.limit = match rule.view.limit {
                Limit::Window { per_ms, calendar, .. } => Limit::Window { limit: *limit, per_ms, calendar },
                _ => Limit::new(*limit, None),
            };
        }
        Change::Limit { override_: Some(id), limit, .. } => {
            let Some(one) = rule.overrides.iter_mut().find(|one| one.id == *id) else { return Ok(false) };
            one.limit = Limit::new(*limit, None);
        }
        Change::Share { key_values, guarantee, .. } => {
            rule.overrides.retain(|one| one.guarantee.is_none() || !pattern_matches(key_values, &one.key_values));
            rule.overrides.extend((*guarantee > 0).then(|| new_share(rule.view.id, key_values, *guarantee)));
        }
        Change::Workers { .. } => {}
    }
    Ok(true)
}

fn new_share(rule: Id, key_values: &KeyValues, guarantee: u64) -> OverrideView {
    let id = Id::derive(willow_model::Kind::Override, Some(rule), key_values.as_bytes());
    OverrideView {
        id,
        rule,
        name: format!("share-{id}").into(),
        key_values: key_values.clone(),
        limit: Limit::Unlimited,
        state: State::Active,
        revision: Revision(0),
        overlaps: Vec::new(),
        guarantee: Some(guarantee),
        used: None,
        anchor: None,
    }
}

/// The new slots are divided among several pools in proportion to their old ones.
fn change_places(queue: &QueueCopy, pools: &mut Vec<Pool>, like: Option<&str>, places: Places) -> Result<(), Error> {
    if pools.is_empty() {
        pools.push(Pool::new(queue, None));
    }
    let mut chosen: Vec<&mut Pool> =
        pools.iter_mut().filter(|pool| like.is_none_or(|name| pool.names.contains(name))).collect();
    let Some(first) = chosen.first_mut() else { return Err(Error::NoSuchConsumer(like.unwrap_or_default().into())) };
    let first_places = first.places_now;
    let before: u32 = chosen.iter().map(|pool| pool.places_now).sum();
    let mut left = u64::from(match places {
        Places::Exactly(places) => places,
        Places::More(more) => before.saturating_add_signed(more),
    });
    chosen[0].places_now = if before == 0 { 1 } else { first_places };
    let mut old_left = u64::from(before.max(1));
    // The smallest pools come first, so that rounding does not take their last slot.
    chosen.sort_by_key(|pool| pool.places_now);
    for pool in chosen.into_iter().filter(|pool| pool.places_now > 0) {
        let old = u64::from(pool.places_now);
        let new = ((2 * left * old + old_left) / (2 * old_left)).max(1).min(left);
        (left, old_left, pool.places_now) = (left - new, old_left - old, new as u32);
    }
    Ok(())
}

/// The keys that distinguish the work that the changes affect. If there are none, the key with the fewest values, if these are
/// few.
fn keys_of(changes: &[Change], workload: &Workload, tasks: &[Task<'_>]) -> Vec<String> {
    let mut values: BTreeMap<&str, BTreeSet<&[u8]>> = BTreeMap::new();
    for (key, value) in tasks.iter().flat_map(|task| task.attempt.key_values.encoded_pairs()) {
        values.entry(key).or_default().insert(value);
    }
    values.retain(|_, values| values.len() > 1);
    let mut patterns: Vec<&KeyValues> = Vec::new();
    for change in changes {
        let (Change::Limit { rule, .. } | Change::Share { rule, .. }) = change else { continue };
        let rule = workload.rules.iter().find(|one| one.view.id == *rule);
        patterns.extend(rule.map(|rule| &rule.view.key_values));
        patterns.extend(rule.iter().flat_map(|rule| &rule.overrides).map(|one| &one.key_values));
        patterns.extend(if let Change::Share { key_values, .. } = change { Some(key_values) } else { None });
    }
    let mut keys: Vec<&str> =
        values.keys().copied().filter(|key| patterns.iter().any(|one| one.get(key).is_some())).collect();
    if keys.is_empty() {
        keys.extend(
            values
                .iter()
                .filter(|(_, values)| values.len() <= FEW_VALUES)
                .min_by_key(|(_, values)| values.len())
                .map(|(key, _)| *key),
        );
    }
    let queue = (workload.queues.len() > 1).then_some(QUEUE_NAME);
    queue.into_iter().chain(keys).take(GROUP_KEYS_MAX).map(str::to_owned).collect()
}
