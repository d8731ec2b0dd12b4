//! Transfers that cannot go on, and moves that an operator takes back.

use openraft::AsyncRuntime as _;
use openraft_rt_sim::SimRuntime;
use willow_core::command::CancelRequest;
use willow_core::limiter::{Increment, Limit};
use willow_core::partition::{
    AbortReason, Expectation, GetPartition, HomeCommand, PartitionCommand, Partitioning, PauseStage, PlanChange,
    RowPosition, Transfer, ValueHash,
};
use willow_core::queue::{Dequeue, GetQueue};
use willow_core::{Outcome, RequestId, SpaceNumber};
use willow_model::bugs::Bug;

use super::shop::*;
use crate::node::partitions::router::Router;
use crate::testing::commands::{grant, release};
use crate::testing::queue::{dequeue, queue};
use crate::testing::{Cluster, catches, sleep_ms};
use crate::{Caller, GroupId, ProposeError};

/// An abort, and an election before it.
const RESUMES_MS: u64 = 15_000;

async fn home(cluster: &Cluster, shop: &Shop) -> Partitioning {
    *cluster.node(1).router(shop.space).read_home(false).await.unwrap().partitioning.unwrap()
}

/// Waits until a partition is frozen at a position that passes the test, as a node that has it sees it.
async fn until_frozen(router: Router, space: SpaceNumber, test: impl Fn(Option<RowPosition>) -> bool) {
    let router = Router { is_stale: true, ..router };
    for _ in 0..60_000 {
        let view = router.read((space, Expectation::Any), GetPartition).await;
        if matches!(view.map(|view| view.pause), Ok(Some((_, PauseStage::Frozen(next)))) if test(next)) {
            return;
        }
        sleep_ms(1).await;
    }
    panic!("the transfer does not get there");
}

fn has_some_rows(next: Option<RowPosition>) -> bool {
    next.is_some_and(|next| next != RowPosition::default())
}

/// Tenant 0 is isolated on node 3. Returns its partition and that of all others.
async fn with_isolated_tenant() -> (Cluster, Shop, [SpaceNumber; 2]) {
    let (cluster, shop) = partitioned(3, 1).await;
    let map = shop.change(PlanChange::Isolate { value: value(0), nodes: vec![3] }).await.state.map;
    (cluster, shop, [2, 1].map(|index| map.partitions[&index].space))
}

async fn add_items(shop: &Shop, numbers: std::ops::Range<u32>, tenant: impl Fn(u32) -> u32) {
    for first in numbers.step_by(50) {
        shop.run(enqueue((first..first + 50).map(|number| (tenant(number), number)))).await;
    }
}

async fn counts(shop: &Shop) -> (u64, u64) {
    let counts = shop.read(GetQueue { queue: queue() }).await.counts;
    (counts.waiting, counts.in_flight)
}

/// The neighbours of the value move to node 3, in two transfers. Only an older node would plan this.
async fn survives_the_receiver(is_committed: bool) -> bool {
    let (mut cluster, shop, [receiver, _]) = with_isolated_tenant().await;
    add_items(&shop, 0..550, |_| 0).await;
    add_items(&shop, 550..900, |number| 1 + number % 20).await;
    let moves_last = (1..=20).max_by_key(|tenant| ValueHash::of(value(*tenant).as_ref())).unwrap();
    let plan = HomeCommand::Plan { home: shop.space, change: PlanChange::Rejoin(value(0)), moves_neighbours: true };
    cluster.node(1).router(shop.space).order(shop.space, plan).await.unwrap();
    let is_time = |next: Option<RowPosition>| if is_committed { next.is_none() } else { has_some_rows(next) };
    until_frozen(cluster.node(3).router(shop.space), receiver, is_time).await;
    shop.crash(&mut cluster, 3).await;
    if !shop.serves(moves_last, RESUMES_MS).await {
        return false;
    }
    let state = home(&cluster, &shop).await;
    assert_eq!(state.aborts.map(|aborts| aborts.reason), (!is_committed).then_some(AbortReason::Receiver));
    assert!(state.has_last_step(receiver));
    let aborted: u64 = cluster.running().map(|node| node.stats().transfers_aborted).sum();
    assert_eq!(aborted, u64::from(!is_committed));

    shop.restart(&mut cluster, 3).await;
    shop.settled().await.state.map.partitions.len() == 1 && counts(&shop).await == (900, 0)
}

#[test]
fn failure_121_the_sender_resumes_if_the_receiver_dies() {
    catches(&[Bug::TransferNeverAborted], || survives_the_receiver(false));
    catches(&[], || survives_the_receiver(true));
}

