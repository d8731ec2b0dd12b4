//! Sends the same seeded operations to an unpartitioned space and to one whose partitions change, and compares the answers.

use std::collections::BTreeMap;
use willow_api::ErrorCode;

use serde_json::{Value, json};

use super::every_read::without;
use super::harness::Harness;

const STEPS: usize = 500;
const HOUR_MS: u64 = 3_600_000;
/// Fields that a server chooses freely.
const OPAQUE: &[&str] =
    &["id", "item", "revision", "token", "lease_token", "session", "hold", "next_page_token", "instance", "detail"];

struct Client {
    server: Harness,
    random: u64,
    /// The requests that end what it holds.
    held: Vec<(String, Value)>,
    answers: Vec<(String, Value)>,
}

impl Client {
    async fn new(random: u64) -> Self {
        let mut server = Harness::start().await;
        server.enter_shop().await;
        let defaults = json!({"lease_ms": HOUR_MS, "max_attempts": 2, "backoff": {"initial_ms": 0, "max_ms": 0}});
        server.post("/v1/queues", &json!({"name": "q", "defaults": defaults})).await.ok(201);
        let each = json!({"tenant": {"any": true}});
        server.post("/v1/limiter/rules", &json!({"name": "each", "key_values": each, "limit": 3})).await.ok(201);
        server
            .post("/v1/limiter/rules", &json!({"name": "rate", "key_values": each, "limit": 18, "per_ms": HOUR_MS}))
            .await
            .ok(201);
        Self { server, random, held: Vec::new(), answers: Vec::new() }
    }

    fn below(&mut self, end: usize) -> usize {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) as usize % end
    }

    async fn post(&mut self, path: &str, body: &Value) -> Value {
        let reply = self.server.post(path, body).await;
        assert!(reply.status != 400 && !reply.status.is_server_error(), "{path} {body}: {}", reply.json());
        let mut answer = reply.json();
        without(&mut answer, OPAQUE);
        self.answers.push((format!("{path} {body}"), answer));
        reply.json()
    }

    fn key_values(&mut self) -> Value {
        json!({"tenant": self.below(6), "n": self.below(4)})
    }

    async fn step(&mut self, step: usize) {
        let key_values = self.key_values();
        let of_tenant = json!({"where": {"tenant": {"eq": key_values["tenant"]}}});
        match self.below(16) {
            0 | 1 => {
                let session = self.post("/v1/locks", &json!({"key_values": key_values, "ttl_ms": HOUR_MS})).await;
                let release = |lock| (format!("/v1/locks/{lock}/release"), json!({"session": session["session"]}));
                self.held.extend(session["locks"][0]["lock"].as_str().map(release));
            }
            2 => {
                let done = self
                    .post(
                        "/v1/limiter/counters/increment",
                        &json!({"key_values": key_values, "hold": {"ttl_ms": HOUR_MS}}),
                    )
                    .await;
                self.held.extend(
                    done["hold"]["id"]
                        .as_str()
                        .map(|hold| ("/v1/limiter/holds/release".to_owned(), json!({"hold": hold}))),
                );
            }
            3 | 4 => {
                let item = |_| json!({"key_values": self.key_values(), "data": step, "priority": self.below(2), "updatable": self.below(4) == 0});
                let items: Vec<_> = (0..3).map(item).collect();
                self.post("/v1/queues/q/items/batch", &json!({"items": items})).await;
            }
            5..=7 => {
                let taken = self.post("/v1/queues/q/dequeue", &json!({"query": of_tenant})).await;
                for item in taken["items"].as_array().unwrap() {
                    let action = ["ack", "nack", "nack", "release"][self.below(4)];
                    let path = format!("/v1/queues/q/items/{}/{action}", item["item"].as_str().unwrap());
                    self.held.push((path, json!({"lease_token": item["lease_token"]})));
                }
            }
            8..=11 if self.held.len() > 8 => {
                let at = self.below(self.held.len());
                let (path, body) = self.held.remove(at);
                self.post(&path, &body).await;
            }
            12 if self.below(4) == 0 => {
                let path = ["/v1/queues/q/purge", "/v1/queues/q/dead-letters/redrive"][self.below(2)];
                self.post(path, &json!({"query": {"where": {"n": {"eq": key_values["n"]}}}})).await;
            }
            13 => drop(self.post("/v1/queues/query", &json!({})).await),
            _ => self.list().await,
        }
    }

    async fn list(&mut self) {
        let path = ["locks", "limiter/counters", "queues/q/channels", "queues/q/items"][self.below(4)];
        let direction = ["asc", "desc"][self.below(2)];
        let order = json!([{"key": "n", "direction": direction}, {"key": "tenant"}]);
        let mut query = json!({"where": {"n": {"gte": self.below(3)}}, "order_by": order, "limit": 5 + self.below(9), "count": true});
        while query.get("page_token") != Some(&Value::Null) {
            query["page_token"] = self.post(&format!("/v1/{path}/query"), &query).await["next_page_token"].clone();
        }
    }
}

