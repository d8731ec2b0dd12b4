//! What queries can do with each kind of resource. The table in the reference of the query language is compared with the API.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use serde_json::{Value, json};
use willow_api::ErrorCode;
use willow_model::fields::{self, Takes};

use super::harness::{Harness, Reply};

const PAGE: &str = include_str!("../../../../docs/reference/query-language.md");
/// Each kind has a resource with each of these as the value of `n`, or else as its owner or name.
const LABELS: [&str; 4] = ["2", "0", "3", "1"];

/// A row of the table.
struct Kind<'a> {
    server: &'a Harness,
    name: &'static str,
    /// `GET` or `POST`, and the path.
    endpoint: (&'static str, String),
}

/// The cells of the table, with the headings in the first row.
fn table() -> Vec<Vec<&'static str>> {
    table_below("## What each resource supports")
}

fn table_below(heading: &str) -> Vec<Vec<&'static str>> {
    let (_, section) = PAGE.split_once(heading).unwrap();
    let lines = section.lines().skip_while(|line| !line.starts_with('|')).take_while(|line| line.starts_with('|'));
    let cells =
        |line: &'static str| line.trim_matches('|').split('|').map(|cell| cell.trim().trim_matches('`')).collect();
    lines.filter(|line| !line.starts_with("|-")).map(cells).collect()
}

async fn fill(server: &Arc<Harness>) {
    let post = async |path: &str, body: Value| {
        let reply = server.post(path, &body).await;
        assert!(reply.status.is_success(), "{path}: {}", reply.json());
        reply.json()
    };
    let rule = json!({"name": "r", "key_values": {"n": {"any": true}, "held": true}, "limit": 9});
    post("/v1/limiter/rules", rule).await;
    for n in LABELS {
        let (name, held) = (format!("of-{n}"), json!({"n": n, "held": true}));
        post("/v1/spaces", json!({"name": name})).await;
        post("/v1/locks", json!({"key_values": {"n": n}, "owner": n, "ttl_ms": 3_600_000})).await;
        post("/v1/limiter/rules", json!({"name": name, "key_values": {"n": n, "unused": true}, "limit": 1})).await;
        post("/v1/limiter/rules/r/overrides", json!({"name": name, "key_values": held, "limit": 5})).await;
        post("/v1/limiter/counters/increment", json!({"key_values": held, "hold": {"ttl_ms": 3_600_000}})).await;
        post("/v1/queues", json!({"name": name, "key_values": {"n": n}, "defaults": {"max_attempts": 1}})).await;
    }
    for n in LABELS {
        let item = json!({"key_values": {"n": n}});
        post("/v1/queues/of-2/items", item.clone()).await;
        let taken = post("/v1/queues/of-2/dequeue", json!({"query": {"where": {"n": {"eq": n}}}})).await;
        let (id, token) = (taken["items"][0]["item"].as_str().unwrap(), &taken["items"][0]["lease_token"]);
        post(&format!("/v1/queues/of-2/items/{id}/nack"), json!({"lease_token": token})).await;
        post("/v1/queues/of-2/items", item.clone()).await;
        post("/v1/item-groups", item.clone()).await;
        post("/v1/queues/of-0/items", item.clone()).await;
        let taken = &post("/v1/queues/of-0/dequeue", json!({})).await["items"][0];
        let ack = json!({"item": taken["item"], "lease_token": taken["lease_token"], "action": "ack", "output": n});
        post("/v1/queues/of-0/settle", json!({"items": [ack]})).await;
        let schedule = json!({"item": item, "cron": ["0 0 29 2 *"]});
        assert!(server.put("/v1/queues/of-2/schedules", &schedule).await.status.is_success());
        let wait = json!({"query": {"where": {"n": {"eq": "none"}}}, "wait_ms": 3_600_000, "consumer": n});
        let server = Arc::clone(server);
        tokio::spawn(async move { server.post("/v1/queues/of-2/dequeue", &wait).await });
    }
    while server.get("/v1/queues/of-2").await.ok(200)["consumers_waiting"] != LABELS.len() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// What tells the results on a page apart.
fn labels(page: &Value) -> Vec<String> {
    let results = ["items", "changes", "spaces"].iter().find_map(|list| page[list].as_array()).unwrap();
    let label = |it: &Value| {
        let labels = [&it["key_values"]["n"], &it["owner"], &it["consumer"], &it["number"]];
        let label = labels.into_iter().find(|label| !label.is_null()).unwrap();
        label.as_str().map_or_else(|| label.to_string(), str::to_owned)
    };
    results.iter().map(label).collect()
}

fn sorted(mut labels: Vec<String>) -> Vec<String> {
    labels.sort();
    labels
}

impl Kind<'_> {
    async fn ask(&self, request: &Value) -> Reply {
        let (method, path) = &self.endpoint;
        if *method == "POST" {
            return self.server.post(path, request).await;
        }
        let parameter = |(name, value): (&String, &Value)| match value {
            Value::String(text) => format!("{name}={text}"),
            Value::Number(number) => format!("{name}={number}"),
            _ => format!("{name}=any"),
        };
        let parameters: Vec<String> = request.as_object().unwrap().iter().map(parameter).collect();
        self.server.get(&format!("{path}?{}", parameters.join("&"))).await
    }

    async fn list(&self, request: Value) -> Vec<String> {
        labels(&self.ask(&request).await.ok(200))
    }

    /// Like [`Kind::list`]. `None` if the clause is refused.
    async fn list_if_supported(&self, request: Value) -> Option<Vec<String>> {
        let reply = self.ask(&request).await;
        let code = match self.name {
            "changes" => ErrorCode::InvalidField,
            "spaces" => ErrorCode::InvalidParameter,
            _ => ErrorCode::InvalidQuery,
        };
        if reply.status.is_success() {
            return Some(labels(&reply.json()));
        }
        reply.problem(code);
        None
    }

    /// Whether the API has what the column says. Panics if it accepts the request and answers wrongly.
    async fn supports(&self, column: &str) -> bool {
        let all = self.list(json!({})).await;
        assert!(all.len() >= LABELS.len(), "{}: {all:?}", self.name);
        let checked = match column {
            "limit and pages" => self.check_pages(&all).await,
            "order by" => self.check_order(&all).await,
            "fields" => self.check_fields(&all).await,
            "pick random" => self.check_random(&all).await,
            "pick round robin" => self.check_round_robin(&all).await,
            "all spaces" => self.check_all_spaces(&all).await,
            _ => panic!("the column {column} is not tested"),
        };
        checked.is_some()
    }

    async fn check_pages(&self, all: &[String]) -> Option<()> {
        let (mut request, mut found) = (json!({"limit": 3}), Vec::new());
        self.list_if_supported(request.clone()).await?;
        loop {
            let page = self.ask(&request).await.ok(200);
            assert_eq!(labels(&page).len(), 3.min(all.len() - found.len()), "{}", self.name);
            found.extend(labels(&page));
            let Some(token) = page.get("next_page_token") else { break };
            request["page_token"] = token.clone();
        }
        assert_eq!(found, all, "{}", self.name);
        self.ask(&json!({"page_token": "other"})).await.problem(ErrorCode::PageTokenMismatch);
        Some(())
    }

    async fn check_order(&self, all: &[String]) -> Option<()> {
        let key = match self.name {
            "sessions" => "_willow_owner",
            "waiting workers" => "_willow_consumer",
            _ => "n",
        };
        let mut found = self.list_if_supported(json!({"order_by": [{"key": key, "direction": "desc"}]})).await?;
        found.reverse();
        assert_eq!(found, sorted(all.to_vec()), "{}", self.name);
        Some(())
    }

    async fn check_fields(&self, all: &[String]) -> Option<()> {
        let test = |field: &str, exists: bool| json!({"where": {format!("_willow_{field}"): {"exists": exists}}});
        assert_eq!(self.list_if_supported(test("unknown", true)).await, None, "{}", self.name);
        let refusal = self.ask(&test("unknown", true)).await.json();
        let (_, fields) = refusal["detail"].as_str().unwrap().split_once("their fields are @")?;
        for field in fields.split(", @") {
            let found = [self.list(test(field, true)).await, self.list(test(field, false)).await].concat();
            assert_eq!(sorted(found), sorted(all.to_vec()), "{}: {field}", self.name);
            assert!(PAGE.contains(&format!("`{field}`")), "{}: {field} is not on the page", self.name);
        }
        Some(())
    }

    async fn check_random(&self, all: &[String]) -> Option<()> {
        let mut seen = BTreeSet::new();
        // The chance that so many samples miss a resource is below 10^-38.
        for _ in 0..100 {
            let sample = self.list_if_supported(json!({"pick": "random", "limit": 3})).await?;
            assert_eq!((sample.len(), sample.iter().collect::<BTreeSet<_>>().len()), (3, 3), "{}", self.name);
            seen.extend(sample);
            if seen.len() == all.len() {
                break;
            }
        }
        assert_eq!(Vec::from_iter(seen), sorted(all.to_vec()), "{}", self.name);
        Some(())
    }

    async fn check_round_robin(&self, all: &[String]) -> Option<()> {
        let mut turns = all.iter().cloned().cycle();
        for limit in [None, Some(3), Some(2), Some(100), None] {
            let mut request = json!({"pick": {"round_robin": {"cursor": "c"}}});
            if let Some(limit) = limit {
                request["limit"] = json!(limit);
            }
            let expected: Vec<String> = turns.by_ref().take(all.len().min(limit.unwrap_or(1))).collect();
            assert_eq!(self.list_if_supported(request).await?, expected, "{}: limit {limit:?}", self.name);
        }
        Some(())
    }

    async fn check_all_spaces(&self, all: &[String]) -> Option<()> {
        let reply = self.server.post(&self.endpoint.1.replace("/v1/", "/v1/spaces/-/"), &json!({})).await;
        if !reply.status.is_success() {
            reply.problem(ErrorCode::InvalidName);
            return None;
        }
        assert_eq!(labels(&reply.json()), all, "{}", self.name);
        Some(())
    }
}

#[tokio::test]
async fn every_cell_of_the_table_of_resources_is_true() {
    let server = Arc::new(Harness::start().await);
    fill(&server).await;
    let table = table();
    for row in &table[1..] {
        let (method, path) = row[1].split_once(' ').unwrap();
        let queue = if matches!(row[0], "finished items" | "jobs") { "of-0" } else { "of-2" };
        let path = path.replace("{queue}", queue).replace("{rule}", "r");
        let kind = Kind { server: &server, name: row[0], endpoint: (method, path) };
        assert_eq!(row.len(), table[0].len(), "{}", kind.name);
        for (column, cell) in table[0].iter().zip(row).skip(2) {
            if (kind.name, *column, *cell) != ("spaces", "all spaces", "–") {
                assert_eq!(if kind.supports(column).await { "yes" } else { "no" }, *cell, "{}: {column}", kind.name);
            }
        }
    }
}

/// The channels of the items that 20 such dequeues get from a new queue, which has 20 items in each of 4 channels.
async fn dequeued(request: &Value) -> Vec<Vec<String>> {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    let items: Vec<Value> = LABELS.iter().flat_map(|n| vec![json!({"key_values": {"n": n}}); 20]).collect();
    server.post("/v1/queues/q/items/batch", &json!({"items": items})).await.ok(200);
    let mut replies = Vec::new();
    for _ in 0..20 {
        replies.push(labels(&server.post("/v1/queues/q/dequeue", request).await.ok(200)));
    }
    replies
}

fn query(text: &str) -> Value {
    json!(text.parse::<willow_query::Query>().unwrap())
}

#[tokio::test]
async fn every_row_of_the_table_of_dequeues_is_true() {
    let plain = dequeued(&json!({})).await;
    for row in &table_below("## Queries in a dequeue")[1..] {
        let found = dequeued(&json!({"query": query(row[0])})).await;
        // The chance that a random order is the plain one is below 10^-12.
        assert_ne!(found, plain, "{}", row[0]);
        let expected = dequeued(&serde_json::from_str(row[1]).unwrap()).await;
        match row[0] {
            "pick random" => {}
            // The turns follow the ids of the channels, which differ between queues.
            clause if clause.starts_with("pick round robin") => {
                let rounds =
                    |turns: Vec<Vec<String>>| turns.chunks(4).map(|round| sorted(round.concat())).collect::<Vec<_>>();
                assert_eq!(rounds(found), rounds(expected));
            }
            clause => assert_eq!(found, expected, "{clause}"),
        }
    }
}

#[tokio::test]
async fn the_query_of_a_dequeue_combines_with_its_other_fields() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    server
        .post("/v1/queues/q/items/batch", &json!({"items": vec![json!({"key_values": {"n": 1}}); 200]}))
        .await
        .ok(200);
    let dequeue = async |text: &str, mut request: Value| {
        request["query"] = query(text);
        server.post("/v1/queues/q/dequeue", &request).await
    };
    for (text, request, items) in [
        ("limit 3", json!({"max_items": 2}), 2),
        ("limit 3", json!({"max_items": 9}), 3),
        ("limit 3", json!({"consumer": "worker"}), 1),
        ("limit 100", json!({}), 100),
        ("pick random", json!({"order": "priority"}), 1),
        ("pick random", json!({"order": "random"}), 1),
        ("pick round robin \"c\"", json!({"order": {"round_robin": {"cursor": "d"}}}), 1),
    ] {
        assert_eq!(labels(&dequeue(text, request.clone()).await.ok(200)).len(), items, "{text} with {request}");
    }
    dequeue("pick random", json!({"order": "oldest"})).await.problem(ErrorCode::InvalidField);
    dequeue("pick round robin \"c\"", json!({"order": "random"})).await.problem(ErrorCode::InvalidField);
}

#[test]
fn the_table_of_resources_has_every_query_endpoint() {
    let document: Value = serde_json::from_str(crate::openapi::JSON_31).unwrap();
    let paths = document["paths"].as_object().unwrap().keys();
    let queries = paths.filter(|path| path.ends_with("/query") && !path.starts_with("/v1/spaces/"));
    let expected: BTreeSet<String> =
        queries.map(|path| format!("POST {path}")).chain(["GET /v1/spaces".into()]).collect();
    assert_eq!(table()[1..].iter().map(|row| row[1].to_owned()).collect::<BTreeSet<_>>(), expected);
}

#[test]
fn a_field_takes_every_value_that_the_api_shows() {
    let document: Value = serde_json::from_str(crate::openapi::JSON_31).unwrap();
    let enums = [
        (fields::ITEMS, "state", "ItemState"),
        (fields::DEAD_LETTERS, "death", "Death"),
        (fields::HISTORY, "result", "WorkResult"),
        (fields::QUEUES, "state", "QueueState"),
        (fields::RULES, "mode", "RuleMode"),
        (fields::BUCKETS, "mode", "RuleMode"),
        (fields::BUCKETS, "breaker", "BreakerState"),
        (fields::PAST_HOLDERS, "end", "GrantEnd"),
        (fields::ITEM_GROUPS, "state", "ItemGroupState"),
        (fields::FINISHED_ITEMS, "result", "WorkResult"),
        (fields::JOBS, "state", "JobState"),
        (fields::JOBS, "death", "Death"),
    ];
    let declared = include_str!("../../../model/src/fields.rs").matches("Takes::OneOf(").count();
    assert_eq!(enums.len(), declared, "add the new field to this test");
    for (fields, field, schema) in enums {
        let Some(Takes::OneOf(taken)) = fields.get(field) else { panic!("{} have no {field}", fields.of) };
        let shown = document["components"]["schemas"][schema]["enum"].as_array().unwrap().iter();
        // Dead letters are a resource of their own.
        let shown =
            shown.map(|value| value.as_str().unwrap()).filter(|value| (schema, *value) != ("ItemState", "dead"));
        // After a failed attempt, an item is retried, so it has not finished.
        let shown = shown.filter(|value| fields.of != fields::FINISHED_ITEMS.of || *value != "failed");
        assert_eq!(taken, shown.collect::<Vec<_>>(), "{field} of {}", fields.of);
        let listed: Vec<String> = taken.iter().map(|value| format!("`{value:?}`")).collect();
        assert!(PAGE.contains(&format!("`{field}` ({})", listed.join(", "))), "the page lacks values of {field}");
    }
}

#[tokio::test]
async fn rules_and_overrides_are_filtered_and_ordered_by_their_limit() {
    let server = Harness::start().await;
    for (name, limit) in [("a", json!(20)), ("b", json!("unlimited")), ("c", json!(3)), ("d", json!(100))] {
        let rule = json!({"name": name, "key_values": {"of": name, "n": {"any": true}}, "limit": limit});
        server.post("/v1/limiter/rules", &rule).await.ok(201);
        for rule in ["a", name].into_iter().collect::<BTreeSet<_>>() {
            let override_ = json!({"name": name, "key_values": {"of": rule, "n": name}, "limit": limit});
            server.post(&format!("/v1/limiter/rules/{rule}/overrides"), &override_).await.ok(201);
        }
    }
    for path in ["/v1/limiter/rules/query", "/v1/limiter/rules/a/overrides/query"] {
        let names = async |text: &str| -> String {
            let query: willow_query::Query = text.parse().unwrap();
            let page = server.post(path, &json!(query)).await.ok(200);
            page["items"].as_array().unwrap().iter().map(|it| it["name"].as_str().unwrap()).collect()
        };
        assert_eq!(names("order by @limit").await, "cadb", "{path}");
        assert_eq!(names("@limit >= 20 order by @limit desc").await, "da", "{path}");
        assert_eq!(names("@limit = \"unlimited\"").await, "b", "{path}");
    }
    let facets = json!({"query": {"where": {"_willow_limit": {"lt": 50}}}, "key": "_willow_limit"});
    assert_eq!(server.post("/v1/limiter/rules/query/facets", &facets).await.ok(200)["total"], 2);
}

#[tokio::test]
async fn pages_of_spaces_and_changes_belong_to_their_request() {
    let server = Harness::start().await;
    for name in ["a", "b", "z"] {
        server.post("/v1/spaces", &json!({"name": name})).await.ok(201);
        server.post("/v1/queues", &json!({"name": name})).await.ok(201);
    }
    assert_eq!(server.get("/v1/spaces").await.ok(200).get("next_page_token"), None);
    server.get("/v1/spaces?limit=0").await.problem(ErrorCode::OutOfBounds);
    let first = server.get("/v1/spaces?limit=2").await.ok(200);
    let token = first["next_page_token"].as_str().unwrap();
    // The last space of the page need not exist any more.
    server.delete("/v1/spaces/b").await.ok(202);
    let rest = server.get(&format!("/v1/spaces?page_token={token}")).await.ok(200);
    assert_eq!([&rest["spaces"][0]["name"], &rest["spaces"][1]["name"]], ["default", "z"]);

    server.post("/v1/changes/query", &json!({"page_token": token})).await.problem(ErrorCode::PageTokenMismatch);
    let first = server.post("/v1/changes/query", &json!({"of": "queue", "limit": 1})).await.ok(200);
    let mut next = json!({"page_token": first["next_page_token"]});
    server.post("/v1/changes/query", &next).await.problem(ErrorCode::PageTokenMismatch);
    next["of"] = json!("queue");
    assert_eq!(labels(&server.post("/v1/changes/query", &next).await.ok(200)).len(), 2);
}

#[tokio::test]
async fn a_bulk_operation_rejects_every_limit() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    server.post("/v1/queues/q/items", &json!({"key_values": {"a": 1}})).await.ok(201);
    for limit in [99, 100] {
        server.post("/v1/queues/q/purge", &json!({"query": {"limit": limit}})).await.problem(ErrorCode::InvalidQuery);
    }
    assert_eq!(server.get("/v1/queues/q").await.ok(200)["counts"]["waiting"], 1);
}
