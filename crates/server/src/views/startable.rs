//! How many items of a queue could start now, for its API response and for metrics. Only expensive counts are cached.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    fmt,
    time::{Duration, Instant},
};

use futures_util::{StreamExt as _, stream};
use prometheus_client::{
    encoding::{DescriptorEncoder, EncodeMetric as _},
    metrics::{MetricType, gauge::ConstGauge},
    registry::Unit,
};
use willow_api::{Consistency, Id};
use willow_core::{
    SpaceNumber,
    limiter::Selector,
    queue::{Activity, CountStartable, Counts, GetActivity, QueueView},
};
use willow_model::Revision;

use super::data_usage::MAX_SERIES;
use crate::{app::App, caches::CachedStartable};

/// The budget of one count, in rows. It is enough for about 5,000 channels.
const MAX_ROWS: usize = 220_000;
/// The budget of all counts of a scrape together.
const SCRAPE_ROWS: usize = 1_000_000;
/// A count that costs more rows is cached.
const CHEAP_ROWS: usize = 5_000;
/// It is kept for this many times as long as it took, within these bounds. In tests, it never expires.
const TTL_FACTOR: u32 = 100;
const TTL_MIN: Duration = if cfg!(test) { TTL_MAX } else { Duration::from_secs(1) };
const TTL_MAX: Duration = Duration::from_secs(if cfg!(test) { 3600 } else { 15 });
/// How long a scrape waits for its counts, and how many run at once.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(if cfg!(test) { 60 } else { 2 });
const MAX_CONCURRENT: usize = 16;
/// A queue is busy if an item has started in the current minute of its activity, or in the one before.
const BUSY_MINUTES: usize = 2;

/// What is known of a queue before the count.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backlog {
    space: SpaceNumber,
    queue: Id,
    settings: (Revision, bool),
    counts: Counts,
    has_idle_workers: bool,
}

/// See the fields of [`willow_api::queue::Queue`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Runnable {
    pub(crate) startable: u64,
    pub(crate) total: u64,
    pub(crate) is_estimate: bool,
    /// How long the oldest startable item has been due.
    oldest_ms: u64,
}

impl Runnable {
    /// Short jobs start and end between two polls of an autoscaler, so a busy queue needs a slot even if it is empty now.
    /// `None` if that depends on an activity that is not known.
    fn at_least_one_if_busy(self, activity: Option<&Activity>) -> Option<Self> {
        if self.total > 0 {
            return Some(self);
        }
        let is_busy = activity?.minutes.iter().rev().take(BUSY_MINUTES).any(|minute| minute.started > 0);
        Some(Self { total: is_busy.into(), ..self })
    }
}

impl Backlog {
    /// A client that may see the view may also see the count.
    pub(crate) const fn of(space: SpaceNumber, view: &QueueView) -> Self {
        let settings = (view.revision, view.pauses.is_empty());
        Self { space, queue: view.id, settings, counts: view.counts, has_idle_workers: view.consumers_waiting > 0 }
    }

    /// `None` if the count fails, for example because it needs a node of an older version. An autoscaler must not see 0 then.
    pub(crate) async fn runnable(
        self,
        app: &App,
        consistency: Consistency,
        activity: Option<&Activity>,
    ) -> Option<Runnable> {
        self.count(app, consistency, MAX_ROWS).await?.at_least_one_if_busy(activity)
    }

    async fn runnable_for_scrape(self, app: &App, max_rows: usize) -> Option<Runnable> {
        let runnable = self.count(app, Consistency::Stale, max_rows).await?;
        let read = GetActivity { queue: Selector::Id(self.queue) };
        let activity =
            if runnable.total == 0 { app.read(self.space, read, Consistency::Stale).await.ok() } else { None };
        runnable.at_least_one_if_busy(activity.as_ref())
    }

