//! What those who add items can ask for: results, order, and changes while the items wait.

use serde_json::{Value, json};
use tokio::time::timeout;
use willow_api::ErrorCode;

use crate::tests::{
    harness::{self, Harness, PATIENCE},
    placement::{OTHER_SPACE, PLACEMENT, Placement},
};

async fn with_queue(defaults: &Value) -> Harness {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "q", "defaults": defaults})).await.ok(201);
    server
}

async fn add(server: &Harness, item: &Value) -> String {
    server.post("/v1/queues/q/items", item).await.ok(201)["item"].as_str().expect("an id").to_owned()
}

/// The next item, with its lease token.
async fn take(server: &Harness) -> Value {
    let items = server.post("/v1/queues/q/dequeue", &json!({})).await.ok(200)["items"].take();
    items[0].clone()
}

fn settled(delivery: &Value, how: &Value) -> Value {
    let mut settlement = how.clone();
    for field in ["item", "lease_token"] {
        settlement[field] = delivery[field].clone();
    }
    json!({"items": [settlement]})
}

#[tokio::test]
async fn the_producer_gets_the_progress_and_the_result_of_its_item() {
    let server = with_queue(&json!({})).await;
    let item = add(&server, &json!({"key_values": {"job": "report"}})).await;
    let result = format!("/v1/queues/q/items/{item}/result");
    assert_eq!(server.get(&result).await.ok(200), json!({"ended": false, "state": "waiting"}));
    let delivery = take(&server).await;
    let progress = json!({"action": "extend", "progress": "40%"});
    server.post("/v1/queues/q/settle", &settled(&delivery, &progress)).await.ok(200);
    let so_far = json!({"ended": false, "state": "in_flight", "progress": "40%"});
    assert_eq!(server.get(&result).await.ok(200), so_far);
    let shown = server.get(&format!("/v1/queues/q/items/{item}")).await.ok(200);
    assert_eq!(shown["progress"], "40%");
    assert!(shown["waited_ms"].is_u64() && shown["worked_ms"].is_u64(), "{shown}");
    // The one who waits gets it as soon as it is there.
    let waits = format!("{result}?wait_ms=20000");
    let done = settled(&delivery, &json!({"action": "ack", "output": {"pages": 3}}));
    let (got, reply) = tokio::join!(server.get(&waits), server.post("/v1/queues/q/settle", &done));
    reply.ok(200);
    let got = got.ok(200);
    assert_eq!((&got["ended"], &got["result"], &got["output"]), (&json!(true), &json!("done"), &json!({"pages": 3})));
    let history = server.post("/v1/queues/q/history/query", &json!({})).await.ok(200);
    assert_eq!(history["items"][0]["output"], json!({"pages": 3}));
    assert_eq!(history["items"][0]["progress"], "40%");
}

#[tokio::test]
async fn a_result_that_could_not_be_shown_is_refused() {
    let server = with_queue(&json!({})).await;
    add(&server, &json!({"key_values": {"job": "report"}})).await;
    let delivery = take(&server).await;
    let deep = (0..40).fold(json!(1), |inner, _| json!([inner]));
    for output in [json!("x".repeat(1 << 20)), deep] {
        let ack = settled(&delivery, &json!({"action": "ack", "output": output}));
        server.post("/v1/queues/q/settle", &ack).await.problem(ErrorCode::OutOfBounds);
    }
}

#[tokio::test]
async fn a_stopped_server_sends_those_away_who_wait_for_a_result() {
    let mut server = with_queue(&json!({})).await;
    let item = add(&server, &json!({"key_values": {"job": "a"}, "delay_ms": 100_000})).await;
    let (addr, path) = (server.addr, format!("/v1/queues/q/items/{item}/result?wait_ms=25000"));
    let waiting = tokio::spawn(async move { harness::send(addr, http::Method::GET, &path, &[], "".into()).await });
    server.metric_is("willow_http_long_polls", 1).await;
    let ended = server.stop();
    waiting.await.expect("an answer").problem(ErrorCode::ShuttingDown);
    timeout(PATIENCE, ended).await.expect("it ends").expect("it runs").expect("in order");
}

