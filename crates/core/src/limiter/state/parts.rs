//! Knows which task has used how much of a shared rate limit, so that its usage can follow it to another limit, and count there once.
//!
//! The row of a bucket has the *total*, which alone decides. From its second task on, each task also has a *part*: a row that no query finds,
//! but that is refunded, moved, erased and forgotten like any other.

use willow_model::{Id, KeyValues, Kind, reserved::QUEUE_NAME};

use super::{
    rows::{Attribution, BucketStarts, Source},
    starts::{Starts, Window},
};
use crate::{
    Context, Feature,
    context::timer::Timer,
    limiter::Limiter,
    limits,
    table::Slot,
    types::{limit::hash_in_queue, task::TASK_KEY},
};

/// The most tasks with a part in one bucket. Further ones share a part.
const PARTS: usize = 64;
/// The most copies of a start that a refund reaches.
pub(in crate::limiter) const HEIRS: usize = 16;

fn task_in(key_values: &KeyValues) -> Option<Source> {
    Some(Source::Task(hash_in_queue(key_values.get(QUEUE_NAME)?.as_str()?, key_values.get(TASK_KEY)?.as_str()?)))
}

fn part_id(total: Id, source: Source) -> Id {
    let (Source::Task(hash) | Source::Unknown(hash)) = source;
    Id::derive(Kind::Bucket, Some(total), &hash.to_be_bytes())
}

impl BucketStarts {
    /// Lets refunds of what it has now reach a row with a copy.
    pub(in crate::limiter) fn link_heir(&mut self, heir: Id, cx: &Context) {
        let all = &mut self.heirs.get_or_insert_default().0;
        all.insert(0, (heir, cx.revision()));
        all.truncate(HEIRS);
    }
}

impl Limiter {
    /// All windows of a shared limit count the same work, so this goes by the unit.
    fn unknown_source(&self, row: &BucketStarts) -> Source {
        let rule = self.rule_set.rule(row.rule);
        let queue = rule.key_values.get(QUEUE_NAME).and_then(|it| it.as_str());
        Source::Unknown(!hash_in_queue(queue.unwrap_or_default(), rule.unit.as_deref().unwrap_or_default()))
    }

    /// The task that the key values of a bucket name.
    pub(in crate::limiter) fn implied_source(&self, row: &BucketStarts) -> Source {
        row.key_values.as_ref().and_then(task_in).unwrap_or_else(|| self.unknown_source(row))
    }

    /// The rows that add up to a total. That is the total itself if it has one source.
    pub(in crate::limiter) fn parts_of(&self, total: Slot<BucketStarts>) -> Vec<(Source, Slot<BucketStarts>)> {
        let row = &self.starts[total];
        match row.attribution.as_deref() {
            None => vec![(self.implied_source(row), total)],
            Some(Attribution::Only(source)) => vec![(*source, total)],
            Some(Attribution::Divided(all)) => {
                all.iter().filter_map(|it| Some((*it, self.starts.slot(&part_id(row.id, *it))?))).collect()
            }
            Some(Attribution::Part { .. }) => Vec::new(),
        }
    }

    /// Before a total gets work with these key values: the part that must get it, too.
    pub(super) fn part_for_work(
        &mut self,
        total: Slot<BucketStarts>,
        key_values: &KeyValues,
        cx: &mut Context,
    ) -> Option<Slot<BucketStarts>> {
        let row = &self.starts[total];
        if row.attribution.is_none() && !(self.rule_set.rule(row.rule).spans_queues && cx.has(Feature::LastingLimits)) {
            return None;
        }
        let source = task_in(key_values).unwrap_or_else(|| self.unknown_source(row));
        (!self.keeps_one_source(total, source, cx)).then(|| self.part(total, source, cx))
    }

    /// Likewise, before a row gets the starts that another partition has for it. Parts arrive as rows of their own.
    pub(in crate::limiter) fn part_for_import(
        &mut self,
        total: Slot<BucketStarts>,
        other: Option<&Attribution>,
        cx: &mut Context,
    ) -> Option<Slot<BucketStarts>> {
        let source = match other {
            None => self.implied_source(&self.starts[total]),
            Some(Attribution::Only(source)) => *source,
            Some(Attribution::Part { .. }) => return None,
            Some(Attribution::Divided(others)) => {
                self.parts_of(total).first().into_iter().for_each(|(own, _)| _ = self.part(total, *own, cx));
                self.starts.change_row(total, |row| {
                    if let Some(Attribution::Divided(own)) = row.attribution.as_deref_mut() {
                        own.extend(others.iter().filter(|it| !own.contains(it)).collect::<Vec<_>>());
                    }
                });
                return None;
            }
        };
        (!self.keeps_one_source(total, source, cx)).then(|| self.part(total, source, cx))
    }

