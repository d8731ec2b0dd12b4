//! Taints for all channels that match a query.

use http::Method;
use serde_json::{Value, json};
use willow_api::ErrorCode;

use crate::tests::{harness::Harness, security::access::Guarded};

const TAINTS: &str = "/v1/queues/q/taints";

fn taints(query: &Value, keys: &[&str]) -> Value {
    let taints = keys.iter().map(|key| json!({"key": key, "value": "", "effect": "NoSchedule"}));
    json!({"query": query, "taints": taints.collect::<Vec<_>>()})
}

#[tokio::test]
async fn a_query_freezes_what_is_there_and_what_comes() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    let add = async |namespace: &str, app: u32| {
        let item = json!({"key_values": {"namespace": namespace, "app": app}});
        server.post("/v1/queues/q/items", &item).await.ok(201)
    };
    let taken = async |request: Value| {
        let taken = server.post("/v1/queues/q/dequeue", &request).await.ok(200);
        taken["items"].as_array().unwrap().iter().map(|item| item["key_values"]["app"].clone()).collect::<Vec<_>>()
    };
    add("prod", 1).await;
    let prod = json!({"where": {"namespace": {"eq": "prod"}}});
    let frozen = taints(&prod, &["frozen"]);
    assert_eq!(server.call(Method::PUT, TAINTS, &frozen).await.ok(200), json!({}));
    let item = add("prod", 2).await;
    add("test", 3).await;
    assert_eq!(taken(json!({"max_items": 9})).await, [3]);

    assert_eq!(server.get(TAINTS).await.ok(200), json!({"query_taints": [frozen]}));
    assert_eq!(server.get("/v1/queues/q").await.ok(200)["query_taints"], json!([frozen]));
    let path = format!("/v1/queues/q/items/{}/explain", item["item"].as_str().unwrap());
    let explained = server.get(&path).await.ok(200);
    let tainted = json!({"reason": "tainted", "taints": frozen["taints"], "by_query": [frozen]});
    assert_eq!(explained["channel"]["reasons"][0], tainted);

    let tolerations = json!([{"key": "frozen", "operator": "Exists"}]);
    assert_eq!(taken(json!({"tolerations": tolerations})).await, [1]);
    let misspelled = json!({"where": {"namepsace": {"eq": "prod"}}});
    let noted = server.call(Method::PUT, TAINTS, &taints(&misspelled, &["frozen"])).await.ok(200);
    assert_eq!(noted, json!({"unknown_keys": ["namepsace"]}));
    for (query, code) in [
        (json!({"where": {"app": {"eq": 1}}}), ErrorCode::TaintNotFound),
        (json!({"key_count": {"min": 1}}), ErrorCode::InvalidQuery),
        (json!({"limit": 1}), ErrorCode::InvalidQuery),
    ] {
        server.call(Method::PUT, TAINTS, &taints(&query, &[])).await.problem(code);
    }
    let without_key = taints(&prod, &[""]);
    server.call(Method::PUT, TAINTS, &without_key).await.problem(ErrorCode::OutOfBounds);
    server.call(Method::PUT, TAINTS, &taints(&prod, &[])).await.ok(200);
    assert_eq!(taken(json!({})).await, [2]);
}

#[tokio::test]
async fn a_team_can_taint_only_its_own_channels_and_sees_only_such_taints() {
    let guarded = Guarded::start().await;
    let admin = &guarded.admin;
    guarded.post(admin, "/v1/queues", json!({"name": "q"})).await.ok(201);
    let team = guarded.add("team", json!({"allow": ["operator"], "where": "team = \"a\""})).await;
    for team in ["a", "b"] {
        guarded.post(admin, "/v1/queues/q/items", json!({"key_values": {"team": team}})).await.ok(201);
    }
    let put = async |token: &str, query: &Value, keys: &[&str]| {
        guarded.server.call_as(token, Method::PUT, TAINTS, &taints(query, keys)).await
    };
    let seen = async |token: &str| {
        let reply = guarded.server.call_as(token, Method::GET, TAINTS, &Value::Null).await.ok(200);
        let all = reply["query_taints"].as_array().unwrap().iter();
        all.map(|of| of["taints"][0]["key"].as_str().unwrap().to_owned()).collect::<Vec<_>>()
    };
    put(&team, &json!({}), &["of-team"]).await.ok(200);
    put(admin, &json!({"where": {"n": {"eq": 1}}}), &["of-platform"]).await.ok(200);
    assert_eq!(seen(admin).await, ["of-team", "of-platform"]);
    assert_eq!(seen(&team).await, ["of-team"]);
    let taken = guarded.post(admin, "/v1/queues/q/dequeue", json!({"max_items": 9})).await.ok(200);
    assert_eq!(taken["items"].as_array().unwrap().len(), 1, "the channels of others have no taint");
    assert_eq!(taken["items"][0]["key_values"], json!({"team": "b"}));
    put(&team, &json!({"where": {"n": {"eq": 1}}}), &[]).await.problem(ErrorCode::TaintNotFound);
    put(&team, &json!({}), &[]).await.ok(200);
    assert_eq!(seen(&team).await, Vec::<String>::new());
}
