//! Decides when a leader sends heartbeats, and when a follower stands for election.
//!
//! The timeouts of the library are fixed when a group is opened. So its ticker is off, its timeouts are only upper bounds, and this
//! task triggers both with the current [`Timing`]. No promise of Raft depends on any of this: it only decides who tries to lead.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use openraft::{AsyncRuntime, Instant as _, Raft, ServerState};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::eligibility::Eligibility;
use super::network::Network;
use super::sleep::Sleep;
use super::stall::{Observation, StallWatch};
use super::state_machine::StateMachine;
use super::timing::{HEARTBEAT_MS, Timing};
use super::types::{TypeConfig, entry_id};
use crate::NodeId;
use crate::net::wire::Vote;
use crate::record::{EntryId, VoteRecord};
use crate::runtime::clock::{Entropy, unique_number};

/// See the module.
pub(super) struct Timers<R: AsyncRuntime> {
    raft: Raft<TypeConfig<R>, StateMachine>,
    network: Network,
    eligibility: Arc<Eligibility>,
    entropy: Arc<dyn Entropy>,
    pub(super) sleep: Sleep,
    opened: R::Instant,
    /// To the most distant voter.
    round_trip_ms: AtomicU64,
    election: Mutex<ElectionTimer>,
    /// Notified when the task has to look again before its time.
    changed: Notify,
}

#[derive(Clone, Copy, Debug)]
struct ElectionTimer {
    /// In ms since [`Timers::opened`].
    started_ms: u64,
    started_by: Event,
    /// The elections of this member since it last had a leader.
    elections: u32,
    /// The highest term that a pre-vote has shown.
    term: u64,
    /// The next pre-vote is due at once, unless there is a leader or an election.
    is_hurried: bool,
}

/// What restarts the election timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// A message of the leader has come.
    Leader,
    /// An election has begun: this member stands or has voted, or the leader hands over.
    Election,
    /// The member has started, or has found no majority for an election.
    NoLeader,
}

impl<R: AsyncRuntime> Timers<R> {
    pub(super) fn new(
        raft: Raft<TypeConfig<R>, StateMachine>,
        network: Network,
        eligibility: Arc<Eligibility>,
        entropy: Arc<dyn Entropy>,
    ) -> Self {
        let election =
            ElectionTimer { started_ms: 0, started_by: Event::NoLeader, elections: 0, term: 0, is_hurried: false };
        Self {
            raft,
            network,
            eligibility,
            entropy,
            sleep: Sleep::default(),
            opened: R::Instant::now(),
            round_trip_ms: AtomicU64::new(0),
            election: Mutex::new(election),
            changed: Notify::new(),
        }
    }

    pub(super) fn timing(&self) -> Timing {
        Timing::new(self.network.election_timeout_ms, self.round_trip_ms())
    }

    pub(super) fn round_trip_ms(&self) -> u64 {
        self.round_trip_ms.load(Ordering::Relaxed)
    }

    pub(super) fn restart(&self, started_by: Event) {
        let (started_ms, mut timer) = (self.now_ms(), self.election.lock());
        let elections = if started_by == Event::Leader { 0 } else { timer.elections };
        *timer = ElectionTimer { started_ms, started_by, elections, is_hurried: false, ..*timer };
        if started_by == Event::Election {
            self.changed.notify_one();
        }
    }

    /// Starts an election now, unless there is a leader or another election.
    pub(super) fn hurry(&self) {
        self.election.lock().is_hurried = true;
        self.changed.notify_one();
    }

    /// Something happens, which ends the sleep of the group.
    pub(super) fn wake(&self) {
        if self.sleep.wake() {
            self.changed.notify_one();
        }
    }

    /// Whether this member has a leader that works, or is one. Then it helps no other node to become the leader.
    pub(super) fn has_leader(&self) -> bool {
        if self.is_leader() {
            return self.since_quorum_contact().is_some() && !self.has_lost_majority();
        }
        let timer = *self.election.lock();
        timer.started_by == Event::Leader && self.now_ms() < timer.started_ms + self.timing().lease_ms()
    }

    /// Whether this member leads, but no majority has answered it lately. What it added to its log might never be committed.
    pub(super) fn has_lost_majority(&self) -> bool {
        let lease = Duration::from_millis(self.timing().leader_lease_ms());
        self.since_quorum_contact().is_some_and(|since| since > lease) && self.voters().len() > 1
    }

