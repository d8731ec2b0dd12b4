//! A caller who may see only some resources lives in a smaller world: it gets the same responses as a caller that may see
//! everything at a server that has only these resources.

use std::collections::BTreeMap;

use http::Method;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::{Value, json};

use crate::tests::harness::{Harness, Reply};

/// Calls with each seed.
const CALLS: usize = 300;

/// Two servers: one has resources of several teams, the other one only those of team `a`.
struct Worlds {
    large: Harness,
    small: Harness,
    /// The token of the caller who may see only team `a` in the large world.
    team: String,
    /// What each world calls the same thing, by the field that has it. So the third item is the third one in both.
    names: [BTreeMap<String, Vec<String>>; 2],
}

impl Worlds {
    async fn new() -> Self {
        let (mut large, small) = (Harness::start().await, Harness::start().await);
        let identities = "/v1/access/identities";
        let root = json!({"name": "root", "grants": [{"allow": ["admin"]}]});
        large.token = large.post(identities, &root).await.ok(201)["token"].as_str().unwrap().to_owned();
        for world in [&large, &small] {
            // With its size, the queue waits until the log can have histories.
            world.post("/v1/queues", &json!({"name": "q", "history_bytes": 1_000_000})).await.ok(201);
        }
        let team = json!({"name": "team", "grants": [{"allow": ["operator"], "where": "team = \"a\""}]});
        let team = large.post(identities, &team).await.ok(201)["token"].as_str().unwrap().to_owned();
        Self { large, small, team, names: Default::default() }
    }

    /// Makes the same call in both worlds. `<item 3>` stands for what each world calls the third item.
    async fn both(&mut self, method: Method, path: &str, body: &Value) -> Value {
        let text = |world: usize, text: &str| {
            let named =
                self.names[world].iter().flat_map(|(field, names)| names.iter().enumerate().map(move |at| (field, at)));
            named.fold(text.to_owned(), |text, (field, (number, name))| {
                text.replace(&format!("<{field} {number}>"), name)
            })
        };
        let body_of = |world| serde_json::from_str(&text(world, &body.to_string())).unwrap();
        let large = self.large.call_as(&self.team, method.clone(), &text(0, path), &body_of(0)).await;
        let small = self.small.call(method.clone(), &text(1, path), &body_of(1)).await;
        let [large, small] = [(0, large), (1, small)].map(|(world, reply)| self.seen(world, &reply));
        assert_eq!(large, small, "{method} {path} {body}");
        large
    }

    /// What the caller can tell from an answer, besides times and numbers that all callers share.
    fn seen(&mut self, world: usize, reply: &Reply) -> Value {
        let mut value = serde_json::from_slice(&reply.bytes).unwrap_or_default();
        self.neutral(world, &mut value);
        json!({"status": reply.status.as_u16(), "body": value})
    }

    fn neutral(&mut self, world: usize, value: &mut Value) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(|item| self.neutral(world, item)),
            Value::Object(fields) => {
                fields.retain(|name, _| {
                    !name.ends_with("_ms") && !matches!(name.as_str(), "revision" | "current_revision" | "restricted")
                });
                // An item shows its id as `id`, and so does a channel, whose id is the same in both worlds.
                let is_item = fields.contains_key("content_type");
                for (name, value) in fields {
                    if name == "next_page_token" {
                        *value = json!("more");
                        continue;
                    }
                    let name = if is_item && name == "id" { "item" } else { name.as_str() };
                    if !matches!(name, "item" | "lease_token" | "session" | "token" | "newest_token") {
                        self.neutral(world, value);
                        continue;
                    }
                    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                    if value.is_null() {
                        continue;
                    }
                    let names = self.names[world].entry(name.to_owned()).or_default();
                    let known = names.iter().position(|known| *known == text);
                    let number = known.unwrap_or_else(|| {
                        names.push(text);
                        names.len() - 1
                    });
                    *value = json!(number);
                }
            }
            _ => {}
        }
    }
}

/// Others use the same kinds of things in the large world.
async fn noise(worlds: &Worlds, rng: &mut StdRng) {
    let (team, n) = (["b", "c"][rng.random_range(0..2)], rng.random_range(0..4));
    let key_values = json!({"team": team, "n": n});
    let (path, body) = match rng.random_range(0..5) {
        0 => ("/v1/locks", json!({"key_values": key_values})),
        1 => ("/v1/limiter/counters/increment", json!({"key_values": key_values})),
        2 => ("/v1/queues/q/items", json!({"key_values": key_values, "data": 1, "priority": rng.random_range(-9..9)})),
        3 => (
            "/v1/limiter/rules",
            json!({"name": format!("other-{}", rng.random_range(0..9)), "key_values": key_values, "limit": 100}),
        ),
        _ => ("/v1/queues/q/pause", json!({"query": {"filter": {"team": "b"}}})),
    };
    worlds.large.post(path, &body).await;
}

