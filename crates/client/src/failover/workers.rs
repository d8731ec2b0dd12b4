//! Tests of the requests that workers send.

use std::{sync::Arc, time::Duration};

use serde_json::{Value, json};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use willow_api::{ErrorCode, item::DequeueRequest};

use super::{Does, Fake, client, delivery, id_of, refuses};
use crate::{Error, WorkEnd};

/// How an older server, and a cluster during an upgrade, reject a new field.
const TOO_OLD: [ErrorCode; 2] = [ErrorCode::InvalidField, ErrorCode::ChangePending];

fn body_of(request: &str) -> Value {
    serde_json::from_str(request.split_once("\r\n\r\n").unwrap().1).unwrap()
}

/// A response that fits both a dequeue and a settle, and brings one item.
fn one_item() -> Does {
    let item = delivery(3_600_000);
    let results = json!([{"item": item.item, "status": "done"}]);
    Does::Responds(200, json!({"items": [item], "unknown_keys": [], "results": results, "next": [item]}).to_string())
}

#[tokio::test]
async fn a_worker_names_its_process_unless_it_has_a_name() {
    let process = format!("@{}:{}", whoami::hostname().unwrap(), std::process::id());
    for (consumer, expected) in [(None, process.as_str()), (Some("mine".to_owned()), "mine")] {
        let fake = Fake::start(one_item()).await;
        let request = DequeueRequest { consumer, ..DequeueRequest::default() };
        let mut worker = client(false, &[&fake], true).queue("q").items().worker(request);
        let item = worker.take().await.unwrap().unwrap();
        worker.finish(item, WorkEnd::Done).await.unwrap();
        let name = body_of(&fake.first_request("/dequeue").await)["consumer"].take();
        assert!(name.as_str().is_some_and(|name| name.ends_with(expected)), "{name}");
        assert_eq!(body_of(&fake.first_request("/settle").await)["next"]["consumer"], name);
    }
}

/// A server that rejects `unstarted` and `prefetch`. When it accepts a settle request, it cancels `settled`.
async fn older_server(code: ErrorCode, settled: CancellationToken) -> Fake {
    let choose = move |request: &str| {
        if request.contains(r#""unstarted""#) || request.contains(r#""prefetch""#) {
            return refuses(code);
        }
        if request.contains("/settle ") {
            settled.cancel();
        }
        let is_for_item = request.contains("/dequeue ") || request.contains(r#""next""#);
        if is_for_item { one_item() } else { Does::Responds(200, json!({"results": [], "next": []}).to_string()) }
    };
    Fake::start(Does::Chooses(Arc::new(choose))).await
}

fn settles(fake: &Fake) -> Vec<String> {
    fake.requests().into_iter().filter(|request| request.contains("/settle ")).collect()
}

fn assert_ends_with_plain_release(fake: &Fake) {
    let item = delivery(0);
    let release = json!([{"item": item.item, "lease_token": item.lease_token, "action": "release"}]);
    assert_eq!(body_of(settles(fake).last().unwrap())["items"], release);
}

#[tokio::test]
async fn a_prefetching_worker_sends_plain_requests_to_an_older_server() {
    for code in TOO_OLD {
        let stop = CancellationToken::new();
        let fake = older_server(code, stop.clone()).await;
        let worker = client(false, &[&fake], true).queue("q").items().worker(DequeueRequest::default()).prefetch(4);
        let work = |_| async { Ok::<_, Error>(WorkEnd::DoneWith(serde_json::from_str("7").unwrap())) };
        timeout(Duration::from_secs(60), worker.run(1, stop.cancelled(), work)).await.unwrap().unwrap();
        let sent = settles(&fake);
        let (mut rejected, plain) = (body_of(&sent[0]), body_of(&sent[1]));
        assert_eq!(rejected["next"].as_object_mut().unwrap().remove("prefetch"), Some(true.into()));
        assert_eq!((rejected, id_of(&sent[0])), (plain, id_of(&sent[1])));
        assert_ends_with_plain_release(&fake);
    }
}

/// `willow item work` stops like this.
#[tokio::test]
async fn a_dropped_worker_returns_its_next_item_to_an_older_server() {
    for code in TOO_OLD {
        let fake = older_server(code, CancellationToken::new()).await;
        let client = client(false, &[&fake], true);
        let mut worker = client.queue("q").items().worker(DequeueRequest::default());
        let item = worker.take().await.unwrap().unwrap();
        worker.finish(item, WorkEnd::Done).await.unwrap();
        drop(worker);
        client.settled().await;
        assert_ends_with_plain_release(&fake);
    }
}
