//! A simulated computer. Its disk and its wall clock outlive the node on it.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use willow_core::LogVersion;
use willow_model::bugs::{self, Bug};
use willow_node::{Config, Node, NodeId, Peering, RuntimeKind, Start};
use willow_storage::log;
use willow_storage::snapshot::SnapshotOptions;
use willow_storage::vfs::{CrashMode, FaultVfs, Vfs};

use super::clock::{SimClock, SimEntropy};
use super::lazy::LazyVfs;
use super::life::Life;
use super::net::Net;
use super::scenario::Scenario;
use super::speed::{Paced, Speed};
use crate::faults::Crash;
use crate::history::Micros;
use crate::time;

/// Time until the next attempt after a failed start.
const RESTART_US: u64 = 500_000;

/// Each run has several comparisons of digests.
const DIGEST_INTERVAL_MS: u64 = 3_000;

/// The replicas of a node that is away for this time are rebuilt. Only overlapping random faults last so long.
pub(super) const REBUILD_AFTER_US: Micros = 12_000_000;

/// A simulated computer. Clones are the same one.
#[derive(Clone, Debug)]
pub(super) struct Host(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    place: usize,
    zone: usize,
    scenario: Scenario,
    settings: Mutex<Settings>,
    disk: FaultVfs,
    speed: Speed,
    skew_ms: Arc<AtomicI64>,
    skipped_ms: Arc<AtomicU64>,
    entropy: Arc<SimEntropy>,
    net: Net,
    prepared_move_rows: usize,
    running: Mutex<Running>,
}

/// What an operator can change between two starts.
#[derive(Clone, Debug)]
struct Settings {
    addr: String,
    start: Start,
    /// The node has no peer settings.
    is_alone: bool,
    /// The newest version of the log that its build can follow.
    version: LogVersion,
}

#[derive(Debug)]
struct Running {
    life: Life,
    node: Option<Node>,
    /// The node's id, once it has started.
    id: Option<NodeId>,
    /// Whether it was removed from the cluster permanently.
    is_retired: bool,
    /// Why the last start failed.
    failure: Option<String>,
    /// When the node died.
    deaths_us: Vec<Micros>,
}

impl Host {
    pub(super) fn new(scenario: Scenario, place: usize, zone: usize, start: Start, skew_ms: i64, net: Net) -> Self {
        net.add_host(zone);
        let seed = scenario.seed.wrapping_mul(1_000_003).wrapping_add(place as u64);
        let life = Life::new(0);
        life.end();
        Self(Arc::new(Inner {
            place,
            zone,
            scenario,
            settings: Mutex::new(Settings {
                addr: addr(place, 1),
                start,
                is_alone: false,
                version: LogVersion::NEWEST,
            }),
            disk: FaultVfs::new(seed),
            speed: Speed::new(seed),
            skew_ms: Arc::new(AtomicI64::new(skew_ms)),
            skipped_ms: Arc::default(),
            entropy: Arc::new(SimEntropy::new(seed)),
            net,
            // Moves are prepared by all nodes, by none, or by some.
            prepared_move_rows: if (seed >> (place % 2)).is_multiple_of(2) { 0 } else { usize::MAX },
            running: Mutex::new(Running {
                life,
                node: None,
                id: None,
                is_retired: false,
                failure: None,
                deaths_us: vec![],
            }),
        }))
    }

    pub(super) fn place(&self) -> usize {
        self.0.place
    }

    /// Where the computer is. The node knows this only if [`Scenario::has_zones`].
    pub(super) fn zone(&self) -> usize {
        self.0.zone
    }

    pub(super) fn scenario(&self) -> Scenario {
        self.0.scenario
    }

    /// Where other nodes reach the node from its next start on.
    pub(super) fn addr(&self) -> String {
        self.0.settings.lock().addr.clone()
    }

    /// Gives the computer another address, which it has from the next start of the node on. `others` are those of the
    /// other nodes, if they are new, too.
    pub(super) fn move_to(&self, addr: String, others: Option<Vec<String>>) {
        let mut settings = self.0.settings.lock();
        settings.addr = addr;
        if let Some(members) = others {
            settings.start = Start::Join { members };
        }
    }

    /// Takes the peer settings away from the next start on, or gives them back.
    pub(super) fn set_alone(&self, is_alone: bool) {
        self.0.settings.lock().is_alone = is_alone;
    }

    /// The newest version of the log that the node can follow from its next start on.
    pub(super) fn version(&self) -> LogVersion {
        self.0.settings.lock().version
    }

    pub(super) fn set_version(&self, version: LogVersion) {
        self.0.settings.lock().version = version;
    }

    pub(super) fn disk(&self) -> &FaultVfs {
        &self.0.disk
    }

    pub(super) fn speed(&self) -> &Speed {
        &self.0.speed
    }

    /// The node, if it is running.
    pub(super) fn node(&self) -> Option<(Node, Life)> {
        let running = self.0.running.lock();
        running.node.clone().map(|node| (node, running.life.clone()))
    }

    /// The id that the node had when it last started.
    pub(super) fn id(&self) -> Option<NodeId> {
        self.0.running.lock().id
    }

    /// Pauses the process as the kernel does. Returns the run that it was in, if there is one.
    pub(super) fn pause(&self) -> Option<Life> {
        let life = self.0.running.lock().life.clone();
        if life.is_over() {
            return None;
        }
        life.pause();
        Some(life)
    }

    /// Resumes the process if it was paused.
    pub(super) fn resume(&self) {
        self.0.running.lock().life.clone().resume();
    }

    pub(super) fn is_up(&self) -> bool {
        !self.0.running.lock().life.is_over()
    }

    pub(super) fn is_retired(&self) -> bool {
        self.0.running.lock().is_retired
    }

