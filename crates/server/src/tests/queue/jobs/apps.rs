//! Declarations: what is in force, who owns it, and what operators and released task layers have made.

use serde_json::{Value, json};
use willow_api::ErrorCode;
use willow_core::apps::{RegisterWorker, Rights};

use super::{Jobs, assert_has, worker_path};
use crate::tests::{
    placement::isolate,
    security::access::{Guarded, IDENTITIES},
};

const RULE: &str = "limiter/rules/q.send.concurrency";

fn with_limit(limit: u64) -> Value {
    json!({"version": format!("v{limit}"), "tasks": [{"name": "send", "queue": "q", "limits": [{"limit": limit}]}]})
}

fn with_schedule(cron: &str) -> Value {
    let schedule = json!({"queue": "q", "item": {"key_values": {"task": "send", "tenant": "a"}}, "cron": [cron], "if_overlapping": "skip"});
    json!({"app": "shop", "tasks": [{"name": "send", "queue": "q", "limits": [{"limit": 3, "per": ["tenant"]}]}], "schedules": [schedule]})
}

fn actions(reply: &Value) -> Vec<String> {
    let text = |it: &Value, field: &str| it[field].as_str().unwrap().to_owned();
    let changes = reply["changes"].as_array().unwrap().iter();
    changes.map(|it| ["action", "kind", "name"].map(|field| text(it, field)).join(" ")).collect()
}

impl Jobs {
    pub(super) async fn apply(&self, declaration: &Value) -> Value {
        self.post("apps/apply", json!({"declaration": declaration})).await
    }

    async fn limit_becomes(&self, limit: u64) {
        self.until("limiter/rules/query", json!({}), |page| page["items"][0]["limit"] == limit).await;
    }
}

#[tokio::test]
async fn a_dry_run_shows_what_applying_does_and_an_invalid_part_changes_nothing() {
    let jobs = Jobs::start(&[]).await;
    let mut declaration = with_schedule("0 3 * * *");
    declaration["queues"] = json!([{"name": "mail", "max_items": 9}]);
    let planned = jobs.post("apps/apply", json!({"declaration": declaration, "dry_run": true})).await;
    assert_eq!(
        actions(&planned),
        [
            "create queue mail",
            "create rule q.send.concurrency.per-tenant",
            "create task q/send",
            r#"create schedule q/task=send tenant=a"#
        ]
    );
    let mut invalid = declaration.clone();
    invalid["tasks"][0]["lease_ms"] = json!(1);
    jobs.server.post("/v1/apps/apply", &json!({"declaration": invalid})).await.problem(ErrorCode::InvalidField);
    let rule = |name| json!({"name": name, "key_values": {"host": "a"}, "limit": 1});
    let mut twice = declaration.clone();
    twice["rules"] = json!([rule("a"), rule("b")]);
    jobs.server.post("/v1/apps/apply", &json!({"declaration": twice})).await.problem(ErrorCode::InvalidField);
    jobs.server.get("/v1/queues/mail").await.problem(ErrorCode::QueueNotFound);

    assert_eq!(jobs.apply(&declaration).await, planned);
    assert_eq!(jobs.get("queues/mail").await["max_items"], 9);
    assert_eq!(jobs.get("apps/shop/declaration").await, declaration);
    assert_eq!(actions(&jobs.apply(&declaration).await), [""; 0]);
    assert_eq!(actions(&jobs.server.delete("/v1/apps/shop").await.ok(200)).len(), 3);
    assert_eq!(jobs.post("queues/q/schedules/query", json!({})).await["items"], json!([]));
    assert_eq!(jobs.post("limiter/rules/query", json!({})).await["items"], json!([]));
}

#[tokio::test]
async fn failure_160_the_newest_version_with_live_workers_is_in_force() {
    let jobs = Jobs::start(&[]).await;
    jobs.register(1, &with_limit(2)).await;
    jobs.register(2, &with_limit(8)).await;
    // An old worker restarts during the rollout.
    jobs.unregister(1).await;
    jobs.register(3, &with_limit(2)).await;
    assert_eq!(jobs.get(RULE).await["limit"], 8);
    let versions =
        |list: Value| list["workers"].as_array().unwrap().iter().map(|it| it["in_force"].clone()).collect::<Vec<_>>();
    assert_eq!(versions(jobs.get("workers").await), [true, false]);

    // The new one is killed.
    let heartbeat = json!({"name": "w3", "slots": 1, "tasks": [], "lease_ms": 60_000});
    assert_eq!(jobs.server.put(&worker_path(3), &heartbeat).await.ok(200)["registered"], true);
    jobs.server.clock.advance(9000);
    jobs.limit_becomes(2).await;
    assert_eq!(jobs.server.put(&worker_path(2), &heartbeat).await.ok(200)["registered"], false);
    jobs.unregister(3).await;
    assert_eq!(jobs.get(RULE).await["limit"], 2, "limits outlast an outage of all workers");
}

