//! The machine on this node, and what happens after each entry.
//!
//! An apply waits only for the lock of the machine. Reads and snapshots hold it for a short time. Callers get their
//! answers directly from here.

mod recent_payloads;
pub(crate) mod snapshot_policy;
pub(crate) mod watched_items;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use willow_core::detach::Detached;
use willow_core::effect::Audit;
use willow_core::machine::OtherSpace;
use willow_core::{Applied, Batch, Command, Effect, Envelope, LogVersion, Machine, Outcome, Refusal, SpaceNumber};
use willow_model::bugs::{self, Bug};

use crate::payloads::Payloads;
use crate::record::{EntryId, Members, RecordError};
use crate::replica::recent_payloads::RecentPayloads;
use crate::replica::snapshot_policy::SnapshotPolicy;
use crate::replica::watched_items::WatchedItems;
use crate::runtime::clock::LogClock;
use crate::runtime::shared_state::SharedState;
use crate::status::stats::{self, Counters};
use crate::write::command_answer::AnswerSender;
use crate::write::pending_batch::Proposal;
use crate::write::timer::Timer;
use crate::write::waiting_callers::WaitingCallers;
use crate::{Config, GroupId, ProposeError};

/// The state after one entry of the log. A snapshot contains exactly this.
#[derive(Debug)]
pub(crate) struct State {
    pub(crate) machine: Machine,
    /// The last entry that was applied.
    pub(crate) applied: Option<EntryId>,
    /// The entry that set `members`.
    pub(crate) members_at: Option<EntryId>,
    pub(crate) members: Members,
    /// Groups that begin with a space of this one, as long as the catalogue does not know that they have a leader. Until
    /// then, no snapshot is written: the space may only be in the log. Not part of a snapshot.
    pub(crate) founding: BTreeSet<GroupId>,
    /// The data of the machine was dropped, to free memory for a snapshot: see [`Replica::unload`].
    pub(crate) is_unloaded: bool,
}

impl Default for State {
    fn default() -> Self {
        Self {
            machine: Machine::new(LogVersion::FIRST),
            applied: None,
            members_at: None,
            members: Members::default(),
            founding: BTreeSet::new(),
            is_unloaded: false,
        }
    }
}

/// What a new group begins with.
pub(crate) struct NewGroup {
    pub(crate) data: Detached,
    pub(crate) members: Members,
}

impl State {
    /// The first members of a group that would begin now: the voters of this one.
    pub(crate) fn founders(&self) -> Members {
        Members::founders(self.members.configs.last().cloned().unwrap_or_default())
    }

    /// The groups that begin with what the last entry has detached.
    fn detached_groups(&mut self) -> Vec<NewGroup> {
        if !self.machine.has_detached() {
            return Vec::new();
        }
        let groups = self.machine.take_detached().into_iter();
        let groups: Vec<_> = groups.map(|data| NewGroup { data, members: self.founders() }).collect();
        self.founding.extend(groups.iter().map(|group| GroupId(group.data.group())));
        groups
    }
}

/// Jobs and searches read rows. This many rows take about as long as one command, also when the log is applied again
/// after a restart.
const ROWS_PER_COMMAND: u64 = 100;

/// Called after the first entry of a new leader was applied, with the id of this entry.
pub(crate) type NewTerm = Box<dyn Fn(EntryId) + Send>;

/// One group's state on this node.
pub(crate) struct Replica {
    group: GroupId,
    state: SharedState<State>,
    pub(crate) waiting_callers: Arc<WaitingCallers>,
    pub(crate) timer: Arc<Timer>,
    pub(crate) stats: Arc<Counters>,
    pub(crate) clock: Arc<LogClock>,
    pub(crate) policy: SnapshotPolicy,
    pub(crate) payloads: Arc<Payloads>,
    pub(crate) recent_payloads: RecentPayloads,
    /// The newest version of the log that this node can follow.
    log_version: LogVersion,
    /// The version of the log, so that callers need not wait for the machine.
    version: AtomicU32,
    /// Tasks that wait until an entry is applied, by its index.
    waiting_for_index: Mutex<BTreeMap<u64, Vec<oneshot::Sender<()>>>>,
    /// Called for each new leader.
    new_term: Mutex<Option<NewTerm>>,
    /// Notified after each change of the state.
    pub(crate) changed: Notify,
    /// Wakes reads that wait for changes of locks or items.
    pub(crate) followed: Notify,
    pub(crate) watched: WatchedItems,
    /// Wakes the task that writes snapshots. It checks whether one is still due.
    pub(crate) snapshot_due: Notify,
    /// A snapshot is needed, whatever the size of the log is.
    is_snapshot_requested: AtomicBool,
    /// False while the node applies entries from before its start. Their metrics and audit messages were reported
    /// already.
    is_live: AtomicBool,
    /// A snapshot has replaced an unloaded machine.
    reloaded: Notify,
    /// The machine was unloaded, and the snapshot could not be read.
    is_lost: AtomicBool,
    /// Whether the machine has removed spaces that have to be dropped.
    has_removed_spaces: AtomicBool,
    /// Groups that have to begin.
    new_groups: Mutex<Vec<NewGroup>>,
    /// Notified when there is another one.
    pub(crate) has_new_groups: Notify,
}

