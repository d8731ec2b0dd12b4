//! What a bulk operation would affect among the archived dead letters, and how far a running one is.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use willow_model::Id;
use willow_query::Query;

use super::{
    fields::is_selected,
    records::{
        loader::{Loader, Parts},
        pruning::may_have_dead_letter,
    },
};
use crate::{
    Refusal,
    answer::{Answer, Answered, Lookup, Step},
    ids::Selector,
    queue::{
        BulkProgress, Error, Queues,
        state::records::{
            reader::Reader,
            record::{Class, Record},
            segment::Segment,
        },
    },
};

/// Reads the progress of a bulk operation. `None` if the queue does not know it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetBulkOperation {
    /// The queue.
    pub queue: Selector,
    /// The id that its command had.
    pub operation: Id,
}

declare_read! {
    GetBulkOperation as it;
    since: Feature::Records.since(),
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Sum(None, |sum, part| *sum = sum.iter().copied().chain(part).reduce(BulkProgress::plus)),
}

impl Answer for GetBulkOperation {
    type Input<'a> = &'a Queues;
    type Reply = Option<BulkProgress>;
    type Progress = ();

    fn answer(&self, (): &mut (), queues: &Queues, _: Lookup<'_>) -> Answered<Self::Reply> {
        Ok(Step::Done(queues.queue_row(queues.queue_to_read(&self.queue)?).operation(self.operation)))
    }
}

/// Counts the archived dead letters that a redrive or a purge would take. Like them, it skips those of lost segments.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountArchivedLetters {
    /// The queue.
    pub queue: Selector,
    /// Conditions, with the fields of dead letters.
    pub query: Query,
    /// Whether it is for a redrive. Only a purge of everything takes dead letters without reading them.
    #[serde(rename = "+21 redrives")]
    pub redrives: bool,
}

declare_read! {
    CountArchivedLetters as it;
    since: Feature::Records.since(),
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Sum(Some(&it.query), |sum, part| *sum += part),
}

/// The progress of [`CountArchivedLetters`].
#[derive(Debug, Default)]
pub struct ArchiveCount {
    /// `None` before the first step.
    segments: Option<Vec<Arc<Segment>>>,
    records: Vec<Arc<Record>>,
    loader: Loader,
    count: u64,
}

impl Answer for CountArchivedLetters {
    type Input<'a> = &'a Queues;
    type Reply = u64;
    type Progress = ArchiveCount;

    fn answer(&self, progress: &mut ArchiveCount, queues: &Queues, lookup: Lookup<'_>) -> Answered<u64> {
        let (queue, ArchiveCount { segments, records, loader, count }) = (queues.queue_to_read(&self.queue)?, progress);
        if !self.redrives && self.query.conditions() == Query::default() {
            return Ok(Step::Done(queues.records.counts(queue).archived_dead_letters));
        }
        let segments = segments.get_or_insert_with(|| {
            let stream = queues.records.stream(queue, Class::DeadLetters).into_iter();
            records.extend(stream.clone().flat_map(|it| &it.open).map(|it| Arc::clone(queues.records.record(it.slot))));
            stream.flat_map(|it| it.segments.values()).map(|slot| Arc::clone(queues.records.segment(*slot))).collect()
        });
        match loader.receive(queues, queue, lookup) {
            // It asks for one segment at a time, so no other one is left out.
            Err(Refusal::Queue(Error::RecordsLost { .. })) => {}
            received => received?,
        }
        if let Some((segment, parts)) = loader.loaded.pop_front() {
            records.extend(Reader::new(&segment, &parts).records().map(Arc::new));
        }
        for _ in 0..lookup.rows.div_ceil(8 + self.query.filter.rows_per_test()) {
            if let Some(record) = records.pop() {
                let letter = record.to_dead_letter(queue, queues.queue_row(queue));
                *count += u64::from(letter.is_some_and(|(letter, _)| is_selected(&self.query, &letter, lookup.now_ms)));
                continue;
            }
            let Some(segment) = segments.pop() else { return Ok(Step::Done(*count)) };
            if may_have_dead_letter(&segment, &self.query) {
                loader.ask(segment, Parts::Bodies);
                break;
            }
        }
        Ok(loader.step())
    }
}
