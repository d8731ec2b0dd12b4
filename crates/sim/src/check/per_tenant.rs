//! Checks the history of a partitioned space.
//!
//! Each partition has its own counter for tokens, so tokens are ordered only within a value of the partition key. Checkers that
//! compare the tokens of different resources therefore see one tenant at a time. All others see the whole history, including those
//! for the global limit, lost items and pages.

use super::{CHECKERS, Findings};
use crate::history::{Action, Answer, History, Operation, Outcome};

/// The checkers that rely on the order of tokens.
const PER_TENANT: [&str; 7] = [
    "locks linearizable",
    "counters linearizable",
    "values take turns",
    "tokens increase",
    "once in flight",
    "leases last",
    "dead sessions",
];

/// Everything that is found in the history. `belongs` gets the name of a lock, counter or channel, and a tenant.
pub fn find_all<'a>(
    history: &History,
    tenants: impl IntoIterator<Item = &'a str>,
    belongs: impl Fn(&str, &str) -> bool,
) -> Findings {
    let mut all = Findings::default();
    let mut check = |history: &History, is_of_tenant: bool| {
        let checkers = CHECKERS.iter().filter(|checker| PER_TENANT.contains(&checker.name) == is_of_tenant);
        checkers.for_each(|checker| all.run(checker, history));
    };
    check(history, false);
    for tenant in tenants {
        let is_own = |name: &str| belongs(name, tenant);
        let mut setup = history.setup.clone();
        setup.buckets.retain(|counter, _| is_own(counter));
        let operations = history.operations.iter().filter_map(|operation| project(operation, is_own)).collect();
        check(&History { setup, operations, facts: history.facts.clone() }, true);
    }
    all
}

/// The part of an operation that may concern a tenant. Calls that name only an id get no token, and stay for all tenants.
fn project(operation: &Operation, is_own: impl Fn(&str) -> bool) -> Option<Operation> {
    let is_relevant = match &operation.action {
        Action::Acquire { locks, .. } => locks.iter().any(|(lock, _)| is_own(lock)),
        Action::Release { lock: name, .. }
        | Action::RenewLock { lock: name, .. }
        | Action::ForceRelease { lock: name }
        | Action::ReadLock { lock: name, .. }
        | Action::Increment { counter: name, .. }
        | Action::Decrement { counter: name, .. }
        | Action::ReadCounter { counter: name, .. }
        | Action::Enqueue { channel: name, .. } => is_own(name),
        _ => true,
    };
    let mut operation = is_relevant.then(|| operation.clone())?;
    if let Outcome::Ok(Answer::Delivered(deliveries)) = &mut operation.outcome {
        deliveries.retain(|delivery| is_own(&delivery.channel));
    }
    Some(operation)
}
