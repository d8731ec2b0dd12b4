//! Reservations under a global limit, and loans while a partition is down.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::{join, join_all};
use willow_core::chain::GetItemChain;
use willow_core::limiter::{
    self, Blocking, CreateOverride, CreateRule, DeleteRule, ExplainLimits, GetLoans, Increment, Limit, Selector,
};
use willow_core::partition::PlanChange;
use willow_core::queue::{self, Dequeue, Enqueue, FindUnknownKeys};
use willow_core::{Outcome, Refusal, RequestId};
use willow_model::bugs::Bug;

use super::shop::*;
use crate::node::distance_tests::{delayed, set_links};
use crate::testing::queue::{dequeue, queue};
use crate::testing::{Cluster, catches, sleep_ms};
use crate::{Caller, GroupId, Proposed, SpaceRead};

/// A limit of 4, and an item of tenant 0 that needs all of it.
async fn with_heavy_item() -> (Cluster, Shop) {
    let (cluster, shop) = partitioned(1, 1).await;
    shop.change(isolate(0)).await;
    shop.run(global(Limit::At(4))).await;
    let mut heavy: Enqueue = enqueue([(0, 1)]);
    heavy.items[0].options.weight = Some(4);
    heavy.items[0].key_values = key_values("pool=all tenant=t0 kind=heavy");
    shop.run(heavy).await;
    (cluster, shop)
}

fn denial(refused: Result<Outcome, Refusal>) -> Blocking {
    let Err(Refusal::Limit(limiter::Error::LimitReached { mut denied_by, .. })) = refused else {
        panic!("{refused:?}")
    };
    denied_by.remove(0)
}

fn only(text: &str, wait_ms: u64) -> Dequeue {
    Dequeue { query: text.parse().unwrap(), ..dequeue(wait_ms) }
}

