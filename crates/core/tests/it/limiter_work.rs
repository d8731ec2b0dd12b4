//! No command of the Limiter runs long, whatever is stored. The test counts the rows that each entry reads.

use std::collections::BTreeMap;

use willow_core::{
    Batch, Effect, Envelope, LogVersion, Machine, Outcome, ReadOperation, Reading, Refusal, Reply, SpaceNumber,
    WaiterId,
    limiter::{
        Command, CreateOverride, CreateRule, Decrement, DeleteOverride, DeleteRule, Error, ExplainLimits, GetRule,
        Increment, Limit, QueryOverrides, RuleMode, Selector, SetCounter, State, UpdateRule,
    },
    limits,
    read::Step,
};
use willow_model::{KeyValues, Value, visits};

use crate::support::{Logged, check_replay_and_restore};

/// Rows that one entry may read: its budget, and the amount by which the last step of each part may exceed it.
const ROWS: u64 = 2 * (limits::COMMAND_ROWS + limits::DEADLINE_ROWS + limits::JOB_ROWS) as u64;
const COUNTERS: u64 = 50_000;
const WAITERS: u64 = 10_000;
const OVERRIDES: u64 = 3_000;

struct Log {
    machine: Machine,
    now_ms: u64,
    answers: BTreeMap<WaiterId, Reply>,
    /// Most rows that an entry has read.
    most: u64,
}

impl Default for Log {
    fn default() -> Self {
        Self { machine: Machine::new(LogVersion::NEWEST), now_ms: 0, answers: BTreeMap::new(), most: 0 }
    }
}

impl Log {
    fn entry(&mut self, commands: &[Command]) -> Vec<Reply> {
        self.now_ms += 1;
        let envelopes = commands.iter().map(|command| {
            let command = willow_core::Command::Limit(command.clone());
            Envelope { space: SpaceNumber::DEFAULT, request_id: None, entropy: 1, command }
        });
        let batch = Batch { time_ms: self.now_ms, envelopes: envelopes.collect() };
        let _before = visits::take();
        let applied = self.machine.apply(batch);
        self.most = self.most.max(visits::take());
        for effect in applied.effects {
            if let Effect::Resolve { waiter, reply } = effect {
                self.answers.insert(waiter, reply);
            }
        }
        applied.replies
    }

    /// Applies one command, and then empty entries until no job is left. Checks that no entry reads too many rows.
    /// Returns the number of entries.
    fn within_budget(&mut self, what: &str, command: Command) -> u64 {
        self.most = 0;
        let reply = self.entry(&[command]).remove(0);
        let mut entries = 1;
        while self.machine.next_deadline_ms().is_some_and(|at_ms| at_ms <= self.now_ms + limits::JOB_EVERY_MS) {
            self.entry(&[]);
            entries += 1;
            assert!(entries < 100_000, "{what} does not end");
        }
        assert!(self.most <= ROWS, "{what}: an entry looked at {} rows", self.most);
        let reply = match reply {
            Ok(Outcome::Waiting(caller)) => self.answers.remove(&caller).expect("no job is left"),
            reply => reply,
        };
        assert!(reply.is_ok(), "{what}: {reply:?}");
        entries
    }

    /// Applies many commands.
    fn fill(&mut self, commands: impl Iterator<Item = Command>) {
        let commands: Vec<Command> = commands.collect();
        for chunk in commands.chunks(1_000) {
            assert!(self.entry(chunk).iter().all(Result::is_ok));
        }
    }
}

fn named(name: &str) -> Selector {
    Selector::Name(name.into())
}

fn any(keys: &[&str]) -> KeyValues {
    KeyValues::pattern(keys.iter().map(|key| (*key, Value::Any))).expect("a well-formed pattern")
}

fn rule(name: &str, key_values: KeyValues, limit: u64) -> Command {
    let mode = RuleMode::Enforce;
    Command::CreateRule(CreateRule {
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
    })
}

fn increment(key_values: KeyValues, amount: u64, wait_ms: u64) -> Command {
    Command::Increment(Increment {
        key_values,
        amount,
        hold_ttl_ms: None,
        wait_ms,
        owner: None,
        within: Box::default(),
        costs: Default::default(),
    })
}

/// Counters of ten kinds. Each has a number of its own.
fn counters() -> Log {
    let mut log = Log::default();
    let key_values = |number| KeyValues::user([("a", number), ("b", number % 10)]).expect("well-formed key values");
    log.fill((0..COUNTERS).map(|number| increment(key_values(number), 1, 0)));
    log
}

