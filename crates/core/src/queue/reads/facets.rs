//! Counts the keys and values of queues, channels and dead letters. Items are in [`super::lookup_items`].

use willow_query::Facets;

use super::fields::of_dead_letter;
use crate::{
    Refusal,
    answer::Lookup,
    ids::Selector,
    paging::facets::{FacetRead, FindFacets},
    queue::Queues,
    table::Slot,
};

impl Queues {
    pub(crate) fn facets_of_queues(
        &self,
        find: &FindFacets,
        read: &mut FacetRead,
        lookup: Lookup<'_>,
    ) -> Option<Facets> {
        let field = |doc, field: &str| self.field_of_queue(Slot::of_doc(doc), field);
        find.count(read, self.directory.index(), field, |_| 0, lookup.rows)
    }

    pub(crate) fn facets_of_channels(
        &self,
        find: &FindFacets,
        queue: &Selector,
        read: &mut FacetRead,
        lookup: Lookup<'_>,
    ) -> Result<Option<Facets>, Refusal> {
        let index = &self.state(self.queue_to_read(queue)?).index;
        let at_ms = read.at_ms.unwrap_or(lookup.now_ms);
        let field = |doc, field: &str| self.field_of_channel(Slot::of_doc(doc), field, at_ms);
        let fields = find.query.fields().chain(find.field());
        let looks_at_items = fields.into_iter().any(|field| field == "oldest_waiting_ms");
        let cost = |doc| if looks_at_items { self.rows_of_oldest(Slot::of_doc(doc)) } else { 0 };
        Ok(find.count(read, index, field, cost, lookup.rows))
    }

    pub(crate) fn facets_of_dead_letters(
        &self,
        find: &FindFacets,
        queue: &Selector,
        read: &mut FacetRead,
        lookup: Lookup<'_>,
    ) -> Result<Option<Facets>, Refusal> {
        let index = &self.state(self.queue_to_read(queue)?).dead_letter_index;
        let at_ms = read.at_ms.unwrap_or(lookup.now_ms);
        let field = |doc, field: &str| of_dead_letter(self.dead_letter(Slot::of_doc(doc)), field, at_ms);
        Ok(find.count(read, index, field, |_| 0, lookup.rows))
    }
}
