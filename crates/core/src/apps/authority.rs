//! What the sender of a declaration may do. Each part and each step needs the grant of its direct call.

use serde::{Deserialize, Serialize};
use willow_model::Value;

use super::{
    declaration::{AppDeclaration, DeclaredSchedule, DeclaredTask},
    desired::{pattern, tasks_in_force},
    plan::{Plan, Step, World},
    state::App,
};
use crate::{
    access::Reach,
    ids::Selector,
    limiter,
    queue::{self, Other, QueueChange},
};

/// What the sender of a declaration may manage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rights {
    /// A worker that was told to change nothing.
    Waived,
    /// Less than it declares. Only before [`crate::Feature::DeclarationGrants`].
    None,
    /// What it declares, but not the whole space. Likewise.
    Declared,
    /// All queues and rules.
    All,
    /// What its grants cover.
    Limited(Box<Authority>),
}

/// The grants of a caller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    /// Those with `queues.manage`.
    pub queues: Reach,
    /// Those with `limits.manage`.
    pub limits: Reach,
    /// Those with `items.take`.
    pub takes: Reach,
    /// Whether it was told to change nothing.
    pub is_waived: bool,
}

impl Rights {
    pub(super) fn authority(&self) -> Option<&Authority> {
        if let Self::Limited(authority) = self { Some(authority) } else { None }
    }

    pub(super) fn is_waived(&self) -> bool {
        *self == Self::Waived || self.authority().is_some_and(|it| it.is_waived)
    }

    /// The same for a log before [`crate::Feature::DeclarationGrants`].
    #[must_use]
    pub fn without_grants(&self, declaration: &AppDeclaration) -> Self {
        match self.authority() {
            None => self.clone(),
            Some(authority) if authority.is_waived => Self::Waived,
            Some(authority) if authority.may_declare(declaration) => Self::Declared,
            Some(_) => Self::None,
        }
    }
}

impl Authority {
    pub(super) fn may_declare(&self, declaration: &AppDeclaration) -> bool {
        // A new part of a declaration does not compile without a decision here.
        let AppDeclaration {
            tasks,
            rules,
            schedules,
            queues: _,
            app: _,
            version: _,
            pool: _,
            digest: _,
            source: _,
            new_queue: _,
        } = declaration;
        !self.queues.is_nothing()
            && declaration.queue_names().all(|name| self.queues.has_whole(name))
            && rules.iter().all(|rule| self.limits.contains(None, &rule.key_values))
            && tasks.iter().all(|task| self.may_limit(task))
            && schedules.iter().all(|schedule| self.may_schedule(schedule))
    }

    /// A grant cannot name the queue of a rule, so it covers a limit in all queues or in none.
    fn may_limit(&self, task: &DeclaredTask) -> bool {
        task.limits.iter().all(|limit| {
            let own = limit.name.is_none().then_some(&*task.name.task);
            pattern(Value::Any, own, limit).is_some_and(|pattern| self.limits.contains(None, &pattern))
        })
    }

    fn may_schedule(&self, schedule: &DeclaredSchedule) -> bool {
        let DeclaredSchedule { queue, item, .. } = schedule;
        let may_add = |handler: &queue::FailureHandler| {
            let queue = handler.queue.as_ref().unwrap_or(queue);
            handler.key_values(&item.key_values).is_none_or(|keys| self.queues.contains(Some(queue), &keys))
        };
        let may_await = |other: &Other| match other {
            Other::Item(_) => self.queues.is_all(),
            Other::ItemIn(queue, _) => self.queues.has_whole(queue),
            Other::ChannelIn(queue, keys) => self.queues.contains(Some(queue), keys),
            Other::Channel(_) | Other::Group(_) => true,
        };
        item.handlers().all(may_add) && item.dependencies().iter().all(may_await)
    }

    /// Whether it may send a declaration, and may manage everything that this can replace, now or after a rollout.
    pub(super) fn may_manage(&self, declaration: &AppDeclaration, app: &App) -> bool {
        !self.is_waived && self.may_declare(declaration) && app.in_force().all(|(_, old)| self.may_declare(old))
    }

    /// Whether it could send the steps for this app itself.
    pub(super) fn may_execute(&self, plan: &Plan, app: &App, world: World<'_>) -> bool {
        let mut names = tasks_in_force(app).into_keys().flat_map(|at| &app.lineages[at].names);
        names.all(|name| self.queues.has_whole(&name.queue))
            && plan.steps.iter().filter(|(of, ..)| *of == app.name).all(|(.., step)| self.may_send(step, world))
    }

    /// A kind of step that is not listed here is refused.
    fn may_send(&self, step: &Step, world: World<'_>) -> bool {
        use {limiter::Command as L, queue::Command as Q};
        let has_queue = |queue: &Selector| matches!(queue, Selector::Name(name) if self.queues.has_whole(name));
        let has_rule =
            |rule: &Selector| world.limiter.live_rule(rule).is_none_or(|it| self.limits.contains(None, &it.key_values));
        match step {
            Step::Queue(Q::CreateQueue(it)) => self.queues.has_whole(&it.name),
            Step::Queue(Q::DeclareQueue(it)) => has_queue(&it.queue),
            Step::Queue(Q::PatchQueue(it)) => has_queue(&it.queue),
            Step::Queue(Q::ConfigureQueue(it)) => matches!(&it.change, QueueChange::Patch(it) if has_queue(&it.queue)),
            Step::Limit(L::CreateRule(it)) => self.limits.contains(None, &it.key_values),
            Step::Limit(L::UpdateRule(it)) => has_rule(&it.rule),
            Step::Limit(L::DeleteRule(it)) => has_rule(&it.rule),
            Step::Limit(L::RetireRule(it)) => has_rule(&Selector::Id(it.rule)),
            Step::Settings { queue, .. } => self.queues.has_whole(queue),
            Step::Barrier | Step::Replan => true,
            Step::Queue(_) | Step::Limit(_) => false,
        }
    }

    /// Whether it may take all jobs of a declaration and of its app. Only then does its presence decide which version is in force.
    pub(super) fn may_run_all(&self, declaration: &AppDeclaration, app: &App) -> bool {
        let may_run = |it: &AppDeclaration| {
            !it.tasks.is_empty() && it.tasks.iter().all(|task| self.takes.has_whole(&task.name.queue))
        };
        self.takes.is_all() || may_run(declaration) && app.in_force().all(|(_, it)| may_run(it))
    }

    pub(super) fn may_join(&self, app: &App) -> bool {
        let mut queues = app.in_force().flat_map(|(_, it)| it.queue_names());
        self.takes.is_all() || app.in_force().next().is_none() || queues.any(|queue| self.takes.has_part_of(queue))
    }

    /// Only the tasks whose jobs it may take.
    pub(super) fn own_part(&self, declaration: &AppDeclaration) -> AppDeclaration {
        let mut part = declaration.clone();
        if !self.takes.is_all() {
            part.tasks.retain(|task| self.takes.has_part_of(&task.name.queue));
            // A schema keeps the invalid jobs of the whole queue from becoming dead letters.
            part.tasks
                .iter_mut()
                .filter(|task| !self.takes.has_whole(&task.name.queue))
                .for_each(|task| task.schema = None);
            (part.queues, part.rules, part.schedules) = Default::default();
        }
        part
    }
}
