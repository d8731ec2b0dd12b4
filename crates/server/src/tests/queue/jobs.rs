//! The jobs of an application: costs, attempts, results and groups. Each test has a server with the queues `q` and `other`.

mod apps;
mod attempts;
mod costs;
mod deployments;
mod groups;
mod handlers;
mod maps;
mod pools;
mod records;
mod schedules;
mod versions;

use serde_json::{Value, json};

use crate::tests::harness::{Harness, PATIENCE, POLL_INTERVAL};

const HOUR_MS: u64 = 3_600_000;

struct Jobs {
    server: Harness,
}

impl Jobs {
    /// With these rules, each for every tenant of `q`.
    async fn start(rules: &[Value]) -> Self {
        let server = Harness::start().await;
        for mut rule in rules.iter().cloned() {
            rule["key_values"] = json!({"tenant": {"any": true}, "_willow_queue_name": "q"});
            server.post("/v1/limiter/rules", &rule).await.ok(201);
        }
        for name in ["q", "other"] {
            let defaults = json!({"lease_ms": HOUR_MS, "backoff": {"initial_ms": 0}});
            server.post("/v1/queues", &json!({"name": name, "defaults": defaults})).await.ok(201);
        }
        Self { server }
    }

    /// A call that succeeds.
    async fn post(&self, path: &str, body: Value) -> Value {
        let reply = self.server.call(http::Method::POST, &format!("/v1/{path}"), &body).await;
        assert!(reply.status.is_success(), "{path}: {}", reply.json());
        reply.json()
    }

    async fn get(&self, path: &str) -> Value {
        self.server.call(http::Method::GET, &format!("/v1/{path}"), &Value::Null).await.ok(200)
    }

    /// Adds an item to `q`, and returns its id.
    async fn add(&self, tenant: &str, mut item: Value) -> String {
        item["key_values"] = json!({"tenant": tenant});
        self.post("queues/q/items", item).await["item"].as_str().unwrap().to_owned()
    }

    /// All that the queue hands out now.
    async fn take(&self, queue: &str) -> Vec<Value> {
        self.post(&format!("queues/{queue}/dequeue"), json!({"max_items": 1000})).await["items"]
            .as_array()
            .unwrap()
            .clone()
    }

    /// The next item of the queue. It may become available in the background.
    async fn next(&self, queue: &str) -> Value {
        self.until(&format!("queues/{queue}/dequeue"), json!({}), |reply| reply["items"][0].is_object()).await["items"]
            [0]
        .clone()
    }

    /// Repeats a call until its reply is as expected.
    async fn until(&self, path: &str, body: Value, is_expected: impl Fn(&Value) -> bool) -> Value {
        let deadline = tokio::time::Instant::now() + PATIENCE;
        loop {
            let reply = self.post(path, body.clone()).await;
            if is_expected(&reply) {
                return reply;
            }
            assert!(tokio::time::Instant::now() < deadline, "{path}: {reply}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Registers the worker with this number. It runs all tasks of the declaration.
    async fn register(&self, worker: u8, declaration: &Value) -> Value {
        let tasks =
            declaration["tasks"].as_array().unwrap().iter().map(|it| json!({"queue": it["queue"], "task": it["name"]}));
        let request = json!({
            "name": format!("w{worker}"), "slots": 4, "tasks": tasks.collect::<Vec<_>>(), "declaration": declaration,
        });
        self.server.put(&worker_path(worker), &request).await.ok(200)
    }

    async fn unregister(&self, worker: u8) {
        self.server.delete(&worker_path(worker)).await.ok(200);
    }

    /// Adds a job of a task to `q`, and returns its id.
    async fn add_job(&self, task: &str, mut item: Value) -> String {
        item["key_values"] = json!({"task": task, "tenant": "a"});
        self.post("queues/q/items", item).await["item"].as_str().unwrap().to_owned()
    }

    /// Settles a delivery of `q`.
    async fn settle(&self, delivery: &Value, mut how: Value) -> Value {
        (how["item"], how["lease_token"]) = (delivery["item"].clone(), delivery["lease_token"].clone());
        self.post("queues/q/settle", json!({"items": [how]})).await["results"][0].clone()
    }
}

fn worker_path(worker: u8) -> String {
    format!("/v1/workers/0190163d-8694-739b-aea5-966c26f8ad{worker:02x}")
}

/// Checks the fields that `expected` has.
#[track_caller]
fn assert_has(value: &Value, expected: &Value) {
    for (field, expected) in expected.as_object().unwrap() {
        assert_eq!(&value[field], expected, "`{field}` of {value}");
    }
}
