//! What has changed lately, for callers who follow locks or items.
//!
//! ```text
//!  apply ─► rows change ─► NewChanges of the service ─► ChangeLog: the last changes, in a fixed number of bytes
//!                                                           │
//!  caller: "what has changed after this position?" ─────────┴─► ids, and the next position
//! ```
//! A caller has only a position in the Raft log. So a slow one costs no memory: if the changes after its position are gone, it
//! reads everything anew. Each node has its own copy of these changes. They are not part of the replicated state, but
//! positions mean the same on all nodes, because they are numbers of log entries.
//!
//! Queries may only use key values. These never change, so it never changes either whether a resource matches.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues};
use willow_query::Query;

use crate::{
    answer::{Answer, Answered, Lookup, Step},
    context::changes::NextChange,
    limiter::Selector,
    limits,
    queue::Queues,
};

/// A position in the order of all changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangePlace {
    /// All changes up to this log entry come before it.
    pub index: u64,
    /// Identifies the log, and what is followed there. If the space moves to another group, or if there is a new queue with
    /// the same name, old positions are not valid any more.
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

/// Finds the resources that were added, changed or removed after a position. If there are none, it waits for the next ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindChanges {
    /// What to follow.
    pub followed: Followed,
    /// Only resources with these key values. The query must not use anything else.
    pub query: Query,
    /// The position. `None` to start now.
    pub after: Option<ChangePlace>,
    /// How long to wait, in ms.
    pub wait_ms: u64,
}

declare_read! {
    FindChanges as it;
    since: LogVersion::FIRST,
    queue: if let Followed::Items(queue) = &it.followed { Some(id_of(queue)) } else { None },
    with_isolated: false,
    route: ReadRoute::Custom,
}

/// The answer to [`FindChanges`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FoundChanges {
    /// The resources, with their key values. None comes twice. `None` if the changes after the position are not known, or if
    /// there was no position. Then the caller must read everything anew.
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
    type Input<'a> = &'a Queues;
    type Reply = FoundChanges;
    type Progress = ChangeSearch;

    fn answer(&self, search: &mut ChangeSearch, queues: &Queues, lookup: Lookup<'_>) -> Answered<FoundChanges> {
        let (queue, created) = match &self.followed {
            Followed::Locks => (0, 0),
            Followed::Items(queue) => queues.row_and_age(queue)?,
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
