//! Clients that disconnect. No other client uses their resources, and the leases are longer than the run. So if one of them got
//! something without a response, it is still there at the end.

use rand::RngExt;

use super::Caller;
use super::names::{LEFT, LEFT_COUNTER, LEFT_LOCKS};
use crate::history::{Action, Answer, HUNG_UP, Mode, Outcome};
use crate::scripts::{Actor, Call, Then, ok};

/// Longer than any run.
const LEASE_MS: u64 = 10 * 60 * 1000;

/// Requests something, and then leaves or releases it, until the time is up.
pub(super) async fn run(mut caller: Caller) {
    while caller.goes_on() {
        caller.think().await;
        match caller.rng().random_range(0..3) {
            0 => lock(&mut caller).await,
            1 => count(&mut caller).await,
            _ => take(&mut caller).await,
        }
    }
}

async fn lock(caller: &mut Caller) {
    let (lock, owner) = (caller.pick(&LEFT_LOCKS), caller.label());
    let locks = vec![(lock, Mode::Exclusive)];
    let action = Action::Acquire { locks, session: None, ttl_ms: LEASE_MS, wait_ms: wait(caller), owner };
    if let Some(Answer::Acquired { session, grants, .. }) = ask(caller, action).await {
        for grant in grants {
            let release = Action::Release { lock: grant.lock, session: session.clone(), token: Some(grant.token) };
            caller.call(release, Call::SAFE).await;
        }
    }
}

async fn count(caller: &mut Caller) {
    let (counter, amount) = (LEFT_COUNTER.to_owned(), caller.rng().random_range(1..=4));
    let action = Action::Increment { counter: counter.clone(), amount, hold_ttl_ms: None, wait_ms: wait(caller) };
    if ask(caller, action).await.is_some() {
        caller.call(Action::Decrement { counter, amount }, Call::SAFE).await;
    }
}

async fn take(caller: &mut Caller) {
    let (queue, data) = (LEFT.to_owned(), caller.label());
    let enqueue = Action::Enqueue { queue: queue.clone(), channel: LEFT.to_owned(), data, updatable: false };
    // In half of the cases, the client waits before there is an item.
    if caller.chance(50) {
        caller.call(enqueue, Call::SAFE).await;
    } else {
        let mut other = caller.other();
        crate::time::spawn(async move {
            other.think().await;
            other.call(enqueue, Call::SAFE).await;
        });
    }
    let action = Action::Dequeue { queue: queue.clone(), max_items: 1, lease_ms: LEASE_MS, wait_ms: wait(caller) };
    if let Some(Answer::Delivered(deliveries)) = ask(caller, action).await {
        for delivery in deliveries {
            let ack = Action::Ack { queue: queue.clone(), item: delivery.item, token: delivery.token };
            caller.call(ack, Call::SAFE).await;
        }
    }
}

/// Returns what it got. If it disconnected after the response was written, the grant is still there. Usually, it is released
/// later. Otherwise, there would soon be nothing left to ask for.
async fn ask(caller: &mut Caller, action: Action) -> Option<Answer> {
    let call = leaves(caller);
    let outcome = caller.call(action.clone(), call).await;
    let is_ended_later = matches!(&outcome, Outcome::Unknown(reason) if reason == HUNG_UP) && caller.chance(90);
    let us = caller.rng().random_range(0..200_000);
    caller.pause_us(us).await;
    ok(outcome).or_else(|| if is_ended_later { caller.unread(&action) } else { None })
}

fn wait(caller: &mut Caller) -> u64 {
    if caller.chance(40) { 0 } else { caller.rng().random_range(300..2000) }
}

/// Most clients disconnect: many of them when the response is due, others while they wait.
fn leaves(caller: &mut Caller) -> Call {
    let most_us = if caller.chance(50) { 6_000 } else { 1_200_000 };
    let abandon_us = caller.chance(75).then(|| caller.rng().random_range(300..most_us));
    let then = match caller.rng().random_range(0..100) {
        0..50 => Then::Gone,
        50..75 => Then::Back(caller.rng().random_range(1_000..2_000_000)),
        _ => Then::Cancel,
    };
    Call { safe: caller.chance(75), abandon_us, then }
}