#[tokio::test]
async fn the_same_operations_give_the_same_answers() {
    for seed in 0..2 {
        let (mut plain, mut parted) = (Client::new(seed).await, Client::new(seed).await);
        for step in 0..STEPS {
            if step % 100 == 99 {
                // The next operations overlap with the move.
                let (server, value) = (&parted.server, json!({"key_values": {"tenant": 1}}));
                server.scaled().await;
                match step / 100 {
                    1 => server.post("/v1/partitions/isolate", &value).await.ok(202),
                    3 => server.post("/v1/partitions/rejoin", &value).await.ok(202),
                    round => {
                        server.put("/v1/partitions", &json!({"key": "tenant", "partitions": 3 + round})).await.ok(202)
                    }
                };
            }
            plain.step(step).await;
            parted.step(step).await;
            for ((call, plain), (_, parted)) in plain.answers.drain(..).zip(parted.answers.drain(..)) {
                assert!(plain == parted, "seed {seed}, step {step}: {call}\n  plain:  {plain}\n  parted: {parted}");
            }
        }
    }
}

#[tokio::test]
async fn picks_do_not_favour_small_partitions() {
    let mut server = Harness::start().await;
    server.enter_shop().await;
    server.partition("tenant", 4).await;
    for n in 0..12 {
        server.post("/v1/locks", &json!({"key_values": {"tenant": n.max(8), "n": n}})).await.ok(200);
    }
    // The bounds of the random picks are more than six standard deviations from the mean.
    for (pick, times, expected) in
        [(json!({"round_robin": {"cursor": "c"}}), 24, 2..=2), (json!("random"), 1_200, 40..=165)]
    {
        let mut picked = BTreeMap::<String, u32>::new();
        for _ in 0..times {
            let page = server.post("/v1/locks/query", &json!({"pick": pick, "limit": 1})).await.ok(200);
            *picked.entry(page["items"][0]["key_values"].to_string()).or_default() += 1;
        }
        assert!(picked.len() == 12 && picked.values().all(|count| expected.contains(count)), "{picked:?}");
    }
}

/// A space with the queue `q`, not partitioned yet.
async fn shop() -> Harness {
    Client::new(0).await.server
}

async fn move_value(server: &Harness, how: &str) {
    server.post(&format!("/v1/partitions/{how}"), &json!({"key_values": {"tenant": 1}})).await.ok(202);
    server.scaled().await;
}

