//! Runs each job on Willow and on the other servers, one after the other on the same cores, and prints a table.

mod beanstalkd;
pub(crate) mod cluster;
mod etcd;
mod grpc;
mod one_process;
mod redis;

use comfy_table::{CellAlignment, Table};
use willow_bench::usage::Cpu;
use willow_harness::Server;
use willow_load::{Client, Report, Span};

use crate::{
    jobs::{self, BATCHES, COUNTER, LIMIT, LOCK, PAYLOAD, QUEUE, WORKER, WORKER_LIMIT, willow},
    willow::create_queue,
};

/// One row of the table.
struct Row {
    job: &'static str,
    server: &'static str,
    report: Report,
    /// Number of items in one cycle.
    items: usize,
    /// What a cycle costs the server, if this was measured.
    cost: Option<Cpu>,
}

/// Runs all measurements. With `only`, runs the jobs whose name contains this text.
pub(crate) async fn run(
    program: &str,
    clients: &[usize],
    span: Span,
    rounds: usize,
    only: Option<&str>,
) -> anyhow::Result<()> {
    let mut measured = Vec::new();
    for _ in 0..rounds {
        measured.push(round(program, clients, span, only).await?);
    }
    crate::print(&table(&measured));
    Ok(())
}

async fn round(program: &str, clients: &[usize], span: Span, only: Option<&str>) -> anyhow::Result<Vec<Row>> {
    let wanted = |job: &str| only.is_none_or(|only| job.contains(only));
    let mut rows = Vec::new();
    for &count in clients {
        if wanted(LOCK) {
            rows.extend(locks(program, count, span).await?);
        }
        if wanted(QUEUE) {
            rows.extend(queues(program, count, span).await?);
        }
        if wanted(WORKER) {
            rows.extend(workers(program, count, span).await?);
        }
        if wanted(one_process::JOB) {
            rows.extend(one_process::rows(program, count, span).await?);
        }
        if wanted(WORKER_LIMIT) {
            rows.extend(limited_workers(program, count, span).await?);
        }
        if wanted(COUNTER) {
            rows.extend(counters(program, count, span).await?);
        }
        if wanted(LIMIT) {
            rows.extend(limits(program, count, span).await?);
        }
        if wanted(BATCHES) {
            rows.push(batches(program, count, span).await?);
        }
    }
    Ok(rows)
}

async fn locks(program: &str, count: usize, span: Span) -> anyhow::Result<Vec<Row>> {
    let server = etcd::start()?;
    let connect = async |index| etcd::Locks::connect(server.address(), index).await;
    let etcd = measure(LOCK, ("etcd", &server), count, span, connect).await?;
    drop(server);
    let server = jobs::start_redis()?;
    let connect = async |index| redis::Locks::connect(&server, index).await;
    let redis = measure(LOCK, ("redis (always)", &server), count, span, connect).await?;
    drop(server);
    let server = Server::willow(program)?;
    let connect = async |index| willow::Locks::connect(server.address(), index).await;
    Ok(vec![etcd, redis, measure(LOCK, (WILLOW, &server), count, span, connect).await?])
}

async fn queues(program: &str, count: usize, span: Span) -> anyhow::Result<Vec<Row>> {
    let server = jobs::start_redis()?;
    let connect = async |index| redis::Stream::connect(&server, index, PAYLOAD).await;
    let redis = measure(QUEUE, ("redis streams (always)", &server), count, span, connect).await?;
    drop(server);
    let server = beanstalkd::start()?;
    let connect = async |index| beanstalkd::Tube::connect(&server, index, PAYLOAD).await;
    let beanstalkd = measure(QUEUE, ("beanstalkd (-f0)", &server), count, span, connect).await?;
    drop(server);
    let server = Server::willow(program)?;
    create_queue(&server).await?;
    let connect = async |index| willow::Queue::connect(&server, index, PAYLOAD).await;
    Ok(vec![redis, beanstalkd, measure(QUEUE, (WILLOW, &server), count, span, connect).await?])
}

/// Busy workers: one round trip completes an item and fetches the next one.
async fn workers(program: &str, count: usize, span: Span) -> anyhow::Result<Vec<Row>> {
    let server = jobs::start_redis()?;
    let connect = async |index| redis::Stream::connect(&server, index, PAYLOAD).await.map(redis::Worker::new);
    let redis = measure(WORKER, ("redis streams (always)", &server), count, span, connect).await?;
    drop(server);
    let server = beanstalkd::start()?;
    let connect = async |index| beanstalkd::Worker::connect(&server, index, PAYLOAD).await;
    let beanstalkd = measure(WORKER, ("beanstalkd (-f0)", &server), count, span, connect).await?;
    drop(server);
    let server = Server::willow(program)?;
    create_queue(&server).await?;
    let connect =
        async |index| willow::Queue::connect(&server, index, PAYLOAD).await.map(willow::Worker::with_two_calls);
    let two_calls = measure(WORKER, ("willow, ack and dequeue", &server), count, span, connect).await?;
    let connect = async |index| willow::Queue::connect(&server, count + index, PAYLOAD).await.map(willow::Worker::new);
    Ok(vec![redis, beanstalkd, two_calls, measure(WORKER, (WILLOW, &server), count, span, connect).await?])
}

