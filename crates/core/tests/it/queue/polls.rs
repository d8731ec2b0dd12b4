//! Workers that only poll get the capacity that is due to them, and keep little of it idle.

use willow_core::{
    Outcome,
    limiter::{Increment, Limit},
    queue::{Dequeue, NewItem, Order},
};
use willow_model::bugs::{self, Bug};
use willow_query::Query;

use super::{
    contention::{Workers, add_share, add_share_of, deliveries_of, limited_to, orders},
    contention_model::leave_overdue_poll,
};
use crate::support::{
    check_replay_and_restore, kv,
    queue::{Bench, config, data, dequeue, item, with},
};

pub(super) fn request(kind: &str, order: &Order, wait_ms: u64) -> Dequeue {
    Dequeue { order: order.clone(), lease_ms: Some(3_600_000), ..dequeue(&format!("kind = \"{kind}\""), 1, wait_ms) }
}

fn poll(kind: &str) -> Dequeue {
    request(kind, &Order::Priority, 0)
}

fn add_light(bench: &mut Bench, count: usize) {
    bench.try_enqueue(vec![item("pool=db api=true kind=light tenant=l", "light"); count]);
}

fn hold(amount: u64) -> Increment {
    let (owner, within, costs) = Default::default();
    Increment { key_values: kv("pool=db"), amount, hold_ttl_ms: Some(250), wait_ms: 0, owner, within, costs }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Polled {
    Heavy,
    Share,
    TwoLimits,
    /// Likewise, but it expires at once.
    Expiring,
}

/// How light items start that keep a limit of 3 full.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Others {
    Wait,
    Poll,
}

/// The number of light items that end before the polled one starts, at most 100.
fn ended_before(polled: Polled, others: Others, order: &Order) -> usize {
    ended_until(polled, others, order, |bench| !bench.take(request("polled", order, 0)).is_empty())
}

pub(super) fn ended_until(
    polled: Polled,
    others: Others,
    order: &Order,
    mut has_started: impl FnMut(&mut Bench) -> bool,
) -> usize {
    let mut bench = limited_to(3);
    bench.rule("api", "api=true", 3);
    add_share(&mut bench, "own=true");
    add_light(&mut bench, 3);
    let mut running = bench.take(Dequeue { max_items: 3, ..poll("light") });
    let has_two_limits = matches!(polled, Polled::TwoLimits | Polled::Expiring);
    let keys = format!("pool=db kind=polled tenant=p own={} api={has_two_limits}", polled == Polled::Share);
    let first = with(item(&keys, "polled"), |it| it.weight = Some(if polled == Polled::Heavy { 3 } else { 1 }));
    bench.enqueue(NewItem { expires_in_ms: (polled == Polled::Expiring).then_some(1), ..first });
    add_light(&mut bench, 200);
    let mut workers = Workers::new(bench, (others == Others::Wait).then(|| request("light", order, 3_600_000)));
    for ended in 0..100 {
        if has_started(&mut workers.bench) {
            check_replay_and_restore(&mut workers.bench.logged, ended as u64);
            return ended;
        }
        workers.bench.logged.pass(500);
        workers.bench.ack(&running.remove(0));
        workers.receive();
        running.append(&mut workers.running);
        if others == Others::Poll {
            running.extend(workers.bench.take(request("light", order, 0)));
        }
    }
    100
}

#[test]
fn a_polled_item_starts_although_others_take_each_slot_at_once() {
    for (order, others) in
        orders().into_iter().flat_map(|order| [Others::Wait, Others::Poll].map(|it| (order.clone(), it)))
    {
        assert_eq!(ended_before(Polled::Share, others, &order), 1, "{order:?}, {others:?}");
        assert_eq!(ended_before(Polled::Heavy, others, &order), 4, "{order:?}, {others:?}");
        let ended = ended_before(Polled::TwoLimits, others, &order);
        assert!(ended <= 11, "{order:?}: {ended}");
    }
}

