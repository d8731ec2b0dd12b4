//! Checks.

use willow_api::check::{CheckEntry, CheckReply, CheckStatus, CheckedLimit};
use willow_core::{limiter as core, limits::CHECK_ENTRIES};
use willow_model::Origin;

use crate::reply::Failure;

pub(crate) fn entries(entries: Vec<CheckEntry>) -> Result<Vec<core::CheckEntry>, Failure> {
    if !(1..=CHECK_ENTRIES).contains(&entries.len()) {
        return Err(super::out_of_bounds("entries", &format!("1 to {CHECK_ENTRIES}")));
    }
    let entry = |(at, entry): (usize, CheckEntry)| {
        let invalid = |error| super::invalid::key_values(&error, format!("entries[{at}].key_values")).into();
        entry.key_values.check(Origin::Counter).map_err(invalid).map(|key_values| core::CheckEntry {
            key_values,
            amount: entry.amount.unwrap_or_else(|| (!entry.already_used || entry.costs.is_empty()).into()),
            is_used: entry.already_used,
            costs: super::costs(entry.costs),
        })
    };
    entries.into_iter().enumerate().map(entry).collect()
}

/// `allowed` and `retry_after_ms` follow from all limits, also from those that are not `visible` to the caller.
pub(crate) fn reply(allowed: bool, retry_after_ms: Option<u64>, visible: Vec<core::CheckedLimit>) -> CheckReply {
    let limits: Vec<_> = visible.into_iter().map(limit).collect();
    // If only hidden limits refuse, the capacity of a visible one would mislead.
    let deciding = CheckedLimit::deciding(&limits).filter(|limit| allowed || limit.refuses());
    CheckReply {
        allowed,
        limit: deciding.map(|limit| limit.limit),
        remaining: deciding.map(|limit| limit.remaining),
        reset_ms: deciding.map(|limit| limit.reset_ms),
        retry_after_ms,
        limits,
    }
}

fn limit(checked: core::CheckedLimit) -> CheckedLimit {
    CheckedLimit {
        rule: checked.rule.0,
        rule_name: checked.rule.1.into(),
        override_name: checked.override_.map(|(_, name)| name.into()),
        bucket: checked.bucket,
        // A check lists only limits that have a number and a window.
        limit: checked.limit.most().unwrap_or_default(),
        per_ms: checked.limit.per_ms().unwrap_or_default(),
        each: checked.limit.calendar(),
        unit: checked.unit.as_deref().map(str::to_owned),
        requested: checked.requested,
        remaining: checked.remaining,
        reset_ms: checked.reset_ms,
        retry_after_ms: checked.retry_after_ms,
        status: match checked.status {
            core::CheckStatus::Ok => CheckStatus::Ok,
            core::CheckStatus::Exceeded => CheckStatus::Exceeded,
            core::CheckStatus::MemoryFull => CheckStatus::MemoryFull,
            core::CheckStatus::Untracked => CheckStatus::Untracked,
        },
        shadow: checked.is_shadow,
        partial: checked.is_partial,
        entries: (0..u64::BITS).filter(|at| checked.entries & (1 << at) != 0).collect(),
    }
}
