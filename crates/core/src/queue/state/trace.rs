//! The trace to which an item belongs, so that a tracing system shows the work on it below the request that added it.
//!
//! In versions 2 and 3 of the log, it stood behind the content type, after a zero byte. Such items can still be stored.

use std::sync::Arc;

use super::rows::Item;
use crate::types::item::split_old_trace;

impl Item {
    /// The content type of its data, and its trace.
    pub(in crate::queue) fn content_type_and_trace(&self) -> (Box<str>, Option<Arc<str>>) {
        let (content_type, old_trace) = split_old_trace(&self.content_type);
        (content_type.into(), self.rare.trace.clone().or_else(|| old_trace.map(Into::into)))
    }
}
