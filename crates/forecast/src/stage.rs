//! A private state machine, and how the queues and limits of a workload are loaded into it.

use willow_core::{
    Batch, Command, Effect, Envelope, LogVersion, Machine, Operation, Outcome, Refusal, Reply, SpaceNumber, WaiterId,
    limiter::{CreateOverride, CreateRule, Increment, Limit, QueryBuckets, Selector, SetCounter},
    limits::LEASE_MIN_MS,
    machine,
    queue::{ConfigureQueue, CreateQueue, Pause, PauseKind, PrepareChannel, QueueChange, QueueConfig, TaintChannels},
};
use willow_model::{Key, KeyValues, limits::PAGE_LIMIT};
use willow_query::{Filter, Query};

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
        let mut stage = Self { machine: Machine::default(), now_ms, resolved: Vec::new(), work: 0 };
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
        let config = QueueConfig { max_items: None, max_bytes: None, ..queue.view.config.clone() };
        let create = CreateQueue { name: queue.view.name.clone(), key_values: None, config };
        self.ask(ConfigureQueue { change: QueueChange::Create(create), history_bytes: 0 });
        for channel in &queue.channels {
            let pairs = channel.metadata.iter().flat_map(KeyValues::iter);
            let set = pairs.filter_map(|(key, value)| Some((Key::new(key).ok()?, Some(value.to_value())))).collect();
            let (key_values, taints) = (channel.key_values.clone(), Some(channel.taints.clone()));
            self.ask(PrepareChannel { queue: selector(queue), key_values, set, taints });
        }
    }

    /// Adds the pauses and the taints for queries that the queue has now.
    pub(crate) fn add_obstacles(&mut self, queue: &QueueCopy) {
        for (kind, query) in queue.view.pauses.iter().filter(|(kind, _)| *kind == PauseKind::Dequeue) {
            self.ask(Pause { queue: selector(queue), query: query.clone(), kind: *kind, for_ms: None });
        }
        for one in &queue.taints {
            self.ask(TaintChannels { queue: selector(queue), filter: one.filter.clone(), taints: one.taints.clone() });
        }
    }

    /// Adds the current usage of holds, counters and other queues. When it will end is unknown, so it stays.
    pub(crate) fn add_others(&mut self, workload: &Workload) {
        for counter in &workload.others {
            self.ask(SetCounter {
                key_values: counter.key_values.clone(),
                amount: counter.amount,
                only_begun: false,
                unit: None,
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
            anchor: None,
            unit: None,
        })?;
        let mut result = Ok(());
        for one in &rule.overrides {
            let limit = Limit::new(one.limit.most().filter(|_| one.guarantee.is_none()), None);
            let (name, key_values, rule) =
                (one.name.clone(), one.key_values.clone(), Selector::Name(view.name.clone()));
            let added = self
                .send(CreateOverride { rule, name, key_values, limit, guarantee: one.guarantee, anchor: None })
                .map(drop);
            result = result.and(added);
        }
        result
    }

    /// Records a start at the current time, under the existing rules.
    pub(crate) fn begin(&mut self, key_values: KeyValues, amount: u64) {
        self.ask(Increment {
            key_values,
            amount,
            hold_ttl_ms: Some(LEASE_MIN_MS),
            wait_ms: 0,
            owner: None,
            within: Box::default(),
            costs: Default::default(),
        });
    }

    /// Adds usage of rate limits that is not in the history: older work, and that of other programs.
    pub(crate) fn fill_windows(&mut self, workload: &Workload) {
        let query = Query { limit: PAGE_LIMIT, ..Query::default() };
        let Ok(played) = self.machine.read(&QueryBuckets { query, of_rules: Filter::all() }) else { return };
        for real in &workload.windows {
            let same =
                played.items.iter().find(|one| one.rule_name == real.rule_name && one.key_values == real.key_values);
            let missing = real.used.saturating_sub(same.map_or(0, |one| one.used));
            if missing > 0 {
                self.begin(real.key_values.clone(), missing);
            }
        }
    }
}

pub(crate) fn selector(queue: &QueueCopy) -> Selector {
    Selector::Name(queue.view.name.clone())
}
