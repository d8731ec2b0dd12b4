//! Clusters with slow and broken links.

use std::cell::RefCell;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use willow_core::locker::ValidateLock;
use willow_model::bugs::Bug;

use crate::testing::commands::{grant, take_lock};
use crate::testing::{Cluster, catches, sleep_ms, within};
use crate::{Caller, Config, GroupId, Lane, Node, NodeId, Peer, Transport, TransportError};

/// How long a call from one node to another and its answer take, in ms. `None` if the message is lost.
type Delays = Box<dyn Fn(u64, u64, Lane) -> [Option<u64>; 2]>;

thread_local! {
    static DELAYS: RefCell<Delays> = RefCell::new(Box::new(|_, _, _| [Some(0); 2]));
}

/// The transport notices a lost message after this time.
const BROKEN_MS: u64 = 2_000;

#[derive(Debug)]
struct Delayed {
    from: u64,
    wire: Arc<dyn Transport>,
}

impl Transport for Delayed {
    fn call(&self, to: &Peer, lane: Lane, request: Bytes) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let [there, back] = DELAYS.with_borrow(|delays| delays(self.from, number(&to.addr), lane));
        let (call, addr) = (self.wire.call(to, lane, request), to.addr.clone());
        let travel = async move |ms: Option<u64>| {
            sleep_ms(ms.unwrap_or(BROKEN_MS)).await;
            ms.ok_or_else(|| TransportError::Broken { addr: addr.clone(), reason: "it is silent".to_owned() })
        };
        Box::pin(async move {
            travel.clone()(there).await?;
            let answer = call.await;
            travel(back).await?;
            answer
        })
    }
}

/// The number of the node at `n3:1`.
pub(super) fn number(addr: &str) -> u64 {
    addr[1..addr.len() - 2].parse().expect("a number")
}

/// Puts a node behind the links of [`set_links`].
pub(super) fn delayed(config: &mut Config) {
    let peering = config.peering.as_mut().expect("it has peers");
    peering.transport = Arc::new(Delayed { from: number(&peering.peer_addr), wire: Arc::clone(&peering.transport) });
}

pub(super) fn set_links(delays: impl Fn(u64, u64, Lane) -> [Option<u64>; 2] + 'static) {
    DELAYS.set(Box::new(delays));
}

async fn three_nodes(adjust: fn(&mut Config)) -> (Cluster, u64) {
    set_links(|_, _, _| [Some(0); 2]);
    let cluster = Cluster::with(3, adjust).await;
    sleep_ms(2_000).await;
    let leader = cluster.leader(GroupId::DATA).expect("there is one");
    (cluster, leader)
}

pub(super) fn now_ms(node: &Node) -> u64 {
    node.inner.config.clock.monotonic_ms()
}

/// How long it takes until the node has granted a new lock. `None` if it has not within 20 s.
async fn write_ms(node: &Node) -> Option<u64> {
    let started_ms = now_ms(node);
    while now_ms(node) < started_ms + 20_000 {
        if node.propose(take_lock(&format!("lock-{}-{}", node.id(), now_ms(node))), None).await.is_ok() {
            return Some(now_ms(node) - started_ms);
        }
        sleep_ms(10).await;
    }
    None
}

fn term(node: &Node) -> u64 {
    node.inner.data.consensus.progress().leadership.term
}

#[test]
fn failure_100_a_cluster_works_and_fails_over_at_a_round_trip_of_300_ms() {
    catches(&[Bug::FixedRaftTimeouts], async || {
        let (mut cluster, _) = three_nodes(delayed).await;
        set_links(|_, _, _| [Some(150); 2]);
        sleep_ms(5_000).await;
        let Some(leader) = cluster.leader(GroupId::DATA) else { return false };
        let (first_term, other) = (term(cluster.node(leader)), leader % 3 + 1);
        for _ in 0..20 {
            if write_ms(cluster.node(leader)).await.is_none_or(|ms| ms > 350) {
                return false;
            }
        }
        assert!(cluster.node(other).read(|_| ()).await.is_ok());
        assert_eq!(term(cluster.node(leader)), first_term, "there was no election");
        cluster.crash(leader as usize - 1);
        write_ms(cluster.node(other)).await.is_some_and(|ms| ms < 4_000)
    });
}

