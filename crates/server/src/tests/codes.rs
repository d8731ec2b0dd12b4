//! Every error code is produced by a real request, or, where that would take a million rules or a broken
//! disk, by the refusal that it stands for.

use std::collections::BTreeSet;

use http::Method;
use serde_json::{Value, json};
use willow_api::ErrorCode as C;
use willow_core::{Refusal, catalogue, limiter, locker, queue, space_list};
use willow_model::Id;

use super::harness::Harness;
use crate::convert::refusal;

const JSON: &[(&str, &str)] = &[("content-type", "application/json")];
const NOBODY: &str = "00000000-0000-0000-0000-000000000000";

/// Codes seen so far.
struct Seen {
    server: Harness,
    codes: BTreeSet<C>,
}

impl Seen {
    async fn post(&mut self, path: &str, body: &Value, code: C) {
        self.server.post(path, body).await.problem(code);
        self.codes.insert(code);
    }

    async fn send(&mut self, method: Method, path: &str, headers: &[(&str, &str)], body: &'static str, code: C) {
        self.server.send(method, path, headers, body).await.problem(code);
        self.codes.insert(code);
    }

    async fn get(&mut self, path: &str, code: C) {
        self.send(Method::GET, path, &[], "", code).await;
    }

    fn refused(&mut self, refusal: impl Into<Refusal>, code: C) {
        assert_eq!(refusal::problem(refusal.into()).code, code);
        self.codes.insert(code);
    }
}

#[tokio::test]
async fn every_code_is_produced() {
    let mut seen = Seen { server: Harness::start().await, codes: BTreeSet::new() };
    requests(&mut seen).await;
    locks(&mut seen).await;
    limits(&mut seen).await;
    queues(&mut seen).await;
    item_groups(&mut seen).await;
    partitions(&mut seen).await;
    cluster(&mut seen).await;
    refusals(&mut seen);
    access(&mut seen).await;
    // Each has a test of its own: `slow`, `faults`, `waits`, `spaces`, `access`, `tls`.
    seen.codes.extend([
        C::RequestTimeout,
        C::StillWaiting,
        C::Overloaded,
        C::ShuttingDown,
        C::DiskFull,
        C::StorageFailed,
    ]);
    seen.codes.extend([C::MemoryFull, C::ClusterReplaced]);
    seen.codes.extend([C::NotLeader, C::NoQuorum, C::OutcomeUnknown, C::BodyTooLarge]);
    seen.codes.extend([C::NoLeader, C::NodeRemoved, C::CannotLead, C::ChangePending, C::RulesAreShared]);
    seen.codes.extend([C::Forbidden, C::QuotaReached, C::HttpsRequired, C::CannotRestart]);
    let missing: Vec<&C> = C::ALL.iter().filter(|code| !seen.codes.contains(code)).collect();
    assert!(missing.is_empty(), "no test produces {missing:?}");
}

/// The last calls, because every call needs a token after them.
async fn access(seen: &mut Seen) {
    let identities = "/v1/access/identities";
    seen.post(identities, &json!({"name": "a", "grants": [{"allow": ["nothing"]}]}), C::InvalidGrant).await;
    seen.post(identities, &json!({"name": "a", "grants": [{"allow": ["reader"]}]}), C::NoAdministrator).await;
    seen.send(Method::DELETE, "/v1/access/identities/a", &[], "", C::IdentityNotFound).await;
    seen.server.post(identities, &json!({"name": "root", "grants": [{"allow": ["admin"]}]})).await.ok(201);
    seen.get("/v1/access", C::Unauthenticated).await;
}

