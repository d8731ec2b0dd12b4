//! Jobs, their logs, and statistics.

use willow_api::job::{
    AttemptLog, Figures, Job, Percentiles, QueueStats, StatsGroup, StatsOf, StatsRequest, StatsStep,
};
use willow_core::{limiter::Selector, limits::HISTORY_GROUP_KEYS, payload::Blob, queue as core};
use willow_model::{
    Key, fields,
    limits::PAGE_LIMIT,
    limits::PAGE_LIMIT_DEFAULT,
    words::{JobState, WorkResult},
};
use willow_query::{Filter, Op, Query};

use super::{condition, costs_out, item, known_key, misplaced, out_of_bounds, owned};
use crate::reply::Failure;

const STEP_MIN_MS: u64 = 1000;
const STEPS_MAX: u64 = 1000;
const DATA_GONE: &str = "the data is no longer kept: it has expired (keep_results_ms), was evicted, or was purged";
const LOGS_GONE: &str = "the logs are no longer kept: they have expired, or were evicted (max_record_bytes)";

/// `data_error` says why something could not be loaded.
pub(crate) fn job(view: core::JobView, with_data: bool, data_error: Option<String>) -> Job {
    let core::JobView { state, item, ending, output_bytes, ended_ago_ms, is_archived } = view;
    let (death, priority, progress) = (item.death, item.options.priority, owned(item.progress.clone()));
    let fields = item.options.job.as_ref().and_then(|job| job.fields.as_deref()).filter(|_| with_data);
    let fields = fields.map(super::task::texts).unwrap_or_default();
    let is_gone = with_data && item.data.is_none() && item.payload.is_none();
    let (output, output_error) = item::output(ending.as_ref().and_then(|ending| ending.output.as_ref()));
    let (waited_ms, worked_ms, item) = (item.waited_ms, item.worked_ms, item::item(item));
    Job {
        id: item.id,
        key_values: item.key_values,
        state,
        attempts: item.attempts,
        priority,
        age_ms: item.age_ms,
        content_type: item.content_type,
        data_bytes: item.data_bytes,
        output_bytes,
        death,
        error: item.reason.as_deref().map(|reason| core::error_of(reason).to_owned()),
        reason: item.reason,
        consumer: item.consumer,
        progress,
        waited_ms,
        worked_ms,
        ended_ago_ms,
        data: item.data,
        data_base64: item.data_base64,
        data_error: data_error.or_else(|| is_gone.then(|| DATA_GONE.to_owned())),
        output,
        output_error,
        failed_attempts: item.failed_attempts,
        group: item.group,
        group_index: item.group_index,
        after_groups: item.after_groups,
        costs: item.costs,
        used: ending.map(|ending| costs_out(&ending.used)).unwrap_or_default(),
        archived: is_archived,
        failure: item.failure,
        copy_of: item.copy_of,
        fields,
    }
}

/// The failures that a job itself remembers. They outlast the records of its attempts, and precede an upgrade.
pub(crate) fn failed_attempts(view: core::JobView, wall_ms: u64) -> Vec<core::AttemptLog> {
    let last = (view.state == JobState::Dead).then_some(view.item.attempts);
    let attempt = |failure: core::FailedAttempt| core::AttemptLog {
        attempt: failure.attempt,
        result: if Some(failure.attempt) == last { WorkResult::Dead } else { WorkResult::Failed },
        consumer: failure.consumer,
        reason: failure.reason,
        ended_ago_ms: wall_ms.saturating_sub(failure.ended_ms),
        worked_ms: failure.ended_ms.saturating_sub(failure.started_ms),
        traceback: failure.traceback,
        logs: None,
        has_lost_logs: false,
        version: None,
    };
    view.item.details.into_iter().flat_map(|details| details.past.failures).map(attempt).collect()
}

pub(crate) fn attempt(attempt: core::AttemptLog, error: Option<String>) -> AttemptLog {
    let text = |blob: Option<Blob>| Some(String::from_utf8_lossy(blob?.data()?).into_owned());
    AttemptLog {
        attempt: attempt.attempt,
        result: attempt.result,
        ended_ago_ms: attempt.ended_ago_ms,
        worked_ms: attempt.worked_ms,
        consumer: owned(attempt.consumer),
        version: attempt.version.as_deref().map(str::to_owned),
        reason: owned(attempt.reason),
        traceback: text(attempt.traceback),
        logs: text(attempt.logs),
        logs_error: error.or_else(|| attempt.has_lost_logs.then(|| LOGS_GONE.to_owned())),
    }
}

