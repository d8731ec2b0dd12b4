//! A counter, with the limits that apply to it.

use willow_model::{Id, KeyValues};

use super::{
    bucket::Bucket,
    rows::{Counter, LimitRef},
};
use crate::{WaiterId, table::Slot};

/// A counter to which an amount is to be added.
#[derive(Debug)]
pub(in crate::limiter) struct Target {
    pub(in crate::limiter) id: Id,
    pub(in crate::limiter) key_values: KeyValues,
    /// Its slot, if it exists.
    pub(in crate::limiter) counter: Option<Slot<Counter>>,
    /// In the order in which they are checked.
    pub(in crate::limiter) limits: Vec<AppliedLimit>,
    /// The values of the buckets of a new counter, one after the other. Empty if the counter exists.
    pub(in crate::limiter) values: Vec<u8>,
    /// The time of this state.
    pub(in crate::limiter) now_ms: u64,
}

/// A limit that applies to a counter.
#[derive(Clone, Copy, Debug)]
pub(in crate::limiter) struct AppliedLimit {
    pub(in crate::limiter) limit: LimitRef,
    /// False while the limit is created or deleted: then it counts, but denies nothing.
    pub(in crate::limiter) is_in_force: bool,
    /// False if it is only here for its [`AppliedLimit::unchecked`] waiter.
    pub(in crate::limiter) is_counted: bool,
    /// `None` if this bucket does not exist yet.
    pub(in crate::limiter) bucket: Option<Slot<Bucket>>,
    /// If the limit has a window: what has started in it.
    pub(in crate::limiter) begun: Option<u128>,
    /// Where the bucket's part of [`Target::values`] ends. It starts where the one before ends.
    pub(in crate::limiter) end: usize,
    /// What the request counts here, in the unit of the rule. With 0, the limit does not concern it.
    pub(in crate::limiter) requested: u64,
    /// How much its [throttle](super::throttle) lets start. With 0, nothing does.
    pub(in crate::limiter) allowance: u64,
    /// A waiter here that goes before younger requests, [whatever the limit allows](crate::limiter::admission::unchecked).
    pub(in crate::limiter) unchecked: Option<WaiterId>,
}

impl AppliedLimit {
    /// A limit that is in force, before anything is looked up.
    pub(in crate::limiter) const fn new(limit: LimitRef, bucket: Option<Slot<Bucket>>) -> Self {
        Self {
            limit,
            is_in_force: true,
            is_counted: true,
            bucket,
            begun: None,
            end: 0,
            requested: 0,
            allowance: u64::MAX,
            unchecked: None,
        }
    }

    pub(in crate::limiter) fn is_behind_unchecked(self, age: WaiterId) -> bool {
        self.unchecked.is_some_and(|first| first < age)
    }
}
