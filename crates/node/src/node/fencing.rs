//! Stops a cluster that a restored one has replaced.
//!
//! ```text
//!  a call between an old and a new node ──► the old node is fenced ──► its file `fence.json`
//!                                                     └──► the other old nodes, until the fence is lifted
//! ```
//! A fenced node serves no client, and exchanges nothing of Raft with its peers. So its data stays as it is.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use willow_core::catalogue::NodeState;
use willow_model::Id;

use super::{Inner, Node};
use crate::lineage::{is_restored, replaces};
use crate::net::fence::FenceState;
use crate::net::peers::CallError;
use crate::net::transport::Lane;
use crate::net::wire::{Answer, Call, Refused};
use crate::runtime::tasks::blocking;
use crate::{GroupId, NodeId, StartError, small_file};

const FILE: &str = "fence.json";
const FILE_BYTES: u64 = 4096;
/// How often a fenced node repeats its state to its peers, and a restored node calls the addresses that it is to fence, in ms.
const REPEAT_MS: u64 = 1000;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

impl Node {
    /// The id of the cluster.
    #[must_use]
    pub fn cluster_id(&self) -> Id {
        self.inner.peers.fence.cluster
    }

    /// The id of the cluster, if it was restored from a backup.
    #[must_use]
    pub fn restored_cluster(&self) -> Option<Id> {
        let fence = &self.inner.peers.fence;
        fence.is_restored.then_some(fence.cluster)
    }

    /// Whether the cluster with this id has taken the place of this one. This fences nothing, so the id may come from a client.
    #[must_use]
    pub fn is_replaced_by(&self, cluster: Id) -> bool {
        self.inner.peers.fence.yields_to(cluster)
    }
}

impl Inner {
    /// Restores the fence of the last run, lifts it if the settings say so, and starts its tasks. This must precede all serving.
    pub(super) async fn start_fencing(self: &Arc<Self>) -> Result<(), StartError> {
        let stored = self.read_fence().await?;
        self.peers.merge_fence(FenceState { lifted: stored.lifted.max(self.successor_to_lift()?), ..stored });
        let (weak, peers) = (Arc::downgrade(self), Arc::clone(&self.peers));
        let clock = Arc::clone(&self.catalogue.clock);
        self.running.push(self.tasks.spawn(Box::pin(async move {
            let (mut written, mut told) = (stored, stored);
            while let Some(node) = weak.upgrade() {
                let state = peers.fence.state();
                // This comes first, because a slow disk must not keep the others serving.
                node.call_about_fence(state, state != told);
                told = state;
                if state != written && node.write_fence(state).await {
                    written = state;
                }
                drop(node);
                tokio::select! {
                    biased;
                    () = peers.fence.changed.notified() => {}
                    () = clock.sleep(REPEAT_MS) => {}
                }
            }
        })));
        Ok(())
    }

    /// See [`crate::Config::unfence`].
    fn successor_to_lift(&self) -> Result<Option<Id>, StartError> {
        match self.config.unfence {
            Some(id) if !is_restored(id) => Err(StartError::Config(format!(
                "unfence: {id} is not the id of a restored cluster; copy the id from `willow cluster status` on a fenced node"
            ))),
            // It was set for the restore of this cluster.
            Some(id) if replaces(self.peers.fence.cluster, id) => Ok(None),
            Some(id) if !replaces(id, self.peers.fence.cluster) => {
                tracing::warn!("--unfence is ignored, because cluster {id} does not replace this one");
                Ok(None)
            }
            id => Ok(id),
        }
    }

    async fn read_fence(&self) -> Result<FenceState, StartError> {
        let (vfs, dir) = (Arc::clone(&self.config.vfs), self.config.data_dir.clone());
        let read = blocking(self.tasks.as_ref(), move || small_file::read(vfs.as_ref(), &dir, FILE, FILE_BYTES)).await;
        let failed = |why: String| StartError::Storage(format!("{FILE}: {why}"));
        let read = read.ok_or_else(|| failed("it could not be read".to_owned()))?;
        let Some(bytes) = read.map_err(|error| failed(error.to_string()))? else { return Ok(FenceState::default()) };
        let is_valid = |state: &FenceState| state.successor.into_iter().chain(state.lifted).all(is_restored);
        serde_json::from_slice(&bytes).ok().filter(is_valid).ok_or_else(|| {
            failed(
                "it is damaged. It says that a restored cluster has replaced this one. Copy it from another node, or remove it if \
                 this cluster is to serve"
                    .to_owned(),
            )
        })
    }

    /// Returns whether the state is durable.
    async fn write_fence(&self, state: FenceState) -> bool {
        let (vfs, dir) = (Arc::clone(&self.config.vfs), self.config.data_dir.clone());
        let write = move || small_file::replace(vfs.as_ref(), &dir, FILE, &serde_json::to_vec_pretty(&state)?);
        let written = blocking(self.tasks.as_ref(), write).await;
        if let Some(Err(error)) = &written {
            tracing::error!(%error, "could not persist the fence of this node; retrying");
        }
        matches!(written, Some(Ok(())))
    }

