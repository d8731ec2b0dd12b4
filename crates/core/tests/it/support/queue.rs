//! A machine with queues, with short functions for tests.

use willow_core::{
    Command, LogVersion, Outcome, Refusal, Reply, WaiterId,
    limiter::{CreateRule, DeleteRule, Limit, QueryCounters, RuleMode, Selector, UpdateRule},
    queue::{
        self, Ack, Backoff, ChannelExplanation, CreateQueue, Delivered, Delivery, Dequeue, Enqueue, Enqueued,
        ExplainChannel, GetQueue, ItemOptions, Nack, Nacked, NewItem, Order, PatchMetadata, Pause, PauseKind, Position,
        QueryDeadLetters, QueueConfig, QueueView, Release, Resume, SomeItemOptions, Taint, TaintEffect,
    },
};
use willow_model::{Id, Key, Kind, Value};
use willow_query::Query;

use super::{Logged, kv, pattern};

pub(crate) const LEASE_MS: u64 = 1000;

/// A machine with the queue `q`.
#[derive(Debug)]
pub(crate) struct Bench {
    pub(crate) logged: Logged,
}

pub(crate) fn q() -> Selector {
    Selector::Name("q".into())
}

pub(crate) fn options() -> ItemOptions {
    ItemOptions {
        updatable: false,
        max_attempts: Some(3),
        backoff: Backoff { initial_ms: 0, factor_milli: 1000, max_ms: 0, jitter_milli: 0 },
        retry_position: Position::Back,
        lease_ms: LEASE_MS,
        priority: 0,
        weight: 1,
        in_order: false,
        costs: Default::default(),
        max_runtime_ms: None,
        inherited: Default::default(),
        job: None,
    }
}

pub(crate) fn config() -> QueueConfig {
    QueueConfig {
        max_bytes: None,
        max_items: None,
        max_dead_letters: 100,
        defaults: options(),
        keep_results_ms: None,
        keep_records_ms: None,
        max_record_bytes: None,
        metric_keys: None,
        on_failure: None,
    }
}

pub(crate) fn item(key_values: &str, data: &str) -> NewItem {
    NewItem::new(kv(key_values), data.as_bytes().into(), "text/plain")
}

pub(crate) fn updatable(key_values: &str, data: &str) -> NewItem {
    with(item(key_values, data), |options| options.updatable = Some(true))
}

/// The item with changed options.
pub(crate) fn with(mut item: NewItem, change: impl FnOnce(&mut SomeItemOptions)) -> NewItem {
    change(&mut item.options);
    item
}

pub(crate) fn dequeue(query: &str, max_items: u32, wait_ms: u64) -> Dequeue {
    Dequeue {
        queue: q(),
        query: query.parse().expect("a well-formed query"),
        order: Order::Oldest,
        tolerations: vec![],
        max_items,
        lease_ms: None,
        wait_ms,
        consumer: None,
        is_prefetch: false,
        batch: None,
        version: None,
    }
}

pub(crate) fn of(delivery: &Delivery) -> Delivered {
    Delivered { item: delivery.item, token: delivery.token }
}

pub(crate) fn data(delivery: &Delivery) -> &str {
    std::str::from_utf8(&delivery.data).expect("text")
}

impl Bench {
    pub(crate) fn new(config: QueueConfig) -> Self {
        Self::with_version(LogVersion::NEWEST, config)
    }

    pub(crate) fn with_version(version: LogVersion, config: QueueConfig) -> Self {
        let mut bench = Self { logged: Logged::with_version(version) };
        let create = CreateQueue { name: "q".into(), key_values: None, config };
        bench.logged.call(create);
        bench
    }

    pub(crate) fn apply(&mut self, command: impl Into<Command>) -> Reply {
        self.logged.apply(command)
    }

    pub(crate) fn try_enqueue(&mut self, items: Vec<NewItem>) -> Vec<Result<Enqueued, queue::Error>> {
        self.logged.call(Enqueue { queue: q(), items })
    }

    pub(crate) fn enqueue(&mut self, item: NewItem) -> Enqueued {
        self.try_enqueue(vec![item]).pop().expect("one answer").expect("it is taken in")
    }

    pub(crate) fn take(&mut self, dequeue: Dequeue) -> Vec<Delivery> {
        self.logged.call(dequeue)
    }

    /// The single item that a dequeue with this query returns.
    pub(crate) fn take_one(&mut self, query: &str) -> Delivery {
        let mut deliveries = self.take(dequeue(query, 1, 0));
        deliveries.pop().unwrap_or_else(|| panic!("nothing to take for {query:?}"))
    }

    pub(crate) fn wait(&mut self, dequeue: Dequeue) -> WaiterId {
        match self.apply(dequeue) {
            Ok(Outcome::Waiting(waiter)) => waiter,
            other => panic!("{other:?}"),
        }
    }

