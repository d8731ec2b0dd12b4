//! Turns items, dead letters and finished members of groups into records.
//!
//! **Invariant.** An item gets its one record as a job when the machine lets go of it. A dead letter and a member of a group can run
//! again, so they get it only when they leave the memory. Each attempt gets its record at once.

use std::sync::Arc;

use willow_model::{
    Id, KeyValues, Kind,
    bugs::{self, Bug},
    words::{JobState, WorkResult},
};

use super::{
    record::{ArchivedLetter, Body, Class, Details, Record, Tag},
    store::Unit,
};
use crate::{
    Context, Feature,
    access::identity::IdentityNumber,
    payload::Blob,
    queue::{
        Queues,
        state::{
            finished_items::{Ending, FinishedItem},
            positions::is_before_priorities,
            rows::{DeadLetter, Item, QueueRow, State},
        },
    },
    table::Slot,
    types::{
        attempt::ItemDetails,
        item::Data,
        queue_outcome::{Delivered, LeaseToken},
    },
};

/// What the end of an attempt adds to the item.
#[derive(Debug)]
pub(in crate::queue) struct Attempt {
    pub(in crate::queue) ending: Ending,
    pub(in crate::queue) progress: Option<Box<str>>,
    pub(in crate::queue) logs: Option<Data>,
    pub(in crate::queue) has_run: bool,
    /// Set if the item ends with it for good.
    pub(in crate::queue) end: Option<JobState>,
    pub(in crate::queue) expired_lease: Option<LeaseToken>,
    /// That of its worker.
    pub(in crate::queue) version: Option<Arc<str>>,
}

impl Tag {
    /// That of a job in this state.
    const fn of_job(state: JobState, has_run: bool) -> Self {
        let result = match state {
            JobState::Dead => WorkResult::Dead,
            JobState::Cancelled | JobState::Purged | JobState::Superseded => WorkResult::Cancelled,
            JobState::Done | JobState::Waiting | JobState::Delayed | JobState::InFlight => WorkResult::Done,
        };
        Self { state, result, death: None, is_attempt: false, is_job: true, has_run }
    }
}

impl Record {
    fn details_mut(&mut self) -> &mut Details {
        self.details.get_or_insert_default()
    }

    fn end_with(&mut self, Ending { result, output, consumer, worked_ms, used, ended_ms, waited_ms }: Ending) {
        (self.tag.result, self.consumer) = (result, consumer);
        (self.waited_ms, self.worked_ms, self.ended_ms, self.recorded_ms) = (waited_ms, worked_ms, ended_ms, ended_ms);
        self.reason.take_if(|it| {
            result == WorkResult::Done || result == WorkResult::Cancelled && **it != *crate::types::task::WITHDRAWN
        });
        if !used.is_empty() {
            self.details_mut().used = used;
        }
        self.set_output(output);
        if let Some(body) = self.body.as_mut().filter(|_| result == WorkResult::Done) {
            body.past.checkpoint = None;
        }
    }

    fn set_output(&mut self, output: Option<Blob>) {
        self.output_bytes = output.as_ref().map_or(0, Blob::size) as u32;
        self.body.get_or_insert_default().output = output;
    }
}

impl Queues {
    /// An item with its data, as a job that has not ended.
    fn record_of(&self, item: &Item, key_values: &KeyValues, tag: Tag) -> Record {
        let ItemDetails { member, after_groups, past, failure, copy_of } =
            self.details_of(item).map(|it| *it).unwrap_or_default();
        let (content_type, trace) = if item.content_type.contains('\0') {
            let (content_type, trace) = item.content_type_and_trace();
            (content_type.into(), trace)
        } else {
            (item.content_type.clone(), item.rare.trace.clone())
        };
        let details = Details {
            progress: past.progress.clone(),
            trace,
            groups: item.group_ties(),
            member,
            after_groups,
            failure,
            copy_of,
            is_before_priorities: is_before_priorities(item.position),
            ..Details::default()
        };
        let data = item.payload.as_deref().map_or_else(|| Blob::Inline(item.data.clone()), |it| Blob::Stored(*it));
        Record {
            item: item.id,
            number: 0,
            key_values: key_values.clone(),
            tag,
            attempts: item.attempts,
            revision: item.revision,
            enqueued_ms: item.enqueued_ms,
            ended_ms: 0,
            recorded_ms: 0,
            waited_ms: 0,
            worked_ms: 0,
            consumer: None,
            reason: item.rare.reason.clone(),
            data_bytes: item.data_bytes() as u32,
            output_bytes: 0,
            options: Arc::clone(&item.options),
            content_type,
            details: (details != Details::default()).then(|| details.into()),
            body: Some(Body { data: Some(data), past, ..Body::default() }),
        }
    }

