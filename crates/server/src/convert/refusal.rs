//! Converts errors of the core and the node to problems. Each variant has one code.

use willow_api::{ErrorCode, Problem, limiter::Blocking};
use willow_core::partition::PartitionError;
use willow_core::{Refusal, access, apps, catalogue, chain, limiter, locker, queue, space_list};
use willow_node::{BackupError, ClusterError, ProposeError, ReadError, SnapshotError, Unavailable};

use super::invalid::out_of_bounds;
use crate::{convert, reply::Failure};

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        problem(refusal).into()
    }
}

/// Why a proposal has no outcome. If it has a request id, it `is_retryable`: a retry cannot make the change twice.
pub(crate) fn propose_error(error: ProposeError, is_retryable: bool) -> Problem {
    let detail = error.to_string();
    match error {
        ProposeError::Refused(refusal) => problem(refusal),
        ProposeError::Overloaded { retry_after } => {
            let retry_after_ms = u64::try_from(retry_after.as_millis()).ok();
            Problem::new(ErrorCode::Overloaded, detail).with(|facts| facts.retry_after_ms = retry_after_ms)
        }
        ProposeError::Unavailable(unavailable) => Problem { detail, ..self::unavailable(&unavailable) },
        ProposeError::OutcomeUnknown { reason } => {
            outcome_unknown(format!("the outcome is unknown ({reason})"), is_retryable)
        }
        ProposeError::NoQuorum { limit_ms } => {
            let what =
                format!("no majority of the nodes has confirmed this within {limit_ms} ms, so its outcome is unknown");
            outcome_unknown(what, is_retryable)
        }
        ProposeError::ShuttingDown => {
            Problem::new(ErrorCode::ShuttingDown, detail).with(|facts| facts.retry_after_ms = Some(1000))
        }
        ProposeError::NotLeader { leader } => {
            let leader = leader.map(|node| node.0);
            Problem::new(ErrorCode::NotLeader, detail).with(|facts| facts.leader = leader)
        }
        ProposeError::TooLarge { limit, .. } => {
            let detail = format!("{detail}; send fewer or smaller items at once");
            Problem::new(ErrorCode::BodyTooLarge, detail).with(|facts| facts.max_bytes = u64::try_from(limit).ok())
        }
    }
}

/// Corrects an error that says that nothing was done, if an earlier step of the same request may have changed something.
pub(crate) fn after_write(problem: &Problem, is_retryable: bool) -> Option<Problem> {
    use ErrorCode::{DiskFull, MemoryFull, NoLeader, NotLeader, Overloaded, RightsChanged};
    matches!(problem.code, NoLeader | NotLeader | Overloaded | DiskFull | MemoryFull | RightsChanged).then(|| {
        outcome_unknown(
            format!("the request may have taken effect before it failed ({})", problem.detail),
            is_retryable,
        )
    })
}

pub(crate) fn outcome_unknown(what: String, is_retryable: bool) -> Problem {
    let problem = Problem::new(ErrorCode::OutcomeUnknown, what);
    Problem { retryable: is_retryable, ..problem.advise("retry with the same `request_id`") }
}

/// Why a node does nothing for this caller.
pub(crate) fn unavailable(why: &Unavailable) -> Problem {
    let detail = why.to_string();
    match why {
        Unavailable::DiskFull => {
            Problem::new(ErrorCode::DiskFull, detail).with(|facts| facts.retry_after_ms = Some(5000))
        }
        Unavailable::Storage(_) | Unavailable::Stopped(_) | Unavailable::Diverged(_) => {
            Problem::new(ErrorCode::StorageFailed, detail)
        }
        Unavailable::NoLeader | Unavailable::Repairing | Unavailable::SecondCluster(_) => {
            Problem::new(ErrorCode::NoLeader, detail).with(|facts| facts.retry_after_ms = Some(500))
        }
        Unavailable::Removed => Problem::new(ErrorCode::NodeRemoved, detail),
        Unavailable::Fenced(_) => Problem::new(ErrorCode::ClusterReplaced, detail),
    }
}

