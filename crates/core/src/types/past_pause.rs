//! A pause, as a replay of the past needs it.

use serde::{Deserialize, Serialize};
use willow_query::Query;

/// A time in which some channels of a queue got no deliveries.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PastPause {
    /// The channels. `None` means all.
    pub query: Option<Query>,
    /// When it began, in ms since the Unix epoch.
    pub from_ms: u64,
    /// When it ended, or the time of the read if it still lasts.
    pub until_ms: u64,
}
