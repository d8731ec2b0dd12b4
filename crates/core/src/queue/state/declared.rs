//! What the plans of [`crate::apps`] must know of queues.

use std::sync::Arc;

use willow_model::KeyValues;
use willow_query::Filter;

use crate::{
    Refusal,
    ids::Selector,
    limits,
    queue::{NO_MAX_BYTES, Queues},
    types::{
        item::{SomeBackoff, SomeItemOptions},
        queue::{QueueConfig, Timetable},
        task::{QueueDeclaration, QueueSettings},
    },
};

impl QueueSettings {
    /// All settings of a queue that is created with this configuration.
    pub(crate) fn of_new(config: &QueueConfig) -> Self {
        let keep_results_ms = Some(config.keep_results_ms.unwrap_or(limits::KEEP_RESULTS_DEFAULT_MS));
        Self { keep_results_ms, ..Self::of(config, limits::HISTORY_BYTES_DEFAULT) }
    }

    /// Its `max_items`, or else its `max_bytes`.
    pub(crate) fn size_limit(&self) -> Option<u64> {
        self.max_items.flatten().or_else(|| self.max_bytes.filter(|it| *it != NO_MAX_BYTES))
    }

    fn of(config: &QueueConfig, history_bytes: u64) -> Self {
        let (options, backoff) = (&config.defaults, config.defaults.backoff);
        Self {
            max_items: Some(config.max_items),
            max_bytes: Some(config.max_bytes.unwrap_or(NO_MAX_BYTES)),
            max_dead_letters: Some(config.max_dead_letters),
            history_bytes: Some(history_bytes),
            keep_results_ms: Some(config.keep_results_ms.unwrap_or(0)),
            keep_records_ms: Some(config.keep_records_ms()),
            max_record_bytes: Some(config.max_record_bytes.unwrap_or(0)),
            metric_keys: Some(config.metric_keys().filter_map(|key| willow_model::Key::new(key).ok()).collect()),
            on_failure: Some(config.on_failure.clone().unwrap_or_default()),
            defaults: SomeItemOptions {
                updatable: Some(options.updatable),
                max_attempts: Some(options.max_attempts),
                backoff: SomeBackoff {
                    initial_ms: Some(backoff.initial_ms),
                    factor_milli: Some(backoff.factor_milli),
                    max_ms: Some(backoff.max_ms),
                    jitter_milli: Some(backoff.jitter_milli),
                },
                retry_position: Some(options.retry_position),
                lease_ms: Some(options.lease_ms),
                priority: Some(options.priority),
                weight: Some(options.weight),
                in_order: Some(options.in_order),
                max_runtime_ms: Some(options.max_runtime_ms.unwrap_or(0)),
            },
        }
    }
}

impl Queues {
    /// The settings of a queue, and what is declared of it. `None` if there is no such queue.
    pub(crate) fn declared_state(&self, name: &str) -> Option<(QueueSettings, Arc<QueueDeclaration>)> {
        let slot = self.active_queue(&Selector::Name(name.into())).ok()?;
        let row = self.queue_row(slot);
        Some((QueueSettings::of(&row.config, self.histories.max_bytes(slot)), row.declared.clone().unwrap_or_default()))
    }

    /// The conditions of the taints of a queue, and of its pauses without an end.
    pub(crate) fn blocking_filters(&self, name: &str) -> impl Iterator<Item = &Filter> + use<'_> {
        self.active_queue(&Selector::Name(name.into())).into_iter().flat_map(|slot| {
            let pauses = self.queue_row(slot).pauses.iter().filter(|it| it.until_ms.is_none()).flat_map(|it| &it.query);
            pauses.map(|it| &it.filter).chain(self.query_taints.of(slot).iter().map(|it| &it.filter))
        })
    }

    pub(crate) fn name_of(&self, queue: &Selector) -> Option<&str> {
        Some(&self.queue_row(self.find_queue(queue)?).name)
    }

    /// The names of the queues of which anything is declared.
    pub(crate) fn declared_queues(&self) -> impl Iterator<Item = &str> {
        self.directory.declared().iter().map(|name| &**name)
    }

    /// The timetable of a schedule, whether an operator has changed it since it was declared, and whether it is paused.
    pub(crate) fn stored_schedule(&self, queue: &str, key_values: &KeyValues) -> Option<(&Timetable, bool, bool)> {
        let slot = self.schedules.slot_of(self.queue_row(self.directory.find(queue)?), key_values)?;
        let schedule = self.schedules.get(slot);
        Some((&schedule.timetable, schedule.is_overridden(), schedule.is_paused))
    }

    /// Whether running jobs are still getting the costs of new limits.
    pub(crate) fn is_recounting(&self) -> bool {
        let mut queues =
            self.declared_queues().filter_map(|name| self.directory.find(name)).map(|it| self.queue_row(it));
        queues.any(|queue| queue.recount_from.is_some() && !queue.deleting && queue.moved_to.is_none())
    }

    pub(crate) fn isolated_names(&self) -> impl Iterator<Item = &Box<str>> {
        self.directory.moved().iter().map(|queue| &self.queue_row(*queue).name)
    }

    pub(crate) fn has_isolated(&self) -> bool {
        !self.directory.moved().is_empty()
    }

    pub(crate) fn is_isolated(&self, name: &str) -> bool {
        self.check_not_moved(name).is_err()
    }

    /// Sends a read about an isolated queue to its space.
    pub(crate) fn check_not_moved(&self, name: &str) -> Result<(), Refusal> {
        let space = self.directory.find(name).and_then(|slot| self.queue_row(slot).moved_to);
        space.map_or(Ok(()), |space| Err(Refusal::QueueMoved { space }))
    }
}
