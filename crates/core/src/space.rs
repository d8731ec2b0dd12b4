//! A space: locks, sessions, rules, counters and queues that belong together. What one space does never changes another.

mod erase;
mod fork;
pub(crate) mod journal;
pub(crate) mod partition;
pub(crate) mod placement;
mod reconcile;
pub(crate) mod retry;

use serde::{Deserialize, Serialize};
use willow_model::Revision;

use crate::{
    Command, Context, Effect, Feature, Outcome, Refusal, Reply, Request, WaiterId,
    access::{AccessControl, Fences},
    answer::{Answer, Answered, Lookup, Step},
    apps::Apps,
    catalogue::Catalogue,
    command::Initialize,
    context::{jobs::Job, timer::Timer},
    cursor::Cursors,
    dedup::{Dedup, RequestStatus},
    journal::Journal,
    limiter::{Limiter, state::rows::Rule},
    limits,
    locker::Locker,
    queue::{self, Queues, WantedSegment},
    space_list::SpaceList,
    table::{Row, Slot, Table},
};

pub use crate::ids::SpaceNumber;

/// The identity of the cluster. The first command sets it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// Its id. Zero before [`Initialize`].
    pub id: u128,
    pub(crate) secret: [u8; 32],
}

impl Cluster {
    /// Without it, an id that an application has stored would name another item on a new server.
    fn id_salt(&self) -> u64 {
        let hash = blake3::keyed_hash(&self.secret, b"item ids");
        u64::from_le_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
    }
}

/// Reads the space's progress and the number of waiting commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetSpace;

declare_read! {
    GetSpace as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Sum(None, |sum, part| {
        sum.revision = sum.revision.max(part.revision);
        sum.waiting += part.waiting;
        sum.data_bytes += part.data_bytes;
        sum.window_bytes += part.window_bytes;
        sum.restored = sum.restored.max(part.restored);
    }),
}

/// The answer to [`GetSpace`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpaceView {
    /// The latest revision.
    pub revision: Revision,
    /// Number of waiting commands.
    pub waiting: u64,
    /// The bytes of data in the items and dead letters of all its queues.
    #[serde(rename = "+13 data_bytes")]
    pub data_bytes: u64,
    /// The limit on them.
    #[serde(rename = "+13 max_bytes")]
    pub max_bytes: Option<u64>,
    /// See [`Space::window_bytes`].
    #[serde(rename = "+17 window_bytes")]
    pub window_bytes: u64,
    /// Its last restore.
    #[serde(rename = "+22 restored")]
    pub restored: Option<Restored>,
}

/// A restore of a space from a backup, or from one replica of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Restored {
    /// The revision with which the space continued.
    pub revision: Revision,
    /// The time of the space in the backup, in ms since the Unix epoch.
    pub as_of_ms: u64,
}

impl Restored {
    /// `None` if a log of this version cannot store it.
    pub(crate) fn mark(revision: Revision, as_of_ms: u64, version: crate::LogVersion) -> Option<Self> {
        version.has(Feature::RestoreMarks).then_some(Self { revision, as_of_ms })
    }
}

impl Answer for GetSpace {
    type Input<'a> = &'a Space;
    type Reply = SpaceView;
    type Progress = ();

    fn answer(&self, (): &mut (), space: &Space, lookup: Lookup<'_>) -> Answered<SpaceView> {
        let ((_, data_bytes), max_bytes) = (space.queues.size(), space.queues.max_bytes);
        let (waiting, window_bytes) = (space.waiting() as u64, space.window_bytes());
        let (revision, restored) = (lookup.revision, space.restored);
        Ok(Step::Done(SpaceView { revision, waiting, data_bytes, max_bytes, window_bytes, restored }))
    }
}

/// The replicated state of one space.
#[derive(Debug, Default)]
pub struct Space {
    pub(crate) name: Box<str>,
    pub(crate) cluster: Cluster,
    pub(crate) restored: Option<Restored>,
    pub(crate) cx: Context,
    pub(crate) dedup: Dedup,
    pub(crate) cursors: Cursors,
    pub(crate) journal: Journal,
    pub(crate) catalogue: Catalogue,
    pub(crate) space_list: SpaceList,
    pub(crate) access: AccessControl,
    /// Identities that have lost rights. Only in `default`.
    pub(crate) fences: Fences,
    /// Spaces that were detached from this machine. Only in `default`.
    pub(crate) moved_spaces: Table<MovedSpace>,
    pub(crate) locker: Locker,
    pub(crate) limiter: Limiter,
    pub(crate) queues: Queues,
    pub(crate) apps: Apps,
    /// Set in the home and in the partitions of a partitioned space.
    pub(crate) partition: Table<partition::Partition>,
    pub(crate) home: partition::home::Home,
    /// Not replicated.
    pub(crate) load: partition::load::RecentLoad,
    /// Not replicated.
    pub(crate) snapshot: SpaceSnapshot,
}

