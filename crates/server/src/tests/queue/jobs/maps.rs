//! A map and its merge are one thing.

use serde_json::{Value, json};
use willow_api::ErrorCode;

use super::{Jobs, assert_has};

fn group() -> Value {
    json!({"key_values": {"task": "ocr", "map": "m"}})
}

/// Adds a map of two members in two parts, each twice. Returns the id of its merge.
async fn map(jobs: &Jobs, on_failure: &str) -> String {
    let (mut request, mut merges) = (group(), Vec::new());
    (request["total"], request["on_failure"]) = (json!(2), json!(on_failure));
    request["merge"] = json!({"queue": "other", "item": {"key_values": {"task": "index", "tenant": "a"}}});
    for index in [0, 0, 1, 1] {
        request["first_index"] = json!(index);
        request["items"] = json!([{"key_values": {"task": "ocr", "tenant": "a"}, "data": index}]);
        merges.push(jobs.post("queues/q/maps", request.clone()).await["group"]["merge"]["item"].clone());
    }
    assert_eq!((&merges[1], &merges[2]), (&Value::Null, &merges[3]));
    merges[3].as_str().unwrap().to_owned()
}

async fn result(jobs: &Jobs, merge: &str) -> Value {
    jobs.get(&format!("queues/other/items/{merge}/result")).await
}

async fn finish(jobs: &Jobs, members: usize, merge: &str) {
    for _ in 0..members {
        assert!(jobs.take("other").await.is_empty());
        jobs.settle(&jobs.next("q").await, json!({"action": "ack", "output": 1})).await;
    }
    assert_eq!(jobs.next("other").await["item"], merge);
}

#[tokio::test]
async fn a_map_is_found_by_its_merge_also_with_partitions() {
    let mut jobs = Jobs::start(&[]).await;
    jobs.server.enter_shop().await;
    jobs.server.partition("tenant", 2).await;
    for name in ["q", "other"] {
        jobs.post("queues", json!({"name": name})).await;
    }
    let merge = map(&jobs, "fail").await;
    assert_eq!(result(&jobs, &merge).await["progress"], "0 of 2 done");
    finish(&jobs, 2, &merge).await;
    let expected = json!({"key_values": {"task": "ocr", "map": "m", "tenant": "a"}, "state": "done", "done": 2});
    assert_has(&jobs.get(&format!("queues/other/maps/{merge}")).await, &expected);
}

#[tokio::test]
async fn failure_162_cancelling_either_part_cancels_both_and_a_retry_brings_both_back() {
    for cancels_merge in [true, false] {
        let jobs = Jobs::start(&[]).await;
        let merge = map(&jobs, "fail").await;
        if cancels_merge {
            jobs.server.delete(&format!("/v1/queues/other/items/{merge}")).await.ok(200);
        } else {
            jobs.post("item-groups/cancel", group()).await;
        }
        assert_has(
            &jobs.get(&format!("queues/other/maps/{merge}")).await,
            &json!({"state": "cancelled", "cancelled": 2}),
        );
        assert_eq!(result(&jobs, &merge).await["result"], "cancelled");
        jobs.post("item-groups/retry", group()).await;
        assert_eq!(result(&jobs, &merge).await["ended"], false);
        finish(&jobs, 2, &merge).await;
        assert_eq!(jobs.post("queues/other/jobs/query", json!({"count": true})).await["count"]["total"], 1);
    }
}

#[tokio::test]
async fn a_cancelled_merge_gets_its_record_when_its_group_is_deleted() {
    let jobs = Jobs::start(&[]).await;
    let merge = map(&jobs, "fail").await;
    jobs.post("item-groups/cancel", group()).await;
    jobs.post("item-groups/delete", group()).await;
    let all = jobs.post("queues/other/jobs/query", json!({})).await["items"].clone();
    assert_eq!((&all[0]["id"], &all[0]["state"], &all[1]), (&json!(merge), &json!("cancelled"), &Value::Null));
    assert_eq!(jobs.get("queues/other").await["records"]["jobs"], 1);
}

#[tokio::test]
async fn a_redrive_of_the_failed_member_revives_the_merge() {
    let lost_result = json!({"action": "ack", "output": {"_willow_result_error": "too large"}});
    for (on_failure, failure, left) in
        [("fail", lost_result, 1), ("cancel", json!({"action": "nack", "give_up": true}), 2)]
    {
        let jobs = Jobs::start(&[]).await;
        let merge = map(&jobs, on_failure).await;
        assert_eq!(jobs.settle(&jobs.next("q").await, failure).await["status"], "dead_letter");
        if left == 1 {
            jobs.settle(&jobs.next("q").await, json!({"action": "ack"})).await;
        }
        // The other members are cancelled in the background.
        jobs.server.clock.advance(1000);
        jobs.until("queues/other/dead-letters/query", json!({}), |page| page["items"][0]["id"] == *merge).await;
        jobs.post("queues/q/dead-letters/redrive", json!({})).await;
        assert_eq!(result(&jobs, &merge).await["ended"], false);
        finish(&jobs, left, &merge).await;
    }
}

#[tokio::test]
async fn a_repeat_with_another_total_or_merge_is_refused() {
    let jobs = Jobs::start(&[]).await;
    let merge = map(&jobs, "fail").await;
    finish(&jobs, 2, &merge).await;
    for (total, data) in [(3, Value::Null), (2, json!("other arguments"))] {
        let mut request = group();
        (request["total"], request["first_index"], request["items"]) = (json!(total), json!(2), json!([]));
        request["on_failure"] = json!("fail");
        let item = json!({"key_values": {"task": "index", "tenant": "a"}, "data": data});
        request["merge"] = json!({"queue": "other", "item": item});
        jobs.server.post("/v1/queues/q/maps", &request).await.problem(ErrorCode::ItemGroupConflict);
    }
}

