//! The results of commands.

use serde::{Deserialize, Serialize};
use willow_model::{Id, Revision};
use willow_query::PageTokenError;

use super::{app, chain, limit, limit_error, lock, lock_error, queue_error, queue_outcome};
use crate::types::partition::{PartitionError, PartitionOutcome};
use crate::{
    LogVersion, SpaceNumber, access, catalogue,
    space_list::{self, SpaceRecord},
};

pub use crate::ids::WaiterId;

/// The answer to one envelope.
pub type Reply = Result<Outcome, Refusal>;

/// The result of a successful command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Outcome {
    /// Done, without further data.
    Done,
    /// The command is waiting. [`crate::Effect::Resolve`] brings the reply for this waiter.
    Waiting(WaiterId),
    /// A request was cancelled.
    Cancelled {
        /// Whether there was something to end or undo.
        undone: bool,
    },
    /// Locker.
    Lock(lock::Outcome),
    /// Limiter.
    Limit(limit::Outcome),
    /// Queue.
    Queue(queue_outcome::Outcome),
    /// A round-robin lookup.
    Cursor(Advanced),
    /// Catalogue: the node's new record.
    Catalogue(catalogue::Outcome),
    /// The list of spaces: the new record of a space.
    Space(SpaceRecord),
    /// A space was removed from the machine.
    SpaceRemoved {
        /// The last revision that it had. Zero if it was not there.
        revision: Revision,
    },
    /// Catalogue: the group's new record.
    Group(catalogue::GroupRecord),
    /// Access control: the new record of an identity.
    Identity(Box<access::Identity>),
    /// A step of the upkeep of a partitioned space.
    Partition(PartitionOutcome),
    /// Apps and workers.
    App(app::Outcome),
    /// A step of an erasure.
    Erased(Box<super::erasure::Findings>),
    /// A response that the server has had recorded.
    Response(Box<[u8]>),
}

/// Why a command was refused. Each family of operations has its own error enum. The API maps each error to a code.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The request id was already used for another request.
    #[error("request_id was already used for a different request; choose a new one")]
    RequestIdReused,
    /// The cluster already has an id.
    #[error("the cluster is already initialized")]
    AlreadyInitialized,
    /// Locker.
    #[error(transparent)]
    Lock(#[from] lock_error::Error),
    /// Limiter.
    #[error(transparent)]
    Limit(#[from] limit_error::Error),
    /// Queue.
    #[error(transparent)]
    Queue(#[from] queue_error::Error),
    /// Other callers take everything that a round robin finds.
    #[error("too many callers move this cursor at once; retry later")]
    CursorBusy,
    /// The page token does not belong to this query.
    #[error("page_token: {0}")]
    PageToken(#[from] PageTokenError),
    /// The wait was cancelled.
    #[error("the wait was cancelled")]
    WaitCancelled,
    /// Too many callers are already waiting.
    #[error("too many callers are waiting; retry later")]
    TooManyWaiters,
    /// Catalogue.
    #[error(transparent)]
    Catalogue(#[from] catalogue::Error),
    /// The list of spaces.
    #[error(transparent)]
    SpaceList(#[from] space_list::Error),
    /// The space was deleted, or is not there yet.
    #[error("there is no such space")]
    NoSuchSpace,
    /// The space was detached. Nothing was done.
    #[error("the space is in group {group} now")]
    SpaceMoved {
        /// The Raft group that has it.
        group: u32,
    },
    /// The queue has a space of its own. Nothing was done.
    #[error("the queue is in another space now")]
    QueueMoved {
        /// The space that has it.
        space: SpaceNumber,
    },
    /// A node of the cluster cannot follow a log of this version.
    #[error("a node of the cluster cannot follow version {version} of the log; start a newer version of willow there")]
    NodeTooOld {
        /// The version.
        version: LogVersion,
    },
    /// The list of groups.
    #[error(transparent)]
    Group(#[from] catalogue::GroupError),
    /// Access control.
    #[error(transparent)]
    Access(#[from] access::Error),
    /// The identity of the caller has lost rights, and its node did not know this yet.
    #[error("your permissions have just changed; retry the request")]
    RightsChanged,
    /// The call would wait for itself.
    #[error("the request would deadlock")]
    Circle(Box<chain::Circle>),
    /// The space is partitioned.
    #[error(transparent)]
    Partition(#[from] PartitionError),
    /// Apps and workers.
    #[error(transparent)]
    App(#[from] app::Error),
}

impl Outcome {
    /// Whether anything changed. A batch in which every part was refused and a dequeue without items changed nothing,
    /// so a retry may execute it again.
    #[must_use]
    pub fn has_changed(&self) -> bool {
        match self {
            Self::Limit(limit::Outcome::Checked(checked)) => checked.is_counted,
            Self::Queue(queue_outcome::Outcome::Enqueued(answers)) => answers.iter().any(Result::is_ok),
            Self::Queue(queue_outcome::Outcome::Acked(answers)) => answers.iter().any(Result::is_ok),
            Self::Queue(queue_outcome::Outcome::Dequeued(deliveries)) => !deliveries.is_empty(),
            Self::Queue(queue_outcome::Outcome::Settled(reply)) => {
                !reply.next.is_empty() || reply.results.iter().any(Result::is_ok)
            }
            _ => true,
        }
    }
}

/// The result of moving a cursor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Advanced {
    /// The picked resource. `None` if others have taken all matches in the command. Then a new search is needed.
    pub id: Option<Id>,
    /// How many of the following matches in the command were picked, too. The first match follows the last one.
    #[serde(rename = "+10 more")]
    pub more: u32,
}

impl From<lock::Outcome> for Outcome {
    fn from(outcome: lock::Outcome) -> Self {
        Self::Lock(outcome)
    }
}

impl From<limit::Outcome> for Outcome {
    fn from(outcome: limit::Outcome) -> Self {
        Self::Limit(outcome)
    }
}

impl From<queue_outcome::Outcome> for Outcome {
    fn from(outcome: queue_outcome::Outcome) -> Self {
        Self::Queue(outcome)
    }
}
