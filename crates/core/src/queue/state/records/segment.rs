//! A segment: sealed records of one class. The machine keeps its summary, and the payload store its three parts.
//!
//! ```text
//!  narrow   tags, times, durations, and texts with few distinct values     enough for most filters and statistics
//!  wide     ids, options, and texts with many distinct values
//!  bodies   data, results, tracebacks and logs                             retention may remove this part first
//!
//!  a part   version (1) · columns        a column   name length (1) · name · length (4) · numbers or texts
//! ```

use std::{collections::BTreeSet, sync::Arc};

use serde::{Deserialize, Serialize};
use willow_encoding::{Layout, to_vec};
use willow_model::{Id, Key, KeyValues, ValueRef};

use super::{
    bloom::{Bloom, hash_of, hash_of_id, hash_of_pair},
    columns::{Dictionary, write_numbers},
    record::{Class, Record},
};
use crate::{
    Context, Feature,
    partition_map::{HashRange, ValueHash},
    payload::{Blob, HasPayload, PayloadRef},
    time_shift::{Shift, TimeShift},
};

/// The first byte of each part.
pub(super) const FORMAT: u8 = 1;
/// Keys with a column of their own. A record with other keys has all its pairs in the column [`Name::OtherPairs`], too.
const KEY_COLUMNS: usize = 64;
/// A dictionary goes to the wide part if it has more bytes than this for each row, and is not tiny.
const NARROW_BYTES_PER_ROW: usize = 2;
const TINY_DICTIONARY_BYTES: usize = 256;
/// Bounds the memory for a record whose values are all unique.
const PAIR_FILTER_BYTES_PER_ROW: usize = 2;
/// The memory for a dependency of a dead letter, with its entry in the index.
const DEPENDENCY_BYTES: usize = 64;
/// The cost of sealing a record, in rows.
const SEALED: usize = 4;

/// The columns besides those of keys. Their names are one byte that no key has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(in crate::queue) enum Name {
    Tag = 1,
    Number = 2,
    Enqueued = 3,
    Ended = 4,
    /// The time from the end to the record.
    Unrecorded = 5,
    Waited = 6,
    Worked = 7,
    Attempts = 8,
    Priority = 9,
    DataBytes = 10,
    OutputBytes = 11,
    Consumer = 12,
    Reason = 13,
    Id = 14,
    Revision = 15,
    Settings = 16,
    Details = 17,
    OtherPairs = 18,
    Body = 19,
}

impl Name {
    const NUMBERS: [Self; 12] = [
        Self::Tag,
        Self::Number,
        Self::Enqueued,
        Self::Ended,
        Self::Unrecorded,
        Self::Waited,
        Self::Worked,
        Self::Attempts,
        Self::Priority,
        Self::DataBytes,
        Self::OutputBytes,
        Self::Revision,
    ];

    /// What a column of numbers has for a record.
    #[inline]
    pub(in crate::queue) fn of(self, record: &Record) -> u64 {
        match self {
            Self::Tag => record.tag.code().into(),
            Self::Number => record.number,
            Self::Enqueued => record.enqueued_ms,
            Self::Ended => record.ended_ms,
            Self::Unrecorded => record.recorded_ms.wrapping_sub(record.ended_ms),
            Self::Waited => record.waited_ms,
            Self::Worked => record.worked_ms,
            Self::Attempts => record.attempts.into(),
            Self::Priority => record.options.priority.abs_diff(i32::MIN).into(),
            Self::DataBytes => record.data_bytes.into(),
            Self::OutputBytes => record.output_bytes.into(),
            Self::Revision => record.revision.0,
            Self::Consumer
            | Self::Reason
            | Self::Id
            | Self::Settings
            | Self::Details
            | Self::OtherPairs
            | Self::Body => 0,
        }
    }
}

/// The least and the greatest of some numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::queue) struct Span {
    pub(in crate::queue) first: u64,
    pub(in crate::queue) last: u64,
}

impl Span {
    fn of(records: &[Arc<Record>], number: impl Fn(&Record) -> u64) -> Self {
        let numbers = || records.iter().map(|record| number(record));
        Self { first: numbers().min().unwrap_or(0), last: numbers().max().unwrap_or(0) }
    }
}

