//! The shares of a tenant's limit, beside global limits and while the tenant moves.

use futures_util::future::join;
use willow_core::Outcome;
use willow_core::limiter::{CreateOverride, CreateRule, Increment, Limit, Selector};
use willow_core::queue::{self, Delivered, Delivery, Dequeue, Extend};

use super::shop::*;
use crate::testing::queue::{dequeue, queue};
use crate::testing::{catches, sleep_ms};

async fn take(shop: &Shop) -> Delivery {
    deliveries(shop.run(Dequeue { max_items: 1, lease_ms: Some(600_000), ..dequeue(20_000) }).await).remove(0)
}

/// Of the two slots of tenant 0, one is guaranteed to `team=o`.
async fn share(shop: &Shop) {
    shop.run(CreateRule { name: "tenant".into(), key_values: key_values("tenant=t0"), ..global(Limit::At(2)) }).await;
    let (rule, name) = (Selector::Name("tenant".into()), "own".into());
    shop.run(CreateOverride {
        rule,
        name,
        key_values: key_values("team=o"),
        limit: Limit::Unlimited,
        guarantee: Some(1),
        anchor: None,
    })
    .await;
}

/// Two borrowers fill the limit, more wait, and so does an item of the owner.
async fn lend(shop: &Shop) -> [Delivery; 2] {
    share(shop).await;
    shop.run(enqueue((1..5).map(|number| (0, number)))).await;
    let running = [take(shop).await, take(shop).await];
    let mut own = enqueue([(0, 9)]);
    own.items[0].key_values = key_values("tenant=t0 team=o");
    shop.run(own).await;
    running
}

async fn is_preempted(shop: &Shop, &Delivery { item, token, .. }: &Delivery) -> bool {
    let renewed = shop.run(Extend { queue: queue(), delivered: Delivered { item, token }, lease_ms: None }).await;
    matches!(renewed, Outcome::Queue(queue::Outcome::Extended { is_wanted_back: true, .. }))
}

#[test]
fn a_preemption_moves_with_its_item_and_costs_no_attempt() {
    catches(&[], || async {
        let (_cluster, shop) = &partitioned(1, 1).await;
        let [first, second] = lend(shop).await;
        assert!(is_preempted(shop, &first).await);
        shop.change(isolate(0)).await;
        assert!(!is_preempted(shop, &second).await);
        sleep_ms(31_000).await;
        shop.run(ack(&take(shop).await)).await;
        let again = take(shop).await;
        (again.item, again.attempt) == (first.item, 1)
    });
}

#[test]
fn an_owner_that_lacks_a_loan_preempts_once() {
    for window_ms in [None, Some(60_000)] {
        catches(&[], || async {
            let (_cluster, shop) = &partitioned(1, 1).await;
            shop.run(CreateRule { key_values: key_values("team=o"), ..global(Limit::new(Some(100), window_ms)) }).await;
            let [first, second] = lend(shop).await;
            is_preempted(shop, &first).await;
            sleep_ms(1_000).await;
            assert!(is_preempted(shop, &first).await && !is_preempted(shop, &second).await);
            shop.run(ack(&first)).await;
            take(shop).await.key_values.get("team").is_some()
        });
    }
}

#[test]
fn an_owner_that_a_full_global_limit_blocks_keeps_nothing_of_its_share() {
    catches(&[], || async {
        let (_cluster, shop) = &partitioned(1, 1).await;
        shop.change(isolate(0)).await;
        share(shop).await;
        shop.run(global(Limit::At(1))).await;
        shop.run(hold(1, 5_000)).await;
        let hold_of = |keys, wait_ms| shop.try_run(Increment { key_values: key_values(keys), ..hold(0, wait_ms) });
        let borrowers = async {
            sleep_ms(2_000).await;
            hold_of("tenant=t0", 0).await.is_ok() && hold_of("tenant=t0", 0).await.is_ok()
        };
        join(hold_of("tenant=t0 team=o pool=all", 10_000), borrowers).await.1
    });
}
