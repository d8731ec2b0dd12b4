//! The batching and prefetch policy of the clients, which `clients/generate` reads from the document.
//! `clients/POLICY.md` explains each value.

use serde_json::{Value, json};
use willow_api::calls::MAX_CALLS;

/// The routes that clients batch by themselves: the frequent ones among those that `POST /v1/calls` accepts.
const BATCHED: [&str; 15] = [
    "/v1/locks",
    "/v1/locks/{lock}/heartbeat",
    "/v1/locks/{lock}/release",
    "/v1/sessions",
    "/v1/sessions/heartbeat",
    "/v1/sessions/end",
    "/v1/limiter/counters/increment",
    "/v1/limiter/counters/decrement",
    "/v1/limiter/holds/heartbeat",
    "/v1/limiter/holds/release",
    "/v1/queues/{queue}/items",
    "/v1/queues/{queue}/items/{item}/ack",
    "/v1/queues/{queue}/items/{item}/nack",
    "/v1/queues/{queue}/items/{item}/release",
    "/v1/queues/{queue}/items/{item}/extend",
];

/// Adds the constants, and marks the batched routes.
pub(super) fn complete(document: &mut Value) {
    for path in BATCHED {
        document["paths"][path]["post"]["x-willow-batched"] = true.into();
    }
    document["x-willow-client-policy"] = json!({
        "batch_max_calls": MAX_CALLS,
        "batch_max_bytes": 512 * 1024,
        "batch_max_call_bytes": 4 * 1024,
        "batch_pause_ms": 60_000,
        "settle_max_items": 250,
        "settle_max_bytes": 48 * 1024,
        "settle_item_bytes": 192,
        "prefetch_max_items": 1000,
        "prefetch_window_ms": 50,
        "prefetch_hold_ms": 100,
    });
}

#[cfg(test)]
mod tests {
    use http::Method;

    use super::BATCHED;
    use crate::routes::table;

    #[test]
    fn the_server_accepts_every_batched_route_in_a_batch() {
        for path in BATCHED {
            let endpoint = table::all().find(|endpoint| endpoint.method == Method::POST && endpoint.path == path);
            assert!(endpoint.is_some_and(|endpoint| endpoint.may_be_carried()), "{path}");
        }
    }
}
