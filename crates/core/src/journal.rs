//! The journal of a space: who has changed its settings, and when. So every node can say this, also after a fail-over.
//!
//! ```text
//!  command ─► Note: how is the resource set now? ─► applied ─► how is it set now? ─► Entry
//!                                                      └─ refused, or nothing is different: no entry
//! ```
//! Only people and their scripts leave entries, such as those who change a rule or pause a queue. Normal work does not. Logs
//! have a journal from version 2 on.
//!
//! An entry contains settings, and no text that describes them. Two builds could describe them differently, and then their
//! machines would not be the same.

mod erase;
mod query;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use willow_encoding::fixed_len;
use willow_model::Id;
use willow_query::Query;

use crate::{
    Feature,
    access::identity::IdentityNumber,
    ids::Selector,
    limits,
    shared_capacity::SharedCapacity,
    table::{Row, Slot, Table},
    types::queue_outcome::Removed,
};

pub use crate::types::journal::{Action, Kind, ResourceRef, Settings};

pub use query::QueryJournal;

/// A change that an operator made.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    /// Later entries of the space have greater numbers.
    pub number: u64,
    /// In ms since the Unix epoch.
    pub at_ms: u64,
    /// The name of the identity. Without access control, it is the name that the caller gave, if any.
    pub by: Option<Box<str>>,
    /// The kind of the resource.
    pub kind: Kind,
    /// What was done with it.
    pub action: Action,
    /// What was changed.
    pub thing: ResourceRef,
    /// Its settings before, as far as the change is about them.
    pub before: Option<Settings>,
    /// Its settings afterwards.
    pub after: Option<Settings>,
    /// Only channels or items that match this were affected.
    pub query: Option<Query>,
    /// The items that were affected, and whether more follow.
    pub items: Option<Removed>,
    /// The reason that the caller gave.
    pub reason: Option<Box<str>>,
    /// The identity. Identities share the capacity.
    pub(crate) identity: Option<IdentityNumber>,
    /// Whether it is the last change of something that still exists. Others are forgotten first.
    pub(crate) is_last: bool,
    /// The id of a bulk operation.
    #[serde(rename = "+20 operation")]
    pub(crate) operation: Option<Id>,
}

impl Row for Entry {
    type Key = u64;
    fn key(&self) -> u64 {
        self.number
    }
}

impl Entry {
    /// The queue to which the change belongs.
    pub(crate) fn queue(&self) -> Option<Id> {
        let parent = self.thing.parent.as_ref().map(|(id, _)| *id);
        (self.kind.parent() == Kind::Queue).then_some(parent.or(self.thing.id)).flatten()
    }

    fn bytes(&self) -> usize {
        fixed_len(self) + limits::JOURNAL_ENTRY_COST
    }

    /// Leaves out what is too long.
    fn shorten(&mut self) {
        let is_long = |bytes| bytes > limits::JOURNAL_DETAIL_BYTES;
        if is_long(fixed_len(&self.thing.key_values)) {
            self.thing.key_values = None;
        }
        if is_long(fixed_len(&(&self.before, &self.after))) {
            (self.before, self.after) = (None, None);
        }
        if is_long(fixed_len(&self.query)) {
            self.query = None;
        }
    }

    /// Whether the entry stays longer than others, as long as it is the last one about its resource. This is what people look for.
    /// There can be very many locks and channels, and deleted resources, so these would push out the others.
    fn is_kept_longer(&self) -> bool {
        self.action != Action::Deleted && !matches!(self.kind, Kind::Lock | Kind::Channel)
    }

    fn subject(&self) -> (Kind, Option<Id>) {
        (self.kind, self.thing.id)
    }

    fn age(&self) -> (bool, u64) {
        (self.is_last, self.number)
    }
}

/// See the module.
#[derive(Debug, Default)]
pub struct Journal {
    pub(crate) entries: Table<Entry>,
    /// Derived, as are all fields below.
    by_number: BTreeMap<u64, Slot<Entry>>,
    last_of: BTreeMap<(Kind, Option<Id>), Slot<Entry>>,
    /// The identity that has the most loses its oldest entry first. Without access control, all callers count as one.
    capacity: SharedCapacity<Option<IdentityNumber>, (bool, u64)>,
}

impl Journal {
    /// Adds an entry. Forgets others if there are too many.
    pub(crate) fn add(&mut self, mut entry: Entry) {
        entry.shorten();
        // The newest entry is always there, because the space for it is made before. So no number comes twice.
        entry.number = self.by_number.last_key_value().map_or(1, |(last, _)| last + 1);
        let bytes = entry.bytes();
        while self.capacity.len() >= limits::JOURNAL_ENTRIES || self.capacity.size() + bytes > limits::JOURNAL_BYTES {
            let Some((_, oldest)) = self.capacity.next_to_go(Feature::FairEviction.since()) else { break };
            self.remove(oldest);
        }
        if let Some(slot) = self.last_of.get(&entry.subject()).copied() {
            self.unlink(slot);
            if let Some(before) = self.entries.get_mut(slot) {
                before.is_last = false;
            }
            self.link(slot);
        }
        entry.is_last = entry.is_kept_longer();
        let slot = self.entries.insert(entry);
        self.link(slot);
    }

