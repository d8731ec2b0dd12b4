//! Taints all channels that match a query.

use serde::{Deserialize, Serialize};
use willow_query::{Filter, Query};

use super::patch_metadata::{check_taints, merge_taints};
use crate::{
    Context, Reply,
    ids::Selector,
    limits,
    queue::{Error, QueryTaints, QueueState, Queues, validate},
    types::{queue::Taint, queue_outcome::Outcome},
};

/// Replaces the taints for all channels that match this query. They also apply to channels that are created later.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TaintChannels {
    /// The queue.
    pub queue: Selector,
    /// The condition for the channels. [`Filter::all`] means the whole queue.
    pub filter: Filter,
    /// The new taints. If there are none, those for exactly this condition are removed.
    pub taints: Vec<Taint>,
    /// If set, the old taints stay, except for those with these keys, or with the key of a new one.
    #[serde(rename = "+23 only_removes")]
    pub only_removes: Option<Vec<Box<str>>>,
}

declare! {
    TaintChannels as it;
    since: Feature::WorkerCommands.since(),
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Definition,
    if_match: None,
    journal: Some(Change {
        query: Some(Query::of(it.filter.clone())),
        ..Change::new(Action::TaintsChanged, Target::QueryTaints(it.queue.clone(), it.filter.clone()))
    }),
}

impl TaintChannels {
    pub(in crate::queue) fn apply(self, queues: &mut Queues, cx: &mut Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        let Self { filter, mut taints, only_removes, .. } = self;
        if let Some(removed) = only_removes {
            let old = queues.query_taints.of(queue).iter().find(|old| old.filter == filter);
            taints = merge_taints(old.map_or(&[], |old| &old.taints), taints, &removed)?;
        }
        validate::query(&Query::of(filter.clone()))?;
        validate::length("taints", taints.len(), limits::TAINTS)?;
        let taints = check_taints(taints)?;
        let mut all = queues.query_taints.of(queue).to_vec();
        let old = all.iter().position(|old| old.filter == filter);
        match old {
            None if taints.is_empty() => return Err(Error::NoSuchQueryTaints.into()),
            Some(old) if taints.is_empty() => drop(all.remove(old)),
            Some(old) => all[old].taints = taints,
            None => all.push(QueryTaints { filter, taints }),
        }
        check_capacity_for_taints(queues.state(queue), &all)?;
        cx.next_revision();
        queues.query_taints.set(&mut queues.queue_states[queue], queue, all);
        if old.is_some() {
            // Waiting consumers may get items now that they did not tolerate before.
            queues.offers.add_queue(queue);
        }
        Ok(Outcome::ChannelsTainted.into())
    }
}

fn check_capacity_for_taints(state: &QueueState, all: &[QueryTaints]) -> Result<(), Error> {
    let joined = Query::of(Filter::or(all.iter().map(|taints| taints.filter.clone())));
    let rows = state.index.compile(&joined).rows_per_test();
    let is_small = willow_encoding::fixed_len(&joined.filter) <= limits::QUERY_TAINT_BYTES_PER_QUEUE;
    let taints: usize = all.iter().map(|taints| taints.taints.len()).sum();
    if taints > limits::QUERY_TAINTS_PER_QUEUE || rows > limits::QUERY_TAINT_ROWS_PER_QUEUE || !is_small {
        return Err(Error::TooManyQueryTaints);
    }
    Ok(())
}
