//! The means of routing: the cached map, requests to one partition or to several, and retries while the map changes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::future::BoxFuture;
use parking_lot::{Mutex, RwLock};
use willow_core::{
    Command, Feature, Outcome, PartOf, Read, ReadOperation, ReadReply, Refusal, RequestId, SpaceNumber,
    access::Right,
    changes::ChangePlace,
    command::{OnBehalf, request::Fingerprint, targets::HiddenTargets},
    limits,
    partition::{
        Expectation, GetPartition, MappedPartition, PageStart, PartitionCommand, PartitionError, PartitionMap,
        PartitionOutcome, PartitionView, Route, RoutedRead, RoutedReply, ValueHash,
    },
};
use willow_model::{
    Id,
    bugs::{self, Bug},
};
use willow_query::Filter;

use crate::{
    Node, ProposeError, Unavailable,
    group::leader::LEADER_TIMEOUT_MS,
    net::wire::SpaceRead,
    runtime::tasks::timeout,
    shards::{ShardReply, gather},
    write::{
        caller::Caller,
        pending_outcome::Proposed,
        receipt::{Receipt, WaitState},
    },
};

/// The longest pause between two attempts while a partition is paused.
const RETRY_MAX_MS: u64 = 100;
/// A refusal comes sooner than this, unless the request has waited.
const LONG_ATTEMPT_MS: u64 = 1000;

pub(super) type Result<T> = std::result::Result<T, ProposeError>;
/// The outcome of a client's command.
pub(super) type Executed = Result<(Outcome, Receipt)>;

/// What this node remembers of one partitioned space. All of it may be lost.
#[derive(Debug, Default)]
pub(super) struct RoutingState {
    /// `None` until the home has refused a request that came without a route.
    map: RwLock<Option<Arc<PartitionMap>>>,
    /// The values of ids that do not contain them.
    pub(super) located: Mutex<BTreeMap<Id, ValueHash>>,
    pub(super) outages: Mutex<BTreeMap<SpaceNumber, Outage>>,
    pub(super) returning_workers: super::returning_workers::ReturningWorkers,
    /// The positions of event streams in each partition, by the position that their clients have.
    pub(super) streams: Mutex<BTreeMap<(u64, u64), StreamPosition>>,
    pub(super) page_token_key: tokio::sync::OnceCell<willow_core::all_spaces::PageTokenKey>,
    /// The partitions for which a task is sending the last step of a transfer.
    pub(super) finishing: Mutex<BTreeSet<SpaceNumber>>,
    /// Held by the task that scales the space and lends its capacity.
    pub(super) upkeep: Arc<tokio::sync::Mutex<()>>,
}

/// A partition that cannot serve.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outage {
    pub(super) lasted_ms: u64,
    /// Otherwise, it is unreachable.
    pub(super) is_paused: bool,
}

pub(super) type StreamPosition = Vec<(MappedPartition, ChangePlace)>;

impl RoutingState {
    pub(super) fn known_map(&self) -> Option<Arc<PartitionMap>> {
        self.map.read().clone()
    }

    pub(super) fn note_map(&self, read: Option<&PartitionMap>) {
        let mut known = self.map.write();
        // Before its first transfer, a space can lose its map again.
        if known.as_ref().is_none_or(|known| known.epoch == 0 || read.is_some_and(|map| map.epoch > known.epoch)) {
            *known = read.cloned().map(Arc::new);
        }
    }
}

/// Who sends a command. The parts of a command have the same sender, but request ids of their own.
#[derive(Clone, Debug, Default)]
pub(super) struct Call {
    pub(super) request: Option<RequestId>,
    pub(super) caller: Caller,
    sender: Option<Sender>,
    pub(super) wait: Arc<WaitState>,
}

/// An [`OnBehalf`] without its command.
#[derive(Clone, Debug)]
struct Sender {
    right: Right,
    name: Option<Box<str>>,
    hidden: HiddenTargets,
    grants_changed_ms: u64,
    as_sent: Option<Fingerprint>,
}

/// A part of a command.
#[derive(Clone, Copy, Debug)]
pub(super) enum Part {
    /// A dequeue in its anchor.
    FirstChoice,
    /// A dequeue in any other step that does not wait.
    OtherChoice,
    /// The dequeue of a settlement.
    Next,
    Value(ValueHash),
    Epoch(u64),
    /// Notes in the home: a command for all partitions has begun, has used the map with this epoch, and has ended.
    Begun,
    Map(u64),
    Ended,
    /// A change of the plan, apart from its journal entry.
    Plan,
}

