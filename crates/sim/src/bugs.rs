//! Known bugs: switches them on, and names the checkers that must find them.

use willow_model::{
    bugs::{self, Bug},
    visits,
};

/// Switches this bug on for this thread, and all others off. Caches become small, so that short runs fill them.
pub fn switch(bug: Option<Bug>) {
    visits::use_small_bounds(true);
    bugs::switch(bug);
    willow_storage::bugs::switch(match bug {
        Some(Bug::TornTailAccepted) => Some(willow_storage::bugs::Bug::TornTailAccepted),
        Some(Bug::LostTailIgnored) => Some(willow_storage::bugs::Bug::LostTailIgnored),
        _ => None,
    });
}

/// The checkers that fail when clients do not see one common, lasting history.
const HISTORY: &[&str] = &[
    "nothing lost",
    "reads are fresh",
    "tokens increase",
    "locks linearizable",
    "counters linearizable",
    "pages exactly once",
    "repeats",
];

/// The checkers that check the property which the bug breaks. Other checkers may also complain, or complain earlier:
/// for example, if the cluster makes no progress or replicas differ. But this does not show what is wrong.
#[must_use]
#[expect(clippy::too_many_lines, reason = "a table with a row for each bug")]
pub const fn finders(bug: Bug) -> &'static [&'static str] {
    match bug {
        Bug::BargingNewcomer => &["lines are fair"],
        Bug::GrantToDeadSession => &["dead sessions"],
        Bug::TokenPerLock => &["tokens increase"],
        Bug::RenewalForgotten | Bug::LeaseShortenedOnFailover => &["leases last"],
        Bug::LimitWithoutAmount => &["counters linearizable", "never over a limit"],
        Bug::FixedWindow => &["windows are never exceeded"],
        Bug::LentCapacityKept | Bug::CircleNotSeen => &["liveness"],
        Bug::SlotLeakedOnExpiry => &["in flight is leased"],
        Bug::StalePayloadOnNack => &["payloads are new"],
        Bug::CancelledWorkRetried => &["cancelled work stops"],
        Bug::TurnForEachChannel => &["values take turns"],
        Bug::FailedItemOvertaken | Bug::BeginsTooEarly => &["work is in order"],
        Bug::DueTimeCountsTwice => &["due times count once"],
        Bug::StaleLeaseAccepted => &["once in flight"],
        Bug::PageForgetsPlace | Bug::PageByDocId => &["pages exactly once"],
        Bug::WaitNotRecorded | Bug::RecordNotInSnapshot => &["repeats"],
        Bug::AbsentCallerServed | Bug::LostAnswerKept => &["nothing for nobody"],
        Bug::ResetMeansUnread => &["locks linearizable", "leases last", "once in flight"],
        // If such a node leads, it gives the lock to others. If not, it still grants it to the waiters in its own wait queue.
        Bug::WaiterNotRestored => &["lines are fair", "locks linearizable", "tokens increase"],
        // Acknowledged data is gone or has changed. Which of these checkers notices it depends on the data.
        Bug::SnapshotSeesChanges | Bug::AckBeforeSync | Bug::LeaderResumesTerm => HISTORY,
        // The node lacks entries, and does not know it.
        Bug::NewestSnapshotInstalled => &["equal digests"],
        // After a restart, nodes ask for votes in terms that are older than their own log, and none is elected. This
        // happens long before a node votes twice in a term.
        Bug::VoteNotSaved => &["liveness"],
        Bug::FullDiskRefusesAll | Bug::OldLeaderGoesOn | Bug::LeaderFollowsItself => &["liveness"],
        Bug::ReadWithoutQuorum => &["reads are fresh", "locks linearizable", "counters linearizable"],
        Bug::UnsafeRetry => &["repeats", "locks linearizable", "counters linearizable"],
        Bug::SpaceLeftOutTooEarly => &["liveness"],
        Bug::VoteForgottenAtLeave | Bug::MemberBegunEmpty | Bug::MovedSpaceCreatedAgain => HISTORY,
        Bug::NewGroupWithOwnTime => &["leases last"],
        Bug::LostRightsCount | Bug::WaitOutlivesRights => &["lost rights stay lost"],
        Bug::DeletedRevisionIgnored => &["spaces go on"],
        Bug::WaitsLeftBehind | Bug::MovedNodeSilent => &["liveness"],
        Bug::QueueReadTooLate | Bug::QueueInTwoSpaces => HISTORY,
        Bug::LostTailIgnored | Bug::DamagedNodeVotes => HISTORY,
        Bug::PayloadFreedTooEarly | Bug::PayloadNeverFreed => &["liveness"],
        Bug::VersionRaisedEarly => &["liveness"],
        Bug::CommandBeforeItsVersion => &["quotas are exact"],
        Bug::IdleClockSetBack => &["time holds"],
        Bug::TokensReusedAfterDelete => &["spaces go on", "lost tokens never repeat"],
        Bug::ForceMissesPartitions => &["operations end", "lost tokens never repeat"],
        Bug::GroupFolderLeft => &["operations end"],
        Bug::TransferNeverAborted => &["operations end"],
        Bug::LostReplicaNotRebuilt => &["operations end"],
        Bug::ReservationOutlivesDemand => &["capacity is available"],
        Bug::LoanWaitsForAllPartitions => &["progress during faults"],
        Bug::FixedRaftTimeouts => &["progress during faults"],
        Bug::StalledLeaderStays => &["progress during faults"],
        Bug::TwinDequeueTakesTwice => &["overlapping attempts"],
        Bug::HealthFromRole => &["health is accurate"],
        Bug::ZoneHoldsMajority => &["no zone has a majority"],
        Bug::SealLosesLastRecord
        | Bug::EvictedDeadLetterDropped
        | Bug::ArchiveLeftBehind
        | Bug::SegmentFreedTooEarly => &["one record for each item"],
        Bug::LastStartDecides => &["declarations are in force"],
        Bug::HandlerOnlyForGiveUp => &["one handler for each dead letter"],
        Bug::EveryRefusalLowers | Bug::BreakerProbesWithAll => &["limits adapt and pace"],
        Bug::ErasureSkipsSegments => &["erased data is gone"],
        // These are not in `Bug::ALL`.
        Bug::TornTailAccepted
        | Bug::AppliedEntryOverwritten
        | Bug::DigestMismatchIgnored
        | Bug::PurgedPastOlderSnapshot
        | Bug::SnapshotBeforePayloads
        | Bug::MemberRunsAlone
        | Bug::LeavesCatalogueFirst
        | Bug::EmptyReplicaRefuses
        | Bug::SecondClusterServes
        | Bug::MirrorMissesSteps
        | Bug::StaleMapAccepted
        | Bug::CapacityLentTwice
        | Bug::OldLenderAccepted
        | Bug::CheckCountsEachEntry
        | Bug::RefusedCheckCounts
        | Bug::CheckRefusedByStaleReplica
        | Bug::AnchorLeftBehind
        | Bug::MovedChargeDropped
        | Bug::ReportStaysBehind
        | Bug::TokensRestartAfterTransfer
        | Bug::DraftMissesChanges
        | Bug::ExcessUsageIgnored
        | Bug::HeartbeatOutlivesTimeout
        | Bug::GroupEndsUnsealed
        | Bug::SnoozeLosesPosition
        | Bug::TransferForgetsShift
        | Bug::ClockFileUnchecked
        | Bug::DueAtByLogTime
        | Bug::LeasesRunWithoutLeader
        | Bug::ResultsIgnoreReserve
        | Bug::FreeingNeedsSpace
        | Bug::ReadyDuringRepair
        | Bug::EndedSessionReturns
        | Bug::AbandonedAttemptRetried
        | Bug::EmptyReplicaTellsTime
        | Bug::OldTransferBlocksSnapshots
        | Bug::CutOffLeaderKeepsRequests
        | Bug::StoppedGroupAwaitsDigest
        | Bug::OldRuleEndsEarly
        | Bug::UsageNotInherited
        | Bug::StoppedPoolDropped
        | Bug::DeclarationExceedsGrant
        | Bug::SignalExceedsGrant
        | Bug::HiddenDependencyShown
        | Bug::OutdatedLetterReturns
        | Bug::HandlerNotWithdrawn
        | Bug::MergeExceedsGrant
        | Bug::HandlerSkipsRouting
        | Bug::OldestWorkerTakesCapacity
        | Bug::NothingKeptForPolls
        | Bug::LoansNeverMeet
        | Bug::LenderForgetsTurns
        | Bug::TurnsExpire
        | Bug::EachChannelReserves
        | Bug::ReclaimedIsLentAgain
        | Bug::OtherLoanNeverTried
        | Bug::UrgentItemUsesReservation
        | Bug::OwnerWaitsForOneLimit
        | Bug::SlowPollsReserveAgain
        | Bug::ItemLosesPosition
        | Bug::ReservesWhileBlocked
        | Bug::ReservationDeadlocks
        | Bug::WholeWindowsLost
        | Bug::NewcomerTakesLoan
        | Bug::AnsweredWorkerLosesTurn
        | Bug::IncrementsTakeEachPeriod
        | Bug::OwnShareBlocksReservation
        | Bug::CrowdedOutHoldBlocks
        | Bug::ShareHiddenByLargeWaiters
        | Bug::PreemptsBehindLargerRequest
        | Bug::ClosedSetHidesOwners
        | Bug::NewcomerTakesOffers
        | Bug::BorrowersPassHandOut
        | Bug::RejoiningWaitersPassHandOut
        | Bug::NewcomersPassRecheck
        | Bug::RecheckServesBorrowersFirst
        | Bug::MissingLenderLooksLikeLimit
        | Bug::LongChangeRunsTwice
        | Bug::RetryWaitsAnew
        | Bug::RecheckServesAbsentCaller
        | Bug::PartitionsNeedHome
        | Bug::NewRuleIgnoresWaiters
        | Bug::StalledShareBlocksOthers
        | Bug::AnyMajorityConfirmsRights
        | Bug::TakeoverRaisesNoEpoch
        | Bug::StarvingWaitersAlwaysFirst
        | Bug::ReservedLoanStaysVoid
        | Bug::CopyLosesPosition
        | Bug::BlockedChannelsGoFirst
        | Bug::AnyClaimTakesPosition
        | Bug::PollKeepsPosition
        | Bug::BlockedClaimLosesPosition
        | Bug::FailedWaitEndsCopies
        | Bug::CutRetryEndsCopy
        | Bug::PositionKeepsTurn
        | Bug::OldestPollHidesOthers
        | Bug::RetryFollowsNewGrants
        | Bug::RetryNarrowedAnew
        | Bug::StoredRightsAfterTimeout
        | Bug::PausedNodeTrustsRights
        | Bug::CutOffNodeTrustsRights
        | Bug::OnlyLeaderFences
        | Bug::RestartedNodeTrustsForever
        | Bug::WokenNodeGivesUpAtOnce
        | Bug::CutOffNodeKeepsWaits
        | Bug::ContactConfirmsRights
        | Bug::AbsentWorkerLosesTurn
        | Bug::ReportedUsageOvertakes
        | Bug::NewLenderHasNoTurns
        | Bug::LearnerPromotedEarly => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::CHECKERS;

    #[test]
    fn every_bug_has_a_checker_for_the_property_that_it_breaks() {
        for bug in Bug::ALL {
            assert!(!finders(*bug).is_empty(), "{bug:?}");
            for finder in finders(*bug) {
                assert!(CHECKERS.iter().any(|checker| checker.name == *finder), "{bug:?}: {finder}");
            }
        }
    }
}
