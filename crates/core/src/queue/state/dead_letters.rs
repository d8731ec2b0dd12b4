//! Adds dead letters, and goes through them, oldest first, to remove them or to move them back.

use willow_model::Revision;
use willow_query::{Compiled, Divided, Query};

use super::rows::{Channel, DeadLetter, Item, PurgePosition, PurgeRow, QueueRow, State};
use crate::queue::{
    Death, Error, Queues, ROW_CHANGED,
    admin::{
        pause::selection,
        purge::{LISTED, Purged, divide},
    },
    validate,
};
use crate::{Context, access::IdentityNumber, limiter::Limiter, table::Slot};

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
        self.change_extra_of(item_id, |extra| extra.added_by = added_by);
        self.link_dead_letter(slot);
        self.trim_dead_letters(queue, max, cx);
    }

    /// Sets up what is derived from a dead letter.
    pub(in crate::queue) fn link_dead_letter(&mut self, slot: Slot<DeadLetter>) {
        let letter = self.dead_letters.get(slot).expect("the caller's dead letter is stored");
        let added_by = self.extra_of(letter.item.id).added_by;
        let state = self.queue_states[letter.queue.index()].as_mut().expect("a dead letter's queue is stored");
        state.dead_letter_index.insert(slot.doc(), letter.item.id, &letter.key_values, &[]);
        state.dead_letters_by_age.insert((letter.died, slot));
        state.dead_letter_room.insert(added_by, (letter.died, slot), 1);
    }

    /// Removes dead letters while there are more than `max`, as long as the entry has time. The identity that has added the
    /// most loses its oldest. It removes at least two, so that their number goes down in the end.
    pub(in crate::queue) fn trim_dead_letters(&mut self, queue: Slot<QueueRow>, max: u64, cx: &mut Context) {
        let mut removed = 0;
        while removed < 2 || !cx.work.is_spent() {
            let room = &self.state(queue).dead_letter_room;
            let next = room.next_to_go(cx.version).filter(|_| room.len() as u64 > max);
            let Some((_, letter)) = next else { return };
            self.remove_dead_letter(letter);
            cx.work.spend(ROW_CHANGED);
            removed += 1;
        }
    }

    pub(in crate::queue) fn remove_dead_letter(&mut self, slot: Slot<DeadLetter>) -> Option<DeadLetter> {
        let letter = self.dead_letters.remove(slot)?;
        let added_by = self.extra_of(letter.item.id).added_by;
        self.forget_extra(letter.item.id);
        let state = self.state_mut(letter.queue);
        state.dead_letter_index.remove(slot.doc());
        state.dead_letters_by_age.remove(&(letter.died, slot));
        state.dead_letter_room.remove(added_by, (letter.died, slot), 1);
        Some(letter)
    }

    /// Starts to remove or to redrive the dead letters that match.
    pub(in crate::queue) fn start_dead_letters(
        &mut self,
        queue: Slot<QueueRow>,
        query: Option<Query>,
        (left, redrive): (u32, bool),
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> Result<Purged, Error> {
        validate::step("max_items", left)?;
        let query = query.map_or_else(Query::default, selection);
        validate::query(&query)?;
        let is_same = |purge: &PurgeRow| {
            purge.query == query
                && matches!(purge.at, PurgePosition::DeadLetters { redrive: other, .. } if other == redrive)
        };
        if self.queue_row(queue).purges.iter().any(is_same) {
            // A caller may repeat the request until nothing is left. The first one is still doing the work.
            return Ok(Purged { items: 0, is_done: true, more: true });
        }
        let at = PurgePosition::DeadLetters { after: Revision(0), left, redrive };
        self.start_purge(queue, query, at, limiter, cx)
    }

    /// Continues until enough dead letters are removed or moved back, or until only `spare` rows are left.
    pub(in crate::queue) fn continue_dead_letters(
        &mut self,
        queue: Slot<QueueRow>,
        purge: &mut PurgeRow,
        spare: usize,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> Purged {
        let Divided { keys, rest } = divide(&purge.query, cx.version);
        let compiled = self.state(queue).dead_letter_index.compile(&keys);
        let PurgePosition::DeadLetters { after, left, redrive } = &mut purge.at else { return Purged::default() };
        let mut items = 0;
        loop {
            let letters = self.dead_letters_after(queue, &compiled, *after, purge.until);
            if letters.is_empty() {
                return Purged { items, is_done: true, more: false };
            }
            for (died, letter) in letters {
                if cx.work.left() <= spare {
                    return Purged { items, is_done: *left == 0, more: true };
                }
                cx.work.spend(compiled.rows_per_test() + rest.rows_per_test());
                let now_ms = cx.now_ms;
                let passes = || rest.matches(&|key: &str| self.value_of_dead_letter(letter, key, now_ms));
                if self.state(queue).dead_letter_index.matches(letter.doc(), &compiled) && passes() {
                    if *left == 0 || (*redrive && self.is_full(queue)) {
                        return Purged { items, is_done: true, more: true };
                    }
                    cx.work.spend(ROW_CHANGED);
                    let added_by = self.extra_of(self.dead_letter(letter).item.id).added_by;
                    let letter = self.remove_dead_letter(letter);
                    if let Some(letter) = letter.filter(|_| *redrive) {
                        cx.work.spend(ROW_CHANGED);
                        self.return_dead_letter(letter, added_by, limiter, cx);
                    }
                    items += 1;
                    *left -= 1;
                }
                *after = died;
            }
        }
    }

    /// The next dead letters by age, among them all that match.
    fn dead_letters_after(
        &self,
        queue: Slot<QueueRow>,
        compiled: &Compiled,
        after: Revision,
        until: Revision,
    ) -> Vec<(Revision, Slot<DeadLetter>)> {
        let state = self.state(queue);
        if state.dead_letter_index.exact_candidate_count(compiled).is_none_or(|few| few > LISTED) {
            let rest = state.dead_letters_by_age.range((Revision(after.0 + 1), Slot::MIN)..).copied();
            return rest.take_while(|(died, _)| *died <= until).take(LISTED).collect();
        }
        let few = state.dead_letter_index.exact_candidates(compiled).into_iter().map(Slot::of_doc);
        let mut few: Vec<(Revision, Slot<DeadLetter>)> = few
            .filter_map(|letter| Some((self.dead_letters.get(letter)?.died, letter)))
            .filter(|(died, _)| *died > after && *died <= until)
            .collect();
        few.sort_unstable();
        few
    }
}
