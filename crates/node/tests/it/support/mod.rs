//! A node for tests. The tests control its clock, and let its file system fail.

mod commands;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

pub(crate) use commands::*;
use willow_core::{Command, Outcome, RequestId};
use willow_node::{Config, Entropy, Health, ManualClock, Node, ProposeError};
use willow_storage::log;
use willow_storage::snapshot::SnapshotOptions;
use willow_storage::vfs::{CrashMode, FaultVfs};

/// A time that cannot be confused with a real one.
pub(crate) const START_MS: u64 = 1_000_000;

/// Numbers that look random, but are the same in every run.
#[derive(Debug, Default)]
pub(crate) struct Counted(AtomicU64);

impl From<u64> for Counted {
    fn from(first: u64) -> Self {
        Self(AtomicU64::new(first))
    }
}

impl Entropy for Counted {
    fn draw(&self) -> u128 {
        let n = self.0.fetch_add(1, Ordering::Relaxed) + 1;
        u128::from(n.wrapping_mul(0x9e37_79b9_7f4a_7c15)) << 64 | u128::from(n)
    }
}

/// The parts that remain when a node stops: its disk and its clock.
pub(crate) struct World {
    pub(crate) vfs: FaultVfs,
    pub(crate) clock: Arc<ManualClock>,
    pub(crate) entropy: Arc<Counted>,
}

impl World {
    pub(crate) fn new(seed: u64) -> Self {
        let clock = Arc::new(ManualClock::new(START_MS));
        Self { vfs: FaultVfs::new(seed), clock, entropy: Arc::default() }
    }

    pub(crate) fn config(&self) -> Config {
        let mut config = Config::new("data");
        config.vfs = Arc::new(self.vfs.clone());
        config.clock = Arc::clone(&self.clock) as _;
        config.entropy = Arc::clone(&self.entropy) as _;
        config.log = log::Options { retry_interval: Duration::ZERO, ..log::Options::small_inline() };
        config.snapshots = SnapshotOptions { keep: 2, min_free_bytes: 0 };
        config
    }

    pub(crate) async fn start(&self) -> Node {
        Node::start(self.config()).await.expect("the node starts")
    }

    /// Crashes a node. `mode` says what the disk keeps.
    pub(crate) fn crash(&self, node: Node, mode: CrashMode) {
        self.vfs.crash(mode);
        drop(node);
    }

    /// Lets time pass until `done`.
    pub(crate) async fn pass_until(&self, mut done: impl FnMut() -> bool) {
        until(|| {
            let is_done = done();
            if !is_done {
                self.clock.advance(50);
            }
            is_done
        })
        .await;
    }

    /// Lets time pass until the node accepts writes again.
    pub(crate) async fn pass_until_ready(&self, node: &Node) {
        self.pass_until(|| node.health() == Health::Ready).await;
    }
}

/// Lets other tasks run until `done`. The deadline only ends a broken test: it is far longer than a busy machine needs.
pub(crate) async fn until(mut done: impl FnMut() -> bool) {
    let start = Instant::now();
    while !done() {
        assert!(start.elapsed() < Duration::from_secs(120), "the condition never became true");
        tokio::task::yield_now().await;
    }
}

pub(crate) fn request(id: &str) -> Option<RequestId> {
    Some(RequestId::new(id).expect("a valid request id"))
}

/// Takes the locks `from..to`, with one command for each.
pub(crate) async fn take_locks(node: &Node, from: usize, to: usize) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    for n in from..to {
        outcomes.push(take_lock_number(node, n).await.expect("the command is taken"));
    }
    outcomes
}

pub(crate) async fn take_lock_number(node: &Node, n: usize) -> Result<Outcome, ProposeError> {
    node.propose(take_lock(&format!("lock-{n}")), None).await
}

pub(crate) fn holds_all(node: &Node, outcomes: &[Outcome]) -> bool {
    node.peek(|machine| outcomes.iter().all(|outcome| holds(machine, outcome)))
}

/// Proposes a command in a new task, which also waits for its final outcome.
pub(crate) fn spawn(
    node: &Node,
    command: Command,
    id: Option<RequestId>,
) -> tokio::task::JoinHandle<Result<Outcome, ProposeError>> {
    let node = node.clone();
    tokio::spawn(async move { node.propose(command, id).await })
}
