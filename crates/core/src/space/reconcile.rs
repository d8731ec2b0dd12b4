//! Executes the plans of [`crate::apps`].

use std::{collections::BTreeSet, sync::Arc};

use willow_model::{Key, words::DeclarationProblemKind};

use crate::{
    Command, Feature, Outcome, Refusal, Reply, Space,
    apps::{self, DeclarationProblem, Step, World},
    ids::Selector,
    limiter::{self, split_declared_limit},
    partition_map::ValueHash,
    queue::{self, DeclareQueue, QueueSettings},
    types::partition::PartitionError,
};

/// The time until a plan that was held up is made again, in ms.
const RETRY_MS: u64 = 100;
/// The cost of a command of a plan, in rows, besides what it spends itself.
const STEP: usize = 32;

/// The most plans in a row, if each needs to see the result of the one before.
const PLANS_AT_ONCE: usize = 2;

/// How far a plan has got.
enum Progress {
    /// With the steps that were refused.
    Complete(Vec<DeclarationProblem>),
    Replan,
    Later,
}

impl Space {
    pub(super) fn partition_key(&self) -> Option<&Key> {
        self.partition.only().map(|partition| &partition.key)
    }

    pub(crate) fn world(&self) -> World<'_> {
        World::new(&self.queues, &self.limiter, self.partition_key(), &self.cx)
    }

    pub(super) fn apply_to_apps(&mut self, command: apps::Command) -> Reply {
        let mut key = self.partition_key().cloned();
        let reply = self.apps.apply(command, &mut self.queues, &mut self.limiter, &mut key, &mut self.cx);
        self.reconcile_if_due();
        reply
    }

    pub(super) fn reconcile_if_due(&mut self) {
        if self.apps.due_ms().is_none_or(|due_ms| due_ms > self.cx.now_ms) {
            return;
        }
        let caller = self.cx.identity_name.take();
        let mut progress = Progress::Replan;
        for _ in 0..PLANS_AT_ONCE {
            if !matches!(progress, Progress::Replan) || self.waits_for_limits() {
                break;
            }
            let plan = self.apps.plan(self.world());
            progress = self.execute_steps(plan.steps);
            // The plan is paid for last, so that a large one still gets to its commands.
            self.cx.work.spend(plan.rows);
            if let Progress::Complete(failures) = &mut progress {
                self.apps.complete_plan(std::mem::take(failures), &mut self.cx);
            }
            self.apps.remember_plan(plan.problems, plan.omits_repairs, &self.cx);
        }
        self.cx.identity_name = caller;
        if !matches!(progress, Progress::Complete(_)) {
            self.apps.plan_at(self.cx.after(RETRY_MS), &mut self.cx);
        }
    }

    /// Whether a plan is due, and waits until all limits count all usage.
    pub(super) fn waits_for_limits(&self) -> bool {
        self.apps.due_ms().is_some() && self.cx.has(Feature::LastingLimits) && self.world().is_counting()
    }

    fn execute_steps(&mut self, steps: Vec<(Box<str>, Box<str>, Step)>) -> Progress {
        // An app whose new limits are not all in force keeps its old ones.
        let (mut failures, mut held, mut has_begun) = (Vec::<DeclarationProblem>::new(), BTreeSet::new(), false);
        for (app, what, step) in steps {
            let (command, settings) = match step {
                Step::Barrier | Step::Replan if self.waits_for_limits() => return Progress::Later,
                Step::Replan if has_begun => return Progress::Replan,
                Step::Barrier | Step::Replan => {
                    held.extend(failures.iter().flat_map(|failure| failure.apps.clone()));
                    continue;
                }
                Step::Queue(queue::Command::DeclareQueue(it))
                    if it.declaration.tasks.values().any(|it| held.contains(&it.app)) =>
                {
                    continue;
                }
                _ if held.contains(&app) => continue,
                Step::Queue(command) => (Command::Queue(command), None),
                Step::Limit(command) => (Command::Limit(command), None),
                Step::Settings { queue, patch, declared } => (Command::Queue(patch), Some((queue, *declared))),
            };
            if has_begun && self.cx.work.is_spent() {
                return Progress::Later;
            }
            // Steps that always fail must not use up every entry.
            has_begun |= !self.cx.has(Feature::LastingLimits);
            let done = self.execute_step(&app, command);
            match done.and_then(|()| settings.map_or(Ok(()), |it| self.store_declared_settings(&app, it))) {
                Ok(()) => has_begun = true,
                Err(refusal) if self.is_temporary(&refusal) => return Progress::Later,
                Err(refusal) => {
                    let detail = format!("{what} cannot be changed as the app {app} declares: {refusal}").into();
                    failures.push(DeclarationProblem { apps: vec![app], kind: DeclarationProblemKind::Failed, detail });
                }
            }
        }
        Progress::Complete(failures)
    }

    fn execute_step(&mut self, app: &str, command: Command) -> Result<(), Refusal> {
        let checked = match &command {
            Command::Queue(queue::Command::DeclareQueue(DeclareQueue {
                queue: Selector::Name(name),
                only_costs: false,
                ..
            })) => Some(name.clone()),
            _ => None,
        };
        self.cx.work.spend(STEP);
        self.cx.identity_name = Some(format!("app {app}").into());
        if let Outcome::Waiting(waiter) = self.dispatch(command)? {
            // The change continues without a caller.
            self.end_wait(waiter);
        }
        checked.iter().for_each(|queue| self.apps.note_checked(queue));
        Ok(())
    }

    fn store_declared_settings(
        &mut self,
        app: &str,
        (queue, settings): (Box<str>, QueueSettings),
    ) -> Result<(), Refusal> {
        let Some((_, mut declaration)) = self.queues.declared_state(&queue) else { return Ok(()) };
        Arc::make_mut(&mut declaration).settings = settings;
        let (resets, stay_deleted) = Default::default();
        let declare =
            DeclareQueue { queue: Selector::Name(queue), declaration, resets, only_costs: true, stay_deleted };
        self.execute_step(app, Command::Queue(queue::Command::DeclareQueue(declare)))
    }

    /// A rule that is still being deleted has the name and the key values of its successor.
    fn is_temporary(&self, refusal: &Refusal) -> bool {
        match refusal {
            Refusal::Partition(PartitionError::Paused) | Refusal::Queue(queue::Error::QueueDeleting) => true,
            Refusal::Limit(_) => self.limiter.is_changing(),
            _ => false,
        }
    }

    /// A worker of a released task layer that starts creates the rules that it misses.
    pub(super) fn note_new_rule(&mut self, command: &limiter::Command) {
        if matches!(command, limiter::Command::CreateRule(rule) if split_declared_limit(&rule.name).is_some())
            && !self.apps.is_empty()
            && self.apps.due_ms().is_none()
        {
            self.apps.plan_at(self.cx.after(RETRY_MS), &mut self.cx);
        }
    }

    /// Such a worker also creates its schedules again. And live workers need their queues, with what is declared of them.
    pub(super) fn note_queue_command(&mut self, command: &queue::Command) {
        let has_upkeep = self.cx.has(Feature::AppUpkeep);
        let name = match command {
            queue::Command::SetSchedule(queue::SetSchedule { queue: Selector::Name(name), item, .. }) => {
                queue::schedule_in_keys(&item.key_values).map(|_| &**name)
            }
            queue::Command::DeleteQueue(delete) if has_upkeep => self.queues.name_of(&delete.queue),
            _ => None,
        };
        let Some(name) = name else { return };
        if has_upkeep {
            self.cx.work.spend(self.apps.queue_count());
        }
        if self.apps.check_schedules_of(name) && self.apps.due_ms().is_none() {
            self.apps.plan_at(self.cx.after(RETRY_MS), &mut self.cx);
        }
    }

    /// Each partition has the schedules of its own values, so each finds the commands for them itself.
    pub(super) fn declare_queue(&mut self, declare: &DeclareQueue) -> Reply {
        let command = queue::Command::DeclareQueue(declare.clone());
        let reply = self.queues.apply(command, &mut self.limiter, &mut self.cx)?;
        let owns = |keys: &_| {
            self.partition_key().is_none_or(|key| ValueHash::of_resource(key, keys).is_some_and(|hash| self.owns(hash)))
        };
        let commands = declare.schedule_commands(&self.queues, owns, &self.cx);
        let by = self.cx.identity_name.take().or_else(|| Some("an app".into()));
        for command in commands {
            self.cx.work.spend(STEP);
            self.cx.identity_name.clone_from(&by);
            // The plan has checked everything but the number of schedules. A missing one shows as a pending change.
            let _full = self.dispatch(Command::Queue(command));
        }
        Ok(reply)
    }
}