/// The summary of a segment.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::queue) struct Segment {
    pub(in crate::queue) class: Class,
    pub(in crate::queue) rows: u32,
    /// The rows that stand for an item.
    pub(super) jobs: u32,
    /// Those that have succeeded or have a result.
    pub(super) finished: u32,
    /// The codes of the tags that occur.
    pub(in crate::queue) tags: Vec<u16>,
    pub(in crate::queue) numbers: Span,
    enqueued_ms: Span,
    ended_ms: Span,
    recorded_ms: Span,
    /// All times here and in the parts are on the clock of the group that sealed it. This group's clock is so far ahead.
    shift_ms: i64,
    pub(in crate::queue) ids: Bloom,
    pub(in crate::queue) pairs: Bloom,
    /// The keys that occur, and the names of the wide text columns.
    keys: Bloom,
    pub(in crate::queue) narrow: Blob,
    pub(in crate::queue) wide: Blob,
    pub(in crate::queue) bodies: Option<Bodies>,
    /// The key values of one of its records. In a partitioned space, the segment moves with this value.
    pub(in crate::queue) anchor: KeyValues,
    /// For dead letters: the keys that all of them have. Only one of these can partition the space.
    pub(in crate::queue) common_keys: Vec<Key>,
    /// The hashes of the partition key in its records, once a transfer has needed them.
    pub(in crate::queue) hashes: Option<(ValueHash, ValueHash)>,
    /// For dead letters: their dependencies by id, and whether each has succeeded since the parts were written.
    #[serde(rename = "+21 dependencies")]
    pub(super) dependencies: Vec<(Id, bool)>,
    /// Set if an erasure has rewritten it in a partition. It then moves with this hash, that of its first anchor.
    #[serde(rename = "+22 moves_with")]
    pub(in crate::queue) moves_with: Option<ValueHash>,
}

/// The bodies of a segment.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::queue) struct Bodies {
    pub(in crate::queue) part: Blob,
    /// What the part refers to.
    payloads: Vec<PayloadRef>,
    /// The bytes of their data, results and texts, as users count them.
    pub(super) bytes: u64,
}

impl Bodies {
    /// Equal contents are stored once.
    pub(super) fn stored_bytes(&self) -> u64 {
        self.part.size() as u64 + self.payloads.iter().map(|payload| u64::from(payload.len)).sum::<u64>()
    }
}

impl Segment {
    /// Encodes records of one class, and stores the parts. There must be at least one.
    pub(in crate::queue) fn seal(records: &[Arc<Record>], cx: &mut Context) -> Self {
        cx.work.spend(SEALED * records.len());
        let mut writer = Writer::new(records.len());
        writer.write_numbers(records);
        writer.write_keys(records);
        writer.write_rest(records);
        let Writer { narrow, wide, pairs, keys, rows } = writer;
        let ids: Vec<u64> = records.iter().map(|record| hash_of_id(record.item)).collect();
        let shortest = records.iter().min_by_key(|record| record.key_values.as_bytes().len());
        let anchor = shortest.expect("a segment has a record");
        let mut tags: Vec<u16> = records.iter().map(|record| record.tag.code()).collect();
        tags.dedup();
        let dependents = records.iter().filter(|_| cx.has(Feature::ArchivedDependents));
        let dependencies: BTreeSet<Id> = dependents.flat_map(|record| record.dependencies()).copied().collect();
        Self {
            class: anchor.class(),
            rows: rows as u32,
            jobs: records.iter().filter(|record| record.tag.is_job).count() as u32,
            finished: records.iter().filter(|record| record.is_finished()).count() as u32,
            tags: BTreeSet::from_iter(tags).into_iter().collect(),
            numbers: Span::of(records, |record| record.number),
            enqueued_ms: Span::of(records, |record| record.enqueued_ms),
            ended_ms: Span::of(records, |record| record.ended_ms),
            recorded_ms: Span::of(records, |record| record.recorded_ms),
            shift_ms: 0,
            ids: Bloom::of(&ids, usize::MAX),
            pairs: Bloom::of(&pairs, PAIR_FILTER_BYTES_PER_ROW * rows + TINY_DICTIONARY_BYTES),
            keys: Bloom::of(&keys, 4 * KEY_COLUMNS),
            narrow: cx.store_blob(narrow.into()),
            wide: cx.store_blob(wide.into()),
            bodies: write_bodies(records, cx),
            anchor: anchor.key_values.clone(),
            common_keys: if anchor.class() == Class::DeadLetters { common_keys(records) } else { Vec::new() },
            hashes: None,
            moves_with: None,
            dependencies: dependencies.into_iter().map(|id| (id, false)).collect(),
        }
    }

