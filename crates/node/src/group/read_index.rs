//! Makes sure that a read sees everything that was answered before it began, on any node.
//!
//! The leader says how far the log was committed, after a majority has confirmed that it still leads. The read waits until
//! this node has applied the log up to that entry. Reads that come at the same time share one question to the leader.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::leader::LEADER_TIMEOUT_MS;
use super::leader::Leader;
use crate::ReadError;
use crate::group::Group;
use crate::net::transport::Lane;
use crate::net::wire::{Answer, Call};
use crate::runtime::tasks::timeout;

/// How long the leader may take to answer.
const READ_INDEX_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a read that waits for this node looks whether the node can still follow the leader, in ms.
const LAG_CHECK_MS: u64 = 200;

/// What the leader answered.
#[derive(Clone, Debug)]
struct ReadIndex {
    /// The leader that was asked.
    leader: Leader,
    /// The entry that must be applied before a read. `None` if there is no such entry.
    index: Result<Option<u64>, ReadError>,
}

/// The reads that wait for the next answer of the leader.
#[derive(Debug, Default)]
pub(crate) struct ReadIndexRequests {
    waiting: Vec<oneshot::Sender<ReadIndex>>,
    /// A task asks the leader, and goes on until no read waits.
    is_running: bool,
}

impl Group {
    /// Waits until this node has applied everything that was answered on any node before this call.
    pub(crate) async fn confirm_read(self: &Arc<Self>) -> Result<(), ReadError> {
        // Only this node can have answered anything, and it answers only what it has applied.
        if self.leader.is_this_node_alone() {
            return Ok(());
        }
        let deadline_ms = self.clock.monotonic_ms().saturating_add(LEADER_TIMEOUT_MS);
        loop {
            let ReadIndex { leader, index } = self.read_index().await;
            let error = match index {
                Ok(None) => return Ok(()),
                Ok(Some(index)) => return self.catch_up(index, deadline_ms).await,
                Err(error) => error,
            };
            if self.peers.is_removed() {
                return Err(ReadError::Removed);
            }
            if self.clock.monotonic_ms() >= deadline_ms || self.is_stopping() {
                return Err(error);
            }
            self.pause_before_retry(leader).await;
        }
    }

    /// Waits until the entry is applied. Returns early if this node cannot follow, because the leader can read then.
    async fn catch_up(&self, index: u64, deadline_ms: u64) -> Result<(), ReadError> {
        loop {
            let rest_ms = deadline_ms.saturating_sub(self.clock.monotonic_ms());
            let limit = Duration::from_millis(rest_ms.min(LAG_CHECK_MS));
            if timeout(self.tasks.as_ref(), limit, self.replica.wait_applied(index)).await.is_some() {
                return Ok(());
            }
            if self.lags() {
                return Err(ReadError::NotLeader { leader: self.leader.get().other_node() });
            }
            if rest_ms <= LAG_CHECK_MS {
                return Err(ReadError::NoQuorum);
            }
        }
    }

    /// Returns an answer to a question that is asked after this call began. All calls that come while one question is
    /// open share the next one.
    async fn read_index(self: &Arc<Self>) -> ReadIndex {
        let (sender, answer) = oneshot::channel();
        let is_first = {
            let mut requests = self.read_index_requests.lock();
            requests.waiting.push(sender);
            !std::mem::replace(&mut requests.is_running, true)
        };
        if is_first {
            let group = Arc::clone(self);
            drop(self.tasks.spawn(Box::pin(async move { group.answer_read_index_requests().await })));
        }
        answer.await.unwrap_or(ReadIndex { leader: Leader::Unknown, index: Err(ReadError::Stopped) })
    }

    async fn answer_read_index_requests(&self) {
        loop {
            let waiting = {
                let mut requests = self.read_index_requests.lock();
                if requests.waiting.is_empty() {
                    requests.is_running = false;
                    return;
                }
                std::mem::take(&mut requests.waiting)
            };
            let leader = self.leader.get();
            let answer = ReadIndex { leader, index: self.ask_leader(leader).await };
            for sender in waiting {
                let _gone = sender.send(answer.clone());
            }
        }
    }

    async fn ask_leader(&self, leader: Leader) -> Result<Option<u64>, ReadError> {
        match leader {
            // If consensus waits for a broken disk, it does not answer.
            Leader::ThisNode => tokio::select! {
                biased;
                index = self.consensus.read_index() => index,
                next = self.leader.changed_from(leader) => Err(ReadError::NotLeader { leader: next.other_node() }),
            },
            Leader::OtherNode(node) => {
                let call = self.peers.call_within(READ_INDEX_TIMEOUT, node, self.id, Lane::Client, Call::ReadIndex);
                match call.await {
                    Ok(Answer::ReadIndex(index)) => index,
                    _ => Err(ReadError::NotLeader { leader: None }),
                }
            }
            Leader::Unknown => Err(ReadError::NoLeader),
        }
    }
}
