//! Every request example of the document is sent to a server, in an order in which it succeeds.

use std::collections::BTreeSet;

use http::Method;
use serde_json::{Value, json};

use super::harness::Harness;
use crate::openapi;

/// A walk over the document with a server.
struct Walk {
    server: Harness,
    document: Value,
    /// Calls not made yet.
    left: BTreeSet<String>,
    /// Sent with each call.
    token: Option<String>,
}

impl Walk {
    async fn new() -> Self {
        let document = openapi::generate::document();
        let items = document["paths"].as_object().unwrap().values().flat_map(|item| item.as_object().unwrap().values());
        let left = items.map(|operation| operation["operationId"].as_str().unwrap().to_owned()).collect();
        Self { server: Harness::start().await, document, left, token: None }
    }

    /// Path, method and operation with this id.
    fn operation(&self, id: &str) -> (String, Method, Value) {
        for (path, item) in self.document["paths"].as_object().unwrap() {
            for (method, operation) in item.as_object().unwrap() {
                if operation["operationId"] == id {
                    let method = method.to_uppercase().parse().unwrap();
                    return (path.clone(), method, operation.clone());
                }
            }
        }
        panic!("no call {id}");
    }

    /// The example of the call's request schema, if it has a body.
    fn example(&self, operation: &Value) -> Option<Value> {
        let schema = &operation["requestBody"]["content"]["application/json"]["schema"];
        let reference = schema["$ref"].as_str().or_else(|| {
            let choices = schema["oneOf"].as_array()?;
            choices.iter().find_map(|choice| choice["$ref"].as_str())
        })?;
        let schema = self.document.pointer(reference.strip_prefix('#').unwrap()).unwrap();
        Some(schema["example"].clone())
    }

    /// Makes a call with its example, after `change`; it must succeed with a documented status.
    async fn call(&mut self, id: &str, arguments: &[&str], change: impl FnOnce(&mut Value)) -> Value {
        let (mut path, method, operation) = self.operation(id);
        for argument in arguments {
            let (from, to) = (path.find('{').unwrap(), path.find('}').unwrap());
            path.replace_range(from..=to, argument);
        }
        let body = self.example(&operation).map(|mut body| {
            change(&mut body);
            body.to_string()
        });
        let authorization = self.token.as_ref().map(|token| format!("Bearer {token}"));
        let mut headers = Vec::new();
        headers.extend(body.is_some().then_some(("content-type", "application/json")));
        headers.extend(authorization.as_deref().map(|value| ("authorization", value)));
        let reply = self.server.send(method, &path, &headers, body.unwrap_or_default()).await;
        let text = String::from_utf8_lossy(&reply.bytes);
        assert!(reply.status.is_success(), "{id} {path}: {} {text}", reply.status);
        let documented = &operation["responses"][reply.status.as_str()];
        assert!(documented.is_object(), "{id}: {} is not documented", reply.status);
        self.left.remove(id);
        reply.json()
    }
}

fn as_it_is(_: &mut Value) {}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

