//! The commands of an operator for items, channels and queues.

use willow_core::{
    Outcome,
    queue::{
        self, Cancel, CancelItem, ConfigureQueue, Corrected, Data, DeleteChannel, DeleteQueue, ItemChange, ItemState,
        PatchMetadata, PatchQueue, Pause, PauseKind, PrepareChannel, Purge, PurgeDeadLetters, QueueChange, Redrive,
        Reschedule, RescheduleTo, Resume, SomeItemOptions, Taint, TaintChannels, TaintEffect, WorkResult,
    },
};
use willow_model::Id;

use super::{
    features::Feature,
    ops::{CHANNELS, Channel, Removal},
    state::{Known, Model, QUEUES, QueueModel, is_queued, pick, selector},
};

impl Model {
    fn pick_item(&self, at: usize, is_dead: bool) -> Option<(usize, Id)> {
        let item = pick(self.ids(|item, _| (item.state == ItemState::Dead) == is_dead), at)?;
        Some((self.known[&item].channel.queue, item))
    }

    pub(super) fn reschedule(&mut self, at: usize, to: RescheduleTo, change: Option<ItemChange>) {
        let Some((queue, item)) = self.pick_item(at, false) else { return };
        let reply = self.bench.apply(Reschedule {
            queue: selector(queue),
            item: Some(item),
            query: None,
            to,
            change,
            operation: None,
        });
        if !matches!(reply, Ok(Outcome::Queue(queue::Outcome::Rescheduled(done))) if done.items == 1) {
            return;
        }
        let (now_ms, known) = (self.now_ms(), self.known_mut(item));
        known.effects.insert(Feature::Reschedule);
        match change {
            Some(ItemChange { delay_ms: Some(ms), .. }) => known.due_ms = known.due_ms.min(now_ms + ms),
            None if to == RescheduleTo::Now => (known.due_ms, known.needs, known.needs_group) = (now_ms, vec![], None),
            _ => {}
        }
    }

    pub(super) fn move_to_front(&mut self, channel: Channel) {
        let (queue, query) = (selector(channel.queue), Some(channel.query()));
        self.bench.logged.call(Reschedule {
            queue,
            item: None,
            query,
            to: RescheduleTo::Front,
            change: None,
            operation: None,
        });
    }

    pub(super) fn redrive(&mut self, queue: usize, number: Option<usize>, ignores_failures: bool) {
        let is_selected = |of: Channel| of.queue == queue && number.is_none_or(|number| number == of.number);
        for item in self.ids(|item, of| ignores_failures && item.state == ItemState::Dead && is_selected(of)) {
            self.known_mut(item).needs.clear();
            self.known_mut(item).needs_group = None;
        }
        let is_archived = |known: &Known| {
            known.is_gone && self.queues[queue].is_forgetful && !matches!(known.result, Some((WorkResult::Done, _)))
        };
        for known in self.known.values_mut().filter(|known| is_selected(known.channel) && is_archived(known)) {
            known.may_return = true;
        }
        let query = number.map(|number| Channel { queue, number }.query());
        drop(self.bench.apply(Redrive { ignores_failures, ..Redrive::new(selector(queue), query, 1000) }));
    }

    pub(super) fn correct(&mut self, at: usize) {
        let Some((queue, item)) = self.pick_item(at, true) else { return };
        let version = self.next_event();
        let data: Data = version.to_string().as_bytes().into();
        let corrected = Some(Corrected { item, data: data.clone(), content_type: "text/plain".into() }.into());
        if self.bench.apply(Redrive { corrected, ..Redrive::new(selector(queue), None, 1) }).is_ok() {
            let known = self.known_mut(item);
            (known.data, known.version, known.checkpoint) = (data, version, None);
        }
    }

    pub(super) fn cancel(&mut self, at: usize) {
        let Some((queue, item)) = self.pick_item(at, false) else { return };
        self.bench.logged.call(CancelItem { queue: selector(queue), item, within: None });
        self.note_cancelled(vec![item]);
    }

    pub(super) fn remove(&mut self, channel: Channel, how: Removal) {
        let (queue, query) = (selector(channel.queue), Some(channel.query()));
        match how {
            Removal::Purge => drop(self.bench.logged.call(Purge { queue, query, operation: None, within: None })),
            Removal::Cancel => drop(self.bench.logged.call(Cancel { queue, query, operation: None, within: None })),
            Removal::DeleteChannel => {
                drop(self.bench.apply(DeleteChannel { queue, channel: channel.id(), within: None }));
                self.queues[channel.queue].tainted.remove(&(channel.number, false));
            }
        }
        self.note_cancelled(self.ids(|item, of| {
            of == channel && if how == Removal::Purge { is_queued(item) } else { item.state != ItemState::Dead }
        }));
    }

    pub(super) fn note_cancelled(&mut self, items: Vec<Id>) {
        items.iter().for_each(|item| self.known_mut(*item).is_cancelled = true);
        self.mark(Feature::Cancel, items);
    }

