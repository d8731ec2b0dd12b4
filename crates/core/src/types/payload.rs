//! Large data is not in the machine. A row has only a reference, and each node has the bytes in its payload store.
//!
//! ```text
//!  command with data ──apply──► row with a reference ──► reply with a reference ──► the node loads the bytes
//!                         └───► Effect::StorePayload ──► the node stores the bytes
//! ```
//! A reference depends only on the bytes. So it is the same on every node, in every replay, and after a restore.

use serde::{Deserialize, Serialize};

use super::item::Data;

/// Data of at most so many bytes stays in its row. For less, a read from disk would cost more than the memory is worth.
pub const INLINE_BYTES: usize = 1024;

/// Whether this data is too large for a row.
pub(crate) fn is_payload(data: &Data) -> bool {
    data.len() > INLINE_BYTES
}

/// Names data in the payload store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PayloadRef {
    /// The first 128 bits of its BLAKE3 hash. This is also its checksum.
    pub id: [u8; 16],
    /// Its length, in bytes.
    pub len: u32,
}

impl PayloadRef {
    /// The reference to these bytes.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        let mut id = [0; 16];
        id.copy_from_slice(&blake3::hash(bytes).as_bytes()[..16]);
        Self { id, len: u32::try_from(bytes.len()).unwrap_or(u32::MAX) }
    }
}

/// The length of data that is either here or in the payload store.
pub(crate) fn length(inline: &[u8], stored: Option<&PayloadRef>) -> usize {
    stored.map_or(inline.len(), |stored| stored.len as usize)
}

/// A part of a reply whose data may be in the payload store. It must be loaded before a client sees it.
pub trait HasPayload {
    /// The data that is still to be loaded.
    fn payload(&self) -> Option<PayloadRef>;
    /// Puts the data in the place of its reference.
    fn set_loaded(&mut self, data: Data);
}

/// Bytes that are here if they are few, and otherwise in the payload store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Blob {
    /// The bytes.
    Inline(Data),
    /// A reference to them.
    Stored(PayloadRef),
}

impl Blob {
    /// The number of bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        match self {
            Self::Inline(data) => data.len(),
            Self::Stored(payload) => payload.len as usize,
        }
    }

    /// The bytes, unless they are still to be loaded.
    #[must_use]
    pub const fn data(&self) -> Option<&Data> {
        if let Self::Inline(data) = self { Some(data) } else { None }
    }
}

impl HasPayload for Blob {
    fn payload(&self) -> Option<PayloadRef> {
        if let Self::Stored(payload) = self { Some(*payload) } else { None }
    }

    fn set_loaded(&mut self, data: Data) {
        *self = Self::Inline(data);
    }
}
