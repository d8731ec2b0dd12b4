//! Reads jobs: items in any state, whether they wait, run, are dead letters or have a record.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use willow_model::{
    Id,
    words::{JobState, WorkResult},
};
use willow_query::{Direction, Filter, Query};

use super::{
    finished_items::or_ordered_by_all,
    records::{lookup::RecordLookup, page::RecordPages, scan::Subject, views::Viewer},
    view::ItemView,
};
use crate::{
    answer::{Answer, Answered, Lookup, Step},
    ids::Selector,
    paging::{Listing, PageRead, Shown},
    payload::Blob,
    queue::{
        Ending, Error, Queues,
        state::{records::record::Record, rows::QueueRow},
    },
    table::Slot,
};

/// A job.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct JobView {
    /// Its state.
    pub state: JobState,
    /// Its item. The data is missing if it is no longer kept.
    pub item: ItemView,
    /// How it has ended. The output counts as data.
    pub ending: Option<Ending>,
    /// The length of its output.
    pub output_bytes: u64,
    /// The time since its end, in ms.
    pub ended_ago_ms: Option<u64>,
    /// Whether it is a dead letter in the records.
    pub is_archived: bool,
}

impl Shown for JobView {
    fn bytes(&self) -> usize {
        self.item.bytes() + self.ending.as_ref().and_then(|ending| ending.output.as_ref()).map_or(0, Blob::size)
    }
}

impl Viewer<'_> {
    fn job(&self, record: &Record, with_data: bool) -> JobView {
        let has_ended = record.ended_ms > 0;
        JobView {
            state: record.tag.state,
            item: self.item(record, self.now_ms, with_data),
            ending: has_ended.then(|| self.ending(record, with_data)),
            output_bytes: record.output_bytes.into(),
            ended_ago_ms: has_ended.then(|| self.now_ms.saturating_sub(record.ended_ms)),
            is_archived: record.letter().is_some(),
        }
    }
}

/// Reads a job, with its data and its result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetJob {
    /// The queue.
    pub queue: Selector,
    /// The item.
    pub item: Id,
    /// Only if its key values pass this.
    pub within: Filter,
}

declare_read! {
    GetJob as it;
    since: Feature::Records.since(),
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Record(it.item),
}

impl Answer for GetJob {
    type Input<'a> = &'a Queues;
    type Reply = JobView;
    type Progress = RecordLookup;

    fn answer(&self, progress: &mut RecordLookup, queues: &Queues, lookup: Lookup<'_>) -> Answered<JobView> {
        let queue = queues.queue_to_read(&self.queue)?;
        let viewer = Viewer { queues, queue, now_ms: lookup.now_ms };
        let step = progress.one(queues, (queue, Subject::Jobs), (self.item, &self.within), lookup)?;
        step.and_then(|record| Ok(viewer.job(&*record.ok_or(Error::NoSuchItem)?, true)))
    }
}

/// Reads a page of a queue's jobs. Without another order, those that were enqueued last come first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryJobs {
    /// The queue.
    pub queue: Selector,
    /// The query. Its ids are those of items.
    pub query: Query,
    /// Whether to include data, results and tracebacks.
    pub with_data: bool,
}

declare_read! {
    QueryJobs as it;
    since: Feature::Records.since(),
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Page,
}

impl QueryJobs {
    /// The query, with the default order if it has none.
    #[must_use]
    pub fn ordered(&self) -> Cow<'_, Query> {
        or_ordered_by_all(&self.query, &[("age_ms", Direction::Asc), ("revision", Direction::Desc)])
    }
}

impl Answer for QueryJobs {
    type Input<'a> = &'a Queues;
    type Reply = Listing<JobView>;
    type Progress = PageRead<JobView>;

    fn answer(&self, page: &mut Self::Progress, queues: &Queues, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let queue = queues.queue_to_read(&self.queue)?;
        let view = |record: &Record| Viewer { queues, queue, now_ms: lookup.now_ms }.job(record, self.with_data);
        let pages = RecordPages { queues, queue, subject: Subject::Jobs, with_bodies: self.with_data, view };
        pages.read(&self.ordered(), page, lookup)
    }
}

/// Reads the logs and the tracebacks of the latest attempts of an item.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetJobLogs {
    /// The queue.
    pub queue: Selector,
    /// The item.
    pub item: Id,
    /// Only if its key values pass this.
    pub within: Filter,
}

