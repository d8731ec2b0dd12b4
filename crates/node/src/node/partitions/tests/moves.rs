//! What follows running work to another partition: its recorded answer, its taking back, and its usage of rate limits.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use futures_util::future::{join, join_all};
use parking_lot::Mutex;
use willow_core::command::CancelRequest;
use willow_core::limiter::{CreateRule, DeleteRule, HeartbeatHold, Increment, Limit, ReleaseHold, Selector};
use willow_core::partition::PlanChange;
use willow_core::queue::{Dequeue, GetQueue};
use willow_core::{Command, Outcome, Refusal, RequestId, locker};
use willow_model::bugs::Bug;

use super::shop::*;
use crate::testing::queue::{dequeue, queue};
use crate::testing::{Cluster, catches, sleep_ms, until};
use crate::{Caller, GroupId, ProposeError, Proposed};

async fn in_flight(shop: &Shop) -> u64 {
    shop.read(GetQueue { queue: queue() }).await.counts.in_flight
}

#[test]
fn a_retried_dequeue_gets_the_same_items_after_every_move() {
    catches(&[Bug::AnchorLeftBehind], || async {
        let cluster = Cluster::of(1).await;
        let shop = &Shop::create(&cluster).await;
        shop.run(enqueue((0..100).map(|number| (number % 50, number)))).await;
        let take = |request: usize| async move {
            let taken = shop
                .try_run_as(&format!("take {request}"), Dequeue { max_items: 3, lease_ms: Some(600_000), ..dequeue(0) })
                .await;
            deliveries(taken.unwrap()).iter().map(ack).collect::<Vec<_>>()
        };
        let mut answers = Vec::new();
        for change in [resize(2), isolate(0), resize(7), PlanChange::Rejoin(value(0))] {
            for _ in 0..6 {
                answers.push(take(answers.len()).await);
            }
            shop.change(change).await;
            for (request, first) in answers.iter().enumerate() {
                if first.is_empty() || take(request).await != *first {
                    return false;
                }
            }
        }
        in_flight(shop).await == answers.concat().len() as u64
    });
}

#[test]
fn items_that_reached_no_worker_return_after_a_move() {
    catches(&[Bug::ReportStaysBehind], || async {
        let (cluster, shop) = partitioned(1, 1).await;
        shop.run(enqueue((0..8).map(|tenant| (tenant, tenant)))).await;
        let take = Dequeue { max_items: 8, lease_ms: Some(600_000), ..dequeue(0) };
        let lost = cluster.node(1).propose_in(shop.space, take.into(), RequestId::new("lost"), Caller::default()).await;
        assert!(matches!(lost, Ok(Proposed::Done(..))));
        shop.change(resize(4)).await;
        assert_eq!(in_flight(&shop).await, 8);
        drop(lost);
        sleep_ms(1_000).await;
        in_flight(&shop).await == 0
    });
}

#[test]
fn work_that_has_moved_is_charged_what_it_used() {
    for used in [10, 80] {
        catches(&[Bug::MovedChargeDropped], || async {
            let (_cluster, shop) = partitioned(1, 1).await;
            shop.run(global(Limit::new(Some(100), Some(3_600_000)))).await;
            let take = |tenant, amount| shop.try_run(Increment { amount, ..hold(tenant, 0) });
            let held = take(0, 60).await.unwrap();
            take(1, 5).await.unwrap();
            for change in [isolate(0), PlanChange::Rejoin(value(0)), isolate(0)] {
                shop.change(change).await;
                if take(1, 36).await.is_ok() {
                    return false;
                }
            }
            shop.run(ReleaseHold { used: [("weight", used)].into_iter().collect(), ..release_hold(&held) }).await;
            take(1, 96 - used).await.is_err() && take(1, 95 - used).await.is_ok()
        });
    }
}

#[test]
fn a_late_retry_of_an_isolation_does_not_undo_the_rejoin() {
    catches(&[], || async {
        let (cluster, shop) = partitioned(1, 1).await;
        let send = || cluster.node(1).change_partitions(shop.space, isolate(0), RequestId::new("isolate"));
        send().await.unwrap();
        shop.settled().await;
        shop.change(PlanChange::Rejoin(value(0))).await;
        send().await.unwrap();
        shop.settled().await.state.isolated.is_empty()
    });
}

