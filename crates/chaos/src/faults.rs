//! Faults that are chosen from a seed, applied to processes and connections, and ended again.

use std::time::Duration;

use anyhow::Context;
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use serde::Serialize;
use tokio::time::{Instant, sleep};
use willow_harness::Damage;
use willow_sim::history::Micros;

use crate::{
    cluster::Cluster,
    disks::{self, DiskFault},
    failover::{self, FailOver, Victim},
    net::{Link, NODES},
    recorder::Recorder,
};

/// Longest time for the cluster to recover after the last fault.
pub(crate) const WHOLE: Duration = Duration::from_secs(90);
/// Pause between two faults, in ms.
const GAP_MS: std::ops::Range<u64> = 300..2000;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
#[value(rename_all = "snake_case")]
pub enum Kind {
    /// `kill -9` of the leader, which is restarted after a while.
    KillLeader,
    /// `kill -9` of another node.
    KillFollower,
    /// `kill -9` of all nodes at once.
    KillAll,
    /// SIGSTOP of the leader for a while.
    PauseLeader,
    /// SIGSTOP of another node.
    PauseFollower,
    /// The leader and the other nodes cannot reach each other.
    IsolateLeader,
    /// The same for another node.
    IsolateFollower,
    /// Two nodes are connected only through the third one.
    Bridge,
    /// Messages from a node do not arrive, but it receives those of others.
    Mute,
    /// A node receives nothing, but its messages arrive.
    Deaf,
    /// All messages are delayed.
    Slow,
    /// The disk of the leader gets full. Clients must not notice it.
    FullDisk,
    /// The leader can write nothing to its disk. Clients must not notice it.
    ReadOnlyDisk,
    /// A node is killed, its disk is wiped, and it is removed from the cluster. Then it joins again with an empty disk.
    Replace,
    /// A node is killed, and its log or its snapshots are damaged. Sometimes it is the only follower with the last
    /// writes, and restarts before the leader. It must vote again without help.
    Damage,
    /// `kill -9` of a node, which restarts with another address for its peers.
    Move,
    /// `kill -9` of all nodes, which restart with other addresses.
    MoveAll,
}

/// The weight of each fault.
const WEIGHTS: [(Kind, u32); 17] = [
    (Kind::KillLeader, 26),
    (Kind::KillFollower, 8),
    (Kind::KillAll, 3),
    (Kind::PauseLeader, 10),
    (Kind::PauseFollower, 5),
    (Kind::IsolateLeader, 12),
    (Kind::IsolateFollower, 5),
    (Kind::Bridge, 8),
    (Kind::Mute, 6),
    (Kind::Deaf, 6),
    (Kind::Slow, 4),
    (Kind::FullDisk, 1),
    (Kind::ReadOnlyDisk, 3),
    (Kind::Replace, 3),
    (Kind::Move, 3),
    (Kind::MoveAll, 1),
    (Kind::Damage, 5),
];

/// A fault that happened.
#[derive(Clone, Debug, Serialize)]
pub struct Fault {
    /// The start, in µs since the start of the run.
    pub at_us: Micros,
    /// The end.
    pub until_us: Micros,
    /// The kind of fault.
    pub kind: Kind,
    /// The affected node, from 0. If there are two, the first one.
    pub node: usize,
}

/// A damaged data directory, and how its node came back.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Recovery {
    pub(crate) damage: Damage,
    /// False if the node has not needed the others: for example, it had an older snapshot.
    pub(crate) was_repaired: bool,
    /// From the start of the last node until all are ready and vote.
    pub(crate) ms: f64,
}

/// All faults so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Done {
    pub(crate) faults: Vec<Fault>,
    pub(crate) fail_overs: Vec<FailOver>,
    pub(crate) recoveries: Vec<Recovery>,
}

/// Makes faults.
#[derive(Debug)]
pub(crate) struct Nemesis<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) recorder: &'a Recorder,
    pub(crate) rng: StdRng,
    /// If not empty, only these faults happen, one after the other. Otherwise, faults are chosen by their weights.
    pub(crate) only: &'a [Kind],
    /// Longest time for a call while the disk of one node takes no writes.
    pub(crate) disk_bound: Duration,
}

