//! Adaptive limits and pacing: their settings, what workers report, and what readers see.

use serde::{Deserialize, Serialize};
pub use willow_model::words::{BreakerState, Signal};

/// How a rule holds work back below its limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FlowControl {
    /// Each bucket finds the capacity of its downstream service from signals. A rate limit is then paced, too.
    pub is_adaptive: bool,
    /// If a rate limit spreads its starts evenly: how much may start at once.
    pub burst: Option<u64>,
}

impl FlowControl {
    /// Neither.
    pub const OFF: Self = Self { is_adaptive: false, burst: None };

    /// These settings after a change.
    #[must_use]
    pub fn with(self, FlowChange { is_adaptive, is_paced, burst }: FlowChange) -> Self {
        let kept = is_paced.map_or(self.burst, |is_paced| is_paced.then(|| self.burst.unwrap_or(1)));
        Self { is_adaptive: is_adaptive.unwrap_or(self.is_adaptive), burst: burst.or(kept) }
    }
}

/// A change of [`FlowControl`]. `None` keeps a setting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FlowChange {
    /// See [`FlowControl::is_adaptive`].
    pub is_adaptive: Option<bool>,
    /// Whether it is paced.
    pub is_paced: Option<bool>,
    /// See [`FlowControl::burst`]. It turns pacing on.
    pub burst: Option<u64>,
}

impl FlowChange {
    /// The change between two settings.
    #[must_use]
    pub fn between(old: FlowControl, new: FlowControl) -> Option<Self> {
        let FlowControl { is_adaptive, burst } = new;
        (old != new).then_some(Self { is_adaptive: Some(is_adaptive), is_paced: Some(burst.is_some()), burst })
    }
}

/// What a worker has learned of the service that its work calls.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Feedback {
    /// The signal.
    pub signal: Signal,
    /// The delay that the service has asked for, in ms.
    pub retry_after_ms: Option<u64>,
    /// The name of the rule or the shared limit that it is for. `None` is every adaptive rule that applies.
    pub rule: Option<Box<str>>,
    /// Only buckets that these grants cover heed it. `None` is all.
    #[serde(rename = "+23 within")]
    pub within: Option<crate::access::Reach>,
}

impl Feedback {
    /// The rule of a declared limit is named after its queue, if it has one, then after the limit or its task, and then after its kind.
    pub(crate) fn is_for(&self, rule: &str) -> bool {
        let stems = [".concurrency", ".rate-"].into_iter().filter_map(|kind| Some(rule.rsplit_once(kind)?.0));
        let ends_with =
            |stem: &str, name| stem.strip_suffix(name).is_some_and(|it: &str| it.is_empty() || it.ends_with('.'));
        self.rule.as_deref().is_none_or(|name| name == rule || stems.clone().any(|stem| ends_with(stem, name)))
    }
}

/// A bucket that has adapted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdaptiveView {
    /// Its current limit. 0 unless the circuit breaker is closed.
    pub limit: u64,
    /// The time since the last decrease, in ms, if it is below its ceiling.
    pub lowered_ago_ms: Option<u64>,
    /// Its circuit breaker.
    pub breaker: BreakerState,
    /// When a pause ends, or the next probe is due, in ms.
    pub resumes_in_ms: Option<u64>,
    /// Its recent limits, each with its age in ms, the oldest first. Only in lists of buckets.
    pub history: Vec<(u64, u64)>,
}
