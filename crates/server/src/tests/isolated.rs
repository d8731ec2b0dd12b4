//! Reads that span a space and its isolated queues. `every_read.rs` compares all reads before and after an isolation.

use std::collections::BTreeSet;

use http::Method;
use serde_json::{Value, json};
use willow_core::SpaceNumber;

use super::{
    harness::{Harness, PATIENCE, POLL_INTERVAL, Reply},
    placement::isolate,
    security::access::Guarded,
};

const BUCKETS: &str = "/v1/limiter/buckets/query";
const COUNTERS: &str = "/v1/limiter/counters/query";

/// The queues `a`, `b` and `c` have four items in flight each, with the weights 1 to 4. `a` and `b` are isolated.
async fn fill(server: &Harness) {
    let rule = json!({"name": "r", "key_values": {"n": {"any": true}}, "limit": 99});
    server.post("/v1/limiter/rules", &rule).await.ok(201);
    for queue in ["a", "b", "c"] {
        server.post("/v1/queues", &json!({"name": queue})).await.ok(201);
        if queue != "c" {
            isolate(&server.faults.node, queue).await;
        }
        for n in 1..=4 {
            server
                .post(&format!("/v1/queues/{queue}/items"), &json!({"key_values": {"n": n}, "weight": n}))
                .await
                .ok(201);
            server.post(&format!("/v1/queues/{queue}/dequeue"), &json!({})).await.ok(200);
        }
    }
}

/// The rows of all pages.
async fn walk(server: &Harness, path: &str, mut query: Value, rows: &str) -> Vec<Value> {
    let mut all = Vec::new();
    loop {
        let page = server.post(path, &query).await.ok(200);
        all.extend(page[rows].as_array().unwrap().iter().cloned());
        let Some(token) = page.get("next_page_token") else { return all };
        query["page_token"] = token.clone();
    }
}

fn distinct(rows: &[Value]) -> usize {
    rows.iter().map(Value::to_string).collect::<BTreeSet<_>>().len()
}

#[tokio::test]
async fn pages_of_buckets_and_counters_have_each_row_once_and_in_order() {
    let server = Harness::start().await;
    fill(&server).await;
    // This counter is in the space of `a`, but has nothing to do with the queue.
    server.post("/v1/spaces/of-a/limiter/counters/increment", &json!({"key_values": {"x": 1}})).await.ok(200);
    for (path, field) in [(BUCKETS, "used"), (COUNTERS, "held")] {
        for (key, limit) in [("n".to_owned(), 1), ("n".to_owned(), 5), (format!("_willow_{field}"), 2)] {
            let query = json!({"order_by": [{"key": key, "direction": "desc"}], "limit": limit});
            let rows = walk(&server, path, query, "items").await;
            let amounts: Vec<_> = rows.iter().map(|row| row[field].as_u64().unwrap()).collect();
            assert_eq!((amounts, distinct(&rows)), (vec![4, 4, 4, 3, 3, 3, 2, 2, 2, 1, 1, 1], 12), "{path} by {key}");
        }
        let mut drawn = Vec::new();
        // A given row is missing from all samples with a probability of (7/12)^60, or 10^-14.
        for _ in 0..60 {
            let page = server.post(path, &json!({"pick": "random", "limit": 5, "count": true})).await.ok(200);
            let rows = page["items"].as_array().unwrap();
            assert_eq!((distinct(rows), &page["count"]["total"]), (5, &json!(12)));
            drawn.extend(rows.iter().cloned());
        }
        assert_eq!(distinct(&drawn), 12);
    }
}

#[tokio::test]
async fn a_page_says_how_many_isolated_queues_are_unreachable() {
    let server = Harness::start().await;
    fill(&server).await;
    server.faults.unreachable.set(SpaceNumber(1)).unwrap();
    for path in [BUCKETS, COUNTERS] {
        let page = server.post(path, &json!({})).await.ok(200);
        assert_eq!((page["items"].as_array().unwrap().len(), &page["missing_queues"]), (8, &json!(1)), "{path}");
    }
    assert_eq!(server.get("/v1/deadlocks").await.ok(200)["is_cut_short"], true);
    assert_eq!(server.get("/v1/overview").await.ok(200)["missing_queues"], 1);
}

#[tokio::test]
async fn the_journal_has_the_changes_of_isolated_queues_once() {
    let server = Harness::start().await;
    fill(&server).await;
    for queue in ["a", "c", "b"] {
        server.clock.advance(1000);
        server.post(&format!("/v1/queues/{queue}/pause"), &json!({})).await.ok(200);
    }
    let changes = walk(&server, "/v1/changes/query", json!({"of": "queue", "limit": 2}), "changes").await;
    let said = changes
        .iter()
        .map(|change| format!("{} {}", change["what"].as_str().unwrap(), change["name"].as_str().unwrap()));
    let expected = ["paused b", "paused c", "paused a", "created c", "created b", "created a"];
    assert_eq!(said.collect::<Vec<_>>(), expected.map(|change| format!("queue.{change}")));
}

