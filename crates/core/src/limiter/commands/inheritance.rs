//! Gives a declared rule the overrides and the usage of those whose place it takes, in steps. A new rule is not in force before that,
//! and its predecessors are: see [`crate::apps`].

use std::collections::BTreeSet;

use willow_model::{Id, KeyValues, Origin, Value, ValueRef, reserved::QUEUE_NAME};

use crate::{
    Context,
    limiter::{
        CreateOverride, Error, Limiter, RuleOwner, Selector,
        state::{
            bucket::{pairs, values_of},
            rows::{BucketStarts, Inheritance, Rule},
            stage::CounterVersion,
            window::Charge,
        },
    },
    limits,
    table::Slot,
    types::task::TASK_KEY,
};

/// What it costs to add an override, in rows.
const COST_OF_OVERRIDE: usize = 32;
/// The most copies of a start that a refund reaches.
const HEIRS: usize = 8;

impl Inheritance {
    pub(in crate::limiter) fn take_from(owner: &mut Option<Box<RuleOwner>>) -> Option<Box<Self>> {
        let from = *owner.as_mut()?.heritage.take()?;
        Some(Box::new(Self { from, last_override: "".into(), next_row: 0 }))
    }

    /// For a copy of the rule, whose rows have other slots. A sum may count some of them twice then, but none too little.
    pub(in crate::limiter) fn restarted(&self) -> Box<Self> {
        Box::new(Self { next_row: 0, ..self.clone() })
    }
}

impl Limiter {
    /// A rule whose overrides can change. Those that have been copied to an heir cannot, because the change would be lost.
    pub(in crate::limiter) fn rule_for_overrides(&self, rule: &Selector) -> Result<Slot<Rule>, Error> {
        let slot = self.rule_set.find_live_rule(rule)?;
        let heir = self.rule_set.rule(slot).owner.as_ref().and_then(|owner| owner.heir.clone());
        heir.and_then(|name| self.rule_set.find_rule(&Selector::Name(name)))
            .map_or(Ok(slot), |_| Err(Error::NoSuchRule))
    }

    /// True when nothing is left to do.
    pub(in crate::limiter) fn continue_inheritance(&mut self, heir: Slot<Rule>, cx: &mut Context) -> bool {
        let Some(mut at) = self.rule_set.rule(heir).inheritance.clone() else { return true };
        let is_done = self.inherit_overrides(heir, &mut at, cx)
            && self.inherit_usage(heir, (&mut at.from.sum_of, &mut at.next_row), Some(&at.from.since_ms), cx)
            && self.inherit_usage(heir, (&mut at.from.at_least, &mut at.next_row), None, cx);
        self.rule_set.set_inheritance(heir, (!is_done).then_some(at));
        is_done
    }

    /// In the order of their names, which is the same in all partitions.
    fn inherit_overrides(&mut self, heir: Slot<Rule>, at: &mut Inheritance, cx: &mut Context) -> bool {
        let donor = at.from.overrides_of.and_then(|id| self.rule_set.rules.slot(&id));
        while let Some(old) = donor.and_then(|donor| self.rule_set.override_after(donor, &at.last_override)).cloned() {
            if cx.work.is_spent() {
                return false;
            }
            cx.work.spend(COST_OF_OVERRIDE);
            at.last_override.clone_from(&old.name);
            let rule = self.rule_set.rule(heir);
            let Some(key_values) = for_heir(&old.key_values, self.rule_set.rule(old.rule), rule) else { continue };
            // It stays under another window, for a rollback.
            let anchor = old.anchor;
            let (rule, name, limit, guarantee) = (Selector::Id(rule.id), old.name, old.limit, old.guarantee);
            // If one is missing, the plan keeps the old rule, and reports it.
            let _refused = self.add_override(CreateOverride { rule, name, key_values, limit, guarantee, anchor }, cx);
        }
        at.from.overrides_of = None;
        true
    }

    /// Adds if `since_ms` is given, and otherwise takes the maximum.
    fn inherit_usage(
        &mut self,
        heir: Slot<Rule>,
        (from, next): (&mut Vec<Id>, &mut u64),
        since_ms: Option<&[(Id, u64)]>,
        cx: &mut Context,
    ) -> bool {
        if from.is_empty() {
            return true;
        }
        let sources = from.iter().filter_map(|id| self.rule_set.rules.slot(id));
        let sources: BTreeSet<_> = sources.filter(|rule| *rule != heir && self.starts.has_rows_of(*rule)).collect();
        while let Some(row) = self.starts.next_used(*next).filter(|_| !sources.is_empty()) {
            if cx.work.is_spent() {
                return false;
            }
            cx.work.spend(1);
            *next = row + 1;
            if sources.contains(&self.starts.at(row).rule) {
                let mut row = self.starts.at(row).clone();
                let since = since_ms.into_iter().flatten().find(|(id, _)| *id == self.rule_set.rule(row.rule).id);
                since.into_iter().for_each(|(_, at_ms)| row.starts.forget_before(*at_ms));
                let heirs = self.inherit_row(&row, heir, since_ms.is_some(), cx);
                if let Some(slot) = self.starts.slot(&row.id).filter(|_| since.is_none() && !heirs.is_empty()) {
                    self.starts.change_row(slot, |row| {
                        let all = &mut row.heirs.get_or_insert_default().0;
                        all.splice(..0, heirs.into_iter().map(|id| (id, cx.revision())));
                        all.truncate(HEIRS);
                    });
                }
            }
        }
        (*from, *next) = Default::default();
        true
    }