#[tokio::test]
async fn every_request_example_succeeds() {
    let mut walk = Walk::new().await;
    locks(&mut walk).await;
    limits(&mut walk).await;
    queues(&mut walk).await;
    item_groups(&mut walk).await;
    apps(&mut walk).await;
    // They take several nodes, or answer with a file: the command line's tests call them.
    // A stream of events does not end: `events` reads some. Forward-auth has no JSON: `gateway` calls it.
    for id in ["remove_node", "transfer_leader", "backup_cluster", "follow_locks", "follow_items", "forward_auth"] {
        assert!(walk.left.remove(id), "{id}");
    }
    assert!(walk.left.remove("restart_group"), "it takes several nodes, too");
    assert!(walk.left.remove("restore_space"), "it takes a file: the command line's tests call it");
    for id in ["get_cluster", "livez", "readyz"] {
        walk.call(id, &[], as_it_is).await;
    }
    walk.call("start_scrub", &[], as_it_is).await;
    walk.call("get_scrub", &[], as_it_is).await;
    walk.call("cancel_request", &[], as_it_is).await;
    for id in ["list_backups", "download_backup", "verify_backup"] {
        assert!(walk.left.remove(id), "the command line's tests call {id}, because it needs a storage");
    }
    walk.call("send_calls", &[], as_it_is).await;
    walk.call("parse_query", &[], as_it_is).await;
    walk.call("query_changes", &[], as_it_is).await;
    walk.call("create_space", &[], as_it_is).await;
    walk.call("list_spaces", &[], as_it_is).await;
    walk.call("patch_space", &["team-a"], as_it_is).await;
    walk.call("erase_value", &["team-a"], as_it_is).await;
    walk.call("isolate_space", &["team-a"], |body| body["nodes"] = json!([1])).await;
    for id in ["get_space", "delete_space"] {
        walk.call(id, &["team-a"], as_it_is).await;
    }
    partitions(&mut walk).await;
    access(&mut walk).await;
    assert_eq!(walk.left, BTreeSet::new(), "calls that were not tried");
}

/// The last calls, because every call needs a token after them.
async fn access(walk: &mut Walk) {
    walk.call("can", &[], |body| body["identity"] = Value::Null).await;
    walk.call("list_access", &[], as_it_is).await;
    walk.call("put_issuer", &["github"], as_it_is).await;
    walk.call("delete_issuer", &["github"], as_it_is).await;
    let created = walk.call("create_identity", &[], as_it_is).await;
    walk.token = Some(text(&created["token"]));
    walk.call("create_identity", &[], |body| body["name"] = json!("other")).await;
    walk.call("create_token", &["other"], as_it_is).await;
    walk.call("update_identity", &["other"], as_it_is).await;
    walk.call("delete_identity", &["other"], as_it_is).await;
    login(walk).await;
}

async fn login(walk: &mut Walk) {
    let provider = crate::tests::security::provider::Provider::start().await;
    walk.call("put_provider", &["acme"], |body| body["url"] = json!(provider.url)).await;
    walk.call("list_providers", &[], as_it_is).await;
    let members = json!([{"issuer": "acme", "claims": {"groups": "ops"}}]);
    walk.call("create_identity", &[], |body| (body["name"], body["claims"]) = (json!("people"), members)).await;
    let begun = walk.call("begin_login", &[], as_it_is).await;
    let claims = json!({"email": "ann@example.com", "email_verified": true, "groups": ["ops"]});
    let answer = provider.log_in(&text(&begun["url"]), &claims);
    walk.call("finish_login", &[], |body| *body = json!({"attempt": begun["attempt"], "answer": answer})).await;
    walk.call("log_out", &[], as_it_is).await;
    walk.call("delete_provider", &["acme"], as_it_is).await;
}

async fn locks(walk: &mut Walk) {
    let session = text(&walk.call("create_session", &[], as_it_is).await["session"]);
    walk.call("heartbeat_session", &[], |body| body["session"] = json!(session)).await;
    let acquired = walk.call("acquire_locks", &[], |body| body["session"] = json!(session)).await;
    let lock = text(&acquired["locks"][0]["lock"]);
    let token = acquired["locks"][0]["token"].clone();
    let held = |body: &mut Value| *body = json!({"session": session, "token": token});
    walk.call("query_locks", &[], as_it_is).await;
    walk.call("query_sessions", &[], as_it_is).await;
    walk.call("find_lock_facets", &[], as_it_is).await;
    walk.call("get_lock", &[&lock], as_it_is).await;
    walk.call("get_lock_chain", &[&lock], as_it_is).await;
    walk.call("query_lock_history", &[], as_it_is).await;
    walk.call("list_deadlocks", &[], as_it_is).await;
    let valid = walk.call("validate_lock", &[&lock], |body| body["token"] = token.clone()).await;
    assert_eq!(valid["valid"], true);
    walk.call("heartbeat_lock", &[&lock], held).await;
    walk.call("downgrade_lock", &[&lock], held).await;
    walk.call("release_lock", &[&lock], held).await;
    let again = |body: &mut Value| *body = json!({"key_values": body["key_values"], "session": session});
    walk.call("acquire_locks", &[], again).await;
    walk.call("force_release_lock", &[&lock], as_it_is).await;
    walk.call("end_session", &[], |body| body["session"] = json!(session)).await;
}

