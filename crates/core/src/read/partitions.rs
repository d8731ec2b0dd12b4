//! The reads with which a node routes the requests of a partitioned space.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use willow_model::{Id, Revision, Value};
use willow_query::Position;

use super::{Answer, Answered, Lookup, Read, ReadOperation, ReadReply, State, Step, all_spaces::Part};
use crate::Feature;
use crate::types::partition::TotalUsage;
use crate::{
    RequestId, Space,
    command::partition::{Definition, Expectation},
    limiter::GlobalBucket,
    paging::{Listing, Positions, Shown},
    partition_map::ValueHash,
    queue,
    space::partition::{PauseStage, home::Partitioning, load::HeavyHitters},
    types::dequeue::AwaitedPoll,
    types::transfer::QueueRows,
};

/// Any read of the home or of a partition. These refuse all others.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RoutedRead {
    /// Checked before each step.
    pub expects: Expectation,
    /// The read. A query has no page token.
    pub read: Box<Read>,
    /// Set if it is a part of a page.
    pub page: Option<PageStart>,
    /// For reads that say why something waits.
    pub totals: Vec<TotalUsage>,
}

declare_read! {
    RoutedRead as it;
    since: it.read.since().max(Feature::Partitions.since()),
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

/// Where a partition's part of a page starts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PageStart {
    /// The last position before it.
    pub after: Option<Position>,
    /// The time to which ages in the query refer, by the clock of the first data group.
    pub at_ms: u64,
    /// Converts that time to the clocks of the other groups.
    #[serde(rename = "+22 clocks")]
    pub clocks: ClockOffsets,
}

/// How far the clock of each Raft group was ahead of the first data group's when a query began. A group is behind if it was down. All
/// pages must compute the same ages, whichever node answers them, so the offsets travel with the query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockOffsets {
    /// In ms, by the number of the group.
    pub by_group: BTreeMap<u32, i64>,
    /// Then all other groups have an offset of 0. Otherwise, each of them measures its own.
    pub is_complete: bool,
}

/// The answer to [`RoutedRead`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RoutedReply {
    /// The reply to the read.
    pub reply: Box<ReadReply>,
    /// For a part of a page: the positions of its resources.
    pub positions: Vec<Position>,
    /// Where it ends, if it has a page token.
    pub end: Option<Position>,
    /// The [offsets](ClockOffsets) of the groups that have answered. Their nodes add them.
    #[serde(rename = "+22 clock_offsets")]
    pub clock_offsets: BTreeMap<u32, i64>,
}

impl RoutedReply {
    /// The part of a page. `None` if it is the reply to another read than `R`.
    #[must_use]
    pub fn into_part<V: Shown, R: ReadOperation<Reply = Listing<V>>>(self) -> Option<Part<V>> {
        // A sample needs no positions, and may have none.
        let none = Position { values: Vec::new(), id: Id::from_u128(0) };
        let positions = self.positions.into_iter().chain(std::iter::repeat(none));
        Some(Part::of_listing(R::reply(*self.reply)?, positions, self.end))
    }
}

/// Reads one space's part of a page over all spaces, for a query with fields.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PartByFields {
    /// The query, without a page token.
    pub read: Box<Read>,
    /// Where the part starts.
    pub page: PageStart,
}

declare_read! {
    PartByFields as it;
    since: it.read.since().max(Feature::ShardedQueries.since()),
    queue: None,
    with_isolated: false,
    route: ReadRoute::Custom,
}

impl Read {
    /// Where it starts, if it is a part of a page that refers to a time.
    pub const fn page_start(&mut self) -> Option<&mut PageStart> {
        match self {
            Self::RoutedRead(RoutedRead { page: Some(page), .. }) | Self::PartByFields(PartByFields { page, .. }) => {
                Some(page)
            }
            _ => None,
        }
    }
}

impl ReadReply {
    /// The reply to a read that has a [`Read::page_start`].
    pub const fn as_routed(&mut self) -> Option<&mut RoutedReply> {
        if let Self::RoutedRead(reply) | Self::PartByFields(reply) = self { Some(reply) } else { None }
    }
}

