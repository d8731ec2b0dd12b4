//! The first snapshot of a group, written while its space still works in the old group.
//!
//! ```text
//!  begin ─► Machine, Space      pass ─► all rows      pass ─► Cleared, changed rows   …   finish ─► last changes, Headers
//! ```
//! Each pass adds what has changed since the last one. So little is left when the space stops. The result restores to the same state
//! as an ordinary snapshot of the new machine.

use willow_encoding::Layout;

use super::{Chunk, encode};
use crate::{Machine, Space, SpaceNumber, space::SpaceHeader, table::draft::Amendment};

/// See the module.
#[derive(Debug)]
pub struct Draft {
    number: SpaceNumber,
    layout: Layout,
    /// Where the pass is: the position of the table, and its slot. `None` before the first step.
    at: Option<(usize, u32)>,
}

/// A step of a pass.
#[derive(Debug, Default)]
pub struct DraftStep {
    /// What to append to the snapshot.
    pub chunks: Vec<Vec<u8>>,
    /// The number of rows in them.
    pub rows: usize,
    /// The next step starts a new pass.
    pub ends_pass: bool,
}

impl Draft {
    /// Starts the draft for a space that will have this number and name, and that comes from `machine`. Returns the first chunks,
    /// too. The log must have [`crate::Feature::PreparedMoves`].
    #[must_use]
    pub fn begin(machine: &Machine, number: SpaceNumber, name: &str) -> (Self, Vec<Vec<u8>>) {
        let layout = machine.version().layout();
        let headers = [
            Chunk::Machine(machine.header(), SpaceHeader::default()),
            Chunk::Space(number, name.into(), SpaceHeader::default()),
        ];
        (Self { number, layout, at: None }, headers.iter().map(|chunk| encode(layout, chunk)).collect())
    }

    /// Continues the pass, for about `bytes` bytes. A space can have only one draft at a time.
    pub fn step(&mut self, space: &mut Space, bytes: usize) -> DraftStep {
        let (mut position, mut slot) = self.at.unwrap_or_else(|| {
            space.end_draft();
            (0, 0)
        });
        let (mut tables, mut step) = (space.tables(), DraftStep::default());
        while step.rows == 0
            && let Some((tag, table)) = tables.get_mut(position)
        {
            let Amendment { cleared, rows, next } = table.amend_draft(self.layout, slot, bytes);
            step.rows = rows.len();
            let cleared =
                cleared.as_ref().is_none_or(|slots| !slots.is_empty()).then_some(Chunk::Cleared(*tag, cleared));
            let rows = (!rows.is_empty()).then_some(Chunk::Rows(*tag, rows));
            step.chunks.extend([cleared, rows].iter().flatten().map(|chunk| encode(self.layout, chunk)));
            (position, slot) = next.map_or((position + 1, 0), |slot| (position, slot));
            if next.is_some() {
                break;
            }
        }
        step.ends_pass = position == tables.len();
        self.at = Some(if step.ends_pass { (0, 0) } else { (position, slot) });
        step
    }

    /// Passes the remaining chunks to `write`. `machine` is that of the new group, with only this space.
    ///
    /// # Errors
    /// If `write` fails.
    pub fn finish<E>(
        mut self,
        machine: &mut Machine,
        bytes: usize,
        mut write: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let (header, default) = (machine.header(), machine.default.header());
        let space = machine.other_space_mut(self.number).expect("the caller's machine has the space of the draft");
        self.at = self.at.map(|_| (0, 0));
        let written = self.write_pass(space, bytes, &mut write);
        space.end_draft();
        written?;
        write(&encode(self.layout, &Chunk::Headers(header, default, space.header())))?;
        self.at = None;
        let written = self.write_pass(&mut machine.default, bytes, &mut write);
        machine.default.end_draft();
        written
    }

    fn write_pass<E>(
        &mut self,
        space: &mut Space,
        bytes: usize,
        write: &mut impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        loop {
            let step = self.step(space, bytes);
            step.chunks.iter().try_for_each(|chunk| write(chunk))?;
            if step.ends_pass {
                return Ok(());
            }
        }
    }
}

impl Space {
    fn end_draft(&mut self) {
        self.tables().into_iter().for_each(|(_, table)| table.end_draft());
    }
}

impl Machine {
    /// Stops tracking changes for drafts that were abandoned.
    pub fn end_drafts(&mut self) {
        self.others.values_mut().for_each(|other| other.space.end_draft());
    }

    /// A space other than `default`, for its draft.
    pub fn other_space_mut(&mut self, number: SpaceNumber) -> Option<&mut Space> {
        self.others.get_mut(&number).map(|other| &mut other.space)
    }
}
