//! Overviews of spaces. Each open console asks for one every few seconds, so those who may see the same share a result.
//!
//! ```text
//!  console ─┐
//!  console ─┼─► is there a new result? ─ yes ─► the same result, with its age
//!  console ─┘                          └ no ──► one of them reads the space, and the others wait for it
//! ```

use std::{
    sync::LazyLock,
    time::{Duration, Instant},
};

use willow_api::{
    Consistency,
    cause::{Cause, CauseKind},
    limiter::Bucket,
    overview::{LockTotals, Overview, QueueTotals, WaitingChannel},
};
use willow_core::{
    access::Permission,
    limiter::{BucketView, NamedBucket, QueryBuckets, Selector},
    queue::{self, GetOverview},
    space::GetSpace,
};
use willow_node::shards::{ShardReply, gather};
use willow_query::{Filter, Query};

use super::chains;
use crate::{
    app::App,
    caches::CachedOverview,
    convert::{self, history::minute, limiter::bucket},
    reply::Failure,
    space::{
        InSpace,
        shards::{CONCURRENT_QUEUES, of_isolated_queue},
    },
};

/// A result is kept at least for this time. In tests, it is kept for so long that they can rely on it.
const TTL_MIN: Duration = if cfg!(test) { TTL_MAX } else { Duration::from_secs(1) };
/// A result is kept for this many times as long as it took to make. So all overviews of a space together take at most
/// one percent of a processor.
const TTL_FACTOR: u32 = 100;
/// An older result is worth nothing to an operator who watches the server.
const TTL_MAX: Duration = Duration::from_secs(if cfg!(test) { 3600 } else { 15 });
/// How long an isolated queue may take to respond. Without a leader, it would keep all clients from the other queues
/// for 8 s.
const MOVED_QUEUE: Duration = Duration::from_secs(if cfg!(test) { 60 } else { 1 });

/// Users of a limit that an overview names.
const HOLDERS: usize = 3;

/// The fullest limits that an overview names.
const LIMITS: usize = 5;

/// The limits that hold back most, and then the fullest. Those that refuse nothing are left out.
static FULLEST: LazyLock<Query> = LazyLock::new(|| {
    let query = r#"(@used >= 1 or @current_limit = 0) and @mode = "enforce" order by @held_back desc, @fullness desc missing exclude"#;
    format!("{query} limit {LIMITS}").parse().expect("the query is well-formed")
});

/// An overview of the space, as far as the caller may see it.
pub(crate) async fn get(app: &InSpace, consistency: Consistency) -> Result<Overview, Failure> {
    let consistency = app.check_reader(consistency).await?;
    let seen = [Permission::QueuesRead, Permission::LocksRead, Permission::LimitsRead].map(|may| app.seen_with(may));
    let right = if seen.iter().any(InSpace::is_restricted) { app.grants_version() } else { None };
    let mut cached = app.overviews.entry((app.number(), consistency == Consistency::Stale, right)).await;
    if let Some(cached) = cached.as_ref().filter(|cached| Instant::now() < cached.until) {
        let age_ms = u64::try_from(cached.made.elapsed().as_millis()).unwrap_or(u64::MAX);
        return Ok(Overview { age_ms, ..cached.overview.clone()? });
    }
    let made = Instant::now();
    let overview = read(app, &seen, consistency).await.map_err(|failure| *failure.0);
    let ttl = if overview.is_ok() { made.elapsed() * TTL_FACTOR } else { Duration::ZERO };
    let until = Instant::now() + ttl.clamp(TTL_MIN, TTL_MAX);
    *cached = Some(CachedOverview { overview: overview.clone(), made, until });
    Ok(overview?)
}

async fn read(
    app: &InSpace,
    [queues, locks, limits]: &[InSpace; 3],
    consistency: Consistency,
) -> Result<Overview, Failure> {
    let mut sum = queues.read(GetOverview { queues: None }, consistency).await?;
    let fullest = async {
        let read = QueryBuckets { query: FULLEST.clone(), of_rules: Filter::all() };
        let limits = limits.with_isolated_timeout(MOVED_QUEUE);
        if limits.sees_nothing() {
            Ok(Vec::new())
        } else {
            Ok::<_, Failure>(limits.read(read, consistency).await?.items)
        }
    };
    let app = &app.with_isolated_timeout(MOVED_QUEUE);
    let (missing_queues, fullest, deadlocks) =
        tokio::join!(add_isolated(&mut sum, queues, consistency), fullest, chains::deadlocks(app, consistency));
    let causes = causes(std::mem::take(&mut sum.causes), queues, locks, limits, consistency).await?;
    let restored = App::read(app, app.number(), GetSpace, consistency).await?.restored;
    Ok(Overview {
        cluster_id: Some(app.backend.node().cluster_id()),
        restored: restored.map(convert::space::restored),
        queues: (!queues.is_restricted() || sum.queues.queues > 0).then(|| totals(&sum.queues)),
        locks: (!locks.is_restricted()).then_some(LockTotals { held: sum.locks, waiting: sum.waiting_acquires }),
        minutes: sum.minutes.iter().map(minute).collect(),
        oldest_waiting: sum.oldest_waiting.into_iter().map(waiting_channel).collect(),
        fullest_limits: tightest(&causes, fullest?.into_iter().map(|view| seen_bucket(limits, view))),
        causes,
        deadlocks: deadlocks?,
        missing_queues: missing_queues?,
        age_ms: 0,
        is_restricted: [queues, locks, limits].into_iter().any(InSpace::is_restricted),
    })
}

