//! The delay between the attempts of an item.

use crate::types::item::Backoff;

/// The delay after this many attempts. Uses only integers, so that all replicas get exactly the same value.
pub(in crate::queue) fn backoff_ms(backoff: &Backoff, attempts: u32, random: u64) -> u64 {
    let max = u128::from(backoff.max_ms);
    let mut delay = u128::from(backoff.initial_ms).min(max);
    // With a factor below 2, this could take many steps, but the loop ends when the delay no longer grows.
    for _ in 1..attempts {
        let grown = (delay * u128::from(backoff.factor_milli) / 1000).min(max);
        if grown == delay {
            break;
        }
        delay = grown;
    }
    let spread = delay * u128::from(backoff.jitter_milli.min(1000)) / 1000;
    let moved = delay - spread + u128::from(random) % (2 * spread + 1);
    u64::try_from(moved.min(u128::from(crate::limits::ITEM_DELAY_MAX_MS))).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_grows_to_its_maximum_and_jitters_within_bounds() {
        let backoff = Backoff { initial_ms: 100, factor_milli: 2000, max_ms: 1000, jitter_milli: 0 };
        let delays: Vec<u64> = (1..8).map(|attempts| backoff_ms(&backoff, attempts, 9)).collect();
        assert_eq!(delays, [100, 200, 400, 800, 1000, 1000, 1000]);
        let jittered = Backoff { jitter_milli: 500, ..backoff };
        for random in 0..1000 {
            assert!((50..=150).contains(&backoff_ms(&jittered, 1, random * 7919)));
        }
        let never = Backoff { initial_ms: 0, factor_milli: u32::MAX, max_ms: u64::MAX, jitter_milli: 1000 };
        assert_eq!(backoff_ms(&never, u32::MAX, 1), 0);
        let huge = Backoff { initial_ms: u64::MAX, factor_milli: u32::MAX, max_ms: u64::MAX, jitter_milli: 1000 };
        assert!(backoff_ms(&huge, u32::MAX, u64::MAX) <= crate::limits::ITEM_DELAY_MAX_MS);
    }
}
