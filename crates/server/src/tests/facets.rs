//! Which keys and values the matches of a query have, over HTTP and for callers who may not see everything.

use http::Method;
use serde_json::{Value, json};

use super::{harness::Harness, security::access::Guarded};

#[tokio::test]
async fn facets_have_keys_types_and_frequent_values() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    for key_values in [json!({"repo": "a", "n": 1}), json!({"repo": "a", "n": {"u8": 1}}), json!({"repo": "b"})] {
        server.post("/v1/queues/q/items", &json!({"key_values": key_values})).await.ok(201);
    }
    let facets = server.post("/v1/queues/q/items/query/facets", &json!({})).await.ok(200);
    let value = |value: Value, count: u64| json!({"value": value, "count": count});
    let n = json!({"key": "n", "count": 2, "values_count": 2, "types": ["u8", "i64"],
        "values": [value(json!({"u8": 1}), 1), value(json!(1), 1)]});
    let repo = json!({"key": "repo", "count": 3, "values_count": 2, "types": ["string"],
        "values": [value(json!("a"), 2), value(json!("b"), 1)]});
    assert_eq!(facets, json!({"total": 3, "facets": [repo, n]}));
    let wrong = [
        (json!({"limit": 0}), "OUT_OF_BOUNDS", "limit"),
        (json!({"limit": 101}), "OUT_OF_BOUNDS", "limit"),
        (json!({"key": "_willow_nothing"}), "INVALID_QUERY", "key"),
        (json!({"key": ""}), "INVALID_KEY_VALUES", "key"),
        (json!({"query": {"where": {"_willow_state": {"eq": "done"}}}}), "INVALID_QUERY", "query.where"),
    ];
    for (body, code, field) in wrong {
        let problem = server.post("/v1/queues/q/items/query/facets", &body).await.json();
        assert_eq!((&problem["code"], &problem["field"]), (&json!(code), &json!(field)), "{body} {problem}");
    }
}

/// A team sees its own keys and values, and numbers that do not depend on others.
#[tokio::test]
async fn hidden_resources_are_not_counted() {
    let guarded = Guarded::start().await;
    let admin = &guarded.admin;
    guarded.post(admin, "/v1/queues", json!({"name": "q", "key_values": {"kind": "ci"}})).await.ok(201);
    guarded.post(admin, "/v1/queues", json!({"name": "own", "key_values": {"kind": "own"}})).await.ok(201);
    for team in ["a", "b"] {
        let key_values = json!({"team": team, team: "secret"});
        for _ in 0..2 {
            guarded.post(admin, "/v1/queues/q/items", json!({"key_values": key_values})).await.ok(201);
        }
        guarded.post(admin, "/v1/locks", json!({"key_values": key_values, "ttl_ms": 60000})).await.ok(200);
        let rule = json!({"name": team, "key_values": key_values, "limit": 5});
        guarded.post(admin, "/v1/limiter/rules", rule).await.ok(201);
        guarded.post(admin, "/v1/limiter/counters/increment", json!({"key_values": key_values})).await.ok(200);
    }
    let team = guarded.add("team", json!({"allow": ["operator"], "where": "team = \"a\""})).await;
    let of_queue = guarded.add("of-queue", json!({"allow": ["operator"], "space": "default", "queues": ["own"]})).await;
    let facets = async |token: &str, path: &str| {
        let facets = guarded.server.call_as(token, Method::POST, path, &json!({})).await.ok(200);
        let keys = facets["facets"].as_array().unwrap().iter().map(|facet| facet["key"].as_str().unwrap().to_owned());
        (facets["total"].as_u64().unwrap(), keys.collect::<Vec<_>>())
    };
    for (path, count) in [
        ("/v1/queues/q/items/query/facets", 2),
        ("/v1/queues/q/channels/query/facets", 1),
        ("/v1/locks/query/facets", 1),
        ("/v1/limiter/counters/query/facets", 1),
    ] {
        let (total, keys) = facets(admin, path).await;
        assert!(total >= 2 * count && ["a", "b", "team"].iter().all(|key| keys.contains(&(*key).to_owned())), "{path}");
        assert_eq!(facets(&team, path).await, (count, vec!["a".to_owned(), "team".to_owned()]), "{path}");
    }
    let (total, keys) = facets(&team, "/v1/limiter/rules/query/facets").await;
    assert!(total == 1 && !keys.contains(&"b".to_owned()), "{keys:?}");
    assert_eq!(facets(&team, "/v1/queues/query/facets").await, (0, vec![]), "it may see no queue as a whole");
    assert_eq!(facets(&of_queue, "/v1/queues/query/facets").await.0, 1);
    assert_eq!(facets(admin, "/v1/queues/query/facets").await.0, 2);
    let other =
        guarded.server.call_as(&of_queue, Method::POST, "/v1/queues/q/items/query/facets", &json!({})).await.json();
    assert_eq!(other["code"], "FORBIDDEN");
}
