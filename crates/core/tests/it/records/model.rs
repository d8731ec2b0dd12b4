//! Random work on a queue with small segments. Jobs, the history and statistics must agree with two plain lists.

mod reads;

use willow_core::queue::{
    CancelItem, Death, Delivery, Dequeue, JobState, NewItem, Purge, PurgeDeadLetters, QueueConfig, Redrive, WorkResult,
};
use willow_model::{Id, KeyValues, Value, fields};

use super::{ack, bench, nack, query};
use crate::support::{
    check_replay_and_restore,
    queue::{Bench, config, dequeue, item, q, with},
};

const TASKS: [&str; 3] = ["mail", "render", "index"];
const REASONS: [&str; 4] = ["Timeout: after 3 s", "Timeout: after 5 s", "KeyError: 'a'", "plain"];
/// The keys `k0`, `k1` and so on. A segment has columns for 64.
const RARE_KEYS: usize = 120;
const HOUR_MS: u64 = 3_600_000;
const MAX_ATTEMPTS: u32 = 2;

/// A job as it is now, or as it was at the end of an attempt.
#[derive(Clone, Debug)]
struct Row {
    id: Id,
    key_values: KeyValues,
    state: JobState,
    result: Option<WorkResult>,
    death: Option<Death>,
    attempts: u32,
    priority: i32,
    enqueued_ms: u64,
    /// Since when it waits, and when its attempt has started.
    due_ms: u64,
    started_ms: Option<u64>,
    ended_ms: Option<u64>,
    consumer: Option<String>,
    reason: Option<String>,
    data_bytes: u64,
    output_bytes: u64,
}

impl Row {
    fn waited_ms(&self, now_ms: u64) -> u64 {
        self.started_ms.or(self.ended_ms).unwrap_or(now_ms).saturating_sub(self.due_ms)
    }

    fn worked_ms(&self, now_ms: u64) -> u64 {
        self.started_ms.map_or(0, |started_ms| self.ended_ms.unwrap_or(now_ms) - started_ms)
    }

    fn value(&self, key: &str, now_ms: u64) -> Option<Value> {
        let Some(field) = fields::field(key) else { return Some(self.key_values.get(key)?.to_value()) };
        Some(match field {
            "state" => self.state.as_str().into(),
            "result" => self.result?.as_str().into(),
            "death" => self.death?.as_str().into(),
            "reason" => self.reason.as_deref()?.into(),
            "error" => self.reason.as_deref()?.split(": ").next()?.into(),
            "consumer" => self.consumer.as_deref()?.into(),
            "attempt" | "attempts" => Value::U32(self.attempts),
            "priority" => Value::I64(self.priority.into()),
            "age_ms" => Value::U64(now_ms - self.enqueued_ms),
            "ended_ago_ms" => Value::U64(now_ms - self.ended_ms?),
            "waited_ms" => Value::U64(self.waited_ms(now_ms)),
            "worked_ms" => Value::U64(self.worked_ms(now_ms)),
            "data_bytes" => Value::U64(self.data_bytes),
            "output_bytes" => Value::U64(self.output_bytes),
            other => panic!("the model has no field {other}"),
        })
    }

    fn wait_again(&mut self, due_ms: u64) {
        (self.state, self.due_ms) = (JobState::Waiting, due_ms);
        (self.started_ms, self.ended_ms, self.consumer, self.death) = (None, None, None, None);
    }
}

struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        // Knuth's generator. The upper bits are good enough.
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    fn of<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())].clone()
    }
}

struct Model {
    bench: Bench,
    random: Random,
    /// In the order of their first enqueue.
    jobs: Vec<Row>,
    /// Oldest first.
    attempts: Vec<Row>,
    running: Vec<Delivery>,
}

impl Model {
    fn step(&mut self) {
        self.bench.logged.now_ms += self.random.of(&[0, 0, 1, 7, 40, 300]);
        match self.random.below(40) {
            0..8 => self.enqueue(),
            8..22 => self.take(),
            22..36 if !self.running.is_empty() => self.settle(),
            36 => self.cancel(),
            37 => self.purge(),
            38 | 39 if self.random.below(2) == 0 => self.change_dead_letters(),
            _ => {}
        }
    }

    fn new_item(&mut self) -> NewItem {
        let random = &mut self.random;
        let mut keys = format!("task={} n={}", random.of(&TASKS), random.below(12));
        match random.below(6) {
            0 => keys += &format!(" path=p{}{}", random.below(1000), "x".repeat(300)),
            1..4 => {
                let first = random.below(RARE_KEYS);
                keys.extend((first..first + 28).map(|key| format!(" k{}={}", key % RARE_KEYS, random.below(3))));
            }
            _ => {}
        }
        let item = with(item(&keys, &"d".repeat(random.of(&[1, 20, 1500]))), |options| {
            (options.priority, options.lease_ms) = (Some(random.of(&[-1, 0, 0, 5])), Some(HOUR_MS));
            options.max_attempts = Some(Some(MAX_ATTEMPTS));
        });
        NewItem { delay_ms: if random.below(12) == 0 { HOUR_MS } else { 0 }, ..item }
    }

    fn enqueue(&mut self) {
        let items: Vec<_> = (0..=self.random.below(2)).map(|_| self.new_item()).collect();
        let now_ms = self.bench.logged.now_ms;
        for (enqueued, item) in self.bench.try_enqueue(items.clone()).into_iter().zip(items) {
            self.jobs.push(Row {
                id: enqueued.expect("it is taken in").item,
                key_values: item.key_values,
                state: if item.delay_ms > 0 { JobState::Delayed } else { JobState::Waiting },
                result: None,
                death: None,
                attempts: 0,
                priority: item.options.priority.expect("it was set"),
                enqueued_ms: now_ms,
                due_ms: now_ms + item.delay_ms,
                started_ms: None,
                ended_ms: None,
                consumer: None,
                reason: None,
                data_bytes: item.data.len() as u64,
                output_bytes: 0,
            });
        }
    }

