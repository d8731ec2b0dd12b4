//! Recurring items: a schedule adds the same item again and again.
//!
//! ```text
//!  Schedule: due at 02:00 ──► the leader's clock shows 02:00 ──► AddDueItem { due: 02:00, next: 02:00 tomorrow }
//!                        a new leader does not know this yet ──► the same again: ignored, because it is due tomorrow
//! ```
//! The machine does not know the calendar. Time zones change, and two nodes may know different versions of them. So the
//! caller of a command says when the item is due next, and the machine only makes sure that each time counts once.

use std::collections::{BTreeMap, BTreeSet};

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues, Kind, Revision};
use willow_query::{Index, Options, Query};

use super::rows::QueueRow;
use crate::{
    Context, Feature, SpaceNumber,
    access::identity::IdentityNumber,
    answer::{Answer, Answered, Lookup, Step},
    limiter::Selector,
    paging::{Listing, PageRead, Shown, indexed::Indexed, scope},
    queue::{Error, Queues},
    table::{Row, Slot, Table},
    types::{
        item::NewItem,
        queue::{LastDue, ScheduleOwner, ScheduleView, Timetable},
        task::schedule_in_keys,
    },
};

pub use willow_model::words::IfMissed;

/// An item that is added again and again.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Schedule {
    /// The id of the item's channel, whether that exists or not. Each channel has at most one schedule.
    pub(in crate::queue) channel: Id,
    pub(in crate::queue) queue: Slot<QueueRow>,
    pub(in crate::queue) item: NewItem,
    pub(in crate::queue) timetable: Timetable,
    /// The revision of its last change.
    pub(in crate::queue) revision: Revision,
    /// The next due time, in ms since the Unix epoch. `None` if there is none any more.
    pub(in crate::queue) due_ms: Option<u64>,
    pub(in crate::queue) last: Option<LastDue>,
    /// The identity that has made it. Its items count as those of this identity.
    pub(in crate::queue) set_by: Option<IdentityNumber>,
    /// Whether its due times are skipped.
    #[serde(rename = "+14 is_paused")]
    pub(in crate::queue) is_paused: bool,
    #[serde(rename = "+21 owner")]
    pub(in crate::queue) owner: Option<Box<ScheduleOwner>>,
    /// The machine has set it, and does not know the calendar. So it is due at once, only to get its first due time.
    #[serde(rename = "+21 is_unplanned")]
    pub(in crate::queue) is_unplanned: bool,
}

impl Schedule {
    /// A released task layer records what it has declared in the key `schedule`: the cron expression, and the time zone if it has one.
    pub(in crate::queue) fn declared_by_key(&self) -> Option<&str> {
        schedule_in_keys(&self.item.key_values)
    }

    /// The item that it has added last, as far as it knows.
    pub(in crate::queue) fn last_item(&self) -> Option<Id> {
        match self.last.as_ref()?.added.as_ref()? {
            Ok(item) | Err(Error::PreviousRunUnfinished { item }) => Some(*item),
            Err(_) => None,
        }
    }

    /// Whether its due time has come, and the leader has yet to add the item. A new timetable must not skip that run.
    pub(in crate::queue) fn is_overdue(&self, cx: &Context) -> bool {
        !self.is_unplanned && self.due_ms.is_some_and(|due_ms| due_ms <= cx.clock_ms) && cx.has(Feature::CurrentJobs)
    }

    /// Whether an operator has changed it since it was declared.
    pub(in crate::queue) fn is_overridden(&self) -> bool {
        let Timetable { cron, time_zone, .. } = &self.timetable;
        let differs = |declared: &str| {
            let zone = cron.first().filter(|_| cron.len() == 1).and_then(|cron| declared.strip_prefix(&**cron));
            zone.is_none_or(|zone| {
                zone.strip_prefix(' ').unwrap_or(if zone.is_empty() { "UTC" } else { "" }) != &**time_zone
            })
        };
        self.owner.as_ref().map_or_else(|| self.declared_by_key().is_some_and(differs), |owner| owner.is_overridden)
    }
}

impl Row for Schedule {
    type Key = Id;
    fn key(&self) -> Id {
        self.channel
    }
}