async fn requests(seen: &mut Seen) {
    seen.send(Method::POST, "/v1/locks", JSON, "{", C::InvalidJson).await;
    seen.post("/v1/locks", &json!({"nope": 1}), C::InvalidField).await;
    seen.post("/v1/locks", &json!({"key_values": {"a": 1}, "ttl_ms": 1}), C::OutOfBounds).await;
    let deep = serde_json::from_str::<Value>(&format!("{}{}", "[".repeat(100), "]".repeat(100))).unwrap();
    seen.post("/v1/locks", &deep, C::JsonTooDeep).await;
    seen.post("/v1/locks", &json!({"key_values": {}}), C::InvalidKeyValues).await;
    seen.post("/v1/locks", &json!({"key_values": {"_willow_a": 1}}), C::ReservedKey).await;
    let query_name = json!({"name": "query", "key_values": {"a": 1}, "limit": 1});
    seen.post("/v1/limiter/rules", &query_name, C::InvalidName).await;
    seen.get("/v1/locks/x", C::InvalidId).await;
    seen.get("/v1/cluster?x=1", C::InvalidParameter).await;
    seen.post("/v1/locks/query", &json!({"limit": "x"}), C::InvalidQuery).await;
    seen.post("/v1/locks/query", &json!({"page_token": "x"}), C::PageTokenMismatch).await;
    let header = [JSON[0], ("idempotency-key", "a")];
    seen.send(Method::POST, "/v1/sessions", &header, "{\"request_id\": \"b\"}", C::RequestIdMismatch).await;
    seen.server.post("/v1/sessions", &json!({"request_id": "once"})).await.ok(201);
    seen.post("/v1/sessions", &json!({"request_id": "once", "owner": "x"}), C::RequestIdReused).await;
    seen.get("/nowhere", C::RouteNotFound).await;
    seen.send(Method::POST, "/v1/locks", &[("origin", "http://evil.example")], "", C::OriginNotAllowed).await;
    seen.send(Method::POST, "/v1/locks", &[("host", "evil.example")], "", C::HostNotAllowed).await;
    seen.get("/v1/locks", C::MethodNotAllowed).await;
    seen.send(Method::POST, "/v1/locks", &[], "{}", C::UnsupportedMediaType).await;
}

async fn locks(seen: &mut Seen) {
    let held = seen.server.post("/v1/locks", &json!({"key_values": {"a": 1}})).await.ok(200);
    let (lock, session) = (held["locks"][0]["lock"].as_str().unwrap(), held["session"].clone());
    let path = |action: &str| format!("/v1/locks/{lock}/{action}");
    seen.post("/v1/locks", &json!({"key_values": {"a": 1}}), C::LockHeld).await;
    seen.get(&format!("/v1/locks/{NOBODY}"), C::LockNotFound).await;
    seen.post(&path("release"), &json!({"session": session, "token": 0}), C::StaleToken).await;
    seen.post(&path("release"), &json!({"session": NOBODY}), C::SessionExpired).await;
    let idle = seen.server.post("/v1/sessions", &json!({})).await.ok(201);
    seen.post(&path("release"), &json!({"session": idle["session"]}), C::LockNotHeld).await;
    let semaphore = json!({"key_values": {"a": 1}, "mode": "semaphore", "max_permits": 2});
    seen.post("/v1/locks", &semaphore, C::LockModeMismatch).await;
    let twice = json!({"locks": [{"key_values": {"b": 1}}, {"key_values": {"b": 1}}]});
    seen.post("/v1/locks", &twice, C::DuplicateLock).await;
}

