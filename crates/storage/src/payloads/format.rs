//! Binary format of payload files and their indexes, and their names.
//!
//! ```text
//!  .pay   │ magic 4 │ length 4 │ id 16 │ bytes │ × payloads
//!  .idx   │ magic 4 │ │ id 16 │ offset 4 │ length 4 │ × payloads │ crc32 of all above 4 │
//! ```
//! The last byte of each magic is the version. An index only saves reading the file, so it needs no sync.

const RECORD_MAGIC: &[u8; 4] = b"WPy1";
const INDEX_MAGIC: &[u8; 4] = b"WPx1";
/// Length of the header before each payload.
pub(super) const HEADER: usize = 24;
/// Length of an entry in an index.
const INDEX_ENTRY: usize = 24;

pub(super) const DATA_SUFFIX: &str = ".pay";
pub(super) const INDEX_SUFFIX: &str = ".idx";

/// The name and the checksum of a payload: the first 128 bits of its BLAKE3 hash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PayloadId(pub [u8; 16]);

impl PayloadId {
    /// The id of these bytes.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        Self(*blake3::hash(bytes).as_bytes().first_chunk().expect("a hash has 32 bytes"))
    }
}

/// A payload in a file. `offset` is that of its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Listed {
    pub(super) id: PayloadId,
    pub(super) offset: u32,
    pub(super) len: u32,
}

pub(super) fn name(file: u32, suffix: &str) -> String {
    format!("{file:016x}{suffix}")
}

/// The number in a file name with `suffix`. `None` if Willow would not use this name.
pub(super) fn parse_name(text: &str, suffix: &str) -> Option<u32> {
    let file = u32::from_str_radix(text.strip_suffix(suffix)?, 16).ok()?;
    (name(file, suffix) == text).then_some(file)
}

/// Appends a payload to `batch`, which will be written at `start`.
pub(super) fn encode_record(batch: &mut Vec<u8>, start: u64, id: PayloadId, bytes: &[u8]) -> Listed {
    let len = u32::try_from(bytes.len()).expect("payloads are far below 4 GiB");
    batch.extend_from_slice(RECORD_MAGIC);
    batch.extend_from_slice(&len.to_le_bytes());
    batch.extend_from_slice(&id.0);
    let offset = u32::try_from(start + batch.len() as u64).expect("files are far below 4 GiB");
    batch.extend_from_slice(bytes);
    Listed { id, offset, len }
}

/// The intact payloads of a file. After damage, this goes on with the next record that has the right hash.
pub(super) fn scan(file: &[u8]) -> Vec<Listed> {
    let record_at = |at: usize| {
        let (len, rest) = file.get(at..)?.strip_prefix(RECORD_MAGIC)?.split_first_chunk()?;
        let (len, (id, rest)) = (u32::from_le_bytes(*len), rest.split_first_chunk()?);
        let listed = Listed { id: PayloadId(*id), offset: u32::try_from(at + HEADER).ok()?, len };
        (PayloadId::of(rest.get(..len as usize)?) == listed.id).then_some(listed)
    };
    let (mut found, mut at) = (Vec::new(), 0);
    while at < file.len() {
        let listed = record_at(at);
        at += listed.map_or(1, |listed| HEADER + listed.len as usize);
        found.extend(listed);
    }
    found
}

pub(super) fn encode_index(payloads: &[Listed]) -> Vec<u8> {
    let mut out = INDEX_MAGIC.to_vec();
    for Listed { id, offset, len } in payloads {
        out.extend(id.0.into_iter().chain(offset.to_le_bytes()).chain(len.to_le_bytes()));
    }
    out.extend(crc32fast::hash(&out).to_le_bytes());
    out
}

/// `None` if the index is incomplete or damaged.
pub(super) fn decode_index(bytes: &[u8]) -> Option<Vec<Listed>> {
    let (body, crc) = bytes.split_last_chunk()?;
    let entries = body.strip_prefix(INDEX_MAGIC).filter(|_| crc32fast::hash(body) == u32::from_le_bytes(*crc))?;
    let decode = |entry: &[u8]| {
        let (id, rest) = entry.split_first_chunk()?;
        let (offset, len) = rest.split_first_chunk()?;
        let (offset, len) = (u32::from_le_bytes(*offset), u32::from_le_bytes(len.try_into().ok()?));
        Some(Listed { id: PayloadId(*id), offset, len })
    };
    entries.chunks(INDEX_ENTRY).map(decode).collect()
}
