//! Simulates producers and workers against a private state machine, in virtual time.
//!
//! ```text
//!  tasks, each at its time ─► enqueue ─► Machine ◄─ a waiting dequeue for each pool with a free slot
//!                                           │ delivery: the task starts
//!                                           ▼
//!                                  after its duration: ack or nack
//! ```

use std::collections::{BTreeMap, BTreeSet};

use willow_core::{
    Operation, Outcome, WaiterId,
    limiter::Costs,
    limits::{BATCH_ITEMS, LEASE_MAX_MS},
    queue::{
        After, Data, Delivered, Delivery, Dequeue, Enqueue, Extend, ItemOptions, Member, NewItem, Other, Release,
        Report, Settle, Settlement, Settling, SomeBackoff, SomeItemOptions, Timing,
    },
};
use willow_model::{Id, KeyValues};
use willow_query::eval::pattern_matches;

use crate::{
    durations::Work,
    fan_in::FanIns,
    stage::{Stage, selector},
    workers::Pool,
    workload::{Attempt, RuleCopy, Workload},
};

/// The longest attempt, and the forecast horizon. A lease lasts a little longer.
pub(crate) const LONGEST_MS: u64 = LEASE_MAX_MS - 60_000;
/// How often workers renew their leases while the owner of a share is waiting. They learn of a preemption only then.
const RENEWAL_MS: u64 = 10_000;
/// Past starts that are replayed for rate limits.
const BEGUN_MAX: usize = 500;

/// An item of a simulation.
#[derive(Clone, Debug)]
pub(crate) struct Task<'a> {
    pub(crate) queue: usize,
    pub(crate) attempt: Attempt<'a>,
    /// When it is enqueued.
    pub(crate) at_ms: u64,
    /// The pool that holds it when the simulation starts.
    pub(crate) pool: Option<usize>,
    /// Whether the simulation continues until it has started.
    pub(crate) is_wanted: bool,
    pub(crate) item: Option<ItemDetails<'a>>,
}

/// What is known of items that are still in their queue.
#[derive(Clone, Debug)]
pub(crate) struct ItemDetails<'a> {
    pub(crate) options: &'a ItemOptions,
    pub(crate) attempts_left: Option<u32>,
    pub(crate) delay_ms: u64,
    pub(crate) expires_in_ms: Option<u64>,
    /// Earlier tasks that it depends on.
    pub(crate) after: Vec<usize>,
    pub(crate) after_groups: &'a [KeyValues],
    /// Its group, if another task waits for it.
    pub(crate) group: Option<&'a KeyValues>,
    pub(crate) ignores_failures: bool,
}

/// Work that started before a simulation.
#[derive(Clone, Debug)]
pub(crate) struct PastStart {
    at_ms: u64,
    counter: KeyValues,
    weight: u32,
    costs: Costs,
    used: Costs,
}

/// The input of a simulation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Script<'a> {
    pub(crate) workload: &'a Workload,
    pub(crate) rules: &'a [RuleCopy],
    /// The pools of each queue. `places_now` is their number of slots.
    pub(crate) pools: &'a [Vec<Pool>],
    /// In the order in which they are enqueued.
    pub(crate) tasks: &'a [Task<'a>],
    /// Oldest first.
    pub(crate) begun: &'a [PastStart],
    pub(crate) from_ms: u64,
    pub(crate) until_ms: u64,
    /// Whether the simulation starts at the present. Only then are pauses, taints and other usage known.
    pub(crate) is_future: bool,
    /// The work budget of the machine: about three per task.
    pub(crate) budget: usize,
}

/// The result of a simulation.
#[derive(Debug)]
pub(crate) struct Played {
    /// When each task first started.
    pub(crate) started_ms: Vec<Option<u64>>,
    /// Whether the budget was used up before the end.
    pub(crate) is_cut_short: bool,
    /// Whether a pool ever had no free slot.
    pub(crate) were_all_busy: bool,
    /// The peak concurrency of each pool of each queue.
    pub(crate) peaks: Vec<Vec<u32>>,
    pub(crate) work: usize,
    /// When each task became due. `None` if a group has held it back until the end.
    pub(crate) due_ms: Vec<Option<u64>>,
}