#[tokio::test]
async fn work_that_can_never_succeed_becomes_a_dead_letter_and_is_corrected() {
    let server = with_queue(&json!({})).await;
    let item = add(&server, &json!({"key_values": {"job": "a"}, "data": {"image": "typo"}})).await;
    let delivery = take(&server).await;
    let nack = json!({"action": "nack", "give_up": true, "reason": "no such image"});
    let reply = server.post("/v1/queues/q/settle", &settled(&delivery, &nack)).await.ok(200);
    assert_eq!(reply["results"][0]["status"], "dead_letter");
    let letters = server.post("/v1/queues/q/dead-letters/query", &json!({})).await.ok(200);
    assert_eq!(letters["items"][0]["death"], "given_up");
    assert_eq!(letters["items"][0]["reason"], "no such image");
    let correct = format!("/v1/queues/q/dead-letters/{item}/correct");
    server.post(&correct, &json!({"data": {"image": "right"}})).await.ok(200);
    assert_eq!(take(&server).await["data"], json!({"image": "right"}));
    server.post(&correct, &json!({"data": 1})).await.problem(ErrorCode::ItemNotFound);
}

#[tokio::test]
async fn an_item_starts_after_its_dependencies() {
    let server = with_queue(&json!({})).await;
    let build = add(&server, &json!({"key_values": {"build": "main"}})).await;
    let after = json!([{"key_values": {"build": "main"}}]);
    let deploy = add(&server, &json!({"key_values": {"deploy": "main"}, "after": after})).await;
    let shown = server.get(&format!("/v1/queues/q/items/{deploy}")).await.ok(200);
    assert_eq!((&shown["state"], &shown["after"]), (&json!("delayed"), &json!([build])));
    let delivery = take(&server).await;
    assert_eq!(delivery["item"], json!(build));
    let channel = shown["channel"].as_str().expect("an id");
    let explained = server.get(&format!("/v1/queues/q/channels/{channel}/explain")).await.ok(200);
    let reason = &explained["reasons"][0];
    assert_eq!((&reason["reason"], &reason["items"][0]["item"]), (&json!("after"), &Value::Null));
    assert_eq!(reason["items"][0]["key_values"], json!({"build": "main"}));
    assert_eq!(take(&server).await, Value::Null);
    server.post("/v1/queues/q/settle", &settled(&delivery, &json!({"action": "ack"}))).await.ok(200);
    let next = server.post("/v1/queues/q/dequeue", &json!({"wait_ms": 20_000})).await.ok(200);
    assert_eq!(next["items"][0]["item"], json!(deploy));
    for (item, field) in [
        (json!({"after": [{}]}), "after[0]"),
        (json!({"after": [{"item": build, "key_values": {"a": 1}}]}), "after[0]"),
        (json!({"if_failed": "continue"}), "if_failed"),
    ] {
        let mut item = item;
        item["key_values"] = json!({"a": 1});
        let problem = server.post("/v1/queues/q/items", &item).await.problem(ErrorCode::InvalidField);
        assert_eq!(problem.facts.field.as_deref(), Some(field), "{}", problem.detail);
    }
}

#[tokio::test]
async fn waiting_items_get_another_time_and_priority() {
    let server = with_queue(&json!({})).await;
    // The clock shows 08:00 in UTC.
    let tomorrow = "2027-01-16T09:00:00+01:00";
    let late = add(&server, &json!({"key_values": {"job": "late"}, "due_at": tomorrow})).await;
    assert_eq!(take(&server).await, Value::Null);
    add(&server, &json!({"key_values": {"job": "normal"}})).await;
    let change = json!({"item": late, "delay_ms": 0, "priority": 5});
    assert_eq!(server.post("/v1/queues/q/items/change", &change).await.ok(200)["items"], 1);
    // The most urgent item comes first, and then the oldest.
    assert_eq!(take(&server).await["item"], json!(late));
    assert_eq!(take(&server).await["key_values"], json!({"job": "normal"}));
    for wrong in [json!({}), json!({"delay_ms": 1, "due_at": tomorrow}), json!({"due_at": "08:00"})] {
        server.post("/v1/queues/q/items/change", &wrong).await.problem(ErrorCode::InvalidField);
    }
    let expires = json!({"key_values": {"job": "x"}, "delay_ms": 5000, "expires_in_ms": 1000});
    server.post("/v1/queues/q/items", &expires).await.problem(ErrorCode::OutOfBounds);
}

