//! Calls in spaces: the same paths, with other data.

use std::sync::Arc;

use serde_json::{Value, json};
use willow_api::ErrorCode;
use willow_core::{SpaceNumber, machine};
use willow_node::{Caller, ReadError};

use super::harness::{EPOCH_MS, Harness};
use crate::backend::Backend;

#[tokio::test]
async fn each_space_has_its_own_locks_rules_and_queues() {
    let server = Harness::start().await;
    assert_eq!(server.post("/v1/spaces", &json!({"name": "a"})).await.ok(201)["state"], "active");
    server.post("/v1/spaces", &json!({"name": "a"})).await.problem(ErrorCode::AlreadyExists);
    server.post("/v1/spaces", &json!({"name": "a/b"})).await.problem(ErrorCode::InvalidName);
    let lock = json!({"key_values": {"a": 1}});
    for base in ["/v1", "/v1/spaces/a"] {
        server.post(&format!("{base}/locks"), &lock).await.ok(200);
        server.post(&format!("{base}/locks"), &lock).await.problem(ErrorCode::LockHeld);
        server.post(&format!("{base}/queues"), &json!({"name": "q"})).await.ok(201);
        server.get(&format!("{base}/queues/q")).await.ok(200);
    }
    // The URL of a space can also be the base URL of a client.
    server.post("/v1/spaces/a/v1/locks", &lock).await.problem(ErrorCode::LockHeld);
    server.post("/v1/spaces/default/locks", &lock).await.problem(ErrorCode::LockHeld);
    server.post("/v1/spaces/b/locks", &lock).await.problem(ErrorCode::SpaceNotFound);

    server.delete("/v1/spaces/a").await.ok(202);
    server.post("/v1/spaces/a/locks", &lock).await.problem(ErrorCode::SpaceNotFound);
    server.delete("/v1/spaces/a").await.problem(ErrorCode::SpaceNotFound);
    server.delete("/v1/spaces/default").await.problem(ErrorCode::InvalidName);
    server.post("/v1/spaces", &json!({"name": "a"})).await.ok(201);
    server.post("/v1/spaces/a/locks", &lock).await.ok(200);
    let spaces = server.get("/v1/spaces").await.ok(200);
    let names: Vec<&Value> = spaces["spaces"].as_array().unwrap().iter().map(|space| &space["name"]).collect();
    assert_eq!(names, ["a", "default"]);
}

#[tokio::test]
async fn a_space_keeps_everything_when_it_is_isolated() {
    let server = Harness::start().await;
    server.post("/v1/spaces", &json!({"name": "a"})).await.ok(201);
    let lock = json!({"key_values": {"a": 1}});
    let before = server.post("/v1/spaces/a/locks", &lock).await.ok(200);
    server.post("/v1/spaces/b/isolate", &json!({})).await.problem(ErrorCode::SpaceNotFound);
    server.post("/v1/spaces/default/isolate", &json!({})).await.problem(ErrorCode::InvalidName);
    server.post("/v1/spaces/a/isolate", &json!({"nodes": [2]})).await.problem(ErrorCode::NodeNotFound);
    let moving = server.post("/v1/spaces/a/isolate", &json!({})).await.ok(202);
    assert_eq!((&moving["group"], &moving["moving_to"]), (&json!(1), &json!(2)));

    server.post("/v1/spaces/a/locks", &lock).await.problem(ErrorCode::LockHeld);
    server.post("/v1/spaces/a/locks", &json!({"key_values": {"a": 2}})).await.ok(200);
    let page = server.post("/v1/spaces/a/locks/query", &json!({})).await.ok(200);
    assert_eq!(page["items"].as_array().unwrap().len(), 2);
    assert_eq!(arrive(&server, "a").await["group"], 2);
    let groups = server.get("/v1/cluster").await.ok(200)["groups"].clone();
    let names: Vec<&Value> = groups.as_array().unwrap().iter().map(|group| &group["name"]).collect();
    assert_eq!(names, ["catalogue", "data", "a"]);

    server.delete("/v1/spaces/a").await.ok(202);
    server.post("/v1/spaces/a/locks", &lock).await.problem(ErrorCode::SpaceNotFound);
    server.post("/v1/spaces", &json!({"name": "a"})).await.ok(201);
    let after = server.post("/v1/spaces/a/locks", &lock).await.ok(200);
    assert!(after["locks"][0]["token"].as_u64() > before["locks"][0]["token"].as_u64());
}

