//! Retries of a dequeue that other grants have narrowed.

use willow_core::access::{Change, Identity, IdentityNumber, Quotas, Right};
use willow_core::command::{request::Fingerprint, targets::HiddenTargets};
use willow_core::partition::PlanChange;
use willow_core::queue::{Dequeue, GetQueue};
use willow_core::{Command, RequestId};
use willow_model::bugs::Bug;

use super::shop::*;
use crate::testing::queue::{dequeue, queue};
use crate::testing::{catches, sleep_ms};

/// A dequeue without a query, as the server passes it on for a caller who has only this tenant.
fn narrowed(request: &str, tenant: u32, grants_changed_ms: u64) -> Command {
    let identity = Identity {
        name: "team".into(),
        right: Right { identity: IdentityNumber(1), epoch: 0 },
        grants: [].into(),
        proofs: Vec::new(),
        quotas: Quotas::default(),
        changed: Change::default(),
        person: None,
        grants_changed_ms,
    };
    let sent = Dequeue { lease_ms: Some(600_000), ..dequeue(0) };
    let as_sent = Fingerprint::as_sent(&sent.clone().into(), RequestId::new(request));
    let query = format!("tenant = {}", value(tenant)).parse().unwrap();
    Command::from(Dequeue { query, ..sent }).sent_by(&identity, HiddenTargets::default(), as_sent)
}

#[test]
fn failure_202_a_retry_with_other_grants_finds_its_items_during_a_failover() {
    catches(&[Bug::RetryFollowsNewGrants, Bug::RetryNarrowedAnew], || async {
        let (mut cluster, shop) = partitioned(3, 1).await;
        for (tenant, node) in [(0, 2), (1, 3)] {
            shop.change(PlanChange::Isolate { value: value(tenant), nodes: vec![node] }).await;
        }
        shop.run(enqueue([(0, 1), (1, 2)])).await;
        let first = deliveries(shop.try_run_as("1", narrowed("1", 0, 0)).await.unwrap());
        sleep_ms(500).await;
        shop.crash(&mut cluster, 2).await;
        let retry = narrowed("1", 1, cluster.node(1).directory_now_ms());
        let restart = async {
            sleep_ms(1_000).await;
            shop.restart(&mut cluster, 2).await;
        };
        let (Ok(retried), ()) = tokio::join!(biased; shop.try_run_as("1", retry), restart) else { return false };
        deliveries(retried).iter().map(ack).eq(first.iter().map(ack))
            && shop.read(GetQueue { queue: queue() }).await.counts.in_flight == 1
    });
}
