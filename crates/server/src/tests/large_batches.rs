//! A request that takes several log entries behaves like one that takes a single entry.

use serde_json::{Value, json};
use willow_api::ErrorCode;
use willow_node::{ProposeError, Unavailable};

use super::harness::Harness;

const BATCH: &str = "/v1/queues/q/items/batch";
/// Two items with so many bytes do not fit into one log entry.
const LARGE: usize = 600_000;
/// Whether the space is partitioned, and the bytes of each item.
const CASES: [(bool, usize); 4] = [(false, 1), (false, LARGE), (true, 1), (true, LARGE)];

/// Items with `kind=full` are rejected until the limit is lifted.
async fn shop(is_partitioned: bool, in_order: bool) -> Harness {
    let mut server = Harness::start().await;
    server.enter_shop().await;
    server.post("/v1/queues", &json!({"name": "q", "defaults": {"in_order": in_order}})).await.ok(201);
    if is_partitioned {
        server.partition("tenant", 2).await;
    }
    let full = json!({"tenant": {"any": true}, "kind": "full", "_willow_queue_waiting": true});
    server.post("/v1/limiter/rules", &json!({"name": "backlog", "key_values": full, "limit": 0})).await.ok(201);
    server
}

async fn lift_limit(server: &Harness) {
    server.call(http::Method::DELETE, "/v1/limiter/rules/backlog", &Value::Null).await.ok(200);
}

fn item(tenant: u32, kind: &str, bytes: usize) -> Value {
    json!({"key_values": {"tenant": tenant, "kind": kind}, "data": "x".repeat(bytes)})
}

fn with(mut object: Value, field: &str, value: Value) -> Value {
    object[field] = value;
    object
}

/// The status or the error code of each item.
async fn results(server: &Harness, path: &str, body: &Value) -> Vec<String> {
    let reply = server.post(path, body).await.ok(200);
    let of = |it: &Value| it["status"].as_str().or_else(|| it["error"]["code"].as_str()).unwrap().to_owned();
    reply["results"].as_array().unwrap().iter().map(of).collect()
}

#[tokio::test]
async fn failure_230_no_item_overtakes_one_that_an_earlier_entry_has_rejected() {
    let options = [json!(null), json!(true), json!(false)];
    for (is_partitioned, is_default) in [(false, false), (false, true), (true, true)] {
        let server = shop(is_partitioned, is_default).await;
        for (first, second) in options.iter().flat_map(|first| options.iter().map(move |second| (first, second))) {
            let mut answers = Vec::new();
            for bytes in [1, LARGE] {
                let in_order =
                    |item, option: &Value| if option.is_null() { item } else { with(item, "in_order", option.clone()) };
                let rejected =
                    with(item(1, "a", bytes), "after", json!([{"item": "0190163d-8694-739b-aea5-966c26f8ad91"}]));
                let dependent = with(item(1, "b", 1), "after", json!([{"key_values": {"tenant": 1, "kind": "a"}}]));
                let items = [in_order(rejected, first), in_order(item(1, "a", bytes), second), dependent];
                answers.push(results(&server, BATCH, &json!({"items": items})).await);
            }
            assert_eq!(answers[0][2], "EARLIER_ITEM_REFUSED");
            assert_eq!(answers[0], answers[1], "in_order is {first}, then {second}, and {is_default} by default");
        }
    }
}

#[tokio::test]
async fn failure_231_a_batch_is_replayed_as_a_whole_unless_all_was_rejected() {
    for (is_partitioned, bytes) in CASES {
        let server = shop(is_partitioned, false).await;
        let batch = |id: &str, kinds: [&str; 3]| {
            let items: Vec<_> = (1..).zip(kinds).map(|(tenant, kind)| item(tenant, kind, bytes)).collect();
            json!({"request_id": id, "items": items})
        };
        let (partly, fully) = (batch("partly", ["full", "free", "full"]), batch("fully", ["full"; 3]));
        let first = results(&server, BATCH, &partly).await;
        assert_eq!(first, ["BACKLOG_FULL", "created", "BACKLOG_FULL"]);
        assert_eq!(results(&server, BATCH, &fully).await, ["BACKLOG_FULL"; 3]);
        lift_limit(&server).await;
        assert_eq!(results(&server, BATCH, &partly).await, first, "{is_partitioned} {bytes}");
        assert_eq!(results(&server, BATCH, &fully).await, ["created"; 3], "{is_partitioned} {bytes}");
    }
}

