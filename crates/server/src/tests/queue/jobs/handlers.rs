//! Failure handlers.

use serde_json::{Value, json};
use willow_api::ErrorCode;

use super::{Jobs, assert_has};

#[tokio::test]
async fn every_final_failure_enqueues_the_handler_once() {
    let jobs = Jobs::start(&[]).await;
    let task =
        json!({"name": "send", "queue": "q", "max_attempts": 2, "on_failure": {"task": "undo", "queue": "other"}});
    jobs.register(1, &json!({"tasks": [task]})).await;
    let handled = async |item: &str, death: &str| {
        let handler = jobs.next("other").await;
        assert_has(&handler, &json!({"key_values": {"task": "undo", "tenant": "a"}, "data": death}));
        assert_has(&handler["failure"], &json!({"item": item, "queue": "q", "task": "send", "death": death}));
    };

    let failing = jobs.add_job("send", json!({"data": "attempts_exhausted"})).await;
    let dependent = jobs.add_job("send", json!({"data": "given_up", "after": [{"item": failing}]})).await;
    jobs.settle(&jobs.next("q").await, json!({"action": "nack"})).await;
    assert!(jobs.take("other").await.is_empty(), "it is retried");
    jobs.settle(&jobs.next("q").await, json!({"action": "nack"})).await;
    handled(&failing, "attempts_exhausted").await;
    handled(&dependent, "given_up").await;

    let lost = jobs.add_job("send", json!({"data": "attempts_exhausted", "max_attempts": 1, "lease_ms": 1000})).await;
    jobs.next("q").await;
    let late = jobs.add_job("send", json!({"data": "expired", "expires_in_ms": 2000})).await;
    jobs.server.clock.advance(3000);
    handled(&lost, "attempts_exhausted").await;
    handled(&late, "expired").await;
    assert!(jobs.take("other").await.is_empty());
}

#[tokio::test]
async fn an_items_handler_replaces_that_of_its_queue_and_a_handler_has_none() {
    let jobs = Jobs::start(&[]).await;
    let patch = async |handler: Value| {
        jobs.server.call(http::Method::PATCH, "/v1/queues/q", &json!({"on_failure": handler})).await
    };
    patch(json!({"queue": "missing"})).await.problem(ErrorCode::OutOfBounds);
    patch(json!({"queue": "other"})).await.ok(200);
    let give_up = json!({"action": "nack", "give_up": true});
    jobs.add("a", json!({"on_failure": {"task": "undo"}})).await;
    jobs.settle(&jobs.next("q").await, give_up.clone()).await;
    let handler = jobs.next("q").await;
    assert_eq!(handler["key_values"]["task"], "undo");
    jobs.settle(&handler, give_up.clone()).await;
    assert!(jobs.take("q").await.is_empty() && jobs.take("other").await.is_empty());

    jobs.add("a", json!({})).await;
    jobs.settle(&jobs.next("q").await, give_up).await;
    assert_eq!(jobs.next("other").await["key_values"], json!({"tenant": "a"}));
    assert_eq!(patch(json!({})).await.ok(200)["on_failure"], Value::Null);
}

#[tokio::test]
async fn a_retry_withdraws_the_handler_that_still_waits() {
    let jobs = Jobs::start(&[]).await;
    let id = jobs.add("a", json!({"on_failure": {"task": "h"}, "expires_in_ms": 1000})).await;
    jobs.server.clock.advance(2000);
    let letters = jobs.until("queues/q/dead-letters/query", json!({}), |page| page["items"][0].is_object()).await;
    assert_eq!(letters["items"][0]["reason"], "expired", "{letters}");
    jobs.post("queues/q/dead-letters/redrive", json!({})).await;
    assert_eq!(Vec::from_iter(jobs.take("q").await.iter().map(|it| it["item"].clone())), [json!(id)]);
}

#[tokio::test]
async fn partitions_by_task_refuse_a_handler_with_another_task() {
    let mut jobs = Jobs::start(&[]).await;
    jobs.server.enter_shop().await;
    jobs.server.partition("task", 2).await;
    jobs.post("queues", json!({"name": "q"})).await;
    for (handler, is_accepted) in [(json!({"task": "h"}), false), (json!({"queue": "q"}), true)] {
        for (path, body) in [
            ("/v1/queues", json!({"name": "new", "on_failure": handler})),
            ("/v1/queues/q/items", json!({"key_values": {"task": "t"}, "on_failure": handler})),
            ("/v1/apps/apply", json!({"declaration": {"tasks": [{"name": "t", "on_failure": handler}]}})),
        ] {
            assert_eq!(jobs.server.post(path, &body).await.status.is_success(), is_accepted, "{body}");
        }
        jobs.post("queues/q/items", json!({"key_values": {"task": "t"}, "declared": {"on_failure": handler}})).await;
    }
}

#[tokio::test]
async fn a_running_handler_that_fails_after_the_retry_ends_as_withdrawn() {
    let jobs = Jobs::start(&[]).await;
    jobs.add("a", json!({"on_failure": {"task": "h"}})).await;
    jobs.settle(&jobs.next("q").await, json!({"action": "nack", "give_up": true})).await;
    let handler = jobs.next("q").await;
    jobs.post("queues/q/dead-letters/redrive", json!({})).await;
    jobs.settle(&handler, json!({"action": "nack", "reason": "timeout"})).await;
    let job = jobs.get(&format!("queues/q/jobs/{}", handler["item"].as_str().unwrap())).await;
    assert_eq!(job["reason"], "withdrawn, because its job was retried", "{job}");
}

#[tokio::test]
async fn a_redrive_that_supersedes_a_job_withdraws_its_handler() {
    let jobs = Jobs::start(&[]).await;
    jobs.add("a", json!({"data": 1, "updatable": true, "on_failure": {"task": "h"}})).await;
    jobs.settle(&jobs.next("q").await, json!({"action": "nack", "give_up": true})).await;
    jobs.add("a", json!({"data": 2, "updatable": true})).await;
    jobs.post("queues/q/dead-letters/redrive", json!({})).await;
    assert_eq!(Vec::from_iter(jobs.take("q").await.iter().map(|it| it["data"].clone())), [json!(2)]);
}
