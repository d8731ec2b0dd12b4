//! Access control: who may make which call, and what callers see who may not see everything.

mod manual;

use std::time::{Duration, Instant};

use http::Method;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use willow_api::ErrorCode;
use willow_core::access::{Permission, Role};

use crate::tests::harness::{Harness, PATIENCE, Reply};
use crate::{Config, auth::REJECTION_DELAY, openapi};

pub(in crate::tests) const IDENTITIES: &str = "/v1/access/identities";

/// A server with an administrator.
pub(in crate::tests) struct Guarded {
    pub(in crate::tests) server: Harness,
    pub(in crate::tests) admin: String,
}

impl Guarded {
    pub(in crate::tests) async fn start() -> Self {
        Self::with(|_| {}).await
    }

    /// With settings changed.
    pub(in crate::tests) async fn with(change: impl FnOnce(&mut Config)) -> Self {
        let server = Harness::with(change).await;
        let root = json!({"name": "root", "grants": [{"allow": ["admin"]}]});
        let created = server.post(IDENTITIES, &root).await.ok(201);
        Self { server, admin: created["token"].as_str().unwrap().to_owned() }
    }

    /// Adds an identity with one grant, and returns its token.
    pub(in crate::tests) async fn add(&self, name: &str, grant: Value) -> String {
        let created = self.post(&self.admin, IDENTITIES, json!({"name": name, "grants": [grant]})).await.ok(201);
        created["token"].as_str().unwrap().to_owned()
    }

    pub(in crate::tests) async fn post(&self, token: &str, path: &str, body: Value) -> Reply {
        self.server.call_as(token, Method::POST, path, &body).await
    }

    async fn get(&self, token: &str, path: &str) -> Reply {
        self.server.call_as(token, Method::GET, path, &Value::Null).await
    }
}

/// Path, method and permission of every call in the document.
pub(in crate::tests) fn calls() -> Vec<(String, Method, String)> {
    let document = openapi::generate::document();
    let mut calls = Vec::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            let permission = operation["x-permission"].as_str().unwrap_or_else(|| panic!("{path} names no permission"));
            calls.push((path.clone(), method.to_uppercase().parse().unwrap(), permission.to_owned()));
        }
    }
    calls
}

/// Whether a role may make a call with this permission.
fn may(role: Role, permission: &str) -> bool {
    Permission::named(permission).is_none_or(|permission| role.permissions().contains(permission))
}

#[tokio::test]
async fn failure_23_every_call_asks_for_its_permission() {
    let guarded = Guarded::start().await;
    let mut roles = Vec::new();
    for role in Role::ALL {
        roles.push((*role, guarded.add(role.as_str(), json!({"allow": [role.as_str()]})).await));
    }
    let revoked = guarded.add("revoked", json!({"allow": ["operator"]})).await;
    let ended = json!({"name": "ended", "grants": [{"allow": ["operator"]}], "token_expires_in_ms": 1000});
    let ended = guarded.post(&guarded.admin, IDENTITIES, ended).await.ok(201)["token"].as_str().unwrap().to_owned();
    guarded.server.clock.advance(1000);
    let update = json!({"revoke_tokens": true});
    let changed = guarded.server.call_as(&guarded.admin, Method::PATCH, "/v1/access/identities/revoked", &update).await;
    assert_eq!(changed.ok(200)["tokens"], Value::Null);

    for (path, method, permission) in calls() {
        let mut url = path.replace("{node}", "9").replace("{group}", "9").replace(['{', '}'], "");
        if url.ends_with("/events") {
            url += "?timeout_ms=0";
        }
        let call = async |token: &str| guarded.server.call_as(token, method.clone(), &url, &json!({})).await;
        for bad in ["", "x", &revoked, &ended] {
            let status = call(bad).await.status;
            assert_eq!(status == 401, permission != "public", "{method} {path} without a valid token: {status}");
        }
        for (role, token) in &roles {
            let reply = call(token).await;
            let is_refused = matches!(reply.status.as_u16(), 401 | 403);
            let name = role.as_str();
            assert_eq!(!is_refused, may(*role, &permission), "{method} {path} as {name}: {}", reply.status);
        }
    }
    let none = guarded.server.get("/v1/locks/x").await;
    none.problem(ErrorCode::Unauthenticated);
    assert_eq!(none.header("www-authenticate"), "Bearer");
    assert_eq!(guarded.server.get("/metrics").await.status, 401);
    for public in ["/", "/console.js", "/console.css", "/docs", "/livez", "/readyz", "/v1/openapi.json"] {
        assert_eq!(guarded.server.get(public).await.status, 200, "{public}");
    }
}

