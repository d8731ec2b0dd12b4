//! `startable` and `runnable` in responses and metrics, and the KEDA recipe of the guide.

use http::Method;
use serde_json::{Value, json};

use crate::tests::{
    harness::Harness,
    placement::{OTHER_SPACE, PLACEMENT, Placement, isolate},
    security::access::Guarded,
};

/// The value of a YAML key in the guide.
fn recipe(key: &str) -> String {
    let guide =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/guides/autoscaling.md")).unwrap();
    let value = guide.lines().find_map(|line| line.trim().strip_prefix(key)?.strip_prefix(": ")).unwrap();
    value.split(' ').next().unwrap().trim_matches('"').to_owned()
}

/// The replicas that KEDA and the horizontal pod autoscaler would ask for. Only the path of the recipe's URL is used.
async fn replicas(server: &Harness, token: &str) -> u64 {
    assert_eq!(recipe("authMode"), "bearer");
    let url: http::Uri = recipe("url").parse().unwrap();
    let body = server.call_as(token, Method::GET, url.path_and_query().unwrap().as_str(), &Value::Null).await.ok(200);
    let value = recipe("valueLocation").split('.').fold(&body, |value, key| &value[key]).as_u64().unwrap();
    value.div_ceil(recipe("targetValue").parse().unwrap()).max(recipe("minReplicaCount").parse().unwrap())
}

#[tokio::test]
async fn with_the_keda_recipe_a_backlog_that_a_limit_holds_back_starts_no_workers() {
    let guarded = Guarded::start().await;
    let post = async |path: &str, body, status| guarded.post(&guarded.admin, path, body).await.ok(status);
    let keda = guarded.add("keda", json!({"allow": ["queues.read"], "queues": ["reports"]})).await;
    post("/v1/queues", json!({"name": "reports"}), 201).await;
    assert_eq!(replicas(&guarded.server, &keda).await, 0);

    let tenant = json!({"tenant": "a"});
    post("/v1/limiter/rules", json!({"name": "rate", "key_values": tenant, "limit": 6, "per_ms": 60_000}), 201).await;
    post("/v1/limiter/counters/increment", json!({"key_values": tenant, "amount": 6}), 200).await;
    for _ in 0..20 {
        post("/v1/queues/reports/items", json!({"key_values": tenant}), 201).await;
    }
    assert_eq!(replicas(&guarded.server, &keda).await, 0);

    guarded.server.clock.advance(120_000);
    assert_eq!(replicas(&guarded.server, &keda).await, 2, "six items need two workers with four slots");
    post("/v1/queues/reports/dequeue", json!({"max_items": 8}), 200).await;
    assert_eq!(replicas(&guarded.server, &keda).await, 2, "busy workers stay");
}

/// Creates the queue `q` with an item for each of these tenants, and a limit for each value of `key`.
async fn fill(server: &Harness, key: &str, limit: u64, tenants: impl IntoIterator<Item = u32>) {
    let rule = json!({"name": "r", "key_values": {key: {"any": true}}, "limit": limit});
    server.post("/v1/limiter/rules", &rule).await.ok(201);
    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    let items: Vec<_> =
        tenants.into_iter().map(|tenant| json!({"key_values": {"tenant": tenant, "api": "x"}})).collect();
    server.post("/v1/queues/q/items/batch", &json!({"items": items})).await.ok(200);
}

async fn metrics(server: &Harness) -> String {
    String::from_utf8(server.get("/metrics").await.bytes.to_vec()).unwrap()
}

/// `startable`, `runnable`, and 1 for an estimate. The metrics must agree with the API.
async fn numbers(server: &Harness, space: &str) -> [u64; 3] {
    let space = if space == "default" && *PLACEMENT == Placement::OtherSpace { OTHER_SPACE } else { space };
    let (queue, text) = (server.get("/v1/queues/q").await.ok(200), metrics(server).await);
    let number = |field: &str| queue[field].as_u64().unwrap();
    let numbers = [number("startable"), number("runnable"), u64::from(queue["startable_is_estimate"] == true)];
    for (name, value) in ["startable_items", "runnable_items", "startable_is_estimate"].into_iter().zip(numbers) {
        let line = format!("\nwillow_queue_{name}{{space=\"{space}\",queue=\"q\"}} {value}\n");
        assert!(text.contains(&line), "{line} is not in {text}");
    }
    numbers
}

