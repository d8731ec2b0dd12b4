//! Chooses the usage that a rule inherits: each start of its tasks once. Where that is unknown, it gets too much rather than too little.

use std::collections::BTreeSet;

use willow_model::{KeyValues, ValueRef, reserved::QUEUE_NAME};

use super::{Pairing, RELATIVES, Stored};
use crate::{
    apps::{
        desired::{JOBS, WantedRule},
        plan::{World, rules::kept_ms},
        shape::{Subjects, bucket_keys},
    },
    limiter::Heritage,
    queue::TASK_KEY,
};

impl Stored {
    /// Whether both count all jobs that have one unit, whichever tasks declare them.
    fn shares_unit_with(&self, other: &Self) -> bool {
        self.rule.spans_queues && other.rule.spans_queues && self.rule.unit == other.rule.unit
    }

    fn retired_ms(&self) -> Option<u64> {
        Some(self.retired_until_ms()? - kept_ms(self.rule.limit.per_ms()?))
    }
}

impl Pairing<'_> {
    /// The rules whose usage a wanted one gets, because it begins to count these subjects.
    pub(in crate::apps::plan) fn heritage(&self, at: usize, subjects: &Subjects, world: World<'_>) -> Heritage {
        let ((wanted, own), heritage) = (self.wanted[at], self.sources(at, subjects, world));
        if heritage == Heritage::default() {
            return heritage;
        }
        let continues = |old: &Stored| {
            let ends = old.wanted.is_none()
                && old.subjects.difference(&wanted.subjects).all(|it| !self.subjects.contains_key(it));
            // The apps that share a limit rename it in turn.
            let is_renamed = own.is_none() && wanted.shared.is_some() && old.rule.limit == wanted.rule.limit;
            let is_wider_rule = wanted.tasks.is_empty() && old.subjects.is_disjoint(&wanted.subjects);
            is_wider_rule
                || wanted.rule.spans_queues
                    && (old.rule.unit == wanted.rule.unit || old.is_live() && (ends || is_renamed))
        };
        let continued = heritage
            .sum_of
            .iter()
            .chain(&heritage.at_least)
            .filter(|id| continues(&self.stored[id]))
            .copied()
            .collect();
        Heritage { tasks: wanted.tasks.clone(), continued, is_join: own.is_some(), ..heritage }
    }

    fn sources(&self, at: usize, subjects: &Subjects, world: World<'_>) -> Heritage {
        let (WantedRule { rule, subjects: all, former_units, .. }, own) = self.wanted[at];
        let was_renamed = |old: &Stored, new: &Stored| {
            old.rule
                .unit
                .as_ref()
                .and_then(|unit| former_units.get(unit))
                .is_some_and(|it| !it.is_disjoint(&new.subjects))
        };
        let mut sources = self.relatives(at, subjects);
        sources.retain(|it| {
            let is_comparable = match (it.rule.limit.per_ms(), rule.limit.per_ms()) {
                (None, None) => it.rule.flow.is_adaptive && rule.flow.is_adaptive,
                (old, new) => old.is_some() && new.is_some(),
            };
            // The usage of a longer quota would count as started now.
            let fits_window = it.rule.limit.calendar().is_none() || it.rule.limit.per_ms() <= rule.limit.per_ms();
            // Two shared limits that both exist, with different values, are the budgets of different services.
            let is_other_service =
                own.map(|own| &self.stored[&own]).is_some_and(|own| own.is_shared() && !was_renamed(it, own))
                    && it.is_shared()
                    && it.rule.unit != rule.unit
                    && it.rule.limit.most() != rule.limit.most();
            is_comparable
                && !is_other_service
                && bucket_keys(&rule.key_values, rule.spans_queues).all(|key| it.rule.key_values.get(key).is_some())
                && (self.loses(it, subjects) || it.subjects.is_subset(all) && fits_window)
        });
        if own.is_none() && sources.is_empty() {
            return self.of_overlapping_rules(at);
        }
        if let Some(heritage) = own.is_none().then(|| self.after_rollback(at, &sources, world)).flatten() {
            return heritage;
        }
        self.drop_superseded(at, &mut sources, world);
        // A quota does not know the times of its starts. So another window counts only for want of a better rule.
        let is_exact = |it: &Stored| it.rule.limit.has_window_of(rule.limit);
        let exact = sources.iter().filter(|it| is_exact(it) && it.is_current());
        let known: Subjects = exact.flat_map(|it| it.subjects.iter().copied()).collect();
        sources.retain(|it| {
            is_exact(it)
                || it.subjects.is_disjoint(subjects)
                || it.subjects.intersection(subjects).any(|it| !known.contains(it))
        });
        // Smaller buckets add up. Otherwise, the maximum for each task is its usage, whichever rules have copied it from each other.
        let own = own.map(|id| &self.stored[&id]);
        let is_unseen = |it: &Stored| own.is_none_or(|own| it.is_live() && !it.shares_unit_with(own));
        let finer = sources.iter().copied().filter(|it| !self.has_buckets_of(it, at) && is_unseen(it));
        let mut summed = disjoint(own.map(|it| it.subjects.clone()).unwrap_or_default(), finer.collect());
        summed.truncate(if rule.spans_queues { usize::MAX } else { 1 });
        let sum_of: BTreeSet<_> = summed.iter().map(|it| it.rule.id).collect();
        let at_least = sources.iter().map(|it| it.rule.id).filter(|id| !sum_of.contains(id)).collect();
        Heritage { sum_of: sum_of.into_iter().collect(), at_least, ..Heritage::default() }
    }

    /// The rate limits with smaller buckets that a new rule replaces. Once retired, they would miss jobs with its unit or another name.
    pub(in crate::apps::plan) fn finer_predecessors(&self, at: usize) -> impl Iterator<Item = &Stored> {
        let WantedRule { rule: new, subjects, renamed, .. } = self.wanted[at].0;
        self.relatives(at, subjects).into_iter().filter(move |it| {
            let is_blind = if it.rule.spans_queues { it.rule.unit != new.unit } else { renamed.is_some() };
            let is_finer = !self.has_buckets_of(it, at)
                && bucket_keys(&new.key_values, true).all(|key| it.rule.key_values.get(key).is_some());
            let are_rates =
                new.limit.per_ms().is_some() && it.rule.limit.per_ms().is_some() && it.rule.limit.calendar().is_none();
            new.spans_queues && are_rates && it.is_current() && it.wanted.is_none() && is_blind && is_finer
        })
    }

    /// A retired rule misses refunds and resets, so it counts only if no current one has all that it has.
    fn drop_superseded(&self, at: usize, sources: &mut Vec<&Stored>, world: World<'_>) {
        let WantedRule { rule, subjects: all, .. } = self.wanted[at].0;
        let is_global = |keys: &KeyValues| world.key.is_some_and(|key| keys.get(key.as_str()).is_none());
        let current = sources.iter().copied().filter(|it| it.is_current() && self.has_buckets_of(it, at));
        let current: Vec<_> = current.take(RELATIVES).collect();
        sources.retain(|old| {
            let is_long = |it: &&&Stored| {
                let needed_ms = old.rule.limit.per_ms().min(rule.limit.per_ms());
                it.rule.limit.has_window_of(old.rule.limit)
                    || it.rule.limit.calendar().is_none() && it.rule.limit.per_ms() >= needed_ms
                    // The copy in a global limit stays in its partition while the original moves, so both would add up.
                    || is_global(&it.rule.key_values) && !is_global(&old.rule.key_values)
            };
            let is_known = |subject| current.iter().filter(is_long).any(|it| it.subjects.contains(subject));
            let is_continued = rule.spans_queues && old.rule.unit == rule.unit && !old.subjects.is_subset(all);
            let is_local = world.key.is_some()
                && !is_global(&rule.key_values)
                && current.iter().any(|it| is_global(&it.rule.key_values));
            old.is_live()
                || is_continued
                || is_local
                || old.subjects.is_disjoint(all)
                || !old.subjects.intersection(all).all(is_known)
        });
    }

    /// A rule that returns has what it had, and what its tasks have started under other rules since. `None` if that is no better than a copy.
    fn after_rollback(&self, at: usize, sources: &[&Stored], world: World<'_>) -> Option<Heritage> {
        let wanted = self.wanted[at].0;
        let earlier = self
            .with_shape_of(wanted)
            .into_iter()
            .filter(|it| it.subjects.is_subset(&wanted.subjects) && it.retired_until_ms() > Some(world.now_ms));
        let (since_ms, earlier) =
            earlier.filter_map(|it| Some((it.retired_ms()?, it))).max_by_key(|(at_ms, _)| *at_ms)?;
        let mut later: Vec<_> =
            sources.iter().copied().filter(|it| it.retired_ms().is_none_or(|at_ms| at_ms > since_ms)).collect();
        later.sort_by_key(|it| (!it.is_current(), it.rule.limit.per_ms() < wanted.rule.limit.per_ms()));
        // It has kept counting while it was retired, but only the jobs that had its unit.
        let has_seen_all = !earlier.rule.spans_queues && (earlier.rule.unit.is_none() || wanted.subjects.len() == 1);
        let is_copy = |it: &Stored| self.has_buckets_of(it, at) && it.rule.limit.per_ms() >= wanted.rule.limit.per_ms();
        let seen: Vec<_> = later.iter().copied().filter(|it| it.shares_unit_with(earlier)).collect();
        let unseen_ms = |of: &Stored| {
            let own = seen.iter().filter(|it| !it.subjects.is_disjoint(&of.subjects));
            own.map(|it| it.retired_ms().unwrap_or(world.now_ms)).fold(since_ms, u64::max)
        };
        later.retain(|it| !has_seen_all && !it.shares_unit_with(earlier) && !is_copy(it));
        // A quota does not know the times of its starts.
        if !has_seen_all && later.is_empty() || later.iter().any(|it| it.rule.limit.calendar().is_some()) {
            return None;
        }
        let later = disjoint(Subjects::new(), later);
        let is_bound = |it: &&&Stored| !has_seen_all || it.subjects.is_subset(&wanted.subjects);
        Some(Heritage {
            sum_of: later.iter().chain(later.first().map(|_| &earlier)).map(|it| it.rule.id).collect(),
            at_least: sources.iter().filter(is_bound).map(|it| it.rule.id).collect(),
            since_ms: later
                .iter()
                .filter(|it| !it.subjects.is_disjoint(&earlier.subjects))
                .map(|it| (it.rule.id, unseen_ms(it)))
                .collect(),
            ..Heritage::default()
        })
    }

    /// For a rule whose name and fixed values change at once: those that its app drops, and that select more or less of the same work.
    fn of_overlapping_rules(&self, at: usize) -> Heritage {
        let wanted = self.wanted[at].0;
        let (new, mut old) = (&wanted.rule, self.all(Some(&self.leaving)));
        let is_narrower = |it: &Stored| !new.spans_queues && covers(&new.key_values, &it.rule.key_values);
        old.retain(|it| {
            // The usage of a wider rule may be that of other work, so only an equal value shows that it is the same limit.
            let is_wider =
                it.rule.limit == new.limit && !it.rule.spans_queues && covers(&it.rule.key_values, &new.key_values);
            it.belongs_to(wanted)
                && stated_unit(it.rule.unit.as_deref(), it.rule.spans_queues)
                    == stated_unit(new.unit.as_deref(), new.spans_queues)
                && !(it.rule.spans_queues && new.spans_queues)
                && it.rule.limit.per_ms().is_some()
                && new.limit.per_ms().is_some()
                && (is_narrower(it) || is_wider)
        });
        let mut parts = Vec::<&Stored>::new();
        for part in old.iter().filter(|it| is_narrower(it)) {
            let is_apart = |it: &&Stored| {
                let have_tasks = it.rule.spans_queues || part.rule.spans_queues;
                have_tasks && it.subjects.is_disjoint(&part.subjects)
                    || excludes(&it.rule.key_values, &part.rule.key_values)
            };
            parts.extend(parts.iter().all(is_apart).then_some(*part));
        }
        let sum_of = parts.iter().filter(|_| parts.len() > 1).map(|it| it.rule.id).collect();
        Heritage { sum_of, at_least: old.iter().map(|it| it.rule.id).collect(), ..Heritage::default() }
    }
}

