//! The names that fields, headers and calls of the API have on the command line. Errors of the server use those of the API.

use willow_api::{ErrorCode, Problem};

use crate::output::human_ms;

/// The commands for calls that an error advises.
const COMMANDS: &[(&str, &str)] = &[
    ("GET /v1/apps", "willow app list"),
    ("GET /v1/partitions", "willow space partitions"),
    ("GET /v1/queues/{queue}/taints", "willow queue taints"),
    ("GET /v1/spaces", "willow space list"),
    ("GET /v1/workers", "willow worker list"),
    ("POST /v1/item-groups", "willow group create"),
    ("POST /v1/queues", "willow queue create"),
    ("POST /v1/queues/{queue}/channels/query", "willow channel list"),
    ("POST /v1/queues/{queue}/dead-letters/query", "willow dead-letter list"),
    ("POST /v1/queues/{queue}/history/query", "willow history list"),
    ("POST /v1/queues/{queue}/jobs/query", "willow item find"),
    ("POST /v1/queues/{queue}/schedules/query", "willow schedule list"),
    ("POST /v1/spaces", "willow space create"),
];

/// What has happened, and what to do.
pub(crate) fn detail(problem: &Problem) -> String {
    let facts = &problem.facts;
    match (problem.code, &facts.field, &facts.bounds) {
        (ErrorCode::OutOfBounds, Some(field), Some(bounds)) => out_of_bounds(field, bounds),
        // The client has already retried it with the same id, which no other client knows.
        (ErrorCode::OutcomeUnknown, ..) => {
            let reason = facts.reason.as_ref().unwrap_or(&problem.detail);
            format!("{reason}; check whether the change was applied before you retry")
        }
        _ => problem.explain(|name| {
            let command = COMMANDS.iter().find(|(call, _)| *call == name);
            command.map_or_else(|| option(name), |(_, command)| format!("`{command}`"))
        }),
    }
}

/// `bounds` has numbers, or the name of another field for the permits of a semaphore.
fn out_of_bounds(field: &str, bounds: &str) -> String {
    let bounds = match field {
        "permits" => bounds.replace("max_permits", &option("max_permits")),
        _ if field.ends_with("_ms") => durations(bounds.trim_end_matches(" ms")),
        _ if field.ends_with("_bytes") => sizes(bounds),
        _ => bounds.to_owned(),
    };
    format!("{} is out of bounds: {bounds}", option(field))
}

/// The option for a field, or the name of the field if there is no option.
pub(crate) fn option(field: &str) -> String {
    // Settings of a queue for its items have the same options as those of an item.
    match field.strip_prefix("defaults.").unwrap_or(field) {
        // Depending on the command, this is `--ttl`, `--lease` or `--hold`.
        "ttl_ms" | "lease_ms" | "hold.ttl_ms" => "the lease".to_owned(),
        "tolerations" | "tolerations.key" => "--tolerate".to_owned(),
        "backoff.initial_ms" => "--backoff".to_owned(),
        "backoff.max_ms" => "--max-backoff".to_owned(),
        "order.round_robin.cursor" => "--cursor".to_owned(),
        "order.fair" => "--fair".to_owned(),
        field if field.starts_with("order.fair.weights") => "--fair-weight".to_owned(),
        field @ ("wait_ms" | "lifetime_ms" | "per_ms" | "delay_ms" | "expires_in_ms" | "amount" | "limit"
        | "permits" | "max_permits" | "max_items" | "max_bytes" | "max_attempts" | "max_dead_letters"
        | "history_bytes" | "priority" | "weight" | "idempotency_key" | "once_per" | "time_zone" | "owner"
        | "consumer" | "reason" | "by" | "request_id" | "guarantee" | "if_failed" | "max_runtime_ms"
        | "keep_results_ms" | "keep_ms" | "for_ms" | "batch_wait_ms" | "batch_key" | "pause_key" | "unit"
        | "keep_records_ms" | "max_record_bytes" | "metric_keys" | "anchor_date" | "group_index"
        | "on_failure" | "total" | "used" | "adaptive" | "pace" | "burst" | "signal" | "signal_rule"
        | "retry_after_ms") => {
            format!("--{}", field.strip_suffix("_ms").unwrap_or(field).replace('_', "-"))
        }
        "entries" => "the number of sets of key values".to_owned(),
        "costs" | "entries[0].costs" => "--cost".to_owned(),
        "items[0].used" => "--used".to_owned(),
        "items[0].signal" => "--signal".to_owned(),
        "items[0].signal_rule" => "--signal-rule".to_owned(),
        "items[0].pause_key" => "--pause-key".to_owned(),
        "items[0].checkpoint" => "the checkpoint".to_owned(),
        "on_failure.task" => "--on-failure-task".to_owned(),
        "on_failure.queue" => "--on-failure-queue".to_owned(),
        "each" => "--per".to_owned(),
        "keys_url" => "--keys-url".to_owned(),
        "Authorization: Bearer" => "`willow login` or --token-file".to_owned(),
        "denied_by" => "the table below".to_owned(),
        field if field.starts_with("grants[") => match field.split_once("].") {
            Some((_, "queues")) => "--queue".to_owned(),
            Some((_, part)) => format!("--{part}"),
            None => "the grant".to_owned(),
        },
        field => field
            .strip_prefix("quotas.")
            .map_or_else(|| field.to_owned(), |quota| format!("--{}", quota.replace('_', "-"))),
    }
}

