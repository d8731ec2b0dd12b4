//! Changes some settings of a queue, and keeps the others.

use serde::{Deserialize, Serialize};
use willow_model::{Key, Revision};

use super::update_queue::configure;
use crate::{
    Context, Reply,
    ids::Selector,
    queue::Queues,
    types::{
        item::{FailureHandler, SomeItemOptions},
        queue::QueueConfig,
        task::QueueSettings,
    },
};

/// Changes some settings of a queue. Settings that are `None` keep the value that they have when the command is
/// applied. So two callers who change different settings do not undo each other's changes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PatchQueue {
    /// The queue.
    pub queue: Selector,
    /// See [`QueueConfig`]. The inner `None` means no limit.
    pub max_items: Option<Option<u64>>,
    /// See [`QueueConfig`].
    pub max_dead_letters: Option<u64>,
    /// See [`QueueConfig`].
    pub defaults: SomeItemOptions,
    /// If given, the queue must have this revision.
    pub if_match: Option<Revision>,
    /// See [`QueueConfig`].
    #[serde(rename = "+12 max_bytes")]
    pub max_bytes: Option<u64>,
    /// See [`QueueConfig`].
    #[serde(rename = "+14 keep_results_ms")]
    pub keep_results_ms: Option<u64>,
    /// See [`QueueConfig`].
    #[serde(rename = "+20 keep_records_ms")]
    pub keep_records_ms: Option<u64>,
    /// See [`QueueConfig`].
    #[serde(rename = "+20 max_record_bytes")]
    pub max_record_bytes: Option<u64>,
    /// See [`QueueConfig`].
    #[serde(rename = "+20 metric_keys")]
    pub metric_keys: Option<Vec<Key>>,
    /// See [`QueueConfig`].
    #[serde(rename = "+21 on_failure")]
    pub on_failure: Option<FailureHandler>,
}

declare! {
    PatchQueue as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: if it.keep_results_ms.or(it.keep_records_ms).or(it.max_record_bytes).is_some() { Growth::Frees } else { Growth::Neutral },
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Definition,
    if_match: Some(&mut it.if_match),
    journal: Some(Change::new(Action::Updated, Target::Queue(it.queue.clone()))),
}

impl PatchQueue {
    pub(in crate::queue) fn apply(&self, queues: &mut Queues, cx: &mut Context) -> Reply {
        let slot = queues.active_queue(&self.queue)?;
        configure(queues, slot, self.applied_to(&queues.queue_row(slot).config), self.if_match, cx)
    }

    pub(in crate::queue) fn applied_to(&self, config: &QueueConfig) -> QueueConfig {
        QueueConfig {
            max_items: self.max_items.unwrap_or(config.max_items),
            max_dead_letters: self.max_dead_letters.unwrap_or(config.max_dead_letters),
            defaults: config.defaults.with(&self.defaults),
            max_bytes: self.max_bytes,
            keep_results_ms: self.keep_results_ms,
            keep_records_ms: self.keep_records_ms,
            max_record_bytes: self.max_record_bytes,
            metric_keys: self.metric_keys.clone(),
            on_failure: self.on_failure.clone(),
        }
    }
}

impl QueueSettings {
    pub(in crate::queue) fn to_patch(&self, queue: Box<str>) -> PatchQueue {
        PatchQueue {
            queue: Selector::Name(queue),
            max_items: self.max_items,
            max_dead_letters: self.max_dead_letters,
            defaults: self.defaults,
            if_match: None,
            max_bytes: self.max_bytes,
            keep_results_ms: self.keep_results_ms,
            keep_records_ms: self.keep_records_ms,
            max_record_bytes: self.max_record_bytes,
            metric_keys: self.metric_keys.clone(),
            on_failure: self.on_failure.clone(),
        }
    }
}
