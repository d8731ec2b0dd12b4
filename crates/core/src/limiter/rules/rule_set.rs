//! Rules and overrides, and which of them a counter falls under.

mod changing;
mod succession;

use std::collections::{BTreeMap, BTreeSet};

use roaring::RoaringBitmap;
use willow_model::{
    Id, KeyValues, Revision, ValueRef,
    bugs::{self, Bug},
    reserved,
};
use willow_query::{Index, Options, PatternTrie};

use super::{
    ids::number_of,
    shapes::{Shapes, shape_of, shape_of_override},
};
use crate::{
    Context, WaiterId,
    limiter::{
        AnchorDate, Error, RuleMode, Selector, Unit,
        state::{
            bucket::Pattern,
            calendar::{Zone, period_at},
            rows::{Counter, CounterScan, LimitRef, Override, Rule, RuleWindow, Stage, is_for_waiting},
            stage::CounterVersion,
            starts::Window,
        },
    },
    table::{Slot, Table},
    types::limit::{Limit, RuleOwner, State},
};

/// Stored rules and overrides, with all that finds them.
#[derive(Debug)]
pub(in crate::limiter) struct RuleSet {
    pub(in crate::limiter) rules: Table<Rule>,
    pub(in crate::limiter) overrides: Table<Override>,
    /// One row for each rule with a window.
    pub(in crate::limiter) windows: Table<RuleWindow>,
    /// Derived, like all below: rules that a counter falls under.
    rule_patterns: PatternTrie,
    override_patterns: PatternTrie,
    pub(in crate::limiter) rule_index: Index,
    pub(in crate::limiter) override_index: Index,
    rule_names: BTreeMap<Box<str>, Slot<Rule>>,
    override_names: BTreeMap<(Slot<Rule>, Box<str>), Slot<Override>>,
    pub(in crate::limiter) rule_shapes: Shapes,
    pub(in crate::limiter) override_shapes: Shapes,
    /// How many rules are in shadow mode.
    pub(in crate::limiter) shadows: usize,
    /// How many rules are adaptive.
    pub(in crate::limiter) adaptive: usize,
    /// How many rules have a unit.
    with_unit: usize,
    /// How many rules are on items that wait.
    pub(in crate::limiter) on_waiting_items: usize,
    /// How many rules and overrides are being created or deleted.
    pub(in crate::limiter) changing: usize,
    /// The overrides of each rule that has some.
    overrides_by_rule: BTreeMap<Slot<Rule>, RoaringBitmap>,
    /// Those of them that are shares.
    shares_by_rule: BTreeMap<Slot<Rule>, BTreeSet<Slot<Override>>>,
    /// See [`Rule::is_declared`].
    pub(in crate::limiter) declared: BTreeSet<Slot<Rule>>,
    /// Set while a partition applies a definition: the revision at which the home did. So windows have the same ids in all partitions.
    pub(in crate::limiter) defined_at: Option<Revision>,
    /// These are in nothing else above.
    pub(in crate::limiter) retired: BTreeSet<Slot<Rule>>,
    /// Also of those that are being retired.
    retired_patterns: PatternTrie,
}

impl Default for RuleSet {
    fn default() -> Self {
        let reverse = Options { reverse: true, ..Options::default() };
        Self {
            rules: Table::default(),
            overrides: Table::default(),
            windows: Table::default(),
            rule_patterns: PatternTrie::default(),
            override_patterns: PatternTrie::default(),
            rule_index: Index::new(reverse),
            override_index: Index::new(reverse),
            rule_names: BTreeMap::new(),
            override_names: BTreeMap::new(),
            rule_shapes: Shapes::default(),
            override_shapes: Shapes::default(),
            shadows: 0,
            adaptive: 0,
            with_unit: 0,
            on_waiting_items: 0,
            changing: 0,
            defined_at: None,
            overrides_by_rule: BTreeMap::new(),
            shares_by_rule: BTreeMap::new(),
            declared: BTreeSet::new(),
            retired: BTreeSet::new(),
            retired_patterns: PatternTrie::default(),
        }
    }
}

