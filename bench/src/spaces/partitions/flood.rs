//! One tenant saturates its partition. What do the other tenants of that partition notice, before and after it is isolated?

use std::{
    ops::Range,
    sync::mpsc,
    time::{Duration, Instant},
};

use comfy_table::Table;
use tokio::{task::JoinSet, time::sleep};
use willow_api::partition::{IsolateValueRequest, Partitions};
use willow_client::Client;
use willow_load::{Client as _, Span};

use super::{
    Arguments, SPACE, TENANTS, Testbed, fill, settled_map,
    workload::{Caller, Workload},
};
use crate::{
    calls::{Call, percentile},
    spaces::ms,
    willow,
};

/// The partition has this many nodes, and the isolated tenant gets as many others.
const REPLICAS: usize = 3;
/// Callers of the other tenants, which pause between two cycles.
const OTHERS: usize = 8;
const PAUSE: Duration = Duration::from_millis(200);
/// Clients may send to the old leader for this long after a move.
const MAP_REFRESH: Duration = Duration::from_secs(10);

pub(super) async fn run(program: &str, arguments: &Arguments) -> anyhow::Result<Table> {
    let mut testbed = Testbed::start(program, 2 * REPLICAS)?;
    let ids = (0..2 * REPLICAS).map(|node| testbed.cluster.id(node)).collect::<anyhow::Result<_>>()?;
    let (admin, workers) = (testbed.create_space(SPACE, 1).await?, REPLICAS * arguments.callers);
    fill(&admin, 2 * workers, |_| "tenant=t0".to_owned()).await?;
    testbed.limit_cpu(arguments.percent)?;

    let (mut callers, span) = (JoinSet::new(), arguments.span());
    let ((others_log, others), (flood_log, flood)) = (mpsc::channel(), mpsc::channel());
    for number in 0..OTHERS {
        let caller = Caller::new(testbed.client(SPACE, number)?, Workload::Locks, 1..TENANTS, number);
        callers.spawn(repeat(caller, PAUSE, others_log.clone()));
        sleep(PAUSE / OTHERS as u32).await;
    }
    let quiet = phase(Span { warm_up: Duration::from_secs(1), ..span }).await;
    for number in 0..workers {
        let caller = Caller::new(testbed.client(SPACE, number)?, Workload::QueueFiltered, 0..1, number);
        callers.spawn(repeat(caller, Duration::ZERO, flood_log.clone()));
    }
    let before = phase(span).await;
    isolate(&admin, ids).await?;
    // Cycles that the move has delayed end just after it.
    sleep(PAUSE).await;
    let during = before.end..Instant::now();
    let after = phase(Span { warm_up: span.warm_up.max(MAP_REFRESH), ..span }).await;
    let (others, flood): (Vec<Call>, Vec<Call>) = (others.try_iter().collect(), flood.try_iter().collect());
    if let Some(ended) = callers.try_join_next() {
        ended??;
    }

    let mut table = Table::new();
    table.set_header(["phase", "seconds", "others: cycles", "p50 ms", "p99 ms", "flood: items/s"]);
    for (name, phase) in [("no flood", quiet), ("flood", before), ("during the move", during), ("isolated", after)] {
        let ends_within = |(began, took): &&Call| phase.contains(&(*began + *took));
        let mut times: Vec<Duration> = others.iter().filter(ends_within).map(|(_, took)| *took).collect();
        let seconds = (phase.end - phase.start).as_secs_f64();
        table.add_row([
            name.to_owned(),
            format!("{seconds:.1}"),
            times.len().to_string(),
            ms(percentile(&mut times, 0.5)),
            ms(percentile(&mut times, 0.99)),
            format!("{:.0}", flood.iter().filter(ends_within).count() as f64 / seconds),
        ]);
    }
    Ok(table)
}

/// Lets the span pass, and returns its measured part.
async fn phase(span: Span) -> Range<Instant> {
    sleep(span.warm_up).await;
    let start = Instant::now();
    sleep(span.measured).await;
    start..Instant::now()
}

/// Moves the flooding tenant to those of the nodes that store no partition.
async fn isolate(admin: &Client, mut nodes: Vec<u64>) -> anyhow::Result<()> {
    let map = settled_map(admin).await?;
    nodes.retain(|node| map.partitions.iter().all(|partition| !partition.nodes.contains(node)));
    let request = IsolateValueRequest { key_values: willow::key_values("tenant=t0")?.into(), nodes, request_id: None };
    admin.call::<_, Partitions>("POST", "/v1/partitions/isolate", Some(&request)).await?;
    settled_map(admin).await.map(drop)
}

async fn repeat(mut caller: Caller, pause: Duration, log: mpsc::Sender<Call>) -> anyhow::Result<()> {
    loop {
        let began = Instant::now();
        caller.cycle().await?;
        log.send((began, began.elapsed()))?;
        sleep(pause).await;
    }
}
