//! The progress of bulk operations. They continue in the queue's job, so their replies cannot have the final count.

use willow_model::Id;

use super::rows::{PurgePosition, QueueRow};
use crate::{limits, queue::Queues, types::queue::BulkProgress};

impl QueueRow {
    /// Whether a redrive or a purge of dead letters is running. Until it ends, no dead letter moves to the records, where it would
    /// be missed.
    pub(in crate::queue) fn is_scanning_dead_letters(&self) -> bool {
        self.purges.iter().any(|purge| matches!(purge.at, PurgePosition::DeadLetters { .. }))
    }

    pub(in crate::queue) fn operation(&self, id: Id) -> Option<BulkProgress> {
        self.operations.iter().find(|(other, _)| *other == id).map(|(_, progress)| *progress)
    }

    /// Adds a step to an operation, and returns the sum. The oldest one that is done is forgotten if there are too many.
    pub(in crate::queue) fn note_progress(&mut self, id: Id, mut step: BulkProgress) -> BulkProgress {
        if let Some(at) = self.operations.iter().position(|(other, _)| *other == id) {
            step.items += self.operations.remove(at).1.items;
        }
        let oldest = self.operations.iter().position(|(_, progress)| progress.is_done);
        if let Some(oldest) = oldest.filter(|_| self.operations.len() >= limits::BULK_OPERATIONS) {
            self.operations.remove(oldest);
        }
        self.operations.push((id, step));
        step
    }
}

impl Queues {
    /// A transfer to this partition has ended. If the sender is gone, its counts are added to those here.
    pub(crate) fn end_import_of_operations(&mut self, is_sender_gone: bool) {
        let importing = self.queues.iter().filter(|(_, row)| !row.imported_operations.is_empty());
        for queue in importing.map(|(slot, _)| slot).collect::<Vec<_>>() {
            let row = self.queue_mut(queue);
            for (id, part) in std::mem::take(&mut row.imported_operations).into_iter().filter(|_| is_sender_gone) {
                match row.operations.iter_mut().find(|(other, _)| *other == id) {
                    Some((_, own)) => *own = own.plus(part),
                    None => _ = row.note_progress(id, part),
                }
            }
        }
    }
}
