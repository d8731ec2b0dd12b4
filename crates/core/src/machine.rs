//! The machine: the complete replicated state of one Raft group. It contains spaces. Only [`Machine::apply`] changes it.
//!
//! ```text
//!  entry ─► its time, its commands
//!              │
//!              ├─► the spaces that have commands here, or a deadline that is due
//!              │       each: deadlines ─► jobs ─► its commands          (`space`)
//!              └─► all other spaces are not touched
//! ```

pub(crate) mod changes;
pub mod detach;
pub(crate) mod fence;
mod records;
pub(crate) mod schedules;
pub mod snapshot;
mod wall_clock;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound::{Excluded, Unbounded},
};

use willow_model::{
    Revision,
    bugs::{self, Bug},
};

use crate::{
    Batch, Effect, Envelope, Feature, LogVersion, Outcome, Refusal, Reply, Space, SpaceNumber,
    access::AccessControl,
    catalogue::{self, Catalogue},
    context::{Shared, changes::Changes},
    limits,
    locker::Locker,
    machine::detach::{
        Detached,
        mirror::{Tape, Turn},
    },
    space::Cluster,
    space_list::SpaceList,
};

pub use crate::command::machine::{AddSpace, Command};

/// The results of applying a batch.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Applied {
    /// One reply per envelope, in order.
    pub replies: Vec<Reply>,
    /// Tasks for the server.
    pub effects: Vec<Effect>,
}

/// The replicated state of one Raft group.
///
/// It has no `Default`, so that no test or benchmark runs at an old log version without saying so.
#[derive(Debug)]
pub struct Machine {
    /// What all spaces share.
    pub(crate) shared: Shared,
    /// The space `default`. Nearly all clients use only this one, so it needs no lookup.
    pub(crate) default: Space,
    pub(crate) others: BTreeMap<SpaceNumber, Box<OtherSpace>>,
    /// The next deadline of each other space. Derived.
    pub(crate) due: BTreeSet<(u64, SpaceNumber)>,
    /// A new leader has started. The waits of the spaces from this one on are not set aside yet.
    pub(crate) changing_leader: Option<SpaceNumber>,
    /// The highest revision of all spaces that were removed.
    pub(crate) removed_revision: Revision,
    /// Not replicated, like all below.
    pub(crate) snapshots: snapshot::Progress,
    /// What has changed lately.
    pub(crate) changes: Changes,
    /// Removed spaces that the node has to drop.
    pub(crate) removed: Vec<Box<OtherSpace>>,
    /// Spaces whose groups have to start.
    pub(crate) detached: Vec<Detached>,
    /// Records the work of a space that has a mirror.
    pub(crate) tape: Option<Tape>,
    /// The last entry had a [`Command::Digest`].
    pub(crate) is_digest_due: bool,
}

/// A space other than `default`.
#[derive(Debug, Default)]
pub struct OtherSpace {
    pub(crate) space: Space,
    /// Its entry in [`Machine::due`].
    pub(crate) due_ms: Option<u64>,
}

impl OtherSpace {
    /// The space.
    #[must_use]
    pub fn space(&self) -> &Space {
        &self.space
    }
}

impl Machine {
    /// An empty machine. One that applies a log from its first entry must start at [`LogVersion::FIRST`].
    #[must_use]
    pub fn new(version: LogVersion) -> Self {
        Self {
            shared: Shared { version, ..Shared::default() },
            default: Space::default(),
            others: BTreeMap::new(),
            due: BTreeSet::new(),
            changing_leader: None,
            removed_revision: Revision::default(),
            snapshots: snapshot::Progress::default(),
            changes: Changes::default(),
            removed: Vec::new(),
            detached: Vec::new(),
            tape: None,
            is_digest_due: false,
        }
    }

    /// Applies a log entry. First handles deadlines, then continues jobs, then executes the commands in order.
    pub fn apply(&mut self, batch: Batch) -> Applied {
        self.is_digest_due = false;
        if let [Envelope { command: crate::Command::NewLeader, .. }] = &*batch.envelopes {
            self.new_leader();
            self.changes.is_partial = self.is_changing_leader();
            return Applied { replies: vec![Ok(Outcome::Done)], effects: std::mem::take(&mut self.shared.effects) };
        }
        self.finish_leader_change();
        self.changes.is_partial = false;
        let Batch { time_ms, envelopes } = batch;
        let turns = self.turns(time_ms, &envelopes);
        self.handle_deadlines(time_ms, &turns);
        self.do_jobs(&turns);
        self.shared.work.allow(limits::COMMAND_ROWS);
        let replies = envelopes.into_iter().map(|envelope| self.execute(envelope, time_ms)).collect();
        self.bound_requests();
        self.bound_histories();
        Applied { replies, effects: std::mem::take(&mut self.shared.effects) }
    }

