//! The digest of a machine: a BLAKE3 hash of all replicated state.
//!
//! It is the same on every replica that has applied the same batches. It stays the same if a later build has more tables, or
//! another version of the chunks.

use std::ops::ControlFlow;

use willow_encoding::Layout;

use super::{Chunk, Reader, encode};
use crate::{Machine, Space};

/// A digest that is computed in steps while commands are applied. It reads the machine like a snapshot, so only one of the two
/// can run at a time.
#[derive(Debug)]
pub struct Digest {
    reader: Reader,
    hasher: blake3::Hasher,
}

impl Digest {
    /// Starts a digest of the current state.
    pub fn begin(machine: &mut Machine) -> Self {
        Self { reader: machine.snapshot_begin(), hasher: blake3::Hasher::new() }
    }

    /// Hashes about `bytes` more bytes. Breaks with the digest, or with `None` if the read was cancelled.
    pub fn step(&mut self, machine: &mut Machine, bytes: usize) -> ControlFlow<Option<[u8; 32]>> {
        if machine.is_snapshot_cancelled(&self.reader) {
            return ControlFlow::Break(None);
        }
        match machine.next_chunk(&mut self.reader, bytes) {
            None => return ControlFlow::Break(Some(*self.hasher.finalize().as_bytes())),
            Some(Chunk::Rows(table, rows)) => {
                rows.iter().for_each(|(slot, row)| hash_row(&mut self.hasher, table, *slot, row));
            }
            Some(header) => hash_header(&mut self.hasher, self.reader.layout, &header),
        }
        ControlFlow::Continue(())
    }
}

impl Machine {
    /// Whether the last entry has asked for a digest.
    #[must_use]
    pub fn is_digest_due(&self) -> bool {
        self.is_digest_due
    }

    /// The digest of the current state, in one step. It does not disturb a snapshot.
    #[must_use]
    pub fn digest(&mut self) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new();
        let layout = self.shared.version.layout();
        hash_header(&mut hasher, layout, &Chunk::Machine(self.header(), self.default.header()));
        hash_rows(&mut hasher, layout, &mut self.default);
        for (number, other) in &mut self.others {
            hash_header(&mut hasher, layout, &Chunk::Space(*number, other.space.name.clone(), other.space.header()));
            hash_rows(&mut hasher, layout, &mut other.space);
        }
        *hasher.finalize().as_bytes()
    }
}

fn hash_header(hasher: &mut blake3::Hasher, layout: Layout, header: &Chunk) {
    // The first byte is the version of the chunks.
    hasher.update(&encode(layout, header)[1..]);
}

fn hash_rows(hasher: &mut blake3::Hasher, layout: Layout, space: &mut Space) {
    for (tag, table) in space.tables() {
        table.visit(layout, &mut |slot, row| hash_row(hasher, tag, slot, row));
    }
}

fn hash_row(hasher: &mut blake3::Hasher, table: u8, slot: u32, row: &[u8]) {
    hasher.update(&[table]).update(&slot.to_le_bytes()).update(row);
}
