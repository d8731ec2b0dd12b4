//! One Raft group on this node. Connects the batcher, consensus, the log, the machine, the timer and the snapshots.

mod answers;
pub(crate) mod background;
pub(crate) mod backup_part;
pub(crate) mod destination;
mod disk;
pub(crate) mod forward;
pub(crate) mod leader;
mod log_time;
mod progress;
pub(crate) mod read_index;
pub(crate) mod remote_backup;
mod repair;
mod version;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use willow_core::command::Initialize;
use willow_core::{Command, Machine, Refusal};
use willow_model::bugs::{self, Bug};
use willow_storage::log::{Capacity, Log};

use crate::cluster::{GroupReport, Role};
use crate::disk::group_log::{GroupLog, LogEvents};
use crate::group::destination::{GroupFinder, RemoteGroup};
use crate::group::leader::{Leader, LeaderCell, LeaderEvents};
use crate::group::progress::ProgressWatch;
use crate::group::read_index::ReadIndexRequests;
use crate::group::remote_backup::OpenParts;
use crate::net::peers::Peers;
use crate::payloads::Payloads;
use crate::raft::{self, Consensus, MemberChange, MemberParts};
use crate::replica::Replica;
use crate::runtime::clock::{Entropy, LogClock, secret};
use crate::runtime::tasks::{OwnedTasks, Tasks, blocking, timeout};
use crate::snapshots::Snapshots;
use crate::status::health::{Health, HealthCell};
use crate::status::stats::{Counters, Stats, load};
use crate::write::caller::Caller;
use crate::write::pending_outcome::Proposed;
use crate::write::proposer::Proposer;
use crate::write::waiting_callers::WaitingCallers;
use crate::{Config, ELECTION_TIMEOUT_MS, GroupId, ProposeError, ReadError, SnapshotError, StartError, Unavailable};

pub(crate) use self::repair::check_no_gap;

/// How long the waiting commands may take during a shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// After this time without contact to the leader (or to a majority, if this node leads), the node reports that there is no
/// leader, in ms. Several elections fit into it.
const CONTACT_TIMEOUT_MS: u64 = 3_000;
/// A leader sends something to each member at least every 100 ms. After this time without it, plus two round trips, a node may
/// have missed news.
const RECENT_MS: u64 = 250;

/// A running group.
pub(crate) struct Group {
    pub(crate) id: GroupId,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) consensus: Arc<dyn Consensus>,
    pub(crate) replica: Arc<Replica>,
    pub(crate) snapshots: Arc<Snapshots>,
    pub(crate) leader: Arc<LeaderCell>,
    pub(crate) health: Arc<HealthCell>,
    pub(crate) log: Arc<GroupLog>,
    pub(crate) clock: Arc<LogClock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) tasks: Arc<dyn Tasks>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) read_index_requests: Mutex<ReadIndexRequests>,
    pub(crate) open_parts: Arc<OpenParts>,
    /// Finds the group of a space that has moved.
    pub(crate) finder: GroupFinder,
    /// The change of members that was tried last, until it is done.
    pub(crate) pending_change: Mutex<Option<MemberChange>>,
    pub(crate) progress_watch: Mutex<ProgressWatch>,
    /// See [`Group::lagging_members`].
    catch_up_target: Mutex<repair::CatchUpTarget>,
    /// The time of the last contact to a leader, in monotonic ms.
    last_leader_contact_ms: AtomicU64,
    /// See [`Group::contacts`].
    contacts: AtomicU64,
    is_stopping: AtomicBool,
    /// This node has just got the group, and may have read a newer state from another one before.
    pub(crate) may_be_behind: AtomicBool,
    /// The state of access control whose lost rights have all ended here. 0 for none.
    pub(crate) fenced_at: AtomicU64,
    /// Set when this node has left the group. Its callers are then served by the remaining members.
    pub(crate) elsewhere: OnceLock<Arc<RemoteGroup>>,
    running_tasks: OwnedTasks,
    /// Writes snapshots. It ends by itself when snapshots are stopped.
    snapshot_task: OwnedTasks,
}

/// Refuses commands while the log cannot be written.
#[derive(Debug)]
struct LogEventHandler {
    proposer: Arc<Proposer>,
    waiting_callers: Arc<WaitingCallers>,
    health: Arc<HealthCell>,
    /// Wakes the task that retries failed writes.
    stalled: Notify,
}