#[test]
fn a_poll_is_served_although_its_first_channel_is_a_new_one_each_time() {
    let newest_first = Order::By("order by n desc".parse::<Query>().expect("a query").order_by);
    let orders = orders().into_iter().chain([newest_first]);
    for (order, others) in orders.flat_map(|order| [Others::Wait, Others::Poll].map(|it| (order.clone(), it))) {
        let mut number = 0;
        let ended = ended_until(Polled::TwoLimits, others, &order, |bench| {
            number += 1;
            let keys = format!("pool=db kind=polled tenant=p n={number}");
            bench.enqueue(with(item(&keys, "newer"), |it| it.priority = Some(number)));
            !bench.take(request("polled", &order, 0)).is_empty()
        });
        assert!(ended <= if order == Order::Random { 15 } else { 12 }, "{order:?}, {others:?}: {ended}");
    }
}

/// Asks for one item while there is another one under no limit. True if it gets the limited one.
fn asks_while_busy(bench: &mut Bench, request: &Dequeue) -> bool {
    bench.enqueue(item("kind=polled tenant=free", "free"));
    let deliveries = bench.take(request.clone());
    bench.ack(&deliveries[0]);
    data(&deliveries[0]) == "polled"
}

#[test]
fn a_worker_that_always_finds_other_work_gets_its_limited_item() {
    let prefetch = Dequeue { is_prefetch: true, ..poll("polled") };
    for request in [poll("polled"), request("polled", &Order::Priority, 60_000), prefetch] {
        for others in [Others::Wait, Others::Poll] {
            let ended = [Polled::Share, Polled::Heavy, Polled::TwoLimits]
                .map(|polled| ended_until(polled, others, &Order::Priority, |bench| asks_while_busy(bench, &request)));
            assert!(ended[0] == 1 && ended[1] == 4 && ended[2] <= 12, "{request:?}, {others:?}: {ended:?}");
        }
    }
}

#[test]
fn a_worker_whose_long_waits_soon_end_with_other_work_gets_its_limited_item() {
    let asks = |bench: &mut Bench| {
        let reply = bench.apply(request("polled", &Order::Priority, 60_000));
        let Ok(Outcome::Waiting(waiter)) = reply else { return !deliveries_of(reply).is_empty() };
        bench.logged.pass(30);
        bench.enqueue(item("kind=polled tenant=free", "free"));
        let at = bench.logged.resolved.iter().position(|(id, _)| *id == waiter).expect("it is served");
        let deliveries = deliveries_of(bench.logged.resolved.remove(at).1);
        data(&deliveries[0]) == "polled"
    };
    for others in [Others::Wait, Others::Poll] {
        let ended =
            [Polled::Share, Polled::Heavy, Polled::TwoLimits].map(|it| ended_until(it, others, &Order::Priority, asks));
        assert!(ended[0] == 1 && ended[1] == 4 && ended[2] <= 12, "{others:?}: {ended:?}");
    }
}

/// Also if the request waits, or its search takes several entries.
pub(super) fn gets_item(bench: &mut Bench, request: &Dequeue) -> bool {
    let reply = bench.apply(request.clone());
    let Ok(Outcome::Waiting(waiter)) = reply else { return !deliveries_of(reply).is_empty() };
    let at = (0..100).find_map(|_| {
        bench.logged.pass(51);
        bench.logged.resolved.iter().position(|(id, _)| *id == waiter)
    });
    !deliveries_of(bench.logged.resolved.remove(at.expect("it has timed out")).1).is_empty()
}

#[test]
fn a_worker_that_pauses_between_short_waits_or_prefetches_gets_its_item() {
    for request in [request("polled", &Order::Priority, 50), Dequeue { is_prefetch: true, ..poll("polled") }] {
        let asks = |bench: &mut Bench| gets_item(bench, &request);
        let ended = [Polled::Share, Polled::Heavy, Polled::TwoLimits]
            .map(|it| ended_until(it, Others::Wait, &Order::Priority, asks));
        assert!(ended[0] == 1 && ended[1] == 4 && ended[2] <= 12, "{request:?}: {ended:?}");
    }
}

