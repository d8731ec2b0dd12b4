//! Calls other nodes, and knows their addresses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::RwLock;
use willow_core::LogVersion;
use willow_encoding::Layout;
use willow_model::Id;

use super::addresses::{AddressBook, AddressClaim};
use super::fence::{Fence, FenceState};
use super::links::Links;
use super::transport::{Lane, Peer, Transport, TransportError};
use super::wire::{self, Answer, Call, Hello, Refused, Request};
use crate::runtime::tasks::{Tasks, timeout};
use crate::status::disks::Disks;
use crate::status::memory::MemoryReports;
use crate::status::outage::Outage;
use crate::{GroupId, NodeId};

/// How long a node may take to answer [`Call::Hello`]. A joining node waits longer than this for its own answer.
const HELLO_TIMEOUT: Duration = Duration::from_secs(2);

/// Calls the node at `addr`, whichever it is.
pub(crate) async fn call_address(
    transport: &dyn Transport,
    tasks: &dyn Tasks,
    limit: Duration,
    addr: &str,
    call: Call,
) -> Result<Answer, String> {
    // It may be of an older version. Only a node with a zone needs the newer fields.
    let has_zone = matches!(&call, Call::Join { facts, .. } if !facts.zone.is_empty());
    let layout = if has_zone { Layout::Growing } else { Layout::Fixed };
    let request = wire::encode(layout, &Request { cluster: 0, from: 0, to: 0, group: 0, call });
    let peer = Peer { node: None, addr: addr.to_owned() };
    let answer = timeout(tasks, limit, transport.call(&peer, Lane::Client, request)).await;
    let answer = answer.ok_or_else(|| format!("{addr} does not answer"))?.map_err(|error| error.to_string())?;
    match wire::decode(&answer).map_err(|refused| refused.to_string())? {
        Answer::Refused(refused) => Err(refused.to_string()),
        answer => Ok(answer),
    }
}

/// Asks which node is at `addr`.
pub(crate) async fn hello(
    transport: &dyn Transport,
    tasks: &dyn Tasks,
    limit: Duration,
    addr: &str,
) -> Result<Hello, String> {
    match call_address(transport, tasks, limit, addr, Call::Hello).await? {
        Answer::Hello(hello) => Ok(hello),
        _ => Err("it sent the answer to another call".to_owned()),
    }
}

/// Why a call has no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CallError {
    /// The request or the answer was lost.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// The other node did not process it.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// It took too long. It may have had an effect.
    #[error("no answer within {0} ms")]
    TimedOut(u128),
}

impl CallError {
    /// Whether the call certainly had no effect, and will have none.
    pub(crate) fn had_no_effect(&self) -> bool {
        match self {
            Self::Transport(TransportError::Unreachable { .. }) => true,
            Self::Refused(refused) => !matches!(refused, Refused::Failed(_)),
            Self::Transport(TransportError::Broken { .. }) | Self::TimedOut(_) => false,
        }
    }
}

/// Sends calls from this node to the others.
#[derive(Debug)]
pub(crate) struct Peers {
    cluster: u128,
    me: NodeId,
    /// `None` if the node runs alone.
    transport: Option<Arc<dyn Transport>>,
    tasks: Arc<dyn Tasks>,
    addresses: RwLock<AddressBook>,
    /// Where the last call of some nodes went, and why it has not reached them.
    unreached: RwLock<BTreeMap<NodeId, (String, CallError)>>,
    /// See [`crate::disk::identity::has_peers`].
    has_peers: AtomicBool,
    pub(crate) outage: Outage,
    pub(crate) fence: Fence,
    /// Another node has said that this node was removed from the cluster.
    is_removed: AtomicBool,
    /// Whether all nodes can read messages in the growing layout.
    is_growing: AtomicBool,
    /// How well the nodes can write, this one included.
    pub(crate) disks: Disks,
    /// Which nodes are near their memory limits.
    pub(crate) memory: MemoryReports,
    /// Which nodes have no disk space for more items.
    pub(crate) item_disks: MemoryReports,
    pub(crate) links: Links,
    /// How often this node has led a group that could not commit.
    pub(crate) leader_stalls: AtomicU64,
}

