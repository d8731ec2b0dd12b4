//! Which channels a pause selects.

use std::collections::BTreeSet;

use willow_model::{Id, KeyValues, Revision};
use willow_query::{Compiled, Filter, Index, Op, Query, eval::pattern_matches};

use super::{
    channel::{Term, term, terms_of, value_of},
    rows::{Channel, PauseRow, QueueRow},
    tables::QueueStates,
};
use crate::{
    Context,
    context::timer::Timer,
    limits,
    queue::{PauseKind, QueueState},
    table::{Slot, Table},
};

/// The part of a query that selects resources.
pub(crate) fn selection(query: Query) -> Query {
    let Query { filter, ids, key_count, matching, .. } = query;
    Query { filter, ids, key_count, matching, ..Query::default() }
}

/// Whether a query matches a channel, which may not exist yet.
pub(in crate::queue) fn holds(query: &Query, id: Id, key_values: &KeyValues, channel: Option<&Channel>) -> bool {
    query.ids.as_ref().is_none_or(|ids| ids.contains(&id))
        && query.key_count.is_none_or(|count| count.contains(key_values.user_len()))
        && query.matching.as_ref().is_none_or(|probe| pattern_matches(key_values, probe))
        && query.filter.matches(&|key: &str| value_of(key_values, channel, key))
}

impl PauseRow {
    /// The key and the value, if this is a timed pause of the deliveries for one short value. A queue can have many of these.
    pub(in crate::queue) fn term(&self) -> Option<Term> {
        let query = self.query.as_ref().filter(|_| self.until_ms.is_some() && self.kind == PauseKind::Dequeue)?;
        let Query {
            filter: Filter::Term { key, op: Op::Eq(value) }, ids: None, key_count: None, matching: None, ..
        } = query
        else {
            return None;
        };
        Some(term(key, value.as_ref())).filter(|(_, value)| value.len() <= limits::LABEL_BYTES)
    }
}

/// Finds the pauses with a query that stop the deliveries of a channel. Derived.
#[derive(Debug, Default)]
pub(in crate::queue) struct PauseIndex {
    /// In the order of their ids.
    queries: Vec<(Revision, Compiled)>,
    terms: BTreeSet<(Term, Revision)>,
}

impl PauseIndex {
    pub(in crate::queue) fn insert(&mut self, pause: &PauseRow, index: &Index) {
        if let Some(term) = pause.term() {
            self.terms.insert((term, pause.id));
        } else if let (PauseKind::Dequeue, Some(query)) = (pause.kind, &pause.query) {
            let at = self.queries.partition_point(|(id, _)| *id < pause.id);
            self.queries.insert(at, (pause.id, index.compile(query)));
        }
    }

    pub(in crate::queue) fn remove(&mut self, pause: &PauseRow) {
        match pause.term() {
            Some(term) => drop(self.terms.remove(&(term, pause.id))),
            None => self.queries.retain(|(id, _)| *id != pause.id),
        }
    }

    /// The number of pauses with a [`PauseRow::term`].
    pub(in crate::queue) fn terms(&self) -> usize {
        self.terms.len()
    }

    /// The cost of comparing a channel with all pauses.
    pub(in crate::queue) fn rows_per_test(&self) -> usize {
        self.queries.iter().map(|(_, query)| query.rows_per_test()).sum::<usize>() + usize::from(!self.terms.is_empty())
    }

    /// The ids of the pauses that stop a channel. `spend` gets the cost of each query that is tested.
    pub(in crate::queue) fn of(
        &self,
        slot: Slot<Channel>,
        channel: &Channel,
        index: &Index,
        mut spend: impl FnMut(usize),
    ) -> impl Iterator<Item = Revision> {
        let tested = self.queries.iter().filter_map(move |(id, query)| {
            spend(query.rows_per_test());
            index.matches(slot.doc(), query).then_some(*id)
        });
        let terms = (!self.terms.is_empty()).then(|| terms_of(channel)).into_iter().flatten();
        let listed = terms.flat_map(|term| self.terms.range((term.clone(), Revision(0))..=(term, Revision(u64::MAX))));
        tested.chain(listed.map(|(_, id)| *id))
    }
}

/// Sets up what is derived from the pauses of a queue.
pub(super) fn link_pauses(
    queue_rows: &Table<QueueRow>,
    state: &mut QueueState,
    slot: Slot<QueueRow>,
    cx: &mut Context,
) {
    let row = queue_rows.get(slot).expect("the caller's queue is stored");
    row.pauses.iter().for_each(|pause| state.pauses.insert(pause, &state.index));
    cx.timers.reset(Timer::PauseEnd(slot.tag()), None, row.next_pause_end_ms());
}

/// The ids of the pauses whose queries stop a channel, for reads.
pub(in crate::queue) fn pauses_of(
    channels: &Table<Channel>,
    states: &QueueStates,
    slot: Slot<Channel>,
) -> impl Iterator<Item = Revision> {
    let channel = &channels[slot];
    let state = &states[channel.queue];
    state.pauses.of(slot, channel, &state.index, drop)
}

/// The first pause whose query matches the channel.
pub(in crate::queue) fn pause_of(
    channels: &Table<Channel>,
    states: &QueueStates,
    slot: Slot<Channel>,
    cx: &mut Context,
) -> Option<Revision> {
    let channel = &channels[slot];
    let state = &states[channel.queue];
    state.pauses.of(slot, channel, &state.index, |rows| cx.work.spend(rows)).next()
}

impl QueueRow {
    pub(in crate::queue) fn next_pause_end_ms(&self) -> Option<u64> {
        self.pauses.iter().filter_map(|pause| pause.until_ms).min().filter(|_| !self.deleting)
    }
}
