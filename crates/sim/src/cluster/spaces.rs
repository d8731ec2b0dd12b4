//! Creates and deletes spaces while there are faults. [`super::moves`] moves them.

use rand::RngExt;
use willow_core::locker::{self, Acquire, LockRequest, Mode};
use willow_core::{Outcome, Refusal, RequestId, SpaceNumber};
use willow_model::KeyValues;

use super::client::{self, Client};
use super::endpoint::World;
use super::moves::Mover;
use super::scaling;
use crate::history::{Micros, Property, ShortLived};
use crate::time;
use crate::workload::{CallError, Endpoint, Proposal, Recorder, TENANT, TENANTS};

/// How long a client waits for a node before it tries another one.
pub(super) const PATIENCE_US: Micros = 3_000_000;
/// Attempts per step. A step that fails this often is skipped.
pub(super) const TRIES: usize = 20;
/// The pause between two attempts.
pub(super) const PAUSE_US: Micros = 200_000;

/// Creates a space, unless it exists. Returns its number.
pub(super) async fn create(world: &World, name: &'static str) -> Option<SpaceNumber> {
    for node in 0..TRIES {
        if let Some((node, life)) = world.host(node % world.nodes().max(1)).and_then(|host| host.node()) {
            let created = life.run(async move {
                match node.create_space(name, None).await {
                    Ok(record) => Some(record.space),
                    // An earlier attempt may have succeeded.
                    Err(_) => node.find_space(name, None).await.ok().flatten(),
                }
            });
            if let Some(Some(Some(space))) = time::within_us(PATIENCE_US, created).await {
                return Some(space);
            }
        }
        time::sleep_us(PAUSE_US).await;
    }
    None
}

pub(super) async fn delete(world: &World, name: &'static str) -> bool {
    for node in 0..TRIES {
        if let Some((node, life)) = world.host(node % world.nodes().max(1)).and_then(|host| host.node()) {
            let deleted = life.run(async move {
                // If an earlier attempt has succeeded, there is no such space any more.
                node.delete_space(name, None).await.is_ok() || node.find_space(name, None).await == Ok(None)
            });
            if time::within_us(PATIENCE_US, deleted).await == Some(Some(true)) {
                return true;
            }
        }
        time::sleep_us(PAUSE_US).await;
    }
    false
}

/// Asks for the only lock in a short-lived space.
pub(super) fn acquire(wait_ms: u64) -> Acquire {
    let key_values =
        KeyValues::user([("name", "lock"), (TENANT, TENANTS[0])]).expect("a short name is a valid key value");
    let locks = vec![LockRequest { key_values, mode: Mode::Exclusive }];
    Acquire { locks, session: None, ttl_ms: Some(60_000), wait_ms, owner: None, within: Box::default() }
}

/// Takes the lock in the space. Returns its fencing token, or `None` if another client holds it or no node responds.
async fn take_lock(world: &World, request: &str) -> Option<u64> {
    for node in 0..TRIES {
        let taken = world.propose(node % world.nodes().max(1), Proposal::new(acquire(0), RequestId::new(request)));
        match time::within_us(PATIENCE_US, taken).await {
            Some(Ok(Outcome::Lock(locker::Outcome::Acquired(acquired)))) => {
                return acquired.locks.first().map(|grant| grant.token.0);
            }
            Some(Err(CallError::Refused(Refusal::Lock(locker::Error::Held { .. })))) => return None,
            _ => time::sleep_us(PAUSE_US).await,
        }
    }
    None
}

/// Partitions a space, and takes locks until the tokens of a partition are ahead of those of its home. Returns the last token.
async fn partition_and_lock(world: &World, mover: &mut Mover) -> Option<u64> {
    let is_accepted = scaling::request(world, &mut mover.rng, scaling::resize(2)).await;
    time::sleep_us(mover.rng.random_range(0..1_500_000)).await;
    let client = Client::new(world, Property::Progress);
    let mut token = None;
    for number in 0..if is_accepted { 8 } else { 0 } {
        let acquire = client::acquire(TENANTS[0], &format!("lock-{number}"), 60_000);
        let place = mover.rng.random_range(0..world.nodes());
        let Ok(acquired) = client.attempt(place, client.new_request(), acquire).await else { break };
        token = acquired.locks.first().map(|grant| grant.token.0);
    }
    token
}

/// Repeatedly creates a space with the same name, and deletes it. Some are deleted while they move or get partitions, or afterwards.
/// [`crate::check::short_lived`] checks what happened in them. Returns the number of spaces in which it got a lock.
pub(super) async fn come_and_go(mut mover: Mover, recorder: &Recorder) -> usize {
    let (world, name) = (mover.world.clone(), mover.name);
    let (mut number, mut locked) = (0, 0);
    // The faults may leave no time for two spaces. Then these follow when all is healed.
    while time::now_us() < mover.until_us + if locked < 2 { PATIENCE_US } else { 0 } {
        number += 1;
        let Some(space) = create(&world, name).await else { continue };
        let here = world.in_space(space);
        if let Some(token) = take_lock(&here, &format!("first-{number}")).await {
            locked += 1;
            let mut taken_again = None;
            if mover.rng.random_range(0..3) == 0 && mover.isolate().await {
                time::sleep_us(mover.rng.random_range(0..500_000)).await;
                taken_again = take_lock(&here, &format!("second-{number}")).await;
            }
            recorder.facts(|facts| facts.short_lived.push(ShortLived { token, taken_again }));
            if locked >= 2 && mover.rng.random_bool(0.4) {
                let token = partition_and_lock(&here, &mut mover).await;
                recorder.facts(|facts| {
                    facts.short_lived.extend(token.map(|token| ShortLived { token, taken_again: None }))
                });
            }
        }
        delete(&world, name).await;
        time::sleep_us(PAUSE_US).await;
    }
    if locked < 2 {
        recorder.facts(|facts| facts.stuck.push(format!("only {locked} new spaces gave out a token")));
    }
    locked
}
