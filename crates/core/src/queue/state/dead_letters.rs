//! Adds and removes the dead letters in memory. Those beyond `max_dead_letters` move to the records, unless a group needs them.
//! The newest version of an updatable item stays, too, because only in memory can it learn of a newer one.

use std::{cmp::Reverse, collections::BTreeSet};

use willow_model::{Id, Revision};

use super::{
    queues::add_job,
    rows::{Channel, DeadLetter, Item, QueueRow, State},
};
use crate::{
    Context, Feature,
    access::identity::IdentityNumber,
    limiter::Limiter,
    queue::{Death, Queues, ROW_CHANGED},
    table::Slot,
};

/// The dead letters of a queue by their channels. In each, the updatable ones come last, and the newest of them first. Derived.
#[derive(Debug, Default)]
pub(in crate::queue) struct DeadLettersByChannel(BTreeSet<LetterKey>);

type LetterKey = (Id, bool, Reverse<Revision>, Slot<DeadLetter>);

/// Each dead letter outdates those before it, so only the newest few of a channel can be current.
const OUTDATED_AT_ONCE: usize = 16;

impl DeadLettersByChannel {
    fn key(slot: Slot<DeadLetter>, letter: &DeadLetter) -> LetterKey {
        (letter.channel, letter.item.options.updatable, Reverse(letter.item.revision), slot)
    }

    /// A dead letter of the channel. If newer data has replaced this one, it has replaced all.
    pub(in crate::queue) fn decisive(&self, channel: Id) -> Option<Slot<DeadLetter>> {
        let first = self.0.range((channel, false, Reverse(Revision(u64::MAX)), Slot::MIN)..).next();
        first.filter(|(of, ..)| *of == channel).map(|(.., slot)| *slot)
    }
}

impl Queues {
    /// Adds an item to the dead letters. It is no longer stored as an item, and has waited so long before its last attempt.
    pub(in crate::queue) fn add_dead_letter(
        &mut self,
        mut item: Item,
        added_by: Option<IdentityNumber>,
        (death, waited_ms): (Death, u64),
        limiter: &mut Limiter,
        cx: &mut Context,
    ) {
        self.outdate_dead_letters(item.channel, item.revision, cx);
        self.enqueue_handler(&mut item, (death, added_by), limiter, cx);
        let Channel { id, queue, key_values, .. } = self.channel_row(item.channel);
        let (channel, queue, key_values) = (*id, *queue, key_values.clone());
        item.state = State::Waiting;
        let has_records = cx.has(Feature::Records);
        if self.queue_row(queue).config.max_dead_letters == 0 && !has_records {
            return;
        }
        let (died, died_ms) = (cx.next_revision(), has_records.then_some(cx.now_ms));
        let waited_ms = if has_records { waited_ms } else { 0 };
        let letter = DeadLetter { queue, channel, key_values, item, death, died, died_ms, waited_ms, is_pinned: false };
        self.insert_dead_letter(letter, added_by);
        self.trim_dead_letters(queue, cx);
    }

    /// Keeps the updatable dead letters of a channel that are older than this revision from ever running again.
    pub(super) fn outdate_dead_letters(&mut self, channel: Slot<Channel>, newer: Revision, cx: &mut Context) {
        let Channel { id, queue, .. } = *self.channel_row(channel);
        let all = &self.state(queue).dead_letters_by_channel.0;
        if all.is_empty() || !cx.has(Feature::CurrentJobs) {
            return;
        }
        let older = all.range((id, true, Reverse(newer), Slot::MAX)..).take_while(|(of, ..)| *of == id);
        let older = older.take(OUTDATED_AT_ONCE).map(|(.., slot)| *slot);
        for slot in older.filter(|slot| !self.dead_letter(*slot).item.is_outdated()).collect::<Vec<_>>() {
            cx.work.spend(ROW_CHANGED);
            self.dead_letters.get_mut(slot).into_iter().for_each(|letter| letter.item.notes_mut().is_outdated = true);
            self.unpin_dead_letter(self.dead_letter(slot).item.id, cx);
        }
    }

    pub(in crate::queue) fn insert_dead_letter(&mut self, letter: DeadLetter, added_by: Option<IdentityNumber>) {
        let item = letter.item.id;
        let slot = self.dead_letters.insert(letter);
        self.extras.change(item, |extra| extra.added_by = added_by);
        self.link_dead_letter(slot);
    }