#[tokio::test]
async fn a_retried_purge_spares_newer_items() {
    let (server, purge) = (shop().await, json!({"request_id": "purge"}));
    server.partition("tenant", 2).await;
    let items = json!({"items": (0..8).map(|tenant| json!({"key_values": {"tenant": tenant}})).collect::<Vec<_>>()});
    server.post("/v1/queues/q/items/batch", &items).await.ok(200);
    let first = server.post("/v1/queues/q/purge", &purge).await.ok(200);
    server.post("/v1/queues/q/items/batch", &items).await.ok(200);
    assert_eq!(server.post("/v1/queues/q/purge", &purge).await.ok(200), first);
    move_value(&server, "isolate").await;
    server.post("/v1/queues/q/purge", &purge).await.problem(ErrorCode::PartitionConflict);
    assert_eq!(server.get("/v1/queues/q").await.ok(200)["counts"]["waiting"], 8);
}

#[tokio::test]
async fn grants_from_before_the_partitions_can_be_retried_and_cancelled() {
    let server = shop().await;
    let lock = ("/v1/locks", json!({"key_values": {"tenant": 1}, "request_id": "lock"}));
    let hold = json!({"key_values": {"tenant": 2}, "hold": {"ttl_ms": HOUR_MS}, "request_id": "hold"});
    let mut answers = Vec::new();
    for (path, body) in [lock, ("/v1/limiter/counters/increment", hold)] {
        answers.push((server.post(path, &body).await.ok(200), path, body));
    }
    server.partition("tenant", 3).await;
    for (answer, path, body) in answers {
        assert_eq!(server.post(path, &body).await.ok(200), answer);
    }
    server.post("/v1/requests/cancel", &json!({"request_id": "lock"})).await.ok(200);
    server.post("/v1/locks", &json!({"key_values": {"tenant": 1}})).await.ok(200);
}

#[tokio::test]
async fn each_value_has_its_own_idempotency_keys_and_buckets() {
    let server = shop().await;
    server.partition("tenant", 1).await;
    for (how, status) in [("isolate", 201), ("rejoin", 200), ("isolate", 200)] {
        move_value(&server, how).await;
        for tenant in [1, 2] {
            server
                .post("/v1/queues/q/items", &json!({"key_values": {"tenant": tenant}, "idempotency_key": "x"}))
                .await
                .ok(status);
            server.post("/v1/queues/q/dequeue", &json!({})).await.ok(200);
        }
        assert_eq!(server.get("/v1/limiter/rules/each").await.ok(200)["buckets"], 2);
    }
}

#[tokio::test]
async fn a_partition_that_is_available_is_not_given_up() {
    let server = shop().await;
    server.partition("tenant", 2).await;
    let spaces = server.get("/v1/spaces").await.ok(200);
    let partitioned = spaces["spaces"].as_array().unwrap().iter().find(|space| space["partition_by"] == "tenant");
    let path = format!("/v1/spaces/{}", partitioned.unwrap()["name"].as_str().unwrap());
    server.delete(&format!("{path}%2F1?force=true")).await.problem(ErrorCode::PartitionConflict);
    server.delete(&format!("{path}%2F1")).await.problem(ErrorCode::PartitionConflict);
    server.delete(&format!("{path}%2F9?force=true")).await.problem(ErrorCode::SpaceNotFound);
}

#[tokio::test]
async fn failure_225_a_cancellation_holds_after_a_move_and_hides_no_effect() {
    // The space is partitioned before the first attempts, before the cancellations, or after them.
    for stage in 0..3 {
        let server = shop().await;
        let partition = async |now| {
            if now == stage {
                server.partition("tenant", 2).await
            }
        };
        let cancel = async |id: &str| server.post("/v1/requests/cancel", &json!({"request_id": id})).await.ok(200);
        let [one, two] = [1, 2].map(|tenant| json!({"key_values": {"tenant": tenant}}));
        let calls = |name: &str| {
            [
                ("/v1/queues/q/items", one.clone()),
                ("/v1/queues/q/items/batch", json!({"items": [one, two]})),
                ("/v1/queues/q/channels", json!({"key_values": {"tenant": 1, "is": name}, "set": {"m": 1}})),
                ("/v1/limiter/counters/increment", one.clone()),
            ]
            .map(|(path, mut body)| {
                body["request_id"] = format!("{name} {path}").into();
                (path, body)
            })
        };
        partition(0).await;
        let mut first = Vec::new();
        for (path, body) in calls("done") {
            first.push(server.post(path, &body).await.json());
        }
        partition(1).await;
        for (_, body) in calls("done").iter().chain(&calls("late")) {
            cancel(body["request_id"].as_str().unwrap()).await;
        }
        partition(2).await;
        for how in ["isolate", "rejoin"] {
            move_value(&server, how).await;
            for (path, body) in calls("late").iter().chain(&calls("done")[3..]) {
                server.post(path, body).await.problem(ErrorCode::WaitCancelled);
            }
            for ((path, body), first) in calls("done")[..3].iter().zip(&first) {
                let ids =
                    |reply: &Value| [&reply["item"], &reply["results"], &reply["channel"]["id"]].map(Value::clone);
                assert_eq!(ids(&server.post(path, body).await.json()), ids(first), "{stage} {how} {path}");
            }
        }
        assert_eq!(server.get("/v1/queues/q").await.ok(200)["counts"]["waiting"], 3);
    }
}

