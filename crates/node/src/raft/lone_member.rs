//! Implements [`Consensus`] for a node that runs alone.
//!
//! No other node has to agree, so an entry is committed as soon as it is on the disk of this node. A small batch goes from
//! the caller to the disk and to the machine on one thread. The consensus library would need several tasks for this.
//!
//! The log is the same as that of a cluster. So a node can run alone today, and in a cluster after its next start.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use openraft::EntryPayload;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use willow_storage::log::Record;

use super::consensus::{
    Consensus, ConsensusStopped, Leadership, MemberChange, MemberParts, Membership, NotifyOnce, OnProposalEnd,
    Progress, ProposalResult, Repair, STOP_TIMEOUT,
};
use super::log_store::{LogStore, SMALL_BYTES};
use super::state_machine::StateMachine;
use super::types::{RaftEntry, RaftPayload, entry_id, log_id, membership};
use crate::cluster::Role;
use crate::disk::group_log::key;
use crate::net::wire::{Answer, Append, Refused, SnapshotBegin, SnapshotChunks, SnapshotEnd, Transfer, Vote};
use crate::record::{EntryId, Members, VoteRecord};
use crate::runtime::tasks::timeout;
use crate::write::pending_batch::Proposal;
use crate::{NodeId, ReadError, StartError};

/// See the module.
#[derive(Clone)]
pub(crate) struct LoneMember(Arc<Inner>);

struct Inner {
    node: NodeId,
    log: LogStore,
    machine: StateMachine,
    /// The last entry in the log. `None` until the log is applied.
    last: Mutex<Option<EntryId>>,
    leadership: watch::Sender<Leadership>,
    /// Why this node can never lead.
    failure: watch::Sender<Option<String>>,
}

impl LoneMember {
    pub(crate) fn open(parts: MemberParts, log: LogStore) -> Self {
        let MemberParts { node, replica, snapshots, tasks, clock, .. } = parts;
        let machine = StateMachine { replica, snapshots, tasks, clock, _alive: None };
        let leadership = Leadership { term: 0, leader: None, role: Role::Candidate, is_only_voter: true };
        let (leadership, failure) = (watch::Sender::new(leadership), watch::Sender::new(None));
        Self(Arc::new(Inner { node, log, machine, last: Mutex::new(None), leadership, failure }))
    }
}

impl Inner {
    /// Applies the log, and begins a new term.
    async fn start(&self, first_member: Option<String>) -> Result<(), String> {
        let error = |error: std::io::Error| error.to_string();
        let restored = self.machine.replica.blocking_read(|state| state.applied);
        let in_log = self.log.last().map_err(error)?;
        // A new group may begin with a snapshot: see `first_snapshot`.
        let last = match in_log.max(restored) {
            Some(last) => {
                self.replay(last).await?;
                last
            }
            None => self.create_group(first_member.ok_or(NO_DATA)?).await?,
        };
        let vote: Option<VoteRecord> = self.log.state(key::VOTE).map_err(|error| error.to_string())?;
        let term = vote.map_or(last.term, |vote| vote.term.max(last.term)) + 1;
        let vote = VoteRecord { term, node: self.node.0, committed: true };
        let first = EntryId { term, node: self.node.0, index: last.index + 1 };
        let mut records = vec![self.log.state_record(key::VOTE, &vote).map_err(error)?];
        if let Some(snapshot) = restored.filter(|_| restored > in_log) {
            // The consensus library does the same. Without this, it could not use the log later.
            records.extend(self.log.purge_records(snapshot).map_err(error)?);
        }
        self.write(first, EntryPayload::Blank, records).await?;
        *self.last.lock() = Some(first);
        let leader = Some(self.node);
        self.leadership.send_replace(Leadership { term, leader, role: Role::Leader, is_only_voter: true });
        Ok(())
    }

    /// Applies what the newest snapshot does not include.
    async fn replay(&self, last: EntryId) -> Result<(), String> {
        let mut next = self.machine.replica.blocking_read(|state| state.applied.map_or(0, |applied| applied.index + 1));
        while next <= last.index {
            let entries = self.log.take(next, last.index + 1).map_err(|error| error.to_string())?;
            for entry in entries {
                next = entry.log_id.index() + 1;
                self.apply(entry).await?;
            }
        }
        Ok(())
    }

    /// Writes the first entry of a new group. It contains the only member.
    async fn create_group(&self, addr: String) -> Result<EntryId, String> {
        let members = Members { configs: vec![[self.node.0].into()], nodes: [(self.node.0, addr)].into() };
        let first = EntryId { term: 0, node: 0, index: 0 };
        let record = self.log.state_record(key::MEMBERS, &members).map_err(|error| error.to_string())?;
        let payload = EntryPayload::Membership(membership(&members).map_err(|error| error.to_string())?);
        self.write(first, payload, vec![record]).await?;
        Ok(first)
    }

