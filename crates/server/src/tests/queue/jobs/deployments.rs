//! What limits and settings keep when their declarations change.

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};

use super::{HOUR_MS, Jobs};

const TASKS: [&str; 3] = ["a", "b", "c"];

/// As a task layer declares it.
fn rate(limit: u64, name: Option<&str>) -> Value {
    json!({"limit": limit, "per_ms": HOUR_MS, "name": name, "unit": name})
}

fn app(version: Option<&str>, tasks: &[(&str, Value)]) -> Value {
    let tasks: Vec<_> =
        tasks.iter().map(|(name, limit)| json!({"name": name, "queue": "q", "limits": [limit]})).collect();
    json!({"app": "shop", "version": version, "tasks": tasks})
}

impl Jobs {
    pub(super) async fn deploy(&self, declaration: Value) {
        self.server.clock.advance(10);
        self.post("apps/apply", json!({"declaration": declaration})).await;
    }

    /// Enqueues so many jobs, and returns how many start.
    async fn starts(&self, task: &str, count: usize) -> usize {
        let items = vec![json!({"key_values": {"task": task, "tenant": "t"}}); count];
        self.post("queues/q/items/batch", json!({"items": items})).await;
        self.take("q").await.len()
    }
}

#[tokio::test]
async fn a_renamed_limit_keeps_its_usage_and_the_costs_of_waiting_jobs() {
    let jobs = Jobs::start(&[]).await;
    let items = json!({"items": vec![json!({"key_values": {"task": "a"}, "costs": {"x": 100}}); 2]});
    jobs.deploy(app(None, &[("a", rate(350, Some("x")))])).await;
    jobs.post("queues/q/items/batch", items.clone()).await;
    assert_eq!(jobs.take("q").await.len(), 2);
    jobs.post("queues/q/items/batch", items).await;
    jobs.deploy(app(None, &[("a", rate(350, Some("y")))])).await;
    assert_eq!(jobs.take("q").await.len(), 1);
}

#[tokio::test]
async fn each_start_counts_once_when_limits_are_joined_split_and_rolled_back() {
    let [shared, renamed, own] = [Some("x"), Some("y"), None].map(|name| rate(10, name));
    let longer = json!({"limit": 10, "per_ms": 2 * HOUR_MS, "name": "x", "unit": "x"});
    let per_tenant = json!({"limit": 10, "per_ms": HOUR_MS, "per": ["tenant"]});
    // In the first two versions, each task starts two jobs.
    for (versions, left) in [
        ([[&shared, &own], [&shared, &own], [&shared, &shared]], 2),
        ([[&shared, &shared], [&shared, &own], [&shared, &shared]], 2),
        ([[&shared, &shared], [&own, &own], [&shared, &shared]], 2),
        ([[&own, &own], [&own, &per_tenant], [&own, &own]], 6),
        ([[&own, &own], [&shared, &shared], [&own, &own]], 6),
        ([[&own, &per_tenant], [&own, &own], [&own, &per_tenant]], 6),
        ([[&shared, &shared], [&renamed, &shared], [&renamed, &renamed]], 2),
        ([[&shared, &shared], [&longer, &shared], [&longer, &longer]], 2),
    ] {
        let jobs = Jobs::start(&[]).await;
        for (at, [a, b]) in versions.into_iter().enumerate() {
            jobs.deploy(app(None, &[("a", a.clone()), ("b", b.clone())])).await;
            if at < 2 {
                assert_eq!(jobs.starts("a", 2).await + jobs.starts("b", 2).await, 4);
            }
        }
        assert_eq!(jobs.starts("b", 20).await, left, "{versions:?}");
    }
}

#[tokio::test]
async fn a_shared_limit_holds_while_pools_rename_it_in_turn() {
    let jobs = Jobs::start(&[]).await;
    for (worker, version, task, name) in [(1, "1", "a", "x"), (2, "1", "b", "x"), (3, "2", "a", "y")] {
        jobs.register(worker, &app(Some(version), &[(task, rate(1, Some(name)))])).await;
    }
    jobs.unregister(1).await;
    assert_eq!(jobs.starts("a", 2).await + jobs.starts("b", 2).await, 1);
    jobs.register(4, &app(Some("2"), &[("b", rate(1, Some("y")))])).await;
    assert_eq!(jobs.take("q").await.len(), 0);
}

