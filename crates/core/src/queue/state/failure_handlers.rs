//! Enqueues the failure handler of an item, in the step in which the item becomes a dead letter.
//!
//! The handler has the key values and the data of the failed item. So it is in the same partition, and `apply` need not read a payload.
//! Nothing that refuses a producer refuses it: neither a full queue, nor a drain, nor a backlog limit.

use std::sync::Arc;

use willow_model::{
    Id, KeyValues, Kind,
    bugs::{self, Bug},
};

use super::{
    history::add,
    positions::position_at,
    rows::{Item, ItemNotes, QueueRow, RareFields, State},
};
use crate::{
    Context, Feature,
    access::identity::IdentityNumber,
    limiter::Limiter,
    limits,
    partition_map::ValueHash,
    queue::{CHANNEL_REMOVED, Death, Error, Position, Queues, item_id, validate::out_of_bounds},
    table::Slot,
    types::{
        item::{FailureHandler, Inherited, ItemOptions, JobOptions},
        task::{JobFailure, WITHDRAWN, task_of, with_task},
    },
};

impl Queues {
    /// The queue of a handler for the items of `own`.
    fn queue_of_handler(&self, own: Slot<QueueRow>, handler: &FailureHandler) -> Option<Slot<QueueRow>> {
        let queue = handler.queue.as_ref().map_or(Some(own), |name| self.directory.find(name));
        queue.filter(|queue| !self.queue_row(*queue).deleting)
    }

    /// Refuses a handler that could not be enqueued for the items of the queue with this name.
    pub(in crate::queue) fn check_handler(&self, own: &str, handler: Option<&FailureHandler>) -> Result<(), Error> {
        let Some(name) = handler.and_then(|handler| handler.queue.as_deref()).filter(|name| *name != own) else {
            return Ok(());
        };
        if self.directory.find(name).is_some_and(|queue| !self.queue_row(queue).deleting) {
            return Ok(());
        }
        let bounds = format!("an existing queue; {name:?} does not exist, or one of the two queues is isolated");
        Err(out_of_bounds("on_failure.queue", bounds))
    }

    /// The handler of the item itself, else that of its task, else that of its queue.
    fn handler_of<'a>(&'a self, item: &'a Item) -> Option<&'a FailureHandler> {
        // Otherwise, handlers could call each other without an end.
        if item.rare.notes.as_ref().is_some_and(|notes| notes.failure.is_some()) {
            return None;
        }
        let (queue, job) = (self.queue_of(item), item.options.job.as_deref());
        let of_task = || match queue.task(&self.channel_row(item.channel).key_values) {
            Some(task) => task.settings.on_failure.as_ref(),
            None => job?.declared_handler.as_ref(),
        };
        let handler = job.and_then(|job| job.on_failure.as_ref()).or_else(of_task).or(queue.config.on_failure.as_ref());
        handler.filter(|handler| !handler.is_none())
    }

    /// The last attempt of a withdrawn handler may have given it another reason.
    pub(super) fn keep_reason_of_withdrawal(&mut self, slot: Slot<Item>) {
        if self.item_row(slot).is_outdated() {
            self.item_mut(slot).rare.to_mut().reason = Some(WITHDRAWN.into());
        }
    }

    /// `failed` is no longer stored, but its channel is. If the handler cannot be enqueued, the reason of the item says so.
    pub(super) fn enqueue_handler(
        &mut self,
        failed: &mut Item,
        (death, added_by): (Death, Option<IdentityNumber>),
        limiter: &mut Limiter,
        cx: &mut Context,
    ) {
        let Some(handler) = self.handler_of(failed) else { return };
        if death != Death::GivenUp && bugs::is_on(Bug::HandlerOnlyForGiveUp) {
            return;
        }
        if cx.has(Feature::RoutedHandlers)
            && limiter.partition_key().is_some_and(|key| handler.check_partition(key).is_err())
        {
            return note_lost_handler(failed, "the space is partitioned by `task`");
        }
        let own = self.channel_row(failed.channel);
        let (queue, key_values) = match (self.queue_of_handler(own.queue, handler), handler.key_values(&own.key_values))
        {
            (Some(queue), Some(key_values)) => (queue, key_values),
            (None, _) => return note_lost_handler(failed, "its queue was deleted or isolated"),
            (_, None) => return note_lost_handler(failed, "it would have too many keys"),
        };
        let failure = JobFailure {
            item: failed.id,
            queue: self.queue_row(own.queue).name.clone(),
            task: task_of(&own.key_values).map(Into::into),
            reason: failed.rare.reason.clone(),
            death,
            attempts: failed.attempts,
        };
        cx.work.spend(CHANNEL_REMOVED);
        let options = Arc::new(options_of_handler(self.queue_row(queue), &key_values, &failed.options));
        let id = Id::derive(Kind::Channel, Some(self.queue_row(queue).id), key_values.as_bytes());
        let channel = self.channels.slot(&id).unwrap_or_else(|| self.create_channel(queue, id, key_values, cx));
        let revision = cx.next_revision();
        let notes = Some(Box::new(ItemNotes { failure: Some(failure.into()), ..ItemNotes::default() }));
        let item = Item {
            // The id of the failed item has the salt of the space.
            id: item_id(id, revision, ValueHash::in_id(failed.id), (failed.id.to_u128() >> 64) as u64),
            channel,
            attempts: 0,
            sequence: revision,
            position: position_at(Position::Back, revision),
            revision,
            enqueued_ms: cx.now_ms,
            expired: false,
            state: State::Waiting,
            data: failed.data.clone(),
            content_type: failed.content_type.clone(),
            options,
            is_oversized: false,
            expired_leases: 0,
            payload: failed.payload.clone(),
            rare: RareFields { trace: failed.rare.trace.clone(), notes, ..RareFields::default() }.into(),
        };
        if cx.has(Feature::CurrentJobs) {
            failed.notes_mut().handler = Some(item.id);
        }
        let slot = self.insert_item(item, cx);
        self.change_extra(slot, |extra| extra.added_by = added_by);
        self.histories.count(queue, cx, |minute| add(&mut minute.enqueued));
        self.update_channel(channel, limiter, cx);
    }
}

fn options_of_handler(queue: &QueueRow, key_values: &KeyValues, failed: &ItemOptions) -> ItemOptions {
    let defaults = &queue.config.defaults;
    let mut options = ItemOptions { updatable: false, inherited: Inherited::ALL, ..defaults.clone() };
    if let Some(job) = failed.job.as_ref().filter(|job| job.defaults.is_some()) {
        options.job = Some(Arc::new(JobOptions { defaults: job.defaults.clone(), ..JobOptions::default() }));
    }
    queue.task(key_values).into_iter().for_each(|task| options.follow(task, defaults));
    options
}

impl FailureHandler {
    /// Its key values if the failed item has these. `None` if they would be too many.
    #[must_use]
    pub fn key_values(&self, failed: &KeyValues) -> Option<KeyValues> {
        let Some(task) = &self.task else { return Some(failed.clone()) };
        with_task(failed, task)
    }
}

fn note_lost_handler(failed: &mut Item, why: &str) {
    let note = format!(" (the failure handler was not enqueued, because {why})");
    let reason = failed.rare.reason.as_deref().unwrap_or("failed");
    let reason = &reason[..reason.floor_char_boundary(limits::LABEL_BYTES - note.len())];
    failed.rare.to_mut().reason = Some(format!("{reason}{note}").into());
}
