//! Known bugs that the simulation puts back on purpose, to prove that its checkers find them.
//!
//! [`is_on`] is always false in normal builds. Only the simulation and tests enable this crate's feature `bugs`, and then switch on one
//! bug at a time. Each bug is one line where a developer would make the mistake.

/// A bug that systems like this one have had.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Bug {
    /// Locks: a new client gets a lock that others are already waiting for.
    BargingNewcomer,
    /// Locks: an ended session stays in the wait queue, and can still be granted a lock.
    GrantToDeadSession,
    /// Locks: each lock counts its own tokens, and starts at 1 again when it is created again.
    TokenPerLock,
    /// Locks: a heartbeat succeeds, but the lease is not extended.
    RenewalForgotten,
    /// Limits: a request passes while the limit is not reached yet, however large its amount is.
    LimitWithoutAmount,
    /// Limits: a rate limit uses fixed windows, so twice the limit can start around a window boundary.
    FixedWindow,
    /// Limits: work on borrowed capacity is never preempted.
    LentCapacityKept,
    /// Limits: a delivery whose lease expires does not release its capacity.
    SlotLeakedOnExpiry,
    /// Queue: a failed attempt overwrites newer data of the item with its own.
    StalePayloadOnNack,
    /// Queue: any lease token is accepted for a delivery in flight.
    StaleLeaseAccepted,
    /// Queue: a cancelled item is retried when it fails.
    CancelledWorkRetried,
    /// Queue: each channel has a turn, so a value with many channels has many turns.
    TurnForEachChannel,
    /// Queue: in a strict FIFO channel, other items overtake a failed item until it is due again.
    FailedItemOvertaken,
    /// Queue: an item is delivered before its dependencies have finished.
    BeginsTooEarly,
    /// Queue: a scheduled item is enqueued again if a node reports the same due time again.
    DueTimeCountsTwice,
    /// Queue: the next page of items starts at the next channel, even if this channel has more items.
    PageForgetsPlace,
    /// Queue: the next page of items starts after the last item's row id, not after its position in the order.
    PageByDocId,
    /// Requests: the response to a request that had to wait is not recorded.
    WaitNotRecorded,
    /// Callers: a lock or item is granted to a client that has disconnected.
    AbsentCallerServed,
    /// Callers: a grant is not revoked although its response could not be written.
    LostAnswerKept,
    /// Callers: if a connection is reset soon after a response was written, the grant is revoked.
    ResetMeansUnread,
    /// Snapshots: they leave out the recorded requests.
    RecordNotInSnapshot,
    /// Snapshots: waiters for a lock are restored, but not put back in the wait queue.
    WaiterNotRestored,
    /// Snapshots: an entry that changes while the snapshot is written is saved in its new state.
    SnapshotSeesChanges,
    /// Snapshots: a node that gets a snapshot installs the newest one on its disk. This may be one that it has just written.
    NewestSnapshotInstalled,
    /// Payloads: those that only a snapshot names are freed.
    PayloadFreedTooEarly,
    /// Payloads: those of a snapshot stay when the snapshot is removed.
    PayloadNeverFreed,
    /// Payloads: a snapshot replaces the log before its payloads are durable.
    SnapshotBeforePayloads,
    /// Disk: the rest of a write that a crash cut short is accepted as a complete write.
    TornTailAccepted,
    /// Disk: a write is acknowledged before it is synced.
    AckBeforeSync,
    /// Disk: a vote is given, but not saved.
    VoteNotSaved,
    /// Disk: a node with a full disk rejects everything, even commands that would free space.
    FullDiskRefusesAll,
    /// Election: a leader that cannot save the term of the next one keeps believing that it leads.
    OldLeaderGoesOn,
    /// Election: a leader whose disk hangs hands over to itself, and waits forever.
    LeaderFollowsItself,
    /// Election: a restarted leader continues its term, even if it has lost entries of it.
    LeaderResumesTerm,
    /// Reads: a leader serves a read without confirming its leadership.
    ReadWithoutQuorum,
    /// Time: a new leader stamps entries with its own clock, even if the log's time is different.
    LeaseShortenedOnFailover,
    /// Routing: a request that may have taken effect is retried at the next leader, which cannot deduplicate it.
    UnsafeRetry,
    /// Moves: a snapshot leaves out a space before the new group of the space has a leader.
    SpaceLeftOutTooEarly,
    /// Moves: a node that leaves a group forgets its votes and how much it had.
    VoteForgottenAtLeave,
    /// Moves: a new member of a group starts without data, as if the group were new.
    MemberBegunEmpty,
    /// Moves: the time of a new group starts with the wall clock of its leader.
    NewGroupWithOwnTime,
    /// Moves: the revisions of a new space do not start after those of deleted spaces.
    DeletedRevisionIgnored,
    /// Moves: a late message creates a space again in the group that it has left.
    MovedSpaceCreatedAgain,
    /// Moves: waiting calls are not forwarded to the new group of their space.
    WaitsLeftBehind,
    /// Moves: the rows of a queue that leaves its space are read as they are later, and not as they were at the entry.
    QueueReadTooLate,
    /// Moves: the mirror of a space misses the last steps before its queue leaves.
    MirrorMissesSteps,
    /// Moves: the draft of a first snapshot keeps a row that has changed since it was written.
    DraftMissesChanges,
    /// Costs: work that has used more than its estimate is not charged the difference.
    ExcessUsageIgnored,
    /// Adaptive limits: each refusal lowers the limit, also that of work which started before the last decrease.
    EveryRefusalLowers,
    /// Adaptive limits: when a probe is due, all waiting work starts.
    BreakerProbesWithAll,
    /// Erasure: records that are sealed into segments stay.
    ErasureSkipsSegments,
    /// Timeouts: a heartbeat extends an attempt beyond its maximum runtime.
    HeartbeatOutlivesTimeout,
    /// Groups: a group ends as soon as its members have, although it is not sealed.
    GroupEndsUnsealed,
    /// Snoozing: a snoozed item goes to the back of its channel.
    SnoozeLosesPosition,
    /// Moves: a queue that has left its space can still be used there.
    QueueInTwoSpaces,
    /// Access: an identity uses permissions that it has lost, at a node that does not know this.
    LostRightsCount,
    /// Access: a waiting request is granted although its identity has lost its permissions.
    WaitOutlivesRights,
    /// Addresses: a node announces its address only if it has a leader. But without the other nodes, it never gets one.
    MovedNodeSilent,
    /// Chains: a request that would deadlock waits like any other, and so do all others in the cycle.
    CircleNotSeen,
    /// Disk: a log that has lost its tail is opened as if it were complete.
    LostTailIgnored,
    /// Disk: a node rebuilds its damaged log from what is left, and votes at once.
    DamagedNodeVotes,
    /// Disk: a node follows a leader whose log contradicts what the node has applied.
    AppliedEntryOverwritten,
    /// Disk: replicas whose digests differ keep serving.
    DigestMismatchIgnored,
    /// Snapshots: the log is purged up to the newest snapshot, so the older one cannot replace it.
    PurgedPastOlderSnapshot,
    /// Membership: a member that is started without its peers believes the members in its snapshot, and leads alone.
    MemberRunsAlone,
    /// Membership: a leaving node is removed from the catalogue while another group still needs it.
    LeavesCatalogueFirst,
    /// Membership: a node that is joining a group checks commands against the log version of its empty replica.
    EmptyReplicaRefuses,
    /// Membership: a wiped first node serves a second cluster while the first one calls it.
    SecondClusterServes,
    /// Membership: a learner is promoted when it lacks few entries, however large they are.
    LearnerPromotedEarly,
    /// Upgrades: the version of the log rises as soon as the leader can follow it.
    VersionRaisedEarly,
    /// Upgrades: a group applies a forwarded command before its own log has the version that the command needs.
    CommandBeforeItsVersion,
    /// A partition executes a command for a value that has moved away.
    StaleMapAccepted,
    /// The lender counts only loans, and forgets that a partition still uses recalled capacity.
    CapacityLentTwice,
    /// A partition accepts loans from a lender that was replaced.
    OldLenderAccepted,
    /// The record of a dequeue does not move with the hash of its request id, so a retry takes other items.
    AnchorLeftBehind,
    /// Running work leaves the global windows of its old partition, but does not enter those of the new one.
    MovedChargeDropped,
    /// The report that a caller is gone does not follow its grant to another partition.
    ReportStaysBehind,
    /// A check counts in a bucket once for each of its entries.
    CheckCountsEachEntry,
    /// A check that one limit refuses still uses up the others.
    RefusedCheckCounts,
    /// A node refuses a check by its own replica, which may be behind.
    CheckRefusedByStaleReplica,
    /// A partition that receives values continues with its own, lower revision.
    TokensRestartAfterTransfer,
    /// Time: after a rolling restart, the clock of an idle group continues from its last entry.
    IdleClockSetBack,
    /// Time: a transfer copies stored times to a partition with another clock as they are.
    TransferForgetsShift,
    /// Time: a damaged file with the offsets of the clocks is believed.
    ClockFileUnchecked,
    /// Time: an item with a `due_at` is late by as much as the log is behind the wall clock.
    DueAtByLogTime,
    /// Time: leases run out while their group has no majority, although no client can renew them.
    LeasesRunWithoutLeader,
    /// Deletion: the name of a partitioned space is free before its partitions have reported their revisions.
    TokensReusedAfterDelete,
    /// Deletion: a forced deletion waits for the partitions of the space.
    ForceMissesPartitions,
    /// Deletion: the snapshot folder of a deleted group stays.
    GroupFolderLeft,
    /// Transfers: the sender stays paused for as long as the receiver is away.
    TransferNeverAborted,
    /// Loans: capacity stays reserved for an item that no worker waits for.
    ReservationOutlivesDemand,
    /// Loans: a check that needs a loan waits for a partition that is unavailable.
    LoanWaitsForAllPartitions,
    /// Requests: two overlapping attempts of one dequeue take items in different partitions.
    TwinDequeueTakesTwice,
    /// Disk: results are stored although they use up the reserve.
    ResultsIgnoreReserve,
    /// Disk: dead payloads are freed only after a write that needs free space.
    FreeingNeedsSpace,
    /// Health: a group counts as available because a node has the role of its leader.
    HealthFromRole,
    /// Health: a node is ready while it still repairs a group other than the first two.
    ReadyDuringRepair,
    /// Distance: Raft's timeouts ignore the round trip.
    FixedRaftTimeouts,
    /// Distance: a leader that cannot commit keeps its followers from electing another one.
    StalledLeaderStays,
    /// Zones: replicas are placed without regard to zones.
    ZoneHoldsMajority,
    /// Zones: the replicas of a node that stays away are not rebuilt.
    LostReplicaNotRebuilt,
    /// Sessions: a late move to a partition brings back a session that has ended.
    EndedSessionReturns,
    /// Requests: an attempt that its caller has abandoned is retried, and takes capacity for nobody.
    AbandonedAttemptRetried,
    /// Time: a replica without any entry reports its wall clock as the time of the log.
    EmptyReplicaTellsTime,
    /// Snapshots: the transfer of a snapshot that a node already has keeps it from writing its own.
    OldTransferBlocksSnapshots,
    /// Routing: a leader that is cut off from its group keeps the requests that other nodes forward to it.
    CutOffLeaderKeepsRequests,
    /// Digests: the leader of a group that has stopped keeps waiting for its digest.
    StoppedGroupAwaitsDigest,
    /// Records: a segment lacks the last of its records.
    SealLosesLastRecord,
    /// Records: a dead letter beyond `max_dead_letters` is dropped instead of archived.
    EvictedDeadLetterDropped,
    /// Records: archived dead letters stay in their segment when their value moves to another partition.
    ArchiveLeftBehind,
    /// Records: a snapshot does not hold the payloads of segments.
    SegmentFreedTooEarly,
    /// Apps: the version whose worker has started last is in force.
    LastStartDecides,
    /// Failure handlers: only an item that was given up gets its handler.
    HandlerOnlyForGiveUp,
    /// Declarations: a replaced rule is deleted while its successor is still counting.
    OldRuleEndsEarly,
    /// Declarations: a renamed rate limit starts at zero.
    UsageNotInherited,
    /// Declarations: a pool without workers loses its limits.
    StoppedPoolDropped,
    /// Grants: a declaration needs grants for its own text, but not for what it replaces.
    DeclarationExceedsGrant,
    /// Grants: one tenant's worker can pause a bucket that others share.
    SignalExceedsGrant,
    /// Grants: an item can depend on one that its producer may not see.
    HiddenDependencyShown,
    /// Grants: cancelling a merge cancels members that its caller may not.
    MergeExceedsGrant,
    /// Queue: a redrive runs an old version once the newer one has ended.
    OutdatedLetterReturns,
    /// Queue: a failure handler runs although its job was retried.
    HandlerNotWithdrawn,
    /// Partitions: a failure handler stays in the partition of its job, although it has another value.
    HandlerSkipsRouting,
    /// Queue: capacity goes to the worker that has waited longest, although another one wants a more urgent item.
    OldestWorkerTakesCapacity,
    /// Queue: reserved capacity goes to others if the worker of the item only polls.
    NothingKeptForPolls,
    /// Partitions: a waiter loses the loan of one global limit whenever it waits for that of another.
    LoansNeverMeet,
    /// Partitions: after a change of any rule, the lender does not know whose turn it is.
    LenderForgetsTurns,
    /// Queue: the turns that an item has lost, and its reservation, end when it expires.
    TurnsExpire,
    /// Queue: every channel whose blocking limit has changed ten times gets a position in the wait queues.
    EachChannelReserves,
    /// Limiter: what borrowers have given back is lent again as soon as no worker of its owner waits.
    ReclaimedIsLentAgain,
    /// Partitions: a heavy item reserves one loan without finding out whether it could get the others.
    OtherLoanNeverTried,
    /// Queue: an urgent item uses up the reservation of a heavier one in its channel.
    UrgentItemUsesReservation,
    /// Limiter: a waiter within its share reserves nothing under its other limits.
    OwnerWaitsForOneLimit,
    /// Queue: the first poll of each worker reserves, however many others have stayed away.
    SlowPollsReserveAgain,
    /// Queue: an item whose worker was disconnected goes behind all waiting increments.
    ItemLosesPosition,
    /// Limiter: usage that checks report afterwards causes no reservation for a heavy item.
    ReportedUsageOvertakes,
    /// Partitions: a new lender serves the partitions in the order of their numbers.
    NewLenderHasNoTurns,
    /// Limiter: a waiter reserves its other limits because it is overtaken there, however long its own one stays full.
    ReservesWhileBlocked,
    /// Queue: capacity that has added up for an item goes to others while its worker reconnects.
    AbsentWorkerLosesTurn,
    /// Limiter: a waiter keeps its other limits for good, although the work in its way needs one of them to end.
    ReservationDeadlocks,
    /// Queue: an item loses ten long windows before it reserves.
    WholeWindowsLost,
    /// Partitions: one that asks later takes the capacity which has added up for a heavy item.
    NewcomerTakesLoan,
    /// Queue: a worker whose long wait has got another item does not count as one that polls.
    AnsweredWorkerLosesTurn,
    /// Limiter: a polled item does not hear that increments, checks or other partitions have taken the capacity of a long window.
    IncrementsTakeEachPeriod,
    /// Limiter: an item reserves although it does not fit beside what its own share keeps starting.
    OwnShareBlocksReservation,
    /// Limiter: an increment that does not fit beside busy shares holds back all who come later.
    CrowdedOutHoldBlocks,
    /// Limiter: a request within a guarantee is not found behind 16 larger ones of its share.
    ShareHiddenByLargeWaiters,
    /// Limiter: borrowers are preempted for a request that has to wait behind a larger one of its share.
    PreemptsBehindLargerRequest,
    /// Queue: of the blocked channels of a share, only one at a time asks for its capacity.
    ClosedSetHidesOwners,
    /// Queue: a new request takes items that are still to be offered to waiting workers.
    NewcomerTakesOffers,
    /// Limiter: borrowers get the guarantee of a share whose items are still being handed out.
    BorrowersPassHandOut,
    /// Limiter: the same for waiters that join their wait queues again, as after the change of a rule.
    RejoiningWaitersPassHandOut,
    /// Limiter: new requests pass the waiters that the change of a rule has yet to move.
    NewcomersPassRecheck,
    /// Limiter: the change of a rule serves borrowers before it has moved the younger waiters of a share.
    RecheckServesBorrowersFirst,
    /// Partitions: work that lacks a loan is refused as over its limit while nobody can lend.
    MissingLenderLooksLikeLimit,
    /// Groups: a long change of a rule without a request id runs again if its space is isolated meanwhile.
    LongChangeRunsTwice,
    /// Retries: a wait that has timed out before its resend, or that a paused partition has sent away, begins again in full.
    RetryWaitsAnew,
    /// Limiter: the change of a rule grants a waiting increment although its caller is away.
    RecheckServesAbsentCaller,
    /// Partitions: requests for healthy partitions fail while the home has no majority.
    PartitionsNeedHome,
    /// Limiter: a waiter that is too large for a new rule keeps holding others back where it waits.
    NewRuleIgnoresWaiters,
    /// Limiter: a request that has to wait until its own share uses less holds all other teams back.
    StalledShareBlocksOthers,
    /// Access: the majority of any group lets a node serve stale reads of all groups.
    AnyMajorityConfirmsRights,
    /// Access: an identity keeps its epoch when another takes over its callers, so only their own node aborts their waits.
    TakeoverRaisesNoEpoch,
    /// Lender: waiters that have lost a loan go first for ever, so a stream of them starves all other partitions.
    StarvingWaitersAlwaysFirst,
    /// Limiter: a void loan is not renewed for a starving waiter while that waits for another limit.
    ReservedLoanStaysVoid,
    /// Partitions: a worker without a filter loses its position in all but one partition when its connection is lost.
    CopyLosesPosition,
    /// Queue: channels that a third limit blocks count among the few that may reserve under two others.
    BlockedChannelsGoFirst,
    /// Queue: a claim that is not in turn takes the one position that all items have among waiting increments.
    AnyClaimTakesPosition,
    /// Limiter: a partition keeps its position among the others after a poll has got the capacity that was kept for it.
    PollKeepsPosition,
    /// Queue: a claim loses its position under a long window whenever another limit blocks it for a moment.
    BlockedClaimLosesPosition,
    /// Node: if a worker's wait fails in one partition, its waits in the others end for good.
    FailedWaitEndsCopies,
    /// Node: a worker's wait in a partition ends for good if its resent request is cut short there.
    CutRetryEndsCopy,
    /// Queue: a queue keeps the turn among increments until one of its items starts in that turn.
    PositionKeepsTurn,
    /// Queue: only the oldest polled channel counts the turns that it loses.
    OldestPollHidesOthers,
    /// Node: a retried dequeue looks for its first attempt only where the caller's new grants lead.
    RetryFollowsNewGrants,
    /// Node: the first message of the leader makes a node trust what it knows of identities.
    ContactConfirmsRights,
    /// A retry counts as another request if other grants have narrowed it.
    RetryNarrowedAnew,
    /// A restarted node goes by its stored identities if it has not caught up within a second.
    StoredRightsAfterTimeout,
    /// A node that was paused goes by its old identities until the leader's next message.
    PausedNodeTrustsRights,
    /// A node that cannot reach the leader of the catalogue goes by its old identities, although the others have newer ones.
    CutOffNodeTrustsRights,
    /// A revocation never reaches a group whose leader is cut off from the leader of the catalogue.
    OnlyLeaderFences,
    /// A node that restarts without a majority serves stale reads by its stored identities.
    RestartedNodeTrustsForever,
    /// A node that is cut off keeps its waiting callers until they have lost their positions.
    CutOffNodeKeepsWaits,
    /// A node that resumes after a pause takes a broken connection for a partition.
    WokenNodeGivesUpAtOnce,
}

