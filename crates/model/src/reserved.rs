//! Reserved keys: those that start with `_`.
//!
//! ```text
//!  _willow_queue_name   belongs to Willow, and is in the table of this file, like _willow_queue_waiting
//!  _tenant, _ci_run …   belong to clients that may set them; any client may match on them
//! ```
//! All other keys that start with `_willow_` are free for [`crate::fields`] of resources, which only queries use.

use crate::{Error, ValueRef, ValueType};

/// Keys that start with this belong to Willow.
pub const WILLOW_PREFIX: &str = "_willow_";

/// The `version` in the dequeues of push delivery to a task layer. Such a consumer declines what it does not know, but never registers.
pub const PUSH_VERSION: &str = "push";

/// The name of a queue, on all counters that this queue uses.
pub const QUEUE_NAME: &str = "_willow_queue_name";

/// On the counters of items that wait, and on the rules that limit them. These rules count nothing else, and no other rule
/// counts such items.
pub const QUEUE_WAITING: &str = "_willow_queue_waiting";

/// The name of a rule. Rules and overrides have it in the index only, so that queries can use it. It is not part of
/// their key values.
pub const RULE_NAME: &str = "_willow_limiter_rule_name";

/// The only field of a JSON object that stands for a result which could not be stored. Its value is the reason.
pub const RESULT_ERROR: &str = "_willow_result_error";

/// A key that belongs to Willow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReservedKey {
    /// `_willow_<service>_<name>`.
    pub key: &'static str,
    pub value_type: ValueType,
    /// What the value means.
    pub about: &'static str,
    /// Whether users can set it on a counter, too.
    pub is_for_counters: bool,
}

/// Every key of Willow that key values can have.
pub const RESERVED_KEYS: &[ReservedKey] = &[
    ReservedKey {
        key: QUEUE_NAME,
        value_type: ValueType::String,
        about: "The name of the queue, on every counter that the queue uses.",
        is_for_counters: true,
    },
    ReservedKey {
        key: QUEUE_WAITING,
        value_type: ValueType::Bool,
        about: "`true` on rules that limit how many items wait, and on the counters of these items.",
        is_for_counters: false,
    },
    ReservedKey {
        key: RULE_NAME,
        value_type: ValueType::String,
        about: "The name of the rule, on rules and overrides, for queries only.",
        is_for_counters: false,
    },
];

/// The definition of a key that belongs to Willow.
pub(crate) fn find(key: &str) -> Result<ReservedKey, Error> {
    let found = RESERVED_KEYS.iter().find(|reserved| reserved.key == key);
    found.copied().ok_or_else(|| Error::UnknownReservedKey { key: key.to_owned() })
}

/// Checks a reserved key. If it belongs to Willow, it must be defined, and its value must have the key's type or be the
/// wildcard.
pub(crate) fn check(key: &str, value: ValueRef<'_>) -> Result<(), Error> {
    if !key.starts_with(WILLOW_PREFIX) {
        return Ok(());
    }
    let (expected, found) = (find(key)?.value_type, value.value_type());
    if found == expected || found == ValueType::Any {
        return Ok(());
    }
    Err(Error::ReservedKeyType { key: key.to_owned(), expected, found })
}
