//! Tests several nodes in one process, as clients see them. Time is virtual, so a busy machine causes no election
//! and no timeout. The simulation tests faults at any moment.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use willow_core::{LogVersion, Outcome};
use willow_node::{
    Caller, Clock, Config, GroupId, Health, Lane, Node, NodeId, NodeState, Peer, Peering, ProposeError, Proposed,
    ReadError, Role, Service, ServiceHandle, Sleep, Start, Transport, TransportError, Unavailable,
};
use willow_storage::log;
use willow_storage::snapshot::SnapshotOptions;
use willow_storage::vfs::{CrashMode, FaultVfs};

use crate::support::{Counted, START_MS, holds, is_grant, release, renew, request, take_lock, wait_for};

const MINUTE_MS: u64 = 60_000;

/// The paused clock of tokio. It advances only when all tasks wait and no blocking work runs.
#[derive(Debug)]
struct VirtualClock {
    start: Instant,
}

impl Default for VirtualClock {
    fn default() -> Self {
        Self { start: Instant::now() }
    }
}

impl Clock for VirtualClock {
    fn now_ms(&self) -> u64 {
        START_MS + self.monotonic_ms()
    }

    fn monotonic_ms(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).expect("a test is short")
    }

    fn sleep(&self, ms: u64) -> Sleep<'_> {
        Box::pin(tokio::time::sleep(Duration::from_millis(ms)))
    }
}

/// The service at an address, and whether it can be reached.
type End = (ServiceHandle, watch::Sender<bool>);

/// What all hosts share: the services by their address, and the time.
#[derive(Clone, Debug, Default)]
struct Wires {
    ends: Arc<Mutex<HashMap<String, End>>>,
    clock: Arc<VirtualClock>,
}

impl Wires {
    fn connect(&self, addr: &str) -> ServiceHandle {
        let service = ServiceHandle::default();
        self.ends.lock().insert(addr.to_owned(), (service.clone(), watch::Sender::new(true)));
        service
    }

    fn cut(&self, addr: &str) {
        if let Some((_, is_up)) = self.ends.lock().get(addr) {
            is_up.send_replace(false);
        }
    }

    fn mend(&self, addr: &str) {
        if let Some((_, is_up)) = self.ends.lock().get(addr) {
            is_up.send_replace(true);
        }
    }

    fn end(&self, addr: &str) -> Option<(ServiceHandle, watch::Receiver<bool>)> {
        self.ends.lock().get(addr).map(|(service, is_up)| (service.clone(), is_up.subscribe()))
    }
}

/// The transport of one node. It is cut off together with its address.
#[derive(Debug)]
struct Wire {
    wires: Wires,
    from: String,
}

impl Transport for Wire {
    fn call(&self, to: &Peer, _lane: Lane, request: Bytes) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let (addr, ends) = (to.addr.clone(), [self.wires.end(&self.from), self.wires.end(&to.addr)]);
        Box::pin(async move {
            // Virtual time advances only while tasks sleep, so each call takes some.
            tokio::time::sleep(Duration::from_millis(1)).await;
            let unreachable = || TransportError::Unreachable { addr: addr.clone(), reason: "cut".to_owned() };
            let [Some((_, mut here)), Some((there, mut up))] = ends else { return Err(unreachable()) };
            if !*here.borrow() || !*up.borrow() {
                return Err(unreachable());
            }
            tokio::select! {
                answer = there.answer(request) => Ok(answer),
                _ = here.wait_for(|is_up| !is_up) => Err(TransportError::Broken { addr, reason: "cut".to_owned() }),
                _ = up.wait_for(|is_up| !is_up) => Err(TransportError::Broken { addr, reason: "cut".to_owned() }),
            }
        })
    }
}

/// A computer in the cluster. Its address and disk remain when its node stops.
struct Host {
    addr: String,
    vfs: FaultVfs,
    entropy: Arc<Counted>,
}

impl Host {
    fn new(n: u64) -> Self {
        let entropy = Arc::new(Counted::from(n << 32));
        Self { addr: format!("host-{n}:1"), vfs: FaultVfs::new(n), entropy }
    }