async fn take(server: &Harness, items: u32, action: &str) -> Vec<Value> {
    let all: Vec<_> = (0..items + 2).map(|number| item(number % 3, &number.to_string(), 1)).collect();
    server.post(BATCH, &json!({"items": all})).await.ok(200);
    let mut taken = Vec::new();
    while taken.len() < items as usize {
        let dequeue = json!({"max_items": items as usize - taken.len()});
        let reply = server.post("/v1/queues/q/dequeue", &dequeue).await.ok(200);
        let settlement = |it: &Value| json!({"item": it["item"], "lease_token": it["lease_token"], "action": action});
        taken.extend(reply["items"].as_array().unwrap().iter().map(settlement));
    }
    taken
}

#[tokio::test]
async fn failure_231_a_cancellation_gives_back_what_the_last_part_has_taken() {
    for is_partitioned in [false, true] {
        let server = shop(is_partitioned, false).await;
        let settle = json!({"request_id": "1", "items": take(&server, 300, "ack").await, "next": {}});
        assert_eq!(server.post("/v1/queues/q/settle", &settle).await.ok(200)["next"].as_array().unwrap().len(), 1);
        assert_eq!(server.post("/v1/requests/cancel", &json!({"request_id": "1"})).await.ok(200)["undone"], true);
        assert_eq!(results(&server, "/v1/queues/q/settle", &settle).await, ["done"; 300]);
        assert_eq!(server.get("/v1/queues/q").await.ok(200)["counts"]["in_flight"], 0);
    }
}

#[tokio::test]
async fn failure_232_renewals_are_replayed_after_the_space_was_partitioned() {
    let server = shop(false, false).await;
    let settle = json!({"request_id": "1", "items": take(&server, 6, "extend").await, "next": {}});
    let without_next = json!({"request_id": "2", "items": settle["items"]});
    for is_partitioned in [false, true] {
        if is_partitioned {
            server.partition("tenant", 3).await;
        }
        for body in [&settle, &without_next] {
            assert_eq!(results(&server, "/v1/queues/q/settle", body).await, ["extended"; 6]);
        }
    }
}

#[tokio::test]
async fn failure_233_a_complete_map_is_replayed_also_after_its_group_is_gone() {
    for (is_partitioned, bytes) in CASES {
        let server = shop(is_partitioned, false).await;
        let (path, group) = ("/v1/queues/q/maps", json!({"key_values": {"tenant": 1}}));
        let items = [item(1, "full", bytes), with(item(1, "full", bytes), "once_per", json!("day"))];
        let map = json!({"request_id": "1", "key_values": group["key_values"], "total": 2, "items": items});
        assert_eq!(results(&server, path, &map).await, ["BACKLOG_FULL"; 2]);
        lift_limit(&server).await;
        assert_eq!(results(&server, path, &map).await, ["created"; 2]);
        for change in ["cancel", "delete"] {
            server.post(&format!("/v1/item-groups/{change}"), &group).await.ok(200);
        }
        assert_eq!(results(&server, path, &map).await, ["created"; 2]);
        server.post("/v1/item-groups/get", &group).await.problem(ErrorCode::ItemGroupNotFound);
    }
}

