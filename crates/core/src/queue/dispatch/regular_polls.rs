//! Capacity that is kept for a [poll](super::polls) is idle until its worker comes back. Many workers that poll rarely would take turns to
//! keep a bucket idle for good, however rarely each of them may reserve. So once one has stayed away, the others have to come twice.
//!
//! ```text
//!  unknown ── a poll would reserve ──► seen once ── another one, 0.5 to 15 s later ──► regular, until its item starts or its claim lapses
//!                                          │ none
//!                                          ▼
//!                                       overdue: for ten minutes, only regular polls reserve in this bucket
//! ```
//! The time counts from the end of a request. Under a global limit, only regular polls ever do, because a partition does not know who is overdue in the others.

use std::{
    collections::BTreeSet,
    ops::{Range, RangeInclusive},
};

use willow_model::{
    Id,
    bugs::{self, Bug},
};

use super::{
    blocked_lists::awaited_by,
    picker::{Picker, wants},
    polls::{has_waiting_worker, is_ignored},
};
use crate::{
    Context,
    limiter::Limiter,
    queue::{
        Queues,
        state::rows::{Channel, Consumer, Polls, QueueRow},
    },
    table::Slot,
};

/// Requests that follow each other more closely may be the threads of one run, and do not show that it comes back.
const GAP_MIN_MS: u64 = 500;
/// The ten seconds that workers are told, and time for delays.
const GAP_MAX_MS: u64 = 15_000;
/// A shorter wait fits into that time for delays.
const WAIT_MIN_MS: u64 = 3000;
/// A wait that ends so close to its deadline has timed out, perhaps in another partition.
const DEADLINE_SLACK_MS: u64 = 1000;
/// How long an overdue poll counts.
const OVERDUE_MS: u64 = 600_000;
/// The most channels of a queue that a request is compared with. For the others, it counts if it tries them.
const COMPARED_MAX: usize = 256;

/// The channels with [`Polls::Once`], by its time. Derived.
#[derive(Debug, Default)]
pub(super) struct PolledOnce {
    by_queue: BTreeSet<(Slot<QueueRow>, u64, Slot<Channel>)>,
    by_bucket: BTreeSet<(Id, u64, Slot<Channel>)>,
}

impl PolledOnce {
    pub(super) fn insert(&mut self, slot: Slot<Channel>, channel: &Channel) {
        if let Some((bucket, at_ms)) = polled_once(channel) {
            self.by_queue.insert((channel.queue, at_ms, slot));
            self.by_bucket.insert((bucket, at_ms, slot));
        }
    }

    pub(super) fn remove(&mut self, slot: Slot<Channel>, channel: &Channel) {
        if let Some((bucket, at_ms)) = polled_once(channel) {
            self.by_queue.remove(&(channel.queue, at_ms, slot));
            self.by_bucket.remove(&(bucket, at_ms, slot));
        }
    }

    /// The channels whose polls are regular if one comes now.
    pub(super) fn awaited(&self, queue: Slot<QueueRow>, now_ms: u64) -> impl Iterator<Item = Slot<Channel>> {
        let (from, to) = in_time(now_ms).into_inner();
        self.by_queue
            .range((queue, from, Slot::MIN)..=(queue, to, Slot::MAX))
            .take(COMPARED_MAX)
            .map(|(.., slot)| *slot)
    }

    fn since(&self, queue: Slot<QueueRow>, from_ms: u64) -> impl Iterator<Item = Slot<Channel>> {
        self.by_queue.range((queue, from_ms, Slot::MIN)..=(queue, u64::MAX, Slot::MAX)).map(|(.., slot)| *slot)
    }

    fn has_overdue(&self, bucket: Id, now_ms: u64) -> bool {
        let Range { start: from, end: to } = overdue(now_ms);
        self.by_bucket.range((bucket, from, Slot::MIN)..(bucket, to, Slot::MIN)).next().is_some()
    }
}

fn polled_once(channel: &Channel) -> Option<(Id, u64)> {
    let history = channel.limit_history.as_ref()?;
    let Polls::Once { at_ms } = history.polls else { return None };
    Some((history.bucket, at_ms))
}

/// When the first poll must have come for this one to be regular.
fn in_time(now_ms: u64) -> RangeInclusive<u64> {
    now_ms.saturating_sub(GAP_MAX_MS)..=now_ms.saturating_sub(GAP_MIN_MS)
}

fn overdue(now_ms: u64) -> Range<u64> {
    now_ms.saturating_sub(OVERDUE_MS)..*in_time(now_ms).start()
}

