//! The recent pauses of a queue, for what-if analyses.

use willow_encoding::Layout;

use super::{
    history::Histories,
    rows::{PauseRow, QueueRow},
};
use crate::{
    queue::PauseKind,
    table::{Slot, Table},
    types::past_pause::PastPause,
};

/// The ended pauses that a queue remembers.
const KEPT: usize = 256;
/// A pause with a longer encoded query is not remembered.
const QUERY_BYTES: usize = 256;

impl PauseRow {
    fn until(&self, until_ms: u64) -> Option<PastPause> {
        let from_ms = self.since_ms.filter(|_| self.kind == PauseKind::Dequeue)?;
        Some(PastPause { query: self.query.clone(), from_ms, until_ms })
    }
}

/// The remembered pauses, and the current ones.
pub(in crate::queue) fn past_pauses(
    queue_rows: &Table<QueueRow>,
    histories: &Histories,
    queue: Slot<QueueRow>,
    now_ms: u64,
) -> Vec<PastPause> {
    let ended = histories.row(queue).into_iter().flat_map(|row| &row.pauses).cloned();
    ended.chain(queue_rows[queue].pauses.iter().filter_map(|pause| pause.until(now_ms))).collect()
}

impl Histories {
    pub(in crate::queue) fn remember_pause(&mut self, queue: Slot<QueueRow>, ended: &PauseRow, now_ms: u64) {
        let is_small = willow_encoding::to_vec(Layout::Growing, &ended.query).len() <= QUERY_BYTES;
        let Some(pause) = ended.until(now_ms).filter(|_| is_small && self.max_bytes(queue) > 0) else {
            return;
        };
        let pauses = &mut self.row_mut(queue).pauses;
        if pauses.len() == KEPT {
            pauses.pop_front();
        }
        pauses.push_back(pause);
    }
}
