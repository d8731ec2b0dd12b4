//! Chooses the usage that a rule inherits: each start of its tasks once. Where that is unknown, it gets too much rather than too little.

use std::collections::BTreeSet;

use super::{Pairing, RELATIVES, Stored};
use crate::{
    apps::{
        desired::WantedRule,
        plan::rules::kept_ms,
        shape::{Subjects, bucket_keys},
    },
    limiter::Heritage,
};

impl Stored {
    fn retired_ms(&self) -> Option<u64> {
        Some(self.retired_until_ms()? - kept_ms(self.rule.limit.per_ms()?))
    }
}

impl Pairing<'_> {
    /// The rules whose usage a wanted one gets, because it begins to count these subjects.
    pub(in crate::apps::plan) fn heritage(&self, at: usize, subjects: &Subjects, has_one_clock: bool) -> Heritage {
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
        if let Some(heritage) = own.is_none().then(|| self.after_rollback(at, &sources, has_one_clock)).flatten() {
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
    fn after_rollback(&self, at: usize, sources: &[&Stored], has_one_clock: bool) -> Option<Heritage> {
        let wanted = self.wanted[at].0;
        let earlier = self.with_shape_of(wanted).into_iter().filter(|it| it.subjects.is_subset(&wanted.subjects));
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
        // A quota does not know the times of its starts.
        if later.iter().all(is_copy) || later.iter().any(|it| it.rule.limit.calendar().is_some()) {
            return None;
        }
        let later = disjoint(Subjects::new(), later);
        let is_bound = |it: &&&Stored| !has_one_clock || it.subjects.is_subset(&wanted.subjects);
        Some(Heritage {
            overrides_of: None,
            sum_of: later.iter().chain([&earlier]).map(|it| it.rule.id).collect(),
            at_least: sources.iter().filter(is_bound).map(|it| it.rule.id).collect(),
            since_ms: later
                .iter()
                .filter(|it| !it.subjects.is_disjoint(&earlier.subjects))
                .map(|it| (it.rule.id, since_ms))
                .collect(),
        })
    }

    /// Whether a new rule inherits from one that also counts other tasks.
    pub(in crate::apps::plan) fn is_split(&self, at: usize, heritage: &Heritage) -> bool {
        let mut sources = heritage.sum_of.iter().chain(&heritage.at_least);
        sources.any(|id| !self.stored[id].subjects.is_subset(&self.wanted[at].0.subjects))
    }
}

/// Tasks join a rule that exists, and bring their own usage.
fn after_join(own: &Stored, all: &Subjects, sources: &[&Stored]) -> Heritage {
    let whole = sources.iter().copied().filter(|it| it.subjects.is_subset(all));
    let added = disjoint(own.subjects.clone(), whole.collect());
    Heritage {
        overrides_of: None,
        sum_of: added.iter().map(|it| it.rule.id).collect(),
        at_least: sources.iter().map(|it| it.rule.id).collect(),
        since_ms: added.iter().filter_map(|it| Some((it.rule.id, it.rule.owner.as_ref()?.split_ms?))).collect(),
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
