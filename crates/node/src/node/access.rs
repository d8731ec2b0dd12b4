//! Access control. The catalogue has the identities, and every node has the catalogue. So each node checks its own callers.

mod witnesses;

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use willow_core::access::{self, Directory, Identity, Right};
use willow_core::catalogue::GroupState;
use willow_core::command::request::{Attempt, Fingerprint};
use willow_core::{Command, Feature, LogVersion, Outcome, RequestId, SpaceNumber, machine};
use willow_model::bugs::{self, Bug};

use super::{Inner, Node};
use crate::group::Group;
use crate::group::destination::Destination;
use crate::group::leader::LEADER_TIMEOUT_MS;
use crate::runtime::tasks::timeout;
use crate::write::caller::Caller;
use crate::{GroupId, ProposeError, ReadError};

pub(super) use witnesses::Confirmations;

/// The pause between two looks at the version of a new log, in ms.
const VERSION_PAUSE_MS: u64 = 20;
/// How long a change waits for a group that does not answer, in ms.
const FENCE_TIMEOUT_MS: u64 = 2_000;
/// The most entries that a revocation awaits in one group. An identity that keeps some rights may start waits as fast as they are aborted.
const FENCE_ENTRIES_MAX: usize = 256;
/// How long a node tries to catch up on identities before it decides whether it can do without, in ms.
const CATCH_UP_MS: u64 = 1_000;
/// A node whose tasks have not run for so long may have missed a change of identities, in ms. A change waits as long for a silent node.
const PAUSE_MS: u64 = 3 * super::CONTACT_MS;
/// How long a node that can reach no majority still goes by its identities for stale reads, in ms.
const TRUSTED_ALONE_MS: u64 = 10_000;
/// How often a node tells the catalogue which tokens were used, in ms.
pub(super) const NOTE_USES_MS: u64 = 3_000;
/// Identities that are read at a time. Meanwhile, no entry is applied.
const IDENTITIES_AT_ONCE: usize = 256;
/// Identities whose rights are ended at the same time.
const FENCES_AT_ONCE: usize = 256;
/// Uses of tokens in one command.
const USES: usize = 1_000;

impl Node {
    /// Who may do what, as far as this node knows. It learns of a change with the next message of the leader.
    #[must_use]
    pub fn directory(&self) -> Arc<Directory> {
        Arc::clone(&self.inner.directory.read())
    }

    /// All identities by name, and when each of their tokens was used, as far as this node knows. There may be thousands, so
    /// they are read in steps.
    #[must_use]
    pub fn identities_with_uses(&self) -> Vec<Identity> {
        let directory = self.directory();
        let known: Vec<&Arc<Identity>> = directory.identities().collect();
        let read = |some: &[&Arc<Identity>]| {
            self.inner.catalogue.replica.blocking_read(|state| {
                let access = state.machine.access();
                some.iter().filter_map(|one| access.identity(&one.name).cloned()).collect::<Vec<_>>()
            })
        };
        known.chunks(IDENTITIES_AT_ONCE).flat_map(read).collect()
    }

    /// The time by which tokens end, in ms since the Unix epoch.
    #[must_use]
    pub fn directory_now_ms(&self) -> u64 {
        self.inner.catalogue.clock.now_ms()
    }

    /// Whether [`Node::directory`] can be old only by a moment. It may be older if this node was stopped or cut off.
    #[must_use]
    pub fn has_new_directory(&self) -> bool {
        self.inner.has_new_directory()
    }

    /// Whether nobody has confirmed [`Node::directory`] since the start, or for so long that it does not even justify a stale read.
    #[must_use]
    pub fn is_directory_expired(&self) -> bool {
        let inner = &self.inner;
        if self.has_new_directory() || !inner.has_caught_up_once() && bugs::is_on(Bug::RestartedNodeTrustsForever) {
            return false;
        }
        let since_ms = inner.confirmations.last_ms.load(Ordering::SeqCst);
        !inner.has_caught_up_once() || inner.catalogue.clock.monotonic_ms().saturating_sub(since_ms) > TRUSTED_ALONE_MS
    }