#[tokio::test]
async fn failure_236_an_incomplete_map_is_replayed_once_its_group_is_gone() {
    for (is_partitioned, bytes) in CASES {
        let server = shop(is_partitioned, false).await;
        let map = |run: u32| {
            let items = [item(1, "a", bytes), item(1, "full", bytes)];
            json!({"request_id": "1", "key_values": {"tenant": 1, "run": run}, "total": 2, "items": items})
        };
        let path = "/v1/queues/q/maps";
        for run in [1, 2] {
            assert_eq!(results(&server, path, &map(run)).await, ["created", "BACKLOG_FULL"]);
        }
        let group = json!({"key_values": map(1)["key_values"]});
        for change in ["cancel", "delete"] {
            server.post(&format!("/v1/item-groups/{change}"), &group).await.ok(200);
        }
        lift_limit(&server).await;
        assert_eq!(results(&server, path, &map(1)).await, ["created", "BACKLOG_FULL"]);
        server.post("/v1/item-groups/get", &group).await.problem(ErrorCode::ItemGroupNotFound);
        server.clock.advance(10);
        assert!(server.post("/v1/item-groups", &group).await.status.is_success());
        assert_eq!(results(&server, path, &map(1)).await, ["created", "BACKLOG_FULL"], "that is another group");
        for _ in 0..2 {
            assert_eq!(results(&server, path, &map(2)).await[1], "created");
        }
    }
}

#[tokio::test]
async fn failure_238_a_map_whose_first_part_was_rejected_is_retried_as_a_whole() {
    for ((is_partitioned, bytes), is_cancelled) in CASES.into_iter().flat_map(|case| [(case, false), (case, true)]) {
        let server = shop(is_partitioned, false).await;
        let (path, items) = ("/v1/queues/q/maps", [item(1, "full", bytes), item(1, "a", bytes)]);
        let map = json!({"request_id": "1", "key_values": {"tenant": 1}, "total": 2, "items": items});
        assert_eq!(results(&server, path, &map).await, ["BACKLOG_FULL", "created"]);
        lift_limit(&server).await;
        if is_cancelled {
            server.post("/v1/requests/cancel", &json!({"request_id": "1"})).await.ok(200);
        }
        let shown = server.post(path, &map).await.ok(200)["group"].take();
        let stored = server.post("/v1/item-groups/get", &json!({"key_values": {"tenant": 1}})).await.ok(200);
        assert_eq!([&shown["state"], &shown["sealed"]], [&stored["state"], &stored["sealed"]]);
        assert_eq!(shown["total"], 2);
    }
}

#[tokio::test]
async fn failure_238_a_map_whose_first_part_was_rejected_stays_deleted() {
    for (is_partitioned, bytes) in CASES {
        let server = shop(is_partitioned, false).await;
        let (path, group) = ("/v1/queues/q/maps", json!({"key_values": {"tenant": 1}}));
        let items = [item(1, "full", bytes), item(1, "a", bytes)];
        let map = json!({"request_id": "1", "key_values": group["key_values"], "total": 2, "items": items});
        assert_eq!(results(&server, path, &map).await, ["BACKLOG_FULL", "created"]);
        for change in ["cancel", "delete"] {
            server.post(&format!("/v1/item-groups/{change}"), &group).await.ok(200);
        }
        lift_limit(&server).await;
        assert_eq!(results(&server, path, &map).await, ["BACKLOG_FULL", "created"]);
        server.post("/v1/item-groups/get", &group).await.problem(ErrorCode::ItemGroupNotFound);
    }
}

#[tokio::test]
async fn failure_239_a_retry_completes_an_ordered_batch_after_a_transient_error() {
    let server = shop(false, true).await;
    let batch = json!({"request_id": "1", "items": vec![item(1, "a", LARGE); 4]});
    server.faults.fail_propose_after(1, ProposeError::Unavailable(Unavailable::DiskFull));
    server.post(BATCH, &batch).await.problem(ErrorCode::OutcomeUnknown);
    assert_eq!(results(&server, BATCH, &batch).await, ["created"; 4]);
    assert_eq!(server.get("/v1/queues/q").await.ok(200)["counts"]["waiting"], 4);
}