    /// The spaces that the entry touches, each with the number of its commands. `default` is always the last one, and so
    /// gets what the others leave of a budget.
    fn turns(&self, time_ms: u64, envelopes: &[Envelope]) -> Vec<(SpaceNumber, usize)> {
        let is_other = |space: &SpaceNumber| *space != SpaceNumber::DEFAULT;
        let named = envelopes.iter().map(|envelope| envelope.space).filter(is_other);
        let mut spaces: Vec<SpaceNumber> = named.collect();
        let of_default = envelopes.len() - spaces.len();
        let due = self.due.iter().take_while(|(at_ms, _)| *at_ms <= time_ms);
        spaces.extend(due.take(limits::SPACES_DUE).map(|(_, space)| *space));
        spaces.sort_unstable();
        let mut turns: Vec<(SpaceNumber, usize)> = Vec::with_capacity(spaces.len() + 1);
        for space in spaces {
            match turns.last_mut() {
                Some((last, commands)) if *last == space => *commands += 1,
                _ => turns.push((space, 1)),
            }
        }
        turns.push((SpaceNumber::DEFAULT, of_default));
        turns
    }

    fn handle_deadlines(&mut self, time_ms: u64, turns: &[(SpaceNumber, usize)]) {
        self.shared.work.allow(limits::DEADLINE_ROWS);
        let forgotten = limits::REQUESTS_FORGOTTEN / turns.len();
        self.in_turns(turns, move |space, commands| {
            space.advance_to(time_ms);
            // Each command adds at most one request. So this keeps up with them.
            space.forget_requests(forgotten + 2 * commands);
        });
    }

    fn do_jobs(&mut self, turns: &[(SpaceNumber, usize)]) {
        self.shared.work.allow(limits::JOB_ROWS);
        self.in_turns(turns, |space, _| space.do_jobs());
    }

    /// Each space has a limit for its recorded requests. This is the one for all spaces together.
    fn bound_requests(&mut self) {
        while self.shared.request_bytes > limits::REQUEST_BYTES {
            let number = self.space_with_most(|space| space.dedup.bytes());
            self.in_space(number, |space| space.dedup.free(limits::REQUEST_BYTES_FREED, space.cx.version));
        }
    }

    /// Each queue has a limit for its history. This is the one for all queues together.
    fn bound_histories(&mut self) {
        while self.shared.history_bytes > limits::HISTORY_BYTES {
            let number = self.space_with_most(|space| space.queues.history_bytes());
            self.in_space(number, |space| space.queues.free_history(limits::HISTORY_BYTES_FREED));
        }
    }

    fn space_with_most(&self, bytes: impl Fn(&Space) -> usize) -> SpaceNumber {
        let others = self.others.iter().map(|(number, other)| (bytes(&other.space), *number));
        let most = others.chain([(bytes(&self.default), SpaceNumber::DEFAULT)]).max();
        most.map_or(SpaceNumber::DEFAULT, |(_, number)| number)
    }

    /// Each space gets an equal share of what is left of the budget, but always enough for one step.
    fn in_turns(
        &mut self,
        turns: &[(SpaceNumber, usize)],
        work: impl Fn(&mut Space, usize) + Copy + Send + Sync + 'static,
    ) {
        for (number, (space, commands)) in turns.iter().copied().enumerate() {
            let share = self.shared.work.left().div_ceil(turns.len() - number).max(1);
            let aside = self.shared.work.set_aside_but(share);
            self.shared.work.allow_at_least(1);
            self.in_space(space, move |space| work(space, commands));
            self.shared.work.give_back(aside);
        }
    }

