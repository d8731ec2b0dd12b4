//! The simulated network between the hosts.
//!
//! It behaves like TCP connections. If a request cannot get through, it is retransmitted for a while, and then fails as
//! undelivered. If a response cannot get back, the outcome is unknown. A crash of the other side is noticed immediately, but a
//! broken link only after a while. Raft messages between nodes can also arrive twice, late or in another order. Requests that
//! nodes forward for clients never arrive twice, because no connection does that.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{AbortHandle, Abortable, BoxFuture};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::{mpsc, oneshot};
use willow_node::{Lane, Peer, Service, ServiceHandle, Transport, TransportError};

use super::life::Life;
use crate::faults::{Latency, Shape};
use crate::history::Micros;
use crate::time;

/// Time after which a message that cannot get through is dropped.
const GIVE_UP_US: Micros = 1_500_000;
/// Time between two attempts of such a message.
const AGAIN_US: Micros = 50_000;
/// How often a long call checks whether its connection still exists.
const LOOK_US: Micros = 400_000;
/// If a link is broken for this long, its connections break.
const BREAKS_US: Micros = 2_000_000;

/// The network. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct Net(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    rng: StdRng,
    hosts: Vec<Listener>,
    by_addr: BTreeMap<String, usize>,
    /// The zone of each host.
    zones: Vec<usize>,
    /// Number of hosts at the start. The shapes of planned partitions refer to these.
    founders: usize,
    cuts: BTreeMap<u64, Cut>,
    latencies: BTreeMap<u64, Latency>,
    lossy: BTreeMap<u64, u32>,
    frozen: BTreeMap<usize, Micros>,
    next_fault: u64,
    messages: u64,
    hasher: DefaultHasher,
    /// Gets the number of each host to which a part of a snapshot is sent.
    snapshot_parts: Option<mpsc::UnboundedSender<usize>>,
}

/// A partition of the network.
#[derive(Debug)]
struct Cut {
    shape: Shape,
    /// The number of hosts that the shape refers to. A later host is on the side of an earlier one.
    hosts: usize,
    since_us: Micros,
}

impl State {
    /// The time that slow links add to a message.
    fn latency_us(&self, from: usize, to: usize) -> Micros {
        let applies = |latency: &&Latency| match latency.node {
            Some(node) => (from == node) != (to == node),
            None => self.zones.get(from) != self.zones.get(to),
        };
        self.latencies.values().filter(applies).map(|latency| latency.round_trip_us / 2).max().unwrap_or(0)
    }
}

/// A node that listens at an address.
#[derive(Clone, Debug)]
struct Listener {
    service: ServiceHandle,
    life: Life,
}

/// What happened to a message.
enum Fate {
    Arrives,
    /// No node is running there.
    NobodyThere,
    /// The message cannot get through.
    Lost,
}

impl Net {
    pub(super) fn new(seed: u64, founders: usize) -> Self {
        Self(Arc::new(Mutex::new(State {
            rng: StdRng::seed_from_u64(seed ^ 0x0e7),
            hosts: Vec::new(),
            by_addr: BTreeMap::new(),
            zones: Vec::new(),
            founders,
            cuts: BTreeMap::new(),
            latencies: BTreeMap::new(),
            lossy: BTreeMap::new(),
            frozen: BTreeMap::new(),
            next_fault: 0,
            messages: 0,
            hasher: DefaultHasher::new(),
            snapshot_parts: None,
        })))
    }

    /// Lets a node listen on a host.
    pub(super) fn listen(&self, host: usize, addr: &str, life: Life) -> ServiceHandle {
        let service = ServiceHandle::default();
        let listener = Listener { service: service.clone(), life };
        let mut state = self.0.lock();
        match state.hosts.get_mut(host) {
            Some(known) => *known = listener,
            None => state.hosts.push(listener),
        }
        // Nothing listens at its old address, unless another host has taken it.
        state.by_addr.retain(|_, listens| *listens != host);
        state.by_addr.insert(addr.to_owned(), host);
        service
    }

    /// The transport of a node.
    pub(super) fn transport(&self, host: usize, life: Life) -> Arc<dyn Transport> {
        Arc::new(Wire { net: self.clone(), host, life })
    }

    /// Starts a partition. Returns an id for ending it.
    pub(super) fn cut(&self, shape: Shape) -> u64 {
        let founders = self.0.lock().founders;
        self.cut_among(shape, founders)
    }