/// The progress of a [`RoutedRead`] or a [`PartByFields`].
#[derive(Debug, Default)]
pub struct InnerRead(Option<Box<State>>);

impl Answer for RoutedRead {
    type Input<'a> = &'a Space;
    type Reply = RoutedReply;
    type Progress = InnerRead;

    fn answer(&self, inner: &mut InnerRead, space: &Space, lookup: Lookup<'_>) -> Answered<RoutedReply> {
        space.check_expectation(self.expects)?;
        inner.step(&self.read, self.page.as_ref(), space, Lookup { totals: &self.totals, ..lookup })
    }
}

impl Answer for PartByFields {
    type Input<'a> = &'a Space;
    type Reply = RoutedReply;
    type Progress = InnerRead;

    fn answer(&self, inner: &mut InnerRead, space: &Space, lookup: Lookup<'_>) -> Answered<RoutedReply> {
        inner.step(&self.read, Some(&self.page), space, lookup)
    }
}

impl InnerRead {
    fn step(
        &mut self,
        read: &Read,
        page: Option<&PageStart>,
        space: &Space,
        lookup: Lookup<'_>,
    ) -> Answered<RoutedReply> {
        let state = self.0.get_or_insert_with(|| {
            let mut state = Box::new(State::from(read.clone()));
            if let (Some(positions), Some(PageStart { after, at_ms, .. })) = (state.positions(), page.cloned()) {
                *positions = Some(Box::new(Positions { after, at_ms: Some(at_ms), ..Positions::default() }));
            }
            state
        });
        Ok(state.step(space, lookup)?.map(|reply| {
            let Positions { shown, last, .. } = *state.positions().and_then(Option::take).unwrap_or_default();
            RoutedReply { reply: Box::new(reply), positions: shown, end: last, clock_offsets: BTreeMap::new() }
        }))
    }
}

impl State {
    fn positions(&mut self) -> Option<&mut Option<Box<Positions>>> {
        Some(match self {
            Self::QueryLocks(_, page) => &mut page.positions,
            Self::QueryLockHistory(_, page) => &mut page.positions,
            Self::QuerySessions(_, page) => &mut page.positions,
            Self::QueryRules(_, page) => &mut page.positions,
            Self::QueryCounters(_, page) => &mut page.positions,
            Self::QueryHolds(_, page) => &mut page.positions,
            Self::QueryBuckets(_, page) => &mut page.positions,
            Self::QueryChannels(_, page) => &mut page.positions,
            Self::QueryItems(_, page) | Self::QueryDeadLetters(_, page) => &mut page.positions,
            Self::QueryFinishedItems(_, page) => &mut page.positions,
            Self::QueryItemGroups(_, page) => &mut page.positions,
            Self::QuerySchedules(_, page) => &mut page.positions,
            Self::QueryConsumers(_, page) => &mut page.positions,
            Self::QueryHistory(_, page) => &mut page.positions,
            Self::QueryJobs(_, page) => &mut page.positions,
            _ => return None,
        })
    }
}

/// Reads the state of the home or of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct GetPartition;

declare_read! {
    GetPartition as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

/// The answer to [`GetPartition`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PartitionView {
    /// Only the home has it.
    pub partitioning: Option<Box<Partitioning>>,
    /// The definitions that some partition may lack. Only the home has them.
    pub pending: Vec<Definition>,
    /// The number of the last definition that was applied here.
    pub defined: u64,
    /// Whether a rule lacks the partition key.
    pub has_global_limits: bool,
    /// Set during a transfer: its epoch, and how far it is.
    pub pause: Option<(u64, PauseStage)>,
    /// That of the last transfer that it has completed.
    pub epoch: u64,
}

impl Answer for GetPartition {
    type Input<'a> = &'a Space;
    type Reply = PartitionView;
    type Progress = ();

