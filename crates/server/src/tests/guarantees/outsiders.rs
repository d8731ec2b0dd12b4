//! Callers with a grant for another tenant, another queue or one role. They repeat the calls of the workload, and try the indirect ways.

use serde_json::{Value, json};

use super::{
    jobs::lease_of,
    lines,
    run::{Answer, QUEUES, Run, TENANTS, list, query_of, text, with},
};

/// Outsiders declare rules with these names, which the workload uses, too.
pub(super) const RULE_NAMES: [&str; 3] = ["plain", "holds", "bill-budget-0"];
const OF_TENANT: usize = 0;
const OF_QUEUE: usize = 1;

impl Run {
    pub(super) async fn add_outsiders(&mut self) {
        self.must("queues", json!({"name": "qx"})).await;
        let any = json!({"any": true});
        let keys = json!({"task": "call", "tenant": any, "region": any});
        self.must("limiter/rules", json!({"name": "service", "key_values": keys, "limit": 9, "adaptive": true})).await;
        for grant in [
            json!({"allow": ["operator"], "where": "tenant = \"outsider\""}),
            json!({"allow": ["queues.read", "queues.manage", "items.add", "items.take"], "queues": ["qx"]}),
            json!({"allow": ["items.take"], "queues": ["qx"]}),
        ] {
            let name = format!("outsider-{}", self.outsiders.len());
            self.outsiders.push(self.guarded.add(&name, with(grant, json!({"space": self.space()}))).await);
        }
    }

    /// The response has no tenant or job that the request has not named.
    async fn call_from(&mut self, outsider: usize, call: &str, body: &Value) -> Answer {
        let answer = self.call_as(Some(&self.outsiders[outsider].clone()), call, body).await;
        let (Ok(reply) | Err(reply)) = &answer;
        let (request, reply) = (format!("{call} {body}"), reply.to_string());
        let mut secrets = self.ledger.jobs.iter().map(|job| &*job.id).chain(TENANTS);
        let is_discreet = secrets.all(|secret| !reply.contains(secret) || request.contains(secret));
        self.checks.ensure(
            lines::GRANTS,
            is_discreet,
            &format_args!("outsider {outsider} sends {request}, and gets {reply}"),
        );
        answer
    }

    /// What only calls change. The ledgers notice a change of jobs, locks and holds.
    async fn definitions(&mut self) -> Value {
        self.await_declarations().await;
        let mut all = Vec::new();
        for (path, fields) in [
            ("limiter/rules/query", &["key_values", "limit", "mode", "overrides"][..]),
            ("queues/query", &["name", "defaults", "max_dead_letters", "pauses", "query_taints"]),
            ("queues/qa/schedules/query", &["key_values", "cron", "paused"]),
        ] {
            let page = self.must(path, json!({})).await;
            let is_foreign = |it: &&Value| {
                it["name"] != "qx" && it["key_values"]["tenant"] != "outsider" && it["state"] != "deleting"
            };
            let rows = list(&page["items"]).iter().filter(is_foreign);
            all.extend(rows.map(|row| Value::from_iter(fields.iter().map(|field| without_own(&row[field])))));
        }
        all.into()
    }

    pub(super) async fn intrude(&mut self) {
        let before = self.definitions().await;
        for _ in 0..20 {
            let (outsider, at) = (self.below(3), self.below(self.history.len()));
            let (call, body) = self.history[at].clone();
            let _mostly_refused = self.call_from(outsider, &call, &body).await;
        }
        for _ in 0..4 {
            self.declare_as_outsider().await;
        }
        let after = self.definitions().await;
        self.checks.ensure(lines::GRANTS, before == after, &format_args!("{before} became {after}"));
        self.signal_as_outsider().await;
        self.depend_as_outsider().await;
        self.cancel_as_outsider().await;
    }

    async fn declare_as_outsider(&mut self) {
        let (queue, name) = (self.any(&["qx", "qx", "qa"]), self.any(&RULE_NAMES));
        let item =
            json!({"key_values": {"tenant": "outsider", "region": "eu", "task": "x"}, "on_failure": {"queue": "qc"}});
        let (outsider, field, part) = self.any(&[
            (OF_TENANT, "rules", json!({"name": name, "key_values": {"tenant": "outsider"}, "limit": 99})),
            (OF_QUEUE, "queues", json!({"name": queue, "max_dead_letters": 7})),
            (OF_QUEUE, "tasks", json!({"name": "build", "queue": queue})),
            (OF_QUEUE, "schedules", json!({"queue": queue, "cron": ["0 0 29 2 *"], "item": item})),
        ]);
        let app = self.any(&["shop".into(), format!("outsider-{field}")]);
        let request = json!({"declaration": {"app": app, "version": "outsider", field: [part]}});
        if self.below(2) == 0 {
            let is_refused = self.call_from(outsider, "apps/apply", &request).await.is_err();
            self.checks.ensure(lines::GRANTS, is_refused || app != "shop" && field != "schedules", &request);
        } else {
            let path = format!("PUT workers/0190163d-8694-739b-aea5-{:012x}", self.next_number());
            let (outsider, worker) = (self.below(3), json!({"name": "outsider", "slots": 1, "tasks": []}));
            let _mostly_refused = self.call_from(outsider, &path, &with(request, worker)).await;
        }
    }

