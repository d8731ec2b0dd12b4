//! The metrics that announce the expiry of tokens.

use http::Method;
use serde_json::{Value, json};

use super::access::{Guarded, IDENTITIES};

/// The identities in the metrics, and the lifetimes of their tokens in seconds.
async fn lifetimes(guarded: &Guarded) -> Vec<(String, u64)> {
    let reply = guarded.server.call_as(&guarded.admin, Method::GET, "/metrics", &Value::Null).await;
    let text = String::from_utf8(reply.bytes.to_vec()).unwrap();
    let series = |which: &str| -> Vec<(String, u64)> {
        let start = format!("willow_token_{which}_timestamp_seconds{{identity=\"");
        let pairs = text.lines().filter_map(|line| line.strip_prefix(&start)?.split_once("\"} "));
        pairs.map(|(name, value)| (name.to_owned(), value.parse().unwrap())).collect()
    };
    series("end").into_iter().zip(series("start")).map(|((name, end), (_, start))| (name, end - start)).collect()
}

#[tokio::test]
async fn metrics_say_when_an_identity_will_have_no_valid_token() {
    let guarded = Guarded::start().await;
    for (name, expires_in_ms) in [("rotated", 3_600_000), ("forgotten", 7_200_000)] {
        let identity = json!({"name": name, "grants": [{"allow": ["worker"]}], "token_expires_in_ms": expires_in_ms});
        guarded.post(&guarded.admin, IDENTITIES, identity).await.ok(201);
    }
    assert_eq!(lifetimes(&guarded).await, [("rotated".into(), 3600), ("forgotten".into(), 7200)]);

    let path = format!("{IDENTITIES}/rotated/tokens");
    assert!(guarded.post(&guarded.admin, &path, json!({"expires_in_ms": 86_400_000})).await.status.is_success());
    assert_eq!(lifetimes(&guarded).await, [("forgotten".into(), 7200), ("rotated".into(), 86_400)]);
    guarded.server.clock.advance(7_200_000);
    assert_eq!(lifetimes(&guarded).await, [("rotated".into(), 86_400)]);
}