async fn limits(walk: &mut Walk) {
    walk.call("create_rule", &[], as_it_is).await;
    walk.call("query_rules", &[], as_it_is).await;
    walk.call("find_rule_facets", &[], as_it_is).await;
    walk.call("get_rule", &["one-build-per-branch"], as_it_is).await;
    walk.call("create_override", &["one-build-per-branch"], as_it_is).await;
    walk.call("query_overrides", &["one-build-per-branch"], as_it_is).await;
    walk.call("get_override", &["one-build-per-branch", "main-is-free"], as_it_is).await;
    let done = walk.call("increment_counter", &[], as_it_is).await;
    let (counter, hold) = (text(&done["counter"]["id"]), text(&done["hold"]["id"]));
    walk.call("check_limits", &[], as_it_is).await;
    walk.call("explain_limits", &[], as_it_is).await;
    walk.call("query_counters", &[], as_it_is).await;
    walk.call("find_counter_facets", &[], as_it_is).await;
    walk.call("get_counter", &[&counter], as_it_is).await;
    walk.call("query_buckets", &[], as_it_is).await;
    walk.call("query_holds", &[], as_it_is).await;
    walk.call("heartbeat_hold", &[], |body| body["hold"] = json!(hold)).await;
    walk.call("update_override", &["one-build-per-branch", "main-is-free"], as_it_is).await;
    walk.call("release_hold", &[], |body| body["hold"] = json!(hold)).await;
    walk.call("increment_counter", &[], |body| body["hold"] = Value::Null).await;
    walk.call("decrement_counter", &[], as_it_is).await;
    walk.call("set_counter", &[], as_it_is).await;
    walk.call("delete_override", &["one-build-per-branch", "main-is-free"], as_it_is).await;
    walk.call("update_rule", &["one-build-per-branch"], as_it_is).await;
    walk.call("update_rule", &["one-build-per-branch"], |body| body["adaptive"] = json!(true)).await;
    walk.call("reset_rule", &["one-build-per-branch"], as_it_is).await;
    walk.call("delete_rule", &["one-build-per-branch"], as_it_is).await;
}

