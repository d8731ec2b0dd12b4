//! What is in use, and who waits for it: buckets, holds, sessions, waiting consumers, and the overview of a space.

use serde_json::{Value, json};
use willow_api::ErrorCode;

use super::{harness::Harness, security::access::Guarded};

/// One rule for each branch, of which one has a hold, and a queue with an item.
async fn fill(post: impl AsyncFn(&str, Value)) {
    let rule = json!({"name": "per-team", "key_values": {"team": {"any": true}}, "limit": 4});
    post("/v1/limiter/rules", rule).await;
    let rule = json!({"name": "of-a", "key_values": {"team": "a"}, "limit": 5, "per_ms": 60_000});
    post("/v1/limiter/rules", rule).await;
    for (team, amount) in [("a", 1), ("b", 3)] {
        let hold = json!({"key_values": {"team": team}, "amount": amount, "hold": {"ttl_ms": 60_000}});
        post("/v1/limiter/counters/increment", hold).await;
    }
    post("/v1/queues", json!({"name": "q"})).await;
    post("/v1/queues/q/items", json!({"key_values": {"team": "a"}})).await;
    post("/v1/locks", json!({"key_values": {"team": "b"}, "owner": "anna"})).await;
}

fn list(page: &Value, field: &str) -> Vec<Value> {
    page["items"].as_array().unwrap().iter().map(|item| item[field].clone()).collect()
}

#[tokio::test]
async fn everything_in_use_can_be_listed() {
    let server = Harness::start().await;
    fill(async |path: &str, body| assert!(server.post(path, &body).await.status.is_success(), "{path}")).await;
    let buckets = server.post("/v1/limiter/buckets/query", &json!({})).await.ok(200);
    assert_eq!(list(&buckets, "fullness"), [75, 25, 20]);
    let (team, rule) = (json!({"team": "b"}), &buckets["items"][0]);
    assert_eq!((&rule["rule_name"], &rule["key_values"], &rule["used"]), (&json!("per-team"), &team, &json!(3)));
    assert_eq!(list(&buckets, "per_ms"), [Value::Null, Value::Null, json!(60_000)]);

    let holds = server.post("/v1/limiter/holds/query", &json!({"where": {"team": {"eq": "b"}}})).await.ok(200);
    assert_eq!(list(&holds, "amount"), [3]);
    let id = json!({"hold": holds["items"][0]["id"]});
    server.post("/v1/limiter/holds/release", &id).await.problem(ErrorCode::HoldNotFound);

    let sessions = server.post("/v1/sessions/query", &json!({})).await.ok(200);
    assert_eq!((list(&sessions, "owner"), list(&sessions, "locks")), (vec![json!("anna")], vec![json!(1)]));
    let id = json!({"session": sessions["items"][0]["id"]});
    server.post("/v1/sessions/end", &id).await.problem(ErrorCode::SessionExpired);

    let dequeue = json!({"query": {"where": {"os": {"eq": "linux"}}}, "wait_ms": 60_000, "consumer": "w1"});
    let wait = server.post("/v1/queues/q/dequeue", &dequeue);
    let consumer = async {
        loop {
            let page = server.post("/v1/queues/q/consumers/query", &json!({})).await.ok(200);
            if let Some(consumer) = page["items"].as_array().unwrap().first() {
                return consumer.clone();
            }
        }
    };
    let consumer = tokio::select! {
        consumer = consumer => consumer,
        _ = wait => panic!("there is nothing to take"),
    };
    assert_eq!((&consumer["consumer"], &consumer["query"]), (&json!("w1"), &json!("os = \"linux\"")));
    let round_robin = json!({"pick": {"round_robin": {"cursor": "c"}}});
    server.post("/v1/sessions/query", &round_robin).await.problem(ErrorCode::InvalidQuery);
}

#[tokio::test]
async fn an_overview_is_shared_for_a_moment() {
    let server = Harness::start().await;
    fill(async |path: &str, body| assert!(server.post(path, &body).await.status.is_success(), "{path}")).await;
    let overview = server.get("/v1/overview").await.ok(200);
    assert_eq!(overview["cluster_id"], server.get("/v1/cluster").await.ok(200)["id"]);
    assert_eq!((&overview["queues"]["total"], &overview["queues"]["waiting"]), (&json!(1), &json!(1)));
    assert_eq!(overview["locks"], json!({"held": 1, "waiting": 0}));
    assert_eq!(overview["minutes"].as_array().unwrap().len(), 60);
    assert_eq!(overview["oldest_waiting"][0]["queue"], "q");
    assert_eq!(overview["fullest_limits"][0]["used"], 3);
    assert_eq!(overview.get("is_restricted"), None);
    // In tests, an answer is kept for an hour.
    server.post("/v1/queues/q/items", &json!({"key_values": {"team": "b"}})).await.ok(201);
    for path in ["/v1/overview", "/v1/spaces/default/overview"] {
        let mut same = server.get(path).await.ok(200);
        same["age_ms"] = overview["age_ms"].clone();
        assert_eq!(same, overview, "{path}");
    }
    server.post("/v1/spaces", &json!({"name": "other"})).await.ok(201);
    assert_eq!(server.get("/v1/spaces/other/overview").await.ok(200)["queues"]["total"], 0);
}

#[tokio::test]
async fn callers_see_only_what_is_theirs() {
    let guarded = Guarded::start().await;
    let admin = &guarded.admin;
    fill(async |path: &str, body| {
        assert!(guarded.post(admin, path, body).await.status.is_success(), "{path}");
    })
    .await;
    let team = guarded.add("team", json!({"allow": ["operator"], "where": "team = \"a\""})).await;
    let ask = async |token: &str, path: &str| guarded.post(token, path, json!({"count": true})).await;
    let buckets = ask(&team, "/v1/limiter/buckets/query").await.ok(200);
    assert_eq!((list(&buckets, "rule_name"), &buckets["restricted"]), (vec![json!("of-a")], &json!(true)));
    assert_eq!(buckets["count"]["total"], 1);
    assert_eq!(list(&ask(&team, "/v1/limiter/holds/query").await.ok(200), "amount"), [1]);
    ask(&team, "/v1/sessions/query").await.problem(ErrorCode::Forbidden);
    ask(&team, "/v1/queues/q/consumers/query").await.problem(ErrorCode::Forbidden);
    let overview = async |token: &str| {
        guarded.server.call_as(token, http::Method::GET, "/v1/overview", &Value::Null).await.ok(200)
    };
    let all = overview(admin).await;
    assert_eq!((all["fullest_limits"].as_array().unwrap().len(), &all["locks"]["held"]), (3, &json!(1)));
    let some = overview(&team).await;
    assert_eq!((some.get("queues"), some.get("locks"), &some["is_restricted"]), (None, None, &json!(true)));
    assert_eq!(some["oldest_waiting"], json!([]));
    assert_eq!(some["fullest_limits"][0]["rule_name"], "of-a");
    let of_queue = json!({"allow": ["queues.read"], "space": "default", "queues": ["q"]});
    let reader = overview(&guarded.add("reader", of_queue).await).await;
    assert_eq!((&reader["queues"]["waiting"], &reader["fullest_limits"]), (&json!(1), &json!([])));
}
