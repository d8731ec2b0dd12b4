//! A deadlock: two clients each hold a lock, and want the other's. One of them must be rejected, so that the other can proceed.

use futures_util::future::join;
use willow_core::{
    Outcome, Refusal, RequestId,
    chain::Holding,
    locker::{self, Acquire, Acquired, EndSession, LockRequest, Mode},
};
use willow_model::KeyValues;

use super::endpoint::World;
use crate::workload::{CallError, Endpoint as _, Proposal, TENANT, TENANTS};

/// Longer than the whole check may take.
const LEASE_MS: u64 = 20_000;
const WAIT_MS: u64 = 4_000;

/// The clients call different nodes. An error says what has happened instead.
pub(super) async fn one_gives_way(world: &World) -> Result<(), String> {
    let [a, b] = [Client { world, node: 0, name: "a" }, Client { world, node: 1 % world.nodes().max(1), name: "b" }];
    // A node may have left the cluster. Other checks notice if no calls work.
    let (Ok(of_a), Ok(of_b)) = (a.acquire("a", &[]).await, b.acquire("b", &[]).await) else { return Ok(()) };
    match join(a.want("b", of_a), b.want("a", of_b)).await {
        (Ok(()), Err(CallError::Refused(Refusal::Circle(_))))
        | (Err(CallError::Refused(Refusal::Circle(_))), Ok(())) => Ok(()),
        other => Err(format!("two clients wait for each other, and got {other:?}")),
    }
}

struct Client<'a> {
    world: &'a World,
    node: usize,
    name: &'a str,
}

impl Client<'_> {
    async fn acquire(&self, lock: &str, within: &[Holding]) -> Result<Acquired, CallError> {
        let key_values =
            KeyValues::user([("circle", lock), (TENANT, TENANTS[0])]).expect("a short name is a valid key value");
        let (locks, within) = (vec![LockRequest { key_values, mode: Mode::Exclusive }], within.into());
        let acquire = Acquire { locks, session: None, ttl_ms: Some(LEASE_MS), wait_ms: WAIT_MS, owner: None, within };
        let request = RequestId::new(&format!("circle-{}-{lock}", self.name));
        match self.world.propose(self.node, Proposal::new(acquire, request)).await? {
            Outcome::Lock(locker::Outcome::Acquired(acquired)) => Ok(acquired),
            other => Err(CallError::Unknown(format!("{other:?}"))),
        }
    }

    /// Waits for a lock within its own, and then releases everything.
    async fn want(&self, lock: &str, own: Acquired) -> Result<(), CallError> {
        let within: Vec<_> =
            own.locks.iter().map(|grant| Holding::of_grant(grant.lock, grant.token, own.session.0)).collect();
        let other = self.acquire(lock, &within).await;
        for session in other.iter().chain([&own]).map(|acquired| acquired.session) {
            self.world.propose(self.node, Proposal::new(EndSession { session }, None)).await?;
        }
        other.map(drop)
    }
}