    fn config(&self, wires: &Wires, start: Start) -> Config {
        let mut config = Config::new("data");
        config.vfs = Arc::new(self.vfs.clone());
        config.clock = Arc::clone(&wires.clock) as _;
        config.entropy = Arc::clone(&self.entropy) as _;
        config.log = log::Options { retry_interval: Duration::ZERO, ..log::Options::small_inline() };
        config.snapshots = SnapshotOptions { keep: 2, min_free_bytes: 0 };
        config.peering = Some(Peering {
            transport: Arc::new(Wire { wires: wires.clone(), from: self.addr.clone() }),
            service: wires.connect(&self.addr),
            peer_addr: self.addr.clone(),
            client_url: format!("http://{}", self.addr),
            start,
        });
        config
    }

    async fn start(&self, wires: &Wires, start: Start) -> Node {
        Node::start(self.config(wires, start)).await.expect("the node starts")
    }
}

/// Three nodes. All of them are voters in both groups.
struct Cluster {
    wires: Wires,
    hosts: Vec<Host>,
    nodes: Vec<Node>,
}

fn join(members: &[&str]) -> Start {
    Start::Join { members: members.iter().map(|addr| (*addr).to_owned()).collect() }
}

impl Cluster {
    async fn of_three() -> Self {
        let (wires, hosts) = (Wires::default(), vec![Host::new(1), Host::new(2), Host::new(3)]);
        let mut nodes = vec![hosts[0].start(&wires, Start::Bootstrap { others: vec![] }).await];
        for host in &hosts[1..] {
            nodes.push(host.start(&wires, join(&["host-1:1"])).await);
        }
        let cluster = Self { wires, hosts, nodes };
        for node in &cluster.nodes {
            until("all vote", async || voters(node) == 3).await;
        }
        cluster
    }

    /// The position of the node that leads the group with the data.
    async fn leader(&self) -> usize {
        let mut found = None;
        until("somebody leads", async || {
            found = self.nodes.iter().position(|node| role(node) == Role::Leader && node.health().is_ready());
            found.is_some()
        })
        .await;
        found.expect("just found")
    }

    /// Cuts a node off, and crashes it.
    fn crash(&mut self, at: usize) -> Node {
        self.wires.cut(&self.hosts[at].addr);
        self.hosts[at].vfs.crash(CrashMode::LoseUnsynced);
        self.nodes.remove(at)
    }
}

