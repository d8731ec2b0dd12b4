//! How a node with an empty data directory finds its cluster, or creates one.
//!
//! If the node that created the cluster loses its disk, the others tell it about the cluster, and it joins as a new
//! node. No cluster is created while one of the others does not answer. Waiting is safe, but a second cluster is not. The same
//! holds for a cluster out of a backup, except for the nodes that the operator has given up: see [`Config::fence`].

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use willow_core::catalogue::NodeFacts;
use willow_model::Id;

use crate::Config;
use crate::config::{Peering, Start};
use crate::disk::identity::Identity;
use crate::lineage::replaces;
use crate::net::peers;
use crate::net::wire::{Answer, Call, Hello, Joined, Refused};
use crate::runtime::clock::Clock;
use crate::runtime::tasks::Tasks;

/// How long another node may take to answer.
const ASK_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two rounds of questions, in ms.
const ROUND_MS: u64 = 300;
/// A message is logged once in this many rounds.
const ROUNDS_QUIET: u64 = 30;
/// A node that restores a backup creates the cluster, and no other one. See [`Hello::bootstraps`].
const BEFORE_ALL: u128 = 1;
/// After this time, a restore regards the silent nodes of [`Config::fence`] as lost, in ms.
const LOST_AFTER_MS: u64 = 10_000;

/// Waits until all other nodes have answered or are lost, or one of them belongs to a cluster. Returns whether one does. Then a node
/// with an empty data directory has lost its disk, and must join that cluster instead of creating another one from a backup.
pub async fn finds_cluster(config: &Config) -> bool {
    let Some(peering) = &config.peering else { return false };
    peering.service.set_bootstraps(BEFORE_ALL);
    let (tasks, mut round) = (config.runtime.tasks(), 0_u64);
    let deadline_ms = config.clock.monotonic_ms().saturating_add(LOST_AFTER_MS);
    loop {
        let answers = ask_others(peering, tasks.as_ref()).await;
        if answers.iter().any(|(_, answer)| answer.as_ref().is_ok_and(|hello| hello.cluster != 0)) {
            return true;
        }
        if answers.iter().all(|(_, answer)| answer.is_ok()) {
            return false;
        }
        // A member that reads its log is not lost, however long that takes.
        let starting = Refused::NotRunning.to_string();
        let is_awaited = |(addr, answer): &(&String, Result<Hello, String>)| {
            answer.as_ref().is_err_and(|why| *why == starting || !config.fence.contains(addr))
        };
        let summary = summary(&answers);
        if config.clock.monotonic_ms() >= deadline_ms && !answers.iter().any(is_awaited) {
            tracing::warn!("restoring without the nodes of --fence that do not answer: {summary}");
            return false;
        }
        if round.is_multiple_of(ROUNDS_QUIET) {
            tracing::info!(
                "waiting for answers of all other nodes before restoring the backup. If some are lost, name their addresses in \
                 --fence: {summary}"
            );
        }
        round += 1;
        config.clock.sleep(ROUND_MS).await;
    }
}

/// Asks all other nodes from the settings whether they belong to a cluster.
async fn ask_others<'a>(peering: &'a Peering, tasks: &dyn Tasks) -> Vec<(&'a String, Result<Hello, String>)> {
    let others = peering.start.addresses().iter().filter(|addr| **addr != peering.peer_addr);
    let ask = |addr: &'a String| async move {
        (addr, peers::hello(peering.transport.as_ref(), tasks, ASK_TIMEOUT, addr).await)
    };
    join_all(others.map(ask).collect::<Vec<_>>()).await
}

/// Whether one of the nodes belongs to a restored cluster that replaces this one.
fn is_replaced(cluster: u128, answers: &[(&String, Result<Hello, String>)]) -> bool {
    let mut hellos = answers.iter().filter_map(|(_, answer)| answer.as_ref().ok());
    hellos.any(|hello| replaces(Id::from_u128(hello.cluster), Id::from_u128(cluster)))
}

