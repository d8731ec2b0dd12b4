//! Pauses a queue, or some of its channels.
//!
//! The cost of a pause does not depend on the number of matching channels: a channel is compared with the pauses only
//! when a consumer is about to get it. If a pause matches, it blocks the channel.

use serde::{Deserialize, Serialize};
use willow_query::Query;

use crate::{
    Context, Feature, Reply,
    ids::Selector,
    limits,
    queue::{
        Error, Queues,
        state::{
            pauses::selection,
            rows::{PauseRow, QueueRow},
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
}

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
        if cx.has(Feature::HeavyItems) {
            self.cancel_paused_claims(slot, cx);
        }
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
