//! Stops the work on items in flight.

use willow_query::{Divided, Filter, Query};

use super::{
    changed_items::note_change,
    item_fields::value_for_command,
    rows::{Channel, Item, PurgePosition},
};
use crate::{Context, Feature, LogVersion, access::Reach, queue::Queues, table::Slot};

/// Preparing a query and testing it once costs as much as so many tests.
const COMPILED: usize = 4;

/// Tells the consumer of an item to stop, with its next call.
pub(in crate::queue) fn stop_work(queues: &mut Queues, item: Slot<Item>) {
    queues.change_extra(item, |extra| extra.is_cancelled = true);
    note_change(&mut queues.changes, &queues.channels, queues.items.get(item).expect("the item is stored"));
}

/// Call this before a caller's command cancels an item. If that is a merge, its map follows only as far as the caller's grants allow.
pub(in crate::queue) fn note_canceller(queues: &mut Queues, item: Slot<Item>, reach: Option<&Reach>) {
    if let Some(group) = queues.item_row(item).merged_group() {
        queues.item_groups.set_canceller(group, reach);
    }
}

/// If an unfinished command cancels this item, but has not come to it yet, this is done now. Otherwise the item could come back
/// into a list that the command has finished already.
pub(super) fn cancel_early(queues: &mut Queues, slot: Slot<Item>, cx: &mut Context) {
    let item = queues.item_row(slot);
    let Channel { id, queue, .. } = queues.channel_row(item.channel);
    let cancelling = queues.queue_row(*queue).purges.iter().find(|purge| {
        let PurgePosition::AllItems { after, .. } = purge.at else { return false };
        let is_done = item.sequence > purge.until || after.is_some_and(|after| *id <= after);
        // A batch may end many deliveries while there are many long commands.
        if is_done || cx.work.is_spent() {
            return false;
        }
        let Divided { keys, rest } = divide(&purge.query, cx.version);
        let index = &queues.state(*queue).index;
        let compiled = index.compile(&keys);
        cx.work.spend(COMPILED * compiled.rows_per_test() + rest.rows_per_test());
        let value = |key: &str| value_for_command(queues, slot, key, cx);
        index.matches(item.channel.doc(), &compiled) && rest.matches(&value)
    });
    if let Some(reach) = cancelling.map(|purge| purge.reach.clone()) {
        note_canceller(queues, slot, reach.as_ref());
        stop_work(queues, slot);
    }
}

/// Divides the query of a purge into what an index can answer, and what must be tested. In the first version of the log,
/// queries could not look at fields.
pub(in crate::queue) fn divide(query: &Query, version: LogVersion) -> Divided {
    if version.has(Feature::FieldQueries) {
        query.divide()
    } else {
        Divided { keys: query.clone(), rest: Filter::all() }
    }
}
