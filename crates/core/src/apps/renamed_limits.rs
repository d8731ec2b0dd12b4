//! Follows a limit of a task through its names. The task layers state costs in a unit that is named after the limit, so a new name
//! would otherwise look like something else to count.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    declaration::{AppDeclaration, DeclaredLimit, DeclaredTask},
    lineage::{self, LimitName, Lineage},
};
use crate::{limiter::Unit, limits};

/// The unit that the task layers give to a limit with costs, but without a name.
const DEFAULT_UNIT: &str = "cost";
/// If the value changes by more than this factor, too, the limit counts something else, such as tokens instead of requests.
const MOST_CHANGE: u64 = 10;
/// The most limits that a task remembers.
const PAST_LIMITS: usize = 32;
/// Any number of limits can count jobs in this way.
const UNNAMED: LimitName = LimitName { name: None, unit: None };

impl DeclaredLimit {
    pub(super) fn full_name(&self) -> LimitName {
        LimitName { name: self.name.clone(), unit: self.unit.clone() }
    }

    fn kind_and_name(&self) -> (bool, LimitName) {
        (self.per_ms.is_some(), self.full_name())
    }

    fn has_own_unit(&self) -> bool {
        self.unit.as_deref().is_some_and(|unit| unit != self.name.as_deref().unwrap_or(DEFAULT_UNIT))
    }

    fn may_become(&self, new: &Self) -> bool {
        let is_near = self.limit.max(new.limit) <= self.limit.min(new.limit).saturating_mul(MOST_CHANGE);
        // Without a name, a unit shows that the limit has costs.
        let follows_name = self.name != new.name && !self.has_own_unit() && !new.has_own_unit();
        let only_renames_unit = self.unit.is_some()
            && new.unit.is_some()
            && (self.limit, self.per_ms, &self.per) == (new.limit, new.per_ms, &new.per);
        self.per_ms.is_some() == new.per_ms.is_some()
            && (self.unit == new.unit || follows_name && is_near || only_renames_unit)
    }
}

/// The limits of a task whose kind and name another version of it lacks.
fn only_in<'a>(own: &'a [DeclaredLimit], other: &[DeclaredLimit]) -> Vec<&'a DeclaredLimit> {
    own.iter().filter(|own| other.iter().all(|it| it.kind_and_name() != own.kind_and_name())).collect()
}

/// The limit that has got a name, while another one of the task still has none.
fn unnamed_before<'a>(
    new: &DeclaredLimit,
    old: &'a [DeclaredLimit],
    own: &[DeclaredLimit],
) -> Option<&'a DeclaredLimit> {
    let is_it = |it: &&DeclaredLimit| it.full_name() == UNNAMED && (it.per_ms, &it.per) == (new.per_ms, &new.per);
    old.iter().find(is_it).filter(|it| it.may_become(new) && !own.iter().any(|it| is_it(&it)))
}

/// Removes the limit that is most likely to have become the new one.
fn take_nearest<'a>(gone: &mut Vec<&'a DeclaredLimit>, new: &DeclaredLimit) -> Option<&'a DeclaredLimit> {
    let distance = |it: &DeclaredLimit| (it.limit.abs_diff(new.limit), it.per != new.per, it.per_ms != new.per_ms);
    let nearest = (0..gone.len()).filter(|at| gone[*at].may_become(new)).min_by_key(|at| distance(gone[*at]))?;
    Some(gone.remove(nearest))
}

/// Notes which limits of these tasks had another name in the versions in force `before`, or in an earlier one. Their lineages come
/// first, in the same order.
pub(super) fn note(lineages: &mut [Lineage], before: &[Arc<AppDeclaration>], tasks: &[DeclaredTask]) {
    let index = lineage::index(lineages);
    let in_force: BTreeMap<_, _> =
        before.iter().flat_map(|it| &it.tasks).filter_map(|it| Some((*index.get(&it.name)?, &it.limits[..]))).collect();
    for (at, lineage) in lineages.iter_mut().enumerate() {
        let (old, own) =
            (in_force.get(&at).copied().unwrap_or_default(), tasks.get(at).map_or(&[][..], |it| &it.limits));
        let past = std::mem::take(&mut lineage.limits);
        lineage.note_renames(own, old, &past);
        for limit in own.iter().chain(old).chain(&past) {
            let is_known = |it: &DeclaredLimit| {
                (it.full_name(), it.per_ms, &it.per) == (limit.full_name(), limit.per_ms, &limit.per)
            };
            if lineage.limits.len() < PAST_LIMITS && !lineage.limits.iter().any(is_known) {
                lineage.limits.push(limit.clone());
            }
        }
    }
}

impl Lineage {
    fn note_renames(&mut self, own: &[DeclaredLimit], old: &[DeclaredLimit], past: &[DeclaredLimit]) {
        let (mut gone, mut gone_earlier) = (only_in(old, own), only_in(past, &[own, old].concat()));
        gone_earlier
            .retain(|it| own.iter().chain(old).all(|other| !self.names_of(other).any(|name| *name == it.full_name())));
        for new in only_in(own, old) {
            let has_returned = past.iter().any(|it| it.kind_and_name() == new.kind_and_name());
            let former = take_nearest(&mut gone, new)
                .or_else(|| unnamed_before(new, old, own))
                .or_else(|| if has_returned { None } else { take_nearest(&mut gone_earlier, new) });
            if let Some(former) = former {
                self.add_rename(new.per_ms.is_some(), [former.full_name(), new.full_name()]);
            }
        }
    }

    fn add_rename(&mut self, is_rate: bool, pair: [LimitName; 2]) {
        let related =
            self.limit_names.extract_if(.., |(kind, all)| *kind == is_rate && pair.iter().any(|it| all.contains(it)));
        let earlier = related.flat_map(|(_, all)| all).filter(|it| !pair.contains(it));
        let all = pair.iter().cloned().chain(earlier).take(limits::TASK_NAMES).collect();
        self.limit_names.insert(0, (is_rate, all));
        self.limit_names.truncate(limits::TASK_NAMES);
    }

    /// The other names of a limit, unless another limit of its kind has them now.
    pub(super) fn other_names_of(&self, task: &DeclaredTask, limit: &DeclaredLimit) -> Vec<&LimitName> {
        let is_rate = limit.per_ms.is_some();
        let is_free = |name: &&LimitName| {
            **name == UNNAMED || task.limits.iter().all(|it| it.per_ms.is_some() != is_rate || it.full_name() != **name)
        };
        self.names_of(limit).filter(is_free).collect()
    }

    /// All names of a limit that was renamed.
    fn names_of(&self, limit: &DeclaredLimit) -> impl Iterator<Item = &LimitName> {
        let (is_rate, name) = limit.kind_and_name();
        self.limit_names
            .iter()
            .filter(move |(kind, all)| *kind == is_rate && all.contains(&name))
            .flat_map(|(_, all)| all)
    }

    /// The shared limits that the task has left, and in whose names the producers of its earlier versions state costs.
    pub(super) fn left_limits(&self, task: &DeclaredTask) -> Vec<Unit> {
        let is_left = |name: &str| task.limits.iter().all(|it| it.name.as_deref() != Some(name));
        let units = self.limits.iter().filter_map(|it| it.unit.clone().filter(|unit| it.name.as_deref() == Some(unit)));
        units.filter(|unit| is_left(unit)).collect::<BTreeSet<_>>().into_iter().collect()
    }
}
