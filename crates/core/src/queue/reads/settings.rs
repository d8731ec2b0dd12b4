//! Queues, channels and schedules as the journal of the space shows them.

use willow_model::{Id, KeyValues};
use willow_query::Filter;

use crate::{
    Refusal,
    ids::Selector,
    queue::{Queues, state::rows::QueueRow},
    types::journal::{ResourceRef, Settings, SettingsSnapshot},
};

/// Refuses a queue that has moved to another space. There may be none with this name.
pub(in crate::queue) fn check_is_here(queues: &Queues, queue: &Selector) -> Result<(), Refusal> {
    let moved_to = queues.find_queue(queue).and_then(|slot| queues.queue_row(slot).moved_to);
    moved_to.map_or(Ok(()), |space| Err(Refusal::QueueMoved { space }))
}

/// A queue that is not being deleted.
pub(in crate::queue) fn find_settings(queues: &Queues, queue: &Selector) -> Option<SettingsSnapshot> {
    let slot = queues.active_queue(queue).ok()?;
    let (config, history_bytes) = (queues.queue_row(slot).config.clone(), queues.histories.max_bytes(slot));
    Some(SettingsSnapshot {
        thing: queue_ref(queues.queue_row(slot)),
        settings: Some(Settings::Queue { config, history_bytes }),
    })
}

/// A queue, and its taints for exactly this condition.
pub(in crate::queue) fn find_query_taints(
    queues: &Queues,
    queue: &Selector,
    filter: &Filter,
) -> Option<SettingsSnapshot> {
    let slot = queues.active_queue(queue).ok()?;
    let mut all = queues.query_taints.of(slot).iter();
    let taints = all.find(|taints| taints.filter == *filter).map(|found| Settings::Taints(found.taints.clone()));
    Some(SettingsSnapshot { thing: queue_ref(queues.queue_row(slot)), settings: taints })
}

/// A channel, whose metadata may be empty.
pub(in crate::queue) fn find_channel(queues: &Queues, queue: &Selector, channel: Id) -> Option<SettingsSnapshot> {
    let queue = queues.active_queue(queue).ok()?;
    let channel = queues.channel_row(queues.channel_of(queue, channel)?);
    let metadata = channel.meta.as_ref().map(|meta| meta.pairs.clone()).unwrap_or_default();
    let settings = Settings::Channel { metadata, taints: channel.taints().to_vec() };
    Some(SettingsSnapshot {
        thing: child_ref(queues.queue_row(queue), channel.id, &channel.key_values),
        settings: Some(settings),
    })
}

/// The schedule of the item with these key values.
pub(in crate::queue) fn find_schedule(
    queues: &Queues,
    queue: &Selector,
    key_values: &KeyValues,
) -> Option<SettingsSnapshot> {
    let queue = queues.active_queue(queue).ok()?;
    let schedule = queues.schedules.get(queues.schedules.slot_of(queues.queue_row(queue), key_values)?);
    let settings = Settings::Schedule(schedule.timetable.clone());
    Some(SettingsSnapshot {
        thing: child_ref(queues.queue_row(queue), schedule.channel, key_values),
        settings: Some(settings),
    })
}

fn queue_ref(row: &QueueRow) -> ResourceRef {
    ResourceRef { id: Some(row.id), name: Some(row.name.clone()), parent: None, key_values: None }
}

fn child_ref(row: &QueueRow, id: Id, key_values: &KeyValues) -> ResourceRef {
    let parent = Some((row.id, row.name.clone()));
    ResourceRef { id: Some(id), name: None, parent, key_values: Some(key_values.clone()) }
}