impl LogEvents for LogEventHandler {
    fn log_stalled(&self, reason: Unavailable) {
        if self.health.get() != Health::ReadOnly(reason.clone()) {
            tracing::error!(%reason, "this node refuses writes");
        }
        let unknown = ProposeError::OutcomeUnknown { reason: reason.to_string() };
        // The health comes first, so that refused callers find the reason there.
        self.health.set_log_problem(Some(reason.clone()));
        self.proposer.stall(ProposeError::Unavailable(reason), &unknown);
        self.waiting_callers.fail_all(&unknown);
        self.stalled.notify_one();
    }

    fn log_limited(&self, capacity: Capacity, reason: Unavailable) {
        if self.health.get() != Health::ReadOnly(reason.clone()) {
            tracing::error!(%reason, "this node refuses new data");
        }
        self.health.set_log_problem(Some(reason.clone()));
        self.proposer.limit(capacity, ProposeError::Unavailable(reason));
        self.stalled.notify_one();
    }

    fn log_resumed(&self) {
        tracing::info!("this node accepts writes again");
        self.proposer.resume();
        self.health.set_log_problem(None);
    }
}

/// Starts and stops proposals when the leadership of this node changes.
struct LeaderEventHandler {
    group: GroupId,
    /// The replica owns the callback that leads here, so this must not own the replica.
    replica: Weak<Replica>,
    proposer: Arc<Proposer>,
}

impl LeaderEvents for LeaderEventHandler {
    fn started_leading(&self) {
        let Some(replica) = self.replica.upgrade() else { return };
        replica.go_live();
        tracing::info!(group = %self.group, "this node is the leader now");
        replica.clock.start_leading();
        let time_ms = replica.blocking_read(|state| state.machine.now_ms());
        self.proposer.start_leading(replica.clock.now_ms().max(time_ms));
    }

    fn stopped_leading(&self) {
        let Some(replica) = self.replica.upgrade() else { return };
        tracing::info!(group = %self.group, "this node is not the leader any more");
        replica.clock.stop_leading();
        let unknown = ProposeError::OutcomeUnknown { reason: "the leader has changed".to_owned() };
        self.proposer.stop_leading(&unknown);
        replica.waiting_callers.fail_all(&unknown);
    }
}

impl Group {
    /// Opens the group and restores its state from `log` and the snapshots.
    pub(crate) async fn open(
        id: GroupId,
        config: &Config,
        log: Log,
        peers: Arc<Peers>,
        finder: GroupFinder,
        payloads: Arc<Payloads>,
    ) -> Result<Arc<Self>, StartError> {
        Self::open_with(id, config, log, peers, finder, payloads, None).await
    }

    /// Like [`Group::open`]. If `machine` is given, it has the state of the first snapshot, which need not be read then.
    pub(crate) async fn open_with(
        id: GroupId,
        config: &Config,
        log: Log,
        peers: Arc<Peers>,
        finder: GroupFinder,
        payloads: Arc<Payloads>,
        machine: Option<Box<Machine>>,
    ) -> Result<Arc<Self>, StartError> {
        let (node, stats, tasks) = (peers.me(), Arc::new(Counters::new()), config.runtime.tasks());
        let clock = Arc::new(LogClock::new(Arc::clone(&config.clock)));
        let proposer = Arc::new(Proposer::new(config, Arc::clone(&clock)));
        let waiting_callers = Arc::new(WaitingCallers::default());
        let health = Arc::new(HealthCell::new());
        let log_events = Arc::new(LogEventHandler {
            proposer: Arc::clone(&proposer),
            waiting_callers: Arc::clone(&waiting_callers),
            health: Arc::clone(&health),
            stalled: Notify::new(),
        });
        let replica = Replica::new(id, config, waiting_callers, Arc::clone(&clock), Arc::clone(&stats), payloads);
        let replica = Arc::new(replica);
        let opening = open_snapshots(id, config.clone(), Arc::clone(&replica), machine);
        let opened = blocking(tasks.as_ref(), opening).await;
        let snapshots = opened.ok_or_else(|| StartError::Storage("the snapshots could not be read".to_owned()))??;
        repair::close_gap(id, &log, &snapshots, &peers, tasks.as_ref()).await?;
        let log = GroupLog::new(id, log, Arc::clone(&log_events) as _, stats);
        let parts = MemberParts {
            node,
            group: id,
            peers: Arc::clone(&peers),
            log: Arc::clone(&log),
            replica: Arc::clone(&replica),
            snapshots: Arc::clone(&snapshots),
            tasks: Arc::clone(&tasks),
            clock: Arc::clone(&config.clock),
            entropy: Arc::clone(&config.entropy),
            election_timeout_ms: config.election_timeout_ms.unwrap_or(ELECTION_TIMEOUT_MS),
        };
        let consensus = raft::open(config.runtime, parts).await?;
        // There is no leader until one is elected.
        proposer.stop_leading(&ProposeError::NotLeader { leader: None });
        let leader_events =
            LeaderEventHandler { group: id, replica: Arc::downgrade(&replica), proposer: Arc::clone(&proposer) };
        let group = Arc::new(Self {
            id,
            proposer,
            consensus,
            replica,
            snapshots,
            leader: Arc::new(LeaderCell::new(node, Box::new(leader_events))),
            health,
            log,
            last_leader_contact_ms: AtomicU64::new(clock.monotonic_ms()),
            contacts: AtomicU64::new(1),
            clock,
            entropy: Arc::clone(&config.entropy),
            tasks,
            peers,
            read_index_requests: Mutex::default(),
            open_parts: Arc::default(),
            finder,
            pending_change: Mutex::default(),
            progress_watch: Mutex::default(),
            catch_up_target: Mutex::default(),
            is_stopping: AtomicBool::new(false),
            may_be_behind: AtomicBool::new(false),
            fenced_at: AtomicU64::new(0),
            elsewhere: OnceLock::new(),
            running_tasks: OwnedTasks::default(),
            snapshot_task: OwnedTasks::default(),
        });
        group.follow_leadership();
        group.spawn_tasks(&log_events);
        Ok(group)
    }

