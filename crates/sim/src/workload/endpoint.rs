//! The interface between clients and the cluster.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use willow_core::{Command, Outcome, Read, ReadOperation, ReadReply, Refusal, RequestId, Space};

use crate::history::{Answer, Micros};
use crate::time;

/// A command on its way to a node.
#[derive(Clone, Debug)]
pub struct Proposal {
    pub command: Command,
    /// Makes retries safe.
    pub request_id: Option<RequestId>,
    /// After this time, a waiting caller expects a "still waiting" response. It then resends the request.
    pub patience: Option<Duration>,
    /// Whether a proxy resets the connection when its client has the response.
    pub is_reset: bool,
    /// The node's response.
    pub written: Written,
}

impl Proposal {
    /// A command that is sent once, over a connection of its own.
    #[must_use]
    pub fn new(command: impl Into<Command>, request_id: Option<RequestId>) -> Self {
        let (patience, is_reset, written) = (None, false, Written::default());
        Self { command: command.into(), request_id, patience, is_reset, written }
    }
}

/// The last outcome that a node has written to the connection of a caller, and when. The caller may have disconnected before it
/// came. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Written(Arc<Mutex<Option<(Micros, Outcome)>>>);

impl Written {
    /// The node writes this outcome.
    pub fn set(&self, outcome: &Outcome) {
        *self.0.lock() = Some((time::now_us(), outcome.clone()));
    }

    /// The outcome, and when it was written.
    #[must_use]
    pub fn get(&self) -> Option<(Micros, Outcome)> {
        self.0.lock().clone()
    }
}

/// Why a call did not succeed.
#[derive(Clone, Debug, PartialEq)]
pub enum CallError {
    /// The machine rejected it.
    Refused(Refusal),
    /// It was not executed, and never will be.
    NotDone(String),
    /// It may have been executed, or may still be.
    Unknown(String),
    /// It is waiting, and has its position in the wait queue. The caller must resend the request.
    StillWaiting,
}

/// A read.
pub struct Look {
    /// The queue that it is about, if it is about one.
    pub queue: Option<String>,
    /// Reads from the space that has this queue.
    pub read: Box<dyn FnOnce(&Space) -> Looked + Send>,
    /// The same read as a request that a node routes.
    pub request: Read,
    /// Converts the reply to that request. `None` is a refusal.
    pub convert: Box<dyn FnOnce(Option<ReadReply>) -> Looked + Send>,
}

impl Look {
    pub(super) fn new<R>(queue: Option<&str>, read: R, convert: fn(Option<R::Reply>) -> Looked) -> Self
    where
        R: ReadOperation + Clone + Send + 'static,
    {
        Self {
            queue: queue.map(str::to_owned),
            request: read.clone().into(),
            read: Box::new(move |space| convert(space.read(&read).ok())),
            convert: Box::new(move |reply| convert(reply.and_then(R::reply))),
        }
    }
}

impl Debug for Look {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Look").field("queue", &self.queue).finish_non_exhaustive()
    }
}

/// The result of a read.
#[derive(Clone, Debug)]
pub struct Looked {
    pub answer: Answer,
    /// The start of the next page.
    pub next_page: Option<String>,
}

/// A space of a cluster, whose nodes clients can call.
pub trait Endpoint: Debug + Send + Sync + 'static {
    /// Number of nodes.
    fn nodes(&self) -> usize;

    /// Sends a command to a node. Dropping the future means disconnecting.
    fn propose(&self, node: usize, proposal: Proposal) -> BoxFuture<'static, Result<Outcome, CallError>>;

    /// Reads from a node. Also returns how often the node had been restarted.
    fn read(&self, node: usize, stale: bool, look: Look) -> BoxFuture<'static, Result<(Looked, u32), CallError>>;
}
