//! Under two limits that block in turn, what others get does not depend on the number of channels in a backlog.

use willow_core::{
    WaiterId,
    limiter::{Increment, Limit},
    queue::{Dequeue, Order},
};
use willow_model::bugs::{self, Bug};

use super::{
    contention::{Workers, add_share_of, limited_to, orders},
    polls::request,
};
use crate::support::{
    check_replay_and_restore, kv,
    queue::{data, item, with},
};

const TICK_MS: u64 = 50;
const BACKLOG: u32 = 200;

/// What competes with the backlog.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Rival {
    /// Its worker takes turns with those of the backlog.
    OtherSide,
    Urgent,
    Share,
    Hold,
}

/// The most items of the backlog that start in a row while the rival waits. Each has its own channel, and one of so many weights.
fn longest_run(rival: Rival, weights: u32, order: &Order) -> usize {
    let mean = u64::from(weights.div_ceil(2));
    let mut bench = limited_to(4 * mean);
    bench.rule_with("rate", "api=true", Limit::new(Some(8 * mean), Some(1000)));
    if rival == Rival::Share {
        add_share_of(&mut bench, "kind=rival", 2);
    }
    let backlog = |number: u32| {
        let new = item(&format!("pool=db api=true kind=big tenant=t{} n={number}", number % 7), "big");
        with(new, |it| it.weight = Some(1 + number * 5 % weights))
    };
    (0..BACKLOG).step_by(100).for_each(|from| drop(bench.try_enqueue((from..from + 100).map(backlog).collect())));
    let own_order = if rival == Rival::Urgent { Order::Priority } else { Order::Oldest };
    let requests: [Dequeue; 2] = [request("big", order, 3_600_000), request("rival", &own_order, 3_600_000)];
    let mut workers = Workers::new(bench, requests);
    let (mut ends, mut hold, mut run, mut longest) = (Vec::new(), None, 0, 0);
    for tick in 0..450_u64 {
        if tick >= 100 && hold.is_none() {
            hold = Some(add_rival(&mut workers, rival));
        }
        workers.bench.logged.pass(TICK_MS);
        workers.receive();
        let (due, later): (Vec<_>, _) = ends.into_iter().partition(|(at, _)| *at <= tick);
        ends = later;
        for (_, delivery) in due {
            workers.bench.ack(&delivery);
            workers.receive();
        }
        for delivery in std::mem::take(&mut workers.running) {
            if data(&delivery) == "rival" {
                (hold, run) = (None, 0);
            } else if hold.is_some() {
                run += 1;
            }
            ends.push((tick + 6 + delivery.token.revision.0 * 7 % 9, delivery));
        }
        longest = longest.max(run);
        if rival == Rival::Hold && hold.is_some_and(|waiter| waiter.is_none_or(|it| !workers.is_waiting(it))) {
            (hold, run) = (None, 0);
        }
    }
    check_replay_and_restore(&mut workers.bench.logged, weights.into());
    longest
}

/// Returns the waiter of a hold that has to wait.
fn add_rival(workers: &mut Workers, rival: Rival) -> Option<WaiterId> {
    let key_values = "pool=db api=true kind=rival tenant=r";
    if rival == Rival::Hold {
        let ((owner, within, costs), key_values) = (Default::default(), kv(key_values));
        let hold = Increment { key_values, amount: 1, hold_ttl_ms: Some(250), wait_ms: 600_000, owner, within, costs };
        return workers.increment(hold);
    }
    workers.bench.enqueue(with(item(key_values, "rival"), |it| it.priority = (rival == Rival::Urgent).then_some(10)));
    workers.receive();
    None
}

#[test]
fn others_get_their_turns_beside_many_channels_in_any_order() {
    for order in orders() {
        let run = longest_run(Rival::OtherSide, 1, &order);
        assert!(run <= 10, "{order:?}: {run}");
    }
}

#[test]
fn so_do_urgent_items_shares_and_holds_whatever_the_weights() {
    for rival in [Rival::OtherSide, Rival::Urgent, Rival::Share, Rival::Hold] {
        for weights in [1, 3, 19] {
            let run = longest_run(rival, weights, &Order::Priority);
            // Four of each weight can reserve.
            assert!(run <= if weights == 1 { 10 } else { 15 }, "{rival:?}, {weights} weights: {run}");
        }
    }
}

#[test]
fn failure_172_the_scenario_catches_a_claim_for_each_channel() {
    bugs::switch(Some(Bug::EachChannelReserves));
    let run = longest_run(Rival::Hold, 1, &Order::Priority);
    bugs::switch(None);
    assert!(run > 50, "{run}");
}
