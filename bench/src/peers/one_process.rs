//! One process with many workers drains one queue. The work takes no time. Each server gets the same items before the clock
//! starts.

use std::{
    convert::Infallible,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    time::Instant,
};

use anyhow::Context;
use tokio::{sync::Notify, task::JoinSet};
use willow_api::item::{
    DequeueRequest, EnqueueBatchRequest, NewItem, RawJson, SettleAction, SettleRequest, Settlement,
};
use willow_client::{Items, Options, WorkEnd};
use willow_harness::Server;
use willow_load::{Client, Report, Span};

use super::{Row, beanstalkd, redis};
use crate::{
    jobs::{PAYLOAD, REFILL},
    willow::{QUEUE, client, create_queue, key_values},
};

pub(super) const JOB: &str = "one process with N workers";

const PREFETCH: usize = 32;

/// How much each server has to do.
#[derive(Clone, Copy)]
struct Size {
    workers: usize,
    warm_up: usize,
    measured: usize,
}

impl Size {
    /// In units of [`REFILL`]. There are some more than needed, so that no worker finds the queue empty.
    fn batches(self) -> usize {
        (self.warm_up + self.measured + 2 * self.workers + PREFETCH).div_ceil(REFILL)
    }
}

/// The last row is the one that the others are compared with.
pub(super) async fn rows(program: &str, workers: usize, span: Span) -> anyhow::Result<Vec<Row>> {
    // A server that does 20,000 items a second needs about as long as for the other jobs.
    let measured = (span.measured.as_secs() as usize).max(1) * 1000 * workers.clamp(2, 20);
    let size = Size { workers, warm_up: measured / 10, measured };
    let row = |server, per_second| {
        eprintln!("{JOB}, {server}, {workers} workers: {per_second:.0}/s");
        let report = Report { clients: workers, per_second, p50_us: 0, p90_us: 0, p99_us: 0, max_us: 0 };
        Row { job: JOB, server, report, items: 1, cost: None }
    };
    Ok(vec![
        row("redis streams (always)", on_redis(size, false).await?),
        row("redis streams (always), one connection", on_redis(size, true).await?),
        row("beanstalkd (-f0)", on_beanstalkd(size).await?),
        row("willow, a call for each item, HTTP/2", with_overlapping_calls(program, size).await?),
        row("willow, Worker::run, prefetch 32", with_worker(program, size, PREFETCH).await?),
        row("willow, Worker::run", with_worker(program, size, 0).await?),
    ])
}

async fn on_redis(size: Size, shares_connection: bool) -> anyhow::Result<f64> {
    let server = crate::jobs::start_redis()?;
    let mut stream = redis::Stream::connect(&server, 0, PAYLOAD).await?;
    for _ in 0..size.batches() {
        stream.fill().await?;
    }
    let mut workers = Vec::new();
    for _ in 0..size.workers {
        let stream = if shares_connection { stream.clone() } else { stream.with_own_connection(&server).await? };
        workers.push(redis::Worker::of_full(stream));
    }
    drain(size, workers).await
}

async fn on_beanstalkd(size: Size) -> anyhow::Result<f64> {
    let server = beanstalkd::start()?;
    let mut tube = beanstalkd::Tube::connect(&server, 0, PAYLOAD).await?;
    for _ in 0..size.batches() {
        tube.fill().await?;
    }
    let mut workers = Vec::new();
    for _ in 0..size.workers {
        workers.push(beanstalkd::Worker::of_full(beanstalkd::Tube::connect(&server, 0, PAYLOAD).await?));
    }
    drain(size, workers).await
}

async fn full_willow(program: &str, size: Size) -> anyhow::Result<Server> {
    let server = Server::willow(program)?;
    create_queue(&server).await?;
    let item = NewItem { data: Some(RawJson::of(&PAYLOAD)?), ..NewItem::new(key_values("bench=queue")?) };
    let batch = EnqueueBatchRequest { items: vec![item; REFILL], request_id: None };
    let items = client(&server)?.queue(QUEUE).items();
    for _ in 0..size.batches() {
        items.enqueue_batch(&batch).await?;
    }
    Ok(server)
}

/// As a user writes it: with leases, request ids, and a task for each item.
async fn with_worker(program: &str, size: Size, prefetch: usize) -> anyhow::Result<f64> {
    let server = full_willow(program, size).await?;
    let worker = willow_client::Client::new(&server.url())?.queue(QUEUE).items().worker(DequeueRequest::default());
    let progress = Progress::new(size);
    let counted = Arc::clone(&progress);
    let work = move |_| {
        counted.count();
        async { Ok::<_, Infallible>(WorkEnd::Done) }
    };
    worker.prefetch(prefetch).run(size.workers, progress.is_over.notified(), work).await?;
    progress.per_second()
}

async fn with_overlapping_calls(program: &str, size: Size) -> anyhow::Result<f64> {
    let server = full_willow(program, size).await?;
    let options = Options { http2: true, request_ids: false, ..Options::default() };
    let items = willow_client::Client::with_options(&server.url(), options)?.queue(QUEUE).items();
    drain(size, (0..size.workers).map(|_| Place { items: items.clone(), taken: None }).collect()).await
}

/// A worker with a call of its own for each item.
struct Place {
    items: Items,
    taken: Option<Settlement>,
}

impl Client for Place {
    async fn cycle(&mut self) -> anyhow::Result<()> {
        let take = DequeueRequest::default();
        let next = match self.taken.take() {
            None => self.items.dequeue(&take).await?.items,
            Some(done) => {
                self.items.settle(&SettleRequest { items: vec![done], next: Some(take), request_id: None }).await?.next
            }
        };
        let next = next.first().context("the queue has enough items")?;
        self.taken = Some(Settlement::new(next.item, next.lease_token, SettleAction::Ack));
        Ok(())
    }
}

/// Each cycle of a worker completes an item and fetches the next one. Returns the items per second.
async fn drain(size: Size, workers: Vec<impl Client>) -> anyhow::Result<f64> {
    let (progress, mut tasks) = (Progress::new(size), JoinSet::new());
    for mut worker in workers {
        let progress = Arc::clone(&progress);
        tasks.spawn(async move {
            while progress.ended.get().is_none() {
                worker.cycle().await?;
                progress.count();
            }
            anyhow::Ok(())
        });
    }
    while let Some(ended) = tasks.join_next().await {
        ended??;
    }
    progress.per_second()
}

/// Counts the items that the workers get.
struct Progress {
    size: Size,
    items: AtomicUsize,
    began: OnceLock<Instant>,
    ended: OnceLock<Instant>,
    is_over: Notify,
}

impl Progress {
    fn new(size: Size) -> Arc<Self> {
        Arc::new(Self { size, items: 0.into(), began: OnceLock::new(), ended: OnceLock::new(), is_over: Notify::new() })
    }

    fn count(&self) {
        let before = self.items.fetch_add(1, Ordering::Relaxed);
        if before == self.size.warm_up {
            self.began.get_or_init(Instant::now);
        } else if before == self.size.warm_up + self.size.measured {
            self.ended.get_or_init(Instant::now);
            self.is_over.notify_one();
        }
    }

    fn per_second(&self) -> anyhow::Result<f64> {
        let (began, ended) = self.began.get().zip(self.ended.get()).context("the workers have ended early")?;
        Ok(self.size.measured as f64 / (*ended - *began).as_secs_f64())
    }
}
