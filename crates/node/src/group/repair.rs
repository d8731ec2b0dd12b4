//! The part of [`crate::repair`] that concerns one group: the damaged member's, and its leader's.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use willow_core::{LogVersion, machine};
use willow_model::bugs::{self, Bug};
use willow_storage::log::Log;

use super::Group;
use crate::disk::group_log::key;
use crate::net::peers::Peers;
use crate::net::transport::Lane;
use crate::net::wire::Call;
use crate::raft::{Progress, Repair};
use crate::record::{self, EntryId, Members, SnapshotHead};
use crate::runtime::tasks::{Tasks, blocking};
use crate::snapshots::Snapshots;
use crate::write::caller::Caller;
use crate::{GroupId, NodeId, StartError, repair};

/// How long a member may take to write down the state of its repair.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Fails if entries between the newest snapshot and the log are missing.
pub(crate) fn check_no_gap(id: GroupId, log: &Log, snapshot: Option<&SnapshotHead>) -> Result<(), StartError> {
    let bounds = log.bounds(id.0);
    let snapshot = snapshot.and_then(|head| head.last).map(|id| id.index);
    if bounds.purged <= snapshot {
        return Ok(());
    }
    let found = snapshot.map_or_else(
        || "it has no intact snapshot".to_owned(),
        |last| format!("its newest intact snapshot ends at entry {last}"),
    );
    Err(StartError::DataLost(format!("the log of group {id} begins at entry {}, but {found}", bounds.first)))
}

/// Prepares the repair of a group whose log does not follow its newest intact snapshot. Then removes damaged snapshots.
pub(super) async fn close_gap(
    id: GroupId,
    log: &Log,
    snapshots: &Arc<Snapshots>,
    peers: &Peers,
    tasks: &dyn Tasks,
) -> Result<(), StartError> {
    match check_no_gap(id, log, snapshots.latest_head().as_ref()) {
        Err(StartError::DataLost(damage)) if peers.has_peers() && !peers.is_single_node() => {
            let members: Option<Members> = record::load(log, id, key::MEMBERS)?;
            if members.is_some_and(|members| members.is_only_voter(peers.me().0)) {
                return Err(StartError::OnlyCopyLost(damage));
            }
            tracing::error!(damage, "this node does not vote in the group until the others have repaired it");
            repair::discard_entries(log, id).await?;
        }
        checked => checked?,
    }
    let snapshots = Arc::clone(snapshots);
    blocking(tasks, move || snapshots.remove_skipped()).await;
    Ok(())
}

/// See [`Group::lagging_members`].
#[derive(Debug, Default)]
pub(super) struct CatchUpTarget {
    term: u64,
    /// The entry that a member must have now.
    index: u64,
    /// The entry that it must have next: the last one at `noted_ms`.
    next_index: u64,
    noted_ms: u64,
}

impl Group {
    /// Whether this node may have lost data of the group, and has not applied all of it again.
    pub(crate) fn is_in_repair(&self) -> bool {
        self.consensus.repair() != Repair::Done
    }

    /// Whether the other voters are a majority, so that they can commit a barrier for this member.
    pub(crate) fn can_repair(&self, node: NodeId) -> bool {
        let voters = self.consensus.membership().voters;
        !voters.contains(&node) || voters.len() >= 3
    }

    /// If this node leads, it repairs the members that need it.
    pub(crate) async fn repair_members(self: &Arc<Self>) {
        if !self.leader.is_this_node() {
            return;
        }
        let members = self.consensus.membership();
        let members = || members.voters.iter().chain(&members.learners).copied().filter(|node| self.can_repair(*node));
        let suspects = self.consensus.suspect_members();
        for node in members().filter(|node| self.consensus.has_lost_entries(*node)) {
            if suspects.iter().all(|(suspect, _)| *suspect != node) {
                self.tell(node, Call::LostEntries).await;
            }
        }
        for (node, nonce) in suspects.into_iter().filter(|(suspect, _)| members().any(|node| node == *suspect)) {
            let Some(barrier) = self.commit_barrier().await else { return };
            tracing::info!(group = %self.id, %node, barrier = barrier.index, "repairing a member that has lost data");
            self.raise_catch_up_target(barrier.index);
            self.consensus.forget_progress(node).await;
            self.tell(node, Call::Barrier { nonce, barrier }).await;
        }
    }

    /// If this node cannot read an entry or the snapshot that a member needs, it writes a new snapshot from its machine.
    pub(crate) async fn replace_unreadable_data(&self) {
        let entry = self.consensus.unreadable_entry();
        if self.snapshots.is_damaged() || entry > Some(self.consensus.progress().snapshot_index) {
            self.replica.request_snapshot();
        } else if entry.is_some() {
            self.consensus.skip_unreadable_entry().await;
        }
    }

    /// Commits an entry that changes nothing. Returns it or a later one.
    async fn commit_barrier(self: &Arc<Self>) -> Option<EntryId> {
        let nothing = machine::Command::RaiseVersion { to: LogVersion::FIRST };
        self.propose(nothing.into(), None, Caller::default()).await.ok()?.outcome().await.ok()?;
        // Another node may lead by now.
        self.confirm_read().await.ok()?;
        self.replica.read(|state| state.applied).await
    }

    /// Whatever does not arrive is sent again, because the member goes on refusing entries.
    async fn tell(&self, node: NodeId, call: Call) {
        if let Err(error) = self.peers.call_within(ANSWER_TIMEOUT, node, self.id, Lane::Client, call).await {
            tracing::debug!(group = %self.id, %node, %error, "could not repair the member yet");
        }
    }

    /// The members on which a majority must not depend: those that lack entries which this leader had at an earlier call of this
    /// function, or that are being repaired. A number of entries would say little, because one entry may have megabytes.
    pub(crate) fn lagging_members(&self) -> BTreeSet<NodeId> {
        let Progress { leadership, last_index, .. } = self.consensus.progress();
        let members = self.consensus.membership();
        let target = {
            let (mut target, now_ms) = (self.catch_up_target.lock(), self.clock.monotonic_ms());
            let round_trip_ms = self.peers.links.round_trip_ms(members.voters.union(&members.learners).copied());
            let (term, is_same_term) = (leadership.term, target.term == leadership.term);
            // An entry waits for the answer to the last append, and then for its own.
            if !is_same_term || now_ms >= target.noted_ms + 3 * round_trip_ms {
                let index = if is_same_term { target.next_index } else { last_index };
                *target = CatchUpTarget { term, index, next_index: last_index, noted_ms: now_ms };
            }
            target.index
        };
        let lags = |node: &NodeId| {
            let is_excused = members.learners.contains(node) && bugs::is_on(Bug::LearnerPromotedEarly);
            *node != self.peers.me() && self.consensus.matched_index(*node) < Some(target) && !is_excused
        };
        let lagging = members.voters.iter().chain(&members.learners).copied().filter(lags);
        lagging.chain(self.consensus.suspect_members().into_iter().map(|(node, _)| node)).collect()
    }

    /// Whether a member is not one of the [`Group::lagging_members`] that were found last. This changes nothing.
    pub(crate) fn has_caught_up(&self, node: NodeId) -> bool {
        let target = self.catch_up_target.lock().index;
        let is_suspect = self.consensus.suspect_members().iter().any(|(suspect, _)| *suspect == node);
        self.consensus.matched_index(node) >= Some(target) && !is_suspect
    }

    fn raise_catch_up_target(&self, index: u64) {
        let mut target = self.catch_up_target.lock();
        (target.index, target.next_index) = (target.index.max(index), target.next_index.max(index));
    }
}
