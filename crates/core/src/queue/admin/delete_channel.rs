//! Deletes a channel: its metadata at once, its items in steps.

use serde::{Deserialize, Serialize};
use willow_model::Id;
use willow_query::Query;

use super::{
    patch_metadata::set_metadata,
    purge::{check_purges, purge_items},
};
use crate::{
    Context, Feature, Reply,
    access::Reach,
    ids::Selector,
    limiter::Limiter,
    queue::{
        Error, Queues,
        state::rows::{PurgePosition, PurgedList},
    },
};

/// Removes the metadata and all items. The work on those in flight is cancelled: see [`super::cancel`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeleteChannel {
    /// The queue.
    pub queue: Selector,
    /// The id of the channel.
    pub channel: Id,
    /// See [`super::cancel::CancelItem::within`].
    #[serde(rename = "+23 within")]
    pub within: Option<Reach>,
}

declare! {
    DeleteChannel as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Frees,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Id(it.channel),
    if_match: None,
    journal: Some(Change::new(Action::Deleted, Target::Channel(it.queue.clone(), it.channel))),
}

impl DeleteChannel {
    pub(in crate::queue) fn apply(&self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        let slot = queues.channels.slot(&self.channel).filter(|slot| queues.channel_row(*slot).queue == queue);
        let slot = slot.ok_or(Error::NoSuchChannel)?;
        let query = Query { ids: Some(vec![self.channel]), ..Query::default() };
        check_purges(queues.queue_row(queue))?;
        set_metadata(queues, slot, None, limiter);
        let revision = cx.next_revision();
        queues.channel_mut(slot).revision = revision;
        queues.update_channel(slot, limiter, cx);
        let (after, within) = (None, (PurgedList::Delayed, None));
        let at = if !cx.has(Feature::FieldQueries) {
            PurgePosition::Items { after, within }
        } else {
            PurgePosition::AllItems { after, within }
        };
        purge_items(queues, queue, query, (at, None, self.within.clone()), limiter, cx)
    }
}
