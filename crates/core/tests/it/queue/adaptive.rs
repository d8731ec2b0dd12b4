//! Adaptive limits, circuit breakers, pacing, and usage that is known only afterwards.

mod closed_loop;

use willow_core::{
    Refusal,
    limiter::{
        AdaptiveView, BreakerState, Check, CheckEntry, Costs, CreateRule, Feedback, FlowControl, Limit, QueryBuckets,
        ResetRule, RuleMode, Selector, Signal, WindowBound,
    },
    queue::{Delivery, Dequeue, NewItem, Report, Settle, Settled, Settlement, Settling},
};
use willow_query::Filter;

use crate::support::{
    check_replay_and_restore, kv, pattern,
    queue::{Bench, config, data, dequeue, item, of, q},
};

const ADAPTIVE: FlowControl = FlowControl { is_adaptive: true, burst: None };
const HOUR_MS: u64 = 3_600_000;

fn rule(limit: Limit, flow: FlowControl) -> CreateRule {
    CreateRule {
        name: "partner".into(),
        key_values: pattern("host=*"),
        limit,
        mode: RuleMode::Enforce,
        zone: None,
        beside: true,
        unit: None,
        anchor: None,
        spans_queues: false,
        owner: None,
        flow,
    }
}

fn bench_with(rule: CreateRule, items: usize) -> Bench {
    let mut bench = Bench::new(config());
    bench.logged.call(rule);
    (0..items).for_each(|number| _ = bench.enqueue(item("host=a", &number.to_string())));
    bench
}

fn settlement(delivery: &Delivery, signal: Option<Signal>, retry_after_ms: Option<u64>) -> Settlement {
    let how = match signal {
        None => Settling::Ack { again_in_ms: None, output: None },
        Some(_) => Settling::Snooze { delay_ms: 0, pause: None },
    };
    let feedback = signal.map(|signal| Box::new(Feedback { signal, retry_after_ms, rule: None, within: None }));
    Settlement { delivered: of(delivery), how, report: Some(Box::new(Report { feedback, ..Report::default() })) }
}

impl Bench {
    fn all(&mut self) -> Vec<Delivery> {
        self.take(Dequeue { lease_ms: Some(HOUR_MS), ..dequeue("", 300, 0) })
    }

    fn settle_with(&mut self, settlement: Settlement) -> Settled {
        self.logged
            .call(Settle { queue: q(), settlements: vec![settlement], next: None })
            .results
            .remove(0)
            .expect("its lease is valid")
    }

    fn signal(&mut self, deliveries: &[Delivery], signal: Signal) {
        deliveries.iter().for_each(|delivery| _ = self.settle_with(settlement(delivery, Some(signal), None)));
    }

    fn adapted(&mut self) -> Option<AdaptiveView> {
        let query = r#"host = "a" and @current_limit >= 0"#.parse().expect("a query");
        self.logged.read(QueryBuckets { query, of_rules: Filter::all() }).items.pop()?.adaptive.map(|view| *view)
    }

    fn current(&mut self) -> Option<u64> {
        self.adapted().map(|view| view.limit)
    }
}

#[test]
fn work_that_ran_together_lowers_its_own_bucket_once_and_revokes_nothing() {
    let mut bench = bench_with(rule(Limit::At(20), ADAPTIVE), 40);
    let running = bench.all();
    bench.signal(&running[..8], Signal::Overloaded);
    assert_eq!((running.len(), bench.current(), bench.held()), (20, Some(10), 12));
    assert_eq!(bench.all(), []);
    running[8..11].iter().for_each(|delivery| bench.ack(delivery));
    let next = bench.all();
    assert_eq!((next.len(), next[0].attempt), (1, 1), "a refusal costs no attempt");

    bench.try_enqueue(vec![item("host=b", ""); 30]);
    assert_eq!(bench.all().len(), 20, "another host has its ceiling");
    bench.signal(&next, Signal::Overloaded);
    assert_eq!(bench.current(), Some(9));
    (0..bench.logged.log.len() as u64).step_by(7).for_each(|cut| check_replay_and_restore(&mut bench.logged, cut));
}

#[test]
fn a_refusal_that_is_reported_after_the_successes_beside_it_takes_only_a_tenth() {
    let mut bench = bench_with(rule(Limit::At(40), ADAPTIVE), 80);
    let running = bench.all();
    bench.signal(&running, Signal::Overloaded);
    let running = bench.all();
    running[..18].iter().for_each(|delivery| bench.ack(delivery));
    bench.signal(&running[18..], Signal::Overloaded);
    assert_eq!((running.len(), bench.current()), (20, Some(18)));
}

