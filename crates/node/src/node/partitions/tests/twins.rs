//! Attempts of one dequeue that overlap.

use futures_util::future::{join, join_all};
use willow_core::RequestId;
use willow_core::partition::PlanChange;
use willow_core::queue::{Ack, Dequeue, GetQueue};
use willow_model::bugs::Bug;

use super::shop::*;
use crate::testing::queue::{dequeue, queue};
use crate::testing::{Cluster, catches, sleep_ms};
use crate::{Caller, Proposed};

async fn send(cluster: &Cluster, shop: &Shop, (node, request): (u64, u32), wait_ms: u64) -> Proposed {
    let (take, request) =
        (Dequeue { lease_ms: Some(600_000), ..dequeue(wait_ms) }, RequestId::new(&format!("twin {request}")));
    cluster.node(node).propose_in(shop.space, take.into(), request, Caller::default()).await.unwrap()
}

/// Sends a request to these nodes, each a little later. Returns the answer if all have got the same one.
async fn twins(cluster: &Cluster, shop: &Shop, nodes: &[u64], request: u32, wait_ms: u64) -> Option<Vec<Ack>> {
    let attempt = |(position, node): (u32, u64)| async move {
        sleep_ms((position * (request % 5)).into()).await;
        let outcome = send(cluster, shop, (node, request), wait_ms).await.outcome().await.unwrap();
        deliveries(outcome).iter().map(ack).collect::<Vec<_>>()
    };
    let mut answers = join_all((0..).zip(nodes.iter().copied()).map(attempt)).await;
    answers.dedup();
    answers.pop().filter(|answer| answers.is_empty() && answer.len() == 1)
}

async fn in_flight(shop: &Shop) -> u64 {
    sleep_ms(200).await;
    shop.read(GetQueue { queue: queue() }).await.counts.in_flight
}

#[test]
fn failure_96_attempts_that_overlap_get_the_same_items() {
    for nodes in [&[1, 1][..], &[1, 2, 3]] {
        catches(&[Bug::TwinDequeueTakesTwice], || async {
            let (cluster, shop) = partitioned(3, 8).await;
            shop.run(enqueue((0..90).map(|number| (number % 3, number)))).await;
            for request in 0..20 {
                if twins(&cluster, &shop, nodes, request, u64::from(request % 2) * 1_000).await.is_none() {
                    return false;
                }
            }
            in_flight(&shop).await == 20
        });
    }
}

#[test]
fn waiting_attempts_that_several_partitions_serve_get_the_same_items() {
    catches(&[Bug::TwinDequeueTakesTwice], || async {
        let (cluster, shop) = partitioned(3, 1).await;
        // Each node hears first of the partition that it leads.
        for (tenant, node) in [(0, 2), (1, 3)] {
            shop.change(PlanChange::Isolate { value: value(tenant), nodes: vec![node] }).await;
        }
        for request in 0..4 {
            let add = async {
                sleep_ms(300).await;
                shop.run(enqueue([(0, 1), (1, 2)])).await;
            };
            let (Some(answer), _) = join(twins(&cluster, &shop, &[2, 3], request, 5_000), add).await else {
                return false;
            };
            assert_eq!(in_flight(&shop).await, 1);
            shop.run(answer[0].clone()).await;
            shop.run(ack(&deliveries(shop.run(dequeue(0)).await)[0])).await;
        }
        true
    });
}

#[test]
fn a_retry_takes_again_if_the_chosen_answer_reached_no_worker() {
    catches(&[], || async {
        let (cluster, shop) = partitioned(3, 4).await;
        shop.run(enqueue((0..40).map(|number| (number % 2, number)))).await;
        for request in 0..8 {
            drop(send(&cluster, &shop, (1, request), 0).await);
            assert_eq!(in_flight(&shop).await, u64::from(request));
            if request == 4 {
                shop.change(resize(7)).await;
            }
            assert!(twins(&cluster, &shop, &[2, 3], request, 0).await.is_some());
        }
        in_flight(&shop).await == 8
    });
}

#[test]
fn a_dequeue_that_got_nothing_can_be_retried_with_another_query() {
    catches(&[], || async {
        let (_cluster, shop) = partitioned(1, 4).await;
        let narrowed = |query: &str| Dequeue { query: query.parse().unwrap(), ..dequeue(100) };
        for request in (0..8).map(|number| format!("request {number}")) {
            let take = async |query| deliveries(shop.try_run_as(&request, narrowed(query)).await.unwrap());
            assert_eq!(take("pool = \"other\"").await, []);
            shop.run(enqueue([(0, 1), (1, 2)])).await;
            let taken = take("pool in [\"other\", \"all\"]").await;
            let repeated = take("pool in [\"other\", \"all\"]").await;
            assert_eq!((taken.len(), taken[0].item), (1, repeated[0].item));
        }
        in_flight(&shop).await == 8
    });
}
