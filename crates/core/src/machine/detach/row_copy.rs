//! Copies the rows of a small queue into a new space. Each replica reads them as they were at the entry, while other commands go on,
//! as for a snapshot.

use super::mirror::{SomeRows, TooLate};
use crate::{
    Feature, LogVersion, Machine, Space,
    command::machine::DetachQueue,
    context::Shared,
    journal::Entry,
    limiter::RuleCopy,
    machine::snapshot::{Chunk, Error, Reader, tables},
    queue::QueueCopy,
    table::EncodedRow,
};

/// See the module.
#[derive(Debug)]
pub(crate) struct RowCopy {
    /// `None` if the old space is gone, or after everything was read.
    reader: Option<Reader>,
    version: LogVersion,
    space: Box<Space>,
    name: Box<str>,
    queue: QueueCopy,
    rules: RuleCopy,
}

impl RowCopy {
    /// If the old space was deleted meanwhile, the new one starts without data. So the group can start in any case.
    pub(super) fn begin(machine: &mut Machine, DetachQueue { from, queue, .. }: &DetachQueue) -> Self {
        Self {
            reader: machine.space(*from).is_some().then(|| machine.begin_reading(*from)),
            version: machine.version(),
            space: Box::default(),
            name: queue.clone(),
            queue: QueueCopy::new(queue),
            rules: RuleCopy::new(queue, machine.version()),
        }
    }

    pub(super) fn read(&mut self, machine: &mut Machine, bytes: usize) -> Result<Option<SomeRows>, TooLate> {
        let Some(reader) = &mut self.reader else { return Ok(None) };
        if machine.is_snapshot_cancelled(reader) {
            return Err(TooLate);
        }
        if let Some(rows) = machine.chunk_of_space(reader, bytes, Some(&self.queue)) {
            return Ok(Some(SomeRows(reader.layout, rows)));
        }
        self.reader = None;
        machine.cancel_snapshot();
        Ok(None)
    }

    /// Copies the rows that belong to the queue.
    pub(super) fn add(&mut self, SomeRows(layout, chunk): SomeRows) -> Result<(), Error> {
        let Space { dedup, cursors, cx, journal, limiter, queues, apps, .. } = &mut *self.space;
        match chunk {
            Chunk::Machine(..) | Chunk::Payload(_) | Chunk::Cleared(..) | Chunk::Headers(..) => {
                return Err(Error::Header);
            }
            Chunk::Space(_, _, header) => {
                self.space.restore_header(&header);
                // It belongs to a row of the old space.
                self.space.cx.jobs.last = None;
            }
            Chunk::Rows(table, rows) => {
                for (slot, bytes) in &rows {
                    let row = EncodedRow { slot: *slot, bytes, layout };
                    let added = match table {
                        // It is not known which requests were about the queue.
                        tables::REQUESTS => dedup.records.add_copy(row, Some).map(drop),
                        tables::CALLERS_AWAY => cx.callers.away.add_copy(row, Some).map(drop),
                        tables::CURSORS if self.version.has(Feature::IsolatedCursors) => {
                            let queue = self.queue.id();
                            cursors.rows.add_copy(row, |cursor| cursor.is_within(queue).then_some(cursor)).map(drop)
                        }
                        tables::JOURNAL => {
                            let is_of_queue = |entry: &Entry| entry.queue() == Some(self.queue.id());
                            journal.entries.add_copy(row, |entry| is_of_queue(&entry).then_some(entry)).map(drop)
                        }
                        20..30 => self.rules.add(limiter, table, row),
                        30..50 | 60..70 | 90..100 => self.queue.add(queues, table, row),
                        100..110 => apps.add_copy(table, row),
                        _ => Ok(()),
                    };
                    added.map_err(|source| Error::Row { table, source })?;
                }
            }
        }
        Ok(())
    }

    /// The new space, after all rows were added. `shared` is that of its machine.
    pub(super) fn into_space(mut self, shared: &mut Shared) -> Box<Space> {
        let Space { dedup, cx, queues, .. } = &mut *self.space;
        // Other waits stay in the old space.
        dedup.keep_waits(|waiter| queues.is_waiting(waiter));
        cx.callers.keep_away(|waiter| queues.is_waiting(waiter));
        self.space.work_with(shared, |space| {
            space.rebuild();
            space.queues.cut_ties(&mut space.cx);
            space.apps.keep_only_apps_of(&self.name, &mut space.cx);
        });
        self.space
    }
}
