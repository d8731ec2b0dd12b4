//! What borrowers were [preempted](super::preemption) for is not lent again while its owner is between two requests.
//!
//! ```text
//!  a worker waits for 10 items ──► 10 borrowers are preempted ──► the first one ends: the worker is answered with 1 item
//!                                                                    │ the other 9 are kept
//!                                 its next request gets them ◄───────┘
//! ```
//! Claims cannot do this, because a channel has only one, for its next item. Nothing is kept before the owner has started something, since it
//! may have left, and nothing for longer than [`KEPT_MS`] after its last start.

use willow_model::bugs::{self, Bug};

use super::fairness::Reserved;
use crate::{
    Context,
    context::timer::Timer,
    limiter::{
        Limiter,
        state::{
            bucket::Bucket,
            rows::{LimitRef, LineRow},
            target::{AppliedLimit, Target},
        },
    },
    table::Slot,
};

/// As long as a worker may take between two requests.
const KEPT_MS: u64 = 10_000;

/// A share, and how much it could start.
pub(super) type Need = (LimitRef, u64);

impl LineRow {
    /// Borrowers are preempted for these needs. A share without one may be between two requests.
    pub(super) fn reclaim_for(&mut self, needs: Vec<Need>, now_ms: u64) {
        let is_current = self.is_reclaiming(now_ms);
        self.reclaimed.retain(|(share, _)| is_current && needs.iter().all(|(other, _)| other != share));
        self.reclaimed.extend(needs);
    }

    /// What is kept from all who are not within the guarantee of a share.
    pub(super) fn kept_for_owners(&self) -> Reserved {
        let needs = if self.kept_until_ms.is_some() { &self.reclaimed[..] } else { &[] };
        Reserved { amount: needs.iter().map(|(_, amount)| u128::from(*amount)).sum(), waiters: needs.len() }
    }

    fn is_reclaiming(&self, now_ms: u64) -> bool {
        now_ms <= self.asked_until_ms.saturating_add(KEPT_MS)
    }

    fn keep_until(&mut self, row: Slot<Self>, until_ms: Option<u64>, cx: &mut Context) {
        cx.timers.reset(Timer::Reclaimed(row.tag()), std::mem::replace(&mut self.kept_until_ms, until_ms), until_ms);
    }
}

impl Limiter {
    /// A request is admitted. If borrowers were preempted for its share, the rest of that is kept from now on.
    pub(super) fn use_reclaimed(&mut self, target: &Target, cx: &mut Context) {
        if !self.rule_set.has_any_shares() || bugs::is_on(Bug::ReclaimedIsLentAgain) {
            return;
        }
        for applied in target.limits.iter().filter(|applied| applied.requested > 0) {
            let (Some(bucket), Some(share)) = (applied.bucket, self.share_of(target, applied.limit)) else { continue };
            let rest = self.rest_of_share(target, applied.limit).unwrap_or(0);
            let Some(row) = self.row_of_line(bucket) else { continue };
            let Some(line) = self.lines.get_mut(row) else { continue };
            let is_current = line.is_reclaiming(cx.now_ms);
            let Some((_, need)) = line.reclaimed.iter_mut().find(|(of, _)| *of == share.limit) else { continue };
            *need = (*need).min(rest).saturating_sub(applied.requested);
            line.reclaimed.retain(|(_, need)| is_current && *need > 0);
            line.keep_until(row, (!line.reclaimed.is_empty()).then(|| cx.after(KEPT_MS)), cx);
            self.mark_due(bucket);
        }
    }

    /// Whether borrowers have just been preempted under a limit.
    pub(super) fn was_reclaimed(&self, applied: AppliedLimit, now_ms: u64) -> bool {
        let row = applied.bucket.and_then(|bucket| self.lines.get(self.row_of_line(bucket)?));
        row.is_some_and(|row| row.asked_until_ms > 0 && row.is_reclaiming(now_ms))
    }

    /// No owner has come for what was kept.
    pub(crate) fn reclaimed_lapsed(&mut self, row: Slot<LineRow>, cx: &mut Context) {
        let Some(bucket) = self.lines.get(row).and_then(|line| self.buckets.find(line.limit, &line.values)) else {
            return;
        };
        self.stop_keeping(bucket, cx);
        self.serve_due(vec![bucket], cx);
    }

    /// The needs stay, because further borrowers may still be ending.
    pub(super) fn stop_keeping(&mut self, bucket: Slot<Bucket>, cx: &mut Context) {
        if let Some(row) = self.row_of_line(bucket)
            && self.lines.get(row).is_some_and(|line| line.kept_until_ms.is_some())
            && let Some(line) = self.lines.get_mut(row)
        {
            line.keep_until(row, None, cx);
        }
    }

    pub(super) fn row_of_line(&self, bucket: Slot<Bucket>) -> Option<Slot<LineRow>> {
        self.buckets.get(bucket).line.as_ref()?.row
    }
}
