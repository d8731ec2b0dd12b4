//! What a response means for its item. The headers `Willow-…` take precedence over the status.

use std::{borrow::Cow, time::Duration};

use http::StatusCode;
use percent_encoding::percent_decode_str;
use willow_api::{item::RawJson, limiter::Signal};
use willow_client::{Item, SignalReport, WorkEnd, parse_retry_after};
use willow_model::limits::{OUTPUT_BYTES, TRACEBACK_BYTES};

use super::{
    super::{failed, report},
    endpoint::Response,
};
use crate::args::costs;

/// Some services send a Unix time as `Retry-After`.
const LONGEST_DELAY: Duration = Duration::from_hours(24);

/// How much of a body is logged. The reason that the server stores is shorter still.
const LINE_BYTES: usize = 512;

/// How to settle an item. It also gets its usage, and the body as the traceback of a failure.
pub(super) fn outcome(response: &Response, item: &Item) -> WorkEnd {
    let id = item.delivery().item;
    for list in response.headers.get_all("willow-used") {
        let list = String::from_utf8_lossy(list.as_bytes());
        for usage in list.split(',').map(str::trim).filter(|usage| !usage.is_empty()) {
            match costs::amount(usage) {
                Ok((unit, amount)) => item.report_usage(unit, amount),
                // The work is done, so it must not run again for this.
                Err(reason) => tracing::warn!(item = %id, usage, reason, "an entry of Willow-Used is ignored"),
            }
        }
    }
    let end = response.end();
    if matches!(end, WorkEnd::Failed { .. } | WorkEnd::GivenUp(_)) && !response.body.trim_ascii().is_empty() {
        let text = response.text();
        item.set_traceback(&text[..text.floor_char_boundary(TRACEBACK_BYTES)]);
    }
    end
}

impl Response {
    fn end(&self) -> WorkEnd {
        match self.by_headers() {
            Ok(end) => end.unwrap_or_else(|| self.by_status()),
            Err(reason) => failed(format!("HTTP {}: {reason}", self.status.as_u16())),
        }
    }

    fn by_headers(&self) -> Result<Option<WorkEnd>, String> {
        let reason = || self.first_line().unwrap_or_else(|| self.status_line());
        if self.flag("Willow-Give-Up")? {
            return Ok(Some(WorkEnd::GivenUp(reason())));
        }
        if let Some(seconds) = self.header("Willow-Snooze") {
            let delay = seconds.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
            let delay = delay.ok_or_else(|| format!("Willow-Snooze must be a number of seconds, not {seconds:?}"))?;
            return Ok(Some(WorkEnd::Snooze { delay, pause_key: self.decoded("Willow-Pause-Key") }));
        }
        if let Some(signal) = self.header("Willow-Signal") {
            return match &*signal.to_ascii_lowercase() {
                "overloaded" => Ok(Some(self.signal(Signal::Overloaded))),
                "down" => Ok(Some(self.signal(Signal::Down))),
                _ => Err(format!("Willow-Signal must be overloaded or down, not {signal:?}")),
            };
        }
        let input_schema = || self.header("Willow-Input-Schema").map(Cow::into_owned);
        Ok(self.flag("Willow-Decline")?.then(|| WorkEnd::Declined { reason: reason(), input_schema: input_schema() }))
    }

    fn by_status(&self) -> WorkEnd {
        match self.status {
            success if success.is_success() => self.result().map_or(WorkEnd::Done, WorkEnd::DoneWith),
            // Not 502 and 504: a gateway also sends them if one item crashes or outlasts its handler. As a snooze costs no
            // attempt, such an item would be retried forever.
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => self.signal(Signal::Overloaded),
            _ => WorkEnd::Failed { delay: self.retry_after(), reason: Some(self.failure()) },
        }
    }

    fn failure(&self) -> String {
        let status = self.status.as_u16();
        if let Some(location) = self.header("Location").filter(|_| self.status.is_redirection()) {
            // Its query may repeat a key from that of the URL.
            let location = location.split('?').next().unwrap_or_default();
            return format!("HTTP {status}: redirects are not followed; this one leads to {location}");
        }
        self.first_line().map_or_else(|| self.status_line(), |line| format!("HTTP {status}: {line}"))
    }

    fn signal(&self, signal: Signal) -> WorkEnd {
        // Without any delay, the worker would repeat the request as fast as it can.
        let retry_after = self.retry_after().filter(|delay| !delay.is_zero());
        WorkEnd::Signal(SignalReport { signal, retry_after, rule: self.decoded("Willow-Signal-Rule") })
    }

    fn retry_after(&self) -> Option<Duration> {
        parse_retry_after(&self.header("Retry-After")?).map(|delay| delay.min(LONGEST_DELAY))
    }

    fn result(&self) -> Option<RawJson> {
        if self.is_truncated {
            let reason = format!("it has more than {OUTPUT_BYTES} bytes; store it elsewhere, and return its location");
            tracing::warn!(reason, "a result is not stored");
            return Some(RawJson::output_error(&reason));
        }
        let text = self.text();
        // Every text can be encoded as JSON.
        report::json_or_text(&text).ok().filter(|_| !text.trim().is_empty()).map(report::bounded)
    }

    /// The start of the body, for a reason. The first line of an HTML page, or of indented JSON, would say nothing.
    fn first_line(&self) -> Option<String> {
        let text = self.text();
        let line = text.trim().lines().next().filter(|line| !line.starts_with('<'))?.trim_end();
        let is_indented = ["{", "["].contains(&line);
        let mut line = if is_indented { text.split_whitespace().collect::<Vec<_>>().join(" ") } else { line.into() };
        line.truncate(line.floor_char_boundary(LINE_BYTES));
        Some(line)
    }