    /// Lets a space work. `None` if there is no such space. Nothing else may change its locks, limits or queues, because its mirror
    /// repeats exactly these turns.
    pub(crate) fn in_space<T>(&mut self, number: SpaceNumber, work: impl Turn<T>) -> Option<T> {
        if let Some(tape) = self.tape.as_mut().filter(|tape| tape.space == number) {
            tape.record(&self.shared, work.clone());
            self.tape.take_if(|tape| tape.is_full());
        }
        if number == SpaceNumber::DEFAULT {
            self.snapshots.before_change(&mut self.default);
            let done = self.default.work_with(&mut self.shared, work);
            self.changes.take_from(number, self.default.locker.changes(), self.default.queues.changes());
            return Some(done);
        }
        let other = self.others.get_mut(&number)?;
        self.snapshots.before_change(&mut other.space);
        let done = other.space.work_with(&mut self.shared, work);
        self.changes.take_from(number, other.space.locker.changes(), other.space.queues.changes());
        self.changes.has_new |= other.space.limiter.may_need_loans();
        let due_ms = other.space.next_due_ms();
        let was_ms = std::mem::replace(&mut other.due_ms, due_ms);
        if was_ms != due_ms {
            was_ms.map(|at_ms| self.due.remove(&(at_ms, number)));
            due_ms.map(|at_ms| self.due.insert((at_ms, number)));
        }
        Some(done)
    }

    fn raise_version(&mut self, to: LogVersion) {
        let plans_differ = to.has(Feature::LastingLimits) && !self.shared.version.has(Feature::LastingLimits);
        self.shared.version = self.shared.version.max(to);
        if plans_differ {
            let all = self
                .others
                .iter()
                .map(|(number, other)| (*number, &other.space))
                .chain([(SpaceNumber::DEFAULT, &self.default)]);
            for number in Vec::from_iter(all.filter(|(_, space)| !space.apps.is_empty()).map(|(number, _)| number)) {
                self.in_space(number, |space: &mut Space| space.apps.plan_after_upgrade(&space.queues, &mut space.cx));
            }
        }
    }

    fn execute(&mut self, envelope: Envelope, time_ms: u64) -> Reply {
        let Envelope { space, request_id, entropy, command } = envelope;
        let identity = command.identity();
        let (command, route) = match command {
            crate::Command::Routed(routed) => (routed.command, Some(routed.route)),
            command => (command, None),
        };
        // Reads that wait in a partition must notice that it pauses.
        self.changes.has_new |= matches!(command, crate::Command::Partition(_));
        let (command, name) = match command {
            crate::Command::OnBehalf(on_behalf) => {
                if self.default.fences.refuses(on_behalf.right) || !self.default.access.is_current(on_behalf.right) {
                    return Err(Refusal::RightsChanged);
                }
                (on_behalf.command, on_behalf.name)
            }
            command => (command, None),
        };
        match &command {
            crate::Command::Machine(command) => return self.change(command, time_ms),
            crate::Command::Catalogue(command) => self.check_version(command)?,
            _ => {}
        }
        if let Some(tape) = self.tape.as_mut().filter(|tape| tape.space == space) {
            tape.count_bytes(&command);
        }
        let executed = self.in_space(space, move |space| {
            (space.cx.identity, space.cx.identity_name) = (identity, name);
            if route.is_some() || space.is_partitioned() {
                return space.execute_routed(route, request_id, entropy, command);
            }
            space.execute(request_id, entropy, command)
        });
        executed.unwrap_or_else(|| Err(self.missing(space)))
    }

    fn change(&mut self, command: &Command, time_ms: u64) -> Reply {
        match command {
            Command::RaiseVersion { to } => {
                if self.catalogue().nodes().any(|node| !node.can_follow(*to)) && !bugs::is_on(Bug::VersionRaisedEarly) {
                    return Err(Refusal::NodeTooOld { version: *to });
                }
                self.raise_version(*to);
                Ok(Outcome::Done)
            }
            Command::AddSpace(add) => {
                self.add_space(add, time_ms);
                Ok(Outcome::Done)
            }
            Command::RemoveSpace { space } => {
                if let Some(group) = self.moved_to(*space) {
                    return Err(Refusal::SpaceMoved { group });
                }
                self.remove_space(*space);
                Ok(Outcome::SpaceRemoved { revision: self.removed_revision })
            }
            Command::DetachSpace { space, group } => self.detach_space(*space, *group),
            Command::DetachQueue(detach) => self.detach_queue(detach, Self::begin_row_copy),
            Command::ForkQueue(detach) => self.detach_queue(detach, Self::begin_fork),
            &Command::ReleaseDueItems { space, wall_ms } => self.release_due_items(space, wall_ms),
            Command::Fence(right) => self.fence(*right),
            Command::Digest => {
                self.is_digest_due = true;
                Ok(Outcome::Done)
            }
            &Command::FreeQueueName { space, queue, moved_to, after } => {
                let free = move |space: &mut Space| space.free_queue_name(queue, moved_to, after);
                self.in_space(space, free).ok_or_else(|| self.missing(space))?;
                Ok(Outcome::Done)
            }
        }
    }

