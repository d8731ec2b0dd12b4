//! The batching and prefetch policy of the clients, which `clients/generate` reads from the document.
//! `clients/POLICY.md` explains each value.

use serde_json::{Value, json};
use willow_api::calls::MAX_CALLS;

use crate::routes::table;

/// Adds the constants, and marks the batched routes.
pub(super) fn complete(document: &mut Value) {
    for endpoint in table::all().filter(|endpoint| endpoint.is_batched) {
        document["paths"][endpoint.path]["post"]["x-willow-batched"] = true.into();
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
