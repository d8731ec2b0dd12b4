//! Files and settings as people have them.
//!
//! | what people have | file |
//! |---|---|
//! | text with a byte-order mark, or in UTF-16 | [`text`] |
//! | lists of things in CSV, or in a spreadsheet | [`table`] |
//! | certificates and keys in several formats | `certificates.rs` |
//! | servers whose certificates need an exception from the usual checks | `verifier.rs` |
//! | settings with quotes that no shell has removed, and other mistakes | `mistakes.rs` |
//!
//! **Architecture invariant.** Nothing is guessed. What has no clear meaning is refused, and the reason says how to correct it.
#![warn(missing_docs)]

mod certificates;
mod mistakes;
pub mod table;
pub mod text;
mod verifier;

pub use certificates::{certificates, private_key};
pub use mistakes::{mistake, mistake_in_path};
pub use verifier::{Rejection, verifier_with};