    fn answer(&self, (): &mut (), space: &Space, _: Lookup<'_>) -> Answered<PartitionView> {
        let (partition, definitions) = (space.partition.only(), &space.home.definitions);
        let defined = partition.map_or(0, |partition| partition.defined);
        let pending =
            (defined + 1 - definitions.len() as u64..=defined).filter_map(|number| definitions.by_key(&number));
        Ok(Step::Done(PartitionView {
            partitioning: space.home.state.only().cloned().map(Box::new),
            pending: pending.cloned().collect(),
            defined,
            has_global_limits: partition.is_some_and(|partition| space.limiter.may_have_rule_without(&partition.key)),
            epoch: partition.map_or(0, |partition| partition.epoch),
            pause: partition.and_then(|partition| partition.pause),
        }))
    }
}

/// Finds the value of a resource whose id does not contain it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Locate {
    /// A lock, session, counter, hold, channel or item.
    pub id: Option<Id>,
    /// The queue of an item.
    pub queue: Option<Id>,
    /// A request that may have removed the resource already.
    pub request: Option<RequestId>,
}

declare_read! {
    Locate as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

/// The answer to [`Locate`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Location {
    /// Nothing is known of it here.
    Unknown,
    /// It has this value.
    Value(ValueHash),
    /// It is here, but belongs to no value: a session without locks, or a request that the home has answered itself.
    Here,
    /// It is a session with this value that its partition may not have adopted yet.
    Bound(ValueHash),
    /// It is not here, but the request was, with this value.
    Recorded(ValueHash),
}

impl Answer for Locate {
    type Input<'a> = &'a Space;
    type Reply = Location;
    type Progress = ();

    fn answer(&self, (): &mut (), space: &Space, _: Lookup<'_>) -> Answered<Location> {
        let key = &space.as_partition()?.key;
        let owner_of = |id| space.owner_of_id(id, self.queue);
        let recorded = || {
            let record = space.dedup.records.by_key(&self.request?)?;
            (!record.is_waiting() && !record.is_cancellation()).then_some(record.value_hash)
        };
        Ok(Step::Done(match self.id.and_then(owner_of).map(|owner| owner.hash(key)) {
            Some(Some(hash)) if space.owns(hash) => Location::Value(hash),
            Some(Some(hash)) => Location::Bound(hash),
            Some(None) => Location::Here,
            None => recorded().map_or(Location::Unknown, |hash| hash.map_or(Location::Here, Location::Recorded)),
        }))
    }
}

/// Asks whether it is worth sending a dequeue to a partition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FindWork {
    /// The queue.
    pub queue: Id,
    /// The ids under which an earlier attempt may have been recorded.
    pub requests: Vec<RequestId>,
    /// The request that [`FoundWork::awaits_poll`] is about.
    #[serde(rename = "+23 poll")]
    pub poll: Option<Box<queue::Dequeue>>,
}

declare_read! {
    FindWork as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

/// The answer to [`FindWork`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FoundWork {
    /// Those of the requests that have taken items, or were cancelled.
    pub answered: Vec<RequestId>,
    /// Whether one of them still waits.
    pub is_waiting: bool,
    /// Whether some channel is neither empty nor known to be blocked.
    pub may_deliver: bool,
    /// Buckets in which work waits for a loan.
    pub short: Vec<GlobalBucket>,
    /// Whether a rule lacks the partition key.
    pub has_global_limits: bool,
    /// The first item of each recorded answer. Copies of a record have the same one.
    #[serde(rename = "+17 first_items")]
    pub first_items: Vec<Id>,
    /// Whether a part of a loan is unused, so that a global limit may not block the next item.
    #[serde(rename = "+18 has_spare_loan")]
    pub has_spare_loan: bool,
    /// Whether it needs the request, even if it has no work for it.
    #[serde(rename = "+23 awaits_poll")]
    pub awaits_poll: Option<AwaitedPoll>,
}

impl Answer for FindWork {
    type Input<'a> = &'a Space;
    type Reply = FoundWork;
    type Progress = ();

