//! Enqueue, dequeue and redrive, on the machine and on the naive queue.

use willow_core::{
    Command, Feature, Outcome,
    access::{IdentityNumber, Right},
    queue::{
        self, Dequeue, Enqueue, Enqueued, How, ItemSource, NewItem, Order, Period, SomeItemOptions, Toleration,
        TolerationOperator,
    },
};
use willow_model::{Id, Key, Revision};
use willow_query::{Direction, Missing, OrderBy};

use super::{BRANCHES, Item, Run, State, WEIGHTED, Waiting, channel_kv, name, ops::New, query, settle::earlier};

fn new_item(new: &New, data: u64) -> NewItem {
    NewItem {
        options: SomeItemOptions {
            updatable: Some(new.updatable),
            priority: Some(new.priority),
            weight: Some(new.weight),
            in_order: new.in_order.then_some(true),
            ..SomeItemOptions::default()
        },
        delay_ms: new.delay_ms,
        expires_in_ms: new.expires_in_ms,
        ..NewItem::new(channel_kv(new.channel), data.to_be_bytes().into(), "application/octet-stream")
    }
}

/// The length of the periods in which items are added once.
const PERIOD_MS: u64 = 3000;

impl Run {
    pub(crate) fn enqueue(&mut self, new: &New) {
        let New { channel, updatable, priority, weight, key, once, in_order, by, from, .. } = *new;
        let (in_order, weight) = (in_order && self.version > 1, self.weight.unwrap_or(weight));
        let first = key.and_then(|key| self.keys.get(&key)).copied();
        // Most items with a known key are true retries.
        let retried = first.filter(|_| priority == 0 || updatable);
        let channel = retried.map_or(channel, |(_, channel, _)| channel);
        let by = by.filter(|_| self.version > 1);
        let period = Some(self.period()).filter(|_| once && key.is_none() && self.version > 1);
        self.data += 1;
        let idempotency_key = period.map(Period::idempotency_key).or_else(|| key.map(|key| key.to_string().into()));
        let from = from.filter(|_| self.version > 1).map(|(source, steps)| self.place_in_source(source, steps));
        let source = from.map(|(source, _, position)| Box::new(ItemSource::new(&source.to_string(), position)));
        let data = retried.map_or(self.data, |(.., data)| data);
        let item =
            NewItem { idempotency_key, source, ..new_item(&New { channel, weight, in_order, ..new.clone() }, data) };
        let result = self.send(item, by);
        if let Some((_, Some(last), position)) = from
            && position <= last
        {
            assert_eq!(result, Err(queue::Error::AlreadyAdded { last }));
            return;
        }
        if let Some((item, ..)) = first.filter(|_| retried.is_none() && self.has(Feature::IdempotencyFingerprints)) {
            assert_eq!(result, Err(queue::Error::IdempotencyKeyReused { item }));
            return;
        }
        let Some(Enqueued { item: id, revision, how, .. }) = self.accepted(result, channel) else { return };
        self.sources.extend(from.map(|(source, _, position)| (source, position)));
        if let Some((first, ..)) = first {
            assert_eq!((how, id), (How::Duplicate, first), "the key was seen before");
            return;
        }
        if let Some(first) = period.and_then(|period| self.once.get(&(channel, period))) {
            assert_eq!((how, id), (How::Duplicate, *first), "there is one in this period");
            return;
        }
        self.keys.extend(key.map(|key| (key, (id, channel, data))));
        self.once.extend(period.map(|period| ((channel, period), id)));
        self.store(&New { channel, weight, in_order, by, ..new.clone() }, data, (id, revision, how));
    }

    /// Adds an accepted item to the naive queue, or updates the one that waits.
    fn store(&mut self, new: &New, data: u64, (id, revision, how): (Id, Revision, How)) {
        let New { channel, updatable, priority, weight, delay_ms, expires_in_ms, in_order, by, .. } = *new;
        let state = self.due(delay_ms);
        let expires_ms = expires_in_ms.map(|ms| self.now() + ms);
        self.places += 1;
        let (weight, row, version) = (u64::from(weight), self.free_row(), self.version);
        let strict_place = (in_order && self.has(Feature::UnbrokenOrder)).then_some(self.places);
        let mut queued =
            self.items.iter_mut().filter(|item| item.channel == channel && !matches!(item.state, State::InFlight(..)));
        if let Some(old) = queued.find(|item| item.updatable) {
            assert_eq!((how, id), (How::Updated, old.id), "an updatable item that waits is updated in place");
            let (state, priority, earlier_failures) = if version == 1 {
                (state, priority, 0)
            } else {
                (earlier(&old.state, state), priority.max(old.priority), old.earlier_failures + old.attempts)
            };
            old.place = strict_place.filter(|_| !old.in_order).unwrap_or(old.place);
            (old.data, old.updatable, old.priority, old.weight) = (data, updatable, priority, weight);
            (old.attempts, old.earlier_failures, old.in_order) = (0, earlier_failures, in_order);
            (old.revision, old.expires_ms, old.state, old.added_by) = (revision, expires_ms, state, by);
            return;
        }
        assert_eq!(how, How::Created);
        self.items.push(Item {
            id,
            channel,
            data,
            updatable,
            priority,
            weight,
            attempts: 0,
            revision,
            sequence: revision,
            place: self.places,
            expires_ms,
            expired: false,
            earlier_failures: 0,
            cancelled: false,
            in_order,
            added_by: by,
            row,
            state,
        });
    }

