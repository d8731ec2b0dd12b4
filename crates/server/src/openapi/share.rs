//! Moves what all error responses have in common to `components/responses`.
//!
//! Each reference keeps its own `description`, which lists the error codes of the operation. OpenAPI 3.0 ignores a
//! description next to `$ref`, so that variant of the document keeps its responses inline.

use serde_json::{Map, Value, json};

/// Replaces every 4xx and 5xx response that has a problem as its body with a reference.
pub(super) fn error_responses(document: &mut Value) {
    let mut shared = Map::new();
    let operations = members(&mut document["paths"]).flat_map(members);
    for responses in operations.filter_map(|operation| operation.get_mut("responses")?.as_object_mut()) {
        for (status, response) in responses {
            let is_problem = response["content"].get(willow_api::problem::CONTENT_TYPE).is_some();
            if !is_problem || !status.starts_with(['4', '5']) {
                continue;
            }
            let (name, summary) = match response.get("headers") {
                Some(_) => ("RetryableProblemResponse", "An error. Depending on its code, a retry may succeed."),
                None => ("ProblemResponse", "An error."),
            };
            let mut common = response.clone();
            let description = std::mem::replace(&mut common["description"], summary.into());
            // A response with other headers or content stays inline.
            if *shared.entry(name).or_insert_with(|| common.clone()) == common {
                *response = json!({"$ref": format!("#/components/responses/{name}"), "description": description});
            }
        }
    }
    document["components"]["responses"] = shared.into();
}

fn members(object: &mut Value) -> impl Iterator<Item = &mut Value> {
    object.as_object_mut().into_iter().flat_map(|fields| fields.values_mut())
}
