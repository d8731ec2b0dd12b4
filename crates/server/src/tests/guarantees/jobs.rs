//! What producers, workers and operators do with the jobs of the [ledger](super::ledger).

use std::time::Instant;

use serde_json::{Value, json};

use super::{
    ledger::{Fate, HANDLER, Job, RUNTIME_MS},
    lines,
    run::{DAY_MS, Placement, QUEUES, Run, TENANTS, list, number, query_of, text, with},
};
use crate::tests::harness::{PATIENCE, POLL_INTERVAL};

/// Probes and ballast have other tasks or tenants.
pub(super) fn of_ledger(tasks: &[&str]) -> String {
    format!("task in {} and tenant in {}", json!(tasks), json!(TENANTS))
}

/// The last one is that of handlers.
const TASKS: [&str; 7] = ["build", "bill", "plain", "ordered", "latest", "member", HANDLER];

pub(super) fn lease_of(delivery: &Value) -> Value {
    json!({"item": delivery["item"], "lease_token": delivery["lease_token"]})
}

impl Run {
    fn any_job(&mut self, fits: impl Fn(&Job) -> bool) -> Option<(usize, Job)> {
        let all: Vec<_> = (0..self.ledger.jobs.len()).filter(|at| fits(&self.ledger.jobs[*at])).collect();
        let at = (!all.is_empty()).then(|| self.any(&all))?;
        Some((at, self.ledger.jobs[at].clone()))
    }

    fn new_item(&mut self, task: &str) -> Value {
        let mut item = json!({"key_values": self.keys(task), "data": self.next_number()});
        if let Some((_, other)) =
            self.any_job(|job| job.task() == task).filter(|_| matches!(task, "ordered" | "latest"))
        {
            item["key_values"] = other.keys().clone();
        }
        let earlier =
            self.any_job(|job| job.task() == "plain" && job.fate == Fate::Open).filter(|_| self.below(2) == 0);
        // Such a space can refuse only the handlers that come after its partitions.
        let may_have_handler = self.placement != Placement::PartitionedBy("task") || self.moves > 0;
        let options = match (task, earlier) {
            ("ordered", _) => json!({"in_order": true}),
            ("latest", _) => json!({"updatable": true, "max_attempts": self.any(&[1, 2])}),
            ("plain", Some((_, job))) => json!({"key_values": job.keys(), "after": [{"item": job.id}]}),
            ("plain", None) if may_have_handler && self.below(4) > 0 => json!({"on_failure": {"task": HANDLER}}),
            _ => json!({"declared": {"fields": ["n"], "defaults": "{\"dry_run\":true}"}}),
        };
        item["max_runtime_ms"] = json!(if task == "plain" { RUNTIME_MS } else { 0 });
        with(item, options)
    }

    pub(super) async fn produce(&mut self) {
        for (queue, tasks) in [("qa", &["build", "plain", "ordered", "latest"][..]), ("qb", &["bill", "bill"])] {
            let items: Vec<_> = tasks.iter().map(|task| self.new_item(task)).collect();
            let reply = self.call(&format!("queues/{queue}/items/batch"), json!({"items": items})).await;
            for (at, item) in items.into_iter().enumerate() {
                let result =
                    reply.as_ref().map_or_else(|problem| json!({"error": problem}), |it| it["results"][at].clone());
                if result["error"].is_null() {
                    self.ledger.add(queue, item, &result);
                } else {
                    assert!(
                        result["error"]["code"] == "PARTITION_CONFLICT" || item["after"].is_array(),
                        "{item}: {result}"
                    );
                }
            }
        }
    }

    pub(super) fn receive(&mut self, reply: &Value) -> usize {
        list(&reply["items"]).iter().for_each(|delivery| self.ledger.deliver(delivery, &mut self.checks));
        list(&reply["items"]).len()
    }

    pub(super) async fn take(&mut self, queue: &str) -> usize {
        let request = json!({"query": of_ledger(&TASKS[..6]), "max_items": 20, "version": "1"});
        let reply = self.must(&format!("queues/{queue}/dequeue"), request).await;
        self.receive(&reply)
    }

