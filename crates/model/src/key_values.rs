//! Sets of key-value pairs, which name resources.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use crate::encoding::{ENCODED_ANY, ENCODED_VALUE_BYTES};
use crate::{Error, Value, ValueRef, key, limits, reserved};

/// Who gives the key values, and what for. This decides what they may contain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// A user gives the metadata of a channel: no reserved keys, no wildcard.
    Metadata,
    /// A user names a lock, an item or a queue: no wildcard, and no keys that belong to Willow. Whether the user may set
    /// other reserved keys is a question of access control.
    User,
    /// A user names a counter: like [`Origin::User`], and also with the name of a queue.
    Counter,
    /// A user writes a pattern, that is, the key values of a rule or an override: the wildcard and all reserved keys are
    /// allowed.
    Pattern,
    /// A user asks which patterns match (`matching` in a query): all reserved keys are allowed, but not the wildcard.
    Probe,
    /// Willow itself: the same as for a pattern.
    Willow,
}

impl Origin {
    fn check(self, key: &str, value: ValueRef<'_>) -> Result<(), Error> {
        let any = matches!(self, Self::Pattern | Self::Willow);
        if key::is_reserved(key) {
            if self == Self::Metadata {
                return Err(Error::ReservedKey { key: key.to_owned() });
            }
            reserved::check(key, value)?;
            if matches!(self, Self::User | Self::Counter) && key.starts_with(reserved::WILLOW_PREFIX) {
                let is_for_counters = reserved::find(key)?.is_for_counters;
                if self == Self::User || !is_for_counters {
                    return Err(Error::MisplacedReservedKey { key: key.to_owned(), is_for_counters });
                }
            }
        } else if key.starts_with(key::METADATA_PREFIX) {
            return Err(Error::KeyMetadata { key: key.to_owned() });
        }
        if value == ValueRef::Any && !any {
            return Err(Error::AnyNotAllowed { key: key.to_owned() });
        }
        Ok(())
    }

    /// The maximum number of reserved pairs.
    fn reserved_pairs(self) -> usize {
        if self == Self::User { limits::RESERVED_PAIRS_OF_USERS } else { limits::RESERVED_PAIRS }
    }
}

/// A set of up to 32 user pairs and up to 8 reserved pairs.
///
/// It is one shared allocation with the canonical encoding. The pairs are sorted by the bytes of the key, and each is
/// stored as
/// ```text
/// key length (1 byte), key, value length (1 byte below 0x80, else 2 bytes with the top bit set), encoded value
/// ```
/// So comparing two sets compares bytes, and a clone is cheap. Two sets are equal if they have the same keys with
/// values of the same type and data.
#[derive(Clone)]
pub struct KeyValues(Arc<[u8]>);

impl KeyValues {
    /// No pairs, for things that need none, such as a queue without labels. An empty set cannot name a resource.
    #[must_use]
    pub fn none() -> Self {
        Self(Arc::from([]))
    }

    /// Key values from a user who names a lock, an item or a queue.
    ///
    /// # Errors
    /// See [`Builder::build`]. Keys that belong to Willow and the wildcard are errors, too.
    pub fn user<K, V>(pairs: impl IntoIterator<Item = (K, V)>) -> Result<Self, Error>
    where
        K: Into<String>,
        V: Into<Value>,
    {
        Self::collect(Origin::User, pairs)
    }

    /// Key values of a rule or an override.
    ///
    /// # Errors
    /// See [`Builder::build`]. An undefined key of Willow is an error, too.
    pub fn pattern<K, V>(pairs: impl IntoIterator<Item = (K, V)>) -> Result<Self, Error>
    where
        K: Into<String>,
        V: Into<Value>,
    {
        Self::collect(Origin::Pattern, pairs)
    }

    /// Key values for finding the patterns that match them.
    ///
    /// # Errors
    /// See [`Builder::build`]. Undefined keys of Willow and the wildcard are errors, too.
    pub fn probe<K, V>(pairs: impl IntoIterator<Item = (K, V)>) -> Result<Self, Error>
    where
        K: Into<String>,
        V: Into<Value>,
    {
        Self::collect(Origin::Probe, pairs)
    }