#[test]
fn workers_go_on_while_a_partition_has_no_quorum() {
    catches(&[], || async {
        let (mut cluster, shop) = partitioned(3, 1).await;
        shop.change(PlanChange::Isolate { value: value(0), nodes: vec![3] }).await;
        shop.run(enqueue((1..11).map(|tenant| (tenant, tenant)))).await;
        let node = shop.nodes.lock().remove(&3).unwrap();
        node.inner.running.end().await;
        drop(node);
        cluster.crash(2);
        for request in 0..10 {
            let request = format!("take {request}");
            let take = || async {
                ack(&deliveries(
                    shop.try_run_as(&request, Dequeue { lease_ms: Some(600_000), ..dequeue(0) }).await.unwrap(),
                )[0])
            };
            if take().await != take().await {
                return false;
            }
        }
        true
    });
}

#[test]
fn failure_262_more_waiters_than_one_entry_can_remove_move_in_order() {
    const WAITERS: u64 = 700;
    for is_lock in [true, false] {
        catches(&[], || async {
            let cluster = Cluster::of(1).await;
            let shop = &Shop::create(&cluster).await;
            shop.run(CreateRule { key_values: key_values("tenant=t0"), ..global(Limit::At(1)) }).await;
            let order = &Mutex::new(Vec::new());
            let take = async |wait_ms| {
                if is_lock { shop.run(lock(0, 0, wait_ms)).await } else { shop.run(hold(0, wait_ms)).await }
            };
            let give_back = async |held| {
                if is_lock { shop.run(release_lock(&held)).await } else { shop.run(release_hold(&held)).await }
            };
            let first = take(0).await;
            let wait = async |position: u64| {
                sleep_ms(position * 10).await;
                let held = take(600_000).await;
                order.lock().push(position);
                give_back(held).await;
            };
            let moving = async {
                sleep_ms(WAITERS * 10 + 1_000).await;
                shop.change(resize(1)).await;
                sleep_ms(1_000).await;
                shop.change(isolate(0)).await;
                sleep_ms(1_000).await;
                give_back(first).await;
            };
            join(join_all((0..WAITERS).map(wait)), moving).await;
            order.lock().is_sorted()
        });
    }
}

#[test]
fn failure_267_a_long_change_without_a_request_id_runs_once_while_its_space_is_isolated() {
    catches(&[Bug::LongChangeRunsTwice], || async {
        let cluster = Cluster::of(3).await;
        let shop = &Shop::create(&cluster).await;
        let count = |n| {
            shop.run(Increment { key_values: key_values(&format!("pool=all n={n}")), hold_ttl_ms: None, ..hold(0, 0) })
        };
        for first in (0..10_000).step_by(500) {
            join_all((first..first + 500).map(count)).await;
        }
        let node = cluster.node(1);
        let send = async |command: Command| {
            node.propose_in(shop.space, command, None, Caller::default()).await?.outcome().await
        };
        let is_moved = AtomicBool::new(false);
        let changing = async {
            while !is_moved.load(Relaxed) {
                send(global(Limit::At(1)).into()).await?;
                send(DeleteRule { rule: Selector::Name("global".into()), if_match: None, successor: None }.into())
                    .await?;
            }
            Ok::<_, ProposeError>(())
        };
        let moving = async {
            let group = node.isolate_space("shop", &[], None).await.unwrap().moving_to.unwrap();
            until("it has moved", || cluster.leader(GroupId(group)).is_some()).await;
            is_moved.store(true, Relaxed);
        };
        join(changing, moving).await.0.is_ok()
    });
}

#[test]
fn failure_270_a_wait_under_a_global_limit_ends_in_time_although_other_values_move() {
    catches(&[], || async {
        let (cluster, shop) = &partitioned(3, 1).await;
        shop.change(isolate(0)).await;
        shop.run(global(Limit::At(1))).await;
        shop.run(hold(0, 0)).await;
        // This node serves nothing else, so it does not learn of the move.
        let node = cluster.node(cluster.leader(GroupId::DATA).unwrap() % 3 + 1);
        shop.nodes.lock().remove(&node.id().0);
        let began_ms = now_ms();
        let waiting = async {
            let answer = node.propose_in(shop.space, hold(0, 20_000).into(), None, Caller::default()).await;
            answer.unwrap().outcome().await.is_err() && now_ms() - began_ms < 30_000
        };
        let moving = async {
            sleep_ms(1_000).await;
            shop.change(isolate(1)).await;
        };
        join(waiting, moving).await.0
    });
}

