//! One space's locks and one queue on clusters of several sizes.

use std::{collections::BTreeMap, time::Duration};

use comfy_table::Table;
use tokio::time::sleep;
use willow_api::space::IsolateSpaceRequest;
use willow_client::Client;
use willow_load::{Client as _, Span};

use super::{
    Arguments, SPACE, TENANTS, Testbed, fill, settled_map,
    workload::{Caller, Workload},
};
use crate::spaces::ms;

/// Waiting items of each tenant.
const BACKLOG: usize = 4;

pub(super) async fn run(program: &str, arguments: &Arguments) -> anyhow::Result<Table> {
    let mut table = Table::new();
    table.set_header(["workload", "nodes", "cycles/s", "ratio", "p50 ms", "p99 ms", "% of a core, by node"]);
    let mut baselines = BTreeMap::new();
    for nodes in &arguments.nodes {
        let mut testbed = Testbed::start(program, *nodes)?;
        let clients = prepare(&testbed, arguments).await?;
        let (map, mut span) = (settled_map(&testbed.client(SPACE, 0)?).await?, arguments.span());
        if map.partitions.windows(2).any(|pair| pair[0].group != pair[1].group) {
            span.warm_up += Duration::from_secs(arguments.balance);
        }
        testbed.limit_cpu(arguments.percent)?;
        for workload in &arguments.workloads {
            let caller = |(client, number)| Caller::new(client, *workload, 0..TENANTS, number);
            let callers = clients.iter().cloned().zip(0..).map(caller).collect();
            let label = format!("{nodes} nodes, {}", workload.name());
            let (report, cpu) = tokio::try_join!(willow_load::run(&label, callers, span), cpu_usage(&testbed, span))?;
            eprintln!("{label}: {:.0} cycles/s; % of a core: {cpu}", report.per_second);
            span = arguments.span();
            let baseline = *baselines.entry(workload.name()).or_insert(report.per_second);
            table.add_row([
                workload.name().to_owned(),
                nodes.to_string(),
                format!("{:.0}", report.per_second),
                format!("{:.2}", report.per_second / baseline),
                ms(Duration::from_micros(report.p50_us)),
                ms(Duration::from_micros(report.p99_us)),
                cpu,
            ]);
        }
    }
    Ok(table)
}

/// Creates the space with its backlog, and connects a client for each caller.
async fn prepare(testbed: &Testbed, arguments: &Arguments) -> anyhow::Result<Vec<Client>> {
    let admin = testbed.create_space(SPACE, arguments.partitions).await?;
    if arguments.spread {
        let request = IsolateSpaceRequest { nodes: Vec::new(), request_id: None };
        testbed.client("default", 0)?.isolate_space(SPACE, &request).await?;
    }
    let leaders: Vec<u64> = settled_map(&admin).await?.partitions.iter().filter_map(|it| it.leader).collect();
    eprintln!("leaders of the partitions: {leaders:?}");
    fill(&admin, TENANTS * BACKLOG, |number| format!("tenant=t{}", number % TENANTS)).await?;
    let mut clients = Vec::new();
    for number in 0..testbed.cluster.len() * arguments.callers {
        let client = testbed.client(SPACE, number)?;
        Caller::new(client.clone(), Workload::Locks, 0..TENANTS, number).cycle().await?;
        clients.push(client);
    }
    Ok(clients)
}

/// The percentage of a core that each node uses during the measurement. It shows whether the quota was the bottleneck.
async fn cpu_usage(testbed: &Testbed, span: Span) -> anyhow::Result<String> {
    sleep(span.warm_up).await;
    let before = testbed.cpu_seconds()?;
    sleep(span.measured).await;
    let percent =
        |(after, before): (f64, f64)| format!("{:.0}", (after - before) * 100.0 / span.measured.as_secs_f64());
    Ok(testbed.cpu_seconds()?.into_iter().zip(before).map(percent).collect::<Vec<_>>().join(" "))
}