#[test]
fn a_reservation_from_a_short_wait_is_renewed_if_it_was_ready_in_the_pause() {
    for order in orders() {
        let mut bench = limited_to(2);
        add_light(&mut bench, 2);
        let running = bench.take(Dequeue { max_items: 2, ..poll("light") });
        bench.enqueue(with(item("pool=db kind=polled tenant=p", "heavy"), |it| it.weight = Some(2)));
        add_light(&mut bench, 100);
        let mut workers = Workers::new(bench, [request("light", &order, 3_600_000)]);
        workers.running = running;
        // One light item ends during each wait, and one during each pause.
        let requests = (1..25).find(|_| {
            workers.take_or_wait(request("polled", &order, 1500));
            for _ in 0..2 {
                workers.bench.logged.pass(750);
                if !workers.running.is_empty() {
                    let done = workers.running.remove(0);
                    workers.bench.ack(&done);
                }
                workers.receive();
                workers.bench.logged.pass(800);
                workers.receive();
            }
            workers.starts.iter().any(|it| it == "heavy")
        });
        assert!(requests.is_some_and(|requests| requests <= 4), "{order:?}: {requests:?}");
    }
}

#[test]
fn polled_items_that_another_limit_blocks_neither_reserve_nor_hide_others() {
    let mut bench = limited_to(3);
    bench.rule("customers", "customer=*", 3);
    let full = Increment { key_values: kv("customer=full"), hold_ttl_ms: Some(3_600_000), ..hold(3) };
    bench.apply(full).expect("it has capacity");
    add_light(&mut bench, 3);
    let mut running = bench.take(Dequeue { max_items: 3, ..poll("light") });
    let heavy = |keys: &str, data| with(item(&format!("pool=db kind=polled {keys}"), data), |it| it.weight = Some(3));
    bench.try_enqueue((0..100).map(|number| heavy(&format!("customer=full n={number}"), "blocked")).collect());
    bench.enqueue(heavy("customer=other", "healthy"));
    add_light(&mut bench, 400);
    let mut started_in = None;
    for round in 0..300 {
        if let [healthy] = &bench.take(poll("polled"))[..] {
            started_in = Some(round);
            bench.ack(healthy);
        }
        running.pop().iter().for_each(|done| bench.ack(done));
        running.extend(bench.take(Dequeue { max_items: 3, ..poll("light") }));
        bench.logged.pass(100);
    }
    assert!(started_in.is_some_and(|round| round < 30), "{started_in:?}");
    assert_eq!(running.len(), 3, "nothing is reserved");
}

#[test]
fn thousands_of_them_delay_a_heavy_item_only_briefly() {
    for (pattern, most_rounds) in [("customer=* kind=*", 6), ("customer=*", 40)] {
        let mut bench = limited_to(3);
        bench.rule("customers", pattern, 3);
        bench
            .apply(Increment { key_values: kv("customer=full kind=polled"), hold_ttl_ms: Some(3_600_000), ..hold(3) })
            .expect("it has capacity");
        add_light(&mut bench, 400);
        let mut running = bench.take(Dequeue { max_items: 3, ..poll("light") });
        let heavy = |keys: &str| {
            with(item(&format!("pool=db kind=polled {keys}"), "heavy"), |it| {
                (it.weight, it.priority) = (Some(3), Some(1))
            })
        };
        for part in 0..30 {
            bench.try_enqueue((0..100).map(|number| heavy(&format!("customer=full part={part} n={number}"))).collect());
            assert!(bench.take(poll("polled")).is_empty());
        }
        bench.enqueue(heavy("customer=other"));
        let started_in = (0..300).position(|_| {
            running.pop().iter().for_each(|done| bench.ack(done));
            running.extend(bench.take(Dequeue { max_items: 3, ..poll("light") }));
            gets_item(&mut bench, &poll("polled"))
        });
        assert!(started_in.is_some_and(|round| round <= most_rounds), "{pattern}: {started_in:?}");
    }
}

