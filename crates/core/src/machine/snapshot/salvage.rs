//! Continues with what is left after a loss: copies of partitions from several backups, or one replica of a group.

use serde_bytes::ByteBuf;
use willow_model::Revision;

use super::{Chunk, Error, ROWS, decode, encode};
pub use crate::space::partition::mend::{Mended, Mender, Misfit, PartitionCopy, PartitionRows};
use crate::{Machine, Space, context::changes::Changes, space::partition::home::Partitioning};

/// The tags of tables in a snapshot.
const PARTITION: u8 = 72;
const PARTITIONING: u8 = 73;
const DEFINITIONS: u8 = 74;

/// Adds what a chunk of a space says to `found`.
///
/// # Errors
/// If the chunk is damaged.
pub fn read_partition_rows(chunk: &[u8], found: &mut PartitionRows) -> Result<(), Error> {
    if matches!(chunk, [_, ROWS, PARTITION | PARTITIONING | DEFINITIONS, ..])
        && let (layout, Chunk::Rows(table, rows)) = decode(chunk)?
    {
        for (_, row) in &rows {
            match table {
                PARTITION => found.partition = Some(willow_encoding::from_bytes(layout, row)?),
                PARTITIONING => found.state = Some(willow_encoding::from_bytes(layout, row)?),
                _ => found.pending += 1,
            }
        }
    }
    Ok(())
}

/// Replaces the state of a home, if this chunk has it.
///
/// # Errors
/// If the chunk is damaged.
pub fn with_partitioning(chunk: Vec<u8>, state: &Partitioning) -> Result<Vec<u8>, Error> {
    if matches!(*chunk, [_, ROWS, PARTITIONING, ..])
        && let (layout, Chunk::Rows(table, mut rows)) = decode(&chunk)?
    {
        rows.iter_mut().for_each(|(_, row)| *row = ByteBuf::from(willow_encoding::to_vec(layout, state)));
        return Ok(encode(layout, &Chunk::Rows(table, rows)));
    }
    Ok(chunk)
}

impl Machine {
    /// Makes a replica that may lack the last entries of its group the first state of the new group `group`. Its spaces continue
    /// after `revision`, and count as restored.
    pub fn restart_as(&mut self, group: u32, revision: Revision) {
        self.shared.last_waiter = self.shared.last_waiter.max(self.without_spaces(group).shared.last_waiter);
        let version = self.shared.version;
        for number in self.others.keys().copied().collect::<Vec<_>>() {
            self.in_space(number, move |space: &mut Space| space.continue_after_loss(revision, version));
        }
        // These are positions in the log of the old group.
        self.changes = Changes::default();
    }
}
