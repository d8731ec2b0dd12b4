//! A caller cannot learn whether a hidden resource exists, and cannot use the names of other callers.

use serde_json::{Value, json};
use willow_api::ErrorCode;

use super::access::{Guarded, calls};
use crate::openapi;

/// What the caller can tell from an answer, besides the name.
async fn seen(
    guarded: &Guarded,
    token: &str,
    (method, path, body): (&http::Method, &str, &Value),
    name: &str,
) -> Value {
    let reply = guarded.server.call_as(token, method.clone(), &path.replace("NAME", name), body).await;
    let text = String::from_utf8(reply.bytes.to_vec()).unwrap();
    json!([reply.status.as_u16(), text.replace(name, "NAME")])
}

/// The example for the body of a call.
fn example(document: &Value, path: &str, method: &http::Method) -> Value {
    let operation = &document["paths"][path][method.as_str().to_lowercase()];
    let schema = &operation["requestBody"]["content"]["application/json"]["schema"];
    let choices = schema["oneOf"].as_array().into_iter().flatten();
    let reference = choices.chain([schema]).find_map(|schema| schema["$ref"].as_str());
    let schema = reference.and_then(|reference| document.pointer(reference.strip_prefix('#')?));
    schema.map_or(Value::Null, |schema| schema["example"].clone())
}

#[tokio::test]
async fn hidden_queues_and_spaces_look_like_absent_ones() {
    let guarded = Guarded::start().await;
    let admin = &guarded.admin;
    guarded.post(admin, "/v1/queues", json!({"name": "hidden"})).await.ok(201);
    guarded.post(admin, "/v1/spaces", json!({"name": "hidden"})).await.ok(201);
    guarded.post(admin, "/v1/spaces/hidden/queues", json!({"name": "hidden"})).await.ok(201);
    let grants = [
        ("of-queue", json!({"allow": ["operator"], "space": "default", "queues": ["own"]})),
        (
            "of-team-in-queue",
            json!({"allow": ["operator"], "space": "default", "queues": ["own"], "where": "team = \"a\""}),
        ),
        ("of-space", json!({"allow": ["operator"], "space": "own"})),
        ("of-nothing", json!({"allow": ["metrics.read"]})),
    ];
    let document = openapi::generate::document();
    let id = "0190163d-8694-739b-aea5-966c26f8ad91";
    for (name, grant) in grants {
        let token = guarded.add(name, grant).await;
        for (path, method, _) in calls() {
            let body = example(&document, &path, &method);
            let with_ids = |path: &str| {
                let ids = ["{channel}", "{item}", "{lock}", "{counter}", "{rule}", "{override}"];
                ids.iter().fold(path.to_owned(), |path, one| path.replace(one, id))
            };
            let of_queue = path.contains("{queue}").then(|| with_ids(&path.replace("{queue}", "NAME")));
            let is_in_space = ["limiter", "locks", "overview", "queues", "requests", "sessions"];
            let rest = path.strip_prefix("/v1/").filter(|rest| is_in_space.iter().any(|start| rest.starts_with(start)));
            let in_space = rest.map(|rest| with_ids(&format!("/v1/spaces/NAME/{rest}")).replace("{queue}", "hidden"));
            let of_space = path.contains("{space}").then(|| path.replace("{space}", "NAME"));
            for url in [of_queue, in_space, of_space].into_iter().flatten() {
                let call = (&method, &*url, &body);
                let [hidden, absent] =
                    [seen(&guarded, &token, call, "hidden").await, seen(&guarded, &token, call, "absent").await];
                assert_eq!(hidden, absent, "{method} {url} {body} by {name}");
            }
        }
    }
}

