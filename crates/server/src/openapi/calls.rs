//! Adds to the document what the table says about each call, and what many calls have in common: arguments in the path,
//! error replies, headers for retries and edits, and `ETag`s.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use willow_api::{ErrorCode, problem};

use crate::routes::table::{self, Effect, Endpoint, Reply};

/// Completes every call of the document.
pub(super) fn complete(document: &mut Value) {
    for endpoint in table::all() {
        let operation = &mut document["paths"][endpoint.path][endpoint.method.as_str().to_lowercase()];
        add_arguments(operation, endpoint);
        let mut codes = endpoint.errors.to_vec();
        if !endpoint.is_probe() {
            codes.extend(common(endpoint, operation));
        }
        codes.sort();
        codes.dedup();
        add_headers(operation, endpoint, codes.contains(&ErrorCode::StillWaiting));
        add_problems(operation, &codes);
        add_etags(operation);
        if endpoint.reply == Reply::ForwardAuth {
            super::forward_auth::complete(operation);
        }
        operation["x-error-codes"] = codes.iter().map(|code| code.as_str()).collect();
        operation["x-permission"] = endpoint.signature.callers.as_str().into();
        let facts = [
            ("x-willow-grants", endpoint.effect == Effect::Grants),
            ("x-willow-in-space", endpoint.signature.is_in_space),
            ("x-willow-repeatable", matches!(endpoint.effect, Effect::Reads | Effect::Watches | Effect::Renews)),
        ];
        for (name, _) in facts.into_iter().filter(|(_, is_true)| *is_true) {
            operation[name] = true.into();
        }
    }
}

/// Error codes that a call can have because of its kind. The table does not list them.
fn common(endpoint: &Endpoint, operation: &Value) -> Vec<ErrorCode> {
    use ErrorCode as C;
    let has =
        |place: &str| operation["parameters"].as_array().is_some_and(|all| all.iter().any(|one| one["in"] == *place));
    let is_read = endpoint.effect.is_read();
    let mut codes = vec![C::Overloaded, C::ShuttingDown, C::NotLeader, C::NoQuorum, C::StorageFailed, C::Internal];
    codes.extend([C::HostNotAllowed, C::OriginNotAllowed, C::Unauthenticated, C::Forbidden, C::QuotaReached]);
    if !operation["requestBody"].is_null() {
        codes.extend([C::InvalidJson, C::InvalidField, C::JsonTooDeep, C::RequestTimeout, C::BodyTooLarge]);
        codes.push(C::UnsupportedMediaType);
    }
    if has("path") {
        codes.push(C::InvalidId);
    }
    if has("query") || !is_read {
        codes.push(C::InvalidParameter);
    }
    if !is_read {
        codes.extend([C::RequestIdMismatch, C::RequestIdReused, C::WaitCancelled, C::OutOfBounds, C::InvalidField]);
    }
    // A round-robin lookup moves its cursor, so it writes.
    if !matches!(endpoint.effect, Effect::Reads | Effect::Watches) {
        codes.extend([C::DiskFull, C::MemoryFull, C::OutcomeUnknown, C::NoLeader, C::NodeRemoved, C::ClusterReplaced]);
    }
    if endpoint.reply == Reply::ForwardAuth {
        let impossible = [C::HostNotAllowed, C::OriginNotAllowed, C::RequestIdMismatch, C::RequestIdReused];
        codes.retain(|code| !impossible.contains(code));
    }
    codes
}

/// Describes the parts in braces, which have the same meaning in every path.
fn add_arguments(operation: &mut Value, endpoint: &Endpoint) {
    let names = endpoint.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let mut parameters: Vec<Value> = names.map(argument).collect();
    parameters.extend(operation["parameters"].as_array().into_iter().flatten().cloned());
    if endpoint.reply == Reply::Events {
        parameters.push(json!({
            "name": "last-event-id", "in": "header", "required": false,
            "description": "Where to continue an earlier stream.",
            "schema": {"type": ["string", "null"]},
        }));
    }
    if !parameters.is_empty() {
        operation["parameters"] = parameters.into();
    }
}

fn argument(name: &str) -> Value {
    let (description, schema) = match name {
        "queue" | "rule" | "override" => (format!("The {name}'s id or name"), json!({"type": "string"})),
        "space" => ("The space's name".to_owned(), json!({"type": "string"})),
        "app" | "identity" | "issuer" | "provider" => (format!("The name of the {name}"), json!({"type": "string"})),
        "backup" => (
            "The backup's id, `latest`, or a timestamp for the last complete backup until then".to_owned(),
            json!({"type": "string"}),
        ),
        "node" => ("The node's id".to_owned(), json!({"type": "integer", "format": "uint64"})),
        "group" => ("The group's id".to_owned(), json!({"type": "integer", "format": "uint32"})),
        _ => (format!("The {name}'s id"), json!({"$ref": "#/components/schemas/Id"})),
    };
    json!({"name": name, "in": "path", "required": true, "description": description, "schema": schema})
}

