//! Counts a request under all its rate limits, or under none. It leaves no counter and no hold, so other limits do not apply.
//!
//! The decision changes nothing, so a node can preview it by a read, and refuse without a log entry.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use willow_model::{
    KeyValues,
    bugs::{self, Bug},
};

use super::increment::{check_concrete, out_of_bounds};
use crate::{
    Feature, Reply,
    context::Context,
    limiter::{
        Limiter, RuleMode,
        admission::{denial::DetailBudget, fairness::NEWCOMER},
        state::{
            bucket::{pairs, values_of},
            rows::LimitRef,
            starts::Window,
            target::{AppliedLimit, Target},
            window::StartsKey,
        },
    },
    limits,
    types::{
        costs::{Costs, Demand},
        limit::Outcome,
        limit::check::{CheckStatus, Checked, CheckedLimit},
        limit_error::Error,
    },
};

/// Checks a request against the rules that have a window.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Check {
    /// 1 to [`limits::CHECK_ENTRIES`]. A bucket into which several fall counts the largest of their amounts.
    pub entries: Vec<CheckEntry>,
    /// A setting of the node that sends the check. It is no part of the fingerprint of the request.
    pub bound: WindowBound,
}

declare! {
    Check as it;
    since: Feature::Checks.since(),
    cost: ApplyCost::units(it.entries.len()),
    new_keys: it.entries.iter().map(|entry| &entry.key_values),
    growth: Growth::Neutral,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Custom(None),
    if_match: None,
    journal: None,
}

/// One set of key values of a check.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CheckEntry {
    /// The key values.
    pub key_values: KeyValues,
    /// What it counts under rules without a unit. With 0, it counts nothing there, and passes if 1 would.
    pub amount: u64,
    /// What it counts under rules with a unit.
    pub costs: Costs,
    /// The amount and the costs have been used already. They count in any case, also beyond a limit, and refuse nothing.
    #[serde(rename = "+22 is_used")]
    pub is_used: bool,
}

/// How much memory the windows of a space may take before checks create no more buckets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WindowBound {
    /// In bytes.
    pub max_bytes: u64,
    /// Whether a request that needs a new bucket passes then.
    pub fails_open: bool,
}

/// A bucket into which a check falls.
struct CheckedBucket {
    /// The first entry that falls into it, and all of them as bits.
    first: usize,
    entries: u64,
    applied: AppliedLimit,
    key: StartsKey,
    window: Window,
    /// What it counts if the check passes.
    amount: u64,
    /// What it counts in any case.
    used: u64,
    status: CheckStatus,
}

struct Decision {
    /// One for each entry.
    targets: Vec<Target>,
    buckets: Vec<CheckedBucket>,
    is_allowed: bool,
}

impl Decision {
    fn counts(&self) -> bool {
        self.buckets.iter().any(|bucket| self.added_to(bucket) > 0)
    }

    fn added_to(&self, bucket: &CheckedBucket) -> u64 {
        let passes = self.is_allowed || bugs::is_on(Bug::RefusedCheckCounts);
        match bucket.status {
            CheckStatus::Ok | CheckStatus::Exceeded => {
                bucket.used.saturating_add(if passes { bucket.amount } else { 0 })
            }
            CheckStatus::MemoryFull | CheckStatus::Untracked => 0,
        }
    }
}

impl Check {
    fn validate(&self) -> Result<(), Error> {
        if !(1..=limits::CHECK_ENTRIES).contains(&self.entries.len()) {
            return Err(out_of_bounds("entries", &format!("1 to {}", limits::CHECK_ENTRIES)));
        }
        self.entries.iter().try_for_each(|entry| {
            check_concrete(&entry.key_values)?;
            entry.costs.check().map_err(|bounds| out_of_bounds("costs", &bounds))
        })
    }
}

