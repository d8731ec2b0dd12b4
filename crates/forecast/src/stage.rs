//! A private state machine, and how the queues and limits of a workload are loaded into it.

use willow_core::{
    Batch, Command, Effect, Envelope, LogVersion, Machine, Operation, Outcome, Refusal, Reply, SpaceNumber, WaiterId,
    limiter::{
        BucketView, Check, CheckEntry, Costs, CreateOverride, CreateRule, FlowChange, FlowControl, Increment, Limit,
        QueryBuckets, Selector, UpdateRule, WindowBound,
    },
    limits::ITEM_DELAY_MAX_MS,
    machine,
    queue::{
        ChangeItemGroup, ConfigureQueue, CreateItemGroup, CreateQueue, GroupChange, OnFailure, PastPause, Pause,
        PauseKind, PrepareChannel, QueueChange, QueueConfig, TaintChannels,
    },
};
use willow_model::{
    Key, KeyValues,
    limits::{COST_MAX, PAGE_LIMIT, WEIGHT_UNIT},
    reserved::QUEUE_NAME,
};
use willow_query::{Filter, Op, Query, eval::pattern_matches};

use crate::workload::{QueueCopy, RuleCopy, Workload};

/// Entries that may follow each other at the same time, while the machine has work left.
const STEPS_MAX: usize = 200;

/// A machine in virtual time.
#[derive(Debug)]
pub(crate) struct Stage {
    pub(crate) machine: Machine,
    pub(crate) now_ms: u64,
    /// Waits that have ended, and that the simulation has not processed yet.
    pub(crate) resolved: Vec<(WaiterId, Reply)>,
    /// Entries and items so far. This bounds a simulation.
    pub(crate) work: usize,
}

impl Stage {
    pub(crate) fn new(now_ms: u64) -> Self {
        let mut stage = Self { machine: Machine::new(LogVersion::FIRST), now_ms, resolved: Vec::new(), work: 0 };
        drop(stage.send(machine::Command::RaiseVersion { to: LogVersion::NEWEST }));
        stage
    }

