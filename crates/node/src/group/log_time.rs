//! Asks the other members for the time of the log, while the clock of this node is in doubt: see
//! [`crate::runtime::clock::LogClock`]. This needs no entry, so a sleeping group stays asleep.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use willow_core::{LogVersion, SpaceNumber, machine};
use willow_model::bugs::{self, Bug};

use super::Group;
use super::leader::Leader;
use crate::net::peers::CallError;
use crate::net::transport::Lane;
use crate::net::wire::{Answer, Call, Refused};
use crate::runtime::tasks::timeout;
use crate::status::stats::load;
use crate::write::caller::Caller;

/// How long a member may take to answer. A leader in doubt waits this long for one that is down, unless another knows the time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause before the second round of questions, and the longest one, in ms.
const PAUSE_MS: (u64, u64) = (20, 1_000);

impl Group {
    /// The index of the last entry that this node has applied.
    pub(crate) fn last_applied(&self) -> u64 {
        load(&self.replica.stats.applied_index)
    }

    /// See [`crate::runtime::clock::LogClock::set_leaderless`].
    pub(super) fn pause_clock_without_leader(&self) {
        let is_leaderless = self.replica.timer.has_deadline() && !self.clock.is_alone() && self.has_no_leader();
        self.clock.set_leaderless(is_leaderless && !bugs::is_on(Bug::LeasesRunWithoutLeader));
    }

    /// Runs as long as the group.
    pub(super) fn resolve_clock_doubts(self: &Arc<Self>) -> impl Future<Output = ()> + Send + 'static {
        let (weak, clock) = (Arc::downgrade(self), Arc::clone(&self.clock));
        async move {
            loop {
                clock.should_ask.notified().await;
                let mut pause_ms = PAUSE_MS.0;
                while clock.is_in_doubt() || clock.is_held() {
                    let Some(group) = weak.upgrade() else { return };
                    // A round that began before the election may have missed members.
                    let was_held = clock.is_held();
                    group.ask_for_time().await;
                    if was_held {
                        clock.settle(group.replica.timer.has_deadline());
                        group.proposer.clock_settled();
                    }
                    drop(group);
                    tokio::select! {
                        biased;
                        () = clock.should_ask.notified() => {}
                        () = clock.sleep(pause_ms) => pause_ms = (2 * pause_ms).min(PAUSE_MS.1),
                    }
                }
            }
        }
    }

    /// Ends as soon as one member knows the time.
    async fn ask_for_time(self: &Arc<Self>) {
        let members = self.consensus.membership();
        let others = members.voters.union(&members.learners).copied().filter(|node| *node != self.peers.me());
        let ask = |node| async move {
            (node, self.peers.call_within(ANSWER_TIMEOUT, node, self.id, Lane::Urgent, Call::LogTime).await)
        };
        let mut answers: FuturesUnordered<_> = others.map(ask).collect();
        while self.clock.is_in_doubt()
            && let Some((node, answer)) = answers.next().await
        {
            match answer {
                Ok(Answer::LogTime(reading)) => self.clock.learn(reading),
                Err(CallError::Refused(Refused::Malformed(_))) if self.leader.get() == Leader::OtherNode(node) => {
                    timeout(self.tasks.as_ref(), ANSWER_TIMEOUT, self.ask_for_batch()).await;
                }
                _ => {}
            }
        }
    }

    /// A leader of an earlier release tells its time only in batches. So this lets it write one that changes nothing.
    async fn ask_for_batch(self: &Arc<Self>) {
        let nothing = machine::Command::RaiseVersion { to: LogVersion::FIRST };
        let proposed = self.propose_in(SpaceNumber::DEFAULT, nothing.into(), None, Caller::default()).await;
        if proposed.is_ok() && self.read(|_| ()).await.is_ok() {
            self.clock.trust_last_batch();
        }
    }
}
