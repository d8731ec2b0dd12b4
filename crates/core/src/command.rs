//! The contents of the log: the commands in a [`Batch`].

pub(crate) mod machine;
#[macro_use]
pub(crate) mod operation;
pub(crate) mod partition;
pub mod request;

use serde::{Deserialize, Serialize};
use willow_model::{Holding, KeyValues, reserved};

use crate::{
    Feature, LogVersion, SpaceNumber, access, catalogue,
    command::request::{CallId, Request, RequestId},
    cursor,
    ids::queue_id,
    journal::AddEntry,
    limiter, limits, locker, queue, space_list,
    version::TooNew,
};
use willow_model::Id;

/// A Raft log entry: commands that the leader collected, with a common time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Batch {
    /// The leader's clock, in ms since the Unix epoch. The machine's own time never goes back.
    pub time_ms: u64,
    /// The commands, applied in this order. An empty batch only lets time pass.
    pub envelopes: Vec<Envelope>,
}

/// A command, and the data that the server adds to it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Envelope {
    /// The space that the command belongs to. Commands for the machine itself have [`SpaceNumber::DEFAULT`].
    pub space: SpaceNumber,
    /// Identifies the request, so that a retry can be recognized. `None` if the request is not recorded.
    pub request_id: Option<Request>,
    /// 128 random bits from the server. This is the only randomness that a command may use.
    pub entropy: u128,
    /// The command.
    pub command: Command,
}

/// Everything that can change the state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// The first entry of a cluster.
    Initialize(Initialize),
    /// A new leader has started. It does not know which earlier callers are still there. Must be the only command in
    /// its entry.
    NewLeader,
    /// A caller has left before it got its answer.
    CallerGone(CallerGone),
    /// A caller cancels its own request.
    CancelRequest(CancelRequest),
    /// Locker.
    Lock(locker::Command),
    /// Limiter.
    Limit(limiter::Command),
    /// Queue.
    Queue(queue::Command),
    /// Moves the named cursor of a lookup with `pick: round_robin`.
    AdvanceCursor(cursor::AdvanceCursor),
    /// Changes the members of the cluster. Only in group 0.
    Catalogue(catalogue::Command),
    /// Changes the list of spaces. Only in group 0.
    SpaceList(space_list::Command),
    /// Changes the machine itself: its version, or which spaces it has.
    Machine(machine::Command),
    /// Changes the list of Raft groups. Only in group 0.
    Group(catalogue::GroupCommand),
    /// Changes who may do what. Only in group 0.
    Access(Box<access::Command>),
    /// Does something for an identity.
    OnBehalf(Box<OnBehalf>),
    /// Adds an entry to the journal of a space.
    AddEntry(AddEntry),
    /// Changes the settings of a space.
    ConfigureSpace(ConfigureSpace),
    /// A client's command in a partitioned space.
    Routed(Box<partition::Routed>),
    /// The upkeep of a partitioned space.
    Partition(Box<partition::PartitionCommand>),
}

/// Changes the settings of a space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigureSpace {
    /// The most bytes of data in the items and dead letters of all its queues. `None` means no limit.
    pub max_bytes: Option<u64>,
}

/// Does something for an identity. Refused if the identity has lost rights since its node has checked them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OnBehalf {
    /// The identity, and its rights as its node knows them.
    pub right: access::Right,
    /// The name of the identity, if the journal of the space needs it.
    pub name: Option<Box<str>>,
    /// What to do.
    pub command: Command,
}

impl Command {
    /// The same command for an identity.
    #[must_use]
    pub fn on_behalf_of(self, right: access::Right) -> Self {
        Self::OnBehalf(Box::new(OnBehalf { right, name: None, command: self }))
    }

    /// The same command for an identity, whose name comes into the journal.
    #[must_use]
    pub fn sent_by(self, identity: &access::Identity) -> Self {
        let name = self.is_for_journal().then(|| identity.name.clone());
        Self::OnBehalf(Box::new(OnBehalf { right: identity.right, name, command: self }))
    }

