//! Items that wait until others have ended.
//!
//! ```text
//!                  the others are done
//!  enqueued ──► held ─────────────────► delayed until now or later ──► waiting
//!                 │ one of them has failed
//!                 └───────────────────► delayed until now ──► dead letter
//! ```
//! Timers do the rest, so that the end of an item takes little time, however many others depend on it by way of others.
//!
//! A new item can only wait for items that are there already. So items could wait for each other only if an updatable one
//! gets newer data that waits for others. This is checked. [`super::ended_dependencies`] checks those that are gone.

use std::collections::BTreeSet;

use willow_model::{
    Id, KeyValues, Kind,
    bugs::{self, Bug},
};

use super::rows::{DeadLetter, Held, Item, QueueRow, State};
use crate::{
    Context, Feature,
    limiter::Limiter,
    limits,
    queue::{
        Death, Error, Queues, ROW_CHANGED, WorkResult,
        validate::{length, out_of_bounds},
    },
    table::Slot,
    types::item::{After, Other},
};

/// Items that are checked at most to find out whether an item would wait for itself.
const CHECKED: usize = 1000;

impl Held {
    /// This item has ended.
    fn end(&mut self, ended: Id, has_failed: bool) {
        if has_failed && !self.ignores_failures {
            self.failed = Some(ended);
        } else {
            self.others.retain(|other| *other != ended);
        }
    }
}

impl Item {
    /// The items for which it waits.
    pub(in crate::queue) fn waits_for(&self) -> &[Id] {
        self.after.as_ref().filter(|held| held.failed.is_none()).map_or(&[], |held| &held.others)
    }

    /// Whether it is about to become a dead letter, because a dependency has failed.
    pub(in crate::queue) fn has_failed_dependency(&self) -> bool {
        self.after.as_ref().is_some_and(|held| held.failed.is_some())
    }

    /// The items for which it waits, or has waited until one of them failed.
    pub(in crate::queue) fn dependencies(&self) -> &[Id] {
        self.after.as_ref().map_or(&[], |held| &held.others)
    }

    /// The due time of a dead letter that never became due, if that is still in the future.
    pub(in crate::queue) fn due_ms_after_redrive(&self, now_ms: u64) -> Option<u64> {
        self.after.as_ref()?.due_ms.filter(|due_ms| *due_ms > now_ms)
    }

    /// Whether it is delivered even if one of them fails.
    pub(in crate::queue) fn ignores_failures(&self) -> bool {
        self.after.as_ref().is_some_and(|held| held.ignores_failures)
    }
}

/// The items that depend on others. Derived.
#[derive(Debug, Default)]
pub(in crate::queue) struct Dependents {
    by_dependency: BTreeSet<(Id, Slot<Item>)>,
    dead_letters: BTreeSet<(Id, Slot<DeadLetter>)>,
    /// Items whose last dependency has just ended. Empty between applies.
    released: Vec<Slot<Item>>,
}

impl Dependents {
    pub(in crate::queue) fn insert(&mut self, slot: Slot<Item>, dependencies: &[Id]) {
        self.by_dependency.extend(dependencies.iter().map(|other| (*other, slot)));
    }

    pub(in crate::queue) fn remove(&mut self, slot: Slot<Item>, dependency: Id) {
        self.by_dependency.remove(&(dependency, slot));
    }

    pub(in crate::queue) fn insert_dead_letter(&mut self, slot: Slot<DeadLetter>, dependencies: &[Id]) {
        self.dead_letters.extend(dependencies.iter().map(|other| (*other, slot)));
    }

    pub(in crate::queue) fn remove_dead_letter(&mut self, slot: Slot<DeadLetter>, dependencies: &[Id]) {
        for other in dependencies {
            self.dead_letters.remove(&(*other, slot));
        }
    }

    fn dead_letters_of(&self, id: Id) -> impl Iterator<Item = Slot<DeadLetter>> + use<'_> {
        self.dead_letters.range((id, Slot::MIN)..=(id, Slot::MAX)).map(|(_, slot)| *slot)
    }

    fn of(&self, id: Id) -> impl Iterator<Item = Slot<Item>> + use<'_> {
        self.by_dependency.range((id, Slot::MIN)..=(id, Slot::MAX)).map(|(_, slot)| *slot)
    }
}

