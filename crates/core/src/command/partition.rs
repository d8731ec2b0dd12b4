//! The commands that nodes send to the home and the partitions of a partitioned space. Each can be repeated without harm.

use serde::{Deserialize, Serialize};
use willow_model::{Id, Key, Revision, Value};
use willow_query::Position;

use super::{Command, request::RequestId};
use crate::{
    Feature, LogVersion,
    declaration::{Resource, RouteBy},
    ids::SpaceNumber,
    journal::Entry,
    limiter::SetLoans,
    locker::SessionId,
    partition_map::{HashRange, PartitionIndex, ValueHash},
    queue::Data,
    types::{
        partition::{BoundSession, Ceilings},
        transfer::{RowPosition, Shipment},
    },
};

/// What the sender believes of the partition. If that is wrong, the request is refused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expectation {
    /// Nothing: the request is for the home, or for upkeep.
    #[default]
    Any,
    /// It owns this value.
    Owns(ValueHash),
    /// It has the values that it had at this epoch.
    Epoch(u64),
}

/// How a client's command was routed. It is no part of the fingerprint of the request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    /// See [`Expectation`].
    pub expects: Expectation,
    /// Whether the same dequeue waits in another partition, which counts it.
    pub is_copy: bool,
    /// Whether to record a dequeue that gets nothing. A retry then gets nothing here, too, and finds its items where it got them.
    pub records_empty: bool,
    /// How long an increment without `wait_ms` waits for a loan.
    pub borrow_ms: u64,
    /// Set for the first step of a dequeue over several partitions.
    #[serde(rename = "+17 anchor")]
    pub anchor: Option<Anchor>,
    /// Set for a dequeue that must take nothing, and only repeat a recorded answer with this item.
    #[serde(rename = "+18 repeats")]
    pub repeats: Option<Id>,
}

/// What a dequeue does in its anchor, the partition that owns the hash of its request id. The anchor records the request, and answers
/// a retry with [`crate::partition::PartitionOutcome::Repeated`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Anchor {
    /// It also takes items.
    Take,
    /// It takes nothing, because another partition has its turn.
    Record,
}

/// Asks the anchor of a dequeue whether an attempt may return its answer. The first answer wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Choose {
    /// The id under which the anchor records the dequeue.
    pub request: RequestId,
    /// An item of the answer.
    pub item: Id,
    /// The number of an earlier choice whose items have been taken back.
    pub replaces: Option<u64>,
}

/// A client's command, or the part of it that belongs to one partition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Routed {
    /// How it came here.
    pub route: Route,
    /// The command.
    pub command: Command,
}

/// A change of a queue or a rule that the home has applied. All partitions apply these in order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Definition {
    /// Counts from 1.
    pub number: u64,
    pub(crate) revision: Revision,
    pub(crate) command: Command,
    /// Whether it changes a limit that is not global. The home decides, because the partitions may have different log versions.
    #[serde(rename = "+23 keeps_loans")]
    pub(crate) keeps_loans: bool,
}

impl Definition {
    pub(crate) const fn voids_loans(&self) -> bool {
        matches!(self.command, Command::Limit(_)) && !self.keeps_loans
    }
}

/// One step of scaling: some values move from one partition to another, while both are paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    /// The epoch of the map after it.
    pub epoch: u64,
    /// The hashes that move.
    pub range: HashRange,
    /// The sender.
    pub from: (PartitionIndex, SpaceNumber),
    /// The receiver.
    pub to: (PartitionIndex, SpaceNumber),
    /// Whether the receiver has no values yet.
    pub is_first: bool,
    /// Whether the sender has none left afterwards.
    pub is_last: bool,
    /// Whether running work takes along its usage of global rate limits.
    #[serde(rename = "+17 moves_charges")]
    pub moves_charges: bool,
    /// Whether the records of dequeues over several values are copied, so that they follow all their items.
    #[serde(rename = "+17 copies_dequeues")]
    pub copies_dequeues: bool,
    /// Whether the home decides its outcome, before the sender releases anything. Otherwise, it can only go forward.
    #[serde(rename = "+18 is_abortable")]
    pub is_abortable: bool,
    /// Set if the values belong to a lost partition. The home is the sender then, because it has the queues and the rules.
    #[serde(rename = "+18 lost")]
    pub lost: Option<LostPartition>,
}

impl Transfer {
    /// The partition that has the values in the map.
    #[must_use]
    pub fn old_owner(&self) -> PartitionIndex {
        self.lost.map_or(self.from.0, |lost| lost.index)
    }
}

