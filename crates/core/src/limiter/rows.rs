//! What the Limiter stores. Everything else it knows is derived from these rows.

use serde::{Deserialize, Serialize};
use willow_model::{Holding, Id, KeyValues, Kind, Revision};

use super::{BucketId, Error, Limit, RuleMode, calendar::Zone, stage::Stage, starts::Starts};
use crate::{
    WaiterId,
    table::{Row, Slot},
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
    pub(super) id: Id,
    pub(super) name: Box<str>,
    pub(super) key_values: KeyValues,
    pub(super) limit: Limit,
    pub(super) mode: RuleMode,
    pub(super) revision: Revision,
    pub(super) shadow_denials: u64,
    /// Part of the ids of its buckets. A new override may change which limit blocks the queue's channels. So the
    /// buckets get new ids then, and all these channels are tried again.
    pub(super) epoch: Revision,
    pub(super) stage: Stage,
    /// The caller that waits until the rule is created or deleted.
    pub(super) caller: Option<WaiterId>,
    /// Set while waiters under the rule or its overrides are checked again, after a change.
    pub(super) recheck: Option<Recheck>,
}

impl Rule {
    /// Refuses another rule that has its name or its key values.
    pub(super) fn already_exists(&self) -> Error {
        Error::AlreadyExists { existing: self.id, what: format!("the rule {:?}", self.name).into() }
    }
}

impl Row for Rule {
    type Key = Id;
    fn key(&self) -> Id {
        self.id
    }
}

/// What a rule with a window has besides its row, which is the same in every version of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RuleWindow {
    pub(super) rule: Slot<Rule>,
    /// When the rule got its window. It counts from zero then, even if an earlier rule had the same key values.
    pub(super) since: Revision,
    /// What began before this time, in ms since the Unix epoch, had left an earlier and shorter window.
    pub(super) from_ms: u64,
    /// The time zone of a window of the calendar. `None` is UTC.
    #[serde(rename = "+6 zone")]
    pub(super) zone: Option<Box<Zone>>,
}

impl Row for RuleWindow {
    type Key = Slot<Rule>;
    fn key(&self) -> Slot<Rule> {
        self.rule
    }
}

/// What has begun in a bucket of a rule with a window. It stays when the counters of the bucket are gone.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct BucketStarts {
    /// Derived from the rule or override, from `since`, and from the values of the bucket.
    pub(super) id: Id,
    pub(super) rule: Slot<Rule>,
    /// As in [`RuleWindow`]. If they differ, nobody needs this row any more.
    pub(super) since: Revision,
    /// The values of the bucket, to list it when its counters are gone. `None` if one of them is long.
    pub(super) key_values: Option<KeyValues>,
    pub(super) starts: Starts,
    /// The buckets whose lines are served when the next start leaves the window.
    pub(super) awaited_by: Vec<(LimitRef, Box<[u8]>)>,
    /// When to look at this row again.
    pub(super) due_ms: u64,
}

impl Row for BucketStarts {
    type Key = Id;
    fn key(&self) -> Id {
        self.id
    }
}

/// How far a recheck of a rule's waiters is. See [`super::recheck`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Recheck {
    /// The last waiter that was checked. They are checked by age.
    pub(super) waiter: WaiterId,
    /// The last bucket whose watchers were notified.
    pub(super) bucket: BucketKey,
    /// If the rule has a new name: the next override to index under this name.
    pub(super) rename: Option<Slot<Override>>,
}

/// The rule, the limit and the values of a bucket. So the buckets of a rule and of its overrides follow one another.
pub(super) type BucketKey = (Slot<Rule>, LimitRef, Box<[u8]>);

/// A stored override.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Override {
    pub(super) id: Id,
    /// Its rule, which outlives it.
    pub(super) rule: Slot<Rule>,
    pub(super) name: Box<str>,
    pub(super) key_values: KeyValues,
    pub(super) limit: Limit,
    pub(super) revision: Revision,
    pub(super) stage: Stage,
    /// The caller that waits until the override is created or deleted.
    pub(super) caller: Option<WaiterId>,
    /// What it guarantees, if it is a share. Then it replaces no limit: see [`super::shares`].
    #[serde(rename = "+6 guarantee")]
    pub(super) guarantee: Option<u64>,
}

