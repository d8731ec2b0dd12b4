//! What declared schedules keep through deployments.

use serde_json::{Value, json};

use super::{HOUR_MS, Jobs};
use crate::tests::harness::PATIENCE;

fn scheduled_in(queue: &str) -> Value {
    let item = json!({"key_values": {"task": "a"}});
    let schedule = json!({"queue": queue, "cron": ["* * * * *"], "if_overlapping": "skip", "item": item});
    json!({"app": "shop", "tasks": [{"name": "a", "queue": queue}], "schedules": [schedule]})
}

impl Jobs {
    /// Lets time pass until the schedule of a queue was due, and returns what it has done.
    async fn first_due_time(&self, queue: &str) -> Value {
        let was_due = |page: &Value| {
            let is_over = page["items"][0]["last"].is_object();
            self.server.clock.advance(if is_over { 0 } else { 10_000 });
            is_over
        };
        self.until(&format!("queues/{queue}/schedules/query"), json!({}), was_due).await["items"][0]["last"].take()
    }
}

#[tokio::test]
async fn a_schedule_keeps_its_pause_and_its_run_when_its_task_moves() {
    let (jobs, item) = (Jobs::start(&[]).await, json!({"key_values": {"task": "a"}}));
    jobs.deploy(scheduled_in("q")).await;
    assert!(jobs.first_due_time("q").await["item"].is_string());
    jobs.post("queues/q/schedules/pause", item.clone()).await;
    jobs.deploy(scheduled_in("other")).await;
    assert_eq!(jobs.post("queues/other/schedules/query", json!({})).await["items"][0]["paused"], true);
    jobs.post("queues/other/schedules/resume", item).await;
    assert!(jobs.first_due_time("other").await["not_added"].is_string());
    jobs.server.metric_is(r#"willow_declarations_unapplied{space="default"}"#, 0).await;
}

#[tokio::test]
async fn a_schedule_that_returns_waits_for_its_own_run_and_for_no_other_job() {
    let jobs = Jobs::start(&[]).await;
    jobs.post("queues/q/items", json!({"key_values": {"task": "a"}})).await;
    jobs.deploy(scheduled_in("q")).await;
    let run = jobs.first_due_time("q").await["item"].take();
    jobs.deploy(json!({"app": "shop", "tasks": [{"name": "a", "queue": "q"}]})).await;
    jobs.deploy(scheduled_in("q")).await;
    let skipped = jobs.first_due_time("q").await;
    assert!(skipped["not_added"].as_str().unwrap().contains(run.as_str().unwrap()), "{skipped}");
}

#[tokio::test]
async fn a_deployment_just_after_a_due_time_keeps_that_run() {
    let version = |queue: &str, other: u8| {
        let cron = ["0 * * * *".to_owned(), format!("0 0 29 2 {other}")];
        let schedule = json!({"queue": queue, "cron": cron, "item": {"key_values": {"task": "a"}}});
        json!({"app": "shop", "tasks": [{"name": "a", "queue": queue}], "schedules": [schedule]})
    };
    for (first, second) in [("q", "q"), ("q", "other"), ("other", "q")] {
        let jobs = Jobs::start(&[]).await;
        jobs.deploy(version(first, 1)).await;
        let is_planned = |page: &Value| {
            jobs.server.clock.advance(500);
            page["items"][0]["next_at"].as_str().is_some_and(|at| at.contains(":00:00") && !at.contains("T08:"))
        };
        jobs.until(&format!("queues/{first}/schedules/query"), json!({}), is_planned).await;
        jobs.server.clock.advance(HOUR_MS);
        jobs.deploy(version(second, 2)).await;
        let deadline = tokio::time::Instant::now() + PATIENCE;
        while jobs.take("q").await.len() + jobs.take("other").await.len() == 0 {
            assert!(tokio::time::Instant::now() < deadline, "{first} to {second}: the run is lost");
            jobs.server.clock.advance(50);
        }
    }
}
