//! The columns of CSV files that `willow item import` reads again. They have everything that a new item can have.

use super::Columns;

/// The prefix of a column with an option of an item. Without it, `weight` would take the column of a key with that name.
pub(crate) const OPTIONS: &str = "options.";

/// A new item has no such option, so an import moves it to the front afterwards.
pub(crate) const FRONT: &str = "options.front";
/// A new item has these among its dependencies.
pub(crate) const AFTER_GROUPS: &str = "options.after_groups";

/// The columns before the semicolon, those of all options, and the columns after it.
macro_rules! with_options {
    ($($before:expr),+; $($after:expr),*) => {
        &[
            $($before,)+
            "options.content_type",
            "options.traceparent",
            "options.updatable",
            "options.max_attempts",
            "options.backoff.initial_ms",
            "options.backoff.factor",
            "options.backoff.max_ms",
            "options.backoff.jitter",
            "options.retry_position",
            "options.lease_ms",
            "options.weight",
            "options.in_order",
            "options.expires_in_ms",
            "?options.max_runtime_ms",
            "?options.costs",
            "?options.group",
            "?options.group_index",
            "?options.after_groups",
            "?options.on_failure",
            "?options.declared",
            $($after,)*
        ]
    };
}

pub(crate) const ITEMS: Columns = with_options![
    "id",
    "key_values",
    "state",
    "due_in_ms",
    "consumer",
    "cancelled",
    "attempts",
    "priority",
    "age_ms",
    "reason",
    "data_bytes",
    "data",
    "data_base64",
    "data_error",
    "after",
    "if_failed",
    "revision";
    FRONT
];

pub(crate) const DEAD_LETTERS: Columns = with_options![
    "id",
    "key_values",
    "death",
    "attempts",
    "priority",
    "age_ms",
    "reason",
    "data",
    "data_bytes",
    "data_base64",
    "data_error",
    "due_in_ms",
    "after",
    "if_failed",
    "revision";
];

/// The columns that an import does not read as keys. It does not know which of the two lists it has.
pub(crate) fn fields() -> impl Iterator<Item = &'static str> {
    ITEMS.iter().chain(DEAD_LETTERS).map(|column| column.trim_start_matches('?'))
}
