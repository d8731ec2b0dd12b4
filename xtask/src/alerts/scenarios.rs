//! What happens to the clusters, and what the alerts must say.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    thread::sleep,
    time::Duration,
};

use anyhow::Context as _;
use serde_json::Value;
use willow_harness::{Cluster, ClusterOptions, Connection};
use xshell::{Shell, cmd};

use super::prometheus::SCRAPE_INTERVAL;

pub(super) struct Scenario {
    pub(super) name: &'static str,
    pub(super) nodes: usize,
    /// Runs before Prometheus starts.
    prepare: fn(&Subject) -> anyhow::Result<()>,
    pub(super) act: fn(&mut Subject) -> anyhow::Result<()>,
    pub(super) expected: Expected,
}

#[derive(Clone, Copy)]
pub(super) enum Expected {
    /// This critical alert fires in time.
    Page(&'static str),
    /// No critical alert fires. Of the warnings about members and replicas, these are active at the end, in alphabetical order.
    Warnings(&'static [&'static str]),
}

const CLUSTER_DOWN: Expected = Expected::Page("WillowUnavailable");
const GROUP_DOWN: Expected = Expected::Page("WillowGroupUnavailable");
const DEGRADED: Expected = Expected::Warnings(&["WillowGroupUnderReplicated", "WillowMemberGone"]);
const QUIET: Expected = Expected::Warnings(&[]);

pub(super) const SCENARIOS: &[Scenario] = &[
    Scenario { name: "majority-lost-3", nodes: 3, prepare: plain, act: kill_majority, expected: CLUSTER_DOWN },
    Scenario { name: "majority-lost-5", nodes: 5, prepare: partitioned, act: kill_majority, expected: CLUSTER_DOWN },
    Scenario { name: "majority-frozen-3", nodes: 3, prepare: plain, act: freeze_majority, expected: CLUSTER_DOWN },
    Scenario { name: "all-down-3", nodes: 3, prepare: plain, act: kill_all, expected: CLUSTER_DOWN },
    Scenario { name: "disks-failed-3", nodes: 3, prepare: plain, act: fail_most_disks, expected: GROUP_DOWN },
    Scenario {
        name: "partition-no-quorum-5",
        nodes: 5,
        prepare: partitioned,
        act: kill_followers,
        expected: GROUP_DOWN,
    },
    Scenario { name: "partition-only-node-3", nodes: 3, prepare: on_last_node, act: kill_last, expected: GROUP_DOWN },
    Scenario { name: "disk-lost-5", nodes: 5, prepare: partitioned, act: lose_disk, expected: DEGRADED },
    Scenario { name: "rolling-restart-3", nodes: 3, prepare: on_last_node, act: restart_each, expected: QUIET },
    Scenario { name: "rolling-restart-5", nodes: 5, prepare: partitioned, act: restart_each, expected: QUIET },
];

/// The cluster of a scenario.
pub(super) struct Subject {
    cluster: Cluster,
    program: PathBuf,
}

impl Subject {
    pub(super) fn start(program: &Path, scenario: &Scenario) -> anyhow::Result<Self> {
        let cluster = Cluster::with(program, ClusterOptions { nodes: scenario.nodes, ..ClusterOptions::default() })?;
        let subject = Self { cluster, program: program.to_owned() };
        (scenario.prepare)(&subject)?;
        Ok(subject)
    }

    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        (0..self.cluster.len()).map(|index| self.cluster.address(index)).collect()
    }

    /// Runs a command of `willow`, and returns its output.
    fn willow(&self, command: &str) -> anyhow::Result<String> {
        let (sh, program, servers, words) = (Shell::new()?, &self.program, self.cluster.urls(), command.split(' '));
        Ok(cmd!(sh, "{program} --server {servers} {words...}").read()?)
    }

    /// The followers of the data, as many as make a majority. The leader keeps its role without them.
    fn majority_without_leader(&self) -> anyhow::Result<Vec<usize>> {
        let (leader, nodes) = (self.cluster.leader()?, self.cluster.len());
        Ok((0..nodes).filter(|index| *index != leader).take(nodes / 2 + 1).collect())
    }
}

