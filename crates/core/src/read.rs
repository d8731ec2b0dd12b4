//! Reads: requests that change nothing. Like commands, they are data. So every node that has the machine can answer
//! them.
//!
//! ```text
//!  GetLock ─► Read ─► Reading ── step ─► step ─► … ─► Step::Done(ReadReply) ─► locker::View
//!                       └─ each looks at some thousand rows; others may change the machine before the next
//! ```
//! Each read is in the file that answers it, with its declaration and an implementation of [`Answer`].

use serde::{Deserialize, Serialize};
use willow_model::Id;

use crate::{
    LogVersion, Machine, Refusal, Space, SpaceNumber,
    apps::{GetAppSource, GetApps, GetWorkerAdvice, GetWorkers, IsReconciled, PlanDeclaration},
    chain::{FindDeadlocks, GetHoldingChain, GetItemChain, GetLockChain},
    changes::FindChanges,
    declaration::{ReadDeclaration, RoutesRead},
    journal::QueryJournal,
    limiter::{
        CheckHold, GetCounter, GetLoans, GetOverride, GetRule, ListBorrowed, QueryBuckets, QueryCounters, QueryHolds,
        QueryOverrides, QueryRules, reads::gather::ExplainLimits,
    },
    limits,
    locker::{CheckSession, GetLock, GetSession, QueryLockHistory, QueryLocks, QuerySessions, ValidateLock},
    paging::facets::FindFacets,
    queue::{
        CountArchivedLetters, CountHistory, CountItems, CountItemsAhead, CountStartable, Data, ExplainChannel,
        FindEndedItems, FindHolders, FindUnknownKeys, GetActivity, GetBulkOperation, GetChannel, GetFinishedItem,
        GetGroupResults, GetIsolatedQueues, GetItem, GetItemGroup, GetItemResult, GetJob, GetJobLogs, GetMeters,
        GetOverview, GetQueryTaints, GetQueue, GetRecentConsumers, GetSchedule, GetStats, QueryChannels,
        QueryConsumers, QueryDeadLetters, QueryFinishedItems, QueryHistory, QueryItemGroups, QueryItems, QueryJobs,
        QueryQueues, QuerySchedules, WatchDeliveries,
    },
    read::all_spaces::{GetCursor, GetPageTokenKey, PartOfCounters, PartOfLocks, PartOfQueues, PartOfRules},
    read::erasable::FindErasable,
    read::isolated::{BucketsAfter, CountersAfter},
    read::loans::GetCeilings,
    read::partitions::{FindWork, GetLoad, GetPartition, GetSharedCursor, Locate, PartByFields, RoutedRead},
    read::transfer::{CheckPartitioning, ExportRows, MeasureRange},
    space::GetSpace,
    types::outcome::Advanced,
    types::partition::PartitionError,
    types::payload::PayloadRef,
};
use input::Input;

pub use crate::answer::{Answer, Answered, Lookup, Step};
pub use crate::declaration::ReadRoute;
pub use preview_check::PreviewCheck;
pub use responses::FindEnqueuedCopy;

/// A read that can be sent: it is part of [`Read`], and its reply is part of [`ReadReply`].
pub trait ReadOperation: Answer + Into<Read> {
    /// Extracts the reply. `None` if it belongs to another read.
    fn reply(reply: ReadReply) -> Option<Self::Reply>;

