//! Goes through everything that a query over jobs, finished items or attempts may match, in bounded steps.
//!
//! An item that ends moves forward through the sources, so it is never missed. One that is redriven moves back, so the scan looks it
//! up by its id. The ids of the matches in memory keep either from counting twice.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use willow_model::{
    Id, Key, KeyValues, ValueRef,
    words::{JobState, WorkResult},
};
use willow_query::{Op, Query, eval::pattern_matches};

use super::{
    field::{Field, TagField},
    loader::{AT_ONCE, Loader, Parts},
    mask::mask_of,
    pruning::{decide, may_match, tags, unanimous},
    views::record_of_entry,
};
use crate::{
    answer::{Answered, Lookup, Step},
    queue::{
        HistoryEntry, Queues,
        state::{
            finished_items::FinishedItem,
            records::{
                reader::Reader,
                record::{Class, Record, Tag},
                retention::Retention,
                segment::{Name, Segment},
            },
            rows::QueueRow,
        },
    },
    table::Slot,
};

/// The cost of describing a row in memory as a record, in rows.
const DESCRIBED: usize = 4;
/// So many rows of a segment cost as much as one in a table.
const ROWS_IN_COLUMNS: usize = 4;
/// The cost of putting the key values of a row together from their columns, in rows of a segment.
const KEY_VALUES_BUILT: usize = 32;

/// What a query is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) enum Subject {
    /// Each item once, in any state.
    Jobs,
    /// The items that have succeeded or have a result, while their data is kept.
    Finished,
    /// The history.
    Attempts,
}

impl Subject {
    const fn takes(self, tag: Tag, has_output: bool) -> bool {
        match self {
            Self::Jobs => tag.is_job,
            Self::Finished => tag.is_job && (has_output || matches!(tag.result, WorkResult::Done)),
            Self::Attempts => tag.is_attempt,
        }
    }
}

/// What a scan looks for.
#[derive(Clone, Copy, Debug)]
pub(in crate::queue) struct Search<'a> {
    pub(in crate::queue) queue: Slot<QueueRow>,
    pub(in crate::queue) subject: Subject,
    /// Only its conditions count.
    pub(in crate::queue) query: &'a Query,
    /// The time to which durations refer.
    pub(in crate::queue) at_ms: u64,
}

