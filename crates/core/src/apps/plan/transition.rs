//! Orders a plan so that a limit which is declared before and after holds at every moment in between.
//!
//! ```text
//!  jobs get the new costs ─► new rules count, and inherit ─► barrier ─► limits fall ─► limits rise ─► old rules go ─► old costs go
//! ```
//! Nothing before the barrier lets more work start. Each partition keeps this order itself.

use std::collections::{BTreeMap, BTreeSet};

use willow_model::{
    Id, KeyValues, Origin, Value, ValueRef,
    bugs::{self, Bug},
    reserved::QUEUE_NAME,
    words::{DeclarationAction as Action, DeclarationProblemKind as Problem, DeclaredKind as Kind},
};

use super::{
    Planner, Step,
    pairing::{Pairing, REPLACED, Stored},
    queues::WantedQueues,
    rules::{is_alike, is_overridden, show, terms_of, terms_of_new, update},
};
use crate::{
    apps::{
        desired::{WantedRule, problem, valid_name},
        shape::bucket_keys,
    },
    limiter::{Command, CreateRule, FlowControl, Heritage, RetireRule, RuleMode, RuleOwner, RuleView, UpdateRule},
    limits,
};

/// What follows the barrier.
#[derive(Default)]
struct Later<'a> {
    /// The app, and the rule as it is wanted and as it is.
    updates: Vec<(&'a str, CreateRule, RuleView)>,
    kept: BTreeSet<Id>,
    /// The names that wanted rules have got.
    names: BTreeSet<Box<str>>,
    /// The rules that have made way or have an heir, with their apps.
    replaced: BTreeMap<Id, &'a str>,
    /// The heirs of the rules whose overrides are being copied.
    heirs: BTreeMap<Id, Box<str>>,
    /// Whether a rule can get its name, or lose the link to its heir, only after this plan.
    needs_another_plan: bool,
}

/// What becomes of a rule that is no longer wanted.
struct Ending<'a> {
    stored: &'a Stored,
    app: Box<str>,
    /// The rule that has a copy of what operators have changed.
    heir: Option<Box<str>>,
    /// Whether these changes are to be dropped.
    resets: bool,
}

impl Ending<'_> {
    fn stays(&self) -> bool {
        self.stored.has_operators_changes() && !self.resets && self.heir.is_none()
    }
}

impl Later<'_> {
    /// Only the name of an heir shows that the overrides of an old rule have a copy. So names and links stay until that rule is gone.
    fn keep_links(&mut self, pairing: &Pairing<'_>) {
        let old = pairing.old_rules(&self.kept).into_iter();
        let linked: BTreeSet<_> = old.filter_map(|it| Some(pairing.copy_of(it)?.id)).collect();
        for (_, new, stored) in self.updates.iter_mut().filter(|(.., stored)| linked.contains(&stored.id)) {
            let heir = pairing.stored[&stored.id].heir();
            self.needs_another_plan |= heir.is_some() || new.name != stored.name;
            new.name.clone_from(&stored.name);
            new.owner.iter_mut().for_each(|owner| owner.heir = heir.map(Into::into));
        }
    }
}