    /// Whether no majority of the catalogue has confirmed it for as long. It then holds only for what other majorities store.
    #[must_use]
    pub fn has_lost_catalogue(&self) -> bool {
        let since_ms = self.inner.confirmations.by_catalogue_ms.load(Ordering::SeqCst);
        !self.has_new_directory()
            && self.inner.catalogue.clock.monotonic_ms().saturating_sub(since_ms) > TRUSTED_ALONE_MS
    }

    /// Whether this node has the secret of the shared spaces, from which the keys of page tokens are derived.
    #[must_use]
    pub fn has_secret(&self) -> bool {
        !self.inner.data.is_new()
    }

    /// Whether this node has started, was paused or has regained contact, and has not caught up on identities since.
    #[must_use]
    pub fn is_directory_behind(&self) -> bool {
        self.inner.is_directory_behind()
    }

    /// Whether this node has not even caught up to its own entry into the cluster. Its identities may be older than itself.
    #[must_use]
    pub fn lacks_directory(&self) -> bool {
        self.inner.lacks_directory()
    }

    /// Waits until a node without a [new directory](Node::has_new_directory) may identify the caller of a request: the leader has sent what
    /// is missing, or the other nodes know of no further change.
    ///
    /// # Errors
    /// If the node must not serve the request.
    pub fn catch_up_on_rights(&self, is_stale_read: bool) -> BoxFuture<'_, Result<(), ReadError>> {
        Box::pin(async move {
            let inner = &self.inner;
            let until_ms = inner.catalogue.clock.monotonic_ms().saturating_add(2 * CATCH_UP_MS);
            let mut by_witnesses = pin!(inner.confirm_by_witnesses(is_stale_read));
            let refreshed = tokio::select! {
                biased;
                refreshed = inner.refresh_directory() => refreshed,
                confirmed = &mut by_witnesses => return confirmed,
            };
            let Err(error) = refreshed else { return Ok(()) };
            // A node with a broken disk knows at once that it cannot follow the leader.
            let left = Duration::from_millis(until_ms.saturating_sub(inner.catalogue.clock.monotonic_ms()));
            timeout(inner.tasks.as_ref(), left, by_witnesses).await.unwrap_or(Err(error))
        })
    }

    /// Whether another node has reported a change of identities that this one lacks, and no leader can send it.
    #[must_use]
    pub fn is_directory_outdated(&self) -> bool {
        self.inner.is_directory_outdated()
    }

    /// Whether no wait can be served here, because this node is [outdated](Node::is_directory_outdated), or has reached no majority of any group
    /// for some seconds. [`Node::await_directory`] can wait for this.
    #[must_use]
    pub fn must_abort_waits(&self) -> bool {
        self.inner.must_abort_waits()
    }

    /// Whether this node has evidence that a caller has lost these rights, although its directory may not say so. `None` is a caller
    /// without credentials. This asks nobody.
    #[must_use]
    pub fn knows_of_revocation(&self, right: Option<Right>) -> bool {
        let Some(right) = right else { return self.inner.has_heard_of_change() };
        self.inner.groups().iter().any(|group| group.replica.blocking_read(|state| state.machine.is_fenced(right)))
    }

    /// Waits until [`Node::directory`] meets a condition.
    pub async fn await_directory(&self, is_awaited: impl Fn(&Directory) -> bool) {
        loop {
            let changed = self.inner.directory_changed.notified();
            if is_awaited(&self.directory()) {
                return;
            }
            changed.await;
        }
    }

    /// Changes who may do what. When this returns, this node and a majority of all nodes know the change. The others learn of
    /// it at the same time, or catch up before they trust their identities again.
    ///
    /// `by` is the identity that does this, if access control is on.
    ///
    /// # Errors
    /// [`willow_core::Refusal::Access`] if the change is not valid.
    pub fn change_access(
        &self,
        command: access::Command,
        by: Option<Right>,
        request_id: Option<RequestId>,
    ) -> BoxFuture<'_, Result<AccessChanged, ProposeError>> {
        Box::pin(async move {
            let inner = &self.inner;
            let is_deleted = matches!(command, access::Command::Delete { .. });
            let command = Command::from(self.for_older_log(command));
            let command = if let Some(right) = by { command.on_behalf_of(right) } else { command };
            inner.wait_for_version(command.since()).await;
            let before = self.directory();
            let changed = inner.catalogue.propose(command, request_id, Caller::default()).await?.outcome().await?;
            // A node learns that an entry is committed with the next one. So this one changes nothing, but brings the news.
            let next = machine::Command::RaiseVersion { to: LogVersion::FIRST };
            let unconfirmed = |reason: String| ProposeError::OutcomeUnknown { reason };
            let spread = async { inner.catalogue.propose(next.into(), None, Caller::default()).await?.outcome().await };
            spread.await.map_err(|error| unconfirmed(error.to_string()))?;
            inner.refresh_directory().await.map_err(|error| unconfirmed(error.to_string()))?;
            inner.spread_changes().await;
            let identity = if let Outcome::Identity(identity) = changed { Some(*identity) } else { None };
            // If the request was retried, the node that had it first may not have got this far.
            let own = identity.as_ref().map(|it| if is_deleted { it.right.deleted() } else { it.right });
            let mut lost = self.directory().lost_rights_since(&before);
            lost.retain(|right| Some(*right) != own);
            lost.splice(..0, own.filter(|right| right.epoch > 0));
            Ok(AccessChanged { identity, pending: inner.fence_all(&lost).await.into_iter().collect() })
        })
    }

    /// During an upgrade, the log cannot keep proofs by itself. Then they are those that this node knows.
    fn for_older_log(&self, command: access::Command) -> access::Command {
        let is_older = !self.inner.catalogue.has_version(Feature::AddedGrants.since());
        match command {
            access::Command::Update(update) if is_older => {
                let known = self.directory().identities().find(|it| it.name == update.name).cloned();
                access::Command::Update(known.iter().fold(update, |update, known| update.with_kept_proofs(known)))
            }
            command => command,
        }
    }

    /// Whether this request has made this change before. Then [`Node::change_access`] only replays the response.
    ///
    /// # Errors
    /// If the catalogue cannot be read.
    pub fn has_changed_access(
        &self,
        command: access::Command,
        id: RequestId,
    ) -> BoxFuture<'_, Result<bool, ReadError>> {
        let attempt = Attempt { id, command: Fingerprint::of(&command.into()) };
        Box::pin(self.inner.catalogue.read(move |machine| machine.default_space().recorded_outcome(attempt).is_some()))
    }
}

