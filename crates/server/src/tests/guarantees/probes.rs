//! Situations that random calls rarely make. Each is set up, disturbed by a deployment or a move, and then checked.

use serde_json::{Value, json};

use super::{
    jobs::lease_of,
    lines,
    locks_and_limits::LIMIT,
    run::{DAY_MS, Placement, Run, list, query_of, text, with},
};

const WAIT_MS: u64 = 300_000;

impl Run {
    pub(super) async fn probe_retry(&mut self) {
        let keys = self.keys("retried");
        let path = self.any(&["queues/qa/items", "limiter/counters/increment"]);
        let request = json!({"key_values": keys, "request_id": "retried"});
        let first = self.must(path, request.clone()).await;
        self.disturb().await;
        let second = self.must(path, request).await;
        self.checks.ensure(lines::RETRY, first == second, &format_args!("{first}, then {second}"));
    }

    pub(super) async fn probe_waiting_workers(&mut self) {
        let (keys, mut calls) = (self.keys("awaited"), Vec::new());
        let is_listed = |name| move |page: &Value| page.to_string().contains(name);
        let names = ["first-worker", "second-worker"];
        for name in names {
            calls.push(self.begin(
                None,
                "queues/qa/dequeue",
                &json!({"query": query_of(&keys), "consumer": name, "wait_ms": WAIT_MS}),
            ));
            self.until(name, "queues/qa/consumers/query", json!({}), is_listed(name)).await;
        }
        // Workers wait anew after a move between partitions.
        if matches!(self.placement, Placement::PartitionedBy(_)) {
            self.deploy().await
        } else {
            self.disturb().await
        }
        for (name, call) in names.into_iter().zip(calls) {
            self.until(name, "queues/qa/consumers/query", json!({}), is_listed(name)).await;
            let item = self.must("queues/qa/items", json!({"key_values": keys})).await["item"].take();
            let job = self.must(&format!("GET queues/qa/jobs/{}", text(&item)), Value::Null).await;
            self.checks.ensure(lines::WAITING_WORKER, job["consumer"] == name, &job);
            let reply = self.answer(call).await.unwrap();
            self.checks.ensure(lines::WAITING_WORKER, reply["items"][0]["item"] == item, &reply);
        }
    }

    /// A handler that is accepted reaches a worker that asks only for its task.
    pub(super) async fn probe_handler(&mut self) {
        if self.moves == 0 {
            self.change_placement().await;
        }
        let (keys, handler) = (self.keys("failing"), json!({"task": format!("alert-{}", self.next_number())}));
        if let Err(problem) = self.call("queues/qa/items", json!({"key_values": keys, "on_failure": handler})).await {
            return assert!(self.placement == Placement::PartitionedBy("task"), "{problem}");
        }
        for (keys, ending) in [(keys, json!({"action": "nack", "give_up": true})), (handler, json!({"action": "ack"}))]
        {
            let reply = self.must("queues/qa/dequeue", json!({"query": query_of(&keys)})).await;
            self.checks.ensure(lines::HANDLER, list(&reply["items"]).len() == 1, &keys);
            self.must("queues/qa/settle", json!({"items": [with(lease_of(&reply["items"][0]), ending)]})).await;
        }
    }

    /// The old version is a dead letter, and the new one is done.
    pub(super) async fn probe_old_version(&mut self) {
        let keys = self.keys("versioned");
        let query = json!({"query": query_of(&keys)});
        for (data, ending) in [(1, json!({"action": "nack", "give_up": true})), (2, json!({"action": "ack"}))] {
            self.must("queues/qa/items", json!({"key_values": keys, "data": data, "updatable": true})).await;
            let reply = self.must("queues/qa/dequeue", query.clone()).await;
            self.checks.ensure(lines::DELIVERED, reply["items"][0]["data"] == data, &reply);
            self.must("queues/qa/settle", json!({"items": [with(lease_of(&reply["items"][0]), ending)]})).await;
        }
        self.bulk("qa", "dead-letters/redrive", query_of(&keys)).await;
        let reply = self.must("queues/qa/dequeue", query).await;
        self.checks.ensure(lines::NEWEST, reply["items"] == json!([]), &reply);
    }