    /// The command itself, without the identity for which it is done.
    #[must_use]
    pub fn itself(&self) -> &Self {
        match self.unrouted() {
            Self::OnBehalf(on_behalf) => &on_behalf.command,
            command => command,
        }
    }

    fn unrouted(&self) -> &Self {
        if let Self::Routed(routed) = self { &routed.command } else { self }
    }

    /// The identity for which it is done.
    #[must_use]
    pub fn identity(&self) -> Option<access::IdentityNumber> {
        if let Self::OnBehalf(on_behalf) = self.unrouted() { Some(on_behalf.right.identity) } else { None }
    }

    /// Whether a node may retry the command at a new leader, even if it has no request id. True for renewing a lease.
    /// False for setting a value: another client may have changed it in between.
    #[must_use]
    pub fn is_idempotent(&self) -> bool {
        matches!(
            self.itself(),
            Self::CallerGone(_)
                | Self::CancelRequest(_)
                | Self::Machine(_)
                | Self::Partition(_)
                | Self::Lock(locker::Command::HeartbeatLock(_) | locker::Command::HeartbeatSession(_))
                | Self::Limit(limiter::Command::HeartbeatHold(_))
                | Self::Queue(queue::Command::Extend(_))
        )
    }

    /// The first version of the log that has this command. Nodes do not propose it before every node can read it.
    #[must_use]
    pub fn since(&self) -> LogVersion {
        match self {
            Self::OnBehalf(on_behalf) => on_behalf.command.since().max(Feature::AccessControl.since()),
            Self::Access(command) => command.since(),
            Self::Routed(routed) => routed.command.since().max(Feature::Partitions.since()),
            Self::Partition(command) => command.since(),
            Self::SpaceList(
                space_list::Command::MarkPartitioned { .. } | space_list::Command::CreatePartition { .. },
            ) => Feature::Partitions.since(),
            Self::Limit(limiter::Command::Check(_)) => Feature::Checks.since(),
            Self::Catalogue(catalogue::Command::SetAway { .. }) => Feature::Zones.since(),
            Self::ConfigureSpace(_) => Feature::SpaceByteLimits.since(),
            Self::Machine(machine::Command::ForkQueue(_)) => Feature::PreparedMoves.since(),
            Self::Machine(machine::Command::ReleaseDueItems { .. }) => Feature::WallClockDueTimes.since(),
            Self::Machine(machine::Command::Digest) => Feature::ReplicaDigests.since(),
            Self::Queue(queue::Command::ResolveSources(_)) => Feature::SourceReceipts.since(),
            Self::Queue(queue::Command::AwaitResult(_)) => Feature::ResultWaits.since(),
            Self::Queue(queue::Command::CreateItemGroup(_) | queue::Command::ChangeItemGroup(_)) => {
                Feature::ItemGroups.since()
            }
            _ if self
                .new_items()
                .iter()
                .flat_map(queue::NewItem::dependencies)
                .any(|other| !matches!(other, queue::Other::Item(_) | queue::Other::Channel(_))) =>
            {
                Feature::ItemGroups.since()
            }
            Self::Queue(queue::Command::PauseSchedule(_)) => Feature::Snoozing.since(),
            Self::Queue(queue::Command::Settle(settle)) if settle.has_snooze() => Feature::Snoozing.since(),
            Self::Limit(
                limiter::Command::CreateRule(limiter::CreateRule { limit, .. })
                | limiter::Command::UpdateRule(limiter::UpdateRule { limit, .. }),
            ) if limit.calendar() == Some(limiter::CalendarPeriod::Year) => Feature::YearlyQuotas.since(),
            Self::AddEntry(_)
            | Self::Machine(machine::Command::Fence(_))
            | Self::Queue(
                queue::Command::Settle(_)
                | queue::Command::CancelItem(_)
                | queue::Command::Cancel(_)
                | queue::Command::PrepareChannel(_)
                | queue::Command::SetSchedule(_)
                | queue::Command::DeleteSchedule(_)
                | queue::Command::AddDueItem(_)
                | queue::Command::Reschedule(_)
                | queue::Command::ConfigureQueue(_)
                | queue::Command::TaintChannels(_),
            ) => Feature::WorkerCommands.since(),
            Self::Limit(
                limiter::Command::CreateRule(limiter::CreateRule { limit, .. })
                | limiter::Command::UpdateRule(limiter::UpdateRule { limit, .. }),
            ) if limit.per_ms().is_some() => Feature::RateLimits.since(),
            Self::Queue(queue::Command::Enqueue(enqueue)) if enqueue.has_period() => Feature::OncePerPeriod.since(),
            Self::Queue(queue::Command::Dequeue(dequeue)) if matches!(dequeue.order, queue::Order::Fair(_)) => {
                Feature::FairOrder.since()
            }
            Self::Queue(queue::Command::Purge(queue::Purge { query: Some(query), .. }))
            | Self::Queue(queue::Command::Redrive(queue::Redrive { query: Some(query), .. }))
            | Self::Queue(queue::Command::PurgeDeadLetters(queue::PurgeDeadLetters { query: Some(query), .. }))
                if query.fields().next().is_some() =>
            {
                Feature::FieldQueries.since()
            }
            _ if self.find_reserved_key(|key_values| key_values.reserved_keys().next()).is_some() => {
                Feature::ReservedKeys.since()
            }
            _ if self.matches_on_newer_keys() => Feature::WaitingItemLimits.since(),
            _ => LogVersion::FIRST,
        }
    }

