//! How Willow's types become bytes: in its log, in snapshots, and between nodes.
//!
//! ```text
//! layout     a struct                                      can it get another field?
//! Fixed      its fields                                    no: this is what `postcard` writes
//! Growing    its length · its fields                       yes, at its end
//! ```
//! In the growing layout, a reader skips the fields that it does not know. Fields at the end of a struct whose bytes are all
//! zero are left out, and what is missing reads as zero: `None`, 0, an empty list or text, the first variant.
//!
//! **A new field** goes at the end of its struct, and its name begins with the version of the log that brings it:
//! `#[serde(rename = "+4 trace")]`. The fixed layout leaves such fields out. [`write()`] tells from which version on everything
//! in the value can be read, so a node can hold back a value that others do not know.

#[cfg(test)]
mod tests;

mod read;
mod write;

use serde::{Deserialize, Serialize};

/// How the fields of structs are laid out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// A struct is its fields.
    Fixed,
    /// A struct is its length and its fields.
    Growing,
}

/// Begins a value of the growing layout: see [`write_marked`]. `postcard` writes no number with a needless zero at its end, so
/// no value of the fixed layout that starts with a number, a variant or an option begins with these bytes.
const MARK: [u8; 2] = [0x80, 0x00];

/// Why bytes cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// They end too early.
    #[error("it ends too early")]
    End,
    /// More bytes follow.
    #[error("{0} bytes too many")]
    TooMany(usize),
    /// A number is too large for its field.
    #[error("a number is too large")]
    TooLarge,
    /// A byte is not valid at its position.
    #[error("byte {0} cannot stand here")]
    Unexpected(u8),
    /// Values are nested too deeply.
    #[error("more than {DEPTH} values are nested")]
    TooDeep,
    /// The type of the value refuses it.
    #[error("{0}")]
    Refused(Box<str>),
    /// The type has something that has no encoding.
    #[error("this type has no encoding")]
    Unsupported,
}

/// Values can be nested this deeply. Willow's own limits are much lower.
const DEPTH: u8 = 128;

/// An encoded value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// The bytes, after those that were there before.
    pub bytes: Vec<u8>,
    /// The highest version in the names of fields that have a value. 0 if there are none. The fixed layout leaves these fields
    /// out.
    pub since: u32,
}

/// Appends a value to `bytes`.
///
/// # Errors
/// If the type has something that has no encoding, such as a list of unknown length.
pub fn write<T: Serialize + ?Sized>(layout: Layout, bytes: Vec<u8>, value: &T) -> Result<Written, Error> {
    write::write(layout, bytes, value)
}

/// Like [`write()`], but [`read_marked`] finds out in which layout the value is.
///
/// # Errors
/// See [`write()`].
pub fn write_marked<T: Serialize + ?Sized>(layout: Layout, mut bytes: Vec<u8>, value: &T) -> Result<Written, Error> {
    if layout == Layout::Growing {
        bytes.extend_from_slice(&MARK);
    }
    write::write(layout, bytes, value)
}

/// The encoding of a value.
///
/// # Panics
/// If the type has something that has no encoding. None of Willow's types has.
#[must_use]
pub fn to_vec<T: Serialize + ?Sized>(layout: Layout, value: &T) -> Vec<u8> {
    write(layout, Vec::new(), value).expect("Willow's types have an encoding").bytes
}

/// The bytes that a value had in the first log. Bounds count them, so that each version refuses the same.
#[must_use]
pub fn fixed_len<T: Serialize + ?Sized>(value: &T) -> usize {
    to_vec(Layout::Fixed, value).len()
}

/// Reads a value, and returns the bytes after it.
///
/// # Errors
/// If the bytes do not begin with such a value.
pub fn read_first<'a, T: Deserialize<'a>>(layout: Layout, bytes: &'a [u8]) -> Result<(T, &'a [u8]), Error> {
    read::read(layout, bytes)
}

/// Reads a value that [`write_marked`] has written, and returns the bytes after it.
///
/// # Errors
/// If the bytes do not begin with such a value.
pub fn read_marked<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<(T, &'a [u8]), Error> {
    read_first(layout_of_marked(bytes), bytes.strip_prefix(&MARK).unwrap_or(bytes))
}

/// Reads a value that has all the bytes.
///
/// # Errors
/// If they are not such a value.
pub fn from_bytes<'a, T: Deserialize<'a>>(layout: Layout, bytes: &'a [u8]) -> Result<T, Error> {
    whole(read_first(layout, bytes)?)
}

/// Reads a value that [`write_marked`] has written, and that has all the bytes.
///
/// # Errors
/// If they are not such a value.
pub fn from_marked_bytes<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Error> {
    whole(read_marked(bytes)?)
}

/// The layout of what [`write_marked`] has written.
#[must_use]
pub fn layout_of_marked(bytes: &[u8]) -> Layout {
    if bytes.starts_with(&MARK) { Layout::Growing } else { Layout::Fixed }
}

fn whole<T>((value, rest): (T, &[u8])) -> Result<T, Error> {
    if rest.is_empty() { Ok(value) } else { Err(Error::TooMany(rest.len())) }
}

/// Whether a field is not in the fixed layout.
#[inline]
fn is_new(name: &str) -> bool {
    name.as_bytes().first() == Some(&b'+')
}
