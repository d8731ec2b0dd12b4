#![doc = include_str!("../../../docs/reference/query-language.md")]
//!
//! # In the code
//! The reader is a lexer with a recursive descent parser, whose depth is limited by
//! [`willow_model::limits::QUERY_TEXT_NESTING`]. It is written by hand, because the grammar is small, and so that every
//! error can show what was expected and what was found. `Display` writes queries.

mod error;
mod lexer;
mod parser;
mod printer;

use std::str::FromStr;

pub use error::TextError;

use crate::ast::{Filter, Query};

/// Words that need backquotes if they are used as keys.
const WORDS: [&str; 12] =
    ["and", "or", "not", "matching", "ids", "key_count", "order", "limit", "page_token", "pick", "count", "explain"];

/// The words that start a clause. The others are used in filters.
const CLAUSES: &[&str] = WORDS.split_at(3).1;

impl Query {
    /// The `limit` that is written in a query's text. It can be larger than a page, for those who fetch all pages.
    #[must_use]
    pub fn written_limit(text: &str) -> Option<u64> {
        parser::written_limit(text)
    }
}

impl FromStr for Query {
    type Err = TextError;

    /// Reads and checks a query's text.
    fn from_str(text: &str) -> Result<Self, TextError> {
        parser::query(text)
    }
}

impl FromStr for Filter {
    type Err = TextError;

    /// Reads and checks a filter's text: a query without clauses.
    fn from_str(text: &str) -> Result<Self, TextError> {
        parser::filter(text)
    }
}