    pub(in crate::queue) fn record_of_item(&self, slot: Slot<Item>, now_ms: u64) -> Record {
        let item = self.item_row(slot);
        let state = match item.state {
            State::Waiting => JobState::Waiting,
            State::Delayed { .. } => JobState::Delayed,
            State::InFlight(_) => JobState::InFlight,
        };
        let mut record = self.record_of(item, &self.channel_row(item.channel).key_values, Tag::of_job(state, false));
        let started_ms = self.started_ms(slot).unwrap_or(now_ms);
        if state != JobState::Delayed {
            record.waited_ms = started_ms.saturating_sub(self.due_since_ms(slot));
        }
        if let State::InFlight(lease) = &item.state {
            (record.consumer, record.worked_ms) = (lease.consumer.clone(), now_ms.saturating_sub(started_ms));
            lease.version.iter().for_each(|version| record.details_mut().version = Some(Arc::clone(version)));
            lease.progress.iter().for_each(|progress| record.details_mut().progress = Some(progress.clone()));
        }
        record
    }

    pub(in crate::queue) fn record_of_dead_letter(&self, letter: &DeadLetter) -> Record {
        let DeadLetter { item, key_values, death, died_ms, waited_ms, .. } = letter;
        let last = item.rare.notes.as_ref().and_then(|notes| notes.past.failures.last());
        let tag = Tag { death: Some(*death), ..Tag::of_job(JobState::Dead, last.is_some()) };
        // Older logs did not store the time.
        let ended_ms = died_ms.or_else(|| Some(last?.ended_ms)).unwrap_or(item.enqueued_ms);
        let mut record = Record {
            ended_ms,
            recorded_ms: ended_ms,
            waited_ms: *waited_ms,
            worked_ms: last.map_or(0, |last| last.ended_ms.saturating_sub(last.started_ms)),
            consumer: last.and_then(|last| last.consumer.clone()),
            ..self.record_of(item, key_values, tag)
        };
        record.set_output(self.finished.rows().by_key(&item.id).and_then(|row| row.ending.output.clone()));
        record
    }

    pub(in crate::queue) fn record_of_finished(&self, row: &FinishedItem) -> Record {
        let FinishedItem { item, key_values, ending, .. } = row;
        let state = match ending.result {
            WorkResult::Done => JobState::Done,
            WorkResult::Cancelled => JobState::Cancelled,
            _ if self.dead_letters.slot(&item.id).is_some() => JobState::Dead,
            WorkResult::Dead | WorkResult::Failed => JobState::Purged,
        };
        let mut record = self.record_of(item, key_values, Tag::of_job(state, item.attempts > 0));
        record.end_with(ending.clone());
        record
    }

    /// An attempt has ended, or an item without one. The item is still stored. Returns the number of the record, and whether
    /// the queue keeps it.
    pub(in crate::queue) fn record_attempt(
        &mut self,
        slot: Slot<Item>,
        attempt: Attempt,
        cx: &mut Context,
    ) -> (u64, bool) {
        let Attempt { ending, progress, logs, has_run, end, expired_lease, version } = attempt;
        let item = self.item_row(slot);
        let (channel, end) =
            (self.channel_row(item.channel), end.filter(|_| !self.item_groups.keeps(item, ending.result)));
        let (queue, state) = (channel.queue, end.unwrap_or(JobState::Waiting));
        let tag = Tag { is_attempt: true, is_job: end.is_some(), ..Tag::of_job(state, has_run) };
        let mut record = self.record_of(item, &channel.key_values, tag);
        let has_failed = has_run && matches!(ending.result, WorkResult::Failed | WorkResult::Dead);
        record.end_with(ending);
        record.number = self.histories.next_number(queue);
        if progress.is_some() {
            record.details_mut().progress = progress;
        }
        if version.is_some() {
            record.details_mut().version = version;
        }
        if logs.is_some() || expired_lease.is_some() {
            let details = record.details_mut();
            (details.has_logs, details.expired_lease) = (logs.is_some(), expired_lease);
        }
        let Body { data, output, past, .. } = record.body.take().unwrap_or_default();
        let failure = past.failures.last().filter(|last| has_failed && last.ended_ms == cx.now_ms);
        let traceback = failure.and_then(|failure| failure.traceback.clone());
        let mut body = Body { output, traceback, logs: logs.map(|logs| cx.store_blob(logs)), ..Body::default() };
        // A purge is meant to get rid of the data.
        if end.is_some_and(|state| state != JobState::Purged) {
            (body.data, body.past) = (data, past);
        }
        record.body = Some(body).filter(|body| body.data.is_some() || *body != Body::default());
        self.meters.count(queue, &self.queues[queue].config, &record);
        (record.number, self.add_record(queue, record, cx))
    }

