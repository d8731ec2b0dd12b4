//! The space `shop`, and a client for it that retries as the real ones do.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use openraft::Instant as _;
use openraft_rt_sim::SimInstant;
use parking_lot::Mutex;
use willow_core::limiter::{self, CreateRule, Increment, Limit, RuleMode};
use willow_core::locker::{self, Acquire, LockRequest, Mode};
use willow_core::partition::{PartitionError, PlanChange};
use willow_core::queue::{self, Delivery, Enqueue, NewItem};
use willow_core::{Command, Outcome, ReadOperation, Refusal, RequestId, SpaceNumber};
use willow_model::{Id, KeyValues, Origin, Value, ValueType};

use crate::testing::queue::{create, queue};
use crate::testing::{Cluster, sleep_ms};
use crate::{Caller, Node, Partitions, ProposeError, Proposed, SpaceRead};

/// Attempts of one call, with a pause of 100 ms after each.
const ATTEMPTS: usize = 600;

pub(super) struct Shop {
    pub(super) space: SpaceNumber,
    /// The nodes to which calls go, in turn.
    pub(super) nodes: Mutex<BTreeMap<u64, Node>>,
    calls: AtomicU64,
}

impl Shop {
    /// Not partitioned yet. It has the queue `builds`.
    pub(super) async fn create(cluster: &Cluster) -> Self {
        let space = cluster.node(1).create_space("shop", None).await.expect("a space").space;
        let nodes = Mutex::new(cluster.running().map(|node| (node.id().0, node.clone())).collect());
        let shop = Self { space, nodes, calls: AtomicU64::default() };
        shop.run(create()).await;
        shop
    }

    fn next(&self) -> u64 {
        self.calls.fetch_add(1, Ordering::Relaxed)
    }

