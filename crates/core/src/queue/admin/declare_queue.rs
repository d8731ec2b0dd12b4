//! Stores what apps declare of a queue, and finds the commands that make its schedules follow. Only the machine itself sends it:
//! see [`crate::apps`].

use std::{collections::BTreeSet, sync::Arc};

use serde::{Deserialize, Serialize};
use willow_model::{Key, KeyValues};
use willow_query::{Filter, Op, Query};

use super::{
    delete_schedule::DeleteSchedule, pause_schedule::PauseSchedule, purge::start_purge, set_schedule::SetSchedule,
};
use crate::{
    Context, Feature, Reply,
    ids::Selector,
    limiter::Limiter,
    queue::{
        Command, Queues, RescheduleTo,
        dispatch::recount::continue_recount,
        state::{
            queues::add_job,
            rows::{PurgePosition, PurgedList, QueueRow},
            schedules::Schedule,
        },
    },
    table::Slot,
    types::{
        queue_outcome::Outcome,
        task::{NO_COMPATIBLE_WORKER, QueueDeclaration, ScheduleInForce, task_of},
    },
};

/// Replaces the declaration of a queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeclareQueue {
    /// The queue.
    pub queue: Selector,
    /// Its tasks and its schedules.
    pub declaration: Arc<QueueDeclaration>,
    /// The apps whose schedules lose what an operator has changed.
    pub resets: Vec<Box<str>>,
    /// Whether a later step of the plan brings the rest, and the schedules stay until then.
    #[serde(rename = "+23 only_costs")]
    pub only_costs: bool,
    /// The schedules that are not created again if an operator has deleted them, because the sender may not do that.
    #[serde(rename = "+23 stay_deleted")]
    pub stay_deleted: Vec<KeyValues>,
}

declare! {
    DeclareQueue as it;
    since: Feature::Declarations.since(),
    cost: ApplyCost::units(1 + it.declaration.schedules.len()),
    new_keys: [],
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Definition,
    if_match: None,
    journal: None,
}

/// Selects the jobs that wait for a worker of another version.
#[must_use]
pub fn incompatible_jobs() -> Filter {
    Filter::term(Key::new("_willow_reason").expect("it is a field"), Op::Prefix(NO_COMPATIBLE_WORKER.into()))
}

impl DeclareQueue {
    pub(in crate::queue) fn apply(&self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        cx.next_revision();
        let new = (*self.declaration != QueueDeclaration::default()).then(|| Arc::clone(&self.declaration));
        let old = std::mem::replace(&mut queues.queue_mut(queue).declared, new).unwrap_or_default();
        queues.directory.note_declaration(&queues.queues[queue]);
        cx.work.spend(self.declaration.tasks.len() + queues.schedules.count_of(queue) as usize);
        for declared in &self.declaration.schedules {
            let slot = queues.schedules.slot_of(queues.queue_row(queue), &declared.item.key_values);
            let owner = slot.and_then(|slot| queues.schedules.get_mut(slot)?.owner.as_mut());
            owner
                .into_iter()
                .for_each(|it| (it.app, it.timetable) = (declared.app.clone(), declared.timetable.clone()));
        }
        let has_new_costs = self.declaration.tasks.iter().any(|(name, task)| {
            task.costs.iter().any(|cost| old.tasks.get(name).is_none_or(|old| !old.costs.contains(cost)))
        });
        let has_lost_costs = self.declaration.tasks.iter().any(|(name, task)| {
            let (costs, left) = old.tasks.get(name).map_or((&[][..], &[][..]), |old| (&old.costs, &old.left_limits));
            costs.iter().any(|cost| !task.costs.contains(cost))
                || task.left_limits.iter().any(|unit| !left.contains(unit))
        });
        if has_new_costs && queues.state(queue).counts.in_flight > 0 && cx.has(Feature::CarriedLimits)
            || has_lost_costs && cx.has(Feature::LastingLimits)
        {
            queues.queue_mut(queue).recount_from = Some(0);
            continue_recount(queues, queue, limiter, cx);
            add_job(&mut queues.queues, queue, cx);
        }
        let has_new_version =
            self.declaration.tasks.iter().any(|(name, task)| {
                old.tasks.get(name).is_none_or(|old| !task.live_schemas.is_subset(&old.live_schemas))
            });
        if has_new_version && queues.state(queue).counts.delayed > 0 {
            let (after, within) = (None, (PurgedList::Delayed, None));
            let at = PurgePosition::Rescheduled { after, within, to: RescheduleTo::Now, change: None };
            // If the queue has too many operations, these jobs are due within a minute anyway.
            let _full = start_purge(queues, queue, Query::of(incompatible_jobs()), (at, None, None), limiter, cx);
        }
        Ok(Outcome::Scheduled.into())
    }

