//! A round: clients and faults, then recovery, final checks, and a count of everything that is stored.

use std::{
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::{Instant, sleep};
use willow_client::{Client, Options};
use willow_sim::{
    history::{Action, Answer, Delivery, Digest, Mode, Outcome},
    scripts::Actor,
};

use crate::{
    caller::{Caller, Shared},
    census::{self, Consistency},
    cluster::Cluster,
    faults::{Done, Kind, Nemesis},
    moves,
    names::{Names, STAGE},
    net::NODES,
    partitions,
    recorder::Recorder,
    scripts::{self, LoadOptions},
    wire::Request,
};

/// Longer than all leases that clients request.
const LEASES: Duration = Duration::from_secs(4);
/// How long clients continue after the last fault.
const AFTER: Duration = Duration::from_secs(2);
/// Pause between two checks.
const LOOK: Duration = Duration::from_millis(100);
/// Longest wait for an item in the final checks. A client would split a longer wait into several calls.
const LONGEST_WAIT: Duration = Duration::from_secs(20);
/// The number of the client that makes the final checks.
const PROBER: u32 = 1000;

/// Settings of a round.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan<'a> {
    pub(crate) number: u32,
    pub(crate) seed: u64,
    /// Duration of the faults.
    pub(crate) length: Duration,
    /// Longest time for anything after the last fault.
    pub(crate) bound: Duration,
    /// Longest time for a call while the disk of one node takes no writes.
    pub(crate) disk_bound: Duration,
    pub(crate) load: LoadOptions,
    /// If not empty, only these faults happen.
    pub(crate) only: &'a [Kind],
    /// Counts the moves of spaces. `None` if nothing moves.
    pub(crate) moves: Option<&'a AtomicU64>,
    /// Counts the changes of partitions. `None` if the space has none.
    pub(crate) partition_changes: Option<&'a partitions::Changes>,
}

/// Runs a round. The recorder has its history. `done` contains the faults, even if the round fails.
pub(crate) async fn play(
    plan: Plan<'_>,
    cluster: &Cluster,
    recorder: &Recorder,
    done: &mut Done,
) -> anyhow::Result<()> {
    let mut rng = StdRng::seed_from_u64(plan.seed ^ u64::from(plan.number) << 32);
    let names = Names::new(plan.number, plan.partition_changes.is_some());
    let client = cluster.retrying_client()?;
    names.prepare(&client).await?;
    recorder.begin(names.setup());
    let (end, over) = tokio::sync::watch::channel(false);
    let shared = Arc::new(Shared { cluster: cluster.clone(), names: names.clone(), recorder: recorder.clone(), over });
    let seed = rng.random();
    let clients = {
        let shared = Arc::clone(&shared);
        tokio::spawn(async move { scripts::run(plan.load, &shared, seed).await })
    };
    let mut nemesis = Nemesis {
        cluster,
        recorder,
        rng: StdRng::seed_from_u64(rng.random()),
        only: plan.only,
        disk_bound: plan.disk_bound,
    };
    let until = Instant::now() + plan.length;
    let moving = async {
        let rng = StdRng::seed_from_u64(plan.seed ^ u64::from(plan.number) << 8);
        match (plan.partition_changes, plan.moves) {
            (Some(changes), _) => partitions::run(cluster, rng, until, changes).await,
            (None, Some(moves)) => moves::run(cluster, recorder, plan.number, rng, until, moves).await,
            (None, None) => Ok(()),
        }
    };
    // A space can only arrive if its nodes are there. So the faults end even if a move has not.
    let (disturbed, moved) = tokio::join!(
        async {
            let disturbed = nemesis.run(until, done).await;
            disturbed.and(nemesis.heal().await)
        },
        moving
    );
    for error in [disturbed.err(), moved.err()].into_iter().flatten() {
        recorder.stuck(format!("{error:#}"));
    }
    let healed_us = recorder.now_us();
    let bound_us = u64::try_from(plan.bound.as_micros()).unwrap_or(u64::MAX);
    recorder.facts(|facts| (facts.healed_us, facts.bound_us) = (Some(healed_us), bound_us));
    sleep(AFTER).await;
    end.send_replace(true);
    clients.await??;
    let seed = rng.random();
    settle(&shared, &client, seed, plan.bound).await?;
    let ended_us = recorder.now_us();
    recorder.facts(|facts| facts.ended_us = ended_us);
    names.clear(&client).await?;
    Ok(())
}