#[tokio::test]
async fn nothing_overtakes_a_failed_item_of_a_channel_in_order() {
    let server = with_queue(&json!({"in_order": true, "backoff": {"initial_ms": 100_000, "max_ms": 100_000}})).await;
    for data in [1, 2] {
        add(&server, &json!({"key_values": {"account": 7}, "data": data})).await;
    }
    let first = take(&server).await;
    assert_eq!((&first["data"], take(&server).await), (&json!(1), Value::Null));
    server.post("/v1/queues/q/settle", &settled(&first, &json!({"action": "nack"}))).await.ok(200);
    assert_eq!(take(&server).await, Value::Null, "the second one waits for the first");
}

fn from(position: u64, data: &str) -> Value {
    json!({"key_values": {"job": "a"}, "data": data, "source": {"name": "orders", "position": position}})
}

fn codes(reply: &Value) -> Vec<&str> {
    let results = reply["results"].as_array().expect("a list");
    results.iter().map(|result| result["error"]["code"].as_str().unwrap_or("added")).collect()
}

#[tokio::test]
async fn an_item_of_a_source_is_added_once() {
    let server = with_queue(&json!({})).await;
    let add = async |items: Value| server.post("/v1/queues/q/items/batch", &json!({"items": items})).await.ok(200);
    assert_eq!(codes(&add(json!([from(1, "one"), from(2, "two")])).await), ["added", "added"]);
    assert_eq!(codes(&add(json!([from(2, "two"), from(5, "five")])).await), ["ALREADY_ADDED", "added"]);
    let problem = server.post("/v1/queues/q/items", &from(4, "four")).await.problem(ErrorCode::AlreadyAdded);
    assert!(problem.detail.contains("up to position 5"), "{}", problem.detail);
    server.post("/v1/queues/q/items", &from(6, "six")).await.ok(201);
    let wrong = json!({"key_values": {"job": "a"}, "source": {"name": "", "position": 1}});
    let problem = server.post("/v1/queues/q/items", &wrong).await.problem(ErrorCode::OutOfBounds);
    assert_eq!(problem.facts.field.as_deref(), Some("source.name"));
    let schedule = json!({"item": from(7, "seven"), "cron": ["0 * * * *"]});
    server.put("/v1/queues/q/schedules", &schedule).await.problem(ErrorCode::InvalidField);
}

#[tokio::test]
async fn a_producer_finds_out_which_items_were_added() {
    let server = with_queue(&json!({})).await;
    let source = |position: u64, id: &str| json!({"name": "orders", "position": position, "id": id});
    let item = |position: u64, id: &str| json!({"key_values": {"job": "a"}, "source": {"name": "orders", "position": position}, "source_id": id});
    server.post("/v1/queues/q/items", &item(2, "two")).await.ok(201);
    let asked = json!({"items": [source(1, "one"), source(2, "two"), source(2, "other"), source(3, "three")]});
    let reply = server.post("/v1/queues/q/sources/resolve", &asked).await.ok(200);
    let result = |status: &str, last: u64| json!({"status": status, "last_position": last});
    let expected = [result("not_added", 2), result("added", 2), result("not_added", 2), result("not_added", 3)];
    assert_eq!(reply["results"], json!(expected));
    server.post("/v1/queues/q/items", &item(3, "three")).await.problem(ErrorCode::PositionPassed);
    server.post("/v1/queues/q/items", &item(2, "two")).await.problem(ErrorCode::AlreadyAdded);
    let problem = server.post("/v1/queues/q/items", &item(4, "")).await.problem(ErrorCode::OutOfBounds);
    assert_eq!(problem.facts.field.as_deref(), Some("source_id"));
    let mut undated = item(4, "four");
    undated["source_created_at"] = json!("yesterday");
    let without_source = json!({"key_values": {"job": "a"}, "source_id": "four"});
    for (wrong, field) in [(undated, "source_created_at"), (without_source, "source_id")] {
        let problem = server.post("/v1/queues/q/items", &wrong).await.problem(ErrorCode::InvalidField);
        assert_eq!(problem.facts.field.as_deref(), Some(field));
    }
}

/// A batch with more than a megabyte is added in several steps, and the last one must not overtake the first.
#[tokio::test]
async fn a_refused_item_of_a_source_stops_the_steps_after_it() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "q", "max_items": 1})).await.ok(201);
    let large = "x".repeat(600_000);
    let items = json!({"items": [from(1, &large), from(2, &large), from(3, &large)]});
    let reply = server.post("/v1/queues/q/items/batch", &items).await.ok(200);
    assert_eq!(codes(&reply), ["added", "QUEUE_FULL", "EARLIER_ITEM_REFUSED"]);
    take(&server).await;
    server.call(http::Method::PATCH, "/v1/queues/q", &json!({"max_items": 9})).await.ok(200);
    let reply = server.post("/v1/queues/q/items/batch", &items).await.ok(200);
    assert_eq!(codes(&reply), ["ALREADY_ADDED", "added", "added"]);
}

