//! Adds a recurring item that is due, once for each due time.

use serde::{Deserialize, Serialize};
use willow_model::{
    Id, Kind, Revision,
    bugs::{self, Bug},
    words::IfOverlapping,
};

use super::enqueue::enqueue_one;
use crate::{
    Context, Reply,
    ids::Selector,
    limiter::Limiter,
    queue::{Error, Queues, state::schedules::Schedule},
    types::{queue::LastDue, queue_outcome::Outcome, task::task_of},
};

/// Adds the item of a schedule. Does nothing if the schedule has changed, or is due at another time by now. So it does no
/// harm if two leaders send this, or one sends it twice.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AddDueItem {
    /// The queue.
    pub queue: Selector,
    /// The id of the item's channel.
    pub channel: Id,
    /// The revision of the schedule.
    pub revision: Revision,
    /// The time at which the item is due, in ms since the Unix epoch.
    pub due_ms: u64,
    /// The next due time, if there is one.
    pub next_ms: Option<u64>,
    /// Whether this time is skipped, because it was missed.
    pub is_skipped: bool,
}

declare! {
    AddDueItem as it;
    since: Feature::WorkerCommands.since(),
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Id(it.channel),
    if_match: None,
    journal: None,
}

impl AddDueItem {
    pub(in crate::queue) fn apply(&self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        let Some(slot) = queues.schedules.of_channel(self.channel) else { return Ok(Outcome::Scheduled.into()) };
        let schedule = queues.schedules.get(slot);
        let is_due = schedule.due_ms == Some(self.due_ms) || bugs::is_on(Bug::DueTimeCountsTwice);
        if schedule.revision != self.revision || !is_due {
            return Ok(Outcome::Scheduled.into());
        }
        let (item, set_by) = (schedule.item.clone(), schedule.set_by);
        let is_run = !schedule.is_paused && !schedule.is_unplanned;
        let added = check_due(queues, schedule).err().map(Err).or_else(|| {
            (is_run && !self.is_skipped).then(|| {
                let sender = std::mem::replace(&mut cx.identity, set_by);
                let added = enqueue_one(queues, queue, item, limiter, cx);
                cx.identity = sender;
                added.map(|added| added.item)
            })
        });
        queues.schedules.set_due(slot, self.next_ms);
        let schedule = queues.schedules.get_mut(slot).expect("its slot was just found");
        schedule.is_unplanned = false;
        if is_run {
            schedule.last = Some(LastDue { due_ms: self.due_ms, added });
        }
        Ok(Outcome::Scheduled.into())
    }
}

/// Refuses a run that would overlap with the previous one, or of a schedule that an app has replaced or removed.
fn check_due(queues: &Queues, schedule: &Schedule) -> Result<(), Error> {
    let skips = schedule.timetable.if_overlapping == IfOverlapping::Skip;
    if let Some(item) = schedule.last_item().filter(|item| skips && queues.items.slot(item).is_some()) {
        return Err(Error::PreviousRunUnfinished { item });
    }
    let (row, keys) = (queues.queue_row(schedule.queue), &schedule.item.key_values);
    let mut declared = row.declared.iter().flat_map(|declared| &declared.schedules);
    if let Some(owner) = &schedule.owner {
        if declared.all(|it| it.item.key_values != *keys) {
            return Err(Error::ScheduleSuperseded { app: owner.app.clone() });
        }
        let earlier = skips.then(|| earlier_run(queues, schedule)).flatten();
        return earlier.map_or(Ok(()), |item| Err(Error::PreviousRunUnfinished { item }));
    }
    // A worker of a released task layer creates its schedule again whenever it starts.
    let Some(task) = schedule.declared_by_key().and_then(|_| row.task(keys)) else { return Ok(()) };
    if !task.live_schemas.is_empty() || declared.any(|it| task_of(&it.item.key_values) == Some(&task.name)) {
        return Err(Error::ScheduleSuperseded { app: task.app.clone() });
    }
    Ok(())
}

/// The unfinished job of the schedule that a deployment has removed, under any name of the task.
fn earlier_run(queues: &Queues, schedule: &Schedule) -> Option<Id> {
    let keys = &schedule.item.key_values;
    [(schedule.queue, keys.clone())].into_iter().chain(queues.other_channels(schedule.queue, keys)).find_map(
        |(queue, keys)| {
            let row = queues.queue_row(queue);
            let item = row.runs_of_removed_schedules.get(&Id::derive(Kind::Channel, Some(row.id), keys.as_bytes()))?;
            queues.items.slot(item).map(|_| *item)
        },
    )
}