struct Running {
    task: usize,
    pool: usize,
    delivered: Delivered,
    fails: bool,
}

#[derive(Clone, Copy, Default)]
struct Places {
    busy: u32,
    peak: u32,
    is_asking: bool,
}

struct Player<'a, F> {
    script: Script<'a>,
    /// The outcome of a task, by its number and attempt. `None` if it never finishes.
    work: F,
    stage: Stage,
    places: Vec<Vec<Places>>,
    /// Pools that may have a free slot for which they have not requested an item yet.
    to_ask: BTreeSet<(usize, usize)>,
    asking: BTreeMap<WaiterId, (usize, usize)>,
    /// Ordered by end time.
    running: BTreeMap<(u64, usize), Running>,
    ids: Vec<Option<Id>>,
    started_ms: Vec<Option<u64>>,
    wanted: usize,
    /// Waiting tasks that have a share.
    entitled: BTreeSet<usize>,
    renewal_ms: Option<u64>,
    were_all_busy: bool,
    fan_ins: FanIns,
    due_ms: Vec<Option<u64>>,
}

/// Runs a script.
pub(crate) fn play(script: Script<'_>, work: impl FnMut(usize, u32) -> Option<Work>) -> Played {
    let tasks = script.tasks;
    let mut player = Player {
        script,
        work,
        stage: Stage::new(script.begun.first().map_or(script.from_ms, |start| script.from_ms.min(start.at_ms))),
        places: script.pools.iter().map(|pools| vec![Places::default(); pools.len()]).collect(),
        to_ask: script
            .pools
            .iter()
            .enumerate()
            .flat_map(|(queue, of)| (0..of.len()).map(move |pool| (queue, pool)))
            .collect(),
        asking: BTreeMap::new(),
        running: BTreeMap::new(),
        ids: vec![None; tasks.len()],
        started_ms: vec![None; tasks.len()],
        wanted: tasks.iter().filter(|task| task.is_wanted).count(),
        entitled: BTreeSet::new(),
        renewal_ms: None,
        were_all_busy: false,
        fan_ins: FanIns::new(tasks.iter().filter(|_| !script.is_future).map(|task| task.attempt)),
        due_ms: tasks.iter().map(|task| Some(task.at_ms)).collect(),
    };
    player.set_up();
    let is_cut_short = player.run();
    let Player { started_ms, due_ms, were_all_busy, places, stage, .. } = player;
    let peaks = places.iter().map(|pools| pools.iter().map(|places| places.peak).collect()).collect();
    Played { started_ms, due_ms, is_cut_short, were_all_busy, peaks, work: stage.work }
}

