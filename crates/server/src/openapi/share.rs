//! Moves what all error responses have in common to `components/responses`, and back.
//!
//! Each reference keeps its own `description`, which lists the error codes of the operation. OpenAPI 3.0 ignores a
//! description next to `$ref`, so that variant of the document keeps its responses inline.

use serde_json::Value;

/// Replaces every 4xx and 5xx response that has a problem as its body with a reference.
#[cfg(test)]
pub(super) fn error_responses(document: &mut Value) {
    let mut shared = serde_json::Map::new();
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
                *response =
                    serde_json::json!({"$ref": format!("#/components/responses/{name}"), "description": description});
            }
        }
    }
    document["components"]["responses"] = shared.into();
}

/// Replaces every reference to a shared response with that response.
pub(super) fn inline_responses(document: &mut Value) {
    let components = document["components"].as_object_mut();
    let Some(shared) = components.and_then(|components| components.remove("responses")) else { return };
    let operations = members(&mut document["paths"]).flat_map(members);
    for response in operations.filter_map(|operation| operation.get_mut("responses")).flat_map(members) {
        let name = response["$ref"].as_str().and_then(|path| path.strip_prefix("#/components/responses/"));
        let Some(mut inline) = name.map(|name| shared[name].clone()) else { continue };
        inline["description"] = response["description"].take();
        *response = inline;
    }
}

fn members(object: &mut Value) -> impl Iterator<Item = &mut Value> {
    object.as_object_mut().into_iter().flat_map(|fields| fields.values_mut())
}
