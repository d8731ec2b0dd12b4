//! Nothing outside a caller's grant changes or becomes known through what the server does for it.

use http::Method;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};
use willow_api::ErrorCode;

use super::access::Guarded;
use crate::tests::placement::isolate;

const APPLY: &str = "/v1/apps/apply";
/// An operator's limit, which no response to another caller may have.
const SECRET_LIMIT: u64 = 717_171;

fn billing(version: &str, limit: u64) -> Value {
    let schedule =
        json!({"queue": "qb", "cron": [format!("{limit} 0 1 1 *")], "item": {"key_values": {"task": "charge"}}});
    let task = json!({"name": "charge", "queue": "qb", "limits": [{"limit": limit}]});
    let rule = json!({"name": "theirs", "key_values": {"host": {"any": true}}, "limit": limit});
    json!({"app": "billing", "version": version, "tasks": [task], "rules": [rule], "schedules": [schedule]})
}

/// With the queues `qa` and `qb`. Its own calls are the administrator's.
async fn start() -> Guarded {
    let mut guarded = Guarded::start().await;
    guarded.server.token.clone_from(&guarded.admin);
    for name in ["qa", "qb"] {
        guarded.server.post("/v1/queues", &json!({"name": name})).await.ok(201);
    }
    guarded
}

/// Everything that is neither in the queue `qa` nor only about the tenant `a`.
async fn outside(Guarded { server, .. }: &Guarded) -> Vec<Value> {
    let rules = server.post("/v1/limiter/rules/query", &json!({})).await.ok(200);
    let rules = rules["items"].as_array().unwrap().iter().filter(|rule| rule["key_values"]["tenant"] != "a");
    let schedules = server.post("/v1/queues/qb/schedules/query", &json!({})).await.ok(200);
    let queue = server.call(Method::GET, "/v1/queues/qb", &Value::Null).await.ok(200);
    let own = server.post("/v1/queues/qa/schedules/query", &json!({})).await.ok(200).to_string();
    assert!(!own.contains("qb"), "a failure would add a job to qb: {own}");
    let crons = schedules["items"].as_array().unwrap().iter().map(|it| &it["cron"]);
    rules.chain(crons).chain([&queue["max_items"], &queue["counts"]]).cloned().collect()
}

fn random_declaration(rng: &mut StdRng) -> Value {
    let version = rng.random_range(0..60).to_string();
    if rng.random_bool(0.3) {
        return billing(if rng.random() { "1" } else { &version }, *[2, 9, 50].choose(rng).unwrap());
    }
    let [queue, other] = [(); 2].map(|()| *["qa", "qa", "qb"].choose(rng).unwrap());
    let tenant = [json!("a"), json!("a"), json!({"any": true})].choose(rng).unwrap().clone();
    let item = json!({"key_values": {"tenant": "a"}, "on_failure": {"queue": other}});
    let parts = [
        ("rules", json!({"name": RULE_NAMES.choose(rng), "key_values": {"tenant": tenant}, "limit": 1})),
        ("queues", json!({"name": queue, "max_items": 7})),
        ("tasks", json!({"name": "charge", "queue": queue, "on_failure": {"queue": other}})),
        ("schedules", json!({"queue": queue, "cron": ["0 0 1 1 *"], "item": item})),
    ];
    let (field, part) = parts.choose(rng).unwrap();
    let app = [json!("billing"), json!(field), Value::Null].choose(rng).unwrap().clone();
    json!({"app": app, "version": version, *field: [part]})
}

const RULE_NAMES: [&str; 4] = ["cap", "theirs", "qb.charge.concurrency", "own"];

