//! Goes through the dead letters, oldest first, to remove or to redrive them.

use willow_model::Revision;
use willow_query::{Compiled, Divided, Filter, Query};

use super::purge::{LISTED, Purged, divide};
use crate::{
    Context, Feature,
    limiter::Limiter,
    queue::{
        Queues, ROW_CHANGED,
        state::{
            pauses::selection,
            rows::{DeadLetter, PurgePosition, PurgeRow, QueueRow},
        },
        validate,
    },
    table::Slot,
    types::queue_error::Error,
};

impl Queues {
    /// Starts to remove or to redrive the dead letters that match.
    pub(in crate::queue) fn start_dead_letters(
        &mut self,
        queue: Slot<QueueRow>,
        query: Option<Query>,
        at: PurgePosition,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> Result<Purged, Error> {
        let PurgePosition::DeadLetters { left, redrive, ignores_failures, .. } = at else {
            return Ok(Purged::default());
        };
        validate::step("max_items", left)?;
        let query = query.map_or_else(Query::default, selection);
        validate::query(&query)?;
        let is_same = |purge: &PurgeRow| {
            purge.query == query
                && matches!(purge.at, PurgePosition::DeadLetters { redrive: other, ignores_failures: ignores, .. }
                    if (other, ignores) == (redrive, ignores_failures))
        };
        if self.queue_row(queue).purges.iter().any(is_same) {
            // A caller may repeat the request until nothing is left. The first one is still doing the work.
            return Ok(Purged { items: 0, is_done: true, more: true, blocked: None });
        }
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
        let PurgePosition::DeadLetters { after, left, redrive, ignores_failures } = &mut purge.at else {
            return Purged::default();
        };
        let (mut items, mut blocked) = (0, None);
        loop {
            let letters = self.dead_letters_after(queue, &compiled, *after, purge.until);
            if letters.is_empty() {
                return Purged { items, is_done: true, more: false, blocked };
            }
            for (died, letter) in letters {
                if cx.work.left() <= spare {
                    return Purged { items, is_done: *left == 0, more: true, blocked };
                }
                cx.work.spend(compiled.rows_per_test() + rest.rows_per_test());
                let now_ms = cx.now_ms;
                let passes = || rest.matches(&|key: &str| self.value_of_dead_letter(letter, key, now_ms));
                if self.state(queue).dead_letter_index.matches(letter.doc(), &compiled) && passes() {
                    if *left == 0 || (*redrive && self.is_full(queue)) {
                        return Purged { items, is_done: true, more: true, blocked };
                    }
                    let stays = match (*redrive, *ignores_failures) {
                        (false, _) => false,
                        (true, false) => self.check_dependencies_of_dead_letter(letter, cx).is_err(),
                        (true, true) => self.has_later_dependency(letter, purge.until, (&compiled, &rest), cx),
                    };
                    if stays {
                        (blocked, *after) = (blocked.or(Some(letter)), died);
                        continue;
                    }
                    cx.work.spend(ROW_CHANGED);
                    let added_by = self.extras.get(self.dead_letter(letter).item.id).added_by;
                    let letter = self.remove_dead_letter(letter);
                    if let Some(letter) = letter.filter(|_| *redrive) {
                        cx.work.spend(ROW_CHANGED);
                        self.return_dead_letter(letter, added_by, *ignores_failures, limiter, cx);
                    }
                    items += 1;
                    *left -= 1;
                }
                *after = died;
            }
        }
    }

    /// Whether the same redrive brings a dependency of this dead letter back later. That one must not be waived.
    fn has_later_dependency(
        &self,
        slot: Slot<DeadLetter>,
        until: Revision,
        (keys, rest): (&Compiled, &Filter),
        cx: &mut Context,
    ) -> bool {
        if !cx.has(Feature::RedriveKeepsWaits) {
            return false;
        }
        let DeadLetter { queue, item, died, .. } = self.dead_letter(slot);
        cx.work.spend(item.dependencies().len() * (1 + keys.rows_per_test() + rest.rows_per_test()));
        item.dependencies().iter().filter_map(|id| self.dead_letters.slot(id)).any(|other| {
            let later = self.dead_letter(other).died;
            later > *died
                && later <= until
                && self.state(*queue).dead_letter_index.matches(other.doc(), keys)
                && rest.matches(&|key: &str| self.value_of_dead_letter(other, key, cx.now_ms))
        })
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
