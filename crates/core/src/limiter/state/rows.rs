//! What the Limiter stores. Everything else it knows is derived from these rows.

use serde::{Deserialize, Serialize};
use willow_model::{Holding, Id, KeyValues, Kind, Revision, reserved};

use super::{calendar::Zone, starts::Starts, throttle::Throttle};
use crate::{
    WaiterId,
    limiter::{AnchorDate, BucketId, Costs, Demand, Error, RuleMode, Unit},
    table::{
        Row, Slot,
        tag::{self, tagged},
    },
    types::limit::{Heritage, Limit, RuleOwner, flow::FlowControl, split_declared_limit},
};

/// A rule's own limit, or an override's. Limits are checked in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum LimitRef {
    Rule(Slot<Rule>),
    Override(Slot<Override>),
}

/// A stored rule.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Rule {
    pub(in crate::limiter) id: Id,
    pub(in crate::limiter) name: Box<str>,
    pub(in crate::limiter) key_values: KeyValues,
    pub(in crate::limiter) limit: Limit,
    pub(in crate::limiter) mode: RuleMode,
    pub(in crate::limiter) revision: Revision,
    pub(in crate::limiter) shadow_denials: u64,
    /// Part of the ids of its buckets. A new override may change which limit blocks the queue's channels. So the
    /// buckets get new ids then, and all these channels are tried again.
    pub(in crate::limiter) epoch: Revision,
    pub(in crate::limiter) stage: Stage,
    /// The caller that waits until the rule is created or deleted.
    pub(in crate::limiter) caller: Option<WaiterId>,
    /// Set while waiters under the rule or its overrides are checked again, after a change.
    pub(in crate::limiter) recheck: Option<Recheck>,
    /// The unit that the rule counts. `None` is the weight.
    #[serde(rename = "+14 unit")]
    pub(in crate::limiter) unit: Option<Unit>,
    /// Where its calendar periods start.
    #[serde(rename = "+14 anchor")]
    pub(in crate::limiter) anchor: Option<AnchorDate>,
    /// See [`crate::limiter::CreateRule::spans_queues`].
    #[serde(rename = "+21 spans_queues")]
    pub(in crate::limiter) spans_queues: bool,
    #[serde(rename = "+21 owner")]
    pub(in crate::limiter) owner: Option<Box<RuleOwner>>,
    /// Set while its usage is copied: see [`crate::limiter::rules::successor`].
    #[serde(rename = "+22 succession")]
    pub(in crate::limiter) succession: Option<Succession>,
    #[serde(rename = "+22 flow")]
    pub(in crate::limiter) flow: FlowControl,
    /// The revision at which its flow control last started afresh. Earlier throttles are void. 0 if it never had any.
    #[serde(rename = "+22 generation")]
    pub(in crate::limiter) generation: Revision,
    /// See [`crate::limiter::commands::inheritance`].
    #[serde(rename = "+23 inheritance")]
    pub(in crate::limiter) inheritance: Option<Box<Inheritance>>,
    /// See [`crate::limiter::commands::retire_rule`].
    #[serde(rename = "+23 is_retired")]
    pub(in crate::limiter) is_retired: bool,
}

/// The rule that gets the usage of another, and the next row of usage to look at.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::limiter) struct Succession {
    pub(in crate::limiter) successor: Id,
    pub(in crate::limiter) next: u64,
}

/// What a rule has yet to get from its predecessors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::limiter) struct Inheritance {
    pub(in crate::limiter) from: Heritage,
    pub(in crate::limiter) last_override: Box<str>,
    pub(in crate::limiter) next_row: u64,
}

impl Rule {
    /// Whether an app or a released task layer has made it.
    pub(in crate::limiter) fn is_declared(&self) -> bool {
        self.owner.is_some() || split_declared_limit(&self.name).is_some()
    }

    /// Refuses another rule that has its name or its key values.
    pub(in crate::limiter) fn already_exists(&self) -> Error {
        Error::AlreadyExists { existing: self.id, what: format!("the rule {:?}", self.name).into() }
    }
}

tagged!(Hold: Hold, Waiter: IncrementWaiter, BucketStarts: BucketStarts, LineRow: LimitLine, Rule: Rule, Override: Override, WatchedBucket: WatchedBucket);

impl Row for Rule {
    type Key = Id;
    fn key(&self) -> Id {
        self.id
    }
}

