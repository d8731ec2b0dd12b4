//! Rules over many counters, many callers that wait for capacity, and holds that end at the same time.

use willow_core::{
    Command, LogVersion,
    limiter::{
        self, CreateOverride, CreateRule, Decrement, DeleteOverride, DeleteRule, Increment, Limit, RuleMode, Selector,
        SetCounter, UpdateRule,
    },
    limits,
};

use crate::{
    support::{kv, pattern},
    work::World,
};

const COUNTERS: usize = 60_000;
const CROWD: usize = 20_000;

fn limit(command: limiter::Command) -> Command {
    Command::Limit(command)
}

fn named(name: &str) -> Selector {
    Selector::Name(name.into())
}

fn rule(name: &str, key_values: &str, most: u64) -> Command {
    let (name, key_values) = (name.into(), pattern(key_values));
    limit(limiter::Command::CreateRule(CreateRule {
        name,
        key_values,
        limit: Limit::At(most),
        mode: RuleMode::Enforce,
        beside: false,
        zone: None,
        anchor: None,
        unit: None,
        owner: None,
        spans_queues: false,
        flow: Default::default(),
    }))
}

fn set_limit(name: &str, most: u64) -> Command {
    let (rule, mode) = (named(name), RuleMode::Enforce);
    let update = UpdateRule {
        rule,
        name: None,
        key_values: None,
        limit: Limit::At(most),
        mode,
        if_match: None,
        zone: None,
        anchor: None,
        unit: None,
        owner: None,
        successor: None,
        flow: Default::default(),
    };
    limit(limiter::Command::UpdateRule(update))
}

fn delete(name: &str) -> Command {
    limit(limiter::Command::DeleteRule(DeleteRule { rule: named(name), if_match: None, successor: None }))
}

fn increment(key_values: &str, hold_ttl_ms: Option<u64>, wait_ms: u64) -> Command {
    limit(limiter::Command::Increment(Increment {
        key_values: kv(key_values),
        amount: 1,
        hold_ttl_ms,
        wait_ms,
        owner: None,
        within: Box::default(),
        costs: Default::default(),
    }))
}

#[test]
fn rules_over_many_counters() {
    let mut world = World::new();
    world.fill((0..COUNTERS).map(|number| increment(&format!("n={number} team={}", number % 10), None, 0)));
    world.call("create a rule over 60,000 counters, a bucket each", vec![rule("each", "n=*", 10)]);
    world.call("create a rule over 60,000 counters, 10 buckets", vec![rule("teams", "team=*", 1_000_000)]);
    world.call("raise the limit of 60,000 buckets", vec![set_limit("each", 20)]);
    let name: Box<str> = "o".into();
    let key_values = pattern("n=* team=1");
    let create = CreateOverride {
        rule: named("each"),
        name: name.clone(),
        key_values,
        limit: Limit::At(5),
        guarantee: None,
        anchor: None,
    };
    world.call("create an override over 6,000 counters", vec![limit(limiter::Command::CreateOverride(create))]);
    let gone = DeleteOverride { rule: named("each"), override_: Selector::Name(name), if_match: None };
    world.call("delete an override over 6,000 counters", vec![limit(limiter::Command::DeleteOverride(gone))]);
    let overrides = |number: usize| {
        let (name, key_values) = (number.to_string().into(), pattern(&format!("n={number}")));
        let create = CreateOverride {
            rule: named("each"),
            name,
            key_values,
            limit: Limit::At(5),
            guarantee: None,
            anchor: None,
        };
        limit(limiter::Command::CreateOverride(create))
    };
    world.fill((0..5_000).map(overrides));
    let calls: [&dyn Fn(u64) -> Command; 3] = [
        &|number| set_limit("each", 1 + number % 9),
        &|number| increment(&format!("n={} team=1", number % 5_000), None, 0),
        &|number| increment(&format!("n={} team=1", number % 5_000), Some(60_000), 60_000),
    ];
    world.mix("limiter calls of 64 callers at once", 20, &calls);
    world.call("delete a rule over 60,000 counters with 5,000 overrides", vec![delete("each")]);
    world.call("delete a rule over 60,000 counters, 10 buckets", vec![delete("teams")]);
    world.check();
}

#[test]
fn many_callers_wait_for_capacity() {
    let mut world = World::new();
    world.fill([rule("r", "pool=*", 1)]);
    world.fill([increment("pool=1", None, 0)]);
    world.fill(
        (0..CROWD)
            .map(|number| increment(&format!("pool=1 job={number}"), None, limits::wait_max_ms(LogVersion::FIRST))),
    );
    world.call("refuse 200 under a limit that 20,000 wait for", vec![increment("pool=1", None, 0); 200]);
    let decrement = Decrement { key_values: kv("pool=1"), amount: 1, costs: Default::default() };
    world.call("free capacity for one of 20,000", vec![limit(limiter::Command::Decrement(decrement))]);
    world.call("free capacity for 5,000 of 20,000", vec![set_limit("r", 5_000)]);
    world.call("let all others in", vec![delete("r")]);

    world.fill([rule("s", "slot=*", CROWD as u64)]);
    world.fill((0..CROWD).map(|number| increment(&format!("slot=1 job={number}"), Some(60_000), 0)));
    let big = Increment {
        key_values: kv("slot=1"),
        amount: CROWD as u64,
        hold_ttl_ms: None,
        wait_ms: 120_000,
        owner: None,
        within: Box::default(),
        costs: Default::default(),
    };
    world.fill([limit(limiter::Command::Increment(big))]);
    world.pass("20,000 holds end", 60_000);
    let clear = SetCounter { key_values: kv("slot=1"), amount: 0, only_begun: false, unit: None };
    world.call("set a counter to nothing", vec![limit(limiter::Command::SetCounter(clear))]);
    world.check();
}