/// What a limit allows, and whether it is enforced.
#[derive(Clone, Copy, Debug)]
pub(in crate::limiter) struct Terms {
    pub(in crate::limiter) limit: Limit,
    pub(in crate::limiter) mode: RuleMode,
}

impl Terms {
    /// Whether `requested` fits on top of `used`.
    pub(in crate::limiter) fn fits(self, used: u128, requested: u64) -> bool {
        let requested = if bugs::is_on(Bug::LimitWithoutAmount) { 1 } else { requested };
        requested <= self.headroom(used)
    }

    /// The most that fits on top of `used`.
    pub(in crate::limiter) fn headroom(self, used: u128) -> u64 {
        match self.limit.most() {
            Some(limit) => u64::try_from(used).map_or(0, |used| limit.saturating_sub(used)),
            None => u64::MAX,
        }
    }

    /// Whether `requested` would fit if nothing else were counted. A shadow rule denies nothing.
    pub(in crate::limiter) fn could_fit(self, requested: u64) -> bool {
        self.mode == RuleMode::Shadow || self.fits(0, requested)
    }

    /// Whether it can deny anything at all.
    pub(in crate::limiter) fn denies(self) -> bool {
        self.mode == RuleMode::Enforce && self.limit.most().is_some()
    }
}

impl RuleSet {
    pub(in crate::limiter) fn rule(&self, slot: Slot<Rule>) -> &Rule {
        self.rules.get(slot).expect("a rule outlives its overrides and buckets")
    }

    pub(in crate::limiter) fn override_(&self, slot: Slot<Override>) -> &Override {
        self.overrides.get(slot).expect("an override outlives its buckets")
    }

    pub(in crate::limiter) fn find_rule(&self, selector: &Selector) -> Option<Slot<Rule>> {
        match selector {
            Selector::Id(id) => self.rules.slot(id).filter(|slot| !self.rule(*slot).is_retired),
            Selector::Name(name) => self.rule_names.get(name).copied(),
        }
    }

    /// Only overrides of the rule in this slot are found.
    pub(in crate::limiter) fn find_override(&self, rule: Slot<Rule>, selector: &Selector) -> Option<Slot<Override>> {
        match selector {
            Selector::Id(id) => self.overrides.slot(id).filter(|slot| self.override_(*slot).rule == rule),
            Selector::Name(name) => self.override_names.get(&(rule, name.clone())).copied(),
        }
    }

    /// Overrides of a rule.
    pub(in crate::limiter) fn overrides_of(&self, rule: Slot<Rule>) -> Option<&RoaringBitmap> {
        self.overrides_by_rule.get(&rule)
    }

    /// Whether any rule has shares.
    pub(in crate::limiter) fn has_any_shares(&self) -> bool {
        !self.shares_by_rule.is_empty()
    }

    pub(in crate::limiter) fn has_shares(&self, rule: Slot<Rule>) -> bool {
        self.has_any_shares() && self.shares_by_rule.contains_key(&rule)
    }

    pub(in crate::limiter) fn shares_of(&self, rule: Slot<Rule>) -> impl Iterator<Item = Slot<Override>> {
        self.shares_by_rule.get(&rule).into_iter().flatten().copied()
    }

    /// Whether this is not a limit, but a guaranteed part of one.
    pub(in crate::limiter) fn is_share(&self, limit: LimitRef) -> bool {
        matches!(limit, LimitRef::Override(slot) if self.override_(slot).guarantee.is_some())
    }

    /// How many sets of keys must be looked up to find what applies to a counter.
    pub(in crate::limiter) fn shapes(&self) -> usize {
        self.rule_shapes.len() + self.override_shapes.len()
    }

