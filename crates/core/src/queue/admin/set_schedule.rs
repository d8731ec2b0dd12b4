//! Creates or replaces the schedule of a recurring item.

use serde::{Deserialize, Serialize};
use willow_model::{Id, Kind};

use crate::{
    Context, Reply,
    ids::Selector,
    limits,
    queue::{Error, Queues, state::schedules::Schedule, validate},
    types::{
        item::NewItem,
        queue::{ScheduleOwner, Timetable},
        queue_outcome::Outcome,
    },
};

/// Adds an item again and again. Replaces the schedule for the same key values, if there is one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SetSchedule {
    /// The queue.
    pub queue: Selector,
    /// The item. It has no idempotency key.
    pub item: NewItem,
    /// When the item is due.
    pub timetable: Timetable,
    /// The first due time, in ms since the Unix epoch. It does not count if there is a schedule with the same timetable. So no
    /// due time gets lost if a client sets the same schedule again.
    pub due_ms: Option<u64>,
}

declare! {
    SetSchedule as it;
    since: Feature::WorkerCommands.since().max(it.item.since()),
    cost: ApplyCost::ONE,
    new_keys: [&it.item.key_values],
    growth: Growth::Grows,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Custom(Some(("schedule", &it.item.key_values))),
    if_match: None,
    journal: Some(Change::new(Action::Updated, Target::Schedule(it.queue.clone(), it.item.key_values.clone()))),
}

impl SetSchedule {
    pub(in crate::queue) fn apply(self, queues: &mut Queues, cx: &mut Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        let Self { item, timetable, due_ms, .. } = self;
        validate::item(&item, cx)?;
        let row = queues.queue_row(queue);
        validate::check_schedule(&item, &timetable, &row.config.defaults, cx.version)?;
        queues.check_handler(&row.name, item.on_failure.as_deref())?;
        let mut declared = row.declared.iter().flat_map(|declared| &declared.schedules);
        let owner = declared.find(|it| it.item.key_values == item.key_values).map(|it| {
            let is_overridden = (&it.item, &it.timetable) != (&item, &timetable);
            Box::new(ScheduleOwner { app: it.app.clone(), timetable: it.timetable.clone(), is_overridden })
        });
        let is_unplanned = owner.is_some() && due_ms.is_none();
        let due_ms = if is_unplanned { Some(cx.clock_ms) } else { due_ms };
        let (revision, set_by) = (cx.next_revision(), cx.identity);
        if let Some(slot) = queues.schedules.slot_of(row, &item.key_values) {
            let schedule = queues.schedules.get_mut(slot).expect("its slot was just found");
            let old = std::mem::replace(&mut schedule.timetable, timetable);
            (schedule.item, schedule.revision, schedule.set_by, schedule.owner) = (item, revision, set_by, owner);
            if (Timetable { if_overlapping: schedule.timetable.if_overlapping, ..old }) != schedule.timetable
                && !schedule.is_overdue(cx)
            {
                schedule.is_unplanned = is_unplanned;
                queues.schedules.set_due(slot, due_ms);
            }
            return Ok(Outcome::Scheduled.into());
        }
        if queues.schedules.count_of(queue) >= limits::SCHEDULES_PER_QUEUE as u64 {
            return Err(Error::TooManySchedules.into());
        }
        let channel = Id::derive(Kind::Channel, Some(queues.queue_row(queue).id), item.key_values.as_bytes());
        let last = None;
        queues.schedules.insert(Schedule {
            channel,
            queue,
            item,
            timetable,
            revision,
            due_ms,
            last,
            set_by,
            is_paused: false,
            owner,
            is_unplanned,
        });
        Ok(Outcome::Scheduled.into())
    }
}

/// Whether this command would change nothing.
pub(in crate::queue) fn has_same_schedule(queues: &Queues, set: &SetSchedule) -> bool {
    let queue = queues.active_queue(&set.queue).ok();
    let slot = queue.and_then(|queue| queues.schedules.slot_of(queues.queue_row(queue), &set.item.key_values));
    slot.map(|slot| queues.schedules.get(slot))
        .is_some_and(|old| old.timetable == set.timetable && old.item == set.item)
}