#[tokio::test]
async fn an_operators_change_wins_until_it_is_reset() {
    let jobs = Jobs::start(&[]).await;
    jobs.register(1, &with_limit(2)).await;
    jobs.server.put(&format!("/v1/{RULE}"), &json!({"limit": 1, "mode": "enforce"})).await.ok(200);
    assert_eq!(jobs.register(2, &with_limit(8)).await["problems"][0]["kind"], "overridden");
    assert_has(
        &jobs.get(RULE).await,
        &json!({"limit": 1, "declared": {"app": "send", "limit": 8, "overridden": true}}),
    );
    jobs.post("apps/send/reset", json!({})).await;
    assert_has(
        &jobs.get(RULE).await,
        &json!({"limit": 8, "declared": {"app": "send", "limit": 8, "overridden": false}}),
    );
}

#[tokio::test]
async fn rules_and_schedules_of_a_released_task_layer_are_adopted() {
    let jobs = Jobs::start(&[]).await;
    let key_values = json!({"_willow_queue_name": "q", "task": "send", "tenant": {"any": true}});
    let rule = json!({"name": "q.send.concurrency.per-tenant.default-3", "key_values": key_values, "limit": 3});
    let id = jobs.post("limiter/rules", rule).await["id"].clone();
    let schedule = json!({"item": {"key_values": {"task": "send", "schedule": "0 3 * * *"}}, "cron": ["0 3 * * *"]});
    jobs.server.put("/v1/queues/q/schedules", &schedule).await.ok(200);
    jobs.register(1, &with_schedule("0 3 * * *")).await;
    let rules = jobs.post("limiter/rules/query", json!({})).await["items"].clone();
    assert_has(&rules[0], &json!({"id": id, "name": "q.send.concurrency.per-tenant"}));
    let schedules = jobs.post("queues/q/schedules/query", json!({})).await["items"].clone();
    assert_eq!(
        (&schedules[0]["declared"]["app"], &schedules[1], &rules[1]),
        (&json!("shop"), &Value::Null, &Value::Null)
    );
}

#[tokio::test]
async fn a_shared_limit_counts_across_queues_and_apps_and_the_lowest_wins() {
    let jobs = Jobs::start(&[]).await;
    let app = |queue, limit| json!({"app": queue, "tasks": [{"name": "ask", "queue": queue, "limits": [{"limit": limit, "name": "llm"}]}]});
    // These jobs are older than the limit, and their producer knows nothing of it.
    for queue in ["q", "q", "other", "other"] {
        jobs.post(&format!("queues/{queue}/items"), json!({"key_values": {"task": "ask"}})).await;
    }
    jobs.apply(&app("q", 3)).await;
    assert_eq!(jobs.apply(&app("other", 5)).await["problems"][0]["kind"], "conflict");
    let taken = jobs.take("q").await;
    assert_eq!((taken.len(), jobs.take("other").await.len()), (2, 1));
    assert_has(&jobs.post("limiter/buckets/query", json!({})).await["items"][0], &json!({"used": 3, "limit": 3}));
    jobs.settle(&taken[0], json!({"action": "ack"})).await;
    jobs.next("other").await;
}