impl Override {
    pub(super) fn id_of(rule: Id, key_values: &KeyValues) -> Id {
        Id::derive(Kind::Override, Some(rule), key_values.as_bytes())
    }

    /// Refuses another override of the rule that has its name or its key values.
    pub(super) fn already_exists(&self) -> Error {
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
pub(super) struct Counter {
    pub(super) id: Id,
    pub(super) key_values: KeyValues,
    /// The amount that belongs to no hold and to no item in flight.
    pub(super) free: u64,
    /// The amount of its holds and of items in flight. `free + held` always fits 64 bits.
    pub(super) held: u64,
    pub(super) revision: Revision,
}

impl Counter {
    pub(super) fn id_of(key_values: &KeyValues) -> Id {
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
    pub(super) id: Id,
    /// Its counter, which stays as long as it has holds.
    pub(super) counter: Slot<Counter>,
    pub(super) amount: u64,
    pub(super) ttl_ms: u64,
    pub(super) expires_ms: u64,
    /// Until when it has to be given back, because it is borrowed and others need it.
    #[serde(rename = "+6 give_back_ms")]
    pub(super) give_back_ms: Option<u64>,
    /// Who has it, for others.
    #[serde(rename = "+6 owner")]
    pub(super) owner: Option<Box<str>>,
    /// When it began.
    #[serde(rename = "+7 since_ms")]
    pub(super) since_ms: Option<u64>,
}

impl Row for Hold {
    type Key = Id;
    fn key(&self) -> Id {
        self.id
    }
}

/// An increment or a claim that waits for room. Ids grow, so the smallest id waits longest.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Waiter {
    pub(super) id: WaiterId,
    pub(super) key_values: KeyValues,
    pub(super) amount: u64,
    pub(super) kind: WaiterKind,
    /// `None` while its caller is away: then it is in no line.
    pub(super) lines: Option<WaiterLines>,
}

/// Who waits.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum WaiterKind {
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

/// The lines that a waiter is in. They are named by their limits; the key values tell which bucket of each.
///
/// These are the limits that applied when the waiter joined the lines. A newer rule may be missing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct WaiterLines {
    /// The limit that has no room for it.
    pub(super) blocked_by: LimitRef,
    /// False if it wants more than this limit allows at all. Then it is in no other line.
    pub(super) can_ever_fit: bool,
    /// The other limits under which it needs room.
    pub(super) also_needs: Box<[LimitRef]>,
    /// Its share of the limit that has no room for it.
    #[serde(rename = "+6 share")]
    pub(super) share: Option<LimitRef>,
}

impl Row for Waiter {
    type Key = WaiterId;
    fn key(&self) -> WaiterId {
        self.id
    }
}

/// The part of a bucket's line that cannot be derived from its waiters.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct LineRow {
    pub(super) limit: LimitRef,
    /// The values of the bucket.
    #[serde(with = "serde_bytes")]
    pub(super) values: Box<[u8]>,
    /// The youngest requests that overtook an older waiter, which was blocked elsewhere. In order of age; at most
    /// [`crate::limits::OVERTAKING_MAX`].
    pub(super) overtook: Vec<WaiterId>,
    /// True if there may be room for the first in line, but the entry had no time left to serve it.
    pub(super) is_unserved: bool,
    /// How much has to be given back to those who wait, by the share that uses it: see [`super::give_back`].
    #[serde(rename = "+6 asked")]
    pub(super) asked: Vec<(Option<LimitRef>, u64)>,
    /// When all of this has been given back at the latest.
    #[serde(rename = "+6 asked_until_ms")]
    pub(super) asked_until_ms: u64,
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
    pub(super) id: BucketId,
    /// The limit and the values of the bucket. `None` once its limit is gone, or once channels that it blocks may fall
    /// under other limits: then the queue is told to try them all again.
    pub(super) bucket: Option<(LimitRef, Box<[u8]>)>,
}

impl Row for WatchedBucket {
    type Key = BucketId;
    fn key(&self) -> BucketId {
        self.id
    }
}
