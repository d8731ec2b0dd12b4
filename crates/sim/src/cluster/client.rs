//! A client for probes. It retries like the real clients, and its calls are in no history: a probe knows the right response.

use std::fmt::{Debug, Display};

use willow_core::limiter::{Costs, Increment, Selector};
use willow_core::locker::{Acquire, LockRequest, Mode};
use willow_core::queue::{CreateQueue, Enqueue, ItemOptions, NewItem, QueueConfig};
use willow_core::{Operation, ReadOperation, Refusal, RequestId};
use willow_model::{Id, KeyValues};
use willow_node::{Node, Partitions};

use super::endpoint::World;
use crate::history::{Broken, Micros, Property};
use crate::time;
use crate::workload::{self, CallError, Endpoint, PROBE, Proposal, Recorder, TENANT};

/// The queue of the probes.
const QUEUE: &str = "jobs";
/// How long one attempt may take. No probe asks to wait longer than [`WAIT_MS`].
const ATTEMPT_US: Micros = 7_000_000;
pub(super) const WAIT_MS: u64 = 5_000;
/// How long a call is retried. This is longer than the random faults last.
const STAMINA_US: Micros = 60_000_000;
const PAUSE_US: Micros = 100_000;

/// The result of a probe, or of one of its steps.
pub(super) type Verdict<T = ()> = Result<T, Broken>;

/// Records the violation that a probe has found, if any.
pub(super) fn record(recorder: &Recorder, verdict: Verdict) {
    recorder.facts(|facts| facts.broken.extend(verdict.err()));
}

/// A client of one space.
#[derive(Clone, Debug)]
pub(super) struct Client {
    pub(super) world: World,
    /// What is violated if a call fails.
    property: Property,
}

/// The response to a call that may have been retried.
#[derive(Debug)]
pub(super) struct Response<T> {
    pub(super) reply: Result<T, Refusal>,
    /// The number of earlier attempts whose outcome is unknown.
    pub(super) unknown: u64,
}

impl Client {
    pub(super) fn new(world: &World, property: Property) -> Self {
        Self { world: world.clone(), property }
    }

    /// The same client, for a probe of another property.
    pub(super) fn probing(&self, property: Property) -> Self {
        Self::new(&self.world, property)
    }

    pub(super) fn broken(&self, what: impl Display) -> Broken {
        Broken { property: self.property, what: format!("at {} us: {what}", time::now_us()) }
    }

    pub(super) fn ensure(&self, holds: bool, what: impl FnOnce() -> String) -> Verdict {
        if holds { Ok(()) } else { Err(self.broken(what())) }
    }

    pub(super) fn new_request(&self) -> Option<RequestId> {
        RequestId::new(&format!("probe-{}", self.world.next_number()))
    }

