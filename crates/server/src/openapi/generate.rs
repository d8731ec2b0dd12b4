//! Generates the document from the endpoint table and the types of the API. Only tests compile this. One of them
//! compares the result with `api/openapi.json`, and rewrites that file with `REWRITE=1`.

use serde_json::{Value, json};
use utoipa::{PartialSchema, ToSchema};
use willow_api::{ErrorCode, Problem};

use super::{calls, exact, policy, portable, share};
use crate::routes::table;

/// The document, OpenAPI 3.1, with all responses inline.
pub(crate) fn document() -> Value {
    let mut openapi = table::document();
    let components = openapi.components.get_or_insert_default();
    let mut schemas = vec![("Problem".to_owned(), Problem::schema())];
    Problem::schemas(&mut schemas);
    components.schemas.extend(schemas);
    let mut document = serde_json::to_value(&openapi).unwrap_or_default();
    document["info"] = info();
    document["servers"] = json!([
        {"url": "/", "description": "The server that this document comes from. Locks, limits and queues are those of the \
            space `default`."},
        {"url": "/v1/spaces/{space}", "description": "The same paths in another space",
            "variables": {"space": {"default": "default", "description": "The name of the space"}}},
    ]);
    document["tags"] = tags();
    calls::complete(&mut document);
    policy::complete(&mut document);
    exact::complete(&mut document);
    let codes = &mut document["components"]["schemas"]["ErrorCode"];
    // Many generators know this name. The descriptions are in the order of the codes.
    codes["x-enum-descriptions"] = ErrorCode::ALL.iter().map(|code| code.title()).collect();
    codes["x-willow-retry"] = ErrorCode::ALL.iter().map(|code| (code.as_str(), json!(code.retry()))).collect();
    document
}

/// The same in the forms that code generators need.
pub(crate) fn for_generators() -> Value {
    let mut document = document();
    portable::rewrite(&mut document);
    document
}

/// The document as it is served and checked in, with shared error responses.
pub(crate) fn published() -> Value {
    let mut document = for_generators();
    share::error_responses(&mut document);
    document
}

fn info() -> Value {
    json!({
        "title": "Willow",
        "version": env!("CARGO_PKG_VERSION"),
        "summary": "Locks, concurrency limits, rate limits and a work queue, all addressed by key values.",
        "description": "Locks, concurrency limits, rate limits and a work queue. You address all of \
            them by sets of key-value pairs instead of names, and find them with one query language.\n\n\
            - `{rule}`, `{override}` and `{queue}` can be an id or a name. All others are ids.\n\
            - Durations are in milliseconds, in fields that end in `_ms`.\n\
            - Every call that changes something can have a `request_id` (or the header `Idempotency-Key`). If you \
            retry the call within ten minutes, you get the stored response, and nothing is done twice. Send a random \
            name of your client in `Willow-Client`, so that its ids cannot be confused with those of others.\n\
            - Edits can have the header `If-Match` with the revision, which is also the `ETag`.\n\
            - Unknown fields are rejected.\n\
            - `/v1/spaces/{space}` can prefix every path. `/v1/spaces/team-a/locks` is short for \
            `/v1/spaces/team-a/v1/locks`.\n\
            - `/v1/spaces/-` stands for all spaces. Queries of locks, rules, counters and queues accept it, and each \
            result then has the field `space`.\n\
            - Errors are `application/problem+json` (RFC 9457) with a stable `code`. Each code has a page under \
            `/docs/errors`.",
        "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
    })
}

fn tags() -> Value {
    json!([
        {"name": "locks", "description": "Exclusive, shared and semaphore locks on key values, with sessions, leases \
            and fencing tokens."},
        {"name": "limiter", "description": "Rules with wildcards, overrides, counters, holds with leases, and the \
            reasons for every decision."},
        {"name": "queue", "description": "Items in channels. Consumers take them by query, within the limits."},
        {"name": "spaces", "description": "Separate sets of locks, limits and queues in one cluster."},
        {"name": "access", "description": "Who may do what: identities, their tokens and their grants."},
        {"name": "operations", "description": "The cluster, the health of the node, and the cancelling of requests."},
    ])
}