impl Space {
    /// The time of the next deadline or of the next step of a job, in ms since the Unix epoch. The node must then apply
    /// an empty batch.
    #[must_use]
    pub fn next_deadline_ms(&self) -> Option<u64> {
        let job_ms = (self.has_jobs() && !self.is_frozen()).then(|| self.cx.after(limits::JOB_EVERY_MS));
        self.cx.timers.next_ms().filter(|_| !self.is_paused()).into_iter().chain(job_ms).min()
    }

    /// When the space needs an entry of the log, if no client uses it any more. Besides its deadlines, this is the time when
    /// all of its recorded requests are old. Otherwise, an idle space would keep them for ever.
    pub(crate) fn next_due_ms(&self) -> Option<u64> {
        self.next_deadline_ms().into_iter().chain(self.dedup.all_expired_ms().filter(|_| !self.is_paused())).min()
    }

    /// Whether a job is running. It continues in the next entry.
    #[must_use]
    pub fn has_jobs(&self) -> bool {
        !self.cx.jobs.is_empty()
    }

    /// The name of the space. Empty for `default`.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The time of the space, in ms since the Unix epoch.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.cx.now_ms
    }

    /// The latest revision.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.cx.revision()
    }

    /// The members of the cluster. Empty except in group 0.
    #[must_use]
    pub fn catalogue(&self) -> &Catalogue {
        &self.catalogue
    }

    /// See [`crate::Machine::size_estimate`].
    pub(crate) fn size_estimate(&self) -> u64 {
        const ROW_BYTES: usize = 128;
        let (queue_rows, data_bytes) = self.queues.size();
        let rows = queue_rows + self.locker.len() + self.limiter.counter_count();
        data_bytes
            + self.limiter.window_bytes()
            + self.queues.finished_bytes()
            + self.queues.record_bytes()
            + (ROW_BYTES * rows + self.dedup.bytes() + self.queues.history_bytes()) as u64
    }

    /// Number of waiting commands.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.cx.callers.len()
    }

    /// The waits whose callers are there.
    pub fn waiters(&self) -> impl Iterator<Item = WaiterId> {
        self.cx.callers.here()
    }

    /// Locks and sessions, for reading.
    #[must_use]
    pub fn locker(&self) -> &Locker {
        &self.locker
    }

    /// The memory that the usage of its rate limits takes, in bytes.
    #[must_use]
    pub fn window_bytes(&self) -> u64 {
        self.limiter.window_bytes()
    }

    /// Moves the time forward to `time_ms`, and handles due deadlines in order. If the budget is used up, the time stops
    /// at the oldest remaining deadline. So no command sees an ended lease as valid.
    pub(crate) fn advance_to(&mut self, time_ms: u64) {
        self.cx.clock_ms = self.cx.clock_ms.max(time_ms);
        if self.is_paused() {
            return;
        }
        while !self.cx.work.is_spent() {
            let Some((at_ms, timer)) = self.cx.timers.pop_due(time_ms) else {
                self.cx.now_ms = self.cx.now_ms.max(time_ms);
                return;
            };
            self.cx.now_ms = self.cx.now_ms.max(at_ms);
            self.cx.work.spend(timer.cost());
            self.fire(timer);
            if matches!(timer, Timer::ItemDue(_)) && self.cx.has(Feature::BestItemFirst) {
                self.fire_items_due(at_ms);
            }
            self.follow_up();
        }
        let stalled_ms = self.cx.timers.next_ms().map_or(time_ms, |next_ms| next_ms.min(time_ms));
        self.cx.now_ms = self.cx.now_ms.max(stalled_ms);
    }

    /// Lets items that are due at the same time compete by their priorities. Half of the budget is left to deliver them.
    fn fire_items_due(&mut self, at_ms: u64) {
        let kept = self.cx.work.left() / 2;
        while self.cx.work.left() > kept
            && let Some(timer) = self.cx.timers.pop_item_due(at_ms)
        {
            self.cx.work.spend(timer.cost());
            self.fire(timer);
        }
    }

    fn fire(&mut self, timer: Timer) {
        // When a lease ends, randomness (for backoff) comes from the revision.
        self.cx.entropy = u128::from(self.cx.revision);
        if self.cx.has(Feature::DeadlinesWithoutSender) {
            (self.cx.identity, self.cx.identity_name) = (None, None);
        }
        match timer {
            Timer::Session(slot) => self.locker.session_expired(slot.row(), &mut self.cx),
            Timer::LockWait(slot) => self.locker.wait_expired(slot.row(), &mut self.cx),
            Timer::Hold(slot) => self.limiter.hold_expired(slot.row(), &mut self.cx),
            Timer::IncrementWait(slot) => self.limiter.wait_expired(slot.row(), &mut self.cx),
            Timer::ItemLease(slot) => self.queues.lease_expired(slot.row(), &mut self.limiter, &mut self.cx),
            Timer::ItemDue(slot) => self.queues.item_due(slot.row(), &mut self.limiter, &mut self.cx),
            Timer::ItemExpiry(slot) => self.queues.item_expired(slot.row(), &mut self.limiter, &mut self.cx),
            Timer::ConsumerWait(slot) => self.queues.wait_expired(slot.row(), &mut self.cx),
            Timer::CallerAway(slot) => self.stays_away(slot.row()),
            Timer::Starts(slot) => self.limiter.starts_due(slot.row(), &mut self.cx),
            Timer::Reclaimed(slot) => self.limiter.reclaimed_lapsed(slot.row(), &mut self.cx),
            Timer::Keeping(slot) => self.limiter.keeping_lapsed(slot.row(), &mut self.cx),
            Timer::FairKey(slot) => self.queues.check_fair_key(slot.row(), &mut self.cx),
            Timer::ResultWait(slot) => self.queues.result_wait_expired(slot.row(), &mut self.cx),
            Timer::PauseEnd(slot) => self.queues.end_due_pause(slot.row(), &mut self.limiter, &mut self.cx),
            Timer::FinishedItems(slot) => self.queues.expire_finished(slot.row(), &mut self.cx),
            Timer::Records(slot) => self.queues.check_records(slot.row(), &mut self.cx),
            Timer::ItemGroup(slot) => self.queues.expire_group(slot.row(), &mut self.cx),
            Timer::Worker(slot) => self.apps.expire_worker(slot.row(), &mut self.cx),
            Timer::Apps => self.reconcile_if_due(),
            Timer::Claims => self.queues.check_claims(&mut self.limiter, &mut self.cx),
        }
    }

    /// Continues one job after the other, until the budget is used up or no job is left.
    pub(crate) fn do_jobs(&mut self) {
        let holds_plan = self.has_jobs() && self.waits_for_limits();
        while !self.cx.work.is_spent()
            && !self.is_frozen()
            && let Some(job) = self.cx.jobs.next()
        {
            self.cx.entropy = u128::from(self.cx.revision);
            // A step always costs something, even if it read nothing. So this loop ends.
            self.cx.work.spend(1);
            match job {
                Job::Queue(slot) => self.queues.continue_job(slot.row(), &mut self.limiter, &mut self.cx),
                Job::LimitLine(row) => {
                    let owners = self.limiter.owners_passed_in_line(row.row(), &mut self.cx);
                    let is_cleared = !self.queues.put_owner_ahead(&owners, &mut self.limiter, &mut self.cx);
                    self.limiter.continue_line(row.row(), is_cleared, &mut self.cx);
                }
                Job::Rule(slot) => self.continue_rule(slot.row()),
                Job::Override(slot) => self.limiter.continue_override(slot.row(), &mut self.cx),
                Job::GoneBucket(row) => self.limiter.report_gone_bucket(row.row()),
                Job::LostDeliveries(slot) => {
                    self.queues.continue_returning(slot.row(), &mut self.limiter, &mut self.cx)
                }
                Job::LockLine(slot) => self.locker.line_step(slot.row(), &mut self.cx),
                Job::Session(slot) => self.locker.session_step(slot.row(), &mut self.cx),
                Job::ItemGroup(slot) => self.queues.continue_group_task(slot.row(), &mut self.limiter, &mut self.cx),
                Job::WindowSweep => self.limiter.continue_window_sweep(&mut self.cx),
                Job::Dependents => self.queues.continue_notifying(&mut self.cx),
            }
            self.follow_up();
        }
        if holds_plan && !self.waits_for_limits() {
            self.apps.plan_at(self.cx.now_ms, &mut self.cx);
        }
    }

    /// A segment that an operation or a transfer waits for.
    pub(crate) fn wanted_segment(&self) -> Option<WantedSegment> {
        let of_job =
            |job| if let Job::Queue(queue) = job { self.queues.wanted_by_operation(queue.row()) } else { None };
        if self.has_jobs() { self.cx.jobs.iter().find_map(of_job) } else { self.segment_to_split() }
    }

    /// Forgets some of the old requests.
    pub(crate) fn forget_requests(&mut self, most: usize) {
        self.dedup.expire(self.cx.now_ms, most);
    }

    /// Executes a command, unless it was executed before.
    pub(crate) fn execute(&mut self, request_id: Option<Request>, entropy: u128, command: Command) -> Reply {
        if let Some(space) = self.queues.moved_to(|| command.queue()) {
            return Err(Refusal::QueueMoved { space });
        }
        self.cx.entropy = entropy;
        self.cx.work.allow_at_least(command.reserved_rows());
        if let Command::Limit(command) = &command {
            let owners = self.limiter.owners_passed_by_command(command, &mut self.cx);
            self.queues.put_owner_ahead(&owners, &mut self.limiter, &mut self.cx);
        }
        let reply = match request_id {
            None => self.dispatch(command),
            Some(request) => match self.dedup.status(&request, self.cx.version) {
                RequestStatus::New => self.do_once(&request, command),
                RequestStatus::Waiting(waiter) => self.comes_back(waiter, command),
                RequestStatus::Answered(recorded) => match self.incomplete_map(&request, &recorded) {
                    Some(group) => self.complete_map(&request, &group, command),
                    None => self.repeat(&command, recorded),
                },
                RequestStatus::Cancelled => Err(Refusal::WaitCancelled),
                RequestStatus::IdReused => Err(Refusal::RequestIdReused),
            },
        };
        if let Ok(Outcome::Waiting(waiter)) = reply {
            self.refuse_deadlock(waiter);
        }
        self.follow_up();
        if let Ok(Outcome::Queue(queue::Outcome::MergeRefused(map))) = reply { Err(map.1.into()) } else { reply }
    }

    fn do_once(&mut self, request: &Request, command: Command) -> Reply {
        let reply = self.dispatch(command);
        // This must come before `follow_up`, which may already bring the final answer of this command.
        if let Ok(outcome) = &reply
            && Dedup::is_recorded(request, outcome)
        {
            self.dedup.record(request, outcome, self.cx.now_ms, self.cx.version);
            if matches!(outcome, Outcome::Waiting(_)) {
                self.keep_deadline(&request.id);
            }
        }
        reply
    }

    pub(crate) fn dispatch(&mut self, command: Command) -> Reply {
        if let (Some(key), Command::Queue(command)) = (self.partition_key(), &command)
            && self.cx.has(Feature::RoutedHandlers)
        {
            command.check_handlers(key)?;
        }
        let note = self.begin_note(&command);
        let reply =
            if self.is_partitioned() && command.is_definition() { self.define(command) } else { self.apply(command) };
        if let (Some(note), Ok(outcome)) = (note, &reply) {
            self.finish_note(note, outcome);
            self.apps.forget_plan();
        }
        reply
    }

    fn apply(&mut self, command: Command) -> Reply {
        if command.may_wait() {
            self.make_capacity_to_wait();
        }
        match command {
            Command::Initialize(command) => self.initialize(&command),
            // The machine handles these: see `Machine::apply`.
            Command::NewLeader | Command::Machine(_) | Command::OnBehalf(_) | Command::Routed(_) => Ok(Outcome::Done),
            Command::Partition(command) => self.apply_to_partition(*command),
            // Its note adds the entry.
            Command::AddEntry(_) => Ok(Outcome::Done),
            Command::RecordResponse(response) => Ok(Outcome::Response(response.0)),
            Command::ConfigureSpace(configure) => {
                self.queues.max_bytes = configure.max_bytes;
                Ok(Outcome::Done)
            }
            Command::CallerGone(command) => self.caller_gone(&command),
            Command::CancelRequest(command) => self.cancel_request(&command),
            Command::Lock(command) => self.locker.apply(command, &mut self.cx),
            Command::App(command) => self.apply_to_apps(command),
            Command::Erase(erase) => self.erase(&erase),
            Command::Limit(command) => {
                self.note_new_rule(&command);
                let reply = self.limiter.apply(command, &|| self.queues.claimed_items(), &mut self.cx);
                if let Some(rule) = self.limiter.new_item_scan.take() {
                    self.continue_rule(rule);
                }
                reply
            }
            Command::Queue(queue::Command::DeclareQueue(declare)) => self.declare_queue(&declare),
            Command::Queue(command) => {
                use queue::Command::{AddDueItem, Enqueue, EnqueueMap};
                if matches!(command, Enqueue(_) | EnqueueMap(_) | AddDueItem(_)) {
                    self.cx.id_salt = if self.cx.has(Feature::SaltedItemIds) { self.cluster.id_salt() } else { 0 };
                }
                self.note_queue_command(&command);
                self.queues.apply(command, &mut self.limiter, &mut self.cx)
            }
            Command::AdvanceCursor(command) => Ok(Outcome::Cursor(self.cursors.apply(command, &mut self.cx))),
            Command::Catalogue(command) => Ok(Outcome::Catalogue(self.catalogue.apply(command)?)),
            Command::SpaceList(command) => self.change_spaces(command),
            Command::Group(command) => Ok(Outcome::Group(self.change_groups(command)?)),
            Command::Access(command) => {
                let identity = self.access.apply(*command, self.cx.now_ms, self.cx.version)?;
                Ok(identity.map_or(Outcome::Done, |identity| Outcome::Identity(Box::new(identity))))
            }
        }
    }

    /// Continues to create, change or delete a rule. If it is on items that wait, the queues count them first.
    fn continue_rule(&mut self, rule: Slot<Rule>) {
        self.queues.count_waiting_items(rule, &mut self.limiter, &mut self.cx);
        self.limiter.continue_rule(rule, &mut self.cx);
    }

    /// Handles the consequences of a command or a deadline: gives available channels to waiting consumers, and records
    /// and sends the answers of waits that have ended.
    pub(crate) fn follow_up(&mut self) {
        self.queues.continue_maps(&mut self.limiter, &mut self.cx);
        self.queues.serve_consumers(&mut self.limiter, &mut self.cx);
        for (operation, items) in self.queues.take_completed_operations() {
            self.journal.complete(operation, items, self.cx.now_ms);
        }
        for (waiter, reply) in std::mem::take(&mut self.cx.resolved) {
            self.dedup.resolve(waiter, &reply, self.cx.now_ms, self.cx.version);
            self.cx.effects.push(Effect::Resolve { waiter, reply });
        }
    }

    fn initialize(&mut self, command: &Initialize) -> Reply {
        if self.cluster.id != 0 {
            return Err(Refusal::AlreadyInitialized);
        }
        self.cluster = Cluster { id: command.cluster, secret: command.secret };
        Ok(Outcome::Done)
    }
}

