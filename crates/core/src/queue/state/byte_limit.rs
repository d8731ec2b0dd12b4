//! The limits on the bytes of data in a queue and in a space. Dead letters count, so neither a failure nor a redrive can exceed them.
//! So do the finished members of groups. Other finished items are evicted: see [`super::finished_items`].

use super::rows::QueueRow;
use crate::{
    queue::{Error, Queues, validate::out_of_bounds},
    table::Slot,
};

/// Refuses data of this length in the place of `replaced` bytes, if that takes the queue or its space over a limit. Data that
/// adds no bytes is accepted even after the limit was lowered.
pub(in crate::queue) fn check_bytes(
    queues: &Queues,
    queue: Slot<QueueRow>,
    bytes: u64,
    replaced: u64,
) -> Result<(), Error> {
    if bytes <= replaced {
        return Ok(());
    }
    let of_queue = queues.queue_row(queue).config.max_bytes;
    for (owner, max_bytes) in [("queue", of_queue), ("space", queues.max_bytes)] {
        // A retry would not help.
        if let Some(max_bytes) = max_bytes.filter(|max_bytes| bytes > *max_bytes) {
            let bound = format!("at most {max_bytes} bytes, which is the `max_bytes` of the {owner}");
            return Err(out_of_bounds("data", bound));
        }
    }
    let exceeded = |max_bytes: Option<u64>, stored: u64| max_bytes.filter(|max| stored - replaced + bytes > *max);
    let (pinned, pinned_in_space) = queues.finished.pinned_bytes(queue);
    let data_bytes = queues.state(queue).data_bytes + pinned;
    match (exceeded(of_queue, data_bytes), exceeded(queues.max_bytes, queues.data_bytes + pinned_in_space)) {
        (Some(max_bytes), _) => Err(Error::QueueBytesFull { max_bytes, data_bytes }),
        (None, Some(max_bytes)) => Err(Error::SpaceBytesFull { max_bytes }),
        (None, None) => Ok(()),
    }
}
