//! Capacity that is kept for a [poll](super::polls) is idle until its worker comes back. Many workers that poll rarely would take turns to
//! keep a bucket idle for good, however rarely each of them may reserve. So the worse a bucket has fared in the last ten minutes, the longer a
//! worker must have kept coming, at most 15 s after the end of each request:
//!
//! | The bucket | A poll reserves |
//! |---|---|
//! | has seen no worker stay away | at once |
//! | has, or is global, because a partition does not know about the others | if it is the second one |
//! | was idle for workers that had come twice | after 10 s of polls, doubled for each further such channel |
//!
//! The work of a share never needs more than two polls, because it only keeps its own guarantee idle.

use std::{
    collections::BTreeSet,
    ops::{Range, RangeInclusive},
};

use willow_model::{
    Id,
    bugs::{self, Bug},
};

use super::{blocked_lists::awaited_by, sides::COMPARED_MAX};
use crate::{
    limiter::Limiter,
    queue::{
        Queues,
        state::rows::{Channel, LimitHistory, Polls, QueueRow},
    },
    table::Slot,
};

/// Requests that follow each other more closely may be the threads of one run, and do not show that it comes back.
const GAP_MIN_MS: u64 = 500;
/// The ten seconds that workers are told, and time for delays.
pub(super) const GAP_MAX_MS: u64 = 15_000;
/// How long polls must last after one regular worker has stayed away, and the most such workers that double it.
const PROOF_MS: u64 = 10_000;
const MISSED_MAX: usize = 4;
/// How long it counts that a worker has stayed away.
const OVERDUE_MS: u64 = 600_000;

/// The channels that workers have asked for, and those whose workers have yet to show that they come back or have stayed away. Derived.
#[derive(Debug, Default)]
pub(super) struct PolledChannels {
    /// Those with [`Polls::Since`], by their last poll.
    by_queue: BTreeSet<(Slot<QueueRow>, u64, Slot<Channel>)>,
    by_bucket: BTreeSet<(Id, u64, Slot<Channel>)>,
    /// By [`LimitHistory::missed_ms`].
    missed: BTreeSet<(Id, u64, Slot<Channel>)>,
    /// Those with [`LimitHistory::is_asked`].
    asked: BTreeSet<(Id, Slot<Channel>)>,
}

impl PolledChannels {
    pub(super) fn insert(&mut self, slot: Slot<Channel>, queue: Slot<QueueRow>, history: &LimitHistory) {
        if let Polls::Since { last_ms, .. } = history.polls {
            self.by_queue.insert((queue, last_ms, slot));
            self.by_bucket.insert((history.bucket, last_ms, slot));
        }
        self.missed.extend(history.missed_ms.map(|at_ms| (history.bucket, at_ms, slot)));
        self.asked.extend(history.is_asked.then_some((history.bucket, slot)));
    }

    pub(super) fn remove(&mut self, slot: Slot<Channel>, queue: Slot<QueueRow>, history: &LimitHistory) {
        if let Polls::Since { last_ms, .. } = history.polls {
            self.by_queue.remove(&(queue, last_ms, slot));
            self.by_bucket.remove(&(history.bucket, last_ms, slot));
        }
        if let Some(at_ms) = history.missed_ms {
            self.missed.remove(&(history.bucket, at_ms, slot));
        }
        self.asked.remove(&(history.bucket, slot));
    }

    /// The [marked](super::asked_channels) channels of a bucket. They begin at a drawn one.
    pub(super) fn asked(&self, bucket: Id, draw: u64) -> impl Iterator<Item = Slot<Channel>> {
        let (first, end) = ((bucket, Slot::MIN), (bucket, Slot::MAX));
        let slots = self.asked.range(first..=end).next_back().map_or(1, |(_, last)| u64::from(last.doc()) + 1);
        let drawn = (bucket, Slot::of_doc((draw % slots) as u32));
        self.asked.range(drawn..=end).chain(self.asked.range(first..drawn)).map(|(_, slot)| *slot)
    }

    /// Some channels for which a poll counts if it comes now. For the others, it counts if it tries them.
    pub(super) fn awaited(&self, queue: Slot<QueueRow>, now_ms: u64) -> impl Iterator<Item = Slot<Channel>> {
        self.last_polled(queue, in_time(now_ms))
    }

    pub(super) fn last_polled(
        &self,
        queue: Slot<QueueRow>,
        times: RangeInclusive<u64>,
    ) -> impl Iterator<Item = Slot<Channel>> {
        let channels = self.by_queue.range((queue, *times.start(), Slot::MIN)..=(queue, *times.end(), Slot::MAX));
        channels.take(COMPARED_MAX).map(|(.., slot)| *slot)
    }

    /// Whether a worker has stayed away under one of these buckets.
    pub(super) fn has_any_slow(&self, parts: &[(Id, u64)], now_ms: u64) -> bool {
        parts.iter().any(|(bucket, _)| self.proof_ms(*bucket, now_ms) > 0)
    }

    /// For how long polls must have come before they reserve in a bucket that is not global.
    fn proof_ms(&self, bucket: Id, now_ms: u64) -> u64 {
        let Range { start, end } = overdue(now_ms);
        match self.missed.range((bucket, start, Slot::MIN)..=(bucket, u64::MAX, Slot::MAX)).take(MISSED_MAX).count() {
            0 if self.by_bucket.range((bucket, start, Slot::MIN)..(bucket, end, Slot::MIN)).next().is_none() => 0,
            0 => GAP_MIN_MS,
            missed => PROOF_MS << (missed - 1),
        }
    }
}

