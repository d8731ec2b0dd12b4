//! Facets: which keys the matches of a query have, and the most frequent values of each key.

use serde::{Deserialize, Serialize};
use willow_model::{Value, ValueType};

use crate::page::QueryInput;
#[cfg(feature = "schema")]
use crate::page::{QuerySchema, TypeSchema};

/// Asks which keys and values the matches of a query have.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, remote = "Self")]
#[cfg_attr(feature = "schema", schema(example = json!({
    "query": {"where": {"repo": {"eq": "willow"}}}, "key": "branch", "prefix": "ma", "limit": 10
})))]
pub struct FacetsRequest {
    /// Which resources to look at. Leave it out for all. Its order, `limit` and `page_token` do not matter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<QuerySchema>))]
    pub query: Option<QueryInput>,
    /// Only this key. It can also be a field, such as `_willow_state`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(max_length = 128))]
    pub key: Option<String>,
    /// With `key`: only resources where its value is a string that starts with this. Without `key`: only keys that start with
    /// this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// The maximum number of values of each key. The default is 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(minimum = 1, maximum = 100))]
    pub limit: Option<u32>,
}

/// The keys and values of the matches.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({"total": 1234, "facets": [{
    "key": "branch", "count": 1200, "values_count": 57, "types": ["string"],
    "values": [{"value": "main", "count": 800}, {"value": "develop", "count": 120}]
}]})))]
pub struct FacetsReply {
    /// The number of matches.
    pub total: u64,
    /// The keys that most matches have come first. At most 50.
    pub facets: Vec<Facet>,
    /// Whether only a sample was counted, because there are too many matches. Then the numbers are estimates, and rare values may
    /// be missing. Absent if everything was counted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_estimate: bool,
}

/// A key that some matches have.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Facet {
    /// The key.
    pub key: String,
    /// How many matches have it.
    pub count: u64,
    /// How many different values it has. Absent if this is not known exactly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub values_count: Option<u64>,
    /// The types of its values.
    #[cfg_attr(feature = "schema", schema(value_type = Vec<TypeSchema>))]
    pub types: Vec<ValueType>,
    /// The most frequent values. Those with more than about 250 bytes are left out.
    pub values: Vec<FacetValue>,
}

/// A value that some matches have.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct FacetValue {
    /// The value.
    #[cfg_attr(feature = "schema", schema(value_type = crate::keys::Value))]
    pub value: Value,
    /// How many matches have it.
    pub count: u64,
}

crate::object::object! {
    FacetsRequest,
}
