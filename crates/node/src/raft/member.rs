//! Implements [`Consensus`] with openraft.

mod answers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, Fatal, ForwardToLeader, LinearizableReadError, RaftError};
use openraft::metrics::RaftServerMetrics;
use openraft::raft::ClientWriteResult;
use openraft::{
    AsyncRuntime, BasicNode, ChangeMembers, Instant as _, LinearizerOption, Raft, ReadPolicy, ServerState,
    SnapshotPolicy,
};
use willow_model::bugs::{self, Bug};

use super::consensus::{
    Consensus, ConsensusStopped, Leadership, MemberChange, MemberParts, Membership, NotifyOnce, OnProposalEnd,
    Progress, ProposalResult, Repair, STOP_TIMEOUT,
};
use super::disk_probe::DiskProbe;
use super::eligibility::Eligibility;
use super::log_store::LogStore;
use super::network::Network;
use super::state_machine::StateMachine;
use super::timers::{Event, Timers};
use super::types::{Completion, RaftLogId, TypeConfig};
use crate::cluster::Role;
use crate::net::wire::{Answer, Append, Refused, SnapshotBegin, SnapshotChunks, SnapshotEnd, Transfer, Vote};
use crate::record::EntryId;
use crate::repair::RepairRecord;
use crate::runtime::clock::{Entropy, unique_number};
use crate::runtime::tasks::{OwnedTasks, Tasks, timeout};
use crate::write::pending_batch::Proposal;
use crate::{GroupId, NodeId, ReadError, StartError};

/// A follower that has answered within this time needs no heartbeat, in ms.
const HEARTBEAT_MIN_MS: u64 = 50;
/// The library gives up a heartbeat after this time, in ms. Like the next two, it is only an upper bound: see [`Timers`].
const HEARTBEAT_LIMIT_MS: u64 = 2_500;
/// The library gives up a vote or a transfer after this time, in ms.
const VOTE_LIMIT_MS: u64 = 5_000;
/// The library's lease of a leader, in ms.
const LEASE_LIMIT_MS: u64 = 10_000;
/// A member that has not answered for this time, plus two round trips, may be down.
const SILENT_AFTER: Duration = Duration::from_secs(1);
/// This many entries are kept although the newest snapshot includes them. So a follower that lags a little needs no
/// snapshot.
const ENTRIES_KEPT: u64 = 128;
/// If more entries than this are in the newest snapshot, the log is no longer kept for members that cannot be reached.
/// The library removes smaller numbers itself.
const ENTRIES_HELD: u64 = 4 * ENTRIES_KEPT;
/// The library removes this many entries at once.
const PURGE_ENTRIES: u64 = ENTRIES_KEPT;
/// The most entries in one message to a follower. The log reader also limits their size.
const ENTRIES_PER_APPEND: u64 = 256;

/// See [`Consensus`].
pub(crate) struct Member<R: AsyncRuntime> {
    raft: Raft<TypeConfig<R>, StateMachine>,
    node: NodeId,
    machine: StateMachine,
    log: LogStore,
    network: Network,
    tasks: Arc<dyn Tasks>,
    /// Can be upgraded as long as the library uses the machine and the log.
    alive: Weak<()>,
    eligibility: Arc<Eligibility>,
    /// Held while the state of the repair is written, so that the disk and `eligibility` see changes in the same order.
    repair_write: tokio::sync::Mutex<()>,
    entropy: Arc<dyn Entropy>,
    timers: Arc<Timers<R>>,
    timer_task: OwnedTasks,
}