/// Failure 16.
#[test]
fn rules_over_many_counters_come_and_go_in_steps() {
    let mut log = counters();
    let of = |log: &Log, name| log.machine.read(&GetRule { rule: named(name) }).unwrap();
    assert!(log.within_budget("create a rule", rule("a", any(&["a"]), 1)) > 10);
    assert!(log.within_budget("create a rule with few buckets", rule("b", any(&["b"]), COUNTERS)) > 10);
    assert_eq!(log.within_budget("create a rule for none", rule("none", any(&["c"]), 1)), 1);
    let key_values = KeyValues::pattern([("a", Value::Any), ("b", Value::from(3_u64))]).unwrap();
    let create = CreateOverride {
        rule: named("a"),
        name: "three".into(),
        key_values,
        limit: Limit::At(7),
        guarantee: None,
        anchor: None,
    };
    log.within_budget("create an override", Command::CreateOverride(create));
    assert_eq!((u64::from(of(&log, "a").buckets), of(&log, "a").state), (COUNTERS * 9 / 10, State::Active));
    let delete = DeleteOverride { rule: named("a"), override_: named("three"), if_match: None };
    log.within_budget("delete an override", Command::DeleteOverride(delete));
    assert_eq!(u64::from(of(&log, "a").buckets), COUNTERS);
    for name in ["a", "b"] {
        log.within_budget(
            "delete a rule",
            Command::DeleteRule(DeleteRule { rule: named(name), if_match: None, successor: None }),
        );
        assert_eq!(log.machine.read(&GetRule { rule: named(name) }), Err(Error::NoSuchRule.into()));
    }
}

#[test]
fn many_waiters_are_served_in_steps_and_in_order() {
    let mut log = Log::default();
    let job = KeyValues::user([("a", 1_u64), ("b", 1_u64)]).unwrap();
    let commands =
        [rule("a", any(&["a"]), WAITERS), rule("b", any(&["b"]), WAITERS), increment(job.clone(), WAITERS, 0)];
    log.fill(commands.into_iter());
    log.fill((0..WAITERS).map(|_| increment(job.clone(), 1, 60_000)));
    assert_eq!(log.machine.waiting() as u64, WAITERS);
    let decrement = Decrement { key_values: job.clone(), amount: WAITERS, costs: Default::default() };
    assert!(log.within_budget("free capacity for many", Command::Decrement(decrement)) > 10);
    assert_eq!((log.answers.len() as u64, log.machine.waiting()), (WAITERS, 0));
    log.fill((0..WAITERS).map(|_| increment(job.clone(), 1, 60_000)));
    for limit in [0, WAITERS + 1, 2 * WAITERS] {
        let (rule, mode) = (named("a"), RuleMode::Enforce);
        let limit = Limit::At(limit);
        let update = UpdateRule {
            rule,
            name: None,
            key_values: None,
            limit,
            mode,
            if_match: None,
            zone: None,
            anchor: None,
            unit: None,
            owner: None,
            successor: None,
            flow: Default::default(),
        };
        log.within_budget("another limit", Command::UpdateRule(update));
    }
    assert_eq!(log.machine.waiting() as u64, WAITERS, "b is full");
    log.within_budget(
        "delete the rule",
        Command::DeleteRule(DeleteRule { rule: named("b"), if_match: None, successor: None }),
    );
    assert_eq!(log.machine.waiting(), 0);
}

#[test]
fn many_windows_that_end_together_are_handled_in_steps() {
    let mut log = Log::default();
    let (limit, mode) = (Limit::new(Some(1), Some(60_000)), RuleMode::Enforce);
    let per_minute = CreateRule {
        name: "a".into(),
        key_values: any(&["a"]),
        limit,
        mode,
        beside: false,
        zone: None,
        anchor: None,
        unit: None,
        owner: None,
        spans_queues: false,
        flow: Default::default(),
    };
    let counter = |number: u64| KeyValues::user([("a", number)]).unwrap();
    log.fill(std::iter::once(Command::CreateRule(per_minute)));
    log.fill((0..2 * WAITERS).map(|number| increment(counter(number), 1, 0)));
    log.fill((0..WAITERS).map(|number| increment(counter(number), 1, 120_000)));
    log.now_ms += 60_000;
    let nothing =
        || Command::SetCounter(SetCounter { key_values: counter(0), amount: 0, only_begun: false, unit: None });
    assert!(log.within_budget("serve those who wait", nothing()) > 10);
    assert_eq!((log.answers.len() as u64, log.machine.waiting()), (WAITERS, 0));
    log.now_ms += 62_000;
    log.within_budget("forget all starts", nothing());
    assert_eq!(log.machine.next_deadline_ms(), None);
}