/// The schedules of all queues of a space.
#[derive(Debug)]
pub(in crate::queue) struct Schedules {
    rows: Table<Schedule>,
    /// Derived, like the fields below. By the key values of the items; documents are rows.
    index: Index,
    of_queue: BTreeMap<Slot<QueueRow>, RoaringBitmap>,
    by_due: BTreeSet<(u64, Slot<Schedule>)>,
}

impl Default for Schedules {
    fn default() -> Self {
        Self {
            rows: Table::default(),
            index: Index::new(Options::default()),
            of_queue: BTreeMap::new(),
            by_due: BTreeSet::new(),
        }
    }
}

impl Shown for ScheduleView {
    fn bytes(&self) -> usize {
        self.item.key_values.as_bytes().len() + self.item.data.len()
    }
}

/// Reads a schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetSchedule {
    /// The queue.
    pub queue: Selector,
    /// The key values of the item.
    pub key_values: KeyValues,
}

declare_read! {
    GetSchedule as it;
    since: LogVersion::FIRST,
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Resource(("schedule", &it.key_values)),
}

impl Answer for GetSchedule {
    type Input<'a> = &'a Queues;
    type Reply = ScheduleView;
    type Progress = ();

    fn answer(&self, (): &mut (), queues: &Queues, _: Lookup<'_>) -> Answered<ScheduleView> {
        let queue = queues.queue_to_read(&self.queue)?;
        let slot = queues.schedules.slot_of(queues.queue_row(queue), &self.key_values).ok_or(Error::NoSuchSchedule)?;
        Ok(Step::Done(queues.schedules.view(slot)))
    }
}

/// Reads a page of a queue's schedules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuerySchedules {
    /// The queue.
    pub queue: Selector,
    /// The query.
    pub query: Query,
}

declare_read! {
    QuerySchedules as it;
    since: LogVersion::FIRST,
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Page,
}

impl Answer for QuerySchedules {
    type Input<'a> = &'a Queues;
    type Reply = Listing<ScheduleView>;
    type Progress = PageRead<ScheduleView>;

    fn answer(&self, page: &mut PageRead<ScheduleView>, queues: &Queues, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let queue = queues.queue_to_read(&self.queue)?;
        let none = RoaringBitmap::new();
        let schedules = Indexed {
            scope: &scope(b"schedules", queues.queue_row(queue).id),
            index: &queues.schedules.index,
            within: Some(queues.schedules.of_queue.get(&queue).unwrap_or(&none)),
            view: |doc| queues.schedules.view(Slot::of_doc(doc)),
        };
        page.step(&self.query, &schedules, lookup)
    }
}

/// A schedule whose item is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueSchedule {
    /// The space of the queue.
    pub space: SpaceNumber,
    /// The id of the queue.
    pub queue: Id,
    /// The id of the item's channel.
    pub channel: Id,
    /// The revision of the schedule.
    pub revision: Revision,
    /// The due time, in ms since the Unix epoch.
    pub due_ms: u64,
    /// When the item is due.
    pub timetable: Timetable,
    /// Whether it has no due time yet. `due_ms` is then the log time at which it was set.
    pub is_unplanned: bool,
}

impl Schedules {
    pub(in crate::queue) const fn rows(&self) -> &Table<Schedule> {
        &self.rows
    }

    /// The schedule of the channel with this id.
    pub(in crate::queue) fn of_channel(&self, channel: Id) -> Option<Slot<Schedule>> {
        self.rows.slot(&channel)
    }

    /// For changes of everything but its queue, its key values and its due time.
    pub(in crate::queue) fn get_mut(&mut self, slot: Slot<Schedule>) -> Option<&mut Schedule> {
        self.rows.get_mut(slot)
    }

    pub(in crate::queue) fn insert(&mut self, schedule: Schedule) {
        let slot = self.rows.insert(schedule);
        self.link(slot);
    }

    pub(in crate::queue) fn get(&self, slot: Slot<Schedule>) -> &Schedule {
        self.rows.get(slot).expect("the caller's schedule is stored")
    }

