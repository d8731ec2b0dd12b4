//! The sign that a space may have lost changes.

use serde::{Deserialize, Serialize};

/// A restore of a space, or of its whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Restored {
    /// The revision with which the space continued. Each restore has a greater one.
    pub revision: u64,
    /// The time of the space in the backup, in ms since the Unix epoch. Changes after it were lost.
    pub as_of_ms: u64,
}
