//! The contents of the log: the commands in a [`Batch`].

pub(crate) mod erase;
mod extras;
pub(crate) mod machine;
#[macro_use]
pub(crate) mod operation;
pub(crate) mod partition;
pub mod request;
pub mod targets;

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues};

use crate::access::UndoReach;
use crate::{
    Feature, LogVersion, SpaceNumber, access, apps, catalogue,
    command::{
        request::{CallId, Fingerprint, Request, RequestId},
        targets::HiddenTargets,
    },
    cursor,
    declaration::{Declaration, Growth, Retry},
    journal::AddEntry,
    limiter, limits, locker, queue, space_list,
    version::TooNew,
};

pub use crate::declaration::Payloads;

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
    /// Apps and workers.
    App(apps::Command),
    /// A step of an erasure.
    Erase(Box<erase::Erase>),
    /// Records the response to a request of many steps.
    RecordResponse(RecordResponse),
}

/// Changes nothing, but has these bytes as its outcome. So they are recorded under its request id: see
/// [`Space::recorded_response`](crate::Space::recorded_response).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordResponse(pub Box<[u8]>);

declare! {
    RecordResponse as it;
    since: Feature::AddedGrants.since(),
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Frees,
    payloads: Payloads::None,
    retry: Retry::Always,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Nothing,
    if_match: None,
    journal: None,
}

/// Changes the settings of a space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigureSpace {
    /// The most bytes of data in the items and dead letters of all its queues. `None` means no limit.
    pub max_bytes: Option<u64>,
}

declare! {
    ConfigureSpace as it;
    since: Feature::SpaceByteLimits.since(),
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Definition,
    if_match: None,
    journal: Some(Change::new(Action::Updated, Target::SpaceSettings)),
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
    /// What the identity may not see of it. This is not in the log: see [`Command::hide_targets`].
    #[serde(skip)]
    pub hidden: HiddenTargets,
    /// See [`access::Identity::grants_changed_ms`]. This is not in the log either.
    #[serde(skip)]
    pub grants_changed_ms: u64,
    /// See [`Request::as_sent`], which takes it into the log.
    #[serde(skip)]
    pub as_sent: Option<Fingerprint>,
}

impl Command {
    /// The part of it that takes items: a dequeue, or the `next` of a settlement.
    #[must_use]
    pub fn dequeue(&self) -> Option<&queue::Dequeue> {
        match self {
            Self::Queue(queue::Command::Dequeue(dequeue)) => Some(dequeue),
            Self::Queue(queue::Command::Settle(settle)) => settle.next.as_deref(),
            _ => None,
        }
    }

    /// The same command for an identity.
    #[must_use]
    pub fn on_behalf_of(self, right: access::Right) -> Self {
        Self::OnBehalf(Box::new(OnBehalf {
            right,
            name: None,
            command: self,
            hidden: HiddenTargets::default(),
            grants_changed_ms: 0,
            as_sent: None,
        }))
    }

    /// The same command for an identity, whose name comes into the journal.
    #[must_use]
    pub fn sent_by(self, identity: &access::Identity, hidden: HiddenTargets, as_sent: Option<Fingerprint>) -> Self {
        let name = self.is_for_journal().then(|| identity.name.clone());
        Self::OnBehalf(Box::new(OnBehalf {
            right: identity.right,
            name,
            command: self,
            hidden,
            grants_changed_ms: identity.grants_changed_ms,
            as_sent,
        }))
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

    /// See [`Request::as_sent`].
    pub(crate) fn fingerprint_as_sent(&self) -> Option<Fingerprint> {
        if let Some(original) = self.new_items().next().and_then(|item| item.read_from.as_deref()) {
            return Some(Fingerprint::of_copy(*original));
        }
        if let Self::OnBehalf(on_behalf) = self.unrouted() { on_behalf.as_sent } else { None }
    }

    /// What the operation has declared. This does not look into [`OnBehalf`] and [`partition::Routed`].
    pub(crate) fn declaration(&self) -> &dyn Declaration {
        match self {
            Self::Initialize(operation) => operation,
            Self::NewLeader | Self::OnBehalf(_) | Self::Routed(_) => &NoOperation,
            Self::CallerGone(operation) => operation,
            Self::CancelRequest(operation) => operation,
            Self::Lock(command) => command.declaration(),
            Self::Limit(command) => command.declaration(),
            Self::Queue(command) => command.declaration(),
            Self::AdvanceCursor(operation) => operation,
            Self::Catalogue(command) => command,
            Self::SpaceList(command) => command,
            Self::Machine(command) => command,
            Self::Group(command) => command,
            Self::Access(command) => &**command,
            Self::AddEntry(operation) => operation,
            Self::RecordResponse(operation) => operation,
            Self::ConfigureSpace(operation) => operation,
            Self::Partition(command) => &**command,
            Self::App(command) => command.declaration(),
            Self::Erase(operation) => &**operation,
        }
    }

    /// The first version of the log that has this command. Nodes do not propose it before every node can read it.
    #[must_use]
    pub fn since(&self) -> LogVersion {
        match self {
            Self::OnBehalf(on_behalf) => on_behalf.command.since().max(Feature::AccessControl.since()),
            Self::Routed(routed) => routed.command.since().max(Feature::Partitions.since()),
            _ => {
                let reserved = self.find_reserved_key(|key_values| key_values.reserved_keys().next());
                self.declaration().since().max(Feature::ReservedKeys.since_if(reserved.is_some()))
            }
        }
    }

    /// Whether a node may retry the command at a new leader, even if it has no request id.
    #[must_use]
    pub fn is_idempotent(&self) -> bool {
        self.itself().declaration().retry() != Retry::WithRequestId
    }

    /// Whether it renews a lease. It can be executed twice, but only where the lease is.
    #[must_use]
    pub fn is_renewal(&self) -> bool {
        self.itself().declaration().retry() == Retry::Renewal
    }

    /// The id of the queue that the command is about.
    #[must_use]
    pub fn queue(&self) -> Option<Id> {
        self.declaration().queue()
    }

    /// Looks for a reserved key in the key values that the command gives to a resource. Callers need a permission for such keys.
    pub fn find_reserved_key<'a>(&'a self, find: impl Fn(&'a KeyValues) -> Option<&'a str>) -> Option<&'a str> {
        self.itself().declaration().find_in_new_keys(&find)
    }

