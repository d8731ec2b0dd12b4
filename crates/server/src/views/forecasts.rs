//! Runs forecasts beside everything else. Each open console asks when its items start, so all callers share a result.
//!
//! ```text
//!  caller ─► is the forecast of this queue new enough? ─ yes ─► the same forecast
//!                                                      └ no ──► copy by reads ─► compute on a thread of its own
//! ```

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use willow_api::{Consistency, Id};
use willow_core::{
    ReadOperation, SpaceNumber,
    limiter::{Selector, Zone},
    queue::QueryQueues,
};
use willow_forecast::{
    Source, Workload,
    what_if::{self, Question},
    when,
};
use willow_query::Query;

use crate::{
    app::App, caches::CachedForecast, convert::forecast::Aged, reply::Failure, resources::threads::ended_early,
    space::InSpace,
};

/// A forecast is kept at least for this time.
const TTL_MIN: Duration = Duration::from_secs(1);
/// It is kept for this many times as long as it took to make. So a queue that is watched takes one percent of a processor.
const TTL_FACTOR: u32 = 100;
/// An older one is worth little.
const TTL_MAX: Duration = Duration::from_secs(5 * 60);
/// If a client asks for an item that came later, or that still waits after its range, it is kept only for this many
/// times as long.
const TTL_FACTOR_IF_WRONG: u32 = 10;
/// Who asks for a new item waits at most so long for this.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// Reads everything in a space. Handlers check first what their callers may see.
struct WholeSpace {
    app: Arc<App>,
    space: SpaceNumber,
    consistency: Consistency,
}

/// A forecast of the queue that knows these waiting items, unless they are too far behind.
pub(crate) async fn of_queue(
    app: &InSpace,
    queue: Id,
    items: &[Id],
    consistency: Consistency,
) -> Result<Aged, Failure> {
    let asked = Instant::now();
    let mut entry = app.forecasts.cached.entry((app.number(), queue)).await;
    if let Some(cached) = &*entry {
        let took = cached.ready - cached.started;
        let is_new = |item: &Id| !cached.forecast.items.contains_key(item);
        // In a long queue, some item is always new or late. If each caused a new forecast, this would cost too much.
        let is_short = !cached.forecast.lacks_items;
        let lacks_item = is_short && items.iter().any(is_new);
        let is_wrong = is_short && items.iter().any(|item| is_overdue(cached, item));
        let factor = if is_wrong { TTL_FACTOR_IF_WRONG } else { TTL_FACTOR };
        let is_fresh = cached.ready.elapsed() < (took * factor).clamp(TTL_MIN, TTL_MAX);
        if cached.started >= asked || (is_fresh && !lacks_item) {
            return Ok(aged(cached));
        }
        tokio::time::sleep_until((cached.ready + (took * TTL_FACTOR_IF_WRONG).min(WAIT_MAX)).into()).await;
    }
    let source = WholeSpace::of_queue(app, queue, consistency).await?;
    let turn = Arc::clone(&app.forecasts.estimate_turn).acquire_owned().await;
    let started = Instant::now();
    let workload = Workload::copy(&source, &[Selector::Id(queue)], when::HISTORY_ENTRIES).await?;
    // If the caller goes away, the next one gets this forecast.
    let compute = move || {
        let _turn = turn;
        let forecast = Arc::new(when::estimate(&workload));
        aged(entry.insert(CachedForecast { forecast, started, ready: Instant::now() }))
    };
    tokio::task::spawn_blocking(compute).await.map_err(|error| ended_early(&error))
}

/// Plays the past of these queues. Also returns the names of all queues that were played.
pub(crate) async fn what_if(
    app: &InSpace,
    queues: &[Id],
    question: Question,
    consistency: Consistency,
) -> Result<(Vec<String>, Result<what_if::Answer, what_if::Error>), Failure> {
    let source = match queues {
        [queue] => WholeSpace::of_queue(app, *queue, consistency).await?,
        _ => WholeSpace { app: Arc::clone(app), space: app.number(), consistency },
    };
    let turn = Arc::clone(&app.forecasts.what_if_turn).acquire_owned().await;
    let selectors: Vec<Selector> = queues.iter().copied().map(Selector::Id).collect();
    let workload = Workload::copy(&source, &selectors, what_if::HISTORY_ENTRIES / queues.len().max(1)).await?;
    let compute = move || {
        let _turn = turn;
        (workload.queue_names().map(str::to_owned).collect(), what_if::answer(&workload, &question))
    };
    tokio::task::spawn_blocking(compute).await.map_err(|error| ended_early(&error))
}

impl WholeSpace {
    /// The space that has the rules of a queue. An isolated queue has a space of its own.
    async fn of_queue(app: &InSpace, queue: Id, consistency: Consistency) -> Result<Self, Failure> {
        let query = Query { ids: Some(vec![queue]), ..Query::default() };
        let found = App::read(app, app.number(), QueryQueues { query }, consistency).await?;
        let space = found.items.first().and_then(|view| view.moved_to).unwrap_or_else(|| app.number());
        Ok(Self { app: Arc::clone(app), space, consistency })
    }
}

impl Source for WholeSpace {
    type Error = Failure;

    fn read<R>(&self, read: R) -> impl Future<Output = Result<R::Reply, Failure>> + Send
    where
        R: ReadOperation + Send,
        R::Reply: Send,
    {
        self.app.read(self.space, read, self.consistency)
    }

    fn zone(&self, name: &str, now_ms: u64) -> Option<Zone> {
        willow_node::zone(name, now_ms).ok()
    }
}

/// Whether the range of an item that still waits has passed since the forecast was made.
fn is_overdue(cached: &CachedForecast, item: &Id) -> bool {
    let times = cached.forecast.items.get(item).and_then(|start| start.times.ok());
    let range_ms = times.map_or(0, |times| times.latest_ms.saturating_sub(cached.forecast.made_ms));
    range_ms > 0 && Duration::from_millis(range_ms) < cached.started.elapsed()
}

fn aged(cached: &CachedForecast) -> Aged {
    let age_ms = u64::try_from(cached.started.elapsed().as_millis()).unwrap_or(u64::MAX);
    Aged { forecast: Arc::clone(&cached.forecast), age_ms }
}
