//! An erasure reaches every partition and every isolated queue, also while values move and leaders fail.

use std::collections::BTreeSet;

use willow_core::erasure::{Counts, KeptKind, Selection};
use willow_core::partition::PlanChange;
use willow_core::queue::{Dequeue, JobState, QueryJobs, Settle, Settlement, Settling};
use willow_core::space_list::QueueOfSpace;
use willow_query::Query;

use super::shop::*;
use crate::testing::queue::{dequeue, queue};
use crate::testing::{Cluster, catches, sleep_ms};
use crate::{Config, EraseProgress, EraseRequest, EraseState, Erased, GroupId};

const TENANTS: u32 = 7;
/// Of each tenant. Together, they fill a segment of archived dead letters.
const LETTERS: u32 = 24;
const WAITING: u32 = 5;

/// A log entry can have whole segments.
fn for_segments(config: &mut Config) {
    config.log.segment_bytes = 512 << 10;
}

async fn fill(shop: &Shop) {
    let how = Settling::Nack { delay_ms: None, position: None, reason: None, gives_up: true, output: None };
    for numbers in Vec::from_iter(0..TENANTS * LETTERS).chunks(42) {
        shop.run(enqueue(numbers.iter().map(|number| (number % TENANTS, *number)))).await;
        let taken = deliveries(shop.run(Dequeue { max_items: 42, ..dequeue(0) }).await);
        let settlement = |delivery| Settlement { delivered: ack(delivery).items[0], how: how.clone(), report: None };
        shop.run(Settle { queue: queue(), settlements: taken.iter().map(settlement).collect(), next: None }).await;
    }
    shop.run(enqueue((0..TENANTS * WAITING).map(|number| (number % TENANTS, number)))).await;
}

/// The dead letters and the waiting items of each tenant.
async fn jobs(shop: &Shop) -> Vec<(u32, u32)> {
    let query = Query { limit: 1000, ..Query::default() };
    let jobs = shop.read(QueryJobs { queue: queue(), query, with_data: false }).await.items;
    let count = |tenant, state| {
        let of_tenant = jobs.iter().filter(|job| job.item.key_values.get("tenant") == Some(value(tenant).as_ref()));
        of_tenant.filter(|job| job.state == state).count() as u32
    };
    (0..TENANTS).map(|tenant| (count(tenant, JobState::Dead), count(tenant, JobState::Waiting))).collect()
}

fn all_but(erased: &[u32]) -> Vec<(u32, u32)> {
    (0..TENANTS).map(|tenant| if erased.contains(&tenant) { (0, 0) } else { (LETTERS, WAITING) }).collect()
}

/// One step, at the next node. An error leaves the progress as it is.
async fn step(shop: &Shop, (tenant, is_dry_run): (u32, bool), call: usize, progress: EraseProgress) -> Option<Erased> {
    let node = shop.nodes.lock().values().cycle().nth(call).cloned().expect("a node runs");
    let selection = Selection { key: "tenant".parse().expect("a key"), value: value(tenant) };
    let request = EraseRequest { space: shop.space, selection, is_dry_run, is_urgent: false, limit_ms: 0 };
    node.erase(request, progress).await.ok()
}

async fn finish(shop: &Shop, what: (u32, bool), mut progress: EraseProgress) -> Erased {
    let mut kept = BTreeSet::new();
    for call in 0..3_000 {
        let Some(erased) = step(shop, what, call, progress).await else {
            sleep_ms(100).await;
            continue;
        };
        kept.extend(erased.kept.iter().cloned());
        if let EraseState::Done { scrub, is_in_use } = erased.state {
            assert_eq!((scrub.is_none(), is_in_use), (what.1, false));
            return Erased { kept, ..erased };
        }
        progress = erased.progress;
    }
    panic!("the erasure does not end");
}

async fn erase(shop: &Shop, tenant: u32) -> Erased {
    finish(shop, (tenant, false), EraseProgress::default()).await
}

