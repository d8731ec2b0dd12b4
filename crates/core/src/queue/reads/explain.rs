//! Explains why items of a channel are not delivered. Lists all reasons, as a dequeue would find them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use willow_model::{Id, Revision};
use willow_query::Query;

use super::{
    Services,
    needs::next_claim,
    view::{channel_view, item_view, named_dependents},
};
use crate::{
    answer::{Answer, Answered, Lookup, Step},
    limiter::{Claim, Limiter, Selector},
    limits,
    queue::{
        Error, ItemView, PauseKind, QueryTaints, Queues,
        dispatch::{regular_polls::is_overdue, waiting_claims::claim_of},
        state::{
            pauses::pauses_of,
            rows::{Channel, Item, PauseRow, QueueRow, State},
        },
    },
    table::Slot,
    types::{
        item_group::ItemGroupView,
        limit::Blocking,
        queue::{ChannelView, Taint},
    },
};

/// How many of the items that others wait for an answer names.
const NAMED: usize = 10;

/// Asks why items of a channel are not delivered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExplainChannel {
    /// The queue.
    pub queue: Selector,
    /// The id of the channel.
    pub channel: Id,
}

declare_read! {
    ExplainChannel as it;
    since: LogVersion::FIRST,
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Id(it.channel),
}

/// The answer to [`ExplainChannel`]: all reasons why items are not delivered.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChannelExplanation {
    /// The revision of the state that the answer shows.
    pub revision: Revision,
    /// The channel.
    pub channel: ChannelView,
    /// Whether a consumer with a suitable query and tolerations would get an item now.
    pub eligible: bool,
    /// The reasons.
    pub reasons: Vec<Reason>,
    /// Waiting consumers whose query and tolerations match the channel.
    pub matching_consumers: u64,
    /// Time until the last of its pauses ends, in ms. `None` unless all of them end by themselves.
    #[serde(rename = "+14 pause_ends_in_ms")]
    pub pause_ends_in_ms: Option<u64>,
    /// Whether a limit blocks it, and nothing is reserved, because its worker did not ask again in time.
    #[serde(rename = "+23 is_poll_overdue")]
    pub is_poll_overdue: bool,
}

/// A reason why items of a channel are not delivered.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Reason {
    /// The channel has no waiting items.
    Empty,
    /// No item is due yet.
    NotDue {
        /// Time until the next item is due, in ms.
        due_in_ms: u64,
    },
    /// These pauses stop the channel. `None` is a pause of the whole queue.
    Paused(Vec<Option<Query>>),
    /// Only consumers that tolerate these taints can get items.
    Tainted(Vec<Taint>),
    /// These limits have no capacity.
    Limited(Vec<Blocking>),
    /// No waiting consumer's query and tolerations match.
    NoConsumerMatches {
        /// Total number of waiting consumers on the queue.
        waiting: u64,
    },
    /// An item is in flight, and the next one waits for it, because they are updatable or done in order.
    InFlight {
        /// Number of items in flight.
        items: u64,
    },
    /// Only consumers that tolerate these taints can get items. Some of them are for queries.
    TaintedByQuery {
        /// All taints.
        taints: Vec<Taint>,
        /// The queries, with the taints of each.
        queries: Vec<QueryTaints>,
    },
    /// An item is not due before these have ended.
    After {
        /// Some of them, without their data.
        items: Vec<ItemView>,
        /// The name of the queue of each.
        #[serde(rename = "+14 queues")]
        queues: Vec<Box<str>>,
        /// The groups among them.
        #[serde(rename = "+14 groups")]
        groups: Vec<ItemGroupView>,
    },
}

impl ChannelExplanation {
    /// Removes the reason [`Reason::Limited`] if no limit is left in it.
    pub fn remove_empty_limits(&mut self) {
        self.reasons.retain(|reason| !matches!(reason, Reason::Limited(limits) if limits.is_empty()));
        let excludes_only_some = |reason: &Reason| {
            matches!(reason, Reason::Tainted(_) | Reason::TaintedByQuery { .. } | Reason::NoConsumerMatches { .. })
        };
        self.eligible = self.reasons.iter().all(excludes_only_some);
    }
}

impl Answer for ExplainChannel {
    type Input<'a> = Services<'a>;
    type Reply = ChannelExplanation;
    type Progress = ();

