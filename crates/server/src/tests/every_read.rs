//! Sends every read of a space, except for event streams, to a space with items, limits, a lock and a hold.

use std::collections::BTreeMap;

use http::Method;
use serde_json::{Value, json};
use willow_model::limits::{KEY_BYTES, NAME_BYTES, VALUE_STRING_BYTES};

use super::{harness::Harness, placement, shard_sets::Spread};
use crate::routes::table;

/// Longer than any test. The clock of the harness stands still anyway.
const HOUR_MS: u64 = 3_600_000;

/// A queue with items in each state, under a concurrency limit and a rate limit, beside another queue, a lock and a hold.
struct Scene {
    server: Harness,
    /// What stands for each argument of a path.
    arguments: BTreeMap<&'static str, String>,
    /// The key values of the channel whose items wait for the limit.
    key_values: Value,
    lock_token: Value,
    running: Value,
    /// Whether the queries that can be about all spaces are.
    asks_all_spaces: bool,
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

impl Scene {
    /// `name` is that of the queue, its rule and its worker.
    async fn new(name: &str, key: &str, value: &str) -> Self {
        Self::on(Harness::start().await, name, key, value).await
    }

    async fn on(server: Harness, name: &str, key: &str, value: &str) -> Self {
        let post = async |path: &str, body: Value| {
            let reply = server.post(path, &body).await;
            assert!(reply.status.is_success(), "{path}: {}", reply.json());
            reply.json()
        };
        let (queue, any) = (format!("/v1/queues/{name}"), json!({"any": true}));
        post("/v1/queues", json!({"name": name, "key_values": {key: value}})).await;
        post("/v1/queues", json!({"name": "other"})).await;
        let pattern = json!({key: any, "_willow_queue_name": any});
        post("/v1/limiter/rules", json!({"name": name, "key_values": pattern, "limit": 5})).await;
        post("/v1/limiter/rules", json!({"name": "rate", "key_values": pattern, "limit": 99, "per_ms": HOUR_MS})).await;
        let narrower = json!({"name": name, "key_values": {key: value, "_willow_queue_name": any}, "limit": 1});
        post(&format!("/v1/limiter/rules/{name}/overrides"), narrower).await;
        let key_values = json!({key: value});
        let take = async |queue: &str, key_values: &Value| {
            post(&format!("{queue}/items"), json!({"key_values": key_values, "data": value})).await;
            post(&format!("{queue}/dequeue"), json!({"consumer": name, "lease_ms": HOUR_MS})).await["items"][0].clone()
        };
        for mut settled in
            [json!({"action": "ack", "output": value}), json!({"action": "nack", "give_up": true, "reason": name})]
        {
            let delivery = take(&queue, &key_values).await;
            (settled["item"], settled["lease_token"]) = (delivery["item"].clone(), delivery["lease_token"].clone());
            post(&format!("{queue}/settle"), json!({"items": [settled]})).await;
        }
        let other = if server.space.is_some() { json!({key: "other"}) } else { json!({"other": 1}) };
        post("/v1/limiter/rules", json!({"name": "other", "key_values": other, "limit": 3})).await;
        take("/v1/queues/other", &other).await;
        let running = take(&queue, &key_values).await;
        let waiting = post(&format!("{queue}/items"), json!({"key_values": key_values})).await;
        post(
            &format!("{queue}/items"),
            json!({"key_values": {key: value, "n": 1}, "after": [{"item": waiting["item"]}]}),
        )
        .await;
        server
            .put(
                &format!("{queue}/schedules"),
                &json!({"item": {"key_values": {key: value, "n": 2}}, "cron": ["0 0 1 1 *"]}),
            )
            .await
            .ok(200);
        let lock = post("/v1/locks", json!({"key_values": key_values, "owner": name})).await["locks"][0].clone();
        post("/v1/limiter/counters/increment", json!({"key_values": key_values, "hold": {"ttl_ms": HOUR_MS}})).await;
        let counters = post("/v1/limiter/counters/query", json!({"where": {"_willow_queue_name": {"eq": name}}})).await;
        post("/v1/item-groups", json!({"key_values": key_values})).await;
        post("/v1/apps/apply", json!({"declaration": {"app": name, "tasks": [{"name": name, "queue": "other"}]}}))
            .await;
        let finished = post(&format!("{queue}/finished-items/query"), json!({})).await;
        let ids = [
            ("{item}", &waiting["item"]),
            ("{finished}", &finished["items"][0]["id"]),
            ("{channel}", &waiting["channel"]),
            ("{lock}", &lock["lock"]),
            ("{counter}", &counters["items"][0]["id"]),
        ];
        let names = ["{queue}", "{rule}", "{override}", "{app}"].map(|argument| (argument, name.to_owned()));
        let arguments = ids.map(|(argument, id)| (argument, text(id))).into_iter().chain(names).collect();
        Self { server, arguments, key_values, lock_token: lock["token"].clone(), running, asks_all_spaces: false }
    }