    async fn run_handlers(&mut self) {
        let reply = self
            .must("queues/qa/dequeue", json!({"query": query_of(&json!({"task": HANDLER})), "max_items": 20}))
            .await;
        for delivery in list(&reply["items"]) {
            self.ledger.deliver_handler(delivery, &mut self.checks);
            self.must("queues/qa/items/ack", json!({"items": [lease_of(delivery)]})).await;
        }
    }

    pub(super) async fn work(&mut self) {
        let queue = self.any(&["qa", "qa", "qb"]);
        self.take(queue).await;
        self.settle_one().await;
        self.settle_all(queue, true).await;
        if self.below(5) == 0 {
            self.run_handlers().await;
        }
    }

    async fn settle_one(&mut self) {
        let Some((at, job)) = self.any_job(|job| job.lease.is_some()) else { return };
        let action = self.any(&["ack", "nack", "release", "extend"]);
        let path = format!("queues/{}/items/{}/{action}", job.queue, job.id);
        if let Some(old) = &job.old_lease {
            let is_refused = self.call(&path, json!({"lease_token": old})).await.is_err();
            self.checks.ensure(lines::ONCE_IN_FLIGHT, is_refused, &path);
        }
        // These endpoints do not say that an item was cancelled.
        if job.fate == Fate::Open && !job.is_uncertain {
            let reply = self.must(&path, json!({"lease_token": job.lease})).await;
            match action {
                "extend" => {}
                "ack" => self.ledger.jobs[at].settle("done"),
                _ => self.ledger.jobs[at].settle(reply["status"].as_str().unwrap_or("released")),
            }
        }
    }

    async fn settle_all(&mut self, queue: &str, may_fail: bool) {
        let mut items = Vec::new();
        for job in self.ledger.jobs.iter().filter(|job| job.queue == queue && job.lease.is_some()) {
            items.push(json!({"item": job.id, "lease_token": job.lease}));
        }
        for item in &mut items {
            let how = match self.below(if may_fail { 10 } else { 1 }) {
                0..3 => json!({"action": "ack"}),
                3 => json!({"action": "nack", "position": "back"}),
                4 | 5 => json!({"action": "nack", "give_up": true}),
                6 => json!({"action": "snooze", "delay_ms": 1000}),
                7 => json!({"action": "decline", "reason": "it does not know a field"}),
                _ => json!({"action": "extend", "lease_ms": DAY_MS}),
            };
            *item = with(item.take(), how);
        }
        if items.is_empty() {
            return;
        }
        let reply = self.must(&format!("queues/{queue}/settle"), json!({"items": items})).await;
        for (item, result) in items.iter().zip(list(&reply["results"])) {
            self.checks.ensure(lines::LEASES, result["error"].is_null(), result);
            let at = self.ledger.position(text(&result["item"]));
            let job = &mut self.ledger.jobs[at];
            let is_bounded = job.task() != "plain" || result["expires_in_ms"].as_u64() <= Some(RUNTIME_MS);
            self.checks.ensure(lines::RUNTIME, is_bounded, result);
            // A heartbeat releases a cancelled item.
            if result["status"] != "extended" {
                job.settle(text(&result["status"]));
            }
            if item["action"] == "decline" {
                self.ledger.refund(at);
            }
        }
    }

    /// A lease expires.
    pub(super) async fn crash(&mut self) {
        self.take("qa").await;
        let Some((at, job)) = self.any_job(|job| job.lease.is_some() && job.fate == Fate::Open) else { return };
        let last = json!({"lease_token": job.lease, "lease_ms": 100});
        self.must(&format!("queues/{}/items/{}/extend", job.queue, job.id), last).await;
        self.pass(200);
        let path = format!("GET queues/{}/jobs/{}", job.queue, job.id);
        let record = self.until(lines::DELIVERED, &path, Value::Null, |it| it["state"] != "in_flight").await;
        self.ledger.jobs[at].settle(if record["state"] == "dead" { "dead_letter" } else { "retry" });
    }

