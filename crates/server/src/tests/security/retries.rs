//! A caller with a narrow grant gets the first response again, also if its request has removed what it names. No retry takes effect twice.

use http::{Method, StatusCode};
use serde_json::{Value, json};
use willow_api::ErrorCode;

use super::access::Guarded;
use crate::tests::harness::CLIENT;

/// A caller in the space `shop`, which has the queue `q`.
struct Client<'a> {
    guarded: &'a Guarded,
    token: String,
    calls: u64,
}

impl Client<'_> {
    /// Sends a write twice, as if the first response had been lost. Returns that response.
    async fn twice(&mut self, method: Method, path: &str, body: Value) -> Value {
        self.calls += 1;
        let first = self.resend(method.clone(), path, &body).await;
        assert!(first.0.is_success(), "{method} {path}: {first:?}");
        assert_eq!(first, self.resend(method.clone(), path, &body).await, "{method} {path}");
        first.1
    }

    /// Sends a request with the id of the last one.
    async fn resend(&self, method: Method, path: &str, body: &Value) -> (StatusCode, Value) {
        let (authorization, id) = (format!("Bearer {}", self.token), self.calls.to_string());
        let headers =
            [("content-type", "application/json"), CLIENT, ("authorization", &authorization), ("idempotency-key", &id)];
        let reply = self.guarded.server.send(method, path, &headers, body.to_string()).await;
        (reply.status, reply.json())
    }

    async fn run_schedule_that_changes(&mut self) {
        let (server, keys) = (&self.guarded.server, json!({"key_values": {"tenant": "a"}}));
        let set = async |data: &str| {
            let schedule = json!({"cron": ["0 0 1 1 *"], "item": {"key_values": {"tenant": "a"}, "data": data}});
            server.put("/v1/queues/q/schedules", &schedule).await.ok(200);
        };
        set("old").await;
        let run = "/v1/queues/q/schedules/run";
        let first = (StatusCode::CREATED, self.post(run, keys.clone()).await);
        set("new").await;
        assert_eq!(self.resend(Method::POST, run, &keys).await, first);
        server.post("/v1/queues/q/schedules/delete", &keys).await.ok(200);
        assert_eq!(self.resend(Method::POST, run, &keys).await, first);
        let other = self.resend(Method::POST, run, &json!({"key_values": {"tenant": "a", "other": 1}})).await;
        assert_eq!(other.1["code"], "SCHEDULE_NOT_FOUND");
        self.calls += 1;
        assert_eq!(self.resend(Method::POST, run, &keys).await.1["code"], "SCHEDULE_NOT_FOUND");
    }

    async fn change_and_delete_identity(&mut self) {
        let (server, path) = (&self.guarded.server, "/v1/access/identities/narrow");
        let issuer = json!({"url": "https://ci.example", "audience": "willow", "keys_url": "https://127.0.0.1:1/keys"});
        server.put("/v1/access/issuers/ci", &issuer).await.ok(200);
        let certificates = json!({"certificates": ["worker"]});
        let first = (StatusCode::OK, self.twice(Method::PATCH, path, certificates.clone()).await);
        let claims = json!([{"issuer": "ci", "claims": {"sub": "job"}}]);
        let both = server.call(Method::PATCH, path, &json!({"claims": claims})).await.ok(200);
        assert_eq!((&both["certificates"], &both["claims"]), (&certificates["certificates"], &claims));
        assert_eq!(self.resend(Method::PATCH, path, &certificates).await, first);
        assert_eq!(self.twice(Method::PATCH, path, json!({"certificates": []})).await["claims"], claims);
        self.delete(path).await;
    }

    async fn rerun_item_that_is_dropped(&mut self) {
        let (server, lease) = (&self.guarded.server, self.take().await);
        self.post("/v1/queues/q/items/ack", json!({"items": [lease]})).await;
        let finished = format!("/v1/queues/q/finished-items/{}", text(&lease["item"]));
        let rerun = format!("{finished}/rerun");
        let first = (StatusCode::CREATED, self.post(&rerun, Value::Null).await);
        server.call(Method::PATCH, "/v1/queues/q", &json!({"keep_results_ms": 0})).await.ok(200);
        server.call(Method::GET, &finished, &Value::Null).await.problem(ErrorCode::ItemNotFound);
        assert_eq!(self.resend(Method::POST, &rerun, &Value::Null).await, first);
    }

    async fn post(&mut self, path: &str, body: Value) -> Value {
        self.twice(Method::POST, path, body).await
    }

    async fn delete(&mut self, path: &str) {
        self.twice(Method::DELETE, path, Value::Null).await;
    }

    async fn enqueue(&mut self) -> Value {
        self.post("/v1/queues/q/items", json!({"key_values": {"tenant": "a"}})).await
    }

    /// The id and the lease token of a new item.
    async fn take(&mut self) -> Value {
        self.enqueue().await;
        lease_of(&self.post("/v1/queues/q/dequeue", json!({})).await["items"][0])
    }

    /// `foreign` is a running item that it may not see.
    async fn end_items(&mut self, foreign: Option<&Value>) {
        let lease = self.take().await;
        let ack = format!("/v1/queues/q/items/{}/ack", text(&lease["item"]));
        self.post(&ack, json!({"lease_token": lease["lease_token"]})).await;

        let items = json!([self.take().await, foreign.unwrap_or(&lease)]);
        let acked = self.post("/v1/queues/q/items/ack", json!({"items": items})).await;
        assert!(acked["results"][0]["error"].is_null(), "{acked}");
        assert_eq!(acked["results"][1]["error"]["code"], "ITEM_NOT_FOUND", "{acked}");

        let mut settlement = self.take().await;
        settlement["action"] = "ack".into();
        self.enqueue().await;
        let settled = self.post("/v1/queues/q/settle", json!({"items": [settlement], "next": {}})).await;
        assert_eq!(settled["next"].as_array().map(Vec::len), Some(1), "{settled}");

        let item = self.enqueue().await;
        self.delete(&format!("/v1/queues/q/items/{}", text(&item["item"]))).await;
        self.delete(&format!("/v1/queues/q/channels/{}", text(&item["channel"]))).await;
    }

    async fn end_locks_and_rules(&mut self) {
        for is_forced in [false, true] {
            let held = self.post("/v1/locks", json!({"key_values": {"tenant": "a"}})).await;
            let lock = format!("/v1/locks/{}", text(&held["locks"][0]["lock"]));
            if is_forced {
                self.delete(&lock).await;
            } else {
                self.post(&format!("{lock}/release"), json!({"session": held["session"]})).await;
            }
        }
        self.post("/v1/limiter/rules", json!({"name": "own", "key_values": {"tenant": "a"}, "limit": 9})).await;
        self.delete("/v1/limiter/rules/own").await;
    }
}

