//! What the benchmarks of adaptive limits and of push delivery share: Willow's nodes, `willow item work --url`, and nginx.

mod nginx;

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
    thread::sleep,
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use willow_harness::{Cluster, ClusterOptions, Connection, Server};
use xshell::Shell;

use crate::{demo, proxies::programs::Programs};
pub(super) use nginx::{Admission, CALL_SECONDS, Nginx, Request};

/// Longest wait for anything, even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The largest batch of the API.
const BATCH: usize = 1000;
/// The receivers do not verify signatures, but the workers pay for them.
const SECRET: &str = "whsec_YSBzZWNyZXQgb2YgYmVuY2htYXJrcywgbm8gbW9yZSE=\n";

/// The programs. Those that the main thread starts end with this task, however it ends.
pub(super) struct Tools {
    willow: PathBuf,
    debian: Programs,
}

impl Tools {
    /// Builds a release unless `willow` is given, and gets nginx from Debian's packages.
    pub(super) fn get(sh: &Shell, task: &str, willow: Option<&Path>) -> anyhow::Result<Self> {
        let willow = demo::release_willow(sh, willow)?;
        let debian = Programs::unpack(sh, &format!("target/bench-{task}"), &["nginx", "libnginx-mod-http-echo"])?;
        Ok(Self { willow: debian.starter(&willow)?, debian })
    }

    pub(super) fn nginx(&self, admission: Admission) -> anyhow::Result<Nginx> {
        Nginx::start(&self.debian, admission)
    }

    pub(super) fn nodes(&self, nodes: usize) -> anyhow::Result<Nodes> {
        let cluster = Cluster::with(&self.willow, ClusterOptions { nodes, ..Default::default() })?;
        Ok(Nodes { willow: self.willow.clone(), cluster })
    }
}

pub(super) struct Nodes {
    willow: PathBuf,
    cluster: Cluster,
}

impl Nodes {
    /// Runs a command of `willow`, whose arguments contain no spaces.
    pub(super) fn command(&self, line: &str) -> anyhow::Result<()> {
        let mut command = Command::new(&self.willow);
        command.args(line.split_whitespace()).args(["--timeout=2m", "--server", &self.cluster.urls()]);
        let output = command.output()?;
        ensure!(output.status.success(), "willow {line}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    pub(super) fn create_rule(&self, rule: &Value) -> anyhow::Result<()> {
        call(self.leader()?, "POST", "/v1/limiter/rules", Some(rule), TIMEOUT).map(drop)
    }

    /// Starts `willow item work` with these arguments, which contain no spaces.
    pub(super) fn worker(&self, arguments: &str, receiver: &Nginx) -> anyhow::Result<Worker> {
        let process = Server::launch(&self.willow, |folder, _| {
            let secret = folder.join("secret");
            std::fs::write(&secret, SECRET)?;
            let line = format!("item work {arguments} --url {} --server {}", receiver.url(), self.cluster.urls());
            let secret = format!("--secret-file={}", secret.display());
            Ok(line.split_whitespace().map(str::to_owned).chain([secret]).collect())
        })?;
        Ok(Worker { process })
    }

    /// Returns the ids of the items.
    pub(super) fn enqueue(&self, queue: &str, key_values: &Value, count: usize) -> anyhow::Result<Vec<String>> {
        let (path, leader) = (format!("/v1/queues/{queue}/items/batch"), self.leader()?);
        let mut ids = Vec::with_capacity(count);
        while ids.len() < count {
            let item = |number| json!({"key_values": key_values, "data": {"number": number}});
            let items: Vec<Value> = (ids.len()..count).take(BATCH).map(item).collect();
            let reply = call(leader, "POST", &path, Some(&json!({"items": items})), TIMEOUT)?;
            for result in reply["results"].as_array().context("a batch has results")? {
                ids.push(result["item"].as_str().with_context(|| format!("enqueue: {result}"))?.to_owned());
            }
        }
        Ok(ids)
    }

    pub(super) fn counts(&self, queue: &str) -> anyhow::Result<Counts> {
        let queue = call(self.leader()?, "GET", &format!("/v1/queues/{queue}"), None, TIMEOUT)?;
        let count = |value: &Value| value.as_u64().with_context(|| format!("a count is missing in {queue}"));
        let unfinished = ["waiting", "delayed", "in_flight"].into_iter().map(|state| count(&queue["counts"][state]));
        Ok(Counts { unfinished: unfinished.sum::<anyhow::Result<_>>()?, dead_letters: count(&queue["dead_letters"])? })
    }

    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        (0..self.cluster.len()).map(|index| self.cluster.address(index)).collect()
    }

    /// Sends SIGKILL to the leader, and returns its index.
    pub(super) fn kill_leader(&mut self) -> anyhow::Result<usize> {
        let leader = self.cluster.leader()?;
        self.cluster.node(leader).kill()?;
        Ok(leader)
    }

    /// Starts a dead node, and waits until the cluster can lose another one.
    pub(super) fn restart(&mut self, index: usize) -> anyhow::Result<()> {
        self.cluster.node(index).relaunch()?;
        self.cluster.wait_until_complete()
    }

    fn leader(&self) -> anyhow::Result<SocketAddr> {
        Ok(self.cluster.address(self.cluster.leader()?))
    }
}

impl Drop for Nodes {
    /// The last node of a cluster would wait for a successor before it stops.
    fn drop(&mut self) {
        for index in 0..self.cluster.len() {
            let _already_dead = self.cluster.node(index).kill();
        }
    }
}

/// The items of a queue.
pub(super) struct Counts {
    pub(super) unfinished: u64,
    pub(super) dead_letters: u64,
}

/// A process of `willow item work --url`.
pub(super) struct Worker {
    pub(super) process: Server,
}

impl Worker {
    pub(super) fn ensure_it_runs(&mut self) -> anyhow::Result<()> {
        ensure!(self.process.is_running()?, "a worker has ended:\n{}", self.process.log());
        Ok(())
    }
}

impl Drop for Worker {
    /// After SIGTERM, a worker would wait for nodes that may be gone.
    fn drop(&mut self) {
        let _already_dead = self.process.kill();
    }
}

/// Fails unless the response is a success.
pub(super) fn call(
    node: SocketAddr,
    method: &str,
    path: &str,
    body: Option<&Value>,
    timeout: Duration,
) -> anyhow::Result<Value> {
    let (body, mut reply) = (body.map(Value::to_string).unwrap_or_default(), Vec::new());
    let status = Connection::open(node, timeout)?.call(method, path, body.as_bytes(), &mut reply)?;
    ensure!((200..300).contains(&status), "{method} {path}: {status} {}", String::from_utf8_lossy(&reply));
    Ok(serde_json::from_slice(&reply)?)
}

pub(super) fn wait_until(what: &str, mut is_done: impl FnMut() -> anyhow::Result<bool>) -> anyhow::Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    while !is_done()? {
        ensure!(Instant::now() < deadline, "timed out waiting until {what}");
        sleep(Duration::from_millis(100));
    }
    Ok(())
}

/// Seconds since 1970, as in the log of nginx.
pub(super) fn now() -> f64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}
