//! Does the steps of a scenario with the Rust client.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use serde::Deserialize;
use serde_json::{Value, json};
use tokio::{
    sync::{Mutex, Notify},
    task::{JoinHandle, JoinSet},
    time::sleep,
};
use willow_api::{
    Costs,
    check::{CheckEntry, CheckRequest},
    item::{DequeueRequest, EnqueueBatchRequest, EnqueueRequest, EnqueueResult, NewItem, RawJson},
    limiter::{CreateRuleRequest, Limit},
    queue::{Backoff, CreateQueueRequest, ItemDefaults},
};
use willow_client::{Client, Error, HoldGuard, Item, LockGuard, LockOptions, WorkEnd};
use willow_harness::Cluster;
use willow_model::KeyValues;
use willow_query::Query;

use crate::conformance::{proxy::Proxy, seen};

/// The lease of a hold.
const HOLD_LEASE: Duration = Duration::from_secs(30);
/// The pause between two checks.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long a worker waits for an item in one call.
const WORKER_WAIT_MS: u64 = 60_000;

/// A step of a scenario. Which arguments it has depends on the action.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Step {
    #[serde(rename = "do")]
    pub(crate) action: String,
    #[serde(rename = "as")]
    pub(crate) name: String,
    in_background: bool,
    see: Value,
    key_values: Option<KeyValues>,
    owner: Option<String>,
    wait_ms: u64,
    lease_ms: u64,
    waiting: u64,
    #[serde(rename = "name")]
    rule: String,
    limit: Option<u64>,
    per_ms: Option<u64>,
    sets: Vec<KeyValues>,
    amount: Option<u64>,
    calls: usize,
    queue: String,
    retry_at_once: bool,
    items: Value,
    query: String,
    fail: Vec<Value>,
    ms: u64,
    bytes: usize,
    concurrency: usize,
    prefetch: usize,
}

pub(crate) struct Driver {
    client: Client,
    proxies: Vec<Proxy>,
    cluster: Mutex<Option<Cluster>>,
    locks: Mutex<BTreeMap<String, LockGuard>>,
    holds: Mutex<BTreeMap<String, HoldGuard>>,
    running: Mutex<BTreeMap<String, JoinHandle<Value>>>,
}

impl Driver {
    pub(crate) fn new(client: Client, proxies: Vec<Proxy>, cluster: Option<Cluster>) -> Self {
        let (locks, holds, running) = (Mutex::default(), Mutex::default(), Mutex::default());
        Self { client, proxies, cluster: Mutex::new(cluster), locks, holds, running }
    }

    /// Does a step, and compares its result with what is expected.
    pub(crate) async fn step(self: &Arc<Self>, step: &Step) -> Result<(), String> {
        if step.in_background {
            let (driver, step) = (Arc::clone(self), step.clone());
            let name = step.name.clone();
            let running = tokio::spawn(async move { driver.result(&step).await });
            self.running.lock().await.insert(name, running);
            return Ok(());
        }
        seen::compare(&self.result(step).await, &step.see)
    }

    async fn result(&self, step: &Step) -> Value {
        // Boxed, because the future has all actions in it.
        Box::pin(self.act(step)).await.unwrap_or_else(|error| seen::failed(&error))
    }

    async fn act(&self, step: &Step) -> Result<Value, Error> {
        match step.action.as_str() {
            "await" => {
                let running = self.running.lock().await.remove(&step.name).expect("a step in the background");
                return Ok(running.await.expect("it ends"));
            }
            "give_up" => {
                self.running.lock().await.remove(&step.name).expect("a step in the background").abort();
            }
            "pause" => sleep(Duration::from_millis(step.ms)).await,
            "lose_reply" => {
                self.proxies.iter().for_each(|proxy| proxy.faults.loses_reply.store(true, Ordering::Relaxed));
            }
            "delay_replies" => self.proxies[0].faults.delay_ms.store(step.ms, Ordering::Relaxed),
            "fill_disk" => self.proxies[0].faults.is_disk_full.store(true, Ordering::Relaxed),
            "traffic" => {
                let faults = &self.proxies[0].faults;
                let batched = faults.saw_batch.swap(false, Ordering::Relaxed);
                let too_large = faults.saw_too_large.swap(false, Ordering::Relaxed);
                return Ok(json!({"batched": batched, "too_large": too_large}));
            }
            "kill_leader" => self.kill_leader().await,
            "lock" | "unlock" | "take_away" | "wait_until_lost" | "wait_for_line" => return self.lock(step).await,
            "create_rule" | "hold" | "release" => return self.limit(step).await,
            "check" => return self.check(step).await,
            "check_each" => return self.check_each(step).await,
            _ => return self.queue(step).await,
        }
        Ok(Value::Null)
    }

