//! Finds and counts entries in the history of a queue.
//!
//! There is no index, because it would cost more than the history itself. A read goes through the entries from the newest to the
//! oldest, in steps. What is added meanwhile is not shown.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use serde::{Deserialize, Serialize};
use willow_model::{Id, Key, Value, ValueRef, fields};
use willow_query::{Count, Missing, PageTokens, Pick, Position, Query, eval::pattern_matches};

use crate::{
    Refusal,
    answer::{Answer, Answered, Lookup, Step},
    ids::Selector,
    limits,
    paging::{Listing, Positions, Shown, draw::Draw, first_positions::position_of, scope},
    queue::{
        Error, HistoryEntry, QueueState, Queues,
        state::{history::Histories, rows::QueueRow},
        validate,
    },
    table::Slot,
};

/// The cost of reading an entry, in rows, besides the conditions of the query.
const ENTRY_ROWS: usize = 3;
const NO_ROUND_ROBIN: &str =
    "the entries of a history record finished work, and take no turns; use pages, or pick at random";

/// Reads a page of a queue's history. Without another order, the newest entries come first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryHistory {
    /// The queue.
    pub queue: Selector,
    /// The query. Its ids are those of items.
    pub query: Query,
}

declare_read! {
    QueryHistory as it;
    since: LogVersion::FIRST,
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Page,
}

/// An entry of a history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HistoryView {
    /// The entry.
    pub entry: HistoryEntry,
    /// When the work ended, in ms before now.
    pub ended_ago_ms: u64,
}

impl Shown for HistoryView {
    fn bytes(&self) -> usize {
        self.entry.key_values.as_bytes().len()
    }
}

/// Counts the entries of a queue's history by the values of some keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountHistory {
    /// The queue.
    pub queue: Selector,
    /// Which entries to count. `limit` is the most groups in the reply.
    pub query: Query,
    /// 1 to [`limits::HISTORY_GROUP_KEYS`] keys.
    pub group_by: Vec<Key>,
}

declare_read! {
    CountHistory as it;
    since: LogVersion::FIRST,
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Custom,
}

/// The numbers of entries.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct HistoryCounts {
    /// The largest groups, in the order of their size.
    pub groups: Vec<HistoryGroup>,
    /// The entries of all other groups.
    pub others: u64,
}

/// Entries that have the same values.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HistoryGroup {
    /// The value of each key. `None` if the entries do not have the key.
    pub values: Vec<Option<Value>>,
    /// Their number.
    pub count: u64,
    /// How long the work took together, in ms.
    pub worked_ms: u64,
}

/// The progress of [`QueryHistory`].
#[derive(Debug, Default)]
pub struct HistorySearch {
    /// Only entries with smaller numbers are still to be read.
    before: Option<u64>,
    /// Where the last page ended.
    after: Option<Position>,
    found: Vec<(Position, HistoryEntry)>,
    count: u64,
    /// Set if entries are picked at random.
    draw: Option<Draw>,
    /// Keys of the query that no entry had so far. `None` before the first step.
    unknown_keys: Option<Vec<Key>>,
    /// Set if the page will be merged with those of other partitions.
    pub(crate) positions: Option<Box<Positions>>,
}

/// The value of each key.
type EncodedValues = Vec<Option<Box<[u8]>>>;

/// The progress of [`CountHistory`].
#[derive(Debug, Default)]
pub struct HistoryCount {
    /// Only entries with smaller numbers are still to be read.
    before: Option<u64>,
    /// Number and duration by the encoded values.
    groups: BTreeMap<EncodedValues, (u64, u64)>,
    /// Bytes of these values.
    bytes: usize,
    others: u64,
}

impl Answer for QueryHistory {
    type Input<'a> = &'a Queues;
    type Reply = Listing<HistoryView>;
    type Progress = HistorySearch;