/// The pattern of a [`willow_model::Holding`].
const HOLDING: &str = "((item|hold):[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|lock:[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}:[0-9]{1,19}:[0-9a-f]{8})";

fn add_headers(operation: &mut Value, endpoint: &Endpoint, may_wait: bool) {
    let mut added = Vec::new();
    if !endpoint.effect.is_read() && endpoint.effect != Effect::Batches {
        added.push(json!({
            "name": "Idempotency-Key", "in": "header", "required": false,
            "description": "The same as `request_id`: a repeat with the same id gets the recorded answer.",
            "schema": {"type": "string", "minLength": 1, "maxLength": 128, "pattern": "^[!#-~]+$"},
        }));
    }
    if !endpoint.effect.is_read() {
        added.push(json!({
            "name": "Willow-Client", "in": "header", "required": false,
            "description": "A random name of the client. It separates its `request_id`s from those of other clients. \
                Without it, a `request_id` must have at least 20 bytes.",
            "schema": {"type": "string", "minLength": 1, "maxLength": 128, "pattern": "^[!-~]+$"},
        }));
    }
    if may_wait {
        added.push(json!({
            "name": "Prefer", "in": "header", "required": false,
            "description": "`wait=25` asks for an answer after 25 seconds at the latest, because proxies often end longer calls. \
                If the call still waits, the answer is 202 `STILL_WAITING`. Then send the same call again, with the same \
                `request_id`: it keeps its place in line.",
            "schema": {"type": "string"},
            "example": "wait=25",
        }));
    }
    if ["/v1/locks", "/v1/limiter/counters/increment", "/v1/queues/{queue}/items/{item}/result"]
        .contains(&endpoint.path)
    {
        added.push(json!({
            "name": "Willow-Within", "in": "header", "required": false,
            "description": "What the caller has, and does not give back before this call has ended: `item:ID`, `hold:ID` or \
                `lock:ID:TOKEN:SESSION_END`, with commas between them. `SESSION_END` are the last 8 characters of the session. \
                Of more than 16, the last ones count. If a wait for a lock or a limit would deadlock, \
                the call is refused at once, with `circle` in its answer. A wait for a result is only reported.",
            "schema": {"type": "string", "pattern": format!("^{HOLDING}(,{HOLDING})*$")},
            "example": "item:0190163d-8694-739b-aea5-966c26f8ad99",
        }));
    }
    if endpoint.effect == Effect::Edits {
        added.push(json!({
            "name": "If-Match", "in": "header", "required": false,
            "description": "The revision that you know, as in the `ETag`. If the current one differs, the call is \
                refused.",
            "schema": {"type": "string", "pattern": "^(\\*|\"[0-9]{1,19}\")$"},
            "example": "\"17\"",
        }));
    }
    if added.is_empty() {
        return;
    }
    match operation["parameters"].as_array_mut() {
        Some(parameters) => parameters.extend(added),
        None => operation["parameters"] = added.into(),
    }
}

fn add_problems(operation: &mut Value, codes: &[ErrorCode]) {
    let mut by_status: BTreeMap<u16, Vec<ErrorCode>> = BTreeMap::new();
    for code in codes {
        by_status.entry(code.status()).or_default().push(*code);
    }
    let Some(responses) = operation["responses"].as_object_mut() else { return };
    for (status, codes) in by_status {
        let lines = codes.iter().map(|code| format!("- [`{code}`]({}): {}", code.path(), code.title()));
        let mut response = json!({
            "description": lines.collect::<Vec<_>>().join("\n"),
            "content": {problem::CONTENT_TYPE: {"schema": {"$ref": "#/components/schemas/Problem"}}},
        });
        if codes.iter().any(|code| code.is_retryable()) {
            response["headers"] = json!({"Retry-After": {
                "description": "The time after which a retry may help, in seconds, if it is known.",
                "required": false,
                "schema": {"type": "integer", "minimum": 0},
            }});
        }
        responses.insert(status.to_string(), response);
    }
}

/// Replies of these types have their revision as the `ETag`.
const TAGGED: [&str; 5] = ["Rule", "Override", "Queue", "Channel", "PatchMetadataReply"];

fn add_etags(operation: &mut Value) {
    let Some(responses) = operation["responses"].as_object_mut() else { return };
    for (_, response) in responses.iter_mut().filter(|(status, _)| status.starts_with('2')) {
        let schema = &response["content"]["application/json"]["schema"]["$ref"];
        let name = schema.as_str().and_then(|path| path.rsplit('/').next()).unwrap_or_default();
        if TAGGED.contains(&name) {
            let mut headers = Map::new();
            headers.insert(
                "ETag".to_owned(),
                json!({
                    "description": "The revision, for `If-Match`.", "required": false, "schema": {"type": "string"},
                }),
            );
            response["headers"] = headers.into();
        }
    }
}