    /// Whether a total needs no parts if this source adds to it.
    pub(in crate::limiter) fn keeps_one_source(
        &mut self,
        total: Slot<BucketStarts>,
        source: Source,
        cx: &Context,
    ) -> bool {
        let row = &self.starts[total];
        let is_empty =
            || self.window_of(row, cx.now_ms).is_none_or(|it| row.starts.last_end_ms(it, cx.now_ms).is_none());
        match row.attribution.as_deref() {
            Some(Attribution::Only(only)) if *only == source => {}
            None if self.implied_source(row) == source => {}
            _ if is_empty() => {
                self.starts.change_row(total, |row| row.attribution = Some(Attribution::Only(source).into()))
            }
            _ => return false,
        }
        true
    }

    /// The part of a source, created if it has none.
    pub(in crate::limiter) fn part(
        &mut self,
        total: Slot<BucketStarts>,
        source: Source,
        cx: &mut Context,
    ) -> Slot<BucketStarts> {
        cx.work.spend(limits::STARTS_COST);
        let row = &self.starts[total];
        let is_listed = matches!(row.attribution.as_deref(), Some(Attribution::Divided(all)) if all.contains(&source));
        if let Some(part) = self.starts.slot(&part_id(row.id, source)).filter(|_| is_listed) {
            return part;
        }
        let mut parts = self.parts_of(total);
        let source = if parts.len() < PARTS { source } else { self.unknown_source(row) };
        cx.work.spend(parts.len());
        if let [(first, slot)] = &mut parts[..]
            && *slot == total
        {
            *slot = self.new_part(total, *first, self.starts[total].starts.clone(), cx);
            self.starts.change_row(total, |row| row.link_heir(part_id(row.id, *first), cx));
        }
        let at = parts.iter().position(|(of, _)| *of == source).unwrap_or_else(|| {
            parts.push((source, self.new_part(total, source, Starts::default(), cx)));
            parts.len() - 1
        });
        let all = Attribution::Divided(parts.iter().map(|(source, _)| *source).collect());
        self.starts.change_row(total, |row| row.attribution = Some(all.into()));
        parts[at].1
    }

    fn new_part(
        &mut self,
        total: Slot<BucketStarts>,
        source: Source,
        starts: Starts,
        cx: &mut Context,
    ) -> Slot<BucketStarts> {
        let total = &self.starts[total];
        let part = BucketStarts {
            id: part_id(total.id, source),
            key_values: total.key_values.clone(),
            starts,
            awaited_by: Vec::new(),
            reset: cx.revision(),
            throttle: None,
            heirs: None,
            attribution: Some(Attribution::Part { total: total.id, brought: Starts::default() }.into()),
            ..*total
        };
        // One from before a reset of the total may be left.
        if let Some(slot) = self.starts.slot(&part.id) {
            self.starts.change_row(slot, |old| *old = BucketStarts { due_ms: old.due_ms, ..part });
            return slot;
        }
        cx.timers.set(part.due_ms, Timer::Starts(self.starts.vacant().tag()));
        self.starts.insert(part)
    }

    /// Takes out of a bucket what a task has brought from other limits. What it has started under this one stays.
    pub(in crate::limiter) fn remove_brought(
        &mut self,
        [total, part]: [Slot<BucketStarts>; 2],
        window: Window,
        cx: &mut Context,
    ) {
        cx.work.spend(2 * limits::STARTS_COST);
        let removed = self.starts.change_row(part, |row| match row.attribution.as_deref_mut() {
            Some(Attribution::Part { brought, .. }) if brought.len() > 0 => {
                row.reset = cx.revision();
                row.starts.subtract(&std::mem::take(brought), window, cx.now_ms)
            }
            _ => Starts::default(),
        });
        self.starts.change(total, |starts| starts.subtract(&removed, window, cx.now_ms));
    }
}