impl Planner<'_> {
    pub(super) fn plan_transition<'a>(&mut self, queues: &WantedQueues<'_>, all: &'a [WantedRule<'a>]) {
        all.iter().for_each(|wanted| self.check_placement(wanted));
        let pairing = Pairing::of(all.iter().filter(|wanted| self.is_rule_here(wanted)).collect(), self);
        self.plan.rows += 8 * pairing.stored.len() + pairing.compared_overrides;
        let mut later = Later { kept: pairing.wanted.iter().filter_map(|(_, id)| *id).collect(), ..Later::default() };
        let lasting = pairing.wanted.iter().filter(|(wanted, stored)| wanted.shared.is_some() && stored.is_some());
        self.lasting_units = lasting.filter_map(|(wanted, _)| wanted.rule.unit.clone()).collect();
        self.add_costs(queues);
        (0..pairing.wanted.len()).for_each(|at| self.prepare_rule(at, &pairing, &mut later));
        // The next plan sees whether all overrides have arrived.
        self.mark(if later.heirs.is_empty() { Step::Barrier } else { Step::Replan });
        later.keep_links(&pairing);
        later.updates.sort_by_key(|(_, new, old)| allows_more(new, old));
        later.updates.iter().for_each(|(app, new, old)| self.update_rule(app, new, old));
        let endings = self.endings(&pairing, &later, queues);
        let wanted_units: BTreeSet<_> = all.iter().flat_map(|it| &it.rule.unit).collect();
        let staying = endings.iter().filter(|it| it.stays() && it.stored.rule.spans_queues);
        self.kept_units =
            staying.flat_map(|it| &it.stored.rule.unit).filter(|it| !wanted_units.contains(it)).cloned().collect();
        let first = self.plan.steps.len();
        self.declare_queues(queues);
        let of_queues = self.plan.steps.split_off(first);
        endings.into_iter().for_each(|ending| self.end_rule(ending, &later));
        self.plan.steps.extend(of_queues);
        self.forget_retired_rules(&pairing);
        if later.needs_another_plan && self.plan.steps.iter().any(|(.., step)| matches!(step, Step::Limit(_))) {
            self.mark(Step::Replan);
        }
    }

    fn mark(&mut self, step: Step) {
        self.plan.steps.push(("".into(), "".into(), step));
    }

    /// An isolated queue counts in its own copy of a rule.
    fn check_placement(&mut self, wanted: &WantedRule<'_>) {
        let queues = self.world.queues;
        let isolated = match wanted.rule.key_values.get(QUEUE_NAME) {
            Some(ValueRef::Any) if wanted.shared.is_some() && wanted.queues.len() > 1 => {
                wanted.queues.iter().copied().find(|queue| queues.is_isolated(queue))
            }
            // An app with only one queue means that one.
            None => queues.isolated_names().next().map(|queue| &**queue).filter(|_| !has_one_queue(wanted)),
            Some(_) => None,
        };
        if let Some(queue) = isolated {
            let why = format!(
                "the isolated queue {queue} has its own copy; declare a limit for each queue, or put their tasks into one"
            );
            self.report_placement(wanted, &why);
        }
    }

    fn report_placement(&mut self, wanted: &WantedRule<'_>, why: &str) {
        let detail = format!("the limit {} does not hold across its queues, because {why}", wanted.rule.name);
        self.plan.problems.push(problem(&Vec::from_iter(wanted.apps.iter().copied()), Problem::Failed, detail));
    }

    fn prepare_rule<'a>(&mut self, at: usize, pairing: &Pairing<'a>, later: &mut Later<'a>) {
        let (wanted, stored) = pairing.wanted[at];
        let (app, per_queue) = (&*wanted.app.name, self.rules_for_one_queue(wanted));
        // That one has the overrides and the usage.
        let has_substitute = stored.is_none() && per_queue.len() == 1 && wanted.queues.len() == 1;
        later.kept.extend(per_queue.iter().map(|(_, stored)| stored.id));
        later.updates.extend(per_queue.into_iter().map(|(rule, stored)| (app, rule, stored)));
        let is_repaired = |app: &&str| self.app(app).is_some_and(|app| self.upkeep.repairs(app));
        if stored.is_none() && !has_substitute && !wanted.apps.iter().any(is_repaired) && !pairing.replaces_any(at) {
            self.plan.omits_repairs = true;
            return;
        }
        let Some(name) = (!has_substitute).then(|| self.free_name(at, pairing, later)) else { return };
        later.names.insert(name.clone());
        let mut owner = RuleOwner::of(app, terms_of_new(&wanted.rule));
        let has_subjects = wanted.rule.spans_queues || wanted.subjects.len() > 1;
        if has_subjects {
            (owner.subjects, owner.queues) =
                (wanted.subjects.clone(), wanted.queues.iter().map(|it| (*it).into()).collect());
        }
        let has_moved =
            stored.and_then(|id| pairing.stored[&id].rule.owner.as_ref()).is_none_or(|it| it.queues != owner.queues);
        if has_moved && wanted.renamed.is_some() && !wanted.queues.iter().all(|queue| self.is_here(queue)) {
            let why = "its task moves to or from an isolated queue, which counts by itself; pause the new queue until the jobs of the \
                old one have ended and left the window";
            self.report_placement(wanted, why);
        }
        let mut rule = CreateRule { name, owner: Some(Box::new(owner)), ..wanted.rule.clone() };
        let Some(stored) = stored.map(|id| &pairing.stored[&id]) else {
            return self.create_heir(at, rule, pairing, later);
        };
        let old = owner_of(stored, app);
        let new = if old.declared.is_some() { &wanted.subjects - &stored.subjects } else { wanted.subjects.clone() };
        let heritage =
            (!new.is_empty()).then(|| pairing.heritage(at, &new, self.world)).filter(|it| *it != Heritage::default());
        if heritage.is_some() {
            let subjects = if has_subjects { &stored.subjects | &new } else { old.subjects.clone() };
            let declared = old.declared.or(Some((rule.limit, rule.mode)));
            self.change_owner(
                app,
                stored,
                None,
                RuleOwner { subjects, declared, heritage: heritage.map(Box::new), ..old },
            );
        }
        if let Some(owner) =
            rule.owner.as_mut().filter(|_| stored.rule.spans_queues && !stored.subjects.is_subset(&wanted.subjects))
        {
            owner.heritage =
                Some(Heritage { tasks: wanted.tasks.clone(), has_leavers: true, ..Heritage::default() }.into());
        }
        later.updates.push((app, rule, stored.rule.clone()));
    }

    fn change_owner(&mut self, app: &str, Stored { rule, .. }: &Stored, name: Option<Box<str>>, owner: RuleOwner) {
        self.rule_step(
            app,
            &rule.name,
            Command::UpdateRule(UpdateRule { name, ..update(rule, terms_of(rule), owner) }),
        );
    }

    /// The name that a wanted rule gets. Another rule of its app makes way, and those of others never do.
    fn free_name<'a>(&mut self, at: usize, pairing: &Pairing<'a>, later: &mut Later<'a>) -> Box<str> {
        let (wanted, own) = pairing.wanted[at];
        let (app, declared) = (&*wanted.app.name, &wanted.rule.name);
        for attempt in 0.. {
            let name = match attempt {
                0 => declared.clone(),
                1 => valid_name(format!("{declared}.{app}")),
                _ => valid_name(format!("{declared}.{app}-{attempt}")),
            };
            let holder = self.world.limiter.rule_named(&name).filter(|it| Some(it.id) != own);
            let leaves = |it: &&Stored| {
                it.wanted.is_none_or(|at| {
                    !name.starts_with(&*pairing.wanted[at].0.rule.name)
                        || attempt == 0 && pairing.wanted[at].0.rule.name != name
                })
            };
            let leaving = holder.as_ref().and_then(|it| pairing.stored.get(&it.id)).filter(leaves);
            let is_own =
                |it: &&Stored| it.belongs_to(wanted) && (it.rule.owner.is_some() || is_alike(&wanted.rule, &it.rule));
            if later.names.contains(&name) || holder.is_some() && leaving.filter(is_own).is_none() {
                later.needs_another_plan |= leaving.is_some();
                continue;
            }
            if let Some(old) = leaving {
                let stem = &name[..name.floor_char_boundary(willow_model::limits::NAME_BYTES - 20)];
                let aside = format!("{stem}{REPLACED}{:08x}", old.rule.id.to_u128() as u32);
                let owner = RuleOwner { heir: later.heirs.get(&old.rule.id).cloned(), ..owner_of(old, app) };
                self.change_owner(app, old, Some(aside.into()), owner);
                later.replaced.insert(old.rule.id, app);
            }
            if attempt > 0 {
                let detail = format!(
                    "the app {app} declares the rule {declared}, but a rule that counts something else has this name; both are in \
                     force, and that of {app} is called {name}; rename one"
                );
                self.plan.problems.push(problem(&[app], Problem::Conflict, detail));
            }
            return name;
        }
        unreachable!("a space has fewer rules than there are numbers")
    }

    fn create_heir<'a>(&mut self, at: usize, mut rule: CreateRule, pairing: &Pairing<'a>, later: &mut Later<'a>) {
        let wanted = pairing.wanted[at].0;
        let (app, name, mut heritage) =
            (&*wanted.app.name, rule.name.clone(), pairing.heritage(at, &wanted.subjects, self.world));
        if bugs::is_on(Bug::UsageNotInherited) {
            heritage = Heritage::default();
        }
        let donor = pairing.donor(at).filter(|it| !self.upkeep.resets_rule(app, &it.rule.name));
        let has_usage = heritage != Heritage::default() && rule.limit.per_ms().is_some();
        heritage.overrides_of = donor.map(|it| it.rule.id);
        if let Some(donor) =
            donor.filter(|it| !later.kept.contains(&it.rule.id) && !later.heirs.contains_key(&it.rule.id))
        {
            let owner = RuleOwner { heir: Some(name.clone()), ..owner_of(donor, app) };
            if donor.heir() != Some(&name) || later.replaced.contains_key(&donor.rule.id) {
                self.change_owner(app, donor, None, owner);
            }
            later.replaced.insert(donor.rule.id, app);
            later.heirs.insert(donor.rule.id, name.clone());
        }
        let operators = donor.map(|it| &it.rule).filter(|it| is_overridden(it));
        (rule.limit, rule.mode, rule.flow) = operators.map_or_else(|| terms_of_new(&rule), terms_of);
        if let Some(owner) = &mut rule.owner {
            owner.is_overridden = operators.is_some();
            owner.heritage = (heritage != Heritage::default()).then(|| heritage.into());
        }
        let mut after = show(terms_of_new(&rule));
        let old = self.world.limiter.rule_named(&name).filter(|it| !later.kept.contains(&it.id));
        let before = old.as_ref().map(|old| describe(old, &rule, &mut after));
        if has_usage {
            after += "; usage carries over";
        }
        if let Some(old) = donor.map(|it| &it.rule).filter(|it| it.overrides > 0 && !it.limit.has_window_of(rule.limit))
        {
            after += &format!("; check its overrides ({}), which keep their numbers in the new window", old.overrides);
        }
        self.note(
            app,
            Kind::Rule,
            &name,
            if old.is_some() { Action::Update } else { Action::Create },
            [before, Some(after)],
        );
        let witnesses: Vec<_> = pairing.finer_predecessors(at).map(|old| witness(old, &rule, wanted)).collect();
        self.rule_step(app, &name, Command::CreateRule(rule));
        for witness in witnesses.into_iter().flatten() {
            later.needs_another_plan = true;
            self.rule_step(app, &witness.name.clone(), Command::CreateRule(witness));
        }
    }

    fn endings<'a>(&self, pairing: &'a Pairing<'_>, later: &Later<'_>, queues: &WantedQueues<'_>) -> Vec<Ending<'a>> {
        let ending = |stored: &'a Stored| {
            let rule = &stored.rule;
            let replaced = || Some(((*later.replaced.get(&rule.id)?).into(), false));
            let (app, is_deleted) = self.app_of_rule(rule, queues).or_else(replaced)?;
            let heir = later.heirs.get(&rule.id).cloned().or_else(|| Some(pairing.copy_of(stored)?.name.clone()));
            let resets = is_deleted
                || [stored.declared_name(), &rule.name].iter().any(|name| self.upkeep.resets_rule(&app, name));
            Some(Ending { stored, app, heir, resets })
        };
        pairing.old_rules(&later.kept).into_iter().filter_map(ending).collect()
    }

    fn end_rule(&mut self, ending: Ending<'_>, later: &Later<'_>) {
        let (stays, Ending { stored, app, heir, resets }) = (ending.stays(), ending);
        let mut rule = stored.rule.clone();
        rule.owner.iter_mut().for_each(|owner| owner.subjects = owner_of(stored, &app).subjects);
        // Its copy is in force in the isolated queue.
        let of_tasks = rule.owner.iter().flat_map(|owner| &owner.queues).map(|queue| &**queue);
        let mut queues =
            rule.key_values.get(QUEUE_NAME).and_then(|it| it.as_str()).into_iter().chain(of_tasks).peekable();
        let has_left = queues.peek().is_some() && queues.all(|queue| !self.is_here(queue));
        if has_left && stays {
            return;
        }
        let is_updated = later.names.contains(&rule.name) && !stays;
        if !is_updated && heir.is_none() {
            return self.remove_rule(&app, &rule, resets);
        }
        self.rule_step(&app, &rule.name, self.delete(&rule));
        if let Some(heir) = heir.filter(|_| !is_updated) {
            let before = format!("{}; an operator's changes move to {heir}", show(terms_of(&rule)));
            self.note(&app, Kind::Rule, &rule.name, Action::Delete, [Some(before), None]);
        }
    }

    /// Those whose window has passed, and those that are back.
    fn forget_retired_rules(&mut self, pairing: &Pairing<'_>) {
        let mut forgotten = BTreeMap::new();
        for (wanted, _) in
            pairing.wanted.iter().filter(|(_, id)| id.is_some_and(|id| pairing.stored[&id].rule.owner.is_some()))
        {
            let same = pairing.with_shape_of(wanted).into_iter().filter(|it| it.subjects.is_subset(&wanted.subjects));
            forgotten.extend(same.filter(|it| !it.is_live()).map(|it| (it.rule.id, &it.rule.name)));
        }
        let mut retired: Vec<_> = pairing.stored.values().filter(|it| !it.is_live()).collect();
        retired.sort_by_key(|it| std::cmp::Reverse(it.retired_until_ms()));
        let kept = retired
            .partition_point(|it| it.retired_until_ms() > Some(self.world.now_ms))
            .min(limits::DECLARED_IN_SPACE);
        forgotten.extend(retired[kept..].iter().map(|it| (it.rule.id, &it.rule.name)));
        for (rule, name) in forgotten {
            self.rule_step("", name, Command::RetireRule(RetireRule { rule, owner: None }));
        }
    }
}

