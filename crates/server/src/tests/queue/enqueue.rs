//! Items that are refused because too many wait or their caller may not add them, and items that are added once in a period.

use serde_json::{Value, json};
use willow_api::ErrorCode;

use crate::tests::{harness::Harness, security::access::Guarded};

const ITEMS: &str = "/v1/queues/mail/items";

fn backlog(limit: u64) -> Value {
    json!({"name": "backlog", "key_values": {"team": {"any": true}, "_willow_queue_waiting": true}, "limit": limit})
}

#[tokio::test]
async fn a_rule_limits_how_many_items_wait() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "mail"})).await.ok(201);
    let item = json!({"key_values": {"team": "a"}, "data": 1});
    server.post(ITEMS, &item).await.ok(201);
    let rule = server.post("/v1/limiter/rules", &backlog(2)).await.ok(201);
    assert_eq!((&rule["state"], &rule["buckets"]), (&json!("active"), &json!(1)), "what waits already is counted");

    let reply = server.post(&format!("{ITEMS}/batch"), &json!({"items": [item, item]})).await.ok(200);
    assert_eq!(reply["results"][0]["status"], "created");
    let refused = &reply["results"][1]["error"];
    assert_eq!((&refused["code"], &refused["denied_by"][0]["rule_name"]), (&json!("BACKLOG_FULL"), &json!("backlog")));
    let problem = server.post(ITEMS, &item).await.problem(ErrorCode::BacklogFull);
    assert_eq!(
        problem.detail,
        "2 items wait with team=a, and \"backlog\" allows 2; enqueue again when workers have taken some, or raise the limit"
    );
    let counter = json!({"key_values": {"team": "a", "_willow_queue_waiting": true}});
    let explained = server.post("/v1/limiter/explain", &counter).await.ok(200);
    assert_eq!((&explained["allowed"], &explained["denied_by"][0]["used"]), (&json!(false), &json!(2)));

    // Work in flight does not wait.
    server.post("/v1/queues/mail/dequeue", &json!({})).await.ok(200);
    server.post(ITEMS, &item).await.ok(201);
}

#[tokio::test]
async fn a_producer_does_not_see_the_rules() {
    let guarded = Guarded::start().await;
    let admin = &guarded.admin;
    guarded.post(admin, "/v1/queues", json!({"name": "mail"})).await.ok(201);
    guarded.post(admin, "/v1/limiter/rules", backlog(0)).await.ok(201);
    let producer = guarded.add("producer", json!({"allow": ["items.add"]})).await;
    let item = || json!({"key_values": {"team": "a"}});
    let seen = guarded.post(admin, ITEMS, item()).await.problem(ErrorCode::BacklogFull);
    assert_eq!(seen.facts.denied_by.unwrap().len(), 1);
    let hidden = guarded.post(&producer, ITEMS, item()).await.problem(ErrorCode::BacklogFull);
    assert_eq!(hidden.facts.denied_by, Some(vec![]));
    assert!(!hidden.detail.contains("backlog"), "{}", hidden.detail);
    let batch = guarded.post(&producer, &format!("{ITEMS}/batch"), json!({"items": [item()]})).await.ok(200);
    assert!(!batch.to_string().replace(ErrorCode::BacklogFull.title(), "").contains("backlog"), "{batch}");
}

#[tokio::test]
async fn an_item_is_added_once_in_a_period() {
    let guarded = Guarded::start().await;
    guarded.post(&guarded.admin, "/v1/queues", json!({"name": "mail"})).await.ok(201);
    let other = guarded.add("other", json!({"allow": ["items.add"]})).await;
    // A month, because it can only end during this test once a month.
    let item = json!({"key_values": {"kind": "monthly"}, "once_per": "month", "time_zone": "Europe/Berlin"});
    let first = guarded.post(&guarded.admin, ITEMS, item.clone()).await.ok(201);
    let again = guarded.post(&other, ITEMS, item).await.ok(200);
    assert_eq!((&again["status"], &again["item"]), (&json!("duplicate"), &first["item"]));

    let wrong = [
        (json!({"once_per": "month", "time_zone": "Mars/Olympus"}), "time_zone"),
        (json!({"time_zone": "UTC"}), "time_zone"),
        (json!({"once_per": "day", "idempotency_key": "x"}), "idempotency_key"),
    ];
    for (mut item, field) in wrong {
        item["key_values"] = json!({"a": 1});
        let problem = guarded.post(&guarded.admin, ITEMS, item).await.problem(ErrorCode::InvalidField);
        assert_eq!(problem.facts.field.as_deref(), Some(field));
    }
}

#[tokio::test]
async fn a_refusal_names_the_item_that_its_caller_may_not_add() {
    let guarded = Guarded::start().await;
    guarded.post(&guarded.admin, "/v1/queues", json!({"name": "q"})).await.ok(201);
    let token = guarded.add("team-a", json!({"allow": ["producer"], "where": "team = \"a\""})).await;
    let [ours, theirs] = ["a", "b"].map(|team| json!({"key_values": {"team": team}}));
    for (path, body, field) in [
        ("/v1/queues/q/items/batch", json!({"items": [ours, theirs]}), "items[1].key_values"),
        ("/v1/queues/q/items", theirs.clone(), "key_values"),
    ] {
        let refused = guarded.post(&token, path, body).await.problem(ErrorCode::Forbidden);
        assert_eq!(refused.facts.field.as_deref(), Some(field), "{}", refused.detail);
    }
}
