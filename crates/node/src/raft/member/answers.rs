//! Answers the Raft messages of other nodes: checks them, and converts them for the library.

use openraft::AsyncRuntime;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, TransferLeaderRequest, VoteRequest};
use willow_model::bugs::{self, Bug};

use super::{Member, failed};
use crate::cluster::Role;
use crate::net::wire::{
    Answer, Append, Appended, Refused, SnapshotBegin, SnapshotChunks, SnapshotEnd, Transfer, Vote, Voted,
};
use crate::raft::Consensus;
use crate::raft::contradiction::contradicts;
use crate::raft::log_store::decode_entry;
use crate::raft::network::cannot_write;
use crate::raft::state_machine::{SnapshotData, StateMachine, raft_snapshot};
use crate::raft::timers::Event;
use crate::raft::types::{entry_id, log_id, vote, vote_record};
use crate::record::{self, EntryId, SnapshotHead, VoteRecord};
use crate::runtime::tasks::blocking;

impl<R: AsyncRuntime> Member<R> {
    pub(super) async fn answer_append(&self, append: Append) -> Result<Answer, Refused> {
        let Append { vote: by, previous, entries, committed } = append;
        self.eligibility.check_leader(by)?;
        self.check_log(by, !entries.is_empty())?;
        if !entries.is_empty() {
            self.wake();
        }
        let entries: Result<Vec<_>, _> = entries.iter().map(|bytes| decode_entry(bytes)).collect();
        let entries = entries.map_err(|error| Refused::Malformed(error.to_string()))?;
        let theirs = previous.into_iter().chain(committed).chain(entries.iter().map(|entry| entry_id(&entry.log_id)));
        if let Some(contradiction) = self.find_contradiction(theirs) {
            self.stop_unless_stale(by, contradiction).await?;
        }
        if vote(by) >= self.raft.server_metrics().borrow_watched().vote {
            self.timers.restart(Event::Leader);
        }
        let (prev_log_id, leader_commit) = (previous.map(log_id), committed.map(log_id));
        let request = AppendEntriesRequest { vote: vote(by), prev_log_id, entries, leader_commit };
        let appended = self.raft.append_entries(request).await.map_err(failed)?;
        self.check_eligibility();
        Ok(Answer::Append(match appended {
            AppendEntriesResponse::Success => Appended::All,
            AppendEntriesResponse::PartialSuccess(last) => Appended::UpTo(last.as_ref().map(entry_id)),
            AppendEntriesResponse::Conflict => Appended::Conflict,
            AppendEntriesResponse::HigherVote(higher) => Appended::HigherVote(vote_record(&higher)),
        }))
    }

    pub(super) async fn answer_vote(&self, asked: Vote, is_pre_vote: bool) -> Result<Answer, Refused> {
        let answer = |is_granted, last| {
            let mine = vote_record(&self.raft.server_metrics().borrow_watched().vote);
            Ok(Answer::Vote(Voted { vote: mine, is_granted, last }))
        };
        self.check_eligibility();
        if !self.eligibility.may_vote() {
            return Err(failed("it has lost data, and does not vote until it is repaired"));
        }
        if self.eligibility.last_at_leave > asked.last {
            return answer(false, self.eligibility.last_at_leave);
        }
        if is_pre_vote && self.is_asleep() {
            // The other node has restarted, and does not know that the group sleeps. The leader wakes, and sends it a
            // heartbeat. Followers go on: they notice by themselves if the leader has failed.
            if self.progress().leadership.role == Role::Leader {
                self.wake();
            }
            return answer(false, None);
        }
        self.wake();
        if self.log.group_log().is_stuck() {
            // A vote that cannot be saved must not be given.
            return Err(cannot_write());
        }
        let last = self.timers.last_entry();
        if !asked.is_transfer && self.timers.has_leader() {
            return answer(false, last);
        }
        if is_pre_vote {
            return answer(asked.last >= last, last);
        }
        let mut request = VoteRequest::new(vote(asked.vote), asked.last.map(log_id));
        // This only skips the library's lease of the leader, which is longer than the one that was just checked.
        request.leadership_transfer = true;
        let voted = self.raft.vote(request).await.map_err(failed)?;
        if voted.vote_granted {
            self.timers.restart(Event::Election);
        }
        Ok(Answer::Vote(Voted {
            vote: vote_record(&voted.vote),
            is_granted: voted.vote_granted,
            last: voted.last_log_id.as_ref().map(entry_id),
        }))
    }

    pub(super) async fn answer_transfer(&self, transfer: Transfer) -> Result<Answer, Refused> {
        let Transfer { from, to, last } = transfer;
        self.eligibility.check_leader(from)?;
        self.wake();
        if to == self.node.0 && !(self.eligibility.may_stand() && self.network.disk.can_write().await) {
            return Err(cannot_write());
        }
        let request = TransferLeaderRequest::new(vote(from), to, last.map(log_id));
        let taken = self.raft.handle_transfer_leader(request).await.map_err(failed)?;
        if taken.is_ok() && vote(from) >= self.raft.server_metrics().borrow_watched().vote {
            self.timers.restart(Event::Election);
        }
        Ok(Answer::Transfer(taken.map_err(|error| error.to_string())))
    }

