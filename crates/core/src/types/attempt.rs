//! What an item carries from one attempt to the next.

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues};

use super::{item_group::Member, payload::Blob, task::JobFailure};

/// An attempt that has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedAttempt {
    /// Its number. Numbers start again after a redrive.
    pub attempt: u32,
    /// The name of its consumer.
    pub consumer: Option<Box<str>>,
    /// When it started, in ms since the Unix epoch.
    pub started_ms: u64,
    /// When it ended.
    pub ended_ms: u64,
    /// Why it failed.
    pub reason: Option<Box<str>>,
    /// Text. An item keeps only its latest traceback.
    pub traceback: Option<Blob>,
}

/// What earlier attempts have left.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastAttempts {
    /// The last state that a worker has saved: JSON.
    pub checkpoint: Option<Blob>,
    /// The last progress that a worker has reported.
    pub progress: Option<Box<str>>,
    /// The latest failures, oldest first.
    pub failures: Vec<FailedAttempt>,
}

impl PastAttempts {
    /// The checkpoint and the traceback.
    pub fn blobs(&self) -> impl Iterator<Item = &Blob> {
        self.checkpoint.iter().chain(self.failures.iter().filter_map(|failure| failure.traceback.as_ref()))
    }

    /// The same, to load them.
    pub fn blobs_mut(&mut self) -> impl Iterator<Item = &mut Blob> {
        self.checkpoint.iter_mut().chain(self.failures.iter_mut().filter_map(|failure| failure.traceback.as_mut()))
    }

    pub(crate) fn bytes(&self) -> usize {
        self.blobs().map(Blob::size).sum()
    }

    pub(crate) fn drop_tracebacks(&mut self) {
        self.failures.iter_mut().for_each(|failure| failure.traceback = None);
    }
}

/// What only some items have, as readers and workers see it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ItemDetails {
    /// Its group.
    pub member: Option<Member>,
    /// The groups that it waits for, or has waited for.
    pub after_groups: Vec<KeyValues>,
    /// Its earlier attempts.
    pub past: PastAttempts,
    /// Set for a failure handler.
    #[serde(rename = "+21 failure")]
    pub failure: Option<Box<JobFailure>>,
    /// The item that it was restored from.
    #[serde(rename = "+22 copy_of")]
    pub copy_of: Option<Id>,
}
