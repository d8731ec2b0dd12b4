//! A healthy partition while the home has only one replica left.

use willow_core::limiter::{self, Limit};
use willow_core::locker::{self, Acquire, CreateSession};
use willow_core::partition::PlanChange;
use willow_core::queue::{Dequeue, GetIsolatedQueues};
use willow_core::{Command, Outcome, RequestId};
use willow_model::bugs::Bug;

use super::shop::*;
use crate::net::wire::SpaceRead;
use crate::testing::queue::dequeue;
use crate::testing::{Cluster, catches, sleep_ms, until};
use crate::{Caller, GroupId, NodeId, ProposeError, Unavailable};

/// The home is on the nodes 1 to 3, and the request `old` is from before the partitioning.
async fn with_one_partition() -> (Cluster, Shop) {
    let cluster = Cluster::of(5).await;
    let shop = Shop::create(&cluster).await;
    let moving = cluster.node(1).isolate_space("shop", &[1, 2, 3].map(NodeId), None).await.unwrap();
    until("it has moved", || cluster.hosts(GroupId(moving.moving_to.unwrap())) == [1, 2, 3]).await;
    shop.try_run_as("old", enqueue([(0, 1)])).await.unwrap();
    shop.change(resize(1)).await;
    (cluster, shop)
}

/// Tenant 0 moves to the nodes 3 to 5, and 1 and 2 fail. Node 5 restarts, so it has no map, and no replica of the home.
async fn lose_home(cluster: &mut Cluster, shop: &Shop) {
    shop.change(PlanChange::Isolate { value: value(0), nodes: vec![3, 4, 5] }).await;
    sleep_ms(10_000).await;
    for id in [5, 1, 2] {
        shop.crash(cluster, id).await;
    }
    shop.restart(cluster, 5).await;
    sleep_ms(10_000).await;
}

/// One attempt.
async fn send(
    cluster: &Cluster,
    shop: &Shop,
    (node, request): (u64, &str),
    command: Command,
) -> Result<Outcome, ProposeError> {
    cluster
        .node(node)
        .propose_in(shop.space, command, RequestId::new(request), Caller::default())
        .await?
        .outcome()
        .await
}

#[test]
fn failure_258_a_partition_serves_while_the_home_has_no_majority() {
    catches(&[Bug::PartitionsNeedHome], || async {
        let (mut cluster, shop) = with_one_partition().await;
        // The map of this node is outdated afterwards.
        send(&cluster, &shop, (4, "early"), lock(0, 0, 0).into()).await.unwrap();
        lose_home(&mut cluster, &shop).await;
        for node in [5, 4, 3] {
            if send(&cluster, &shop, (node, &format!("at {node}")), lock(0, node as u32, 0).into()).await.is_err() {
                return false;
            }
        }
        let read = SpaceRead { space: shop.space, read: GetIsolatedQueues.into(), seed: 0, is_stale: false };
        assert!(matches!(cluster.node(4).read_in(read).await, Ok(Ok(_))), "queries of counters need this");
        let retried = send(&cluster, &shop, (4, "old"), enqueue([(0, 1)]).into()).await;
        assert!(retried.is_err(), "only the home can replay it: {retried:?}");
        true
    });
}

#[test]
fn failure_261_a_loan_that_nobody_can_give_is_an_outage_and_no_full_limit() {
    catches(&[Bug::MissingLenderLooksLikeLimit], || async {
        let (mut cluster, shop) = with_one_partition().await;
        shop.run(global(Limit::At(100))).await;
        shop.run(rate("all", "via=gateway", 100)).await;
        lose_home(&mut cluster, &shop).await;
        let poll = Dequeue { query: r#"tenant = "t0""#.parse().unwrap(), ..dequeue(0) };
        for (request, command) in [("hold", hold(0, 0).into()), ("check", check(0).into()), ("poll", poll.into())] {
            let answer = send(&cluster, &shop, (4, request), command).await;
            if !matches!(answer, Err(ProposeError::Unavailable(Unavailable::NoLeader))) {
                return false;
            }
        }
        true
    });
}

#[test]
fn failure_263_one_healthy_partition_tells_who_may_see_a_rule() {
    catches(&[], || async {
        let (mut cluster, shop) = with_one_partition().await;
        let Outcome::Limit(limiter::Outcome::Rule(rule)) = shop.run(rate("all", "via=gateway", 100)).await else {
            panic!("a rule");
        };
        shop.change(PlanChange::Isolate { value: value(1), nodes: vec![1] }).await;
        lose_home(&mut cluster, &shop).await;
        let began_ms = now_ms();
        let found = cluster.node(5).key_values_of_rule(shop.space, rule.id).await;
        found == Some(rule.key_values) && now_ms() - began_ms < 1_000
    });
}

#[test]
fn failure_265_a_session_that_has_left_the_home_does_not_need_it() {
    catches(&[], || async {
        let (mut cluster, shop) = with_one_partition().await;
        let started = shop.run(CreateSession { ttl_ms: 3_600_000, owner: None }).await;
        let Outcome::Lock(locker::Outcome::Session(started)) = started else { panic!("{started:?}") };
        let held = shop.run(Acquire { session: Some(started.session), ttl_ms: None, ..lock(0, 0, 0) }).await;
        lose_home(&mut cluster, &shop).await;
        send(&cluster, &shop, (5, "end"), release_lock(&held).into()).await.is_ok()
            && send(&cluster, &shop, (4, "next"), lock(0, 0, 0).into()).await.is_ok()
    });
}

#[test]
fn failure_268_a_partition_serves_dequeues_for_any_value_without_the_majority_of_the_cluster() {
    catches(&[Bug::PartitionsNeedHome], || async {
        let (mut cluster, shop) = with_one_partition().await;
        shop.run(enqueue((2..30).map(|number| (0, number)))).await;
        shop.change(PlanChange::Isolate { value: value(0), nodes: vec![3, 4, 5] }).await;
        sleep_ms(10_000).await;
        // The other partition is on the nodes 1, 4 and 5.
        for id in [1, 2, 5] {
            shop.crash(&mut cluster, id).await;
        }
        let take = || Dequeue { max_items: 1, lease_ms: Some(600_000), ..dequeue(0) }.into();
        let mut is_served = Vec::new();
        for request in 0..10 {
            let answer = send(&cluster, &shop, (4, &format!("take {request}")), take()).await;
            is_served.push(answer.is_ok_and(|taken| !deliveries(taken).is_empty()));
        }
        // The first ones find the outage.
        is_served[3..].iter().all(|it| *it)
    });
}
