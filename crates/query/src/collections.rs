//! The containers that the index and the pattern trie share. They know nothing about queries.

pub(crate) mod by_hash;
pub(crate) mod cache_line;
pub(crate) mod interner;
pub(crate) mod slab;
