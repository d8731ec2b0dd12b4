//! The steps for single rules. [`super::transition`] orders them, and before [`Feature::LastingLimits`], [`Planner::set_rules`] does.
//!
//! A released task layer records its declared limit in the name of the rule, as in `….default-3`. Adoption removes this suffix, so
//! such a worker then takes the rule for an operator's, and leaves it alone.

use std::collections::{BTreeMap, BTreeSet};

use willow_model::{
    Id, KeyValues, Origin, ValueRef,
    reserved::QUEUE_NAME,
    words::{DeclarationAction as Action, DeclarationProblemKind as Problem, DeclaredKind as Kind},
};

use super::{Planner, Step, queues::WantedQueues};
use crate::{
    Feature,
    apps::desired::{WantedRule, pattern, problem, show_limit},
    ids::Selector,
    limiter::{
        Command, CreateOverride, CreateRule, DeleteRule, FlowChange, FlowControl, Limit, RetireRule, RuleMode,
        RuleOwner, RuleView, UpdateRule, split_declared_limit,
    },
    queue::{TASK_KEY, task_of},
};

/// What an operator can change of a rule.
pub(super) type Terms = (Limit, RuleMode, FlowControl);
type WantedRules<'a> = BTreeMap<Box<str>, WantedRule<'a>>;

/// A released task layer cuts a long name after so many bytes.
const UNCUT_BYTES: usize = 90;
/// The most overrides that follow a renamed task. A plan is made in one entry.
const MOVED_OVERRIDES: u32 = 1000;

