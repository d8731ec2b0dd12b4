//! Random shares, and who may go before whom.

use super::{super::naive::Standing, *};

impl Run {
    pub(super) fn create_share(&mut self, context: &str) {
        let Some(at) = self.pick_rule() else { return };
        let rule = self.naive.rules[at].clone();
        let missing = ["a", "b", "c"].into_iter().filter(|key| rule.key_values.get(key).is_none());
        let missing: Vec<&str> = missing.collect();
        let Some(key) = self.random.pick(&missing).copied() else { return };
        let own = KeyValues::pattern([(key, self.random.value())]).unwrap();
        let (guarantee, name) = (self.random.below(4), format!("o{}", self.random.below(5)));
        let all = rule.key_values.iter().chain(own.iter()).map(|(key, value)| (key.to_owned(), value.to_value()));
        let key_values = KeyValues::pattern(all).unwrap();
        let others = rule.overrides.iter().map(|(name, pattern, _)| (name, pattern));
        let mut others = others.chain(rule.shares.iter().map(|(name, pattern, _)| (name, pattern)));
        let refused = others.any(|(other, pattern)| *other == name || *pattern == key_values)
            || !rule.can_guarantee(rule.limit, "", guarantee)
            || !rule.has_shares_like(&own);
        let command = CreateOverride {
            rule: by_name(&rule.name),
            name: name.as_str().into(),
            key_values: own,
            limit: Limit::Unlimited,
            guarantee: Some(guarantee),
            anchor: None,
        };
        let reply = self.both(&Command::CreateOverride(command), context);
        assert_eq!(reply.is_err(), refused, "{context}: {reply:?}");
        if !refused {
            self.naive.rules[at].shares.push((name, key_values, guarantee));
        }
    }

    pub(super) fn change_share(&mut self, context: &str) {
        let Some(at) = self.pick_rule() else { return };
        let rule = &mut self.naive.rules[at];
        let Some((name, _, before)) = rule.shares.last().cloned() else { return };
        let (rule_name, share) = (by_name(&rule.name), by_name(&name));
        if self.random.below(2) == 0 {
            rule.shares.pop();
            let command = DeleteOverride { rule: rule_name, override_: share, if_match: None };
            self.both(&Command::DeleteOverride(command), context).unwrap();
            return;
        }
        let guarantee = self.random.below(5);
        let is_kept = rule.can_guarantee(rule.limit, &name, guarantee);
        rule.shares.last_mut().unwrap().2 = if is_kept { guarantee } else { before };
        let command = UpdateOverride {
            rule: rule_name,
            override_: share,
            name: None,
            key_values: None,
            limit: Limit::Unlimited,
            if_match: None,
            guarantee: Some(guarantee),
            anchor: None,
        };
        let reply = self.both(&Command::UpdateOverride(command), context);
        assert_eq!(reply.is_ok(), is_kept, "{context}: {reply:?}");
    }

    /// A request that came just now got this much. Then no waiter is entitled by a share to go first.
    pub(super) fn check_shares(&self, key_values: &KeyValues, amount: u64, context: &str) {
        for rule in &self.naive.rules {
            let of_rule = |of: &&Standing| of.rule == rule.name && of.override_.is_none();
            let all = self.naive.standing(key_values);
            let Some(standing) = all.iter().find(of_rule).filter(|of| of.mode == RuleMode::Enforce) else { continue };
            let own = self.naive.share_of(rule, key_values);
            if own.as_ref().is_some_and(|(.., rest)| u128::from(amount) <= *rest) {
                continue;
            }
            let limiter = &self.world.limiter;
            let is_blocked_here = |id: &WaiterId| {
                let lines = limiter.waiters.by_key(id).and_then(|row| row.lines.as_ref());
                let limit = lines.filter(|lines| lines.can_ever_fit).map(|lines| lines.blocked_by);
                matches!(limit, Some(state::rows::LimitRef::Rule(slot)) if *limiter.rule_set.rule(slot).name == *rule.name)
            };
            let mut firsts = BTreeSet::new();
            for (id, waiting) in self.waiting.iter().filter(|(id, _)| is_blocked_here(id)) {
                let bucket = self.naive.standing(&waiting.key_values).into_iter().find(|of| of_rule(&of));
                let Some((share, guarantee, rest)) = self.naive.share_of(rule, &waiting.key_values) else { continue };
                if waiting.amount <= guarantee && bucket.is_some_and(|of| of.bucket == standing.bucket) {
                    let is_entitled = firsts.insert(share) && u128::from(waiting.amount) <= rest;
                    assert!(!is_entitled, "{context}: {id:?} should have gone before {key_values}");
                }
            }
        }
    }
}
