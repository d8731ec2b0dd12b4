//! Signals: what work tells adaptive limits about the service that it has called.

use std::{
    error::Error as StdError,
    io::{self, ErrorKind},
    time::{Duration, SystemTime},
};

use http::{HeaderMap, StatusCode, header::RETRY_AFTER};
use willow_api::{item::Settlement, limiter::Signal};

use crate::clock::millis;

/// The longest `retry_after` that the server heeds.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(24 * 60 * 60);
/// The standard library has no error kind for a failed DNS lookup, only this message.
const FAILED_LOOKUP: &str = "failed to lookup address information";

/// Reports that a downstream service is overloaded or down. Return it as [`WorkEnd::Signal`](crate::WorkEnd::Signal), or pass it
/// to [`HoldGuard::release_with_signal`](crate::HoldGuard::release_with_signal).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignalReport {
    /// `Overloaded` lowers an adaptive limit. Repeated `Down` opens its circuit breaker.
    pub signal: Signal,
    /// How long the service asks its callers to wait. An item waits for at most a day, and a bucket for at most an hour.
    pub retry_after: Option<Duration>,
    /// The name of a rule, or of a shared limit. `None` means every adaptive rule that applies to the work.
    pub rule: Option<String>,
}

impl SignalReport {
    /// This signal, without a delay, for every adaptive rule that applies.
    #[must_use]
    pub const fn new(signal: Signal) -> Self {
        Self { signal, retry_after: None, rule: None }
    }

    /// The service has refused the work, because it has too much.
    #[must_use]
    pub const fn overloaded() -> Self {
        Self::new(Signal::Overloaded)
    }

    /// The service cannot be reached.
    #[must_use]
    pub const fn down() -> Self {
        Self::new(Signal::Down)
    }

    /// Sets how long the service asks its callers to wait.
    #[must_use]
    pub fn with_retry_after(self, retry_after: Duration) -> Self {
        Self { retry_after: Some(retry_after), ..self }
    }

    /// Restricts the signal to one rule or shared limit.
    #[must_use]
    pub fn with_rule(self, rule: impl Into<String>) -> Self {
        Self { rule: Some(rule.into()), ..self }
    }

    /// The signal for an HTTP status and the value of its `Retry-After` header: 429 and 503 are `Overloaded`, and 502 and 504 are
    /// `Down`. Any other status is no signal.
    #[must_use]
    pub fn from_status(status: u16, retry_after: Option<&str>) -> Option<Self> {
        let signal = match status {
            429 | 503 => Signal::Overloaded,
            502 | 504 => Signal::Down,
            _ => return None,
        };
        Some(Self { retry_after: retry_after.and_then(parse_retry_after), ..Self::new(signal) })
    }

    /// As [`SignalReport::from_status`], with the types of `http`, which `reqwest` and `hyper` use.
    #[must_use]
    pub fn from_response(status: StatusCode, headers: &HeaderMap) -> Option<Self> {
        Self::from_status(status.as_u16(), headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok()))
    }

    /// `Down` if the error, or one of its sources, is a refused connection, an unreachable host or a failed DNS lookup. Other
    /// errors, such as a timeout, are no signal.
    #[must_use]
    pub fn from_error(error: &(dyn StdError + 'static)) -> Option<Self> {
        let chain = std::iter::successors(Some(error), |&error| error.source());
        chain.filter_map(|error| error.downcast_ref::<io::Error>()).any(is_unreachable).then(Self::down)
    }

    /// The settlement with this signal.
    #[must_use]
    pub fn added_to(self, settlement: Settlement) -> Settlement {
        let retry_after_ms = self.retry_after_ms();
        Settlement { signal: Some(self.signal), retry_after_ms, signal_rule: self.rule, ..settlement }
    }

    pub(crate) fn retry_after_ms(&self) -> Option<u64> {
        self.retry_after.map(|delay| millis(delay.min(MAX_RETRY_AFTER)))
    }
}

fn is_unreachable(error: &io::Error) -> bool {
    let kinds = [ErrorKind::ConnectionRefused, ErrorKind::HostUnreachable, ErrorKind::NetworkUnreachable];
    // `source` skips the error that an `io::Error` wraps.
    let wrapped = error.get_ref().and_then(|inner| inner.downcast_ref::<io::Error>());
    kinds.contains(&error.kind()) || error.to_string().starts_with(FAILED_LOOKUP) || wrapped.is_some_and(is_unreachable)
}

/// The delay in a `Retry-After` header: seconds, also with a fraction, or an HTTP date. `None` for a date in the past, and for
/// anything else.
#[must_use]
pub fn parse_retry_after(value: &str) -> Option<Duration> {
    retry_after_at(value.trim(), SystemTime::now())
}

fn retry_after_at(value: &str, now: SystemTime) -> Option<Duration> {
    if value.chars().all(|letter| letter.is_ascii_digit() || letter == '.') {
        return value.parse().ok().map(|seconds| Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX));
    }
    httpdate::parse_http_date(value).ok()?.duration_since(now).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_four_statuses_are_signals() {
        let signal = |status| Some((status, SignalReport::from_status(status, None)?.signal));
        let (overloaded, down) = (Signal::Overloaded, Signal::Down);
        let signals: Vec<_> = (100..600).filter_map(signal).collect();
        assert_eq!(signals, [(429, overloaded), (502, down), (503, overloaded), (504, down)]);
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let now = httpdate::parse_http_date("Wed, 21 Oct 2026 07:28:00 GMT").unwrap();
        let delay_ms = |value| retry_after_at(value, now).map(millis);
        assert_eq!(["0", "120", "1.5"].map(delay_ms), [Some(0), Some(120_000), Some(1500)]);
        assert_eq!(delay_ms("Wed, 21 Oct 2026 07:28:30 GMT"), Some(30_000));
        for nonsense in ["", ".", "1.2.3", "-1", "inf", "NaN", "1e3", "soon", "Wed, 21 Oct 2026 07:27:00 GMT"] {
            assert_eq!(delay_ms(nonsense), None, "{nonsense}");
        }
    }

    #[test]
    fn a_huge_delay_is_sent_as_a_day() {
        let headers = HeaderMap::from_iter([(RETRY_AFTER, "9".repeat(40).parse().unwrap())]);
        let report = SignalReport::from_response(StatusCode::TOO_MANY_REQUESTS, &headers).unwrap();
        assert_eq!(report.retry_after_ms(), Some(86_400_000));
    }

    #[test]
    fn an_unreachable_service_is_found_among_the_sources_of_an_error() {
        let signal = |cause: io::Error| SignalReport::from_error(&*anyhow::Error::from(cause).context("no response"));
        assert_eq!(signal(ErrorKind::ConnectionRefused.into()), Some(SignalReport::down()));
        assert_eq!(signal(io::Error::other(io::Error::from(ErrorKind::HostUnreachable))), Some(SignalReport::down()));
        assert_eq!(signal(io::Error::other(format!("{FAILED_LOOKUP}: Name not known"))), Some(SignalReport::down()));
        assert_eq!(signal(ErrorKind::TimedOut.into()), None);
        assert_eq!(signal(ErrorKind::ConnectionReset.into()), None);
    }
}