    fn answer(&self, search: &mut HistorySearch, queues: &Queues, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let (queues, query) = (queues, &self.query);
        let queue = queues.queue_to_read(&self.queue)?;
        let tokens = || PageTokens::new(lookup.secret, &scope(b"history", queues.queue_row(queue).id), query);
        if search.unknown_keys.is_none() {
            search.draw = match query.pick {
                None => None,
                Some(Pick::Random) => Some(Draw::new(lookup.seed)),
                Some(Pick::RoundRobin { .. }) => return Err(bad_query(NO_ROUND_ROBIN)),
            };
            let after = query.page_token.as_ref().map(|token| tokens().open(token)).transpose()?;
            search.after = after.or_else(|| search.positions.as_ref()?.after.clone());
            let is_known = |key: &Key| fields::field(key).is_some();
            search.unknown_keys = Some(query.keys().filter(|key| !is_known(key)).cloned().collect());
        }
        let limit = query.page_limit();
        let HistorySearch { before, after, found, count, draw, unknown_keys, positions } = search;
        let is_part = positions.is_some();
        let visit = |entry: &HistoryEntry, is_match: bool| {
            unknown_keys.iter_mut().for_each(|keys| keys.retain(|key| entry.value(key).is_none()));
            let Some(position) = position(query, entry, is_part).filter(|_| is_match) else {
                return ControlFlow::Continue(());
            };
            *count += 1;
            if let Some(draw) = draw {
                draw.sample(found, limit, *count, || (position, entry.clone()));
                return ControlFlow::Continue(());
            }
            // Without an order, the entries come in the order of the page.
            let is_full = query.order_by.is_empty() && !is_part && found.len() > limit;
            if !is_full && after.as_ref().is_none_or(|after| position.compare(after, &query.order_by).is_gt()) {
                found.push((position, entry.clone()));
                if found.len() > 2 * limit + 1 {
                    sort(found, query);
                    found.truncate(limit + 1);
                }
            }
            if is_full && !query.count { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        if !read_history(queues.state(queue), &queues.histories, queue, query, before, lookup.rows, visit) {
            return Ok(Step::Continue);
        }
        match draw {
            Some(draw) => draw.shuffle(found),
            None => sort(found, query),
        }
        let mut listing = Listing::default();
        let mut last = None;
        for (position, entry) in std::mem::take(found) {
            if listing.items.len() >= limit || listing.bytes >= limits::PAGE_BYTES {
                listing.next_page_token = last.filter(|_| draw.is_none()).map(|last| tokens().seal(&last));
                break;
            }
            let view = HistoryView { ended_ago_ms: lookup.now_ms.saturating_sub(entry.ended_ms), entry };
            listing.bytes += view.bytes();
            listing.items.push(view);
            positions
                .iter_mut()
                .for_each(|positions| positions.shown.push(positions.last.insert(position.clone()).clone()));
            last = Some(position);
        }
        listing.count = query.count.then_some(Count { value: *count, exact: true });
        // If something was found, not all entries were read.
        let has_history = queues.histories.has_entries(queue);
        if listing.items.is_empty() && query.page_token.is_none() && has_history {
            listing.unknown_keys = unknown_keys.take().unwrap_or_default();
        }
        Ok(Step::Done(listing))
    }
}

impl Answer for CountHistory {
    type Input<'a> = &'a Queues;
    type Reply = HistoryCounts;
    type Progress = HistoryCount;

    fn answer(&self, progress: &mut HistoryCount, queues: &Queues, lookup: Lookup<'_>) -> Answered<HistoryCounts> {
        let (queues, query) = (queues, &self.query);
        let queue = queues.queue_to_read(&self.queue)?;
        if query.pick.is_some() {
            return Err(bad_query("a count covers all entries that match; leave out `pick`"));
        }
        validate::range("group_by", self.group_by.len() as u64, 1, limits::HISTORY_GROUP_KEYS as u64)?;
        let HistoryCount { before, groups, bytes, others } = progress;
        let is_complete = read_history(
            queues.state(queue),
            &queues.histories,
            queue,
            query,
            before,
            lookup.rows,
            |entry, is_match| {
                if is_match {
                    let encoded = |key: &Key| entry.value(key).map(|value| value.encode().into());
                    let values: EncodedValues = self.group_by.iter().map(encoded).collect();
                    let is_full = groups.len() >= limits::HISTORY_GROUPS || *bytes >= limits::PAGE_BYTES;
                    if is_full && !groups.contains_key(&values) {
                        *others += 1;
                        return ControlFlow::Continue(());
                    }
                    let size = values.iter().flatten().map(|value| value.len()).sum::<usize>();
                    let (count, worked_ms) = groups.entry(values).or_insert_with(|| {
                        *bytes += size;
                        (0, 0)
                    });
                    *count += 1;
                    *worked_ms = worked_ms.saturating_add(entry.worked_ms);
                }
                ControlFlow::Continue(())
            },
        );
        if !is_complete {
            return Ok(Step::Continue);
        }
        let mut sorted: Vec<_> = std::mem::take(groups).into_iter().collect();
        sorted.sort_by_key(|(_, (count, _))| std::cmp::Reverse(*count));
        let rest = sorted.split_off(sorted.len().min(query.page_limit()));
        let others = *others + rest.iter().map(|(_, (count, _))| count).sum::<u64>();
        let decode = |value: Option<Box<[u8]>>| Some(ValueRef::decode(&value?).ok()?.to_value());
        let group = |(values, (count, worked_ms)): (Vec<_>, _)| HistoryGroup {
            values: values.into_iter().map(decode).collect(),
            count,
            worked_ms,
        };
        Ok(Step::Done(HistoryCounts { groups: sorted.into_iter().map(group).collect(), others }))
    }
}

/// Shows `visit` the next entries, and whether they match. Returns true after the last one, or if `visit` breaks.
pub(super) fn read_history(
    state: &QueueState,
    histories: &Histories,
    queue: Slot<QueueRow>,
    query: &Query,
    before: &mut Option<u64>,
    mut rows: usize,
    mut visit: impl FnMut(&HistoryEntry, bool) -> ControlFlow<()>,
) -> bool {
    let cost = ENTRY_ROWS + state.index.compile(query).rows_per_test();
    let ids = query.ids.as_ref().map(|ids| ids.iter().collect::<BTreeSet<&Id>>());
    for entry in histories.entries_before(queue, before.unwrap_or(u64::MAX)) {
        if rows == 0 {
            *before = Some(entry.number + 1);
            return false;
        }
        rows = rows.saturating_sub(cost);
        let is_match = ids.as_ref().is_none_or(|ids| ids.contains(&entry.item)) && matches(query, entry);
        if visit(entry, is_match).is_break() {
            return true;
        }
    }
    true
}

fn bad_query(reason: &str) -> Refusal {
    Error::BadQuery { reason: reason.into() }.into()
}

fn matches(query: &Query, entry: &HistoryEntry) -> bool {
    query.key_count.is_none_or(|count| count.contains(entry.key_values.user_len()))
        && query.matching.as_ref().is_none_or(|probe| pattern_matches(&entry.key_values, probe))
        && query.filter.matches(&|key: &str| entry.value(key))
}

/// The position of an entry. Equal ones are ordered by age, the newest first. `None` if the order excludes the entry.
fn position(query: &Query, entry: &HistoryEntry, is_part: bool) -> Option<Position> {
    // The numbers of different partitions cannot be compared, and change when entries move.
    let by_time =
        u128::from(entry.ended_ms) << 80 | u128::from(entry.attempt as u16) << 64 | entry.item.to_u128() >> 64;
    let id = Id::from_u128(u128::MAX - if is_part { by_time } else { entry.number.into() });
    let position = position_of(&query.order_by, id, |key| entry.value(key));
    let mut values = query.order_by.iter().zip(&position.values);
    let is_excluded = values.any(|(order, value)| value.is_none() && order.missing == Missing::Exclude);
    (!is_excluded).then_some(position)
}

fn sort(found: &mut [(Position, HistoryEntry)], query: &Query) {
    found.sort_by(|(one, _), (other, _)| one.compare(other, &query.order_by));
}
