//! The limit on the bytes of data in a queue. Dead letters count, so neither a failure nor a redrive can exceed it.

use super::rows::QueueRow;
use crate::{
    queue::{Error, Queues, validate::out_of_bounds},
    table::Slot,
};

impl Queues {
    /// Refuses data of this length in the place of `replaced` bytes, if that takes the queue over its limit. Data that adds no
    /// bytes is accepted even after the limit was lowered.
    pub(in crate::queue) fn check_bytes(&self, queue: Slot<QueueRow>, bytes: u64, replaced: u64) -> Result<(), Error> {
        let Some(max_bytes) = self.queue_row(queue).config.max_bytes.filter(|_| bytes > replaced) else {
            return Ok(());
        };
        if bytes > max_bytes {
            // A retry would not help.
            return Err(out_of_bounds(
                "data",
                format!("at most {max_bytes} bytes, which is the `max_bytes` of the queue"),
            ));
        }
        let data_bytes = self.state(queue).data_bytes;
        if data_bytes - replaced + bytes > max_bytes {
            Err(Error::QueueBytesFull { max_bytes, data_bytes })
        } else {
            Ok(())
        }
    }
}