#[tokio::test]
async fn a_rule_that_is_tried_out_stands_beside_a_hidden_one() {
    let guarded = Guarded::start().await;
    let team = guarded.add("team", json!({"allow": ["operator"], "where": "team = \"a\""})).await;
    let rule =
        |name: &str, key_values: Value, limit: u64| json!({"name": name, "key_values": key_values, "limit": limit});
    let rules = "/v1/limiter/rules";
    guarded.post(&guarded.admin, rules, rule("hidden", json!({"n": {"any": true}}), 0)).await.ok(201);
    guarded.post(&team, rules, rule("own", json!({"team": "a"}), 0)).await.ok(201);
    let explain = async |name: &str, limit: u64| {
        let rules = json!([rule(name, json!({"team": "a", "n": 1}), limit)]);
        let body = json!({"key_values": {"team": "a", "n": 1}, "rules": rules});
        let explained = guarded.post(&team, "/v1/limiter/explain", body).await.ok(200);
        let names = |field: &str| {
            let names = explained[field].as_array().unwrap().iter();
            names
                .map(|rule| rule["name"].as_str().or_else(|| rule["rule_name"].as_str()).unwrap().to_owned())
                .collect::<Vec<_>>()
        };
        (explained["allowed"].clone(), names("rules"), names("denied_by"))
    };
    let list = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
    for name in ["hidden", "absent"] {
        assert_eq!(explain(name, 5).await, (json!(false), list(&[name, "own"]), list(&["own"])));
        assert_eq!(explain(name, 0).await, (json!(false), list(&[name, "own"]), list(&["own", name])));
    }
    assert_eq!(explain("own", 5).await, (json!(false), list(&["own"]), list(&[])), "it replaces a rule that is shown");
}

/// A team and others share a limit. The team sees how much is used, but of the holders and of the items before its own only
/// those that it may see anyway.
#[tokio::test]
async fn explain_hides_the_holders_and_items_of_others() {
    let guarded = Guarded::start().await;
    let admin = &guarded.admin;
    for queue in ["q", "other"] {
        guarded.post(admin, "/v1/queues", json!({"name": queue})).await.ok(201);
    }
    let queue = json!({"allow": ["queues.read"], "where": "team = \"a\"", "queues": ["q"], "space": "default"});
    let limits = json!({"allow": ["limits.read"], "where": "team = \"a\""});
    let team = json!({"name": "team", "grants": [queue, limits]});
    let team = guarded.post(admin, "/v1/access/identities", team).await.ok(201)["token"].as_str().unwrap().to_owned();
    let reader = guarded.add("reader", json!({"allow": ["queues.read"]})).await;
    let rules = [("of-team", json!({"team": "a"})), ("of-all", json!({"team": {"any": true}}))];
    for (name, key_values) in rules {
        let rule = json!({"name": name, "key_values": key_values, "limit": 3});
        guarded.post(admin, "/v1/limiter/rules", rule).await.ok(201);
    }
    for (queue, team) in [("other", "a"), ("q", "a"), ("q", "b")] {
        guarded.post(admin, &format!("/v1/queues/{queue}/items"), json!({"key_values": {"team": team}})).await.ok(201);
        guarded.post(admin, &format!("/v1/queues/{queue}/dequeue"), json!({})).await.ok(200);
    }
    guarded.post(admin, "/v1/limiter/counters/increment", json!({"key_values": {"team": "a"}})).await.ok(200);
    guarded.post(admin, "/v1/queues/q/items", json!({"key_values": {"team": "b"}})).await.ok(201);
    let waiting = guarded.post(admin, "/v1/queues/q/items", json!({"key_values": {"team": "a", "n": 1}})).await.ok(201);

    let path = format!("/v1/queues/q/items/{}/explain", waiting["item"].as_str().unwrap());
    let seen = async |token: &str| {
        let explained = guarded.server.call_as(token, http::Method::GET, &path, &Value::Null).await.ok(200);
        let limited = explained["channel"]["reasons"][0]["denied_by"].as_array().unwrap().clone();
        let kinds = |limit: &Value| {
            let holders = limit["holders"].as_array().into_iter().flatten();
            let mut kinds: Vec<_> =
                holders.map(|of| format!("{} {}", of["kind"], of["queue"]).replace('"', "")).collect();
            kinds.sort();
            (limit["rule_name"].as_str().unwrap().to_owned(), limit["used"].as_u64().unwrap(), kinds.join(", "))
        };
        let mut limits: Vec<_> = limited.iter().map(kinds).collect();
        limits.sort();
        (explained["ahead"]["in_queue"].as_u64().unwrap(), limits)
    };
    let limit = |name: &str, holders: &str| (name.to_owned(), 3, holders.to_owned());
    let all = "counter null, item other, item q";
    assert_eq!(seen(admin).await, (1, vec![limit("of-all", all), limit("of-team", all)]));
    assert_eq!(seen(&team).await, (0, vec![limit("of-team", "counter null, item q")]));
    assert_eq!(seen(&reader).await, (1, vec![]), "limits need a permission of their own");
}