    /// Keeps [`Group::leader`], the clock and the health up to date.
    fn follow_leadership(&self) {
        let leader = Arc::clone(&self.leader);
        self.replica.on_new_term(Box::new(move |first_entry| {
            leader.term_started(first_entry.term, first_entry.node);
        }));
        let (leader, clock, health) = (Arc::clone(&self.leader), Arc::clone(&self.clock), Arc::clone(&self.health));
        // All nodes have the first groups. Others may move from one node to another, whose wall clock differs.
        let is_cluster_alone = self.id <= GroupId::DATA || self.peers.is_single_node();
        let this_node = self.peers.me();
        self.consensus.on_leadership_change(Box::new(move |leadership| {
            clock.set_only_voter(leadership.is_only_voter && is_cluster_alone);
            if leadership.leader.is_some_and(|leader| leader != this_node) {
                clock.follow();
            }
            leader.set_leadership(leadership);
            health.set_cluster_problem(leadership.leader.is_none().then_some(Unavailable::NoLeader));
        }));
    }

    /// Runs a task until the group ends.
    pub(crate) fn add_task(&self, task: crate::runtime::tasks::Task) {
        self.running_tasks.push(task);
    }

    /// Starts to take part in the group. If the log is empty and `first_member` is given, this creates the group, with
    /// this node at that address as its only member.
    pub(crate) async fn run(&self, first_member: Option<&str>) -> Result<(), StartError> {
        self.consensus.run(first_member).await
    }

    /// Waits until this node can serve requests. If the disk is full, it can serve only reads.
    pub(crate) async fn ready(&self) -> Result<(), StartError> {
        let is_stalled = |health: &Health| match health {
            Health::ReadOnly(reason) => *reason != Unavailable::NoLeader,
            _ => false,
        };
        let recovered = async {
            self.consensus.recovered().await?;
            self.leader.changed_from(Leader::Unknown).await;
            Ok::<(), StartError>(())
        };
        tokio::select! {
            biased;
            recovered = recovered => recovered?,
            // The node applies what is in the log even if it cannot write.
            () = self.health.wait_for(is_stalled) => {}
        }
        self.replica.go_live();
        self.health.recovered();
        // If the disk is nearly full, this reports it now.
        self.log.capacity(0);
        Ok(())
    }

    /// Whether the group has not had its first command yet.
    pub(crate) fn is_new(&self) -> bool {
        self.replica.blocking_read(|state| state.machine.cluster_id()) == 0
    }

