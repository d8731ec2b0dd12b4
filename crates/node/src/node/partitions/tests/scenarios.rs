//! One guarantee at a time, with the known bugs that break it.

use std::collections::BTreeSet;

use futures_util::future::{join, join_all};
use willow_core::chain::{End, GetItemChain};
use willow_core::limiter::{Increment, Limit, SetLoans};
use willow_core::partition::{PartitionCommand, PlanChange};
use willow_core::queue::{CauseKind, GetOverview, GetQueue, QueryItems};
use willow_model::bugs::Bug;

use super::shop::*;
use crate::testing::commands::{grant, release};
use crate::testing::queue::{dequeue, queue};
use crate::testing::{Computer, catches, sleep_ms, within};
use crate::{GroupId, Node, Start, restore};

#[test]
fn a_node_with_a_stale_map_grants_no_lock_twice() {
    catches(&[Bug::StaleMapAccepted], || async {
        let (cluster, shop) = partitioned(3, 2).await;
        let use_node = |id| *shop.nodes.lock() = [(id, cluster.node(id).clone())].into();
        use_node(3);
        shop.run(lock(0, 0, 0)).await;
        use_node(1);
        shop.change(isolate(0)).await;
        use_node(3);
        shop.try_run(lock(0, 0, 0)).await.is_err()
    });
}

#[test]
fn fencing_tokens_grow_across_moves() {
    catches(&[Bug::TokensRestartAfterTransfer], || async {
        let (_cluster, shop) = partitioned(1, 1).await;
        let mut tokens = Vec::new();
        for change in [resize(2), isolate(0), PlanChange::Rejoin(value(0))] {
            shop.change(change).await;
            for _ in 0..30 {
                let held = shop.run(lock(0, 0, 0)).await;
                tokens.push(grant(&held).1);
                shop.run(release(&held)).await;
            }
        }
        tokens.is_sorted_by(|earlier, later| earlier < later)
    });
}

#[test]
fn a_global_limit_admits_exactly_its_capacity() {
    for limit in [Limit::At(5), Limit::Window { limit: Some(5), per_ms: 3_600_000, calendar: None }] {
        catches(&[Bug::CapacityLentTwice], || async {
            let (_cluster, shop) = partitioned(3, 4).await;
            shop.run(global(limit)).await;
            let mut admitted = 0;
            for tenant in 0..12 {
                admitted += u32::from(shop.try_run(hold(tenant, if tenant < 5 { 0 } else { 500 })).await.is_ok());
                if tenant == 2 {
                    shop.change(isolate(1)).await;
                    shop.change(PlanChange::Rejoin(value(1))).await;
                }
            }
            admitted == 5
        });
    }
}

#[test]
fn a_delayed_command_of_an_earlier_lender_is_refused() {
    catches(&[Bug::OldLenderAccepted], || async {
        let (cluster, shop) = partitioned(1, 1).await;
        shop.run(global(Limit::At(1))).await;
        shop.run(hold(0, 0)).await;
        let partition = shop.settled().await.state.map.partitions[&1].space;
        let delayed =
            PartitionCommand::SetLoans(SetLoans { fence: (0, 1), generation: 0, loans: Vec::new(), terms: Vec::new() });
        cluster.node(1).router(shop.space).order(partition, delayed).await.is_err()
    });
}

#[test]
fn waiters_keep_their_order_across_a_move() {
    catches(&[], || async {
        let (_cluster, shop) = &partitioned(3, 2).await;
        let first = shop.run(lock(0, 0, 0)).await;
        let wait = |position: u64| async move {
            sleep_ms(position * 50).await;
            let held = shop.run(lock(0, 0, 60_000)).await;
            shop.run(release(&held)).await;
            grant(&held).1
        };
        let moving = async {
            sleep_ms(1_000).await;
            shop.change(isolate(0)).await;
            shop.run(release(&first)).await;
        };
        join(join_all((0..8).map(wait)), moving).await.0.is_sorted()
    });
}

#[test]
fn a_waiting_worker_hears_of_work_in_any_partition_at_once() {
    catches(&[], || async {
        let (_cluster, shop) = partitioned(3, 4).await;
        for tenant in 0..10 {
            let add = async {
                sleep_ms(1_000).await;
                shop.run(enqueue([(tenant, 1)])).await;
                now_ms()
            };
            let (taken, added_ms) = join(shop.run(dequeue(30_000)), add).await;
            assert!(now_ms() - added_ms < 30);
            assert_eq!(deliveries(taken)[0].attempt, 1);
        }
        shop.read(GetQueue { queue: queue() }).await.counts.in_flight == 10
    });
}

