//! Watches: the queue is told when a bucket has capacity for items of some weight.
//!
//! ```text
//!  queue: claim ──► blocked by bucket b ──► watch(b, weight)
//!                                                 │
//!  b may have capacity ──► notify_watchers(b) ──► take_buckets_with_capacity ──► (b, weight): the queue claims again
//!  b's limit is gone ───────────────────────────────────▲
//! ```
//! If a notification were lost, a channel would stand still for ever. So whatever may give a bucket capacity notifies its
//! watchers, and only [`Limiter::take_buckets_with_capacity`] compares the capacity with their weights. Those in the wait queue
//! are served first, and the watchers get the capacity that is left. So one item joins the wait queue ahead of each new increment.

use std::collections::BTreeSet;

use willow_model::{
    KeyValues,
    bugs::{self, Bug},
};

use crate::limiter::state::target::{AppliedLimit, Target};
use crate::{
    Context, Feature, WaiterId,
    context::jobs::Job,
    limiter::{
        BucketId, Demand, Limiter, WholeBucket,
        state::{
            bucket::Bucket,
            rows::{LimitRef, WatchedBucket},
        },
    },
    table::Slot,
    types::limit::Increment,
};

/// What reporting one watch costs, in rows, together with what the queue does about it.
const COST_OF_WATCH: usize = 16;
/// Different weights that are tried again at most when a limit changes.
const RETRIED_WEIGHTS_MAX: usize = 1000;

/// Something that the queue has to hear of.
#[derive(Debug)]
pub(in crate::limiter) enum WatchEvent {
    /// The bucket may have capacity for some of the weights that it is watched for.
    MayHaveCapacity(BucketId),
    /// The bucket is that of a share, whose guarantee may cover some of the weights that it is watched for.
    MayBeOwed(BucketId),
    /// The queue must try its items of this weight again, mostly because the bucket is gone or its limit has changed.
    Gone(BucketId, u64),
}

/// An increment, a check or another partition has counted in a bucket that the queue watches.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OvertakenWatch {
    pub(crate) bucket: BucketId,
    pub(crate) amount: u64,
}

impl OvertakenWatch {
    /// The amount if it was another partition, where it is unknown.
    const ELSEWHERE: u64 = u64::MAX;
}

/// An increment has begun to wait for a bucket that the queue watches.
#[derive(Debug)]
pub(crate) struct PassedWatch {
    /// Under a concurrency limit, without the heavier claims for which a running item would have to end. That may need this very hold.
    pub(crate) bucket: WholeBucket,
    /// The position just ahead of the increment.
    pub(crate) ahead: WaiterId,
    /// All buckets of the increment.
    pub(crate) shared: Vec<WholeBucket>,
}

/// A bucket whose id the queue has been given.
#[derive(Debug, Default)]
pub(in crate::limiter) struct KnownBucket {
    /// `None` once its limit is gone, or once channels that it blocks may fall under other limits.
    bucket: Option<Slot<Bucket>>,
    /// The weights that the queue waits for.
    weights: BTreeSet<u64>,
    /// Whether a [`WatchEvent::MayHaveCapacity`] is under way.
    is_notified: bool,
}

impl Limiter {
    /// Tells the queue when this bucket has capacity for `weight`, or when it is gone.
    ///
    /// A bucket may be watched for several weights at once.
    pub(crate) fn watch(&mut self, bucket: BucketId, weight: u64) {
        let Some(known) = self.known_buckets.get_mut(&bucket) else {
            self.watch_events.push(WatchEvent::Gone(bucket, weight));
            return;
        };
        known.weights.insert(weight);
        if self.watched.slot(&bucket).is_none() {
            let of = known.bucket.map(|slot| self.buckets.get(slot));
            let bucket_key = of.map(|of| (of.limit, of.values.clone()));
            let row = self.watched.insert(WatchedBucket { id: bucket, bucket: bucket_key });
            self.watch_jobs.push(row);
        }
        // The time is not known here. If the limit has a window, its capacity is compared with the weight later.
        if self.has_capacity(bucket, weight, u64::MAX) {
            self.notify_watchers_of(bucket);
        }
    }

    /// Stops watching this bucket for this weight.
    pub(crate) fn unwatch(&mut self, bucket: BucketId, weight: u64) {
        let Some(known) = self.known_buckets.get_mut(&bucket) else { return };
        known.weights.remove(&weight);
        if known.weights.is_empty() {
            self.forget_bucket_id(bucket);
        }
    }