impl Limiter {
    pub(in crate::limiter) fn check(&mut self, check: &Check, cx: &mut Context) -> Reply {
        let decision = self.decide(check, cx.now_ms)?;
        cx.work.spend(decision.buckets.len() * limits::STARTS_COST);
        let checked = self.describe_check(&decision, cx.now_ms);
        // Two overrides can share a window, and the largest amount must count there.
        let mut counted: Vec<_> =
            decision.buckets.iter().map(|it| (it, decision.added_to(it))).filter(|(_, added)| *added > 0).collect();
        counted.sort_by_key(|(bucket, added)| (bucket.key, std::cmp::Reverse(*added)));
        counted.dedup_by_key(|(bucket, _)| bucket.key);
        for (CheckedBucket { first, applied, key, window, .. }, amount) in counted {
            let (is_full, now_ms, at_ms) = (self.starts.bytes() >= check.bound.max_bytes, cx.now_ms, cx.after(0));
            let slot = self.starts_row(*key, Some(*window), (applied.limit, &decision.targets[*first].key_values), cx);
            if let Some(terms) = self.rule_set.flow_terms(applied.limit) {
                self.starts.change_row(slot, |row| row.throttle_mut(terms).note_start(terms, amount, false, now_ms));
            }
            self.starts.change(slot, |starts| {
                let most = starts.len().max(limits::STARTS_WHEN_FULL);
                starts.add(at_ms, amount, *window, now_ms);
                if is_full && starts.len() > most {
                    starts.merge_smallest();
                }
            });
            self.note_long_window(&decision.targets[*first], AppliedLimit { requested: amount, ..*applied }, cx);
        }
        if checked.is_counted && (decision.is_allowed || bugs::is_on(Bug::RefusedCheckCounts)) {
            self.note_passed(&decision.buckets, cx);
        } else {
            self.request_loans(&decision, cx);
        }
        self.note_reported(&decision.buckets, cx);
        Ok(Outcome::Checked(checked).into())
    }

    /// The answer that a check would get now, unless it would count.
    pub(crate) fn preview_check(&self, check: &Check, now_ms: u64) -> Result<Option<Checked>, Error> {
        let decision = self.decide(check, now_ms)?;
        Ok((!decision.counts()).then(|| self.describe_check(&decision, now_ms)))
    }

    fn decide(&self, check: &Check, now_ms: u64) -> Result<Decision, Error> {
        check.validate()?;
        let target = |entry: &CheckEntry| {
            self.target_for(&entry.key_values, &Demand::new(entry.amount.max(1), &entry.costs), now_ms)
        };
        let targets: Vec<_> = check.entries.iter().map(target).collect();
        let (mut buckets, mut is_allowed) = (self.buckets_of_check(check, &targets, now_ms), true);
        for bucket in &mut buckets {
            let (applied, terms) = (bucket.applied, self.rule_set.terms(bucket.applied.limit));
            let is_enforced = applied.is_in_force && terms.denies();
            let fits = match is_enforced {
                _ if applied.requested == 0 => true,
                true => self.allows(&targets[bucket.first], applied, NEWCOMER),
                false => !applied.is_in_force || terms.fits(self.used(applied), applied.requested),
            };
            // A shadow rule must leave memory for the enforced ones.
            let max_bytes = check.bound.max_bytes / if terms.mode == RuleMode::Shadow { 2 } else { 1 };
            let has_memory = self.starts.bytes() < max_bytes || self.starts.slot(&bucket.key.id).is_some();
            bucket.status = match () {
                () if !fits && (is_enforced || has_memory) => CheckStatus::Exceeded,
                () if has_memory => CheckStatus::Ok,
                () if is_enforced && applied.requested > 0 && !check.bound.fails_open => CheckStatus::MemoryFull,
                () => CheckStatus::Untracked,
            };
            is_allowed &= !is_enforced || matches!(bucket.status, CheckStatus::Ok | CheckStatus::Untracked);
        }
        Ok(Decision { targets, buckets, is_allowed })
    }

    fn buckets_of_check(&self, check: &Check, targets: &[Target], now_ms: u64) -> Vec<CheckedBucket> {
        let (mut buckets, mut positions, mut values) = (Vec::new(), BTreeMap::new(), Vec::new());
        for (number, (entry, target)) in check.entries.iter().zip(targets).enumerate() {
            let pairs = pairs(&entry.key_values);
            let windows = || target.limits.iter().filter(|applied| applied.begun.is_some() && applied.requested > 0);
            // An answer lists only limits that are in force, so these deny in the place of a former one.
            let unchecked = windows().find_map(|applied| applied.unchecked);
            for &applied in windows().filter(|applied| applied.is_counted) {
                values.clear();
                values_of(self.rule_set.pattern(applied.limit), &pairs, &mut values);
                let Some((key, window)) = self.starts_key(applied.limit, &values, now_ms) else { continue };
                let at = *positions.entry((applied.limit, key.id)).or_insert_with(|| {
                    buckets.push(CheckedBucket {
                        first: number,
                        entries: 0,
                        applied: AppliedLimit { requested: 0, unchecked: None, ..applied },
                        key,
                        window,
                        amount: 0,
                        used: 0,
                        status: CheckStatus::Ok,
                    });
                    buckets.len() - 1
                });
                let (bucket, amount) =
                    (&mut buckets[at], entry.costs.counted(self.rule_set.unit(applied.limit), entry.amount));
                bucket.entries |= 1 << number;
                bucket.applied.is_in_force |= applied.is_in_force;
                if entry.is_used {
                    bucket.used = bucket.used.max(amount);
                    continue;
                }
                bucket.amount = if bugs::is_on(Bug::CheckCountsEachEntry) {
                    bucket.amount + amount
                } else {
                    bucket.amount.max(amount)
                };
                bucket.applied.unchecked = bucket.applied.unchecked.or(unchecked);
                bucket.applied.requested = bucket.applied.requested.max(applied.requested);
            }
        }
        buckets
    }