/// The unit in which producers state what a rule counts. That of a shared limit starts with its name.
fn stated_unit(unit: Option<&str>, spans_queues: bool) -> Option<&str> {
    if spans_queues { unit?.rsplit_once('/').map(|(_, unit)| unit).filter(|unit| *unit != JOBS) } else { unit }
}

/// Whether one pattern selects all that another does. A task is in one queue, whether or not a rule names that.
fn covers(wide: &KeyValues, narrow: &KeyValues) -> bool {
    wide.iter().all(|(key, value)| match narrow.get(key) {
        Some(other) => value == ValueRef::Any || value == other,
        None => key == QUEUE_NAME && wide.get(TASK_KEY).is_some(),
    })
}

/// Whether no work matches both.
fn excludes(one: &KeyValues, other: &KeyValues) -> bool {
    let mut fixed = one.iter().filter(|(_, value)| *value != ValueRef::Any);
    fixed.any(|(key, value)| other.get(key).is_some_and(|it| it != ValueRef::Any && it != value))
}

/// The first rule for each subject that is not `counted` yet.
fn disjoint(mut counted: Subjects, mut rules: Vec<&Stored>) -> Vec<&Stored> {
    rules.retain(|it| {
        let is_new = it.subjects.is_disjoint(&counted);
        counted.extend(it.subjects.iter().filter(|_| is_new));
        is_new
    });
    rules
}
