//! What the model of invariants leaves out: holds with costs, quotas with anchor dates, and several units.

use willow_core::{
    limiter::{
        AnchorDate, CalendarPeriod, Costs, CreateOverride, CreateRule, Increment, Limit, ReleaseHold, RuleMode,
        Selector,
    },
    queue::NewItem,
};

use crate::support::{
    EPOCH_MS, check_replay_and_restore, kv, pattern,
    queue::{Bench, config, data, dequeue, item},
};

const DAY_MS: u64 = 86_400_000;

fn tokens(amount: u64) -> Costs {
    std::iter::once(("tokens", amount)).collect()
}

#[test]
fn items_get_what_a_hold_has_not_used_and_more_on_the_billing_day_of_their_tenant() {
    let mut bench = Bench::new(config());
    // The test starts on 14 November.
    bench.logged.call(CreateRule {
        name: "plan".into(),
        key_values: pattern("tenant=*"),
        limit: Limit::each(CalendarPeriod::Month, Some(100)),
        mode: RuleMode::Enforce,
        zone: None,
        beside: false,
        unit: Some("tokens".into()),
        anchor: AnchorDate::parse("2023-01-16"),
        owner: None,
        spans_queues: false,
        flow: Default::default(),
    });
    bench.logged.call(CreateOverride {
        rule: Selector::Name("plan".into()),
        name: "b".into(),
        key_values: pattern("tenant=b"),
        limit: Limit::At(100),
        guarantee: None,
        anchor: AnchorDate::parse("2023-01-15"),
    });
    for tenant in ["tenant=a", "tenant=b"] {
        let increment = Increment {
            key_values: kv(tenant),
            amount: 1,
            hold_ttl_ms: Some(1000),
            wait_ms: 0,
            owner: None,
            within: Box::default(),
            costs: tokens(90),
        };
        let hold = bench.logged.call(increment).hold.unwrap().id;
        bench.try_enqueue(vec![NewItem { costs: tokens(40), ..item(tenant, tenant) }; 2]);
        assert_eq!(bench.take(dequeue("", 9, 0)), []);
        bench.logged.call(ReleaseHold { hold, used: tokens(21), feedback: None });
        let first = bench.take_one("");
        bench.ack(&first);
    }
    for (tenant, ms) in [("tenant=b", DAY_MS - EPOCH_MS % DAY_MS), ("tenant=a", DAY_MS)] {
        bench.logged.pass(ms - 1);
        assert_eq!(bench.take(dequeue("", 9, 0)), []);
        bench.logged.pass(1);
        let second = bench.take_one("");
        assert_eq!(data(&second), tenant);
        bench.ack(&second);
    }
    (0..bench.logged.log.len() as u64).for_each(|cut| check_replay_and_restore(&mut bench.logged, cut));
}

#[test]
fn an_item_starts_when_its_own_limit_is_raised_whatever_else_is_oversized() {
    let mut bench = Bench::new(config());
    for (unit, limit) in [("gpu", 0), ("tokens", 100)] {
        let (name, key_values, limit) = (unit.into(), pattern("tenant=*"), Limit::At(limit));
        let (mode, unit) = (RuleMode::Enforce, Some(unit.into()));
        bench.logged.call(CreateRule {
            name,
            key_values,
            limit,
            mode,
            zone: None,
            beside: false,
            unit,
            anchor: None,
            owner: None,
            spans_queues: false,
            flow: Default::default(),
        });
    }
    // More than one step can check.
    bench.try_enqueue(vec![NewItem { costs: Costs::from_iter([("gpu", 1)]), ..item("tenant=a", "gpu") }; 1000]);
    bench.try_enqueue(vec![NewItem { costs: tokens(500), ..item("tenant=a", "tokens") }, item("tenant=a", "plain")]);
    assert_eq!(data(&bench.take_one("")), "plain");
    assert_eq!(bench.take(dequeue("", 1, 0)), []);
    for (unit, limit) in [("tokens", 500), ("gpu", 1)] {
        bench.set_limit(unit, limit);
        (0..100).for_each(|_| bench.logged.pass(1));
        assert_eq!(data(&bench.take_one("")), unit);
    }
    check_replay_and_restore(&mut bench.logged, 9);
}