    /// The source, its last position, and the position of the next item.
    fn place_in_source(&self, source: usize, steps: i64) -> (usize, Option<u64>, u64) {
        let last = self.sources.get(&source).copied();
        (source, last, last.unwrap_or(5).saturating_add_signed(steps))
    }

    /// Adds an item to the machine, for this identity.
    fn send(&mut self, item: NewItem, by: Option<u32>) -> Result<Enqueued, queue::Error> {
        let enqueue = Command::from(Enqueue { queue: name(), items: vec![item] });
        let right = by.map(|number| Right { identity: IdentityNumber(number), epoch: 0 });
        let reply = self.apply(match right {
            Some(right) => enqueue.on_behalf_of(right),
            None => enqueue,
        });
        let Ok(Outcome::Queue(queue::Outcome::Enqueued(mut results))) = reply else { panic!("{reply:?}") };
        results.pop().expect("one answer")
    }

    pub(crate) fn redrive(&mut self) {
        let before = self.logged.revision();
        let redrive = queue::Redrive::new(name(), None, 1000);
        self.apply(redrive).expect("a queue");
        let now = self.now();
        for (at, letter) in std::mem::take(&mut self.dead).into_iter().enumerate() {
            let beside = |item: &Item| item.channel == letter.channel;
            let has_newer = self.items.iter().any(|item| beside(item) && item.revision > letter.revision);
            if letter.updatable && (has_newer || self.outdated.contains(&letter.revision)) {
                continue;
            }
            if letter.updatable {
                self.items.retain(|item| !beside(item) || !item.updatable || matches!(item.state, State::InFlight(..)));
            }
            self.places += 1;
            self.items.push(Item {
                row: self.free_row(),
                attempts: 0,
                earlier_failures: 0,
                // Any increasing numbers can replace the real ones.
                sequence: Revision(before.0 + 1 + at as u64),
                place: if letter.in_order && self.has(Feature::UnbrokenOrder) { letter.place } else { self.places },
                expires_ms: letter.expires_ms.filter(|at_ms| *at_ms > now),
                expired: false,
                state: State::Waiting,
                ..letter
            });
        }
    }

    pub(super) fn outdate_letters_before(&mut self, newer: &Item) {
        if self.has(Feature::CurrentJobs) {
            let older = self.dead.iter().filter(|it| it.channel == newer.channel && it.revision < newer.revision);
            self.outdated.extend(older.map(|letter| letter.revision));
        }
    }

    /// The current period: a few seconds by the calendar, which is the clock here.
    fn period(&self) -> Period {
        let start_ms = self.now() - self.now() % PERIOD_MS;
        Period { start_ms, end_ms: start_ms + PERIOD_MS }
    }

    /// `repeated` sends the same request twice. The second answer must be the same.
    pub(crate) fn dequeue(&mut self, by: Waiting, wait_ms: u64, repeated: bool) {
        let command = Command::from(request_of(&by, wait_ms));
        let request_id = repeated.then(|| format!("request {}", self.logged.log.len()));
        let reply = self.logged.apply_with(request_id.as_deref(), command.clone());
        if repeated {
            assert_eq!(self.logged.apply_with(request_id.as_deref(), command), reply, "a repeat is not done twice");
        }
        match reply {
            Ok(Outcome::Queue(queue::Outcome::Dequeued(deliveries))) => {
                assert!(wait_ms == 0 || !deliveries.is_empty());
                let request = self.logged.last_request.expect("a dequeue has one");
                self.take(&deliveries, &by, request);
            }
            Ok(Outcome::Waiting(waiter)) => {
                assert!(wait_ms > 0);
                self.waiting.insert(waiter, by);
            }
            other => panic!("{other:?}"),
        }
    }
}

pub(crate) fn request_of(by: &Waiting, wait_ms: u64) -> Dequeue {
    let toleration = Toleration { key: None, operator: TolerationOperator::Exists, effect: None };
    let key = Key::new("branch").expect("a short key");
    Dequeue {
        queue: name(),
        query: query(by.query),
        order: match by.order {
            0 => Order::Oldest,
            1 => Order::Priority,
            2 => Order::LongestIdle,
            super::ROUND_ROBIN => Order::RoundRobin { cursor: "c".into() },
            super::RANDOM => Order::Random,
            super::FAIR => Order::fair(key, vec![(BRANCHES[WEIGHTED].into(), 2)]),
            _ => Order::By(vec![OrderBy { key, direction: Direction::Asc, missing: Missing::Last }]),
        },
        tolerations: if by.tolerant { vec![toleration] } else { vec![] },
        max_items: by.max_items,
        lease_ms: None,
        wait_ms,
        consumer: None,
        is_prefetch: false,
        batch: None,
        version: None,
    }
}
