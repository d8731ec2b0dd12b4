//! Follows a limit of a task through its names. The task layers state costs in a unit that is named after the limit, so a new name
//! would otherwise look like something else to count.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    declaration::{AppDeclaration, DeclaredLimit, DeclaredTask},
    lineage::{self, LimitName, Lineage},
};
use crate::limits;

/// The unit that the task layers give to a limit with costs, but without a name.
const DEFAULT_UNIT: &str = "cost";
/// If the value changes by more than this factor, too, the limit counts something else, such as tokens instead of requests.
const MOST_CHANGE: u64 = 10;
/// Any number of limits can count jobs in this way.
const UNNAMED: LimitName = LimitName { name: None, unit: None };

impl DeclaredLimit {
    pub(super) fn full_name(&self) -> LimitName {
        LimitName { name: self.name.clone(), unit: self.unit.clone() }
    }

    fn has_own_unit(&self) -> bool {
        self.unit.as_deref().is_some_and(|unit| unit != self.name.as_deref().unwrap_or(DEFAULT_UNIT))
    }

    fn may_become(&self, new: &Self) -> bool {
        let is_near = self.limit.max(new.limit) <= self.limit.min(new.limit).saturating_mul(MOST_CHANGE);
        // Without a name, a unit shows that the limit has costs.
        let follows_name = self.name != new.name && !self.has_own_unit() && !new.has_own_unit();
        self.per_ms.is_some() == new.per_ms.is_some() && (self.unit == new.unit || follows_name && is_near)
    }
}

/// The limits of a task whose kind and name another version of it lacks.
fn only_in<'a>(task: &'a DeclaredTask, other: &DeclaredTask) -> Vec<&'a DeclaredLimit> {
    let key = |it: &DeclaredLimit| (it.per_ms.is_some(), it.full_name());
    task.limits.iter().filter(|own| other.limits.iter().all(|it| key(it) != key(own))).collect()
}

/// The limit that has got a name, while another one of the task still has none.
fn unnamed_before<'a>(new: &DeclaredLimit, old: &'a DeclaredTask, task: &DeclaredTask) -> Option<&'a DeclaredLimit> {
    let is_it = |it: &&DeclaredLimit| it.full_name() == UNNAMED && (it.per_ms, &it.per) == (new.per_ms, &new.per);
    old.limits.iter().find(is_it).filter(|it| it.may_become(new) && !task.limits.iter().any(|it| is_it(&it)))
}

/// Notes which limits of these tasks had another name `before`. Their lineages come first, in the same order.
pub(super) fn note(lineages: &mut [Lineage], before: &[Arc<AppDeclaration>], tasks: &[DeclaredTask]) {
    let index = lineage::index(lineages);
    let old: BTreeMap<_, _> =
        before.iter().flat_map(|it| &it.tasks).filter_map(|it| Some((*index.get(&it.name)?, it))).collect();
    for (at, old) in old.into_iter().filter(|(at, _)| *at < tasks.len()) {
        let mut gone = only_in(old, &tasks[at]);
        for new in only_in(&tasks[at], old) {
            let distance = |at: &usize| {
                (gone[*at].limit.abs_diff(new.limit), gone[*at].per != new.per, gone[*at].per_ms != new.per_ms)
            };
            let Some(nearest) = (0..gone.len()).filter(|at| gone[*at].may_become(new)).min_by_key(distance) else {
                unnamed_before(new, old, &tasks[at])
                    .into_iter()
                    .for_each(|it| lineages[at].add_rename(new.per_ms.is_some(), [it.full_name(), new.full_name()]));
                continue;
            };
            lineages[at].add_rename(new.per_ms.is_some(), [gone.remove(nearest).full_name(), new.full_name()]);
        }
    }
}

impl Lineage {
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
        let own = self.limit_names.iter().filter(|(kind, all)| *kind == is_rate && all.contains(&limit.full_name()));
        own.flat_map(|(_, all)| all).filter(is_free).collect()
    }
}
