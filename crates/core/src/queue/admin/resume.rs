//! Ends pauses.

use serde::{Deserialize, Serialize};
use willow_query::Query;

use crate::{
    Context, Reply,
    ids::Selector,
    limiter::Limiter,
    queue::{
        Error, PauseKind, Queues,
        state::{
            pauses::selection,
            rows::{BlockedBy, PauseRow},
        },
    },
    types::queue_outcome::Outcome,
};

/// Ends all pauses and drains that have exactly this query, or those of the whole queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Resume {
    /// The queue.
    pub queue: Selector,
    /// The query of the pause.
    pub query: Option<Query>,
}

impl Queues {
    pub(in crate::queue) fn resume(&mut self, command: &Resume, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let slot = self.active_queue(&command.queue)?;
        let query = command.query.clone().map(selection);
        let row = self.queue_mut(slot);
        let (ended, standing): (Vec<PauseRow>, Vec<PauseRow>) =
            std::mem::take(&mut row.pauses).into_iter().partition(|pause| pause.query == query);
        row.pauses = standing;
        if ended.is_empty() {
            return Err(Error::NoSuchPause.into());
        }
        self.compile_pauses(slot);
        cx.next_revision();
        for pause in ended.iter().filter(|pause| pause.kind == PauseKind::Dequeue) {
            if pause.query.is_none() {
                self.offers.add_queue(slot);
            } else {
                self.open_set(slot, BlockedBy::Pause(pause.id), limiter, cx);
            }
        }
        Ok(Outcome::Paused.into())
    }
}
