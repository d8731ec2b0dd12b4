//! The options of an item. Several types of the API have them.

/// Defines a type that has the options of an item after its other fields.
macro_rules! with_item_options {
    ($(#[$meta:meta])* pub struct $name:ident { $($fields:tt)* }) => {
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        #[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
        #[serde(deny_unknown_fields, remote = "Self")]
        $(#[$meta])*
        pub struct $name {
            $($fields)*
            /// If another item comes into its channel while it waits, that item replaces it.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub updatable: Option<bool>,
            /// The retry limit: the number of deliveries before it is dead-lettered, at least 1, or `"unlimited"`.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub max_attempts: Option<Limit>,
            /// The retry backoff: the delay between two attempts.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub backoff: Option<Backoff>,
            /// Its new position in the channel if an attempt fails.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub retry_position: Option<Position>,
            /// The lease of a delivery (visibility timeout), in ms.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[cfg_attr(feature = "schema", schema(minimum = 100, maximum = 2592000000_i64))]
            pub lease_ms: Option<u64>,
            /// Items with a larger priority go first.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub priority: Option<i32>,
            /// How much one delivery counts under the limits, at least 1. For example, the number of GPUs that a job
            /// needs.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[cfg_attr(feature = "schema", schema(minimum = 1, maximum = 1000000))]
            pub weight: Option<u32>,
            /// Whether the items of a channel are processed in strict FIFO order: one at a time, and if one fails, the
            /// others wait until it is retried.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub in_order: Option<bool>,
            /// Timeout: the longest time that one attempt may take, in ms, whatever its heartbeats say. Then it fails, and
            /// its limits are freed. At least 100, or 0 for no timeout. An update of a queue that leaves it out keeps it.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[cfg_attr(feature = "schema", schema(maximum = 31622400000_i64))]
            pub max_runtime_ms: Option<u64>,
        }
    };
}

pub(crate) use with_item_options;
