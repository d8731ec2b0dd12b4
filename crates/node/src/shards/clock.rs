//! The moment to which the ages in a query refer, on the clocks of all Raft groups.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use willow_core::partition::{ClockOffsets, PageStart, RoutedReply};
use willow_query::Position;

/// All parts of a page share it. It learns the offset of each group from that group's first reply.
#[derive(Clone, Debug)]
pub struct PageClock {
    pub(super) at_ms: u64,
    offsets: Arc<Mutex<ClockOffsets>>,
}

impl PageClock {
    /// `at_ms` is a log time of the first data group.
    pub(crate) fn new(at_ms: u64, offsets: ClockOffsets) -> Self {
        Self { at_ms, offsets: Arc::new(Mutex::new(offsets)) }
    }

    /// The start of a shard's part.
    #[must_use]
    pub fn start(&self, after: Option<Position>) -> PageStart {
        PageStart { after, at_ms: self.at_ms, clocks: self.offsets.lock().clone() }
    }

    /// Keeps the offsets that a shard has used.
    pub fn learn(&self, reply: &RoutedReply) {
        self.offsets.lock().by_group.extend(&reply.clock_offsets);
    }

    pub(crate) fn offsets(&self) -> BTreeMap<u32, i64> {
        self.offsets.lock().by_group.clone()
    }
}
