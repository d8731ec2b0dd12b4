//! Selects a resource in a request.

use serde::{Deserialize, Serialize};
use willow_model::Id;

/// Selects a resource by its id or its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Selector {
    /// By id.
    Id(Id),
    /// By name.
    Name(Box<str>),
}
