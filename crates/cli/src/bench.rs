//! `willow bench`: keeps a server busy, and measures it. Each client sends its next request when it has the response to
//! the last one.

use std::{num::NonZeroUsize, time::Duration};

use anyhow::Context;
use clap::ValueEnum;
use serde::Serialize;
use willow_api::{
    ErrorCode,
    item::{DequeueRequest, EnqueueBatchRequest, LeaseRequest, NewItem, RawJson},
    limiter::{DecrementRequest, IncrementRequest},
    lock::{AcquireRequest, CreateSessionRequest, HeldLockRequest},
    queue::CreateQueueRequest,
};
use willow_client::{Client, Options};
use willow_load::Span;
use willow_model::{KeyValues, Origin};
use willow_query::Query;
use willow_server::LogFormat;

use crate::{
    args::duration,
    embedded::Embedded,
    output::{Output, failure::Failure},
    server,
};

/// The queue that is filled and emptied.
const QUEUE: &str = "willow-bench";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Work {
    /// Lock + unlock
    Lock,
    /// Increment + decrement
    Counter,
    /// Enqueue + dequeue + ack
    Queue,
    /// Enqueue, dequeue and ack in batches of 100
    Batch,
}

impl Work {
    fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// Items of one cycle, where there are any.
    fn items(self) -> Option<u32> {
        match self {
            Self::Lock | Self::Counter => None,
            Self::Queue => Some(1),
            Self::Batch => Some(100),
        }
    }
}

/// Shorter runs say nothing.
const SHORTEST: Duration = Duration::from_millis(100);

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Workloads to measure, in sequence [default: all]
    #[arg(value_enum)]
    work: Vec<Work>,
    /// Number of concurrent clients
    #[arg(long, default_value_t = 32)]
    clients: usize,
    /// Number of shared HTTP/2 connections [default: one HTTP/1.1 connection per client]
    #[arg(long, value_name = "NUMBER")]
    connections: Option<NonZeroUsize>,
    /// Duration of each workload
    #[arg(long, value_parser = duration, default_value = "5s")]
    duration: Duration,
}

/// One row of the result.
#[derive(Debug, Serialize)]
struct Row {
    work: String,
    clients: usize,
    per_second: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    items_per_second: Option<u64>,
    p50_us: u64,
    p90_us: u64,
    p99_us: u64,
    max_us: u64,
}

const ROWS: crate::output::Columns =
    &["work", "clients", "per_second", "items_per_second", "p50_us", "p90_us", "p99_us", "max_us"];

/// Measures `server`. Without it, starts a server and measures that.
pub(crate) async fn run(
    server: Option<&str>,
    options: Options,
    arguments: Arguments,
    output: &Output,
) -> Result<(), Failure> {
    if arguments.duration < SHORTEST {
        return Err(Failure::usage("--duration must be at least 100ms"));
    }
    let shutdown = server::shutdown()?;
    let (url, own) = match server {
        Some(url) => (url.to_owned(), None),
        None => {
            server::log(LogFormat::Text, None, "error")?;
            let own = Embedded::start("willow-bench-").await?;
            eprintln!(
                "no --server given: measuring a new server in this process, with its data in {} until the end",
                own.data_dir().display()
            );
            (own.url().to_owned(), Some(own))
        }
    };
    // Each client with `http2` has its own connections. It opens another one only for more than a hundred workers.
    let clients = match arguments.connections {
        // Workers with the same client would share requests.
        None => (0..arguments.clients.max(1))
            .map(|_| Client::with_options(&url, options.clone()))
            .collect::<Result<Vec<_>, _>>()?,
        Some(count) => (0..count.get())
            .map(|_| Client::with_options(&url, Options { http2: true, ..options.clone() }))
            .collect::<Result<_, _>>()?,
    };
    let client = &clients[0];
    let rows = tokio::select! {
        rows = rows(&clients, arguments) => rows,
        () = shutdown => Err(Failure::Other(anyhow::anyhow!("interrupted"))),
    };
    let deleted = client.queue(QUEUE).delete(None).await;
    if let Some(own) = own {
        own.stop().await?;
    }
    let rows = rows?;
    deleted?;
    output.list(&rows, ROWS)
}

async fn rows(connected: &[Client], arguments: Arguments) -> Result<Vec<Row>, Failure> {
    let all = [Work::Lock, Work::Counter, Work::Queue, Work::Batch];
    let work = if arguments.work.is_empty() { all.to_vec() } else { arguments.work };
    match connected[0].queues().create(&CreateQueueRequest::new(QUEUE)).await {
        Ok(_) => {}
        Err(error) if error.code() == Some(ErrorCode::AlreadyExists) => {}
        Err(error) => return Err(error.into()),
    }
    let mut rows = Vec::new();
    for work in work {
        rows.push(measure(connected, work, arguments.clients.max(1), arguments.duration).await?);
    }
    Ok(rows)
}

