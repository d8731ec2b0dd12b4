//! The cluster's interface for clients.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use willow_core::limiter::Selector;
use willow_core::partition::PartitionError;
use willow_core::queue::GetQueue;
use willow_core::space_list::QueueOfSpace;
use willow_core::{Outcome, Read, ReadReply, Refusal, Space, SpaceNumber};
use willow_model::bugs::{self, Bug};
use willow_node::{Caller, Node, ProposeError, Proposed, SpaceRead};

use super::damage::Counted;
use super::host::Host;
use super::life::Life;
use super::net::Net;
use crate::time;
use crate::workload::{CallError, Endpoint, Look, Looked, Proposal};

/// The time for a message between a client and a node.
const HOP_US: u64 = 300;
/// How soon after a response some proxies reset their connection.
const RESET_US: u64 = 20_000;

/// All hosts, and one space of the cluster. Clones share the hosts.
#[derive(Clone, Debug)]
pub(super) struct World {
    pub(super) space: SpaceNumber,
    /// Whether the space is or will be partitioned. Then no single replica can answer a read.
    pub(super) is_partitioned: bool,
    pub(super) net: Net,
    pub(super) damages: Counted,
    /// What nodes have done wrong towards their operator.
    pub(super) complaints: Arc<Mutex<Vec<String>>>,
    hosts: Arc<Mutex<Vec<Host>>>,
    numbers: Arc<AtomicU64>,
}

impl World {
    pub(super) fn new(net: Net) -> Self {
        Self {
            space: SpaceNumber::DEFAULT,
            is_partitioned: false,
            net,
            damages: Counted::default(),
            complaints: Arc::default(),
            hosts: Arc::default(),
            numbers: Arc::default(),
        }
    }

    pub(super) fn complain(&self, what: String) {
        self.complaints.lock().push(what);
    }

    /// The same cluster, for calls in another space.
    pub(super) fn in_space(&self, space: SpaceNumber) -> Self {
        Self { space, is_partitioned: false, ..self.clone() }
    }

    /// A number that is unique in the run.
    pub(super) fn next_number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }

    /// Sends a linearizable read to a node, which routes it.
    pub(super) async fn route_read(&self, place: usize, read: Read) -> Result<(ReadReply, u32), CallError> {
        let (node, life) = self.reach(place).await?;
        let read = SpaceRead { space: self.space, read, seed: 0, is_stale: false };
        let reply = life.run(async move { node.read_in(read).await }).await;
        self.hop(place).await;
        match reply.ok_or_else(|| CallError::NotDone("the node went away".to_owned()))? {
            Ok(Ok(reply)) => Ok((reply, life.number)),
            Ok(Err(refusal)) if is_transient(&refusal) => Err(CallError::NotDone(refusal.to_string())),
            Ok(Err(refusal)) => Err(CallError::Refused(refusal)),
            Err(error) => Err(CallError::NotDone(error.to_string())),
        }
    }

    pub(super) fn add(&self, host: Host) {
        self.hosts.lock().push(host);
    }

    pub(super) fn hosts(&self) -> Vec<Host> {
        self.hosts.lock().clone()
    }

    /// The hosts that belong to the cluster.
    pub(super) fn members(&self) -> Vec<Host> {
        self.hosts.lock().iter().filter(|host| !host.is_retired()).cloned().collect()
    }

    pub(super) fn host(&self, place: usize) -> Option<Host> {
        self.hosts.lock().get(place).cloned()
    }

    /// Waits for the time of a message between a client and a node.
    async fn hop(&self, place: usize) {
        time::sleep_us(HOP_US).await;
        self.net.thawed(place).await;
    }

    /// Sends a request to a node, and returns the node that is found there.
    async fn reach(&self, place: usize) -> Result<(Node, Life), CallError> {
        let host = self.host(place);
        self.hop(place).await;
        let found = host.and_then(|host| host.node());
        found.ok_or_else(|| CallError::NotDone("nobody listens there".to_owned()))
    }
}

impl Endpoint for World {
    fn nodes(&self) -> usize {
        self.hosts.lock().len()
    }

