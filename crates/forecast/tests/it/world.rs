//! A server with producers and workers, in virtual time. A forecast sees it only by reads, as it sees a real one.

use std::{
    collections::{BTreeMap, VecDeque},
    task::{Context, Poll, Waker},
};

use willow_core::{
    Batch, Command, Effect, Envelope, LogVersion, Machine, Operation, Outcome, ReadOperation, Refusal, Reply,
    SpaceNumber, WaiterId,
    limiter::{Costs, CreateOverride, CreateRule, FlowControl, Limit, RuleMode, Selector, Zone},
    limits::{HISTORY_BYTES_OF_QUEUE, LEASE_MAX_MS, WAIT_MAX_MS},
    payload::PayloadRef,
    queue::{
        Backoff, ConfigureQueue, CreateQueue, Data, Delivered, Dequeue, Enqueue, ItemOptions, NewItem, Order, Position,
        QueueChange, QueueConfig, Report, Settle, Settlement, Settling,
    },
};
use willow_forecast::{
    Source, Workload,
    what_if::{self, Answer, Change, Question},
    when::{self, Forecast},
};
use willow_model::{Id, KeyValues, Origin};

pub(crate) const SECOND: u64 = 1000;
pub(crate) const MINUTE: u64 = 60 * SECOND;
/// When each world starts.
pub(crate) const START_MS: u64 = 1_800_000_000_000;

/// An item that a producer adds.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    pub(crate) queue: &'static str,
    /// When it is added, in ms after the start.
    pub(crate) at_ms: u64,
    pub(crate) item: NewItem,
    pub(crate) work_ms: u64,
}

impl Job {
    pub(crate) fn new(at_ms: u64, key_values: &str, work_ms: u64) -> Self {
        let key_values = KeyValues::parse(Origin::User, key_values).unwrap();
        Self { queue: "q", at_ms, item: NewItem::new(key_values, Vec::new().into(), ""), work_ms }
    }
}

pub(crate) struct World {
    pub(crate) machine: Machine,
    /// In ms after the start, like all times here.
    pub(crate) now_ms: u64,
    to_come: VecDeque<Job>,
    /// The items in the order of their jobs.
    pub(crate) items: Vec<Id>,
    pub(crate) started_ms: BTreeMap<Id, u64>,
    work_ms: BTreeMap<Id, u64>,
    asking: BTreeMap<WaiterId, Dequeue>,
    running: BTreeMap<(u64, Id), (Delivered, Dequeue)>,
    answered: VecDeque<(Dequeue, Outcome)>,
    /// The usage that workers report for each item.
    pub(crate) used: Costs,
    payloads: BTreeMap<PayloadRef, Data>,
}

impl Default for World {
    fn default() -> Self {
        Self {
            machine: Machine::new(LogVersion::NEWEST),
            now_ms: 0,
            to_come: VecDeque::new(),
            items: Vec::new(),
            started_ms: BTreeMap::new(),
            work_ms: BTreeMap::new(),
            asking: BTreeMap::new(),
            running: BTreeMap::new(),
            answered: VecDeque::new(),
            used: Costs::default(),
            payloads: BTreeMap::new(),
        }
    }
}

impl World {
    /// A world with the queue `q`.
    pub(crate) fn new() -> Self {
        let mut world = Self::default();
        world.queue("q", HISTORY_BYTES_OF_QUEUE);
        world
    }

    pub(crate) fn queue(&mut self, name: &str, history_bytes: u64) {
        let defaults = ItemOptions {
            updatable: false,
            max_attempts: Some(5),
            backoff: Backoff { initial_ms: 1000, factor_milli: 2000, max_ms: 60_000, jitter_milli: 0 },
            retry_position: Position::Back,
            lease_ms: LEASE_MAX_MS,
            priority: 0,
            weight: 1,
            in_order: false,
            costs: Default::default(),
            max_runtime_ms: None,
            inherited: Default::default(),
            job: None,
        };
        // Records would make a short history longer.
        let keep_ms = (history_bytes < HISTORY_BYTES_OF_QUEUE).then_some(0);
        let config = QueueConfig {
            max_bytes: None,
            max_items: None,
            max_dead_letters: 10,
            defaults,
            keep_results_ms: keep_ms,
            keep_records_ms: keep_ms,
            max_record_bytes: None,
            metric_keys: None,
            on_failure: None,
        };
        let change = QueueChange::Create(CreateQueue { name: name.into(), key_values: None, config });
        self.ask(ConfigureQueue { change, history_bytes });
    }

