//! The settings of a queue over HTTP.

use std::collections::BTreeSet;

use http::Method;
use serde_json::{Value, json};
use willow_api::ErrorCode;

use super::items::with_queue;
use crate::tests::harness::Harness;

/// The Rust client of earlier releases refuses a reply with other fields there.
#[tokio::test]
async fn the_defaults_have_new_fields_only_if_they_are_used() {
    let server = with_queue(&json!({"name": "q"})).await;
    let first = ["updatable", "max_attempts", "backoff", "retry_position", "lease_ms", "priority", "weight"];
    let fields = |queue: &Value| queue["defaults"].as_object().unwrap().keys().cloned().collect::<BTreeSet<_>>();
    assert_eq!(fields(&server.get("/v1/queues/q").await.ok(200)), first.map(str::to_owned).into());
    let queue = server.post("/v1/queues", &json!({"name": "r", "defaults": {"in_order": true}})).await.ok(201);
    assert!(fields(&queue).contains("in_order"));
}

#[tokio::test]
async fn a_patch_of_a_queue_changes_only_what_it_names() {
    let backoff = json!({"initial_ms": 10, "factor": 3.0, "max_ms": 50, "jitter": 0.0});
    let defaults = json!({"lease_ms": 1000, "weight": 2, "backoff": backoff});
    let server = with_queue(&json!({"name": "q", "max_items": 10, "max_dead_letters": 5, "defaults": defaults})).await;
    let mut queue = server.get("/v1/queues/q").await.ok(200);
    let patch = async |body: &Value| {
        let headers = [("content-type", "application/json")];
        server.send(Method::PATCH, "/v1/queues/q", &headers, body.to_string()).await
    };
    for (body, field, value) in [
        (json!({"max_dead_letters": 6}), "/max_dead_letters", json!(6)),
        (json!({"max_items": 11}), "/max_items", json!(11)),
        (json!({"defaults": {"priority": -1}}), "/defaults/priority", json!(-1)),
        (json!({"defaults": {"backoff": {"max_ms": 60}}}), "/defaults/backoff/max_ms", json!(60)),
    ] {
        let mut changed = patch(&body).await.ok(200);
        *queue.pointer_mut(field).unwrap() = value;
        queue["revision"] = changed["revision"].take();
        changed["revision"] = queue["revision"].clone();
        assert_eq!(changed, queue, "{body}");
    }
    assert_eq!(patch(&json!({"max_items": "unlimited"})).await.ok(200).get("max_items"), None);
    for nothing in [json!({}), json!({"defaults": {}}), json!({"max_items": null})] {
        patch(&nothing).await.problem(ErrorCode::InvalidField);
    }
    for (defaults, code, field) in [
        (json!({"priority": null, "weight": 1}), ErrorCode::InvalidField, "defaults.priority"),
        (json!({"backoff": {"max_ms": null}, "weight": 1}), ErrorCode::InvalidField, "defaults.backoff.max_ms"),
        (json!({"lease_ms": 1}), ErrorCode::OutOfBounds, "defaults.lease_ms"),
        (json!({"backoff": {"max_ms": 9}}), ErrorCode::OutOfBounds, "defaults.backoff.max_ms"),
    ] {
        let problem = patch(&json!({"defaults": defaults})).await.problem(code);
        assert_eq!(problem.facts.field.as_deref(), Some(field));
    }
}

#[tokio::test]
async fn the_longest_delay_of_a_backoff_is_not_shorter_than_its_first() {
    let server = with_queue(&json!({"name": "q"})).await;
    let backoff = json!({"initial_ms": 500, "max_ms": 100});
    let item = json!({"key_values": {"os": "linux"}, "backoff": backoff});
    let settings = json!({"defaults": {"backoff": backoff}});
    let new = json!({"name": "r", "defaults": {"backoff": backoff}});
    for (reply, field) in [
        (server.post("/v1/queues", &new).await, "defaults.backoff.max_ms"),
        (server.put("/v1/queues/q", &settings).await, "defaults.backoff.max_ms"),
        (server.post("/v1/queues/q/items", &item).await, "backoff.max_ms"),
    ] {
        let problem = reply.problem(ErrorCode::OutOfBounds);
        assert_eq!(problem.facts.field.as_deref(), Some(field));
        assert_eq!(problem.facts.bounds.as_deref(), Some("at least backoff.initial_ms, which is 500"));
    }
}

#[tokio::test]
async fn a_schedule_that_is_deleted_before_the_response_is_returned_as_it_was_set() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    let item = json!({"key_values": {"job": "report"}});
    let request = json!({"item": item, "cron": ["0 0 29 2 *"], "request_id": "r1"});
    let mut set = server.put("/v1/queues/q/schedules", &request).await.ok(200);
    server.post("/v1/queues/q/schedules/delete", &item).await.ok(200);
    // A retry writes nothing, so the deletion lies between the write and this read.
    set["revision"] = json!(0);
    assert_eq!(server.put("/v1/queues/q/schedules", &request).await.ok(200), set);
}
