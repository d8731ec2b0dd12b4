//! Options of an item, some of which may be missing.

use crate::types::item::{Backoff, ItemOptions, SomeBackoff, SomeItemOptions};

impl ItemOptions {
    /// These options with the changes in `some`.
    #[must_use]
    pub fn with(&self, some: &SomeItemOptions) -> Self {
        Self {
            updatable: some.updatable.unwrap_or(self.updatable),
            max_attempts: some.max_attempts.unwrap_or(self.max_attempts),
            backoff: self.backoff.with(&some.backoff),
            retry_position: some.retry_position.unwrap_or(self.retry_position),
            lease_ms: some.lease_ms.unwrap_or(self.lease_ms),
            priority: some.priority.unwrap_or(self.priority),
            weight: some.weight.unwrap_or(self.weight),
            in_order: some.in_order.unwrap_or(self.in_order),
            costs: self.costs.clone(),
            max_runtime_ms: some.max_runtime_ms.or(self.max_runtime_ms),
            inherited: self.inherited,
            job: self.job.clone(),
        }
    }
}

impl Backoff {
    /// This backoff with the changes in `some`.
    #[must_use]
    pub fn with(&self, some: &SomeBackoff) -> Self {
        Self {
            initial_ms: some.initial_ms.unwrap_or(self.initial_ms),
            factor_milli: some.factor_milli.unwrap_or(self.factor_milli),
            max_ms: some.max_ms.unwrap_or(self.max_ms),
            jitter_milli: some.jitter_milli.unwrap_or(self.jitter_milli),
        }
    }
}