/// The read, and the most groups of the reply.
pub(crate) fn get_stats(
    queue: Selector,
    request: StatsRequest,
    wall_ms: u64,
) -> Result<(core::GetStats, usize), Failure> {
    let StatsRequest { query, of, since_ms, group_by, step_ms, limit } = request;
    let (of, fields) = match of {
        Some(StatsOf::Jobs) => (core::StatsOf::Jobs, &fields::JOBS),
        Some(StatsOf::Attempts) | None => (core::StatsOf::Attempts, &fields::HISTORY),
    };
    let query = condition(query.as_ref(), fields)?.unwrap_or_default();
    let ended = Key::new(fields::key_of("ended_ago_ms")).map_err(|error| Failure::unexpected(&error))?;
    let since = since_ms.map(|ms| Filter::term(ended, Op::Lte(ms.into())));
    let query = Query { filter: Filter::and(since.into_iter().chain([query.filter])), ..query };
    let keys = group_by.unwrap_or_default();
    if keys.len() > HISTORY_GROUP_KEYS {
        return Err(out_of_bounds("group_by", &format!("at most {HISTORY_GROUP_KEYS} keys")));
    }
    let key = |(at, key)| known_key(key, fields, &format!("group_by[{at}]"));
    let group_by = keys.into_iter().enumerate().map(key).collect::<Result<_, _>>()?;
    if let Some(step_ms) = step_ms {
        let since_ms = since_ms.ok_or_else(|| misplaced("step_ms", "steps need `since_ms`"))?;
        let least_ms = STEP_MIN_MS.max(since_ms.div_ceil(STEPS_MAX));
        if step_ms < least_ms {
            return Err(out_of_bounds(
                "step_ms",
                &format!("at least {least_ms}, for at most {STEPS_MAX} steps of a second or more"),
            ));
        }
    }
    let limit = limit.unwrap_or(PAGE_LIMIT_DEFAULT);
    if !(1..=PAGE_LIMIT).contains(&limit) {
        return Err(out_of_bounds("limit", &format!("1 to {PAGE_LIMIT}")));
    }
    Ok((core::GetStats { queue, of, query, group_by, steps: step_ms.map(|ms| (ms, wall_ms)) }, limit as usize))
}

pub(crate) fn stats(keys: &[Key], stats: core::Stats, limit: usize) -> QueueStats {
    let complete_for_ms = stats.complete_for_ms;
    let (groups, all) = stats.largest(limit);
    let others = all.total() - groups.iter().map(|group| group.totals.total()).sum::<u64>();
    let group = |core::StatsGroup { values, totals, steps }| StatsGroup {
        values: keys.iter().zip(values).filter_map(|(key, value)| Some((key.as_str().to_owned(), value?))).collect(),
        totals: figures(&totals),
        steps: steps.into_iter().map(|(start_ms, step)| StatsStep { start_ms, figures: figures(&step) }).collect(),
    };
    QueueStats { groups: groups.into_iter().map(group).collect(), totals: figures(&all), others, complete_for_ms }
}

fn figures(figures: &core::Figures) -> Figures {
    let &core::Figures { completed, failed, retried, cancelled, unfinished, first_failure_ago_ms, .. } = figures;
    Figures {
        total: figures.total(),
        completed,
        failed,
        retried,
        cancelled,
        unfinished,
        wait: percentiles(&figures.waited),
        run: percentiles(&figures.worked),
        first_failure_ago_ms,
        last_failure_ago_ms: figures.last_failure.map(|(ago_ms, _)| ago_ms),
        last_failure_item: figures.last_failure.map(|(_, item)| item),
    }
}

fn percentiles(durations: &core::Histogram) -> Option<Percentiles> {
    let mean_ms = durations.sum_ms.checked_div(durations.count)?;
    let [p50_ms, p90_ms, p99_ms] = durations.percentiles([50, 90, 99]);
    Some(Percentiles { p50_ms, p90_ms, p99_ms, max_ms: durations.max_ms, mean_ms })
}
