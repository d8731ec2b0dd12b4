//! Reads the journal of a space.

use serde::{Deserialize, Serialize};

use super::{Entry, Journal, Kind};
use crate::{
    answer::{Answer, Answered, Lookup, Step},
    ids::Selector,
    queue::Queues,
};

/// Reads entries of the journal, the newest first. The journal is so small that this takes only one step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryJournal {
    /// Only changes of this kind of resource, and of what belongs to it: the changes of rules include those of overrides.
    pub kind: Option<Kind>,
    /// Only changes of this resource, and of what belongs to it. It may be deleted by now.
    pub thing: Option<Selector>,
    /// Only changes in this queue.
    pub queue: Option<Selector>,
    /// Only entries with smaller numbers.
    pub before: Option<u64>,
    /// At most this many.
    pub limit: u32,
}

declare_read! {
    QueryJournal as it;
    since: LogVersion::FIRST,
    queue: it.queue.as_ref().map(id_of),
    with_isolated: false,
    route: ReadRoute::Custom,
}

impl Answer for QueryJournal {
    type Input<'a> = (&'a Journal, &'a Queues);
    type Reply = Vec<Entry>;
    type Progress = ();

    fn answer(&self, (): &mut (), (journal, queues): Self::Input<'_>, _: Lookup<'_>) -> Answered<Vec<Entry>> {
        if let Some(queue) = &self.queue {
            queues.check_is_here(queue)?;
        }
        let [things, queues] = [&self.thing, &self.queue].map(|of| of.as_ref().map(|of| journal.ids_of(of)));
        let is_of_kind =
            |entry: &&Entry| self.kind.is_none_or(|kind| [entry.kind, entry.kind.parent()].contains(&kind));
        let is_of_thing = |entry: &&Entry| {
            let ids = [entry.thing.id, entry.thing.parent.as_ref().map(|(id, _)| *id)];
            things.as_ref().is_none_or(|things| ids.iter().flatten().any(|id| things.contains(id)))
        };
        let is_in_queue = |entry: &&Entry| {
            queues.as_ref().is_none_or(|queues| entry.queue().is_some_and(|queue| queues.contains(&queue)))
        };
        let entries = journal.before(self.before).filter(is_of_kind).filter(is_of_thing).filter(is_in_queue);
        Ok(Step::Done(entries.take(self.limit as usize).cloned().collect()))
    }
}
