//! What one version of an app declares, and its bounds.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use willow_model::{Key, KeyValues, check_name, limits::UNITS};

use crate::{
    LogVersion,
    limiter::{CreateRule, FlowControl, Unit},
    limits,
    queue::{self, Data, NewItem, QueueConfig, QueueSettings, TASK_KEY, TaskSettings, Timetable},
    types::{app::Error, costs::check_unit},
};

/// What one version of an app declares.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AppDeclaration {
    /// The name of the app. Without one, it belongs to the app with which it shares a task.
    pub app: Option<Box<str>>,
    /// The name of the version.
    pub version: Box<str>,
    /// A hash of everything but these two names.
    pub digest: u128,
    /// The declaration as it was sent, for exports.
    pub source: Data,
    /// The settings of a new queue.
    pub new_queue: QueueConfig,
    /// Queues with settings. Those that the other parts name are created, too.
    pub queues: Vec<DeclaredQueue>,
    /// Its tasks.
    pub tasks: Vec<DeclaredTask>,
    /// Its rules besides the limits of its tasks.
    pub rules: Vec<CreateRule>,
    /// Its schedules.
    pub schedules: Vec<DeclaredSchedule>,
    /// The name of its pool. It is part of the digest. Without one, its tasks must tell which pool it is.
    #[serde(rename = "+23 pool")]
    pub pool: Option<Box<str>>,
}

/// A queue with settings.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeclaredQueue {
    /// Its name.
    pub name: Box<str>,
    /// The labels with which it is created.
    pub key_values: Option<KeyValues>,
    /// Its settings.
    pub settings: QueueSettings,
}

/// A task in a queue.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TaskName {
    /// The name of the queue.
    pub queue: Box<str>,
    /// The value of the key `task`.
    pub task: Box<str>,
}

/// A task.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeclaredTask {
    /// Its name and its queue.
    pub name: TaskName,
    /// Its earlier names.
    pub aliases: Vec<Box<str>>,
    /// The fields of its input. `None` if it takes any input whole.
    pub fields: Option<Vec<Box<str>>>,
    /// Identifies the types of its input.
    pub schema: Option<Box<str>>,
    /// For jobs that do not set their own.
    pub settings: TaskSettings,
    /// Its limits.
    pub limits: Vec<DeclaredLimit>,
}

/// A limit of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeclaredLimit {
    /// The limit of each bucket.
    pub limit: u64,
    /// The window of a rate limit, in ms.
    pub per_ms: Option<u64>,
    /// Each value of these keys has a bucket. Sorted.
    pub per: Vec<Key>,
    /// The unit in which producers state their costs.
    pub unit: Option<Unit>,
    /// All tasks of the space that declare a limit with this name share it.
    pub name: Option<Box<str>>,
    /// Whether it is adaptive or paced.
    #[serde(rename = "+22 flow")]
    pub flow: FlowControl,
}

/// A schedule.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeclaredSchedule {
    /// The name of its queue.
    pub queue: Box<str>,
    /// Its item.
    pub item: NewItem,
    /// When it is due.
    pub timetable: Timetable,
}

impl DeclaredTask {
    /// Its name, and then its aliases.
    pub(super) fn names(&self) -> impl Iterator<Item = TaskName> {
        let in_queue = |task| TaskName { queue: self.name.queue.clone(), task };
        std::iter::once(&self.name.task).chain(&self.aliases).cloned().map(in_queue)
    }

    fn check(&self, new_queue: &QueueConfig) -> Result<(), String> {
        at_most("aliases", self.aliases.len(), limits::TASK_NAMES - 1)?;
        for name in self.names() {
            if !(1..=limits::LABEL_BYTES).contains(&name.task.len()) {
                return Err(format!("a name has 1 to {} bytes", limits::LABEL_BYTES));
            }
        }
        let job = queue::JobDeclaration {
            fields: self.fields.clone(),
            schema: self.schema.clone(),
            settings: self.settings.clone(),
            ..Default::default()
        };
        queue::check_job_declaration(&job, &new_queue.defaults).map_err(|error| error.to_string())?;
        let mut units = BTreeSet::new();
        for limit in &self.limits {
            limit.name.iter().try_for_each(|name| check_name(name)).map_err(|error| error.to_string())?;
            limit.unit.iter().try_for_each(|unit| check_unit(unit))?;
            let windows = limits::WINDOW_MIN_MS..=limits::window_max_ms(LogVersion::NEWEST);
            if limit.per_ms.is_some_and(|ms| !windows.contains(&ms)) {
                return Err(format!("the window of a limit has {} to {} ms", windows.start(), windows.end()));
            }
            if limit.flow.burst.is_some_and(|burst| burst == 0 || limit.per_ms.is_none()) {
                return Err("only a rate limit can be paced, with a burst of at least 1".into());
            }
            units.extend((limit.name.is_some() || limit.unit.is_some()).then_some((&limit.name, &limit.unit)));
        }
        at_most("shared limits and units", units.len(), UNITS)
    }
}

impl AppDeclaration {
    /// The queues that it names, as often as it does.
    pub fn queue_names(&self) -> impl Iterator<Item = &Box<str>> {
        let of_tasks = self.tasks.iter().flat_map(|task| {
            std::iter::once(&task.name.queue).chain(task.settings.on_failure.iter().flat_map(|it| &it.queue))
        });
        let with_settings = self.queues.iter().flat_map(|queue| {
            std::iter::once(&queue.name).chain(queue.settings.on_failure.iter().flat_map(|it| &it.queue))
        });
        with_settings.chain(of_tasks).chain(self.schedules.iter().map(|schedule| &schedule.queue))
    }