    /// Calls [`Answer::answer`] with its part of the space.
    ///
    /// # Errors
    /// If the space refuses the read.
    fn answer_in(&self, progress: &mut Self::Progress, space: &Space, lookup: Lookup<'_>) -> Answered<Self::Reply>;
}

/// Defines all reads: the requests, their replies, and their progress.
macro_rules! reads {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// All reads.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        pub enum Read {
            $($(#[$doc])* $name($name),)*
        }

        impl Read {
            #[cfg(test)]
            const KINDS: usize = [$(stringify!($name)),*].len();

            fn declaration(&self) -> &dyn ReadDeclaration {
                match self {
                    $(Self::$name(read) => read,)*
                }
            }

            /// Where its answer comes from in a partitioned space.
            #[must_use]
            pub fn route(&self) -> ReadRoute<'_> {
                match self {
                    $(Self::$name(read) => RoutesRead::route(read).erased(),)*
                }
            }

            /// Adds one reply to the sum of the others, if its route is [`ReadRoute::Sum`].
            pub fn add_reply(&self, sum: &mut ReadReply, part: ReadReply) {
                match self {
                    $(Self::$name(read) => {
                        if let (ReadRoute::Sum(_, add), ReadReply::$name(sum)) = (RoutesRead::route(read), sum)
                            && let Some(part) = <$name as ReadOperation>::reply(part)
                        {
                            add(sum, part);
                        }
                    })*
                }
            }
        }

        /// The replies to all reads.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        pub enum ReadReply {
            $($(#[$doc])* $name(<$name as Answer>::Reply),)*
        }

        /// All reads with their progress.
        #[derive(Debug)]
        enum State {
            $($name($name, <$name as Answer>::Progress),)*
        }

        impl From<Read> for State {
            fn from(read: Read) -> Self {
                match read {
                    $(Read::$name(read) => Self::$name(read, Default::default()),)*
                }
            }
        }

        impl State {
            fn step(&mut self, space: &Space, lookup: Lookup<'_>) -> Answered<ReadReply> {
                Ok(match self {
                    $(Self::$name(read, progress) => read.answer_in(progress, space, lookup)?.map(ReadReply::$name),)*
                })
            }
        }

        $(
            impl From<$name> for Read {
                fn from(read: $name) -> Self {
                    Self::$name(read)
                }
            }

            impl ReadOperation for $name {
                fn reply(reply: ReadReply) -> Option<Self::Reply> {
                    if let ReadReply::$name(reply) = reply { Some(reply) } else { None }
                }

                fn answer_in(
                    &self,
                    progress: &mut Self::Progress,
                    space: &Space,
                    lookup: Lookup<'_>,
                ) -> Answered<Self::Reply> {
                    self.answer(progress, Input::of(space, lookup.version), lookup)
                }
            }
        )*
    };
}

reads! {
    /// The space's progress.
    GetSpace,
    /// One lock.
    GetLock,
    /// A page of locks.
    QueryLocks,
    /// Whether a fencing token is held.
    ValidateLock,
    /// One rule.
    GetRule,
    /// A page of rules.
    QueryRules,
    /// One override.
    GetOverride,
    /// A page of a rule's overrides.
    QueryOverrides,
    /// One counter.
    GetCounter,
    /// A page of counters.
    QueryCounters,
    /// Whether an increment would be allowed, and why.
    ExplainLimits,
    /// One queue.
    GetQueue,
    /// A page of queues.
    QueryQueues,
    /// One channel.
    GetChannel,
    /// A page of a queue's channels.
    QueryChannels,
    /// Why items of a channel are not delivered.
    ExplainChannel,
    /// One item.
    GetItem,
    /// A page of a queue's live items.
    QueryItems,
    /// A page of a queue's dead letters.
    QueryDeadLetters,
    /// The keys of a query that no channel of a queue has.
    FindUnknownKeys,
    /// A space's part of a page of locks.
    PartOfLocks,
    /// A space's part of a page of rules.
    PartOfRules,
    /// A space's part of a page of counters.
    PartOfCounters,
    /// A space's part of a page of queues.
    PartOfQueues,
    /// The key of page tokens over all spaces.
    GetPageTokenKey,
    /// One schedule.
    GetSchedule,
    /// A page of a queue's schedules.
    QuerySchedules,
    /// Whether all locks of a session match a condition.
    CheckSession,
    /// Whether the counter of a hold matches a condition.
    CheckHold,
    /// How many items are delivered before an item.
    CountItemsAhead,
    /// Who uses up a limit.
    FindHolders,
    /// How many items an action would affect.
    CountItems,
    /// What a queue did lately.
    GetActivity,
    /// A page of a queue's history.
    QueryHistory,
    /// The numbers of entries in a queue's history.
    CountHistory,
    /// The taints that a queue has for queries.
    GetQueryTaints,
    /// The locks or items that have changed.
    FindChanges,
    /// A page of buckets.
    QueryBuckets,
    /// A page of holds.
    QueryHolds,
    /// A page of sessions.
    QuerySessions,
    /// A page of the consumers that wait for items of a queue.
    QueryConsumers,
    /// All queues and locks, summed up.
    GetOverview,
    /// Which keys and values the matches of a query have.
    FindFacets,
    /// Who has changed settings.
    QueryJournal,
    /// How the work on an item has ended.
    GetItemResult,
    /// What the consumers of a queue have asked for lately.
    GetRecentConsumers,
    /// What an item waits for, who has it, and so on.
    GetItemChain,
    /// Who has a lock, what this one waits for, and so on.
    GetLockChain,
    /// The calls that wait for each other.
    FindDeadlocks,
    /// A page of those who have had locks.
    QueryLockHistory,
    /// The deliveries that have ended.
    WatchDeliveries,
    /// The isolated queues of a space.
    GetIsolatedQueues,
    /// A space's part of a page of buckets.
    BucketsAfter,
    /// A space's part of a page of counters, also by fields.
    CountersAfter,
    /// What the calls within a holding wait for.
    GetHoldingChain,
    /// One finished item.
    GetFinishedItem,
    /// A page of a queue's finished items.
    QueryFinishedItems,
    /// One item group.
    GetItemGroup,
    /// A page of item groups.
    QueryItemGroups,
    /// A page of the members of an item group.
    GetGroupResults,
    /// Another read, in a partitioned space.
    RoutedRead,
    /// The state of a partition.
    GetPartition,
    /// The value of a resource.
    Locate,
    /// Whether a partition may have work.
    FindWork,
    /// A round-robin cursor over all partitions.
    GetSharedCursor,
    /// The busiest values of a partition.
    GetLoad,
    /// What a partition uses and needs of global limits.
    GetLoans,
    /// Whether a space can be partitioned.
    CheckPartitioning,
    /// The size of a range of values.
    MeasureRange,
    /// Rows that move to another partition.
    ExportRows,
    /// The answer to a check that counts nothing.
    PreviewCheck,
    /// How many items could start now.
    CountStartable,
    /// What a partition has borrowed of all global limits.
    ListBorrowed,
    /// The upper bounds of this that the home has stored.
    GetCeilings,
    /// A round-robin cursor over several spaces.
    GetCursor,
    /// A space's part of a page over all spaces, by fields.
    PartByFields,
    /// One job.
    GetJob,
    /// A page of a queue's jobs.
    QueryJobs,
    /// The logs of a job.
    GetJobLogs,
    /// The statistics of a queue.
    GetStats,
    /// How some items have ended.
    FindEndedItems,
    /// The progress of a bulk operation.
    GetBulkOperation,
    /// How many archived dead letters a query selects.
    CountArchivedLetters,
    /// The counters and histograms of all queues.
    GetMeters,
    /// What a declaration would change.
    PlanDeclaration,
    /// All apps.
    GetApps,
    /// The declaration of an app, as it was sent.
    GetAppSource,
    /// Whether what apps declare is in force.
    IsReconciled,
    /// What a worker must know of other versions.
    GetWorkerAdvice,
    /// The registered workers.
    GetWorkers,
    /// What an erasure has to remove.
    FindErasable,
    /// The response to a retried rerun, or to a retried run of a schedule.
    FindEnqueuedCopy,
    /// One session, by its secret id.
    GetSession,
}

impl Read {
    /// The version from which on every node understands the read. An older one would give a wrong answer.
    #[must_use]
    pub fn since(&self) -> LogVersion {
        self.declaration().since()
    }

