//! Pauses a queue, or some of its channels.
//!
//! The cost of a pause does not depend on the number of matching channels: a channel is compared with the pauses only
//! when a consumer is about to get it. If a pause matches, it blocks the channel.

use serde::{Deserialize, Serialize};
use willow_model::{Key, Revision};
use willow_query::{Filter, Op, Query};

use crate::{
    Context, Feature, Reply,
    context::timer::Timer,
    ids::Selector,
    limits,
    queue::{
        Error, QueueState, Queues,
        dispatch::waiting_claims::cancel_paused_claims,
        state::{
            pauses::selection,
            rows::{Channel, Item, PauseRow, QueueRow},
        },
        validate,
    },
    table::Slot,
    types::queue_outcome::Outcome,
};

pub use willow_model::words::PauseKind;

/// Starts a pause. It also applies to channels that are created later.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Pause {
    /// The queue.
    pub queue: Selector,
    /// Selects the channels. `None` means the whole queue.
    pub query: Option<Query>,
    /// What the pause stops.
    pub kind: PauseKind,
    /// It ends by itself after this time, in ms. If the same pause exists, this replaces its end.
    #[serde(rename = "+14 for_ms")]
    pub for_ms: Option<u64>,
}

declare! {
    Pause as it;
    since: since_query(it.query.as_ref()),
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
    journal: {
        let action = match it.kind {
            PauseKind::Dequeue => Action::Paused,
            PauseKind::Enqueue => Action::Draining,
        };
        Some(Change::of_query(action, &it.queue, it.query.as_ref()))
    },
}

impl Pause {
    pub(in crate::queue) fn apply(self, queues: &mut Queues, cx: &mut Context) -> Reply {
        let slot = queues.active_queue(&self.queue)?;
        let query = self.query.map(selection);
        if let Some(query) = &query {
            validate::query(query)?;
        }
        if let Some(for_ms) = self.for_ms {
            validate::range("for_ms", for_ms, 1, limits::ITEM_DELAY_MAX_MS)?;
        }
        let until_ms = self.for_ms.map(|ms| cx.after(ms));
        set_pause(queues, slot, self.kind, query, |_| until_ms, cx)?;
        Ok(Outcome::Paused.into())
    }
}

/// Pauses the channels `within` a filter that have an item's value for a key. This never shortens a pause. Returns false if the queue
/// has too many.
pub(in crate::queue) fn pause_like(
    queues: &mut Queues,
    item: Slot<Item>,
    (key, within): (&Key, &Filter),
    for_ms: u64,
    cx: &mut Context,
) -> Result<bool, Error> {
    let Channel { queue, key_values, .. } = queues.channel_row(queues.item_row(item).channel);
    let Some(value) = key_values.get(key) else {
        let keys: Vec<&str> = key_values.iter().map(|(key, _)| key).collect();
        return Err(validate::out_of_bounds("pause_key", format!("a key of the item: {}", keys.join(", "))));
    };
    let same = Filter::term(key.clone(), Op::Eq(value.to_value()));
    let filter = if within.is_all() || *within == same { same } else { Filter::and([same, within.clone()]) };
    let until_ms = cx.after(for_ms);
    let later =
        |old: Option<&PauseRow>| old.map_or(Some(until_ms), |old| old.until_ms.map(|old_ms| old_ms.max(until_ms)));
    Ok(set_pause(queues, *queue, PauseKind::Dequeue, Some(Query::of(filter)), later, cx).is_ok())
}

/// `until_ms` gets the same pause, if it exists.
pub(in crate::queue) fn set_pause(
    queues: &mut Queues,
    slot: Slot<QueueRow>,
    kind: PauseKind,
    query: Option<Query>,
    until_ms: impl FnOnce(Option<&PauseRow>) -> Option<u64>,
    cx: &mut Context,
) -> Result<(), Error> {
    let pauses = &queues.queue_row(slot).pauses;
    let at = pauses.iter().position(|pause| pause.kind == kind && pause.query == query);
    let old = at.map(|at| &pauses[at]);
    let since_ms =
        old.map_or_else(|| cx.has(Feature::PausesAndGroupsInHistory).then_some(cx.now_ms), |old| old.since_ms);
    let mut pause =
        PauseRow { since_ms, id: old.map_or(Revision(0), |old| old.id), kind, query, until_ms: until_ms(old) };
    if old.is_some_and(|old| old.until_ms == pause.until_ms) {
        return Ok(());
    }
    if old.is_none_or(|old| old.term() != pause.term()) {
        check_capacity_for_pause(queues.queue_row(slot), queues.state(slot), &pause)?;
    }
    let (revision, due_ms) = (cx.next_revision(), queues.queue_row(slot).next_pause_end_ms());
    let pauses = &mut queues.queues.get_mut(slot).expect("the caller's queue is stored").pauses;
    let state = &mut queues.queue_states[slot];
    match at {
        Some(at) => state.pauses.remove(&pauses.remove(at)),
        None => pause.id = revision,
    }
    state.pauses.insert(&pause, &state.index);
    pauses.insert(at.unwrap_or(pauses.len()), pause);
    cx.timers.reset(Timer::PauseEnd(slot.tag()), due_ms, queues.queue_row(slot).next_pause_end_ms());
    if at.is_none() && cx.has(Feature::HeavyItems) {
        cancel_paused_claims(queues, slot, cx);
    }
    Ok(())
}

fn check_capacity_for_pause(row: &QueueRow, state: &QueueState, new: &PauseRow) -> Result<(), Error> {
    let pauses = &row.pauses;
    let fits = if new.term().is_some() {
        state.pauses.terms() < limits::VALUE_PAUSES_PER_QUEUE
    } else {
        let queries =
            pauses.iter().chain([new]).filter(|pause| pause.term().is_none()).filter_map(|pause| pause.query.as_ref());
        pauses.len() - state.pauses.terms() < limits::PAUSES_PER_QUEUE
            && queries.map(|query| state.index.compile(query).rows_per_test()).sum::<usize>()
                <= limits::PAUSE_ROWS_PER_QUEUE
    };
    if fits { Ok(()) } else { Err(Error::TooManyPauses) }
}
