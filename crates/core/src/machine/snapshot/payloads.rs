//! The payloads of a snapshot. On disk, a snapshot has only references. In a transfer or a backup, each chunk of rows is followed by
//! one chunk for each payload that they name. The receiver puts these into its payload store.

use serde_bytes::ByteBuf;
use willow_encoding::Layout;

use super::{Chunk, Error, PAYLOAD, ROWS, decode, encode};
use crate::{payload::PayloadRef, queue::state::payloads};

/// The payloads that the rows of a chunk name.
///
/// # Errors
/// If the chunk is damaged.
pub fn named_in(chunk: &[u8]) -> Result<Vec<PayloadRef>, Error> {
    let mut found = Vec::new();
    if matches!(chunk, [_, ROWS, table, ..] if payloads::has_payloads(*table))
        && let (layout, Chunk::Rows(table, rows)) = decode(chunk)?
    {
        rows.iter().try_for_each(|(_, row)| payloads::collect(table, layout, row, &mut found))?;
    }
    Ok(found)
}

/// The chunk that carries a payload.
#[must_use]
pub fn to_chunk(payload: &[u8]) -> Vec<u8> {
    encode(Layout::Growing, &Chunk::Payload(ByteBuf::from(payload)))
}

/// The payload that a chunk carries. `None` for any other chunk.
///
/// # Errors
/// If the chunk is damaged.
pub fn from_chunk(chunk: &[u8]) -> Result<Option<Vec<u8>>, Error> {
    if chunk.get(1) != Some(&PAYLOAD) {
        return Ok(None);
    }
    Ok(if let (_, Chunk::Payload(bytes)) = decode(chunk)? { Some(bytes.into_vec()) } else { None })
}
