//! The Rust client in a partitioned space.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use serde_json::json;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    time::{Instant, sleep},
};
use willow_api::{
    ErrorCode, KeyValues,
    item::{DequeueRequest, EnqueueRequest},
    limiter::{CreateRuleRequest, Limit},
    partition::Partitions,
    queue::CreateQueueRequest,
};
use willow_client::{Client, HoldOptions, LockOptions, Options, WorkEnd};
use willow_harness::Cluster;

/// Stands for a node that leads nothing: it forwards all requests to `url`. Returns its URL, and the number of its `POST`s.
async fn follower(url: &str) -> anyhow::Result<(String, Arc<AtomicUsize>)> {
    let (listener, posts) = (TcpListener::bind("127.0.0.1:0").await?, Arc::<AtomicUsize>::default());
    let started = (format!("http://{}", listener.local_addr()?), Arc::clone(&posts));
    let address = url.trim_start_matches("http://").to_owned();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(forward(client, address.clone(), Arc::clone(&posts)));
        }
    });
    Ok(started)
}

async fn forward(client: TcpStream, address: String, posts: Arc<AtomicUsize>) -> std::io::Result<()> {
    let (mut requests, mut to_client) = client.into_split();
    let (mut replies, mut to_server) = TcpStream::connect(address).await?.into_split();
    tokio::spawn(async move { tokio::io::copy(&mut replies, &mut to_client).await });
    let mut bytes = Vec::with_capacity(4096);
    while requests.read_buf(&mut bytes).await? > 0 {
        posts.fetch_add(bytes.starts_with(b"POST ").into(), Ordering::Relaxed);
        to_server.write_all(&bytes).await?;
        bytes.clear();
    }
    Ok(())
}

async fn lock_hold_and_work(client: &Client, tenant: KeyValues) -> anyhow::Result<()> {
    let lock = || client.lock(tenant.clone(), LockOptions::default());
    let hold = || client.hold_with(tenant.clone(), HoldOptions::default());
    let (locked, held) = (lock().await?, hold().await?);
    assert_eq!(lock().await.err().and_then(|error| error.code()), Some(ErrorCode::LockHeld));
    assert_eq!(hold().await.err().and_then(|error| error.code()), Some(ErrorCode::LimitReached));
    locked.release().await?;
    held.release().await?;
    let items = client.queue("jobs").items();
    let added = items.enqueue(&EnqueueRequest::new(tenant)).await?;
    let mut worker = items.worker(DequeueRequest::default());
    let item = worker.take().await?.expect("a worker without a filter is served by every partition");
    assert_eq!(item.delivery().item, added.item);
    worker.finish(item, WorkEnd::Done).await?;
    Ok(())
}

#[tokio::test]
async fn locks_holds_and_workers_go_straight_to_the_leader() -> anyhow::Result<()> {
    let cluster = Cluster::start(env!("CARGO_BIN_EXE_willow"))?;
    Client::new(&cluster.urls())?.create_space(&serde_json::from_str(r#"{"name": "shop"}"#)?).await?;
    let (follower, posts) = follower(&cluster.url(0)).await?;
    let options = Options { space: Some("shop".into()), ..Options::default() };
    let admin = Client::with_options(&cluster.urls(), options.clone())?;
    let (request, deadline) = (json!({"key": "tenant", "partitions": 4}), Instant::now() + Duration::from_secs(120));
    while admin.call::<_, Partitions>("PUT", "/v1/partitions", Some(&request)).await?.scaling.is_some() {
        assert!(Instant::now() < deadline, "the space still scales");
        sleep(Duration::from_millis(50)).await;
    }
    admin.queues().ensure(&CreateQueueRequest::new("jobs")).await?;
    admin.rules().ensure(&CreateRuleRequest::new("each", "tenant=*".parse::<KeyValues>()?, Limit::At(1))).await?;
    let client = Client::with_options(&format!("{follower},{}", cluster.urls()), options)?;
    let mut direct_rounds = 0;
    while direct_rounds < 8 {
        assert!(Instant::now() < deadline, "calls still take the detour");
        Box::pin(lock_hold_and_work(&client, format!("tenant=t{direct_rounds}").parse()?)).await?;
        direct_rounds += usize::from(posts.swap(0, Ordering::Relaxed) == 0);
    }
    Ok(())
}
