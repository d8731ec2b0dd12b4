//! The columns of each list.

use serde_json::Value;

use super::{at, export::OPTIONS};

/// The columns of a table, as paths into the JSON of a response. The headings leave out `_ms` at the end. A column
/// that starts with `?` is optional: in every format, it appears only if a row has it.
pub(crate) type Columns = &'static [&'static str];

pub(crate) const BACKUP: Columns = &["name", "number", "revision", "time_ms"];
pub(crate) const HOLDERS: Columns =
    &["owner", "mode", "permits", "max_permits", "token", "depth", "held_for_ms", "expires_in_ms"];
pub(crate) const BLOCKING: Columns = &[
    "rule_name",
    "override_name",
    "bucket",
    "used",
    "requested",
    "limit",
    "?unit",
    "each|per_ms",
    "?paced",
    "waiting",
    "retry_after_ms",
];
pub(crate) const LOCKS: Columns =
    &["space", "id", "key_values", "holders.0.mode", "holders.0.owner", "holders.0.token", "holding", "waiting"];
pub(crate) const RULES: Columns = &[
    "space",
    "name",
    "key_values",
    "limit",
    "?unit",
    "each|per_ms",
    "time_zone",
    "?anchor_date",
    "?adaptive",
    "?pace",
    "?burst",
    "mode",
    "state",
    "overrides",
    "buckets",
    "shadow_denials",
    "revision",
    "?owner",
    "?declared_limit",
];
pub(crate) const OVERRIDES: Columns =
    &["name", "key_values", "limit", "guarantee", "each|per_ms", "?anchor_date", "state", "revision"];
pub(crate) const SHARES: Columns = &["name", "key_values", "guarantee", "used", "borrowed", "state"];
pub(crate) const COUNTERS: Columns = &["space", "id", "key_values", "amount", "held", "?costs"];
pub(crate) const BUCKETS: Columns = &[
    "fullness",
    "used",
    "limit",
    "?unit",
    "each|per_ms",
    "?paced",
    "waiting",
    "held_back",
    "key_values",
    "rule_name",
    "override_name",
    "isolated_queue",
    "mode",
    "?current_limit",
    "?breaker",
];
pub(crate) const FULLEST: Columns =
    &["fullness", "used", "limit", "?unit", "each|per_ms", "?paced", "held_back", "key_values", "rule_name"];
pub(crate) const HOLDS: Columns = &["key_values", "amount", "?costs", "owner", "expires_in_ms", "ttl_ms"];
pub(crate) const SESSIONS: Columns = &["owner", "locks", "waiting", "expires_in_ms"];
pub(crate) const CONSUMERS: Columns = &["consumer", "query", "max_items", "waits_ms", "ends_in_ms"];
pub(crate) const OLDEST: Columns = &["waits_ms", "queue", "key_values"];
pub(crate) const QUEUES: Columns = &[
    "space",
    "name",
    "state",
    "pauses",
    "counts.waiting",
    "counts.delayed",
    "counts.in_flight",
    "channels",
    "dead_letters",
    "consumers_waiting",
    "data_bytes",
    "max_bytes",
    "?records.archived_dead_letters",
];
pub(crate) const CHANNELS: Columns = &[
    "id",
    "key_values",
    "metadata",
    "counts.waiting",
    "counts.delayed",
    "counts.in_flight",
    "oldest_waiting_ms",
    "idle_ms",
];
pub(crate) const ITEMS: Columns = &[
    "id",
    "key_values",
    "state",
    "due_in_ms",
    "consumer",
    "cancelled",
    "attempts",
    "priority",
    "?costs",
    "?group",
    "age_ms",
    "begins",
    "reason",
    "data",
];
pub(crate) const DEAD_LETTERS: Columns =
    &["id", "key_values", "death", "attempts", "priority", "?costs", "?group", "age_ms", "reason", "data"];