    pub(crate) fn rule(&mut self, name: &str, key_values: &str, limit: Limit) -> Id {
        self.rule_with(name, key_values, limit, FlowControl::OFF)
    }

    pub(crate) fn rule_with(&mut self, name: &str, key_values: &str, limit: Limit, flow: FlowControl) -> Id {
        let (name, key_values) = (name.into(), pattern(key_values));
        self.ask(CreateRule {
            name,
            key_values,
            limit,
            mode: RuleMode::Enforce,
            zone: None,
            beside: true,
            anchor: None,
            unit: None,
            owner: None,
            spans_queues: false,
            flow,
        })
        .id
    }

    /// A world with ten workers, a limit of tokens for ten minutes, and 60 jobs of a minute that use half of their estimate.
    pub(crate) fn with_token_limit(limit: u64) -> (Self, Id) {
        Self::with_estimate(limit, 1000)
    }

    /// The same, but each job uses 500 tokens whatever its estimate.
    pub(crate) fn with_estimate(limit: u64, estimate: u64) -> (Self, Id) {
        let mut world = Self { used: Costs::from_iter([("tokens", 500)]), ..Self::new() };
        let limit = Limit::new(Some(limit), Some(10 * MINUTE));
        let rule = world.ask(CreateRule {
            name: "tokens".into(),
            key_values: pattern("tenant=*"),
            limit,
            mode: RuleMode::Enforce,
            zone: None,
            beside: true,
            unit: Some("tokens".into()),
            anchor: None,
            owner: None,
            spans_queues: false,
            flow: Default::default(),
        });
        world.workers(10, "w", "");
        let mut job = Job::new(0, "tenant=a", MINUTE);
        job.item.costs = Costs::from_iter([("tokens", estimate)]);
        world.plan(vec![job; 60]);
        (world, rule.id)
    }

    pub(crate) fn override_(&mut self, rule: Id, key_values: &str, limit: Limit) -> Id {
        let (rule, key_values) = (Selector::Id(rule), pattern(key_values));
        self.ask(CreateOverride { rule, name: "other".into(), key_values, limit, guarantee: None, anchor: None }).id
    }

    /// Adds workers of `q` that take one item at a time.
    pub(crate) fn workers(&mut self, count: usize, name: &str, query: &str) {
        self.workers_with(count, name, |request| request.query = query.parse().unwrap());
    }

    pub(crate) fn workers_with(&mut self, count: usize, name: &str, change: impl Fn(&mut Dequeue)) {
        for number in 0..count {
            let mut request = Dequeue {
                queue: Selector::Name("q".into()),
                query: willow_query::Query::default(),
                order: Order::Priority,
                tolerations: Vec::new(),
                max_items: 1,
                lease_ms: None,
                wait_ms: WAIT_MAX_MS,
                consumer: Some(format!("{name}-{number}").into()),
                is_prefetch: false,
                batch: None,
                version: None,
            };
            change(&mut request);
            self.dequeue(request);
        }
        self.serve();
    }

    /// All waiting workers exit when their requests end.
    pub(crate) fn workers_leave(&mut self) {
        self.asking.clear();
        self.run_until(self.now_ms + WAIT_MAX_MS + MINUTE);
    }

    /// The jobs come in the order of their times.
    pub(crate) fn plan(&mut self, jobs: impl IntoIterator<Item = Job>) {
        self.to_come.extend(jobs);
    }

    pub(crate) fn run_until(&mut self, until_ms: u64) {
        while let Some(at_ms) = self.next_ms().filter(|at_ms| *at_ms <= until_ms) {
            self.now_ms = self.now_ms.max(at_ms);
            self.apply(Vec::new());
            while let Some(Job { queue, item, work_ms, .. }) = self.to_come.pop_front_if(|job| job.at_ms <= at_ms) {
                let added = self.ask(Enqueue { queue: Selector::Name(queue.into()), items: vec![item] });
                let id = added[0].as_ref().unwrap().item;
                self.items.push(id);
                self.work_ms.insert(id, work_ms);
            }
            self.serve();
            while let Some(first) = self.running.first_entry().filter(|first| first.key().0 <= at_ms) {
                let (delivered, request) = first.remove();
                let report = Some(Box::new(Report { used: self.used.clone(), ..Report::default() }));
                let settlements =
                    vec![Settlement { delivered, how: Settling::Ack { again_in_ms: None, output: None }, report }];
                self.ask(Settle { queue: request.queue.clone(), settlements, next: None });
                self.dequeue(request);
                self.serve();
            }
        }
        self.now_ms = until_ms;
        self.apply(Vec::new());
    }

