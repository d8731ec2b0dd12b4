//! Reads the parts of a request: body, path, query parameters and headers. Every fault becomes a problem that says what
//! to do.

mod body;
mod json;
mod params;
mod subject;
mod within;

pub(crate) use body::Body;
pub(crate) use json::check_depth;
pub(crate) use params::{Args, Commas, IfMatch, Named, Parameters};
pub(crate) use within::Within;
