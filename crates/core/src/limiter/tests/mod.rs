//! Tests of the Limiter: known failures, and random commands compared with a naive model.

mod checks;
mod failures;
mod model;
mod naive;
pub(super) mod random;
mod steps;
mod waits;

use willow_encoding::Layout;
use willow_model::{KeyValues, Value};

use super::*;
use crate::{LogVersion, Outcome as Answer, Refusal, WaiterId, table::EncodedRow};

const LAYOUT: Layout = Layout::Growing;

/// A Limiter with its context, used in the same way as by the machine.
#[derive(Debug)]
struct World {
    limiter: Limiter,
    cx: Context,
}

impl Default for World {
    fn default() -> Self {
        Self { limiter: Limiter::default(), cx: Context { version: LogVersion::NEWEST, ..Context::default() } }
    }
}

fn counter(pairs: &[(&str, &str)]) -> KeyValues {
    KeyValues::user(pairs.iter().copied()).unwrap()
}

/// `*` stands for `any`.
fn pattern(pairs: &[(&str, &str)]) -> KeyValues {
    let value = |text: &str| if text == "*" { Value::Any } else { Value::from(text) };
    KeyValues::pattern(pairs.iter().map(|(key, text)| (*key, value(text)))).unwrap()
}

fn by_name(name: &str) -> Selector {
    Selector::Name(name.into())
}

impl World {
    fn at(now_ms: u64) -> Self {
        let mut world = Self::default();
        world.cx.now_ms = now_ms;
        world
    }

    fn run(&mut self, command: Command) -> Reply {
        self.cx.entropy += 1;
        self.cx.work.allow(crate::limits::COMMAND_ROWS);
        self.limiter.apply(command, &|| Box::new(|_, _| None), &mut self.cx)
    }

    fn take_buckets_with_capacity(&mut self) -> Vec<(BucketId, u64)> {
        self.cx.work.allow(crate::limits::COMMAND_ROWS);
        self.limiter.take_buckets_with_capacity(&mut self.cx)
    }

    /// Lets time pass, and handles due deadlines.
    fn advance(&mut self, now_ms: u64) {
        while let Some((at_ms, timer)) = self.cx.timers.pop_due(now_ms) {
            self.cx.now_ms = self.cx.now_ms.max(at_ms);
            match timer {
                Timer::Hold(slot) => self.limiter.hold_expired(slot.row(), &mut self.cx),
                Timer::IncrementWait(slot) => self.limiter.wait_expired(slot.row(), &mut self.cx),
                Timer::Starts(slot) => self.limiter.starts_due(slot.row(), &mut self.cx),
                Timer::Reclaimed(slot) => self.limiter.reclaimed_lapsed(slot.row(), &mut self.cx),
                Timer::Keeping(slot) => self.limiter.keeping_lapsed(slot.row(), &mut self.cx),
                other => panic!("not a timer of the Limiter: {other:?}"),
            }
        }
        self.cx.now_ms = self.cx.now_ms.max(now_ms);
    }

    /// A Limiter that is restored from a snapshot.
    fn restored(&mut self) -> Self {
        let mut other = Self::at(self.cx.now_ms);
        other.cx.revision = self.cx.revision;
        other.cx.last_waiter = self.cx.last_waiter;
        other.cx.entropy = self.cx.entropy;
        other.cx.jobs.last = self.cx.jobs.last;
        for ((_, from), (_, to)) in self.limiter.tables().into_iter().zip(other.limiter.tables()) {
            from.visit(LAYOUT, &mut |slot, bytes| to.restore(EncodedRow { slot, bytes, layout: LAYOUT }).unwrap());
            to.finish_restore();
        }
        other.limiter.rebuild(&mut other.cx);
        other
    }

    /// All rows, for comparisons.
    fn rows(&mut self) -> Vec<(u8, u32, Vec<u8>)> {
        let mut rows = Vec::new();
        for (tag, table) in self.limiter.tables() {
            table.visit(LAYOUT, &mut |slot, row| rows.push((tag, slot, row.to_vec())));
        }
        rows
    }

    fn rule(&mut self, name: &str, key_values: KeyValues, limit: u64) -> RuleView {
        let mode = RuleMode::Enforce;
        let command = CreateRule {
            name: name.into(),
            key_values,
            limit: Limit::At(limit),
            mode,
            beside: false,
            zone: None,
            anchor: None,
            unit: None,
            owner: None,
            spans_queues: false,
            flow: Default::default(),
        };
        match self.run(Command::CreateRule(command)) {
            Ok(Answer::Limit(Outcome::Rule(view))) => view,
            other => panic!("{other:?}"),
        }
    }

