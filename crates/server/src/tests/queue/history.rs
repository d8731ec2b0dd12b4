//! The history of a queue over HTTP.

use http::Method;
use serde_json::{Value, json};
use willow_api::ErrorCode;

use crate::tests::{harness::Harness, security::access::Guarded};

/// Adds an item, takes it, and ends the work on it.
async fn work(server: &Harness, key_values: &Value, end: &str, body: Value) {
    server.post("/v1/queues/q/items", &json!({"key_values": key_values})).await.ok(201);
    let query = json!({"matching": key_values});
    let taken = server.post("/v1/queues/q/dequeue", &json!({"query": query, "consumer": "w1"})).await.ok(200);
    let (item, mut body) = (taken["items"][0]["item"].as_str().unwrap(), body);
    body["lease_token"] = taken["items"][0]["lease_token"].clone();
    server.post(&format!("/v1/queues/q/items/{item}/{end}"), &body).await.ok(200);
}

#[tokio::test]
async fn a_queue_says_what_ran_lately_and_what_failed() {
    let server = Harness::start().await;
    // With its size, the queue waits until the log can have histories.
    let queue = json!({"name": "q", "history_bytes": 100_000, "defaults": {"max_attempts": 1}});
    server.post("/v1/queues", &queue).await.ok(201);
    work(&server, &json!({"repo": "a"}), "ack", json!({})).await;
    work(&server, &json!({"repo": "b"}), "ack", json!({})).await;
    work(&server, &json!({"repo": "b"}), "nack", json!({"reason": "exit code 1"})).await;

    let page = server.post("/v1/queues/q/history/query", &json!({"limit": 1, "count": true})).await.ok(200);
    assert_eq!(page["count"], json!({"total": 3, "exact": true}));
    assert!(page["next_page_token"].is_string());
    let mut newest = page["items"][0].clone();
    for field in ["item", "waited_ms", "worked_ms", "age_ms", "ended_ago_ms"] {
        assert!(newest.as_object_mut().unwrap().remove(field).is_some(), "{field}");
    }
    let expected =
        json!({"key_values": {"repo": "b"}, "result": "dead", "reason": "exit code 1", "consumer": "w1", "attempt": 1});
    assert_eq!(newest, expected);
    let done = json!({"where": {"_willow_result": {"eq": "done"}, "repo": {"eq": "b"}}});
    let page = server.post("/v1/queues/q/history/query", &done).await.ok(200);
    assert_eq!(page["items"].as_array().unwrap().len(), 1);
    let sample = json!({"query": {"pick": "random"}});
    server.post("/v1/queues/q/history/count", &sample).await.problem(ErrorCode::InvalidQuery);

    let counts = server.post("/v1/queues/q/history/count", &json!({})).await.ok(200);
    let seen =
        counts["groups"].as_array().unwrap().iter().map(|group| (group["values"].clone(), group["count"].clone()));
    let failed = json!({"_willow_result": "dead", "_willow_reason": "exit code 1"});
    assert_eq!(seen.collect::<Vec<_>>(), [(json!({"_willow_result": "done"}), json!(2)), (failed, json!(1))]);
    let by = |group_by: Value| json!({"group_by": group_by});
    let counts = server.post("/v1/queues/q/history/count", &by(json!(["repo"]))).await.ok(200);
    assert_eq!(counts["groups"][0]["values"], json!({"repo": "b"}));
    server.post("/v1/queues/q/history/count", &by(json!([]))).await.problem(ErrorCode::OutOfBounds);
    server.post("/v1/queues/q/history/count", &by(json!([""]))).await.problem(ErrorCode::InvalidKeyValues);

    let activity = server.get("/v1/queues/q/activity").await.ok(200);
    let minutes = activity["minutes"].as_array().unwrap();
    let sum = |field: &str| minutes.iter().map(|minute| minute[field].as_u64().unwrap()).sum::<u64>();
    assert_eq!((minutes.len(), sum("enqueued"), sum("started"), sum("done"), sum("dead")), (60, 3, 3, 2, 1));
}

