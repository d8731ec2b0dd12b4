//! Streams of events about what has changed.

use serde::{Deserialize, Serialize};

use crate::keys::{Id, KeyValues};
#[cfg(feature = "schema")]
use crate::keys::{IdSchema, KeyValuesSchema};

/// An event of a stream. A client that applies all of them has the current list: `reset` empties it, `changed` adds or
/// replaces a resource, and `removed` removes one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum Event<T> {
    /// Discard your cached state. A `changed` for each existing resource follows, then `ready`. A stream starts with
    /// this event, unless it continues an earlier one. It is also sent if the changes in between are not known any
    /// more.
    Reset,
    /// The resource is new, or has changed. This is its current state. Changes that follow each other quickly may be
    /// coalesced into one event.
    Changed {
        /// The resource.
        resource: T,
    },
    /// The resource is gone. You may not have received it before.
    Removed {
        /// Its id.
        #[cfg_attr(feature = "schema", schema(value_type = IdSchema))]
        id: Id,
        /// Its key values.
        #[cfg_attr(feature = "schema", schema(value_type = KeyValuesSchema))]
        key_values: KeyValues,
    },
    /// Since the last `reset`, you have received all existing resources. From now on, events are sent when something
    /// changes.
    Ready,
}