/// Why the cluster was not changed.
pub(crate) fn cluster_error(error: ClusterError) -> Failure {
    let detail = error.to_string();
    let problem = match error {
        ClusterError::NoSuchNode(_) => Problem::new(ErrorCode::NodeNotFound, detail),
        ClusterError::CannotLead(_) | ClusterError::NoAnswer(..) => Problem::new(ErrorCode::CannotLead, detail),
        ClusterError::LastNode(_) => Problem::new(ErrorCode::LastNode, detail),
        ClusterError::Propose(error) => propose_error(error, true),
        ClusterError::Slow(_) => Problem::new(ErrorCode::ChangePending, detail),
    };
    problem.into()
}

/// Why a read was not served.
pub(crate) fn read_error(error: ReadError) -> Failure {
    let detail = error.to_string();
    let problem = match error {
        ReadError::NotLeader { leader } => {
            let leader = leader.map(|node| node.0);
            Problem::new(ErrorCode::NotLeader, detail).with(|facts| facts.leader = leader)
        }
        ReadError::NoQuorum => {
            Problem::new(ErrorCode::NoQuorum, detail).with(|facts| facts.retry_after_ms = Some(1000))
        }
        ReadError::Stopped => Problem::new(ErrorCode::StorageFailed, detail),
        ReadError::NoLeader => unavailable(&Unavailable::NoLeader),
        ReadError::Removed => unavailable(&Unavailable::Removed),
        ReadError::Outage(outage) => unavailable(&outage),
    };
    problem.into()
}

/// Why there is no backup.
pub(crate) fn backup_error(error: BackupError) -> Failure {
    let detail = error.to_string();
    match error {
        BackupError::Read(error) => read_error(error),
        // Its text says how much disk space there is.
        BackupError::Snapshot(SnapshotError::DiskFull(_)) => {
            Problem { detail, ..unavailable(&Unavailable::DiskFull) }.into()
        }
        BackupError::Snapshot(_) => Problem::new(ErrorCode::StorageFailed, detail).into(),
        BackupError::CatchingUp => {
            Problem::new(ErrorCode::NotLeader, detail).with(|facts| facts.retry_after_ms = Some(1000)).into()
        }
        BackupError::NoSuchSpace(name) => no_such_space(&name).into(),
        BackupError::LacksPartitions(_) => Problem::new(ErrorCode::SpaceNotFound, detail).into(),
        BackupError::Group { .. } | BackupError::Moving => {
            Problem::new(ErrorCode::NoLeader, detail).with(|facts| facts.retry_after_ms = Some(1000)).into()
        }
    }
}

/// Why the machine refused a command.
pub(crate) fn problem(refusal: Refusal) -> Problem {
    let detail = refusal.to_string();
    match refusal {
        Refusal::RequestIdReused => {
            Problem::new(ErrorCode::RequestIdReused, "the request id was already used for a different request")
                .advise("choose a new `request_id`")
        }
        Refusal::AlreadyInitialized => Problem::new(ErrorCode::Internal, detail),
        Refusal::CursorBusy => {
            Problem::new(ErrorCode::Overloaded, detail).with(|facts| facts.retry_after_ms = Some(1000))
        }
        Refusal::PageToken(_) => Problem::new(ErrorCode::PageTokenMismatch, detail).at("page_token"),
        Refusal::WaitCancelled => Problem::new(ErrorCode::WaitCancelled, detail),
        Refusal::TooManyWaiters => {
            Problem::new(ErrorCode::TooManyWaiters, detail).with(|facts| facts.retry_after_ms = Some(1000))
        }
        Refusal::Lock(error) => lock(error, detail),
        Refusal::Limit(error) => limit(error, detail),
        Refusal::Circle(refused) => deadlock(*refused, detail),
        Refusal::Queue(error) => queue(error, detail),
        Refusal::Catalogue(error) => catalogue(&error, detail),
        Refusal::Group(error) => Problem::new(group(&error), detail),
        Refusal::SpaceList(error) => space(&error, detail),
        Refusal::Partition(error) => partition(&error, detail),
        Refusal::App(apps::Error::NoSuchApp(_)) => {
            Problem::new(ErrorCode::AppNotFound, detail).advise("list them with `GET /v1/apps`")
        }
        Refusal::App(apps::Error::Invalid { field, .. }) => Problem::new(ErrorCode::InvalidField, detail).at(field),
        Refusal::App(apps::Error::Unauthorized(_)) => Problem::new(ErrorCode::Forbidden, detail),
        Refusal::App(apps::Error::ReserveUsed) => Problem::new(ErrorCode::MemoryFull, detail),
        Refusal::RightsChanged => {
            Problem::new(ErrorCode::RightsChanged, detail).with(|facts| facts.retry_after_ms = Some(100))
        }
        Refusal::Access(error) => Problem::new(access(&error), detail),
        Refusal::SpaceMoved { .. } => {
            let detail = "the space is moving to other nodes, and they have not elected a leader yet; retry later";
            Problem::new(ErrorCode::NoLeader, detail).with(|facts| facts.retry_after_ms = Some(500))
        }
        Refusal::QueueMoved { .. } => {
            let detail = "the queue is moving to other nodes; retry later";
            Problem::new(ErrorCode::NoLeader, detail).with(|facts| facts.retry_after_ms = Some(500))
        }
        Refusal::NoSuchSpace => Problem::new(ErrorCode::SpaceNotFound, "the space of this request was deleted"),
        Refusal::NodeTooOld { .. } => Problem::new(ErrorCode::ChangePending, detail),
    }
}