    /// See [`super::Consensus::since_quorum_contact`].
    pub(super) fn since_quorum_contact(&self) -> Option<Duration> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.last_quorum_acked.as_ref().map(|at| at.elapsed())
    }

    /// The last entry in the log, durable or not.
    pub(super) fn last_entry(&self) -> Option<EntryId> {
        self.raft.data_metrics().borrow_watched().last_log.as_ref().map(entry_id)
    }

    /// Runs until the library stops.
    pub(super) async fn run(self: Arc<Self>) {
        let (mut role, mut stall, mut random) = (self.raft.server_metrics(), None, self.random());
        let mut was_leader = false;
        loop {
            let round_trip_ms = self.network.peers.links.round_trip_ms(self.voters().into_iter().map(NodeId));
            self.round_trip_ms.store(round_trip_ms, Ordering::Relaxed);
            let (is_leader, is_asleep) = (self.is_leader(), self.sleep.is_asleep());
            if std::mem::replace(&mut was_leader, is_leader) && !is_leader {
                self.restart(Event::Election);
            }
            if !is_leader || is_asleep {
                stall = None;
                self.network.set_silent(false);
            }
            let pause_ms = match (is_asleep, is_leader) {
                (true, _) => None,
                (false, true) => {
                    self.lead(stall.get_or_insert_with(|| StallWatch::new(self.now_ms()))).await;
                    Some(HEARTBEAT_MS)
                }
                (false, false) => match self.until_election_ms(random) {
                    0 => {
                        self.campaign().await;
                        random = self.random();
                        continue;
                    }
                    pause_ms => Some(pause_ms),
                },
            };
            let pause = async {
                match pause_ms {
                    Some(ms) => R::sleep(Duration::from_millis(ms)).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                changed = role.changed() => if changed.is_err() { return },
                () = self.changed.notified() => {}
                () = pause => {}
            }
        }
    }

    async fn lead(&self, stall: &mut StallWatch) {
        self.election.lock().elections = 0;
        let was_stalled = stall.is_stalled();
        // With fewer voters, the others are no majority.
        let is_silent = self.voters().len() > 2 && stall.observe(self.now_ms(), self.observe(), self.timing());
        if stall.is_stalled() && !was_stalled {
            tracing::warn!(group = %self.network.group, "this leader cannot commit, and lets the other voters elect another one");
            self.network.peers.leader_stalls.fetch_add(1, Ordering::Relaxed);
        }
        self.network.set_silent(is_silent);
        if !is_silent {
            let _stopped = self.raft.trigger().heartbeat().await;
        }
    }

    fn observe(&self) -> Observation {
        let unanswered = self.since_quorum_contact().and_then(|since| u64::try_from(since.as_millis()).ok());
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let followers = metrics.replication.iter().flatten().filter(|(node, _)| **node != metrics.id);
        let stored = followers.filter_map(|(_, matched)| matched.as_ref()).map(openraft::LogId::index).sum();
        let is_committed = metrics.last_log_index <= metrics.local_committed.as_ref().map(openraft::LogId::index);
        Observation { unanswered_ms: unanswered.unwrap_or(u64::MAX), replicated: (!is_committed).then_some(stored) }
    }

    fn until_election_ms(&self, random: u64) -> u64 {
        let (timer, timing) = (*self.election.lock(), self.timing());
        let first_ms = match timer.started_by {
            Event::Leader => timing.lease_ms(),
            Event::Election => timing.voting_ms(),
            Event::NoLeader if timer.is_hurried => return 0,
            Event::NoLeader => 0,
        };
        (timer.started_ms + first_ms + timing.election_delay_ms(timer.elections, random)).saturating_sub(self.now_ms())
    }

    /// Starts an election if a pre-vote says that it can be won. So a node that was cut off does not replace the leader.
    async fn campaign(&self) {
        self.restart(Event::NoLeader);
        let is_voter = {
            let role = self.raft.server_metrics();
            let role = role.borrow_watched();
            // A voter whose removal is not committed may be the only one with the whole log.
            role.membership_config
                .voter_ids()
                .chain(role.committed_membership_config.voter_ids())
                .any(|id| id == role.id)
        };
        let may_stand = || self.eligibility.may_stand() && self.election.lock().started_by == Event::NoLeader;
        // A node that cannot save its own vote would keep the others from electing another one.
        let is_able = is_voter && may_stand() && (self.voters().len() == 1 || self.network.disk.can_write().await);
        if is_able && self.wins_pre_vote().await && may_stand() {
            self.election.lock().elections += 1;
            self.restart(Event::Election);
            let _stopped = self.raft.trigger().elect(false).await;
        }
    }

    async fn wins_pre_vote(&self) -> bool {
        let role = self.raft.server_metrics().borrow_watched().clone();
        let term = role.vote.leader_id().term.max(self.election.lock().term) + 1;
        let vote = VoteRecord { term, node: role.id, committed: false };
        let asked = Vote { vote, last: self.last_entry(), is_transfer: false };
        let members = role.membership_config.membership();
        let others =
            members.nodes().filter(|(id, _)| **id != role.id && members.voter_ids().any(|voter| voter == **id));
        let mut answers: FuturesUnordered<_> =
            others.map(|(id, node)| self.network.pre_vote(NodeId(*id), &node.addr, asked.clone())).collect();
        let mut granted = BTreeSet::from([role.id]);
        while members.get_joint_config().iter().any(|voters| 2 * voters.intersection(&granted).count() <= voters.len())
        {
            let Some(answer) = answers.next().await else { return false };
            let Some((node, voted)) = answer else { continue };
            granted.extend(voted.is_granted.then_some(node.0));
            // Older versions refuse a pre-vote for a term that has passed.
            let mut timer = self.election.lock();
            timer.term = timer.term.max(voted.vote.term);
        }
        true
    }

    fn is_leader(&self) -> bool {
        self.raft.server_metrics().borrow_watched().state == ServerState::Leader
    }

    fn voters(&self) -> Vec<u64> {
        self.raft.server_metrics().borrow_watched().membership_config.voter_ids().collect()
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.opened.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn random(&self) -> u64 {
        unique_number(self.entropy.as_ref())
    }
}
