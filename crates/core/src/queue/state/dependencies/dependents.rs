//! Tells items that one of their dependencies has ended. If they are many and the entry has no time left, a job does this, in the order
//! of the endings.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use willow_model::{Id, Revision};

use crate::{
    Context, Feature,
    context::{jobs::Job, timer::Timer},
    limiter::Limiter,
    limits,
    queue::{
        Queues, ROW_CHANGED, WorkResult,
        state::{
            rows::{DeadLetter, Held, Item, State},
            strict_order::delayed_before,
        },
    },
    table::{Row, Slot, Table},
};

/// The cost of telling one item, in rows. It was 1 before [`Feature::ItemGroups`].
const NOTIFIED: usize = 8;

/// The end of an item or a group.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(in crate::queue) struct EndedDependency {
    /// Items that have come later are not concerned.
    at: Revision,
    id: Id,
    has_failed: bool,
}

impl Row for EndedDependency {
    type Key = Revision;
    fn key(&self) -> Revision {
        self.at
    }
}

/// The items that depend on others.
#[derive(Debug, Default)]
pub(in crate::queue) struct Dependents {
    /// Endings that their dependents have yet to learn of.
    backlog: Table<EndedDependency>,
    /// Derived, like the fields below.
    backlog_by_age: BTreeSet<Revision>,
    items: ByDependency<Item>,
    dead_letters: ByDependency<DeadLetter>,
    /// Items whose last dependency has just ended. Empty between applies.
    released: Vec<Slot<Item>>,
}

type ByDependency<R> = BTreeMap<Id, BTreeSet<Slot<R>>>;

fn insert<R>(index: &mut ByDependency<R>, slot: Slot<R>, dependencies: &[Id]) {
    for dependency in dependencies {
        index.entry(*dependency).or_default().insert(slot);
    }
}

fn remove<R>(index: &mut ByDependency<R>, slot: Slot<R>, dependency: Id) {
    if index.get_mut(&dependency).is_some_and(|slots| slots.remove(&slot) && slots.is_empty()) {
        index.remove(&dependency);
    }
}

impl Dependents {
    pub(in crate::queue) fn insert(&mut self, slot: Slot<Item>, dependencies: &[Id]) {
        insert(&mut self.items, slot, dependencies);
    }

    pub(in crate::queue) fn remove(&mut self, slot: Slot<Item>, dependency: Id) {
        remove(&mut self.items, slot, dependency);
    }

    pub(in crate::queue) fn insert_dead_letter(&mut self, slot: Slot<DeadLetter>, dependencies: &[Id]) {
        insert(&mut self.dead_letters, slot, dependencies);
    }

    pub(in crate::queue) fn remove_dead_letter(&mut self, slot: Slot<DeadLetter>, dependencies: &[Id]) {
        dependencies.iter().for_each(|dependency| remove(&mut self.dead_letters, slot, *dependency));
    }

    pub(in crate::queue) fn dead_letters_of(&self, id: Id) -> impl Iterator<Item = Slot<DeadLetter>> + use<'_> {
        self.dead_letters.get(&id).into_iter().flatten().copied()
    }

    pub(in crate::queue) fn of(&self, id: Id) -> impl Iterator<Item = Slot<Item>> + use<'_> {
        self.items.get(&id).into_iter().flatten().copied()
    }

    /// The number of items and dead letters that depend on this one.
    pub(super) fn count(&self, id: Id) -> usize {
        self.items.get(&id).map_or(0, BTreeSet::len) + self.dead_letters.get(&id).map_or(0, BTreeSet::len)
    }

    /// For snapshots, and for the copy of a queue.
    pub(in crate::queue) fn table(&mut self) -> &mut Table<EndedDependency> {
        &mut self.backlog
    }

    pub(in crate::queue) fn rebuild(&mut self, cx: &mut Context) {
        self.backlog_by_age = self.backlog.iter().map(|(_, ended)| ended.at).collect();
        if !self.backlog.is_empty() {
            cx.jobs.add(Job::Dependents);
        }
    }

    fn notify_later(&mut self, id: Id, has_failed: bool, cx: &mut Context) {
        let at = cx.next_revision();
        self.backlog.insert(EndedDependency { at, id, has_failed });
        self.backlog_by_age.insert(at);
        cx.jobs.add(Job::Dependents);
    }
}

