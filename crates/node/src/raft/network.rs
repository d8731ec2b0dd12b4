//! Sends the calls of the consensus library to other nodes, as messages of this crate.

mod append_stream;

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, Stream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::{AsyncRuntime, BasicNode, OptionalSend, Snapshot};
use parking_lot::Mutex;

use super::disk_probe::DiskProbe;
use super::log_store::encode_entry;
use super::state_machine::SnapshotData;
use super::timing::{HEARTBEAT_MS, Timing};
use super::types::{RaftLeaderId, RaftVote, TypeConfig, entry_id, log_id, vote, vote_record};
use crate::net::peers::{CallError, Peers};
use crate::net::transport::{Lane, TransportError};
use crate::net::wire::{
    Answer, Append, Appended, Call, Refused, SnapshotBegin, SnapshotChunks, SnapshotEnd, Transfer, Vote, Voted,
};
use crate::payloads::stream::{Destination, PayloadSender};
use crate::snapshots::OutgoingSnapshot;
use crate::{GroupId, NodeId};

/// How long a follower may take to write entries. The transport notices a failed node much earlier. This is for a node
/// whose disk hangs.
const APPEND_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a follower may take to write chunks of a snapshot.
const CHUNKS_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a follower may take to read a whole snapshot into memory. With many gigabytes, this takes minutes.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(600);
/// The size of the chunks in one message, in bytes.
const CHUNKS_BYTES: usize = 1024 * 1024;

/// Makes connections to the members of one group.
#[derive(Clone, Debug)]
pub(crate) struct Network {
    pub(super) group: GroupId,
    pub(super) peers: Arc<Peers>,
    pub(super) disk: Arc<DiskProbe>,
    pub(super) election_timeout_ms: u64,
    /// Appends are held back: see [`super::stall`].
    is_silent: Arc<AtomicBool>,
    /// Members for which the log is not kept any longer.
    released: Arc<Mutex<BTreeSet<NodeId>>>,
    /// Members whose stream of entries has to end, although they answer.
    interrupted: Arc<Mutex<BTreeSet<NodeId>>>,
    acknowledged: Arc<Mutex<BTreeMap<NodeId, Acknowledged>>>,
    /// Members that have refused a call because they are suspect, with their nonces.
    suspects: Arc<Mutex<BTreeMap<NodeId, u64>>>,
}

/// The entries that a member has acknowledged to this leader in this term.
#[derive(Clone, Copy, Debug, Default)]
struct Acknowledged {
    term: u64,
    index: u64,
    /// Later, the member did not have them any more.
    is_lost: bool,
}

/// The connection to one member. There is one append on its way at a time. The next entries are collected meanwhile, so
/// more would not be faster on a quick network. And if one append overtook another, the library would think that the
/// member has lost its log.
#[derive(Debug)]
pub(crate) struct MemberConnection {
    network: Network,
    target: NodeId,
    lane: Lane,
}

impl Network {
    pub(super) fn new(group: GroupId, peers: Arc<Peers>, disk: Arc<DiskProbe>, election_timeout_ms: u64) -> Self {
        let (is_silent, released, interrupted, acknowledged, suspects) = Default::default();
        Self { group, peers, disk, election_timeout_ms, is_silent, released, interrupted, acknowledged, suspects }
    }

    pub(super) fn set_silent(&self, is_silent: bool) {
        self.is_silent.store(is_silent, Ordering::Relaxed);
    }

    /// Asks a voter whether it would grant this vote. `None` if it does not say so in time.
    pub(super) async fn pre_vote(&self, node: NodeId, addr: &str, asked: Vote) -> Option<(NodeId, Voted)> {
        self.peers.set_address_if_unknown(node, addr);
        let limit = self.answer_timeout(node);
        match self.peers.call_within(limit, node, self.group, Lane::Urgent, Call::PreVote(asked)).await {
            Ok(Answer::Vote(voted)) => Some((node, voted)),
            _ => None,
        }
    }

