//! Consumers watch their deliveries.

use http::Method;
use serde_json::{Value, json};
use tokio::{task::JoinHandle, time::timeout};
use willow_api::ErrorCode;

use crate::tests::{
    harness::{self, Harness, PATIENCE, Reply},
    security::access::Guarded,
};

const WATCH: &str = "/v1/queues/q/deliveries/watch";

async fn with_queue() -> Harness {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    server
}

fn delivered(reply: &Reply) -> Value {
    let item = &reply.ok(200)["items"][0];
    json!({"item": item["item"], "lease_token": item["lease_token"]})
}

/// Adds an item, and takes it.
async fn deliver(server: &Harness, job: u32, lease_ms: u64) -> Value {
    server.post("/v1/queues/q/items", &json!({"key_values": {"job": job}})).await.ok(201);
    delivered(&server.post("/v1/queues/q/dequeue", &json!({"lease_ms": lease_ms})).await)
}

/// Returns when the watch waits.
async fn watch(server: &Harness, items: &[&Value]) -> JoinHandle<Reply> {
    let (addr, body) = (server.addr, json!({"items": items, "wait_ms": 60_000}).to_string());
    let headers = [("content-type", "application/json")];
    let watch = tokio::spawn(async move { harness::send(addr, Method::POST, WATCH, &headers, body.into()).await });
    server.metric_is("willow_http_long_polls", 1).await;
    watch
}

async fn ended(watch: JoinHandle<Reply>) -> Value {
    timeout(PATIENCE, watch).await.expect("it ends").expect("an answer").ok(200)
}

#[tokio::test]
async fn a_watch_ends_when_an_item_is_cancelled_and_changes_nothing() {
    let server = with_queue().await;
    let (first, second) = (deliver(&server, 1, 600_000).await, deliver(&server, 2, 600_000).await);
    for wait_ms in [0, 20] {
        let reply = server.post(WATCH, &json!({"items": [first, second], "wait_ms": wait_ms})).await;
        assert_eq!(reply.ok(200), json!({"ended": [], "cancelled": []}));
    }
    let waiting = watch(&server, &[&first, &second]).await;
    // Progress changes the item, but does not end its delivery.
    let mut progress = first.clone();
    (progress["action"], progress["progress"]) = (json!("extend"), json!("40%"));
    server.post("/v1/queues/q/settle", &json!({"items": [progress]})).await.ok(200);
    let path = format!("/v1/queues/q/items/{}", second["item"].as_str().unwrap());
    server.delete(&path).await.ok(200);
    assert_eq!(ended(waiting).await, json!({"ended": [second["item"]], "cancelled": [second["item"]]}));
    assert_eq!(server.get(&path).await.ok(200)["state"], "in_flight", "until its consumer calls");
    let extend = json!({"lease_token": second["lease_token"]});
    server.post(&format!("{path}/extend"), &extend).await.problem(ErrorCode::ItemCancelled);
}

#[tokio::test]
async fn a_watch_ends_with_a_lease_and_with_a_cancellation_by_query() {
    let server = with_queue().await;
    let (short, long) = (deliver(&server, 1, 100_000).await, deliver(&server, 2, 600_000).await);
    let waiting = watch(&server, &[&short, &long]).await;
    server.clock.advance(100_001);
    assert_eq!(ended(waiting).await, json!({"ended": [short["item"]], "cancelled": []}));
    let waiting = watch(&server, &[&long]).await;
    server.post("/v1/queues/q/cancel", &json!({"query": {"matching": {"job": 2}}})).await.ok(200);
    assert_eq!(ended(waiting).await["cancelled"], json!([long["item"]]));
}

#[tokio::test]
async fn a_watch_has_bounds_and_ends_with_the_server() {
    let mut server = with_queue().await;
    let item = deliver(&server, 1, 600_000).await;
    let mut most = vec![item.clone(); 1000];
    most[999]["lease_token"] = json!("1-00000000");
    assert_eq!(server.post(WATCH, &json!({"items": most})).await.ok(200)["ended"], json!([item["item"]]));
    most.push(item.clone());
    for wrong in [json!({"items": []}), json!({"items": most}), json!({"items": [item], "wait_ms": 60_001})] {
        server.post(WATCH, &wrong).await.problem(ErrorCode::OutOfBounds);
    }
    server.post("/v1/queues/other/deliveries/watch", &json!({"items": [item]})).await.problem(ErrorCode::QueueNotFound);
    let waiting = watch(&server, &[&item]).await;
    let stopped = server.stop();
    waiting.await.expect("an answer").problem(ErrorCode::ShuttingDown);
    timeout(PATIENCE, stopped).await.expect("it ends").expect("it runs").expect("in order");
}

#[tokio::test]
async fn a_hidden_item_looks_as_if_it_were_gone() {
    let guarded = Guarded::start().await;
    let admin = &guarded.admin;
    guarded.post(admin, "/v1/queues", json!({"name": "q"})).await.ok(201);
    let mut items = Vec::new();
    for team in ["a", "b"] {
        guarded.post(admin, "/v1/queues/q/items", json!({"key_values": {"team": team}})).await.ok(201);
        items.push(delivered(&guarded.post(admin, "/v1/queues/q/dequeue", json!({})).await));
    }
    let token = guarded.add("a", json!({"allow": ["items.take"], "where": "team = \"a\""})).await;
    guarded.post(admin, "/v1/queues/q/cancel", json!({"query": {"matching": {"team": "b"}}})).await.ok(200);
    let reply = guarded.post(&token, WATCH, json!({"items": items})).await;
    assert_eq!(reply.ok(200), json!({"ended": [items[1]["item"]], "cancelled": []}));
}

#[tokio::test]
async fn a_watch_leaves_the_quota_to_heartbeats_but_has_the_same_bound() {
    let guarded = Guarded::start().await;
    let admin = &guarded.admin;
    guarded.post(admin, "/v1/queues", json!({"name": "q"})).await.ok(201);
    guarded.post(admin, "/v1/queues/q/items", json!({"key_values": {"job": 1}})).await.ok(201);
    let item = delivered(&guarded.post(admin, "/v1/queues/q/dequeue", json!({})).await);
    let identity = json!({"name": "worker", "grants": [{"allow": ["items.take"]}], "quotas": {"calls_at_once": 1}});
    let created = guarded.post(admin, "/v1/access/identities", identity).await.ok(201);
    let token = created["token"].as_str().unwrap();
    let path = format!("/v1/queues/q/items/{}", item["item"].as_str().unwrap());
    let meanwhile = async {
        let metrics = async || guarded.server.call_as(admin, Method::GET, "/metrics", &Value::Null).await.bytes;
        while !String::from_utf8_lossy(&metrics().await).contains("willow_http_long_polls 1") {
            tokio::time::sleep(harness::POLL_INTERVAL).await;
        }
        guarded.post(token, WATCH, json!({"items": [item]})).await.problem(ErrorCode::QuotaReached);
        for action in ["extend", "ack"] {
            guarded.post(token, &format!("{path}/{action}"), json!({"lease_token": item["lease_token"]})).await.ok(200);
        }
    };
    let meanwhile = async { timeout(PATIENCE, meanwhile).await.expect("the watch waits") };
    let (watched, ()) =
        tokio::join!(guarded.post(token, WATCH, json!({"items": [item], "wait_ms": 60_000})), meanwhile);
    assert_eq!(watched.ok(200)["ended"], json!([item["item"]]));
}