    pub(super) fn failure(&self) -> Option<String> {
        self.0.running.lock().failure.clone()
    }

    /// When the node died.
    pub(super) fn deaths_us(&self) -> Vec<Micros> {
        self.0.running.lock().deaths_us.clone()
    }

    /// Changes the wall clock.
    pub(super) fn set_clock(&self, by_ms: i64) {
        self.0.skew_ms.fetch_add(by_ms, Ordering::Relaxed);
    }

    /// The error of the wall clock, in ms.
    pub(super) fn skew_ms(&self) -> i64 {
        self.0.skew_ms.load(Ordering::Relaxed)
    }

    /// Advances both clocks, but not the timers of Raft. If all hosts do this at once, the cluster is as it would be after so much time
    /// with nothing but heartbeats. Nodes notice their deadlines within a second.
    pub(super) fn skip(&self, ms: u64) {
        self.0.skipped_ms.fetch_add(ms, Ordering::Relaxed);
    }

    /// Starts the node, unless it is running. A node that should join waits until it is accepted. A node that cannot
    /// start tries again.
    pub(super) fn start(&self) {
        let Inner { place, net, .. } = &*self.0;
        let Settings { addr, start, is_alone, .. } = self.0.settings.lock().clone();
        let Some(life) = self.begin_life() else { return };
        let service = net.listen(*place, &addr, life.clone());
        let peering = Peering {
            transport: net.transport(*place, life.clone()),
            service,
            client_url: format!("http://{addr}"),
            peer_addr: addr,
            start,
        };
        let host = self.clone();
        time::spawn(async move {
            let _over = life.clone().run(host.open(Some(peering).filter(|_| !is_alone), life)).await;
        });
    }

    /// Tries once to start the node without its peer settings, and ends the process. Returns whether it has started.
    pub(super) async fn starts_alone(&self) -> bool {
        let Some(life) = self.begin_life() else { return false };
        let opened = life.run(Node::open(self.config(None, &life))).await;
        if !life.is_over() {
            self.crash(Crash::KeepAll);
        }
        matches!(opened, Some(Ok(_)))
    }

    /// `None` if a process runs already, or never will again.
    fn begin_life(&self) -> Option<Life> {
        let mut running = self.0.running.lock();
        if running.is_retired || !running.life.is_over() {
            return None;
        }
        running.life = Life::new(running.life.number + 1);
        running.failure = None;
        Some(running.life.clone())
    }

    async fn open(self, peering: Option<Peering>, life: Life) {
        loop {
            match Node::open(self.config(peering.clone(), &life)).await {
                Ok(node) => {
                    let ready = node.clone();
                    {
                        let mut running = self.0.running.lock();
                        if life.is_over() {
                            return;
                        }
                        running.id = Some(node.id());
                        (running.node, running.failure) = (Some(node), None);
                    }
                    // The node that creates the cluster writes the first entry when it leads.
                    let failure = ready.ready().await.err();
                    self.0.running.lock().failure = failure.map(|error| error.to_string());
                    return;
                }
                Err(error) => self.0.running.lock().failure = Some(error.to_string()),
            }
            time::sleep_us(RESTART_US).await;
        }
    }

    fn config(&self, peering: Option<Peering>, life: &Life) -> Config {
        let inner = &*self.0;
        let mut config = Config::new("data");
        config.peering = peering;
        config.log_version = self.version();
        config.zone = inner.scenario.has_zones.then(|| format!("z{}", inner.zone));
        config.leader_zone = inner.scenario.leader_zone.map(|zone| format!("z{zone}"));
        config.rebuild_after_ms = REBUILD_AFTER_US / 1000;
        config.digest_interval_ms = DIGEST_INTERVAL_MS;
        config.runtime = RuntimeKind::Simulated;
        let (skew_ms, skipped_ms) = (Arc::clone(&inner.skew_ms), Arc::clone(&inner.skipped_ms));
        config.clock = Arc::new(SimClock { skew_ms, skipped_ms, born_us: time::now_us() });
        config.entropy = Arc::clone(&inner.entropy) as _;
        let disk = inner.disk.for_process();
        config.vfs =
            if bugs::is_on(Bug::AckBeforeSync) { Arc::new(LazyVfs(disk)) as Arc<dyn Vfs> } else { Arc::new(disk) };
        let pace = Arc::new(Paced { speed: inner.speed.clone(), life: life.clone() });
        config.log = log::Options { retry_interval: Duration::ZERO, pace: Some(pace), ..log::Options::small_inline() };
        config.snapshots = SnapshotOptions { keep: 2, min_free_bytes: 0 };
        config.payloads = willow_storage::payloads::PayloadOptions::small();
        config.snapshot_commands = inner.scenario.snapshot_commands();
        config.snapshot_chunk_bytes = 2048;
        config.prepared_move_rows = inner.prepared_move_rows;
        config
    }

    /// Crashes the node. `mode` says what survives on the disk.
    pub(super) fn crash(&self, mode: Crash) {
        let node = {
            let mut running = self.0.running.lock();
            running.life.end();
            running.deaths_us.push(time::now_us());
            running.node.take()
        };
        self.0.disk.crash(match mode {
            Crash::KeepAll => CrashMode::KeepAll,
            Crash::LoseUnsynced => CrashMode::LoseUnsynced,
            Crash::Torn => CrashMode::Torn,
        });
        drop(node);
    }

    /// Removes the computer permanently.
    pub(super) fn retire(&self) {
        self.crash(Crash::LoseUnsynced);
        self.0.running.lock().is_retired = true;
    }
}

/// The address of a host. Its port rises each time that the host gets a new one.
pub(super) fn addr(place: usize, port: u16) -> String {
    format!("n{place}:{port}")
}