#[tokio::test]
async fn a_canary_with_the_same_label_is_no_pool() {
    let jobs = Jobs::start(&[]).await;
    jobs.register(1, &app(Some("latest"), &[("a", rate(1, None))])).await;
    jobs.register(2, &app(Some("latest"), &[("a", rate(9, None)), ("b", rate(9, None))])).await;
    jobs.unregister(2).await;
    assert_eq!(jobs.starts("a", 9).await, 1);
}

#[tokio::test]
async fn a_refund_follows_its_start_to_the_renamed_limit() {
    let (jobs, item) = (Jobs::start(&[]).await, json!({"key_values": {"task": "a"}, "costs": {"x": 9}}));
    jobs.deploy(app(None, &[("a", rate(10, Some("x")))])).await;
    jobs.post("queues/q/items", item).await;
    let job = jobs.next("q").await;
    for name in ["y", "z"] {
        jobs.deploy(app(None, &[("a", rate(10, Some(name)))])).await;
    }
    let ack = json!({"item": job["item"], "lease_token": job["lease_token"], "action": "ack", "used": {"x": 2}});
    jobs.post("queues/q/settle", json!({"items": [ack]})).await;
    assert_eq!(jobs.starts("a", 20).await, 8);
}

#[tokio::test]
async fn a_job_that_a_limit_has_not_counted_refunds_nothing() {
    let (shared, own, none) = (rate(2, Some("x")), rate(2, None), json!({"limit": 9}));
    // The limit of the other task is replaced, or the job's own task joins it.
    for [a, b] in [[&own, &none], [&shared, &shared]] {
        let jobs = Jobs::start(&[]).await;
        jobs.deploy(app(None, &[("a", shared.clone()), ("b", none.clone())])).await;
        jobs.add_job("b", json!({})).await;
        let uncounted = jobs.next("q").await;
        assert_eq!(jobs.starts("a", 2).await, 2);
        jobs.deploy(app(None, &[("a", a.clone()), ("b", b.clone())])).await;
        jobs.settle(&uncounted, json!({"action": "release", "unstarted": true})).await;
        jobs.add_job("a", json!({})).await;
        let started = jobs.take("q").await;
        assert_eq!(started.len(), usize::from(b == &none), "{started:?}");
    }
}

#[tokio::test]
async fn a_window_that_two_apps_change_in_turn_keeps_its_usage() {
    let (jobs, mut started) = (Jobs::start(&[]).await, 0);
    for (app, hours) in [("one", 1), ("other", 1), ("other", 2), ("one", 2)] {
        let rule = json!({"name": "r", "key_values": {"task": "a"}, "limit": 4, "per_ms": hours * HOUR_MS});
        jobs.deploy(json!({"app": app, "rules": [rule]})).await;
        started += jobs.starts("a", 4).await;
    }
    assert_eq!(started, 4);
}

#[tokio::test]
async fn an_override_keeps_its_date_and_holds_back_no_new_rule() {
    let (jobs, any) = (Jobs::start(&[]).await, json!({"any": true}));
    let app = |keys, each, limit| json!({"app": "shop", "rules": [{"name": "r", "key_values": keys, "limit": limit, "each": each}]});
    jobs.deploy(app(json!({"tenant": any}), "month", 9)).await;
    let vip = json!({"name": "vip", "key_values": {"tenant": "vip"}, "limit": 99, "anchor_date": "2026-01-15"});
    jobs.post("limiter/rules/r/overrides", vip).await;
    for each in ["day", "month"] {
        jobs.deploy(app(json!({"tenant": any}), each, 9)).await;
    }
    assert_eq!(jobs.get("limiter/rules/r/overrides/vip").await["anchor_date"], "2026-01-15");
    jobs.deploy(app(json!({"tenant": any, "task": any}), "month", 2)).await;
    assert_eq!(jobs.starts("a", 9).await, 2);
}

