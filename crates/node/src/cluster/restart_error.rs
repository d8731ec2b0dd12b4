//! Why a group was not restarted.

use serde::{Deserialize, Serialize};

use crate::GroupId;

/// Why [`crate::Node::restart_group`] has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum RestartError {
    /// There is no such group any more.
    #[error("there is no group {0}. A group that was restarted has a new number; `willow cluster status` lists all")]
    NoSuchGroup(GroupId),
    /// The group needs no restart, or no replica is suitable. Nothing has changed.
    #[error("{0}")]
    Refused(String),
    /// It may work later, or may have happened.
    #[error("{0}. If `willow cluster status` still lists the group in a moment, try again")]
    Pending(String),
}
