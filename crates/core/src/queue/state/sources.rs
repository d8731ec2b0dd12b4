//! Where items come from: another system that numbers them, such as a table or a log.
//!
//! ```text
//!  the source "orders":  1  2  3  4 │ 5  6          the queue remembers: orders ► 4
//!                                   └ the next ones that are added; 1 to 4 are not added again
//! ```
//! This lasts as long as the queue. So the producer can stop at any moment, come back after days, and start with the last
//! items that it is not sure about.
//!
//! A producer that never skips an item needs no more than that. One that does, because a channel is full or an item is bad, gives
//! its items ids. It is then told that an item was added only if there is a [receipt](super::receipts) for it.

use willow_model::limits::{SOURCE_NAME_BYTES, SOURCE_POSITION_MAX};

use super::{receipts::Receipts, rows::QueueRow};
use crate::{
    Context, limits,
    queue::{Error, validate},
    table::{Slot, Table},
    types::item::ItemSource,
};

impl ItemSource {
    /// A position without an id and a time.
    #[must_use]
    pub fn new(name: &str, position: u64) -> Self {
        Self { name: name.into(), position, id: None, created_ms: None }
    }

    /// The 64 bits that a receipt keeps of a producer's id.
    #[must_use]
    pub fn hash_id(id: &str) -> u64 {
        let mut bytes = [0; 8];
        blake3::Hasher::new().update(id.as_bytes()).finalize_xof().fill(&mut bytes);
        u64::from_le_bytes(bytes)
    }

    pub(in crate::queue) fn validate(&self, cx: &Context) -> Result<(), Error> {
        validate::chosen_name("source.name", &self.name, SOURCE_NAME_BYTES, cx.version)?;
        validate::range("source.position", self.position, 0, SOURCE_POSITION_MAX)
    }
}

/// `None` for a new source, if the queue has capacity for one.
pub(in crate::queue) fn last_position(row: &QueueRow, name: &str) -> Result<Option<u64>, Error> {
    let sources = &row.sources;
    match sources.get(name) {
        None if sources.len() >= limits::SOURCES_PER_QUEUE => Err(Error::TooManySources),
        last => Ok(last.copied()),
    }
}

/// The receipts of a source. Call this before its last position changes.
pub(in crate::queue) fn receipts_mut<'a>(
    queue_rows: &'a mut Table<QueueRow>,
    queue: Slot<QueueRow>,
    name: &str,
) -> &'a mut Receipts {
    let QueueRow { sources, receipts, .. } = &mut queue_rows[queue];
    receipts.entry(name.into()).or_insert_with(|| Receipts::new(sources.get(name).copied()))
}
