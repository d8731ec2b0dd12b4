//! How the work on an item has ended, for the producer that added it.
//!
//! ```text
//!  waiting, delayed, in flight ──► the read waits for a change
//!  finished, and kept          ──► its row
//!  gone                        ──► the last entry of the item in the history
//!  dead letter                 ──► the same; if the history has forgotten it, only why it is dead
//! ```

use std::ops::ControlFlow;

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues, Revision};
use willow_query::{Filter, Query};

use super::{query_history::read_history, view::item_view};
use crate::{
    answer::{Answer, Answered, Lookup, Step},
    limiter::Selector,
    queue::{Error, HistoryEntry, ItemState, Queues, WorkResult, state::rows::DeadLetter},
    types::{
        item::Data,
        payload::{Blob, HasPayload, PayloadRef},
    },
};

/// Asks how the work on an item has ended, and waits for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetItemResult {
    /// The queue.
    pub queue: Selector,
    /// The item.
    pub item: Id,
    /// How long to wait, in ms.
    pub wait_ms: u64,
    /// Only if the key values of its channel pass this.
    pub within: Filter,
}

declare_read! {
    GetItemResult as it;
    since: LogVersion::FIRST,
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Id(it.item),
}

/// How the work on an item has ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ItemResult {
    /// It has not ended yet.
    Unfinished {
        /// Its state.
        state: ItemState,
        /// How far the work is.
        progress: Option<Box<str>>,
    },
    /// It has ended.
    Ended {
        /// How.
        result: WorkResult,
        /// What the work has returned.
        output: Option<Data>,
        /// Why it failed.
        reason: Option<Box<str>>,
        /// The revision of the data. It is larger than that of the producer that added the item if newer data has replaced it.
        revision: Revision,
        /// What the work has returned, if that is in the payload store. Then `output` is `None`.
        #[serde(rename = "+13 payload")]
        payload: Option<PayloadRef>,
    },
}

impl HasPayload for ItemResult {
    fn payload(&self) -> Option<PayloadRef> {
        if let Self::Ended { payload, .. } = self { *payload } else { None }
    }

    fn set_loaded(&mut self, data: Data) {
        if let Self::Ended { output, payload, .. } = self {
            (*output, *payload) = (Some(data), None);
        }
    }
}

impl From<&HistoryEntry> for ItemResult {
    fn from(entry: &HistoryEntry) -> Self {
        let HistoryEntry { result, output, reason, revision, .. } = entry;
        let (output, reason, payload) = (output.clone(), reason.clone(), entry.payload());
        Self::Ended { result: *result, output, reason, revision: *revision, payload }
    }
}

impl Answer for GetItemResult {
    type Input<'a> = &'a Queues;
    type Reply = ItemResult;
    /// Only entries with smaller numbers are still to be read.
    type Progress = Option<u64>;

    fn answer(&self, before: &mut Option<u64>, queues: &Queues, lookup: Lookup<'_>) -> Answered<ItemResult> {
        let queue = queues.queue_to_read(&self.queue)?;
        let is_visible = |key_values: &KeyValues| self.within.matches(&|key: &str| key_values.get(key));
        if let Some(slot) = queues.item_slot(queue, self.item) {
            *before = None;
            if !is_visible(&queues.channel_row(queues.item_row(slot).channel).key_values) {
                return Err(Error::NoSuchItem.into());
            }
            if self.wait_ms > 0 && !lookup.waits_no_longer {
                return Ok(Step::Wait { ms: self.wait_ms });
            }
            let view = item_view(queues, slot, lookup.now_ms);
            return Ok(Step::Done(ItemResult::Unfinished { state: view.state, progress: view.progress }));
        }
        if let Some(row) =
            queues.finished.rows().by_key(&self.item).filter(|row| row.queue == queue && is_visible(&row.key_values))
        {
            let (result, blob) = (row.ending.result, row.ending.output.as_ref());
            let (output, payload) = (blob.and_then(Blob::data).cloned(), blob.and_then(Blob::payload));
            let reason = row.item.reason.clone().filter(|_| result == WorkResult::Dead);
            return Ok(Step::Done(ItemResult::Ended { result, output, reason, revision: row.item.revision, payload }));
        }
        let mut dead = None;
        if let Some(slot) = queues.dead_letters.slot(&self.item).filter(|slot| queues.dead_letter(*slot).queue == queue)
        {
            let DeadLetter { item, key_values, .. } = queues.dead_letter(slot);
            if !is_visible(key_values) {
                return Err(Error::NoSuchItem.into());
            }
            let (reason, revision) = (item.reason.clone(), item.revision);
            dead = Some(ItemResult::Ended { result: WorkResult::Dead, output: None, reason, revision, payload: None });
        }
        // The newest entries come first, so the last attempt is found, and soon if it has just ended.
        let query = Query { ids: Some(vec![self.item]), ..Query::of(self.within.clone()) };
        let mut found = None;
        let is_complete = read_history(
            queues.state(queue),
            &queues.histories,
            queue,
            &query,
            before,
            lookup.rows,
            |entry, is_match| {
                if is_match {
                    found = Some(entry.into());
                    return ControlFlow::Break(());
                }
                ControlFlow::Continue(())
            },
        );
        match found {
            Some(found) => Ok(Step::Done(found)),
            None if is_complete => Ok(Step::Done(dead.ok_or(Error::NoSuchItem)?)),
            None => Ok(Step::Continue),
        }
    }
}
