//! Settles positions of a source that are in doubt: says whether their items were added, and makes that answer final.
//!
//! This is a command, not a read, because an enqueue may still be on its way. Once the last position of the source has passed a
//! position, such an enqueue is refused. So the producer can send an item that was not added again, with a new position.

use serde::{Deserialize, Serialize};

use crate::{
    Context, Reply,
    ids::Selector,
    queue::{
        Error, Queues,
        state::{
            rows::QueueRow,
            sources::{last_position, receipts_mut},
        },
        validate,
    },
    table::{Slot, Table},
    types::{
        item::ItemSource,
        queue_outcome::{Outcome, Resolved, SourceStatus},
    },
};

/// Finds out which of these items a queue has added, and closes the positions of the others.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ResolveSources {
    /// The queue.
    pub queue: Selector,
    /// The sources of 1 to [`crate::limits::BATCH_ITEMS`] items.
    pub items: Vec<ItemSource>,
}

declare! {
    ResolveSources as it;
    since: Feature::SourceReceipts.since(),
    cost: ApplyCost::units(it.items.len()),
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Custom(None),
    if_match: None,
    journal: None,
}

impl ResolveSources {
    pub(in crate::queue) fn apply(self, queues: &mut Queues, cx: &Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        validate::batch("items", self.items.len())?;
        self.items.iter().try_for_each(|source| source.validate(cx))?;
        let answers = self.items.iter().map(|source| resolve_source(&mut queues.queues, queue, source)).collect();
        Ok(Outcome::SourcesResolved(answers).into())
    }
}

fn resolve_source(queue_rows: &mut Table<QueueRow>, queue: Slot<QueueRow>, source: &ItemSource) -> Resolved {
    let last = match last_position(&queue_rows[queue], &source.name) {
        Ok(last) => last.map_or(source.position, |last| last.max(source.position)),
        // A queue never forgets a source, so this one can never add an item.
        Err(error) => {
            debug_assert_eq!(error, Error::TooManySources);
            return Resolved { status: SourceStatus::NotAdded, last: source.position };
        }
    };
    let receipts = receipts_mut(queue_rows, queue, &source.name);
    receipts.is_exact = true;
    let status = receipts.status(source.position, source.id);
    queue_rows[queue].sources.insert(source.name.clone(), last);
    Resolved { status, last }
}