#[tokio::test]
async fn a_rollback_knows_what_has_left_a_shorter_window() {
    let jobs = Jobs::start(&[]).await;
    for (per_ms, started) in [(HOUR_MS, 4), (1000, 4), (HOUR_MS, 2)] {
        jobs.deploy(app(None, &[("a", json!({"limit": 10, "per_ms": per_ms}))])).await;
        assert_eq!(jobs.starts("a", 4).await, started);
        jobs.server.clock.advance(5000);
    }
}

#[tokio::test]
async fn a_task_that_changes_its_shared_limit_brings_no_usage_of_others() {
    let jobs = Jobs::start(&[]).await;
    for (name, task) in [("x", "b"), ("y", "c")] {
        jobs.deploy(app(None, &[("a", name), ("b", "x"), ("c", "y")].map(|(task, name)| (task, rate(10, Some(name))))))
            .await;
        assert_eq!(jobs.starts(task, 9).await, 9);
    }
}

#[tokio::test]
async fn a_merge_does_not_spread_what_an_operator_has_set_for_one_task() {
    let jobs = Jobs::start(&[]).await;
    let version = |name| app(None, &[("a", rate(3, name)), ("b", rate(3, name))]);
    jobs.deploy(version(None)).await;
    let keys = json!({"_willow_queue_name": "q", "task": "a", "tenant": "t"});
    let path = format!("limiter/rules/q.a.rate-{HOUR_MS}ms/overrides");
    jobs.post(&path, json!({"name": "vip", "key_values": keys, "limit": 7})).await;
    jobs.deploy(version(Some("x"))).await;
    jobs.deploy(version(None)).await;
    assert_eq!([jobs.starts("a", 9).await, jobs.starts("b", 9).await], [7, 3]);
}

#[tokio::test]
async fn a_rule_keeps_its_usage_when_its_name_and_its_keys_change_at_once() {
    let (jobs, any) = (Jobs::start(&[]).await, json!({"any": true}));
    let rule = |name, keys| json!({"app": "shop", "rules": [{"name": name, "key_values": keys, "limit": 3, "per_ms": HOUR_MS}]});
    let of_task = app(None, &[("a", json!({"limit": 3, "per_ms": HOUR_MS, "per": ["tenant"]}))]);
    for (version, started) in
        [(rule("r", json!({"task": "a", "tenant": any})), 3), (of_task, 0), (rule("z", json!({"tenant": any})), 0)]
    {
        jobs.deploy(version).await;
        assert_eq!(jobs.starts("a", 4).await, started);
    }
}

#[tokio::test]
async fn all_shared_limits_can_be_replaced_at_once() {
    let (jobs, names) = (Jobs::start(&[]).await, Vec::from_iter((0..64).map(|n| format!("t{n}"))));
    for hours in [3, 2, 1] {
        let limit = |name| json!({"limit": hours, "per_ms": hours * HOUR_MS, "name": name});
        jobs.deploy(app(None, &Vec::from_iter(names.iter().map(|name| (&**name, limit(name)))))).await;
        let is_replaced = |page: &Value| {
            jobs.server.clock.advance(50);
            let rules = page["items"].as_array().unwrap();
            rules.len() == names.len() && rules.iter().all(|it| it["limit"] == hours)
        };
        jobs.until("limiter/rules/query", json!({"limit": 200}), is_replaced).await;
    }
}

#[tokio::test]
async fn a_stopped_pool_does_not_overrule_live_workers() {
    let jobs = Jobs::start(&[]).await;
    for (worker, version, own, limit) in [(1, "1", "a", 1), (2, "1", "b", 1), (3, "2", "b", 9)] {
        jobs.register(worker, &app(Some(version), &[(own, rate(9, None)), ("both", rate(limit, None))])).await;
    }
    jobs.unregister(2).await;
    jobs.unregister(3).await;
    assert_eq!(jobs.starts("both", 9).await, 1);
}