#[test]
fn failure_269_a_wait_ends_in_time_although_it_times_out_before_its_resend() {
    for (nodes, partitions) in [(1, 0), (3, 0), (3, 3)] {
        catches(&[Bug::RetryWaitsAnew], || async move {
            let cluster = Cluster::of(nodes).await;
            let shop = &Shop::create(&cluster).await;
            if partitions > 0 {
                shop.change(resize(partitions)).await;
            }
            shop.run(global(Limit::At(1))).await;
            shop.run(hold(0, 0)).await;
            shop.run(lock(0, 0, 0)).await;
            let mut is_in_time = true;
            // The timeout comes just before, at and after `STILL_WAITING`. The resend comes before and after the report of it.
            let times = [4_950, 4_999, 5_000, 5_500, 10_000].into_iter().flat_map(|ms| [(ms, 0), (ms, 1), (ms, 700)]);
            for (wait_ms, pause_ms) in times {
                let commands: [Command; 3] =
                    [lock(0, 0, wait_ms).into(), hold(0, wait_ms).into(), dequeue(wait_ms).into()];
                for (number, command) in commands.iter().enumerate() {
                    let request = format!("wait {number} {wait_ms} {pause_ms}");
                    // After an answer, the same id waits anew.
                    for _ in 0..2 {
                        let began_ms = now_ms();
                        let spent_ms = || (now_ms() - began_ms) as u64;
                        while matches!(shop.try_wait_as(&request, command, 5_000).await, Ok(None))
                            && spent_ms() < 20_000
                        {
                            sleep_ms(pause_ms).await;
                        }
                        is_in_time &= (wait_ms - 50..wait_ms + 1_500).contains(&spent_ms());
                    }
                }
            }
            is_in_time
        });
    }
}

#[test]
fn failure_271_a_waiting_dequeue_keeps_its_timeout_while_values_move() {
    catches(&[Bug::RetryWaitsAnew], || async {
        let cluster = Cluster::of(3).await;
        let shop = &Shop::create(&cluster).await;
        let mut is_in_time = true;
        for change in [resize(2), isolate(0), resize(4), PlanChange::Rejoin(value(0))] {
            let began_ms = now_ms();
            let waiting = join_all(
                [dequeue(60_000), Dequeue { query: r#"tenant = "t0""#.parse().unwrap(), ..dequeue(60_000) }].map(
                    |dequeue| async move {
                        deliveries(shop.run(dequeue).await).is_empty()
                            && (59_900..65_000).contains(&(now_ms() - began_ms))
                    },
                ),
            );
            let moving = async {
                sleep_ms(20_000).await;
                shop.change(change).await;
            };
            is_in_time &= join(waiting, moving).await.0 == [true, true];
        }
        is_in_time
    });
}

#[test]
fn failure_272_the_replay_of_a_released_acquire_reports_no_live_session_as_expired() {
    catches(&[], || async {
        let cluster = Cluster::of(1).await;
        let shop = &Shop::create(&cluster).await;
        let started = shop.run(locker::CreateSession { ttl_ms: 3_600_000, owner: None }).await;
        let Outcome::Lock(locker::Outcome::Session(locker::Session { session, .. })) = started else { return false };
        let acquire = |name| locker::Acquire { session: Some(session), ttl_ms: None, ..lock(0, name, 0) };
        let lock = locker::id(&acquire(0).locks[0].key_values);
        shop.try_run_as("first", acquire(0)).await.unwrap();
        shop.run(locker::Release { lock, session, token: None }).await;
        shop.change(resize(4)).await;
        shop.run(acquire(1)).await;
        let is_released = shop.try_run_as("first", acquire(0)).await == Err(locker::Error::NotHeld { lock }.into());
        shop.run(locker::EndSession { session }).await;
        is_released && shop.try_run_as("first", acquire(0)).await == Err(locker::Error::SessionExpired.into())
    });
}

#[test]
fn failure_274_a_late_cancellation_does_not_refuse_the_retry_of_a_renewal() {
    catches(&[], || async {
        let cluster = Cluster::of(1).await;
        let shop = &Shop::create(&cluster).await;
        let renew = HeartbeatHold { hold: release_hold(&shop.run(hold(0, 0)).await).hold, ttl_ms: None };
        shop.try_run_as("done", renew.clone()).await.unwrap();
        shop.change(resize(4)).await;
        for request in ["done", "never sent"] {
            let cancel = CancelRequest::of(RequestId::new(request).unwrap()).into();
            cluster
                .node(1)
                .propose_in(shop.space, cancel, None, Caller::default())
                .await
                .unwrap()
                .outcome()
                .await
                .unwrap();
        }
        shop.try_run_as("done", renew.clone()).await.is_ok()
            && shop.try_run_as("never sent", renew).await == Err(Refusal::WaitCancelled)
    });
}
