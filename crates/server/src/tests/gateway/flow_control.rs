//! The response headers under paced and adaptive limits, and the metrics of adaptive limits.

use serde_json::{Value, json};

use super::{forward, rule};
use crate::tests::harness::{Harness, PATIENCE, POLL_INTERVAL};

/// The status, `r` and `t` of the header `RateLimit`, and `Retry-After`.
async fn check(server: &Harness) -> String {
    let reply = forward(server, "tenant=7", &[]).await;
    let state: Vec<_> = reply.header("ratelimit").split(';').skip(1).take(2).collect();
    format!("{} {} {}", reply.status.as_u16(), state.join(" "), reply.header("retry-after")).trim_end().to_owned()
}

async fn hold(server: &Harness, tenant: u32) -> Value {
    let request = json!({"key_values": {"tenant": tenant}, "hold": {"ttl_ms": 600_000}});
    server.post("/v1/limiter/counters/increment", &request).await.ok(200)["hold"]["id"].take()
}

async fn report(server: &Harness, tenant: u32, mut release: Value) {
    release["hold"] = hold(server, tenant).await;
    server.post("/v1/limiter/holds/release", &release).await.ok(200);
}

#[tokio::test]
async fn a_paced_limit_says_when_the_next_start_is_due() {
    let server = Harness::start().await;
    rule(&server, "paced", &["tenant"], 6, json!({"burst": 2})).await;
    for expected in ["200 r=1 t=60", "200 r=0 t=10", "429 r=0 t=10 10"] {
        assert_eq!(check(&server).await, expected);
    }
    server.clock.advance(7_000);
    assert_eq!(check(&server).await, "429 r=0 t=3 3");
    server.clock.advance(3_000);
    assert_eq!(check(&server).await, "200 r=0 t=10");
}

#[tokio::test]
async fn an_adaptive_limit_passes_on_the_pause_of_its_service() {
    let server = Harness::start().await;
    rule(&server, "partner", &["tenant"], 60, json!({"adaptive": true})).await;
    report(&server, 7, json!({"signal": "overloaded", "retry_after_ms": 90_000})).await;
    assert_eq!(check(&server).await, "429 r=0 t=90 90");
    server.clock.advance(90_000);
    assert_eq!(check(&server).await, "200 r=0 t=2");
    assert_eq!(check(&server).await, "429 r=0 t=2 2", "half of the rate");
}

#[tokio::test]
async fn a_running_probe_is_not_a_wait_for_the_whole_window() {
    let server = Harness::start().await;
    rule(&server, "partner", &["tenant"], 60, json!({"adaptive": true, "burst": 10})).await;
    let mut holds = Vec::new();
    for _ in 0..5 {
        holds.push(hold(&server, 7).await);
    }
    for hold in holds {
        let release = json!({"hold": hold, "signal": "down", "retry_after_ms": 20_000});
        server.post("/v1/limiter/holds/release", &release).await.ok(200);
    }
    assert_eq!(check(&server).await, "429 r=0 t=20 20");
    server.clock.advance(20_000);
    hold(&server, 7).await;
    assert_eq!(check(&server).await, "429 r=0 t=1 1");
}

/// Waits for the lowered buckets, the open breakers, the lowest limit and the ceiling of the rule `partner`.
async fn expect_gauges(server: &Harness, expected: [u64; 4]) {
    let lines = ["buckets_lowered", "breakers_open", "lowest_limit", "ceiling"].into_iter().zip(expected);
    let lines: Vec<_> = lines
        .map(|(name, value)| format!("\nwillow_adaptive_{name}{{space=\"shop\",rule=\"partner\"}} {value}\n"))
        .collect();
    let deadline = tokio::time::Instant::now() + PATIENCE;
    loop {
        let text = String::from_utf8(server.get("/metrics").await.bytes.to_vec()).unwrap();
        assert!(!text.contains("rule=\"fixed\""));
        if lines.iter().all(|line| text.contains(line)) {
            return;
        }
        assert!(tokio::time::Instant::now() < deadline, "{lines:?} are not in {text}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[tokio::test]
async fn metrics_follow_the_buckets_of_a_rule_in_all_partitions() {
    let mut server = Harness::start().await;
    server.enter_shop().await;
    server.partition("tenant", 4).await;
    for (name, tenant, adaptive) in [("fixed", json!(0), false), ("partner", json!({"any": true}), true)] {
        let rule = json!({"name": name, "key_values": {"tenant": tenant}, "limit": 8, "adaptive": adaptive});
        server.post("/v1/limiter/rules", &rule).await.ok(201);
    }
    expect_gauges(&server, [0, 0, 8, 8]).await;

    let larger = json!({"name": "large", "key_values": {"tenant": 1}, "limit": 20});
    server.post("/v1/limiter/rules/partner/overrides", &larger).await.ok(201);
    for _ in 0..7 {
        hold(&server, 1).await;
    }
    report(&server, 1, json!({"signal": "overloaded"})).await;
    expect_gauges(&server, [1, 0, 4, 20]).await;

    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    let items = vec![json!({"key_values": {"tenant": 2}}); 5];
    server.post("/v1/queues/q/items/batch", &json!({"items": items})).await.ok(200);
    let deliveries = server.post("/v1/queues/q/dequeue", &json!({"max_items": 5})).await.ok(200);
    let down = |it: &Value| json!({"item": it["item"], "lease_token": it["lease_token"], "action": "snooze", "signal": "down"});
    let settlements: Vec<_> = deliveries["items"].as_array().unwrap().iter().map(down).collect();
    // The second time, the leases are stale.
    for _ in 0..2 {
        server.post("/v1/queues/q/settle", &json!({"items": settlements})).await.ok(200);
    }
    expect_gauges(&server, [2, 1, 0, 8]).await;
    assert_eq!(server.metric(r#"willow_signals_total{signal="overloaded"}"#).await, 1);
    assert_eq!(server.metric(r#"willow_signals_total{signal="down"}"#).await, 5);

    server.post("/v1/limiter/rules/partner/reset", &json!({})).await.ok(200);
    expect_gauges(&server, [0, 0, 8, 8]).await;
}
