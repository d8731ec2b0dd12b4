//! Willow's query language and engine: queries ([`ast`]), their JSON and text forms, their meaning ([`eval`]), page
//! tokens, and the indexes and planner that answer them.

pub mod ast;
mod check;
mod collections;
mod error;
pub mod eval;
mod facets;
mod fields;
pub mod index;
pub mod json;
#[cfg(any(test, feature = "testing"))]
pub mod naive;
pub mod other_type;
mod page_search;
pub mod page_token;
pub mod plan;
mod position;
mod rng;
mod sample;
mod scan;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod text;
mod threshold;
mod trie;

pub use ast::{Direction, Filter, KeyCount, Missing, Op, OrderBy, Pick, Query, TypeSet};
pub use collections::by_hash::NumbersByHash;
pub use error::Error;
pub use facets::{FACETS_SHOWN, Facet, FacetQuery, FacetSearch, Facets, Resources};
pub use fields::Divided;
pub use index::{Index, Matched, Options};
pub use page_search::PageSearch;
pub use page_token::{PageTokenError, PageTokens};
pub use plan::{Compiled, Count, Page, Plan, Run};
pub use position::Position;
pub use scan::Scan;
pub use text::TextError;
pub use trie::PatternTrie;