    /// The deliveries to waiting consumers since the last call, as text.
    pub(crate) fn handed(&mut self) -> Vec<(WaiterId, Vec<String>)> {
        let resolved = self.logged.take_resolved().into_iter();
        resolved
            .map(|(waiter, reply)| match reply {
                Ok(Outcome::Queue(queue::Outcome::Dequeued(deliveries))) => {
                    (waiter, deliveries.iter().map(|delivery| data(delivery).to_owned()).collect())
                }
                other => panic!("{other:?}"),
            })
            .collect()
    }

    pub(crate) fn ack(&mut self, delivery: &Delivery) {
        assert_eq!(self.logged.call(Ack { queue: q(), items: vec![of(delivery)] }), [Ok(())]);
    }

    pub(crate) fn nack(&mut self, delivery: &Delivery) -> Nacked {
        self.logged.call(Nack { queue: q(), delivered: of(delivery), delay_ms: None, position: None, reason: None })
    }

    pub(crate) fn release(&mut self, delivery: &Delivery) {
        self.logged.call(Release { queue: q(), delivered: of(delivery) });
    }

    /// Cancels the last dequeue.
    pub(crate) fn cancel(&mut self) {
        let dequeue = self.logged.last_request.expect("there was one");
        assert!(self.logged.cancel(dequeue));
    }

    pub(crate) fn rule(&mut self, name: &str, key_values: &str, limit: u64) {
        self.rule_with(name, key_values, Limit::At(limit));
    }

    pub(crate) fn rule_with(&mut self, name: &str, key_values: &str, limit: Limit) {
        let rule = CreateRule {
            name: name.into(),
            key_values: pattern(key_values),
            limit,
            mode: RuleMode::Enforce,
            beside: false,
            zone: None,
            anchor: None,
            unit: None,
            owner: None,
            spans_queues: false,
            flow: Default::default(),
        };
        self.logged.apply(rule).expect("a new rule");
    }

    pub(crate) fn set_limit(&mut self, name: &str, limit: u64) {
        self.set_limit_to(name, Limit::At(limit));
    }

    pub(crate) fn set_limit_to(&mut self, name: &str, limit: Limit) {
        let update = UpdateRule {
            rule: Selector::Name(name.into()),
            name: None,
            key_values: None,
            limit,
            mode: RuleMode::Enforce,
            if_match: None,
            zone: None,
            anchor: None,
            unit: None,
            owner: None,
            successor: None,
            flow: Default::default(),
        };
        self.logged.apply(update).expect("the rule is there");
    }

    pub(crate) fn delete_rule(&mut self, name: &str) {
        let delete = DeleteRule { rule: Selector::Name(name.into()), if_match: None, successor: None };
        self.logged.apply(delete).expect("the rule is there");
    }

    pub(crate) fn pause(&mut self, query: Option<&str>, kind: PauseKind) {
        let query = query.map(|query| query.parse().expect("a well-formed query"));
        self.logged.call(Pause { queue: q(), query, kind, for_ms: None });
    }

    pub(crate) fn resume(&mut self, query: Option<&str>) {
        let query = query.map(|query| query.parse().expect("a well-formed query"));
        self.logged.call(Resume { queue: q(), query });
    }

    pub(crate) fn channel_id(&self, key_values: &str) -> Id {
        let queue = self.view().id;
        Id::derive(Kind::Channel, Some(queue), kv(key_values).as_bytes())
    }

    pub(crate) fn patch(&mut self, key_values: &str, set: &[(&str, Option<Value>)], taints: Option<&[&str]>) -> Reply {
        let taint = |key: &&str| Taint { key: (*key).into(), value: "".into(), effect: TaintEffect::NoSchedule };
        let set = set.iter().map(|(key, value)| (Key::new(*key).expect("a short key"), value.clone())).collect();
        let taints = taints.map(|taints| taints.iter().map(taint).collect());
        let patch = PatchMetadata {
            queue: q(),
            channel: self.channel_id(key_values),
            set,
            taints,
            if_match: None,
            only_removes: None,
        };
        self.apply(patch)
    }

    pub(crate) fn view(&self) -> QueueView {
        self.logged.look(&GetQueue { queue: q() })
    }

    pub(crate) fn explain(&self, key_values: &str) -> Option<ChannelExplanation> {
        let explain = ExplainChannel { queue: q(), channel: self.channel_id(key_values) };
        self.logged.machine.read(&explain).ok()
    }

    /// The total amount that the Limiter counts as held.
    pub(crate) fn held(&self) -> u64 {
        let page = self.logged.look(&QueryCounters { query: Query::default() });
        page.items.iter().map(|counter| counter.held).sum()
    }

    /// Dead letters as text, by id.
    pub(crate) fn dead(&self) -> Vec<String> {
        let read = QueryDeadLetters { queue: q(), query: Query::default(), with_data: true };
        let page = self.logged.machine.read(&read).expect("the queue is there");
        let data = page.items.into_iter().map(|item| item.data.expect("it is asked for"));
        data.map(|data| String::from_utf8(data.to_vec()).expect("text")).collect()
    }

    pub(crate) fn error(reply: Reply) -> queue::Error {
        match reply {
            Err(Refusal::Queue(error)) => error,
            other => panic!("{other:?}"),
        }
    }
}