/// A server whose own calls are those of the administrator, in the space `shop`.
pub(super) async fn shop(is_partitioned: bool) -> Guarded {
    let mut guarded = Guarded::start().await;
    guarded.server.token.clone_from(&guarded.admin);
    guarded.server.enter_shop().await;
    guarded.server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    if is_partitioned {
        guarded.server.partition("tenant", 3).await;
    }
    guarded
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value}"))
}

fn lease_of(delivery: &Value) -> Value {
    json!({"item": delivery["item"], "lease_token": delivery["lease_token"]})
}

#[tokio::test]
async fn failure_201_a_retry_is_replayed_although_its_target_is_gone() {
    for (is_partitioned, is_tenant) in [(false, true), (true, true), (false, false), (true, false)] {
        let guarded = shop(is_partitioned).await;
        let server = &guarded.server;
        server.post("/v1/queues/q/items", &json!({"key_values": {"tenant": "b"}})).await.ok(201);
        let foreign = lease_of(&server.post("/v1/queues/q/dequeue", &json!({})).await.ok(200)["items"][0]);
        let mut grant = json!({"allow": ["operator"], "space": "shop"});
        if is_tenant {
            grant["where"] = "tenant = \"a\"".into();
        } else {
            grant["queues"] = json!(["q"]);
        }
        let mut client = Client { guarded: &guarded, token: guarded.add("narrow", grant).await, calls: 0 };
        client.end_items(is_tenant.then_some(&foreign)).await;
        if is_tenant {
            client.end_locks_and_rules().await;
        }
        let acked = server.post("/v1/queues/q/items/ack", &json!({"items": [foreign]})).await.ok(200);
        assert!(acked["results"][0]["error"].is_null(), "the hidden item was touched: {acked}");
    }
}

