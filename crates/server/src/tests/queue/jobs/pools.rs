//! Workers of one app that declare different tasks, and many workers that declare the same.

use std::collections::{BTreeMap, BTreeSet};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::{Value, json};

use super::{Jobs, assert_has, worker_path};

fn pool(version: Option<&str>, tasks: &[&str]) -> Value {
    let schedule = |task| json!({"queue": "q", "cron": ["0 2 1 1 *"], "item": {"key_values": {"task": task}}});
    let schedules: Vec<_> = tasks.iter().map(schedule).collect();
    let tasks: Vec<_> = tasks.iter().map(|task| json!({"name": task, "queue": "q"})).collect();
    json!({"app": "shop", "version": version, "tasks": tasks, "schedules": schedules})
}

fn named(name: &str, version: Option<&str>, tasks: &[&str]) -> Value {
    let mut declaration = pool(version, tasks);
    declaration["pool"] = json!(name);
    declaration
}

impl Jobs {
    async fn scheduled_tasks(&self) -> BTreeSet<String> {
        let page = self.post("queues/q/schedules/query", json!({})).await;
        let all = page["items"].as_array().unwrap().iter();
        all.map(|it| it["item"]["key_values"]["task"].as_str().unwrap().to_owned()).collect()
    }

    async fn schedule_count(&self) -> usize {
        self.post("queues/q/schedules/query", json!({})).await["items"].as_array().unwrap().len()
    }
}

#[tokio::test]
async fn a_pool_that_stops_deletes_nothing() {
    for [old, new] in [[Some("1"), Some("2")], [None, None]] {
        let jobs = Jobs::start(&[]).await;
        jobs.register(1, &pool(old, &["mail", "digest"])).await;
        jobs.register(2, &pool(old, &["invoice"])).await;
        jobs.unregister(2).await;
        assert_eq!(jobs.schedule_count().await, 3);
        jobs.register(3, &pool(new, &["mail"])).await;
        jobs.unregister(1).await;
        assert_eq!(jobs.schedule_count().await, 2, "a new version replaces only its own pool");
        jobs.post("apps/apply", json!({"declaration": pool(new, &["mail"])})).await;
        assert_eq!(jobs.schedule_count().await, 1, "applying it removes the pools of other versions");
    }
}

#[tokio::test]
async fn a_worker_of_a_known_profile_sends_neither_its_declaration_nor_its_tasks() {
    let jobs = Jobs::start(&[]).await;
    let task = |name, running| json!({"queue": "q", "task": name, "running": running});
    let short = json!({"name": "w", "slots": 4, "profile": "p", "tasks": [task("digest", 2)]});
    let mut full = short.clone();
    (full["tasks"], full["declaration"]) =
        (json!([task("mail", 0), task("digest", 2)]), pool(Some("1"), &["mail", "digest"]));
    let send = async |worker, request| jobs.server.put(&worker_path(worker), request).await.ok(200);
    assert_eq!(send(1, &short).await["registered"], false);
    for (worker, request) in [(1, &full), (2, &short), (2, &short), (1, &short)] {
        assert_has(&send(worker, request).await, &json!({"registered": true, "has_profile": true, "version": "1"}));
    }
    jobs.unregister(1).await;
    assert_has(&jobs.get("workers").await["workers"][0], &json!({"busy": 2, "tasks": full["tasks"]}));

    jobs.post("queues/q/schedules/delete", json!({"key_values": {"task": "mail"}})).await;
    assert_eq!(send(3, &short).await["registered"], false, "an operator's change needs a new plan");
    send(3, &full).await;
    assert_eq!(jobs.schedule_count().await, 2);
}

#[tokio::test]
async fn stopped_pools_follow_a_rollback_and_the_next_attempt() {
    let jobs = Jobs::start(&[]).await;
    let pools =
        [("1", &["mail"][..]), ("1", &["invoice"]), ("2", &["mail"]), ("2", &["invoice", "remind"]), ("2", &["new"])];
    for (worker, (version, tasks)) in (1..).zip(pools) {
        jobs.register(worker, &pool(Some(version), tasks)).await;
    }
    for (worker, schedules) in [(2, 4), (4, 4), (5, 4), (3, 2)] {
        jobs.unregister(worker).await;
        assert_eq!(jobs.schedule_count().await, schedules);
    }
    jobs.register(6, &pool(Some("2"), &["mail"])).await;
    assert_eq!(jobs.schedule_count().await, 4);
}

