//! The version of the log: what its entries mean.
//!
//! ```text
//!  all nodes can follow version 2 ──► entry: RaiseVersion ──► from here on, `apply` does what version 2 says,
//!                                                             on every node, and in every replay
//! ```
//! Two machines that apply the same entries must do the same, even if one of them runs a newer build. So a change of
//! what `apply` does takes effect with an entry of the log, never with a new build. CONTRIBUTING.md has the recipe.

use serde::{Deserialize, Serialize};
use willow_encoding::Layout;

/// A version of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogVersion(pub u32);

impl LogVersion {
    /// The first version. A log starts with it, and the first entry of a new cluster raises it.
    pub const FIRST: Self = Self(1);
    /// The newest version that this build can follow. [`Feature`] says what each version changes.
    pub const NEWEST: Self = Self(23);

    /// Whether a log of this version has the feature.
    #[must_use]
    pub fn has(self, feature: Feature) -> bool {
        self >= feature.since()
    }

    /// How commands, rows and answers are written in this version.
    #[must_use]
    pub fn layout(self) -> Layout {
        if self.has(Feature::GrowingStructs) { Layout::Growing } else { Layout::Fixed }
    }

    /// Checks that a build which can follow this version can follow `other`.
    pub(crate) fn check_version(self, other: Self) -> Result<(), TooNew> {
        if other <= self { Ok(()) } else { Err(TooNew { found: other, newest: self }) }
    }
}

impl Default for LogVersion {
    fn default() -> Self {
        Self::FIRST
    }
}

impl std::fmt::Display for LogVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

