//! What all versions in force want together. For each task, the newest one that declares it decides.

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use willow_model::{
    KeyValues, Origin, Value, limits::NAME_BYTES, reserved::QUEUE_NAME, words::DeclarationProblemKind as Problem,
};

use super::{
    declaration::{AppDeclaration, DeclaredLimit, DeclaredQueue, DeclaredTask, TaskName},
    lineage::{self, LimitName, Lineage},
    shape::{Shape, Subjects, subject_of_keys, subject_of_task},
    state::{App, Version},
};
use crate::{
    Feature, LogVersion,
    limiter::{CreateRule, FlowControl, Limit, RuleMode, Unit},
    queue::{DerivedCost, QueueConfig, ScheduleInForce, TASK_KEY, TaskInForce, task_of},
    types::{app::DeclarationProblem, costs::check_unit, limit::hash_in_queue},
};

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Desired<'a> {
    pub(super) queues: BTreeMap<&'a str, WantedQueue<'a>>,
    /// By name, before [`Feature::LastingLimits`].
    pub(super) rules: BTreeMap<Box<str>, WantedRule<'a>>,
    pub(super) problems: Vec<DeclarationProblem>,
    version: LogVersion,
    /// Since then, by what they count, and whether they are shadow rules.
    pub(super) shapes: BTreeMap<(Shape, bool), WantedRule<'a>>,
}

/// What apps want of a queue.
#[derive(Debug, Default)]
pub(super) struct WantedQueue<'a> {
    /// The first app that needs it, and the settings with which it is created. `None` if it only has jobs of earlier versions.
    pub(super) needed_by: Option<(&'a App, &'a QueueConfig)>,
    pub(super) settings: Option<(&'a App, &'a Version, &'a DeclaredQueue)>,
    pub(super) tasks: BTreeMap<Box<str>, TaskInForce>,
    pub(super) schedules: Vec<ScheduleInForce>,
}

/// A rule that an app wants.
#[derive(Debug)]
pub(super) struct WantedRule<'a> {
    pub(super) app: &'a App,
    pub(super) rule: CreateRule,
    /// The queues of the tasks that declare it.
    pub(super) queues: BTreeSet<&'a str>,
    /// Set for a shared limit.
    pub(super) shared: Option<&'a DeclaredLimit>,
    /// For a limit of a task with several names: that limit, and these names. Each may have had a rule of its own.
    pub(super) renamed: Option<(&'a DeclaredLimit, &'a [TaskName])>,
    pub(super) subjects: Subjects,
    /// Each name of the tasks that declare it, as a hash.
    pub(super) tasks: BTreeSet<u64>,
    /// The number of these tasks, and 1 for a rule of a file.
    pub(super) members: usize,
    /// The units of the shared limits that these tasks have renamed to it, each with the subjects of those tasks.
    pub(super) former_units: BTreeMap<Unit, Subjects>,
    /// All that declare it.
    pub(super) apps: BTreeSet<&'a str>,
}

/// In the name of a rule that spans queues for only one task.
pub(super) const ALL_NAMES: &str = ".all-names";

/// In the unit of such a rule, if it counts jobs.
pub(super) const JOBS: &str = "jobs";

pub(super) fn problem(apps: &[&str], kind: Problem, detail: String) -> DeclarationProblem {
    let apps: BTreeSet<Box<str>> = apps.iter().map(|app| (*app).into()).collect();
    DeclarationProblem { apps: apps.into_iter().collect(), kind, detail: detail.into() }
}

/// The tasks of an app that are in force, by the positions of their lineages.
pub(super) fn tasks_in_force(app: &App) -> BTreeMap<usize, (&Version, &DeclaredTask)> {
    let (index, mut tasks) = (lineage::index(&app.lineages), BTreeMap::new());
    for (version, declaration) in app.by_precedence() {
        for task in &declaration.tasks {
            index.get(&task.name).into_iter().for_each(|at| _ = tasks.entry(*at).or_insert((version, task)));
        }
    }
    tasks
}

