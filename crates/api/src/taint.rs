//! Taints, which channels and queues have. Part of [`crate::channel`].

use serde::{Deserialize, Serialize};
use willow_model::words::TaintEffect;

use crate::page::QueryInput;
#[cfg(feature = "schema")]
use crate::page::QuerySchema;

/// A mark on a channel. Only workers that tolerate it get items from this channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({"key": "gpu", "value": "a100", "effect": "NoSchedule"})))]
pub struct Taint {
    /// Its key. 1 to 256 bytes.
    #[cfg_attr(feature = "schema", schema(min_length = 1, max_length = 256))]
    pub key: String,
    /// Its value. The default is an empty value.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schema(max_length = 256))]
    pub value: String,
    /// What it does.
    pub effect: TaintEffect,
}

/// Taints for all channels that match a query.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct QueryTaints {
    /// Selects the channels. Absent for the whole queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<QuerySchema>))]
    pub query: Option<QueryInput>,
    /// Their taints.
    pub taints: Vec<Taint>,
}

crate::object::object!(Taint);