#[tokio::test]
async fn an_item_does_not_start_after_a_dependency_that_has_failed() {
    let server = with_queue(&json!({})).await;
    add(&server, &json!({"key_values": {"build": 1}})).await;
    let deploy = json!({"key_values": {"deploy": 1}, "after": [{"key_values": {"build": 1}}]});
    assert_eq!(server.post("/v1/queues/q/items", &deploy).await.ok(201)["waits_for"], 1);
    let give_up = settled(&take(&server).await, &json!({"action": "nack", "give_up": true}));
    server.post("/v1/queues/q/settle", &give_up).await.ok(200);
    let problem = server.post("/v1/queues/q/items", &deploy).await.problem(ErrorCode::OutOfBounds);
    assert_eq!(
        problem.detail,
        "the dependency build=1 is a dead letter; redrive it first, or set if_failed to continue"
    );
    let unknown = json!({"key_values": {"deploy": 2}, "after": [{"item": "0190163d-8694-739b-aea5-966c26f8ad99"}]});
    server.post("/v1/queues/q/items", &unknown).await.problem(ErrorCode::OutOfBounds);

    let mut request = json!({"query": {"where": {"deploy": {"eq": 1}}}});
    server.post("/v1/queues/q/dead-letters/redrive", &request).await.problem(ErrorCode::OutOfBounds);
    request["if_failed"] = json!("continue");
    server.post("/v1/queues/q/dead-letters/purge", &request).await.problem(ErrorCode::InvalidField);
    assert_eq!(server.post("/v1/queues/q/dead-letters/redrive", &request).await.ok(200)["items"], 1);
    assert_eq!(take(&server).await["key_values"], json!({"deploy": 1}));
}

#[tokio::test]
async fn an_idempotency_key_stands_for_one_piece_of_work() {
    let server = with_queue(&json!({})).await;
    let item = |channel: u32, data: u32| json!({"key_values": {"n": channel}, "data": data, "idempotency_key": "k"});
    let first = add(&server, &item(1, 1)).await;
    assert_eq!(server.post("/v1/queues/q/items", &item(1, 1)).await.ok(200)["status"], "duplicate");
    for other in [item(2, 1), item(1, 2)] {
        let problem = server.post("/v1/queues/q/items", &other).await.problem(ErrorCode::IdempotencyKeyReused);
        assert_eq!(problem.facts.item.map(|item| item.to_string()), Some(first.clone()));
    }
}

#[tokio::test]
async fn failure_76_a_result_that_the_history_has_no_space_for_is_an_error() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "q", "history_bytes": 1000, "keep_results_ms": 0})).await.ok(201);
    let item = add(&server, &json!({"key_values": {"n": 1}})).await;
    let ack = settled(&take(&server).await, &json!({"action": "ack", "output": "x".repeat(2000)}));
    server.post("/v1/queues/q/settle", &ack).await.ok(200);
    let result = server.get(&format!("/v1/queues/q/items/{item}/result")).await.ok(200);
    assert_eq!((&result["result"], result.get("output")), (&json!("done"), None));
    assert_eq!(result["output_error"], "it is larger than the history of the queue");
}

