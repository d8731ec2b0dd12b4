//! Compares three values of each setting of a queue: the declared one, the one declared before, and the current one.

use willow_model::{Key, words::Position};

use crate::{
    apps::desired::show_ms,
    queue::{FailureHandler, NO_MAX_BYTES, QueueSettings, TaskSettings},
};

/// A value, for people.
trait Show: Clone + PartialEq {
    fn show(&self, name: &str) -> String;
}

impl Show for u64 {
    fn show(&self, name: &str) -> String {
        match *self {
            NO_MAX_BYTES => "unlimited".into(),
            ms if name.ends_with("_ms") => show_ms(ms),
            number => number.to_string(),
        }
    }
}

impl Show for u32 {
    fn show(&self, name: &str) -> String {
        if name.contains("backoff") { (f64::from(*self) / 1000.0).to_string() } else { self.to_string() }
    }
}

impl Show for i32 {
    fn show(&self, _: &str) -> String {
        self.to_string()
    }
}

impl Show for bool {
    fn show(&self, _: &str) -> String {
        self.to_string()
    }
}

impl Show for Position {
    fn show(&self, _: &str) -> String {
        self.as_str().into()
    }
}

impl<T: Show> Show for Option<T> {
    fn show(&self, name: &str) -> String {
        self.as_ref().map_or_else(|| "unlimited".into(), |value| value.show(name))
    }
}

impl Show for Vec<Key> {
    fn show(&self, _: &str) -> String {
        format!("[{}]", self.iter().map(Key::as_str).collect::<Vec<_>>().join(" "))
    }
}

impl Show for FailureHandler {
    fn show(&self, _: &str) -> String {
        match (&self.task, &self.queue) {
            (Some(task), Some(queue)) => format!("{task} in {queue}"),
            (Some(name), None) | (None, Some(name)) => name.to_string(),
            (None, None) => "none".into(),
        }
    }
}

fn shown<T: Show>(name: &str, value: Option<&T>) -> Option<String> {
    Some(format!("{} {}", name.trim_end_matches("_ms"), value?.show(name)))
}

/// The settings of a task, for people.
pub(super) fn show_task(
    TaskSettings { max_attempts, backoff, lease_ms, max_runtime_ms, on_failure }: &TaskSettings,
) -> String {
    let parts = [
        shown("max_attempts", max_attempts.as_ref()),
        shown("backoff.initial_ms", backoff.initial_ms.as_ref()),
        shown("backoff.factor", backoff.factor_milli.as_ref()),
        shown("backoff.max_ms", backoff.max_ms.as_ref()),
        shown("backoff.jitter", backoff.jitter_milli.as_ref()),
        shown("lease_ms", lease_ms.as_ref()),
        shown("max_runtime_ms", max_runtime_ms.as_ref()),
        shown("on_failure", on_failure.as_ref()),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// The values that a declared setting is compared with.
pub(super) struct Known<'a> {
    pub(super) current: &'a QueueSettings,
    pub(super) declared_before: &'a QueueSettings,
    /// Those of a new queue.
    pub(super) defaults: &'a QueueSettings,
    /// Whether the declared value wins over any other.
    pub(super) resets: bool,
    /// Whether it wins if it was not declared before. A file may describe a queue that exists.
    pub(super) takes_over: bool,
    /// Whether a setting that is no longer declared counts as never declared.
    pub(super) forgets: bool,
    /// Whether it returns to its default, unless an operator has changed it.
    pub(super) reverts: bool,
}

/// The result of the comparison.
#[derive(Debug, Default)]
pub(super) struct Merged {
    /// What to change.
    pub(super) patch: QueueSettings,
    /// What was declared last.
    pub(super) declared: QueueSettings,
    /// The old and the new values of `patch`, for people.
    pub(super) before: Vec<String>,
    pub(super) after: Vec<String>,
    /// The current and the declared values that an operator has changed, likewise.
    pub(super) overridden: Vec<(String, String)>,
}

pub(super) fn merge(wanted: &QueueSettings, known: &Known<'_>) -> Merged {
    let mut merged = Merged::default();
    macro_rules! settings {
        ($($name:literal: $($field:ident).+,)+) => {$(
            let (new, current, before) = (&wanted.$($field).+, &known.current.$($field).+, &known.declared_before.$($field).+);
            // The declared value is what shows an operator's change, so it stays for a rollback.
            let is_changed = known.reverts && !known.resets && current != before && *current != known.defaults.$($field).+;
            let repeats_change = known.reverts && !known.resets && before.is_some() && current != before && current == new;
            let keeps = if new.is_some() { repeats_change } else { !known.forgets || is_changed };
            merged.declared.$($field).+.clone_from(if keeps { before } else { new });
            let new = if known.reverts && new.is_none() && current == before { &known.defaults.$($field).+ } else { new };
            if new.is_some() && new != current {
                let is_untouched = if before.is_some() { current == before } else { known.takes_over || *current == known.defaults.$($field).+ };
                let texts = [current, new].map(|value| shown($name, value.as_ref()).unwrap_or_default());
                if merged.note(texts, known.resets || is_untouched) {
                    merged.patch.$($field).+.clone_from(new);
                }
            }
        )+};
    }
    settings! {
        "max_items": max_items,
        "max_bytes": max_bytes,
        "max_dead_letters": max_dead_letters,
        "history_bytes": history_bytes,
        "keep_results_ms": keep_results_ms,
        "keep_records_ms": keep_records_ms,
        "max_record_bytes": max_record_bytes,
        "metric_keys": metric_keys,
        "on_failure": on_failure,
        "updatable": defaults.updatable,
        "max_attempts": defaults.max_attempts,
        "backoff.initial_ms": defaults.backoff.initial_ms,
        "backoff.factor": defaults.backoff.factor_milli,
        "backoff.max_ms": defaults.backoff.max_ms,
        "backoff.jitter": defaults.backoff.jitter_milli,
        "retry_position": defaults.retry_position,
        "lease_ms": defaults.lease_ms,
        "priority": defaults.priority,
        "weight": defaults.weight,
        "in_order": defaults.in_order,
        "max_runtime_ms": defaults.max_runtime_ms,
    }
    merged
}

impl Merged {
    /// Returns `changes`.
    fn note(&mut self, [current, new]: [String; 2], changes: bool) -> bool {
        if changes {
            self.before.push(current);
            self.after.push(new);
        } else {
            self.overridden.push((current, new));
        }
        changes
    }
}