#[test]
fn the_receiver_resumes_if_the_sender_dies_and_keeps_nothing_of_an_aborted_transfer() {
    catches(&[], || async {
        let (mut cluster, shop, [sender, receiver]) = with_isolated_tenant().await;
        shop.run(global(Limit::At(7))).await;
        add_items(&shop, 0..50, |_| 0).await;
        let running = deliveries(shop.run(Dequeue { max_items: 5, lease_ms: Some(3_600_000), ..dequeue(5_000) }).await);
        let mut locks = Vec::new();
        for name in 0..20 {
            locks.push(shop.run(lock(0, name, 0)).await);
        }
        let held = shop.run(hold(0, 5_000)).await;
        add_items(&shop, 50..250, |number| 1 + number % 20).await;
        cluster.node(1).change_partitions(shop.space, PlanChange::Rejoin(value(0)), None).await.unwrap();

        // After the first shipment, after the last one, and after the seal.
        for (attempt, (node, space)) in [(1, receiver), (1, receiver), (3, sender)].into_iter().enumerate() {
            let is_time = |next: Option<RowPosition>| if attempt == 0 { has_some_rows(next) } else { next.is_none() };
            let node = if node == 1 { cluster.leader(GroupId::DATA).unwrap() } else { node };
            until_frozen(cluster.node(node).router(shop.space), space, is_time).await;
            shop.crash(&mut cluster, 3).await;
            assert!(shop.serves(1, RESUMES_MS << attempt).await);
            let state = home(&cluster, &shop).await;
            assert_eq!(state.aborts.map(|aborts| aborts.count), Some(2.min(attempt as u32 + 1)));
            if attempt < 2 {
                let own = cluster.node(1).router(shop.space);
                let own = own.read((receiver, Expectation::Any), GetQueue { queue: queue() }).await.unwrap().counts;
                assert_eq!((own.waiting, own.in_flight), (200, 0));
                shop.restart(&mut cluster, 3).await;
            }
        }
        // The sender is not needed any more.
        shop.settled().await;
        assert_eq!(counts(&shop).await, (250 - running.len() as u64, running.len() as u64));
        for (name, held) in (0..).zip(&locks) {
            assert!(shop.try_run(lock(0, name, 0)).await.is_err());
            shop.run(release(held)).await;
            assert!(grant(&shop.run(lock(0, name, 0)).await).1 > grant(held).1);
        }
        shop.run(release_hold(&held)).await;
        let take = |amount| shop.try_run(Increment { amount, ..hold(1, 0) });
        take(8 - running.len() as u64).await.is_err() && take(7 - running.len() as u64).await.is_ok()
    });
}

#[test]
fn late_commands_of_an_aborted_transfer_change_nothing() {
    catches(&[], || async {
        let (cluster, shop, [sender, receiver]) = with_isolated_tenant().await;
        add_items(&shop, 0..100, |_| 0).await;
        add_items(&shop, 100..300, |_| 1).await;
        let router = cluster.node(1).router(shop.space);
        cluster.node(1).change_partitions(shop.space, PlanChange::Rejoin(value(0)), None).await.unwrap();
        until_frozen(router.clone(), receiver, has_some_rows).await;
        let state = home(&cluster, &shop).await;
        let transfer: Transfer = state.transfer.unwrap();
        router.order(shop.space, HomeCommand::AbortTransfer(transfer.epoch, AbortReason::Sender)).await.unwrap();
        assert_eq!(shop.settled().await.state.aborts.map(|aborts| aborts.count), Some(1));

        // A leader that was cut off goes on where it was.
        let before = home(&cluster, &shop).await;
        let pause = PartitionCommand::Pause(transfer, state.map.key.clone());
        for command in [pause, PartitionCommand::Discard(transfer), PartitionCommand::Resume(transfer)] {
            assert_eq!(router.order(receiver, command).await, Ok(Outcome::Done));
        }
        for command in [HomeCommand::BeginTransfer(transfer), HomeCommand::EndTransfer(transfer.epoch)] {
            router.order(shop.space, command).await.unwrap();
        }
        sleep_ms(1_000).await;
        router.is_deleted(sender) && home(&cluster, &shop).await == before && counts(&shop).await == (300, 0)
    });
}

#[test]
fn an_isolation_can_be_taken_back_at_any_time() {
    // A small value moves itself. The neighbours of a large one move instead.
    for own in [100, 500] {
        catches(&[], || async move {
            let (cluster, shop) = partitioned(3, 1).await;
            add_items(&shop, 0..own, |_| 0).await;
            add_items(&shop, own..own + 350, |number| 1 + number % 20).await;
            let mut aborts = 0;
            for delay_ms in [None, Some(0), Some(8), Some(110)] {
                cluster.node(1).change_partitions(shop.space, isolate(0), None).await.unwrap();
                if let Some(delay_ms) = delay_ms {
                    while home(&cluster, &shop).await.transfer.is_none() {}
                    sleep_ms(delay_ms).await;
                }
                cluster.node(1).change_partitions(shop.space, PlanChange::Rejoin(value(0)), None).await.unwrap();
                let state = shop.settled().await.state;
                aborts += state.aborts.map_or(0, |aborts| aborts.count);
                assert_eq!((state.map.partitions.len(), counts(&shop).await), (1, (u64::from(own) + 350, 0)));
            }
            sleep_ms(5_000).await;
            let records = cluster.node(1).router(shop.space).partition_records();
            assert_eq!(records.len(), 1, "{records:?}");
            aborts > 0
        });
    }
}