    /// What is left to do after [`DeclareQueue::apply`]. A partition has only the schedules that it `owns`.
    pub(crate) fn schedule_commands(
        &self,
        queues: &Queues,
        owns: impl Fn(&KeyValues) -> bool,
        cx: &Context,
    ) -> Vec<Command> {
        let Some(queue) = queues.active_queue(&self.queue).ok().filter(|_| !self.only_costs) else { return Vec::new() };
        let QueueDeclaration { tasks, schedules, .. } = &*self.declaration;
        let current_name = |item: &KeyValues| tasks.get(task_of(item)?).map(|task| &task.name);
        let declared: BTreeSet<_> = schedules.iter().map(|it| it.item.key_values.as_bytes()).collect();
        let is_outdated = |row: &&Schedule| {
            let keys = &row.item.key_values;
            !declared.contains(keys.as_bytes())
                && (row.owner.is_some() || row.declared_by_key().is_some() && current_name(keys).is_some())
        };
        let mut outdated: Vec<&Schedule> = queues.schedules.all_of(queue).filter(is_outdated).collect();
        let mut commands = Vec::new();
        for schedule in schedules.iter().filter(|it| owns(&it.item.key_values)) {
            let (keys, resets) = (&schedule.item.key_values, self.resets.contains(&schedule.app));
            if let Some(slot) = queues.schedules.slot_of(queues.queue_row(queue), keys) {
                let row = queues.schedules.get(slot);
                let is_same = row.owner.is_some() && row.item == schedule.item && row.timetable == schedule.timetable;
                if resets && row.is_overridden() || !is_same && !row.is_overridden() {
                    commands.push(self.set(schedule, None, cx));
                }
                continue;
            }
            if self.stay_deleted.contains(keys) {
                continue;
            }
            // The task was renamed, has other keys, or had its schedule from a released task layer.
            let is_same_task = |row: &&Schedule| {
                current_name(keys).is_some_and(|name| current_name(&row.item.key_values) == Some(name))
            };
            let earlier = outdated.iter().position(is_same_task).map(|at| outdated.remove(at));
            let earlier = earlier.or_else(|| in_other_queue(queues, queue, schedule).filter(|row| row.queue != queue));
            commands.push(self.set(schedule, earlier.filter(|row| !resets || !row.is_overridden()), cx));
            if earlier.is_some_and(|row| row.is_paused) {
                let pause = PauseSchedule { queue: self.queue.clone(), key_values: keys.clone(), is_paused: true };
                commands.push(Command::PauseSchedule(pause));
            }
            commands.extend(earlier.map(|row| delete(queues, row)));
        }
        // What an operator has changed or paused stays for a rollback. It adds no items while it is not declared.
        let is_reset = |row: &Schedule| row.owner.as_ref().is_some_and(|owner| self.resets.contains(&owner.app));
        let removed = outdated.into_iter().filter(|row| is_reset(row) || !row.is_overridden() && !row.is_paused);
        commands.extend(removed.map(|row| delete(queues, row)));
        commands
    }

    /// Keeps an operator's timetable of the `earlier` schedule, and its next due time.
    fn set(&self, schedule: &ScheduleInForce, earlier: Option<&Schedule>, cx: &Context) -> Command {
        let timetable = earlier.filter(|row| row.is_overridden()).map_or(&schedule.timetable, |row| &row.timetable);
        let is_as_before = |row: &&Schedule| {
            (&row.timetable.cron, &row.timetable.time_zone) == (&timetable.cron, &timetable.time_zone)
                && !row.is_unplanned
        };
        Command::SetSchedule(SetSchedule {
            queue: self.queue.clone(),
            item: schedule.item.clone(),
            timetable: timetable.clone(),
            due_ms: earlier.filter(|row| is_as_before(row) || row.is_overdue(cx)).and_then(|row| row.due_ms),
        })
    }
}

/// The schedule as it was before its task moved.
fn in_other_queue<'a>(queues: &'a Queues, queue: Slot<QueueRow>, schedule: &ScheduleInForce) -> Option<&'a Schedule> {
    queues.other_channels(queue, &schedule.item.key_values).find_map(|(queue, keys)| {
        let row = queues.schedules.get(queues.schedules.slot_of(queues.queue_row(queue), &keys)?);
        row.owner.as_ref().is_some_and(|owner| owner.app == schedule.app).then_some(row)
    })
}

fn delete(queues: &Queues, row: &Schedule) -> Command {
    let queue = Selector::Name(queues.queue_row(row.queue).name.clone());
    Command::DeleteSchedule(DeleteSchedule { queue, key_values: row.item.key_values.clone() })
}
