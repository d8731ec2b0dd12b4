//! The part of an item's row that most items do not have.

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues};

use crate::types::{attempt::PastAttempts, task::JobFailure};

/// See the module. It stays with the item as a dead letter and as a finished item.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(in crate::queue) struct ItemNotes {
    pub(in crate::queue) membership: Option<Membership>,
    /// The groups that it waits for or has waited for, with their ids. They are kept while it may read their results.
    pub(in crate::queue) awaited_groups: Box<[(Id, KeyValues)]>,
    /// The other queues in which it had dependencies when it was enqueued.
    pub(in crate::queue) awaited_queues: Box<[Id]>,
    pub(in crate::queue) past: PastAttempts,
    /// Set for a failure handler.
    #[serde(rename = "+21 failure")]
    pub(in crate::queue) failure: Option<Box<JobFailure>>,
    /// It is the merge of its one awaited group: see [`crate::queue::item_groups::merges`].
    #[serde(rename = "+21 is_merge")]
    pub(in crate::queue) is_merge: bool,
    /// The item that it was restored from.
    #[serde(rename = "+22 copy_of")]
    pub(in crate::queue) copy_of: Option<Id>,
    /// Of an updatable dead letter: a newer item of its channel has run or died since.
    #[serde(rename = "+23 is_outdated")]
    pub(in crate::queue) is_outdated: bool,
    /// Of a dead letter: the item that handles its failure.
    #[serde(rename = "+23 handler")]
    pub(in crate::queue) handler: Option<Id>,
    /// It has had other data under the same id. An updatable item may have, too.
    #[serde(rename = "+23 is_revised")]
    pub(in crate::queue) is_revised: bool,
    /// For a member: the fingerprint of its equivalent data.
    #[serde(rename = "+23 equivalent")]
    pub(in crate::queue) equivalent: Option<u64>,
}

/// The place of an item in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::queue) struct Membership {
    pub(in crate::queue) group: Id,
    pub(in crate::queue) index: u32,
}