/// The starts before `before_ms` that still count against rate limits at that time.
pub(crate) fn begun(workload: &Workload, attempts: &[Vec<Attempt<'_>>], before_ms: u64) -> Vec<PastStart> {
    let Some(window_ms) = workload.rules.iter().filter_map(|rule| rule.view.limit.per_ms()).max() else {
        return Vec::new();
    };
    let mut begun = Vec::new();
    for (queue, attempts) in workload.queues.iter().zip(attempts) {
        for attempt in attempts {
            let started_ms =
                attempt.started_ms.filter(|at_ms| (before_ms.saturating_sub(window_ms)..before_ms).contains(at_ms));
            begun.extend(started_ms.map(|at_ms| PastStart {
                at_ms,
                counter: queue.counter_of(attempt.key_values),
                weight: attempt.weight,
                costs: attempt.costs.clone(),
                used: queue.usage_of(attempt),
            }));
        }
    }
    begun.sort_by_key(|start| start.at_ms);
    begun.split_off(begun.len().saturating_sub(BEGUN_MAX))
}

impl<F: FnMut(usize, u32) -> Option<Work>> Player<'_, F> {
    /// Work in flight may exceed the limits, so the rules are added after it. But rate limits count only what starts after they
    /// are added.
    fn set_up(&mut self) {
        let Script { workload, rules, tasks, begun, from_ms, is_future, .. } = self.script;
        workload.queues.iter().for_each(|queue| self.stage.add_queue(queue));
        self.stage.add_groups(workload);
        let in_flight: Vec<usize> = (0..tasks.len()).filter(|task| tasks[*task].pool.is_some()).collect();
        self.enqueue(&in_flight);
        for queue in &workload.queues {
            let all = Dequeue { max_items: BATCH_ITEMS as u32, wait_ms: 0, ..Pool::new(queue, None).request };
            while let Some(deliveries) = self.stage.ask(all.clone()).filter(|deliveries| !deliveries.is_empty()) {
                for delivery in &deliveries {
                    let Task { pool, attempt, .. } = &tasks[task_of(delivery)];
                    self.start(delivery, pool.unwrap_or_default(), attempt.started_ms.unwrap_or(from_ms));
                }
            }
        }
        if is_future {
            self.stage.add_others(workload);
            workload.queues.iter().for_each(|queue| self.stage.add_obstacles(queue));
        }
        let (windows, others): (Vec<_>, Vec<_>) = rules.iter().partition(|rule| rule.view.limit.per_ms().is_some());
        windows.iter().for_each(|rule| drop(self.stage.add_rule(rule)));
        for PastStart { at_ms, counter, weight, costs, used } in begun {
            self.stage.advance_to(*at_ms);
            self.stage.begin(counter.clone(), ((*weight).into(), costs), used);
        }
        self.stage.advance_to(from_ms);
        if is_future && !windows.is_empty() {
            self.stage.fill_windows(workload);
        }
        windows.iter().for_each(|rule| self.stage.add_pacing(rule));
        if is_future {
            self.stage.add_pending_delays(workload);
        }
        others.iter().for_each(|rule| drop(self.stage.add_rule(rule)));
    }

    /// Returns whether the budget was too small.
    fn run(&mut self) -> bool {
        let Script { workload, tasks, until_ms, budget, is_future, .. } = self.script;
        let replayed = workload.queues.iter().filter(|_| !is_future);
        let mut pauses: Vec<_> =
            replayed.flat_map(|queue| queue.past_pauses.iter().map(move |pause| (queue, pause))).collect();
        pauses.sort_by_key(|(_, pause)| std::cmp::Reverse(pause.from_ms));
        let mut to_come = (0..tasks.len()).filter(|task| tasks[*task].pool.is_none()).peekable();
        let mut is_first = true;
        loop {
            let now_ms = self.stage.now_ms;
            let due: Vec<usize> = std::iter::from_fn(|| to_come.next_if(|task| tasks[*task].at_ms <= now_ms)).collect();
            while let Some((queue, pause)) = pauses.pop_if(|(_, pause)| pause.from_ms <= now_ms) {
                self.stage.replay_pause(queue, pause);
            }
            self.enqueue_unless_held_back(due);
            if std::mem::take(&mut is_first) {
                self.stage.seal_groups(self.script.workload);
            }
            self.serve();
            if self.stage.work > budget {
                return self.wanted > 0;
            }
            let next = [
                self.running.first_key_value().map(|((at_ms, _), _)| *at_ms),
                to_come.peek().map(|task| tasks[*task].at_ms),
                pauses.last().map(|(_, pause)| pause.from_ms),
                self.renewal_ms,
                self.stage.machine.next_deadline_ms().map(|at_ms| at_ms.max(now_ms + 1)),
            ];
            match next.into_iter().flatten().min() {
                Some(at_ms) if at_ms <= until_ms && self.wanted > 0 => self.stage.advance_to(at_ms),
                _ => return false,
            }
            self.serve();
            while let Some(first) = self.running.first_entry().filter(|first| first.key().0 <= self.stage.now_ms) {
                let running = first.remove();
                self.end(&running);
                if self.stage.work > budget {
                    return self.wanted > 0;
                }
            }
            if self.renewal_ms.take_if(|at_ms| *at_ms <= self.stage.now_ms).is_some() {
                self.renew();
            }
        }
    }

    fn enqueue_unless_held_back(&mut self, mut tasks: Vec<usize>) {
        tasks.retain(|task| {
            let is_held_back = self.fan_ins.holds_back(*task, &self.script.tasks[*task].attempt);
            self.due_ms[*task] = (!is_held_back).then(|| self.due_ms[*task].unwrap_or(self.stage.now_ms));
            !is_held_back
        });
        self.enqueue(&tasks);
    }

    fn enqueue(&mut self, numbers: &[usize]) {
        let Script { workload, rules, tasks, .. } = self.script;
        // A task with dependencies needs their ids.
        let is_free = |task: &Task<'_>| task.item.as_ref().is_none_or(|item| item.after.is_empty());
        let batches = numbers.chunk_by(|one, next| tasks[*one].queue == tasks[*next].queue && is_free(&tasks[*next]));
        for batch in batches.flat_map(|batch| batch.chunks(BATCH_ITEMS)) {
            let queue = &workload.queues[tasks[batch[0]].queue];
            let items = batch.iter().map(|task| self.new_item(*task)).collect();
            self.stage.work += batch.len();
            let answers = self.stage.ask(Enqueue { queue: selector(queue), items }).unwrap_or_default();
            for (task, answer) in batch.iter().zip(answers) {
                self.ids[*task] = answer.ok().map(|enqueued| enqueued.item);
            }
            let shares: Vec<_> =
                rules.iter().flat_map(|rule| &rule.overrides).filter(|one| one.guarantee.is_some()).collect();
            for task in batch.iter().filter(|_| !shares.is_empty()) {
                let counter = queue.counter_of(tasks[*task].attempt.key_values);
                if shares.iter().any(|share| pattern_matches(&share.key_values, &counter)) {
                    self.entitled.insert(*task);
                    self.renewal_ms.get_or_insert(self.stage.now_ms + RENEWAL_MS / 2);
                }
            }
        }
    }

    fn new_item(&self, number: usize) -> NewItem {
        let Task { attempt, item, .. } = &self.script.tasks[number];
        let data = Data::from(number.to_le_bytes());
        let mut new = NewItem::new(attempt.key_values.clone(), data, "");
        // Every task must run. An updatable item would replace the previous one.
        new.options = SomeItemOptions {
            updatable: Some(false),
            in_order: Some(attempt.runs_alone),
            priority: Some(attempt.priority),
            weight: Some(attempt.weight),
            // `start` applies it, because an attempt may have started before the simulation.
            max_runtime_ms: Some(0),
            ..SomeItemOptions::default()
        };
        new.costs = attempt.costs.clone();
        let Some(item) = item else { return new };
        new.member = item.group.map(|group| Box::new(Member { group: group.clone(), index: None }));
        let backoff = item.options.backoff;
        new.options.max_attempts = Some(item.attempts_left);
        new.options.retry_position = Some(item.options.retry_position);
        new.options.backoff = SomeBackoff {
            initial_ms: Some(backoff.initial_ms),
            factor_milli: Some(backoff.factor_milli),
            max_ms: Some(backoff.max_ms),
            jitter_milli: Some(backoff.jitter_milli),
        };
        (new.delay_ms, new.expires_in_ms) = (item.delay_ms, item.expires_in_ms);
        let items = item.after.iter().filter_map(|task| self.ids[*task]).map(Other::Item);
        let others: Vec<Other> = items.chain(item.after_groups.iter().cloned().map(Other::Group)).collect();
        if !others.is_empty() {
            let after =
                Some(After { others, ignores_failures: item.ignores_failures, ended: Vec::new(), within: None });
            new.timing = Some(Box::new(Timing { due_ms: None, postpone_max_ms: None, after, newest_known: None }));
        }
        new
    }

    /// Starts the items that waiting pools have received, and lets all pools with a free slot dequeue.
    fn serve(&mut self) {
        loop {
            for (waiter, reply) in std::mem::take(&mut self.stage.resolved) {
                let Some((queue, pool)) = self.asking.remove(&waiter) else { continue };
                self.places[queue][pool].is_asking = false;
                self.take(queue, pool, reply.ok());
            }
            let Some((queue, pool)) = self.to_ask.pop_first() else { return };
            let (places, Pool { request, places_now, .. }) =
                (self.places[queue][pool], &self.script.pools[queue][pool]);
            self.were_all_busy |= places.busy > 0 && places.busy >= *places_now;
            if places.is_asking || places.busy >= *places_now {
                continue;
            }
            match self.stage.send(request.clone()) {
                Ok(Outcome::Waiting(waiter)) => {
                    self.places[queue][pool].is_asking = true;
                    self.asking.insert(waiter, (queue, pool));
                }
                reply => self.take(queue, pool, reply.ok()),
            }
        }
    }

    fn take(&mut self, queue: usize, pool: usize, outcome: Option<Outcome>) {
        // A pool whose request is rejected does not retry.
        let Some(deliveries) = outcome.and_then(Dequeue::reply) else { return };
        deliveries.iter().for_each(|delivery| self.start(delivery, pool, self.stage.now_ms));
        self.to_ask.insert((queue, pool));
    }

    fn start(&mut self, delivery: &Delivery, pool: usize, at_ms: u64) {
        let task = task_of(delivery);
        let places = &mut self.places[self.script.tasks[task].queue][pool];
        (places.busy, places.peak) = (places.busy + 1, places.peak.max(places.busy + 1));
        self.entitled.remove(&task);
        if self.started_ms[task].is_none() {
            self.started_ms[task] = Some(at_ms);
            self.wanted -= usize::from(self.script.tasks[task].is_wanted);
        }
        let max_runtime_ms = self.script.tasks[task].item.as_ref().and_then(|item| item.options.max_runtime_ms);
        let work = (self.work)(task, delivery.attempt).map(|work| match max_runtime_ms {
            Some(ms) if (1..work.ms).contains(&ms) => Work { ms, fails: true },
            _ => work,
        });
        let ends_ms = work.map_or(u64::MAX, |work| at_ms.saturating_add(work.ms));
        let ends_ms = ends_ms.clamp(self.script.from_ms.min(self.stage.now_ms), self.stage.now_ms + LONGEST_MS + 1);
        let delivered = Delivered { item: delivery.item, token: delivery.token };
        self.running
            .insert((ends_ms, task), Running { task, pool, delivered, fails: work.is_some_and(|work| work.fails) });
    }

    fn end(&mut self, running: &Running) {
        let task = &self.script.tasks[running.task];
        let queue = &self.script.workload.queues[task.queue];
        let how = if running.fails {
            Settling::Nack { delay_ms: None, position: None, reason: None, gives_up: false, output: None }
        } else {
            Settling::Ack { again_in_ms: None, output: None }
        };
        let used = queue.usage_of(&task.attempt);
        let report = (!used.is_empty()).then(|| Box::new(Report { used, ..Report::default() }));
        let settlements = vec![Settlement { delivered: running.delivered, how, report }];
        self.stage.ask(Settle { queue: selector(queue), settlements, next: None });
        let released = self.fan_ins.end(&task.attempt);
        self.enqueue_unless_held_back(released.into_iter().collect());
        self.free(running);
    }

    fn free(&mut self, running: &Running) {
        let queue = self.script.tasks[running.task].queue;
        self.places[queue][running.pool].busy -= 1;
        self.to_ask.insert((queue, running.pool));
        if !self.entitled.is_empty() {
            self.renewal_ms.get_or_insert(self.stage.now_ms + RENEWAL_MS);
        }
        self.serve();
    }

    /// Work on borrowed capacity stops when it is preempted, and restarts later.
    fn renew(&mut self) {
        if self.entitled.is_empty() {
            return;
        }
        for key in self.running.keys().copied().collect::<Vec<_>>() {
            let Running { task, delivered, .. } = self.running[&key];
            let queue = selector(&self.script.workload.queues[self.script.tasks[task].queue]);
            let renewal = self.stage.ask(Extend { queue: queue.clone(), delivered, lease_ms: None });
            if renewal.is_some_and(|renewal| renewal.is_wanted_back)
                && let Some(running) = self.running.remove(&key)
            {
                self.stage.ask(Release { queue, delivered });
                self.free(&running);
            }
        }
    }
}

fn task_of(delivery: &Delivery) -> usize {
    usize::from_le_bytes((*delivery.data).try_into().expect("the data of an item is the number of its task"))
}
