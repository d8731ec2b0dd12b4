//! Plans queues with their settings, tasks and schedules.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use willow_model::words::{DeclarationAction as Action, DeclarationProblemKind as Problem, DeclaredKind as Kind};

use super::{
    Planner, Step,
    settings::{Known, merge, show_task},
};
use crate::{
    Feature,
    apps::{
        desired::{WantedQueue, problem},
        state::App,
    },
    ids::Selector,
    queue::{
        Command, CreateQueue, DeclareQueue, FailureHandler, QueueDeclaration, QueueSettings, ScheduleInForce,
        TaskInForce, Timetable, task_of,
    },
};

pub(super) type WantedQueues<'a> = BTreeMap<&'a str, WantedQueue<'a>>;

impl Planner<'_> {
    fn queue_step(&mut self, app: &str, queue: &str, command: Command) {
        self.plan.steps.push((app.into(), format!("the queue {queue}").into(), Step::Queue(command)));
    }

    /// A call for one app does not undo what an operator has deleted of another.
    pub(super) fn omit_deleted_queues(&mut self, queues: &mut WantedQueues<'_>) {
        if self.upkeep.repairs_only.is_none() {
            return;
        }
        let all = queues.len();
        queues.retain(|name, _| {
            !self.is_here(name)
                || self.world.queues.declared_state(name).is_some()
                || self.upkeep.unchecked_queues.contains(*name)
                || self.apps.iter().any(|app| self.upkeep.repairs(app) && app.summary().queues.contains(*name))
        });
        self.plan.omits_repairs |= queues.len() < all;
    }

    /// They get their settings later, because these may name each other.
    pub(super) fn create_queues(&mut self, queues: &WantedQueues<'_>) {
        for (name, wanted) in queues {
            let Some((app, config)) = wanted.needed_by else { continue };
            if self.is_here(name) && self.world.queues.declared_state(name).is_none() {
                let key_values = wanted.settings.and_then(|(.., queue)| queue.key_values.clone());
                let create = CreateQueue { name: (*name).into(), key_values, config: config.clone() };
                self.queue_step(&app.name, name, Command::CreateQueue(create));
                self.note(&app.name, Kind::Queue, name, Action::Create, [None, None]);
            }
        }
    }

    /// Lets jobs count under the new rules of their tasks, and still under the old ones.
    pub(super) fn add_costs(&mut self, queues: &WantedQueues<'_>) {
        for (name, wanted) in queues {
            let Some((_, old)) = self.world.queues.declared_state(name).filter(|_| self.is_here(name)) else {
                continue;
            };
            let (mut declaration, mut app) = (Arc::clone(&old), None);
            for (name, task) in &wanted.tasks {
                let has =
                    |unit: &str| old.tasks.get(name).is_some_and(|old| old.costs.iter().any(|it| *it.unit == *unit));
                if !task.costs.iter().all(|cost| has(&cost.unit)) {
                    Arc::make_mut(&mut declaration)
                        .tasks
                        .entry(name.clone())
                        .or_insert_with(|| task.clone())
                        .add_costs(&task.costs);
                    app = Some(&task.app);
                }
            }
            if let Some(app) = app {
                let declare = DeclareQueue {
                    queue: Selector::Name((*name).into()),
                    declaration,
                    resets: Vec::new(),
                    stay_deleted: Vec::new(),
                    only_costs: true,
                };
                self.queue_step(app, name, Command::DeclareQueue(declare));
            }
        }
    }

    pub(super) fn declare_queues(&mut self, queues: &WantedQueues<'_>) {
        let (nothing, stored) = (WantedQueue::default(), self.world.queues);
        let others = stored.declared_queues().filter(|name| !queues.contains_key(name)).map(|name| (name, &nothing));
        let mut all: Vec<_> = queues.iter().map(|(name, wanted)| (*name, wanted)).chain(others).collect();
        // A schedule that moves takes its due time and its pause from the old queue, so that one comes later.
        let moved_from: BTreeSet<_> = all
            .iter()
            .flat_map(|(name, wanted)| {
                let tasks = wanted.schedules.iter().filter_map(|it| wanted.tasks.get(task_of(&it.item.key_values)?));
                let names = tasks.flat_map(|task| &task.other_names);
                names.map(|(queue, _)| &**queue).filter(move |queue| queue != name)
            })
            .collect();
        all.sort_by_key(|(name, _)| moved_from.contains(name));
        for (name, wanted) in all {
            let new_queue = || Some((QueueSettings::of_new(wanted.needed_by?.1), Arc::default()));
            if let Some((current, old)) = stored.declared_state(name).or_else(new_queue).filter(|_| self.is_here(name))
            {
                self.declare_queue(name, wanted, &current, &old);
            }
        }
    }

    fn declare_queue(&mut self, name: &str, wanted: &WantedQueue<'_>, current: &QueueSettings, old: &QueueDeclaration) {
        let mut new = QueueDeclaration {
            has_current_settings: old.has_current_settings
                || wanted.settings.is_some() && self.world.version.has(Feature::LastingLimits),
            settings: self.change_settings(name, wanted, current, old),
            tasks: wanted.tasks.clone(),
            schedules: wanted.schedules.clone(),
        };
        for (task, old) in new.tasks.iter_mut().filter_map(|(name, task)| Some((task, old.tasks.get(name)?))) {
            task.add_costs(old.costs.iter().filter(|cost| self.kept_units.contains(&cost.unit)));
        }
        for (name, task) in old.tasks.iter().filter(|(_, task)| self.app(&task.app).is_none()) {
            new.tasks.entry(name.clone()).or_insert_with(|| task.clone());
        }
        let is_kept = |it: &&ScheduleInForce| self.app(&it.app).is_none() && find(&wanted.schedules, it).is_none();
        new.schedules.extend(old.schedules.iter().filter(is_kept).cloned());
        self.note_tasks(name, &old.tasks, &new.tasks);
        self.note_schedules(name, &old.schedules, &new.schedules);
        let resets = self.apps.iter().filter(|app| self.is_reset(app, name)).map(|app| app.name.clone()).collect();
        if new != *old || self.upkeep.unchecked_queues.contains(name) {
            let app = wanted.needed_by.map(|(app, _)| &app.name);
            let app = new.schedules.iter().chain(&old.schedules).next().map(|it| &it.app).or(app).cloned();
            let may_repair =
                self.upkeep.unchecked_queues.contains(name) || !self.world.version.has(Feature::LastingLimits);
            let known = new.schedules.iter().filter(|it| !may_repair && find(&old.schedules, it).is_some());
            let declare = DeclareQueue {
                queue: Selector::Name(name.into()),
                stay_deleted: known.map(|it| it.item.key_values.clone()).collect(),
                declaration: Arc::new(new),
                resets,
                only_costs: false,
            };
            self.queue_step(&app.unwrap_or_default(), name, Command::DeclareQueue(declare));
        }
    }

    fn is_reset(&self, app: &App, queue: &str) -> bool {
        app.versions.is_empty() || self.upkeep.resets_queue(&app.name, queue)
    }

    /// Returns what is declared now. A queue that no app names keeps its settings.
    fn change_settings(
        &mut self,
        name: &str,
        wanted: &WantedQueue<'_>,
        current: &QueueSettings,
        QueueDeclaration { settings: declared_before, has_current_settings, .. }: &QueueDeclaration,
    ) -> QueueSettings {
        let (reverts, nothing) = (self.world.version.has(Feature::LastingLimits), QueueSettings::default());
        let Some((app, new_queue)) = wanted.needed_by.filter(|_| reverts || wanted.settings.is_some()) else {
            return declared_before.clone();
        };
        let (app, takes_over, settings) = wanted
            .settings
            .map_or((app, false, &nothing), |(app, version, queue)| (app, version.is_applied, &queue.settings));
        if reverts {
            self.check_handler(&app.name, name, &format!("the queue {name}"), settings.on_failure.as_ref());
        }
        let (defaults, resets) = (&QueueSettings::of_new(new_queue), self.upkeep.resets_queue(&app.name, name));
        let known = Known {
            current,
            declared_before,
            defaults,
            resets,
            takes_over,
            forgets: reverts,
            reverts: *has_current_settings,
        };
        let merged = merge(settings, &known);
        for (current, declared) in &merged.overridden {
            let (app, cure) = (&app.name, format!("willow app reset {} --queue {name}", app.name));
            let detail = format!(
                "an operator has set {current} on the queue {name}, and the app {app} declares {declared}; to apply \
                 that, run `{cure}`"
            );
            self.plan.problems.push(problem(&[app], Problem::Overridden, detail));
        }
        if !merged.after.is_empty() {
            let patch = merged.patch.to_command(name.into());
            let step = match reverts {
                true => Step::Settings { queue: name.into(), patch, declared: merged.declared.clone().into() },
                false => Step::Queue(patch),
            };
            self.plan.steps.push((app.name.clone(), format!("the queue {name}").into(), step));
            let (before, after) = (merged.before.join(", "), merged.after.join(", "));
            match self.plan.changes.iter_mut().find(|change| change.kind == Kind::Queue && *change.name == *name) {
                Some(creation) => creation.after = Some(after.into()),
                None => self.note(&app.name, Kind::Queue, name, Action::Update, [Some(before), Some(after)]),
            }
        }
        // The patch fails, so nothing is declared that the queue lacks.
        let is_refused = reverts && self.world.key.is_some() && merged.patch.size_limit().is_some();
        if is_refused { declared_before.clone() } else { merged.declared }
    }

    fn note_tasks(
        &mut self,
        queue: &str,
        old: &BTreeMap<Box<str>, TaskInForce>,
        new: &BTreeMap<Box<str>, TaskInForce>,
    ) {
        for name in new.keys().chain(old.keys().filter(|name| !new.contains_key(*name))) {
            let show = |task: &TaskInForce| {
                if task.name == *name { show_task(&task.settings) } else { format!("runs as {}", task.name) }
            };
            let mut texts = [old.get(name).map(show), new.get(name).map(show)];
            let limits = [old, new].map(|tasks| tasks.get(name).map(|task| self.show_shared_limits(task)));
            if let [Some(before), Some(after)] = limits
                && before != after
            {
                for (text, limits) in texts.iter_mut().flatten().zip([before, after]) {
                    *text = if text.is_empty() { limits } else { format!("{text}, {limits}") };
                }
            }
            if let Some(action) = action_of(&texts) {
                let app = new.get(name).or_else(|| old.get(name)).map_or("", |task| &task.app);
                self.note(app, Kind::Task, &format!("{queue}/{name}"), action, texts);
            }
        }
        for (name, task) in new {
            self.check_handler(&task.app, queue, &format!("the task {name}"), task.settings.on_failure.as_ref());
        }
    }

    fn show_shared_limits(&self, task: &TaskInForce) -> String {
        let units = task.costs.iter().map(|cost| &*cost.unit).filter(|unit| self.lasting_units.contains(*unit));
        let names = Vec::from_iter(units).join(" and ");
        if names.is_empty() { "no shared limit".to_owned() } else { format!("shares {names}") }
    }

    fn check_handler(&mut self, app: &str, queue: &str, of: &str, handler: Option<&FailureHandler>) {
        let key = self.world.key.filter(|_| self.world.version.has(Feature::LastingLimits));
        let why = match handler.and_then(|it| it.queue.as_deref()).filter(|other| !self.is_here(other)) {
            Some(other) => format!("{queue} or {other} is an isolated queue; put both tasks into one queue"),
            None if key.zip(handler).is_some_and(|(key, it)| it.check_partition(key).is_err()) => {
                "the space is partitioned by `task`; name only a queue as the handler".to_owned()
            }
            None => return,
        };
        let detail = format!("the failure handler of {of} cannot be enqueued, because {why}");
        self.plan.problems.push(problem(&[app], Problem::Failed, detail));
    }

    fn note_schedules(&mut self, queue: &str, old: &[ScheduleInForce], new: &[ScheduleInForce]) {
        for schedule in new.iter().chain(old.iter().filter(|it| find(new, it).is_none())) {
            let (app, keys) = (&schedule.app, &schedule.item.key_values);
            let (before, after) = (find(old, schedule), find(new, schedule));
            if self.world.version.has(Feature::LastingLimits) {
                let handler = after.and_then(|it| it.item.on_failure.as_deref());
                self.check_handler(app, queue, &format!("the schedule {keys}"), handler);
            }
            let stored = self.world.queues.stored_schedule(queue, keys);
            // A partition has the schedule, which is then assumed to be as it was declared.
            let current = if self.world.key.is_some() { before.map(|it| &it.timetable) } else { stored.map(|it| it.0) };
            let mut texts = [current.map(show_timetable), after.map(|it| show_timetable(&it.timetable))];
            let is_overridden = stored.is_some_and(|(_, is_overridden, _)| is_overridden);
            if let (true, [Some(current), Some(declared)]) =
                (is_overridden && !self.upkeep.resets_queue(app, queue), &texts)
            {
                let detail = format!(
                    "an operator has set the schedule {keys} in the queue {queue} to {current}, and the app {app} \
                     declares {declared}; to apply that, run `willow app reset {app} --queue {queue}`"
                );
                self.plan.problems.push(problem(&[app], Problem::Overridden, detail));
                continue;
            }
            let stays = is_overridden || stored.is_some_and(|(.., is_paused)| is_paused);
            if after.is_none() && stays && !self.app(app).is_some_and(|app| self.is_reset(app, queue)) {
                texts[1] = Some("stopped; an operator's changes stay for a rollback".into());
            }
            if before.zip(after).is_some_and(|(before, after)| before.item != after.item) {
                texts[1].iter_mut().for_each(|text| text.push_str(", with another item"));
            }
            let adopts = (before.is_none() && stored.is_some()).then_some(Action::Adopt);
            if let Some(action) = action_of(&texts).or(adopts) {
                let name = task_of(keys).filter(|_| keys.user_len() == 1).map_or_else(|| keys.to_string(), Into::into);
                self.note(app, Kind::Schedule, &format!("{queue}/{name}"), action, texts);
            }
        }
    }
}

fn find<'a>(all: &'a [ScheduleInForce], like: &ScheduleInForce) -> Option<&'a ScheduleInForce> {
    all.iter().find(|other| other.item.key_values == like.item.key_values)
}

fn action_of(texts: &[Option<String>; 2]) -> Option<Action> {
    match texts {
        [before, after] if before == after => None,
        [None, _] => Some(Action::Create),
        [_, None] => Some(Action::Delete),
        _ => Some(Action::Update),
    }
}

fn show_timetable(Timetable { cron, time_zone, if_missed, if_overlapping }: &Timetable) -> String {
    let mut text = format!("{} {time_zone}", cron.join(", "));
    if *if_missed != Default::default() {
        text += &format!(", if missed: {}", if_missed.as_str());
    }
    if *if_overlapping != Default::default() {
        text += &format!(", if overlapping: {}", if_overlapping.as_str());
    }
    text
}