/// Adds the isolated queues. Returns how many of them are unreachable.
async fn add_isolated(sum: &mut queue::Overview, app: &InSpace, consistency: Consistency) -> Result<u64, Failure> {
    let isolated = std::mem::take(&mut sum.moved);
    let replies = gather(&isolated, CONCURRENT_QUEUES, |(space, queue)| {
        let read = App::read(app, *space, GetOverview { queues: Some(vec![*queue]) }, consistency);
        // The overview matters most when something fails.
        Box::pin(async {
            of_isolated_queue(Some(MOVED_QUEUE), read).await.or(Ok::<_, Failure>(ShardReply::Unreachable))
        })
    });
    let mut missing_queues = 0;
    for reply in replies.await? {
        missing_queues += u64::from(reply.is_unreachable());
        let Some(mut moved) = reply.found() else { continue };
        for cause in &mut moved.causes {
            if let queue::CauseKind::Limit(bucket) = &mut cause.kind {
                bucket.isolated_queue = cause.queues.first().map(|(name, _)| name.clone());
            }
        }
        sum.add_queues(&moved);
    }
    Ok(missing_queues)
}

/// A bucket. It names its isolated queue only if the caller may see that queue.
pub(crate) fn seen_bucket(app: &InSpace, mut view: BucketView) -> Bucket {
    let is_hidden =
        |queue: &str| app.scope_of(Permission::QueuesRead).of_queue(&Selector::Name(queue.into())).is_nothing();
    view.isolated_queue.take_if(|queue| is_hidden(queue));
    bucket(view)
}

/// What keeps work from running, as far as the caller may see it, and who has it.
async fn causes(
    mut found: Vec<queue::Cause>,
    queues: &InSpace,
    locks: &InSpace,
    limits: &InSpace,
    consistency: Consistency,
) -> Result<Vec<Cause>, Failure> {
    let rule_of = |cause: &queue::Cause| match &cause.kind {
        queue::CauseKind::Limit(bucket) => Some(bucket.rule),
        _ => None,
    };
    limits.hide_rules(&mut found, rule_of).await?;
    let mut causes: Vec<_> = found.into_iter().map(convert::cause::cause).collect();
    causes.retain(|cause| cause.kind != CauseKind::Lock || !locks.is_restricted());
    for cause in &mut causes {
        let Some(limit) = cause.limit.as_ref().filter(|limit| limit.per_ms.is_none() && limit.each.is_none()) else {
            continue;
        };
        let bucket = NamedBucket { rule: limit.rule, override_: limit.override_, values: limit.key_values.clone() };
        let holders = match &limit.isolated_queue {
            Some(queue) => {
                let own = queues.at_queue(&Selector::Name(queue.as_str().into()), consistency).await?;
                own.holders(bucket, consistency).await?
            }
            None => queues.holders(bucket, consistency).await?,
        };
        cause.holders = holders.into_iter().take(HOLDERS).map(convert::limiter::holder).collect();
    }
    Ok(causes)
}

/// The limits among the causes come first. A bucket alone does not know of channels that no worker has asked for yet.
fn tightest(causes: &[Cause], fullest: impl Iterator<Item = Bucket>) -> Vec<Bucket> {
    let in_the_way = causes
        .iter()
        .filter_map(|cause| cause.limit.as_ref())
        .filter(|limit| limit.used > 0 || limit.adaptive.is_some());
    let mut limits: Vec<Bucket> = in_the_way.cloned().collect();
    for limit in fullest {
        let is_same = |other: &Bucket| {
            (other.rule, other.override_, &other.key_values) == (limit.rule, limit.override_, &limit.key_values)
                && other.isolated_queue == limit.isolated_queue
        };
        if !limits.iter().any(is_same) {
            limits.push(limit);
        }
    }
    limits.truncate(LIMITS);
    limits
}

fn totals(totals: &queue::OverviewTotals) -> QueueTotals {
    let queue::OverviewTotals { queues, counts, dead_letters, consumers_waiting } = *totals;
    let queue::Counts { waiting, delayed, in_flight } = counts;
    QueueTotals { total: queues, waiting, delayed, in_flight, dead_letters, consumers_waiting }
}

fn waiting_channel(channel: queue::WaitingChannel) -> WaitingChannel {
    let queue::WaitingChannel { queue, channel, key_values, waits_ms } = channel;
    WaitingChannel { queue: queue.into(), channel, key_values, waits_ms }
}