/// The shared limits of an app by name, then by the label of their version and their window.
type SharedLimits<'a> = BTreeMap<&'a str, BTreeMap<(&'a str, Option<u64>), (&'a Version, &'a DeclaredLimit)>>;

/// A shared limit keeps its old name until the last pool has the new one. Otherwise, each name would allow the whole value.
fn before_rename<'a>(
    shared: &SharedLimits<'a>,
    version: &Version,
    own: &'a DeclaredLimit,
    names: &[&LimitName],
) -> &'a DeclaredLimit {
    let is_older = |other: &Version| other.name != version.name && other.introduced_ms <= version.introduced_ms;
    let older = |name: Option<&str>| {
        let all = name.and_then(|name| shared.get(name)).into_iter().flat_map(BTreeMap::values);
        all.filter(|(other, _)| own.name.is_some() && is_older(other)).map(|(_, old)| *old)
    };
    let others = || names.iter().flat_map(|it| older(it.name.as_deref())).filter(|old| old.per == own.per);
    // A name that older pools have, too, is that of another service.
    let is_new = older(own.name.as_deref()).next().is_none();
    let same = others().find(|old| (old.limit, old.per_ms) == (own.limit, own.per_ms));
    same.or_else(|| others().find(|old| is_new && old.per_ms.is_some() == own.per_ms.is_some())).unwrap_or(own)
}

