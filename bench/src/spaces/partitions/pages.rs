//! An ordered page over 16 partitions, compared with the same page of a single partition.

use std::time::{Duration, Instant};

use comfy_table::Table;
use serde::de::IgnoredAny;
use willow_api::page::Page;
use willow_query::Query;

use super::{Arguments, TENANTS, Testbed, fill};
use crate::{calls::percentile, spaces::ms, willow::QUEUE};

const SPACES: [(&str, u32); 2] = [("single", 1), ("sixteen", 16)];
const LISTS: [&str; 2] = ["channels", "items"];

pub(super) async fn run(program: &str, arguments: &Arguments) -> anyhow::Result<Table> {
    let mut table = Table::new();
    table.set_header(["page of 100", "nodes", "1 partition, p50 ms", "16 partitions, p50 ms", "ratio", "CPU ratio"]);
    let length = arguments.span().measured / (SPACES.len() * LISTS.len()) as u32;
    for nodes in &arguments.nodes {
        let testbed = Testbed::start(program, *nodes)?;
        for (space, partitions) in SPACES {
            let client = testbed.create_space(space, partitions).await?;
            fill(&client, arguments.items, |rank| format!("tenant=t{} rank={rank}", rank % TENANTS)).await?;
        }
        for list in LISTS {
            let one = measure(&testbed, SPACES[0].0, list, length).await?;
            let many = measure(&testbed, SPACES[1].0, list, length).await?;
            table.add_row([
                list.to_owned(),
                nodes.to_string(),
                ms(one.median),
                ms(many.median),
                format!("{:.2}", many.median.div_duration_f64(one.median)),
                format!("{:.2}", many.cpu_seconds / one.cpu_seconds),
            ]);
        }
    }
    Ok(table)
}

/// The cost of one page.
struct Cost {
    median: Duration,
    /// Of all nodes together.
    cpu_seconds: f64,
}

/// Reads one page after the other, from each node in turn.
async fn measure(testbed: &Testbed, space: &str, list: &str, length: Duration) -> anyhow::Result<Cost> {
    let clients = (0..testbed.cluster.len()).map(|node| testbed.client(space, node));
    let clients = clients.collect::<anyhow::Result<Vec<_>>>()?;
    let path = format!("/v1/queues/{QUEUE}/{list}/query");
    let mut query: Query = "order by rank limit 100".parse()?;
    // The first query opens the connection, and may build an index.
    for client in &clients {
        let page: Page<IgnoredAny> = client.call("POST", &path, Some(&query)).await?;
        anyhow::ensure!(page.items.len() == 100, "the first page has {} rows", page.items.len());
    }
    let cpu_before: f64 = testbed.cpu_seconds()?.iter().sum();
    let (mut times, until) = (Vec::new(), Instant::now() + length);
    for client in clients.iter().cycle().take_while(|_| Instant::now() < until) {
        let began = Instant::now();
        let page: Page<IgnoredAny> = client.call("POST", &path, Some(&query)).await?;
        times.push(began.elapsed());
        query.page_token = page.next_page_token;
    }
    let cpu_seconds = (testbed.cpu_seconds()?.iter().sum::<f64>() - cpu_before) / times.len() as f64;
    Ok(Cost { median: percentile(&mut times, 0.5), cpu_seconds })
}