    /// A node that cannot follow this log must not join.
    fn check_version(&self, command: &catalogue::Command) -> Result<(), Refusal> {
        match command {
            catalogue::Command::Add(add) if add.facts.log_version < self.shared.version => {
                Err(catalogue::Error::TooOld { version: self.shared.version }.into())
            }
            _ => Ok(()),
        }
    }

    fn add_space(&mut self, add: &AddSpace, time_ms: u64) {
        let AddSpace { space: number, name, after } = add;
        let has_moved = self.moved_to(*number).is_some() && !bugs::is_on(Bug::MovedSpaceCreatedAgain);
        let is_known = self.others.contains_key(number) || has_moved;
        if *number == SpaceNumber::DEFAULT || is_known {
            return;
        }
        let mut space =
            Space { name: name.clone(), cluster: self.default.cluster.of_space(*number), ..Space::default() };
        // A late retry of this command may come after the space was removed. Its old tokens must not return either.
        let after = if bugs::is_on(Bug::DeletedRevisionIgnored) { Revision(0) } else { *after };
        space.cx.revision = after.max(self.removed_revision).0;
        self.snapshots.leave_out(&mut space);
        self.others.insert(*number, Box::new(OtherSpace { space, due_ms: None }));
        self.in_space(*number, move |space| space.advance_to(time_ms));
    }

    fn remove_space(&mut self, number: SpaceNumber) {
        let Some(other) = self.take_out(number) else { return };
        self.removed_revision = self.removed_revision.max(other.space.revision());
        // Dropping a large space takes long, so the node does this. A snapshot may still need it, too.
        self.removed.extend(self.snapshots.keep(number, other));
    }

    pub(crate) fn take_out(&mut self, number: SpaceNumber) -> Option<Box<OtherSpace>> {
        let other = self.others.remove(&number)?;
        self.tape.take_if(|tape| tape.space == number);
        self.shared.request_bytes -= other.space.dedup.bytes();
        self.shared.history_bytes -= other.space.queues.history_bytes();
        if let Some(due_ms) = other.due_ms {
            self.due.remove(&(due_ms, number));
        }
        Some(other)
    }

    /// Changes what the machine stores in the space `default`.
    pub(crate) fn change_default<T>(&mut self, change: impl FnOnce(&mut Space) -> T) -> T {
        self.snapshots.before_change(&mut self.default);
        change(&mut self.default)
    }

    /// Roughly the size of a snapshot, in bytes. Only the ratio of two estimates means much. This looks at every space.
    #[must_use]
    pub fn size_estimate(&self) -> u64 {
        self.default.size_estimate() + self.others.values().map(|other| other.space.size_estimate()).sum::<u64>()
    }

    /// Whether [`Machine::take_removed`] would return something.
    #[must_use]
    pub fn has_removed(&self) -> bool {
        !self.removed.is_empty()
    }

    /// Returns removed spaces. The node must drop them where this delays no request, after it has sent their waiting callers
    /// away: see [`Space::waiters`].
    pub fn take_removed(&mut self) -> Vec<Box<OtherSpace>> {
        std::mem::take(&mut self.removed)
    }

    /// Whether waits from before the current leader are still being set aside. Another [`crate::Command::NewLeader`]
    /// continues this.
    #[must_use]
    pub fn is_changing_leader(&self) -> bool {
        self.changing_leader.is_some()
    }

