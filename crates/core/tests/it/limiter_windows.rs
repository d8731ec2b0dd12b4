//! Rules with a window under load, and when their data moves.

use std::collections::{BTreeMap, BTreeSet};

use willow_core::{
    Command, LogVersion, Outcome, Refusal, Reply, WaiterId,
    limiter::{
        self, CalendarPeriod, CreateRule, Error, Increment, Limit, QueryCounters, RuleMode, Selector, SetCounter,
        UpdateRule, Zone,
    },
    limits, queue,
};
use willow_query::Query;

use crate::support::{
    EPOCH_MS, Logged, check_replay_and_restore, kv, pattern,
    queue::{Bench, config, dequeue, item},
};

const MINUTE_MS: u64 = 60_000;
const CALLERS: u64 = 32;

fn per_minute(key_values: &str, limit: u64) -> CreateRule {
    let limit = Limit::new(Some(limit), Some(MINUTE_MS));
    CreateRule {
        name: "rule".into(),
        key_values: pattern(key_values),
        limit,
        mode: RuleMode::Enforce,
        beside: true,
        zone: None,
        anchor: None,
        unit: None,
        owner: None,
        spans_queues: false,
        flow: Default::default(),
    }
}

fn increment(wait_ms: u64) -> Command {
    Increment {
        key_values: kv("team=a"),
        amount: 1,
        hold_ttl_ms: None,
        wait_ms,
        owner: None,
        within: Box::default(),
        costs: Default::default(),
    }
    .into()
}

/// Callers that want more than the limit allows. Each makes its next call a moment after it got something.
struct Workload {
    logged: Logged,
    call: fn() -> Command,
    /// When each caller calls next.
    calls: BTreeSet<(u64, u64)>,
    waiting: BTreeMap<WaiterId, u64>,
    /// When something began, and for whom.
    starts: Vec<(u64, u64)>,
}

impl Workload {
    fn new(logged: Logged, call: fn() -> Command) -> Self {
        let calls = (0..CALLERS).map(|caller| (logged.now_ms + caller, caller)).collect();
        Self { logged, call, calls, waiting: BTreeMap::new(), starts: Vec::new() }
    }

    /// Lets them call for ten minutes. The machine gets an entry when somebody calls, and when it wants one.
    fn run(&mut self) {
        let end_ms = EPOCH_MS + 10 * MINUTE_MS;
        loop {
            let next_ms = self.calls.first().map_or(u64::MAX, |(at_ms, _)| *at_ms);
            let now_ms = next_ms.min(self.logged.machine.next_deadline_ms().unwrap_or(u64::MAX));
            if now_ms >= end_ms {
                return;
            }
            self.logged.now_ms = now_ms.max(self.logged.now_ms);
            if next_ms <= self.logged.now_ms {
                let (_, caller) = self.calls.pop_first().expect("it was just found");
                let reply = self.logged.apply((self.call)());
                self.answered(caller, &reply);
            } else {
                self.logged.batch(Vec::new());
            }
            for (waiter, reply) in self.logged.take_resolved() {
                let caller = self.waiting.remove(&waiter).expect("it waits");
                self.answered(caller, &reply);
            }
        }
    }

    fn answered(&mut self, caller: u64, reply: &Reply) {
        match reply {
            Ok(Outcome::Waiting(waiter)) => {
                self.waiting.insert(*waiter, caller);
            }
            Ok(Outcome::Limit(limiter::Outcome::Incremented(_)) | Outcome::Queue(queue::Outcome::Dequeued(_))) => {
                let now_ms = self.logged.now_ms;
                self.starts.push((now_ms, caller));
                let pause_ms = 1 + (now_ms * 31 + caller * 17) % 97;
                self.calls.insert((now_ms + pause_ms, caller));
            }
            other => panic!("{other:?}"),
        }
    }