    async fn kill_leader(&self) {
        let mut cluster = self.cluster.lock().await;
        let cluster = cluster.as_mut().expect("a scenario with several nodes");
        tokio::task::block_in_place(|| {
            let leader = cluster.leader().expect("a leader");
            cluster.node(leader).kill().expect("it runs");
        });
    }

    async fn lock(&self, step: &Step) -> Result<Value, Error> {
        if step.action == "lock" {
            let mut options = LockOptions { owner: step.owner.clone(), ..LockOptions::default() };
            options.wait = Duration::from_millis(step.wait_ms);
            if step.lease_ms > 0 {
                options.ttl = Duration::from_millis(step.lease_ms);
            }
            let guard = self.client.lock(key_values(step), options).await?;
            self.locks.lock().await.insert(step.name.clone(), guard);
            return Ok(json!({"held": true}));
        }
        let guard = self.locks.lock().await.remove(&step.name).expect("a lock");
        let lock = guard.grants()[0].lock;
        match step.action.as_str() {
            "unlock" => return guard.release().await.map(|()| Value::Null),
            "take_away" => drop(self.client.locks().force_release(lock, Some("conformance"), None).await?),
            "wait_until_lost" => guard.lost().await,
            _ => {
                while u64::from(self.client.locks().get(lock).await?.waiting) != step.waiting {
                    sleep(POLL_INTERVAL).await;
                }
            }
        }
        self.locks.lock().await.insert(step.name.clone(), guard);
        Ok(Value::Null)
    }

    async fn limit(&self, step: &Step) -> Result<Value, Error> {
        match step.action.as_str() {
            "create_rule" => {
                let limit = Limit::At(step.limit.expect("a limit"));
                let request = CreateRuleRequest {
                    per_ms: step.per_ms,
                    ..CreateRuleRequest::new(&step.rule, key_values(step), limit)
                };
                return self.client.rules().create(&request).await.map(|_| Value::Null);
            }
            "release" => {
                let guard = self.holds.lock().await.remove(&step.name).expect("a hold");
                return guard.release().await.map(|_| Value::Null);
            }
            _ => {}
        }
        let wait = Duration::from_millis(step.wait_ms);
        let guard = self.client.hold(key_values(step), 1, HOLD_LEASE, wait).await?;
        self.holds.lock().await.insert(step.name.clone(), guard);
        Ok(json!({"held": true}))
    }

    async fn check(&self, step: &Step) -> Result<Value, Error> {
        let entry = |set: &KeyValues| CheckEntry {
            key_values: set.clone().into(),
            amount: step.amount,
            costs: Costs::new(),
            already_used: false,
        };
        let request = CheckRequest { entries: step.sets.iter().map(entry).collect(), request_id: None };
        self.client.check(&request).await.map(|reply| json!(reply))
    }

    async fn check_each(&self, step: &Step) -> Result<Value, Error> {
        let (mut calls, mut allowed) = (JoinSet::new(), 0);
        for _ in 0..step.calls {
            let (client, key_values) = (self.client.clone(), key_values(step));
            calls.spawn(async move { client.check_one(key_values).await });
        }
        for reply in calls.join_all().await {
            allowed += u64::from(reply?.allowed);
        }
        Ok(json!({"allowed": allowed}))
    }

    async fn queue(&self, step: &Step) -> Result<Value, Error> {
        let queue = self.client.queue(&step.queue);
        match step.action.as_str() {
            "create_queue" => {
                let backoff = Backoff { initial_ms: Some(0), ..Backoff::default() };
                let defaults = ItemDefaults { backoff: Some(backoff), ..ItemDefaults::default() };
                let defaults = Some(defaults).filter(|_| step.retry_at_once);
                let request = CreateQueueRequest { defaults, ..CreateQueueRequest::new(&step.queue) };
                self.client.queues().create(&request).await.map(|_| Value::Null)
            }
            "enqueue" => self.enqueue(step, serde_json::from_value(step.items.clone()).expect("items")).await,
            "enqueue_many" => {
                let item = |n| serde_json::from_value(json!({"key_values": {"n": n}})).expect("an item");
                self.enqueue(step, (1..=step.items.as_u64().expect("a number")).map(item).collect()).await
            }
            "find" => {
                let items = queue.items().query_all(query(step)).collect().await?;
                Ok(json!({"found": items.len(), "items": items}))
            }
            "enqueue_each" => self.enqueue_each(step).await,
            "work_many" => self.work_many(step).await,
            "work" => self.work(step).await,
            "wait_for_workers" => {
                while queue.get().await?.consumers_waiting != step.waiting {
                    sleep(POLL_INTERVAL).await;
                }
                Ok(Value::Null)
            }
            other => panic!("this driver does not know the step {other:?}"),
        }
    }