/// Gets the matches of a scan.
pub(in crate::queue) trait Visitor {
    fn visit_record(&mut self, record: Arc<Record>, search: Search<'_>);

    /// `matches` are rows of the segment, the newest first.
    fn visit_rows(&mut self, segment: &Arc<Segment>, reader: &Reader<'_>, matches: &[usize], search: Search<'_>);

    /// What it needs of a segment besides what the query does. `None` skips the segment.
    fn parts_of(&mut self, segment: &Segment, search: Search<'_>) -> Option<Parts>;

    /// Segments with a greater rank come first.
    fn rank(&self, segment: &Segment, _: Search<'_>) -> u64 {
        segment.ended_ms().last
    }

    /// Whether it needs no more matches.
    fn is_done(&self) -> bool {
        false
    }

    /// What each match costs it, in rows of a segment.
    fn cost_of_match(&self) -> usize {
        0
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Source {
    #[default]
    Start,
    Items,
    DeadLetters,
    Finished,
    /// The entries of the history that have no record.
    Entries,
    Records,
}

/// The progress of a scan.
#[derive(Debug, Default)]
pub(in crate::queue) struct Scan {
    source: Source,
    /// The next slot of a table, the next of the query's ids, or the number of the last entry that was read.
    next: Option<u64>,
    ids: Option<BTreeSet<Id>>,
    started_ms: u64,
    /// How many of the redriven items it has looked up, or were redriven before it began.
    returned: u64,
    /// The matches that were found in memory.
    seen: BTreeSet<Id>,
    /// The records are listed in one step, so none is missed when it is sealed. The last come first.
    open: Vec<Arc<Record>>,
    segments: Vec<Arc<Segment>>,
    loader: Loader,
    /// The segments that the next request may ask for. It starts small, because a page often needs only one.
    batch: usize,
    /// The rows at the end of the first loaded segment that are done.
    rows_done: usize,
    /// The keys of the query that nothing had so far, and whether there was anything.
    unknown_keys: Vec<Key>,
    has_rows: bool,
}

impl Scan {
    /// The keys of the query that are probably misspelt.
    pub(in crate::queue) fn unknown_keys(&mut self) -> Vec<Key> {
        if self.has_rows && self.ids.is_none() { std::mem::take(&mut self.unknown_keys) } else { Vec::new() }
    }

    pub(in crate::queue) fn step(
        &mut self,
        queues: &Queues,
        search: Search<'_>,
        lookup: Lookup<'_>,
        visitor: &mut impl Visitor,
    ) -> Answered<()> {
        self.loader.receive(queues, search.queue, lookup)?;
        let retention = Retention::of(&queues.queue_row(search.queue).config);
        let Lookup { now_ms, machine_ms, rows, .. } = lookup;
        let mut pass = Pass { queues, search, retention, now_ms, machine_ms, rows, visitor };
        while !pass.visitor.is_done() {
            if pass.rows == 0 {
                return Ok(self.loader.step());
            }
            if self.has_missed_return(&pass) {
                self.read_returned(&mut pass);
            } else if self.source != Source::Records {
                self.read_memory(&mut pass);
            } else if let Some(record) = self.open.pop() {
                self.test_open(record, &mut pass);
            } else if !self.loader.loaded.is_empty() {
                self.read_loaded(&mut pass);
            } else if let Some(segment) = self.segments.pop() {
                if self.ask(segment, &mut pass) {
                    return Ok(self.loader.step());
                }
            } else if self.loader.is_asking() {
                return Ok(self.loader.step());
            } else {
                break;
            }
        }
        Ok(Step::Done(()))
    }

    /// Tests the next row in memory, or goes on to the next source.
    fn read_memory(&mut self, pass: &mut Pass<'_, impl Visitor>) {
        let (queues, Search { queue, query, .. }, now_ms) = (pass.queues, pass.search, pass.now_ms);
        let (from, ids) = (self.next.unwrap_or(0), query.ids.as_deref());
        // The position that was read, and its row if that belongs to the queue.
        macro_rules! next_of {
            ($table:expr) => {
                match ids {
                    Some(ids) => ids.get(from as usize).map(|id| (from, $table.slot(id))),
                    None => $table.next_used(from).map(|row| (row, Some(Slot::at(row as usize)))),
                }
            };
        }
        let found = match self.source {
            Source::Start | Source::Records => None,
            Source::Items => next_of!(queues.items).map(|(at, slot)| {
                let slot = slot.filter(|slot| queues.channel_row(queues.item_row(*slot).channel).queue == queue);
                (at + 1, slot.map(|slot| queues.record_of_item(slot, now_ms)))
            }),
            Source::DeadLetters => next_of!(queues.dead_letters).map(|(at, slot)| {
                let letter = slot.map(|slot| queues.dead_letter(slot)).filter(|letter| letter.queue == queue);
                (at + 1, letter.map(|letter| queues.record_of_dead_letter(letter)))
            }),
            Source::Finished => next_of!(queues.finished.rows()).map(|(at, slot)| {
                let is_own = |row: &&FinishedItem| {
                    let is_dead_letter =
                        pass.search.subject == Subject::Jobs && queues.dead_letters.slot(&row.item.id).is_some();
                    row.queue == queue && !is_dead_letter
                };
                let row = slot.and_then(|slot| queues.finished.rows().get(slot)).filter(is_own);
                (at + 1, row.map(|row| queues.record_of_finished(row)))
            }),
            Source::Entries => {
                let entry = queues.histories.entries_before(queue, self.next.unwrap_or(u64::MAX)).next();
                let defaults = &queues.queue_row(queue).config.defaults;
                // The latest history of an idle queue outlasts its records.
                let has_record = |entry: &HistoryEntry| {
                    let has_failed = matches!(entry.result, WorkResult::Failed | WorkResult::Dead);
                    let class = if has_failed { Class::Failures } else { Class::Plain };
                    entry.is_recorded && pass.is_kept(class, entry.ended_ms, entry.ended_ms)
                };
                entry.map(|entry| (entry.number, (!has_record(entry)).then(|| record_of_entry(entry, defaults))))
            }
        };
        let Some((next, record)) = found else { return self.next_source(pass) };
        self.next = Some(next);
        self.test_in_memory(record, pass);
    }

    fn has_missed_return(&self, pass: &Pass<'_, impl Visitor>) -> bool {
        pass.search.subject == Subject::Jobs
            && !matches!(self.source, Source::Start | Source::Records)
            && self.returned != pass.queues.returned.total()
    }

    /// Tests the next item that was redriven during the scan. If it is no longer in memory, it is among the records, which come last.
    fn read_returned(&mut self, pass: &mut Pass<'_, impl Visitor>) {
        let queues = pass.queues;
        let Some(id) = queues.returned.get(self.returned) else {
            // Too many were redriven between two steps.
            (self.source, self.next, self.returned) = (Source::Items, None, queues.returned.total());
            return;
        };
        self.returned += 1;
        let is_own = queues.find_anywhere(id).is_some_and(|(queue, ..)| queue == pass.search.queue);
        let item = queues.items.slot(&id).map(|slot| queues.record_of_item(slot, pass.now_ms));
        let dead = || queues.dead_letters.by_key(&id).map(|letter| queues.record_of_dead_letter(letter));
        let finished = || queues.finished.rows().by_key(&id).map(|row| queues.record_of_finished(row));
        self.test_in_memory(item.or_else(dead).or_else(finished).filter(|_| is_own), pass);
    }

    fn test_in_memory(&mut self, record: Option<Record>, pass: &mut Pass<'_, impl Visitor>) {
        pass.spend(2);
        if let Some(record) = record.filter(|record| self.matches(record, pass))
            && (pass.search.subject == Subject::Attempts || self.seen.insert(record.item))
        {
            pass.visitor.visit_record(Arc::new(record), pass.search);
        }
    }

    fn next_source(&mut self, pass: &mut Pass<'_, impl Visitor>) {
        let Search { queue, subject, query, .. } = pass.search;
        let state = pass.queues.state(queue);
        if self.source == Source::Start {
            self.ids = query.ids.as_ref().map(|ids| ids.iter().copied().collect());
            let keys = query.keys().filter(|key| matches!(Field::named(key), Field::Key(_)));
            self.unknown_keys = keys.cloned().collect::<BTreeSet<_>>().into_iter().collect();
            (self.started_ms, self.returned) = (pass.machine_ms, pass.queues.returned.total());
        }
        let (source, rows, states): (_, _, &[_]) = match (self.source, subject) {
            (Source::Start, Subject::Jobs) => {
                (Source::Items, state.index.len(), &[JobState::Waiting, JobState::Delayed, JobState::InFlight])
            }
            (Source::Items, _) => (Source::DeadLetters, state.dead_letters_by_age.len(), &[JobState::Dead]),
            (Source::DeadLetters, _) | (Source::Start, Subject::Finished) => {
                (Source::Finished, pass.queues.finished.counts(&pass.queues.queues, queue).items as usize, &[])
            }
            (Source::Start, Subject::Attempts) => (Source::Entries, 1, &[]),
            (Source::Finished | Source::Entries | Source::Records, _) => return self.list_records(pass),
        };
        let term = |key: &str, op: &Op| match Field::named(key) {
            Field::Tag(TagField::State) => {
                unanimous(states.iter().map(|state| op.matches(Some(ValueRef::String(state.as_str())))))
            }
            Field::Ago(Name::Ended) if source == Source::Items => Some(op.matches(None)),
            _ => None,
        };
        let is_excluded = rows > 0 && decide(&query.filter, &term) == Some(false);
        if is_excluded {
            self.unknown_keys.clear();
        }
        (self.source, self.next) = (source, (rows == 0 || is_excluded).then_some(u64::MAX));
    }

    fn list_records(&mut self, pass: &mut Pass<'_, impl Visitor>) {
        let (records, search) = (&pass.queues.records, pass.search);
        let streams = records.streams(search.queue);
        let only = search.query.ids.as_deref().and_then(|ids| if let [id] = ids { Some(*id) } else { None });
        let open = streams.iter().flat_map(|stream| &stream.open).filter(|it| only.is_none_or(|id| it.item == id));
        self.open = open.map(|entry| Arc::clone(records.record(entry.slot))).collect();
        self.source = Source::Records;
        // A client that waits for a result nearly always finds it here.
        if only.is_some() {
            std::mem::take(&mut self.open).into_iter().for_each(|record| self.test_open(record, pass));
        }
        if !pass.visitor.is_done() {
            let sealed = streams.iter().flat_map(|stream| stream.segments.values());
            self.segments = sealed.map(|slot| Arc::clone(records.segment(*slot))).collect();
            self.segments.sort_by_cached_key(|segment| pass.visitor.rank(segment, search));
        }
        pass.spend(self.segments.len() + self.open.len() / ROWS_IN_COLUMNS);
    }

    fn matches(&mut self, record: &Record, pass: &mut Pass<'_, impl Visitor>) -> bool {
        let Search { query, at_ms, .. } = pass.search;
        pass.spend(DESCRIBED + query.filter.rows_per_test());
        self.has_rows = true;
        self.unknown_keys.retain(|key| record.key_values.get_encoded(key).is_none());
        self.ids.as_ref().is_none_or(|ids| ids.contains(&record.item))
            && query.filter.matches(&|key: &str| Field::named(key).of(record, at_ms))
            && has_shape(query, &record.key_values)
    }

    fn test_open(&mut self, record: Arc<Record>, pass: &mut Pass<'_, impl Visitor>) {
        pass.spend(1);
        let subject = pass.search.subject;
        if subject.takes(record.tag, record.output_bytes > 0)
            && (subject != Subject::Finished || record.body.is_some())
            && pass.is_kept(record.class(), record.ended_ms, record.recorded_ms)
            && !self.seen.contains(&record.item)
            && self.matches(&record, pass)
        {
            pass.visitor.visit_record(record, pass.search);
        }
    }

    /// Whether the records of a segment may include an item that was found in memory.
    fn may_repeat(&self, segment: &Segment) -> bool {
        !self.seen.is_empty() && segment.recorded_ms().last >= self.started_ms
    }

    /// Asks for a segment, unless it can be skipped. Returns whether the request is full.
    fn ask(&mut self, segment: Arc<Segment>, pass: &mut Pass<'_, impl Visitor>) -> bool {
        let Search { subject, query, at_ms, .. } = pass.search;
        pass.spend(2 + query.filter.rows_per_test() + query.ids.as_ref().map_or(0, Vec::len) / 4);
        self.has_rows = true;
        self.unknown_keys.retain(|key| !segment.may_have_key(key.as_bytes()));
        let is_candidate = may_match(&segment, query, at_ms)
            && tags(&segment).any(|tag| subject.takes(tag, segment.class != Class::Plain))
            && (subject != Subject::Finished || segment.bodies.is_some())
            && pass.is_kept(segment.class, segment.ended_ms().last, segment.recorded_ms().last);
        let Some(parts) = is_candidate.then(|| pass.visitor.parts_of(&segment, pass.search)).flatten() else {
            return false;
        };
        let is_wide = query.ids.is_some()
            || needs_key_values(query)
            || self.may_repeat(&segment)
            || query.keys().any(|key| Field::named(key).is_wide_in(&segment));
        let is_full =
            self.loader.ask(segment, parts.max(if is_wide { Parts::Wide } else { Parts::Narrow })) > self.batch;
        if is_full {
            self.batch = (2 * self.batch + 1).min(AT_ONCE - 1);
        }
        is_full
    }

    /// Filters the next rows of the first loaded segment.
    fn read_loaded(&mut self, pass: &mut Pass<'_, impl Visitor>) {
        let Some((segment, parts)) = self.loader.loaded.front() else { return };
        let query = pass.search.query;
        let cost = 1 + query.filter.rows_per_test() + usize::from(needs_key_values(query)) * KEY_VALUES_BUILT;
        let end = segment.rows as usize - self.rows_done;
        let rows = end.saturating_sub((pass.rows * ROWS_IN_COLUMNS / cost).max(1))..end;
        let reader = Reader::new(segment, parts);
        let matches = self.matches_in(&reader, &rows, pass);
        pass.visitor.visit_rows(segment, &reader, &matches, pass.search);
        pass.spend((rows.len() * cost + matches.len() * pass.visitor.cost_of_match()).div_ceil(ROWS_IN_COLUMNS));
        self.rows_done += rows.len();
        if rows.start == 0 {
            self.loader.loaded.pop_front();
            self.rows_done = 0;
        }
    }

    fn matches_in(&self, reader: &Reader<'_>, rows: &Range<usize>, pass: &Pass<'_, impl Visitor>) -> Vec<usize> {
        let (segment, Search { subject, query, at_ms, .. }) = (reader.segment, pass.search);
        let mask = mask_of(&query.filter, reader, rows, at_ms);
        let mut matches: Vec<usize> = rows.clone().zip(mask).rev().filter_map(|(row, is)| is.then_some(row)).collect();
        if !tags(segment).all(|tag| subject.takes(tag, segment.class == Class::Results)) {
            let (tags, outputs) = (reader.numbers(Name::Tag), reader.numbers(Name::OutputBytes));
            matches.retain(|row| subject.takes(Tag::of_code(tags.get(*row)), outputs.get(*row) > 0));
        }
        if !pass.is_kept(segment.class, segment.ended_ms().first, segment.recorded_ms().first) {
            let (ended, unrecorded) = (reader.numbers(Name::Ended), reader.numbers(Name::Unrecorded));
            matches.retain(|row| {
                let ended_ms = segment.clock().time(ended.get(*row));
                pass.is_kept(segment.class, ended_ms, ended_ms.wrapping_add(unrecorded.get(*row)))
            });
        }
        if let Some(ids) = &self.ids {
            matches.retain(|row| ids.contains(&reader.id(*row)));
        }
        if self.may_repeat(segment) {
            matches.retain(|row| !self.seen.contains(&reader.id(*row)));
        }
        if needs_key_values(query) {
            matches.retain(|row| has_shape(query, &reader.key_values(*row)));
        }
        matches
    }
}

/// One step of a scan.
struct Pass<'a, V> {
    queues: &'a Queues,
    search: Search<'a>,
    retention: Retention,
    now_ms: u64,
    machine_ms: u64,
    /// The rows that it may still read.
    rows: usize,
    visitor: &'a mut V,
}

impl<V> Pass<'_, V> {
    const fn spend(&mut self, rows: usize) {
        self.rows = self.rows.saturating_sub(rows);
    }

    /// A segment stays until its newest record expires, but readers see each record only for its own time.
    fn is_kept(&self, class: Class, ended_ms: u64, recorded_ms: u64) -> bool {
        let until_ms = match self.search.subject {
            Subject::Finished => ended_ms.saturating_add(self.retention.results_ms),
            _ if class == Class::DeadLetters => u64::MAX,
            Subject::Jobs | Subject::Attempts => recorded_ms.saturating_add(self.retention.of_records(class)),
        };
        until_ms > self.now_ms
    }
}

const fn needs_key_values(query: &Query) -> bool {
    query.key_count.is_some() || query.matching.is_some()
}

fn has_shape(query: &Query, key_values: &KeyValues) -> bool {
    query.key_count.is_none_or(|count| count.contains(key_values.user_len()))
        && query.matching.as_ref().is_none_or(|probe| pattern_matches(key_values, probe))
}