    /// The rule a limit belongs to.
    pub(in crate::limiter) fn rule_of(&self, limit: LimitRef) -> Slot<Rule> {
        match limit {
            LimitRef::Rule(slot) => slot,
            LimitRef::Override(slot) => self.override_(slot).rule,
        }
    }

    /// The unit that a limit counts. `None` is the weight.
    pub(in crate::limiter) fn shared_unit(&self, limit: LimitRef) -> Option<&Unit> {
        if self.with_unit == 0 && self.retired.is_empty() { None } else { self.rule(self.rule_of(limit)).unit.as_ref() }
    }

    pub(in crate::limiter) fn unit(&self, limit: LimitRef) -> Option<&str> {
        self.shared_unit(limit).map(|unit| &**unit)
    }

    /// The anchor date of an override that has one of its own.
    pub(in crate::limiter) fn own_anchor(&self, limit: LimitRef) -> Option<AnchorDate> {
        if let LimitRef::Override(slot) = limit { self.override_(slot).anchor } else { None }
    }

    pub(in crate::limiter) fn terms(&self, limit: LimitRef) -> Terms {
        match limit {
            LimitRef::Rule(slot) => {
                let rule = self.rule(slot);
                Terms { limit: rule.limit, mode: rule.mode }
            }
            LimitRef::Override(slot) => {
                let override_ = self.override_(slot);
                let rule = self.rule(override_.rule);
                Terms { limit: rule.limit.with_most(override_.limit.most()), mode: rule.mode }
            }
        }
    }

    /// The window of a rule, and since when it has one. `anchor` replaces its own.
    pub(in crate::limiter) fn window(
        &self,
        rule: Slot<Rule>,
        anchor: Option<AnchorDate>,
        now_ms: u64,
    ) -> Option<(Revision, Window)> {
        let RuleWindow { since, from_ms, .. } = self.windows.by_key(&rule)?;
        Some((*since, self.window_as(rule, anchor, self.rule(rule).limit, *from_ms, now_ms)?))
    }

    /// The window that the rule would have with another limit.
    pub(in crate::limiter) fn window_as(
        &self,
        rule: Slot<Rule>,
        anchor: Option<AnchorDate>,
        limit: Limit,
        from_ms: u64,
        now_ms: u64,
    ) -> Option<Window> {
        let per_ms = limit.per_ms()?;
        let Some(calendar) = limit.calendar() else { return Some(Window::sliding(per_ms, from_ms)) };
        let utc = Zone::default();
        let zone = self.windows.by_key(&rule).and_then(|row| row.zone.as_deref()).unwrap_or(&utc);
        let period = period_at(calendar, anchor.or_else(|| self.rule(rule).anchor), zone, now_ms);
        Some(Window { per_ms, from_ms: from_ms.max(period.start), until_ms: Some(period.end) })
    }

    /// The rule or override that identifies what starts under a limit with a window. For an override with the same keys as its
    /// rule, this is the rule.
    pub(in crate::limiter) fn counts_starts_for(&self, limit: LimitRef) -> Id {
        let rule = self.rule(self.rule_of(limit));
        match limit {
            LimitRef::Override(slot) => {
                let override_ = self.override_(slot);
                let has_more_keys = override_.key_values.byte_pairs().count() > rule.key_values.byte_pairs().count();
                if has_more_keys { override_.id } else { rule.id }
            }
            LimitRef::Rule(_) => rule.id,
        }
    }

