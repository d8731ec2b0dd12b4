//! Notes the end of an attempt or of an item everywhere: in the history, the activity, the finished items and the records.

use willow_model::{
    Revision,
    words::{JobState, WorkResult},
};

use super::{EndedDelivery, HistoryEntry, Minute, add, dropped_output};
use crate::{
    Context, Feature,
    limiter::Costs,
    limits,
    payload::Blob,
    queue::{
        Queues,
        state::{
            finished_items::Ending,
            records::write::Attempt,
            rows::{Item, State},
        },
    },
    table::Slot,
};

/// Readers of the history see this at once, and readers of the result only after its record has lost it.
pub(in crate::queue) const NOT_IN_HISTORY: &str =
    "a large result is kept only until it expires (keep_results_ms) or is evicted (max_bytes)";

impl HistoryEntry {
    /// Stores the output for the finished item. The entry shares it, unless it would push many others out of the history.
    fn ending(&mut self, cx: &mut Context) -> Ending {
        let output = self.output.take().map(|output| cx.store_blob(output));
        match &output {
            Some(large) if large.size() > limits::HISTORY_OUTPUT_BYTES => {
                self.output = Some(dropped_output(NOT_IN_HISTORY));
            }
            Some(Blob::Inline(data)) => self.output = Some(data.clone()),
            Some(Blob::Stored(payload)) => self.payload = Some(Box::new(*payload)),
            None => {}
        }
        let Self { result, worked_ms, ended_ms, .. } = *self;
        let waited_ms = if cx.has(Feature::Records) { self.waited_ms } else { 0 };
        Ending {
            result,
            output,
            consumer: self.consumer.clone(),
            worked_ms,
            used: self.used.clone(),
            ended_ms,
            waited_ms,
        }
    }

    fn count_in(&self, minute: &mut Minute) {
        match self.result {
            WorkResult::Done => {
                add(&mut minute.done);
                minute.worked_ms = minute.worked_ms.saturating_add(self.worked_ms);
            }
            WorkResult::Failed => add(&mut minute.failed),
            WorkResult::Dead => add(&mut minute.dead),
            WorkResult::Cancelled => add(&mut minute.cancelled),
        }
    }
}

impl Queues {
    /// The work on an item has ended in this way. The item is still stored. Returns how long it had waited, in ms.
    pub(in crate::queue) fn remember_work(
        &mut self,
        slot: Slot<Item>,
        mut delivery: EndedDelivery,
        result: WorkResult,
        cx: &mut Context,
    ) -> u64 {
        if !cx.has(Feature::QueueHistory) {
            return 0;
        }
        self.end_dependency(self.item_row(slot).id, result, cx);
        let queue = self.channel_row(self.item_row(slot).channel).queue;
        let (logs, has_run, expired_lease) = (delivery.logs.take(), !delivery.is_unworked, delivery.expired_lease);
        let version = delivery.version.take();
        let is_finished = !delivery.runs_again && result != WorkResult::Failed;
        let end = delivery.end.or(match result {
            WorkResult::Done if is_finished => Some(JobState::Done),
            WorkResult::Cancelled => Some(JobState::Cancelled),
            WorkResult::Done | WorkResult::Failed | WorkResult::Dead => None,
        });
        let mut entry = self.entry_of(slot, delivery, result, cx);
        self.histories.count(queue, cx, |minute| entry.count_in(minute));
        let is_kept = is_finished && self.is_kept(self.item_row(slot), result, entry.output.is_some(), cx);
        if cx.has(Feature::Records) {
            // If nothing else keeps a large result, the entry does.
            let keeps_results = self.queue_row(queue).config.keep_results_ms.is_some_and(|ms| ms > 0);
            let whole = entry.output.clone().filter(|it| !keeps_results && it.len() > limits::HISTORY_OUTPUT_BYTES);
            let ending = entry.ending(cx);
            let kept = is_kept.then(|| ending.clone());
            let attempt =
                Attempt { ending, progress: entry.progress.clone(), logs, has_run, end, expired_lease, version };
            (entry.number, entry.is_recorded) = self.record_attempt(slot, attempt, cx);
            entry.output = whole.filter(|_| !is_kept).or(entry.output);
            kept.into_iter().for_each(|ending| self.keep_finished(slot, ending, cx));
        } else if is_kept {
            let ending = entry.ending(cx);
            self.keep_finished(slot, ending, cx);
        }
        let waited_ms = entry.waited_ms;
        self.histories.append(queue, entry, cx);
        waited_ms
    }

