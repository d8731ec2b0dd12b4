//! Random numbers for lookups that pick at random.

use crate::queue::mix;

/// A source of random numbers.
#[derive(Debug)]
pub(crate) struct Draw {
    seed: u64,
    drawn: u64,
}

impl Draw {
    pub(crate) const fn new(seed: u64) -> Self {
        Self { seed, drawn: 0 }
    }

    /// A random number below `bound`. The distribution is almost exactly uniform: of 2^64 draws, at most `bound` are
    /// more likely.
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.drawn += 1;
        let product = u128::from(mix(u128::from(self.seed), self.drawn)) * u128::from(bound);
        (product >> 64) as u64
    }
}