/// A space that was detached, and the Raft group that has it now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MovedSpace {
    pub(crate) space: SpaceNumber,
    pub(crate) group: u32,
}

impl Row for MovedSpace {
    type Key = SpaceNumber;
    fn key(&self) -> SpaceNumber {
        self.space
    }
}

/// Which snapshot a space takes part in. A space does not notice a new snapshot before it changes or is read. So a
/// snapshot starts at once, however many spaces there are.
#[derive(Debug, Default)]
pub(crate) struct SpaceSnapshot {
    pub(crate) number: u64,
    /// The header at the start of the snapshot, until it is read. If there is none, the snapshot has read this space,
    /// or is older than it.
    pub(crate) header: Option<SpaceHeader>,
}

/// The state of a space that is not in a table.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SpaceHeader {
    pub(crate) now_ms: u64,
    pub(crate) clock_ms: u64,
    pub(crate) revision: u64,
    pub(crate) last_job: Option<Job>,
    pub(crate) is_changing_leader: bool,
    pub(crate) requests_recorded: u64,
    #[serde(rename = "+13 max_bytes")]
    pub(crate) max_bytes: Option<u64>,
    #[serde(rename = "+22 restored")]
    pub(crate) restored: Option<Restored>,
}

impl SpaceHeader {
    /// The header of a space of a backup that continues with `revision`, in a log of this version.
    pub(crate) fn after_restore(self, revision: Revision, version: crate::LogVersion) -> Self {
        Self { revision: revision.0, restored: Restored::mark(revision, self.now_ms, version), ..self }
    }
}
