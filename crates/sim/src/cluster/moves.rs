//! Moves spaces and queues between groups and nodes while there are faults.
//!
//! A move needs few messages, so random faults rarely hit it. Some faults happen on purpose at the worst moment:
//! - Right after a space has left its group, all nodes write a snapshot on slow disks, and crash.
//! - A late message creates the space again where it was before.
//! - A group leaves a node and comes back, while an old member is partitioned and does not know it.

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use willow_core::locker::{self, Acquired, Release};
use willow_core::machine::{self, AddSpace};
use willow_core::space_list::{QueueOfSpace, SpaceRecord};
use willow_core::{Command, Outcome, SpaceNumber};
use willow_node::{Caller, GroupId, NodeId, Role};

use super::endpoint::World;
use super::host::Host;
use super::nemesis::{self, role};
use super::spaces::{self, PATIENCE_US, PAUSE_US, TRIES};
use crate::faults::{Crash, Shape};
use crate::history::Micros;
use crate::time;
use crate::workload::{Endpoint, Proposal, Recorder};

/// How long a step of [`Mover::leave_and_come_back`] may take. Other faults may prevent it.
const STEP_US: Micros = 2_000_000;
/// How often it is checked whether a step is done.
const LOOK_US: Micros = 10_000;

/// Moves a space, or a queue that gets a space of its own.
#[derive(Debug)]
pub(super) struct Mover {
    pub(super) world: World,
    /// The name of the space.
    pub(super) name: &'static str,
    /// The queue for which the space is made.
    queue: Option<QueueOfSpace>,
    pub(super) rng: StdRng,
    /// The fewest nodes that a group may have.
    pub(super) least: usize,
    /// When all faults end.
    pub(super) until_us: Micros,
}

impl Mover {
    pub(super) fn new(world: &World, name: &'static str, seed: u64, least: usize, until_us: Micros) -> Self {
        Self { world: world.clone(), name, queue: None, rng: StdRng::seed_from_u64(seed), least, until_us }
    }

    /// Moves this queue.
    pub(super) fn of_queue(self, queue: &str) -> Self {
        Self { queue: Some(QueueOfSpace { space: self.world.space, queue: queue.into() }), ..self }
    }

    /// Moves the space at random times. Returns how often this was accepted.
    pub(super) async fn wander(mut self) -> usize {
        let mut moves = 0;
        loop {
            time::sleep_us(self.rng.random_range(300_000..3_000_000)).await;
            if time::now_us() >= self.until_us {
                return moves;
            }
            if self.least == 1 && self.rng.random_range(0..4) == 0 {
                moves += self.leave_and_come_back().await.unwrap_or(0);
            } else {
                moves += usize::from(self.isolate().await);
            }
        }
    }

    /// Gives the space a Raft group on some of the nodes. Returns whether this was accepted.
    pub(super) async fn isolate(&mut self) -> bool {
        let running = self.world.members().into_iter().filter_map(|host| host.node());
        let mut nodes: Vec<_> = running.map(|(node, _)| node.id()).collect();
        nodes.shuffle(&mut self.rng);
        nodes.truncate(self.rng.random_range(self.least..=3));
        let asked = self.rng.random_range(0..self.world.nodes().max(1));
        if nodes.len() < self.least {
            return false;
        }
        let Some(record) = self.place(asked, nodes).await else { return false };
        if record.moving_to.is_some() {
            if self.queue.is_none() {
                self.create_again(&record);
            }
            if self.rng.random_range(0..3) == 0 {
                self.crash_all(record.space);
            }
        }
        true
    }

    async fn place(&self, asked: usize, nodes: Vec<NodeId>) -> Option<SpaceRecord> {
        let (node, life) = self.world.host(asked)?.node()?;
        let (name, queue) = (self.name, self.queue.clone());
        let placed = life.run(async move {
            match queue {
                Some(queue) => node.isolate_queue(queue, name, &nodes, None).await.ok(),
                None => node.isolate_space(name, &nodes, None).await.ok(),
            }
        });
        time::within_us(PATIENCE_US, placed).await??
    }

    /// Resends the command that created the space, like a long-delayed message.
    fn create_again(&mut self, record: &SpaceRecord) {
        let SpaceRecord { space, name, after, .. } = record.clone();
        for _ in 0..3 {
            let (world, add) = (self.world.clone(), AddSpace { space, name: name.clone(), after });
            let (late_us, asked) = (self.rng.random_range(0..300_000), self.rng.random_range(0..world.nodes().max(1)));
            time::spawn(async move {
                time::sleep_us(late_us).await;
                let Some((node, life)) = world.host(asked).and_then(|host| host.node()) else { return };
                let add = machine::Command::AddSpace(add).into();
                let proposed =
                    life.run(async move { node.propose_waiting(add, None, Caller::default()).await.is_ok() });
                let _done = time::within_us(PATIENCE_US, proposed).await;
            });
        }
    }