async fn limited_workers(program: &str, count: usize, span: Span) -> anyhow::Result<Vec<Row>> {
    let server = Server::willow(program)?;
    create_queue(&server).await?;
    let connect = async |index| willow::Queue::with_many_keys(&server, index, PAYLOAD).await.map(willow::Worker::new);
    let without = measure(WORKER_LIMIT, ("willow, no rules", &server), count, span, connect).await?;
    willow::create_rules(&server, 100, 100).await?;
    let connect =
        async |index| willow::Queue::with_many_keys(&server, count + index, PAYLOAD).await.map(willow::Worker::new);
    Ok(vec![
        without,
        measure(WORKER_LIMIT, ("willow, 100 rules x 100 overrides", &server), count, span, connect).await?,
    ])
}

async fn counters(program: &str, count: usize, span: Span) -> anyhow::Result<Vec<Row>> {
    let server = jobs::start_redis()?;
    let connect = async |index| redis::Counters::connect(&server, index).await;
    let redis = measure(COUNTER, ("redis (always)", &server), count, span, connect).await?;
    drop(server);
    let server = Server::willow(program)?;
    let connect = async |index| willow::Counters::small(&server, index).await;
    Ok(vec![redis, measure(COUNTER, (WILLOW, &server), count, span, connect).await?])
}

async fn limits(program: &str, count: usize, span: Span) -> anyhow::Result<Vec<Row>> {
    let server = Server::willow(program)?;
    let connect = async |index| willow::Counters::connect(&server, index).await;
    let without = measure(LIMIT, ("willow, no rules", &server), count, span, connect).await?;
    willow::create_rules(&server, 100, 100).await?;
    Ok(vec![without, measure(LIMIT, ("willow, 100 rules x 100 overrides", &server), count, span, connect).await?])
}

async fn batches(program: &str, count: usize, span: Span) -> anyhow::Result<Row> {
    let server = Server::willow(program)?;
    create_queue(&server).await?;
    let connect = async |index| willow::Batches::connect(&server, index, PAYLOAD).await;
    // A few clients already use both cores. More would only wait.
    let row = measure(BATCHES, (WILLOW, &server), count.min(4), span, connect).await?;
    Ok(Row { items: willow::BATCH, ..row })
}

const WILLOW: &str = "willow";

async fn measure<C: Client>(
    job: &'static str,
    (server, process): (&'static str, &Server),
    count: usize,
    span: Span,
    connect: impl AsyncFn(usize) -> anyhow::Result<C>,
) -> anyhow::Result<Row> {
    let clients = jobs::connect_all(count, connect).await?;
    let used = async {
        tokio::time::sleep(span.warm_up).await;
        let before = Cpu::of(process.id())?;
        tokio::time::sleep(span.measured).await;
        anyhow::Ok((before, Cpu::of(process.id())?))
    };
    let name = format!("{job}, {server}");
    let (report, (before, after)) = tokio::try_join!(willow_load::run(&name, clients, span), used)?;
    let cost = after.since(before, report.per_second * span.measured.as_secs_f64());
    Ok(Row { job, server, report, items: 1, cost: Some(cost) })
}

/// A table with the median round of each row. A ratio is Willow's rate divided by the row's rate, for the same job and number of
/// clients, and its range is that of the rounds. Times and wake-ups are those of the server, for one item or cycle.
fn table(rounds: &[Vec<Row>]) -> Table {
    let mut table = Table::new();
    table.load_style(comfy_table::presets::ASCII_MARKDOWN);
    let header =
        ["job", "clients", "server", "per second", "p50 ms", "p99 ms", "user µs", "kernel µs", "wake-ups", "willow is"];
    table.set_header(header);
    // Some jobs do not measure single cycles.
    let ms = |us: u64| if us == 0 { "-".to_owned() } else { format!("{:.2}", us as f64 / 1000.0) };
    let median = |at: usize| crate::median(rounds.iter().map(|rows| &rows[at]), |row| row.report.per_second);
    for at in 0..rounds[0].len() {
        let row = median(at);
        let same = |other: &Row| other.job == row.job && other.report.clients == row.report.clients;
        // The last row of a group is the reference.
        let willow = rounds[0].iter().rposition(same).unwrap_or(at);
        let ratios = rounds.iter().map(|rows| rows[willow].report.per_second / rows[at].report.per_second);
        let (least, most) = (ratios.clone().fold(f64::INFINITY, f64::min), ratios.fold(0.0, f64::max));
        let cost = |part: fn(Cpu) -> f64| {
            row.cost.map_or_else(|| "-".to_owned(), |cost| format!("{:.2}", part(cost) / row.items as f64))
        };
        table.add_row([
            row.job.to_owned(),
            row.report.clients.to_string(),
            row.server.to_owned(),
            format!("{:.0}", row.report.per_second * row.items as f64),
            ms(row.report.p50_us),
            ms(row.report.p99_us),
            cost(|cost| cost.user_seconds * 1e6),
            cost(|cost| cost.kernel_seconds * 1e6),
            cost(|cost| cost.wakeups),
            format!("{:.2}x ({least:.2}–{most:.2})", median(willow).report.per_second / row.report.per_second),
        ]);
    }
    for column in (1..header.len()).filter(|column| header[*column] != "server") {
        if let Some(column) = table.column_mut(column) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    table
}
