//! Pauses or resumes a schedule.

use serde::{Deserialize, Serialize};
use willow_model::KeyValues;

use crate::{
    Context, Reply,
    ids::Selector,
    queue::{Error, Queues},
    types::queue_outcome::Outcome,
};

/// Pauses or resumes a schedule. The due times of a paused one are skipped. Setting it again does not resume it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PauseSchedule {
    /// The queue.
    pub queue: Selector,
    /// The key values of the item.
    pub key_values: KeyValues,
    /// False resumes it.
    pub is_paused: bool,
}

declare! {
    PauseSchedule as it;
    since: Feature::Snoozing.since(),
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Resource(("schedule", &it.key_values)),
    if_match: None,
    journal: {
        let action = if it.is_paused { Action::Paused } else { Action::Resumed };
        Some(Change::new(action, Target::Schedule(it.queue.clone(), it.key_values.clone())))
    },
}

impl PauseSchedule {
    pub(in crate::queue) fn apply(&self, queues: &mut Queues, cx: &mut Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        let slot = queues.schedules.slot_of(queues.queue_row(queue), &self.key_values).ok_or(Error::NoSuchSchedule)?;
        if let Some(schedule) = queues.schedules.get_mut(slot).filter(|schedule| schedule.is_paused != self.is_paused) {
            (schedule.is_paused, schedule.revision) = (self.is_paused, cx.next_revision());
        }
        Ok(Outcome::Scheduled.into())
    }
}