/// So a client that retries refused calls at once leaves the server time for others.
#[tokio::test]
async fn a_caller_over_the_quota_waits_for_the_refusal() {
    let guarded = Guarded::start().await;
    let busy = json!({"name": "busy", "grants": [{"allow": ["worker"]}], "quotas": {"calls_per_second": 1}});
    let created = guarded.post(&guarded.admin, IDENTITIES, busy).await.ok(201);
    let busy = created["token"].as_str().unwrap();
    loop {
        let start_time = Instant::now();
        let reply = guarded.post(busy, "/v1/locks/query", json!({})).await;
        if reply.status != 200 {
            reply.problem(ErrorCode::QuotaReached);
            assert!(start_time.elapsed() >= REJECTION_DELAY);
            break;
        }
    }
}

#[tokio::test]
async fn failure_23_what_is_hidden_looks_as_if_it_did_not_exist() {
    let guarded = Guarded::start().await;
    let admin = &guarded.admin;
    let team = guarded.add("team", json!({"allow": ["operator"], "where": "team = \"a\""})).await;
    let lock = async |team: &str| {
        let held = guarded.post(admin, "/v1/locks", json!({"key_values": {"team": team}})).await.ok(200);
        held["locks"][0]["lock"].as_str().unwrap().to_owned()
    };
    let (own, hidden) = (lock("a").await, lock("b").await);
    let missing = "00000000-0000-0000-0000-000000000009";
    assert_eq!(guarded.get(&team, &format!("/v1/locks/{own}")).await.ok(200)["key_values"], json!({"team": "a"}));
    let session = json!({"session": "11111111-1111-1111-1111-111111111111"});
    for (method, action, body) in [
        (Method::GET, "", json!(null)),
        (Method::DELETE, "", json!(null)),
        (Method::POST, "/release", session.clone()),
        (Method::POST, "/heartbeat", session),
        (Method::POST, "/validate", json!({"token": 1})),
    ] {
        let call = async |lock: &str| {
            let reply =
                guarded.server.call_as(&team, method.clone(), &format!("/v1/locks/{lock}{action}"), &body).await;
            (reply.status, String::from_utf8(reply.bytes.to_vec()).unwrap().replace(lock, "LOCK"))
        };
        assert_eq!(call(&hidden).await, call(missing).await, "{method} {action}");
    }
    let found = guarded.post(&team, "/v1/locks/query", json!({"count": true, "explain": true})).await.ok(200);
    assert_eq!((found["count"]["total"].as_u64(), found["items"].as_array().unwrap().len()), (Some(1), 1));
    assert_eq!(found["plan"], Value::Null);
    let refused = guarded.post(&team, "/v1/locks", json!({"key_values": {"team": "b"}})).await;
    assert_eq!(refused.problem(ErrorCode::Forbidden).detail, "you may do this only where team = \"a\"");
}

