//! Gives a declared rule the overrides and the usage of those whose place it takes, in steps. A new rule is not in force before that,
//! and its predecessors are: see [`crate::apps`].

use std::collections::BTreeSet;

use willow_model::{Id, KeyValues, Origin, Value, ValueRef, reserved::QUEUE_NAME};

use crate::{
    Context,
    limiter::{
        CreateOverride, Error, Heritage, Limiter, RuleOwner, Selector,
        state::{
            bucket::{pairs, values_of},
            parts::HEIRS,
            rows::{Attribution, BucketStarts, Inheritance, LimitRef, Rule, Source},
            stage::CounterVersion,
            starts::{Starts, Window},
            window::Charge,
        },
    },
    limits,
    table::Slot,
    types::task::TASK_KEY,
};

/// What it costs to add an override, in rows.
const COST_OF_OVERRIDE: usize = 32;

/// How a row gets the starts of another.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Merge {
    Sum,
    Maximum,
}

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
            && self.inherit_usage(heir, &mut at, Merge::Sum, cx)
            && self.inherit_usage(heir, &mut at, Merge::Maximum, cx)
            && self.release_leavers(heir, &mut at, cx);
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

    /// Visits the totals of these rules from the row `next` on, as long as the entry has time.
    fn visit_totals(
        &mut self,
        rules: &[Id],
        next: &mut u64,
        cx: &mut Context,
        visit: impl Fn(&mut Self, Slot<BucketStarts>, &mut Context),
    ) -> bool {
        if rules.is_empty() {
            return true;
        }
        let rules = rules.iter().filter_map(|id| self.rule_set.rules.slot(id));
        let rules: BTreeSet<_> = rules.filter(|rule| self.starts.has_rows_of(*rule)).collect();
        while let Some(row) = self.starts.next_used(*next).filter(|_| !rules.is_empty()) {
            if cx.work.is_spent() {
                return false;
            }
            cx.work.spend(1);
            *next = row + 1;
            if rules.contains(&self.starts.at(row).rule) && self.starts.at(row).total().is_none() {
                visit(self, Slot::at(row as usize), cx);
            }
        }
        *next = 0;
        true
    }

    fn inherit_usage(&mut self, heir: Slot<Rule>, at: &mut Inheritance, merge: Merge, cx: &mut Context) -> bool {
        let mut sources = if merge == Merge::Sum { &at.from.sum_of } else { &at.from.at_least }.clone();
        sources.retain(|id| *id != self.rule_set.rule(heir).id);
        let from = &at.from;
        let is_done = self.visit_totals(&sources, &mut at.next_row, cx, |limiter, old, cx| {
            for (new, window) in limiter.rows_of_heir(&limiter.starts[old].clone(), heir, merge, cx) {
                limiter.inherit_starts([old, new], window, from, merge, cx);
            }
        });
        if is_done {
            if merge == Merge::Sum { &mut at.from.sum_of } else { &mut at.from.at_least }.clear();
        }
        is_done
    }

    fn release_leavers(&mut self, rule: Slot<Rule>, at: &mut Inheritance, cx: &mut Context) -> bool {
        let (own, tasks) = (at.from.has_leavers.then(|| self.rule_set.rule(rule).id), &at.from.tasks);
        self.visit_totals(own.as_slice(), &mut at.next_row, cx, |limiter, total, cx| {
            let Some(window) = limiter.window_of(&limiter.starts[total], cx.now_ms) else { return };
            let mut parts = limiter.parts_of(total);
            cx.work.spend(parts.len());
            parts.retain(|(source, part)| *part != total && matches!(source, Source::Task(it) if !tasks.contains(it)));
            parts.iter().for_each(|(_, part)| limiter.remove_brought([total, *part], window, cx));
            if !parts.is_empty() {
                limiter.starts_due(total, cx);
            }
        })
    }

    /// The other rows that have a copy of a charge, and were not reset since. A charge also names the windows in whose unit it has no cost.
    pub(in crate::limiter) fn heirs_of(&self, charge: &Charge<'_>) -> Vec<Id> {
        let (mut all, mut next) = (Vec::new(), 0);
        while let Some(id) = charge.windows.iter().chain(&all).nth(next).copied().filter(|_| all.len() < HEIRS) {
            let is_charged = |row: &&BucketStarts| self.amount_in(row, charge).is_some_and(|amount| amount > 0);
            let row = self.starts.by_key(&id).filter(|row| next >= charge.windows.len() || is_charged(row));
            for (heir, copied) in row.iter().flat_map(|row| &row.heirs).flat_map(|heirs| &heirs.0) {
                let has_it = charge.at <= *copied && self.starts.by_key(heir).is_some_and(|row| row.reset <= *copied);
                if has_it && !charge.windows.contains(heir) && !all.contains(heir) {
                    all.push(*heir);
                }
            }
            next += 1;
        }
        let totals: BTreeSet<_> = all
            .iter()
            .filter_map(|id| self.starts.by_key(id))
            .filter_map(|part| {
                self.starts.by_key(&part.total()?).filter(|total| total.reset <= part.reset).map(|total| total.id)
            })
            .filter(|id| !charge.windows.contains(id) && !all.contains(id))
            .collect();
        all.extend(totals);
        all
    }

    /// Each task of the old bucket counts once in the new one, however many rules have counted it.
    fn inherit_starts(
        &mut self,
        [old, new]: [Slot<BucketStarts>; 2],
        window: Window,
        from: &Heritage,
        merge: Merge,
        cx: &mut Context,
    ) {
        let Some(old_window) = self.window_of(&self.starts[old], cx.now_ms) else { return };
        let [donor, heir] = [old, new].map(|row| self.rule_set.rule(self.starts[row].rule));
        let since_ms = from.since_ms.iter().find(|(id, _)| merge == Merge::Sum && *id == donor.id).map(|(_, ms)| *ms);
        let (gets_all, own) =
            (!donor.spans_queues || from.continued.contains(&donor.id), self.implied_source(&self.starts[new]));
        let is_plain = !donor.spans_queues && !heir.spans_queues;
        let keeps_parts = !is_plain || self.implied_source(&self.starts[old]) == own;
        let is_join = from.is_join && heir.spans_queues;
        for (source, part) in if keeps_parts { self.parts_of(old) } else { vec![(own, old)] } {
            let is_wanted = match source {
                Source::Task(task) => source == own || from.tasks.contains(&task),
                Source::Unknown(_) => !is_join,
            };
            cx.work.spend(1);
            if !gets_all && !is_wanted {
                continue;
            }
            let mut starts = self.starts[part].starts.for_other_window(old_window, cx.now_ms);
            cx.work.spend(limits::STARTS_COST + starts.len() / 8);
            since_ms.into_iter().for_each(|at_ms| starts.forget_before(at_ms));
            let is_alone = !is_join && self.keeps_one_source(new, source, cx);
            let target = if is_alone { new } else { self.part(new, source, cx) };
            let BucketStarts { id, starts: known, .. } = &self.starts[target];
            // A larger maximum may be that of other work.
            let has_each = merge == Merge::Sum
                || known.len() == 0
                || *known == starts
                || !is_plain && known.begun(window, cx.now_ms) <= starts.begun(window, cx.now_ms);
            if let Some(id) = (has_each && since_ms.is_none()).then_some(*id) {
                self.starts.change_row(part, |row| row.link_heir(id, cx));
            }
            self.merge_starts([new, target], (&starts, window), merge, is_join, cx.now_ms);
        }
    }

    fn merge_starts(
        &mut self,
        [total, part]: [Slot<BucketStarts>; 2],
        (starts, window): (&Starts, Window),
        merge: Merge,
        is_brought: bool,
        now_ms: u64,
    ) {
        if merge == Merge::Maximum && part == total {
            return self.starts.change(total, |own| own.raise_to(starts, window, now_ms));
        }
        let added =
            if merge == Merge::Sum { starts } else { &starts.beyond(&self.starts[part].starts, window, now_ms) };
        for slot in BTreeSet::from([total, part]) {
            self.starts.change_row(slot, |row| {
                row.starts.add_all(added, 0, window, now_ms);
                if is_brought && let Some(Attribution::Part { brought, .. }) = row.attribution.as_deref_mut() {
                    brought.add_all(added, 0, window, now_ms);
                }
            });
        }
    }

    /// Creates the rows that count the work of an old bucket, and gives them its throttle. Returns those with a window.
    fn rows_of_heir(
        &mut self,
        row: &BucketStarts,
        heir: Slot<Rule>,
        merge: Merge,
        cx: &mut Context,
    ) -> Vec<(Slot<BucketStarts>, Window)> {
        let mut rows = Vec::new();
        let ([old, new], now_ms) = ([row.rule, heir].map(|rule| self.rule_set.rule(rule)), cx.now_ms);
        let is_alike = old.flow.is_adaptive == new.flow.is_adaptive && old.limit.has_window_of(new.limit);
        let terms = |rule| self.rule_set.flow_terms(LimitRef::Rule(rule));
        let mut throttle =
            row.throttle.clone().filter(|it| it.generation == old.generation).and_then(|it| match is_alike {
                true => Some(it),
                false => it.with_window([terms(row.rule)?, terms(heir)?], now_ms).map(Box::new),
            });
        throttle.iter_mut().for_each(|throttle| throttle.generation = new.generation);
        let Some(key_values) = row.key_values.as_ref().and_then(|bucket| counted_by(bucket, new)) else {
            return rows;
        };
        let (all, mut done) = (self.rule_set.limits_of(&key_values, CounterVersion::NEW), BTreeSet::new());
        cx.work.spend(all.len() * limits::STARTS_COST);
        // A share counts a part of what its rule does.
        let is_part = self.rule_set.has_shares(row.rule)
            && row.key_values.as_ref().is_some_and(|it| it.iter().count() > old.key_values.iter().count());
        for (limit, _) in all {
            if self.rule_set.rule_of(limit) != heir || is_part && merge == Merge::Sum && !self.rule_set.is_share(limit)
            {
                continue;
            }
            let mut values = Vec::new();
            values_of(self.rule_set.pattern(limit), &pairs(&key_values), &mut values);
            let Some(key) = self.row_key(limit, &values).filter(|key| done.insert(key.id)) else { continue };
            let window = self.rule_set.window(heir, key.anchor, now_ms).map(|(_, window)| window);
            let slot = self.starts_row(key, window, (limit, &key_values), cx);
            let terms = self.rule_set.flow_terms(limit);
            self.starts.change_row(slot, |own| match (&mut own.throttle, &throttle, terms) {
                (Some(own), Some(other), Some(terms)) => own.keep_slower_pace(other, terms, now_ms),
                (own, ..) => *own = own.take().or_else(|| throttle.clone()),
            });
            rows.extend(window.map(|window| (slot, window)));
        }
        rows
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
