//! Errors in queries.

use std::fmt;

/// Characters of one field or key that a path shows: any valid key.
const PATH_PART_CHARS: usize = 140;

/// An error in a query, and its position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    /// The path of the field, such as `or[1].where.cpu.gte`. Empty if the error is about the whole query.
    pub path: String,
    /// What is wrong, and how to correct it.
    pub reason: String,
}

impl Error {
    pub(crate) fn new(path: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { path: path.into(), reason: reason.into() }
    }

    /// Adds an outer field or item to the front of the path.
    pub(crate) fn within(mut self, outer: &str) -> Self {
        // The path may contain text of a user, and is shown in terminals and logs, so it is shortened.
        let shown = outer.chars().take(PATH_PART_CHARS);
        let outer: String = shown.map(|c| if c.is_control() { char::REPLACEMENT_CHARACTER } else { c }).collect();
        let dot = if self.path.is_empty() || self.path.starts_with('[') { "" } else { "." };
        self.path = format!("{outer}{dot}{}", self.path);
        self
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.path.is_empty() {
            write!(f, "{}: ", self.path)?;
        }
        f.write_str(&self.reason)
    }
}

impl std::error::Error for Error {}