macro_rules! features {
    ($($(#[doc = $doc:literal])+ $name:ident = $version:literal,)+) => {
        /// A change in what log entries do. A field that only adds data names its version itself: see [`willow_encoding`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $($(#[doc = $doc])+ $name,)+
        }

        impl Feature {
            /// The first version of the log that has it.
            #[must_use]
            pub const fn since(self) -> LogVersion {
                LogVersion(match self {
                    $(Self::$name => $version,)+
                })
            }

            /// The first version of the log for something that may use this feature.
            pub(crate) const fn since_if(self, is_used: bool) -> LogVersion {
                if is_used { self.since() } else { LogVersion::FIRST }
            }
        }
    };
}

features! {
    /// Identities, grants, and commands on behalf of an identity. Names that a caller chooses belong to its identity.
    AccessControl = 2,
    /// Users can set reserved keys, and the machine checks them.
    ReservedKeys = 2,
    /// If identities share a full store, the one with the most entries loses its oldest.
    FairEviction = 2,
    /// Each space has a journal of changes to its settings.
    Journal = 2,
    /// Settling, cancelling and rescheduling items, schedules, and the newer commands for queues and channels.
    WorkerCommands = 2,
    /// Rules can have a window.
    RateLimits = 2,
    /// Rules can match on the newer reserved keys, such as the one that limits how many items wait.
    WaitingItemLimits = 2,
    /// An item can be added once per calendar period.
    OncePerPeriod = 2,
    /// The values of a key can take turns in a dequeue.
    FairOrder = 2,
    /// Purges and redrives can select items by their fields. Deleting a channel uses the same scan.
    FieldQueries = 2,
    /// Queues record finished work, and their activity per minute.
    QueueHistory = 2,
    /// A newer version of an item never postpones it, and continues its backoff.
    UpdateKeepsUrgency = 2,
    /// The content type of an item can carry its trace. [`Feature::ItemTraces`] replaces this.
    TraceInContentType = 2,
    /// Leases and waits of 30 days. The grace period of a caller starts when the new leader is ready.
    LongWaits = 3,
    /// Structs can gain fields: see [`willow_encoding`].
    GrowingStructs = 4,
    /// An item has a field for its trace.
    ItemTraces = 4,
    /// A caller that has disconnected keeps its position in the wait queue for a moment.
    AbsentCallersKeepPosition = 4,
    /// Producers can wait for the result of an item, also if it expires.
    ItemResults = 5,
    /// An item can have a due time, and must not expire before it.
    DueTimes = 5,
    /// An item that is moved to the front passes all priorities.
    FrontOfPriorities = 5,
    /// A hold can name its owner.
    HoldOwners = 6,
    /// Holders of a semaphore can disagree on its number of permits.
    MixedSemaphores = 6,
    /// Free capacity under a limit goes to the highest priority, and not to the oldest channel.
    UrgentWorkFirst = 6,
    /// A request can name the work within which it waits, and is refused if it would deadlock.
    DeadlockDetection = 7,
    /// Locks remember their last holders, and how each grant ended.
    LockHistory = 7,
    /// A hold records when it started.
    HoldStartTimes = 7,
    /// A queue's history has the priority, weight and last progress of each attempt.
    HistoryDetails = 7,
    /// People can log in at an identity provider.
    Logins = 7,
    /// An entry can ask all replicas for a digest of their state.
    ReplicaDigests = 8,
    /// A person is identified by provider and `sub`. A revocation also covers their earlier names.
    PeopleBySubject = 8,
    /// Queues keep receipts for the items of a source.
    SourceReceipts = 8,
    /// A dependency counts as met only if it is known to have succeeded, also for a dead letter that is redriven.
    VerifiedDependencies = 9,
    /// The history has the first items of a purge, like those of a cancellation.
    PurgesInHistory = 9,
    /// A channel in strict order moves to the front as a whole, and a redriven item keeps its position in it.
    UnbrokenOrder = 9,
    /// Capacity is reserved for a heavy item, and one that exceeds a limit does not block its channel.
    HeavyItems = 9,
    /// Borrowed work is preempted only for an item that a worker would take.
    PreemptionForWorkers = 9,
    /// An idempotency key that comes again with other key values or data is refused.
    IdempotencyFingerprints = 9,
    /// The history says so if it has no space for a result.
    DroppedResults = 9,
    /// The usage of a rate limit is stored with long key values, too.
    LongBucketValues = 9,
    /// A round robin over items leaves a channel when it has picked the items that were there on its arrival.
    FiniteRounds = 9,
    /// A round robin can take several matches at once.
    RoundRobinLimits = 10,
    /// Queries and dequeues with different conditions have their own positions under one cursor name.
    CursorsByQuery = 10,
    /// The cursors of lookups in a queue move with it when it is isolated.
    IsolatedCursors = 10,
    /// Every node can query rules and overrides by their fields.
    RuleFields = 10,
    /// An item that returns before its work has started is refunded to its rate limits. A last attempt is not prefetched.
    UnstartedWork = 10,
    /// Items whose leases have expired are kept apart before they run out of attempts.
    CrashSuspects = 10,
    /// A wait for the result of an item is a part of wait chains and deadlocks.
    ResultWaits = 11,
    /// A queue's history says when each item was enqueued.
    HistoryEnqueueTimes = 11,
    /// Every node can answer the reads that combine a space with its isolated queues.
    IsolatedReads = 11,
    /// Nodes tell each other when they are near their memory limits.
    MemoryReports = 11,
    /// A redrive waives only the dependencies that have ended, and an item that never became due keeps its due time.
    RedriveKeepsWaits = 11,
    /// An item that a newer version replaces without a failed attempt has an entry in the history, and so a result.
    SupersededInHistory = 11,
    /// A deadlock says if the free capacity of a limit is reserved for another request.
    ReservationsInChains = 12,
    /// A share that names a value for a key of its rule has a refusal of its own.
    ShareRefusals = 12,
    /// The reply to an enqueue says which of the channels in `after` are unknown.
    UnknownDependencies = 12,
    /// A redrive returns dependencies before their dependents, and counts the dead letters that stay.
    OrderedRedrives = 12,
    /// In a fair order or a round robin, the channels under one limit take turns among themselves, whatever their weights. If no
    /// consumer waits when reserved capacity is complete, its channel goes next.
    TurnsUnderLimits = 12,
    /// A shadow rule can be added beside an enforced rule with the same key values and the same window.
    ShadowsBesideRules = 12,
    /// Queries find the due time of an item that also waits for dependencies.
    DueTimesOfDependents = 12,
    /// If an item in strict order is refused, so are the later ones of its channel in the same request.
    StrictBatches = 12,
    /// A refused item also holds back the later items of its request that wait for its channel, and those with a source that are
    /// in strict order behind it.
    RefusedItemsHoldBack = 13,
    /// Rows keep only a reference to large data and outputs: see [`crate::payload`].
    StoredPayloads = 13,
    /// A space can have a limit on the bytes of data in all its queues.
    SpaceByteLimits = 13,
    /// A queue can leave with a mirror of its space, and a group's first snapshot can begin as a draft: see [`crate::detach`].
    PreparedMoves = 14,
    /// A rule on waiting items scans up to the last channel, and not up to a slot that depends on the replica's last restore.
    ScansEndAtLastRow = 14,
    /// Rules can count a unit of cost, and a hold knows the windows that count it.
    NamedCosts = 14,
    /// A quota can be for a year.
    YearlyQuotas = 14,
    /// Workers can snooze items, and schedules can be paused.
    Snoozing = 14,
    /// Items remember their failed attempts and their progress. Finished items are kept, with results of up to 1 MiB.
    KeptResults = 14,
    /// Items can belong to groups. Dependencies work across queues, and ten times as many items can wait for one.
    ItemGroups = 14,
    /// The dequeue that finds an oversized item within its limits again also gets it.
    RestoredItemsAreReady = 14,
    /// After a limit has changed, all oversized items are checked again. A cost under a limit of 0 makes an item oversized.
    OversizedRechecks = 15,
    /// The retry of a group redrives any number of dependents, in steps.
    DependentsReturnInSteps = 15,
    /// A queue's history has its recent pauses, and the groups of its entries.
    PausesAndGroupsInHistory = 15,
    /// Spaces can be partitioned.
    Partitions = 16,
    /// The record of a dequeue over several partitions follows its items and its request id to other partitions.
    AnchoredDequeues = 17,
    /// Running work takes along what rate limits have counted for it, so it gets its refund in another partition.
    MovedCharges = 17,
    /// Requests can be checked against rate limits without a counter.
    Checks = 17,
    /// The usage of a rate limit is dropped soon after its rule, and that of a calendar quota not all at once.
    WindowCleanup = 17,
    /// Under a sliding window, capacity is also reserved for a heavy item that an increment or a check overtakes.
    HeavyItemsInWindows = 17,
    /// Nodes can ask each other how many items of a queue could start.
    StartableCounts = 17,
    /// Nodes have zones, and the catalogue knows those that are away.
    Zones = 18,
    /// A transfer converts every stored time to the clock of its receiver, in both directions.
    ShiftedTimes = 18,
    /// An item with a `due_at` is due by the wall clock, also if the time of the log is behind.
    WallClockDueTimes = 18,
    /// The anchor of a dequeue over several partitions chooses one answer for all its attempts.
    ChosenAnswers = 18,
    /// Partitions report whether a worker waits for a loan, and the home stores an upper bound of what each has borrowed.
    LoanCeilings = 18,
    /// Under a global limit, a partition serves any of the workers that also wait in other partitions, and not the oldest.
    SpreadWaiters = 18,
    /// The home of a partitioned space commits or aborts each transfer. An isolation can be taken back, and a lost partition given up.
    AbortableTransfers = 18,
    /// Queries over several spaces can have fields and cursors. It changes no entry. The first builds of this version reject these reads.
    ShardedQueries = 18,
    /// The stored reason of an item whose dependency has failed says "its dependency".
    DependencyReasons = 19,
    /// Attempts and items that end leave records on disk, which replace the finished items in memory. Dead letters beyond the
    /// limit move there. Bulk operations have no bound on their size, and the journal gets their final count.
    Records = 20,
    /// The ids of new items differ between clusters and between spaces.
    SaltedItemIds = 20,
    /// Archived dead letters learn that a dependency has succeeded.
    ArchivedDependents = 21,
    /// The counts of bulk operations move with the last values of a partition.
    MovedOperations = 21,
    /// A segment of dead letters keeps its position when some are taken out.
    StableSegmentAges = 21,
    /// Apps declare their state and workers register. Jobs follow the declaration of their task, and can have a failure handler. A map
    /// and its merge are one thing.
    Declarations = 21,
    /// A new limit of a task counts its running jobs, and the rate limit of a renamed task keeps its usage.
    CarriedLimits = 22,
    /// A space remembers its last restore from a backup.
    RestoreMarks = 22,
    /// A declared queue that is deleted is created again. An isolated queue orders versions like its space. All work of apps is charged.
    AppUpkeep = 22,
    /// Rules can be adaptive, with circuit breakers, and paced.
    FlowControl = 22,
    /// Usage counts also if its start has left the window, and a check can report it. A spent rate limit refuses a cost of 0.
    UsageAfterwards = 22,
    /// What happens at a deadline has no sender. Before, it had that of the last command, which a snapshot does not keep.
    DeadlinesWithoutSender = 22,
    /// A space is restored with its partitions and isolated queues, and a new cluster remembers the groups of a backup.
    RestoredPlacement = 22,
    /// A group without a majority can be replaced by a copy of one replica. A group that has a space is not removed.
    RestartedGroups = 22,
    /// The catalogue has marks that make nodes remove deleted data from their disks. Deleting a space or a group sets one.
    Scrubs = 22,
    /// A backup holds back new transfers between partitions, and can read a group without its payloads.
    ContinuousBackups = 22,
    /// Everything that has one key value can be erased.
    Erasure = 22,
    /// Declarations, signals and dependencies carry the grants of their caller, and reach no further.
    DeclarationGrants = 23,
    /// The pools of one version add up, and stay in force without workers. Equal workers share a row, and need no plan.
    WorkerPools = 23,
    /// A declared rule is what it counts. It is enforced until its heir is, which gets its usage and overrides. Undeclared settings are reset.
    LastingLimits = 23,
    /// An outdated dead letter never returns, and a retry withdraws its handler. An expiry is a reason. A map has one merge in all libraries.
    CurrentJobs = 23,
    /// A space that is partitioned by `task` refuses failure handlers with another task.
    RoutedHandlers = 23,
    /// Capacity goes to the item whose turn it is under each bucket, whatever its weight, and whichever waiting consumer wants it.
    BestItemFirst = 23,
    /// An identity that loses no rights keeps its waits, and a retry is recognized whatever the grants of its caller are by then.
    AddedGrants = 23,
    /// The retry of a wait whose end no caller has seen keeps the deadline of that wait.
    KeptDeadlines = 23,
    /// The change of a rule grants nothing to a waiter whose caller is away.
    NoGrantsToAbsentCallers = 23,
}

/// This build is too old for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the log has version {found}, and this program can follow up to {newest}; start a newer version of willow")]
pub struct TooNew {
    /// The version of the log.
    pub found: LogVersion,
    /// The newest version that this build can follow.
    pub newest: LogVersion,
}