    fn answer_timeout(&self, node: NodeId) -> Duration {
        Timing::new(self.election_timeout_ms, self.peers.links.round_trip_ms([node])).answer_timeout()
    }

    /// Stops keeping the log for `node`. The next time that it cannot be reached, the library is told that its log does
    /// not match. So the library will send a snapshot when the member is back. Otherwise, it would keep an open stream
    /// of entries, and the log, as long as the member is down.
    pub(crate) fn release_log(&self, node: NodeId) {
        self.released.lock().insert(node);
    }

    /// Like [`Network::release_log`], but with the next append, even if the member can be reached.
    pub(super) fn interrupt(&self, node: NodeId) {
        self.interrupted.lock().insert(node);
    }

    /// Forgets what a member has acknowledged: it has lost it, or has left the group and is added again.
    pub(crate) fn forget(&self, node: NodeId) {
        self.acknowledged.lock().remove(&node);
        self.suspects.lock().remove(&node);
    }

    pub(super) fn suspects(&self) -> Vec<(NodeId, u64)> {
        self.suspects.lock().iter().map(|(node, nonce)| (*node, *nonce)).collect()
    }

    /// Whether the member lacks entries that it has acknowledged.
    pub(super) fn has_lost_entries(&self, node: NodeId) -> bool {
        self.acknowledged.lock().get(&node).is_some_and(|acknowledged| acknowledged.is_lost)
    }

    fn link(&self, target: u64, node: &BasicNode, lane: Lane) -> MemberConnection {
        let target = NodeId(target);
        self.peers.set_address_if_unknown(target, &node.addr);
        MemberConnection { network: self.clone(), target, lane }
    }
}

impl<R: AsyncRuntime> RaftNetworkFactory<TypeConfig<R>> for Network {
    type Network = MemberConnection;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> MemberConnection {
        self.link(target, node, Lane::Log)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &BasicNode) -> MemberConnection {
        self.link(target, node, Lane::Urgent)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &BasicNode) -> MemberConnection {
        self.link(target, node, Lane::Bulk)
    }
}

impl MemberConnection {
    fn round_trip_ms(&self) -> u64 {
        self.network.peers.links.round_trip_ms([self.target])
    }

    async fn call(&self, limit: Duration, lane: Lane, call: Call) -> Result<Answer, CallError> {
        let answer = self.network.peers.call_within(limit, self.target, self.network.group, lane, call).await;
        if let Err(CallError::Refused(Refused::Suspect { nonce })) = answer {
            self.network.suspects.lock().insert(self.target, nonce);
        }
        answer
    }

    /// Up to which entry the member has acknowledged the log in this term.
    fn acknowledged(&self, term: u64) -> Option<u64> {
        self.network.acknowledged.lock().get(&self.target).filter(|known| known.term == term).map(|known| known.index)
    }

    /// Notes the answer to an append of `sent` entries after entry `previous`. `before` is what the member had acknowledged when
    /// it was sent. Returns whether the answer contradicts an acknowledgement.
    fn check_acknowledged(
        &self,
        term: u64,
        previous: u64,
        sent: u64,
        before: Option<u64>,
        appended: &Appended,
    ) -> bool {
        let mut all = self.network.acknowledged.lock();
        let known = all.entry(self.target).or_default();
        if known.term != term {
            *known = Acknowledged { term, ..Acknowledged::default() };
        }
        match appended {
            // A heartbeat does not prove that the entries are on the disk of the member.
            Appended::All | Appended::UpTo(_) if self.lane != Lane::Log => {}
            Appended::All => known.index = known.index.max(previous.saturating_add(sent)),
            Appended::UpTo(Some(last)) => known.index = known.index.max(last.index),
            Appended::Conflict if previous > 0 && previous <= known.index => {
                // Otherwise, the answer is only older than the acknowledgement.
                if Some(previous) <= before && !std::mem::replace(&mut known.is_lost, true) {
                    let (group, node, entry) = (self.network.group, self.target, known.index);
                    tracing::error!(%group, %node, entry, "a member lacks entries that it has acknowledged");
                }
                return true;
            }
            Appended::Conflict => return known.is_lost,
            Appended::UpTo(None) | Appended::HigherVote(_) => {}
        }
        false
    }

