//! Identifiers: the selector of a resource in a request, the ids of waiters, and the numbers of spaces.

use serde::{Deserialize, Serialize};
use willow_model::{Id, Kind};

/// Selects a resource by its id or its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Selector {
    /// By id.
    Id(Id),
    /// By name.
    Name(Box<str>),
}

/// Identifies a waiting command. Never reused within a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct WaiterId(pub u64);

/// Identifies a space. A number is never used twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SpaceNumber(pub u64);

impl SpaceNumber {
    /// The space `default`, which always exists.
    pub const DEFAULT: Self = Self(0);
    /// Stands for a space that a restored one refers to, and that was not restored with it.
    pub const DELETED: Self = Self(u64::MAX);
}

/// The id of a queue by its name.
pub(crate) fn queue_id(name: &str) -> Id {
    Id::derive(Kind::Queue, None, name.as_bytes())
}

/// The id of the queue that a command names, whether there is one or not.
#[must_use]
pub fn id_of(queue: &Selector) -> Id {
    match queue {
        Selector::Id(id) => *id,
        Selector::Name(name) => queue_id(name),
    }
}
