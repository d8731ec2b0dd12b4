//! Counts the keys and values of queues, channels and dead letters. Items are in [`super::lookup_items`].

use willow_query::Facets;

use super::{
    fields::{field_of_channel, field_of_queue, of_dead_letter},
    lookup::rows_of_oldest,
};
use crate::{
    Refusal,
    answer::Lookup,
    ids::Selector,
    paging::facets::{FacetRead, FindFacets},
    queue::Queues,
    table::Slot,
};

pub(in crate::queue) fn facets_of_queues(
    queues: &Queues,
    find: &FindFacets,
    read: &mut FacetRead,
    lookup: Lookup<'_>,
) -> Option<Facets> {
    let field =
        |doc, field: &str| field_of_queue(queues.queue_row(Slot::of_doc(doc)), queues.state(Slot::of_doc(doc)), field);
    find.count(read, queues.directory.index(), field, |_| 0, lookup.rows)
}

pub(in crate::queue) fn facets_of_channels(
    queues: &Queues,
    find: &FindFacets,
    queue: &Selector,
    read: &mut FacetRead,
    lookup: Lookup<'_>,
) -> Result<Option<Facets>, Refusal> {
    let index = &queues.state(queues.queue_to_read(queue)?).index;
    let at_ms = read.at_ms.unwrap_or(lookup.now_ms);
    let field = |doc, field: &str| field_of_channel(queues.channel_row(Slot::of_doc(doc)), &queues.items, field, at_ms);
    let fields = find.query.fields().chain(find.field());
    let looks_at_items = fields.into_iter().any(|field| field == "oldest_waiting_ms");
    let cost = |doc| if looks_at_items { rows_of_oldest(&queues.channels, Slot::of_doc(doc)) } else { 0 };
    Ok(find.count(read, index, field, cost, lookup.rows))
}

pub(in crate::queue) fn facets_of_dead_letters(
    queues: &Queues,
    find: &FindFacets,
    queue: &Selector,
    read: &mut FacetRead,
    lookup: Lookup<'_>,
) -> Result<Option<Facets>, Refusal> {
    let index = &queues.state(queues.queue_to_read(queue)?).dead_letter_index;
    let at_ms = read.at_ms.unwrap_or(lookup.now_ms);
    let field = |doc, field: &str| of_dead_letter(queues.dead_letter(Slot::of_doc(doc)), field, at_ms);
    Ok(find.count(read, index, field, |_| 0, lookup.rows))
}