async fn count(shop: &Shop, tenant: u32) -> Counts {
    finish(shop, (tenant, true), EraseProgress::default()).await.progress.counts
}

#[test]
fn an_erasure_survives_a_leader_and_values_that_move_behind_it() {
    catches(&[], || async {
        let mut cluster = Cluster::with(3, for_segments).await;
        let shop = Shop::create(&cluster).await;
        fill(&shop).await;
        shop.change(resize(3)).await;
        let counts = count(&shop, 1).await;
        assert_eq!((counts.dead_letters, counts.items), (LETTERS.into(), WAITING.into()));
        assert_eq!(jobs(&shop).await, all_but(&[]), "a dry run changes nothing");

        // The new partition has the highest number. The erasure has passed the others when the value returns to one of them.
        let partitions = shop.change(isolate(1)).await.state.map.partitions.len();
        let mut progress = EraseProgress::default();
        for call in 0..partitions - 1 {
            progress = step(&shop, (1, false), call, progress).await.expect("all nodes work").progress;
        }
        assert_eq!(progress.counts.items, 0);
        shop.change(PlanChange::Rejoin(value(1))).await;
        let leader = cluster.leader(GroupId::DATA).expect("a leader");
        shop.crash(&mut cluster, leader).await;
        finish(&shop, (1, false), progress).await;
        assert_eq!(jobs(&shop).await, all_but(&[1]));

        let (erased, _) = tokio::join!(erase(&shop, 2), shop.change(resize(5)));
        assert_eq!(erased.progress.counts.items, u64::from(WAITING));
        assert_eq!((count(&shop, 1).await, count(&shop, 2).await), Default::default());
        jobs(&shop).await == all_but(&[1, 2])
    });
}

/// Records of failed attempts, unlike dead letters, share segments across partitions.
#[test]
fn a_rewritten_segment_still_moves_with_its_partition() {
    const RECORDS: u32 = 2_100;
    catches(&[], || async {
        let cluster = Cluster::with(1, for_segments).await;
        let shop = Shop::create(&cluster).await;
        for numbers in Vec::from_iter(0..RECORDS).chunks(100) {
            shop.run(enqueue(numbers.iter().map(|number| (number % TENANTS, 1)))).await;
            let taken = deliveries(shop.run(Dequeue { max_items: 100, ..dequeue(0) }).await);
            let items = taken.iter().flat_map(|delivery| ack(delivery).items).collect();
            shop.run(willow_core::queue::Ack { queue: queue(), items }).await;
        }
        shop.change(resize(2)).await;
        // The first record is the anchor, so the segment follows this tenant into a partition of its own.
        shop.change(isolate(0)).await;
        let erased = erase(&shop, 0).await;
        assert_eq!(erased.progress.counts.records, u64::from(RECORDS / TENANTS));
        assert_eq!(Vec::from_iter(erased.kept.iter().map(|kept| kept.kind)), [KeptKind::IsolatedValue]);
        shop.change(PlanChange::Rejoin(value(0))).await;
        sleep_ms(5_000).await;
        (count(&shop, 0).await.records, count(&shop, 3).await.records) == (0, (RECORDS / TENANTS).into())
    });
}

#[test]
fn an_erasure_follows_a_queue_into_its_isolation() {
    catches(&[], || async {
        let cluster = Cluster::with(3, for_segments).await;
        let shop = Shop::create(&cluster).await;
        fill(&shop).await;
        let builds = QueueOfSpace { space: shop.space, queue: "builds".into() };
        cluster.node(1).isolate_queue(builds, "builds", &[], None).await.expect("it moves");
        count(&shop, 4).await;
        erase(&shop, 4).await;
        assert_eq!(cluster.running().map(|node| node.stats().erasures).sum::<u64>(), 1);
        jobs(&shop).await == all_but(&[4])
    });
}
