//! What a step has led to, as JSON, and whether it is as expected.

use serde_json::{Value, json};
use willow_client::Error;

/// Describes an error. A refusal has its code, and who is in the way.
pub(crate) fn failed(error: &Error) -> Value {
    let Error::Refused(problem) = error else { return json!({"error": error.to_string()}) };
    let mut seen = json!({"error": problem.code.as_str()});
    if let Some(holders) = &problem.facts.holders {
        seen["holders"] = holders.iter().map(|holder| json!(holder.owner)).collect();
    }
    if let Some(limits) = &problem.facts.denied_by {
        seen["denied_by"] = limits.iter().map(|limit| json!(limit.rule_name)).collect();
    }
    seen
}

/// Returns what is missing in the result of a step.
pub(crate) fn compare(seen: &Value, expected: &Value) -> Result<(), String> {
    if seen.get("error").is_some() && expected.get("error").is_none() {
        return Err(format!("it failed: {seen}"));
    }
    if contains(seen, expected) { Ok(()) } else { Err(format!("expected {expected}, but saw {seen}")) }
}

/// Objects may have more fields than expected, but lists have as many elements.
fn contains(seen: &Value, expected: &Value) -> bool {
    match expected {
        Value::Null => true,
        Value::Object(fields) => fields.iter().all(|(name, value)| contains(&seen[name], value)),
        Value::Array(list) => seen.as_array().is_some_and(|seen| {
            seen.len() == list.len() && seen.iter().zip(list).all(|(seen, expected)| contains(seen, expected))
        }),
        value => seen == value,
    }
}
