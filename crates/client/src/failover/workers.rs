//! Tests of the requests that workers send.

use serde_json::{Value, json};
use willow_api::item::DequeueRequest;

use super::{Does, Fake, client, delivery};
use crate::WorkEnd;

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
