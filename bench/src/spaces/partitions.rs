//! One partitioned space: its throughput on more nodes, a flooding tenant, the cost of an ordered page, and the usable part of a
//! global limit.

mod flood;
mod global_limit;
mod pages;
mod throughput;
mod workload;

use std::time::{Duration, Instant};

use anyhow::Context as _;
use willow_api::{
    item::{EnqueueBatchRequest, EnqueueResult, NewItem},
    partition::{Partitions, SetPartitionsRequest},
    queue::CreateQueueRequest,
};
use willow_client::Client;
use willow_harness::{Cluster, ClusterOptions};
use willow_load::Span;

use super::{client, cpu::Limited, create};
use crate::willow::{self, QUEUE};
use workload::Workload;

const SPACE: &str = "shop";
/// The load is spread evenly over this many values of the partition key.
const TENANTS: usize = 1000;
/// Longest time for a space to finish scaling.
const SCALING: Duration = Duration::from_secs(120);

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The parts to run [default: all]
    #[arg(value_enum)]
    parts: Vec<Part>,
    /// Cluster sizes for `throughput`, `pages` and `global-limit`. Each is a new cluster
    #[arg(long, value_delimiter = ',', default_values_t = [3, 9])]
    nodes: Vec<usize>,
    /// The workloads of `throughput`
    #[arg(long, value_enum, value_delimiter = ',', default_value = "locks,queue-filtered,queue-unfiltered")]
    workloads: Vec<Workload>,
    /// Number of partitions for `throughput`
    #[arg(long, default_value_t = 18)]
    partitions: u32,
    /// In `throughput`, give each partition its own Raft group even on three nodes
    #[arg(long)]
    spread: bool,
    /// Concurrent callers per node
    #[arg(long, default_value_t = 32)]
    callers: usize,
    /// The share of a core that each node gets in `throughput` and `flood`, in percent
    #[arg(long, default_value_t = 10)]
    percent: u64,
    /// In `throughput`, time under load for a new cluster to balance the leaders of its Raft groups, in seconds
    #[arg(long, default_value_t = 25)]
    balance: u64,
    /// Time under load before each measurement, in seconds
    #[arg(long, default_value_t = 5)]
    warm_up: u64,
    /// Duration of each measurement, in seconds
    #[arg(long, default_value_t = 8)]
    seconds: u64,
    /// Number of items for `pages`
    #[arg(long, default_value_t = 20_000)]
    items: usize,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Part {
    /// One space's locks and one queue on more and more nodes
    Throughput,
    /// The latency of other tenants beside a flood, before and after it is isolated
    Flood,
    /// An ordered page over 16 partitions, compared with one partition
    Pages,
    /// How much of a global limit short jobs use in 16 partitions, compared with a plain space
    GlobalLimit,
}

impl Arguments {
    fn span(&self) -> Span {
        Span { warm_up: Duration::from_secs(self.warm_up), measured: Duration::from_secs(self.seconds) }
    }
}

pub(crate) async fn run(program: &str, arguments: &Arguments) -> anyhow::Result<()> {
    let all = [Part::Throughput, Part::Flood, Part::Pages, Part::GlobalLimit];
    for part in if arguments.parts.is_empty() { &all[..] } else { &arguments.parts } {
        crate::print(&match part {
            Part::Throughput => throughput::run(program, arguments).await?,
            Part::Flood => flood::run(program, arguments).await?,
            Part::GlobalLimit => global_limit::run(program, arguments).await?,
            Part::Pages => pages::run(program, arguments).await?,
        });
    }
    Ok(())
}

/// A cluster whose CPU time can be limited and measured.
struct Testbed {
    cluster: Cluster,
    pids: Vec<u32>,
    /// Dropped after the cluster.
    quotas: Vec<Limited>,
}

impl Testbed {
    fn start(program: &str, nodes: usize) -> anyhow::Result<Self> {
        let mut cluster = Cluster::with(program, ClusterOptions { nodes, ..ClusterOptions::default() })?;
        let pids = (0..nodes).map(|node| cluster.node(node).id()).collect();
        Ok(Self { cluster, pids, quotas: Vec::new() })
    }

    fn limit_cpu(&mut self, percent: u64) -> anyhow::Result<()> {
        for pid in &self.pids {
            self.quotas.push(Limited::new(*pid, percent)?);
        }
        Ok(())
    }

    /// The CPU time of each node so far.
    fn cpu_seconds(&self) -> anyhow::Result<Vec<f64>> {
        self.pids.iter().copied().map(willow_bench::usage::processor_seconds).collect()
    }

    /// A client that knows all nodes. Each number starts with another node.
    fn client(&self, space: &str, number: usize) -> anyhow::Result<Client> {
        let nodes = self.cluster.len();
        let urls: Vec<String> = (0..nodes).map(|node| self.cluster.url((node + number) % nodes)).collect();
        client(&urls.join(","), space)
    }

    /// Creates a space that is partitioned by `tenant`, with one queue.
    async fn create_space(&self, name: &str, partitions: u32) -> anyhow::Result<Client> {
        create(&self.client("default", 0)?, name).await?;
        let (client, began) = (self.client(name, 0)?, Instant::now());
        let request = SetPartitionsRequest { key: Some("tenant".to_owned()), partitions, request_id: None };
        client.call::<_, Partitions>("PUT", "/v1/partitions", Some(&request)).await?;
        settled_map(&client).await?;
        eprintln!("{} nodes: {partitions} partitions are ready after {:.1?}", self.cluster.len(), began.elapsed());
        client.queues().create(&CreateQueueRequest::new(QUEUE)).await?;
        Ok(client)
    }
}

/// Waits until nothing moves and every partition has a leader.
async fn settled_map(client: &Client) -> anyhow::Result<Partitions> {
    let poll = async {
        loop {
            match client.call::<(), Partitions>("GET", "/v1/partitions", None).await {
                Ok(map) if map.scaling.is_none() && map.partitions.iter().all(|it| it.leader.is_some()) => {
                    return Ok(map);
                }
                Err(error) if !error.retryable() => return Err(error.into()),
                _ => tokio::time::sleep(Duration::from_millis(200)).await,
            }
        }
    };
    tokio::time::timeout(SCALING, poll).await.context("the space is still scaling")?
}

/// Enqueues `count` items, whose key values are a function of their number.
async fn fill(client: &Client, count: usize, key_values: impl Fn(usize) -> String) -> anyhow::Result<()> {
    let items = (0..count).map(|number| willow::key_values(&key_values(number)).map(NewItem::new));
    for batch in items.collect::<anyhow::Result<Vec<_>>>()?.chunks(500) {
        let request = EnqueueBatchRequest { items: batch.to_vec(), request_id: None };
        for result in client.queue(QUEUE).items().enqueue_batch(&request).await?.results {
            anyhow::ensure!(matches!(result, EnqueueResult::Added(_)), "an item was refused: {result:?}");
        }
    }
    Ok(())
}