#[tokio::test]
async fn pages_continue_and_do_not_show_what_is_between() {
    let guarded = Guarded::start().await;
    let team = guarded.add("team", json!({"allow": ["locks.read"], "where": "team = \"a\""})).await;
    for n in 0..20 {
        let owner = if n % 5 == 0 { "a" } else { "b" };
        guarded.post(&guarded.admin, "/v1/locks", json!({"key_values": {"team": owner, "n": n}})).await.ok(200);
    }
    let (mut found, mut query) = (Vec::new(), json!({"limit": 1, "order_by": [{"key": "n"}]}));
    loop {
        let page = guarded.post(&team, "/v1/locks/query", query.clone()).await.ok(200);
        found.extend(page["items"].as_array().unwrap().iter().map(|lock| lock["key_values"]["n"].as_u64().unwrap()));
        if page["next_page_token"].is_null() {
            break;
        }
        query["page_token"] = page["next_page_token"].clone();
    }
    assert_eq!(found, [0, 5, 10, 15]);
    // A caller that may see everything cannot read the token either.
    let stolen = guarded.post(&guarded.admin, "/v1/locks/query", query).await;
    stolen.problem(ErrorCode::PageTokenMismatch);
}

#[tokio::test]
async fn a_team_cannot_limit_others_and_sees_only_its_own_rules() {
    let guarded = Guarded::start().await;
    let admin = &guarded.admin;
    let team = guarded
        .add("team", json!({"allow": ["limits.use", "limits.read", "limits.manage"], "where": "team = \"a\""}))
        .await;
    let rule = |name: &str, team: Value| json!({"name": name, "key_values": {"team": team}, "limit": 1});
    let rules = "/v1/limiter/rules";
    guarded.post(&team, rules, rule("mine", json!("a"))).await.ok(201);
    guarded.post(&team, rules, rule("all", json!({"any": true}))).await.problem(ErrorCode::Forbidden);
    guarded.post(admin, rules, rule("all", json!({"any": true}))).await.ok(201);
    guarded.get(&team, "/v1/limiter/rules/all").await.problem(ErrorCode::RuleNotFound);
    let free = json!({"name": "free", "key_values": {"team": "a"}, "limit": "unlimited"});
    guarded.post(&team, "/v1/limiter/rules/all/overrides", free).await.problem(ErrorCode::RuleNotFound);

    let increment = || json!({"key_values": {"team": "a"}});
    guarded.post(&team, "/v1/limiter/counters/increment", increment()).await.ok(200);
    let refused = guarded.post(&team, "/v1/limiter/counters/increment", increment()).await;
    let problem = refused.problem(ErrorCode::LimitReached);
    let names: Vec<_> = problem.facts.denied_by.iter().flatten().map(|limit| &*limit.rule_name).collect();
    assert_eq!(names, ["mine"]);
    assert!(problem.detail.contains("1 others"), "{}", problem.detail);
    let explained = guarded.post(&team, "/v1/limiter/explain", increment()).await.ok(200);
    assert_eq!(
        (explained["rules"].as_array().unwrap().len(), explained["denied_by"].as_array().unwrap().len()),
        (1, 1)
    );
}

#[tokio::test]
async fn a_worker_gets_only_its_own_items() {
    let guarded = Guarded::start().await;
    let admin = &guarded.admin;
    for queue in ["builds", "other"] {
        guarded.post(admin, "/v1/queues", json!({"name": queue})).await.ok(201);
    }
    let worker = json!({"allow": ["worker", "producer"], "queues": ["builds"], "where": "team = \"a\""});
    let worker = guarded.add("worker", worker).await;
    let item = |team: &str| json!({"key_values": {"team": team}, "data": 1});
    let hidden = guarded.post(admin, "/v1/queues/builds/items", item("b")).await.ok(201);
    let own = guarded.post(&worker, "/v1/queues/builds/items", item("a")).await.ok(201);
    guarded.post(&worker, "/v1/queues/builds/items", item("b")).await.problem(ErrorCode::Forbidden);
    for queue in ["other", "missing"] {
        guarded.post(&worker, &format!("/v1/queues/{queue}/dequeue"), json!({})).await.problem(ErrorCode::Forbidden);
    }
    let taken = guarded.post(&worker, "/v1/queues/builds/dequeue", json!({"max_items": 10})).await.ok(200);
    let items = taken["items"].as_array().unwrap();
    assert_eq!(items.iter().map(|item| &item["item"]).collect::<Vec<_>>(), [&own["item"]]);

    // A guessed id and token of another item get the same response as for one that does not exist.
    let stolen = guarded.post(admin, "/v1/queues/builds/dequeue", json!({})).await.ok(200)["items"][0].clone();
    assert_eq!(stolen["item"], hidden["item"]);
    let acks = json!({"items": [{"item": stolen["item"], "lease_token": stolen["lease_token"]},
        {"item": items[0]["item"], "lease_token": items[0]["lease_token"]}]});
    let acked = guarded.post(&worker, "/v1/queues/builds/items/ack", acks).await.ok(200);
    assert_eq!(
        (&acked["results"][0]["error"]["code"], &acked["results"][1]["acked"]),
        (&json!("ITEM_NOT_FOUND"), &json!(true))
    );
    guarded
        .get(&worker, &format!("/v1/queues/builds/items/{}", hidden["item"].as_str().unwrap()))
        .await
        .problem(ErrorCode::ItemNotFound);
    guarded.get(&worker, "/v1/queues/builds").await.problem(ErrorCode::Forbidden);
    assert_eq!(guarded.post(&worker, "/v1/queues/query", json!({})).await.ok(200)["items"], json!([]));
}