    /// The limit is never exceeded, at least 99 % of it is used, and everybody gets something.
    fn check(&mut self, limit: usize) {
        for (first, after) in self.starts.iter().zip(self.starts.iter().skip(limit)) {
            assert!(after.0 >= first.0 + MINUTE_MS, "{} begin within {} ms", limit + 1, after.0 - first.0);
        }
        let (begun, most) = (self.starts.len(), 10 * limit);
        assert!(begun * 100 >= most * 99, "only {begun} of {most}");
        let callers: BTreeSet<u64> = self.starts.iter().map(|(_, caller)| *caller).collect();
        assert_eq!(callers.len() as u64, CALLERS);
        let entries = self.logged.log.len() as u64;
        check_replay_and_restore(&mut self.logged, entries / 2);
    }
}

#[test]
fn failure_25_a_window_is_never_exceeded_and_nearly_always_used() {
    // Beyond 256, starts are not remembered one by one.
    for limit in [10, 100, 1_000] {
        let mut logged = Logged::default();
        logged.apply(per_minute("team=*", limit)).expect("a new rule");
        let mut workload = Workload::new(logged, || increment(limits::wait_max_ms(LogVersion::FIRST)));
        workload.run();
        workload.check(usize::try_from(limit).expect("a small limit"));
    }
}

#[test]
fn deliveries_never_exceed_a_window_and_nearly_always_use_it() {
    let mut bench = Bench::new(config());
    for _ in 0..11 {
        bench.try_enqueue((0..100).map(|_| item("team=a", "x")).collect());
    }
    bench.apply(per_minute("_willow_queue_name=q", 100)).expect("a new rule");
    let mut workload = Workload::new(bench.logged, || {
        let mut dequeue = dequeue("", 1, limits::wait_max_ms(LogVersion::FIRST));
        dequeue.lease_ms = Some(limits::lease_max_ms(LogVersion::FIRST));
        dequeue.into()
    });
    workload.run();
    workload.check(100);
}