/// Waits until a space has arrived at its new group.
async fn arrive(server: &Harness, space: &str) -> Value {
    loop {
        let space = server.get(&format!("/v1/spaces/{space}")).await.ok(200);
        if space.get("moving_to").is_none() {
            return space;
        }
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn an_isolated_queue_keeps_its_address() {
    let server = Arc::new(Harness::start().await);
    for queue in ["builds", "other"] {
        server.post("/v1/queues", &json!({"name": queue, "key_values": {"team": queue}})).await.ok(201);
    }
    let rule = |name: &str, key_values: Value| json!({"name": name, "key_values": key_values, "limit": 1});
    for (name, key_values) in [
        ("own", json!({"_willow_queue_name": "builds"})),
        ("shared", json!({"branch": {"any": true}})),
        ("far", json!({"zone": "a"})),
    ] {
        server.post("/v1/limiter/rules", &rule(name, key_values)).await.ok(201);
    }
    server.post("/v1/queues/builds/items", &json!({"key_values": {"branch": "main"}, "data": "one"})).await.ok(201);
    let waiting = {
        let body = json!({"query": {"where": {"branch": {"eq": "none"}}}, "wait_ms": 60_000, "request_id": "w"});
        let server = Arc::clone(&server);
        tokio::spawn(async move { server.post("/v1/queues/builds/dequeue", &body).await })
    };
    while server.get("/v1/queues/builds").await.ok(200)["consumers_waiting"] == 0 {
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }

    let refused = server.post("/v1/queues/builds/isolate", &json!({})).await.problem(ErrorCode::RulesAreShared);
    assert!(refused.detail.starts_with("these rules do not count only this queue: shared;"), "{}", refused.detail);
    server.post("/v1/queues/none/isolate", &json!({})).await.problem(ErrorCode::QueueNotFound);
    let isolate = json!({"copy_rules": true, "space": "ci"});
    let moving = server.post("/v1/queues/builds/isolate", &isolate).await.ok(202);
    let shown = ["name", "queue", "queue_from"].map(|key| moving[key].clone());
    assert_eq!(shown, ["ci", "builds", "default"].map(Value::from));
    server.post("/v1/queues/builds/items", &json!({"key_values": {"branch": "main"}, "data": "two"})).await.ok(201);
    arrive(&server, "ci").await;

    // From both spaces, it is the same queue.
    for base in ["/v1", "/v1/spaces/ci"] {
        assert_eq!(server.get(&format!("{base}/queues/builds")).await.ok(200)["counts"]["waiting"], 2);
    }
    let listed = |page: Value| -> Vec<(Value, Value, Value)> {
        let queues = page["items"].as_array().unwrap().iter();
        queues.map(|it| (it["name"].clone(), it["space"].clone(), it["counts"]["waiting"].clone())).collect()
    };
    let of = |team: &str| json!({"where": {"team": {"eq": team}}});
    let builds = (json!("builds"), json!("ci"), json!(2));
    assert_eq!(listed(server.post("/v1/queues/query", &of("builds")).await.ok(200)), std::slice::from_ref(&builds));
    assert_eq!(listed(all(&server, "queues", of("builds")).await), [builds]);
    let page = all(&server, "queues", json!({"count": true})).await;
    assert_eq!((listed(page.clone()).len(), &page["count"]["total"]), (2, &json!(2)));
    let taken = server.post("/v1/queues/builds/dequeue", &json!({})).await.ok(200);
    assert_eq!(
        server.post("/v1/queues/builds/dequeue", &json!({})).await.ok(200)["items"],
        json!([]),
        "the limit is 1"
    );
    let item = &taken["items"][0];
    let ack = json!({"lease_token": item["lease_token"]});
    server.post(&format!("/v1/queues/builds/items/{}/ack", item["item"].as_str().unwrap()), &ack).await.ok(200);

    // The wait has moved, too, and can be cancelled where it started.
    assert_eq!(server.get("/v1/queues/builds").await.ok(200)["consumers_waiting"], 1);
    let cancelled = server.post("/v1/requests/cancel", &json!({"request_id": "w"})).await.ok(200);
    assert_eq!(cancelled["undone"], true);
    waiting.await.unwrap().problem(ErrorCode::WaitCancelled);

    server.delete("/v1/spaces/ci").await.ok(202);
    loop {
        let reply = server.post("/v1/queues", &json!({"name": "builds"})).await;
        if reply.status == 201 {
            break;
        }
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    assert_eq!(listed(server.post("/v1/queues/query", &json!({})).await.ok(200)).len(), 2);
}

#[tokio::test]
async fn a_backup_has_all_spaces_or_the_chosen_ones() {
    let server = Harness::start().await;
    for name in ["a", "b"] {
        server.post("/v1/spaces", &json!({"name": name})).await.ok(201);
    }
    let cases = [("", &["a", "b", "default"][..]), ("?spaces=b", &["b"]), ("?spaces=default,a", &["a", "default"])];
    for (query, expected) in cases {
        let file = server.post(&format!("/v1/cluster/backup{query}"), &Value::Null).await.bytes;
        // The contents stand before the checksum.
        let begin = file.windows(10).rposition(|bytes| bytes == br#"{"willow":"#).expect("they are there");
        let contents: Value = serde_json::from_slice(&file[begin..file.len() - 32]).unwrap();
        let spaces = contents["spaces"].as_array().unwrap();
        assert!(spaces.iter().all(|space| space["time_ms"].as_u64() >= Some(EPOCH_MS)), "{contents}");
        let names: Vec<&Value> = spaces.iter().map(|space| &space["name"]).collect();
        assert_eq!(names, expected, "{query}");
    }
    let unknown = server.post("/v1/cluster/backup?spaces=a,c", &Value::Null).await.problem(ErrorCode::SpaceNotFound);
    assert!(unknown.detail.starts_with("there is no space c"), "{}", unknown.detail);
    server.post("/v1/cluster/backup?space=a", &Value::Null).await.problem(ErrorCode::InvalidParameter);
}

#[tokio::test]
async fn a_page_token_works_only_in_its_space() {
    let server = Harness::start().await;
    server.post("/v1/spaces", &json!({"name": "a"})).await.ok(201);
    for name in ["x", "y"] {
        server.post("/v1/spaces/a/queues", &json!({"name": name})).await.ok(201);
    }
    let page = server.post("/v1/spaces/a/queues/query", &json!({"limit": 1})).await.ok(200);
    let next = json!({"limit": 1, "page_token": page["next_page_token"]});
    server.post("/v1/queues/query", &next).await.problem(ErrorCode::PageTokenMismatch);
    assert_eq!(server.post("/v1/spaces/a/queues/query", &next).await.ok(200)["items"].as_array().unwrap().len(), 1);
}

/// Posts a query for all spaces, and returns the page.
async fn all(server: &Harness, path: &str, query: Value) -> Value {
    server.post(&format!("/v1/spaces/-/{path}/query"), &query).await.ok(200)
}

/// Spaces that have the same counters, rules, queues and locks, except for one lock.
async fn spaces_with_the_same(names: &[&str]) -> Harness {
    let server = Harness::start().await;
    for (n, space) in names.iter().enumerate() {
        server.post("/v1/spaces", &json!({"name": space})).await.ok(201);
        let base = format!("/v1/spaces/{space}");
        for key_values in [json!({"a": 1}), json!({"a": 2}), json!({"a": 1, "n": n})] {
            server.post(&format!("{base}/locks"), &json!({"key_values": key_values})).await.ok(200);
        }
        server.post(&format!("{base}/limiter/counters/increment"), &json!({"key_values": {"a": 1}})).await.ok(200);
        let rule = json!({"name": "r", "key_values": {"a": {"any": true}}, "limit": 1});
        server.post(&format!("{base}/limiter/rules"), &rule).await.ok(201);
        server.post(&format!("{base}/queues"), &json!({"name": "q"})).await.ok(201);
    }
    server
}

#[tokio::test]
async fn a_query_over_all_spaces_says_where_each_result_is() {
    let server = spaces_with_the_same(&["a", "b"]).await;
    for path in ["locks", "limiter/counters", "limiter/rules", "queues"] {
        let page = all(&server, path, json!({"count": true, "explain": true})).await;
        let expected = if path == "locks" { 6 } else { 2 };
        assert_eq!(page["count"], json!({"total": expected, "exact": true}), "{path}");
        assert_eq!(page["plan"]["found"], expected, "{path}");
        let items = page["items"].as_array().unwrap();
        let of = |space: &str| items.iter().filter(|item| item["space"] == space).count();
        assert_eq!((of("a"), of("b"), items.len()), (expected / 2, expected / 2, expected), "{path}");
        assert!(page.get("next_page_token").is_none(), "{path}");
    }
    // In other answers, the space is known.
    assert!(server.get("/v1/spaces/a/queues/q").await.ok(200).get("space").is_none());
    assert!(server.post("/v1/spaces/a/queues/query", &json!({})).await.ok(200)["items"][0].get("space").is_none());
}

#[tokio::test]
async fn pages_over_all_spaces_go_on_while_spaces_come_go_and_move() {
    let server = spaces_with_the_same(&["c", "a", "b", "d"]).await;
    let mut query = json!({"order_by": [{"key": "a", "direction": "desc"}], "limit": 2});
    let mut found = Vec::new();
    for page in 0..20 {
        let mut answer = all(&server, "locks", query.clone()).await;
        found.append(answer["items"].as_array_mut().unwrap());
        match page {
            0 => _ = server.delete("/v1/spaces/d").await.ok(202),
            1 => _ = server.post("/v1/spaces", &json!({"name": "e"})).await.ok(201),
            2 => _ = server.post("/v1/spaces/a/isolate", &json!({})).await.ok(202),
            _ => {}
        }
        query["page_token"] = answer["next_page_token"].take();
        if query["page_token"].is_null() {
            break;
        }
    }
    found.retain(|lock| lock["space"] != "d");
    assert_eq!(found.len(), 9);
    // Equal ones are ordered by id, then by the age of the space.
    let place = |lock: &Value| {
        let space = ["c", "a", "b"].iter().position(|space| lock["space"] == *space);
        (std::cmp::Reverse(lock["key_values"]["a"].as_i64()), lock["id"].as_str().unwrap().to_owned(), space)
    };
    let places: Vec<_> = found.iter().map(place).collect();
    assert!(places.is_sorted(), "{places:?}");
    assert!(places.windows(2).all(|two| two[0] != two[1]), "{places:?}");
}

#[tokio::test]
async fn page_tokens_of_all_spaces_belong_to_their_query() {
    let server = spaces_with_the_same(&["a", "b"]).await;
    let token = all(&server, "queues", json!({"limit": 1})).await["next_page_token"].take();
    let query = json!({"limit": 1, "page_token": token});
    assert_eq!(all(&server, "queues", query.clone()).await["items"][0]["space"], "b");
    for path in ["/v1/spaces/-/locks/query", "/v1/queues/query", "/v1/spaces/a/queues/query"] {
        server.post(path, &query).await.problem(ErrorCode::PageTokenMismatch);
    }
}

#[tokio::test]
async fn picks_over_all_spaces_tell_resources_with_the_same_id_apart() {
    let server = spaces_with_the_same(&["a", "b", "c"]).await;
    let picked = all(&server, "locks", json!({"pick": "random", "where": {"a": {"eq": 1}}})).await;
    let mut picked: Vec<String> =
        picked["items"].as_array().unwrap().iter().map(|lock| format!("{}{}", lock["space"], lock["id"])).collect();
    picked.sort();
    picked.dedup();
    assert_eq!(picked.len(), 6, "each match once: {picked:?}");
    let one = all(&server, "locks", json!({"pick": "random", "limit": 1, "count": true})).await;
    assert_eq!((one["items"].as_array().unwrap().len(), &one["count"]["total"]), (1, &json!(9)));

    let round_robin = json!({"pick": {"round_robin": {"cursor": "c"}}});
    let mut turns = Vec::new();
    for _ in 0..10 {
        let lock = all(&server, "locks", round_robin.clone()).await["items"][0].take();
        turns.push(format!("{}{}", lock["id"], lock["space"]));
    }
    assert!(turns[..9].windows(2).all(|two| two[0] < two[1]) && turns[9] == turns[0], "{turns:?}");
}

#[tokio::test]
async fn other_calls_need_one_space() {
    let server = Harness::start().await;
    for path in
        ["locks", "queues", "queues/q/items/query", "queues/q/channels/query", "limiter/rules/r/overrides/query"]
    {
        let refused = server.post(&format!("/v1/spaces/-/{path}"), &json!({})).await.problem(ErrorCode::InvalidName);
        assert!(refused.detail.contains("name one space"), "{}", refused.detail);
    }
    server.get("/v1/spaces/-/queues/q").await.problem(ErrorCode::InvalidName);
}

#[tokio::test]
async fn an_answer_over_all_spaces_has_no_gaps() {
    let server = spaces_with_the_same(&["a", "b"]).await;
    server.faults.fail_read(ReadError::NoQuorum);
    server.post("/v1/spaces/-/queues/query", &json!({})).await.problem(ErrorCode::NoQuorum);
    // The group has lost the space, although it was not deleted.
    let remove = machine::Command::RemoveSpace { space: SpaceNumber(1) };
    let node = &server.faults.node;
    let removed = Backend::propose(node, SpaceNumber::DEFAULT, remove.into(), None, Caller::default()).await;
    assert!(removed.is_ok(), "{removed:?}");
    server.post("/v1/spaces/-/queues/query", &json!({})).await.problem(ErrorCode::SpaceNotFound);
    let stale = server.post("/v1/spaces/-/queues/query?consistency=stale", &json!({})).await.ok(200);
    assert_eq!(stale["items"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn queries_metrics_and_explanations_are_the_same_after_isolation() {
    let server = Harness::start().await;
    for (queue, items) in [("a", 5), ("b", 2), ("c", 0)] {
        server.post("/v1/queues", &json!({"name": queue, "key_values": {"team": queue}})).await.ok(201);
        for _ in 0..items {
            server.post(&format!("/v1/queues/{queue}/items"), &json!({"key_values": {"team": "t"}})).await.ok(201);
        }
    }
    server.post("/v1/queues/a/pause", &json!({})).await.ok(200);
    let names = async |text: &str| {
        let mut query = serde_json::from_str::<Value>(&text.parse::<willow_query::Query>().unwrap().to_json()).unwrap();
        let mut names = String::new();
        loop {
            let page = server.post("/v1/queues/query", &query).await.ok(200);
            names.extend(page["items"].as_array().unwrap().iter().map(|queue| queue["name"].as_str().unwrap()));
            let Some(token) = page.get("next_page_token").filter(|token| token.is_string()) else { return names };
            query["page_token"] = token.clone();
        }
    };
    let check = async || {
        assert_eq!(names("@waiting > 0 order by team").await, "ab");
        assert_eq!(names("@waiting = 0").await, "c");
        assert_eq!(names("order by @waiting desc limit 1").await, "abc");
        assert_eq!(names(r#"@state = "paused" or team = "c" order by team desc"#).await, "ca");
        assert_eq!(names(r#"team != "b" and @channels = 1"#).await, "a");
        server.metric_is("willow_queues", 3).await;
        server.metric_is(r#"willow_queue_items{state="waiting"}"#, 7).await;
    };
    check().await;
    server.post("/v1/queues/a/isolate", &json!({})).await.ok(202);
    arrive(&server, "a").await;
    check().await;

    let mut stop = json!({"name": "stop", "key_values": {"team": {"any": true}}, "limit": 0});
    assert_eq!(server.post("/v1/limiter/rules", &stop).await.ok(201)["missed_queues"], json!(["a"]));
    for (queue, is_allowed) in [("a", true), ("b", false)] {
        let explain = json!({"key_values": {"team": "t", "_willow_queue_name": queue}});
        assert_eq!(server.post("/v1/limiter/explain", &explain).await.ok(200)["allowed"], is_allowed);
    }
    stop["mode"] = json!("shadow");
    let changed = server.call(http::Method::PUT, "/v1/limiter/rules/stop", &stop).await.ok(200);
    assert_eq!(changed["missed_queues"], json!(["a"]));
    let of_b = json!({"name": "b", "key_values": {"_willow_queue_name": "b"}, "limit": 1});
    assert_eq!(server.post("/v1/limiter/rules", &of_b).await.ok(201).get("missed_queues"), None);
}

#[tokio::test]
async fn an_override_or_a_share_names_the_isolated_queues_that_it_misses() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "a"})).await.ok(201);
    let rule = json!({"name": "copied", "key_values": {"team": {"any": true}}, "limit": 4});
    let part = |name| json!({"name": name, "key_values": {"team": name}, "limit": 1});
    let overrides = "/v1/limiter/rules/copied/overrides";
    server.post("/v1/limiter/rules", &rule).await.ok(201);
    server.post(overrides, &part("old")).await.ok(201);
    server.post("/v1/queues/a/isolate", &json!({"copy_rules": true})).await.ok(202);
    arrive(&server, "a").await;

    let share = json!({"name": "s", "key_values": {"user": "ann"}, "limit": "unlimited", "guarantee": 1});
    for created in [part("new"), share] {
        assert_eq!(server.post(overrides, &created).await.ok(201)["missed_queues"], json!(["a"]));
    }
    assert_eq!(
        server.put(&format!("{overrides}/old"), &json!({"limit": 0})).await.ok(200)["missed_queues"],
        json!(["a"])
    );
}

#[tokio::test]
async fn an_unreachable_queue_fails_neither_a_list_nor_a_scrape() {
    let server = Harness::start().await;
    for queue in ["a", "b"] {
        server.post("/v1/queues", &json!({"name": queue})).await.ok(201);
    }
    server.post("/v1/queues/a/isolate", &json!({})).await.ok(202);
    arrive(&server, "a").await;
    server.faults.unreachable.set(SpaceNumber(1)).unwrap();
    let states = async |query: Value| {
        let page = server.post("/v1/queues/query", &query).await.ok(200);
        let state = |queue: &Value| format!("{} {}", queue["name"].as_str().unwrap(), queue["state"].as_str().unwrap());
        let mut states: Vec<String> = page["items"].as_array().unwrap().iter().map(state).collect();
        states.sort();
        states
    };
    assert_eq!(states(json!({})).await, ["a unreachable", "b active"]);
    assert_eq!(states(json!({"where": {"_willow_waiting": {"gt": 0}}})).await, ["a unreachable"]);
    assert_eq!(server.post("/v1/changes/query", &json!({})).await.ok(200)["missing_queues"], 1);
    server.metric_is("willow_queue_spaces_unreachable", 1).await;
    server.metric_is("willow_queues", 1).await;
}