    /// Sets up what is derived from a dead letter.
    pub(in crate::queue) fn link_dead_letter(&mut self, slot: Slot<DeadLetter>) {
        let letter = self.dead_letters.get(slot).expect("the caller's dead letter is stored");
        let added_by = self.extras.get(letter.item.id).added_by;
        let state = &mut self.queue_states[letter.queue];
        state.dead_letter_index.insert(slot.doc(), letter.item.id, &letter.key_values, &[]);
        self.data_bytes += letter.item.data_bytes();
        state.data_bytes += letter.item.data_bytes();
        state.dead_letters_by_age.insert((letter.died, slot));
        state.dead_letters_by_channel.0.insert(DeadLettersByChannel::key(slot, letter));
        self.dependents.insert_dead_letter(slot, letter.item.dependencies());
        self.ties.insert(&letter.item, || self.queues.get(letter.queue).expect("a dead letter's queue is stored").id);
        if !letter.is_pinned {
            state.dead_letter_capacity.insert(added_by, (letter.died, slot), 1);
        }
    }

    /// Takes dead letters out of the memory while there are too many, as long as the entry has time. The identity that has added
    /// the most goes first, with its oldest. It takes at least two, so that their number goes down in the end. Returns whether it
    /// is done.
    pub(in crate::queue) fn trim_dead_letters(&mut self, queue: Slot<QueueRow>, cx: &mut Context) -> bool {
        let (row, has_records) = (self.queue_row(queue), cx.has(Feature::Records));
        if has_records && row.is_scanning_dead_letters() {
            return false;
        }
        let (max, mut removed) = (row.config.max_dead_letters, 0);
        let keeps_versions = cx.has(Feature::CurrentJobs) && row.config.keep_records_ms() > 0;
        while removed < 2 || !cx.work.is_spent() {
            let capacity = &self.state(queue).dead_letter_capacity;
            let next = capacity.next_to_go(cx.version).filter(|_| capacity.len() as u64 > max);
            let Some((_, slot)) = next else { return true };
            let item = &self.dead_letter(slot).item;
            let added_by = self.extras.get(item.id).added_by;
            if has_records && self.is_tied_to_group(item)
                || keeps_versions && item.options.updatable && !item.is_outdated()
            {
                self.set_pinned(slot, true);
            } else if let Some(letter) = self.remove_dead_letter(slot).filter(|_| has_records) {
                self.archive(letter, added_by, cx);
            }
            cx.work.spend(ROW_CHANGED);
            removed += 1;
        }
        if has_records {
            add_job(&mut self.queues, queue, cx);
        }
        false
    }

    fn is_tied_to_group(&self, item: &Item) -> bool {
        let mut awaited = item.rare.notes.iter().flat_map(|notes| &notes.awaited_groups);
        item.membership().is_some() || awaited.any(|(group, _)| self.item_groups.by_id(*group).is_some())
    }

    fn set_pinned(&mut self, slot: Slot<DeadLetter>, is_pinned: bool) {
        let letter = self.dead_letters.get_mut(slot).expect("the caller's dead letter is stored");
        letter.is_pinned = is_pinned;
        let capacity = &mut self.queue_states[letter.queue].dead_letter_capacity;
        let added_by = self.extras.get(letter.item.id).added_by;
        if is_pinned {
            capacity.remove(added_by, (letter.died, slot), 1);
        } else {
            capacity.insert(added_by, (letter.died, slot), 1);
        }
    }

    /// Whether this is a dead letter that is only in memory because of a group.
    pub(in crate::queue) fn is_pinned(&self, item: Id) -> bool {
        self.dead_letters.by_key(&item).is_some_and(|letter| letter.is_pinned)
    }

    /// One of the groups of an item is gone. If it is a pinned dead letter, the job of its queue looks at it again.
    pub(in crate::queue) fn unpin_dead_letter(&mut self, item: Id, cx: &mut Context) {
        let Some(slot) = self.dead_letters.slot(&item).filter(|_| self.is_pinned(item)) else { return };
        self.set_pinned(slot, false);
        add_job(&mut self.queues, self.dead_letters[slot].queue, cx);
    }

    pub(in crate::queue) fn remove_dead_letter(&mut self, slot: Slot<DeadLetter>) -> Option<DeadLetter> {
        let letter = self.dead_letters.remove(slot)?;
        let added_by = self.extras.get(letter.item.id).added_by;
        self.extras.remove(letter.item.id);
        self.dependents.remove_dead_letter(slot, letter.item.dependencies());
        self.ties.remove(&letter.item, || self.queues.get(letter.queue).expect("a dead letter's queue is stored").id);
        self.data_bytes -= letter.item.data_bytes();
        let state = self.state_mut(letter.queue);
        state.data_bytes -= letter.item.data_bytes();
        state.dead_letters_by_channel.0.remove(&DeadLettersByChannel::key(slot, &letter));
        state.dead_letter_index.remove(slot.doc());
        state.dead_letters_by_age.remove(&(letter.died, slot));
        if !letter.is_pinned {
            state.dead_letter_capacity.remove(added_by, (letter.died, slot), 1);
        }
        Some(letter)
    }

    pub(in crate::queue) fn dead_letter(&self, slot: Slot<DeadLetter>) -> &DeadLetter {
        &self.dead_letters[slot]
    }
}
