//! What each renewal needs to know of its app. It is derived once after the versions change, so a renewal reads no declaration.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use willow_model::reserved::QUEUE_NAME;

use super::{App, Version};
use crate::{
    apps::{
        declaration::{DeclaredTask, TaskName},
        lineage,
    },
    types::app::VersionKey,
};

/// See the module.
#[derive(Debug)]
pub(in crate::apps) struct Summary {
    /// With those that only a rule names.
    pub(in crate::apps) queues: BTreeSet<Box<str>>,
    /// The newest version in force, and the other pools beside it.
    pub(in crate::apps) current: Vec<VersionKey>,
    /// For each version with workers.
    pub(in crate::apps) advice: BTreeMap<VersionKey, Vec<TaskAdvice>>,
    /// Whether one of its rules counts the items of every queue.
    pub(in crate::apps) limits_all_queues: bool,
}

/// What other versions have declared of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskAdvice {
    /// The task.
    pub task: TaskName,
    /// The fields that only others know.
    pub other_fields: Vec<Box<str>>,
    /// Its other names and queues, unless a live version has one as its own.
    pub other_names: Vec<TaskName>,
}

impl App {
    pub(in crate::apps) fn summary(&self) -> &Summary {
        self.summary.get_or_init(|| {
            let rules = || self.in_force().flat_map(|(_, it)| &it.rules);
            let named = || rules().map(|rule| rule.key_values.get(QUEUE_NAME).and_then(|queue| queue.as_str()));
            let (of_rules, limits_all_queues) =
                (named().flatten().map(Into::into), named().any(|queue| queue.is_none()));
            let queues = self.queues().chain(&self.isolated).cloned().chain(of_rules).collect();
            let current = self.current_pools().into_iter().map(|at| self.versions[at].key()).collect();
            Arc::new(Summary { queues, current, advice: self.advice(), limits_all_queues })
        })
    }

    fn advice(&self) -> BTreeMap<VersionKey, Vec<TaskAdvice>> {
        let index = lineage::index(&self.lineages);
        let live: BTreeSet<_> = self.live().flat_map(|it| &it.tasks).map(|task| &task.name).collect();
        let of_task = |task: &DeclaredTask| {
            let lineage = &self.lineages[*index.get(&task.name)?];
            let is_unknown = |field: &str| task.fields.as_ref().is_some_and(|own| own.iter().all(|it| **it != *field));
            let is_other = |name: &&TaskName| !live.contains(name) && !task.names().any(|own| own == **name);
            let other_fields: Vec<_> = lineage.fields.iter().filter(|field| is_unknown(field)).cloned().collect();
            let other_names: Vec<_> = lineage.names.iter().filter(is_other).cloned().collect();
            (!other_fields.is_empty() || !other_names.is_empty()).then(|| TaskAdvice {
                task: task.name.clone(),
                other_fields,
                other_names,
            })
        };
        let of_version = |it: &Version| it.declaration.iter().flat_map(|it| &it.tasks).filter_map(of_task).collect();
        self.versions.iter().filter(|it| it.workers > 0).map(|it| (it.key(), of_version(it))).collect()
    }
}