/// What a rule with a window has besides its row, which is the same in every version of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RuleWindow {
    pub(in crate::limiter) rule: Slot<Rule>,
    /// When the rule got its window. It counts from zero then, even if an earlier rule had the same key values.
    pub(in crate::limiter) since: Revision,
    /// What started before this time, in ms since the Unix epoch, had left an earlier and shorter window.
    pub(in crate::limiter) from_ms: u64,
    /// The time zone of a window of the calendar. `None` is UTC.
    #[serde(rename = "+6 zone")]
    pub(in crate::limiter) zone: Option<Box<Zone>>,
}

impl Row for RuleWindow {
    type Key = Slot<Rule>;
    fn key(&self) -> Slot<Rule> {
        self.rule
    }
}

/// What has started in a bucket of a rule with a window. It stays when the counters of the bucket are gone. A bucket of
/// a concurrency limit has such a row only for its throttle.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct BucketStarts {
    /// Derived from the rule or override, from `since`, and from the values of the bucket.
    pub(in crate::limiter) id: Id,
    pub(in crate::limiter) rule: Slot<Rule>,
    /// As in [`RuleWindow`], or else the [generation](Rule::generation). If they differ, this row is no longer needed.
    pub(in crate::limiter) since: Revision,
    /// The values of the bucket, to list it when its counters are gone. `None` if one of them is long.
    pub(in crate::limiter) key_values: Option<KeyValues>,
    pub(in crate::limiter) starts: Starts,
    /// The buckets whose wait queues are served when the next start leaves the window.
    pub(in crate::limiter) awaited_by: Vec<(LimitRef, Box<[u8]>)>,
    /// When to look at this row again.
    pub(in crate::limiter) due_ms: u64,
    /// The latest revision when the row was created, or its usage was set. It has nothing that was granted up to then.
    #[serde(rename = "+10 reset")]
    pub(in crate::limiter) reset: Revision,
    /// That of its override, if this has one.
    #[serde(rename = "+14 anchor")]
    pub(in crate::limiter) anchor: Option<AnchorDate>,
    /// Set if the bucket is paced, or has adapted.
    #[serde(rename = "+22 throttle")]
    pub(in crate::limiter) throttle: Option<Box<Throttle>>,
    /// The rows of other rules that have got its starts, each with the revision of the copy. A refund follows them.
    #[serde(rename = "+23 heirs")]
    pub(in crate::limiter) heirs: Option<Box<Heirs>>,
    /// See [`super::parts`]. Without it, only its key values can tell whose starts it has.
    #[serde(rename = "+23 attribution")]
    pub(in crate::limiter) attribution: Option<Box<Attribution>>,
}

/// Whose starts a row has.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::limiter) enum Attribution {
    Only(Source),
    /// Each of these has a part.
    Divided(Vec<Source>),
    /// It is a part. Its task has `brought` some of its starts when it joined the limit.
    Part {
        total: Id,
        brought: Starts,
    },
}

/// What has caused starts, as a hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::limiter) enum Source {
    Task(u64),
    /// Direct calls, an operator, or an earlier release.
    Unknown(u64),
}

impl BucketStarts {
    /// The row of which it is a part.
    pub(in crate::limiter) fn total(&self) -> Option<Id> {
        if let Attribution::Part { total, .. } = self.attribution.as_deref()? { Some(*total) } else { None }
    }
}

/// See [`BucketStarts::heirs`]. Few rows have any.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Heirs(pub(in crate::limiter) Vec<(Id, Revision)>);

impl Row for BucketStarts {
    type Key = Id;
    fn key(&self) -> Id {
        self.id
    }
}

/// How far a recheck of a rule's waiters is. See [`crate::limiter::rules::recheck`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::limiter) struct Recheck {
    /// The last waiter that was checked. They are checked by age.
    pub(in crate::limiter) waiter: WaiterId,
    /// The last bucket whose watchers were notified.
    pub(in crate::limiter) bucket: BucketKey,
    /// If the rule has a new name: the next override to index under this name.
    pub(in crate::limiter) rename: Option<Slot<Override>>,
}

/// The rule, the limit and the values of a bucket. So the buckets of a rule and of its overrides follow one another.
pub(in crate::limiter) type BucketKey = (Slot<Rule>, LimitRef, Box<[u8]>);

