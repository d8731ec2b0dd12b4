//! Revokes the permissions of identities while there are faults, and checks whether they are still granted anything.
//!
//! ```text
//!  a client holds the gate ─ a guest waits for it ─ the guest loses its rights ─ the gate opens
//!                                                          │                        └─ the guest must not get it
//!                                                          └─ the guest asks every node for another lock: rejected
//! ```
//! The guest's node may not know of the change. So this always uses the permissions that the guest had.

use std::sync::Arc;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use willow_core::access::{self, CreateIdentity, Grant, NewToken, Quotas, TokenHash, UpdateIdentity};
use willow_core::locker::{self, Acquire, EndSession, LockRequest, Mode};
use willow_core::{Command, Outcome, RequestId};
use willow_model::KeyValues;

use super::endpoint::World;
use super::spaces::{PATIENCE_US, PAUSE_US, TRIES};
use crate::history::Micros;
use crate::time;
use crate::workload::{Endpoint, Proposal, Recorder, TENANT, TENANTS};

/// How long a guest waits, and how long the gate is held at most.
const WAIT_MS: u64 = 60_000;
const GATE_MS: u64 = 600_000;

/// Revokes the permissions of one guest after the other. The guests use one of these targets in turn. Returns the number of
/// guests.
pub(super) async fn run(places: [World; 2], seed: u64, until_us: Micros, recorder: &Recorder) -> usize {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut guests = 0;
    if change(&places[0], &mut rng, create("root", true)).await.is_none() {
        return guests;
    }
    while time::now_us() < until_us {
        time::sleep_us(rng.random_range(200_000..2_000_000)).await;
        guests += 1;
        let world = &places[guests % 2];
        let granted = receive(world, &mut rng, guests).await;
        recorder.facts(|facts| facts.granted_to_guests.extend(granted));
    }
    guests
}

/// One guest. Returns what it got after it had lost its permissions.
async fn receive(world: &World, rng: &mut StdRng, number: usize) -> Option<String> {
    let (name, gate) = (format!("guest-{number}"), format!("gate-{number}"));
    let right = change(world, rng, create(&name, false)).await?.identity?.right;
    let holder = hold(world, &gate).await?;
    let got = Arc::new(Mutex::new(None));
    let (place, waiting, answer) = (rng.random_range(0..world.nodes().max(1)), world.clone(), Arc::clone(&got));
    let wait = acquire(&gate, WAIT_MS).on_behalf_of(right);
    time::spawn(async move {
        let outcome = waiting.propose(place, Proposal::new(wait, None)).await;
        *answer.lock() = Some(outcome);
    });
    time::sleep_us(rng.random_range(0..500_000)).await;
    if !revoke(world, rng, &name).await {
        return None;
    }
    let revoked_us = time::now_us();
    for place in 0..world.nodes() {
        let late = acquire(&format!("late-{number}-{place}"), 0).on_behalf_of(right);
        if let Some(Ok(outcome)) = time::within_us(PATIENCE_US, world.propose(place, Proposal::new(late, None))).await {
            return Some(format!(
                "{name} lost its rights at {revoked_us} us, and then got {outcome:?} from node {place}"
            ));
        }
    }
    let end = EndSession { session: holder };
    for place in 0..TRIES {
        let ended = world.propose(place % world.nodes().max(1), Proposal::new(end.clone(), None));
        if time::within_us(PATIENCE_US, ended).await.is_some_and(|ended| ended.is_ok()) {
            break;
        }
        time::sleep_us(PAUSE_US).await;
    }
    time::sleep_us(PAUSE_US).await;
    let got = got.lock().take();
    match got {
        Some(Ok(outcome)) => {
            Some(format!("{name} waited, lost its rights at {revoked_us} us, and then got {outcome:?}"))
        }
        _ => None,
    }
}

/// Revokes the permissions, until all groups have confirmed it.
async fn revoke(world: &World, rng: &mut StdRng, name: &str) -> bool {
    for _ in 0..TRIES {
        let (grants, other_proofs, quotas) = (None, None, None);
        let update = UpdateIdentity {
            name: name.into(),
            grants,
            other_proofs,
            revoke_tokens: true,
            quotas,
            by: "".into(),
            keeps: None,
        };
        if change(world, rng, access::Command::Update(update)).await.is_some_and(|changed| changed.pending.is_empty()) {
            return true;
        }
    }
    false
}

fn create(name: &str, is_admin: bool) -> access::Command {
    let token = Some(NewToken { hash: TokenHash::of(name), ends_in_ms: None });
    let grants = if is_admin { vec![Grant::everything()] } else { Vec::new() };
    let (name, proofs, quotas) = (name.into(), Vec::new(), Quotas::default());
    access::Command::Create(CreateIdentity { name, grants, proofs, token, quotas, by: "".into(), is_first: false })
}

/// Changes access control at some node. `None` if no node has confirmed it.
async fn change(world: &World, rng: &mut StdRng, command: access::Command) -> Option<willow_node::AccessChanged> {
    let request = RequestId::new(&format!("access-{}", rng.random::<u64>()));
    for _ in 0..TRIES {
        let place = rng.random_range(0..world.nodes().max(1));
        if let Some((node, life)) = world.host(place).and_then(|host| host.node()) {
            let command = command.clone();
            let changed = life.run(async move { node.change_access(command, None, request).await.ok() });
            if let Some(Some(Some(changed))) = time::within_us(3 * PATIENCE_US, changed).await {
                return Some(changed);
            }
        }
        time::sleep_us(PAUSE_US).await;
    }
    None
}

fn acquire(name: &str, wait_ms: u64) -> Command {
    let key_values = KeyValues::user([("guest", name), (TENANT, TENANTS[name.len() % TENANTS.len()])])
        .expect("a short name is a valid key value");
    let locks = vec![LockRequest { key_values, mode: Mode::Exclusive }];
    Acquire { locks, session: None, ttl_ms: Some(GATE_MS), wait_ms, owner: None, within: Box::default() }.into()
}

/// Acquires the lock for another client.
async fn hold(world: &World, gate: &str) -> Option<locker::SessionId> {
    for place in 0..TRIES {
        let taken = world.propose(place % world.nodes().max(1), Proposal::new(acquire(gate, 0), RequestId::new(gate)));
        if let Some(Ok(Outcome::Lock(locker::Outcome::Acquired(acquired)))) = time::within_us(PATIENCE_US, taken).await
        {
            return Some(acquired.session);
        }
        time::sleep_us(PAUSE_US).await;
    }
    None
}
