//! What consumers have asked for lately. A forecast needs this, because a busy consumer waits nowhere.
//!
//! This is not replicated, and no command depends on it. Each node notes the dequeues that it applies. After a restart, it knows
//! a consumer again with its next call.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};
use willow_model::{Revision, Value};
use willow_query::{Filter, Op};

use crate::{
    answer::{Answer, Answered, Lookup, Step},
    ids::Selector,
    queue::{Queues, state::past_pauses::past_pauses},
    types::{
        dequeue::{Dequeue, Order, TolerationOperator},
        past_pause::PastPause,
    },
};

/// A space remembers between one and two times as many bytes. This is enough for a thousand consumers.
const GENERATION_BYTES: usize = 512 * 1024;
/// Larger requests are not remembered.
const REQUEST_BYTES_MAX: usize = 8 * 1024;
/// Memory of a request without its parts, and of each part without its texts.
const REQUEST_COST: usize = 400;
const PART_COST: usize = 48;
/// Different requests of one name. A program may have several workers, and many consumers have no name at all.
const REQUESTS_OF_NAME: usize = 8;

/// Reads what the consumers of a queue have asked for lately.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetRecentConsumers {
    /// The queue.
    pub queue: Selector,
    /// Whether the caller can use the requests of several partitions together. A forecast cannot, so it is refused there.
    #[serde(rename = "+21 joins_partitions")]
    pub joins_partitions: bool,
}

declare_read! {
    GetRecentConsumers as it;
    since: LogVersion::FIRST,
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Custom,
}

/// What the consumers of a queue have asked for lately.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RecentConsumers {
    /// The time of the answer, in ms since the Unix epoch.
    pub now_ms: u64,
    /// The requests. One may be there twice, with different times.
    pub requests: Vec<RecentRequest>,
    /// When they got nothing because of a pause.
    #[serde(rename = "+15 pauses")]
    pub pauses: Vec<PastPause>,
}

/// What a consumer has asked for.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RecentRequest {
    /// The request.
    pub dequeue: Arc<Dequeue>,
    /// When it came last, in ms since the Unix epoch.
    pub asked_ms: u64,
}

/// Requests by the creation of their queue, and by the name of their consumer.
type Generation = BTreeMap<Revision, BTreeMap<Box<str>, Vec<RecentRequest>>>;

/// The requests of a space. When the newer generation is full, the older one is forgotten.
#[derive(Debug, Default)]
pub(in crate::queue) struct RecentRequests {
    newer: Generation,
    older: Generation,
    /// Bytes of the newer generation.
    bytes: usize,
}

impl Answer for GetRecentConsumers {
    type Input<'a> = &'a Queues;
    type Reply = RecentConsumers;
    type Progress = ();

    fn answer(&self, (): &mut (), queues: &Queues, lookup: Lookup<'_>) -> Answered<RecentConsumers> {
        let queue = queues.queue_to_read(&self.queue)?;
        let created = queues.queue_row(queue).created;
        let RecentRequests { newer, older, .. } = &queues.recent_requests;
        let names = [newer, older].into_iter().filter_map(|generation| generation.get(&created));
        let requests = names.flat_map(BTreeMap::values).flatten().cloned().collect();
        Ok(Step::Done(RecentConsumers {
            now_ms: lookup.now_ms,
            requests,
            pauses: past_pauses(&queues.queues, &queues.histories, queue, lookup.now_ms),
        }))
    }
}

impl RecentRequests {
    /// The requests after this time, for the queue that was created at this revision.
    pub(super) fn since(&self, created: Revision, since_ms: u64) -> impl Iterator<Item = &Dequeue> {
        let names = [&self.newer, &self.older].into_iter().filter_map(move |generation| generation.get(&created));
        names.flat_map(BTreeMap::values).flatten().filter(move |it| it.asked_ms > since_ms).map(|it| &*it.dequeue)
    }

    /// Notes a valid request of a consumer, for the queue that was created at this revision.
    pub(in crate::queue) fn note(&mut self, created: Revision, dequeue: &Dequeue, now_ms: u64) {
        let name = dequeue.consumer.as_deref().unwrap_or_default();
        let mut known = self.newer.get_mut(&created).and_then(|names| names.get_mut(name)).into_iter().flatten();
        if let Some(request) = known.find(|request| request.dequeue.wants_the_same_as(dequeue)) {
            request.asked_ms = now_ms;
            return;
        }
        let bytes = bytes_of(dequeue);
        if bytes > REQUEST_BYTES_MAX {
            return;
        }
        if self.bytes + bytes > GENERATION_BYTES {
            (self.older, self.bytes) = (std::mem::take(&mut self.newer), 0);
        }
        let requests = self.newer.entry(created).or_default().entry(name.into()).or_default();
        if requests.len() == REQUESTS_OF_NAME {
            requests.sort_by_key(|request| request.asked_ms);
            self.bytes -= bytes_of(&requests.remove(0).dequeue);
        }
        requests.push(RecentRequest { dequeue: Arc::new(dequeue.clone()), asked_ms: now_ms });
        self.bytes += bytes;
    }
}

impl Dequeue {
    /// Whether both would get the same item next.
    #[must_use]
    pub fn wants_the_same_as(&self, other: &Self) -> bool {
        self.order == other.order && self.tolerations == other.tolerations && self.query == other.query
    }
}

/// Approximate memory of a request.
fn bytes_of(dequeue: &Dequeue) -> usize {
    let text = |text: &Option<Box<str>>| text.as_deref().map_or(0, str::len);
    let query = &dequeue.query;
    let order = match &dequeue.order {
        Order::Fair(fair) => fair.weights.iter().map(|(value, _)| bytes_of_value(value)).sum(),
        Order::By(keys) => keys.iter().map(|by| PART_COST + by.key.len()).sum(),
        _ => 0,
    };
    let tolerations = dequeue.tolerations.iter().map(|toleration| match &toleration.operator {
        TolerationOperator::Exists => PART_COST + text(&toleration.key),
        TolerationOperator::Equal(value) => PART_COST + text(&toleration.key) + value.len(),
    });
    let ids = query.ids.as_deref().map_or(0, size_of_val);
    let matching = query.matching.as_ref().map_or(0, |probe| probe.as_bytes().len());
    let texts = 2 * text(&dequeue.consumer) + query.page_token.as_ref().map_or(0, String::len);
    REQUEST_COST + bytes_of_filter(&query.filter) + order + tolerations.sum::<usize>() + ids + matching + texts
}

fn bytes_of_filter(filter: &Filter) -> usize {
    let parts = match filter {
        Filter::And(parts) | Filter::Or(parts) => parts.iter().map(bytes_of_filter).sum(),
        Filter::Not(part) => bytes_of_filter(part),
        Filter::Term { key, op } => key.len() + bytes_of_op(op),
    };
    PART_COST + parts
}

fn bytes_of_op(op: &Op) -> usize {
    match op {
        Op::Eq(value) | Op::Ne(value) | Op::Lt(value) | Op::Lte(value) | Op::Gt(value) | Op::Gte(value) => {
            bytes_of_value(value)
        }
        Op::In(values) => values.iter().map(bytes_of_value).sum(),
        Op::Prefix(prefix) => prefix.len(),
        Op::Exists(_) | Op::IsAny | Op::Types(_) => 0,
    }
}

fn bytes_of_value(value: &Value) -> usize {
    size_of::<Value>() + value.as_ref().as_str().map_or(0, str::len)
}
