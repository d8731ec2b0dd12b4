//! How much of a global limit short jobs use in 16 partitions, compared with a plain space of the same cluster.

use std::time::{Duration, Instant};

use comfy_table::Table;
use tokio::task::JoinSet;
use willow_api::{
    item::{DequeueRequest, LeaseRequest},
    limiter::{CreateRuleRequest, Limit},
    queue::CreateQueueRequest,
};
use willow_client::Client;
use willow_load::Span;

use super::{Arguments, Testbed, fill};
use crate::{
    spaces::create,
    willow::{self, QUEUE},
};

const PARTITIONS: u32 = 16;
const TENANTS: usize = 32;
const JOB: Duration = Duration::from_millis(100);

/// Limits, and the items under them.
struct Case {
    name: &'static str,
    /// Each rule has this limit.
    limit: u64,
    rules: &'static [&'static str],
    /// The items have each of these in turn. Together, `limit` jobs of each kind can run.
    items: &'static [&'static str],
}

const CASES: [Case; 3] = [
    Case { name: "8 at once", limit: 8, rules: &["pool=a"], items: &["pool=a"] },
    Case { name: "two limits of 4 on each job", limit: 4, rules: &["pool=a", "api=mail"], items: &["pool=a api=mail"] },
    Case { name: "two limits of 4 side by side", limit: 4, rules: &["pool=a", "pool=b"], items: &["pool=a", "pool=b"] },
];

pub(super) async fn run(program: &str, arguments: &Arguments) -> anyhow::Result<Table> {
    let mut table = Table::new();
    table.set_header(["jobs of 100 ms", "nodes", "plain space, % of the limit", "16 partitions", "ratio"]);
    for nodes in &arguments.nodes {
        let testbed = Testbed::start(program, *nodes)?;
        for (number, case) in CASES.iter().enumerate() {
            let [plain, partitioned] = ["plain", "partitioned"].map(|kind| format!("{kind}-{number}"));
            create(&testbed.client("default", 0)?, &plain).await?;
            testbed.client(&plain, 0)?.queues().create(&CreateQueueRequest::new(QUEUE)).await?;
            let plain = measure(&testbed, &plain, case, arguments.span()).await?;
            testbed.create_space(&partitioned, PARTITIONS).await?;
            let partitioned = measure(&testbed, &partitioned, case, arguments.span()).await?;
            let [plain, partitioned, ratio] = [
                format!("{:.0}", plain * 100.0),
                format!("{:.0}", partitioned * 100.0),
                format!("{:.2}", partitioned / plain),
            ];
            table.add_row([case.name.to_owned(), nodes.to_string(), plain, partitioned, ratio]);
        }
    }
    Ok(table)
}

/// The part of the time in which the slots run jobs. There are two workers for each slot.
async fn measure(testbed: &Testbed, space: &str, case: &Case, span: Span) -> anyhow::Result<f64> {
    let (client, slots) = (testbed.client(space, 0)?, case.limit as usize * case.items.len());
    for (number, rule) in case.rules.iter().enumerate() {
        let rule = CreateRuleRequest::new(format!("rule-{number}"), willow::key_values(rule)?, Limit::At(case.limit));
        client.rules().create(&rule).await?;
    }
    let jobs = slots * (span.warm_up + span.measured).div_duration_f64(JOB).ceil() as usize;
    let key_values =
        |number| format!("tenant=t{} {}", number % TENANTS, case.items[number / TENANTS % case.items.len()]);
    fill(&client, 3 * jobs, key_values).await?;
    let from = Instant::now() + span.warm_up;
    let mut workers = JoinSet::new();
    for number in 0..2 * slots {
        workers.spawn(work(testbed.client(space, number)?, from + span.measured));
    }
    let mut times = Vec::new();
    while let Some(worked) = workers.join_next().await {
        times.extend(worked??);
    }
    let mut changes: Vec<(Instant, i64)> =
        times.iter().flat_map(|(began, ended)| [(*began, 1), (*ended, -1)]).collect();
    changes.sort_unstable();
    let mut running = 0;
    for (_, change) in changes {
        running += change;
        anyhow::ensure!(running <= slots as i64, "{running} jobs ran at once in {space}, which allows {slots}");
    }
    let measured =
        |(began, ended): (Instant, Instant)| ended.min(from + span.measured).saturating_duration_since(began.max(from));
    Ok(times.into_iter().map(measured).sum::<Duration>().div_duration_f64(span.measured) / slots as f64)
}

/// Returns when each job began and ended.
async fn work(client: Client, until: Instant) -> anyhow::Result<Vec<(Instant, Instant)>> {
    let (items, mut times) = (client.queue(QUEUE).items(), Vec::new());
    while Instant::now() < until {
        for taken in items.dequeue(&DequeueRequest { wait_ms: Some(1_000), ..DequeueRequest::default() }).await?.items {
            let began = Instant::now();
            tokio::time::sleep(JOB).await;
            times.push((began, Instant::now()));
            items.ack(taken.item, &LeaseRequest { lease_token: taken.lease_token, request_id: None }).await?;
        }
    }
    Ok(times)
}
