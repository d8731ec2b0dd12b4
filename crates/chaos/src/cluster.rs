//! Three real processes, and functions to disturb them.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, bail, ensure};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use willow_api::cluster::{Cluster as Status, HealthState, LeavingReply, Role};
use willow_client::{Client, Options, RetryPolicy};
use willow_harness::{Damage, Server, private_address};

use crate::net::{NODES, Net};

/// Starts a server that is not ended when it reaches its limit for the size of files: see [`crate::disks`].
const LAUNCH: &str = r#"trap "" XFSZ; exec "$0" "$@""#;
/// The Raft group with all data.
const DATA: u32 = 1;
/// A node counts as caught up if it lags by at most this many entries.
const CLOSE: u64 = 2000;
/// Longest wait for a node's report about the cluster. The node asks the others, which may not answer.
const STATUS: Duration = Duration::from_secs(4);
/// Pause between two checks of the cluster.
const LOOK: Duration = Duration::from_millis(100);

#[derive(Clone, Debug)]
pub(crate) struct Cluster(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    nodes: Vec<Node>,
    net: Net,
    /// The space that the clients use. `None` is `default`.
    space: Option<&'static str>,
}

#[derive(Debug)]
struct Node {
    server: Mutex<Server>,
    url: String,
    /// A client for questions about the cluster. It does not retry.
    status: Client,
    runs: AtomicBool,
    /// How often the node was restarted.
    life: AtomicU32,
}

/// Options of a client that does not retry.
pub(crate) fn once(timeout: Duration) -> Options {
    Options {
        timeout,
        retry: RetryPolicy { attempts: 1, ..RetryPolicy::default() },
        request_ids: false,
        ..Options::default()
    }
}