#[tokio::test]
async fn a_rename_reports_what_an_operator_has_set_for_the_old_name() {
    let jobs = Jobs::start(&[]).await;
    jobs.post("limiter/rules", json!({"name": "mine", "key_values": {"task": "a"}, "limit": 1})).await;
    let declaration = json!({"declaration": {"tasks": [{"name": "b", "queue": "q", "aliases": ["a"]}]}});
    for (task, problems) in [("a", 2), ("b", 1)] {
        jobs.post("queues/q/pause", json!({"query": {"where": {"task": {"eq": task}}}})).await;
        let reply = jobs.post("apps/apply", declaration.clone()).await;
        assert_eq!(reply.to_string().matches("is now called b").count(), problems, "{reply}");
    }
}

#[tokio::test]
async fn a_move_reports_what_an_operator_has_set_in_the_old_queue() {
    let in_queue = |queue| json!({"declaration": {"app": "shop", "tasks": [{"name": "a", "queue": queue}]}});
    let rule = json!({"name": "mine", "key_values": {"_willow_queue_name": "q", "task": "a"}, "limit": 1});
    let pause = |key: &str| ("queues/q/pause", json!({"query": {"where": {key: {"eq": "a"}}}}));
    for ((path, body), reports) in
        [(("limiter/rules", rule), [1, 1]), (pause("task"), [1, 1]), (pause("tenant"), [1, 0])]
    {
        let jobs = Jobs::start(&[]).await;
        jobs.post("apps/apply", in_queue("q")).await;
        jobs.post(path, body).await;
        for expected in reports {
            let reply = jobs.post("apps/apply", in_queue("other")).await;
            assert_eq!(reply.to_string().matches("is now in the queue other").count(), expected, "{reply}");
        }
    }
}

#[tokio::test]
async fn a_changed_window_and_its_rollback_give_no_new_burst() {
    let jobs = Jobs::start(&[]).await;
    for (hours, starts) in [(1, 6), (24, 4), (1, 0)] {
        let limit = json!({"limit": 60 * hours, "per_ms": hours * HOUR_MS, "pace": true, "burst": 10});
        jobs.deploy(app(None, &[("a", limit)])).await;
        assert_eq!(jobs.starts("a", 6).await, starts, "in {hours} hours");
    }
}

#[tokio::test]
async fn tasks_that_move_between_limits_at_random_count_each_start_once() {
    for seed in 0..12 {
        let (jobs, mut rng, mut started) = (Jobs::start(&[]).await, StdRng::seed_from_u64(seed), [0; 3]);
        let version = |names: [Option<&str>; 3]| app(None, &[0, 1, 2].map(|at| (TASKS[at], rate(40, names[at]))));
        for _ in 0..6 {
            jobs.deploy(version([(); 3].map(|()| *[None, Some("x"), Some("y")].choose(&mut rng).unwrap()))).await;
            let at = rng.random_range(0..3);
            started[at] += jobs.starts(TASKS[at], 3).await;
        }
        let (name, used) = if seed % 2 == 0 { (Some("x"), 18) } else { (None, started[0]) };
        jobs.deploy(version([name; 3])).await;
        assert_eq!(jobs.starts("a", 40).await, 40 - used, "seed {seed}");
    }
}

#[tokio::test]
async fn a_rollback_takes_out_what_a_task_has_brought_into_a_shared_limit() {
    let jobs = Jobs::start(&[]).await;
    for (name, task, count, started) in
        [(None, "a", 7, 7), (Some("x"), "a", 1, 1), (None, "b", 20, 9), (None, "a", 20, 2)]
    {
        jobs.deploy(app(None, &[("a", rate(10, name)), ("b", rate(10, Some("x")))])).await;
        assert_eq!(jobs.starts(task, count).await, started);
    }
}

