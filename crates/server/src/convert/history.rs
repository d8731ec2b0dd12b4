//! The history of a queue.

use willow_api::history::{Activity, CountHistoryRequest, HistoryCounts, HistoryEntry, HistoryGroup, Minute};
use willow_core::{limiter::Selector, limits, queue as core};
use willow_model::{Key, fields};

use super::{costs_out, invalid, item::as_json, out_of_bounds, owned, some_query_with};
use crate::reply::Failure;

pub(crate) fn entry(view: core::HistoryView) -> HistoryEntry {
    let entry = view.entry;
    HistoryEntry {
        item: entry.item,
        key_values: entry.key_values,
        result: entry.result,
        reason: owned(entry.reason),
        consumer: owned(entry.consumer),
        attempt: entry.attempt,
        waited_ms: entry.waited_ms,
        worked_ms: entry.worked_ms,
        age_ms: entry.enqueued_ms.map(|enqueued_ms| entry.ended_ms.saturating_sub(enqueued_ms)),
        ended_ago_ms: view.ended_ago_ms,
        output: entry.output.as_deref().and_then(as_json),
        progress: owned(entry.progress),
        costs: costs_out(&entry.costs),
        used: costs_out(&entry.used),
    }
}

pub(crate) fn count(queue: Selector, request: CountHistoryRequest) -> Result<core::CountHistory, Failure> {
    let query = some_query_with(request.query.as_ref(), &fields::HISTORY)?.unwrap_or_default();
    let keys = request.group_by.unwrap_or_else(|| ["result", "reason"].map(fields::key_of).into());
    if !(1..=limits::HISTORY_GROUP_KEYS).contains(&keys.len()) {
        return Err(out_of_bounds("group_by", &format!("1 to {} keys", limits::HISTORY_GROUP_KEYS)));
    }
    let key = |(at, key): (usize, String)| {
        Key::new(key).map_err(|error| Failure::from(invalid::key_values(&error, format!("group_by[{at}]"))))
    };
    let group_by = keys.into_iter().enumerate().map(key).collect::<Result<_, _>>()?;
    Ok(core::CountHistory { queue, query, group_by })
}

pub(crate) fn counts(keys: &[Key], counts: core::HistoryCounts) -> HistoryCounts {
    let group = |group: core::HistoryGroup| {
        let pairs = keys.iter().zip(group.values).filter_map(|(key, value)| Some((key.as_str().to_owned(), value?)));
        HistoryGroup { values: pairs.collect(), count: group.count, worked_ms: group.worked_ms }
    };
    HistoryCounts { groups: counts.groups.into_iter().map(group).collect(), others: counts.others }
}

pub(crate) fn activity(activity: &core::Activity) -> Activity {
    Activity { minutes: activity.minutes.iter().map(minute).collect() }
}

pub(crate) fn minute(minute: &core::Minute) -> Minute {
    let core::Minute { number: _, enqueued, started, done, failed, dead, cancelled, waited_ms, worked_ms } = *minute;
    Minute { enqueued, started, done, failed, dead, cancelled, waited_ms, worked_ms }
}