    /// Sends the state to those who need it, in the background.
    fn call_about_fence(self: &Arc<Self>, state: FenceState, has_changed: bool) {
        let members = if has_changed || state.fenced_by().is_some() { self.other_members() } else { BTreeSet::new() };
        let addresses = if self.peers.fence.is_restored { self.config.fence.clone() } else { Vec::new() };
        if members.is_empty() && addresses.is_empty() {
            return;
        }
        let (weak, peers) = (Arc::downgrade(self), Arc::clone(&self.peers));
        drop(self.tasks.spawn(Box::pin(async move {
            let (weak, peers) = (&weak, &peers);
            let telling = join_all(members.iter().map(|node| async move {
                match peers.call_within(ANSWER_TIMEOUT, *node, GroupId::DATA, Lane::Urgent, Call::Fence(state)).await {
                    Ok(Answer::Fence { cluster, state }) if cluster == peers.cluster() => peers.merge_fence(state),
                    _ => {}
                }
            }));
            let fencing = join_all(addresses.iter().map(|addr| async move {
                let answer = peers.call_member_at(ANSWER_TIMEOUT, addr, Call::Fence(state)).await;
                if let Some(node) = weak.upgrade() {
                    node.note_fenced_address(addr, &answer);
                }
            }));
            futures_util::join!(telling, fencing);
        })));
    }

    /// After a restart without a leader, the catalogue may lack nodes that its log already has as voters.
    fn other_members(&self) -> BTreeSet<NodeId> {
        let listed = self.records().into_iter().filter(|record| record.state != NodeState::Removed);
        let voters = self.catalogue.consensus.membership().voters;
        listed.map(|record| NodeId(record.node)).chain(voters).filter(|node| *node != self.id).collect()
    }

    /// Reports what is at an address of [`crate::Config::fence`]. Silence is what the operator expects.
    fn note_fenced_address(&self, addr: &str, answer: &Result<Answer, CallError>) {
        let text = match answer {
            Ok(Answer::Fence { cluster, .. }) if *cluster == self.peers.cluster() => format!(
                "--fence names {addr}, which now belongs to this cluster. Remove it, or a trial restore with these settings \
                 would stop this cluster"
            ),
            Ok(Answer::Fence { cluster, state }) => {
                predecessor(&format!("the node at {addr}"), Id::from_u128(*cluster), state.fenced_by().is_some())
            }
            Err(CallError::Refused(Refused::OtherCluster(other))) => format!(
                "--fence names {addr}, but this cluster does not replace cluster {}, which answers there. Check the address",
                Id::from_u128(*other)
            ),
            Err(CallError::Refused(Refused::Malformed(_))) => {
                format!(
                    "--fence names {addr}, but the node there runs an older version, which cannot be fenced. Stop it"
                )
            }
            _ => return,
        };
        self.seen.note(format!("fence at {addr}"), text, self.catalogue.clock.monotonic_ms());
    }

    /// Answers a call if it concerns the fence, or is stopped by it. `cluster` is that of the caller.
    pub(super) fn apply_fence(&self, cluster: u128, from: u64, call: &Call) -> Option<Result<Answer, Refused>> {
        let (peers, other) = (&self.peers, Id::from_u128(cluster));
        let answer = || Ok(Answer::Fence { cluster: peers.cluster(), state: peers.fence.state() });
        if cluster == peers.cluster() {
            if let Call::Fence(state) = call {
                peers.merge_fence(*state);
                return Some(answer());
            }
            return peers.is_stopped_by_fence(call).then_some(Err(Refused::NotRunning));
        }
        if replaces(other, peers.fence.cluster) {
            match call {
                // It only searches its `join` list, which a trial restore may have copied from this cluster.
                Call::Addresses(_) => {}
                _ => peers.meet(cluster),
            }
            if let Call::Fence(_) = call {
                return Some(answer());
            }
        } else if replaces(peers.fence.cluster, other) {
            let is_fenced = matches!(call, Call::Fence(state) if state.fenced_by().is_some());
            if is_fenced || !call.passes_fence() {
                let text = predecessor(&format!("node {from}"), other, is_fenced);
                self.seen.note(format!("node {from} of {other}"), text, self.catalogue.clock.monotonic_ms());
            }
        } else if !matches!(call, Call::Fence(_)) {
            return None;
        }
        Some(Err(Refused::OtherCluster(peers.cluster())))
    }
}

/// What a restored cluster says about a running node of a cluster that it replaces.
pub(super) fn predecessor(node: &str, cluster: Id, is_fenced: bool) -> String {
    let state = match is_fenced {
        true => "It is fenced, and serves no client",
        false => "Contact fences it, unless it runs an older version or its fence was lifted",
    };
    format!(
        "{node} of cluster {cluster} runs, although this restored cluster has replaced that one. {state}. Stop it. It may have \
         changes that the backup lacks: save them with `willow cluster backup --data-dir` before you reuse its disk"
    )
}

#[cfg(all(test, feature = "sim"))]
mod tests;
