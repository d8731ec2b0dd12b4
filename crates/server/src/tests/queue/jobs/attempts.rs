//! Timeouts, snoozing, checkpoints, batches and finished items.

use serde_json::json;

use super::{HOUR_MS, Jobs, assert_has};

#[tokio::test]
async fn an_attempt_times_out_despite_heartbeats_and_the_next_one_gets_its_checkpoint() {
    let jobs = Jobs::start(&[json!({"name": "slots", "limit": 1})]).await;
    let item = jobs.add("a", json!({"max_runtime_ms": 10_000})).await;
    let hung = jobs.next("q").await;
    assert_eq!(hung["timeout_in_ms"], 10_000);
    jobs.server.clock.advance(9000);
    jobs.settle(&hung, json!({"action": "extend", "checkpoint": {"page": 7}, "progress": "7 of 9"})).await;
    jobs.server.clock.advance(1100);
    assert_has(&jobs.next("q").await, &json!({"attempt": 2, "checkpoint": {"page": 7}, "last_progress": "7 of 9"}));
    let failed = &jobs.get(&format!("queues/q/items/{item}")).await["failed_attempts"][0];
    assert!(failed["reason"].as_str().unwrap().starts_with("timed out"), "{failed}");
}

#[tokio::test]
async fn a_snooze_keeps_attempts_and_position_and_pauses_only_its_tenant() {
    let jobs = Jobs::start(&[]).await;
    let first = jobs.add("a", json!({"in_order": true, "max_attempts": 1})).await;
    jobs.add("a", json!({"in_order": true})).await;
    let snooze = json!({"action": "snooze", "delay_ms": 30_000, "pause_key": "tenant"});
    assert_has(&jobs.settle(&jobs.next("q").await, snooze).await, &json!({"status": "snoozed", "paused": true}));
    let paused = jobs.post("queues/q/items", json!({"key_values": {"tenant": "a", "doc": 2}})).await;
    let other = jobs.add("b", json!({})).await;
    assert_eq!(jobs.next("q").await["item"], other);
    assert!(jobs.take("q").await.is_empty());

    jobs.server.clock.advance(30_100);
    let mut taken = [jobs.next("q").await, jobs.next("q").await];
    taken.sort_by_key(|delivery| delivery["item"] != first);
    assert_has(&taken[0], &json!({"item": first, "attempt": 1}));
    assert_eq!(taken[1]["item"], paused["item"]);
}

#[tokio::test]
async fn a_finished_item_is_kept_whole_for_a_day_and_can_run_again() {
    let (jobs, output) = (Jobs::start(&[]).await, "x".repeat((1 << 20) - 2));
    let item = jobs.add("a", json!({"data": {"page": 1}, "costs": {"tokens": 5}})).await;
    jobs.settle(&jobs.next("q").await, json!({"action": "nack", "reason": "bad", "traceback": "line 1"})).await;
    assert_eq!(jobs.settle(&jobs.next("q").await, json!({"action": "ack", "output": output})).await["status"], "done");
    jobs.server.clock.advance(23 * HOUR_MS);
    let finished = jobs.get(&format!("queues/q/finished-items/{item}")).await;
    assert!(
        finished["output"] == output && jobs.get(&format!("queues/q/items/{item}/result")).await["output"] == output
    );
    assert_has(&finished["failed_attempts"][0], &json!({"attempt": 1, "reason": "bad", "traceback": "line 1"}));

    jobs.post(&format!("queues/q/finished-items/{item}/rerun"), json!({})).await;
    jobs.server.clock.advance(2 * HOUR_MS);
    assert_has(&jobs.next("q").await, &json!({"data": {"page": 1}, "costs": {"tokens": 5}, "attempt": 1}));
    jobs.until("queues/q/finished-items/query", json!({}), |page| page["items"] == json!([])).await;
}