impl<R: AsyncRuntime> Member<R> {
    pub(crate) async fn open(parts: MemberParts, log: LogStore) -> Result<Self, StartError> {
        let MemberParts { node, group, peers, replica, snapshots, tasks, clock, entropy, election_timeout_ms, .. } =
            parts;
        let eligibility = Arc::new(Eligibility::load(&log, || unique_number(entropy.as_ref()))?);
        let alive = Arc::new(());
        let weak = Arc::downgrade(&alive);
        let machine = StateMachine { replica, snapshots, tasks: Arc::clone(&tasks), clock, _alive: None };
        let config = openraft::Config {
            cluster_name: "willow".to_owned(),
            enable_tick: false,
            heartbeat_interval: HEARTBEAT_LIMIT_MS,
            heartbeat_min_interval: Some(HEARTBEAT_MIN_MS),
            election_timeout_min: VOTE_LIMIT_MS,
            election_timeout_max: LEASE_LIMIT_MS,
            // This crate decides when snapshots are written.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: ENTRIES_KEPT,
            purge_batch_size: PURGE_ENTRIES,
            max_payload_entries: ENTRIES_PER_APPEND,
            // A leader that restarts must be elected again. The first entry of its new term shows when it can serve. It
            // may also have sent entries to followers and lost them in a crash. It must not write other entries with
            // the same index and term.
            enable_leader_restore: Some(bugs::is_on(Bug::LeaderResumesTerm)),
            // A node may leave a group and come back before the leader knows that it left. Then it gets everything again.
            allow_log_reversion: Some(group > GroupId::DATA),
            ..openraft::Config::default()
        };
        let config = Arc::new(config.validate().map_err(|error| StartError::Raft(error.to_string()))?);
        let disk = DiskProbe::new(Arc::clone(log.group_log()), Arc::clone(&tasks), Arc::clone(&machine.clock));
        let network = Network::new(group, peers, disk, election_timeout_ms);
        let theirs = StateMachine { _alive: Some(alive), ..machine.clone() };
        let raft = Raft::build(node.0, config, network.clone(), log.clone(), theirs).await.map_err(start_error)?;
        let timers = Timers::new(raft.clone(), network.clone(), Arc::clone(&eligibility), Arc::clone(&entropy));
        let member = Self {
            raft,
            node,
            machine,
            log,
            network,
            tasks,
            alive: weak,
            eligibility,
            repair_write: tokio::sync::Mutex::default(),
            entropy,
            timers: Arc::new(timers),
            timer_task: OwnedTasks::default(),
        };
        member.check_eligibility();
        Ok(member)
    }

    /// Lets the member vote and stand for election as soon as it has everything that it had before.
    fn check_eligibility(&self) {
        if self.eligibility.is_behind() {
            let applied = self.machine.replica.blocking_read(|state| state.applied);
            self.eligibility.advance(self.log.last().unwrap_or(None), applied);
        }
    }

    async fn write_repair(&self, repair: RepairRecord) -> Result<(), Refused> {
        let record = repair.for_log(self.network.group).map_err(failed)?;
        self.log.write(vec![record]).await.map_err(failed)
    }

    /// Makes the library search again for what the members lack that have not matched the log up to `index`.
    async fn restart_replication_before(&self, index: u64, restart: impl Fn(NodeId)) {
        let lagging: Vec<u64> = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let replication = metrics.replication.iter().flatten();
            let lagging = replication.filter(|(_, matched)| self::index(matched) < index).map(|(node, _)| *node);
            lagging.filter(|node| *node != self.node.0).collect()
        };
        for node in lagging {
            if let Ok(Ok(())) = self.raft.trigger().allow_next_revert(&node, true).await {
                restart(NodeId(node));
            }
        }
    }

    async fn wait_for_leader(&self) -> Result<(), StartError> {
        let leader = self.raft.wait(None).metrics(|metrics| metrics.current_leader.is_some(), "a leader").await;
        leader.map_err(|error| StartError::Raft(error.to_string()))?;
        Ok(())
    }

    async fn change_members(&self, change: MemberChange) -> Result<(), String> {
        self.wake();
        let one = |node: NodeId| BTreeSet::from([node.0]);
        let changed = match change {
            MemberChange::AddLearner(node, addr) => {
                self.network.forget(node);
                self.raft.add_learner(node.0, BasicNode::new(addr), false).await.map(|_applied| ())
            }
            MemberChange::Promote(node) => self.membership_step(ChangeMembers::AddVoterIds(one(node))).await,
            MemberChange::Demote(node) => {
                self.raft.change_membership(ChangeMembers::RemoveVoters(one(node)), true).await.map(|_applied| ())
            }
            MemberChange::CompleteJoint => self.membership_step(ChangeMembers::AddVoterIds(BTreeSet::new())).await,
            MemberChange::Remove(node) if self.membership().learners.contains(&node) => {
                self.membership_step(ChangeMembers::RemoveNodes(one(node))).await
            }
            MemberChange::Remove(node) => self.membership_step(ChangeMembers::RemoveVoters(one(node))).await,
        };
        changed.map_err(|error| error.to_string())
    }

    async fn membership_step(
        &self,
        change: ChangeMembers<u64, BasicNode>,
    ) -> Result<(), RaftError<TypeConfig<R>, ClientWriteError<TypeConfig<R>>>> {
        self.raft.change_membership(change, false).await.map(|_applied| ())
    }
}

