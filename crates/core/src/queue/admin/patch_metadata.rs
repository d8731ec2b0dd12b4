//! Changes the metadata and the taints of a channel.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use willow_model::{Id, Key, KeyValues, Origin, Revision, Value};

use crate::{
    Context, Reply,
    ids::Selector,
    limiter::Limiter,
    limits,
    queue::{
        Error, Queues,
        reads::view::channel_view,
        state::{
            channel::index_metadata,
            rows::{BlockedBy, Channel, Meta},
        },
        validate,
    },
    table::Slot,
    types::{queue::Taint, queue_outcome::Outcome},
};

pub use willow_model::words::TaintEffect;

/// Changes the metadata and taints of a channel that exists. See also [`crate::queue::PrepareChannel`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PatchMetadata {
    /// The queue.
    pub queue: Selector,
    /// The id of the channel.
    pub channel: Id,
    /// `None` removes the key.
    pub set: Vec<(Key, Option<Value>)>,
    /// If given, replaces all taints.
    pub taints: Option<Vec<Taint>>,
    /// If given, the channel must have this revision.
    pub if_match: Option<Revision>,
    /// See [`crate::queue::TaintChannels::only_removes`].
    #[serde(rename = "+23 only_removes")]
    pub only_removes: Option<Vec<Box<str>>>,
}

declare! {
    PatchMetadata as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Grows,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Id(it.channel),
    if_match: Some(&mut it.if_match),
    journal: Some(Change::new(Action::Updated, Target::Channel(it.queue.clone(), it.channel))),
}

impl PatchMetadata {
    pub(in crate::queue) fn apply(self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        let slot = queues.channels.slot(&self.channel).filter(|slot| queues.channel_row(*slot).queue == queue);
        let slot = slot.ok_or(Error::NoSuchChannel)?;
        let channel = queues.channel_row(slot);
        if self.if_match.is_some_and(|revision| revision != channel.revision) {
            return Err(Error::RevisionMismatch { current: channel.revision }.into());
        }
        let mut pairs = channel.meta.as_ref().map_or_else(BTreeMap::new, |meta| meta.pairs.clone());
        for (key, value) in self.set {
            match value {
                Some(value) => {
                    check_pair(&key, &value)?;
                    pairs.insert(key, value);
                }
                None => {
                    pairs.remove(&key);
                }
            }
        }
        let taints = match (self.taints, self.only_removes) {
            (new, Some(removed)) => check_taints(merge_taints(channel.taints(), new.unwrap_or_default(), &removed)?)?,
            (Some(taints), None) => check_taints(taints)?,
            (None, None) => channel.taints().to_vec(),
        };
        if pairs.len() > limits::METADATA_PAIRS {
            return Err(Error::TooMuchMetadata.into());
        }
        let meta = Meta { pairs, taints };
        let revision = cx.next_revision();
        queues.channel_mut(slot).revision = revision;
        set_metadata(queues, slot, Some(meta), limiter);
        let view = channel_view(queues.channel_row(slot), &queues.items, cx.now_ms);
        queues.update_channel(slot, limiter, cx);
        let view = queues.channels.slot(&self.channel).map(|_| view);
        Ok(Outcome::Channel(view).into())
    }
}

/// Replaces the metadata of a channel and takes it out of its pool. The caller then calls
/// [`Queues::update_channel`]. A pause that blocks the channel may not match it any more, so it is tried again.
pub(in crate::queue) fn set_metadata(
    queues: &mut Queues,
    slot: Slot<Channel>,
    meta: Option<Meta>,
    limiter: &mut Limiter,
) {
    queues.leave_pool(slot, limiter);
    let before = queues.channel_row(slot).meta.as_ref().map_or_else(BTreeMap::new, |meta| meta.pairs.clone());
    let empty = BTreeMap::new();
    let after = meta.as_ref().map_or(&empty, |meta| &meta.pairs);
    for key in before.keys().filter(|key| !after.contains_key(*key)) {
        index_metadata(&queues.channels, &mut queues.queue_states, slot, key, None);
    }
    for (key, value) in after.iter().filter(|(key, value)| before.get(*key) != Some(value)) {
        index_metadata(&queues.channels, &mut queues.queue_states, slot, key, Some(value));
    }
    let channel = queues.channel_mut(slot);
    if matches!(channel.blocked_by, Some(BlockedBy::Pause(_))) {
        channel.blocked_by = None;
    }
    channel.meta = meta.filter(|meta| !meta.pairs.is_empty() || !meta.taints.is_empty()).map(Box::new);
}

fn check_pair(key: &Key, value: &Value) -> Result<(), Error> {
    let checked = KeyValues::collect(Origin::Metadata, [(key.as_str(), value.clone())]);
    checked.map(|_| ()).map_err(|error| validate::out_of_bounds("metadata", error.to_string()))
}

pub(in crate::queue) fn check_taints(mut taints: Vec<Taint>) -> Result<Vec<Taint>, Error> {
    if taints.len() > limits::TAINTS {
        return Err(Error::TooMuchMetadata);
    }
    for taint in &taints {
        validate::range("taints.key", taint.key.len() as u64, 1, limits::LABEL_BYTES as u64)?;
        validate::label("taints.value", Some(&taint.value))?;
    }
    taints.sort_unstable();
    taints.dedup();
    Ok(taints)
}

/// The new taints, and those old ones whose keys are neither new nor removed.
pub(in crate::queue) fn merge_taints(
    old: &[Taint],
    new: Vec<Taint>,
    removed: &[Box<str>],
) -> Result<Vec<Taint>, Error> {
    validate::length("remove", removed.len(), limits::TAINTS)?;
    if let Some(key) = removed.iter().find(|key| old.iter().all(|old| old.key != **key)) {
        return Err(validate::out_of_bounds("remove", format!("the key of a taint that is set, which {key:?} is not")));
    }
    let kept = old.iter().filter(|old| !removed.contains(&old.key) && new.iter().all(|new| new.key != old.key));
    Ok([kept.cloned().collect(), new].concat())
}
