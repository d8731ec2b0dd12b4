//! The methods by which the rest of the core uses the queues. Most only forward to a function, which has the documentation.
//!
//! The modules of the Queue call those functions directly, so that their imports show what they depend on.

use super::{Queues, tables};
use crate::table::Snapshot;

impl Queues {
    /// Tables with their snapshot tags.
    pub(crate) fn tables(&mut self) -> Vec<(u8, &mut dyn Snapshot)> {
        let (fair_keys, fair_caches) = self.fair_keys.tables();
        let (histories, history_parts) = self.histories.tables();
        vec![
            (tables::QUEUES, &mut self.queues),
            (tables::CHANNELS, &mut self.channels),
            (tables::ITEMS, &mut self.items),
            (tables::CONSUMERS, &mut self.consumers),
            (tables::DEAD_LETTERS, &mut self.dead_letters),
            (tables::IDEMPOTENCY_KEYS, self.idempotency_keys.table()),
            (tables::CURSORS, &mut self.cursors.rows),
            (37, self.blocked_sets.table()),
            (38, self.offers.table()),
            (39, &mut self.match_caches),
            (40, self.background_searches.table()),
            (tables::LOST_DELIVERIES, &mut self.lost_deliveries),
            (tables::ITEM_EXTRAS, self.extras.table()),
            (tables::FAIR_KEYS, fair_keys),
            (44, fair_caches),
            (tables::SCHEDULES, self.schedules.table()),
            (tables::HISTORIES, histories),
            (tables::HISTORY_PARTS, history_parts),
            (tables::QUERY_TAINTS, self.query_taints.table()),
            (49, &mut self.result_waits),
            (tables::FINISHED_ITEMS, self.finished.table()),
            (tables::ENDED_DEPENDENCIES, self.dependents.table()),
            (62, self.item_groups.table()),
        ]
    }

    /// The number of items, channels, dead letters and finished items, and the bytes of data in items and dead letters.
    pub(crate) fn size(&self) -> (usize, u64) {
        (self.items.len() + self.channels.len() + self.dead_letters.len() + self.finished.rows().len(), self.data_bytes)
    }
}