    async fn count(self, app: &App, consistency: Consistency, max_rows: usize) -> Option<Runnable> {
        if self.counts.waiting == 0 {
            return Some(self.with_total(0, 0, false));
        }
        let key = (self.space, self.queue, consistency == Consistency::Stale, max_rows == MAX_ROWS);
        let entry = app.startable.entry(key).await;
        if let Some(cached) = entry.as_ref().filter(|it| it.settings == self.settings && Instant::now() < it.until) {
            return Some(self.with_total(cached.runnable, cached.oldest_ms, true));
        }
        // Clients wait for each other only if the last count was expensive.
        let locked = entry.is_some().then_some(entry);
        let started = Instant::now();
        let read = CountStartable { queue: Selector::Id(self.queue), max_rows, totals: BTreeMap::new() };
        let count = app.read(self.space, read, consistency).await.ok();
        // If in doubt, one worker must start. Its dequeue finds out which channels are blocked, and later counts skip those.
        let runnable = count.as_ref().map_or(0, |it| it.in_flight + it.items.max(it.may_have_more.into()));
        let oldest_ms = count.as_ref().map_or(0, |count| count.oldest_ms);
        let until = Instant::now() + (started.elapsed() * TTL_FACTOR).clamp(TTL_MIN, TTL_MAX);
        let is_expensive = count.as_ref().is_some_and(|count| count.rows > CHEAP_ROWS);
        let cached = is_expensive.then_some(CachedStartable { runnable, oldest_ms, settings: self.settings, until });
        match locked {
            Some(mut entry) => *entry = cached,
            None if is_expensive => *app.startable.entry(key).await = cached,
            None => {}
        }
        Some(self.with_total(runnable, oldest_ms, count?.is_estimate || is_expensive))
    }

    /// The count is from another moment than the view. Its total does not change when items start, so the rest is derived from it.
    fn with_total(self, total: u64, oldest_ms: u64, is_estimate: bool) -> Runnable {
        let Counts { waiting, in_flight, .. } = self.counts;
        let startable = total.saturating_sub(in_flight).min(waiting);
        Runnable { startable, total: startable + in_flight, is_estimate, oldest_ms }
    }
}

/// The time series of one queue.
#[derive(Debug)]
pub(super) struct Series {
    labels: Vec<(&'static str, String)>,
    backlog: Backlog,
    runnable: Option<Runnable>,
}

impl Series {
    pub(super) const fn new(labels: Vec<(&'static str, String)>, backlog: Backlog) -> Self {
        Self { labels, backlog, runnable: None }
    }
}

/// Keeps the queues with the most items that wait or are in flight. Of the empty ones, those with workers may be busy.
pub(super) fn limit_cardinality(all: &mut Vec<Series>) {
    all.sort_by_key(|Series { backlog, .. }| {
        (
            Reverse((backlog.counts.waiting + backlog.counts.in_flight, backlog.has_idle_workers)),
            backlog.space,
            backlog.queue,
        )
    });
    all.truncate(MAX_SERIES);
}

/// Counts for a scrape. Queues that do not respond in time get no time series.
pub(super) async fn count_all(app: &App, all: &mut Vec<Series>) {
    limit_cardinality(all);
    let backlogs: Vec<Backlog> = all.iter().map(|series| series.backlog).collect();
    let with_items = backlogs.iter().filter(|backlog| backlog.counts.waiting > 0).count();
    let max_rows = MAX_ROWS.min(SCRAPE_ROWS / with_items.max(1));
    let deadline = tokio::time::Instant::now() + SCRAPE_TIMEOUT;
    let count = |(at, backlog): (usize, Backlog)| async move {
        (at, tokio::time::timeout_at(deadline, backlog.runnable_for_scrape(app, max_rows)).await)
    };
    let mut answers = stream::iter(backlogs.into_iter().enumerate()).map(count).buffer_unordered(MAX_CONCURRENT);
    while let Some((at, answer)) = answers.next().await {
        all[at].runnable = answer.ok().flatten();
    }
}

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, all: &[Series]) -> fmt::Result {
    let mut gauges = |name: &str, help: &str, value: fn(Runnable) -> u64| {
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        let mut values = all.iter().filter_map(|series| Some((&series.labels, value(series.runnable?))));
        values.try_for_each(|(labels, value)| ConstGauge::new(value).encode(family.encode_family(labels)?))
    };
    gauges("queue_startable_items", "Items of one queue that could start now", |it| it.startable)?;
    let help = "Items of one queue that are in flight or could start now; at least 1 after a recent start";
    gauges("queue_runnable_items", help, |it| it.total)?;
    gauges("queue_startable_is_estimate", "1 if the startable items are an estimate", |it| it.is_estimate.into())?;
    let help = "How long the oldest item of one queue that could start now has been due";
    let mut family =
        encoder.encode_descriptor("queue_oldest_startable", help, Some(&Unit::Seconds), MetricType::Gauge)?;
    let mut values = all.iter().filter_map(|series| Some((&series.labels, series.runnable?.oldest_ms as f64 / 1e3)));
    values.try_for_each(|(labels, value)| ConstGauge::new(value).encode(family.encode_family(labels)?))
}