#[tokio::test]
async fn pools_that_are_applied_in_turn_all_precede_older_workers() {
    let (jobs, pools) = (Jobs::start(&[]).await, [["mail", "digest"], ["invoice", "remind"]]);
    for (worker, tasks) in (1..).zip(pools) {
        jobs.register(worker, &pool(Some("1"), &tasks[..1])).await;
    }
    for tasks in pools {
        jobs.post("apps/apply", json!({"declaration": pool(Some("2"), &tasks)})).await;
    }
    assert_eq!(jobs.schedule_count().await, 4);
}

#[tokio::test]
async fn a_task_that_may_have_been_removed_is_reported() {
    for (version, tasks) in [(None, &["mail", "weekly"][..]), (Some("latest"), &["mail"])] {
        let jobs = Jobs::start(&[]).await;
        jobs.register(1, &pool(version, &["mail", "digest"])).await;
        jobs.register(2, &pool(version, tasks)).await;
        jobs.unregister(1).await;
        assert!(jobs.get("apps").await["problems"].to_string().contains("keeps the task digest"));
    }
}

#[tokio::test]
async fn a_pool_that_starts_late_or_loses_most_tasks_stays() {
    let late = [("1", &["a"][..]), ("2", &["a", "b", "c"]), ("1", &["d"])];
    for pools in [late, [("1", &["a"]), ("1", &["b", "c", "d"]), ("2", &["a", "b", "c"])]] {
        let jobs = Jobs::start(&[]).await;
        for (worker, (version, tasks)) in (1..).zip(pools) {
            jobs.register(worker, &pool(Some(version), tasks)).await;
            if version == "1" {
                jobs.unregister(worker).await;
            }
        }
        assert_eq!(jobs.schedule_count().await, 4);
    }
}

#[tokio::test]
async fn a_pool_that_starts_first_under_a_new_version_replaces_no_other() {
    let jobs = Jobs::start(&[]).await;
    let with_handler = |version, task| {
        let mut declaration = pool(Some(version), &[task, "alert"]);
        declaration["tasks"][0]["on_failure"] = json!({"task": "alert"});
        declaration
    };
    jobs.register(1, &with_handler("1", "mail")).await;
    jobs.unregister(1).await;
    let reply = jobs.register(2, &with_handler("2", "invoice")).await;
    assert!(reply["problems"].to_string().contains("keeps the task mail"), "{reply}");
    assert_eq!(jobs.schedule_count().await, 3);
    jobs.register(3, &with_handler("2", "mail")).await;
    jobs.unregister(3).await;
    assert_eq!((jobs.schedule_count().await, jobs.get("apps").await["problems"].take()), (3, json!([])));
}

/// The model of each pool knows nothing of the others, although they have tasks in common.
#[tokio::test]
async fn named_pools_never_replace_each_other() {
    for seed in 0..8 {
        let (jobs, mut rng) = (Jobs::start(&[]).await, StdRng::seed_from_u64(seed));
        // The tasks of each pool, and whether its worker runs.
        let mut pools = BTreeMap::<u8, (Vec<&str>, bool)>::new();
        for step in 0..25 {
            let (number, label) = (rng.random_range(0..3), step.to_string());
            let (tasks, is_running) = pools.entry(number).or_default();
            if std::mem::take(is_running) {
                jobs.unregister(number).await;
            } else {
                *tasks = ["a", "b", "c", "d", "e", "f"].into_iter().filter(|_| rng.random_bool(0.3)).collect();
                let declaration = named(&format!("p{number}"), Some(&label), tasks);
                *is_running = !tasks.is_empty() && rng.random_bool(0.5);
                if *is_running {
                    jobs.register(number, &declaration).await
                } else {
                    jobs.apply(&declaration).await
                };
            }
            let expected = pools.values().flat_map(|(tasks, _)| tasks).map(|task| (*task).to_owned()).collect();
            assert_eq!(jobs.scheduled_tasks().await, expected, "seed {seed}, step {step}: {pools:?}");
        }
        assert_eq!(jobs.get("apps").await["problems"], json!([]));
    }
}

