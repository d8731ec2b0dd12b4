//! A limit that blocks a request, and the sentences that describe it.

use serde::{Deserialize, Serialize};

use super::{AdaptiveLimit, CalendarPeriod, LimitHolder};
use crate::keys::{Id, KeyValues};
#[cfg(feature = "schema")]
use crate::keys::{IdSchema, KeyValuesSchema};

/// A limit that does not have enough capacity.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "schema", schema(example = json!({
    "rule": "0190163d-8694-739b-aea5-966c26f8ad92", "rule_name": "one-build-per-branch",
    "bucket": {"repo": "willow", "branch": "main"}, "used": 1, "requested": 1, "limit": 1, "waiting": 0,
    "retry_after_ms": 28000
})))]
pub struct Blocking {
    /// The id of the rule. Absent for a rule that you only try out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<IdSchema>))]
    pub rule: Option<Id>,
    /// Its name.
    pub rule_name: String,
    /// The override that replaces the limit of the rule, if there is one.
    #[serde(default, rename = "override", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<IdSchema>))]
    pub override_: Option<Id>,
    /// The name of this override.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub override_name: Option<String>,
    /// The key values of the bucket. Absent if they would make the response too long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false, value_type = Option<KeyValuesSchema>))]
    pub bucket: Option<KeyValues>,
    /// The amount in use. If there is a window, this has started within it.
    pub used: u64,
    /// The amount that you ask for.
    pub requested: u64,
    /// The limit. If `requested` is larger, waiting helps only if the limit is raised.
    pub limit: u64,
    /// The length of the window, in ms, if the rule has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub per_ms: Option<u64>,
    /// The calendar period that is the window, instead of `per_ms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub each: Option<CalendarPeriod>,
    /// How many callers wait for this bucket, and go first.
    pub waiting: u32,
    /// When there will be capacity, in ms: when enough leases have expired, unless they are renewed, or when enough has
    /// left the window. Absent if this is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub retry_after_ms: Option<u64>,
    /// The share that guarantees capacity to you, if others use this capacity now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub share: Option<String>,
    /// How much of this share others use. They are asked to give it back while you wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub lent: Option<u64>,
    /// Who uses the limit, if you ask why something waits. At most 10 that you may see, for each of the first 10
    /// limits. If they use less than `used`, there are others. Absent if there is a window, which counts what has
    /// started.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub holders: Vec<LimitHolder>,
    /// The unit that the rule counts. Absent if it counts weights and amounts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub unit: Option<String>,
    /// What the bucket has learned, if its rule is adaptive and it has had signals. `limit` is then only the ceiling.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(nullable = false))]
    pub adaptive: Option<AdaptiveLimit>,
    /// The window has capacity, but the rule spreads its starts, and the next one is not due.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paced: bool,
}

impl Blocking {
    /// If more is requested than the limit allows in all: a sentence that says so.
    #[must_use]
    pub fn never_fits(&self) -> Option<String> {
        let Self { requested, limit, .. } = self;
        let (name, within) = (self.name(), self.window().unwrap_or_else(|| "in all".to_owned()));
        (requested > limit).then(|| {
            let requested = self.with_unit(*requested);
            format!(
                "{requested} is more than {name:?} allows {within} ({limit}); waiting helps only if an operator \
                 raises the limit"
            )
        })
    }

    /// If others use what a share guarantees to you: a sentence that says so.
    #[must_use]
    pub fn is_lent(&self) -> Option<String> {
        let (name, used, limit, share, lent) = (self.name(), self.used, self.limit, self.share.as_ref()?, self.lent?);
        let coming = if self.has_window() { "" } else { ", and asked back while you wait" };
        Some(format!("{name:?} has {used} of {limit} in use; {lent} of them are lent by your share {share:?}{coming}"))
    }

    /// If an adaptive limit or pacing holds the request back below the configured limit: a sentence that says so.
    #[must_use]
    pub fn is_throttled(&self) -> Option<String> {
        let (name, within) = (self.name(), self.window().map(|it| format!(" {it}")).unwrap_or_default());
        let next =
            self.retry_after_ms.filter(|_| self.paced).map(|ms| format!("; the next start is due in {}", wait(ms)));
        match self.adaptive.as_ref().filter(|it| it.limit < self.limit || it.resumes_in_ms.is_some()) {
            Some(adaptive) => {
                let (kind, state) = (format!("adaptive limit {name:?}{within}"), adaptive.describe(self.limit));
                Some(format!("the {kind} is at {state}{}", next.unwrap_or_default()))
            }
            None => Some(format!("{name:?} spreads {} evenly{within}{}", self.with_unit(self.limit), next?)),
        }
    }

    /// Whether the request would fit, but the free capacity is reserved for those that are `waiting`.
    #[must_use]
    pub const fn is_reserved(&self) -> bool {
        let limit = if let Some(adaptive) = &self.adaptive { adaptive.limit } else { self.limit };
        self.waiting > 0 && !self.paced && self.requested <= limit.saturating_sub(self.used)
    }

    /// If there is a window: a sentence that says when it has room again.
    #[must_use]
    pub fn has_room_again(&self) -> Option<String> {
        let (name, limit, within) = (self.name(), self.with_unit(self.limit), self.window()?);
        let wait = wait(self.retry_after_ms?);
        Some(format!("{name:?} allows {limit} {within}, and has capacity again in {wait}"))
    }

    /// Whether it counts what has begun within a window, and not what is in use.
    #[must_use]
    pub const fn has_window(&self) -> bool {
        self.per_ms.is_some() || self.each.is_some()
    }

    /// An amount with the unit of the limit, such as `1500 tokens`.
    #[must_use]
    pub fn with_unit(&self, amount: u64) -> String {
        self.unit.as_ref().map_or_else(|| amount.to_string(), |unit| format!("{amount} {unit}"))
    }

    fn name(&self) -> &str {
        self.override_name.as_ref().unwrap_or(&self.rule_name)
    }

    /// `within 60 s`, `each month`.
    fn window(&self) -> Option<String> {
        let calendar = self.each.map(|period| format!("each {}", period.as_str()));
        calendar.or_else(|| self.per_ms.map(|window_ms| format!("within {}", length(window_ms))))
    }
}

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// Exactly this long: `60 s`, `0.25 s`, `9000 s`, `3 hours`, `30 days`.
fn length(ms: u64) -> String {
    match ms {
        _ if ms >= 2 * DAY_MS && ms.is_multiple_of(DAY_MS) => format!("{} days", ms / DAY_MS),
        _ if ms >= 2 * HOUR_MS && ms.is_multiple_of(HOUR_MS) => format!("{} hours", ms / HOUR_MS),
        _ => format!("{} s", ms as f64 / 1000.0),
    }
}

/// A long wait in whole hours or days, rounded up.
fn wait(ms: u64) -> String {
    let unit_ms = match ms {
        _ if ms >= 2 * DAY_MS => DAY_MS,
        _ if ms >= 2 * HOUR_MS => HOUR_MS,
        _ => 1,
    };
    length(ms.next_multiple_of(unit_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_has_its_exact_length_and_a_wait_is_rounded_up() {
        let half_past_two = 5 * HOUR_MS / 2;
        assert_eq!((length(half_past_two), wait(half_past_two)), ("9000 s".to_owned(), "3 hours".to_owned()));
        assert_eq!((length(30 * DAY_MS), wait(30 * DAY_MS - 1)), ("30 days".to_owned(), "30 days".to_owned()));
        assert_eq!((length(250), wait(60_000)), ("0.25 s".to_owned(), "60 s".to_owned()));
    }
}