/// Where a new node belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinResult {
    /// It has to create a cluster.
    CreateCluster,
    /// It has joined this cluster.
    Joined(Joined),
}

pub(crate) struct ClusterSearch<'a> {
    pub(crate) peering: &'a Peering,
    pub(crate) identity: Identity,
    pub(crate) facts: NodeFacts,
    pub(crate) tasks: Arc<dyn Tasks>,
    pub(crate) clock: Arc<dyn Clock>,
}

impl ClusterSearch<'_> {
    /// Asks the other nodes until it is clear where this node belongs.
    pub(crate) async fn run(&self) -> JoinResult {
        let may_create = matches!(self.peering.start, Start::Bootstrap { .. });
        let mut round = 0_u64;
        loop {
            let answers = ask_others(self.peering, self.tasks.as_ref()).await;
            for (addr, answer) in &answers {
                if let Ok(Hello { cluster, .. }) = answer
                    && *cluster != 0
                    && !is_replaced(*cluster, &answers)
                {
                    match self.join(addr).await {
                        Ok(joined) => return JoinResult::Joined(joined),
                        Err(reason) if round.is_multiple_of(ROUNDS_QUIET) => {
                            tracing::warn!(%addr, %reason, "a member refuses to add this node; retrying");
                        }
                        Err(_logged_before) => {}
                    }
                }
            }
            if may_create && answers.iter().all(|(_, answer)| self.lets_us_create(answer)) {
                if answers.is_empty() {
                    tracing::warn!(
                        "creating a cluster without asking other nodes. If this node has lost its disk, this is a second \
                         cluster. To prevent this, list the other nodes"
                    );
                }
                return JoinResult::CreateCluster;
            }
            if round.is_multiple_of(ROUNDS_QUIET) {
                let summary = summary(&answers);
                match may_create {
                    true => {
                        tracing::info!("waiting for answers of all other nodes before creating a cluster: {summary}")
                    }
                    false if answers.iter().all(|(_, answer)| is_lost(answer)) => {
                        tracing::warn!("no node creates a cluster: start one of them with --bootstrap: {summary}");
                    }
                    false => tracing::info!("waiting for a cluster to join: {summary}"),
                }
            }
            round += 1;
            self.clock.sleep(ROUND_MS).await;
        }
    }

    /// Whether the other node has no cluster, and leaves it to this node to create one.
    fn lets_us_create(&self, answer: &Result<Hello, String>) -> bool {
        let is_free = |hello: &Hello| hello.bootstraps == 0 || hello.bootstraps > self.identity.identity;
        answer.as_ref().is_ok_and(|hello| hello.cluster == 0 && is_free(hello))
    }

    async fn join(&self, addr: &str) -> Result<Joined, String> {
        let call = Call::Join { identity: self.identity.identity, facts: self.facts.clone() };
        match peers::call_address(self.peering.transport.as_ref(), self.tasks.as_ref(), ASK_TIMEOUT, addr, call).await?
        {
            Answer::Joined(joined) => joined,
            _ => Err("it sent the answer to another call".to_owned()),
        }
    }
}

/// Whether the other node waits for a cluster, too.
fn is_lost(answer: &Result<Hello, String>) -> bool {
    answer.as_ref().is_ok_and(|hello| hello.cluster == 0 && hello.bootstraps == 0)
}

/// The answers as text.
fn summary(answers: &[(&String, Result<Hello, String>)]) -> String {
    let each = answers.iter().map(|(addr, answer)| match answer {
        Ok(Hello { cluster: 0, bootstraps: 0, .. }) => format!("{addr} belongs to no cluster yet"),
        Ok(Hello { cluster: 0, .. }) => format!("{addr} is about to create a cluster"),
        Ok(_) => format!("{addr} belongs to a cluster"),
        // The reason contains the address.
        Err(reason) if reason.contains(addr.as_str()) => reason.clone(),
        Err(reason) => format!("{addr}: {reason}"),
    });
    each.collect::<Vec<_>>().join("; ")
}