    fn position(&self, id: Id) -> usize {
        self.jobs.iter().position(|job| job.id == id).expect("it was enqueued")
    }

    fn take(&mut self) {
        let consumer = self.random.of(&[None, Some("w1"), Some("w2")]);
        let Some(delivery) = self.bench.take(Dequeue { consumer: consumer.map(Into::into), ..dequeue("", 1, 0) }).pop()
        else {
            return;
        };
        let at = self.position(delivery.item);
        let job = &mut self.jobs[at];
        (job.state, job.attempts) = (JobState::InFlight, job.attempts + 1);
        (job.started_ms, job.consumer) = (Some(self.bench.logged.now_ms), consumer.map(Into::into));
        self.running.push(delivery);
    }

    /// Adds the attempt to the history.
    fn end(&mut self, at: usize, state: JobState, result: WorkResult) {
        let job = &mut self.jobs[at];
        (job.state, job.ended_ms) = (state, Some(self.bench.logged.now_ms));
        job.reason.take_if(|_| matches!(result, WorkResult::Done | WorkResult::Cancelled));
        self.attempts.push(Row { result: Some(result), ..job.clone() });
    }

    fn settle(&mut self) {
        let delivery = self.running.swap_remove(self.random.below(self.running.len()));
        let at = self.position(delivery.item);
        if self.random.below(2) == 0 {
            let output = self.random.of(&[None, None, Some(3), Some(1200)]).map(|bytes| "o".repeat(bytes));
            self.bench.settle(&delivery, ack(output.as_deref()), None);
            self.jobs[at].output_bytes = output.map_or(0, |output| output.len() as u64);
            return self.end(at, JobState::Done, WorkResult::Done);
        }
        let (reason, gives_up) = (self.random.of(&REASONS), self.random.below(3) == 0);
        self.bench.settle(&delivery, nack(reason, gives_up), None);
        self.jobs[at].reason = Some(reason.into());
        if gives_up || delivery.attempt == MAX_ATTEMPTS {
            self.end(at, JobState::Dead, WorkResult::Dead);
            self.jobs[at].death = Some(if gives_up { Death::GivenUp } else { Death::AttemptsExhausted });
        } else {
            self.end(at, JobState::Waiting, WorkResult::Failed);
            self.jobs[at].wait_again(self.bench.logged.now_ms);
        }
    }

    fn unstarted(&self) -> Vec<usize> {
        (0..self.jobs.len())
            .filter(|at| matches!(self.jobs[*at].state, JobState::Waiting | JobState::Delayed))
            .collect()
    }

    fn cancel(&mut self) {
        let Some(at) = self.unstarted().pop() else { return };
        self.bench.logged.call(CancelItem { queue: q(), item: self.jobs[at].id, within: None });
        self.end(at, JobState::Cancelled, WorkResult::Cancelled);
    }

    /// Purges one channel, so that the order of its items in the history is known.
    fn purge(&mut self) {
        let mut chosen = self.unstarted();
        let Some(key_values) = chosen.first().map(|at| self.jobs[*at].key_values.clone()) else { return };
        chosen.retain(|at| self.jobs[*at].key_values == key_values);
        if chosen.len() == 1 {
            let channel = self.bench.job(self.jobs[chosen[0]].id).expect("it waits").item.channel;
            let query = query(&format!("ids [{channel}]"));
            self.bench.logged.call(Purge { queue: q(), query: Some(query), operation: None, within: None });
            self.bench.logged.finish_jobs();
            self.end(chosen[0], JobState::Purged, WorkResult::Cancelled);
        }
    }

    fn change_dead_letters(&mut self) {
        let (first, is_redrive) = (self.random.below(12), self.random.below(3) > 0);
        let selection = query(&format!("n >= {first} and n < {}", first + 4));
        let (query, now_ms) = (Some(selection.clone()), self.bench.logged.now_ms);
        if is_redrive {
            self.bench.logged.call(Redrive::new(q(), query, u32::MAX));
        } else {
            self.bench.logged.call(PurgeDeadLetters { queue: q(), query, max_items: u32::MAX, operation: None });
        }
        self.bench.logged.finish_jobs();
        let dead = self.jobs.iter_mut().filter(|job| job.state == JobState::Dead);
        for job in dead.filter(|job| selection.selects(job.id, &job.key_values)) {
            if is_redrive {
                job.wait_again(now_ms);
                (job.attempts, job.enqueued_ms) = (0, now_ms);
            } else {
                job.state = JobState::Purged;
            }
        }
    }
}

#[test]
fn jobs_the_history_and_statistics_agree_with_plain_lists() {
    for seed in 0..3 {
        let bench = bench(QueueConfig { max_dead_letters: 3 * seed, ..config() });
        let mut model = Model { bench, random: Random(seed), jobs: vec![], attempts: vec![], running: vec![] };
        for round in 0..4 {
            (0..100).for_each(|_| model.step());
            model.bench.logged.pass(1);
            if round % 2 == 1 {
                model.bench.restart();
            }
            model.check_reads(12);
        }
        let records = model.bench.view().records;
        assert!(records.jobs > 40 && records.archived_dead_letters > 0, "seed {seed}: {records:?}");
        check_replay_and_restore(&mut model.bench.logged, 100 + 97 * seed);
    }
}
