//! Infers which items each worker takes, and its concurrency.
//!
//! A worker does not report its number of slots. It is inferred from the worker's peak concurrency, and is higher if the worker
//! is requesting more items now. Workers that request the same work form one pool.

use std::collections::{BTreeMap, BTreeSet};

use willow_core::{
    limiter::Selector,
    limits::{LEASE_MAX_MS, WAIT_MAX_MS},
    queue::{Dequeue, Order, RecentRequest, Toleration, TolerationOperator},
};
use willow_model::{Id, KeyValues};
use willow_query::Query;

use crate::workload::{Attempt, QueueCopy};

/// A worker that is neither busy nor waiting is gone if it has sent no request for this long. Before that, it may be between two
/// requests.
const GONE_AFTER_MS: u64 = 10_000;
/// Pools of a queue. Further workers count as one that takes everything.
const POOLS_MAX: usize = 64;
/// The attempts of a worker that show its recent concurrency: this many, plus twice the number that it has in flight.
const RECENT_ATTEMPTS: usize = 8;

/// Workers that request the same work.
#[derive(Clone, Debug)]
pub(crate) struct Pool {
    pub(crate) request: Dequeue,
    pub(crate) names: BTreeSet<Box<str>>,
    /// The total number of slots of the current workers.
    pub(crate) places_now: u32,
    /// The peak concurrency of all of them together.
    pub(crate) peak: u32,
    /// Whether their query is unknown. They then take every item.
    pub(crate) is_assumed: bool,
    /// Whether some that have had items do not reveal their free slots: they have exited, or they dequeue without waiting.
    pub(crate) hides_places: bool,
}

/// The workers of a queue.
#[derive(Debug)]
pub(crate) struct Workers {
    pub(crate) pools: Vec<Pool>,
    /// The pool that had each attempt. `None` if it has not started.
    pub(crate) pool_of: Vec<Option<usize>>,
}

/// A worker, as far as it belongs to one pool.
#[derive(Default)]
struct Worker {
    /// Start and end of its attempts, those in flight last.
    spans: Vec<(u64, u64)>,
    idle_places: u32,
    seen_ms: u64,
    /// Whether its requests wait. If so, it is full when it is busy and has no waiting request.
    waits: bool,
}