    /// The id of the queue that the read is about, if it is about one.
    #[must_use]
    pub fn queue(&self) -> Option<Id> {
        self.declaration().queue()
    }

    /// Whether its answer includes the isolated queues of the space.
    #[must_use]
    pub fn with_isolated(&self) -> bool {
        self.declaration().with_isolated()
    }
}

/// A read that is being answered.
#[derive(Debug)]
pub struct Reading {
    space: SpaceNumber,
    state: State,
    seed: u64,
    has_begun: bool,
    advanced: Option<Advanced>,
    loaded: Vec<Option<Data>>,
    waits_no_longer: bool,
}

impl Reading {
    /// Starts a read of the space `default`. `seed` is used for `pick: random`.
    #[must_use]
    pub fn new(read: Read, seed: u64) -> Self {
        Self {
            space: SpaceNumber::DEFAULT,
            state: read.into(),
            seed,
            has_begun: false,
            advanced: None,
            loaded: Vec::new(),
            waits_no_longer: false,
        }
    }

    /// Reads another space.
    #[must_use]
    pub fn of_space(self, space: SpaceNumber) -> Self {
        Self { space, ..self }
    }

    /// Continues with the answer for about half a millisecond. `clock_ms` is the current time. The machine's own time
    /// is that of the last command, which may be long ago.
    ///
    /// # Errors
    /// If the space refuses the read.
    pub fn step(&mut self, machine: &Machine, clock_ms: u64) -> Answered<ReadReply> {
        let space = machine.space(self.space).ok_or_else(|| machine.missing(self.space))?;
        if space.is_partitioned() && !matches!(self.state, State::RoutedRead(..)) {
            return Err(PartitionError::StaleMap.into());
        }
        let lookup = space.lookup(self.seed);
        let rows = if std::mem::replace(&mut self.has_begun, true) { limits::READ_ROWS } else { lookup.rows };
        let now_ms = lookup.now_ms.max(clock_ms);
        let changes = Some((&machine.changes, self.space));
        let (advanced, waits_no_longer) = (self.advanced.take(), self.waits_no_longer);
        let version = machine.version();
        let loaded = &std::mem::take(&mut self.loaded);
        self.state.step(space, Lookup { rows, now_ms, version, advanced, loaded, waits_no_longer, changes, ..lookup })
    }

