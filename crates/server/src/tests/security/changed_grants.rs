//! The grants of a caller change between two attempts of a request, or while it waits.

use http::Method;
use serde_json::{Value, json};
use willow_api::{ErrorCode, QueryInput};

use super::{
    access::{Guarded, IDENTITIES},
    login::until,
    retries::shop,
};
use crate::tests::harness::{CLIENT, Harness, Reply};

/// The tenants of an identity. None stands for all.
type Tenants = &'static [&'static str];

const TENANTS: Tenants = &["a", "b", "c", "d", "e", "f"];
const CHANGES: [(Tenants, Tenants); 7] = [
    (&["a"], TENANTS),
    (TENANTS, &["a"]),
    (&["a"], &["b"]),
    (&["a"], &["a"]),
    (&["a", "b"], &["b", "a"]),
    (&["a"], &[]),
    (&[], &["a"]),
];

struct Identity<'a> {
    guarded: &'a Guarded,
    token: String,
}

impl<'a> Identity<'a> {
    async fn with(guarded: &'a Guarded, tenants: Tenants) -> Self {
        let identity = Self { guarded, token: guarded.add("team", json!({"allow": ["reader"], "space": "x"})).await };
        identity.grant(tenants).await;
        identity
    }

    async fn grant(&self, tenants: Tenants) {
        let of = |tenant| json!({"allow": ["operator"], "space": "shop", "where": format!("tenant = \"{tenant}\"")});
        let grants: Vec<_> = match tenants {
            [] => vec![json!({"allow": ["operator"], "space": "shop"})],
            tenants => tenants.iter().map(of).collect(),
        };
        self.guarded.server.call(Method::PATCH, "/v1/access/identities/team", &json!({"grants": grants})).await.ok(200);
    }

    async fn post(&self, path: &str, body: &Value) -> Reply {
        self.guarded.post(&self.token, path, body.clone()).await
    }
}

async fn enqueue(guarded: &Guarded, tenants: &[&str]) {
    let items: Vec<_> = tenants.iter().map(|it| json!({"key_values": {"tenant": it}})).collect();
    guarded.server.post("/v1/queues/q/items/batch", &json!({"items": items})).await.ok(200);
}

fn tenant_query(test: &str) -> QueryInput {
    format!("tenant {test}").parse().unwrap()
}

async fn queue(guarded: &Guarded) -> Value {
    guarded.server.call(Method::GET, "/v1/queues/q", &Value::Null).await.ok(200)
}

async fn counts(guarded: &Guarded) -> Value {
    let counts = queue(guarded).await["counts"].take();
    json!({"waiting": counts["waiting"].as_u64().unwrap(), "in_flight": counts["in_flight"]})
}

/// The lease tokens of those deliveries that belong to these tenants.
fn leases(deliveries: &Value, tenants: Tenants) -> Vec<Value> {
    let is_shown = |it: &&Value| tenants.is_empty() || tenants.iter().any(|one| it["key_values"]["tenant"] == *one);
    deliveries.as_array().into_iter().flatten().filter(is_shown).map(|it| it["lease_token"].clone()).collect()
}

#[tokio::test]
async fn a_retry_gets_those_of_its_items_that_are_still_in_scope() {
    for (is_partitioned, (before, after)) in CHANGES.into_iter().flat_map(|it| [(false, it), (true, it)]) {
        let guarded = shop(is_partitioned).await;
        enqueue(&guarded, &TENANTS.repeat(9)).await;
        let team = Identity::with(&guarded, before).await;
        let own = team.post("/v1/queues/q/dequeue", &json!({"query": tenant_query("= \"a\"")})).await.ok(200)["items"]
            [0]
        .take();
        let settlement = json!({"item": own["item"], "lease_token": own["lease_token"], "action": "ack"});
        let settle = ("/v1/queues/q/settle", json!({"request_id": "s", "items": [settlement], "next": {}}), "next");
        let dequeue = |number: u32| ("/v1/queues/q/dequeue", json!({"request_id": number.to_string()}), "items");
        let calls: Vec<_> = (0..4).map(dequeue).chain([settle]).collect();
        let mut first = Vec::new();
        for (path, body, field) in &calls {
            first.push(team.post(path, body).await.ok(200)[field].take());
        }
        team.grant(after).await;
        for ((path, body, field), first) in calls.iter().zip(first) {
            let retried = team.post(path, body).await.ok(200);
            assert_eq!(leases(&retried[field], &[]), leases(&first, after), "{before:?} to {after:?}: {body}");
        }
        assert_eq!(counts(&guarded).await["in_flight"], 5);
        let other = json!({"request_id": "s", "items": [settlement], "next": {"max_items": 2}});
        team.post("/v1/queues/q/settle", &other).await.problem(ErrorCode::RequestIdReused);
    }
}

