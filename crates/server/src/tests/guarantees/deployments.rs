//! Edits, rollbacks, pools of workers and moves. Each version of the app spells the same limits in its own way.

use std::sync::Arc;

use serde_json::{Value, json};

use super::{
    jobs::{lease_of, of_ledger},
    ledger::{BUDGET, DECLARED_TASKS, OVERRIDE},
    lines,
    outsiders::RULE_NAMES,
    run::{DAY_MS, Placement, QUEUES, Run, TENANTS, list, query_of, with},
};

/// How long workers wait for jobs that a change might let through.
const WAIT_MS: u64 = 5000;

#[derive(Default)]
pub(super) struct Deployments {
    /// Whether each task has workers of its own, which declare only that task.
    has_pools: bool,
    /// Whether these name their pools.
    names_pools: bool,
    /// Whether the limits are rules of the file, and not limits of the tasks.
    has_rules: bool,
    versions: Vec<u64>,
    /// The path of the worker in each slot.
    workers: [Option<String>; 4],
    first_due_minute: u64,
}

impl Deployments {
    /// Each ternary digit of the version chooses one spelling.
    fn declaration(&self, version: u64, pool: usize) -> Value {
        let [slots, budget, window, renaming] = [1, 3, 9, 27].map(|digit| version / digit % 3);
        let (mut tasks, mut rules, mut schedules) = (Vec::new(), Vec::new(), Vec::new());
        for at in (0..2).filter(|at| !self.has_pools || *at == pool) {
            let (task, queue, mut limits) = (DECLARED_TASKS[at], QUEUES[at], Vec::new());
            let rate = ("budget", budget, json!({"limit": BUDGET, "per_ms": (1 + window) * DAY_MS}));
            for (kind, form, mut limit) in [("slots", slots, json!({"limit": 1})), rate].into_iter().take(1 + at) {
                if self.has_rules || form > 0 {
                    limit["name"] = json!(format!("{task}-{kind}-{form}"));
                }
                if self.has_rules {
                    // The queue of `bill` has no other task.
                    let task =
                        if (task, kind, renaming) == ("bill", "slots", 1) { json!({}) } else { json!({"task": task}) };
                    limit["key_values"] = with(task, json!({"_willow_queue_name": queue, "tenant": {"any": true}}));
                    rules.push(limit);
                } else {
                    // The task layers name the unit after the limit.
                    let unit = limit["name"].clone();
                    limits.push(with(limit, json!({"per": ["tenant"], "unit": unit})));
                }
            }
            let names = if renaming == 2 {
                json!({"name": format!("re{task}"), "aliases": [task]})
            } else {
                json!({"name": task})
            };
            tasks.push(with(names, json!({"queue": queue, "limits": limits, "fields": ["n"]})));
            schedules.extend((at == 0).then(|| {
                let item = json!({"key_values": {"tenant": TENANTS[0], "region": "eu", "task": "tick"}, "data": slots});
                json!({"queue": queue, "cron": ["* * * * *"], "if_missed": "add_each", "if_overlapping": "enqueue", "item": item})
            }));
        }
        tasks.push(json!({"name": "in-all-pools", "queue": "qc"}));
        let (version, pool) = (version.to_string(), self.names_pools.then_some(DECLARED_TASKS[pool]));
        json!({"app": "shop", "version": version, "pool": pool, "tasks": tasks, "rules": rules, "schedules": schedules})
    }
}

impl Run {
    /// In a large state, so many jobs run that a new rule needs several log entries to count them.
    pub(super) async fn deploy_first(&mut self, is_large: bool) {
        (self.deployments.has_pools, self.deployments.has_rules) = (self.below(2) == 0, self.below(3) == 0);
        self.deployments.names_pools = self.deployments.has_pools && self.below(2) == 0;
        self.deployments.versions.push(0);
        for slot in 0..2 {
            self.start_worker(slot, 0).await;
        }
        self.await_declarations().await;
        let rule = if self.deployments.has_rules {
            "bill-budget-0".into()
        } else {
            format!("qb.bill.rate-{DAY_MS}ms.per-tenant")
        };
        let keys = json!({"_willow_queue_name": "qb", "task": "bill", "tenant": TENANTS[2]});
        self.must(
            &format!("limiter/rules/{rule}/overrides"),
            json!({"name": "vip", "key_values": keys, "limit": OVERRIDE}),
        )
        .await;
        self.deployments.first_due_minute = self.next_due_minute().await;
        for part in (0..3).filter(|_| is_large) {
            let item = |n| json!({"key_values": {"tenant": format!("{part}x{n}"), "region": "eu", "task": "bill"}});
            let call = json!({"items": Vec::from_iter((0..400).map(item))});
            self.call_as(None, "queues/qb/items/batch", &call).await.unwrap();
            while self.must("queues/qb/dequeue", json!({"max_items": 400})).await["items"] != json!([]) {}
        }
    }