#[tokio::test]
async fn failure_225_a_batch_that_has_begun_is_completed_after_its_cancellation() {
    let server = shop().await;
    server.partition("tenant", 2).await;
    let missing = json!({"key_values": {"tenant": 2}, "after": [{"item": "0190163d-8694-739b-aea5-966c26f8ad91"}]});
    let batch = json!({"request_id": "1", "items": [{"key_values": {"tenant": 1}}, missing]});
    let first = server.post("/v1/queues/q/items/batch", &batch).await.ok(200);
    assert!(first["results"][0]["error"].is_null() && !first["results"][1]["error"].is_null(), "{first}");
    server.post("/v1/requests/cancel", &json!({"request_id": "1"})).await.ok(200);
    assert_eq!(server.post("/v1/queues/q/items/batch", &batch).await.ok(200), first);
}

#[tokio::test]
async fn failure_225_a_dequeue_that_is_cancelled_after_a_move_stays_cancelled() {
    let server = shop().await;
    server.partition("tenant", 2).await;
    let items: Vec<_> = (0..30).map(|tenant| json!({"key_values": {"tenant": tenant}})).collect();
    server.post("/v1/queues/q/items/batch", &json!({"items": items})).await.ok(200);
    let dequeues: Vec<_> = (0..30).map(|id| json!({"request_id": id.to_string(), "lease_ms": HOUR_MS})).collect();
    for dequeue in &dequeues {
        server.post("/v1/queues/q/dequeue", dequeue).await.ok(200);
    }
    server.partition("tenant", 5).await;
    for dequeue in &dequeues {
        let cancel = json!({"request_id": dequeue["request_id"]});
        assert_eq!(server.post("/v1/requests/cancel", &cancel).await.ok(200)["undone"], true);
        server.post("/v1/queues/q/dequeue", dequeue).await.problem(ErrorCode::WaitCancelled);
    }
}

#[tokio::test]
async fn failure_237_the_request_that_started_a_session_finds_it_wherever_it_is() {
    // The space is partitioned before the session starts, after it has a lock, or never.
    for stage in 0..3 {
        let server = shop().await;
        if stage == 0 {
            server.partition("tenant", 2).await;
        }
        let start = json!({"request_id": "1", "ttl_ms": HOUR_MS});
        let session = json!({"session": server.post("/v1/sessions", &start).await.ok(201)["session"]});
        server.post("/v1/locks", &json!({"key_values": {"tenant": 1}, "session": session["session"]})).await.json();
        if stage == 1 {
            server.partition("tenant", 2).await;
        }
        let again = server.post("/v1/sessions", &start).await.ok(201);
        assert_eq!(again["session"], session["session"], "{stage}");
        assert!((HOUR_MS / 2..=HOUR_MS + 1_000).contains(&again["expires_in_ms"].as_u64().unwrap()), "{again}");
        let locks =
            async || server.post("/v1/locks/query", &json!({})).await.ok(200)["items"].as_array().unwrap().len();
        assert_eq!(locks().await, 1);
        assert_eq!(server.post("/v1/requests/cancel", &json!({"request_id": "1"})).await.ok(200)["undone"], true);
        assert_eq!(locks().await, 0);
        server.post("/v1/sessions/heartbeat", &session).await.problem(ErrorCode::SessionExpired);
        server.post("/v1/sessions", &start).await.problem(ErrorCode::WaitCancelled);
    }
}

