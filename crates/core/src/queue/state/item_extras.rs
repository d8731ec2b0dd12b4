//! What not all items have: the caller that added them, failures of earlier data, a cancelled or renewed delivery, or a time at
//! which they became due.
//!
//! This is kept beside the row of the item, because most items have none of it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use willow_model::Id;
use willow_model::Revision;

use super::rows::{Item, State};
use crate::{
    Context, Feature,
    access::identity::IdentityNumber,
    queue::Queues,
    table::{Row, Slot, Table},
    time_shift::shift_fields,
};

/// What an item or a dead letter has besides its row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ItemExtra {
    item: Id,
    /// How often earlier data failed since the last success. The backoff continues from there.
    pub(in crate::queue) earlier_failures: u32,
    /// Whether the work was cancelled while a consumer had it. Nothing of it comes back.
    pub(in crate::queue) is_cancelled: bool,
    /// The identity that has added its data. `None` without access control.
    pub(in crate::queue) added_by: Option<IdentityNumber>,
    /// Since when it can be delivered. `None` if this is so since it was enqueued.
    pub(in crate::queue) due_ms: Option<u64>,
    /// When it was delivered. `None` if the lease has not been renewed since, because then it says this, too.
    pub(in crate::queue) started_ms: Option<u64>,
    /// Until when its consumer has to give it back, because others need the capacity that it has borrowed.
    #[serde(rename = "+6 give_back_ms")]
    pub(in crate::queue) give_back_ms: Option<u64>,
    /// When it came from another partition while in flight. The windows here count it from then on.
    #[serde(rename = "+17 moved_at")]
    pub(in crate::queue) moved_at: Revision,
    /// The time of the wall clock at which its producer wants it to be due. It counts while the item is delayed until exactly then.
    #[serde(rename = "+18 due_at_ms")]
    pub(in crate::queue) due_at_ms: Option<u64>,
}

shift_fields! {
    ItemExtra {
        item, earlier_failures, is_cancelled, added_by, due_ms: log_time, started_ms: log_time, give_back_ms: log_time,
        moved_at, due_at_ms: wall_time,
    }
}

impl ItemExtra {
    const fn none(item: Id) -> Self {
        Self {
            item,
            earlier_failures: 0,
            is_cancelled: false,
            added_by: None,
            due_ms: None,
            started_ms: None,
            give_back_ms: None,
            moved_at: Revision(0),
            due_at_ms: None,
        }
    }
}

impl Row for ItemExtra {
    type Key = Id;
    fn key(&self) -> Id {
        self.item
    }
}

/// The extras of all items and dead letters of a space that have any.
#[derive(Debug, Default)]
pub(in crate::queue) struct ItemExtras {
    rows: Table<ItemExtra>,
    /// Derived: the items by [`ItemExtra::due_at_ms`].
    by_due_at: BTreeSet<(u64, Id)>,
}

impl ItemExtras {
    /// What the item or the dead letter with this id has besides its row.
    pub(in crate::queue) fn get(&self, item: Id) -> ItemExtra {
        self.rows.by_key(&item).copied().unwrap_or_else(|| ItemExtra::none(item))
    }

    /// Changes what the item or the dead letter with this id has besides its row.
    pub(in crate::queue) fn change(&mut self, item: Id, change: impl FnOnce(&mut ItemExtra)) {
        let mut extra = self.get(item);
        let before = extra;
        change(&mut extra);
        if extra == before {
            return;
        }
        self.remove(extra.item);
        if extra != ItemExtra::none(item) {
            self.by_due_at.extend(extra.due_at_ms.map(|at_ms| (at_ms, item)));
            self.rows.insert(extra);
        }
    }

    /// The item is gone.
    pub(in crate::queue) fn remove(&mut self, item: Id) {
        let removed = self.rows.slot(&item).and_then(|slot| self.rows.remove(slot));
        if let Some(at_ms) = removed.and_then(|extra| extra.due_at_ms) {
            self.by_due_at.remove(&(at_ms, item));
        }
    }

    /// The earliest `due_at` and its item, unless it is after `wall_ms`.
    pub(in crate::queue) fn first_due_at(&self, wall_ms: u64) -> Option<(u64, Id)> {
        self.by_due_at.first().copied().filter(|(at_ms, _)| *at_ms <= wall_ms)
    }

    pub(in crate::queue) fn rebuild(&mut self) {
        self.by_due_at = self.rows.iter().filter_map(|(_, extra)| Some((extra.due_at_ms?, extra.item))).collect();
    }

    /// For snapshots, and for the copy of a queue.
    pub(in crate::queue) fn table(&mut self) -> &mut Table<ItemExtra> {
        &mut self.rows
    }
}

impl Queues {
    /// What this item has besides its row.
    pub(in crate::queue) fn extra(&self, slot: Slot<Item>) -> ItemExtra {
        let item = self.item_row(slot).id;
        self.extras.get(item)
    }

    /// Changes what this item has besides its row.
    pub(in crate::queue) fn change_extra(&mut self, slot: Slot<Item>, change: impl FnOnce(&mut ItemExtra)) {
        self.extras.change(self.item_row(slot).id, change);
    }

    /// Since when this item could be delivered.
    pub(in crate::queue) fn due_since_ms(&self, slot: Slot<Item>) -> u64 {
        self.extra(slot).due_ms.unwrap_or_else(|| self.item_row(slot).enqueued_ms)
    }

    /// When its consumer got this item. `None` if no worker has it.
    pub(in crate::queue) fn started_ms(&self, slot: Slot<Item>) -> Option<u64> {
        let State::InFlight(lease) = &self.item_row(slot).state else { return None };
        Some(self.extra(slot).started_ms.unwrap_or_else(|| lease.started_ms()))
    }

    /// The item can be delivered from now on.
    pub(in crate::queue) fn note_due(&mut self, slot: Slot<Item>, cx: &Context) {
        if cx.has(Feature::QueueHistory) {
            let due_ms = Some(cx.now_ms).filter(|now_ms| *now_ms != self.item_row(slot).enqueued_ms);
            self.change_extra(slot, |extra| (extra.due_ms, extra.due_at_ms) = (due_ms, None));
        }
    }

    /// A caller has named a time of the wall clock. It counts if the item is now delayed until then.
    pub(in crate::queue) fn note_due_at(&mut self, slot: Slot<Item>, due_at_ms: Option<u64>, cx: &Context) {
        if let Some(due_ms) = due_at_ms
            && cx.has(Feature::WallClockDueTimes)
            && self.item_row(slot).state == (State::Delayed { due_ms })
        {
            self.change_extra(slot, |extra| extra.due_at_ms = due_at_ms);
        }
    }

    /// The lease of a delivery is about to be renewed, and then no longer says when it started.
    pub(in crate::queue) fn note_start(&mut self, slot: Slot<Item>, cx: &Context) {
        if cx.has(Feature::QueueHistory)
            && let State::InFlight(lease) = &self.item_row(slot).state
        {
            let started_ms = lease.started_ms();
            self.change_extra(slot, |extra| extra.started_ms = extra.started_ms.or(Some(started_ms)));
        }
    }
}