impl Replica {
    pub(crate) fn new(
        group: GroupId,
        config: &Config,
        waiting_callers: Arc<WaitingCallers>,
        clock: Arc<LogClock>,
        stats: Arc<Counters>,
        payloads: Arc<Payloads>,
    ) -> Self {
        Self {
            group,
            state: SharedState::default(),
            waiting_callers,
            timer: Arc::new(Timer::new()),
            stats,
            clock,
            policy: SnapshotPolicy { log_bytes: config.snapshot_log_bytes, commands: config.snapshot_commands },
            recent_payloads: RecentPayloads::new(payloads.store.clone()),
            payloads,
            log_version: config.log_version,
            version: AtomicU32::new(LogVersion::FIRST.0),
            waiting_for_index: Mutex::default(),
            new_term: Mutex::default(),
            changed: Notify::new(),
            followed: Notify::new(),
            watched: WatchedItems::default(),
            snapshot_due: Notify::new(),
            is_snapshot_requested: AtomicBool::new(false),
            is_live: AtomicBool::new(false),
            reloaded: Notify::new(),
            is_lost: AtomicBool::new(false),
            has_removed_spaces: AtomicBool::new(false),
            new_groups: Mutex::default(),
            has_new_groups: Notify::new(),
        }
    }

    /// Reports metrics and audit messages from now on, because only new entries follow.
    pub(crate) fn go_live(&self) {
        self.is_live.store(true, Ordering::Relaxed);
    }

    fn is_live(&self) -> bool {
        self.is_live.load(Ordering::Relaxed)
    }