#[test]
fn rules_with_a_window_need_version_2_of_the_log() {
    let rule = per_minute("team=*", 1);
    let without = CreateRule { limit: Limit::At(1), ..rule.clone() };
    let update = |limit| UpdateRule {
        rule: Selector::Name("rule".into()),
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
    let since = |command: Command| command.since();
    assert_eq!([since(without.into()), since(update(Limit::Unlimited).into())], [LogVersion::FIRST; 2]);
    assert_eq!([since(rule.clone().into()), since(update(rule.limit).into())], [LogVersion(2); 2]);
}

fn denied(logged: &mut Logged, command: Command) -> Option<u64> {
    match logged.apply(command) {
        Err(Refusal::Limit(Error::LimitReached { retry_after_ms, .. })) => retry_after_ms,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_queue_that_moves_takes_its_windows_along() {
    let mut bench = Bench::new(config());
    bench.try_enqueue((0..4).map(|_| item("team=a", "x")).collect());
    bench.apply(per_minute("team=*", 3)).expect("a new rule");
    bench.take_one("");
    bench.logged.pass(10_000);
    let second = bench.take_one("");
    bench.take_one("");
    bench.ack(&second);
    assert_eq!(bench.take(dequeue("", 1, 0)), [], "the lease of the first one has ended, but it had begun");
    let waiter = bench.wait(dequeue("", 1, limits::wait_max_ms(LogVersion::FIRST)));
    let old = bench.logged.isolate("q");
    assert_eq!(bench.take(dequeue("", 1, 0)), []);
    bench.logged.pass(MINUTE_MS - 10_001);
    assert_eq!(bench.handed(), []);
    bench.logged.pass(1);
    assert_eq!(bench.handed(), [(waiter, vec!["x".to_owned()])]);
    assert_eq!(bench.take(dequeue("", 1, 0)), []);
    check_replay_and_restore(&mut bench.logged, 3);

    // In the old space, what has begun still counts for others.
    let mut others = Logged::of(old);
    assert_eq!(denied(&mut others, increment(0)), Some(MINUTE_MS - 10_000));
}

#[test]
fn who_gets_a_quota_back_can_go_on_at_once() {
    let mut logged = Logged::default();
    logged.apply(per_minute("team=*", 2)).expect("a new rule");
    logged.apply(CreateRule { name: "all".into(), ..per_minute("team=* job=*", 1) }).expect("a new rule");
    for _ in 0..2 {
        logged.apply(increment(0)).expect("there is capacity");
    }
    assert_eq!(denied(&mut logged, increment(0)), Some(MINUTE_MS));
    let Ok(Outcome::Waiting(waiting)) = logged.apply(increment(MINUTE_MS)) else { panic!("it waits") };
    let set = |amount| SetCounter { key_values: kv("team=a"), amount, only_begun: true, unit: None };
    logged.apply(set(0)).expect("it is set");
    assert_eq!(logged.look(&QueryCounters { query: Query::default() }).items[0].amount, 3);
    let resolved = logged.take_resolved();
    assert!(matches!(&resolved[..], [(waiter, Ok(_))] if *waiter == waiting), "{resolved:?}");
    logged.apply(increment(0)).expect("one more");
    assert_eq!(denied(&mut logged, increment(0)), Some(MINUTE_MS));
    // What is set counts from now on.
    logged.apply(set(1)).expect("it is set");
    logged.apply(increment(0)).expect("one more");
    assert_eq!(denied(&mut logged, increment(0)), Some(MINUTE_MS));
}

#[test]
fn a_quota_for_a_month_begins_on_its_first_day() {
    let mut logged = Logged::default();
    let limit = Limit::each(CalendarPeriod::Month, Some(2));
    // Two hours ahead of UTC.
    let zone = Some(Box::new(Zone { name: "here".into(), offsets: vec![(0, 7200)] }));
    logged.apply(CreateRule { limit, zone, ..per_minute("team=*", 0) }).expect("a new rule");
    for _ in 0..2 {
        logged.apply(increment(0)).expect("there is capacity");
    }
    let left_ms = denied(&mut logged, increment(0)).expect("it knows when");
    let begins =
        jiff::Timestamp::from_millisecond((logged.now_ms + left_ms).cast_signed()).expect("a time").to_string();
    assert!(begins.ends_with("T22:00:00Z"), "{begins}");
    logged.pass(left_ms - 1);
    assert_eq!(denied(&mut logged, increment(0)), Some(1));
    logged.pass(1);
    logged.apply(increment(0)).expect("a new month");
    check_replay_and_restore(&mut logged, 0);
}

#[test]
fn rules_with_the_same_keys_count_side_by_side() {
    let mut logged = Logged::default();
    let per_minute = per_minute("team=*", 3);
    let at_once = CreateRule { name: "at once".into(), limit: Limit::At(2), ..per_minute.clone() };
    logged.apply(per_minute.clone()).expect("a new rule");
    logged.apply(at_once.clone()).expect("another one");
    for (name, like) in [("b", &per_minute), ("c", &at_once)] {
        let again = logged.apply(CreateRule { name: name.into(), ..like.clone() });
        assert!(matches!(again, Err(Refusal::Limit(Error::AlreadyExists { .. }))), "{again:?}");
    }
    for _ in 0..2 {
        logged.apply(increment(0)).expect("there is capacity");
    }
    assert_eq!(denied(&mut logged, increment(0)), None, "two at once");
    let end = || limiter::Decrement { key_values: kv("team=a"), amount: 1, costs: Default::default() };
    logged.apply(end()).expect("it was counted");
    logged.apply(increment(0)).expect("the third one");
    logged.apply(end()).expect("it was counted");
    assert_eq!(denied(&mut logged, increment(0)), Some(MINUTE_MS), "three a minute");
    let update = UpdateRule {
        rule: Selector::Name("at once".into()),
        name: None,
        key_values: None,
        limit: per_minute.limit,
        mode: RuleMode::Enforce,
        if_match: None,
        zone: None,
        anchor: None,
        unit: None,
        owner: None,
        successor: None,
        flow: Default::default(),
    };
    assert!(matches!(logged.apply(update), Err(Refusal::Limit(Error::AlreadyExists { .. }))));
    check_replay_and_restore(&mut logged, 0);
}