    /// Like [`Net::cut`], for a shape that refers to this number of hosts.
    pub(super) fn cut_among(&self, shape: Shape, hosts: usize) -> u64 {
        let mut state = self.0.lock();
        state.next_fault += 1;
        let name = state.next_fault;
        state.cuts.insert(name, Cut { shape, hosts, since_us: time::now_us() });
        name
    }

    /// Makes links slow. Returns an id for ending it.
    pub(super) fn delay(&self, latency: Latency) -> u64 {
        let mut state = self.0.lock();
        state.next_fault += 1;
        let name = state.next_fault;
        state.latencies.insert(name, latency);
        name
    }

    /// Connects the next host.
    pub(super) fn add_host(&self, zone: usize) {
        self.0.lock().zones.push(zone);
    }

    /// Starts to lose messages. Returns an id for ending it.
    pub(super) fn lose(&self, percent: u32) -> u64 {
        let mut state = self.0.lock();
        state.next_fault += 1;
        let name = state.next_fault;
        state.lossy.insert(name, percent);
        name
    }

    pub(super) fn mend(&self, name: u64) {
        let mut state = self.0.lock();
        state.cuts.remove(&name);
        state.lossy.remove(&name);
        state.latencies.remove(&name);
    }

    /// Blocks all messages to and from a host until this time.
    pub(super) fn freeze(&self, host: usize, until_us: Micros) {
        let mut state = self.0.lock();
        let until = state.frozen.entry(host).or_default();
        *until = until_us.max(*until);
    }

    pub(super) fn heal(&self) {
        let mut state = self.0.lock();
        state.cuts.clear();
        state.lossy.clear();
        state.latencies.clear();
        state.frozen.clear();
    }

    /// Waits while a host is blocked.
    pub(super) async fn thawed(&self, host: usize) {
        loop {
            let until_us = self.0.lock().frozen.get(&host).copied().unwrap_or(0);
            if until_us <= time::now_us() {
                return;
            }
            time::sleep_us((until_us - time::now_us()).min(100_000)).await;
        }
    }

    /// Reports from now on which host gets a part of a snapshot, each time that one arrives.
    pub(super) fn snapshot_parts(&self) -> mpsc::UnboundedReceiver<usize> {
        let (sender, parts) = mpsc::unbounded_channel();
        self.0.lock().snapshot_parts = Some(sender);
        parts
    }

    /// A hash of all messages so far, and their number.
    pub(super) fn trace(&self) -> (u64, u64) {
        let state = self.0.lock();
        (state.hasher.finish(), state.messages)
    }

    fn listener(&self, host: usize) -> Option<Listener> {
        self.0.lock().hosts.get(host).cloned()
    }

    /// Since when no message gets from one host to the other.
    fn cut_since_us(&self, from: usize, to: usize) -> Option<Micros> {
        let state = self.0.lock();
        let apart = |cut: &&Cut| !cut.shape.lets_through(from % cut.hosts, to % cut.hosts, cut.hosts);
        state.cuts.values().filter(apart).map(|cut| cut.since_us).min()
    }

    /// Sends a message. Returns when it has arrived, or when it is lost permanently.
    async fn travel(&self, from: usize, to: usize, lane: Lane, bytes: &Bytes) -> Fate {
        let (delay_us, is_lost) = {
            let mut state = self.0.lock();
            state.messages += 1;
            let State { rng, hasher, lossy, .. } = &mut *state;
            (time::now_us(), from, to, bytes).hash(hasher);
            let percent = lossy.values().copied().max().unwrap_or(0);
            let is_late = rng.random_range(0..100) < percent;
            let is_lost = rng.random_range(0..100) < percent;
            let delay_us = rng.random_range(100..1500) + if is_late { rng.random_range(0..400_000) } else { 0 };
            (delay_us + state.latency_us(from, to), is_lost)
        };
        time::sleep_us(delay_us).await;
        self.thawed(from).await;
        let give_up_us = time::now_us() + GIVE_UP_US;
        while self.cut_since_us(from, to).is_some() {
            if time::now_us() >= give_up_us {
                return Fate::Lost;
            }
            time::sleep_us(AGAIN_US).await;
        }
        if is_lost {
            if lane != Lane::Client {
                time::sleep_us(delay_us).await;
                return Fate::Lost;
            }
            // The connection sends it again.
            time::sleep_us(200_000).await;
        }
        self.thawed(to).await;
        match self.listener(to) {
            Some(listener) if !listener.life.is_over() => Fate::Arrives,
            _ => Fate::NobodyThere,
        }
    }

