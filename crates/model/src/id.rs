//! Ids, the kinds of resources they identify, and revisions.

use std::fmt;
use std::str::FromStr;

use serde::de::{Error as _, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::Error;

/// What an id identifies. The discriminant is hashed into ids and must never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Kind {
    /// A lock.
    Lock = 1,
    /// A limiter's rule.
    Rule = 2,
    /// A rule's override.
    Override = 3,
    /// A limiter's counter.
    Counter = 4,
    /// A bucket of a rule or override.
    Bucket = 5,
    /// A lease-bound increment of a counter.
    Hold = 6,
    /// A queue.
    Queue = 7,
    /// A queue's channel.
    Channel = 8,
    /// A queue's item.
    Item = 9,
    /// A session that holds locks.
    Session = 10,
    /// A group of items.
    ItemGroup = 11,
}

/// The identity of a resource: 128 bits, written as a lower-case UUID.
///
/// The same kind, parent and key values give the same id on every node. A resource that is deleted and created again
/// gets its old id back.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Id([u8; 16]);

/// Positions of the hyphens in a UUID.
const HYPHENS: [usize; 4] = [8, 13, 18, 23];
/// Where the two digits of each byte start.
const PLACES: [usize; 16] = [0, 2, 4, 6, 9, 11, 14, 16, 19, 21, 24, 26, 28, 30, 32, 34];
/// Length of a UUID in characters.
const TEXT_LEN: usize = 36;

impl Id {
    /// An id from its bytes.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// An id from random bits, which come in with a command.
    #[must_use]
    pub const fn from_u128(bits: u128) -> Self {
        Self(bits.to_be_bytes())
    }

    /// The first 128 bits of the BLAKE3 hash of the kind, the parent and `bytes`. `bytes` is a name, or the canonical
    /// encoding of key values.
    #[must_use]
    pub fn derive(kind: Kind, parent: Option<Self>, bytes: &[u8]) -> Self {
        // To hash one slice is much faster than to feed a hasher.
        let mut input = Vec::with_capacity(18 + bytes.len());
        input.extend([kind as u8, u8::from(parent.is_some())]);
        if let Some(parent) = parent {
            input.extend_from_slice(&parent.0);
        }
        input.extend_from_slice(bytes);
        let mut id = [0; 16];
        id.copy_from_slice(&blake3::hash(&input).as_bytes()[..16]);
        Self(id)
    }

    /// Its bytes.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }

    /// Its bits.
    #[must_use]
    pub const fn to_u128(self) -> u128 {
        u128::from_be_bytes(self.0)
    }
}

impl Id {
    /// Each reply of the API has some ids.
    fn to_text(self) -> [u8; TEXT_LEN] {
        const HEX: &[u8; 16] = b"0123456789abcdef";
        let mut text = [b'-'; TEXT_LEN];
        for (byte, place) in self.0.into_iter().zip(PLACES) {
            text[place] = HEX[usize::from(byte >> 4)];
            text[place + 1] = HEX[usize::from(byte & 0xF)];
        }
        text
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(std::str::from_utf8(&self.to_text()).map_err(|_| fmt::Error)?)
    }
}

impl fmt::Debug for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Id {
    type Err = Error;

    /// Reads the hyphenated form, in either case.
    fn from_str(text: &str) -> Result<Self, Error> {
        let error = || Error::Id { text: text.chars().take(40).collect() };
        let bytes: &[u8; TEXT_LEN] = text.as_bytes().try_into().map_err(|_| error())?;
        // Every request has ids, so this avoids a branch per digit.
        let mut faults = 0;
        let mut read = |digits: &[u8]| {
            u128::from(digits.iter().fold(0_u64, |bits, digit| {
                let nibble = NIBBLES[usize::from(*digit)];
                faults |= nibble;
                bits << 4 | u64::from(nibble)
            }))
        };
        let first = read(&bytes[..8]) << 96 | read(&bytes[9..13]) << 80 | read(&bytes[14..18]) << 64;
        let bits = first | read(&bytes[19..23]) << 48 | read(&bytes[24..]);
        if faults > 15 || HYPHENS.iter().any(|place| bytes[*place] != b'-') {
            return Err(error());
        }
        Ok(Self::from_u128(bits))
    }
}

/// The value of each hexadecimal digit. All other bytes have 255.
const NIBBLES: [u8; 256] = {
    let (mut nibbles, mut value) = ([u8::MAX; 256], 0);
    while value < 16 {
        let digit = b"0123456789abcdef"[value as usize];
        (nibbles[digit as usize], nibbles[digit.to_ascii_uppercase() as usize]) = (value, value);
        value += 1;
    }
    nibbles
};

impl Serialize for Id {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if !serializer.is_human_readable() {
            return self.0.serialize(serializer);
        }
        serializer.serialize_str(std::str::from_utf8(&self.to_text()).map_err(serde::ser::Error::custom)?)
    }
}

impl<'de> Deserialize<'de> for Id {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text;

        impl Visitor<'_> for Text {
            type Value = Id;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an id in the form of a UUID")
            }

            fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<Id, E> {
                text.parse().map_err(E::custom)
            }
        }

        if deserializer.is_human_readable() {
            deserializer.deserialize_str(Text)
        } else {
            <[u8; 16]>::deserialize(deserializer).map(Self).map_err(D::Error::custom)
        }
    }
}

/// A number from one replicated counter. Every grant, creation and update takes the next number. Numbers are never
/// reused, not even after a restart from a snapshot, so a revision is also the fencing token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Revision(pub u64);

impl Revision {
    /// The next revision. `None` at the end of the counter: at a billion per second, that is after 584 years.
    #[must_use]
    pub const fn next(self) -> Option<Self> {
        match self.0.checked_add(1) {
            Some(next) => Some(Self(next)),
            None => None,
        }
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}
