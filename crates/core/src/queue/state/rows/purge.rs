//! The stored progress of an operation that goes through many items or dead letters in steps.

use serde::{Deserialize, Serialize};
use willow_model::{Id, Revision};
use willow_query::Query;

use super::item_list::ItemEntry;
use crate::{access::Reach, queue::RescheduleTo, types::item::ItemChange};

/// An unfinished purge, redrive or reschedule. It affects only items that were there when it started.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::queue) struct PurgeRow {
    pub(in crate::queue) query: Query,
    /// Items that were created or became dead letters later are not affected.
    pub(in crate::queue) until: Revision,
    pub(in crate::queue) at: PurgePosition,
    /// The id under which its progress can be read.
    #[serde(rename = "+20 operation")]
    pub(in crate::queue) operation: Option<Id>,
    /// Set until it has gone through the archived dead letters.
    #[serde(rename = "+20 archive")]
    pub(in crate::queue) archive: Option<ArchivePosition>,
    /// The dead letters that the current pass of a redrive has skipped.
    #[serde(rename = "+20 skipped")]
    pub(in crate::queue) skipped: u64,
    /// Archived dead letters whose segments are lost.
    #[serde(rename = "+20 unreadable")]
    pub(in crate::queue) unreadable: u64,
    /// The grants of a restricted caller.
    #[serde(rename = "+23 reach")]
    pub(in crate::queue) reach: Option<Reach>,
}

/// How far an operation is in the archived dead letters.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(in crate::queue) struct ArchivePosition {
    /// The age of the last segment that is done.
    pub(in crate::queue) segment: Option<(u64, u64)>,
    /// The sequence number of the last open record that is done.
    pub(in crate::queue) open: u64,
}

/// What a redrive has done in its current pass over the dead letters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::queue) enum RedrivePass {
    #[default]
    NoneSkipped,
    Skipped,
    /// It has returned a dead letter that a skipped one may depend on, so another pass follows.
    ReturnedAfterSkip,
}

/// The progress of a purge.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::queue) enum PurgePosition {
    /// Channels up to `after` are done, and of the next one the items up to `within`.
    Items { after: Option<Id>, within: (PurgedList, Option<ItemEntry>) },
    /// Dead letters that died up to `after` are done; `left` more may be purged or redriven.
    DeadLetters {
        after: Revision,
        left: u32,
        redrive: bool,
        /// See [`crate::queue::Redrive::ignores_failures`].
        #[serde(rename = "+9 ignores_failures")]
        ignores_failures: bool,
        #[serde(rename = "+12 pass")]
        pass: RedrivePass,
    },
    /// Like `Items`, but the work on items in flight is cancelled, too.
    AllItems { after: Option<Id>, within: (PurgedList, Option<ItemEntry>) },
    /// Like `Items`, but they are brought forward, or changed.
    Rescheduled {
        after: Option<Id>,
        within: (PurgedList, Option<ItemEntry>),
        to: RescheduleTo,
        #[serde(rename = "+5 change")]
        change: Option<ItemChange>,
    },
}

/// A list of a channel that a purge goes through, in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::queue) enum PurgedList {
    /// This comes first: an item that becomes due meanwhile is found among the waiting ones.
    Delayed,
    Waiting,
    InFlight,
}
