//! What an erasure selects, how far it is, and what it has found.

use std::{cmp::Ordering, collections::BTreeSet};

use serde::{Deserialize, Serialize};
use willow_model::{Key, KeyValues, Value, ValueRef};
use willow_query::{Filter, Op, Query};

use super::{item::Data, payload::PayloadRef, transfer::LimitRows};

/// Selects everything whose key values have this pair. Equal numbers match whatever their types are, as in queries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    /// The key.
    pub key: Key,
    /// The value.
    pub value: Value,
}

impl Selection {
    pub(crate) fn is(&self, key: &str, value: ValueRef<'_>) -> bool {
        key == self.key.as_str() && value.compare_in_class(self.value.as_ref()) == Some(Ordering::Equal)
    }

    pub(crate) fn is_in(&self, key_values: &KeyValues) -> bool {
        key_values.get(&self.key).is_some_and(|value| self.is(&self.key, value))
    }

    /// Whether the text of a query has the pair, whatever the query selects.
    pub(crate) fn is_named_by(&self, query: &Query) -> bool {
        query.matching.as_ref().is_some_and(|probe| self.is_in(probe)) || self.is_named_in(&query.filter)
    }

    pub(crate) fn is_named_in(&self, filter: &Filter) -> bool {
        match filter {
            Filter::And(parts) | Filter::Or(parts) => parts.iter().any(|part| self.is_named_in(part)),
            Filter::Not(part) => self.is_named_in(part),
            Filter::Term { key, op } => match op {
                Op::Eq(value) | Op::Ne(value) | Op::Lt(value) | Op::Lte(value) | Op::Gt(value) | Op::Gte(value) => {
                    self.is(key, value.as_ref())
                }
                Op::In(values) => values.iter().any(|value| self.is(key, value.as_ref())),
                Op::Prefix(prefix) => self.is(key, ValueRef::String(prefix)),
                Op::Exists(_) | Op::IsAny | Op::Types(_) => false,
            },
        }
    }

    /// Whether an encoded value contains key values with the pair.
    pub(crate) fn is_encoded_in(&self, bytes: &[u8]) -> bool {
        let Ok(pair) = KeyValues::probe([(self.key.as_str(), self.value.clone())]) else { return false };
        // The last byte of a number is its type.
        let type_bytes = usize::from(self.value.as_ref().class() == willow_model::Class::Number);
        let pair = &pair.as_bytes()[..pair.as_bytes().len() - type_bytes];
        bytes.windows(pair.len()).any(|window| window[0] == pair[0] && window == pair)
    }
}

/// The rows of the Queue that an erasure goes through.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum QueueStage {
    Schedules,
    /// Items that wait for others. They are delayed instead, or they would fail with the erasure of their dependencies, and
    /// start failure handlers.
    Dependents,
    Items,
    Channels,
    DeadLetters,
    Finished,
    Groups,
    /// The erasure waits until their deletion is complete.
    DeletedGroups,
    History,
    OpenRecords,
    Segments,
    Meters,
    /// The pauses, past pauses and taints of each queue.
    Queues,
    MatchCaches,
    FairCaches,
    /// An idempotency key goes with its item, but may outlive every trace of it. So all expired keys go, too.
    ExpiredKeys,
}

/// The rows that an erasure goes through.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Stage {
    Queue(QueueStage),
    Limit(LimitRows),
    Locks,
    LockHistories,
    IsolatedValues,
    Requests,
    Journal,
}

impl Stage {
    /// The order follows the life of an item, so an item that goes on meanwhile is found in a later stage. Pauses and the usage of
    /// limits go after the items that they hold back.
    pub(crate) const ALL: [Self; 26] = [
        Self::Queue(QueueStage::Schedules),
        Self::Queue(QueueStage::Dependents),
        Self::Queue(QueueStage::Items),
        Self::Queue(QueueStage::Channels),
        Self::Queue(QueueStage::DeadLetters),
        Self::Queue(QueueStage::Finished),
        Self::Queue(QueueStage::Groups),
        Self::Queue(QueueStage::DeletedGroups),
        Self::Queue(QueueStage::History),
        Self::Queue(QueueStage::OpenRecords),
        Self::Queue(QueueStage::Segments),
        Self::Queue(QueueStage::Meters),
        Self::Queue(QueueStage::Queues),
        Self::Queue(QueueStage::MatchCaches),
        Self::Queue(QueueStage::FairCaches),
        Self::Queue(QueueStage::ExpiredKeys),
        Self::Limit(LimitRows::Rules),
        Self::Limit(LimitRows::Overrides),
        Self::Limit(LimitRows::Holds),
        Self::Limit(LimitRows::Counters),
        Self::Limit(LimitRows::Windows),
        Self::Locks,
        Self::LockHistories,
        Self::IsolatedValues,
        Self::Requests,
        Self::Journal,
    ];
    pub(crate) const SEGMENTS: Self = Self::Queue(QueueStage::Segments);
}

