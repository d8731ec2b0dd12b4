//! The options for a failure handler.

use willow_api::item::FailureHandler;

/// The failure handler of an item, or of all items of a queue that have none.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct OnFailure {
    /// Failure handler: when an item is dead-lettered, enqueue a copy with this value for the key `task`
    #[arg(long, value_name = "TASK")]
    on_failure_task: Option<String>,
    /// Failure handler: when an item is dead-lettered, enqueue a copy in this queue [default: the item's own]
    #[arg(long, value_name = "QUEUE")]
    on_failure_queue: Option<String>,
}

impl OnFailure {
    pub(crate) fn handler(&self) -> Option<FailureHandler> {
        let (task, queue) = (self.on_failure_task.clone(), self.on_failure_queue.clone());
        (task.is_some() || queue.is_some()).then_some(FailureHandler { task, queue })
    }
}
