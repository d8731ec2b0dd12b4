//! Taints for all channels that match a query, also for those that are created later.
//!
//! ```text
//!  taints of the queue:  namespace = "prod"  frozen
//!  a dequeue without a toleration for it finds only channels with:  <its own query> and not (namespace = "prod")
//! ```
//! So such a taint takes effect at once, and its cost does not depend on the number of matching channels. The match caches
//! know nothing about this: for them, it is a part of the query.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use willow_query::{Compiled, Filter, Query};

use super::rows::{Channel, QueueRow};
use crate::{
    answer::{Answer, Answered, Lookup, Step},
    limiter::Selector,
    queue::{QueueState, Queues},
    table::{Row, Slot, Table},
    types::{
        dequeue::{Toleration, TolerationOperator},
        queue::Taint,
    },
};

/// Taints for all channels that match a query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryTaints {
    /// The condition for the channels.
    pub filter: Filter,
    /// Sorted, without duplicates.
    pub taints: Vec<Taint>,
}

/// All of them for one queue. Queues without any have no such row.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct QueueTaints {
    pub(in crate::queue) queue: Slot<QueueRow>,
    /// Each query is here once.
    pub(in crate::queue) by_query: Vec<QueryTaints>,
}

impl Row for QueueTaints {
    type Key = Slot<QueueRow>;
    fn key(&self) -> Slot<QueueRow> {
        self.queue
    }
}

/// The same, ready to be compared with channels. Derived.
#[derive(Debug)]
pub(in crate::queue) struct CompiledTaints {
    by_query: QueryTaints,
    compiled: Compiled,
}

/// Reads the taints that a queue has for queries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetQueryTaints {
    /// The queue.
    pub queue: Selector,
    /// Leaves out queries that do not contain this condition. So callers see only the taints of channels that they may see.
    pub within: Filter,
}

declare_read! {
    GetQueryTaints as it;
    since: LogVersion::FIRST,
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Home,
}

impl Answer for GetQueryTaints {
    type Input<'a> = &'a Queues;
    type Reply = Vec<QueryTaints>;
    type Progress = ();

    fn answer(&self, (): &mut (), queues: &Queues, _: Lookup<'_>) -> Answered<Vec<QueryTaints>> {
        let queue = queues.queue_to_read(&self.queue)?;
        let all = queues.state(queue).query_taints.iter().map(|taints| &taints.by_query);
        Ok(Step::Done(all.filter(|taints| contains(&taints.filter, &self.within)).cloned().collect()))
    }
}

/// Whether a filter has all parts of this condition, as if they had been joined with `and`.
fn contains(filter: &Filter, condition: &Filter) -> bool {
    let parts = parts_of(filter);
    parts_of(condition).iter().all(|part| parts.contains(part))
}

fn parts_of(filter: &Filter) -> &[Filter] {
    if let Filter::And(parts) = filter { parts } else { std::slice::from_ref(filter) }
}

/// The taints for queries, of all queues of a space.
#[derive(Debug, Default)]
pub(in crate::queue) struct TaintsByQueue(Table<QueueTaints>);

impl TaintsByQueue {
    pub(in crate::queue) fn of(&self, queue: Slot<QueueRow>) -> &[QueryTaints] {
        self.0.by_key(&queue).map_or(&[], |row| &row.by_query)
    }

    fn replace(&mut self, queue: Slot<QueueRow>, by_query: Vec<QueryTaints>) {
        if let Some(slot) = self.0.slot(&queue) {
            self.0.remove(slot);
        }
        if !by_query.is_empty() {
            self.0.insert(QueueTaints { queue, by_query });
        }
    }

    /// For snapshots, and for the copy of a queue.
    pub(in crate::queue) fn table(&mut self) -> &mut Table<QueueTaints> {
        &mut self.0
    }

    /// Sets up what is derived from these taints.
    pub(super) fn compile(&self, state: &mut QueueState, queue: Slot<QueueRow>) {
        let all = self.of(queue);
        let index = &state.index;
        let compile = |by_query: &QueryTaints| CompiledTaints {
            by_query: by_query.clone(),
            compiled: index.compile(&Query::of(by_query.filter.clone())),
        };
        state.query_taints = all.iter().map(compile).collect();
    }

    /// Replaces all taints that a queue has for queries.
    pub(in crate::queue) fn set(&mut self, state: &mut QueueState, queue: Slot<QueueRow>, by_query: Vec<QueryTaints>) {
        self.replace(queue, by_query);
        self.compile(state, queue);
    }
}

impl CompiledTaints {
    /// The number of taints.
    pub(in crate::queue) fn len(&self) -> usize {
        self.by_query.taints.len()
    }
}

impl QueueState {
    /// The taints for queries that a channel matches.
    pub(in crate::queue) fn query_taints_of(&self, channel: Slot<Channel>) -> impl Iterator<Item = &QueryTaints> {
        let matching =
            self.query_taints.iter().filter(move |taints| self.index.matches(channel.doc(), &taints.compiled));
        matching.map(|taints| &taints.by_query)
    }

    /// All taints of a channel, also those for queries.
    pub(in crate::queue) fn taints_of<'a>(&self, slot: Slot<Channel>, channel: &'a Channel) -> Cow<'a, [Taint]> {
        let mut taints = Cow::Borrowed(channel.taints());
        for by_query in self.query_taints_of(slot) {
            taints.to_mut().extend_from_slice(&by_query.taints);
        }
        if let Cow::Owned(taints) = &mut taints {
            taints.sort_unstable();
            taints.dedup();
        }
        taints
    }

    /// The cost of comparing a channel with all of these queries, in rows.
    pub(in crate::queue) fn rows_of_query_taints(&self) -> usize {
        self.query_taints.iter().map(|taints| taints.compiled.rows_per_test()).sum()
    }

    /// The condition for channels that have no taint for a query, except those that the consumer tolerates. `None` if these
    /// are all channels.
    pub(in crate::queue) fn without_query_taints(&self, tolerations: &[Toleration]) -> Option<Filter> {
        let others = self.query_taints.iter().filter(|taints| !tolerates(tolerations, &taints.by_query.taints));
        let filters: Vec<Filter> = others.map(|taints| taints.by_query.filter.clone()).collect();
        (!filters.is_empty()).then(|| Filter::not(Filter::or(filters)))
    }
}

/// Whether the tolerations cover every taint.
pub(in crate::queue) fn tolerates(tolerations: &[Toleration], taints: &[Taint]) -> bool {
    let tolerated = |taint: &Taint, toleration: &Toleration| {
        toleration.key.as_ref().is_none_or(|key| *key == taint.key)
            && toleration.effect.is_none_or(|effect| effect == taint.effect)
            && match &toleration.operator {
                TolerationOperator::Exists => true,
                TolerationOperator::Equal(value) => *value == taint.value,
            }
    };
    taints.iter().all(|taint| tolerations.iter().any(|toleration| tolerated(taint, toleration)))
}