    /// Whether this bucket has capacity for a claim of this weight; true for a bucket that is gone.
    pub(crate) fn has_capacity(&self, bucket: BucketId, weight: u64, now_ms: u64) -> bool {
        self.capacity_of(bucket, now_ms).is_none_or(|capacity| weight <= capacity)
    }

    /// The most that a new claim can get of a bucket. `None` if that is gone.
    pub(crate) fn capacity_of(&self, bucket: BucketId, now_ms: u64) -> Option<u64> {
        Some(self.capacity_for_newcomers(self.known_bucket(bucket)?, now_ms))
    }

    /// See [`crate::limiter::Limit::has_long_window`].
    pub(crate) fn has_long_window(&self, bucket: BucketId) -> bool {
        let limit = self.known_bucket(bucket).map(|slot| self.buckets.get(slot).limit);
        !self.has_plain_wait_queues && limit.is_some_and(|it| self.rule_set.terms(it).limit.has_long_window())
    }

    /// The queue has kept some watches that were reported. It hears of them again, now or when the bucket has capacity.
    pub(crate) fn report_again(&mut self, bucket: BucketId, cx: &mut Context) {
        self.serve_due(self.known_bucket(bucket).into_iter().collect(), cx);
    }

    pub(super) fn known_bucket(&self, id: BucketId) -> Option<Slot<Bucket>> {
        self.known_buckets.get(&id)?.bucket
    }

    /// Whether the queue is about to hear that a share of this bucket has capacity. Its items go before the others in the wait queue.
    pub(super) fn has_owner_to_try(&self, bucket: Slot<Bucket>, cx: &Context) -> bool {
        let mut shares = self.share_buckets(self.buckets.get(bucket));
        cx.has(Feature::BestItemFirst) && shares.any(|share| self.watch_that_fits(share, cx.now_ms).is_some())
    }

    /// The lightest watch of a bucket, if there is capacity for it.
    pub(super) fn watch_that_fits(&self, bucket: Slot<Bucket>, now_ms: u64) -> Option<(BucketId, u64)> {
        let id = self.buckets.get(bucket).line.as_ref()?.bucket_id?;
        let lightest = self.watched_weight_above(id, 0)?;
        (lightest <= self.capacity_for_newcomers(bucket, now_ms)).then_some((id, lightest))
    }

    /// The smallest weight that the queue waits for, and that is larger than `headroom`.
    pub(in crate::limiter) fn watched_weight_above(&self, bucket: BucketId, headroom: u64) -> Option<u64> {
        self.known_buckets.get(&bucket)?.weights.range(headroom.checked_add(1)?..).next().copied()
    }

    /// Whether the queue waits for capacity in this bucket.
    pub(in crate::limiter) fn is_watched(&self, bucket: Slot<Bucket>) -> bool {
        let id = self.buckets.get(bucket).line.as_ref().and_then(|line| line.bucket_id);
        id.and_then(|id| self.known_buckets.get(&id)).is_some_and(|known| !known.weights.is_empty())
    }

    /// An increment or a check counts. Notes each watched bucket, so that the queue can reserve capacity for an item. A calendar period
    /// frees everything at once.
    pub(in crate::limiter) fn note_overtaken_watches(&mut self, limits: &[AppliedLimit], cx: &mut Context) {
        if self.known_buckets.is_empty() || !cx.has(Feature::HeavyItemsInWindows) {
            return;
        }
        let may_reserve = |applied: &&AppliedLimit| match self.rule_set.terms(applied.limit) {
            terms if applied.begun.is_some() => terms.limit.calendar().is_none(),
            terms => terms.denies() && cx.has(Feature::BestItemFirst),
        };
        let limits: Vec<_> = limits.iter().filter(may_reserve).collect();
        for (slot, amount) in self.competing_in(limits.into_iter(), cx) {
            let bucket = self.buckets.get(slot).line.as_ref().and_then(|line| line.bucket_id);
            self.overtaken_watches.extend(bucket.map(|bucket| OvertakenWatch { bucket, amount }));
        }
    }

    /// An increment or a check counts `applied.requested`. Under a long window, it may pass items that watch nothing, because their capacity has
    /// just returned.
    pub(in crate::limiter) fn note_long_window(&mut self, target: &Target, applied: AppliedLimit, cx: &mut Context) {
        if self.enforces_long_window(applied.limit) && applied.is_in_force && applied.requested > 0 {
            let bucket = self.whole_bucket_of(target, applied, cx);
            self.used_long_windows.push(bucket);
        }
    }

    fn enforces_long_window(&self, limit: LimitRef) -> bool {
        let terms = self.rule_set.terms(limit);
        terms.limit.has_long_window()
            && terms.denies()
            && !self.has_plain_wait_queues
            && !bugs::is_on(Bug::IncrementsTakeEachPeriod)
    }

