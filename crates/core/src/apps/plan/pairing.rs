//! Pairs the wanted rules with the stored ones, and finds the predecessors of those that count something new.

mod usage;

use std::collections::{BTreeMap, BTreeSet};

use willow_model::Id;

use super::{
    Planner,
    rules::{is_alike, is_overridden, terms_of},
};
use crate::{
    apps::{
        declaration::TaskName,
        desired::{ALL_NAMES, WantedRule},
        shape::{Shape, Subjects, as_declared, bucket_keys, subject_of_keys, subject_of_task},
    },
    limiter::{Limit, Limiter, RuleMode, RuleView, Unit},
};

/// The most rules that are compared for one subject.
const RELATIVES: usize = 64;
/// The most overrides that one plan compares. Rules with further ones count as different.
const COMPARED_OVERRIDES: usize = 5000;

/// A rule that exists, or is retired.
pub(super) struct Stored {
    pub(super) rule: RuleView,
    pub(super) subjects: Subjects,
    /// The position of the wanted rule that it is.
    pub(super) wanted: Option<usize>,
    /// A hash of its overrides that a copy has, too. `None` if no plan needs it, or they are too many.
    overrides: Option<u64>,
}

impl Stored {
    pub(super) fn retired_until_ms(&self) -> Option<u64> {
        self.rule.owner.as_ref()?.retired_until_ms
    }

    pub(super) fn heir(&self) -> Option<&str> {
        self.rule.owner.as_ref()?.heir.as_deref()
    }

    pub(super) fn is_live(&self) -> bool {
        self.retired_until_ms().is_none()
    }

    /// Whether it was still declared at the last plan.
    fn is_current(&self) -> bool {
        self.is_live() && self.rule.owner.as_ref().is_none_or(|it| it.declared.is_some())
    }

    pub(super) fn has_operators_changes(&self) -> bool {
        self.rule.overrides > 0 || is_overridden(&self.rule)
    }

    fn is_shared(&self) -> bool {
        self.rule.spans_queues && !self.rule.name.contains(ALL_NAMES)
    }

    /// Whether operators have set the same in both.
    fn has_changes_of(&self, other: &Self) -> bool {
        let changes = |it: &Self| (it.overrides, is_overridden(&it.rule).then(|| terms_of(&it.rule)));
        self.rule.id == other.rule.id || self.overrides.is_some() && changes(self) == changes(other)
    }

    /// Whether it is of the app that wants a rule, or of none.
    pub(super) fn belongs_to(&self, WantedRule { app, .. }: &WantedRule<'_>) -> bool {
        self.rule.owner.as_ref().is_none_or(|it| it.app == app.name || Some(&it.app) == app.former_name.as_ref())
    }

    /// The name that it had before it made way for its heir.
    pub(super) fn declared_name(&self) -> &str {
        self.rule.name.rsplit_once(REPLACED).map_or(&self.rule.name, |(name, _)| name)
    }
}

/// Follows the name of a rule while its heir has that name.
pub(super) const REPLACED: &str = ".replaced-";

/// See the module.
#[derive(Default)]
pub(super) struct Pairing<'a> {
    /// Each with the stored rule that it is.
    pub(super) wanted: Vec<(&'a WantedRule<'a>, Option<Id>)>,
    pub(super) stored: BTreeMap<Id, Stored>,
    by_shape: BTreeMap<Shape, Vec<Id>>,
    by_subject: BTreeMap<u64, Vec<Id>>,
    by_name: BTreeMap<Box<str>, Vec<Id>>,
    /// The positions of the wanted rules that do not exist yet, by their subjects.
    new: BTreeMap<u64, Vec<usize>>,
    /// The live rules that nothing wants.
    leaving: Vec<Id>,
    /// The positions of all wanted rules, by their subjects.
    subjects: BTreeMap<u64, Vec<usize>>,
    pub(super) compared_overrides: usize,
}

