//! Requests about other requests.

use serde::{Deserialize, Serialize};

/// Cancels an earlier request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", schema(example = json!({"request_id": "0f2c8a52-6f0e-4d0b-9a3e-5b1c3d1a7c52"})))]
pub struct CancelRequest {
    /// The `request_id` of the earlier request. It must have had the same `Willow-Client`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
}

/// The result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"undone": true})))]
pub struct CancelReply {
    /// True if Willow has ended a wait, or has revoked what the request was given. If false, either the request has not
    /// arrived yet, and Willow will refuse it. Or what it was given has already ended. Or it has made a change that cannot be
    /// undone, such as an enqueue.
    pub undone: bool,
}
