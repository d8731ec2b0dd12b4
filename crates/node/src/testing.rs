//! Simulated computers and their network, for the tests of this crate. `willow-sim` has larger simulations.

#[allow(dead_code, reason = "other tests use the rest")]
#[path = "../tests/it/support/commands.rs"]
pub(crate) mod commands;
pub(crate) mod queue;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use openraft::{AsyncRuntime, Instant as _};
use openraft_rt_sim::{SimInstant, SimRuntime};
use parking_lot::Mutex;
use tokio::sync::watch;
use willow_model::bugs::{self, Bug};
use willow_storage::log;
use willow_storage::snapshot::SnapshotOptions;
use willow_storage::vfs::{CrashMode, FaultVfs};

use crate::net::transport::{Lane, Peer, Service, Transport, TransportError};
use crate::runtime::clock::Sleep;
use crate::{Clock, Config, Entropy, GroupId, Node, Peering, Role, RuntimeKind, ServiceHandle, Start};

/// The time of the wall clocks at the start, in ms since the Unix epoch.
const EPOCH_MS: u64 = 1_700_000_000_000;
/// How long a message takes.
const TRAVEL: Duration = Duration::from_millis(1);

pub(crate) async fn sleep_ms(ms: u64) {
    SimRuntime::sleep(Duration::from_millis(ms)).await;
}

/// Waits until `done`, for at most a simulated minute.
pub(crate) async fn until(what: &str, done: impl FnMut() -> bool) {
    assert!(within(60_000, done).await, "not in time: {what}");
}

/// Whether `done` becomes true within this time.
pub(crate) async fn within(ms: u64, mut done: impl FnMut() -> bool) -> bool {
    for _ in 0..ms / 10 {
        if done() {
            return true;
        }
        sleep_ms(10).await;
    }
    false
}

/// Runs a scenario that returns whether a promise was kept. It must be kept, and each known bug must break it.
pub(crate) fn catches<F: Future<Output = bool> + Send>(known: &[Bug], scenario: impl Fn() -> F) {
    for bug in [None].into_iter().chain(known.iter().copied().map(Some)) {
        bugs::switch(bug);
        let in_storage = (bug == Some(Bug::LostTailIgnored)).then_some(willow_storage::bugs::Bug::LostTailIgnored);
        willow_storage::bugs::switch(in_storage);
        assert_eq!(SimRuntime::with_seed(1).block_on(scenario()), bug.is_none(), "known bug: {bug:?}");
    }
}

#[derive(Debug)]
struct SimClock;

impl Clock for SimClock {
    fn now_ms(&self) -> u64 {
        EPOCH_MS + self.monotonic_ms()
    }

    fn monotonic_ms(&self) -> u64 {
        u64::try_from(SimInstant::now().elapsed_since_start().as_millis()).unwrap_or(u64::MAX)
    }

    fn sleep(&self, ms: u64) -> Sleep<'_> {
        Box::pin(sleep_ms(ms))
    }
}

/// Numbers that look random, but are the same in every run.
#[derive(Debug)]
struct Counted(AtomicU64);

impl Entropy for Counted {
    fn draw(&self) -> u128 {
        let n = self.0.fetch_add(1, Ordering::Relaxed) + 1;
        u128::from(n.wrapping_mul(0x9e37_79b9_7f4a_7c15)) << 64 | u128::from(n)
    }
}

/// One process: its service, and whether it still runs.
#[derive(Clone, Debug)]
struct Process {
    service: ServiceHandle,
    is_running: watch::Receiver<bool>,
}

/// The processes by their address, and the number of messages so far. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Network {
    processes: Arc<Mutex<BTreeMap<String, Process>>>,
    messages: Arc<AtomicU64>,
    /// How long each KiB of a request takes, besides [`TRAVEL`].
    ms_per_kib: Arc<AtomicU64>,
}

impl Network {
    /// The number of calls so far.
    pub(crate) fn messages(&self) -> u64 {
        self.messages.load(Ordering::Relaxed)
    }

    /// Limits the bandwidth of each call.
    pub(crate) fn slow_down(&self, ms_per_kib: u64) {
        self.ms_per_kib.store(ms_per_kib, Ordering::Relaxed);
    }
}

/// The network as one process sees it.
#[derive(Debug)]
struct Wire {
    network: Network,
    is_running: watch::Receiver<bool>,
}

impl Transport for Wire {
    fn call(&self, to: &Peer, _lane: Lane, request: Bytes) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let (network, mut here, addr) = (self.network.clone(), self.is_running.clone(), to.addr.clone());
        Box::pin(async move {
            network.messages.fetch_add(1, Ordering::Relaxed);
            let sending_ms = request.len() as u64 / 1024 * network.ms_per_kib.load(Ordering::Relaxed);
            SimRuntime::sleep(TRAVEL + Duration::from_millis(sending_ms)).await;
            let process = network.processes.lock().get(&addr).cloned();
            let running = process.filter(|process| *process.is_running.borrow());
            let Some(Process { service, mut is_running }) = running else {
                return Err(TransportError::Unreachable { addr, reason: "nobody is there".to_owned() });
            };
            tokio::select! {
                biased;
                // What is left of a crashed process gets no answers.
                () = ended(&mut here) => std::future::pending().await,
                () = ended(&mut is_running) => Err(TransportError::Broken { addr, reason: "it crashed".to_owned() }),
                answer = service.answer(request) => {
                    SimRuntime::sleep(TRAVEL).await;
                    Ok(answer)
                }
            }
        })
    }
}

async fn ended(is_running: &mut watch::Receiver<bool>) {
    // The sender is dropped with the computer. That is an end, too.
    let _ended = is_running.wait_for(|is_running| !is_running).await.is_ok();
}