    pub(super) async fn rerun(&mut self) {
        let Some((_, mut job)) = self.any_job(|job| job.fate == Fate::Done && job.task() != "member") else { return };
        let is_newer = |it: &Job| it.keys() == job.keys() && number(&it.item["data"]) > number(&job.item["data"]);
        let is_outdated = job.task() == "latest" && self.ledger.jobs.iter().any(is_newer);
        let answer = self.call(&format!("queues/{}/finished-items/{}/rerun", job.queue, job.id), json!({})).await;
        self.checks.ensure(lines::NEWEST, answer.is_err() == is_outdated, &format_args!("{answer:?} for {job:?}"));
        if let Ok(reply) = answer {
            job.item["after"].take();
            self.ledger.add(job.queue, job.item, &reply);
        }
    }

    /// Runs a bulk command to its end.
    pub(super) async fn bulk(&mut self, queue: &str, action: &str, query: String) {
        let reply = self.must(&format!("queues/{queue}/{action}"), json!({"query": query})).await;
        self.await_operation(queue, action, &reply).await;
    }

    async fn await_operation(&mut self, queue: &str, action: &str, reply: &Value) {
        if let Some(id) = reply["operation"].as_str() {
            self.until(action, &format!("GET queues/{queue}/operations/{id}"), Value::Null, |it| it["done"] == true)
                .await;
        }
    }

    pub(super) async fn remove(&mut self) {
        let action = self.any(&["item", "cancel", "purge", "dead-letters/purge"]);
        let fate = if action == "dead-letters/purge" { Fate::Dead } else { Fate::Open };
        let Some((_, chosen)) = self.any_job(|job| job.fate == fate && !job.is_uncertain) else { return };
        match action {
            "item" => {
                drop(self.must(&format!("DELETE queues/{}/items/{}", chosen.queue, chosen.id), Value::Null).await)
            }
            _ => self.bulk(chosen.queue, action, query_of(chosen.keys())).await,
        }
        for job in self.ledger.jobs.iter_mut().filter(|job| job.fate == fate && job.keys() == chosen.keys()) {
            let is_hit = if action == "item" { job.id == chosen.id } else { action != "purge" || job.lease.is_none() };
            if is_hit && (!job.is_uncertain || job.lease.is_some() || fate == Fate::Dead) {
                job.fate = Fate::Removed;
            }
        }
    }

    pub(super) async fn redrive(&mut self) {
        let Some((_, chosen)) = self.any_job(|job| job.fate == Fate::Dead) else { return };
        if self.below(3) == 0 {
            let path = format!("queues/{}/dead-letters/{}/correct", chosen.queue, chosen.id);
            let _unless_archived = self.call(&path, json!({"data": chosen.item["data"]})).await;
        }
        let action = "dead-letters/redrive";
        match self.call(&format!("queues/{}/{action}", chosen.queue), json!({"query": of_ledger(&TASKS)})).await {
            Ok(reply) => self.await_operation(chosen.queue, action, &reply).await,
            // After a correction, only those may be left whose dependencies have failed.
            Err(problem) => assert!(problem["field"] == "after", "{problem}"),
        }
        self.ledger
            .jobs
            .iter_mut()
            .filter(|job| job.queue == chosen.queue && job.fate == Fate::Dead)
            .for_each(Job::reopen);
    }

    /// No such command may break an order.
    pub(super) async fn hurry(&mut self) {
        let Some((_, job)) = self.any_job(|job| job.fate == Fate::Open && job.lease.is_none() && !job.is_uncertain)
        else {
            return;
        };
        let (path, change) = self.any(&[
            ("reschedule", json!({"to": "front"})),
            ("reschedule", json!({"to": "now"})),
            ("items/change", json!({"priority": 5})),
            ("items/change", json!({"delay_ms": 1000})),
        ]);
        let _unless_ordered =
            self.call(&format!("queues/{}/{path}", job.queue), with(change, json!({"item": job.id}))).await;
    }