#[test]
fn failure_147_the_neighbours_of_a_large_value_are_never_on_its_few_nodes() {
    catches(&[], || async {
        let (cluster, shop) = partitioned(3, 1).await;
        add_items(&shop, 0..500, |_| 0).await;
        add_items(&shop, 500..850, |number| 1 + number % 20).await;
        let (node, mut is_safe) = (cluster.node(1), true);
        for change in [PlanChange::Isolate { value: value(0), nodes: vec![3] }, PlanChange::Rejoin(value(0))] {
            let (is_isolating, mut nodes) = (change != PlanChange::Rejoin(value(0)), Vec::new());
            node.change_partitions(shop.space, change, None).await.unwrap();
            for _ in 0..2_000 {
                let now = node.partitions(shop.space, false).await.unwrap().unwrap();
                let place = |tenant| &now.places[&now.state.map.owners.of(ValueHash::of(value(tenant).as_ref()))];
                let wanted = |tenant| node.inner.group_record(place(tenant).group).map_or(3, |it| it.nodes.len());
                is_safe &= (1..=20).all(|tenant| place(tenant).nodes.len() == 3 && wanted(tenant) == 3);
                nodes.clone_from(&place(0).nodes);
                if now.percent_done.is_none() {
                    break;
                }
                sleep_ms(10).await;
            }
            assert_eq!(nodes, if is_isolating { vec![3] } else { vec![1, 2, 3] });
        }
        is_safe && counts(&shop).await == (850, 0)
    });
}

#[test]
fn a_damaged_payload_does_not_keep_the_sender_paused() {
    catches(&[Bug::TransferNeverAborted], || async {
        let mut cluster = Cluster::with(3, |config| config.payloads.cache_bytes = 0).await;
        let shop = Shop::create(&cluster).await;
        shop.change(resize(1)).await;
        shop.run(enqueue([(0, 10)])).await;
        sleep_ms(1_000).await;
        for node in cluster.running() {
            node.snapshot().await.unwrap();
        }
        shop.crash(&mut cluster, 3).await;
        let mut damaged = 0;
        for disk in cluster.computers[..2].iter().map(|computer| &computer.disk) {
            for name in willow_storage::vfs::Vfs::list(disk, "data/payloads".as_ref()).unwrap() {
                let path = std::path::Path::new("data/payloads").join(name);
                let data = 10_u32.to_be_bytes().repeat(100);
                let found = disk.contents(&path).unwrap().windows(data.len()).position(|bytes| bytes == data);
                if let Some(at) = found {
                    disk.flip_bit(&path, 8 * at as u64);
                    damaged += 1;
                }
            }
        }
        assert_eq!(damaged, 2);
        sleep_ms(3_000).await;
        cluster.node(1).change_partitions(shop.space, isolate(0), None).await.unwrap();
        for _ in 0..300 {
            let state = home(&cluster, &shop).await;
            if state.transfer.is_some() || state.aborts.is_some() {
                break;
            }
            sleep_ms(100).await;
        }
        sleep_ms(500).await;
        if !shop.serves(1, RESUMES_MS).await {
            return false;
        }
        assert_eq!(home(&cluster, &shop).await.aborts.map(|aborts| aborts.reason), Some(AbortReason::Payload));
        shop.restart(&mut cluster, 3).await;
        shop.settled().await;
        shop.number_of(&deliveries(shop.run(dequeue(0)).await)[0]).await == 10
    });
}

#[test]
fn failure_227_a_cancellation_that_misses_a_partition_does_not_claim_to_have_done_nothing() {
    SimRuntime::with_seed(1).block_on(async {
        let (mut cluster, shop, _) = with_isolated_tenant().await;
        shop.try_run_as("lock", lock(1, 0, 0)).await.unwrap();
        shop.crash(&mut cluster, 3).await;
        let cancel = CancelRequest::of(RequestId::new("lock").unwrap()).into();
        let proposed =
            async { cluster.node(1).propose_in(shop.space, cancel, None, Caller::default()).await?.outcome().await };
        let cancelled = proposed.await;
        assert!(matches!(cancelled, Err(ProposeError::OutcomeUnknown { .. })), "{cancelled:?}");
        shop.run(lock(1, 0, 0)).await;
    });
}