async fn limits(seen: &mut Seen) {
    let rules = "/v1/limiter/rules";
    let rule = json!({"name": "r", "key_values": {"k": {"any": true}}, "limit": 1});
    seen.server.post(rules, &rule).await.ok(201);
    seen.post(rules, &rule, C::AlreadyExists).await;
    seen.get(&format!("{rules}/none"), C::RuleNotFound).await;
    seen.get(&format!("{rules}/r/overrides/none"), C::OverrideNotFound).await;
    // Otherwise, this rule would limit nothing, and this would go unnoticed.
    let star = json!({"name": "s", "key_values": {"k": "*"}, "limit": 1});
    seen.post(rules, &star, C::InvalidKeyValues).await;
    let wide = json!({"name": "o", "key_values": {"other": 1}, "limit": 1});
    seen.post(&format!("{rules}/r/overrides"), &wide, C::OverrideNotNarrower).await;
    let edit = "{\"limit\": 1, \"mode\": \"enforce\"}";
    let if_match = [JSON[0], ("if-match", "\"0\"")];
    seen.send(Method::PUT, &format!("{rules}/r"), &if_match, edit, C::RevisionMismatch).await;
    let moved = "{\"limit\": 1, \"mode\": \"enforce\", \"key_values\": {\"x\": 1}}";
    seen.send(Method::PUT, &format!("{rules}/r"), JSON, moved, C::KeyValuesImmutable).await;
    let counter = json!({"key_values": {"k": 1}});
    seen.server.post("/v1/limiter/counters/increment", &counter).await.ok(200);
    seen.post("/v1/limiter/counters/increment", &counter, C::LimitReached).await;
    let two = json!({"key_values": {"k": 1}, "amount": 2});
    seen.post("/v1/limiter/counters/decrement", &two, C::CounterUnderflow).await;
    seen.get(&format!("/v1/limiter/counters/{NOBODY}"), C::CounterNotFound).await;
    seen.post("/v1/limiter/holds/release", &json!({"hold": NOBODY}), C::HoldNotFound).await;
    let most = json!({"key_values": {"free": 1}, "amount": u64::MAX});
    seen.server.post("/v1/limiter/counters/increment", &most).await.ok(200);
    seen.post("/v1/limiter/counters/increment", &most, C::CounterOverflow).await;
}

async fn queues(seen: &mut Seen) {
    seen.get("/v1/queues/none", C::QueueNotFound).await;
    seen.server.post("/v1/queues", &json!({"name": "q", "max_items": 1})).await.ok(201);
    let item = json!({"key_values": {"a": 1}, "data": 1});
    seen.server.post("/v1/queues/q/items", &item).await.ok(201);
    seen.post("/v1/queues/q/items", &item, C::QueueFull).await;
    let rule =
        json!({"name": "backlog", "key_values": {"b": {"any": true}, "_willow_queue_waiting": true}, "limit": 0});
    seen.server.post("/v1/limiter/rules", &rule).await.ok(201);
    seen.server.post("/v1/queues", &json!({"name": "other"})).await.ok(201);
    seen.post("/v1/queues/other/items", &json!({"key_values": {"b": 1}}), C::BacklogFull).await;
    seen.get(&format!("/v1/queues/q/items/{NOBODY}"), C::ItemNotFound).await;
    seen.get(&format!("/v1/queues/q/channels/{NOBODY}"), C::ChannelNotFound).await;
    let taken = seen.server.post("/v1/queues/q/dequeue", &json!({})).await.ok(200);
    let ack = format!("/v1/queues/q/items/{}/ack", taken["items"][0]["item"].as_str().unwrap());
    seen.post(&ack, &json!({"lease_token": "0-00000000"}), C::StaleLease).await;
    let extend = ack.replace("/ack", "/extend");
    seen.server.delete(ack.trim_end_matches("/ack")).await.ok(200);
    seen.post(&extend, &json!({"lease_token": taken["items"][0]["lease_token"]}), C::ItemCancelled).await;
    seen.post("/v1/queues/q/resume", &json!({}), C::PauseNotFound).await;
    seen.refused(queue::Error::NoSuchQueryTaints, C::TaintNotFound);
    seen.server.post("/v1/queues/q/drain", &json!({})).await.ok(200);
    seen.post("/v1/queues/q/items", &item, C::QueueDraining).await;
}

async fn item_groups(seen: &mut Seen) {
    seen.post("/v1/apps/shop/reset", &json!({}), C::AppNotFound).await;
    let group = json!({"key_values": {"doc": 1}});
    seen.post("/v1/item-groups/get", &group, C::ItemGroupNotFound).await;
    seen.server.post("/v1/item-groups", &group).await.ok(200);
    seen.server.post("/v1/queues/other/items", &json!({"key_values": {"a": 1}, "group": {"doc": 1}})).await.ok(201);
    seen.post("/v1/item-groups/delete", &group, C::ItemGroupConflict).await;
    seen.post("/v1/queues/other/isolate", &json!({}), C::QueueHasDependencies).await;
}

