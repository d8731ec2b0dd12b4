//! How requests get from one node to another. The transport may be TCP with mutual TLS, or a simulated network.
//! [`crate::net::wire`] defines the content.

use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::RwLock;

use crate::NodeId;

/// The receiver of a request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Peer {
    /// The node that is expected there. `None` if it is unknown.
    pub node: Option<NodeId>,
    /// The address at which it listens for other nodes: `host:port`.
    pub addr: String,
}

/// The kind of a call. Calls of one lane may share a connection. Calls of other lanes must not wait for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Votes and heartbeats. They are few, small and urgent.
    Urgent,
    /// Log entries.
    Log,
    /// Chunks of snapshots. They are large.
    Bulk,
    /// Commands and reads of clients, including long polls. There are many at once.
    Client,
}

/// Why there is no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransportError {
    /// The other node did not get the request, and never will.
    #[error("{addr} cannot be reached: {reason}")]
    Unreachable {
        /// The address.
        addr: String,
        /// What went wrong.
        reason: String,
    },
    /// The other node may have got the request and executed it.
    #[error("the connection to {addr} broke before the response arrived: {reason}")]
    Broken {
        /// The address.
        addr: String,
        /// What went wrong.
        reason: String,
    },
}

/// Sends requests to other nodes.
pub trait Transport: Debug + Send + Sync + 'static {
    /// Sends `request`, and waits for the answer as long as the connection exists. A long poll may take minutes. If the
    /// future is dropped, the other node should stop its work on the request.
    ///
    /// If the other node fails or is cut off, this must end within a few seconds.
    fn call(&self, to: &Peer, lane: Lane, request: Bytes) -> BoxFuture<'static, Result<Bytes, TransportError>>;

    /// Another node than the expected one has answered at this address. So the host name may have got another IP address
    /// meanwhile. Later calls must look it up again, and not use an open connection.
    fn reconnect(&self, _to: &Peer) {}
}

/// Answers requests of other nodes.
pub trait Service: Debug + Send + Sync + 'static {
    /// Answers one request. Errors are part of the answer. The transport drops the future if the caller has gone away.
    fn answer(&self, request: Bytes) -> BoxFuture<'static, Bytes>;
}

/// The [`Service`] of a node. It also answers before the node has started, so that a joining node can say that it
/// belongs to no cluster yet. All clones are the same service.
#[derive(Clone, Debug, Default)]
pub struct ServiceHandle {
    state: Arc<RwLock<State>>,
}

#[derive(Debug, Default)]
struct State {
    service: Option<Arc<dyn Service>>,
    /// The identity under which the node wants to create a cluster. Zero if it does not. While this is `None`, the node
    /// does not say that it belongs to no cluster. Otherwise, two nodes might create a cluster at the same time.
    bootstraps: Option<u128>,
}

impl ServiceHandle {
    /// Lets `service` answer from now on.
    pub(crate) fn open(&self, service: Arc<dyn Service>) {
        *self.state.write() = State { service: Some(service), bootstraps: None };
    }

    /// The node is looking for a cluster. If `identity` is not zero, it may create one under this identity.
    pub(crate) fn set_bootstraps(&self, identity: u128) {
        self.state.write().bootstraps = Some(identity);
    }
}

impl Service for ServiceHandle {
    fn answer(&self, request: Bytes) -> BoxFuture<'static, Bytes> {
        let (service, bootstraps) = {
            let state = self.state.read();
            (state.service.clone(), state.bootstraps)
        };
        match service {
            Some(service) => service.answer(request),
            None => Box::pin(std::future::ready(crate::net::wire::answer_before_start(&request, bootstraps))),
        }
    }
}