    /// The other rows that have a copy of a charge, and were not reset since.
    pub(in crate::limiter) fn heirs_of(&self, charge: &Charge<'_>) -> Vec<Id> {
        let (mut all, mut next) = (Vec::new(), 0);
        while let Some(id) = charge.windows.iter().chain(&all).nth(next).copied().filter(|_| all.len() < HEIRS) {
            let row = self.starts.by_key(&id).filter(|row| next >= charge.windows.len() || row.reset < charge.at);
            for (heir, copied) in row.iter().flat_map(|row| &row.heirs).flat_map(|heirs| &heirs.0) {
                let has_it = charge.at <= *copied && self.starts.by_key(heir).is_some_and(|row| row.reset <= *copied);
                if has_it && !charge.windows.contains(heir) && !all.contains(heir) {
                    all.push(*heir);
                }
            }
            next += 1;
        }
        all
    }

    /// Returns the rows that certainly have each of its starts now. A maximum may be that of other work.
    fn inherit_row(&mut self, row: &BucketStarts, heir: Slot<Rule>, adds: bool, cx: &mut Context) -> Vec<Id> {
        let mut copies = Vec::new();
        let ([old, new], now_ms) = ([row.rule, heir].map(|rule| self.rule_set.rule(rule)), cx.now_ms);
        let starts = self.window_of(row, now_ms).map(|window| row.starts.for_other_window(window, now_ms));
        let is_alike = old.flow.is_adaptive == new.flow.is_adaptive && old.limit.has_window_of(new.limit);
        let mut throttle = row.throttle.clone().filter(|it| is_alike && it.generation == old.generation);
        throttle.iter_mut().for_each(|throttle| throttle.generation = new.generation);
        let Some(key_values) = row.key_values.as_ref().and_then(|bucket| counted_by(bucket, new)) else {
            return copies;
        };
        let (all, mut done) = (self.rule_set.limits_of(&key_values, CounterVersion::NEW), BTreeSet::new());
        cx.work.spend((1 + all.len()) * limits::STARTS_COST + row.starts.len() / 8);
        // A share counts a part of what its rule does.
        let is_part = self.rule_set.has_shares(row.rule)
            && row.key_values.as_ref().is_some_and(|it| it.iter().count() > old.key_values.iter().count());
        for (limit, _) in all {
            if self.rule_set.rule_of(limit) != heir || is_part && adds && !self.rule_set.is_share(limit) {
                continue;
            }
            let mut values = Vec::new();
            values_of(self.rule_set.pattern(limit), &pairs(&key_values), &mut values);
            let Some(key) = self.row_key(limit, &values).filter(|key| done.insert(key.id)) else { continue };
            let window = self.rule_set.window(heir, key.anchor, now_ms).map(|(_, window)| window);
            let slot = self.starts_row(key, window, (limit, &key_values), cx);
            self.starts.change_row(slot, |own| {
                copies
                    .extend((adds || own.starts.len() == 0 || Some(&own.starts) == starts.as_ref()).then_some(own.id));
                match starts.as_ref().zip(window) {
                    Some((starts, window)) if adds => own.starts.add_all(starts, 0, window, now_ms),
                    Some((starts, window)) => own.starts.raise_to(starts, window, now_ms),
                    None => {}
                }
                own.throttle = own.throttle.take().or_else(|| throttle.clone());
            });
        }
        copies
    }
}

/// The key values of an override under the heir of its rule, which names its queue and its task in its own way.
fn for_heir(keys: &KeyValues, donor: &Rule, heir: &Rule) -> Option<KeyValues> {
    let is_of_donor = |key, value| (key == QUEUE_NAME || key == TASK_KEY) && donor.key_values.get(key) == Some(value);
    let own: Vec<_> = keys.iter().filter(|(key, value)| !is_of_donor(*key, *value)).collect();
    let missing = heir.key_values.iter().filter(|(key, _)| own.iter().all(|(other, _)| other != key));
    KeyValues::collect(Origin::Pattern, own.iter().copied().chain(missing).map(|(key, it)| (key, it.to_value()))).ok()
}

/// The values of a bucket, with those that a rule fixes and the bucket does not tell apart. All its usage may have had them.
fn counted_by(bucket: &KeyValues, rule: &Rule) -> Option<KeyValues> {
    let known = bucket.iter().filter(|(_, value)| *value != ValueRef::Any).map(|(key, value)| (key, value.to_value()));
    let unknown = rule.key_values.iter().filter(|(key, _)| bucket.get(key).is_none_or(|it| it == ValueRef::Any));
    let assumed = unknown.filter_map(|(key, value)| match value {
        ValueRef::Any => (rule.spans_queues && key == QUEUE_NAME).then(|| (key, Value::from(""))),
        value => Some((key, value.to_value())),
    });
    KeyValues::collect(Origin::Willow, known.chain(assumed)).ok()
}
