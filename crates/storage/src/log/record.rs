//! The data that callers write to the log and read from it.

use bytes::Bytes;

pub use crate::ids::{GroupId, StateKey};

/// One change to the log of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// Appends an entry. Its index must be one more than the group's last index. The very first entry of a group may
    /// have any index.
    Entry {
        group: GroupId,
        /// Raft index.
        index: u64,
        /// Raft term. The log does not interpret it.
        term: u64,
        /// The entry. The log does not interpret it.
        payload: Bytes,
    },
    /// Removes the group's entries from `from` on. It is not an error if there are none.
    Truncate {
        group: GroupId,
        /// First index removed.
        from: u64,
    },
    /// Removes the group's entries up to and including `up_to`. After a snapshot was installed, `up_to` may be larger
    /// than the last index. The next entry then has index `up_to + 1`.
    Purge {
        group: GroupId,
        /// Last index removed.
        up_to: u64,
    },
    /// Sets a small durable value. Replaces the old one.
    State {
        group: GroupId,
        /// Which value.
        key: StateKey,
        /// The value. The log does not interpret it.
        value: Bytes,
    },
    /// Removes everything about the group: entries, purge point and state.
    Forget { group: GroupId },
}

impl Record {
    /// The group that the record changes.
    pub fn group(&self) -> GroupId {
        match *self {
            Self::Entry { group, .. }
            | Self::Truncate { group, .. }
            | Self::Purge { group, .. }
            | Self::State { group, .. }
            | Self::Forget { group } => group,
        }
    }
}

/// An entry that was read from the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Raft index.
    pub index: u64,
    /// Raft term.
    pub term: u64,
    /// The entry.
    pub payload: Bytes,
}

/// The range of a group's entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bounds {
    /// First index. Equal to `next` if there are no entries.
    pub first: u64,
    /// Index of the next entry.
    pub next: u64,
    /// Term of the last entry.
    pub last_term: Option<u64>,
    /// Last index purged.
    pub purged: Option<u64>,
}

impl Bounds {
    /// Index and term of the last entry.
    pub fn last(&self) -> Option<(u64, u64)> {
        self.last_term.map(|term| (self.next - 1, term))
    }

    /// Number of entries.
    pub fn len(&self) -> u64 {
        self.next - self.first
    }

    /// Whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
