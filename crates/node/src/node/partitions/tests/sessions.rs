//! A session moves from the home to a partition, and the node that moves it is slow.

use willow_core::locker::{self, Acquire, CreateSession, EndSession, HeartbeatSession};
use willow_core::partition::{HomeCommand, PartitionOutcome, ValueHash};
use willow_core::{Operation, Outcome, Refusal};
use willow_model::bugs::Bug;

use super::shop::*;
use crate::testing::{catches, sleep_ms};

const TTL_MS: u64 = 2_000;

#[test]
fn failure_143_a_late_adoption_does_not_bring_back_a_session_that_has_ended() {
    for expires in [true, false] {
        catches(&[Bug::EndedSessionReturns], || async move {
            let (cluster, shop) = partitioned(3, 2).await;
            let map = shop.settled().await.state.map;
            let created = shop.run(CreateSession { ttl_ms: TTL_MS, owner: None }).await;
            let session = CreateSession::reply(created).unwrap().session;
            let acquire = Acquire { session: Some(session), ttl_ms: None, ..lock(1, 1, 0) };
            let hash = ValueHash::of_resource(&map.key, &acquire.locks[0].key_values).unwrap();
            let router = cluster.node(1).router(shop.space);
            let Ok(Outcome::Partition(PartitionOutcome::Session(bound))) =
                router.order(shop.space, HomeCommand::BindSession(session, hash)).await
            else {
                panic!("the session is bound")
            };
            let is_over = async || {
                let renewed = shop.try_run(HeartbeatSession { session }).await;
                renewed == Err(Refusal::Lock(locker::Error::SessionExpired))
            };
            match expires {
                true => sleep_ms(2 * TTL_MS).await,
                false => drop(shop.run(EndSession { session }).await),
            }
            assert!(is_over().await);
            router.adopt(&map, session, bound).await.unwrap();
            is_over().await && shop.try_run(acquire).await.is_err()
        });
    }
}
