//! Replaces a queue's settings.

use serde::{Deserialize, Serialize};
use willow_model::Revision;

use crate::{
    Context, Reply,
    ids::Selector,
    queue::{Error, Queues, reads::view::queue_view, state::rows::QueueRow, validate},
    table::Slot,
    types::{
        queue::{NO_MAX_BYTES, QueueConfig},
        queue_outcome::Outcome,
    },
};

/// Replaces all settings of a queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UpdateQueue {
    /// The queue.
    pub queue: Selector,
    /// The new settings.
    pub config: QueueConfig,
    /// If given, the queue must have this revision.
    pub if_match: Option<Revision>,
}

declare! {
    UpdateQueue as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Definition,
    if_match: Some(&mut it.if_match),
    journal: Some(Change::new(Action::Updated, Target::Queue(it.queue.clone()))),
}

impl UpdateQueue {
    pub(in crate::queue) fn apply(self, queues: &mut Queues, cx: &mut Context) -> Reply {
        let slot = queues.active_queue(&self.queue)?;
        configure(queues, slot, self.config, self.if_match, cx)
    }
}

/// Changes the settings for new items. Existing items keep theirs.
pub(super) fn configure(
    queues: &mut Queues,
    slot: Slot<QueueRow>,
    config: QueueConfig,
    if_match: Option<Revision>,
    cx: &mut Context,
) -> Reply {
    validate::config(&config, cx.version)?;
    queues.check_handler(&queues.queue_row(slot).name, config.on_failure.as_ref())?;
    check_revision(queues.queue_row(slot), if_match)?;
    if config.metric_keys.is_some() && !config.metric_keys().eq(queues.queue_row(slot).config.metric_keys()) {
        queues.meters.forget_all(slot);
    }
    let revision = cx.next_revision();
    let row = queues.queue_mut(slot);
    let max_bytes = config.max_bytes.or(row.config.max_bytes).filter(|max| *max != NO_MAX_BYTES);
    let keep_results_ms = config.keep_results_ms.or(row.config.keep_results_ms);
    let max_runtime_ms = config.defaults.max_runtime_ms.or(row.config.defaults.max_runtime_ms).filter(|ms| *ms > 0);
    let keep_records_ms = config.keep_records_ms.or(row.config.keep_records_ms);
    let max_record_bytes = config.max_record_bytes.or(row.config.max_record_bytes).filter(|bytes| *bytes > 0);
    let metric_keys = config.metric_keys.or_else(|| row.config.metric_keys.take());
    let on_failure = config.on_failure.or_else(|| row.config.on_failure.take()).filter(|handler| !handler.is_none());
    row.config = QueueConfig {
        max_bytes,
        keep_results_ms,
        keep_records_ms,
        max_record_bytes,
        metric_keys,
        on_failure,
        ..config
    };
    row.config.defaults.max_runtime_ms = max_runtime_ms;
    row.revision = revision;
    queues.trim_dead_letters(slot, cx);
    queues.trim_finished(slot, cx);
    queues.trim_records(slot, cx);
    Ok(Outcome::Queue(Box::new(queue_view(queues, slot))).into())
}

pub(super) fn check_revision(row: &QueueRow, if_match: Option<Revision>) -> Result<(), Error> {
    let current = row.revision;
    match if_match {
        Some(revision) if revision != current => Err(Error::RevisionMismatch { current }),
        _ => Ok(()),
    }
}