    /// The first version of the log that keeps everything of this command. An older one lacks the traces of new items, who has a
    /// hold, what a call waits within, which work is only prefetched, or tracebacks.
    #[must_use]
    pub fn complete_since(&self) -> LogVersion {
        let extras = match self.itself() {
            Self::Queue(queue::Command::Settle(settle)) if settle.has_traceback() => Feature::KeptResults.since(),
            _ if self.has_unstarted_work() => Feature::UnstartedWork.since(),
            _ if !self.within().is_empty() => Feature::DeadlockDetection.since(),
            Self::Limit(limiter::Command::Increment(increment)) if increment.owner.is_some() => {
                Feature::HoldOwners.since()
            }
            _ if self.has_trace() => Feature::ItemTraces.since(),
            _ => LogVersion::FIRST,
        };
        extras.max(self.since())
    }

    /// The same command without what clients send by themselves, and a log of this version lacks.
    #[must_use]
    pub fn without_extras(mut self, version: LogVersion) -> Self {
        let mut command = &mut self;
        while let Self::OnBehalf(on_behalf) = command {
            command = &mut on_behalf.command;
        }
        if let Self::Queue(queue::Command::Settle(settle)) = command
            && !version.has(Feature::KeptResults)
        {
            settle.forget_tracebacks();
        }
        match command {
            _ if version.has(Feature::UnstartedWork) => {}
            Self::Queue(queue::Command::Settle(settle)) => settle.forget_unstarted_work(),
            Self::Queue(queue::Command::Dequeue(dequeue)) => dequeue.is_prefetch = false,
            _ if version.has(Feature::DeadlockDetection) => {}
            Self::Lock(locker::Command::Acquire(acquire)) => acquire.within = Box::default(),
            Self::Limit(limiter::Command::Increment(increment)) => {
                increment.within = Box::default();
                increment.owner.take_if(|_| !version.has(Feature::HoldOwners));
            }
            _ if version.has(Feature::ItemTraces) => {}
            Self::Queue(queue::Command::Enqueue(enqueue)) => {
                enqueue.items.iter_mut().for_each(|item| item.trace = None)
            }
            Self::Queue(queue::Command::SetSchedule(set)) => set.item.trace = None,
            _ => {}
        }
        self
    }