    pub(in crate::limiter) fn pattern(&self, limit: LimitRef) -> Pattern<'_> {
        let rule = self.rule(self.rule_of(limit));
        let key_values = match limit {
            LimitRef::Rule(_) => &rule.key_values,
            LimitRef::Override(slot) => &self.override_(slot).key_values,
        };
        Pattern { key_values, spans_queues: rule.spans_queues }
    }

    /// The limits under which a counter is counted, in order: rules without a matching override, then all matching
    /// overrides. Each with whether it is in force: while a limit is created or deleted, it only counts.
    pub(in crate::limiter) fn limits_of(
        &self,
        key_values: &KeyValues,
        counter: CounterVersion,
    ) -> Vec<(LimitRef, bool)> {
        let mut rules = Vec::new();
        if !self.rules.is_empty() {
            self.rule_patterns.matches(key_values, &mut rules);
        }
        let mut overrides = Vec::new();
        if !rules.is_empty() && !self.overrides.is_empty() {
            self.override_patterns.matches(key_values, &mut overrides);
        }
        if !rules.is_empty() && is_for_waiting(key_values) {
            // Only these rules count items that wait. Other counters do not have the key, so these rules never match them.
            rules.retain(|slot| is_for_waiting(&self.rule(Slot::of_doc(*slot)).key_values));
            let rule_of = |slot: u32| self.rule(self.override_(Slot::of_doc(slot)).rule);
            overrides.retain(|slot| is_for_waiting(&rule_of(*slot).key_values));
        }
        // Rules whose own limit an override replaces.
        let replacing = overrides.iter().map(|slot| self.override_(Slot::of_doc(*slot)));
        let replacing = replacing.filter(|of| of.guarantee.is_none());
        let replacing = replacing.filter(|of| self.changing == 0 || of.stage.replaces(counter));
        let mut replaced: Vec<_> = replacing.map(|override_| override_.rule).collect();
        replaced.sort_unstable();
        if self.has_any_shares() {
            // A share is a part of its rule's own limit.
            let is_kept = |of: &Override| of.guarantee.is_none() || replaced.binary_search(&of.rule).is_err();
            overrides.retain(|slot| is_kept(self.override_(Slot::of_doc(*slot))));
        }
        let rules = rules.into_iter().map(Slot::of_doc);
        let own = rules.filter(|rule| replaced.binary_search(rule).is_err()).map(LimitRef::Rule);
        let all = own.chain(overrides.into_iter().map(Slot::of_doc).map(LimitRef::Override));
        if self.changing == 0 {
            return all.map(|limit| (limit, true)).collect();
        }
        let counts = |limit| self.stage(limit).is_some_and(|stage| stage.counts(counter));
        let all: Vec<LimitRef> =
            all.filter(|limit| counts(*limit) && counts(LimitRef::Rule(self.rule_of(*limit)))).collect();
        let in_force = self.which_are_in_force(&all);
        all.into_iter().zip(in_force).collect()
    }

    /// Which of the limits under which a counter is counted are in force.
    pub(in crate::limiter) fn which_are_in_force(&self, all: &[LimitRef]) -> Vec<bool> {
        let replaces = |limit: LimitRef| matches!(limit, LimitRef::Override(_)) && !self.is_share(limit);
        let overrides = all.iter().filter(|limit| replaces(**limit) && self.is_in_force(**limit));
        let mut replaced: Vec<_> = overrides.map(|limit| self.rule_of(*limit)).collect();
        replaced.sort_unstable();
        let is_in_force = |limit: &LimitRef| {
            let is_replaced = !replaces(*limit) && replaced.binary_search(&self.rule_of(*limit)).is_ok();
            self.is_in_force(*limit) && !is_replaced
        };
        all.iter().map(is_in_force).collect()
    }

    /// Whether a limit, and the rule that it belongs to, are created and not being deleted.
    pub(in crate::limiter) fn is_in_force(&self, limit: LimitRef) -> bool {
        let is_in_force = |limit| self.stage(limit).is_some_and(Stage::is_in_force);
        is_in_force(limit) && is_in_force(LimitRef::Rule(self.rule_of(limit)))
    }

    pub(in crate::limiter) fn stage(&self, limit: LimitRef) -> Option<Stage> {
        match limit {
            LimitRef::Rule(slot) => self.rules.get(slot).map(|rule| rule.stage),
            LimitRef::Override(slot) => self.overrides.get(slot).map(|override_| override_.stage),
        }
    }

    fn stage_mut(&mut self, limit: LimitRef) -> Option<&mut Stage> {
        match limit {
            LimitRef::Rule(slot) => self.rules.get_mut(slot).map(|rule| &mut rule.stage),
            LimitRef::Override(slot) => self.overrides.get_mut(slot).map(|override_| &mut override_.stage),
        }
    }

    pub(in crate::limiter) fn set_stage(&mut self, limit: LimitRef, to: Stage) {
        let Some(stage) = self.stage_mut(limit) else { return };
        let before = std::mem::replace(stage, to);
        self.changing = self.changing + usize::from(to != Stage::Active) - usize::from(before != Stage::Active);
    }

    /// How far the scan of the limit's stage is.
    pub(in crate::limiter) fn scan(&self, limit: LimitRef) -> Option<CounterScan> {
        let mut stage = self.stage(limit)?;
        stage.scan().copied()
    }

    pub(in crate::limiter) fn set_scan(&mut self, limit: LimitRef, next: Slot<Counter>) {
        if let Some(scan) = self.stage_mut(limit).and_then(Stage::scan) {
            scan.next = next;
        }
    }

    /// The caller that waits until the limit is created or deleted.
    pub(in crate::limiter) fn caller(&self, limit: LimitRef) -> Option<WaiterId> {
        match limit {
            LimitRef::Rule(slot) => self.rules.get(slot)?.caller,
            LimitRef::Override(slot) => self.overrides.get(slot)?.caller,
        }
    }

    pub(in crate::limiter) fn set_caller(&mut self, limit: LimitRef, caller: Option<WaiterId>) {
        match limit {
            LimitRef::Rule(slot) => self.rules.get_mut(slot).into_iter().for_each(|rule| rule.caller = caller),
            LimitRef::Override(slot) => self.overrides.get_mut(slot).into_iter().for_each(|of| of.caller = caller),
        }
    }

    /// A rule that is not being deleted.
    pub(in crate::limiter) fn find_live_rule(&self, selector: &Selector) -> Result<Slot<Rule>, Error> {
        let is_live = |slot: &Slot<Rule>| self.rule(*slot).stage.state() != State::Deleting;
        self.find_rule(selector).filter(is_live).ok_or(Error::NoSuchRule)
    }

    /// An override that is not being deleted.
    pub(in crate::limiter) fn find_live_override(
        &self,
        rule: Slot<Rule>,
        selector: &Selector,
    ) -> Result<Slot<Override>, Error> {
        let is_live = |slot: &Slot<Override>| self.override_(*slot).stage.state() != State::Deleting;
        self.find_override(rule, selector).filter(is_live).ok_or(Error::NoSuchOverride)
    }

    pub(in crate::limiter) fn insert_rule(&mut self, rule: Rule, zone: Option<Box<Zone>>) -> Slot<Rule> {
        let (since, has_window) = (self.defined_at.unwrap_or(rule.revision), rule.limit.per_ms().is_some());
        let slot = self.rules.insert(rule);
        if has_window {
            self.windows.insert(RuleWindow { rule: slot, since, from_ms: 0, zone });
        }
        self.link_rule(slot);
        slot
    }

    fn link_rule(&mut self, slot: Slot<Rule>) {
        self.link_retired_pattern(slot);
        let rule = self.rules.get(slot).expect("the caller stored it");
        if rule.is_retired {
            self.retired.insert(slot);
            return;
        }
        self.shadows += usize::from(rule.mode == RuleMode::Shadow);
        self.adaptive += usize::from(rule.flow.is_adaptive);
        self.with_unit += usize::from(rule.unit.is_some());
        self.on_waiting_items += usize::from(is_for_waiting(&rule.key_values));
        self.changing += usize::from(rule.stage != Stage::Active) + usize::from(rule.inheritance.is_some());
        self.rule_patterns.insert(slot.doc(), &rule.key_values);
        self.rule_shapes.add(shape_of(number_of(rule.id, &rule.key_values), &[&rule.key_values]));
        let extra = [(reserved::RULE_NAME, ValueRef::String(&rule.name))];
        self.rule_index.insert(slot.doc(), rule.id, &rule.key_values, &extra);
        self.rule_names.insert(rule.name.clone(), slot);
        self.declared.extend(rule.is_declared().then_some(slot));
    }

    /// Removes a rule, whose overrides are gone.
    pub(in crate::limiter) fn remove_rule(&mut self, slot: Slot<Rule>) {
        if !self.retired.remove(&slot) {
            self.unlink_rule(slot);
        }
        if let Some(rule) = self.rules.remove(slot) {
            self.retired_patterns.remove(slot.doc(), &rule.key_values);
        }
        if let Some(window) = self.windows.slot(&slot) {
            self.windows.remove(window);
        }
    }

    fn unlink_rule(&mut self, slot: Slot<Rule>) {
        let Some(rule) = self.rules.get(slot) else { return };
        self.shadows -= usize::from(rule.mode == RuleMode::Shadow);
        self.adaptive -= usize::from(rule.flow.is_adaptive);
        self.with_unit -= usize::from(rule.unit.is_some());
        self.on_waiting_items -= usize::from(is_for_waiting(&rule.key_values));
        self.changing -= usize::from(rule.stage != Stage::Active) + usize::from(rule.inheritance.is_some());
        self.rule_patterns.remove(slot.doc(), &rule.key_values);
        self.rule_shapes.remove(&shape_of(number_of(rule.id, &rule.key_values), &[&rule.key_values]));
        self.rule_index.remove(slot.doc());
        self.rule_names.remove(&rule.name);
        self.declared.remove(&slot);
    }

    /// Also needed after a new name.
    pub(in crate::limiter) fn set_owner(&mut self, slot: Slot<Rule>, owner: Option<Box<RuleOwner>>) {
        let Some(rule) = self.rules.get_mut(slot) else { return };
        rule.owner = owner;
        self.declared.remove(&slot);
        self.declared.extend(rule.is_declared().then_some(slot));
    }

    pub(in crate::limiter) fn set_rule(&mut self, slot: Slot<Rule>, limit: Limit, mode: RuleMode, cx: &mut Context) {
        let old_window = self.window(slot, None, cx.now_ms);
        let Some(rule) = self.rules.get_mut(slot) else { return };
        let revision = cx.next_revision();
        self.shadows -= usize::from(rule.mode == RuleMode::Shadow);
        self.shadows += usize::from(mode == RuleMode::Shadow);
        let before = std::mem::replace(&mut rule.limit, limit);
        (rule.mode, rule.revision) = (mode, revision);
        match (limit.per_ms(), self.windows.slot(&slot)) {
            (None, Some(window)) => drop(self.windows.remove(window)),
            (Some(_), Some(window)) if !before.has_window_of(limit) => {
                if let (Some(row), Some((_, old))) = (self.windows.get_mut(window), old_window) {
                    row.from_ms = old.counts_from_ms(cx.now_ms);
                }
            }
            (Some(_), None) => {
                self.windows.insert(RuleWindow {
                    rule: slot,
                    since: self.defined_at.unwrap_or(revision),
                    from_ms: 0,
                    zone: None,
                });
            }
            _ => {}
        }
    }

    /// The name of the time zone of a rule's window.
    pub(in crate::limiter) fn time_zone(&self, rule: Slot<Rule>) -> Option<Box<str>> {
        Some(self.windows.by_key(&rule)?.zone.as_ref()?.name.clone())
    }

    /// Sets the time zone of a rule's window.
    pub(in crate::limiter) fn set_zone(&mut self, slot: Slot<Rule>, zone: Option<Box<Zone>>) {
        let window = self.windows.slot(&slot);
        if let Some(window) = window.and_then(|window| self.windows.get_mut(window)) {
            window.zone = zone;
        }
    }

    /// Renames a rule; its overrides are indexed anew by [`RuleSet::index_rule_name`].
    pub(in crate::limiter) fn rename_rule(&mut self, slot: Slot<Rule>, name: &str) {
        let Some(rule) = self.rules.get_mut(slot) else { return };
        let old = std::mem::replace(&mut rule.name, name.into());
        self.rule_names.remove(&old);
        self.rule_names.insert(name.into(), slot);
        self.rule_index.set_extra(slot.doc(), reserved::RULE_NAME, Some(ValueRef::String(name)));
    }

    /// Indexes an override by its rule's name.
    pub(in crate::limiter) fn index_rule_name(&mut self, slot: Slot<Override>) {
        let Some(rule) = self.overrides.get(slot).and_then(|override_| self.rules.get(override_.rule)) else { return };
        self.override_index.set_extra(slot.doc(), reserved::RULE_NAME, Some(ValueRef::String(&rule.name)));
    }

    pub(in crate::limiter) fn insert_override(&mut self, override_: Override) -> Slot<Override> {
        let slot = self.overrides.insert(override_);
        self.link_override(slot);
        slot
    }

    fn link_override(&mut self, slot: Slot<Override>) {
        let override_ = self.overrides.get(slot).expect("the caller stored it");
        let rule = override_.rule;
        self.changing += usize::from(override_.stage != Stage::Active);
        let parent = self.rules.get(rule).expect("a rule outlives its overrides");
        self.override_patterns.insert(slot.doc(), &override_.key_values);
        self.override_shapes.add(shape_of_override(parent, &override_.key_values));
        let extra = [(reserved::RULE_NAME, ValueRef::String(&parent.name))];
        self.override_index.insert(slot.doc(), override_.id, &override_.key_values, &extra);
        self.override_names.insert((rule, override_.name.clone()), slot);
        self.overrides_by_rule.entry(rule).or_default().insert(slot.doc());
        if override_.guarantee.is_some() {
            self.shares_by_rule.entry(rule).or_default().insert(slot);
        }
    }

    pub(in crate::limiter) fn remove_override(&mut self, slot: Slot<Override>) {
        let Some(override_) = self.overrides.remove(slot) else { return };
        self.changing -= usize::from(override_.stage != Stage::Active);
        self.override_patterns.remove(slot.doc(), &override_.key_values);
        if let Some(rule) = self.rules.get(override_.rule) {
            self.override_shapes.remove(&shape_of_override(rule, &override_.key_values));
        }
        self.override_index.remove(slot.doc());
        self.override_names.remove(&(override_.rule, override_.name));
        if let Some(shares) = self.shares_by_rule.get_mut(&override_.rule) {
            shares.remove(&slot);
            if shares.is_empty() {
                self.shares_by_rule.remove(&override_.rule);
            }
        }
        if let Some(overrides) = self.overrides_by_rule.get_mut(&override_.rule) {
            overrides.remove(slot.doc());
            if overrides.is_empty() {
                self.overrides_by_rule.remove(&override_.rule);
            }
        }
    }

    pub(in crate::limiter) fn rename_override(&mut self, slot: Slot<Override>, name: &str) {
        let Some(override_) = self.overrides.get_mut(slot) else { return };
        let old = std::mem::replace(&mut override_.name, name.into());
        let rule = override_.rule;
        self.override_names.remove(&(rule, old));
        self.override_names.insert((rule, name.into()), slot);
    }

    pub(in crate::limiter) fn rebuild(&mut self) {
        let rules: Vec<_> = self.rules.iter().map(|(slot, _)| slot).collect();
        rules.into_iter().for_each(|slot| self.link_rule(slot));
        let overrides: Vec<_> = self.overrides.iter().map(|(slot, _)| slot).collect();
        overrides.into_iter().for_each(|slot| self.link_override(slot));
    }
}
