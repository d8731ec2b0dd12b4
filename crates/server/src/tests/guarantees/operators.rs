//! The commands of operators that must leave the jobs and their limits alone.

use serde_json::{Value, json};

use super::{
    jobs::of_ledger,
    run::{DAY_MS, Placement, QUEUES, Run, TENANTS, query_of, text, with},
};

impl Run {
    pub(super) async fn operate(&mut self) {
        let (queue, name) = (self.any(&QUEUES[..2]), format!("extra-{}", self.next_number()));
        let keys = self.keys(&name);
        self.operations += 1;
        let calls = match self.operations % 7 {
            0 => return Box::pin(self.freeze(queue, keys)).await,
            1 => with_rule(&name),
            2 => with_schedule(queue, &keys),
            3 => with_other_app(),
            4 => {
                // The first queue has the schedule, which skips a due time during a drain.
                let all = [(queue, "pause"), (queue, "resume"), (QUEUES[1], "drain"), (QUEUES[1], "resume")];
                let mut calls = Vec::from(all.map(|(queue, action)| (format!("queues/{queue}/{action}"), json!({}))));
                calls
                    .extend(["PUT", "PATCH"].map(|method| (format!("{method} queues/{queue}"), self.queue_settings())));
                calls
            }
            5 => vec![
                ("queues".into(), json!({"name": name})),
                (format!("queues/{name}/items"), json!({"key_values": with(keys, json!({"tenant": name}))})),
                (format!("spaces/{}/erase", self.space()), json!({"key_values": {"tenant": name}})),
                (format!("DELETE queues/{name}"), Value::Null),
            ],
            _ => {
                let source = json!({"items": [{"name": name, "position": 1}]});
                if !matches!(self.placement, Placement::PartitionedBy(_)) {
                    self.must(&format!("queues/{queue}/sources/resolve"), source).await;
                }
                let increment =
                    json!({"path": "/v1/limiter/counters/increment", "body": {"key_values": keys, "request_id": name}});
                vec![
                    ("calls".into(), json!({"calls": [increment]})),
                    ("requests/cancel".into(), json!({"request_id": name})),
                    ("PUT limiter/counters".into(), json!({"key_values": keys, "amount": 0})),
                    (format!("PATCH spaces/{}", self.space()), json!({"max_bytes": "unlimited"})),
                ]
            }
        };
        for (call, body) in calls {
            self.must(&call, body).await;
            if self.below(3) == 0 {
                self.take(queue).await;
            }
        }
    }

    /// Adding and removing another taint lifts no freeze, of a queue or of a channel.
    async fn freeze(&mut self, queue: &str, keys: Value) {
        let [freeze, gpu] = ["freeze", "gpu"].map(|key| json!({"taints": [{"key": key, "effect": "NoSchedule"}]}));
        let (taints, dequeue) = (format!("PUT queues/{queue}/taints"), format!("queues/{queue}/dequeue"));
        let request = |query: String| json!({"query": query, "tolerations": [{"key": "gpu"}]});
        self.must(&taints, freeze.clone()).await;
        self.must(&taints, with(gpu.clone(), json!({"keep_others": true}))).await;
        assert_eq!(self.must(&dequeue, request(of_ledger(&["plain", "build", "bill"]))).await["items"], json!([]));
        self.must(&taints, json!({"taints": [], "remove": ["freeze", "gpu"]})).await;

        let item = json!({"key_values": keys});
        self.must(&format!("queues/{queue}/channels"), with(freeze, item.clone())).await;
        let added = self.must(&format!("queues/{queue}/items"), item).await;
        let channel = format!("queues/{queue}/channels/{}", text(&added["channel"]));
        for change in [with(gpu, json!({"keep_other_taints": true})), json!({"remove_taints": ["gpu"]})] {
            self.must(&format!("PATCH {channel}/metadata"), change).await;
            assert_eq!(self.must(&dequeue, request(query_of(&keys))).await["items"], json!([]));
        }
        self.must(&format!("DELETE {channel}"), Value::Null).await;
    }
}

/// A rule that counts the jobs, but never binds.
fn with_rule(name: &str) -> Vec<(String, Value)> {
    let (rule, any) = (format!("limiter/rules/{name}"), json!({"any": true}));
    let keys = json!({"tenant": any, "region": any, "task": any});
    let of_one = with(keys.clone(), json!({"tenant": TENANTS[0]}));
    vec![
        ("limiter/rules".into(), json!({"name": name, "key_values": keys, "limit": 900, "per_ms": DAY_MS})),
        (format!("{rule}/overrides"), json!({"name": "one", "key_values": of_one, "limit": 901})),
        (format!("PUT {rule}"), json!({"limit": 902, "per_ms": DAY_MS, "mode": "enforce"})),
        (format!("PUT {rule}/overrides/one"), json!({"limit": 903})),
        ("limiter/rules/service/reset".into(), json!({})),
        (format!("DELETE {rule}/overrides/one"), Value::Null),
        (format!("DELETE {rule}"), Value::Null),
    ]
}

fn with_schedule(queue: &str, keys: &Value) -> Vec<(String, Value)> {
    let item = json!({"key_values": with(keys.clone(), json!({"tenant": "scheduled"}))});
    let mut calls = vec![(format!("PUT queues/{queue}/schedules"), json!({"cron": ["0 0 29 2 *"], "item": item}))];
    calls.extend(
        ["pause", "resume", "run", "delete"].map(|action| (format!("queues/{queue}/schedules/{action}"), item.clone())),
    );
    calls
}

/// Its rules count something else under the names that the workload uses.
fn with_other_app() -> Vec<(String, Value)> {
    let rule = |name| json!({"name": name, "key_values": {"_willow_queue_name": "qc", "other": name}, "limit": 0});
    let rules = ["plain", "bill-budget-0", "bill-slots-1", "qa.build.concurrency.per-tenant"].map(rule);
    vec![
        ("apps/apply".into(), json!({"declaration": {"app": "other", "rules": rules}})),
        ("apps/other/reset".into(), json!({})),
        ("DELETE apps/other".into(), Value::Null),
    ]
}