    /// Key values of the given origin.
    ///
    /// # Errors
    /// See [`Builder::build`].
    pub fn collect<K, V>(origin: Origin, pairs: impl IntoIterator<Item = (K, V)>) -> Result<Self, Error>
    where
        K: Into<String>,
        V: Into<Value>,
    {
        let mut builder = Self::builder(origin);
        for (key, value) in pairs {
            builder.push(key, value)?;
        }
        builder.build()
    }

    /// Starts with an empty set.
    #[must_use]
    pub fn builder(origin: Origin) -> Builder {
        Builder { origin, pairs: Vec::new() }
    }

    /// A copy with one more reserved pair, set by Willow. It replaces an earlier value of the same key.
    ///
    /// # Errors
    /// If the key does not belong to Willow, or if the value has the wrong type.
    pub fn with_reserved(&self, key: &str, value: impl Into<Value>) -> Result<Self, Error> {
        let value = value.into();
        reserved::find(key)?;
        let mut builder = Self::builder(Origin::Willow);
        for (other, value) in self.iter().filter(|(other, _)| *other != key) {
            builder.push(other, value)?;
        }
        builder.push(key, value)?;
        builder.build()
    }

    /// Checks that the pairs are allowed for `origin`.
    ///
    /// # Errors
    /// The error of the first pair that is not allowed.
    pub fn check(&self, origin: Origin) -> Result<(), Error> {
        self.iter().try_for_each(|(key, value)| origin.check(key, value))?;
        check_reserved_count(self.reserved_keys().count(), origin)
    }

    pub fn reserved_keys(&self) -> impl Iterator<Item = &str> {
        // The pairs are ordered by key, so these are together.
        let keys = self.encoded_pairs().map(|(key, _)| key).skip_while(|key| *key < "_");
        keys.take_while(|key| key::is_reserved(key))
    }

    /// The canonical encoding, from which ids are hashed.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Reads a canonical encoding. Checks structure, order, counts and values. Accepts undefined reserved keys, so that
    /// a node can read what a newer version wrote.
    ///
    /// # Errors
    /// [`Error::Encoding`] and others; it never panics.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Error> {
        let mut rest = bytes;
        let mut last: Option<&str> = None;
        let (mut user, mut reserved) = (0, 0);
        while !rest.is_empty() {
            let (key, value, after) = split_pair(rest)?;
            key::check(key)?;
            if key.starts_with(key::METADATA_PREFIX) {
                return Err(Error::KeyMetadata { key: key.to_owned() });
            }
            if last.is_some_and(|last| last >= key) {
                return Err(Error::encoding("keys are not in order"));
            }
            ValueRef::decode(value)?;
            *(if key::is_reserved(key) { &mut reserved } else { &mut user }) += 1;
            last = Some(key);
            rest = after;
        }
        check_counts(user, reserved)?;
        Ok(Self(bytes.into()))
    }

    /// The reverse of [`KeyValues::byte_pairs`]. The pairs must be ordered by key.
    ///
    /// # Errors
    /// As [`KeyValues::from_bytes`].
    pub fn from_byte_pairs<'a>(pairs: impl IntoIterator<Item = (&'a [u8], &'a [u8])>) -> Result<Self, Error> {
        let mut out = Vec::new();
        for (key, value) in pairs {
            out.push(u8::try_from(key.len()).map_err(|_| Error::encoding("a key is too long"))?);
            out.extend_from_slice(key);
            push_length(&mut out, value.len());
            out.extend_from_slice(value);
        }
        Self::from_bytes(&out)
    }

    /// The pairs, ordered by key.
    #[must_use]
    pub fn iter(&self) -> Iter<'_> {
        Iter(self.encoded_pairs())
    }

    /// The pairs with their values encoded, ordered by key.
    #[must_use]
    pub fn encoded_pairs(&self) -> EncodedPairs<'_> {
        EncodedPairs { rest: &self.0 }
    }

    /// The pairs with their keys as bytes. This avoids checking each key as UTF-8 when many patterns are matched
    /// against one set.
    #[must_use]
    pub fn byte_pairs(&self) -> BytePairs<'_> {
        BytePairs { rest: &self.0 }
    }

    /// The value of a key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<ValueRef<'_>> {
        self.get_encoded(key).map(valid_value)
    }

    /// The encoded value of a key.
    #[must_use]
    pub fn get_encoded(&self, key: &str) -> Option<&[u8]> {
        let mut pairs = self.byte_pairs().skip_while(|(other, _)| *other < key.as_bytes());
        pairs.next().filter(|(other, _)| *other == key.as_bytes()).map(|(_, value)| value)
    }

    /// The number of user pairs.
    #[must_use]
    pub fn user_len(&self) -> usize {
        self.encoded_pairs().filter(|(key, _)| !key::is_reserved(key)).count()
    }

    /// Whether any value is the wildcard.
    #[must_use]
    pub fn contains_any(&self) -> bool {
        self.encoded_pairs().any(|(_, value)| value == ENCODED_ANY)
    }
}