#[tokio::test]
async fn failure_225_a_dequeue_that_was_cancelled_before_the_partitioning_takes_nothing() {
    let server = shop().await;
    let items: Vec<_> = (0..30).map(|tenant| json!({"key_values": {"tenant": tenant}})).collect();
    server.post("/v1/queues/q/items/batch", &json!({"items": items})).await.ok(200);
    let requests: Vec<_> = (0..10).map(|id| json!({"request_id": id.to_string()})).collect();
    for request in &requests {
        server.post("/v1/requests/cancel", request).await.ok(200);
    }
    server.partition("tenant", 4).await;
    for request in &requests {
        server.post("/v1/queues/q/dequeue", request).await.problem(ErrorCode::WaitCancelled);
    }
}

#[tokio::test]
async fn failure_240_a_resent_dequeue_joins_the_batch_that_it_is_collecting() {
    for wait_ms in [0, HOUR_MS] {
        let server = shop().await;
        server.partition("tenant", 4).await;
        let add = async |tenants: &[u32]| {
            let items: Vec<_> = tenants.iter().map(|tenant| json!({"key_values": {"tenant": tenant}})).collect();
            server.post("/v1/queues/q/items/batch", &json!({"items": items})).await.ok(200);
        };
        let dequeue = json!({"request_id": "a dequeue of a whole batch", "max_items": 50, "batch_wait_ms": 2_000, "wait_ms": wait_ms});
        let headers = [("content-type", "application/json"), ("prefer", "wait=1")];
        let ask = || server.send(http::Method::POST, "/v1/queues/q/dequeue", &headers, dequeue.to_string());
        add(&[0, 0]).await;
        ask().await.problem(ErrorCode::StillWaiting);
        add(&[1, 2, 3, 4, 5, 6, 7, 8]).await;
        ask().await.problem(ErrorCode::StillWaiting);
        server.clock.advance(2_000);
        let taken = loop {
            let reply = ask().await;
            if reply.status != 202 {
                break reply.ok(200);
            }
        };
        let items = taken["items"].as_array().unwrap();
        assert_eq!(items.iter().filter(|item| item["key_values"]["tenant"] == 0).count(), 2, "{taken}");
        assert_eq!(server.get("/v1/queues/q").await.ok(200)["counts"]["in_flight"], items.len());
    }
}

#[tokio::test]
async fn failure_241_a_retried_acquire_does_not_report_a_lock_that_was_taken_away() {
    for is_partitioned in [false, true] {
        let server = shop().await;
        if is_partitioned {
            server.partition("tenant", 2).await;
        }
        let acquire = json!({"request_id": "1", "key_values": {"tenant": 1}});
        let first = server.post("/v1/locks", &acquire).await.ok(200);
        assert_eq!(server.post("/v1/locks", &acquire).await.ok(200)["locks"], first["locks"]);
        let lock = format!("/v1/locks/{}", first["locks"][0]["lock"].as_str().unwrap());
        let (path, renew) = (format!("{lock}/heartbeat"), json!({"request_id": "2", "session": first["session"]}));
        server.post(&path, &renew).await.ok(200);
        server.delete(&lock).await.ok(200);
        server.post("/v1/locks", &json!({"key_values": {"tenant": 1}})).await.ok(200);
        server.post("/v1/locks", &acquire).await.problem(ErrorCode::LockNotHeld);
        server.post(&path, &renew).await.problem(ErrorCode::LockNotHeld);
    }
}