/// Polls `done` until it is true, for up to 50 s of virtual time.
async fn until(what: &str, mut done: impl AsyncFnMut() -> bool) {
    let started = Instant::now();
    while !done().await {
        assert!(started.elapsed() < Duration::from_secs(50), "not in time: {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn group(node: &Node, group: GroupId) -> willow_node::GroupReport {
    node.report().groups.into_iter().find(|report| report.group == group).expect("every node has every group")
}

fn role(node: &Node) -> Role {
    group(node, GroupId::DATA).role
}

/// The number of members that vote in both groups, as `node` knows it.
fn voters(node: &Node) -> usize {
    node.report().groups.iter().map(|report| report.voters.len()).min().unwrap_or(0)
}

#[tokio::test(start_paused = true)]
async fn every_node_takes_every_request_and_reads_what_was_answered_anywhere() {
    let cluster = Cluster::of_three().await;
    for (n, node) in cluster.nodes.iter().enumerate() {
        let outcome = node.propose(take_lock(&format!("lock-{n}")), None).await.unwrap();
        for reader in &cluster.nodes {
            assert!(reader.read(|machine| holds(machine, &outcome)).await.unwrap(), "lock-{n}");
        }
    }
    let status = cluster.nodes[2].status().await.unwrap();
    assert_eq!(status.nodes.iter().map(|node| node.id.0).collect::<Vec<_>>(), [1, 2, 3]);
    assert!(status.nodes.iter().all(|node| node.report.is_ok() && node.state == NodeState::Active), "{status:?}");
    until("all replicas agree", async || cluster.nodes.iter().all(|node| node.digest() == cluster.nodes[0].digest()))
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_wait_through_a_follower_ends_with_its_grant_and_goes_with_its_caller() {
    let cluster = Cluster::of_three().await;
    let leader = cluster.leader().await;
    let follower = &cluster.nodes[(leader + 1) % 3];
    let held = follower.propose(take_lock("busy"), None).await.unwrap();
    let waiting = |node: &Node| node.peek(|machine| machine.waiting());
    // Without a request id, the wait ends when the caller goes away.
    let gone = follower.propose_waiting(wait_for("busy", MINUTE_MS), None, Caller::default()).await.unwrap();
    let Proposed::Waiting(gone) = gone else { panic!("{gone:?}") };
    let gone = tokio::spawn(gone);
    until("it waits", async || waiting(&cluster.nodes[leader]) == 1).await;
    gone.abort();
    until("nobody waits", async || waiting(&cluster.nodes[leader]) == 0).await;
    let waits = tokio::spawn({
        let follower = follower.clone();
        async move { follower.propose(wait_for("busy", MINUTE_MS), None).await }
    });
    until("it waits", async || waiting(&cluster.nodes[leader]) == 1).await;
    cluster.nodes[(leader + 2) % 3].propose(release(&held), None).await.unwrap();
    assert!(is_grant(&waits.await.unwrap().unwrap()));
}

/// The leader fails. Waiting callers keep their position, everything that was answered is still there, and new tokens are
/// greater.
#[tokio::test(start_paused = true)]
async fn when_the_leader_dies_nothing_answered_is_lost_and_waiters_keep_their_position() {
    let mut cluster = Cluster::of_three().await;
    let leader = cluster.leader().await;
    let follower = cluster.nodes[(leader + 1) % 3].clone();
    let held = follower.propose(take_lock("busy"), None).await.unwrap();
    let waits = tokio::spawn({
        let follower = follower.clone();
        async move { follower.propose(wait_for("busy", MINUTE_MS), request("keeps-its-place")).await }
    });
    until("it waits", async || follower.peek(|machine| machine.waiting()) == 1).await;
    let before = follower.peek(willow_core::Machine::revision);
    let dead = cluster.crash(leader);
    let outcome = follower.propose(take_lock("another"), request("after")).await.unwrap();
    assert!(follower.read(|machine| holds(machine, &outcome) && holds(machine, &held)).await.unwrap());
    assert!(follower.peek(willow_core::Machine::revision) > before);
    follower.propose(release(&held), None).await.unwrap();
    assert!(is_grant(&waits.await.unwrap().unwrap()));
    drop(dead);
    // The failed node comes back with what its disk has kept, and catches up.
    let host = &cluster.hosts[leader];
    let back = host.start(&cluster.wires, join(&["host-9:1"])).await;
    until("it catches up", async || back.digest() == follower.digest()).await;
}

/// The node with the caller's connection still runs. So it asks the next leader, even without a request id. Waits of
/// callers of the failed node are skipped.
#[tokio::test(start_paused = true)]
async fn a_wait_outlives_its_leader_if_its_caller_does() {
    let mut cluster = Cluster::of_three().await;
    let leader = cluster.leader().await;
    let follower = cluster.nodes[(leader + 1) % 3].clone();
    let held = follower.propose(take_lock("busy"), request("held")).await.unwrap();
    let waits = |node: &Node| {
        let node = node.clone();
        tokio::spawn(async move { node.propose(wait_for("busy", MINUTE_MS), None).await })
    };
    let gone = waits(&cluster.nodes[leader]);
    until("one waits", async || follower.peek(|machine| machine.waiting()) == 1).await;
    let there = waits(&follower);
    until("both wait", async || follower.peek(|machine| machine.waiting()) == 2).await;
    let dead = cluster.crash(leader);
    gone.abort();
    follower.propose(release(&held), None).await.unwrap();
    assert!(is_grant(&there.await.unwrap().unwrap()), "it was the second in line");
    drop(dead);
}

/// The leader fails during a renewal. The holder must not lose its lock because of this.
#[tokio::test(start_paused = true)]
async fn a_renewal_outlives_its_leader_without_a_request_id() {
    let mut cluster = Cluster::of_three().await;
    let leader = cluster.leader().await;
    let follower = cluster.nodes[(leader + 1) % 3].clone();
    let held = follower.propose(take_lock("lock"), request("held")).await.unwrap();
    let renewals = tokio::spawn({
        let (follower, renewal) = (follower.clone(), renew(&held));
        async move {
            for _ in 0..400 {
                follower.propose(renewal.clone(), None).await?;
            }
            Ok::<(), ProposeError>(())
        }
    });
    let dead = cluster.crash(leader);
    assert_eq!(renewals.await.unwrap(), Ok(()));
    drop(dead);
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_a_majority_says_so_to_those_who_write() {
    let cluster = Cluster::of_three().await;
    let leader = cluster.leader().await;
    for other in 1..3 {
        cluster.wires.cut(&cluster.hosts[(leader + other) % 3].addr);
    }
    let node = &cluster.nodes[leader];
    for request_id in [None, request("r")] {
        let written = node.propose(take_lock("nowhere"), request_id).await.unwrap_err();
        assert!(!matches!(written, ProposeError::Refused(_) | ProposeError::TooLarge { .. }), "{written:?}");
    }
    for other in 1..3 {
        cluster.wires.mend(&cluster.hosts[(leader + other) % 3].addr);
    }
    until("it serves", async || node.propose(take_lock("somewhere"), request("s")).await.is_ok()).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_cut_off_says_so_and_serves_only_stale_reads() {
    let cluster = Cluster::of_three().await;
    let leader = cluster.leader().await;
    cluster.wires.cut(&cluster.hosts[leader].addr);
    let cut = &cluster.nodes[leader];
    until("it notices", async || cut.health() == Health::ReadOnly(Unavailable::NoLeader)).await;
    let (read, written) = tokio::join!(cut.read(|_| ()), cut.propose(take_lock("nowhere"), None));
    assert!(matches!(read, Err(ReadError::NoQuorum | ReadError::NotLeader { .. } | ReadError::NoLeader)), "{read:?}");
    assert!(!matches!(written, Ok(_) | Err(ProposeError::Refused(_) | ProposeError::TooLarge { .. })), "{written:?}");
    cut.peek(|_| ());
    cluster.wires.mend(&cluster.hosts[leader].addr);
    until("it is back", async || cut.health().is_ready()).await;
    let outcome = cut.propose(take_lock("somewhere"), None).await.unwrap();
    assert!(cut.read(|machine| holds(machine, &outcome)).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_down_for_long_catches_up_by_a_snapshot() {
    let mut cluster = Cluster::of_three().await;
    let leader = cluster.leader().await;
    let late = (leader + 1) % 3;
    drop(cluster.crash(late));
    let node = cluster.nodes[0].clone();
    let mut outcomes: Vec<Outcome> = Vec::new();
    for n in 0..1_000 {
        outcomes.push(node.propose(take_lock(&format!("lock-{n}")), request(&format!("r-{n}"))).await.unwrap());
    }
    // The log is kept back to the older snapshot, but not for the node that is down.
    for name in ["older", "newer"] {
        outcomes.push(node.propose(take_lock(name), request(name)).await.unwrap());
        for node in &cluster.nodes {
            node.read(|_| ()).await.unwrap();
            node.snapshot().await.unwrap();
        }
    }
    let held = |node: &Node| group(node, GroupId::DATA).last_index - group(node, GroupId::DATA).purged_index;
    until("the log is dropped", async || cluster.nodes.iter().all(|node| held(node) < 300)).await;
    let back = cluster.hosts[late].start(&cluster.wires, join(&["host-9:1"])).await;
    until("it catches up", async || back.digest() == node.digest()).await;
    assert!(back.peek(|machine| outcomes.iter().all(|outcome| holds(machine, outcome))));
}

#[tokio::test(start_paused = true)]
async fn a_node_leaves_while_the_cluster_serves_and_a_new_one_replaces_it() {
    let cluster = Cluster::of_three().await;
    let leader = cluster.leader().await;
    let (leaves, stays) = (&cluster.nodes[leader], &cluster.nodes[(leader + 1) % 3]);
    stays.remove_node(leaves.id()).await.unwrap();
    until("it is gone", async || voters(stays) == 2).await;
    let outcome = stays.propose(take_lock("lock"), request("r")).await.unwrap();
    until("the one that left knows", async || leaves.health() == Health::ReadOnly(Unavailable::Removed)).await;
    assert_eq!(leaves.read(|_| ()).await, Err(ReadError::Removed));
    let fresh = Host::new(4);
    let member = &cluster.hosts[(leader + 1) % 3].addr;
    let joined = fresh.start(&cluster.wires, join(&["host-9:1", member])).await;
    assert_eq!(joined.id(), NodeId(4), "ids are never given twice");
    until("it votes", async || voters(&joined) == 3).await;
    assert!(joined.read(|machine| holds(machine, &outcome)).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn leadership_moves_where_it_is_asked_to_and_a_leader_that_stops_hands_over() {
    let cluster = Cluster::of_three().await;
    let leader = cluster.leader().await;
    let to = (leader + 1) % 3;
    cluster.nodes[(leader + 2) % 3].transfer_leader(GroupId::DATA, cluster.nodes[to].id()).await.unwrap();
    until("it leads", async || role(&cluster.nodes[to]) == Role::Leader).await;
    let missing = cluster.nodes[to].transfer_leader(GroupId::DATA, NodeId(9)).await;
    assert_eq!(missing, Err(willow_node::ClusterError::NoSuchNode(NodeId(9))));
    let term = group(&cluster.nodes[to], GroupId::DATA).term;
    cluster.nodes[to].shutdown().await;
    let next = &cluster.nodes[leader];
    let outcome = next.propose(take_lock("lock"), request("r")).await.unwrap();
    assert!(next.read(|machine| holds(machine, &outcome)).await.unwrap());
    assert_eq!(group(next, GroupId::DATA).term, term + 1, "handed over, not waited for");
    cluster.wires.cut(&cluster.hosts[to].addr);
    let stopped = next.transfer_leader(GroupId::DATA, cluster.nodes[to].id()).await;
    assert!(matches!(stopped, Err(willow_node::ClusterError::NoAnswer(..))), "{stopped:?}");
}

/// With two voters, both are needed for a majority.
#[tokio::test(start_paused = true)]
async fn a_node_that_stops_while_the_third_joins_leaves_a_majority() {
    let (wires, hosts) = (Wires::default(), [Host::new(1), Host::new(2), Host::new(3)]);
    let founder = hosts[0].start(&wires, Start::Bootstrap { others: vec![] }).await;
    let second = hosts[1].start(&wires, join(&["host-1:1"])).await;
    let third = hosts[2].start(&wires, join(&["host-1:1"])).await;
    founder.shutdown().await;
    wires.cut(&hosts[0].addr);
    let outcome = second.propose(take_lock("lock"), request("r")).await.expect("two of three are a majority");
    assert!(third.read(|machine| holds(machine, &outcome)).await.unwrap());
}

/// All three nodes may be told to create the cluster, but only one does. If it loses its disk, it joins as a new node.
#[tokio::test(start_paused = true)]
async fn there_is_never_a_second_cluster() {
    let (wires, hosts) = (Wires::default(), [Host::new(1), Host::new(2), Host::new(3)]);
    let addrs: Vec<String> = hosts.iter().map(|host| host.addr.clone()).collect();
    let start = |host: &Host| {
        let others = addrs.iter().filter(|addr| **addr != host.addr).cloned().collect();
        host.config(&wires, Start::Bootstrap { others })
    };
    let configs = hosts.iter().map(start);
    let started = futures_util::future::join_all(configs.map(Node::start)).await;
    let mut nodes: Vec<Node> = started.into_iter().map(|node| node.expect("it starts")).collect();
    let clusters: Vec<u128> = futures_util::future::join_all(nodes.iter().map(|node| async {
        until("all vote", async || voters(node) == 3).await;
        node.status().await.unwrap().cluster
    }))
    .await;
    assert!(clusters.iter().all(|cluster| *cluster == clusters[0]), "{clusters:x?}");
    let founder = nodes.iter().position(|node| node.id() == NodeId(1)).expect("one founded it");
    wires.cut(&hosts[founder].addr);
    hosts[founder].vfs.crash(CrashMode::LoseUnsynced);
    drop(nodes.remove(founder));
    let lost =
        Host { vfs: FaultVfs::new(7), addr: hosts[founder].addr.clone(), entropy: Arc::clone(&hosts[founder].entropy) };
    let again = Node::start(start(&lost)).await.unwrap();
    assert_eq!((again.id(), again.status().await.unwrap().cluster), (NodeId(4), clusters[0]));
}

/// Both kinds of nodes write the same log.
#[tokio::test(start_paused = true)]
async fn a_node_that_ran_alone_becomes_a_cluster_and_the_other_way_round() {
    let (wires, hosts) = (Wires::default(), [Host::new(1), Host::new(2)]);
    let alone = || Config { peering: None, ..hosts[0].config(&wires, Start::Bootstrap { others: vec![] }) };
    let node = Node::start(alone()).await.unwrap();
    let first = node.propose(take_lock("first"), None).await.unwrap();
    node.snapshot().await.unwrap();
    let second = node.propose(take_lock("second"), None).await.unwrap();
    node.shutdown().await;
    drop(node);

    let node = hosts[0].start(&wires, Start::Bootstrap { others: vec![] }).await;
    assert!(node.peek(|machine| holds(machine, &first) && holds(machine, &second)));
    let joined = hosts[1].start(&wires, join(&["host-1:1"])).await;
    until("both vote", async || voters(&node) == 2).await;
    let third = joined.propose(take_lock("third"), None).await.unwrap();
    joined.remove_node(joined.id()).await.unwrap();
    until("one is left in both groups", async || node.report().groups.iter().all(|group| group.voters.len() == 1))
        .await;
    node.shutdown().await;
    drop(node);

    let node = Node::start(alone()).await.unwrap();
    for lock in [first, second, third] {
        assert!(node.peek(|machine| holds(machine, &lock)));
    }
    node.propose(take_lock("fourth"), None).await.unwrap();
}

/// During a rolling upgrade, the log keeps its meaning until the last node runs the new build.
#[tokio::test(start_paused = true)]
async fn the_log_gets_its_new_version_when_the_last_node_is_upgraded() {
    let (wires, hosts) = (Wires::default(), [Host::new(1), Host::new(2), Host::new(3)]);
    let newer = LogVersion(LogVersion::NEWEST.0 + 1);
    let config = |host: &Host, log_version| {
        let start = if host.addr == "host-1:1" { Start::Bootstrap { others: vec![] } } else { join(&["host-1:1"]) };
        Config { log_version, ..host.config(&wires, start) }
    };
    let mut nodes = Vec::new();
    for (host, version) in hosts.iter().zip([LogVersion::NEWEST, newer, newer]) {
        nodes.push(Node::start(config(host, version)).await.unwrap());
        until("all vote", async || voters(&nodes[0]) == nodes.len()).await;
    }
    // All nodes can use a new space, whatever build they run.
    let space = nodes[2].create_space("team", None).await.unwrap().space;
    for node in &nodes {
        assert_eq!(node.find_space("team", None).await, Ok(Some(space)));
    }
    let version = |node: &Node| node.peek(willow_core::Machine::version);
    assert!(nodes.iter().all(|node| version(node) == LogVersion::NEWEST), "one node could not follow");
    let old = nodes.remove(0);
    old.shutdown().await;
    drop(old);
    nodes.push(Node::start(config(&hosts[0], newer)).await.unwrap());
    until("the version rises", async || nodes.iter().all(|node| version(node) == newer)).await;
}