    async fn start_worker(&mut self, slot: usize, version: u64) {
        let path = format!("workers/0190163d-8694-739b-aea5-{:012x}", self.next_number());
        let declaration = self.deployments.declaration(version, slot % 2);
        let worker = json!({"name": "w", "slots": 1, "tasks": [], "lease_ms": 600_000, "declaration": declaration});
        self.must(&format!("PUT {path}"), worker).await;
        self.deployments.workers[slot] = Some(path);
    }

    async fn stop_worker(&mut self, slot: usize) {
        let Some(path) = self.deployments.workers[slot].take() else { return };
        if self.below(2) == 0 {
            self.must(&format!("DELETE {path}"), Value::Null).await;
        } else {
            self.must(&format!("PUT {path}"), json!({"name": "w", "slots": 1, "tasks": [], "lease_ms": 1000})).await;
            self.pass(1100);
            let id = path.trim_start_matches("workers/");
            self.until("a crashed worker stays", "GET workers", Value::Null, |all| !all.to_string().contains(id)).await;
        }
        let schedules = self.must("queues/qa/schedules/query", json!("task = \"tick\"")).await;
        self.checks.ensure(lines::SCHEDULE, schedules["items"] != json!([]), &"a worker has taken it along");
    }

    /// Waits until the server has what is declared, whatever the history was.
    pub(super) async fn await_declarations(&mut self) {
        let is_settled = |view: &Value| {
            // An outsider's rule names no queue, so it cannot hold across isolated ones. And it may have taken a name first.
            let has_foreign_rule = list(&view["apps"]).iter().any(|app| app["name"] == "outsider-rules");
            let is_of_outsider = |problem: &Value| {
                let text = problem.to_string();
                let is_of_rule = |name: &&str| {
                    text.contains(&format!("the limit {name} does not hold across"))
                        || text
                            .contains(&format!("the rule {name}, but a rule that counts something else has this name"))
                };
                problem["kind"] == "unauthorized"
                    || text.contains("outsider")
                    || has_foreign_rule && RULE_NAMES.iter().any(is_of_rule)
            };
            view["pending"] == json!([]) && list(&view["problems"]).iter().all(is_of_outsider)
        };
        self.until("the state differs from the files", "GET apps", Value::Null, is_settled).await;
    }

    /// Makes a change while workers wait for each job that it lets through.
    async fn beside_workers(&mut self, change: impl AsyncFnOnce(&mut Self)) {
        let mut waiting = Vec::new();
        for queue in &QUEUES[..2] {
            self.take(queue).await;
            let request =
                json!({"query": of_ledger(&DECLARED_TASKS), "max_items": 20, "wait_ms": WAIT_MS, "version": "1"});
            waiting.push(self.begin(None, &format!("queues/{queue}/dequeue"), &request));
        }
        // A rollback tells the starts before a change from those after it by their times.
        self.pass(10);
        Box::pin(change(self)).await;
        self.pass(WAIT_MS);
        for call in waiting {
            let reply = self.answer(call).await.unwrap();
            self.receive(&reply);
        }
    }

    pub(super) async fn deploy(&mut self) {
        let version =
            if self.below(3) == 0 { self.any(&self.deployments.versions.clone()) } else { self.below(81) as u64 };
        self.deployments.versions.push(version);
        self.beside_workers(async |run| {
            let slot = run.below(4);
            run.stop_worker(slot).await;
            if run.deployments.has_pools == run.deployments.names_pools && run.below(2) == 0 {
                let request = json!({"declaration": run.deployments.declaration(version, slot % 2)});
                if run.must("apps/apply", request.clone()).await["problems"] == json!([]) {
                    let again = run.must("apps/apply", with(request, json!({"dry_run": true}))).await;
                    run.checks.ensure(lines::DECLARED, again["changes"] == json!([]), &again);
                }
            } else if run.below(4) > 0 {
                run.start_worker(slot, version).await;
            }
        })
        .await;
    }

