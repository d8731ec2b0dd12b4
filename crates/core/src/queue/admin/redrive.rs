//! Moves dead letters back to their channels.

use serde::{Deserialize, Serialize};
use willow_model::{Id, Revision};
use willow_query::Query;

use super::{
    purge::start_dead_letters,
    purge_progress::Purged,
    return_dead_letter::{is_outdated, is_queue_full, return_dead_letter},
};
use crate::{
    Context, Feature, Reply,
    ids::Selector,
    limiter::Limiter,
    queue::{
        Error, Queues,
        state::{
            byte_limit::check_bytes,
            dependencies::ended::check_dependencies_of_dead_letter,
            rows::{PurgePosition, QueueRow, RedrivePass},
        },
        validate,
    },
    table::Slot,
    types::{
        item::Data,
        payload::is_payload,
        queue_outcome::{Outcome, Redriven},
    },
};

/// Moves dead letters back to their channels, oldest first, but after their dependencies. Their attempts are reset. Those with a
/// dependency that has not succeeded and will not run stay. If no others match, the command is refused.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Redrive {
    /// The queue.
    pub queue: Selector,
    /// Selects dead letters. `None` means all.
    pub query: Option<Query>,
    /// At most this many. Before [`Feature::Records`], this is up to [`crate::limits::ROWS_PER_STEP`].
    pub max_items: u32,
    /// Only this one, with other data.
    #[serde(rename = "+5 corrected")]
    pub corrected: Option<Box<Corrected>>,
    /// Whether they no longer wait for dependencies that have failed, and do not come back with them.
    #[serde(rename = "+9 ignores_failures")]
    pub ignores_failures: bool,
    /// The id under which its progress can be read.
    #[serde(rename = "+20 operation")]
    pub operation: Option<Id>,
}

declare! {
    Redrive as it;
    since: since_item_query(it.query.as_ref()),
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: match &it.corrected {
        Some(corrected) if is_payload(&corrected.data) => Payloads::Items,
        _ => Payloads::None,
    },
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: match &it.corrected {
        Some(corrected) => RouteBy::Id(corrected.item),
        None => RouteBy::Query(it.query.as_ref(), Outcome::add_redriven),
    },
    if_match: None,
    journal: Some(Change::of_query(Action::DeadLettersRedriven, &it.queue, it.query.as_ref()).of_operation(it.operation)),
}

impl Redrive {
    /// Redrives up to so many dead letters that match.
    #[must_use]
    pub const fn new(queue: Selector, query: Option<Query>, max_items: u32) -> Self {
        Self { queue, query, max_items, corrected: None, ignores_failures: false, operation: None }
    }

    /// Moves dead letters back, oldest first, as if they were enqueued now. Resets their attempts and age, and an
    /// expiry that has passed. If the channel has a newer item, an updatable one is dropped instead.
    pub(in crate::queue) fn apply(&self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        if let Some(corrected) = &self.corrected {
            redrive_corrected(queues, queue, corrected, limiter, cx)?;
            return Ok(Outcome::Redriven(Redriven { items: 1, more: false, blocked: 0 }).into());
        }
        let Self { max_items: left, ignores_failures, .. } = *self;
        let pass = RedrivePass::default();
        let at = PurgePosition::DeadLetters { after: Revision(0), left, redrive: true, ignores_failures, pass };
        let Purged { items, more, blocked, .. } =
            start_dead_letters(queues, queue, self.query.clone(), (at, self.operation), limiter, cx)?;
        if let Some(blocked) = blocked.filter(|_| items == 0 && !more) {
            check_dependencies_of_dead_letter(queues, blocked.first, cx)?;
        }
        let redriven = if cx.has(Feature::OrderedRedrives) {
            // Before the last pass has ended, a skipped dead letter may only be waiting for its turn.
            Redriven { items, more, blocked: blocked.filter(|_| !more).map_or(0, |blocked| blocked.count) }
        } else {
            // A dependency that has died later than its dependent has come back later, too.
            Redriven { items, more: more || blocked.is_some(), blocked: 0 }
        };
        Ok(Outcome::Redriven(redriven).into())
    }
}

/// Other data for a dead letter.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Corrected {
    /// The dead letter.
    pub item: Id,
    /// Its new data.
    pub data: Data,
    /// The content type of the data.
    pub content_type: Box<str>,
}

fn redrive_corrected(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    Corrected { item, data, content_type }: &Corrected,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Result<(), Error> {
    validate::data(data, content_type)?;
    let slot = queues.dead_letters.slot(item).filter(|slot| queues.dead_letter(*slot).queue == queue);
    let slot = slot.ok_or(Error::NoSuchItem)?;
    if let Some(max_items) =
        queues.queue_row(queue).config.max_items.filter(|_| is_queue_full(queues.queue_row(queue), queues.state(queue)))
    {
        return Err(Error::QueueFull { max_items });
    }
    check_dependencies_of_dead_letter(queues, slot, cx)?;
    let letter = queues.dead_letter(slot);
    check_bytes(queues, queue, data.len() as u64, letter.item.data_bytes())?;
    if is_outdated(queues, letter, cx) {
        return Err(validate::out_of_bounds("item", "one without newer data in its channel"));
    }
    let added_by = queues.extras.get(*item).added_by;
    if let Some(mut letter) = queues.remove_dead_letter(slot) {
        letter.item.revision = cx.next_revision();
        // The checkpoint is for the old data.
        letter.item.forget_attempts();
        if cx.has(Feature::CurrentJobs) {
            letter.item.notes_mut().is_revised = true;
        }
        (letter.item.data, letter.item.payload) = cx.store(data.clone());
        letter.item.content_type = content_type.clone().into();
        return_dead_letter(queues, letter, added_by, false, limiter, cx);
    }
    Ok(())
}