#[test]
fn a_reservation_under_a_limit_that_stays_in_use_keeps_no_other_limit_idle() {
    let mut bench = limited_to(3);
    bench.rule("customers", "customer=*", 3);
    let lasting = || Increment { key_values: kv("customer=a"), hold_ttl_ms: Some(3_600_000), ..hold(1) };
    bench.enqueue(with(item("pool=db customer=a kind=polled", "heavy"), |it| it.weight = Some(3)));
    for _ in 0..2 {
        bench.apply(lasting()).expect("it has capacity");
        assert!(bench.take(poll("polled")).is_empty());
    }
    bench.apply(lasting()).expect_err("the rest is reserved");
    add_light(&mut bench, 300);
    for round in 0..300 {
        let [light] = &bench.take(poll("light"))[..] else { panic!("idle in round {round}") };
        bench.ack(light);
        assert!(bench.take(poll("polled")).is_empty());
        bench.logged.pass(100);
    }
    check_replay_and_restore(&mut bench.logged, 6);
}

#[test]
fn a_busy_pool_reserves_nothing_against_itself() {
    let mut bench = limited_to(1);
    bench.try_enqueue(vec![item("pool=db kind=polled n=1", "polled"); 2]);
    let running = bench.take(poll("polled"));
    assert!((0..30).all(|_| !asks_while_busy(&mut bench, &poll("polled"))));
    bench.enqueue(with(item("pool=db kind=polled n=2", "urgent"), |it| it.priority = Some(1)));
    bench.ack(&running[0]);
    assert_eq!(bench.take(poll("polled")).iter().map(data).collect::<Vec<_>>(), ["urgent"]);
}

#[test]
fn failure_168_the_scenario_catches_capacity_that_is_gone_before_each_poll() {
    bugs::switch(Some(Bug::NothingKeptForPolls));
    let ended = [Polled::Heavy, Polled::Share].map(|polled| ended_before(polled, Others::Poll, &Order::Priority));
    bugs::switch(None);
    assert_eq!(ended, [100, 100]);
}

#[test]
fn a_polled_heavy_item_starts_among_holds() {
    let mut bench = limited_to(3);
    bench.apply(hold(1)).expect("it has capacity");
    bench.enqueue(with(item("pool=db kind=heavy", "heavy"), |it| it.weight = Some(3)));
    let started = (0..10).position(|_| {
        bench.logged.pass(200);
        let _may_be_refused = bench.apply(hold(1));
        bench.logged.pass(1);
        !bench.take(poll("heavy")).is_empty()
    });
    assert_eq!(started, Some(3));
}

#[test]
fn a_polled_item_starts_among_holds_that_keep_waiting() {
    let mut workers = Workers::new(limited_to(1), []);
    let waiting = || Increment { wait_ms: 600_000, ..hold(1) };
    for _ in 0..3 {
        workers.increment(waiting());
    }
    workers.bench.enqueue(item("pool=db kind=polled", "polled"));
    let started = (0..40).position(|_| {
        workers.bench.logged.pass(251);
        workers.increment(waiting());
        !workers.bench.take(poll("polled")).is_empty()
    });
    assert!(started.is_some_and(|polls| (10..15).contains(&polls)), "{started:?}");
    check_replay_and_restore(&mut workers.bench.logged, 4);
}

/// One of three slots is kept for the poll of a share, and two are in use by light items.
fn with_kept_slot(mut bench: Bench) -> (Workers, Vec<willow_core::queue::Delivery>) {
    add_share(&mut bench, "kind=own");
    add_light(&mut bench, 200);
    let mut workers = Workers::new(bench, [request("light", &Order::Priority, 3_600_000)]);
    workers.bench.enqueue(item("pool=db kind=own", "own"));
    assert!(workers.bench.take(poll("own")).is_empty());
    let mut running = std::mem::take(&mut workers.running);
    workers.bench.ack(&running.remove(0));
    workers.receive();
    assert_eq!(workers.starts.len(), 3, "the slot is kept");
    (workers, running)
}