impl<R: AsyncRuntime> Consensus for Member<R> {
    fn run<'a>(&'a self, first_member: Option<&'a str>) -> BoxFuture<'a, Result<(), StartError>> {
        Box::pin(async move {
            self.raft.run();
            self.timers.restart(Event::NoLeader);
            self.timer_task.push(self.tasks.spawn(Box::pin(Arc::clone(&self.timers).run())));
            let is_initialized = self.raft.is_initialized().await.map_err(start_error)?;
            if !self.eligibility.may_stand() {
                return Ok(());
            }
            if let Some(addr) = first_member
                && !is_initialized
            {
                let alone = BTreeMap::from([(self.node.0, BasicNode::new(addr))]);
                self.timers.restart(Event::Election);
                self.raft.initialize(alone).await.map_err(|error| StartError::Raft(error.to_string()))?;
            } else if is_initialized
                && leadership(self.node, &self.raft.server_metrics().borrow_watched()).is_only_voter
            {
                // No other node can lead, so there is no reason to wait.
                self.timers.restart(Event::Election);
                self.raft.trigger().elect(false).await.map_err(start_error)?;
            }
            Ok(())
        })
    }

    fn recovered(&self) -> BoxFuture<'_, Result<(), StartError>> {
        Box::pin(async move {
            self.wait_for_leader().await?;
            self.raft.wait_for_recovery(None).await.map_err(|error| StartError::Raft(error.to_string()))?;
            Ok(())
        })
    }

    fn on_leadership_change(&self, mut on_change: Box<dyn FnMut(Leadership) + Send>) {
        let (node, mut metrics) = (self.node, self.raft.server_metrics());
        drop(self.tasks.spawn(Box::pin(async move {
            let mut last = None;
            loop {
                let now = leadership(node, &metrics.borrow_watched());
                if last != Some(now) {
                    last = Some(now);
                    on_change(now);
                }
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        })));
    }

    fn elect(&self) {
        self.timers.hurry();
    }

    fn allow_elections(&self, is_allowed: bool) {
        self.eligibility.allow_elections(is_allowed);
    }

    fn progress(&self) -> Progress {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        Progress {
            leadership: leadership(self.node, &self.raft.server_metrics().borrow_watched()),
            last_index: metrics.last_log_index.unwrap_or(0),
            members_index: index(metrics.membership_config.log_id()),
            committed_index: index(&metrics.cluster_committed).max(index(&metrics.local_committed)),
            snapshot_index: index(&metrics.snapshot),
        }
    }

    fn since_quorum_contact(&self) -> Option<Duration> {
        self.timers.since_quorum_contact()
    }

    fn round_trip_ms(&self) -> u64 {
        self.timers.round_trip_ms()
    }

    fn propose(&self, proposal: Proposal, on_end: OnProposalEnd) -> BoxFuture<'_, Result<(), ConsensusStopped>> {
        let mut guard = NotifyOnce::new(on_end);
        self.wake();
        if self.timers.has_lost_majority() {
            guard.end(ProposalResult::NotLeader { leader: None });
            return Box::pin(std::future::ready(Ok(())));
        }
        let completion = Completion::new(move |result: ClientWriteResult<TypeConfig<R>>| {
            let outcome = match result {
                Ok(_) => ProposalResult::Applied,
                Err(ClientWriteError::ForwardToLeader(forward)) => {
                    ProposalResult::NotLeader { leader: leader(&forward) }
                }
                // It was removed from the log of this node. Another node may still have committed it.
                Err(error) => ProposalResult::Unknown { reason: error.to_string() },
            };
            guard.end(outcome);
        });
        Box::pin(async move {
            self.raft
                .client_write_ff(proposal, Some(completion))
                .await
                .map_err(|fatal| ConsensusStopped(fatal.to_string()))
        })
    }

    fn read_index(&self) -> BoxFuture<'_, Result<Option<u64>, ReadError>> {
        Box::pin(async move {
            if bugs::is_on(Bug::ReadWithoutQuorum) {
                return Ok(None);
            }
            let limit = Duration::from_millis(self.timers.timing().leader_lease_ms());
            let by_heartbeat = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(limit);
            let confirmed = self.raft.get_read_log_id(by_heartbeat).await;
            confirmed.map(|(read_at, _applied)| Some(read_at.log_id().index())).map_err(|error| match error {
                RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)) => {
                    ReadError::NotLeader { leader: leader(&forward) }
                }
                RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => ReadError::NoQuorum,
                RaftError::Fatal(_) => ReadError::Stopped,
            })
        })
    }

    fn snapshot_written(&self) -> BoxFuture<'_, Result<(), ConsensusStopped>> {
        self.log.remove_unneeded();
        Box::pin(
            async move { self.raft.trigger().snapshot().await.map_err(|fatal| ConsensusStopped(fatal.to_string())) },
        )
    }

    fn membership(&self) -> Membership {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        Membership::new(membership.get_joint_config(), membership.learner_ids())
    }

    fn matched_index(&self, node: NodeId) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let replication = metrics.replication.as_ref()?;
        replication.get(&node.0)?.as_ref().map(openraft::LogId::index)
    }

    fn silent_members(&self) -> BTreeSet<NodeId> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let answered = |node: &u64| {
            let last = metrics.heartbeat.as_ref().and_then(|last| last.get(node)?.as_ref());
            let round_trip = Duration::from_millis(self.network.peers.links.round_trip_ms([NodeId(*node)]));
            last.is_some_and(|at| at.elapsed() < SILENT_AFTER + 2 * round_trip)
        };
        let members = metrics.membership_config.membership().nodes().map(|(node, _)| *node);
        members.filter(|node| *node != self.node.0 && !answered(node)).map(NodeId).collect()
    }

    fn has_lost_entries(&self, node: NodeId) -> bool {
        self.network.has_lost_entries(node)
    }

    fn repair(&self) -> Repair {
        self.check_eligibility();
        self.eligibility.repair()
    }

    fn suspect(&self) -> BoxFuture<'_, Result<(), Refused>> {
        Box::pin(async move {
            let _writing = self.repair_write.lock().await;
            if !self.eligibility.suspect(unique_number(self.entropy.as_ref())) {
                return Ok(());
            }
            self.write_repair(RepairRecord::Suspect).await
        })
    }

    fn take_barrier(&self, nonce: u64, barrier: EntryId) -> BoxFuture<'_, Result<(), Refused>> {
        Box::pin(async move {
            let _writing = self.repair_write.lock().await;
            if self.eligibility.has_nonce(nonce) {
                self.write_repair(RepairRecord::Barrier(barrier)).await?;
                self.eligibility.set_barrier(nonce, barrier);
            }
            Ok(())
        })
    }

    fn suspect_members(&self) -> Vec<(NodeId, u64)> {
        self.network.suspects()
    }

    fn forget_progress(&self, node: NodeId) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            // This fails if another node leads now, which knows no progress anyway.
            let _allowed = self.raft.trigger().allow_next_revert(&node.0, true).await;
            self.network.forget(node);
        })
    }

    fn save_committed_if_idle(&self) {
        self.log.save_committed_if_idle();
    }

    fn unreadable_entry(&self) -> Option<u64> {
        *self.log.unreadable().lock()
    }

    fn skip_unreadable_entry(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(unreadable) = self.log.unreadable().lock().take() else { return };
            let _stopped = self.raft.trigger().purge_log(self.progress().snapshot_index).await;
            self.restart_replication_before(unreadable, |node| self.network.interrupt(node)).await;
        })
    }

    fn is_log_retained(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let held = index(&metrics.snapshot).saturating_sub(index(&metrics.purged));
        held > ENTRIES_HELD
    }

    fn release_log(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let wanted = self.progress().snapshot_index.saturating_sub(ENTRIES_KEPT);
            self.restart_replication_before(wanted, |node| self.network.release_log(node)).await;
        })
    }

    fn purge_log(&self, index: u64, releases_members: bool) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let _stopped = self.raft.trigger().purge_log(index).await;
            if releases_members {
                self.restart_replication_before(index, |node| self.network.release_log(node)).await;
            }
        })
    }

    fn change(&self, change: MemberChange) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.change_members(change))
    }

    fn transfer(&self, to: NodeId) -> BoxFuture<'_, Result<(), ConsensusStopped>> {
        self.wake();
        Box::pin(async move {
            self.raft.trigger().transfer_leader(to.0).await.map_err(|fatal| ConsensusStopped(fatal.to_string()))
        })
    }

    fn activity(&self) -> u64 {
        self.timers.sleep.activity()
    }

    fn sleep(&self, activity: u64) -> bool {
        self.timers.sleep.fall_asleep(activity)
    }

    fn has_lost_majority(&self) -> bool {
        self.timers.has_lost_majority()
    }

    fn wake(&self) {
        self.timers.wake();
    }

    fn is_asleep(&self) -> bool {
        self.timers.sleep.is_asleep()
    }

    fn append(&self, append: Append) -> BoxFuture<'_, Result<Answer, Refused>> {
        Box::pin(self.answer_append(append))
    }

    fn vote(&self, vote: Vote, is_pre_vote: bool) -> BoxFuture<'_, Result<Answer, Refused>> {
        Box::pin(self.answer_vote(vote, is_pre_vote))
    }

    fn take_leadership(&self, transfer: Transfer) -> BoxFuture<'_, Result<Answer, Refused>> {
        Box::pin(self.answer_transfer(transfer))
    }

    fn snapshot_begin(&self, begin: SnapshotBegin) -> BoxFuture<'_, Result<Answer, Refused>> {
        Box::pin(self.answer_snapshot_begin(begin))
    }

    fn snapshot_chunks(&self, chunks: SnapshotChunks) -> BoxFuture<'_, Result<Answer, Refused>> {
        Box::pin(self.answer_snapshot_chunks(chunks))
    }

    fn snapshot_end(&self, end: SnapshotEnd) -> BoxFuture<'_, Result<Answer, Refused>> {
        Box::pin(self.answer_snapshot_end(end))
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        let stopping = async {
            self.timer_task.end().await;
            let stopped = self.raft.shutdown().await;
            // The task of the library that applies entries ends a little later.
            while self.alive.strong_count() > 0 {
                self.tasks.sleep(Duration::from_millis(1)).await;
            }
            stopped.map_err(|error| error.to_string())
        };
        Box::pin(async move {
            match timeout(self.tasks.as_ref(), STOP_TIMEOUT, stopping).await {
                Some(Ok(())) => {}
                Some(Err(error)) => tracing::error!(%error, "consensus did not stop cleanly"),
                None => tracing::error!("consensus did not stop in time"),
            }
            self.log.forget_committed();
        })
    }
}

