//! Limits of operations on apps, workers and failure handlers.

use willow_core::{
    apps::{
        ApplyDeclaration, DeleteApp, GetAppSource, GetApps, PlanDeclaration, RegisterWorker, ResetApp, UnregisterWorker,
    },
    limiter::Selector,
    queue::FailureHandler,
};
use willow_model::KeyValues;

use super::{Restrict, RestrictRead, Visibility, refused};
use crate::reply::Failure;

impl Visibility<'_> {
    /// Whether the caller could add the handler of an item with these key values itself.
    pub(super) fn check_handler(
        &self,
        queue: &Selector,
        failed: &KeyValues,
        handler: &FailureHandler,
    ) -> Result<(), Failure> {
        let queue = handler.queue.clone().map_or_else(|| queue.clone(), Selector::Name);
        self.in_queue(&queue, |visibility| handler.key_values(failed).map_or(Ok(()), |keys| visibility.check(&keys)))
    }

    /// Whether the caller may send the failures of a whole queue to this handler.
    pub(super) fn check_queue_handler(&self, handler: Option<&FailureHandler>) -> Result<(), Failure> {
        handler.and_then(|it| it.queue.clone()).map_or(Ok(()), |queue| self.whole_queue(&Selector::Name(queue)))
    }
}

impl Restrict for RegisterWorker {
    fn restrict(&mut self, visibility: &Visibility<'_>) -> Result<(), Failure> {
        self.tasks.iter().try_for_each(|(task, _)| visibility.in_queue(&Selector::Name(task.queue.clone()), |_| Ok(())))
    }
}

// The machine checks the `Rights` in the first two, and the identity of a worker.
free!(ApplyDeclaration, PlanDeclaration, UnregisterWorker);

/// Operations that can be about any queue.
macro_rules! with_whole_space {
    ($($operation:ty),+) => {
        $(impl Restrict for $operation {
            fn restrict(&mut self, _: &Visibility<'_>) -> Result<(), Failure> {
                Err(whole_space())
            }
        })+
    };
}

with_whole_space!(ResetApp, DeleteApp, GetApps, GetAppSource);

pub(crate) fn whole_space() -> Failure {
    refused("apps and workers can use any queue and any rule, and your permission is only for some")
}

impl RestrictRead for PlanDeclaration {}
impl RestrictRead for GetApps {}
impl RestrictRead for GetAppSource {}