impl Bug {
    /// The known bugs that random simulations find. The others need a rare sequence of events: each has a scripted scenario
    /// in the tests of `willow-node`.
    pub const ALL: &'static [Self] = &[
        Self::BargingNewcomer,
        Self::GrantToDeadSession,
        Self::TokenPerLock,
        Self::RenewalForgotten,
        Self::LimitWithoutAmount,
        Self::FixedWindow,
        Self::LentCapacityKept,
        Self::SlotLeakedOnExpiry,
        Self::StalePayloadOnNack,
        Self::StaleLeaseAccepted,
        Self::CancelledWorkRetried,
        Self::TurnForEachChannel,
        Self::FailedItemOvertaken,
        Self::BeginsTooEarly,
        Self::DueTimeCountsTwice,
        Self::PageForgetsPlace,
        Self::PageByDocId,
        Self::WaitNotRecorded,
        Self::AbsentCallerServed,
        Self::LostAnswerKept,
        Self::ResetMeansUnread,
        Self::RecordNotInSnapshot,
        Self::WaiterNotRestored,
        Self::SnapshotSeesChanges,
        Self::NewestSnapshotInstalled,
        Self::PayloadFreedTooEarly,
        Self::PayloadNeverFreed,
        Self::AckBeforeSync,
        Self::VoteNotSaved,
        Self::FullDiskRefusesAll,
        Self::OldLeaderGoesOn,
        Self::LeaderFollowsItself,
        Self::LeaderResumesTerm,
        Self::ReadWithoutQuorum,
        Self::LeaseShortenedOnFailover,
        Self::UnsafeRetry,
        Self::SpaceLeftOutTooEarly,
        Self::VoteForgottenAtLeave,
        Self::MemberBegunEmpty,
        Self::NewGroupWithOwnTime,
        Self::DeletedRevisionIgnored,
        Self::MovedSpaceCreatedAgain,
        Self::WaitsLeftBehind,
        Self::QueueReadTooLate,
        Self::QueueInTwoSpaces,
        Self::LostRightsCount,
        Self::WaitOutlivesRights,
        Self::MovedNodeSilent,
        Self::CircleNotSeen,
        Self::LostTailIgnored,
        Self::DamagedNodeVotes,
        Self::VersionRaisedEarly,
        Self::CommandBeforeItsVersion,
        Self::IdleClockSetBack,
        Self::TokensReusedAfterDelete,
        Self::ForceMissesPartitions,
        Self::GroupFolderLeft,
        Self::TransferNeverAborted,
        Self::LostReplicaNotRebuilt,
        Self::ReservationOutlivesDemand,
        Self::LoanWaitsForAllPartitions,
        Self::FixedRaftTimeouts,
        Self::StalledLeaderStays,
        Self::TwinDequeueTakesTwice,
        Self::HealthFromRole,
        Self::ZoneHoldsMajority,
        Self::SealLosesLastRecord,
        Self::EvictedDeadLetterDropped,
        Self::ArchiveLeftBehind,
        Self::SegmentFreedTooEarly,
        Self::LastStartDecides,
        Self::EveryRefusalLowers,
        Self::BreakerProbesWithAll,
        Self::HandlerOnlyForGiveUp,
        Self::ErasureSkipsSegments,
    ];

    /// The bug with this name, as [`Debug`](std::fmt::Debug) writes it.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|bug| format!("{bug:?}") == name)
    }
}

#[cfg(feature = "bugs")]
thread_local! {
    static ON: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

/// Switches this bug on for this thread, and all others off.
#[cfg(feature = "bugs")]
pub fn switch(bug: Option<Bug>) {
    ON.set(bug);
}

#[cfg(feature = "bugs")]
static ON_EVERYWHERE: std::sync::OnceLock<Bug> = std::sync::OnceLock::new();

/// Switches a bug on for all threads, until the process ends. Only the first call counts.
#[cfg(feature = "bugs")]
pub fn switch_for_process(bug: Bug) {
    ON_EVERYWHERE.get_or_init(|| bug);
}

/// Whether this bug is switched on.
#[cfg(feature = "bugs")]
#[must_use]
pub fn is_on(bug: Bug) -> bool {
    ON.get() == Some(bug) || ON_EVERYWHERE.get() == Some(&bug)
}

/// Whether this bug is switched on: never in this build.
#[cfg(not(feature = "bugs"))]
#[must_use]
pub const fn is_on(_bug: Bug) -> bool {
    false
}
