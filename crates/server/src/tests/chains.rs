//! Who waits for whom, and who has had a lock.

use http::Method;
use serde_json::{Value, json};
use willow_api::ErrorCode;

use super::{
    harness::{Harness, Reply},
    security::access::Guarded,
};

const INCREMENT: &str = "/v1/limiter/counters/increment";

async fn post_within(server: &Harness, token: &str, path: &str, within: &str, body: Value) -> Reply {
    let authorization = format!("Bearer {token}");
    let headers = [("content-type", "application/json"), ("willow-within", within), ("authorization", &authorization)];
    server.send(Method::POST, path, &headers, body.to_string()).await
}

#[tokio::test]
async fn a_deadlock_is_described_as_far_as_the_caller_may_see_it() {
    let guarded = Guarded::start().await;
    let (server, admin) = (&guarded.server, &guarded.admin);
    let post = async |path: &str, body| guarded.post(admin, path, body).await;
    let get = async |token: &str, path: &str| server.call_as(token, Method::GET, path, &Value::Null).await.ok(200);
    post("/v1/limiter/rules", json!({"name": "gpu", "key_values": {"pool": {"any": true}}, "limit": 1})).await.ok(201);
    post("/v1/queues", json!({"name": "builds"})).await.ok(201);
    let add =
        async |job| post("/v1/queues/builds/items", json!({"key_values": {"pool": "a", "job": job}})).await.ok(201);
    let (first, second) = (add(1).await["item"].clone(), add(2).await["item"].clone());
    post("/v1/queues/builds/dequeue", json!({"consumer": "worker-3"})).await.ok(200);
    let deploy = |owner| json!({"key_values": {"deploy": "prod"}, "owner": owner, "wait_ms": 60_000});
    let acquired = post("/v1/locks", deploy("ci-7")).await.ok(200);
    let (grant, session_end) = (&acquired["locks"][0], &acquired["session"].as_str().unwrap()[28..]);
    let (lock, item) = (grant["lock"].as_str().unwrap(), format!("item:{}", first.as_str().unwrap()));
    let stranger = guarded.add("stranger", json!({"allow": ["locks.use", "limits.use"]})).await;
    let reader = guarded.add("reader", json!({"allow": ["queues.read", "limits.read"]})).await;

    let check = async {
        let of_item = format!("/v1/queues/builds/items/{}/chain", second.as_str().unwrap());
        while get(admin, &of_item).await["links"].as_array().unwrap().len() < 2 {}
        let chain = get(admin, &of_item).await;
        assert_eq!(
            (&chain["links"][0]["party"]["item"], &chain["links"][1]["party"]["name"]),
            (&first, &json!("ci-7"))
        );
        assert_eq!(chain["end"], "works");
        let hidden = get(&reader, &of_item).await;
        assert_eq!((&hidden["links"], &hidden["end"]), (&json!([chain["links"][0]]), &json!("hidden")));
        assert_eq!(get(admin, &format!("/v1/locks/{lock}/chain")).await["links"], json!([chain["links"][1]]));

        let within = format!("lock:{lock}:{}:{session_end}", grant["token"]);
        let increment = json!({"key_values": {"pool": "a"}, "wait_ms": 60_000});
        let refused =
            post_within(server, admin, INCREMENT, &within, increment.clone()).await.problem(ErrorCode::LimitReached);
        assert_eq!(
            refused.facts.reason.as_deref().unwrap(),
            "the request would deadlock: the limit gpu for pool=a ← worker-3 with the item job=1 \
             pool=a of builds ← waits for the lock deploy=prod ← ci-7 (that is you)"
        );
        assert_eq!((refused.facts.circle.unwrap().back_to, refused.facts.retry_after_ms), (Some(0), None));
        let refused =
            post_within(server, &stranger, INCREMENT, &within, increment).await.problem(ErrorCode::LimitReached);
        let all = serde_json::to_string(&refused).unwrap();
        assert!(all.contains("would deadlock") && !all.contains("worker-3") && !all.contains("builds"), "{all}");

        let overview = get(admin, "/v1/overview").await;
        let causes = overview["causes"].as_array().unwrap().iter().map(|cause| (&cause["kind"], &cause["waiting"]));
        assert_eq!(json!(causes.collect::<Vec<_>>()), json!([["limit", 1], ["lock", 1]]));
        assert_eq!(overview["fullest_limits"][0]["held_back"], 1, "although no worker has asked for it");
        assert_eq!(overview["causes"][0]["holders"][0]["consumer"], "worker-3");
    };
    tokio::select! {
        () = check => {}
        _ = post_within(server, admin, "/v1/locks", &item, deploy("worker-3")) => panic!("it has to wait"),
    }
}

#[tokio::test]
async fn a_wrong_header_is_refused_with_its_form() {
    let server = Harness::start().await;
    let headers = [("content-type", "application/json"), ("willow-within", "item:7")];
    let reply = server.send(Method::POST, "/v1/locks", &headers, json!({"key_values": {"a": 1}}).to_string()).await;
    assert!(reply.problem(ErrorCode::InvalidParameter).detail.contains("lock:ID:TOKEN"));
}

#[tokio::test]
async fn past_holders_are_shown_to_callers_that_may_see_the_lock() {
    let guarded = Guarded::start().await;
    for team in ["a", "b"] {
        let lock = json!({"key_values": {"team": team}, "owner": team});
        let session = guarded.post(&guarded.admin, "/v1/locks", lock).await.ok(200)["session"].clone();
        guarded.post(&guarded.admin, "/v1/sessions/end", json!({"session": session})).await.ok(200);
    }
    let owners = async |token: &str| {
        let page = guarded.post(token, "/v1/locks/history/query", json!({})).await.ok(200);
        json!(page["items"].as_array().unwrap().iter().map(|past| [&past["owner"], &past["end"]]).collect::<Vec<_>>())
    };
    assert_eq!(owners(&guarded.admin).await, json!([["b", "released"], ["a", "released"]]));
    let team = guarded.add("team", json!({"allow": ["locks.read"], "where": "team = \"a\""})).await;
    assert_eq!(owners(&team).await, json!([["a", "released"]]));
}
