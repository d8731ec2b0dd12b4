//! What the declaration of a task means for its jobs and its queue.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use willow_model::{
    Id, Key, KeyValues, Origin,
    bugs::{self, Bug},
    words::Death,
};

use super::{
    costs::Unit,
    item::{FailureHandler, NewItem, SomeItemOptions, TaskSettings},
    partition::PartitionError,
    queue::Timetable,
};

/// The key whose value is the task of a job.
pub const TASK_KEY: &str = "task";

/// The reason of a job that waits for a worker of another version begins with this.
pub const NO_COMPATIBLE_WORKER: &str = "no compatible worker: ";

/// The task of a job with these key values.
#[must_use]
pub fn task_of(key_values: &KeyValues) -> Option<&str> {
    key_values.get(TASK_KEY)?.as_str()
}

/// The job for which a failure handler was enqueued.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobFailure {
    /// Its id.
    pub item: Id,
    /// The name of its queue.
    pub queue: Box<str>,
    /// Its task.
    pub task: Option<Box<str>>,
    /// Why its last attempt has failed.
    pub reason: Option<Box<str>>,
    /// Why it was not retried.
    pub death: Death,
    /// How many attempts it had.
    pub attempts: u32,
}

/// What all apps together declare of one queue.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct QueueDeclaration {
    /// By each of their names.
    pub tasks: BTreeMap<Box<str>, TaskInForce>,
    /// Their key values differ.
    pub schedules: Vec<ScheduleInForce>,
    /// The last declared value of each setting. If the queue has another one, an operator has changed it.
    pub settings: QueueSettings,
    /// Whether `settings` has only what is declared now, or was changed by an operator. An earlier release also kept what had been dropped, and never reverted it.
    #[serde(rename = "+23 has_current_settings")]
    pub has_current_settings: bool,
}

/// A task, under one of its names.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TaskInForce {
    /// The app that declares it.
    pub app: Box<str>,
    /// Its current name.
    pub name: Box<str>,
    /// For jobs that do not set their own.
    pub settings: TaskSettings,
    /// What its jobs must count under its limits.
    pub costs: Vec<DerivedCost>,
    /// The fields that every version of it has known. Only these are safe with a worker that has not registered.
    pub common_fields: Option<BTreeSet<Box<str>>>,
    /// The input schemas of its versions that have workers.
    pub live_schemas: BTreeSet<Box<str>>,
    /// The units of shared limits that it has left. Its older jobs still state such costs, which must not count.
    #[serde(rename = "+23 left_limits")]
    pub left_limits: Vec<Unit>,
    /// The other queues and names that it has had in any version.
    #[serde(rename = "+23 other_names")]
    pub other_names: Vec<(Box<str>, Box<str>)>,
}

/// A cost that the server adds to the jobs that lack it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DerivedCost {
    /// The unit of the rule.
    pub unit: Unit,
    /// The unit in which producers state it. A job without such a cost counts 1.
    pub source: Option<Unit>,
    /// The units in which other versions state it.
    #[serde(rename = "+23 other_sources")]
    pub other_sources: Vec<Unit>,
}

impl DerivedCost {
    pub(crate) fn amount_in(&self, stated: &super::costs::Costs) -> Option<u64> {
        self.source.iter().chain(&self.other_sources).find_map(|unit| stated.get(unit))
    }
}

/// A declared schedule.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScheduleInForce {
    /// The app that declares it.
    pub app: Box<str>,
    /// The item.
    pub item: NewItem,
    /// When it is due.
    pub timetable: Timetable,
}

/// Some settings of a queue: see [`super::queue::QueueConfig`]. `None` is not declared.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "they are those of the queue")]
pub struct QueueSettings {
    pub max_items: Option<Option<u64>>,
    pub max_bytes: Option<u64>,
    pub max_dead_letters: Option<u64>,
    pub history_bytes: Option<u64>,
    pub keep_results_ms: Option<u64>,
    pub keep_records_ms: Option<u64>,
    pub max_record_bytes: Option<u64>,
    pub metric_keys: Option<Vec<Key>>,
    pub on_failure: Option<FailureHandler>,
    pub defaults: SomeItemOptions,
}

/// The timetable that a released task layer has put into the key values of its schedule.
#[must_use]
pub fn schedule_in_keys(key_values: &KeyValues) -> Option<&str> {
    task_of(key_values).and(key_values.get("schedule")?.as_str())
}

impl TaskInForce {
    /// Whether a cost that a producer has stated counts under the rules with its unit.
    pub(crate) fn counts(&self, unit: &str) -> bool {
        self.left_limits.iter().all(|it| **it != *unit) || self.costs.iter().any(|it| *it.unit == *unit)
    }

    /// Adds the costs in units that it does not have yet.
    pub(crate) fn add_costs<'a>(&mut self, costs: impl IntoIterator<Item = &'a DerivedCost>) {
        for cost in costs {
            if let Err(at) = self.costs.binary_search_by(|own| own.unit.cmp(&cost.unit)) {
                self.costs.insert(at, cost.clone());
            }
        }
    }
}

impl FailureHandler {
    /// A handler is enqueued in the step of its failure, and so in the same partition.
    ///
    /// # Errors
    /// If it would belong to another one.
    pub fn check_partition(&self, key: &Key) -> Result<(), PartitionError> {
        if self.task.is_none() || key.as_str() != TASK_KEY || bugs::is_on(Bug::HandlerSkipsRouting) {
            return Ok(());
        }
        let cure = "name only a queue as the handler, or partition by another key";
        Err(PartitionError::inexact("a failure handler with another value of its key `task`", cure))
    }
}

/// `None` if the key values would be too many.
pub(crate) fn with_task(key_values: &KeyValues, task: &str) -> Option<KeyValues> {
    let others = key_values.iter().filter(|(key, _)| *key != TASK_KEY).map(|(key, value)| (key, value.to_value()));
    KeyValues::collect(Origin::User, others.chain([(TASK_KEY, task.into())])).ok()
}

/// The reason of a failure handler that is no longer needed.
pub(crate) const WITHDRAWN: &str = "withdrawn, because its job was retried";