    /// The buckets with long windows whose capacity increments, checks or other partitions have got.
    pub(crate) fn take_used_long_windows(&mut self) -> Vec<WholeBucket> {
        std::mem::take(&mut self.used_long_windows)
    }

    /// An increment is about to wait. Notes the watched buckets in which it counts, so that the queue can put an item ahead of it.
    /// Otherwise, the items would get nothing as long as any increment waits.
    pub(in crate::limiter) fn note_passed_watches(&mut self, increment: &Increment, cx: &mut Context) {
        if self.known_buckets.is_empty() || !cx.has(Feature::BestItemFirst) {
            return;
        }
        let target =
            self.target_for(&increment.key_values, &Demand::new(increment.amount, &increment.costs), cx.now_ms);
        let (mut shared, mut watched) = (Vec::new(), Vec::new());
        for applied in self.enforced(&target) {
            let bucket = self.whole_bucket_of(&target, applied, cx);
            let terms = self.rule_set.terms(applied.limit);
            let running = applied.bucket.map_or(0, |slot| self.buckets.get(slot).used_by_items);
            let most = terms.headroom(running.into()).max(applied.requested);
            let capped = |it: WholeBucket| if terms.limit.per_ms().is_some() { it } else { it.with_at_most(most) };
            let is_watched =
                |(part, _): &(BucketId, u64)| self.known_bucket(*part).is_some_and(|it| self.is_watched(it));
            shared.push(capped(bucket));
            let own = self.guaranteed_part(&target, applied).map(capped);
            watched.extend(shared.last().cloned().into_iter().chain(own).filter(|it| it.parts.iter().any(is_watched)));
        }
        for bucket in watched {
            let ahead = cx.new_waiter_without_caller();
            self.passed_watches.push(PassedWatch { bucket, ahead, shared: shared.clone() });
        }
    }

    pub(crate) fn take_passed_watches(&mut self) -> Vec<PassedWatch> {
        std::mem::take(&mut self.passed_watches)
    }