    async fn retry<T>(
        &self,
        call: impl for<'a> Fn(&'a Node) -> BoxFuture<'a, Result<T, ProposeError>>,
    ) -> Result<T, Refusal> {
        let mut last = None;
        for _ in 0..ATTEMPTS {
            while self.nodes.lock().is_empty() {
                sleep_ms(100).await;
            }
            let nodes: Vec<_> = self.nodes.lock().values().cloned().collect();
            let node = nodes.iter().cycle().nth(self.next() as usize % 997).cloned().expect("a node runs");
            drop(nodes);
            let crashed = async {
                while self.nodes.lock().contains_key(&node.id().0) {
                    sleep_ms(200).await;
                }
            };
            tokio::select! {
                biased;
                () = crashed => {}
                answer = call(&node) => match answer {
                    Ok(answer) => return Ok(answer),
                    Err(error @ ProposeError::Refused(Refusal::Partition(PartitionError::StaleMap | PartitionError::Paused))) => last = Some(error),
                    Err(ProposeError::Refused(refusal)) => return Err(refusal),
                    Err(error) => last = Some(error),
                }
            }
            sleep_ms(100).await;
        }
        panic!("no answer: {last:?}");
    }

    pub(super) async fn try_run(&self, command: impl Into<Command>) -> Result<Outcome, Refusal> {
        self.try_run_as(&self.next().to_string(), command).await
    }

    pub(super) async fn try_run_as(&self, request: &str, command: impl Into<Command>) -> Result<Outcome, Refusal> {
        let (space, command, request) = (self.space, command.into(), RequestId::new(request));
        self.retry(|node| {
            let proposing = node.propose_in(space, command.clone(), request, Caller::default());
            Box::pin(async move { proposing.await?.outcome().await })
        })
        .await
    }

    /// Like a request with `Prefer: wait`. `None` if it still waits after that time.
    pub(super) async fn wait_as(&self, request: &str, command: &Command, patience_ms: u64) -> Option<Outcome> {
        self.try_wait_as(request, command, patience_ms)
            .await
            .unwrap_or_else(|refusal| panic!("{refusal:?}: {command:?}"))
    }

    pub(super) async fn try_wait_as(
        &self,
        request: &str,
        command: &Command,
        patience_ms: u64,
    ) -> Result<Option<Outcome>, Refusal> {
        let (space, request) = (self.space, RequestId::new(request));
        let answer = self.retry(|node| {
            let proposing = node.propose_in(space, command.clone(), request, Caller::default());
            Box::pin(async move {
                let (outcome, receipt) = match proposing.await? {
                    Proposed::Done(outcome, receipt) => (outcome, receipt),
                    Proposed::Waiting(pending) => {
                        match pending.within(Duration::from_millis(patience_ms), std::future::pending()).await {
                            Some(answer) => answer?,
                            None => return Ok(None),
                        }
                    }
                };
                receipt.received();
                Ok(Some(outcome))
            })
        });
        answer.await
    }

    pub(super) async fn run(&self, command: impl Into<Command>) -> Outcome {
        let command = command.into();
        self.try_run(command.clone()).await.unwrap_or_else(|refusal| panic!("{refusal:?}: {command:?}"))
    }

    pub(super) async fn read<R: ReadOperation>(&self, read: R) -> R::Reply {
        let read = SpaceRead { space: self.space, read: read.into(), seed: self.next(), is_stale: false };
        let reply = self.retry(|node| {
            let reading = node.read_in(read.clone());
            Box::pin(async move { Ok(reading.await.map_err(|_| PartitionError::Paused)??) })
        });
        R::reply(reply.await.expect("it is not refused")).expect("the reply fits")
    }

    /// Changes the plan, and waits until the space has followed it.
    pub(super) async fn change(&self, change: PlanChange) -> Partitions {
        self.retry(|node| node.change_partitions(self.space, change.clone(), None))
            .await
            .expect("the change is accepted");
        self.settled().await
    }

    pub(super) async fn settled(&self) -> Partitions {
        let mut last = None;
        for _ in 0..ATTEMPTS {
            let partitions =
                self.retry(|node| node.partitions(self.space, false)).await.expect("a map").expect("a map");
            if partitions.percent_done.is_none() {
                return partitions;
            }
            last = Some(partitions);
            sleep_ms(300).await;
        }
        panic!("it still scales: {last:?}");
    }

    /// Crashes a node, and sends it no more calls.
    pub(super) async fn crash(&self, cluster: &mut Cluster, id: u64) {
        let node = self.nodes.lock().remove(&id).expect("it runs");
        cluster.crash(id as usize - 1);
        node.inner.running.end().await;
    }

    pub(super) async fn restart(&self, cluster: &mut Cluster, id: u64) {
        cluster.start(id as usize - 1).await;
        self.nodes.lock().insert(id, cluster.node(id).clone());
    }

    /// Whether a tenant gets a new lock within this time.
    pub(super) async fn serves(&self, tenant: u32, within_ms: u64) -> bool {
        tokio::select! {
            biased;
            _ = self.run(lock(tenant, 1_000 + self.next() as u32, 0)) => true,
            () = sleep_ms(within_ms) => false,
        }
    }

    /// The number of an item, after a check of all its bytes.
    pub(super) async fn number_of(&self, delivery: &Delivery) -> u32 {
        let mut data = delivery.data.clone();
        if let Some(payload) = delivery.payload {
            let loaded = self.retry(|node| {
                let loading = node.load_payloads(&[payload]);
                Box::pin(async move { Ok(loading.await.remove(0).map_err(|_| PartitionError::Paused)?) })
            });
            data = loaded.await.expect("it is stored");
        }
        let number = u32::from_be_bytes(*data.first_chunk().expect("a number"));
        assert_eq!(*data, *data_of(number));
        number
    }
}

pub(super) async fn partitioned(nodes: u64, partitions: u32) -> (Cluster, Shop) {
    let cluster = Cluster::of(nodes).await;
    let shop = Shop::create(&cluster).await;
    shop.change(resize(partitions)).await;
    (cluster, shop)
}

/// The seeds of a random test: so many from 0, unless `PARTITION_SEEDS` and `FIRST_PARTITION_SEED` name others.
pub(super) fn seeds(usual: u64) -> std::ops::Range<u64> {
    let number = |name| std::env::var(name).ok().map(|text| text.parse().expect("a number"));
    let first = number("FIRST_PARTITION_SEED").unwrap_or(0);
    first..first + number("PARTITION_SEEDS").unwrap_or(usual)
}

pub(super) fn now_ms() -> u128 {
    SimInstant::now().elapsed_since_start().as_millis()
}

/// Crashes a node, and sends no more calls to it.
pub(super) async fn crash(cluster: &mut Cluster, shop: &Shop, id: u64) {
    let node = shop.nodes.lock().remove(&id).expect("it runs");
    node.inner.running.end().await;
    drop(node);
    cluster.crash(id as usize - 1);
}

