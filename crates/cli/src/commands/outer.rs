//! What the commands around this one hold. `lock run` and `hold run` tell it to their commands. So a command that would wait for itself
//! fails at once.

use serde::{Deserialize, Serialize};
use willow_api::{
    Costs, Id, KeyValues, Revision,
    chain::{Holding, WITHIN_VARIABLE},
    keys::SessionId,
    limiter::{Blocking, ExplainRequest, HeartbeatHoldRequest},
    lock::{HeldLockRequest, Holder, LockMode},
};
use willow_client::{Client, HoldGuard, LockGuard, LockOptions};

use crate::commands::find;

/// The variable with the locks and holds, as JSON.
const VARIABLE: &str = "WILLOW_HELD";
/// The variable with the id of an item, in the commands of `item work`.
const ITEM: &str = "WILLOW_ITEM";

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Outer {
    locks: Vec<OuterLock>,
    holds: Vec<OuterHold>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct OuterLock {
    session: SessionId,
    lock: Id,
    token: Revision,
}

#[derive(Serialize, Deserialize)]
struct OuterHold {
    hold: Id,
    key_values: KeyValues,
    amount: u64,
    #[serde(default, skip_serializing_if = "Costs::is_empty")]
    costs: Costs,
}

impl Outer {
    /// What our caller has told us.
    pub(crate) fn read() -> Self {
        variable(VARIABLE).and_then(|json| serde_json::from_str(&json).ok()).unwrap_or_default()
    }

    pub(crate) fn add_lock(&mut self, guard: &LockGuard) {
        let of = |grant: &willow_api::lock::Grant| (grant.lock, grant.token);
        let locks = guard.grants().iter().map(of);
        self.locks.extend(locks.map(|(lock, token)| OuterLock { session: guard.session(), lock, token }));
    }

    pub(crate) fn add_hold(&mut self, guard: &HoldGuard, key_values: KeyValues, amount: u64, costs: Costs) {
        self.holds.push(OuterHold { hold: guard.id(), key_values, amount, costs });
    }

    /// The variable for our own command.
    pub(crate) fn variable(&self) -> (&'static str, String) {
        (VARIABLE, serde_json::to_string(self).unwrap_or_default())
    }

    /// Whether a command around this one has the lock in such a way that we cannot get it. Errors do not matter: the call that acquires
    /// the lock gets them anyway.
    pub(crate) async fn keeps_lock(&self, client: &Client, key_values: &KeyValues, wanted: &LockOptions) -> bool {
        if self.locks.is_empty() {
            return false;
        }
        let locks = client.locks();
        let found = find(key_values, |query| locks.query_all(query), |lock| &lock.key_values).await;
        let Ok(Some(lock)) = found else { return false };
        for OuterLock { session, token, .. } in self.locks.iter().filter(|outer| outer.lock == lock.id) {
            let is_in_the_way = |holder: &Holder| holder.token == *token && excludes(holder, wanted);
            // Another server can have a lock with the same id and token, but not the same session.
            let held = HeldLockRequest { session: *session, token: Some(*token), request_id: None };
            if lock.holders.iter().any(is_in_the_way) && locks.heartbeat(lock.id, &held).await.is_ok() {
                return true;
            }
        }
        false
    }

    /// The name of a limit under which there cannot be capacity before the commands around this one have ended.
    pub(crate) async fn fills_limit(
        &self,
        client: &Client,
        key_values: &KeyValues,
        amount: u64,
        costs: Costs,
    ) -> Option<String> {
        let item = variable(ITEM).and_then(|id| id.parse::<Id>().ok());
        if self.holds.is_empty() && item.is_none() {
            return None;
        }
        let mut holds = Vec::new();
        for outer in &self.holds {
            let request = HeartbeatHoldRequest { hold: outer.hold, ttl_ms: None, request_id: None };
            // Otherwise, it belongs to another server, or has ended.
            if client.holds().heartbeat(&request).await.is_ok() {
                holds.push(outer);
            }
        }
        let request =
            ExplainRequest { key_values: key_values.clone().into(), amount: Some(amount), costs, rules: Vec::new() };
        let denied_by = client.rules().explain(&request).await.ok()?.denied_by;
        let full =
            denied_by.into_iter().find(|limit| used_by(limit, &holds, item).is_some_and(|used| is_full(limit, used)));
        full.map(|limit| limit.rule_name)
    }
}

/// What a command around this one has set. Work in the background has nothing around it, and says so by an empty `WILLOW_WITHIN`.
fn variable(name: &str) -> Option<String> {
    let is_outside = std::env::var_os(WITHIN_VARIABLE).is_some_and(|within| within.is_empty());
    std::env::var(name).ok().filter(|_| !is_outside)
}

/// The variable by which the calls of a command tell the server what they run within: whatever we do, and this.
pub(crate) fn within(more: &[Holding]) -> (String, String) {
    (WITHIN_VARIABLE.to_owned(), Holding::write_list(&[&willow_client::holdings(), more].concat()))
}

/// Whether this mode conflicts with the holder.
fn excludes(holder: &Holder, wanted: &LockOptions) -> bool {
    match (holder.mode, wanted.mode) {
        (LockMode::Shared, LockMode::Shared) => false,
        (LockMode::Semaphore, LockMode::Semaphore) => {
            let permits = holder.permits.unwrap_or(1).saturating_add(wanted.permits.unwrap_or(1));
            wanted.max_permits.is_some_and(|most| permits > most)
        }
        _ => true,
    }
}

/// How much of a limit these holds and this item use. `None` if they are not the reason why it has no capacity.
fn used_by(limit: &Blocking, holds: &[&OuterHold], item: Option<Id>) -> Option<u64> {
    // What has started within a window leaves it by itself.
    let bucket = limit.bucket.as_ref().filter(|_| !limit.has_window())?;
    let counts = |hold: &&&OuterHold| bucket.iter().all(|(key, value)| hold.key_values.get(key) == Some(value));
    let by_holds = holds
        .iter()
        .filter(counts)
        .filter_map(|hold| limit.unit.as_ref().map_or(Some(hold.amount), |unit| hold.costs.get(unit).copied()));
    let by_item =
        limit.holders.iter().filter(|holder| item.is_some() && holder.item == item).map(|holder| holder.amount);
    Some(by_holds.chain(by_item).sum()).filter(|used| *used > 0)
}

fn is_full(limit: &Blocking, used: u64) -> bool {
    used.saturating_add(limit.requested) > limit.limit
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_holder_excludes_others_unless_they_share() {
        let holder = |mode: &str, permits: Option<u32>| {
            let holder = json!({"mode": mode, "permits": permits, "max_permits": permits.map(|_| 3), "token": 17,
                                "depth": 1, "held_for_ms": 0, "expires_in_ms": 1});
            serde_json::from_value::<Holder>(holder).expect("a holder")
        };
        let wanted =
            |mode, permits| LockOptions { mode, permits, max_permits: permits.map(|_| 3), ..LockOptions::default() };
        assert!(!excludes(&holder("shared", None), &wanted(LockMode::Shared, None)));
        assert!(excludes(&holder("shared", None), &wanted(LockMode::Exclusive, None)));
        assert!(excludes(&holder("exclusive", None), &wanted(LockMode::Shared, None)));
        assert!(!excludes(&holder("semaphore", Some(1)), &wanted(LockMode::Semaphore, Some(2))));
        assert!(excludes(&holder("semaphore", Some(2)), &wanted(LockMode::Semaphore, Some(2))));
    }

    #[test]
    fn a_limit_is_full_for_ever_if_the_callers_fill_it() {
        let id: Id = "0190163d-8694-739b-aea5-966c26f8ad91".parse().expect("an id");
        let hold = |amount| OuterHold {
            hold: id,
            key_values: "repo=w branch=main".parse().expect("pairs"),
            amount,
            costs: Costs::new(),
        };
        let limit = |bucket: &str, per_ms: Option<u64>| {
            let holders = [json!({"kind": "item", "key_values": {"a": 1}, "amount": 1, "queue": "q", "item": id})];
            let bucket: KeyValues = bucket.parse().expect("pairs");
            let limit = json!({"rule_name": "few", "bucket": bucket, "used": 2, "requested": 1, "limit": 2,
                               "per_ms": per_ms, "waiting": 0, "holders": holders});
            serde_json::from_value::<Blocking>(limit).expect("a limit")
        };
        let used = |limit: &Blocking, amount, item| used_by(limit, &[&hold(amount)], item);
        let of_branch = limit("branch=main", None);
        assert_eq!(used(&of_branch, 2, None), Some(2));
        assert_eq!(used(&of_branch, 1, Some(id)), Some(2));
        assert_eq!(used(&limit("branch=dev", None), 2, None), None);
        assert_eq!(used(&limit("branch=main", Some(1000)), 2, None), None);
        assert!(is_full(&of_branch, 2) && !is_full(&of_branch, 1));
    }
}
