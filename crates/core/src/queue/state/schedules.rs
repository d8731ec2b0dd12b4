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
pub use willow_model::words::IfMissed;
use willow_model::{Id, KeyValues, Kind, Revision};
use willow_query::{Index, Options, Query};

use super::rows::QueueRow;
use crate::queue::{Error, NewItem, Queues};
use crate::{
    Machine, Space, SpaceNumber,
    access::IdentityNumber,
    limiter::Selector,
    paging::indexed::{Indexed, Listing, PageRead, Shown, scope},
    read::{Answer, Answered, Lookup, Step},
    table::{Row, Slot},
};

/// Spaces in which one step looks for due items.
const SPACES_AT_ONCE: usize = if cfg!(test) { 2 } else { 256 };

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
}

impl Row for Schedule {
    type Key = Id;
    fn key(&self) -> Id {
        self.channel
    }
}

/// When a recurring item is due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timetable {
    /// Cron expressions. The item is due whenever one of them is.
    pub cron: Vec<Box<str>>,
    /// The IANA name of the time zone, such as `Europe/Berlin`.
    pub time_zone: Box<str>,
    /// What happens if the cluster was not there at a due time.
    pub if_missed: IfMissed,
}

/// What happened at the last due time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastDue {
    /// The due time, in ms since the Unix epoch.
    pub due_ms: u64,
    /// The item, or why the queue has refused it. `None` if this time was skipped.
    pub added: Option<Result<Id, Error>>,
}

/// A schedule, as others see it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScheduleView {
    /// The id of the item's channel.
    pub channel: Id,
    /// The item.
    pub item: NewItem,
    /// When it is due.
    pub timetable: Timetable,
    /// The revision of its last change.
    pub revision: Revision,
    /// The next due time, in ms since the Unix epoch.
    pub due_ms: Option<u64>,
    /// What happened at the last due time.
    pub last: Option<LastDue>,
}

impl Shown for ScheduleView {
    fn bytes(&self) -> usize {
        self.item.key_values.as_bytes().len() + self.item.data.len()
    }
}

/// Derived from the schedules.
#[derive(Debug)]
pub(in crate::queue) struct ScheduleIndex {
    /// By the key values of the items; documents are rows.
    index: Index,
    of_queue: BTreeMap<Slot<QueueRow>, RoaringBitmap>,
    by_due: BTreeSet<(u64, Slot<Schedule>)>,
}