impl Workers {
    pub(crate) fn new(queue: &QueueCopy, attempts: &[Attempt<'_>]) -> Self {
        let mut this = Self { pools: Vec::new(), pool_of: Vec::new() };
        let mut workers: BTreeMap<(usize, &str), Worker> = BTreeMap::new();
        let mut requests: Vec<&RecentRequest> = queue.requests.iter().collect();
        requests.sort_by_key(|request| std::cmp::Reverse(request.asked_ms));
        let mut pools_of: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for RecentRequest { dequeue, asked_ms } in requests {
            let (name, pool) = (dequeue.consumer.as_deref().unwrap_or_default(), this.pool_for(queue, Some(dequeue)));
            pools_of.entry(name).or_default().push(pool);
            let worker = || Worker { seen_ms: *asked_ms, waits: dequeue.wait_ms > 0, ..Worker::default() };
            workers.entry((pool, name)).or_insert_with(worker);
        }
        for consumer in &queue.consumers {
            let name = consumer.consumer.as_deref().unwrap_or_default();
            let mut known = pools_of.get(name).into_iter().flatten().copied();
            let pool = known
                .find(|pool| this.pools[*pool].request.query.filter == consumer.query.filter)
                .unwrap_or_else(|| {
                    let query = Query { order_by: Vec::new(), ..consumer.query.clone() };
                    this.pool_for(queue, Some(&Dequeue { query, ..request(queue, None) }))
                });
            pools_of.entry(name).or_default().push(pool);
            workers.entry((pool, name)).or_default().idle_places += consumer.max_items;
        }
        for attempt in attempts {
            let pool = attempt.started_ms.map(|started_ms| {
                let mut known = pools_of.get(attempt.consumer).into_iter().flatten().copied();
                let pool = known.find(|pool| this.pools[*pool].may_take(attempt.key_values));
                let pool = pool.unwrap_or_else(|| this.pool_for(queue, None));
                let worker = workers.entry((pool, attempt.consumer)).or_default();
                worker.spans.push((started_ms, attempt.ended_ms.unwrap_or(u64::MAX)));
                worker.seen_ms = worker.seen_ms.max(attempt.ended_ms.unwrap_or_default());
                pool
            });
            this.pool_of.push(pool);
        }
        this.count_places(&workers, queue.now_ms);
        this
    }

    fn pool_for(&mut self, queue: &QueueCopy, asked: Option<&Dequeue>) -> usize {
        let is_same = |pool: &Pool| asked.map_or(pool.is_assumed, |asked| pool.request.wants_the_same_as(asked));
        if let Some(pool) = self.pools.iter().position(is_same) {
            return pool;
        }
        if asked.is_some() && self.pools.len() >= POOLS_MAX {
            return self.pool_for(queue, None);
        }
        self.pools.push(Pool::new(queue, asked));
        self.pools.len() - 1
    }

    fn count_places(&mut self, workers: &BTreeMap<(usize, &str), Worker>, now_ms: u64) {
        for (number, pool) in self.pools.iter_mut().enumerate() {
            let members = workers.range((number, "")..(number + 1, ""));
            let spans: Vec<(u64, u64)> = members.clone().flat_map(|(_, worker)| &worker.spans).copied().collect();
            pool.peak = peak(&spans);
            let (mut certain, mut perhaps) = (0, 0);
            for ((_, name), worker) in members {
                pool.names.insert((*name).into());
                let busy = worker.spans.iter().filter(|(_, ended_ms)| *ended_ms == u64::MAX).count();
                let recent = &worker.spans[worker.spans.len().saturating_sub(RECENT_ATTEMPTS + 3 * busy)..];
                let seen = busy as u32 + worker.idle_places;
                pool.hides_places |= !recent.is_empty() && worker.idle_places == 0 && (busy == 0 || !worker.waits);
                if seen > 0 {
                    certain += seen.max(peak(recent));
                } else if worker.seen_ms + GONE_AFTER_MS >= now_ms {
                    perhaps += peak(recent).max(1);
                }
            }
            // Workers that process one item and exit have many names, but never ran concurrently.
            pool.places_now = certain.max((certain + perhaps).min(pool.peak.max(1)));
        }
    }
}

impl Pool {
    /// A pool without slots.
    pub(crate) fn new(queue: &QueueCopy, asked: Option<&Dequeue>) -> Self {
        Self {
            request: request(queue, asked),
            names: BTreeSet::new(),
            places_now: 0,
            peak: 0,
            is_assumed: asked.is_none(),
            hides_places: false,
        }
    }

    /// Whether its query allows an item with these key values. Metadata is not known here, so it allows everything.
    pub(crate) fn may_take(&self, key_values: &KeyValues) -> bool {
        let query = &self.request.query;
        query.ids.is_some()
            || query.keys().any(|key| key.starts_with("metadata."))
            || query.selects(Id::from_u128(0), key_values)
    }
}

/// A request for one item, whose lease and wait outlast a simulation.
fn request(queue: &QueueCopy, asked: Option<&Dequeue>) -> Dequeue {
    let everything = || vec![Toleration { key: None, operator: TolerationOperator::Exists, effect: None }];
    Dequeue {
        is_prefetch: false,
        queue: Selector::Name(queue.view.name.clone()),
        query: asked.map_or_else(Query::default, |asked| asked.query.clone()),
        order: asked.map_or(Order::Priority, |asked| asked.order.clone()),
        tolerations: asked.map_or_else(everything, |asked| asked.tolerations.clone()),
        max_items: 1,
        lease_ms: Some(LEASE_MAX_MS),
        wait_ms: WAIT_MAX_MS,
        consumer: None,
        batch: None,
        version: None,
    }
}

/// The maximum number of overlapping spans. One may start in the millisecond in which another ends.
fn peak(spans: &[(u64, u64)]) -> u32 {
    let mut changes: Vec<(u64, i64)> = spans.iter().flat_map(|(from, to)| [(*from, 1), (*to, -1)]).collect();
    changes.sort_unstable();
    let counts = changes.iter().scan(0, |count, (_, change)| {
        *count += change;
        Some(*count)
    });
    u32::try_from(counts.max().unwrap_or(0)).unwrap_or(0).max(u32::from(!spans.is_empty()))
}