#[tokio::test]
async fn without_disk_space_a_result_waits_and_a_failure_is_shortened() {
    let server = with_queue(&json!({"lease_ms": 3_600_000})).await;
    let (done, failed) = (json!({"key_values": {"n": 1}, "data": "d".repeat(2000)}), json!({"key_values": {"n": 2}}));
    // A file in the place of the store's directory makes its writes fail.
    let obstacle = server.dir.path().join("payloads");
    std::fs::write(&obstacle, "").unwrap();
    let (failed, failure) = (add(&server, &failed).await, take(&server).await);
    let (done, success) = (add(&server, &done).await, take(&server).await);
    let settle =
        async |delivery: &Value, how: Value| server.post("/v1/queues/q/settle", &settled(delivery, &how)).await;
    let until = async |status: u16, how: Value| {
        let deadline = std::time::Instant::now() + PATIENCE;
        while settle(&success, how.clone()).await.status != status {
            assert!(std::time::Instant::now() < deadline, "no {status} for {}", how["action"]);
            // The node writes payloads and looks at its disk by this clock.
            server.clock.advance(250);
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    };
    until(503, json!({"action": "extend", "checkpoint": "c".repeat(2000)})).await;
    let ack = json!({"action": "ack", "output": "r".repeat(2000)});
    assert!(settle(&success, ack.clone()).await.problem(ErrorCode::DiskFull).retryable);
    settle(&success, json!({"action": "extend", "checkpoint": "small"})).await.ok(200);

    let traceback = format!("start{}end", "ü".repeat(2000));
    let nack = json!({"action": "nack", "give_up": true, "traceback": traceback, "output": "o".repeat(2000)});
    assert_eq!(settle(&failure, nack).await.ok(200)["results"][0]["status"], "dead_letter");
    let result = server.get(&format!("/v1/queues/q/items/{failed}/result")).await.ok(200);
    assert_eq!(result["output_error"], "the disk of the server was nearly full when the attempt failed");
    let dead = server.get(&format!("/v1/queues/q/items/{failed}")).await.ok(200).to_string();
    assert!(["startü", "[shortened, because the disk", "üend"].iter().all(|part| dead.contains(part)), "{dead}");

    std::fs::remove_file(&obstacle).unwrap();
    until(200, ack.clone()).await;
    assert_eq!(server.get(&format!("/v1/queues/q/items/{done}/result")).await.ok(200)["output"], ack["output"]);
}

#[tokio::test]
async fn max_bytes_limits_the_data_of_items_and_dead_letters() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "q", "max_bytes": 25})).await.ok(201);
    // With its quotes, the data has `bytes` bytes.
    let item = |n: u32, bytes: usize| json!({"key_values": {"n": n}, "data": "x".repeat(bytes - 2), "updatable": true, "max_attempts": 1});
    let enqueue = async |n, bytes| server.post("/v1/queues/q/items", &item(n, bytes)).await;
    let data_bytes = async || server.get("/v1/queues/q").await.ok(200)["data_bytes"].clone();
    enqueue(1, 10).await.ok(201);
    enqueue(2, 15).await.ok(201);
    assert_eq!(enqueue(3, 3).await.problem(ErrorCode::QueueFull).facts.max_bytes, Some(25));
    assert!(
        enqueue(3, 26).await.problem(ErrorCode::OutOfBounds).detail.contains("max_bytes"),
        "a retry would not help"
    );
    enqueue(2, 16).await.problem(ErrorCode::QueueFull);
    enqueue(2, 12).await.ok(200);
    assert_eq!(data_bytes().await, 22);

    let delivery = server.post("/v1/queues/q/dequeue", &json!({})).await.ok(200)["items"][0].clone();
    let nack = format!("/v1/queues/q/items/{}/nack", delivery["item"].as_str().unwrap());
    server.post(&nack, &json!({"lease_token": delivery["lease_token"]})).await.ok(200);
    enqueue(3, 4).await.problem(ErrorCode::QueueFull);
    server.metric_is("willow_queue_data_bytes", 22).await;
    let (space, stored_in) = match *PLACEMENT {
        Placement::Default => ("default", "default"),
        Placement::OtherSpace => (OTHER_SPACE, OTHER_SPACE),
        Placement::IsolatedQueues => ("default", "of-q"),
    };
    server.metric_is(&format!(r#"willow_queue_used_bytes{{space="{space}",queue="q"}}"#), 22).await;
    server.metric_is(&format!(r#"willow_queue_max_bytes{{space="{space}",queue="q"}}"#), 25).await;
    server.metric_is(&format!(r#"willow_space_used_bytes{{space="{stored_in}"}}"#), 22).await;
    server.post("/v1/queues/q/dead-letters/purge", &json!({})).await.ok(200);
    assert_eq!(data_bytes().await, 12);
    let large = server.post("/v1/queues/query", &json!({"where": {"_willow_data_bytes": {"gt": 11}}})).await.ok(200);
    assert_eq!(large["items"][0]["name"], "q");

    // An older client replaces all settings that it knows.
    assert_eq!(server.put("/v1/queues/q", &json!({"max_items": 9})).await.ok(200)["max_bytes"], 25);
    let removed = server.call(http::Method::PATCH, "/v1/queues/q", &json!({"max_bytes": "unlimited"})).await.ok(200);
    assert_eq!((&removed["max_bytes"], &removed["max_items"]), (&Value::Null, &json!(9)));
    enqueue(3, 100).await.ok(201);
}
