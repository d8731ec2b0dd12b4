//! The journal of a space, as text for people.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::Value;
use willow_api::changes::{Change, Changed, QueryChangesRequest};
use willow_core::{
    journal::{Action, Entry, Kind, QueryJournal, Settings},
    queue as core,
};
use willow_model::limits::PAGE_LIMIT;

use super::{limiter, out_of_bounds, owned, queue, selector};
use crate::reply::Failure;

/// Changes on a page if the caller gives no limit. People rarely look further back.
const LIMIT_DEFAULT: u32 = 20;

pub(crate) fn query(request: QueryChangesRequest) -> Result<QueryJournal, Failure> {
    let QueryChangesRequest { of, id, queue, limit, before, .. } = request;
    let limit = limit.unwrap_or(LIMIT_DEFAULT);
    if !(1..=PAGE_LIMIT).contains(&limit) {
        return Err(out_of_bounds("limit", &format!("1 to {PAGE_LIMIT}")));
    }
    let kind = of.map(|of| match of {
        Changed::Rule => Kind::Rule,
        Changed::Override => Kind::Override,
        Changed::Lock => Kind::Lock,
        Changed::Queue => Kind::Queue,
        Changed::Channel => Kind::Channel,
        Changed::Schedule => Kind::Schedule,
        Changed::Space => Kind::Space,
    });
    Ok(QueryJournal { kind, thing: id.map(selector), queue: queue.map(selector), before, limit })
}

/// `space` is the name of the space.
pub(crate) fn change(entry: Entry, space: &str) -> Change {
    let summary = summary(&entry);
    let Entry { number, at_ms, by, kind, action, thing, reason, .. } = entry;
    let key_values = thing.key_values.filter(|_| thing.name.is_none()).map(|key_values| key_values.to_string());
    let id = || thing.id.map_or_else(|| space.to_owned(), |id| id.to_string());
    let name = owned(thing.name).or(key_values).unwrap_or_else(id);
    let parent = thing.parent.map(|(_, name)| name.into());
    Change {
        number,
        at: humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(at_ms)).to_string(),
        by: owned(by),
        what: format!("{}.{}", name_of(kind), name_of_action(action)),
        summary,
        id: thing.id,
        rule: parent.clone().filter(|_| kind == Kind::Override),
        queue: if kind == Kind::Queue { Some(name.clone()) } else { parent.filter(|_| kind != Kind::Override) },
        name,
        reason: owned(reason),
    }
}

const fn name_of(kind: Kind) -> &'static str {
    match kind {
        Kind::Rule => "rule",
        Kind::Override => "override",
        Kind::Lock => "lock",
        Kind::Queue => "queue",
        Kind::Channel => "channel",
        Kind::Schedule => "schedule",
        Kind::Space => "space",
    }
}

const fn name_of_action(action: Action) -> &'static str {
    match action {
        Action::Created => "created",
        Action::Updated => "updated",
        Action::Deleted => "deleted",
        Action::ForceReleased => "force_released",
        Action::Paused => "paused",
        Action::Draining => "draining",
        Action::Resumed => "resumed",
        Action::TaintsChanged => "taints_changed",
        Action::ItemsPurged => "items_purged",
        Action::ItemsCancelled => "items_cancelled",
        Action::ItemsRescheduled => "items_rescheduled",
        Action::DeadLettersPurged => "dead_letters_purged",
        Action::DeadLettersRedriven => "dead_letters_redriven",
        Action::Isolated => "isolated",
    }
}

/// Settings by name, as text.
type Shown = BTreeMap<String, String>;