/// A partition that an operator has given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostPartition {
    /// Its index.
    pub index: PartitionIndex,
    /// Greater than every fencing token that it can have granted.
    pub revision: Revision,
}

/// Why a transfer was aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum AbortReason {
    /// It is unreachable, its disk is full, or it is busy with a long job.
    #[error("the receiver did not take the rows in time")]
    Receiver,
    /// It is unreachable, or busy with a long job.
    #[error("the sender did not provide the rows in time")]
    Sender,
    /// No running node has an intact copy of a payload, but another node may.
    #[error("the data of an item is damaged or missing on all nodes that answer")]
    Payload,
    /// The plan no longer has this move.
    #[error("an operator took the move back")]
    TakenBack,
    /// See [`HomeCommand::GiveUp`].
    #[error("an operator gave up one of the two partitions")]
    GivenUp,
}

/// What an operator wants of the partitions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PlanChange {
    /// Partitions the space, or raises the number of its hash partitions.
    Resize {
        /// The partition key.
        key: Key,
        /// The number of hash partitions.
        partitions: u32,
    },
    /// Gives a value a partition of its own.
    Isolate {
        /// The value.
        value: Value,
        /// The nodes for its group. If there are none, the catalogue chooses them.
        nodes: Vec<u64>,
    },
    /// Returns an isolated value to its hash partition.
    Rejoin(Value),
    /// Gives every partition a Raft group of its own.
    Spread,
}

/// A command for the home.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum HomeCommand {
    /// Changes the plan.
    Plan {
        /// The number of the home's own space.
        home: SpaceNumber,
        /// The change.
        change: PlanChange,
        /// Whether the value stays where it is, and its neighbours move instead, because they have fewer rows.
        moves_neighbours: bool,
    },
    /// The space has turned out to be unsuitable before its first transfer. It is no longer partitioned.
    Abandon,
    /// Starts a transfer. Until it ends, definitions are refused.
    BeginTransfer(Transfer),
    /// Commits the transfer with this epoch, and changes the map. If it is not abortable, both partitions have completed it already.
    EndTransfer(u64),
    /// All partitions have the definitions up to this one.
    TrimDefinitions(u64),
    /// Returns the fencing token for a new lender.
    NewTicket,
    /// Gives a session the value of its first lock.
    BindSession(SessionId, ValueHash),
    /// The partition with this value has adopted the session.
    ForgetSession(SessionId, ValueHash),
    /// Copies entries from the journal of a partition, the oldest first.
    CopyJournal(PartitionIndex, Vec<Entry>),
    /// Moves a round-robin cursor, unless another request has moved it.
    MoveCursor {
        /// A hash of its name, its collection and its conditions.
        cursor: [u8; 16],
        /// The revision of its last move.
        if_match: Revision,
        /// The new position.
        to: Position,
    },
    /// Returns the ceilings of a partition, and refuses changes by earlier lenders from now on.
    ClaimCeilings {
        /// The partition.
        space: SpaceNumber,
        /// See [`SetLoans::fence`].
        fence: (u64, u64),
    },
    /// Replaces the ceilings of a partition.
    SetCeilings {
        /// The partition.
        space: SpaceNumber,
        /// See [`SetLoans::fence`].
        fence: (u64, u64),
        /// `None` if it has borrowed for too many buckets.
        ceilings: Option<Ceilings>,
    },
    /// Aborts the transfer with this epoch, unless it has been committed.
    AbortTransfer(u64, AbortReason),
    /// This partition has taken its last step in the transfer with this epoch, or was deleted.
    ConfirmStep(SpaceNumber, u64),
    /// Replaces a partition by an empty one.
    GiveUp(LostPartition),
}

/// A command for a partition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PartitionCommand {
    /// See [`HomeCommand`].
    Home(HomeCommand),
    /// Applies the next definition.
    Define(Box<Definition>),
    /// Sets loans.
    SetLoans(SetLoans),
    /// Takes over a session from the home.
    AdoptSession(BoundSession),
    /// Stops all work for a transfer. An empty space becomes a partition with this key.
    Pause(Transfer, Key),
    /// Adds rows to the receiver.
    Import {
        /// That of the transfer.
        epoch: u64,
        /// Where the shipment starts. It is ignored unless it is the next one.
        from: RowPosition,
        /// The rows.
        shipment: Shipment,
        /// The bytes of its payloads.
        payloads: Vec<Data>,
    },
    /// The sender gives up the values, removes their rows, and resumes.
    Release(Transfer),
    /// The receiver takes over the values, and resumes.
    Resume(Transfer),
    /// Chooses the answer to a dequeue.
    Choose(Choose),
    /// The sender stops answering reads of the values, so the receiver can take over even if the sender is never heard of again.
    Seal(Transfer),
    /// The transfer was aborted. The sender keeps the values, and resumes.
    Keep(Transfer),
    /// The transfer was aborted. The receiver removes what it has imported, and resumes.
    Discard(Transfer),
}

