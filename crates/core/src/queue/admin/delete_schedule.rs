//! Deletes the schedule of a recurring item.

use serde::{Deserialize, Serialize};
use willow_model::KeyValues;

use crate::{
    Context, Reply,
    ids::Selector,
    queue::{Error, Queues},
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
        queues.schedules.remove(slot);
        Ok(Outcome::Scheduled.into())
    }
}
