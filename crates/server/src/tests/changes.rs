//! Who has changed something, over HTTP.

use http::Method;
use serde_json::{Value, json};
use willow_api::ErrorCode;

use super::security::access::Guarded;

const CHANGES: &str = "/v1/changes/query";

/// What the caller sees, the oldest first: who, what, the name, and the summary.
async fn seen(guarded: &Guarded, token: &str, query: Value) -> Vec<String> {
    let reply = guarded.post(token, CHANGES, query).await.ok(200);
    let text = |change: &Value, field: &str| change[field].as_str().unwrap_or("-").to_owned();
    let line = |change: &Value| ["by", "what", "name", "summary"].map(|field| text(change, field)).join(" ");
    let mut lines: Vec<String> = reply["changes"].as_array().unwrap().iter().map(line).collect();
    lines.reverse();
    lines
}

#[tokio::test]
async fn callers_see_who_has_changed_what_they_may_see() {
    let guarded = Guarded::start().await;
    let (all, of_b) = (json!({"allow": ["operator"]}), json!({"allow": ["operator"], "where": "team = \"b\""}));
    let (ann, bob) = (guarded.add("ann", all).await, guarded.add("bob", of_b).await);
    let nobody = guarded.add("nobody", json!({"allow": ["metrics.read"]})).await;
    let server = &guarded.server;
    let rule = |team: &str| json!({"name": team, "key_values": {"team": team}, "limit": 4});
    guarded.post(&ann, "/v1/limiter/rules", rule("a")).await.ok(201);
    guarded.post(&bob, "/v1/limiter/rules", rule("b")).await.ok(201);
    let changed = json!({"limit": 2, "mode": "shadow"});
    server.call_as(&ann, Method::PUT, "/v1/limiter/rules/a", &changed).await.ok(200);
    guarded.post(&ann, "/v1/queues", json!({"name": "q"})).await.ok(201);
    server.call_as(&ann, Method::PATCH, "/v1/queues/q", &json!({"max_items": 9})).await.ok(200);
    guarded.post(&ann, "/v1/queues/q/pause", json!({"query": {"where": {"team": {"eq": "a"}}}})).await.ok(200);
    let channel = json!({"key_values": {"team": "b"}, "set": {"owner": "bob"}});
    guarded.post(&bob, "/v1/queues/q/channels", channel).await.ok(200);

    let expected = [
        "ann rule.created a limit 4",
        "bob rule.created b limit 4",
        "ann rule.updated a limit 4 → 2, mode enforce → shadow",
        "ann queue.created q -",
        "ann queue.updated q max_items none → 9",
        "ann queue.paused q where team = \"a\"",
        "bob channel.created team=b owner bob",
    ];
    assert_eq!(seen(&guarded, &ann, json!({})).await, expected);
    assert_eq!(seen(&guarded, &bob, json!({})).await, [expected[1], expected[6]], "the rest is hidden");
    assert_eq!(seen(&guarded, &nobody, json!({})).await, [""; 0]);
    assert_eq!(seen(&guarded, &ann, json!({"of": "rule", "id": "a"})).await, [expected[0], expected[2]]);
    assert_eq!(seen(&guarded, &ann, json!({"queue": "q"})).await, expected[3..]);

    // Page by page.
    for (token, sizes) in [(&ann, &[3, 3, 1][..]), (&bob, &[2])] {
        let mut query = json!({"limit": 3});
        for size in sizes {
            let page = guarded.post(token, CHANGES, query.clone()).await.ok(200);
            assert_eq!(page["changes"].as_array().unwrap().len(), *size);
            query["before"] = page["next"].clone();
        }
        assert_eq!(query["before"], Value::Null, "that was the last page");
    }
    guarded.post(&ann, CHANGES, json!({"limit": 0})).await.problem(ErrorCode::OutOfBounds);
}

#[tokio::test]
async fn a_space_says_who_has_created_it() {
    let guarded = Guarded::start().await;
    guarded.post(&guarded.admin, "/v1/spaces", json!({"name": "team-a"})).await.ok(201);
    let changes = guarded.post(&guarded.admin, "/v1/spaces/team-a/changes/query", json!({})).await.ok(200);
    let [created] = &changes["changes"].as_array().unwrap()[..] else { panic!("{changes}") };
    assert_eq!([&created["by"], &created["what"], &created["name"]], ["root", "space.created", "team-a"]);
}