impl<'a> Desired<'a> {
    pub(super) fn of(apps: &[&'a App], version: LogVersion) -> Self {
        let mut apps = apps.to_vec();
        // In a conflict, the first app wins.
        apps.sort_by_key(|app| std::cmp::Reverse((app.in_force().next().map(|(it, _)| it.introduced_ms), app.number)));
        if version.has(Feature::LastingLimits) {
            // The order in which files were applied does not matter.
            apps.sort_by_key(|app| app.in_force().all(|(it, _)| it.workers == it.guests).then_some(&app.name));
        }
        let mut desired = Self { version, ..Self::default() };
        apps.iter().for_each(|app| desired.add_app(app));
        desired.check_shared_limits();
        desired.keep_left_limits_of_others();
        desired
    }

    fn add_app(&mut self, app: &'a App) {
        let Some((newest, declaration)) = app.by_precedence().next() else { return };
        for name in app.in_force().flat_map(|(_, declaration)| declaration.queue_names()) {
            self.queues.entry(name).or_default().needed_by.get_or_insert((app, &declaration.new_queue));
        }
        let has_pools = self.version.has(Feature::WorkerPools);
        let is_current =
            |it: &Version| std::ptr::eq(it, newest) || has_pools && app.summary().current.iter().any(|key| it.is(key));
        let (mut queues, mut rules) = (BTreeSet::new(), BTreeSet::new());
        for (version, declaration) in app.by_precedence().filter(|(version, _)| is_current(version)) {
            let has_settings = |it: &&DeclaredQueue| it.settings != Default::default() || it.key_values.is_some();
            for queue in declaration.queues.iter().filter(has_settings).filter(|it| queues.insert(&it.name)) {
                self.add_settings(app, version, queue);
            }
            for rule in declaration.rules.iter().filter(|rule| rules.insert((&version.pool_name, &rule.name))).cloned()
            {
                let (subjects, apps) =
                    ([subject_of_keys(&rule.key_values, rule.unit.as_deref())].into(), [&*app.name].into());
                self.add_rule(WantedRule {
                    app,
                    rule,
                    subjects,
                    apps,
                    queues: BTreeSet::new(),
                    tasks: BTreeSet::new(),
                    members: 1,
                    former_units: BTreeMap::new(),
                    shared: None,
                    renamed: None,
                });
            }
        }
        let (index, tasks) = (lineage::index(&app.lineages), tasks_in_force(app));
        let mut schemas = BTreeMap::<usize, BTreeSet<Box<str>>>::new();
        for task in app.live().flat_map(|declaration| &declaration.tasks) {
            let schema = task.schema.clone().unwrap_or_default();
            index.get(&task.name).into_iter().for_each(|at| _ = schemas.entry(*at).or_default().insert(schema.clone()));
        }
        let mut shared = SharedLimits::new();
        for (version, task) in tasks.values().filter(|(version, _)| has_pools && !version.is_unlabelled()) {
            for (name, limit) in task.limits.iter().filter_map(|it| Some((it.name.as_deref()?, it))) {
                shared.entry(name).or_default().insert((&version.name, limit.per_ms), (version, limit));
            }
        }
        for (at, (version, task)) in &tasks {
            let lineage = &app.lineages[*at];
            let limits = task
                .limits
                .iter()
                .map(|own| (own, before_rename(&shared, version, own, &lineage.other_names_of(task, own))));
            self.add_task(app, task, limits.collect(), lineage, schemas.remove(at).unwrap_or_default());
        }
        for (version, declaration) in app.by_precedence() {
            let decides = |name: TaskName| {
                index.get(&name).and_then(|at| tasks.get(at)).is_some_and(|(of, _)| std::ptr::eq(*of, version))
            };
            let is_superseded =
                |name: &TaskName| !std::ptr::eq(version, newest) && declaration.tasks.iter().any(|it| it.name == *name);
            self.add_schedules(app, declaration, |name| {
                is_current(version) && name.as_ref().is_none_or(|it| !is_superseded(it)) || name.is_some_and(decides)
            });
        }
    }

    fn add_settings(&mut self, app: &'a App, version: &'a Version, queue: &'a DeclaredQueue) {
        let wanted = &mut self.queues.entry(&queue.name).or_default().settings;
        let (first, _, other) = *wanted.get_or_insert((app, version, queue));
        if other.settings != queue.settings {
            self.conflict(first, app, &format!("different settings for the queue {}", queue.name));
        }
    }

    fn conflict(&mut self, first: &App, second: &App, what: &str) {
        let (first, second) = (&*first.name, &*second.name);
        let detail =
            format!("the apps {first} and {second} declare {what}; that of {first} is in force; declare it in one app");
        self.problems.push(problem(&[first, second], Problem::Conflict, detail));
    }

    fn add_schedules(
        &mut self,
        app: &'a App,
        declaration: &'a AppDeclaration,
        counts: impl Fn(Option<TaskName>) -> bool,
    ) {
        for schedule in &declaration.schedules {
            let keys = &schedule.item.key_values;
            let name = task_of(keys).map(|task| TaskName { queue: schedule.queue.clone(), task: task.into() });
            if !counts(name) {
                continue;
            }
            let (item, timetable) = (schedule.item.clone(), schedule.timetable.clone());
            let all = &mut self.queues.entry(&schedule.queue).or_default().schedules;
            match all.iter().find(|other| other.item.key_values == *keys) {
                None => all.push(ScheduleInForce { app: app.name.clone(), item, timetable }),
                Some(other) if other.app != app.name && (&other.item, &other.timetable) != (&item, &timetable) => {
                    let detail = format!(
                        "the apps {0} and {1} declare different schedules for {keys} in the queue {2}; that of {0} is \
                         in force; declare it in one app",
                        other.app, app.name, schedule.queue
                    );
                    self.problems.push(problem(&[&other.app, &app.name], Problem::Conflict, detail));
                }
                Some(_) => {}
            }
        }
    }

    /// `limits` has each limit as the task declares it, and under the name that is in force.
    fn add_task(
        &mut self,
        app: &'a App,
        task: &'a DeclaredTask,
        limits: Vec<(&'a DeclaredLimit, &'a DeclaredLimit)>,
        lineage: &'a Lineage,
        live_schemas: BTreeSet<Box<str>>,
    ) {
        let mut costs = BTreeSet::new();
        for (own, limit) in limits {
            let terms = DeclaredLimit { limit: own.limit, per_ms: own.per_ms, ..limit.clone() };
            let Some(rule) = rule_of(task, lineage, &terms) else { continue };
            let units: BTreeSet<_> =
                lineage.other_names_of(task, own).into_iter().map(|it| &it.unit).chain([&own.unit]).collect();
            let other_sources = units.iter().filter(|it| ***it != limit.unit).copied().flatten().cloned().collect();
            costs.extend(rule.unit.clone().map(|unit| DerivedCost { unit, source: limit.unit.clone(), other_sources }));
            let queues = lineage.names.iter().map(|name| &*name.queue).collect();
            let renamed = (limit.name.is_none() && rule.spans_queues).then_some((limit, &lineage.names[..]));
            let subjects: Subjects = lineage
                .names
                .iter()
                .flat_map(|name| units.iter().map(|unit| subject_of_task(name, unit.as_deref())))
                .collect();
            let former = lineage.other_names_of(task, own).into_iter();
            let former = former.filter_map(|it| Some(shared_unit(it.name.as_deref()?, it.unit.as_deref())));
            self.add_rule(WantedRule {
                app,
                rule,
                former_units: former.map(|unit| (valid_unit(unit), subjects.clone())).collect(),
                subjects,
                tasks: lineage.names.iter().map(|it| hash_in_queue(&it.queue, &it.task)).collect(),
                members: 1,
                apps: [&*app.name].into(),
                queues,
                shared: limit.name.is_some().then_some(limit),
                renamed,
            });
        }
        let mut costs: Vec<_> = costs.into_iter().collect();
        costs.dedup_by(|later, first| later.unit == first.unit);
        let mut settings = task.settings.clone();
        // A job in an earlier queue has the same handler.
        settings.on_failure.iter_mut().for_each(|it| _ = it.queue.get_or_insert_with(|| task.name.queue.clone()));
        let common_fields = lineage.common_fields.clone();
        let new = TaskInForce {
            app: app.name.clone(),
            name: task.name.task.clone(),
            settings,
            costs,
            common_fields,
            live_schemas,
            left_limits: lineage.left_limits(task),
            other_names: Vec::new(),
        };
        for name in &lineage.names {
            let others = lineage.names.iter().filter(|it| *it != name && self.version.has(Feature::LastingLimits));
            let other_names = others.map(|it| (it.queue.clone(), it.task.clone())).collect();
            match self.queues.entry(&name.queue).or_default().tasks.entry(name.task.clone()) {
                Entry::Vacant(entry) => _ = entry.insert(TaskInForce { other_names, ..new.clone() }),
                Entry::Occupied(mut first)
                    if (&first.get().settings, &first.get().costs) != (&new.settings, &new.costs) =>
                {
                    if self.version.has(Feature::LastingLimits) {
                        // The limits of both apply.
                        first.get_mut().add_costs(&new.costs);
                    }
                    let first = &first.get().app;
                    let detail = format!(
                        "the apps {first} and {} declare the task {} in the queue {} differently; the settings of \
                         {first} are in force; delete the app that is no longer deployed, or declare the task in one",
                        app.name, name.task, name.queue
                    );
                    self.problems.push(problem(&[first, &app.name], Problem::Conflict, detail));
                }
                Entry::Occupied(mut first) => first.get_mut().live_schemas.extend(new.live_schemas.iter().cloned()),
            }
        }
    }

    /// Of two limits that count the same, the lower wins, because the other may be exceeded without harm.
    fn add_rule(&mut self, new: WantedRule<'a>) {
        let by_shape = self.version.has(Feature::LastingLimits);
        let shape = by_shape.then(|| (Shape::of_new(&new.rule), new.rule.mode == RuleMode::Shadow));
        let old = match &shape {
            Some(shape) => self.shapes.get_mut(shape),
            None => self.rules.get_mut(&new.rule.name),
        };
        let Some(old) = old else {
            match shape {
                Some(shape) => self.shapes.insert(shape, new),
                None => self.rules.insert(new.rule.name.clone(), new),
            };
            return;
        };
        old.queues.extend(&new.queues);
        old.subjects.extend(&new.subjects);
        old.members += usize::from(!new.tasks.is_subset(&old.tasks));
        old.tasks.extend(&new.tasks);
        old.apps.extend(&new.apps);
        for (unit, subjects) in &new.former_units {
            old.former_units.entry(unit.clone()).or_default().extend(subjects);
        }
        if by_shape && (old.rule.limit, old.rule.flow) == (new.rule.limit, new.rule.flow) {
            if new.app.name < old.app.name {
                (old.app, old.rule) = (new.app, new.rule);
            }
            return;
        }
        if old.rule == new.rule {
            return;
        }
        let (first, second) = (&*old.app.name, &*new.app.name);
        let most = |rule: &CreateRule| rule.limit.most().unwrap_or(u64::MAX);
        let (name, one, other) =
            (&new.rule.name, show_limit(old.rule.limit, old.rule.flow), show_limit(new.rule.limit, new.rule.flow));
        let detail = format!(
            "the limit {name} is declared as {one} by the app {first}, and as {other} by the app {second}; the lower \
             one is in force; declare the same everywhere"
        );
        self.problems.push(problem(&[first, second], Problem::Conflict, detail));
        if most(&new.rule) < most(&old.rule) {
            (old.app, old.rule) = (new.app, new.rule);
        }
    }

    /// Once no task declares a shared limit, its unit may be that of an operator's rule.
    fn keep_left_limits_of_others(&mut self) {
        let units: BTreeSet<_> =
            self.shapes.values().filter(|it| it.shared.is_some()).flat_map(|it| &it.rule.unit).collect();
        for task in self.queues.values_mut().flat_map(|queue| queue.tasks.values_mut()) {
            task.left_limits.retain(|unit| units.contains(unit));
        }
    }

    /// A rule counts all jobs with its unit. So a task is also under the rules that only other apps declare for its shared limit.
    fn check_shared_limits(&mut self) {
        let mut by_unit = BTreeMap::<_, &WantedRule<'_>>::new();
        for wanted in self.rules.values().chain(self.shapes.values()).filter(|wanted| wanted.shared.is_some()) {
            let first = *by_unit.entry(&wanted.rule.unit).or_insert(wanted);
            if first.app.number != wanted.app.number {
                let (one, other) = (&*first.app.name, &*wanted.app.name);
                let detail = format!(
                    "the app {one} declares the shared limit {}, and the app {other} declares {}; both apply to the \
                     jobs of both; declare the same everywhere",
                    first.rule.name, wanted.rule.name
                );
                self.problems.push(problem(&[one, other], Problem::Conflict, detail));
            }
        }
    }
}

/// A limit, for people.
pub(super) fn show_limit(limit: Limit, flow: FlowControl) -> String {
    let most = limit.most().map_or_else(|| "unlimited".to_owned(), |most| most.to_string());
    let limit = match (limit.calendar(), limit.per_ms()) {
        (Some(period), _) => format!("{most} per {}", period.as_str()),
        (None, Some(ms)) => format!("{most} per {}", show_ms(ms)),
        (None, None) => most,
    };
    let pace =
        flow.burst.map(|burst| if burst > 1 { format!("paced with a burst of {burst}") } else { "paced".into() });
    [Some(limit), flow.is_adaptive.then(|| "adaptive".into()), pace]
        .into_iter()
        .flatten()
        .collect::<Vec<_>>()
        .join(", ")
}

/// A duration, for people.
pub(super) fn show_ms(ms: u64) -> String {
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1000, "s")];
    let whole = units.into_iter().find(|(length, _)| ms > 0 && ms.is_multiple_of(*length));
    whole.map_or_else(|| format!("{ms}ms"), |(length, unit)| format!("{}{unit}", ms / length))
}

