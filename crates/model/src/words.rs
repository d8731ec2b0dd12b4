//! Enums that the API and the log share. The API writes the names of their variants, and the log their indexes.

use serde::{Deserialize, Serialize};

/// The direction of an order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// Smallest first.
    #[default]
    Asc,
    /// Largest first.
    Desc,
}

/// The position of results that do not have the key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Missing {
    /// After those with it.
    #[default]
    Last,
    /// Before those with it.
    First,
    /// They are left out.
    Exclude,
}

/// What happens if the cluster was unavailable at a due time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum IfMissed {
    /// The item is added once for all missed times.
    #[default]
    AddOne,
    /// The item is added for each missed time of the last day.
    AddEach,
    /// Missed times are skipped, unless they are less than a minute ago.
    Skip,
}

impl IfMissed {
    /// Its name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::AddOne => "add_one",
            Self::AddEach => "add_each",
            Self::Skip => "skip",
        }
    }
}

/// What happens if the previous item of a schedule is still waiting or running at a due time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum IfOverlapping {
    /// The next item is added anyway.
    #[default]
    Enqueue,
    /// This due time is skipped.
    Skip,
}

impl IfOverlapping {
    /// Its name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Enqueue => "enqueue",
            Self::Skip => "skip",
        }
    }
}

/// A calendar period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum CalendarPeriod {
    /// From one full hour to the next.
    Hour,
    /// From midnight to midnight.
    Day,
    /// From Monday to Monday.
    Week,
    /// From the first day of a month to that of the next.
    Month,
    /// From 1 January to 1 January. Only for quotas.
    Year,
}

impl CalendarPeriod {
    /// Its name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Hour => "hour",
            Self::Day => "day",
            Self::Week => "week",
            Self::Month => "month",
            Self::Year => "year",
        }
    }
}

/// What a pause stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum PauseKind {
    /// Items are not delivered.
    Dequeue,
    /// New items are refused, so that the queue becomes empty. `drain` does this.
    Enqueue,
}

/// A position in a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Position {
    /// Before all waiting items of the same priority.
    Front,
    /// After them.
    Back,
}

impl Position {
    /// Its name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Front => "front",
            Self::Back => "back",
        }
    }
}

/// Where items are brought forward to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum RescheduleTo {
    /// Before all other items of the queue, whatever their priority. If several items were moved there, the oldest is first.
    /// Delayed ones still wait until they are due.
    Front,
    /// Delayed items are due now.
    Now,
}

/// Whether a rule refuses requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum RuleMode {
    /// It refuses requests that exceed its limit.
    #[default]
    Enforce,
    /// It only counts, and reports which requests it would have refused.
    Shadow,
}

impl RuleMode {
    /// Its value in queries.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Enforce => "enforce",
            Self::Shadow => "shadow",
        }
    }
}

/// What work reports of the service that it calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Signal {
    /// It has refused the call for lack of capacity, as with HTTP 429 or 503. This lowers an adaptive limit.
    Overloaded,
    /// It cannot be reached. Several of these in a row open the circuit breaker of an adaptive limit.
    Down,
}

impl Signal {
    /// Its name in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Overloaded => "overloaded",
            Self::Down => "down",
        }
    }
}

/// The state of the circuit breaker of a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum BreakerState {
    /// Work starts up to the current limit.
    Closed,
    /// Nothing starts until the next probe.
    Open,
    /// One item or hold is finding out whether the service is back.
    Probing,
}

impl BreakerState {
    /// Its value in queries.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Closed => "closed",
            Self::Open => "open",
            Self::Probing => "probing",
        }
    }
}

/// The state of a space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum SpaceState {
    /// It cannot be used yet.
    Creating,
    /// It can be used.
    Active,
    /// It cannot be used any more, and is being removed.
    Deleting,
}

/// What a taint does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub enum TaintEffect {
    /// Only workers that tolerate the taint get items.
    #[default]
    NoSchedule,
}

/// How the work on an item ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum WorkResult {
    /// It was acknowledged.
    Done,
    /// It failed, or its lease expired. The item is retried, or a newer version replaces it.
    Failed,
    /// It failed for the last time, or the item had expired.
    Dead,
    /// It was cancelled.
    Cancelled,
}

impl WorkResult {
    /// Its value in queries.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Dead => "dead",
            Self::Cancelled => "cancelled",
        }
    }
}

/// Why an item was dead-lettered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Death {
    /// It had its last attempt.
    AttemptsExhausted,
    /// It expired.
    Expired,
    /// Its worker dead-lettered it, or one of its dependencies failed.
    GivenUp,
}