#[test]
fn a_limit_grows_only_while_it_holds_work_back_and_never_beyond_its_ceiling() {
    let mut bench = bench_with(rule(Limit::At(8), ADAPTIVE), 4);
    let running = bench.all();
    bench.signal(&running[..1], Signal::Overloaded);
    running[1..].iter().for_each(|delivery| bench.ack(delivery));
    for _ in 0..50 {
        bench.all().iter().for_each(|delivery| bench.ack(delivery));
        bench.enqueue(item("host=a", ""));
    }
    assert_eq!(bench.current(), Some(2));

    bench.try_enqueue(vec![item("host=a", ""); 400]);
    for _ in 0..5 {
        bench.all().iter().for_each(|delivery| _ = bench.nack(delivery));
    }
    assert_eq!(bench.current(), Some(2), "ordinary failures move nothing");
    let round = |_| bench.all().iter().inspect(|delivery| bench.ack(delivery)).count();
    let rounds: Vec<usize> = (0..30).map(round).collect();
    assert!(rounds.is_sorted() && rounds.ends_with(&[8, 8]), "{rounds:?}");
}

#[test]
fn a_heavy_item_starts_under_a_lowered_limit_and_long_jobs_raise_it() {
    let mut bench = bench_with(rule(Limit::At(20), ADAPTIVE), 2);
    let running = bench.all();
    bench.signal(&running, Signal::Overloaded);
    bench.enqueue(crate::support::queue::with(item("host=a", "heavy"), |options| options.weight = Some(15)));
    assert_eq!((bench.current(), bench.all().len()), (Some(1), 1));

    let mut bench = bench_with(rule(Limit::At(20), ADAPTIVE), 2);
    let running = bench.all();
    bench.signal(&running, Signal::Overloaded);
    assert_eq!(bench.all().len(), 1);
    bench.wait(dequeue("", 1, 90_000));
    bench.logged.pass(60_000);
    assert_eq!((bench.handed().len(), bench.current()), (1, Some(2)));
}

#[test]
fn a_breaker_probes_with_changing_items_until_the_service_is_back() {
    let mut bench = bench_with(rule(Limit::At(10), ADAPTIVE), 30);
    let running = bench.all();
    bench.signal(&running[..4], Signal::Down);
    assert_eq!(bench.adapted(), None);
    bench.signal(&running[4..9], Signal::Down);
    assert_eq!(bench.adapted().map(|it| (it.breaker, it.resumes_in_ms)), Some((BreakerState::Open, Some(1000))));
    bench.ack(&running[9]);

    let mut probes = Vec::new();
    for backoff_ms in [1000, 2000, 4000, 4000] {
        bench.logged.pass(backoff_ms - 1);
        assert_eq!(bench.all(), [], "the success of older work closes nothing");
        bench.logged.pass(1);
        let probe = bench.all();
        assert_eq!((probe.len(), probe[0].attempt), (1, 1));
        assert!(probes.last().is_none_or(|last| last != data(&probe[0])), "{probes:?}");
        probes.push(data(&probe[0]).to_owned());
        bench.signal(&probe, Signal::Down);
    }
    bench.logged.pass(4000);
    let round = |_| bench.all().iter().inspect(|delivery| bench.ack(delivery)).count();
    assert_eq!((0..5).map(round).collect::<Vec<_>>(), [1, 1, 2, 4, 7], "the probe, and then a ramp");
    (0..bench.logged.log.len() as u64).step_by(5).for_each(|cut| check_replay_and_restore(&mut bench.logged, cut));
}

#[test]
fn a_probe_whose_worker_dies_is_followed_by_another() {
    let mut bench = bench_with(rule(Limit::At(5), ADAPTIVE), 9);
    let running = bench.all();
    bench.signal(&running, Signal::Down);
    bench.logged.pass(1000);
    assert_eq!(bench.take(Dequeue { lease_ms: Some(500), ..dequeue("", 9, 0) }).len(), 1);
    bench.wait(dequeue("", 9, 60_000));
    bench.logged.pass(500);
    bench.logged.pass(2000);
    assert_eq!(bench.handed().iter().map(|(_, items)| items.len()).collect::<Vec<_>>(), [1]);
}

#[test]
fn a_delay_pauses_a_bucket_that_accepts_nothing_until_it_is_reset_or_expires() {
    let mut bench = bench_with(rule(Limit::At(4), ADAPTIVE), 9);
    let running = bench.all();
    let mut paused = Vec::new();
    for delivery in &running {
        bench.settle_with(settlement(delivery, Some(Signal::Overloaded), Some(30_000)));
        paused.push(bench.adapted().unwrap().resumes_in_ms);
    }
    assert_eq!(paused, [None, None, None, Some(30_000)]);
    for key_values in [Some(kv("host=a")), None] {
        bench.wait(dequeue("", 9, 5000));
        bench.logged.call(ResetRule { rule: Selector::Name("partner".into()), key_values });
        assert_eq!((bench.handed()[0].1.len(), bench.adapted()), (4, None));
        bench.logged.pass(HOUR_MS);
        bench.logged.pass(HOUR_MS);
        for delivery in bench.all() {
            bench.settle_with(settlement(&delivery, Some(Signal::Overloaded), Some(30_000)));
        }
    }
    bench.logged.pass(30_000 + 599_999);
    assert_eq!(bench.current(), Some(2));
    bench.logged.pass(1);
    assert_eq!(bench.adapted(), None);
    assert_eq!(bench.all().len(), 4);
}