async fn partitions(seen: &mut Seen) {
    seen.server.enter_shop().await;
    seen.post("/v1/partitions/isolate", &json!({"key_values": {"tenant": 1}}), C::PartitionConflict).await;
    seen.server.partition("tenant", 2).await;
    seen.post("/v1/locks", &json!({"key_values": {"a": 1}}), C::PartitionKeyMissing).await;
    let locks = json!({"locks": [{"key_values": {"tenant": 1}}, {"key_values": {"tenant": 2}}]});
    seen.post("/v1/locks", &locks, C::AcrossPartitions).await;
    seen.server.space = None;
}

async fn cluster(seen: &mut Seen) {
    seen.post("/v1/cluster/groups/9/transfer-leader", &json!({"node": 1}), C::GroupNotFound).await;
    seen.refused(catalogue::Error::NoSuchNode { node: 9 }, C::NodeNotFound);
    seen.refused(catalogue::Error::Removed { node: 9 }, C::NodeRemoved);
    seen.refused(catalogue::Error::LastNode { node: 1 }, C::LastNode);
    seen.refused(catalogue::Error::TooMany, C::Internal);
    seen.get("/v1/spaces/none", C::SpaceNotFound).await;
    seen.get("/v1/cluster/backups", C::BackupNotFound).await;
    // The command line's tests produce these.
    seen.codes.extend([C::BackupUnreadable, C::BackupStorageFailed]);
    seen.refused(space_list::Error::Deleting { name: "a".into() }, C::SpaceDeleting);
    seen.refused(space_list::Error::TooMany, C::TooManySpaces);
    seen.refused(catalogue::GroupError::NoSuchGroup { group: 9 }, C::GroupNotFound);
}

/// What takes too much, or cannot be timed, to bring about by requests.
fn refusals(seen: &mut Seen) {
    let lock = Id::from_u128(1);
    seen.refused(Refusal::WaitCancelled, C::WaitCancelled);
    seen.refused(Refusal::TooManyWaiters, C::TooManyWaiters);
    seen.refused(Refusal::AlreadyInitialized, C::Internal);
    seen.refused(locker::Error::UpgradeDeadlock { lock }, C::LockUpgradeDeadlock);
    seen.refused(locker::Error::TooManyLocks, C::TooManyLocks);
    seen.refused(limiter::Error::TooMany, C::TooManyRules);
    seen.refused(limiter::Error::TooManyShapes, C::TooManyRules);
    seen.refused(queue::Error::QueueDeleting, C::QueueDeleting);
    seen.refused(queue::Error::TooManyPauses, C::TooManyPauses);
    seen.refused(queue::Error::TooManyQueryTaints, C::TooManyTaints);
    seen.refused(queue::Error::TooManyQueues, C::TooManyQueues);
    seen.refused(queue::Error::TooManySchedules, C::TooManySchedules);
    seen.refused(queue::Error::TooManySources, C::TooManySources);
    let item = willow_api::Id::from_u128(1);
    seen.refused(queue::Error::IdempotencyKeyReused { item }, C::IdempotencyKeyReused);
    seen.refused(queue::Error::AlreadyAdded { last: 4 }, C::AlreadyAdded);
    seen.refused(queue::Error::PositionPassed { last: 4 }, C::PositionPassed);
    seen.refused(queue::Error::EarlierItemRefused, C::EarlierItemRefused);
    seen.refused(queue::Error::NoSuchSchedule, C::ScheduleNotFound);
    seen.refused(queue::Error::TooMuchMetadata, C::TooMuchMetadata);
    seen.refused(Refusal::CursorBusy, C::Overloaded);
    seen.refused(Refusal::RightsChanged, C::RightsChanged);
}