/// Whether a node belongs to the cluster, or is leaving it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum NodeState {
    /// It is a member of every group, or is about to become one.
    #[default]
    Active,
    /// It is being removed from every group.
    Leaving,
    /// It is no longer a member of any group.
    Removed,
}

/// What a node does in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// It leads the group. All writes go through it.
    Leader,
    /// It follows a leader, and votes.
    Follower,
    /// It stands for election.
    Candidate,
    /// It follows a leader, and does not vote yet.
    Learner,
}

/// How a grant of a lock has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum GrantEnd {
    /// It has not: the holder still holds the lock.
    Held,
    /// The holder has released the lock, or ended its session.
    Released,
    /// The lease has expired.
    Expired,
    /// The lock was force-released.
    Forced,
}

impl GrantEnd {
    /// Its value in queries.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Held => "held",
            Self::Released => "released",
            Self::Expired => "expired",
            Self::Forced => "forced",
        }
    }
}

/// What happens to an item group if one of its members is dead-lettered or cancelled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum OnFailure {
    /// The other members still run. Then the group fails.
    #[default]
    Fail,
    /// The other members are cancelled, and the group fails.
    Cancel,
    /// The other members still run. Then the group is done all the same.
    Continue,
}

/// The state of an item group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ItemGroupState {
    /// It accepts members, and they run. It cannot be done before it is sealed.
    Open,
    /// It is sealed, and has unfinished members.
    Running,
    /// Its unfinished members are being cancelled.
    Cancelling,
    /// All members have ended, and the items that wait for it can start.
    Done,
    /// All members have ended, but not all have succeeded.
    Failed,
    /// It was cancelled.
    Cancelled,
    /// It is being deleted.
    Deleting,
}

impl ItemGroupState {
    /// Its value in queries.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Running => "running",
            Self::Cancelling => "cancelling",
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
            Self::Deleting => "deleting",
        }
    }

    /// Whether nothing more will run, unless it is retried.
    #[must_use]
    pub const fn has_ended(self) -> bool {
        !matches!(self, Self::Open | Self::Running | Self::Cancelling)
    }
}

/// The state of a job: an item that is unfinished or has a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    /// It is due, and no worker has it yet.
    Waiting,
    /// It is not due yet.
    Delayed,
    /// A worker has it.
    InFlight,
    /// It is a dead letter, and can be redriven.
    Dead,
    /// It has succeeded.
    Done,
    /// It was cancelled.
    Cancelled,
    /// It was purged while it waited, or deleted as a dead letter.
    Purged,
    /// A newer item of its channel has replaced it.
    Superseded,
}

impl JobState {
    /// Its value in queries.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Delayed => "delayed",
            Self::InFlight => "in_flight",
            Self::Dead => "dead",
            Self::Done => "done",
            Self::Cancelled => "cancelled",
            Self::Purged => "purged",
            Self::Superseded => "superseded",
        }
    }
}

impl Death {
    /// Its value in queries.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::AttemptsExhausted => "attempts_exhausted",
            Self::Expired => "expired",
            Self::GivenUp => "given_up",
        }
    }
}

/// A kind of resource that an app declares.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum DeclaredKind {
    /// A queue, or its settings.
    Queue,
    /// A task.
    Task,
    /// A rule, or the limit of a task.
    Rule,
    /// A schedule.
    Schedule,
}

impl DeclaredKind {
    /// Its name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Queue => "queue",
            Self::Task => "task",
            Self::Rule => "rule",
            Self::Schedule => "schedule",
        }
    }
}

/// What a declaration does to a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum DeclarationAction {
    /// It is created.
    Create,
    /// Its settings change.
    Update,
    /// It is deleted.
    Delete,
    /// It exists as declared, and the app becomes its owner.
    Adopt,
}

impl DeclarationAction {
    /// Its name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Update => "update",
            Self::Delete => "delete",
            Self::Adopt => "adopt",
        }
    }
}

/// Why something is not as an app declares.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum DeclarationProblemKind {
    /// Two declarations contradict each other.
    Conflict,
    /// An operator has set another value.
    Overridden,
    /// It is no longer declared, but stays because an operator has changed it.
    Undeclared,
    /// The server cannot make the change.
    Failed,
    /// The workers of a version may not apply its declaration.
    Unauthorized,
}

impl DeclarationProblemKind {
    /// Its name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Conflict => "conflict",
            Self::Overridden => "overridden",
            Self::Undeclared => "undeclared",
            Self::Failed => "failed",
            Self::Unauthorized => "unauthorized",
        }
    }
}