/// A position in all rows of a space. The default is the start. Any position is safe, however old it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub(crate) stage: Stage,
    /// Mostly a slot. For segments: their queue and their class.
    pub(crate) row: u64,
    /// For segments: their age, which unlike their slot stays the same when they are rewritten.
    pub(crate) age: (u64, u64),
}

impl Position {
    pub(crate) const fn start_of(stage: Stage) -> Self {
        Self { stage, row: 0, age: (0, 0) }
    }

    /// The position behind a stored row.
    pub(crate) fn next(self) -> Self {
        match self.stage {
            Stage::SEGMENTS => Self { age: (self.age.0, self.age.1 + 1), ..self },
            _ => Self { row: self.row + 1, ..self },
        }
    }
}

impl Default for Position {
    fn default() -> Self {
        Self::start_of(Stage::ALL[0])
    }
}

/// The parts of a segment that are in the payload store. `None` is one that no node has.
pub(crate) type Parts = Vec<(PayloadRef, Option<Data>)>;

/// What an erasure has removed, or what a dry run has found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Waiting, delayed and running items.
    pub items: u64,
    /// Dead letters, archived ones included.
    pub dead_letters: u64,
    /// Records of attempts and of finished items, with their results and logs.
    pub records: u64,
    /// Channels with metadata or taints.
    pub channels: u64,
    /// Item groups.
    pub item_groups: u64,
    /// Schedules.
    pub schedules: u64,
    /// Counters, holds, and the usage of rate limits.
    pub limit_usage: u64,
    /// Entries of histories and of the journal, metrics, pauses, caches and recorded responses.
    pub other: u64,
    /// Records in lost segments that may have the value. They cannot be told apart, so all of them go.
    pub unreadable_records: u64,
}

impl Counts {
    /// Adds other counts.
    pub fn add(&mut self, more: Self) {
        let Self { items, dead_letters, records, channels, item_groups, schedules, limit_usage, other, .. } = more;
        *self = Self {
            items: self.items.saturating_add(items),
            dead_letters: self.dead_letters.saturating_add(dead_letters),
            records: self.records.saturating_add(records),
            channels: self.channels.saturating_add(channels),
            item_groups: self.item_groups.saturating_add(item_groups),
            schedules: self.schedules.saturating_add(schedules),
            limit_usage: self.limit_usage.saturating_add(limit_usage),
            other: self.other.saturating_add(other),
            unreadable_records: self.unreadable_records.saturating_add(more.unreadable_records),
        };
    }

    /// Whether all counts are zero.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// One row of a stage.
    pub(crate) fn one(count: fn(&mut Self) -> &mut u64) -> Self {
        let mut counts = Self::default();
        *count(&mut counts) = 1;
        counts
    }
}

/// The kinds of [`Kept`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum KeptKind {
    /// A rule, by its name.
    Rule,
    /// An override, by the name of its rule and its own.
    Override,
    /// A pause or a drain, by the name of its queue.
    Pause,
    /// Taints for a query, by the name of their queue.
    Taint,
    /// A schedule that an app declares, by the name of its queue.
    DeclaredSchedule,
    /// A lock that is held or awaited, by its id.
    Lock,
    /// The value has a partition of its own. The name is the index of that partition.
    IsolatedValue,
}

/// Something that names the value and stays, because its removal would change what other work may do.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Kept {
    /// What it is.
    pub kind: KeptKind,
    /// How an operator finds it.
    pub name: Box<str>,
}

/// The result of a step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Findings {
    /// What it has removed, or what a dry run has found.
    pub counts: Counts,
    /// At most [`Findings::KEPT`] of the things that stay.
    pub kept: BTreeSet<Kept>,
    /// Where the next step starts. `None` after the last row of the space.
    pub next: Option<Position>,
}

impl Findings {
    /// The most entries in [`Findings::kept`].
    pub const KEPT: usize = 100;
}

/// The state of one step, while it looks at rows.
#[derive(Debug)]
pub(crate) struct Scan<'a> {
    pub(crate) selection: &'a Selection,
    pub(crate) kept: &'a mut BTreeSet<Kept>,
    /// The current time. That of an idle space stands still until the next command.
    pub(crate) now_ms: u64,
    /// What the tests have cost, in rows.
    pub(crate) rows: usize,
}

impl Scan<'_> {
    pub(crate) fn keep(&mut self, kind: KeptKind, name: impl Into<Box<str>>) {
        if self.kept.len() < Findings::KEPT {
            self.kept.insert(Kept { kind, name: name.into() });
        }
    }
}
