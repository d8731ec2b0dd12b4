//! The position of an item among those of its channel, as a number: smaller ones come first.
//!
//! ```text
//!  moved to the front of the queue │ put at the front of the channel │ put at the back    │ oversized
//!  the oldest first                │ the latest first                │ the earliest first │ the lightest first
//! ```
//! Since version 5 of the log, an item at the front of its queue also goes before items with a higher priority. Its position is
//! smaller still, so that what an older log has moved there stays as it was.

use willow_model::Revision;

use crate::queue::{ItemOptions, Position};

/// The position for an item that is put at the front or at the back at this revision.
pub(in crate::queue) fn position_at(position: Position, revision: Revision) -> i64 {
    let revision = revision.0.cast_signed();
    match position {
        Position::Front => -revision,
        Position::Back => revision,
    }
}

/// Smaller positions are those of items that were moved to the front of their queue.
pub(in crate::queue) const FRONT_OF_QUEUE_END: i64 = i64::MIN / 4;

/// The position of an item at the front of its queue. Of several such items, the oldest comes first. Revisions never get so
/// large that other positions are as small.
pub(in crate::queue) fn front_of_queue(sequence: Revision) -> i64 {
    i64::MIN / 2 + sequence.0.cast_signed()
}

/// The same, also before items with a higher priority.
pub(in crate::queue) fn front_of_priorities(sequence: Revision) -> i64 {
    i64::MIN / 4 * 3 + sequence.0.cast_signed()
}

/// Whether an item with this position goes before all priorities.
pub(in crate::queue) const fn is_before_priorities(position: i64) -> bool {
    position < i64::MIN / 2
}

/// Items whose weight exceeds a limit have this position or a larger one.
pub(in crate::queue) const OVERSIZED: i64 = 1 << 62;

/// The position of such an item. Its size has 20 bits: the weight, or the leading bits of the largest cost as a float.
/// Among equal ones, the oldest comes first.
pub(in crate::queue) fn oversized(options: &ItemOptions, sequence: Revision) -> i64 {
    let cost = options.costs.iter().map(|(_, cost)| cost.max(options.weight.into())).max();
    let size = cost.map_or(options.weight, |cost| (cost as f32).to_bits() >> 11);
    OVERSIZED + (i64::from(size) << 40) + (sequence.0 % (1 << 40)).cast_signed()
}

/// A number that is smaller for a larger priority. Flipping the sign bit gives u32 the order of i32, and `!` reverses it.
pub(in crate::queue) const fn inverse(priority: i32) -> u64 {
    !(priority.cast_unsigned() ^ (1 << 31)) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn back_is_behind_and_front_is_before_all() {
        let places = [Position::Front, Position::Back].map(|position| position_at(position, Revision(7)));
        assert_eq!(places, [-7, 7]);
        assert!(position_at(Position::Front, Revision(8)) < position_at(Position::Front, Revision(7)));
        assert!(front_of_queue(Revision(7)) < front_of_queue(Revision(8)), "the oldest comes first");
        let last = Revision(1 << 60);
        assert!(front_of_queue(last) < FRONT_OF_QUEUE_END && position_at(Position::Front, last) >= FRONT_OF_QUEUE_END);
        assert!(is_before_priorities(front_of_priorities(last)) && !is_before_priorities(front_of_queue(Revision(1))));
    }
}