    /// The bucket of the rule `service` spans two queues.
    async fn signal_as_outsider(&mut self) {
        let keys = with(self.keys("call"), json!({"tenant": "both"}));
        let (item, request) = (json!({"key_values": keys}), json!({"query": query_of(&keys)}));
        self.call_from(OF_QUEUE, "queues/qx/items", &item).await.unwrap();
        let taken = self.call_from(OF_QUEUE, "queues/qx/dequeue", &request).await.unwrap();
        let down = with(
            lease_of(&taken["items"][0]),
            json!({"action": "snooze", "signal": "down", "retry_after_ms": 3_600_000}),
        );
        self.call_from(OF_QUEUE, "queues/qx/settle", &json!({"items": [down]})).await.unwrap();
        self.must("queues/qc/items", item).await;
        let reply = self.must("queues/qc/dequeue", request).await;
        self.checks.ensure(lines::GRANTS, list(&reply["items"]).len() == 1, &"a signal has paused another queue");
    }

    /// The outsider may cancel the merges of two maps, but the members of only one.
    async fn cancel_as_outsider(&mut self) {
        for (queue, state) in [("qc", "running"), ("qx", "cancelled")] {
            let keys = with(self.keys("tied"), json!({"tenant": "both", "map": self.next_number()}));
            let [member, merge] = ["member", "merge"].map(|role| with(keys.clone(), json!({"role": role})));
            let map = json!({
                "key_values": keys, "items": [{"key_values": member}], "total": 1,
                "merge": {"queue": "qx", "item": {"key_values": merge}},
            });
            let reply = self.must(&format!("queues/{queue}/maps"), map).await;
            let item = format!("queues/qx/items/{}", text(&reply["group"]["merge"]["item"]));
            let channel = self.must(&format!("GET {item}"), Value::Null).await["channel"].take();
            let (call, body) = self.any(&[
                (format!("DELETE {item}"), Value::Null),
                (format!("DELETE queues/qx/channels/{}", text(&channel)), Value::Null),
                ("queues/qx/cancel".into(), json!({"query": query_of(&merge)})),
                ("queues/qx/purge".into(), json!({"query": query_of(&merge)})),
            ]);
            self.call_from(OF_QUEUE, &call, &body).await.unwrap();
            let result = format!("GET {item}/result");
            self.until(&call, &result, Value::Null, |it| it["result"] == "cancelled").await;
            let is_decided = |group: &Value| queue == "qc" || group["state"] == state;
            let group = self.until(&call, "item-groups/get", json!({"key_values": keys}), is_decided).await;
            self.checks.ensure(lines::GRANTS, group["state"] == state, &format_args!("after {call}: {group}"));
        }
    }

    /// Its success would show that the other job exists, and later how it ends.
    async fn depend_as_outsider(&mut self) {
        let job = self.any(&self.ledger.jobs.clone());
        let item =
            json!({"key_values": with(job.keys().clone(), json!({"tenant": "outsider"})), "after": [{"item": job.id}]});
        let (call, body) = match self.below(2) {
            0 => (format!("queues/{}/items", job.queue), item),
            _ => (
                format!("queues/{}/maps", QUEUES[2]),
                json!({"key_values": item["key_values"], "items": [item], "total": 1}),
            ),
        };
        let is_added =
            self.call_from(OF_TENANT, &call, &body).await.is_ok_and(|reply| reply["results"][0]["error"].is_null());
        self.checks.ensure(lines::GRANTS, !is_added, &format_args!("{call} {body}"));
    }
}

/// An outsider may pause and taint its own channels.
fn without_own(field: &Value) -> Value {
    if !field.is_array() && !field.is_null() {
        return field.clone();
    }
    list(field).iter().filter(|it| it["query"]["where"]["tenant"]["eq"] != "outsider").cloned().collect()
}