impl Planner<'_> {
    pub(super) fn rule_step(&mut self, app: &str, rule: &str, command: Command) {
        self.plan.steps.push((app.into(), format!("the rule {rule}").into(), Step::Limit(command)));
    }

    pub(super) fn is_rule_here(&self, wanted: &WantedRule<'_>) -> bool {
        match wanted.rule.key_values.get(QUEUE_NAME).and_then(|queue| queue.as_str()) {
            Some(queue) => self.is_here(queue),
            None => wanted.queues.is_empty() || wanted.queues.iter().any(|queue| self.is_here(queue)),
        }
    }

    /// Returns the ids of the existing rules that stay.
    pub(super) fn set_rules(&mut self, all: &WantedRules<'_>) -> BTreeSet<Id> {
        let mut kept = BTreeSet::new();
        // A shadow rule can be created beside an enforced one, but not the other way round.
        let in_mode = |mode| all.values().filter(move |wanted| wanted.rule.mode == mode);
        for wanted in in_mode(RuleMode::Enforce).chain(in_mode(RuleMode::Shadow)) {
            if !self.is_rule_here(wanted) {
                continue;
            }
            let per_queue = self.rules_for_one_queue(wanted);
            let existing = self.find_rule(&wanted.rule, all);
            for (rule, stored) in &per_queue {
                kept.insert(stored.id);
                self.update_rule(&wanted.app.name, rule, stored);
            }
            let before = self.rules_before_rename(wanted);
            let earlier = before.into_iter().find(|rule| self.has_movable_changes(rule));
            match existing {
                Some(stored) if kept.insert(stored.id) && is_alike(&wanted.rule, &stored) => {
                    self.update_rule(&wanted.app.name, &wanted.rule, &stored);
                }
                Some(stored) if stored.name == wanted.rule.name => self.replace_rule(wanted, &stored),
                // It has the overrides and the usage.
                None if per_queue.len() == 1 && wanted.queues.len() == 1 => {}
                _ => {
                    let operators = earlier.as_ref().filter(|rule| is_overridden(rule));
                    let terms = self.create_rule(wanted, operators);
                    self.note(
                        &wanted.app.name,
                        Kind::Rule,
                        &wanted.rule.name,
                        Action::Create,
                        [None, Some(show(terms))],
                    );
                }
            }
            if let Some(earlier) = earlier.filter(|rule| kept.insert(rule.id)) {
                self.move_overrides(&earlier, wanted);
            }
        }
        kept
    }

    /// The rule with this name, or else one that counts the same, and that is not declared under its own name.
    fn find_rule(&self, rule: &CreateRule, all: &WantedRules<'_>) -> Option<RuleView> {
        let limiter = self.world.limiter;
        limiter.rule_named(&rule.name).or_else(|| {
            let mut alike = limiter.rules_counting_like(rule);
            alike.find(|other| {
                !all.contains_key(&other.name) && (other.mode == rule.mode || rule.mode == RuleMode::Enforce)
            })
        })
    }

    /// A released task layer makes a rule in each queue for a shared limit. Its workers may still rely on it, so it follows the limit.
    pub(super) fn rules_for_one_queue(&self, wanted: &WantedRule<'_>) -> Vec<(CreateRule, RuleView)> {
        let Some(limit) = wanted.shared else { return Vec::new() };
        let in_queue = |queue: &&str| {
            let (key_values, unit) = (pattern((*queue).into(), None, limit)?, limit.unit.clone());
            let rule = CreateRule { key_values, unit, spans_queues: false, ..wanted.rule.clone() };
            let prefix = format!("{queue}.{}.", limit.name.as_deref()?);
            let prefix = &prefix[..prefix.floor_char_boundary(UNCUT_BYTES)];
            let stored = self.world.limiter.rules_counting_like(&rule).find(|it| it.name.starts_with(prefix))?;
            let name = split_declared_limit(&stored.name).map_or(&*stored.name, |(stem, _)| stem).into();
            Some((CreateRule { name, ..rule }, stored))
        };
        wanted.queues.iter().filter(|queue| self.is_here(queue)).filter_map(in_queue).collect()
    }

    /// Returns its terms: those of the `operators` rule, if it takes the place of one.
    fn create_rule(&mut self, wanted: &WantedRule<'_>, operators: Option<&RuleView>) -> Terms {
        let WantedRule { app, rule, .. } = wanted;
        let owner = RuleOwner { is_overridden: operators.is_some(), ..RuleOwner::of(&app.name, terms_of_new(rule)) };
        let terms @ (limit, mode, flow) = operators.map_or_else(|| terms_of_new(rule), terms_of);
        let create = CreateRule { owner: Some(Box::new(owner)), limit, mode, flow, ..rule.clone() };
        self.rule_step(&app.name, &rule.name, Command::CreateRule(create));
        terms
    }

    /// The rules that a limit had under single names of its task, the newest first. Notes that the wanted one gets their usage.
    fn rules_before_rename(&mut self, wanted: &WantedRule<'_>) -> Vec<RuleView> {
        let Some((limit, names)) = wanted.renamed else { return Vec::new() };
        let mut rules = Vec::new();
        for name in names.iter().rev().filter(|name| self.is_here(&name.queue)) {
            let Some(key_values) = pattern((&*name.queue).into(), Some(&name.task), limit) else { continue };
            let like = CreateRule { key_values, unit: limit.unit.clone(), spans_queues: false, ..wanted.rule.clone() };
            let is_declared = |rule: &RuleView| rule.owner.is_some() || split_declared_limit(&rule.name).is_some();
            rules.extend(self.world.limiter.rules_counting_like(&like).filter(is_declared));
        }
        if self.world.version.has(Feature::CarriedLimits) {
            self.plan.rows +=
                8 * names.len() + rules.iter().map(|it| it.overrides.min(MOVED_OVERRIDES) as usize).sum::<usize>();
            // One that is no longer declared has passed its usage on already.
            let has_usage = |rule: &&RuleView| {
                (limit.per_ms.is_some() || rule.flow.is_adaptive)
                    && rule.owner.as_ref().is_none_or(|it| it.declared.is_some())
            };
            self.successors.extend(rules.iter().filter(has_usage).map(|rule| (rule.id, wanted.rule.name.clone())));
        }
        rules
    }

    /// Whether an operator has changed a rule in a way that can be moved to another.
    fn has_movable_changes(&self, rule: &RuleView) -> bool {
        (is_overridden(rule) || rule.overrides > 0)
            && rule.overrides <= MOVED_OVERRIDES
            && self.world.limiter.copies_of_overrides(&rule.name).all(|it| it.guarantee.is_none())
    }

    pub(super) fn delete(&self, stored: &RuleView) -> Command {
        if let Some(per_ms) = stored.limit.per_ms().filter(|_| self.world.version.has(Feature::LastingLimits)) {
            let retired_until_ms = Some(self.world.now_ms + kept_ms(per_ms));
            let owner =
                RuleOwner { retired_until_ms, heir: None, ..stored.owner.as_deref().cloned().unwrap_or_default() };
            return Command::RetireRule(RetireRule { rule: stored.id, owner: Some(Box::new(owner)) });
        }
        let successor = self.successors.get(&stored.id).cloned();
        Command::DeleteRule(DeleteRule { rule: Selector::Id(stored.id), if_match: None, successor })
    }

    /// Gives the overrides of an `earlier` rule to the one for all names of its task, and deletes the former.
    fn move_overrides(&mut self, earlier: &RuleView, WantedRule { app, rule, .. }: &WantedRule<'_>) {
        let limiter = self.world.limiter;
        let moved: BTreeSet<_> =
            limiter.copies_of_overrides(&rule.name).take(2 * MOVED_OVERRIDES as usize).map(|it| it.name).collect();
        let is_of_task = |key: &str| key == QUEUE_NAME || key == TASK_KEY;
        for copy in limiter.copies_of_overrides(&earlier.name).filter(|it| !moved.contains(&it.name)) {
            self.plan.rows += 8;
            let own = copy.key_values.iter().filter(|(key, _)| !is_of_task(key));
            let pairs = own.chain(rule.key_values.iter().filter(|(key, _)| is_of_task(key)));
            let Ok(key_values) = KeyValues::collect(Origin::Pattern, pairs.map(|(key, it)| (key, it.to_value())))
            else {
                return;
            };
            let create = CreateOverride { rule: Selector::Name(rule.name.clone()), key_values, ..copy };
            self.rule_step(&app.name, &rule.name, Command::CreateOverride(create));
        }
        self.rule_step(&app.name, &earlier.name, self.delete(earlier));
        let before = format!("{}; an operator's changes move to {}", show(terms_of(earlier)), rule.name);
        self.note(&app.name, Kind::Rule, &earlier.name, Action::Delete, [Some(before), None]);
    }

    /// The key values, the unit and the anchor of a rule cannot change, and what an operator has set would not fit others.
    fn is_irreplaceable(&mut self, app: &str, stored: &RuleView) -> bool {
        let name = &*stored.name;
        let is_kept = (stored.overrides > 0 || is_overridden(stored)) && !self.upkeep.resets_rule(app, name);
        if is_kept {
            let detail = format!(
                "the app {app} declares other key values, another unit or another anchor for the rule {name}, which \
                 has overrides or an operator's limit; to replace it and lose these, run `{}`",
                reset_command(app, name)
            );
            self.plan.problems.push(problem(&[app], Problem::Overridden, detail));
        }
        is_kept
    }

    fn replace_rule(&mut self, wanted: &WantedRule<'_>, stored: &RuleView) {
        let (app, name) = (&*wanted.app.name, &*stored.name);
        if self.is_irreplaceable(app, stored) {
            return;
        }
        self.rule_step(app, name, self.delete(stored));
        self.create_rule(wanted, None);
        let before = format!("{} for {}", show(terms_of(stored)), stored.key_values);
        let after = format!("{} for {}", show(terms_of_new(&wanted.rule)), wanted.rule.key_values);
        self.note(app, Kind::Rule, name, Action::Update, [Some(before), Some(after)]);
    }

    pub(super) fn update_rule(&mut self, app: &str, rule: &CreateRule, stored: &RuleView) {
        let resets = [&rule.name, &stored.name].iter().any(|name| self.upkeep.resets_rule(app, name));
        let (declared, current) = (terms_of_new(rule), terms_of(stored));
        let texts = [current, declared].map(show);
        let is_operators =
            stored.owner.is_none() && stored.name != rule.name && split_declared_limit(&stored.name).is_none();
        // An owned rule stays the operator's even while a version declares the same value, because a rollback may follow.
        let is_kept =
            !resets && (is_operators || is_overridden(stored) && (stored.owner.is_some() || current != declared));
        if is_kept && current != declared {
            let name = if is_operators { &stored.name } else { &rule.name };
            let ([current, declared], cure) = (&texts, reset_command(app, name));
            let detail = format!(
                "an operator has set the rule {name} to {current}, and the app {app} declares {declared}; to apply \
                 that, run `{cure}`"
            );
            self.plan.problems.push(problem(&[app], Problem::Overridden, detail));
        }
        let owner = rule.owner.as_deref().cloned().unwrap_or_else(|| RuleOwner::of(app, declared));
        let owner = RuleOwner { is_overridden: is_kept, ..owner };
        let terms = if is_kept { current } else { declared };
        let zone = rule.zone.clone().filter(|zone| !is_kept && Some(&zone.name) != stored.time_zone.as_ref());
        let has_other_terms = terms != current || zone.is_some();
        if is_operators && is_kept
            || !has_other_terms && stored.name == rule.name && stored.owner.as_deref() == Some(&owner)
        {
            return;
        }
        let name = (stored.name != rule.name).then(|| rule.name.clone());
        self.rule_step(app, &rule.name, Command::UpdateRule(UpdateRule { name, zone, ..update(stored, terms, owner) }));
        if has_other_terms {
            self.note(app, Kind::Rule, &rule.name, Action::Update, texts.map(Some));
        } else if stored.owner.is_none() || stored.name != rule.name {
            let names = [&stored.name, &rule.name].map(|name| (stored.name != rule.name).then(|| name.to_string()));
            self.note(app, Kind::Rule, &rule.name, Action::Adopt, names);
        }
    }

    /// Removes the rules of apps and of their tasks that are not `kept`.
    pub(super) fn remove_rules(&mut self, kept: &BTreeSet<Id>, queues: &WantedQueues<'_>) {
        for stored in self.world.limiter.declared_rules().filter(|rule| !kept.contains(&rule.id)) {
            self.plan.rows += 8;
            if let Some((app, is_deleted)) = self.app_of_rule(&stored, queues) {
                self.remove_rule(&app, &stored, is_deleted || self.upkeep.resets_rule(&app, &stored.name));
            }
        }
    }

    /// The app that may remove a rule, and whether it is being deleted.
    pub(super) fn app_of_rule(&self, stored: &RuleView, queues: &WantedQueues<'_>) -> Option<(Box<str>, bool)> {
        let of_task = || {
            let ValueRef::String(queue) = stored.key_values.get(QUEUE_NAME)? else { return None };
            let task = queues.get(queue)?.tasks.get(task_of(&stored.key_values)?)?;
            // After a rollback to a released task layer, its rules are the current ones.
            self.app(&task.app).filter(|app| app.in_force().any(|(it, _)| it.workers > 0 || it.is_applied))
        };
        let app = stored.owner.as_ref().map_or_else(of_task, |owner| self.app(&owner.app));
        app.map(|app| (app.name.clone(), app.versions.is_empty()))
    }

    /// What an operator has set stays, because a rollback may need it.
    pub(super) fn remove_rule(&mut self, app: &str, stored: &RuleView, resets: bool) {
        let (name, before, is_overridden) = (&*stored.name, show(terms_of(stored)), is_overridden(stored));
        if resets || !is_overridden && stored.overrides == 0 {
            self.rule_step(app, name, self.delete(stored));
            return self.note(app, Kind::Rule, name, Action::Delete, [Some(before), None]);
        }
        let why = if is_overridden { format!("an operator has set it to {before}") } else { "it has overrides".into() };
        let cure = reset_command(app, name);
        let detail = format!(
            "the app {app} no longer declares the rule {name}, which stays because {why}; to delete it, run `{cure}`"
        );
        self.plan.problems.push(problem(&[app], Problem::Undeclared, detail));
        let terms = if is_overridden {
            terms_of(stored)
        } else {
            (stored.limit.with_most(None), stored.mode, FlowControl::OFF)
        };
        let subjects = stored.owner.iter().flat_map(|owner| &owner.subjects).copied().collect();
        let owner = RuleOwner { app: app.into(), is_overridden, subjects, ..RuleOwner::default() };
        if stored.owner.as_deref() != Some(&owner) {
            let name = split_declared_limit(name).map(|(stem, _)| stem.into());
            let successor = self.successors.get(&stored.id).cloned();
            self.rule_step(
                app,
                &stored.name,
                Command::UpdateRule(UpdateRule { name, successor, ..update(stored, terms, owner) }),
            );
        }
        if terms != terms_of(stored) {
            self.note(app, Kind::Rule, name, Action::Update, [Some(before), Some(show(terms))]);
        }
    }
}