#[tokio::test]
async fn a_refund_reaches_the_part_of_its_task() {
    let (jobs, item) = (Jobs::start(&[]).await, json!({"key_values": {"task": "a"}, "costs": {"tokens": 7}}));
    let tokens = |name: Option<&str>| json!({"limit": 10, "per_ms": HOUR_MS, "name": name, "unit": "tokens"});
    let version = |name| app(None, &[("a", tokens(name)), ("b", tokens(name))]);
    jobs.deploy(version(Some("x"))).await;
    jobs.post("queues/q/items", item).await;
    let job = jobs.next("q").await;
    jobs.post("queues/q/items", json!({"key_values": {"task": "b"}, "costs": {"tokens": 3}})).await;
    jobs.next("q").await;
    jobs.deploy(version(Some("y"))).await;
    jobs.settle(&job, json!({"action": "ack", "used": {"tokens": 2}})).await;
    for (name, expected) in [(Some("y"), &[5][..]), (None, &[2, 3])] {
        jobs.deploy(version(name)).await;
        let page = jobs.post("limiter/buckets/query", json!({})).await;
        let mut used = Vec::from_iter(page["items"].as_array().unwrap().iter().filter_map(|it| it["used"].as_u64()));
        used.sort_unstable();
        assert_eq!(used, expected, "{page}");
    }
}

#[tokio::test]
async fn a_rollback_removes_the_copies_of_overrides() {
    for other in [Some("x"), None] {
        let jobs = Jobs::start(&[]).await;
        let version = |a, b| app(None, &[("a", rate(3, a)), ("b", rate(3, b))]);
        jobs.deploy(version(Some("x"), Some("x"))).await;
        let keys = json!({"_willow_queue_name": {"any": true}, "tenant": "t"});
        let path = format!("limiter/rules/x.rate-{HOUR_MS}ms/overrides");
        jobs.post(&path, json!({"name": "block", "key_values": keys, "limit": 0})).await;
        jobs.deploy(version(None, other)).await;
        assert_eq!(jobs.starts("a", 1).await, 0);
        jobs.deploy(version(Some("x"), Some("x"))).await;
        let rules = jobs.post("limiter/rules/query", json!({})).await;
        assert!(rules["items"][0]["overrides"] == 1 && rules["items"][1].is_null(), "{rules}");
    }
}

#[tokio::test]
async fn a_report_reaches_a_limit_that_was_left_or_replaced_meanwhile() {
    let tokens = |hours, name: Option<&str>| json!({"limit": 10, "per_ms": hours * HOUR_MS, "per": ["tenant"], "name": name, "unit": "tokens"});
    let (own, shared, none) = (tokens(1, None), tokens(1, Some("x")), json!({"limit": 99}));
    for (versions, moves) in [
        ([&own, &none, &own], false),
        ([&shared, &own, &shared], false),
        ([&own, &tokens(2, None), &tokens(2, None)], true),
    ] {
        for cost in [1, 9] {
            let mut jobs = Jobs::start(&[]).await;
            jobs.server.enter_shop().await;
            let [first, second, last] = versions.map(|limit| {
                app(None, &[("a", limit.clone()), ("b", if *limit == none { &none } else { &shared }.clone())])
            });
            jobs.deploy(first).await;
            jobs.post("queues/q/items", json!({"key_values": {"task": "a", "tenant": "t"}, "costs": {"tokens": cost}}))
                .await;
            let job = jobs.next("q").await;
            jobs.deploy(second).await;
            if moves {
                jobs.server.partition("tenant", 2).await;
            }
            jobs.settle(&job, json!({"action": "ack", "used": {"tokens": 6}})).await;
            jobs.deploy(last).await;
            let page = jobs.post("limiter/buckets/query", json!({})).await;
            assert_eq!(page["items"][0]["used"], 6, "{versions:?}: {page}");
        }
    }
}

#[tokio::test]
async fn a_budget_that_gets_a_name_beside_a_new_limit_keeps_its_usage() {
    let jobs = Jobs::start(&[]).await;
    for (limits, started) in
        [(json!([rate(10, None)]), 6), (json!([{"limit": 20, "per_ms": 1000}, rate(10, Some("x"))]), 4)]
    {
        jobs.deploy(json!({"tasks": [{"name": "a", "queue": "q", "limits": limits}]})).await;
        assert_eq!(jobs.starts("a", 6).await, started);
    }
}