    pub(super) async fn probe_suspects(&mut self) {
        let keys = self.keys("suspect");
        let (item, query) = (json!({"key_values": keys}), query_of(&keys));
        let request = json!({"query": query, "consumer": "crashing", "max_items": 2});
        self.must("queues/qa/items/batch", json!({"items": [item, item]})).await;
        self.must("queues/qa/dequeue", with(request.clone(), json!({"lease_ms": 100}))).await;
        self.pass(200);
        self.disturb().await;
        let are_back = |page: &Value| list(&page["items"]).iter().all(|job| job["state"] == "waiting");
        self.until(lines::DELIVERED, "queues/qa/jobs/query", json!(query), are_back).await;
        let reply = self.must("queues/qa/dequeue", request).await;
        self.checks.ensure(lines::SUSPECTS, list(&reply["items"]).len() == 1, &reply);
        self.must("queues/qa/items/ack", json!({"items": [lease_of(&reply["items"][0])]})).await;
    }

    pub(super) async fn probe_lock_waiter(&mut self) {
        let reader = json!({"key_values": self.keys("line"), "mode": "shared", "ttl_ms": DAY_MS});
        let first = self.must("locks", reader.clone()).await;
        let writer = self.begin(None, "locks", &with(reader.clone(), json!({"mode": "exclusive", "wait_ms": WAIT_MS})));
        let lock = format!("GET locks/{}", text(&first["locks"][0]["lock"]));
        self.until("the writer does not wait", &lock, Value::Null, |lock| lock["waiting"] == 1).await;
        self.disturb_and(async |run| {
            let is_refused = run.call("locks", reader).await.is_err();
            run.checks.ensure(lines::EXCLUSION, is_refused, &"a reader has overtaken a writer");
        })
        .await;
        self.must("sessions/end", json!({"session": first["session"]})).await;
        self.answer(writer).await.unwrap();
    }

    pub(super) async fn probe_lease(&mut self) {
        const TTL_MS: u64 = 100_000;
        let session = json!({"session": self.must("sessions", json!({"ttl_ms": TTL_MS})).await["session"]});
        let request = with(session.clone(), json!({"key_values": self.keys("leased")}));
        let grant = self.must("locks", request).await["locks"][0].take();
        let (lock, token) = (text(&grant["lock"]), json!({"token": grant["token"]}));
        self.pass(TTL_MS / 5);
        let (renewed_ms, heartbeat) =
            (self.now_ms(), self.any(&["sessions/heartbeat".into(), format!("locks/{lock}/heartbeat")]));
        self.must(&heartbeat, session).await;
        self.disturb().await;
        self.pass((renewed_ms + TTL_MS * 98 / 100).saturating_sub(self.now_ms()));
        let validate = format!("locks/{lock}/validate");
        let reply = self.must(&validate, token.clone()).await;
        let may_be_over = self.now_ms() >= renewed_ms + TTL_MS * 995 / 1000;
        self.checks.ensure(lines::LEASES, reply["valid"] == true || may_be_over, &reply);
        self.pass(TTL_MS);
        let reply = self.must(&validate, token).await;
        self.checks.ensure(lines::VALIDATION, reply["valid"] == false, &reply);
    }

    pub(super) async fn probe_bucket_waiter(&mut self) {
        let small = json!({"key_values": self.keys("line"), "amount": 1});
        self.must("limiter/counters/increment", small.clone()).await;
        let large = self.begin(
            None,
            "limiter/counters/increment",
            &with(small.clone(), json!({"amount": LIMIT, "wait_ms": WAIT_MS})),
        );
        let waits = |page: &Value| list(&page["items"]).iter().any(|bucket| bucket["waiting"] == 1);
        self.until("the request does not wait", "limiter/buckets/query", json!("task = \"line\""), waits).await;
        self.disturb_and(async |run| {
            let is_refused = run.call("limiter/counters/increment", small.clone()).await.is_err();
            run.checks.ensure(lines::BUCKET_ORDER, is_refused, &"a small request has overtaken a large one");
        })
        .await;
        self.must("limiter/counters/decrement", small).await;
        self.answer(large).await.unwrap();
    }
}
