//! How far the searches for waiting consumers are.

use serde::{Deserialize, Serialize};

use super::{BlockedBy, ChannelScan, QueueRow};
use crate::{
    WaiterId,
    table::{Row, Slot},
};

/// A search for all waiting consumers, by age. See [`crate::queue::dispatch::background_search`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::queue) struct ConsumerSweep {
    /// The next consumer.
    pub(in crate::queue) next: WaiterId,
    /// The last consumer.
    pub(in crate::queue) until: WaiterId,
    /// More channels became available meanwhile: afterwards, the sweep starts again.
    pub(in crate::queue) repeat: bool,
    /// Set if the sweep is only because of this open set. It ends when the set is closed again.
    pub(in crate::queue) open_set: Option<BlockedBy>,
    /// For how many more steps of the job it may wait, while [`crate::queue::dispatch::contention`] serves the consumers in order.
    #[serde(rename = "+23 steps_in_order")]
    pub(in crate::queue) steps_in_order: u32,
}

/// A search for one waiting consumer that takes more time than a log entry has.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::queue) struct BackgroundSearch {
    /// The consumer: the oldest of those that want the same.
    pub(in crate::queue) waiter: WaiterId,
    pub(in crate::queue) queue: Slot<QueueRow>,
    /// Rows looked at so far.
    pub(in crate::queue) rows: u64,
    /// The progress of the search.
    pub(in crate::queue) scan: Option<Box<ChannelScan>>,
    /// More channels became available meanwhile: afterwards, the search starts again.
    pub(in crate::queue) repeat: bool,
    /// Set if the search is only because of this open set. It ends when the set is closed again.
    pub(in crate::queue) open_set: Option<BlockedBy>,
}

impl Row for BackgroundSearch {
    type Key = WaiterId;
    fn key(&self) -> WaiterId {
        self.waiter
    }
}