impl Queues {
    /// What holds back an item that is about to be added, or to get new data. In the second case, it is `updated`.
    pub(in crate::queue) fn hold(
        &self,
        queue: Slot<QueueRow>,
        after: Option<&After>,
        updated: Option<Slot<Item>>,
        cx: &mut Context,
    ) -> Result<Option<Box<Held>>, Error> {
        let Some(After { others, ignores_failures }) = after else { return Ok(None) };
        length("after", others.len(), limits::WAITED_FOR)?;
        let mut found = BTreeSet::new();
        for other in others {
            if cx.has(Feature::VerifiedDependencies) {
                self.check_ended_dependency(queue, other, *ignores_failures, cx)?;
            }
            match other {
                Other::Item(id) if self.item_slot(queue, *id).is_some() => drop(found.insert(*id)),
                Other::Item(id) => {
                    let letter = self.dead_letters.slot(id).map(|slot| self.dead_letter(slot));
                    if !ignores_failures && letter.is_some_and(|letter| letter.queue == queue) {
                        return Err(out_of_bounds("after", format!("item {id} is a dead letter")));
                    }
                }
                Other::Channel(key_values) => found.extend(self.items_of(queue, key_values)),
            }
            length("after", found.len(), limits::WAITED_FOR)?;
        }
        if let Some(updated) = updated {
            found.remove(&self.item_row(updated).id);
            self.check_deadlock(updated, false, &found, cx)?;
        }
        cx.work.spend(found.len());
        for id in &found {
            if self.count_dependents(*id, cx) >= limits::WAITING_FOR_ONE {
                let most = limits::WAITING_FOR_ONE;
                return Err(out_of_bounds("after", format!("{most} items wait for item {id} already")));
            }
        }
        if bugs::is_on(Bug::BeginsTooEarly) {
            return Ok(None);
        }
        let held = Held {
            others: found.into_iter().collect(),
            ignores_failures: *ignores_failures,
            failed: None,
            due_ms: None,
        };
        Ok((!held.others.is_empty()).then(|| held.into()))
    }

    /// Dead letters count, because they wait again after a redrive.
    fn count_dependents(&self, id: Id, cx: &Context) -> usize {
        if cx.has(Feature::VerifiedDependencies) {
            self.dependents.of(id).count() + self.dependents.dead_letters_of(id).take(limits::WAITING_FOR_ONE).count()
        } else {
            self.dependents.of(id).filter(|slot| !self.item_row(*slot).waits_for().is_empty()).count()
        }
    }

    /// The items of a channel, one more than an item may wait for at most.
    fn items_of(&self, queue: Slot<QueueRow>, key_values: &KeyValues) -> Vec<Id> {
        let id = Id::derive(Kind::Channel, Some(self.queue_row(queue).id), key_values.as_bytes());
        let Some(channel) = self.channels.slot(&id) else { return Vec::new() };
        let state = &self.channel_row(channel).state;
        let items = [&state.in_flight, &state.waiting, &state.delayed].into_iter().flat_map(|list| list.iter());
        items.take(limits::WAITED_FOR + 1).map(|entry| self.item_row(entry.item).id).collect()
    }

    /// Refuses an update after which an item in strict order would wait for itself: through one behind it that it depends on, or
    /// through one ahead of it that depends on it.
    pub(in crate::queue) fn check_deadlock_in_order(
        &self,
        updated: Slot<Item>,
        held: Option<&Held>,
        cx: &mut Context,
    ) -> Result<(), Error> {
        let item = self.item_row(updated);
        let mut others: BTreeSet<Id> = held.iter().flat_map(|held| &held.others).copied().collect();
        if !item.options.in_order {
            // It joins the order at its end.
            let ahead = self.channel_row(item.channel).state.delayed_in_order.iter().take(CHECKED);
            others.extend(ahead.map(|entry| self.item_row(entry.item).id));
        }
        self.check_deadlock(updated, item.options.in_order, &others, cx)
    }

    /// Refuses that an item waits for others that wait for it. If it `holds_back` the strict items behind it, these wait for it, too.
    fn check_deadlock(
        &self,
        updated: Slot<Item>,
        holds_back: bool,
        others: &BTreeSet<Id>,
        cx: &mut Context,
    ) -> Result<(), Error> {
        let own = self.item_row(updated);
        let has_order = cx.has(Feature::UnbrokenOrder);
        let mut found = others.clone();
        let mut unread: Vec<Id> = others.iter().copied().collect();
        while let Some(other) = unread.pop() {
            cx.work.spend(1);
            let Some(slot) = self.items.slot(&other) else { continue };
            let item = self.item_row(slot);
            let is_behind = item.channel == own.channel && item.options.in_order && item.position > own.position;
            if item.waits_for().contains(&own.id) || (holds_back && is_behind) {
                return Err(out_of_bounds("after", format!("item {other} waits for this one")));
            }
            let ahead = self.delayed_before(slot).take(if has_order { CHECKED } else { 0 });
            let ahead = ahead.inspect(|_| cx.work.spend(1)).filter(|item| item.after.is_some() && item.id != own.id);
            let next = item.waits_for().iter().copied().chain(ahead.map(|item| item.id));
            unread.extend(next.filter(|next| found.insert(*next)));
            length("items that wait for each other", found.len(), CHECKED)?;
        }
        Ok(())
    }

    /// The work on an item has ended. Those that have waited only for this one are due.
    pub(in crate::queue) fn end_dependency(&mut self, ended: Id, result: WorkResult, cx: &mut Context) {
        let has_failed = match result {
            WorkResult::Done => false,
            WorkResult::Cancelled | WorkResult::Dead => true,
            // It is tried again.
            WorkResult::Failed => return,
        };
        self.change_held(ended, cx, |_, held| held.end(ended, has_failed));
        if !has_failed && cx.has(Feature::VerifiedDependencies) {
            self.note_success_for_redrive(ended, cx);
        }
    }