    /// The id of the queue that the command is about.
    pub(crate) fn queue(&self) -> Option<Id> {
        match self {
            Self::Queue(command) => command.queue(),
            Self::AddEntry(AddEntry::QueueIsolated(name)) => Some(queue_id(name)),
            _ => None,
        }
    }

    /// What its caller does not give back while it waits.
    pub(crate) fn within(&self) -> &[Holding] {
        match self.itself() {
            Self::Lock(locker::Command::Acquire(acquire)) => &acquire.within,
            Self::Limit(limiter::Command::Increment(increment)) => &increment.within,
            _ => &[],
        }
    }

    /// Whether it adds an item that belongs to a trace.
    pub(crate) fn has_trace(&self) -> bool {
        self.new_items().iter().any(|item| item.trace.is_some())
    }

    fn new_items(&self) -> &[queue::NewItem] {
        match self.itself() {
            Self::Queue(queue::Command::Enqueue(enqueue)) => &enqueue.items,
            Self::Queue(queue::Command::SetSchedule(set)) => std::slice::from_ref(&set.item),
            _ => &[],
        }
    }

    /// Whether it prefetches items, or returns one whose work has not started.
    pub(crate) fn has_unstarted_work(&self) -> bool {
        match self.itself() {
            Self::Queue(queue::Command::Settle(settle)) => settle.has_unstarted_work(),
            Self::Queue(queue::Command::Dequeue(dequeue)) => dequeue.is_prefetch,
            _ => false,
        }
    }