/// Decides when a log is written. While it is stopped, nothing that is written becomes durable.
#[derive(Debug, Default)]
pub(crate) struct Writes {
    is_stopped: AtomicBool,
}

impl Writes {
    pub(crate) fn stop(&self, is_stopped: bool) {
        self.is_stopped.store(is_stopped, Ordering::Relaxed);
    }
}

impl log::Pace for Writes {
    fn turn(&self, turn: Box<dyn FnOnce() + Send>) {
        if self.is_stopped.load(Ordering::Relaxed) {
            // Only a crash ends this, so no task needs the turn any more.
            std::mem::forget(turn);
        } else {
            turn();
        }
    }
}

/// A computer. Its disk outlives the processes on it.
pub(crate) struct Computer {
    pub(crate) addr: String,
    pub(crate) disk: FaultVfs,
    pub(crate) writes: Arc<Writes>,
    network: Network,
    entropy: Arc<Counted>,
    is_running: watch::Sender<bool>,
}

impl Computer {
    pub(crate) fn new(number: u64, network: &Network) -> Self {
        Self {
            addr: format!("n{number}:1"),
            disk: FaultVfs::new(number),
            writes: Arc::default(),
            network: network.clone(),
            entropy: Arc::new(Counted(AtomicU64::new(number << 32))),
            is_running: watch::Sender::new(false),
        }
    }

    /// The configuration of a new process on this computer. `start` matters only if the disk is empty.
    pub(crate) fn config(&mut self, start: Start) -> Config {
        self.is_running = watch::Sender::new(true);
        let is_running = self.is_running.subscribe();
        let service = ServiceHandle::default();
        let process = Process { service: service.clone(), is_running: is_running.clone() };
        self.network.processes.lock().insert(self.addr.clone(), process);
        let mut config = Config::new("data");
        config.vfs = Arc::new(self.disk.clone());
        config.runtime = RuntimeKind::Simulated;
        config.clock = Arc::new(SimClock);
        config.entropy = Arc::clone(&self.entropy) as _;
        let pace = Some(Arc::clone(&self.writes) as _);
        config.log = log::Options { retry_interval: Duration::ZERO, pace, ..log::Options::small_inline() };
        config.snapshots = SnapshotOptions { keep: 2, min_free_bytes: 0 };
        config.snapshot_chunk_bytes = 2048;
        config.peering = Some(Peering {
            transport: Arc::new(Wire { network: self.network.clone(), is_running }),
            service,
            peer_addr: self.addr.clone(),
            client_url: format!("http://{}", self.addr),
            start,
        });
        config
    }

    /// Ends the process. `mode` says what the disk keeps. The caller drops what it has of the process.
    pub(crate) fn crash(&self, mode: CrashMode) {
        self.is_running.send_replace(false);
        self.disk.crash(mode);
    }
}

/// Nodes 1 to `computers.len()`, each on its own computer.
pub(crate) struct Cluster {
    pub(crate) network: Network,
    pub(crate) computers: Vec<Computer>,
    nodes: Vec<Option<Node>>,
    adjust: fn(&mut Config),
}

impl Cluster {
    pub(crate) async fn of(count: u64) -> Self {
        Self::with(count, |_| ()).await
    }

    /// `adjust` changes the configuration of each start.
    pub(crate) async fn with(count: u64, adjust: fn(&mut Config)) -> Self {
        let network = Network::default();
        let computers = (1..=count).map(|number| Computer::new(number, &network)).collect();
        let mut cluster = Self { network, computers, nodes: vec![None; count as usize], adjust };
        for at in 0..cluster.nodes.len() {
            cluster.start(at).await;
            cluster.nodes[at].as_ref().expect("it has started").ready().await.expect("it can serve");
        }
        let voters = |node: &Node| node.report().groups.iter().map(|group| group.voters.len()).min().unwrap_or(0);
        until("all vote", || cluster.running().all(|node| voters(node) == count as usize)).await;
        cluster
    }

    /// Starts one more node.
    pub(crate) async fn add(&mut self) {
        self.nodes.push(None);
        self.computers.push(Computer::new(self.nodes.len() as u64, &self.network));
        self.start(self.nodes.len() - 1).await;
    }

    pub(crate) async fn start(&mut self, at: usize) {
        let start = match at {
            0 => Start::Bootstrap { others: vec![] },
            _ => Start::Join { members: vec!["n1:1".to_owned()] },
        };
        self.start_with(at, start).await;
    }

    pub(crate) async fn start_with(&mut self, at: usize, start: Start) {
        let mut config = self.computers[at].config(start);
        (self.adjust)(&mut config);
        self.nodes[at] = Some(Node::open(config).await.expect("it starts"));
    }

    pub(crate) fn crash(&mut self, at: usize) {
        self.crash_with(at, CrashMode::LoseUnsynced);
    }

    pub(crate) fn crash_with(&mut self, at: usize, mode: CrashMode) {
        self.computers[at].crash(mode);
        self.nodes[at] = None;
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().flatten()
    }

    pub(crate) fn node(&self, id: u64) -> &Node {
        self.nodes[id as usize - 1].as_ref().expect("it runs")
    }

    /// The leader of a group.
    pub(crate) fn leader(&self, group: GroupId) -> Option<u64> {
        let leads = |node: &&Node| node.report().groups.iter().any(|it| it.group == group && it.role == Role::Leader);
        self.running().find(leads).map(|node| node.id().0)
    }

    /// The nodes that have the group.
    pub(crate) fn hosts(&self, group: GroupId) -> Vec<u64> {
        let has = |node: &&Node| node.report().groups.iter().any(|report| report.group == group);
        self.running().filter(has).map(|node| node.id().0).collect()
    }
}