    fn override_(&mut self, rule: &str, name: &str, key_values: KeyValues, limit: u64) -> OverrideView {
        let command = CreateOverride {
            rule: by_name(rule),
            name: name.into(),
            key_values,
            limit: Limit::At(limit),
            guarantee: None,
            anchor: None,
        };
        match self.run(Command::CreateOverride(command)) {
            Ok(Answer::Limit(Outcome::Override(view))) => view,
            other => panic!("{other:?}"),
        }
    }

    fn limit(&mut self, name: &str, limit: u64, mode: RuleMode) {
        let command = UpdateRule {
            rule: by_name(name),
            name: None,
            key_values: None,
            limit: Limit::At(limit),
            mode,
            if_match: None,
            zone: None,
            anchor: None,
            unit: None,
            owner: None,
            successor: None,
            flow: Default::default(),
        };
        self.run(Command::UpdateRule(command)).unwrap();
    }

    fn delete_rule(&mut self, name: &str) {
        self.run(Command::DeleteRule(DeleteRule { rule: by_name(name), if_match: None, successor: None })).unwrap();
    }

    fn try_increment(&mut self, key_values: &KeyValues, amount: u64) -> Result<Incremented, Error> {
        match self.increment(key_values, amount, None, 0) {
            Ok(Answer::Limit(Outcome::Incremented(incremented))) => Ok(incremented),
            Err(Refusal::Limit(error)) => Err(error),
            other => panic!("{other:?}"),
        }
    }

    fn hold(&mut self, key_values: &KeyValues, amount: u64, ttl_ms: u64) -> Id {
        match self.increment(key_values, amount, Some(ttl_ms), 0) {
            Ok(Answer::Limit(Outcome::Incremented(incremented))) => incremented.hold.unwrap().id,
            other => panic!("{other:?}"),
        }
    }

    fn wait(&mut self, key_values: &KeyValues, amount: u64) -> WaiterId {
        match self.increment(key_values, amount, None, 60_000) {
            Ok(Answer::Waiting(waiter)) => waiter,
            other => panic!("{other:?}"),
        }
    }

    fn increment(&mut self, key_values: &KeyValues, amount: u64, hold_ttl_ms: Option<u64>, wait_ms: u64) -> Reply {
        let key_values = key_values.clone();
        self.run(Command::Increment(Increment {
            key_values,
            amount,
            hold_ttl_ms,
            wait_ms,
            owner: None,
            within: Box::default(),
            costs: Default::default(),
        }))
    }

    fn decrement(&mut self, key_values: &KeyValues, amount: u64) -> Reply {
        self.run(Command::Decrement(Decrement { key_values: key_values.clone(), amount, costs: Default::default() }))
    }

    fn release(&mut self, hold: Id) -> Reply {
        self.run(Command::ReleaseHold(ReleaseHold { hold, used: Default::default(), feedback: None }))
    }

    fn amount(&self, key_values: &KeyValues) -> u64 {
        let slot = self.limiter.counters.rows.slot(&state::rows::Counter::id_of(key_values));
        slot.map_or(0, |slot| self.limiter.counter_view(slot).amount)
    }

    /// Waits that have ended, and whether they were granted.
    fn resolved(&mut self) -> Vec<(WaiterId, bool)> {
        std::mem::take(&mut self.cx.resolved).into_iter().map(|(waiter, reply)| (waiter, reply.is_ok())).collect()
    }

    fn find_rule(&self, name: &str) -> Option<RuleView> {
        Some(self.limiter.rule_view(self.limiter.rule_set.find_rule(&by_name(name))?))
    }

    fn explain(&self, key_values: &KeyValues, amount: u64, what_if: &[CreateRule]) -> Result<Explanation, Error> {
        let machine = crate::Machine::new(LogVersion::NEWEST);
        let lookup =
            crate::read::Lookup { now_ms: self.cx.now_ms, revision: self.cx.revision(), ..machine.default.lookup(0) };
        let read = ExplainLimits {
            key_values: key_values.clone(),
            amount,
            rules: what_if.to_vec(),
            costs: Default::default(),
        };
        let mut gathered = reads::gather::Gathered::default();
        while !self.limiter.gather(&read, &mut gathered, lookup.rows) {}
        self.limiter.explain(&read, &gathered, lookup)
    }
}

/// The limits that deny a request, as text.
fn names(denied_by: &[Blocking]) -> Vec<String> {
    let name = |blocking: &Blocking| {
        let override_ = blocking.override_name.as_deref().map_or_else(String::new, |name| format!("/{name}"));
        let Blocking { rule_name, bucket, used, requested, limit, waiting, .. } = blocking;
        let bucket = bucket.as_ref().map_or_else(|| "…".to_owned(), ToString::to_string);
        format!("{rule_name}{override_} [{bucket}] {used}+{requested}/{limit} waiting {waiting}")
    };
    denied_by.iter().map(name).collect()
}
