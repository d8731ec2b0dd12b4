//! A backup file that was checked, and where each space is in it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use willow_core::snapshot::backup::space_start;
use willow_core::snapshot::salvage::{PartitionRows, read_partition_rows};

use crate::backup::BackupContents;
use crate::backup::file::{Next, Reader};
use crate::backup::restore_error::{RestoreError, bad};
use crate::payloads::stream::is_lost_payload;

/// The bytes before the first chunk, and before each one.
const MAGIC_BYTES: u64 = 8;
const LENGTH_BYTES: u64 = 4;

/// See the module.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) path: PathBuf,
    pub(super) contents: BackupContents,
    /// By the number of the space.
    pub(super) extents: BTreeMap<u64, Extent>,
}

/// The chunks of one space.
#[derive(Debug, Default)]
pub(super) struct Extent {
    offset: u64,
    chunks: u64,
    /// The file is read twice, and may be replaced in between.
    checksum: blake3::Hasher,
    pub(super) rows: PartitionRows,
    pub(super) lost_payloads: u64,
}

impl Source {
    pub(super) fn read(path: &Path) -> Result<Self, RestoreError> {
        let (mut reader, mut offset, mut extents) = (Reader::open(path)?, MAGIC_BYTES, Vec::new());
        loop {
            let chunk = match reader.next()? {
                Next::Chunk(chunk) => chunk,
                Next::End(contents) => {
                    return Ok(Self { path: path.to_owned(), contents, extents: extents.into_iter().collect() });
                }
            };
            if let Some(start) = space_start(&chunk).map_err(bad)? {
                extents.push((start.space.0, Extent { offset, ..Extent::default() }));
            }
            let (_, extent) = extents.last_mut().ok_or_else(|| bad("it does not begin with a space"))?;
            read_partition_rows(&chunk, &mut extent.rows).map_err(bad)?;
            extent.checksum.update(&chunk);
            extent.chunks += 1;
            extent.lost_payloads += u64::from(is_lost_payload(&chunk));
            offset += LENGTH_BYTES + chunk.len() as u64;
        }
    }

    /// The moment of its newest space.
    pub(super) fn time_ms(&self) -> u64 {
        self.contents.spaces.iter().map(|space| space.time_ms).max().unwrap_or(0)
    }

    pub(super) fn read_space(
        &self,
        extent: &Extent,
        mut take: impl FnMut(Vec<u8>) -> Result<(), RestoreError>,
    ) -> Result<(), RestoreError> {
        let failed = |error: io::Error| bad(format!("{}: {error}", self.path.display()));
        let (mut file, mut checksum) = (BufReader::new(File::open(&self.path).map_err(failed)?), blake3::Hasher::new());
        file.seek(SeekFrom::Start(extent.offset)).map_err(failed)?;
        for _ in 0..extent.chunks {
            let chunk = read_chunk(&mut file).map_err(failed)?;
            checksum.update(&chunk);
            take(chunk)?;
        }
        if checksum.finalize() == extent.checksum.finalize() {
            Ok(())
        } else {
            Err(failed(io::Error::other("it has changed while it was read")))
        }
    }
}

/// What a file says that it contains. This skips the chunks, and checks nothing.
pub(super) fn peek_contents(path: &Path) -> Option<BackupContents> {
    // A pipe could be read only once.
    let mut file = BufReader::new(path.is_file().then(|| File::open(path))?.ok()?);
    file.seek(SeekFrom::Start(MAGIC_BYTES)).ok()?;
    while let length @ 1.. = read_length(&mut file).ok()? {
        file.seek_relative(length.into()).ok()?;
    }
    serde_json::from_slice(&read_chunk(&mut file).ok()?).ok()
}

fn read_length(file: &mut impl Read) -> io::Result<u32> {
    let mut length = [0; 4];
    file.read_exact(&mut length)?;
    Ok(u32::from_le_bytes(length))
}

fn read_chunk(file: &mut impl Read) -> io::Result<Vec<u8>> {
    let (length, mut chunk) = (read_length(file)?, Vec::new());
    file.take(length.into()).read_to_end(&mut chunk)?;
    Ok(chunk)
}
