//! Results that are expensive to compute, and that many clients share. `views` fills and reads them.

mod keyed;

use std::{sync::Arc, time::Instant};

use tokio::sync::Semaphore;
use willow_api::{Id, Problem, overview::Overview};
use willow_core::{SpaceNumber, access::Right};
use willow_forecast::when::Forecast;
use willow_model::Revision;

use keyed::KeyedCache;

/// Forecasts that are kept at the same time, each with up to 300 KB.
const QUEUES: usize = 100;
/// Overviews that are cached at the same time, each with some KB.
const OVERVIEWS: usize = 200;
/// Counts of startable items that are cached at the same time, each with about 200 bytes.
const COUNTS: usize = 10_000;
/// Spaces whose adaptive rules are cached at the same time, each with up to 100 rules of about 100 bytes.
const SPACES: usize = 10_000;

/// The newest forecasts.
#[derive(Debug)]
pub(crate) struct Forecasts {
    pub(crate) cached: KeyedCache<(SpaceNumber, Id), CachedForecast, QUEUES>,
    /// One estimate and one what-if run at a time. This bounds their memory, and leaves processors to others.
    pub(crate) estimate_turn: Arc<Semaphore>,
    pub(crate) what_if_turn: Arc<Semaphore>,
}

#[derive(Debug)]
pub(crate) struct CachedForecast {
    pub(crate) forecast: Arc<Forecast>,
    pub(crate) started: Instant,
    pub(crate) ready: Instant,
}

impl Default for Forecasts {
    fn default() -> Self {
        let turn = || Arc::new(Semaphore::new(1));
        Self { cached: KeyedCache::default(), estimate_turn: turn(), what_if_turn: turn() }
    }
}

/// The clients that share an overview: its space, whether reads are stale, and the rights. `None` stands for all
/// clients that may see everything.
type Audience = (SpaceNumber, bool, Option<(Right, u64)>);

/// The newest overviews.
pub(crate) type Overviews = KeyedCache<Audience, CachedOverview, OVERVIEWS>;

#[derive(Debug)]
pub(crate) struct CachedOverview {
    /// An error is cached too, so that the clients that waited for it do not all retry.
    pub(crate) overview: Result<Overview, Problem>,
    pub(crate) made: Instant,
    pub(crate) until: Instant,
}

/// Expensive counts of startable items: by space, queue, whether the read was stale, and whether it had the full budget.
pub(crate) type StartableCounts = KeyedCache<(SpaceNumber, Id, bool, bool), CachedStartable, COUNTS>;

#[derive(Debug)]
pub(crate) struct CachedStartable {
    /// The items that were startable or in flight.
    pub(crate) runnable: u64,
    pub(crate) oldest_ms: u64,
    /// The revision of the queue, and whether it had no pauses. A change invalidates the count.
    pub(crate) settings: (Revision, bool),
    pub(crate) until: Instant,
}

/// The adaptive rules of each space, for metrics.
pub(crate) type AdaptiveRules = KeyedCache<SpaceNumber, CachedAdaptiveRules, SPACES>;

#[derive(Debug)]
pub(crate) struct CachedAdaptiveRules {
    pub(crate) rules: Vec<AdaptiveRule>,
    pub(crate) until: Instant,
}

#[derive(Clone, Debug)]
pub(crate) struct AdaptiveRule {
    pub(crate) name: Box<str>,
    /// Its buckets below their ceiling, and those of them whose circuit breaker is not closed.
    pub(crate) lowered: u64,
    pub(crate) open: u64,
    /// The current limit and the ceiling of the lowest of them. If there is none, both are the rule's limit.
    pub(crate) lowest: u64,
    pub(crate) ceiling: u64,
}