#[test]
fn a_node_joins_a_busy_cluster_from_far_away() {
    catches(&[], async || {
        let (mut cluster, leader) = three_nodes(delayed).await;
        set_links(|from, to, _| [Some(if from == 4 || to == 4 { 200 } else { 5 }); 2]);
        cluster.add().await;
        let votes = || cluster.node(leader).inner.data.consensus.membership().voters.len() == 4;
        let writing = async {
            loop {
                write_ms(cluster.node(leader)).await.expect("the others are near");
            }
        };
        tokio::select! {
            biased;
            votes = within(20_000, votes) => votes,
            never = writing => never,
        }
    });
}

#[test]
fn failover_takes_the_election_timeout_on_a_fast_network() {
    let slower = |config: &mut Config| config.election_timeout_ms = Some(2_000);
    for (adjust, expected_ms) in [(delayed as fn(&mut Config), 450..750), (slower, 1_900..2_600)] {
        catches(&[], async || {
            let (mut cluster, leader) = three_nodes(adjust).await;
            cluster.crash(leader as usize - 1);
            write_ms(cluster.node(leader % 3 + 1)).await.is_some_and(|ms| expected_ms.contains(&ms))
        });
    }
}

#[test]
fn a_distant_leader_hands_over_to_a_node_near_the_majority() {
    catches(&[], async || {
        let (cluster, leader) = three_nodes(delayed).await;
        set_links(move |from, to, _| [Some(if from == leader || to == leader { 60 } else { 0 }); 2]);
        let other = cluster.node(leader % 3 + 1);
        assert!(write_ms(other).await.is_some_and(|ms| ms < 500), "it works meanwhile");
        sleep_ms(45_000).await;
        write_ms(other).await.is_some_and(|ms| ms < 20)
    });
}

#[test]
fn failure_101_a_leader_that_cannot_commit_is_replaced() {
    type Fault = fn(bool, bool, Lane) -> [Option<u64>; 2];
    let answers_are_lost: Fault = |from_leader, to_leader, _| [(!to_leader).then_some(0), (!from_leader).then_some(0)];
    let entries_are_lost: Fault = |from_leader, _, lane| [(!from_leader || lane != Lane::Log).then_some(0), Some(0)];
    for fault in [answers_are_lost, entries_are_lost] {
        catches(&[Bug::StalledLeaderStays], async || {
            let (cluster, leader) = three_nodes(delayed).await;
            set_links(move |from, to, lane| fault(from == leader, to == leader, lane));
            let is_served = write_ms(cluster.node(leader % 3 + 1)).await.is_some_and(|ms| ms < 10_000);
            is_served && cluster.node(leader).stats().leader_stalls > 0
        });
    }
}

#[test]
fn failure_148_a_leader_that_is_cut_off_from_its_group_keeps_no_forwarded_request() {
    catches(&[Bug::CutOffLeaderKeepsRequests], async || {
        set_links(|_, _, _| [Some(0); 2]);
        let cluster = Cluster::with(5, delayed).await;
        let group = cluster.node(1).create_group(&[3, 4, 5].map(NodeId)).await.expect("they are active");
        let lock = async |node: u64, name: &str| {
            let proposed = cluster.node(node).propose_in_group(group, take_lock(name), None, Caller::default());
            proposed.await.ok()?.outcome().await.ok()
        };
        let (held, token) = grant(&lock(2, "held").await.expect("it has a leader"));
        lock(1, "before").await.expect("now both know the leader");
        let leader = cluster.leader(group).expect("there is one");
        set_links(move |from, to, _| [(from.min(to) < 3 || (from != leader && to != leader)).then_some(0); 2]);
        let afterwards = async {
            sleep_ms(4_000).await;
            let started_ms = now_ms(cluster.node(1));
            let read = cluster.node(2).read_in_group(group, ValidateLock { lock: held, token }.into(), 0).await;
            read.is_ok() && lock(1, "after").await.is_some() && now_ms(cluster.node(1)) < started_ms + 1_000
        };
        futures_util::future::join(lock(1, "in flight"), afterwards).await.1
    });
}
