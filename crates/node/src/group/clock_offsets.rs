//! Converts log times of the first data group to those of another group, which is behind if it was down.

use std::collections::VecDeque;

/// Offsets are multiples of this, so that the members of a group nearly always agree on them.
const STEP_MS: i64 = 1_000;
/// A group that catches up changes its offset every few minutes, so these cover hours.
const KEPT: usize = 64;

/// The offsets that this node has used. A time keeps its offset, because all pages of a query must compute the same ages.
#[derive(Debug, Default)]
pub(super) struct ClockOffsets {
    /// Each offset with the latest time that it has converted, the oldest first.
    used: VecDeque<(u64, i64)>,
}

impl ClockOffsets {
    /// `ahead_ms` is how far the group's clock is ahead of the other one now.
    pub(super) fn convert(&mut self, time_ms: u64, ahead_ms: i64) -> u64 {
        if let Some((_, offset_ms)) = self.used.iter().find(|(until_ms, _)| time_ms <= *until_ms) {
            return time_ms.saturating_add_signed(*offset_ms);
        }
        let unchanged = self.used.pop_back_if(|(_, offset_ms)| (ahead_ms - *offset_ms).abs() < STEP_MS * 3 / 4);
        let rounded_ms = (ahead_ms + STEP_MS / 2).div_euclid(STEP_MS) * STEP_MS;
        let offset_ms = unchanged.map_or(rounded_ms, |(_, offset_ms)| offset_ms);
        if self.used.len() == KEPT {
            self.used.pop_front();
        }
        self.used.push_back((time_ms, offset_ms));
        time_ms.saturating_add_signed(offset_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_pages_keep_the_offset_of_the_first_while_the_group_catches_up() {
        let mut offsets = ClockOffsets::default();
        assert_eq!(offsets.convert(100_000, 3), 100_000);
        assert_eq!(offsets.convert(200_000, -60_400), 140_000);
        assert_eq!(offsets.convert(300_000, -59_400), 240_000);
        assert_eq!(offsets.convert(400_000, -58_900), 341_000);
        assert_eq!(
            [100_000, 200_000, 300_000].map(|first| offsets.convert(first, -58_000)),
            [100_000, 140_000, 240_000]
        );
    }
}
