//! Reads what is intact in a damaged log, so that the caller can write a new one.
//!
//! ```text
//!  0…1.seg ──set_aside──► 0…1.seg.damaged ──salvage──► records and gaps, in the order in which they were written
//! ```

use std::io;
use std::path::Path;

use bytes::Bytes;

use super::format::{BATCH_HEADER, BatchHeader, Decoded, Kind, SECTOR, SEGMENT_HEADER, decode_record};
use super::record::Record;
use super::segment::{is_spare, parse_segment};
use super::{Log, end};
use crate::error::{IoContext, IoError};
use crate::vfs::{OpenMode, Vfs};

/// What the name of a segment gets when it is set aside.
const SUFFIX: &str = ".damaged";
/// Segments are read in pieces of this size. One that the disk cannot read is skipped.
const READ_BYTES: usize = 1 << 16;

/// A part of a damaged log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Salvaged {
    /// An intact record. An entry or a state can come again, because checkpoints and compaction repeat them.
    Record(Record),
    /// Records may be missing here, truncations among them.
    Gap,
}

impl Log {
    /// Renames the segments in `dir`, so that [`Log::open`] creates a new log there. It can be retried after a crash, until
    /// that log is created. The log must not be open.
    pub fn set_aside(vfs: &dyn Vfs, dir: &Path) -> Result<(), IoError> {
        for name in names(vfs, dir)?.into_iter().filter(|name| parse_segment(name).is_some()) {
            let path = dir.join(&name);
            vfs.rename(&path, &dir.join(name + SUFFIX)).context("rename", &path)?;
        }
        Self::remove(vfs, dir)
    }

    /// Removes the log in `dir`, but not the segments that were set aside. The log must not be open.
    pub fn remove(vfs: &dyn Vfs, dir: &Path) -> Result<(), IoError> {
        remove_files(vfs, dir, |name| parse_segment(name).is_some() || is_spare(name) || name == end::NAME)
    }

    /// Removes the segments that were set aside.
    pub fn remove_set_aside(vfs: &dyn Vfs, dir: &Path) -> Result<(), IoError> {
        remove_files(vfs, dir, |name| set_aside_number(name).is_some())
    }

    /// Calls `found` with the records of all intact batches in the segments that were set aside. The last call is a
    /// [`Salvaged::Gap`]. Needs memory for one segment.
    pub fn salvage(vfs: &dyn Vfs, dir: &Path, mut found: impl FnMut(Salvaged)) -> Result<(), IoError> {
        let mut segments: Vec<_> =
            names(vfs, dir)?.into_iter().filter_map(|name| Some((set_aside_number(&name)?, name))).collect();
        segments.sort_unstable();
        let (mut nonce, mut next_batch) = (None, 1);
        for (number, name) in segments {
            let bytes = read(vfs, &dir.join(name))?;
            let mut offset = SEGMENT_HEADER;
            while offset < bytes.len() {
                let is_ours = |header: &BatchHeader| {
                    let is_of_this_log = nonce.is_none_or(|nonce| nonce == header.nonce);
                    is_of_this_log && header.segment == number && header.sequence >= next_batch
                };
                let Some((header, records)) = intact_batch(&bytes[offset..]).filter(|(header, _)| is_ours(header))
                else {
                    offset += SECTOR;
                    continue;
                };
                if header.sequence != next_batch {
                    found(Salvaged::Gap);
                }
                (nonce, next_batch) = (Some(header.nonce), header.sequence + 1);
                decode_records(records, &mut |record| found(Salvaged::Record(record)));
                offset += header.disk_len() as usize;
            }
        }
        found(Salvaged::Gap);
        Ok(())
    }
}

pub(super) fn set_aside_number(name: &str) -> Option<u64> {
    parse_segment(name.strip_suffix(SUFFIX)?)
}

pub(super) fn names(vfs: &dyn Vfs, dir: &Path) -> Result<Vec<String>, IoError> {
    vfs.create_dir_all(dir).context("create", dir)?;
    vfs.list(dir).context("list", dir)
}

pub(super) fn remove_files(vfs: &dyn Vfs, dir: &Path, is_chosen: impl Fn(&str) -> bool) -> Result<(), IoError> {
    for path in names(vfs, dir)?.into_iter().filter(|name| is_chosen(name)).map(|name| dir.join(name)) {
        vfs.remove(&path).context("remove", &path)?;
    }
    vfs.sync_dir(dir).context("sync", dir)
}

/// The content of a file, with zeros in place of what the disk cannot read.
fn read(vfs: &dyn Vfs, path: &Path) -> Result<Vec<u8>, IoError> {
    let file = vfs.open(path, OpenMode::Read).context("open", path)?;
    let len = file.len().and_then(|len| usize::try_from(len).map_err(io::Error::other));
    let mut bytes = vec![0; len.context("measure", path)?];
    for (piece, offset) in bytes.chunks_mut(READ_BYTES).zip((0..).step_by(READ_BYTES)) {
        if file.read_exact_at(piece, offset).is_err() {
            piece.fill(0);
        }
    }
    Ok(bytes)
}

/// The batch at the start of `bytes`, and its encoded records.
fn intact_batch(bytes: &[u8]) -> Option<(BatchHeader, &[u8])> {
    let Decoded::Valid(header) = BatchHeader::decode(bytes) else { return None };
    let records = bytes.get(BATCH_HEADER..BATCH_HEADER + header.payload_len as usize)?;
    (crc32fast::hash(records) == header.payload_crc).then_some((header, records))
}

fn decode_records(mut bytes: &[u8], found: &mut dyn FnMut(Record)) {
    while let Some((header, payload, used)) = decode_record(bytes) {
        bytes = &bytes[used..];
        let (group, index, payload) = (header.group, header.index, Bytes::copy_from_slice(payload));
        found(match header.kind {
            Kind::Entry | Kind::Moved => Record::Entry { group, index, term: header.term, payload },
            Kind::State | Kind::MarkState => Record::State { group, key: header.aux, value: payload },
            Kind::Truncate => Record::Truncate { group, from: index },
            Kind::Purge => Record::Purge { group, up_to: index },
            Kind::Forget => Record::Forget { group },
            Kind::Mark => continue,
        });
    }
}
