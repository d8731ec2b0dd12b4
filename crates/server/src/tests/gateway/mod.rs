//! Forward-auth and Envoy's rate limit service.

pub(super) mod envoy;
mod flow_control;
mod forward_auth;

use http::Method;
use serde_json::{Value, json};

use super::harness::{Harness, Reply};

/// Creates a limit for each minute and each combination of these keys. `more` has further fields of the rule.
async fn rule(server: &Harness, name: &str, keys: &[&str], limit: u64, mut more: Value) {
    more["key_values"] = keys.iter().map(|key| (*key, json!({"any": true}))).collect();
    (more["name"], more["limit"], more["per_ms"]) = (name.into(), limit.into(), 60_000.into());
    server.post("/v1/limiter/rules", &more).await.ok(201);
}

/// A server with the rule `tenants`.
async fn with_limit(limit: u64) -> Harness {
    let server = Harness::start().await;
    rule(&server, "tenants", &["tenant"], limit, json!({})).await;
    server
}

async fn forward(server: &Harness, query: &str, headers: &[(&str, &str)]) -> Reply {
    let reply = server.send(Method::GET, &format!("/v1/limiter/check?{query}"), headers, "").await;
    assert_eq!(reply.header("cache-control"), "no-store", "{query}");
    reply
}

/// What the API reports as left for these key values.
async fn remaining(server: &Harness, key_values: Value) -> Value {
    let check = json!({"entries": [{"key_values": key_values, "amount": 0}]});
    server.post("/v1/limiter/check", &check).await.ok(200)["remaining"].take()
}

/// What the bucket of a rule counts, even beyond its limit.
async fn used(server: &Harness, rule: &str) -> u64 {
    let buckets = server.post("/v1/limiter/buckets/query", &json!({})).await.ok(200);
    let of_rule = buckets["items"].as_array().unwrap().iter().filter(|bucket| bucket["rule_name"] == rule);
    of_rule.map(|bucket| bucket["used"].as_u64().unwrap()).sum()
}
