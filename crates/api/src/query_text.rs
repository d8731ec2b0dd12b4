//! Queries as text.

use serde::{Deserialize, Serialize};

use crate::page::QueryInput;
#[cfg(feature = "schema")]
use crate::page::QuerySchema;

/// Asks for the JSON of a query's text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", schema(example = json!({"text": "os = \"linux\" order by @age_ms"})))]
pub struct ParseQueryRequest {
    /// The text, as on the command line.
    pub text: String,
}

/// The query, or what is wrong with its text.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "query": {"where": {"os": {"eq": "linux"}}, "order_by": [{"key": "_willow_age_ms"}]}
})))]
pub struct ParseQueryReply {
    /// The query. Absent if the text has an error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<QuerySchema>))]
    pub query: Option<QueryInput>,
    /// Absent if the text is correct.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub mistake: Option<Mistake>,
}

/// An error in the text of a query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Mistake {
    /// What is wrong, and how to correct it.
    pub reason: String,
    /// The line, starting with 1.
    pub line: usize,
    /// The first wrong character in the line, starting with 1.
    pub column: usize,
}