/// `100 to 86400000` is `100ms to 1day`.
fn durations(bounds: &str) -> String {
    let human = |word: &str| word.parse().map_or_else(|_| word.to_owned(), human_ms);
    bounds.split(' ').map(human).collect::<Vec<_>>().join(" ")
}

/// `0 to 16777216` is `0 to 16MiB`.
fn sizes(bounds: &str) -> String {
    let human = |word: &str| match word.parse::<u64>() {
        Ok(bytes) if bytes > 0 && bytes.is_multiple_of(1 << 20) => format!("{}MiB", bytes >> 20),
        Ok(bytes) if bytes > 0 && bytes.is_multiple_of(1 << 10) => format!("{}KiB", bytes >> 10),
        _ => word.to_owned(),
    };
    bounds.split(' ').map(human).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn refusals_name_options_and_commands() {
        let said = |code, reason: &str, advice: &str| detail(&Problem::new(code, reason).advise(advice));
        let held = said(ErrorCode::LockHeld, "the lock is held", "wait with `wait_ms`, or retry later");
        assert_eq!(held, "the lock is held; wait with --wait, or retry later");
        let missing = said(ErrorCode::QueueNotFound, "no such queue", "create it with `POST /v1/queues`");
        assert_eq!(missing, "no such queue; create it with `willow queue create`");
        let unknown = said(ErrorCode::OutcomeUnknown, "the outcome is unknown", "retry with the same `request_id`");
        assert_eq!(unknown, "the outcome is unknown; check whether the change was applied before you retry");
        assert_eq!(detail(&Problem::new(ErrorCode::RuleNotFound, "no such rule")), "no such rule");
    }

    #[test]
    fn the_advised_commands_exist() {
        for (_, command) in COMMANDS {
            let mut words = command.split(' ').skip(1);
            let found = words.try_fold(crate::Args::command(), |outer, word| outer.find_subcommand(word).cloned());
            assert!(found.is_some(), "{command}");
        }
    }

    #[test]
    fn bounds_name_the_option_and_have_units() {
        let said = |field: &str, bounds: &str| {
            detail(&Problem::new(ErrorCode::OutOfBounds, "").at(field).with(|facts| facts.bounds = Some(bounds.into())))
        };
        assert_eq!(said("wait_ms", "0 to 300000"), "--wait is out of bounds: 0s to 5m");
        assert_eq!(said("ttl_ms", "100 to 86400000 ms"), "the lease is out of bounds: 100ms to 1day");
        assert_eq!(said("history_bytes", "0 to 16777216"), "--history-bytes is out of bounds: 0 to 16MiB");
        assert_eq!(said("permits", "1 to max_permits"), "--permits is out of bounds: 1 to --max-permits");
        assert_eq!(said("name", "at most 128 bytes"), "name is out of bounds: at most 128 bytes");
        assert_eq!(said("quotas.calls_at_once", "at least 1"), "--calls-at-once is out of bounds: at least 1");
        assert_eq!([option("grants[0].where"), option("grants[1].queues")], ["--where", "--queue"]);
    }
}
