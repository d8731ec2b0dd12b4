//! The cost of a queue's history: the throughput of workers with and without it, and the latency of history queries meanwhile.

use std::time::{Duration, Instant};

use comfy_table::Table;
use willow_api::{
    item::{DequeueRequest, EnqueueBatchRequest, NewItem, SettleAction, SettleRequest, Settlement},
    queue::CreateQueueRequest,
};
use willow_client::Client;
use willow_harness::Server;

use crate::{calls::percentile, willow};

/// Items that are enqueued, and completed, in one request.
const AT_ONCE: usize = 50;
/// The time between two such calls: 1,000 items a second.
const PAUSE: Duration = Duration::from_millis(50);

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Duration of each measurement in seconds
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Most bytes of the history
    #[arg(long, default_value_t = 1_048_576)]
    bytes: u64,
}

/// 1,000 items per second are enqueued and completed, with and without a history. The log determines the latency.
pub(crate) async fn run(program: &str, arguments: &Arguments) -> anyhow::Result<()> {
    let mut table = Table::new();
    table.load_style(comfy_table::presets::ASCII_MARKDOWN);
    table.set_header([
        "history",
        "ending 50 items, p50 ms",
        "p99 ms",
        "newest 100 entries, p50 ms",
        "p99 ms",
        "slowest 10, p99 ms",
    ]);
    for bytes in [0, arguments.bytes] {
        let server = Server::willow(program)?;
        let client = willow::client(&server)?;
        let mut queue = CreateQueueRequest::new(willow::QUEUE);
        queue.history_bytes = Some(bytes);
        client.queues().create(&queue).await?;
        let end = Instant::now() + Duration::from_secs(arguments.seconds);
        let (ended, newest, slowest) = tokio::join!(
            work(&client, end),
            ask(&client, "limit 100", end),
            ask(&client, "order by @worked_ms desc limit 10", end),
        );
        let (mut ended, mut newest, mut slowest) = (ended?, newest?, slowest?);
        let ms = |time: Duration| format!("{:.2}", time.as_secs_f64() * 1000.0);
        table.add_row([
            format!("{} KiB", bytes / 1024),
            ms(percentile(&mut ended, 0.5)),
            ms(percentile(&mut ended, 0.99)),
            ms(percentile(&mut newest, 0.5)),
            ms(percentile(&mut newest, 0.99)),
            ms(percentile(&mut slowest, 0.99)),
        ]);
    }
    crate::print(&table);
    Ok(())
}

/// Enqueues, dequeues and completes items. Returns how long it took to complete them.
async fn work(client: &Client, end: Instant) -> anyhow::Result<Vec<Duration>> {
    let items = client.queue(willow::QUEUE).items();
    let take = DequeueRequest { max_items: Some(AT_ONCE as u32), ..DequeueRequest::default() };
    let (mut times, mut tick) = (Vec::new(), tokio::time::interval(PAUSE));
    while Instant::now() < end {
        tick.tick().await;
        let new = (0..AT_ONCE).map(|job| anyhow::Ok(NewItem::new(willow::key_values(&format!("job={job} team=ci"))?)));
        items
            .enqueue_batch(&EnqueueBatchRequest { items: new.collect::<anyhow::Result<_>>()?, request_id: None })
            .await?;
        let taken = items.dequeue(&take).await?.items;
        let done =
            taken.iter().map(|taken| Settlement::new(taken.item, taken.lease_token, SettleAction::Ack)).collect();
        let began = Instant::now();
        items.settle(&SettleRequest { items: done, next: None, request_id: None }).await?;
        times.push(began.elapsed());
    }
    Ok(times)
}

/// Queries in a loop, with a pause between two requests.
async fn ask(client: &Client, query: &str, end: Instant) -> anyhow::Result<Vec<Duration>> {
    let (query, mut times) = (query.parse::<willow_query::Query>()?, Vec::new());
    while Instant::now() < end {
        let began = Instant::now();
        client.queue(willow::QUEUE).history().query(&query).await?;
        times.push(began.elapsed());
        tokio::time::sleep(PAUSE).await;
    }
    Ok(times)
}
