//! The commands for the machine itself.

use serde::{Deserialize, Serialize};
use willow_model::{Id, Revision};

use crate::{LogVersion, SpaceNumber, access::identity::Right};

/// A command for the machine itself. It can be retried without harm.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// From now on, the log has at least this version. Refused if a node in the catalogue cannot follow it.
    RaiseVersion {
        /// The version.
        to: LogVersion,
    },
    /// Adds an empty space, unless it is there already.
    AddSpace(AddSpace),
    /// Removes a space and everything in it.
    RemoveSpace {
        /// The space.
        space: SpaceNumber,
    },
    /// Takes a space out, for a Raft group of its own.
    DetachSpace {
        /// The space.
        space: SpaceNumber,
        /// The new group. It must be in the catalogue already.
        group: u32,
    },
    /// Takes a queue out of its space, for a space and a Raft group of its own.
    DetachQueue(DetachQueue),
    /// An identity has lost rights. From now on, its commands are refused if their node does not know this yet. Its waits
    /// end, too. If there are many, this must be repeated.
    Fence(Right),
    /// The space to which a queue had moved is gone. So its name in the old space is free again.
    FreeQueueName {
        /// The old space.
        space: SpaceNumber,
        /// The queue.
        queue: Id,
        /// The space that is gone.
        moved_to: SpaceNumber,
        /// The old space continues after this revision. So no token of the queue returns.
        after: Revision,
    },
    /// Changes nothing. Each replica computes a digest of its state after this entry, so that they can be compared.
    Digest,
    /// Like [`Command::DetachQueue`], for a large queue. The new space starts as a copy of the old one, which replicas can prepare.
    ForkQueue(DetachQueue),
    /// The leader's wall clock is ahead of the log. Items whose `due_at` it has reached are due now. If there are many, this must be
    /// repeated.
    ReleaseDueItems {
        /// The space.
        space: SpaceNumber,
        /// The wall clock, in ms since the Unix epoch.
        wall_ms: u64,
    },
}

declare! {
    Command as it;
    since: match it {
        Self::RaiseVersion { .. }
        | Self::AddSpace(_)
        | Self::RemoveSpace { .. }
        | Self::DetachSpace { .. }
        | Self::DetachQueue(_)
        | Self::FreeQueueName { .. } => LogVersion::FIRST,
        Self::Fence(_) => Feature::AccessControl.since(),
        Self::Digest => Feature::ReplicaDigests.since(),
        Self::ForkQueue(_) => Feature::PreparedMoves.since(),
        Self::ReleaseDueItems { .. } => Feature::WallClockDueTimes.since(),
    },
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: if matches!(it, Self::RemoveSpace { .. }) { Growth::Frees } else { Growth::Neutral },
    payloads: Payloads::None,
    retry: Retry::Always,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Nothing,
    if_match: None,
    journal: None,
}

/// Adds an empty space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddSpace {
    /// The number of the space.
    pub space: SpaceNumber,
    /// The name of the space.
    pub name: Box<str>,
    /// Its revisions start after this one. So its fencing tokens are greater than those of all spaces that were deleted
    /// before.
    pub after: Revision,
}

/// Takes a queue out of its space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DetachQueue {
    /// The space that has the queue.
    pub from: SpaceNumber,
    /// The name of the queue.
    pub queue: Box<str>,
    /// The new space.
    pub space: SpaceNumber,
    /// The name of the new space.
    pub name: Box<str>,
    /// The Raft group of the new space. It must be in the catalogue already.
    pub group: u32,
}