    fn answer(&self, (): &mut (), space: &Space, lookup: Lookup<'_>) -> Answered<FoundWork> {
        let is_waiting = |id: &RequestId| space.dedup.records.by_key(id).map(|record| record.is_waiting());
        let is_answered =
            |id: &RequestId| space.dedup.records.by_key(id).is_some_and(|it| !it.is_waiting() && !it.got_nothing());
        Ok(Step::Done(FoundWork {
            answered: self.requests.iter().copied().filter(is_answered).collect(),
            first_items: self
                .requests
                .iter()
                .filter(|_| lookup.version.has(Feature::AnchoredDequeues))
                .filter_map(|id| space.dedup.records.by_key(id)?.delivered()?.first().copied())
                .collect(),
            is_waiting: self.requests.iter().any(|id| is_waiting(id) == Some(true)),
            may_deliver: space.queues.may_deliver(self.queue).ok_or(queue::Error::NoSuchQueue)?,
            awaits_poll: self
                .poll
                .as_ref()
                .and_then(|poll| space.queues.awaits_poll(self.queue, poll, &space.limiter, lookup.now_ms)),
            has_global_limits: space.limiter.may_have_rule_without(&space.as_partition()?.key),
            short: space.limiter.short_buckets(None, lookup.now_ms).0,
            has_spare_loan: lookup.version.has(Feature::LoanCeilings) && space.limiter.has_spare_loan(lookup.now_ms),
        }))
    }
}

/// Reads the position of a round-robin cursor in the home, and the revision of its last move.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct GetSharedCursor(pub [u8; 16]);

declare_read! {
    GetSharedCursor as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

impl Answer for GetSharedCursor {
    type Input<'a> = &'a Space;
    type Reply = Option<(Position, Revision)>;
    type Progress = ();

    fn answer(&self, (): &mut (), space: &Space, _: Lookup<'_>) -> Answered<Self::Reply> {
        Ok(Step::Done(space.home.cursors.by_key(&self.0).map(|cursor| (cursor.position.clone(), cursor.revision))))
    }
}

/// Reads which values have the most operations and the most items in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct GetLoad;

declare_read! {
    GetLoad as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: false,
    route: ReadRoute::Home,
}

/// The load of one value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ValueLoad {
    /// The value.
    pub value: Value,
    /// Locks, increments, added items and settled items, measured over 15 to 30 seconds.
    pub operations_per_minute: u64,
    /// Its unfinished items in all queues.
    pub items: u64,
}

impl Answer for GetLoad {
    type Input<'a> = &'a Space;
    type Reply = Vec<ValueLoad>;
    /// The next channel, and the items of those before it.
    type Progress = (u64, HeavyHitters);

    fn answer(&self, (next, items): &mut Self::Progress, space: &Space, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let (key, mut rows) = (&space.as_partition()?.key, 0..lookup.rows.div_ceil(4));
        while let Some(row) = space.queues.next_row(QueueRows::Channels, *next) {
            if rows.next().is_none() {
                return Ok(Step::Continue);
            }
            let (key_values, count) = space.queues.backlog_in(row);
            key_values
                .get(key)
                .into_iter()
                .for_each(|value| items.add(ValueHash::of(value), || Some(value), count as u64));
            *next = row + 1;
        }
        let mut loads: BTreeMap<_, _> =
            items.0.iter().map(|(hash, (items, value))| (*hash, (value.as_ref(), 0, *items))).collect();
        for (hash, value, operations) in space.load.per_minute(lookup.now_ms).filter(|(hash, ..)| space.owns(*hash)) {
            let load = loads.entry(hash).or_default();
            *load = (load.0.or(value), load.1 + operations, load.2);
        }
        let named = loads.into_values().filter_map(|(value, operations_per_minute, items)| {
            Some(ValueLoad { value: value?.clone(), operations_per_minute, items })
        });
        Ok(Step::Done(named.collect()))
    }
}