    /// Describes the state after the check, from the state before it.
    fn describe_check(&self, decision: &Decision, now_ms: u64) -> Checked {
        let mut budget = DetailBudget::default();
        let describe = |bucket: &CheckedBucket| {
            let CheckedBucket { applied, window, status, entries, .. } = *bucket;
            let terms = Some(self.rule_set.terms(applied.limit))
                .filter(|terms| applied.is_in_force && terms.limit.most().is_some())?;
            let (rule, key_values) =
                (self.rule_set.rule(self.rule_set.rule_of(applied.limit)), &decision.targets[bucket.first].key_values);
            let override_ =
                if let LimitRef::Override(slot) = applied.limit { Some(self.rule_set.override_(slot)) } else { None };
            let added = decision.added_to(bucket);
            let oldest_ms = self.starts.by_key(&bucket.key.id).and_then(|row| row.starts.next_end_ms(window, now_ms));
            let window_ms =
                oldest_ms.or_else(|| (added > 0).then(|| window.end_ms(now_ms))).map_or(0, |at_ms| at_ms - now_ms);
            let headroom = terms.headroom(
                self.used(applied) + self.withheld_from(applied.limit, key_values, NEWCOMER) + u128::from(added),
            );
            let open_ms = self.ms_until_open_after(applied.limit, key_values, added, now_ms);
            Some(CheckedLimit {
                rule: (rule.id, rule.name.clone()),
                override_: override_.map(|it| (it.id, it.name.clone())),
                bucket: budget.bucket(self.rule_set.pattern(applied.limit), key_values),
                limit: terms.limit,
                unit: rule.unit.clone(),
                entries,
                requested: applied.requested,
                remaining: headroom.min(applied.allowance.saturating_sub(added)),
                // If only its throttle holds the bucket back, capacity returns with the next start that is due.
                reset_ms: open_ms.map_or(window_ms, |ms| if headroom == 0 { ms.max(window_ms) } else { ms }),
                retry_after_ms: (status == CheckStatus::Exceeded)
                    .then(|| self.ms_until_capacity(applied, terms, key_values, now_ms))
                    .flatten(),
                status,
                is_shadow: terms.mode == RuleMode::Shadow,
                is_partial: self.is_global(applied.limit),
            })
        };
        Checked { limits: decision.buckets.iter().filter_map(describe).collect(), is_counted: decision.counts() }
    }

    /// Counts the denials of shadow rules, and the waiters that the check has overtaken.
    fn note_passed(&mut self, buckets: &[CheckedBucket], cx: &mut Context) {
        let exceeded = buckets.iter().filter(|bucket| bucket.status == CheckStatus::Exceeded);
        self.add_shadow_denials(exceeded.map(|bucket| bucket.applied));
        let limits: Vec<_> = buckets.iter().filter(|bucket| bucket.amount > 0).map(|bucket| bucket.applied).collect();
        self.note_overtaken_watches(&limits, cx);
        self.note_overtaking(&limits, NEWCOMER, cx);
        // A waiter whose share is used up now no longer goes first.
        let shared =
            buckets.iter().filter(|bucket| self.rule_set.has_shares(self.rule_set.rule_of(bucket.applied.limit)));
        self.serve_due(shared.filter_map(|bucket| bucket.applied.bucket).collect(), cx);
    }

    /// Usage that is reported afterwards has passed waiting work as a check for 1 would. That check itself counts nothing, and is only a read.
    fn note_reported(&mut self, buckets: &[CheckedBucket], cx: &mut Context) {
        let reported = buckets.iter().filter(|bucket| bucket.used > 0 && bucket.amount == 0);
        let limits: Vec<_> = reported.map(|bucket| AppliedLimit { requested: 1, ..bucket.applied }).collect();
        if !limits.is_empty() && cx.has(Feature::BestItemFirst) && !bugs::is_on(Bug::ReportedUsageOvertakes) {
            self.note_overtaken_watches(&limits, cx);
            self.note_overtaking(&limits, NEWCOMER, cx);
        }
    }

    fn request_loans(&mut self, decision: &Decision, cx: &mut Context) {
        for CheckedBucket { first, applied, .. } in
            decision.buckets.iter().filter(|bucket| bucket.status == CheckStatus::Exceeded)
        {
            self.request_loan(applied.limit, &decision.targets[*first].key_values, applied.requested, cx);
        }
    }
}
