//! Schedules.

use willow_api::{
    item::NewItem,
    schedule::{IfOverlapping, LastDue, Schedule, ScheduleDeclaration, SetScheduleRequest},
};
use willow_core::{id_of, limiter::Selector, queue as core};
use willow_model::{Id, Kind, Revision};
use willow_node::{next_due, on_the_clock};

use super::{UTC, item, misplaced, queue, task};
use crate::reply::Failure;

/// The parts of a cron expression, and how many values each has. Most expressions have no seconds.
const PARTS: [(&str, u32); 6] = [
    ("seconds", 60),
    ("minutes", 60),
    ("hours", 24),
    ("days of the month", 31),
    ("months", 12),
    ("days of the week", 7),
];

/// What is wrong with a step that is longer than its part. It would select only the first value, so `*/90` in the minutes would be
/// once an hour. Schedules that have such a step already keep it.
fn find_long_step(expression: &str) -> Option<String> {
    let given: Vec<&str> = expression.split_whitespace().collect();
    let parts = if given.len() == 5 { &PARTS[1..] } else { &PARTS[..] };
    let step = |part: &str| part.split_once('/').and_then(|(_, step)| step.parse::<u32>().ok());
    given.iter().zip(parts).find_map(|(part, (name, values))| {
        let step = part.split(',').filter_map(step).find(|step| step > values)?;
        Some(format!(
            "{part:?} has a step of {step}, but there are only {values} {name}, so it would not do what you expect; use several \
             expressions, such as \"0 */3 * * *\" and \"30 1-23/3 * * *\" for every 90 minutes"
        ))
    })
}

/// `now_ms` is in ms since the Unix epoch.
pub(crate) fn set(request: SetScheduleRequest, queue: Selector, now_ms: u64) -> Result<core::SetSchedule, Failure> {
    if request.item.once_per.is_some() {
        return Err(misplaced("item.once_per", "a recurring item cannot have this; `cron` says how often it is added"));
    }
    if request.item.traceparent.is_some() {
        return Err(misplaced("item.traceparent", "a recurring item belongs to no trace"));
    }
    if request.item.due_at.is_some() {
        return Err(misplaced("item.due_at", "a recurring item has no such time; `cron` says when it is added"));
    }
    if request.item.source.is_some() {
        return Err(misplaced("item.source", "a recurring item comes from its schedule, and from no other source"));
    }
    let item = item::new_item(request.item, now_ms).map_err(|failure| failure.inside("item."))?;
    if item.idempotency_key.is_some() {
        let why = "a recurring item cannot have one, because only the first one would be added";
        return Err(misplaced("item.idempotency_key", why));
    }
    if let Some(mistake) = request.cron.iter().find_map(|expression| find_long_step(expression)) {
        return Err(misplaced("cron", &mistake));
    }
    let timetable = core::Timetable {
        cron: request.cron.into_iter().map(Into::into).collect(),
        time_zone: request.time_zone.as_deref().unwrap_or(UTC).into(),
        if_missed: request.if_missed.unwrap_or_default(),
        if_overlapping: request.if_overlapping.unwrap_or_default(),
    };
    let due_ms = next_due(&timetable, now_ms).map_err(|error| {
        let field = if matches!(error, willow_node::TimetableError::NoSuchTimeZone(_)) { "time_zone" } else { "cron" };
        misplaced(field, &error.to_string())
    })?;
    if due_ms.is_none() {
        return Err(misplaced(
            "cron",
            "these expressions match no time in the coming years; there is no 30 February, for example",
        ));
    }
    Ok(core::SetSchedule { queue, item, timetable, due_ms })
}

/// The schedule that a command has set. The reply of the command has no revision, so that is 0.
pub(crate) fn as_set(set: core::SetSchedule) -> core::ScheduleView {
    let core::SetSchedule { queue, item, timetable, due_ms } = set;
    let channel = Id::derive(Kind::Channel, Some(id_of(&queue)), item.key_values.as_bytes());
    core::ScheduleView {
        channel,
        item,
        timetable,
        revision: Revision(0),
        due_ms,
        last: None,
        is_paused: false,
        owner: None,
    }
}

pub(crate) fn schedule(view: core::ScheduleView) -> Schedule {
    let core::Timetable { cron, time_zone, if_missed, if_overlapping } = view.timetable;
    let last = view.last.map(|core::LastDue { due_ms, added }| {
        let (item, not_added) = match added {
            Some(Ok(item)) => (Some(item), None),
            // Who may see schedules need not see the rules.
            Some(Err(core::Error::BacklogFull { .. })) => {
                (None, Some("a rule allowed no more items to wait".to_owned()))
            }
            Some(Err(error)) => (None, Some(error.to_string())),
            None => (None, Some("the cluster was unavailable at this time".to_owned())),
        };
        LastDue { was_due_at: on_the_clock(due_ms, &time_zone), item, not_added }
    });
    Schedule {
        channel: view.channel,
        key_values: view.item.key_values.clone(),
        cron: cron.into_iter().map(Into::into).collect(),
        if_missed,
        next_at: view.due_ms.map(|due_ms| on_the_clock(due_ms, &time_zone)),
        time_zone: time_zone.into(),
        last,
        revision: view.revision,
        paused: view.is_paused,
        item: new_item(view.item),
        if_overlapping: Some(if_overlapping).filter(|it| *it != IfOverlapping::default()),
        declared: view.owner.map(|owner| ScheduleDeclaration {
            cron: task::texts(&owner.timetable.cron),
            time_zone: owner.timetable.time_zone.into(),
            overridden: owner.is_overridden,
            app: owner.app.into(),
        }),
    }
}

/// The item as the caller has given it.
fn new_item(item: core::NewItem) -> NewItem {
    let (data, data_base64) = item::data_out(&item.data, &item.content_type);
    let mut shown = NewItem::new(item.key_values);
    shown.content_type = data_base64.is_some().then(|| item.content_type.into());
    (shown.data, shown.data_base64) = (data, data_base64);
    shown.set_options(queue::some_options_out(item.options));
    shown.delay_ms = (item.delay_ms > 0).then_some(item.delay_ms);
    shown.expires_in_ms = item.expires_in_ms;
    shown.costs = super::costs_out(&item.costs);
    let timing = item.timing.map_or_else(core::Timing::default, |timing| *timing);
    shown.postpone_max_ms = timing.postpone_max_ms;
    (shown.after, shown.if_failed) = item::after_out(timing.after);
    shown.traceparent = item.trace.as_deref().map(str::to_owned);
    shown.declared = item.declared.map(|declared| task::declaration_out(*declared));
    shown.on_failure = item.on_failure.map(|handler| queue::handler_out(*handler));
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_longer_than_its_part_is_refused() {
        for fine in ["*/15 * * * *", "*/60 */24 * * *", "0 0 */12 1-31/7 * MON-FRI", "5,10-50/20 * * * *", "@daily", ""]
        {
            assert_eq!(find_long_step(fine), None, "{fine}");
        }
        for (long, part) in
            [("*/90 * * * *", "60 minutes"), ("0 */36 * * *", "24 hours"), ("0,5/61 0 0 * * *", "60 seconds")]
        {
            assert!(find_long_step(long).is_some_and(|mistake| mistake.contains(part)), "{long}");
        }
    }
}