#[tokio::test]
async fn the_size_of_a_history_is_a_setting_like_others() {
    let server = Harness::start().await;
    let created = server.post("/v1/queues", &json!({"name": "q", "history_bytes": 20_000})).await.ok(201);
    assert_eq!(created["history_bytes"], 20_000);
    assert_eq!(server.get("/v1/queues/q").await.ok(200), created);
    let patch = async |body: Value| {
        let headers = [("content-type", "application/json")];
        server.send(Method::PATCH, "/v1/queues/q", &headers, body.to_string()).await
    };
    let changed = patch(json!({"max_items": 5})).await.ok(200);
    assert_eq!((&changed["history_bytes"], &changed["max_items"]), (&json!(20_000), &json!(5)));
    let changed = patch(json!({"history_bytes": 0})).await.ok(200);
    assert_eq!((&changed["history_bytes"], &changed["max_items"]), (&json!(0), &json!(5)));
    let replaced = server.put("/v1/queues/q", &json!({"max_items": 6})).await.ok(200);
    assert_eq!((&replaced["history_bytes"], &replaced["max_items"]), (&json!(0), &json!(6)));
    let replaced = server.put("/v1/queues/q", &json!({"history_bytes": 30_000})).await.ok(200);
    assert_eq!((&replaced["history_bytes"], replaced.get("max_items")), (&json!(30_000), None));
    let problem = patch(json!({"history_bytes": 16_777_217})).await.problem(ErrorCode::OutOfBounds);
    assert_eq!(problem.facts.field.as_deref(), Some("history_bytes"));
    server
        .post("/v1/queues", &json!({"name": "other", "history_bytes": 16_777_217}))
        .await
        .problem(ErrorCode::OutOfBounds);
    server.get("/v1/queues/other").await.problem(ErrorCode::QueueNotFound);
}

#[tokio::test]
async fn a_caller_that_sees_some_channels_sees_only_their_history() {
    let mut guarded = Guarded::start().await;
    let team = guarded.add("team", json!({"allow": ["operator"], "where": "team = \"a\""})).await;
    guarded.server.token = guarded.admin.clone();
    guarded.server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    for (team, end) in [("a", "ack"), ("b", "ack"), ("b", "nack"), ("a", "ack"), ("b", "ack")] {
        work(&guarded.server, &json!({"team": team}), end, json!({})).await;
    }
    let ask = async |path: &str, body: Value| guarded.post(&team, &format!("/v1/queues/q/{path}"), body).await;
    let page = ask("history/query", json!({"count": true, "limit": 2})).await.ok(200);
    let teams: Vec<_> =
        page["items"].as_array().unwrap().iter().map(|entry| entry["key_values"]["team"].clone()).collect();
    assert_eq!((teams, &page["count"]["total"], page.get("next_page_token")), (vec![json!("a"); 2], &json!(2), None));
    let counts = ask("history/count", json!({"group_by": ["team"]})).await.ok(200);
    assert_eq!(
        (&counts["groups"][0]["count"], &counts["groups"][1], &counts["others"]),
        (&json!(2), &Value::Null, &json!(0))
    );
    // This would show what others do.
    let activity = guarded.server.call_as(&team, Method::GET, "/v1/queues/q/activity", &Value::Null).await;
    activity.problem(ErrorCode::Forbidden);
}

#[tokio::test]
async fn the_age_of_finished_work_includes_its_wait_for_dependencies() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    server.post("/v1/queues/q/items", &json!({"key_values": {"n": 1}})).await.ok(201);
    server
        .post("/v1/queues/q/items", &json!({"key_values": {"n": 2}, "after": [{"key_values": {"n": 1}}]}))
        .await
        .ok(201);
    for work_ms in [7000, 2000] {
        let delivery = server.post("/v1/queues/q/dequeue", &json!({})).await.ok(200)["items"][0].clone();
        server.clock.advance(work_ms);
        let path = format!("/v1/queues/q/items/{}/ack", delivery["item"].as_str().unwrap());
        server.post(&path, &json!({"lease_token": delivery["lease_token"]})).await.ok(200);
    }
    let last = server.post("/v1/queues/q/history/query", &json!({})).await.ok(200)["items"][0].clone();
    assert_eq!(json!([last["waited_ms"], last["worked_ms"], last["age_ms"]]), json!([0, 2000, 9000]));
}
