//! Checks in a cluster, with and without partitions.

use futures_util::future::{join, join_all};
use willow_core::limiter::{CheckEntry, DeleteRule, Selector};
use willow_model::bugs::Bug;

use super::shop::*;
use crate::testing::{Cluster, catches, sleep_ms};
use crate::{Caller, GroupId};

#[test]
fn exactly_the_limit_passes_and_refusals_write_nothing() {
    for partitions in [None, Some(4)] {
        catches(&[Bug::CheckCountsEachEntry, Bug::RefusedCheckCounts], || async {
            let cluster = Cluster::of(3).await;
            let shop = &Shop::create(&cluster).await;
            if let Some(partitions) = partitions {
                shop.change(resize(partitions)).await;
            }
            shop.run(rate("all", "via=gateway", 20)).await;
            shop.run(rate("each", "tenant=*", 6)).await;
            let flood = |tenant| async move {
                join_all((0..10).map(|_| shop.run(check(tenant)))).await.into_iter().filter(passed).count()
            };
            if flood(0).await != 6 || join_all((1..6).map(flood)).await.iter().sum::<usize>() != 14 {
                return false;
            }
            sleep_ms(2_000).await;
            let entries = || cluster.node(1).inner.log.bounds(GroupId::DATA.0);
            let before = entries();
            join_all((0..8).map(flood)).await == [0; 8] && entries() == before
        });
    }
}

#[test]
fn a_check_without_an_id_counts_once_when_the_leader_dies() {
    for crash_ms in 20..24 {
        catches(&[], || async {
            let mut cluster = Cluster::of(3).await;
            let shop = Shop::create(&cluster).await;
            shop.run(rate("each", "tenant=*", 100)).await;
            shop.nodes.lock().clear();
            let leader = cluster.leader(GroupId::DATA).unwrap();
            let (node, space) = (&cluster.node(leader % 3 + 1).clone(), shop.space);
            let caller = |start_ms| async move {
                sleep_ms(start_ms).await;
                let mut admitted = 0;
                while passed(
                    &node
                        .propose_in(space, check(0).into(), None, Caller::default())
                        .await
                        .unwrap()
                        .outcome()
                        .await
                        .unwrap(),
                ) {
                    admitted += 1;
                    sleep_ms(1).await;
                }
                admitted
            };
            let crash = async {
                sleep_ms(crash_ms).await;
                cluster.crash(leader as usize - 1);
            };
            join(join_all((0..4).map(caller)), crash).await.0.iter().sum::<u32>() == 100
        });
    }
}

#[test]
fn no_follower_refuses_by_a_rule_that_is_deleted() {
    catches(&[Bug::CheckRefusedByStaleReplica], || async {
        let cluster = Cluster::of(3).await;
        let shop = Shop::create(&cluster).await;
        shop.run(rate("closed", "tenant=*", 0)).await;
        sleep_ms(500).await;
        let leader = cluster.leader(GroupId::DATA).unwrap();
        let use_node = |id| *shop.nodes.lock() = [(id, cluster.node(id).clone())].into();
        use_node(leader);
        shop.run(DeleteRule { rule: Selector::Name("closed".into()), if_match: None, successor: None }).await;
        use_node(leader % 3 + 1);
        passed(&shop.run(check(0)).await)
    });
}

#[test]
fn a_check_with_many_long_values_borrows_for_a_global_limit() {
    catches(&[], || async {
        let (_cluster, shop) = partitioned(1, 2).await;
        shop.run(rate("all", "via=gateway", 1)).await;
        let mut text = format!("tenant=t0 a={0} b={0}", "x".repeat(4_000));
        for number in 0..9 {
            shop.run(rate(&format!("long-{number}"), &format!("tenant=* a=* b=* k{number}=1"), 9)).await;
            text += &format!(" k{number}=1");
        }
        let mut long = check(0);
        long.entries.insert(
            0,
            CheckEntry { key_values: key_values(&text), amount: 1, costs: Default::default(), is_used: false },
        );
        passed(&shop.run(long).await) && !passed(&shop.run(check(0)).await)
    });
}
