//! Random numbers from a seed. Pure crates cannot use `rand`.

/// The golden ratio, as a fraction of 2⁶⁴.
const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;

/// The generator `SplitMix64` of Steele, Lea and Flood.
#[derive(Debug)]
pub(crate) struct Random(u64);

impl Random {
    /// The numbers for one thing in one run. They stay the same if other things come and go, so estimates do not jump.
    pub(crate) fn new(run: u64, thing: u64) -> Self {
        Self(Self(run).next() ^ Self(!thing).next())
    }

    /// Between 0 and 1. The numbers of the first runs are spread evenly, however few they are: each is the golden ratio further.
    pub(crate) fn even(run: u64, thing: u64) -> f64 {
        unit(Self(!thing).next().wrapping_add(run.wrapping_mul(GOLDEN)))
    }

    /// The same, but about normally distributed (Tukey's lambda distribution).
    pub(crate) fn even_normal(run: u64, thing: u64) -> f64 {
        let part = Self::even(run, thing);
        4.91 * (part.powf(0.14) - (1.0 - part).powf(0.14))
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(GOLDEN);
        let bits = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }

    /// Between 0 and 1, and neither of them.
    pub(crate) fn unit(&mut self) -> f64 {
        unit(self.next())
    }

    /// Normally distributed around 0, with the deviation 1 (Box and Muller).
    pub(crate) fn normal(&mut self) -> f64 {
        (-2.0 * self.unit().ln()).sqrt() * (std::f64::consts::TAU * self.unit()).cos()
    }
}

fn unit(bits: u64) -> f64 {
    ((bits >> 12) as f64 + 0.5) / (1_u64 << 52) as f64
}