    fn status_line(&self) -> String {
        let line = format!("HTTP {} {}", self.status.as_u16(), self.status.canonical_reason().unwrap_or_default());
        line.trim_end().to_owned()
    }

    fn text(&self) -> Cow<'_, str> {
        // PHP sends the byte-order mark of a source file.
        String::from_utf8_lossy(self.body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&self.body))
    }

    fn header(&self, name: &str) -> Option<Cow<'_, str>> {
        self.headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()))
    }

    fn decoded(&self, name: &str) -> Option<String> {
        let text = self.header(name).filter(|text| !text.is_empty())?;
        Some(percent_decode_str(&text).decode_utf8_lossy().into_owned())
    }

    fn flag(&self, name: &str) -> Result<bool, String> {
        let Some(text) = self.header(name) else { return Ok(false) };
        text.to_ascii_lowercase().parse().map_err(|_other| format!("{name} must be true or false, not {text:?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(status: u16, headers: &[(&'static str, &str)], body: &str) -> WorkEnd {
        let headers = headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        Response { status: status.try_into().unwrap(), headers, body: body.into(), is_truncated: false }.end()
    }

    fn signal(signal: Signal, seconds: Option<u64>, rule: Option<&str>) -> WorkEnd {
        WorkEnd::Signal(SignalReport {
            signal,
            retry_after: seconds.map(Duration::from_secs),
            rule: rule.map(Into::into),
        })
    }

    #[test]
    fn the_body_of_a_success_is_the_result() {
        let done = |json: &str| WorkEnd::DoneWith(serde_json::from_str(json).unwrap());
        assert_eq!(end(204, &[], ""), WorkEnd::Done);
        assert_eq!(end(200, &[], "\r\n"), WorkEnd::Done);
        assert_eq!(end(201, &[], "\u{feff}{\"n\": 1.10}\n"), done(r#"{"n": 1.10}"#));
        assert_eq!(end(200, &[("Willow-Give-Up", "false")], "sent\n"), done(r#""sent""#));
    }

    #[test]
    fn only_429_and_503_are_signals_by_themselves() {
        assert_eq!(end(429, &[("Retry-After", "7")], ""), signal(Signal::Overloaded, Some(7), None));
        for unusable in ["0", "soon", "Wed, 21 Oct 2015 07:28:00 GMT"] {
            assert_eq!(end(503, &[("Retry-After", unusable)], ""), signal(Signal::Overloaded, None, None));
        }
        assert_eq!(end(502, &[], "<html>\n<body>502"), failed("HTTP 502 Bad Gateway".into()));
        assert_eq!(end(504, &[], ""), failed("HTTP 504 Gateway Timeout".into()));
        let down = [("Willow-Signal", "down"), ("Retry-After", "9"), ("Willow-Signal-Rule", "partner%20api")];
        assert_eq!(end(502, &down, ""), signal(Signal::Down, Some(9), Some("partner api")));
    }

    #[test]
    fn other_statuses_fail_with_the_start_of_the_body() {
        assert_eq!(end(500, &[], "\nboom \r\n  at main"), failed("HTTP 500: boom".into()));
        assert_eq!(end(401, &[], "{\n  \"error\": 1\n}"), failed(r#"HTTP 401: { "error": 1 }"#.into()));
        assert_eq!(end(599, &[], ""), failed("HTTP 599".into()));
        let later = WorkEnd::Failed { delay: Some(Duration::from_millis(250)), reason: Some("HTTP 500: busy".into()) };
        assert_eq!(end(500, &[("Retry-After", "0.25")], "busy"), later);
        let moved = failed("HTTP 308: redirects are not followed; this one leads to /jobs/".into());
        assert_eq!(end(308, &[("Location", "/jobs/?code=key")], "moved"), moved);
    }

    #[test]
    fn headers_take_precedence_over_each_status() {
        for status in [200, 429, 500] {
            assert_eq!(end(status, &[("Willow-Give-Up", "True")], "no user\nat"), WorkEnd::GivenUp("no user".into()));
            assert_eq!(
                end(status, &[("Willow-Snooze", "1.5"), ("Willow-Pause-Key", "tenant")], ""),
                WorkEnd::Snooze { delay: Duration::from_millis(1500), pause_key: Some("tenant".into()) }
            );
            assert_eq!(end(status, &[("Willow-Signal", "down")], ""), signal(Signal::Down, None, None));
            assert_eq!(
                end(status, &[("Willow-Decline", "true"), ("Willow-Input-Schema", "9f")], "bad n"),
                WorkEnd::Declined { reason: "bad n".into(), input_schema: Some("9f".into()) }
            );
        }
    }

    #[test]
    fn an_invalid_header_does_not_complete_the_item() {
        for header in [
            ("Willow-Give-Up", "yes"),
            ("Willow-Decline", ""),
            ("Willow-Snooze", "5m"),
            ("Willow-Snooze", "-1"),
            ("Willow-Snooze", "inf"),
            ("Willow-Signal", "busy"),
        ] {
            let WorkEnd::Failed { reason: Some(reason), .. } = end(200, &[header], "") else { panic!("{header:?}") };
            assert!(reason.starts_with(&format!("HTTP 200: {} must be", header.0)), "{reason}");
        }
    }
}
