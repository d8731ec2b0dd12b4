//! Several Willow nodes on loopback, each a real process.
//!
//! ```text
//!  start ─► node 1 --bootstrap ─► nodes 2, 3, … --join ─► all ready, all voters
//!                 kill · pause, resume · restart · replace (an empty disk) · add      by index, 0 and up
//! ```

use std::{
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail, ensure};
use serde_json::Value;
use tempfile::TempDir;

use crate::{Server, http, private_address, scratch};

/// Longest wait for anything, even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout of one poll. The node asks the others for their state, for a second at most. If it is paused, the next poll
/// asks another node.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);
/// In larger clusters, the other nodes follow without a vote.
const VOTERS: usize = 5;
/// The group of the catalogue.
const CATALOGUE: u64 = 0;
/// The group with all data.
const DATA: u64 = 1;
/// Pause between two checks.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How to start a cluster.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// Number of nodes.
    pub nodes: usize,
    /// Whether the nodes use mutual TLS, with a CA made for this cluster.
    pub tls: bool,
    /// More arguments of `willow server`, for every node.
    pub arguments: Vec<String>,
    /// A backup that the first node starts from.
    pub restore: Option<PathBuf>,
    /// The zone of each node, by index. The others have none.
    pub zones: Vec<String>,
}

impl Default for ClusterOptions {
    fn default() -> Self {
        Self { nodes: 3, tls: false, arguments: Vec::new(), restore: None, zones: Vec::new() }
    }
}

/// A cluster. Dropping it stops all of its nodes.
#[derive(Debug)]
pub struct Cluster {
    program: PathBuf,
    options: ClusterOptions,
    nodes: Vec<Member>,
    certs: Option<TempDir>,
}

#[derive(Debug)]
struct Member {
    server: Server,
    peer_addr: SocketAddr,
}

/// The state of a node, as reported by a node that answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeState {
    /// The node's id.
    pub id: u64,
    /// `active` or `leaving`.
    pub state: String,
    /// `ready`, `unreachable`, …
    pub health: String,
    /// The node's role in the group with all data. Empty if the node does not answer.
    pub role: String,
    /// Its role in the catalogue's group, which promotes its learners independently.
    pub catalogue_role: String,
    /// The URL for clients.
    pub client_url: String,
    /// Number of committed entries that this node has not applied yet.
    pub lag: u64,
}

impl Cluster {
    /// Starts three nodes, and waits until all are ready and vote.
    ///
    /// # Errors
    /// If a node does not start. The error contains its log.
    pub fn start(program: impl Into<PathBuf>) -> anyhow::Result<Self> {
        Self::with(program, ClusterOptions::default())
    }

    /// Starts a cluster with these options.
    ///
    /// # Errors
    /// As [`Cluster::start`].
    pub fn with(program: impl Into<PathBuf>, options: ClusterOptions) -> anyhow::Result<Self> {
        let new_folder = || anyhow::Ok(tempfile::Builder::new().prefix("certs-").tempdir_in(scratch()?)?);
        let certs = options.tls.then(new_folder).transpose()?;
        let mut cluster = Self { program: program.into(), nodes: Vec::new(), certs, options };
        // Every node gets all addresses before any node starts. So if the first one restarts on an empty disk, it asks
        // the others instead of creating a second cluster.
        let peers = (0..cluster.options.nodes).map(|_| private_address()).collect::<anyhow::Result<Vec<_>>>()?;
        for peer_addr in &peers {
            cluster.spawn_node(*peer_addr, &peers)?;
        }
        cluster.wait_until_complete()?;
        Ok(cluster)
    }

    /// The number of nodes, including dead ones.
    #[must_use]
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Whether the cluster has no nodes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// The process of a node, to kill, pause, resume or restart it. Indexes start at 0, in the order in which the nodes
    /// were started. They are not the ids of the nodes.
    pub fn node(&mut self, index: usize) -> &mut Server {
        &mut self.nodes[index].server
    }

    /// The URL at which clients reach a node.
    #[must_use]
    pub fn url(&self, index: usize) -> String {
        self.nodes[index].server.url()
    }

    /// The address at which clients reach a node.
    #[must_use]
    pub fn address(&self, index: usize) -> SocketAddr {
        self.nodes[index].server.address()
    }

    /// All URLs, separated by commas, as `--server` and `Client::new` accept them.
    #[must_use]
    pub fn urls(&self) -> String {
        (0..self.len()).map(|index| self.url(index)).collect::<Vec<_>>().join(",")
    }

    /// Adds a node with an empty disk, and waits until it is ready. It may still be catching up.
    ///
    /// # Errors
    /// If the node does not start.
    pub fn add(&mut self) -> anyhow::Result<usize> {
        let others: Vec<SocketAddr> = self.nodes.iter().map(|node| node.peer_addr).collect();
        let index = self.spawn_node(private_address()?, &others)?;
        self.wait_until_ready(index)?;
        Ok(index)
    }

