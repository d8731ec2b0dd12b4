//! Errors of the Limiter.

use serde::{Deserialize, Serialize};
use willow_model::{Id, Revision};

use super::limit::Blocking;

/// Why a Limiter command was refused.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, thiserror::Error)]
pub enum Error {
    /// At least one limit has no capacity.
    #[error("the limit is reached; denied_by lists every rule that refuses")]
    LimitReached {
        /// All limits without enough capacity.
        denied_by: Vec<Blocking>,
        /// The longest `retry_after_ms` of these limits, if all of them have one.
        retry_after_ms: Option<u64>,
    },
    /// There is no such rule.
    #[error("no such rule")]
    NoSuchRule,
    /// There is no such override.
    #[error("no such override")]
    NoSuchOverride,
    /// There is no such counter.
    #[error("no such counter: nothing is counted there")]
    NoSuchCounter,
    /// There is no such hold. It was released, or its lease ended.
    #[error("no such hold: it was released or its lease expired")]
    NoSuchHold,
    /// The name or the key values are already in use.
    #[error("{what} exists already, with this name or these key values; change it, delete it, or choose others")]
    AlreadyExists {
        /// The existing rule or override.
        existing: Id,
        /// What it is, with its name.
        what: Box<str>,
    },
    /// The revision in `If-Match` is out of date.
    #[error("the revision is {current}; read it again, then retry the edit")]
    RevisionMismatch {
        /// The current revision.
        current: Revision,
    },
    /// Key values can never change.
    #[error("key_values cannot be changed: delete and create instead")]
    KeyValuesChanged,
    /// The override does not fit its rule.
    #[error("the override needs all keys of its rule, with the same values unless those are `any`; correct {key:?}")]
    NotNarrower {
        /// The first key that does not fit.
        key: Box<str>,
    },
    /// The counter has less than the requested amount.
    #[error("only {available} can be subtracted, because the rest of the counter belongs to holds and items in flight")]
    Underflow {
        /// The amount that can be subtracted.
        available: u64,
    },
    /// The sum does not fit in 64 bits.
    #[error("the amount would overflow the counter or a bucket")]
    Overflow,
    /// A value is outside its bounds.
    #[error("{field} is out of bounds: {bounds}")]
    OutOfBounds {
        /// The field.
        field: Box<str>,
        /// The allowed values.
        bounds: Box<str>,
    },
    /// The limit for rules or overrides is reached.
    #[error("the limit for rules or overrides is reached; delete some")]
    TooMany,
    /// The limit for different sets of keys is reached.
    #[error(
        "there are rules, or overrides, with {} different sets of keys already: use a set that others have, each key \
         again with a value or with `any`",
        crate::limits::SHAPES
    )]
    TooManyShapes,
    /// A share has another value than its rule.
    #[error(
        "a share divides the limit of each bucket, so it cannot choose a value for {key:?}, which is a key of its rule; name a \
         key that the rule does not have, or use a rule without {key:?} to divide one limit among its values"
    )]
    ShareOfRuleKey {
        /// The first such key.
        key: Box<str>,
    },
}