#[tokio::test]
async fn a_task_brings_no_usage_of_another_service() {
    let jobs = Jobs::start(&[]).await;
    for (limit, task) in [(rate(50, Some("local")), "a"), (rate(10, Some("x")), "b")] {
        jobs.deploy(app(None, &[("a", limit), ("b", rate(10, Some("x")))])).await;
        assert_eq!(jobs.starts(task, 9).await, 9);
    }
}

#[tokio::test]
async fn a_removed_limit_that_returns_with_a_name_has_its_usage() {
    for between in [&[("a", json!({"limit": 99}))][..], &[("b", json!({"limit": 99}))]] {
        let jobs = Jobs::start(&[]).await;
        jobs.deploy(app(None, &[("a", rate(5, None))])).await;
        assert_eq!(jobs.starts("a", 3).await, 3);
        jobs.deploy(app(None, between)).await;
        jobs.deploy(app(None, &[("a", rate(5, Some("x")))])).await;
        assert_eq!(jobs.starts("a", 9).await, 2, "{between:?}");
    }
}

#[tokio::test]
async fn a_renamed_unit_keeps_its_usage_and_the_costs_of_waiting_jobs() {
    for name in [None, Some("x")] {
        let jobs = Jobs::start(&[]).await;
        let version = |unit| app(None, &[("a", json!({"limit": 350, "per_ms": HOUR_MS, "name": name, "unit": unit}))]);
        let items = json!({"items": vec![json!({"key_values": {"task": "a"}, "costs": {"tok": 100}}); 2]});
        jobs.deploy(version("tok")).await;
        jobs.post("queues/q/items/batch", items.clone()).await;
        assert_eq!(jobs.take("q").await.len(), 2);
        jobs.post("queues/q/items/batch", items).await;
        jobs.deploy(version("tokens")).await;
        assert_eq!(jobs.take("q").await.len(), 1, "{name:?}");
    }
}

#[tokio::test]
async fn a_backlog_leaves_a_shared_limit_with_its_task_and_returns_with_it() {
    // The jobs wait for the limit, or cost more than it allows at all.
    for (unit, cost, at_first) in [("x", 2, 1), ("tokens", 2, 1), ("x", 4, 0), ("tokens", 4, 0)] {
        let jobs = Jobs::start(&[]).await;
        let shared = json!({"limit": 3, "per_ms": HOUR_MS, "name": "x", "unit": unit});
        let version = |limit: &Value| app(None, &[("a", limit.clone()), ("b", shared.clone())]);
        jobs.deploy(version(&shared)).await;
        let items = vec![json!({"key_values": {"task": "a"}, "costs": {unit: cost}}); 5];
        jobs.post("queues/q/items/batch", json!({"items": items})).await;
        assert_eq!(jobs.take("q").await.len(), at_first);
        let worker = jobs.post("queues/q/dequeue", json!({"max_items": 2, "wait_ms": HOUR_MS}));
        let deployment = async {
            jobs.until("queues/q/consumers/query", json!({}), |page| page["items"][0].is_object()).await;
            jobs.deploy(version(&json!({"limit": 99}))).await;
        };
        let (reply, ()) = tokio::join!(worker, deployment);
        assert_eq!(reply["items"][0]["costs"], json!({unit: cost}));
        jobs.deploy(version(&shared)).await;
        assert_eq!(jobs.take("q").await.len(), 0, "{unit} {cost}");
    }
}

#[tokio::test]
async fn an_override_still_limits_the_tasks_of_a_removed_shared_limit() {
    let jobs = Jobs::start(&[]).await;
    let version = |limit: Value| app(None, &[("a", limit.clone()), ("b", limit)]);
    jobs.deploy(version(rate(9, Some("x")))).await;
    let (rule, keys) = (format!("x.rate-{HOUR_MS}ms"), json!({"_willow_queue_name": {"any": true}, "tenant": "t"}));
    jobs.post(&format!("limiter/rules/{rule}/overrides"), json!({"name": "slow", "key_values": keys, "limit": 2}))
        .await;
    for limit in [98, 99] {
        jobs.deploy(version(json!({"limit": limit}))).await;
    }
    assert_eq!(jobs.starts("a", 3).await + jobs.starts("b", 3).await, 2);
    jobs.post("apps/shop/reset", json!({"rule": rule})).await;
    assert_eq!(jobs.take("q").await.len(), 4);
}

