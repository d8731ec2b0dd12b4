//! Creates or replaces the schedule of a recurring item.

use serde::{Deserialize, Serialize};
use willow_model::{Id, Kind};

use crate::{
    Context, Reply,
    ids::Selector,
    limits,
    queue::{Error, Queues, state::schedules::Schedule, validate},
    types::{item::NewItem, queue::Timetable, queue_outcome::Outcome},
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
        validate::key_values(&item.key_values)?;
        validate::options(&queues.queue_row(queue).config.defaults.with(&item.options), cx.version)?;
        validate::timetable(&timetable)?;
        if item.idempotency_key.is_some() {
            let bounds = "a recurring item has none, because only the first one would be added".to_owned();
            return Err(validate::out_of_bounds("idempotency_key", bounds).into());
        }
        if item.source.is_some() {
            return Err(
                validate::out_of_bounds("source", "a recurring item has none, because it has no position").into()
            );
        }
        if item.member.is_some() {
            return Err(validate::out_of_bounds("group", "a recurring item has none, because a group ends").into());
        }
        let revision = cx.next_revision();
        let set_by = cx.identity;
        if let Some(slot) = queues.schedules.slot_of(queues.queue_row(queue), &item.key_values) {
            let due_ms = if queues.schedules.get(slot).timetable == timetable {
                queues.schedules.get(slot).due_ms
            } else {
                due_ms
            };
            let schedule = queues.schedules.get_mut(slot).expect("its slot was just found");
            schedule.item = item;
            schedule.timetable = timetable;
            schedule.revision = revision;
            schedule.set_by = set_by;
            queues.schedules.set_due(slot, due_ms);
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