impl Default for ScheduleIndex {
    fn default() -> Self {
        Self { index: Index::new(Options::default()), of_queue: BTreeMap::new(), by_due: BTreeSet::new() }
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

impl Answer for GetSchedule {
    type Reply = ScheduleView;
    type Progress = ();

    fn answer(&self, (): &mut (), space: &Space, _: Lookup<'_>) -> Answered<ScheduleView> {
        let queue = space.queues.queue_to_read(&self.queue)?;
        let slot = space.queues.schedule_of(queue, &self.key_values).ok_or(Error::NoSuchSchedule)?;
        Ok(Step::Done(space.queues.schedule_view(slot)))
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

impl Answer for QuerySchedules {
    type Reply = Listing<ScheduleView>;
    type Progress = PageRead<ScheduleView>;

    fn answer(&self, page: &mut PageRead<ScheduleView>, space: &Space, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let queues = &space.queues;
        let queue = queues.queue_to_read(&self.queue)?;
        let none = RoaringBitmap::new();
        let schedules = Indexed {
            scope: &scope(b"schedules", queues.queue_row(queue).id),
            index: &queues.schedule_index.index,
            within: Some(queues.schedule_index.of_queue.get(&queue).unwrap_or(&none)),
            view: |doc| queues.schedule_view(Slot::of_doc(doc)),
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
}

impl Machine {
    /// Some schedules that are due at this time, at most `most`. There may be thousands of spaces, so this looks only at the
    /// next ones from `first` on. Also returns the space to continue with.
    #[must_use]
    pub fn due_schedules(
        &self,
        now_ms: u64,
        first: SpaceNumber,
        most: usize,
    ) -> (Vec<DueSchedule>, Option<SpaceNumber>) {
        let default = (first == SpaceNumber::DEFAULT).then(|| (first, self.default_space()));
        let others = self.others.range(first..).map(|(number, other)| (*number, &other.space));
        let mut spaces = default.into_iter().chain(others);
        let some = spaces.by_ref().take(SPACES_AT_ONCE);
        let due = some.flat_map(|(number, space)| space.queues.due(number, now_ms)).take(most).collect();
        (due, spaces.next().map(|(number, _)| number))
    }
}

impl Queues {
    fn due(&self, space: SpaceNumber, now_ms: u64) -> impl Iterator<Item = DueSchedule> {
        let due = self.schedule_index.by_due.iter().take_while(move |(due_ms, _)| *due_ms <= now_ms);
        due.map(move |&(due_ms, slot)| {
            let Schedule { queue, channel, revision, timetable, .. } = self.schedule(slot);
            let (queue, timetable) = (self.queue_row(*queue).id, timetable.clone());
            DueSchedule { space, queue, channel: *channel, revision: *revision, due_ms, timetable }
        })
    }

    pub(in crate::queue) fn schedule(&self, slot: Slot<Schedule>) -> &Schedule {
        self.schedules.get(slot).expect("the caller's schedule is stored")
    }

    /// The schedule for the channel with these key values.
    pub(in crate::queue) fn schedule_of(
        &self,
        queue: Slot<QueueRow>,
        key_values: &KeyValues,
    ) -> Option<Slot<Schedule>> {
        self.schedules.slot(&Id::derive(Kind::Channel, Some(self.queue_row(queue).id), key_values.as_bytes()))
    }

    pub(in crate::queue) fn schedules_of(&self, queue: Slot<QueueRow>) -> u64 {
        self.schedule_index.of_queue.get(&queue).map_or(0, RoaringBitmap::len)
    }

    fn schedule_view(&self, slot: Slot<Schedule>) -> ScheduleView {
        let Schedule { channel, item, timetable, revision, due_ms, last, .. } = self.schedule(slot);
        ScheduleView {
            channel: *channel,
            item: item.clone(),
            timetable: timetable.clone(),
            revision: *revision,
            due_ms: *due_ms,
            last: last.clone(),
        }
    }

    /// Sets up what is derived from a schedule.
    pub(in crate::queue) fn link_schedule(&mut self, slot: Slot<Schedule>) {
        let Schedule { channel, queue, item, due_ms, .. } =
            self.schedules.get(slot).expect("the caller's schedule is stored");
        let ScheduleIndex { index, of_queue, by_due } = &mut self.schedule_index;
        index.insert(slot.doc(), *channel, &item.key_values, &[]);
        of_queue.entry(*queue).or_default().insert(slot.doc());
        by_due.extend(due_ms.map(|due_ms| (due_ms, slot)));
    }

    pub(in crate::queue) fn remove_schedule(&mut self, slot: Slot<Schedule>) {
        let Some(schedule) = self.schedules.remove(slot) else { return };
        let ScheduleIndex { index, of_queue, by_due } = &mut self.schedule_index;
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
    pub(in crate::queue) fn any_schedule(&self, queue: Slot<QueueRow>) -> Option<Slot<Schedule>> {
        self.schedule_index.of_queue.get(&queue)?.min().map(Slot::of_doc)
    }

    /// The item of a schedule is due at another time from now on.
    pub(in crate::queue) fn set_due(&mut self, slot: Slot<Schedule>, due_ms: Option<u64>) {
        let schedule = self.schedules.get_mut(slot).expect("the caller's schedule is stored");
        let before = std::mem::replace(&mut schedule.due_ms, due_ms);
        let by_due = &mut self.schedule_index.by_due;
        if let Some(before) = before {
            by_due.remove(&(before, slot));
        }
        by_due.extend(due_ms.map(|due_ms| (due_ms, slot)));
    }
}
