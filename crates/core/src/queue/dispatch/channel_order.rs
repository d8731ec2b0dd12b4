//! The order of the channels in a pool.

use serde::{Deserialize, Serialize};

use crate::{
    queue::state::{
        positions::inverse,
        rows::{Channel, PoolEntry},
    },
    table::Slot,
};

/// A position in an order, and the channel. The slot is only decisive among items that were moved to the front of the queue.
pub(in crate::queue) type Rank = (u64, u64, Slot<Channel>);

/// The orders in which pools are sorted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::queue) enum ChannelOrder {
    Oldest,
    Priority,
    LongestIdle,
}

impl ChannelOrder {
    pub(in crate::queue) const ALL: [Self; 3] = [Self::Oldest, Self::Priority, Self::LongestIdle];

    pub(in crate::queue) fn rank(self, entry: &PoolEntry, channel: Slot<Channel>) -> Rank {
        let (first, second) = entry.place;
        match self {
            Self::Oldest => (first, second, channel),
            Self::Priority if entry.is_before_priorities => (0, second, channel),
            Self::Priority => (inverse(entry.priority), first, channel),
            Self::LongestIdle => (entry.delivered.0, first, channel),
        }
    }
}