/// Collects pairs for [`KeyValues`].
#[derive(Debug)]
pub struct Builder {
    origin: Origin,
    pairs: Vec<(Box<str>, Value)>,
}

impl Builder {
    /// Adds a pair.
    ///
    /// # Errors
    /// If the key or value is malformed, or not allowed for this origin.
    pub fn push(&mut self, key: impl Into<String>, value: impl Into<Value>) -> Result<(), Error> {
        let (key, value) = (key.into(), value.into());
        // Reject far too many pairs before collecting them all.
        if self.pairs.len() == limits::PAIRS + limits::RESERVED_PAIRS {
            return Err(Error::TooManyPairs { len: self.pairs.len() + 1 });
        }
        key::check(&key)?;
        self.origin.check(&key, value.as_ref())?;
        value.as_ref().check().map_err(|error| error.at(&key))?;
        self.pairs.push((key.into(), value));
        Ok(())
    }

    /// Checks the whole set and encodes it.
    ///
    /// # Errors
    /// [`Error::DuplicateKey`], [`Error::NoPairs`], [`Error::TooManyPairs`],
    /// [`Error::TooManyReserved`].
    pub fn build(mut self) -> Result<KeyValues, Error> {
        let reserved = self.pairs.iter().filter(|(key, _)| key::is_reserved(key)).count();
        check_counts(self.pairs.len() - reserved, reserved)?;
        check_reserved_count(reserved, self.origin)?;
        self.pairs.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        if let Some(twice) = self.pairs.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            return Err(Error::DuplicateKey { key: twice[0].0.to_string() });
        }
        let mut out = Vec::with_capacity(self.pairs.len() * USUAL_PAIR_BYTES);
        let mut value_bytes = Vec::with_capacity(USUAL_PAIR_BYTES);
        for (key, value) in &self.pairs {
            out.push(u8::try_from(key.len()).expect("the key's length was checked"));
            out.extend_from_slice(key.as_bytes());
            value_bytes.clear();
            value.as_ref().encode_into(&mut value_bytes);
            push_length(&mut out, value_bytes.len());
            out.extend_from_slice(&value_bytes);
        }
        Ok(KeyValues(out.into()))
    }
}

fn check_counts(user: usize, reserved: usize) -> Result<(), Error> {
    // A pattern may have only reserved keys, for example a limit on a whole queue.
    if user + reserved == 0 {
        return Err(Error::NoPairs);
    }
    if user > limits::PAIRS {
        return Err(Error::TooManyPairs { len: user });
    }
    check_reserved_count(reserved, Origin::Willow)
}

fn check_reserved_count(len: usize, origin: Origin) -> Result<(), Error> {
    let most = origin.reserved_pairs();
    if len <= most { Ok(()) } else { Err(Error::TooManyReserved { len, most }) }
}

/// Buffers of this size seldom have to grow.
const USUAL_PAIR_BYTES: usize = 48;

const LONG: u8 = 0x80;

