//! Creates a queue.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use willow_model::KeyValues;

use crate::queue::{Error, ItemOptions, Outcome, QueueView, Queues, queue_id, state::rows::QueueRow, validate};
use crate::{Context, Reply, limits};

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

/// Settings of a queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct QueueConfig {
    /// Most items in the queue (waiting, delayed and in flight). `None` means no limit.
    pub max_items: Option<u64>,
    /// Most dead letters. Beyond that, the identity that has added the most loses its oldest.
    pub max_dead_letters: u64,
    /// Options of items that do not set them.
    pub defaults: ItemOptions,
}

operation!(Queue: CreateQueue -> QueueView, Outcome::Queue(queue) => queue);

impl Queues {
    pub(in crate::queue) fn create_queue(&mut self, command: CreateQueue, cx: &mut Context) -> Reply {
        let CreateQueue { name, key_values, config } = command;
        willow_model::check_name(&name).map_err(|error| validate::out_of_bounds("name", error.to_string()))?;
        validate::config(&config, cx.version)?;
        let id = queue_id(&name);
        if let Some(slot) = self.queues.slot(&id) {
            let deleting = self.queue_row(slot).deleting;
            return Err(
                if deleting { Error::QueueDeleting } else { Error::AlreadyExists { existing: id, name } }.into()
            );
        }
        if self.queues.len() >= limits::QUEUES {
            return Err(Error::TooManyQueues.into());
        }
        let revision = cx.next_revision();
        let slot = self.queues.insert(QueueRow {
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
            buckets_with_room: vec![],
            sweep: None,
            has_job: false,
            sources: BTreeMap::new(),
            receipts: BTreeMap::new(),
        });
        self.link_queue(slot, cx);
        Ok(Outcome::Queue(self.queue_view(slot)).into())
    }
}
