//! Several calls in one request.

use serde::{Deserialize, Serialize};

use crate::{item::RawJson, object::object};

/// The most calls in one request.
pub const MAX_CALLS: usize = 1000;

/// A batch of requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"calls": [
    {"path": "/v1/limiter/counters/increment", "body": {"key_values": {"repo": "willow"}}},
    {"path": "/v1/sessions", "body": {"ttl_ms": 30000}, "request_id": "7d1e6c1a-2b54-4f0e-8a77-0c9a4b3e2f10"},
]})))]
pub struct CallsRequest {
    /// 1 to 1000 requests. They do not depend on each other, and have no order.
    #[cfg_attr(feature = "schema", schema(min_items = 1, max_items = 1000))]
    pub calls: Vec<InnerCall>,
}

/// One request of a batch. Its method is `POST`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"path": "/v1/sessions", "body": {"ttl_ms": 30000}})))]
pub struct InnerCall {
    /// Its path, without a space, such as `/v1/locks`.
    pub path: String,
    /// Its body.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = serde_json::Value))]
    pub body: Option<RawJson>,
    /// The same as its header `Idempotency-Key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 128))]
    pub request_id: Option<String>,
    /// The same as its header `traceparent`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traceparent: Option<String>,
}

/// The responses to a batch of requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "answers": [{"status": 200, "body": {"expires_in_ms": 30000}}]
})))]
pub struct CallsReply {
    /// One for each request, in the same order.
    pub answers: Vec<InnerAnswer>,
}

/// The response to one request of a batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"status": 200, "body": {"expires_in_ms": 30000}})))]
pub struct InnerAnswer {
    /// The status that the request would have had alone.
    pub status: u16,
    /// Its response, or a problem if the status is 400 or more.
    #[cfg_attr(feature = "schema", schema(value_type = serde_json::Value))]
    pub body: RawJson,
}

object!(CallsRequest, InnerCall);