    /// The time of [`Step::Wait`] is over. The next steps lead to an answer.
    pub fn stop_waiting(&mut self) {
        self.waits_no_longer = true;
    }

    /// Passes on the payloads of [`Step::Load`], in their order. `None` is one that no node has.
    pub fn payloads_loaded(&mut self, loaded: Vec<Option<Data>>) {
        self.loaded = loaded;
    }

    /// Passes on the result of the command in [`Step::MoveCursor`].
    pub fn cursor_moved(&mut self, advanced: Advanced) {
        self.advanced = Some(advanced);
    }
}

impl Machine {
    /// Reads the space `default` like [`Space::read`].
    ///
    /// # Errors
    /// If the space refuses the read.
    pub fn read<R: ReadOperation>(&self, read: &R) -> Result<R::Reply, Refusal> {
        self.default_space().read(read)
    }
}

impl Space {
    /// Answers a read in one call, however many rows it needs. `pick: random` always makes the same choice. A round
    /// robin shows the next match, but does not move its cursor.
    ///
    /// # Errors
    /// If the space refuses the read.
    pub fn read<R: ReadOperation>(&self, read: &R) -> Result<R::Reply, Refusal> {
        self.read_with_payloads(read, |_| None)
    }

    /// The same for a read that may need segments.
    ///
    /// # Errors
    /// If the space refuses the read.
    pub fn read_with_payloads<R: ReadOperation>(
        &self,
        read: &R,
        load: impl Fn(PayloadRef) -> Option<Data>,
    ) -> Result<R::Reply, Refusal> {
        let (mut lookup, mut loaded) = (self.lookup(0), Vec::new());
        let mut progress = R::Progress::default();
        loop {
            match read.answer_in(&mut progress, self, Lookup { loaded: &loaded, ..lookup })? {
                Step::Continue => {}
                Step::Load(payloads) => loaded = payloads.into_iter().map(&load).collect(),
                Step::MoveCursor(command) => lookup.advanced = Some(self.cursors.peek(&command)),
                Step::Wait { .. } => lookup.waits_no_longer = true,
                Step::Done(reply) => return Ok(reply),
            }
        }
    }

    pub(crate) fn lookup(&self, seed: u64) -> Lookup<'_> {
        Lookup {
            secret: &self.cluster.secret,
            seed,
            now_ms: self.cx.now_ms,
            machine_ms: self.cx.now_ms,
            loaded: &[],
            revision: self.cx.revision(),
            version: LogVersion::NEWEST,
            rows: limits::READ_ROWS_FIRST,
            cursors: &self.cursors,
            advanced: None,
            waits_no_longer: false,
            changes: None,
            totals: &[],
        }
    }
}

pub mod all_spaces;
pub(crate) mod collections;
pub(crate) mod erasable;
pub mod facets;
mod input;
pub mod isolated;
pub(crate) mod loans;
pub(crate) mod partitions;
mod preview_check;
mod responses;
#[cfg(test)]
mod tests;
pub(crate) mod transfer;