/// What a change of access control has done.
#[derive(Debug)]
pub struct AccessChanged {
    /// The identity that was created, changed or deleted.
    pub identity: Option<Identity>,
    /// Groups that could not be reached. If an identity has lost rights, a node that cannot be reached either may still use
    /// them there.
    pub pending: Vec<GroupId>,
}

impl Inner {
    /// The version of a log rises when all nodes can follow. Returns at once if a node of the cluster cannot follow this version.
    pub(super) async fn wait_for_version(&self, version: LogVersion) {
        let clock = &self.catalogue.clock;
        let deadline_ms = clock.monotonic_ms().saturating_add(LEADER_TIMEOUT_MS);
        // Every node uses the data, so its log must be ready, too.
        let is_old = || !self.catalogue.has_version(version) || !self.data.has_version(version);
        while is_old() && clock.monotonic_ms() < deadline_ms {
            // The catalogue must have the nodes first, because they all have to follow.
            self.announce().await;
            self.raise_log_versions().await;
            if self.records().iter().any(|node| !node.can_follow(version)) {
                return;
            }
            if is_old() {
                clock.sleep(VERSION_PAUSE_MS).await;
            }
        }
    }

    /// Keeps an identity from using older rights in any group. Returns the groups that did not answer in time. Their leaders
    /// do it later.
    async fn fence_everywhere(&self, right: Right) -> Vec<GroupId> {
        let (mut fenced, mut pending) = (BTreeSet::new(), Vec::new());
        // A space may leave a group before the fence is there. Then its new group is in the catalogue by now.
        loop {
            let new: Vec<_> = self.groups_with_data().await.difference(&fenced).copied().collect();
            if new.is_empty() {
                return pending;
            }
            let fencing = new.iter().map(async |id| (!self.fence_group(*id, right).await).then_some(*id));
            pending.extend(join_all(fencing).await.into_iter().flatten());
            fenced.extend(new);
        }
    }

