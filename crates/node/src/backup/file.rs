//! The format of a backup: see [`crate::backup`].

use std::fs::File;
use std::io::{BufReader, ErrorKind, Read};
use std::path::Path;

use bytes::Bytes;

use super::BackupContents;
use super::restore_error::{RestoreError, bad};

/// The last two digits are the version of the format.
const MAGIC: &[u8; 8] = b"WLWBKP02";
/// The beginning of [`MAGIC`] in all versions.
const ANY_VERSION: &[u8; 6] = b"WLWBKP";
/// The largest chunk, in bytes. Those of a snapshot are much smaller.
const CHUNK_BYTES: u32 = 64 << 20;

/// Writes a backup file.
#[derive(Debug)]
pub struct Writer {
    hasher: blake3::Hasher,
    bytes: Vec<u8>,
}

impl Default for Writer {
    fn default() -> Self {
        Self { hasher: blake3::Hasher::new(), bytes: MAGIC.to_vec() }
    }
}

impl Writer {
    /// Appends a chunk.
    ///
    /// # Panics
    /// If it has 4 GiB.
    pub fn chunk(&mut self, chunk: &[u8]) {
        let length = u32::try_from(chunk.len()).expect("chunks of a snapshot are far below 4 GiB");
        self.bytes.extend_from_slice(&length.to_le_bytes());
        self.bytes.extend_from_slice(chunk);
    }

    /// Returns what was written since the last call.
    pub fn take(&mut self) -> Bytes {
        self.hasher.update(&self.bytes);
        std::mem::take(&mut self.bytes).into()
    }

    /// Returns the end of the file.
    #[must_use]
    pub fn finish(mut self, contents: &[u8]) -> Bytes {
        self.chunk(&[]);
        self.chunk(contents);
        self.hasher.update(&self.bytes);
        self.bytes.extend_from_slice(self.hasher.finalize().as_bytes());
        self.bytes.into()
    }
}

/// Reads a backup, chunk by chunk.
pub(super) struct Reader {
    file: BufReader<File>,
    hasher: blake3::Hasher,
}

/// What comes next in a backup.
pub(super) enum Next {
    Chunk(Vec<u8>),
    /// The file ends here, and its checksum is right.
    End(BackupContents),
}

impl Reader {
    pub(super) fn open(path: &Path) -> Result<Self, RestoreError> {
        let file = File::open(path).map_err(|error| bad(format!("{}: {error}", path.display())))?;
        let mut reader = Self { file: BufReader::new(file), hasher: blake3::Hasher::new() };
        let mut magic = [0; MAGIC.len()];
        reader.exact(&mut magic)?;
        match magic.strip_prefix(ANY_VERSION) {
            Some(_) if magic == *MAGIC => Ok(reader),
            Some(version) => Err(bad(format!(
                "it has version {} of the format, and this build of willow reads only version {}; restore it with the build \
                 that wrote it",
                String::from_utf8_lossy(version),
                String::from_utf8_lossy(&MAGIC[ANY_VERSION.len()..]),
            ))),
            None if magic.starts_with(&[0x1f, 0x8b]) => Err(bad("it is compressed; unpack it with gunzip")),
            None => Err(bad("it is not a backup of Willow")),
        }
    }

    pub(super) fn next(&mut self) -> Result<Next, RestoreError> {
        let chunk = self.chunk()?;
        if !chunk.is_empty() {
            return Ok(Next::Chunk(chunk));
        }
        let contents = self.chunk()?;
        let (right, mut found) = (self.hasher.finalize(), [0; 32]);
        self.file.read_exact(&mut found).map_err(cut_short)?;
        let is_over = self.file.read(&mut [0]).map_err(bad)? == 0;
        if right != found || !is_over {
            return Err(bad("its checksum is wrong"));
        }
        serde_json::from_slice(&contents).map(Next::End).map_err(bad)
    }

    fn chunk(&mut self) -> Result<Vec<u8>, RestoreError> {
        let mut length = [0; 4];
        self.exact(&mut length)?;
        let length = u32::from_le_bytes(length);
        if length > CHUNK_BYTES {
            return Err(bad("a length in it is too large"));
        }
        // This does not allocate memory for a length that the file does not have.
        let mut bytes = Vec::new();
        (&mut self.file).take(length.into()).read_to_end(&mut bytes).map_err(bad)?;
        if bytes.len() as u64 != u64::from(length) {
            return Err(bad("it is truncated"));
        }
        self.hasher.update(&bytes);
        Ok(bytes)
    }

    fn exact(&mut self, bytes: &mut [u8]) -> Result<(), RestoreError> {
        self.file.read_exact(bytes).map_err(cut_short)?;
        self.hasher.update(bytes);
        Ok(())
    }
}

fn cut_short(error: std::io::Error) -> RestoreError {
    match error.kind() {
        ErrorKind::UnexpectedEof => bad("it is truncated"),
        _ => bad(error),
    }
}
