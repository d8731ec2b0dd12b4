//! Chooses the usage that a rule inherits: each start of its tasks once. Where that is unknown, it gets too much rather than too little.

use std::collections::BTreeSet;

use willow_model::{KeyValues, ValueRef, reserved::QUEUE_NAME};

use super::{Pairing, RELATIVES, Stored};
use crate::{
    apps::{
        desired::WantedRule,
        plan::{World, rules::kept_ms},
        shape::{Subjects, bucket_keys},
    },
    limiter::Heritage,
    queue::TASK_KEY,
};

impl Stored {
    /// See [`crate::limiter::RuleOwner::split`].
    pub(in crate::apps::plan) fn split(&self) -> Option<&(u64, Subjects)> {
        self.rule.owner.as_ref()?.split.as_ref()
    }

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
        let (WantedRule { rule, subjects: all, .. }, own) = self.wanted[at];
        let mut sources = self.relatives(at, subjects);
        sources.retain(|it| {
            let is_comparable = match (it.rule.limit.per_ms(), rule.limit.per_ms()) {
                (None, None) => it.rule.flow.is_adaptive && rule.flow.is_adaptive,
                (old, new) => old.is_some() && new.is_some(),
            };
            // The usage of a longer quota would count as started now.
            let fits_window = it.rule.limit.calendar().is_none() || it.rule.limit.per_ms() <= rule.limit.per_ms();
            is_comparable
                && bucket_keys(&rule.key_values, rule.spans_queues).all(|key| it.rule.key_values.get(key).is_some())
                && (self.loses(it, subjects) || it.subjects.is_subset(all) && fits_window)
        });
        if own.is_none() && sources.is_empty() {
            return self.of_overlapping_rules(at);
        }
        if let Some(heritage) = own.is_none().then(|| self.after_rollback(at, &sources, world)).flatten() {
            return heritage;
        }
        // Rules that have each got the whole usage of one shared limit must not add it up.
        let shared: Vec<_> = sources.iter().copied().filter(|it| it.subjects.len() > 1).take(RELATIVES).collect();
        // A shared limit does not know the part of each task, and a quota not the times. So these count only for want of a better rule.
        let is_exact = |it: &Stored| it.subjects.is_subset(all) && it.rule.limit.has_window_of(rule.limit);
        let exact = sources.iter().filter(|it| is_exact(it) && it.is_current());
        let known: Subjects = exact.flat_map(|it| it.subjects.iter().copied()).collect();
        sources.retain(|it| {
            is_exact(it)
                || it.subjects.is_disjoint(subjects)
                || it.subjects.intersection(subjects).any(|it| !known.contains(it))
        });
        if let Some(own) = own {
            return after_join(&self.stored[&own], all, &sources);
        }
        let (mut summed, mut sum_of) = (Subjects::new(), Vec::new());
        for source in &sources {
            if source.subjects.is_disjoint(&summed)
                && (summed.is_empty() || !source.subjects.is_disjoint(subjects) && !summed.is_disjoint(subjects))
            {
                let origins = shared.iter().filter(|it| !it.subjects.is_disjoint(&source.subjects));
                summed.extend(origins.flat_map(|it| &it.subjects).chain(&source.subjects));
                sum_of.push(*source);
            }
        }
        // Unlike a sum, a maximum does not count twice what starts during the copy.
        let is_one_to_one = matches!(&sum_of[..], [only] if self.has_buckets_of(only, at));
        let sum_of: BTreeSet<_> = sum_of.iter().map(|it| it.rule.id).filter(|_| !is_one_to_one).collect();
        let at_least = sources.iter().map(|it| it.rule.id).filter(|id| !sum_of.contains(id)).collect();
        Heritage { sum_of: sum_of.into_iter().collect(), at_least, ..Heritage::default() }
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
        let is_copy = |it: &&Stored| {
            earlier.subjects.is_subset(&it.subjects)
                && it.subjects.is_subset(&wanted.subjects)
                && self.has_buckets_of(it, at)
                && it.rule.limit.per_ms() >= wanted.rule.limit.per_ms()
        };
        if later.iter().all(is_copy) {
            return None;
        }
        // It has kept counting while it was retired, but only the jobs that had its unit.
        let has_seen_all = !earlier.rule.spans_queues && (earlier.rule.unit.is_none() || wanted.subjects.len() == 1);
        later.retain(|it| !has_seen_all && !it.shares_unit_with(earlier));
        // A quota does not know the times of its starts.
        if later.iter().any(|it| it.rule.limit.calendar().is_some()) {
            return None;
        }
        let later = disjoint(Subjects::new(), later);
        // Each partition has its own clock, so `since_ms` is not exact there.
        let is_bound =
            |it: &&&Stored| world.key.is_some() && !later.is_empty() || it.subjects.is_subset(&wanted.subjects);
        Some(Heritage {
            overrides_of: None,
            sum_of: later.iter().chain(later.first().map(|_| &earlier)).map(|it| it.rule.id).collect(),
            at_least: sources.iter().filter(is_bound).map(|it| it.rule.id).collect(),
            since_ms: later
                .iter()
                .filter(|it| !it.subjects.is_disjoint(&earlier.subjects))
                .map(|it| (it.rule.id, since_ms))
                .collect(),
        })
    }

    /// For a rule whose name and fixed values change at once: those that its app drops, and that select more or less of the same work.
    fn of_overlapping_rules(&self, at: usize) -> Heritage {
        let wanted = self.wanted[at].0;
        let (new, mut old) = (&wanted.rule, self.all(Some(&self.leaving)));
        let is_narrower = |it: &Stored| covers(&new.key_values, &it.rule.key_values);
        old.retain(|it| {
            // The usage of a wider rule may be that of other work, so only an equal value shows that it is the same limit.
            let is_wider = it.rule.limit == new.limit && covers(&it.rule.key_values, &new.key_values);
            it.belongs_to(wanted)
                && (&it.rule.unit, it.rule.spans_queues, new.spans_queues) == (&new.unit, false, false)
                && it.rule.limit.per_ms().is_some()
                && new.limit.per_ms().is_some()
                && (is_narrower(it) || is_wider)
        });
        let mut parts = Vec::<&Stored>::new();
        for part in old.iter().filter(|it| is_narrower(it)) {
            parts.extend(parts.iter().all(|it| excludes(&it.rule.key_values, &part.rule.key_values)).then_some(*part));
        }
        let sum_of = parts.iter().filter(|_| parts.len() > 1).map(|it| it.rule.id).collect();
        Heritage { sum_of, at_least: old.iter().map(|it| it.rule.id).collect(), ..Heritage::default() }
    }

    /// The other tasks whose usage a new rule inherits. `None` if its tasks leave no shared limit.
    pub(in crate::apps::plan) fn foreign_subjects(&self, at: usize, heritage: &Heritage) -> Option<Subjects> {
        let all = heritage.sum_of.iter().chain(&heritage.at_least).flat_map(|id| &self.stored[id].subjects);
        let others = all.filter(|it| !self.wanted[at].0.subjects.contains(it)).take(RELATIVES);
        let own = &self.wanted[at].0.subjects;
        let is_left = |it: &&Stored| {
            it.is_live() && !it.subjects.is_subset(own) && self.loses(it, own) && it.rule.limit.per_ms().is_some()
        };
        Some(others.copied().collect::<Subjects>())
            .filter(|others| !others.is_empty() || self.relatives(at, own).iter().any(is_left))
    }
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

/// Tasks join a rule that exists, and bring the usage that it lacks. A shared limit that others still declare keeps its usage to itself.
fn after_join(own: &Stored, all: &Subjects, sources: &[&Stored]) -> Heritage {
    let is_whole = |it: &&Stored| it.subjects.is_subset(all);
    let unseen = sources.iter().copied().filter(is_whole).filter(|it| !it.shares_unit_with(own));
    let seen = sources.iter().filter(|it| it.is_live() && it.shares_unit_with(own)).flat_map(|it| &it.subjects);
    let added = disjoint(seen.chain(&own.subjects).copied().collect(), unseen.collect());
    let since_ms = |it: &Stored| {
        let copied = own.split().filter(|(_, others)| !others.is_disjoint(&it.subjects));
        copied.into_iter().chain(it.split()).map(|(at_ms, _)| *at_ms).max()
    };
    Heritage {
        overrides_of: None,
        sum_of: added.iter().map(|it| it.rule.id).collect(),
        at_least: sources.iter().filter(|it| is_whole(it) || it.wanted.is_none()).map(|it| it.rule.id).collect(),
        since_ms: added.iter().filter_map(|it| Some((it.rule.id, since_ms(it)?))).collect(),
    }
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
