//! Reads the columns and the records of a segment whose parts are loaded.

use willow_encoding::{Layout, from_bytes};
use willow_model::{Id, KeyValues, Revision, ValueRef};

use super::{
    columns::{Numbers, Texts},
    record::{Record, Tag},
    segment::{FORMAT, Name, Segment},
};
use crate::{time_shift::Shift, types::item::Data};

/// The columns of the loaded parts. A column that is not among them reads as empty.
///
/// The hash of each part was checked, so it is what [`Segment::seal`] wrote.
#[derive(Debug)]
pub(in crate::queue) struct Reader<'a> {
    pub(in crate::queue) segment: &'a Segment,
    columns: Vec<(&'a [u8], &'a [u8])>,
    ids: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(in crate::queue) fn new(segment: &'a Segment, parts: &'a [Data]) -> Self {
        let mut columns = Vec::new();
        for mut rest in parts.iter().filter_map(|part| part.strip_prefix(&[FORMAT])) {
            while let Some((name, column, after)) = split_column(rest) {
                columns.push((name, column));
                rest = after;
            }
        }
        let reader = Self { segment, columns, ids: &[] };
        Self { ids: reader.column(&[Name::Id as u8]).unwrap_or_default(), ..reader }
    }

    fn column(&self, name: &[u8]) -> Option<&'a [u8]> {
        self.columns.iter().find(|(other, _)| *other == name).map(|(_, column)| *column)
    }

    pub(in crate::queue) fn numbers(&self, name: Name) -> Numbers<'a> {
        let column = self.column(&[name as u8]).and_then(|bytes| Numbers::read(bytes, self.segment.rows as usize));
        column.map(|(numbers, _)| numbers).unwrap_or_default()
    }

    pub(in crate::queue) fn texts(&self, name: Name) -> Texts<'a> {
        self.values_of(&[name as u8]).unwrap_or_default()
    }

    /// The encoded values of a key, if it has a column.
    pub(in crate::queue) fn values_of(&self, key: &[u8]) -> Option<Texts<'a>> {
        Texts::read(self.column(key)?, self.segment.rows as usize)
    }

    /// Needs the wide part.
    pub(in crate::queue) fn id(&self, row: usize) -> Id {
        let bytes = self.ids.get(row * size_of::<Id>()..).and_then(<[u8]>::first_chunk);
        Id::from_bytes(bytes.copied().unwrap_or_default())
    }

    /// Needs the wide part.
    pub(in crate::queue) fn key_values(&self, row: usize) -> KeyValues {
        let of_keys = || {
            let keys = self.columns.iter().filter(|(name, _)| !matches!(name, [byte] if *byte <= Name::Body as u8));
            let value = |column| Texts::read(column, self.segment.rows as usize)?.get(row);
            let mut pairs: Vec<_> = keys.filter_map(|(key, column)| Some((*key, value(column)?))).collect();
            pairs.sort_unstable();
            KeyValues::from_byte_pairs(pairs)
        };
        let whole = self.texts(Name::OtherPairs).get(row);
        whole.map_or_else(of_keys, KeyValues::from_bytes).expect("a record has key values")
    }

    /// Needs the wide part. The record has its body only if that part is loaded, too.
    pub(in crate::queue) fn record(&self, row: usize) -> Record {
        const WRITTEN: &str = "a segment is read as it was written";
        let number = |name| self.numbers(name).get(row);
        let bytes = |name| self.texts(name).get(row);
        let text = |name| Some(ValueRef::decode(bytes(name)?).ok()?.as_str()?.into());
        let (options, content_type) =
            from_bytes(Layout::Growing, bytes(Name::Settings).unwrap_or_default()).expect(WRITTEN);
        let mut record = Record {
            item: self.id(row),
            number: number(Name::Number),
            key_values: self.key_values(row),
            tag: Tag::of_code(number(Name::Tag)),
            attempts: number(Name::Attempts) as u32,
            revision: Revision(number(Name::Revision)),
            enqueued_ms: number(Name::Enqueued),
            ended_ms: number(Name::Ended),
            recorded_ms: number(Name::Ended).wrapping_add(number(Name::Unrecorded)),
            waited_ms: number(Name::Waited),
            worked_ms: number(Name::Worked),
            consumer: text(Name::Consumer),
            reason: text(Name::Reason),
            data_bytes: number(Name::DataBytes) as u32,
            output_bytes: number(Name::OutputBytes) as u32,
            options,
            content_type,
            details: bytes(Name::Details).map(|bytes| from_bytes(Layout::Growing, bytes).expect(WRITTEN)),
            body: bytes(Name::Body).map(|bytes| from_bytes(Layout::Growing, bytes).expect(WRITTEN)),
        };
        record.shift(self.segment.clock());
        record.drop_dependencies(|id| self.segment.has_succeeded(id));
        record
    }

    pub(in crate::queue) fn records(&self) -> impl Iterator<Item = Record> {
        (0..self.segment.rows as usize).map(|row| self.record(row))
    }
}

/// A name, its column, and the rest.
fn split_column(bytes: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let (&length, bytes) = bytes.split_first()?;
    let (name, bytes) = bytes.split_at_checked(length.into())?;
    let (length, bytes) = bytes.split_first_chunk()?;
    let (column, rest) = bytes.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    Some((name, column, rest))
}