fn push_length(out: &mut Vec<u8>, len: usize) {
    const { assert!(ENCODED_VALUE_BYTES < 0x8000, "a value's length fits 15 bits") };
    let [high, low] = u16::try_from(len).expect("the value's length was checked").to_be_bytes();
    if len >= usize::from(LONG) {
        out.push(high | LONG);
    }
    out.push(low);
}

/// Splits `bytes` into the first key, its encoded value, and the rest.
fn split_pair(bytes: &[u8]) -> Result<(&str, &[u8], &[u8]), Error> {
    let cut = || Error::encoding("a pair is cut short");
    let (&key_len, bytes) = bytes.split_first().ok_or_else(cut)?;
    let (key, bytes) = bytes.split_at_checked(key_len.into()).ok_or_else(cut)?;
    let key = std::str::from_utf8(key).map_err(|_| Error::encoding("a key is not UTF-8"))?;
    let (&first, mut bytes) = bytes.split_first().ok_or_else(cut)?;
    let mut value_len = usize::from(first);
    if first & LONG != 0 {
        let (&low, rest) = bytes.split_first().ok_or_else(cut)?;
        value_len = usize::from(u16::from_be_bytes([first & !LONG, low]));
        if value_len < usize::from(LONG) {
            return Err(Error::encoding("a length is longer than it need be"));
        }
        bytes = rest;
    }
    let (value, rest) = bytes.split_at_checked(value_len).ok_or_else(cut)?;
    Ok((key, value, rest))
}

fn valid_value(bytes: &[u8]) -> ValueRef<'_> {
    ValueRef::decode(bytes).expect("key values hold only encodings that were checked when built")
}

/// Iterator over the pairs of [`KeyValues`].
#[derive(Debug, Clone)]
pub struct Iter<'a>(EncodedPairs<'a>);

impl<'a> Iterator for Iter<'a> {
    type Item = (&'a str, ValueRef<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next().map(|(key, value)| (key, valid_value(value)))
    }
}

/// Iterator over the pairs of [`KeyValues`], with encoded values.
#[derive(Debug, Clone)]
pub struct EncodedPairs<'a> {
    rest: &'a [u8],
}

impl<'a> Iterator for EncodedPairs<'a> {
    type Item = (&'a str, &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let (key, value, rest) =
            split_pair(self.rest).expect("key values hold only pairs that were checked when built");
        self.rest = rest;
        Some((key, value))
    }
}

/// Iterator over the pairs of [`KeyValues`], with the bytes of keys and of encoded values.
#[derive(Debug, Clone)]
pub struct BytePairs<'a> {
    rest: &'a [u8],
}

impl<'a> BytePairs<'a> {
    /// The pairs in the result of [`KeyValues::as_bytes`], without a copy.
    #[must_use]
    pub const fn of(encoding: &'a [u8]) -> Self {
        Self { rest: encoding }
    }
}

impl<'a> Iterator for BytePairs<'a> {
    type Item = (&'a [u8], &'a [u8]);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let (&key_len, rest) = self.rest.split_first()?;
        let (key, rest) = rest.split_at_checked(key_len.into())?;
        let (&first, mut rest) = rest.split_first()?;
        let mut value_len = usize::from(first);
        if first & LONG != 0 {
            let (&low, after) = rest.split_first()?;
            value_len = usize::from(u16::from_be_bytes([first & !LONG, low]));
            rest = after;
        }
        let (value, rest) = rest.split_at_checked(value_len)?;
        self.rest = rest;
        Some((key, value))
    }
}

impl<'a> IntoIterator for &'a KeyValues {
    type Item = (&'a str, ValueRef<'a>);
    type IntoIter = Iter<'a>;

    fn into_iter(self) -> Iter<'a> {
        self.iter()
    }
}

impl PartialEq for KeyValues {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0 == other.0
    }
}

impl Eq for KeyValues {}

impl Hash for KeyValues {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

/// An arbitrary but fixed order: by the bytes.
impl Ord for KeyValues {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.cmp(&other.0)
    }
}

impl PartialOrd for KeyValues {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Debug for KeyValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{{self}}}")
    }
}
