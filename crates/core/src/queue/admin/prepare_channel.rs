//! Prepares a channel before its first item is there. So no item of it is delivered before its taints are set.

use serde::{Deserialize, Serialize};
use willow_model::{Id, Key, KeyValues, Kind, Value};

use crate::{
    Context, Reply,
    ids::Selector,
    limiter::Limiter,
    queue::{PatchMetadata, Queues, validate},
    types::queue::Taint,
};

/// Changes the metadata and taints of a channel, which is created if it does not exist.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PrepareChannel {
    /// The queue.
    pub queue: Selector,
    /// The key values of the channel.
    pub key_values: KeyValues,
    /// `None` removes the key.
    pub set: Vec<(Key, Option<Value>)>,
    /// If given, replaces all taints.
    pub taints: Option<Vec<Taint>>,
    /// See [`crate::queue::TaintChannels::only_removes`].
    #[serde(rename = "+23 only_removes")]
    pub only_removes: Option<Vec<Box<str>>>,
}

declare! {
    PrepareChannel as it;
    since: Feature::WorkerCommands.since(),
    cost: ApplyCost::ONE,
    new_keys: [&it.key_values],
    growth: Growth::Grows,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Resource(("channel", &it.key_values)),
    if_match: None,
    journal: Some(Change::new(Action::Updated, Target::ChannelWith(it.queue.clone(), it.key_values.clone()))),
}

impl PrepareChannel {
    pub(in crate::queue) fn apply(self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        let Self { queue: selector, key_values, set, taints, only_removes } = self;
        validate::key_values(&key_values)?;
        let id = Id::derive(Kind::Channel, Some(queues.queue_row(queue).id), key_values.as_bytes());
        let slot = match queues.channels.slot(&id) {
            Some(slot) => slot,
            None => queues.create_channel(queue, id, key_values, cx),
        };
        let patch = PatchMetadata { queue: selector, channel: id, set, taints, if_match: None, only_removes };
        let reply = patch.apply(queues, limiter, cx);
        if reply.is_err() {
            // A new channel goes again, because it has nothing.
            queues.update_channel(slot, limiter, cx);
        }
        reply
    }
}