/// When the last poll must have come for this one to count.
pub(super) fn in_time(now_ms: u64) -> RangeInclusive<u64> {
    now_ms.saturating_sub(GAP_MAX_MS)..=now_ms.saturating_sub(GAP_MIN_MS)
}

fn overdue(now_ms: u64) -> Range<u64> {
    now_ms.saturating_sub(OVERDUE_MS)..*in_time(now_ms).start()
}

/// Whether the last worker that a limit has refused this channel did not come back in time.
pub(in crate::queue) fn is_overdue(channel: &Channel, now_ms: u64) -> bool {
    matches!(polls_for(channel), Polls::Since { last_ms, .. } if overdue(now_ms).contains(&last_ms))
}

impl Polls {
    /// After a poll that comes now.
    fn and_one_at(self, now_ms: u64, proof_ms: u64) -> Self {
        match self {
            Self::Since { first_ms, last_ms } if in_time(now_ms).contains(&last_ms) => {
                match now_ms.saturating_sub(first_ms) {
                    for_ms if for_ms >= proof_ms => Self::Regular { for_ms },
                    _ => Self::Since { first_ms, last_ms: now_ms },
                }
            }
            Self::Since { last_ms, .. } if last_ms > *in_time(now_ms).end() => self,
            Self::Regular { for_ms } if for_ms >= proof_ms => self,
            Self::Unknown | Self::Since { .. } | Self::Regular { .. } => {
                Self::Since { first_ms: now_ms, last_ms: now_ms }
            }
        }
    }

    /// For how long they have come, if one comes now.
    pub(super) fn lasted_ms(self, now_ms: u64) -> Option<u64> {
        match self {
            Self::Regular { for_ms } => Some(for_ms),
            Self::Since { first_ms, last_ms } if last_ms >= *in_time(now_ms).start() => {
                Some(now_ms.saturating_sub(first_ms))
            }
            Self::Unknown | Self::Since { .. } => None,
        }
    }

    /// Whichever of the two have come for longer.
    pub(super) fn or(self, other: Self, now_ms: u64) -> Self {
        std::cmp::max_by_key(self, other, |polls| (polls.lasted_ms(now_ms), *polls != Self::Unknown))
    }

    pub(super) const fn are_regular(self) -> bool {
        matches!(self, Self::Regular { .. })
    }
}

pub(super) fn polls_for(channel: &Channel) -> Polls {
    channel.limit_history.as_ref().map_or(Polls::Unknown, |history| history.polls)
}

fn proof_ms(queues: &Queues, slot: Slot<Channel>, limiter: &Limiter, now_ms: u64) -> u64 {
    let channel = queues.channel_row(slot);
    let buckets = [awaited_by(channel), channel.limit_history.as_ref().map(|history| history.bucket)];
    let of_bucket = |bucket| {
        let least_ms = if limiter.is_borrowed(bucket) { GAP_MIN_MS } else { 0 };
        queues.waiting_claims.polled_channels().proof_ms(bucket, now_ms).max(least_ms)
    };
    let is_owner =
        || limiter.has_shares() && limiter.is_guaranteed(&queues.counter_of(slot), &queues.demand_of(slot), now_ms);
    match buckets.into_iter().flatten().map(of_bucket).max().unwrap_or(0) {
        _ if bugs::is_on(Bug::SlowPollsReserveAgain) => 0,
        ms if ms > GAP_MIN_MS && is_owner() => GAP_MIN_MS,
        ms => ms,
    }
}

/// Whether capacity is kept for the polls of a channel, as far as this module decides.
pub(super) fn is_trusted(queues: &Queues, slot: Slot<Channel>, limiter: &Limiter, now_ms: u64) -> bool {
    let for_ms = if let Polls::Regular { for_ms } = polls_for(queues.channel_row(slot)) { for_ms } else { 0 };
    for_ms >= proof_ms(queues, slot, limiter, now_ms)
}

/// Notes a poll for a channel. True if it may reserve.
pub(super) fn note_poll(queues: &mut Queues, slot: Slot<Channel>, limiter: &Limiter, now_ms: u64) -> bool {
    // Its own last poll may be the overdue one.
    let (proof_ms, channel) = (proof_ms(queues, slot, limiter, now_ms), queues.channel_row(slot));
    let (polls, was_overdue) = (polls_for(channel).and_one_at(now_ms, proof_ms), is_overdue(channel, now_ms));
    queues.waiting_claims.update(&mut queues.channels, slot, |history| {
        history.polls = polls;
        history.missed_ms = history.missed_ms.map(|at_ms| if was_overdue { now_ms } else { at_ms });
    });
    proof_ms == 0 || polls.are_regular()
}

/// No poll has come for the claim of a channel.
pub(super) fn note_absence(history: &mut LimitHistory, was_idle: bool, now_ms: u64) {
    let last_ms = in_time(now_ms).start().saturating_sub(1);
    history.missed_ms = if was_idle && history.polls.are_regular() { Some(now_ms) } else { history.missed_ms };
    history.polls = Polls::Since { first_ms: last_ms, last_ms };
}