impl Call {
    /// Separates the identity from a command.
    pub(super) fn of(command: Command, request: Option<RequestId>, caller: Caller) -> (Self, Command) {
        let call = Self { request, caller, ..Self::default() };
        let Command::OnBehalf(sent) = command else { return (call, command) };
        let OnBehalf { right, name, command, hidden, grants_changed_ms, as_sent } = *sent;
        // The parts are recorded alike, whether or not grants have narrowed this attempt.
        let as_sent = as_sent.or_else(|| Fingerprint::as_sent(&command, request));
        (Self { sender: Some(Sender { right, name, hidden, grants_changed_ms, as_sent }), ..call }, command)
    }

    /// Whether an identity sends it, and may retry it.
    pub(super) fn depends_on_grants(&self) -> bool {
        self.sender.is_some() && self.request.is_some_and(|id| !id.is_unnamed())
    }

    /// Fails if the caller retries by itself. It may have been refused since, so another attempt could take something for nobody.
    pub(super) fn check_may_retry(&self) -> Result<()> {
        let is_abandoned = self.wait.is_left.load(Ordering::Relaxed) && !bugs::is_on(Bug::AbandonedAttemptRetried);
        if is_abandoned { Err(Refusal::WaitCancelled.into()) } else { Ok(()) }
    }

    pub(super) fn part(&self, part: Part) -> Self {
        // The server numbers the parts of large requests from 0.
        let (kind, number) = match part {
            Part::FirstChoice => (1, 0),
            Part::OtherChoice => (2, 0),
            Part::Next => (3, 0),
            Part::Value(hash) => (4, hash.0.into()),
            Part::Epoch(epoch) => (5, epoch),
            Part::Begun => (6, 0),
            Part::Map(epoch) => (7, epoch),
            Part::Plan => (8, 0),
            Part::Ended => (9, 0),
        };
        Self { request: self.request.map(|id| id.part((kind << 48 | number) as usize)), ..self.clone() }
    }

    pub(super) fn with_request(&self, request: Option<RequestId>) -> Self {
        Self { request, ..self.clone() }
    }
}

/// Where a request goes, and what it expects there.
pub(super) type Target = (SpaceNumber, Expectation);

pub(super) fn owner(map: &PartitionMap, hash: ValueHash) -> Target {
    (map.owner(hash).space, Expectation::Owns(hash))
}

pub(super) const fn whole(partition: MappedPartition) -> Target {
    (partition.space, Expectation::Epoch(partition.epoch))
}

/// The partitions in which something can pass a filter. Never empty, so that a bad request is always refused.
pub(super) fn matching(map: &PartitionMap, filter: &Filter) -> Vec<MappedPartition> {
    let Some(hashes) = ValueHash::allowed_by(&map.key, filter).filter(|hashes| !hashes.is_empty()) else {
        return all(map);
    };
    let by_space: BTreeMap<_, _> = hashes.into_iter().map(|hash| (map.owner(hash).space, map.owner(hash))).collect();
    by_space.into_values().collect()
}

pub(super) fn all(map: &PartitionMap) -> Vec<MappedPartition> {
    map.partitions.values().copied().collect()
}

impl From<PartitionError> for ProposeError {
    fn from(error: PartitionError) -> Self {
        Self::Refused(error.into())
    }
}

pub(super) const fn is_paused(error: &ProposeError) -> bool {
    matches!(error, ProposeError::Refused(Refusal::Partition(PartitionError::Paused)))
}

pub(super) const fn is_stale(error: &ProposeError) -> bool {
    matches!(error, ProposeError::Refused(Refusal::Partition(PartitionError::StaleMap)))
}

pub(super) const fn is_cancelled(error: &ProposeError) -> bool {
    matches!(error, ProposeError::Refused(Refusal::WaitCancelled))
}

pub(super) fn unexpected() -> ProposeError {
    ProposeError::OutcomeUnknown { reason: "a partition sent an unexpected answer".to_owned() }
}

/// Routes the requests of one space.
#[derive(Clone, Debug)]
pub(super) struct Router {
    pub(super) node: Node,
    pub(super) home: SpaceNumber,
    pub(super) state: Arc<RoutingState>,
    /// Whether reads may be answered by this node's replicas alone.
    pub(super) is_stale: bool,
    /// Sent along with each read.
    pub(super) totals: Vec<willow_core::partition::TotalUsage>,
}

/// The attempts of one request.
#[derive(Debug)]
pub(super) struct Retries {
    began_ms: u64,
    attempted_ms: u64,
    /// The map of the last attempt.
    map: Option<Arc<PartitionMap>>,
}

impl Router {
    pub(super) fn now_ms(&self) -> u64 {
        self.node.inner.catalogue.clock.monotonic_ms()
    }

    /// Whether every node has a feature.
    pub(super) fn has(&self, feature: Feature) -> bool {
        self.node.inner.data.has_version(feature.since())
    }