    /// Whether the command may give its caller something that others then cannot have.
    #[must_use]
    pub fn may_grant(&self) -> bool {
        self.itself().declaration().may_grant()
    }

    /// Whether the answer may take long.
    #[must_use]
    pub fn may_wait(&self) -> bool {
        self.itself().declaration().may_wait() || matches!(self, Self::Routed(routed) if routed.route.borrow_ms > 0)
    }

    /// Approximate cost for the machine, in units such as one lock or one item.
    #[must_use]
    pub fn weight(&self) -> usize {
        self.itself().declaration().cost().units.clamp(1, limits::BATCH_ITEMS)
    }

    /// Rows that the command may read even if earlier ones have used up the budget of the entry. Otherwise, a worker
    /// that asks for a hundred items would sometimes get two, because of what others did at the same time.
    pub(crate) fn reserved_rows(&self) -> usize {
        limits::COMMAND_ROWS_MIN + self.itself().declaration().cost().reserved_rows
    }

    /// Whether the command may make the state larger.
    #[must_use]
    pub fn stores_more(&self) -> bool {
        self.itself().declaration().growth() == Growth::Grows
    }

    /// Whether the command makes the state smaller, or lets others go on.
    #[must_use]
    pub fn frees_space(&self) -> bool {
        self.itself().declaration().growth() == Growth::Frees
    }

    /// What the command adds to the payload store.
    #[must_use]
    pub fn payloads(&self) -> Payloads {
        self.itself().declaration().payloads()
    }

    /// Whether the command can lead to an entry in the journal. Then the name of the caller must go along with it.
    #[must_use]
    pub fn is_for_journal(&self) -> bool {
        self.itself().declaration().journal().is_some()
    }
}

/// Stands for the commands that a space never applies.
struct NoOperation;

declare! {
    NoOperation as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Nothing,
    if_match: None,
    journal: None,
}

/// Sets the cluster's id, and the secret that authenticates page tokens.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Initialize {
    /// A random id for the cluster.
    pub cluster: u128,
    /// The key for the MAC of page tokens. The same on every node.
    pub secret: [u8; 32],
}

declare! {
    Initialize as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Nothing,
    if_match: None,
    journal: None,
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

declare! {
    CallerGone as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Frees,
    payloads: Payloads::None,
    retry: Retry::Always,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Nothing,
    if_match: None,
    journal: None,
}

/// A caller cancels its own request: a wait ends, and a grant is taken back, even if other calls got the answer. If the
/// request arrives only after this, it is refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelRequest {
    /// The request.
    pub request: RequestId,
    /// What may be taken back, if the caller may have lost rights since its request. The rest stays until its lease expires.
    #[serde(rename = "+23 within")]
    pub within: Option<Box<UndoReach>>,
    /// Cancels nothing: see [`CancelRequest::of_refusals`].
    #[serde(rename = "+23 only_refusals")]
    pub only_refusals: bool,
    /// The session that the request has started, if another space has the record of that.
    #[serde(rename = "+23 session")]
    pub session: Option<locker::SessionId>,
}

impl CancelRequest {
    /// Takes back whatever the request was given.
    #[must_use]
    pub const fn of(request: RequestId) -> Self {
        Self { request, within: None, only_refusals: false, session: None }
    }

    /// Forgets the parts of a request of which all items were refused, so that its retry is executed again.
    #[must_use]
    pub const fn of_refusals(request: RequestId) -> Self {
        Self { request, within: None, only_refusals: true, session: None }
    }
}

declare! {
    CancelRequest as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Frees,
    payloads: Payloads::None,
    retry: Retry::Always,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Custom(None),
    if_match: None,
    journal: None,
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