    /// Some host. Those of successive calls differ, and follow no pattern that a retry could get stuck in.
    pub(super) fn any_place(&self) -> usize {
        (self.world.next_number().wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as usize % self.world.nodes()
    }

    /// Sends a command once.
    pub(super) async fn attempt<O: Operation>(
        &self,
        place: usize,
        request: Option<RequestId>,
        operation: O,
    ) -> Result<O::Reply, CallError> {
        let proposed = self.world.propose(place, Proposal::new(operation, request));
        let outcome = time::within_us(ATTEMPT_US, proposed).await.ok_or_else(timed_out)??;
        Ok(O::reply(outcome).expect("a command has its own reply"))
    }

    /// Sends a command until a node responds.
    pub(super) async fn send<O: Operation + Clone>(
        &self,
        request: Option<RequestId>,
        operation: O,
    ) -> Verdict<Response<O::Reply>> {
        let (give_up_us, mut unknown) = (time::now_us() + STAMINA_US, 0);
        loop {
            let error = match self.attempt(self.any_place(), request, operation.clone()).await {
                Ok(reply) => return Ok(Response { reply: Ok(reply), unknown }),
                Err(CallError::Refused(refusal)) if is_final(&refusal) => {
                    return Ok(Response { reply: Err(refusal), unknown });
                }
                Err(error) => error,
            };
            unknown += u64::from(matches!(error, CallError::Unknown(_)));
            self.ensure(time::now_us() < give_up_us, || format!("no response to {}: {error:?}", name_of::<O>()))?;
            time::sleep_us(PAUSE_US).await;
        }
    }

    /// Executes a command that must not be refused.
    pub(super) async fn run<O: Operation + Clone>(&self, operation: O) -> Verdict<O::Reply> {
        let reply = self.send(self.new_request(), operation).await?.reply;
        reply.map_err(|refusal| self.broken(format!("{} is refused: {refusal}", name_of::<O>())))
    }

    /// Takes a lock that must be free. Returns its fencing token.
    pub(super) async fn lock(&self, tenant: &str, probe: &str, ttl_ms: u64) -> Verdict<u64> {
        let acquired = self.run(acquire(tenant, probe, ttl_ms)).await?;
        acquired.locks.first().map(|grant| grant.token.0).ok_or_else(|| self.broken("there is no grant"))
    }

    /// Enqueues an item that must not be refused. Returns its id.
    pub(super) async fn enqueue(&self, item: NewItem) -> Verdict<Id> {
        match self.run(Enqueue { queue: queue(), items: vec![item] }).await?.pop() {
            Some(Ok(enqueued)) => Ok(enqueued.item),
            other => Err(self.broken(format!("an item is refused: {other:?}"))),
        }
    }

    /// Reads until a node responds.
    pub(super) async fn try_read<R: ReadOperation + Clone>(&self, read: R) -> Verdict<Result<R::Reply, Refusal>> {
        let give_up_us = time::now_us() + STAMINA_US;
        loop {
            let reading = self.world.route_read(self.any_place(), read.clone().into());
            let error = match time::within_us(ATTEMPT_US, reading).await.unwrap_or_else(|| Err(timed_out())) {
                Ok((reply, _)) => return Ok(Ok(R::reply(reply).expect("a read has its own reply"))),
                Err(CallError::Refused(refusal)) if is_final(&refusal) => return Ok(Err(refusal)),
                Err(error) => error,
            };
            self.ensure(time::now_us() < give_up_us, || format!("no response to {}: {error:?}", name_of::<R>()))?;
            time::sleep_us(PAUSE_US).await;
        }
    }

    /// Executes a read that must not be refused.
    pub(super) async fn read<R: ReadOperation + Clone>(&self, read: R) -> Verdict<R::Reply> {
        self.try_read(read).await?.map_err(|refusal| self.broken(format!("{} is refused: {refusal}", name_of::<R>())))
    }

    /// Does what an operator does, at one node after the other, until it succeeds.
    pub(super) async fn at_any_node<T, E, F>(&self, what: &str, call: impl Fn(Node) -> F) -> Verdict<T>
    where
        T: Send,
        E: Debug + Send,
        F: Future<Output = Result<T, E>> + Send + 'static,
    {
        let (give_up_us, mut last) = (time::now_us() + STAMINA_US, None);
        while time::now_us() < give_up_us {
            if let Some((node, life)) = self.world.host(self.any_place()).and_then(|host| host.node()) {
                match time::within_us(2 * ATTEMPT_US, life.run(call(node))).await.flatten() {
                    Some(Ok(done)) => return Ok(done),
                    Some(Err(error)) => last = Some(error),
                    None => {}
                }
            }
            time::sleep_us(PAUSE_US).await;
        }
        Err(self.broken(format!("{what} does not succeed: {last:?}")))
    }

    /// `None` if the space has no partitions.
    pub(super) async fn partitions(&self) -> Verdict<Option<Partitions>> {
        let space = self.world.space;
        self.at_any_node("reading the partitions", move |node| async move { node.partitions(space, false).await }).await
    }
}

/// The server sends the other refusals with codes that clients retry: the node has not heard yet that the version of the log has
/// risen, or where a space or a queue is now. Or access control was enabled during a wait.
const fn is_final(refusal: &Refusal) -> bool {
    !matches!(
        refusal,
        Refusal::NodeTooOld { .. } | Refusal::SpaceMoved { .. } | Refusal::QueueMoved { .. } | Refusal::RightsChanged
    )
}

fn timed_out() -> CallError {
    CallError::Unknown("timed out".to_owned())
}

fn name_of<T>() -> &'static str {
    std::any::type_name::<T>().rsplit("::").next().unwrap_or_default()
}

/// The key values of a resource of the probe `probe`.
pub(super) fn key_values(tenant: &str, probe: &str) -> KeyValues {
    KeyValues::user([(TENANT, tenant), (PROBE, probe)]).expect("short names are valid key values")
}

pub(super) fn acquire(tenant: &str, probe: &str, ttl_ms: u64) -> Acquire {
    let locks = vec![LockRequest { key_values: key_values(tenant, probe), mode: Mode::Exclusive }];
    Acquire { locks, session: None, ttl_ms: Some(ttl_ms), wait_ms: 0, owner: None, within: Box::default() }
}

/// Adds 1 permanently.
pub(super) fn increment(tenant: &str, probe: &str) -> Increment {
    let (key_values, within) = (key_values(tenant, probe), Box::default());
    Increment { key_values, amount: 1, hold_ttl_ms: None, wait_ms: 0, owner: None, within, costs: Costs::NONE }
}

pub(super) fn item(tenant: &str, probe: &str, data: &str) -> NewItem {
    NewItem::new(key_values(tenant, probe), data.as_bytes().into(), "text/plain")
}

pub(super) fn queue() -> Selector {
    Selector::Name(QUEUE.into())
}

/// Creates [`queue`]. It keeps results, and retries items for ever.
pub(super) fn create_queue() -> CreateQueue {
    let defaults = ItemOptions { max_attempts: None, ..workload::defaults() };
    let config = QueueConfig {
        max_bytes: None,
        keep_results_ms: Some(600_000),
        max_items: None,
        max_dead_letters: 100,
        defaults,
        keep_records_ms: None,
        max_record_bytes: None,
        metric_keys: None,
        on_failure: None,
    };
    CreateQueue { name: QUEUE.into(), key_values: None, config }
}
