//! Limits of operations on apps, workers and failure handlers.

use willow_core::{
    access::Scope,
    apps::{
        AppDeclaration, ApplyDeclaration, DeleteApp, GetAppSource, GetApps, PlanDeclaration, RegisterWorker, ResetApp,
        Rights, UnregisterWorker,
    },
    limiter::Selector,
    queue::{FailureHandler, TASK_KEY},
};
use willow_model::{KeyValues, Origin, Value, reserved::QUEUE_NAME};

use super::{Restrict, RestrictRead, Visibility, refused};
use crate::reply::Failure;

/// What a caller with these scopes of `queues.manage` and `limits.manage` may do with a declaration.
pub(crate) fn rights(declaration: &AppDeclaration, queues: &Scope, limits: &Scope) -> Rights {
    if queues.is_all() && limits.is_all() {
        return Rights::All;
    }
    let may_limit = |task: &willow_core::apps::DeclaredTask| {
        task.limits.iter().all(|limit| {
            let per = limit.per.iter().filter(|key| limit.name.is_some() || key.as_str() != TASK_KEY);
            let own = limit.name.is_none().then(|| (TASK_KEY, Value::from(&*task.name.task)));
            // A grant cannot name the queue of a rule, so it covers a shared limit in all queues or in none.
            let pairs = per.map(|key| (key.as_str(), Value::Any)).chain(own).chain([(QUEUE_NAME, Value::Any)]);
            KeyValues::collect(Origin::Pattern, pairs).is_ok_and(|pattern| limits.contains(&pattern))
        })
    };
    let may_manage = !queues.is_nothing()
        && declaration.queue_names().all(|name| queues.of_queue(&Selector::Name(name.clone())).is_all())
        && declaration.rules.iter().all(|rule| limits.contains(&rule.key_values))
        && declaration.tasks.iter().all(may_limit);
    if may_manage { Rights::Declared } else { Rights::None }
}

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
