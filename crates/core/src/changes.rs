//! What has changed lately, for callers who follow locks or items.
//!
//! ```text
//!  apply ─► rows change ─► NewChanges of the service ─► ChangeLog: the last changes, in a fixed number of bytes
//!                                                           │
//!  caller: "what has changed after this place?" ────────────┴─► ids, and the next place
//! ```
//! A caller has only a place in the Raft log. So a slow one costs no memory: if the changes after its place are gone, it
//! reads everything anew. Each node has its own copy of these changes. They are not part of the replicated state, but
//! places mean the same on all nodes, because they are numbers of log entries.
//!
//! Queries may only use key values. These never change, so it never changes either whether a resource matches.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues};
use willow_query::Query;

use crate::{
    Space, SpaceNumber,
    limiter::Selector,
    limits,
    read::{Answer, Answered, Lookup, Step},
};

/// Changes in one space that are not in a [`ChangeLog`] yet.
#[derive(Debug, Default)]
pub(crate) struct NewChanges(Vec<Change>);

/// A resource that was added, changed or removed.
#[derive(Debug)]
struct Change {
    id: Id,
    key_values: KeyValues,
    /// The row of its queue. 0 for locks.
    queue: u32,
    space: SpaceNumber,
    /// The log entry that changed it.
    index: u64,
}

impl Change {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.key_values.as_bytes().len()
    }
}

impl NewChanges {
    /// Notes that a resource was added, changed or removed.
    pub(crate) fn add(&mut self, id: Id, key_values: &KeyValues, queue: u32) {
        // Most commands change a row several times.
        if self.0.last().is_none_or(|last| last.id != id) {
            let (space, index) = (SpaceNumber::DEFAULT, 0);
            self.0.push(Change { id, key_values: key_values.clone(), queue, space, index });
        }
    }

    /// Forgets all changes.
    pub(crate) fn clear(&mut self) {
        self.0 = Vec::new();
    }
}

/// The last changes of one kind of resource, in all spaces of a machine.
#[derive(Debug, Default)]
pub(crate) struct ChangeLog {
    changes: VecDeque<Change>,
    bytes: usize,
    /// The number of changes that were removed from the front.
    removed: u64,
    /// All changes by later entries are here.
    complete_after: u64,
    /// The entry after which it began. A node can replace its machine while somebody waits.
    began_after: u64,
}

impl ChangeLog {
    fn extend(&mut self, new: &mut NewChanges, space: SpaceNumber, index: u64) {
        for change in new.0.drain(..) {
            let change = Change { space, index, ..change };
            self.bytes += change.bytes();
            self.changes.push_back(change);
        }
        while self.bytes > limits::CHANGE_BYTES
            && let Some(oldest) = self.changes.pop_front()
        {
            self.bytes -= oldest.bytes();
            self.removed += 1;
            self.complete_after = oldest.index;
        }
    }

    /// The first change by a later entry than this one. `None` if some of these changes are gone.
    fn first_after(&self, index: u64) -> Option<NextChange> {
        let is_complete = index >= self.complete_after;
        let number = || self.removed + self.changes.partition_point(|change| change.index <= index) as u64;
        is_complete.then(|| NextChange { number: number(), began_after: self.began_after })
    }

    /// The changes from this one on. `None` if some of them are gone.
    fn starting_with(&self, next: NextChange) -> Option<impl Iterator<Item = &Change>> {
        let number = Some(next.number).filter(|_| next.began_after == self.began_after)?;
        let skipped = usize::try_from(number.checked_sub(self.removed)?).ok()?;
        Some(self.changes.range(skipped.min(self.changes.len())..))
    }
}

/// A place in a [`ChangeLog`].
#[derive(Clone, Copy, Debug)]
struct NextChange {
    /// How many changes were before it.
    number: u64,
    began_after: u64,
}

/// All changes that a machine remembers.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    locks: ChangeLog,
    items: ChangeLog,
    /// The Raft group of the machine.
    group: u32,
    /// The last entry that was applied, or the one that is being applied.
    index: u64,
    /// Whether this entry is applied in steps, and others follow.
    pub(crate) is_partial: bool,
    /// Whether there are new ones since the node has asked.
    has_new: bool,
    /// The number of changes of items for which the node has asked.
    items_taken: u64,
}

impl Changes {
    /// The last entry whose changes are all here.
    fn last_complete(&self) -> u64 {
        self.index.saturating_sub(u64::from(self.is_partial))
    }

    /// Takes over what has just changed in a space.
    pub(crate) fn take_from(&mut self, number: SpaceNumber, space: &mut Space) {
        let (locks, items) = (space.locker.changes(), space.queues.changes());
        if locks.0.is_empty() && items.0.is_empty() {
            return;
        }
        self.has_new = true;
        self.locks.extend(locks, number, self.index);
        self.items.extend(items, number, self.index);
    }
}

impl crate::Machine {
    /// Says that the next batch is this entry in the log of this group. Only callers of [`FindChanges`] need it.
    pub fn begin_entry(&mut self, group: u32, index: u64) {
        let changes = &mut self.changes;
        (changes.group, changes.index) = (group, index);
    }