/// The error is the one at the end of a wait, so that programs which give up then, and try again later, do so now.
fn deadlock(chain::Circle { denial, chain }: chain::Circle, detail: String) -> Problem {
    let denied = match denial {
        chain::Denial::Lock(error) => problem(error.into()),
        chain::Denial::Limit(error) => problem(error.into()),
    };
    Problem { detail, ..denied }.with(|facts| {
        (facts.reason, facts.advice, facts.retry_after_ms) = (None, None, None);
        facts.circle = Some(convert::chain::chain(chain));
    })
}

fn access(error: &access::Error) -> ErrorCode {
    use access::Error as E;
    match error {
        E::Grant(_) | E::IsPerson { .. } => ErrorCode::InvalidGrant,
        E::AlreadyExists { .. } | E::NameOfAnother { .. } => ErrorCode::AlreadyExists,
        E::NoSuchIdentity { .. } | E::NoSuchIssuer { .. } => ErrorCode::IdentityNotFound,
        E::NoAdministrator => ErrorCode::NoAdministrator,
        E::NotFirst => ErrorCode::Unauthenticated,
        E::BadName => ErrorCode::InvalidName,
        E::TooMuch { .. } => ErrorCode::OutOfBounds,
    }
}

fn space(error: &space_list::Error, detail: String) -> Problem {
    use space_list::Error as E;
    match error {
        E::AlreadyExists { .. } => Problem::new(ErrorCode::AlreadyExists, detail),
        E::Deleting { .. } => {
            let detail = format!("{detail}. If nodes of the space are lost for good, delete it again with --force");
            Problem::new(ErrorCode::SpaceDeleting, detail).with(|facts| facts.retry_after_ms = Some(1000))
        }
        E::NoSuchSpace { name } => no_such_space(name),
        E::Creating { .. } | E::LosesQueue { .. } => Problem::new(ErrorCode::ChangePending, detail),
        E::BadName | E::IsDefault | E::DefaultStays | E::IsIsolated { .. } => {
            Problem::new(ErrorCode::InvalidName, detail)
        }
        E::TooMany => Problem::new(ErrorCode::TooManySpaces, detail),
    }
}