    /// Kills a node and starts it on an empty disk, at the same address. The cluster treats it as a new node. The old
    /// one stays in the catalogue until it is removed.
    ///
    /// # Errors
    /// If the disk cannot be emptied, or if the node does not start.
    pub fn replace(&mut self, index: usize) -> anyhow::Result<()> {
        let server = self.node(index);
        server.kill()?;
        std::fs::remove_dir_all(server.dir().join("data"))?;
        server.relaunch()
    }

    /// Waits until a node reports that it accepts writes.
    ///
    /// # Errors
    /// If the node ends, or is not ready in time.
    pub fn wait_until_ready(&mut self, index: usize) -> anyhow::Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let server = self.node(index);
            ensure!(server.is_running()?, "node {index} ended:\n{}", server.log());
            match http::get(server.address(), "/readyz", POLL_TIMEOUT) {
                Ok((200, _)) => return Ok(()),
                state if Instant::now() > deadline => bail!("node {index} is not ready: {state:?}\n{}", server.log()),
                _ => sleep(POLL_INTERVAL),
            }
        }
    }

    /// Waits until every node is ready, and all (at most five) vote in the catalogue and in the group with the data.
    ///
    /// # Errors
    /// If this takes too long.
    pub fn wait_until_complete(&mut self) -> anyhow::Result<()> {
        for index in 0..self.len() {
            self.wait_until_ready(index)?;
        }
        let is_voter = |role: &str| matches!(role, "leader" | "follower");
        // In a larger cluster, the two groups may have different voters.
        let votes = |node: &NodeState| {
            is_voter(&node.role) && (is_voter(&node.catalogue_role) || self.len() > VOTERS) && node.health == "ready"
        };
        self.wait_for("all nodes to vote", |nodes| {
            let here = nodes.iter().filter(|node| node.state == "active" && votes(node)).count();
            here >= self.len().min(VOTERS) && nodes.iter().any(|node| node.role == "leader")
        })?;
        [CATALOGUE, DATA].into_iter().try_for_each(|group| self.wait_until_voters_are_committed(group))
    }

    /// A new voter is a follower as soon as its promotion starts. Until the promotion is committed, the group still
    /// needs a majority of its old voters, and so may not survive the loss of one node.
    fn wait_until_voters_are_committed(&self, group: u64) -> anyhow::Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        // The end of the leader's log when it first had all voters. Another leader may have a shorter log.
        let mut goal = u64::MAX;
        loop {
            let report = self.report();
            match report.as_ref().ok().and_then(|report| log_with_voters(report, group, self.len().min(VOTERS))) {
                Some((last, committed)) => {
                    goal = goal.min(last);
                    if committed >= goal {
                        return Ok(());
                    }
                }
                None => goal = u64::MAX,
            }
            ensure!(Instant::now() < deadline, "the voters of group {group} were not committed in time: {report:?}");
            sleep(POLL_INTERVAL);
        }
    }

    /// Waits until `is` accepts the state of the nodes, as reported by any node that answers.
    ///
    /// # Errors
    /// If this takes too long.
    pub fn wait_for(&self, what: &str, is: impl Fn(&[NodeState]) -> bool) -> anyhow::Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let seen = self.nodes();
            match seen {
                Ok(nodes) if is(&nodes) => return Ok(()),
                seen if Instant::now() > deadline => bail!("timed out waiting for {what}; last state: {seen:?}"),
                _ => sleep(POLL_INTERVAL),
            }
        }
    }

    /// The index of the node that leads the group with all data. Waits until the nodes that answer agree on it.
    ///
    /// # Errors
    /// If there is no leader in time.
    pub fn leader(&self) -> anyhow::Result<usize> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Ok(nodes) = self.nodes() {
                let led = nodes.iter().find(|node| node.role == "leader" && node.health == "ready");
                let index = led.and_then(|led| (0..self.len()).find(|index| self.url(*index) == led.client_url));
                if let Some(index) = index {
                    return Ok(index);
                }
            }
            ensure!(Instant::now() < deadline, "no node became the leader in time");
            sleep(POLL_INTERVAL);
        }
    }

    /// The state of all nodes, as reported by the first node that answers.
    ///
    /// # Errors
    /// If no node answers.
    pub fn nodes(&self) -> anyhow::Result<Vec<NodeState>> {
        node_states(&self.report()?)
    }

    /// The cluster status from the first node that responds.
    fn report(&self) -> anyhow::Result<Value> {
        let mut error = anyhow::anyhow!("the cluster has no nodes");
        for index in 0..self.len() {
            match self.report_of(index, POLL_TIMEOUT) {
                Ok(report) => return Ok(report),
                Err(failed) => error = failed,
            }
        }
        Err(error)
    }

    /// The state of all nodes, as reported by this node.
    ///
    /// # Errors
    /// If the node does not answer.
    pub fn nodes_seen_by(&self, index: usize) -> anyhow::Result<Vec<NodeState>> {
        node_states(&self.report_of(index, TIMEOUT)?)
    }

    fn report_of(&self, index: usize, timeout: Duration) -> anyhow::Result<Value> {
        let (status, body) = http::get(self.nodes[index].server.address(), "/v1/cluster", timeout)?;
        ensure!(status == 200, "status {status}");
        Ok(serde_json::from_slice(&body)?)
    }

    /// The id of a node. Waits until the catalogue has it.
    ///
    /// # Errors
    /// If this takes too long.
    pub fn id(&self, index: usize) -> anyhow::Result<u64> {
        let url = self.url(index);
        let deadline = Instant::now() + TIMEOUT;
        loop {
            // Take the newest node at this address: older ones may have lost their disk.
            let known = self.nodes().ok().and_then(|nodes| nodes.into_iter().rev().find(|node| node.client_url == url));
            if let Some(node) = known {
                return Ok(node.id);
            }
            ensure!(Instant::now() < deadline, "no node in the catalogue has the address {url}");
            sleep(POLL_INTERVAL);
        }
    }

    fn spawn_node(&mut self, peer_addr: SocketAddr, peers: &[SocketAddr]) -> anyhow::Result<usize> {
        let index = self.len();
        let others = peers.iter().filter(|peer| **peer != peer_addr).map(ToString::to_string).collect::<Vec<_>>();
        let mut more = vec!["--peer-listen".to_owned(), peer_addr.to_string()];
        more.extend(self.security(index, peer_addr.ip())?);
        more.extend(["--join".to_owned(), others.join(",")]);
        match &self.options.restore {
            Some(backup) if index == 0 => more.extend(["--restore".to_owned(), backup.display().to_string()]),
            _ => more.extend((index == 0).then(|| "--bootstrap".to_owned())),
        }
        more.extend(self.options.zones.get(index).map(|zone| format!("--zone={zone}")));
        more.extend(self.options.arguments.iter().cloned());
        let server = Server::launch_at(&self.program, private_address()?, |dir, address| {
            let data = dir.join("data").display().to_string();
            let mut arguments =
                vec!["server".into(), "--data-dir".into(), data, "--listen".into(), address.to_string()];
            arguments.extend(more);
            Ok(arguments)
        })?;
        self.nodes.push(Member { server, peer_addr });
        Ok(index)
    }

    fn security(&self, index: usize, host: IpAddr) -> anyhow::Result<Vec<String>> {
        let Some(certs) = &self.certs else { return Ok(vec!["--peer-insecure".to_owned()]) };
        let name = format!("n{index}");
        let folder = make_certificate(&self.program, certs.path(), &name, host)?;
        Ok(vec!["--peer-certs".to_owned(), folder.display().to_string()])
    }
}

