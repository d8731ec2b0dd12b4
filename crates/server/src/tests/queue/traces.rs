//! Items that belong to a trace.

use http::Method;
use serde_json::{Value, json};
use willow_api::ErrorCode;

use crate::tests::harness::Harness;

const TRACE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
const OTHER: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-1111111111111111-00";
const ITEMS: &str = "/v1/queues/mail/items";

async fn take(server: &Harness) -> Value {
    let reply = server.post("/v1/queues/mail/dequeue", &json!({"max_items": 10})).await.ok(200);
    reply["items"].clone()
}

#[tokio::test]
async fn an_item_brings_its_trace_to_its_consumer() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "mail"})).await.ok(201);
    let item = json!({"key_values": {"team": "a"}, "data": [1], "traceparent": TRACE});
    let added = server.post(ITEMS, &item).await.ok(201);
    server.post(ITEMS, &json!({"key_values": {"team": "b"}, "data": [2]})).await.ok(201);
    let seen = server.get(&format!("{ITEMS}/{}", added["item"].as_str().unwrap())).await.ok(200);
    assert_eq!((&seen["traceparent"], &seen["content_type"]), (&json!(TRACE), &json!("application/json")));
    let query = json!({"where": {"_willow_content_type": {"eq": "application/json"}}});
    let found = server.post(&format!("{ITEMS}/query"), &query).await.ok(200);
    assert_eq!(found["items"].as_array().unwrap().len(), 2, "the trace is no part of the content type: {found}");

    let items = take(&server).await;
    assert_eq!((&items[0]["traceparent"], &items[0]["data"]), (&json!(TRACE), &json!([1])));
    assert_eq!((&items[1]["traceparent"], &items[1]["data"]), (&Value::Null, &json!([2])));

    let wrong = json!({"key_values": {"team": "a"}, "traceparent": "00-1-2-3"});
    let problem = server.post(ITEMS, &wrong).await.problem(ErrorCode::InvalidField);
    assert_eq!(problem.facts.field.as_deref(), Some("traceparent"));
}

/// Programs whose HTTP client is instrumented send the header with each call.
#[tokio::test]
async fn the_header_of_the_call_is_the_trace_of_its_items() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "mail"})).await.ok(201);
    let send = async |path: &str, headers: &[(&str, &str)], body: Value| {
        let headers = [&[("content-type", "application/json")], headers].concat();
        server.send(Method::POST, path, &headers, body.to_string()).await
    };
    let item = |team: &str| json!({"key_values": {"team": team}});
    let key = ("idempotency-key", "4bf92f3577b34da6a3ce929d0e0e");
    let first = send(ITEMS, &[("traceparent", TRACE), key], item("a")).await.ok(201);
    // A retry has a span of its own.
    let again = send(ITEMS, &[("traceparent", OTHER), key], item("a")).await.ok(201);
    assert_eq!(first, again);
    let own = json!({"key_values": {"team": "b"}, "traceparent": OTHER});
    send(&format!("{ITEMS}/batch"), &[("traceparent", TRACE)], json!({"items": [own, item("c")]})).await.ok(200);
    send(ITEMS, &[("traceparent", "nonsense")], item("d")).await.ok(201);
    let later_version = TRACE.replacen("00", "01", 1);
    send(ITEMS, &[("traceparent", &format!("{later_version}-more"))], item("e")).await.ok(201);
    send(ITEMS, &[("traceparent", &format!("{TRACE}-more"))], item("f")).await.ok(201);
    for call in
        [json!({"path": ITEMS, "body": item("g")}), json!({"path": ITEMS, "body": item("h"), "traceparent": OTHER})]
    {
        send("/v1/calls", &[("traceparent", TRACE)], json!({"calls": [call]})).await.ok(200);
    }

    let items = take(&server).await;
    let traces: Vec<_> = items.as_array().unwrap().iter().map(|item| item["traceparent"].as_str()).collect();
    let (trace, other) = (Some(TRACE), Some(OTHER));
    assert_eq!(traces, [trace, other, trace, None, Some(later_version.as_str()), None, trace, other]);
}
