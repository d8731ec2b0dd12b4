//! The end of a run: waits until everything is quiet, checks that everything works, and counts what is stored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use willow_core::limits::CALLER_AWAY_MS;
use willow_core::space_list::QueueOfSpace;
use willow_core::{LogVersion, Space};
use willow_node::{GroupId, Node, Role};

use super::client::{Client, Verdict};
use super::endpoint::World;
use super::host::Host;
use super::nemesis::role;
use crate::check;
use crate::history::{Action, Answer, Census, Digest, Micros, Mode, Outcome, Property};
use crate::scripts::{Actor, Call};
use crate::time;
use crate::workload::{self, Caller, Endpoint, LENT, LIMIT, LOCKS, LoadOptions, QUEUES, Recorder, UPDATED, WORK};

/// Longer than all leases that clients request.
const LEASES_US: Micros = 3_000_000;
/// Time for replicas to become equal after the last write.
const LEVEL_US: Micros = 10_000_000;
/// The number of the client that makes the final checks.
const PROBER: u32 = 1000;

/// Waits until the first members lead, follow and vote in all groups.
pub(super) async fn formed(world: &World, within_us: Micros) -> bool {
    let give_up_us = time::now_us() + within_us;
    while time::now_us() < give_up_us {
        if world.members().iter().all(is_voter) {
            return true;
        }
        time::sleep_us(50_000).await;
    }
    false
}

/// Checks that all nodes vote, have the newest version of the log, and have nothing left to repair.
pub(super) async fn all_serve(world: &World) {
    let is_well = |host: &Host| {
        let is_well = |node: Node| {
            let is_newest = node.peek(|machine| machine.version()) == LogVersion::NEWEST;
            is_newest && node.outage().is_none() && node.stats().groups_in_repair == 0
        };
        is_voter(host) && host.node().is_some_and(|(node, _)| is_well(node))
    };
    let give_up_us = time::now_us() + LEVEL_US;
    while let Some(host) = world.members().into_iter().find(|host| !is_well(host)) {
        if time::now_us() >= give_up_us {
            let report = host.node().map(|(node, _)| node.report());
            return world.complain(format!("n{} does not serve: {:?} {report:?}", host.place(), host.failure()));
        }
        time::sleep_us(100_000).await;
    }
}

fn is_voter(host: &Host) -> bool {
    let voter = |role: Option<Role>| matches!(role, Some(Role::Leader | Role::Follower));
    host.node()
        .is_some_and(|(node, _)| [GroupId::CATALOGUE, GroupId::DATA].into_iter().all(|group| voter(role(&node, group))))
}

/// Checks that everything works after all leases have ended, and counts what is stored.
pub(super) async fn settle(world: &World, recorder: &Recorder, load: LoadOptions) {
    time::sleep_us(LEASES_US).await;
    for recorder in [recorder].into_iter().chain(recorder.isolated()) {
        recorder.facts(|facts| facts.deaths_us.extend(world.hosts().iter().flat_map(Host::deaths_us)));
    }
    let endpoint: Arc<dyn Endpoint> = Arc::new(world.clone());
    let mut prober = Caller::new(PROBER, recorder.clone(), endpoint, 7, load);
    locks_are_free(&mut prober, recorder).await;
    lent_capacity_comes_back(&mut prober, recorder).await;
    if let Err(why) = super::circle::one_gives_way(world).await {
        recorder.facts(|facts| facts.stuck.push(why));
    }
    work_is_handed_out(&mut prober, recorder).await;
    take_census(world, &mut prober, recorder).await;
    // A client that has hung up between two polls of its wait keeps what it is granted for some time, because it may still come back.
    if [recorder].into_iter().chain(recorder.isolated()).any(|it| !check::nobody::check(&it.so_far()).is_empty()) {
        time::sleep_us(CALLER_AWAY_MS * 1000).await;
        take_census(world, &mut prober, recorder).await;
    }
    level(world, recorder).await;
}