#[tokio::test]
async fn names_of_cursors_keys_and_sources_belong_to_who_chose_them() {
    let guarded = Guarded::start().await;
    guarded.post(&guarded.admin, "/v1/queues", json!({"name": "q"})).await.ok(201);
    let team = guarded.add("team", json!({"allow": ["operator"], "where": "team = \"a\""})).await;
    let item = |key: &str| json!({"key_values": {"team": "a"}, "idempotency_key": key});
    let from = |source: &str| json!({"key_values": {"team": "a"}, "source": {"name": source, "position": 1}});
    let turn = |cursor: &str| json!({"order": {"round_robin": {"cursor": cursor}}});
    let pick = |cursor: &str| json!({"pick": {"round_robin": {"cursor": cursor}}});
    for token in [&guarded.admin, &team] {
        // The longest names that are allowed.
        guarded.post(token, "/v1/queues/q/items", item(&"k".repeat(256))).await.ok(201);
        guarded.post(token, "/v1/queues/q/items", from(&"s".repeat(128))).await.ok(201);
        guarded.post(token, "/v1/queues/q/dequeue", turn(&"c".repeat(128))).await.ok(200);
        guarded.post(token, "/v1/locks/query", pick(&"c".repeat(128))).await.ok(200);
        // This is how the server marks the names of an identity.
        let forged = "\u{0}2 mine";
        guarded.post(token, "/v1/queues/q/items", item(forged)).await.problem(ErrorCode::OutOfBounds);
        guarded.post(token, "/v1/queues/q/items", from(forged)).await.problem(ErrorCode::OutOfBounds);
        guarded.post(token, "/v1/queues/q/dequeue", turn(forged)).await.problem(ErrorCode::OutOfBounds);
        guarded.post(token, "/v1/locks/query", pick(forged)).await.problem(ErrorCode::InvalidQuery);
    }
}

#[tokio::test]
async fn the_query_of_a_result_narrows_the_scope_of_the_caller() {
    let guarded = Guarded::start().await;
    let admin = &guarded.admin;
    let team = guarded.add("team", json!({"allow": ["producer"], "where": "team = \"a\""})).await;
    guarded.post(admin, "/v1/queues", json!({"name": "q"})).await.ok(201);
    let add = async |team: &str| {
        let item = json!({"key_values": {"team": team, "task": 1}});
        guarded.post(admin, "/v1/queues/q/items", item).await.ok(201)["item"].as_str().unwrap().to_owned()
    };
    let get = async |token: &str, item: &str, query: &str| {
        let path = format!("/v1/queues/q/items/{item}/result?query={query}");
        guarded.server.call_as(token, http::Method::GET, &path, &Value::Null).await
    };
    let (own, hidden) = (add("a").await, add("b").await);
    for has_ended in [false, true] {
        if has_ended {
            for item in [&own, &hidden] {
                let path = format!("/v1/queues/q/items/{item}");
                guarded.server.call_as(admin, http::Method::DELETE, &path, &Value::Null).await.ok(200);
            }
        }
        for token in [admin, &team] {
            assert_eq!(get(token, &own, "task%3D1").await.ok(200)["ended"], has_ended);
            get(token, &own, "task%3D2").await.problem(ErrorCode::ItemNotFound);
        }
        get(&team, &hidden, "task%3D1").await.problem(ErrorCode::ItemNotFound);
    }
    for query in ["task%3D", "limit+1", "%40attempts%3D1", "metadata.a%3D1"] {
        get(admin, &own, query).await.problem(ErrorCode::InvalidQuery);
    }
}
