//! Adds dead letters, and goes through them, oldest first, to remove them or to move them back.

use std::{cmp::Reverse, collections::BTreeSet};

use willow_model::{Id, Revision};

use super::rows::{Channel, DeadLetter, Item, QueueRow, State};
use crate::{
    Context,
    access::identity::IdentityNumber,
    queue::{Death, Queues, ROW_CHANGED},
    table::Slot,
};

/// The dead letters of a queue by their channels. In each, the updatable ones come last, and the newest of them first. Derived.
#[derive(Debug, Default)]
pub(in crate::queue) struct DeadLettersByChannel(BTreeSet<LetterKey>);

type LetterKey = (Id, bool, Reverse<Revision>, Slot<DeadLetter>);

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
    /// Adds an item to the dead letters. It is no longer stored as an item.
    pub(in crate::queue) fn add_dead_letter(
        &mut self,
        mut item: Item,
        added_by: Option<IdentityNumber>,
        death: Death,
        cx: &mut Context,
    ) {
        let Channel { id, queue, key_values, .. } = self.channel_row(item.channel);
        let (id, queue, key_values) = (*id, *queue, key_values.clone());
        item.state = State::Waiting;
        let max = self.queue_row(queue).config.max_dead_letters;
        if max == 0 {
            return;
        }
        let died = cx.next_revision();
        let item_id = item.id;
        let slot = self.dead_letters.insert(DeadLetter { queue, channel: id, key_values, item, death, died });
        self.extras.change(item_id, |extra| extra.added_by = added_by);
        self.link_dead_letter(slot);
        self.trim_dead_letters(queue, max, cx);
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
        state.dead_letter_capacity.insert(added_by, (letter.died, slot), 1);
    }

    /// Removes dead letters while there are more than `max`, as long as the entry has time. The identity that has added the
    /// most loses its oldest. It removes at least two, so that their number goes down in the end.
    pub(in crate::queue) fn trim_dead_letters(&mut self, queue: Slot<QueueRow>, max: u64, cx: &mut Context) {
        let mut removed = 0;
        while removed < 2 || !cx.work.is_spent() {
            let capacity = &self.state(queue).dead_letter_capacity;
            let next = capacity.next_to_go(cx.version).filter(|_| capacity.len() as u64 > max);
            let Some((_, letter)) = next else { return };
            self.remove_dead_letter(letter);
            cx.work.spend(ROW_CHANGED);
            removed += 1;
        }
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
        state.dead_letter_capacity.remove(added_by, (letter.died, slot), 1);
        Some(letter)
    }

    pub(in crate::queue) fn dead_letter(&self, slot: Slot<DeadLetter>) -> &DeadLetter {
        &self.dead_letters[slot]
    }
}