#[tokio::test]
async fn failure_23_an_identity_cannot_grant_more_than_it_has_and_is_told_why() {
    let guarded = Guarded::start().await;
    let helper = guarded.add("helper", json!({"allow": ["access.manage", "items.add"]})).await;
    let create = |allow: &str| json!({"name": "new", "grants": [{"allow": [allow]}]});
    guarded.post(&helper, IDENTITIES, create("admin")).await.problem(ErrorCode::Forbidden);
    guarded.post(&helper, IDENTITIES, create("producer")).await.ok(201);
    guarded
        .server
        .call_as(&helper, Method::DELETE, "/v1/access/identities/root", &Value::Null)
        .await
        .problem(ErrorCode::Forbidden);
    guarded.post(&helper, "/v1/access/identities/root/tokens", json!({})).await.problem(ErrorCode::Forbidden);

    let can = async |permission: &str| {
        let asked = json!({"permission": permission, "space": "ci"});
        guarded.post(&helper, "/v1/access/can", asked).await.ok(200)
    };
    assert_eq!(can("items.add").await["reason"], "a grant allows it: items.add, access.manage");
    assert_eq!(
        can("locks.use").await,
        json!({"identity": "helper", "allowed": false, "reason": "no grant has locks.use", "grants": []})
    );
}

#[tokio::test]
async fn a_retried_request_belongs_to_its_identity() {
    let guarded = Guarded::start().await;
    let (one, other) = (
        guarded.add("one", json!({"allow": ["worker"]})).await,
        guarded.add("other", json!({"allow": ["worker"]})).await,
    );
    let session = async |token: &str| {
        guarded.post(token, "/v1/sessions", json!({"request_id": "the same"})).await.ok(201)["session"].clone()
    };
    let first = session(&one).await;
    assert_eq!(session(&one).await, first);
    assert_ne!(session(&other).await, first, "a stranger must not get the session of somebody else");
    // A lost answer with a token can be had again.
    let create = json!({"name": "third", "grants": []});
    let headers =
        [("content-type", "application/json"), ("idempotency-key", "create-third"), crate::tests::harness::CLIENT];
    let authorization = format!("Bearer {}", guarded.admin);
    let headers = [&headers[..], &[("authorization", &*authorization)]].concat();
    let create = async || guarded.server.send(Method::POST, IDENTITIES, &headers, create.to_string()).await.ok(201);
    assert_eq!(create().await, create().await);
}

