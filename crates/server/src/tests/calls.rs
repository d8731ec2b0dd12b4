//! Several calls in one request.

use http::Method;
use serde_json::{Value, json};
use willow_api::ErrorCode;

use super::{harness::Harness, security::access::Guarded};

const INCREMENT: &str = "/v1/limiter/counters/increment";

fn acquire(name: &str) -> Value {
    json!({"path": "/v1/locks", "body": {"key_values": {"name": name}}})
}

/// The status of each answer, or its error code.
fn results(reply: &Value) -> Vec<Value> {
    let result = |answer: &Value| answer["body"].get("code").unwrap_or_else(|| &answer["status"]).clone();
    reply["answers"].as_array().unwrap().iter().map(result).collect()
}

#[tokio::test]
async fn each_call_has_its_own_answer() {
    let server = Harness::start().await;
    server.post("/v1/locks", &acquire("taken")["body"]).await.ok(200);
    let deep: Value = serde_json::from_str(&format!("{}{}", "[".repeat(100), "]".repeat(100))).unwrap();
    let calls = json!({"calls": [
        acquire("free"),
        acquire("taken"),
        {"path": "/v1/sessions"},
        {"path": "/v1/locks", "body": {"key_values": deep}},
        {"path": "/v1/locks/no%20id/release", "body": {}},
    ]});
    let reply = server.post("/v1/calls", &calls).await.ok(200);
    assert_eq!(json!(results(&reply)), json!([200, "LOCK_HELD", 201, "JSON_TOO_DEEP", "INVALID_ID"]));
    let lock = reply["answers"][0]["body"]["locks"][0]["lock"].as_str().unwrap();
    // If the receipt had been dropped, this command would stand behind the one that takes the lock back.
    server.post(INCREMENT, &json!({"key_values": {"a": 1}})).await.ok(200);
    server.get(&format!("/v1/locks/{lock}")).await.ok(200);
}

#[tokio::test]
async fn what_would_hold_up_the_others_is_refused() {
    let server = Harness::start().await;
    let mut calls = vec![json!({"path": "/v1/locks", "body": {"key_values": {"a": 1}, "wait_ms": 1}})];
    let paths =
        ["/v1/calls", "/v1/locks/query", "/v1/queues/a/dequeue", "/v1/spaces", "/v1/spaces/a/locks", "/v1/no", ""];
    calls.extend(paths.map(|path| json!({"path": path})));
    calls.extend(["?", "#", " "].map(|sign| json!({"path": format!("/v1/queues/a{sign}/items"), "body": {}})));
    let reply = server.post("/v1/calls", &json!({"calls": calls})).await.ok(200);
    assert_eq!(results(&reply), vec![json!("INVALID_FIELD"); calls.len()]);
    for count in [0, 1001] {
        server.post("/v1/calls", &json!({"calls": vec![acquire("a"); count]})).await.problem(ErrorCode::OutOfBounds);
    }
    let headers = [("content-type", "application/json"), ("idempotency-key", "0f2c8a52-6f0e-4d0b-9a3e")];
    let with_id = server.send(Method::POST, "/v1/calls", &headers, json!({"calls": [acquire("a")]}).to_string()).await;
    with_id.problem(ErrorCode::InvalidParameter);
}

#[tokio::test]
async fn a_retry_can_come_alone_or_in_a_batch() {
    let server = Harness::start().await;
    server.post("/v1/spaces", &json!({"name": "team"})).await.ok(201);
    let call = |id: usize| json!({"path": INCREMENT, "body": {"key_values": {"a": 1}}, "request_id": id.to_string()});
    let calls = json!({"calls": (0..1000).map(call).collect::<Vec<_>>()});
    let first = server.post("/v1/spaces/team/calls", &calls).await.ok(200);
    assert_eq!(results(&first), vec![json!(200); 1000]);
    assert_eq!(server.post("/v1/spaces/team/v1/calls", &calls).await.ok(200), first);
    let alone = json!({"key_values": {"a": 1}, "request_id": "7"});
    assert_eq!(server.post(&format!("/v1/spaces/team{INCREMENT}"), &alone).await.ok(200), first["answers"][7]["body"]);
    assert_eq!(server.post("/v1/limiter/counters/query", &json!({})).await.ok(200)["items"], json!([]), "in default");
}

#[tokio::test]
async fn permissions_and_quotas_count_for_each_call() {
    let guarded = Guarded::start().await;
    let create = async |name: &str, quotas: Value| {
        let identity = json!({"name": name, "grants": [{"allow": ["locks.use"]}], "quotas": quotas});
        let created = guarded.post(&guarded.admin, "/v1/access/identities", identity).await.ok(201);
        created["token"].as_str().unwrap().to_owned()
    };
    let calls = json!({"calls": [acquire("a"), {"path": INCREMENT, "body": {"key_values": {"a": 1}}}, acquire("b")]});
    guarded.server.post("/v1/calls", &calls).await.problem(ErrorCode::Unauthenticated);
    let one_at_once = create("one-at-once", json!({"calls_at_once": 1})).await;
    let reply = guarded.post(&one_at_once, "/v1/calls", calls).await.ok(200);
    assert_eq!(json!(results(&reply)), json!([200, "FORBIDDEN", 200]));
    let slow = create("slow", json!({"calls_per_second": 1})).await;
    let many = json!({"calls": vec![json!({"path": "/v1/sessions"}); 500]});
    let results = results(&guarded.post(&slow, "/v1/calls", many).await.ok(200));
    assert_eq!(results[0], 201);
    assert!(results.iter().filter(|result| *result == "QUOTA_REACHED").count() > 400, "{results:?}");
}
