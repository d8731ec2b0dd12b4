//! Answers the calls of other nodes that are for one group.

use std::sync::Arc;
use std::time::Duration;

use willow_core::partition::PageStart;
use willow_core::payload::PayloadRef;
use willow_core::queue::Data;
use willow_core::read::Step;
use willow_core::{Outcome, ReadReply, Reading, Refusal};
use willow_model::bugs::{self, Bug};

use super::Group;
use crate::net::wire::{Answer, Appended, Call, Refused, SpaceRead};
use crate::payloads::id_of;
use crate::write::caller::Caller;
use crate::{NodeId, PayloadError, ProposeError, ReadError};

/// If much changes, a read that waits for a change looks for it only so often. So many of them cost little.
const BETWEEN_CHANGES: Duration = Duration::from_millis(10);
/// Clock offsets are multiples of this, in ms. So nearly all are 0, and take no space in a page token.
const OFFSET_STEP_MS: i64 = 1_000;

impl Group {
    /// Answers a call of node `from`.
    pub(crate) async fn answer(self: &Arc<Self>, from: u64, call: Call) -> Result<Answer, Refused> {
        let consensus = &self.consensus;
        match call {
            Call::Append(append) => {
                let is_newest = self.leader.heard_of(append.vote);
                let answer = consensus.append(append).await;
                if is_newest && !matches!(answer, Ok(Answer::Append(Appended::HigherVote(_)))) {
                    self.note_leader_contact();
                }
                answer
            }
            Call::Vote(vote) => consensus.vote(vote, false).await,
            Call::PreVote(vote) => consensus.vote(vote, true).await,
            Call::Transfer(transfer) => consensus.take_leadership(transfer).await,
            Call::SnapshotBegin(begin) => consensus.snapshot_begin(begin).await,
            Call::SnapshotChunks(chunks) => {
                self.note_leader_contact();
                consensus.snapshot_chunks(chunks).await
            }
            Call::SnapshotEnd(end) => consensus.snapshot_end(end).await,
            // The other node may reach a majority that has another leader. Here, its request would only time out.
            Call::Propose { .. } if self.turns_away(consensus.has_lost_majority()) => {
                Ok(Answer::Proposed(Err(ProposeError::NotLeader { leader: None })))
            }
            Call::Read(read) if self.turns_read_away(&read) => Ok(Answer::Read(Err(ReadError::NoLeader))),
            Call::Propose { envelope, connection } => {
                Ok(self.answer_propose(envelope, Caller { node: from, connection, part_of: None }).await)
            }
            Call::ReadIndex => Ok(Answer::ReadIndex(consensus.read_index().await)),
            Call::Read(read) => Ok(Answer::Read(self.answer_read(*read).await.map(|answer| answer.map(Box::new)))),
            Call::Lead { node } => {
                let handed = consensus.transfer(NodeId(node)).await;
                Ok(Answer::Lead(handed.map_err(|stopped| stopped.to_string())))
            }
            Call::BackupOpen { spaces, omits_payloads } => Ok(self.open_part_for_peer(spaces, omits_payloads)),
            Call::BackupHead { reader } => self.part_head(reader).map(Answer::BackupHead),
            Call::BackupChunks { reader, number } => self.part_chunks(reader, number).await.map(Answer::BackupChunks),
            Call::Barrier { nonce, barrier } => consensus.take_barrier(nonce, barrier).await.map(|()| Answer::Noted),
            Call::Wake => {
                consensus.wake();
                Ok(Answer::Noted)
            }
            Call::LogTime => Ok(Answer::LogTime(self.clock.reading(self.last_applied()))),
            Call::Digest { index } => Ok(Answer::Digest(self.snapshots.digest_at(index, &self.replica))),
            Call::Diverged { evidence } => {
                self.peers.outage.diverge(evidence);
                Ok(Answer::Noted)
            }
            Call::Report
            | Call::LostEntries
            | Call::Hello
            | Call::Join { .. }
            | Call::Sleep(_)
            | Call::StillLeads(_)
            | Call::Disk { .. }
            | Call::Memory(_)
            | Call::Payloads(_)
            | Call::ItemDisk { .. }
            | Call::Prepared { .. }
            | Call::Addresses(_)
            | Call::Ping
            | Call::LastEntry
            | Call::RestartGroup
            | Call::Stalled
            | Call::Scrub
            | Call::HoldMoves { .. }
            | Call::Fence(_)
            | Call::Problems => Err(Refused::Malformed("this call is not for a group".to_owned())),
        }
    }

