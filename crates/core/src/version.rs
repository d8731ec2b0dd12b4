//! The version of the log: what its entries mean.
//!
//! ```text
//!  all nodes can follow version 2 ──► entry: RaiseVersion ──► from here on, `apply` does what version 2 says,
//!                                                             on every node, and in every replay
//! ```
//! Two machines that apply the same entries must do the same, even if one of them runs a newer build. So a change of
//! what `apply` does takes effect with an entry of the log, never with a new build. CONTRIBUTING.md has the recipe.

use serde::{Deserialize, Serialize};
use willow_encoding::Layout;

use crate::{Batch, Command, machine};

/// A version of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogVersion(pub u32);

impl LogVersion {
    /// The first version. A log begins with it, and the first entry of a new cluster raises it.
    pub const FIRST: Self = Self(1);
    /// The newest version that this build can follow.
    ///
    /// Version 2 has access control, and users can set reserved keys. It also has what workers need from the queue: deliveries
    /// are settled in one call that also takes the next items, work can be cancelled or brought forward, a newer version of an
    /// item never postpones it, items can recur, and the values of a key can take turns. Rules can have a window or limit how
    /// many items wait, items can be added once in a period, and queues have a history. If identities share room and there is
    /// none left, the one that has the most loses its oldest. Each space has a journal of what people change. Items can
    /// belong to a trace.
    ///
    /// Version 3 allows leases and waits of 30 days. The time for callers to come back begins when the new leader is there.
    ///
    /// From version 4 on, structs can get more fields: see [`willow_encoding`]. The first one is the trace of an item.
    /// Callers that have gone keep their places in line for a moment.
    ///
    /// Version 5 has what producers need: results and progress of their work, a time at which an item is due, work that is
    /// postponed, changed, given up at once, or done strictly in order.
    ///
    /// Version 6 has several rules for the same keys, windows of a week or a month, and shares of a limit. Producers can say where
    /// their items come from, so that none is added twice. Room under a limit goes to the most urgent work, and not to the oldest.
    ///
    /// In version 7, the history of a queue keeps the last progress of each attempt, and locks keep their last holders. A call can
    /// say within which work it waits, and is refused if it would wait for itself. People can log in at a provider.
    ///
    /// Version 8 is not released yet. Each change that it brings has a line here:
    /// - An entry can ask all replicas for a digest of their state.
    /// - A person is found by provider and `sub`, not by name. Revoking or deleting them covers the names they had before.
    /// - Queues keep receipts for the items of a source. Such items can have an id, and a time of creation.
    pub const NEWEST: Self = Self(8);

    /// How commands, rows and answers are written in this version.
    #[must_use]
    pub fn layout(self) -> Layout {
        if self < Self(4) { Layout::Fixed } else { Layout::Growing }
    }

    /// Checks that a build which can follow this version can apply the batch.
    ///
    /// # Errors
    /// If the batch raises the version further.
    pub fn check(self, batch: &Batch) -> Result<(), TooNew> {
        let raised = batch.envelopes.iter().filter_map(|envelope| match envelope.command {
            Command::Machine(machine::Command::RaiseVersion { to }) => Some(to),
            _ => None,
        });
        raised.max().map_or(Ok(()), |to| self.check_version(to))
    }

    /// Checks that a build which can follow this version can follow `other`.
    pub(crate) fn check_version(self, other: Self) -> Result<(), TooNew> {
        if other <= self { Ok(()) } else { Err(TooNew { found: other, newest: self }) }
    }
}

impl Default for LogVersion {
    fn default() -> Self {
        Self::FIRST
    }
}

impl std::fmt::Display for LogVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// This build is too old for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the log has version {found}, and this program can follow up to {newest}; start a newer version of willow")]
pub struct TooNew {
    /// The version of the log.
    pub found: LogVersion,
    /// The newest version that this build can follow.
    pub newest: LogVersion,
}
