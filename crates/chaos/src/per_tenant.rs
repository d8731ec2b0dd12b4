//! Checks the history of a partitioned space.

use willow_sim::{
    check::{Findings, per_tenant},
    history::History,
};

use crate::names::{TENANTS, tenant_of};

/// Everything that is found in the history.
pub(crate) fn find_all(history: &History) -> Findings {
    per_tenant::find_all(history, TENANTS, |name, tenant| tenant_of(name) == tenant)
}

#[cfg(test)]
mod tests {
    use willow_sim::history::{Action, Answer, Grant, Mode, Operation, Outcome};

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