#[tokio::test]
async fn random_declarations_stay_within_their_grants() {
    let (guarded, mut rng, mut accepted) = (start().await, StdRng::seed_from_u64(0), 0);
    let server = &guarded.server;
    let cap = json!({"name": "cap", "key_values": {"tenant": {"any": true}}, "limit": SECRET_LIMIT});
    server.post("/v1/limiter/rules", &cap).await.ok(201);
    for declaration in [billing("1", 50), billing("2", 2)] {
        server.post(APPLY, &json!({"declaration": declaration})).await.ok(200);
    }
    let tokens = [
        guarded.add("tenant", json!({"allow": ["operator"], "where": "tenant = \"a\""})).await,
        guarded.add("team", json!({"allow": ["queues.manage", "items.take"], "queues": ["qa"]})).await,
        guarded.add("worker", json!({"allow": ["items.take"], "queues": ["qa"]})).await,
    ];
    let before = outside(&guarded).await;
    for _ in 0..250 {
        let (token, declaration) = (tokens.choose(&mut rng).unwrap(), random_declaration(&mut rng));
        let worker = format!("/v1/workers/0190163d-8694-739b-aea5-966c26f8ad{:02x}", rng.random_range(0..80));
        let (method, path, body) = match rng.random_range(0..7) {
            0 => (Method::DELETE, &*worker, Value::Null),
            1..4 => (Method::POST, APPLY, json!({"declaration": declaration, "dry_run": rng.random_bool(0.2)})),
            _ => {
                let apply = rng.random_bool(0.7);
                (
                    Method::PUT,
                    &*worker,
                    json!({"name": "w", "slots": 1, "tasks": [], "declaration": declaration, "apply": apply}),
                )
            }
        };
        let reply = server.call_as(token, method, path, &body).await;
        accepted += usize::from(reply.json()["changes"][0].is_object());
        assert!(!reply.json().to_string().contains(&SECRET_LIMIT.to_string()), "{body}: {}", reply.json());
        assert_eq!(outside(&guarded).await, before, "{path} {body}");
    }
    assert!(accepted >= 5, "only {accepted} declarations have changed anything");
    server.post(APPLY, &json!({"declaration": billing("new", 3)})).await.ok(200);
    server.call(Method::DELETE, "/v1/apps/billing", &Value::Null).await.ok(200);
}

#[tokio::test]
async fn a_signal_pauses_only_buckets_that_the_grant_covers() {
    for (grant, pauses) in [
        (json!({"allow": ["items.take"], "where": "tenant = \"a\""}), false),
        (json!({"allow": ["items.take"], "queues": ["qa"]}), false),
        (json!({"allow": ["items.take"], "where": "host = \"h\""}), true),
    ] {
        let guarded = start().await;
        let (server, worker) = (&guarded.server, guarded.add("worker", grant.clone()).await);
        let rule = json!({"name": "hosts", "key_values": {"host": {"any": true}}, "limit": 9, "adaptive": true});
        server.post("/v1/limiter/rules", &rule).await.ok(201);
        for tenant in ["a", "b"] {
            let item = json!({"key_values": {"host": "h", "tenant": tenant}});
            assert!(server.post(&format!("/v1/queues/q{tenant}/items"), &item).await.status.is_success());
        }
        let job = guarded.post(&worker, "/v1/queues/qa/dequeue", json!({})).await.ok(200)["items"][0].clone();
        let down = json!({
            "item": job["item"], "lease_token": job["lease_token"], "action": "snooze", "signal": "down", "retry_after_ms": 3_600_000,
        });
        guarded.post(&worker, "/v1/queues/qa/settle", json!({"items": [down]})).await.ok(200);
        let others = server.post("/v1/queues/qb/dequeue", &json!({})).await.ok(200);
        assert_eq!(others["items"] == json!([]), pauses, "{grant}");
    }
}

#[tokio::test]
async fn a_hidden_dependency_looks_like_an_unknown_one() {
    let guarded = start().await;
    let server = &guarded.server;
    let tenant = guarded.add("tenant", json!({"allow": ["items.add"], "where": "tenant = \"a\""})).await;
    let after = async |other: Value| {
        guarded.post(&tenant, "/v1/queues/qa/items", json!({"key_values": {"tenant": "a"}, "after": [other]})).await
    };
    let unknown = after(json!({"item": "0190163d-8694-739b-aea5-966c26f8ad91"})).await.json();
    for (owner, action) in [("b", "extend"), ("b", "ack"), ("a", "extend"), ("a", "ack")] {
        server.post("/v1/queues/qb/items", &json!({"key_values": {"tenant": owner, "n": action}})).await;
        let job = server.post("/v1/queues/qb/dequeue", &json!({})).await.ok(200)["items"][0].clone();
        let settlement = json!({"item": job["item"], "lease_token": job["lease_token"], "action": action});
        server.post("/v1/queues/qb/settle", &json!({"items": [settlement]})).await.ok(200);
        let code = after(json!({"item": job["item"]})).await.json()["code"].clone();
        assert_eq!(code, if owner == "a" { Value::Null } else { unknown["code"].clone() }, "{owner} {action}");
    }
    after(json!({"key_values": {"tenant": "b"}})).await.problem(ErrorCode::Forbidden);
}