/// Counters change while rules and an override that apply to them are created and deleted.
#[test]
fn a_replica_restored_while_rules_change_goes_on_alike() {
    let mut logged = Logged::default();
    let counter = |number: u64| KeyValues::user([("a", number % 700), ("b", number)]).unwrap();
    let mut apply = |command| logged.apply(willow_core::Command::Limit(command));
    for number in 0..2_500 {
        apply(increment(counter(number), 1, 0)).unwrap();
    }
    assert!(matches!(apply(rule("a", any(&["a"]), 4)), Ok(Outcome::Waiting(_))));
    assert!(matches!(apply(rule("b", any(&["b"]), 4)), Ok(Outcome::Waiting(_))));
    let create = CreateOverride {
        rule: named("a"),
        name: "o".into(),
        key_values: any(&["a", "b"]),
        limit: Limit::At(2),
        guarantee: None,
        anchor: None,
    };
    let delete = DeleteOverride { rule: named("a"), override_: named("o"), if_match: None };
    for step in 0..120 {
        let _denied = apply(increment(counter(step * 37), 1, 60_000 * (step % 2)));
        let _none = apply(Command::Decrement(Decrement {
            key_values: counter(step * 91),
            amount: 1,
            costs: Default::default(),
        }));
        match step {
            30 => drop(apply(Command::CreateOverride(create.clone()))),
            45 | 60 => drop(apply(Command::DeleteOverride(delete.clone()))),
            70 => drop(apply(Command::DeleteRule(DeleteRule { rule: named("a"), if_match: None, successor: None }))),
            _ => {}
        }
    }
    logged.pass(100);
    for cut in [2_503, 2_540, 2_570, 2_595, 2_620, 2_650] {
        check_replay_and_restore(&mut logged, cut);
    }
}

#[test]
fn a_rule_with_many_overrides_changes_and_goes_in_steps() {
    let mut log = Log::default();
    log.fill(std::iter::once(rule("a", any(&["a"]), 1)));
    let overrides = (0..OVERRIDES).map(|number| {
        let key_values = KeyValues::pattern([("a", Value::from(number))]).unwrap();
        let (rule, name, limit) = (named("a"), number.to_string().into(), Limit::At(1));
        Command::CreateOverride(CreateOverride { rule, name, key_values, limit, guarantee: None, anchor: None })
    });
    log.fill(overrides);
    let update = UpdateRule {
        rule: named("a"),
        name: Some("b".into()),
        key_values: None,
        limit: Limit::At(2),
        mode: RuleMode::Shadow,
        if_match: None,
        zone: None,
        anchor: None,
        unit: None,
        owner: None,
        successor: None,
        flow: Default::default(),
    };
    log.within_budget("rename the rule", Command::UpdateRule(update));
    let query = format!("{} = \"b\" limit 1 count", willow_model::reserved::RULE_NAME).parse().unwrap();
    let found = log.machine.read(&QueryOverrides { rule: named("b"), query }).unwrap();
    assert_eq!(found.count.unwrap().value, OVERRIDES);
    log.within_budget(
        "delete it",
        Command::DeleteRule(DeleteRule { rule: named("b"), if_match: None, successor: None }),
    );
}

#[test]
fn a_denial_is_bounded_in_bytes() {
    let mut log = Log::default();
    let value = "v".repeat(4_000);
    let key_values = KeyValues::user((0..30).map(|key| (format!("k{key:02}"), value.clone()))).unwrap();
    // As many sets of keys as rules may have. Each contains most of the keys.
    let rules = (0..limits::SHAPES).map(|number| {
        let keys = (0..30).filter(|key| *key >= 8 || number >> key & 1 == 0);
        rule(&number.to_string(), KeyValues::pattern(keys.map(|key| (format!("k{key:02}"), Value::Any))).unwrap(), 0)
    });
    log.fill(rules);
    assert!(matches!(log.entry(&[rule("more", any(&["more"]), 0)])[..], [Err(Refusal::Limit(Error::TooManyShapes))]));
    let reply = log.entry(&[increment(key_values, 1, 0)]).remove(0);
    let Err(Refusal::Limit(Error::LimitReached { denied_by, .. })) = reply else { panic!("{reply:?}") };
    assert_eq!(denied_by.len(), limits::SHAPES, "all are named");
    let bytes: usize = denied_by.iter().filter_map(|denied| denied.bucket.as_ref()).map(|of| of.as_bytes().len()).sum();
    assert!(bytes < 256 * 1024, "{bytes} bytes");
}

#[test]
fn an_explanation_does_not_block_the_machine() {
    let machine = counters().machine;
    let rules = (0..20).map(|number| CreateRule {
        name: format!("r{number}").into(),
        key_values: any(&["b"]),
        limit: Limit::At(1),
        mode: RuleMode::Enforce,
        beside: false,
        zone: None,
        anchor: None,
        unit: None,
        owner: None,
        spans_queues: false,
        flow: Default::default(),
    });
    let key_values = KeyValues::user([("a", 3_u64), ("b", 3_u64)]).unwrap();
    let explain = ExplainLimits { key_values, amount: 1, rules: rules.collect(), costs: Default::default() };
    let mut reading = Reading::new(explain.into(), 0);
    let mut steps = 1;
    let _before = visits::take();
    let explained = loop {
        let step = reading.step(&machine, 0).unwrap();
        let rows = visits::take();
        assert!(rows <= 20_000, "a step looked at {rows} rows");
        if let Step::Done(reply) = step {
            break ExplainLimits::reply(reply).unwrap();
        }
        steps += 1;
    };
    assert!(steps > 10);
    assert!(explained.denied_by.iter().all(|denied| denied.used == COUNTERS / 10));
    assert_eq!(explained.denied_by.len(), 20);
}
