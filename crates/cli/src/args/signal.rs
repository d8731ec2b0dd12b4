//! Signals for adaptive limits: `--signal overloaded --retry-after 30s`.

use std::time::Duration;

use clap::ValueEnum;
use willow_api::limiter::Signal;
use willow_client::SignalReport;

use super::duration;

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Kind {
    /// The service has refused the work, as with 429 or 503; this lowers the limit
    Overloaded,
    /// The service is unreachable; five reports in a row open the circuit breaker
    Down,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct SignalOptions {
    /// Report the state of a downstream service to adaptive limits
    #[arg(long, value_enum)]
    signal: Option<Kind>,
    /// How long the service asks its callers to wait, as in its Retry-After header
    #[arg(long, value_name = "DURATION", value_parser = duration, requires = "signal")]
    retry_after: Option<Duration>,
    /// Rule or shared limit that gets the signal [default: every adaptive rule that applies]
    #[arg(long, value_name = "NAME", requires = "signal")]
    signal_rule: Option<String>,
}

impl SignalOptions {
    pub(crate) fn report(self) -> Option<SignalReport> {
        let signal = match self.signal? {
            Kind::Overloaded => Signal::Overloaded,
            Kind::Down => Signal::Down,
        };
        Some(SignalReport { signal, retry_after: self.retry_after, rule: self.signal_rule })
    }
}

/// `SIGNAL [RETRY_AFTER [RULE]]`, such as `overloaded 30s`. An empty line is no signal.
pub(crate) fn parse_line(line: &str) -> Result<Option<SignalReport>, String> {
    let mut words = line.trim().splitn(3, ' ');
    let Some(kind) = words.next().filter(|word| !word.is_empty()) else { return Ok(None) };
    let signal =
        Kind::from_str(kind, false).map_err(|_unknown| "write overloaded or down, such as `overloaded 30s`")?;
    let retry_after = words.next().map(duration).transpose()?;
    Ok(SignalOptions { signal: Some(signal), retry_after, signal_rule: words.next().map(str::to_owned) }.report())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_a_signal_and_optionally_a_delay_and_a_rule() {
        assert_eq!(parse_line(""), Ok(None));
        assert_eq!(parse_line("down\n"), Ok(Some(SignalReport::down())));
        let full = SignalReport::overloaded().with_retry_after(Duration::from_secs(30)).with_rule("partner api");
        assert_eq!(parse_line("overloaded 30s partner api"), Ok(Some(full)));
        assert!(parse_line("busy").is_err() && parse_line("down soon").is_err());
    }
}
