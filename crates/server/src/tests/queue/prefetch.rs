//! Items that a worker holds before it starts them.

use serde_json::{Value, json};

use crate::tests::harness::Harness;

fn release(delivery: &Value, unstarted: bool) -> Value {
    json!({"item": delivery["item"], "lease_token": delivery["lease_token"], "action": "release", "unstarted": unstarted})
}

#[tokio::test]
async fn failure_77_only_work_that_has_started_counts() {
    let server = Harness::start().await;
    let rule = json!({"name": "quota", "key_values": {"user": {"any": true}}, "limit": 3, "per_ms": 3_600_000});
    server.post("/v1/limiter/rules", &rule).await.ok(201);
    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    for max_attempts in [2, 2, 2, 1] {
        let item = json!({"key_values": {"user": 1}, "max_attempts": max_attempts});
        server.post("/v1/queues/q/items", &item).await.ok(201);
    }
    let prefetch = json!({"max_items": 9, "prefetch": true});
    let taken = server.post("/v1/queues/q/dequeue", &prefetch).await.ok(200)["items"].take();
    let items = [release(&taken[0], false), release(&taken[1], true), release(&taken[2], true)];
    let next =
        server.post("/v1/queues/q/settle", &json!({"items": items, "next": prefetch})).await.ok(200)["next"].take();
    let attempts: Vec<&Value> = next.as_array().unwrap().iter().map(|delivery| &delivery["attempt"]).collect();
    assert_eq!(attempts, [1, 1], "one of three has used its quota");
    let waiting = json!({"where": {"_willow_waiting": {"gt": 0}}});
    server.post("/v1/queues/q/dequeue", &json!({})).await.ok(200);
    let buckets = server.post("/v1/limiter/buckets/query", &waiting).await.ok(200)["items"].take();
    assert_eq!((&buckets[0]["used"], &buckets[0]["waiting"]), (&json!(3), &json!(2)));

    let mut ack = release(&next[0], true);
    ack["action"] = json!("ack");
    let refused = server.post("/v1/queues/q/settle", &json!({"items": [ack]})).await;
    assert_eq!(refused.ok(400)["field"], "items[0].unstarted");
    let refused = server.post("/v1/queues/q/dequeue", &json!({"prefetch": true, "wait_ms": 5})).await;
    assert_eq!(refused.ok(400)["field"], "prefetch");
}