    fn error<R: AsyncRuntime>(&self, action: RPCTypes, error: CallError) -> RPCError<TypeConfig<R>> {
        match error {
            CallError::Transport(TransportError::Unreachable { .. }) => Unreachable::new(&error).into(),
            CallError::TimedOut(ms) => {
                let timeout = Duration::from_millis(u64::try_from(ms).unwrap_or(u64::MAX));
                Timeout { action, id: self.network.peers.me().0, target: self.target.0, timeout }.into()
            }
            error => NetworkError::new(&error).into(),
        }
    }

    fn streaming<R: AsyncRuntime>(&self, error: CallError) -> StreamingError<TypeConfig<R>> {
        self.error(RPCTypes::InstallSnapshot, error).into()
    }

    async fn send_snapshot(&self, by: &RaftVote, sending: OutgoingSnapshot) -> Result<RaftVote, CallError> {
        let begin = SnapshotBegin { vote: vote_record(by), head: Bytes::copy_from_slice(sending.head()) };
        let begun = self.call(CHUNKS_TIMEOUT, Lane::Bulk, Call::SnapshotBegin(begin)).await?;
        let Answer::SnapshotBegun { transfer } = begun else { return Err(unexpected().into()) };
        let mut stream = PayloadSender::new(Arc::clone(&sending.payloads), Destination::Replica);
        let (mut sending, mut first) = (sending, 0);
        loop {
            if stream.is_empty() {
                let (back, chunks) = sending.next(CHUNKS_BYTES).await.map_err(Refused::Failed)?;
                sending = back;
                if chunks.is_empty() {
                    break;
                }
                stream.push(chunks);
            }
            let chunks = stream.take(CHUNKS_BYTES).await.map_err(Refused::Failed)?;
            let next = first + chunks.len() as u64;
            let taken = self
                .call(CHUNKS_TIMEOUT, Lane::Bulk, Call::SnapshotChunks(SnapshotChunks { transfer, first, chunks }))
                .await?;
            let Answer::SnapshotTaken = taken else { return Err(unexpected().into()) };
            first = next;
        }
        let end = SnapshotEnd { transfer, chunks: first, vote: vote_record(by) };
        match self.call(INSTALL_TIMEOUT, Lane::Bulk, Call::SnapshotEnd(end)).await? {
            Answer::SnapshotInstalled { vote: theirs } => Ok(vote(theirs)),
            _ => Err(unexpected().into()),
        }
    }
}

/// The answer of a node whose disk does not work.
pub(super) fn cannot_write() -> Refused {
    Refused::Failed("it cannot write to its disk".to_owned())
}

fn unexpected() -> Refused {
    Refused::Malformed("it sent the answer to another call".to_owned())
}

impl<R: AsyncRuntime> RaftNetworkV2<TypeConfig<R>> for MemberConnection {
    type SnapshotData = SnapshotData;

