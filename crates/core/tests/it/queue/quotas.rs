//! A calendar quota is used up at the start of each period, before any poll comes. So each lost turn costs a whole period.

use willow_core::{
    Command, Outcome,
    limiter::{self, CalendarPeriod, Limit},
    queue::Order,
};
use willow_model::bugs::{self, Bug};

use super::{
    contention::{Workers, orders},
    polls::request,
    starvation::light_requests,
};
use crate::support::{
    check_replay_and_restore,
    queue::{Bench, config, item, with},
};

const HOUR_MS: u64 = 3_600_000;
const POLL_EVERY_MS: u64 = 9_000;

/// The quota of this hour is spent, and an item of this weight waits.
fn spent_quota(weight: u32) -> Bench {
    let mut bench = Bench::new(config());
    bench.rule_with("quota", "api=true", Limit::each(CalendarPeriod::Hour, Some(10)));
    bench.enqueue(with(item("api=true kind=first", "first"), |it| it.weight = Some(10)));
    bench.take(request("first", &Order::Priority, 0));
    bench.enqueue(with(item("api=true kind=polled", "polled"), |it| it.weight = Some(weight)));
    bench
}

/// The period in which the polled item starts, beside workers that wait for light items. Its worker misses the start of this period.
fn period_of_start(weight: u32, order: &Order, missed: Option<u64>) -> Option<u64> {
    let mut bench = spent_quota(weight);
    let first = bench.logged.now_ms / HOUR_MS;
    bench.try_enqueue(vec![item("api=true kind=light", "light"); 100]);
    let mut workers =
        Workers::new(bench, [request("light", order, 24 * HOUR_MS), request("light", order, 24 * HOUR_MS)]);
    loop {
        let now_ms = workers.bench.logged.now_ms;
        let period = Some(now_ms / HOUR_MS - first).filter(|period| *period < 5)?;
        let is_away = Some(period) == missed && now_ms % HOUR_MS < 60_000;
        if !is_away && !workers.bench.take(request("polled", order, 0)).is_empty() {
            check_replay_and_restore(&mut workers.bench.logged, period);
            return Some(period);
        }
        workers.bench.logged.pass(POLL_EVERY_MS);
        workers.receive();
    }
}

#[test]
fn failure_184_a_polled_item_loses_only_one_period() {
    for (order, weight) in orders().into_iter().zip([8, 1].into_iter().cycle()) {
        assert_eq!(period_of_start(weight, &order, None), Some(2), "{order:?}, weight {weight}");
    }
    bugs::switch(Some(Bug::WholeWindowsLost));
    let periods = [8, 1].map(|weight| period_of_start(weight, &Order::Priority, None));
    bugs::switch(None);
    assert_eq!(periods, [None, None]);
}

/// Sends a request until it is refused, at `most` so often, and returns how often it was allowed.
fn use_up(bench: &mut Bench, request: &Command, most: usize) -> usize {
    let is_allowed = |_: &usize| match bench.apply(request.clone()) {
        Ok(Outcome::Limit(limiter::Outcome::Checked(checked))) => checked.is_allowed(),
        reply => reply.is_ok(),
    };
    (0..most).take_while(is_allowed).count()
}

/// How many requests are allowed in each window, up to that in which the polled item starts. At first, another item has `used` the quota.
fn requests_before_start(limit: Limit, (used, weight): (u32, u32), rival: &Command) -> Vec<usize> {
    let mut bench = Bench::new(config());
    bench.rule_with("quota", "api=llm", limit);
    bench.logged.pass(HOUR_MS - bench.logged.now_ms % HOUR_MS);
    bench.enqueue(with(item("api=llm kind=first", "first"), |it| it.weight = Some(used)));
    bench.take(request("first", &Order::Priority, 0));
    bench.enqueue(with(item("api=llm kind=polled", "polled"), |it| it.weight = Some(weight)));
    let (first, mut allowed) = (bench.logged.now_ms / HOUR_MS, Vec::new());
    while allowed.len() < 5 && bench.take(request("polled", &Order::Priority, 0)).is_empty() {
        bench.logged.pass(POLL_EVERY_MS);
        allowed.resize((bench.logged.now_ms / HOUR_MS - first) as usize + 1, 0);
        // One at a time in the first window, so that polls come in between.
        let count = use_up(&mut bench, rival, if allowed.len() == 1 { 1 } else { 20 });
        *allowed.last_mut().expect("it has been resized") += count;
    }
    check_replay_and_restore(&mut bench.logged, u64::from(weight));
    allowed
}

#[test]
fn failure_187_a_polled_item_loses_only_one_period_to_increments_and_checks() {
    let hourly = Limit::each(CalendarPeriod::Hour, Some(10));
    for rival in light_requests() {
        for limit in [hourly, Limit::new(Some(10), Some(HOUR_MS))] {
            assert_eq!(requests_before_start(limit, (10, 8), &rival), [0, 10, 2], "{limit:?}, {rival:?}");
            assert_eq!(requests_before_start(limit, (10, 1), &rival), [0, 10, 9], "{limit:?}, {rival:?}");
        }
        bugs::switch(Some(Bug::IncrementsTakeEachPeriod));
        let allowed = requests_before_start(hourly, (10, 8), &rival);
        bugs::switch(None);
        assert_eq!(allowed, [0, 10, 10, 10, 10]);
    }
}

#[test]
fn increments_and_checks_get_the_rest_of_a_period_that_is_too_little_for_a_reservation() {
    for rival in light_requests() {
        let allowed = requests_before_start(Limit::each(CalendarPeriod::Hour, Some(10)), (5, 8), &rival);
        assert_eq!(allowed, [5, 2], "{rival:?}");
    }
}

#[test]
fn a_worker_that_misses_its_capacity_loses_only_that_period() {
    assert_eq!(period_of_start(8, &Order::Priority, Some(2)), Some(3));
}

#[test]
fn polls_that_use_up_the_quota_themselves_reserve_nothing_ahead_of_an_urgent_item() {
    let mut bench = spent_quota(10);
    bench.enqueue(with(item("api=true kind=polled n=2", "second"), |it| it.weight = Some(10)));
    let poll = request("polled", &Order::Priority, 0);
    let polls_for_an_hour = |bench: &mut Bench| {
        let mut started = Vec::new();
        for _ in 0..HOUR_MS / POLL_EVERY_MS {
            bench.logged.pass(POLL_EVERY_MS);
            started.extend(bench.take(poll.clone()).iter().map(|delivery| delivery.priority));
        }
        started
    };
    assert_eq!(polls_for_an_hour(&mut bench), [0]);
    bench.enqueue(with(item("api=true kind=polled n=3", "urgent"), |it| it.priority = Some(5)));
    assert_eq!(polls_for_an_hour(&mut bench), [5]);
}

#[test]
fn a_polled_heavy_item_reserves_after_lighter_ones_have_taken_a_short_window_at_once() {
    let mut bench = Bench::new(config());
    bench.rule_with("rate", "api=true", Limit::new(Some(4), Some(8_000)));
    bench.try_enqueue(vec![item("api=true kind=light", "light"); 100]);
    let mut workers = Workers::new(bench, vec![request("light", &Order::Priority, HOUR_MS); 5]);
    workers
        .bench
        .enqueue(with(item("api=true kind=polled", "polled"), |it| (it.weight, it.priority) = (Some(4), Some(1))));
    let started = (0..100).any(|_| {
        workers.bench.logged.pass(3_000);
        workers.receive();
        !workers.bench.take(request("polled", &Order::Priority, 0)).is_empty()
    });
    assert_eq!((started, workers.starts.len()), (true, 8));
}
