//! Item groups, as producers and readers see them.

use serde::{Deserialize, Serialize};
use willow_model::{
    Id, KeyValues,
    words::{ItemGroupState, OnFailure},
};

/// The place of an item in a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The key values of the group.
    pub group: KeyValues,
    /// Orders the results. A group has one member with each index. For a new item, `None` means one more than the highest.
    pub index: Option<u32>,
}

/// The numbers of a group's members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberCounts {
    /// All that were added.
    pub total: u32,
    /// Those that have succeeded.
    pub done: u32,
    /// Those that were dead-lettered.
    pub failed: u32,
    /// Those that were cancelled or purged, or whose queue was deleted.
    pub cancelled: u32,
}

impl MemberCounts {
    /// Those that have not ended.
    #[must_use]
    pub const fn pending(self) -> u32 {
        self.total - self.done - self.failed - self.cancelled
    }
}

/// An item group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ItemGroupView {
    /// Its id.
    pub id: Id,
    /// Its key values.
    pub key_values: KeyValues,
    /// Its state.
    pub state: ItemGroupState,
    /// Whether it accepts no more members.
    pub is_sealed: bool,
    /// What a failed member does to it.
    pub on_failure: OnFailure,
    /// How long it is kept when it is no longer in use, in ms.
    pub keep_ms: u64,
    /// Its members.
    pub counts: MemberCounts,
    /// Time since its creation, in ms.
    pub age_ms: u64,
    /// Time since its end, in ms.
    pub ended_ago_ms: Option<u64>,
    /// The first items that wait for it or for a redrive, or that are reading its results, each with the name of its queue.
    pub dependents: Vec<(Box<str>, Id)>,
    /// If it is a map: its merge, with the name of its queue.
    #[serde(rename = "+21 merge")]
    pub merge: Option<(Box<str>, Id)>,
}

/// The groups of an item, by their ids.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupTies {
    /// The group that it belongs to.
    pub member_of: Option<Id>,
    /// The groups that it has waited for.
    pub after: Vec<Id>,
}