async fn queues(walk: &mut Walk) {
    walk.call("create_queue", &[], as_it_is).await;
    walk.call("query_queues", &[], as_it_is).await;
    walk.call("find_queue_facets", &[], as_it_is).await;
    walk.call("get_queue", &["builds"], as_it_is).await;
    walk.call("update_queue", &["builds"], as_it_is).await;
    walk.call("patch_queue", &["builds"], as_it_is).await;
    let added = walk.call("enqueue_item", &["builds"], as_it_is).await;
    let (item, channel) = (text(&added["item"]), text(&added["channel"]));
    walk.call("enqueue_items", &["builds"], as_it_is).await;
    walk.call("resolve_sources", &["builds"], as_it_is).await;
    walk.call("query_items", &["builds"], as_it_is).await;
    walk.call("get_item", &["builds", &item], as_it_is).await;
    walk.call("get_item_result", &["builds", &item], as_it_is).await;
    walk.call("change_items", &["builds"], |body| body["delay_ms"] = json!(0)).await;
    walk.call("get_item_chain", &["builds", &item], as_it_is).await;
    walk.call("explain_item", &["builds", &item], as_it_is).await;
    walk.call("estimate_start", &["builds", &item], as_it_is).await;
    walk.call("estimate_starts", &["builds"], as_it_is).await;
    for of in ["find_item_facets", "find_channel_facets", "find_dead_letter_facets"] {
        walk.call(of, &["builds"], as_it_is).await;
    }
    walk.call("query_channels", &["builds"], as_it_is).await;
    walk.call("get_channel", &["builds", &channel], as_it_is).await;
    walk.call("explain_channel", &["builds", &channel], as_it_is).await;
    walk.call("patch_channel_metadata", &["builds", &channel], as_it_is).await;
    for action in ["pause_queue", "resume_queue", "drain_queue", "resume_queue"] {
        walk.call(action, &["builds"], as_it_is).await;
    }
    deliveries(walk).await;
    corrected(walk).await;
    walk.call("query_dead_letters", &["builds"], as_it_is).await;
    walk.call("query_history", &["builds"], as_it_is).await;
    walk.call("count_history", &["builds"], as_it_is).await;
    walk.call("what_if", &[], as_it_is).await;
    walk.call("get_activity", &["builds"], as_it_is).await;
    walk.call("query_consumers", &["builds"], as_it_is).await;
    walk.call("get_overview", &[], as_it_is).await;
    walk.call("redrive_dead_letters", &["builds"], as_it_is).await;
    walk.call("purge_dead_letters", &["builds"], as_it_is).await;
    walk.call("prepare_channel", &["builds"], as_it_is).await;
    for action in ["taint_channels", "get_query_taints"] {
        walk.call(action, &["builds"], as_it_is).await;
    }
    for action in
        ["set_schedule", "query_schedules", "pause_schedule", "resume_schedule", "run_schedule", "delete_schedule"]
    {
        walk.call(action, &["builds"], as_it_is).await;
    }
    walk.call("reschedule_items", &["builds"], as_it_is).await;
    walk.call("cancel_items", &["builds"], as_it_is).await;
    walk.call("delete_channel", &["builds", &channel], as_it_is).await;
    walk.call("purge_queue", &["builds"], as_it_is).await;
    walk.call("isolate_queue", &["builds"], |body| body["nodes"] = json!([1])).await;
    walk.call("delete_queue", &["builds"], as_it_is).await;
}

/// Gives up an item, and corrects it.
async fn corrected(walk: &mut Walk) {
    walk.call("enqueue_items", &["builds"], as_it_is).await;
    let taken = walk.call("dequeue_items", &["builds"], as_it_is).await;
    let (item, token) = (text(&taken["items"][0]["item"]), taken["items"][0]["lease_token"].clone());
    let one = json!([{"item": item, "lease_token": token, "action": "nack", "give_up": true}]);
    let reply = walk.call("settle_items", &["builds"], |body| body["items"] = one).await;
    assert_eq!(reply["results"][0]["status"], "dead_letter");
    walk.call("correct_dead_letter", &["builds", &item], as_it_is).await;
}

/// Takes an item by the example and acts on it, again and again.
async fn deliveries(walk: &mut Walk) {
    for action in ["extend_item", "release_item", "nack_item", "ack_item", "ack_items", "settle_items", "cancel_item"] {
        if ["ack_item", "ack_items", "settle_items", "cancel_item"].contains(&action) {
            walk.call("enqueue_items", &["builds"], as_it_is).await;
        }
        let taken = walk.call("dequeue_items", &["builds"], as_it_is).await;
        let (item, token) = (text(&taken["items"][0]["item"]), taken["items"][0]["lease_token"].clone());
        if action == "ack_items" {
            let one = json!([{"item": item, "lease_token": token}]);
            let reply = walk.call(action, &["builds"], |body| body["items"] = one).await;
            assert_eq!(reply["results"][0]["acked"], true);
        } else if action == "settle_items" {
            let one = json!([{"item": item, "lease_token": token, "action": "ack"}]);
            let reply = walk.call(action, &["builds"], |body| body["items"] = one).await;
            assert_eq!(reply["results"][0]["status"], "done");
        } else if action == "cancel_item" {
            let reply = walk.call(action, &["builds", &item], as_it_is).await;
            assert_eq!(reply["status"], "stopping");
            let one = json!([{"item": item, "lease_token": token}]);
            let reply = walk.call("watch_deliveries", &["builds"], |body| body["items"] = one).await;
            assert_eq!(reply["ended"], json!([item]));
        } else {
            walk.call(action, &["builds", &item], |body| body["lease_token"] = token.clone()).await;
        }
        if action == "extend_item" {
            walk.call("release_item", &["builds", &item], |body| body["lease_token"] = token).await;
        }
    }
}