pub(super) fn key_values(text: &str) -> KeyValues {
    KeyValues::parse(Origin::User, text).expect("well-formed")
}

pub(super) fn resize(partitions: u32) -> PlanChange {
    PlanChange::Resize { key: "tenant".parse().expect("a key"), partitions }
}

pub(super) fn value(tenant: u32) -> Value {
    Value::parse_as(&format!("t{tenant}"), ValueType::String).expect("a string")
}

pub(super) fn isolate(tenant: u32) -> PlanChange {
    PlanChange::Isolate { value: value(tenant), nodes: Vec::new() }
}

pub(super) fn lock(tenant: u32, name: u32, wait_ms: u64) -> Acquire {
    let locks =
        vec![LockRequest { key_values: key_values(&format!("tenant=t{tenant} name={name}")), mode: Mode::Exclusive }];
    Acquire { locks, session: None, ttl_ms: Some(3_600_000), wait_ms, owner: None, within: Box::default() }
}

pub(super) fn release_lock(held: &Outcome) -> locker::EndSession {
    let Outcome::Lock(locker::Outcome::Acquired(acquired)) = held else { panic!("{held:?}") };
    locker::EndSession { session: acquired.session }
}

/// A global limit on all items and holds of this module.
pub(super) fn global(limit: Limit) -> CreateRule {
    let key_values = key_values("pool=all");
    CreateRule {
        name: "global".into(),
        key_values,
        limit,
        mode: RuleMode::default(),
        zone: None,
        beside: false,
        unit: None,
        anchor: None,
        owner: None,
        spans_queues: false,
        flow: Default::default(),
    }
}

fn in_pool(tenant: u32) -> KeyValues {
    key_values(&format!("tenant=t{tenant} pool=all"))
}

pub(super) fn hold(tenant: u32, wait_ms: u64) -> Increment {
    let (owner, within, costs) = Default::default();
    Increment { key_values: in_pool(tenant), amount: 1, hold_ttl_ms: Some(3_600_000), wait_ms, owner, within, costs }
}

pub(super) fn release_hold(held: &Outcome) -> limiter::ReleaseHold {
    let Outcome::Limit(limiter::Outcome::Incremented(done)) = held else { panic!("{held:?}") };
    let hold: Id = done.hold.as_ref().expect("a hold").id;
    limiter::ReleaseHold { hold, used: Default::default(), feedback: None }
}

/// Every tenth item is large enough for the payload store.
fn data_of(number: u32) -> Vec<u8> {
    number.to_be_bytes().repeat(if number.is_multiple_of(10) { 1_100 } else { 1 })
}

/// Items by their tenant and number.
pub(super) fn enqueue(items: impl IntoIterator<Item = (u32, u32)>) -> Enqueue {
    let item = |(tenant, number)| NewItem::new(in_pool(tenant), data_of(number).into(), "text/plain");
    Enqueue { queue: queue(), items: items.into_iter().map(item).collect() }
}

pub(super) fn deliveries(outcome: Outcome) -> Vec<Delivery> {
    let Outcome::Queue(queue::Outcome::Dequeued(deliveries)) = outcome else { panic!("{outcome:?}") };
    deliveries
}

pub(super) fn ack(delivery: &Delivery) -> queue::Ack {
    queue::Ack { queue: queue(), items: vec![queue::Delivered { item: delivery.item, token: delivery.token }] }
}

/// A rate limit on checks, with a window of an hour.
pub(super) fn rate(name: &str, pattern: &str, limit: u64) -> CreateRule {
    let key_values = KeyValues::parse(Origin::Pattern, pattern).expect("well-formed");
    CreateRule { name: name.into(), key_values, ..global(Limit::new(Some(limit), Some(3_600_000))) }
}

/// Both of its entries have `via=gateway` and the tenant.
pub(super) fn check(tenant: u32) -> limiter::Check {
    let entry = |more| limiter::CheckEntry {
        key_values: key_values(&format!("via=gateway tenant=t{tenant}{more}")),
        amount: 1,
        costs: Default::default(),
        is_used: false,
    };
    limiter::Check {
        entries: ["", " user=a"].map(entry).into(),
        bound: limiter::WindowBound { max_bytes: u64::MAX, fails_open: false },
    }
}

pub(super) fn passed(outcome: &Outcome) -> bool {
    let Outcome::Limit(limiter::Outcome::Checked(checked)) = outcome else { panic!("{outcome:?}") };
    checked.is_allowed()
}