fn make_certificate(program: &Path, dir: &Path, name: &str, host: IpAddr) -> anyhow::Result<PathBuf> {
    let mut command = Command::new(program);
    command.args(["cluster", "certs", "--node", name, "--host", &host.to_string(), "--dir"]).arg(dir);
    let made = command.output().with_context(|| format!("start {}", program.display()))?;
    ensure!(made.status.success(), "certificates: {}", String::from_utf8_lossy(&made.stderr));
    Ok(dir.join(name))
}

/// The last and the committed index of the group's leader, if this many ready nodes are its voters.
fn log_with_voters(report: &Value, id: u64, wanted: usize) -> Option<(u64, u64)> {
    let group = report["groups"].as_array()?.iter().find(|group| group["id"] == id)?;
    let (voters, nodes) = (group["voters"].as_array()?, report["nodes"].as_array()?);
    let ready = nodes.iter().filter(|node| node["health"] == "ready" && voters.contains(&node["id"])).count();
    let leader = nodes.iter().find(|node| node["id"] == group["leader"]).filter(|_| ready >= wanted)?;
    let log = leader["groups"].as_array()?.iter().find(|part| part["group"] == id)?;
    log["last_index"].as_u64().zip(log["committed_index"].as_u64())
}

fn node_states(report: &Value) -> anyhow::Result<Vec<NodeState>> {
    Ok(report["nodes"].as_array().context("nodes")?.iter().map(node_state).collect())
}

fn node_state(node: &Value) -> NodeState {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let groups = node["groups"].as_array().map(Vec::as_slice).unwrap_or_default();
    let group = |id: u64| groups.iter().find(|part| part["group"] == id).unwrap_or(&Value::Null);
    let (catalogue, data) = (group(CATALOGUE), group(DATA));
    NodeState {
        id: node["id"].as_u64().unwrap_or_default(),
        state: text(&node["state"]),
        health: text(&node["health"]),
        role: text(&data["role"]),
        catalogue_role: text(&catalogue["role"]),
        client_url: text(&node["client_url"]),
        lag: data["lag"].as_u64().unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_follower_whose_promotion_is_not_finished_is_not_a_voter() {
        let node = |id: u64, role: &str| {
            let part = json!({"group": DATA, "role": role, "last_index": 9, "committed_index": 8});
            json!({"id": id, "health": "ready", "groups": [part]})
        };
        let nodes = [node(1, "leader"), node(2, "follower"), node(3, "follower")];
        let report = |voters: &[u64]| json!({"nodes": nodes, "groups": [{"id": DATA, "leader": 1, "voters": voters}]});
        assert_eq!(log_with_voters(&report(&[1, 2]), DATA, 3), None);
        assert_eq!(log_with_voters(&report(&[1, 2, 3]), DATA, 3), Some((9, 8)));
    }
}