    fn propose(&self, node: usize, proposal: Proposal) -> BoxFuture<'static, Result<Outcome, CallError>> {
        let world = self.clone();
        let Proposal { command, request_id, patience, is_reset, written } = proposal;
        Box::pin(async move {
            let (running, life) = world.reach(node).await?;
            let gone = || CallError::Unknown("the node went away".to_owned());
            let space = world.space;
            let proposed = life.run(async move {
                match running.propose_in(space, command, request_id, Caller::default()).await? {
                    Proposed::Done(outcome, receipt) => Ok(Some((outcome, receipt))),
                    Proposed::Waiting(waiting) => match patience {
                        Some(patience) => waiting.within(patience, std::future::pending()).await.transpose(),
                        None => waiting.await.map(Some),
                    },
                }
            });
            // The node writes its response. If the caller disconnects after that, the response counts as received anyway.
            let answer = match proposed.await.ok_or_else(gone)? {
                Ok(Some((outcome, receipt))) => {
                    written.set(&outcome);
                    if is_reset && bugs::is_on(Bug::ResetMeansUnread) {
                        time::spawn(async move {
                            time::sleep_us(RESET_US).await;
                            drop(receipt);
                        });
                    } else {
                        receipt.received();
                    }
                    Ok(outcome)
                }
                Ok(None) => Err(CallError::StillWaiting),
                Err(error) => Err(call_error(error)),
            };
            world.hop(node).await;
            if life.is_over() { Err(gone()) } else { answer }
        })
    }

    fn read(&self, node: usize, stale: bool, look: Look) -> BoxFuture<'static, Result<(Looked, u32), CallError>> {
        let world = self.clone();
        Box::pin(async move {
            if world.is_partitioned {
                return match world.route_read(node, look.request).await {
                    Ok((reply, life)) => Ok(((look.convert)(Some(reply)), life)),
                    Err(CallError::Refused(Refusal::NoSuchSpace)) => {
                        Err(CallError::NotDone("the node does not have the data".to_owned()))
                    }
                    Err(CallError::Refused(_)) => Ok(((look.convert)(None), 0)),
                    Err(error) => Err(error),
                };
            }
            let (running, life) = world.reach(node).await?;
            let gone = || CallError::NotDone("the node went away".to_owned());
            let space = world.space;
            let read = life.run(async move {
                let Look { queue, read, .. } = look;
                let queue = queue.map(|queue| QueueOfSpace { space, queue: queue.into() });
                let space = queue.as_ref().map_or(space, |queue| running.space_of_queue(queue));
                // The node may not know yet that the queue has moved.
                let has_moved = |space: &Space| {
                    let found = queue.map(|queue| space.read(&GetQueue { queue: Selector::Name(queue.queue) }));
                    matches!(found, Some(Err(Refusal::QueueMoved { .. })))
                };
                let read = |space: &Space| if has_moved(space) { None } else { Some(read(space)) };
                running.read_space(space, stale, read).await.map(Option::flatten)
            });
            let read = read.await.ok_or_else(gone)?;
            let looked = read.map_err(|error| CallError::NotDone(error.to_string()))?;
            let looked = looked.ok_or_else(|| CallError::NotDone("the node does not have the data".to_owned()))?;
            world.hop(node).await;
            if life.is_over() { Err(gone()) } else { Ok((looked, life.number)) }
        })
    }
}

/// Whether the server tells clients to retry after this refusal.
const fn is_transient(refusal: &Refusal) -> bool {
    matches!(refusal, Refusal::Partition(PartitionError::StaleMap | PartitionError::Paused))
}

/// Trusts the node's report about whether the call was executed.
fn call_error(error: ProposeError) -> CallError {
    match error {
        // A call that has waited gets this, too, and loses its position.
        ProposeError::Refused(refusal) if is_transient(&refusal) => CallError::Unknown(refusal.to_string()),
        ProposeError::Refused(refusal) => CallError::Refused(refusal),
        ProposeError::OutcomeUnknown { reason } => CallError::Unknown(reason),
        error @ ProposeError::NoQuorum { .. } => CallError::Unknown(error.to_string()),
        ProposeError::ShuttingDown => CallError::Unknown("shutting down".to_owned()),
        error @ (ProposeError::Overloaded { .. }
        | ProposeError::Unavailable(_)
        | ProposeError::NotLeader { .. }
        | ProposeError::TooLarge { .. }) => CallError::NotDone(error.to_string()),
    }
}