    /// Reads the state between two applies. The closure must be short, because the next apply waits for it.
    pub(crate) async fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        self.state.read(read).await
    }

    /// Like [`Replica::read`], for clients. It waits while the machine is unloaded.
    pub(crate) async fn read_data<T>(&self, read: impl FnOnce(&Machine) -> T) -> T {
        let mut read = Some(read);
        loop {
            let reloaded = self.reloaded.notified();
            let tried = self.read(|state| read.take_if(|_| !state.is_unloaded).map(|read| read(&state.machine)));
            if let Some(found) = tried.await {
                return found;
            }
            reloaded.await;
        }
    }

    /// Like [`Replica::read`], but blocks the thread while an entry is applied. Only for small reads.
    pub(crate) fn blocking_read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.state.blocking_read())
    }

    /// For snapshots, which mark what they have read. This must not change replicated data.
    pub(crate) fn blocking_write<T>(&self, work: impl FnOnce(&mut State) -> T) -> T {
        work(&mut self.state.blocking_write())
    }

    /// The version of the log, as of the last entry that was applied.
    pub(crate) fn version(&self) -> LogVersion {
        LogVersion(self.version.load(Ordering::Relaxed))
    }

    /// Calls `on_new_term` from now on.
    pub(crate) fn on_new_term(&self, on_new_term: NewTerm) {
        *self.new_term.lock() = Some(on_new_term);
    }

    /// Drops the data of the machine, so that the node does not hold it beside that of a snapshot. [`Replica::install`] or
    /// [`Replica::lose`] must follow. Blocks the thread.
    pub(crate) fn unload(&self) {
        let data = self.blocking_write(|state| {
            state.is_unloaded = true;
            state.founding.clear();
            state.machine.unload()
        });
        drop(data);
    }

    /// No snapshot replaces the unloaded machine. Consensus stops then, until the node is restarted.
    pub(crate) fn lose(&self) {
        self.is_lost.store(true, Ordering::Relaxed);
    }

    /// See [`Replica::lose`].
    pub(crate) fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Relaxed)
    }

    /// Replaces the state by a restored one.
    pub(crate) fn install(&self, mut state: State) {
        let next_ms = state.machine.next_deadline_ms();
        let time_ms = state.machine.now_ms();
        let index = state.applied.map_or(0, |id| id.index);
        state.machine.restored_at(self.group.0, index);
        self.version.store(state.machine.version().0, Ordering::Relaxed);
        // The old state is dropped after the lock is released.
        let _old = {
            let mut current = self.state.blocking_write();
            self.recent_payloads.begin_snapshot();
            std::mem::replace(&mut *current, state)
        };
        self.recent_payloads.snapshot_written();
        self.payloads.note_new_references();
        self.reloaded.notify_waiters();
        if time_ms > 0 {
            self.clock.observe(index, time_ms);
        }
        self.followed.notify_waiters();
        self.set_applied_index(index);
        self.timer.set(next_ms);
    }

    /// Applies the first entry of a new leader. It has no commands. Returns whether it is done. If not, it must be
    /// applied again; others can use the machine in between.
    pub(crate) fn apply_blank(&self, id: EntryId) -> bool {
        // It is unknown which callers are left. The time of the machine has not gone on since the last leader.
        let envelope =
            Envelope { space: SpaceNumber::DEFAULT, request_id: None, entropy: 0, command: Command::NewLeader };
        let (applied, next_ms, is_done) = {
            let mut state = self.state.blocking_write();
            state.applied = Some(id);
            state.machine.begin_entry(self.group.0, id.index);
            let applied = state.machine.apply(Batch { time_ms: 0, envelopes: vec![envelope] });
            self.recent_payloads.put(&applied.effects);
            (applied, state.machine.next_deadline_ms(), !state.machine.is_changing_leader())
        };
        self.followed.notify_waiters();
        self.answer_callers(Vec::new(), applied);
        self.timer.set(next_ms);
        if is_done {
            if let Some(on_new_term) = &*self.new_term.lock() {
                on_new_term(id);
            }
            self.set_applied_index(id.index);
        }
        is_done
    }

    /// Applies a change of members.
    pub(crate) fn apply_members(&self, id: EntryId, members: Members) {
        {
            let mut state = self.state.blocking_write();
            state.applied = Some(id);
            state.members_at = Some(id);
            state.members = members;
        }
        self.set_applied_index(id.index);
    }

    /// Waits until the entry at `index` is applied.
    pub(crate) async fn wait_applied(&self, index: u64) {
        let reached = {
            let mut waiting = self.waiting_for_index.lock();
            if stats::load(&self.stats.applied_index) >= index {
                return;
            }
            let (sender, reached) = oneshot::channel();
            waiting.entry(index).or_default().push(sender);
            reached
        };
        // The sender is dropped only with this replica.
        let _reached = reached.await;
    }

    /// All entries up to `index` are applied.
    fn set_applied_index(&self, index: u64) {
        self.stats.applied_index.store(index, Ordering::Relaxed);
        self.changed.notify_one();
        let mut waiting = self.waiting_for_index.lock();
        if waiting.first_key_value().is_none_or(|(first, _)| *first > index) {
            return;
        }
        let later = waiting.split_off(&index.saturating_add(1));
        let reached = std::mem::replace(&mut *waiting, later);
        drop(waiting);
        for sender in reached.into_values().flatten() {
            let _gone = sender.send(());
        }
    }

    /// Applies a batch and answers its callers. Returns whether a leader waits for a digest of the state after it.
    pub(crate) async fn apply_batch(&self, id: EntryId, proposal: &Proposal) -> Result<bool, RecordError> {
        self.payloads.wait_for_capacity().await;
        let started = Instant::now();
        let is_own = proposal.is_own();
        let (batch, callers) = proposal.take()?;
        if !is_own {
            self.log_version.check(&batch)?;
            self.clock.observe(id.index, batch.time_ms);
        }
        let commands = stats::count(batch.envelopes.len());
        let (mut is_digest_due, mut has_payloads) = (false, false);
        let apply = |state: &mut State| {
            state.applied = Some(id);
            state.machine.begin_entry(self.group.0, id.index);
            let applied = state.machine.apply(batch);
            has_payloads = self.recent_payloads.put(&applied.effects);
            self.version.store(state.machine.version().0, Ordering::Relaxed);
            if state.machine.take_has_changes() {
                self.followed.notify_waiters();
                self.watched.wake(&mut state.machine);
            }
            is_digest_due = state.machine.is_digest_due();
            let has_removed = state.machine.has_removed();
            let new_groups = state.detached_groups();
            (applied, state.machine.next_deadline_ms(), state.machine.take_rows_done(), has_removed, new_groups)
        };
        let (applied, next_ms, rows, has_removed, new_groups) = self.state.write(apply).await;
        if has_removed {
            self.has_removed_spaces.store(true, Ordering::Relaxed);
        }
        self.answer_callers(callers, applied);
        if has_payloads {
            self.payloads.flush_soon();
        }
        if !new_groups.is_empty() {
            self.new_groups.lock().extend(new_groups);
            self.has_new_groups.notify_one();
        }
        self.timer.set(next_ms);
        self.count_log(id, commands + rows / ROWS_PER_COMMAND, stats::count(proposal.encoded().len()));
        if self.is_live() {
            self.stats.commands.fetch_add(commands, Ordering::Relaxed);
            self.stats.batch_commands.observe(commands);
            self.stats.apply_us.observe_us(started.elapsed());
        }
        Ok(is_digest_due && self.is_live())
    }

    /// Answers the callers of a batch, then handles its effects. A wait may begin and end in the same batch. So each
    /// waiting caller must be registered before the effects are handled.
    fn answer_callers(&self, callers: Vec<Option<AnswerSender>>, applied: Applied) {
        let Applied { replies, effects } = applied;
        for (caller, reply) in callers.into_iter().zip(replies) {
            let Some(caller) = caller else { continue };
            match reply {
                Ok(Outcome::Waiting(wait)) => match self.waiting_callers.register(wait) {
                    Some(handle) => caller.waits(handle),
                    None => caller.fail(ProposeError::ShuttingDown),
                },
                reply => caller.reply(reply),
            }
        }
        for effect in effects {
            match effect {
                Effect::Resolve { waiter, reply } => self.waiting_callers.resolve(waiter, reply),
                Effect::Audit(audit) => self.audit(&audit),
                Effect::StorePayload(..) => {}
                Effect::DeadLettersDiscarded { queue, count } => tracing::warn!(
                    %queue,
                    count,
                    "retention has discarded dead letters; redrive them sooner, or raise keep_records_ms or max_record_bytes"
                ),
            }
        }
    }

    /// The spaces that were removed. They must be given to [`Replica::drop_spaces`].
    pub(crate) fn take_removed_spaces(&self) -> Vec<Box<OtherSpace>> {
        if !self.has_removed_spaces.swap(false, Ordering::Relaxed) {
            return Vec::new();
        }
        self.blocking_write(|state| state.machine.take_removed())
    }

    /// Sends the callers that wait in removed spaces away, and drops the spaces. This may take long, and blocks the
    /// thread.
    pub(crate) fn drop_spaces(&self, removed: Vec<Box<OtherSpace>>) {
        for waiter in removed.iter().flat_map(|other| other.space().waiters()) {
            self.waiting_callers.resolve(waiter, Err(Refusal::NoSuchSpace));
        }
    }

    /// The groups that have to begin. The callers that wait in their spaces are sent on to them.
    pub(crate) fn take_new_groups(&self) -> Vec<NewGroup> {
        let groups = std::mem::take(&mut *self.new_groups.lock());
        for NewGroup { data, .. } in &groups {
            // The machine itself sends the consumers of a queue on.
            let Detached::Space(space) = data else { continue };
            for waiter in space.waiters().filter(|_| !bugs::is_on(Bug::WaitsLeftBehind)) {
                self.waiting_callers.resolve(waiter, Err(Refusal::SpaceMoved { group: space.group }));
            }
        }
        groups
    }

    fn audit(&self, audit: &Audit) {
        if self.is_live() {
            tracing::info!(
                target: "willow::audit",
                action = audit.action,
                resource = %audit.resource,
                by = audit.by.as_deref(),
                reason = audit.reason.as_deref(),
                time_ms = audit.time_ms,
                "audit"
            );
        }
    }

    fn count_log(&self, id: EntryId, commands: u64, bytes: u64) {
        self.set_applied_index(id.index);
        self.stats.log_commands.fetch_add(commands, Ordering::Relaxed);
        self.stats.log_bytes.fetch_add(bytes, Ordering::Relaxed);
        if self.is_log_long() {
            self.snapshot_due.notify_one();
        }
    }

    fn is_log_long(&self) -> bool {
        let Counters { log_bytes, log_commands, snapshot_bytes, .. } = &*self.stats;
        self.policy.is_due_after(stats::load(log_bytes), stats::load(log_commands), stats::load(snapshot_bytes))
    }

    /// Lets a snapshot be written soon.
    pub(crate) fn request_snapshot(&self) {
        self.is_snapshot_requested.store(true, Ordering::Relaxed);
        self.snapshot_due.notify_one();
    }

    /// Whether a snapshot was requested, or the log is long enough for one.
    pub(crate) fn take_is_snapshot_due(&self) -> bool {
        self.is_snapshot_requested.swap(false, Ordering::Relaxed) || self.is_log_long()
    }
}

impl std::fmt::Debug for Replica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Replica").finish_non_exhaustive()
    }
}