impl<'a> Pairing<'a> {
    pub(super) fn of(wanted: Vec<&'a WantedRule<'a>>, planner: &Planner<'_>) -> Self {
        let limiter = planner.world.limiter;
        let mut pairing = Self { wanted: wanted.iter().map(|it| (*it, None)).collect(), ..Self::default() };
        let of_units = subjects_of_units(planner);
        // An operator's rule is adopted only if it has the key values of a declared one, so the app's grant covers it.
        let namesakes =
            wanted.iter().filter_map(|it| limiter.rule_named(&it.rule.name).filter(|old| is_alike(&it.rule, old)));
        for rule in limiter.declared_rules().chain(namesakes).chain(limiter.retired_rules()) {
            pairing.add(rule, &of_units);
        }
        for is_exact in [true, false] {
            for (at, wanted) in wanted.iter().enumerate() {
                if pairing.wanted[at].1.is_some() {
                    continue;
                }
                let mut found = pairing.find(wanted, is_exact);
                if found.is_none() && !is_exact {
                    let suits = |it: &RuleView| {
                        !pairing.stored.contains_key(&it.id)
                            && Shape::of(it) == Shape::of_new(&wanted.rule)
                            && (it.mode == wanted.rule.mode || wanted.rule.mode == RuleMode::Enforce)
                    };
                    let operators = limiter.rules_counting_like(&wanted.rule).find(suits);
                    found = operators.map(|rule| pairing.add(rule, &of_units));
                }
                pairing.wanted[at].1 = found;
                found.and_then(|id| pairing.stored.get_mut(&id)).into_iter().for_each(|it| it.wanted = Some(at));
            }
        }
        for (at, (wanted, _)) in pairing.wanted.iter().enumerate().filter(|(_, (_, stored))| stored.is_none()) {
            wanted.subjects.iter().for_each(|subject| pairing.new.entry(*subject).or_default().push(at));
        }
        let leaving = pairing.stored.values().filter(|it| it.is_live() && it.wanted.is_none());
        pairing.leaving = leaving.map(|it| it.rule.id).collect();
        for (at, wanted) in wanted.iter().enumerate() {
            wanted.subjects.iter().for_each(|subject| pairing.subjects.entry(*subject).or_default().push(at));
        }
        pairing.hash_overrides(limiter);
        pairing
    }

    /// For the rules that leave with changes of an operator, and for their relatives.
    fn hash_overrides(&mut self, limiter: &Limiter) {
        let leaving = self.leaving.iter().map(|id| &self.stored[id]).filter(|it| it.has_operators_changes());
        let subjects: Subjects = leaving.flat_map(|it| &it.subjects).copied().collect();
        let is_related =
            |it: &Stored| !it.wanted.map_or(&it.subjects, |at| &self.wanted[at].0.subjects).is_disjoint(&subjects);
        for (id, stored) in self.stored.iter_mut().filter(|(_, it)| it.is_live() && is_related(it)) {
            let compared = self.compared_overrides + stored.rule.overrides as usize;
            if compared <= COMPARED_OVERRIDES {
                (self.compared_overrides, stored.overrides) = (compared, Some(limiter.hash_of_overrides(*id)));
            }
        }
    }

    fn add(&mut self, rule: RuleView, of_units: &BTreeMap<Unit, Subjects>) -> Id {
        let id = rule.id;
        if self.stored.contains_key(&id) {
            return id;
        }
        let subjects = match &rule.owner {
            Some(owner) if !owner.subjects.is_empty() => owner.subjects.clone(),
            _ if !rule.spans_queues => [subject_of_keys(&rule.key_values, rule.unit.as_deref())].into(),
            _ => rule.unit.as_ref().and_then(|unit| of_units.get(unit)).cloned().unwrap_or_default(),
        };
        let stored = Stored { rule, subjects, wanted: None, overrides: None };
        self.by_shape.entry(Shape::of(&stored.rule)).or_default().push(id);
        self.by_name.entry(stored.declared_name().into()).or_default().push(id);
        stored.subjects.iter().for_each(|subject| self.by_subject.entry(*subject).or_default().push(id));
        self.stored.insert(id, stored);
        id
    }

    fn all(&self, ids: Option<&Vec<Id>>) -> Vec<&Stored> {
        ids.into_iter().flatten().take(RELATIVES).map(|id| &self.stored[id]).collect()
    }

    pub(super) fn with_shape_of(&self, wanted: &WantedRule<'_>) -> Vec<&Stored> {
        self.all(self.by_shape.get(&Shape::of_new(&wanted.rule)))
    }

    fn find(&self, wanted: &WantedRule<'_>, is_exact: bool) -> Option<Id> {
        let same = self.with_shape_of(wanted).into_iter();
        let same = same.filter(|it| !is_exact || as_declared(&it.rule).1 == wanted.rule.mode);
        // An operator's window wins over a declared one.
        let changed = self.all(self.by_name.get(&wanted.rule.name)).into_iter().filter(|it| {
            !is_exact && it.belongs_to(wanted) && is_overridden(&it.rule) && is_alike(&wanted.rule, &it.rule)
        });
        same.chain(changed).find(|it| it.is_live() && it.wanted.is_none()).map(|it| it.rule.id)
    }