/// The key values of a limit's rule.
pub(super) fn pattern(queue: Value, task: Option<&str>, limit: &DeclaredLimit) -> Option<KeyValues> {
    let per = limit.per.iter().filter(|key| task.is_none() || key.as_str() != TASK_KEY);
    let pairs = per.map(|key| (key.as_str(), Value::Any)).chain(task.map(|task| (TASK_KEY, task.into())));
    KeyValues::collect(Origin::Pattern, pairs.chain([(QUEUE_NAME, queue)])).ok()
}

/// A rule matches one value of `task` in one queue. So a limit of several tasks, or of a task with several names, counts a unit that
/// only their jobs have. `None` if it has too many keys, which the server refuses.
fn rule_of(task: &DeclaredTask, lineage: &Lineage, limit: &DeclaredLimit) -> Option<CreateRule> {
    let TaskName { queue, task: name } = &task.name;
    let stated = limit.unit.as_deref().filter(|unit| Some(*unit) != limit.name.as_deref());
    let (owner, unit) = match (&limit.name, &lineage.names[..]) {
        (Some(shared), _) => (shared.to_string(), Some(shared_unit(shared, stated))),
        (None, [first, _, ..]) => {
            let unit = format!("{}.{}/{}", first.queue, first.task, stated.unwrap_or(JOBS));
            (format!("{queue}.{name}{ALL_NAMES}"), Some(unit))
        }
        (None, _) => (format!("{queue}.{name}"), None),
    };
    let kind = limit.per_ms.map_or_else(|| "concurrency".to_owned(), |ms| format!("rate-{ms}ms"));
    let keys: Vec<&str> = limit.per.iter().map(|key| key.as_str()).collect();
    let per = (!keys.is_empty()).then(|| format!("per-{}", keys.join("-")));
    let parts: Vec<&str> = [Some(&*owner), Some(&*kind), stated, per.as_deref()].into_iter().flatten().collect();
    let spans_queues = unit.is_some();
    Some(CreateRule {
        name: valid_name(parts.join(".")),
        key_values: if spans_queues {
            pattern(Value::Any, None, limit)
        } else {
            pattern((&**queue).into(), Some(name), limit)
        }?,
        limit: Limit::new(Some(limit.limit), limit.per_ms),
        mode: RuleMode::Enforce,
        zone: None,
        beside: true,
        unit: unit.map_or_else(|| limit.unit.clone(), |unit| Some(valid_unit(unit))),
        anchor: None,
        spans_queues,
        owner: None,
        flow: limit.flow,
    })
}

fn shared_unit(name: &str, stated: Option<&str>) -> String {
    stated.filter(|unit| *unit != name).map_or_else(|| name.to_owned(), |unit| format!("{name}/{unit}"))
}

fn short_hash(text: &str) -> String {
    blake3::hash(text.as_bytes()).to_hex()[..12].to_owned()
}

pub(super) fn valid_name(name: String) -> Box<str> {
    if willow_model::check_name(&name).is_ok() {
        return name.into();
    }
    let start: String = name[..name.floor_char_boundary(NAME_BYTES - 13)].chars().filter(|c| !c.is_control()).collect();
    format!("{}-{}", start.trim(), short_hash(&name)).into()
}

fn valid_unit(unit: String) -> Unit {
    if check_unit(&unit).is_ok() { unit.into() } else { format!("limit-{}", short_hash(&unit)).into() }
}