    pub(in crate::queue) fn count_of(&self, queue: Slot<QueueRow>) -> u64 {
        self.of_queue.get(&queue).map_or(0, RoaringBitmap::len)
    }

    pub(in crate::queue) fn all_of(&self, queue: Slot<QueueRow>) -> impl Iterator<Item = &Schedule> {
        self.of_queue.get(&queue).into_iter().flatten().map(|doc| self.get(Slot::of_doc(doc)))
    }

    fn view(&self, slot: Slot<Schedule>) -> ScheduleView {
        let Schedule { channel, item, timetable, revision, due_ms, last, is_paused, owner, .. } = self.get(slot);
        ScheduleView {
            channel: *channel,
            item: item.clone(),
            timetable: timetable.clone(),
            revision: *revision,
            due_ms: *due_ms,
            last: last.clone(),
            is_paused: *is_paused,
            owner: owner.clone(),
        }
    }

    /// Sets up what is derived from a schedule.
    fn link(&mut self, slot: Slot<Schedule>) {
        let Self { rows, index, of_queue, by_due } = self;
        let Schedule { channel, queue, item, due_ms, .. } = rows.get(slot).expect("the caller's schedule is stored");
        index.insert(slot.doc(), *channel, &item.key_values, &[]);
        of_queue.entry(*queue).or_default().insert(slot.doc());
        by_due.extend(due_ms.map(|due_ms| (due_ms, slot)));
    }

    pub(in crate::queue) fn remove(&mut self, slot: Slot<Schedule>) {
        let Some(schedule) = self.rows.remove(slot) else { return };
        let Self { index, of_queue, by_due, .. } = self;
        index.remove(slot.doc());
        if let Some(others) = of_queue.get_mut(&schedule.queue) {
            others.remove(slot.doc());
            if others.is_empty() {
                of_queue.remove(&schedule.queue);
            }
        }
        if let Some(due_ms) = schedule.due_ms {
            by_due.remove(&(due_ms, slot));
        }
    }

    /// Any schedule of the queue.
    pub(in crate::queue) fn any_of(&self, queue: Slot<QueueRow>) -> Option<Slot<Schedule>> {
        self.of_queue.get(&queue)?.min().map(Slot::of_doc)
    }

    /// The item of a schedule is due at another time from now on.
    pub(in crate::queue) fn set_due(&mut self, slot: Slot<Schedule>, due_ms: Option<u64>) {
        let schedule = self.rows.get_mut(slot).expect("the caller's schedule is stored");
        let before = std::mem::replace(&mut schedule.due_ms, due_ms);
        let by_due = &mut self.by_due;
        if let Some(before) = before {
            by_due.remove(&(before, slot));
        }
        by_due.extend(due_ms.map(|due_ms| (due_ms, slot)));
    }

    /// For snapshots, and for the copy of a queue.
    pub(in crate::queue) fn table(&mut self) -> &mut Table<Schedule> {
        &mut self.rows
    }

    pub(in crate::queue) fn rebuild(&mut self) {
        let slots: Vec<_> = self.rows.iter().map(|(slot, _)| slot).collect();
        slots.into_iter().for_each(|slot| self.link(slot));
    }

    /// The schedule for the channel with these key values.
    pub(in crate::queue) fn slot_of(&self, row: &QueueRow, key_values: &KeyValues) -> Option<Slot<Schedule>> {
        self.of_channel(Id::derive(Kind::Channel, Some(row.id), key_values.as_bytes()))
    }

    pub(in crate::queue) fn due_schedules(
        &self,
        queue_rows: &Table<QueueRow>,
        space: SpaceNumber,
        now_ms: u64,
    ) -> impl Iterator<Item = DueSchedule> {
        let due = self.by_due.iter().take_while(move |(due_ms, _)| *due_ms <= now_ms);
        due.map(move |&(due_ms, slot)| {
            let Schedule { queue, channel, revision, timetable, is_unplanned, .. } = self.get(slot);
            let (queue, timetable) = (queue_rows[*queue].id, timetable.clone());
            DueSchedule {
                space,
                queue,
                channel: *channel,
                revision: *revision,
                due_ms,
                timetable,
                is_unplanned: *is_unplanned,
            }
        })
    }
}
