//! What a channel remembers of its wait for capacity.

use serde::{Deserialize, Serialize};
use willow_model::Id;

use crate::WaiterId;

/// Which limits have blocked a channel. See [`crate::queue::dispatch::waiting_claims`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(in crate::queue) struct LimitHistory {
    /// The bucket that blocked it last.
    pub(in crate::queue) bucket: Id,
    /// How often this was another bucket than before, or it has lost its turn.
    pub(in crate::queue) changes: u32,
    /// The channel's claim, if it waits in the wait queues of the Limiter.
    pub(in crate::queue) waiter: Option<WaiterId>,
    /// Whether its claim was ready when no consumer waited.
    #[serde(rename = "+12 is_owed")]
    pub(in crate::queue) is_owed: bool,
    /// When its waiting claim is next checked for a worker, in ms since the Unix epoch.
    #[serde(rename = "+23 check_ms")]
    pub(in crate::queue) check_ms: Option<u64>,
    /// Whether the last check has found no worker, and none has asked for it since. Without a waiting claim, that has lapsed.
    #[serde(rename = "+23 is_unwanted")]
    pub(in crate::queue) is_unwanted: bool,
    /// The position of the claim that was ready when no consumer waited, or was withdrawn from a long window. Its next claim gets it back.
    #[serde(rename = "+23 position")]
    pub(in crate::queue) position: Option<WaiterId>,
    /// The amount of the work that has passed it while no worker waited for it, if it is ready only because of that.
    #[serde(rename = "+23 passed_by")]
    pub(in crate::queue) passed_by: Option<u64>,
    /// Whether its claim waits for a worker that polls.
    #[serde(rename = "+23 is_polled")]
    pub(in crate::queue) is_polled: bool,
    /// So many polls reserve nothing, because none came in time for its claim.
    #[serde(rename = "+23 ignored_polls")]
    pub(in crate::queue) ignored_polls: u32,
    /// Whether it returns to the list of the bucket with its next item, which has to wait for the one in flight.
    #[serde(rename = "+23 stays_listed")]
    pub(in crate::queue) stays_listed: bool,
    /// The turns that polls have lost for the channels which were first in their order, modulo ten.
    #[serde(rename = "+23 missed_polls")]
    pub(in crate::queue) missed_polls: u32,
    /// How often its claim has lapsed because no poll came in time.
    #[serde(rename = "+23 lapses")]
    pub(in crate::queue) lapses: u32,
    /// When its worker has last stayed away, if that once came regularly, and then left capacity idle.
    #[serde(rename = "+23 missed_ms")]
    pub(in crate::queue) missed_ms: Option<u64>,
    #[serde(rename = "+23 polls")]
    pub(in crate::queue) polls: Polls,
    /// Whether a worker has waited for its claim, and may ask again. See [`crate::queue::dispatch::ended_waits`].
    #[serde(rename = "+23 is_expected")]
    pub(in crate::queue) is_expected: bool,
    /// Whether a request has [marked](crate::queue::dispatch::asked_channels) it since it was last shown to polls.
    #[serde(rename = "+23 is_asked")]
    pub(in crate::queue) is_asked: bool,
}

/// Whether the worker that polls for a channel comes back. See [`crate::queue::dispatch::regular_polls`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::queue) enum Polls {
    Unknown,
    /// They have come in time so far. In ms since the Unix epoch.
    Since {
        first_ms: u64,
        last_ms: u64,
    },
    /// They did so for long enough.
    Regular {
        for_ms: u64,
    },
}