#[tokio::test]
async fn an_access_manager_cannot_become_another_identity() {
    let guarded = Guarded::start().await;
    let helper = guarded.add("helper", json!({"allow": ["access.manage", "items.add"]})).await;
    let issuer = json!({"url": "https://ci.example", "audience": "willow", "keys": {"keys": []}});
    let put = async |token: &str| guarded.server.call_as(token, Method::PUT, "/v1/access/issuers/ci", &issuer).await;
    put(&helper).await.problem(ErrorCode::Forbidden);
    put(&guarded.admin).await.ok(200);
    let delete = guarded.server.call_as(&helper, Method::DELETE, "/v1/access/issuers/ci", &Value::Null).await;
    delete.problem(ErrorCode::Forbidden);
    for proof in [json!({"certificates": ["boss"]}), json!({"claims": [{"issuer": "ci", "claims": {"sub": "b*"}}]})] {
        let mut create = proof.clone();
        create["name"] = json!("aaa");
        guarded.post(&helper, IDENTITIES, create).await.problem(ErrorCode::Forbidden);
        let itself = "/v1/access/identities/helper";
        guarded.server.call_as(&helper, Method::PATCH, itself, &proof).await.problem(ErrorCode::Forbidden);
    }
}

/// Sends the head of a request, waits for `meanwhile`, and then sends the body. Returns the status line.
async fn slowly(server: &Harness, token: Option<&str>, body: &Value, meanwhile: impl Future<Output = ()>) -> String {
    let authorization = token.map(|token| format!("authorization: Bearer {token}\r\n")).unwrap_or_default();
    let body = body.to_string();
    let head = format!(
        "POST {IDENTITIES} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-type: application/json\r\n\
         {authorization}content-length: {}\r\n\r\n",
        body.len()
    );
    let mut stream = TcpStream::connect(server.addr).await.unwrap();
    stream.write_all(head.as_bytes()).await.unwrap();
    stream.write_all(&body.as_bytes()[..3]).await.unwrap();
    // Probably, the server has started the request then. If not, the response must be a refusal, too.
    tokio::time::sleep(Duration::from_millis(50)).await;
    meanwhile.await;
    stream.write_all(&body.as_bytes()[3..]).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer.lines().next().unwrap_or_default().to_owned()
}

