//! Pauses a queue, or some of its channels.
//!
//! The cost of a pause does not depend on the number of matching channels: a channel is compared with the pauses only
//! when a consumer is about to get it. If a pause matches, it blocks the channel.

use serde::{Deserialize, Serialize};
pub use willow_model::words::PauseKind;
use willow_model::{Id, KeyValues};
use willow_query::{Query, eval::pattern_matches};

use crate::queue::{
    Error, Outcome, Queues,
    state::{
        channel::value_of,
        rows::{Channel, PauseRow, QueueRow},
    },
    validate,
};
use crate::{Context, Reply, ids::Selector, limits, table::Slot};

/// Starts a pause. It also applies to channels that are created later.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Pause {
    /// The queue.
    pub queue: Selector,
    /// Selects the channels. `None` means the whole queue.
    pub query: Option<Query>,
    /// What the pause stops.
    pub kind: PauseKind,
}

operation!(Queue: Pause -> (), Outcome::Paused => ());

impl Queues {
    pub(in crate::queue) fn pause(&mut self, command: Pause, cx: &mut Context) -> Reply {
        let slot = self.active_queue(&command.queue)?;
        let query = command.query.map(selection);
        if let Some(query) = &query {
            validate::query(query)?;
        }
        let pauses = &self.queue_row(slot).pauses;
        if pauses.iter().any(|pause| pause.kind == command.kind && pause.query == query) {
            return Ok(Outcome::Paused.into());
        }
        let index = &self.state(slot).index;
        let rows = |query: &Query| index.compile(query).rows_per_test();
        let all = pauses.iter().filter_map(|pause| pause.query.as_ref()).chain(&query).map(rows).sum::<usize>();
        if pauses.len() >= limits::PAUSES_PER_QUEUE || all > limits::PAUSE_ROWS_PER_QUEUE {
            return Err(Error::TooManyPauses.into());
        }
        let id = cx.next_revision();
        self.queue_mut(slot).pauses.push(PauseRow { id, kind: command.kind, query });
        self.compile_pauses(slot);
        Ok(Outcome::Paused.into())
    }

    /// Compiles the queries of a queue's pauses, after these have changed.
    pub(in crate::queue) fn compile_pauses(&mut self, slot: Slot<QueueRow>) {
        let index = &self.state(slot).index;
        let dequeue = self.queue_row(slot).pauses.iter().filter(|pause| pause.kind == PauseKind::Dequeue);
        let pauses = dequeue.filter_map(|pause| Some((pause.id, index.compile(pause.query.as_ref()?)))).collect();
        self.state_mut(slot).pauses = pauses;
    }
}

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