#[tokio::test]
async fn a_declared_schedule_runs_skips_an_overlap_and_stops_with_its_task() {
    let jobs = Jobs::start(&[]).await;
    jobs.apply(&with_schedule("* * * * *")).await;
    let (schedules, all) = ("queues/q/schedules/query", json!({}));
    jobs.server.clock.advance(1000);
    let is_planned = |page: &Value| page["items"][0]["next_at"].as_str().is_some_and(|at| at.contains(":01:00"));
    jobs.until(schedules, all.clone(), is_planned).await;
    jobs.server.clock.advance(60_000);
    jobs.until(schedules, all.clone(), |page| page["items"][0]["last"]["item"].is_string()).await;
    jobs.server.clock.advance(60_000);
    jobs.until(schedules, all.clone(), |page| page["items"][0]["last"]["not_added"].is_string()).await;
    assert_eq!(jobs.get("queues/q").await["counts"]["waiting"], 1);

    jobs.register(1, &json!({"app": "shop", "tasks": [{"name": "another", "queue": "q"}]})).await;
    assert_eq!(jobs.post(schedules, all).await["items"], json!([]));
    assert_has(&jobs.get("workers").await["unserved"][0], &json!({"queue": "q", "task": "send", "jobs": 1}));
    jobs.server.metric_is(r#"willow_queue_unserved_jobs{space="default",queue="q"}"#, 1).await;
    let item = jobs.post("queues/q/items/query", json!({})).await["items"][0]["id"].clone();
    let why = jobs.get(&format!("queues/q/items/{}/explain", item.as_str().unwrap())).await;
    assert!(why["channel"]["unserved"].as_str().unwrap().starts_with("no live worker runs the task send"), "{why}");
}

#[tokio::test]
async fn partitions_and_isolated_queues_get_the_declaration() {
    for is_partitioned in [true, false] {
        let mut jobs = Jobs::start(&[]).await;
        if is_partitioned {
            jobs.server.enter_shop().await;
            jobs.server.partition("tenant", 2).await;
        } else {
            isolate(&jobs.server.faults.node, "q").await;
        }
        let mut declaration = with_schedule("0 3 1 1 *");
        declaration["tasks"][0]["max_attempts"] = json!(1);
        assert_eq!(jobs.register(1, &declaration).await["problems"], json!([]));
        for _ in 0..5 {
            jobs.add_job("send", json!({})).await;
        }
        let taken = jobs.take("q").await;
        assert_eq!((taken.len(), &taken[0]["last_attempt"]), (3, &json!(true)));
        let listed = jobs.get("workers").await;
        assert_eq!((&listed["workers"][0]["name"], &listed["unserved"]), (&json!("w1"), &json!([])));
        jobs.until("queues/q/schedules/query", json!({}), |page| page["items"][0]["declared"].is_object()).await;
    }
}

#[tokio::test]
async fn a_worker_without_rights_can_only_run_what_was_applied() {
    let guarded = Guarded::start().await;
    let worker = guarded.add("worker", json!({"allow": ["items.take"]})).await;
    let register = async |number, limit| {
        let request = json!({"name": "w", "slots": 1, "tasks": [], "declaration": with_limit(limit)});
        guarded.server.call_as(&worker, http::Method::PUT, &worker_path(number), &request).await
    };
    register(1, 2).await.problem(ErrorCode::Forbidden);
    guarded.post(&guarded.admin, "/v1/apps/apply", json!({"declaration": with_limit(2)})).await.ok(200);
    assert_eq!(register(1, 2).await.ok(200)["problems"], json!([]));
    register(2, 99).await.problem(ErrorCode::Forbidden);
    let manager = guarded.add("manager", json!({"allow": ["queues.manage"]})).await;
    for declaration in [with_limit(99), json!({"tasks": [{"name": "send", "queue": "q"}]})] {
        guarded
            .post(&manager, "/v1/apps/apply", json!({"declaration": declaration}))
            .await
            .problem(ErrorCode::Forbidden);
    }
}

#[tokio::test]
async fn an_operators_limit_and_overrides_follow_a_renamed_task() {
    let jobs = Jobs::start(&[]).await;
    let limits = json!([{"limit": 2, "per": ["tenant"]}]);
    jobs.apply(&json!({"tasks": [{"name": "old", "queue": "q", "limits": limits}]})).await;
    let rule = "limiter/rules/q.old.concurrency.per-tenant";
    jobs.server.put(&format!("/v1/{rule}"), &json!({"limit": 1, "mode": "enforce"})).await.ok(200);
    let key_values = json!({"_willow_queue_name": "q", "task": "old", "tenant": "big"});
    jobs.post(&format!("{rule}/overrides"), json!({"name": "big", "key_values": key_values, "limit": 4})).await;

    jobs.apply(&json!({"tasks": [{"name": "new", "queue": "q", "aliases": ["old"], "limits": limits}]})).await;
    for (tenant, limit) in [("small", 1), ("big", 4)] {
        for task in ["old", "new"].repeat(3) {
            jobs.post("queues/q/items", json!({"key_values": {"task": task, "tenant": tenant}})).await;
        }
        assert_eq!(jobs.take("q").await.len(), limit, "{tenant}");
    }
    jobs.server.get(&format!("/v1/{rule}")).await.problem(ErrorCode::RuleNotFound);
}

#[tokio::test]
async fn a_paused_schedule_is_still_paused_after_a_rollback() {
    let jobs = Jobs::start(&[]).await;
    jobs.apply(&with_schedule("0 3 * * *")).await;
    let schedules = || jobs.post("queues/q/schedules/query", json!({}));
    jobs.post("queues/q/schedules/pause", json!({"key_values": {"task": "send", "tenant": "a"}})).await;
    jobs.apply(&json!({"app": "shop", "tasks": [{"name": "another", "queue": "q"}]})).await;
    jobs.apply(&with_schedule("0 3 * * *")).await;
    assert_eq!(schedules().await["items"][0]["paused"], true);
}

#[tokio::test]
async fn an_app_without_a_name_does_not_replace_one_that_has_always_had_a_name() {
    let jobs = Jobs::start(&[]).await;
    jobs.apply(&with_schedule("0 3 * * *")).await;
    let reply = jobs.apply(&json!({"tasks": [{"name": "send", "queue": "q", "max_attempts": 1}]})).await;
    assert_eq!((&reply["app"], &reply["problems"][0]["kind"]), (&json!("send"), &json!("conflict")));
    assert!(!actions(&reply).iter().any(|action| action.starts_with("delete")), "{reply}");
}

#[tokio::test]
async fn a_schedule_that_a_released_worker_creates_again_is_removed() {
    let jobs = Jobs::start(&[]).await;
    jobs.register(1, &with_limit(2)).await;
    let item = json!({"key_values": {"task": "send", "schedule": "0 3 * * *"}});
    assert!(
        jobs.server
            .put("/v1/queues/q/schedules", &json!({"item": item, "cron": ["0 3 * * *"]}))
            .await
            .status
            .is_success()
    );
    jobs.server.clock.advance(1000);
    jobs.until("queues/q/schedules/query", json!({}), |page| page["items"] == json!([])).await;
}

#[tokio::test]
async fn a_renamed_task_keeps_what_its_limits_have_counted() {
    for (limit, ends) in
        [(json!({"limit": 3}), false), (json!({"limit": 3, "per_ms": 3_600_000, "per": ["tenant"]}), true)]
    {
        let jobs = Jobs::start(&[]).await;
        jobs.apply(&json!({"tasks": [{"name": "old", "queue": "q", "limits": [limit]}]})).await;
        for _ in 0..2 {
            jobs.add_job("old", json!({})).await;
        }
        let running = jobs.take("q").await;
        for delivery in running.iter().filter(|_| ends) {
            jobs.settle(delivery, json!({"action": "ack"})).await;
        }
        jobs.apply(&json!({"tasks": [{"name": "new", "queue": "q", "aliases": ["old"], "limits": [limit]}]})).await;
        for _ in 0..3 {
            jobs.add_job("new", json!({})).await;
        }
        assert_eq!((running.len(), jobs.take("q").await.len()), (2, 1), "{limit}");
        if !ends {
            jobs.settle(&running[0], json!({"action": "ack"})).await;
            assert_eq!(jobs.take("q").await.len(), 1);
        }
    }
}

#[tokio::test]
async fn a_renamed_task_keeps_the_pause_of_its_adaptive_limit() {
    let (jobs, limits) = (Jobs::start(&[]).await, json!([{"limit": 3, "adaptive": true}]));
    jobs.apply(&json!({"tasks": [{"name": "old", "queue": "q", "limits": limits}]})).await;
    jobs.add_job("old", json!({})).await;
    jobs.settle(&jobs.next("q").await, json!({"action": "snooze", "signal": "down", "retry_after_ms": 60_000})).await;
    jobs.apply(&json!({"tasks": [{"name": "new", "queue": "q", "aliases": ["old"], "limits": limits}]})).await;
    jobs.add_job("new", json!({})).await;
    assert_eq!(jobs.take("q").await.len(), 0);
    jobs.post("limiter/rules/q.new.all-names.concurrency/reset", json!({})).await;
    assert_eq!(jobs.take("q").await.len(), 1);
}

#[tokio::test]
async fn a_worker_declares_the_limits_that_its_grant_lets_it_create() {
    let guarded = Guarded::start().await;
    let grants = json!([
        {"allow": ["items.take", "queues.manage"], "queues": ["q"]},
        {"allow": ["limits.manage"], "where": "tenant exists"},
    ]);
    let identity = guarded.post(&guarded.admin, IDENTITIES, json!({"name": "worker", "grants": grants})).await.ok(201);
    let register = async |number, per: &[&str]| {
        let limits = json!([{"limit": 2, "name": "api", "per": per}, {"limit": 5, "per": per}]);
        let declaration = json!({"tasks": [{"name": "send", "queue": "q", "limits": limits}]});
        let request = json!({"name": "w", "slots": 1, "tasks": [], "declaration": declaration});
        let token = identity["token"].as_str().unwrap();
        guarded.server.call_as(token, http::Method::PUT, &worker_path(number), &request).await
    };
    let reply = register(1, &["tenant"]).await.ok(200);
    for rule in ["api.concurrency.per-tenant", "q.send.concurrency.per-tenant"] {
        assert!(actions(&reply).contains(&format!("create rule {rule}")), "{reply}");
    }
    register(2, &[]).await.problem(ErrorCode::Forbidden);
}

#[tokio::test]
async fn a_deleted_queue_comes_back_with_its_declaration_while_its_workers_live() {
    let jobs = Jobs::start(&[]).await;
    jobs.register(1, &with_schedule("0 3 1 1 *")).await;
    assert!(jobs.server.delete("/v1/queues/q").await.status.is_success());
    let is_back = |page: &Value| {
        jobs.server.clock.advance(50);
        page["items"].as_array().unwrap().iter().any(|queue| queue["name"] == "q")
    };
    jobs.until("queues/query", json!({}), is_back).await;
    jobs.until("queues/q/schedules/query", json!({}), |page| page["items"][0]["declared"].is_object()).await;
}

#[tokio::test]
async fn an_isolated_queue_orders_versions_like_its_space() {
    let jobs = Jobs::start(&[]).await;
    // The first registration of the older version reaches only the space.
    let declaration = serde_json::from_value(with_limit(1)).unwrap();
    let declaration = crate::convert::app::declaration(declaration, 0).unwrap();
    isolate(&jobs.server.faults.node, "q").await;
    let first = RegisterWorker {
        worker: worker_path(1).rsplit('/').next().unwrap().parse().unwrap(),
        name: "w1".into(),
        slots: 1,
        tasks: Vec::new(),
        lease_ms: 8000,
        declaration: Some((declaration.into(), Rights::All)),
        only_queue: None,
        order: Vec::new(),
        profile: None,
        may_grow: false,
    };
    jobs.server.faults.node.propose(first.into(), None).await.unwrap();
    jobs.register(2, &with_limit(3)).await;
    jobs.register(1, &with_limit(1)).await;
    for _ in 0..5 {
        jobs.add_job("send", json!({})).await;
    }
    assert_eq!(jobs.take("q").await.len(), 3);
}

#[tokio::test]
async fn a_budget_keeps_its_usage_through_edits_and_a_removal_in_every_placement() {
    for partitions in [0, 2] {
        let mut jobs = Jobs::start(&[]).await;
        if partitions > 0 {
            jobs.server.enter_shop().await;
            jobs.server.partition("tenant", partitions).await;
        }
        let with = |limits: Value| json!({"app": "shop", "tasks": [{"name": "send", "queue": "q", "limits": limits}]});
        let budget = |limit: u64, hours: u64, name: Option<&str>| {
            with(json!([{"limit": limit, "per_ms": hours * super::HOUR_MS, "per": ["tenant"], "name": name}]))
        };
        jobs.apply(&budget(2, 1, None)).await;
        for _ in 0..9 {
            jobs.add_job("send", json!({})).await;
        }
        assert_eq!(jobs.take("q").await.len(), 2);
        for (declaration, is_removed) in
            [(budget(3, 24, None), false), (budget(4, 24, Some("llm")), false), (budget(5, 1, None), true)]
        {
            if is_removed {
                jobs.apply(&with(json!([]))).await;
                assert_eq!(jobs.post("limiter/buckets/query", json!({})).await["items"], json!([]));
            }
            assert_eq!(jobs.apply(&declaration).await["problems"], json!([]));
            assert_eq!(jobs.take("q").await.len(), 1, "{declaration}");
        }
    }
}

#[tokio::test]
async fn the_state_follows_the_files_and_no_app_removes_the_limit_of_another() {
    let jobs = Jobs::start(&[]).await;
    let rule = |key: &str| json!({"name": "r", "key_values": {key: {"any": true}}, "limit": 5, "each": "month"});
    let first = json!({"app": "mail", "queues": [{"name": "mail"}], "rules": [rule("tenant")]});
    let mut second = first.clone();
    (second["queues"][0]["max_items"], second["rules"][0]["time_zone"]) = (json!(1), json!("Asia/Tokyo"));
    for declaration in [&first, &second, &first] {
        assert_eq!(jobs.apply(declaration).await["problems"], json!([]));
    }
    assert_ne!(jobs.get("queues/mail").await["max_items"], 1);
    assert_ne!(jobs.get("limiter/rules/r").await["time_zone"], "Asia/Tokyo");
    assert_eq!(jobs.apply(&json!({"app": "video", "rules": [rule("host")]})).await["problems"][0]["kind"], "conflict");
    assert_eq!(jobs.get("limiter/rules/r").await["declared"]["app"], "mail");
    jobs.get("limiter/rules/r.video").await;
    jobs.apply(&json!({"app": "mail"})).await;
    assert_eq!(jobs.get("limiter/rules/r").await["declared"]["app"], "video");
}

#[tokio::test]
async fn a_dry_run_sees_schedules_in_partitions_and_jobs_without_the_key() {
    let mut jobs = Jobs::start(&[]).await;
    jobs.server.enter_shop().await;
    jobs.server.partition("tenant", 2).await;
    let mut declaration = with_schedule("0 3 1 1 *");
    jobs.apply(&declaration).await;
    jobs.post("queues/q/schedules/delete", json!({"key_values": {"task": "send", "tenant": "a"}})).await;
    jobs.add_job("send", json!({})).await;
    declaration["tasks"][0]["limits"][0]["per"] = json!(["user"]);
    let planned = jobs.post("apps/apply", json!({"declaration": declaration, "dry_run": true})).await;
    assert!(actions(&planned).contains(&"create schedule q/task=send tenant=a".to_owned()), "{planned}");
    assert!(planned["problems"][0]["detail"].as_str().unwrap().contains("do not count 1 of"), "{planned}");
}

#[tokio::test]
async fn usage_adds_up_once_when_limits_are_joined_and_split() {
    let jobs = Jobs::start(&[]).await;
    let version = |name: Option<&str>| {
        let task = |task| json!({"name": task, "queue": "q", "limits": [{"limit": 5, "per_ms": super::HOUR_MS, "name": name}]});
        json!({"app": "shop", "tasks": [task("a"), task("b")]})
    };
    for (names, added, started) in [(&[None][..], 1, 2), (&[Some("llm"), None, Some("llm")][..], 5, 3)] {
        for name in names {
            jobs.server.clock.advance(10);
            jobs.apply(&version(*name)).await;
        }
        for task in ["a", "b"].repeat(added) {
            jobs.add_job(task, json!({})).await;
        }
        assert_eq!(jobs.take("q").await.len(), started);
    }
}

#[tokio::test]
async fn an_isolated_queue_gets_all_rules_and_says_which_it_cannot_share() {
    let jobs = Jobs::start(&[]).await;
    isolate(&jobs.server.faults.node, "q").await;
    let rules = json!([{"name": "r", "key_values": {"tenant": {"any": true}}, "limit": 1}]);
    assert_eq!(jobs.apply(&json!({"rules": rules})).await["problems"][0]["kind"], "failed");
    for _ in 0..2 {
        jobs.add("a", json!({})).await;
    }
    assert_eq!(jobs.take("q").await.len(), 1);
    for (queue, problem) in [("q", Value::Null), ("other", json!("failed"))] {
        let tasks = json!([{"name": "send", "queue": queue, "limits": [{"limit": 1}]}]);
        assert_eq!(jobs.apply(&json!({"app": "shop", "tasks": tasks})).await["problems"][0]["kind"], problem);
    }
}