    pub(super) async fn answer_snapshot_begin(&self, begin: SnapshotBegin) -> Result<Answer, Refused> {
        self.eligibility.check_leader(begin.vote)?;
        let head: SnapshotHead = record::decode(&begin.head).map_err(failed)?;
        if let Some(contradiction) = self.find_contradiction(head.last.into_iter()) {
            self.stop_unless_stale(begin.vote, contradiction).await?;
        }
        let StateMachine { snapshots, clock, .. } = self.machine.clone();
        let busy = snapshots.lock().await;
        let receiving = move || {
            let _busy = busy;
            snapshots.start_receiving(&begin.head, clock.monotonic_ms())
        };
        Ok(Answer::SnapshotBegun { transfer: self.blocking(receiving).await? })
    }

    pub(super) async fn answer_snapshot_chunks(&self, chunks: SnapshotChunks) -> Result<Answer, Refused> {
        let StateMachine { snapshots, clock, .. } = self.machine.clone();
        let SnapshotChunks { transfer, first, chunks } = chunks;
        self.blocking(move || snapshots.receive_chunks(transfer, first, &chunks, clock.monotonic_ms())).await?;
        Ok(Answer::SnapshotTaken)
    }

    pub(super) async fn answer_snapshot_end(&self, end: SnapshotEnd) -> Result<Answer, Refused> {
        let StateMachine { snapshots, replica, .. } = self.machine.clone();
        let SnapshotEnd { transfer, chunks, vote: by } = end;
        self.eligibility.check_leader(by)?;
        let busy = snapshots.lock().await;
        let receiving = move || {
            let _busy = busy;
            let applied = replica.blocking_read(|state| state.applied);
            snapshots.finish_receiving(transfer, chunks, applied)
        };
        let vote = match self.blocking(receiving).await? {
            // This node has applied as much already.
            None => by,
            Some(received) => {
                let head = received.head.clone();
                let snapshot = raft_snapshot(&head, SnapshotData::Received(Box::new(received))).map_err(failed)?;
                let installed = self.raft.install_full_snapshot(vote(by), snapshot).await.map_err(failed)?;
                self.check_eligibility();
                vote_record(&installed.vote)
            }
        };
        // After this answer, the leader counts on everything up to the snapshot. But this node may have applied entries
        // that are not on its disk yet.
        if let Some(applied) = self.machine.replica.blocking_read(|state| state.applied) {
            self.log.wait_durable(applied).await.map_err(failed)?;
        }
        Ok(Answer::SnapshotInstalled { vote })
    }

    /// Refuses a message of the leader if the library would wait for a log that is stuck. Otherwise, messages would pile up in
    /// it. `by` is the vote of the leader.
    fn check_log(&self, by: VoteRecord, has_entries: bool) -> Result<(), Refused> {
        let log = self.log.group_log();
        let is_new = || by != vote_record(&self.raft.server_metrics().borrow_watched().vote);
        let would_wait = if log.takes_writes() {
            // The disk hangs, and may go on. Then it is good to have the next entries.
            log.is_stuck() && !has_entries && log.has_unfinished_writes()
        } else {
            has_entries || log.has_unfinished_writes() || is_new()
        };
        if would_wait { Err(cannot_write()) } else { Ok(()) }
    }

    /// An entry of a leader that cannot be in one log with what is committed here, and the last committed entry.
    fn find_contradiction(&self, mut theirs: impl Iterator<Item = EntryId>) -> Option<(EntryId, EntryId)> {
        let committed = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            entry_id(metrics.last_applied.as_ref().max(metrics.local_committed.as_ref())?)
        };
        let is_replaced = |id: &EntryId| {
            id.index < committed.index
                && id.term != committed.term
                && self.log.group_log().term(id.index).is_some_and(|term| term != id.term)
        };
        let found = theirs.find(|id| contradicts(*id, committed) || is_replaced(id))?;
        (!bugs::is_on(Bug::AppliedEntryOverwritten)).then_some((found, committed))
    }

    /// Stops this node before it follows a leader that contradicts it. A deposed leader may do so, and the library refuses it.
    async fn stop_unless_stale(&self, by: VoteRecord, (theirs, committed): (EntryId, EntryId)) -> Result<(), Refused> {
        // The metrics may have an older vote.
        let mine = self.raft.with_raft_state(|state| vote_record(state.vote_ref())).await.map_err(failed)?;
        if (by.term, by.node) < (mine.term, mine.node) {
            return Ok(());
        }
        let evidence = format!(
            "in group {}, leader {} has entry {} of term {}, which contradicts the committed entries of this node up to entry {} \
             of term {}, so other nodes have lost acknowledged data",
            self.network.group, by.node, theirs.index, theirs.term, committed.index, committed.term
        );
        self.network.peers.outage.diverge(evidence.clone());
        Err(Refused::Failed(evidence))
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, crate::SnapshotError> + Send + 'static,
    ) -> Result<T, Refused> {
        let done = blocking(self.tasks.as_ref(), work).await;
        done.ok_or_else(|| failed("the snapshot could not be written"))?.map_err(failed)
    }
}
