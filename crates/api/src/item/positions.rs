//! Positions in a short list of a request.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A set of positions from 0 to 127. In JSON, it is a list of numbers. It is `Copy`, as are the responses that have one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Positions([u64; 2]);

impl Positions {
    /// The positions, in ascending order.
    pub fn iter(self) -> impl Iterator<Item = usize> {
        (0..128).filter(move |at| self.0[at / 64] & (1 << (at % 64)) != 0)
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Leaves out positions above 127.
impl FromIterator<usize> for Positions {
    fn from_iter<I: IntoIterator<Item = usize>>(positions: I) -> Self {
        let mut words = [0; 2];
        for at in positions.into_iter().filter(|at| *at < 128) {
            words[at / 64] |= 1 << (at % 64);
        }
        Self(words)
    }
}

impl Serialize for Positions {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

impl<'de> Deserialize<'de> for Positions {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::<usize>::deserialize(deserializer).map(Self::from_iter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_a_list_in_json() {
        let positions: Positions = serde_json::from_str("[99, 0, 64, 63, 128]").unwrap();
        assert_eq!(serde_json::to_string(&positions).unwrap(), "[0,63,64,99]");
    }
}