    /// Writes an entry together with other records, and applies it.
    async fn write(&self, id: EntryId, payload: RaftPayload, mut records: Vec<Record>) -> Result<(), String> {
        let entry = RaftEntry { log_id: log_id(id), payload };
        records.push(self.log.encode(&entry).map_err(|error| error.to_string())?);
        self.log.write(records).await.map_err(|error| error.to_string())?;
        self.apply(entry).await
    }

    async fn apply(&self, entry: RaftEntry) -> Result<(), String> {
        self.machine.apply_one(entry_id(&entry.log_id), entry.payload).await.map_err(|error| error.to_string())
    }

    /// Writes a batch. The future waits until it is durable, and applies it.
    fn commit(
        self: &Arc<Self>,
        proposal: Proposal,
    ) -> Result<impl Future<Output = Result<(), String>> + Send + 'static, String> {
        let (sender, durable) = oneshot::channel();
        let is_small = proposal.encoded().len() <= SMALL_BYTES;
        let entry = {
            // The lock keeps the entries in order.
            let mut last = self.last.lock();
            let before = last.ok_or("this node has not started yet")?;
            let id = EntryId { index: before.index + 1, ..before };
            let entry = RaftEntry { log_id: log_id(id), payload: EntryPayload::Normal(proposal) };
            let record = self.log.encode(&entry).map_err(|error| error.to_string())?;
            *last = Some(id);
            let on_durable = move || {
                let _gone = sender.send(());
            };
            self.log.group_log().write(vec![record], is_small, Box::new(on_durable));
            entry
        };
        let this = Arc::clone(self);
        Ok(async move {
            durable.await.map_err(|_dropped| "the log cannot be written".to_owned())?;
            this.machine.replica.wait_applied(entry.log_id.index() - 1).await;
            let applied = this.apply(entry).await;
            if let Err(error) = &applied {
                tracing::error!(%error, "an entry cannot be applied, so this node stops accepting commands");
                this.leadership
                    .send_modify(|leadership| (leadership.leader, leadership.role) = (None, Role::Candidate));
            }
            applied
        })
    }
}

impl Consensus for LoneMember {
    fn run<'a>(&'a self, first_member: Option<&'a str>) -> BoxFuture<'a, Result<(), StartError>> {
        let (inner, first_member) = (Arc::clone(&self.0), first_member.map(str::to_owned));
        // While the disk is full, this cannot end. The node serves reads then.
        drop(self.0.machine.tasks.spawn(Box::pin(async move {
            if let Err(error) = inner.start(first_member).await {
                inner.failure.send_replace(Some(error));
            }
        })));
        Box::pin(std::future::ready(Ok(())))
    }