    /// Looks for a reserved key in the key values that the command gives to a lock, a counter, an item or a queue. Callers
    /// need a permission for such keys.
    pub fn find_reserved_key<'a>(&'a self, find: impl Fn(&'a KeyValues) -> Option<&'a str>) -> Option<&'a str> {
        match self.itself() {
            Self::Lock(locker::Command::Acquire(acquire)) => {
                acquire.locks.iter().find_map(|lock| find(&lock.key_values))
            }
            Self::Limit(limiter::Command::Increment(increment)) => find(&increment.key_values),
            Self::Limit(limiter::Command::Check(check)) => {
                check.entries.iter().find_map(|entry| find(&entry.key_values))
            }
            Self::Limit(limiter::Command::Decrement(decrement)) => find(&decrement.key_values),
            Self::Limit(limiter::Command::SetCounter(set)) => find(&set.key_values),
            Self::Queue(queue::Command::Enqueue(enqueue)) => {
                enqueue.items.iter().find_map(|item| find(&item.key_values))
            }
            Self::Queue(queue::Command::CreateQueue(create)) => create.key_values.as_ref().and_then(find),
            Self::Queue(queue::Command::ConfigureQueue(configure)) => match &configure.change {
                queue::QueueChange::Create(create) => create.key_values.as_ref().and_then(find),
                queue::QueueChange::Update(_) | queue::QueueChange::Patch(_) => None,
            },
            Self::Queue(queue::Command::PrepareChannel(prepare)) => find(&prepare.key_values),
            Self::Queue(queue::Command::SetSchedule(set)) => find(&set.item.key_values),
            Self::Queue(queue::Command::CreateItemGroup(create)) => find(&create.key_values),
            _ => None,
        }
    }

    /// Whether a rule or a query of the command has reserved keys that the first version does not know.
    fn matches_on_newer_keys(&self) -> bool {
        let pattern = match self.itself() {
            Self::Limit(limiter::Command::CreateRule(create)) => Some(&create.key_values),
            Self::Limit(limiter::Command::CreateOverride(create)) => Some(&create.key_values),
            Self::Queue(command) => command.query().and_then(|query| query.matching.as_ref()),
            _ => None,
        };
        let is_newer = |key: &str| !key.starts_with(reserved::WILLOW_PREFIX) || key == reserved::QUEUE_WAITING;
        pattern.is_some_and(|pattern| pattern.reserved_keys().any(is_newer))
    }

    /// Whether the command may give its caller something that others then cannot have. If the answer does not reach the
    /// caller, this is taken back.
    #[must_use]
    pub fn may_grant(&self) -> bool {
        matches!(
            self.itself(),
            Self::Lock(locker::Command::Acquire(_) | locker::Command::CreateSession(_))
                | Self::Limit(limiter::Command::Increment(_))
                | Self::Queue(queue::Command::Dequeue(_))
                | Self::Queue(queue::Command::Settle(queue::Settle { next: Some(_), .. }))
        )
    }

    /// Approximate cost for the machine, in units such as one lock or one item. A unit takes some µs.
    #[must_use]
    pub fn weight(&self) -> usize {
        let things = match self.itself() {
            Self::Lock(locker::Command::Acquire(acquire)) => acquire.locks.len(),
            Self::Queue(queue::Command::Enqueue(enqueue)) => enqueue.items.len(),
            // To deliver an item takes longer than to add it.
            Self::Queue(queue::Command::Dequeue(dequeue)) => 3 * dequeue.max_items as usize,
            Self::Queue(queue::Command::Settle(settle)) => {
                settle.settlements.len() + settle.next.as_ref().map_or(0, |next| 3 * next.max_items as usize)
            }
            Self::Limit(limiter::Command::Check(check)) => check.entries.len(),
            Self::Queue(queue::Command::Ack(ack)) => ack.items.len(),
            Self::Queue(queue::Command::ResolveSources(resolve)) => resolve.items.len(),
            Self::Partition(command) => match &**command {
                partition::PartitionCommand::Import { shipment, .. } => shipment.rows.len(),
                _ => 1,
            },
            _ => 1,
        };
        things.clamp(1, limits::BATCH_ITEMS)
    }

    /// Rows that the command may read even if earlier ones have used up the budget of the entry. Otherwise, a consumer
    /// that asks for a hundred items would sometimes get two, because of what others did at the same time.
    pub(crate) fn reserved_rows(&self) -> usize {
        let for_items = match self.itself() {
            Self::Queue(queue::Command::Dequeue(dequeue)) => dequeue.rows_for_items(),
            Self::Queue(queue::Command::Settle(settle)) => settle.next.as_ref().map_or(0, |next| next.rows_for_items()),
            _ => 0,
        };
        limits::COMMAND_ROWS_MIN + for_items
    }

    /// Whether the command may make the state larger. Everything else must work even if there is no memory left.
    #[must_use]
    pub fn stores_more(&self) -> bool {
        matches!(
            self.itself(),
            Self::Lock(locker::Command::Acquire(_) | locker::Command::CreateSession(_))
                | Self::Limit(
                    limiter::Command::Increment(_)
                        | limiter::Command::SetCounter(_)
                        | limiter::Command::CreateRule(_)
                        | limiter::Command::CreateOverride(_)
                )
                | Self::Queue(
                    queue::Command::CreateQueue(_)
                        | queue::Command::Enqueue(_)
                        | queue::Command::CreateItemGroup(_)
                        | queue::Command::PatchMetadata(_)
                        | queue::Command::PrepareChannel(_)
                        | queue::Command::SetSchedule(_)
                        | queue::Command::ConfigureQueue(queue::ConfigureQueue {
                            change: queue::QueueChange::Create(_),
                            ..
                        })
                )
        )
    }

    /// Whether the command makes the state smaller, or lets others go on. A full disk has some space for such commands.
    #[must_use]
    pub fn frees_space(&self) -> bool {
        match self.itself() {
            Self::CallerGone(_) | Self::CancelRequest(_) => true,
            Self::Lock(command) => matches!(
                command,
                locker::Command::Release(_) | locker::Command::EndSession(_) | locker::Command::ForceRelease(_)
            ),
            Self::Limit(command) => matches!(
                command,
                limiter::Command::ReleaseHold(_)
                    | limiter::Command::Decrement(_)
                    | limiter::Command::DeleteRule(_)
                    | limiter::Command::DeleteOverride(_)
            ),
            Self::Queue(command) => matches!(
                command,
                queue::Command::Ack(_)
                    | queue::Command::Release(_)
                    | queue::Command::Settle(queue::Settle { next: None, .. })
                    | queue::Command::CancelItem(_)
                    | queue::Command::Cancel(_)
                    | queue::Command::Purge(_)
                    | queue::Command::PurgeDeadLetters(_)
                    | queue::Command::DeleteChannel(_)
                    | queue::Command::DeleteSchedule(_)
                    | queue::Command::DeleteQueue(_)
                    | queue::Command::PatchQueue(queue::PatchQueue { keep_results_ms: Some(_), .. })
                    | queue::Command::ConfigureQueue(queue::ConfigureQueue {
                        change: queue::QueueChange::Patch(queue::PatchQueue { keep_results_ms: Some(_), .. }),
                        ..
                    })
                    | queue::Command::ChangeItemGroup(queue::ChangeItemGroup {
                        change: queue::GroupChange::Cancel | queue::GroupChange::Delete,
                        ..
                    })
            ),
            Self::Machine(command) => matches!(command, machine::Command::RemoveSpace { .. }),
            _ => false,
        }
    }

    /// Whether the answer may take long. The caller is prepared to wait for it.
    #[must_use]
    pub fn may_wait(&self) -> bool {
        let wait_ms = match self.itself() {
            Self::Lock(locker::Command::Acquire(acquire)) => acquire.wait_ms,
            Self::Limit(limiter::Command::Increment(increment)) => increment.wait_ms,
            Self::Queue(queue::Command::Dequeue(dequeue)) => return dequeue.wait_ms > 0 || dequeue.batch.is_some(),
            Self::Queue(queue::Command::AwaitResult(wait)) => wait.wait_ms,
            // These are answered when all counters have been counted.
            Self::Limit(
                limiter::Command::CreateRule(_)
                | limiter::Command::DeleteRule(_)
                | limiter::Command::CreateOverride(_)
                | limiter::Command::DeleteOverride(_),
            ) => return true,
            _ => 0,
        };
        wait_ms > 0 || matches!(self, Self::Routed(routed) if routed.route.borrow_ms > 0)
    }
}