    /// Its rules and the limits of its tasks.
    #[must_use]
    pub fn limit_count(&self) -> usize {
        self.rules.len() + self.tasks.iter().map(|task| task.limits.len()).sum::<usize>()
    }

    /// The number of its parts.
    pub(super) fn size(&self) -> usize {
        self.queues.len() + self.tasks.len() + self.limit_count() + self.schedules.len()
    }

    /// Refuses everything that the commands of its plan would, so that it is applied whole or not at all. `key` partitions the space.
    pub(super) fn check(&self, key: Option<&Key>) -> Result<(), Error> {
        self.check_sizes().map_err(|why| Error::invalid("declaration", why))?;
        self.app.iter().try_for_each(|app| check_name(app)).map_err(|why| Error::invalid("app", why))?;
        self.pool.iter().try_for_each(|pool| check_name(pool)).map_err(|why| Error::invalid("pool", why))?;
        let mut queues = BTreeSet::new();
        each("queues", &self.queues, |queue| {
            once(queues.insert(&queue.name), "queue")?;
            let settings = &queue.settings;
            queue::check_settings(settings, &self.new_queue).map_err(|error| error.to_string())?;
            let limit = settings.size_limit();
            key.map_or(Ok(()), |key| queue::check_size_limits("a queue", limit, key)).map_err(|error| error.to_string())
        })?;
        let mut tasks = BTreeSet::new();
        each("tasks", &self.tasks, |task| {
            task.names().try_for_each(|name| once(tasks.insert(name), "name or alias of a task"))?;
            let is_global =
                |it: &&DeclaredLimit| key.is_some_and(|key| !it.per.contains(key) && key.as_str() != TASK_KEY);
            if let Some(key) = task.limits.iter().filter(is_global).find(|it| it.flow != FlowControl::OFF).and(key) {
                return Err(format!(
                    "the space is partitioned by `{key}`, so an adaptive or paced limit must be per `{key}`"
                ));
            }
            task.check(&self.new_queue)
        })?;
        self.check_rules(key)?;
        let mut schedules = BTreeSet::new();
        each("schedules", &self.schedules, |DeclaredSchedule { queue, item, timetable }| {
            once(schedules.insert((queue, item.key_values.as_bytes())), "schedule")?;
            if let Some(key) = key.filter(|key| item.key_values.get(key).is_none()) {
                return Err(format!("the space is partitioned by `{key}`; give the item this key"));
            }
            queue::check_schedule(item, timetable, &self.new_queue.defaults, LogVersion::NEWEST)
                .map_err(|error| error.to_string())
        })
    }

    /// Refuses failure handlers that a space with this partition key cannot have.
    pub(super) fn check_handlers(&self, key: &Key) -> Result<(), Error> {
        let check = |handler: &queue::FailureHandler| handler.check_partition(key).map_err(|error| error.to_string());
        each("queues", &self.queues, |queue| queue.settings.on_failure.iter().try_for_each(check))?;
        each("tasks", &self.tasks, |task| task.settings.on_failure.iter().try_for_each(check))?;
        each("schedules", &self.schedules, |schedule| schedule.item.handlers().try_for_each(check))
    }

    fn check_rules(&self, key: Option<&Key>) -> Result<(), Error> {
        let (mut names, mut by_keys) = (BTreeSet::new(), BTreeMap::<_, Vec<&CreateRule>>::new());
        each("rules", &self.rules, |rule| {
            once(names.insert(&rule.name), "rule")?;
            let others = by_keys.entry((rule.key_values.as_bytes(), &rule.unit, rule.spans_queues)).or_default();
            if let Some(same) = others.iter().find(|it| it.mode == rule.mode && it.limit.has_window_of(rule.limit)) {
                return Err(format!("the rule {} has the same key values, unit and window; remove one", same.name));
            }
            others.push(rule);
            rule.check(key)
        })
    }

    fn check_sizes(&self) -> Result<(), String> {
        if !(1..=limits::VERSION_BYTES).contains(&self.version.len()) || self.version.chars().any(char::is_control) {
            return Err(format!("a version has 1 to {} bytes without control characters", limits::VERSION_BYTES));
        }
        at_most("bytes", self.source.len(), limits::DECLARATION_BYTES)?;
        at_most("tasks", self.tasks.len(), limits::DECLARED_TASKS)?;
        at_most("rules and limits", self.limit_count(), limits::DECLARED_RULES)?;
        at_most("schedules", self.schedules.len(), limits::DECLARED_SCHEDULES)?;
        let queues: BTreeSet<_> = self.queue_names().collect();
        at_most("queues", queues.len(), limits::DECLARED_TASKS)?;
        queues.into_iter().try_for_each(|name| check_name(name)).map_err(|error| format!("a queue: {error}"))
    }
}

fn each<'a, T>(field: &str, parts: &'a [T], mut check: impl FnMut(&'a T) -> Result<(), String>) -> Result<(), Error> {
    let mut parts = parts.iter().enumerate();
    parts.try_for_each(|(at, part)| check(part).map_err(|why| Error::invalid(format!("{field}[{at}]"), why)))
}

fn once(is_new: bool, what: &str) -> Result<(), String> {
    if is_new { Ok(()) } else { Err(format!("this {what} is declared twice; remove or rename one")) }
}

fn at_most(what: &str, count: usize, most: usize) -> Result<(), String> {
    if count <= most { Ok(()) } else { Err(format!("it has {count} {what}, and at most {most} are possible")) }
}
