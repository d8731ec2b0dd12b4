//! So that `willow dev` has more to show than limits: videos have too few workers, a schedule, and a lock that changes hands. Their
//! transcripts wait for a pause and a taint.

use std::time::Duration;

use willow_api::{
    channel::{Taint, TaintChannelsRequest},
    item::{DequeueRequest, NewItem, RawJson, TaintEffect},
    queue::{CreateQueueRequest, QueueActionRequest},
    schedule::SetScheduleRequest,
};
use willow_client::{Client, LockOptions, WorkEnd};
use willow_model::{KeyValues, Origin};

use crate::dev::there;

const QUEUE: &str = "videos";
const ENCODERS: u64 = 2;
const SIZES: [&str; 3] = ["small", "small", "large"];
/// The transcripts by their key values, and how many there are. The first are paused, and the others have a taint.
const TRANSCRIPTS: [(&str, u64); 2] = [("language=fr model=small", 3), ("language=en model=large", 2)];
/// Nothing is added while this many videos wait.
const MOST_WAITING: u64 = 7;
/// The time between two looks at how many wait.
const PAUSE: Duration = Duration::from_secs(3);
/// Each encoder has this lock for a moment, when a video is done.
const CATALOG: &str = "catalog=videos";

pub(crate) async fn fill(client: &Client) -> anyhow::Result<()> {
    there(client.queues().create(&CreateQueueRequest::new(QUEUE)).await)?;
    there(client.queues().create(&CreateQueueRequest::new("transcripts")).await)?;
    let queue = client.queue("transcripts");
    queue
        .pause(&QueueActionRequest { query: Some(r#"language = "fr""#.parse()?), request_id: None, for_ms: None })
        .await?;
    let taints = vec![Taint { key: "needs-gpu".into(), value: String::new(), effect: TaintEffect::NoSchedule }];
    queue
        .taint(&TaintChannelsRequest {
            query: Some(r#"model = "large""#.parse()?),
            taints,
            request_id: None,
            keep_others: false,
            remove: Vec::new(),
        })
        .await?;
    for (kind, (key_values, count)) in TRANSCRIPTS.into_iter().enumerate() {
        for number in 0..count {
            let mut item = NewItem::new(KeyValues::parse(Origin::User, key_values)?);
            item.idempotency_key = Some(format!("sample-{kind}-{number}"));
            queue.items().enqueue(&item.into_request(None)).await?;
        }
    }
    let nightly = SetScheduleRequest {
        item: NewItem::new(KeyValues::parse(Origin::User, "size=large video=best-of-the-day")?),
        cron: vec!["0 2 * * *".into()],
        time_zone: Some("Europe/Berlin".into()),
        if_missed: None,
        request_id: None,
        if_overlapping: Default::default(),
    };
    client.queue(QUEUE).schedules().set(&nightly).await?;
    Ok(())
}

pub(crate) async fn run(client: Client) -> anyhow::Result<()> {
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(add(client.clone()));
    for number in 1..=ENCODERS {
        tasks.spawn(encode(client.clone(), number));
    }
    while let Some(ended) = tasks.join_next().await {
        ended??;
    }
    Ok(())
}

async fn add(client: Client) -> anyhow::Result<()> {
    for number in 0_usize.. {
        while client.queue(QUEUE).get().await?.counts.waiting >= MOST_WAITING {
            tokio::time::sleep(PAUSE).await;
        }
        let pairs = format!("size={} video={}", SIZES[number % SIZES.len()], 1001 + number);
        let item = NewItem::new(KeyValues::parse(Origin::User, &pairs)?);
        client.queue(QUEUE).items().enqueue(&item.into_request(None)).await?;
    }
    Ok(())
}

async fn encode(client: Client, encoder: u64) -> anyhow::Result<()> {
    let name = format!("encoder-{encoder}");
    let request = DequeueRequest { consumer: Some(name.clone()), wait_ms: Some(30_000), ..DequeueRequest::default() };
    let options = LockOptions { wait: Duration::from_secs(24 * 3600), owner: Some(name), ..LockOptions::default() };
    let mut worker = client.queue(QUEUE).items().worker(request);
    for number in 0_u64.. {
        let Some(work) = worker.take().await? else { continue };
        let is_small = work.delivery().key_values.to_string().contains("size=small");
        let ms = if is_small { 4000 } else { 12_000 } + (number * 700 + encoder * 1100) % 3000;
        tokio::time::sleep(Duration::from_millis(ms)).await;
        let catalog = client.lock(KeyValues::parse(Origin::User, CATALOG)?, options.clone()).await?;
        tokio::time::sleep(Duration::from_millis(ms / 50)).await;
        drop(catalog);
        worker.finish(work, WorkEnd::DoneWith(RawJson::of(&serde_json::json!({"megabytes": ms / 40}))?)).await?;
    }
    Ok(())
}