impl Cluster {
    /// Starts three nodes without data. Returns when all of them vote.
    pub(crate) async fn start(willow: &Path, space: Option<&'static str>) -> anyhow::Result<Self> {
        let peers = [private_address()?, private_address()?, private_address()?];
        let net = Net::start(peers).await?;
        let mut nodes = Vec::new();
        for (place, peer_listen) in peers.into_iter().enumerate() {
            let server = Server::launch_at("sh", private_address()?, |dir, address| {
                let flags = [
                    ("--data-dir", dir.join("data").display().to_string()),
                    ("--listen", address.to_string()),
                    ("--peer-listen", peer_listen.to_string()),
                    ("--peer-addr", net.proxy(place).to_string()),
                    ("--client-url", format!("http://{address}")),
                    ("--join", net.others(place)),
                ];
                let flags = flags.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]);
                let founder = (place == 0).then(|| "--bootstrap".to_owned());
                let willow = willow.display().to_string();
                Ok(["-c", LAUNCH, willow.as_str(), "server", "--peer-insecure"]
                    .map(str::to_owned)
                    .into_iter()
                    .chain(flags)
                    .chain(founder)
                    .collect())
            })?;
            net.set_pid(place, server.id());
            nodes.push(Node {
                url: server.url(),
                status: Client::with_options(&server.url(), once(STATUS))?,
                server: Mutex::new(server),
                runs: AtomicBool::new(true),
                life: AtomicU32::new(0),
            });
        }
        let cluster = Self(Arc::new(Inner { nodes, net, space }));
        for node in 0..NODES {
            cluster.listens(node).await?;
        }
        cluster.await_whole(Duration::from_secs(120)).await?;
        Ok(cluster)
    }

    /// The space that the clients use. `None` is `default`.
    pub(crate) fn space(&self) -> Option<&'static str> {
        self.0.space
    }

    /// The network between the nodes.
    pub(crate) fn net(&self) -> &Net {
        &self.0.net
    }

    /// The URLs for clients.
    pub(crate) fn urls(&self) -> Vec<String> {
        self.0.nodes.iter().map(|node| node.url.clone()).collect()
    }

    /// A client with many retries, for the preparation and the final checks.
    pub(crate) fn retrying_client(&self) -> anyhow::Result<Client> {
        self.retrying_client_in(self.space())
    }

    /// As [`Cluster::retrying_client`], for another space.
    pub(crate) fn retrying_client_in(&self, space: Option<&str>) -> anyhow::Result<Client> {
        let (retry, space) = (RetryPolicy { attempts: 60, ..RetryPolicy::default() }, space.map(str::to_owned));
        Ok(Client::with_options(&self.0.nodes[0].url, Options { retry, space, ..Options::default() })?)
    }

    /// How often a node was restarted.
    pub(crate) fn life(&self, node: usize) -> u32 {
        self.0.nodes[node].life.load(Ordering::Relaxed)
    }

    /// Whether a node's process exists. It may be paused.
    pub(crate) fn runs(&self, node: usize) -> bool {
        self.0.nodes[node].runs.load(Ordering::Relaxed)
    }

    /// Kills a node with `kill -9`.
    pub(crate) fn kill(&self, node: usize) -> anyhow::Result<()> {
        let place = &self.0.nodes[node];
        place.runs.store(false, Ordering::Relaxed);
        place.server.lock().kill()
    }

    /// Restarts a node without waiting for it.
    pub(crate) fn relaunch(&self, node: usize) -> anyhow::Result<()> {
        let place = &self.0.nodes[node];
        let mut server = place.server.lock();
        place.life.fetch_add(1, Ordering::Relaxed);
        server.relaunch()?;
        self.0.net.set_pid(node, server.id());
        place.runs.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Gives these nodes new addresses for their peers, from their next start on. If these are all nodes, each is told the
    /// new addresses, as by an operator who moves a cluster.
    pub(crate) async fn change_addresses(&self, nodes: &[usize]) -> anyhow::Result<()> {
        for node in nodes {
            self.0.net.change_address(*node).await?;
        }
        for node in nodes {
            let mut server = self.0.nodes[*node].server.lock();
            server.change_option("--peer-addr", self.0.net.proxy(*node).to_string())?;
            if nodes.len() == NODES {
                server.change_option("--join", self.0.net.others(*node))?;
            }
        }
        Ok(())
    }

    /// Pauses a node with SIGSTOP.
    pub(crate) fn pause(&self, node: usize) -> anyhow::Result<()> {
        self.0.nodes[node].server.lock().pause()
    }

    /// Resumes a node with SIGCONT.
    pub(crate) fn resume(&self, node: usize) -> anyhow::Result<()> {
        self.0.nodes[node].server.lock().resume()
    }

    /// Lets a node write only so far into each of its files. `None` lifts the limit.
    pub(crate) fn limit_file_size(&self, node: usize, bytes: Option<u64>) -> anyhow::Result<()> {
        self.0.nodes[node].server.lock().limit_file_size(bytes)
    }

    /// Deletes the data of a node that is not running.
    pub(crate) fn wipe(&self, node: usize) -> anyhow::Result<()> {
        let data = self.0.nodes[node].server.lock().dir().join("data");
        std::fs::remove_dir_all(&data).with_context(|| format!("remove {}", data.display()))
    }

    /// Damages the data of a node that is not running. See [`Damage::apply`].
    pub(crate) fn damage(&self, node: usize, damage: Damage, random: u64) -> anyhow::Result<bool> {
        let data = self.0.nodes[node].server.lock().dir().join("data");
        tokio::task::block_in_place(|| damage.apply(&data, random))
    }

    /// How often a node has found that it needs a repair.
    pub(crate) fn repairs(&self, node: usize) -> usize {
        self.0.nodes[node].server.lock().log().matches("until the others have repaired it").count()
    }

    /// The memory that all nodes use now.
    pub(crate) fn memory_bytes(&self) -> u64 {
        let resident = |node: &Node| node.server.lock().resident_bytes().unwrap_or(0);
        self.0.nodes.iter().map(resident).sum()
    }

    /// The disk space that all nodes use now.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.0.nodes.iter().map(|node| size(node.server.lock().dir())).sum()
    }

    /// The last lines of a node's log.
    pub(crate) fn log(&self, node: usize, lines: usize) -> String {
        let text = std::fs::read_to_string(self.0.nodes[node].server.lock().dir().join("log")).unwrap_or_default();
        let all: Vec<&str> = text.lines().collect();
        all[all.len().saturating_sub(lines)..].join("\n")
    }

    /// Waits until a node listens for clients.
    pub(crate) async fn listens(&self, node: usize) -> anyhow::Result<()> {
        let cluster = self.clone();
        tokio::task::spawn_blocking(move || cluster.0.nodes[node].server.lock().wait_until_it_listens()).await?
    }

    /// A node's report about the cluster.
    pub(crate) async fn status(&self, node: usize) -> anyhow::Result<Status> {
        Ok(self.0.nodes[node].status.cluster().await?)
    }

    /// The node that leads the group with the data of the clients, according to the nodes that answer.
    pub(crate) async fn leader(&self) -> Option<usize> {
        for node in (0..NODES).filter(|node| self.runs(*node)) {
            let Ok(status) = self.status(node).await else { continue };
            let own = status.groups.iter().find(|group| Some(&*group.name) == self.space());
            let leader = own.or_else(|| status.groups.iter().find(|group| group.id == DATA))?.leader;
            let leader = leader.and_then(|id| self.place(&status, id)).filter(|leader| self.runs(*leader));
            if leader.is_some() {
                return leader;
            }
        }
        None
    }

    fn place(&self, status: &Status, id: u64) -> Option<usize> {
        let node = status.nodes.iter().find(|node| node.id == id)?;
        self.0.nodes.iter().position(|place| Some(&place.url) == node.client_url.as_ref())
    }

    /// The id of a node in the cluster.
    pub(crate) async fn id(&self, node: usize) -> Option<u64> {
        for other in (0..NODES).filter(|other| self.runs(*other)) {
            let Ok(status) = self.status(other).await else { continue };
            let place = |known: &&willow_api::cluster::Node| known.client_url.as_ref() == Some(&self.0.nodes[node].url);
            return status.nodes.iter().rfind(place).map(|known| known.id);
        }
        None
    }

    /// Removes a node from the cluster.
    pub(crate) async fn remove(&self, id: u64, except: usize) -> anyhow::Result<()> {
        let until = Instant::now() + Duration::from_secs(30);
        loop {
            let mut last = None;
            for node in (0..NODES).filter(|node| *node != except) {
                let path = format!("/v1/cluster/nodes/{id}");
                match self.0.nodes[node].status.call::<(), LeavingReply>("DELETE", &path, None).await {
                    Ok(_) => return Ok(()),
                    Err(error) => last = Some(error),
                }
            }
            if Instant::now() > until {
                bail!("node {id} cannot be removed: {last:?}");
            }
            sleep(LOOK).await;
        }
    }

    /// Checks that all three nodes are ready, vote in every group, and are close behind the leader.
    pub(crate) async fn is_whole(&self) -> anyhow::Result<()> {
        for node in 0..NODES {
            is_whole(&self.status(node).await?)?;
        }
        Ok(())
    }

    /// Waits until all three nodes are ready, vote in every group, and are close behind the leader.
    pub(crate) async fn await_whole(&self, within: Duration) -> anyhow::Result<()> {
        let until = Instant::now() + within;
        loop {
            let Err(why) = self.is_whole().await else { return Ok(()) };
            ensure!(Instant::now() < until, "the cluster has not recovered within {within:?}: {why:#}");
            sleep(LOOK).await;
        }
    }
}

/// The size of a folder with its content. Ignores files that are deleted in the meantime.
fn size(folder: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(folder) else { return 0 };
    let sizes = entries.flatten().map(|entry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => size(&entry.path()),
        Ok(metadata) => metadata.len(),
        Err(_) => 0,
    });
    sizes.sum()
}

fn is_whole(status: &Status) -> anyhow::Result<()> {
    ensure!(status.nodes.len() == NODES, "{} nodes are known to {}", status.nodes.len(), status.answered_by);
    ensure!(status.groups.iter().all(|group| group.leader.is_some()), "a group has no leader: {:?}", status.groups);
    for node in &status.nodes {
        let votes = |role| matches!(role, Role::Leader | Role::Follower);
        // The other groups have only some of the nodes.
        let wanted = status.groups.iter().filter(|group| group.id <= DATA || group.voters.contains(&node.id));
        let is_fine = node.health == HealthState::Ready
            && node.groups.len() == wanted.count()
            && node.groups.iter().all(|group| votes(group.role) && group.lag < CLOSE);
        ensure!(is_fine, "node {} is not there: {:?} {:?} {:?}", node.id, node.health, node.reason, node.groups);
    }
    Ok(())
}
