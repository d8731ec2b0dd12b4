//! Forward-auth answers with a status and headers, and ignores the headers that other calls have in common.

use serde_json::{Value, json};

/// Replaces what the row and the common parts say about it.
pub(super) fn complete(operation: &mut Value) {
    let option = |name: &str, description: &str, schema: Value| json!({"name": name, "in": "query", "required": false, "description": description, "schema": schema});
    let (text, integer) =
        (|| json!({"type": "string"}), || json!({"type": "integer", "format": "int64", "minimum": 0}));
    operation["parameters"] = json!([
        option("_status", "The status of a refusal: 429, the default, or 403 for nginx.", integer()),
        option("_amount", "What the request counts under rules without a unit. The default is 1.", integer()),
        option(
            "_used",
            "Whether the amount and costs have happened, and count even beyond the limit.",
            json!({"type": "boolean"})
        ),
        option("_request_id", "An id that the proxy generates, so that its retry counts once.", text()),
        option("_request_id_header", "The name of a header with such an id.", text()),
    ]);
    let responses = &mut operation["responses"];
    let header = |description: &str| json!({"description": description, "required": false, "schema": text()});
    responses["200"] = json!({"description": responses["200"]["description"], "headers": {
        "RateLimit": header("What remains of the tightest limits, as in the IETF draft."),
        "RateLimit-Policy": header("Their quotas and windows."),
    }});
    for (status, refusal) in [("429", "The request is refused"), ("403", "With `_status=403`, the request is refused")]
    {
        let others = responses[status]["description"].as_str().unwrap_or_default();
        let description = format!("- [`LIMIT_REACHED`](/docs/errors/LIMIT_REACHED): {refusal}\n{others}");
        responses[status]["description"] = description.into();
    }
}