    /// Says that the machine has the state after this entry, and that earlier changes are unknown.
    pub fn restored_at(&mut self, group: u32, index: u64) {
        let gone = || ChangeLog { complete_after: index, began_after: index, ..ChangeLog::default() };
        self.changes = Changes { locks: gone(), items: gone(), group, index, ..Changes::default() };
    }

    /// Whether locks or items have changed since the last call.
    pub fn take_has_changes(&mut self) -> bool {
        std::mem::take(&mut self.changes.has_new)
    }

    /// The items that have changed since the last call. `None` if there were too many to remember them.
    pub fn take_changed_items(&mut self) -> Option<impl Iterator<Item = Id>> {
        let Changes { items, items_taken, .. } = &mut self.changes;
        let number = std::mem::replace(items_taken, items.removed + items.changes.len() as u64);
        let changes = items.starting_with(NextChange { number, began_after: items.began_after })?;
        Some(changes.map(|change| change.id))
    }
}

/// A place in the order of all changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangePlace {
    /// All changes up to this log entry come before it.
    pub index: u64,
    /// Identifies the log, and what is followed there. If the space moves to another group, or if there is a new queue with
    /// the same name, old places are not valid any more.
    pub source: u64,
}

/// What a caller follows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Followed {
    /// The locks of the space.
    Locks,
    /// The live items of this queue.
    Items(Selector),
}

/// Finds the resources that were added, changed or removed after a place. If there are none, it waits for the next ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindChanges {
    /// What to follow.
    pub followed: Followed,
    /// Only resources with these key values. The query must not use anything else.
    pub query: Query,
    /// The place. `None` to begin now.
    pub after: Option<ChangePlace>,
    /// How long to wait, in ms.
    pub wait_ms: u64,
}

/// The answer to [`FindChanges`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FoundChanges {
    /// The resources, with their key values. None comes twice. `None` if the changes after the place are not known, or if
    /// there was no place. Then the caller must read everything anew.
    pub changed: Option<BTreeMap<Id, KeyValues>>,
    /// Where to continue.
    pub next: ChangePlace,
}

/// The progress of [`FindChanges`].
#[derive(Debug, Default)]
pub struct ChangeSearch {
    found: BTreeMap<Id, KeyValues>,
    next: Option<NextChange>,
    /// The entry of the last change that was looked at.
    last_index: u64,
}

/// So many changes are tested in the time of reading a row.
const CHANGES_PER_ROW: usize = 4;

impl Answer for FindChanges {
    type Reply = FoundChanges;
    type Progress = ChangeSearch;

    fn answer(&self, search: &mut ChangeSearch, space: &Space, lookup: Lookup<'_>) -> Answered<FoundChanges> {
        let (queue, created) = match &self.followed {
            Followed::Locks => (0, 0),
            Followed::Items(queue) => space.queues.row_and_age(queue)?,
        };
        let Some((changes, number_of_space)) = lookup.changes else {
            return Ok(Step::Done(FoundChanges { changed: None, next: ChangePlace { index: 0, source: 0 } }));
        };
        let log = if self.followed == Followed::Locks { &changes.locks } else { &changes.items };
        let source = source(lookup.secret, changes.group, created);
        let next = |index| ChangePlace { index, source };
        let anew = || Ok(Step::Done(FoundChanges { changed: None, next: next(changes.last_complete()) }));
        let Some(after) = self.after.filter(|after| after.source == source && after.index <= changes.index) else {
            return anew();
        };
        let Some(mut following) = search.next.or_else(|| log.first_after(after.index)) else { return anew() };
        let Some(rest) = log.starting_with(following) else { return anew() };
        let mut left = lookup.rows * CHANGES_PER_ROW;
        for change in rest {
            let is_new_entry = change.index != search.last_index;
            if is_new_entry && search.found.len() >= limits::CHANGES_FOUND {
                let changed = Some(std::mem::take(&mut search.found));
                return Ok(Step::Done(FoundChanges { changed, next: next(search.last_index) }));
            }
            if left == 0 {
                search.next = Some(following);
                return Ok(Step::Continue);
            }
            left -= 1;
            following.number += 1;
            search.last_index = change.index;
            if change.space == number_of_space && change.queue == queue {
                left = left.saturating_sub(self.query.filter.rows_per_test() * CHANGES_PER_ROW);
                if self.query.selects(change.id, &change.key_values) {
                    search.found.insert(change.id, change.key_values.clone());
                }
            }
        }
        if search.found.is_empty() && self.wait_ms > 0 && !lookup.waits_no_longer {
            search.next = Some(following);
            return Ok(Step::Wait { ms: self.wait_ms });
        }
        let changed = Some(std::mem::take(&mut search.found));
        Ok(Step::Done(FoundChanges { changed, next: next(changes.last_complete()) }))
    }
}

/// See [`ChangePlace::source`]. The secret belongs to the cluster and the space.
fn source(secret: &[u8; 32], group: u32, created: u64) -> u64 {
    let mut hasher = blake3::Hasher::new_keyed(secret);
    hasher.update(b"changes").update(&group.to_be_bytes()).update(&created.to_be_bytes());
    let hash = hasher.finalize();
    u64::from_be_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
}

#[cfg(test)]
mod tests;