#[tokio::test]
async fn an_app_loses_nothing_while_its_pools_get_names() {
    for last in [&["invoice", "old"][..], &["invoice"]] {
        let jobs = Jobs::start(&[]).await;
        jobs.apply(&pool(Some("1"), &["mail", "invoice", "old"])).await;
        jobs.apply(&named("mail", Some("2"), &["mail"])).await;
        assert_eq!(jobs.schedule_count().await, 3);
        let reply = jobs.apply(&named("billing", Some("2"), last)).await;
        assert_eq!(reply["problems"].to_string().contains("keeps the task old"), last.len() == 1, "{reply}");
        jobs.apply(&json!({"app": "shop"})).await;
        assert_eq!(jobs.schedule_count().await, 1 + last.len());
        let reply = jobs.apply(&json!({"app": "shop", "pool": "billing"})).await;
        assert_eq!((jobs.schedule_count().await, &reply["problems"]), (1, &json!([])));
        assert_has(&jobs.get("apps").await["apps"][0]["versions"][0], &json!({"pool": "mail", "in_force": true}));
    }
}

#[tokio::test]
async fn pools_of_one_release_that_disagree_are_reported() {
    let jobs = Jobs::start(&[]).await;
    jobs.apply(&named("one", Some("1"), &["mail"])).await;
    for (version, problems) in [("2", 0), ("1", 1)] {
        let mut declaration = named("other", Some(version), &["mail"]);
        declaration["tasks"][0]["max_attempts"] = json!(9);
        assert_eq!(jobs.apply(&declaration).await["problems"].as_array().unwrap().len(), problems);
    }
}

#[tokio::test]
async fn an_outage_is_no_rollback_but_a_crash_is() {
    for outage_ms in [8500, 60_000] {
        let jobs = Jobs::start(&[]).await;
        jobs.register(1, &pool(Some("1"), &["mail"])).await;
        jobs.register(2, &pool(Some("2"), &["mail", "digest"])).await;
        jobs.server.clock.advance(1000);
        jobs.register(1, &pool(Some("1"), &["mail"])).await;
        jobs.server.clock.advance(outage_ms - 1000);
        jobs.add_job("other", json!({})).await;
        assert_eq!(jobs.schedule_count().await, 2);
        jobs.register(1, &pool(Some("1"), &["mail"])).await;
        assert_eq!(jobs.schedule_count().await, 1);
    }
}

#[tokio::test]
async fn a_pool_that_was_only_applied_follows_a_rollback() {
    let jobs = Jobs::start(&[]).await;
    for (worker, version, task) in [(1, "1", "bill"), (2, "2", "invoice")] {
        jobs.register(worker, &named("web", Some(version), &["chat"])).await;
        jobs.apply(&named("night", Some(version), &[task])).await;
    }
    jobs.unregister(2).await;
    assert_eq!(Vec::from_iter(jobs.scheduled_tasks().await), ["bill", "chat"]);
}

#[tokio::test]
async fn named_pools_follow_a_rollback_to_a_release_without_names() {
    let jobs = Jobs::start(&[]).await;
    let (mail, billing) =
        (named("mail", Some("2"), &["mail", "new"]), named("billing", Some("2"), &["bill", "remind"]));
    for (worker, declaration) in (1..).zip([pool(Some("1"), &["mail"]), pool(Some("1"), &["bill"]), mail, billing]) {
        jobs.register(worker, &declaration).await;
    }
    for (worker, schedules) in [(2, 4), (4, 4), (3, 2)] {
        jobs.unregister(worker).await;
        assert_eq!(jobs.schedule_count().await, schedules, "without worker {worker}");
    }
}

#[tokio::test]
async fn pools_can_have_tasks_of_one_name_in_different_queues() {
    let releases = [
        [("1", "q"), ("1", "other"), ("2", "q"), ("2", "other")],
        [("1", "q"), ("2", "other"), ("2", "q"), ("3", "other")],
    ];
    for steps in releases {
        let jobs = Jobs::start(&[]).await;
        for (at, (version, queue)) in steps.into_iter().enumerate() {
            let mut declaration = named(queue, Some(version), &["clean"]);
            (declaration["tasks"][0]["queue"], declaration["schedules"][0]["queue"]) = (json!(queue), json!(queue));
            jobs.apply(&declaration).await;
            if at >= 2 {
                assert_eq!(jobs.get("apps").await["apps"][0]["tasks"].as_array().unwrap().len(), 2, "{steps:?}");
                assert_eq!(jobs.schedule_count().await, 1, "{steps:?}");
            }
        }
    }
}