    /// Applies a command now.
    pub(crate) fn send(&mut self, command: impl Into<Command>) -> Reply {
        let entropy = (self.work as u128 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
        let envelope = Envelope { space: SpaceNumber::DEFAULT, request_id: None, entropy, command: command.into() };
        let reply = self.apply(vec![envelope]).pop().unwrap_or(Ok(Outcome::Done));
        self.finish_jobs();
        reply
    }

    /// The same for an operation that does not wait. `None` if it is rejected.
    pub(crate) fn ask<O: Operation>(&mut self, operation: O) -> Option<O::Reply> {
        O::reply(self.send(operation).ok()?)
    }

    /// Lets time pass.
    pub(crate) fn advance_to(&mut self, time_ms: u64) {
        self.now_ms = self.now_ms.max(time_ms);
        for _ in 0..STEPS_MAX {
            if self.machine.next_deadline_ms().is_none_or(|at_ms| at_ms > self.now_ms) {
                break;
            }
            self.apply(Vec::new());
        }
    }

    fn finish_jobs(&mut self) {
        for _ in 0..STEPS_MAX {
            if !self.machine.has_jobs() {
                break;
            }
            self.apply(Vec::new());
        }
    }

    fn apply(&mut self, envelopes: Vec<Envelope>) -> Vec<Reply> {
        let applied = self.machine.apply(Batch { time_ms: self.now_ms, envelopes });
        // A search that reads many rows takes as long as several entries.
        self.work += 1 + (self.machine.take_rows_done() / 200) as usize;
        self.resolved.extend(applied.effects.into_iter().filter_map(|effect| match effect {
            Effect::Resolve { waiter, reply } => Some((waiter, reply)),
            _ => None,
        }));
        applied.replies
    }

    /// Adds an empty queue, with the metadata of its channels.
    pub(crate) fn add_queue(&mut self, queue: &QueueCopy) {
        let config = QueueConfig {
            max_items: None,
            max_bytes: None,
            keep_results_ms: Some(0),
            keep_records_ms: Some(0),
            ..queue.view.config.clone()
        };
        let create = CreateQueue { name: queue.view.name.clone(), key_values: None, config };
        self.ask(ConfigureQueue { change: QueueChange::Create(create), history_bytes: 0 });
        for channel in &queue.channels {
            let pairs = channel.metadata.iter().flat_map(KeyValues::iter);
            let set = pairs.filter_map(|(key, value)| Some((Key::new(key).ok()?, Some(value.to_value())))).collect();
            let (key_values, taints) = (channel.key_values.clone(), Some(channel.taints.clone()));
            self.ask(PrepareChannel { queue: selector(queue), key_values, set, taints, only_removes: None });
        }
    }

    /// Adds the pauses and the taints for queries that the queue has now.
    pub(crate) fn add_obstacles(&mut self, queue: &QueueCopy) {
        for (query, ends_ms) in queue.pauses() {
            let for_ms = ends_ms.map(|ends_ms| ends_ms.saturating_sub(self.now_ms).clamp(1, ITEM_DELAY_MAX_MS));
            self.ask(Pause { queue: selector(queue), query: query.cloned(), kind: PauseKind::Dequeue, for_ms });
        }
        for one in &queue.taints {
            self.ask(TaintChannels {
                queue: selector(queue),
                filter: one.filter.clone(),
                taints: one.taints.clone(),
                only_removes: None,
            });
        }
    }

    /// Starts what is left of a pause.
    pub(crate) fn replay_pause(&mut self, queue: &QueueCopy, pause: &PastPause) {
        if pause.until_ms > self.now_ms {
            let for_ms = Some((pause.until_ms - self.now_ms).min(ITEM_DELAY_MAX_MS));
            self.ask(Pause { queue: selector(queue), query: pause.query.clone(), kind: PauseKind::Dequeue, for_ms });
        }
    }

    /// Adds the current usage of holds, counters and other queues. When it will end is unknown, so it stays.
    pub(crate) fn add_others(&mut self, workload: &Workload) {
        for counter in &workload.others {
            self.ask(increment(counter.key_values.clone(), counter.amount, counter.costs.clone()));
        }
    }

    /// Adds the groups that items wait for. An estimate says when an item starts if it does, so they ignore failures.
    pub(crate) fn add_groups(&mut self, workload: &Workload) {
        for group in &workload.groups {
            self.ask(CreateItemGroup {
                key_values: group.key_values.clone(),
                on_failure: OnFailure::Continue,
                keep_ms: ITEM_DELAY_MAX_MS,
            });
        }
    }

    /// Seals these groups, once their members are enqueued.
    pub(crate) fn seal_groups(&mut self, workload: &Workload) {
        for group in &workload.groups {
            self.ask(ChangeItemGroup {
                key_values: group.key_values.clone(),
                change: GroupChange::Seal { total: None },
            });
        }
    }

    /// Adds a rule with its overrides and shares. Returns the first error.
    pub(crate) fn add_rule(&mut self, rule: &RuleCopy) -> Result<(), Refusal> {
        let (view, zone) = (&rule.view, rule.zone.clone().map(Box::new));
        let (name, key_values) = (view.name.clone(), view.key_values.clone());
        self.send(CreateRule {
            name,
            key_values,
            limit: view.limit,
            mode: view.mode,
            zone,
            beside: true,
            anchor: view.anchor,
            unit: view.unit.clone(),
            spans_queues: view.spans_queues,
            owner: None,
            flow: FlowControl::OFF,
        })?;
        let mut result = Ok(());
        for one in &rule.overrides {
            let limit = Limit::new(one.limit.most().filter(|_| one.guarantee.is_none()), None);
            let (name, key_values, rule) =
                (one.name.clone(), one.key_values.clone(), Selector::Name(view.name.clone()));
            let added = self
                .send(CreateOverride { rule, name, key_values, limit, guarantee: one.guarantee, anchor: one.anchor })
                .map(drop);
            result = result.and(added);
        }
        result
    }

    /// Turns pacing on, if a rate limit has it. That comes last, because past starts were not evenly spaced in every case.
    pub(crate) fn add_pacing(&mut self, RuleCopy { view, .. }: &RuleCopy) {
        if view.flow != FlowControl::OFF {
            self.ask(UpdateRule {
                rule: Selector::Name(view.name.clone()),
                name: None,
                key_values: None,
                limit: view.limit,
                mode: view.mode,
                if_match: None,
                zone: None,
                unit: None,
                anchor: None,
                owner: None,
                successor: None,
                flow: Some(FlowChange { is_adaptive: None, is_paced: Some(true), burst: view.flow.burst }),
            });
        }
    }

    /// Pauses the channels of each bucket until its pace, or the delay of a signal, lets work start.
    pub(crate) fn add_pending_delays(&mut self, workload: &Workload) {
        for bucket in workload.windows.iter().chain(&workload.paused).filter(|it| it.opens_in_ms.is_some()) {
            let own = bucket.key_values.iter().filter(|(key, _)| *key != QUEUE_NAME);
            let terms =
                own.filter_map(|(key, value)| Some(Filter::term(Key::new(key).ok()?, Op::Eq(value.to_value()))));
            let query = Some(Filter::and(terms)).filter(|filter| !filter.is_all()).map(Query::of);
            let named = bucket.key_values.get(QUEUE_NAME).and_then(|name| name.as_str());
            for queue in workload.queues.iter().filter(|queue| named.is_none_or(|name| *name == *queue.view.name)) {
                let for_ms = bucket.opens_in_ms.map(|ms| ms.min(ITEM_DELAY_MAX_MS));
                self.ask(Pause { queue: selector(queue), query: query.clone(), kind: PauseKind::Dequeue, for_ms });
            }
        }
    }

    /// Counts a past start at the current time under the existing rate limits, also beyond them.
    pub(crate) fn begin(&mut self, key_values: KeyValues, (weight, costs): (u64, &Costs), used: &Costs) {
        let costs = costs.iter().filter(|(unit, _)| used.get(unit).is_none()).chain(used.iter());
        let costs = costs.filter(|(unit, _)| *unit != WEIGHT_UNIT).collect();
        let entry = CheckEntry { key_values, amount: used.get(WEIGHT_UNIT).unwrap_or(weight), costs, is_used: true };
        self.ask(Check { entries: vec![entry], bound: WindowBound { max_bytes: u64::MAX, fails_open: false } });
    }

    /// Adds usage of rate limits that is not in the history: older work, and that of other programs.
    pub(crate) fn fill_windows(&mut self, workload: &Workload) {
        let query = Query { limit: PAGE_LIMIT, ..Query::default() };
        let Ok(played) = self.machine.read(&QueryBuckets { query, of_rules: Filter::all() }) else { return };
        let refunds = pending_refunds(workload);
        for real in &workload.windows {
            let same =
                played.items.iter().find(|one| one.rule_name == real.rule_name && one.key_values == real.key_values);
            let missing = after_refunds(real, &refunds).saturating_sub(same.map_or(0, |one| one.used));
            if missing > 0 {
                let used = Costs::from_iter([(real.unit.as_deref().unwrap_or(WEIGHT_UNIT), missing.min(COST_MAX))]);
                self.begin(real.key_values.clone(), (0, &Costs::NONE), &used);
            }
        }
    }
}

pub(crate) fn selector(queue: &QueueCopy) -> Selector {
    Selector::Name(queue.view.name.clone())
}

fn increment(key_values: KeyValues, amount: u64, costs: Costs) -> Increment {
    Increment { key_values, amount, hold_ttl_ms: None, wait_ms: 0, owner: None, within: Box::default(), costs }
}

/// The refunds that work in flight will probably get, each with its counter.
fn pending_refunds(workload: &Workload) -> Vec<(KeyValues, Costs)> {
    let mut refunds = Vec::new();
    for queue in &workload.queues {
        for item in &queue.in_flight {
            let estimate = |unit: &str| item.options.costs.get(unit).unwrap_or_else(|| item.options.weight.into());
            let used = queue.usage_of(&queue.attempt_of(item));
            let refund: Costs = used.iter().map(|(unit, used)| (unit, estimate(unit).saturating_sub(used))).collect();
            refunds.extend((!refund.is_empty()).then(|| (queue.counter_of(&item.key_values), refund)));
        }
    }
    refunds
}

/// The usage of a window after these refunds. Work in flight starts before the rules are added, so it gets its refund in advance.
fn after_refunds(window: &BucketView, refunds: &[(KeyValues, Costs)]) -> u64 {
    let own = refunds.iter().filter(|(counter, _)| pattern_matches(&window.key_values, counter));
    let unit = window.unit.as_deref().unwrap_or(WEIGHT_UNIT);
    window.used.saturating_sub(own.filter_map(|(_, refund)| refund.get(unit)).sum())
}