#[tokio::test]
async fn failure_252_an_interrupted_request_never_says_that_added_items_were_not_added() {
    let items = vec![item(1, "a", LARGE); 3];
    let map = json!({"request_id": "1", "key_values": {"tenant": 1}, "total": 3, "items": items});
    for (path, body) in [(BATCH, json!({"request_id": "1", "items": items})), ("/v1/queues/q/maps", map)] {
        for outage in [Unavailable::NoLeader, Unavailable::DiskFull] {
            let server = shop(false, false).await;
            interrupt_and_complete(&server, (path, &body), &outage, &["created"; 3]).await;
            assert_eq!(server.get("/v1/queues/q").await.ok(200)["counts"]["waiting"], 3);
        }
    }
}

#[tokio::test]
async fn failure_252_an_interrupted_settlement_never_says_that_settled_items_were_not_settled() {
    let server = shop(false, false).await;
    let settle = json!({"request_id": "1", "items": take(&server, 300, "ack").await});
    interrupt_and_complete(&server, ("/v1/queues/q/settle", &settle), &Unavailable::DiskFull, &["done"; 300]).await;
}

/// The second part fails in the first try, and also in a replay.
async fn interrupt_and_complete(server: &Harness, (path, body): (&str, &Value), outage: &Unavailable, done: &[&str]) {
    for _first_try_and_replay in 0..2 {
        server.faults.fail_propose_after(1, ProposeError::Unavailable(outage.clone()));
        assert!(server.post(path, body).await.problem(ErrorCode::OutcomeUnknown).retryable);
        assert_eq!(results(server, path, body).await, done);
    }
}

#[tokio::test]
async fn a_retry_completes_a_map_after_its_space_was_partitioned() {
    let server = shop(false, false).await;
    let (path, items) = ("/v1/queues/q/maps", [item(1, "a", 1), item(1, "full", 1)]);
    let map = json!({"request_id": "1", "key_values": {"tenant": 1}, "total": 2, "items": items});
    assert_eq!(results(&server, path, &map).await, ["created", "BACKLOG_FULL"]);
    lift_limit(&server).await;
    server.partition("tenant", 2).await;
    assert_eq!(results(&server, path, &map).await, ["duplicate", "created"]);
}

#[tokio::test]
async fn a_cancelled_map_that_has_not_begun_adds_nothing() {
    let server = shop(false, false).await;
    let (path, items) = ("/v1/queues/q/maps", [item(1, "full", 1)]);
    let map = json!({"request_id": "1", "key_values": {"tenant": 1}, "total": 1, "items": items});
    assert_eq!(results(&server, path, &map).await, ["BACKLOG_FULL"]);
    lift_limit(&server).await;
    server.post("/v1/requests/cancel", &json!({"request_id": "1"})).await.ok(200);
    server.post(path, &map).await.problem(ErrorCode::WaitCancelled);
}

#[tokio::test]
async fn failure_246_a_map_whose_merge_was_refused_runs_its_members_once() {
    for (is_partitioned, is_deleted) in [(false, false), (false, true), (true, false), (true, true)] {
        let server = shop(is_partitioned, false).await;
        let (path, group) = ("/v1/queues/q/maps", json!({"key_values": {"tenant": 1}}));
        let (items, merge) = ([item(1, "a", 1)], json!({"queue": "q", "item": item(1, "full", 1)}));
        let map = json!({"request_id": "1", "key_values": {"tenant": 1}, "total": 1, "items": items, "merge": merge});
        server.post(path, &map).await.problem(ErrorCode::BacklogFull);
        lift_limit(&server).await;
        if is_deleted {
            for change in ["cancel", "delete"] {
                server.post(&format!("/v1/item-groups/{change}"), &group).await.ok(200);
            }
            server.post(path, &map).await.problem(ErrorCode::BacklogFull);
            server.post("/v1/item-groups/get", &group).await.problem(ErrorCode::ItemGroupNotFound);
        } else {
            server.post("/v1/requests/cancel", &json!({"request_id": "1"})).await.ok(200);
            assert_eq!(results(&server, path, &map).await, ["duplicate"]);
            assert_eq!(server.post("/v1/item-groups/get", &group).await.ok(200)["sealed"], true);
        }
    }
}