#[tokio::test]
async fn a_batch_has_one_tenant_and_ends_when_it_is_full_or_its_time_is_over() {
    let jobs = Jobs::start(&[]).await;
    for tenant in ["a", "b", "a"] {
        jobs.add(tenant, json!({"data": tenant})).await;
    }
    let batch = async || {
        let request = json!({"max_items": 3, "batch_key": "tenant", "batch_wait_ms": 5000});
        let reply = jobs.post("queues/q/dequeue", request).await;
        reply["items"].as_array().unwrap().iter().map(|item| item["data"].as_str().unwrap()).collect::<String>()
    };
    let in_flight = async |count: usize| {
        let query = json!({"where": {"_willow_state": {"eq": "in_flight"}}});
        jobs.until("queues/q/items/query", query, |page| page["items"].as_array().unwrap().len() == count).await;
    };
    let fill = async {
        in_flight(2).await;
        jobs.add("a", json!({"data": "a"})).await;
    };
    assert_eq!(tokio::join!(batch(), fill).0, "aaa");
    let wait = async {
        in_flight(4).await;
        jobs.server.clock.advance(5100);
        jobs.add("c", json!({})).await;
    };
    assert_eq!(tokio::join!(batch(), wait).0, "b");
}

#[tokio::test]
async fn an_old_version_never_runs_after_a_newer_one() {
    for max_dead_letters in [0, 10] {
        let jobs = Jobs::start(&[]).await;
        jobs.server
            .call(http::Method::PATCH, "/v1/queues/q", &json!({"max_dead_letters": max_dead_letters}))
            .await
            .ok(200);
        let fails = json!({"action": "nack", "give_up": true});
        for (tenant, end) in [("a", fails.clone()), ("b", fails), ("a", json!({"action": "ack"}))] {
            jobs.add(tenant, json!({"updatable": true})).await;
            jobs.settle(&jobs.next("q").await, end).await;
        }
        jobs.post("queues/q/dead-letters/redrive", json!({})).await;
        assert_has(&jobs.next("q").await, &json!({"key_values": {"tenant": "b"}, "versioned": true}));
        assert_eq!(jobs.take("q").await.len(), 0);
    }
}

#[tokio::test]
async fn one_taint_changes_without_the_others() {
    let jobs = Jobs::start(&[]).await;
    jobs.add("a", json!({})).await;
    let add = |key| json!({"taints": [{"key": key, "value": "", "effect": "NoSchedule"}], "keep_others": true});
    let remove = |key| json!({"taints": [], "remove": [key]});
    for (change, status, taken) in [
        (add("frozen"), 200, 0),
        (add("gpu"), 200, 0),
        (remove("gpu"), 200, 0),
        (remove("gpu"), 400, 0),
        (remove("frozen"), 200, 1),
    ] {
        assert_eq!(jobs.server.put("/v1/queues/q/taints", &change).await.status, status);
        assert_eq!(jobs.take("q").await.len(), taken, "{change}");
    }
    let most = willow_core::limits::TAINTS;
    for (change, status) in [
        (add("gpu"), 200),
        (json!({"taints": [], "remove": vec!["gpu"; most + 1]}), 400),
        (json!({"taints": [], "remove": vec!["gpu"; most]}), 200),
    ] {
        assert_eq!(jobs.server.put("/v1/queues/q/taints", &change).await.status, status);
    }
}

#[tokio::test]
async fn a_rerun_replaces_no_newer_version() {
    let jobs = Jobs::start(&[]).await;
    let first = jobs.add("a", json!({"updatable": true, "data": 1})).await;
    jobs.settle(&jobs.next("q").await, json!({"action": "ack", "output": 1})).await;
    let rerun =
        async || jobs.server.post(&format!("/v1/queues/q/finished-items/{first}/rerun"), &json!({})).await.status;
    assert_eq!([rerun().await, rerun().await], [201, 200]);
    jobs.add("a", json!({"updatable": true, "data": 2})).await;
    assert_eq!(rerun().await, 412);
    jobs.settle(&jobs.next("q").await, json!({"action": "ack"})).await;
    assert_eq!(rerun().await, 412);
}

#[tokio::test]
async fn a_retry_withdraws_a_handler_that_has_failed_itself() {
    let jobs = Jobs::start(&[]).await;
    let id = jobs.add("a", json!({"on_failure": {"task": "h"}})).await;
    for _job_and_handler in 0..2 {
        jobs.settle(&jobs.next("q").await, json!({"action": "nack", "give_up": true})).await;
    }
    jobs.post("queues/q/dead-letters/redrive", json!({})).await;
    assert_eq!(Vec::from_iter(jobs.take("q").await.iter().map(|it| it["item"].clone())), [json!(id)]);
}