    /// Each node writes a snapshot and crashes soon after it has taken the space out of group 1.
    fn crash_all(&mut self, space: SpaceNumber) {
        let mode = [Crash::KeepAll, Crash::LoseUnsynced, Crash::Torn][self.rng.random_range(0..3)];
        let until_us = self.until_us;
        for host in self.world.members() {
            host.speed().slow(until_us.min(time::now_us() + 1_500_000), 300_000);
            let (crash_us, down_us) = (self.rng.random_range(0..300_000), self.rng.random_range(100_000..500_000));
            time::spawn(async move {
                let has_left = |host: &Host| {
                    host.node().is_some_and(|(node, _)| node.peek(|machine| machine.moved_to(space).is_some()))
                };
                if !until(|| has_left(&host)).await {
                    return;
                }
                let crash_at_us = time::now_us() + crash_us;
                if let Some((node, life)) = host.node() {
                    let written = life.run(async move { node.snapshot().await.is_ok() });
                    let _written = time::within_us(crash_us, written).await;
                }
                time::sleep_until_us(crash_at_us).await;
                if time::now_us() < until_us {
                    nemesis::crash(&host, mode, down_us);
                }
            });
        }
    }

    /// Makes the group of the space leave a node and come back. Meanwhile, another member reaches only this node. It does not
    /// know that it is no longer a member, and must not be elected. Returns the number of moves.
    async fn leave_and_come_back(&mut self) -> Option<usize> {
        let (world, hosts) = (self.world.clone(), self.world.nodes());
        let leads =
            |host: &Host| host.node().is_some_and(|(node, _)| role(&node, GroupId::CATALOGUE) == Some(Role::Leader));
        let stays = world.members().into_iter().find(leads)?.place();
        let [leaves, cut_off] = [hosts - 1, hosts - 2].map(|on| (stays + on) % hosts);
        let ids =
            |places: &[usize]| -> Option<Vec<NodeId>> { places.iter().map(|place| world.host(*place)?.id()).collect() };
        let (all, fewer, more) = (ids(&[stays, leaves, cut_off])?, ids(&[stays])?, ids(&[stays, leaves])?);
        let record = self.place(stays, all).await?;
        let group = GroupId(record.moving_to.unwrap_or(record.group));
        let votes = |place: usize| {
            let role = world.host(place).and_then(|host| role(&host.node()?.0, group));
            matches!(role, Some(Role::Leader | Role::Follower))
        };
        if !until(|| [stays, leaves, cut_off].into_iter().all(votes)).await || time::now_us() >= self.until_us {
            return Some(1);
        }
        let mut moves = 1;
        let cut = world.net.cut(Shape::Bridge(leaves));
        for _ in 0..3 {
            if self.place(stays, fewer.clone()).await.is_none() || !until(|| !votes(leaves)).await {
                break;
            }
            if self.place(stays, more.clone()).await.is_none() || !until(|| votes(leaves)).await {
                break;
            }
            moves += 2;
        }
        world.net.mend(cut);
        Some(moves)
    }
}

/// Waits for a condition, with a timeout. Returns whether it holds.
async fn until(is_so: impl Fn() -> bool) -> bool {
    let give_up_us = time::now_us() + STEP_US;
    while !is_so() {
        if time::now_us() >= give_up_us {
            return false;
        }
        time::sleep_us(LOOK_US).await;
    }
    true
}

/// Checks that each move ends after the faults have ended.
pub(super) async fn have_arrived(world: &World, recorder: &Recorder) {
    let mut moving = Vec::new();
    for _ in 0..TRIES {
        let host = world.members().into_iter().find_map(|host| host.node());
        if let Some((node, life)) = host
            && let Some(Some(Ok(spaces))) =
                time::within_us(PATIENCE_US, life.run(async move { node.spaces().await })).await
        {
            moving = spaces.into_iter().filter(|space| space.moving_to.is_some()).collect();
            if moving.is_empty() {
                return;
            }
        }
        time::sleep_us(PAUSE_US).await;
    }
    recorder.facts(|facts| facts.stuck.push(format!("these spaces do not arrive: {moving:?}")));
}

/// Checks that a call that waits in a space gets its response although the space moves.
pub(super) async fn waits_go_along(world: &World, recorder: &Recorder) {
    const NAME: &str = "waits";
    if let Err(what) = wait_and_move(world, NAME).await {
        recorder.facts(|facts| facts.stuck.push(format!("a call that waited while its space moved: {what}")));
    }
}

async fn wait_and_move(world: &World, name: &'static str) -> Result<(), String> {
    let space = spaces::create(world, name).await.ok_or("the space could not be created")?;
    let (first, members) = (world.in_space(space), world.members());
    let [holds, waits] = [0, 1].map(|at| members.get(at).map_or(0, Host::place));
    let propose =
        |place, command: Command| time::within_us(PATIENCE_US, first.propose(place, Proposal::new(command, None)));
    let held = propose(holds, spaces::acquire(0).into()).await;
    let Some(Ok(Outcome::Lock(locker::Outcome::Acquired(Acquired { session, locks, .. })))) = held else {
        return Err(format!("the first client got {held:?}"));
    };
    let lock = locks.first().ok_or("there is no lock")?.lock;
    let waiting = propose(waits, spaces::acquire(60_000).into());
    let moving = async {
        time::sleep_us(PAUSE_US).await;
        let mover = Mover::new(world, name, 0, 1, 0);
        let moved = mover.place(holds, vec![]).await;
        time::sleep_us(PAUSE_US).await;
        let released = propose(waits, Release { lock, session, token: None }.into()).await;
        (moved, released)
    };
    let (waited, others) = futures_util::future::join(waiting, moving).await;
    match waited {
        Some(Ok(Outcome::Lock(locker::Outcome::Acquired(_)))) => Ok(()),
        other => Err(format!("it got {other:?}, and the others {others:?}")),
    }
}
