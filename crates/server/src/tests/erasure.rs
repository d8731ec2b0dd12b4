//! The endpoint that erases a value.

use serde_json::{Value, json};
use willow_api::ErrorCode;

use super::harness::Harness;

const ERASE: &str = "/v1/spaces/default/erase";

async fn complete(server: &Harness, mut request: Value) -> Value {
    loop {
        let erasure = server.post(ERASE, &request).await.ok(200);
        let Some(token) = erasure.get("resume_token") else { return erasure };
        request["resume_token"] = token.clone();
    }
}

#[tokio::test]
async fn a_value_is_erased_and_the_journal_does_not_name_it() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    for tenant in ["acme", "acme", "other"] {
        server.post("/v1/queues/q/items", &json!({"key_values": {"tenant": tenant}})).await.ok(201);
    }
    let rule = json!({"name": "of-one", "key_values": {"tenant": "acme"}, "limit": 1});
    server.post("/v1/limiter/rules", &rule).await.ok(201);
    let waiting = async || server.get("/v1/queues/q").await.ok(200)["counts"]["waiting"].clone();

    let found = complete(&server, json!({"key_values": {"tenant": "acme"}, "dry_run": true})).await;
    assert_eq!((&found["erased"]["items"], found.get("scrub"), waiting().await), (&json!(2), None, json!(3)));
    let erased = complete(&server, json!({"key_values": {"tenant": "acme"}})).await;
    assert_eq!((&erased["erased"], &erased["in_use"], waiting().await), (&found["erased"], &json!(false), json!(1)));
    assert_eq!(found["kept"], json!([{"kind": "rule", "name": "of-one"}]));
    assert!(erased["scrub"].is_u64());

    let journal = server.post("/v1/changes/query", &json!({})).await.ok(200).to_string();
    assert!(journal.contains("erased a value of `tenant`; items: 2") && !journal.contains("acme"), "{journal}");
}

#[tokio::test]
async fn an_erasure_needs_one_value_and_its_own_token() {
    let server = Harness::start().await;
    for key_values in [json!({}), json!({"a": 1, "b": 2}), json!({"a": {"any": true}})] {
        server.post(ERASE, &json!({"key_values": key_values})).await.problem(ErrorCode::InvalidKeyValues);
    }
    let request = json!({"key_values": {"a": 1}, "resume_token": "of another"});
    assert!(server.post(ERASE, &request).await.problem(ErrorCode::InvalidField).detail.contains("start again"));
    server.post("/v1/spaces/none/erase", &json!({"key_values": {"a": 1}})).await.problem(ErrorCode::SpaceNotFound);
}

#[tokio::test]
async fn failure_233_a_retried_erasure_spares_newer_data() {
    let server = Harness::start().await;
    server.post("/v1/queues", &json!({"name": "q"})).await.ok(201);
    let add =
        async |tenant| server.post("/v1/queues/q/items", &json!({"key_values": {"tenant": tenant}})).await.ok(201);
    let erase = async |id, tenant| complete(&server, json!({"request_id": id, "key_values": {"tenant": tenant}})).await;
    server.post("/v1/limiter/rules", &json!({"name": "r", "key_values": {"tenant": "acme"}, "limit": 1})).await.ok(201);
    add("acme").await;
    let first = erase("1", "acme").await;
    for tenant in ["acme", "acme", "other"] {
        add(tenant).await;
    }
    assert_eq!(erase("1", "acme").await, first);
    assert_eq!(erase("1", "other").await["erased"]["items"], 1);
    assert_eq!(erase("2", "acme").await["erased"]["items"], 2);
}