#[tokio::test]
async fn a_dry_run_sees_a_task_join_and_leave_a_shared_limit() {
    let jobs = Jobs::start(&[]).await;
    let version = |name| app(None, &[("a", rate(3, Some("x"))), ("b", rate(3, Some("y"))), ("c", rate(3, Some(name)))]);
    jobs.deploy(version("x")).await;
    let reply = jobs.post("apps/apply", json!({"declaration": version("y"), "dry_run": true})).await;
    let change = json!({"kind": "task", "name": "q/c", "action": "update", "before": "shares x", "after": "shares y"});
    assert_eq!(reply["changes"], json!([change]));
}

#[tokio::test]
async fn overrides_follow_a_task_out_of_the_limit_of_another_app() {
    for name in [None, Some("y")] {
        let jobs = Jobs::start(&[]).await;
        jobs.deploy(json!({"app": "crm", "tasks": [{"name": "b", "queue": "q", "limits": [rate(9, Some("x"))]}]}))
            .await;
        jobs.deploy(app(None, &[("a", rate(9, Some("x")))])).await;
        let keys = json!({"_willow_queue_name": {"any": true}, "tenant": "t"});
        let path = format!("limiter/rules/x.rate-{HOUR_MS}ms/overrides");
        jobs.post(&path, json!({"name": "slow", "key_values": keys, "limit": 2})).await;
        jobs.deploy(app(None, &[("a", rate(9, name))])).await;
        assert_eq!([jobs.starts("a", 9).await, jobs.starts("b", 9).await], [2, 2], "{name:?}");
    }
}

#[tokio::test]
async fn pools_rename_and_lower_a_shared_limit_in_any_order() {
    for order in [["a", "b"], ["b", "a"]] {
        let jobs = Jobs::start(&[]).await;
        for (version, limit, name, started) in [("1", 10, "x", 8), ("2", 9, "y", 1)] {
            for task in order {
                let mut pool = app(Some(version), &[(task, rate(limit, Some(name)))]);
                pool["pool"] = json!(task);
                jobs.deploy(pool).await;
            }
            assert_eq!(jobs.starts("a", 8).await, started, "{order:?}");
        }
    }
}

#[tokio::test]
async fn a_rollback_keeps_the_reset_of_a_budget() {
    let version = |hours, name: Option<&str>| {
        app(None, &[("a", json!({"limit": 3, "per_ms": hours * HOUR_MS, "per": ["tenant"], "name": name}))])
    };
    let of_task =
        json!({"key_values": {"_willow_queue_name": "q", "task": "a", "tenant": "t"}, "amount": 0, "only_begun": true});
    let shared =
        json!({"key_values": {"_willow_queue_name": "q", "tenant": "t"}, "amount": 0, "only_begun": true, "unit": "x"});
    for (name, reset) in [(None, of_task), (Some("x"), shared)] {
        let jobs = Jobs::start(&[]).await;
        jobs.deploy(version(1, None)).await;
        assert_eq!(jobs.starts("a", 3).await, 3);
        jobs.deploy(version(2, name)).await;
        jobs.deploy(version(3, name)).await;
        jobs.server.put("/v1/limiter/counters", &reset).await.ok(200);
        assert_eq!(jobs.starts("a", 1).await, 1);
        jobs.deploy(version(1, None)).await;
        assert_eq!(jobs.starts("a", 3).await, 2, "{name:?}");
    }
}