impl<R: AsyncRuntime> std::fmt::Debug for Member<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Member").field("node", &self.node).finish_non_exhaustive()
    }
}

fn leadership<R: AsyncRuntime>(node: NodeId, metrics: &RaftServerMetrics<TypeConfig<R>>) -> Leadership {
    let role = match metrics.state {
        ServerState::Leader => Role::Leader,
        ServerState::Candidate => Role::Candidate,
        ServerState::Follower => Role::Follower,
        ServerState::Learner | ServerState::Shutdown => Role::Learner,
    };
    let is_only_voter = metrics.membership_config.voter_ids().eq([node.0]);
    Leadership { term: metrics.vote.leader_id().term, leader: metrics.current_leader.map(NodeId), role, is_only_voter }
}

/// Zero if there is no entry.
fn index(id: &Option<RaftLogId>) -> u64 {
    id.as_ref().map_or(0, openraft::LogId::index)
}

fn leader<R: AsyncRuntime>(forward: &ForwardToLeader<TypeConfig<R>>) -> Option<NodeId> {
    forward.leader_id.map(NodeId)
}

fn start_error<R: AsyncRuntime>(error: Fatal<TypeConfig<R>>) -> StartError {
    StartError::Raft(error.to_string())
}

fn failed(error: impl std::fmt::Display) -> Refused {
    Refused::Failed(error.to_string())
}

#[cfg(all(test, feature = "sim"))]
mod tests;