    /// The bodies with which a read is sent.
    fn bodies(&self, path: &str) -> Vec<Value> {
        let (queue, (key, value)) =
            (&self.arguments["{queue}"], self.key_values.as_object().unwrap().iter().next().unwrap());
        let by_field = |field: &str| json!({"where": {field: {"gt": 0}}, "order_by": [{"key": field}], "count": true});
        let by_key = json!({"where": {key: {"eq": value}}, "order_by": [{"key": key}], "count": true});
        match path {
            "/v1/what-if" => vec![json!({"limits": [{"rule": queue, "limit": 2}]})],
            "/v1/limiter/explain" => vec![json!({"key_values": {key: value, "_willow_queue_name": queue}})],
            "/v1/locks/{lock}/validate" => vec![json!({"token": self.lock_token})],
            "/v1/queues/{queue}/items/when" => vec![json!({"items": [self.running["item"]]})],
            "/v1/queues/{queue}/deliveries/watch" => {
                vec![json!({"items": [{"item": self.running["item"], "lease_token": self.running["lease_token"]}]})]
            }
            "/v1/item-groups/get" | "/v1/item-groups/results" => vec![json!({"key_values": self.key_values})],
            "/v1/queues/query" => vec![by_key, by_field("_willow_waiting")],
            "/v1/queues/query/facets" => vec![json!({}), json!({"key": "_willow_waiting"})],
            "/v1/limiter/buckets/query" => vec![json!({}), by_key, by_field("_willow_used")],
            "/v1/limiter/counters/query" => vec![json!({}), by_key, by_field("_willow_held")],
            "/v1/locks/query" => vec![json!({}), by_key, by_field("_willow_holding")],
            "/v1/limiter/rules/query" => vec![json!({}), by_key, by_field("_willow_limit")],
            "/v1/changes/query" => vec![json!({"of": "schedule"}), json!({"of": "rule"})],
            _ if path.ends_with("/query") => vec![json!({}), by_key],
            _ => vec![json!({})],
        }
    }