async fn dequeue(server: &Harness, items: u32) {
    server.post("/v1/queues/q/dequeue", &json!({"max_items": items})).await.ok(200);
}

#[tokio::test]
async fn one_of_five_items_can_start_under_a_limit_of_one_also_in_an_isolated_queue() {
    for is_isolated in [false, true] {
        let server = Harness::start().await;
        fill(&server, "tenant", 1, [7; 5]).await;
        if is_isolated && *PLACEMENT == Placement::Default {
            isolate(&server.faults.node, "q").await;
        }
        assert_eq!(numbers(&server, "default").await, [1, 1, 0]);
        dequeue(&server, 5).await;
        assert_eq!(numbers(&server, "default").await, [0, 1, 0]);
    }
}

#[tokio::test]
async fn partitions_share_the_capacity_of_a_global_limit() {
    for (key, runnable) in [("api", 3), ("tenant", 16)] {
        let mut server = Harness::start().await;
        server.enter_shop().await;
        server.partition("tenant", 4).await;
        fill(&server, key, 3, 0..16).await;
        for in_flight in 0..=3 {
            assert_eq!(numbers(&server, "shop").await, [runnable - in_flight, runnable, 0]);
            dequeue(&server, 1).await;
        }
    }
}

/// A job that starts and ends between two polls.
async fn run_short_job(server: &Harness, tenant: u32) {
    server.post("/v1/queues/q/items", &json!({"key_values": {"tenant": tenant}})).await.ok(201);
    let delivery = server.post("/v1/queues/q/dequeue", &json!({})).await.ok(200)["items"][0].take();
    let path = format!("/v1/queues/q/items/{}/ack", delivery["item"].as_str().unwrap());
    server.post(&path, &json!({"lease_token": delivery["lease_token"]})).await.ok(200);
}

#[tokio::test]
async fn a_queue_with_short_jobs_is_runnable_until_it_is_idle() {
    for layout in ["plain", "isolated", "partitioned"] {
        let (mut server, space) = (Harness::start().await, if layout == "partitioned" { "shop" } else { "default" });
        if layout == "partitioned" {
            server.enter_shop().await;
            server.partition("tenant", 4).await;
        }
        server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
        if layout == "isolated" && *PLACEMENT == Placement::Default {
            isolate(&server.faults.node, "q").await;
        }
        assert_eq!(numbers(&server, space).await, [0, 0, 0], "{layout}");
        for tenant in 0..4 {
            run_short_job(&server, tenant).await;
            assert_eq!(numbers(&server, space).await, [0, 1, 0], "{layout}");
            server.clock.advance(59_000);
            assert_eq!(numbers(&server, space).await, [0, 1, 0], "{layout}");
            server.clock.advance(61_000);
            assert_eq!(numbers(&server, space).await, [0, 0, 0], "{layout}");
        }
    }
}

#[tokio::test]
async fn an_expensive_count_is_cached_and_says_so() {
    let server = Harness::start().await;
    fill(&server, "tenant", 1, 0..300).await;
    assert_eq!(numbers(&server, "default").await, [300, 300, 1]);
    server.post("/v1/queues/q/items", &json!({"key_values": {"tenant": 300}})).await.ok(201);
    dequeue(&server, 10).await;
    assert_eq!(numbers(&server, "default").await, [290, 300, 1]);
    server.post("/v1/queues/q/pause", &json!({})).await.ok(200);
    assert_eq!(numbers(&server, "default").await, [0, 10, 0]);
}

#[tokio::test]
async fn only_the_hundred_busiest_queues_have_metrics() {
    let server = Harness::start().await;
    for n in 0..105 {
        server.post("/v1/queues", &json!({"name": format!("idle-{n}")})).await.ok(201);
    }
    fill(&server, "tenant", 1, [7]).await;
    assert_eq!(numbers(&server, "default").await, [1, 1, 0]);
    assert_eq!(metrics(&server).await.matches("\nwillow_queue_runnable_items{").count(), 100);
}