#[test]
fn a_large_value_is_isolated_whole_and_starves_no_other() {
    catches(&[], || async {
        let (_cluster, shop) = partitioned(3, 2).await;
        for first in [0, 100, 200, 300] {
            shop.run(enqueue((first..first + 100).map(|number| (0, number)))).await;
        }
        shop.run(enqueue((1..9).map(|tenant| (tenant, 400 + tenant)))).await;
        shop.change(isolate(0)).await;
        let mut numbers = Vec::new();
        while let Some(delivery) = deliveries(shop.run(dequeue(0)).await).pop() {
            numbers.push(shop.number_of(&delivery).await);
            shop.run(ack(&delivery)).await;
            if numbers.len() == 60 {
                assert_eq!(numbers.iter().filter(|number| **number > 400).count(), 8);
                shop.change(PlanChange::Rejoin(value(0))).await;
            }
        }
        numbers.into_iter().filter(|number| *number < 400).eq(0..400)
    });
}

#[test]
fn added_nodes_take_over_partitions_and_store_only_their_own() {
    catches(&[], || async {
        let (mut cluster, shop) = partitioned(3, 5).await;
        shop.run(enqueue((0..40).map(|tenant| (tenant, tenant)))).await;
        assert!(shop.settled().await.places.values().all(|place| place.group == GroupId::DATA));
        for _ in 0..2 {
            cluster.add().await;
            sleep_ms(5_000).await;
        }
        let groups: BTreeSet<_> = shop.settled().await.places.values().map(|place| place.group).collect();
        let stored_by = |node| groups.iter().filter(|group| cluster.hosts(**group).contains(&node)).count();
        assert!(
            within(120_000, || (1..=5).all(|node| stored_by(node) == 3)).await,
            "{:?}",
            [1, 2, 3, 4, 5].map(stored_by)
        );
        shop.read(GetQueue { queue: queue() }).await.counts.waiting == 40
    });
}

#[test]
fn a_backup_restores_all_partitions() {
    let folder = tempfile::tempdir().unwrap();
    catches(&[], || async {
        let (cluster, shop) = partitioned(3, 3).await;
        shop.run(global(Limit::At(12))).await;
        shop.run(enqueue((0..20).map(|tenant| (tenant, tenant)))).await;
        shop.change(isolate(0)).await;
        shop.run(hold(0, 0)).await;
        let (mut backup, mut bytes) = (cluster.node(1).backup(vec!["shop".to_owned()]).await.unwrap(), Vec::new());
        while let Some(part) = backup.next().await.unwrap() {
            bytes.extend_from_slice(&part);
        }
        let (file, mut computer) = (folder.path().join("backup"), Computer::new(9, &cluster.network));
        std::fs::write(&file, bytes).unwrap();
        let config = computer.config(Start::Join { members: vec![] });
        restore(&config, &file, &computer.addr, &[]).unwrap();
        let node = Node::start(config).await.unwrap();
        *shop.nodes.lock() = [(node.id().0, node)].into();
        let mut numbers = BTreeSet::new();
        while let Some(delivery) = deliveries(shop.run(dequeue(5_000)).await).pop() {
            numbers.insert(shop.number_of(&delivery).await);
        }
        assert_eq!(numbers.len(), 11);
        shop.read(GetQueue { queue: queue() }).await.counts.waiting == 9
    });
}

#[test]
fn a_global_limit_is_blamed_only_when_it_is_full() {
    catches(&[], || async {
        let (_cluster, shop) = partitioned(1, 1).await;
        shop.change(isolate(0)).await;
        shop.run(global(Limit::At(1))).await;
        shop.run(enqueue([(0, 1)])).await;
        let item = shop
            .read(QueryItems {
                queue: queue(),
                query: willow_query::Query::default(),
                with_data: false,
                states: Default::default(),
            })
            .await
            .items[0]
            .id;
        let (chain, overview) = (GetItemChain { queue: queue(), item }, GetOverview { queues: None });
        assert_eq!(shop.read(chain.clone()).await.links, []);
        assert!(matches!(shop.read(overview.clone()).await.causes[0].kind, CauseKind::NoWorker { .. }));
        shop.run(Increment { owner: Some("idle".into()), ..hold(1, 0) }).await;
        let chain = shop.read(chain).await;
        assert_eq!((chain.links[0].party.is_some(), chain.end), (true, End::Works));
        matches!(&shop.read(overview).await.causes[0].kind, CauseKind::Limit(view) if view.used == 1)
    });
}

#[test]
fn a_repeated_dequeue_takes_no_second_item() {
    catches(&[], || async {
        let (cluster, shop) = partitioned(1, 3).await;
        shop.run(enqueue((0..12).map(|tenant| (tenant, tenant)))).await;
        for request in 0..12 {
            let request = willow_core::RequestId::new(&format!("repeated {request}"));
            let take = || async {
                let proposed =
                    cluster.node(1).propose_in(shop.space, dequeue(0).into(), request, crate::Caller::default()).await;
                deliveries(proposed.unwrap().outcome().await.unwrap()).pop().as_ref().map(ack)
            };
            let first = take().await;
            assert_eq!(take().await, first);
            shop.run(first.unwrap()).await;
            assert_eq!(take().await, None);
        }
        shop.read(GetQueue { queue: queue() }).await.counts.waiting == 0
    });
}
