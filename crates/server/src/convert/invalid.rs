//! Problems for invalid fields of a request.

use willow_api::{ErrorCode, Problem};

/// A field is not within its bounds.
pub(crate) fn out_of_bounds(field: impl Into<String>, bounds: impl Into<String>) -> Problem {
    let (field, bounds) = (field.into(), bounds.into());
    let detail = format!("{field} is out of bounds: {bounds}");
    Problem::new(ErrorCode::OutOfBounds, detail).at(field).with(|facts| facts.bounds = Some(bounds))
}

/// What is wrong with key values, at the field that has them.
pub(crate) fn key_values(error: &willow_model::Error, field: impl Into<String>) -> Problem {
    let code = if error.is_reserved_key() { ErrorCode::ReservedKey } else { ErrorCode::InvalidKeyValues };
    Problem::new(code, error.to_string()).at(field)
}

/// What is wrong with a query. `field` is where the query stands in the body; empty when it is the body.
pub(crate) fn query(error: &willow_query::Error, field: &str) -> Problem {
    let code = if error.path == "page_token" { ErrorCode::PageTokenMismatch } else { ErrorCode::InvalidQuery };
    let path = match (field.is_empty(), error.path.is_empty()) {
        (true, _) => error.path.clone(),
        (false, true) => field.to_owned(),
        (false, false) => format!("{field}.{}", error.path),
    };
    let problem = Problem::new(code, error.to_string());
    if path.is_empty() { problem } else { problem.at(path) }
}