/// A copy of an old rule that counts the unit of its successor. The next plan retires it, and it then counts what a rollback needs.
fn witness(old: &Stored, successor: &CreateRule, wanted: &WantedRule<'_>) -> Option<CreateRule> {
    let keys = bucket_keys(&old.rule.key_values, old.rule.spans_queues).chain([QUEUE_NAME]);
    let limit = old.rule.limit.with_most(Some(u32::MAX.into()));
    let heritage = Heritage { at_least: vec![old.rule.id], tasks: wanted.tasks.clone(), ..Heritage::default() };
    let owner = RuleOwner {
        subjects: wanted.subjects.clone(),
        heritage: Some(heritage.into()),
        ..RuleOwner::of(&wanted.app.name, (limit, RuleMode::Enforce, FlowControl::OFF))
    };
    Some(CreateRule {
        name: valid_name(format!("{}.usage-{:08x}", successor.name, old.rule.id.to_u128() as u32)),
        key_values: KeyValues::collect(Origin::Pattern, keys.map(|key| (key, Value::Any))).ok()?,
        limit,
        mode: RuleMode::Enforce,
        flow: FlowControl::OFF,
        owner: Some(Box::new(owner)),
        ..successor.clone()
    })
}

fn has_one_queue(wanted: &WantedRule<'_>) -> bool {
    let mut queues = wanted.app.queues();
    queues.next().is_some_and(|first| queues.all(|other| other == first))
}