    fn stream_append<'s, S>(
        &'s mut self,
        appends: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, append_stream::Answer<R>>, RPCError<TypeConfig<R>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig<R>>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(std::future::ready(Ok(append_stream::answers(self, appends, option))))
    }

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig<R>>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig<R>>, RPCError<TypeConfig<R>>> {
        let entries: Result<Vec<Bytes>, _> =
            request.entries.iter().map(|entry| encode_entry(entry).map(Bytes::from)).collect();
        let append = Append {
            vote: vote_record(&request.vote),
            previous: request.prev_log_id.as_ref().map(entry_id),
            entries: entries.map_err(|error| NetworkError::new(&error))?,
            committed: request.leader_commit.as_ref().map(entry_id),
        };
        while self.network.is_silent.load(Ordering::Relaxed) {
            R::sleep(Duration::from_millis(HEARTBEAT_MS)).await;
        }
        // If the log is sent from its beginning, it cannot conflict. The library would fail if it were told so.
        let can_conflict = append.previous.is_some();
        let (term, previous) = (append.vote.term, append.previous.map_or(0, |id| id.index));
        let (sent, before) = (append.entries.len() as u64, self.acknowledged(term));
        if can_conflict && self.lane == Lane::Log && self.network.interrupted.lock().remove(&self.target) {
            return Ok(AppendEntriesResponse::Conflict);
        }
        let limit = if self.lane == Lane::Urgent { self.network.answer_timeout(self.target) } else { APPEND_TIMEOUT };
        match self.call(limit, self.lane, Call::Append(append)).await {
            Ok(Answer::Append(appended)) => {
                if self.check_acknowledged(term, previous, sent, before, &appended) {
                    // These entries may have counted as committed, so the member gets them only by a repair.
                    let lost = Refused::Failed("it lacks entries that it has acknowledged".to_owned());
                    return Err(NetworkError::new(&lost).into());
                }
                Ok(match appended {
                    Appended::All => AppendEntriesResponse::Success,
                    Appended::UpTo(last) => AppendEntriesResponse::PartialSuccess(last.map(log_id)),
                    Appended::Conflict => AppendEntriesResponse::Conflict,
                    Appended::HigherVote(theirs) => AppendEntriesResponse::HigherVote(vote(theirs)),
                })
            }
            Ok(_) => Err(NetworkError::new(&unexpected()).into()),
            Err(error) => {
                if can_conflict && self.lane == Lane::Log && self.network.released.lock().remove(&self.target) {
                    return Ok(AppendEntriesResponse::Conflict);
                }
                Err(self.error(RPCTypes::AppendEntries, error))
            }
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig<R>>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig<R>>, RPCError<TypeConfig<R>>> {
        let asked = Vote {
            vote: vote_record(&request.vote),
            last: request.last_log_id.as_ref().map(entry_id),
            is_transfer: request.leadership_transfer,
        };
        match self.call(option.hard_ttl(), Lane::Urgent, Call::Vote(asked)).await {
            Ok(Answer::Vote(Voted { vote: theirs, is_granted, last })) => {
                Ok(VoteResponse::new(vote(theirs), last.map(log_id), is_granted))
            }
            Ok(_) => Err(NetworkError::new(&unexpected()).into()),
            Err(error) => Err(self.error(RPCTypes::Vote, error)),
        }
    }

    async fn full_snapshot(
        &mut self,
        by: RaftVote,
        snapshot: Snapshot<RaftLeaderId, u64, BasicNode, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig<R>>, StreamingError<TypeConfig<R>>> {
        let sending = snapshot.snapshot.send();
        let sent = async {
            let sending = sending.await.map_err(|error| Refused::Failed(error.to_string()))?;
            self.send_snapshot(&by, sending).await
        };
        let (mut sent, mut cancel) = (std::pin::pin!(sent.fuse()), std::pin::pin!(cancel.fuse()));
        tokio::select! {
            biased;
            closed = &mut cancel => Err(closed.into()),
            vote = &mut sent => vote.map(SnapshotResponse::new).map_err(|error| self.streaming(error)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig<R>>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig<R>>, RPCError<TypeConfig<R>>> {
        let transfer = Transfer {
            from: vote_record(request.from_leader()),
            to: *request.to_node_id(),
            last: request.last_log_id().map(entry_id),
        };
        match self.call(option.hard_ttl(), Lane::Urgent, Call::Transfer(transfer)).await {
            // A refusal means that the log or the vote has changed. The library decides whether to try again.
            Ok(Answer::Transfer(Ok(()))) => Ok(Ok(())),
            Ok(Answer::Transfer(Err(reason))) => Err(NetworkError::new(&Refused::Failed(reason)).into()),
            Ok(_) => Err(NetworkError::new(&unexpected()).into()),
            Err(error) => Err(self.error(RPCTypes::TransferLeader, error)),
        }
    }
}