    /// Lets a segment that was just sealed count as if its newest record were of this time.
    pub(in crate::queue) fn keep_age(&mut self, newest_ms: u64) {
        self.recorded_ms.last = self.recorded_ms.last.max(newest_ms);
    }

    /// Whether this dependency of its dead letters has succeeded since it was sealed.
    pub(super) fn has_succeeded(&self, dependency: Id) -> bool {
        self.dependencies.binary_search(&(dependency, true)).is_ok()
    }

    /// Converts the stored times.
    pub(in crate::queue) const fn clock(&self) -> TimeShift {
        TimeShift::by_ms(self.shift_ms)
    }

    fn on_own_clock(&self, Span { first, last }: Span) -> Span {
        Span { first: self.clock().time(first), last: self.clock().time(last) }
    }

    pub(in crate::queue) fn enqueued_ms(&self) -> Span {
        self.on_own_clock(self.enqueued_ms)
    }

    pub(in crate::queue) fn ended_ms(&self) -> Span {
        self.on_own_clock(self.ended_ms)
    }

    pub(in crate::queue) fn recorded_ms(&self) -> Span {
        self.on_own_clock(self.recorded_ms)
    }

    pub(in crate::queue) fn may_have_key(&self, key: &[u8]) -> bool {
        self.keys.may_contain(hash_of(key, b""))
    }

    /// Whether a reader needs the wide part for the texts with this name.
    pub(in crate::queue) fn may_be_wide(&self, name: &[u8]) -> bool {
        self.keys.may_contain(hash_of(name, b"wide"))
    }

    /// Whether some of its records may be in this range, and others not.
    pub(in crate::queue) fn may_straddle(&self, range: HashRange) -> bool {
        self.hashes.is_none_or(|(first, last)| range.side_of(first) != range.side_of(last))
    }

    pub(in crate::queue) fn parts(&self) -> impl Iterator<Item = &Blob> {
        [&self.narrow, &self.wide].into_iter().chain(self.bodies.as_ref().map(|bodies| &bodies.part))
    }

    /// Everything that it holds in the payload store.
    pub(in crate::queue) fn payloads(&self) -> impl Iterator<Item = PayloadRef> {
        let named = self.bodies.iter().flat_map(|bodies| bodies.payloads.iter().copied());
        self.parts().filter_map(HasPayload::payload).chain(named)
    }

    /// Its size without the bodies.
    pub(super) fn head_bytes(&self) -> u64 {
        // A summary counts more than it takes, so that the byte limit also bounds the memory for small segments.
        // Transfers split those of dead letters, which must not make the limit discard any.
        let summary = if self.class == Class::DeadLetters { 256 } else { 4096 };
        let filters = self.ids.bytes() + self.pairs.bytes() + DEPENDENCY_BYTES * self.dependencies.len();
        (summary + self.anchor.as_bytes().len() + filters + self.narrow.size() + self.wide.size()) as u64
    }
}

impl Shift for Segment {
    fn shift(&mut self, by: TimeShift) {
        self.shift_ms = self.shift_ms.saturating_add(by.ms());
    }
}

/// The parts and the filters of a segment that is being written.
struct Writer {
    rows: usize,
    narrow: Vec<u8>,
    wide: Vec<u8>,
    pairs: Vec<u64>,
    keys: Vec<u64>,
}

impl Writer {
    fn new(rows: usize) -> Self {
        Self { rows, narrow: vec![FORMAT], wide: vec![FORMAT], pairs: Vec::new(), keys: Vec::new() }
    }

    fn write_numbers(&mut self, records: &[Arc<Record>]) {
        for name in Name::NUMBERS {
            let values: Vec<u64> = records.iter().map(|record| name.of(record)).collect();
            let part = if name == Name::Revision { &mut self.wide } else { &mut self.narrow };
            write_column(part, &[name as u8], |out| write_numbers(out, &values));
        }
    }