#[tokio::test]
async fn failure_216_a_retry_is_replayed_although_its_command_was_built_from_what_has_changed() {
    for (is_partitioned, is_tenant) in [(false, true), (true, true), (false, false), (true, false)] {
        let guarded = shop(is_partitioned).await;
        guarded.server.call(Method::PATCH, "/v1/queues/q", &json!({"keep_results_ms": 3_600_000})).await.ok(200);
        let grant = json!({"allow": ["operator"], "space": "shop", "where": "tenant = \"a\""});
        let narrow = guarded.add("narrow", grant).await;
        let token = if is_tenant { narrow } else { guarded.admin.clone() };
        let mut client = Client { guarded: &guarded, token, calls: 0 };
        client.rerun_item_that_is_dropped().await;
        client.run_schedule_that_changes().await;
        let left = guarded.server.post("/v1/queues/q/dequeue", &json!({"max_items": 9})).await.ok(200);
        assert_eq!(left["items"].as_array().map(Vec::len), Some(2), "{left}");
        if !is_tenant {
            client.change_and_delete_identity().await;
        }
    }
}

#[tokio::test]
async fn a_replayed_increment_names_the_same_shadow_rules() {
    let guarded = shop(false).await;
    let rule = json!({"name": "trial", "key_values": {"tenant": {"any": true}}, "limit": 1, "mode": "shadow"});
    guarded.server.post("/v1/limiter/rules", &rule).await.ok(201);
    let increment = json!({"request_id": "1", "key_values": {"tenant": "a"}, "amount": 2});
    for _ in 0..2 {
        let counted = guarded.server.post("/v1/limiter/counters/increment", &increment).await.ok(200);
        assert_eq!(counted["shadow_denied_by"][0]["rule_name"], "trial");
    }
}

#[tokio::test]
async fn failure_226_a_write_without_fields_reads_its_request_id_from_the_body() {
    let server = &shop(false).await.server;
    let item = server.post("/v1/queues/q/items", &json!({"key_values": {"tenant": "a"}})).await.ok(201)["item"].take();
    let path = format!("/v1/queues/q/items/{}", text(&item));
    server.call(Method::DELETE, &path, &json!({"dry_run": true})).await.problem(ErrorCode::InvalidField);
    for _ in 0..2 {
        server.call(Method::DELETE, &path, &json!({"request_id": "1", "reason": "ignored"})).await.ok(200);
    }
    server.call(Method::DELETE, &path, &json!({})).await.problem(ErrorCode::ItemNotFound);
}

#[tokio::test]
async fn failure_227_no_error_after_a_write_says_that_nothing_was_done() {
    let guarded = shop(false).await;
    let rule = json!({"name": "trial", "key_values": {"tenant": {"any": true}}, "limit": 1, "mode": "shadow"});
    guarded.server.post("/v1/limiter/rules", &rule).await.ok(201);
    let token = guarded.add("team", json!({"allow": ["worker"], "where": "tenant = \"a\""})).await;
    let increment = async |id: &str| {
        let body = json!({"request_id": id, "key_values": {"tenant": "a"}});
        guarded.post(&token, "/v1/limiter/counters/increment", body).await
    };
    increment("1").await.ok(200);
    // This read decides whether the caller may see the shadow rule.
    guarded.server.faults.fail_read(willow_node::ReadError::NoLeader);
    assert!(increment("2").await.problem(ErrorCode::OutcomeUnknown).retryable);
    assert_eq!(increment("2").await.ok(200)["counter"]["amount"], 2);
}

#[tokio::test]
async fn failure_264_an_unknown_outcome_without_a_request_id_leaves_no_grant() {
    let guarded = shop(false).await;
    let rule = json!({"name": "trial", "key_values": {"tenant": {"any": true}}, "limit": 0, "mode": "shadow"});
    guarded.server.post("/v1/limiter/rules", &rule).await.ok(201);
    let token = guarded.add("team", json!({"allow": ["worker"], "where": "tenant = \"a\""})).await;
    let increment = || guarded.post(&token, "/v1/limiter/counters/increment", json!({"key_values": {"tenant": "a"}}));
    increment().await.ok(200);
    guarded.server.faults.fail_read(willow_node::ReadError::NoLeader);
    assert!(!increment().await.problem(ErrorCode::OutcomeUnknown).retryable);
    let amount = async || {
        guarded.server.post("/v1/limiter/counters/query", &json!({})).await.ok(200)["items"][0]["amount"].take()
    };
    let revoked = async {
        while amount().await != 1 {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(60), revoked).await.expect("the increment is revoked");
}