/// A stored override.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Override {
    pub(in crate::limiter) id: Id,
    /// Its rule, which outlives it.
    pub(in crate::limiter) rule: Slot<Rule>,
    pub(in crate::limiter) name: Box<str>,
    pub(in crate::limiter) key_values: KeyValues,
    pub(in crate::limiter) limit: Limit,
    pub(in crate::limiter) revision: Revision,
    pub(in crate::limiter) stage: Stage,
    /// The caller that waits until the override is created or deleted.
    pub(in crate::limiter) caller: Option<WaiterId>,
    /// What it guarantees, if it is a share. Then it replaces no limit: see [`crate::limiter::admission::shares`].
    #[serde(rename = "+6 guarantee")]
    pub(in crate::limiter) guarantee: Option<u64>,
    /// Where its calendar periods start, instead of where those of its rule do.
    #[serde(rename = "+14 anchor")]
    pub(in crate::limiter) anchor: Option<AnchorDate>,
}

impl Override {
    pub(in crate::limiter) fn id_of(rule: Id, key_values: &KeyValues) -> Id {
        Id::derive(Kind::Override, Some(rule), key_values.as_bytes())
    }

    /// Refuses another override of the rule that has its name or its key values.
    pub(in crate::limiter) fn already_exists(&self) -> Error {
        Error::AlreadyExists { existing: self.id, what: format!("the override {:?}", self.name).into() }
    }
}

impl Row for Override {
    type Key = Id;
    fn key(&self) -> Id {
        self.id
    }
}

/// A stored counter; `free` and `held` are never both 0.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::limiter) struct Counter {
    pub(in crate::limiter) id: Id,
    pub(in crate::limiter) key_values: KeyValues,
    /// The amount that belongs to no hold and to no item in flight.
    pub(in crate::limiter) free: u64,
    /// The amount of its holds and of items in flight. `free + held` always fits 64 bits.
    pub(in crate::limiter) held: u64,
    pub(in crate::limiter) revision: Revision,
    /// The costs that belong to `free`. There are none if that is 0.
    #[serde(rename = "+14 free_costs")]
    pub(in crate::limiter) free_costs: Costs,
    /// The costs that belong to `held`.
    #[serde(rename = "+14 held_costs")]
    pub(in crate::limiter) held_costs: Costs,
    /// When `free` last rose from 0. Nothing is left of earlier increments.
    #[serde(rename = "+23 free_since")]
    pub(in crate::limiter) free_since: Revision,
}

impl Counter {
    /// Everything that it counts.
    pub(in crate::limiter) fn total(&self) -> Demand {
        let mut costs = self.held_costs.clone();
        costs.add(&self.free_costs);
        Demand { weight: self.free.saturating_add(self.held), costs }
    }

    pub(in crate::limiter) fn id_of(key_values: &KeyValues) -> Id {
        Id::derive(Kind::Counter, None, key_values.as_bytes())
    }
}

impl Row for Counter {
    type Key = Id;
    fn key(&self) -> Id {
        self.id
    }
}

/// A stored hold.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Hold {
    pub(in crate::limiter) id: Id,
    /// Its counter, which stays as long as it has holds.
    pub(in crate::limiter) counter: Slot<Counter>,
    pub(in crate::limiter) amount: u64,
    pub(in crate::limiter) ttl_ms: u64,
    pub(in crate::limiter) expires_ms: u64,
    /// Until when it has to be given back, because it is borrowed and others need it.
    #[serde(rename = "+6 give_back_ms")]
    pub(in crate::limiter) give_back_ms: Option<u64>,
    /// Who has it, for others.
    #[serde(rename = "+6 owner")]
    pub(in crate::limiter) owner: Option<Box<str>>,
    /// When it started.
    #[serde(rename = "+7 since_ms")]
    pub(in crate::limiter) since_ms: Option<u64>,
    #[serde(rename = "+14 costs")]
    pub(in crate::limiter) costs: Costs,
    /// `None` if no rate limit counts it.
    #[serde(rename = "+14 charged")]
    pub(in crate::limiter) charged: Option<Box<HoldCharge>>,
}

/// The windows that count a hold, and the time and the revision at which they did.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(in crate::limiter) struct HoldCharge {
    pub(in crate::limiter) windows: Box<[Id]>,
    pub(in crate::limiter) at_ms: u64,
    pub(in crate::limiter) at: Revision,
}

impl Hold {
    pub(in crate::limiter) fn demand(&self) -> Demand {
        Demand::new(self.amount, &self.costs)
    }
}

impl Row for Hold {
    type Key = Id;
    fn key(&self) -> Id {
        self.id
    }
}