#[tokio::test]
async fn failure_205_a_retried_bulk_operation_is_replayed_whatever_the_grants_are() {
    for (is_partitioned, (before, after)) in CHANGES.into_iter().flat_map(|it| [(false, it), (true, it)]) {
        let guarded = shop(is_partitioned).await;
        enqueue(&guarded, TENANTS).await;
        let team = Identity::with(&guarded, before).await;
        let cancel = json!({"request_id": "1", "query": tenant_query("!= \"z\"")});
        let first = team.post("/v1/queues/q/cancel", &cancel).await.ok(200);
        enqueue(&guarded, TENANTS).await;
        let left = counts(&guarded).await;
        team.grant(after).await;
        assert_eq!(team.post("/v1/queues/q/cancel", &cancel).await.ok(200), first, "{before:?} to {after:?}");
        assert_eq!(counts(&guarded).await, left, "{before:?} to {after:?}");
    }
}

#[tokio::test]
async fn failure_210_a_retry_does_not_show_a_rule_that_is_out_of_scope() {
    for is_partitioned in [false, true] {
        let guarded = shop(is_partitioned).await;
        let (server, team) = (&guarded.server, Identity::with(&guarded, &["a"]).await);
        let (rules, rule) = ("/v1/limiter/rules", "/v1/limiter/rules/r");
        let create =
            json!({"request_id": "1", "name": "r", "key_values": {"tenant": "a", "user": {"any": true}}, "limit": 1});
        let add = json!({"request_id": "2", "name": "o", "key_values": {"tenant": "a", "user": "u"}, "limit": 2});
        let changes = [
            (Method::POST, "/v1/limiter/rules/r/overrides", add),
            (Method::PUT, "/v1/limiter/rules/r/overrides/o", json!({"request_id": "3", "limit": 3})),
            (Method::PUT, rule, json!({"request_id": "4", "limit": 4, "mode": "enforce"})),
        ];
        let not_found = |path: &str| if path == rule { ErrorCode::RuleNotFound } else { ErrorCode::OverrideNotFound };
        team.post(rules, &create).await.ok(201);
        for (method, path, body) in &changes {
            let reply = server.call_as(&team.token, method.clone(), path, body).await;
            assert!(reply.status.is_success(), "{path}: {}", reply.json());
        }
        team.grant(&["b"]).await;
        for (method, path, body) in &changes[1..] {
            server.call_as(&team.token, method.clone(), path, body).await.problem(not_found(path));
        }

        // The rule of another tenant takes the name.
        team.grant(&["a"]).await;
        assert!(server.call(Method::DELETE, rule, &Value::Null).await.status.is_success());
        let other = json!({"name": "r", "key_values": {"tenant": "b", "user": {"any": true}}, "limit": 1});
        server.post(rules, &other).await.ok(201);
        let other = json!({"name": "o", "key_values": {"tenant": "b", "user": "u"}, "limit": 2});
        server.post(changes[0].1, &other).await.ok(201);
        team.post(rules, &create).await.problem(ErrorCode::RuleNotFound);
        for (method, path, body) in &changes {
            server.call_as(&team.token, method.clone(), path, body).await.problem(not_found(path));
        }
    }
}

