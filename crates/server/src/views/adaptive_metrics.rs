//! The metrics of adaptive limits, by rule. Their number is bounded.
//!
//! Each page of buckets scans all those of its space that have adapted, which can be tens of thousands. So the result of a slow scan
//! is cached. The scan runs in a task of its own: a scrape that cannot wait for it reports the previous result.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    fmt,
    sync::Arc,
    time::{Duration, Instant},
};

use prometheus_client::{
    encoding::{DescriptorEncoder, EncodeMetric as _},
    metrics::{MetricType, gauge::ConstGauge},
};
use willow_api::{Consistency, Id};
use willow_core::{
    SpaceNumber,
    limiter::{BreakerState, BucketView, QueryBuckets, QueryRules},
};
use willow_model::{Key, Value, fields, limits::PAGE_LIMIT};
use willow_query::{Direction, Filter, Missing, Op, OrderBy, Query};

use super::data_usage::{MAX_SERIES, label};
use crate::{
    app::App,
    caches::{AdaptiveRule, CachedAdaptiveRules},
    reply::Failure,
};

/// The most pages of rules, and of buckets, that are read in a space.
const PAGES: usize = 10;
/// A result is kept for this many times as long as it took, up to a bound.
const TTL_FACTOR: u32 = 100;
const TTL_MAX: Duration = Duration::from_secs(if cfg!(test) { 1 } else { 300 });
/// How long a scrape waits for a new result.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(if cfg!(test) { 60 } else { 1 });

/// The time series of one rule.
#[derive(Debug)]
pub(super) struct Series {
    labels: [(&'static str, String); 2],
    rule: AdaptiveRule,
}

/// Empty if the first scan has not ended yet, or the last one has failed.
pub(super) async fn of_space(app: &Arc<App>, space: SpaceNumber, name: &str) -> Vec<Series> {
    let (mut rules, is_due) = {
        let mut entry = app.adaptive_rules.entry(space).await;
        let cached = entry.get_or_insert_with(|| CachedAdaptiveRules { rules: Vec::new(), until: Instant::now() });
        let is_due = cached.until <= Instant::now();
        if is_due {
            // Other scrapes start no second scan.
            cached.until = Instant::now() + TTL_MAX;
        }
        (cached.rules.clone(), is_due)
    };
    if is_due
        && let Ok(Ok(new)) = tokio::time::timeout(SCRAPE_TIMEOUT, tokio::spawn(refresh(Arc::clone(app), space))).await
    {
        rules = new;
    }
    rules.into_iter().map(|rule| Series { labels: [label("space", name), label("rule", &rule.name)], rule }).collect()
}

async fn refresh(app: Arc<App>, space: SpaceNumber) -> Vec<AdaptiveRule> {
    let started = Instant::now();
    let result = scan(&app, space).await;
    // The time that a read has waited for a leader says nothing about its cost.
    let ttl = if result.is_ok() { (started.elapsed() * TTL_FACTOR).min(TTL_MAX) } else { Duration::ZERO };
    let mut rules = result.unwrap_or_default();
    rules.sort_by_key(urgency);
    rules.truncate(MAX_SERIES);
    *app.adaptive_rules.entry(space).await =
        Some(CachedAdaptiveRules { rules: rules.clone(), until: Instant::now() + ttl });
    rules
}

async fn scan(app: &App, space: SpaceNumber) -> Result<Vec<AdaptiveRule>, Failure> {
    let mut rules = adaptive_rules(app, space).await?;
    if rules.is_empty() {
        return Ok(Vec::new());
    }
    let key = field("current_limit");
    // Open breakers have a limit of 0, so they come first.
    let order_by = vec![OrderBy { key: key.clone(), direction: Direction::Asc, missing: Missing::Last }];
    let mut query = Query { order_by, limit: PAGE_LIMIT, ..Query::of(Filter::term(key, Op::Exists(true))) };
    for _ in 0..PAGES {
        let read = QueryBuckets { query: query.clone(), of_rules: Filter::all() };
        let page = app.read(space, read, Consistency::Stale).await?;
        for bucket in &page.items {
            rules.get_mut(&bucket.rule).into_iter().for_each(|rule| add_bucket(rule, bucket));
        }
        query.page_token = page.next_page_token;
        if query.page_token.is_none() {
            break;
        }
    }
    Ok(rules.into_values().collect())
}

/// Each one as if all its buckets were at their ceiling.
async fn adaptive_rules(app: &App, space: SpaceNumber) -> Result<BTreeMap<Id, AdaptiveRule>, Failure> {
    let filter = Filter::term(field("adaptive"), Op::Eq(Value::Bool(true)));
    let (mut rules, mut query) = (BTreeMap::new(), Query { limit: PAGE_LIMIT, ..Query::of(filter) });
    for _ in 0..PAGES {
        let page = app.read(space, QueryRules { query: query.clone() }, Consistency::Stale).await?;
        for rule in page.items {
            let ceiling = rule.limit.most().unwrap_or_default();
            rules.insert(rule.id, AdaptiveRule { name: rule.name, lowered: 0, open: 0, lowest: ceiling, ceiling });
        }
        query.page_token = page.next_page_token;
        if query.page_token.is_none() {
            break;
        }
    }
    Ok(rules)
}

fn field(name: &str) -> Key {
    Key::new(fields::key_of(name)).expect("the name of a field is a key")
}

fn add_bucket(rule: &mut AdaptiveRule, bucket: &BucketView) {
    let (Some(adaptive), Some(ceiling)) = (&bucket.adaptive, bucket.limit.most()) else { return };
    if adaptive.limit >= ceiling {
        return;
    }
    if rule.lowered == 0 || adaptive.limit < rule.lowest {
        (rule.lowest, rule.ceiling) = (adaptive.limit, ceiling);
    }
    rule.lowered += 1;
    rule.open += u64::from(adaptive.breaker != BreakerState::Closed);
}

const fn urgency(rule: &AdaptiveRule) -> Reverse<(u64, u64)> {
    Reverse((rule.open, rule.lowered))
}

/// Keeps the rules with the most open breakers, and then those with the most lowered buckets.
pub(super) fn limit_cardinality(all: &mut Vec<Series>) {
    all.sort_by(|a, b| (urgency(&a.rule), &a.labels).cmp(&(urgency(&b.rule), &b.labels)));
    all.truncate(MAX_SERIES);
}

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, all: &[Series]) -> fmt::Result {
    let mut gauges = |name: &str, help: &str, value: fn(&AdaptiveRule) -> u64| {
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        all.iter().try_for_each(|it| ConstGauge::new(value(&it.rule)).encode(family.encode_family(&it.labels)?))
    };
    gauges("adaptive_buckets_lowered", "Buckets of one adaptive rule that are below their ceiling", |it| it.lowered)?;
    gauges("adaptive_breakers_open", "Buckets of one rule whose circuit breaker is open or probing", |it| it.open)?;
    gauges("adaptive_lowest_limit", "The lowest current limit of a lowered bucket, or the rule's limit", |it| {
        it.lowest
    })?;
    gauges("adaptive_ceiling", "The configured limit of that bucket", |it| it.ceiling)
}