/// An increment or a claim that waits for capacity. Ids grow, so the smallest id waits longest.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Waiter {
    pub(in crate::limiter) id: WaiterId,
    pub(in crate::limiter) key_values: KeyValues,
    pub(in crate::limiter) amount: u64,
    pub(in crate::limiter) kind: WaiterKind,
    /// `None` while its caller is away: then it is in no wait queue.
    pub(in crate::limiter) lines: Option<WaiterLines>,
    #[serde(rename = "+14 costs")]
    pub(in crate::limiter) costs: Costs,
    /// How often it has had the loan of a global limit, but was blocked by another limit.
    #[serde(rename = "+23 loans")]
    pub(in crate::limiter) loans: u32,
    /// See [`crate::limiter::Starving`].
    #[serde(rename = "+23 starves_since_ms")]
    pub(in crate::limiter) starves_since_ms: Option<u64>,
    /// The length of a window, for each time that it had capacity while another limit blocked the waiter.
    #[serde(rename = "+23 unused_windows_ms")]
    pub(in crate::limiter) unused_windows_ms: Vec<u64>,
    /// The limits that it has waited for, the latest last. Empty if it has only one.
    #[serde(rename = "+23 waits")]
    pub(in crate::limiter) waits: Vec<LimitWait>,
    /// When it stops keeping its other limits, if it waits for a concurrency limit.
    #[serde(rename = "+23 keeps_until_ms")]
    pub(in crate::limiter) keeps_until_ms: Option<u64>,
}

/// How a waiter has fared under one of its limits.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::limiter) struct LimitWait {
    pub(in crate::limiter) limit: LimitRef,
    /// How often the limit has had capacity for it while another one blocked it.
    pub(in crate::limiter) unused_turns: u8,
    /// Whether its next turn counts. One that has queued behind others is moved back and forth whenever those are served.
    pub(in crate::limiter) came_first: bool,
    /// Whether it keeps its other limits while it waits here.
    #[serde(rename = "+23 keeps_others")]
    pub(in crate::limiter) keeps_others: bool,
    /// When its latest wait here has begun.
    #[serde(rename = "+23 since_ms")]
    pub(in crate::limiter) since_ms: u64,
    /// The longest that it has taken the limit to have capacity.
    #[serde(rename = "+23 longest_ms")]
    pub(in crate::limiter) longest_ms: u64,
}

impl Waiter {
    /// One that is in no wait queue yet.
    pub(in crate::limiter) fn new(id: WaiterId, key_values: KeyValues, demand: Demand, kind: WaiterKind) -> Self {
        let Demand { weight: amount, costs } = demand;
        Self {
            id,
            key_values,
            amount,
            kind,
            lines: None,
            costs,
            loans: 0,
            starves_since_ms: None,
            unused_windows_ms: Vec::new(),
            waits: Vec::new(),
            keeps_until_ms: None,
        }
    }

    pub(in crate::limiter) fn demand(&self) -> Demand {
        Demand::new(self.amount, &self.costs)
    }
}

/// Who waits.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::limiter) enum WaiterKind {
    /// A caller with an increment.
    Increment {
        hold_ttl_ms: Option<u64>,
        /// From the envelope of the increment. It becomes the id of the hold.
        entropy: u128,
        deadline_ms: u64,
        #[serde(rename = "+6 owner")]
        owner: Option<Box<str>>,
        /// What its caller does not give back while it waits.
        #[serde(rename = "+7 within")]
        within: Box<[Holding]>,
    },
    /// The queue with a claim. It is told when nothing blocks the claim any more.
    Claim,
}

/// The wait queues that a waiter is in. They are named by their limits; the key values tell which bucket of each.
///
/// These are the limits that applied when the waiter joined the wait queues. A newer rule may be missing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::limiter) struct WaiterLines {
    /// The limit that has no capacity for it.
    pub(in crate::limiter) blocked_by: LimitRef,
    /// False if it wants more than this limit allows at all. Then it is in no other wait queue.
    pub(in crate::limiter) can_ever_fit: bool,
    /// The other limits under which capacity is kept for it, now or after it has been overtaken often enough.
    pub(in crate::limiter) also_needs: Box<[LimitRef]>,
    /// Its share of the limit that has no capacity for it.
    #[serde(rename = "+6 share")]
    pub(in crate::limiter) share: Option<LimitRef>,
    /// Whether it is a claim that nothing blocks, and for which all these limits keep capacity.
    #[serde(rename = "+23 is_kept")]
    pub(in crate::limiter) is_kept: bool,
    /// The other limits under which anybody may overtake it.
    #[serde(rename = "+23 yields_under")]
    pub(in crate::limiter) yields_under: Box<[LimitRef]>,
}

