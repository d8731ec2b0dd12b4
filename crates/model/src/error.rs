//! Errors in keys, values, names and ids.

use crate::value::ValueType;
use crate::{limits, reserved};

/// Why an input was rejected. The message tells the caller what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The key is empty.
    #[error("a key must not be empty")]
    KeyEmpty,
    /// A key longer than [`limits::KEY_BYTES`].
    #[error("the key has {len} bytes; shorten it to at most {}", limits::KEY_BYTES)]
    KeyTooLong {
        /// Its length in bytes.
        len: usize,
    },
    /// A key with a control character.
    #[error("the key {key:?} has a control character; remove it")]
    KeyControl { key: String },
    /// A user key that starts with `metadata.`, which addresses channel metadata in queries.
    #[error(
        "the key {key:?} starts with \"metadata.\", which addresses channel metadata in queries; choose another name"
    )]
    KeyMetadata { key: String },
    /// A key that starts with `_`, in metadata.
    #[error("the key {key:?} is reserved; choose a name that does not start with \"_\"")]
    ReservedKey { key: String },
    /// A key that starts with `_willow_`, but does not exist.
    #[error("there is no key {key:?}; the keys of Willow are {}", willow_keys())]
    UnknownReservedKey { key: String },
    /// A key of Willow, on a resource that cannot have it.
    #[error(
        "the key {key:?} cannot be set here; {}",
        if *is_for_counters { "it is for counters, rules and queries" } else { "it is for queries" }
    )]
    MisplacedReservedKey {
        key: String,
        /// Whether a counter can have it.
        is_for_counters: bool,
    },
    /// A reserved key with a value of the wrong type.
    #[error("the reserved key {key:?} takes a value of type {expected}, not {found}")]
    ReservedKeyType {
        key: String,
        /// The type that the key needs.
        expected: ValueType,
        /// The type of the given value.
        found: ValueType,
    },
    /// The same key twice.
    #[error("the key {key:?} is given twice; give each key once")]
    DuplicateKey { key: String },
    /// No pairs.
    #[error("key values need at least one pair")]
    NoPairs,
    /// More than [`limits::PAIRS`] user pairs.
    #[error("{len} pairs are too many; give at most {}", limits::PAIRS)]
    TooManyPairs {
        /// How many were given.
        len: usize,
    },
    /// Too many reserved pairs.
    #[error("{len} keys that start with \"_\" are too many; give at most {most}")]
    TooManyReserved {
        /// How many were given.
        len: usize,
        /// How many are possible here.
        most: usize,
    },
    /// The wildcard where a concrete value is needed.
    #[error(
        "the key {key:?} has the wildcard `any`, which only a pattern (a rule's or an override's key values) may have; give a concrete value"
    )]
    AnyNotAllowed { key: String },
    /// A string value longer than [`limits::VALUE_STRING_BYTES`].
    #[error("the string has {len} bytes; shorten it to at most {}", limits::VALUE_STRING_BYTES)]
    StringTooLong {
        /// Its length in bytes.
        len: usize,
    },
    /// NaN or an infinity.
    #[error("NaN and infinities are not values; give a finite number")]
    NotFinite,
    /// A type name that does not exist.
    #[error("{name:?} is not a type; use one of {}", ValueType::NAMES.join(", "))]
    UnknownType {
        /// The name given.
        name: String,
    },
    /// A number that its type cannot hold.
    #[error("{value} does not fit the type {value_type}")]
    OutOfRange {
        /// The number, as given.
        value: String,
        value_type: ValueType,
    },
    /// A bare JSON number that is neither an `i64` nor safely an `f64`.
    #[error(
        "the number {value} is beyond i64; write {{\"u64\": …}} for an unsigned integer or {{\"f64\": …}} for a float"
    )]
    BareNumber {
        /// The number, as given.
        value: String,
    },
    /// JSON of an unexpected type.
    #[error("expected {expected}, found {found}")]
    Shape {
        /// What was expected.
        expected: &'static str,
        /// What was found instead.
        found: String,
    },
    /// Bytes that are not a canonical encoding.
    #[error("not a canonical encoding: {reason}")]
    Encoding {
        /// What is wrong.
        reason: &'static str,
    },
    /// Text that is not an id.
    #[error("{text:?} is not an id; an id looks like 0190163d-8694-739b-aea5-966c26f8ad91")]
    Id { text: String },
    /// Text that cannot be a name.
    #[error("{name:?} cannot be a name: {reason}")]
    Name {
        /// The text, cut short.
        name: String,
        /// What is wrong and what to do.
        reason: &'static str,
    },
    /// A syntax error in the text form of key values.
    #[error("at byte {at}: {reason}")]
    Text {
        /// Position of the error, in bytes from the start.
        at: usize,
        /// What is wrong and what to do.
        reason: String,
    },
    /// An error in the value of one key.
    #[error("key {key:?}: {error}")]
    At { key: String, error: Box<Self> },
}

impl Error {
    /// Wraps the error with the key that it is about.
    #[must_use]
    pub fn at(self, key: &str) -> Self {
        Self::At { key: key.to_owned(), error: Box::new(self) }
    }

    /// The innermost error, without the keys around it.
    #[must_use]
    pub fn root(&self) -> &Self {
        let mut error = self;
        while let Self::At { error: inner, .. } = error {
            error = inner;
        }
        error
    }

    /// Whether the error is about a reserved key. The API then responds with `RESERVED_KEY`.
    #[must_use]
    pub fn is_reserved_key(&self) -> bool {
        matches!(
            self.root(),
            Self::ReservedKey { .. }
                | Self::UnknownReservedKey { .. }
                | Self::MisplacedReservedKey { .. }
                | Self::ReservedKeyType { .. }
                | Self::TooManyReserved { .. }
        )
    }

    pub(crate) fn encoding(reason: &'static str) -> Self {
        Self::Encoding { reason }
    }
}

fn willow_keys() -> String {
    reserved::RESERVED_KEYS.iter().map(|reserved| reserved.key).collect::<Vec<_>>().join(", ")
}