    /// A worker reports an attempt that has timed out. This is the attempt whose logs operators need most, so its record gets them,
    /// unless it is sealed by now.
    pub(in crate::queue) fn add_late_logs(
        &mut self,
        queue: Slot<QueueRow>,
        delivered: &Delivered,
        logs: Data,
        cx: &mut Context,
    ) {
        let open = self.records.stream(queue, Class::Failures).into_iter().flat_map(|stream| stream.open.iter().rev());
        let is_it =
            |record: &Record| record.details.as_ref().is_some_and(|it| it.expired_lease == Some(delivered.token));
        let mut own = open.filter(|entry| entry.item == delivered.item).map(|entry| entry.slot);
        let Some(slot) = own.find(|slot| is_it(self.records.record(*slot))) else { return };
        let mut record = Record::clone(self.records.record(slot));
        self.records.remove(Unit::Open(slot));
        let details = record.details_mut();
        (details.has_logs, details.expired_lease) = (true, None);
        record.body.get_or_insert_default().logs = Some(cx.store_blob(logs));
        self.add_record(queue, record, cx);
    }

    /// A member has left its group, and is no longer stored.
    pub(in crate::queue) fn record_member(&mut self, row: &FinishedItem, cx: &mut Context) {
        let record = Record { recorded_ms: cx.now_ms, ..self.record_of_finished(row) };
        self.add_record(row.queue, record, cx);
    }

    /// A dead letter was removed, and does not run again.
    pub(in crate::queue) fn record_dead_letter(&mut self, letter: &DeadLetter, state: JobState, cx: &mut Context) {
        // Its group can still retry it.
        if !cx.has(Feature::Records) || letter.item.membership().is_some() {
            return;
        }
        let record = self.record_of_dead_letter(letter);
        self.finished.take(letter.item.id);
        self.record_deleted(letter.queue, record, state, cx);
    }

    /// The same for the record of a dead letter.
    pub(in crate::queue) fn record_deleted(
        &mut self,
        queue: Slot<QueueRow>,
        mut record: Record,
        state: JobState,
        cx: &mut Context,
    ) {
        (record.tag.state, record.recorded_ms) = (state, cx.now_ms);
        record.details.iter_mut().for_each(|details| details.letter = None);
        // An item with a result stays among the finished items.
        record.body.take_if(|body| body.output.is_none());
        self.add_record(queue, record, cx);
    }

    /// Moves a dead letter that was removed from the memory to the records, from where it can be redriven.
    pub(in crate::queue) fn archive(&mut self, letter: DeadLetter, added_by: Option<IdentityNumber>, cx: &mut Context) {
        if bugs::is_on(Bug::EvictedDeadLetterDropped) {
            return;
        }
        let mut record = Record { recorded_ms: cx.now_ms, ..self.record_of_dead_letter(&letter) };
        let DeadLetter { queue, mut item, died, .. } = letter;
        self.finished.take(item.id);
        (item.data, item.payload) = Default::default();
        item.forget_attempts();
        record.details_mut().letter = Some(Box::new(ArchivedLetter { item, died, added_by }));
        self.add_record(queue, record, cx);
    }
}

impl Record {
    /// The reverse of [`Queues::archive`], with the identity that has added the item.
    pub(in crate::queue) fn to_dead_letter(
        &self,
        queue: Slot<QueueRow>,
        row: &QueueRow,
    ) -> Option<(DeadLetter, Option<IdentityNumber>)> {
        let ArchivedLetter { mut item, died, added_by } = self.letter()?.clone();
        let Body { data, past, .. } = self.body.clone().unwrap_or_default();
        match data {
            Some(Blob::Inline(data)) => item.data = data,
            Some(Blob::Stored(payload)) => item.payload = Some(Box::new(payload)),
            None => {}
        }
        if past != Default::default() {
            item.notes_mut().past = past;
        }
        let letter = DeadLetter {
            queue,
            channel: self.channel(row),
            key_values: self.key_values.clone(),
            item,
            death: self.tag.death?,
            died,
            died_ms: Some(self.ended_ms),
            waited_ms: self.waited_ms,
            is_pinned: false,
        };
        Some((letter, added_by))
    }

    /// The id of its item's channel.
    pub(in crate::queue) fn channel(&self, queue: &QueueRow) -> Id {
        Id::derive(Kind::Channel, Some(queue.id), self.key_values.as_bytes())
    }
}