/// Checks that everything works after all leases have ended, and counts what is stored.
async fn settle(shared: &Arc<Shared>, client: &Client, seed: u64, bound: Duration) -> anyhow::Result<()> {
    sleep(LEASES).await;
    let mut prober = Caller::new(PROBER, Arc::clone(shared), seed)?;
    nothing_is_held(shared, client, bound).await?;
    locks_are_free(&mut prober).await;
    work_is_handed_out(&mut prober, bound).await;
    let census = census::take(client, &shared.names, Consistency::Linearizable).await?;
    shared.recorder.facts(|facts| facts.census = Some(census));
    level(shared, bound).await
}

/// Checks that no lock is held and no client waits after all leases have ended.
async fn nothing_is_held(shared: &Shared, client: &Client, bound: Duration) -> anyhow::Result<()> {
    let until = Instant::now() + bound;
    loop {
        let held = census::locks(client, &shared.names, Consistency::Linearizable).await?;
        if held.is_empty() {
            return Ok(());
        }
        if Instant::now() > until {
            shared.recorder.stuck(format!("all leases have ended, but these locks are still in use: {held:?}"));
            return Ok(());
        }
        sleep(LOOK).await;
    }
}

async fn locks_are_free(prober: &mut Caller) {
    let semaphore = Mode::Semaphore { permits: 3, max_permits: 3 };
    let exclusive = STAGE.exclusive.iter().map(|lock| (lock, Mode::Exclusive));
    for (lock, mode) in exclusive.chain(STAGE.semaphores.iter().map(|lock| (lock, semaphore))) {
        let (locks, owner) = (vec![((*lock).to_owned(), mode)], prober.label());
        let action = Action::Acquire { locks, session: None, ttl_ms: 5000, wait_ms: 0, owner };
        match prober.fast(action).await {
            Outcome::Ok(Answer::Acquired { session, grants, .. }) => {
                for grant in grants {
                    let (session, token) = (session.clone(), Some(grant.token));
                    prober.fast(Action::Release { lock: grant.lock, session, token }).await;
                }
            }
            other => {
                prober
                    .shared
                    .recorder
                    .stuck(format!("all leases have ended, but lock {lock} is not available: {other:?}"));
            }
        }
    }
}

/// Takes all items, and checks that waiting workers get new ones.
async fn work_is_handed_out(prober: &mut Caller, bound: Duration) {
    let queue = prober.shared.names.work.clone();
    for _ in 0..200 {
        let action = Action::Dequeue { queue: queue.clone(), max_items: 50, lease_ms: 5000, wait_ms: 0 };
        let Outcome::Ok(Answer::Delivered(deliveries)) = prober.fast(action).await else { break };
        if deliveries.is_empty() {
            break;
        }
        let ack = |Delivery { item, token, .. }| Action::Ack { queue: queue.clone(), item, token };
        let actions: Vec<Action> = deliveries.into_iter().map(ack).collect();
        prober.batch(Request::Ack(queue.clone(), actions.clone()), actions, Duration::ZERO).await;
    }
    let mut other = prober.other();
    let wait_ms = bound.min(LONGEST_WAIT).as_secs() * 1000;
    let action = Action::Dequeue { queue: queue.clone(), max_items: 1, lease_ms: 60_000, wait_ms };
    let brings = async {
        sleep(Duration::from_millis(300)).await;
        let (channel, data) = (STAGE.updated[0].to_owned(), other.label());
        other.fast(Action::Enqueue { queue, channel, data, updatable: true }).await;
    };
    let (got, ()) = tokio::join!(prober.fast(action), brings);
    if !matches!(&got, Outcome::Ok(Answer::Delivered(deliveries)) if !deliveries.is_empty()) {
        prober.shared.recorder.stuck(format!("an item was added, but the waiting consumer got {got:?}"));
    }
}

/// Waits until all replicas show the same data, and records it.
async fn level(shared: &Shared, bound: Duration) -> anyhow::Result<()> {
    let clients: Result<Vec<Client>, _> = {
        let options = Options { space: shared.cluster.space().map(str::to_owned), ..Options::default() };
        shared.cluster.urls().iter().map(|url| Client::with_options(url, options.clone())).collect()
    };
    let clients = clients?;
    let until = Instant::now() + bound;
    loop {
        let mut digests = Vec::new();
        for (node, client) in (0..).zip(&clients) {
            let digest = census::digest(client, &shared.names).await?;
            digests.push(Digest { node, group: 1, applied: 0, digest });
        }
        let is_level = digests.windows(2).all(|pair| pair[0].digest == pair[1].digest);
        if is_level || Instant::now() > until {
            debug_assert_eq!(digests.len(), NODES);
            shared.recorder.facts(|facts| facts.digests = digests);
            return Ok(());
        }
        sleep(LOOK).await;
    }
}
