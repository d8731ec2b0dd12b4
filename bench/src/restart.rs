//! Measures the time of a restart, and the memory of each resource.

use std::{
    ops::Range,
    time::{Duration, Instant},
};

use anyhow::ensure;
use comfy_table::Table;
use indicatif::ProgressBar;
use tokio::task::JoinSet;
use willow_api::{
    item::{EnqueueBatchRequest, NewItem, RawJson},
    limiter::SetCounterRequest,
    lock::{AcquireRequest, CreateSessionRequest, LockSpec},
};
use willow_client::Client;
use willow_harness::Server;

use crate::willow;

/// Number of concurrent calls while the server is filled.
const FILLERS: u64 = 128;
/// Within this time, a server returns the memory of finished requests and snapshots to the system.
const SETTLING: Duration = Duration::from_secs(12);

/// Fills a server with counters, kills it, and measures the time until the first response after a restart.
pub(crate) async fn run(program: &str, counters: u64) -> anyhow::Result<()> {
    let mut server = Server::willow(program)?;
    self::counters(&server, 0..counters).await?;
    let resident = server.resident_bytes()?;
    let began = Instant::now();
    server.restart()?;
    let client = willow::client(&server)?;
    // The port may open before or after the log was replayed, so only the first correct response counts.
    let query = "count limit 1".parse::<willow_query::Query>()?;
    let total = loop {
        match client.counters().query(&query).await {
            Ok(page) => break page.count.map_or(0, |count| count.total),
            Err(error) if error.retryable() && began.elapsed() < Duration::from_secs(120) => {}
            Err(error) => return Err(error.into()),
        }
    };
    let elapsed = began.elapsed();
    ensure!(total == counters, "{total} of {counters} counters came back");
    let mut table = Table::new();
    table.set_header(["counters", "kill -9 to first answer", "resident before", "resident after"]);
    table.add_row([
        counters.to_string(),
        format!("{:.2} s", elapsed.as_secs_f64()),
        mib(resident),
        mib(server.resident_bytes()?),
    ]);
    crate::print(&table);
    Ok(())
}

/// Fills a new server with resources of one kind, adds as many again, and divides this growth of its memory by their number. So what
/// does not grow with them, such as the cache of the log, does not count.
pub(crate) async fn memory(program: &str, count: u64) -> anyhow::Result<()> {
    let mut table = Table::new();
    table.set_header(["row", "count", "bytes each (resident)"]);
    for kind in ["lock", "counter of three pairs", "waiting item"] {
        let server = Server::willow(program)?;
        willow::create_queue(&server).await?;
        let mut resident = Vec::new();
        for numbers in [0..count, count..2 * count] {
            match kind {
                "lock" => locks(&server, numbers).await?,
                "waiting item" => items(&server, numbers).await?,
                _ => counters(&server, numbers).await?,
            }
            tokio::time::sleep(SETTLING).await;
            resident.push(server.resident_bytes()?);
        }
        let each = resident[1].saturating_sub(resident[0]) / count.max(1);
        table.add_row([kind.to_owned(), count.to_string(), each.to_string()]);
    }
    crate::print(&table);
    Ok(())
}

async fn counters(server: &Server, numbers: Range<u64>) -> anyhow::Result<()> {
    fill(server, numbers, "counters", |client, index| async move {
        let key_values = willow::key_values(&counter(index))?.into();
        let request = SetCounterRequest { key_values, amount: 1, only_begun: None, request_id: None, unit: None };
        client.counters().set(&request).await?;
        Ok(())
    })
    .await
}

/// A counter with three pairs, as in a CI system.
fn counter(index: u64) -> String {
    format!(
        "repo=repo-{} branch=branch-{} os={}",
        index / 1000,
        index % 1000,
        ["linux", "mac", "windows"][(index % 3) as usize]
    )
}

async fn locks(server: &Server, numbers: Range<u64>) -> anyhow::Result<()> {
    /// Number of locks per call, and of calls per session.
    const AT_ONCE: u64 = 50;
    fill(server, numbers.start / AT_ONCE..numbers.end / AT_ONCE, "locks, 50 a call", |client, call| async move {
        let session = CreateSessionRequest { ttl_ms: Some(3_600_000), ..CreateSessionRequest::default() };
        let session = client.sessions().create(&session).await?.session;
        let spec = |index: u64| {
            let key_values = willow::key_values(&counter(call * AT_ONCE + index))?.into();
            anyhow::Ok(LockSpec { key_values, mode: None, permits: None, max_permits: None })
        };
        let locks = Some((0..AT_ONCE).map(spec).collect::<anyhow::Result<_>>()?);
        client.locks().acquire(&AcquireRequest { locks, session: Some(session), ..AcquireRequest::default() }).await?;
        Ok(())
    })
    .await
}

/// Ten items share a channel, and each has 100 bytes of JSON.
async fn items(server: &Server, numbers: Range<u64>) -> anyhow::Result<()> {
    /// Number of items per call.
    const AT_ONCE: u64 = 100;
    fill(server, numbers.start / AT_ONCE..numbers.end / AT_ONCE, "items, 100 a call", |client, call| async move {
        let item = |index: u64| {
            let mut item = NewItem::new(willow::key_values(&counter((call * AT_ONCE + index) / 10))?);
            item.data = Some(RawJson::of(&format!("{:098}", call * AT_ONCE + index))?);
            anyhow::Ok(item)
        };
        let items = (0..AT_ONCE).map(item).collect::<anyhow::Result<_>>()?;
        client.queue(willow::QUEUE).items().enqueue_batch(&EnqueueBatchRequest { items, request_id: None }).await?;
        Ok(())
    })
    .await
}

/// Makes a call for each number, [`FILLERS`] at a time, and shows the progress.
async fn fill<F>(
    server: &Server,
    calls: Range<u64>,
    what: &'static str,
    call: impl Fn(Client, u64) -> F + Clone + Send + 'static,
) -> anyhow::Result<()>
where
    F: Future<Output = anyhow::Result<()>> + Send,
{
    let progress = ProgressBar::new(calls.end - calls.start).with_message(what);
    let client = willow::client(server)?;
    let mut fillers = JoinSet::new();
    for filler in 0..FILLERS {
        let (client, call, progress) = (client.clone(), call.clone(), progress.clone());
        fillers.spawn(async move {
            for index in (calls.start + filler..calls.end).step_by(FILLERS as usize) {
                call(client.clone(), index).await?;
                progress.inc(1);
            }
            anyhow::Ok(())
        });
    }
    while let Some(filler) = fillers.join_next().await {
        filler??;
    }
    progress.finish_and_clear();
    Ok(())
}

fn mib(bytes: u64) -> String {
    format!("{} MiB", bytes >> 20)
}