impl Peers {
    pub(crate) fn new(
        cluster: u128,
        me: NodeId,
        transport: Option<Arc<dyn Transport>>,
        tasks: Arc<dyn Tasks>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster,
            me,
            transport,
            tasks,
            addresses: RwLock::default(),
            unreached: RwLock::default(),
            has_peers: AtomicBool::new(false),
            outage: Outage::default(),
            fence: Fence::new(Id::from_u128(cluster)),
            is_removed: AtomicBool::new(false),
            is_growing: AtomicBool::new(false),
            disks: Disks::default(),
            memory: MemoryReports::default(),
            item_disks: MemoryReports::default(),
            links: Links::default(),
            leader_stalls: AtomicU64::new(0),
        })
    }

    /// The cluster has a log of this version, so all its nodes can follow it.
    pub(crate) fn can_follow(&self, version: LogVersion) {
        self.all_can_read(version.layout());
    }

    /// A member uses this layout. A node that has just joined learns it this way, before it has the catalogue.
    pub(crate) fn all_can_read(&self, layout: Layout) {
        if layout == Layout::Growing && self.layout() == Layout::Fixed {
            self.is_growing.store(true, Ordering::Relaxed);
        }
    }

    /// The layout of messages to members. The fixed one leaves out newer fields, so it is used only while an old node may need it.
    pub(crate) fn layout(&self) -> Layout {
        if self.is_growing.load(Ordering::Relaxed) { Layout::Growing } else { Layout::Fixed }
    }

    pub(crate) fn me(&self) -> NodeId {
        self.me
    }

    pub(crate) fn cluster(&self) -> u128 {
        self.cluster
    }

    /// Whether there can be no other nodes.
    pub(crate) fn is_single_node(&self) -> bool {
        self.transport.is_none()
    }

    /// See [`crate::disk::identity::has_peers`].
    pub(crate) fn has_peers(&self) -> bool {
        self.has_peers.load(Ordering::Relaxed)
    }

    /// [`Peers::has_peers`] is true from now on. It must be on disk.
    pub(crate) fn note_peers(&self) {
        self.has_peers.store(true, Ordering::Relaxed);
    }

    /// Whether another node has said that this node was removed from the cluster.
    pub(crate) fn is_removed(&self) -> bool {
        self.is_removed.load(Ordering::Relaxed)
    }

    /// See [`Fence::merge`].
    pub(crate) fn merge_fence(&self, state: FenceState) {
        self.fence.merge(state, &self.outage);
    }

    /// This node is in contact with one of another cluster. If that cluster replaces this one, this node is fenced.
    pub(crate) fn meet(&self, cluster: u128) {
        self.merge_fence(FenceState { successor: Some(Id::from_u128(cluster)), lifted: None });
    }

    /// Whether this node is fenced, and so neither makes nor answers this call.
    pub(crate) fn is_stopped_by_fence(&self, call: &Call) -> bool {
        self.outage.is_fenced() && !call.passes_fence()
    }

    /// Where to reach `node` next, if this is known.
    pub(crate) fn address(&self, node: NodeId) -> Option<String> {
        self.addresses.read().get(node).cloned()
    }

    /// Sets the address of `node` in the catalogue.
    pub(crate) fn set_address(&self, node: NodeId, addr: &str) {
        if !addr.is_empty() {
            self.addresses.write().list(node, addr);
        }
    }

    /// Sets an old address of `node`, unless a newer one is known.
    pub(crate) fn set_address_if_unknown(&self, node: NodeId, addr: &str) {
        if !addr.is_empty() {
            self.addresses.write().list_if_unknown(node, addr);
        }
    }

    /// Takes what a node has said about its address.
    pub(crate) fn learn_address(&self, claim: AddressClaim) {
        self.addresses.write().learn(claim);
    }

    /// The node was not at this address. If another one is known, that is tried next.
    pub(crate) fn is_not_at(&self, node: NodeId, addr: &str) {
        self.addresses.write().is_not_at(node, addr);
    }

    /// Forgets what a removed node has said.
    pub(crate) fn forget_address(&self, node: NodeId) {
        self.addresses.write().forget(node);
    }

    /// What all nodes have said about their addresses.
    pub(crate) fn address_claims(&self) -> Vec<AddressClaim> {
        self.addresses.read().claims()
    }

    /// Checks that a node that wants to join can be reached at its address, and that no member is there.
    pub(crate) async fn check_address(&self, addr: &str) -> Result<(), String> {
        let Some(transport) = &self.transport else {
            return Err("this node runs alone, so no other node can join it".to_owned());
        };
        match hello(transport.as_ref(), self.tasks.as_ref(), HELLO_TIMEOUT, addr).await {
            Ok(Hello { node: 0, .. }) => Ok(()),
            Ok(Hello { node, .. }) => Err(format!("node {node} already uses {addr}")),
            Err(reason) => Err(format!("node {} cannot reach it: {reason}", self.me)),
        }
    }

    /// Calls `to`, and waits for the answer without a limit.
    pub(crate) async fn call(&self, to: NodeId, group: GroupId, lane: Lane, call: Call) -> Result<Answer, CallError> {
        let unknown =
            || TransportError::Unreachable { addr: to.to_string(), reason: "its address is not known".to_owned() };
        let addr = self.address(to).ok_or_else(unknown)?;
        let peer = Peer { node: Some(to), addr };
        let answer = self.call_peer(&peer, group, lane, call).await;
        match &answer {
            Err(
                error @ (CallError::Transport(TransportError::Unreachable { .. })
                | CallError::Refused(Refused::OtherNode(_) | Refused::OtherCluster(_))),
            ) => {
                self.is_not_at(to, &peer.addr);
                self.unreached.write().insert(to, (peer.addr, error.clone()));
            }
            Ok(_) if self.unreached.read().contains_key(&to) => drop(self.unreached.write().remove(&to)),
            _ => {}
        }
        answer
    }

    /// Why the last call of this node has not reached the other one. `None` if it has.
    pub(crate) fn why_unreached(&self, node: NodeId) -> Option<String> {
        let (addr, why) = self.unreached.read().get(&node).map(|(addr, error)| (addr.clone(), error.to_string()))?;
        Some(if why.contains(&addr) { why } else { format!("{addr}: {why}") })
    }

    /// The address of a node and the other cluster, if a member of that has answered the last call there.
    pub(crate) fn taken_by_other_cluster(&self, node: NodeId) -> Option<(String, Id)> {
        match self.unreached.read().get(&node)? {
            (addr, CallError::Refused(Refused::OtherCluster(other))) => Some((addr.clone(), Id::from_u128(*other))),
            _ => None,
        }
    }

    /// Calls the member at `addr`, whichever it is, and waits at most for `limit`.
    pub(crate) async fn call_member_at(&self, limit: Duration, addr: &str, call: Call) -> Result<Answer, CallError> {
        let peer = Peer { node: None, addr: addr.to_owned() };
        let called = self.call_peer(&peer, GroupId::CATALOGUE, Lane::Client, call);
        timeout(self.tasks.as_ref(), limit, called).await.unwrap_or(Err(CallError::TimedOut(limit.as_millis())))
    }

    async fn call_peer(&self, peer: &Peer, group: GroupId, lane: Lane, call: Call) -> Result<Answer, CallError> {
        let unreachable = || TransportError::Unreachable {
            addr: peer.addr.clone(),
            reason: "this node has no transport to peers".to_owned(),
        };
        let transport = self.transport.as_ref().ok_or_else(unreachable)?;
        if self.is_stopped_by_fence(&call) {
            return Err(Refused::NotRunning.into());
        }
        let to = peer.node.map_or(0, |node| node.0);
        let request = Request { cluster: self.cluster, from: self.me.0, to, group: group.0, call };
        let layout = self.layout();
        let mut answer = transport.call(peer, lane, wire::encode(layout, &request)).await?;
        self.all_can_read(wire::layout_of(&answer));
        // The query may have lost fields that the other node would have understood.
        if layout != self.layout() && matches!(request.call, Call::Read(_)) {
            answer = transport.call(peer, lane, wire::encode(self.layout(), &request)).await?;
        }
        match wire::decode(&answer)? {
            Answer::Refused(refused) => {
                match refused {
                    Refused::Removed => self.is_removed.store(true, Ordering::Relaxed),
                    Refused::OtherNode(_) => transport.reconnect(peer),
                    Refused::OtherCluster(other) => {
                        self.meet(other);
                        transport.reconnect(peer);
                    }
                    _ => {}
                }
                Err(refused.into())
            }
            answer => Ok(answer),
        }
    }

    /// Like [`Peers::call`], but waits at most for `limit`.
    pub(crate) async fn call_within(
        &self,
        limit: Duration,
        to: NodeId,
        group: GroupId,
        lane: Lane,
        call: Call,
    ) -> Result<Answer, CallError> {
        let called = timeout(self.tasks.as_ref(), limit, self.call(to, group, lane, call)).await;
        called.unwrap_or(Err(CallError::TimedOut(limit.as_millis())))
    }
}
