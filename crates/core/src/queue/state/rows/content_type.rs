//! The content type of an item's data.

use std::{ops::Deref, sync::Arc};

use serde::{Deserialize, Serialize};

/// Many items share one. Unlike an `Arc<str>`, it takes a single word in each of their rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(in crate::queue) struct ContentType(pub(in crate::queue) Arc<Box<str>>);

impl From<Box<str>> for ContentType {
    fn from(text: Box<str>) -> Self {
        Self(Arc::new(text))
    }
}

impl Deref for ContentType {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}