fn plain(subject: &Subject) -> anyhow::Result<()> {
    subject.willow("queue create jobs").map(drop)
}

fn partitioned(subject: &Subject) -> anyhow::Result<()> {
    subject.willow("space create shop --partition-by tenant --partitions 3")?;
    subject.willow("--space shop queue create jobs").map(drop)
}

/// One tenant has a partition with a single replica.
fn on_last_node(subject: &Subject) -> anyhow::Result<()> {
    partitioned(subject)?;
    let node = subject.cluster.id(subject.cluster.len() - 1)?;
    subject.willow(&format!("space isolate shop --where tenant=acme --nodes {node}")).map(drop)
}

fn kill_majority(subject: &mut Subject) -> anyhow::Result<()> {
    subject.majority_without_leader()?.into_iter().try_for_each(|index| subject.cluster.node(index).kill())
}

/// Their connections stay open, so calls to them time out.
fn freeze_majority(subject: &mut Subject) -> anyhow::Result<()> {
    subject.majority_without_leader()?.into_iter().try_for_each(|index| subject.cluster.node(index).pause())
}

fn kill_all(subject: &mut Subject) -> anyhow::Result<()> {
    (0..subject.cluster.len()).try_for_each(|index| subject.cluster.node(index).kill())
}

fn kill_last(subject: &mut Subject) -> anyhow::Result<()> {
    let last = subject.cluster.len() - 1;
    subject.cluster.node(last).kill()
}

/// Every write to their disks fails. All nodes run and are connected, and the leader's disk works.
fn fail_most_disks(subject: &mut Subject) -> anyhow::Result<()> {
    let leader = subject.cluster.address(subject.cluster.leader()?);
    for index in subject.majority_without_leader()? {
        subject.cluster.node(index).limit_file_size(Some(0))?;
    }
    // The nodes notice it at their next write. That one cannot succeed.
    let mut connection = Connection::open(leader, Duration::from_secs(60))?;
    connection.call("POST", "/v1/queues", br#"{"name": "more"}"#, &mut std::io::sink()).map(drop)
}

/// The leader of one partition survives, and so does a majority of the cluster.
fn kill_followers(subject: &mut Subject) -> anyhow::Result<()> {
    let map: Value = serde_json::from_str(&subject.willow("space partitions shop --output json")?)?;
    let partitions = map["partitions"].as_array().into_iter().flatten();
    let mut led = partitions.filter(|partition| partition["leader"].is_u64());
    let nodes_and_leader =
        led.find_map(|it| Some((it["nodes"].as_array().filter(|nodes| nodes.len() == 3)?, &it["leader"])));
    let (nodes, leader) =
        nodes_and_leader.with_context(|| format!("no partition has a leader and three nodes: {map}"))?;
    let ids = (0..subject.cluster.len()).map(|index| subject.cluster.id(index)).collect::<anyhow::Result<Vec<_>>>()?;
    for (index, id) in ids.into_iter().map(Value::from).enumerate() {
        if nodes.contains(&id) && id != *leader {
            subject.cluster.node(index).kill()?;
        }
    }
    Ok(())
}

/// The node joins again with a new id, so Prometheus has as many targets as before.
fn lose_disk(subject: &mut Subject) -> anyhow::Result<()> {
    let last = subject.cluster.len() - 1;
    subject.cluster.replace(last)?;
    subject.cluster.wait_until_ready(last)
}

/// Each node is down for long enough that a scrape fails.
fn restart_each(subject: &mut Subject) -> anyhow::Result<()> {
    for index in 0..subject.cluster.len() {
        subject.cluster.node(index).stop();
        sleep(SCRAPE_INTERVAL);
        subject.cluster.node(index).relaunch()?;
        subject.cluster.wait_until_ready(index)?;
    }
    Ok(())
}