    /// The buckets whose watchers compete with a request under these limits, each with its amount. The items of a share watch the
    /// bucket of that share, also if its rule blocks them.
    pub(super) fn competing_in<'a>(
        &self,
        limits: impl Iterator<Item = &'a AppliedLimit>,
        cx: &mut Context,
    ) -> Vec<(Slot<Bucket>, u64)> {
        let (mut buckets, has_shares) = (Vec::new(), self.has_shares() && cx.has(Feature::BestItemFirst));
        for (slot, amount) in limits.filter_map(|it| Some((it.bucket?, it.requested))).filter(|(_, amount)| *amount > 0)
        {
            let shares = self.share_buckets(self.buckets.get(slot)).filter(|_| has_shares);
            let shares = shares.inspect(|_| cx.work.spend(1)).filter(|share| self.is_watched(*share));
            for bucket in std::iter::once(slot).chain(shares) {
                if !buckets.contains(&(bucket, amount)) {
                    buckets.push((bucket, amount));
                }
            }
        }
        buckets
    }

    /// Something counts under these limits. Lets the queue try the items of their shares again, even without capacity. One that is within
    /// its guarantee then joins the wait queue, and goes before the next borrower.
    pub(in crate::limiter) fn notify_owners(&mut self, limits: &[AppliedLimit], cx: &mut Context) {
        if !self.has_shares() || self.known_buckets.is_empty() || !cx.has(Feature::BestItemFirst) {
            return;
        }
        for (slot, _) in self.competing_in(limits.iter(), cx) {
            self.notify_owner(slot, cx);
        }
    }

    /// The same for one bucket, if it is that of a share. Also when the share has released something.
    pub(in crate::limiter) fn notify_owner(&mut self, bucket: Slot<Bucket>, cx: &Context) {
        let bucket = self.buckets.get(bucket);
        let is_share = |_: &BucketId| self.rule_set.is_share(bucket.limit) && cx.has(Feature::BestItemFirst);
        self.watch_events
            .extend(bucket.line.as_ref().and_then(|line| line.bucket_id).filter(is_share).map(WatchEvent::MayBeOwed));
    }

    /// The weights that the bucket of a share is watched for, and that its guarantee covers. None if a claim of the share waits already.
    fn weights_owed(&self, id: BucketId, cx: &mut Context) -> Vec<u64> {
        let Some(KnownBucket { bucket: Some(bucket), weights, .. }) = self.known_buckets.get(&id) else {
            return Vec::new();
        };
        let share = self.share_in_use(self.buckets.get(*bucket), cx.now_ms);
        let Some(share) = share.filter(|share| share.line.is_none_or(|line| line.blocked_here.is_empty())) else {
            return Vec::new();
        };
        let owed: Vec<_> = weights.range(..=share.rest()).take(cx.work.left() / COST_OF_WATCH).copied().collect();
        cx.work.spend(owed.len() * COST_OF_WATCH);
        owed
    }

    pub(crate) fn take_overtaken_watches(&mut self) -> Vec<OvertakenWatch> {
        std::mem::take(&mut self.overtaken_watches)
    }

    /// The watches whose bucket has got capacity for their weight since the last call, each as bucket and weight.
    ///
    /// They come in the order of events; for one bucket, large weights come first, so that small ones do not starve
    /// them. A watch stays until [`Limiter::unwatch`]. If the bucket is gone, claim again, whatever
    /// [`Limiter::has_capacity`] says of other buckets. What the entry has no time for is reported by a later one.
    pub(crate) fn take_buckets_with_capacity(&mut self, cx: &mut Context) -> Vec<(BucketId, u64)> {
        let mut fitting = Vec::new();
        let mut reported = BTreeSet::new();
        for event in std::mem::take(&mut self.watch_events) {
            let (bucket, weights) = match event {
                WatchEvent::Gone(bucket, weight) => (bucket, vec![weight]),
                WatchEvent::MayBeOwed(bucket) => (bucket, self.weights_owed(bucket, cx)),
                WatchEvent::MayHaveCapacity(bucket) => (bucket, self.weights_with_capacity(bucket, cx)),
            };
            let watches = weights.into_iter().map(|weight| (bucket, weight));
            fitting.extend(watches.filter(|watch| reported.insert(*watch)));
        }
        for bucket in std::mem::take(&mut self.new_bucket_ids) {
            if self.watched.slot(&bucket).is_none() {
                self.forget_bucket_id(bucket);
            }
        }
        for row in std::mem::take(&mut self.watch_jobs) {
            self.set_watch_job(row, cx);
        }
        fitting
    }

    /// The weights that a bucket is watched for and has capacity for, the largest first.
    fn weights_with_capacity(&mut self, id: BucketId, cx: &mut Context) -> Vec<u64> {
        let Some(known) = self.known_buckets.get_mut(&id) else { return Vec::new() };
        known.is_notified = false;
        let bucket = known.bucket;
        let headroom = bucket.map_or(u64::MAX, |bucket| self.capacity_for_newcomers(bucket, cx.now_ms));
        let mut fitting = Vec::new();
        for weight in self.known_buckets[&id].weights.range(..=headroom).rev() {
            if cx.work.is_spent() {
                // A bucket that is gone has a job as long as it is watched.
                bucket.into_iter().for_each(|bucket| self.serve_later(bucket, cx));
                break;
            }
            cx.work.spend(COST_OF_WATCH);
            fitting.push(*weight);
        }
        fitting
    }

    /// Notes that a bucket may have capacity now.
    pub(in crate::limiter) fn notify_watchers(&mut self, bucket: Slot<Bucket>) {
        let id = self.buckets.get(bucket).line.as_ref().and_then(|line| line.bucket_id);
        id.into_iter().for_each(|id| self.notify_watchers_of(id));
    }

    /// The limit of a bucket has changed. Tells the queue to try its heavy items again, because they may exceed it now, or no longer.
    pub(in crate::limiter) fn retry_heavy_watches(&mut self, id: BucketId, cx: &mut Context) {
        if cx.has(Feature::HeavyItems) {
            self.retry_watches(id, 2, cx);
        }
    }

    /// Other partitions have got the capacity of a bucket, in unknown amounts. The next polls try its items, so that they can reserve.
    /// If the entry has no time, the lender says so again with a later loan.
    pub(super) fn note_passed_elsewhere(&mut self, limit: LimitRef, values: &[u8], cx: &mut Context) {
        if cx.work.is_spent() {
            return;
        }
        let bucket = self.derive_bucket_id(limit, values);
        self.retry_watches(bucket, 1, cx);
        self.overtaken_watches.push(OvertakenWatch { bucket, amount: OvertakenWatch::ELSEWHERE });
        if self.enforces_long_window(limit) {
            let whole = self.whole_bucket(limit, values, OvertakenWatch::ELSEWHERE, cx);
            self.used_long_windows.push(whole);
        }
    }

    /// The buckets of the [`Self::take_overtaken_watches`] whose capacity other partitions have got, or should get.
    pub(crate) fn passed_elsewhere(&self) -> Vec<BucketId> {
        let elsewhere = self.overtaken_watches.iter().filter(|it| it.amount == OvertakenWatch::ELSEWHERE);
        elsewhere.map(|it| it.bucket).collect()
    }

    fn retry_watches(&mut self, id: BucketId, lightest: u64, cx: &mut Context) {
        let Some(known) = self.known_buckets.get(&id) else { return };
        for weight in known.weights.range(lightest..).rev().take(RETRIED_WEIGHTS_MAX) {
            cx.work.spend(COST_OF_WATCH);
            self.watch_events.push(WatchEvent::Gone(id, *weight));
        }
    }

    fn notify_watchers_of(&mut self, id: BucketId) {
        if let Some(known) = self.known_buckets.get_mut(&id)
            && !known.weights.is_empty()
            && !std::mem::replace(&mut known.is_notified, true)
        {
            self.watch_events.push(WatchEvent::MayHaveCapacity(id));
        }
    }

    /// Ends all watches of a bucket, because its limit goes, or because channels that it blocks may fall under other
    /// limits now. The queue is told to try them all again.
    pub(in crate::limiter) fn end_watches(&mut self, bucket: Slot<Bucket>) {
        if let Some(id) = self.line(bucket).bucket_id.take()
            && let Some(known) = self.known_buckets.get_mut(&id)
        {
            known.bucket = None;
            if let Some(row) = self.watched.slot(&id)
                && let Some(watched) = self.watched.get_mut(row)
            {
                watched.bucket = None;
                self.watch_jobs.push(row);
                self.notify_watchers_of(id);
            }
        }
        self.drop_if_unused(bucket);
    }

    /// Goes on to tell the queue of a bucket that is gone.
    pub(crate) fn report_gone_bucket(&mut self, row: Slot<WatchedBucket>) {
        let id = self.watched.get(row).map(|watched| watched.id);
        id.into_iter().for_each(|id| self.notify_watchers_of(id));
    }

    /// Adds or removes the job that reports a bucket which is gone, as its row says.
    fn set_watch_job(&mut self, row: Slot<WatchedBucket>, cx: &mut Context) {
        if self.watched.get(row).is_some_and(|watched| watched.bucket.is_none()) {
            cx.jobs.add(Job::GoneBucket(row.tag()));
        } else {
            cx.jobs.remove(Job::GoneBucket(row.tag()));
        }
    }

    /// The id by which the queue knows a bucket. Unless the queue watches the bucket, the id is forgotten after the
    /// command.
    pub(in crate::limiter) fn bucket_id(&mut self, bucket: Slot<Bucket>) -> BucketId {
        if let Some(id) = self.line(bucket).bucket_id {
            return id;
        }
        let of = self.buckets.get(bucket);
        let id = self.derive_bucket_id(of.limit, &of.values);
        self.line(bucket).bucket_id = Some(id);
        self.known_buckets.insert(id, KnownBucket { bucket: Some(bucket), ..KnownBucket::default() });
        self.new_bucket_ids.push(id);
        id
    }

    fn forget_bucket_id(&mut self, id: BucketId) {
        let Some(known) = self.known_buckets.remove(&id) else { return };
        if let Some(row) = self.watched.slot(&id) {
            self.watched.remove(row);
            self.watch_jobs.push(row);
        }
        if let Some(bucket) = known.bucket {
            self.line(bucket).bucket_id = None;
            self.drop_if_unused(bucket);
        }
    }

    pub(in crate::limiter) fn rebuild_watches(&mut self, cx: &mut Context) {
        let rows: Vec<_> = self.watched.iter().map(|(row, watched)| (row, watched.clone())).collect();
        for (row, watched) in rows {
            let bucket = watched.bucket.map(|(limit, values)| self.buckets.find_or_create(limit, &values));
            if let Some(bucket) = bucket {
                self.line(bucket).bucket_id = Some(watched.id);
            } else {
                cx.jobs.add(Job::GoneBucket(row.tag()));
            }
            self.known_buckets.insert(watched.id, KnownBucket { bucket, ..KnownBucket::default() });
        }
    }

    /// After a restore: lets a watched bucket show its long values, even if it counts nothing.
    pub(crate) fn note_watcher(&mut self, bucket: BucketId, key_values: &KeyValues) {
        if let Some(slot) = self.known_bucket(bucket) {
            self.buckets.note_long_values(slot, key_values);
        }
    }

    /// Call this after a restore, when the queue has all its watches again. Jobs report the buckets that have capacity.
    pub(crate) fn finish_rebuild(&mut self) {
        self.watch_events.clear();
        self.watch_jobs.clear();
        self.known_buckets.values_mut().for_each(|known| known.is_notified = false);
    }
}