    /// The same for many identities. If a group does not answer, the leaders do the rest, so that no caller waits for it again and again.
    async fn fence_all(&self, rights: &[Right]) -> BTreeSet<GroupId> {
        for some in rights.chunks(FENCES_AT_ONCE) {
            let fenced = join_all(some.iter().map(|right| self.fence_everywhere(*right))).await;
            let pending: BTreeSet<GroupId> = fenced.into_iter().flatten().collect();
            if !pending.is_empty() {
                return pending;
            }
        }
        BTreeSet::new()
    }

    /// Returns whether the group has finished. Many waits take many entries, and each has its own timeout.
    async fn fence_group(&self, id: GroupId, right: Right) -> bool {
        for _ in 0..FENCE_ENTRIES_MAX {
            let step = async { end_rights(self.destination(id).await?, right).await };
            match timeout(self.tasks.as_ref(), Duration::from_millis(FENCE_TIMEOUT_MS), step).await {
                Some(Ok(true)) => {}
                answer => return matches!(answer, Some(Ok(_))),
            }
        }
        false
    }

    async fn groups_with_data(&self) -> BTreeSet<GroupId> {
        // If the leader does not answer, this node may miss a group that is new. Its leader ends the rights a little later.
        let _newest = self.catalogue.confirm_read().await.is_ok();
        let listed = self.catalogue.replica.blocking_read(|state| {
            let groups = state.machine.catalogue().groups().filter(|group| group.state != GroupState::Removed);
            groups.map(|group| GroupId(group.group)).collect::<Vec<_>>()
        });
        listed.into_iter().chain([self.data.id]).collect()
    }

    /// Ends the rights that the catalogue does not have any more. Normally, the node that has changed them has done this. Otherwise, the
    /// leader of the group does, or its followers if it has not heard of the change.
    pub(super) async fn fence(&self, group: &Arc<Group>) {
        let directory = Arc::clone(&self.directory.read());
        let is_done = group.fenced_at.load(Ordering::Relaxed) == directory.state;
        if !directory.is_on || is_done || !(group.leader.is_this_node() || self.has_uninformed_leader(group)) {
            return;
        }
        let wanted = directory.fences.iter().copied();
        let missing = group.replica.blocking_read(|state| state.machine.missing_fences(wanted));
        if missing.is_empty() {
            group.fenced_at.store(directory.state, Ordering::Relaxed);
        }
        for right in missing {
            if let Err(error) = end_rights(Destination::Here(Arc::clone(group)), right).await {
                tracing::debug!(group = %group.id, %error, "could not revoke the permissions of an identity yet");
                return;
            }
        }
    }

    fn was_paused(&self) -> bool {
        let silent_ms = self.catalogue.clock.monotonic_ms().saturating_sub(self.awake_ms.load(Ordering::SeqCst));
        silent_ms >= PAUSE_MS && !bugs::is_on(Bug::PausedNodeTrustsRights)
    }