/// Sets the cluster's id, and the secret that authenticates page tokens.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Initialize {
    /// A random id for the cluster.
    pub cluster: u128,
    /// The key for the MAC of page tokens. The same on every node.
    pub secret: [u8; 32],
}

/// A caller has left before it got its answer, as far as its node knows.
///
/// If other calls of the same request got the answer, nothing changes. Otherwise, a grant is taken back, and a wait is
/// set aside until the caller is back or [`crate::limits::CALLER_AWAY_MS`] have passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallerGone {
    /// The request.
    pub request: RequestId,
    /// The call that is gone. Later attempts of the same call are not affected.
    pub call: CallId,
    /// Whether the request cannot be retried. Then a wait ends at once.
    pub for_good: bool,
}

/// A caller cancels its own request: a wait ends, and a grant is taken back, even if other calls got the answer. If the
/// request arrives only after this, it is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelRequest {
    /// The request.
    pub request: RequestId,
}

impl LogVersion {
    /// Checks that a build which can follow this version can apply the batch.
    ///
    /// # Errors
    /// If the batch raises the version further.
    pub fn check(self, batch: &Batch) -> Result<(), TooNew> {
        let raised = batch.envelopes.iter().filter_map(|envelope| match envelope.command {
            Command::Machine(machine::Command::RaiseVersion { to }) => Some(to),
            _ => None,
        });
        raised.max().map_or(Ok(()), |to| self.check_version(to))
    }
}