impl Queues {
    /// The work on an item or a group has ended. Those that have waited only for this one are due.
    pub(in crate::queue) fn end_dependency(&mut self, id: Id, result: WorkResult, cx: &mut Context) {
        let (count, has_failed) = (self.dependents.count(id), result != WorkResult::Done);
        if !has_failed && cx.has(Feature::ArchivedDependents) {
            self.records.note_success(id, cx);
        }
        // After a failed attempt, it is tried again.
        if count == 0 || result == WorkResult::Failed {
            return;
        }
        let is_too_much = count > limits::WAITING_FOR_ONE_AT_ONCE && cx.work.is_spent() && cx.has(Feature::ItemGroups);
        if is_too_much || !self.dependents.backlog.is_empty() {
            self.dependents.notify_later(id, has_failed, cx);
        } else {
            self.notify(EndedDependency { at: cx.revision(), id, has_failed }, cx);
        }
    }

    fn notify(&mut self, EndedDependency { at, id, has_failed }: EndedDependency, cx: &mut Context) {
        self.change_held(id, None, at, cx, |_, held| held.end(id, has_failed));
        if !has_failed && cx.has(Feature::VerifiedDependencies) {
            self.note_success_for_redrive(id, cx);
        }
        // A dead letter may have been archived while this ending was in the backlog.
        if !has_failed && cx.has(Feature::ArchivedDependents) {
            self.records.note_success(id, cx);
        }
    }

    /// Dependents that have failed meanwhile no longer need this item. The history may have forgotten it when they are redriven.
    fn note_success_for_redrive(&mut self, done: Id, cx: &mut Context) {
        let remove = |item: &mut Item| item.rare.after_mut().into_iter().for_each(|held| held.end(done, false));
        for slot in
            self.dependents.of(done).filter(|slot| self.item_row(*slot).has_failed_dependency()).collect::<Vec<_>>()
        {
            cx.work.spend(1);
            self.dependents.remove(slot, done);
            remove(self.item_mut(slot));
        }
        for slot in self.dependents.dead_letters_of(done).collect::<Vec<_>>() {
            cx.work.spend(1);
            self.dependents.remove_dead_letter(slot, &[done]);
            self.dead_letters.get_mut(slot).into_iter().for_each(|letter| remove(&mut letter.item));
        }
    }

    /// Changes what holds back the items that have waited for `id` at the revision `at`. The change may remove `id` and add `added`.
    fn change_held(
        &mut self,
        id: Id,
        added: Option<Id>,
        at: Revision,
        cx: &mut Context,
        change: impl Fn(Slot<Item>, &mut Held),
    ) {
        let is_waiting = |item: &Item| !item.waits_for().is_empty() && item.revision.max(item.sequence) <= at;
        for slot in self.dependents.of(id).filter(|slot| is_waiting(self.item_row(*slot))).collect::<Vec<_>>() {
            cx.work.spend(if cx.has(Feature::ItemGroups) { NOTIFIED } else { 1 });
            let Item { rare, state: State::Delayed { due_ms }, .. } = self.item_mut(slot) else {
                unreachable!("an item that waits for another is delayed")
            };
            let held = rare.after_mut().expect("it waits for an item");
            change(slot, held);
            let (has_failed, has_old) = (held.failed.is_some(), held.others.contains(&id));
            let added = added.filter(|added| held.others.contains(added));
            if has_failed || held.others.is_empty() {
                held.due_ms = Some(*due_ms).filter(|ms| *ms > cx.now_ms && cx.has(Feature::RedriveKeepsWaits));
                *due_ms = if has_failed { cx.now_ms } else { cx.now_ms.max(*due_ms) };
                cx.timers.set(*due_ms, Timer::ItemDue(slot.tag()));
                if !has_failed {
                    rare.change(|rare| rare.after = None);
                    self.dependents.released.push(slot);
                }
            }
            if !has_old {
                self.dependents.remove(slot, id);
            }
            self.dependents.insert(slot, added.as_slice());
        }
    }

