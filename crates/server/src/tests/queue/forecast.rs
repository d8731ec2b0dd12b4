//! Forecasts over HTTP. `willow-forecast` tests their figures, in virtual time.

use http::Method;
use serde_json::{Value, json};
use willow_api::ErrorCode;

use crate::tests::{harness::Harness, security::access::Guarded};

async fn add(server: &Harness, item: Value) -> String {
    server.post("/v1/queues/q/items", &item).await.ok(201)["item"].as_str().unwrap().to_owned()
}

async fn take(server: &Harness) -> Value {
    let request = json!({"consumer": "w1", "lease_ms": 3_600_000});
    server.post("/v1/queues/q/dequeue", &request).await.ok(200)["items"][0].clone()
}

async fn ack(server: &Harness, delivery: &Value) {
    let path = format!("/v1/queues/q/items/{}/ack", delivery["item"].as_str().unwrap());
    server.post(&path, &json!({"lease_token": delivery["lease_token"]})).await.ok(200);
}

/// A queue under the rule `one`. Three items have ended, and one is in flight.
async fn busy_queue() -> (Harness, Value) {
    let server = Harness::start().await;
    let rule = json!({"name": "one", "key_values": {"repo": {"any": true}}, "limit": 1});
    server.post("/v1/limiter/rules", &rule).await.ok(201);
    server.post("/v1/queues", &json!({"name": "q", "history_bytes": 100_000})).await.ok(201);
    for repo in ["a", "a", "b", "a"] {
        add(&server, json!({"key_values": {"repo": repo}})).await;
    }
    for _ in 0..3 {
        ack(&server, &take(&server).await).await;
    }
    let running = take(&server).await;
    (server, running)
}

#[tokio::test]
async fn an_item_says_when_it_starts_or_why_this_is_unknown() {
    let (server, running) = busy_queue().await;
    let when = async |item: &str| server.get(&format!("/v1/queues/q/items/{item}/when")).await;
    let next = add(&server, json!({"key_values": {"repo": "a"}})).await;
    let start = when(&next).await.ok(200);
    assert_eq!((&start["ahead"], start["estimate"].is_object()), (&json!(0), true), "{start}");

    // These are newer than the forecast that the server keeps.
    server.post("/v1/queues/q/pause", &json!({"query": {"where": {"repo": {"eq": "c"}}}})).await.ok(200);
    let paused = add(&server, json!({"key_values": {"repo": "c"}})).await;
    let later = add(&server, json!({"key_values": {"repo": "a"}})).await;
    let gone = "0190163d-8694-739b-aea5-966c26f8ad99";
    let ids = json!({"items": [later, paused, running["item"], gone]});
    let starts = server.post("/v1/queues/q/items/when", &ids).await.ok(200)["items"].clone();
    assert_eq!((&starts[0]["ahead"], starts[0]["estimate"].is_object()), (&json!(1), true), "{starts}");
    let reasons = [1, 2, 3].map(|at| starts[at]["unknown"]["reason"].as_str().unwrap().to_owned());
    assert_eq!(reasons, ["paused", "not_waiting", "not_waiting"]);

    when(gone).await.problem(ErrorCode::ItemNotFound);
    server.post("/v1/queues/q/items/when", &json!({"items": []})).await.problem(ErrorCode::OutOfBounds);
}

/// The queue has no history, so the forecast need not simulate the arrivals of a day.
#[tokio::test]
async fn a_delayed_item_starts_when_it_is_due() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    let item = add(&server, json!({"key_values": {"repo": "a"}, "delay_ms": 86_400_000})).await;
    assert!(take(&server).await.is_null());
    let start = server.get(&format!("/v1/queues/q/items/{item}/when")).await.ok(200);
    let in_ms = start["estimate"]["earliest_in_ms"].as_u64().unwrap_or_default();
    assert!((82_800_000..=86_400_000).contains(&in_ms), "{start}");
}

#[tokio::test]
async fn what_if_finds_the_queues_of_a_rule_and_changes_nothing() {
    let (server, _) = busy_queue().await;
    let ask = async |request: Value| server.post("/v1/what-if", &request).await;
    let answer = ask(json!({"limits": [{"rule": "one", "limit": 0}]})).await.ok(200);
    assert_eq!(answer["queues"], json!([{"name": "q", "places": 1, "changed_places": 1}]));
    assert_eq!((&answer["group_by"], answer["groups"].as_array().unwrap().len()), (&json!(["repo"]), 2));
    let waiting = ["real", "changed"].map(|play| answer["total"][play]["still_waiting"].as_u64().unwrap());
    assert_eq!(waiting, [0, 4], "{answer}");
    assert_eq!(answer["gaps"].as_array().unwrap().last().unwrap()["reason"], "not_in_history");
    assert_eq!(server.get("/v1/limiter/rules/one").await.ok(200)["limit"], 1);

    let answer = ask(json!({"queue": "q", "workers": [{"add": 2, "like": "w1"}]})).await.ok(200);
    assert_eq!(answer["queues"][0]["changed_places"], 3);
    ask(json!({"queue": "q", "workers": [{"add": 2, "like": "w2"}]})).await.problem(ErrorCode::InvalidField);
    ask(json!({"queue": "q", "workers": [{}]})).await.problem(ErrorCode::InvalidField);
    ask(json!({"workers": [{"add": 1}]})).await.problem(ErrorCode::InvalidField);
    ask(json!({"limits": [{"rule": "two", "limit": 2}]})).await.problem(ErrorCode::RuleNotFound);
    ask(json!({"limits": [{"rule": "one", "override": "x", "limit": 2}]})).await.problem(ErrorCode::OverrideNotFound);
    let too_much = json!({"shares": [{"rule": "one", "key_values": {"team": "x"}, "guarantee": 2}]});
    assert!(ask(too_much).await.status.is_client_error());
}

#[tokio::test]
async fn a_forecast_needs_the_whole_queue() {
    let guarded = Guarded::start().await;
    let admin = &guarded.admin;
    guarded.post(admin, "/v1/queues", json!({"name": "q"})).await.ok(201);
    guarded
        .post(admin, "/v1/limiter/rules", json!({"name": "one", "key_values": {"team": "a"}, "limit": 1}))
        .await
        .ok(201);
    let item =
        guarded.post(admin, "/v1/queues/q/items", json!({"key_values": {"team": "a"}})).await.ok(201)["item"].clone();
    let team = guarded.add("team", json!({"allow": ["queues.read"], "where": "team = \"a\""})).await;
    let reader = guarded.add("reader", json!({"allow": ["queues.read"]})).await;

    let path = format!("/v1/queues/q/items/{}/when", item.as_str().unwrap());
    let start = guarded.server.call_as(&reader, Method::GET, &path, &Value::Null).await.ok(200);
    assert_eq!(start["unknown"]["reason"], "no_worker");
    guarded.server.call_as(&team, Method::GET, &path, &Value::Null).await.problem(ErrorCode::Forbidden);
    guarded.post(&team, "/v1/queues/q/items/when", json!({"items": [item]})).await.problem(ErrorCode::Forbidden);
    guarded.post(&team, "/v1/what-if", json!({"queue": "q"})).await.problem(ErrorCode::Forbidden);
    guarded.post(&reader, "/v1/what-if", json!({"queue": "q"})).await.ok(200);
    let limit = json!({"queue": "q", "limits": [{"rule": "one", "limit": 2}]});
    guarded.post(&reader, "/v1/what-if", limit).await.problem(ErrorCode::RuleNotFound);
}
