//! Waiters that do not fit beside what shares use of their guarantees. They keep their positions, but hold no other team back.
//!
//! ```text
//!  limit 10, share a uses its guarantee of 8      a wants 9 ──► more than the guarantee: everybody passes it
//!                                                 a wants 3 ──► the share is *stalled*: others pass it, and the rest of a waits behind it
//! ```
//! A stalled share starts nothing, so its usage falls until its first request is entitled, or fits beside the shares.

use willow_model::bugs::{self, Bug};

use super::shares::{First, ShareInUse};
use crate::{
    WaiterId,
    limiter::{
        Limiter,
        state::{
            bucket::{Among, Bucket, UpTo},
            rows::{LimitRef, is_of_items},
        },
    },
};

/// A share whose first request needs more than the rest of its guarantee, and does not fit beside the shares.
#[derive(Clone, Copy, Debug)]
struct Stall {
    first: WaiterId,
    /// Whether that is an item, and the items in flight of the share may need its increments to finish.
    lets_increments_pass: bool,
}

impl Limiter {
    /// The oldest that a bucket blocks, or its oldest increment, without increments that are [crowded out](Limiter::is_crowded_out) and
    /// without the waiters of stalled shares.
    pub(super) fn first_beside_shares(&self, bucket: &Bucket, among: Among, now_ms: u64) -> Option<First> {
        let claims = if among == Among::All { u64::MAX } else { 0 };
        let line = bucket.line.as_deref()?;
        let first = line.first_up_to(UpTo { claims, increments: u64::MAX })?;
        if !self.may_crowd_out(bucket) {
            return Some(first);
        }
        let beside = UpTo { claims, increments: self.capacity_beside_shares(bucket, now_ms) };
        let of_share = |share: ShareInUse<'_>| match self.stall_of(&share, || beside.increments) {
            None => share.line?.first_up_to(UpTo { claims, increments: beside.increments.max(share.guarantee) }),
            Some(stall) => share.line?.first_up_to(UpTo { claims: 0, ..beside }).filter(|_| stall.lets_increments_pass),
        };
        self.shares_in_use(bucket, now_ms).filter_map(of_share).chain(line.first_without_share(beside)).min()
    }

    /// Whether an item, or else an increment, of this share and age has to wait because the share is stalled.
    pub(super) fn is_behind_stall(
        &self,
        (bucket, share): (&Bucket, &ShareInUse<'_>),
        (age, for_item): (WaiterId, bool),
        now_ms: u64,
    ) -> bool {
        let stall = || self.stall_of(share, || self.capacity_beside_shares(bucket, now_ms));
        self.may_crowd_out(bucket) && stall().is_some_and(|it| it.first < age && (for_item || !it.lets_increments_pass))
    }

    fn may_crowd_out(&self, bucket: &Bucket) -> bool {
        matches!(bucket.limit, LimitRef::Rule(rule) if self.rule_set.has_shares(rule))
            && self.rule_set.terms(bucket.limit).denies()
            && !self.has_plain_wait_queues
            && !bugs::is_on(Bug::CrowdedOutHoldBlocks)
    }

    fn capacity_beside_shares(&self, bucket: &Bucket, now_ms: u64) -> u64 {
        self.rule_set.terms(bucket.limit).headroom(self.shares_in_use(bucket, now_ms).map(|it| it.kept()).sum())
    }

    fn stall_of(&self, share: &ShareInUse<'_>, capacity_beside: impl FnOnce() -> u64) -> Option<Stall> {
        let (first, slot) = self.first_of(share).filter(|_| !bugs::is_on(Bug::StalledShareBlocksOthers))?;
        let wanted = self.wanted(slot, share.limit);
        let lets_increments_pass = share.has_items_in_flight && is_of_items(&self.waiter(slot).key_values);
        (wanted > share.rest() && wanted > capacity_beside()).then_some(Stall { first, lets_increments_pass })
    }
}
