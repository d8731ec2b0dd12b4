//! Creates a queue.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use willow_model::KeyValues;

use crate::{
    Context, Feature, Reply,
    ids::queue_id,
    limits,
    queue::{Error, Queues, reads::view::queue_view, state::rows::QueueRow, validate},
    types::{queue::QueueConfig, queue_outcome::Outcome},
};

/// Creates a queue. Its id is derived from its name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreateQueue {
    /// The name. It must be unique among queues.
    pub name: Box<str>,
    /// Labels for queries; optional.
    pub key_values: Option<KeyValues>,
    /// The settings.
    pub config: QueueConfig,
}

declare! {
    CreateQueue as it;
    since: LogVersion::FIRST,
    cost: ApplyCost::ONE,
    new_keys: &it.key_values,
    growth: Growth::Grows,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(queue_id(&it.name)),
    route: RouteBy::Definition,
    if_match: None,
    journal: Some(Change::new(Action::Created, Target::Queue(Selector::Name(it.name.clone())))),
}

impl CreateQueue {
    pub(in crate::queue) fn apply(self, queues: &mut Queues, cx: &mut Context) -> Reply {
        let Self { name, key_values, mut config } = self;
        config.defaults.max_runtime_ms.take_if(|ms| *ms == 0);
        config.max_record_bytes.take_if(|bytes| *bytes == 0);
        config.on_failure.take_if(|handler| handler.is_none());
        if cx.has(Feature::KeptResults) {
            config.keep_results_ms.get_or_insert(limits::KEEP_RESULTS_DEFAULT_MS);
        }
        willow_model::check_name(&name).map_err(|error| validate::out_of_bounds("name", error.to_string()))?;
        validate::config(&config, cx.version)?;
        queues.check_handler(&name, config.on_failure.as_ref())?;
        let id = queue_id(&name);
        if let Some(slot) = queues.queues.slot(&id) {
            let deleting = queues.queue_row(slot).deleting;
            return Err(
                if deleting { Error::QueueDeleting } else { Error::AlreadyExists { existing: id, name } }.into()
            );
        }
        if queues.queues.len() >= limits::QUEUES {
            return Err(Error::TooManyQueues.into());
        }
        let revision = cx.next_revision();
        let slot = queues.queues.insert(QueueRow {
            oversized_recheck: None,
            id,
            name,
            key_values,
            config,
            revision,
            created: revision,
            deleting: false,
            moved_to: None,
            pauses: vec![],
            purges: vec![],
            buckets_with_capacity: vec![],
            sweep: None,
            has_job: false,
            sources: BTreeMap::new(),
            receipts: BTreeMap::new(),
            finished_check_ms: None,
            evicted_results: 0,
            operations: Vec::new(),
            imported_operations: Vec::new(),
            declared: None,
            recount_from: None,
            runs_of_removed_schedules: Default::default(),
        });
        queues.link_queue(slot, cx);
        Ok(Outcome::Queue(Box::new(queue_view(queues, slot))).into())
    }
}
