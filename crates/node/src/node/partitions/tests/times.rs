//! A value moves between two groups whose clocks are an hour apart.

use willow_core::limiter::{CreateRule, Increment, Limit};
use willow_core::locker::{Acquire, QueryLocks};
use willow_core::partition::PlanChange;
use willow_core::queue::{self, Dequeue, Enqueue, GetItem, ItemState, NewItem, Timing};
use willow_core::{Outcome, Refusal};
use willow_model::Id;
use willow_model::bugs::Bug;

use super::shop::*;
use crate::GroupId;
use crate::runtime::clock::skewed::{HOUR_MS, no_skew, set_forward};
use crate::testing::queue::{dequeue, queue};
use crate::testing::{Cluster, catches, sleep_ms};

/// How long everything lasts.
const SPAN_MS: u64 = 10_000;
/// The most that a move may add.
const LATE_MS: u64 = 4_000;

/// Tenant 0 has the group 2. Only the group `on_time` is not behind the wall clock.
async fn apart(on_time: GroupId) -> (Cluster, Shop) {
    let cluster = Cluster::with(1, no_skew).await;
    let shop = Shop::create(&cluster).await;
    shop.change(resize(1)).await;
    shop.change(isolate(0)).await;
    set_forward(HOUR_MS);
    let group = cluster.node(1).inner.group(on_time).expect("the node has it");
    group.clock.observe(group.last_applied(), cluster.node(1).wall_clock_ms());
    (cluster, shop)
}

fn item(change: impl FnOnce(&mut NewItem)) -> Enqueue {
    let mut enqueue = enqueue([(0, 1)]);
    change(&mut enqueue.items[0]);
    enqueue
}

async fn add(shop: &Shop, enqueue: Enqueue) -> Id {
    let Outcome::Queue(queue::Outcome::Enqueued(added)) = shop.run(enqueue).await else { panic!("no enqueue") };
    added[0].as_ref().expect("it is added").item
}

async fn state(shop: &Shop, item: Id) -> ItemState {
    shop.read(GetItem { queue: queue(), item }).await.state
}

fn increment(name: &str, hold_ttl_ms: Option<u64>) -> Increment {
    Increment { key_values: key_values(&format!("tenant=t0 counter={name}")), hold_ttl_ms, ..hold(0, 0) }
}

fn limit(name: &str, per_ms: Option<u64>) -> CreateRule {
    CreateRule { limit: Limit::new(Some(1), per_ms), ..rate(name, &format!("tenant=t0 counter={name}"), 1) }
}

#[test]
fn failure_87_a_move_between_clocks_keeps_all_durations_and_due_times() {
    for on_time in [GroupId::DATA, GroupId(2)] {
        catches(&[Bug::TransferForgetsShift], || async move {
            let (cluster, shop) = apart(on_time).await;
            let (node, shop) = (cluster.node(1), &shop);
            shop.run(limit("held", None)).await;
            shop.run(limit("rate", Some(SPAN_MS))).await;

            let began_ms = node.wall_clock_ms();
            let leased = add(shop, item(|_| ())).await;
            shop.run(Dequeue { lease_ms: Some(SPAN_MS), ..dequeue(0) }).await;
            let delayed = add(shop, item(|item| item.delay_ms = SPAN_MS)).await;
            let expiring = add(shop, item(|item| item.expires_in_ms = Some(SPAN_MS))).await;
            let timing = Timing { due_ms: Some(began_ms + SPAN_MS), ..Timing::default() };
            let due = add(shop, item(|item| item.timing = Some(Box::new(timing)))).await;
            let keyed = || add(shop, item(|item| item.idempotency_key = Some("once".into())));
            let counted = || shop.try_run_as("once", increment("plain", None));
            let first: (Id, Result<Outcome, Refusal>) = (keyed().await, counted().await);
            let are_free = || async {
                [
                    shop.try_run(Acquire { ttl_ms: Some(SPAN_MS), ..lock(0, 0, 0) }).await.is_ok(),
                    shop.try_run(increment("held", Some(SPAN_MS))).await.is_ok(),
                    shop.try_run(increment("rate", None)).await.is_ok(),
                ]
            };
            assert_eq!(are_free().await, [true; 3]);
            let have_ended = || async {
                let [lock, hold, window] = are_free().await;
                [
                    lock,
                    hold,
                    window,
                    state(shop, leased).await != ItemState::InFlight,
                    state(shop, delayed).await != ItemState::Delayed,
                    state(shop, expiring).await != ItemState::Waiting,
                    state(shop, due).await != ItemState::Delayed,
                ]
            };

            shop.change(PlanChange::Rejoin(value(0))).await;
            sleep_ms(began_ms + SPAN_MS - 500 - node.wall_clock_ms()).await;
            let early = have_ended().await;
            sleep_ms(LATE_MS).await;
            let age_ms = shop.read(GetItem { queue: queue(), item: delayed }).await.age_ms;
            early == [false; 7]
                && have_ended().await == [true; 7]
                && (SPAN_MS - 500..SPAN_MS + LATE_MS).contains(&age_ms)
                && (keyed().await, counted().await) == first
        });
    }
}

#[test]
fn failure_152_ages_in_a_query_are_right_on_each_clock() {
    for on_time in [GroupId::DATA, GroupId(2)] {
        catches(&[], || async move {
            let (_cluster, shop) = apart(on_time).await;
            for tenant in [0, 1] {
                shop.run(Acquire { ttl_ms: Some(SPAN_MS), ..lock(tenant, 0, 0) }).await;
            }
            sleep_ms(3_000).await;
            let query = "@held_for_ms > 2000 and @held_for_ms < 60000".parse().expect("a query");
            shop.read(QueryLocks { query }).await.items.len() == 2
        });
    }
}