#[test]
fn a_signal_for_another_rule_is_reported_as_ignored() {
    let mut bench = bench_with(CreateRule { name: "q.partner.concurrency".into(), ..rule(Limit::At(4), ADAPTIVE) }, 3);
    for (delivery, (name, is_signal_ignored)) in
        bench.all().iter().zip([("q", true), ("ner", true), ("partner", false)])
    {
        let mut settlement = settlement(delivery, Some(Signal::Overloaded), None);
        settlement.report.iter_mut().flat_map(|it| &mut it.feedback).for_each(|it| it.rule = Some(name.into()));
        assert_eq!(bench.settle_with(settlement), Settled::Snoozed { is_paused: false, is_signal_ignored });
        assert_eq!(bench.adapted().is_none(), is_signal_ignored);
    }
}

#[test]
fn pacing_spreads_starts_and_keeps_the_limit_of_the_window() {
    let flow = FlowControl { is_adaptive: false, burst: Some(3) };
    let mut bench = bench_with(rule(Limit::new(Some(10), Some(60_000)), flow), 30);
    let mut starts = Vec::new();
    for second in 0..70 {
        starts.extend(bench.all().iter().map(|_| second));
        bench.logged.pass(1000);
    }
    assert_eq!(starts, [0, 0, 0, 6, 12, 18, 24, 30, 36, 42, 60, 60, 60, 66]);

    bench.wait(dequeue("", 9, 60_000));
    bench.logged.pass(1999);
    assert_eq!(bench.handed(), []);
    bench.logged.pass(1);
    assert_eq!(bench.handed().len(), 1);
    check_replay_and_restore(&mut bench.logged, 50);
}

#[test]
fn flow_control_is_refused_where_it_would_mean_nothing() {
    let mut bench = bench_with(rule(Limit::At(4), ADAPTIVE), 0);
    let paced = FlowControl { is_adaptive: false, burst: Some(1) };
    for (limit, flow, cure) in
        [(Limit::At(4), paced, "give the rule a window"), (Limit::Unlimited, ADAPTIVE, "give it a number")]
    {
        let refusal = bench.apply(CreateRule { name: "other".into(), ..rule(limit, flow) }).unwrap_err();
        assert!(matches!(refusal, Refusal::Limit(_)) && refusal.to_string().contains(cure), "{refusal}");
    }
}

fn tokens(amount: u64) -> Costs {
    std::iter::once(("tokens", amount)).collect()
}

fn budget() -> CreateRule {
    CreateRule { unit: Some("tokens".into()), ..rule(Limit::new(Some(1000), Some(60_000)), FlowControl::OFF) }
}

#[test]
fn a_spent_budget_holds_back_an_estimate_of_zero_even_if_the_job_outlasted_the_window() {
    let mut bench = bench_with(budget(), 0);
    let unknown = NewItem { costs: tokens(0), ..item("host=a", "") };
    bench.enqueue(unknown.clone());
    let first = bench.all().remove(0);
    bench.logged.pass(90_000);
    let report = Some(Box::new(Report { used: tokens(1200), ..Report::default() }));
    bench.settle_with(Settlement { report, ..settlement(&first, None, None) });

    bench.try_enqueue(vec![unknown.clone(), unknown, item("host=a kind=free", "free")]);
    assert_eq!(bench.all().iter().map(data).collect::<Vec<_>>(), ["free"]);
    bench.wait(dequeue("", 9, 90_000));
    bench.logged.pass(60_000);
    assert_eq!(bench.handed()[0].1.len(), 2);
    (0..bench.logged.log.len() as u64).for_each(|cut| check_replay_and_restore(&mut bench.logged, cut));
}

#[test]
fn a_check_counts_usage_beyond_the_limit_and_then_refuses_a_cost_of_zero() {
    let mut bench = bench_with(budget(), 0);
    let mut check = |entries: &[(u64, bool)]| {
        let entry =
            |&(cost, is_used): &_| CheckEntry { key_values: kv("host=a"), amount: 0, costs: tokens(cost), is_used };
        let bound = WindowBound { max_bytes: u64::MAX, fails_open: false };
        bench.logged.call(Check { entries: entries.iter().map(entry).collect(), bound }).is_allowed()
    };
    let passed = (0..20).filter(|_| check(&[(0, false)]) && check(&[(600, true)])).count();
    assert_eq!(passed, 2);
    assert!(!check(&[(1, false), (50, true)]));
    let buckets = bench.logged.read(QueryBuckets { query: Default::default(), of_rules: Filter::all() });
    assert_eq!(buckets.items[0].used, 1250, "usage counts although another entry is refused");
}