/// The owner that a rule has, or gets when an app adopts it.
fn owner_of(Stored { rule, subjects, .. }: &Stored, app: &str) -> RuleOwner {
    let adopted = || RuleOwner { is_overridden: is_overridden(rule), ..RuleOwner::of(app, terms_of(rule)) };
    let owner = rule.owner.as_deref().cloned().unwrap_or_else(adopted);
    if rule.spans_queues { RuleOwner { subjects: subjects.clone(), ..owner } } else { owner }
}

fn allows_more(new: &CreateRule, old: &RuleView) -> bool {
    let most =
        |(limit, mode, _): super::rules::Terms| limit.most().filter(|_| mode == RuleMode::Enforce).unwrap_or(u64::MAX);
    most(terms_of_new(new)) > most(terms_of(old)) || old.flow != FlowControl::OFF && new.flow != old.flow
}

/// An old rule for people, with what distinguishes it from the new one. The text of the latter gets the same.
fn describe(old: &RuleView, new: &CreateRule, after: &mut String) -> String {
    let mut before = show(terms_of(old));
    if old.key_values != new.key_values {
        before += &format!(" for {}", old.key_values);
        *after += &format!(" for {}", new.key_values);
    }
    let zones = [old.time_zone.as_deref(), new.zone.as_ref().map(|zone| &*zone.name)].map(|zone| zone.unwrap_or("UTC"));
    if zones[0] != zones[1] {
        before += &format!(" in {}", zones[0]);
        *after += &format!(" in {}", zones[1]);
    }
    before
}