    fn recovered(&self) -> BoxFuture<'_, Result<(), StartError>> {
        let (mut leadership, mut failure) = (self.0.leadership.subscribe(), self.0.failure.subscribe());
        Box::pin(async move {
            tokio::select! {
                biased;
                failed = failure.wait_for(Option::is_some) => {
                    let reason = failed.ok().and_then(|reason| reason.clone());
                    Err(StartError::Raft(reason.unwrap_or_default()))
                }
                _leads = leadership.wait_for(|leadership| leadership.role == Role::Leader) => Ok(()),
            }
        })
    }

    fn on_leadership_change(&self, mut on_change: Box<dyn FnMut(Leadership) + Send>) {
        let mut leadership = self.0.leadership.subscribe();
        drop(self.0.machine.tasks.spawn(Box::pin(async move {
            loop {
                let now = *leadership.borrow_and_update();
                on_change(now);
                if leadership.changed().await.is_err() {
                    return;
                }
            }
        })));
    }

    fn elect(&self) {}

    /// No other node could lead.
    fn allow_elections(&self, _is_allowed: bool) {}

    fn progress(&self) -> Progress {
        let last = *self.0.last.lock();
        let (applied, members_at) = self.0.machine.replica.blocking_read(|state| (state.applied, state.members_at));
        let snapshot = self.0.machine.snapshots.latest_head().and_then(|head| head.last);
        let index = |id: Option<EntryId>| id.map_or(0, |id| id.index);
        Progress {
            leadership: *self.0.leadership.borrow(),
            last_index: index(last),
            members_index: index(members_at),
            committed_index: index(applied),
            snapshot_index: index(snapshot),
        }
    }

    fn since_quorum_contact(&self) -> Option<Duration> {
        None
    }

    fn round_trip_ms(&self) -> u64 {
        0
    }

    fn propose(&self, proposal: Proposal, on_end: OnProposalEnd) -> BoxFuture<'_, Result<(), ConsensusStopped>> {
        let mut on_end = NotifyOnce::new(on_end);
        match self.0.commit(proposal) {
            Ok(commit) => {
                let mut commit = Box::pin(async move {
                    on_end.end(match commit.await {
                        Ok(()) => ProposalResult::Applied,
                        Err(reason) => ProposalResult::Unknown { reason },
                    });
                });
                // A small batch is durable already, so this usually applies it. If not, it must go on even if this
                // caller goes away.
                if (&mut commit).now_or_never().is_none() {
                    drop(self.0.machine.tasks.spawn(commit));
                }
            }
            Err(reason) => on_end.end(ProposalResult::Unknown { reason }),
        }
        Box::pin(std::future::ready(Ok(())))
    }

    fn read_index(&self) -> BoxFuture<'_, Result<Option<u64>, ReadError>> {
        // Answers come only after the apply.
        Box::pin(std::future::ready(Ok(None)))
    }

    fn snapshot_written(&self) -> BoxFuture<'_, Result<(), ConsensusStopped>> {
        if let Some(last) = self.0.machine.snapshots.latest_head().and_then(|head| head.last) {
            self.0.log.remove_until(last);
        }
        Box::pin(std::future::ready(Ok(())))
    }

    fn membership(&self) -> Membership {
        Membership { voters: [self.0.node].into(), ..Membership::default() }
    }

    fn matched_index(&self, _node: NodeId) -> Option<u64> {
        None
    }

    fn silent_members(&self) -> BTreeSet<NodeId> {
        BTreeSet::new()
    }

    fn has_lost_entries(&self, _node: NodeId) -> bool {
        false
    }

    /// A lone node that has lost data does not start.
    fn repair(&self) -> Repair {
        Repair::Done
    }

    fn suspect(&self) -> BoxFuture<'_, Result<(), Refused>> {
        refuse()
    }

    fn take_barrier(&self, _nonce: u64, _barrier: EntryId) -> BoxFuture<'_, Result<(), Refused>> {
        refuse()
    }

    fn suspect_members(&self) -> Vec<(NodeId, u64)> {
        Vec::new()
    }

    fn forget_progress(&self, _node: NodeId) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    fn save_committed_if_idle(&self) {}

    fn unreadable_entry(&self) -> Option<u64> {
        None
    }

    fn skip_unreadable_entry(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    fn is_log_retained(&self) -> bool {
        false
    }

    fn release_log(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    /// Each snapshot purges as much as possible already.
    fn purge_log(&self, _index: u64, _releases_members: bool) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    fn change(&self, _change: MemberChange) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(std::future::ready(Err(RUNS_ALONE.to_owned())))
    }

    fn transfer(&self, _to: NodeId) -> BoxFuture<'_, Result<(), ConsensusStopped>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn activity(&self) -> u64 {
        0
    }

    /// There are no heartbeats and elections anyway.
    fn sleep(&self, _activity: u64) -> bool {
        true
    }

    fn has_lost_majority(&self) -> bool {
        false
    }

    fn wake(&self) {}

    fn is_asleep(&self) -> bool {
        true
    }

    fn append(&self, _append: Append) -> BoxFuture<'_, Result<Answer, Refused>> {
        refuse()
    }

    fn vote(&self, _vote: Vote, _is_pre_vote: bool) -> BoxFuture<'_, Result<Answer, Refused>> {
        refuse()
    }

    fn take_leadership(&self, _transfer: Transfer) -> BoxFuture<'_, Result<Answer, Refused>> {
        refuse()
    }

    fn snapshot_begin(&self, _begin: SnapshotBegin) -> BoxFuture<'_, Result<Answer, Refused>> {
        refuse()
    }

    fn snapshot_chunks(&self, _chunks: SnapshotChunks) -> BoxFuture<'_, Result<Answer, Refused>> {
        refuse()
    }

    fn snapshot_end(&self, _end: SnapshotEnd) -> BoxFuture<'_, Result<Answer, Refused>> {
        refuse()
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        let tasks = &self.0.machine.tasks;
        Box::pin(async move {
            // Batches that are still on their way have a copy of this member.
            let stopping = async {
                while Arc::strong_count(&self.0) > 1 {
                    tasks.sleep(Duration::from_millis(1)).await;
                }
            };
            if timeout(tasks.as_ref(), STOP_TIMEOUT, stopping).await.is_none() {
                tracing::error!("some batches could not be written in time");
            }
        })
    }
}

const RUNS_ALONE: &str = "this node runs alone";
const NO_DATA: &str = "this node has no data of the group, and runs alone, so no other node can send it";

/// The answer to other nodes. There are none, so it is never sent.
fn refuse<T: Send + 'static>() -> BoxFuture<'static, Result<T, Refused>> {
    Box::pin(std::future::ready(Err(Refused::Failed(RUNS_ALONE.to_owned()))))
}

impl std::fmt::Debug for LoneMember {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LoneMember").field("node", &self.0.node).finish_non_exhaustive()
    }
}