/// Runs a bulk operation, and returns its id. Only one that takes long has this in its reply.
async fn purge_nothing(server: &Harness, queue: &str) -> String {
    let body = json!({"query": {"where": {"nothing": {"exists": true}}}, "request_id": "purge"});
    server.post(&format!("/v1/queues/{queue}/purge"), &body).await.ok(200);
    willow_core::RequestId::of(Some(super::harness::CLIENT.1), "purge").unwrap().operation().to_string()
}

/// A group with one member, which then is a finished item.
async fn apps(walk: &mut Walk) {
    let worker = "0190163d-8694-739b-aea5-966c26f8ad97";
    walk.call("apply_declaration", &[], as_it_is).await;
    walk.call("apply_declaration", &[], |body| body["dry_run"] = json!(false)).await;
    let declaration = walk.call("get_declaration", &["shop"], as_it_is).await;
    walk.call("register_worker", &[worker], |body| body["declaration"] = declaration).await;
    for id in ["list_apps", "list_workers"] {
        walk.call(id, &[], as_it_is).await;
    }
    walk.call("reset_app", &["shop"], |body| body["rule"] = json!("tasks.send_mail.rate-60000ms.per-tenant")).await;
    let map = walk.call("enqueue_map", &["tasks"], as_it_is).await;
    walk.call("get_map", &["tasks", &text(&map["group"]["merge"]["item"])], as_it_is).await;
    walk.call("unregister_worker", &[worker], as_it_is).await;
    walk.call("delete_app", &["shop"], as_it_is).await;
}

async fn item_groups(walk: &mut Walk) {
    walk.server.post("/v1/queues", &json!({"name": "pages"})).await.ok(201);
    let group = walk.call("create_item_group", &[], as_it_is).await;
    let page = json!({"key_values": {"tenant": "acme"}, "group": group["key_values"]});
    let item = text(&walk.server.post("/v1/queues/pages/items", &page).await.ok(201)["item"]);
    walk.call("seal_item_group", &[], |body| body["total"] = json!(1)).await;
    let taken = walk.server.post("/v1/queues/pages/dequeue", &json!({})).await.ok(200);
    walk.call("ack_item", &["pages", &item], |body| body["lease_token"] = taken["items"][0]["lease_token"].clone())
        .await;
    walk.call("query_finished_items", &["pages"], as_it_is).await;
    for id in ["get_finished_item", "get_job", "get_job_logs", "rerun_item"] {
        walk.call(id, &["pages", &item], as_it_is).await;
    }
    for id in ["query_jobs", "get_queue_stats"] {
        walk.call(id, &["pages"], as_it_is).await;
    }
    let operation = purge_nothing(&walk.server, "pages").await;
    walk.call("get_bulk_operation", &["pages", &operation], as_it_is).await;
    for id in [
        "get_item_group",
        "get_item_group_results",
        "query_item_groups",
        "cancel_item_group",
        "retry_item_group",
        "delete_item_group",
    ] {
        walk.call(id, &[], as_it_is).await;
    }
}

async fn partitions(walk: &mut Walk) {
    walk.server.enter_shop().await;
    for id in ["set_partitions", "isolate_value", "get_partitions", "get_top_values", "rejoin_value"] {
        walk.call(id, &[], |body| drop(body.as_object_mut().unwrap().remove("nodes"))).await;
        walk.server.scaled().await;
    }
    walk.server.space = None;
}