async fn locks_are_free(prober: &mut Caller, recorder: &Recorder) {
    for lock in LOCKS {
        let mode = if lock.starts_with('s') { Mode::Semaphore { permits: 3, max_permits: 3 } } else { Mode::Exclusive };
        let locks = vec![(lock.to_owned(), mode)];
        let owner = prober.label();
        let action = Action::Acquire { locks, session: None, ttl_ms: 5000, wait_ms: 0, owner };
        match prober.call(action, Call::SAFE).await {
            Outcome::Ok(Answer::Acquired { session, grants, .. }) => {
                for grant in grants {
                    let (session, token) = (session.clone(), Some(grant.token));
                    prober.call(Action::Release { lock: grant.lock, session, token }, Call::SAFE).await;
                }
            }
            other => recorder.facts(|facts| {
                facts.stuck.push(format!("all leases have ended, but lock {lock} is not available: {other:?}"));
            }),
        }
    }
}

/// A borrower uses the whole limit and renews its lease. The owner of a share must still get its guarantee.
async fn lent_capacity_comes_back(prober: &mut Caller, recorder: &Recorder) {
    let [guest, owner] = LENT.map(str::to_owned);
    let action = Action::Increment { counter: guest, amount: LIMIT, hold_ttl_ms: Some(5000), wait_ms: 0 };
    let Outcome::Ok(Answer::Incremented { hold: Some(hold), .. }) = prober.call(action, Call::SAFE).await else {
        return recorder
            .facts(|facts| facts.stuck.push("nobody uses the limit of a team, but it has no capacity".to_owned()));
    };
    let mut other = prober.other();
    let action = Action::Increment { counter: owner, amount: 1, hold_ttl_ms: Some(1000), wait_ms: 6000 };
    let waits = other.call(action, Call::SAFE);
    let renews = async {
        for _ in 0..40 {
            time::sleep_us(200_000).await;
            let renewed = prober.call(Action::RenewHold { hold: hold.clone() }, Call::SAFE).await;
            if let Outcome::Ok(Answer::Renewed { is_wanted_back: true, .. }) = renewed {
                break;
            }
        }
        prober.call(Action::ReleaseHold { hold }, Call::SAFE).await;
    };
    match futures_util::future::join(waits, renews).await.0 {
        Outcome::Ok(Answer::Incremented { hold: Some(hold), .. }) => {
            other.call(Action::ReleaseHold { hold }, Call::SAFE).await;
        }
        got => recorder.facts(|facts| {
            facts.stuck.push(format!("what was lent does not come back to its owner: {got:?}"));
        }),
    }
}

/// Takes all items, and checks that waiting workers get new ones.
async fn work_is_handed_out(prober: &mut Caller, recorder: &Recorder) {
    for _ in 0..200 {
        let action = Action::Dequeue { queue: WORK.to_owned(), max_items: 20, lease_ms: 5000, wait_ms: 0 };
        let Outcome::Ok(Answer::Delivered(deliveries)) = prober.call(action, Call::SAFE).await else { break };
        if deliveries.is_empty() {
            break;
        }
        for delivery in deliveries {
            let action = Action::Ack { queue: WORK.to_owned(), item: delivery.item, token: delivery.token };
            prober.call(action, Call::SAFE).await;
        }
    }
    let mut other = prober.other();
    let action = Action::Dequeue { queue: WORK.to_owned(), max_items: 1, lease_ms: 60_000, wait_ms: 4000 };
    let waits = prober.call(action, Call::SAFE);
    let brings = async {
        time::sleep_us(300_000).await;
        let (queue, channel, data) = (WORK.to_owned(), UPDATED[0].to_owned(), other.label());
        other.call(Action::Enqueue { queue, channel, data, updatable: true }, Call::SAFE).await;
    };
    let (got, ()) = futures_util::future::join(waits, brings).await;
    if !matches!(&got, Outcome::Ok(Answer::Delivered(deliveries)) if !deliveries.is_empty()) {
        recorder.facts(|facts| facts.stuck.push(format!("an item was added, but the waiting consumer got {got:?}")));
    }
}