pub(super) fn is_alike(rule: &CreateRule, stored: &RuleView) -> bool {
    (&rule.key_values, &rule.unit, rule.anchor, rule.spans_queues)
        == (&stored.key_values, &stored.unit, stored.anchor, stored.spans_queues)
}

pub(super) fn is_overridden(rule: &RuleView) -> bool {
    match (&rule.owner, split_declared_limit(&rule.name)) {
        (Some(owner), _) => owner.is_overridden,
        (None, Some((_, declared))) => rule.limit.most() != Some(declared) || rule.mode != RuleMode::Enforce,
        (None, None) => false,
    }
}

pub(super) fn update(stored: &RuleView, (limit, mode, flow): Terms, owner: RuleOwner) -> UpdateRule {
    // In an update, a window of 0 ms removes the window.
    let limit = if limit.per_ms().is_none() { Limit::new(limit.most(), Some(0)) } else { limit };
    let (rule, owner) = (Selector::Id(stored.id), Some(Box::new(owner)));
    UpdateRule {
        rule,
        name: None,
        key_values: None,
        limit,
        mode,
        if_match: None,
        zone: None,
        unit: None,
        anchor: None,
        owner,
        successor: None,
        flow: FlowChange::between(stored.flow, flow),
    }
}

fn reset_command(app: &str, rule: &str) -> String {
    format!("willow app reset {app} --rule {rule}")
}

pub(super) const fn terms_of(rule: &RuleView) -> Terms {
    (rule.limit, rule.mode, rule.flow)
}

pub(super) const fn terms_of_new(rule: &CreateRule) -> Terms {
    (rule.limit, rule.mode, rule.flow)
}

pub(super) fn show((limit, mode, flow): Terms) -> String {
    let limit = show_limit(limit, flow);
    if mode == RuleMode::Shadow { format!("{limit} (shadow)") } else { limit }
}

/// How long the usage of a deleted rule is kept. A calendar period can be a little longer than its nominal length.
pub(super) const fn kept_ms(per_ms: u64) -> u64 {
    per_ms + per_ms / 8
}