    /// A group or a map, from its creation to its deletion.
    pub(super) async fn use_group(&mut self) {
        let keys = with(self.keys("member"), json!({"group": self.next_number()}));
        let (group, mut is_sealed) = (json!({"key_values": keys}), self.below(2) == 0);
        let items = [(); 3].map(|()| json!({"key_values": keys, "data": self.next_number()}));
        let first = self.ledger.jobs.len();
        if is_sealed {
            let map = json!({"key_values": keys, "items": items[..2], "total": 2, "merge": {"queue": "qc", "item": items[2]}});
            let reply = self.must("queues/qc/maps", map).await;
            let members = [0, 1].map(|at| self.ledger.add("qc", items[at].clone(), &reply["results"][at]).id.clone());
            let merge = self.ledger.add("qc", items[2].clone(), &reply["group"]["merge"]);
            (merge.after, merge.is_uncertain) = (members.into(), true);
        } else {
            self.must("item-groups", group.clone()).await;
            for item in &items[..2] {
                let reply = self.must("queues/qc/items", with(item.clone(), json!({"group": keys}))).await;
                self.ledger.add("qc", item.clone(), &reply);
            }
        }
        for step in ["seal", self.any(&["retry", "cancel"]), "delete"] {
            self.take("qc").await;
            self.settle_all("qc", step == "seal").await;
            let view = self.must("item-groups/get", group.clone()).await;
            let is_complete = is_sealed && self.ledger.jobs[first..first + 2].iter().all(|job| job.fate == Fate::Done);
            self.checks.ensure(lines::GROUP, is_complete || view["state"] != "done", &view);
            let is_accepted = self.call(&format!("item-groups/{step}"), group.clone()).await.is_ok();
            is_sealed = true;
            for job in self.ledger.jobs[first..].iter_mut().filter(|_| is_accepted) {
                job.is_uncertain |= matches!(step, "cancel" | "delete");
                if step == "retry" && job.fate == Fate::Dead {
                    job.reopen();
                }
            }
        }
    }

    async fn records(&mut self) -> Vec<Value> {
        let mut all = Vec::new();
        for queue in QUEUES {
            let query = json!(format!("{} limit 1000", of_ledger(&TASKS)));
            all.extend_from_slice(list(&self.must(&format!("queues/{queue}/jobs/query"), query).await["items"]));
        }
        all
    }

    pub(super) async fn check_records(&mut self) {
        let records = self.records().await;
        self.ledger.compare(&records, &mut self.checks);
    }

    /// Runs each job that a budget allows. Then nothing uses a concurrency limit.
    pub(super) async fn finish_jobs(&mut self) {
        let (began, mut idle_rounds) = (Instant::now(), 0);
        loop {
            self.pass(30_000);
            for queue in QUEUES {
                self.settle_all(queue, false).await;
                while self.take(queue).await > 0 {
                    self.settle_all(queue, false).await;
                    idle_rounds = 0;
                }
            }
            self.run_handlers().await;
            let mut records = self.records().await;
            self.ledger.compare(&records, &mut self.checks);
            records.retain(|it| {
                matches!(text(&it["state"]), "waiting" | "delayed") && self.ledger.must_start(&it["key_values"])
            });
            let Some(left) = records.first() else { break };
            idle_rounds += 1;
            self.checks.ensure(lines::DELIVERED, idle_rounds < 20 || began.elapsed() < PATIENCE / 3, left);
            tokio::time::sleep(POLL_INTERVAL * idle_rounds * idle_rounds).await;
        }
        self.checks.ensure(
            lines::HANDLER,
            self.ledger.jobs.iter().all(|job| !job.is_handler_due),
            &"one has never run",
        );
        let counters = self.must("limiter/counters/query", json!(of_ledger(&TASKS))).await;
        self.checks.ensure(lines::NO_LEAK, list(&counters["items"]).iter().all(|it| it["amount"] == 0), &counters);
    }
}