/// Exactly one item is in flight now.
async fn take_census(world: &World, prober: &mut Caller, recorder: &Recorder) {
    let _looked = prober.look(Action::ReadCounter { counter: "t0.j0".to_owned(), stale: false }, None).await;
    if world.is_partitioned {
        return match census_of_partitions(world).await {
            Ok(census) => recorder.facts(|facts| facts.census = Some(census)),
            Err(broken) => recorder.facts(|facts| facts.broken.push(broken)),
        };
    }
    for host in world.members() {
        let Some((node, life)) = host.node() else { continue };
        let space = world.space;
        let queues = QUEUES.map(|queue| QueueOfSpace { space, queue: queue.into() });
        let isolated = queues.iter().map(|queue| node.space_of_queue(queue)).find(|isolated| *isolated != space);
        let read = life.run(async move {
            let census_of = async |space| {
                let now_ms = node.now_ms_in(space)?;
                node.read_space(space, false, |space: &Space| workload::census(space, now_ms)).await.ok()?
            };
            let isolated = match isolated {
                Some(space) => Some(census_of(space).await?),
                None => None,
            };
            Some((census_of(space).await?, isolated))
        });
        if let Some(Some(Some((mut census, isolated)))) = time::within_us(3_000_000, read).await {
            if let (Some(queue), Some(recorder)) = (recorder.isolated_queue(), recorder.isolated()) {
                // Without a move, the queue is where it was. But its calls have a history of their own.
                let isolated = isolated.unwrap_or_else(|| {
                    let (items, others) = census.items.drain(..).partition(|item| item.queue == queue);
                    census.items = others;
                    Census { items, ..Census::default() }
                });
                recorder.facts(|facts| facts.census = Some(isolated));
            }
            return recorder.facts(|facts| facts.census = Some(census));
        }
    }
    recorder.facts(|facts| facts.stuck.push("no node answers a read".to_owned()));
}

/// The sum of the home and all partitions.
async fn census_of_partitions(world: &World) -> Verdict<Census> {
    let client = Client::new(world, Property::Progress);
    let mut spaces = BTreeSet::from([world.space]);
    if let Some(partitions) = client.partitions().await? {
        spaces.extend(partitions.state.map.partitions.values().map(|partition| partition.space));
    }
    let mut sum = Census::default();
    for space in spaces {
        let read = move |node: Node| async move {
            let now_ms = node.now_ms_in(space).unwrap_or(0);
            let census = node.read_space(space, false, |space: &Space| workload::census(space, now_ms)).await;
            census.ok().flatten().ok_or("the node does not have the partition")
        };
        let Census { items, counters, channels, overdue_ms, locks, holders, waiting } =
            client.at_any_node("a census", read).await?;
        sum.items.extend(items);
        sum.counters.extend(counters);
        sum.channels.extend(channels);
        sum.holders.extend(holders);
        sum.overdue_ms = sum.overdue_ms.max(overdue_ms);
        sum.locks += locks;
        sum.waiting += waiting;
    }
    Ok(sum)
}

/// Waits until all replicas have applied the same entries, and compares them.
async fn level(world: &World, recorder: &Recorder) {
    let give_up_us = time::now_us() + LEVEL_US;
    loop {
        let digests: Vec<Digest> = world.members().iter().flat_map(digests).collect();
        let all_there = world.members().iter().all(|host| host.node().is_some());
        let mut applied = BTreeMap::new();
        let is_level =
            digests.iter().all(|digest| *applied.entry(digest.group).or_insert(digest.applied) == digest.applied);
        if (all_there && is_level) || time::now_us() >= give_up_us {
            return recorder.facts(|facts| {
                if !(all_there && is_level) {
                    let applied: Vec<_> =
                        digests.iter().map(|digest| (digest.node, digest.group, digest.applied)).collect();
                    let failures: Vec<_> = world.members().iter().filter_map(Host::failure).collect();
                    facts.stuck.push(format!("replicas do not catch up: {applied:?} {failures:?}"));
                }
                facts.digests.extend(digests);
            });
        }
        time::sleep_us(100_000).await;
    }
}

/// The term of each group with data, as known to a host.
pub(super) fn terms(host: &Host) -> Vec<(GroupId, u64)> {
    let reports = host.node().into_iter().flat_map(|(node, _)| node.report().groups);
    reports.filter(|report| report.group != GroupId::CATALOGUE).map(|report| (report.group, report.term)).collect()
}

/// The digests of all replicas on a host, and the last entries that they have applied.
pub(super) fn digests(host: &Host) -> Vec<Digest> {
    let Some((node, _)) = host.node() else { return Vec::new() };
    let number = u32::try_from(node.id().0).unwrap_or(u32::MAX);
    let digest = |(group, applied, digest): (GroupId, u64, [u8; 32])| {
        let digest = digest.iter().map(|byte| format!("{byte:02x}")).collect();
        Digest { node: number, group: group.0, applied, digest }
    };
    node.digests().into_iter().map(digest).collect()
}