impl WaiterLines {
    /// All but the share, beginning with the one that blocks it.
    pub(in crate::limiter) fn limits(&self) -> impl Iterator<Item = LimitRef> {
        std::iter::once(self.blocked_by).chain(self.also_needs.iter().chain(&self.yields_under).copied())
    }
}

impl Row for Waiter {
    type Key = WaiterId;
    fn key(&self) -> WaiterId {
        self.id
    }
}

/// The part of a bucket's wait queue that cannot be derived from its waiters.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct LineRow {
    pub(in crate::limiter) limit: LimitRef,
    /// The values of the bucket.
    #[serde(with = "serde_bytes")]
    pub(in crate::limiter) values: Box<[u8]>,
    /// The youngest requests that overtook an older waiter, which was blocked elsewhere. In order of age; at most
    /// [`crate::limits::OVERTAKING_MAX`].
    pub(in crate::limiter) overtook: Vec<WaiterId>,
    /// True if there may be capacity for the first in the wait queue, but the entry had no time left to serve it.
    pub(in crate::limiter) is_unserved: bool,
    /// How much has to be given back to those who wait, by the share that uses it: see [`crate::limiter::admission::preemption`].
    #[serde(rename = "+6 asked")]
    pub(in crate::limiter) asked: Vec<(Option<LimitRef>, u64)>,
    /// When all of this has been given back at the latest.
    #[serde(rename = "+6 asked_until_ms")]
    pub(in crate::limiter) asked_until_ms: u64,
    /// The shares for which it was asked, and how much they have yet to start: see [`crate::limiter::admission::reclaimed`].
    #[serde(rename = "+23 reclaimed")]
    pub(in crate::limiter) reclaimed: Vec<(LimitRef, u64)>,
    /// Until when that is kept for them, in ms since the Unix epoch.
    #[serde(rename = "+23 kept_until_ms")]
    pub(in crate::limiter) kept_until_ms: Option<u64>,
}

impl Row for LineRow {
    type Key = (LimitRef, Box<[u8]>);
    fn key(&self) -> Self::Key {
        (self.limit, self.values.clone())
    }
}

/// A bucket that the queue watches. The queue knows it by its id, from which limit and values cannot be read.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct WatchedBucket {
    pub(in crate::limiter) id: BucketId,
    /// The limit and the values of the bucket. `None` once its limit is gone, or once channels that it blocks may fall
    /// under other limits: then the queue is told to try them all again.
    pub(in crate::limiter) bucket: Option<(LimitRef, Box<[u8]>)>,
}

impl Row for WatchedBucket {
    type Key = BucketId;
    fn key(&self) -> BucketId {
        self.id
    }
}

/// Whether these are the key values of a rule on items that wait, or of a counter of such items.
pub(in crate::limiter) fn is_for_waiting(key_values: &KeyValues) -> bool {
    key_values.get_encoded(reserved::QUEUE_WAITING).is_some()
}

/// Whether a counter or a request is that of items, and not of increments.
pub(in crate::limiter) fn is_of_items(key_values: &KeyValues) -> bool {
    key_values.get_encoded(reserved::QUEUE_NAME).is_some()
}

/// How far the queue has counted the items that wait, for a new rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ItemScan {
    pub(in crate::limiter) rule: Slot<Rule>,
    /// The next channel to look at.
    pub(in crate::limiter) next: Slot<tag::Channel>,
}

impl Row for ItemScan {
    type Key = Slot<Rule>;
    fn key(&self) -> Slot<Rule> {
        self.rule
    }
}

/// See the module.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::limiter) enum Stage {
    /// Counters are added to its buckets.
    Counting(CounterScan),
    /// Override only: counters leave the rule's own buckets.
    TakingOver(CounterScan),
    /// Nothing changes.
    Active,
    /// Override only: the counters that had left the rule's own buckets come back.
    HandingBack { taken_over: CounterScan, scan: CounterScan },
    /// The counters that had been added to its buckets leave them.
    Removing { counted: CounterScan, scan: CounterScan },
}

/// How far a scan of the counters is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::limiter) struct CounterScan {
    /// The next counter to look at.
    pub(in crate::limiter) next: Slot<Counter>,
    /// Counters that have changed at or after this revision are done, too.
    pub(in crate::limiter) since: Revision,
}
