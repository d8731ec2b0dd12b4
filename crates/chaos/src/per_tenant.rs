//! Checks the history of a partitioned space.
//!
//! Each partition has its own counter for tokens, so tokens are ordered only within a value of the partition key. Checkers that
//! compare the tokens of different resources therefore see one tenant at a time. All others see the whole history, including those
//! for the global limit, lost items and pages.

use willow_sim::{
    check::{CHECKERS, Check, Found},
    history::{Action, Answer, History, Operation, Outcome},
};

use crate::names::{TENANTS, tenant_of};

/// The checkers that rely on the order of tokens.
const PER_TENANT: [&str; 6] = [
    "locks linearizable",
    "counters linearizable",
    "tokens increase",
    "once in flight",
    "leases last",
    "dead sessions",
];

/// Everything that is found in the history.
pub(crate) fn find_all(history: &History) -> Found {
    let mut all = Found::default();
    let mut check = |history: &History, is_of_tenant: bool| {
        for checker in CHECKERS.iter().filter(|checker| PER_TENANT.contains(&checker.name) == is_of_tenant) {
            match checker.check {
                Check::Plain(check) => all.violations.extend(check(history)),
                Check::Search(search) => {
                    let found = search(history);
                    all.violations.extend(found.violations);
                    all.objects += found.objects;
                    all.undecided += found.undecided;
                }
            }
        }
    };
    check(history, false);
    for tenant in TENANTS {
        let mut setup = history.setup.clone();
        setup.buckets.retain(|counter, _| tenant_of(counter) == tenant);
        let operations = history.operations.iter().filter_map(|operation| project(operation, tenant)).collect();
        check(&History { setup, operations, facts: history.facts.clone() }, true);
    }
    all
}

/// The part of an operation that may concern a tenant. Calls that name only an id get no token, and stay for all tenants.
fn project(operation: &Operation, tenant: &str) -> Option<Operation> {
    let is_relevant = match &operation.action {
        Action::Acquire { locks, .. } => locks.iter().any(|(lock, _)| tenant_of(lock) == tenant),
        Action::Release { lock: name, .. }
        | Action::RenewLock { lock: name, .. }
        | Action::ForceRelease { lock: name }
        | Action::ReadLock { lock: name, .. }
        | Action::Increment { counter: name, .. }
        | Action::Decrement { counter: name, .. }
        | Action::ReadCounter { counter: name, .. }
        | Action::Enqueue { channel: name, .. } => tenant_of(name) == tenant,
        _ => true,
    };
    let mut operation = is_relevant.then(|| operation.clone())?;
    if let Outcome::Ok(Answer::Delivered(deliveries)) = &mut operation.outcome {
        deliveries.retain(|delivery| tenant_of(&delivery.channel) == tenant);
    }
    Some(operation)
}

#[cfg(test)]
mod tests {
    use willow_sim::history::{Grant, Mode};

    use super::*;
    use crate::names::Names;

    /// The checkers that object to these calls, made one after the other.
    fn failed(calls: [(Action, Answer); 2]) -> Vec<&'static str> {
        let operation = |((action, answer), id)| Operation {
            id,
            client: 0,
            request_id: None,
            repeat_of: None,
            invoked_us: 10 * id,
            completed_us: Some(10 * id + 1),
            was_retried: false,
            served_by: None,
            action,
            outcome: Outcome::Ok(answer),
        };
        let operations = calls.into_iter().zip(0..).map(operation).collect();
        let history = History { setup: Names::new(1, true).setup(), operations, ..History::default() };
        find_all(&history).violations.iter().map(|violation| violation.checker).collect()
    }

    #[test]
    fn tokens_must_increase_only_within_a_tenant() {
        let grant = |lock: &str, token| {
            let (locks, grants) =
                (vec![(lock.into(), Mode::Exclusive)], vec![Grant { lock: lock.into(), token, depth: 1 }]);
            let action = Action::Acquire { locks, session: None, ttl_ms: 1000, wait_ms: 0, owner: lock.into() };
            (action, Answer::Acquired { session: lock.into(), expires_in_ms: 1000, grants })
        };
        assert!(failed([grant("l0", 9), grant("l7", 3)]).is_empty());
        assert!(failed([grant("l0", 9), grant("l1", 3)]).contains(&"tokens increase"));
    }

    #[test]
    fn the_global_limit_counts_all_tenants() {
        let add = |counter: &str, amount| {
            let action = Action::Increment { counter: counter.into(), amount, hold_ttl_ms: None, wait_ms: 0 };
            (action, Answer::Incremented { amount, hold: None })
        };
        assert!(failed([add("t0.j0", 5), add("t1.j0", 5)]).is_empty());
        assert_eq!(failed([add("t0.j0", 5), add("t1.j0", 6)]), ["never over a limit"]);
    }
}