    /// Runs until no work is in flight and no more will arrive.
    pub(crate) fn finish(&mut self) {
        while let Some(at_ms) =
            self.running.keys().map(|(at_ms, _)| *at_ms).chain(self.to_come.back().map(|job| job.at_ms)).max()
        {
            self.run_until(at_ms);
        }
    }

    fn next_ms(&self) -> Option<u64> {
        let deadline = self.machine.next_deadline_ms().map(|at_ms| at_ms.saturating_sub(START_MS).max(self.now_ms + 1));
        let end = self.running.keys().next().map(|(at_ms, _)| *at_ms);
        [deadline, end, self.to_come.front().map(|job| job.at_ms)].into_iter().flatten().min()
    }

    fn dequeue(&mut self, request: Dequeue) {
        match self.send(request.clone()).unwrap() {
            Outcome::Waiting(waiter) => drop(self.asking.insert(waiter, request)),
            outcome => self.answered.push_back((request, outcome)),
        }
    }

    fn serve(&mut self) {
        while let Some((request, outcome)) = self.answered.pop_front() {
            let Some(delivery) = Dequeue::reply(outcome).unwrap().pop() else {
                self.dequeue(request);
                continue;
            };
            self.started_ms.insert(delivery.item, self.now_ms);
            let end = (self.now_ms + self.work_ms[&delivery.item], delivery.item);
            self.running.insert(end, (Delivered { item: delivery.item, token: delivery.token }, request));
        }
    }

    pub(crate) fn ask<O: Operation>(&mut self, operation: O) -> O::Reply {
        O::reply(self.send(operation).unwrap()).unwrap()
    }

    fn send(&mut self, command: impl Into<Command>) -> Reply {
        let entropy = u128::from(self.machine.revision().0) + 1;
        let envelope = Envelope { space: SpaceNumber::DEFAULT, request_id: None, entropy, command: command.into() };
        let reply = self.apply(vec![envelope]).remove(0);
        while self.machine.has_jobs() {
            self.apply(Vec::new());
        }
        reply
    }

    fn apply(&mut self, envelopes: Vec<Envelope>) -> Vec<Reply> {
        let applied = self.machine.apply(Batch { time_ms: START_MS + self.now_ms, envelopes });
        for effect in applied.effects {
            match effect {
                Effect::Resolve { waiter, reply } => {
                    self.answered.extend(self.asking.remove(&waiter).map(|request| (request, reply.unwrap())));
                }
                Effect::StorePayload(payload, data) => drop(self.payloads.insert(payload, data)),
                Effect::Audit(_) | Effect::DeadLettersDiscarded { .. } => {}
            }
        }
        applied.replies
    }

    pub(crate) fn copy(&self, queue: &str, entries: usize) -> Workload {
        let queues = [Selector::Name(queue.into())];
        match std::pin::pin!(Workload::copy(self, &queues, entries)).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(workload) => workload.unwrap(),
            Poll::Pending => unreachable!("each read is answered at once"),
        }
    }

    pub(crate) fn forecast(&self) -> Forecast {
        when::estimate(&self.copy("q", when::HISTORY_ENTRIES))
    }

    pub(crate) fn what_if(&self, queue: &str, since_ms: Option<u64>, changes: Vec<Change>) -> Answer {
        what_if::answer(&self.copy(queue, what_if::HISTORY_ENTRIES), &Question { since_ms, changes, group_by: None })
            .unwrap()
    }
}

impl Source for World {
    type Error = Refusal;

    fn read<R>(&self, read: R) -> impl Future<Output = Result<R::Reply, Refusal>> + Send
    where
        R: ReadOperation + Send,
        R::Reply: Send,
    {
        std::future::ready(self.machine.default_space().read_with_payloads(&read, |it| self.payloads.get(&it).cloned()))
    }

    fn zone(&self, _: &str, _: u64) -> Option<Zone> {
        None
    }
}

pub(crate) fn pattern(text: &str) -> KeyValues {
    KeyValues::parse(Origin::Pattern, text).unwrap()
}
