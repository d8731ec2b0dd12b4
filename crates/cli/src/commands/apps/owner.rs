//! Who has declared a rule or a schedule, and what follows from an operator's change.

use serde::Serialize;
use willow_api::{limiter::Rule, schedule::Schedule};

use crate::{
    output::{Format, Output, printable},
    quote::word,
};

/// A row of a list. It has the declared value only if an operator has changed it.
#[derive(Serialize)]
pub(crate) struct Owned<T> {
    #[serde(flatten)]
    resource: T,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    declared_limit: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    declared_cron: Option<String>,
}

/// JSON stays as the API has it.
fn has_columns(output: &Output) -> bool {
    matches!(output.format(), Format::Table | Format::Csv)
}

pub(crate) fn rule_row(rule: Rule, output: &Output) -> Owned<Rule> {
    let declared = rule.declared.clone().filter(|_| has_columns(output));
    let declared_limit = declared.as_ref().and_then(|declared| match declared.limit {
        Some(limit) => declared.overridden.then(|| limit.to_string()),
        None => Some("no longer declared".to_owned()),
    });
    Owned { resource: rule, owner: declared.map(|declared| declared.app), declared_limit, declared_cron: None }
}

pub(crate) fn schedule_row(schedule: Schedule, output: &Output) -> Owned<Schedule> {
    let declared = schedule.declared.clone().filter(|_| has_columns(output));
    let changed = declared.as_ref().filter(|declared| declared.overridden);
    let declared_cron = changed.map(|declared| format!("{} ({})", declared.cron.join("; "), declared.time_zone));
    Owned { resource: schedule, owner: declared.map(|declared| declared.app), declared_limit: None, declared_cron }
}

/// Says how an operator's change of a rule ends.
pub(crate) fn note_rule(rule: &Rule) {
    let Some(declared) = &rule.declared else { return };
    let (app, reset) = (&declared.app, format!("willow app reset {} --rule {}", word(&declared.app), word(&rule.name)));
    match declared.limit {
        None => note(&format!("the app {app} no longer declares this rule; `{reset}` deletes it")),
        Some(limit) if declared.overridden => note(&format!(
            "the app {app} declares this rule with the limit {limit}; the change stays in force, also after deployments, until \
             `{reset}`"
        )),
        Some(_) => {}
    }
}

/// The same for a schedule of this queue.
pub(crate) fn note_schedule(queue: &str, schedule: &Schedule) {
    let Some(declared) = schedule.declared.as_ref().filter(|declared| declared.overridden) else { return };
    note(&format!(
        "the app {} declares this schedule differently; the change stays in force, also after deployments, until `willow app reset {} \
         --queue {}`",
        declared.app,
        word(&declared.app),
        word(queue)
    ));
}

pub(crate) fn note_deleted_rule(rule: &Rule) {
    if let Some(declared) = rule.declared.as_ref().filter(|declared| declared.limit.is_some()) {
        note_deleted(&declared.app, "rule", "set its limit to unlimited");
    }
}

pub(crate) fn note_deleted_schedule(schedule: &Schedule) {
    if let Some(declared) = &schedule.declared {
        note_deleted(&declared.app, "schedule", "pause it");
    }
}

fn note_deleted(app: &str, noun: &str, alternative: &str) {
    note(&format!(
        "the app {app} declares this {noun}, so it returns when a worker of the app starts, or its declaration is applied; remove it \
         from the declaration, or {alternative} instead"
    ));
}

fn note(text: &str) {
    eprintln!("note: {}", printable(text));
}