    /// Replaces the entry of a bulk operation by one with its final count. It gets a new number, so those who follow the journal see it.
    pub(crate) fn complete(&mut self, operation: Id, items: u64, now_ms: u64) {
        let mut newest_first = self.by_number.values().rev().filter_map(|slot| self.entries.get(*slot));
        let Some(first) = newest_first.find(|entry| entry.operation == Some(operation)).cloned() else { return };
        let number = first.number;
        self.add(Entry { at_ms: now_ms, items: Some(Removed { items, continuing: false }), is_last: false, ..first });
        self.remove(number);
    }

    fn remove(&mut self, number: u64) {
        let Some(slot) = self.by_number.get(&number).copied() else { return };
        self.unlink(slot);
        self.entries.remove(slot);
    }

    fn link(&mut self, slot: Slot<Entry>) {
        let Some(entry) = self.entries.get(slot) else { return };
        self.by_number.insert(entry.number, slot);
        self.capacity.insert(entry.identity, entry.age(), entry.bytes());
        if entry.is_last {
            self.last_of.insert(entry.subject(), slot);
        }
    }

    fn unlink(&mut self, slot: Slot<Entry>) {
        let Some(entry) = self.entries.get(slot) else { return };
        self.by_number.remove(&entry.number);
        self.capacity.remove(entry.identity, entry.age(), entry.bytes());
        if entry.is_last {
            self.last_of.remove(&entry.subject());
        }
    }

    /// Removes all entries except these.
    pub(crate) fn retain(&mut self, is_kept: impl Fn(&Entry) -> bool) {
        let others: Vec<_> =
            self.entries.iter().filter(|(_, entry)| !is_kept(entry)).map(|(_, it)| it.number).collect();
        others.into_iter().for_each(|number| self.remove(number));
    }

    /// Rebuilds the derived data.
    pub(crate) fn rebuild(&mut self) {
        let slots: Vec<_> = self.entries.iter().map(|(slot, _)| slot).collect();
        slots.into_iter().for_each(|slot| self.link(slot));
    }

    /// The entries before this number, the newest first.
    fn before(&self, number: Option<u64>) -> impl Iterator<Item = &Entry> {
        let older = self.by_number.range(..number.unwrap_or(u64::MAX)).rev();
        older.filter_map(|(_, slot)| self.entries.get(*slot))
    }

    /// The ids of everything that has, or had, this name.
    fn ids_of(&self, selector: &Selector) -> BTreeSet<Id> {
        let name = match selector {
            Selector::Id(id) => return [*id].into(),
            Selector::Name(name) => name,
        };
        let resources = self.before(None).map(|entry| &entry.thing);
        let named = resources.flat_map(|ResourceRef { id, name: own, parent, .. }| {
            let parent = parent.as_ref().map(|(id, name)| (*id, name));
            [id.zip(own.as_ref()), parent].into_iter().flatten()
        });
        named.filter(|(_, other)| *other == name).map(|(id, _)| id).collect()
    }
}

/// Adds an entry for a change that the space itself does not notice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AddEntry {
    /// The space was created.
    SpaceCreated,
    /// The space gets nodes of its own.
    SpaceIsolated,
    /// This queue gets nodes of its own.
    QueueIsolated(Box<str>),
    /// The plan for its partitions has changed, as this text says. Only a partitioned space gets this.
    PartitionsChanged(Box<str>),
    /// The data of a value was erased. The text must not name the value.
    Erased(Box<str>),
}

declare! {
    AddEntry as it;
    since: if matches!(it, Self::Erased(_)) { Feature::Erasure.since() } else { Feature::Journal.since() },
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: if let Self::QueueIsolated(name) = it { Some(queue_id(name)) } else { None },
    route: RouteBy::Nothing,
    if_match: None,
    journal: Some(match it {
        Self::SpaceCreated => Change::new(Action::Created, Target::Space),
        Self::SpaceIsolated => Change::new(Action::Isolated, Target::Space),
        Self::QueueIsolated(queue) => Change::new(Action::Isolated, Target::Queue(Selector::Name(queue.clone()))),
        Self::PartitionsChanged(how) | Self::Erased(how) => {
            Change { reason: Some(how.clone()), ..Change::new(Action::Updated, Target::Space) }
        }
    }),
}

#[cfg(test)]
mod tests;
