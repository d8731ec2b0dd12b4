//! Deletes the schedule of a recurring item.

use serde::{Deserialize, Serialize};
use willow_model::KeyValues;

use crate::{
    Context, Feature, Reply,
    ids::Selector,
    limits,
    queue::{Error, Queues, state::schedules::Schedule},
    table::Slot,
    types::queue_outcome::Outcome,
};

/// The item is not added any more. Those that were added already stay.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeleteSchedule {
    /// The queue.
    pub queue: Selector,
    /// The key values of the item.
    pub key_values: KeyValues,
}

declare! {
    DeleteSchedule as it;
    since: Feature::WorkerCommands.since(),
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Frees,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Resource(("schedule", &it.key_values)),
    if_match: None,
    journal: Some(Change::new(Action::Deleted, Target::Schedule(it.queue.clone(), it.key_values.clone()))),
}

impl DeleteSchedule {
    pub(in crate::queue) fn apply(&self, queues: &mut Queues, cx: &mut Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        let slot = queues.schedules.slot_of(queues.queue_row(queue), &self.key_values).ok_or(Error::NoSuchSchedule)?;
        cx.next_revision();
        remember_run(queues, slot, cx);
        queues.schedules.remove(slot);
        Ok(Outcome::Scheduled.into())
    }
}

fn remember_run(queues: &mut Queues, slot: Slot<Schedule>, cx: &mut Context) {
    let schedule = queues.schedules.get(slot);
    let is_declared = schedule.owner.is_some() && cx.has(Feature::CurrentJobs);
    let Some(item) = schedule.last_item().filter(|item| is_declared && queues.items.slot(item).is_some()) else {
        return;
    };
    let (queue, channel) = (schedule.queue, schedule.channel);
    let mut runs = std::mem::take(&mut queues.queue_mut(queue).runs_of_removed_schedules);
    if runs.len() >= limits::SCHEDULES_PER_QUEUE {
        cx.work.spend(runs.len());
        runs.retain(|_, item| queues.items.slot(item).is_some());
    }
    if runs.len() < limits::SCHEDULES_PER_QUEUE {
        runs.insert(channel, item);
    }
    queues.queue_mut(queue).runs_of_removed_schedules = runs;
}