/// A random call, sometimes about things of others.
fn call(rng: &mut StdRng, items: usize) -> (Method, String, Value) {
    let post = |path: &str, body: Value| (Method::POST, path.to_owned(), body);
    let key_values = json!({"team": "a", "n": rng.random_range(0..4)});
    let number = rng.random_range(0..items.max(1));
    let lease = format!("<lease_token {}>", rng.random_range(0..=number));
    let item = if items == 0 { "0190163d-8694-739b-aea5-966c26f8ad91".to_owned() } else { format!("<item {number}>") };
    let order =
        [json!([]), json!([{"key": "n"}]), json!([{"key": "n", "direction": "desc"}])][rng.random_range(0..3)].clone();
    let mut query = json!({"limit": rng.random_range(1..5), "order_by": order, "count": rng.random::<bool>()});
    if rng.random() {
        query["where"] = [json!({"n": {"gte": 1}}), json!({"team": {"ne": "a"}}), json!({"team": {"in": ["a", "b"]}})]
            [rng.random_range(0..3)]
        .clone();
    }
    // The same query with a test of a field, and with an order. Items that are equal in this order are ordered by their
    // ids, which differ between the worlds.
    let with_field = |fields: &[&str], rng: &mut StdRng| {
        let (mut query, key) = (query.clone(), format!("_willow_{}", fields[rng.random_range(0..fields.len())]));
        let test = [json!({"gte": 1}), json!({"eq": 0}), json!({"ne": "waiting"}), json!({"exists": false})];
        let test = json!({"where": {&key: test[rng.random_range(0..4)]}});
        query["or"] = json!([test, {"where": {"team": {"eq": "b"}}}]);
        query["order_by"] = if fields.contains(&"state") { json!([]) } else { json!([{"key": key}]) };
        query
    };
    match rng.random_range(0..20) {
        0 => post("/v1/locks", json!({"key_values": key_values})),
        1 => post("/v1/limiter/counters/increment", json!({"key_values": key_values})),
        2 => post("/v1/limiter/counters/decrement", json!({"key_values": key_values})),
        3 | 4 => post(
            "/v1/queues/q/items",
            json!({"key_values": key_values, "data": 1, "priority": rng.random_range(-9..9)}),
        ),
        5 => post("/v1/queues/q/dequeue", json!({"max_items": 2, "order": "priority"})),
        6 => post("/v1/queues/q/dequeue", json!({"query": {"filter": {"team": {"ne": "a"}}}})),
        7 => post("/v1/locks/query", query),
        8 if rng.random() => post("/v1/limiter/counters/query", with_field(&["amount", "held"], rng)),
        8 => post("/v1/limiter/counters/query", query),
        9 => post("/v1/limiter/rules/query", query),
        10 if rng.random() => post("/v1/queues/q/channels/query", with_field(&["waiting", "in_flight"], rng)),
        10 => post("/v1/queues/q/channels/query", query),
        11 if rng.random() => {
            post("/v1/queues/q/items/query", with_field(&["state", "attempts", "priority", "consumer"], rng))
        }
        11 => post("/v1/queues/q/items/query", query),
        12 => post(
            "/v1/limiter/rules",
            json!({"name": format!("own-{}", rng.random_range(0..5)), "key_values": key_values, "limit": 2}),
        ),
        13 | 17 => {
            let name = format!("{}-{}", ["own", "other"][rng.random_range(0..2)], rng.random_range(0..5));
            let rule = json!({"name": name, "key_values": {"team": "a"}, "limit": rng.random_range(0..9)});
            let rules = if rng.random() { json!([rule]) } else { json!([]) };
            post("/v1/limiter/explain", json!({"key_values": key_values, "rules": rules}))
        }
        14 => post(&format!("/v1/queues/q/items/{item}/ack"), json!({"lease_token": lease})),
        15 => post("/v1/queues/q/purge", json!({"query": {"filter": {"n": 1}}})),
        18 => post("/v1/queues/q/history/query", query),
        19 => post("/v1/queues/q/history/count", json!({"query": query, "group_by": ["n"]})),
        _ => (Method::GET, format!("/v1/queues/q/items/{item}"), Value::Null),
    }
}

#[tokio::test]
async fn the_answers_are_those_of_a_smaller_world() {
    let mut statuses = BTreeMap::<u64, usize>::new();
    for seed in 0..3 {
        let mut worlds = Worlds::new().await;
        let mut rng = StdRng::seed_from_u64(seed);
        for _ in 0..CALLS {
            noise(&worlds, &mut rng).await;
            let (method, path, body) = call(&mut rng, worlds.names[0].get("item").map_or(0, Vec::len));
            let seen = worlds.both(method, &path, &body).await;
            *statuses.entry(seen["status"].as_u64().unwrap()).or_default() += 1;
        }
    }
    assert!(statuses[&200] > CALLS, "{statuses:?}");
}
