//! When the tokens of identities expire. The number of time series is bounded.

use std::fmt;

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric as _},
    metrics::{MetricType, gauge::ConstGauge},
    registry::Unit,
};
use willow_core::access::{Directory, Identity};

use super::data_usage::{MAX_SERIES, label};

/// The identities that will be the first to have no valid token.
#[derive(Debug)]
pub(super) struct TokenMetrics(Vec<LastToken>);

/// The token of an identity that is valid for longest. After a rotation, the old one no longer matters.
#[derive(Debug)]
struct LastToken {
    labels: [(&'static str, String); 1],
    made_ms: u64,
    ends_ms: u64,
}

impl TokenMetrics {
    pub(super) fn new(directory: &Directory, now_ms: u64) -> Self {
        // The tokens of people are logins, which are meant to expire.
        let programs = directory.identities().filter(|identity| identity.person.is_none());
        let mut tokens: Vec<_> =
            programs.filter_map(|identity| LastToken::of(identity)).filter(|token| token.ends_ms > now_ms).collect();
        tokens.sort_by_key(|token| token.ends_ms);
        tokens.truncate(MAX_SERIES);
        Self(tokens)
    }
}

impl LastToken {
    /// `None` if the identity has no token, or one that never expires.
    fn of(identity: &Identity) -> Option<Self> {
        let token = identity.tokens().max_by_key(|token| token.ends_ms.unwrap_or(u64::MAX))?;
        Some(Self { ends_ms: token.ends_ms?, made_ms: token.made_ms, labels: [label("identity", &identity.name)] })
    }
}

impl Collector for TokenMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut gauges = |name: &str, help: &str, time_ms: fn(&LastToken) -> u64| {
            let mut family = encoder.encode_descriptor(name, help, Some(&Unit::Seconds), MetricType::Gauge)?;
            let mut tokens = self.0.iter();
            tokens.try_for_each(|it| ConstGauge::new(time_ms(it) / 1000).encode(family.encode_family(&it.labels)?))
        };
        gauges("token_end_timestamp", "When the last token of an identity expires, as Unix time", |it| it.ends_ms)?;
        gauges("token_start_timestamp", "When that token was issued, as Unix time", |it| it.made_ms)
    }
}