fn lock(error: locker::Error, detail: String) -> Problem {
    use locker::Error as E;
    let about = |code, lock| Problem::new(code, detail.clone()).with(|facts| facts.lock = Some(lock));
    match error {
        E::Held { lock, holders, position, retry_after_ms } => {
            let problem = Problem::new(ErrorCode::LockHeld, how_held(&holders));
            problem.advise("wait with `wait_ms`, or retry later").with(|facts| {
                facts.lock = Some(lock);
                facts.holders = Some(holders.into_iter().map(convert::lock::holder).collect());
                facts.position = Some(position);
                facts.retry_after_ms = retry_after_ms;
            })
        }
        E::SessionExpired => Problem::new(ErrorCode::SessionExpired, detail),
        E::NotHeld { lock } => about(ErrorCode::LockNotHeld, lock),
        E::StaleToken { lock } => about(ErrorCode::StaleToken, lock),
        E::NoSuchLock { lock } => about(ErrorCode::LockNotFound, lock),
        E::ModeMismatch { lock } => Problem::new(ErrorCode::LockModeMismatch, "the lock is in use in another mode")
            .advise("use the same mode")
            .with(|facts| facts.lock = Some(lock)),
        E::UpgradeDeadlock { lock } => about(ErrorCode::LockUpgradeDeadlock, lock),
        E::OutOfBounds { field, bounds } => out_of_bounds(field, bounds),
        E::DuplicateLock => Problem::new(ErrorCode::DuplicateLock, detail).at("locks"),
        E::TooManyLocks => Problem::new(ErrorCode::TooManyLocks, detail),
        E::Full { .. } => Problem::new(ErrorCode::Overloaded, detail).with(|facts| facts.retry_after_ms = Some(1000)),
    }
}

/// Says how many permits of a semaphore are in use, if the refusal names all holders.
fn how_held(holders: &[locker::HolderView]) -> String {
    let permits = |holder: &locker::HolderView| match holder.mode {
        locker::Mode::Semaphore { permits, .. } => Some(u64::from(permits)),
        locker::Mode::Exclusive | locker::Mode::Shared => None,
    };
    match holders.iter().map(permits).sum::<Option<u64>>() {
        Some(permits @ 1..) if holders.len() < locker::HOLDERS_IN_REFUSAL => {
            format!("the lock is held; permits in use: {permits}")
        }
        _ => "the lock is held".to_owned(),
    }
}

fn limit(error: limiter::Error, detail: String) -> Problem {
    use limiter::Error as E;
    let plain = |code| Problem::new(code, detail.clone());
    match error {
        E::LimitReached { denied_by, retry_after_ms } => {
            let denied_by: Vec<_> = denied_by.into_iter().map(convert::limiter::blocking).collect();
            let last = denied_by.iter().max_by_key(|limit| limit.retry_after_ms);
            let has_capacity_again = || last.and_then(Blocking::has_room_again);
            let is_lent = || denied_by.iter().find_map(Blocking::is_lent);
            let is_throttled = || denied_by.iter().find_map(Blocking::is_throttled);
            let sentence = denied_by
                .iter()
                .find_map(Blocking::never_fits)
                .or_else(is_throttled)
                .or_else(has_capacity_again)
                .or_else(is_lent);
            let problem = match sentence.or_else(|| reservation(&denied_by)) {
                Some(detail) => Problem::new(ErrorCode::LimitReached, detail),
                None => Problem::new(ErrorCode::LimitReached, "the limit is reached")
                    .advise("`denied_by` lists every rule that refuses"),
            };
            problem.with(|facts| {
                facts.denied_by = Some(denied_by);
                facts.retry_after_ms = retry_after_ms;
            })
        }
        E::NoSuchRule => plain(ErrorCode::RuleNotFound),
        E::NoSuchOverride => plain(ErrorCode::OverrideNotFound),
        E::NoSuchCounter => plain(ErrorCode::CounterNotFound),
        E::NoSuchHold => plain(ErrorCode::HoldNotFound),
        E::AlreadyExists { existing, .. } => {
            plain(ErrorCode::AlreadyExists).with(|facts| facts.existing = Some(existing))
        }
        E::RevisionMismatch { current } => {
            plain(ErrorCode::RevisionMismatch).with(|facts| facts.current_revision = Some(current))
        }
        E::KeyValuesChanged => Problem::new(ErrorCode::KeyValuesImmutable, "the key values cannot be changed")
            .advise("delete it, and create it again with the new `key_values`")
            .at("key_values"),
        E::NotNarrower { key } | E::ShareOfRuleKey { key } => {
            plain(ErrorCode::OverrideNotNarrower).at(format!("key_values.{key}"))
        }
        E::Underflow { available } => {
            plain(ErrorCode::CounterUnderflow).with(|facts| facts.available = Some(available))
        }
        E::Overflow => plain(ErrorCode::CounterOverflow),
        E::OutOfBounds { field, bounds } => out_of_bounds(field, bounds),
        E::TooMany | E::TooManyShapes => plain(ErrorCode::TooManyRules),
    }
}