    /// Whether this Raft message arrives a second time.
    fn is_doubled(&self, lane: Lane) -> bool {
        let mut state = self.0.lock();
        let percent = state.lossy.values().copied().max().unwrap_or(0);
        lane != Lane::Client && state.rng.random_range(0..200) < percent
    }

    /// Returns when the connection between two hosts has broken.
    async fn broken(&self, from: usize, to: usize) {
        loop {
            time::sleep_us(LOOK_US).await;
            let since_us = self.cut_since_us(from, to).into_iter().chain(self.cut_since_us(to, from)).min();
            if since_us.is_some_and(|since_us| since_us + BREAKS_US <= time::now_us()) {
                return;
            }
        }
    }

    async fn call(
        self,
        from: usize,
        to: usize,
        addr: String,
        lane: Lane,
        request: Bytes,
    ) -> Result<Bytes, TransportError> {
        let unreachable = |reason: &str| TransportError::Unreachable { addr: addr.clone(), reason: reason.to_owned() };
        let broken = |reason: &str| TransportError::Broken { addr: addr.clone(), reason: reason.to_owned() };
        match self.travel(from, to, lane, &request).await {
            Fate::Arrives => {}
            Fate::NobodyThere => return Err(unreachable("nobody listens there")),
            Fate::Lost => return Err(unreachable("it does not answer")),
        }
        let Some(Listener { service, life }) = self.listener(to) else {
            return Err(unreachable("nobody listens there"));
        };
        if lane == Lane::Bulk
            && let Some(parts) = &self.0.lock().snapshot_parts
        {
            // The receiver may be gone.
            let _gone = parts.send(to);
        }
        if self.is_doubled(lane) {
            let (service, request, life) = (service.clone(), request.clone(), life.clone());
            let late_us = self.0.lock().rng.random_range(0..600_000);
            time::spawn(async move {
                time::sleep_us(late_us).await;
                let _unheard = life.run(async move { service.answer(request).await }).await;
            });
        }
        let answer = std::pin::pin!(life.run(async move { service.answer(request).await }));
        let cut = std::pin::pin!(self.broken(from, to));
        let answer = match futures_util::future::select(answer, cut).await {
            futures_util::future::Either::Left((Some(answer), _)) => answer,
            futures_util::future::Either::Left((None, _)) => return Err(broken("it went away")),
            futures_util::future::Either::Right(((), _)) => return Err(broken("it is silent")),
        };
        match self.travel(to, from, lane, &answer).await {
            Fate::Arrives => Ok(answer),
            Fate::NobodyThere | Fate::Lost => Err(broken("its answer did not come")),
        }
    }
}

/// Closes the connection when the caller goes away.
struct HangUp(AbortHandle);

impl Drop for HangUp {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The network interface of a node.
#[derive(Debug)]
struct Wire {
    net: Net,
    host: usize,
    life: Life,
}

impl Transport for Wire {
    fn call(&self, to: &Peer, lane: Lane, request: Bytes) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let (net, from, life, addr) = (self.net.clone(), self.host, self.life.clone(), to.addr.clone());
        let to = net.0.lock().by_addr.get(&addr).copied();
        Box::pin(async move {
            let unreachable =
                |reason: &str| Err(TransportError::Unreachable { addr: addr.clone(), reason: reason.to_owned() });
            let Some(to) = to else { return unreachable("no such host") };
            // A separate task, because messages continue to travel while the caller is paused. It ends when the caller
            // goes away.
            let (hang_up, registration) = AbortHandle::new_pair();
            let _hang_up = HangUp(hang_up);
            let (sender, answer) = oneshot::channel();
            time::spawn(async move {
                let called = Abortable::new(net.call(from, to, addr, lane, request), registration);
                if let Some(Ok(answer)) = life.bound(called).await {
                    let _gone = sender.send(answer);
                }
            });
            match answer.await {
                Ok(answer) => answer,
                // The remaining tasks of a crashed node get no more responses.
                Err(_over) => std::future::pending().await,
            }
        })
    }
}