#[tokio::test]
async fn a_slow_request_does_not_keep_old_rights() {
    let create = |name: &str| json!({"name": name, "grants": [{"allow": ["admin"]}]});
    let mut server = Harness::start().await;
    let first = async {
        server.post(IDENTITIES, &create("root")).await.ok(201);
    };
    let answer = slowly(&server, None, &create("evil"), first).await;
    assert!(answer.contains(" 401 "), "{answer}");

    server = Harness::start().await;
    server.token = server.post(IDENTITIES, &create("root")).await.ok(201)["token"].as_str().unwrap().to_owned();
    let other = server.post(IDENTITIES, &create("other")).await.ok(201)["token"].as_str().unwrap().to_owned();
    let deleted = async {
        server.call(Method::DELETE, "/v1/access/identities/other", &Value::Null).await.ok(200);
    };
    let answer = slowly(&server, Some(&other), &create("evil"), deleted).await;
    assert!(answer.contains(" 503 ") || answer.contains(" 401 "), "{answer}");
    let names = server.call(Method::GET, "/v1/access", &Value::Null).await.ok(200)["identities"].clone();
    assert_eq!(names.as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn teams_do_not_get_into_each_others_way() {
    let guarded = Guarded::start().await;
    guarded.post(&guarded.admin, "/v1/queues", json!({"name": "q"})).await.ok(201);
    let mut statuses = Vec::new();
    for team in ["a", "b", "a"] {
        let (name, condition) = (format!("team-{team}-{}", statuses.len()), format!("team = \"{team}\""));
        let token = guarded.add(&name, json!({"allow": ["operator"], "where": condition})).await;
        let item = json!({"key_values": {"team": team}, "data": 1, "idempotency_key": "nightly"});
        statuses.push(guarded.post(&token, "/v1/queues/q/items", item).await.status.as_u16());
        let set = json!({"key_values": {"team": team}, "amount": 1_000_000});
        guarded.server.call_as(&token, Method::PUT, "/v1/limiter/counters", &set).await.problem(ErrorCode::Forbidden);
    }
    assert_eq!(statuses, [201, 201, 201], "the key of somebody else does not count");
}

#[tokio::test]
async fn failure_10_only_some_may_set_reserved_keys_and_everybody_may_match_on_them() {
    let guarded = Guarded::start().await;
    let admin = &guarded.admin;
    guarded.post(admin, "/v1/queues", json!({"name": "q", "key_values": {"_owner": "ops"}})).await.ok(201);
    let rule = json!({"name": "one", "key_values": {"_willow_queue_name": "q"}, "limit": 1});
    guarded.post(admin, "/v1/limiter/rules", rule).await.ok(201);
    let allow = ["producer", "locks.use", "limits.use", "limits.manage", "queues.manage", "reserved_keys.set"];
    let plain = guarded.add("plain", json!({"allow": allow[..5]})).await;
    let platform = json!({"allow": allow, "reserved_keys": ["_ci_", "_willow_queue_name"]});
    let platform = guarded.add("platform", platform).await;
    for (path, field, status) in [
        ("/v1/locks", "key_values", 200),
        ("/v1/limiter/counters/increment", "key_values", 200),
        ("/v1/queues/q/items", "key_values", 201),
        ("/v1/queues/q/items/batch", "items", 200),
        ("/v1/queues", "key_values", 201),
    ] {
        let body = |key: &str| {
            let key_values = json!({"a": path, key: 1});
            if field == "items" {
                return json!({"items": [{"key_values": {"a": 1}}, {"key_values": key_values}]});
            }
            let mut body = json!({"key_values": key_values});
            if path == "/v1/queues" {
                body["name"] = json!("new");
            }
            body
        };
        let refused = guarded.post(&plain, path, body("_ci_run")).await.problem(ErrorCode::Forbidden);
        assert!(refused.detail.contains("reserved_keys.set to use the key _ci_run"), "{}", refused.detail);
        guarded.post(&platform, path, body("_other")).await.problem(ErrorCode::Forbidden);
        guarded.post(&platform, path, body("_ci_run")).await.ok(status);
    }
    let declaration = json!({"queues": [{"name": "declared", "key_values": {"_ci_run": 1}}]});
    for dry_run in [true, false] {
        let request = json!({"declaration": declaration, "dry_run": dry_run});
        guarded.post(&plain, "/v1/apps/apply", request).await.problem(ErrorCode::Forbidden);
    }
    let decrement = json!({"key_values": {"a": "/v1/limiter/counters/increment", "_ci_run": 1}});
    let path = "/v1/limiter/counters/decrement";
    guarded.post(&plain, path, decrement.clone()).await.problem(ErrorCode::Forbidden);
    guarded.post(&platform, path, decrement).await.ok(200);

    let run = json!({"name": "runs", "key_values": {"_ci_run": {"any": true}}, "limit": 5});
    guarded.post(&plain, "/v1/limiter/rules", run).await.ok(201);
    let slot = json!({"key_values": {"_willow_queue_name": "q"}});
    guarded.post(&platform, "/v1/limiter/counters/increment", slot.clone()).await.ok(200);
    guarded.post(&platform, "/v1/limiter/counters/increment", slot.clone()).await.problem(ErrorCode::LimitReached);
    guarded.post(admin, "/v1/locks", slot).await.problem(ErrorCode::ReservedKey);
    assert_eq!(guarded.post(admin, "/v1/queues/q/dequeue", json!({})).await.ok(200)["items"], json!([]));

    let can = async |asked: Value| {
        let mut asked = asked;
        (asked["permission"], asked["identity"]) = (json!("reserved_keys.set"), json!("platform"));
        guarded.post(admin, "/v1/access/can", asked).await.ok(200)
    };
    assert_eq!(can(json!({"key_values": {"_ci_run": 1}})).await["allowed"], true);
    assert_eq!(can(json!({"key_values": {"_ci": 1}})).await["allowed"], false);
    let reason = can(json!({})).await["reason"].to_string();
    assert!(reason.contains("with reserved keys _ci_*, _willow_queue_name*"), "{reason}");
}

/// The platform marks everything, and the team can neither see nor forge the marks of others.
#[tokio::test]
async fn a_team_sees_only_what_the_platform_has_marked_for_it() {
    let guarded = Guarded::start().await;
    guarded.post(&guarded.admin, "/v1/queues", json!({"name": "q"})).await.ok(201);
    let team = json!({"allow": ["worker", "producer", "limits.manage"], "where": "_tenant = \"a\""});
    let team = guarded.add("team", team).await;
    let item = |tenant: &str| json!({"key_values": {"_tenant": tenant}, "data": tenant});
    for tenant in ["b", "a"] {
        guarded.post(&guarded.admin, "/v1/queues/q/items", item(tenant)).await.ok(201);
    }
    let taken = guarded.post(&team, "/v1/queues/q/dequeue", json!({"max_items": 9})).await.ok(200);
    let data: Vec<_> = taken["items"].as_array().unwrap().iter().map(|item| &item["data"]).collect();
    assert_eq!(data, [&json!("a")]);
    guarded.post(&team, "/v1/queues/q/items", item("a")).await.problem(ErrorCode::Forbidden);
    guarded.post(&team, "/v1/queues/q/items", item("b")).await.problem(ErrorCode::Forbidden);
    guarded.post(&team, "/v1/queues/q/items", json!({"key_values": {"x": 1}})).await.problem(ErrorCode::Forbidden);
    let rule = |tenant: Value| json!({"name": "r", "key_values": {"_tenant": tenant}, "limit": 1});
    guarded.post(&team, "/v1/limiter/rules", rule(json!({"any": true}))).await.problem(ErrorCode::Forbidden);
    guarded.post(&team, "/v1/limiter/rules", rule(json!("a"))).await.ok(201);

    // It may set its own mark, but no other.
    let own = json!({"allow": ["reserved_keys.set"], "reserved_keys": ["_tenant"], "where": "_tenant = \"a\""});
    let grants = json!({"grants": [{"allow": ["producer"]}, own]});
    let path = "/v1/access/identities/team";
    guarded.server.call_as(&guarded.admin, Method::PATCH, path, &grants).await.ok(200);
    guarded.post(&team, "/v1/queues/q/items", item("a")).await.ok(201);
    guarded.post(&team, "/v1/queues/q/items", item("b")).await.problem(ErrorCode::Forbidden);
}

#[tokio::test]
async fn without_access_control_everybody_may_set_reserved_keys() {
    let server = Harness::start().await;
    server.post("/v1/locks", &json!({"key_values": {"_mine": 1}})).await.ok(200);
    let slot = json!({"key_values": {"_willow_queue_name": "q"}});
    server.post("/v1/limiter/counters/increment", &slot).await.ok(200);
    let typo = json!({"key_values": {"_willow_queue": "q"}});
    let refused = server.post("/v1/limiter/counters/increment", &typo).await.problem(ErrorCode::ReservedKey);
    assert!(refused.detail.contains("_willow_queue_name"), "{}", refused.detail);
}

#[tokio::test]
async fn the_list_says_when_each_token_was_used() {
    let guarded = Guarded::start().await;
    let worker = guarded.add("worker", json!({"allow": ["worker"]})).await;
    guarded.add("unused", json!({"allow": ["worker"]})).await;
    guarded.post(&worker, "/v1/locks/query", json!({})).await.ok(200);
    let used = async || -> Vec<Value> {
        let list = guarded.get(&guarded.admin, "/v1/access").await.ok(200);
        let identities = list["identities"].as_array().unwrap();
        identities.iter().map(|identity| identity["tokens"][0]["last_used_ago_ms"].clone()).collect()
    };
    assert_eq!(used().await, [Value::Null, Value::Null, Value::Null], "root, unused and worker");
    // The node tells the catalogue about it a little later.
    let told = async {
        while used().await[2].is_null() {
            guarded.server.clock.advance(10_000);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(PATIENCE, told).await.expect("it is told");
    let [root, unused, worker] = &used().await[..] else { panic!("there are three") };
    assert!(root.is_u64() && unused.is_null() && worker.as_u64() >= Some(10_000), "{root} {unused} {worker}");
}

#[tokio::test]
async fn a_lock_or_a_counter_cannot_be_kept_without_the_permission() {
    let guarded = Guarded::start().await;
    let team = |team: &str| json!({"allow": ["worker"], "where": format!("team in [{team}]")});
    let mover = guarded.add("mover", team(r#""payments", "web""#)).await;
    let post = async |path: &str, body: Value| guarded.post(&mover, path, body).await;
    let [payments, web] = ["payments", "web"].map(|team| json!({"team": team}));
    let held = post("/v1/locks", json!({"key_values": payments})).await.ok(200);
    let (lost, path) = (json!({"session": held["session"]}), held["locks"][0]["lock"].as_str().unwrap());
    let heartbeat = format!("/v1/locks/{path}/heartbeat");
    let kept = json!({"session": post("/v1/locks", json!({"key_values": web})).await.ok(200)["session"]});
    let hold = json!({"key_values": payments, "hold": {"ttl_ms": 60_000}});
    let hold = json!({"hold": post("/v1/limiter/counters/increment", hold).await.ok(200)["hold"]["id"]});
    for session in [&lost, &kept] {
        post("/v1/sessions/heartbeat", session.clone()).await.ok(200);
    }
    post(&heartbeat, lost.clone()).await.ok(200);
    post("/v1/limiter/holds/heartbeat", hold.clone()).await.ok(200);

    let update = json!({"grants": [team(r#""web""#)]});
    let path = format!("{IDENTITIES}/mover");
    guarded.server.call_as(&guarded.admin, Method::PATCH, &path, &update).await.ok(200);
    post("/v1/sessions/heartbeat", lost.clone()).await.problem(ErrorCode::SessionExpired);
    post(&heartbeat, lost).await.problem(ErrorCode::SessionExpired);
    post("/v1/limiter/holds/heartbeat", hold).await.problem(ErrorCode::HoldNotFound);
    post("/v1/sessions/heartbeat", kept).await.ok(200);
}

#[tokio::test]
async fn a_revoked_token_does_not_come_back_with_its_request_id() {
    let guarded = Guarded::start().await;
    guarded.add("a", json!({"allow": ["reader"]})).await;
    let path = format!("{IDENTITIES}/a/tokens");
    let authorization = format!("Bearer {}", guarded.admin);
    let headers = [
        ("content-type", "application/json"),
        ("idempotency-key", "rotate"),
        ("authorization", &authorization),
        crate::tests::harness::CLIENT,
    ];
    let rotate = async || {
        let created = guarded.server.send(Method::POST, &path, &headers, "{}").await.ok(201);
        created["token"].as_str().unwrap().to_owned()
    };
    let first = rotate().await;
    assert_eq!(rotate().await, first, "a repeat");
    let revoke = json!({"revoke_tokens": true});
    guarded.server.call_as(&guarded.admin, Method::PATCH, &format!("{IDENTITIES}/a"), &revoke).await.ok(200);
    guarded.server.clock.advance(11 * 60_000);
    let second = rotate().await;
    assert_ne!(second, first);
    assert_eq!(guarded.post(&first, "/v1/locks/query", json!({})).await.status, 401);
    guarded.post(&second, "/v1/locks/query", json!({})).await.ok(200);
}

#[tokio::test]
async fn a_quota_applies_to_the_identities_that_its_holder_creates() {
    let guarded = Guarded::start().await;
    let grants = json!([{"allow": ["access.manage", "worker"]}]);
    let manager = json!({"name": "manager", "grants": grants, "quotas": {"calls_per_second": 50}});
    let created = guarded.post(&guarded.admin, IDENTITIES, manager).await.ok(201);
    let manager = created["token"].as_str().unwrap();
    let create = async |name: &str, quotas: Value| {
        guarded
            .post(manager, IDENTITIES, json!({"name": name, "grants": [{"allow": ["worker"]}], "quotas": quotas}))
            .await
    };
    for beyond in [json!(null), json!({}), json!({"calls_per_second": 51}), json!({"calls_at_once": 1})] {
        create("b", beyond).await.problem(ErrorCode::Forbidden);
    }
    create("b", json!({"calls_per_second": 50})).await.ok(201);
}
