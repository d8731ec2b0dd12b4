//! Jobs while the versions of their task change.

use serde_json::{Value, json};

use super::{Jobs, assert_has};

fn version(name: &str, mut task: Value) -> Value {
    (task["queue"], task["schema"]) = (json!("q"), json!(format!("py:{name}")));
    json!({"version": name, "tasks": [task]})
}

impl Jobs {
    async fn next_for(&self, version: &str) -> Value {
        let request = json!({"version": version});
        self.until("queues/q/dequeue", request, |reply| reply["items"][0].is_object()).await["items"][0].clone()
    }
}

#[tokio::test]
async fn waiting_jobs_follow_the_current_settings_unless_they_have_their_own() {
    let jobs = Jobs::start(&[]).await;
    let declared = json!({"max_attempts": 2, "max_runtime_ms": 1000});
    jobs.add_job("send", json!({"declared": declared})).await;
    jobs.add_job("send", json!({"declared": declared, "max_runtime_ms": 5000})).await;
    jobs.register(1, &version("v2", json!({"name": "send", "max_attempts": 1, "max_runtime_ms": 60_000}))).await;
    for timeout in [60_000, 5000] {
        assert_has(&jobs.next_for("v2").await, &json!({"timeout_in_ms": timeout, "last_attempt": true}));
    }
}

#[tokio::test]
async fn failure_161_a_job_with_a_newer_field_waits_without_an_attempt_for_a_worker_that_knows_it() {
    let jobs = Jobs::start(&[]).await;
    let (old, new) = (json!({"name": "send", "fields": ["to"]}), json!({"name": "send", "fields": ["to", "dry_run"]}));
    jobs.register(1, &version("v2", new.clone())).await;
    jobs.unregister(1).await;
    assert_eq!(jobs.register(2, &version("v1", old)).await["tasks"][0]["other_fields"], json!(["dry_run"]));
    let id = jobs.add_job("send", json!({"declared": {"fields": ["dry_run"], "schema": "py:v2"}})).await;

    let delivery = jobs.next_for("v1").await;
    assert_eq!(delivery["fields"], json!(["dry_run"]));
    assert_eq!(
        jobs.settle(&delivery, json!({"action": "decline", "reason": "unknown field"})).await["status"],
        "snoozed"
    );
    let expected = json!({"attempts": 0, "reason": "no compatible worker: unknown field"});
    assert_has(&jobs.get(&format!("queues/q/items/{id}")).await, &expected);
    assert_has(&jobs.get("workers").await["unserved"][0], &json!({"task": "send", "jobs": 1}));

    // The clock stands still, so only the new version makes it due.
    jobs.register(3, &version("v2", new)).await;
    let delivery = jobs.next_for("v2").await;
    assert_eq!(delivery["attempt"], 1);
    jobs.settle(&delivery, json!({"action": "ack"})).await;
    assert_eq!(jobs.get(&format!("queues/q/jobs/{id}/logs")).await["attempts"][0]["version"], "v2");
}

#[tokio::test]
async fn a_worker_that_has_not_registered_gets_only_fields_that_every_version_knows() {
    let jobs = Jobs::start(&[]).await;
    jobs.register(1, &version("v1", json!({"name": "send", "fields": ["to"]}))).await;
    jobs.add_job("send", json!({"declared": {"fields": ["to", "dry_run"]}})).await;
    let plain = jobs.add_job("send", json!({"declared": {"fields": ["to"]}})).await;
    assert_eq!(jobs.take("q").await.iter().map(|it| it["item"].as_str().unwrap()).collect::<Vec<_>>(), [plain]);
}

#[tokio::test]
async fn the_jobs_of_an_applied_task_are_served_by_push_delivery() {
    let jobs = Jobs::start(&[]).await;
    jobs.post("apps/apply", json!({"declaration": version("v1", json!({"name": "send"}))})).await;
    for _ in 0..2 {
        jobs.add_job("send", json!({})).await;
    }
    assert_has(&jobs.get("workers").await["unserved"][0], &json!({"jobs": 2}));
    jobs.next_for(willow_model::reserved::PUSH_VERSION).await;
    assert_eq!(jobs.get("workers").await["unserved"], json!([]));
}

#[tokio::test]
async fn a_delivery_says_whether_a_task_layer_has_declared_its_job() {
    let jobs = Jobs::start(&[]).await;
    jobs.register(1, &version("v1", json!({"name": "send", "fields": ["to"]}))).await;
    for (item, declared) in [(json!({"declared": {}}), json!(true)), (json!({}), Value::Null)] {
        jobs.add_job("send", item).await;
        assert_has(&jobs.next("q").await, &json!({"declared": declared, "fields": null}));
    }
}

#[tokio::test]
async fn invalid_input_is_a_dead_letter_unless_another_version_has_written_it() {
    let jobs = Jobs::start(&[]).await;
    jobs.register(1, &version("v1", json!({"name": "send"}))).await;
    for (schema, status) in [("py:v1", "dead_letter"), ("go:other", "dead_letter"), ("py:v2", "snoozed")] {
        jobs.add_job("send", json!({"declared": {"schema": schema}})).await;
        let invalid = json!({"action": "decline", "reason": "not a number", "input_schema": "py:v1"});
        assert_eq!(jobs.settle(&jobs.next_for("v1").await, invalid).await["status"], status, "{schema}");
    }
}

#[tokio::test]
async fn after_a_rollback_the_old_worker_runs_the_jobs_of_the_new_name_under_one_limit() {
    let jobs = Jobs::start(&[]).await;
    let limits = json!([{"limit": 1}]);
    let old = version("v1", json!({"name": "send", "limits": limits}));
    jobs.register(1, &old).await;
    jobs.register(2, &version("v2", json!({"name": "mail", "aliases": ["send"], "limits": limits}))).await;
    for name in ["send", "mail"] {
        jobs.add_job(name, json!({})).await;
    }
    assert_eq!(jobs.take("q").await.len(), 1);
    jobs.unregister(2).await;
    assert_eq!(jobs.register(1, &old).await["tasks"][0]["also_run"], json!([{"queue": "q", "task": "mail"}]));
}

#[tokio::test]
async fn an_idle_worker_that_has_not_registered_does_not_keep_a_newer_job_from_the_others() {
    let jobs = Jobs::start(&[]).await;
    jobs.register(1, &version("v1", json!({"name": "send", "fields": ["to"]}))).await;
    jobs.register(2, &version("v2", json!({"name": "send", "fields": ["to", "dry_run"]}))).await;
    let waiting = |count: usize| {
        let page = move |page: &Value| page["items"].as_array().unwrap().len() == count;
        jobs.until("queues/q/consumers/query", json!({}), page)
    };
    let released = jobs.post("queues/q/dequeue", json!({"wait_ms": 20_000}));
    let registered = async {
        waiting(1).await;
        let add = async {
            waiting(2).await;
            jobs.add_job("send", json!({"declared": {"fields": ["dry_run"]}})).await
        };
        let (reply, id) = tokio::join!(jobs.post("queues/q/dequeue", json!({"wait_ms": 20_000, "version": "v2"})), add);
        assert_eq!(reply["items"][0]["item"], id);
    };
    tokio::select! {
        reply = released => panic!("{reply}"),
        () = registered => {}
    }
}
