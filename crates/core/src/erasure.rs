//! Erases everything that has one key value, such as `tenant=acme`. docs/adr/0041-an-erasure-keeps-no-state.md explains the design.
//!
//! ```text
//!  Position ── FindErasable (read) ──► the first row with the value ── Erase (command) ──► Position ── …
//! ```
//! The machine does not know that an erasure is under way, so it never stores the value.

pub use crate::{
    command::erase::Erase,
    read::erasable::{Erasable, FindErasable},
    types::erasure::{Counts, Findings, Kept, KeptKind, Position, Selection},
};
