//! Random calls on one lock, one concurrency limit and one rate limit.

use serde_json::{Value, json};

use super::{
    ledger::SLOTS,
    lines,
    run::{DAY_MS, Run, TENANTS, list, number, text, with},
};

/// The value of each rule for holds and checks.
pub(super) const LIMIT: u64 = 3;

/// What the clients have been granted.
#[derive(Default)]
pub(super) struct Holdings {
    /// The grants of the lock, each with its session.
    holders: Vec<Value>,
    last_token: u64,
    /// Ids and amounts.
    holds: Vec<(Value, u64)>,
    checked: u64,
}

impl Run {
    pub(super) async fn create_rules(&mut self) {
        let any = json!({"any": true});
        for rule in [
            json!({"name": "plain", "key_values": {"task": "plain", "tenant": any}, "limit": SLOTS}),
            json!({"name": "holds", "key_values": {"task": "hold", "tenant": any}, "limit": LIMIT}),
            json!({"name": "checks", "key_values": {"task": "check", "tenant": any}, "limit": LIMIT, "per_ms": DAY_MS}),
            json!({"name": "line", "key_values": {"task": "line", "tenant": any, "region": any}, "limit": LIMIT}),
        ] {
            self.must("limiter/rules", rule).await;
        }
    }

    pub(super) async fn use_lock(&mut self) {
        let mode = self.any(&[
            json!({"mode": "exclusive"}),
            json!({"mode": "shared"}),
            json!({"mode": "semaphore", "max_permits": 2}),
        ]);
        let request = json!({"key_values": {"tenant": TENANTS[0], "region": "eu", "task": "bill"}, "ttl_ms": DAY_MS});
        let answer = self.call("locks", with(request, mode.clone())).await;
        let Holdings { holders, last_token, .. } = &mut self.holdings;
        let most = if mode["mode"] == "shared" { usize::MAX } else { 1 + usize::from(mode["mode"] == "semaphore") };
        let fits = holders.len() < most && holders.iter().all(|holder| holder["mode"] == mode["mode"]);
        self.checks.ensure(lines::EXCLUSION, answer.is_ok() == fits, &format_args!("{answer:?} beside {holders:?}"));
        if let Ok(reply) = answer {
            let token = number(&reply["locks"][0]["token"]);
            self.checks.ensure(lines::TOKENS, token > std::mem::replace(last_token, token), &reply);
            return holders.push(with(reply["locks"][0].clone(), json!({"session": reply["session"]})));
        }
        let holder = holders.remove(0);
        let (lock, session) = (text(&holder["lock"]), json!({"session": holder["session"]}));
        match self.below(4) {
            0 if holder["mode"] == "exclusive" => {
                let grant = self.must(&format!("locks/{lock}/downgrade"), session.clone()).await;
                self.holdings.holders.push(with(grant, session));
            }
            1 => {
                self.must(&format!("DELETE locks/{lock}"), Value::Null).await;
                self.holdings.holders.clear();
            }
            2 => drop(self.must("sessions/end", session).await),
            _ => drop(self.must(&format!("locks/{lock}/release"), session).await),
        }
    }

    /// The region varies, so that some placements must lend the capacity.
    pub(super) async fn use_limit(&mut self) {
        let amount = self.any(&[1, 2]);
        let [check, hold] = ["check", "hold"]
            .map(|task| json!({"key_values": with(self.keys(task), json!({"tenant": TENANTS[0]})), "amount": amount}));
        let reply = self.must("limiter/check", json!({"entries": [check]})).await;
        self.holdings.checked += if reply["allowed"] == true { amount } else { 0 };
        self.checks.ensure(lines::RATE, self.holdings.checked <= LIMIT, &reply);
        if let Ok(reply) =
            self.call("limiter/counters/increment", with(hold, json!({"hold": {"ttl_ms": DAY_MS}}))).await
        {
            self.holdings.holds.push((json!({"hold": reply["hold"]["id"]}), amount));
        } else if let Some((hold, _)) = self.holdings.holds.pop() {
            if self.below(2) == 0 {
                self.must("limiter/holds/release", hold.clone()).await;
            } else {
                self.must("limiter/holds/heartbeat", with(hold.clone(), json!({"ttl_ms": 1000}))).await;
                self.pass(1100);
            }
            let _too_late = self.call("limiter/holds/release", hold).await;
        }
        let held: u64 = self.holdings.holds.iter().map(|(_, amount)| amount).sum();
        self.checks.ensure(lines::CONCURRENCY, held <= LIMIT, &held);
        let counters = self.must("limiter/counters/query", json!("task = \"hold\"")).await;
        let counted: u64 = list(&counters["items"]).iter().map(|counter| number(&counter["amount"])).sum();
        self.checks.ensure(lines::HOLD, counted == held, &format_args!("{counters} for {held}"));
    }
}