#[tokio::test]
async fn a_redrive_while_other_members_are_stopping_retries_them_too() {
    let jobs = Jobs::start(&[]).await;
    let merge = map(&jobs, "cancel").await;
    let (failing, stopping) = (jobs.next("q").await, jobs.next("q").await);
    jobs.settle(&failing, json!({"action": "nack", "give_up": true})).await;
    jobs.server.clock.advance(1000);
    jobs.until("queues/q/items/query", json!({}), |page| page["items"][0]["cancelled"] == true).await;
    jobs.post("queues/q/dead-letters/redrive", json!({})).await;
    jobs.settle(&stopping, json!({"action": "nack"})).await;
    jobs.server.clock.advance(1000);
    jobs.until("queues/q/items/query", json!({}), |page| page["items"][1].is_object()).await;
    finish(&jobs, 2, &merge).await;
}

#[tokio::test]
async fn a_retry_is_refused_if_the_merge_was_purged() {
    let jobs = Jobs::start(&[]).await;
    let merge = map(&jobs, "fail").await;
    for member in jobs.take("q").await {
        jobs.settle(&member, json!({"action": "nack", "give_up": true})).await;
    }
    jobs.until("queues/other/dead-letters/query", json!({}), |page| page["items"][0]["id"] == *merge).await;
    jobs.post("queues/other/dead-letters/purge", json!({})).await;
    jobs.server.post("/v1/item-groups/retry", &group()).await.problem(ErrorCode::ItemGroupConflict);
}

#[tokio::test]
async fn a_merge_whose_results_are_invalid_waits_while_another_version_runs() {
    let jobs = Jobs::start(&[]).await;
    for (worker, schema) in [(1, "py:old"), (2, "py:new")] {
        jobs.register(worker, &json!({"tasks": [{"name": "index", "queue": "q", "schema": schema}]})).await;
    }
    let mut request = group();
    let item = json!({"key_values": {"task": "index"}, "declared": {"schema": "py:new"}});
    (request["total"], request["items"], request["merge"]) = (json!(0), json!([]), json!({"queue": "q", "item": item}));
    jobs.post("queues/q/maps", request).await;
    let decline = json!({"action": "decline", "reason": "invalid input", "input_schema": "py:new"});
    assert_eq!(jobs.settle(&jobs.next("q").await, decline).await["status"], "snoozed");
}

#[tokio::test]
async fn a_released_task_layer_that_repeats_a_map_gets_its_merge() {
    let jobs = Jobs::start(&[]).await;
    let merge = map(&jobs, "fail").await;
    let keys = &jobs.get(&format!("queues/other/items/{merge}")).await["key_values"];
    let again =
        json!({"key_values": keys, "after": [{"group": group()["key_values"]}], "idempotency_key": "map:first"});
    assert_eq!(jobs.post("queues/other/items", again).await["item"], merge);
}

/// Each version has a queue, and a suffix for the names of its tasks.
const VERSIONS: [(&str, &str); 4] = [("q", ""), ("q", "2"), ("other", "2"), ("other", "")];

async fn deploy_tasks(jobs: &Jobs, (queue, suffix): (&str, &str)) {
    let task = |name: &str| {
        let aliases = Vec::from_iter((!suffix.is_empty()).then_some(name));
        json!({"name": format!("{name}{suffix}"), "queue": queue, "aliases": aliases})
    };
    jobs.deploy(json!({"app": "shop", "tasks": [task("ocr"), task("index")]})).await;
}

#[tokio::test]
async fn a_repeat_meets_its_first_run_after_a_rename_a_move_and_their_rollback() {
    for (first, second) in [(0, 1), (1, 0), (0, 2), (2, 0), (3, 0)] {
        let (jobs, mut replies) = (Jobs::start(&[]).await, Vec::new());
        deploy_tasks(&jobs, VERSIONS[0]).await;
        for (queue, suffix) in [VERSIONS[first], VERSIONS[second]] {
            deploy_tasks(&jobs, (queue, suffix)).await;
            let [member, merge] = ["ocr", "index"].map(|name| json!({"task": format!("{name}{suffix}")}));
            let map = json!({
                "key_values": {"task": member["task"], "map": "m"}, "items": [{"key_values": member, "data": 1}], "total": 1,
                "merge": {"queue": queue, "item": {"key_values": merge}},
            });
            let map = jobs.post(&format!("queues/{queue}/maps"), map).await;
            let job = json!({"key_values": member, "data": 2, "idempotency_key": "k"});
            let job = jobs.post(&format!("queues/{queue}/items"), job).await;
            replies.push(
                [&map["results"][0], &map["group"]["merge"], &job].map(|it| it["item"].as_str().unwrap().to_owned()),
            );
        }
        assert_eq!(replies[0], replies[1], "from {first} to {second}");
    }
}

#[tokio::test]
async fn a_key_with_other_data_is_still_refused_after_a_rename() {
    let jobs = Jobs::start(&[]).await;
    deploy_tasks(&jobs, VERSIONS[1]).await;
    let job = |task, data| json!({"key_values": {"task": task}, "data": data, "idempotency_key": "k"});
    jobs.post("queues/q/items", job("ocr", 1)).await;
    for other in [job("ocr2", 2), job("index", 1)] {
        jobs.server.post("/v1/queues/q/items", &other).await.problem(ErrorCode::IdempotencyKeyReused);
    }
}