    fn write_keys(&mut self, records: &[Arc<Record>]) {
        let (mut columns, mut others) = (Vec::<(&[u8], Dictionary)>::new(), Dictionary::default());
        for (row, record) in records.iter().enumerate() {
            for (at, (key, value)) in record.key_values.byte_pairs().enumerate() {
                // Most records have the same keys as the first one.
                let same = columns.get(at).filter(|(other, _)| *other == key).map(|_| at);
                let known = same.or_else(|| columns.iter().position(|(other, _)| *other == key));
                if known.is_none() && columns.len() == KEY_COLUMNS {
                    self.keys.extend([hash_of(key, b""), hash_of(key, b"wide")]);
                    self.pairs.push(hash_of_pair(key, value));
                    others.set(row, record.key_values.as_bytes());
                    continue;
                }
                let column = known.unwrap_or_else(|| {
                    columns.push((key, Dictionary::default()));
                    columns.len() - 1
                });
                columns[column].1.set(row, value);
            }
        }
        for (key, values) in columns {
            self.keys.push(hash_of(key, b""));
            self.pairs.extend(values.entries().map(|value| hash_of_pair(key, value)));
            self.write_texts(key, values);
        }
        write_column(&mut self.wide, &[Name::OtherPairs as u8], |out| others.write(out, records.len()));
    }

    fn write_rest(&mut self, records: &[Arc<Record>]) {
        let [mut consumers, mut reasons, mut settings, mut details] = <[Dictionary; 4]>::default();
        let (mut value, mut setting, mut last) = (Vec::new(), Vec::new(), None::<&Record>);
        for (row, record) in records.iter().enumerate() {
            for (column, text) in [(&mut consumers, &record.consumer), (&mut reasons, &record.reason)] {
                let Some(text) = text else { continue };
                value.clear();
                ValueRef::String(text).encode_into(&mut value);
                column.set(row, &value);
            }
            let is_same = |last: &Record| last.options == record.options && last.content_type == record.content_type;
            if !last.replace(record).is_some_and(is_same) {
                setting = to_vec(Layout::Growing, &(&record.options, &record.content_type));
            }
            settings.set(row, &setting);
            record.details.iter().for_each(|it| details.set(row, &to_vec(Layout::Growing, it)));
        }
        self.write_texts(&[Name::Consumer as u8], consumers);
        self.write_texts(&[Name::Reason as u8], reasons);
        let rows = self.rows;
        write_column(&mut self.wide, &[Name::Settings as u8], |out| settings.write(out, rows));
        write_column(&mut self.wide, &[Name::Details as u8], |out| details.write(out, rows));
        write_column(&mut self.wide, &[Name::Id as u8], |out| {
            records.iter().for_each(|record| out.extend_from_slice(record.item.as_bytes()));
        });
    }

    fn write_texts(&mut self, name: &[u8], texts: Dictionary) {
        let (rows, is_wide) = (self.rows, texts.bytes() > TINY_DICTIONARY_BYTES.max(NARROW_BYTES_PER_ROW * self.rows));
        self.keys.extend(is_wide.then(|| hash_of(name, b"wide")));
        write_column(if is_wide { &mut self.wide } else { &mut self.narrow }, name, |out| texts.write(out, rows));
    }
}

fn common_keys(records: &[Arc<Record>]) -> Vec<Key> {
    let keys = records.iter().take(1).flat_map(|first| first.key_values.encoded_pairs()).map(|(key, _)| key);
    let is_common = |key: &&str| records.iter().all(|record| record.key_values.get_encoded(key).is_some());
    keys.filter(is_common).filter_map(|key| Key::new(key).ok()).collect()
}

fn write_column(part: &mut Vec<u8>, name: &[u8], write: impl FnOnce(&mut Vec<u8>)) {
    part.push(name.len() as u8);
    part.extend_from_slice(name);
    let start = part.len() + size_of::<u32>();
    part.resize(start, 0);
    write(part);
    let length = (part.len() - start) as u32;
    part[start - size_of::<u32>()..start].copy_from_slice(&length.to_le_bytes());
}

fn write_bodies(records: &[Arc<Record>], cx: &mut Context) -> Option<Bodies> {
    let (mut bodies, mut encoded) = (Dictionary::default(), Vec::new());
    for (row, record) in records.iter().enumerate() {
        let Some(body) = &record.body else { continue };
        encoded.clear();
        encoded = willow_encoding::write(Layout::Growing, encoded, body).expect("a body has an encoding").bytes;
        bodies.set(row, &encoded);
    }
    bodies.entries().next()?;
    let mut part = vec![FORMAT];
    write_column(&mut part, &[Name::Body as u8], |out| bodies.write(out, records.len()));
    let payloads: BTreeSet<PayloadRef> = records.iter().flat_map(|record| record.payloads()).collect();
    Some(Bodies {
        part: cx.store_blob(part.into()),
        payloads: payloads.into_iter().collect(),
        bytes: records.iter().map(|record| record.body_bytes()).sum(),
    })
}