pub(crate) const BORROWED: Columns = &["key_values", "consumer", "lease_expires_in_ms"];
pub(crate) const EXPLAINED_ITEM: Columns = &[
    "id",
    "key_values",
    "state",
    "attempts",
    "priority",
    "?costs",
    "?group",
    "age_ms",
    "due_in_ms",
    "consumer",
    "cancelled",
    "lease_expires_in_ms",
    "reason",
];
pub(crate) const HISTORY: Columns = &[
    "ended_ago_ms",
    "key_values",
    "result",
    "attempt",
    "waited_ms",
    "worked_ms",
    "?costs",
    "?used",
    "consumer",
    "reason",
    "item",
];
pub(crate) const DELIVERIES: Columns = &[
    "item",
    "lease_token",
    "key_values",
    "attempt",
    "expires_in_ms",
    "?timeout_in_ms",
    "?costs",
    "?group",
    "?checkpoint",
    "data",
];
pub(crate) const SCHEDULES: Columns = &[
    "key_values",
    "cron",
    "time_zone",
    "?paused",
    "next_at",
    "last.was_due_at",
    "last.not_added",
    "?owner",
    "?declared_cron",
];
pub(crate) const GRANTS: Columns = &["lock", "token", "mode", "depth"];
pub(crate) const RULE_REASONS: Columns = &[
    "name",
    "key_values",
    "mode",
    "verdict",
    "key",
    "limits.0.override_name",
    "limits.0.bucket",
    "limits.0.used",
    "limits.0.limit",
    "?limits.0.unit",
    "limits.0.each|per_ms",
    "limits.0.allowed",
];

pub(crate) const ITEM_GROUPS: Columns =
    &["key_values", "state", "total", "pending", "done", "failed", "cancelled", "age_ms"];
pub(crate) const GROUP_MEMBERS: Columns =
    &["index", "queue", "item", "key_values", "result", "state", "reason", "output", "?output_error"];
pub(crate) const FINISHED_ITEMS: Columns = &[
    "id",
    "key_values",
    "result",
    "attempts",
    "ended_ago_ms",
    "worked_ms",
    "?costs",
    "?used",
    "?group",
    "reason",
    "?data",
    "?output",
];

pub(crate) const JOBS: Columns = &[
    "id",
    "key_values",
    "state",
    "attempts",
    "age_ms",
    "ended_ago_ms",
    "waited_ms",
    "worked_ms",
    "reason",
    "?data",
    "?data_error",
    "?output",
];
pub(crate) const JOBS_CSV: Columns = &[
    "id",
    "key_values",
    "state",
    "attempts",
    "priority",
    "age_ms",
    "ended_ago_ms",
    "waited_ms",
    "worked_ms",
    "consumer",
    "death",
    "error",
    "reason",
    "?group",
    "?data",
    "?data_base64",
    "?data_error",
    "?output",
    "?output_error",
];
pub(crate) const ATTEMPT_LOGS: Columns = &[
    "attempt",
    "result",
    "ended_ago_ms",
    "worked_ms",
    "consumer",
    "reason",
    "traceback",
    "logs",
    "?logs_error",
    "?version",
];

pub(crate) const APPS: Columns = &["name", "in_force", "other_versions", "workers", "tasks"];
pub(crate) const APP_VERSIONS: Columns = &["version", "?pool", "in_force", "workers", "introduced_ago_ms"];
pub(crate) const APP_TASKS: Columns = &["queue", "task", "version"];
pub(crate) const DECLARATION_CHANGES: Columns = &["action", "kind", "name", "before", "after"];
pub(crate) const WORKERS: Columns =
    &["name", "app", "version", "in_force", "busy", "slots", "age_ms", "seen_ago_ms", "tasks"];
pub(crate) const UNSERVED_JOBS: Columns = &["queue", "task", "jobs", "reason"];

/// The paths of the columns, without the optional ones that no row has.
pub(super) fn present(columns: Columns, rows: &[Value]) -> Vec<&'static str> {
    let is_filled = |path: &str| rows.iter().any(|row| at(row, path.trim_start_matches(OPTIONS)).is_some());
    columns
        .iter()
        .filter_map(|column| column.strip_prefix('?').map_or(Some(*column), |path| is_filled(path).then_some(path)))
        .collect()
}