#[test]
fn others_get_the_capacity_beside_what_is_kept() {
    let (mut workers, running) = with_kept_slot(limited_to(3));
    let denied = workers.bench.apply(hold(1)).expect_err("the slot is kept");
    assert!(format!("{denied:?}").contains("waiting: 1"), "{denied:?}");
    check_replay_and_restore(&mut workers.bench.logged, 1);
    running.iter().for_each(|delivery| workers.bench.ack(delivery));
    workers.receive();
    assert_eq!(workers.running.len(), 2);
    assert_eq!(workers.bench.take(poll("own")).iter().map(data).collect::<Vec<_>>(), ["own"]);
}

#[test]
fn a_worker_that_comes_too_rarely_keeps_capacity_idle_only_once() {
    assert_eq!([false, true].map(|is_busy| idle_rounds(is_busy, 1).len()), [0, 0]);
}

#[test]
fn an_explanation_says_that_a_poll_is_overdue() {
    let (mut workers, _running) = with_kept_slot(limited_to(3));
    let is_overdue = |bench: &Bench| bench.explain("pool=db kind=own").expect("a channel").is_poll_overdue;
    assert!(!is_overdue(&workers.bench));
    (0..30).for_each(|_| workers.bench.logged.pass(1000));
    assert!(is_overdue(&workers.bench));
    workers.bench.wait(request("own", &Order::Priority, 60_000));
    assert!(!is_overdue(&workers.bench));
}

#[test]
fn a_worker_that_polls_twice_and_then_stays_away_keeps_capacity_idle_ever_more_rarely() {
    assert_eq!([false, true].map(|is_busy| idle_rounds(is_busy, 2)), [[10, 31], [10, 31]]);
}

/// The rounds of 30 s in which a slot is kept for a worker that asks so often in a row, after the first one.
fn idle_rounds(is_busy: bool, requests: usize) -> Vec<usize> {
    let (mut workers, mut running) = with_kept_slot(limited_to(3));
    let mut idle = Vec::new();
    for _ in 0..33 {
        (0..30).for_each(|_| workers.bench.logged.pass(1000));
        workers.receive();
        running.append(&mut workers.running);
        assert_eq!(running.len(), 3, "it has lapsed");
        for _ in 0..requests {
            workers.bench.logged.pass(1000);
            if is_busy {
                workers.bench.enqueue(item("kind=own tenant=free", "free"));
            }
            let taken = workers.bench.take(request("own", &Order::Priority, if is_busy { 60_000 } else { 0 }));
            assert!(taken.iter().all(|delivery| data(delivery) == "free"));
        }
        workers.bench.ack(&running.remove(0));
        workers.receive();
        idle.push(workers.running.is_empty());
    }
    check_replay_and_restore(&mut workers.bench.logged, 2);
    (0..idle.len()).filter(|at| idle[*at]).collect()
}

/// Runs for five minutes, in which each of `slow` workers `polls` so often a period, a second apart, for an item that needs the
/// whole limit. Returns the seconds without a light item in flight. `each_second` is the request of another worker.
fn idle_seconds((slow, period, polls): (u64, u64, u64), mut each_second: impl FnMut(&mut Bench, u64)) -> usize {
    let mut bench = limited_to(3);
    add_share(&mut bench, "own=true");
    add_light(&mut bench, 400);
    let mut workers = Workers::new(bench, [request("light", &Order::Priority, 3_600_000)]);
    for number in 0..slow {
        workers.bench.enqueue(with(item(&format!("pool=db kind=slow{number}"), "heavy"), |it| {
            (it.weight, it.priority) = (Some(3), Some(1))
        }));
    }
    let is_idle = |second: &u64| {
        workers.bench.logged.pass(1000);
        for number in (0..slow).filter(|number| (second + period - number * period / slow) % period < polls) {
            workers.bench.take(poll(&format!("slow{number}"))).iter().for_each(|it| workers.bench.ack(it));
        }
        each_second(&mut workers.bench, *second);
        workers.receive();
        if !workers.running.is_empty() {
            let done = workers.running.remove(0);
            workers.bench.ack(&done);
        }
        workers.receive();
        workers.running.is_empty()
    };
    let idle = (0..300).filter(is_idle).count();
    check_replay_and_restore(&mut workers.bench.logged, period);
    idle
}

