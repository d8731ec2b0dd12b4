//! The order of workers that wait in all partitions.

use futures_util::future::{join, join_all};
use willow_core::limiter::{CreateRule, Increment, Limit};
use willow_core::queue::Dequeue;
use willow_model::bugs::Bug;

use super::shop::*;
use crate::testing::queue::dequeue;
use crate::testing::{catches, sleep_ms};

/// Whether eight workers get items in the order in which they began to wait. Every other one loses its connection for so long.
async fn are_served_in_order(shop: &Shop, away_ms: Option<u64>) -> bool {
    let worker = async |number: u32| {
        sleep_ms(u64::from(number) * 100).await;
        let request = format!("worker {number}");
        let wait = || shop.try_run_as(&request, Dequeue { max_items: 1, lease_ms: Some(600_000), ..dequeue(60_000) });
        if let Some(away_ms) = away_ms.filter(|_| number.is_multiple_of(2)) {
            tokio::select! {
                biased;
                _ = wait() => unreachable!("there are no items yet"),
                () = sleep_ms(2_000) => {}
            }
            sleep_ms(away_ms).await;
        }
        let delivery = deliveries(wait().await.unwrap()).remove(0);
        shop.number_of(&delivery).await == number
    };
    let producer = async {
        sleep_ms(3_000 + away_ms.unwrap_or(0)).await;
        for number in 0..8 {
            sleep_ms(1_000).await;
            shop.run(enqueue([(number % 4, number)])).await;
        }
    };
    join(join_all((0..8).map(worker)), producer).await.0.into_iter().all(|is_in_order| is_in_order)
}

#[test]
fn items_under_no_global_limit_go_to_the_worker_that_waits_longest() {
    catches(&[], || async {
        let (_cluster, shop) = &partitioned(1, 4).await;
        shop.run(CreateRule { key_values: key_values("other=yes"), ..global(Limit::At(3)) }).await;
        shop.run(Increment { key_values: key_values("other=yes tenant=t1"), ..hold(1, 5_000) }).await;
        are_served_in_order(shop, None).await
    });
}

#[test]
fn failure_191_a_worker_that_reconnects_keeps_its_position_in_all_partitions() {
    for (nodes, away_ms) in [(1, 300), (3, 300), (3, 10_000)] {
        catches(&[Bug::CopyLosesPosition], || async move {
            let (_cluster, shop) = &partitioned(nodes, 4).await;
            are_served_in_order(shop, Some(away_ms)).await
        });
    }
}
