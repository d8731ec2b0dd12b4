//! `POST /v1/limiter/check`.

use serde_json::{Value, json};
use willow_api::ErrorCode;

use super::{INCREMENT, RULES};
use crate::{
    WindowOverflow,
    tests::{harness::Harness, security::access::Guarded},
};

const CHECK: &str = "/v1/limiter/check";
const HOUR_MS: u64 = 3_600_000;

/// An hourly limit for each value of a key, named after the key.
fn per(key: &str, limit: u64) -> Value {
    json!({"name": key, "key_values": {key: {"any": true}}, "limit": limit, "per_ms": HOUR_MS})
}

async fn server_with(rules: &[Value]) -> Harness {
    let server = Harness::start().await;
    for rule in rules {
        server.post(RULES, rule).await.ok(201);
    }
    server
}

/// A request with an entry for each of these key values.
fn request(key_values: Value) -> Value {
    json!({"entries": key_values.as_array().unwrap().iter().map(|one| json!({"key_values": one})).collect::<Value>()})
}

async fn check(server: &Harness, key_values: Value) -> Value {
    server.post(CHECK, &request(key_values)).await.ok(200)
}

fn fields(object: &Value, names: &str) -> Value {
    names.split(' ').map(|name| object[name].clone()).collect()
}

async fn counted(server: &Harness, result: &str) -> u64 {
    server.metric(&format!(r#"willow_checks_total{{via="api",result="{result}"}}"#)).await
}

#[tokio::test]
async fn overlapping_entries_count_once_and_leave_no_counter_or_hold() {
    let concurrency = json!({"name": "closed", "key_values": {"tenant": 7}, "limit": 0});
    let server = server_with(&[per("tenant", 6), concurrency]).await;
    let entries = || json!([{"tenant": 7}, {"tenant": 7, "user": "ann"}]);
    for remaining in (0..6).rev() {
        let reply = check(&server, entries()).await;
        assert_eq!(fields(&reply, "allowed limit remaining reset_ms"), json!([true, 6, remaining, HOUR_MS]));
        assert_eq!(fields(&reply["limits"][0], "bucket entries"), json!([{"tenant": 7}, [0, 1]]));
    }
    server.clock.advance(1000);
    assert_eq!(fields(&check(&server, entries()).await, "allowed retry_after_ms"), json!([false, HOUR_MS - 1000]));
    for kind in ["counters", "holds"] {
        assert_eq!(server.post(&format!("/v1/limiter/{kind}/query"), &json!({})).await.ok(200)["items"], json!([]));
    }
    server.clock.advance(HOUR_MS - 1000);
    assert_eq!(check(&server, entries()).await["remaining"], 5);
    assert_eq!(check(&server, json!([{"other": 1}])).await, json!({"allowed": true, "limits": []}));
    assert_eq!((counted(&server, "allowed").await, counted(&server, "unmatched").await), (7, 1));
}

#[tokio::test]
async fn refusals_count_nowhere_and_write_nothing() {
    let server = server_with(&[per("tenant", 6), per("user", 1)]).await;
    let mut body = request(json!([{"tenant": 7}, {"user": "ann"}]));
    server.post(CHECK, &body).await.ok(200);
    let index = server.metric("willow_node_applied_index").await;
    for number in 0..50 {
        body["request_id"] = json!((number % 2 == 0).then(|| number.to_string()));
        assert_eq!(fields(&server.post(CHECK, &body).await.ok(200), "allowed limit"), json!([false, 1]));
    }
    assert_eq!((server.metric("willow_node_applied_index").await, counted(&server, "refused").await), (index, 50));
    assert_eq!(check(&server, json!([{"tenant": 7}])).await["remaining"], 4);
}

#[tokio::test]
async fn the_limit_with_the_fewest_requests_left_or_the_longest_wait_decides() {
    let tokens = json!({"name": "llm", "key_values": {"tenant": 7}, "limit": 1000, "per_ms": 60_000, "unit": "tokens"});
    let server = server_with(&[per("tenant", 6), tokens]).await;
    for (amount, tokens, expected) in [
        (0, 0, json!([true, 6, 6, null])),
        (1, 400, json!([true, 1000, 600, null])),
        (1, 601, json!([false, 1000, 600, 60_000])),
        (6, 601, json!([false, 6, 5, HOUR_MS])),
        (6, 1001, json!([false, 1000, 600, null])),
        (u64::MAX, 0, json!([false, 6, 5, null])),
    ] {
        let body = json!({"entries": [{"key_values": {"tenant": 7}, "amount": amount, "costs": {"tokens": tokens}}]});
        let reply = server.post(CHECK, &body).await.ok(200);
        assert_eq!(fields(&reply, "allowed limit remaining retry_after_ms"), expected, "{body}");
    }
}

#[tokio::test]
async fn a_retry_gets_the_recorded_response_also_at_the_limit_and_after_a_reload() {
    let mut server = server_with(&[per("tenant", 2)]).await;
    let body = |id: &str, tenant: u64| json!({"entries": [{"key_values": {"tenant": tenant}}], "request_id": id});
    for (id, remaining) in [("a", 1), ("a", 1), ("b", 0), ("b", 0), ("a", 1)] {
        let reply = server.post(CHECK, &body(id, 7)).await.ok(200);
        assert_eq!(fields(&reply, "allowed remaining"), json!([true, remaining]), "{id}");
        server.reload(|config| config.max_window_bytes += 10_000);
    }
    server.post(CHECK, &body("a", 8)).await.problem(ErrorCode::RequestIdReused);
}

#[tokio::test]
async fn an_invalid_check_is_told_which_field_is_wrong() {
    let server = Harness::start().await;
    let costly = json!({"entries": [{"key_values": {"a": 1}, "costs": {"tokens": u64::MAX}}]});
    for (body, code, field) in [
        (request(json!([])), ErrorCode::OutOfBounds, "entries"),
        (request(json!(vec![json!({"a": 1}); 65])), ErrorCode::OutOfBounds, "entries"),
        (request(json!([{"a": 1}, {}])), ErrorCode::InvalidKeyValues, "entries[1].key_values"),
        (request(json!([{"a": {"any": true}}])), ErrorCode::InvalidKeyValues, "entries[0].key_values"),
        (costly, ErrorCode::OutOfBounds, "costs"),
    ] {
        let reply = server.post(CHECK, &body).await;
        reply.problem(code);
        assert!(reply.json()["field"].as_str().unwrap().starts_with(field), "{}", reply.json());
    }
}

#[tokio::test]
async fn at_the_bound_the_policy_decides_for_new_callers_and_other_work_continues() {
    const USED: &str = r#"willow_window_used_bytes{space="shop"}"#;
    let mut server = Harness::with(|config| config.max_window_bytes = 400).await;
    server.enter_shop().await;
    server.post(RULES, &per("user", 2)).await.ok(201);
    let assert_result = async |server: &Harness, user: u64, allowed: bool, status: &str| {
        let reply = check(server, json!([{"user": user}])).await;
        assert!(reply["allowed"] == allowed && reply["limits"][0]["status"] == status, "{user}: {reply}");
    };
    for (user, status) in [(1, "ok"), (2, "ok"), (3, "memory_full"), (1, "ok"), (1, "exceeded")] {
        assert_result(&server, user, status == "ok", status).await;
    }
    let used = server.metric(USED).await;
    assert!(used >= server.metric(r#"willow_window_max_bytes{space="shop"}"#).await);

    server.reload(|config| config.window_overflow = WindowOverflow::Allow);
    for _ in 0..3 {
        assert_result(&server, 3, true, "untracked").await;
    }
    assert_result(&server, 1, false, "exceeded").await;
    assert_eq!(server.metric(USED).await, used);
    assert_eq!((counted(&server, "memory_full").await, counted(&server, "untracked").await), (1, 3));

    server.reload(|config| config.window_overflow = WindowOverflow::Refuse);
    server.post("/v1/locks", &json!({"key_values": {"user": 4}})).await.ok(200);
    run_one_item(&server, json!({"user": 4})).await;

    server.clock.advance(2 * HOUR_MS);
    server.metric_is(USED, 0).await;
    assert_eq!(server.get(&format!("{RULES}/user")).await.ok(200)["buckets"], 0);
    assert_result(&server, 3, true, "ok").await;
}

async fn run_one_item(server: &Harness, key_values: Value) {
    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    server.post("/v1/queues/q/items", &json!({"key_values": key_values})).await.ok(201);
    let item = &server.post("/v1/queues/q/dequeue", &json!({})).await.ok(200)["items"][0];
    let ack = format!("/v1/queues/q/items/{}/ack", item["item"].as_str().unwrap());
    server.post(&ack, &json!({"lease_token": item["lease_token"]})).await.ok(200);
}

#[tokio::test]
async fn a_check_a_worker_and_a_script_share_a_rule_and_all_views_show_it() {
    let trial = json!({"name": "trial", "key_values": {"tenant": 7}, "limit": 0, "per_ms": 1000, "mode": "shadow"});
    let server = server_with(&[per("tenant", 3), trial]).await;
    let of_tenant = json!({"key_values": {"tenant": 7}});
    assert_eq!(fields(&check(&server, json!([{"tenant": 7}])).await, "allowed limit"), json!([true, 3]));
    run_one_item(&server, json!({"tenant": 7})).await;
    server.post(INCREMENT, &of_tenant).await.ok(200);
    server.post(INCREMENT, &of_tenant).await.problem(ErrorCode::LimitReached);
    assert_eq!(check(&server, json!([{"tenant": 7}])).await["allowed"], false);
    // This tenant has never had a counter.
    check(&server, json!([{"tenant": 8}])).await;

    let buckets = server
        .post("/v1/limiter/buckets/query", &json!({"where": {"_willow_limiter_rule_name": {"eq": "tenant"}}}))
        .await
        .ok(200);
    let overview = server.get("/v1/overview").await.ok(200);
    for (at, tenant, used) in [(0, 7, 3), (1, 8, 1)] {
        for list in [&buckets["items"], &overview["fullest_limits"]] {
            assert_eq!(fields(&list[at], "key_values used"), json!([{"tenant": tenant}, used]));
        }
        let explained = server.post("/v1/limiter/explain", &json!({"key_values": {"tenant": tenant}})).await.ok(200);
        let rule = explained["rules"].as_array().unwrap().iter().find(|rule| rule["name"] == "tenant").unwrap();
        assert_eq!(rule["limits"][0]["used"], used);
    }
    assert_eq!(server.get(&format!("{RULES}/tenant")).await.ok(200)["buckets"], 2);
    assert_eq!(server.get(&format!("{RULES}/trial")).await.ok(200)["shadow_denials"], 3);
}

#[tokio::test]
async fn the_response_to_an_update_shows_what_a_read_shows() {
    for partitions in [None, Some(2)] {
        let mut server = Harness::start().await;
        server.enter_shop().await;
        server.post(RULES, &per("tenant", 5)).await.ok(201);
        if let Some(partitions) = partitions {
            server.partition("tenant", partitions).await;
        }
        for tenant in 0..2 {
            check(&server, json!([{"tenant": tenant}])).await;
        }
        let rule = format!("{RULES}/tenant");
        let updated = server.put(&rule, &json!({"limit": 6, "mode": "enforce"})).await.ok(200);
        assert_eq!(fields(&updated, "limit buckets"), json!([6, 2]));
        assert_eq!(updated, server.get(&rule).await.ok(200));
    }
}

#[tokio::test]
async fn a_partitioned_space_enforces_local_and_global_limits() {
    let mut server = Harness::start().await;
    server.enter_shop().await;
    server.post(RULES, &per("tenant", 1)).await.ok(201);
    server.post(RULES, &per("route", 4)).await.ok(201);
    server.partition("tenant", 2).await;
    for tenant in 0..6 {
        for allowed in [tenant < 4, false] {
            assert_eq!(check(&server, json!([{"route": "/"}, {"tenant": tenant}])).await["allowed"], allowed);
        }
    }
    assert_eq!(server.get(&format!("{RULES}/tenant")).await.ok(200)["buckets"], 4);
    assert!(server.metric(r#"willow_window_used_bytes{space="shop"}"#).await > 5 * 224);
    server.post(CHECK, &request(json!([{"tenant": 1}, {"tenant": 2}]))).await.problem(ErrorCode::AcrossPartitions);
    server.post(CHECK, &request(json!([{"route": "/"}]))).await.problem(ErrorCode::PartitionKeyMissing);
}

#[tokio::test]
async fn a_restricted_gateway_stays_in_its_scope_and_hidden_rules_still_refuse() {
    let guarded = Guarded::start().await;
    let gateway = guarded.add("gateway", json!({"allow": ["gateway"], "where": "tenant = 7"})).await;
    let own = json!({"name": "own", "key_values": {"tenant": 7}, "limit": 5, "per_ms": HOUR_MS});
    for rule in [per("tenant", 1), own] {
        guarded.post(&guarded.admin, RULES, rule).await.ok(201);
    }
    for forbidden in [json!({"tenant": 8}), json!({"user": 1}), json!({"tenant": 7, "_plan": "gold"})] {
        guarded.post(&gateway, CHECK, request(json!([{"tenant": 7}, forbidden]))).await.problem(ErrorCode::Forbidden);
    }
    for expected in [json!([true, 5, null]), json!([false, null, HOUR_MS])] {
        let reply = guarded.post(&gateway, CHECK, request(json!([{"tenant": 7}]))).await.ok(200);
        assert_eq!(fields(&reply, "allowed limit retry_after_ms"), expected);
        let names: Vec<_> = reply["limits"].as_array().unwrap().iter().map(|limit| &limit["rule_name"]).collect();
        assert_eq!(names, ["own"]);
    }
}