    /// The replies to all reads in a space, except for event streams, which have no end.
    async fn read_all(&self, of_overview: &str) -> BTreeMap<String, Value> {
        // Channels know which limit blocks them once a worker has asked for them.
        let name = &self.arguments["{queue}"];
        self.server.post(&format!("/v1/queues/{name}/dequeue"), &json!({"consumer": name})).await.ok(200);
        let mut replies = BTreeMap::new();
        for endpoint in table::all().filter(|endpoint| endpoint.effect.is_read() && !endpoint.path.ends_with("/events"))
        {
            // A partitioned space refuses forecasts.
            let is_refused =
                self.server.space.is_some() && ["/when", "/what-if"].iter().any(|end| endpoint.path.ends_with(end));
            // The progress of a bulk operation stays where it ran.
            let is_local = endpoint.path.starts_with("/v1/partitions") || endpoint.path.ends_with("{operation}");
            // A queue with a map cannot be isolated.
            if !placement::is_in_space(endpoint.path) || is_local || is_refused || endpoint.path.contains("/maps/") {
                continue;
            }
            let fill = |path: String, (argument, value): (&&str, &String)| path.replace(argument, value);
            let path = match endpoint.path {
                "/v1/overview" => format!("/v1/overview?consistency={of_overview}"),
                "/v1/locks/query" | "/v1/limiter/rules/query" | "/v1/limiter/counters/query" | "/v1/queues/query"
                    if self.asks_all_spaces =>
                {
                    endpoint.path.replace("/v1", "/v1/spaces/-")
                }
                path => {
                    self.arguments.iter().fold(path.replace("finished-items/{item}", "finished-items/{finished}"), fill)
                }
            };
            for (number, body) in self.bodies(endpoint.path).iter().enumerate() {
                let reply = match endpoint.method {
                    Method::GET => self.server.get(&path).await,
                    _ => self.server.post(&path, body).await,
                };
                assert_eq!(reply.status, 200, "{}: {}", endpoint.path, reply.json());
                replies.insert(format!("{} {number}", endpoint.path), reply.json());
            }
        }
        assert!(replies.len() > 60, "only {} reads", replies.len());
        replies
    }
}

/// Removes the fields with these names, at any depth.
pub(super) fn without(value: &mut Value, fields: &[&str]) {
    match value {
        Value::Object(object) => {
            object.retain(|field, _| !fields.contains(&field.as_str()));
            object.values_mut().for_each(|value| without(value, fields));
        }
        Value::Array(values) => values.iter_mut().for_each(|value| without(value, fields)),
        _ => {}
    }
}

/// Removes from a reply what may differ after its resources were spread.
fn normalize(reply: &mut Value, read: &str, spread: Spread) {
    // How old a cached reply is, and estimates that count down with the age of their forecast.
    without(reply, &["age_ms", "introduced_ago_ms", "earliest_in_ms", "likely_in_ms", "latest_in_ms"]);
    match spread {
        Spread::OneSpace => {}
        Spread::AllSpaces => without(reply, &["space"]),
        Spread::IsolatedQueues => {
            without(reply, &["space", "isolated_queue"]);
            // A rule counts only its own buckets, and not those of its copy.
            if read.starts_with("/v1/limiter/rules") {
                without(reply, &["buckets"]);
            }
        }
        Spread::Partitions => {
            // A move raises revisions.
            without(reply, &["revision"]);
            // Work that ends in the same millisecond has no order.
            if read.starts_with("/v1/queues/{queue}/history/query") {
                reply["items"].as_array_mut().unwrap().sort_by_key(Value::to_string);
            }
        }
    }
}

#[tokio::test]
async fn every_read_gives_the_same_answer_in_each_placement() {
    let mut differences = Vec::new();
    for spread in Spread::ALL {
        let mut server = Harness::start().await;
        if spread == Spread::Partitions {
            server.enter_shop().await;
        }
        let mut scene = Scene::on(server, "q", "repo", "willow").await;
        // The server caches the overview for each consistency, so the second one is read anew.
        let before = scene.read_all("stale").await;
        match spread {
            Spread::OneSpace => {}
            Spread::IsolatedQueues => placement::isolate(&scene.server.faults.node, "q").await,
            Spread::Partitions => {
                scene.server.partition("repo", 4).await;
                scene.server.post("/v1/partitions/isolate", &json!({"key_values": scene.key_values})).await.ok(202);
                scene.server.scaled().await;
            }
            Spread::AllSpaces => {
                scene.server.post("/v1/spaces", &json!({"name": "empty"})).await.ok(201);
                scene.asks_all_spaces = true;
            }
        }
        for ((read, mut before), mut after) in
            before.into_iter().zip(scene.read_all("linearizable").await.into_values())
        {
            normalize(&mut before, &read, spread);
            normalize(&mut after, &read, spread);
            if before != after {
                differences.push(format!("{spread:?}: {read}\n  before: {before}\n  after:  {after}"));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[tokio::test]
async fn every_read_works_with_the_longest_names_keys_and_values() {
    let (name, key, value) = ("n".repeat(NAME_BYTES), "k".repeat(KEY_BYTES), "é".repeat(VALUE_STRING_BYTES / 2));
    let (short, long) = (Scene::new("the-name", "the-key", "the-value").await, Scene::new(&name, &key, &value).await);
    let mut missing = Vec::new();
    for ((read, short), long) in
        short.read_all("linearizable").await.into_iter().zip(long.read_all("linearizable").await.into_values())
    {
        let (short, long) = (short.to_string(), long.to_string());
        let mut parts = vec![("the-name", &name), ("the-key", &key), ("the-value", &value)];
        match &*read {
            // The journal names a schedule by its id if its key values are long.
            "/v1/changes/query 0" => parts.truncate(1),
            // Facets leave long values out.
            _ if read.contains("/facets") => parts.truncate(2),
            _ => {}
        }
        let is_missing =
            |(stand_in, longest): &(&str, &String)| long.matches(*longest).count() != short.matches(stand_in).count();
        missing
            .extend(parts.into_iter().filter(is_missing).map(|(stand_in, _)| format!("{stand_in} in {read}: {short}")));
    }
    assert!(missing.is_empty(), "{}", missing.join("\n"));
}
