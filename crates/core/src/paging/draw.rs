//! Random numbers for lookups that pick at random.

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

    /// Adds the match with this number, which counts from 1, to a sample of `want` matches. Each has the same chance to be in
    /// the final sample (reservoir sampling).
    pub(crate) fn sample<T>(&mut self, sample: &mut Vec<T>, want: usize, number: u64, new: impl FnOnce() -> T) {
        if sample.len() < want {
            sample.push(new());
        } else if let Some(old) = sample.get_mut(self.below(number) as usize) {
            *old = new();
        }
    }

    /// Puts a sample into a random order, so that each beginning of it is a random sample, too.
    pub(crate) fn shuffle<T>(&mut self, sample: &mut [T]) {
        for last in (1..sample.len()).rev() {
            sample.swap(last, self.below(last as u64 + 1) as usize);
        }
    }
}

/// Scrambles randomness with a salt (the finalizer of `SplitMix64`, Steele, Lea and Flood 2014).
pub(crate) fn mix(entropy: u128, salt: u64) -> u64 {
    let mut bits =
        (entropy as u64) ^ ((entropy >> 64) as u64).rotate_left(32) ^ salt.wrapping_mul(0x9E37_79B9_7F4A_7C15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    bits ^ (bits >> 31)
}