    /// The other rules that count some of these subjects, or have had the name or the shape of a wanted one.
    fn relatives(&self, at: usize, subjects: &Subjects) -> Vec<&Stored> {
        let (wanted, own) = self.wanted[at];
        let of_subjects = subjects.iter().flat_map(|subject| self.all(self.by_subject.get(subject)));
        let of_subjects = of_subjects.filter(|it| {
            it.belongs_to(wanted)
                || it.rule.spans_queues
                || wanted.rule.spans_queues
                || is_alike(&wanted.rule, &it.rule)
        });
        let namesakes = self.all(self.by_name.get(&wanted.rule.name)).into_iter();
        let namesakes =
            namesakes.filter(|it| it.wanted.is_none() && it.belongs_to(wanted) && it.rule.unit == wanted.rule.unit);
        let mut all: Vec<_> = of_subjects.chain(namesakes).chain(self.with_shape_of(wanted)).collect();
        all.retain(|it| Some(it.rule.id) != own);
        all.sort_by_key(|it| (!it.is_live(), distance(it.rule.limit, wanted.rule.limit), it.rule.id));
        all.dedup_by_key(|it| it.rule.id);
        all
    }

    /// Whether a wanted rule takes the place of one that is still in force.
    pub(super) fn replaces_any(&self, at: usize) -> bool {
        self.relatives(at, &self.wanted[at].0.subjects).iter().any(|it| it.is_current() && it.wanted.is_none())
    }

    /// Whether a rule will no longer count some of these subjects.
    fn loses(&self, stored: &Stored, subjects: &Subjects) -> bool {
        let keeps =
            |at: usize| stored.subjects.intersection(subjects).all(|it| self.wanted[at].0.subjects.contains(it));
        !stored.wanted.is_some_and(keeps)
    }

    fn has_buckets_of(&self, stored: &Stored, at: usize) -> bool {
        let (old, new) = (&stored.rule, &self.wanted[at].0.rule);
        bucket_keys(&old.key_values, old.spans_queues).eq(bucket_keys(&new.key_values, new.spans_queues))
    }

    /// The rule that also has what operators have changed of an old one: its heir, or after a rollback, the rule whose heir it was.
    pub(super) fn copy_of(&self, old: &Stored) -> Option<&RuleView> {
        let heirs = self.all(old.heir().and_then(|name| self.by_name.get(name))).into_iter();
        // Two old rules must not each rely on the other.
        let heirs =
            heirs.filter(|it| it.wanted.is_some() || it.heir().is_none() || it.rule.revision > old.rule.revision);
        heirs
            .chain(self.wanted_ancestor(old))
            .chain(self.wanted_twin(old))
            .filter(|it| it.is_live())
            .map(|it| &it.rule)
            .find(|it| {
                it.id != old.rule.id
                    && it.overrides >= old.rule.overrides
                    && (!is_overridden(&old.rule) || terms_of(it) == terms_of(&old.rule))
            })
    }

    /// The shared limit to which the task of a rule returns, if nobody has edited the changes that were copied from there.
    fn wanted_twin(&self, old: &Stored) -> Option<&Stored> {
        old.overrides.filter(|_| old.has_operators_changes())?;
        let counts_it = |at: &usize| {
            let wanted = self.wanted[*at].0;
            old.subjects.is_subset(&wanted.subjects)
                && self.has_buckets_of(old, *at)
                && distance(as_declared(&old.rule).0, wanted.rule.limit) < u64::MAX
        };
        let wanted = self.subjects.get(old.subjects.first()?)?.iter().copied().take(RELATIVES).filter(counts_it);
        wanted.filter_map(|at| self.stored.get(&self.wanted[at].1?)).find(|it| it.has_changes_of(old))
    }

    fn wanted_ancestor(&self, old: &Stored) -> Option<&Stored> {
        let mut relatives = old.subjects.iter().flat_map(|subject| self.all(self.by_subject.get(subject)));
        relatives.find(|it| it.wanted.is_some() && self.is_ancestor(it, old))
    }

    /// The live rules that are not `kept`. A plan can stop after any removal, so a chain of heirs goes from its far end.
    pub(super) fn old_rules(&self, kept: &BTreeSet<Id>) -> Vec<&Stored> {
        let mut old: Vec<_> = self.stored.values().filter(|it| it.is_live() && !kept.contains(&it.rule.id)).collect();
        old.sort_by_cached_key(|it| self.wanted_ancestor(it).map_or(it.rule.revision.0, |_| !it.rule.revision.0));
        old
    }