#[tokio::test]
async fn failure_214_a_cancellation_gives_back_only_what_is_in_scope() {
    for is_partitioned in [false, true] {
        let guarded = shop(is_partitioned).await;
        let (server, team) = (&guarded.server, Identity::with(&guarded, &["a", "b"]).await);
        enqueue(&guarded, &["a", "b"]).await;
        let calls = |tenant: &str| {
            let (key_values, query) = (json!({"tenant": tenant}), tenant_query(&format!("= \"{tenant}\"")));
            [
                ("/v1/locks", json!({"request_id": format!("lock {tenant}"), "key_values": key_values})),
                (
                    "/v1/limiter/counters/increment",
                    json!({"request_id": format!("add {tenant}"), "key_values": key_values}),
                ),
                ("/v1/queues/q/dequeue", json!({"request_id": format!("take {tenant}"), "query": query})),
            ]
        };
        for (path, body) in ["a", "b"].into_iter().flat_map(calls) {
            team.post(path, &body).await.ok(200);
        }
        team.grant(&["a"]).await;
        for (tenant, is_undone) in [("a", true), ("b", false)] {
            for (path, body) in calls(tenant) {
                let cancelled = team.post("/v1/requests/cancel", &json!({"request_id": body["request_id"]})).await;
                assert_eq!(cancelled.ok(200)["undone"], is_undone, "{path} of {tenant}");
            }
        }
        assert_eq!(counts(&guarded).await, json!({"waiting": 1, "in_flight": 1}));
        team.grant(&["a", "b"]).await;
        let [lock, increment, (path, dequeue)] = calls("b");
        for (path, body) in [lock, increment] {
            team.post(path, &body).await.ok(200);
        }
        assert_eq!(team.post(path, &dequeue).await.ok(200)["items"][0]["key_values"]["tenant"], "b");
        server.post("/v1/locks", &json!({"key_values": {"tenant": "a"}})).await.ok(200);
        server.post("/v1/locks", &json!({"key_values": {"tenant": "b"}})).await.problem(ErrorCode::LockHeld);
    }
}

#[tokio::test]
async fn failure_218_a_cancellation_undoes_nothing_that_has_ended() {
    for is_partitioned in [false, true] {
        let guarded = shop(is_partitioned).await;
        enqueue(&guarded, &["a"]).await;
        let post = async |path: &str, body: Value| guarded.server.post(path, &body).await.ok(200);
        let key_values = json!({"tenant": "a"});
        let item = post("/v1/queues/q/dequeue", json!({"request_id": "item"})).await["items"][0].take();
        let ack = format!("/v1/queues/q/items/{}/ack", item["item"].as_str().unwrap());
        post(&ack, json!({"lease_token": item["lease_token"]})).await;
        let held = post("/v1/locks", json!({"request_id": "lock", "key_values": key_values})).await;
        let release = format!("/v1/locks/{}/release", held["locks"][0]["lock"].as_str().unwrap());
        post(&release, json!({"session": held["session"]})).await;
        post("/v1/limiter/counters/increment", json!({"request_id": "amount", "key_values": key_values})).await;
        post("/v1/limiter/counters/decrement", json!({"key_values": key_values})).await;
        for id in ["item", "lock", "amount"] {
            assert_eq!(post("/v1/requests/cancel", json!({"request_id": id})).await["undone"], false, "{id}");
        }
    }
}

