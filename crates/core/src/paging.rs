//! Reads one page of a collection, in bounded steps, with or without an index for its order.

pub(crate) mod draw;
pub(crate) mod first_places;
pub(crate) mod indexed;
pub(crate) mod scanned_rows;
pub(crate) mod with_fields;