    async fn enqueue(&self, step: &Step, items: Vec<NewItem>) -> Result<Value, Error> {
        let request = EnqueueBatchRequest { items, request_id: None };
        let results = self.client.queue(&step.queue).items().enqueue_batch(&request).await?.results;
        let status = results.iter().map(|result| match result {
            EnqueueResult::Added(added) => json!(added.status),
            EnqueueResult::Refused(refused) => json!(refused.error.code),
        });
        Ok(json!({"status": status.collect::<Vec<_>>()}))
    }

    /// Adds items concurrently, each with a call of its own.
    async fn enqueue_each(&self, step: &Step) -> Result<Value, Error> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let mut calls = JoinSet::new();
        for _ in 0..step.items.as_u64().expect("a number") {
            let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
            let request: EnqueueRequest = format!("id={id}").parse().expect("key values");
            let request = request.with_data(&"x".repeat(step.bytes)).expect("JSON");
            let items = self.client.queue(&step.queue).items();
            calls.spawn(async move { items.enqueue(&request).await });
        }
        let mut created = BTreeSet::new();
        for reply in calls.join_all().await {
            let reply = reply?;
            if json!(reply.status) == "created" {
                created.insert(reply.item.to_string());
            }
        }
        Ok(json!({"created": created.len()}))
    }

    /// Runs a worker with several slots and prefetch until it has started a number of items.
    async fn work_many(&self, step: &Step) -> Result<Value, Error> {
        let (count, bytes) = (step.items.as_u64().expect("a number"), step.bytes);
        let (started, redelivered) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
        let enough = Arc::new(Notify::new());
        let work = {
            let (redelivered, enough) = (Arc::clone(&redelivered), Arc::clone(&enough));
            move |item: Item| {
                redelivered.fetch_add(u64::from(item.delivery().attempt > 1), Ordering::Relaxed);
                if started.fetch_add(1, Ordering::Relaxed) + 1 == count {
                    enough.notify_one();
                }
                let end = match bytes {
                    0 => Ok(WorkEnd::Done),
                    _ => RawJson::of(&"x".repeat(bytes)).map(WorkEnd::DoneWith),
                };
                std::future::ready(end)
            }
        };
        let worker = self.client.queue(&step.queue).items().worker(DequeueRequest::default());
        worker.prefetch(step.prefetch).run(step.concurrency, enough.notified(), work).await?;
        Ok(json!({"redelivered": redelivered.load(Ordering::Relaxed)}))
    }

    async fn work(&self, step: &Step) -> Result<Value, Error> {
        let request = DequeueRequest {
            query: Some(query(step).into()),
            wait_ms: Some(WORKER_WAIT_MS),
            ..DequeueRequest::default()
        };
        let mut worker = self.client.queue(&step.queue).items().worker(request);
        let mut worked = Vec::new();
        for left in (0..step.items.as_u64().expect("a number")).rev() {
            let item = loop {
                if let Some(item) = worker.take().await? {
                    break item;
                }
            };
            let (data, attempt) = (json!(item.delivery().data), item.delivery().attempt);
            let must_fail = attempt == 1 && step.fail.contains(&data);
            let end = if must_fail { WorkEnd::Failed { delay: None, reason: None } } else { WorkEnd::Done };
            worked.push(json!({"data": data, "attempt": attempt, "traceparent": item.delivery().traceparent}));
            match left {
                0 => worker.finish_last(item, end).await?,
                _ => worker.finish(item, end).await?,
            };
        }
        Ok(json!({"worked": worked}))
    }
}

fn key_values(step: &Step) -> KeyValues {
    step.key_values.clone().expect("key values")
}

fn query(step: &Step) -> Query {
    step.query.parse().expect("a query")
}
