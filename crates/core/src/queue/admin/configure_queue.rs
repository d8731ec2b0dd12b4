//! Creates or changes a queue, also with the settings that the older commands do not have.

use serde::{Deserialize, Serialize};

use crate::{
    Context, Reply,
    declaration::Declaration,
    limits,
    queue::{Command, CreateQueue, PatchQueue, QueueSettings, Queues, UpdateQueue, validate},
};

/// Creates or changes a queue, and sets the most bytes of its history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ConfigureQueue {
    /// What else to do.
    pub change: QueueChange,
    /// Up to [`limits::HISTORY_BYTES_OF_QUEUE`]. With 0, the queue has no history, and does not count what it does.
    pub history_bytes: u64,
}

declare! {
    ConfigureQueue as it;
    since: Feature::WorkerCommands.since(),
    cost: ApplyCost::ONE,
    new_keys: match &it.change {
        QueueChange::Create(create) => &create.key_values,
        QueueChange::Update(_) | QueueChange::Patch(_) => &None,
    },
    growth: it.change.declaration().growth(),
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: it.change.declaration().queue(),
    route: RouteBy::Definition,
    if_match: match &mut it.change {
        QueueChange::Create(_) => None,
        QueueChange::Update(update) => Some(&mut update.if_match),
        QueueChange::Patch(patch) => Some(&mut patch.if_match),
    },
    journal: it.change.declaration().journal(),
}

/// Creates or changes a queue. These commands do not change its history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum QueueChange {
    /// Adds a queue.
    Create(CreateQueue),
    /// Replaces its other settings.
    Update(UpdateQueue),
    /// Changes some of its other settings.
    Patch(PatchQueue),
}

impl QueueChange {
    fn declaration(&self) -> &dyn Declaration {
        match self {
            Self::Create(create) => create,
            Self::Update(update) => update,
            Self::Patch(patch) => patch,
        }
    }
}

impl ConfigureQueue {
    pub(in crate::queue) fn apply(self, queues: &mut Queues, cx: &mut Context) -> Reply {
        let (queue, history_bytes) = (self.queue(), self.history_bytes);
        validate::range("history_bytes", history_bytes, 0, limits::HISTORY_BYTES_OF_QUEUE)?;
        let reply = match self.change {
            QueueChange::Create(create) => create.apply(queues, cx),
            QueueChange::Update(update) => update.apply(queues, cx),
            QueueChange::Patch(patch) => patch.apply(queues, cx),
        }?;
        if let Some(slot) = queue.and_then(|queue| queues.queues.slot(&queue)) {
            queues.set_history_bytes(slot, history_bytes, cx);
        }
        Ok(reply)
    }
}

impl QueueSettings {
    /// The command that gives these settings to the queue with this name.
    pub(crate) fn to_command(&self, queue: Box<str>) -> Command {
        let patch = self.to_patch(queue);
        match self.history_bytes {
            Some(history_bytes) => {
                Command::ConfigureQueue(ConfigureQueue { change: QueueChange::Patch(patch), history_bytes })
            }
            None => Command::PatchQueue(patch),
        }
    }
}