    /// Whether a forwarded request is refused. It wakes the group all the same, so that its retry can succeed.
    fn turns_away(&self, is_cut_off: bool) -> bool {
        if is_cut_off {
            self.consensus.wake();
        }
        is_cut_off && !bugs::is_on(Bug::CutOffLeaderKeepsRequests)
    }

    /// A stale read needs no leader.
    fn turns_read_away(&self, read: &SpaceRead) -> bool {
        !read.is_stale && self.turns_away(self.has_no_leader())
    }

    /// Converts the time of a page to this group's clock, and returns the offset.
    fn convert_time(&self, PageStart { at_ms, clocks, .. }: &mut PageStart) -> i64 {
        let known = clocks.by_group.get(&self.id.0).copied().or_else(|| clocks.is_complete.then_some(0));
        let offset_ms = known.unwrap_or_else(|| {
            let Some(node) = self.finder.get().and_then(std::sync::Weak::upgrade) else { return 0 };
            let ahead_ms = self.clock.now_ms().wrapping_sub(node.log_time_ms()).cast_signed();
            (ahead_ms + OFFSET_STEP_MS / 2).div_euclid(OFFSET_STEP_MS) * OFFSET_STEP_MS
        });
        *at_ms = at_ms.saturating_add_signed(offset_ms);
        offset_ms
    }

    /// Loads parts of segments. `None` is one that no node has.
    pub(crate) async fn load_segments(&self, payloads: &[PayloadRef]) -> Result<Vec<Option<Data>>, ReadError> {
        let ids: Vec<_> = payloads.iter().copied().map(id_of).collect();
        let loaded = self.replica.payloads.load(&ids).await.into_iter().map(|loaded| match loaded {
            Ok(data) => Ok(Some(data)),
            Err(PayloadError::Lost) => Ok(None),
            Err(PayloadError::Unavailable(reason)) => {
                tracing::warn!(%reason, "records cannot be read now");
                Err(ReadError::NoQuorum)
            }
        });
        loaded.collect()
    }

    /// Reads a space. Commands can be applied between two steps of a long read, and other long reads have their turns.
    pub(crate) async fn answer_read(
        self: &Arc<Self>,
        SpaceRead { space, mut read, seed, is_stale }: SpaceRead,
    ) -> Result<Result<ReadReply, Refusal>, ReadError> {
        let watch = self.replica.watched.watch(&read);
        self.allow_read(is_stale).await?;
        let offset = read.page_start().map(|start| (self.id.0, self.convert_time(start)));
        let mut reading = Reading::new(read, seed).of_space(space);
        let mut end_of_wait = None;
        loop {
            // This comes before the step, so that no change is missed.
            let changed = watch.as_ref().map_or(&self.replica.followed, |watch| &watch.changed).notified();
            let now_ms = self.clock.now_ms();
            match self.read_stale(|machine| reading.step(machine, now_ms)).await {
                Err(refusal) => return Ok(Err(refusal)),
                Ok(Step::Done(mut reply)) => {
                    reply.as_routed().into_iter().for_each(|routed| routed.clock_offsets.extend(offset));
                    return Ok(Ok(reply));
                }
                // Later steps never see an older state.
                Ok(Step::Continue) => tokio::task::yield_now().await,
                Ok(Step::Wait { ms }) => {
                    let end = end_of_wait.get_or_insert_with(|| self.tasks.sleep(Duration::from_millis(ms)));
                    tokio::select! {
                        biased;
                        () = end => reading.stop_waiting(),
                        () = changed => self.tasks.sleep(BETWEEN_CHANGES).await,
                    }
                }
                Ok(Step::Load(payloads)) => reading.payloads_loaded(Box::pin(self.load_segments(&payloads)).await?),
                Ok(Step::MoveCursor(command)) => {
                    let moved = match self.propose_in(space, command.into(), None, Caller::default()).await {
                        Ok(proposed) => proposed.outcome().await,
                        Err(error) => Err(error),
                    };
                    match moved {
                        Ok(Outcome::Cursor(advanced)) => reading.cursor_moved(advanced),
                        Err(ProposeError::Refused(refusal)) => return Ok(Err(refusal)),
                        _ => return Err(ReadError::NoLeader),
                    }
                    self.confirm_read().await?;
                }
            }
        }
    }
}