#[tokio::test]
async fn a_worker_restores_only_what_its_own_app_declares() {
    let guarded = start().await;
    let (server, path) = (&guarded.server, "/v1/workers/0190163d-8694-739b-aea5-966c26f8ad01");
    let apps =
        [("qa", json!({"app": "other", "tasks": [{"name": "t", "queue": "qa"}]}), 404), ("qb", billing("1", 2), 200)];
    for (_, declaration, _) in &apps {
        server.post(APPLY, &json!({"declaration": declaration})).await.ok(200);
    }
    let deleted = ["/v1/queues/qb", "/v1/limiter/rules/theirs"];
    for path in deleted {
        assert!(server.call(Method::DELETE, path, &Value::Null).await.status.is_success());
    }
    for (queue, declaration, status) in apps {
        let token = guarded.add(queue, json!({"allow": ["items.take"], "queues": [queue]})).await;
        let worker = json!({"name": "w", "slots": 1, "tasks": [], "declaration": declaration});
        for (method, body) in [(Method::PUT, worker), (Method::DELETE, Value::Null)] {
            assert!(server.call_as(&token, method, path, &body).await.status.is_success());
        }
        for path in deleted {
            assert_eq!(server.call(Method::GET, path, &Value::Null).await.status, status, "{path}");
        }
    }
}

#[tokio::test]
async fn the_worker_of_one_tenant_changes_nothing_for_the_others() {
    let guarded = start().await;
    let (server, path) = (&guarded.server, "/v1/workers/0190163d-8694-739b-aea5-966c26f8ad01");
    let item = |tenant| json!({"key_values": {"task": "t", "tenant": tenant}});
    let version = |schema| json!({"app": "shop", "tasks": [{"name": "t", "queue": "qa", "schema": schema}]});
    let mut applied = version("py:1");
    applied["schedules"] = json!([{"queue": "qa", "cron": ["0 0 1 1 *"], "item": item("b")}]);
    server.post(APPLY, &json!({"declaration": applied})).await.ok(200);
    server.post("/v1/queues/qa/schedules/delete", &item("b")).await.ok(200);
    server.post("/v1/queues/qa/items/batch", &json!({"items": [item("a"), item("b")]})).await.ok(200);
    let token = guarded.add("tenant", json!({"allow": ["items.take"], "where": "tenant = \"a\""})).await;
    let worker =
        json!({"name": "w", "slots": 1, "tasks": [{"queue": "qa", "task": "t"}], "declaration": version("py:2")});
    server.call_as(&token, Method::PUT, path, &worker).await.ok(200);
    assert_eq!(server.post("/v1/queues/qa/schedules/query", &json!({})).await.ok(200)["items"], json!([]));
    assert_eq!(server.call(Method::GET, "/v1/workers", &Value::Null).await.ok(200)["unserved"][0]["jobs"], 1);
}

#[tokio::test]
async fn the_space_of_an_isolated_queue_shows_no_other_queue() {
    let guarded = start().await;
    let (server, mut declaration) = (&guarded.server, billing("1", 2));
    declaration["queues"] = json!([{"name": "qa"}]);
    server.post(APPLY, &json!({"declaration": declaration})).await.ok(200);
    isolate(&server.faults.node, "qa").await;
    for path in ["apps", "apps/billing/declaration"] {
        let reply = server.call(Method::GET, &format!("/v1/spaces/of-qa/{path}"), &Value::Null).await.json();
        assert!(reply.to_string().contains("app") && !reply.to_string().contains("charge"), "{reply}");
    }
}