    /// Purges the dead letters of a channel that has some.
    pub(super) fn bury(&mut self, queue: usize) {
        let Some(&item) = self.ids(|item, of| of.queue == queue && item.state == ItemState::Dead).first() else {
            return;
        };
        let channel = self.known[&item].channel;

        self.bench.logged.call(PurgeDeadLetters {
            queue: selector(queue),
            query: Some(channel.query()),
            max_items: 1000,
            operation: None,
        });
        for item in self.ids(|item, of| of == channel && item.state == ItemState::Dead) {
            self.known_mut(item).is_gone = true;
        }
    }

    pub(super) fn pause(&mut self, channel: Channel, kind: PauseKind, on: bool) {
        let (queue, query) = (selector(channel.queue), Some(channel.query()));
        let QueueModel { paused, draining, .. } = &mut self.queues[channel.queue];
        if on {
            if kind == PauseKind::Dequeue {
                paused.insert(channel.number, u64::MAX);
            } else {
                draining.insert(channel.number);
            }
            self.bench.logged.call(Pause { queue, query, kind, for_ms: None });
        } else {
            paused.remove(&channel.number);
            draining.remove(&channel.number);
            drop(self.bench.apply(Resume { queue, query }));
        }
    }

    pub(super) fn pause_for(&mut self, channel: Channel, ms: u64) {
        let (queue, query, until_ms) = (selector(channel.queue), Some(channel.query()), self.now_ms() + ms);
        self.queues[channel.queue].paused.insert(channel.number, until_ms);
        self.bench.logged.call(Pause { queue, query, kind: PauseKind::Dequeue, for_ms: Some(ms) });
    }

    pub(super) fn taint(&mut self, channel: Channel, by_query: bool, on: bool) {
        let taint = Taint { key: "t".into(), value: "".into(), effect: TaintEffect::NoSchedule };
        let (queue, taints) = (selector(channel.queue), on.then_some(taint).into_iter().collect());
        let (tainted, key) = (&mut self.queues[channel.queue].tainted, (channel.number, by_query));
        if on {
            tainted.insert(key)
        } else {
            tainted.remove(&key)
        };
        let (key_values, set) = (channel.key_values(), vec![]);
        drop(match (by_query, on) {
            (true, _) => {
                self.bench.apply(TaintChannels { queue, filter: channel.query().filter, taints, only_removes: None })
            }
            (false, true) => {
                self.bench.apply(PrepareChannel { queue, key_values, set, taints: Some(taints), only_removes: None })
            }
            (false, false) => self.bench.apply(PatchMetadata {
                queue,
                channel: channel.id(),
                set,
                taints: Some(taints),
                if_match: None,
                only_removes: None,
            }),
        });
    }

    /// A forgetful queue keeps only about three history entries and two dead letters.
    pub(super) fn configure(&mut self, queue: usize, max_items: Option<u64>, is_forgetful: bool) {
        let (history_bytes, max_dead_letters) = if is_forgetful { (600, 2) } else { (256 * 1024, 100) };
        // The data of an item has one to three bytes, so either limit may be reached first.
        let max_bytes = max_items.map(|max_items| 3 * max_items);
        let patch = PatchQueue {
            max_bytes: Some(max_bytes.unwrap_or(queue::NO_MAX_BYTES)),
            queue: selector(queue),
            max_items: Some(max_items),
            max_dead_letters: Some(max_dead_letters),
            defaults: SomeItemOptions::default(),
            if_match: None,
            keep_results_ms: None,
            keep_records_ms: None,
            max_record_bytes: None,
            metric_keys: None,
            on_failure: None,
        };
        self.bench.logged.call(ConfigureQueue { change: QueueChange::Patch(patch), history_bytes });
        self.queues[queue].max_items = max_items;
        self.queues[queue].max_bytes = max_bytes;
        self.queues[queue].is_forgetful |= is_forgetful;
    }

    pub(super) fn recreate_second_queue(&mut self) {
        self.bench.apply(DeleteQueue { queue: selector(1), if_match: None }).expect("the queue exists");
        self.bench.logged.finish_jobs();
        self.start_second_queue_anew();
    }

    /// The model follows the first queue. The second one, groups, holds and counters stay in the old space.
    pub(super) fn isolate(&mut self) {
        self.mark(Feature::Isolation, self.ids(|_, of| of.queue == 0));
        self.bench.logged.isolate(QUEUES[0]);
        self.bench.logged.finish_jobs();
        self.create_groups();
        self.limits.holds.clear();
        self.limits.waiting.clear();
        self.limits.counters = [0; CHANNELS];
        self.start_second_queue_anew();
    }

    fn start_second_queue_anew(&mut self) {
        self.create_queue(1);
        self.collected.retain(|item, _| self.known[item].channel.queue == 0);
        for group in &mut self.groups {
            group.lost += group.members.extract_if(.., |item| self.known[item].channel.queue == 1).count() as u32;
        }
        self.queues[1] = QueueModel::default();
        self.known.values_mut().filter(|known| known.channel.queue == 1).for_each(|known| known.is_gone = true);
        self.running.retain(|running| self.known[&running.delivery.item].channel.queue == 0);
        self.waiting.retain(|_, (take, _)| take.queue == 0);
        self.sent.retain(|(new, _)| new.channel.queue == 0);
    }

    pub(super) fn change_leader(&mut self) {
        self.bench.logged.new_leader();
        self.waiting.values_mut().for_each(|(_, is_connected)| *is_connected = false);
    }
}