#[tokio::test]
async fn a_rollback_knows_what_has_started_with_fewer_keys_under_another_name() {
    let limit = |per: &[&str], name: Option<&str>| json!({"limit": 10, "per_ms": HOUR_MS, "per": per, "name": name});
    let renamed =
        json!({"app": "shop", "tasks": [{"name": "b", "queue": "q", "aliases": ["a"], "limits": [limit(&[], None)]}]});
    for (name, second, task) in [(None, renamed, "b"), (Some("x"), app(None, &[("a", limit(&[], Some("y")))]), "a")] {
        let (jobs, first) = (Jobs::start(&[]).await, app(None, &[("a", limit(&["tenant"], name))]));
        for (version, task, count, started) in [(&first, "a", 2, 2), (&second, task, 5, 5), (&first, "a", 9, 3)] {
            jobs.deploy(version.clone()).await;
            assert_eq!(jobs.starts(task, count).await, started, "{name:?}");
            assert!(jobs.post("limiter/rules/query", json!({})).await["items"][1].is_null());
        }
    }
}

#[tokio::test]
async fn a_shared_limit_and_a_wider_rule_keep_each_others_usage() {
    let shared = app(None, &[("a", json!({"limit": 5, "per_ms": HOUR_MS, "per": ["tenant"], "name": "x"}))]);
    let rule = json!({"name": "r", "key_values": {"tenant": {"any": true}}, "limit": 5, "per_ms": HOUR_MS});
    let wider = json!({"app": "shop", "rules": [rule]});
    for versions in [[&shared, &wider], [&wider, &shared]] {
        let jobs = Jobs::start(&[]).await;
        for (version, started) in versions.into_iter().zip([3, 2]) {
            jobs.deploy(version.clone()).await;
            assert_eq!(jobs.starts("a", 3).await, started, "{versions:?}");
        }
    }
}

#[tokio::test]
async fn a_shared_limit_holds_while_pools_change_its_name_and_its_terms_in_turn() {
    for (limit, hours) in [(4, 2), (3, 1)] {
        let jobs = Jobs::start(&[]).await;
        let new = json!({"limit": limit, "per_ms": hours * HOUR_MS, "name": "y", "unit": "y"});
        let mut started = 0;
        for (version, task, limit) in
            [("1", "a", rate(4, Some("x"))), ("1", "b", rate(4, Some("x"))), ("2", "a", new.clone()), ("2", "b", new)]
        {
            let mut pool = app(Some(version), &[(task, limit)]);
            pool["pool"] = json!(task);
            jobs.deploy(pool).await;
            started += jobs.starts(task, 2).await;
        }
        assert_eq!(started, 4, "{limit} in {hours} hours");
    }
}

#[tokio::test]
async fn a_task_that_moves_keeps_its_usage_when_another_takes_its_first_name() {
    let jobs = Jobs::start(&[]).await;
    let task = |name, queue, aliases: &[&str]| json!({"name": name, "queue": queue, "aliases": aliases, "limits": [rate(3, None)]});
    for tasks in [task("x", "other", &[]), task("z", "other", &["x"]), task("z", "other", &[])] {
        jobs.deploy(json!({"app": "shop", "tasks": [tasks]})).await;
    }
    jobs.post("queues/other/items/batch", json!({"items": vec![json!({"key_values": {"task": "z"}}); 3]})).await;
    assert_eq!(jobs.take("other").await.len(), 3);
    jobs.deploy(json!({"app": "shop", "tasks": [task("x", "other", &[]), task("z", "q", &[])]})).await;
    assert_eq!(jobs.starts("z", 3).await, 0);
}

#[tokio::test]
async fn an_operators_queue_setting_outlives_a_version_that_omits_or_repeats_it() {
    let jobs = Jobs::start(&[]).await;
    let version = |ms: Option<u64>| json!({"app": "shop", "queues": [{"name": "q", "keep_results_ms": ms}]});
    jobs.deploy(version(Some(2000))).await;
    jobs.server.call(http::Method::PATCH, "/v1/queues/q", &json!({"keep_results_ms": HOUR_MS})).await.ok(200);
    for ms in [None, None, Some(2000), Some(HOUR_MS), None, Some(HOUR_MS), Some(2000)] {
        jobs.deploy(version(ms)).await;
        assert_eq!(jobs.get("queues/q").await["keep_results_ms"], HOUR_MS);
    }
    jobs.post("apps/shop/reset", json!({})).await;
    assert_eq!(jobs.get("queues/q").await["keep_results_ms"], 2000);
}
