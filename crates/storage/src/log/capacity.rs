//! What the log still takes when the disk is full.
//!
//! If no further segment can be made, the end of the last one is kept for what matters most:
//!
//! ```text
//!  ┌──────────┬───────────────────┬─────────────┬────────────────────┬───────────────────────┐
//!  │ any work │ adds nothing      │ frees space │ entries in flight  │ votes, purges, state  │
//!  └──────────┴───────────────────┴─────────────┴────────────────────┴───────────────────────┘
//!             3 × reserve         2 × reserve   1¼ × reserve         reserve                 0 left
//! ```
//! So work that frees space is possible although everything else is refused, and it can never fill the part that the log
//! itself needs.

/// The work that the log takes. A greater value includes the smaller ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Capacity {
    /// No new work.
    Nothing,
    /// Only work that frees space.
    Freeing,
    /// Only work that adds nothing.
    Upkeep,
    /// Any work. But the disk has no space for a further segment.
    LastSegment,
    /// Any work.
    #[default]
    Enough,
}

impl Capacity {
    /// What is possible with `left` bytes in the last segment, for an entry with `bytes` bytes.
    pub(crate) fn in_last_segment(left: u64, bytes: u64, reserve: u64) -> Self {
        // Twice the size, because small batches have headers and padding.
        let left = left.saturating_sub(bytes.saturating_mul(2));
        if left >= reserve.saturating_mul(3) {
            Self::LastSegment
        } else if left >= reserve.saturating_mul(2) {
            Self::Upkeep
        } else if left >= reserve.saturating_add(reserve / 4) {
            Self::Freeing
        } else {
            Self::Nothing
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_the_last_segment_is_for_what_matters_most() {
        let capacity = |left, bytes| Capacity::in_last_segment(left, bytes, 8);
        assert_eq!(
            [24, 23, 16, 15, 10, 9].map(|left| capacity(left, 0)),
            [
                Capacity::LastSegment,
                Capacity::Upkeep,
                Capacity::Upkeep,
                Capacity::Freeing,
                Capacity::Freeing,
                Capacity::Nothing
            ]
        );
        assert_eq!((capacity(24, 4), capacity(24, 100)), (Capacity::Upkeep, Capacity::Nothing));
    }
}