#[tokio::test]
async fn a_dequeue_waits_on_if_its_grants_are_only_reordered() {
    let guarded = shop(false).await;
    let team = Identity::with(&guarded, &["a", "b"]).await;
    let reorder = async {
        until(r#""consumers_waiting":1"#, async || queue(&guarded).await.to_string()).await;
        team.grant(&["b", "a"]).await;
        enqueue(&guarded, &["a"]).await;
    };
    let dequeue = json!({"wait_ms": 300_000});
    let taken = tokio::join!(team.post("/v1/queues/q/dequeue", &dequeue), reorder).0.ok(200);
    assert_eq!(taken["items"][0]["key_values"]["tenant"], "a");
}

#[tokio::test]
async fn failure_204_a_waiter_keeps_its_position_when_its_grant_is_widened() {
    for is_partitioned in [false, true] {
        let guarded = shop(is_partitioned).await;
        let (server, team) = (&guarded.server, Identity::with(&guarded, &["a"]).await);
        let held = server.post("/v1/locks", &json!({"key_values": {"tenant": "a"}})).await.ok(200);
        let widen = async {
            let locks = async || server.post("/v1/locks/query", &json!({})).await.ok(200).to_string();
            until(r#""position":1"#, locks).await;
            team.grant(TENANTS).await;
            let release = format!("/v1/locks/{}/release", held["locks"][0]["lock"].as_str().unwrap());
            server.post(&release, &json!({"session": held["session"]})).await.ok(200);
        };
        let acquire = json!({"key_values": {"tenant": "a"}, "wait_ms": 300_000});
        tokio::join!(team.post("/v1/locks", &acquire), widen).0.ok(200);
    }
}

#[tokio::test]
async fn a_waiting_dequeue_gets_the_wider_scope_at_its_old_position() {
    let cases = [(false, "a"), (true, "a"), (false, "b")];
    for ((is_partitioned, tenant), after) in cases.into_iter().flat_map(|it| [(it, TENANTS), (it, &[][..])]) {
        let guarded = shop(is_partitioned).await;
        let (server, team) = (&guarded.server, Identity::with(&guarded, &["a"]).await);
        let waiting = async |count: u64| {
            let consumers = async || queue(&guarded).await.to_string();
            until(&format!(r#""consumers_waiting":{count}"#), consumers).await;
        };
        let first = async {
            let dequeue = json!({"request_id": "1", "wait_ms": 300_000});
            team.post("/v1/queues/q/dequeue", &dequeue).await.problem(ErrorCode::RightsChanged);
            team.post("/v1/queues/q/dequeue", &dequeue).await.ok(200)
        };
        let second = async {
            waiting(1).await;
            let dequeue = json!({"query": tenant_query(&format!("= \"{tenant}\"")), "wait_ms": 300_000});
            server.post("/v1/queues/q/dequeue", &dequeue).await.ok(200)
        };
        let widen = async {
            waiting(2).await;
            team.grant(after).await;
            // Only the retry can take this. It would be away until then.
            let probe = async || server.post("/v1/queues/q/consumers/query", &json!({})).await.ok(200).to_string();
            until(if after.is_empty() { r#""query":"""# } else { r#"\"f\""# }, probe).await;
            for data in [1, 2] {
                server.post("/v1/queues/q/items", &json!({"key_values": {"tenant": tenant, "n": data}})).await.ok(201);
            }
        };
        let (first, second, ()) = tokio::join!(first, second, widen);
        assert_eq!([first, second].map(|it| it["items"][0]["key_values"]["n"].as_u64()), [Some(1), Some(2)]);
    }
}

#[tokio::test]
async fn failure_215_a_dequeue_that_is_widened_between_two_attempts_takes_one_item() {
    let guarded = shop(true).await;
    let team = Identity::with(&guarded, &["a"]).await;
    let (authorization, dequeue) = (format!("Bearer {}", team.token), json!({"request_id": "1", "wait_ms": 300_000}));
    let headers =
        [("content-type", "application/json"), CLIENT, ("authorization", &authorization), ("prefer", "wait=1")];
    let first = guarded.server.send(Method::POST, "/v1/queues/q/dequeue", &headers, dequeue.to_string()).await;
    assert_eq!(first.json()["code"], "STILL_WAITING");
    team.grant(TENANTS).await;
    enqueue(&guarded, &TENANTS[1..]).await;
    team.post("/v1/queues/q/dequeue", &dequeue).await.ok(200);
    enqueue(&guarded, &["a"]).await;
    // The first attempt would keep this item for 15 s.
    let other = json!({"query": tenant_query("= \"a\""), "wait_ms": 12_000});
    let taken = guarded.server.post("/v1/queues/q/dequeue", &other).await.ok(200);
    assert_eq!(taken["items"][0]["key_values"]["tenant"], "a");
}

#[tokio::test]
async fn a_batch_goes_on_filling_after_its_retry() {
    for after in [TENANTS, &["a"]] {
        let guarded = shop(false).await;
        let (server, team) = (&guarded.server, Identity::with(&guarded, &["a"]).await);
        let add = async |tenant: &str, kind: &str| {
            server.post("/v1/queues/q/items", &json!({"key_values": {"tenant": tenant, "kind": kind}})).await.ok(201);
        };
        let dequeue = json!({"request_id": "1", "max_items": 3, "batch_wait_ms": 300_000, "batch_key": "kind"});
        add("a", "tea").await;
        let collect = async || team.post("/v1/queues/q/dequeue", &dequeue).await;
        let again = async {
            until(r#""consumers_waiting":1"#, async || queue(&guarded).await.to_string()).await;
            team.grant(after).await;
            let fill = async {
                for kind in ["jam", "tea", "jam", "tea", "tea"] {
                    add(after[after.len() - 1], kind).await;
                }
            };
            tokio::join!(collect(), fill).0.ok(200)
        };
        let batch = tokio::join!(collect(), again).1;
        let kinds: Vec<_> = batch["items"].as_array().unwrap().iter().map(|it| &it["key_values"]["kind"]).collect();
        assert_eq!(kinds, ["tea"; 3]);
    }
}

#[tokio::test]
async fn failure_208_a_read_that_waits_ends_only_with_a_revocation() {
    let guarded = shop(false).await;
    let (server, team) = (&guarded.server, Identity::with(&guarded, &["a"]).await);
    for (after, status) in [(&["a", "b"][..], 200), (&["b"][..], 503)] {
        enqueue(&guarded, &["a"]).await;
        let taken = server.post("/v1/queues/q/dequeue", &json!({})).await.ok(200)["items"][0].take();
        let item = format!("/v1/queues/q/items/{}", taken["item"].as_str().unwrap());
        let change = async {
            let metrics = async || server.call_as(&guarded.admin, Method::GET, "/metrics", &Value::Null).await.bytes;
            until("http_long_polls 1", async || String::from_utf8_lossy(&metrics().await).into_owned()).await;
            team.grant(after).await;
            server.post(&format!("{item}/ack"), &json!({"lease_token": taken["lease_token"]})).await.ok(200);
        };
        let path = format!("{item}/result?wait_ms=60000");
        let (waited, ()) = tokio::join!(server.call_as(&team.token, Method::GET, &path, &Value::Null), change);
        assert_eq!(waited.status, status, "{}", waited.json());
    }
}

#[tokio::test]
async fn waits_without_credentials_end_when_access_control_is_enabled() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    let added = server.post("/v1/queues/q/items", &json!({"key_values": {"tenant": "a"}})).await.ok(201);
    let result = format!("/v1/queues/q/items/{}/result?wait_ms=60000", added["item"].as_str().unwrap());
    let dequeue = json!({"query": tenant_query("= \"b\""), "wait_ms": 300_000});
    let enable = async {
        server.metric_is("willow_http_long_polls", 2).await;
        server.post(IDENTITIES, &json!({"name": "root", "grants": [{"allow": ["admin"]}]})).await.ok(201);
    };
    let (taken, read, ()) = tokio::join!(server.post("/v1/queues/q/dequeue", &dequeue), server.get(&result), enable);
    taken.problem(ErrorCode::RightsChanged);
    read.problem(ErrorCode::RightsChanged);
}

#[tokio::test]
async fn failure_218_the_cancellation_of_a_session_frees_no_lock_that_is_out_of_scope() {
    for is_partitioned in [false, true] {
        let guarded = shop(is_partitioned).await;
        let (server, team) = (&guarded.server, Identity::with(&guarded, &["a", "b"]).await);
        for tenant in ["a", "b"] {
            let session = team.post("/v1/sessions", &json!({"request_id": tenant})).await.ok(201)["session"].take();
            team.post("/v1/locks", &json!({"key_values": {"tenant": tenant}, "session": session})).await.ok(200);
            for numbers in [0..50, 50..100] {
                let locks: Vec<_> = numbers.map(|n| json!({"key_values": {"tenant": tenant, "n": n}})).collect();
                team.post("/v1/locks", &json!({"locks": locks, "session": session})).await.ok(200);
            }
        }
        team.post("/v1/queues/q/dequeue", &json!({"request_id": "empty"})).await.ok(200);
        team.grant(&["a"]).await;
        let cancel =
            async |id| team.post("/v1/requests/cancel", &json!({"request_id": id})).await.ok(200)["undone"] == true;
        for (tenant, is_undone) in [("a", true), ("b", false)] {
            assert_eq!(cancel(tenant).await, is_undone, "{tenant}");
            let taken = server.post("/v1/locks", &json!({"key_values": {"tenant": tenant}})).await;
            assert_eq!(taken.status.is_success(), is_undone, "{tenant}");
        }
        assert!(!cancel("empty").await);
    }
}

#[tokio::test]
async fn failure_221_a_narrow_grant_needs_no_leader_of_another_space() {
    let guarded = shop(false).await;
    let team = Identity::with(&guarded, &["a"]).await;
    enqueue(&guarded, &["b", "a"]).await;
    guarded.server.faults.leaderless.set(willow_core::SpaceNumber::DEFAULT).unwrap();
    let taken = team.post("/v1/queues/q/dequeue", &json!({})).await.ok(200);
    assert_eq!(taken["items"][0]["key_values"]["tenant"], "a");
}

#[tokio::test]
async fn failure_227_a_rule_that_is_created_during_a_revocation_is_not_reported_as_refused() {
    let guarded = shop(true).await;
    let team = Identity::with(&guarded, &[]).await;
    for round in 0..10 {
        let rule = json!({"name": format!("r{round}"), "key_values": {"round": round}, "limit": 1});
        let (created, ()) = tokio::join!(team.post("/v1/limiter/rules", &rule), team.grant(&["a"]));
        if created.json()["code"] == "RIGHTS_CHANGED" {
            let found = guarded.server.call(Method::GET, &format!("/v1/limiter/rules/r{round}"), &Value::Null).await;
            found.problem(ErrorCode::RuleNotFound);
        }
        team.grant(&[]).await;
    }
}

#[tokio::test]
async fn failure_230_one_forbidden_item_refuses_a_batch_of_several_entries() {
    let guarded = shop(false).await;
    let team = Identity::with(&guarded, &["a"]).await;
    let items = ["a", "b"].map(|tenant| json!({"key_values": {"tenant": tenant}, "data": "x".repeat(600_000)}));
    team.post("/v1/queues/q/items/batch", &json!({"items": items})).await.problem(ErrorCode::Forbidden);
    let map = json!({"key_values": {"tenant": "a"}, "total": 2, "items": items});
    team.post("/v1/queues/q/maps", &map).await.problem(ErrorCode::Forbidden);
    assert_eq!(counts(&guarded).await["waiting"], 0);
}

#[tokio::test]
async fn failure_242_an_acquire_renews_no_lock_that_is_out_of_scope() {
    let guarded = shop(false).await;
    let team = Identity::with(&guarded, &["a", "b"]).await;
    let locks = ["a", "b"].map(|tenant| json!({"key_values": {"tenant": tenant}}));
    let session = team.post("/v1/locks", &json!({"locks": locks, "ttl_ms": 60_000})).await.ok(200)["session"].take();
    let mut acquire = json!({"key_values": {"tenant": "a", "n": 1}, "session": session, "ttl_ms": 60_000});
    team.post("/v1/locks", &acquire).await.ok(200);
    team.grant(&["a"]).await;
    acquire["ttl_ms"] = 3_600_000.into();
    team.post("/v1/locks", &acquire).await.problem(ErrorCode::SessionExpired);
    acquire["ttl_ms"] = Value::Null;
    assert!(team.post("/v1/locks", &acquire).await.ok(200)["expires_in_ms"].as_u64().unwrap() < 61_000);
}

#[tokio::test]
async fn failure_247_a_request_that_outlasts_a_network_partition_obeys_a_revocation() {
    let read = ("/v1/queues/q/items/query", json!({}), ErrorCode::RightsChanged);
    let stale = ("/v1/queues/q/items/query?consistency=stale", json!({}), ErrorCode::RightsChanged);
    for (path, body, expected) in [read, stale, ("/v1/spaces", json!({"name": "new"}), ErrorCode::Unauthenticated)] {
        let guarded = shop(false).await;
        let (token, faults) = (guarded.add("other", json!({"allow": ["admin"]})).await, &guarded.server.faults);
        faults.is_cut_off.send_replace(true);
        let revoke = async {
            let waits = |(catch_ups, reads): &(u32, u32)| *catch_ups > 2 || *reads > 0;
            faults.delays.subscribe().wait_for(waits).await.map(drop).unwrap();
            let revocation = json!({"revoke_tokens": true});
            guarded.server.call(Method::PATCH, "/v1/access/identities/other", &revocation).await.ok(200);
            faults.is_cut_off.send_replace(false);
        };
        tokio::join!(guarded.post(&token, path, body), revoke).0.problem(expected);
    }
}

#[tokio::test]
async fn failure_266_a_dequeue_that_names_its_tenant_needs_no_other_partition_after_a_change() {
    let guarded = &shop(true).await;
    enqueue(guarded, &["a", "b"]).await;
    let identity = Identity::with(guarded, &["b"]).await;
    for (number, tenants) in [&["a"][..], &[]].into_iter().enumerate() {
        identity.grant(tenants).await;
        for (test, asks_others) in [("= \"a\"", false), ("!= \"c\"", true)] {
            let take = json!({"request_id": format!("{number} {asks_others}"), "query": tenant_query(test)});
            identity.post("/v1/queues/q/dequeue", &take).await.ok(200);
            assert_eq!(*guarded.server.faults.grants_changed_ms.borrow() > 0, asks_others, "{tenants:?} {test}");
        }
    }
}