declare_read! {
    GetJobLogs as it;
    since: Feature::Records.since(),
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Sum(None, |sum, part| {
        sum.extend(part);
        sum.sort_by_key(|attempt| std::cmp::Reverse(attempt.ended_ago_ms));
        sum.drain(..sum.len().saturating_sub(crate::limits::LOGGED_ATTEMPTS));
    }),
}

/// An attempt that has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptLog {
    /// Its number. Numbers start again after a redrive.
    pub attempt: u32,
    /// How it ended.
    pub result: WorkResult,
    /// The name of its worker.
    pub consumer: Option<Box<str>>,
    /// Why it failed.
    pub reason: Option<Box<str>>,
    /// The time since its end, in ms.
    pub ended_ago_ms: u64,
    /// How long it took, in ms.
    pub worked_ms: u64,
    /// Text.
    pub traceback: Option<Blob>,
    /// Text.
    pub logs: Option<Blob>,
    /// Whether it had logs that are no longer kept.
    pub has_lost_logs: bool,
    /// The version of its worker.
    #[serde(rename = "+21 version")]
    pub version: Option<std::sync::Arc<str>>,
}

impl Answer for GetJobLogs {
    type Input<'a> = &'a Queues;
    /// Oldest first.
    type Reply = Vec<AttemptLog>;
    type Progress = RecordLookup;

    fn answer(&self, progress: &mut RecordLookup, queues: &Queues, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let queue = queues.queue_to_read(&self.queue)?;
        let viewer = Viewer { queues, queue, now_ms: lookup.now_ms };
        let attempt = |record: &Record| AttemptLog {
            attempt: record.attempts,
            result: record.tag.result,
            consumer: record.consumer.clone(),
            reason: record.reason.clone(),
            ended_ago_ms: lookup.now_ms.saturating_sub(record.ended_ms),
            worked_ms: record.worked_ms,
            traceback: viewer.body(record).and_then(|body| body.traceback.clone()),
            logs: viewer.body(record).and_then(|body| body.logs.clone()),
            has_lost_logs: viewer.body(record).is_none() && record.details.as_ref().is_some_and(|it| it.has_logs),
            version: record.details.as_ref().and_then(|it| it.version.clone()),
        };
        let step = progress.step(queues, (queue, Subject::Attempts), (&[self.item], &self.within), lookup)?;
        Ok(step.map(|records| records.iter().filter(|it| it.tag.has_run).map(|it| attempt(it)).collect()))
    }
}

/// Asks which of some items have ended, in whichever queue of the space, and whether each has succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindEndedItems {
    /// The items, without duplicates.
    pub items: Vec<Id>,
    /// Only those that these grants cover. `None` is all.
    #[serde(rename = "+23 within")]
    pub within: Option<crate::access::Reach>,
}

declare_read! {
    FindEndedItems as it;
    since: Feature::Records.since(),
    queue: None,
    with_isolated: false,
    route: ReadRoute::Sum(None, |sum, part| sum.extend(part)),
}

/// The progress of [`FindEndedItems`].
#[derive(Debug, Default)]
pub struct EndedSearch {
    queue: Slot<QueueRow>,
    lookup: RecordLookup,
    found: Vec<(Id, bool)>,
}

impl Answer for FindEndedItems {
    type Input<'a> = &'a Queues;
    type Reply = Vec<(Id, bool)>;
    type Progress = EndedSearch;

    fn answer(&self, search: &mut EndedSearch, queues: &Queues, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let next = queues.records.queues().find(|queue| *queue >= search.queue);
        let Some(queue) = next.filter(|_| search.found.len() < self.items.len()) else {
            return Ok(Step::Done(std::mem::take(&mut search.found)));
        };
        if std::mem::replace(&mut search.queue, queue) != queue {
            search.lookup = RecordLookup::default();
        }
        let step = search.lookup.step(queues, (queue, Subject::Jobs), (&self.items, &Filter::all()), lookup)?;
        let records = match step.done() {
            Ok(records) => records,
            Err(step) => return Ok(step),
        };
        let is_shown =
            |keys| self.within.as_ref().is_none_or(|it| it.contains(Some(&queues.queue_row(queue).name), keys));
        let ended = records.iter().filter(|record| record.ended_ms > 0 && is_shown(&record.key_values));
        search.found.extend(ended.map(|record| (record.item, record.tag.state == JobState::Done)));
        (search.queue, search.lookup) = (queue.next(), RecordLookup::default());
        Ok(Step::Continue)
    }
}