/// If no limit is too full for the request: a sentence that says why it cannot have the free capacity.
fn reservation(denied_by: &[Blocking]) -> Option<String> {
    let first = denied_by.first().filter(|_| denied_by.iter().all(Blocking::is_reserved))?;
    let (name, used, limit) = (first.override_name.as_ref().unwrap_or(&first.rule_name), first.used, first.limit);
    Some(format!(
        "{name:?} has {used} of {limit} in use, and the rest is reserved for an earlier or more urgent request that needs more"
    ))
}

/// Why a queue command, or one item of a batch, was refused.
pub(crate) fn queue_item(error: queue::Error) -> Problem {
    let detail = error.to_string();
    queue(error, detail)
}

fn queue(error: queue::Error, detail: String) -> Problem {
    use queue::Error as E;
    let plain = |code| Problem::new(code, detail.clone());
    match error {
        E::NoSuchQueue => {
            Problem::new(ErrorCode::QueueNotFound, "no such queue").advise("create it with `POST /v1/queues`")
        }
        E::QueueDeleting => plain(ErrorCode::QueueDeleting).with(|facts| facts.retry_after_ms = Some(1000)),
        E::AlreadyExists { existing, .. } => {
            plain(ErrorCode::AlreadyExists).with(|facts| facts.existing = Some(existing))
        }
        E::RevisionMismatch { current } => {
            plain(ErrorCode::RevisionMismatch).with(|facts| facts.current_revision = Some(current))
        }
        E::QueueFull { max_items } => plain(ErrorCode::QueueFull).with(|facts| {
            facts.max_items = Some(max_items);
            facts.retry_after_ms = Some(1000);
        }),
        E::QueueBytesFull { max_bytes, .. } | E::SpaceBytesFull { max_bytes } => {
            plain(ErrorCode::QueueFull).with(|facts| {
                facts.max_bytes = Some(max_bytes);
                facts.retry_after_ms = Some(1000);
            })
        }
        E::Draining => plain(ErrorCode::QueueDraining),
        E::NoSuchChannel => {
            Problem::new(ErrorCode::ChannelNotFound, "no such channel: it has no items and no metadata")
                .advise("find channels with `POST /v1/queues/{queue}/channels/query`")
        }
        E::NoSuchItem => plain(ErrorCode::ItemNotFound).advise(
            "it may have ended, or be an archived dead letter; find those with `POST /v1/queues/{queue}/jobs/query`",
        ),
        E::StaleLease { item } => plain(ErrorCode::StaleLease).with(|facts| facts.item = Some(item)),
        E::Cancelled { item } => plain(ErrorCode::ItemCancelled).with(|facts| facts.item = Some(item)),
        E::NoSuchPause => plain(ErrorCode::PauseNotFound),
        E::TooManyPauses => plain(ErrorCode::TooManyPauses),
        E::TooManyQueues => plain(ErrorCode::TooManyQueues),
        E::OutOfBounds { field, bounds } => out_of_bounds(field, bounds),
        E::BadQuery { .. } => plain(ErrorCode::InvalidQuery).at("query"),
        E::TooMuchMetadata => plain(ErrorCode::TooMuchMetadata),
        E::NoSuchSchedule => Problem::new(ErrorCode::ScheduleNotFound, "there is no schedule for these key values")
            .advise("find schedules with `POST /v1/queues/{queue}/schedules/query`"),
        E::NoSuchItemGroup { .. } => plain(ErrorCode::ItemGroupNotFound),
        E::ItemGroupConflict { .. } => plain(ErrorCode::ItemGroupConflict),
        // Only a schedule shows the last two, as text.
        E::RecordsLost { .. } | E::PreviousRunUnfinished { .. } | E::ScheduleSuperseded { .. } => {
            plain(ErrorCode::Internal)
        }
        E::RecordsMoved => plain(ErrorCode::Overloaded),
        E::TooManySchedules => plain(ErrorCode::TooManySchedules),
        E::AlreadyAdded { .. } => plain(ErrorCode::AlreadyAdded),
        E::PositionPassed { .. } => plain(ErrorCode::PositionPassed)
            .advise("ask what became of it with `POST /v1/queues/{queue}/sources/resolve`"),
        E::EarlierItemRefused => plain(ErrorCode::EarlierItemRefused),
        E::TooManySources => plain(ErrorCode::TooManySources),
        E::IdempotencyKeyReused { item } => plain(ErrorCode::IdempotencyKeyReused)
            .advise("give other work another `idempotency_key`")
            .at("idempotency_key")
            .with(|facts| facts.item = Some(item)),
        // Programs know this code for a dependency that is a dead letter.
        E::UnmetDependency { problem, .. } => {
            plain(ErrorCode::OutOfBounds).advise(dependency_advice(problem)).at("after")
        }
        E::NoSuchQueryTaints => Problem::new(ErrorCode::TaintNotFound, "the queue has no taints for this query")
            .advise("list them with `GET /v1/queues/{queue}/taints`"),
        E::TooManyQueryTaints => plain(ErrorCode::TooManyTaints),
        E::BacklogFull { denied_by } => plain(ErrorCode::BacklogFull).with(|facts| {
            facts.denied_by = Some(denied_by.into_iter().map(convert::limiter::blocking).collect());
            facts.retry_after_ms = Some(1000);
        }),
    }
}