    /// Sets aside some of the waits in all spaces, because a new leader does not know which callers are still there.
    /// Nothing else happens until this is complete.
    fn new_leader(&mut self) {
        self.shared.work.allow(limits::JOB_ROWS);
        let mut next = Some(self.changing_leader.unwrap_or(SpaceNumber::DEFAULT));
        while let Some(space) = next {
            self.changing_leader = next;
            if self.shared.work.is_spent() || self.in_space(space, Space::new_leader) == Some(false) {
                return;
            }
            self.shared.work.spend(1);
            next = self.others.range((Excluded(space), Unbounded)).next().map(|(space, _)| *space);
        }
        self.changing_leader = None;
    }

    /// Completes the change of the leader. Normally this has nothing to do; see `willow-node` for the exception.
    fn finish_leader_change(&mut self) {
        while self.is_changing_leader() {
            self.new_leader();
        }
    }

    /// The time of the next deadline or of the next step of a job, in ms since the Unix epoch. The node must then apply
    /// an empty batch.
    #[must_use]
    pub fn next_deadline_ms(&self) -> Option<u64> {
        let others = self.due.first().map(|(at_ms, _)| *at_ms);
        self.default.next_deadline_ms().into_iter().chain(others).min()
    }

    /// The version of the log.
    #[must_use]
    pub fn version(&self) -> LogVersion {
        self.shared.version
    }

    /// A space. `None` if it is not in this machine.
    #[must_use]
    pub fn space(&self, number: SpaceNumber) -> Option<&Space> {
        if number == SpaceNumber::DEFAULT {
            return Some(&self.default);
        }
        self.others.get(&number).map(|other| &other.space)
    }

    /// The space `default`.
    #[must_use]
    pub fn default_space(&self) -> &Space {
        &self.default
    }

    /// Number of spaces other than `default`.
    #[must_use]
    pub fn spaces(&self) -> usize {
        self.others.len()
    }

    /// All spaces other than `default`.
    pub fn other_spaces(&self) -> impl Iterator<Item = (SpaceNumber, &Space)> {
        self.others.iter().map(|(number, other)| (*number, &other.space))
    }

    /// The highest revision of all spaces that were removed.
    #[must_use]
    pub fn removed_revision(&self) -> Revision {
        self.removed_revision
    }

    /// Number of rows read since the last call. This is the cost of the log besides its commands.
    pub fn take_rows_done(&mut self) -> u64 {
        self.shared.work.take_done()
    }

    /// The time of the machine, in ms since the Unix epoch.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.default.now_ms()
    }

    /// The latest revision of the space `default`.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.default.revision()
    }

    /// Whether a job is running in the space `default`.
    #[must_use]
    pub fn has_jobs(&self) -> bool {
        self.default.has_jobs()
    }

    /// Number of waiting commands in the space `default`.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.default.waiting()
    }

    /// Locks and sessions of the space `default`.
    #[must_use]
    pub fn locker(&self) -> &Locker {
        self.default.locker()
    }

    /// The cluster's id; zero before it is initialized.
    #[must_use]
    pub fn cluster_id(&self) -> u128 {
        self.default.cluster.id
    }

    /// The spaces of the cluster. Empty except in group 0.
    #[must_use]
    pub fn space_list(&self) -> &SpaceList {
        &self.default.space_list
    }

    /// Who may do what. Empty except in group 0.
    #[must_use]
    pub fn access(&self) -> &AccessControl {
        &self.default.access
    }

    /// The members of the cluster. Empty except in group 0.
    #[must_use]
    pub fn catalogue(&self) -> &Catalogue {
        &self.default.catalogue
    }
}

impl Space {
    pub(crate) fn work_with<T>(&mut self, shared: &mut Shared, work: impl FnOnce(&mut Self) -> T) -> T {
        let (before, history_before) = (self.dedup.bytes(), self.queues.history_bytes());
        self.cx.exchange(shared);
        self.limiter.follow_version(self.cx.version);
        let done = work(self);
        self.cx.exchange(shared);
        shared.request_bytes = shared.request_bytes + self.dedup.bytes() - before;
        shared.history_bytes = shared.history_bytes + self.queues.history_bytes() - history_before;
        done
    }
}

impl Cluster {
    /// The same cluster, with a secret of its own for each space. So a page token works only in its space.
    pub(crate) fn of_space(self, space: SpaceNumber) -> Self {
        Self { id: self.id, secret: *blake3::keyed_hash(&self.secret, &space.0.to_be_bytes()).as_bytes() }
    }
}