async fn measure(connected: &[Client], work: Work, clients: usize, duration: Duration) -> anyhow::Result<Row> {
    let mut workers = Vec::new();
    for (index, client) in connected.iter().cycle().take(clients).enumerate() {
        workers.push(Worker::new(client.clone(), work, index).await?);
    }
    let span = Span { warm_up: Duration::ZERO, measured: duration };
    let report = willow_load::run(&work.name(), workers, span).await?;
    let per_second = report.per_second as u64;
    Ok(Row {
        work: work.name(),
        clients,
        per_second,
        items_per_second: work.items().map(|items| per_second * u64::from(items)),
        p50_us: report.p50_us,
        p90_us: report.p90_us,
        p99_us: report.p99_us,
        max_us: report.max_us,
    })
}

/// One client at work on rows of its own.
struct Worker {
    client: Client,
    work: Work,
    key_values: KeyValues,
    session: Option<willow_api::keys::SessionId>,
    query: Query,
}

impl Worker {
    async fn new(client: Client, work: Work, index: usize) -> anyhow::Result<Self> {
        let key_values = KeyValues::parse(Origin::User, &format!("bench={work:?} client={index}"))?;
        let session = match work {
            Work::Lock => {
                let request = CreateSessionRequest { ttl_ms: Some(600_000), ..CreateSessionRequest::default() };
                Some(client.sessions().create(&request).await?.session)
            }
            Work::Counter | Work::Queue | Work::Batch => None,
        };
        let query = format!("bench = {:?} and client = {index}", format!("{work:?}")).parse()?;
        Ok(Self { client, work, key_values, session, query })
    }

    async fn lock(&self) -> anyhow::Result<()> {
        let request = AcquireRequest {
            key_values: Some(self.key_values.clone().into()),
            session: self.session,
            ..AcquireRequest::default()
        };
        let held = self.client.locks().acquire(&request).await?;
        let grant = held.locks.first().context("one lock was asked for")?;
        let request = HeldLockRequest { session: held.session, token: Some(grant.token), request_id: None };
        self.client.locks().release(grant.lock, &request).await?;
        Ok(())
    }

    async fn count(&self) -> anyhow::Result<()> {
        let key_values = || self.key_values.clone().into();
        let counters = self.client.counters();
        let request = IncrementRequest {
            key_values: key_values(),
            amount: None,
            hold: None,
            wait_ms: None,
            request_id: None,
            owner: None,
            costs: willow_api::Costs::new(),
        };
        counters.increment(&request).await?;
        counters
            .decrement(&DecrementRequest {
                key_values: key_values(),
                amount: None,
                request_id: None,
                costs: willow_api::Costs::new(),
            })
            .await?;
        Ok(())
    }

    async fn pass_on(&self, items: u32) -> anyhow::Result<()> {
        let queue = self.client.queue(QUEUE).items();
        let mut item = NewItem::new(self.key_values.clone());
        item.data = Some(RawJson::of(&"x".repeat(100))?);
        if items == 1 {
            queue.enqueue(&item.into_request(None)).await?;
        } else {
            let items = vec![item; items as usize];
            queue.enqueue_batch(&EnqueueBatchRequest { items, request_id: None }).await?;
        }
        let request = DequeueRequest {
            query: Some(self.query.clone().into()),
            max_items: Some(items),
            ..DequeueRequest::default()
        };
        let taken = queue.dequeue(&request).await?.items;
        anyhow::ensure!(taken.len() == items as usize, "{} of {items} items were dequeued", taken.len());
        if let [delivery] = &*taken {
            let request = LeaseRequest { lease_token: delivery.lease_token, request_id: None };
            queue.ack(delivery.item, &request).await?;
        } else {
            let delivered = taken
                .iter()
                .map(|delivery| willow_api::item::Delivered { item: delivery.item, lease_token: delivery.lease_token });
            let request = willow_api::item::AckBatchRequest { items: delivered.collect(), request_id: None };
            queue.ack_batch(&request).await?;
        }
        Ok(())
    }
}

impl willow_load::Client for Worker {
    async fn cycle(&mut self) -> anyhow::Result<()> {
        match self.work {
            Work::Lock => self.lock().await,
            Work::Counter => self.count().await,
            Work::Queue | Work::Batch => self.pass_on(self.work.items().unwrap_or(1)).await,
        }
    }

    /// Leaves nothing behind on a server that goes on.
    async fn end(self) -> anyhow::Result<()> {
        if let Some(session) = self.session {
            self.client.sessions().end(session).await?;
        }
        Ok(())
    }
}