    /// Proposes the first command of the group. It sets the id of the cluster and the secret of the group.
    pub(crate) async fn initialize(self: &Arc<Self>, cluster: u128) -> Result<(), ProposeError> {
        let secret = secret(self.entropy.as_ref());
        let command = Command::Initialize(Initialize { cluster, secret });
        match self.propose(command, None, Caller::default()).await {
            // Another node was first, or this node crashed before it could note that this is done.
            Ok(Proposed::Done(..) | Proposed::Waiting(_)) | Err(ProposeError::Refused(Refusal::AlreadyInitialized)) => {
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// See [`crate::Node::read`].
    pub(crate) async fn read<T>(self: &Arc<Self>, read: impl FnOnce(&Machine) -> T) -> Result<T, ReadError> {
        self.confirm_read().await?;
        Ok(self.read_stale(read).await)
    }

    /// See [`crate::Node::read_stale`].
    pub(crate) async fn read_stale<T>(&self, read: impl FnOnce(&Machine) -> T) -> T {
        self.replica.read_data(read).await
    }

    /// Waits until the state of this node can be shown. If it may be old, this waits for nothing, unless this node has just got
    /// the group, and may have shown a newer state of another node before.
    pub(crate) async fn allow_read(self: &Arc<Self>, is_stale: bool) -> Result<(), ReadError> {
        if self.replica.is_lost() {
            return Err(ReadError::Stopped);
        }
        if self.is_in_repair() {
            return Err(ReadError::NotLeader { leader: self.leader.get().other_node() });
        }
        if !is_stale || self.may_be_behind.load(Ordering::Relaxed) {
            self.confirm_read().await?;
            self.may_be_behind.store(false, Ordering::Relaxed);
        }
        Ok(())
    }

    /// A leader has sent something.
    pub(crate) fn note_leader_contact(&self) {
        let now_ms = self.clock.monotonic_ms();
        if now_ms.saturating_sub(self.last_leader_contact_ms.load(Ordering::Relaxed)) > self.recent_ms() {
            self.begin_contact();
        }
        self.last_leader_contact_ms.store(now_ms, Ordering::SeqCst);
    }

    /// See [`Group::contacts`].
    pub(crate) fn begin_contact(&self) {
        self.contacts.fetch_add(1, Ordering::SeqCst);
    }

    /// Counts the periods of contact with a leader, from 1 at the start. Before each, this node may have missed entries.
    pub(crate) fn contacts(&self) -> u64 {
        self.contacts.load(Ordering::SeqCst)
    }

    fn recent_ms(&self) -> u64 {
        RECENT_MS + 2 * self.consensus.round_trip_ms()
    }

    /// Whether this node has heard of the leader, or as the leader of a majority, a moment ago. If not, it may have been
    /// stopped or cut off.
    pub(crate) fn has_contact(&self) -> bool {
        let since = match self.leader.get() {
            Leader::ThisNode if self.leader.is_this_node_alone() => return true,
            Leader::ThisNode => self.consensus.since_quorum_contact(),
            // Its messages come, but this node cannot follow them.
            Leader::OtherNode(_) if self.lags() => None,
            Leader::OtherNode(_) => {
                let last_contact_ms = self.last_leader_contact_ms.load(Ordering::Relaxed);
                Some(Duration::from_millis(self.clock.monotonic_ms().saturating_sub(last_contact_ms)))
            }
            Leader::Unknown => None,
        };
        since.is_some_and(|since| since <= Duration::from_millis(self.recent_ms()))
    }

    /// Updates the health if the leader or the majority has not been heard for some time.
    pub(crate) fn check_contact(&self) {
        let has_no_leader = self.has_no_leader();
        self.health.set_cluster_problem(has_no_leader.then_some(Unavailable::NoLeader));
        // A leader that is cut off never hears of its successor, which keeps the positions of these callers only for some seconds.
        if has_no_leader && self.leader.is_this_node() && !bugs::is_on(Bug::CutOffNodeKeepsWaits) {
            let reason = "the leader has lost its majority".to_owned();
            self.replica.waiting_callers.fail_all(&ProposeError::OutcomeUnknown { reason });
        }
        self.pause_clock_without_leader();
    }

    /// Whether the leader, or the majority if this node leads, has not been heard for some time.
    pub(crate) fn has_no_leader(&self) -> bool {
        match self.leader.get() {
            Leader::ThisNode => {
                let last_contact = self.consensus.since_quorum_contact();
                let is_too_long = last_contact.is_some_and(|ago| ago > Duration::from_millis(CONTACT_TIMEOUT_MS));
                !self.leader.is_this_node_alone() && !self.consensus.is_asleep() && is_too_long
            }
            Leader::OtherNode(_) => {
                let last_contact_ms = self.last_leader_contact_ms.load(Ordering::Relaxed);
                self.clock.monotonic_ms().saturating_sub(last_contact_ms) > CONTACT_TIMEOUT_MS
            }
            Leader::Unknown => true,
        }
    }

    /// This node was removed from the cluster.
    pub(crate) fn mark_removed(&self) {
        if self.health.get() != Health::ReadOnly(Unavailable::Removed) {
            tracing::error!(group = %self.id, reason = %Unavailable::Removed, "this node stops serving requests");
        }
        self.health.set_cluster_problem(Some(Unavailable::Removed));
    }

    pub(crate) fn report(&self) -> GroupReport {
        let progress = self.consensus.progress();
        let leadership = self.leader.newest(progress.leadership);
        let is_leader = self.leader.is_this_node();
        let members = self.consensus.membership();
        // Consensus has stopped then, and keeps its last view.
        let has_diverged = self.peers.outage.divergence().is_some();
        let (is_stalled, stuck_members) = {
            let watch = self.progress_watch.lock();
            (watch.is_stalled(), watch.stuck_members())
        };
        GroupReport {
            group: self.id,
            role: match leadership.role {
                _ if has_diverged => Role::Follower,
                Role::Leader if !is_leader => Role::Candidate,
                role => role,
            },
            term: leadership.term,
            leader: leadership.leader.filter(|_| !has_diverged),
            last_index: progress.last_index,
            committed_index: progress.committed_index,
            applied_index: load(&self.replica.stats.applied_index),
            snapshot_index: progress.snapshot_index,
            purged_index: self.log.bounds().purged.unwrap_or(0),
            voters: members.voters.difference(&members.changing).copied().collect(),
            learners: members.learners.union(&members.changing).copied().collect(),
            commands: load(&self.replica.stats.commands),
            is_in_repair: self.is_in_repair(),
            cannot_write: self.log.is_limited()
                || matches!(self.health.get(), Health::ReadOnly(Unavailable::Stopped(_))),
            is_stalled,
            stuck_members,
        }
    }

    /// The last entry that this node has applied, if any, and a digest of the state after it.
    pub(crate) fn digest(&self) -> (Option<u64>, [u8; 32]) {
        self.replica.blocking_write(|state| (state.applied.map(|entry| entry.index), state.machine.digest()))
    }

    /// See [`crate::Node::snapshot`].
    pub(crate) async fn snapshot(&self) -> Result<(), SnapshotError> {
        let consensus = self.consensus.as_ref();
        background::write_snapshot(&self.replica, &self.snapshots, consensus, &self.clock, self.tasks.as_ref()).await
    }

    pub(crate) fn stats(&self) -> Stats {
        let mut stats = self.replica.stats.read(self.proposer.waiting_commands(), self.replica.waiting_callers.len());
        stats.log_disk_bytes = self.log.disk_bytes();
        stats
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// Refuses new commands, because the node stops.
    pub(crate) fn refuse_commands(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        self.health.stopping();
        self.proposer.shut_down();
        // Commands that are still proposed may wait, too. Their callers are also sent away.
        self.replica.waiting_callers.stop();
    }

    /// See [`crate::Node::shutdown`]. This does not close the log, because other groups use it, too.
    pub(crate) async fn shutdown(&self) {
        self.refuse_commands();
        if timeout(self.tasks.as_ref(), DRAIN_TIMEOUT, self.proposer.drained()).await.is_none() {
            tracing::warn!(group = %self.id, "some commands were not finished in time, so their outcome is unknown");
        }
        self.stop().await;
    }

    /// Stops, because this node is not a member any more, or because the group was removed. What it has proposed may never
    /// be committed, because the others may have left before. So this waits for nothing, and the callers are sent to the
    /// others.
    pub(crate) async fn leave(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        self.health.stopping();
        self.send_callers_away();
        self.stop().await;
        self.replica.recent_payloads.release();
        // Some may have come meanwhile.
        self.send_callers_away();
    }

    fn send_callers_away(&self) {
        let unknown = ProposeError::OutcomeUnknown { reason: "this node has left the group".to_owned() };
        self.proposer.stop_leading(&unknown);
        self.replica.waiting_callers.fail_all(&unknown);
    }

    async fn stop(&self) {
        self.snapshots.stop();
        self.replica.snapshot_due.notify_one();
        self.snapshot_task.finish().await;
        self.running_tasks.end().await;
        self.consensus.stop().await;
        self.snapshots.release();
    }
}

/// Without [`Group::shutdown`], this is like a crash: nothing is written, and no caller is answered.
impl Drop for Group {
    fn drop(&mut self) {
        self.snapshots.stop();
    }
}

impl std::fmt::Debug for Group {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Group").field("id", &self.id).finish_non_exhaustive()
    }
}

/// Reads the newest snapshot. The result blocks its thread.
fn open_snapshots(
    id: GroupId,
    config: Config,
    replica: Arc<Replica>,
    machine: Option<Box<Machine>>,
) -> impl FnOnce() -> Result<Arc<Snapshots>, StartError> {
    move || {
        let snapshots = Snapshots::open(&config, id, &replica, machine.is_some())?;
        match machine {
            Some(machine) => snapshots.begin_with(*machine, &replica)?,
            None => snapshots.restore_newest(&replica)?,
        }
        Ok(Arc::new(snapshots))
    }
}