    /// A newer item has replaced this one. An item that waited for the old one waits for the newer one.
    pub(in crate::queue) fn wait_for_newer(&mut self, old: Id, newer: Slot<Item>, cx: &mut Context) {
        let item = self.item_row(newer);
        let is_held_back = cx.has(Feature::UnbrokenOrder)
            && delayed_before(&self.channels, &self.items, newer)
                .take(limits::WAITED_FOR)
                .any(|ahead| ahead.rare.after.is_some());
        let (id, has_others) = (item.id, is_held_back || item.waits_for().iter().any(|other| *other != old));
        self.change_held(old, Some(id), cx.revision(), cx, |slot, held| {
            // If the newer one waits for others, these could be the same.
            held.end(old, slot != newer && has_others);
            if slot != newer && !has_others && !held.others.contains(&id) {
                held.others.push(id);
                held.others.sort_unstable();
            }
        });
    }

    /// Items that have waited only for others are due with the command that has ended these. Otherwise, a worker that takes its next
    /// item in the same call would not get them. If the entry has no time left, their timers do this.
    pub(in crate::queue) fn release_dependents(&mut self, limiter: &mut Limiter, cx: &mut Context) {
        self.hold_back_behind_released(limiter);
        for slot in std::mem::take(&mut self.dependents.released) {
            let Some(item) = self.items.get(slot).filter(|_| !cx.work.is_spent()) else { continue };
            let channel = item.channel;
            if item.rare.after.is_none() && matches!(item.state, State::Delayed { due_ms } if due_ms <= cx.now_ms) {
                cx.work.spend(ROW_CHANGED);
                self.unlink_item(slot, cx);
                self.item_mut(slot).state = State::Waiting;
                self.link_item(slot, cx);
                self.note_due(slot, cx);
                self.update_channel(channel, limiter, cx);
            }
        }
    }

    /// No item may pass one in strict order whose dependencies have just ended. This must be known before the next delivery.
    pub(in crate::queue) fn hold_back_behind_released(&mut self, limiter: &mut Limiter) {
        for at in 0..self.dependents.released.len() {
            let channel = self.items.get(self.dependents.released[at]).map(|item| item.channel);
            if let Some(channel) = channel.filter(|channel| self.channel_row(*channel).is_strict) {
                self.place_channel(channel, limiter);
            }
        }
    }
}

/// Handles the oldest ending that an earlier entry had no time for.
pub(in crate::queue) fn continue_notifying(queues: &mut Queues, cx: &mut Context) {
    let Dependents { backlog, backlog_by_age, .. } = &mut queues.dependents;
    let oldest = backlog_by_age.pop_first().and_then(|at| backlog.remove(backlog.slot(&at)?));
    if backlog.is_empty() {
        cx.jobs.remove(Job::Dependents);
    }
    oldest.into_iter().for_each(|ended| queues.notify(ended, cx));
}

/// In the copy of a queue: what stays in the old space counts as cancelled.
pub(in crate::queue) fn cut_ties(queues: &mut Queues, cx: &mut Context) {
    if !cx.has(Feature::ItemGroups) {
        return;
    }
    let is_awaited =
        |slots: &BTreeSet<Slot<Item>>| slots.iter().any(|slot| !queues.item_row(*slot).waits_for().is_empty());
    let missing =
        queues.dependents.items.iter().filter(|(id, slots)| queues.items.slot(id).is_none() && is_awaited(slots));
    for id in missing.map(|(id, _)| *id).collect::<Vec<_>>() {
        queues.dependents.notify_later(id, true, cx);
    }
}