    fn answer(&self, (): &mut (), space: Services<'_>, lookup: Lookup<'_>) -> Answered<ChannelExplanation> {
        let queues = space.queues;
        let queue = queues.queue_to_read(&self.queue)?;
        let slot = queues.channel_of(queue, self.channel).ok_or(Error::NoSuchChannel)?;
        let mut reasons = item_reasons(queues, slot, lookup.now_ms);
        let before = reasons.len();
        let (queries, ends_ms): (Vec<_>, Vec<_>) =
            pauses_over(queues, queue, slot).map(|pause| (pause.query.clone(), pause.until_ms)).unzip();
        reasons.extend((!queries.is_empty()).then_some(Reason::Paused(queries)));
        let last_end_ms = ends_ms.iter().flatten().max().filter(|_| !ends_ms.contains(&None));
        let pause_ends_in_ms = last_end_ms.map(|end_ms| end_ms.saturating_sub(lookup.now_ms));
        reasons.extend(limit_reason(queues, slot, space.limiter, lookup.now_ms));
        // The following reasons only exclude some consumers.
        let eligible = before == 0 && reasons.is_empty();
        let (row, state) = (queues.channel_row(slot), queues.state(queue));
        let taints = state.taints_of(slot, row);
        let queries: Vec<QueryTaints> = state.query_taints_of(slot).cloned().collect();
        if !queries.is_empty() {
            reasons.push(Reason::TaintedByQuery { taints: taints.to_vec(), queries });
        } else if !taints.is_empty() {
            reasons.push(Reason::Tainted(taints.to_vec()));
        }
        let fitting = state.groups.that_want(slot, (row, &taints), &state.index);
        let matching_consumers: u64 = fitting.map(|group| group.waiters.len() as u64).sum();
        if matching_consumers == 0 {
            reasons.push(Reason::NoConsumerMatches { waiting: state.groups.waiting() as u64 });
        }
        let channel = channel_view(queues.channel_row(slot), &queues.items, lookup.now_ms);
        let is_poll_overdue = matching_consumers == 0
            && reasons.iter().any(|reason| matches!(reason, Reason::Limited(_)))
            && claim_of(queues, slot).is_none()
            && is_overdue(row, lookup.now_ms);
        let revision = lookup.revision;
        Ok(Step::Done(ChannelExplanation {
            revision,
            channel,
            eligible,
            reasons,
            matching_consumers,
            pause_ends_in_ms,
            is_poll_overdue,
        }))
    }
}

/// Reasons that come from the channel's own items.
fn item_reasons(queues: &Queues, slot: Slot<Channel>, now_ms: u64) -> Vec<Reason> {
    let channel = queues.channel_row(slot);
    let state = &channel.state;
    let delayed = || state.delayed.iter().take(limits::READ_ROWS).map(|entry| queues.item_row(entry.item));
    let due_ms = delayed().filter(|item| item.waits_for().is_empty()).filter_map(|item| match item.state {
        State::Delayed { due_ms } => Some(due_ms),
        State::Waiting | State::InFlight(_) => None,
    });
    let not_due = |due_ms: u64| Reason::NotDue { due_in_ms: due_ms.saturating_sub(now_ms) };
    let others: BTreeSet<_> = delayed().flat_map(Item::waits_for).take(NAMED).collect();
    let groups = others.iter().filter_map(|other| queues.item_groups.by_id(**other));
    let groups: Vec<_> = groups.map(|group| group.view(named_dependents(queues, group.id), now_ms)).collect();
    let describe = |other| {
        (item_view(queues, other, now_ms).only_with(false), queues.queue_of(queues.item_row(other)).name.clone())
    };
    let (items, names): (Vec<_>, _) =
        others.into_iter().filter_map(|other| queues.items.slot(other)).map(describe).unzip();
    let after = (!items.is_empty() || !groups.is_empty()).then_some(Reason::After { items, queues: names, groups });
    // In a channel that is done in order, the first item holds back the others until it is due.
    if let Some(first) = channel.holding_back(&queues.items).filter(|_| channel.next_item(&queues.items).is_none()) {
        let due_ms = if let State::Delayed { due_ms } = first.state { due_ms } else { now_ms };
        return vec![after.filter(|_| !first.waits_for().is_empty()).unwrap_or_else(|| not_due(due_ms))];
    }
    let idle = match due_ms.min() {
        Some(due_ms) => Some(not_due(due_ms)),
        None => after.is_none().then_some(Reason::Empty),
    };
    let idle = idle.filter(|_| state.waiting.is_empty());
    // An item that is due, in a channel that is in no pool, waits until the one in flight is done.
    let serial = (!state.waiting.is_empty() && state.pool_entry.is_none())
        .then(|| Reason::InFlight { items: state.in_flight.len() as u64 });
    idle.into_iter().chain(after.filter(|_| state.waiting.is_empty())).chain(serial).collect()
}

/// All pauses that stop the deliveries of a channel.
fn pauses_over(queues: &Queues, queue: Slot<QueueRow>, slot: Slot<Channel>) -> impl Iterator<Item = &PauseRow> {
    let ids: Vec<_> = pauses_of(&queues.channels, &queues.queue_states, slot).collect();
    let pauses = queues.queue_row(queue).pauses.iter().filter(|pause| pause.kind == PauseKind::Dequeue);
    pauses.filter(move |pause| pause.query.is_none() || ids.contains(&pause.id))
}

fn limit_reason(queues: &Queues, slot: Slot<Channel>, limiter: &Limiter, now_ms: u64) -> Option<Reason> {
    let Claim { counter, demand, waiter } = next_claim(queues, slot)?;
    let blocking = limiter.explain_claim(&counter, &demand, waiter, now_ms);
    (!blocking.is_empty()).then_some(Reason::Limited(blocking))
}