impl Nemesis<'_> {
    /// Makes one fault after the other until the time is up. `done` contains the faults so far, even if the next one
    /// fails.
    pub(crate) async fn run(&mut self, until: Instant, done: &mut Done) -> anyhow::Result<()> {
        loop {
            let gap_ms = self.rng.random_range(GAP_MS);
            sleep(Duration::from_millis(gap_ms)).await;
            if Instant::now() >= until {
                return Ok(());
            }
            let kind = self.draw(done.faults.len());
            let at_us = self.recorder.now_us();
            self.recorder.facts(|facts| facts.leaders_us.push(at_us));
            let made = self.make(kind, done).await.with_context(|| format!("fault {kind:?}"))?;
            // A fault may also end with another leader.
            self.recorder.facts(|facts| facts.leaders_us.push(self.recorder.now_us()));
            let Some(node) = made else { continue };
            done.faults.push(Fault { at_us, until_us: self.recorder.now_us(), kind, node });
        }
    }

    /// The next fault after `made` faults.
    fn draw(&mut self, made: usize) -> Kind {
        if let Some(place) = made.checked_rem(self.only.len()) {
            return self.only[place];
        }
        let kinds = WEIGHTS.choose_weighted(&mut self.rng, |(_, weight)| *weight);
        kinds.map_or(Kind::KillLeader, |(kind, _)| *kind)
    }

    /// Ends all faults, and waits until the cluster has recovered.
    pub(crate) async fn heal(&self) -> anyhow::Result<()> {
        self.cluster.net().heal();
        for node in 0..NODES {
            if !self.cluster.runs(node) {
                self.cluster.relaunch(node)?;
            }
            self.cluster.resume(node)?;
        }
        self.cluster.await_whole(WHOLE).await
    }

    /// Makes one fault and ends it. Returns the node, or `None` if the fault is not possible now. Measurements go to `done`.
    async fn make(&mut self, kind: Kind, done: &mut Done) -> anyhow::Result<Option<usize>> {
        let Some(leader) = self.cluster.leader().await else { return Ok(None) };
        let other = (leader + self.rng.random_range(1..NODES)) % NODES;
        let any = self.rng.random_range(0..NODES);
        let node = match kind {
            Kind::KillLeader | Kind::PauseLeader | Kind::IsolateLeader | Kind::FullDisk | Kind::ReadOnlyDisk => leader,
            Kind::KillFollower | Kind::PauseFollower | Kind::IsolateFollower => other,
            Kind::KillAll
            | Kind::Bridge
            | Kind::Mute
            | Kind::Deaf
            | Kind::Slow
            | Kind::Replace
            | Kind::Damage
            | Kind::Move
            | Kind::MoveAll => any,
        };
        match kind {
            Kind::KillLeader => done.fail_overs.push(self.kill_leader(node).await?),
            Kind::KillFollower => self.kill(&[node], false).await?,
            Kind::KillAll => self.kill(&[0, 1, 2], false).await?,
            Kind::Move => self.kill(&[node], true).await?,
            Kind::MoveAll => self.kill(&[0, 1, 2], true).await?,
            Kind::PauseLeader | Kind::PauseFollower => {
                self.cluster.pause(node)?;
                self.last(300..5000).await;
                self.cluster.resume(node)?;
            }
            Kind::IsolateLeader | Kind::IsolateFollower => {
                let cut = self.cut();
                self.link(cut, |from, to| from == node || to == node).await;
            }
            Kind::Bridge => {
                let (cut, far) = (self.cut(), (node + 1) % NODES);
                self.link(cut, |from, to| (from, to) == (node, far) || (from, to) == (far, node)).await;
            }
            Kind::Mute => self.link(Link::Silent, |from, _| from == node).await,
            Kind::Deaf => self.link(Link::Silent, |_, to| to == node).await,
            Kind::Slow => {
                let late = Duration::from_millis(self.rng.random_range(10..150));
                self.link(Link::Slow(late), |_, _| true).await;
            }
            Kind::FullDisk | Kind::ReadOnlyDisk => {
                // With another node down, there would be no majority of disks.
                self.cluster.await_whole(WHOLE).await?;
                let fault = if kind == Kind::FullDisk { DiskFault::Full } else { DiskFault::ReadOnly };
                disks::stop_writes(self.cluster, self.recorder, node, fault, self.disk_bound).await?;
                self.cluster.limit_file_size(node, None)?;
                // What could not be written is only trusted again after a restart.
                self.kill(&[node], false).await?;
            }
            Kind::Replace => self.replace(node).await?,
            Kind::Damage => done.recoveries.push(self.damage(node, leader).await?),
        }
        Ok(Some(node))
    }

    /// Waits for a random time.
    async fn last(&mut self, ms: std::ops::Range<u64>) {
        let ms = self.rng.random_range(ms);
        sleep(Duration::from_millis(ms)).await;
    }

    /// How a link fails. Usually, messages are lost silently.
    fn cut(&mut self) -> Link {
        if self.rng.random_ratio(3, 4) { Link::Silent } else { Link::Refused }
    }

    async fn link(&mut self, link: Link, concerns: impl Fn(usize, usize) -> bool) {
        for from in 0..NODES {
            for to in (0..NODES).filter(|to| *to != from && concerns(from, *to)) {
                self.cluster.net().set(from, to, link);
            }
        }
        self.last(500..6000).await;
        self.cluster.net().heal();
    }

    /// Kills a node.
    fn end_life(&self, node: usize) -> anyhow::Result<()> {
        let now_us = self.recorder.now_us();
        self.recorder.facts(|facts| facts.deaths_us.push(now_us));
        self.cluster.kill(node)
    }

    /// Kills these nodes, and restarts them after a while. If they move, they get new addresses.
    async fn kill(&mut self, nodes: &[usize], they_move: bool) -> anyhow::Result<()> {
        for node in nodes {
            self.end_life(*node)?;
        }
        if they_move {
            self.cluster.change_addresses(nodes).await?;
        }
        self.last(100..3000).await;
        for node in nodes {
            self.cluster.relaunch(*node)?;
        }
        Ok(())
    }

    async fn kill_leader(&mut self, leader: usize) -> anyhow::Result<FailOver> {
        let from_whole = self.cluster.is_whole().await.is_ok();
        let victim = Victim::start(self.cluster, leader).await?;
        let died = Instant::now();
        self.end_life(leader)?;
        let fail_over = failover::measure(self.cluster, victim, leader, died).await;
        let fail_over = FailOver { from_whole, ..fail_over };
        if fail_over.through_survivors_ms.len() + 1 < NODES || fail_over.reconnecting_ms.is_none() {
            self.recorder
                .stuck(format!("no lock is granted after the death of the leader, node {leader}: {fail_over:?}"));
        }
        self.last(0..2500).await;
        self.cluster.relaunch(leader)?;
        Ok(fail_over)
    }

    async fn damage(&mut self, node: usize, leader: usize) -> anyhow::Result<Recovery> {
        // Only a minority can be repaired.
        self.cluster.await_whole(WHOLE).await?;
        let lagging = (node != leader && self.rng.random()).then(|| NODES - node - leader);
        if let Some(lagging) = lagging {
            self.end_life(lagging)?;
            self.last(200..600).await;
            self.end_life(leader)?;
        }
        self.end_life(node)?;
        let repairs = self.cluster.repairs(node);
        let damage = loop {
            let damage = Damage::ALL[self.rng.random_range(0..Damage::ALL.len())];
            if self.cluster.damage(node, damage, self.rng.random())? {
                break damage;
            }
        };
        self.cluster.relaunch(node)?;
        if let Some(lagging) = lagging {
            // These two are a majority, and lack acknowledged writes.
            self.cluster.relaunch(lagging)?;
            self.cluster.listens(node).await?;
            self.last(2000..3000).await;
            self.cluster.relaunch(leader)?;
        }
        let began = Instant::now();
        self.cluster.listens(node).await.with_context(|| format!("{damage:?}"))?;
        self.cluster.await_whole(WHOLE).await.with_context(|| format!("{damage:?} on node {node}"))?;
        let ms = began.elapsed().as_secs_f64() * 1000.0;
        Ok(Recovery { damage, was_repaired: self.cluster.repairs(node) > repairs, ms })
    }

    /// Only possible if the other two nodes have all data, because acknowledged data is on two disks and one is wiped.
    async fn replace(&mut self, node: usize) -> anyhow::Result<()> {
        self.cluster.await_whole(WHOLE).await?;
        let Some(id) = self.cluster.id(node).await else { return Ok(()) };
        self.end_life(node)?;
        self.cluster.wipe(node)?;
        self.cluster.remove(id, node).await?;
        self.cluster.relaunch(node)?;
        self.cluster.listens(node).await?;
        self.cluster.await_whole(WHOLE).await
    }
}