    fn entry_of(&self, slot: Slot<Item>, delivery: EndedDelivery, result: WorkResult, cx: &Context) -> HistoryEntry {
        let item = self.item_row(slot);
        let EndedDelivery { consumer, due_ms, started_ms, output, progress, used, .. } = delivery;
        let has_failed = matches!(result, WorkResult::Failed | WorkResult::Dead);
        let has_options = cx.has(Feature::HistoryDetails);
        HistoryEntry {
            number: 0,
            item: item.id,
            key_values: self.channel_row(item.channel).key_values.clone(),
            result,
            reason: item.rare.reason.clone().filter(|_| has_failed),
            consumer,
            attempt: item.attempts,
            waited_ms: started_ms.saturating_sub(due_ms),
            worked_ms: cx.now_ms.saturating_sub(started_ms),
            ended_ms: cx.now_ms,
            output,
            revision: if cx.has(Feature::ItemResults) { item.revision } else { Revision(0) },
            progress: progress.filter(|_| cx.has(Feature::HistoryDetails)),
            priority: if has_options { item.priority() } else { 0 },
            weight: if has_options { item.options.weight } else { 0 },
            runs_alone: has_options && item.runs_alone(),
            enqueued_ms: cx.has(Feature::HistoryEnqueueTimes).then_some(item.enqueued_ms),
            payload: None,
            costs: item.options.costs.clone(),
            groups: item.group_ties().filter(|_| cx.has(Feature::PausesAndGroupsInHistory)),
            used,
            is_recorded: false,
        }
    }

    /// An item is cancelled, purged or superseded while no worker is processing it. It is still stored.
    pub(in crate::queue) fn remember_cancelled(&mut self, slot: Slot<Item>, end: JobState, cx: &mut Context) {
        self.remember_unworked(slot, WorkResult::Cancelled, Some(end), cx);
    }

    /// An item that no worker has is cancelled, without an entry in the part of the history that is in memory. It is still stored.
    pub(in crate::queue) fn note_cancelled(&mut self, slot: Slot<Item>, end: JobState, cx: &mut Context) {
        let (result, queue) = (WorkResult::Cancelled, self.channel_row(self.item_row(slot).channel).queue);
        self.end_dependency(self.item_row(slot).id, result, cx);
        self.histories.count_cancelled(queue, cx);
        let waited_ms =
            if cx.has(Feature::Records) { cx.now_ms.saturating_sub(self.waiting_since_ms(slot, cx)) } else { 0 };
        let ending = Ending {
            result,
            output: None,
            consumer: None,
            worked_ms: 0,
            used: Costs::NONE,
            ended_ms: cx.now_ms,
            waited_ms,
        };
        if cx.has(Feature::Records) {
            let attempt = Attempt {
                ending: ending.clone(),
                progress: None,
                logs: None,
                has_run: false,
                end: Some(end),
                expired_lease: None,
                version: None,
            };
            self.record_attempt(slot, attempt, cx);
        }
        if self.item_groups.keeps(self.item_row(slot), result) {
            self.keep_finished(slot, ending, cx);
        }
    }

    /// An item has ended while no worker is processing it. It is still stored. Returns how long it had waited, in ms.
    pub(in crate::queue) fn remember_unworked(
        &mut self,
        slot: Slot<Item>,
        result: WorkResult,
        end: Option<JobState>,
        cx: &mut Context,
    ) -> u64 {
        let (due_ms, started_ms) = (self.waiting_since_ms(slot, cx), cx.now_ms);
        let delivery = EndedDelivery { due_ms, started_ms, is_unworked: true, end, ..EndedDelivery::default() };
        self.remember_work(slot, delivery, result, cx)
    }

    fn waiting_since_ms(&self, slot: Slot<Item>, cx: &Context) -> u64 {
        if matches!(self.item_row(slot).state, State::Waiting) { self.due_since_ms(slot) } else { cx.now_ms }
    }
}