#[test]
fn failure_177_many_workers_that_come_too_rarely_keep_a_limit_idle_only_once() {
    for pollers in [(20, 30, 1), (12, 100, 1), (60, 60, 1), (20, 30, 2), (20, 30, 3), (12, 100, 5), (20, 60, 8)] {
        let idle = idle_seconds(pollers, |_, _| {});
        assert!(idle <= 21, "{pollers:?}: {idle}");
    }
    let idle = idle_seconds((20, 120, 30), |_, _| {});
    assert!(idle <= 75, "each of the first few has stayed for longer than was asked: {idle}");
    bugs::switch(Some(Bug::SlowPollsReserveAgain));
    let idle = idle_seconds((12, 100, 1), |_, _| {});
    bugs::switch(None);
    assert!(idle > 60, "{idle}");
}

#[test]
fn a_worker_that_comes_back_in_time_reserves_beside_slow_ones() {
    let newest_first = Order::By("order by n desc".parse::<Query>().expect("a query").order_by);
    let cases = [
        ("own=true", 1, Order::Priority, 10, 30),
        ("own=false", 3, Order::Priority, 10, 30),
        ("own=false", 1, Order::Priority, 10, 130),
        ("own=false", 1, newest_first, 1, 30),
    ];
    for ((keys, weight, order, every, within), polls) in
        cases.into_iter().flat_map(|case| [1, 3].map(|polls| (case.clone(), polls)))
    {
        let mut started = None;
        idle_seconds((20, 30, polls), |bench, second| {
            if started.is_some() || second < 60 || second % every > 0 {
                return;
            }
            if second == 60 || order != Order::Priority {
                let keys = format!("pool=db kind=prompt {keys} n={second}");
                bench.enqueue(with(item(&keys, "prompt"), |it| (it.weight, it.priority) = (Some(weight), Some(1))));
            }
            if let [delivery] = &bench.take(request("prompt", &order, 0))[..] {
                bench.ack(delivery);
                started = Some(second - 60);
            }
        });
        assert!(
            started.is_some_and(|after| after <= within + 30 * (polls - 1)),
            "{keys}, weight {weight}, {order:?}, {polls}: {started:?}"
        );
    }
}

#[test]
fn the_time_that_a_worker_is_away_counts_from_the_end_of_its_wait() {
    for (wait, pause) in [(7, 9), (8, 8), (9, 7), (9, 9), (14, 9), (25, 9)] {
        let mut bench = limited_to(4);
        leave_overdue_poll(&mut bench, 4);
        add_light(&mut bench, 200);
        let mut workers = Workers::new(bench, [request("light", &Order::Priority, 3_600_000)]);
        let heavy = with(item("pool=db kind=polled", "heavy"), |it| (it.weight, it.priority) = (Some(4), Some(1)));
        workers.bench.enqueue(heavy);
        // One light item ends during each wait, and the last two in the pause after that.
        for ended_in_pause in [0, 2] {
            assert!(workers.take_or_wait(request("polled", &Order::Priority, wait * 1000)));
            for (ended, seconds) in [(1, wait + 1), (ended_in_pause, pause - 1)] {
                for done in workers.running.drain(..ended).collect::<Vec<_>>() {
                    workers.bench.ack(&done);
                }
                (0..seconds).for_each(|_| workers.bench.logged.pass(1000));
                workers.receive();
            }
        }
        assert_eq!(workers.starts.len(), 4, "waits for {wait} s, pauses for {pause} s");
        assert_eq!(workers.bench.take(poll("polled")).iter().map(data).collect::<Vec<_>>(), ["heavy"]);
        check_replay_and_restore(&mut workers.bench.logged, wait);
    }
}