    /// Grants narrow a query, and so decide where an attempt is recorded. Whether an earlier attempt may have had other grants.
    pub(super) fn may_have_had_other_grants(&self, call: &Call) -> bool {
        let is_recent = |at_ms: u64| {
            at_ms > 0 && self.node.directory_now_ms() < at_ms.saturating_add(limits::REQUEST_ID_RETENTION_MS)
        };
        call.depends_on_grants()
            && call.sender.as_ref().is_some_and(|sender| is_recent(sender.grants_changed_ms))
            && !bugs::is_on(Bug::RetryFollowsNewGrants)
    }

    pub(super) fn random(&self) -> u128 {
        self.node.inner.config.entropy.draw()
    }

    pub(super) fn random_below(&self, end: u64) -> u64 {
        let hash = blake3::hash(&self.random().to_le_bytes());
        u64::from_le_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes")) % end
    }

    pub(super) fn sleep(&self, ms: u64) -> BoxFuture<'static, ()> {
        self.node.inner.tasks.sleep(Duration::from_millis(ms))
    }

    pub(super) async fn within<T>(&self, limit_ms: u64, work: impl Future<Output = Result<T>>) -> Result<T> {
        timeout(self.node.inner.tasks.as_ref(), Duration::from_millis(limit_ms), work)
            .await
            .unwrap_or(Err(ProposeError::NoQuorum { limit_ms }))
    }

    pub(super) const fn at_home(&self) -> Target {
        (self.home, Expectation::Any)
    }

    /// Reads the home, and notes its map.
    pub(super) async fn read_home(&self, is_stale: bool) -> Result<PartitionView> {
        let view = Self { is_stale, ..self.clone() }.read(self.at_home(), GetPartition).await?;
        self.state.note_map(view.partitioning.as_ref().map(|state| &state.map));
        Ok(view)
    }

    pub(super) fn map(&self) -> Result<Arc<PartitionMap>> {
        Ok(self.state.known_map().ok_or(PartitionError::StaleMap)?)
    }

    pub(super) fn retries(&self) -> Retries {
        let now_ms = self.now_ms();
        Retries { began_ms: now_ms, attempted_ms: now_ms, map: self.state.known_map() }
    }

    /// Prepares the next attempt, if the error is one that passes. Otherwise, returns it.
    pub(super) fn recover<'a>(&'a self, error: ProposeError, retries: &'a mut Retries) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let now_ms = self.now_ms();
            // The attempt was a wait, and that time does not count.
            if now_ms - retries.attempted_ms > LONG_ATTEMPT_MS {
                retries.began_ms = now_ms;
            }
            let spent_ms = now_ms - retries.began_ms;
            let before = self.state.known_map();
            if matches!(error, ProposeError::Unavailable(_) | ProposeError::NoQuorum { .. }) {
                // A group that is down cannot say that its values have moved.
                self.refresh_map(true).await;
            }
            let has_moved = matches!(error, ProposeError::Unavailable(Unavailable::NoLeader))
                && retries.map.is_some()
                && self.state.known_map() != retries.map;
            if !(is_paused(&error) || is_stale(&error) || has_moved) || spent_ms > LEADER_TIMEOUT_MS {
                return Err(error);
            }
            if is_stale(&error) {
                self.refresh_map(self.is_stale).await;
                if self.state.known_map() == before {
                    self.read_home(self.is_stale).await?;
                }
            }
            if self.state.known_map() == before {
                self.sleep((spent_ms / 4).clamp(2, RETRY_MAX_MS)).await;
            }
            (retries.attempted_ms, retries.map) = (self.now_ms(), self.state.known_map());
            Ok(())
        })
    }

    /// A partition is deleted after it has lost its last values.
    fn refusal_in(&self, space: SpaceNumber, error: ProposeError) -> ProposeError {
        match error {
            ProposeError::Refused(Refusal::NoSuchSpace) if space != self.home => PartitionError::StaleMap.into(),
            error => error,
        }
    }

    /// Proposes a command, and waits for its final outcome.
    pub(super) fn propose<'a>(
        &'a self,
        space: SpaceNumber,
        route: Option<Route>,
        call: &'a Call,
        mut command: Command,
    ) -> BoxFuture<'a, Executed> {
        // Each refusal of the partition would be a log entry, and slow the transfer.
        if route.is_some() && self.outage(space).is_some_and(|outage| outage.is_paused) {
            return Box::pin(std::future::ready(Err(PartitionError::Paused.into())));
        }
        if let Some(Sender { right, name, hidden, grants_changed_ms, as_sent }) = call.sender.clone() {
            command =
                Command::OnBehalf(Box::new(OnBehalf { right, name, command, hidden, grants_changed_ms, as_sent }));
        }
        let proposing = match route {
            Some(route) => self.node.propose_at(space, command.routed(route), call.request, call.caller),
            None => self.node.route(space, command, call.request, call.caller),
        };
        Box::pin(async move {
            let executed = match proposing.await {
                Ok(Proposed::Done(outcome, receipt)) => Ok((outcome, receipt)),
                Ok(Proposed::Waiting(pending)) => pending.wait_as_part_of(&call.wait).await,
                Err(error) => Err(error),
            };
            // The home also refuses definitions in this way, while others are paused.
            if route.is_some_and(|route| route.expects != Expectation::Any) && executed.as_ref().is_err_and(is_paused) {
                self.note_outage(space, true);
            }
            executed.map_err(|error| self.refusal_in(space, error))
        })
    }

    /// Sends a client's command.
    pub(super) fn send<'a>(
        &'a self,
        (space, expects): Target,
        call: &'a Call,
        command: Command,
    ) -> BoxFuture<'a, Executed> {
        self.propose(space, Some(Route { expects, ..Route::default() }), call, command)
    }

    /// Sends one part of a client's command, under an id of its own. See [`PartOf`].
    pub(super) async fn send_part(
        &self,
        target: Target,
        (call, part): (&Call, Part),
        command: Command,
        has_begun: bool,
    ) -> Executed {
        // The server may have divided the request before.
        let whole = PartOf::of(call.request.filter(|id| !id.is_unnamed()), call.caller.part_of, has_begun);
        self.send(target, &Call { caller: call.caller.in_part(whole), ..call.part(part) }, command).await
    }

    /// Sends a command of the node itself.
    pub(super) async fn order(&self, space: SpaceNumber, command: impl Into<Command>) -> Result<Outcome> {
        Ok(self.propose(space, None, &Call::default(), command.into()).await?.0)
    }

    /// Repeats a command until the partition has completed it.
    pub(super) async fn complete(&self, space: SpaceNumber, command: PartitionCommand) -> Result<()> {
        let began_ms = self.now_ms();
        while self.order(space, command.clone()).await? == Outcome::Partition(PartitionOutcome::Unfinished) {
            let spent_ms = self.now_ms() - began_ms;
            if spent_ms > LEADER_TIMEOUT_MS {
                return Err(PartitionError::Paused.into());
            }
            // The others wait for jobs of the partition.
            if !matches!(command, PartitionCommand::Release(_) | PartitionCommand::Discard(_)) {
                self.sleep((spent_ms / 4).clamp(1, RETRY_MAX_MS)).await;
            }
        }
        Ok(())
    }

    /// Reads a space as it is, without a route.
    pub(super) async fn read_plain(&self, space: SpaceNumber, read: Read) -> Result<ReadReply> {
        let read = SpaceRead { space, read, seed: self.random_below(u64::MAX), is_stale: self.is_stale };
        let answer = self.node.read_at(read).await.map_err(|_| ProposeError::Unavailable(Unavailable::NoLeader))?;
        answer.map_err(|refusal| self.refusal_in(space, refusal.into()))
    }

    pub(super) fn read_routed(
        &self,
        (space, expects): Target,
        read: Read,
        page: Option<PageStart>,
    ) -> BoxFuture<'_, Result<RoutedReply>> {
        let routed = RoutedRead { expects, read: Box::new(read), page, totals: self.totals.clone() };
        Box::pin(async move { RoutedRead::reply(self.read_plain(space, routed.into()).await?).ok_or_else(unexpected) })
    }

    pub(super) async fn read<R: ReadOperation>(&self, target: Target, read: R) -> Result<R::Reply> {
        R::reply(*self.read_routed(target, read.into(), None).await?.reply).ok_or_else(unexpected)
    }

    /// Reads several partitions at once.
    pub(super) async fn read_each<R: ReadOperation>(
        &self,
        partitions: &[MappedPartition],
        read: R,
    ) -> Result<Vec<R::Reply>> {
        let replies = self.read_each_erased(partitions, &read.into()).await?;
        replies.into_iter().map(|routed| R::reply(*routed.reply).ok_or_else(unexpected)).collect()
    }

    pub(super) fn read_each_erased<'a>(
        &'a self,
        partitions: &'a [MappedPartition],
        read: &'a Read,
    ) -> BoxFuture<'a, Result<Vec<RoutedReply>>> {
        Box::pin(async move {
            let replies = gather(partitions, partitions.len(), |partition| {
                let reading = self.read_routed(whole(*partition), read.clone(), None);
                Box::pin(async { reading.await.map(ShardReply::Found) })
            });
            Ok(replies.await?.into_iter().filter_map(ShardReply::found).collect())
        })
    }
}
