//! Queues, channels and schedules as the journal of the space shows them.

use willow_model::{Id, KeyValues, Kind};
use willow_query::Filter;

use crate::{
    Refusal,
    ids::{Selector, id_of},
    queue::{Queues, SetSchedule, state::rows::QueueRow},
    table::Slot,
    types::journal::{Settings, SettingsSnapshot, Thing},
};

impl Queues {
    /// Refuses a queue that has moved to another space. There may be none with this name.
    pub(crate) fn check_is_here(&self, queue: &Selector) -> Result<(), Refusal> {
        let moved_to = self.find_queue(queue).and_then(|slot| self.queue_row(slot).moved_to);
        moved_to.map_or(Ok(()), |space| Err(Refusal::QueueMoved { space }))
    }

    /// A queue that is not being deleted.
    pub(crate) fn find_settings(&self, queue: &Selector) -> Option<SettingsSnapshot> {
        let slot = self.active_queue(queue).ok()?;
        let (config, history_bytes) = (self.queue_row(slot).config.clone(), self.histories.max_bytes(slot));
        Some(SettingsSnapshot {
            thing: self.queue_ref(slot),
            settings: Some(Settings::Queue { config, history_bytes }),
        })
    }

    /// A queue, and its taints for exactly this condition.
    pub(crate) fn find_query_taints(&self, queue: &Selector, filter: &Filter) -> Option<SettingsSnapshot> {
        let slot = self.active_queue(queue).ok()?;
        let mut all = self.query_taints.of(slot).iter();
        let taints = all.find(|taints| taints.filter == *filter).map(|found| Settings::Taints(found.taints.clone()));
        Some(SettingsSnapshot { thing: self.queue_ref(slot), settings: taints })
    }

    /// A channel, whose metadata may be empty.
    pub(crate) fn find_channel(&self, queue: &Selector, channel: Id) -> Option<SettingsSnapshot> {
        let queue = self.active_queue(queue).ok()?;
        let channel = self.channel_row(self.channel_of(queue, channel)?);
        let metadata = channel.meta.as_ref().map(|meta| meta.pairs.clone()).unwrap_or_default();
        let settings = Settings::Channel { metadata, taints: channel.taints().to_vec() };
        Some(SettingsSnapshot {
            thing: self.child_ref(queue, channel.id, &channel.key_values),
            settings: Some(settings),
        })
    }

    /// The schedule of the item with these key values.
    pub(crate) fn find_schedule(&self, queue: &Selector, key_values: &KeyValues) -> Option<SettingsSnapshot> {
        let queue = self.active_queue(queue).ok()?;
        let schedule = self.schedules.get(self.schedules.slot_of(self.queue_row(queue), key_values)?);
        let settings = Settings::Schedule(schedule.timetable.clone());
        Some(SettingsSnapshot { thing: self.child_ref(queue, schedule.channel, key_values), settings: Some(settings) })
    }

    /// Whether this command would change nothing.
    pub(crate) fn has_same_schedule(&self, set: &SetSchedule) -> bool {
        let queue = self.active_queue(&set.queue).ok();
        let slot = queue.and_then(|queue| self.schedules.slot_of(self.queue_row(queue), &set.item.key_values));
        slot.map(|slot| self.schedules.get(slot))
            .is_some_and(|old| old.timetable == set.timetable && old.item == set.item)
    }

    /// The id of the channel with these key values, whether it exists or not.
    pub(crate) fn channel_id(queue: &Selector, key_values: &KeyValues) -> Id {
        Id::derive(Kind::Channel, Some(id_of(queue)), key_values.as_bytes())
    }

    fn queue_ref(&self, slot: Slot<QueueRow>) -> Thing {
        let row = self.queue_row(slot);
        Thing { id: Some(row.id), name: Some(row.name.clone()), parent: None, key_values: None }
    }

    fn child_ref(&self, queue: Slot<QueueRow>, id: Id, key_values: &KeyValues) -> Thing {
        let row = self.queue_row(queue);
        let parent = Some((row.id, row.name.clone()));
        Thing { id: Some(id), name: None, parent, key_values: Some(key_values.clone()) }
    }
}