    /// One job of a tenant runs, and a worker waits for the next one, while the rule that allows only one is replaced twice.
    pub(super) async fn probe_replaced_rule(&mut self) {
        let item = json!({"key_values": {"tenant": "replaced", "region": "eu", "task": "bill"}});
        let request = json!({"query": query_of(&item["key_values"]), "version": "1"});
        self.must("queues/qb/items/batch", json!({"items": [item, item]})).await;
        let worker = with(request.clone(), json!({"wait_ms": DAY_MS / 2}));
        // It stays out of the history, because an outsider who repeats it would wait.
        let first = self.call_as(None, "queues/qb/dequeue", &worker).await.unwrap();
        let second = self.begin(None, "queues/qb/dequeue", &worker);
        let (is_listed, consumers) =
            (|page: &Value| page.to_string().contains("replaced"), "queues/qb/consumers/query");
        self.until("the worker does not wait", consumers, json!({}), is_listed).await;
        // Both the limit of a task and the rule of a file count something else in each of these versions.
        for version in [1 + 27, 2] {
            // See `beside_workers`.
            self.pass(10);
            self.deployments.versions.push(version);
            for slot in 0..4 {
                self.stop_worker(slot).await;
            }
            for slot in 0..2 {
                self.start_worker(slot, version).await;
            }
            self.await_declarations().await;
        }
        let running = self.must("queues/qb/jobs/query", request["query"].clone()).await;
        let count = list(&running["items"]).iter().filter(|job| job["state"] == "in_flight").count();
        self.checks.ensure(lines::DECLARED, count == 1, &running);
        self.must("queues/qb/items/ack", json!({"items": [lease_of(&first["items"][0])]})).await;
        let second = self.answer(second).await.unwrap();
        self.must("queues/qb/items/ack", json!({"items": [lease_of(&second["items"][0])]})).await;
    }

    pub(super) async fn change_placement(&mut self) {
        self.move_and(async |_| {}).await;
    }

    /// `check` runs when the move is over, and before time jumps ahead.
    async fn move_and(&mut self, check: impl AsyncFnOnce(&mut Self)) {
        let keys = json!({"tenant": TENANTS[0], "region": "eu", "task": "bill"});
        let (call, body) = match (self.placement, self.moves) {
            (Placement::IsolatedSpace, 0) => ("spaces/shop/isolate", json!({})),
            (Placement::IsolatedQueues, 0) => ("queues/qb/isolate", json!({"copy_rules": true})),
            (Placement::IsolatedQueues, 1) => ("queues/qa/isolate", json!({"copy_rules": true})),
            (Placement::PartitionedBy(key), 0 | 3) => {
                ("PUT partitions", json!({"key": key, "partitions": 2 + self.moves / 3}))
            }
            (Placement::PartitionedBy(key), 1) => ("partitions/isolate", json!({"key_values": {key: keys[key]}})),
            (Placement::PartitionedBy(key), 2) => ("partitions/rejoin", json!({"key_values": {key: keys[key]}})),
            _ => return check(self).await,
        };
        self.moves += 1;
        self.beside_workers(async |run| {
            run.must(call, body).await;
            let rests = |space: &Value| space["moving_to"].is_null() && space["scaling"].is_null();
            run.until("a move does not end", "GET spaces", Value::Null, |all| list(&all["spaces"]).iter().all(rests))
                .await;
            check(run).await;
        })
        .await;
    }

    /// What a probe does between its setup and its check.
    pub(super) async fn disturb(&mut self) {
        self.disturb_and(async |_| {}).await;
    }

    /// For a check of a wait queue. A moved wait keeps its position only for seconds, unless its node has repeated it by then.
    pub(super) async fn disturb_and(&mut self, check: impl AsyncFnOnce(&mut Self)) {
        if self.below(2) == 0 {
            Box::pin(self.deploy()).await;
            check(self).await;
        } else {
            Box::pin(self.move_and(check)).await;
        }
    }

    /// Waits until the schedule has caught up.
    async fn next_due_minute(&mut self) -> u64 {
        let minute = |page: &Value| {
            let time = humantime::parse_rfc3339_weak(&page["items"][0]["next_at"].as_str()?[..19]).ok()?;
            Some(time.duration_since(std::time::UNIX_EPOCH).ok()?.as_secs() / 60)
        };
        let (now, clock) = (self.now_ms() / 60_000, Arc::clone(&self.guarded.server.clock));
        let is_ahead = |page: &Value| {
            clock.advance(500);
            minute(page) > Some(now)
        };
        minute(&self.until(lines::SCHEDULE, "queues/qa/schedules/query", json!("task = \"tick\""), is_ahead).await)
            .unwrap()
    }

    pub(super) async fn check_schedule(&mut self) {
        self.await_declarations().await;
        let least = self.next_due_minute().await - self.deployments.first_due_minute;
        let count =
            list(&self.must("queues/qa/jobs/query", json!("task = \"tick\" limit 1000")).await["items"]).len() as u64;
        let most = self.next_due_minute().await - self.deployments.first_due_minute;
        self.checks.ensure(
            lines::SCHEDULE,
            (least..=most).contains(&count),
            &format_args!("{count} jobs for {least} due times"),
        );
    }
}