const fn dependency_advice(problem: queue::DependencyProblem) -> &'static str {
    use queue::DependencyProblem as P;
    match problem {
        P::DeadLetter => "redrive it first, or set `if_failed` to continue",
        P::Unsuccessful => "to start all the same, set `if_failed` to continue",
        P::Unknown => "check the id and the queue; if the item has finished, raise the queue's `history_bytes`",
        P::Partial => "name each channel with all its key values, or name the items",
    }
}

fn catalogue(error: &catalogue::Error, detail: String) -> Problem {
    use catalogue::Error as E;
    let code = match error {
        E::NoSuchNode { .. } => ErrorCode::NodeNotFound,
        E::Removed { .. } => ErrorCode::NodeRemoved,
        E::LastNode { .. } => ErrorCode::LastNode,
        // Only other nodes can get these responses, never a client.
        E::NotLeaving { .. } | E::NoFounder | E::TooLong | E::TooMany | E::TooOld { .. } => ErrorCode::Internal,
    };
    Problem::new(code, detail)
}

fn group(error: &catalogue::GroupError) -> ErrorCode {
    use catalogue::GroupError as E;
    match error {
        E::NoSuchGroup { .. } => ErrorCode::GroupNotFound,
        E::BadNodes => ErrorCode::NodeNotFound,
        E::Founding { .. } => ErrorCode::ChangePending,
        E::TooMany => ErrorCode::TooManySpaces,
    }
}

/// What to do about a space that does not exist.
pub(crate) fn no_such_space(name: &str) -> Problem {
    let name: String = name.chars().take(100).collect();
    let advice = match name.contains('/') {
        true => "a name with a slash is that of a partition, which `GET /v1/partitions` lists",
        false => "create it with `POST /v1/spaces`, or list all with `GET /v1/spaces`",
    };
    Problem::new(ErrorCode::SpaceNotFound, format!("there is no space {name}")).advise(advice)
}

fn partition(error: &PartitionError, detail: String) -> Problem {
    let code = match error {
        // Released clients retry this code by themselves.
        PartitionError::StaleMap | PartitionError::Paused => {
            return Problem::new(ErrorCode::Overloaded, detail).with(|facts| facts.retry_after_ms = Some(100));
        }
        PartitionError::Scaling => ErrorCode::ChangePending,
        PartitionError::KeyMissing { .. } => ErrorCode::PartitionKeyMissing,
        PartitionError::AcrossValues { .. } => ErrorCode::AcrossPartitions,
        PartitionError::Unsupported(_) => ErrorCode::PartitionConflict,
    };
    Problem::new(code, detail)
}
