//! The workers of the Rust client.

use std::{
    sync::{Arc, Mutex, mpsc},
    time::Duration,
};

use tokio::{sync::Notify, task::block_in_place, time::timeout};
use willow_api::{
    item::{DequeueRequest, EnqueueRequest, ItemState, SettleStatus},
    queue::CreateQueueRequest,
};
use willow_client::{BatchOptions, Client, Error, Items, WorkEnd};
use willow_harness::Server;

const TIMEOUT: Duration = Duration::from_secs(120);

async fn one_item() -> (Server, Items) {
    let server = Server::willow(env!("CARGO_BIN_EXE_willow")).expect("the server starts");
    let client = Client::new(&server.url()).expect("a URL");
    client.queues().create(&CreateQueueRequest::new("q")).await.expect("a new queue");
    let items = client.queue("q").items();
    let request = EnqueueRequest { lease_ms: Some(3_600_000), .."a=1".parse().expect("key values") };
    items.enqueue(&request).await.expect("an item");
    (server, items)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_settlement_fails_the_attempt_at_once() {
    let (_server, items) = one_item().await;
    let mut worker = items.worker(DequeueRequest { wait_ms: Some(60_000), ..DequeueRequest::default() });
    let too_long = Duration::from_secs(4000 * 24 * 60 * 60);
    let no_such_key = WorkEnd::Snooze { delay: Duration::from_secs(1), pause_key: Some("host".to_owned()) };
    for (end, cause) in [(WorkEnd::Snooze { delay: too_long, pause_key: None }, "delay_ms"), (no_such_key, "pause_key")]
    {
        let item = worker.take().await.expect("a response").expect("an item");
        let settled = worker.finish_last(item, end).await.expect("a response");
        assert!(settled.status == Some(SettleStatus::Retry) && settled.error.is_some(), "{settled:?}");
        let reason = items.get(settled.item).await.expect("the item").reason.expect("a reason");
        assert!(reason.starts_with("the server refused the settlement: ") && reason.contains(cause), "{reason}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn work_that_blocks_its_thread_is_released_after_the_grace_period() {
    let (_server, items) = one_item().await;
    let (_unblock, blocked) = mpsc::channel::<()>();
    let blocked = Arc::new(Mutex::new(blocked));
    for is_batch in [false, true] {
        let (started, blocked) = (Arc::new(Notify::new()), Arc::clone(&blocked));
        let stop = Arc::clone(&started).notified_owned();
        let block = move || {
            started.notify_one();
            block_in_place(|| blocked.lock().map(|blocked| blocked.recv()).is_ok())
        };
        let worker = items.worker(DequeueRequest::default()).grace(Duration::ZERO);
        let run = async {
            if is_batch {
                let work = move |_| {
                    block();
                    async { Ok::<_, Error>(vec![WorkEnd::Done]) }
                };
                return worker.batches(BatchOptions::default()).run(1, stop, work).await;
            }
            let work = move |_| {
                block();
                async { Ok::<_, Error>(WorkEnd::Done) }
            };
            worker.run(1, stop, work).await
        };
        timeout(TIMEOUT, Box::pin(run)).await.expect("the worker ends").expect("no refusal");
        let is_released = async || {
            let found = items.query_all(willow_query::Query::default()).collect().await.expect("the items");
            matches!(&found[..], [item] if item.state == ItemState::Waiting && item.attempts == 0)
        };
        let released = async {
            while !is_released().await {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(TIMEOUT, Box::pin(released)).await.expect("the item is released without an attempt");
    }
}