    /// Dependents that have failed meanwhile no longer need this item. The history may have forgotten it when they are redriven.
    fn note_success_for_redrive(&mut self, done: Id, cx: &mut Context) {
        let remove = |item: &mut Item| item.after.iter_mut().for_each(|held| held.end(done, false));
        for slot in self.dependents.of(done).collect::<Vec<_>>() {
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

    /// A newer item has replaced this one. An item that waited for the old one waits for the newer one.
    pub(in crate::queue) fn wait_for_newer(&mut self, old: Id, newer: Slot<Item>, cx: &mut Context) {
        let item = self.item_row(newer);
        let is_held_back = cx.has(Feature::UnbrokenOrder)
            && self.delayed_before(newer).take(limits::WAITED_FOR).any(|ahead| ahead.after.is_some());
        let (id, has_others) = (item.id, is_held_back || item.waits_for().iter().any(|other| *other != old));
        self.change_held(old, cx, |slot, held| {
            // If the newer one waits for others, these could be the same.
            held.end(old, slot != newer && has_others);
            if slot != newer && !has_others && !held.others.contains(&id) {
                held.others.push(id);
                held.others.sort_unstable();
            }
        });
    }

    /// Changes what holds back the items that wait for this one.
    fn change_held(&mut self, id: Id, cx: &mut Context, change: impl Fn(Slot<Item>, &mut Held)) {
        if self.dependents.by_dependency.is_empty() {
            return;
        }
        let is_waiting = |slot: &Slot<Item>| !self.item_row(*slot).waits_for().is_empty();
        for slot in self.dependents.of(id).filter(is_waiting).collect::<Vec<_>>() {
            cx.work.spend(1);
            self.unlink_item(slot, cx);
            let item = self.item_mut(slot);
            let held = item.after.as_mut().expect("it waits for an item");
            change(slot, held);
            let has_failed = held.failed.is_some();
            if has_failed || held.others.is_empty() {
                if let State::Delayed { due_ms } = &mut item.state {
                    held.due_ms = Some(*due_ms).filter(|ms| *ms > cx.now_ms && cx.has(Feature::RedriveKeepsWaits));
                    *due_ms = if has_failed { cx.now_ms } else { cx.now_ms.max(*due_ms) };
                }
                if !has_failed {
                    item.after = None;
                    self.dependents.released.push(slot);
                }
            }
            self.link_item(slot, cx);
        }
    }

    /// Items that have waited only for others are due with the command that has ended these. Otherwise, a worker that takes its next
    /// item in the same call would not get them. If the entry has no time left, their timers do this.
    pub(in crate::queue) fn release_dependents(&mut self, limiter: &mut Limiter, cx: &mut Context) {
        self.hold_back_behind_released(limiter);
        for slot in std::mem::take(&mut self.dependents.released) {
            let Some(item) = self.items.get(slot).filter(|_| !cx.work.is_spent()) else { continue };
            let channel = item.channel;
            if item.after.is_none() && matches!(item.state, State::Delayed { due_ms } if due_ms <= cx.now_ms) {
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

    /// Says for people what has become of an item that another one has waited for.
    fn why_not_done(&self, id: Id) -> String {
        let letter = self.dead_letters.slot(&id).map(|slot| self.dead_letter(slot).key_values.to_string());
        let how = if letter.is_some() { "has failed" } else { "was cancelled" };
        let name = letter.filter(|name| name.len() <= limits::LABEL_BYTES / 2).unwrap_or_else(|| format!("item {id}"));
        format!("it was to begin after {name}, which {how}")
    }

    /// What holds back a dead letter that comes back: those that are here again.
    pub(in crate::queue) fn hold_again(
        &self,
        queue: Slot<QueueRow>,
        held: Option<Box<Held>>,
        ignores_failures: bool,
    ) -> Option<Box<Held>> {
        let mut held = held?;
        (held.failed, held.due_ms) = (None, None);
        held.ignores_failures |= ignores_failures;
        held.others.retain(|other| self.item_slot(queue, *other).is_some());
        (!held.others.is_empty()).then_some(held)
    }

    /// Ends an item that has waited for one that has failed. Its timer was just handled.
    pub(in crate::queue) fn dead_letter_after_failure(
        &mut self,
        slot: Slot<Item>,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) {
        let added_by = self.extra(slot).added_by;
        let item = self.item_mut(slot);
        let channel = item.channel;
        let failed = item.after.as_ref().and_then(|held| held.failed);
        let because = failed.map(|failed| self.why_not_done(failed).into());
        self.item_mut(slot).reason = because;
        self.remember_unworked(slot, WorkResult::Dead, cx);
        self.unlink_fired_item(slot, cx, true);
        if let Some(item) = self.remove_ended_item(slot, cx) {
            self.add_dead_letter(item, added_by, Death::GivenUp, cx);
        }
        self.update_channel(channel, limiter, cx);
    }
}

/// The state of an item that is held back.
pub(in crate::queue) fn held_state(state: State, is_held: bool, cx: &Context) -> State {
    if is_held && state == State::Waiting { State::Delayed { due_ms: cx.now_ms } } else { state }
}