/// Whether the last worker that a limit has refused this channel did not come back in time.
pub(in crate::queue) fn is_overdue(channel: &Channel, now_ms: u64) -> bool {
    polled_once(channel).is_some_and(|(_, at_ms)| overdue(now_ms).contains(&at_ms))
}

impl Polls {
    /// After a poll that comes now.
    pub(super) fn and_one_at(self, now_ms: u64) -> Self {
        match self {
            Self::Once { at_ms } if in_time(now_ms).contains(&at_ms) => Self::Regular,
            Self::Once { at_ms } if at_ms > *in_time(now_ms).end() => self,
            Self::Unknown | Self::Once { .. } => Self::Once { at_ms: now_ms },
            Self::Regular => self,
        }
    }

    /// Whichever of the two becomes regular first.
    pub(super) fn or(self, other: Self, now_ms: u64) -> Self {
        let distance = |polls: &Self| match *polls {
            Self::Regular => (0, 0),
            Self::Once { at_ms } if at_ms >= *in_time(now_ms).start() => (1, at_ms),
            Self::Once { .. } => (2, 0),
            Self::Unknown => (3, 0),
        };
        std::cmp::min_by_key(self, other, distance)
    }

    /// After no poll has come for a claim.
    pub(super) fn overdue_at(now_ms: u64) -> Self {
        Self::Once { at_ms: in_time(now_ms).start().saturating_sub(1) }
    }
}

pub(super) fn polls_for(channel: &Channel) -> Polls {
    channel.limit_history.as_ref().map_or(Polls::Unknown, |history| history.polls)
}

/// Whether capacity is kept for the polls of a channel, as far as this module decides.
pub(super) fn is_trusted(queues: &Queues, slot: Slot<Channel>, limiter: &Limiter, now_ms: u64) -> bool {
    let channel = queues.channel_row(slot);
    let buckets = [awaited_by(channel), channel.limit_history.as_ref().map(|history| history.bucket)];
    let needs_regular =
        |bucket| limiter.is_borrowed(bucket) || queues.waiting_claims.polled_once().has_overdue(bucket, now_ms);
    polls_for(channel) == Polls::Regular
        || !buckets.into_iter().flatten().any(needs_regular)
        || bugs::is_on(Bug::SlowPollsReserveAgain)
}

/// Notes a poll that would reserve for a channel. True if it may.
pub(super) fn note_poll(queues: &mut Queues, slot: Slot<Channel>, limiter: &Limiter, now_ms: u64) -> bool {
    // Its own last poll may be the overdue one.
    let was_trusted = is_trusted(queues, slot, limiter, now_ms);
    let polls = polls_for(queues.channel_row(slot)).and_one_at(now_ms);
    queues.waiting_claims.update(&mut queues.channels, slot, |history| history.polls = polls);
    was_trusted || polls == Polls::Regular
}

/// A consumer has been removed. Its worker was not away while it waited. If it has got nothing, it probably pauses, and polls again.
pub(super) fn note_end_of_wait(queues: &mut Queues, consumer: &Consumer, cx: &mut Context) {
    let (queue, since_ms) = (consumer.queue, consumer.deadline_ms.saturating_sub(consumer.dequeue.wait_ms));
    if cx.now_ms.saturating_sub(since_ms) < WAIT_MIN_MS || cx.callers.is_away(consumer.waiter) {
        return;
    }
    let has_timed_out = consumer.deadline_ms <= cx.after(DEADLINE_SLACK_MS);
    let once = queues.waiting_claims.polled_once().since(queue, since_ms.saturating_sub(GAP_MAX_MS)).take(COMPARED_MAX);
    let claims = queues.waiting_claims.unpolled(queue).take(if has_timed_out { COMPARED_MAX } else { 0 });
    let regular = claims.filter(|slot| polls_for(queues.channel_row(*slot)) == Polls::Regular);
    let channels: Vec<_> = once.chain(regular).collect();
    if channels.is_empty() {
        return;
    }
    let picker = Picker::new(queue, &consumer.dequeue, queues.state(queue), &mut cx.work);
    for slot in channels {
        if cx.work.is_spent() {
            return;
        }
        cx.work.spend(picker.row_cost);
        if !wants(&queues.channels, queues.state(queue), &picker, slot) {
            continue;
        }
        if polls_for(queues.channel_row(slot)) != Polls::Regular {
            let at_ms = *in_time(cx.now_ms).end();
            queues.waiting_claims.update(&mut queues.channels, slot, |history| history.polls = Polls::Once { at_ms });
        } else if !is_ignored(queues, slot) && !has_waiting_worker(queues, slot, cx) {
            queues.waiting_claims.update(&mut queues.channels, slot, |history| history.is_polled = true);
        }
    }
}