    /// Notes that this node runs. After a pause, requests may be served before the leader's next message.
    pub(super) fn note_awake(&self) {
        if self.was_paused() {
            self.catalogue.begin_contact();
            let until_ms = self.catalogue.clock.monotonic_ms().saturating_add(CATCH_UP_MS);
            self.confirmations.reconnects_until_ms.store(until_ms, Ordering::SeqCst);
        }
        self.awake_ms.store(self.catalogue.clock.monotonic_ms(), Ordering::SeqCst);
        if self.has_new_directory() {
            self.note_confirmation();
        }
        self.abort_waits_if_needed();
    }

    /// See [`Node::is_directory_expired`].
    fn note_confirmation(&self) {
        for at_ms in [&self.confirmations.last_ms, &self.confirmations.by_catalogue_ms] {
            at_ms.store(self.catalogue.clock.monotonic_ms(), Ordering::SeqCst);
        }
    }

    fn has_new_directory(&self) -> bool {
        self.catalogue.has_contact() && !self.is_directory_behind()
    }

    /// What it has stored before its start may be of any age.
    fn has_caught_up_once(&self) -> bool {
        self.confirmations.contact.load(Ordering::SeqCst) > 0
    }

    fn lacks_directory(&self) -> bool {
        self.is_directory_behind() && self.records().iter().all(|it| it.node != self.id.0)
    }

    fn is_directory_behind(&self) -> bool {
        (self.was_paused() || self.confirmations.contact.load(Ordering::SeqCst) < self.catalogue.contacts())
            && !self.catalogue.leader.is_this_node_alone()
            && !bugs::is_on(Bug::ContactConfirmsRights)
    }

    async fn refresh_directory(&self) -> Result<(), ReadError> {
        let (contact, heard) = (self.catalogue.contacts(), self.confirmations.heard.load(Ordering::SeqCst));
        self.catalogue.read(|_| ()).await?;
        self.update_directory();
        // The leader has the last word, also against a node whose replica has diverged.
        let _unless_newer = self.confirmations.heard.compare_exchange(heard, 0, Ordering::SeqCst, Ordering::SeqCst);
        self.confirmations.contact.fetch_max(contact, Ordering::SeqCst);
        self.note_confirmation();
        Ok(())
    }

    /// Catches up without waiting for a request, which may come only when the catalogue has no leader any more.
    pub(super) async fn keep_directory_current(&self) {
        let is_behind = self.confirmations.contact.load(Ordering::SeqCst) < self.catalogue.contacts();
        if is_behind
            && self.catalogue.has_contact()
            && let Err(error) = self.refresh_directory().await
        {
            tracing::debug!(%error, "could not catch up on identities yet");
        }
    }

    pub(super) fn update_directory(&self) {
        let known = self.directory.read().state;
        let changed = self.catalogue.replica.blocking_read(|state| {
            let access = state.machine.access();
            (access.state() != known).then(|| Directory::of(access))
        });
        if let Some(mut directory) = changed {
            directory.keep_uses(&self.directory.read());
            *self.directory.write() = Arc::new(directory);
            self.directory_changed.notify_waiters();
        }
    }

    /// Tells the catalogue which tokens were used here, unless it knows that.
    pub(super) async fn note_uses(&self) {
        let mut uses = self.directory.read().uses();
        if !uses.is_empty() {
            self.catalogue.replica.blocking_read(|state| state.machine.access().retain_news(&mut uses));
        }
        for uses in uses.chunks(USES) {
            let command = Command::from(access::Command::NoteUses(uses.to_vec()));
            if let Err(error) = self.catalogue.propose(command, None, Caller::default()).await {
                tracing::debug!(%error, "could not tell the catalogue which tokens were used yet");
            }
        }
    }
}

/// Ends rights of an identity in one group. Returns whether there is more to do.
async fn end_rights(group: Destination, right: Right) -> Result<bool, ProposeError> {
    let fence = machine::Command::Fence(right).into();
    let proposed = group.propose_in(SpaceNumber::DEFAULT, fence, None, Caller::default()).await?;
    Ok(matches!(proposed.outcome().await?, Outcome::Cancelled { undone: true }))
}

#[cfg(all(test, feature = "sim"))]
mod tests;