#[test]
fn failure_94_nothing_is_reserved_for_an_item_that_no_worker_waits_for() {
    catches(&[Bug::ReservationOutlivesDemand], || async {
        let (_cluster, shop) = with_heavy_item().await;
        shop.run(hold(1, 0)).await;
        shop.run(dequeue(200)).await;
        let request = async {
            for _ in 0..3 {
                sleep_ms(1_000).await;
                let Ok(held) = shop.try_run(hold(2, 0)).await else { return false };
                shop.run(release_hold(&held)).await;
            }
            true
        };
        // This worker waits in the same partition, but for other items.
        join(request, shop.run(only(r#"kind = "other""#, 4_000))).await.0
    });
}

#[test]
fn failure_174_a_reservation_ends_when_another_limit_begins_to_block_its_item() {
    for (keys, window_ms) in ["tenant=t0", "budget=1"].into_iter().flat_map(|it| [(it, None), (it, Some(3_600_000))]) {
        let is_alike = keys == "budget=1" && window_ms.is_none();
        catches(if is_alike { &[Bug::OtherLoanNeverTried] } else { &[] }, || async {
            let (_cluster, shop) = partitioned(1, 1).await;
            shop.change(isolate(0)).await;
            shop.run(global(Limit::At(4))).await;
            let limit = Limit::new(Some(4), window_ms);
            shop.run(CreateRule { name: "other".into(), key_values: key_values(keys), ..global(limit) }).await;
            let mut items = enqueue([(0, 1), (1, 2), (1, 3), (1, 4), (1, 5)]);
            (items.items[0].options.weight, items.items[0].key_values) =
                (Some(4), key_values("pool=all tenant=t0 budget=1"));
            shop.run(items).await;
            let light = async |wait_ms| deliveries(shop.run(only(r#"tenant = "t1""#, wait_ms)).await).len();
            assert_eq!(light(0).await, 1);
            let others = async {
                sleep_ms(2_000).await;
                // There, items pass until the heavy one has moved between its limits often enough. `starvation` tests that it ends.
                assert!(is_alike || light(1_000).await == 0, "{keys}: it is reserved");
                let tenant = if keys == "budget=1" { "tenant=t1 budget=1" } else { keys };
                shop.run(Increment { key_values: key_values(tenant), ..hold(0, 5_000) }).await;
                light(10_000).await + light(5_000).await + light(5_000).await == 3
            };
            join(others, shop.run(only(r#"tenant = "t0""#, 25_000))).await.0
        });
    }
}

/// The starts of waiting workers under a global limit of 3 in three minutes, while each of these workers polls for a heavy item once a period.
async fn starts_beside_pollers(partitions: u32, pollers: u32, period_ms: u64) -> u32 {
    let (_cluster, shop) = partitioned(1, partitions).await;
    shop.run(global(Limit::At(3))).await;
    for number in 0..400 {
        shop.run(enqueue([(1, number)])).await;
    }
    let mut heavy = enqueue((0..pollers).map(|poller| (2 + poller, 1)));
    heavy.items.iter_mut().for_each(|item| item.options.weight = Some(3));
    let pause_ms = period_ms / u64::from(pollers);
    let (is_over, starts) = (AtomicBool::new(false), AtomicU32::new(0));
    let light = async |delay_ms| {
        sleep_ms(delay_ms).await;
        while !is_over.load(Relaxed) {
            for delivery in deliveries(shop.run(only(r#"tenant = "t1""#, 20_000)).await) {
                starts.fetch_add(1, Relaxed);
                sleep_ms(1_500).await;
                shop.run(ack(&delivery)).await;
            }
        }
    };
    let polls = async {
        for item in heavy.items {
            shop.run(Enqueue { queue: queue(), items: vec![item] }).await;
        }
        for poller in (0..pollers).cycle().take((180_000 / pause_ms) as usize) {
            sleep_ms(pause_ms).await;
            for delivery in deliveries(shop.run(only(&format!(r#"tenant = "t{}""#, 2 + poller), 0)).await) {
                shop.run(ack(&delivery)).await;
            }
        }
        is_over.store(true, Relaxed);
    };
    join(join_all([0, 400, 800, 1_200].map(light)), polls).await;
    starts.load(Relaxed)
}

#[test]
fn failure_177_workers_that_poll_too_rarely_do_not_take_turns_to_reserve() {
    // Without them, 360 items start.
    catches(&[Bug::SlowPollsReserveAgain], || async { starts_beside_pollers(4, 20, 30_000).await >= 300 });
    catches(&[], || async { starts_beside_pollers(16, 40, 30_000).await >= 300 });
    catches(&[], || async { starts_beside_pollers(4, 12, 100_000).await >= 300 });
}

/// Whether a heavy item goes before the light ones of another partition that came after it, in a failover. Its worker is away for so long.
async fn keeps_turn_in_failover(away_ms: Option<u64>) -> bool {
    let mut is_first = true;
    for (heavy, light, busy) in [(0, 1, 1), (1, 0, 0), (0, 1, 0), (1, 0, 1)] {
        let (mut cluster, shop) = partitioned(3, 1).await;
        shop.change(isolate(0)).await;
        shop.run(global(Limit::At(4))).await;
        let take = async |tenant: u32, request: &str| {
            let asks = only(&format!(r#"tenant = "t{tenant}""#), 30_000);
            let asks = Dequeue { max_items: 1, lease_ms: Some(600_000), ..asks };
            deliveries(shop.try_run_as(request, asks).await.unwrap())
        };
        shop.run(enqueue([(busy, 1)])).await;
        let running = take(busy, "running").await;
        // The other partition has the last turn.
        sleep_ms(3_000).await;
        shop.run(release_hold(&shop.run(hold(light, 5_000)).await)).await;
        let mut item = enqueue([(heavy, 1)]);
        item.items[0].options.weight = Some(4);
        shop.run(item).await;
        let earlier = async {
            if let Some(away_ms) = away_ms {
                tokio::select! {
                    biased;
                    _ = take(heavy, "heavy") => unreachable!("another job is running"),
                    () = sleep_ms(4_000) => {}
                }
                sleep_ms(away_ms).await;
            }
            take(heavy, "heavy").await
        };
        let later = async {
            sleep_ms(2_000).await;
            shop.run(enqueue([(light, 2)])).await;
            take(light, "light").await
        };
        let failover = async {
            sleep_ms(4_000).await;
            let leader = cluster.leader(GroupId::DATA).unwrap();
            shop.crash(&mut cluster, leader).await;
            sleep_ms(8_000).await;
            shop.run(ack(&running[0])).await;
        };
        let ((heavy, light), ()) = join(join(earlier, later), failover).await;
        is_first &= (heavy.len(), light.len()) == (1, 0);
    }
    is_first
}

#[test]
fn failure_180_a_heavy_item_keeps_its_turn_in_a_failover() {
    catches(&[Bug::NewLenderHasNoTurns], || keeps_turn_in_failover(None));
}

#[test]
fn failure_182_it_does_so_although_its_worker_reconnects_last() {
    catches(&[Bug::AbsentWorkerLosesTurn], || keeps_turn_in_failover(Some(2_900)));
}

#[test]
fn only_changes_of_global_rules_void_loans() {
    catches(&[], || async {
        let (_cluster, shop) = with_heavy_item().await;
        let generation = async || shop.read(GetLoans::default()).await.generation;
        let override_of = |rule, keys| CreateOverride {
            rule: Selector::Name(rule),
            name: "more".into(),
            key_values: key_values(keys),
            limit: Limit::At(9),
            guarantee: None,
            anchor: None,
        };
        let before = generation().await;
        shop.run(CreateRule { name: "own".into(), key_values: key_values("tenant=t1"), ..global(Limit::At(1)) }).await;
        shop.run(override_of("own".into(), "tenant=t1 kind=light")).await;
        shop.run(DeleteRule { rule: Selector::Name("own".into()), if_match: None, successor: None }).await;
        assert_eq!(generation().await, before);
        shop.run(Increment { amount: 4, ..hold(0, 0) }).await;
        assert_eq!(denial(shop.try_run(hold(1, 0)).await).used, 4);
        // The usage of this tenant leaves the global bucket.
        shop.run(override_of(global(Limit::At(4)).name, "pool=all tenant=t1")).await;
        generation().await > before
    });
}

#[test]
fn refusals_and_explanations_name_a_reservation() {
    catches(&[], || async {
        let (_cluster, shop) = with_heavy_item().await;
        let held = shop.run(hold(1, 0)).await;
        let Outcome::Queue(queue::Outcome::Enqueued(light)) = shop.run(enqueue([(2, 2)])).await else { panic!() };
        let chain = GetItemChain { queue: queue(), item: light[0].as_ref().unwrap().item };
        let ask = async {
            sleep_ms(1_000).await;
            let began_ms = now_ms();
            let refused = denial(shop.try_run(hold(2, 0)).await);
            assert_eq!((refused.used, refused.waiting, now_ms() - began_ms < 100), (1, 1, true));
            let explain = ExplainLimits {
                key_values: hold(2, 0).key_values,
                amount: 1,
                rules: Vec::new(),
                costs: Default::default(),
            };
            let explanation = shop.read(explain).await;
            let limiter::Verdict::Matched(limits) = &explanation.rules[0].verdict else { panic!("{explanation:?}") };
            assert_eq!((limits[0].allowed, limits[0].used, limits[0].waiting), (false, 1, 1));
            assert_eq!((explanation.allowed, explanation.denied_by), (false, vec![refused]));
            assert!(shop.read(chain).await.links[0].is_reserved);
            shop.run(release_hold(&held)).await;
        };
        deliveries(join(shop.run(only(r#"tenant = "t0""#, 5_000)), ask).await.0).len() == 1
    });
}

#[test]
fn a_heavy_item_with_a_worker_does_not_starve() {
    for wait_ms in [10_000, 0] {
        catches(&[], || async {
            let (_cluster, shop) = &with_heavy_item().await;
            shop.run(enqueue((1..200).map(|number| (1, 10 * number + 1)))).await;
            let until_ms = now_ms() + 3_000;
            let light = |worker: u64| async move {
                while now_ms() < until_ms {
                    for delivery in deliveries(shop.run(only(r#"tenant = "t1""#, 500)).await) {
                        sleep_ms(100 + 7 * worker).await;
                        shop.run(ack(&delivery)).await;
                    }
                }
            };
            let heavy = async {
                sleep_ms(500).await;
                while deliveries(shop.run(only(r#"tenant = "t0""#, wait_ms)).await).is_empty() && now_ms() < until_ms {
                    sleep_ms(100).await;
                }
                now_ms() < until_ms
            };
            join(join_all((0..6).map(light)), heavy).await.1
        });
    }
}

/// Whether the heavy item starts within this time, while the `others` go on.
async fn heavy_starts(shop: &Shop, wait_ms: u64, others: impl Future) -> bool {
    let heavy = async {
        sleep_ms(500).await;
        !deliveries(shop.run(only(r#"kind = "heavy""#, wait_ms)).await).is_empty()
    };
    join(others, heavy).await.1
}

#[test]
fn running_items_get_their_holds_while_a_heavy_item_waits_for_them() {
    // The running items and their holds are in the partition of the heavy item, or in the other one.
    for (items, holds, wait_ms) in [(0, 0, 9_000), (1, 1, 9_000), (1, 0, 9_000), (0, 1, 0), (1, 1, 0)] {
        catches(&[], || async {
            let (_cluster, shop) = &with_heavy_item().await;
            let mut light = enqueue((1..100).map(|number| (items, 10 * number + 1)));
            light
                .items
                .iter_mut()
                .for_each(|it| it.key_values = key_values(&format!("pool=all tenant=t{items} kind=light")));
            shop.run(light).await;
            let until_ms = now_ms() + 8_000;
            let worker = |number: u64| async move {
                while now_ms() < until_ms {
                    for delivery in deliveries(shop.run(only(r#"kind = "light""#, 500)).await) {
                        sleep_ms(700 + 7 * number).await;
                        let held = loop {
                            match shop.try_run(hold(holds, wait_ms)).await {
                                Err(_) if now_ms() < until_ms => sleep_ms(100).await,
                                held => break held,
                            }
                        };
                        sleep_ms(50).await;
                        if let Ok(held) = held {
                            shop.run(release_hold(&held)).await;
                        }
                        shop.run(ack(&delivery)).await;
                    }
                }
            };
            heavy_starts(shop, 5_500, join_all((0..3).map(worker))).await
        });
    }
}

#[test]
fn holds_do_not_starve_a_heavy_item() {
    for (tenant, wait_ms) in [(0, 0), (0, 1_000), (1, 0), (1, 1_000)] {
        catches(&[], || async {
            let (_cluster, shop) = &with_heavy_item().await;
            let until_ms = now_ms() + 5_000;
            let holder = |number: u64| async move {
                while now_ms() < until_ms {
                    let held = shop.try_run(hold(tenant, wait_ms)).await;
                    sleep_ms(100 + 17 * number).await;
                    if let Ok(held) = held {
                        shop.run(release_hold(&held)).await;
                    }
                }
            };
            heavy_starts(shop, 3_500, join_all((0..3).map(holder))).await
        });
    }
}

#[test]
fn a_busy_worker_finds_the_partition_that_keeps_capacity_for_it() {
    catches(&[], || async {
        let (_cluster, shop) = &partitioned(1, 8).await;
        shop.run(CreateRule { key_values: key_values("tenant=t0"), ..global(Limit::At(2)) }).await;
        let mut items = enqueue((0..400).map(|number| (number % 40, 10 * number + 1)));
        (items.items[0].options.weight, items.items[0].options.priority) = (Some(2), Some(1));
        items.items[0].key_values = key_values("tenant=t0 kind=heavy");
        let holds = || Increment { hold_ttl_ms: Some(1_500), ..hold(0, 0) };
        shop.run(holds()).await;
        shop.run(items).await;
        let (mut refused, mut was_reserved) = (0, false);
        for _ in 0..200 {
            let taken = deliveries(shop.run(Dequeue { max_items: 1, ..dequeue(0) }).await);
            if taken[0].key_values.get("kind").is_some() {
                return was_reserved && refused <= 3;
            }
            shop.run(ack(&taken[0])).await;
            sleep_ms(500).await;
            let is_refused = shop.try_run(holds()).await.is_err();
            (refused, was_reserved) = (if is_refused { refused + 1 } else { 0 }, is_refused);
            sleep_ms(550).await;
        }
        false
    });
}

/// Tenant 0 is alone on a node, which is the lender's if `with_lender`. It holds 2 of a limit of 6, and has made 1 of 40 checks.
async fn with_tenant_down(with_lender: bool) -> (Cluster, Shop) {
    let (mut cluster, shop) = partitioned(3, 2).await;
    let lender = cluster.leader(GroupId::DATA).unwrap();
    let node = if with_lender { lender } else { lender % 3 + 1 };
    shop.run(global(Limit::At(6))).await;
    shop.run(rate("all", "via=gateway", 40)).await;
    shop.run(Increment { amount: 2, ..hold(0, 0) }).await;
    // The move voids its loans, so from here on, only its usage counts.
    shop.change(PlanChange::Isolate { value: value(0), nodes: vec![node] }).await;
    assert!(passed(&shop.run(check(0)).await));
    assert_eq!(cluster.leader(GroupId::DATA), Some(lender));
    crash(&mut cluster, &shop, node).await;
    (cluster, shop)
}

#[test]
fn failure_95_others_go_on_while_a_tenant_is_down() {
    for with_lender in [false, true] {
        catches(&[Bug::LoanWaitsForAllPartitions], || async {
            let (_cluster, shop) = with_tenant_down(with_lender).await;
            let node = shop.nodes.lock().values().next().unwrap().clone();
            let timed = |command: willow_core::Command| async {
                let began_ms = now_ms();
                let answer =
                    async { node.propose_in(shop.space, command, None, Default::default()).await?.outcome().await };
                (answer.await, now_ms() - began_ms)
            };
            let (first, took_ms) = timed(check(1).into()).await;
            if !first.is_ok_and(|first| passed(&first)) || took_ms > 2_500 {
                return false;
            }
            sleep_ms(3_000).await;
            let (mut checks, mut holds) = (1, 0);
            for tenant in 1..30 {
                let (checked, held) = (timed(check(tenant).into()).await, timed(hold(tenant, 0).into()).await);
                assert!(checked.1.max(held.1) < 1_000, "{checked:?} {held:?}");
                (checks, holds) = (checks + u32::from(passed(&checked.0.unwrap())), holds + u32::from(held.0.is_ok()));
            }
            // The tenant keeps its loan of 20 checks.
            assert_eq!((checks, holds), (20, 4));
            true
        });
    }
}

#[test]
fn the_hint_for_an_empty_dequeue_does_not_wait_for_a_tenant_that_is_down() {
    catches(&[], || async {
        let (_cluster, shop) = with_tenant_down(false).await;
        let node = shop.nodes.lock().values().next().unwrap().clone();
        let poll = only("kind = 1", 0);
        // This finds the outage.
        let polled = node.propose_in(shop.space, poll.clone().into(), None, Caller::default()).await;
        assert!(deliveries(polled.unwrap().outcome().await.unwrap()).is_empty());
        sleep_ms(3_000).await;
        let (read, began_ms) = (FindUnknownKeys { queue: queue(), query: poll.query }.into(), now_ms());
        let hint = node.read_in(SpaceRead { space: shop.space, read, seed: 0, is_stale: true }).await;
        hint.is_err() && now_ms() - began_ms < 500
    });
}

#[test]
fn a_tenant_that_returns_finds_its_loan_untouched() {
    catches(&[], || async {
        let (mut cluster, shop) = with_tenant_down(true).await;
        shop.run(enqueue((1..9).map(|tenant| (tenant, tenant)))).await;
        sleep_ms(9_000).await;
        let (mut checks, mut items, began_ms) = (1, 0, now_ms());
        for tenant in 1..30 {
            checks += u32::from(passed(&shop.run(check(tenant)).await));
            items += deliveries(shop.run(dequeue(0)).await).len();
        }
        assert_eq!((checks, items, now_ms() - began_ms < 10_000), (21, 4, true));
        let away = (1..=3).find(|id| !shop.nodes.lock().contains_key(id)).unwrap();
        cluster.start(away as usize - 1).await;
        sleep_ms(5_000).await;
        for tenant in 0..30 {
            checks += u32::from(passed(&shop.run(check(tenant % 2)).await));
        }
        checks == 40
    });
}

async fn pass_around(shop: &Shop) {
    for tenant in 0..8 {
        shop.run(release_hold(&shop.run(hold(tenant, 10_000)).await)).await;
    }
}

#[test]
fn a_global_limit_serves_again_soon_after_leaders_fall_silent() {
    catches(&[], || async {
        set_links(|_, _, _| [Some(0); 2]);
        let cluster = Cluster::with(5, delayed).await;
        let shop = Shop::create(&cluster).await;
        shop.change(resize(4)).await;
        shop.run(global(Limit::At(1))).await;
        pass_around(&shop).await;
        let (lender, began_ms) = (cluster.leader(GroupId::DATA).unwrap(), now_ms());
        shop.nodes.lock().remove(&lender);
        set_links(move |from, to, _| [(from != lender && to != lender).then_some(0); 2]);
        pass_around(&shop).await;
        now_ms() - began_ms < 5_000
    });
}

#[test]
fn loans_change_hands_over_a_round_trip_of_300_ms() {
    catches(&[], || async {
        set_links(|_, _, _| [Some(0); 2]);
        let cluster = Cluster::with(3, delayed).await;
        let shop = Shop::create(&cluster).await;
        shop.change(resize(1)).await;
        shop.change(isolate(0)).await;
        shop.run(global(Limit::At(1))).await;
        set_links(|_, _, _| [Some(150); 2]);
        sleep_ms(10_000).await;
        for tenant in [0, 1, 0, 1] {
            let held = shop.run(hold(tenant, 0)).await;
            assert_eq!(denial(shop.try_run(hold(1 - tenant, 0)).await).used, 1);
            shop.run(release_hold(&held)).await;
        }
        true
    });
}

/// The client polls, and its next attempt may already have been refused.
#[test]
fn failure_144_an_attempt_whose_caller_has_left_does_not_ask_again() {
    catches(&[Bug::AbandonedAttemptRetried], || async {
        let (cluster, shop) = partitioned(3, 2).await;
        shop.run(global(Limit::At(1))).await;
        let (increment, request) = (Increment { wait_ms: 1, ..hold(1, 0) }, RequestId::new("polls"));
        let proposed = cluster.node(1).propose_in(shop.space, increment.into(), request, Caller::default()).await;
        let Ok(Proposed::Waiting(waiting)) = proposed else { panic!("it waits for a loan") };
        assert!(waiting.within(Duration::ZERO, std::future::pending()).await.is_none());
        sleep_ms(1_000).await;
        shop.try_run(hold(2, 0)).await.is_ok()
    });
}