declare! {
    PartitionCommand as it;
    since: match it {
        Self::Home(home) => home.since(),
        Self::Define(_)
        | Self::SetLoans(_)
        | Self::AdoptSession(_)
        | Self::Pause(..)
        | Self::Import { .. }
        | Self::Release(_)
        | Self::Resume(_) => Feature::Partitions.since(),
        Self::Choose(_) => Feature::ChosenAnswers.since(),
        Self::Seal(_) | Self::Keep(_) | Self::Discard(_) => Feature::AbortableTransfers.since(),
    },
    cost: if let Self::Import { shipment, .. } = it { ApplyCost::units(shipment.rows.len()) } else { ApplyCost::ONE },
    new_keys: [],
    growth: match it {
        Self::Define(definition) if definition.command.frees_space() => Growth::Frees,
        Self::Release(_) | Self::Discard(_) => Growth::Frees,
        _ => Growth::Neutral,
    },
    payloads: Payloads::None,
    retry: Retry::Always,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Nothing,
    if_match: None,
    journal: None,
}

impl HomeCommand {
    const fn since(&self) -> LogVersion {
        match self {
            Self::Plan { .. }
            | Self::Abandon
            | Self::BeginTransfer(_)
            | Self::EndTransfer(_)
            | Self::TrimDefinitions(_)
            | Self::NewTicket
            | Self::BindSession(..)
            | Self::ForgetSession(..)
            | Self::CopyJournal(..)
            | Self::MoveCursor { .. } => Feature::Partitions,
            Self::ClaimCeilings { .. } | Self::SetCeilings { .. } => Feature::LoanCeilings,
            Self::AbortTransfer(..) | Self::ConfirmStep(..) | Self::GiveUp(_) => Feature::AbortableTransfers,
        }
        .since()
    }
}

impl From<PartitionCommand> for Command {
    fn from(command: PartitionCommand) -> Self {
        Self::Partition(Box::new(command))
    }
}

impl From<HomeCommand> for Command {
    fn from(command: HomeCommand) -> Self {
        PartitionCommand::Home(command).into()
    }
}

impl Command {
    /// The same command with a route.
    #[must_use]
    pub fn routed(self, route: Route) -> Self {
        Self::Routed(Box::new(Routed { route, command: self }))
    }

    /// Where it goes in a partitioned space.
    #[must_use]
    pub fn route_by(&self) -> RouteBy<'_> {
        self.itself().declaration().route()
    }

    /// Whether it changes what all partitions share: a rule, an override, or the settings of a queue.
    #[must_use]
    pub fn is_definition(&self) -> bool {
        matches!(self.route_by(), RouteBy::Definition)
    }

    /// Revisions differ between partitions, and the home has checked its own.
    pub(crate) fn without_if_match(mut self) -> Self {
        let if_match = match &mut self {
            Self::Lock(command) => command.if_match(),
            Self::Limit(command) => command.if_match(),
            Self::Queue(command) => command.if_match(),
            Self::App(command) => command.if_match(),
            // Only the services have resources with a revision.
            _ => None,
        };
        if let Some(if_match) = if_match {
            *if_match = None;
        }
        self
    }

    /// The first resource that it names by key values.
    #[must_use]
    pub fn resource(&self) -> Option<Resource<'_>> {
        match self.route_by() {
            RouteBy::Resource(resource) | RouteBy::Custom(Some(resource)) => Some(resource),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{command::ConfigureSpace, ids::Selector, queue};

    /// Otherwise, a partition with a full disk could not delete a queue.
    #[test]
    fn a_definition_frees_space_if_its_command_does() {
        let frees_space = |command: Command| {
            let definition = Definition { number: 1, revision: Revision(1), command, keeps_loans: false };
            Command::from(PartitionCommand::Define(definition.into())).frees_space()
        };
        assert!(frees_space(queue::DeleteQueue { queue: Selector::Name("jobs".into()), if_match: None }.into()));
        assert!(!frees_space(Command::ConfigureSpace(ConfigureSpace { max_bytes: None })));
    }
}