    /// Whether the links to heirs lead from one rule to another.
    fn is_ancestor(&self, first: &Stored, last: &Stored) -> bool {
        let heir = |of: &&Stored| {
            let namesakes = self.all(self.by_name.get(of.heir()?));
            namesakes.into_iter().find(|it| it.is_live() && it.rule.id != of.rule.id)
        };
        std::iter::successors(Some(first), heir).take(RELATIVES).any(|it| it.heir() == Some(last.declared_name()))
    }

    /// The rule from which a new one gets what operators have changed. A task with several windows keeps each with the nearest.
    pub(super) fn donor(&self, at: usize) -> Option<&Stored> {
        let wanted = self.wanted[at].0;
        let gap = |stored: &Stored, at: usize| distance(as_declared(&stored.rule).0, self.wanted[at].0.rule.limit);
        let mut all = self.relatives(at, &wanted.subjects);
        all.retain(|it| {
            let is_own = it.belongs_to(wanted) || it.is_shared() && !it.subjects.is_disjoint(&wanted.subjects);
            it.is_live() && is_own && self.loses(it, &wanted.subjects) && self.has_buckets_of(it, at)
        });
        // After two deployments in a row, the heir of the first has the newer copy.
        all.retain(|it| {
            it.wanted.is_some() || self.copy_of(it).is_none_or(|heir| self.stored[&heir.id].wanted.is_some())
        });
        // What an earlier deployment has left behind is older than what is in force.
        if all.iter().any(|it| it.is_current() && it.has_operators_changes() && gap(it, at) < u64::MAX) {
            all.retain(|it| it.is_current());
        }
        let namesake = all.iter().copied().find(|it| *it.declared_name() == *wanted.rule.name);
        let least = all.iter().map(|it| gap(it, at)).min().filter(|gap| *gap < u64::MAX);
        let is_nearest = |it: &&Stored| {
            let mut rivals =
                it.subjects.intersection(&wanted.subjects).flat_map(|it| self.new[it].iter().take(RELATIVES));
            let is_nearer = |rival: &usize| {
                let is_namesake = *it.declared_name() == *self.wanted[*rival].0.rule.name;
                self.has_buckets_of(it, *rival) && (is_namesake || gap(it, *rival) < gap(it, at))
            };
            Some(gap(it, at)) == least && it.has_operators_changes() && !rivals.any(is_nearer)
        };
        let donor =
            namesake.or_else(|| all.iter().copied().find(is_nearest)).filter(|it| it.has_operators_changes())?;
        // When limits are merged, what an operator has set for one of them must not spread to the others.
        let alike: Subjects =
            all.iter().filter(|it| it.has_changes_of(donor)).flat_map(|it| &it.subjects).copied().collect();
        let mut merged = all
            .iter()
            .filter(|it| it.is_current() && gap(it, at) < u64::MAX && !it.subjects.is_disjoint(&wanted.subjects));
        let is_for_all =
            donor.is_shared() || all.iter().filter(|it| it.has_changes_of(donor)).count() >= wanted.members;
        (is_for_all && merged.all(|it| !it.subjects.is_disjoint(&alike))).then_some(donor)
    }
}

/// By what factor two windows differ, in thousandths. A rate limit and a concurrency limit are as far apart as can be.
fn distance(one: Limit, other: Limit) -> u64 {
    match (one.per_ms(), other.per_ms()) {
        (Some(one), Some(other)) => 1000 * one.max(other) / one.min(other).max(1),
        (None, None) => 0,
        _ => u64::MAX,
    }
}

/// For rules from before [`crate::Feature::LastingLimits`], which do not store their subjects.
fn subjects_of_units(planner: &Planner<'_>) -> BTreeMap<Unit, Subjects> {
    let (queues, mut all) = (planner.world.queues, BTreeMap::<_, Subjects>::new());
    if planner
        .world
        .limiter
        .declared_rules()
        .all(|it| !it.spans_queues || it.owner.is_some_and(|it| !it.subjects.is_empty()))
    {
        return all;
    }
    for (queue, (_, declared)) in queues.declared_queues().filter_map(|name| Some((name, queues.declared_state(name)?)))
    {
        for (task, in_force) in &declared.tasks {
            let name = TaskName { queue: queue.into(), task: task.clone() };
            for cost in &in_force.costs {
                all.entry(Unit::clone(&cost.unit)).or_default().insert(subject_of_task(&name, cost.source.as_deref()));
            }
        }
    }
    all
}
