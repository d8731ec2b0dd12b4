//! Runs forecasts beside everything else. Each open console asks when its items begin, so all callers share an answer.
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
const KEPT_MIN: Duration = Duration::from_secs(1);
/// It is kept for this many times as long as it took to make. So a queue that is watched takes one percent of a processor.
const KEPT_FACTOR: u32 = 100;
/// An older one is worth little.
const KEPT_MAX: Duration = Duration::from_secs(5 * 60);
/// If somebody asks for an item that came later, or that still waits after its range, it is kept only for this many times as long.
const KEPT_FACTOR_IF_WRONG: u32 = 10;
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
    let mut place = app.forecasts.kept.place((app.number(), queue)).await;
    if let Some(kept) = &*place {
        let took = kept.ready - kept.begun;
        let is_new = |item: &Id| !kept.forecast.items.contains_key(item);
        // In a long queue, some item is always new or late. If each caused a new forecast, this would cost too much.
        let is_short = !kept.forecast.lacks_items;
        let lacks_item = is_short && items.iter().any(is_new);
        let is_wrong = is_short && items.iter().any(|item| is_overdue(kept, item));
        let factor = if is_wrong { KEPT_FACTOR_IF_WRONG } else { KEPT_FACTOR };
        let is_fresh = kept.ready.elapsed() < (took * factor).clamp(KEPT_MIN, KEPT_MAX);
        if kept.begun >= asked || (is_fresh && !lacks_item) {
            return Ok(aged(kept));
        }
        tokio::time::sleep_until((kept.ready + (took * KEPT_FACTOR_IF_WRONG).min(WAIT_MAX)).into()).await;
    }
    let source = WholeSpace::of_queue(app, queue, consistency).await?;
    let turn = Arc::clone(&app.forecasts.estimate_turn).acquire_owned().await;
    let begun = Instant::now();
    let workload = Workload::copy(&source, &[Selector::Id(queue)], when::HISTORY_ENTRIES).await?;
    // If the caller goes away, the next one gets this forecast.
    let compute = move || {
        let _turn = turn;
        let forecast = Arc::new(when::estimate(&workload));
        aged(place.insert(CachedForecast { forecast, begun, ready: Instant::now() }))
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
fn is_overdue(kept: &CachedForecast, item: &Id) -> bool {
    let times = kept.forecast.items.get(item).and_then(|start| start.times.ok());
    let range_ms = times.map_or(0, |times| times.latest_ms.saturating_sub(kept.forecast.made_ms));
    range_ms > 0 && Duration::from_millis(range_ms) < kept.begun.elapsed()
}

fn aged(kept: &CachedForecast) -> Aged {
    let age_ms = u64::try_from(kept.begun.elapsed().as_millis()).unwrap_or(u64::MAX);
    Aged { forecast: Arc::clone(&kept.forecast), age_ms }
}