#[tokio::test]
async fn the_grants_of_the_original_space_cover_the_limits_of_an_isolated_queue() {
    let guarded = Guarded::start().await;
    let (admin, rule) = (&guarded.admin, json!({"name": "r", "key_values": {"team": "x"}, "limit": 1}));
    guarded.post(admin, "/v1/limiter/rules", rule).await.ok(201);
    guarded.post(admin, "/v1/queues", json!({"name": "a"})).await.ok(201);
    isolate(&guarded.server.faults.node, "a").await;
    guarded.post(admin, "/v1/queues/a/items", json!({"key_values": {"team": "x"}})).await.ok(201);
    guarded.post(admin, "/v1/queues/a/dequeue", json!({})).await.ok(200);
    let reader = guarded.add("reader", json!({"allow": ["limits.read"], "space": "default"})).await;
    let other_team = guarded.add("other", json!({"allow": ["limits.read"], "where": "team = \"y\""})).await;

    let probe = json!({"key_values": {"_willow_queue_name": "a", "team": "x"}});
    assert_eq!(guarded.post(&reader, "/v1/limiter/explain", probe).await.ok(200)["denied_by"][0]["used"], 1);
    let bucket = guarded.post(&reader, BUCKETS, json!({})).await.ok(200)["items"][0].clone();
    assert_eq!((&bucket["used"], bucket.get("isolated_queue")), (&json!(1), None), "it may not see the queue");
    assert_eq!(guarded.post(admin, BUCKETS, json!({})).await.ok(200)["items"][0]["isolated_queue"], "a");
    for path in [BUCKETS, COUNTERS] {
        assert_eq!(guarded.post(&other_team, path, json!({})).await.ok(200)["items"], json!([]));
    }
    assert_eq!(guarded.post(&reader, "/v1/spaces/of-a/limiter/rules/query", json!({})).await.status, 403);
}

async fn send_within(server: &Harness, method: Method, path: &str, within: &str, body: &str) -> Reply {
    server.send(method, path, &[("content-type", "application/json"), ("willow-within", within)], body.to_owned()).await
}

/// The worker of an isolated queue waits for a lock, whose holder waits for the result of the worker's item.
async fn chain_through_two_spaces(lock: Value) -> Value {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "a"})).await.ok(201);
    isolate(&server.faults.node, "a").await;
    let item = server.post("/v1/queues/a/items", &json!({"key_values": {"n": 1}})).await.ok(201)["item"].clone();
    let item = item.as_str().unwrap();
    server.post("/v1/queues/a/dequeue", &json!({"consumer": "worker"})).await.ok(200);
    let mut holdings = Vec::new();
    for _ in 0..lock["max_permits"].as_u64().unwrap_or(1) {
        let acquired = server.post("/v1/locks", &lock).await.ok(200);
        let (grant, session_end) = (&acquired["locks"][0], &acquired["session"].as_str().unwrap()[28..]);
        holdings.push(format!("lock:{}:{}:{session_end}", grant["lock"].as_str().unwrap(), grant["token"]));
    }
    let mut waiting = lock;
    waiting["wait_ms"] = json!(3_600_000);
    let (result, within_item) = (format!("/v1/queues/a/items/{item}/result?wait_ms=60000"), format!("item:{item}"));
    let (waiting, holdings) = (waiting.to_string(), holdings.join(","));
    let chain = async {
        loop {
            let chain = server.get(&format!("/v1/queues/a/items/{item}/chain")).await.ok(200);
            if chain["links"].as_array().unwrap().len() >= 2 {
                return chain;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        chain = tokio::time::timeout(PATIENCE, chain) => chain.unwrap(),
        reply = send_within(&server, Method::POST, "/v1/locks", &within_item, &waiting) => panic!("{reply:?}"),
        reply = send_within(&server, Method::GET, &result, &holdings, "") => panic!("{reply:?}"),
    }
}

#[tokio::test]
async fn a_wait_chain_goes_through_an_isolated_queue() {
    let chain = chain_through_two_spaces(json!({"key_values": {"deploy": "prod"}, "owner": "ci"})).await;
    let [lock, result] = [&chain["links"][0], &chain["links"][1]];
    assert_eq!((&lock["party"]["name"], &result["party"]["name"]), (&json!("ci"), &json!("worker")), "{chain}");
    assert_eq!(
        (&result["result_of"]["queue"], &chain["end"], &chain["back_to"]),
        (&json!("a"), &json!("circle"), &json!(0))
    );

    // The chain follows one of two holders, so it does not know that the other one is stuck, too.
    let semaphore = json!({"key_values": {"deploy": "prod"}, "mode": "semaphore", "max_permits": 2});
    assert_eq!(chain_through_two_spaces(semaphore).await["end"], "too_long");
}