/// Whether a heavy item starts whose worker has waited for long, and is away when the last light one ends.
fn starts_after_long_wait(end: &str) -> bool {
    let mut bench = limited_to(2);
    add_light(&mut bench, 2);
    let running = bench.take(Dequeue { max_items: 2, ..poll("light") });
    bench.enqueue(with(item("pool=db kind=polled", "heavy"), |it| it.weight = Some(2)));
    add_light(&mut bench, 10);
    bench.wait(request("polled", &Order::Priority, if end == "times out" { 25_000 } else { 60_000 }));
    let wait = bench.logged.last_request.expect("a dequeue");
    bench.wait(request("light", &Order::Priority, 3_600_000));
    bench.ack(&running[0]);
    (0..25).for_each(|_| bench.logged.pass(1000));
    match end {
        "gets another item" => drop(bench.enqueue(item("kind=polled tenant=free", "free"))),
        "is cancelled" => assert!(bench.logged.cancel(wait)),
        _ => {}
    }
    bench.ack(&running[1]);
    (0..9).for_each(|_| bench.logged.pass(1000));
    check_replay_and_restore(&mut bench.logged, 1);
    !bench.take(poll("polled")).is_empty()
}

#[test]
fn failure_186_the_end_of_a_long_wait_counts_as_a_poll() {
    let ends = ["times out", "gets another item", "is cancelled"];
    assert_eq!(ends.map(starts_after_long_wait), [true; 3]);
    bugs::switch(Some(Bug::AnsweredWorkerLosesTurn));
    let starts = ends.map(starts_after_long_wait);
    bugs::switch(None);
    assert_eq!(starts, [false; 3]);
}

#[test]
fn a_polled_heavy_item_starts_under_a_rate_limit_that_others_use_up() {
    let mut bench = Bench::new(config());
    bench.rule_with("db", "pool=db", Limit::new(Some(5), Some(1000)));
    add_light(&mut bench, 2);
    assert_eq!(bench.take(Dequeue { max_items: 2, ..poll("light") }).len(), 2);
    bench.enqueue(with(item("pool=db kind=heavy", "heavy"), |it| it.weight = Some(5)));
    add_light(&mut bench, 200);
    let mut workers = Workers::new(bench, [request("light", &Order::Priority, 3_600_000)]);
    let started = (0..50).any(|_| {
        (0..3).for_each(|_| workers.bench.logged.pass(100));
        workers.receive();
        !workers.bench.take(poll("heavy")).is_empty()
    });
    assert!(started && workers.starts.len() <= 15, "{}", workers.starts.len());
    check_replay_and_restore(&mut workers.bench.logged, 3);
}

/// Whether such a claim is ready depends on its being in the wait queue, where it hides a hold that is within the guarantee.
#[test]
fn capacity_is_kept_for_an_item_beyond_its_guarantee_ahead_of_a_hold_of_its_share() {
    let mut bench = limited_to(4);
    add_share_of(&mut bench, "own=true", 2);
    let own_hold = || Increment { key_values: kv("pool=db own=true"), hold_ttl_ms: Some(600_000), ..hold(1) };
    bench.apply(own_hold()).expect("it has capacity");
    add_light(&mut bench, 4);
    let running = bench.take(Dequeue { max_items: 3, ..poll("light") });
    bench.enqueue(with(item("pool=db own=true kind=heavy", "heavy"), |it| it.weight = Some(2)));
    assert!(bench.take(poll("heavy")).is_empty());
    bench.ack(&running[0]);
    bench.apply(Increment { hold_ttl_ms: Some(600_000), ..hold(1) }).expect("it passes the item");
    assert!(bench.take(poll("heavy")).is_empty());
    let mut workers = Workers::new(bench, []);
    workers.increment(Increment { wait_ms: 600_000, ..own_hold() });
    running[1..].iter().for_each(|delivery| workers.bench.ack(delivery));
    workers.receive();
    assert_eq!((workers.bench.take(poll("heavy")).len(), workers.waiting_increments()), (1, 1));
    check_replay_and_restore(&mut workers.bench.logged, 5);
}
