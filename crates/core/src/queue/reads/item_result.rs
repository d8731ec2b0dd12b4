//! How the work on an item has ended, for the producer that added it.
//!
//! ```text
//!  waiting, delayed, in flight ──► the read waits for a change
//!  a member of a group         ──► its row
//!  a dead letter               ──► its last entry in the history; if that is forgotten, only why it is dead
//!  anything else               ──► its record, or else its last entry in the history
//! ```

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues, Revision};
use willow_query::Filter;

use super::{
    records::{lookup::RecordLookup, scan::Subject, views::Viewer},
    view::item_view,
};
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
    route: ReadRoute::Record(it.item),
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
    type Progress = RecordLookup;

    fn answer(&self, progress: &mut RecordLookup, queues: &Queues, lookup: Lookup<'_>) -> Answered<ItemResult> {
        let queue = queues.queue_to_read(&self.queue)?;
        let is_visible = |key_values: &KeyValues| self.within.matches(&|key: &str| key_values.get(key));
        if let Some(slot) = queues.item_slot(queue, self.item) {
            *progress = RecordLookup::default();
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
            let reason = row.item.rare.reason.clone().filter(|_| result == WorkResult::Dead);
            return Ok(Step::Done(ItemResult::Ended { result, output, reason, revision: row.item.revision, payload }));
        }
        let entry = queues.histories.entry_of(queue, self.item).filter(|entry| is_visible(&entry.key_values));
        if let Some(DeadLetter { item, key_values, .. }) =
            queues.dead_letters.by_key(&self.item).filter(|it| it.queue == queue)
        {
            if !is_visible(key_values) {
                return Err(Error::NoSuchItem.into());
            }
            let (reason, revision) = (item.rare.reason.clone(), item.revision);
            let dead = ItemResult::Ended { result: WorkResult::Dead, output: None, reason, revision, payload: None };
            return Ok(Step::Done(entry.map_or(dead, ItemResult::from)));
        }
        progress.one(queues, (queue, Subject::Jobs), (self.item, &self.within), lookup)?.and_then(|record| {
            let Some(record) = record else { return Ok(entry.ok_or(Error::NoSuchItem)?.into()) };
            let blob = Viewer { queues, queue, now_ms: lookup.now_ms }.output(&record);
            let (output, payload) =
                (blob.as_ref().and_then(Blob::data).cloned(), blob.as_ref().and_then(Blob::payload));
            let (result, reason) = (record.tag.result, record.reason.clone());
            Ok(ItemResult::Ended { result, output, reason, revision: record.revision, payload })
        })
    }
}
