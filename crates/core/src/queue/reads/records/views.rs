//! Shows records in the forms that the reads of jobs, finished items and the history have.

use std::sync::Arc;

use willow_model::words::JobState;

use crate::{
    limits,
    payload::{Blob, HasPayload},
    queue::{
        Ending, HistoryEntry, ItemDetails, ItemOptions, ItemState, ItemView, Queues,
        state::{
            history::{NOT_IN_HISTORY, dropped_output},
            records::{
                record::{Body, Details, Record, Tag},
                retention::Retention,
            },
            rows::QueueRow,
        },
    },
    table::Slot,
};

const OUTPUT_GONE: &str = "the result has expired (keep_results_ms), or was evicted (max_bytes or max_record_bytes)";

/// Shows the records of a queue at a time.
#[derive(Clone, Copy, Debug)]
pub(in crate::queue) struct Viewer<'a> {
    pub(in crate::queue) queues: &'a Queues,
    pub(in crate::queue) queue: Slot<QueueRow>,
    pub(in crate::queue) now_ms: u64,
}

impl Viewer<'_> {
    /// A segment keeps its bodies until the newest one expires, but readers see each only for its own time.
    pub(in crate::queue) fn body<'r>(&self, record: &'r Record) -> Option<&'r Body> {
        let (class, retention) = (record.class(), Retention::of(&self.queues.queue_row(self.queue).config));
        let is_in_memory = record.ended_ms == 0 || self.queues.finished.rows().slot(&record.item).is_some();
        let has_expired = record.recorded_ms.saturating_add(retention.of_bodies(class)) <= self.now_ms;
        record.body.as_ref().filter(|_| !class.is_success() || !has_expired || is_in_memory)
    }

    /// The result, or else why it is missing. The history in memory may still have it.
    pub(in crate::queue) fn output(&self, record: &Record) -> Option<Blob> {
        let in_history = || {
            let entry = self.queues.histories.entry(self.queue, record.number).filter(|it| it.item == record.item)?;
            entry.output.clone().map(Blob::Inline).or_else(|| entry.payload().map(Blob::Stored))
        };
        let kept = self.body(record).and_then(|body| body.output.clone());
        (record.output_bytes > 0)
            .then(|| kept.or_else(in_history).unwrap_or_else(|| Blob::Inline(dropped_output(OUTPUT_GONE))))
    }

    pub(in crate::queue) fn ending(&self, record: &Record, with_data: bool) -> Ending {
        Ending {
            result: record.tag.result,
            output: with_data.then(|| self.output(record)).flatten(),
            consumer: record.consumer.clone(),
            worked_ms: record.worked_ms,
            used: record.details.as_ref().map(|details| details.used.clone()).unwrap_or_default(),
            ended_ms: record.ended_ms,
            waited_ms: record.waited_ms,
        }
    }

    /// The item as it was at `at_ms`.
    pub(in crate::queue) fn item(&self, record: &Record, at_ms: u64, with_data: bool) -> ItemView {
        let Details { progress, trace, member, after_groups, version, failure, copy_of, .. } =
            record.details.as_deref().cloned().unwrap_or_default();
        let Body { data, mut past, .. } = self.body(record).cloned().unwrap_or_default();
        past.progress.clone_from(&progress);
        let details = ItemDetails { member, after_groups, past, failure, copy_of };
        let view = ItemView {
            version,
            id: record.item,
            channel: record.channel(self.queues.queue_row(self.queue)),
            key_values: record.key_values.clone(),
            state: match record.tag.state {
                JobState::Delayed => ItemState::Delayed,
                JobState::InFlight => ItemState::InFlight,
                JobState::Dead => ItemState::Dead,
                _ => ItemState::Waiting,
            },
            data: data.as_ref().and_then(Blob::data).cloned(),
            payload: data.as_ref().and_then(Blob::payload),
            data_bytes: record.data_bytes.into(),
            content_type: (*record.content_type).into(),
            revision: record.revision,
            attempts: record.attempts,
            options: (*record.options).clone(),
            age_ms: at_ms.saturating_sub(record.enqueued_ms),
            due_in_ms: None,
            expires_in_ms: None,
            lease_expires_in_ms: None,
            consumer: record.consumer.clone(),
            reason: record.reason.clone(),
            death: record.tag.death,
            trace,
            progress,
            after: Vec::new(),
            ignores_failures: false,
            waited_ms: (record.tag.state != JobState::Delayed).then_some(record.waited_ms),
            worked_ms: (record.tag.has_run || record.tag.state == JobState::InFlight).then_some(record.worked_ms),
            turn: (0, 0),
            is_in_front: false,
            details: (details != ItemDetails::default()).then(|| details.into()),
        };
        view.only_with(with_data)
    }

    pub(in crate::queue) fn entry(&self, record: &Record) -> HistoryEntry {
        let in_memory = self.queues.histories.entry(self.queue, record.number);
        let is_same =
            |it: &&HistoryEntry| (it.item, it.ended_ms, it.attempt) == (record.item, record.ended_ms, record.attempts);
        if let Some(entry) = in_memory.filter(is_same) {
            return entry.clone();
        }
        let Details { progress, used, groups, is_before_priorities, .. } =
            record.details.as_deref().cloned().unwrap_or_default();
        let is_large = record.output_bytes as usize > limits::HISTORY_OUTPUT_BYTES;
        let output = if is_large { Some(Blob::Inline(dropped_output(NOT_IN_HISTORY))) } else { self.output(record) };
        let options = &record.options;
        HistoryEntry {
            number: record.number,
            item: record.item,
            key_values: record.key_values.clone(),
            result: record.tag.result,
            reason: record.reason.clone(),
            consumer: record.consumer.clone(),
            attempt: record.attempts,
            waited_ms: record.waited_ms,
            worked_ms: record.worked_ms,
            ended_ms: record.ended_ms,
            output: output.as_ref().and_then(Blob::data).cloned(),
            payload: output.as_ref().and_then(Blob::payload).map(Box::new),
            revision: record.revision,
            progress,
            priority: if is_before_priorities { i32::MAX } else { options.priority },
            weight: options.weight,
            runs_alone: options.updatable || options.in_order,
            enqueued_ms: (record.enqueued_ms > 0).then_some(record.enqueued_ms),
            costs: options.costs.clone(),
            used,
            groups,
            is_recorded: true,
        }
    }
}

/// An entry of the history that has no record, as far as queries can see it. [`Viewer::entry`] shows the entry itself.
pub(super) fn record_of_entry(entry: &HistoryEntry, options: &ItemOptions) -> Record {
    let has_run = entry.consumer.is_some() || entry.worked_ms > 0;
    Record {
        item: entry.item,
        number: entry.number,
        key_values: entry.key_values.clone(),
        tag: Tag {
            state: JobState::Waiting,
            result: entry.result,
            death: None,
            is_attempt: true,
            is_job: false,
            has_run,
        },
        attempts: entry.attempt,
        revision: entry.revision,
        enqueued_ms: entry.enqueued_ms.unwrap_or(0),
        ended_ms: entry.ended_ms,
        recorded_ms: entry.ended_ms,
        waited_ms: entry.waited_ms,
        worked_ms: entry.worked_ms,
        consumer: entry.consumer.clone(),
        reason: entry.reason.clone(),
        data_bytes: 0,
        output_bytes: 0,
        options: Arc::new(ItemOptions { priority: entry.priority, weight: entry.weight, ..options.clone() }),
        content_type: Box::<str>::default().into(),
        details: None,
        body: None,
    }
}