fn summary(entry: &Entry) -> Option<String> {
    let mut parts = match (&entry.before, &entry.after) {
        (Some(before), Some(after)) => differences(&all(before), &all(after)),
        // All settings of a queue would be too many. The name is in the change already.
        (None, Some(Settings::Queue { .. })) | (Some(Settings::Queue { .. }), None) | (None, None) => Vec::new(),
        (Some(Settings::Taints(_)), None) => vec!["taints removed".to_owned()],
        (Some(only), None) | (None, Some(only)) => {
            let settings = all(only).into_iter().filter(|(name, text)| name != "name" && text != "enforce");
            settings.map(|(name, text)| format!("{name} {text}")).collect()
        }
    };
    if let Some(core::Removed { items, continuing }) = entry.items {
        let more = if continuing { " at once, and more later" } else { "" };
        parts.push(format!("{items} {}{more}", if items == 1 { "item" } else { "items" }));
    }
    let mut summary = parts.join(", ");
    if let Some(query) = entry.query.as_ref().map(ToString::to_string).filter(|query| !query.is_empty()) {
        summary = format!("{summary} where {query}").trim_start().to_owned();
    }
    (!summary.is_empty()).then_some(summary)
}

fn differences(before: &Shown, after: &Shown) -> Vec<String> {
    let gone = before.keys().filter(|name| !after.contains_key(*name));
    let names = after.keys().chain(gone).filter(|name| before.get(*name) != after.get(*name));
    let text = |of: &Shown, name: &String| of.get(name).cloned().unwrap_or_else(|| "none".to_owned());
    names.map(|name| format!("{name} {} → {}", text(before, name), text(after, name))).collect()
}

/// The settings, with the names that they have in the API.
fn all(settings: &Settings) -> Shown {
    let mut shown = Shown::new();
    let mut show = |name: &str, value: Value| flatten(name, value, &mut shown);
    match settings {
        Settings::Limit { name, limit, mode, guarantee, flow } => {
            show("name", (&**name).into());
            show("limit", json(limiter::limit_out(*limit)));
            show("per_ms", json(limiter::sliding_ms(*limit)));
            show("each", json(limit.calendar()));
            show("mode", json(mode));
            show("guarantee", json(guarantee));
            show("adaptive", json(flow.is_adaptive.then_some(true)));
            show("pace", json(flow.burst.map(|_| true)));
            show("burst", json(flow.burst.filter(|burst| *burst > 1)));
        }
        Settings::Queue { config, history_bytes } => {
            show("max_items", json(config.max_items));
            show("max_bytes", json(config.max_bytes));
            show("max_dead_letters", json(config.max_dead_letters));
            show("history_bytes", json(*history_bytes));
            show("keep_results_ms", json(config.keep_results_ms));
            show("keep_records_ms", json(config.keep_records_ms));
            show("max_record_bytes", json(config.max_record_bytes));
            show("metric_keys", json(config.metric_keys().collect::<Vec<_>>()));
            show("", json(queue::defaults(&config.defaults)));
        }
        Settings::Space { max_bytes } => show("max_bytes", json(max_bytes)),
        Settings::Taints(taints) => show("taints", taint_texts(taints)),
        Settings::Channel { metadata, taints } => {
            for (key, value) in metadata {
                show(key.as_str(), json(value));
            }
            show("taints", taint_texts(taints));
        }
        Settings::Schedule(core::Timetable { cron, time_zone, .. }) => {
            show("cron", cron.join("; ").into());
            show("time_zone", (&**time_zone).into());
        }
    }
    shown
}

fn taint_texts(taints: &[core::Taint]) -> Value {
    let text = |taint: &core::Taint| {
        if taint.value.is_empty() { taint.key.to_string() } else { format!("{}={}", taint.key, taint.value) }
    };
    if taints.is_empty() { Value::Null } else { taints.iter().map(text).collect::<Vec<_>>().join(" ").into() }
}

fn json(value: impl serde::Serialize) -> Value {
    serde_json::to_value(value).unwrap_or_default()
}

/// Adds a value. The fields of an object become values of their own.
fn flatten(name: &str, value: Value, shown: &mut Shown) {
    let text = match value {
        Value::Null => return,
        Value::Object(fields) => {
            let start = if name.is_empty() { String::new() } else { format!("{name}.") };
            return fields.into_iter().for_each(|(field, value)| flatten(&format!("{start}{field}"), value, shown));
        }
        Value::String(text) => text,
        value => value.to_string(),
    };
    shown.insert(name.to_owned(), text);
}
